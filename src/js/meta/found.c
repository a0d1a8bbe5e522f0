/* found.c - home 0: whether this server founds a cluster.
 *
 * Each server tells the list of those to which its explicit routes and gateways lead. Its *circle* is itself, the servers
 * of its list, those of their lists, and so on.
 *
 * 1. All of the circle have to be there, not just a majority: two that lost their disks would found an empty
 *    cluster while the third, which has everything, still starts.
 * 2. A server founds a cluster only if each of its circle has the same one, and no cluster. Then the one with the
 *    smallest number does. Lists come from configurations and stay as they are, so no server is in two such
 *    circles; and servers whose routes lead to a circle, but none of it to them, join it later.
 * 3. A server without routes waits some seconds: it may be the one to which all others have theirs, and they
 *    may have a cluster.
 * 4. A server that has met a nats-server with JetStream founds none until its next start: both would answer the
 *    same requests, and this one would say that the other's streams do not exist.
 * 5. That wait may have been too short: a seed that lost its disk can start long before the others. And gateways
 *    may join clusters later. So a cluster that holds nothing gives way to another. Of two such, only one does:
 *    an edge's, else one of a single server, else that with the greater number.
 * 6. Its leader goes first, since only it knows that no record is under way. The others follow. */
#include <stdio.h>
#include <string.h>

#include "base/duration.h"
#include "js/lifecycle/lifecycle.h"
#include "js/meta/meta_inside.h"
#include "js/replica/peers.h"

#define ALONE_NS (3 * RB_SECOND_NS)
#define TELL_NS (60 * RB_SECOND_NS)

struct circle {
    uint32_t count;
    uint64_t nodes[RB_RAFT_MEMBERS_MAX];
};

/* Why there is no cluster yet. */
struct reason {
    char text[512];
};

static bool has(const struct circle *circle, uint64_t node)
{
    for (uint32_t i = 0; i < circle->count; i++) {
        if (circle->nodes[i] == node) {
            return true;
        }
    }
    return false;
}

/* NULL: the server is not there, or does not know its list yet. */
static const struct rb_js_founders *list_of(const struct rb_js_meta *meta, uint64_t node,
                                            struct reason *reason)
{
    const struct rb_js_facts *own = &meta->form->own;
    if (node == meta->js->options.peers->node) {
        if (!own->complete) {
            (void)snprintf(reason->text, sizeof(reason->text),
                           "not all of its explicit routes and gateways have led to a server yet");
        }
        return own->complete ? &own->founders : NULL;
    }
    const struct rb_js_other *other = rb_js_other_of(meta, node);
    bool heard = other != NULL && other->facts.server.number != 0;
    if (!heard) {
        (void)snprintf(reason->text, sizeof(reason->text),
                       "a server that an explicit route names is not there yet");
    } else if (!rb_js_other_lives(meta, other)) {
        (void)snprintf(reason->text, sizeof(reason->text), "server \"%s\" is not there",
                       other->facts.server.name);
    } else if (!other->facts.complete) {
        (void)snprintf(
            reason->text, sizeof(reason->text),
            "not all explicit routes and gateways of server \"%s\" have led to a server yet",
            other->facts.server.name);
    } else {
        return &other->facts.founders;
    }
    return NULL;
}

/* False: it is not known yet. */
static bool circle_of(const struct rb_js_meta *meta, uint64_t node, struct circle *ret_circle,
                      struct reason *reason)
{
    *ret_circle = (struct circle){ 1, { node } };
    for (uint32_t i = 0; i < ret_circle->count; i++) {
        const struct rb_js_founders *list = list_of(meta, ret_circle->nodes[i], reason);
        for (uint32_t k = 0; list != NULL && k < list->count; k++) {
            if (!has(ret_circle, list->numbers[k]) && ret_circle->count < RB_RAFT_MEMBERS_MAX) {
                ret_circle->nodes[ret_circle->count++] = list->numbers[k];
            }
        }
        if (list == NULL) {
            return false;
        }
    }
    return true;
}

static bool leads_into(const struct rb_js_founders *list, const struct circle *circle)
{
    bool found = false;
    for (uint32_t i = 0; i < list->count && !found; i++) {
        found = has(circle, list->numbers[i]);
    }
    return found;
}

/* Invariant 2: the lists of all in this server's circle lead back to it. */
static bool is_closed(const struct rb_js_meta *meta, const struct circle *circle,
                      struct reason *reason)
{
    struct circle back = { 1, { circle->nodes[0] } };
    for (uint32_t before = 0; back.count > before && back.count < circle->count;) {
        before = back.count;
        for (uint32_t i = 1; i < circle->count; i++) {
            if (!has(&back, circle->nodes[i]) &&
                leads_into(list_of(meta, circle->nodes[i], reason), &back)) {
                back.nodes[back.count++] = circle->nodes[i];
            }
        }
    }
    if (back.count < circle->count) {
        (void)snprintf(reason->text, sizeof(reason->text),
                       "servers to which its routes lead have to found one first");
    }
    return back.count == circle->count;
}

bool rb_js_found_at_edge(const struct rb_js_meta *meta, const struct rb_js_other *other)
{
    return other->facts.server.is_edge && other->facts.votes &&
           !(meta->form->own.server.is_edge && rb_js_other_is_near(meta, other));
}

static bool others_have_one(const struct rb_js_meta *meta, struct reason *reason)
{
    const struct rb_js_meta_form *form = meta->form;
    for (uint32_t i = 0; i < form->other_count; i++) {
        if (form->others[i]->heard && form->others[i]->facts.cluster != 0 &&
            !rb_js_found_at_edge(meta, form->others[i])) {
            (void)snprintf(reason->text, sizeof(reason->text),
                           "server \"%s\" has one, but does not let this one in",
                           form->others[i]->facts.server.name);
            return true; /* its members will offer it */
        }
    }
    return false;
}

/* At most RB_JS_META_VOTERS_MAX of them; the others are added later. */
static void list_members(const struct rb_js_meta *meta, struct circle *circle,
                         struct rb_raft_members *ret_members)
{
    uint64_t self = meta->js->options.peers->node;
    *ret_members = (struct rb_raft_members){ .count = 0 };
    while (circle->count > 0 && ret_members->count < RB_JS_META_VOTERS_MAX) {
        uint32_t least = 0;
        for (uint32_t i = 1; i < circle->count; i++) {
            least = circle->nodes[i] < circle->nodes[least] ? i : least;
        }
        uint64_t node = circle->nodes[least];
        circle->nodes[least] = circle->nodes[--circle->count];
        uint64_t incarnation = node == self
                                   ? meta->js->incarnation
                                   : rb_js_other_of(meta, node)->facts.server.incarnations[0];
        ret_members->member[ret_members->count++] =
            (struct rb_raft_member){ { node, incarnation }, true };
    }
}

/* True: `circle` founds one. */
static bool may_begin(const struct rb_js_meta *meta, struct circle *circle, struct reason *reason)
{
    return !others_have_one(meta, reason) &&
           circle_of(meta, meta->js->options.peers->node, circle, reason) &&
           is_closed(meta, circle, reason) &&
           (circle->count > 1 || meta->js->now_ns >= meta->form->begun_ns + ALONE_NS);
}

bool rb_js_meta_beside_foreign(const struct rb_js *js)
{
    const struct rb_js_feed_options *options =
        js->meta == NULL ? NULL : rb_js_feed_options(js->meta->feed);
    char name[256];
    return options != NULL && options->foreign != NULL && options->foreign(options->ctx, name);
}

/* Invariant 4. */
static bool has_met_foreign(struct rb_js_meta *meta)
{
    const struct rb_js_feed_options *options = rb_js_feed_options(meta->feed);
    char *name = meta->form->foreign;
    if (name[0] == '\0' && options->foreign != NULL && options->foreign(options->ctx, name)) {
        rb_log_err(meta->js->text_log,
                   "JetStream does not start: \"%s\" in this cluster or behind a gateway is a "
                   "nats-server with JetStream, and replicas cannot be shared with it. Messages "
                   "are routed. Stop all nats-servers and swap them at once, or move the streams "
                   "to a cluster of their own (docs/migration.md). Behind a gateway, "
                   "jetstream.domain keeps the two apart",
                   name);
    }
    return name[0] != '\0';
}

static bool holds_nothing(const struct rb_js_meta *meta, const struct rb_js_stream *stream)
{
    struct rb_msgstore_state state;
    rb_msgstore_state(stream->store, &state);
    return state.messages == 0 && meta->form->own.server.streams == 0;
}

enum rb_js_stake rb_js_found_stake(const struct rb_js_meta *meta)
{
    const struct rb_js_stream *stream = rb_js_meta_stream(meta);
    if (stream == NULL || meta->group.told_term == 0 || !rb_js_stream_leads(stream)) {
        return RB_JS_STAKE_UNKNOWN;
    }
    if (!holds_nothing(meta, stream)) {
        return RB_JS_STAKE_RECORDS;
    }
    if (stream->group.applied != stream->group.last || !rb_list_empty(&meta->group.waiting)) {
        return RB_JS_STAKE_UNKNOWN;
    }
    return meta->identity.founders.count == 1 && !rb_js_stream_has_other_replicas(stream)
               ? RB_JS_STAKE_ALONE
               : RB_JS_STAKE_EMPTY;
}

/* Invariant 6, for a server that was away meanwhile. */
static bool majority_is_in(const struct rb_js_meta *meta, const struct rb_js_stream *stream,
                           uint64_t cluster)
{
    struct rb_raft_progress member;
    uint32_t voters = 0, there = 0;
    for (uint32_t i = 0; rb_js_group_member(&stream->group, i, &member); i++) {
        const struct rb_js_other *other = rb_js_other_of(meta, member.member.id.node);
        voters += member.member.voter;
        there += member.member.voter && other != NULL && other->facts.cluster == cluster;
    }
    return there > voters / 2;
}

/* Invariants 5 and 6. */
bool rb_js_found_gives_way(const struct rb_js_meta *meta, const struct rb_js_other *other)
{
    const struct rb_js_identity *own = &meta->identity;
    const struct rb_js_facts *theirs = &other->facts;
    const struct rb_js_stream *stream = rb_js_meta_stream(meta);
    if (meta->form->own.ends || theirs->cluster == 0 || theirs->cluster == own->cluster ||
        own->phase != RB_JS_IDENTITY_KNOWN || stream == NULL || !rb_js_other_lives(meta, other) ||
        rb_js_stream_group_number(stream) != own->cluster ||
        rb_js_rescued_from(theirs->cluster, own->cluster) ||
        rb_js_rescued_from(own->cluster, theirs->cluster) || !holds_nothing(meta, stream) ||
        rb_js_found_at_edge(meta, other)) {
        return false;
    }
    const bool yields = theirs->server.streams > 0 || theirs->stake == RB_JS_STAKE_RECORDS ||
                        (meta->form->own.server.is_edge && !theirs->server.is_edge);
    switch (rb_js_found_stake(meta)) {
    case RB_JS_STAKE_ALONE:
        return yields || theirs->stake == RB_JS_STAKE_EMPTY || theirs->term == 0 ||
               theirs->cluster < own->cluster;
    case RB_JS_STAKE_EMPTY:
        return yields || (theirs->stake == RB_JS_STAKE_EMPTY && theirs->cluster < own->cluster);
    case RB_JS_STAKE_UNKNOWN:
        return meta->group.told_term == 0 &&
               (theirs->left == own->cluster || majority_is_in(meta, stream, theirs->cluster) ||
                (own->founders.count == 1 && theirs->server.streams > 0 &&
                 stream->group.applied == stream->group.last));
    case RB_JS_STAKE_RECORDS:
        break;
    }
    return false;
}

bool rb_js_found(struct rb_js_meta *meta, struct rb_raft_members *ret_members)
{
    struct rb_js_meta_form *form = meta->form;
    const struct rb_js *js = meta->js;
    struct circle circle;
    struct reason reason = { "the first server of the list has yet to found one" };
    if (has_met_foreign(meta)) {
        return false;
    }
    if (may_begin(meta, &circle, &reason)) {
        list_members(meta, &circle, ret_members);
        if (ret_members->member[0].id.node == js->options.peers->node) {
            return true;
        }
    }
    if (js->now_ns >= form->waits_ns) {
        form->waits_ns = js->now_ns + TELL_NS;
        const struct rb_js_feed_options *options = rb_js_feed_options(meta->feed);
        char routes[512] = "";
        if (options->missing != NULL) {
            options->missing(options->ctx, routes, sizeof(routes));
        }
        rb_log_wrn(js->text_log, "JetStream belongs to no cluster yet: %s%s%s", reason.text,
                   routes[0] == '\0' ? "" : "; ", routes);
    }
    return false;
}
