/* pipe_rig.c - opens a shard over epoll or io_uring, and ends it. */
#include "pipe_rig.h"

#include <stdatomic.h>
#include <string.h>

#include "ringbus/ring.h"
#include "test.h"
#include "transport/epoll/epoll.h"
#include "transport/mux/mux.h"
#include "transport/pipe/pipe.h"
#include "transport/uring/uring.h"
#include "uring_allowed.h"
#include "uring_allowed.h"

/* ---- a shard: epoll and pipes behind a mux ---- */

bool over_uring; /* the base; else epoll */

bool switch_to_uring(void)
{
    over_uring = uring_allowed();
    return over_uring;
}

void wake_shard(void *ctx)
{
    struct shard *shard = ctx;
    atomic_fetch_add(&shard->wake_count, 1);
    if (shard->ring != NULL) {
        rb_uring_group_wake(shard->uring_group, 0);
    } else {
        rb_epoll_group_wake(shard->group, 0);
    }
}

static struct rb_transport *open_base(struct shard *shard)
{
    struct rb_transport *t;
    if (over_uring) {
        char why[128];
        struct rb_ring_options ring_options = { .entries = 64 };
        assert_int_equal(rb_ring_create(&ring_options, &shard->ring, why), RB_OK);
        assert_int_equal(rb_uring_group_create(1, &shard->uring_group), RB_OK);
        struct rb_uring_options options = { .ring = shard->ring,
                                            .group = shard->uring_group,
                                            .budget = &shard->budget };
        assert_int_equal(rb_uring_transport_create(&options, &t), RB_OK);
        return t;
    }
    assert_int_equal(rb_epoll_group_create(1, &shard->group), RB_OK);
    struct rb_epoll_options options = { .group = shard->group, .budget = &shard->budget };
    assert_int_equal(rb_epoll_transport_create(&options, &t), RB_OK);
    return t;
}

void open_shard(struct shard *shard, uint32_t ring_bytes, uint32_t pipe_count_max)
{
    memset(shard, 0, sizeof(*shard));
    struct rb_mux_member members[2] = { { .t = open_base(shard) } };
    struct rb_pipes_options pipes_options = { .budget = &shard->budget,
                                              .ring_bytes = ring_bytes,
                                              .pipe_count_max = pipe_count_max,
                                              .wake = wake_shard,
                                              .wake_ctx = shard };
    assert_int_equal(rb_pipes_create(&pipes_options, &shard->pipes), RB_OK);
    members[1] = rb_pipes_member(shard->pipes);
    struct rb_mux_options options = { .members = members, .member_count = 2 };
    assert_int_equal(rb_mux_create(&options, &shard->t), RB_OK);
}

void end_shard(struct shard *shard)
{
    rb_transport_destroy(shard->t);
    assert_int_equal(shard->budget.used_bytes, 0);
    if (shard->ring != NULL) {
        rb_ring_destroy(shard->ring);
    }
}

void free_shard(struct shard *shard)
{
    rb_pipes_release(shard->pipes);
    rb_epoll_group_destroy(shard->group);
    rb_uring_group_destroy(shard->uring_group);
}

/* ---- the shard's side by hand ---- */

void hand_poll(struct hand *h, int64_t timeout_ns)
{
    struct rb_event *events;
    uint32_t count = rb_transport_poll(h->shard.t, timeout_ns, &events);
    for (uint32_t i = 0; i < count; i++) {
        const struct rb_event *event = &events[i];
        switch (event->kind) {
        case RB_EVENT_ACCEPTED:
            assert_int_equal(event->listener, RB_LISTENER_IN_PROCESS);
            assert_int_equal(event->peer.family, 0);
            h->accepted_count++;
            h->last = event->conn;
            break;
        case RB_EVENT_RECEIVED:
            h->received_bytes += event->bytes.len;
            break;
        case RB_EVENT_SENT:
            h->sent_count++;
            h->sent_err = event->err;
            break;
        case RB_EVENT_FAILED:
            h->failed_count++;
            h->failed_err = event->err;
            break;
        case RB_EVENT_CLOSED:
            h->closed_count++;
            break;
        case RB_EVENT_ACCEPT_FAILED:
            assert_int_equal(event->listener, RB_LISTENER_IN_PROCESS);
            assert_int_equal(event->err, RB_ERR_MEMORY);
            h->accept_failed_count++;
            break;
        case RB_EVENT_CONNECTED:
            fail_msg("nobody connects from here");
        }
    }
}

struct rb_pipe *connect_hand(struct hand *h)
{
    struct rb_pipe *pipe;
    uint32_t before = h->accepted_count;
    assert_int_equal(rb_pipe_connect(h->shard.pipes, &pipe), RB_OK);
    HAND_UNTIL(h, h->accepted_count == before + 1);
    return pipe;
}

void open_hand(struct hand *h, uint32_t ring_bytes)
{
    memset(h, 0, sizeof(*h));
    open_shard(&h->shard, ring_bytes, PIPES_MAX);
}

void shut_hand(struct hand *h)
{
    end_shard(&h->shard);
    free_shard(&h->shard);
}
