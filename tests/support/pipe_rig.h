/* pipe_rig.h - a shard that serves pipes and sockets through a mux. */
#pragma once

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "limit.h"
#include "ringbus/mem.h"
#include "ringbus/transport.h"

#define MS 1000000L
#define ROUNDS_MAX LIMIT_MS
#define PIPES_MAX 600

struct shard {
    struct rb_epoll_group *group;
    struct rb_uring_group *uring_group;
    struct rb_ring *ring;
    struct rb_budget budget;
    struct rb_pipes *pipes;
    struct rb_transport *t;
    _Atomic uint32_t wake_count;
};

struct hand {
    struct shard shard;
    uint32_t accepted_count, failed_count, closed_count, sent_count, accept_failed_count;
    enum rb_err failed_err, sent_err;
    size_t received_bytes;
    struct rb_conn_id last;
};

#define HAND_UNTIL(h, what)                                                                        \
    for (uint32_t round_ = 0; !(what); round_++) {                                                 \
        if (round_ == ROUNDS_MAX) {                                                                \
            fail_msg("never came true: %s", #what);                                                \
        }                                                                                          \
        hand_poll(h, MS);                                                                          \
    }

extern bool over_uring;
/** A TEST_STEP(): shards use io_uring from here on, if the kernel allows it. */
bool switch_to_uring(void);
void wake_shard(void *ctx);
void open_shard(struct shard *shard, uint32_t ring_bytes, uint32_t pipe_count_max);
void end_shard(struct shard *shard);
void free_shard(struct shard *shard);
void hand_poll(struct hand *h, int64_t timeout_ns);
struct rb_pipe *connect_hand(struct hand *h);
void open_hand(struct hand *h, uint32_t ring_bytes);
void shut_hand(struct hand *h);
