/* jetstream.c - the homes of one shard, see jetstream.h.
 *
 *   with keys: CONVERTS (jetstream_keys.h) --all shards have--> OPENED --all shards have-->
 *   RECOVERING --all homes serve--> RECOVERED --all shards have--> RETIRES homes without a shard
 *   --closed, and no take-over holds the start--> TELLS: accounts --told, next turn--> SERVES --close--> CLOSING --> closed
 *
 * TELLS may take many turns. Interest that the homes add in the last one leaves with its mail;
 * therefore SERVES begins in the next.
 */
#include "js/home/home.h"
#include "server/jetstream/jetstream_inside.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "cluster/leaf/options.h"
#include "cluster/leaf/report.h"
#include "cluster/members/members.h"
#include "core/replication.h"
#include "js/meta/meta.h"
#include "js/replica/peers.h"
#include "js/takeover/takeover.h"
#include "ringbus/check.h"
#include "server/jetstream/jetstream_keys.h"
#include "storage/log/wal.h"

#define BATCH_BYTES_MIN (UINT32_C(1) << 20)
/* Added to a payload by a command: subject, reply, the server's headers. */
#define BATCH_SLACK (32u * 1024)
#define FILE_BYTES (UINT64_C(16) << 20)
#define FILES_MAX 256
/* The smallest files of all homes together, and the bounds of one. */
#define QUIET_BYTES (UINT64_C(4) << 20)
#define QUIET_FILE_BYTES_MAX (UINT64_C(256) << 10)
#define QUIET_FILE_BYTES_MIN (UINT64_C(64) << 10)
#define TEMPORARY_FILE_BYTES (UINT64_C(4) << 20)
#define SIMULATED_BATCH_BYTES (64u * 1024)
#define PROGRESS_FIRST_NS UINT64_C(1000000000)
#define PROGRESS_NS UINT64_C(5000000000)
#define STORE_PATH_BYTES (RB_CONFIG_TEXT_MAX * 4 + 64)

enum home_phase { CONVERTS, OPENED, RECOVERING, RECOVERED, RETIRES, TELLS, SERVES };

struct home {
    struct rb_jetstream_part *part;
    uint32_t number;
    struct rb_js_settings settings; /* this shard's copy: a reload changes it between two turns */
    struct rb_disk *disk;           /* belongs to its opener, or to `keying` */
    struct rb_wal *log;
    struct rb_wal_metrics log_metrics;
    struct rb_js *js; /* NULL: not made, or retired */
    struct rb_js_peers_options peers;
    uint64_t linked_ns; /* when all remotes with jetstream_cluster_migrate last had a link */
};

struct rb_jetstream_part {
    struct rb_jetstream *jetstream;
    struct rb_core *core;
    struct rb_keying *keying; /* NULL: there are no keys */
    enum home_phase phase;
    bool changed, closing, failed;
    bool takes_frames;     /* of other servers */
    bool follows_memory;   /* max_mem_store has its default */
    uint64_t memory_bytes; /* of the machine or container, when the homes last got their settings */
    uint64_t progress_ns;  /* time of the next line about recovery */
    struct rb_chore tell;  /* tells the homes of accounts: from this home and account on */
    uint32_t home_at, account_at;
    uint32_t count;
    struct home homes[];
};

/* Calls from the homes */

_Static_assert(RB_JS_TIERS == RB_POLICY_TIERS, "one for each number of replicas");

static struct rb_js_limits copy_limits(const struct rb_policy_jetstream *own)
{
    return (struct rb_js_limits){
        .max_memory = own->max_memory,
        .max_storage = own->max_storage,
        .max_streams = own->max_streams,
        .max_consumers = own->max_consumers,
        .max_ack_pending = own->max_ack_pending,
        .memory_max_stream_bytes = own->memory_max_stream_bytes,
        .storage_max_stream_bytes = own->storage_max_stream_bytes,
        .max_bytes_required = own->max_bytes_required,
        .tier_mask = own->tier_mask,
        .max_remote = own->max_remote,
        .bucket = own->bucket,
    };
}

static bool limits_of(void *ctx, uint32_t id, struct rb_js_limits ret_limits[1 + RB_JS_TIERS])
{
    const struct home *home = ctx;
    struct rb_core *core = home->part->core;
    const struct rb_account *account = rb_account_get(core, id);
    if (account == NULL || account->policy == NULL) {
        return false;
    }
    const struct rb_policy_jetstream *own = rb_policy_jetstream_of(
        account->source, (uint32_t)(account->policy - account->source->accounts));
    if (own == NULL) {
        return false;
    }
    ret_limits[0] = copy_limits(own);
    for (uint32_t tier = 0; own->tiers != NULL && tier < RB_JS_TIERS; tier++) {
        ret_limits[1 + tier] = copy_limits(&own->tiers[tier]);
        ret_limits[1 + tier].max_remote = own->max_remote;
        ret_limits[1 + tier].bucket = own->bucket;
    }
    return true;
}

/* Opening */

static uint32_t batch_bytes_for(uint32_t max_payload)
{
    uint64_t body = max_payload > RB_WAL_BODY_MAX ? RB_WAL_BODY_MAX : max_payload;
    uint64_t bytes = rb_disk_pad(body + BATCH_SLACK);
    return bytes < BATCH_BYTES_MIN ? BATCH_BYTES_MIN : (uint32_t)bytes;
}

static uint64_t quiet_file_bytes(const struct home *home)
{
    const struct rb_jetstream_options *const options = &home->part->jetstream->options;
    /* Light work gathers in home 0. */
    const uint32_t shard_count =
        options->loads != NULL && home->number == 0 ? 1 : options->shard_count;
    uint64_t bytes = QUIET_FILE_BYTES_MAX;
    while (bytes > QUIET_FILE_BYTES_MIN && bytes * shard_count > QUIET_BYTES) {
        bytes /= 2;
    }
    return bytes;
}

static enum rb_err open_log(struct home *home, char why[128])
{
    struct rb_core *core = home->part->core;
    const struct rb_config *config = home->part->jetstream->options.config;
    uint32_t batch = batch_bytes_for(config->max_payload);
    uint64_t file = config->jetstream.temporary ? TEMPORARY_FILE_BYTES : FILE_BYTES;
    uint64_t quiet = quiet_file_bytes(home);
    if (home->part->jetstream->keys.given[RB_SEAL_KEY]) {
        file /= 2; /* as large on the disk as without a key, and as soon filled with zeroes */
        quiet /= 2;
    }
    const uint64_t file_max = rb_jetstream_settings(home->part->jetstream).file_bytes_max;
    file = file_max != 0 && file_max < file ? file_max : file;
    struct rb_wal_options options = { .disk = home->disk,
                                      .budget = core->budget,
                                      .env = core->env,
                                      .metrics = &home->log_metrics,
                                      .directory = "log",
                                      .batch_bytes = batch,
                                      .file_bytes =
                                          file < 4 * (uint64_t)batch ? 4 * (uint64_t)batch : file,
                                      .file_bytes_min = quiet,
                                      .files_max = FILES_MAX };
    if (home->part->jetstream->options.simulated) {
        options.batch_bytes = SIMULATED_BATCH_BYTES;
        options.file_bytes = 4 * (uint64_t)SIMULATED_BATCH_BYTES;
        options.file_bytes_min = SIMULATED_BATCH_BYTES / 2;
    }
    enum rb_err err = rb_wal_create(&options, &home->log);
    if (err != RB_OK) {
        (void)snprintf(why, 128, "JetStream home %u: log: %s", home->number, rb_err_text(err));
    }
    return err;
}

/* Homes of other servers */

/* Replication links lead to shards, so only the first home of each can have replicas. */
static bool meets_others(const struct home *home)
{
    return home->part->core->cluster.replicate != NULL &&
           home->number < home->part->jetstream->options.shard_count;
}

static bool is_cut_off(void *ctx)
{
    struct home *home = ctx;
    const struct rb_core *core = home->part->core;
    const struct rb_leaf_options *leaf = core->settings->leaf;
    uint64_t delay_ns = UINT64_MAX;
    for (uint32_t i = 0; leaf != NULL && i < leaf->remote_count; i++) {
        const struct rb_leaf_remote *remote = &leaf->remotes[i];
        char why[RB_WHY_MAX];
        if (remote->jetstream_migrate && !remote->disabled && remote->migrate_delay_ns < delay_ns &&
            !rb_leaf_table_is_connected(home->part->jetstream->options.leaf_table, remote->key,
                                        why)) {
            delay_ns = remote->migrate_delay_ns;
        }
    }
    if (delay_ns == UINT64_MAX || home->linked_ns == 0) {
        home->linked_ns = core->now_ns;
    }
    return core->now_ns - home->linked_ns >= delay_ns;
}

static void set_peers(struct home *home, struct rb_js_options *options)
{
    const struct rb_core_cluster *cluster = &home->part->core->cluster;
    if (!meets_others(home)) {
        return;
    }
    home->peers.node = rb_js_server_number(home->part->jetstream->options.server_name);
    home->peers.is_cut_off = is_cut_off;
    home->peers.ctx = home;
    cluster->replicate(cluster->ctx, NULL, &home->peers.replication);
    options->peers = &home->peers;
    options->feed = home->part->jetstream->feed;
}

/* The homes serve; other servers cannot connect yet. */
static void take_frames(struct rb_jetstream_part *part)
{
    const struct rb_core_cluster *cluster = &part->core->cluster;
    if (part->count > 0 && meets_others(&part->homes[0])) {
        struct rb_replication_user user = rb_js_replication_user(part->homes[0].js);
        cluster->replicate(cluster->ctx, &user, NULL);
        part->takes_frames = true;
    }
}

static void take_no_frames(struct rb_jetstream_part *part)
{
    const struct rb_core_cluster *cluster = &part->core->cluster;
    if (part->takes_frames) {
        cluster->replicate(cluster->ctx, NULL, NULL);
        part->takes_frames = false;
    }
}

static void note_missing(void *ctx)
{
    const struct home *home = ctx;
    rb_jetstream_miss_home(home->part->jetstream, home->number);
}

static enum rb_err open_js(struct home *home, char why[128])
{
    struct rb_jetstream *jetstream = home->part->jetstream;
    home->settings = rb_jetstream_settings(jetstream);
    struct rb_js_options options = { .core = home->part->core,
                                     .settings = &home->settings,
                                     .shared = &jetstream->shared,
                                     .disk = home->disk,
                                     .log = home->log,
                                     .log_write_ns = &home->log_metrics.write_ns,
                                     .log_batch_records = &home->log_metrics.batch_records,
                                     .limits = limits_of,
                                     .note_missing = note_missing,
                                     .homes = jetstream->homes,
                                     .home = home->number,
                                     .ctx = home };
    set_peers(home, &options);
    enum rb_err err = rb_js_create(&options, &home->js);
    if (err != RB_OK) {
        home->js = NULL;
        (void)snprintf(why, 128, "JetStream home %u: %s", home->number, rb_err_text(err));
    } else {
        atomic_fetch_add(&jetstream->open_count, 1);
    }
    return err;
}

static enum rb_err open_on_disk(struct home *home, char why[128])
{
    enum rb_err err = open_log(home, why);
    return err == RB_OK ? open_js(home, why) : err;
}

static enum rb_err open_home(struct home *home, rb_jetstream_open_disk open, void *open_ctx,
                             char why[128])
{
    struct rb_jetstream *jetstream = home->part->jetstream;
    char path[STORE_PATH_BYTES], refused[128] = "";
    (void)snprintf(path, sizeof(path), "%s/%u", jetstream->homes_directory, home->number);
    enum rb_err err = open(open_ctx, path, &home->disk, refused);
    if (err != RB_OK) {
        (void)snprintf(why, 128, "%.100s", refused[0] != '\0' ? refused : rb_err_text(err));
        return err;
    }
    if (refused[0] != '\0' && home->number == 0) {
        rb_log_wrn(jetstream->options.log,
                   "io_uring cannot be used for files (%s): helper threads write them", refused);
    }
    if (home->part->phase != CONVERTS) {
        return open_on_disk(home, why);
    }
    struct rb_keying *keying = home->part->keying;
    err = keying == NULL ? RB_ERR_MEMORY : rb_keying_add(keying, home->number, home->disk);
    if (err != RB_OK) {
        (void)snprintf(why, 128, "JetStream home %u: %s", home->number, rb_err_text(err));
    }
    return err;
}

static bool tell_some(struct rb_chore *chore, uint32_t steps);

enum rb_err rb_jetstream_part_create(struct rb_jetstream *jetstream, struct rb_core *core,
                                     rb_jetstream_open_disk open, void *open_ctx,
                                     struct rb_jetstream_part **ret_part, char why[128])
{
    uint32_t shard = core->options.shard_index, shards = jetstream->options.shard_count;
    uint32_t count =
        shard < jetstream->home_count ? (jetstream->home_count - shard - 1) / shards + 1 : 0;
    struct rb_jetstream_part *part = calloc(1, sizeof(*part) + count * sizeof(part->homes[0]));
    if (part == NULL) {
        (void)snprintf(why, 128, "%s", rb_err_text(RB_ERR_MEMORY));
        return RB_ERR_MEMORY;
    }
    part->jetstream = jetstream;
    part->follows_memory =
        jetstream->options.config->jetstream.max_memory < 0 && !jetstream->options.simulated;
    part->core = core;
    part->phase = rb_jetstream_has_keys(jetstream) ? CONVERTS : RECOVERING;
    part->keying = part->phase == CONVERTS ? rb_keying_create(jetstream, core, count) : NULL;
    part->progress_ns = rb_env_now(core->env) + PROGRESS_FIRST_NS;
    rb_chore_init(&part->tell, "opening JetStream for accounts", tell_some);
    *ret_part = part; /* also after a failure: closed in order with the parts that were opened */
    for (uint32_t i = 0; i < count; i++) {
        struct home *home = &part->homes[part->count++];
        home->part = part;
        home->number = shard + i * shards;
        enum rb_err err = open_home(home, open, open_ctx, why);
        if (err != RB_OK) {
            return err;
        }
        rb_progress_step(jetstream->options.steps);
    }
    return RB_OK;
}

/* The turn */

static void count_step(const struct rb_jetstream_part *part)
{
    if (part->phase != SERVES) {
        rb_progress_step(part->jetstream->options.steps);
    }
}

/* Queries of the free space and retries of failed operations are no progress: a home makes them also while its start is stuck. */
static bool has_done_work(struct rb_disk_op *const *ops, uint32_t count)
{
    bool done = false;
    for (uint32_t i = 0; i < count && !done; i++) {
        done = ops[i]->kind != RB_DISK_SPACE && ops[i]->err == RB_OK;
    }
    return done;
}

static bool complete_all(struct home *home)
{
    struct rb_disk_op **ops;
    bool worked = false;
    for (uint32_t count; (count = rb_disk_poll(home->disk, 0, &ops)) > 0;) {
        if (has_done_work(ops, count)) {
            count_step(home->part);
        }
        rb_js_complete(home->js, ops, count);
        worked = true;
        if (count < RB_DISK_DONE_MAX) {
            break;
        }
    }
    return worked;
}

void rb_jetstream_wake_all(const struct rb_jetstream *jetstream)
{
    const struct rb_jetstream_options *options = &jetstream->options;
    for (uint32_t i = 0; i < options->shard_count; i++) {
        options->wake(options->ctx, i);
    }
}

void rb_jetstream_arrive(const struct rb_jetstream *jetstream, _Atomic uint32_t *count)
{
    if (atomic_fetch_add(count, 1) + 1 == jetstream->options.shard_count) {
        rb_jetstream_wake_all(jetstream);
    }
}

static void open_converted(struct rb_jetstream_part *part)
{
    char why[128];
    for (uint32_t i = 0; i < part->count; i++) {
        part->homes[i].disk = rb_keying_disk(part->keying, i);
        if (open_on_disk(&part->homes[i], why) != RB_OK) {
            part->failed = true;
            rb_jetstream_fail(part->jetstream, why);
            rb_jetstream_wake_all(part->jetstream);
            return;
        }
    }
    part->phase = OPENED;
    part->progress_ns = part->core->now_ns + PROGRESS_FIRST_NS;
    rb_jetstream_arrive(part->jetstream, &part->jetstream->opened_count);
}

/* As without keys, no home takes a turn before all of them exist, unless it is to close. */
static bool homes_wait(const struct rb_jetstream_part *part)
{
    return part->phase < RECOVERING && !part->closing;
}

static bool all_serve(struct rb_jetstream_part *part)
{
    bool serve = true;
    for (uint32_t i = 0; i < part->count; i++) {
        struct rb_js *js = part->homes[i].js;
        serve &= js->ready_to_serve && rb_js_meta_named(js);
        if (js->failed && !part->failed) {
            char why[RB_JETSTREAM_ERROR_MAX];
            (void)snprintf(why, sizeof(why), "home %u: %s", part->homes[i].number, js->failure);
            part->failed = true;
            rb_jetstream_fail(part->jetstream, why);
            rb_jetstream_wake_all(part->jetstream);
        }
    }
    return serve;
}

static void log_progress(struct rb_jetstream_part *part)
{
    char text[256];
    uint64_t now_ns = part->core->now_ns;
    if (now_ns < part->progress_ns) {
        return;
    }
    part->progress_ns = now_ns + PROGRESS_NS;
    for (uint32_t i = 0; i < part->count; i++) {
        struct rb_slice progress = rb_js_progress(part->homes[i].js, text, sizeof(text));
        if (progress.len > 0) {
            rb_log_inf(part->jetstream->options.log, "JetStream home %u: %.*s",
                       part->homes[i].number, RB_S_ARG(progress));
            rb_jetstream_set_progress(part->jetstream, text);
        }
    }
}

/* Recovery also works in slices that need no disk. */
static void count_slices(const struct rb_jetstream_part *part)
{
    for (uint32_t i = 0; i < part->count; i++) {
        if (rb_js_recovery_goes_on(part->homes[i].js)) {
            count_step(part);
        }
    }
}

static bool tell_some(struct rb_chore *chore, uint32_t steps)
{
    struct rb_jetstream_part *part = RB_CONTAINER(chore, struct rb_jetstream_part, tell);
    count_step(part);
    for (; part->home_at < part->count; part->home_at++, part->account_at = 0) {
        /* New interest of a home is told to other shards, which needs room in their mail. */
        struct rb_js *js = part->homes[part->home_at].js;
        if (part->core->mail_tight ||
            (js != NULL && !rb_js_accounts_changed(js, &part->account_at, &steps))) {
            return true;
        }
    }
    if (part->phase == TELLS) { /* SERVES begins in the next turn */
        const struct rb_jetstream_options *const options = &part->jetstream->options;
        options->wake(options->ctx, part->core->options.shard_index);
    }
    return false;
}

static void tell_accounts(struct rb_jetstream_part *part)
{
    struct rb_js_settings settings = rb_jetstream_settings(part->jetstream);
    part->changed = false;
    part->home_at = part->account_at = 0;
    for (uint32_t i = 0; i < part->count; i++) {
        part->homes[i].settings = settings;
        if (part->homes[i].js != NULL) {
            rb_js_meta_reloaded(part->homes[i].js);
        }
    }
    if (tell_some(&part->tell, part->core->chores.slice_steps)) {
        rb_chores_add(&part->core->chores, &part->tell);
    }
}

/* The default limit of streams in memory follows the container's. */
static void follow_memory(struct rb_jetstream_part *part)
{
    const struct rb_budget_pool *const pool = part->core->budget->pool;
    struct rb_jetstream *const jetstream = part->jetstream;
    if (pool != NULL && pool->memory_bytes != part->memory_bytes) {
        pthread_mutex_lock(&jetstream->lock);
        part->memory_bytes = pool->memory_bytes;
        const int64_t max_memory = (int64_t)(part->memory_bytes / 4 * 3);
        jetstream->settings.max_memory = max_memory;
        pthread_mutex_unlock(&jetstream->lock);
        part->changed |= part->count > 0 && part->homes[0].settings.max_memory != max_memory;
    }
}

static void destroy_home(struct home *home)
{
    rb_js_destroy(home->js);
    home->js = NULL;
    atomic_fetch_sub(&home->part->jetstream->open_count, 1);
}

static bool has_streams(const struct rb_js *js)
{
    bool found = false;
    RB_LIST_EACH (const struct rb_js_account, account, &js->accounts.all, link) {
        found |= account->stream_count > 0;
    }
    return found;
}

/* True: all homes that have no shard, and no stream, are gone. */
static bool retire(struct rb_jetstream_part *part)
{
    bool all = true;
    for (uint32_t i = 1; i < part->count; i++) {
        struct home *home = &part->homes[i];
        if (home->js == NULL || has_streams(home->js)) {
            continue;
        }
        rb_js_close(home->js);
        if (rb_js_closed(home->js)) {
            destroy_home(home);
            rb_jetstream_remove_home(part->jetstream, home->number);
        }
        all &= home->js == NULL;
    }
    return all;
}

/* Takes one step; true when the next one may follow at once. */
static bool advance(struct rb_jetstream_part *part)
{
    struct rb_jetstream *jetstream = part->jetstream;
    uint32_t shards = jetstream->options.shard_count;
    switch (part->phase) {
    case CONVERTS:
        if (rb_keying_done(part->keying)) {
            open_converted(part);
        }
        return part->phase == OPENED;
    case OPENED:
        if (atomic_load(&jetstream->opened_count) == shards) {
            part->phase = RECOVERING;
        }
        return false;
    case RECOVERING:
        log_progress(part);
        count_slices(part);
        if (all_serve(part)) {
            take_frames(part);
            part->phase = RECOVERED;
            if (atomic_fetch_add(&jetstream->recovered_count, 1) + 1 == shards) {
                rb_jetstream_count_stored(jetstream);
                rb_jetstream_count_homes(jetstream);
                jetstream->recovered = true;
                rb_jetstream_wake_all(part->jetstream);
            }
        }
        return part->phase == RECOVERED;
    case RECOVERED:
        if (jetstream->recovered) {
            part->phase = RETIRES;
        }
        return part->phase == RETIRES;
    case RETIRES:
        if (retire(part) && !rb_js_takeover_holds(jetstream->takeover)) {
            part->phase = TELLS;
            tell_accounts(part);
        }
        return false;
    case TELLS: /* the calls tell of the streams of other homes */
        if (rb_chore_waits(&part->tell) || rb_js_calls_wait(part->homes[0].js)) {
            return false;
        }
        part->phase = SERVES;
        jetstream->homes->starting_count--;
        rb_jetstream_arrive(jetstream, &jetstream->told_count);
        return false;
    case SERVES:
        break;
    }
    return false;
}

void rb_jetstream_part_begin(struct rb_jetstream_part *part, uint64_t now_ns)
{
    for (uint32_t i = 0; i < part->count; i++) {
        if (part->homes[i].js != NULL) {
            rb_js_begin(part->homes[i].js, now_ns);
        }
    }
}

/* For home 0, which decides whether this server may be a clone. */
static void tell_refusal(struct rb_jetstream_part *part)
{
    char name[RB_MEMBER_TEXT_MAX];
    if (part->takes_frames && !part->closing && part->homes[0].number == 0 &&
        part->jetstream->feed != NULL &&
        rb_members_take_refuser(part->jetstream->options.members, name)) {
        rb_js_meta_refused(part->homes[0].js, rb_slice_text(name));
    }
}

bool rb_jetstream_part_turn(struct rb_jetstream_part *part)
{
    bool worked = part->phase == CONVERTS && part->keying != NULL && rb_keying_turn(part->keying);
    if (worked) {
        count_step(part);
    }
    while (homes_wait(part) && !part->failed && advance(part)) {
    }
    if (homes_wait(part)) {
        return worked;
    }
    for (uint32_t i = 0; i < part->count; i++) {
        if (part->homes[i].js != NULL) {
            worked |= complete_all(&part->homes[i]);
        }
    }
    tell_refusal(part);
    if (part->follows_memory) {
        follow_memory(part);
    }
    if (part->changed && part->phase == SERVES && !part->closing) {
        tell_accounts(part);
    }
    for (uint32_t i = 0; i < part->count; i++) {
        if (part->homes[i].js != NULL) {
            worked |= rb_js_turn(part->homes[i].js);
        }
    }
    if (part->phase != SERVES && !part->closing && !part->failed) {
        while (advance(part)) {
        }
    }
    return worked;
}

uint64_t rb_jetstream_part_due(struct rb_jetstream_part *part)
{
    uint64_t due = part->phase == RECOVERING && !part->failed ? part->progress_ns : UINT64_MAX;
    for (uint32_t i = 0; i < part->count && !homes_wait(part); i++) {
        uint64_t next = part->homes[i].js == NULL ? UINT64_MAX : rb_js_due(part->homes[i].js);
        due = next < due ? next : due;
    }
    return due;
}

void rb_jetstream_part_account(struct rb_jetstream_part *part, struct rb_account *account)
{
    for (uint32_t i = 0; i < part->count && part->phase >= TELLS && !part->closing; i++) {
        if (part->homes[i].js != NULL) {
            rb_js_account_changed(part->homes[i].js, account);
        }
    }
}

void rb_jetstream_part_rebind(struct rb_jetstream_part *part)
{
    for (uint32_t i = 0; i < part->count; i++) {
        if (part->homes[i].js != NULL) {
            rb_js_rebind(part->homes[i].js);
        }
    }
    rb_jetstream_part_changed(part);
}

void rb_jetstream_part_changed(struct rb_jetstream_part *part)
{
    part->changed = true;
}

bool rb_jetstream_part_trim(struct rb_jetstream_part *part, uint32_t steps)
{
    struct rb_js *js;
    for (uint32_t i = 0; (js = rb_jetstream_part_js(part, i)) != NULL; i++) {
        if (rb_js_pools_trim(&js->pools, steps) ||
            (js->peers != NULL && rb_js_peers_trim(js->peers, steps))) {
            return true;
        }
        rb_msgstore_home_trim(js->store_home);
    }
    return false;
}

void rb_jetstream_part_interest(struct rb_jetstream_part *part, struct rb_account *account,
                                struct rb_slice subject)
{
    for (uint32_t i = 0; i < part->count; i++) {
        if (part->homes[i].js != NULL) {
            rb_js_interest(part->homes[i].js, account, subject);
        }
    }
}

/* End */

void rb_jetstream_part_close(struct rb_jetstream_part *part)
{
    if (part->closing) {
        return;
    }
    part->closing = true;
    rb_chore_cancel(&part->tell);
    rb_keying_stop(part->keying);
    for (uint32_t i = 0; i < part->count; i++) {
        if (part->homes[i].js != NULL) {
            rb_js_close(part->homes[i].js);
        }
    }
}

bool rb_jetstream_part_closed(const struct rb_jetstream_part *part)
{
    bool closed = part->closing && rb_keying_idle(part->keying);
    for (uint32_t i = 0; i < part->count; i++) {
        closed &= part->homes[i].js == NULL || rb_js_closed(part->homes[i].js);
    }
    return closed;
}

uint64_t rb_jetstream_part_progress_ns(const struct rb_jetstream_part *part)
{
    uint64_t latest_ns = 0;
    for (uint32_t i = 0; i < part->count; i++) {
        uint64_t ns = part->homes[i].js == NULL ? 0 : rb_js_close_progress_ns(part->homes[i].js);
        latest_ns = ns > latest_ns ? ns : latest_ns;
    }
    return latest_ns;
}

void rb_jetstream_part_forget_disk_ops(struct rb_jetstream_part *part)
{
    rb_keying_forget(part->keying);
}

void rb_jetstream_part_destroy_homes(struct rb_jetstream_part *part)
{
    take_no_frames(part);
    rb_chore_cancel(&part->tell); /* a simulated crash comes here without a close */
    rb_jetstream_part_forget_disk_ops(part);
    for (uint32_t i = 0; i < part->count; i++) {
        if (part->homes[i].js != NULL) {
            destroy_home(&part->homes[i]);
        }
    }
}

void rb_jetstream_part_destroy(struct rb_jetstream_part *part)
{
    rb_jetstream_part_destroy_homes(part);
    rb_keying_destroy(part->keying);
    free(part);
}

bool rb_jetstream_part_settled(const struct rb_jetstream_part *part)
{
    return rb_jetstream_ready(part->jetstream);
}

struct rb_js *rb_jetstream_part_js(const struct rb_jetstream_part *part, uint32_t index)
{
    for (uint32_t i = 0; i < part->count; i++) {
        if (part->homes[i].js != NULL && index-- == 0) {
            return part->homes[i].js;
        }
    }
    return NULL;
}
