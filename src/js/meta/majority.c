/* majority.c - a stream that one server has taken over or recovered takes publishes only when a majority of its replicas
 * has it.
 *
 *   a record confirms the stream --> it awaits the majority --all members vote, or a majority has waited--> it serves
 *
 * 1. Such a stream is the only kind whose group begins with one member although its first configuration asks for more.
 *    So the record tells it, also after a restart.
 * 2. The leader waits a while for all members, because a group of two voters stands still when one of them dies.
 * 3. The wait ends once for each start. Afterwards the group loses and gains members as any other.
 */
#include "base/duration.h"
#include "js/lifecycle/lifecycle.h"
#include "js/meta/assign_inside.h"
#include "js/meta/place.h"
#include "js/replica/replica.h"

static constexpr uint64_t MAJORITY_LOOK_NS = RB_SECOND_NS / 20;
static constexpr uint64_t MINORITY_NS = 10 * RB_SECOND_NS; /* invariant 2 */

struct member_counts {
    uint32_t voters;
    uint32_t holders; /* voters, and learners that have confirmed entries */
};

/* Invariant 1. */
static bool began_alone(const struct rb_js_meta_record *doc)
{
    const struct rb_js_stream_config *const config =
        doc->first_config != nullptr ? doc->first_config : &doc->config;
    struct rb_raft_members first;
    return config->num_replicas > 1 && rb_js_first_read(doc->first, &first) && first.count == 1;
}

static struct member_counts count_members(const struct rb_js_group *group)
{
    struct member_counts counts = {};
    struct rb_raft_progress progress;
    for (uint32_t i = 0; rb_js_group_member(group, i, &progress); i++) {
        counts.voters += progress.member.voter;
        counts.holders += progress.member.voter || progress.match_index > 0;
    }
    return counts;
}

static bool has_majority(struct rb_js_duty *duty, struct rb_js_stream *stream, uint32_t majority)
{
    const struct member_counts counts = count_members(&stream->group);
    if (!rb_js_stream_leads(stream)) {
        return counts.voters >= majority;
    }
    if (counts.holders < majority || duty->held_ns == 0) {
        duty->held_ns = counts.holders < majority ? 0 : duty->js->now_ns;
    }
    const bool is_overdue = duty->held_ns != 0 && duty->js->now_ns >= duty->held_ns + MINORITY_NS;
    rb_js_replica_promote(&stream->group, is_overdue ? RB_JS_PROMOTES_EACH : RB_JS_PROMOTES_SOON);
    return counts.voters >= majority && !rb_js_group_status(&stream->group).changing &&
           (is_overdue || counts.voters >= duty->assignment->doc->members.count);
}

static uint64_t lack_servers(struct rb_js_duty *duty, const struct rb_js_stream *stream)
{
    const struct rb_js_meta_record *const doc = duty->assignment->doc;
    if (!duty->complained) {
        duty->complained = true;
        rb_log_wrn(
            duty->js->text_log,
            RB_JS_STREAM_TEXT " takes no publishes: it asks for %lld replicas, and the cluster "
                              "has placed %u. Add servers, or change its replicas or placement",
            RB_JS_STREAM_ARGS(stream), (long long)doc->config.num_replicas, doc->members.count);
    }
    return RB_SECOND_NS;
}

uint64_t rb_js_majority_look(struct rb_js_duty *duty, struct rb_js_stream *stream)
{
    const struct rb_js_meta_record *const doc = duty->assignment->doc;
    const uint32_t majority =
        doc->config.num_replicas > 1 ? (uint32_t)doc->config.num_replicas / 2 + 1 : 1;
    if (stream->unconfirmed) {
        stream->lead.awaits_majority = began_alone(doc);
    }
    if (!stream->lead.awaits_majority) {
        return RB_JS_DUTY_DONE;
    }
    if (majority == 1 || has_majority(duty, stream, majority)) {
        rb_js_stream_has_majority(stream);
        return RB_JS_DUTY_DONE;
    }
    return doc->members.count < majority ? lack_servers(duty, stream) : MAJORITY_LOOK_NS;
}
