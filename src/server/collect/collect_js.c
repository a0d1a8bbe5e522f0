/* collect_js.c - copies the state of a shard's JetStream for monitoring, in slices. */
#include <string.h>

#include "base/duration.h"
#include "base/number.h"
#include "base/steps.h"
#include "js/leader/leader.h"
#include "js/meta/assignment.h"
#include "js/remote/remote.h"
#include "js/request/documents.h"
#include "js/source/source.h"
#include "js/replica/replica.h"
#include "js/stream/tiers.h"
#include "server/jetstream/jetstream.h"
#include "server/shard/shard.h"
#include "server/collect/report.h"
#include "ringbus/shortage.h"

/* Copies the output of the API's writers into the report's arena; empty, and incomplete, when
 * memory was refused. */
static struct rb_slice keep(struct rb_report *report, struct rb_out *out)
{
    struct rb_slice kept = { 0 };
    if (out->failed) {
        report->incomplete = true;
    } else {
        kept = rb_report_text(report, rb_out_slice(out));
    }
    rb_out_deinit(out);
    return kept;
}

/* `consumer` NULL: those of the stream itself. */
static bool wants_documents(const struct rb_report_request *request, struct rb_slice stream,
                            const struct rb_slice *consumer)
{
    return request->js_documents &&
           (request->js_stream[0] == '\0' ||
            (rb_slice_equal(stream, rb_slice_text(request->js_stream)) &&
             (consumer == NULL || rb_slice_equal(*consumer, rb_slice_text(request->js_consumer)))));
}

static struct rb_slice copy_config(struct rb_report *report, const struct rb_js *js,
                                   const struct rb_js_stream_config *config)
{
    struct rb_out out;
    rb_out_init(&out, js->budget);
    rb_doc_write(&out, &rb_js_stream_config_type, config);
    return keep(report, &out);
}

static int64_t ago(const struct rb_js *js, const struct rb_js_consumer_position *position)
{
    return position->last_ns == 0 ? -1 : (int64_t)js->wall_ns - position->last_ns;
}

static uint64_t age_if_young(const struct rb_js *js, uint64_t created_ns)
{
    const uint64_t age_ns = js->wall_ns - rb_min(created_ns, js->wall_ns);
    return age_ns < RB_REPORT_YOUNG_NS ? rb_max(age_ns, 1) : 0;
}

/* The messages from the consumer's position on. A filter, or a gap among them, makes that an upper bound. */
static void tell_follower_pending(const struct rb_js_consumer *consumer,
                                  struct rb_report_consumer *to)
{
    const struct rb_js_consumer_applied *const applied = &consumer->applied;
    struct rb_msgstore_state state;
    if (applied->held != nullptr || applied->listing != nullptr || applied->seeks ||
        applied->starts.left > 0) {
        return; /* it has messages to deliver before its position, or seeks that position */
    }
    rb_msgstore_state(consumer->stream->store, &state);
    const uint64_t end = state.last_seq + 1;
    const uint64_t from = rb_min(rb_max(applied->next_seq, state.first_seq), end);
    const bool counts_all = from == state.first_seq || state.messages == end - state.first_seq;
    to->follower_pending = rb_min(end - from, state.messages);
    to->follower_pending_is =
        to->follower_pending == 0 || (consumer->filter_count == 0 && counts_all)
            ? RB_REPORT_EXACT
            : RB_REPORT_AT_MOST;
}

static void copy_consumer(struct rb_report *report, struct rb_js *js,
                          struct rb_js_consumer *consumer, struct rb_report_consumer *to)
{
    struct rb_js_consumer_info info;
    char why[256];
    rb_js_consumer_info(consumer, &info);
    *to = (struct rb_report_consumer){
        .description = rb_report_text(report, consumer->config->description),
        .created_ns = consumer->created_ns,
        .young_ns = age_if_young(js, consumer->created_ns),
        .direct = consumer->config->direct,
        .delivered_consumer_seq = consumer->delivered.consumer_seq,
        .delivered_stream_seq = consumer->delivered.stream_seq,
        .floor_consumer_seq = consumer->ack_floor.consumer_seq,
        .floor_stream_seq = consumer->ack_floor.stream_seq,
        .ack_pending = info.ack_pending,
        .redelivered = info.redelivered,
        .waiting = info.waiting,
        .pending = info.pending,
        .delivered_ago_ns = ago(js, &consumer->delivered),
        .acked_ago_ns = ago(js, &consumer->ack_floor),
        .why = rb_report_text(report, rb_js_consumer_why(consumer, why, sizeof(why))),
        .health = rb_js_consumer_health(consumer),
    };
    if (!rb_js_stream_leads(consumer->stream)) {
        tell_follower_pending(consumer, to);
    }
    const bool documents =
        wants_documents(&report->request, consumer->stream->name, &consumer->name);
    if (documents) {
        struct rb_out out;
        rb_out_init(&out, js->budget);
        rb_js_write_consumer_info(&out, consumer, false);
        rb_js_write_consumer_why(&out, consumer);
        to->info = keep(report, &out);
    }
    if ((documents || report->request.js_raft) && js->meta != NULL) {
        char group[32];
        rb_js_group_name(consumer->stream, consumer->name, group);
        to->group = rb_report_text(report, rb_slice_text(group));
    }
}

static void copy_origins(struct rb_report *report, const struct rb_js_stream *stream,
                         struct rb_report_stream *to)
{
    uint32_t count = stream->config->mirror != NULL ? 1 : stream->config->sources.count;
    to->mirrors = stream->config->mirror != NULL;
    to->from = count == 0 ? NULL : rb_report_take(report, count * sizeof(*to->from));
    for (uint32_t i = 0; to->from != NULL && i < count; i++) {
        struct rb_report_origin *from = &to->from[to->from_count++];
        *from = (struct rb_report_origin){ 0 };
        const struct rb_js_source_config *config =
            rb_js_source_watch(stream, i, &from->lag, &from->active_ns);
        from->name = rb_report_text(report, config->name);
        if (to->leads) {
            char why[64];
            from->why = rb_report_text(report, rb_js_source_why(stream, i, why, sizeof(why)));
            from->unreachable = rb_js_source_may_be_cut_off(stream, i);
        }
        if (config->external != NULL) {
            from->api = rb_report_text(report, config->external->api);
            from->deliver = rb_report_text(report, config->external->deliver);
        }
    }
}

static void copy_servers(struct rb_report *report, const struct rb_js_stream *stream,
                         struct rb_report_stream *to)
{
    struct rb_js_member_state states[2 * RB_JS_MEMBERS_MAX];
    uint32_t count = rb_js_member_states(stream, states, 2 * RB_JS_MEMBERS_MAX);
    to->replicas = count == 0 ? NULL : rb_report_take(report, count * sizeof(*to->replicas));
    for (uint32_t i = 0; to->replicas != NULL && i < count; i++) {
        to->replicas[to->replica_count++] = (struct rb_report_replica){
            .server = rb_report_text(report, states[i].server),
            .current = states[i].current,
            .offline = states[i].offline,
            .late = states[i].late,
            .unconfirmed = states[i].unconfirmed,
            .lag = states[i].lag,
        };
    }
}

static struct rb_slice copy_raft(struct rb_report *report, const struct rb_js_stream *stream)
{
    struct rb_out out;
    rb_out_init(&out, stream->account->js->budget);
    if (report->request.js_raft) {
        rb_js_write_raft_group(&out, stream);
    }
    return keep(report, &out);
}

static void copy_replica(struct rb_report *report, const struct rb_js_stream *stream,
                         struct rb_report_stream *to)
{
    struct rb_js *js = stream->account->js;
    struct rb_js_replica_view view;
    if (js->meta == NULL) {
        to->leader = rb_report_text(report, js->settings->server_name);
        to->leads = true;
        return;
    }
    rb_js_replica_view(stream, &view);
    to->leads = view.leads;
    to->stranded = view.stranded;
    to->lacks_room = js->now_ns < stream->usage.no_room_until_ns + RB_SHORTAGE_LASTS_NS &&
                     stream->usage.no_room_until_ns != 0;
    to->raft = copy_raft(report, stream);
    to->leader = rb_report_text(report, rb_slice_text(view.leader));
    to->group = rb_report_text(report, rb_slice_text(view.group));
    if (view.behind != NULL) {
        to->behind = rb_slice_text(view.behind);
    }
    if (report->request.js_replicas) {
        copy_servers(report, stream, to);
    }
}

static void copy_bucket_use(struct rb_report *report, const struct rb_js_stream *stream,
                            struct rb_report_stream *to)
{
    _Static_assert(RB_REPORT_TROUBLES == RB_JS_TROUBLES, "one text for each");
    struct rb_js_remote_status status;
    to->local_bytes = stream->usage.bytes;
    to->uses_bucket = rb_js_remote_status(stream, &status);
    if (!to->uses_bucket) {
        return;
    }
    to->remote_bytes = status.remote_bytes;
    to->kept_bytes = status.kept_bytes;
    to->backup_lag_s = status.unsaved_ns / RB_SECOND_NS;
    to->upload_lag_messages = status.lag_messages;
    to->upload_lag_s = status.lag_ns / RB_SECOND_NS;
    for (uint32_t i = 0; i < RB_JS_TROUBLES; i++) {
        to->troubles[i] = rb_report_text(report, rb_slice_text(status.troubles[i]));
    }
}

static struct rb_slice copy_subjects(struct rb_report *report, const struct rb_js *js,
                                     const struct rb_js_stream_config *config)
{
    struct rb_out out;
    rb_out_init(&out, js->budget);
    for (uint32_t i = 0; report->request.js_subjects && i < config->subjects.count; i++) {
        rb_out_put(&out, config->subjects.items[i]);
        rb_out_puts(&out, " ");
    }
    return keep(report, &out);
}

static int64_t consumer_limit(const struct rb_js_stream *stream)
{
    const int64_t own = stream->config->max_consumers;
    const int64_t of_account =
        rb_js_limits_of(stream->account, stream->config->num_replicas)->max_consumers;
    return own > 0 && (of_account < 1 || own < of_account) ? own : of_account;
}

static void copy_stream(struct rb_report *report, struct rb_js_stream *stream,
                        struct rb_report_stream *to)
{
    struct rb_js *js = stream->account->js;
    const char *why = stream->phase == RB_JS_STREAM_OFFLINE ? stream->why
                      : rb_js_group_stopped(&stream->group) ? "its log has stopped"
                                                            : "";
    *to = (struct rb_report_stream){
        .name = rb_report_text(report, stream->name),
        .created_ns = stream->created_ns,
        .offline = stream->phase == RB_JS_STREAM_OFFLINE,
        .why = rb_report_text(report, rb_slice_text(why)),
        .consumer_count = stream->consumers.count,
        .max_messages = stream->config->max_msgs,
        .max_bytes = stream->config->max_bytes,
        .max_consumers = consumer_limit(stream),
        .young_ns = age_if_young(js, stream->created_ns),
        .starts_late = stream->config->mirror != NULL || stream->config->first_seq > 1,
        .subjects = copy_subjects(report, js, stream->config),
        .max_local_bytes = stream->usage.reserved_bytes,
        .discards_new = stream->config->discard == RB_JS_DISCARD_NEW && !stream->config->sealed,
        .in_memory = stream->config->storage == RB_JS_MEMORY,
    };
    const bool documents = wants_documents(&report->request, stream->name, NULL);
    if (documents) {
        to->config = copy_config(report, js, stream->config);
    }
    if (stream->phase != RB_JS_STREAM_SERVING) {
        return;
    }
    to->served = true;
    const uint64_t missing = rb_msgstore_missing(stream->store);
    if (missing > 0 && to->why.len == 0) {
        char text[64];
        (void)snprintf(text, sizeof(text), "the files of %llu messages are missing",
                       (unsigned long long)missing);
        to->why = rb_report_text(report, rb_slice_text(text));
        to->damaged = true;
    }
    to->backup_gaps = rb_report_text(report, rb_js_leader_backup_gaps(stream));
    copy_replica(report, stream, to);
    struct rb_msgstore_state state;
    rb_msgstore_state(stream->store, &state);
    to->messages = state.messages;
    to->bytes = state.bytes;
    to->first_seq = state.last_seq == 0 ? 0 : state.first_seq; /* no message was ever stored */
    to->last_seq = state.last_seq;
    to->subject_count = state.subjects;
    copy_origins(report, stream, to);
    copy_bucket_use(report, stream, to);
    if (documents) {
        struct rb_out out;
        rb_out_init(&out, js->budget);
        rb_json_object(&out);
        rb_js_write_stream_state(&out, stream);
        rb_json_object_end(&out);
        to->state = keep(report, &out);
        rb_out_init(&out, js->budget);
        rb_js_write_stream_cluster(&out, stream);
        to->cluster = keep(report, &out);
        rb_out_init(&out, js->budget);
        rb_js_write_origins(&out, stream);
        to->origins = keep(report, &out);
    }
}

static void copy_quotas(struct rb_report *report, const struct rb_js_account *account,
                        struct rb_report_js_account *to)
{
    const uint32_t count = account->tiers != NULL ? RB_JS_TIERS
                           : account->limits.max_memory >= 0 || account->limits.max_storage >= 0
                               ? 1
                               : 0;
    to->quotas = count == 0 ? NULL : rb_report_take(report, count * sizeof(*to->quotas));
    for (uint32_t replicas = 1; to->quotas != NULL && replicas <= count; replicas++) {
        if (rb_js_has_limits(account, replicas)) {
            to->quotas[to->quota_count++] = (struct rb_report_quota){
                .replicas = account->tiers != NULL ? replicas : 0,
                .bytes = { rb_js_bytes_used(account, replicas, false),
                           rb_js_bytes_used(account, replicas, true) },
                .max_bytes = { rb_js_bytes_limit(account, replicas, false),
                               rb_js_bytes_limit(account, replicas, true) },
            };
        }
    }
}

static void copy_js_account(struct rb_report *report, struct rb_js_account *account)
{
    struct rb_report_js_account *to = rb_report_add_js_account(report);
    if (to == NULL) {
        return;
    }
    *to = (struct rb_report_js_account){
        .name = rb_report_text(report, account->account->name),
        .label = rb_report_text(report, rb_account_label(account->account)),
        .memory = account->ledger->bytes[true],
        .storage = account->ledger->bytes[false],
        .max_memory = account->limits.max_memory,
        .max_storage = account->limits.max_storage,
        .api_total = account->ledger->api_total,
        .api_errors = account->ledger->api_errors,
    };
    copy_quotas(report, account, to);
}

static void note_failure(struct rb_report *report, const struct rb_js *js)
{
    struct rb_wal_stats stats;
    rb_wal_stats(js->log, &stats);
    if (stats.stopped) {
        report->js_failure =
            RB_S("the log has stopped after a failed write, or its files were removed");
    } else if (stats.failure != RB_OK) {
        report->js_failure = RB_S("writes to the disk fail");
    }
    report->js_log_full |= stats.full;
}

/* Collects in slices. Accounts stay as long as the server. Streams and consumers may be deleted
 * meanwhile: the walks over streams and assignments go on after a name, and the names of a stream's
 * consumers are listed first. */

enum report_walk { WALK_NONE, WALK_STREAMS, WALK_ASSIGNMENTS };

struct rb_js_collect {
    uint32_t part_at;     /* the next home */
    struct rb_js *js;     /* NULL: begin with the next home */
    struct rb_list *next; /* of js->accounts.all */
    struct rb_js_account *account;
    uint32_t account_at, stream_cap;    /* in report->js_accounts, and the room for its streams */
    uint32_t consumer_at, consumer_end; /* of the last copied stream */
    uint32_t consumer_cap;              /* the room for its copies */
    struct rb_slice *names;             /* of its consumers */
    enum report_walk walk;              /* over `account`, after this name: */
    size_t last_len;
    uint8_t last[RB_JS_NAME_MAX];
};

#define BATCH_STREAMS 256
#define STREAM_STEPS 4
#define DOCUMENT_STEPS 24 /* additional steps for an item with its configuration and state */

/* A stream of the cluster that has to have a replica here, but has none. A new one gets some time. */
static bool is_missing(const struct rb_js *js, const struct rb_js_assignment *assignment)
{
    return !assignment->doc->deleted && assignment->version > 0 && !assignment->elsewhere &&
           !rb_js_assignment_is_new(assignment) &&
           rb_js_is_among(&assignment->doc->members, js->settings->server_name) &&
           rb_js_stream_any(assignment->account, assignment->doc->config.name) == NULL;
}

static void begin_batch(struct rb_report *report, struct rb_js_collect *collect)
{
    collect->account_at = report->js_account_count;
    collect->stream_cap = 0;
    copy_js_account(report, collect->account);
}

/* When a batch is full, this adds another entry for the account; rb_report_finish() merges the entries. NULL: no memory. */
static struct rb_report_stream *add_stream(struct rb_report *report, struct rb_js_collect *collect)
{
    const uint32_t listed = report->js_accounts[collect->account_at].listed_count;
    if (listed > 0 && listed == collect->stream_cap) {
        begin_batch(report, collect);
    }
    if (report->incomplete) {
        return NULL;
    }
    struct rb_report_js_account *to = &report->js_accounts[collect->account_at];
    if (to->streams == NULL) {
        const size_t count = (size_t)collect->account->stream_map.count + listed + 1;
        collect->stream_cap = count < BATCH_STREAMS ? (uint32_t)count : BATCH_STREAMS;
        to->streams = rb_report_take(report, collect->stream_cap * sizeof(*to->streams));
    }
    return to->streams == NULL ? NULL : &to->streams[to->listed_count++];
}

static void go_past(struct rb_js_collect *collect, struct rb_slice name)
{
    rb_assert(name.len <= sizeof(collect->last));
    collect->last_len = name.len;
    memcpy(collect->last, name.ptr, name.len);
}

static void list_consumers(struct rb_report *report, struct rb_js_collect *collect,
                           struct rb_js_stream *stream)
{
    uint32_t count = 0;
    collect->consumer_at = collect->consumer_end = 0;
    if (!report->request.js_consumers || stream->phase != RB_JS_STREAM_SERVING) {
        return;
    }
    rb_js_consumers_sort(stream);
    for (struct rb_list *link = stream->consumers.all.next; link != &stream->consumers.all;
         link = link->next) {
        count++;
    }
    collect->names = rb_report_take(report, count * sizeof(*collect->names));
    collect->consumer_cap = 0;
    for (struct rb_list *link = stream->consumers.all.next;
         collect->names != NULL && link != &stream->consumers.all; link = link->next) {
        collect->names[collect->consumer_end++] =
            rb_report_text(report, RB_CONTAINER(link, struct rb_js_consumer, of_stream)->name);
    }
}

static bool is_troubled(struct rb_js_consumer *consumer)
{
    char why[256];
    const struct rb_js_consumer_health health = rb_js_consumer_health(consumer);
    return health.worst_seq != 0 || health.repeated_count > 0 || health.spent_jobs > 0 ||
           health.lately_spent > 0 || rb_js_consumer_why(consumer, why, sizeof(why)).len > 0;
}

/* NULL: no memory. */
static struct rb_report_consumer *
add_consumer(struct rb_report *report, struct rb_js_collect *collect, struct rb_report_stream *to)
{
    if (to->listed_count == collect->consumer_cap) {
        collect->consumer_cap =
            report->request.js_troubled ? 2 * to->listed_count + 1 : collect->consumer_end;
        struct rb_report_consumer *const grown =
            rb_report_take(report, collect->consumer_cap * sizeof(*grown));
        if (grown == NULL) {
            return NULL;
        }
        for (uint32_t i = 0; i < to->listed_count; i++) {
            grown[i] = to->consumers[i];
        }
        to->consumers = grown;
    }
    return &to->consumers[to->listed_count++];
}

static void step_consumer(struct rb_report *report, struct rb_js_collect *collect)
{
    struct rb_report_js_account *account = &report->js_accounts[collect->account_at];
    struct rb_report_stream *to = &account->streams[account->listed_count - 1];
    struct rb_js_stream *stream = rb_js_stream_find(collect->account, to->name);
    struct rb_slice name = collect->names[collect->consumer_at++];
    struct rb_js_consumer *consumer = stream == NULL ? NULL : rb_js_consumer_find(stream, name);
    struct rb_report_consumer *const copy =
        consumer != NULL && (!report->request.js_troubled || is_troubled(consumer))
            ? add_consumer(report, collect, to)
            : NULL;
    if (copy != NULL) {
        copy_consumer(report, collect->js, consumer, copy);
        copy->name = name;
    }
}

static void step_stream(struct rb_report *report, struct rb_js_collect *collect)
{
    const struct rb_report_request *request = &report->request;
    struct rb_js_stream *stream =
        rb_js_stream_after(collect->account, rb_slice_of(collect->last, collect->last_len));
    if (stream == NULL) {
        collect->walk = request->js_streams || request->js_absent ? WALK_ASSIGNMENTS : WALK_NONE;
        collect->last_len = 0;
        return;
    }
    go_past(collect, stream->name);
    if (rb_js_stream_leads(stream)) {
        report->js_accounts[collect->account_at].led_streams++;
        report->js_accounts[collect->account_at].led_consumers += stream->consumers.count;
    }
    struct rb_report_stream *to =
        request->js_streams && rb_js_stream_find(collect->account, stream->name) != NULL
            ? add_stream(report, collect)
            : NULL;
    if (to != NULL) {
        copy_stream(report, stream, to);
        list_consumers(report, collect, stream);
    }
}

static bool is_absent(const struct rb_js *js, const struct rb_js_assignment *assignment)
{
    const struct rb_js_servers *servers = rb_js_meta_servers(js);
    const struct rb_slice *holder;
    uint32_t count = 0;
    for (; (holder = rb_js_holder(assignment->doc, count)) != NULL; count++) {
        const struct rb_js_server *server = rb_js_server_named(servers, *holder);
        if (rb_slice_equal(*holder, js->settings->server_name) ||
            (server != NULL && server->online)) {
            return false;
        }
    }
    return count > 0 && assignment->version > 0 && !assignment->doc->deleted;
}

static void copy_absent(struct rb_report *report, const struct rb_js_assignment *assignment)
{
    const struct rb_js_meta_record *doc = assignment->doc;
    const struct rb_js_account *account = assignment->account;
    const uint32_t count = doc->members.count + doc->leaving.count;
    struct rb_report_absent *to = rb_report_add_absent(report);
    struct rb_report_replica *replicas = rb_report_take(report, count * sizeof(*replicas));
    if (to == NULL || replicas == NULL) {
        return;
    }
    for (uint32_t i = 0; i < count; i++) {
        replicas[i] =
            (struct rb_report_replica){ .server = rb_report_text(report, *rb_js_holder(doc, i)),
                                        .offline = true };
    }
    *to = (struct rb_report_absent){ .account = rb_report_text(report, account->account->name),
                                     .label =
                                         rb_report_text(report, rb_account_label(account->account)),
                                     .stream = { .name = rb_report_text(report, doc->config.name),
                                                 .absent = true,
                                                 .in_memory = doc->config.storage == RB_JS_MEMORY,
                                                 .replicas = replicas,
                                                 .replica_count = count } };
    to->stream.subjects = copy_subjects(report, account->js, &doc->config);
    if (wants_documents(&report->request, doc->config.name, NULL)) {
        to->stream.config = copy_config(report, account->js, &doc->config);
    }
}

/* Only the account's home knows streams without a replica here, so each is found once. */
static void step_assignment(struct rb_report *report, struct rb_js_collect *collect)
{
    const struct rb_js_assignment *assignment =
        rb_js_assignment_after(collect->account, rb_slice_of(collect->last, collect->last_len));
    if (assignment == NULL) {
        collect->walk = WALK_NONE;
        return;
    }
    const struct rb_slice name = assignment->doc->config.name;
    go_past(collect, name);
    if (report->request.js_absent && collect->js->meta != NULL &&
        is_absent(collect->js, assignment)) {
        copy_absent(report, assignment);
        report->js_accounts[collect->account_at].absent_count++;
    } else if (report->request.js_streams && is_missing(collect->js, assignment)) {
        struct rb_report_stream *to = add_stream(report, collect);
        if (to != NULL) {
            *to = (struct rb_report_stream){ .name = rb_report_text(report, name),
                                             .behind = RB_S("stream not found") };
        }
    }
}

static void step_account(struct rb_report *report, struct rb_js_collect *collect)
{
    struct rb_slice only = rb_slice_text(report->request.js_account);
    struct rb_js_account *account = RB_CONTAINER(collect->next, struct rb_js_account, link);
    collect->next = collect->next->next;
    if (!account->enabled || (only.len > 0 && !rb_slice_equal(only, account->account->name))) {
        return;
    }
    collect->account = account;
    collect->walk = WALK_STREAMS;
    collect->last_len = 0;
    begin_batch(report, collect);
}

/* False: there is no further home. */
static bool step_home(const struct rb_jetstream_part *part, struct rb_report *report,
                      struct rb_js_collect *collect)
{
    struct rb_js *js = part == NULL ? NULL : rb_jetstream_part_js(part, collect->part_at++);
    if (js != NULL && !js->failed && !js->closing) {
        note_failure(report, js);
        const struct rb_js_stream *meta =
            js->accounts.hidden == NULL
                ? NULL
                : rb_js_stream_find(js->accounts.hidden, RB_S(RB_JS_META_STREAM));
        if (meta != NULL) {
            report->js_meta_raft = copy_raft(report, meta);
        }
        collect->js = js;
        collect->next = js->accounts.all.next;
    }
    return js != NULL;
}

bool rb_shard_report_js(void *shard, struct rb_report *report, struct rb_js_collect **ret_js,
                        uint32_t *steps)
{
    const struct rb_jetstream_part *part = rb_shard_jetstream(shard);
    struct rb_js_collect *collect = *ret_js;
    uint32_t documents =
        report->request.js_documents || report->request.js_raft ? DOCUMENT_STEPS : 0;
    if (collect == NULL) {
        collect = *ret_js = rb_report_take(report, sizeof(*collect));
    }
    while (!report->incomplete && *steps > 0) {
        uint32_t taken = 1;
        if (collect->js != NULL && collect->js->closing) {
            collect->js = NULL;
            collect->consumer_at = collect->consumer_end = 0;
            collect->walk = WALK_NONE;
        } else if (collect->consumer_at < collect->consumer_end) {
            step_consumer(report, collect);
            taken = STREAM_STEPS + documents;
        } else if (collect->walk == WALK_STREAMS) {
            step_stream(report, collect);
            taken = STREAM_STEPS + documents;
        } else if (collect->walk == WALK_ASSIGNMENTS) {
            step_assignment(report, collect);
            taken = STREAM_STEPS;
        } else if (collect->js != NULL && collect->next != &collect->js->accounts.all) {
            step_account(report, collect);
        } else {
            collect->js = NULL;
            if (!step_home(part, report, collect)) {
                return false;
            }
        }
        rb_steps_take(taken);
        *steps = *steps > taken ? *steps - taken : 0;
    }
    return true;
}
