/* transport_suite.c - every case drives two transports through transport.h and keeps a record of
 * each connection. The contract's numbered rules that concern any event are checked as events
 * arrive (record_event); the cases check what should have arrived.
 */
#include "transport_suite.h"

#include <stdio.h>
#include <stdlib.h>

#include "ringbus/bounds.h"
#include "suite_rig.h"
#include "test.h"

TEST_FIXTURE(suite_setup, suite_teardown);

#define STUCK_BYTES ((size_t)16 << 20) /* more than the buffers of both sockets hold */

TEST_IN(contract, connecting_gives_one_event_at_each_end)
{
    struct fixture *f = *state;
    struct record *server, *client;
    connect_pair(f, &server, &client);
    pump_quiet(f);
    assert_int_equal(f->server.record_count, 1);
    assert_int_equal(server->count[RB_EVENT_ACCEPTED], 1);
    assert_int_equal(client->count[RB_EVENT_CONNECTED], 1);
    if ((f->driver->without & SUITE_NO_LISTENERS) == 0) {
        assert_int_equal(client->peer.port, f->bound.port);
        assert_int_equal(server->local.port, f->bound.port);
        assert_int_equal(server->peer.port, client->local.port);
    }
    close_both(f, server, client);
}

/* Sends of uneven slices, some empty, until `total` bytes have been given. */
static void send_more(struct side *side, struct record *record, struct fixture *f, uint64_t *at,
                      uint64_t total)
{
    if (record->sending || *at == total) {
        return;
    }
    struct rb_slice slices[RB_SEND_SLICES_MAX];
    uint32_t count = 1 + (uint32_t)(*at % RB_SEND_SLICES_MAX);
    uint64_t end = *at;
    for (uint32_t i = 0; i < count; i++) {
        size_t len = i % 7 == 3 ? 0 : 1 + (i * 577 + (uint32_t)*at) % 3000;
        len = len < total - end ? len : (size_t)(total - end);
        slices[i] = rb_slice_of(f->pattern + end, len);
        end += len;
    }
    send_slices(side, record, slices, count);
    *at = end;
}

TEST_IN(contract, bytes_arrive_whole_and_in_order_both_ways)
{
    struct fixture *f = *state;
    const uint64_t total = 3 << 20;
    uint64_t server_at = 0, client_at = 1;
    struct record *server, *client;
    connect_pair(f, &server, &client);
    send_bytes(&f->client, client, rb_slice_of(f->pattern, 1));
    for (uint32_t round = 0; server->received_bytes < total || client->received_bytes < total;
         round++) {
        if (round == ROUNDS_MAX)
            fprintf(
                stderr,
                "server received %lu at %lu sending %d; client received %lu at %lu sending %d\n",
                server->received_bytes, server_at, server->sending, client->received_bytes,
                client_at, client->sending);
        assert_true(round < ROUNDS_MAX);
        send_more(&f->server, server, f, &server_at, total);
        send_more(&f->client, client, f, &client_at, total);
        pump(f);
    }
    PUMP_UNTIL(f, !server->sending && !client->sending);
    assert_int_equal(server->received_bytes, total);
    assert_int_equal(client->received_bytes, total);
    assert_int_equal(server->wrong_bytes + client->wrong_bytes, 0);
    close_both(f, server, client);
}

TEST_IN(contract, one_long_send_arrives_whole)
{
    struct fixture *f = *state;
    struct record *server, *client;
    connect_pair(f, &server, &client);
    struct rb_slice halves[2] = {
        rb_slice_of(f->pattern, PATTERN_BYTES / 2 + 1),
        rb_slice_of(f->pattern + PATTERN_BYTES / 2 + 1, PATTERN_BYTES / 2 - 1),
    };
    send_slices(&f->client, client, halves, 2);
    send_bytes(&f->server, server, rb_slice_of(f->pattern, PATTERN_BYTES));
    PUMP_UNTIL(f, server->received_bytes == PATTERN_BYTES && !server->sending);
    PUMP_UNTIL(f, client->received_bytes == PATTERN_BYTES && !client->sending);
    assert_int_equal(server->wrong_bytes + client->wrong_bytes, 0);
    assert_int_equal(server->sent_err, RB_OK);
    assert_int_equal(client->sent_err, RB_OK);
    close_both(f, server, client);
}

TEST_IN(contract, a_send_of_nothing_is_sent)
{
    struct fixture *f = *state;
    struct record *server, *client;
    connect_pair(f, &server, &client);
    struct rb_slice nothing[2] = { { 0 }, { 0 } };
    send_slices(&f->server, server, nothing, 2);
    PUMP_UNTIL(f, server->count[RB_EVENT_SENT] == 1);
    assert_int_equal(server->sent_err, RB_OK);
    assert_int_equal(client->received_bytes, 0);
    close_both(f, server, client);
}

TEST_IN(contract, a_second_send_is_refused_until_sent)
{
    struct fixture *f = *state;
    struct record *server, *client;
    connect_pair(f, &server, &client);
    struct rb_slice a = rb_slice_of(f->pattern, 5), b = rb_slice_of(f->pattern + 5, 7);
    send_bytes(&f->server, server, a);
    assert_int_equal(rb_transport_send(f->server.t, server->id, &b, 1), RB_ERR_BUSY);
    PUMP_UNTIL(f, !server->sending);
    send_bytes(&f->server, server, b);
    PUMP_UNTIL(f, client->received_bytes == 12);
    pump_quiet(f);
    assert_int_equal(server->count[RB_EVENT_SENT], 2);
    assert_int_equal(client->wrong_bytes, 0);
    close_both(f, server, client);
}

TEST_IN(contract, after_closed_the_id_is_stale)
{
    struct fixture *f = *state;
    struct record *server, *client;
    connect_pair(f, &server, &client);
    struct rb_slice late = RB_S("late");
    ask_close(&f->server, server);
    assert_int_equal(rb_transport_close(f->server.t, server->id), RB_ERR_STALE);
    assert_int_equal(rb_transport_send(f->server.t, server->id, &late, 1), RB_ERR_STALE);
    PUMP_UNTIL(f, client->count[RB_EVENT_FAILED] == 1);
    ask_close(&f->client, client);
    PUMP_UNTIL(f, closed(server) && closed(client));
    assert_int_equal(rb_transport_close(f->server.t, server->id), RB_ERR_STALE);
    assert_int_equal(rb_transport_send(f->server.t, server->id, &late, 1), RB_ERR_STALE);
    rb_transport_credit(f->server.t, server->id, false);
    rb_transport_set_user(f->server.t, server->id, f);
    struct record *next_server, *next_client;
    connect_pair(f, &next_server, &next_client); /* add_record refuses an id seen before */
    close_both(f, next_server, next_client);
}

TEST_IN(contract, the_end_of_the_peer_is_told_once)
{
    struct fixture *f = *state;
    struct record *server, *client;
    connect_pair(f, &server, &client);
    send_bytes(&f->client, client, rb_slice_of(f->pattern, 1000));
    PUMP_UNTIL(f, !client->sending);
    ask_close(&f->client, client);
    PUMP_UNTIL(f, server->count[RB_EVENT_FAILED] == 1);
    assert_int_equal(server->failed_err, RB_OK);
    assert_int_equal(server->received_bytes, 1000);
    pump_quiet(f);
    assert_int_equal(server->count[RB_EVENT_FAILED], 1);
    assert_int_equal(server->count[RB_EVENT_CLOSED], 0);
    ask_close(&f->server, server);
    PUMP_UNTIL(f, closed(server) && closed(client));
    assert_int_equal(client->count[RB_EVENT_FAILED], 0);
}

TEST_IN(contract, a_send_cut_by_close_is_told_before_closed)
{
    struct fixture *f = *state;
    uint8_t *much = calloc(1, STUCK_BYTES);
    assert_non_null(much);
    for (uint32_t slice_count = 1; slice_count <= 2; slice_count++) {
        struct record *server, *client;
        connect_pair(f, &server, &client);
        rb_transport_credit(f->client.t, client->id, false);
        struct rb_slice halves[2] = { rb_slice_of(much, STUCK_BYTES),
                                      rb_slice_of(much, STUCK_BYTES) };
        send_slices(&f->server, server, halves, slice_count);
        pump_quiet(f);
        assert_true(server->sending);
        ask_close(&f->server, server);
        PUMP_UNTIL(f, closed(server)); /* record_event saw SENT first */
        assert_int_equal(server->count[RB_EVENT_SENT], 1);
        assert_int_not_equal(server->sent_err, RB_OK);
        ask_close(&f->client, client);
        PUMP_UNTIL(f, closed(client));
    }
    free(much);
}

/* The server sends "-ERR ..." and closes while the client is in the middle of a payload. The client
 * must see an end, not a reset: a client whose write fails might never read the error. */
TEST_IN(contract, last_words_arrive_while_the_peer_still_sends)
{
    struct fixture *f = *state;
    struct record *server, *client;
    connect_pair(f, &server, &client);
    rb_transport_credit(f->server.t, server->id, false);
    send_bytes(&f->client, client, rb_slice_of(f->pattern, 3 << 20));
    pump_quiet(f);
    send_bytes(&f->server, server, RB_S("-ERR 'Maximum Payload Violation'\r\n"));
    PUMP_UNTIL(f, server->count[RB_EVENT_SENT] == 1);
    ask_close(&f->server, server);
    PUMP_UNTIL(f, client->count[RB_EVENT_FAILED] == 1);
    struct rb_slice words = RB_S("-ERR 'Maximum Payload Violation'\r\n");
    assert_int_equal(client->received_bytes, words.len);
    assert_memory_equal(client->begin, words.ptr, words.len);
    assert_int_equal(client->failed_err, RB_OK);
    PUMP_UNTIL(f, !client->sending);
    bool drains = (f->driver->without & SUITE_NO_DRAIN) == 0;
    assert_int_equal(client->sent_err, drains ? RB_OK : RB_ERR_RESET);
    ask_close(&f->client, client);
    PUMP_UNTIL(f, closed(server) && closed(client));
}

TEST_IN(contract, without_credit_nothing_more_is_received)
{
    struct fixture *f = *state;
    struct record *server, *client;
    connect_pair(f, &server, &client);
    send_bytes(&f->client, client, rb_slice_of(f->pattern, PATTERN_BYTES));
    PUMP_UNTIL(f, server->received_bytes > 0);
    rb_transport_credit(f->server.t, server->id, false);
    pump_quiet(f);
    uint64_t taken_bytes = server->received_bytes;
    assert_true(taken_bytes < PATTERN_BYTES);
    pump_quiet(f);
    assert_int_equal(server->received_bytes, taken_bytes);
    rb_transport_credit(f->server.t, server->id, true);
    rb_transport_credit(f->server.t, server->id, false);
    rb_transport_credit(f->server.t, server->id, true);
    PUMP_UNTIL(f, server->received_bytes == PATTERN_BYTES && !client->sending);
    assert_int_equal(server->wrong_bytes, 0);
    close_both(f, server, client);
}

TEST_IN(contract, credit_withdrawn_before_the_first_byte_holds)
{
    struct fixture *f = *state;
    struct record *server, *client;
    connect_pair(f, &server, &client);
    rb_transport_credit(f->server.t, server->id, false);
    pump_quiet(f);
    send_bytes(&f->client, client, rb_slice_of(f->pattern, 100));
    pump_quiet(f);
    assert_int_equal(server->received_bytes, 0);
    rb_transport_credit(f->server.t, server->id, true);
    PUMP_UNTIL(f, server->received_bytes == 100);
    close_both(f, server, client);
}

TEST_IN(listeners, connecting_to_nobody_fails_and_closes)
{
    struct fixture *f = *state;
    rb_transport_unlisten(f->server.t, f->listener);
    pump_quiet(f);
    struct record *client = connect_only(f, &f->bound);
    PUMP_UNTIL(f, client->count[RB_EVENT_FAILED] == 1);
    assert_int_not_equal(client->failed_err, RB_OK);
    assert_int_equal(client->count[RB_EVENT_CONNECTED], 0);
    ask_close(&f->client, client);
    PUMP_UNTIL(f, closed(client));
}

TEST_IN(listeners, connections_outlive_their_listener)
{
    struct fixture *f = *state;
    struct record *server, *client;
    connect_pair(f, &server, &client);
    rb_transport_unlisten(f->server.t, f->listener);
    pump_quiet(f);
    send_bytes(&f->client, client, rb_slice_of(f->pattern, 300));
    PUMP_UNTIL(f, server->received_bytes == 300);
    struct rb_listen_options again = { .addr = f->bound, .backlog = 16 };
    assert_int_equal(rb_transport_listen(f->server.t, &again, &f->listener, &f->bound), RB_OK);
    struct record *next_server, *next_client;
    connect_pair(f, &next_server, &next_client);
    close_both(f, next_server, next_client);
    close_both(f, server, client);
}

TEST_IN(listeners, a_taken_address_is_refused)
{
    struct fixture *f = *state;
    struct rb_listen_options same = { .addr = f->bound, .backlog = 16 };
    struct rb_addr bound;
    uint32_t listener;
    assert_int_equal(rb_transport_listen(f->server.t, &same, &listener, &bound), RB_ERR_IN_USE);
}

TEST_IN(contract, closing_while_connecting_ends_both)
{
    struct fixture *f = *state;
    struct record *client = connect_only(f, &f->bound);
    ask_close(&f->client, client);
    PUMP_UNTIL(f, closed(client));
    assert_int_equal(client->count[RB_EVENT_CONNECTED] + client->count[RB_EVENT_FAILED], 1);
    pump_quiet(f);
    for (uint32_t i = 0; i < f->server.record_count; i++) {
        assert_int_equal(f->server.records[i].count[RB_EVENT_FAILED], 1);
        ask_close(&f->server, &f->server.records[i]);
        PUMP_UNTIL(f, closed(&f->server.records[i]));
    }
}

TEST_IN(contract, events_carry_what_set_user_gave)
{
    struct fixture *f = *state;
    struct record *server, *client;
    connect_pair(f, &server, &client);
    server->user = f; /* record_event compares */
    rb_transport_set_user(f->server.t, server->id, f);
    send_bytes(&f->client, client, rb_slice_of(f->pattern, 10));
    send_bytes(&f->server, server, rb_slice_of(f->pattern, 10));
    PUMP_UNTIL(f, server->received_bytes == 10 && !server->sending);
    server->user = server;
    rb_transport_set_user(f->server.t, server->id, server);
    close_both(f, server, client);
}

TEST_IN(contract, many_connections_do_not_mix)
{
    struct fixture *f = *state;
    enum { COUNT = 60 };
    for (uint32_t i = 0; i < COUNT; i++) {
        connect_only(f, &f->bound);
    }
    for (uint32_t i = 0; i < COUNT; i++) {
        struct record *client = &f->client.records[i];
        PUMP_UNTIL(f, client->count[RB_EVENT_CONNECTED] == 1);
        send_bytes(&f->client, client, rb_slice_of(f->pattern, 20000 + i));
    }
    PUMP_UNTIL(f, f->server.record_count == COUNT);
    uint64_t sum = 0;
    for (uint32_t i = 0; i < COUNT; i++) {
        struct record *server = &f->server.records[i];
        PUMP_UNTIL(f, server->received_bytes >= 20000);
        pump(f);
        sum += server->received_bytes;
        assert_int_equal(server->wrong_bytes, 0);
    }
    assert_int_equal(sum, COUNT * 20000 + COUNT * (COUNT - 1) / 2);
    for (uint32_t i = 0; i < COUNT; i++) {
        ask_close(&f->client, &f->client.records[i]);
        ask_close(&f->server, &f->server.records[i]);
    }
    for (uint32_t i = 0; i < COUNT; i++) {
        PUMP_UNTIL(f, closed(&f->client.records[i]) && closed(&f->server.records[i]));
    }
}

TEST_IN(contract, destroy_ends_what_is_open)
{
    struct fixture *f = *state;
    struct record *server, *client;
    connect_pair(f, &server, &client);
    rb_transport_credit(f->client.t, client->id, false);
    send_bytes(&f->server, server, rb_slice_of(f->pattern, PATTERN_BYTES));
    pump_quiet(f);
    assert_true(server->sending);
    connect_only(f, &f->bound); /* the teardown destroys all of it */
}
