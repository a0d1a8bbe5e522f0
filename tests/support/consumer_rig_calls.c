/* consumer_rig_calls.c - takes the calls from consumers to streams and accounts while a rig exists,
 * and records them for the test. meson.build lists the wrapped functions. */
#include "consumer_rig.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/deliver/service.h"
#include "js/consumer/consumer_inside.h"
#include "js/stream/barrier.h"
#include "proto/subject.h"
#include "test.h"
#include "wrap.h"

static struct rig *rig_of(const struct rb_js_stream *stream)
{
    return RB_CONTAINER(stream, struct rig, stream);
}

WRAP(rb_js_stream_propose);
enum rb_err wrap_rb_js_stream_propose(struct rb_js_stream *stream, const struct rb_command *command,
                                      struct rb_js_waiter *waiter)
{
    if (the_rig == NULL) {
        return real_rb_js_stream_propose(stream, command, waiter);
    }
    struct rig *rig = rig_of(stream);
    if (rig->refuse != RB_OK) {
        return rig->refuse;
    }
    if (rig->command_count == rig->command_cap) {
        rig->command_cap = rig->command_cap == 0 ? 64 : rig->command_cap * 2;
        rig->commands = realloc(rig->commands, rig->command_cap * sizeof(*rig->commands));
    }
    struct rig_command *kept = &rig->commands[rig->command_count++];
    kept->type = command->type;
    kept->len = rb_command_bytes(command);
    kept->bytes = malloc(kept->len);
    kept->waiter = waiter;
    rb_command_encode(command, kept->bytes);
    return RB_OK;
}

WRAP(rb_js_stream_go_on);
void wrap_rb_js_stream_go_on(struct rb_js_stream *stream, const struct rb_command *command,
                             const char *name, rb_js_work_step step)
{
    if (the_rig == NULL) {
        real_rb_js_stream_go_on(stream, command, name, step);
        return;
    }
    struct rig *rig = rig_of(stream);
    rb_js_work_step *place = rig->step == NULL ? &rig->step : &rig->next_step;
    assert_null(*place);
    *place = step;
}

WRAP(rb_js_stream_go_offline);
void wrap_rb_js_stream_go_offline(struct rb_js_stream *stream, const char *why)
{
    if (the_rig == NULL) {
        real_rb_js_stream_go_offline(stream, why);
        return;
    }
    (void)snprintf(rig_of(stream)->offline, sizeof(rig_of(stream)->offline), "%s", why);
}

/* Nothing is under way for a stream without a group. */
WRAP(rb_js_defer);
bool wrap_rb_js_defer(struct rb_js_stream *stream, struct rb_slice name, const struct rb_msg *msg,
                      rb_js_deferred_take take)
{
    if (the_rig == NULL) {
        return real_rb_js_defer(stream, name, msg, take);
    }
    return false;
}

bool rig_listens(struct rig *rig, struct rb_slice subject)
{
    for (uint32_t i = 0; i < rig->listening_count; i++) {
        const char *blank = strchr(rig->listening[i], ' ');
        size_t len =
            blank == NULL ? strlen(rig->listening[i]) : (size_t)(blank - rig->listening[i]);
        if (rb_subject_match(rb_slice_of(rig->listening[i], len), subject)) {
            return true;
        }
    }
    return false;
}

char *rig_text_of(struct rb_slice s)
{
    char *text = calloc(1, s.len + 1);
    if (s.len > 0) {
        memcpy(text, s.ptr, s.len);
    }
    return text;
}

WRAP(rb_account_deliver);
bool wrap_rb_account_deliver(struct rb_account *account, struct rb_slice to,
                             struct rb_slice subject, struct rb_slice reply, uint32_t header_len,
                             struct rb_slice payload, uint32_t feeder)
{
    if (the_rig == NULL) {
        return real_rb_account_deliver(account, to, subject, reply, header_len, payload, feeder);
    }
    struct rig *rig = RB_CONTAINER(account, struct rig, core_account);
    if (rig->quiet) {
        rig->quiet_count++;
        return true;
    }
    if (!rig_listens(rig, to)) {
        return false;
    }
    if (rig->sent_count == rig->sent_cap) {
        rig->sent_cap = rig->sent_cap == 0 ? 64 : rig->sent_cap * 2;
        rig->sent = realloc(rig->sent, rig->sent_cap * sizeof(*rig->sent));
    }
    struct rig_sent *sent = &rig->sent[rig->sent_count++];
    *sent = (struct rig_sent){ .to = rig_text_of(to),
                               .subject = rig_text_of(subject),
                               .reply = rig_text_of(reply),
                               .header_len = header_len,
                               .len = (uint32_t)payload.len,
                               .bytes = (uint8_t *)rig_text_of(payload),
                               .at_ns = rig->js.now_ns };
    unsigned long long count, stream_seq, consumer_seq, time, pending;
    const char *dots = sent->reply;
    for (uint32_t i = 0; i < 4 && dots != NULL; i++) {
        dots = strchr(dots, '.');
        dots = dots == NULL ? NULL : dots + 1;
    }
    if (dots != NULL && sscanf(dots, "%llu.%llu.%llu.%llu.%llu", &count, &stream_seq, &consumer_seq,
                               &time, &pending) == 5) {
        sent->count = count;
        sent->stream_seq = stream_seq;
        sent->consumer_seq = consumer_seq;
        sent->pending = pending;
    }
    if (rig->on_send != NULL) {
        struct rig_sent copy = *sent;
        rig->on_send(rig, &copy);
    }
    return true;
}

WRAP(rb_js_stream_has_other_replicas);
bool wrap_rb_js_stream_has_other_replicas(const struct rb_js_stream *stream)
{
    if (the_rig == NULL) {
        return real_rb_js_stream_has_other_replicas(stream);
    }
    return rig_of(stream)->replicated;
}

WRAP(rb_js_advise);
void wrap_rb_js_advise(struct rb_js_account *account, struct rb_slice subject, struct rb_slice type,
                       struct rb_slice members)
{
    if (the_rig == NULL) {
        real_rb_js_advise(account, subject, type, members);
        return;
    }
    char text[4096];
    int len =
        snprintf(text, sizeof(text), "{\"type\":\"%.*s\",%.*s}", RB_S_ARG(type), RB_S_ARG(members));
    (void)wrap_rb_account_deliver(account->account, subject, RB_S(""), RB_S(""), 0,
                                  rb_slice_of(text, (size_t)len), 0);
}

WRAP(rb_js_advise_consumer);
void wrap_rb_js_advise_consumer(const struct rb_js_stream *stream, struct rb_slice name,
                                const char *action)
{
    if (the_rig == NULL) {
        real_rb_js_advise_consumer(stream, name, action);
        return;
    }
    char subject[600];
    int len = snprintf(subject, sizeof(subject), "$JS.EVENT.ADVISORY.CONSUMER.%s.%.*s", action,
                       RB_S_ARG(name));
    (void)wrap_rb_account_deliver(stream->account->account, rb_slice_of(subject, (size_t)len),
                                  RB_S(""), RB_S(""), 0, RB_S("{}"), 0);
}

WRAP(rb_service_wanted);
bool wrap_rb_service_wanted(struct rb_account *account, struct rb_slice subject)
{
    if (the_rig == NULL) {
        return real_rb_service_wanted(account, subject);
    }
    return !the_rig->importer_gone || !rb_slice_starts(subject, RB_S("_R_."));
}

WRAP(rb_account_has);
bool wrap_rb_account_has(const struct rb_account *account, struct rb_slice subject,
                         struct rb_slice queue)
{
    if (the_rig == NULL) {
        return real_rb_account_has(account, subject, queue);
    }
    return account->sublist != NULL &&
           rb_sublist_dest_weight(account->sublist, subject, queue, 1) > 0;
}

WRAP(rb_account_watch);
enum rb_err wrap_rb_account_watch(struct rb_account *account, struct rb_slice subject)
{
    if (the_rig == NULL) {
        return real_rb_account_watch(account, subject);
    }
    account->watch_count++;
    return RB_OK;
}

WRAP(rb_account_unwatch);
void wrap_rb_account_unwatch(struct rb_account *account, struct rb_slice subject)
{
    if (the_rig == NULL) {
        real_rb_account_unwatch(account, subject);
        return;
    }
    account->watch_count--;
}

WRAP(rb_account_wanted);
bool wrap_rb_account_wanted(struct rb_account *account, struct rb_slice subject)
{
    if (the_rig == NULL) {
        return real_rb_account_wanted(account, subject);
    }
    return rig_listens(the_rig, subject);
}

WRAP(rb_js_listen);
enum rb_err wrap_rb_js_listen(struct rb_js_account *own, struct rb_slice subject,
                              struct rb_internal_sub *internal)
{
    if (the_rig == NULL) {
        return real_rb_js_listen(own, subject, internal);
    }
    internal->sub.sid_len = 1;
    return RB_OK;
}

WRAP(rb_account_unlisten);
void wrap_rb_account_unlisten(struct rb_account *account, struct rb_internal_sub *internal)
{
    if (the_rig == NULL) {
        real_rb_account_unlisten(account, internal);
        return;
    }
    assert_int_equal(internal->sub.sid_len, 1);
    internal->sub.sid_len = 0;
}
