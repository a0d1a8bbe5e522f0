/* consumer_rig_calls.c - the functions of streams, accounts and messages that consumers call; they
 * record the calls for the test. */
#include "consumer_rig.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "core/deliver/service.h"
#include "js/consumer/consumer_inside.h"
#include "js/stream/barrier.h"
#include "proto/subject.h"

static struct rig *rig_of(const struct rb_js_stream *stream)
{
    return RB_CONTAINER(stream, struct rig, stream);
}

enum rb_err rb_js_stream_propose(struct rb_js_stream *stream, const struct rb_command *command,
                                 struct rb_js_waiter *waiter)
{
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

struct rb_slice rb_js_account_hash(struct rb_js_account *account)
{
    return RB_S("hash");
}

uint32_t rb_js_stream_consumers_in(const struct rb_js_stream *stream, uint32_t tier)
{
    return stream->consumer_count;
}

void rb_js_stream_count_led(struct rb_js_stream *stream)
{
}

void rb_js_stream_acked(struct rb_js_stream *stream, struct rb_js_consumer *consumer, uint64_t seq)
{
    struct rig *rig = rig_of(stream);
    rig->acked_count++;
    rig->last_acked = seq;
    if (stream->config->retention == RB_JS_WORKQUEUE) {
        (void)rb_msgstore_remove(stream->store, seq, false);
    }
}

void rb_js_consumer_released(struct rb_js_consumer *consumer)
{
    rig_of(consumer->stream)->released_count++;
    rb_js_consumer_close(consumer, RB_S(""));
}

void rb_js_consumer_refiltered(struct rb_js_consumer *consumer)
{
    rig_of(consumer->stream)->refiltered_count++;
}

void rb_js_stream_go_on(struct rb_js_stream *stream, const struct rb_command *command,
                        const char *name, rb_js_work_step step)
{
    struct rig *rig = rig_of(stream);
    rb_js_work_step *place = rig->step == NULL ? &rig->step : &rig->next_step;
    assert_null(*place);
    *place = step;
}

void rb_js_stream_go_offline(struct rb_js_stream *stream, const char *why)
{
    (void)snprintf(rig_of(stream)->offline, sizeof(rig_of(stream)->offline), "%s", why);
}

/* Nothing is under way for a stream without a group. */
bool rb_js_defer(struct rb_js_stream *stream, struct rb_slice name, const struct rb_msg *msg,
                 rb_js_deferred_take take)
{
    return false;
}

void rb_js_stream_error(struct rb_js_error *error, enum rb_err err)
{
    rb_js_error_set(error, 10012, rb_err_text(err));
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

bool rb_js_send(struct rb_js_account *account, struct rb_slice to, struct rb_slice subject,
                struct rb_slice reply, uint32_t header_len, struct rb_slice payload)
{
    struct rig *rig = RB_CONTAINER(account, struct rig, account);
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

struct rb_slice rb_js_status_write(uint8_t out[RB_JS_STATUS_MAX], struct rb_slice line,
                                   struct rb_slice fields)
{
    int len = snprintf((char *)out, RB_JS_STATUS_MAX, "NATS/1.0 %.*s\r\n%.*s\r\n", RB_S_ARG(line),
                       RB_S_ARG(fields));
    assert_true(len > 0 && (size_t)len < RB_JS_STATUS_MAX);
    return rb_slice_of(out, (size_t)len);
}

void rb_js_send_status(struct rb_js_account *account, struct rb_slice to, struct rb_slice reply,
                       struct rb_slice line, struct rb_slice fields)
{
    uint8_t bytes[RB_JS_STATUS_MAX];
    struct rb_slice status = rb_js_status_write(bytes, line, fields);
    (void)rb_js_send(account, to, RB_S(""), reply, (uint32_t)status.len, status);
}

enum rb_js_release rb_js_stream_release(const struct rb_js_stream *stream)
{
    return RB_JS_RELEASE_RECENT;
}

bool rb_js_stream_has_other_replicas(const struct rb_js_stream *stream)
{
    return rig_of(stream)->replicated;
}

void rb_js_advise(struct rb_js_account *account, struct rb_slice subject, struct rb_slice type,
                  struct rb_slice members)
{
    char text[4096];
    int len =
        snprintf(text, sizeof(text), "{\"type\":\"%.*s\",%.*s}", RB_S_ARG(type), RB_S_ARG(members));
    (void)rb_js_send(account, subject, RB_S(""), RB_S(""), 0, rb_slice_of(text, (size_t)len));
}

void rb_js_advise_consumer(const struct rb_js_stream *stream, struct rb_slice name,
                           const char *action)
{
    char subject[600];
    int len = snprintf(subject, sizeof(subject), "$JS.EVENT.ADVISORY.CONSUMER.%s.%.*s", action,
                       RB_S_ARG(name));
    (void)rb_js_send(stream->account, rb_slice_of(subject, (size_t)len), RB_S(""), RB_S(""), 0,
                     RB_S("{}"));
}

bool rb_service_wanted(struct rb_account *account, struct rb_slice subject)
{
    return !the_rig->importer_gone || !rb_slice_starts(subject, RB_S("_R_."));
}

bool rb_account_has(const struct rb_account *account, struct rb_slice subject,
                    struct rb_slice queue)
{
    return account->sublist != NULL &&
           rb_sublist_dest_weight(account->sublist, subject, queue, 1) > 0;
}

enum rb_err rb_account_watch(struct rb_account *account, struct rb_slice subject)
{
    account->watch_count++;
    return RB_OK;
}

void rb_account_unwatch(struct rb_account *account, struct rb_slice subject)
{
    account->watch_count--;
}

bool rb_account_wanted(struct rb_account *account, struct rb_slice subject)
{
    return rig_listens(the_rig, subject);
}

bool rb_deliver_publish(struct rb_account *account, const struct rb_msg *msg)
{
    fail_msg("this rig has no stream for dead letters");
    return false;
}

enum rb_err rb_account_listen(struct rb_account *account, struct rb_slice subject,
                              struct rb_internal_sub *internal)
{
    internal->sub.sid_len = 1; /* rig_listens */
    return RB_OK;
}

enum rb_err rb_js_listen(struct rb_js_account *own, struct rb_slice subject,
                         struct rb_internal_sub *internal)
{
    return rb_account_listen(own->account, subject, internal);
}

bool rb_js_inbox_open(struct rb_inbox *inbox, struct rb_js_account *own, rb_inbox_take *take,
                      void *ctx, const char *name)
{
    return rb_inbox_open(inbox, own->account, take, ctx, "%s", name);
}

void rb_account_unlisten(struct rb_account *account, struct rb_internal_sub *internal)
{
    assert_int_equal(internal->sub.sid_len, 1);
    internal->sub.sid_len = 0;
}

void rb_js_meta_copy_changed(const struct rb_js_consumer *consumer)
{
}
