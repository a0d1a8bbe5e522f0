/* A mux of a kernel's transport and a poll-mode port, both fakes: who gets which address, how long the base may sleep, and whose
 * events these are. */
#include <stdlib.h>

#include "ringbus/bounds.h"
#include "test.h"
#include "transport/mux/mux.h"

#define PORT_ID(slot) (UINT32_C(1) << 28 | (slot))

struct fake {
    struct rb_transport base;
    uint32_t listen_count, connect_count, unlistened, send_count, poll_count;
    int64_t timeout_ns, idle_ns; /* of the last poll; what idle_ns() says */
    struct rb_event events[RB_EVENTS_MAX];
    uint32_t event_count; /* of the next poll */
    struct rb_conn_id sent_to;
};

struct pair {
    struct fake kernel, port;
    struct rb_transport *t;
};

static enum rb_err fake_listen(struct rb_transport *t, const struct rb_listen_options *options,
                               uint32_t *ret_listener, struct rb_addr *ret_bound)
{
    *ret_listener = ((struct fake *)t)->listen_count++;
    *ret_bound = options->addr;
    return RB_OK;
}

static void fake_unlisten(struct rb_transport *t, uint32_t listener)
{
    ((struct fake *)t)->unlistened = listener;
}

static enum rb_err fake_connect(struct rb_transport *t, const struct rb_addr *addr,
                                struct rb_conn_id *ret_conn)
{
    *ret_conn = (struct rb_conn_id){ .slot = ((struct fake *)t)->connect_count++, .generation = 1 };
    return RB_OK;
}

static enum rb_err fake_send(struct rb_transport *t, struct rb_conn_id id,
                             const struct rb_slice *slices, uint32_t slice_count)
{
    struct fake *fake = (struct fake *)t;
    fake->send_count++;
    fake->sent_to = id;
    return RB_OK;
}

static uint32_t take_events(struct fake *fake, uint32_t max, struct rb_event **ret_events)
{
    uint32_t count = fake->event_count < max ? fake->event_count : max;
    for (uint32_t i = 0; i < count; i++) {
        fake->events[i] = (struct rb_event){ .kind = RB_EVENT_ACCEPTED,
                                             .conn = { .slot = i, .generation = 1 },
                                             .listener = 2 };
    }
    fake->event_count -= count;
    fake->poll_count++;
    *ret_events = fake->events;
    return count;
}

static uint32_t fake_poll(struct rb_transport *t, int64_t timeout_ns, struct rb_event **ret_events)
{
    ((struct fake *)t)->timeout_ns = timeout_ns;
    return take_events((struct fake *)t, RB_EVENTS_MAX, ret_events);
}

static uint32_t poll_some(struct rb_transport *t, uint32_t max, struct rb_event **ret_events)
{
    return take_events((struct fake *)t, max, ret_events);
}

static int64_t idle_of(struct rb_transport *t)
{
    return ((struct fake *)t)->idle_ns;
}

static void fake_destroy(struct rb_transport *t)
{
}

static const struct rb_transport_ops fake_ops = { .name = "fake",
                                                  .listen = fake_listen,
                                                  .unlisten = fake_unlisten,
                                                  .connect = fake_connect,
                                                  .send = fake_send,
                                                  .poll = fake_poll,
                                                  .destroy = fake_destroy };

static int set_up(void **state)
{
    struct pair *p = calloc(1, sizeof(*p));
    assert_non_null(p);
    p->kernel.base.ops = p->port.base.ops = &fake_ops;
    struct rb_mux_member members[2] = {
        { .t = &p->kernel.base },
        { .t = &p->port.base, .idle_ns = idle_of, .outside = true, .poll_some = poll_some }
    };
    struct rb_mux_options options = { .members = members, .member_count = 2 };
    assert_int_equal(rb_mux_create(&options, &p->t), RB_OK);
    *state = p;
    return 0;
}

static int tear_down(void **state)
{
    struct pair *p = *state;
    rb_transport_destroy(p->t);
    free(p);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static uint32_t listen_at(struct pair *p, const char *host, const char *path)
{
    struct rb_listen_options options = { .unix_path = path };
    struct rb_addr bound;
    uint32_t listener;
    assert_int_equal(rb_addr_parse(host, 1, &options.addr), RB_OK);
    assert_int_equal(rb_transport_listen(p->t, &options, &listener, &bound), RB_OK);
    return listener;
}

TEST(the_port_has_what_is_not_this_machine)
{
    struct pair *p = *state;
    struct rb_addr near = { .family = 4, .ip = { 127, 0, 0, 1 } },
                   far = { .family = 4, .ip = { 10, 0, 0, 1 } };
    struct rb_conn_id id;
    assert_int_equal(listen_at(p, "127.0.0.9", NULL), 0);
    assert_int_equal(listen_at(p, "::1", NULL), 1);
    assert_int_equal(listen_at(p, "10.0.0.2", "/a/path"), 2);
    assert_int_equal(listen_at(p, "10.0.0.2", NULL), PORT_ID(0));
    assert_int_equal(listen_at(p, "0.0.0.0", NULL), PORT_ID(1));
    rb_transport_unlisten(p->t, PORT_ID(1));
    assert_int_equal(p->port.unlistened, 1);
    assert_int_equal(rb_transport_connect(p->t, &near, &id), RB_OK);
    assert_int_equal(id.slot, 0);
    assert_int_equal(rb_transport_connect(p->t, &far, &id), RB_OK);
    assert_int_equal(id.slot, PORT_ID(0));
    struct rb_slice word = RB_S("word");
    assert_int_equal(rb_transport_send(p->t, id, &word, 1), RB_OK);
    assert_int_equal(p->port.send_count, 1);
    assert_int_equal(p->port.sent_to.slot, 0);
    assert_int_equal(p->kernel.send_count, 0);
}

/* The kernel's side sleeps for as long as the port allows at that moment, and for no longer than the caller. */
TEST(the_port_says_how_long_the_base_sleeps)
{
    struct pair *p = *state;
    static const struct {
        int64_t asked_ns, idle_ns, slept_ns;
    } rows[] = { { -1, 0, 0 },     { -1, 2000, 2000 }, { 500, 2000, 500 },
                 { 5000, 10, 10 }, { 0, 2000, 0 },     { -1, -1, -1 } };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct rb_event *events;
        p->port.idle_ns = rows[i].idle_ns;
        assert_int_equal(rb_transport_poll(p->t, rows[i].asked_ns, &events), 0);
        assert_int_equal(p->kernel.timeout_ns, rows[i].slept_ns);
        assert_int_equal(p->port.poll_count, i + 1); /* each time */
    }
}

/* A batch of one member is its own array; what several bring together is told apart. */
TEST(events_say_whose_they_are)
{
    struct pair *p = *state;
    struct rb_event *events;
    p->kernel.event_count = 2;
    assert_int_equal(rb_transport_poll(p->t, 0, &events), 2);
    assert_ptr_equal(events, p->kernel.events);
    assert_int_equal(events[1].conn.slot, 1);
    p->port.event_count = 2;
    assert_int_equal(rb_transport_poll(p->t, 0, &events), 2);
    assert_ptr_equal(events, p->port.events);
    assert_int_equal(events[1].conn.slot, PORT_ID(1));
    assert_int_equal(events[1].listener, PORT_ID(2));
    p->kernel.event_count = 1;
    p->port.event_count = 2;
    assert_int_equal(rb_transport_poll(p->t, 0, &events), 3);
    assert_int_equal(events[0].conn.slot, 0);
    assert_int_equal(events[0].listener, 2);
    assert_int_equal(events[1].conn.slot, PORT_ID(0));
    assert_int_equal(events[2].conn.slot, PORT_ID(1));
}

/* A kernel's side that fills every batch and a port that always has frames: both are heard. */
TEST(nobody_starves)
{
    struct pair *p = *state;
    uint32_t of_port = 0, of_kernel = 0;
    for (int turn = 0; turn < 10; turn++) {
        struct rb_event *events;
        p->kernel.event_count = p->port.event_count = RB_EVENTS_MAX;
        uint32_t count = rb_transport_poll(p->t, -1, &events);
        assert_int_equal(count, RB_EVENTS_MAX);
        for (uint32_t i = 0; i < count; i++) {
            bool port = events[i].conn.slot >= PORT_ID(0);
            of_port += port;
            of_kernel += !port;
        }
    }
    assert_int_equal(of_port, 5 * RB_EVENTS_MAX);
    assert_int_equal(of_kernel, 5 * RB_EVENTS_MAX);
}
