/* cookie.h - SYN cookies: first sequence numbers from which a handshake can be restored. */
#pragma once

#include "transport/dpdk/stack.h"

void rb_dpdk_cookies_start(struct rb_budget *budget);
void rb_dpdk_cookies_stop(void);
/** Forgets the cookies that have expired. Call it each tick. */
void rb_dpdk_cookies_expire(void);
/** True while a cookie that this shard has made is valid. */
bool rb_dpdk_cookies_are_valid(void);

/** For a SYN with these options and the sequence number `peer_seq`. */
uint32_t rb_dpdk_cookie_make(struct dpdk_ends ends, uint32_t peer_seq,
                             const struct dpdk_tcp_options *options);
/** True for a valid cookie, once only. Gives what it holds of the SYN's options. */
bool rb_dpdk_cookie_accept(struct dpdk_ends ends, uint32_t peer_seq, uint32_t cookie,
                           struct dpdk_tcp_options *ret_options);
