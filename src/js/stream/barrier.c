/* barrier.c - delays requests until earlier commands are applied (barrier.h).
 *
 * An account's queue is in order of arrival. A request that changes something proposes a command when it
 * runs, and later requests wait for that command as well; account->asked_ns is the time of the
 * proposal.
 */
#include "js/stream/barrier.h"

#include <string.h>

#include "base/number.h"
#include "js/doc/msg_headers.h"
#include "proto/subject.h"

#define WAIT_MAX_NS UINT64_C(2000000000)
#define HOME_SLOTS 2 /* that a home may take, whatever the others have taken */
#define RUN_MAX 128u /* requests of one turn, fewer if they take long; the rest runs in the next */

/* A copy of a message that a subscription of a stream received. */
struct deferred {
    struct rb_js_barrier barrier;
    rb_js_deferred_take take;
    struct rb_slice name;
    struct rb_msg msg;
    size_t bytes;
    uint8_t text[];
};

void rb_js_barriers_init(struct rb_js_barriers *barriers)
{
    rb_list_init(&barriers->queues);
}

static bool is_empty(const struct rb_js_barrier_queue *queue)
{
    return rb_list_empty(&queue->waiting) && rb_list_empty(&queue->held);
}

static const struct rb_js_barrier *first_of(const struct rb_list *list)
{
    return RB_CONTAINER(list->next, const struct rb_js_barrier, link);
}

/* ---- the slots ---- */

/* When the first held request gets its slots. A home that has to wait has slots whose end wakes it. */
static uint64_t slots_due(const struct rb_js_barrier_queue *queue)
{
    const struct rb_js_barrier *const first = first_of(&queue->held);
    const struct rb_js_account *const account = first->account;
    const int32_t count_max = account->js->shared->has_neighbours ? RB_JS_SLOTS : RB_JS_SLOTS_ALONE;
    const bool is_full =
        queue->slot_count >= HOME_SLOTS && account->ledger->slot_count >= count_max;
    return first->slot_count > 0 && is_full ? queue->moved_ns + RB_JS_SLOTS_FULL_NS : 0;
}

static void count_slots(struct rb_js_account *account, int32_t count)
{
    account->queue.slot_count += count;
    account->ledger->slot_count += count;
}

static void give_slots(struct rb_js_account *account)
{
    struct rb_js_barrier_queue *const queue = &account->queue;
    const uint64_t now_ns = account->js->now_ns;
    for (uint64_t due_ns; !rb_list_empty(&queue->held) && (due_ns = slots_due(queue)) <= now_ns;) {
        struct rb_js_barrier *const barrier =
            RB_CONTAINER(rb_list_pop(&queue->held), struct rb_js_barrier, link);
        rb_list_append(&queue->waiting, &barrier->link);
        if (barrier->slot_count == 0) {
            continue;
        }
        if (due_ns != 0 || queue->epoch == 0) { /* rule 7 */
            count_slots(account, -queue->slot_count);
            queue->epoch++;
        }
        count_slots(account, barrier->slot_count);
        barrier->epoch = queue->epoch;
        barrier->held_ns = now_ns - barrier->added_ns;
        queue->moved_ns = now_ns;
    }
}

void rb_js_barrier_release(const struct rb_js_barrier *barrier)
{
    if (barrier->epoch != 0 && barrier->epoch == barrier->account->queue.epoch) {
        count_slots(barrier->account, -barrier->slot_count);
    }
}

/* ---- the queues ---- */

void rb_js_barrier_add(struct rb_js_barrier *barrier)
{
    struct rb_js *const js = barrier->account->js;
    struct rb_js_barrier_queue *const queue = &barrier->account->queue;
    barrier->since_ns = barrier->held_ns = 0;
    barrier->added_ns = js->now_ns;
    /* One that runs again keeps its slot. */
    rb_list_append(barrier->epoch != 0 ? &queue->waiting : &queue->held, &barrier->link);
    give_slots(barrier->account);
    if (rb_list_empty(&queue->link)) {
        rb_list_append(&js->barriers->queues, &queue->link);
    }
}

static bool names_stream(const struct rb_list *list, struct rb_slice name)
{
    RB_LIST_EACH (const struct rb_js_barrier, barrier, list, link) {
        if (rb_slice_equal(barrier->stream, name)) {
            return true;
        }
    }
    return false;
}

bool rb_js_barrier_has(const struct rb_js_stream *stream)
{
    const struct rb_js_barrier_queue *const queue = &stream->account->queue;
    return names_stream(&queue->waiting, stream->name) || names_stream(&queue->held, stream->name);
}

/* Hurries the operations under way for `stream`, and returns when the oldest began; UINT64_MAX: there is none. */
static uint64_t hurry_stream(struct rb_js_stream *stream)
{
    if (stream->phase == RB_JS_STREAM_OPENING) {
        return stream->recovery != NULL ? UINT64_MAX : stream->made_ns;
    }
    rb_js_group_hurry(&stream->group);
    return rb_js_group_oldest(&stream->group);
}

/* The same for all streams of an account, looked up once per turn. */
struct oldest {
    const struct rb_js_account *account;
    uint64_t ns;
};

static uint64_t hurry_account(struct oldest *oldest, const struct rb_js_account *account)
{
    if (oldest->account != account) {
        *oldest = (struct oldest){ account, UINT64_MAX };
        RB_LIST_EACH (struct rb_js_stream, stream, &account->streams, link) {
            uint64_t ns = hurry_stream(stream);
            oldest->ns = ns < oldest->ns ? ns : oldest->ns;
        }
    }
    return oldest->ns;
}

/* Rules 8 and 1. `stream` may be NULL. */
static bool is_ordered_by_log(const struct rb_js_barrier *barrier,
                              const struct rb_js_stream *stream)
{
    if (!barrier->removes || stream == NULL || stream->phase != RB_JS_STREAM_SERVING) {
        return false;
    }
    const bool is_first = stream->barred_pass != barrier->account->js->barriers->pass;
    return is_first && !stream->config->allow_msg_counter && !stream->traits.objects;
}

/* True if the request needs a command that is not applied yet. `stream` is the one that it names, or NULL. */
static bool waits(const struct rb_js_barrier *barrier, struct rb_js_stream *stream,
                  struct oldest *oldest, uint64_t now_ns)
{
    struct rb_js_account *account = barrier->account;
    if (stream != NULL && rb_js_group_suspended(&stream->group)) {
        return true; /* that ends without the disk's help */
    }
    if (now_ns - barrier->since_ns >= WAIT_MAX_NS) {
        return false;
    }
    uint64_t since_ns =
        account->asked_ns > barrier->since_ns ? account->asked_ns : barrier->since_ns;
    if (barrier->stream.len == 0) {
        return account->admitting.count > 0 || hurry_account(oldest, account) <= since_ns;
    }
    const bool follows_commands = stream != NULL && hurry_stream(stream) <= since_ns;
    return rb_js_is_admitting(account, barrier->stream) ||
           (follows_commands && !is_ordered_by_log(barrier, stream));
}

uint64_t rb_js_barriers_due(const struct rb_js *js)
{
    uint64_t due = js->barriers->more ? 0 : UINT64_MAX;
    RB_LIST_EACH (const struct rb_js_barrier_queue, queue, &js->barriers->queues, link) {
        if (!rb_list_empty(&queue->held)) {
            due = rb_min(due, slots_due(queue));
        }
        if (!rb_list_empty(&queue->waiting)) {
            const struct rb_js_barrier *const last =
                RB_CONTAINER(queue->waiting.prev, const struct rb_js_barrier, link);
            due = rb_min(
                due, last->since_ns == 0 ? 0 : first_of(&queue->waiting)->since_ns + WAIT_MAX_NS);
        }
    }
    return due;
}

/* What all accounts have run in this turn. */
struct run {
    uint32_t count;
    uint64_t end_ns;
    bool is_over;
};

/* True: the turn was over before the end of the queue. */
static bool run_queue(struct rb_js_account *account, struct run *run)
{
    struct rb_js *const js = account->js;
    struct rb_list *const waiting = &account->queue.waiting;
    struct rb_list all;
    struct oldest oldest = { NULL, 0 };
    give_slots(account);
    rb_list_init(&all);
    rb_list_splice(&all, waiting);
    while (!run->is_over && !rb_list_empty(&all)) {
        struct rb_js_barrier *barrier = RB_CONTAINER(rb_list_pop(&all), struct rb_js_barrier, link);
        struct rb_js_stream *const stream =
            barrier->stream.len == 0 ? NULL : rb_js_stream_any(account, barrier->stream);
        const bool changes = barrier->changes;
        const bool is_new_removal = barrier->removes && barrier->since_ns == 0;
        uint64_t now_ns = rb_env_now(js->env);
        barrier->since_ns = barrier->since_ns == 0 ? now_ns : barrier->since_ns;
        if (waits(barrier, stream, &oldest, now_ns)) {
            if (stream != NULL) {
                stream->barred_pass = js->barriers->pass;
            }
            rb_list_append(waiting, &barrier->link);
            continue;
        }
        barrier->run(barrier); /* frees it */
        run->end_ns = run->count++ == 0 ? now_ns + RB_PASS_NS : run->end_ns;
        now_ns = rb_env_now(js->env);
        run->is_over = run->count == RUN_MAX || now_ns >= run->end_ns || js->core->mail_tight;
        if (changes) {
            /* All requests behind a new one are new, too, and wait for its command anyway. A steady flow of
             * removals must not keep an earlier request waiting. */
            account->asked_ns = is_new_removal ? account->asked_ns : now_ns;
            oldest.account = NULL;
        }
    }
    const bool more = !rb_list_empty(&all);
    rb_list_splice(waiting, &all);
    return more;
}

bool rb_js_barriers_turn(struct rb_js *js, bool worked)
{
    struct rb_js_barriers *const barriers = js->barriers;
    struct run run = { .is_over = js->core->mail_tight };
    struct rb_list queues;
    if (!worked && rb_js_barriers_due(js) > js->now_ns) {
        return false;
    }
    barriers->more = false;
    barriers->pass++;
    rb_list_init(&queues);
    rb_list_splice(&queues, &barriers->queues);
    while (!run.is_over && !rb_list_empty(&queues)) {
        struct rb_js_barrier_queue *const queue =
            RB_CONTAINER(queues.next, struct rb_js_barrier_queue, link);
        barriers->more = run_queue(RB_CONTAINER(queue, struct rb_js_account, queue), &run);
        rb_list_remove(&queue->link);
        if (!is_empty(queue)) {
            rb_list_append(&barriers->queues, &queue->link);
        }
    }
    barriers->more |= !rb_list_empty(&queues);
    rb_list_splice(&queues, &barriers->queues); /* those that had no turn come first */
    rb_list_splice(&barriers->queues, &queues);
    return run.count > 0;
}

/* ---- messages ---- */

static void free_deferred(struct deferred *deferred)
{
    struct rb_js *js = deferred->barrier.account->js;
    rb_list_remove(&deferred->barrier.link);
    deferred->barrier.account->queue.deferred_count--;
    rb_free(js->budget, deferred, deferred->bytes);
}

static void run_deferred(struct rb_js_barrier *barrier)
{
    struct deferred *deferred = RB_CONTAINER(barrier, struct deferred, barrier);
    deferred->take(barrier->account, rb_js_stream_find(barrier->account, barrier->stream),
                   deferred->name, &deferred->msg);
    free_deferred(deferred);
}

/* True if earlier commands are not applied yet. Acknowledgements of this turn also count where they
 * remove messages. */
static bool is_behind(const struct rb_js_stream *stream)
{
    const struct rb_js *js = stream->account->js;
    return rb_js_group_busy(&stream->group) || !is_empty(&stream->account->queue) ||
           (stream->config->retention != RB_JS_LIMITS && !rb_list_empty(&js->ready));
}

static bool spares_subject(const struct rb_command *command, const void *subject)
{
    struct rb_js_headers headers;
    if (command->type != RB_COMMAND_PUBLISH) {
        return false;
    }
    rb_js_headers_scan(rb_slice_of(command->publish.payload.ptr, command->publish.header_len),
                       &headers);
    return !rb_slice_equal(command->publish.subject, *(const struct rb_slice *)subject) &&
           !rb_js_headers_has(&headers, RB_JS_H_ROLLUP);
}

bool rb_js_is_settled(const struct rb_js_stream *stream, struct rb_slice subject)
{
    const struct rb_js_stream_config *const config = stream->config;
    const bool discards =
        config->discard == RB_JS_DISCARD_OLD && (config->max_msgs > 0 || config->max_bytes > 0);
    return rb_js_group_busy(&stream->group) && config->retention == RB_JS_LIMITS && !discards &&
           !config->allow_msg_schedules && is_empty(&stream->account->queue) &&
           rb_subject_valid_literal(subject) &&
           rb_js_group_all_pass(&stream->group, spares_subject, &subject);
}

struct rb_js_barrier *rb_js_deferred_create(struct rb_js_stream *stream, struct rb_slice name,
                                            const struct rb_msg *msg, rb_js_deferred_take take)
{
    struct rb_js *js = stream->account->js;
    if (stream->account->queue.deferred_count >= RB_JS_DEFERRED_MAX) {
        return NULL;
    }
    size_t len = stream->name.len + name.len + msg->subject.len + msg->reply.len + msg->payload.len;
    struct deferred *deferred = rb_alloc(js->budget, sizeof(*deferred) + len);
    if (deferred == NULL) {
        return NULL;
    }
    struct rb_writer out = rb_writer_over(deferred->text, len);
    deferred->bytes = sizeof(*deferred) + len;
    deferred->take = take;
    deferred->barrier.account = stream->account;
    deferred->barrier.run = run_deferred;
    deferred->barrier.stream = rb_js_copy_into(&out, stream->name);
    deferred->name = rb_js_copy_into(&out, name);
    deferred->msg.subject = rb_js_copy_into(&out, msg->subject);
    deferred->msg.reply = rb_js_copy_into(&out, msg->reply);
    deferred->msg.payload = rb_js_copy_into(&out, msg->payload);
    deferred->msg.header_len = msg->header_len;
    stream->account->queue.deferred_count++;
    return &deferred->barrier;
}

bool rb_js_defer(struct rb_js_stream *stream, struct rb_slice name, const struct rb_msg *msg,
                 rb_js_deferred_take take)
{
    struct rb_js_barrier *barrier =
        is_behind(stream) ? rb_js_deferred_create(stream, name, msg, take) : NULL;
    if (barrier != NULL) {
        rb_js_barrier_add(barrier);
    }
    return barrier != NULL;
}

void rb_js_deferred_refuse(struct rb_js_barrier *barrier, struct rb_slice line)
{
    struct deferred *deferred = RB_CONTAINER(barrier, struct deferred, barrier);
    rb_js_send_status(barrier->account, deferred->msg.reply, RB_S(""), line, RB_S(""));
    free_deferred(deferred);
}

static void refuse_deferred(struct rb_list *list)
{
    RB_LIST_EACH_SAFE (struct rb_js_barrier, barrier, list, link) {
        if (barrier->run == run_deferred) {
            rb_js_deferred_refuse(barrier, RB_S("503"));
        }
    }
}

void rb_js_deferred_end(struct rb_js_account *account)
{
    refuse_deferred(&account->queue.waiting);
    refuse_deferred(&account->queue.held);
}
