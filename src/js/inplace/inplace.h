/* inplace.h - recovery in place: the server takes over streams whose objects stay in the bucket (docs/internals/objects.md).
 *
 *   request --> plan, in the request's home: inventory, choice, owners
 *     --order--> the account's home validates --order--> job, in the stream's home --reports--> plan
 *
 * In a cluster all that runs on the meta leader. The stream then joins as one from before the cluster does (meta/adopt.c).
 */
#pragma once

#include "js/request/request.h"

/** The handler of META.RECOVER. */
void rb_js_inplace_request(struct rb_js_request *request);

/* For the home */
bool rb_js_inplace_turn(struct rb_js *js);
uint64_t rb_js_inplace_due(const struct rb_js *js);
/** Call when its streams are freed. */
void rb_js_inplace_end(struct rb_js *js);
