/* recover_rounds.c - chooses the recoveries that run, so that together they read the log once, in its order.
 *
 *   begun --> runs --its next entry lies behind the round--> parked --a round has that entry--> due --> runs
 *
 * 1. Up to RB_JS_JOBS_MAX jobs run, or one if memory is short. Only they have memory for reads, which they pass on.
 * 2. A round is a part of the log that fits into the log's cache. It begins when all jobs are parked, at the
 *    earliest entry that one of them needs.
 */
#include "base/number.h"
#include "js/home/home_inside.h"
#include "ringbus/budget.h"

#define ROUND_BYTES_MIN (UINT64_C(128) << 10)
#define ROUND_BYTES_MAX (UINT64_C(4) << 20)
#define AMPLE_PARTS 2u /* of the pool */
#define PIECES_BYTES (2 * sizeof(struct rb_js_piece))

bool rb_js_rounds_enter(struct rb_js_recovery *job)
{
    struct rb_js_replay_rounds *const rounds = &rb_js_home(job->js)->start.rounds;
    rb_assert(job->pieces == nullptr);
    job->pieces = rounds->spare_count > 0 ? rounds->spares[--rounds->spare_count]
                                          : rb_alloc(job->js->budget, PIECES_BYTES);
    rounds->running_count += job->pieces != NULL;
    rb_list_append(job->pieces != NULL ? &rounds->running : &rounds->parked, &job->link);
    if (job->pieces == NULL) {
        rb_js_start_fail(job->js, "no memory to read the log", RB_ERR_MEMORY);
    }
    return job->pieces != NULL;
}

void rb_js_rounds_leave(struct rb_js_recovery *job)
{
    struct rb_js_start *const start = &rb_js_home(job->js)->start;
    rb_list_remove(&job->link);
    if (job->pieces != NULL) {
        rb_assert(start->rounds.running_count > 0 && start->rounds.spare_count < RB_JS_JOBS_MAX);
        start->rounds.spares[start->rounds.spare_count++] = job->pieces;
        start->rounds.running_count--;
        start->goes_on = true;
        job->pieces = NULL;
    }
}

bool rb_js_rounds_admit(struct rb_js_recovery *job, uint64_t index)
{
    const struct rb_js_start *const start = &rb_js_home(job->js)->start;
    struct rb_js_replay_rounds *const rounds = &rb_js_home(job->js)->start.rounds;
    job->position = rb_wal_position(job->js->log, job->info.id, index);
    const bool alone = rounds->running_count == 1 && start->next == start->group_count &&
                       rb_list_empty(&rounds->parked) && rb_list_empty(&rounds->due);
    rounds->from = alone ? job->position : rounds->from;
    return alone || job->position < rounds->end;
}

void rb_js_rounds_park(struct rb_js_recovery *job)
{
    rb_js_rounds_leave(job);
    rb_list_append(&rb_js_home(job->js)->start.rounds.parked, &job->link);
}

/* Invariant 2. */
static void next_round(struct rb_js *js, struct rb_js_replay_rounds *rounds)
{
    struct rb_wal_stats log;
    rb_assert(rounds->running_count == 0 && !rb_list_empty(&rounds->parked));
    rb_wal_stats(js->log, &log);
    rounds->from = UINT64_MAX;
    RB_LIST_EACH (const struct rb_js_recovery, job, &rounds->parked, link) {
        rounds->from = rb_min(rounds->from, job->position);
    }
    rounds->end =
        rounds->from + rb_min(ROUND_BYTES_MAX, rb_max(ROUND_BYTES_MIN, log.cache_bytes_max / 2));
    RB_LIST_EACH_SAFE (struct rb_js_recovery, job, &rounds->parked, link) {
        if (job->position < rounds->end) {
            rb_list_remove(&job->link);
            rb_list_append(&rounds->due, &job->link);
        }
    }
}

static void free_spares(struct rb_js *js, struct rb_js_replay_rounds *rounds)
{
    while (rounds->spare_count > 0) {
        struct rb_js_piece *const pieces = rounds->spares[--rounds->spare_count];
        rb_disk_free(js->disk, pieces[0].bytes, pieces[0].cap);
        rb_disk_free(js->disk, pieces[1].bytes, pieces[1].cap);
        rb_free(js->budget, pieces, PIECES_BYTES);
    }
}

/* A start must succeed with the memory that the server had when it stopped. */
static bool may_run_another(struct rb_js *js, struct rb_js_replay_rounds *rounds)
{
    if (rb_budget_has_room(js->budget, AMPLE_PARTS)) {
        return rounds->running_count < RB_JS_JOBS_MAX;
    }
    rb_msgstore_home_rest_soon(js->store_home);
    if (rounds->running_count > 0) {
        free_spares(js, rounds);
    }
    return rounds->running_count == 0;
}

bool rb_js_rounds_turn(struct rb_js *js)
{
    struct rb_js_start *const start = &rb_js_home(js)->start;
    struct rb_js_replay_rounds *const rounds = &start->rounds;
    RB_LIST_EACH_SAFE (struct rb_js_recovery, job, &rounds->running, link) {
        rb_js_job_retry(job);
    }
    while (!js->failed && may_run_another(js, rounds)) {
        if (start->next < start->group_count) {
            rb_js_job_begin(js, &start->groups[start->next++]);
        } else if (!rb_list_empty(&rounds->due)) {
            rb_js_job_resume(RB_CONTAINER(rb_list_pop(&rounds->due), struct rb_js_recovery, link));
        } else if (rounds->running_count > 0) {
            break;
        } else if (!rb_list_empty(&rounds->parked)) {
            next_round(js, rounds);
        } else {
            rb_js_rounds_end(js);
            return true;
        }
    }
    return false;
}

void rb_js_rounds_init(struct rb_js_replay_rounds *rounds)
{
    *rounds = (struct rb_js_replay_rounds){ 0 };
    rb_list_init(&rounds->running);
    rb_list_init(&rounds->parked);
    rb_list_init(&rounds->due);
}

void rb_js_rounds_end(struct rb_js *js)
{
    struct rb_js_replay_rounds *const rounds = &rb_js_home(js)->start.rounds;
    rb_list_splice(&rounds->running, &rounds->parked);
    rb_list_splice(&rounds->running, &rounds->due);
    /* After a simulated power loss, reads of these jobs may never complete. */
    RB_LIST_EACH_SAFE (struct rb_js_recovery, job, &rounds->running, link) {
        if (job->stream != NULL) {
            job->stream->recovery = NULL;
        }
        rb_js_job_free(job);
    }
    free_spares(js, rounds);
    rb_js_rounds_init(rounds);
}
