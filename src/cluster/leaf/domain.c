/* domain.c - keeps the JetStream of both sides of a leaf node connection apart, or lets it extend.
 *
 * 1. Requests without a domain never leave in their account, and the subjects of key-value and
 *    object stores do not cross. A hub takes the requests of a leaf node that sends them all the same.
 * 2. Between two system accounts with equal domains a nats-server of a cluster stretches one meta group
 *    over both sides, and the side that dials gives up its own. ringbus cannot be part of that group, so
 *    such a connection is refused. Single servers do not do that, and link.
 * 3. CONNECT does not say whether a nats-server has JetStream, and one without it does no harm. So
 *    a server with JetStream and no domain shows a domain that no other has, which keeps the
 *    nats-server's meta group as it is. It then asks, and refuses the connection if the answer is yes.
 * 4. Between ringbus servers such a link carries the tunnel (replication/replicator.h), and the edge
 *    joins its hub's meta group. Once it has, the subjects of streams cross the links whose bindings
 *    count (binding.c).
 */
#include "cluster/leaf/leaf_inside.h"

#include "base/duration.h"
#include "cluster/members/members.h"
#include "core/account/domain.h"
#include "core/deliver/extension.h"
#include "json/tree.h"

#define NO_DOMAIN RB_S("ringbus without a domain") /* a domain has no blanks */

struct rb_slice rb_leaf_shown_domain(const struct rb_core *core)
{
    const struct rb_info *own = &core->options.info;
    return own->jetstream && own->domain.len == 0 ? NO_DOMAIN : own->domain;
}

struct rb_slice rb_leaf_domain_of(const struct rb_info *info)
{
    return rb_slice_equal(info->domain, NO_DOMAIN) ? RB_S("") : info->domain;
}

/* Invariant 2. The side that dials is the one to change, and is named after itself. */
static void refuse(struct rb_leaf *leaf)
{
    const struct rb_link *link = &leaf->link;
    char text[RB_LINK_TEXT_MAX], value[64];
    struct rb_slice name = link->port->kind != NULL ? rb_slice_text(link->peer_cluster)
                                                    : rb_leafs_cluster(leaf->leafs, text);
    (void)snprintf(value, sizeof(value), "%.*s", RB_S_ARG(name));
    if (value[0] == '\0' || strpbrk(value, ".*>\"'") != NULL || rb_is_text(value, leaf->domain)) {
        (void)snprintf(value, sizeof(value), "%s",
                       rb_is_text("edge", leaf->domain) ? "leaf" : "edge");
    }
    leaf->pause_ns = 5 * RB_SECOND_NS;
    rb_leaf_refuse(
        leaf, RB_CLOSE_PROTOCOL,
        "set jetstream { domain: \"%s\" } on the leaf node: it shares the system account and the "
        "JetStream domain \"%.*s\" with its hub, and ringbus shares no JetStream with "
        "nats-server",
        value, RB_S_ARG(leaf->domain));
}

/* Invariant 4. */
static bool extends(const struct rb_leaf *leaf, const struct rb_account *account)
{
    const struct rb_core_settings *settings = account->core->settings;
    const struct rb_leaf_connect *connect = leaf->connect;
    const bool agreed = connect != NULL ? connect->extension == settings->extension
                                        : leaf->info->extension == settings->extension &&
                                              settings->offers_extension;
    const bool system = connect != NULL ? connect->ringbus_system : leaf->info->acc_is_sys;
    return agreed && settings->extension != 0 &&
           (rb_account_is_system(account)
                ? system
                : !system && (connect == NULL ||
                              rb_protocol_has(connect->ringbus_protocol, RB_FEATURE_RINGBUS)));
}

/* Invariants 2 and 3, for a link of the system account with equal domains. */
static bool harms(struct rb_leaf *leaf)
{
    const struct rb_core *core = leaf->link.conn.core;
    const struct rb_leaf_connect *connect = leaf->connect;
    if (connect == NULL) {
        return leaf->info->ringbus_version.len == 0 && leaf->info->jetstream &&
               leaf->info->acc_is_sys && core->settings->offers_extension;
    }
    /* A single server gives its own name as that of its cluster. */
    leaf->probes = !connect->ringbus && connect->cluster.len > 0 &&
                   !rb_slice_equal(connect->cluster, connect->login.name);
    return leaf->probes && (core->options.info.domain.len > 0 ||
                            rb_leaf_table_is_barred(leaf->leafs->table, connect->server_id));
}

/* Tells JetStream what a dialled link of the system account has found. */
static void note_hub(const struct rb_leaf *leaf)
{
    const bool shares = (leaf->keeps & RB_LEAF_EXTENDS) != 0;
    if (leaf->leafs->members != NULL) {
        rb_members_set_hub(leaf->leafs->members, shares ? RB_HUB_SHARES : RB_HUB_APART);
    }
}

bool rb_leaf_check_domain(struct rb_leaf *leaf, const struct rb_account *account)
{
    const struct rb_info *own = &account->core->options.info;
    const struct rb_leaf_connect *connect = leaf->connect;
    const bool equal = own->jetstream && rb_slice_equal(own->domain, leaf->domain);
    const bool system = rb_account_is_system(account), extended = extends(leaf, account);
    if (!system && rb_domain_is_open(account)) {
        return true;
    }
    leaf->keeps = RB_LEAF_KEEPS_API | (system ? RB_LEAF_KEEPS_CLUSTER : 0) |
                  (extended ? RB_LEAF_EXTENDS : 0) |
                  (!system && connect != NULL && own->jetstream ? RB_LEAF_TAKES_API : 0);
    if (own->domain.len > 0) {
        bool both = equal && (connect != NULL ? connect->jetstream : leaf->info->jetstream);
        leaf->keeps |= RB_LEAF_KEEPS_DOMAIN | (both ? RB_LEAF_REFUSES_DOMAIN : 0);
        if (both && !system && !extended) {
            rb_conn_log(
                &leaf->link.conn, RB_LOG_WRN,
                "Both sides have the JetStream domain \"%.*s\", so neither can reach the other's "
                "streams: give the leaf node a domain of its own",
                RB_S_ARG(own->domain));
        }
    }
    if (system && equal && harms(leaf)) {
        refuse(leaf);
        return false;
    }
    if (system && extended) {
        rb_conn_log(
            &leaf->link.conn, RB_LOG_INF,
            "Extending JetStream domain \"%.*s\" as System Account connected from server %s",
            RB_S_ARG(own->domain), leaf->link.peer_name);
    }
    if (system && connect == NULL) {
        note_hub(leaf);
    }
    return true;
}

/* Invariant 3. The answer comes on the subject for loops, in which the other side knows interest. */
void rb_leaf_probe(struct rb_leaf *leaf)
{
    char line[2 * RB_LINK_TEXT_MAX];
    if (leaf->probes) {
        (void)snprintf(line, sizeof(line), "LMSG $SYS.REQ.SERVER.%s.STATSZ %.*s 0\r\n\r\n",
                       leaf->link.peer_id, RB_S_ARG(rb_leaf_loop_subject(leaf)));
        rb_link_write(&leaf->link, rb_slice_text(line));
    }
}

bool rb_leaf_take_probe(struct rb_leaf *leaf, const struct rb_route_op *op)
{
    if (!rb_slice_equal(op->subject, rb_leaf_loop_subject(leaf))) {
        return false;
    }
    json_t *root = rb_json_load(
        rb_slice_of(op->payload.ptr + op->header_len, op->payload.len - op->header_len));
    leaf->probes = false;
    if (json_is_true(json_object_get(json_object_get(root, "server"), "jetstream"))) {
        rb_leaf_table_bar(leaf->leafs->table, rb_slice_text(leaf->link.peer_id));
        refuse(leaf);
    }
    json_decref(root);
    return true;
}

static bool is_own_domain(const struct rb_leaf *leaf, struct rb_slice subject)
{
    struct rb_slice domain = leaf->link.conn.core->options.info.domain;
    size_t at = strlen("$JS.");
    return subject.len > at + domain.len && memcmp(subject.ptr + at, domain.ptr, domain.len) == 0 &&
           rb_slice_starts(
               rb_slice_of(subject.ptr + at + domain.len, subject.len - at - domain.len),
               RB_S(".API."));
}

static bool is_of_stream(struct rb_slice subject)
{
    return rb_slice_starts(subject, RB_S("$KV.")) || rb_slice_starts(subject, RB_S("$OBJ.")) ||
           rb_extension_is_direct(subject);
}

bool rb_leaf_keeps(const struct rb_leaf *leaf, struct rb_slice subject, bool out)
{
    const bool system = (leaf->keeps & RB_LEAF_KEEPS_CLUSTER) != 0;
    if (leaf->keeps == 0 ||
        ((leaf->keeps & RB_LEAF_EXTENDS) != 0 &&
         (system ? rb_slice_starts(subject, RB_S(RB_TUNNEL_PREFIX)) : is_of_stream(subject)))) {
        return false;
    }
    if (rb_slice_starts(subject, RB_S("$JS.API."))) {
        return out || (leaf->keeps & RB_LEAF_TAKES_API) == 0;
    }
    if (rb_slice_starts(subject, RB_S("$JS."))) {
        return (leaf->keeps & (out ? RB_LEAF_KEEPS_DOMAIN : RB_LEAF_REFUSES_DOMAIN)) != 0 &&
               is_own_domain(leaf, subject);
    }
    return is_of_stream(subject) || (system && (rb_slice_starts(subject, RB_S("$JSC.")) ||
                                                rb_slice_starts(subject, RB_S("$NRG."))));
}

bool rb_leaf_holds_back(struct rb_leaf *leaf, struct rb_slice subject)
{
    if ((leaf->keeps & RB_LEAF_EXTENDS) == 0 || !leaf->link.dialled || subject.ptr[0] != '$') {
        return false;
    }
    const struct rb_core *const core = leaf->link.conn.core;
    const struct rb_members *const members = leaf->leafs->members;
    const bool joined =
        core->bindings.hub_names &&
        (members == NULL || !core->options.info.jetstream || rb_members_is_joined(members));
    rb_leaf_review_binding(leaf);
    if (joined && leaf->shares_jetstream) {
        return false;
    }
    return is_of_stream(subject) ||
           (rb_slice_starts(subject, RB_S(RB_TUNNEL_PREFIX)) &&
            (!leaf->shares_jetstream || memmem(subject.ptr, subject.len, ".API.", 5) != NULL));
}
