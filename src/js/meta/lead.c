/* lead.c - the part of a stream's leader in carrying out a record.
 *
 *   configuration --in force--> answer --> being restored: the meta leader is told how that ended
 *   --> alone, and is to have others: grow.c of the stream
 *   --> learners that are to leave removed: raft promotes nobody while one lags
 *   --> missing members added, one at a time --> all vote and have everything
 *   --> leaves itself: gives the lead away, and the next leader goes on
 *   --> others removed, one at a time --> the meta leader is told
 *
 * A member is removed when all that are to stay have everything that was committed when the last of
 * them had joined. So what was acknowledged by then is on each of them. */
#include "js/consumer/consumer.h"
#include "js/lifecycle/lifecycle.h"
#include "js/meta/assign_inside.h"
#include "js/meta/meta_inside.h"
#include "js/replica/replica.h"

#define MS_NS UINT64_C(1000000)
#define SOON_NS (20 * MS_NS)
#define LATER_NS (100 * MS_NS)
#define INBOX_NS (1000 * MS_NS)

static bool is_member(const struct rb_js_meta_record *doc, uint64_t node)
{
    for (uint32_t i = 0; i < doc->members.count; i++) {
        if (rb_js_server_number(doc->members.items[i]) == node) {
            return true;
        }
    }
    return false;
}

/* Adds the next one that is missing, or waits until all have everything. 0: they have. */
static uint64_t complete(struct rb_js_duty *duty, struct rb_js_group *group)
{
    const struct rb_js_meta_record *doc = duty->assignment->doc;
    struct rb_raft_progress progress;
    bool waits = false;
    for (uint32_t i = 0; i < doc->members.count; i++) {
        uint64_t node = rb_js_server_number(doc->members.items[i]);
        if (!rb_js_group_find(group, node, &progress)) {
            duty->mark = 0;
            return rb_js_replica_add(group, node) == RB_OK ? SOON_NS : LATER_NS;
        }
        waits = waits || !progress.member.voter || progress.match_index < duty->mark;
    }
    if (duty->mark == 0) {
        duty->mark = rb_js_group_status(group).commit_index;
        return SOON_NS;
    }
    return waits ? LATER_NS : 0;
}

/* Offers the lead to one member after the other. */
static uint64_t offer_lead(struct rb_js_duty *duty, struct rb_js_group *group)
{
    const struct rb_js_meta_record *doc = duty->assignment->doc;
    uint32_t at = duty->attempts++ % doc->members.count;
    enum rb_err err = rb_js_replica_move(group, rb_js_server_number(doc->members.items[at]));
    return err == RB_OK || err == RB_ERR_BUSY ? 10 * LATER_NS : SOON_NS;
}

/* Members that are gone for good leave first: a group of two with one of them would commit nothing, not
 * even their removal. One that ended a moment ago still counts as heard of, but lacks the mark. */
static uint64_t remove_next(const struct rb_js_duty *duty, struct rb_js_group *group, bool voters)
{
    struct rb_raft_progress progress;
    uint64_t wait_ns = 0;
    for (uint32_t i = 0; rb_js_group_member(group, i, &progress); i++) {
        uint64_t node = progress.member.id.node;
        if (!is_member(duty->assignment->doc, node) && (voters || !progress.member.voter)) {
            wait_ns = LATER_NS;
            if (rb_js_replica_can_spare(group, node, duty->mark)) {
                return rb_js_replica_remove(group, node) == RB_OK ? SOON_NS : LATER_NS;
            }
        }
    }
    return wait_ns;
}

static uint64_t change_members(struct rb_js_duty *duty, struct rb_js_stream *stream)
{
    const struct rb_js_meta_record *doc = duty->assignment->doc;
    struct rb_js_group *group = &stream->group;
    if (!rb_js_stream_may_add_replica(stream)) {
        return SOON_NS;
    }
    uint64_t wait_ns = remove_next(duty, group, false);
    wait_ns = wait_ns == 0 ? complete(duty, group) : wait_ns;
    if (wait_ns != 0) {
        return wait_ns;
    }
    if (!is_member(doc, duty->js->node)) {
        return offer_lead(duty, group);
    }
    wait_ns = remove_next(duty, group, true);
    if (wait_ns != 0) {
        return wait_ns;
    }
    if (rb_js_group_status(group).changing) { /* a member that is removed may still be needed */
        return SOON_NS;
    }
    if (rb_js_assignment_moves(doc) && duty->js->assigning->settled != NULL) {
        duty->js->assigning->settled(duty->assignment);
        return 10 * LATER_NS;
    }
    return RB_JS_DUTY_DONE;
}

/* The record has the consumers of a stream whose only replica is in memory. */
static uint64_t keep_consumers(struct rb_js_duty *duty, struct rb_js_stream *stream)
{
    const struct rb_js_meta_record *doc = duty->assignment->doc;
    struct rb_out now;
    if (doc->config.storage != RB_JS_MEMORY || doc->members.count != 1 || duty->js->meta == NULL) {
        return RB_JS_DUTY_DONE;
    }
    if (!rb_js_meta_copy_restore(stream, doc->consumers)) {
        return MS_NS;
    }
    rb_out_init(&now, duty->js->budget);
    rb_js_meta_copy_write(stream, &now);
    bool kept = !now.failed && rb_slice_equal(rb_out_slice(&now), doc->consumers);
    if (!kept && !now.failed) {
        rb_js_report_consumers(duty->assignment, rb_out_slice(&now));
    }
    rb_out_deinit(&now);
    return kept ? RB_JS_DUTY_DONE : 10 * LATER_NS;
}

bool rb_js_spans_clusters(const struct rb_js *js, const struct rb_js_meta_record *doc)
{
    const struct rb_slice *name;
    bool spans = false;
    for (uint32_t i = 0; js->meta != NULL && (name = rb_js_holder(doc, i)) != NULL; i++) {
        const struct rb_js_server *server = rb_js_server_named(rb_js_meta_servers(js), *name);
        spans |= server != NULL &&
                 !rb_slice_equal(rb_slice_text(server->cluster), js->settings->cluster);
    }
    return spans;
}

/* The record has come by a replication link, and may have overtaken the interest in its answer on a route. */
static bool awaits_inbox(const struct rb_js_duty *duty)
{
    const struct rb_js_assignment_answer *const answer = duty->assignment->doc->answer;
    if (answer == NULL || answer->reply.len == 0 ||
        duty->js->now_ns + RB_JS_PATIENCE_NS - INBOX_NS >= duty->answer_until_ns ||
        duty->assignment->answered >= duty->assignment->version) {
        return false;
    }
    struct rb_account *const account =
        answer->of_system ? rb_account_system(duty->js->core) : duty->assignment->account->account;
    return account != NULL && !rb_account_wanted(account, answer->reply);
}

uint64_t rb_js_duty_lead(struct rb_js_duty *duty, struct rb_js_stream *stream)
{
    const struct rb_js_meta_record *doc = duty->assignment->doc;
    if (!duty->configured &&
        !rb_doc_equal(&rb_js_stream_config_type, &doc->config, stream->config)) {
        duty->configured = true;
        rb_js_stream_configure_replica(stream, &doc->config,
                                       rb_js_duty_change(duty, RB_JS_DUTY_CONFIGURES));
        return RB_JS_DUTY_WAITS;
    }
    if (awaits_inbox(duty)) {
        return SOON_NS;
    }
    rb_js_duty_answer(duty, stream, NULL); /* a restore begins with the answer */
    if (doc->restored != NULL && duty->js->meta != NULL) {
        if (stream->refill != RB_JS_REFILL_RUNS) {
            rb_js_report_restored(duty->assignment, stream->refill == RB_JS_REFILL_DONE);
        }
        return LATER_NS;
    }
    if (stream->group.replica != NULL) {
        uint64_t wait_ns =
            rb_js_group_status(&stream->group).leads ? change_members(duty, stream) : LATER_NS;
        return wait_ns == RB_JS_DUTY_DONE ? keep_consumers(duty, stream) : wait_ns;
    }
    if (rb_js_has_one_replica(doc)) {
        return keep_consumers(duty, stream);
    }
    if (!rb_js_meta_copy_restore(stream, doc->consumers)) {
        return MS_NS;
    }
    rb_js_stream_replicate(stream, rb_js_duty_number(duty->assignment),
                           rb_js_duty_change(duty, RB_JS_DUTY_BUILDS));
    return RB_JS_DUTY_WAITS;
}
