/* jetstream_inspect.c - recovers a store as a start does, on disks that keep all writes away from it.
 *
 *   each home: shadow disk --> its key --> log and streams are recovered --> visit() --> closed
 *
 * 1. A home goes no further than recovery (rb_js_homes_options.inspects): nothing expires, moves or is
 *    compacted, and no source runs.
 * 2. One home is open at a time, with small caches, so memory does not follow the size of the store.
 * 3. A shared lock keeps servers away meanwhile.
 */
#include "server/jetstream/jetstream_inspect.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <unistd.h>

#include "core/client/client.h"
#include "js/home/home.h"
#include "js/takeover/takeover.h"
#include "server/jetstream/jetstream_bucket.h"
#include "server/jetstream/jetstream_inside.h"
#include "storage/crypt/convert.h"
#include "storage/crypt/crypt.h"
#include "storage/disk/shadow.h"
#include "storage/log/wal.h"

#define CACHE_BYTES (8u << 20)
#define INDEX_BYTES (32u << 20)
#define LOG_FILE_BYTES (4u << 20) /* the smallest that a server makes */
#define INSPECT_PROGRESS_NS UINT64_C(1000000000)

#define INSPECT_PATH_BYTES (PATH_MAX + 48)

struct rb_inspection {
    const struct rb_inspection_options *options;
    char *error;
    char homes_directory[PATH_MAX + 8];
    struct rb_env env;
    struct rb_budget budget;
    struct rb_core core;
    struct rb_core_rooms rooms;
    struct rb_account_table accounts;
    _Atomic uint64_t next_cid;
    _Atomic int64_t conn_count;
    struct rb_js_settings settings;
    struct rb_js_shared shared;
    struct rb_seal_keys keys;
    uint64_t progress_ns;
    /* of the home that is open */
    uint32_t home;
    struct rb_disk *shadow, *crypt;
    struct rb_js_homes *homes;
    struct rb_js *js;
};

__attribute__((format(printf, 2, 3))) static bool fail_inspection(struct rb_inspection *in,
                                                                  const char *format, ...)
{
    va_list args;
    va_start(args, format);
    if (in->error[0] == '\0') {
        (void)vsnprintf(in->error, RB_JETSTREAM_ERROR_MAX, format, args);
    }
    va_end(args);
    return false;
}

static bool exists(const char *directory, const char *name)
{
    char path[INSPECT_PATH_BYTES + NAME_MAX];
    (void)snprintf(path, sizeof(path), "%s/%s", directory, name);
    return access(path, F_OK) == 0;
}

static bool is_home(const char *homes, uint32_t home)
{
    char name[24];
    (void)snprintf(name, sizeof(name), "%u", home);
    return exists(homes, name) && !rb_js_takeover_is_account(homes, name);
}

bool rb_inspection_find(const char *given, char out[PATH_MAX], bool *ret_foreign)
{
    (void)snprintf(out, PATH_MAX, "%s%s", given, exists(given, "jetstream") ? "/jetstream" : "");
    DIR *const directory = rb_shadow_open_directory(AT_FDCWD, out);
    bool own = exists(out, ".homes"), any_foreign = false;
    for (const struct dirent *entry; directory != NULL && (entry = readdir(directory)) != NULL;) {
        const char *const name = entry->d_name;
        const bool number = name[strspn(name, "0123456789")] == '\0';
        const bool foreign = ((number && !own) || ret_foreign != NULL) && name[0] != '.' &&
                             rb_js_takeover_is_account(out, name);
        any_foreign |= foreign;
        own |= number && !foreign;
    }
    if (directory != NULL) {
        (void)closedir(directory);
    }
    if (ret_foreign != NULL) {
        *ret_foreign = any_foreign;
    }
    return own || (!any_foreign && exists(out, "lock"));
}

/* ---- a core without clients ---- */

static void no_msg(void *ctx, uint32_t shard, uint32_t account, const struct rb_msg *msg,
                   const struct rb_slice *queues, uint32_t queue_count)
{
}

static void no_interest(void *ctx, uint64_t shards, uint32_t account,
                        const struct rb_interest_notice *notice)
{
}

static void no_wake(void *ctx, uint32_t shard)
{
}

static bool no_limits(void *ctx, uint32_t account, struct rb_js_limits ret_limits[1 + RB_JS_TIERS])
{
    return false;
}

/* With the global account alone. NULL: no memory. */
static struct rb_core_settings *make_settings(void)
{
    struct rb_arena *arena;
    struct rb_policy *policy;
    if (rb_policy_create(&policy) != RB_OK) {
        return NULL;
    }
    struct rb_policy_account *const global = rb_arena_take(policy->arena, sizeof(*global));
    if (global != NULL) {
        global->name = RB_S("$G");
        policy->accounts = global;
        policy->account_count = 1;
    }
    if (global == NULL || rb_policy_seal(policy) != RB_OK ||
        rb_arena_create(sizeof(struct rb_core_settings), &arena) != RB_OK) {
        rb_policy_release(policy);
        return NULL;
    }
    struct rb_core_settings *const settings = rb_arena_take(arena, sizeof(*settings));
    if (settings == NULL) {
        rb_arena_destroy(arena);
        rb_policy_release(policy);
        return NULL;
    }
    settings->ref_count = 1;
    settings->arena = arena;
    settings->policy = policy;
    settings->options.shard_count = 1;
    return settings;
}

static bool init_core(struct rb_inspection *in)
{
    struct rb_core *const core = &in->core;
    core->shards = (struct rb_core_shards){ .msg = no_msg, .interest = no_interest };
    core->env = &in->env;
    core->log = in->options->report;
    core->budget = &in->budget;
    core->next_cid = &in->next_cid;
    core->conn_count = &in->conn_count;
    core->account_table = &in->accounts;
    core->settings = make_settings();
    return (core->settings != NULL &&
            rb_account_table_add_all(&in->accounts, core->settings->policy) == RB_OK &&
            rb_core_init(core, &in->rooms) == RB_OK) ||
           fail_inspection(in, "%s", rb_err_text(RB_ERR_MEMORY));
}

/* ---- the turn ---- */

static struct rb_disk *disk_of(const struct rb_inspection *in)
{
    return in->crypt != NULL ? in->crypt : in->shadow;
}

static bool disk_works(struct rb_inspection *in)
{
    const char *const failure = rb_shadow_disk_failure(in->shadow);
    return failure[0] == '\0' || fail_inspection(in, "home %u: %s", in->home, failure);
}

static void turn(struct rb_inspection *in)
{
    struct rb_disk_op **ops;
    in->core.now_ns = rb_env_now(&in->env);
    rb_js_begin(in->js, in->core.now_ns);
    const uint32_t count = rb_disk_poll(disk_of(in), 0, &ops);
    rb_js_complete(in->js, ops, count);
    (void)rb_js_turn(in->js);
    (void)rb_chores_run(&in->core.chores, &in->env, &in->core.laps);
}

static bool progress_is_due(struct rb_inspection *in)
{
    const bool due = in->core.now_ns >= in->progress_ns;
    in->progress_ns = due ? in->core.now_ns + INSPECT_PROGRESS_NS : in->progress_ns;
    return due;
}

bool rb_inspection_turn(struct rb_inspection *in, const struct rb_js_stream *stream, uint64_t seq)
{
    turn(in);
    if (seq > 0 && progress_is_due(in)) {
        struct rb_msgstore_state state;
        rb_msgstore_state(stream->store, &state);
        rb_log_inf(in->options->progress,
                   "home %u: stream '%.*s > %.*s': message %" PRIu64 " of %" PRIu64, in->home,
                   RB_S_ARG(stream->account->ledger->name), RB_S_ARG(stream->name), seq,
                   state.last_seq);
    }
    struct rb_bucket_status status = { 0 };
    if (in->settings.bucket != NULL) {
        rb_bucket_status(in->settings.bucket, &status);
    }
    return disk_works(in) && (status.failing_ns < RB_BUCKET_TRY_NS / 2 ||
                              fail_inspection(in, "object_storage: %s", status.why));
}

/* ---- one home ---- */

/* A store that the server was converting has plain files beside encrypted ones, or files of two keys. */
static bool finish_conversion(struct rb_inspection *in)
{
    const struct rb_convert_options options = {
        .plain = in->shadow, .crypt = in->crypt, .keys = &in->keys, .env = &in->env
    };
    struct rb_convert *convert;
    if (rb_convert_create(&options, &convert) != RB_OK) {
        return fail_inspection(in, "%s", rb_err_text(RB_ERR_MEMORY));
    }
    rb_log_inf(in->options->progress,
               "home %u: its encryption was being changed: that ends in the temporary file",
               in->home);
    const struct rb_convert_status *const status = rb_convert_status(convert);
    while (status->state < RB_CONVERT_DONE) {
        (void)rb_convert_turn(convert);
        if (status->state == RB_CONVERT_SURVEYED) {
            rb_convert_begin(convert);
        }
    }
    const bool done = disk_works(in) && (status->state == RB_CONVERT_DONE ||
                                         fail_inspection(in, "home %u: %s", in->home, status->why));
    rb_convert_destroy(convert);
    return done;
}

static bool open_disk(struct rb_inspection *in)
{
    char path[INSPECT_PATH_BYTES], why[128], label[24];
    _Alignas(RB_DISK_ALIGN) uint8_t mark[RB_DISK_ALIGN];
    uint64_t mark_bytes = 0;
    struct rb_seal_header header;
    (void)snprintf(path, sizeof(path), "%s/%u", in->homes_directory, in->home);
    (void)snprintf(label, sizeof(label), "home %u", in->home);
    if (rb_shadow_disk_create(path, in->options->scratch, &in->shadow, why) != RB_OK) {
        return fail_inspection(in, "%s: %s", label, why);
    }
    if (rb_disk_read_now(in->shadow, RB_CONVERT_MARK, 0, mark, sizeof(mark), &mark_bytes) ==
        RB_ERR_MISSING) {
        return true;
    }
    if (!in->keys.given[RB_SEAL_KEY]) {
        return fail_inspection(in,
                               "the store is encrypted: give the server's configuration with -c");
    }
    const enum rb_seal_found found =
        rb_seal_header_find(&in->keys, rb_slice_of(mark, (size_t)mark_bytes), &header);
    const char *const refusal = rb_convert_refusal(&in->keys, found);
    const struct rb_crypt_disk_options crypt = { .inner = in->shadow,
                                                 .keys = &in->keys,
                                                 .env = &in->env,
                                                 .log = in->options->report,
                                                 .label = label };
    if (refusal != NULL || rb_crypt_disk_create(&crypt, &in->crypt) != RB_OK) {
        return fail_inspection(in, "%s", refusal != NULL ? refusal : rb_err_text(RB_ERR_MEMORY));
    }
    return disk_works(in) && (found == RB_SEAL_HEADER || finish_conversion(in));
}

static bool open_inspected(struct rb_inspection *in)
{
    const struct rb_js_homes_options homes = { .shard_count = 1,
                                               .home_count = 1,
                                               .inspects = true };
    const struct rb_wal_options log = { .disk = disk_of(in),
                                        .budget = &in->budget,
                                        .env = &in->env,
                                        .directory = "log",
                                        .file_bytes = LOG_FILE_BYTES,
                                        .files_max = RB_WAL_FILES_MAX };
    struct rb_js_options options = { .core = &in->core,
                                     .settings = &in->settings,
                                     .shared = &in->shared,
                                     .disk = log.disk,
                                     .limits = no_limits };
    enum rb_err err = rb_js_homes_create(&homes, &in->homes);
    options.homes = in->homes;
    err = err == RB_OK ? rb_wal_create(&log, &options.log) : err;
    err = err == RB_OK ? rb_js_create(&options, &in->js) : err;
    return err == RB_OK || fail_inspection(in, "home %u: %s", in->home, rb_err_text(err));
}

/* A home whose log cannot be opened is a finding: the others are still read. */
static bool recover(struct rb_inspection *in)
{
    char text[RB_JETSTREAM_PROGRESS_MAX];
    while (!rb_js_inspected(in->js) && !in->js->failed && disk_works(in)) {
        turn(in);
        if (progress_is_due(in)) {
            const struct rb_slice progress = rb_js_progress(in->js, text, sizeof(text));
            rb_log_inf(in->options->progress, "home %u: %.*s", in->home, RB_S_ARG(progress));
        }
    }
    if (in->js->failed && disk_works(in)) {
        rb_log_err(in->options->report, "home %u is left out: %s", in->home, in->js->failure);
    }
    return disk_works(in);
}

static bool visit_all(struct rb_inspection *in)
{
    RB_LIST_EACH (struct rb_js_account, account, &in->js->accounts.all, link) {
        RB_LIST_EACH (struct rb_js_stream, stream, &account->streams, link) {
            if (stream->store == NULL || !rb_msgstore_is_open(stream->store)) {
                continue; /* it is offline, as the report has said */
            }
            if (!in->options->visit(in->options->ctx, in, stream, in->error) ||
                !rb_inspection_turn(in, stream, 0)) {
                return false;
            }
        }
    }
    return true;
}

static void close_home(struct rb_inspection *in)
{
    if (in->js != NULL) {
        rb_js_close(in->js);
        while (!rb_js_closed(in->js)) {
            turn(in);
        }
        rb_js_destroy(in->js);
    }
    rb_js_homes_destroy(in->homes);
    if (in->crypt != NULL) {
        rb_disk_destroy(in->crypt);
    }
    if (in->shadow != NULL) {
        rb_disk_destroy(in->shadow);
    }
    in->js = NULL;
    in->homes = NULL;
    in->crypt = in->shadow = NULL;
}

static bool inspect_homes(struct rb_inspection *in, int lock_fd)
{
    const uint64_t missing =
        rb_jetstream_missing_homes(in->options->directory, in->homes_directory, lock_fd);
    bool good = true;
    for (in->home = 0; in->home < RB_SHARDS_MAX && good; in->home++) {
        if ((missing >> in->home & 1) != 0) {
            rb_log_err(in->options->report, "the log of home %u is missing, or was at a start",
                       in->home);
        }
        if (is_home(in->homes_directory, in->home)) {
            rb_log_inf(in->options->progress, "home %u: reading the log", in->home);
            in->progress_ns = rb_env_now(&in->env) + INSPECT_PROGRESS_NS;
            good = open_disk(in) && open_inspected(in) && recover(in) &&
                   (in->js->failed || visit_all(in));
            close_home(in);
        }
    }
    return good;
}

/* ---- the store ---- */

/* Files are read with either key. A store that is being decrypted has only the former one. */
static bool take_keys(struct rb_inspection *in)
{
    const struct rb_config_jetstream *const config = &in->options->config->jetstream;
    const char *const key = config->key[0] != '\0' ? config->key : config->prev_key;
    return key[0] == '\0' ||
           rb_seal_keys_init(&in->keys, rb_slice_text(key), rb_slice_text(config->prev_key),
                             rb_seal_faster_cipher()) == RB_OK ||
           fail_inspection(in, "OpenSSL does not offer the cipher");
}

/* Invariant 3. *ret_fd stays -1 in a copy that has no lock file. */
static bool lock_inspected(struct rb_inspection *in, int *ret_fd)
{
    char path[INSPECT_PATH_BYTES];
    (void)snprintf(path, sizeof(path), "%s/lock", in->options->directory);
    *ret_fd = rb_shadow_open(AT_FDCWD, path, 0);
    if (*ret_fd < 0 ? errno == ENOENT : flock(*ret_fd, LOCK_SH | LOCK_NB) == 0) {
        return true;
    }
    return errno == EWOULDBLOCK
               ? fail_inspection(in,
                                 "storage directory \"%s\" is in use by a server: stop it first",
                                 in->options->directory)
               : fail_inspection(in, "%s: %s", path, strerror(errno));
}

bool rb_inspection_run(const struct rb_inspection_options *options,
                       char error[RB_JETSTREAM_ERROR_MAX])
{
    struct rb_inspection *const in = calloc(1, sizeof(*in));
    int lock_fd = -1;
    if (in == NULL) {
        (void)snprintf(error, RB_JETSTREAM_ERROR_MAX, "%s", rb_err_text(RB_ERR_MEMORY));
        return false;
    }
    error[0] = '\0';
    in->options = options;
    in->error = error;
    in->settings = (struct rb_js_settings){ .max_memory = -1,
                                            .max_storage = -1,
                                            .version = RB_S(RB_NATS_VERSION),
                                            .cache_bytes = CACHE_BYTES,
                                            .index_bytes = INDEX_BYTES };
    (void)snprintf(in->homes_directory, sizeof(in->homes_directory), "%s%s", options->directory,
                   exists(options->directory, ".homes") ? "/.homes" : "");
    rb_env_init_system(&in->env);
    rb_account_table_init(&in->accounts);
    const struct rb_jetstream_bucket_options bucket = { .config = options->config,
                                                        .log = options->progress,
                                                        .wake = no_wake };
    bool good = lock_inspected(in, &lock_fd) && take_keys(in) &&
                (!options->reads_bucket ||
                 rb_jetstream_open_bucket(&bucket, &in->settings.bucket, error) == RB_OK) &&
                init_core(in);
    if (good) {
        good = inspect_homes(in, lock_fd);
        rb_core_deinit(&in->core);
    }
    rb_s3_destroy(in->settings.bucket);
    rb_account_table_deinit(&in->accounts);
    rb_seal_keys_deinit(&in->keys);
    if (lock_fd >= 0) {
        (void)close(lock_fd);
    }
    free(in);
    return good;
}
