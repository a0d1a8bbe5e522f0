/* replicated.c - the replicas of the stream and the log between them.
 *
 *   leader: commands become durable, are applied, and thus committed --> world.log
 *   follower: gets them from there, some at a time, and may be far behind
 *
 * Before each command a replica compares its state with that of the other one at the same index, and after it the answer. A leader
 * that is deposed still applies what its log took; commands that it only queued are lost. The next one leads when it has everything.
 */
#include <stdlib.h>
#include <string.h>

#include "js/consumer/consumer.h"
#include "js/lifecycle/lifecycle.h"
#include "ringbus/check.h"
#include "sim/drivers/disk.h"
#include "world.h"

#define NAME "S"

/* ---- comparing ---- */

static void compare_state(struct replica *r, uint64_t index)
{
    struct world *w = r->world;
    struct record *record = &w->log[index];
    if (w->seed.failed) {
        return;
    }
    struct digest state = digest_stream(r->stream);
    if (!record->told_state) {
        record->told_state = true;
        record->state = state;
        return;
    }
    w->totals->commands++;
    const char *part = digest_compare(&record->state, &state);
    if (part != NULL) {
        seed_fail(&w->seed, "replica %u has other %s after command %llu (type %u)", r->number, part,
                  (unsigned long long)index, index == 0 ? 0 : w->log[index - 1].type);
        if (w->seed.trace) {
            digest_print(r->stream, r->number);
        }
    }
}

/* How many messages were removed is an answer only to those who ask for that. */
static uint64_t hash_outcome(uint8_t type, const struct rb_js_outcome *outcome)
{
    bool removes = type == RB_COMMAND_PURGE || type == RB_COMMAND_EXPIRE;
    uint64_t values[] = { outcome->error.code, rb_slice_hash(rb_slice_text(outcome->error.text)),
                          outcome->seq,        removes ? outcome->value : 0,
                          outcome->duplicate,  outcome->created,
                          outcome->resend,     rb_slice_hash(outcome->total) };
    return rb_slice_hash(rb_slice_of(values, sizeof(values)));
}

static void compare_outcome(struct replica *r, uint64_t index, const struct rb_js_outcome *outcome)
{
    struct world *w = r->world;
    struct record *record = &w->log[index - 1];
    uint64_t hash = hash_outcome(record->type, outcome);
    if (!record->told_outcome) {
        record->told_outcome = true;
        record->outcome = hash;
    } else if (record->outcome != hash) {
        seed_fail(&w->seed, "replica %u answers command %llu (type %u) otherwise: %u %s", r->number,
                  (unsigned long long)index, record->type, outcome->error.code,
                  outcome->error.text);
    }
}

/* ---- the log ---- */

/* Room for the command at `index` and for the state after it. */
static void need_room(struct world *w, uint64_t index)
{
    if (index + 1 < w->log_cap) {
        return;
    }
    uint32_t cap = w->log_cap == 0 ? 1024 : 2 * w->log_cap;
    w->log = realloc(w->log, cap * sizeof(*w->log));
    rb_assert(w->log != NULL);
    memset(w->log + w->log_cap, 0, (cap - w->log_cap) * sizeof(*w->log));
    w->log_cap = cap;
}

static void commit(struct replica *r, const struct rb_command *command, uint64_t index)
{
    struct world *w = r->world;
    uint32_t len = (uint32_t)rb_command_bytes(command);
    uint8_t *bytes = malloc(len);
    rb_assert(bytes != NULL);
    rb_command_encode(command, bytes);
    need_room(w, index);
    struct record *record = &w->log[index - 1];
    if (index > w->log_len) {
        rb_assert(index == w->log_len + 1);
        w->log_len++;
        record->type = command->type;
        record->len = len;
        record->bytes = bytes;
        return;
    }
    if (record->type != command->type || record->len != len ||
        memcmp(record->bytes, bytes, len) != 0) {
        seed_fail(&w->seed, "replica %u applies another command %llu", r->number,
                  (unsigned long long)index);
    }
    free(bytes);
}

static void apply(void *owner, const struct rb_command *command, uint64_t index,
                  const void **ret_outcome)
{
    struct rb_js_stream *stream = owner;
    struct replica *r = RB_CONTAINER(stream->account->js->options.ctx, struct replica, rig);
    commit(r, command, index);
    compare_state(r, index - 1);
    r->apply(owner, command, index, ret_outcome);
    if (!rb_js_group_suspended(&stream->group)) { /* otherwise the answer is not known yet */
        compare_outcome(r, index, *ret_outcome);
    }
}

static void feed(struct replica *r, uint32_t most)
{
    struct rb_js_group *group = &r->stream->group;
    const struct world *w = r->world;
    for (; most > 0 && rb_js_group_newest(group) < w->log_len; most--) {
        const struct record *record = &w->log[rb_js_group_newest(group)];
        struct rb_command command;
        enum rb_err err =
            rb_command_decode(record->type, rb_slice_of(record->bytes, record->len), &command);
        rb_assert(err == RB_OK);
        if (rb_js_group_propose(group, &command, NULL) != RB_OK) {
            return; /* later */
        }
    }
}

/* ---- turns ---- */

static void hook(struct replica *r)
{
    r->apply = r->stream->group.options.apply;
    r->stream->group.options.apply = apply;
}

static void pass(struct world *w, uint64_t ns)
{
    uint64_t now_ns = 0;
    for (uint32_t i = 0; i < REPLICAS; i++) {
        now_ns = w->replicas[i].rig.now_ns > now_ns ? w->replicas[i].rig.now_ns : now_ns;
    }
    for (uint32_t i = 0; i < REPLICAS; i++) {
        w->replicas[i].rig.now_ns = now_ns + ns;
    }
}

/* The end of a request that came before the replica lost the lead. The pull of an ephemeral consumer ends with 408. */
static bool is_goodbye(const struct js_rig_message *message)
{
    return (strcmp(message->to, "in.r") == 0 && strstr(message->body, "\"error\"") != NULL) ||
           strncmp((const char *)message->payload, "NATS/1.0 409", 12) == 0 ||
           strncmp((const char *)message->payload, "NATS/1.0 408", 12) == 0 ||
           strncmp((const char *)message->payload, "NATS/1.0 503", 12) == 0;
}

/* Only a leader sends. */
static void expect_silence(struct replica *r)
{
    struct world *w = r->world;
    for (const struct js_rig_message *message = r->rig.first; r != w->leader && message != NULL;
         message = message->next) {
        if (!is_goodbye(message)) {
            seed_fail(&w->seed, "replica %u follows and sends to %s: %.100s", r->number,
                      message->to, (const char *)message->payload);
        }
    }
    if (r != w->leader) {
        js_rig_forget(&r->rig);
    }
    if (r->stream->phase != RB_JS_STREAM_SERVING) {
        seed_fail(&w->seed, "replica %u is offline: %s", r->number, r->stream->why);
    }
}

void replica_turn(struct world *w)
{
    for (uint32_t i = 0; i < REPLICAS; i++) {
        struct replica *r = &w->replicas[i];
        if (r != w->leader) {
            feed(r, seed_below(&w->seed, 8));
        }
        (void)js_rig_turn(&r->rig);
        expect_silence(r);
    }
    pass(w, seed_chance(&w->seed, 30) ? seed_below(&w->seed, 50000000)
                                      : 1000 + seed_below(&w->seed, 100000));
}

static bool is_at_rest(const struct replica *r)
{
    const struct rb_js_group *group = &r->stream->group;
    return group->pending_count == 0 && !rb_js_group_busy(group) && !rb_js_group_blocked(group) &&
           group->applied == r->world->log_len;
}

void replica_rest(struct world *w)
{
    for (uint32_t i = 0; i < 10000 && !w->seed.failed; i++) {
        bool rest = true;
        for (uint32_t n = 0; n < REPLICAS; n++) {
            struct replica *r = &w->replicas[n];
            if (r != w->leader) {
                feed(r, UINT32_MAX);
            }
            js_rig_settle(&r->rig);
            expect_silence(r);
        }
        pass(w, 0);
        for (uint32_t n = 0; n < REPLICAS; n++) {
            rest &= is_at_rest(&w->replicas[n]);
        }
        if (rest) {
            for (uint32_t n = 0; n < REPLICAS; n++) {
                compare_state(&w->replicas[n], w->log_len);
            }
            return;
        }
    }
    seed_fail(&w->seed, "the replicas never come to rest");
}

/* ---- what happens to them ---- */

static void start(struct replica *r, uint32_t how)
{
    struct world *w = r->world;
    static const enum sim_fault ends[] = { FAULT_STOP, FAULT_POWER_LOSS, FAULT_KILL };
    sim_fault_note(&w->seed, ends[how], "replica %u at %llu", r->number,
                   (unsigned long long)r->stream->group.applied);
    if (how == 0) {
        js_rig_close(&r->rig);
    } else {
        js_rig_cut(&r->rig, how == 1);
    }
    js_rig_open(&r->rig);
    r->stream = r->rig.js->ready_to_serve ? js_rig_stream(&r->rig, NAME) : NULL;
    if (r->stream == NULL || r->stream->phase != RB_JS_STREAM_SERVING ||
        r->stream->role != RB_JS_FOLLOWING) {
        seed_fail(&w->seed, "replica %u does not start: %s", r->number,
                  r->stream == NULL ? r->rig.js->failure : r->stream->why);
        return;
    }
    hook(r);
    if (r->stream->group.applied > w->log_len) {
        seed_fail(&w->seed, "replica %u has more than the log", r->number);
        return;
    }
    seed_trace(&w->seed, "replica %u is back at %llu", r->number,
               (unsigned long long)r->stream->group.applied);
    compare_state(r, r->stream->group.applied);
    pass(w, 0);
}

/* The leader dies. Nobody here could tell what else is in its log, so that has to be applied first. */
static void kill_leader(struct world *w)
{
    struct replica *old = w->leader;
    for (uint32_t i = 0; i < 1000 && old->stream->group.pending_count > 0; i++) {
        replica_turn(w);
    }
    if (old->stream->group.pending_count == 0 && !w->seed.failed) {
        w->leader = NULL;
        start(old, 1 + seed_below(&w->seed, 2));
    }
}

void replica_move_lead(struct world *w)
{
    struct replica *old = w->leader, *next = &w->replicas[1 - old->number];
    uint64_t newest = rb_js_group_newest(&old->stream->group), lost = 0;
    if (!w->memory && seed_chance(&w->seed, 250)) {
        kill_leader(w);
    }
    if (w->leader != NULL) {
        js_rig_begin(&old->rig);
        if (seed_chance(&w->seed, 200)) { /* as planned */
            rb_js_stream_log_all(old->stream);
            newest = rb_js_group_newest(&old->stream->group);
        }
        rb_js_stream_follow(old->stream);
        lost = newest - rb_js_group_newest(&old->stream->group);
        w->leader = NULL;
    }
    js_rig_forget(&old->rig); /* goodbyes */
    if (!w->seed.failed) {
        replica_rest(w);
    }
    if (w->seed.failed) {
        return;
    }
    seed_trace(&w->seed, "replica %u leads from %u on, %llu commands are lost", next->number,
               w->log_len, (unsigned long long)lost);
    w->leader = next;
    w->totals->leads++;
    w->totals->lost_commands += lost;
    js_rig_begin(&next->rig);
    rb_js_stream_lead(next->stream);
}

void replica_restart(struct world *w)
{
    if (!w->memory) {
        start(&w->replicas[1 - w->leader->number], seed_below(&w->seed, 3));
    }
}

void replica_checkpoint(struct world *w)
{
    struct replica *r = &w->replicas[seed_below(&w->seed, REPLICAS)];
    js_rig_begin(&r->rig);
    rb_js_checkpoint(r->stream, true);
    w->totals->checkpoints++;
}

/* ---- beginning and end ---- */

static void make(struct replica *r, const struct rb_js_stream *like,
                 struct rb_js_stream **ret_stream)
{
    struct rb_js_account *account = rb_js_account_need(r->rig.js, r->rig.account);
    enum rb_err err = rb_js_stream_make(account, 0, like->created_ns, like->config, ret_stream);
    rb_assert(err == RB_OK);
}

static void open(struct replica *r, struct rb_js_stream *stream)
{
    rb_js_stream_step(stream);
    js_rig_settle(&r->rig);
    rb_assert(stream->phase == RB_JS_STREAM_SERVING);
}

void replica_make(struct world *w)
{
    struct replica *first = &w->replicas[0];
    first->stream = js_rig_stream(&first->rig, NAME);
    rb_assert(first->stream != NULL && first->stream->group.last == 0);
    first->stream->replicated = !w->alone;
    hook(first);
    for (uint32_t i = 1; i < REPLICAS; i++) {
        struct replica *r = &w->replicas[i];
        make(r, first->stream, &r->stream);
        r->stream->replicated = true;
        open(r, r->stream);
        hook(r);
    }
    need_room(w, 1);
    w->leader = first;
    js_rig_forget(&first->rig);
    pass(w, 0);
}

void replica_make_origin(struct world *w)
{
    struct rb_js_stream *first =
        js_rig_create(&w->replicas[0].rig, "{\"name\":\"ORIGIN\",\"subjects\":[\"o.*\"]}", NULL);
    rb_assert(first != NULL);
    for (uint32_t i = 0; i < REPLICAS; i++) {
        struct replica *r = &w->replicas[i];
        struct rb_js_stream *stream = first;
        if (i > 0) {
            make(r, first, &stream);
            open(r, stream);
        }
        r->rig.alone_group = stream->group.options.id;
        js_rig_forget(&r->rig);
    }
}

void replica_end(struct world *w)
{
    for (uint32_t i = 0; i < REPLICAS; i++) {
        struct replica *r = &w->replicas[i];
        if (w->seed.failed && w->seed.trace && r->stream != NULL) {
            digest_print(r->stream, i);
        }
        if (r->rig.js != NULL && w->seed.failed) {
            js_rig_cut(&r->rig, false);
        } else if (r->rig.js != NULL) {
            js_rig_close(&r->rig);
        }
        js_rig_deinit(&r->rig);
    }
    for (uint32_t i = 0; i < w->log_len; i++) {
        free(w->log[i].bytes);
    }
    free(w->log);
}
