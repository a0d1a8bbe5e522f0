/* members.c - which servers belong to the meta group. Only the one that leads changes that.
 *
 * 1. Each server that belongs to the cluster is added, and votes when it has all records, unless seven do. A
 *    voter that is gone for ten minutes gives its place to a learner, if there is one.
 *    An edge never votes in its hub's group, which so depends on no line to an edge.
 * 2. A learner that is gone would keep others from being promoted: it is removed, and added again when it
 *    is back. It has ten seconds, unless another server waits.
 * 3. A record removes a server, and the leader then removes it from the group. The record has the server's
 *    incarnation: with a new disk it is another one, and may come back. */
#include <stdio.h>
#include <string.h>

#include "js/meta/meta_inside.h"
#include "js/meta/place.h"
#include "js/replica/peers.h"

#define MOVE_NS UINT64_C(5000000000)
#define GONE_NS UINT64_C(10000000000)
#define VOTER_GONE_NS UINT64_C(600000000000)
#define RECORD_BYTES 17
#define VOTERS_ENOUGH 5u /* beside so many, a server is ready without a vote */

/* ---- records about servers ---- */

bool rb_js_members_propose(struct rb_js_meta *meta, uint64_t term,
                           const struct rb_js_gone_server *server)
{
    char subject[32];
    uint8_t body[RECORD_BYTES];
    struct rb_writer writer = rb_writer_over(body, sizeof(body));
    (void)snprintf(subject, sizeof(subject), "%s%016llx", RB_JS_SERVER_SUBJECT,
                   (unsigned long long)server->node);
    rb_write_u64(&writer, server->node);
    rb_write_u64(&writer, server->incarnation);
    rb_write_u8(&writer, (uint8_t)server->kind);
    struct rb_js_proposed record = { .home = meta->home,
                                     .term = term,
                                     .subject = rb_slice_text(subject),
                                     .body = rb_slice_of(body, rb_writer_len(&writer)) };
    return rb_js_meta_submit(meta, &record);
}

void rb_js_members_record(struct rb_js_meta *meta, struct rb_slice body)
{
    struct rb_js_gone_servers *gone = &meta->members.gone;
    struct rb_reader reader = rb_reader_over(body);
    struct rb_js_gone_server server = { .node = rb_read_u64(&reader) };
    server.incarnation = rb_read_u64(&reader);
    server.kind = (enum rb_js_gone_kind)rb_read_u8(&reader);
    uint32_t at = rb_js_gone_find(gone, server.node);
    if (!rb_reader_ok(&reader) || server.kind > RB_JS_GONE_LOST) {
        return;
    }
    gone->version++;
    if (server.kind == RB_JS_GONE_NOT) {
        if (at < gone->count) {
            gone->items[at] = gone->items[--gone->count];
        }
        return;
    }
    if (at == RB_JS_SERVERS_MAX) { /* the oldest may come back */
        at = --gone->count;
        memmove(gone->items, gone->items + 1, at * sizeof(server));
    }
    gone->items[at] = server;
    gone->count += at == gone->count;
}

static const struct rb_js_gone_server *gone_of(const struct rb_js_meta *meta, uint64_t node)
{
    const struct rb_js_gone_servers *gone = &meta->members.gone;
    uint32_t at = rb_js_gone_find(gone, node);
    return at < gone->count ? &gone->items[at] : NULL;
}

bool rb_js_members_gone(struct rb_js_meta *meta, uint64_t node, uint64_t incarnation)
{
    const struct rb_js_gone_server *gone = gone_of(meta, node);
    return gone != NULL && gone->kind != RB_JS_GONE_EMPTIES &&
           (incarnation == 0 || gone->incarnation == incarnation);
}

bool rb_js_members_is(struct rb_js_meta *meta, uint64_t node, enum rb_js_gone_kind kind)
{
    const struct rb_js_gone_server *gone = gone_of(meta, node);
    return gone != NULL && gone->kind == kind;
}

/* Nothing is said about the server any more. */
static void forget_server(struct rb_js_meta *meta, uint64_t node)
{
    const struct rb_js_gone_server server = { .node = node, .kind = RB_JS_GONE_NOT };
    /* An error: the next second tries again. */
    (void)rb_js_members_propose(meta, meta->group.told_term, &server);
}

/* Servers that have given away what others could take, and have started again. */
static void end_emptying(struct rb_js_meta *meta)
{
    const struct rb_js_gone_servers *gone = &meta->members.gone;
    for (uint32_t i = 0; i < gone->count; i++) {
        const struct rb_js_server *const server =
            rb_js_server_numbered(&meta->view.servers, gone->items[i].node);
        if (gone->items[i].kind == RB_JS_GONE_EMPTIES && server != nullptr && server->online &&
            rb_js_life_of(server) != gone->items[i].incarnation &&
            rb_js_feed_replaced(meta->feed, gone->version)) {
            forget_server(meta, gone->items[i].node);
            return;
        }
    }
}

/* ---- the leader tends the list ---- */

bool rb_js_members_may_vote(const struct rb_js_meta *meta, uint64_t node)
{
    const struct rb_js_other *other = rb_js_other_of(meta, node);
    return other != NULL && other->facts.server.number != 0 &&
           (!other->facts.server.is_edge ||
            (meta->form->own.server.is_edge && rb_js_other_is_near(meta, other)));
}

static bool may_vote(const struct rb_js_franchise *franchise, uint64_t node)
{
    return rb_js_members_may_vote(RB_CONTAINER(franchise, struct rb_js_meta, members.franchise),
                                  node);
}

void rb_js_members_limit(struct rb_js_meta *meta, struct rb_js_stream *stream)
{
    meta->members.franchise = (struct rb_js_franchise){ RB_JS_META_VOTERS_MAX, may_vote };
    rb_js_replica_limit(&stream->group, &meta->members.franchise);
}

/* How long nothing was heard of a server, as far as this one knows. */
static uint64_t silence_of(const struct rb_js_meta *meta, uint64_t node)
{
    const struct rb_js_other *other = rb_js_other_of(meta, node);
    uint64_t heard_ns = meta->form->begun_ns;
    if (other != NULL && rb_js_other_lives(meta, other)) {
        return 0;
    }
    if (other != NULL && other->heard_ns > heard_ns) {
        heard_ns = other->heard_ns;
    }
    return meta->js->now_ns - heard_ns;
}

static bool has_learner(const struct rb_js_meta *meta, const struct rb_js_stream *stream)
{
    struct rb_raft_progress member;
    for (uint32_t i = 0; rb_js_group_member(&stream->group, i, &member); i++) {
        if (!member.member.voter && silence_of(meta, member.member.id.node) == 0 &&
            rb_js_members_may_vote(meta, member.member.id.node)) {
            return true;
        }
    }
    return false;
}

/* True if this server belongs to the cluster, and is there. */
static bool is_wanted(struct rb_js_meta *meta, const struct rb_js_other *other)
{
    return rb_js_other_lives(meta, other) && other->facts.cluster == meta->identity.cluster &&
           !rb_js_members_gone(meta, other->node, other->facts.server.incarnations[0]);
}

static uint32_t count_voters(const struct rb_js_stream *stream)
{
    struct rb_raft_progress member;
    uint32_t count = 0;
    for (uint32_t i = 0; rb_js_group_member(&stream->group, i, &member); i++) {
        count += member.member.voter;
    }
    return count;
}

/* True if a server that is there has yet to join, or to get its vote. */
static bool some_wait(struct rb_js_meta *meta, const struct rb_js_stream *stream)
{
    struct rb_raft_progress member;
    for (uint32_t i = 0; i < meta->form->other_count; i++) {
        const struct rb_js_other *other = meta->form->others[i];
        if (is_wanted(meta, other) && rb_js_members_may_vote(meta, other->node) &&
            (!rb_js_group_find(&stream->group, other->node, &member) ||
             (!member.member.voter && count_voters(stream) < RB_JS_META_VOTERS_MAX))) {
            return true;
        }
    }
    return false;
}

static bool has_to_go(struct rb_js_meta *meta, const struct rb_js_stream *stream,
                      const struct rb_raft_progress *member)
{
    uint64_t node = member->member.id.node;
    const struct rb_js_other *other = rb_js_other_of(meta, node);
    bool heard = other != NULL && other->heard;
    if (rb_js_members_gone(meta, node, heard ? other->facts.server.incarnations[0] : 0)) {
        return true;
    }
    if (node == meta->js->options.peers->node) {
        return false;
    }
    uint64_t silence_ns = silence_of(meta, node);
    if (member->member.voter) {
        return silence_ns > VOTER_GONE_NS && has_learner(meta, stream);
    }
    bool cut_off = other != NULL && !other->connected;
    return silence_ns > GONE_NS || (cut_off && some_wait(meta, stream)); /* invariant 2 */
}

/* RB_ERR_MISSING: nobody has to go. */
static enum rb_err remove_one(struct rb_js_meta *meta, struct rb_js_stream *stream)
{
    struct rb_raft_progress member;
    for (uint32_t i = 0; rb_js_group_member(&stream->group, i, &member); i++) {
        uint64_t node = member.member.id.node;
        if (has_to_go(meta, stream, &member)) {
            if (node != meta->js->options.peers->node) {
                return rb_js_replica_remove(&stream->group, node);
            }
            (void)rb_js_replica_move(&stream->group, 0); /* the next leader removes this one */
            return RB_ERR_LEADER;
        }
    }
    return RB_ERR_MISSING;
}

/* False: the group has no space for a further server; the log says so once. */
static bool has_space(struct rb_js_meta *meta, const struct rb_js_stream *stream,
                      const struct rb_js_other *joining)
{
    struct rb_raft_progress member;
    const bool full = rb_js_group_member(&stream->group, RB_JS_SERVERS_MAX - 1, &member);
    if (full && !meta->members.told_full) {
        meta->members.told_full = true;
        rb_log_err(meta->js->text_log,
                   "JetStream cluster: server \"%s\" cannot join: there are %u already",
                   joining->facts.server.name, RB_JS_SERVERS_MAX);
    }
    return !full;
}

bool rb_js_members_tend(struct rb_js_meta *meta, struct rb_js_stream *stream)
{
    const struct rb_js_meta_form *form = meta->form;
    struct rb_js_meta_members *members = &meta->members;
    struct rb_raft_progress member;
    if (members->move_ns > meta->js->now_ns &&
        rb_js_group_find(&stream->group, members->move_to, &member) && !member.member.voter) {
        (void)rb_js_replica_set(&stream->group, member.member.id,
                                true); /* spread.c takes another's vote */
    } else if (members->move_ns > meta->js->now_ns &&
               rb_js_replica_move(&stream->group, members->move_to) != RB_ERR_BUSY) {
        members->move_ns = 0;
    }
    if (members->move_ns > meta->js->now_ns) {
        return true;
    }
    enum rb_err err = remove_one(meta, stream);
    if (err != RB_ERR_MISSING) {
        return err == RB_OK || err == RB_ERR_BUSY;
    }
    end_emptying(meta);
    for (uint32_t i = 0; i < form->other_count; i++) {
        const struct rb_js_other *other = form->others[i];
        if (!is_wanted(meta, other)) {
            continue;
        }
        if (rb_js_members_gone(meta, other->node, 0)) {
            forget_server(meta, other->node); /* or another leader would remove it again */
            return false;
        }
        if (rb_js_group_find(&stream->group, other->node, &member) ||
            !has_space(meta, stream, other)) {
            continue;
        }
        err = rb_js_replica_add(&stream->group, other->node);
        return err == RB_OK || err == RB_ERR_BUSY; /* one at a time */
    }
    return rb_js_spread_voters(meta, &stream->group);
}

bool rb_js_members_ready(const struct rb_js_meta *meta, const struct rb_js_stream *stream)
{
    return meta->group.current &&
           (rb_js_group_status(&stream->group).voter || count_voters(stream) >= VOTERS_ENOUGH ||
            meta->form->own.server.is_edge);
}

void rb_js_members_move(struct rb_js_meta *meta, uint64_t node)
{
    meta->members.move_to = node;
    meta->members.move_ns = meta->js->now_ns + MOVE_NS;
    meta->form->due_ns = 0;
}

/* ---- what others want to know ---- */

static void describe(const struct rb_js_meta *meta, const struct rb_js_group_status *status,
                     const struct rb_raft_progress *member, struct rb_js_server *server)
{
    bool self = member->member.id.node == meta->js->options.peers->node;
    const struct rb_js_other *other = rb_js_other_of(meta, member->member.id.node);
    /* A follower knows what each other one has said last. */
    const uint64_t match = self            ? status->commit_index
                           : status->leads ? member->match_index
                           : other == NULL || other->facts.log_index == RB_JS_LOG_UNKNOWN
                               ? 0
                               : other->facts.log_index;
    server->member = true;
    server->lag = status->commit_index > match ? status->commit_index - match : 0;
    server->current = server->online &&
                      (self ? meta->group.ready : match > 0 && server->lag <= RB_JS_META_LAG_MAX);
}

void rb_js_members_describe(const struct rb_js_meta *meta, const struct rb_js_stream *stream,
                            struct rb_js_servers *servers)
{
    struct rb_js_group_status status = rb_js_group_status(&stream->group);
    struct rb_raft_progress member;
    for (uint32_t i = 0; rb_js_group_member(&stream->group, i, &member); i++) {
        struct rb_raft_id id = member.member.id;
        const struct rb_js_server *known = rb_js_server_numbered(servers, id.node);
        if (known != NULL) {
            describe(meta, &status, &member, &servers->items[known - servers->items]);
        } else if (servers->count <
                   RB_JS_SERVERS_MAX) { /* not heard of since this server started */
            struct rb_js_server *server = &servers->items[servers->count++];
            *server =
                (struct rb_js_server){ .number = id.node, .incarnations = { id.incarnation } };
            (void)snprintf(server->name, sizeof(server->name),
                           "Server name unknown at this time (peerID: %.8s)",
                           (const char *)&id.node);
            describe(meta, &status, &member, server);
        }
    }
}
