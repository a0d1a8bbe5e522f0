/* lead_advisories.c - advisories about leaders of groups: elected, or missing. They go to the account and to
 * the system account. */
#include <stdio.h>

#include "core/account/account.h"
#include "js/control/control.h"
#include "js/meta/assignment.h"
#include "js/meta/meta.h"
#include "proto/node_hash.h"

#define SUBJECT_MAX (2 * RB_JS_NAME_MAX + 80)
#define QUORUM_NS UINT64_C(10000000000) /* between two of them about one stream */

static const char *const events[] = { "quorum_lost", "leader_elected" };
static const char *const words[] = { "QUORUM_LOST", "LEADER_ELECTED" };

/* `consumer` NULL: about the stream. */
static void put_members(struct rb_out *out, const struct rb_js_stream *stream,
                        const struct rb_js_consumer *consumer, bool elected, bool with_account)
{
    const struct rb_js_account *account = stream->account;
    if (with_account) {
        rb_json_set_string(out, "account", account->ledger->name);
    }
    rb_json_set_string(out, "stream", stream->name);
    if (consumer != NULL) {
        rb_json_set_string(out, "consumer", consumer->name);
    }
    if (elected) {
        rb_json_set_string(out, "leader", account->js->settings->server_name);
    }
    rb_js_write_replicas(out, stream);
}

static void advise(const struct rb_js_stream *stream, const struct rb_js_consumer *consumer,
                   bool elected)
{
    struct rb_js_account *account = stream->account;
    struct rb_js *js = account->js;
    struct rb_account *system = rb_account_system(js->core);
    const char *kind = consumer == NULL ? "stream" : "consumer";
    char subject[SUBJECT_MAX], type[96];
    struct rb_out members;
    (void)snprintf(subject, sizeof(subject), "$JS.EVENT.ADVISORY.%s.%s.%.*s%s%.*s",
                   consumer == NULL ? "STREAM" : "CONSUMER", words[elected], RB_S_ARG(stream->name),
                   consumer == NULL ? "" : ".", consumer == NULL ? 0 : (int)consumer->name.len,
                   consumer == NULL ? "" : (const char *)consumer->name.ptr);
    (void)snprintf(type, sizeof(type), "%s_%s", kind, events[elected]);
    for (int in_system = 0; in_system < 2; in_system++) {
        struct rb_account *to = in_system ? system : account->account;
        if (to == NULL || !rb_account_wanted(to, rb_slice_text(subject))) {
            continue;
        }
        rb_out_init(&members, js->budget);
        put_members(&members, stream, consumer, elected, in_system);
        rb_js_send_advisory(js, in_system ? NULL : account, subject, type, &members);
    }
}

static bool has_others(const struct rb_js_stream *stream)
{
    const struct rb_js_assignment *assignment = rb_js_assignment_any(stream->account, stream->name);
    return assignment != NULL && assignment->doc->members.count > 1;
}

/* The restore announces the leader, after its own advisory. */
static bool awaits_restore(const struct rb_js_stream *stream)
{
    return stream->refill == RB_JS_REFILL_NONE &&
           rb_js_assignment_any(stream->account, stream->name)->doc->restored != NULL;
}

/* This server leads the meta group. */
static void advise_domain(struct rb_js *js)
{
    char hash[RB_NODE_HASH_LEN + 1];
    struct rb_out members;
    rb_node_hash(js->settings->server_name, hash);
    rb_out_init(&members, js->budget);
    rb_json_set_text(&members, "leader", hash);
    rb_js_write_meta_replicas(&members, js);
    rb_json_set_string(&members, "cluster", js->settings->cluster);
    rb_js_send_advisory(js, NULL, "$JS.EVENT.ADVISORY.DOMAIN.LEADER_ELECTED",
                        "domain_leader_elected", &members);
}

void rb_js_lead_changed(struct rb_js_stream *stream, struct rb_js_consumer *consumer, bool leads)
{
    if (consumer == NULL && !stream->account->hidden && !stream->account->js->closing &&
        stream->replicated && has_others(stream)) {
        rb_js_lead_log_add(stream, leads);
    }
    if (leads && stream->account->hidden) {
        advise_domain(stream->account->js);
    } else if (leads && has_others(stream) && !awaits_restore(stream)) {
        advise(stream, consumer, true);
    }
}

void rb_js_advise_lost(struct rb_js_stream *stream, uint32_t *left)
{
    struct rb_js_follower *follower = &stream->gets.follower;
    uint64_t now_ns = stream->account->js->now_ns;
    if (*left == 0 || !has_others(stream)) {
        return;
    }
    if (follower->told_ns == 0 || (now_ns >= follower->told_ns + QUORUM_NS &&
                                   follower->told_consumers >= stream->consumers.count)) {
        if (follower->told_ns < follower->alone_since_ns) {
            rb_log_wrn(
                stream->account->js->text_log,
                "JetStream stream \"%.*s\" of account \"%.*s\" has no leader: no majority of "
                "its replicas answers",
                RB_S_ARG(stream->name), RB_S_ARG(stream->account->ledger->name));
        }
        follower->told_ns = now_ns;
        follower->told_consumers = 0;
        (*left)--;
        advise(stream, NULL, false);
    }
    uint32_t index = 0;
    for (const struct rb_list *at = stream->consumers.all.next;
         at != &stream->consumers.all && *left > 0; at = at->next) {
        const struct rb_js_consumer *consumer =
            RB_CONTAINER(at, const struct rb_js_consumer, of_stream);
        if (!consumer->config->direct && index++ == follower->told_consumers) {
            follower->told_consumers++;
            (*left)--;
            advise(stream, consumer, false);
        }
    }
}
