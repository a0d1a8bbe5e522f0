/* prepare.c - what a start does about nats-server's store before it writes anything, and --check-store.
 *
 *   marker         nats-server's files     the server
 *   none           none                    starts as usual
 *   none, begun    some                    takes them over; with streams of its own and no marker, only if asked
 *   copied         some                    takes them over, and goes on with its copies
 *   taken, done    unchanged, or fewer     starts, and says what they occupy
 *   taken, done    written since           stops
 *   taken, done    some; no home is left   takes them over anew; in a cluster only if they have changed, or it is asked
 */
#include <errno.h>
#include <libgen.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/statvfs.h>

#include "auth/policy.h"
#include "base/cond.h"
#include "js/takeover/takeover_inside.h"

#define SHARD_BYTES (UINT64_C(40) << 20) /* its log, and the reserve for deletes */
#define SEALED_PARTS 32u                 /* encryption adds less than one of so many */
#define OCCUPY RB_JS_TAKEOVER_PREFIX "nats-server's files still occupy %s. "
#define NAMES_MAX 50u /* in the command that removes the files */

_Static_assert(RB_JS_TAKEOVER_ERROR_MAX == RB_NATSSTORE_ERROR_MAX, "errors are passed on");

const char *rb_js_takeover_size(uint64_t bytes, char out[32])
{
    static const char *const units[] = { "KB", "MB", "GB", "TB" };
    double size = (double)bytes / 1024;
    uint32_t unit = 0;
    for (; size >= 1024 && unit < 3; unit++) {
        size /= 1024;
    }
    (void)rb_natsstore_print(out, 32, "%.2f %s", size, units[unit]);
    return out;
}

static bool is_same_directory(const char *a, const char *b)
{
    struct stat left, right;
    return stat(a, &left) == 0 && stat(b, &right) == 0 && left.st_dev == right.st_dev &&
           left.st_ino == right.st_ino;
}

bool rb_js_takeover_is_account(const char *directory, const char *name)
{
    char path[PATH_MAX];
    RB_NATSSTORE_PRINT(path, "%s/%s", directory, name);
    return !rb_natsstore_exists(path, "log") && rb_natsstore_has_account(path);
}

/* ---- nats-server's files afterwards ---- */

static void put_quoted(struct rb_out *out, const char *before, struct rb_slice text)
{
    rb_out_printf(out, "%s'", before);
    for (size_t i = 0; i < text.len; i++) {
        rb_out_put(out, text.ptr[i] == '\'' ? RB_S("'\\''") : rb_slice_of(text.ptr + i, 1));
    }
    rb_out_put(out, RB_S("'"));
}

/* The person who runs a command may be in another directory than the server. */
static void put_cd(struct rb_out *out, const char *directory)
{
    char path[PATH_MAX];
    put_quoted(out, "cd ", rb_slice_text(realpath(directory, path) != NULL ? path : directory));
}

/* Names the accounts whose paths have so many parts. One that shares its directory with a home, or is the lock, goes
 * folder by folder. */
static void put_accounts(const struct rb_js_takeover *takeover, uint32_t parts, struct rb_out *out,
                         uint32_t *count)
{
    char account[PATH_MAX];
    struct rb_slice before = RB_S("");
    const json_t *folder;
    RB_NATSSTORE_EACH (path, folder, takeover->folders) {
        const struct rb_slice name = rb_natsstore_account_of(path);
        if (rb_natsstore_parts(name) != parts) {
            continue;
        }
        RB_NATSSTORE_PRINT(account, "%s/%.*s", takeover->store.directory, RB_S_ARG(name));
        const bool shared =
            rb_natsstore_exists(account, "log") || rb_slice_equal(name, RB_S("lock"));
        if ((shared || !rb_slice_equal(name, before)) && (*count)++ < NAMES_MAX) {
            put_quoted(out, " ", shared ? rb_slice_text(path) : name);
        }
        before = name;
    }
}

/* An account goes before one whose directory it lies in. */
static void put_removal(const struct rb_js_takeover *takeover, struct rb_out *out)
{
    uint32_t count = 0;
    put_cd(out, takeover->store.directory);
    rb_out_put(out, RB_S(" && rm -r --"));
    for (uint32_t parts = RB_NATSSTORE_PARTS_MAX; parts > 0; parts--) {
        put_accounts(takeover, parts, out, &count);
    }
    if (count > NAMES_MAX) {
        rb_out_printf(out, " # and %u more, which the next start names", count - NAMES_MAX);
    }
}

void rb_js_takeover_log_leftovers(const struct rb_js_takeover *takeover)
{
    char size[32];
    struct rb_out command = { .budget = NULL };
    const struct rb_js_marker *marker = &takeover->marker;
    struct rb_log *log = takeover->options.log;
    (void)rb_js_takeover_size(takeover->bytes, size);
    if (marker->differences + marker->others > 0) {
        rb_log_wrn(
            log,
            OCCUPY
            "Keep them: ringbus does not serve all that they have. The take-over has logged what "
            "differs, is damaged or is left out: %llu on this server, %llu on others",
            size, (unsigned long long)marker->differences, (unsigned long long)marker->others);
    } else if (marker->state != RB_JS_MARKER_DONE || marker->awaited != NULL) {
        rb_log_inf(log, OCCUPY "Keep them until all servers have compared their streams with them",
                   size);
    } else {
        put_removal(takeover, &command);
        rb_log_inf(
            log, OCCUPY "%s. To give up the way back, remove them: %.*s", size,
            marker->compared
                ? "A comparison has found no difference"
                : "Release 0.3.0 took them over without a comparison, so check your streams first",
            RB_S_ARG(rb_out_slice(&command)));
    }
    rb_out_deinit(&command);
}

/* Release 0.3.0 did not see accounts whose names begin with a dot or have a slash. Their folders are no later writes. */
static void set_unseen_aside(struct rb_js_takeover *takeover)
{
    for (void *at = json_object_iter(takeover->folders), *next; at != NULL; at = next) {
        const char *path = json_object_iter_key(at);
        const struct rb_slice account = rb_natsstore_account_of(path);
        next = json_object_iter_next(takeover->folders, at);
        if (path[0] == '.' || rb_natsstore_parts(account) > 1) {
            rb_log_wrn(takeover->options.log,
                       RB_JS_TAKEOVER_PREFIX "left out: release 0.3.0 did not take \"%s\" over",
                       path);
            takeover->marker.differences++;
            (void)json_object_del(takeover->folders, path);
        }
    }
}

/* People remove folders, too; but only nats-server removes the lock. NULL: it has not written. */
static const char *written_since(const struct rb_js_takeover *takeover)
{
    const char *path = rb_js_marker_changed(&takeover->marker, takeover->folders);
    const bool deleted =
        json_object_size(takeover->folders) < json_object_size(takeover->marker.folders) &&
        takeover->marker.from == NULL && !rb_natsstore_exists(takeover->options.directory, "lock");
    return path != NULL ? path : deleted ? "" : NULL;
}

static void put_homes_removal(const struct rb_js_takeover_options *options, uint32_t count,
                              struct rb_out *out)
{
    put_cd(out, options->homes);
    rb_out_put(out, RB_S(" && rm -r"));
    for (uint32_t home = 0; home < count; home++) {
        rb_out_printf(out, " %u", home);
    }
}

/* nats-server removes the lock at its start. The marker goes last, since it keeps the copies from being served. */
void rb_js_takeover_log_giving_up(const struct rb_js_takeover *takeover)
{
    const struct rb_js_takeover_options *const options = &takeover->options;
    struct rb_out command = { .budget = nullptr };
    const bool apart = strcmp(options->homes, options->directory) != 0;
    put_homes_removal(options, options->shard_count, &command);
    rb_log_inf(options->log,
               RB_JS_TAKEOVER_PREFIX "to give up the copy: %.*s%s && rm -f lock && rm -r .takeover",
               RB_S_ARG(rb_out_slice(&command)), apart ? " && cd .." : "");
    rb_out_deinit(&command);
}

static bool fail_written(const struct rb_js_takeover *takeover, const char *path, char *error)
{
    return RB_NATSSTORE_FAIL(
        error,
        "nats-server has written to \"%s/%s\" since ringbus took its store over, so "
        "each may have data that the other lacks: remove the files of one of them",
        takeover->store.directory, path);
}

/* Logs the commands that keep either store, and refuses the start. Always false. */
static bool refuse_written(const struct rb_js_takeover *takeover, const char *path, char *error)
{
    const struct rb_js_takeover_options *options = &takeover->options;
    struct rb_out command = { .budget = NULL };
    put_removal(takeover, &command);
    rb_log_err(options->log, RB_JS_TAKEOVER_PREFIX "to go on with what ringbus has: %.*s",
               RB_S_ARG(rb_out_slice(&command)));
    command.len = 0;
    put_homes_removal(options, options->home_count, &command);
    rb_log_err(options->log, RB_JS_TAKEOVER_PREFIX "to take over anew what nats-server has%s: %.*s",
               options->clustered ? ", on each server" : "", RB_S_ARG(rb_out_slice(&command)));
    rb_out_deinit(&command);
    return fail_written(takeover, path, error);
}

/* ---- before a take-over ---- */

/* People name the store_dir, or its "jetstream". */
static void find_store(const char *given, char out[PATH_MAX])
{
    char path[PATH_MAX];
    RB_NATSSTORE_PRINT(path, "%s%s", given,
                       rb_natsstore_exists(given, "jetstream") ? "/jetstream" : "");
    if (realpath(path, out) == NULL) {
        memcpy(out, path, sizeof(path));
    }
}

/* The store_dir may not exist yet. UINT64_MAX: not known, and the homes will get the error. */
static uint64_t free_bytes_of(const char *directory)
{
    char path[PATH_MAX];
    struct statvfs disk;
    RB_NATSSTORE_PRINT(path, "%s", directory);
    for (char *at = path; statvfs(at, &disk) != 0; at = dirname(at)) {
        if (errno != ENOENT || strcmp(at, ".") == 0) {
            return UINT64_MAX;
        }
    }
    return (uint64_t)disk.f_bavail * disk.f_frsize;
}

/* False if the copy would not fit on the server's disk, and `error` says what it needs. `tells`: else the log does.
 * The files of an interrupted take-over or copy occupy room that counts, so a repetition finds out while it runs. */
static bool has_room(struct rb_js_takeover *takeover, bool tells, char *error)
{
    char left[32], needed[32], free_text[32];
    const struct rb_js_takeover_options *const options = &takeover->options;
    const struct rb_js_marker *const marker = &takeover->marker;
    const bool interrupted =
        json_object_size(marker->streams) >
        (marker->state == RB_JS_MARKER_COPIED ? json_object_size(marker->copies) : 0);
    if ((interrupted && !tells) || marker->state > RB_JS_MARKER_BEGUN) {
        return true;
    }
    const uint64_t left_bytes = rb_natsstore_bytes_left(&takeover->store);
    const uint64_t free_bytes = free_bytes_of(options->directory);
    uint64_t bytes = (options->home_count > 0 ? 0 : SHARD_BYTES * options->shard_count) +
                     (options->key[0] == '\0' ? 0 : left_bytes / SEALED_PARTS);
    bytes +=
        rb_natsstore_room(&takeover->store, tells || free_bytes < bytes ? 0 : free_bytes - bytes);
    (void)rb_js_takeover_size(bytes, needed);
    (void)rb_js_takeover_size(free_bytes, free_text);
    if (tells && (interrupted || bytes <= free_bytes)) {
        rb_log_inf(options->log,
                   "The start has %s to copy, needs about %s for it, and finds %s free.",
                   rb_js_takeover_size(left_bytes, left), needed, free_text);
    }
    return interrupted || bytes <= free_bytes ||
           RB_NATSSTORE_FAIL(
               error,
               "too little room to take over nats-server's store: its copy needs about "
               "%s, and the disk of \"%s\" has %s free. Make room, or start with a "
               "store_dir on another disk and --take-over \"%s\"",
               needed, options->directory, free_text, takeover->store.directory);
}

/* False if the store is a cluster's, and this server is not started as one of its members. */
static bool fits_server(struct rb_js_takeover *takeover, char *error)
{
    const struct rb_js_takeover_options *options = &takeover->options;
    const json_t *peers = json_object_get(takeover->store.manifest, "peers");
    bool listed = false;
    for (size_t i = 0; i < json_array_size(peers); i++) {
        listed |= strcmp(json_string_value(json_array_get(peers, i)), takeover->id) == 0;
    }
    if (peers != NULL && !options->clustered && options->from[0] == '\0') {
        return RB_NATSSTORE_FAIL(
            error,
            "\"%s\" has replicas of a nats-server cluster, and other servers may "
            "have more of them: start in that cluster, or with --take-over "
            "\"%s\" to make single streams of them",
            takeover->store.directory, takeover->store.directory);
    }
    return peers == NULL || !options->clustered || listed ||
           RB_NATSSTORE_FAIL(
               error,
               "the nats-server cluster in \"%s\" has no server \"%.*s\": keep the "
               "server_name that it had, or remove its files if it has left the cluster",
               takeover->store.directory, RB_S_ARG(options->server_name));
}

/* False: the start refuses the store. */
static bool survey(struct rb_js_takeover *takeover, bool tells, char *error)
{
    return takeover->folders != nullptr &&
           rb_natsstore_survey(&takeover->store, takeover->folders, error) &&
           fits_server(takeover, error) && has_room(takeover, tells, error);
}

/* A repeated start rates its replicas by the same places, so that its manifest is the same. */
static bool is_copied(void *ctx, const json_t *stream, struct rb_natsstore_place *ret_place)
{
    char key[RB_JS_MARKER_KEY_BYTES];
    const struct rb_js_takeover *const takeover = ctx;
    rb_js_marker_key_of(stream, key);
    return rb_js_marker_place(&takeover->marker, key, ret_place);
}

/* NULL: memory refused. */
static struct rb_js_takeover *make_takeover(const struct rb_js_takeover_options *options)
{
    struct rb_js_takeover *takeover = calloc(1, sizeof(*takeover));
    if (takeover == NULL) {
        return NULL;
    }
    takeover->options = *options;
    takeover->store.key = options->key;
    takeover->store.prev_key = options->prev_key;
    takeover->store.alone = !options->clustered;
    takeover->store.is_copied = is_copied;
    takeover->store.ctx = takeover;
    takeover->store.api_level = RB_JS_API_LEVEL;
    rb_natsstore_init(&takeover->store);
    (void)rb_js_short_hash(options->server_name, takeover->id);
    (void)pthread_mutex_init(&takeover->lock, NULL);
    rb_cond_init(&takeover->changed);
    takeover->own = json_object();
    takeover->found = json_object();
    takeover->received = json_object();
    takeover->counts = json_object();
    for (uint32_t home = 0; home < RB_SHARDS_MAX; home++) {
        takeover->pipes[home] = (struct rb_js_pipe){ .takeover = takeover, .home = home };
    }
    return takeover;
}

static void list_folders(struct rb_js_takeover *takeover)
{
    const struct rb_policy *policy = takeover->options.policy;
    const json_t *folder;
    takeover->folders = rb_natsstore_folders(&takeover->store, takeover->refusal);
    for (uint32_t i = 0; takeover->folders != NULL && i < policy->account_count; i++) {
        rb_natsstore_check_account(&takeover->store, takeover->folders, policy->accounts[i].name);
    }
    RB_NATSSTORE_EACH (path, folder, takeover->folders) {
        takeover->bytes += rb_natsstore_number(folder, "bytes");
    }
}

/* Sets the directory of the store: the one that is asked for, else the marker's, else the server's own. */
static bool choose_store(struct rb_js_takeover *takeover, char *error)
{
    const struct rb_js_takeover_options *options = &takeover->options;
    struct rb_js_marker *marker = &takeover->marker;
    const char *before =
        json_is_string(marker->from) ? json_string_value(marker->from) : options->directory;
    char *directory = takeover->store.directory;
    RB_NATSSTORE_PRINT(takeover->store.directory, "%s", before);
    if (options->from[0] == '\0') {
        return true;
    }
    find_store(options->from, directory);
    if (marker->state != RB_JS_MARKER_NONE &&
        (is_same_directory(directory, before) || !rb_natsstore_exists(directory, "."))) {
        RB_NATSSTORE_PRINT(takeover->store.directory, "%s", before);
        return true;
    }
    if (marker->state != RB_JS_MARKER_NONE && marker->state != RB_JS_MARKER_DONE) {
        return RB_NATSSTORE_FAIL(
            error, "the take-over of \"%s\" has not ended: finish that one first", before);
    }
    rb_js_marker_deinit(marker);
    if (is_same_directory(directory, options->directory)) {
        return true;
    }
    marker->from = json_string(directory);
    return marker->from != NULL || RB_NATSSTORE_FAIL(error, "the path to take over is no UTF-8");
}

static bool check_empty(const struct rb_js_takeover *takeover, char *error)
{
    const struct rb_js_marker *marker = &takeover->marker;
    if (takeover->options.copies_ahead ||
        (marker->state == RB_JS_MARKER_NONE && marker->from != NULL)) {
        return RB_NATSSTORE_FAIL(error, "there is no stream of nats-server to take over in \"%s\"",
                                 takeover->store.directory);
    }
    return json_object_size(marker->streams) == 0 || takeover->options.home_count == 0 ||
           RB_NATSSTORE_FAIL(
               error,
               "the take-over of \"%s\" was interrupted, and nats-server's files are gone: "
               "bring them back. Or remove \"%s/.takeover\", and ringbus serves the part "
               "that it has",
               takeover->store.directory, takeover->options.directory);
}

/* For a store that was taken over: stops if nats-server has written since. A server without homes may take it anew. */
static bool check_taken(struct rb_js_takeover *takeover, char *error)
{
    const struct rb_js_takeover_options *options = &takeover->options;
    const char *written = written_since(takeover);
    if (options->home_count > 0) {
        return written == NULL || refuse_written(takeover, written, error);
    }
    if (written != NULL || options->from[0] != '\0' || !options->clustered) {
        takeover->marker.state = RB_JS_MARKER_NONE;
        (void)json_object_clear(takeover->marker.copies);
    } else {
        takeover->marker.state = RB_JS_MARKER_DONE;
        rb_log_wrn(options->log,
                   RB_JS_TAKEOVER_PREFIX
                   "\"%s\" was taken over before, so this server gets its streams "
                   "from the cluster. If all servers are to begin anew, remove "
                   "\"%s/.takeover\" on each, too",
                   takeover->store.directory, options->directory);
    }
    return true;
}

/* True once the streams of an earlier take-over are durable here. */
static bool was_taken(const struct rb_js_takeover *takeover)
{
    return takeover->marker.state >= RB_JS_MARKER_TAKEN;
}

static void forget_lost_copies(struct rb_js_takeover *takeover)
{
    if (takeover->options.home_count == 0 && takeover->marker.state == RB_JS_MARKER_COPIED) {
        (void)json_object_clear(takeover->marker.streams);
        (void)json_object_clear(takeover->marker.copies);
    }
}

/* Reads what nats-server's store has, unless that is over. False: the server must not start, and `error` says why. */
static bool survey_or_decline(struct rb_js_takeover *takeover, char *error)
{
    const struct rb_js_takeover_options *const options = &takeover->options;
    const struct rb_js_marker *const marker = &takeover->marker;
    takeover->left = json_deep_copy(marker->streams);
    takeover->left_copies = marker->state == RB_JS_MARKER_COPIED;
    if (marker->state == RB_JS_MARKER_DONE || survey(takeover, false, takeover->refusal)) {
        takeover->refusal[0] = '\0';
        takeover->exchanges = options->clustered && !options->copies_ahead &&
                              rb_natsstore_of_cluster(&takeover->store);
        return true;
    }
    /* Only the homes know whether the server has streams of its own, which it must go on serving. */
    const bool may_decline =
        marker->state == RB_JS_MARKER_NONE && options->home_count > 0 && options->from[0] == '\0';
    return may_decline || RB_NATSSTORE_FAIL(error, "%s", takeover->refusal);
}

/* Only a store without streams of its own may be opened by a server that lacks its cluster and its bucket. */
static bool may_copy_ahead(struct rb_js_takeover *takeover, char *error)
{
    const struct rb_js_takeover_options *const options = &takeover->options;
    struct rb_js_marker *const marker = &takeover->marker;
    if (options->home_count == 0) {
        json_t *const from = json_incref(marker->from);
        rb_js_marker_deinit(marker);
        marker->from = from;
        marker->copies = json_object();
    }
    return (marker->copies != nullptr && !was_taken(takeover)) ||
           RB_NATSSTORE_FAIL(error,
                             "ringbus has run on \"%s\" before, and may have streams there: to "
                             "copy ahead, give those up by removing the numbered directories in "
                             "\"%s\", and the file \"lock\"",
                             options->directory, options->homes);
}

/* Finds the row of the table at the head of this file. `*ret_needed`: nats-server's files concern this start. */
static bool prepare(struct rb_js_takeover *takeover, bool *ret_needed, char *error)
{
    const struct rb_js_takeover_options *const options = &takeover->options;
    if (!rb_js_marker_load(options->directory, &takeover->marker, error) ||
        !choose_store(takeover, error) ||
        (options->copies_ahead && !may_copy_ahead(takeover, error))) {
        return false;
    }
    forget_lost_copies(takeover);
    rb_js_progress_begin(takeover, "surveying nats-server's files", 0, 0);
    list_folders(takeover);
    if (was_taken(takeover) && !takeover->marker.compared && options->home_count > 0) {
        set_unseen_aside(takeover);
    }
    const bool is_readable = takeover->folders != nullptr;
    if (!is_readable && was_taken(takeover)) { /* the server has the streams, so it starts */
        rb_log_wrn(options->log, RB_JS_TAKEOVER_PREFIX "%s", takeover->refusal);
        return true;
    }
    if (is_readable && json_object_size(takeover->folders) == 0) {
        if (rb_natsstore_differences(&takeover->store) > 0) {
            (void)rb_natsstore_log_report(&takeover->store, options->log, RB_JS_TAKEOVER_PREFIX);
        }
        return check_empty(takeover, error);
    }
    *ret_needed = true;
    if (was_taken(takeover) && !check_taken(takeover, error)) {
        return false;
    }
    if (was_taken(takeover)) { /* still: that check may have begun anew */
        rb_js_takeover_log_leftovers(takeover);
    }
    return survey_or_decline(takeover, error);
}

bool rb_js_takeover_create(const struct rb_js_takeover_options *options,
                           struct rb_js_takeover **ret_takeover,
                           char error[RB_JS_TAKEOVER_ERROR_MAX])
{
    struct rb_js_takeover *takeover = make_takeover(options);
    bool needed = false;
    const bool good = takeover != NULL ? prepare(takeover, &needed, error)
                                       : RB_NATSSTORE_FAIL(error, "%s", rb_err_text(RB_ERR_MEMORY));
    *ret_takeover = good && needed ? takeover : NULL;
    if (*ret_takeover == NULL) {
        rb_js_takeover_destroy(takeover);
    }
    return good;
}

bool rb_js_takeover_uses_copies(const struct rb_js_takeover *takeover)
{
    return takeover != nullptr && takeover->left_copies && !takeover->options.copies_ahead;
}

bool rb_js_takeover_has_only_copies(const char *directory)
{
    char error[RB_JS_TAKEOVER_ERROR_MAX];
    struct rb_js_marker marker;
    const bool copied =
        rb_js_marker_load(directory, &marker, error) && marker.state == RB_JS_MARKER_COPIED;
    rb_js_marker_deinit(&marker);
    return copied;
}

uint64_t rb_js_takeover_bytes(const struct rb_js_takeover *takeover)
{
    return takeover == NULL || takeover->marker.from != NULL ? 0 : takeover->bytes;
}

/* ---- --check-store ---- */

/* Gives the check the options of the start that would take this store. */
static bool assume_start(struct rb_js_takeover *takeover, const char *given, bool configured,
                         char *error)
{
    struct rb_js_takeover_options *const options = &takeover->options;
    const char *const directory = takeover->store.directory;
    find_store(given, takeover->store.directory);
    options->directory = options->directory[0] != '\0' ? options->directory : directory;
    if (!configured || !is_same_directory(directory, options->directory)) {
        options->from = directory;
    }
    takeover->store.alone &= configured;
    if (!rb_js_marker_load(options->directory, &takeover->marker, error)) {
        return false;
    }
    forget_lost_copies(takeover);
    if (takeover->marker.state == RB_JS_MARKER_BEGUN) { /* the start drops its copies */
        (void)json_object_clear(takeover->marker.copies);
    }
    return true;
}

/* A start asks of a store that it has taken only that nats-server has not written since. */
static bool survey_leftovers(struct rb_js_takeover *takeover, char *error)
{
    const struct rb_js_marker *const marker = &takeover->marker;
    const bool is_own = marker->from == nullptr &&
                        is_same_directory(takeover->store.directory, takeover->options.directory);
    const char *const written = is_own && marker->compared && takeover->options.home_count > 0
                                    ? written_since(takeover)
                                    : nullptr;
    return written == nullptr ? rb_natsstore_survey(&takeover->store, takeover->folders, error)
                              : fail_written(takeover, written, error);
}

/* Reads the whole store as a start would, and logs what it finds. It writes nothing. */
static enum rb_js_takeover_check check(struct rb_js_takeover *takeover, char *error)
{
    static const struct rb_natsstore_sink counts = { .wants_positions = true };
    struct rb_natsstore *store = &takeover->store;
    struct rb_log *log = takeover->options.log;
    list_folders(takeover);
    if (json_object_size(takeover->folders) == 0 && rb_natsstore_differences(store) == 0) {
        (void)(takeover->folders == NULL
                   ? RB_NATSSTORE_FAIL(error, "%s", takeover->refusal)
                   : RB_NATSSTORE_FAIL(error,
                                       "there is no store of ringbus or nats-server in \"%s\"",
                                       store->directory));
        return RB_JS_CHECK_REFUSED;
    }
    if (!(was_taken(takeover) ? survey_leftovers(takeover, error)
                              : survey(takeover, true, error))) {
        return RB_JS_CHECK_REFUSED;
    }
    json_t *streams = rb_natsstore_choose(store, NULL, takeover->id);
    for (size_t i = 0; i < json_array_size(streams); i++) {
        struct rb_natsstore_totals totals;
        const json_t *stream = json_array_get(streams, i);
        if (!rb_js_import_accepts(store, stream)) {
            continue;
        }
        if (rb_natsstore_read(store, stream, &counts, &totals)) {
            rb_natsstore_say_taken(store, rb_natsstore_about(stream), &totals);
        } else {
            rb_natsstore_say(store, RB_NATSSTORE_LEFT_OUT, rb_natsstore_about(stream), "%s",
                             rb_err_text(RB_ERR_MEMORY));
        }
    }
    json_decref(streams);
    if (rb_natsstore_of_cluster(store)) {
        rb_log_inf(log,
                   "These are the replicas of one server of a cluster; the others may have more.");
    }
    return rb_natsstore_log_report(store, log, "") ? RB_JS_CHECK_WHOLE : RB_JS_CHECK_LOSSES;
}

enum rb_js_takeover_check rb_js_takeover_check(const struct rb_js_takeover_options *options,
                                               const char *store, bool configured,
                                               char error[RB_JS_TAKEOVER_ERROR_MAX])
{
    struct rb_js_takeover *takeover = make_takeover(options);
    if (takeover == NULL) {
        (void)RB_NATSSTORE_FAIL(error, "%s", rb_err_text(RB_ERR_MEMORY));
        return RB_JS_CHECK_REFUSED;
    }
    const enum rb_js_takeover_check result = assume_start(takeover, store, configured, error)
                                                 ? check(takeover, error)
                                                 : RB_JS_CHECK_REFUSED;
    rb_js_takeover_destroy(takeover);
    return result;
}
