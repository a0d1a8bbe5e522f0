/* lead_log.c - the log's lines about the leaders of streams. The new leader says why there was an election, and the former
 * one why it has stepped down.
 *
 * A server's first few lines appear at once. Further ones wait in a batch that all homes share, so the number of lines
 * grows neither with the streams nor with the shards.
 */
#include <stdio.h>

#include "base/duration.h"
#include "js/handover/handover.h"
#include "js/meta/meta.h"
#include "js/replica/replica.h"

#define AT_ONCE_LINES 10
#define AT_ONCE_NS (30 * RB_SECOND_NS) /* for so many lines */
#define BATCH_NS (2 * RB_SECOND_NS)
#define TEXT_MAX 512

static const char *server_name_of(const struct rb_js *js, uint64_t node)
{
    const struct rb_js_server *const server =
        js->meta != NULL ? rb_js_server_numbered(rb_js_meta_servers(js), node) : NULL;
    return server != NULL ? server->name : "an unknown server";
}

static void explain_election(const struct rb_js_stream *stream, char text[TEXT_MAX])
{
    const struct rb_js *const js = stream->account->js;
    const struct rb_js_group_status status = rb_js_group_status(&stream->group);
    const struct rb_js_lead_change change = rb_js_replica_lead_change(&stream->group);
    const char *former = "", *why;
    if (change.former == status.self.node) {
        why = "a majority of the replicas answers again";
    } else if (change.former == 0) {
        why = status.term <= 1 ? "the stream is new"
                               : "this server has heard of no leader since it opened the stream";
    } else {
        former = server_name_of(js, change.former);
        why = status.given_ns != 0      ? " has transferred the leadership"
              : change.former_lost_link ? " has disconnected"
                                        : " has stopped answering";
    }
    (void)snprintf(text, TEXT_MAX, ": %.*s, because %s%s", RB_S_ARG(js->settings->server_name),
                   former, why);
}

static void explain_step_down(const struct rb_js_stream *stream, char text[TEXT_MAX])
{
    static const char *const reasons[RB_JS_LEAD_REASONS] = {
        [RB_JS_LEAD_FORCED] = "the stream's replicas change, or this server lacks its routes",
        [RB_JS_LEAD_LEAVING] = "this server is shutting down",
        [RB_JS_LEAD_REQUEST] = "a client has requested it",
        [RB_JS_LEAD_COUNT] = "this server leads more streams than others (balance_leaders)",
        [RB_JS_LEAD_LOAD] = "this server is busier than others (balance_leaders)",
    };
    const struct rb_js *const js = stream->account->js;
    const struct rb_js_lead_change change = rb_js_replica_lead_change(&stream->group);
    const char *const why = change.fault != NULL ? change.fault
                            : change.heir == 0 ? "it has lost touch with a majority of the replicas"
                                               : reasons[rb_js_stream_lead_reason(stream)];
    (void)snprintf(text, TEXT_MAX, "%s%s, because %s", change.heir != 0 ? " in favour of " : "",
                   change.heir != 0 ? server_name_of(js, change.heir) : "", why);
}

void rb_js_lead_log_add(const struct rb_js_stream *stream, bool leads)
{
    struct rb_js *const js = stream->account->js;
    struct rb_js_lead_log *const shared = &js->shared->lead_log;
    char name[2 * TEXT_MAX], why[TEXT_MAX];
    const struct rb_log_item item = { RB_LOG_INF,
                                      leads ? "JetStream cluster new stream leader for"
                                            : "JetStream cluster stream leader steps down for",
                                      name, why };
    (void)snprintf(name, sizeof(name), "'%.*s > %.*s'", RB_S_ARG(stream->account->ledger->name),
                   RB_S_ARG(stream->name));
    (leads ? explain_election : explain_step_down)(stream, why);
    uint64_t skipped;
    pthread_mutex_lock(&shared->lock);
    shared->limit.interval_ns = AT_ONCE_NS;
    shared->limit.burst = AT_ONCE_LINES;
    if (shared->batch.count == 0 && rb_log_limit_pass(&shared->limit, js->now_ns, &skipped)) {
        rb_log_item(js->text_log, &item);
    } else {
        if (shared->batch.count == 0) {
            rb_wheel_arm(&js->wheel, &js->lead_log_timer, js->now_ns + BATCH_NS);
        }
        rb_log_batch_add(&shared->batch, js->text_log, &item);
    }
    pthread_mutex_unlock(&shared->lock);
}

void rb_js_lead_log_flush(struct rb_js *js)
{
    struct rb_js_lead_log *const shared = &js->shared->lead_log;
    pthread_mutex_lock(&shared->lock);
    rb_log_batch_flush(&shared->batch, js->text_log);
    pthread_mutex_unlock(&shared->lock);
}
