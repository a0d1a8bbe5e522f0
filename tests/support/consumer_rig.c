#include "consumer_rig.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "js/stream/barrier.h"
#include "proto/subject.h"
#include "test.h"

struct rig *the_rig;

static uint64_t rig_now(void *ctx)
{
    return ((struct rig *)ctx)->js.now_ns;
}

static uint64_t rig_wall(void *ctx)
{
    return ((struct rig *)ctx)->js.wall_ns;
}

static void rig_entropy(void *ctx, void *out, size_t len)
{
    struct rig *rig = ctx;
    for (size_t i = 0; i < len; i++) {
        ((uint8_t *)out)[i] = (uint8_t)rb_env_random(&rig->env);
    }
}

static void begin_life(struct rig *rig)
{
    struct rb_js *js = &rig->js;
    rb_list_init(&js->ready);
    rb_list_init(&rig->account.tombstones);
    rb_wheel_init(&js->wheel, js->now_ns);
    rb_list_init(&rig->stream.consumers.all);
    rb_list_init(&rig->stream.consumers.proposed);
    rb_map_init(&rig->stream.consumers.by_name, &rig->budget, 0,
                RB_MAP_SLICE(struct rb_js_consumer, name));
    assert_int_equal(rb_sublist_create(&rig->budget, 1, &rig->stream.consumers.filters), RB_OK);
    rig->stream.budget = &rig->budget;
    rig->stream.role = RB_JS_LEADING;
    rig->stream.consumers.next_id = 0;
    rig->stream.consumers.count = 0;
}

static void end_life(struct rig *rig)
{
    struct rb_js_stream *stream = &rig->stream;
    while (!rb_list_empty(&stream->consumers.all)) {
        rb_js_consumer_close(
            RB_CONTAINER(stream->consumers.all.next, struct rb_js_consumer, of_stream),
            RB_S("409 Server Shutdown"));
    }
    assert_true(rb_list_empty(&rig->js.ready));
    assert_int_equal(rig->js.wheel.count, 0);
    assert_int_equal(stream->consumers.count, 0);
    rb_map_deinit(&stream->consumers.by_name);
    rb_sublist_destroy(stream->consumers.filters);
    for (uint32_t i = rig->committed; i < rig->command_count; i++) {
        if (rig->commands[i].waiter != NULL) {
            rig->commands[i].waiter->done(rig->commands[i].waiter, RB_ERR_CANCELED, NULL);
        }
        free(rig->commands[i].bytes);
    }
    rig->command_count = rig->committed;
}

static void take_store_event(struct store_rig *stores, const struct rb_msgstore_event *event)
{
    if (event->kind == RB_MSGSTORE_LOADED) {
        rb_js_consumer_ready(event->wait->owner);
    }
}

static void open_store(struct rig *rig)
{
    rig->js.store_home = rig->stores.home;
    rig->stores.on_event = take_store_event;
    assert_int_equal(store_rig_open(&rig->stores, rig->on_disk ? "S" : NULL, &rig->stream.store),
                     RB_OK);
}

void rig_use_disk(struct rig *rig)
{
    store_rig_close(&rig->stores, rig->stream.store);
    store_rig_deinit(&rig->stores);
    store_rig_init(&rig->stores, 7);
    rb_msgstore_home_destroy(rig->stores.home);
    rig->stores.options.cache_bytes = 1;
    store_rig_home(&rig->stores);
    rig->on_disk = true;
    open_store(rig);
}

void rig_reopen_store(struct rig *rig)
{
    const uint64_t index = rig->stores.checkpoint_index + 1;
    assert_int_equal(store_rig_checkpoint(&rig->stores, rig->stream.store, index, RB_S("")), RB_OK);
    store_rig_close(&rig->stores, rig->stream.store);
    open_store(rig);
}

struct rig *consumer_rig_create(void)
{
    struct rig *rig = calloc(1, sizeof(*rig));
    the_rig = rig;
    rig->env = (struct rb_env){ rig_now, rig_wall, rig_entropy, rig, { 0 } };
    rb_env_seed(&rig->env, 7);
    struct rb_js *js = &rig->js;
    rig->core.conn_room = &rig->conn_room;
    js->env = rig->core.env = &rig->env;
    js->core = rig->core_account.core = &rig->core;
    js->budget = &rig->budget;
    js->settings = &rig->settings;
    js->shared = &rig->shared;
    js->now_ns = 5 * RIG_SECOND;
    js->wall_ns = UINT64_C(1700000000) * RIG_SECOND;
    rig->ledger.name = rig->core_account.name = RB_S("ACC");
    rig->account.js = js;
    rig->account.ledger = &rig->ledger;
    rig->account.account = &rig->core_account;
    rig->account.limits = (struct rb_js_limits){ -1, -1, -1, -1, -1, -1, -1, false };
    assert_int_equal(rb_sublist_create(&rig->budget, 2, &rig->core_account.sublist), RB_OK);
    rig->subjects[0] = RB_S("s.>");
    rig->config.subjects = (struct rb_doc_strings){ rig->subjects, 1 };
    rig->config.num_replicas = 1;
    rig->config.max_consumers = rig->config.max_msgs_per_subject = -1;
    rig->config.max_msg_size = -1;
    rig->stream.account = &rig->account;
    rig->stream.name = RB_S("S");
    rb_list_init(&rig->stream.link);
    rig->stream.config = rig->stream.next_config = &rig->config;
    rig->stream.phase = RB_JS_STREAM_SERVING;
    store_rig_init_memory(&rig->stores);
    open_store(rig);
    begin_life(rig);
    rig_run(rig);
    return rig;
}

void rig_forget(struct rig *rig)
{
    for (uint32_t i = 0; i < rig->sent_count; i++) {
        free(rig->sent[i].to);
        free(rig->sent[i].subject);
        free(rig->sent[i].reply);
        free(rig->sent[i].bytes);
    }
    rig->sent_count = rig->seen = 0;
}

void consumer_rig_destroy(struct rig *rig)
{
    end_life(rig);
    store_rig_close(&rig->stores, rig->stream.store);
    store_rig_deinit(&rig->stores);
    rb_sublist_destroy(rig->core_account.sublist);
    assert_int_equal(rig->account.watches.count, 0);
    assert_false(rig->core_account.watch_count > 0);
    rb_map_deinit(&rig->account.watches);
    assert_int_equal(rig->budget.used_bytes, 0);
    rig_forget(rig);
    for (uint32_t i = 0; i < rig->command_count; i++) {
        free(rig->commands[i].bytes);
    }
    for (uint32_t i = 0; i < rig->listening_count; i++) {
        free(rig->listening[i]);
    }
    free(rig->commands);
    free(rig->sent);
    free(rig);
    the_rig = NULL;
}

static void tell_interest(struct rig *rig, const char *subject)
{
    if (rig->core_account.watch_count > 0) {
        rb_js_watches_interest(&rig->account, rb_slice_text(subject));
    }
}

void rig_listen(struct rig *rig, const char *subject, const char *queue)
{
    char text[600];
    (void)snprintf(text, sizeof(text), "%s%s%s", subject, queue == NULL ? "" : " ",
                   queue == NULL ? "" : queue);
    rig->listening[rig->listening_count++] = rig_text_of(rb_slice_text(text));
    assert_int_equal(rb_sublist_remote(rig->core_account.sublist, rb_slice_text(subject),
                                       rb_slice_text(queue == NULL ? "" : queue), 1, 1),
                     RB_OK);
    tell_interest(rig, subject);
}

void rig_unlisten(struct rig *rig, const char *subject)
{
    size_t len = strlen(subject);
    for (uint32_t i = 0; i < rig->listening_count; i++) {
        char *text = rig->listening[i];
        if (strncmp(text, subject, len) == 0 && (text[len] == '\0' || text[len] == ' ')) {
            assert_int_equal(rb_sublist_remote(rig->core_account.sublist, rb_slice_text(subject),
                                               rb_slice_text(text + len + (text[len] == ' ')), 1,
                                               0),
                             RB_OK);
            free(text);
            rig->listening[i] = rig->listening[--rig->listening_count];
            tell_interest(rig, subject);
            return;
        }
    }
    fail_msg("nobody rig_listens to %s", subject);
}

static void each_match(struct rig *rig, struct rb_slice subject, uint64_t seq,
                       void (*call)(struct rb_js_consumer *consumer, uint64_t seq))
{
    const struct rb_match *match = rb_sublist_match(rig->stream.consumers.filters, subject);
    for (uint32_t i = 0; i < match->plain_count; i++) {
        call(RB_CONTAINER(match->plain[i], struct rb_js_filter, ref)->consumer, seq);
    }
}

uint64_t rig_publish_headers(struct rig *rig, const char *subject, const char *headers,
                             const char *body)
{
    char payload[8192];
    struct rb_msgstore_state state;
    rb_msgstore_state(rig->stream.store, &state);
    int len = snprintf(payload, sizeof(payload), "%s%s", headers, body);
    assert_true(len >= 0 && (size_t)len < sizeof(payload));
    struct rb_message message = { .seq = state.last_seq + 1,
                                  .time_ns = rig->js.wall_ns,
                                  .subject = rb_slice_text(subject),
                                  .payload = rb_slice_of(payload, (size_t)len),
                                  .header_len = (uint32_t)strlen(headers) };
    assert_int_equal(rb_msgstore_append(rig->stream.store, &message), RB_OK);
    each_match(rig, message.subject, message.seq, rb_js_consumer_stored);
    return message.seq;
}

uint64_t rig_publish(struct rig *rig, const char *subject, const char *body)
{
    return rig_publish_headers(rig, subject, "", body);
}

void rig_publish_many(struct rig *rig, const char *subject, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        (void)rig_publish(rig, subject, "a message");
    }
    rig_run(rig);
}

bool rig_remove(struct rig *rig, uint64_t seq)
{
    uint8_t bytes[RB_MSGSTORE_SUBJECT_MAX];
    struct rb_slice subject = rb_msgstore_subject_of(rig->stream.store, seq, bytes);
    if (subject.len == 0 || !rb_msgstore_remove(rig->stream.store, seq, false)) {
        return false;
    }
    each_match(rig, subject, seq, rb_js_consumer_removed);
    return true;
}

uint64_t rig_removed_count(struct rig *rig)
{
    struct rb_msgstore_state state;
    rb_msgstore_state(rig->stream.store, &state);
    return state.last_seq - state.messages;
}

void rig_purge(struct rig *rig, const char *filter, uint64_t below, uint64_t keep)
{
    if (filter == NULL && keep == 0) {
        struct rb_msgstore_state state;
        rb_msgstore_state(rig->stream.store, &state);
        (void)rb_msgstore_purge_below(rig->stream.store, below == 0 ? state.last_seq + 1 : below);
    } else {
        (void)store_rig_purge(rig->stream.store, rb_slice_text(filter), below, keep);
    }
    rig->stream.consumers.removals.gone_all = rig->stream.consumers.removals.purged = true;
    while (!rb_js_consumers_look_over(&rig->stream, 3)) {
    }
}

struct rig_change {
    struct rb_js_change change;
    struct rig *rig;
};

static void changed(struct rb_js_change *change, struct rb_js_stream *stream,
                    const struct rb_js_outcome *outcome)
{
    struct rig *rig = RB_CONTAINER(change, struct rig_change, change)->rig;
    rig->error = outcome->error;
    rig->consumer = outcome->error.code == 0 ? outcome->consumer : NULL;
    rig->changed_seq = outcome->seq;
    rig->changes++;
}

struct rb_js_consumer *rig_consumer_action(struct rig *rig, const char *json,
                                           enum rb_js_consumer_action action, bool pedantic)
{
    struct rb_arena *arena;
    struct rb_js_consumer_config config;
    char error[RB_DOC_ERROR_MAX];
    assert_int_equal(rb_arena_create(512, &arena), RB_OK);
    if (!rb_doc_read(arena, &rb_js_consumer_config_type, rb_slice_text(json), true, &config,
                     error)) {
        fail_msg("%s: %s", json, error);
    }
    struct rig_change change = { .change.done = changed, .rig = rig };
    uint32_t before = rig->changes;
    rb_js_consumer_create(&rig->stream, &config, action, pedantic, &change.change);
    rb_arena_destroy(arena);
    if (rig->changes == before) {
        rig_commit(rig);
    }
    assert_int_equal(rig->changes, before + 1);
    struct rb_js_consumer *consumer = rig->consumer;
    rig_run(rig);
    return consumer;
}

struct rb_js_consumer *rig_consumer(struct rig *rig, const char *json)
{
    struct rb_js_consumer *consumer = rig_consumer_action(rig, json, RB_JS_CONSUMER_ANY, false);
    return consumer;
}

/* Counts pending messages, as the stream does at the end of a command. */
static void count_uncounted(struct rig *rig)
{
    uint32_t steps = 3;
    while (rig->stream.consumers.uncounted != NULL &&
           !rb_js_consumer_count(rig->stream.consumers.uncounted, &steps)) {
        steps = 3;
    }
    rig->stream.consumers.uncounted = NULL;
}

void rig_commit(struct rig *rig)
{
    while (rig->committed < rig->command_count) {
        struct rig_command kept = rig->commands[rig->committed++];
        struct rb_command command;
        struct rb_js_outcome outcome = { 0 };
        assert_int_equal(rb_command_decode(kept.type, rb_slice_of(kept.bytes, kept.len), &command),
                         RB_OK);
        rig->stream.clock_ns = rig->js.wall_ns;
        rb_js_consumer_apply(&rig->stream, &command, &outcome);
        struct rb_js_work work = { .command = command };
        while (rig->step != NULL) {
            if (!rig->step(&rig->stream, &work, &outcome, 3)) {
                rig->step = rig->next_step;
                rig->next_step = NULL;
            }
        }
        count_uncounted(rig);
        rig->commands[rig->committed - 1].waiter = NULL;
        if (kept.waiter != NULL) {
            kept.waiter->done(kept.waiter, RB_OK, &outcome);
        }
    }
}

static bool one_turn(struct rig *rig)
{
    struct rb_js *js = &rig->js;
    struct rb_list run;
    bool worked = false;
    if (!rig->hold) {
        worked = rig->committed < rig->command_count;
        rig_commit(rig);
    }
    if (!rig->hold_disk) {
        worked |= store_rig_turn(&rig->stores);
        worked |= rig->on_disk && rb_sim_disk_in_flight(rig->stores.disk) > 0;
    }
    for (struct rb_timer *timer; (timer = rb_wheel_expire(&js->wheel, js->now_ns)) != NULL;) {
        worked = true;
        rb_js_consumer_timer(RB_CONTAINER(timer, struct rb_js_alarm, timer)->owner, timer);
    }
    rb_list_init(&run);
    rb_list_splice(&run, &js->ready);
    for (struct rb_list *link; (link = rb_list_pop(&run)) != NULL;) {
        struct rb_js_consumer *consumer = RB_CONTAINER(link, struct rb_js_consumer, link);
        worked = true;
        if (rb_js_consumer_run(consumer, rig->run_max == 0 ? 256 : rig->run_max) &&
            rb_list_empty(&consumer->link)) {
            rb_list_append(&js->ready, &consumer->link);
        }
    }
    return worked;
}

void rig_run(struct rig *rig)
{
    for (uint32_t i = 0; one_turn(rig); i++) {
        assert_true(i < 10000); /* the consumer never stops working */
    }
}

void rig_pass(struct rig *rig, uint64_t ns)
{
    uint64_t end_ns = rig->js.now_ns + ns;
    while (rig->js.now_ns < end_ns) {
        int64_t wait_ns = rb_wheel_wait_ns(&rig->js.wheel, rig->js.now_ns);
        uint64_t step_ns = end_ns - rig->js.now_ns;
        if (wait_ns >= 0 && (uint64_t)wait_ns < step_ns) {
            step_ns = wait_ns == 0 ? RIG_MS : (uint64_t)wait_ns;
            step_ns = step_ns > end_ns - rig->js.now_ns ? end_ns - rig->js.now_ns : step_ns;
        }
        rig->js.now_ns += step_ns;
        rig->js.wall_ns += step_ns;
        rig_run(rig);
    }
}

void rig_request(struct rig *rig, struct rb_js_consumer *consumer, const char *reply,
                 const char *headers, const char *body)
{
    char payload[4096];
    int len = snprintf(payload, sizeof(payload), "%s%s", headers, body);
    struct rb_msg msg = { .subject = RB_S("next"),
                          .reply = rb_slice_text(reply),
                          .header_len = (uint32_t)strlen(headers),
                          .payload = rb_slice_of(payload, (size_t)len) };
    struct rb_internal_sub *internal = &consumer->life->next;
    assert_true(internal->take(&rig->core_account, internal->ctx, &msg));
}

void rig_pull(struct rig *rig, struct rb_js_consumer *consumer, const char *reply, const char *body)
{
    rig_request(rig, consumer, reply, "", body);
    rig_run(rig);
}

void rig_ack(struct rig *rig, struct rb_js_consumer *consumer, const struct rig_sent *sent,
             const char *verb, const char *reply)
{
    rb_js_consumer_ack(consumer, sent->stream_seq, sent->consumer_seq, sent->count,
                       rb_slice_text(reply), rb_slice_text(verb));
}

const struct rig_sent *rig_next(struct rig *rig)
{
    return rig->seen < rig->sent_count ? &rig->sent[rig->seen++] : NULL;
}

void rig_expect_status(struct rig *rig, const char *to, const char *line, const char *headers)
{
    const struct rig_sent *sent = rig_next(rig);
    char begin[700];
    if (sent == NULL) {
        fail_msg("nothing was sent, not even %s", line);
        return;
    }
    (void)snprintf(begin, sizeof(begin), "NATS/1.0 %s\r\n", line);
    assert_string_equal(sent->to, to);
    if (strncmp((char *)sent->bytes, begin, strlen(begin)) != 0) {
        assert_string_equal((char *)sent->bytes, begin);
    }
    if (headers != NULL) {
        assert_string_equal((char *)sent->bytes + strlen(begin), headers);
    }
}

const struct rig_sent *rig_expect_message(struct rig *rig, const char *to, uint64_t stream_seq,
                                          uint64_t count)
{
    const struct rig_sent *sent = rig_next(rig);
    if (sent == NULL) {
        fail_msg("nothing was sent, not even message %llu", (unsigned long long)stream_seq);
        return NULL;
    }
    assert_string_equal(sent->to, to);
    if (sent->stream_seq == 0) {
        assert_string_equal((char *)sent->bytes, "a message");
    }
    assert_int_equal(sent->stream_seq, stream_seq);
    assert_int_equal(sent->count, count);
    return sent;
}

void rig_expect_nothing(struct rig *rig)
{
    const struct rig_sent *sent = rig_next(rig);
    if (sent != NULL) {
        fail_msg("to %s: %s (reply %s)", sent->to, (char *)sent->bytes, sent->reply);
    }
}

const char *rig_expect_advice(struct rig *rig, const char *subject)
{
    const struct rig_sent *sent = rig_next(rig);
    if (sent == NULL) {
        fail_msg("nothing was sent, not even %s", subject);
        return NULL;
    }
    assert_string_equal(sent->to, subject);
    return (const char *)sent->bytes;
}

bool rig_saw(struct rig *rig, const char *to, const char *text)
{
    for (uint32_t i = rig->seen; i < rig->sent_count; i++) {
        if (strcmp(rig->sent[i].to, to) == 0 && strstr((char *)rig->sent[i].bytes, text) != NULL) {
            return true;
        }
    }
    return false;
}

void rig_checkpoint(struct rig *rig, struct rb_out *out, uint32_t *ret_committed)
{
    rb_out_init(out, &rig->budget);
    for (struct rb_list *at = rig->stream.consumers.all.next; at != &rig->stream.consumers.all;
         at = at->next) {
        rb_js_consumer_save(RB_CONTAINER(at, struct rb_js_consumer, of_stream), out);
    }
    assert_false(out->failed);
    *ret_committed = rig->committed;
}

void rig_recover(struct rig *rig, const struct rb_out *checkpoint, uint32_t committed)
{
    end_life(rig);
    rig_forget(rig);
    if (rig->on_disk) {
        rig_reopen_store(rig);
    }
    begin_life(rig);
    rig->stream.role = RB_JS_RECOVERING;
    if (checkpoint != NULL) {
        struct rb_reader reader = rb_reader_over(rb_out_slice(checkpoint));
        while (reader.at < reader.end) {
            assert_int_equal(rb_js_consumer_load(&rig->stream, &reader), RB_OK);
        }
    }
    rig->committed = committed;
    rig_commit(rig);
    assert_int_equal(rig->sent_count, 0);
    rig->stream.role = RB_JS_LEADING;
    for (struct rb_list *at = rig->stream.consumers.all.next, *next;
         at != &rig->stream.consumers.all; at = next) {
        next = at->next;
        rb_js_consumer_opened(RB_CONTAINER(at, struct rb_js_consumer, of_stream));
        count_uncounted(rig);
    }
    rig_run(rig);
}

uint64_t rig_naive_pending(struct rig *rig, struct rb_js_consumer *consumer)
{
    uint8_t bytes[RB_MSGSTORE_SUBJECT_MAX];
    uint64_t count = 0;
    for (uint64_t seq = rb_msgstore_next(rig->stream.store, 1); seq != 0;
         seq = rb_msgstore_next(rig->stream.store, seq + 1)) {
        struct rb_slice subject = rb_msgstore_subject_of(rig->stream.store, seq, bytes);
        bool matches = false;
        for (uint32_t i = 0; i < consumer->subject_count; i++) {
            matches |= rb_subject_match(consumer->subjects[i], subject);
        }
        bool start = false;
        uint32_t at = 0;
        for (uint64_t one; (one = rb_js_starts_each(&consumer->applied.starts, &at)) != 0;) {
            start |= one == seq;
        }
        count += (matches && seq >= consumer->next_seq) || start;
    }
    return count;
}
