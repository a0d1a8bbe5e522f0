/* peer_pages.h - the answers of a cluster's other servers to one request for /dashboardz.
 *
 *   the monitor: create, ask --task--> shard 0: $SYS.REQ.SERVER.<id>.DASHBOARDZ to each --> their service threads
 *   the monitor: settled or late, write <--set-- shard 0: an inbox <-------------------------------'
 *
 * 1. Monitor and shard hold a count each. Neither waits for the other.
 * 2. The shard alone sets a page, and only once; the monitor reads it only after its state has changed.
 */
#pragma once

#include "server/monitor/monitor.h"
#include "json/write.h"

enum rb_peer_state {
    RB_PEER_ASKED,
    RB_PEER_ANSWERED,
    RB_PEER_DEAF,       /* it has no subscription for the request */
    RB_PEER_NO_ACCOUNT, /* this server has no system account */
    RB_PEER_NO_MEMORY,  /* also for an answer beyond the limit */
};

struct rb_peer_page {
    char id[RB_MEMBER_TEXT_MAX], name[RB_MEMBER_TEXT_MAX];
    _Atomic enum rb_peer_state state;
    struct rb_out answer;
};

struct rb_peer_pages {
    _Atomic uint32_t ref_count;
    struct rb_out request; /* the body */
    uint32_t count;
    struct rb_peer_page pages[];
};

/** For the servers to which there is a route; `members` may be NULL. NULL: no memory. */
struct rb_peer_pages *rb_peer_pages_create(struct rb_members *members, struct rb_slice query);
void rb_peer_pages_release(struct rb_peer_pages *pages); /* NULL is allowed */
/** Copies `answer`. Does nothing to a page that is set. */
void rb_peer_page_set(struct rb_peer_page *page, enum rb_peer_state state, struct rb_slice answer);
/** True if no page is awaited any more. */
bool rb_peer_pages_settled(const struct rb_peer_pages *pages);
/** Writes an object for each server: its "name", and its "answer" or a "problem" with "advice". */
void rb_peer_pages_write(const struct rb_peer_pages *pages, struct rb_out *json);
