/* recover_job.c - recovers the stream of one group: reads its record, opens its store, then applies
 * the entries after the checkpoint (recover.c).
 *
 *   STATE --its record--> STORE --opened--> ENTRIES --all are applied--> DONE
 *     |                    ^  |
 *     `--none--> FIND -----'  `--without checkpoints, and the log has everything--> CLEAR --> STORE
 *
 * Before STORE the stream's OUTLINE is read, for a store that has lost its checkpoints (salvage.c).
 * A replica has no stage ENTRIES: its group says which entries are committed, and applies them
 * (lifecycle/replicated.c). On a server that is in no cluster its VOTE and MEMBERS are read before STORE: the
 * only member of its group goes on as a stream that is alone.
 */
#include <stdarg.h>
#include <stdio.h>

#include "js/consumer/consumer.h"
#include "js/group/saved.h"
#include "js/group/stage.h"
#include "js/home/home_inside.h"
#include "js/lifecycle/lifecycle.h"
#include "js/lifecycle/outline.h"
#include "js/replica/replica.h"
#include "js/state/state.h"
#include "ringbus/check.h"

#define READ_BYTES (512u << 10)
#define READ_BYTES_MAX (48u << 20)
#define NO_MEMORY                                                                                  \
    "out of memory for its message ids and consumers: start the server with a larger "             \
    "memory_budget"
#define STAGED_BYTES (1u << 20) /* read from segments in one turn, or one message */

static bool need_bytes(struct rb_js *js, struct rb_js_piece *piece, uint32_t bytes)
{
    if (piece->cap >= bytes) {
        return true;
    }
    rb_disk_free(js->disk, piece->bytes, piece->cap);
    piece->bytes = rb_disk_alloc(js->disk, bytes);
    piece->cap = piece->bytes == NULL ? 0 : bytes;
    return piece->bytes != NULL;
}

static bool reading(const struct rb_js_recovery *job)
{
    return job->pieces[0].read.in_flight || job->pieces[1].read.in_flight;
}

void rb_js_job_free(struct rb_js_recovery *job)
{
    struct rb_js *js = job->js;
    rb_js_rounds_leave(job);
    rb_out_deinit(&job->outline);
    rb_out_deinit(&job->find.record);
    rb_free(js->budget, job, sizeof(*job));
}

/* A stream that has used up the memory must leave some to the others, and to the client that deletes it. */
static void free_state(struct rb_js_stream *stream)
{
    rb_js_stream_close_consumers(stream, RB_S(""));
    while (rb_js_state_free_some(stream, UINT32_MAX)) {
    }
    rb_js_state_count(stream);
}

static void end_job(struct rb_js_recovery *job)
{
    if (job->stream != NULL && job->stream->phase == RB_JS_STREAM_OFFLINE &&
        !rb_js_has_memory_for_stream(job->js, RB_JS_ORDINARY, 0)) {
        free_state(job->stream);
    }
    if (job->stream != NULL) {
        job->stream->recovery = NULL;
        job->stream = NULL;
    }
    job->ended = true;
    job->retry = false;
    if (!reading(job)) {
        rb_js_job_free(job);
    }
}

/* Ends a job whose stream stays offline. */
__attribute__((format(printf, 2, 3))) static void end_offline(struct rb_js_recovery *job,
                                                              const char *format, ...)
{
    char why[160];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(why, sizeof(why), format, args);
    va_end(args);
    rb_js_stream_go_offline(job->stream, why);
    end_job(job);
}

static void end_unreadable(struct rb_js_recovery *job, uint64_t index, enum rb_err err)
{
    end_offline(job, "%sentry %llu of the log cannot be read (%s)",
                err == RB_ERR_MEMORY || err == RB_ERR_LIMIT ? "" : "damaged: ",
                (unsigned long long)index, rb_err_text(err));
}

/* Ends a job whose group belongs to no known stream: its files are left alone, and the log names
 * them. */
static void end_unknown(struct rb_js_recovery *job, const char *why)
{
    rb_log_err(job->js->text_log, "JetStream group %llu is not served, its files stay: %s",
               (unsigned long long)job->info.id, why);
    job->js->homes->forgot = true;
    end_job(job);
}

static bool reads_group(const struct rb_js_recovery *job)
{
    return job->stage == RB_JS_JOB_VOTE || job->stage == RB_JS_JOB_MEMBERS;
}

/* Reads the state, or entries from `index` on, into the next piece. */
static enum rb_err try_read(struct rb_js_recovery *job, uint64_t index)
{
    struct rb_js *js = job->js;
    struct rb_js_piece *piece = &job->pieces[job->turn];
    enum rb_err err = RB_ERR_MEMORY;
    for (uint32_t bytes = READ_BYTES; need_bytes(js, piece, bytes);
         bytes = piece->cap * 2 > READ_BYTES_MAX ? READ_BYTES_MAX : piece->cap * 2) {
        piece->read.owner = job;
        piece->read.bytes = piece->bytes;
        piece->read.len = piece->cap;
        piece->read.records = piece->records;
        piece->read.record_max = RB_JS_RECORDS_MAX;
        piece->read.passed = rb_js_home(js)->start.rounds.from;
        err = job->stage == RB_JS_JOB_STATE ? rb_wal_read_state(js->log, &piece->read, job->info.id,
                                                                RB_JS_STATE_STREAM, job->record_key)
              : job->stage == RB_JS_JOB_OUTLINE
                  ? rb_wal_read_state(js->log, &piece->read, job->info.id, RB_JS_STATE_OUTLINE, 0)
              : reads_group(job) ? rb_js_replica_read_state(js->log, &piece->read, job->info.id,
                                                            job->stage == RB_JS_JOB_MEMBERS)
                                 : rb_wal_read_entries(js->log, &piece->read, job->info.id, index);
        if (err != RB_ERR_INVALID || piece->cap >= READ_BYTES_MAX) {
            break;
        }
        err = RB_ERR_MEMORY;
    }
    job->turn ^= err == RB_OK;
    return err;
}

static void find_record(struct rb_js_recovery *job)
{
    job->stage = RB_JS_JOB_FIND;
    job->find.job = job;
    enum rb_err err = rb_js_find_begin(job->js, &job->find, job->info.id);
    job->retry = err == RB_ERR_FULL;
    if (err != RB_OK && err != RB_ERR_FULL) {
        end_unknown(job, "its record in the log is damaged, and its store cannot be opened");
    }
}

static void open_store(struct rb_js_recovery *job);

static void begin_read(struct rb_js_recovery *job)
{
    uint64_t index = job->stage == RB_JS_JOB_STATE ? 0 : job->stream->group.applied + 1;
    enum rb_err err = try_read(job, index);
    job->retry = err == RB_ERR_FULL || err == RB_ERR_BUSY;
    if (err == RB_OK || job->retry) {
        return;
    }
    if (err == RB_ERR_MEMORY) {
        rb_js_start_fail(job->js, "no memory to read the log", err);
    } else if (reads_group(job) || job->stage == RB_JS_JOB_OUTLINE) {
        open_store(job);
    } else if (job->stage == RB_JS_JOB_STATE && job->record_key == 0) {
        job->record_key = 1;
        begin_read(job);
    } else if (job->stage == RB_JS_JOB_STATE) {
        find_record(job);
    } else {
        end_unreadable(job, index, err);
    }
}

void rb_js_job_begin(struct rb_js *js, const struct rb_wal_group_info *info)
{
    struct rb_js_recovery *job = rb_alloc(js->budget, sizeof(*job));
    rb_assert(!js->ready_to_serve);
    if (job == NULL) {
        rb_js_start_fail(js, "no memory to read the log", RB_ERR_MEMORY);
        return;
    }
    job->js = js;
    job->info = *info;
    rb_out_init(&job->outline, js->budget);
    job->offline = rb_js_has_state(job->js->log, job->info.id, RB_JS_STATE_OFFLINE, 0);
    if (rb_js_rounds_enter(job)) {
        begin_read(job);
    }
}

/* The account by its name, created if needed; NULL: refused. */
static struct rb_js_account *account_of(struct rb_js *js, struct rb_slice name,
                                        struct rb_slice replica)
{
    struct rb_reader number = rb_reader_over(replica);
    return (rb_read_u64(&number) & RB_JS_META_BIT) != 0 ? rb_js_account_hidden(js)
                                                        : rb_js_account_named(js, name);
}

static void open_store(struct rb_js_recovery *job)
{
    job->stage = RB_JS_JOB_STORE;
    if (job->info.in_doubt) {
        rb_log_wrn(job->js->text_log,
                   "JetStream stream \"%.*s\": the log is damaged after its last record: its "
                   "newest messages may be missing",
                   RB_S_ARG(job->stream->name));
    }
    struct rb_js_outline outline;
    enum rb_err err = rb_js_stream_open_store(job->stream);
    if (err == RB_OK && rb_js_outline_read(rb_out_slice(&job->outline), &outline)) {
        rb_msgstore_scan_until(job->stream->store, outline.last_seq);
    }
    job->retry = err == RB_ERR_FULL;
    if (err != RB_OK && err != RB_ERR_FULL) {
        end_offline(job, "its store cannot be opened: %s", rb_err_text(err));
    }
}

static void make_stream(struct rb_js_recovery *job, struct rb_slice body)
{
    struct rb_js *js = job->js;
    struct rb_reader reader = rb_reader_over(body);
    uint64_t version = rb_read_u64(&reader), created_ns = rb_read_u64(&reader);
    struct rb_slice account_name = rb_js_get_text(&reader), name = rb_js_get_text(&reader);
    struct rb_slice json = rb_js_get_text(&reader), replica = { 0 };
    struct rb_arena *arena;
    struct rb_js_stream_config *config;
    if (version == RB_JS_STATE_REPLICA) {
        replica = rb_js_get_text(&reader);
    }
    if (!rb_reader_ok(&reader) || (version != RB_JS_STATE_VERSION && replica.len == 0) ||
        rb_js_stream_read_config(json, &arena, &config) != RB_OK) {
        end_unknown(job, "its record is not known to this version");
        return;
    }
    struct rb_js_account *account = account_of(js, account_name, replica);
    enum rb_err err =
        account == NULL || !rb_slice_equal(config->name, name) ||
                rb_js_stream_any(account, name) != NULL
            ? RB_ERR_IN_USE
            : rb_js_stream_make(account, job->info.id, created_ns, config, &job->stream);
    if (err == RB_ERR_IN_USE) {
        end_unknown(job, account == NULL ? "its account is not served here"
                                         : "its name is that of another one");
    } else if (err != RB_OK) {
        job->stream = NULL;
        rb_js_start_fail(js, "no memory for its streams", RB_ERR_MEMORY);
    } else {
        job->stream->replicated = js->options.is_replicated != NULL &&
                                  js->options.is_replicated(js->options.ctx, job->info.id);
        job->stream->recovery = job;
        if (replica.len > 0 && !rb_js_stream_set_origin(job->stream, replica)) {
            rb_js_start_fail(js, "no memory for its streams", RB_ERR_MEMORY);
        } else if (replica.len == 0 && rb_js_replica_known(js->log, job->info.id)) {
            end_offline(job, "damaged: its record does not name its other replicas");
        } else if (!js->core->bindings.edge && !js->homes->options.inspects &&
                   rb_js_has_state(js->log, job->info.id, RB_JS_STATE_HUB_NAME, 0)) {
            end_offline(job, "it belongs to the hub's account of that name: link the system "
                             "account again, or export the store");
        } else if (js->homes->options.inspects && replica.len > 0) {
            job->stream->replicated = false; /* all entries count: the commit index is not stored */
            open_store(job);
        } else if (replica.len > 0 && rb_js_is_alone(js) && !account->hidden) {
            job->stage = RB_JS_JOB_VOTE;
            begin_read(job);
        } else if (replica.len == 0 && job->info.base > 0) {
            job->stage = RB_JS_JOB_OUTLINE;
            begin_read(job);
        } else {
            open_store(job);
        }
    }
    rb_arena_destroy(arena);
}

static void replayed(struct rb_js_recovery *job)
{
    struct rb_js_stream *stream = job->stream;
    if (job->lost_count > 0) {
        rb_log_err(job->js->text_log,
                   "JetStream stream \"%.*s\" of account \"%.*s\" is served without %llu changes "
                   "that the damaged log lost",
                   RB_S_ARG(stream->name), RB_S_ARG(stream->account->ledger->name),
                   (unsigned long long)job->lost_count);
        stream->life->damaged = true;
        rb_js_epochs_forget(stream);
    }
    if (job->offline) {
        rb_js_states_remove_offline(job->js, job->info.id);
    }
    job->stage = RB_JS_JOB_DONE;
    end_job(job);
}

/* Entries up to here may refer to other sequences than they name. A later replay must treat the
 * entries after the lost one as this one does, and entries written from now on as valid. */
static uint64_t unsure_until(struct rb_js_recovery *job, uint64_t index)
{
    uint64_t until = UINT64_MAX;
    struct rb_wal_state_at at = { 0 };
    while (rb_wal_state_next(job->js->log, job->info.id, &at)) {
        if (at.type == RB_JS_STATE_PASSED && at.key >= index && at.key < until) {
            until = at.key;
        }
    }
    if (until == UINT64_MAX) {
        until = job->info.last;
        rb_js_states_put_passed(job->js, job->info.id, until);
    }
    return until;
}

/* Continues after entries that the log lost. A lost entry that may have been a message uses up a
 * sequence, so that later messages keep theirs. But the message may have been refused, or there
 * were several. So entries up to `unsure_until` that name sequences are skipped: a deleted message
 * that reappears is better than one deleted by mistake.
 */
static void pass_lost(struct rb_js_recovery *job)
{
    struct rb_js_stream *stream = job->stream;
    struct rb_js_group *group = &stream->group;
    uint8_t type = 0;
    while (group->applied < job->info.last &&
           (group->applied < job->info.base ||
            rb_wal_lost(job->js->log, job->info.id, group->applied + 1, &type))) {
        rb_js_group_pass(group, group->applied + 1);
        job->lost_count++;
        if (type != 0 && !rb_command_stores(type) && type != RB_JS_ENTRY_STAGED) {
            continue;
        }
        struct rb_msgstore_state state;
        rb_msgstore_state(stream->store, &state);
        /* A mirror asks its origin for the message again. */
        if (stream->config->mirror == NULL && state.last_seq < UINT64_MAX - 1) {
            rb_msgstore_skip(stream->store, state.last_seq + 1);
        }
        if (group->applied > job->unsure_until) {
            job->unsure_until = unsure_until(job, group->applied);
        }
    }
}

static bool names_sequences(const struct rb_wal_record *record)
{
    struct rb_command command;
    switch (record->type) {
    case RB_COMMAND_DELETE:
    case RB_COMMAND_DELIVERED:
    case RB_COMMAND_DELIVERED_BY_KEY:
    case RB_COMMAND_ACKED:
    case RB_COMMAND_DEAD:
    case RB_COMMAND_RESET:
        return true;
    case RB_COMMAND_PURGE:
        return rb_command_decode(record->type, record->body, &command) == RB_OK &&
               command.purge.below_seq > 0;
    default:
        return false;
    }
}

/* Starts the next read if none is in flight. */
static void go_on(struct rb_js_recovery *job)
{
    if (job->stream->phase == RB_JS_STREAM_OFFLINE) {
        end_job(job);
        return;
    }
    pass_lost(job);
    if (job->stream->group.applied >= job->info.last) {
        replayed(job);
    } else if (!reading(job) && rb_js_rounds_admit(job, job->stream->group.applied + 1)) {
        begin_read(job);
    } else if (!reading(job)) {
        rb_js_rounds_park(job);
    }
}

void rb_js_job_resume(struct rb_js_recovery *job)
{
    if (rb_js_rounds_enter(job)) {
        go_on(job);
    }
}

/* The checkpoint is ahead of the log, whose commands are written later: the log continues after it,
 * in its last term. */
static enum rb_err skip_log(struct rb_js_recovery *job, uint64_t restored)
{
    struct rb_js_stream *stream = job->stream;
    stream->life->prefix_write =
        (struct rb_wal_write){ .owner = stream, .tag = RB_JS_WRITE_STREAM };
    return rb_wal_drop_prefix(job->js->log, &stream->life->prefix_write, job->info.id, restored,
                              stream->group.term);
}

/* The store lost its checkpoints and was rebuilt from its messages alone, so message ids and
 * consumers are missing. If the log still has all commands, the stream is rebuilt from it in an
 * empty store.
 */
static bool made_anew(struct rb_js_recovery *job)
{
    struct rb_js_stream *stream = job->stream;
    struct rb_msgstore_state state;
    rb_msgstore_state(stream->store, &state);
    if (state.last_seq == 0 || job->info.base > 0) {
        return false;
    }
    rb_log_wrn(job->js->text_log,
               "JetStream stream \"%.*s\": its checkpoints are lost, rebuilding it from the log",
               RB_S_ARG(stream->name));
    rb_js_stream_uncount(stream);
    rb_msgstore_destroy(stream->store);
    stream->store = NULL;
    job->stage = RB_JS_JOB_CLEAR;
    return true;
}

void rb_js_recover_store_closed(struct rb_js_stream *stream)
{
    struct rb_js_recovery *job = stream->recovery;
    if (!job->js->closing) {
        open_store(job);
    } else if (job->stage == RB_JS_JOB_CLEAR) {
        job->stage = RB_JS_JOB_STORE; /* the next start opens the store */
    } else {
        rb_js_stream_store_closed(stream);
    }
}

void rb_js_recover_store_opened(struct rb_js_stream *stream, enum rb_err err)
{
    struct rb_js_recovery *job = stream->recovery;
    struct rb_slice blob;
    rb_assert(stream->recovery != nullptr);
    if (err != RB_OK) {
        end_offline(job, "its store cannot be opened: %s", rb_err_text(err));
        return;
    }
    uint64_t restored = rb_msgstore_restored(stream->store, &blob);
    if (restored > 0) {
        err = rb_js_stream_load(stream, blob);
        rb_msgstore_forget_blob(stream->store);
        if (err != RB_OK) {
            end_offline(job, err == RB_ERR_UNSUPPORTED ? "its checkpoint is of a newer version"
                             : err == RB_ERR_MEMORY    ? NO_MEMORY
                                                       : "damaged: its checkpoint cannot be read");
            return;
        }
    } else if (made_anew(job)) {
        return;
    } else if ((restored = rb_js_salvage_outline(job)) == 0 && stream->config->first_seq > 1) {
        rb_msgstore_skip(stream->store, stream->config->first_seq - 1);
    }
    if (stream->group_origin.len > 0 && stream->replicated) {
        rb_js_group_pass(&stream->group, restored);
        if (rb_msgstage_flagged(stream->store)) {
            stream->group.named = stream->group.orphaned = job->info.last;
        }
        rb_js_stream_settle(stream);
        replayed(job);
        return;
    }
    if (rb_js_remote_is_forgotten(stream) && !job->js->homes->options.inspects) {
        end_offline(job, RB_JS_REMOTE_FORGOTTEN);
        return;
    }
    if (restored < job->info.base && (!job->info.damaged || stream->life->damaged)) {
        if (!job->js->homes->options.inspects) {
            end_offline(job, "damaged: its checkpoints are older than the log; --export-store "
                             "saves its messages");
            return;
        }
        rb_js_salvage_begin(job);
        restored = job->info.base;
    }
    rb_js_group_pass(&stream->group, restored);
    if (job->info.last_term > stream->group.term) {
        stream->group.term = job->info.last_term; /* new entries have no earlier term */
    }
    job->stage = RB_JS_JOB_ENTRIES;
    rb_out_deinit(&job->outline);
    if (restored > job->info.last && skip_log(job, restored) != RB_OK) {
        end_offline(job, "the log cannot continue after its checkpoint");
        return;
    }
    rb_js_stream_settle(stream);
    go_on(job);
}

void rb_js_recover_found(struct rb_js_recovery *job)
{
    struct rb_out *record = &job->find.record;
    if (job->js->failed || job->js->closing) {
        rb_out_deinit(record);
        return;
    }
    if (record->len == 0) {
        end_unknown(job, "its record in the log is damaged, and its checkpoint has none");
        return;
    }
    rb_log_wrn(job->js->text_log,
               "JetStream group %llu: the log lost the record of its stream, the one in its "
               "checkpoint is used",
               (unsigned long long)job->info.id);
    struct rb_out own = *record;
    rb_out_init(record, job->js->budget);
    for (uint64_t key = 0; key < 2; key++) {
        rb_js_states_put_record(job->js, job->info.id, key, rb_out_slice(&own), true);
    }
    make_stream(job, rb_out_slice(&own));
    rb_out_deinit(&own);
}

/* Writes each missing copy of the stream's record: it was lost, or an earlier version wrote only
 * one. */
static void repair_record(struct rb_js_recovery *job, struct rb_slice body)
{
    for (uint64_t key = 0; key < 2; key++) {
        if (key != job->record_key &&
            (key < job->record_key ||
             !rb_js_has_state(job->js->log, job->info.id, RB_JS_STATE_STREAM, key))) {
            rb_js_states_put_record(job->js, job->info.id, key, body,
                                    rb_js_home(job->js)->start.damages > 0);
        }
    }
}

static enum rb_err replay_whole(struct rb_js_recovery *job, const struct rb_wal_record *record)
{
    if (rb_js_salvage_passes(job, record)) {
        rb_js_group_pass(&job->stream->group, record->index);
        return RB_OK;
    }
    return rb_js_group_replay(&job->stream->group, record);
}

/* A message whose body is damaged keeps its sequence and its size, so that later commands have the
 * effects that they had. */
static enum rb_err replay_staged(struct rb_js_recovery *job, const struct rb_wal_record *staged)
{
    struct rb_js_stream *const stream = job->stream;
    struct rb_js_pools *pools = &stream->account->js->pools;
    struct rb_js_unstaged found;
    enum rb_err err = rb_js_stage_read(pools, stream->store, staged, &found);
    if (err != RB_OK) {
        return err;
    }
    struct rb_wal_record record = *staged;
    struct rb_msgstore_state before;
    record.type = RB_COMMAND_PUBLISH;
    record.body = rb_slice_of(found.body, found.body_bytes);
    rb_msgstore_state(stream->store, &before);
    err = replay_whole(job, &record);
    if (found.lost) {
        rb_msgstage_lose(stream->store, before.last_seq + 1);
    }
    rb_js_pools_give(pools, found.body, found.body_bytes);
    return err;
}

/* How many of the entries are applied in this turn; the others are read once more. */
static uint32_t count_for_turn(const struct rb_wal_read *read)
{
    uint32_t count = 0;
    for (uint64_t bytes = 0; count < read->record_count && bytes < STAGED_BYTES; count++) {
        bytes += rb_js_stage_bytes(&read->records[count]);
    }
    return count;
}

/* Applies entries while the next ones are being read. */
static void replay(struct rb_js_recovery *job, const struct rb_wal_read *read)
{
    uint32_t count = count_for_turn(read);
    uint64_t next = read->index + count;
    if (next <= job->info.last && rb_js_rounds_admit(job, next)) {
        /* after an error: tried again when these are applied, and the error is handled then */
        (void)try_read(job, next);
    }
    for (uint32_t i = 0; i < count; i++) {
        struct rb_js_group *group = &job->stream->group;
        if (read->records[i].index <= job->unsure_until && names_sequences(&read->records[i])) {
            rb_js_group_pass(group, read->records[i].index);
            job->lost_count++;
            continue;
        }
        enum rb_err err = read->records[i].type == RB_JS_ENTRY_STAGED
                              ? replay_staged(job, &read->records[i])
                              : replay_whole(job, &read->records[i]);
        rb_js_home(job->js)->start.done++;
        if (err != RB_OK && err != RB_ERR_CORRUPT) {
            end_unreadable(job, read->records[i].index, err);
            return;
        }
        if (err != RB_OK) {
            end_offline(job, "entry %llu of its log is not known to this version",
                        (unsigned long long)read->records[i].index);
            return;
        }
        if (job->stream->phase == RB_JS_STREAM_OFFLINE) {
            break;
        }
    }
    go_on(job);
}

static void on_group(struct rb_js_recovery *job, const struct rb_wal_read *read)
{
    if (read->err == RB_OK && job->stage == RB_JS_JOB_VOTE) {
        job->incarnation = rb_js_replica_incarnation(read->records[0].body);
        job->stage = RB_JS_JOB_MEMBERS;
        begin_read(job);
        return;
    }
    job->stream->replicated =
        read->err != RB_OK ||
        !rb_js_replica_only(job->js->log, &job->info, read->records[0].body, job->incarnation);
    open_store(job);
}

static void on_outline(struct rb_js_recovery *job, const struct rb_wal_read *read)
{
    struct rb_js_outline outline;
    if (read->err == RB_OK && rb_js_outline_read(read->records[0].body, &outline) &&
        outline.index >= job->info.base) {
        rb_out_put(&job->outline, read->records[0].body);
    }
    open_store(job);
}

void rb_js_job_was_read(struct rb_js_recovery *job, struct rb_wal_read *read)
{
    if (job->ended) {
        end_job(job);
        return;
    }
    if (reads_group(job)) {
        on_group(job, read);
    } else if (job->stage == RB_JS_JOB_OUTLINE) {
        on_outline(job, read);
    } else if (read->err == RB_OK) {
        if (job->stage == RB_JS_JOB_ENTRIES) {
            replay(job, read);
        } else {
            repair_record(job, read->records[0].body);
            make_stream(job, read->records[0].body);
        }
    } else if (job->stage == RB_JS_JOB_STATE && job->record_key == 0) {
        job->record_key = 1;
        begin_read(job);
    } else if (job->stage == RB_JS_JOB_STATE) {
        find_record(job);
    } else if (read->err == RB_ERR_CORRUPT || read->err == RB_ERR_STALE) {
        go_on(job); /* the log counts a corrupt entry among the lost ones */
    } else {
        end_unreadable(job, job->stream->group.applied + 1, read->err);
    }
}

void rb_js_job_retry(struct rb_js_recovery *job)
{
    if (job->retry && job->stage == RB_JS_JOB_STORE) {
        open_store(job);
    } else if (job->retry && job->stage == RB_JS_JOB_FIND) {
        find_record(job);
    } else if (job->retry) {
        begin_read(job);
    }
}

bool rb_js_job_busy(const struct rb_js_recovery *job)
{
    return reading(job) || job->find.store != NULL || job->stage == RB_JS_JOB_CLEAR;
}
