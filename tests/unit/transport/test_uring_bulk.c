/* test_uring_bulk.c - large receive buffers (transport.h, rule 8): the stream stays whole, kept
 * bytes stay as they are, and readers cannot keep more than a bound. */
#include <stdlib.h>

#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include "ringbus/bounds.h"
#include "ringbus/buf.h"
#include "ringbus/ring.h"
#include "test.h"
#include "transport/uring/uring.h"
#include "uring_allowed.h"

#define POLL_NS 1000000
#define POLLS_MAX 20000u
#define KEPT_MAX 64u
#define SEND_BYTES (300u << 10)

struct kept {
    struct rb_buf *buf;
    uint64_t offset; /* in the stream */
};

struct fixture {
    struct rb_budget budget;
    struct rb_bufpool pool;
    struct rb_uring_group *group;
    struct rb_ring *ring;
    struct rb_transport *t;
    struct rb_conn_id conn;
    int peer;
    uint64_t sent, received;
    size_t longest;
    bool keeps;
    uint32_t offered, unoffered; /* events with `common`, and without */
    struct kept kept[KEPT_MAX];
    uint32_t kept_count;
};

static uint8_t byte_at(uint64_t offset)
{
    return (uint8_t)(offset ^ offset >> 8 ^ offset >> 16);
}

static void expect_stream(struct rb_slice bytes, uint64_t offset)
{
    size_t at = 0;
    while (at < bytes.len && bytes.ptr[at] == byte_at(offset + at)) {
        at++;
    }
    assert_int_equal(at, bytes.len);
}

static void take(struct fixture *f, const struct rb_event *event)
{
    if (event->kind == RB_EVENT_ACCEPTED) {
        f->conn = event->conn;
        return;
    }
    assert_int_equal(event->kind, RB_EVENT_RECEIVED);
    expect_stream(event->bytes, f->received);
    f->longest = event->bytes.len > f->longest ? event->bytes.len : f->longest;
    f->offered += event->common != NULL;
    f->unoffered += event->common == NULL;
    if (event->common != NULL && f->keeps) {
        assert_true(f->kept_count < KEPT_MAX);
        struct rb_buf *buf = rb_buf_refer(&f->pool, event->common, event->bytes);
        assert_non_null(buf);
        f->kept[f->kept_count++] = (struct kept){ buf, f->received };
    }
    f->received += event->bytes.len;
}

static void poll_once(struct fixture *f, int64_t timeout_ns)
{
    struct rb_event *events;
    uint32_t count = rb_transport_poll(f->t, timeout_ns, &events);
    for (uint32_t i = 0; i < count; i++) {
        take(f, &events[i]);
    }
}

static void send_some(struct fixture *f)
{
    static uint8_t bytes[SEND_BYTES];
    for (size_t i = 0; i < sizeof(bytes); i++) {
        bytes[i] = byte_at(f->sent + i);
    }
    ssize_t len = send(f->peer, bytes, sizeof(bytes), MSG_DONTWAIT);
    f->sent += len > 0 ? (uint64_t)len : 0;
}

static void receive_all(struct fixture *f)
{
    for (uint32_t i = 0; i < POLLS_MAX && f->received < f->sent; i++) {
        poll_once(f, POLL_NS);
    }
    assert_int_equal(f->received, f->sent);
}

static void transfer(struct fixture *f, uint32_t rounds)
{
    f->longest = f->offered = f->unoffered = 0;
    for (uint32_t i = 0; i < rounds; i++) {
        send_some(f);
        receive_all(f);
    }
}

static void set_bulk(struct fixture *f, bool on)
{
    rb_transport_bulk(f->t, f->conn, on);
    poll_once(f, POLL_NS); /* the receive ends, and the next one begins */
    poll_once(f, POLL_NS);
}

static void release_kept(struct fixture *f)
{
    while (f->kept_count > 0) {
        const struct kept *kept = &f->kept[--f->kept_count];
        expect_stream(rb_slice_of(kept->buf->data, kept->buf->len), kept->offset);
        rb_buf_release(kept->buf);
    }
}

static int setup(void **state)
{
    char why[128];
    struct fixture *f = calloc(1, sizeof(*f));
    assert_non_null(f);
    rb_bufpool_init(&f->pool, NULL);
    assert_int_equal(rb_uring_group_create(1, &f->group), RB_OK);
    assert_int_equal(rb_ring_create(&(struct rb_ring_options){ .entries = 64 }, &f->ring, why),
                     RB_OK);
    struct rb_uring_options options = { .ring = f->ring, .group = f->group, .budget = &f->budget };
    assert_int_equal(rb_uring_transport_create(&options, &f->t), RB_OK);
    struct rb_listen_options listen = { .addr = { .family = 4, .ip = { 127, 0, 0, 1 } },
                                        .backlog = 1 };
    struct rb_addr bound;
    uint32_t listener;
    assert_int_equal(rb_transport_listen(f->t, &listen, &listener, &bound), RB_OK);
    struct sockaddr_in addr = { .sin_family = AF_INET,
                                .sin_port = htons(bound.port),
                                .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
    f->peer = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(connect(f->peer, (struct sockaddr *)&addr, sizeof(addr)), 0);
    for (uint32_t i = 0; i < POLLS_MAX && f->conn.generation == 0; i++) {
        poll_once(f, POLL_NS);
    }
    *state = f;
    return 0;
}

/* Kept bytes outlive the transport. */
static int teardown(void **state)
{
    struct fixture *f = *state;
    rb_transport_destroy(f->t);
    assert_int_equal(f->budget.used_bytes, 0);
    release_kept(f);
    close(f->peer);
    rb_ring_destroy(f->ring);
    rb_uring_group_destroy(f->group);
    rb_bufpool_deinit(&f->pool);
    free(f);
    return 0;
}

TEST_STEP(uring_allowed);
TEST_FIXTURE(setup, teardown);

TEST(large_buffers_come_only_on_request)
{
    struct fixture *f = *state;
    transfer(f, 8);
    assert_true(f->offered == 0 && f->longest == RB_RECV_BYTES);
    set_bulk(f, true);
    transfer(f, 8);
    assert_true(f->unoffered == 0 && f->longest > RB_RECV_BYTES);
    set_bulk(f, false);
    transfer(f, 8);
    assert_true(f->offered == 0 && f->longest == RB_RECV_BYTES);
}

TEST(a_change_of_buffers_loses_no_byte)
{
    struct fixture *f = *state;
    for (uint32_t i = 0; i < 200; i++) {
        send_some(f);
        rb_transport_bulk(f->t, f->conn, i % 3 != 0);
        rb_transport_credit(f->t, f->conn, i % 7 != 1);
        poll_once(f, 0);
    }
    rb_transport_credit(f->t, f->conn, true);
    receive_all(f);
    assert_true(f->offered > 0 && f->unoffered > 0);
}

TEST(readers_keep_a_bounded_number)
{
    struct fixture *f = *state;
    uint64_t before = f->budget.used_bytes;
    set_bulk(f, true);
    f->keeps = true;
    transfer(f, 2 * KEPT_MAX);
    assert_true(f->kept_count > KEPT_MAX / 2 && f->unoffered > KEPT_MAX);
    release_kept(f);
    transfer(f, 4);
    assert_int_equal(f->unoffered, 0);
    release_kept(f);
    for (uint32_t i = 0; i < 200; i++) {
        poll_once(f, 0);
    }
    assert_in_range(f->budget.used_bytes - before, 1, 9 * RB_RECV_BULK_BYTES);
    transfer(f, 4);
}

TEST(without_a_budget_the_small_buffers_serve)
{
    struct fixture *f = *state;
    f->budget.limit_bytes = f->budget.used_bytes + 2 * RB_RECV_BULK_BYTES;
    set_bulk(f, true);
    transfer(f, 4);
    assert_true(f->offered == 0 && f->longest == RB_RECV_BYTES);
}
