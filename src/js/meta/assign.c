/* assign.c - every server's part of carrying out a record: it has a replica, or has none.
 *
 * Each record, and each lead that this server takes, gives the assignment a *duty*, which is looked at until
 * nothing is left to do. A look compares the record with what is there; so it does not matter what was
 * done before a restart, or by an earlier leader.
 *
 * 1. At most one change of the local replica is under way for an assignment, but for a configuration that
 *    waits for another leader.
 * 2. A replica is made with the record's first members only if this server is one of them and has never
 *    had another replica of the group, whose votes would be forgotten: assignment.h says how long a record
 *    keeps them. Otherwise it joins, and the leader adds it.
 * 3. A duty waits while its assignment is a proposal of this home (version 0): the meta group may refuse it,
 *    and a new stream has no number for its group yet.
 * 4. A stream that the start found does not lead until a current record confirms it. The store may be an
 *    old backup, from before the stream moved, grew or was deleted.
 */
#include "js/meta/assign.h"

#include <stdio.h>

#include "base/duration.h"
#include "base/number.h"
#include "core/account/bindings.h"
#include "js/lifecycle/lifecycle.h"
#include "js/lifecycle/spare.h"
#include "js/meta/assign_inside.h"
#include "js/meta/meta_inside.h"
#include "js/meta/place.h"
#include "js/replica/peers.h"
#include "js/replica/replica.h"
#include "ringbus/check.h"

#define MS_NS UINT64_C(1000000)
#define LOOKS_MAX 64u /* per turn */
#define STREAM_CAMPAIGNS_MAX 10u
#define CAMPAIGN_NS (2 * MS_NS) /* until the first repeat; it doubles with each */
#define LEADER_NS (100 * MS_NS)
#define SPARES_NS (50 * MS_NS)
#define UNDECIDED_NS (50 * MS_NS) /* a record wakes the duty at once; a refusal does not */

uint64_t rb_js_duty_number(const struct rb_js_assignment *assignment)
{
    return assignment->doc->number != 0 ? assignment->doc->number : assignment->version;
}

/* ---------------------------------------------------------------- duties */

static void wake(struct rb_js_duty *duty)
{
    rb_wheel_disarm(&duty->js->wheel, &duty->alarm.timer);
    if (rb_list_empty(&duty->link)) {
        rb_list_append(&duty->js->assigning->duties, &duty->link);
    }
}

static void free_duty(struct rb_js_duty *duty)
{
    rb_wheel_disarm(&duty->js->wheel, &duty->alarm.timer);
    rb_list_remove(&duty->link);
    if (duty->assignment != NULL) {
        duty->assignment->duty = NULL;
    }
    rb_free(duty->js->budget, duty, sizeof(*duty));
}

/* NULL: memory was refused; the next record or lead tries again. */
static struct rb_js_duty *need_duty(struct rb_js_assignment *assignment)
{
    struct rb_js *js = assignment->account->js;
    struct rb_js_duty *duty = assignment->duty;
    if (duty == NULL) {
        duty = rb_alloc(js->budget, sizeof(*duty));
        if (duty == NULL) {
            rb_log_err(
                js->text_log,
                "memory budget spent: a decision about stream \"%.*s\" of account \"%.*s\" is "
                "not carried out here",
                RB_S_ARG(assignment->doc->config.name), RB_S_ARG(assignment->doc->account));
            return NULL;
        }
        duty->js = js;
        duty->assignment = assignment;
        duty->alarm.owner = duty;
        rb_timer_init(&duty->alarm.timer, RB_JS_TIMER_ASSIGN);
        rb_list_init(&duty->link);
        assignment->duty = duty;
    }
    return duty;
}

void rb_js_assign(struct rb_js_assignment *assignment)
{
    if (assignment->elsewhere) {
        rb_js_assign_end(assignment);
        return;
    }
    struct rb_js_duty *duty = need_duty(assignment);
    if (duty != NULL) {
        duty->configured = duty->complained = false;
        duty->attempts = 0;
        duty->mark = 0;
        duty->answer_until_ns =
            assignment->doc->answer == NULL ? 0 : duty->js->now_ns + RB_JS_PATIENCE_NS;
        wake(duty);
    }
}

void rb_js_assign_end(struct rb_js_assignment *assignment)
{
    struct rb_js_duty *duty = assignment->duty;
    if (duty != NULL && duty->state != RB_JS_DUTY_IDLE) {
        assignment->duty = NULL;
        duty->assignment = NULL;
    } else if (duty != NULL) {
        free_duty(duty);
    }
}

void rb_js_assign_review(struct rb_js_stream *stream)
{
    if (stream->account->hidden) {
        stream->account->js->meta->group.due_ns = 0;
    }
    struct rb_js_assignment *assignment = rb_js_assignment_any(stream->account, stream->name);
    /* After a start the record may be outdated, until rb_js_assign() is called for it. */
    const struct rb_js *js = stream->account->js;
    bool valid = assignment != NULL && (js->meta != NULL ? assignment->told : !rb_js_is_alone(js));
    struct rb_js_duty *duty = valid ? need_duty(assignment) : NULL;
    if (duty != NULL) {
        duty->configured = false;
        duty->attempts = 0;
        duty->mark = 0;
        wake(duty);
    }
}

void rb_js_assign_timer(void *owner)
{
    wake(owner);
}

/* ---------------------------------------------------------------- changes of the local replica */

static void changed(struct rb_js_change *change, struct rb_js_stream *stream,
                    const struct rb_js_outcome *outcome)
{
    struct rb_js_duty *duty = RB_CONTAINER(change, struct rb_js_duty, change);
    bool removed = duty->state == RB_JS_DUTY_REMOVES;
    duty->state = RB_JS_DUTY_IDLE;
    if (duty->assignment == NULL) {
        free_duty(duty);
        return;
    }
    if (outcome->error.code != 0 && !duty->js->closing) {
        struct rb_slice name = duty->assignment->doc->config.name;
        duty->stuck = removed;
        if (!duty->complained && (stream == NULL || rb_js_stream_leads(stream))) {
            duty->complained = true;
            rb_log_err(
                duty->js->text_log,
                "JetStream stream \"%.*s\" of account \"%.*s\": a decision of the cluster is "
                "not carried out here: %s",
                RB_S_ARG(name), RB_S_ARG(duty->assignment->doc->account), outcome->error.text);
        }
        duty->configured = false;
        if (stream == NULL && duty->assignment->version != 0 &&
            duty->assignment->doc->members.count == 1) { /* else another may do better */
            rb_js_duty_answer(duty, NULL, &outcome->error);
        }
        if (rb_list_empty(&duty->link)) { /* it is looked at again later */
            rb_wheel_arm(&duty->js->wheel, &duty->alarm.timer, duty->js->now_ns + RB_SECOND_NS);
        }
        return;
    }
    wake(duty);
}

struct rb_js_change *rb_js_duty_change(struct rb_js_duty *duty, enum rb_js_duty_state state)
{
    rb_assert(duty->state == RB_JS_DUTY_IDLE && state != RB_JS_DUTY_IDLE);
    duty->state = state;
    duty->change = (struct rb_js_change){ .done = changed };
    return &duty->change;
}

void rb_js_duty_answer(struct rb_js_duty *duty, struct rb_js_stream *stream,
                       const struct rb_js_error *error)
{
    static const struct rb_js_error none;
    struct rb_js *js = duty->js;
    const struct rb_js_assignment_answer *answer = duty->assignment->doc->answer;
    bool waits = answer != NULL && js->now_ns < duty->answer_until_ns &&
                 duty->assignment->answered < duty->assignment->version;
    duty->answer_until_ns = 0;
    if (!waits) {
        return;
    }
    if (js->meta != NULL) {
        rb_js_report_answered(duty->assignment);
    }
    if (error == NULL && stream->replicated && !answer->existed &&
        rb_slice_equal(answer->type, RB_S("stream_create"))) {
        rb_js_advise_stream(stream, "create"); /* one that is alone has told already */
    }
    if (error == NULL && !duty->configured && rb_slice_equal(answer->type, RB_S("stream_update"))) {
        rb_js_advise_stream(stream, "modify"); /* nothing had to change */
    }
    if (js->api.answer_applied != NULL) {
        js->api.answer_applied(duty->assignment->account, stream, answer,
                               error == NULL ? &none : error);
    }
}

/* ---------------------------------------------------------------- a look */

/* The incarnation with which this server is among them; 0: it is not. It may be that of any home, since the meta leader
 * does not know which one gets the replica (home/siblings.c). */
static uint64_t own_incarnation(const struct rb_raft_members *first, const struct rb_js *js)
{
    for (uint32_t i = 0; i < first->count; i++) {
        struct rb_raft_id id = first->member[i].id;
        for (uint32_t home = 0; id.node == js->node && home < js->homes->options.shard_count;
             home++) {
            if (id.incarnation == js->homes->incarnations[home]) {
                return id.incarnation;
            }
        }
    }
    return 0;
}

/* True if the store is an old backup. Another server notices that only in a home that shares a group
 * with it, so the result of home 0, which has the meta group, counts for all homes. */
static bool is_restored(const struct rb_js *js)
{
    return rb_js_peers_is_outdated(js->peers) || (js->meta != NULL && js->meta->restored);
}

bool rb_js_assign_forgot(const struct rb_js *js)
{
    return js->homes->forgot || is_restored(js);
}

bool rb_js_assign_lost(const struct rb_js_assignment *assignment, const struct rb_js_stream *stream)
{
    struct rb_js_replica_log log = rb_js_replica_log(&stream->group);
    return rb_js_has_one_replica(assignment->doc) && stream->phase == RB_JS_STREAM_SERVING &&
           log.runs && !log.has_state && rb_js_group_status(&stream->group).leader.node == 0;
}

bool rb_js_assign_lacks_consumers(const struct rb_js_assignment *assignment,
                                  const struct rb_js_stream *stream)
{
    return stream->in_memory && stream->consumers.restore_at != SIZE_MAX && assignment != NULL &&
           rb_js_assignment_keeps_nothing(assignment->doc) && assignment->doc->consumers.len > 0;
}

/* Invariant 2. A home that may have forgotten a replica is no first member, unless this record makes
 * the stream and a client still waits for it. */
static bool is_first(const struct rb_js_duty *duty)
{
    const struct rb_js_meta_record *doc = duty->assignment->doc;
    struct rb_raft_members first = { .count = 0 };
    bool is_new =
        doc->answer != NULL && rb_js_duty_number(duty->assignment) == duty->assignment->version;
    return rb_js_first_read(doc->first, &first) && own_incarnation(&first, duty->js) != 0 &&
           (is_new || (!rb_js_assign_forgot(duty->js) &&
                       rb_js_duty_number(duty->assignment) > duty->js->homes->forgot_through));
}

static uint64_t make_stream(struct rb_js_duty *duty)
{
    const struct rb_js_meta_record *doc = duty->assignment->doc;
    if (rb_js_spares_are_coming(duty->js)) {
        return SPARES_NS;
    }
    struct rb_raft_members first = { .count = 0 };
    bool known = rb_js_first_read(doc->first, &first);
    bool begins = is_first(duty);
    bool alone =
        rb_js_assignment_keeps_nothing(doc) ||
        (doc->config.num_replicas <= 1 && rb_js_has_one_replica(doc) && doc->rescue == NULL &&
         (known ? begins && first.count == 1
                : rb_js_duty_number(duty->assignment) == duty->assignment->version));
    struct rb_js_group_origin replica = { .number = alone ? 0 : rb_js_duty_number(duty->assignment),
                                          .first = begins ? &first : NULL,
                                          .created_ns = doc->created,
                                          .incarnation =
                                              begins ? own_incarnation(&first, duty->js) : 0 };
    if (rb_js_has_one_replica(doc) && !alone && !begins) {
        rb_log_err(
            duty->js->text_log,
            "JetStream stream \"%.*s\" of account \"%.*s\" had its only replica on this server, "
            "which does not have it any more: delete the stream, or bring the store back",
            RB_S_ARG(doc->config.name), RB_S_ARG(doc->account));
    }
    const struct rb_js_stream_config *config =
        begins && !rb_js_assignment_keeps_nothing(doc) && doc->first_config != NULL
            ? doc->first_config
            : &doc->config;
    struct rb_js_change *const change = rb_js_duty_change(duty, RB_JS_DUTY_BUILDS);
    change->unannounced = doc->restored != NULL;
    rb_js_stream_create_replica(duty->assignment->account, config, &replica, change);
    return RB_JS_DUTY_WAITS;
}

void rb_js_assign_remove(struct rb_js_stream *stream, bool all, const char *why,
                         struct rb_js_change *change)
{
    const struct rb_js_account *account = stream->account;
    rb_log_line(account->js->text_log, stream->unconfirmed ? RB_LOG_WRN : RB_LOG_INF,
                "JetStream stream \"%.*s\" of account \"%.*s\": its replica on this server is "
                "removed: %s",
                RB_S_ARG(stream->name),
                RB_S_ARG(account->hidden ? RB_S(RB_JS_META_ACCOUNT) : account->ledger->name), why);
    rb_js_stream_remove_replica(stream, all, change);
}

static uint64_t let_go(struct rb_js_duty *duty, struct rb_js_stream *stream, const char *why)
{
    if (stream == NULL || duty->stuck) {
        return RB_JS_DUTY_DONE;
    }
    rb_js_assign_remove(stream, duty->assignment->doc->deleted, why,
                        rb_js_duty_change(duty, RB_JS_DUTY_REMOVES));
    return RB_JS_DUTY_WAITS;
}

/* The answer of a record that makes the stream is left to the meta leader, which may place it anew. */
static uint64_t lack_state(struct rb_js_duty *duty, struct rb_js_stream *stream)
{
    struct rb_js_error error;
    if (rb_js_assignment_keeps_nothing(duty->assignment->doc)) {
        return let_go(duty, stream, "it has no state, and a stream in memory begins anew");
    }
    if (rb_js_duty_number(duty->assignment) != duty->assignment->version) {
        rb_js_error_set(&error, RB_JS_E_STREAM_OFFLINE_WHY, RB_JS_ONLY_REPLICA_LOST);
        rb_js_duty_answer(duty, stream, &error);
    }
    return RB_JS_DUTY_DONE;
}

/* Asks for the lead of a group that may be new, instead of waiting for an election. */
static uint64_t follow(struct rb_js_duty *duty, struct rb_js_stream *stream)
{
    const struct rb_js_meta_record *doc = duty->assignment->doc;
    struct rb_js_group_status status = rb_js_group_status(&stream->group);
    struct rb_slice preferred = doc->preferred.len > 0 ? doc->preferred : doc->members.items[0];
    if (status.leader.node == 0 && status.commit_index == 0 &&
        duty->attempts < STREAM_CAMPAIGNS_MAX &&
        rb_slice_equal(preferred, duty->js->settings->server_name)) {
        if (!rb_js_replica_log(&stream->group).runs && !rb_js_group_stopped(&stream->group)) {
            return MS_NS; /* its first vote is being written */
        }
        rb_js_replica_campaign(&stream->group);
        /* A member that has not made its replica yet drops the request. */
        return CAMPAIGN_NS << duty->attempts++;
    }
    return duty->js->now_ns < duty->answer_until_ns ? duty->answer_until_ns - duty->js->now_ns
                                                    : RB_JS_DUTY_DONE;
}

/* The local stream has the name, but is another one. */
static uint64_t stay_away(struct rb_js_duty *duty, struct rb_js_stream *stream, bool listed,
                          const char *why)
{
    if (duty->assignment->doc->deleted) {
        return RB_JS_DUTY_DONE;
    }
    rb_js_conflict(stream, why);
    if (listed) {
        rb_js_meta_unable(duty->assignment); /* until a newer record comes */
    }
    return listed ? RB_SECOND_NS : RB_JS_DUTY_DONE;
}

/* The local replica is from before a rescue. Unless it was compared with the one that goes on, it may have
 * acknowledged messages that nobody else has. */
static uint64_t follow_rescue(struct rb_js_duty *duty, struct rb_js_stream *stream, bool listed)
{
    const struct rb_js_assignment_rescue *rescue = duty->assignment->doc->rescue;
    struct rb_slice self = duty->js->settings->server_name;
    struct rb_js_replica_log log = rb_js_replica_log(&stream->group);
    bool last = rb_js_stream_group_number(stream) == rescue->number;
    if (stream->phase == RB_JS_STREAM_SERVING && !log.runs &&
        !rb_js_group_stopped(&stream->group)) {
        return 10 * MS_NS;
    }
    if (last && log.runs && rb_slice_equal(rescue->server, self)) {
        rb_log_wrn(duty->js->text_log,
                   "JetStream stream \"%.*s\" of account \"%.*s\" is rescued: it goes on with the "
                   "replica of this server",
                   RB_S_ARG(stream->name), RB_S_ARG(duty->assignment->doc->account));
        rb_js_stream_refound(stream, rb_js_duty_number(duty->assignment),
                             rb_js_duty_change(duty, RB_JS_DUTY_BUILDS));
        return RB_JS_DUTY_WAITS;
    }
    if ((last && rb_js_is_among(&rescue->compared, self)) || (log.runs && log.last_index == 0)) {
        return let_go(duty, stream, "the stream was rescued with a replica that has no less");
    }
    return stay_away(duty, stream, listed, "the stream was rescued without this replica");
}

static bool is_its_own(const struct rb_js_assignment *assignment, const struct rb_js_stream *stream)
{
    uint64_t number = rb_js_stream_group_number(stream);
    return number == 0 ? stream->created_ns == assignment->doc->created
                       : number == rb_js_duty_number(assignment);
}

/* Invariant 4: true if the local stream would lead alone, although the cluster has given it other
 * replicas. */
static bool is_outgrown(const struct rb_js_duty *duty, const struct rb_js_stream *stream)
{
    const struct rb_js_meta_record *doc = duty->assignment->doc;
    bool restored = is_restored(duty->js);
    if (!stream->unconfirmed || doc->members.count + doc->leaving.count == 1) {
        return false;
    }
    if (rb_js_stream_group_number(stream) == 0) {
        return restored || doc->shared;
    }
    const struct rb_js_group *group = &stream->group;
    return restored && (!rb_js_replica_log(group).runs ||
                        (rb_js_replica_alone(group) && rb_js_group_status(group).voter));
}

/* A member of a raft group follows its leader by itself. A copy outside the group is replaced by a
 * new replica, but only once a leader has shown that a majority has the stream. */
static uint64_t rejoin(struct rb_js_duty *duty, struct rb_js_stream *stream)
{
    if (rb_js_stream_group_number(stream) != 0) {
        return LEADER_NS;
    }
    if (!duty->complained) {
        duty->complained = true;
        rb_log_wrn(duty->js->text_log,
                   "JetStream stream \"%.*s\" of account \"%.*s\" is from before it got other "
                   "replicas (an old backup?): this copy is not served, and is replaced as soon as "
                   "the other replicas have a leader",
                   RB_S_ARG(stream->name), RB_S_ARG(duty->assignment->doc->account));
    }
    bool has_leader =
        rb_js_peers_heard_leader(duty->js->peers, rb_js_duty_number(duty->assignment));
    return has_leader ? let_go(duty, stream, "it is outdated, and the leader sends a new one")
                      : LEADER_NS;
}

/* The only replica of a stream that once had more. It may still learn that it is an old backup. */
static uint64_t lead_alone(struct rb_js_duty *duty, struct rb_js_stream *stream)
{
    if (rb_js_replica_was_only(&stream->group)) {
        enum rb_err err = rb_js_replica_refound(&stream->group, rb_js_stream_group_number(stream));
        return err == RB_OK ? RB_SECOND_NS : 10 * MS_NS;
    }
    uint64_t wait_ns = follow(duty, stream);
    return wait_ns == RB_JS_DUTY_DONE ? RB_SECOND_NS : wait_ns;
}

/* The replica's snapshot needs its space (snapshot/room.c). Invariant 2: the record loses its first members before. */
static bool gives_way(struct rb_js_duty *duty, struct rb_js_stream *stream)
{
    const struct rb_js_meta_record *const doc = duty->assignment->doc;
    const bool wanted = stream->usage.gives_way && doc->leaving.count == 0 && doc->origin == NULL &&
                        doc->members.count > 2;
    stream->usage.gives_way = false; /* the next snapshot decides anew */
    if (wanted && doc->first.len > 0 && duty->js->assigning->settled != NULL) {
        duty->js->assigning->settled(duty->assignment);
    }
    return wanted && doc->first.len == 0;
}

/* The local replica is the record's. */
static uint64_t serve(struct rb_js_duty *duty, struct rb_js_stream *stream)
{
    const struct rb_js_meta_record *const doc = duty->assignment->doc;
    const uint64_t majority_ns = rb_js_majority_look(duty, stream);
    stream->lead.spans_clusters = rb_js_spans_clusters(duty->js, doc);
    rb_js_listed_note(duty->assignment);
    rb_js_stream_confirm(stream);
    if (rb_js_assign_lost(duty->assignment, stream)) {
        return lack_state(duty, stream);
    }
    const uint64_t wait_ns = rb_js_stream_leads(stream)   ? rb_js_duty_lead(duty, stream)
                             : rb_js_has_one_replica(doc) ? lead_alone(duty, stream)
                                                          : follow(duty, stream);
    if (majority_ns == RB_JS_DUTY_DONE || wait_ns == RB_JS_DUTY_WAITS) {
        return wait_ns;
    }
    return wait_ns == RB_JS_DUTY_DONE ? majority_ns : rb_min(wait_ns, majority_ns);
}

/* Returns as rb_js_duty_lead(). */
static uint64_t carry_out(struct rb_js_duty *duty)
{
    const struct rb_js_meta_record *doc = duty->assignment->doc;
    struct rb_slice self = duty->js->settings->server_name;
    struct rb_js_stream *stream = rb_js_stream_any(duty->assignment->account, doc->config.name);
    bool member = rb_js_is_among(&doc->members, self);
    bool listed = member || rb_js_is_among(&doc->leaving, self);
    const char *deleted = "the stream was deleted";
    const char *why =
        doc->deleted ? deleted : "the cluster has assigned the stream to other servers";
    if (stream != NULL && stream->phase == RB_JS_STREAM_OPENING) {
        return 10 * MS_NS;
    }
    if (stream != NULL && rb_js_assignment_outdates(duty->assignment, stream)) {
        return follow_rescue(duty, stream, listed);
    }
    if (stream != NULL && rb_js_assignment_drops(duty->assignment, self, stream->created_ns)) {
        stream->life->frees_bucket |= stream->created_ns != doc->created;
        return let_go(duty, stream, stream->created_ns == doc->created ? why : deleted);
    }
    if (stream != NULL && rb_js_listed_no_more(stream)) {
        return let_go(duty, stream, RB_JS_WAS_DELETED);
    }
    if (stream != NULL && !is_its_own(duty->assignment, stream)) {
        return stay_away(duty, stream, listed, "the cluster has another stream with its name");
    }
    if (doc->deleted || !listed) {
        return let_go(duty, stream, why);
    }
    if (stream == NULL) { /* the first election may need the vote of one that is leaving */
        return member || is_first(duty) ? make_stream(duty) : RB_JS_DUTY_DONE;
    }
    if (stream->phase != RB_JS_STREAM_SERVING) {
        struct rb_js_error error;
        rb_js_error_format(&error, RB_JS_E_STREAM_OFFLINE_WHY, "%s", stream->why);
        if (doc->members.count == 1) {
            rb_js_duty_answer(duty, stream, &error);
        }
        return RB_JS_DUTY_DONE;
    }
    if (gives_way(duty, stream)) {
        return let_go(duty, stream, "the disk has no room for both it and its snapshot");
    }
    if (is_outgrown(duty, stream)) {
        return rejoin(duty, stream);
    }
    if (stream->unconfirmed && doc->members.count > 1 && doc->leaving.count == 0 &&
        rb_is_unbound_name(stream->account->account->name)) {
        return LEADER_NS; /* no client could reach it here, so another replica is to lead */
    }
    return serve(duty, stream);
}

/* A configuration that a former leader proposed is decided by the next one, and there may never be one. So
 * another duty goes on, and this one only awaits its change. */
static void leave_behind(struct rb_js_duty *duty)
{
    struct rb_js_assignment *assignment = duty->assignment;
    const struct rb_js_stream *stream =
        rb_js_stream_any(assignment->account, assignment->doc->config.name);
    if (stream == NULL || rb_js_stream_leads(stream)) {
        rb_wheel_arm(&duty->js->wheel, &duty->alarm.timer, duty->js->now_ns + RB_SECOND_NS);
        return;
    }
    rb_js_assign_end(assignment);
    struct rb_js_duty *next = need_duty(assignment);
    if (next != NULL) {
        next->answer_until_ns = duty->answer_until_ns;
        wake(next);
    }
}

static void examine_duty(struct rb_js_duty *duty)
{
    if (duty->state == RB_JS_DUTY_CONFIGURES && duty->assignment != NULL) {
        leave_behind(duty);
    }
    if (duty->state != RB_JS_DUTY_IDLE) {
        return; /* its end brings the next look */
    }
    uint64_t wait_ns =
        duty->assignment->version == 0 ? UNDECIDED_NS : carry_out(duty); /* invariant 3 */
    if (wait_ns == RB_JS_DUTY_DONE) {
        free_duty(duty);
    } else if (wait_ns != RB_JS_DUTY_WAITS && rb_list_empty(&duty->link)) {
        rb_wheel_arm(&duty->js->wheel, &duty->alarm.timer, duty->js->now_ns + wait_ns);
    }
}

/* ---------------------------------------------------------------- turns */

void rb_js_assigning_init(struct rb_js_assigning *assigning, uint64_t wall_ns)
{
    rb_list_init(&assigning->duties);
    assigning->settled = rb_js_meta_settled;
    assigning->begun_wall_ns = wall_ns;
}

static bool may_look(const struct rb_js *js)
{
    return js->ready_to_serve && !js->closing && !rb_list_empty(&js->assigning->duties);
}

bool rb_js_assign_turn(struct rb_js *js)
{
    if (!may_look(js)) {
        return false;
    }
    struct rb_list now;
    rb_list_init(&now);
    rb_list_splice(&now, &js->assigning->duties);
    for (uint32_t i = 0; i < LOOKS_MAX && !rb_list_empty(&now); i++) {
        struct rb_js_duty *duty = RB_CONTAINER(rb_list_pop(&now), struct rb_js_duty, link);
        const struct rb_js_assignment *assignment = duty->assignment;
        check_assignment(assignment);
        examine_duty(duty);
        check_assignment(assignment);
    }
    rb_list_splice(&js->assigning->duties, &now);
    return true;
}

uint64_t rb_js_assign_due(const struct rb_js *js)
{
    return may_look(js) ? js->now_ns : UINT64_MAX; /* alarms are in js->wheel */
}
