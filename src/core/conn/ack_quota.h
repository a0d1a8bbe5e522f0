/* ack_quota.h - how many acks and pulls are free for a connection with a rate limit, if a subscriber
 * may get them or their answers (account/exempt.h, invariants 4 to 6).
 *
 * 1. Each delivery of a consumer adds two to the connection's quota for that consumer: the ack and the next
 *    pull. No client can forge a delivery, since its reply subject is reserved.
 * 2. Only acks, pulls and answers to flow control for the same consumer use that quota.
 * 3. A quota is at most RB_ACK_QUOTA_MAX, and ends RB_ACK_QUOTA_TTL_NS after the last delivery.
 * 4. Beyond RB_ACK_QUOTA_CONSUMERS_MAX consumers, or while memory is short, a new quota replaces the one
 *    whose last delivery is oldest.
 * 5. While a client moves, each of its two shards has a table of its own.
 */
#pragma once

#include "core/conn/conn.h"

#define RB_ACK_QUOTA_MAX 65536u
#define RB_ACK_QUOTA_TTL_NS UINT64_C(600000000000)
#define RB_ACK_QUOTA_CONSUMERS_MAX 16384u

/** Call for each message with a reply subject that a connection with a throttle gets. */
void rb_ack_quota_earn(struct rb_conn *conn, struct rb_slice reply);
/** Takes one from the quota for `consumer`, a value of rb_exempt_consumer_of(). False: there is none. */
RB_MUST_CHECK bool rb_ack_quota_use(struct rb_conn *conn, uint64_t consumer);
void rb_ack_quotas_drop(struct rb_conn *conn);
/** As rb_conn_count_bytes(). */
void rb_ack_quotas_count(struct rb_conn *conn, bool counts);
/** Adds the quotas of `later`, which may be NULL, and frees it. */
void rb_ack_quotas_merge(struct rb_conn *conn, struct rb_ack_quotas *later);
