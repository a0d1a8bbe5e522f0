/* leaders.c - $JS.API requests that move the lead of a group: of a stream, and so of all its consumers,
 * or of the meta group. Besides, the removal of a server. */
#include <string.h>

#include "js/control/control.h"
#include "js/meta/meta.h"
#include "proto/node_hash.h"

#define CONSUMER_MOVE_NS UINT64_C(10000000000)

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
        struct rb_slice tag = tags->items[i];
        const char *at = server->tags;
        bool found = false;
        while (!found && *at != '\0') {
            size_t len = strcspn(at, " ");
            found = rb_slice_equal_fold(rb_slice_of(at, len), tag);
            at += len + (at[len] == ' ');
        }
        if (!found) {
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

/* Reads the request and moves the lead by `move`. `rests`: not if the request only balances leads. */
static void step_down(struct rb_js_request *request, const struct rb_doc_strings *members,
                      bool rests,
                      enum rb_err (*move)(struct rb_js_request *request, struct rb_slice server))
{
    struct stepdown_request doc;
    struct rb_js_error error;
    struct rb_slice next;
    if (!rb_js_request_read_optional(request, &stepdown_type, &doc)) {
        return;
    }
    bool good = choose(request, doc.placement, members, &next, &error);
    enum rb_err err = good && !(rests && balances(doc.placement)) ? move(request, next) : RB_OK;
    if (!good) {
        rb_js_answer_error(request, &error);
    } else if (err == RB_OK) {
        rb_js_answer_success(request);
    } else {
        rb_js_answer_code(request, RB_JS_E_UNAVAILABLE,
                          NULL); /* no member could lead, or a change is under way */
    }
}

static enum rb_err move_stream(struct rb_js_request *request, struct rb_slice server)
{
    struct rb_js_stream *stream = rb_js_stream_find(request->account, request->name);
    rb_js_stream_log_all(stream);
    return rb_js_replica_move(&stream->group, server.len == 0 ? 0 : rb_js_server_number(server));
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
    step_down(request, &assignment->doc->members, rests, move_stream);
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
                     request->js->wall_ns < consumer->stream->led_since_ns + CONSUMER_MOVE_NS);
    }
}

/* ---- the meta group ---- */

static enum rb_err move_meta(struct rb_js_request *request, struct rb_slice server)
{
    return rb_js_meta_move(request->js, server);
}

void rb_js_control_meta_stepdown(struct rb_js_request *request)
{
    step_down(request, NULL, false, move_meta);
}

/* Some members are only known by number: those that were not heard of since this server started. */
static uint64_t number_of(const struct server_request *doc)
{
    struct rb_reader in = rb_reader_over(doc->peer_id);
    return doc->peer_id.len == 0                  ? rb_js_server_number(doc->peer)
           : doc->peer_id.len == sizeof(uint64_t) ? rb_read_u64(&in)
                                                  : 0;
}

static void change_server(struct rb_js_request *request,
                          enum rb_err (*change)(struct rb_js *js, uint64_t number))
{
    struct server_request doc;
    if (!rb_js_request_read_required(request, &server_type, &doc)) {
        return;
    }
    if (doc.peer.len == 0 && doc.peer_id.len == 0) {
        rb_js_answer_code(request, RB_JS_E_BAD_REQUEST, NULL);
        return;
    }
    enum rb_err err = change(request->js, number_of(&doc));
    if (err == RB_OK) {
        rb_js_answer_success(request);
    } else {
        rb_js_answer_code(request,
                          err == RB_ERR_MISSING ? RB_JS_E_NOT_A_MEMBER : RB_JS_E_UNAVAILABLE, NULL);
    }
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

static enum rb_err remove_server(struct rb_js *js, uint64_t number)
{
    enum rb_err err = rb_js_meta_remove(js, number);
    if (err == RB_OK) {
        advise_removed(js, rb_js_server_numbered(rb_js_meta_servers(js), number));
    }
    return err;
}

void rb_js_control_server_remove(struct rb_js_request *request)
{
    change_server(request, remove_server);
}

void rb_js_control_server_evacuate(struct rb_js_request *request)
{
    change_server(request, rb_js_meta_empty);
}
