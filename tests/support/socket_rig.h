/* socket_rig.h - one member against raw sockets, for the files of the socket suite. */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <time.h>

#include "limit.h"
#include "ringbus/bounds.h"
#include "socket_suite.h"

#define ROUNDS_MAX LIMIT_MS
#define MS 1000000L
#define CROWD (RB_EVENTS_MAX + 200) /* more connections than one turn has events for */

struct raw {
    void *group;
    struct socket_member member;
    uint32_t listener;
    struct rb_addr bound;
    uint32_t accepted_count, failed_count, closed_count, accept_failed_count, sent_count;
    enum rb_err accept_failed_err, failed_err, sent_err;
    uint64_t received_bytes;
    bool close_on_failed;
    struct rb_conn_id last, all[CROWD];
    struct rb_addr last_peer;
};

#define POLL_UNTIL(raw, what)                                                                      \
    for (uint32_t round_ = 0; !(what); round_++) {                                                 \
        if (round_ == ROUNDS_MAX) {                                                                \
            fail_msg("never came true: %s", #what);                                                \
        }                                                                                          \
        poll_raw(raw, MS);                                                                         \
    }

/* socket_suite.c */
extern const struct socket_driver *socket_running;
int socket_setup(void **state);
double seconds(clockid_t clock);
/* Ends a member, and checks that all counted memory was freed. */
void shut_member(struct socket_member *member);
void open_raw_v4(struct raw *raw, uint32_t recv_buffers);
void shut_raw(struct raw *raw);
void poll_raw(struct raw *raw, int64_t timeout_ns);
int dial(const struct rb_addr *addr);
