/* validate_members.c - requests that give a stream other servers: by its configuration, or by naming one.
 *
 * The record has the servers that the stream is to have, those that are leaving, and its origin. The stream's leader
 * adds the first, then removes the others (meta/lead.c). A cancel is one more such change, back to the origin. */
#include <string.h>

#include "js/control/control_inside.h"
#include "js/meta/place.h"

#include "proto/node_hash.h"

/* ---- servers ---- */

/* `or_elsewhere`: see struct rb_js_placement_request. */
static bool choose_in(struct rb_js_validation *v, struct rb_slice cluster, bool or_elsewhere,
                      const struct rb_doc_strings *keep, const struct rb_doc_strings *without)
{
    const struct rb_js *js = v->request->js;
    struct rb_js_placement_request place = { .config = v->config,
                                             .account = v->request->account,
                                             .cluster = cluster,
                                             .or_elsewhere = or_elsewhere,
                                             .keep = keep,
                                             .without = without,
                                             .replicas_max = js->settings->replicas_max,
                                             .unique_tag = js->settings->unique_tag };
    v->doc.members = (struct rb_doc_strings){ v->members, 0 };
    return rb_js_place(&place, v->servers.items, v->servers.count, &v->doc.members, &v->error);
}

bool rb_js_choose_members(struct rb_js_validation *v)
{
    struct rb_slice cluster = v->request->js->settings->cluster;
    struct rb_arena *const client = rb_js_client_cluster(v->request->client, &cluster);
    /* The client may be one of a leaf node, or of a cluster without JetStream. */
    bool known = false, joins = false;
    for (uint32_t i = 0; client != NULL && i < v->servers.count; i++) {
        const struct rb_js_server *server = &v->servers.items[i];
        const bool there = rb_slice_equal(rb_slice_text(server->cluster), cluster);
        known |= there;
        joins |= there && server->online && !server->member;
    }
    /* A cluster that is about to have space does not lose its stream to another one. */
    bool chosen =
        choose_in(v, known ? cluster : v->request->js->settings->cluster, !joins, NULL, NULL);
    rb_arena_destroy(client);
    return chosen;
}

/* For a stream that exists. `moves`: it may leave its cluster. */
static bool choose_again(struct rb_js_validation *v, bool moves, const struct rb_doc_strings *keep,
                         const struct rb_doc_strings *without)
{
    struct rb_slice cluster =
        rb_js_cluster_of(&v->servers, v->assignment->doc, v->request->js->settings->cluster);
    return choose_in(v, cluster, moves, keep, without);
}

/* Servers with a replica that also suit the new placement. */
static void keep_suitable(struct rb_js_validation *v, struct rb_doc_strings *keep)
{
    const struct rb_doc_strings *members = &v->assignment->doc->members;
    struct rb_js_stream_config one = *v->config;
    struct rb_js_placement_request place = { .config = &one,
                                             .account = v->request->account,
                                             .cluster = rb_js_cluster_of(
                                                 &v->servers, v->assignment->doc, RB_S("")) };
    struct rb_js_error ignored;
    one.num_replicas = 1;
    one.max_bytes = -1; /* that room is taken already */
    *keep = (struct rb_doc_strings){ v->kept, 0 };
    for (uint32_t i = 0; i < members->count && keep->count < RB_JS_MEMBERS_MAX; i++) {
        const struct rb_js_server *server = rb_js_server_named(&v->servers, members->items[i]);
        struct rb_slice chosen[RB_JS_MEMBERS_MAX];
        struct rb_doc_strings list = { chosen, 0 };
        if (server != NULL && rb_js_place(&place, server, 1, &list, &ignored)) {
            v->kept[keep->count++] = members->items[i];
        }
    }
}

/* The members that stay when there are to be fewer: first the leader, then those that are online. */
static void keep_online(struct rb_js_validation *v, struct rb_doc_strings *keep)
{
    const struct rb_doc_strings *members = &v->assignment->doc->members;
    *keep = (struct rb_doc_strings){ v->kept, 0 };
    for (uint32_t rank = 3; rank-- > 0;) {
        for (uint32_t i = 0; i < members->count && i < RB_JS_MEMBERS_MAX; i++) {
            const struct rb_js_server *server = rb_js_server_named(&v->servers, members->items[i]);
            if ((server == NULL || !server->online ? 0 : 1u + (server->number == v->leader)) ==
                rank) {
                v->kept[keep->count++] = members->items[i];
            }
        }
    }
}

/* Those that have a replica, and shall have none. */
static void list_leaving(struct rb_js_validation *v)
{
    const struct rb_slice *server;
    v->doc.leaving = (struct rb_doc_strings){ v->leaving, 0 };
    for (uint32_t i = 0; (server = rb_js_holder(v->assignment->doc, i)) != NULL; i++) {
        if (!rb_js_is_holder(&v->doc, *server) && v->doc.leaving.count < 2 * RB_JS_MEMBERS_MAX) {
            v->leaving[v->doc.leaving.count++] = *server;
        }
    }
}

/* The new members are chosen. A change during another one keeps the first origin. */
static bool begin_change(struct rb_js_validation *v)
{
    struct rb_js_meta_record *now = rb_arena_take(v->request->arena, sizeof(*now));
    if (now == NULL ||
        !rb_doc_copy(v->request->arena, &rb_js_meta_record_type, v->assignment->doc, now)) {
        return refuse(v, RB_JS_E_RESOURCES);
    }
    list_leaving(v);
    if (now->origin == NULL &&
        (v->doc.leaving.count > 0 || v->doc.members.count != now->members.count)) {
        v->origin = (struct rb_js_assignment_origin){ .since = v->request->js->wall_ns,
                                                      .members = now->members,
                                                      .num_replicas = now->config.num_replicas,
                                                      .placement = now->config.placement };
        v->doc.origin = &v->origin;
    }
    return true;
}

bool rb_js_update_members(struct rb_js_validation *v)
{
    const struct rb_js_meta_record *now = v->assignment->doc;
    bool moves =
        v->config->placement != NULL &&
        (now->config.placement == NULL ||
         !rb_doc_equal(&rb_js_placement_type, v->config->placement, now->config.placement));
    bool scales = v->config->num_replicas != now->config.num_replicas;
    struct rb_doc_strings keep;
    if (!moves && !scales) {
        return true;
    }
    if (moves && (scales || v->config->retention != now->config.retention)) {
        return refuse(v, RB_JS_E_MOVE_AND_SCALE);
    }
    if (now->leaving.count > 0) {
        return refuse(v, moves ? RB_JS_E_MOVE_IN_PROGRESS : RB_JS_E_RECONFIGURING);
    }
    if (moves) {
        keep_suitable(v, &keep);
    } else {
        keep_online(v, &keep);
    }
    if (!choose_again(v, moves, &keep, NULL)) {
        return false;
    }
    return begin_change(v);
}

/* ---- another server for a replica ---- */

struct peer_request {
    struct rb_slice peer; /* name or id */
};
static const struct rb_doc_field peer_fields[] = {
    { "peer", RB_DOC_STRING, 0, offsetof(struct peer_request, peer) },
};
static const struct rb_doc_type peer_type =
    RB_DOC_TYPE("JSApiStreamRemovePeerRequest", struct peer_request, peer_fields);

static void was_replaced(struct rb_js_proposal *proposal, enum rb_err err)
{
    struct rb_js_validation *v = rb_js_validation_outcome(proposal, err);
    if (v != NULL) {
        rb_js_answer_success(v->request);
    }
}

static bool has_name_or_id(struct rb_slice server, struct rb_slice id)
{
    char hash[RB_NODE_HASH_LEN + 1];
    rb_node_hash(server, hash);
    return rb_slice_equal(server, id) || rb_slice_equal(rb_slice_text(hash), id);
}

static bool replace(struct rb_js_validation *v, struct rb_slice peer)
{
    const struct rb_doc_strings *members = &v->assignment->doc->members;
    struct rb_doc_strings keep = { v->kept, 0 }, without = { &peer, 1 };
    for (uint32_t i = 0; i < members->count && i < RB_JS_MEMBERS_MAX; i++) {
        if (has_name_or_id(members->items[i], peer)) {
            peer = members->items[i];
        } else {
            v->kept[keep.count++] = members->items[i];
        }
    }
    if (keep.count == members->count) {
        return refuse(v, RB_JS_E_NOT_A_PEER);
    }
    v->config = &v->doc.config;
    if (v->assignment->doc->leaving.count > 0 || v->assignment->doc->restored != NULL) {
        return refuse(v, RB_JS_E_RECONFIGURING);
    }
    if (!choose_again(v, false, &keep, &without)) {
        return refuse(v, RB_JS_E_PEER_REMAP);
    }
    return begin_change(v);
}

/* False: the request was answered. */
static bool read_peer(struct rb_js_request *request, struct peer_request *ret_doc)
{
    if (!rb_js_request_read_required(request, &peer_type, ret_doc)) {
        return false;
    }
    if (ret_doc->peer.len == 0) {
        rb_js_answer_code(request, RB_JS_E_BAD_REQUEST, NULL);
        return false;
    }
    return true;
}

void rb_js_control_peer_remove(struct rb_js_request *request)
{
    struct peer_request doc;
    struct rb_js_validation *v =
        read_peer(request, &doc) ? rb_js_validation_begin(request, NULL) : NULL;
    if (v == NULL) {
        return;
    }
    v->doc.answer = NULL;
    rb_js_validation_end(v, replace(v, doc.peer), was_replaced);
}

/* A consumer is on all servers of its stream, so none is left that could take a server's place. One that has asked
 * for a single replica is shown on the stream's leader, and moves with the lead. */
void rb_js_control_consumer_peer_remove(struct rb_js_request *request)
{
    struct peer_request doc;
    const struct rb_js_consumer *consumer =
        read_peer(request, &doc) ? rb_js_request_consumer(request) : NULL;
    if (consumer == NULL) {
        return;
    }
    const struct rb_slice own = request->js->settings->server_name;
    if (consumer->config->num_replicas == 1 && consumer->stream->config->num_replicas > 1) {
        if (has_name_or_id(own, doc.peer)) {
            rb_js_control_give_lead(request, RB_S(""));
        } else {
            rb_js_answer_code(request, RB_JS_E_NOT_A_PEER, NULL);
        }
        return;
    }
    const struct rb_js_assignment *assignment =
        rb_js_assignment_find(request->account, request->name);
    bool found = false;
    for (uint32_t i = 0; assignment != NULL && i < assignment->doc->members.count; i++) {
        struct rb_slice member = assignment->doc->members.items[i];
        found = found || has_name_or_id(member, doc.peer);
    }
    rb_js_answer_code(request, found ? RB_JS_E_PEER_REMAP : RB_JS_E_NOT_A_PEER, NULL);
}

/* ---- a move ---- */

struct move_request {
    struct rb_slice server, cluster, domain; /* the server that gives its replica away */
    struct rb_doc_strings tags;              /* that the next one has, beside those of the stream */
};
static const struct rb_doc_field move_fields[] = {
    { "server", RB_DOC_STRING, 0, offsetof(struct move_request, server) },
    { "cluster", RB_DOC_STRING, 0, offsetof(struct move_request, cluster) },
    { "domain", RB_DOC_STRING, 0, offsetof(struct move_request, domain) },
    { "tags", RB_DOC_STRINGS, 0, offsetof(struct move_request, tags) },
};
static const struct rb_doc_type move_type =
    RB_DOC_TYPE("JSApiMetaServerStreamMoveRequest", struct move_request, move_fields);

static bool is_known(const struct rb_js_validation *v, const struct move_request *doc)
{
    const struct rb_js_settings *settings = v->request->js->settings;
    const struct rb_js_server *server = rb_js_server_named(&v->servers, doc->server);
    return server != NULL && server->member &&
           (doc->cluster.len == 0 ||
            rb_slice_equal(doc->cluster, rb_slice_text(server->cluster))) &&
           (doc->domain.len == 0 || rb_slice_equal(doc->domain, settings->domain));
}

/* Sets v->config: the stream's, with further tags. */
static bool add_tags(struct rb_js_validation *v, const struct rb_doc_strings *tags)
{
    struct rb_arena *arena = v->request->arena;
    const struct rb_js_placement *own = v->doc.config.placement;
    uint32_t count = own == NULL ? 0 : own->tags.count;
    struct rb_js_placement *placement = rb_arena_take(arena, sizeof(*placement));
    struct rb_slice *items = rb_arena_take(arena, (count + tags->count + 1) * sizeof(*items));
    v->config = rb_arena_take(arena, sizeof(*v->config));
    if (placement == NULL || items == NULL || v->config == NULL) {
        return refuse(v, RB_JS_E_RESOURCES);
    }
    for (uint32_t i = 0; i < count + tags->count; i++) {
        items[i] = i < count ? own->tags.items[i] : tags->items[i - count];
    }
    *placement = (struct rb_js_placement){ .cluster = own == NULL ? RB_S("") : own->cluster,
                                           .tags = { items, count + tags->count } };
    *v->config = v->doc.config;
    v->config->placement = placement;
    return true;
}

/* One replica moves: that of the server which is named, else the first. */
static bool move(struct rb_js_validation *v, const struct move_request *doc)
{
    const struct rb_js_meta_record *now = v->assignment->doc;
    struct rb_slice from = doc->server.len > 0 ? doc->server : now->members.items[0];
    struct rb_doc_strings keep = { v->kept, 0 }, without = { &from, 1 };
    if (doc->server.len > 0 && !is_known(v, doc)) {
        return refuse(v, RB_JS_E_NOT_A_MEMBER);
    }
    if (!rb_js_is_among(&now->members, from)) {
        return refuse(v, RB_JS_E_NOT_A_PEER);
    }
    if (now->leaving.count > 0 || now->restored != NULL) {
        return refuse(v, now->restored != NULL ? RB_JS_E_RECONFIGURING : RB_JS_E_MOVE_IN_PROGRESS);
    }
    for (uint32_t i = 0; i < now->members.count && i < RB_JS_MEMBERS_MAX; i++) {
        if (!rb_slice_equal(now->members.items[i], from)) {
            v->kept[keep.count++] = now->members.items[i];
        }
    }
    return add_tags(v, &doc->tags) && choose_again(v, true, &keep, &without) && begin_change(v);
}

void rb_js_control_move(struct rb_js_request *request)
{
    struct move_request doc;
    if (!rb_js_request_read_optional(request, &move_type, &doc) ||
        !rb_js_request_fits(request, doc.tags.count, 0, "tags")) {
        return;
    }
    struct rb_js_validation *v = rb_js_validation_begin(request, NULL);
    if (v == NULL) {
        return;
    }
    rb_js_validation_end(v, move(v, &doc), rb_js_validation_decided);
}

/* The origin stays until its members have everything, so a second cancel changes nothing. */
void rb_js_control_cancel_move(struct rb_js_request *request)
{
    struct rb_js_validation *v = rb_js_validation_begin(request, NULL);
    if (v == NULL) {
        return;
    }
    if (v->doc.origin == NULL) {
        rb_js_answer_code(request, RB_JS_E_NOT_RECONFIGURING, NULL);
        return;
    }
    v->doc.members = v->doc.origin->members;
    v->doc.config.num_replicas = v->doc.origin->num_replicas;
    v->doc.config.placement = v->doc.origin->placement;
    list_leaving(v);
    rb_js_validation_end(v, true, rb_js_validation_decided);
}
