/* findings.c - the kinds of findings, and those about a server as a whole: its links, certificates, disk and limits. */
#include "server/monitor/findings.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/number.h"
#include "core/throttled_users.h"
#include "js/js.h"
#include "proto/protocol.h"
#include "server/text/text.h"

/* Tools that renew certificates do so 30 days before their end. */
#define CERTIFICATE_NEAR_S (21 * 86400)
#define THROTTLED_NS (5 * RB_SECOND_NS) /* a burst passes sooner */
#define REPLICA_GAP 4u
#define BUCKET_FAILING_NS UINT64_C(2000000000) /* a few retries are normal */
#define NEAR_TENTHS 9                          /* of a disk or a limit */
#define SAMPLE_BYTES (UINT64_C(64) << 20) /* so many stored bytes show what files take for them */

static const struct {
    const char *name, *advice;
} kinds[RB_FINDING_KINDS] = {
    [RB_FINDING_STORAGE_FAILED] = { "storage_failed", "Repair the disk, and restart the server. "
                                                      "Its log has the details." },
    [RB_FINDING_RESOURCE_EXHAUSTED] = { "resource_exhausted", NULL },
    [RB_FINDING_SERVER_TOO_OLD] = { "server_too_old", RB_JS_TOO_OLD_REMEDY },
    [RB_FINDING_META_LEADERLESS] = { "meta_leaderless",
                                     "Bring a majority of the servers back. If they are lost for "
                                     "good, read operations.md and run as a user of the system "
                                     "account: nats server cluster rescue" },
    [RB_FINDING_SERVER_OFFLINE] = { "server_offline", NULL },
    [RB_FINDING_STREAM_OFFLINE] = { "stream_offline", "Remove the cause and restart the server; "
                                                      "operations.md says how for each cause." },
    [RB_FINDING_STREAM_LEADERLESS] = { "stream_leaderless",
                                       "Bring a majority of its servers back. If they are lost for "
                                       "good, rescue the stream as operations.md says." },
    [RB_FINDING_STREAM_DAMAGED] = { "stream_damaged",
                                    "Stop the server and put the missing files back; or purge the "
                                    "lost messages; or restore the stream from a backup." },
    [RB_FINDING_STREAM_FULL] = { "stream_full", "Raise the limit, let consumers or a purge remove "
                                                "messages, or set discard to old." },
    [RB_FINDING_BUCKET_FAILING] = { "bucket_failing",
                                    "Check the endpoint, the bucket and the credentials. Meanwhile "
                                    "readers of old messages wait, and the disk fills." },
    [RB_FINDING_OBJECTS_UNREADABLE] = { "objects_unreadable", NULL },
    [RB_FINDING_STORE_COPIED] = { "store_copied",
                                  "Stop the server that runs on the copy, or give it another "
                                  "prefix. Meanwhile the bucket grows." },
    [RB_FINDING_BACKUP_OVERDUE] = { "backup_overdue", NULL },
    [RB_FINDING_OBJECTS_HELD_UP] = { "objects_held_up", NULL },
    [RB_FINDING_BACKUP_INCOMPLETE] = { "backup_incomplete",
                                       "Keep an earlier backup that has those messages. Repair the "
                                       "disk or delete the damaged messages, and back up again." },
    [RB_FINDING_ORIGIN_DEAD] = { "origin_dead",
                                 "Check that the origin stream exists and has a leader. Then check "
                                 "the links, imports and permissions between the two streams." },
    [RB_FINDING_CERTIFICATE_EXPIRED] = { "certificate_expired",
                                         "New connections fail: renew the certificate, and reload "
                                         "the server." },
    [RB_FINDING_ROUTE_MISSING] = { "route_missing",
                                   "Start the other server; or check its address, the firewall, "
                                   "and the cluster's login and certificates." },
    [RB_FINDING_GATEWAY_MISSING] = { "gateway_missing",
                                     "Check the other cluster, the gateway's URLs, and its login "
                                     "and certificates. The log has the last error." },
    [RB_FINDING_REMOTE_MISSING] = { "remote_missing", "Check the hub, the remote's URLs, and its "
                                                      "login and certificates." },
    [RB_FINDING_NOT_ACCEPTING] = { "not_accepting",
                                   "If the server is starting, wait. If it is in lame duck mode, "
                                   "start it again after it has stopped." },
    [RB_FINDING_DISK_LOW] = { "disk_low", "Free space, enlarge the disk, or lower the limits of "
                                          "streams. A full disk refuses publishes." },
    [RB_FINDING_DISK_OVERBOOKED] = { "disk_overbooked",
                                     "Lower max_bytes, or enlarge the disk. On a full disk streams "
                                     "refuse messages instead of discarding old ones." },
    [RB_FINDING_LIMIT_NEAR] = { "limit_near", "Raise the limit, or remove messages. At the limit, "
                                              "publishes are refused." },
    [RB_FINDING_CERTIFICATE_EXPIRING] = { "certificate_expiring",
                                          "Renew the certificate, and reload the server." },
    [RB_FINDING_REPLICA_LAGGING] = { "replica_lagging",
                                     "If the lag does not shrink, check that server's disk and its "
                                     "link to the leader." },
    [RB_FINDING_CONSUMER_REDELIVERING] = { "consumer_redelivering",
                                           "Find out why the worker fails, or raise ack_wait. Set "
                                           "max_deliver to limit the attempts for each message." },
    [RB_FINDING_CONSUMER_STUCK] = { "consumer_stuck",
                                    "Start its workers, or find out why they take no messages. "
                                    "Delete it if nobody needs it." },
    [RB_FINDING_CONSUMER_FALLING_BEHIND] = { "consumer_falling_behind",
                                             "Add workers, or make them faster. The stream's "
                                             "limits may remove messages before the consumer "
                                             "gets them." },
    [RB_FINDING_VERSION_HELD_BACK] = { "version_held_back", NULL },
    [RB_FINDING_FEW_REPLICAS] = { "few_replicas",
                                  "To spread the replicas evenly, run as a user "
                                  "of the system account: nats request '$JS.API.META.REBALANCE' '' "
                                  "(maintenance.md)." },
    [RB_FINDING_JOBS_GIVEN_UP] = { "jobs_given_up",
                                   "No worker gets these messages again. Publish them again and "
                                   "delete the old ones, or give the consumer a dead-letter stream "
                                   "(jetstream.md)." },
    [RB_FINDING_ACCOUNT_THROTTLED] = { "account_throttled",
                                       "Raise the limit, or let the publisher send less. Its "
                                       "messages are delayed, and none is lost." },
    [RB_FINDING_CONNECTIONS_REFUSED] = { "connections_refused", "Raise the limit, or close "
                                                                "connections that nobody needs." },
    [RB_FINDING_MESSAGES_GIVEN_UP] = { "messages_given_up",
                                       "The consumer does not deliver these messages again. Find "
                                       "out "
                                       "why its workers do not acknowledge them. Raise max_deliver "
                                       "or ack_wait, or give it a dead-letter stream "
                                       "(jetstream.md)." },
};

const char *rb_finding_name(enum rb_finding_kind kind)
{
    return kinds[kind].name;
}

void rb_finding_give(const struct rb_finding_sink *sink, struct rb_finding finding,
                     const char *format, ...)
{
    char cause[RB_FINDING_CAUSE_MAX];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(cause, sizeof(cause), format, args);
    va_end(args);
    finding.cause = cause;
    finding.advice = finding.advice != NULL ? finding.advice : kinds[finding.kind].advice;
    sink->take(sink->ctx, &finding);
}

static struct rb_finding about(enum rb_finding_kind kind, const char *what)
{
    return (struct rb_finding){ .kind = kind, .about = rb_slice_text(what) };
}

/* Links */

static bool has_outbound(const struct rb_report *report, const char *cluster)
{
    bool found = false;
    for (uint32_t i = 0; report != NULL && i < report->gateway_count; i++) {
        found |= report->gateways[i].outbound &&
                 rb_slice_equal(report->gateways[i].name, rb_slice_text(cluster));
    }
    return found;
}

static bool is_offline(const struct rb_jetstream_meta *meta, const char *name)
{
    bool found = false;
    for (uint32_t i = 0; i < meta->other_count; i++) {
        found |= !meta->others[i].online && strcmp(meta->others[i].name, name) == 0;
    }
    return found;
}

/* NULL: no missing route is known to lead to that server. */
static const struct rb_missing_route *lost_route_to(const struct rb_monitor_view *view,
                                                    const char *name)
{
    for (uint32_t i = 0; i < view->lost_route_count; i++) {
        if (strcmp(view->lost_routes[i].server, name) == 0) {
            return &view->lost_routes[i];
        }
    }
    return NULL;
}

/* The finding about a server that is down has its route. A route that has never had a connection may lead to one, too. */
static void find_missing_routes(const struct rb_monitor_view *view,
                                const struct rb_finding_sink *sink)
{
    const struct rb_jetstream_meta *const meta = &view->jetstream.meta;
    char routes[RB_FINDING_CAUSE_MAX] = "";
    uint32_t count = 0, candidate_count = 0;
    bool any_named = false;
    for (uint32_t i = 0; i < view->lost_route_count; i++) {
        const struct rb_missing_route *const route = &view->lost_routes[i];
        const bool named = route->server[0] != '\0';
        const size_t len = strlen(routes);
        if (!is_offline(meta, route->server)) {
            (void)snprintf(routes + len, sizeof(routes) - len, "%s%s%s%s: %s",
                           count++ > 0 ? "; nor to " : "", route->server, named ? " at " : "",
                           route->place, route->why);
            any_named |= named;
        }
    }
    for (uint32_t i = 0; i < meta->other_count; i++) {
        candidate_count +=
            !meta->others[i].online && lost_route_to(view, meta->others[i].name) == NULL;
    }
    if (count > 0) {
        rb_finding_give(sink,
                        rb_finding_effect(about(RB_FINDING_ROUTE_MISSING, ""),
                                          !any_named && count <= candidate_count,
                                          RB_FINDING_SERVER_OFFLINE),
                        "no route to %s", routes);
    }
}

static void find_missing_links(const struct rb_monitor_view *view,
                               const struct rb_finding_sink *sink)
{
    const struct rb_config_lists *lists = view->config->lists;
    for (uint32_t i = 0; lists->gateway != NULL && i < lists->gateway->options.remote_count; i++) {
        const char *name = lists->gateway->options.remotes[i].name;
        if (!has_outbound(view->report, name)) {
            rb_finding_give(sink, about(RB_FINDING_GATEWAY_MISSING, name),
                            "no gateway to the cluster %s", name);
        }
    }
    for (uint32_t i = 0; lists->leaf != NULL && i < lists->leaf->options.remote_count; i++) {
        const struct rb_leaf_remote *remote = &lists->leaf->options.remotes[i];
        const char *why = view->remotes[i].why;
        char name[32];
        /* As in ringbus_leaf_remote_up: two may have one URL. */
        (void)snprintf(name, sizeof(name), "remote %u", i);
        struct rb_finding finding = about(RB_FINDING_REMOTE_MISSING, name);
        finding.account = finding.label =
            rb_slice_text(remote->account != NULL ? remote->account : "");
        if (!remote->disabled && !view->remotes[i].connected) {
            rb_finding_give(sink, finding, "no leaf node connection to %s%s%s",
                            remote->urls[0].shown, why[0] == '\0' ? "" : ": ", why);
        }
    }
}

static void note_kind(void *found, const struct rb_finding *finding)
{
    ((bool *)found)[finding->kind] = true;
}

bool rb_findings_have(const struct rb_monitor_view *view, enum rb_finding_kind kind)
{
    const struct rb_jetstream_meta *const meta = &view->jetstream.meta;
    bool found[RB_FINDING_KINDS] = {
        [RB_FINDING_STORAGE_FAILED] =
            rb_view_disk_full(view) || (view->report != NULL && view->report->js_failure.len > 0),
        [RB_FINDING_BUCKET_FAILING] = view->jetstream.bucket.failing_ns >= BUCKET_FAILING_NS,
    };
    for (uint32_t i = 0; i < meta->other_count; i++) {
        found[RB_FINDING_SERVER_OFFLINE] |= !meta->others[i].online;
    }
    if (kind == RB_FINDING_GATEWAY_MISSING || kind == RB_FINDING_REMOTE_MISSING) {
        find_missing_links(view, &(struct rb_finding_sink){ note_kind, found });
    }
    return found[kind];
}

static void find_ending_certificates(const struct rb_monitor_view *view,
                                     const struct rb_finding_sink *sink)
{
    const struct {
        const char *users;
        int64_t end_s;
    } certificates[] = {
        { "clients", view->tls_not_after_s },
        { "WebSocket clients", view->ws_tls_not_after_s },
        { "MQTT clients", view->mqtt_tls_not_after_s },
        { "routes", view->cluster_tls_not_after_s },
        { "gateways", view->gateway_tls_not_after_s },
        { "leaf nodes", view->leaf_tls_not_after_s },
        { "a hub", view->remote_tls_not_after_s },
    };
    for (size_t i = 0; i < sizeof(certificates) / sizeof(certificates[0]); i++) {
        const char *users = certificates[i].users;
        const int64_t left_s = certificates[i].end_s - (int64_t)(view->now_wall_ns / RB_SECOND_NS);
        char text[RB_UPTIME_TEXT_MAX];
        if (certificates[i].end_s == 0 || left_s >= CERTIFICATE_NEAR_S) {
            continue;
        }
        (void)rb_uptime_text((uint64_t)(left_s < 0 ? -left_s : left_s) * RB_SECOND_NS, text);
        const enum rb_finding_kind kind =
            left_s < 0 ? RB_FINDING_CERTIFICATE_EXPIRED : RB_FINDING_CERTIFICATE_EXPIRING;
        struct rb_finding finding = about(kind, users);
        for (size_t k = 0; k < i; k++) { /* listeners may share a certificate */
            finding =
                rb_finding_effect(finding, certificates[k].end_s == certificates[i].end_s, kind);
        }
        rb_finding_give(sink, finding, "the certificate for %s %s %s%s", users,
                        left_s < 0 ? "expired" : "expires in", text, left_s < 0 ? " ago" : "");
    }
}

/* Resources */

/* Lists what the server has lately refused for lack of `resource`, each behind "; ". */
static const char *list_refusals(const struct rb_monitor_view *view, enum rb_resource resource,
                                 char text[RB_FINDING_CAUSE_MAX])
{
    char user[RB_SHORTAGE_USER_MAX];
    text[0] = '\0';
    for (enum rb_growth growth = 0; growth < RB_GROWTHS; growth++) {
        const size_t len = strlen(text);
        if (rb_shortage_lasts(view->shortages, view->now_ns, resource, growth, user)) {
            (void)snprintf(text + len, RB_FINDING_CAUSE_MAX - len, "; not enough for %s: %s",
                           rb_growth_name(growth), user);
        }
    }
    return text;
}

static bool lacks(const struct rb_monitor_view *view, enum rb_resource resource,
                  char refused[RB_FINDING_CAUSE_MAX])
{
    return list_refusals(view, resource, refused)[0] != '\0' ||
           (resource == RB_RESOURCE_MEMORY && view->jetstream.lacks_memory);
}

/* A full disk is a failed storage. */
static void find_shortages(const struct rb_monitor_view *view, const struct rb_finding_sink *sink)
{
    static const char *const advice[RB_RESOURCES] = {
        [RB_RESOURCE_MEMORY] = "Remove streams, consumers or clients that use the memory, or give "
                               "the server more (memory_budget, MemoryMax).",
        [RB_RESOURCE_DESCRIPTORS] =
            "Disconnect clients, or raise the limit of open files (LimitNOFILE, ulimit -n).",
        [RB_RESOURCE_THREADS] = "Raise the limit of threads (TasksMax, ulimit -u).",
    };
    char refused[RB_FINDING_CAUSE_MAX];
    for (enum rb_resource resource = RB_RESOURCE_MEMORY; resource < RB_RESOURCES; resource++) {
        const char *const name = rb_resource_name(resource);
        struct rb_finding finding = about(RB_FINDING_RESOURCE_EXHAUSTED, name);
        finding.advice = advice[resource];
        if (lacks(view, resource, refused)) {
            rb_finding_give(sink, finding, "the server is out of %s%s", name, refused);
        }
    }
}

/* JetStream */

/* `finding.about` names the limit; `max_bytes` below 1: there is none. */
static void find_near_limit(const struct rb_finding_sink *sink, struct rb_finding finding,
                            int64_t used_bytes, int64_t max_bytes)
{
    char used[RB_BYTES_TEXT_MAX], max[RB_BYTES_TEXT_MAX];
    if (max_bytes > 0 && used_bytes >= max_bytes - max_bytes / 10 * (10 - NEAR_TENTHS)) {
        rb_finding_give(sink, finding, "%s of %s are used (%.*s)",
                        rb_text_binary_bytes(used_bytes, used),
                        rb_text_binary_bytes(max_bytes, max), RB_S_ARG(finding.about));
    }
}

static void find_near_quotas(const struct rb_report_js_account *account,
                             const struct rb_finding_sink *sink)
{
    for (uint32_t i = 0; i < 2 * account->quota_count; i++) {
        const struct rb_report_quota *const quota = &account->quotas[i / 2];
        const bool memory = i % 2 != 0;
        char name[64], tier[24] = "";
        if (quota->replicas != 0) {
            (void)snprintf(tier, sizeof(tier), " in tier R%u", quota->replicas);
        }
        (void)snprintf(name, sizeof(name), "the account's %s%s", memory ? "max_mem" : "max_file",
                       tier);
        struct rb_finding finding = about(RB_FINDING_LIMIT_NEAR, name);
        finding.account = account->name;
        finding.label = account->label;
        find_near_limit(sink, finding, quota->bytes[memory], quota->max_bytes[memory]);
    }
}

static void find_near_limits(const struct rb_monitor_view *view, const struct rb_finding_sink *sink)
{
    const struct rb_jetstream_totals *js = &view->jetstream;
    uint64_t used_bytes = 0, budget_bytes = 0;
    for (uint32_t i = 0; i < view->shard_count; i++) {
        used_bytes += view->shards[i].memory_used_bytes;
        budget_bytes += view->shards[i].memory_limit_bytes;
    }
    char refused[RB_FINDING_CAUSE_MAX];
    find_near_limit(sink,
                    rb_finding_effect(about(RB_FINDING_LIMIT_NEAR, "memory_budget"),
                                      lacks(view, RB_RESOURCE_MEMORY, refused),
                                      RB_FINDING_RESOURCE_EXHAUSTED),
                    (int64_t)used_bytes, (int64_t)budget_bytes);
    find_near_limit(sink,
                    rb_finding_effect(about(RB_FINDING_LIMIT_NEAR, "max_file_store"),
                                      rb_view_disk_full(view), RB_FINDING_STORAGE_FAILED),
                    (int64_t)js->storage, js->max_stored);
    find_near_limit(sink, about(RB_FINDING_LIMIT_NEAR, "max_memory_store"), (int64_t)js->memory,
                    js->max_memory);
    for (uint32_t i = 0; view->report != NULL && i < view->report->js_account_count; i++) {
        find_near_quotas(&view->report->js_accounts[i], sink);
    }
}

/* One finding for each account, about the first of its users. */
static void find_throttled_accounts(const struct rb_monitor_view *view,
                                    const struct rb_finding_sink *sink)
{
    uint32_t told[RB_THROTTLED_USERS_MAX], told_count = 0;
    struct rb_throttled_user user;
    for (uint32_t at = 0;
         view->throttled_users != nullptr &&
         rb_throttled_users_next(view->throttled_users, view->now_ns, &at, &user);) {
        bool is_news = view->now_ns >= user.since_ns + THROTTLED_NS;
        for (uint32_t i = 0; i < told_count; i++) {
            is_news &= told[i] != user.account_id;
        }
        if (is_news) {
            told[told_count++] = user.account_id;
            rb_finding_give(sink,
                            (struct rb_finding){ .kind = RB_FINDING_ACCOUNT_THROTTLED,
                                                 .account = rb_slice_text(user.account),
                                                 .label = rb_slice_text(user.label) },
                            "the %s's %s of %llu a second holds its publishers back%s%s",
                            rb_limit_scope(user.limit), rb_rate_name(rb_limit_unit(user.limit)),
                            (unsigned long long)user.rate, user.user[0] == '\0' ? "" : ": user ",
                            user.user);
        }
    }
}

static void find_refusals(const struct rb_monitor_view *view, const struct rb_finding_sink *sink)
{
    const struct rb_reached_limits *const refusals =
        view->report != nullptr ? view->report->refusals : nullptr;
    for (uint32_t i = 0; refusals != nullptr && i < RB_REACHED_LIMITS_MAX; i++) {
        const struct rb_reached_limit *const note = &refusals->notes[i];
        const bool of_clients = note->limit == RB_REFUSES_CLIENTS;
        const char *const option = of_clients ? "max_connections" : "max_leafnodes";
        struct rb_finding finding = about(RB_FINDING_CONNECTIONS_REFUSED, option);
        finding.account = rb_slice_text(note->account);
        finding.label = rb_slice_text(note->label);
        if (note->until_ns != 0) {
            rb_finding_give(
                sink, finding, "new %s are refused, because the %s's %s of %lld is reached",
                of_clients ? "clients" : "leaf nodes",
                note->account[0] != '\0' ? "account" : "server", option, (long long)note->max);
        }
    }
}

struct disk_users {
    struct rb_report_js_item largest;
    uint64_t unused_bytes; /* of max_bytes */
};

static void count_disk_user(void *ctx, const struct rb_report_js_item *place)
{
    struct disk_users *const users = ctx;
    const struct rb_report_stream *const stream = place->stream;
    if (stream->absent || stream->in_memory) {
        return;
    }
    if (users->largest.stream == NULL || stream->local_bytes > users->largest.stream->local_bytes) {
        users->largest = *place;
    }
    if (stream->max_local_bytes > (int64_t)stream->local_bytes) {
        users->unused_bytes =
            rb_min(users->unused_bytes + (uint64_t)stream->max_local_bytes - stream->local_bytes,
                   INT64_MAX / 2);
    }
}

static void give_full_disk(const struct rb_monitor_view *view,
                           const struct rb_report_js_item *largest,
                           const struct rb_finding_sink *sink)
{
    struct rb_finding finding = about(RB_FINDING_STORAGE_FAILED, "disk");
    char user[RB_FINDING_CAUSE_MAX] = "", refused[RB_FINDING_CAUSE_MAX], bytes[RB_BYTES_TEXT_MAX];
    if (largest->stream != NULL) {
        (void)snprintf(user, sizeof(user), "; the largest stream is %.*s of account %.*s, with %s",
                       RB_S_ARG(largest->stream->name), RB_S_ARG(largest->account),
                       rb_text_binary_bytes((int64_t)largest->stream->local_bytes, bytes));
    }
    finding.advice = "Purge or delete streams, or enlarge the disk. The server resumes by itself.";
    rb_finding_give(sink, finding, "no space left on the disk%s%s%s",
                    view->jetstream.quota_bytes != 0 ? " under its quota" : "", user,
                    list_refusals(view, RB_RESOURCE_DISK, refused));
}

/* One of three: the disk is full, nearly full, or will be. */
static void find_short_disk(const struct rb_monitor_view *view, const struct rb_finding_sink *sink)
{
    const struct rb_jetstream_totals *const js = &view->jetstream;
    const uint64_t disk_bytes = js->quota_bytes != 0 ? js->quota_bytes : js->disk_bytes;
    struct disk_users users = { 0 };
    char left[RB_BYTES_TEXT_MAX], all[RB_BYTES_TEXT_MAX];
    rb_report_each_stream(view->report, count_disk_user, &users);
    const uint64_t percent =
        rb_min(js->store_bytes * 100 / (js->storage + 1), RB_JETSTREAM_FILE_PERCENT);
    const uint64_t needed_bytes =
        users.unused_bytes / 100 *
        (js->storage < SAMPLE_BYTES ? RB_JETSTREAM_FILE_PERCENT : percent);
    (void)rb_text_binary_bytes((int64_t)js->disk_free_bytes, left);
    if (rb_view_disk_full(view)) {
        give_full_disk(view, &users.largest, sink);
    } else if (js->disk_free_bytes < disk_bytes / 10 * (10 - NEAR_TENTHS)) {
        rb_finding_give(sink, about(RB_FINDING_DISK_LOW, ""), "the disk of %s has %s of %s left",
                        js->directory, left, rb_text_binary_bytes((int64_t)disk_bytes, all));
    } else if (disk_bytes != 0 && needed_bytes > js->disk_free_bytes) {
        rb_finding_give(
            sink, about(RB_FINDING_DISK_OVERBOOKED, ""),
            "streams need about %s more to reach their max_bytes, and the disk of %s has %s left",
            rb_text_binary_bytes((int64_t)needed_bytes, all), js->directory, left);
    }
}

static void find_bad_storage(const struct rb_monitor_view *view, const struct rb_finding_sink *sink)
{
    const struct rb_jetstream_totals *js = &view->jetstream;
    if (view->report != NULL && view->report->js_failure.len > 0) {
        rb_finding_give(sink, about(RB_FINDING_STORAGE_FAILED, "disk"), "%.*s",
                        RB_S_ARG(view->report->js_failure));
    } else {
        find_short_disk(view, sink);
    }
    if (js->missing_homes != 0) {
        struct rb_finding finding = about(RB_FINDING_STORAGE_FAILED, "home");
        const int home = __builtin_ctzll(js->missing_homes);
        char advice[256];
        (void)snprintf(advice, sizeof(advice),
                       "To accept the loss, remove the file jetstream/" RB_JS_MISSING_HOME
                       "%d in the store directory, and restart the server. If you have a copy of "
                       "the home, put it back first (operations.md).",
                       home);
        finding.advice = advice;
        rb_finding_give(sink, finding,
                        "home %d of the store was missing, in whole or in part, so its streams "
                        "with one replica refuse publishes",
                        home);
    }
}

/* Ends `advice` with the command that removes a server, as a shell takes it. */
static const char *advise_removal(const char *advice, const char *server,
                                  char text[RB_FINDING_CAUSE_MAX])
{
    static const char plain[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_.-";
    const char *const quote = server[strspn(server, plain)] == '\0' ? "" : "'";
    struct rb_out out = rb_out_over(text, RB_FINDING_CAUSE_MAX - 1);
    rb_out_printf(&out,
                  "%s If it is gone for good, run as a user of the system account: "
                  "nats server cluster peer-remove %s",
                  advice, quote);
    for (const char *at = server; *at != '\0'; at++) {
        rb_out_put(&out, *at == '\'' ? RB_S("'\\''") : rb_slice_of(at, 1));
    }
    rb_out_puts(&out, quote);
    text[out.len] = '\0';
    return text;
}

static void find_lost_servers(const struct rb_monitor_view *view,
                              const struct rb_finding_sink *sink)
{
    const struct rb_jetstream_meta *const meta = &view->jetstream.meta;
    struct rb_finding leaderless =
        rb_finding_effect(rb_finding_effect(about(RB_FINDING_META_LEADERLESS, ""),
                                            rb_findings_have(view, RB_FINDING_SERVER_OFFLINE),
                                            RB_FINDING_SERVER_OFFLINE),
                          view->lost_route_count > 0, RB_FINDING_ROUTE_MISSING);
    if (meta->set_aside) {
        struct rb_finding aside = about(RB_FINDING_META_LEADERLESS, "set aside");
        aside.advice = "Copy its store if you need it, empty the store, and start the server again "
                       "(operations.md).";
        rb_finding_give(sink, aside, "the cluster went on without this server after a rescue");
    } else if (meta->cluster != NULL && meta->leader[0] == '\0') {
        leaderless.advice = meta->may_rescue
                                ? nullptr
                                : "Start all servers, and check the routes between them. None may "
                                  "be a nats-server with JetStream (migration.md).";
        rb_finding_give(sink, leaderless,
                        "the meta group has no leader, so streams cannot be made or changed%s%s",
                        meta->lacking[0] == '\0' ? "" : ": ", meta->lacking);
    }
    for (uint32_t i = 0; i < meta->other_count; i++) {
        const char *const name = meta->others[i].name;
        const struct rb_missing_route *const route = lost_route_to(view, name);
        char details[sizeof(*route) + 16] = "";
        if (route != NULL) {
            (void)snprintf(details, sizeof(details), "; route %s: %s", route->place, route->why);
        }
        if (!meta->others[i].online) {
            char advice[RB_FINDING_CAUSE_MAX];
            struct rb_finding finding = about(RB_FINDING_SERVER_OFFLINE, name);
            finding.advice =
                advise_removal("Start the server, or repair its network.", name, advice);
            rb_finding_give(sink, finding, "%s is down, and its replicas are offline%s", name,
                            details);
        }
    }
}

static void find_old_servers(const struct rb_jetstream_meta *meta,
                             const struct rb_finding_sink *sink)
{
    if (meta->too_old.name[0] != '\0') {
        struct rb_finding finding = about(RB_FINDING_SERVER_TOO_OLD, meta->too_old.name);
        rb_finding_give(sink, finding, "%s runs a release which is too old for this cluster",
                        meta->too_old.name);
    }
    for (uint32_t i = 0; i < meta->holder_count; i++) {
        const struct rb_jetstream_old_server *const old = &meta->holders[i];
        char why[32] = "is down";
        if (old->protocol != 0) {
            (void)snprintf(why, sizeof(why), "runs release 0.%u.0", old->protocol);
        }
        char advice[RB_FINDING_CAUSE_MAX];
        struct rb_finding finding = about(RB_FINDING_VERSION_HELD_BACK, old->name);
        finding.advice =
            advise_removal("Upgrade and start that server. The cluster's version rises a day "
                           "later, or at once with $JS.API.META.UPGRADE (upgrading.md).",
                           old->name, advice);
        rb_finding_give(
            sink,
            rb_finding_effect(finding, old->protocol == 0 && is_offline(meta, old->name),
                              RB_FINDING_SERVER_OFFLINE),
            "%s %s, and holds the cluster at version %u", old->name, why, meta->version);
    }
    if (meta->mean_ha_assets >= 2 * meta->ha_assets + REPLICA_GAP) {
        rb_finding_give(sink, about(RB_FINDING_FEW_REPLICAS, ""),
                        "this server has %u replicas, and the cluster's servers have %u on average",
                        meta->ha_assets, meta->mean_ha_assets);
    }
}

struct finding_walk {
    const struct rb_monitor_view *view;
    const struct rb_finding_sink *sink;
    uint64_t
        lagging[RB_JS_SERVERS_MAX]; /* hashes of the names of servers with a replica that lags */
    uint32_t lagging_count;
};

/* A slow server is one fault, however many of its replicas lag. */
static void take_of_stream(void *ctx, const struct rb_finding *finding)
{
    struct finding_walk *const walk = ctx;
    bool repeats = false;
    if (finding->kind == RB_FINDING_REPLICA_LAGGING && !finding->is_effect) {
        const uint64_t server = rb_slice_hash(finding->about);
        for (uint32_t i = 0; i < walk->lagging_count; i++) {
            repeats |= walk->lagging[i] == server;
        }
        if (!repeats && walk->lagging_count < RB_JS_SERVERS_MAX) {
            walk->lagging[walk->lagging_count++] = server;
        }
    }
    const struct rb_finding given =
        rb_finding_effect(*finding, repeats, RB_FINDING_REPLICA_LAGGING);
    walk->sink->take(walk->sink->ctx, &given);
}

static void visit_stream(void *ctx, const struct rb_report_js_item *of_stream)
{
    struct finding_walk *const walk = ctx;
    struct rb_report_js_item place = *of_stream;
    rb_findings_of_stream(walk->view, &place, &(struct rb_finding_sink){ take_of_stream, walk });
    for (uint32_t i = 0; i < place.stream->listed_count; i++) {
        place.consumer = &place.stream->consumers[i];
        rb_findings_of_consumer(walk->view, &place, walk->sink);
    }
}

void rb_findings_plan(const struct rb_monitor_view *view, bool absent,
                      struct rb_report_request *request)
{
    request->js = request->js_streams = request->js_consumers = request->js_replicas =
        view->jetstream.enabled;
    request->js_absent = absent;
    request->refusals = true;
    request->gateways = view->config->lists->gateway != NULL;
}

bool rb_findings_want_less(struct rb_report_request *request)
{
    if (!request->js_troubled) {
        request->js_troubled = true;
    } else if (request->js_consumers) {
        request->js_consumers = false;
    } else if (request->js_streams) {
        request->js_streams = request->js_absent = false;
    } else {
        return false;
    }
    return true;
}

enum rb_err rb_findings_collect(const struct rb_monitor_source *source,
                                struct rb_monitor_view *view, struct rb_report_request *request)
{
    enum rb_err err;
    do {
        view->report = NULL;
        err = source->collect(source->ctx, request, &view->report);
    } while (err == RB_ERR_MEMORY && rb_findings_want_less(request));
    return err;
}

void rb_findings(const struct rb_monitor_view *view, const struct rb_finding_sink *sink)
{
    const char *progress = view->jetstream.progress;
    if (!view->accepting) {
        rb_finding_give(sink, about(RB_FINDING_NOT_ACCEPTING, ""),
                        "the server takes no new clients%s%s", progress[0] == '\0' ? "" : ": ",
                        progress);
    }
    find_missing_routes(view, sink);
    find_missing_links(view, sink);
    find_ending_certificates(view, sink);
    find_shortages(view, sink);
    find_near_limits(view, sink);
    find_throttled_accounts(view, sink);
    find_refusals(view, sink);
    find_bad_storage(view, sink);
    if (rb_findings_have(view, RB_FINDING_BUCKET_FAILING)) {
        rb_finding_give(sink, about(RB_FINDING_BUCKET_FAILING, ""), "object storage fails: %s",
                        view->jetstream.bucket.why);
    }
    if (view->jetstream.has_twin) {
        rb_finding_give(
            sink, about(RB_FINDING_STORE_COPIED, ""),
            "a copy of this store uses the same bucket and prefix, so neither deletes objects");
    }
    find_lost_servers(view, sink);
    find_old_servers(&view->jetstream.meta, sink);
    rb_report_each_stream(view->report, visit_stream, &(struct finding_walk){ view, sink });
}
