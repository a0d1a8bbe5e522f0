/* suite_rig.c - records the events of two transports and polls them until something is true. */
#include "suite_rig.h"

#include <stdlib.h>
#include <string.h>

#include "ringbus/bounds.h"
#include "test.h"

uint8_t byte_at(uint64_t offset)
{
    offset %= PERIOD_BYTES;
    return (uint8_t)(offset ^ offset >> 8 ^ offset >> 16);
}

uint8_t *pattern; /* one for all cases */

struct rb_slice pattern_at(uint64_t offset, size_t len)
{
    assert_true(len <= PERIOD_BYTES);
    return rb_slice_of(pattern + offset % PERIOD_BYTES, len);
}

static uint32_t place_of(struct rb_conn_id id)
{
    uint32_t place = id.slot & 0xFFFFFFF; /* a mux uses the bits above */
    assert_true(place < SLOTS_MAX);
    return place;
}

/* Finds a record, also of a closed connection, until its slot is reused. */
static struct record *find_record(struct side *side, struct rb_conn_id id)
{
    struct record *record = side->by_slot[place_of(id)];
    return record != NULL && rb_conn_id_equal(record->id, id) ? record : NULL;
}

static struct record *add_record(struct side *side, struct rb_conn_id id)
{
    assert_true(side->record_count < RECORDS_MAX);
    assert_int_not_equal(id.generation, 0);
    assert_null(find_record(side, id));
    struct record *before = side->by_slot[place_of(id)];
    assert_true(before == NULL || before->count[RB_EVENT_CLOSED] == 1);
    struct record *record = &side->records[side->record_count++];
    *record = (struct record){ .id = id };
    side->by_slot[place_of(id)] = record;
    return record;
}

static void record_bytes(struct record *record, struct rb_slice bytes)
{
    assert_true(bytes.len > 0 && bytes.len <= PERIOD_BYTES);
    uint64_t offset = record->received_bytes;
    bool right = memcmp(bytes.ptr, pattern_at(offset, bytes.len).ptr, bytes.len) == 0;
    for (size_t i = 0; i < bytes.len && !right; i++) {
        record->wrong_bytes += bytes.ptr[i] != byte_at(offset + i);
    }
    if (offset < sizeof(record->begin)) {
        size_t room = sizeof(record->begin) - offset;
        memcpy(record->begin + offset, bytes.ptr, bytes.len < room ? bytes.len : room);
    }
    record->received_bytes += bytes.len;
}

/* Checks rules 1, 2, 3 and 6 of transport.h for each event. */
static void record_event(struct side *side, const struct rb_event *event)
{
    if (event->kind == RB_EVENT_ACCEPT_FAILED) {
        side->accept_failed_count++;
        return;
    }
    struct record *record = find_record(side, event->conn);
    if (event->kind == RB_EVENT_ACCEPTED) {
        assert_null(record);
        record = add_record(side, event->conn);
    }
    assert_non_null(record);
    assert_int_equal(record->count[RB_EVENT_CLOSED], 0);
    assert_ptr_equal(event->user, record->user);
    switch (event->kind) {
    case RB_EVENT_ACCEPTED:
    case RB_EVENT_CONNECTED:
        assert_int_equal(record->count[event->kind], 0);
        record->peer = event->peer;
        record->local = event->local;
        break;
    case RB_EVENT_RECEIVED:
        assert_int_equal(record->count[RB_EVENT_FAILED], 0);
        assert_false(record->closing);
        record_bytes(record, event->bytes);
        break;
    case RB_EVENT_SENT:
        assert_true(record->sending);
        record->sending = false;
        record->sent_err = event->err;
        break;
    case RB_EVENT_FAILED:
        assert_int_equal(record->count[RB_EVENT_FAILED], 0);
        record->failed_err = event->err;
        break;
    case RB_EVENT_CLOSED:
        assert_true(record->closing);
        assert_false(record->sending);
        assert_int_equal(record->count[RB_EVENT_SENT], record->send_count);
        break;
    case RB_EVENT_ACCEPT_FAILED:
        break;
    }
    record->count[event->kind]++;
}

static void poll_side(struct fixture *f, struct side *side)
{
    struct rb_event *events = NULL;
    uint32_t count = rb_transport_poll(side->t, f->world.poll_timeout_ns, &events);
    assert_true(count <= RB_EVENTS_MAX);
    for (uint32_t i = 0; i < count; i++) {
        record_event(side, &events[i]);
    }
}

void pump(struct fixture *f)
{
    if (f->driver->step != NULL) {
        f->driver->step(&f->world);
    }
    poll_side(f, &f->server);
    poll_side(f, &f->client);
}

void pump_quiet(struct fixture *f)
{
    for (uint32_t round = 0; round < QUIET_ROUNDS; round++) {
        pump(f);
    }
}

/* ---- the few things cases do ---- */

struct record *connect_only(struct fixture *f, const struct rb_addr *addr)
{
    struct rb_conn_id id;
    assert_int_equal(rb_transport_connect(f->client.t, addr, &id), RB_OK);
    return add_record(&f->client, id);
}

void connect_pair(struct fixture *f, struct record **ret_server, struct record **ret_client)
{
    uint32_t before = f->server.record_count;
    struct record *client = connect_only(f, &f->bound);
    PUMP_UNTIL(f, f->server.record_count > before && client->count[RB_EVENT_CONNECTED] == 1);
    *ret_server = &f->server.records[before];
    *ret_client = client;
}

void send_slices(struct side *side, struct record *record, const struct rb_slice *slices,
                 uint32_t count)
{
    assert_int_equal(rb_transport_send(side->t, record->id, slices, count), RB_OK);
    record->sending = true;
    record->send_count++;
}

void send_bytes(struct side *side, struct record *record, struct rb_slice bytes)
{
    send_slices(side, record, &bytes, 1);
}

void ask_close(struct side *side, struct record *record)
{
    assert_int_equal(rb_transport_close(side->t, record->id), RB_OK);
    record->closing = true;
}

bool closed(const struct record *record)
{
    return record->count[RB_EVENT_CLOSED] == 1;
}

void close_both(struct fixture *f, struct record *server, struct record *client)
{
    ask_close(&f->client, client);
    PUMP_UNTIL(f, server->count[RB_EVENT_FAILED] == 1);
    ask_close(&f->server, server);
    PUMP_UNTIL(f, closed(server) && closed(client));
}

/* Rows of 256 bytes repeat, and copying them is far quicker than byte_at(). */
static void make_pattern(void)
{
    pattern = malloc(PATTERN_BYTES);
    assert_non_null(pattern);
    for (size_t i = 0; i < 256 * 256; i++) {
        pattern[i] = byte_at(i);
    }
    for (size_t i = 256 * 256; i < PATTERN_BYTES; i += 256) {
        memcpy(pattern + i, pattern + 256 * byte_at(i), 256);
    }
}

int suite_setup(void **state)
{
    struct fixture *f = calloc(1, sizeof(*f));
    assert_non_null(f);
    if (pattern == NULL) {
        make_pattern();
    }
    f->driver = *state;
    f->pattern = pattern;
    f->driver->open(&f->world);
    f->server.t = f->world.server;
    f->client.t = f->world.client;
    struct rb_listen_options options = { .addr = f->world.listen_addr, .backlog = 128 };
    if ((f->driver->without & SUITE_NO_LISTENERS) == 0) {
        assert_int_equal(rb_transport_listen(f->server.t, &options, &f->listener, &f->bound),
                         RB_OK);
        assert_int_not_equal(f->bound.port, 0);
    }
    *state = f;
    return 0;
}

int suite_teardown(void **state)
{
    struct fixture *f = *state;
    f->driver->shut(&f->world);
    free(f);
    return 0;
}
