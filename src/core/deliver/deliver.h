/* deliver.h - fan-out: delivers one message to the connections and shards with matching
 * subscriptions. */
#pragma once

#include "core/account/account.h"

/**
 * Delivers a message published in `account` on this shard: to local subscribers, one member of each
 * queue group, other shards, imports. True if a subscriber got it.
 */
bool rb_deliver_publish(struct rb_account *account, const struct rb_msg *msg);
/**
 * Delivers a message from another shard to every plain subscriber of this shard, and to one member
 * of each queue group named.
 */
void rb_deliver_mail(struct rb_account *account, const struct rb_msg *msg,
                     const struct rb_slice *queues, uint32_t queue_count);
/**
 * Delivers a message from another server of the cluster to every plain subscriber of this node, and
 * to one member of each queue group named. `hint` is the route's.
 */
bool rb_deliver_routed(struct rb_account *account, const struct rb_msg *msg,
                       const struct rb_slice *queues, uint32_t queue_count,
                       struct rb_match_hint *hint);
/** The same as rb_deliver_publish and rb_deliver_mail, for a message with `trace`. */
bool rb_deliver_traced(struct rb_account *account, const struct rb_msg *msg);
void rb_deliver_traced_mail(struct rb_account *account, const struct rb_msg *msg,
                            const struct rb_slice *queues, uint32_t queue_count);

/**
 * Publishes an answer or event of the server itself, in `account`; no server carries it out (answer.h).
 * True if a subscriber got the message. `header_len` bytes of payload are headers.
 */
bool rb_account_publish(struct rb_account *account, struct rb_slice subject, struct rb_slice reply,
                        uint32_t header_len, struct rb_slice payload);
/** Publishes a request of the server itself, which other servers and its own functions carry out. */
bool rb_account_request(struct rb_account *account, struct rb_slice subject, struct rb_slice reply,
                        uint32_t header_len, struct rb_slice payload);
/** Acknowledges a delivery, or answers flow control, on the reply subject `to` that its sender has named. */
bool rb_account_ack(struct rb_account *account, struct rb_slice to, uint32_t header_len,
                    struct rb_slice payload);
/**
 * Publishes as rb_account_publish does, to the subscribers of `to`: plain ones, one member of each queue
 * group, on every shard, across imports. They see `subject` (empty: `to`). True if a subscriber got
 * the message. `feeder`: that of a window of this shard (conn/feeders.h), or 0.
 */
bool rb_account_deliver(struct rb_account *account, struct rb_slice to, struct rb_slice subject,
                        struct rb_slice reply, uint32_t header_len, struct rb_slice payload,
                        uint32_t feeder);
