/* stream.c - what all parts of a stream need: its place among the account's streams, its clock, proposals, and going
 * offline. */
#include "js/stream/stream.h"

#include <stdio.h>

#include "base/ordered.h"
#include "js/replica/replica.h"
#include "js/stream/work.h"
#include "ringbus/check.h"

struct rb_js_stream *rb_js_stream_any(struct rb_js_account *account, struct rb_slice name)
{
    return rb_map_find(&account->stream_map, rb_slice_hash(name), name);
}

struct rb_js_stream *rb_js_stream_find(struct rb_js_account *account, struct rb_slice name)
{
    struct rb_js_stream *stream = rb_js_stream_any(account, name);
    bool made =
        stream != NULL && (stream->phase != RB_JS_STREAM_OPENING || stream->recovery != NULL);
    return made ? stream : NULL;
}

static struct rb_slice name_of_stream(const void *stream)
{
    return ((const struct rb_js_stream *)stream)->name;
}

static struct rb_list *link_after(const struct rb_js_account *account, struct rb_slice name)
{
    return rb_ordered_after((struct rb_ordered){ &account->streams, &account->stream_map,
                                                 offsetof(struct rb_js_stream, link),
                                                 name_of_stream },
                            name);
}

struct rb_js_stream *rb_js_stream_after(struct rb_js_account *account, struct rb_slice name)
{
    const struct rb_js_stream *there = rb_js_stream_any(account, name);
    struct rb_list *const at = there != nullptr ? there->link.next : link_after(account, name);
    return at == &account->streams ? NULL : RB_CONTAINER(at, struct rb_js_stream, link);
}

enum rb_err rb_js_streams_reserve(struct rb_js_account *account)
{
    if (!rb_map_is_ready(&account->stream_map)) {
        rb_map_init(&account->stream_map, account->js->budget, 0,
                    RB_MAP_SLICE(struct rb_js_stream, name));
    }
    return rb_map_reserve(&account->stream_map);
}

void rb_js_stream_link(struct rb_js_stream *stream)
{
    struct rb_js_account *const account = stream->account;
    const enum rb_err err =
        rb_map_insert(&account->stream_map, rb_slice_hash(stream->name), stream);
    rb_assert(err == RB_OK);
    rb_list_append(link_after(account, stream->name), &stream->link);
    account->stream_count++;
}

enum rb_err rb_js_stream_name(struct rb_js_stream *stream)
{
    const struct rb_js_account *const account = stream->account;
    const enum rb_err err = rb_js_streams_reserve(stream->account);
    if (err == RB_OK) {
        rb_js_stream_link(stream);
        account->ledger->streams++;
        atomic_fetch_add_explicit(&account->js->shared->streams, !account->hidden,
                                  memory_order_relaxed);
    }
    return err;
}

void rb_js_stream_unlink(struct rb_js_stream *stream)
{
    struct rb_js_account *const account = stream->account;
    const bool found = rb_map_remove(&account->stream_map, rb_slice_hash(stream->name), stream);
    rb_assert(found);
    rb_list_remove(&stream->link);
    account->stream_count--;
}

void rb_js_stream_unname(struct rb_js_stream *stream)
{
    struct rb_js_account *const account = stream->account;
    rb_js_stream_unlink(stream);
    account->js->api.tell_state(account, stream->name);
    account->ledger->streams--;
    atomic_fetch_sub_explicit(&account->js->shared->streams, !account->hidden,
                              memory_order_relaxed);
    rb_js_stream_unreserve(stream);
}

void rb_js_streams_init(struct rb_js_streams *streams)
{
    rb_list_init(&streams->groups_ready);
    rb_list_init(&streams->stepping);
    rb_list_init(&streams->spares.all);
    rb_list_init(&streams->dropped);
}

void rb_js_stream_step_later(struct rb_js_stream *stream)
{
    if (rb_list_empty(&stream->step_link)) {
        rb_list_append(&stream->account->js->streams->stepping, &stream->step_link);
    }
}

void rb_js_stream_go_offline(struct rb_js_stream *stream, const char *why)
{
    struct rb_js *js = stream->account->js;
    if (stream->phase == RB_JS_STREAM_OFFLINE || stream->phase == RB_JS_STREAM_DELETING) {
        return;
    }
    (void)snprintf(stream->why, sizeof(stream->why), "%s", why);
    rb_log_err(js->text_log, RB_JS_STREAM_TEXT " is offline: %s", RB_JS_STREAM_ARGS(stream), why);
    stream->phase = RB_JS_STREAM_OFFLINE;
    rb_js_stream_count_led(stream);
    js->api.tell_state(stream->account, stream->name);
    rb_js_group_stop(&stream->group, RB_ERR_CORRUPT);
    rb_js_stream_step_later(stream);
}

uint64_t rb_js_stream_clock(struct rb_js_stream *stream, uint64_t time_ns)
{
    if (time_ns > stream->clock_ns) {
        stream->clock_ns = time_ns;
    }
    return stream->clock_ns;
}

enum rb_err rb_js_stream_propose(struct rb_js_stream *stream, const struct rb_command *command,
                                 struct rb_js_waiter *waiter)
{
    if (stream->phase != RB_JS_STREAM_SERVING || stream->account->js->closing) {
        return RB_ERR_IO;
    }
    if (!rb_js_stream_leads(stream)) {
        return RB_ERR_LEADER;
    }
    return rb_js_group_propose(&stream->group, command, waiter);
}

void rb_js_stream_error(struct rb_js_error *error, enum rb_err err)
{
    switch (err) {
    case RB_ERR_LIMIT:
        rb_js_error_set(error, RB_JS_E_STORE, "message too large");
        break;
    case RB_ERR_FULL:
        rb_js_error_set(error, RB_JS_E_TOO_MANY_REQUESTS, NULL);
        break;
    case RB_ERR_LEADER:
        rb_js_error_set(error, RB_JS_E_CLUSTER_CANNOT, NULL);
        break;
    case RB_ERR_SPACE:
    case RB_ERR_MEMORY:
        rb_js_error_set(error, RB_JS_E_RESOURCES, NULL);
        break;
    default:
        rb_js_error_set(error, RB_JS_E_STORE, rb_err_text(err));
        break;
    }
}

void rb_js_change_end(struct rb_js_change *change, struct rb_js_stream *stream,
                      const struct rb_js_outcome *outcome)
{
    if (change != NULL) {
        change->stream = stream;
        change->done(change, stream, outcome);
    }
}

void rb_js_change_refuse(struct rb_js_change *change, struct rb_js_stream *stream, uint16_t code,
                         const char *detail)
{
    struct rb_js_outcome outcome = { .seq = 0 };
    rb_js_error_set(&outcome.error, code, detail);
    rb_js_change_end(change, stream, &outcome);
}

bool rb_js_stream_has_other_replicas(const struct rb_js_stream *stream)
{
    struct rb_raft_progress second;
    return rb_js_group_member(&stream->group, 1, &second);
}

void rb_js_stream_go_on(struct rb_js_stream *stream, const struct rb_command *command,
                        const char *name, rb_js_work_step step)
{
    struct rb_js_work *work = &stream->work;
    rb_js_work_step *place = work->step == NULL ? &work->step : &work->next_step;
    rb_assert(*place == NULL);
    *place = step;
    work->chore.name = name;
    work->command = *command;
    work->at = 0;
}
