/* raft_info.c - the state of a replica's group, with the fields of nats-server's /raftz.
 *
 * A group has no queues of its own but that of its proposals, and shares its home's log. So "wal" has the entries
 * that the group keeps there, without their bytes and times. */
#include <inttypes.h>

#include "core/account/account.h"
#include "base/duration.h"
#include "js/replica/replica.h"
#include "js/meta/meta.h"
#include "js/request/documents.h"

/* A server's number has the bytes of its peer id. */
static struct rb_slice id_of(const uint64_t *node)
{
    return rb_slice_of(node, sizeof(*node));
}

static void put_peers(struct rb_out *out, const struct rb_js_stream *stream, bool leads)
{
    const struct rb_js *js = stream->account->js;
    struct rb_raft_progress member;

    rb_json_set_object(out, "peers");
    for (uint32_t i = 0; rb_js_group_member(&stream->group, i, &member); i++) {
        char seen[RB_DURATION_TEXT_MAX];
        if (member.member.id.node == js->node) {
            continue;
        }
        rb_json_key_slice(out, id_of(&member.member.id.node));
        rb_json_object(out);
        rb_json_set_string(out, "name", rb_js_meta_server_name(js, member.member.id.node));
        rb_json_set_bool(out, "known", member.member.voter);
        if (leads && member.match_index > 0) {
            uint64_t silent_ns = js->now_ns > member.heard_ns ? js->now_ns - member.heard_ns : 0;
            rb_json_set_uint(out, "last_replicated_index", member.match_index);
            rb_json_set_text(out, "last_seen", rb_duration_text((int64_t)silent_ns, seen));
        }
        rb_json_object_end(out);
    }
    rb_json_object_end(out);
}

static void put_role(struct rb_out *out, const struct rb_js_stream *stream,
                     const struct rb_js_group_status *status, const struct rb_js_replica_log *log)
{
    struct rb_raft_progress member;
    uint32_t size = 0, voters = 0;
    for (; rb_js_group_member(&stream->group, size, &member); size++) {
        voters += member.member.voter;
    }
    rb_json_set_string(out, "id", id_of(&stream->account->js->node));
    rb_json_set_text(out, "state",
                     rb_js_group_stopped(&stream->group) ? "CLOSED"
                     : log->role == RB_RAFT_LEADER       ? "LEADER"
                     : log->role == RB_RAFT_FOLLOWER     ? "FOLLOWER"
                                                         : "CANDIDATE");
    rb_json_set_uint(out, "size", size);
    rb_json_set_uint(out, "quorum_needed", voters / 2 + 1);
    rb_json_opt_bool(out, "observer", !status->voter);
    rb_json_set_uint(out, "committed", status->commit_index);
    rb_json_set_uint(out, "applied", stream->group.applied);
    rb_json_opt_bool(out, "catching_up",
                     !log->has_state || status->told_commit_index > log->last_index);
    if (status->leader.node != 0) {
        rb_json_set_string(out, "leader", id_of(&status->leader.node));
    }
    if (rb_js_stream_leads(stream)) {
        rb_json_set_time(out, "leader_since", stream->lead.since_ns);
    }
    bool led =
        status->leader.node != 0 || status->told_commit_index > 0 || stream->lead.since_ns > 0;
    rb_json_set_bool(out, "ever_had_leader", led);
    rb_json_set_uint(out, "term", status->term);
    if (log->vote.node != 0) {
        rb_json_set_string(out, "voted_for", id_of(&log->vote.node));
    }
}

void rb_js_write_raft_group(struct rb_out *out, const struct rb_js_stream *stream)
{
    const struct rb_js_group *group = &stream->group;
    const struct rb_account *system = rb_account_system(stream->account->js->core);
    if (group->replica == NULL) {
        return;
    }
    struct rb_js_group_status status = rb_js_group_status(group);
    struct rb_js_replica_log log = rb_js_replica_log(group);
    put_role(out, stream, &status, &log);
    rb_json_set_uint(out, "pterm", log.last_term);
    rb_json_set_uint(out, "pindex", log.last_index);
    rb_json_set_bool(out, "system_account", true);
    rb_json_set_string(out, "traffic_account", system == NULL ? RB_S("") : system->name);
    rb_json_set_uint(out, "ipq_proposal_len", group->unsent_count);
    rb_json_set_uint(out, "ipq_entry_len", 0);
    rb_json_set_uint(out, "ipq_resp_len", 0);
    rb_json_set_uint(out, "ipq_apply_len",
                     status.commit_index > group->applied ? status.commit_index - group->applied
                                                          : 0);
    rb_json_set_object(out, "wal");
    rb_json_set_uint(out, "messages", log.runs ? log.last_index + 1 - log.first_index : 0);
    rb_json_set_uint(out, "bytes", 0);
    rb_json_set_uint(out, "first_seq", log.first_index);
    rb_json_set_time(out, "first_ts", 0);
    rb_json_set_uint(out, "last_seq", log.last_index);
    rb_json_set_time(out, "last_ts", 0);
    rb_json_set_uint(out, "consumer_count", 0);
    rb_json_object_end(out);
    put_peers(out, stream, status.leads);
}
