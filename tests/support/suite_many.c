/* suite_many.c - cases of the contract with many connections, many sizes, and calls in any
 * order. */
#include "suite_rig.h"

#include <string.h>
#include <sys/resource.h>

#include "ringbus/bounds.h"
#include "ringbus/env.h"
#include "test.h"
#include "transport_suite.h"

TEST_FIXTURE(suite_setup, suite_teardown);

/* ---- many of everything ---- */

/* The next `len` bytes of the stream in `slice_count` slices of uneven length. */
static void send_next(struct side *side, struct record *record, size_t len, uint32_t slice_count)
{
    struct rb_slice slices[RB_SEND_SLICES_MAX];
    size_t given = 0;
    for (uint32_t i = 0; i < slice_count; i++) {
        size_t part = len / slice_count + (i % 2 == 0 ? i : 0);
        part = i + 1 == slice_count || part > len - given ? len - given : part;
        slices[i] = pattern_at(record->given_bytes + given, part);
        given += part;
    }
    send_slices(side, record, slices, slice_count);
    record->given_bytes += len;
}

TEST_IN(contract, gathered_sends_of_many_sizes_arrive)
{
    static const size_t sizes[] = { 1,
                                    2,
                                    63,
                                    4095,
                                    4096,
                                    4097,
                                    32767,
                                    32768,
                                    65536,
                                    65537,
                                    200000,
                                    (1 << 20) + 3,
                                    0,
                                    1,
                                    LONGEST_BYTES / 7,
                                    LONGEST_BYTES / 4,
                                    LONGEST_BYTES };
    static const uint32_t counts[] = { 1, 2, 7, 8, 9, 63, 64 };
    struct fixture *f = *state;
    struct record *server, *client;
    connect_pair(f, &server, &client);
    for (uint32_t i = 0; i < sizeof(sizes) / sizeof(sizes[0]); i++) {
        for (uint32_t j = 0; j < 2; j++) {
            uint32_t count = counts[(i + j * 3) % 7];
            count = sizes[i] > PERIOD_BYTES ? RB_SEND_SLICES_MAX : count;
            if (sizes[i] > PERIOD_BYTES && j > 0) {
                break; /* once is enough of the longest */
            }
            struct side *side = (i + j) % 2 == 0 ? &f->server : &f->client;
            struct record *record = (i + j) % 2 == 0 ? server : client;
            send_next(side, record, sizes[i], count);
            PUMP_UNTIL(f, !record->sending);
            assert_int_equal(record->sent_err, RB_OK);
        }
    }
    PUMP_UNTIL(f, server->received_bytes == client->given_bytes &&
                      client->received_bytes == server->given_bytes);
    assert_int_equal(server->wrong_bytes + client->wrong_bytes, 0);
    close_both(f, server, client);
}

/* Both ends send and neither reads: both are held. Then one reads, and only the other continues. */
TEST_IN(contract, back_pressure_holds_either_way)
{
    struct fixture *f = *state;
    struct record *server, *client;
    connect_pair(f, &server, &client);
    rb_transport_credit(f->server.t, server->id, false);
    rb_transport_credit(f->client.t, client->id, false);
    pump_quiet(f);
    send_next(&f->server, server, PATTERN_BYTES, 64);
    send_next(&f->client, client, PATTERN_BYTES, 3);
    pump_quiet(f);
    assert_true(server->sending && client->sending);
    assert_int_equal(server->received_bytes + client->received_bytes, 0);
    rb_transport_credit(f->client.t, client->id, true);
    PUMP_UNTIL(f, client->received_bytes == PATTERN_BYTES && !server->sending);
    assert_true(client->sending);
    assert_int_equal(server->received_bytes, 0);
    rb_transport_credit(f->server.t, server->id, true);
    PUMP_UNTIL(f, server->received_bytes == PATTERN_BYTES && !client->sending);
    assert_int_equal(server->wrong_bytes + client->wrong_bytes, 0);
    close_both(f, server, client);
}

TEST_IN(contract, unknown_ids_are_stale)
{
    struct fixture *f = *state;
    struct record *server, *client;
    connect_pair(f, &server, &client);
    struct rb_slice word = RB_S("word");
    const struct rb_conn_id unknown[] = {
        { .slot = server->id.slot, .generation = 0 },
        { .slot = server->id.slot, .generation = server->id.generation + 1 },
        { .slot = server->id.slot + 1, .generation = server->id.generation },
        { .slot = 0xFFFFFFF, .generation = 1 },
        { .slot = UINT32_MAX, .generation = UINT32_MAX },
    };
    for (uint32_t i = 0; i < sizeof(unknown) / sizeof(unknown[0]); i++) {
        assert_int_equal(rb_transport_send(f->server.t, unknown[i], &word, 1), RB_ERR_STALE);
        assert_int_equal(rb_transport_close(f->server.t, unknown[i]), RB_ERR_STALE);
        rb_transport_credit(f->server.t, unknown[i], false);
        rb_transport_set_user(f->server.t, unknown[i], f);
    }
    send_next(&f->client, client, 100, 1);
    PUMP_UNTIL(f, server->received_bytes == 100);
    close_both(f, server, client);
}

/* Like close_both, but while sending, from either end and for many at once. */
TEST_IN(contract, closing_amid_sends_tells_each_once)
{
    struct fixture *f = *state;
    enum { COUNT = 24 };
    struct record *servers[COUNT], *clients[COUNT];
    for (uint32_t i = 0; i < COUNT; i++) {
        connect_pair(f, &servers[i], &clients[i]);
    }
    for (uint32_t i = 0; i < COUNT; i++) {
        if (i % 3 != 2) {
            rb_transport_credit(f->client.t, clients[i]->id, false);
        }
        if (i % 3 != 1) {
            rb_transport_credit(f->server.t, servers[i]->id, false);
        }
        send_next(&f->server, servers[i], PERIOD_BYTES, 1 + i);
        send_next(&f->client, clients[i], PERIOD_BYTES, 24 - i);
    }
    for (uint32_t round = 0; round < 5; round++) {
        pump(f);
    }
    for (uint32_t i = 0; i < COUNT; i++) {
        if (i % 2 == 0) {
            ask_close(&f->server, servers[i]);
        } else {
            ask_close(&f->client, clients[i]);
        }
    }
    for (uint32_t i = 0; i < COUNT; i++) {
        PUMP_UNTIL(f, closed(i % 2 == 0 ? servers[i] : clients[i]));
        ask_close(i % 2 == 0 ? &f->client : &f->server, i % 2 == 0 ? clients[i] : servers[i]);
        PUMP_UNTIL(f, closed(servers[i]) && closed(clients[i]));
        assert_int_equal(servers[i]->count[RB_EVENT_SENT], 1);
        assert_int_equal(clients[i]->count[RB_EVENT_SENT], 1);
        assert_int_equal(servers[i]->wrong_bytes + clients[i]->wrong_bytes, 0);
    }
}

static uint32_t crowd_size(const struct suite_driver *driver)
{
    if (driver->crowd_count > 0) {
        return driver->crowd_count;
    }
    struct rlimit limit;
    getrlimit(RLIMIT_NOFILE, &limit);
    rlim_t pairs = limit.rlim_cur > 400 ? (limit.rlim_cur - 200) / 2 : 100;
    return pairs < 2000 ? (uint32_t)pairs : 2000;
}

/* Thousands of connections: each sends and receives a few bytes, then all end at once. */
TEST_IN(contract, a_great_crowd_is_served)
{
    struct fixture *f = *state;
    uint32_t count = crowd_size(f->driver);
    for (uint32_t i = 0; i < count; i++) {
        connect_only(f, &f->bound);
        if (i % 100 == 99 || i + 1 == count) {
            PUMP_UNTIL(f, f->server.record_count == i + 1 &&
                              f->client.records[i].count[RB_EVENT_CONNECTED] == 1);
        }
    }
    for (uint32_t i = 0; i < count; i++) {
        PUMP_UNTIL(f, f->client.records[i].count[RB_EVENT_CONNECTED] == 1);
        send_next(&f->client, &f->client.records[i], 10 + i % 50, 1 + i % 3);
        send_next(&f->server, &f->server.records[i], 1000 + i, 1 + i % 9);
    }
    uint64_t received[2] = { 0, 0 }, given[2] = { 0, 0 };
    for (uint32_t round = 0; round == 0 || received[0] < given[0] || received[1] < given[1];
         round++) {
        assert_true(round < ROUNDS_MAX);
        pump(f);
        memset(received, 0, sizeof(received));
        memset(given, 0, sizeof(given));
        for (uint32_t i = 0; i < count; i++) {
            received[0] += f->server.records[i].received_bytes;
            received[1] += f->client.records[i].received_bytes;
            given[0] += f->client.records[i].given_bytes;
            given[1] += f->server.records[i].given_bytes;
        }
    }
    for (uint32_t i = 0; i < count; i++) {
        struct record *server = &f->server.records[i], *client = &f->client.records[i];
        assert_int_equal(server->wrong_bytes + client->wrong_bytes, 0);
        PUMP_UNTIL(f, !server->sending && !client->sending);
        ask_close(&f->client, client);
        ask_close(&f->server, server);
    }
    for (uint32_t i = 0; i < count; i++) {
        PUMP_UNTIL(f, closed(&f->client.records[i]) && closed(&f->server.records[i]));
    }
    assert_int_equal(f->server.record_count, count);
}

/* ---- any order of calls ---- */

#define CHURN_STEPS 3000 /* or until so many connections have been: */
#define CHURN_RECORDS 800
#define CHURN_CONNS 30

static void churn_one(struct rb_env *draw, struct side *side, struct record *record)
{
    static const uint32_t scales[] = { 10, 1000, 100000, PERIOD_BYTES / 6 };
    bool broken = (record->count[RB_EVENT_FAILED] == 1 && record->failed_err != RB_OK) ||
                  (record->count[RB_EVENT_SENT] > 0 && record->sent_err != RB_OK);
    if (record->count[RB_EVENT_FAILED] == 1 && rb_env_below(draw, 2) == 0) {
        ask_close(side, record);
        return;
    }
    switch (rb_env_below(draw, 8)) {
    case 0:
        rb_transport_credit(side->t, record->id, false);
        break;
    case 1:
    case 2:
        rb_transport_credit(side->t, record->id, true);
        break;
    case 3:
        if (rb_env_below(draw, 6) == 0) {
            ask_close(side, record);
        }
        break;
    default:
        if (!record->sending && !broken) {
            size_t len = rb_env_below(draw, scales[rb_env_below(draw, 4)]);
            send_next(side, record, len, 1 + rb_env_below(draw, RB_SEND_SLICES_MAX));
        }
        break;
    }
}

static uint32_t open_count(const struct side *side)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < side->record_count; i++) {
        count += closed(&side->records[i]) ? 0 : 1;
    }
    return count;
}

static void churn_side(struct rb_env *draw, struct side *side)
{
    for (uint32_t i = 0; i < side->record_count; i++) {
        struct record *record = &side->records[i];
        bool open = record->count[RB_EVENT_ACCEPTED] + record->count[RB_EVENT_CONNECTED] == 1 &&
                    !record->closing;
        if (open && rb_env_below(draw, 4) == 0) {
            churn_one(draw, side, record);
        }
    }
}

/* Returns how many of its connections are not closed yet. */
static uint32_t end_side(struct side *side)
{
    for (uint32_t i = 0; i < side->record_count; i++) {
        if (!side->records[i].closing) {
            ask_close(side, &side->records[i]);
        }
        assert_int_equal(side->records[i].wrong_bytes, 0);
    }
    return open_count(side);
}

/* Makes random calls in random order; record_event() checks the rules. */
TEST_IN(contract, any_order_of_calls_keeps_the_contract)
{
    struct fixture *f = *state;
    struct rb_env draw = { 0 };
    rb_env_seed(&draw, 20240607);
    for (uint32_t step = 0; step < CHURN_STEPS && f->client.record_count < CHURN_RECORDS; step++) {
        if (open_count(&f->client) < CHURN_CONNS) {
            struct record *client = connect_only(f, &f->bound);
            if (rb_env_below(&draw, 50) == 0) {
                ask_close(&f->client, client); /* while it connects */
            }
        }
        churn_side(&draw, &f->server);
        churn_side(&draw, &f->client);
        pump(f);
    }
    /* A connection whose frames were lost reaches the server at any later time. */
    PUMP_UNTIL(f, end_side(&f->server) + end_side(&f->client) == 0);
    assert_true(f->server.record_count > CHURN_CONNS);
}
