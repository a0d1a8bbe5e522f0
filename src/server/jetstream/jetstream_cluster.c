/* jetstream_cluster.c - the JetStream of a node as a part of its cluster: the feed of its homes, and
 * the servers that found the cluster. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cluster/members/discovery.h"
#include "cluster/members/gateway_table.h"
#include "cluster/members/members.h"
#include "cluster/members/options.h"
#include "js/meta/meta.h"
#include "server/config/config_extension.h"
#include "server/jetstream/jetstream_inside.h"

/* Returns the other cluster with that number; its name is empty if there is none. */
static struct rb_gateway_about gateway_of(struct rb_members *members, uint32_t number)
{
    struct rb_gateway_table *table = rb_members_gateways(members);
    return table == NULL ? (struct rb_gateway_about){ 0 } : rb_gateway_table_get(table, number);
}

static bool foreign(void *ctx, char out[256])
{
    const struct rb_jetstream *jetstream = ctx;
    for (uint32_t i = 0; jetstream->settings.domain.len == 0 && i < RB_GATEWAYS_MAX; i++) {
        const struct rb_gateway_outbound outbound =
            gateway_of(jetstream->options.members, i).outbound;
        if (outbound.jetstream && !outbound.ringbus) {
            memcpy(out, outbound.server_name, sizeof(outbound.server_name));
            return true;
        }
    }
    return rb_members_foreign_jetstream(jetstream->options.members, out);
}

static void add_founder(void *ctx, const char *name)
{
    struct rb_js_founders *found = ctx;
    uint64_t number = rb_js_server_number(rb_slice_text(name));
    bool known = false;
    for (uint32_t k = 0; k < found->count; k++) {
        known |= found->numbers[k] == number;
    }
    if (!known && found->count < RB_RAFT_MEMBERS_MAX) {
        found->numbers[found->count++] = number;
    }
}

/* False: it is not known yet of some configured cluster whether it shares JetStream. */
static bool add_distant(struct rb_members *members, struct rb_js_founders *found)
{
    uint64_t configured = 0;
    for (uint32_t i = 0; i < RB_GATEWAYS_MAX; i++) {
        const struct rb_gateway_about about = gateway_of(members, i);
        if (about.configured && !about.outbound.settled) {
            return false;
        }
        configured |= (uint64_t)about.configured << i;
    }
    for (uint32_t i = RB_PEERS_MAX; configured != 0 && i < RB_MEMBERS_MAX; i++) {
        const struct rb_member member = rb_members_get(members, i);
        if (member.state == RB_MEMBER_PRESENT && member.gateway != RB_BEHIND_LEAF &&
            (configured >> member.gateway & 1) != 0) {
            add_founder(found, member.name);
        }
    }
    return true;
}

static bool is_edge(void *ctx)
{
    return rb_members_hub(((const struct rb_jetstream *)ctx)->options.members) == RB_HUB_SHARES;
}

/* True if this server founds no cluster, because it is to join that of its hub. */
static bool awaits_hub(const struct rb_jetstream *jetstream)
{
    return jetstream->awaits_hub && rb_members_hub(jetstream->options.members) != RB_HUB_APART;
}

/* The servers with JetStream to which the configured routes and gateways lead, and this one. */
static bool founders(void *ctx, struct rb_js_founders *ret_founders)
{
    const struct rb_jetstream_options *options = &((const struct rb_jetstream *)ctx)->options;
    struct rb_js_founders found = { 1, { rb_js_server_number(options->server_name) } };
    if (awaits_hub(ctx) || !rb_discovery_founders(options->members, add_founder, &found) ||
        !add_distant(options->members, &found)) {
        return false;
    }
    *ret_founders = found;
    return true;
}

void rb_jetstream_missing_hub(const struct rb_jetstream *jetstream, char *out, size_t cap)
{
    const size_t len = strlen(out);
    if (jetstream != NULL && jetstream->awaits_hub &&
        rb_members_hub(jetstream->options.members) == RB_HUB_UNKNOWN) {
        (void)snprintf(
            out + len, cap - len,
            "%sthe hub: its link of the system account decides whether this server "
            "extends its JetStream (a cluster with extension_hint: no_extend does not wait)",
            len > 0 ? "; " : "");
    }
}

static void missing(void *ctx, char *out, size_t cap)
{
    struct rb_members *members = ((const struct rb_jetstream *)ctx)->options.members;
    rb_discovery_missing(members, out, cap);
    rb_gateway_table_missing(rb_members_gateways(members), out, cap);
    rb_jetstream_missing_hub(ctx, out, cap);
}

static bool has_server_in(const void *ctx, const char *cluster)
{
    const struct rb_js_servers *servers = ctx;
    bool found = false;
    for (uint32_t i = 0; i < servers->count; i++) {
        found |= servers->items[i].online && strcmp(servers->items[i].cluster, cluster) == 0;
    }
    return found;
}

/* Requests pass the gateways to those clusters only, and the links to a hub only if that is among them. */
static void share(void *ctx, const struct rb_js_servers *servers)
{
    struct rb_members *members = ((const struct rb_jetstream *)ctx)->options.members;
    struct rb_gateway_table *table = rb_members_gateways(members);
    bool has_hub = false;
    for (uint32_t i = 1; i < servers->count; i++) {
        has_hub |= servers->items[i].heard_ns != 0 && !servers->items[i].is_edge;
    }
    rb_members_set_joined(members, has_hub);
    if (table != NULL) {
        rb_gateway_table_set_shared(table, has_server_in, servers);
    }
}

void rb_jetstream_set_tags(struct rb_jetstream *jetstream, const struct rb_config_lists *lists)
{
    char out[RB_JS_TAGS_MAX] = "";
    size_t len = 0;
    if (jetstream->feed == NULL) {
        return;
    }
    for (uint32_t i = 0; i < lists->tag_count; i++) {
        size_t more = strlen(lists->tags[i]);
        if (len + more + 2 <= sizeof(out)) {
            out[len] = ' ';
            len += len > 0;
            memcpy(out + len, lists->tags[i], more + 1);
            len += more;
        } else {
            rb_log_wrn(jetstream->options.log,
                       "server_tags: placement ignores the tag \"%.64s\": all tags together may "
                       "have %u bytes",
                       lists->tags[i], RB_JS_TAGS_MAX - 1);
        }
    }
    rb_js_feed_set_tags(jetstream->feed, out);
}

static void wake(void *ctx, uint32_t home)
{
    const struct rb_jetstream_options *options = &((const struct rb_jetstream *)ctx)->options;
    options->wake(options->ctx, home);
}

enum rb_err rb_jetstream_meet(struct rb_jetstream *jetstream)
{
    const struct rb_config *config = jetstream->options.config;
    if (jetstream->options.members == NULL) {
        return RB_OK;
    }
    jetstream->settings.cluster = rb_slice_text(config->lists->cluster->name);
    jetstream->awaits_hub = rb_config_offers_extension(config);
    jetstream->settings.unique_tag = rb_slice_text(config->jetstream.unique_tag);
    struct rb_js_feed_options options = { .server_name = jetstream->options.server_name,
                                          .founders = founders,
                                          .missing = missing,
                                          .foreign = foreign,
                                          .is_edge = is_edge,
                                          .servers = share,
                                          .wake = wake,
                                          .ctx = jetstream,
                                          .home_count = jetstream->options.shard_count };
    enum rb_err err = rb_js_feed_create(&options, &jetstream->feed);
    rb_jetstream_set_tags(jetstream, config->lists);
    return err;
}

/* ---- monitoring ---- */

static void add_member(struct rb_jetstream_meta *meta, const struct rb_js_server *server,
                       uint64_t now_ns)
{
    struct rb_jetstream_member *member = &meta->others[meta->other_count++];
    memcpy(member->name, server->name, sizeof(member->name));
    member->current = server->current;
    member->online = server->online;
    member->lag = server->lag;
    member->silent_ns =
        server->heard_ns == 0 || server->heard_ns > now_ns ? 0 : now_ns - server->heard_ns;
}

static void view_leads(const struct rb_jetstream *jetstream, const struct rb_js_server *servers,
                       uint32_t count, struct rb_jetstream_meta *meta)
{
    static const char *const reasons[] = { "forced", "leaving", "request", "count", "load" };
    _Static_assert(RB_JETSTREAM_LEAD_REASONS == RB_JS_LEAD_REASONS, "each reason has a name");
    for (uint32_t i = 0; i < RB_JS_LEAD_REASONS; i++) {
        meta->lead_moves[i] =
            (struct rb_jetstream_lead_moves){ reasons[i], jetstream->shared.lead_moves[i] };
    }
    uint64_t replicas = 0, near = 0;
    for (uint32_t i = 0; i < count; i++) {
        if (servers[i].online && strcmp(servers[i].cluster, servers[0].cluster) == 0) {
            replicas += servers[i].replicas;
            near++;
        }
    }
    if (near > 0 && servers[0].balances && servers[0].current && !servers[0].empties &&
        !servers[0].removed) {
        meta->mean_ha_assets = (uint32_t)(replicas / near);
    }
}

bool rb_jetstream_is_current(const struct rb_jetstream *jetstream)
{
    struct rb_js_meta_status status;
    struct rb_js_server self;
    if (jetstream->feed == NULL) {
        return true;
    }
    rb_js_feed_status(jetstream->feed, &status);
    return status.leader[0] != '\0' && rb_js_feed_servers(jetstream->feed, &self, 1) > 0 &&
           self.current;
}

static void view_version(const struct rb_js_meta_status *status, const struct rb_js_server *servers,
                         uint32_t count, struct rb_jetstream_meta *meta)
{
    meta->version = status->version;
    memcpy(meta->too_old.name, status->too_old, sizeof(meta->too_old.name));
    for (uint32_t i = 1; status->formed && status->version < RB_PROTOCOL_NEWEST && i < count; i++) {
        if (rb_js_server_holds_back(&servers[i]) && !servers[i].too_old &&
            meta->holder_count < RB_JETSTREAM_HOLDERS_MAX) {
            struct rb_jetstream_old_server *const old = &meta->holders[meta->holder_count++];
            memcpy(old->name, servers[i].name, sizeof(old->name));
            old->protocol = servers[i].online ? servers[i].protocol : 0;
        }
    }
}

void rb_jetstream_view_meta(const struct rb_jetstream *jetstream,
                            struct rb_jetstream_meta *ret_meta)
{
    const uint32_t max = RB_JS_SERVERS_MAX;
    struct rb_js_server *servers = jetstream->feed == NULL ? NULL : malloc(max * sizeof(*servers));
    if (servers == NULL) {
        return;
    }
    struct rb_js_meta_status status;
    struct rb_env env;
    rb_env_init_system(&env);
    rb_js_feed_status(jetstream->feed, &status);
    uint32_t count = rb_js_feed_servers(jetstream->feed, servers, max);
    ret_meta->cluster = jetstream->options.config->lists->cluster->name;
    ret_meta->leads = status.leads;
    memcpy(ret_meta->leader, status.leader, sizeof(ret_meta->leader));
    ret_meta->rescues = status.rescues;
    ret_meta->set_aside = status.set_aside;
    ret_meta->may_rescue = status.lacks_majority;
    (void)snprintf(ret_meta->lacking, sizeof(ret_meta->lacking), "%s", status.lacking);
    const struct rb_js_server *taking =
        rb_js_server_taking_over(&(struct rb_js_servers){ servers, count });
    if (taking != NULL) {
        memcpy(ret_meta->taking_over, taking->name, sizeof(ret_meta->taking_over));
    }
    view_version(&status, servers, count, ret_meta);
    view_leads(jetstream, servers, count, ret_meta);
    ret_meta->size = status.size;
    ret_meta->quorum = status.voters / 2 + 1;
    for (uint32_t i = 0; i < count; i++) {
        ret_meta->incomplete_groups += servers[i].online ? servers[i].incomplete : 0;
        if (i == 0) {
            ret_meta->current = servers[i].current;
            ret_meta->lag = servers[i].lag;
            ret_meta->ha_assets = servers[i].replicas;
        } else if (servers[i].member) {
            add_member(ret_meta, &servers[i], env.now_ns(env.ctx));
        }
    }
    free(servers);
}
