/* staging.c - decides when a stream writes large messages only to its segments (js/group/stage.h).
 *
 *   OFF --large messages queue up--> BEGINS --two flagged checkpoints--> ON
 *    ^                                                                    | idle, or told to end
 *    `--two checkpoints without the flag-- ENDS <-------------------------'
 *
 * 1. Only streams that acknowledge from the disk stage. A stream that is alone is OFF before it grows
 *    and after a clean stop.
 * 2. A stream stages only once the log has dropped its first entries. Until then a store without
 *    checkpoints is thrown away and rebuilt from the log, which needs every body there.
 * 3. Publishes wait for the first two checkpoints, for HOLD_NS at most: beside a burst that goes
 *    through the log these take ten times as long.
 */
#include "js/group/stage.h"
#include "js/lifecycle/lifecycle_inside.h"

#define MESSAGE_BYTES (32u << 10)
#define BACKLOG_BYTES (2u << 20)
#define HOLD_NS UINT64_C(50000000)
#define IDLE_NS UINT64_C(10000000000)

struct rb_js_staging {
    struct rb_list link; /* in js->streams->staging.all */
    struct rb_js_stream *stream;
    struct rb_js_stage stage;
    bool wanted;        /* BEGINS or ON */
    uint64_t wanted_ns; /* since when */
    uint64_t used_ns;   /* when large messages last queued up */
};

void rb_js_staging_init(struct rb_js *js)
{
    const struct rb_js_settings *settings = js->settings;
    uint32_t message_bytes =
        settings->stage_message_bytes == 0 ? MESSAGE_BYTES : settings->stage_message_bytes;
    uint32_t backlog_bytes =
        settings->stage_backlog_bytes == 0 ? BACKLOG_BYTES : settings->stage_backlog_bytes;
    js->streams->staging.from[0] = (struct rb_js_stage_bounds){ message_bytes, backlog_bytes };
    /* A replicated message waits for the network anyway, and each replica saves a write. */
    js->streams->staging.from[1] =
        (struct rb_js_stage_bounds){ message_bytes / 4, (backlog_bytes + 1) / 2 };
    rb_list_init(&js->streams->staging.all);
}

static void link_staging(struct rb_js_stream *stream)
{
    struct rb_js *const js = stream->account->js;
    stream->life->staging->stage.sent = &js->stats.staged;
    rb_list_append(&js->streams->staging.all, &stream->life->staging->link);
}

/* NULL: no memory. */
static struct rb_js_staging *staging_of(struct rb_js_stream *stream)
{
    struct rb_js *js = stream->account->js;
    struct rb_js_life *const life = stream->life;
    if (life->staging != NULL) {
        return life->staging;
    }
    struct rb_js_staging *staging = rb_alloc(stream->budget, sizeof(*staging));
    if (staging != NULL) {
        const struct rb_js_stage_bounds *from = &js->streams->staging.from[stream->replicated];
        staging->stream = stream;
        staging->stage = (struct rb_js_stage){ .store = stream->store,
                                               .clock_ns = &stream->clock_ns,
                                               .message_bytes = from->message_bytes,
                                               .backlog_bytes = from->backlog_bytes };
    }
    life->staging = staging;
    link_staging(stream);
    return staging;
}

static void want(struct rb_js_staging *staging, bool wanted)
{
    staging->wanted_ns =
        staging->wanted ? staging->wanted_ns : staging->stream->account->js->now_ns;
    staging->wanted = wanted;
    rb_msgstage_want(staging->stream->store, wanted);
}

static void free_staging(struct rb_js_stream *stream)
{
    struct rb_js_staging *staging = stream->life->staging;
    if (staging != NULL) {
        rb_list_remove(&staging->link);
        rb_free(stream->budget, staging, sizeof(*staging));
        stream->life->staging = NULL;
        stream->group.stage = NULL;
    }
}

void rb_js_staging_step(struct rb_js_stream *stream)
{
    struct rb_js_staging *const staging = stream->life->staging;
    if (staging == NULL || stream->phase != RB_JS_STREAM_SERVING || stream->store == NULL) {
        return;
    }
    const struct rb_msgstore *store = stream->store;
    if (staging->wanted) {
        /* invariant 2 */
        bool keeps_all = rb_msgstore_durable_index(store) == 0 && stream->group.applied > 0;
        if (!rb_msgstage_ready(store) || keeps_all) {
            rb_js_checkpoint_if_able(stream);
        }
        struct rb_wal_group_info info;
        if (rb_wal_group(stream->account->js->log, stream->group.options.id, &info) &&
            info.base > 0) {
            stream->group.stage = &staging->stage;
        }
    } else if (rb_msgstage_busy(store) || rb_js_staging_keeps(stream)) {
        return;
    } else if (rb_msgstage_flagged(store)) {
        rb_js_checkpoint_if_able(stream);
    } else {
        free_staging(stream);
    }
}

/* Invariant 1. Counters and schedules store other messages than they get. */
static bool may_stage(const struct rb_js_stream *stream)
{
    const struct rb_js_group *group = &stream->group;
    const struct rb_js_stream_config *config = stream->config;
    bool may_name_places =
        stream->replicated ? group->replica != NULL : stream->group_origin.len == 0;
    return group->options.log != NULL && !group->options.lazy && !rb_js_group_stopped(group) &&
           may_name_places && !stream->in_memory && !stream->account->hidden &&
           stream->life->promotion == NULL && config->compression != RB_JS_COMPRESSION_S2 &&
           !config->allow_msg_counter && !config->allow_msg_schedules;
}

void rb_js_staging_use(struct rb_js_stream *stream)
{
    struct rb_js *js = stream->account->js;
    struct rb_js_group *group = &stream->group;
    bool applies = group->current != NULL; /* no time for a checkpoint */
    struct rb_js_staging *staging = !applies && may_stage(stream) ? staging_of(stream) : NULL;
    if (staging == NULL) {
        return;
    }
    staging->used_ns = js->now_ns;
    if (group->stage != NULL && staging->wanted) {
        return;
    }
    want(staging, true);
    rb_js_staging_step(stream);
}

/* Invariant 3. */
bool rb_js_staging_holds(const struct rb_js_stream *stream)
{
    const struct rb_js_staging *staging = stream->life->staging;
    return staging != NULL && staging->wanted && stream->life->checkpointing &&
           (stream->group.stage == NULL || !rb_msgstage_ready(stream->store)) &&
           stream->account->js->now_ns - staging->wanted_ns < HOLD_NS;
}

bool rb_js_staging_end(struct rb_js_stream *stream)
{
    if (stream->store == NULL ||
        !(stream->life->staging != NULL || rb_msgstage_flagged(stream->store))) {
        return true;
    }
    struct rb_js_staging *staging = staging_of(stream);
    if (staging == NULL) {
        return false;
    }
    want(staging, false);
    rb_js_staging_step(stream);
    return stream->life->staging == NULL;
}

void rb_js_stagings_timer(struct rb_js *js)
{
    struct rb_pass pass = rb_pass_of(js->env, js->core->chores.slice_steps);
    struct rb_list now;
    rb_list_init(&now);
    rb_list_splice(&now, &js->streams->staging.all);
    for (struct rb_list *link;
         (link = rb_pass_next(&pass, &now, &js->streams->staging.all)) != NULL;) {
        struct rb_js_staging *staging = RB_CONTAINER(link, struct rb_js_staging, link);
        rb_list_append(&js->streams->staging.all, link);
        if (!staging->wanted || js->now_ns - staging->used_ns >= IDLE_NS) {
            (void)rb_js_staging_end(staging->stream);
        }
    }
}

/* The store frees the staged records. */
static void close_staging(struct rb_js_stream *stream, struct rb_slice line)
{
    free_staging(stream);
}

static void staging_leaves(struct rb_js_stream *stream, struct rb_js_transit *transit)
{
    if (stream->life->staging != nullptr) {
        rb_list_remove(&stream->life->staging->link);
    }
}

static void staging_arrives(struct rb_js_stream *stream, struct rb_js_transit *transit)
{
    if (stream->life->staging != nullptr) {
        link_staging(stream);
    }
}

const struct rb_js_stream_part rb_js_staging_part = {
    .close = close_staging,
    .leave = staging_leaves,
    .arrive = staging_arrives,
    .free = free_staging,
};
