/* rescue.c - the cluster goes on without a majority of its meta group, when a person says so (docs/operations.md).
 *
 *   no leader, no majority --a rescue is allowed on all servers that are there and have records-->
 *   the one with the most complete log draws a new number for the cluster, and is its only founder
 *   --OFFER--> a server where it was allowed, or that has no records, joins
 *          --> any other server is set aside
 *
 * 1. Frames carry the cluster's number. So no group has members of both the former cluster and the new one.
 * 2. Servers that were away could be a majority of the former cluster, and of its streams. Each is set aside as
 *    soon as it meets any server of the new one: it sends no frame and answers no request, its streams are offline,
 *    and its files stay. Its log keeps that.
 * 3. The new number is a little above the former one. So each server can tell that it has missed a rescue, or
 *    several, and of two rescues that knew nothing of each other one prevails. Numbers of unrelated clusters are
 *    that close once in 2^27 cases.
 * 4. Of two members each has all records. When one is back with an empty disk, the other goes on without a person.
 * 5. An edge never founds the new cluster: the records have its hub's names of accounts (edge.c).
 *
 * A stream's group is rescued by a record (control/validate_rescue.c); its lost servers are set aside in the same way. */
#include <stdio.h>

#include "base/duration.h"
#include "js/lifecycle/lifecycle.h"
#include "js/meta/meta_inside.h"

#define ALLOWED_NS (300 * RB_SECOND_NS)
#define LEADERLESS_LOG_NS (5 * RB_SECOND_NS) /* without a leader, before the log says why */
#define TELL_NS (60 * RB_SECOND_NS)
#define STEP_MAX (UINT64_C(1) << 28) /* invariant 3: by one rescue, and by all */
#define STEPS_MAX (UINT64_C(1) << 36)
#define OFFLINE_MAX 64u /* streams per turn */
#define SET_ASIDE "the cluster went on without this server"

bool rb_js_rescued_from(uint64_t cluster, uint64_t former)
{
    uint64_t distance = (cluster - former) & ~RB_JS_META_BIT;
    return cluster != 0 && former != 0 && distance != 0 && distance < STEPS_MAX;
}

bool rb_js_meta_set_aside(const struct rb_js *js)
{
    return js->meta != NULL && (js->meta->identity.set_aside || js->meta->doubted);
}

/* ---- requests ---- */

enum rb_err rb_js_meta_rescue(struct rb_js *js, uint32_t quorum)
{
    const struct rb_js_proposed rescue = { .home = js->meta->home,
                                           .rescues = true,
                                           .number = quorum };
    return rb_js_meta_submit(js->meta, &rescue) ? RB_OK : RB_ERR_MEMORY;
}

void rb_js_rescue_allow(struct rb_js_meta *meta, uint32_t quorum)
{
    meta->rescue.quorum = quorum;
    meta->rescue.until_ns = meta->js->now_ns + ALLOWED_NS;
    meta->form->due_ns = 0;
    rb_log_wrn(
        meta->js->text_log,
        "JetStream cluster: a rescue is allowed for five minutes, with at least %u servers%s",
        quorum, meta->js->core->bindings.hub_names ? ", one of them at the hub" : "");
}

/* The records about the servers come first in the log. Nothing is added to `dropping`: assignment.h. */
enum rb_err rb_js_meta_rescue_stream(struct rb_js_account *account,
                                     const struct rb_js_meta_record *doc, const uint64_t *lost,
                                     uint32_t lost_count, struct rb_js_proposal *proposal)
{
    struct rb_js_meta *meta = account->js->meta;
    const struct rb_js_gone_servers *gone = &meta->view.gone;
    if (!rb_js_meta_leads(account->js)) {
        return RB_ERR_LEADER;
    }
    for (uint32_t i = 0; i < gone->count; i++) {
        struct rb_js_gone_server server = gone->items[i];
        server.kind = RB_JS_GONE_LOST;
        for (uint32_t k = 0; k < lost_count; k++) {
            if (lost[k] == server.node && !rb_js_members_propose(meta, meta->term, &server)) {
                return RB_ERR_MEMORY;
            }
        }
    }
    return rb_js_meta_change(account, doc, false, proposal);
}

/* ---- what is left of the group ---- */

void rb_js_rescue_facts(const struct rb_js_meta *meta, struct rb_js_facts *facts)
{
    const struct rb_js_stream *stream = rb_js_meta_stream(meta);
    struct rb_js_replica_log log = { .runs = false };
    if (stream != NULL) {
        log = rb_js_replica_log(&stream->group);
    }
    facts->votes = log.has_state && rb_js_group_status(&stream->group).voter;
    facts->rescues = meta->js->now_ns < meta->rescue.until_ns;
    facts->log_term = log.last_term;
    facts->log_index = log.has_state ? log.last_index : RB_JS_LOG_UNKNOWN;
}

/* NULL: the server is not there, or belongs to another cluster. */
static const struct rb_js_facts *facts_of(const struct rb_js_meta *meta, uint64_t node)
{
    const struct rb_js_other *other = rb_js_other_of(meta, node);
    if (node == meta->js->node) {
        return &meta->form->own;
    }
    bool there = other != NULL && rb_js_other_lives(meta, other) &&
                 other->facts.cluster == meta->identity.cluster;
    return there ? &other->facts : NULL;
}

static void name_lacking(const struct rb_js_meta *meta, uint64_t node, struct rb_out *out)
{
    const struct rb_js_other *other = rb_js_other_of(meta, node);
    const char *name = node == meta->js->node ? meta->form->own.server.name
                       : other != NULL        ? other->facts.server.name
                                              : "";
    if (name[0] != '\0') {
        rb_out_printf(out, ", \"%.40s\"", name);
    } else {
        rb_out_printf(out, ", peer %.8s", (const char *)&node);
    }
    rb_out_put(out, facts_of(meta, node) == NULL ? RB_S(" is down") : RB_S(" has lost its store"));
}

/* True if another server says that it leads; it adds many new servers one by one. */
static bool is_led(const struct rb_js_meta *meta)
{
    bool found = false;
    for (uint32_t i = 0; i < meta->form->other_count; i++) {
        const struct rb_js_facts *facts = facts_of(meta, meta->form->others[i]->node);
        found |= facts != NULL && facts->term != 0;
    }
    return found;
}

static void find_lacking(struct rb_js_meta *meta, const struct rb_js_stream *stream)
{
    struct rb_raft_progress member;
    struct rb_out names;
    uint32_t voters = 0, there = 0;
    rb_out_init(&names, meta->js->budget);
    for (uint32_t i = 0; rb_js_group_member(&stream->group, i, &member); i++) {
        const struct rb_js_facts *facts = facts_of(meta, member.member.id.node);
        bool votes = facts != NULL && facts->votes;
        voters += member.member.voter;
        there += member.member.voter && votes;
        if (member.member.voter && !votes) {
            name_lacking(meta, member.member.id.node, &names);
        }
    }
    if (voters == 0 && meta->form->own.log_index == 0 && !is_led(meta)) {
        (void)snprintf(meta->rescue.lacking, sizeof(meta->rescue.lacking),
                       "this server has no records, and no leader sends it any");
    } else if (voters > 0 && there <= voters / 2) {
        (void)snprintf(meta->rescue.lacking, sizeof(meta->rescue.lacking),
                       "%u of %u voters are there, which is no majority%.*s", there, voters,
                       RB_S_ARG(rb_out_slice(&names)));
    }
    rb_out_deinit(&names);
}

static bool has_newer_log(const struct rb_js_facts *a, const struct rb_js_facts *b)
{
    return a->log_term != b->log_term     ? a->log_term > b->log_term
           : a->log_index != b->log_index ? a->log_index > b->log_index
                                          : a->server.number < b->server.number;
}

/* True if this server is the one to found the new cluster, and need not wait for another one. */
static bool founds(const struct rb_js_meta *meta)
{
    const struct rb_js_meta_form *form = meta->form;
    uint32_t count = 1;
    if (!form->own.rescues || meta->js->core->bindings.hub_names || form->own.log_index == 0 ||
        form->own.log_index == RB_JS_LOG_UNKNOWN) {
        return false;
    }
    for (uint32_t i = 0; i < form->other_count; i++) {
        const struct rb_js_facts *facts = facts_of(meta, form->others[i]->node);
        if (facts == NULL || facts->log_index == 0) {
            continue;
        }
        const bool at_edge = facts->server.is_edge && !rb_js_other_is_near(meta, form->others[i]);
        if (!facts->rescues || (!at_edge && has_newer_log(facts, &form->own))) {
            return false;
        }
        count++;
    }
    return count >= meta->rescue.quorum;
}

/* Invariant 4. */
static bool is_left_of_two(const struct rb_js_meta *meta, const struct rb_js_stream *stream)
{
    struct rb_raft_progress member;
    uint32_t count = 0, empty = 0;
    for (; rb_js_group_member(&stream->group, count, &member); count++) {
        const struct rb_js_facts *facts = facts_of(meta, member.member.id.node);
        empty += member.member.voter && facts != NULL && !facts->votes && facts->log_index == 0;
    }
    return count == 2 && empty == 1 && meta->form->own.votes && meta->form->own.log_index != 0;
}

/* ---- the new cluster ---- */

static void join(struct rb_js_meta *meta, uint64_t cluster, const struct rb_raft_members *founders)
{
    rb_js_identity_join(meta, cluster, founders);
    meta->rescue.until_ns = 0;
    meta->form->led_ns = meta->js->now_ns;
    meta->form->leader = 0;
    meta->form->due_ns = 0;
}

static void found(struct rb_js_meta *meta, const struct rb_js_stream *stream)
{
    const struct rb_js *js = meta->js;
    struct rb_js_rescue *rescue = &meta->rescue;
    const struct rb_raft_members self = { .count = 1,
                                          .member = { { { js->node, js->incarnation }, true } } };
    struct rb_raft_progress member;
    uint64_t step = 0;
    rescue->lost_count = 0;
    for (uint32_t i = 0; rb_js_group_member(&stream->group, i, &member); i++) {
        if (facts_of(meta, member.member.id.node) == NULL) {
            rescue->lost[rescue->lost_count++] = member.member.id;
        }
    }
    js->env->entropy(js->env->ctx, &step, sizeof(step));
    rb_log_wrn(
        js->text_log,
        "JetStream cluster: rescued with the records of this server; %u servers that are down "
        "are removed",
        rescue->lost_count);
    join(meta, (meta->identity.cluster + 1 + step % STEP_MAX) | RB_JS_META_BIT, &self);
}

/* One that has come back empty meanwhile stays. */
static void remove_lost(struct rb_js_meta *meta)
{
    struct rb_js_rescue *rescue = &meta->rescue;
    for (uint32_t i = rescue->lost_count; i-- > 0;) {
        struct rb_raft_id id = rescue->lost[i];
        const struct rb_js_gone_server server = { id.node, id.incarnation, RB_JS_GONE_LOST };
        if (facts_of(meta, id.node) != NULL || rb_js_members_gone(meta, id.node, 0)) {
            rescue->lost[i] = rescue->lost[--rescue->lost_count];
        } else { /* an error: the next second tries again */
            (void)rb_js_members_propose(meta, meta->group.told_term, &server);
        }
    }
}

void rb_js_rescue_tend(struct rb_js_meta *meta)
{
    struct rb_js_rescue *rescue = &meta->rescue;
    const struct rb_js_stream *stream = rb_js_meta_stream(meta);
    uint64_t now_ns = meta->js->now_ns;
    rescue->lacking[0] = '\0';
    if (stream == NULL || meta->identity.phase != RB_JS_IDENTITY_KNOWN || meta->form->removed ||
        meta->doubted || rb_js_stream_group_number(stream) != meta->identity.cluster) {
        rescue->told_ns =
            now_ns + LEADERLESS_LOG_NS; /* servers that found a cluster late need that long, too */
        return;
    }
    if (rb_js_meta_leader(meta, stream) != 0) {
        rescue->until_ns = rescue->told_ns = 0;
        if (meta->group.told_term != 0) {
            remove_lost(meta);
        }
        return;
    }
    if (now_ns < meta->form->led_ns + LEADERLESS_LOG_NS) {
        return;
    }
    find_lacking(meta, stream);
    if (rescue->lacking[0] != '\0' && (founds(meta) || is_left_of_two(meta, stream))) {
        found(meta, stream);
    } else if (rescue->lacking[0] != '\0' && now_ns >= rescue->told_ns) {
        rescue->told_ns = now_ns + TELL_NS;
        rb_log_err(meta->js->text_log,
                   "JetStream cluster has no meta leader: %s. If a majority is lost for good, "
                   "docs/operations.md says how to go on",
                   rescue->lacking);
    }
}

void rb_js_rescue_take(struct rb_js_meta *meta, uint64_t cluster,
                       const struct rb_raft_members *founders)
{
    struct rb_js_account *hidden = meta->js->accounts.hidden;
    const struct rb_js_stream *stream =
        hidden == NULL ? NULL : rb_js_stream_any(hidden, RB_S(RB_JS_META_STREAM));
    struct rb_js_replica_log log = { .runs = false };
    if (stream != NULL) {
        log = rb_js_replica_log(&stream->group);
    }
    if (meta->js->now_ns < meta->rescue.until_ns || (log.has_state && log.last_index == 0)) {
        rb_log_wrn(meta->js->text_log, "JetStream cluster: rescued by another server");
        join(meta, cluster, founders);
    } else if (stream != NULL &&
               (stream->group.last > 0 || stream->phase == RB_JS_STREAM_OFFLINE)) {
        rb_js_identity_set_aside(meta);
    } /* else its replica is being made, and the offer comes again */
}

/* ---- invariant 2 ---- */

static bool take_offline(struct rb_js *js)
{
    uint32_t count = 0;
    RB_JS_EACH_STREAM (stream, js) {
        if (count == OFFLINE_MAX) {
            return true;
        }
        count += stream->phase != RB_JS_STREAM_OFFLINE;
        if (stream->phase == RB_JS_STREAM_SERVING) {
            rb_js_stream_go_offline(stream, SET_ASIDE);
            js->api.direct_close(stream);
        }
    }
    return count > 0;
}

bool rb_js_rescue_stand_aside(struct rb_js_meta *meta)
{
    struct rb_js *js = meta->js;
    bool worked = meta->rescue.more;
    if (meta->form != NULL && !meta->rescue.told_aside) {
        const struct rb_js_meta_status status = { .set_aside = true,
                                                  .cluster = meta->identity.cluster };
        rb_js_feed_set_status(meta->feed, &meta->view, &status);
        rb_log_err(js->text_log,
                   "JetStream is set aside: " SET_ASIDE ". Its files stay; with an empty store_dir "
                   "it may join again (docs/operations.md)");
    }
    if (meta->rescue.more || !meta->rescue.told_aside) {
        meta->rescue.more = take_offline(js);
    }
    meta->rescue.told_aside = true;
    meta->term = meta->group.told_term = 0;
    return (meta->form != NULL && rb_js_meta_form_turn(meta)) || worked;
}
