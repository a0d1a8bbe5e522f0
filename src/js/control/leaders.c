/* leaders.c - $JS.API requests that move the lead of a group: of a stream, and so of all its consumers,
 * or of the meta group. Besides, the removal of a server. */
#include <string.h>

#include "js/control/control.h"
#include "js/handover/handover.h"
#include "js/meta/meta.h"
#include "proto/node_hash.h"

#define CONSUMER_MOVE_NS UINT64_C(10000000000)
#define LEADER_POLL_NS UINT64_C(2000000)
#define EFFECT_NS UINT64_C(4000000000) /* most clients wait for five seconds */
#define SPREAD_NS UINT64_C(250000000)  /* for the other servers to act on a removal */

struct stepdown_request {
    struct rb_js_placement *placement;
};
static const struct rb_doc_field stepdown_fields[] = {
    { "placement", RB_DOC_OBJECT, 0, offsetof(struct stepdown_request, placement), NULL,
      &rb_js_placement_type },
};
static const struct rb_doc_type stepdown_type =
    RB_DOC_TYPE("JSApiLeaderStepdownRequest", struct stepdown_request, stepdown_fields);

struct server_request {
    struct rb_slice peer, peer_id;
};
static const struct rb_doc_field server_fields[] = {
    { "peer", RB_DOC_STRING, 0, offsetof(struct server_request, peer) },
    { "peer_id", RB_DOC_STRING, 0, offsetof(struct server_request, peer_id) },
};
static const struct rb_doc_type server_type =
    RB_DOC_TYPE("JSApiMetaServerRemoveRequest", struct server_request, server_fields);

/* ---- the next leader ---- */

static bool has_tags(const struct rb_js_server *server, const struct rb_doc_strings *tags)
{
    for (uint32_t i = 0; i < tags->count; i++) {
        if (!rb_js_server_has_tag(server, tags->items[i])) {
            return false;
        }
    }
    return true;
}

/* `members` NULL: the meta group, which no edge leads for its hub. */
static bool is_member(const struct rb_js_server *own, const struct rb_js_server *server,
                      const struct rb_doc_strings *members)
{
    return members == NULL ? server->member && (!server->is_edge || own->is_edge)
                           : rb_js_is_among(members, rb_slice_text(server->name));
}

static const struct rb_js_server *preferred(const struct rb_js_servers *servers,
                                            const struct rb_doc_strings *members,
                                            struct rb_slice name, struct rb_js_error *error)
{
    const struct rb_js_server *server = rb_js_server_named(servers, name);
    bool known = server != NULL && is_member(servers->items, server, members);
    if (!known || server == &servers->items[0]) {
        rb_js_error_format(error, RB_JS_E_NO_PEERS, "preferred server \"%.*s\" %s", RB_S_ARG(name),
                           known ? "is already leader" : "not known");
        return NULL;
    }
    return server;
}

/* The server that is to lead next; `ret_name` empty: any. False: `error` says why there is none. */
static bool choose(struct rb_js_request *request, const struct rb_js_placement *placement,
                   const struct rb_doc_strings *members, struct rb_slice *ret_name,
                   struct rb_js_error *error)
{
    const struct rb_js_servers *servers = rb_js_meta_servers(request->js);
    const struct rb_js_server *suitable[RB_RAFT_MEMBERS_MAX];
    uint32_t count = 0;
    *ret_name = rb_slice_of(NULL, 0);
    if (placement == NULL) {
        return true;
    }
    if (placement->preferred.len > 0) {
        suitable[0] = preferred(servers, members, placement->preferred, error);
        count = suitable[0] != NULL;
    } else {
        for (uint32_t i = 1; i < servers->count; i++) {
            const struct rb_js_server *server = &servers->items[i];
            bool there = placement->cluster.len == 0 ||
                         rb_slice_equal(placement->cluster, rb_slice_text(server->cluster));
            if (there && server->online && !server->lame_duck &&
                is_member(servers->items, server, members) && has_tags(server, &placement->tags)) {
                suitable[count++] = server;
            }
        }
        if (count == 0) {
            rb_js_error_set(error, RB_JS_E_NO_PEERS, "no replacement peer connected");
        }
    }
    if (count == 0) {
        return false;
    }
    *ret_name = rb_slice_text(suitable[rb_env_below(request->js->env, count)]->name);
    return true;
}

/* Tools that balance leads name both the cluster and the next leader, and go through the consumers one by one. But
 * here those share the leader of their stream. */
static bool balances(const struct rb_js_placement *placement)
{
    return placement != NULL && placement->cluster.len > 0 && placement->preferred.len > 0;
}

/* ---- answers that wait ---- */

/* What a request has begun. */
struct begun {
    bool (*has_happened)(struct rb_js_request *request, const struct begun *begun);
    uint64_t until_ns;
    uint64_t delay_ns; /* between the effect and the answer */
    struct rb_js_server server;
};

static void answer_delayed(struct rb_js_api_timed *timed)
{
    rb_js_answer_success(RB_CONTAINER(timed, struct rb_js_request, timed));
}

static void look_for_effect(struct rb_js_api_timed *timed)
{
    struct rb_js_request *request = RB_CONTAINER(timed, struct rb_js_request, timed);
    const struct begun *begun = request->state;
    struct rb_js *js = request->js;
    if (begun->has_happened(request, begun)) {
        timed->fired = answer_delayed;
        rb_wheel_arm(&js->wheel, &timed->timer, js->now_ns + begun->delay_ns);
    } else if (js->now_ns >= begun->until_ns) {
        rb_js_answer_code(request, RB_JS_E_UNAVAILABLE, NULL);
    } else {
        rb_wheel_arm(&js->wheel, &timed->timer, js->now_ns + LEADER_POLL_NS);
    }
}

static void answer_after_effect(struct rb_js_request *request, const struct begun *given)
{
    struct begun *begun = rb_js_request_take(request, sizeof(*begun));
    if (begun != NULL) {
        *begun = *given;
        begun->until_ns = request->js->now_ns + EFFECT_NS;
        request->state = begun;
        request->timed.fired = look_for_effect;
        look_for_effect(&request->timed);
    }
}

/* ---- streams and consumers ---- */

/* Reads the request, and chooses the next leader. False: the request is answered. */
static bool read_next(struct rb_js_request *request, const struct rb_doc_strings *members,
                      bool rests, struct rb_slice *ret_next)
{
    struct stepdown_request doc;
    struct rb_js_error error;
    if (!rb_js_request_read_optional(request, &stepdown_type, &doc)) {
        return false;
    }
    const bool good = choose(request, doc.placement, members, ret_next, &error) &&
                      !(rests && balances(doc.placement) &&
                        !rb_js_error_set(&error, RB_JS_E_NO_PEERS,
                                         "consumers share the leader of their stream, which has "
                                         "just changed: balance the streams instead"));
    if (!good) {
        rb_js_answer_error(request, &error);
    }
    return good;
}

void rb_js_control_give_lead(struct rb_js_request *request, struct rb_slice server)
{
    struct rb_js_stream *stream = rb_js_stream_find(request->account, request->name);
    if (rb_js_stream_give_lead(stream, server.len == 0 ? 0 : rb_js_server_number(server),
                               RB_JS_LEAD_REQUEST) == RB_OK) {
        rb_js_answer_success(request);
    } else { /* no member could lead, or a change is under way */
        rb_js_answer_code(request, RB_JS_E_UNAVAILABLE, NULL);
    }
}

static void move_lead_of(struct rb_js_request *request, const struct rb_js_stream *stream,
                         bool rests)
{
    const struct rb_js_assignment *assignment =
        rb_js_assignment_find(stream->account, stream->name);
    if (assignment == NULL || assignment->doc->members.count < 2) {
        rb_js_answer_success(request); /* as nats-server: nobody else could lead */
        return;
    }
    struct rb_slice next;
    if (read_next(request, &assignment->doc->members, rests, &next)) {
        rb_js_control_give_lead(request, next);
    }
}

void rb_js_control_stream_stepdown(struct rb_js_request *request)
{
    struct rb_js_stream *stream = rb_js_request_stream(request);
    if (stream != NULL) {
        move_lead_of(request, stream, false);
    }
}

void rb_js_control_consumer_stepdown(struct rb_js_request *request)
{
    struct rb_js_consumer *consumer = rb_js_request_consumer(request);
    if (consumer != NULL) {
        move_lead_of(request, consumer->stream,
                     request->js->wall_ns < consumer->stream->lead.since_ns + CONSUMER_MOVE_NS);
    }
}

/* ---- the meta group ---- */

static bool has_given_lead(struct rb_js_request *request, const struct begun *begun)
{
    return !rb_js_meta_leads(request->js);
}

void rb_js_control_meta_stepdown(struct rb_js_request *request)
{
    struct rb_slice next;
    if (!read_next(request, NULL, false, &next)) {
        return;
    }
    if (rb_js_meta_move(request->js, next) == RB_OK) {
        answer_after_effect(request, &(struct begun){ .has_happened = has_given_lead });
    } else {
        rb_js_answer_code(request, RB_JS_E_UNAVAILABLE, NULL);
    }
}

/* Some members are only known by number: those that were not heard of since this server started. */
static uint64_t number_of(const struct server_request *doc)
{
    struct rb_reader in = rb_reader_over(doc->peer_id);
    return doc->peer_id.len == 0                  ? rb_js_server_number(doc->peer)
           : doc->peer_id.len == sizeof(uint64_t) ? rb_read_u64(&in)
                                                  : 0;
}

/* Returns the member that `change` concerns. NULL: the request is answered. */
static const struct rb_js_server *change_server(struct rb_js_request *request,
                                                enum rb_err (*change)(struct rb_js *js,
                                                                      uint64_t number))
{
    struct server_request doc;
    if (!rb_js_request_read_required(request, &server_type, &doc)) {
        return NULL;
    }
    if (doc.peer.len == 0 && doc.peer_id.len == 0) {
        rb_js_answer_code(request, RB_JS_E_BAD_REQUEST, NULL);
        return NULL;
    }
    enum rb_err err = change(request->js, number_of(&doc));
    if (err != RB_OK) {
        rb_js_answer_code(request,
                          err == RB_ERR_MISSING ? RB_JS_E_NOT_A_MEMBER : RB_JS_E_UNAVAILABLE, NULL);
        return NULL;
    }
    return rb_js_server_numbered(rb_js_meta_servers(request->js), number_of(&doc));
}

static void advise_removed(struct rb_js *js, const struct rb_js_server *server)
{
    struct rb_out members;
    rb_out_init(&members, js->budget);
    rb_json_set_text(&members, "server", server->name);
    rb_json_set_text(&members, "server_id", server->id);
    rb_json_set_string(&members, "cluster", js->settings->cluster);
    rb_js_send_advisory(js, NULL, "$JS.EVENT.ADVISORY.SERVER.REMOVED", "server_removed", &members);
}

static bool is_removed(struct rb_js_request *request, const struct begun *begun)
{
    const bool removed = rb_js_meta_removed(request->js, begun->server.number);
    if (removed) {
        advise_removed(request->js, &begun->server);
    }
    return removed;
}

void rb_js_control_server_remove(struct rb_js_request *request)
{
    const struct rb_js_server *server = change_server(request, rb_js_meta_remove);
    if (server != NULL) {
        answer_after_effect(request, &(struct begun){ .has_happened = is_removed,
                                                      .delay_ns = SPREAD_NS,
                                                      .server = *server });
    }
}

static bool is_evacuated(struct rb_js_request *request, const struct begun *begun)
{
    const struct rb_js_server *const server =
        rb_js_server_numbered(rb_js_meta_servers(request->js), begun->server.number);
    return server != nullptr && server->empties;
}

static bool is_readmitted(struct rb_js_request *request, const struct begun *begun)
{
    return !is_evacuated(request, begun);
}

void rb_js_control_cancel_evacuate(struct rb_js_request *request)
{
    const struct rb_js_server *const server = change_server(request, rb_js_meta_readmit);
    if (server != nullptr) {
        answer_after_effect(request,
                            &(struct begun){ .has_happened = is_readmitted, .server = *server });
    }
}

void rb_js_control_server_evacuate(struct rb_js_request *request)
{
    const struct rb_js_server *const server = change_server(request, rb_js_meta_empty);
    if (server != nullptr) {
        answer_after_effect(request,
                            &(struct begun){ .has_happened = is_evacuated, .server = *server });
    }
}
