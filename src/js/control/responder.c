/* responder.c - in a cluster every server receives every request, and one of them answers it.
 *
 *   about a stream:  its leader, once a majority has confirmed that it leads
 *   anything else, or no such stream:  the server that leads the meta group
 *   no leader:  the request waits ---there is one---> that one answers a query
 *                                 ---too long------> the first member that is there: E10008, or the
 *                                                    info of the stream, if rule 9 allows
 *
 * 1. All others free the request at once, without an answer.
 * 2. A request that changes something is not carried out once it has waited for a leader: an earlier one may
 *    have done so, and its client may have changed more since. The new leader answers with E10008. One that
 *    comes when this server is elected, and has yet to take over, waits until then.
 * 3. Requests about one stream stay in order, since confirmations do.
 * 4. While the lead moves a request may have two answers. One that reaches one server before and another one
 *    after that is carried out by both, as in nats-server. One that waits at a server which has not heard of
 *    the leader yet, and then leads itself, is answered once more; clients have taken the first answer.
 * 5. The member that speaks for a group without a leader is silent once it hears of one. So a server that is
 *    elected answers by itself, and the others wait a little longer than that member, in case they are elected.
 *    A member that has lost its store cannot speak: when a group has had no leader for long, each replica answers.
 * 6. The others may have left a request to a leader that has lost the lead meanwhile. That one answers with
 *    E10008, late enough for an answer of the next leader to come first, or when it ends. It also waits if it
 *    has got the lead back, since the next leader may have passed it back because of that very request.
 * 7. The home that has the replica decides for its server. It may have a record before or after the account's home.
 * 8. While a server takes over a store of nats-server, the meta leader lets requests wait: it does not know all streams yet.
 * 9. A replica tells its own state only if no leader is to be expected, and it has applied all that it heard from the last one.
 *    One that is new, or has heard no leader since its start, may have nothing of a full stream.
 * 10. A planned change avoids the errors of rules 2 and 6: handover/succession.h for a stream, pass_on.c for the meta group.
 * 11. A request that has found no memory waits for nothing. The leader refuses it at once; without one it gets no answer.
 */
#include <string.h>

#include "js/control/control_inside.h"
#include "js/control/gather_inside.h"
#include "js/meta/assign.h"
#include "js/meta/meta.h"

#define RESPONDER_POLL_NS UINT64_C(50000000)
#define PASSING_POLL_NS UINT64_C(2000000)
#define LAST_LOOKS 2u
#define STREAM_WAIT_NS UINT64_C(500000000)
#define LED_NS UINT64_C(25000000)
#define LONG_NS UINT64_C(5000000000)
#define META_WAIT_NS UINT64_C(10000000000)

enum responder_choice {
    OURS,
    SOON, /* this server is elected, and applies what earlier leaders have left */
    THEIRS,
    NOBODY,  /* there is no leader, and this server could tell the client so */
    UNKNOWN, /* this server will know soon */
    GONE,    /* all servers with the stream are offline; this one leads the meta group */
    LOST,    /* the only replica is lost; this server was to have it, or leads the meta group */
};

/* NULL: the request is the meta leader's. */
static const struct rb_js_assignment *assignment_of(const struct rb_js_request *request)
{
    return (request->endpoint->flags & RB_JS_OF_META) != 0
               ? NULL
               : rb_js_assignment_find(request->account, request->name);
}

/* ---- the meta group ---- */

/* Of all servers that are there, this one has the smallest number: it speaks for the others. */
static bool speaks(const struct rb_js_servers *servers, const struct rb_doc_strings *among)
{
    for (uint32_t i = 1; i < servers->count; i++) {
        const struct rb_js_server *other = &servers->items[i];
        bool counts =
            among == NULL ? other->member : rb_js_is_among(among, rb_slice_text(other->name));
        if (counts && other->online && other->number < servers->items[0].number) {
            return false;
        }
    }
    return true;
}

static enum responder_choice of_meta(const struct rb_js_request *request)
{
    const struct rb_js *js = request->js;
    const struct rb_js_meta_status *status = rb_js_meta_status_of(js);
    if (rb_js_meta_leads(js)) { /* rule 8 */
        bool of_streams = (request->endpoint->flags & RB_JS_SYSTEM_ONLY) == 0;
        return of_streams && rb_js_server_taking_over(rb_js_meta_servers(js)) != NULL ? SOON : OURS;
    }
    if (status->leads || rb_slice_equal(rb_slice_text(status->leader), js->settings->server_name)) {
        return SOON;
    }
    return status->leader[0] == '\0' && !status->refuses ? NOBODY : THEIRS;
}

/* ---- streams ---- */

static uint32_t count_online(struct rb_js *js, const struct rb_doc_strings *names)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < names->count; i++) {
        const struct rb_js_server *server =
            rb_js_server_named(rb_js_meta_servers(js), names->items[i]);
        count += server != NULL && server->online;
    }
    return count;
}

bool rb_js_all_offline(struct rb_js *js, const struct rb_js_assignment *assignment)
{
    return count_online(js, &assignment->doc->members) == 0;
}

bool rb_js_may_have_leader(struct rb_js *js, const struct rb_js_assignment *assignment)
{
    const struct rb_js_meta_record *const doc = assignment->doc;
    const uint32_t online = count_online(js, &doc->members);
    return rb_js_assignment_moves(doc) ? online + count_online(js, &doc->leaving) > 0
                                       : online > doc->members.count / 2;
}

bool rb_js_lost_with_server(struct rb_js *js, const struct rb_js_assignment *assignment)
{
    const struct rb_js_meta_record *doc = assignment->doc;
    return rb_js_has_one_replica(doc) &&
           rb_js_meta_removed(js, rb_js_server_number(doc->members.items[0])) &&
           rb_js_all_offline(js, assignment);
}

/* This server has a replica of the stream, or is to make one. */
static enum responder_choice of_replica(const struct rb_js_assignment *assignment,
                                        struct rb_js_stream *stream)
{
    bool alone = rb_js_has_one_replica(assignment->doc);
    if (stream != NULL && stream->phase == RB_JS_STREAM_OFFLINE) {
        return alone ? OURS : THEIRS;
    }
    if (stream == NULL || stream->phase != RB_JS_STREAM_SERVING) {
        return alone ? NOBODY : UNKNOWN;
    }
    if (rb_js_stream_leads(stream)) {
        return rb_js_assign_lacks_consumers(assignment, stream) ? SOON : OURS;
    }
    if (rb_js_assign_lost(assignment, stream)) {
        return LOST;
    }
    struct rb_js_group_status status = rb_js_group_status(&stream->group);
    if (status.leader.node != 0) {
        return status.leader.node == status.self.node ? SOON : THEIRS;
    }
    return status.voter ? NOBODY : UNKNOWN;
}

static enum responder_choice verdict_of(const struct rb_js_request *request)
{
    struct rb_js_account *account = request->account;
    struct rb_js *js = request->js;
    const struct rb_js_assignment *assignment = account->enabled ? assignment_of(request) : NULL;
    if (assignment != NULL && rb_js_is_holder(assignment->doc, js->settings->server_name)) {
        return of_replica(assignment, rb_js_stream_find(account, request->name));
    }
    if (request->handed && rb_js_meta_lags(js)) {
        return SOON; /* rule 7 */
    }
    if (assignment == NULL) {
        return of_meta(request);
    }
    if (!rb_js_all_offline(js, assignment)) {
        return THEIRS;
    }
    enum responder_choice verdict = of_meta(request);
    return verdict != OURS ? verdict : rb_js_lost_with_server(js, assignment) ? LOST : GONE;
}

/* ---- requests ---- */

static void wait_more(struct rb_js_request *request)
{
    uint64_t now_ns = request->js->now_ns;
    uint64_t pause_ns = request->last_looks > 0
                            ? RESPONDER_POLL_NS
                            : rb_js_pause_ns(now_ns - request->since_ns, RESPONDER_POLL_NS);
    rb_wheel_arm(&request->js->wheel, &request->timed.timer, now_ns + pause_ns);
}

static void confirmed(struct rb_js_read *read, enum rb_err err)
{
    struct rb_js_request *request = RB_CONTAINER(read, struct rb_js_request, read);
    if (err == RB_OK) {
        rb_js_barrier_add(&request->barrier);
    } else { /* it leads no more: somebody else may */
        rb_js_choose_responder(request);
    }
}

/* This server leads, as far as it knows. */
static void confirm(struct rb_js_request *request)
{
    struct rb_js_stream *stream = (request->endpoint->flags & RB_JS_OF_META) != 0
                                      ? NULL
                                      : rb_js_stream_find(request->account, request->name);
    if (stream == NULL || stream->phase != RB_JS_STREAM_SERVING) {
        request->holds_lead = request->paired;
        request->js->shared->meta_lead.request_count += request->holds_lead;
        rb_js_barrier_add(&request->barrier);
        return;
    }
    request->read.done = confirmed;
    if (rb_js_group_read(&stream->group, &request->read) != RB_OK) {
        wait_more(request);
    }
}

static bool is_replica(struct rb_js_account *account, const struct rb_js_assignment *assignment)
{
    const struct rb_js_stream *stream =
        assignment == NULL ? NULL : rb_js_stream_find(account, assignment->doc->config.name);
    return stream != NULL && stream->phase == RB_JS_STREAM_SERVING;
}

static bool is_long_alone(struct rb_js_account *account, const struct rb_js_assignment *assignment)
{
    uint64_t since_ns =
        is_replica(account, assignment)
            ? rb_js_stream_find(account, assignment->doc->config.name)->gets.follower.alone_since_ns
            : 0;
    return since_ns != 0 && account->js->now_ns > since_ns + LONG_NS;
}

/* Rule 9. */
static bool may_tell_state(struct rb_js_account *account, const struct rb_js_assignment *assignment)
{
    if (!is_replica(account, assignment) ||
        (rb_js_may_have_leader(account->js, assignment) && !is_long_alone(account, assignment))) {
        return false;
    }
    const struct rb_js_stream *const stream =
        rb_js_stream_find(account, assignment->doc->config.name);
    const struct rb_js_group_status status = rb_js_group_status(&stream->group);
    return !status.damaged && status.caught_up && stream->group.applied >= status.told_commit_index;
}

/* Nobody leads, and the request has waited for long enough. Rule 5. */
static void give_up(struct rb_js_request *request, bool elected)
{
    struct rb_js *js = request->js;
    const struct rb_js_assignment *assignment = assignment_of(request);
    bool by_members = assignment != NULL && !rb_js_all_offline(js, assignment);
    bool ours = elected || is_long_alone(request->account, assignment) ||
                speaks(rb_js_meta_servers(js), by_members ? &assignment->doc->members : NULL);
    if (ours && (request->endpoint->flags & RB_JS_OF_REPLICA) != 0 &&
        may_tell_state(request->account, assignment)) {
        request->leaderless = true;
        rb_js_barrier_add(&request->barrier);
    } else if (ours) {
        rb_js_answer_code(request, RB_JS_E_UNAVAILABLE, NULL);
    } else if (request->last_looks++ < LAST_LOOKS) {
        wait_more(request);
    } else {
        rb_js_request_free(request);
    }
}

static bool waited_enough(const struct rb_js_request *request)
{
    struct rb_js *js = request->js;
    const struct rb_js_meta_status *status = rb_js_meta_status_of(js);
    uint64_t waited_ns = js->now_ns - request->since_ns;
    if (assignment_of(request) != NULL) {
        return waited_ns >= STREAM_WAIT_NS;
    }
    return waited_ns >= META_WAIT_NS || (!status->leads && status->leaderless_ns != 0 &&
                                         js->now_ns >= status->leaderless_ns + META_WAIT_NS);
}

/* Rule 7. True: the request is gone. */
static bool hand_off(struct rb_js_request *request)
{
    return request->account->is_home && request->name.len > 0 &&
           (request->endpoint->flags & RB_JS_OF_META) == 0 &&
           rb_js_hand_off(request, rb_js_other_home(request->account, request->name));
}

/* Rule 10. True: the request waits, or is gone. A stream's leader has its own copy of one that was passed on. */
static bool follows_meta_lead(struct rb_js_request *request)
{
    struct rb_js *const js = request->js;
    enum rb_js_passing passing = request->passed ? RB_JS_PASSING_DONE : RB_JS_PASSING_NONE;
    if (request->account->enabled && assignment_of(request) == NULL) {
        passing = rb_js_pass_on(request, of_meta(request) <= SOON);
    } else {
        request->unbegun = false;
    }
    if (passing == RB_JS_PASSING_DONE) {
        rb_js_request_free(request);
    } else if (passing == RB_JS_PASSING_WAITS) {
        rb_wheel_arm(&js->wheel, &request->timed.timer, js->now_ns + PASSING_POLL_NS);
    }
    return passing != RB_JS_PASSING_NONE;
}

/* Rule 11. */
static void refuse_for_memory(struct rb_js_request *request)
{
    const enum responder_choice verdict = verdict_of(request);
    if (verdict == OURS) {
        rb_js_answer_code(request, RB_JS_E_RESOURCES, NULL);
    } else if (verdict == THEIRS) {
        rb_js_request_free(request);
    } else {
        rb_js_request_give_up(request);
    }
}

static void poll_responder(struct rb_js_request *request)
{
    if (follows_meta_lead(request) || hand_off(request)) {
        return;
    }
    if (request->lacks_memory) {
        refuse_for_memory(request);
        return;
    }
    bool waited = request->js->now_ns > request->since_ns, enough = waited_enough(request);
    bool changes = (request->endpoint->flags & RB_JS_QUERY) == 0;
    enum responder_choice verdict = verdict_of(request);
    bool late = waited && !request->elected && !request->unbegun;
    const bool is_early =
        request->left_here && request->js->now_ns < request->since_ns + STREAM_WAIT_NS; /* rule 6 */
    request->elected = verdict == SOON && !late;
    switch (verdict) {
    case OURS:
        if (!late || !changes) {
            confirm(request);
            return;
        }
        if (is_early) {
            break;
        }
        rb_js_answer_code(request, RB_JS_E_UNAVAILABLE, NULL); /* rule 2 */
        return;
    case THEIRS:
        if (is_early) {
            break;
        }
        if (request->left_here) {
            rb_js_answer_code(request, RB_JS_E_UNAVAILABLE, NULL); /* rule 6 */
        } else {
            rb_js_request_free(request);
        }
        return;
    case LOST:
        rb_js_answer_code(request, RB_JS_E_STREAM_OFFLINE_WHY, RB_JS_ONLY_REPLICA_LOST);
        return;
    case UNKNOWN:
        if (enough && is_long_alone(request->account,
                                    rb_js_assignment_find(request->account, request->name))) {
            rb_js_answer_code(request, RB_JS_E_UNAVAILABLE, NULL); /* rule 5 */
            return;
        }
        if (enough) {
            rb_js_request_free(request);
            return;
        }
        break;
    case SOON:
    case NOBODY:
        if (enough) {
            give_up(request, verdict == SOON);
            return;
        }
        break;
    case GONE:
        if (enough) {
            bool consumer = strncmp(request->endpoint->type, "consumer", 8) == 0;
            rb_js_answer_code(request, consumer ? RB_JS_E_CONSUMER_OFFLINE : RB_JS_E_STREAM_OFFLINE,
                              NULL);
            return;
        }
        break;
    }
    wait_more(request);
}

/* Rule 6: this server leads the group that the request is for, or did so a moment ago. */
static bool has_led(const struct rb_js_request *request)
{
    if (assignment_of(request) == NULL) {
        return rb_js_meta_led(request->js, LED_NS);
    }
    const struct rb_js_stream *stream = rb_js_stream_find(request->account, request->name);
    return stream != NULL && stream->replicated &&
           (rb_js_stream_leads(stream) ||
            (stream->lead.until_ns != 0 && request->since_ns < stream->lead.until_ns + LED_NS));
}

static void on_responder_timer(struct rb_js_api_timed *timed)
{
    poll_responder(RB_CONTAINER(timed, struct rb_js_request, timed));
}

void rb_js_choose_responder(struct rb_js_request *request)
{
    if (rb_js_meta_set_aside(request->js)) {
        rb_js_request_free(request);
        return;
    }
    if ((request->endpoint->flags & RB_JS_OF_EACH) != 0) {
        rb_js_barrier_add(&request->barrier);
        return;
    }
    request->timed.fired = on_responder_timer;
    if (request->since_ns == 0) {
        request->since_ns = request->js->now_ns;
        request->left_here = has_led(request);
    }
    poll_responder(request);
}

/* Only the account's home knows the alternates for a stream's info. */
void rb_js_respond_as_heir(struct rb_js_request *request)
{
    const struct rb_js *const js = request->js;
    request->handed = !request->account->is_home;
    request->shard = js->core->options.shard_index;
    if ((request->endpoint->flags & RB_JS_OF_REPLICA) == 0 ||
        !rb_js_hand_off(request, rb_js_account_home(js->homes, request->account->ledger->name))) {
        rb_js_choose_responder(request);
    }
}
