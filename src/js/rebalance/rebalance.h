/* rebalance.h - spreads the replicas of all streams evenly over the servers, on request (docs/internals/meta.md).
 *
 *   request --> run, in the request's home on the meta leader:  LISTS streams --> PLANS --> MOVES a few at a time --> LISTS ...
 *
 * The accounts' homes have the assignments, so they list the streams and propose the moves. A run ends when a plan is
 * empty, or with its server's lead. It has no record of its own, since each move that has begun ends without it.
 */
#pragma once

#include "js/request/request.h"

/** The handler of META.REBALANCE. */
void rb_js_rebalance_request(struct rb_js_request *request);
/** Frees the home's run, if it has one. */
void rb_js_rebalance_end(struct rb_js *js);
