/* ack_owner.h - tells a consumer's own acks from those that are meant for another consumer.
 *
 * An ack's subject names stream and consumer, but no domain. So it reaches each site that has those names, and also a
 * stream that was deleted and made anew.
 *
 * 1. The subject has the time of the message, which must be that of the stored one.
 * 2. A mirror has the times of its origin. So while another site listens for the same acks, an ack counts only if it
 *    comes from a side of the leaf node links to which this server has delivered the message. A new leader does not know
 *    the sides of earlier deliveries, and takes their acks from both.
 */
#pragma once

#include "core/msg.h"

struct rb_js_consumer;

/** Call after message `seq` was delivered to the subscribers of `to`. */
void rb_js_ack_note_receiver(struct rb_js_consumer *consumer, uint64_t seq, struct rb_slice to);
/** True if `ack`, whose subject has `seq` and `time_ns`, is about a message that this consumer has delivered. */
bool rb_js_ack_is_own(struct rb_js_consumer *consumer, const struct rb_msg *ack, uint64_t seq,
                      uint64_t time_ns);
