/* replace.c - gives streams the replicas that they lack, since a server was removed for good; and others than
 * those on a server that is to have none. The home of the account on the server that leads does that.
 *
 * 1. Each second it looks at some streams, in turn. So nothing is forgotten when the lead moves, or when there is
 *    no suitable server yet.
 * 2. Servers take the place of removed ones; if there are none, the stream goes on with fewer replicas.
 * 3. A stream that had all its replicas on removed servers stays as it is: nothing else has its messages. One in
 *    memory begins anew elsewhere, once those servers have ended.
 * 4. A server that is to have none gives a replica away only if another server takes it, and keeps it until that has
 *    everything. After a round in which no stream had to change, all is done that can be.
 * 5. A server may be unable to have a replica: it has another stream with that name, from before the cluster. Then
 *    others are asked, and the server once more after some minutes.
 * 6. A new stream with one replica may be given to a server that has just lost its disk. It is made anew, unless it
 *    may have begun: its leader has answered, or the server was heard of with that disk since the record. */
#include <string.h>

#include "js/meta/meta_inside.h"
#include "js/meta/place.h"
#include "js/replica/replica.h"

#define LOOKED_MAX 1000u
#define REPLACED_MAX 32u /* each of them copies a stream */

#define UNABLE_NS UINT64_C(600000000000)

/** Shared by the looks of one second. */
struct replace_round {
    struct rb_js_meta *meta;
    const struct rb_js_assignment *assignment; /* that is being looked at */
    struct rb_js_server *servers;              /* those that are there; NULL: not asked for yet */
    uint32_t server_count, replaced;
};

enum member_fate { STAYS, EMPTIES, REMOVED };

void rb_js_replace_unable(struct rb_js_assignment *assignment, uint64_t node)
{
    uint64_t now_ns = assignment->account->js->now_ns;
    uint32_t at = 0;
    if (now_ns > assignment->unable_ns + UNABLE_NS) {
        memset(assignment->unable, 0, sizeof(assignment->unable));
    }
    while (at + 1 < RB_JS_UNABLE_MAX && assignment->unable[at] != 0 &&
           assignment->unable[at] != node) {
        at++;
    }
    assignment->unable[at] = node;
    assignment->unable_ns = now_ns;
}

static bool is_unable(const struct replace_round *round, uint64_t node)
{
    const struct rb_js_assignment *assignment = round->assignment;
    for (uint32_t i = 0; i < RB_JS_UNABLE_MAX && assignment->unable[i] != 0; i++) {
        if (assignment->unable[i] == node) {
            return round->meta->js->now_ns <= assignment->unable_ns + UNABLE_NS;
        }
    }
    return false;
}

static enum member_fate fate_of(const struct replace_round *round, struct rb_slice server)
{
    const struct rb_js_gone_servers *gone = &round->meta->view.gone;
    bool plain = gone->count == 0 && round->assignment->unable[0] == 0;
    uint64_t node = plain ? 0 : rb_js_server_number(server);
    if (!plain && is_unable(round, node)) {
        return REMOVED;
    }
    uint32_t at = rb_js_gone_find(gone, node);
    return at == gone->count                            ? STAYS
           : gone->items[at].kind == RB_JS_GONE_EMPTIES ? EMPTIES
                                                        : REMOVED;
}

/* Those of `from` with at most that fate; `items` has room for all. */
static struct rb_doc_strings only(const struct replace_round *round,
                                  const struct rb_doc_strings *from, enum member_fate worst,
                                  struct rb_slice *items)
{
    struct rb_doc_strings kept = { items, 0 };
    for (uint32_t i = 0; i < from->count; i++) {
        if (fate_of(round, from->items[i]) <= worst) {
            items[kept.count++] = from->items[i];
        }
    }
    return kept;
}

static bool need_servers(struct replace_round *round)
{
    struct rb_js_meta *meta = round->meta;
    if (round->servers != NULL) {
        return true;
    }
    round->servers = rb_alloc(meta->js->budget, RB_JS_SERVERS_MAX * sizeof(*round->servers));
    if (round->servers == NULL) {
        return false;
    }
    for (uint32_t i = 0; i < meta->view.servers.count; i++) {
        if (meta->view.items[i].online) {
            round->servers[round->server_count++] = meta->view.items[i];
        }
    }
    return true;
}

/* As many further servers as there are. `members` has room for RB_JS_MEMBERS_MAX. */
static void choose(struct replace_round *round, const struct rb_js_stream_config *config,
                   const struct rb_doc_strings *kept, struct rb_doc_strings *members)
{
    const struct rb_js_settings *settings = round->meta->js->settings;
    struct rb_js_stream_config wanted = *config;
    struct rb_slice others[RB_JS_SERVERS_MAX];
    struct rb_doc_strings without = { others, 0 };
    struct rb_js_placement_request place = { .config = &wanted,
                                             .account = round->assignment->account,
                                             .cluster = rb_js_cluster_of(&round->meta->view.servers,
                                                                         round->assignment->doc,
                                                                         settings->cluster),
                                             .or_elsewhere = kept->count == 0,
                                             .keep = kept,
                                             .without = &without,
                                             .replicas_max = settings->replicas_max,
                                             .unique_tag = settings->unique_tag };
    struct rb_js_error ignored;
    for (uint32_t i = 0; i < round->server_count; i++) {
        struct rb_slice name = rb_slice_text(round->servers[i].name);
        if (fate_of(round, name) != STAYS) {
            others[without.count++] = name;
        }
    }
    while (wanted.num_replicas > (int64_t)kept->count) {
        if (rb_js_place(&place, round->servers, round->server_count, members, &ignored)) {
            return;
        }
        wanted.num_replicas--;
    }
    memcpy(rb_doc_own_items(members), kept->items, kept->count * sizeof(struct rb_slice));
    members->count = kept->count;
}

static void propose_members(struct replace_round *round, struct rb_js_assignment *assignment,
                            const struct rb_doc_strings *members)
{
    struct rb_js_meta_record doc = *assignment->doc;
    struct rb_slice leaving[3 * RB_JS_MEMBERS_MAX];
    if (doc.leaving.count > 2 * RB_JS_MEMBERS_MAX) {
        return;
    }
    doc.leaving = only(round, &doc.leaving, EMPTIES, leaving);
    for (uint32_t i = 0; i < doc.leaving.count;) { /* some may stay after all */
        if (rb_js_is_among(members, leaving[i])) {
            leaving[i] = leaving[--doc.leaving.count];
        } else {
            i++;
        }
    }
    for (uint32_t i = 0; i < assignment->doc->members.count; i++) {
        struct rb_slice server = assignment->doc->members.items[i];
        if (!rb_js_is_among(members, server) && fate_of(round, server) == EMPTIES) {
            leaving[doc.leaving.count++] = server;
        }
    }
    doc.members = *members;
    doc.origin = NULL; /* it may have servers that are gone */
    doc.preferred = rb_js_is_among(members, doc.preferred) ? doc.preferred : rb_slice_of(NULL, 0);
    doc.answer = NULL;
    round->replaced += rb_js_meta_propose(assignment->account, &doc, NULL) == RB_OK;
}

/* Invariant 4. True: all that are to have none give the stream away. */
static bool give_away(struct replace_round *round, struct rb_js_assignment *assignment,
                      const struct rb_doc_strings *kept)
{
    struct rb_slice stays_items[RB_JS_MEMBERS_MAX], items[RB_JS_MEMBERS_MAX];
    struct rb_doc_strings stays = only(round, kept, STAYS, stays_items);
    struct rb_doc_strings members = { items, 0 };
    if (stays.count == kept->count || assignment->doc->leaving.count > 0 || !need_servers(round)) {
        return false;
    }
    choose(round, &assignment->doc->config, &stays, &members);
    if (members.count < kept->count) {
        return false;
    }
    propose_members(round, assignment, &members);
    return true;
}

/* None of the members can have a replica, and those that are leaving have everything: they stay if no other server
 * takes it. */
static void move_elsewhere(struct replace_round *round, struct rb_js_assignment *assignment)
{
    struct rb_slice items[RB_JS_MEMBERS_MAX], leaving[2 * RB_JS_MEMBERS_MAX];
    struct rb_doc_strings members = { items, 0 };
    const struct rb_doc_strings none = { items, 0 };
    if (assignment->doc->leaving.count > 2 * RB_JS_MEMBERS_MAX || !need_servers(round)) {
        return;
    }
    choose(round, &assignment->doc->config, &none, &members);
    struct rb_doc_strings stay = only(round, &assignment->doc->leaving, EMPTIES, leaving);
    if (members.count == 0 && stay.count > 0 && stay.count <= RB_JS_MEMBERS_MAX) {
        members = stay;
    }
    if (members.count > 0) {
        propose_members(round, assignment, &members);
    }
}

/* No server could make its replica of a new stream. While the record has the first members, none was let go. */
static bool has_not_begun(const struct replace_round *round, const struct rb_js_meta_record *doc)
{
    for (uint32_t i = 0; i < doc->members.count; i++) {
        if (!is_unable(round, rb_js_server_number(doc->members.items[i]))) {
            return false;
        }
    }
    return doc->first.len > 0;
}

static bool has_ended_in_memory(struct replace_round *round, const struct rb_js_meta_record *doc)
{
    if (doc->config.storage != RB_JS_MEMORY || !need_servers(round)) {
        return false;
    }
    for (uint32_t i = 0; i < round->server_count; i++) {
        if (rb_js_is_among(&doc->members, rb_slice_text(round->servers[i].name))) {
            return false;
        }
    }
    return true;
}

enum rb_err rb_js_meta_begin_anew(const struct rb_js_assignment *assignment,
                                  const struct rb_doc_strings *members,
                                  const struct rb_js_server *servers, uint32_t server_count)
{
    struct rb_js *js = assignment->account->js;
    const struct rb_js_meta_record *before = assignment->doc;
    struct rb_js_meta_record doc = { .account = before->account,
                                     .config = before->config,
                                     .created = js->wall_ns,
                                     .members = *members };
    struct rb_arena *arena;
    if (rb_arena_create(1024, &arena) != RB_OK) {
        return RB_ERR_MEMORY;
    }
    doc.first = rb_js_first_members(arena, doc.account, members, servers, server_count);
    enum rb_err err =
        doc.first.len > 0 ? rb_js_meta_propose(assignment->account, &doc, NULL) : RB_ERR_MEMORY;
    if (err == RB_OK) {
        rb_log_wrn(
            js->text_log,
            "JetStream stream \"%.*s\" of account \"%.*s\" begins anew, without messages and "
            "consumers: it is in memory, and all its replicas are lost",
            RB_S_ARG(assignment->doc->config.name), RB_S_ARG(assignment->doc->account));
    }
    rb_arena_destroy(arena);
    return err;
}

static void begin_elsewhere(struct replace_round *round, struct rb_js_assignment *assignment)
{
    struct rb_js_meta_record doc = *assignment->doc;
    struct rb_slice items[RB_JS_MEMBERS_MAX];
    const struct rb_doc_strings none = { items, 0 };
    struct rb_arena *arena;
    bool begun = !has_not_begun(round, &doc);
    if ((begun && !has_ended_in_memory(round, &doc)) || !need_servers(round)) {
        return; /* invariant 3 */
    }
    doc.members = (struct rb_doc_strings){ items, 0 };
    choose(round, &doc.config, &none, &doc.members);
    if (begun && doc.members.count > 0 && !rb_js_assignment_keeps_nothing(assignment->doc)) {
        round->replaced += rb_js_meta_begin_anew(assignment, &doc.members, round->servers,
                                                 round->server_count) == RB_OK;
        return;
    }
    if (rb_arena_create(1024, &arena) != RB_OK) {
        return;
    }
    doc.first =
        rb_js_first_members(arena, doc.account, &doc.members, round->servers, round->server_count);
    doc.preferred = rb_slice_of(NULL, 0);
    doc.answer = NULL;
    if (doc.members.count > 0 && doc.first.len > 0) {
        round->replaced += rb_js_meta_propose(assignment->account, &doc, NULL) == RB_OK;
    }
    rb_arena_destroy(arena);
}

static bool has_incarnation(const struct rb_js_server *server, uint64_t incarnation)
{
    bool found = false;
    for (uint32_t i = 0; i < server->home_count; i++) {
        found |= server->incarnations[i] == incarnation;
    }
    return found;
}

/* Invariant 6. Another time of creation lets the server drop the empty replica that waits there. */
static void look_at_fresh(struct replace_round *round, struct rb_js_assignment *assignment)
{
    struct rb_js_meta_record doc = *assignment->doc;
    struct rb_raft_members first;
    struct rb_arena *arena;
    if (doc.members.count != 1 || !rb_js_first_read(doc.first, &first) || first.count != 1) {
        assignment->fresh_term = 0;
        return;
    }
    if (!need_servers(round) || rb_arena_create(1024, &arena) != RB_OK) {
        return;
    }
    for (uint32_t i = 0; i < round->server_count; i++) {
        const struct rb_js_server *server = &round->servers[i];
        if (server->number != first.member[0].id.node || server->heard_ns <= assignment->known_ns) {
            continue;
        }
        doc.first = rb_js_first_members(arena, doc.account, &doc.members, server, 1);
        doc.first_config = NULL;
        doc.number = 0;
        doc.created = round->meta->js->wall_ns;
        assignment->fresh_term = 0;
        if (doc.first.len > 0 && !has_incarnation(server, first.member[0].id.incarnation)) {
            round->replaced += rb_js_meta_propose(assignment->account, &doc, NULL) == RB_OK;
        }
        break;
    }
    rb_arena_destroy(arena);
}

static void replace(struct replace_round *round, struct rb_js_assignment *assignment)
{
    const struct rb_js_meta_record *doc = assignment->doc;
    struct rb_slice kept_items[RB_JS_MEMBERS_MAX], items[RB_JS_MEMBERS_MAX];
    if (doc->members.count > RB_JS_MEMBERS_MAX) {
        return;
    }
    struct rb_doc_strings kept = only(round, &doc->members, EMPTIES, kept_items);
    struct rb_doc_strings members = { items, 0 };
    bool lost = kept.count < doc->members.count;
    bool lacks = (int64_t)kept.count < doc->config.num_replicas && doc->leaving.count == 0;
    if (kept.count == 0 && doc->leaving.count > 0) {
        move_elsewhere(round, assignment);
        return;
    }
    if (kept.count == 0) {
        begin_elsewhere(round, assignment);
        return;
    }
    if (give_away(round, assignment, &kept) || !(lost || lacks) || !need_servers(round)) {
        return;
    }
    choose(round, &doc->config, &kept, &members);
    if (lost || members.count > kept.count) {
        propose_members(round, assignment, &members);
    }
}

static void examine_assignment(struct replace_round *round, struct rb_js_assignment *assignment)
{
    const struct rb_doc_strings *dropping = &assignment->doc->dropping;
    struct rb_js_rounds *rounds = &round->meta->rounds;
    round->assignment = assignment;
    if (assignment->version != 0 && assignment->fresh_term == round->meta->term &&
        !assignment->doc->deleted) {
        look_at_fresh(round, assignment);
    }
    if (assignment->version == 0 || !assignment->told || !rb_js_assignment_answered(assignment)) {
        rounds->busy = true;
        return;
    }
    for (uint32_t i = 0; i < dropping->count; i++) {
        struct rb_slice server = rb_js_drop_server(dropping->items[i]);
        if (fate_of(round, server) == REMOVED &&
            !is_unable(round, rb_js_server_number(server))) { /* nobody waits for its report */
            rb_js_drops_forget(assignment, rb_js_server_number(server));
            return;
        }
    }
    if (!assignment->doc->deleted) {
        uint32_t before = round->replaced;
        replace(round, assignment);
        rounds->busy =
            rounds->busy || round->replaced > before || assignment->doc->leaving.count > 0;
    }
}

/* All streams were looked at, or none has to be. */
static void end_round(struct rb_js_rounds *rounds, const struct rb_js_gone_servers *gone)
{
    if (!rounds->busy && rounds->version == gone->version) {
        rounds->replaced = gone->version;
    }
    rounds->number++;
    rounds->busy = false;
    rounds->version = gone->version;
}

void rb_js_replace_replicas(struct rb_js_meta *meta)
{
    struct replace_round round = { .meta = meta };
    struct rb_js_rounds *rounds = &meta->rounds;
    struct rb_list looked;
    rb_list_init(&looked);
    for (uint32_t i = 0; i < LOOKED_MAX && round.replaced < REPLACED_MAX; i++) {
        struct rb_list *link = rb_list_pop(&rounds->assignments);
        struct rb_js_assignment *assignment =
            link == NULL ? NULL : RB_CONTAINER(link, struct rb_js_assignment, round);
        if (assignment == NULL || assignment->round_number == rounds->number) {
            if (assignment != NULL) {
                rb_list_prepend(&rounds->assignments, link);
            }
            end_round(rounds, &meta->view.gone);
            break;
        }
        assignment->round_number = rounds->number;
        rb_list_append(&looked, link);
        check_assignment(assignment);
        examine_assignment(&round, assignment);
        check_assignment(assignment);
    }
    rb_list_splice(&rounds->assignments, &looked);
    rb_free(meta->js->budget, round.servers, RB_JS_SERVERS_MAX * sizeof(*round.servers));
}

/* The records that let others lead do not come here. */
void rb_js_give_leads_away(struct rb_js_meta *meta)
{
    RB_JS_EACH_STREAM (stream, meta->js) {
        if (stream->replicated && rb_js_stream_leads(stream)) {
            (void)rb_js_replica_move(&stream->group, 0); /* tried each second */
        }
    }
}
