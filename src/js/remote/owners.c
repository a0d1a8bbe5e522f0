/* owners.c - home 0 says in the bucket that the server runs, and learns there whether a copy of its store does.
 *
 *   each period:  WRITES a new mark --> LISTS all marks --> DELETES its earlier ones, and those of ended runs
 *
 * 1. A mark of the same store and another run is a *rival*: the run before this one, or a copy. Nobody deletes objects
 *    until that mark has not changed for its lease. The own clock measures that.
 * 2. A rival that renews its mark, or comes later than this run, is a *twin*. Each leader then writes a manifest, which
 *    the twin does not know and so respects; and once more when the twin has gone, so that the newest one is its own.
 * 3. Two runs of another member of the cluster stop deletions, too, since such copies may have a majority of their own.
 * 4. The id of the store is that of home 0's log. A state makes sure that this log has a file.
 */
#include "js/remote/remote_inside.h"

#include "js/states.h"

constexpr uint64_t PERIOD_LEAST_NS = REMOTE_TICK_NS / 4;
constexpr uint64_t PERIOD_MOST_NS = 30 * REMOTE_TICK_NS;
constexpr uint64_t OWNERS_RETRY_NS = 5 * REMOTE_TICK_NS;
/* After this anybody deletes the mark of a lost server. S3 refuses a clock that is 15 minutes off. */
constexpr uint64_t ABANDONED_NS = 3600 * REMOTE_TICK_NS;
constexpr uint32_t LEASE_PERIODS = 3;
constexpr uint32_t RIVALS_MAX = 16;
constexpr uint32_t MEMBER_RUNS_MAX = 256;
constexpr uint32_t TWIN_CHANGES = 2; /* one may be a late write */

struct rival_run {
    uint64_t run, until_ns; /* of its newest mark */
    uint64_t stale_ns;      /* monotonic */
    uint32_t change_count;
    bool is_listed; /* in this round */
};

struct rb_js_owners {
    enum : uint8_t { OWNERS_REST, OWNERS_WRITE, OWNERS_LIST, OWNERS_DELETE } step;
    uint64_t begun_ns, due_ns;    /* of the last round, and the next */
    struct rb_js_owner_mark mark; /* without a time: this round writes none */
    struct rb_js_object_call write;
    struct rb_js_name_cursor names;
    struct rb_js_deletes deletes;
    uint64_t listed_ns;  /* wall time at which this round's listing began */
    uint32_t left_count; /* of earlier marks of this run, by the last listing */
    bool has_listed, is_contested;
    struct rival_run rivals[RIVALS_MAX];
    uint32_t rival_count, member_count;
    struct {
        uint64_t server, run;
    } members[MEMBER_RUNS_MAX]; /* whose marks count, in this round */
};

static struct rb_js_ownership *ownership_of(const struct rb_js *js)
{
    return &js->shared->ownership;
}

static uint64_t period_of(const struct rb_js *js)
{
    return rb_min(rb_max(interval_of(js), PERIOD_LEAST_NS), PERIOD_MOST_NS);
}

uint64_t rb_js_owners_lease_ns(const struct rb_js *js)
{
    return LEASE_PERIODS * rb_max(period_of(js), REMOTE_TICK_NS);
}

struct rb_js_manifest_end rb_js_owners_self(const struct rb_js *js)
{
    const uint64_t cluster = ownership_of(js)->cluster;
    return (struct rb_js_manifest_end){
        .owner = rb_or_default(cluster, ownership_of(js)->store),
        .owner_name = cluster != 0 ? js->settings->cluster : js->settings->server_name,
    };
}

void rb_js_owners_count(struct rb_js *js, int change)
{
    const uint32_t before = atomic_fetch_add(&ownership_of(js)->user_count, (uint32_t)change);
    if (before == 0 || before + (uint32_t)change == 0) {
        rb_js_owners_hurry(js);
    }
}

void rb_js_owners_hurry(struct rb_js *js)
{
    if (js->settings->bucket != nullptr && !atomic_exchange(&ownership_of(js)->hurries, true) &&
        js->options.home != 0) {
        rb_js_homes_wake(js->homes, 0);
    }
}

void rb_js_owners_open(struct rb_js *js)
{
    if (js->options.home != 0 || js->settings->bucket == nullptr) {
        return;
    }
    struct rb_wal_stats stats;
    uint64_t run;
    rb_wal_stats(js->log, &stats);
    js->env->entropy(js->env->ctx, &run, sizeof(run));
    ownership_of(js)->store = stats.identity | 1;
    ownership_of(js)->run = run;
    ownership_of(js)->begun_ns = js->wall_ns;
}

void rb_js_owners_free(struct rb_js *js)
{
    struct rb_js_owners *const own = js->remotes->owners;
    if (own != nullptr) {
        rb_js_access_cancel(access_of(js), &own->write);
        rb_js_names_close(access_of(js), &own->names);
        rb_js_deletes_cancel(access_of(js), &own->deletes);
        rb_free(js->budget, own, sizeof(*own));
        js->remotes->owners = nullptr;
    }
}

/* ---- the listing ---- */

/* Invariants 1 and 2. True: that run has ended. */
static bool take_rival(const struct rb_js *js, struct rb_js_owners *own,
                       const struct rb_js_owner_mark *mark)
{
    struct rival_run *rival = own->rivals;
    while (rival < own->rivals + own->rival_count && rival->run != mark->run) {
        rival++;
    }
    if (rival == own->rivals + RIVALS_MAX) {
        return false;
    }
    const bool is_new = rival == own->rivals + own->rival_count;
    if (is_new) {
        own->rival_count++;
        *rival = (struct rival_run){ .run = mark->run,
                                     .change_count = own->has_listed ? TWIN_CHANGES : 0 };
    }
    if (is_new || mark->until_ns > rival->until_ns) {
        const uint64_t left_ns = mark->until_ns - rb_min(mark->until_ns, js->wall_ns);
        rival->change_count += !is_new && !rival->is_listed;
        rival->until_ns = mark->until_ns;
        rival->stale_ns = js->now_ns + rb_max(rb_js_owners_lease_ns(js),
                                              rb_min(left_ns, LEASE_PERIODS * PERIOD_MOST_NS));
    }
    rival->is_listed = true;
    return js->now_ns >= rival->stale_ns;
}

/* Invariant 3. */
static void take_member(struct rb_js_owners *own, const struct rb_js_owner_mark *mark)
{
    for (uint32_t i = 0; i < own->member_count; i++) {
        own->is_contested |=
            own->members[i].server == mark->server && own->members[i].run != mark->run;
    }
    if (own->member_count < MEMBER_RUNS_MAX) {
        own->members[own->member_count].server = mark->server;
        own->members[own->member_count++].run = mark->run;
    }
}

static void take_mark(const struct rb_js *js, struct rb_js_owners *own, const char *path)
{
    struct rb_js_owner_mark mark;
    if (!rb_js_owner_mark_of(path, js->settings->bucket->prefix, &mark)) {
        return;
    }
    bool is_left = false;
    if (mark.store != own->mark.store) {
        if (mark.cluster != 0 && mark.cluster == own->mark.cluster && mark.until_ns > js->wall_ns) {
            take_member(own, &mark);
        }
        is_left = mark.until_ns < js->wall_ns - rb_min(js->wall_ns, ABANDONED_NS);
    } else if (mark.run == own->mark.run) {
        is_left = mark.until_ns != own->mark.until_ns;
        own->left_count += is_left;
    } else {
        is_left = take_rival(js, own, &mark);
        own->is_contested |= !is_left;
    }
    if (is_left && own->deletes.count < RB_JS_DELETES_MAX) {
        rb_js_deletes_add(access_of(js), &own->deletes, path, nullptr);
    }
}

static void tell_twin(const struct rb_js *js, bool has_twin)
{
    struct rb_js_ownership *const shared = ownership_of(js);
    if (has_twin == (shared->twin_change_count % 2 == 1)) {
        return;
    }
    shared->twin_change_count++;
    rb_log_line(js->text_log, has_twin ? RB_LOG_ERR : RB_LOG_INF, "Object storage: %s",
                has_twin
                    ? "a copy of this store uses the same bucket and prefix, so neither deletes "
                      "objects. Stop the copy, or give it a prefix of its own"
                    : "the copy of this store has stopped using the bucket");
}

static void end_listing(const struct rb_js *js, struct rb_js_owners *own)
{
    bool has_twin = false;
    uint32_t count = 0;
    for (uint32_t i = 0; i < own->rival_count; i++) {
        const struct rival_run rival = own->rivals[i];
        const bool runs = js->now_ns < rival.stale_ns;
        own->is_contested |= runs; /* a listing may pass between two of its marks */
        has_twin |= runs && rival.change_count >= TWIN_CHANGES;
        own->rivals[count] = rival;
        own->rivals[count].is_listed = false;
        count += rival.is_listed || runs;
    }
    own->has_listed |= own->rival_count < RIVALS_MAX;
    own->rival_count = count;
    tell_twin(js, has_twin);
    if (own->is_contested || own->mark.until_ns != 0) {
        ownership_of(js)->sole_ns = own->is_contested ? 0 : own->listed_ns;
    }
}

/* ---- a round ---- */

static void begin_listing(const struct rb_js *js, struct rb_js_owners *own)
{
    rb_js_names_open(access_of(js), &own->names, RB_JS_OWNERS, 0);
    own->listed_ns = js->wall_ns;
    own->left_count = own->member_count = 0;
    own->is_contested = false;
    own->step = OWNERS_LIST;
}

/* A bucket that refuses deletions gets no further marks. */
static void begin_round(struct rb_js *js, struct rb_js_owners *own)
{
    static uint8_t text[] = "A ringbus server uses this prefix.\n"; /* only read */
    struct rb_js_ownership *const shared = ownership_of(js);
    char path[RB_BUCKET_NAME_MAX];
    shared->hurries = false;
    own->begun_ns = js->now_ns;
    own->mark = (struct rb_js_owner_mark){ shared->store, shared->run, shared->cluster, js->node };
    if (shared->user_count == 0 || own->left_count >= RB_JS_DELETES_MAX) {
        begin_listing(js, own);
        return;
    }
    if (!rb_js_has_state(js->log, RB_JS_HOME_GROUP, RB_JS_STATE_OWNER, 0)) { /* invariant 4 */
        (void)rb_js_states_put(js, RB_JS_HOME_GROUP, RB_JS_STATE_OWNER, 0, RB_S("o"));
    }
    own->mark.until_ns = js->wall_ns + rb_js_owners_lease_ns(js);
    own->write.request =
        (struct rb_bucket_request){ .verb = RB_BUCKET_PUT, .bytes = text, .len = sizeof(text) - 1 };
    rb_js_access_call(access_of(js), &own->write,
                      rb_js_owner_mark_path(&own->mark, js->settings->bucket->prefix, path));
    own->step = OWNERS_WRITE;
}

static void end_round(struct rb_js *js, struct rb_js_owners *own, enum rb_err err)
{
    rb_js_deletes_cancel(access_of(js), &own->deletes);
    own->step = OWNERS_REST;
    own->due_ns = err == RB_OK ? own->begun_ns + period_of(js)
                               : js->now_ns + rb_min(period_of(js), OWNERS_RETRY_NS);
    if (err == RB_OK && own->mark.until_ns == 0 && ownership_of(js)->user_count == 0 &&
        own->left_count <= RB_JS_DELETES_MAX && own->rival_count == 0) {
        ownership_of(js)->sole_ns = 0;
        rb_js_owners_free(js);
    }
}

static bool has_owner_work(const struct rb_js *js)
{
    return js->options.home == 0 && js->settings->bucket != nullptr && js->ready_to_serve &&
           !js->close_begun && !js->homes->options.inspects &&
           (js->remotes->owners != nullptr || ownership_of(js)->user_count > 0);
}

uint64_t rb_js_owners_due(const struct rb_js *js)
{
    const struct rb_js_owners *const own = js->remotes->owners;
    if (!has_owner_work(js) || (own != nullptr && own->step != OWNERS_REST)) {
        return UINT64_MAX;
    }
    if (own == nullptr) { /* it may lack the memory */
        return js->now_ns + PERIOD_LEAST_NS / 16;
    }
    return rb_min(own->due_ns,
                  ownership_of(js)->hurries ? own->begun_ns + PERIOD_LEAST_NS : UINT64_MAX);
}

void rb_js_owners_step(struct rb_js *js)
{
    if (!has_owner_work(js)) {
        return;
    }
    if (js->remotes->owners == nullptr) {
        js->remotes->owners = rb_alloc_forced(js->budget, sizeof(*js->remotes->owners));
    }
    struct rb_js_owners *const own = js->remotes->owners;
    if (own == nullptr) {
        return;
    }
    if (own->step == OWNERS_REST && js->now_ns >= rb_js_owners_due(js)) {
        begin_round(js, own);
    }
    enum rb_err err = RB_ERR_BUSY;
    if (own->step == OWNERS_WRITE && !own->write.in_flight &&
        (err = own->write.request.err) == RB_OK) {
        begin_listing(js, own);
    }
    const char *path;
    while (own->step == OWNERS_LIST &&
           (err = rb_js_names_next(access_of(js), &own->names, &path)) == RB_OK) {
        take_mark(js, own, path);
    }
    if (own->step == OWNERS_LIST && err == RB_ERR_MISSING) {
        end_listing(js, own);
        own->step = OWNERS_DELETE;
    }
    err = own->step == OWNERS_DELETE ? rb_js_deletes_result(access_of(js), &own->deletes) : err;
    if (err != RB_ERR_BUSY) {
        end_round(js, own, err);
    }
}
