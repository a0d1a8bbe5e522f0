/* jetstream_store.c - the store directory, its lock, and the sizes of the server. */
#include <ctype.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <libgen.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/files.h"
#include "base/machine.h"
#include "base/number.h"
#include "js/meta/meta.h"
#include "js/takeover/takeover.h"
#include "ringbus/bounds.h"
#include "ringbus/check.h"
#include "server/jetstream/jetstream_bucket.h"
#include "server/jetstream/jetstream_inside.h"
#include "server/jetstream/jetstream_keys.h"
#include "server/text/text.h"

#define DIRECTORY_MODE 0750
#define LOCK_MODE 0640

#define CACHE_BYTES_MIN (UINT64_C(8) << 20)
#define CACHE_BYTES_MAX (UINT64_C(64) << 20)

__attribute__((format(printf, 3, 4))) static enum rb_err refuse(char *error, enum rb_err err,
                                                                const char *format, ...)
{
    va_list args;
    va_start(args, format);
    (void)vsnprintf(error, RB_JETSTREAM_ERROR_MAX, format, args);
    va_end(args);
    return err;
}

/* Directories */

/* mkdir() of the first `len` bytes of `path` was denied. True, with `error`: the user may not even enter the directory
 * above, so that the store may well exist. */
static bool refuse_access(const char *path, size_t len, char *error)
{
    char above[PATH_MAX];
    struct stat found;
    (void)snprintf(above, sizeof(above), "%.*s", (int)len, path);
    const char *const name = dirname(above);
    const bool closed = stat(name, &found) == 0 && faccessat(AT_FDCWD, name, X_OK, AT_EACCESS) != 0;
    if (closed) {
        (void)refuse(error, RB_ERR_IO,
                     "cannot enter \"%.300s\": permission denied; it belongs to uid %u, and this "
                     "server runs as uid %u",
                     name, (unsigned)found.st_uid, (unsigned)geteuid());
    }
    errno = EACCES;
    return closed;
}

static enum rb_err make_directories(const char *path, char *error)
{
    struct stat found;
    size_t len;
    if (!rb_folders_make(path, DIRECTORY_MODE, &len)) {
        if (errno == EACCES && refuse_access(path, len, error)) {
            return RB_ERR_IO;
        }
        return refuse(error, RB_ERR_IO, "could not create storage directory - mkdir %.*s: %s",
                      (int)len, path, strerror(errno));
    }
    if (stat(path, &found) != 0 || !S_ISDIR(found.st_mode)) {
        return refuse(error, RB_ERR_IO, "storage directory is not a directory");
    }
    return RB_OK;
}

static void name_directory(const char *store_dir, size_t len, char out[DIRECTORY_BYTES])
{
    while (len > 1 && store_dir[len - 1] == '/') {
        len--;
    }
    (void)snprintf(out, DIRECTORY_BYTES, "%.*s/jetstream", (int)len, store_dir);
}

/* The directory of a systemd service, or else the user's by the XDG Base Directory Specification, which ignores
 * relative paths. False: there is neither. */
static bool name_state_directory(char out[DIRECTORY_BYTES])
{
    const char *const service = getenv("STATE_DIRECTORY"), *const state = getenv("XDG_STATE_HOME");
    const char *const home = getenv("HOME");
    if (service != NULL && service[0] == '/') {
        name_directory(service, strcspn(service, ":"), out);
        return true;
    }
    if (state != NULL && state[0] == '/') {
        return snprintf(out, DIRECTORY_BYTES, "%s/ringbus/jetstream", state) < DIRECTORY_BYTES;
    }
    /* A user without a home has "/nonexistent", or in a container "/". */
    return home != NULL && home[0] == '/' && home[1] != '\0' && access(home, F_OK) == 0 &&
           snprintf(out, DIRECTORY_BYTES, "%s/.local/state/ringbus/jetstream", home) <
               DIRECTORY_BYTES;
}

/* A cleaner may have left the directory without its files. */
static bool is_usable_store(const char *path)
{
    DIR *const directory = access(path, W_OK) == 0 ? opendir(path) : NULL;
    bool found = false;
    if (directory != NULL) {
        for (struct dirent *entry; !found && (entry = readdir(directory)) != NULL;) {
            found = strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0;
        }
        (void)closedir(directory);
    }
    return found;
}

/* A new store never begins in the temporary directory, which a reboot may empty. But a store that nats-server or an
 * earlier release has left there stays in use. False: there is no place. */
static bool find_default(struct rb_log *log, char out[DIRECTORY_BYTES])
{
    const char *const tmp = getenv("TMPDIR");
    char temporary[DIRECTORY_BYTES];
    (void)snprintf(temporary, sizeof(temporary), "%s/nats/jetstream",
                   tmp == NULL || tmp[0] == '\0' ? "/tmp" : tmp);
    const bool has_state = name_state_directory(out);
    if (!is_usable_store(temporary)) {
        return has_state;
    }
    if (has_state && access(out, F_OK) == 0) {
        rb_log_wrn(log,
                   "The store \"%s\" is not used, because \"%s\" exists; choose one with store_dir",
                   temporary, out);
        return true;
    }
    if (has_state) {
        rb_log_wrn(log, "To keep the streams, stop the server and move \"%s\" to \"%s\"", temporary,
                   out);
    }
    memcpy(out, temporary, sizeof(temporary));
    rb_log_wrn(log, "Temporary storage directory used, data could be lost on system reboot, or "
                    "when the service or container stops");
    return true;
}

static enum rb_err set_directory(struct rb_jetstream *jetstream, char *error)
{
    const char *const given = jetstream->options.config->jetstream.store_dir;
    if (given[0] != '\0') {
        name_directory(given, strlen(given), jetstream->directory);
        return make_directories(jetstream->directory, error);
    }
    if (!find_default(jetstream->options.log, jetstream->directory)) {
        return refuse(error, RB_ERR_INVALID,
                      "no directory for the store: set store_dir (-sd), or $XDG_STATE_HOME or "
                      "$HOME to a directory that lasts");
    }
    const enum rb_err err = make_directories(jetstream->directory, error);
    if (err != RB_OK) {
        const size_t len = strlen(error);
        (void)snprintf(error + len, RB_JETSTREAM_ERROR_MAX - len,
                       "; set store_dir (-sd) to another directory");
    }
    return err;
}

static enum rb_err take_lock(struct rb_jetstream *jetstream, int flags, char *error)
{
    char path[sizeof(jetstream->directory) + 8];
    (void)snprintf(path, sizeof(path), "%s/lock", jetstream->directory);
    jetstream->lock_fd = open(path, O_RDWR | O_CLOEXEC | flags, LOCK_MODE);
    if (jetstream->lock_fd < 0 && errno == EISDIR) { /* an account of nats-server has that name */
        jetstream->lock_fd = open(path, O_RDONLY | O_CLOEXEC);
    }
    if (jetstream->lock_fd < 0) {
        return errno == ENOENT && flags == 0
                   ? RB_OK
                   : refuse(error, RB_ERR_IO, "open %s: %s", path, strerror(errno));
    }
    if (flock(jetstream->lock_fd, LOCK_EX | LOCK_NB) != 0) {
        return errno == EWOULDBLOCK
                   ? refuse(error, RB_ERR_IN_USE,
                            "storage directory \"%s\" is in use by another server; "
                            "choose another with -sd or store_dir",
                            jetstream->directory)
                   : refuse(error, RB_ERR_IO, "flock %s: %s", path, strerror(errno));
    }
    return RB_OK;
}

/* Returns the number that `name` consists of; -1: it is not one. */
static int home_number(const char *name)
{
    int number = 0;
    for (const char *at = name; *at != '\0'; at++) {
        if (!isdigit((unsigned char)*at) || (at == name + 1 && name[0] == '0') ||
            number > RB_SHARDS_MAX) {
            return -1;
        }
        number = number * 10 + (*at - '0');
    }
    return name[0] == '\0' || number >= RB_SHARDS_MAX ? -1 : number;
}

struct store_listing {
    uint32_t home_count;
    bool clashes;               /* nats-server has an account that is named like a home */
    char foreign[NAME_MAX + 1]; /* a name that ringbus did not write; empty: none */
};

static enum rb_err list_homes(const char *path, struct store_listing *ret_listing, char *error)
{
    DIR *directory = opendir(path);
    if (directory == NULL) {
        return refuse(error, RB_ERR_IO, "open %s: %s", path, strerror(errno));
    }
    *ret_listing = (struct store_listing){ 0 };
    for (struct dirent *entry; (entry = readdir(directory)) != NULL;) {
        int number = home_number(entry->d_name);
        if (number >= 0 && rb_js_takeover_is_account(path, entry->d_name)) {
            ret_listing->clashes = true;
        } else if (number >= (int)ret_listing->home_count) {
            ret_listing->home_count = (uint32_t)number + 1;
        } else if (number < 0 && entry->d_name[0] != '.' && strcmp(entry->d_name, "lock") != 0 &&
                   strncmp(entry->d_name, RB_JS_MISSING_HOME, strlen(RB_JS_MISSING_HOME)) != 0) {
            (void)snprintf(ret_listing->foreign, sizeof(ret_listing->foreign), "%s", entry->d_name);
        }
    }
    (void)closedir(directory);
    return RB_OK;
}

/* As many as shards, and more when an earlier server had more shards. Homes that would share a directory with an
 * account of nats-server are in ".homes" instead, for good. */
static enum rb_err find_homes(struct rb_jetstream *jetstream, char *error)
{
    struct store_listing listing = { 0 };
    char *homes = jetstream->homes_directory;
    (void)snprintf(homes, sizeof(jetstream->homes_directory), "%s/.homes", jetstream->directory);
    const bool apart = access(homes, F_OK) == 0;
    enum rb_err err = list_homes(apart ? homes : jetstream->directory, &listing, error);
    if (!apart && (!listing.clashes || listing.home_count > 0)) {
        homes[strlen(jetstream->directory)] = '\0';
    }
    err = err == RB_OK ? rb_jetstream_find_foreign(jetstream, listing.home_count, error) : err;
    uint32_t shards = jetstream->options.shard_count;
    jetstream->home_count = listing.home_count > shards ? listing.home_count : shards;
    if (err == RB_OK && listing.foreign[0] != '\0' && jetstream->takeover == NULL) {
        rb_log_wrn(
            jetstream->options.log,
            "ignored \"%s\" in the storage directory, which ringbus did not write, and which "
            "has no stream of nats-server",
            listing.foreign);
    }
    return err;
}

static int remove_entry(const char *path, const struct stat *found, int kind, struct FTW *walk)
{
    return remove(path);
}

bool rb_jetstream_remove_tree(const char *path)
{
    return nftw(path, remove_entry, 4, FTW_DEPTH | FTW_PHYS) == 0;
}

void rb_jetstream_remove_temporary(const struct rb_jetstream *jetstream, uint32_t shard)
{
    char path[DIRECTORY_BYTES + 40];
    if (jetstream != NULL && jetstream->options.config->jetstream.temporary) {
        (void)snprintf(path, sizeof(path), "%s/%u", jetstream->homes_directory, shard);
        (void)rb_jetstream_remove_tree(path);
    }
}

/* The directory loses its name first: a part of a log would look like damage. */
void rb_jetstream_remove_home(const struct rb_jetstream *jetstream, uint32_t home)
{
    char path[DIRECTORY_BYTES + 40], streams[sizeof(path)], aside[sizeof(path)];
    if (jetstream->options.simulated) {
        return;
    }
    (void)snprintf(path, sizeof(path), "%s/%u", jetstream->homes_directory, home);
    (void)snprintf(streams, sizeof(streams), "%s/%u/streams", jetstream->homes_directory, home);
    (void)snprintf(aside, sizeof(aside), "%s/.retired-%u", jetstream->directory, home);
    (void)rb_jetstream_remove_tree(aside); /* what a crash has left */
    if (rmdir(streams) != 0 || rename(path, aside) != 0 || !rb_jetstream_remove_tree(aside)) {
        rb_log_wrn(jetstream->options.log,
                   "JetStream: \"%s\" is of no shard, and cannot be removed: %s", path,
                   strerror(errno));
    }
}

static enum rb_err open_store(struct rb_jetstream *jetstream, char *error)
{
    if (jetstream->options.simulated) {
        const struct rb_jetstream_options *options = &jetstream->options;
        jetstream->home_count = options->simulated_homes > options->shard_count
                                    ? options->simulated_homes
                                    : options->shard_count;
        return RB_OK;
    }
    enum rb_err err = set_directory(jetstream, error);
    /* A start that a store of nats-server stops makes no file, not even the lock. */
    err = err == RB_OK ? take_lock(jetstream, 0, error) : err;
    err = err == RB_OK ? find_homes(jetstream, error) : err;
    err = err == RB_OK && jetstream->lock_fd < 0 ? take_lock(jetstream, O_CREAT, error) : err;
    return err == RB_OK ? make_directories(jetstream->homes_directory, error) : err;
}

/* Sizes */

static int64_t memory_of_machine(void)
{
    return (int64_t)(rb_machine_memory("") / 4 * 3);
}

static void set_limits(struct rb_jetstream *jetstream, const struct rb_config_jetstream *config)
{
    struct rb_js_settings *const settings = &jetstream->settings;
    settings->acks_name_domain = config->acks_name_domain;
    settings->max_ack_pending = config->max_ack_pending;
    settings->max_request_batch = config->max_request_batch;
    settings->default_max_consumers = config->default_max_consumers;
    settings->duplicate_window = config->duplicate_window_ns;
    settings->batch_inflight_per_stream =
        config->batch_inflight_per_stream > 0 ? (uint32_t)config->batch_inflight_per_stream : 0;
    settings->batch_inflight_total =
        config->batch_inflight_total > 0 ? (uint32_t)config->batch_inflight_total : 0;
    settings->batch_msgs = config->batch_msgs > 0 && config->batch_msgs < RB_JS_BATCH_MSGS_MAX
                               ? (uint32_t)config->batch_msgs
                               : 0;
    settings->batch_timeout_ns =
        config->batch_timeout_ns > 0 ? (uint64_t)config->batch_timeout_ns : 0;
    settings->requests_max =
        config->request_queue_limit > 0 && config->request_queue_limit <= UINT32_MAX
            ? (uint32_t)config->request_queue_limit
            : 0;
    settings->queries_max = config->info_queue_limit > 0 && config->info_queue_limit <= UINT32_MAX
                                ? (uint32_t)config->info_queue_limit
                                : 0;
    settings->replicas_max = config->max_ha_assets > 0 && config->max_ha_assets <= UINT32_MAX
                                 ? (uint32_t)config->max_ha_assets
                                 : 0;
    settings->max_memory = config->max_memory >= 0 ? config->max_memory : settings->max_memory;
    if (config->max_storage >= 0) {
        settings->max_storage = config->max_storage;
        settings->safe_storage = 0;
        jetstream->counts_disk = false;
    }
}

static void set_settings(struct rb_jetstream *jetstream)
{
    const struct rb_config_jetstream *config = &jetstream->options.config->jetstream;
    const struct rb_config_bucket *const bucket = jetstream->options.config->lists->bucket;
    const struct rb_jetstream_simulated_bucket simulated = jetstream->options.simulated_bucket;
    uint32_t shards = jetstream->options.shard_count;
    rb_assert(shards > 0);
    uint64_t cache = (uint64_t)memory_of_machine() / 16 / shards;
    jetstream->settings = (struct rb_js_settings){
        .max_memory = memory_of_machine(),
        .max_storage = -1,
        .domain = rb_slice_text(config->domain),
        .strict = !config->lenient,
        .balances_leaders = config->balance_leaders,
        .lazy = config->lazy,
        .temporary = config->temporary,
        .max_buffered_msgs = config->max_buffered_msgs,
        .max_buffered_bytes = config->max_buffered_bytes,
        .server_name = jetstream->options.server_name,
        .server_id = jetstream->options.server_id,
        .version = RB_S(RB_NATS_VERSION),
        .stage_message_bytes = jetstream->options.simulated_staging ? 1 : 0,
        .stage_backlog_bytes = jetstream->options.simulated_staging ? 1 : 0,
        .bucket = bucket == NULL ? simulated.driver : jetstream->bucket,
        .upload_interval_ns =
            bucket == NULL ? simulated.upload_interval_ns : bucket->upload_interval_ns,
        .keep_deleted_ns = bucket == NULL ? simulated.keep_deleted_ns : bucket->keep_deleted_ns,
        .scrub_interval_ns =
            config->scrub_interval_ns == UINT64_MAX
                ? 0
                : rb_or_default(config->scrub_interval_ns, 30 * 86400 * RB_SECOND_NS),
        .object_bytes = simulated.object_bytes,
        .index_bytes = config->max_index_bytes,
        .cache_bytes = cache < CACHE_BYTES_MIN   ? CACHE_BYTES_MIN
                       : cache > CACHE_BYTES_MAX ? CACHE_BYTES_MAX
                                                 : cache,
    };
    rb_jetstream_measure_volume(jetstream);
    set_limits(jetstream, config);
}

void rb_jetstream_reload(struct rb_jetstream *jetstream, const struct rb_config *config)
{
    pthread_mutex_lock(&jetstream->lock);
    set_limits(jetstream, &config->jetstream);
    pthread_mutex_unlock(&jetstream->lock);
    rb_jetstream_set_tags(jetstream, config->lists);
    if (jetstream->bucket != NULL) {
        rb_s3_renew(jetstream->bucket, &config->lists->bucket->source);
    }
}

struct rb_js_settings rb_jetstream_settings(const struct rb_jetstream *jetstream)
{
    struct rb_jetstream *locked = (struct rb_jetstream *)(uintptr_t)jetstream;
    pthread_mutex_lock(&locked->lock);
    struct rb_js_settings settings = jetstream->settings;
    pthread_mutex_unlock(&locked->lock);
    return settings;
}

static uint64_t count_of(const _Atomic int64_t *counter)
{
    int64_t value = atomic_load(counter);
    return value < 0 ? 0 : (uint64_t)value;
}

void rb_jetstream_view(const struct rb_jetstream *jetstream, const struct rb_policy *policy,
                       struct rb_jetstream_totals *ret_view)
{
    struct rb_js_settings settings = rb_jetstream_settings(jetstream);
    const struct rb_js_shared *shared = &jetstream->shared;
    uint64_t accounts = 0;
    for (uint32_t i = 0; i < policy->account_count; i++) {
        accounts += rb_policy_jetstream_of(policy, i) != NULL;
    }
    *ret_view = (struct rb_jetstream_totals){
        .enabled = true,
        .directory = jetstream->directory,
        .max_memory = settings.max_memory,
        .max_storage = rb_js_storage_limit(&settings, shared),
        .max_stored = settings.max_storage,
        .memory = count_of(&shared->memory),
        .storage = count_of(&shared->storage),
        .reserved_memory = count_of(&shared->reserved_memory),
        .reserved_storage = count_of(&shared->reserved_storage),
        .api_total = atomic_load(&shared->api_total),
        .api_errors = atomic_load(&shared->api_errors),
        .accounts = accounts,
        .disk_bytes = rb_jetstream_ready(jetstream) ? jetstream->disk_bytes : 0,
        .disk_free_bytes = shared->resources.disk.free_bytes,
        .store_bytes = shared->resources.store_bytes,
        .quota_bytes = shared->resources.quota_bytes,
        .disk_full_until_ns = shared->resources.full_until_ns,
        .disk_full = shared->resources.full_homes != 0,
        .lacks_memory = shared->resources.short_homes != 0,
        .missing_homes = jetstream->shared.missing_homes,
        .has_twin = shared->ownership.twin_change_count % 2 == 1,
        .scrub = { shared->scrub.read_bytes, shared->scrub.objects, shared->scrub.faults,
                   shared->scrub.passes, shared->scrub.left_bytes },
        .streams = count_of(&shared->streams),
        .consumers = count_of(&shared->consumers),
        .messages = count_of(&shared->messages),
    };
    rb_jetstream_view_meta(jetstream, &ret_view->meta);
    ret_view->has_bucket = jetstream->settings.bucket != NULL;
    if (ret_view->has_bucket) {
        rb_bucket_status(jetstream->settings.bucket, &ret_view->bucket);
    }
    if (!rb_jetstream_ready(jetstream)) {
        struct rb_jetstream *locked = (struct rb_jetstream *)(uintptr_t)jetstream;
        pthread_mutex_lock(&locked->lock);
        memcpy(ret_view->progress, jetstream->progress, sizeof(ret_view->progress));
        pthread_mutex_unlock(&locked->lock);
    }
}

/* Start and end */

static void log_block(const struct rb_jetstream *jetstream)
{
    struct rb_log *log = jetstream->options.log;
    const struct rb_config_jetstream *config = &jetstream->options.config->jetstream;
    char text[RB_BYTES_TEXT_MAX];
    rb_log_inf(log, "---------------- JETSTREAM ----------------");
    if (!config->lenient) {
        rb_log_inf(log, "  Strict:          true");
    }
    rb_log_inf(log, "  Max Memory:      %s", rb_text_bytes(jetstream->settings.max_memory, text));
    rb_log_inf(log, "  Max Storage:     %s",
               rb_text_bytes(rb_js_storage_limit(&jetstream->settings, &jetstream->shared), text));
    rb_log_inf(log, "  Store Directory: \"%s\"", jetstream->directory);
    if (config->domain[0] != '\0') {
        rb_log_inf(log, "  Domain:          %s", config->domain);
    }
    rb_jetstream_log_cipher(jetstream);
    const struct rb_config_bucket *const bucket = jetstream->options.config->lists->bucket;
    if (bucket != NULL) {
        rb_log_inf(log, "  Object Storage:  %s, bucket \"%s\", prefix \"%s\"", bucket->endpoint,
                   bucket->name, bucket->prefix);
    }
    rb_log_inf(log, "  API Level:       %u", RB_JS_API_LEVEL);
    rb_log_inf(log, "-------------------------------------------");
    if (config->lazy) {
        rb_log_wrn(log, "sync_interval is a duration: messages are acknowledged before they are on "
                        "disk, and a crash of the machine may lose them");
    }
}

enum rb_err rb_jetstream_create(const struct rb_jetstream_options *options,
                                struct rb_jetstream **ret_jetstream,
                                char error[RB_JETSTREAM_ERROR_MAX])
{
    struct rb_jetstream *jetstream = calloc(1, sizeof(*jetstream));
    if (jetstream == NULL) {
        return refuse(error, RB_ERR_MEMORY, "%s", rb_err_text(RB_ERR_MEMORY));
    }
    jetstream->options = *options;
    jetstream->lock_fd = -1;
    (void)pthread_mutex_init(&jetstream->lock, NULL);
    rb_log_inf(options->log, "Starting JetStream");
    enum rb_err err = open_store(jetstream, error);
    err = err == RB_OK ? rb_jetstream_take_keys(jetstream, error) : err;
    const struct rb_jetstream_bucket_options bucket = { .config = options->config,
                                                        .log = options->log,
                                                        .checks = true,
                                                        .wake = options->wake,
                                                        .ctx = options->ctx };
    err = err == RB_OK ? rb_jetstream_open_bucket(&bucket, &jetstream->bucket, error) : err;
    if (err != RB_OK) {
        rb_jetstream_destroy(jetstream);
        return err;
    }
    rb_jetstream_miss_homes(jetstream);
    set_settings(jetstream);
    const struct rb_js_homes_options homes = { .shard_count = options->shard_count,
                                               .home_count = jetstream->home_count,
                                               .loads = options->loads,
                                               .clustered = options->members != NULL,
                                               .stays_unraised = options->simulated_unraised,
                                               .wake = options->wake,
                                               .ctx = options->ctx };
    err = rb_js_homes_create(&homes, &jetstream->homes);
    if (err == RB_OK) {
        jetstream->homes->starting_count = options->shard_count;
        err = rb_jetstream_meet(jetstream);
    }
    if (err == RB_OK && jetstream->takeover != NULL &&
        !rb_js_takeover_start(jetstream->takeover, jetstream->homes)) {
        err = RB_ERR_LIMIT;
    }
    if (err != RB_OK) {
        rb_jetstream_destroy(jetstream);
        return refuse(error, err, "%s", rb_err_text(err));
    }
    log_block(jetstream);
    *ret_jetstream = jetstream;
    return RB_OK;
}

void rb_jetstream_destroy(struct rb_jetstream *jetstream)
{
    if (jetstream == NULL) {
        return;
    }
    rb_jetstream_stop(jetstream);
    if (atomic_load(&jetstream->open_count) == 0) { /* else a disk hangs, and its home with it */
        rb_js_takeover_destroy(jetstream->takeover);
        rb_js_feed_destroy(jetstream->feed);
        rb_js_homes_destroy(jetstream->homes);
        rb_s3_destroy(jetstream->bucket);
        rb_seal_keys_deinit(&jetstream->keys);
    }
    if (jetstream->lock_fd >= 0) {
        (void)flock(jetstream->lock_fd, LOCK_UN); /* a forked child may have the descriptor, too */
        (void)close(jetstream->lock_fd);
    }
    (void)pthread_mutex_destroy(&jetstream->lock);
    free(jetstream);
}

const char *rb_jetstream_directory(const struct rb_jetstream *jetstream)
{
    return jetstream->directory;
}

bool rb_jetstream_ready(const struct rb_jetstream *jetstream)
{
    return atomic_load(&jetstream->told_count) == jetstream->options.shard_count;
}

void rb_jetstream_set_progress(struct rb_jetstream *jetstream, const char *text)
{
    pthread_mutex_lock(&jetstream->lock);
    (void)snprintf(jetstream->progress, sizeof(jetstream->progress), "%s", text);
    jetstream->progress_is_new = true;
    pthread_mutex_unlock(&jetstream->lock);
}

bool rb_jetstream_take_progress(struct rb_jetstream *jetstream,
                                char text[RB_JETSTREAM_PROGRESS_MAX])
{
    pthread_mutex_lock(&jetstream->lock);
    memcpy(text, jetstream->progress, sizeof(jetstream->progress));
    const bool is_new = jetstream->progress_is_new;
    jetstream->progress_is_new = false;
    pthread_mutex_unlock(&jetstream->lock);
    return is_new;
}

void rb_jetstream_fail(struct rb_jetstream *jetstream, const char *why)
{
    pthread_mutex_lock(&jetstream->lock);
    if (jetstream->failure[0] == '\0') {
        (void)snprintf(jetstream->failure, sizeof(jetstream->failure), "%s", why);
    }
    pthread_mutex_unlock(&jetstream->lock);
    atomic_store(&jetstream->failed, true);
}

bool rb_jetstream_failed(struct rb_jetstream *jetstream, char error[RB_JETSTREAM_ERROR_MAX])
{
    if (!atomic_load(&jetstream->failed)) {
        return false;
    }
    pthread_mutex_lock(&jetstream->lock);
    memcpy(error, jetstream->failure, sizeof(jetstream->failure));
    pthread_mutex_unlock(&jetstream->lock);
    return true;
}
