/* findings_js.c - the findings about single streams and consumers. */
#include "js/remote/remote.h"
#include "server/monitor/findings.h"

#include <stdio.h>

#include "js/stream/metadata.h"
#include "server/text/text.h"

#define STUCK_NS (10 * RB_SECOND_NS)
#define REPEATED_MANY 10 /* messages; fewer follow from one restart of a worker */

static struct rb_finding at(enum rb_finding_kind kind, const struct rb_report_js_item *place)
{
    return (struct rb_finding){ .kind = kind,
                                .account = place->account,
                                .label = place->label,
                                .stream = place->stream->name,
                                .consumer =
                                    place->consumer != NULL ? place->consumer->name : RB_S("") };
}

/* Streams */

static struct rb_finding effect_of(const struct rb_monitor_view *view, struct rb_finding finding,
                                   bool may_follow, enum rb_finding_kind cause)
{
    return rb_finding_effect(finding, may_follow && rb_findings_have(view, cause), cause);
}

static void find_absent(const struct rb_monitor_view *view, const struct rb_report_js_item *place,
                        const struct rb_finding_sink *sink)
{
    const struct rb_report_stream *stream = place->stream;
    struct rb_finding finding =
        effect_of(view, at(RB_FINDING_STREAM_OFFLINE, place), true, RB_FINDING_SERVER_OFFLINE);
    finding.advice = "Start a server with its store. If the stores are lost, delete the stream and "
                     "restore its backup.";
    if (stream->replica_count == 1) {
        rb_finding_give(sink, finding, "it is offline: its only server, %.*s, is down",
                        RB_S_ARG(stream->replicas[0].server));
    } else {
        rb_finding_give(sink, finding, "it is offline: all of its %u servers are down",
                        stream->replica_count);
    }
}

static void find_unserved(const struct rb_monitor_view *view, const struct rb_report_js_item *place,
                          const struct rb_finding_sink *sink)
{
    const struct rb_report_stream *stream = place->stream;
    const bool in_cluster = view->cluster_name[0] != '\0';
    const char *const on = in_cluster ? " on " : "";
    const char *const server = in_cluster ? view->server_name : "";
    const bool log_failed = view->report != NULL && view->report->js_failure.len > 0;
    if (stream->damaged) {
        rb_finding_give(sink, at(RB_FINDING_STREAM_DAMAGED, place), "it is damaged%s%s: %.*s", on,
                        server, RB_S_ARG(stream->why));
    } else if (stream->why.len > 0 || (stream->behind.len > 0 && stream->replica_count == 1)) {
        rb_finding_give(sink,
                        effect_of(view, at(RB_FINDING_STREAM_OFFLINE, place),
                                  log_failed && !stream->offline, RB_FINDING_STORAGE_FAILED),
                        "it is offline%s%s: %.*s", on, server,
                        RB_S_ARG(stream->why.len > 0 ? stream->why : stream->behind));
    } else if (stream->behind.len > 0 && stream->replica_count > 1 && stream->leader.len == 0) {
        rb_finding_give(sink,
                        effect_of(view, at(RB_FINDING_STREAM_LEADERLESS, place),
                                  rb_report_lacks_server(stream), RB_FINDING_SERVER_OFFLINE),
                        "it takes no messages: %.*s", RB_S_ARG(stream->behind));
    } else if (stream->behind.len > 0) {
        struct rb_finding finding =
            effect_of(view, at(RB_FINDING_REPLICA_LAGGING, place), true, RB_FINDING_STORAGE_FAILED);
        finding.about = rb_slice_text(view->server_name);
        rb_finding_give(sink, finding, "the replica on %s is not current: %.*s", view->server_name,
                        RB_S_ARG(stream->behind));
    }
}

static void find_full(const struct rb_report_js_item *place, const struct rb_finding_sink *sink)
{
    const struct rb_report_stream *stream = place->stream;
    const uint64_t average_bytes = stream->messages == 0 ? 0 : stream->bytes / stream->messages;
    char text[RB_BYTES_TEXT_MAX];
    if (stream->max_messages > 0 && stream->messages >= (uint64_t)stream->max_messages) {
        rb_finding_give(sink, at(RB_FINDING_STREAM_FULL, place),
                        "it is full and refuses new messages: max_msgs of %lld is reached",
                        (long long)stream->max_messages);
    } else if (stream->max_bytes > 0 &&
               stream->bytes + average_bytes > (uint64_t)stream->max_bytes) {
        rb_finding_give(sink, at(RB_FINDING_STREAM_FULL, place),
                        "it is full and refuses new messages: max_bytes of %s has no room for one "
                        "of average size",
                        rb_text_binary_bytes(stream->max_bytes, text));
    }
}

static void find_dead_origins(const struct rb_monitor_view *view,
                              const struct rb_report_js_item *place,
                              const struct rb_finding_sink *sink)
{
    const struct rb_report_stream *stream = place->stream;
    const struct rb_report_origin *first = NULL;
    uint32_t count = 0;
    bool all_unreachable = true;
    char others[48] = "";
    for (uint32_t i = 0; i < stream->from_count; i++) {
        all_unreachable &= stream->from[i].why.len == 0 || stream->from[i].unreachable;
        if (stream->from[i].why.len > 0 && count++ == 0) {
            first = &stream->from[i];
        }
    }
    if (count > 1) {
        (void)snprintf(others, sizeof(others), "; nor from %u more of its sources", count - 1);
    }
    if (first != NULL) {
        const bool is_far = first->api.len > 0;
        struct rb_finding finding = at(RB_FINDING_ORIGIN_DEAD, place);
        finding = effect_of(view, finding, all_unreachable && is_far, RB_FINDING_REMOTE_MISSING);
        finding = effect_of(view, finding, all_unreachable && !is_far, RB_FINDING_SERVER_OFFLINE);
        finding = effect_of(view, finding, all_unreachable, RB_FINDING_GATEWAY_MISSING);
        rb_finding_give(sink, finding, "it %s nothing from %.*s: %.*s%s",
                        stream->mirrors ? "mirrors" : "sources", RB_S_ARG(first->name),
                        RB_S_ARG(first->why), others);
    }
}

static void find_late_followers(const struct rb_report_js_item *place,
                                const struct rb_finding_sink *sink)
{
    for (uint32_t i = 0; i < place->stream->replica_count; i++) {
        const struct rb_report_replica *replica = &place->stream->replicas[i];
        struct rb_finding finding = at(RB_FINDING_REPLICA_LAGGING, place);
        finding.about = replica->server;
        if (!replica->late || replica->offline) {
            continue;
        }
        if (replica->unconfirmed) {
            rb_finding_give(sink, finding,
                            "the replica on %.*s has not confirmed any entry to the leader yet",
                            RB_S_ARG(replica->server));
        } else {
            rb_finding_give(sink, finding,
                            "the replica on %.*s is more than a second behind, by %llu entries",
                            RB_S_ARG(replica->server), (unsigned long long)replica->lag);
        }
    }
}

static void find_bucket_troubles(const struct rb_report_js_item *place,
                                 const struct rb_finding_sink *sink)
{
    static const struct {
        enum rb_finding_kind kind;
        const char *about, *advice;
    } troubles[RB_JS_TROUBLES] = {
        [RB_JS_TROUBLE_NO_BUCKET] = { RB_FINDING_OBJECTS_UNREADABLE, "object_storage",
                                      "Add object_storage to this server's configuration, and "
                                      "restart it." },
        [RB_JS_TROUBLE_OBJECT] = { RB_FINDING_OBJECTS_UNREADABLE, "object",
                                   "Check the bucket's name and the key, put the object back, or "
                                   "remove those messages from the stream." },
        [RB_JS_TROUBLE_LIMIT] = { RB_FINDING_OBJECTS_HELD_UP, "max_remote",
                                  "Raise the account's max_remote, or remove messages." },
        [RB_JS_TROUBLE_DAMAGE] = { RB_FINDING_OBJECTS_HELD_UP, "damage",
                                   "Repair the disk or put the file back, and restart; or delete "
                                   "that message." },
        [RB_JS_TROUBLE_EVICTION] = { RB_FINDING_OBJECTS_HELD_UP, "object",
                                     "Give all servers the same bucket and key, and copy the "
                                     "object there; or remove those messages from the stream." },
        [RB_JS_TROUBLE_RECALL] = { RB_FINDING_OBJECTS_HELD_UP, "recall",
                                   "Remove the cause, or set ringbus.local_bytes on the stream "
                                   "again." },
        [RB_JS_TROUBLE_FOREIGN] = { RB_FINDING_OBJECTS_HELD_UP, "manifest",
                                    "Export that manifest if you need its messages, and then "
                                    "remove it (object-storage.md)." },
        [RB_JS_TROUBLE_OVERDUE] = { RB_FINDING_BACKUP_OVERDUE, "manifest",
                                    "Check the bucket, the network to it, and the account's "
                                    "max_remote. A recovery would lack those changes." },
    };
    for (uint32_t i = 0; i < RB_JS_TROUBLES; i++) {
        if (place->stream->troubles[i].len > 0) {
            struct rb_finding finding = at(troubles[i].kind, place);
            finding.about = rb_slice_text(troubles[i].about);
            finding.advice = troubles[i].advice;
            rb_finding_give(sink, finding, "%.*s", RB_S_ARG(place->stream->troubles[i]));
        }
    }
}

void rb_findings_of_stream(const struct rb_monitor_view *view,
                           const struct rb_report_js_item *place,
                           const struct rb_finding_sink *sink)
{
    if (place->stream->absent) {
        find_absent(view, place, sink);
        return;
    }
    find_unserved(view, place, sink);
    find_bucket_troubles(place, sink);
    if (place->stream->leads) {
        if (place->stream->discards_new) {
            find_full(place, sink);
        }
        find_dead_origins(view, place, sink);
        find_late_followers(place, sink);
        if (place->stream->backup_gaps.len > 0) {
            rb_finding_give(sink, at(RB_FINDING_BACKUP_INCOMPLETE, place),
                            "its last backup left out %.*s", RB_S_ARG(place->stream->backup_gaps));
        }
    }
}

/* Consumers */

/* The remedy for a consumer that one of its own settings holds back. NULL: none does. */
static const char *advice_for_setting(const struct rb_report_consumer *consumer)
{
    static const struct {
        const char *why, *advice; /* as rb_js_consumer_why() begins */
    } settings[] = {
        { "max_ack_pending",
          "Find out why its workers acknowledge late or never, or raise max_ack_pending." },
        { RB_JS_MAX_DELIVER_RATE,
          "Raise " RB_JS_MAX_DELIVER_RATE
          " in the consumer's metadata, or publish less. More workers do not help." },
        { "waiting for the rate limit", "Raise the consumer's rate_limit_bps, or publish less." },
        { "waiting as long as between", "Use a consumer whose replay_policy is instant." },
        { "each pending message waits",
          "Make its workers acknowledge sooner, or spread the messages over more keys." },
        { "dead letters wait", "Make the dead-letter stream take messages again." },
    };
    for (size_t i = 0; i < _Countof(settings); i++) {
        if (rb_slice_starts(consumer->why, rb_slice_text(settings[i].why))) {
            return settings[i].advice;
        }
    }
    return nullptr;
}

/* For a consumer that has no other finding. */
static void find_growing_backlog(const struct rb_monitor_view *view,
                                 const struct rb_report_js_item *place,
                                 const struct rb_finding_sink *sink)
{
    const struct rb_report_consumer *const consumer = place->consumer;
    char span[RB_UPTIME_TEXT_MAX];
    if (consumer->pending == 0 || consumer->health.rests) {
        return;
    }
    const struct rb_backlog_growth growth = rb_trends_growth(view->trends, place);
    if (growth.messages > 0) {
        struct rb_finding finding = at(RB_FINDING_CONSUMER_FALLING_BEHIND, place);
        finding.advice = advice_for_setting(consumer);
        const struct rb_slice why = finding.advice != nullptr ? consumer->why : RB_S("");
        rb_finding_give(
            sink, finding,
            "it falls ever further behind, by %llu messages in the last %s, and has "
            "%llu to deliver%s%.*s",
            (unsigned long long)growth.messages, rb_uptime_text(growth.span_ms * 1000000, span),
            (unsigned long long)consumer->pending, why.len > 0 ? ": " : "", RB_S_ARG(why));
    }
}

void rb_findings_of_consumer(const struct rb_monitor_view *view,
                             const struct rb_report_js_item *place,
                             const struct rb_finding_sink *sink)
{
    const struct rb_report_consumer *consumer = place->consumer;
    const struct rb_js_consumer_health *health = &consumer->health;
    if (!place->stream->leads || consumer->direct || health->is_abandoned) {
        return;
    }
    if (health->spent_jobs > 0) {
        rb_finding_give(sink, at(RB_FINDING_JOBS_GIVEN_UP, place),
                        "%u of its jobs have used up max_deliver, and stay in the work queue",
                        health->spent_jobs);
    } else if (health->lately_spent > 0) {
        rb_finding_give(
            sink, at(RB_FINDING_MESSAGES_GIVEN_UP, place),
            "%u of its messages recently reached max_deliver without an acknowledgement",
            health->lately_spent);
    }
    if (consumer->why.len > 0 && health->still_ns >= STUCK_NS) {
        char text[RB_UPTIME_TEXT_MAX];
        struct rb_finding finding = at(RB_FINDING_CONSUMER_STUCK, place);
        finding.advice = advice_for_setting(consumer);
        rb_finding_give(
            sink, finding, "it has stood still for %s with %llu messages to deliver: %.*s",
            rb_uptime_text(health->still_ns, text),
            (unsigned long long)(consumer->pending > 0 ? consumer->pending : consumer->ack_pending),
            RB_S_ARG(consumer->why));
    } else if (health->worst_seq != 0) {
        rb_finding_give(sink, at(RB_FINDING_CONSUMER_REDELIVERING, place),
                        "message %llu is still unacknowledged after %u deliveries",
                        (unsigned long long)health->worst_seq, health->worst_deliveries);
    } else if (health->repeated_count >= REPEATED_MANY) {
        rb_finding_give(sink, at(RB_FINDING_CONSUMER_REDELIVERING, place),
                        "it has delivered %llu of its %llu unacknowledged messages more than once",
                        (unsigned long long)health->repeated_count,
                        (unsigned long long)consumer->ack_pending);
    } else {
        find_growing_backlog(view, place, sink);
    }
}

static void keep_most_urgent(void *ctx, const struct rb_finding *finding)
{
    struct rb_fault *fault = ctx;
    if (finding->kind < fault->kind) {
        fault->kind = finding->kind;
        (void)snprintf(fault->cause, sizeof(fault->cause), "%s", finding->cause);
    }
}

void rb_fault_of(const struct rb_monitor_view *view, const struct rb_report_js_item *place,
                 struct rb_fault *ret_fault)
{
    const struct rb_finding_sink sink = { keep_most_urgent, ret_fault };
    ret_fault->kind = RB_FINDING_KINDS;
    ret_fault->cause[0] = '\0';
    if (place->consumer != NULL) {
        rb_findings_of_consumer(view, place, &sink);
    } else {
        rb_findings_of_stream(view, place, &sink);
    }
}

/* Names the most urgent fault among the stream's consumers. */
static void find_consumers_fault(const struct rb_monitor_view *view, struct rb_report_js_item place,
                                 struct rb_fault *fault)
{
    for (uint32_t i = 0; i < place.stream->listed_count; i++) {
        struct rb_fault own;
        place.consumer = &place.stream->consumers[i];
        rb_fault_of(view, &place, &own);
        if (own.kind < fault->kind) {
            rb_finding_give(&(struct rb_finding_sink){ keep_most_urgent, fault },
                            at(own.kind, &place), "consumer %.*s: %s",
                            RB_S_ARG(place.consumer->name), own.cause);
        }
    }
}

void rb_fault_around(const struct rb_monitor_view *view, const struct rb_report_js_item *place,
                     struct rb_fault *ret_fault)
{
    const struct rb_report_stream *const stream = place->stream;
    const struct rb_finding_sink sink = { keep_most_urgent, ret_fault };
    rb_fault_of(view, place, ret_fault);
    if (ret_fault->kind != RB_FINDING_KINDS) {
        return;
    }
    for (uint32_t i = 0; i < stream->replica_count; i++) {
        if (stream->replicas[i].offline) {
            rb_finding_give(&sink, at(RB_FINDING_SERVER_OFFLINE, place),
                            "its replica on %.*s is down", RB_S_ARG(stream->replicas[i].server));
        }
    }
    if (stream->uses_bucket && rb_findings_have(view, RB_FINDING_BUCKET_FAILING)) {
        rb_finding_give(&sink, at(RB_FINDING_BUCKET_FAILING, place), "its object storage fails: %s",
                        view->jetstream.bucket.why);
    }
    find_consumers_fault(view, *place, ret_fault);
}
