/* cluster_info.c - what infos and advisories say about the servers of a cluster, with nats-server's
 * fields. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/account/account.h"
#include "js/consumer/consumer.h"
#include "js/meta/assign.h"
#include "js/meta/meta.h"
#include "js/replica/replica.h"
#include "js/request/documents.h"
#include "proto/node_hash.h"

#define SEEN_NS UINT64_C(10000000000) /* a replica that was silent for longer is not current */
#define UNDERWAY_MAX 1000u /* commands that a healthy replica may still be about to apply */

static void put_replica(struct rb_out *out, const struct rb_js_member_state *replica)
{
    char hash[RB_NODE_HASH_LEN + 1];
    rb_node_hash(replica->server, hash);
    rb_json_object(out);
    rb_json_set_string(out, "name", replica->server);
    rb_json_set_bool(out, "current", replica->current);
    rb_json_opt_bool(out, "offline", replica->offline);
    rb_json_set_uint(out, "active", replica->active_ns);
    rb_json_opt_uint(out, "lag", replica->lag);
    rb_json_set_text(out, "peer", hash);
    rb_json_opt_bool(out, "pending", replica->pending);
    rb_json_object_end(out);
}

/* Tools take 0 for a replica that was never heard of. */
static uint64_t since(const struct rb_js *js, uint64_t heard_ns)
{
    return heard_ns == 0 ? 0 : heard_ns < js->now_ns ? js->now_ns - heard_ns : 1;
}

/* A quiet group exchanges nothing. Then its members were heard of as lately as their servers. A follower knows
 * what another one has only while the group is quiet. */
static struct rb_js_member_state look_at(const struct rb_js_stream *stream, struct rb_slice name)
{
    const struct rb_js *js = stream->account->js;
    const struct rb_js_server *server = rb_js_server_named(rb_js_meta_servers(js), name);
    struct rb_js_group_status status = rb_js_group_status(&stream->group);
    struct rb_js_member_state replica = { .server = name,
                                          .offline = server == NULL || !server->online };
    struct rb_raft_progress member;
    if (rb_slice_equal(name, js->settings->server_name)) {
        replica.offline = false;
        replica.current = status.leads || rb_js_group_may_serve_reads(&status);
        return replica;
    }
    if (!rb_js_group_find(&stream->group, rb_js_server_number(name), &member)) {
        replica.pending = replica.unconfirmed = true;
        return replica;
    }
    uint64_t heard_ns = member.heard_ns;
    if (server != NULL && server->heard_ns > heard_ns) {
        heard_ns = server->heard_ns;
    }
    replica.active_ns = since(js, heard_ns);
    if (status.leads && member.match_index < status.commit_index) {
        replica.lag = status.commit_index - member.match_index;
        replica.unconfirmed = member.match_index == 0;
        replica.late = member.match_index < rb_js_replica_earlier_commit(&stream->group);
    }
    const bool has_all = status.leads ? replica.lag == 0
                                      : status.quiet || status.leader.node == member.member.id.node;
    replica.current =
        member.member.voter && has_all && !replica.offline && replica.active_ns < SEEN_NS;
    return replica;
}

/* ---- all replicas of a stream ---- */

static int by_name(const void *a, const void *b)
{
    return rb_slice_order(*(const struct rb_slice *)a, *(const struct rb_slice *)b);
}

/* The servers with a replica, by name. */
static uint32_t list_names(const struct rb_js_stream *stream, struct rb_slice *out, uint32_t max)
{
    const struct rb_js_assignment *assignment = rb_js_assignment_any(stream->account, stream->name);
    const struct rb_slice *server;
    uint32_t count = 0;
    while (assignment != NULL && count < max &&
           (server = rb_js_holder(assignment->doc, count)) != NULL) {
        out[count++] = *server;
    }
    qsort(out, count, sizeof(*out), by_name);
    return count;
}

/* Writes `"replicas":[...]` with `max` of them at most, or nothing if there are none. */
static void put_replicas(struct rb_out *out, const struct rb_js_stream *stream, bool with_self,
                         uint32_t max)
{
    const struct rb_js *const js = stream->account->js;
    struct rb_slice names[2 * RB_JS_MEMBERS_MAX];
    uint32_t written = 0;
    uint32_t count = list_names(stream, names, 2 * RB_JS_MEMBERS_MAX);
    for (uint32_t i = 0; i < count && written < max; i++) {
        if (rb_slice_equal(names[i], js->settings->server_name)
                ? with_self
                : !rb_js_meta_removed(js, rb_js_server_number(names[i]))) {
            struct rb_js_member_state replica = look_at(stream, names[i]);
            if (written++ == 0) {
                rb_json_set_array(out, "replicas");
            }
            put_replica(out, &replica);
        }
    }
    rb_out_puts(out, written > 0 ? "]" : "");
}

void rb_js_write_replicas(struct rb_out *out, const struct rb_js_stream *stream)
{
    put_replicas(out, stream, true, UINT32_MAX);
}

uint32_t rb_js_member_states(const struct rb_js_stream *stream, struct rb_js_member_state *out,
                             uint32_t max)
{
    struct rb_slice names[2 * RB_JS_MEMBERS_MAX];
    uint32_t count = list_names(stream, names, 2 * RB_JS_MEMBERS_MAX);
    count = count < max ? count : max;
    for (uint32_t i = 0; i < count; i++) {
        out[i] = look_at(stream, names[i]);
    }
    return count;
}

void rb_js_write_meta_replicas(struct rb_out *out, struct rb_js *js)
{
    const struct rb_js_servers *servers = rb_js_meta_servers(js);
    uint32_t written = 0;
    for (uint32_t i = 0; i < servers->count; i++) {
        const struct rb_js_server *server = &servers->items[i];
        const struct rb_js_member_state replica = { .server = rb_slice_text(server->name),
                                                    .current = i == 0 || server->current,
                                                    .offline = i > 0 && !server->online,
                                                    .active_ns = since(js, server->heard_ns),
                                                    .lag = server->lag };
        if (server->member) {
            if (written++ == 0) {
                rb_json_set_array(out, "replicas");
            }
            put_replica(out, &replica);
        }
    }
    if (written > 0) {
        rb_json_array_end(out);
    } else {
        rb_json_opt_raw(out, "replicas", RB_S("null"));
    }
}

static bool has_others(const struct rb_js_assignment *assignment)
{
    return assignment != NULL &&
           assignment->doc->members.count + assignment->doc->leaving.count > 1;
}

/* Each replica of a stream has its consumers. But one that asked for fewer shows as many as it asked
 * for, which tools compare with its configuration. UINT32_MAX: all. */
static uint32_t replicas_shown(const struct rb_js_stream *stream, struct rb_slice name)
{
    const struct rb_js_consumer *consumer =
        name.len == 0 ? NULL : rb_js_consumer_find((struct rb_js_stream *)(uintptr_t)stream, name);
    int64_t asked = consumer == NULL ? 0 : consumer->config->num_replicas;
    return asked > 0 && asked < stream->config->num_replicas &&
                   stream->config->retention == RB_JS_LIMITS
               ? (uint32_t)asked
               : UINT32_MAX;
}

/* Tools tell streams and consumers apart by the names of their groups. So each has a name of its
 * own, made of the group's number and the consumer's name, although they share the group. */
void rb_js_group_name(const struct rb_js_stream *stream, struct rb_slice consumer, char out[32])
{
    const struct rb_js_assignment *assignment = rb_js_assignment_any(stream->account, stream->name);
    char hash[RB_NODE_HASH_LEN + 1], key[sizeof(assignment->doc->number) + sizeof(hash)];
    size_t key_len = sizeof(assignment->doc->number);
    if (assignment == NULL) {
        out[0] = '\0';
        return;
    }
    memcpy(key, &assignment->doc->number, key_len);
    if (consumer.len > 0) {
        rb_node_hash(consumer, key + key_len);
        key_len += RB_NODE_HASH_LEN;
    }
    rb_node_hash(rb_slice_of(key, key_len), hash);
    uint32_t shown = replicas_shown(stream, consumer);
    (void)snprintf(out, 32, "%c-R%" PRIu32 "%c-%s", consumer.len > 0 ? 'C' : 'S',
                   shown < assignment->doc->members.count ? shown : assignment->doc->members.count,
                   assignment->doc->config.storage == RB_JS_MEMORY ? 'M' : 'F', hash);
}

/* The server that leads, as far as this one knows. */
static struct rb_slice leader_of(const struct rb_js_stream *stream)
{
    const struct rb_js *js = stream->account->js;
    uint64_t node = rb_js_group_status(&stream->group).leader.node;
    return rb_js_stream_leads(stream) ? js->settings->server_name
           : node == 0                ? RB_S("")
                                      : rb_js_meta_server_name(js, node);
}

/* Writes `"desired":{...}`: the servers that a stream is to have, and what a cancel goes back to. */
static void put_desired(struct rb_out *out, const struct rb_js_assignment *assignment)
{
    const struct rb_js_meta_record *doc = assignment->doc;
    const struct rb_js_servers *servers = rb_js_meta_servers(assignment->account->js);
    rb_json_set_object(out, "desired");
    rb_json_set_time(out, "created", doc->origin->since);
    rb_json_set_string(out, "name",
                       rb_js_cluster_of(servers, doc, assignment->account->js->settings->cluster));
    rb_json_set_array(out, "replicas");
    for (uint32_t i = 0; i < doc->members.count; i++) {
        const struct rb_js_server *server = rb_js_server_named(servers, doc->members.items[i]);
        char hash[RB_NODE_HASH_LEN + 1];
        rb_node_hash(doc->members.items[i], hash);
        rb_json_object(out);
        rb_json_set_string(out, "name", doc->members.items[i]);
        rb_json_opt_bool(out, "offline", server == NULL || !server->online);
        rb_json_set_text(out, "peer", hash);
        rb_json_object_end(out);
    }
    rb_json_array_end(out);
    rb_json_set_object(out, "origin");
    rb_json_set_int(out, "replicas", doc->origin->num_replicas);
    if (doc->origin->placement != NULL) {
        rb_json_key(out, "placement");
        rb_doc_write(out, &rb_js_placement_type, doc->origin->placement);
    }
    rb_json_object_end(out);
    rb_json_object_end(out);
}

/* Writes the members of "cluster". */
static void put_cluster(struct rb_out *out, const struct rb_js_stream *stream,
                        struct rb_slice consumer)
{
    const struct rb_js *js = stream->account->js;
    const struct rb_policy *policy = js->core->settings->policy;
    const struct rb_js_assignment *assignment = rb_js_assignment_any(stream->account, stream->name);
    struct rb_slice leader = leader_of(stream);
    uint32_t shown = replicas_shown(stream, consumer);
    bool several = has_others(assignment) && shown > 1;
    rb_json_set_string(out, "name", js->settings->cluster);
    if (several) {
        char group[32];
        rb_js_group_name(stream, consumer, group);
        rb_json_set_text(out, "raft_group", group);
    }
    rb_json_opt_string(out, "leader", leader);
    if (several) {
        if (rb_js_stream_leads(stream)) {
            rb_json_set_time(out, "leader_since", stream->lead.since_ns);
        }
        if (policy->system_account >= 0) {
            rb_json_set_bool(out, "system_account", true);
            rb_json_set_string(out, "traffic_account",
                               policy->accounts[policy->system_account].name);
        }
        put_replicas(out, stream, leader.len == 0, shown - (leader.len > 0));
    }
    if (consumer.len == 0 && assignment != NULL && assignment->doc->origin != NULL) {
        put_desired(out, assignment);
    }
}

void rb_js_write_cluster(struct rb_out *out, const struct rb_js_stream *stream,
                         struct rb_slice consumer)
{
    rb_json_set_object(out, "cluster");
    put_cluster(out, stream, consumer);
    rb_json_object_end(out);
}

struct rb_arena *rb_js_client_cluster(struct rb_slice client, struct rb_slice *cluster)
{
    static const struct rb_doc_field fields[] = { { "cluster", RB_DOC_STRING } };
    static const struct rb_doc_type type = RB_DOC_TYPE("ClientInfo", struct rb_slice, fields);
    return rb_doc_parse(&type, client, cluster);
}

static void put_alternate(struct rb_out *out, const struct rb_js *js, struct rb_slice name,
                          struct rb_slice cluster)
{
    rb_json_object(out);
    rb_json_set_string(out, "name", name);
    rb_json_opt_string(out, "domain", js->settings->domain);
    rb_json_set_string(out, "cluster", cluster);
    rb_json_object_end(out);
}

static bool is_mirror_of(const struct rb_js_meta_record *doc, struct rb_slice stream)
{
    return !doc->deleted && doc->config.mirror != NULL &&
           rb_slice_equal(doc->config.mirror->name, stream) &&
           !rb_slice_equal(doc->config.name, stream);
}

void rb_js_write_alternates(struct rb_out *out, const struct rb_js_account *account,
                            struct rb_slice stream, struct rb_slice client)
{
    const struct rb_js *js = account->js;
    const struct rb_js_servers *servers = rb_js_meta_servers(js);
    const struct rb_js_assignment *origin = rb_js_assignment_find(account, stream);
    const struct rb_slice own = js->settings->cluster;
    bool any = false;
    RB_LIST_EACH (const struct rb_js_assignment, other, &account->assignments, link) {
        any = any || is_mirror_of(other->doc, stream);
    }
    if (!any) {
        return;
    }
    struct rb_slice near = own;
    struct rb_arena *const texts = rb_js_client_cluster(client, &near);
    const struct rb_slice first =
        origin == NULL ? own : rb_js_cluster_of(servers, origin->doc, own);
    rb_json_set_array(out, "alternates");
    for (uint32_t far = 0; far < 2; far++) {
        if (rb_slice_equal(first, near) != far) {
            put_alternate(out, js, stream, first);
        }
        RB_LIST_EACH (const struct rb_js_assignment, other, &account->assignments, link) {
            if (is_mirror_of(other->doc, stream) &&
                rb_slice_equal(rb_js_cluster_of(servers, other->doc, own), near) != far) {
                put_alternate(out, js, other->doc->config.name,
                              rb_js_cluster_of(servers, other->doc, own));
            }
        }
    }
    rb_json_array_end(out);
    rb_arena_destroy(texts);
}

void rb_js_write_stream_cluster(struct rb_out *out, const struct rb_js_stream *stream)
{
    if (rb_js_in_cluster(stream->account->js)) {
        put_cluster(out, stream, RB_S(""));
    } else {
        rb_json_set_string(out, "leader", stream->account->js->settings->server_name);
    }
}

void rb_js_replica_view(const struct rb_js_stream *stream, struct rb_js_replica_view *ret_view)
{
    struct rb_js_group_status status = rb_js_group_status(&stream->group);
    *ret_view = (struct rb_js_replica_view){ .leads = rb_js_stream_leads(stream) };
    struct rb_slice leader = leader_of(stream);
    (void)snprintf(ret_view->leader, sizeof(ret_view->leader), "%.*s", RB_S_ARG(leader));
    rb_js_group_name(stream, RB_S(""), ret_view->group);
    const struct rb_js_assignment *assignment =
        rb_js_assignment_find(stream->account, stream->name);
    if (stream->unconfirmed) {
        ret_view->behind = "the meta group has not confirmed it since the start";
    } else if (ret_view->leads && stream->lead.awaits_majority) {
        ret_view->behind = "it takes no publishes until a majority of its replicas has it";
    } else if (assignment != NULL && rb_js_assign_lost(assignment, stream)) {
        ret_view->behind = RB_JS_ONLY_REPLICA_LOST;
    } else if (stream->replicated && !ret_view->leads && !rb_js_assignment_is_new(assignment)) {
        const uint64_t alone_ns = stream->gets.follower.alone_since_ns;
        ret_view->stranded = status.leader.node == 0 && alone_ns != 0 &&
                             stream->account->js->now_ns > alone_ns + SEEN_NS;
        uint64_t allowed = status.quiet ? 0 : UNDERWAY_MAX;
        ret_view->behind = status.leader.node == 0 ? "its group has no leader"
                           : !status.voter || status.damaged ||
                                   status.told_commit_index > stream->group.applied + allowed
                               ? "stream catching up"
                               : NULL;
    }
}
