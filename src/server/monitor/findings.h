/* findings.h - what is wrong with a server, with the cause and what to do. The dashboard and /metrics show the same findings
 * (docs/monitoring.md).
 *
 * 1. A finding needs only the view and its trends, and no other server's.
 * 2. Kind, account, stream, consumer and `about` tell one finding of a server from the others.
 * 3. One fault is one finding. What follows from it is an effect: a finding that names the kind of its cause. The dashboard
 *    and --diagnose list effects below their cause, and do not count them.
 * 4. A cause begins with words of ours, figures and names. What it quotes, which may have subjects, follows ": " or "; ".
 */
#pragma once

#include "server/monitor/monitor.h"

#define RB_FINDING_CAUSE_MAX 1024

/** By urgency: the kinds before RB_FINDING_FIRST_WARNING are critical. */
enum rb_finding_kind {
    RB_FINDING_STORAGE_FAILED,
    RB_FINDING_RESOURCE_EXHAUSTED,
    RB_FINDING_SERVER_TOO_OLD,
    RB_FINDING_META_LEADERLESS,
    RB_FINDING_SERVER_OFFLINE,
    RB_FINDING_STREAM_OFFLINE,
    RB_FINDING_STREAM_LEADERLESS,
    RB_FINDING_STREAM_DAMAGED,
    RB_FINDING_STREAM_FULL,
    RB_FINDING_BUCKET_FAILING,
    RB_FINDING_OBJECTS_UNREADABLE,
    RB_FINDING_STORE_COPIED,
    RB_FINDING_ORIGIN_DEAD,
    RB_FINDING_CERTIFICATE_EXPIRED,
    RB_FINDING_ROUTE_MISSING,
    RB_FINDING_GATEWAY_MISSING,
    RB_FINDING_REMOTE_MISSING,
    RB_FINDING_NOT_ACCEPTING,
    RB_FINDING_FIRST_WARNING = RB_FINDING_NOT_ACCEPTING,
    RB_FINDING_DISK_LOW,
    RB_FINDING_DISK_OVERBOOKED,
    RB_FINDING_LIMIT_NEAR,
    RB_FINDING_CERTIFICATE_EXPIRING,
    RB_FINDING_REPLICA_LAGGING,
    RB_FINDING_CONSUMER_REDELIVERING,
    RB_FINDING_CONSUMER_STUCK,
    RB_FINDING_CONSUMER_FALLING_BEHIND,
    RB_FINDING_VERSION_HELD_BACK,
    RB_FINDING_FEW_REPLICAS,
    RB_FINDING_OBJECTS_HELD_UP,
    RB_FINDING_BACKUP_INCOMPLETE,
    RB_FINDING_BACKUP_OVERDUE,
    RB_FINDING_JOBS_GIVEN_UP,
    RB_FINDING_ACCOUNT_THROTTLED,
    RB_FINDING_CONNECTIONS_REFUSED,
    RB_FINDING_MESSAGES_GIVEN_UP,
    RB_FINDING_KINDS
};

/** Texts are borrowed during `take`, and empty where they do not apply. */
struct rb_finding {
    enum rb_finding_kind kind;
    struct rb_slice account, label; /* label: the account's name for people */
    struct rb_slice stream, consumer;
    struct rb_slice about; /* a server, link, listener or limit */
    const char *cause;
    const char *advice;
    bool is_effect;
    enum rb_finding_kind
        caused_by; /* with is_effect; the server has a finding of that kind that is no effect */
};

struct rb_finding_sink {
    void (*take)(void *ctx, const struct rb_finding *finding);
    void *ctx;
};

const char *rb_finding_name(enum rb_finding_kind kind);
static inline const char *rb_finding_severity(enum rb_finding_kind kind)
{
    return kind < RB_FINDING_FIRST_WARNING ? "critical" : "warning";
}

/** True if all servers that have such a finding mean the same fault. */
static inline bool rb_finding_is_of_cluster(enum rb_finding_kind kind)
{
    return kind == RB_FINDING_META_LEADERLESS || kind == RB_FINDING_SERVER_OFFLINE;
}

/** Adds the parts of a report that findings need. `absent`: also the streams whose servers are all down. */
void rb_findings_plan(const struct rb_monitor_view *view, bool absent,
                      struct rb_report_request *request);
/** Leaves a part out of `request`, for a server that lacks memory. False: nothing more can be left out. */
bool rb_findings_want_less(struct rb_report_request *request);
/** Sets view->report, with as much of `request` as memory allows; `request` then says how much. Errors: as source->collect. */
[[nodiscard]] enum rb_err rb_findings_collect(const struct rb_monitor_source *source,
                                              struct rb_monitor_view *view,
                                              struct rb_report_request *request);
/** Gives all findings of the server. */
void rb_findings(const struct rb_monitor_view *view, const struct rb_finding_sink *sink);
/** Those of a stream without its consumers; those of place->consumer. */
void rb_findings_of_stream(const struct rb_monitor_view *view,
                           const struct rb_report_js_item *place,
                           const struct rb_finding_sink *sink);
void rb_findings_of_consumer(const struct rb_monitor_view *view,
                             const struct rb_report_js_item *place,
                             const struct rb_finding_sink *sink);
/** The most urgent of those. */
struct rb_fault {
    enum rb_finding_kind kind; /* RB_FINDING_KINDS: there is none */
    char cause[RB_FINDING_CAUSE_MAX];
};
void rb_fault_of(const struct rb_monitor_view *view, const struct rb_report_js_item *place,
                 struct rb_fault *ret_fault);
/** For the row of a stream: its own fault, or else one of a replica's server, its bucket or a consumer. */
void rb_fault_around(const struct rb_monitor_view *view, const struct rb_report_js_item *place,
                     struct rb_fault *ret_fault);

/** For the files of findings: sets the cause, and the kind's advice unless there is one, and gives the finding. */
__attribute__((format(printf, 3, 4))) void rb_finding_give(const struct rb_finding_sink *sink,
                                                           struct rb_finding finding,
                                                           const char *format, ...);
/** Makes the finding an effect of `cause`, if `follows` is true and it is none yet. */
static inline struct rb_finding rb_finding_effect(struct rb_finding finding, bool follows,
                                                  enum rb_finding_kind cause)
{
    if (follows && !finding.is_effect) {
        finding.is_effect = true;
        finding.caused_by = cause;
    }
    return finding;
}
/** True if the view has a finding of that kind: server_offline, gateway_missing, remote_missing, storage_failed or
 * bucket_failing. */
bool rb_findings_have(const struct rb_monitor_view *view, enum rb_finding_kind kind);
