/* raft_info.c - the state of a replica's group, with the fields of nats-server's /raftz.
 *
 * A group has no queues of its own but that of its proposals, and shares its home's log. So "wal" has the entries
 * that the group keeps there, without their bytes and times. */
#include <inttypes.h>

#include "core/account/account.h"
#include "js/doc/duration.h"
#include "js/replica/replica.h"
#include "js/meta/meta.h"
#include "js/request/documents.h"

#define NO_TIME "\"0001-01-01T00:00:00Z\""

/* A server's number has the bytes of its peer id. */
static void put_id(struct rb_out *out, const char *before, uint64_t node)
{
    rb_out_field(out, before, rb_slice_of(&node, sizeof(node)));
}

static void put_peers(struct rb_out *out, const struct rb_js_stream *stream, bool leads)
{
    const struct rb_js *js = stream->account->js;
    struct rb_raft_progress member;
    const char *before = "";
    rb_out_put(out, RB_S(",\"peers\":{"));
    for (uint32_t i = 0; rb_js_group_member(&stream->group, i, &member); i++) {
        char seen[RB_JS_DURATION_MAX];
        if (member.member.id.node == js->node) {
            continue;
        }
        put_id(out, before, member.member.id.node);
        rb_out_field(out, ":{\"name\":", rb_js_meta_server_name(js, member.member.id.node));
        rb_out_printf(out, ",\"known\":%s", member.member.voter ? "true" : "false");
        if (leads && member.match_index > 0) {
            uint64_t silent_ns = js->now_ns > member.heard_ns ? js->now_ns - member.heard_ns : 0;
            rb_out_printf(out, ",\"last_replicated_index\":%" PRIu64 ",\"last_seen\":\"%.*s\"",
                          member.match_index, (int)rb_js_duration_format((int64_t)silent_ns, seen),
                          seen);
        }
        rb_out_put(out, RB_S("}"));
        before = ",";
    }
    rb_out_put(out, RB_S("}"));
}

static void put_role(struct rb_out *out, const struct rb_js_stream *stream,
                     const struct rb_js_group_status *status, const struct rb_js_replica_log *log)
{
    struct rb_raft_progress member;
    uint32_t size = 0, voters = 0;
    for (; rb_js_group_member(&stream->group, size, &member); size++) {
        voters += member.member.voter;
    }
    put_id(out, "\"id\":", stream->account->js->node);
    rb_out_printf(out, ",\"state\":\"%s\",\"size\":%" PRIu32 ",\"quorum_needed\":%" PRIu32 "%s",
                  rb_js_group_stopped(&stream->group) ? "CLOSED"
                  : log->role == RB_RAFT_LEADER       ? "LEADER"
                  : log->role == RB_RAFT_FOLLOWER     ? "FOLLOWER"
                                                      : "CANDIDATE",
                  size, voters / 2 + 1, status->voter ? "" : ",\"observer\":true");
    rb_out_printf(out, ",\"committed\":%" PRIu64 ",\"applied\":%" PRIu64 "%s", status->commit_index,
                  stream->group.applied,
                  !log->has_state || status->told_commit_index > log->last_index
                      ? ",\"catching_up\":true"
                      : "");
    if (status->leader.node != 0) {
        put_id(out, ",\"leader\":", status->leader.node);
    }
    if (rb_js_stream_leads(stream)) {
        rb_out_put(out, RB_S(",\"leader_since\":"));
        rb_out_time(out, (int64_t)stream->led_since_ns);
    }
    bool led =
        status->leader.node != 0 || status->told_commit_index > 0 || stream->led_since_ns > 0;
    rb_out_printf(out, ",\"ever_had_leader\":%s,\"term\":%" PRIu64, led ? "true" : "false",
                  status->term);
    if (log->vote.node != 0) {
        put_id(out, ",\"voted_for\":", log->vote.node);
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
    rb_out_printf(out,
                  ",\"pterm\":%" PRIu64 ",\"pindex\":%" PRIu64
                  ",\"system_account\":true,\"traffic_account\":",
                  log.last_term, log.last_index);
    rb_out_string(out, system == NULL ? RB_S("") : system->name);
    rb_out_printf(out,
                  ",\"ipq_proposal_len\":%" PRIu32 ",\"ipq_entry_len\":0,\"ipq_resp_len\":0,"
                  "\"ipq_apply_len\":%" PRIu64,
                  group->unsent_count,
                  status.commit_index > group->applied ? status.commit_index - group->applied : 0);
    rb_out_printf(out,
                  ",\"wal\":{\"messages\":%" PRIu64 ",\"bytes\":0,\"first_seq\":%" PRIu64
                  ",\"first_ts\":" NO_TIME ",\"last_seq\":%" PRIu64 ",\"last_ts\":" NO_TIME
                  ",\"consumer_count\":0}",
                  log.runs ? log.last_index + 1 - log.first_index : 0, log.first_index,
                  log.last_index);
    put_peers(out, stream, status.leads);
}
