/* group.c - home 0: the stream of the meta group.
 *
 *   the cluster is known --> the stream is made, or was found at the start
 *   its records --one by one, from the first on--> feed
 *   it leads, and all records are in the feed --> LEAD with its term
 *   proposals --of this term--> the stream --applied, its record is in the feed--> RESULT
 *
 * 1. LEAD comes behind all records of earlier leaders, so that homes validate with all they need.
 * 2. A proposal of an earlier term was validated without records that another leader made since: it is
 *    refused.
 * 3. A record without a body says that a stream is forgotten. The leader deletes it once it is on the
 *    feed. A server that has not put it there by then begins anew with all records.
 * 4. After a start the store may be as it was some time ago, until the group has applied the rest.
 *    Nothing is carried out before the server has all records that a leader had since then: it would make
 *    replicas that were removed, or remove some that are needed.
 * 5. The group has the number of the cluster. After a rescue the new founder's replica takes the new number;
 *    other servers, and those that give way, replace theirs, and post nothing of the new one until it has all records.
 * 6. A founder that may have had a replica and forgotten it joins like any other server. As a voter it
 *    could help to elect a leader that lacks records.
 * 7. The others tell a server only once that it is an old backup, but its replica then has a new incarnation for good.
 *    When that has all records, the log notes their number: the server may have forgotten those streams, but no later
 *    ones. The note's key is the sum of both numbers. */
#include <stdlib.h>

#include "js/lifecycle/lifecycle.h"
#include "js/meta/assign_inside.h"
#include "js/meta/meta_inside.h"
#include "js/replica/peers.h"
#include "js/state/publish.h"
#include "js/states.h"
#include "ringbus/check.h"

#define POSTED_MAX 64u /* records per turn */
#define CLEANED_MAX 256u
#define CLEAN_NS UINT64_C(1000000000)
#define CAMPAIGNS_MAX 8u
#define META_CAMPAIGN_NS UINT64_C(50000000) /* the others may still write their part */
#define STATUS_NS UINT64_C(1000000)
#define GROUP_RETRY_NS UINT64_C(10000000)
#define CONFIG                                                                                     \
    "{\"name\":\"" RB_JS_META_STREAM "\",\"max_consumers\":-1,\"max_msgs\":-1,\"max_bytes\":-1,"   \
    "\"max_msg_size\":-1,\"max_msgs_per_subject\":1,\"num_replicas\":1}"

struct rb_js_stream *rb_js_meta_stream(const struct rb_js_meta *meta)
{
    struct rb_js_account *account = meta->js->accounts.hidden;
    struct rb_js_stream *stream =
        account == NULL ? NULL : rb_js_stream_any(account, RB_S(RB_JS_META_STREAM));
    return stream != NULL && stream->phase == RB_JS_STREAM_SERVING ? stream : NULL;
}

/* ---- the stream is made ---- */

static void made(struct rb_js_change *change, struct rb_js_stream *stream,
                 const struct rb_js_outcome *outcome)
{
    struct rb_js_meta *meta = RB_CONTAINER(change, struct rb_js_meta, group.change);
    meta->group.making = false;
    if (outcome->error.code != 0 && !meta->js->closing) {
        rb_log_err(meta->js->text_log, "JetStream cluster: its log cannot be made: %s",
                   outcome->error.text);
    }
}

/* The founders, if this home is one of them. Others join when the leader adds them. */
static struct rb_raft_members first_members(const struct rb_js_meta *meta)
{
    const struct rb_js_identity *own = &meta->identity;
    uint64_t node = meta->js->options.peers->node;
    for (uint32_t i = 0; i < own->founders.count; i++) {
        struct rb_raft_id id = own->founders.member[i].id;
        if (id.node == node && id.incarnation == meta->js->incarnation) {
            return own->founders;
        }
    }
    return (struct rb_raft_members){ .count = 0 };
}

static void make_group(struct rb_js_meta *meta)
{
    struct rb_js_account *account = rb_js_account_hidden(meta->js);
    struct rb_arena *arena;
    struct rb_js_stream_config *config;
    if (account == NULL || rb_js_stream_any(account, RB_S(RB_JS_META_STREAM)) != NULL ||
        rb_js_stream_read_config(RB_S(CONFIG), &arena, &config) != RB_OK) {
        return;
    }
    struct rb_raft_members first = first_members(meta);
    bool forgot = rb_js_assign_forgot(meta->js) && !meta->form->founded; /* invariant 6 */
    struct rb_js_group_origin replica = { .number = meta->identity.cluster,
                                          .first = forgot ? NULL : &first,
                                          .created_ns = meta->js->wall_ns };
    meta->group.making = true;
    meta->group.change = (struct rb_js_change){ .done = made };
    rb_js_stream_create_replica(account, config, &replica, &meta->group.change);
    rb_arena_destroy(arena);
}

/* Invariant 5. */
static void renumber(struct rb_js_meta *meta, struct rb_js_stream *stream)
{
    struct rb_js_meta_group *group = &meta->group;
    if (group->making || meta->identity.phase != RB_JS_IDENTITY_KNOWN) {
        return;
    }
    group->making = true;
    group->change = (struct rb_js_change){ .done = made };
    if (first_members(meta).count > 0) {
        rb_js_stream_refound(stream, meta->identity.cluster, &group->change);
        return;
    }
    rb_js_meta_rebuild(meta->js);
    group->rejoins = true;
    group->current = group->passing = false;
    rb_js_assign_remove(stream, false, "the cluster goes on with the records of another server",
                        &group->change);
}

/* ---- records ---- */

/* Invariant 3. */
static void apply(void *owner, const struct rb_command *command, uint64_t index,
                  const void **ret_outcome)
{
    const struct rb_js_stream *stream = owner;
    struct rb_js_meta *meta = stream->account->js->meta;
    if (command->type == RB_COMMAND_DELETE && command->deletion.seq > meta->group.posted) {
        meta->group.anew = true;
    }
    meta->group.due_ns = 0; /* this turn has passed the meta group's part already */
    rb_js_stream_apply(owner, command, index, ret_outcome);
}

static bool begin_pass(struct rb_js_meta *meta)
{
    struct rb_js_meta_group *group = &meta->group;
    struct rb_js_posted posted = { .kind = RB_JS_POSTED_BEGIN, .homes = RB_JS_ALL_HOMES };
    if (!rb_js_feed_post(meta->feed, &posted)) {
        return false;
    }
    group->anew = false;
    group->passing = true;
    group->posted = 0;
    meta->members.gone.count = 0;
    meta->members.gone.version++;
    return true;
}

static bool post_gap(struct rb_js_meta *meta)
{
    const struct rb_js_posted posted = { .kind = RB_JS_POSTED_GAP, .homes = RB_JS_ALL_HOMES };
    return rb_js_feed_post(meta->feed, &posted);
}

/* Tells the homes if records may be lost here. What the only voter has lost nobody sends again, so it never
 * knows. False: no memory. */
static bool post_doubt(struct rb_js_meta *meta, const struct rb_js_stream *stream)
{
    return !(rb_msgstore_lacks(stream->store) || rb_js_replica_alone(&stream->group)) ||
           post_gap(meta);
}

/* RB_ERR_BUSY: it has to be read, or the feed has no room. */
static enum rb_err post_record(struct rb_js_meta *meta, struct rb_js_stream *stream, uint64_t seq)
{
    struct rb_message message;
    enum rb_err err = rb_msgstore_get(stream->store, seq, &meta->group.wait, &message);
    if (err == RB_ERR_CORRUPT) {
        rb_log_err(meta->js->text_log,
                   "JetStream cluster: record %llu is damaged here: its stream is not known until "
                   "it changes",
                   (unsigned long long)seq);
        return post_gap(meta) ? RB_OK : RB_ERR_BUSY;
    }
    if (err != RB_OK) {
        return RB_ERR_BUSY;
    }
    if (rb_slice_starts(message.subject, RB_S(RB_JS_SERVER_SUBJECT))) {
        rb_js_members_record(meta, message.payload);
        return RB_OK;
    }
    struct rb_js_posted posted = { .kind = RB_JS_POSTED_RECORD,
                                   .number = seq,
                                   .subject = message.subject,
                                   .body = message.payload,
                                   .time_ns = message.time_ns };
    if (!rb_js_record_locate(meta->js, posted.subject, posted.body, &posted.location)) {
        return RB_ERR_BUSY;
    }
    posted.homes = rb_js_record_homes(meta->js, posted.subject, posted.location);
    return rb_js_feed_post(meta->feed, &posted) ? RB_OK : RB_ERR_BUSY;
}

/* True when the feed has all records. */
static bool post_records(struct rb_js_meta *meta, struct rb_js_stream *stream, bool *worked)
{
    struct rb_js_meta_group *group = &meta->group;
    struct rb_msgstore_state state;
    rb_msgstore_state(stream->store, &state);
    if (!group->passing && (group->anew || rb_js_feed_wants_all(meta->feed))) {
        group->anew = true;
        if (!begin_pass(meta)) {
            return false;
        }
    }
    for (uint32_t i = 0; group->posted < state.last_seq; i++) {
        uint64_t seq = rb_msgstore_next(stream->store, group->posted + 1);
        if (seq != 0 && (i == POSTED_MAX || post_record(meta, stream, seq) != RB_OK)) {
            return false;
        }
        group->posted = seq == 0 ? state.last_seq : seq;
        *worked = true;
    }
    if (group->passing) {
        struct rb_js_posted posted = { .kind = RB_JS_POSTED_END, .homes = RB_JS_ALL_HOMES };
        group->passing = !post_doubt(meta, stream) || !rb_js_feed_post(meta->feed, &posted);
        *worked = true;
    }
    return !group->passing && !group->anew;
}

void rb_js_meta_rebuild(struct rb_js *js)
{
    if (js->meta != NULL) {
        rb_msgstore_forget(&js->meta->group.wait);
        js->meta->group.anew = true;
    }
}

/* ---- the lead ---- */

/* Invariant 4. The leader said how far its records went, in a term that is not over as far as this server
 * knows. */
static bool has_all(const struct rb_js_meta *meta, uint64_t term, uint64_t records)
{
    const struct rb_js_meta_form *form = meta->form;
    for (uint32_t i = 0; i < form->other_count; i++) {
        const struct rb_js_facts *facts = &form->others[i]->facts;
        if (rb_js_other_lives(meta, form->others[i]) && facts->cluster == meta->identity.cluster &&
            facts->term != 0 && facts->term >= term && facts->records <= records) {
            return true;
        }
    }
    return false;
}

/* Invariant 5. */
static bool may_post(struct rb_js_meta *meta, const struct rb_js_stream *stream)
{
    if (meta->group.rejoins) {
        struct rb_js_group_status status = rb_js_group_status(&stream->group);
        struct rb_msgstore_state state;
        rb_msgstore_state(stream->store, &state);
        meta->group.rejoins = !status.leads && !has_all(meta, status.term, state.last_seq);
    }
    return !meta->group.rejoins;
}

/* Invariant 7. */
static void note_renewal(struct rb_js_meta *meta, const struct rb_js_stream *stream)
{
    struct rb_js *js = meta->js;
    const uint64_t incarnation = rb_js_replica_renewed_as(&stream->group);
    if (incarnation == meta->group.noted_as) {
        return;
    }
    struct rb_wal_state_at at = { 0 };
    const struct rb_js_group_status status = rb_js_group_status(&stream->group);
    while (rb_wal_state_next(js->log, RB_JS_HOME_GROUP, &at)) {
        if (at.type == RB_JS_STATE_RENEWED && at.key - incarnation <= meta->group.posted) {
            js->homes->forgot_through = at.key - incarnation;
            meta->group.noted_as = incarnation;
            return;
        }
    }
    js->homes->forgot_through = meta->group.posted;
    if ((status.leads || has_all(meta, status.term, meta->group.posted)) &&
        rb_js_states_put(js, RB_JS_HOME_GROUP, RB_JS_STATE_RENEWED,
                         incarnation + meta->group.posted, RB_S("r")) == RB_OK) {
        meta->group.noted_as = incarnation;
    }
}

static void tell_current(struct rb_js_meta *meta, const struct rb_js_stream *stream)
{
    if (meta->group.current || meta->doubted) {
        return;
    }
    struct rb_js_group_status status = rb_js_group_status(&stream->group);
    struct rb_js_posted posted = { .kind = RB_JS_POSTED_CURRENT,
                                   .homes = RB_JS_ALL_HOMES,
                                   .number = meta->group.posted,
                                   .restored = rb_js_peers_is_outdated(meta->js->peers) };
    if (status.leads || has_all(meta, status.term, meta->group.posted)) {
        meta->group.current = post_doubt(meta, stream) && rb_js_feed_post(meta->feed, &posted);
    }
}

/* Invariant 1. */
static void tell_lead(struct rb_js_meta *meta, const struct rb_js_stream *stream, bool all_posted)
{
    struct rb_js_meta_group *group = &meta->group;
    struct rb_js_group_status status = { .leads = false };
    if (stream != NULL && rb_js_stream_leads(stream)) {
        status = rb_js_group_status(&stream->group);
    }
    uint64_t term = status.leads ? status.term : 0;
    struct rb_js_posted posted = { .kind = RB_JS_POSTED_LEAD, .homes = RB_JS_ALL_HOMES };
    if (group->told_term != 0 && group->told_term != term && rb_js_feed_post(meta->feed, &posted)) {
        group->told_term = 0;
    }
    posted.number = term;
    if (group->told_term == 0 && term != 0 && all_posted && group->current &&
        rb_js_feed_post(meta->feed, &posted)) {
        group->told_term = term;
        meta->members.move_ns = 0; /* drops a step-down request of an earlier term */
        meta->form->due_ns = 0;
    }
}

/* The first founder asks for the lead of the new group, instead of waiting for an election. */
static void begin_lead(struct rb_js_meta *meta, struct rb_js_stream *stream)
{
    struct rb_js_meta_group *group = &meta->group;
    const struct rb_raft_members *founders = &meta->identity.founders;
    if (group->current || group->campaigns == CAMPAIGNS_MAX ||
        meta->js->now_ns < group->campaign_ns || founders->count == 0 ||
        founders->member[0].id.node != meta->js->options.peers->node) {
        return;
    }
    struct rb_js_group_status status = rb_js_group_status(&stream->group);
    if (status.leader.node == 0 && status.commit_index == 0 &&
        rb_js_replica_log(&stream->group).runs) {
        group->campaign_ns = meta->js->now_ns + ++group->campaigns * META_CAMPAIGN_NS;
        rb_js_replica_campaign(&stream->group);
    }
}

/* ---- proposals ---- */

static void applied(struct rb_js_waiter *waiter, enum rb_err err, const void *given)
{
    struct rb_js_proposed *proposed = RB_CONTAINER(waiter, struct rb_js_proposed, waiter);
    const struct rb_js_outcome *outcome = given;
    proposed->ended = true;
    proposed->err = err;
    if (err == RB_OK && outcome->error.code != 0) {
        proposed->err = RB_ERR_SPACE;
    } else if (err == RB_OK) {
        proposed->seq = outcome->seq;
    }
}

/* False: too much waits. */
static bool give(struct rb_js_meta *meta, struct rb_js_stream *stream,
                 struct rb_js_proposed *proposed)
{
    struct rb_command command = {
        .type = RB_COMMAND_PUBLISH,
        .publish = { .time_ns = meta->js->wall_ns,
                     .subject = proposed->subject,
                     .payload = proposed->body },
    };
    if (proposed->moves) {
        rb_js_members_move(meta, proposed->number);
    } else if (proposed->rescues) {
        rb_js_rescue_allow(meta, (uint32_t)proposed->number);
    } else if (proposed->raises) {
        meta->form->raise_asked = true;
        meta->form->due_ns = 0;
    }
    if (proposed->moves || proposed->rescues || proposed->raises) {
        rb_list_remove(&proposed->link);
        free(proposed);
        return true;
    }
    proposed->waiter.done = applied;
    enum rb_err err = RB_ERR_LEADER;
    if (stream != NULL && proposed->term == meta->group.told_term) { /* invariant 2 */
        err = rb_js_stream_propose(stream, &command, &proposed->waiter);
    }
    if (err == RB_ERR_FULL) {
        return false;
    }
    rb_list_remove(&proposed->link);
    rb_list_append(&meta->group.waiting, &proposed->link);
    if (err != RB_OK) {
        proposed->ended = true;
        proposed->err = err;
    }
    return true;
}

static void end_proposals(struct rb_js_meta *meta)
{
    struct rb_js_meta_group *group = &meta->group;
    RB_LIST_EACH_SAFE (struct rb_js_proposed, proposed, &group->waiting, link) {
        struct rb_js_posted posted = { .kind = RB_JS_POSTED_RESULT,
                                       .homes = UINT64_C(1) << proposed->home,
                                       .number = proposed->number,
                                       .err = proposed->err };
        if (proposed->ended && proposed->seq <= group->posted && !group->passing &&
            rb_js_feed_post(meta->feed, &posted)) {
            rb_list_remove(&proposed->link);
            free(proposed);
        }
    }
}

/* ---- forgotten streams ---- */

static void cleaned(struct rb_js_waiter *waiter, enum rb_err err, const void *outcome)
{
    RB_CONTAINER(waiter, struct rb_js_meta_group, cleaner)->cleaning = false;
}

/* Invariant 3: looks at some records, which the index tells, and deletes the first without a body. */
static void clean(struct rb_js_meta *meta, struct rb_js_stream *stream)
{
    struct rb_js_meta_group *group = &meta->group;
    uint8_t subject[RB_MSGSTORE_SUBJECT_MAX];
    if (group->told_term == 0 || meta->js->now_ns < group->clean_ns) {
        return;
    }
    for (uint32_t i = 0; i < CLEANED_MAX && !group->cleaning; i++) {
        uint64_t seq = rb_msgstore_next(stream->store, group->cleaned + 1);
        struct rb_msgstore_entry entry;
        if (seq == 0 || seq > group->posted) {
            group->cleaned = 0;
            break;
        }
        group->cleaned = seq;
        struct rb_slice name = rb_msgstore_subject_of(stream->store, seq, subject);
        if (rb_msgstore_find(stream->store, seq, &entry) &&
            entry.bytes == rb_js_message_bytes(stream, name.len, 0, 0)) {
            struct rb_command command = { .type = RB_COMMAND_DELETE, .deletion.seq = seq };
            group->cleaner.done = cleaned;
            group->cleaning = rb_js_stream_propose(stream, &command, &group->cleaner) == RB_OK;
        }
    }
    group->clean_ns = group->cleaning ? 0 : meta->js->now_ns + CLEAN_NS;
}

/* ---- the turn ---- */

/* At most once a ms, unless the leader changes: turns under load are short. */
static void tell_status(struct rb_js_meta *meta, const struct rb_js_stream *stream)
{
    struct rb_js_meta_group *group = &meta->group;
    /* What is left out here is told in a later turn, which the heartbeat brings. */
    uint64_t leader = stream == NULL ? 0 : rb_js_meta_leader(meta, stream);
    bool ready = stream != NULL && rb_js_members_ready(meta, stream);
    if (ready != group->ready) { /* /healthz and placement need not wait for the next facts */
        group->ready = ready;
        meta->form->due_ns = 0;
    }
    if (meta->js->now_ns < group->status_ns && leader == group->status_leader &&
        group->told_term == group->status_term) {
        return;
    }
    group->status_leader = leader;
    group->status_term = group->told_term;
    group->status_ns = meta->js->now_ns + STATUS_NS;
    struct rb_js_meta_status status = { .formed = stream != NULL,
                                        .version = meta->js->homes->version,
                                        .leads = meta->group.told_term != 0,
                                        .cluster = meta->identity.phase == RB_JS_IDENTITY_KNOWN
                                                       ? meta->identity.cluster
                                                       : 0 };
    rb_js_meta_form_status(meta, stream, &status);
    rb_js_feed_set_status(meta->feed, &meta->view, &status);
}

/* For control/pass_on.c. */
static void note_given(struct rb_js *js, const struct rb_js_stream *stream)
{
    struct rb_js_meta_lead *const lead = &js->shared->meta_lead;
    const struct rb_js_group_status status = rb_js_group_status(&stream->group);
    if (lead->withdrawn_ns != 0 && status.term > lead->term + 1) {
        lead->withdrawn_ns = 0;
    }
    if (status.given_ns > lead->given_ns && js->now_ns < status.given_ns + RB_JS_META_GIVES_NS &&
        rb_js_may_have_heirs(js)) {
        lead->given_ns = status.given_ns;
    }
}

bool rb_js_meta_group_turn(struct rb_js_meta *meta)
{
    struct rb_js_meta_group *group = &meta->group;
    struct rb_js_stream *stream = rb_js_meta_stream(meta);
    bool worked = false;
    if (stream != NULL && meta->identity.cluster != 0 &&
        meta->identity.cluster != rb_js_stream_group_number(stream)) {
        renumber(meta, stream);
        stream = NULL;
    }
    if (stream == NULL && !group->making && meta->identity.cluster != 0 &&
        meta->identity.phase == RB_JS_IDENTITY_KNOWN) {
        make_group(meta);
    }
    if (stream != NULL) {
        stream->group.options.apply = apply;
        rb_js_members_limit(meta, stream);
        begin_lead(meta, stream);
        note_given(meta->js, stream);
    }
    bool all_posted =
        stream != NULL && may_post(meta, stream) && post_records(meta, stream, &worked);
    if (all_posted) {
        note_renewal(meta, stream);
        tell_current(meta, stream);
    }
    group->due_ns = stream == NULL || all_posted ? UINT64_MAX
                    : worked                     ? meta->js->now_ns
                                                 : meta->js->now_ns + GROUP_RETRY_NS;
    tell_lead(meta, stream, all_posted);
    rb_js_feed_proposals(meta->feed, &group->proposed);
    while (!rb_list_empty(&group->proposed) &&
           give(meta, stream, RB_CONTAINER(group->proposed.next, struct rb_js_proposed, link))) {
        worked = true;
    }
    end_proposals(meta);
    if (stream != NULL) {
        clean(meta, stream);
    }
    tell_status(meta, stream);
    return worked;
}

void rb_js_meta_group_init(struct rb_js_meta *meta)
{
    meta->group.anew = true;
    meta->group.wait.tag = RB_JS_WAIT_META;
    rb_list_init(&meta->group.proposed);
    rb_list_init(&meta->group.waiting);
}

void rb_js_meta_group_close(struct rb_js_meta *meta)
{
    rb_msgstore_forget(&meta->group.wait);
    if (meta->js->closing && meta->group.told_term != 0) { /* the other homes wait for that */
        tell_lead(meta, NULL, false);
        rb_js_feed_wake(meta->feed, 0);
    }
}

void rb_js_meta_group_deinit(struct rb_js_meta *meta)
{
    struct rb_js_meta_group *group = &meta->group;
    rb_list_splice(&group->waiting, &group->proposed);
    for (struct rb_list *link; (link = rb_list_pop(&group->waiting)) != NULL;) {
        free(RB_CONTAINER(link, struct rb_js_proposed, link));
    }
}
