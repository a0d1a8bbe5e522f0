/* check.c - what has to hold: every replica applies the same commands in the same states, and in the end each has each
 * acknowledged message once, at its sequence. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "homes.h"
#include "js/group/command.h"
#include "ringbus/check.h"

/* A replay has no body for a staged message that is erased, so those of erase.c count without theirs. */
static uint64_t hash_command(const struct rb_command *given)
{
    struct rb_command copy = *given, *command = &copy;
    struct rb_command_publish *const message =
        copy.type == RB_COMMAND_PUBLISH ? &copy.publish : NULL;
    if (message != NULL && message->subject.len > 0 &&
        memmem(message->subject.ptr, message->subject.len, "~secret~", 8) != NULL) {
        message->payload.len = message->header_len;
    }
    size_t len = rb_command_bytes(command);
    uint8_t *bytes = malloc(len);
    rb_assert(bytes != NULL);
    rb_command_encode(command, bytes);
    uint64_t hash = rb_slice_hash(rb_slice_of(bytes, len)) + command->type;
    free(bytes);
    return hash | 1;
}

/* The log of a stream that is alone has not all that its consumers do. */
static bool has_others(const struct rb_js_stream *stream)
{
    struct rb_raft_progress member;
    return rb_js_group_member(&stream->group, 1, &member);
}

static void apply(void *owner, const struct rb_command *command, uint64_t index,
                  const void **ret_outcome)
{
    struct rb_js_stream *stream = owner;
    struct home *home = home_at(stream->account->js->options.ctx);
    struct world *world = home->world;
    uint64_t hash = hash_command(command);
    if (index >= INDEX_MAX) {
        seed_fail(&world->seed, "there are more commands than anybody proposed");
    } else {
        struct record *record = &world->records[index];
        if (record->command != 0 && record->command != hash) {
            seed_fail(&world->seed, "home %u applies another command %llu", home->number,
                      (unsigned long long)index);
        }
        record->command = hash;
        world->totals->commands++;
        if (index % world->stride == 0 && has_others(stream) && !rb_msgstore_lacks(stream->store)) {
            struct digest state = digest_stream(stream);
            const char *part = record->told_state ? digest_compare(&record->state, &state) : NULL;
            if (part != NULL) {
                seed_fail(&world->seed, "home %u has other %s before command %llu (type %u)",
                          home->number, part, (unsigned long long)index, command->type);
            }
            record->state = state;
            record->told_state = true;
            world->totals->states_compared++;
        }
    }
    world->applied = index > world->applied ? index : world->applied;
    home->apply(owner, command, index, ret_outcome);
}

void check_begin(struct home *home)
{
    home->apply = home->stream->group.options.apply;
    home->stream->group.options.apply = apply;
}

/* ---------------------------------------------------------------- the end */

static void check_messages(struct home *home)
{
    struct world *world = home->world;
    struct rb_msgstore *store = home->stream->store;
    for (uint32_t key = 1; key <= world->key_count; key++) {
        char subject[32];
        struct rb_msgstore_subject info;
        (void)snprintf(subject, sizeof(subject), "s.%u", key);
        bool there = rb_msgstore_subject(store, rb_slice_text(subject), &info) && info.count > 0;
        if (world->queue ? there : !there || info.count != 1 || info.last_seq != world->seqs[key]) {
            seed_fail(&world->seed,
                      world->queue ? "home %u has message %u at %llu, which was consumed"
                                   : "home %u does not have message %u once at %llu",
                      home->number, key, (unsigned long long)world->seqs[key]);
            return;
        }
    }
}

static void check_consumer(struct world *world, const struct home *home)
{
    struct rb_msgstore_state state;
    rb_msgstore_state(home->stream->store, &state);
    for (uint64_t seq = 1; seq <= state.last_seq; seq++) {
        if (world->keys[seq] != 0 && !world->heard[seq]) {
            seed_fail(&world->seed, "the consumer never got message %llu", (unsigned long long)seq);
            return;
        }
    }
}

bool check_rest(struct world *world)
{
    if (world->open_count > 0 || (world->noisy && !world->silent) || !decide_rest(world)) {
        return false;
    }
    uint64_t applied = 0;
    for (uint32_t i = 0; i < world->home_count; i++) {
        applied = is_member(world, i) && world->homes[i].applied > applied ? world->homes[i].applied
                                                                           : applied;
    }
    for (uint32_t i = 0; i < world->home_count; i++) {
        const struct home *home = &world->homes[i];
        if (!is_member(world, i)) {
            continue;
        }
        if (home->stream == NULL || home->applied != applied) {
            return false;
        }
    }
    return true;
}

void check_end(struct world *world)
{
    struct digest first = { { 0 } };
    const struct home *whole = NULL;
    uint64_t applied = 0;
    uint32_t leaders = 0;
    if (world->open_count > 0) {
        seed_fail(&world->seed, "%u messages are not acknowledged although all has healed",
                  world->open_count);
    }
    if (world->noisy && !world->silent) {
        seed_fail(&world->seed, "a purge is not answered although all has healed");
    }
    for (uint32_t i = 0; i < world->home_count && !world->seed.failed; i++) {
        struct home *home = &world->homes[i];
        if (!is_member(world, i)) {
            continue;
        }
        if (home->stream == NULL) {
            seed_fail(&world->seed, "home %u has no replica", i);
            return;
        }
        struct digest state = digest_stream(home->stream);
        first = whole == NULL ? state : first;
        applied = whole == NULL ? home->stream->group.applied : applied;
        whole = whole == NULL ? home : whole;
        const char *part = digest_compare(&first, &state);
        if (part != NULL || home->stream->group.applied != applied) {
            seed_fail(&world->seed, "home %u is at %llu, home %u at %llu; other: %s", i,
                      (unsigned long long)home->stream->group.applied, whole->number,
                      (unsigned long long)applied, part == NULL ? "nothing" : part);
            return;
        }
        leaders += home_leads(home);
        check_messages(home);
    }
    if (!world->seed.failed && leaders != 1) {
        seed_fail(&world->seed, "%u homes lead although all has healed", leaders);
    }
    if (!world->seed.failed) {
        check_consumer(world, whole);
    }
}
