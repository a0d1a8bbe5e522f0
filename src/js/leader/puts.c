/* puts.c - stores the metadata of an object only if the stream has as many chunks of it as the metadata says.
 *
 * Clients send the metadata without waiting for the answers to the chunks, and it replaces that of the former object.
 *
 *   metadata --earlier messages are applied--> counted --> (stored or refused)
 *
 * 1. Only the stored chunks count, so the next leader needs nothing from this one.
 * 2. Metadata is proposed in the order in which it came, also that without chunks.
 * 3. Metadata need not wait behind a run of its own chunks that the state cannot refuse. So a small put takes one
 *    write of the log.
 */
#include <inttypes.h>
#include <stdio.h>

#include "base/duration.h"
#include "js/leader/leader_inside.h"
#include "proto/subject.h"

#define WAITING_BYTES_MAX (64u << 20)
#define RUN_BYTES_MAX (8u << 20)    /* of a chunk; far below the largest that a stream stores */
#define CAUSE_NS (5 * RB_SECOND_NS) /* an earlier refusal was of another put */

/* The texts follow it. */
struct waiting_put {
    struct rb_list link; /* in puts->waiting */
    size_t bytes;        /* of this allocation */
    uint64_t index;      /* it waits for this command */
    struct rb_js_put put;
};

static uint64_t count_stored(const struct rb_js_stream *stream, struct rb_slice subject)
{
    struct rb_msgstore_subject chunks;
    return rb_subject_valid_literal(subject) && rb_msgstore_subject(stream->store, subject, &chunks)
               ? chunks.count
               : 0;
}

/* nats.go reports a put's last error, which must not hide a full bucket or disk. */
static enum rb_err refuse_put(struct rb_js_leader *leader, const struct rb_js_put *put,
                              uint64_t stored_count)
{
    struct rb_js_stream *const stream = leader->stream;
    const enum rb_err err = rb_js_stream_may_store(stream, false);
    if (err != RB_OK) {
        return err;
    }
    if (stored_count < put->chunk_count && leader->refusal != NULL &&
        leader->refusal_ns + CAUSE_NS > stream->account->js->now_ns) {
        rb_js_stream_answer(stream, put->reply, leader->refusal, RB_S(""), 0);
        return RB_OK;
    }
    char why[128];
    (void)snprintf(why, sizeof(why),
                   "the object has %" PRIu64 " stored chunks instead of %" PRIu64 ": put it again",
                   stored_count, put->chunk_count);
    rb_js_stream_reject(stream, put->reply, RB_JS_E_STORE, why);
    return RB_OK;
}

static enum rb_err decide_put(struct rb_js_leader *leader, struct rb_js_put *put)
{
    const uint64_t count = put->chunk_count == 0 ? 0 : count_stored(leader->stream, put->chunks);
    return count == put->chunk_count
               ? rb_js_ingest_propose(leader->stream, &put->command, put->reply)
               : refuse_put(leader, put, count);
}

static struct waiting_put *first_due(const struct rb_js_puts *puts)
{
    if (rb_list_empty(&puts->waiting)) {
        return NULL;
    }
    struct waiting_put *const first = RB_CONTAINER(puts->waiting.next, struct waiting_put, link);
    return first->index <= puts->applied_index ? first : NULL;
}

static bool decide_some(struct rb_chore *chore, uint32_t steps)
{
    struct rb_js_leader *const leader = RB_CONTAINER(chore, struct rb_js_leader, puts.chore);
    struct rb_js_stream *const stream = leader->stream;
    struct waiting_put *first;
    while ((first = first_due(&leader->puts)) != NULL && stream->phase == RB_JS_STREAM_SERVING &&
           rb_js_take_step(stream, &steps)) {
        rb_list_remove(&first->link); /* the answer may cause further publishes */
        rb_assert(leader->puts.waiting_bytes >= first->bytes);
        leader->puts.waiting_bytes -= first->bytes;
        stream->lead.contested = first->put.contested;
        enum rb_err err = rb_js_stream_may_store(stream, first->put.command.shrinks);
        err = err == RB_OK ? decide_put(leader, &first->put) : err;
        if (err != RB_OK) {
            rb_js_stream_refuse(stream, first->put.reply, err);
        }
        stream->lead.contested = false;
        rb_free(stream->budget, first, first->bytes);
    }
    return first != NULL && stream->phase == RB_JS_STREAM_SERVING;
}

static enum rb_err let_wait(struct rb_js_leader *leader, const struct rb_js_put *put)
{
    struct rb_js_puts *const puts = &leader->puts;
    const size_t text_bytes =
        put->command.subject.len + put->command.payload.len + put->reply.len + put->chunks.len;
    if (puts->waiting_bytes >= WAITING_BYTES_MAX) {
        return RB_ERR_FULL;
    }
    struct waiting_put *const one = rb_alloc(leader->stream->budget, sizeof(*one) + text_bytes);
    if (one == NULL) {
        return RB_ERR_MEMORY;
    }
    struct rb_writer texts = rb_writer_over(one + 1, text_bytes);
    one->bytes = sizeof(*one) + text_bytes;
    one->index = put->chunk_count == 0 ? 0 : puts->proposed_index;
    one->put = *put;
    one->put.command.subject = rb_js_copy_into(&texts, put->command.subject);
    one->put.command.payload = rb_js_copy_into(&texts, put->command.payload);
    one->put.reply = rb_js_copy_into(&texts, put->reply);
    one->put.chunks = rb_js_copy_into(&texts, put->chunks);
    one->put.contested = leader->stream->lead.contested;
    rb_list_append(&puts->waiting, &one->link);
    puts->waiting_bytes += one->bytes;
    return RB_OK;
}

/* True if the stream stores and keeps each message that has no headers and no flags. */
static bool keeps_all(const struct rb_js_stream_config *config)
{
    return config->retention == RB_JS_LIMITS && config->max_bytes <= 0 && config->max_msgs <= 0 &&
           config->max_msgs_per_subject <= 0 && config->max_msg_size <= 0 && !config->sealed &&
           !config->allow_msg_counter;
}

/* Invariant 3. */
static bool will_be_whole(const struct rb_js_leader *leader, const struct rb_js_put *put)
{
    const struct rb_js_puts *const puts = &leader->puts;
    const struct rb_js_group *const group = &leader->stream->group;
    return puts->run_first != 0 && puts->run_hash == rb_slice_hash(put->chunks) &&
           puts->proposed_index == rb_js_group_newest(group) &&
           group->applied + 1 >= puts->run_first && group->state == RB_JS_GROUP_READY &&
           keeps_all(leader->stream->config) &&
           count_stored(leader->stream, put->chunks) + (puts->proposed_index - group->applied) ==
               put->chunk_count;
}

enum rb_err rb_js_puts_propose(struct rb_js_leader *leader, struct rb_js_put *put)
{
    const struct rb_js_puts *const puts = &leader->puts;
    rb_assert(leader->stream->traits.objects);
    if (rb_js_puts_wait(leader)) {
        return let_wait(leader, put);
    }
    if (put->chunk_count == 0 || puts->proposed_index <= puts->applied_index) {
        return decide_put(leader, put);
    }
    return will_be_whole(leader, put)
               ? rb_js_ingest_propose(leader->stream, &put->command, put->reply)
               : let_wait(leader, put);
}

void rb_js_puts_proposed(struct rb_js_leader *leader, const struct rb_command_publish *command)
{
    struct rb_js_puts *const puts = &leader->puts;
    const uint64_t index = rb_js_group_newest(&leader->stream->group);
    const uint64_t hash = rb_slice_hash(command->subject);
    if (command->header_len > 0 || command->flags != 0 || command->payload.len > RUN_BYTES_MAX) {
        puts->run_first = 0;
    } else if (puts->run_first == 0 || puts->run_hash != hash ||
               puts->proposed_index + 1 != index) {
        puts->run_first = index;
        puts->run_hash = hash;
    }
    puts->proposed_index = index;
}

void rb_js_puts_applied(struct rb_js_leader *leader, bool has_failed)
{
    struct rb_js_puts *const puts = &leader->puts;
    if (has_failed && puts->proposed_index != 0) { /* so have all later commands */
        puts->proposed_index = puts->run_first = 0;
        RB_LIST_EACH (struct waiting_put, one, &puts->waiting, link) {
            one->index = 0;
        }
    } else if (!has_failed) {
        puts->applied_index = leader->stream->group.applied;
    }
    if (first_due(puts) != NULL) {
        rb_chores_add(&leader->stream->account->js->core->chores, &puts->chore);
    }
}

void rb_js_puts_init(struct rb_js_leader *leader)
{
    rb_list_init(&leader->puts.waiting);
    rb_chore_init(&leader->puts.chore, "counting the chunks of objects", decide_some);
}

void rb_js_puts_drop(struct rb_js_leader *leader)
{
    if (rb_chore_waits(&leader->puts.chore)) {
        rb_chore_cancel(&leader->puts.chore);
    }
    RB_LIST_EACH_SAFE (struct waiting_put, one, &leader->puts.waiting, link) {
        rb_list_remove(&one->link);
        rb_free(leader->stream->budget, one, one->bytes);
    }
    leader->puts.waiting_bytes = 0;
}
