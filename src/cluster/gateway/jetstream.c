/* jetstream.c - which clusters have one JetStream, and keeps the requests of the others apart.
 *
 * 1. Clusters of ringbus with equal domains tell each other their servers, which then form one meta
 *    group over replication links. A cluster counts as `shared` while that group has a server there.
 * 2. Subjects without a domain ("$JS.API.", "$KV.", "$OBJ."), and those with the own one, do not pass
 *    to a cluster with another JetStream.
 * 3. From a cluster without JetStream they pass if only one JetStream would answer.
 * 4. The sender sees to that. A nats-server does not, so the receiver does. Its INFO does not say
 *    whether it has JetStream, but its subscriptions for consensus do.
 */
#include "cluster/gateway/gateway_inside.h"

/* This cluster */

static bool has_jetstream(const struct rb_gateways *gateways)
{
    return gateways->core->options.info.jetstream || gateways->peer_jetstream;
}

static struct rb_slice own_domain(const struct rb_gateways *gateways)
{
    const struct rb_info *info = &gateways->core->options.info;
    return info->jetstream ? info->domain : rb_slice_text(gateways->peer_domain);
}

uint64_t rb_gateways_describe_jetstream(const struct rb_gateways *gateways,
                                        struct rb_roster *roster, struct rb_info *info)
{
    bool replicates = gateways->replicator != NULL && gateways->replicator->used;
    size_t len = 0;
    info->jetstream = has_jetstream(gateways);
    info->domain = own_domain(gateways);
    info->lanes = replicates ? RB_FRAME_VERSION : 0;
    if (roster != NULL && gateways->members != NULL) {
        len = rb_members_roster(gateways->members,
                                replicates ? gateways->core->options.shard_count : 0,
                                info->gateway_url, roster);
        info->roster.items = roster->items;
        info->roster.count = roster->count;
    }
    return info->jetstream + (len == 0 ? 0 : rb_slice_hash(rb_slice_of(roster->text, len)));
}

/* Other clusters */

bool rb_gateways_knows(void *ctx, struct rb_slice name)
{
    const struct rb_gateways *gateways = ctx;
    bool found = false;
    for (uint32_t i = 0; i < RB_GATEWAYS_MAX && !found; i++) {
        found = rb_is_text(gateways->slots[i].about.name, name);
    }
    return found;
}

bool rb_gateways_is_apart(const struct rb_gateways *gateways, const struct rb_gateway_about *about)
{
    const struct rb_gateway_outbound *theirs = &about->outbound;
    /* A server without JetStream does not see the meta group of its peers. */
    bool shared = gateways->core->options.info.jetstream
                      ? about->shared
                      : gateways->peer_jetstream && theirs->clustered &&
                            rb_is_text(theirs->domain, own_domain(gateways));
    return theirs->jetstream && !shared;
}

void rb_gateway_note_jetstream(struct rb_gateway *gateway, const struct rb_info *info)
{
    const struct rb_gateways *gateways = gateway->gateways;
    const struct rb_info *own = &gateways->core->options.info;
    struct rb_gateway_outbound *about = &gateway->about;
    bool same = own->jetstream && info->jetstream && rb_slice_equal(own->domain, info->domain);
    if (about->ringbus) {
        about->jetstream = info->jetstream;
        about->clustered = info->roster.count > 0;
        rb_copy_text(about->domain, info->domain);
    }
    if (gateway->state != RB_GATEWAY_ESTABLISHED) {
        return; /* its servers are listed only after the login */
    }
    if (gateways->members != NULL) {
        rb_members_set_distant(gateways->members, gateway->ref.number, info->roster.items,
                               same ? info->roster.count : 0, gateway->link.dialer->tls_host);
    }
    if (same && !about->settled && (!about->clustered || gateways->members == NULL)) {
        rb_conn_log(
            &gateway->link.conn, RB_LOG_ERR,
            "JetStream is not shared with cluster \"%s\": each serves only its own clients. To "
            "share it, "
            "give every server a cluster block; else set a different jetstream.domain on each side",
            gateway->link.peer_cluster);
    }
    about->settled |= about->ringbus;
    rb_gateway_publish(gateway);
}

void rb_gateway_note_subject(struct rb_gateway *gateway, struct rb_slice subject)
{
    const struct rb_info *own = &gateway->link.conn.core->options.info;
    struct rb_gateway_outbound *about = &gateway->about;
    if (about->ringbus || about->jetstream || !rb_slice_starts(subject, RB_S("$NRG.V."))) {
        return;
    }
    about->jetstream = true;
    rb_gateway_publish(gateway);
    if (own->jetstream && own->domain.len == 0) {
        rb_conn_log(
            &gateway->link.conn, RB_LOG_ERR,
            "JetStream is not shared with cluster \"%s\": \"%s\" is a nats-server with JetStream. "
            "Set jetstream.domain in this cluster (docs/gateways.md)",
            gateway->link.peer_cluster, gateway->link.peer_name);
    }
}

/* Messages */

/* True for a subject that is addressed to a JetStream. *ret_domain is empty if it names none. */
static bool read_domain(struct rb_slice subject, struct rb_slice *ret_domain)
{
    const struct rb_slice prefix = RB_S("$JS.");
    *ret_domain = RB_S("");
    if (rb_slice_starts(subject, RB_S("$JS.API.")) || rb_slice_starts(subject, RB_S("$KV.")) ||
        rb_slice_starts(subject, RB_S("$OBJ."))) {
        return true;
    }
    if (!rb_slice_starts(subject, prefix)) {
        return false;
    }
    size_t end = prefix.len;
    while (end < subject.len && subject.ptr[end] != '.') {
        end++;
    }
    *ret_domain = rb_slice_of(subject.ptr + prefix.len, end - prefix.len);
    return rb_slice_starts(rb_slice_of(subject.ptr + end, subject.len - end), RB_S(".API."));
}

/* True if more than one JetStream behind the gateways would answer a request. */
static bool is_ambiguous(const struct rb_gateways *gateways, struct rb_slice domain)
{
    const struct rb_gateway_outbound *first = NULL;
    for (uint64_t rest = gateways->apart; rest != 0; rest &= rest - 1) {
        const struct rb_gateway_outbound *about =
            &gateways->slots[__builtin_ctzll(rest)].about.outbound;
        if (!about->ringbus || (domain.len > 0 && !rb_is_text(about->domain, domain))) {
            continue;
        }
        if (first != NULL &&
            !(first->clustered && about->clustered && strcmp(first->domain, about->domain) == 0)) {
            return true;
        }
        first = about;
    }
    return false;
}

static void log_ambiguous(struct rb_gateways *gateways)
{
    uint64_t skipped;
    if (rb_log_limit_pass(&gateways->jetstream_limit, gateways->core->now_ns, &skipped)) {
        rb_log_err(gateways->core->log,
                   "A JetStream request from a cluster without JetStream is dropped, since several "
                   "would answer it: "
                   "the client must name a jetstream.domain that only one has");
    }
}

uint64_t rb_gateways_barred(struct rb_gateways *gateways, struct rb_slice subject)
{
    struct rb_slice domain;
    if (!read_domain(subject, &domain)) {
        return 0;
    }
    if (has_jetstream(gateways) &&
        (domain.len == 0 || rb_slice_equal(domain, own_domain(gateways)))) {
        return gateways->apart;
    }
    if (!is_ambiguous(gateways, domain)) {
        return 0;
    }
    log_ambiguous(gateways);
    return gateways->apart;
}

bool rb_gateway_may_enter(const struct rb_gateway *gateway, struct rb_slice subject)
{
    const struct rb_gateway_outbound *about = &rb_gateway_slot(gateway)->about.outbound;
    struct rb_slice domain;
    if (subject.ptr[0] != '$' || !has_jetstream(gateway->gateways) ||
        !read_domain(subject, &domain) || domain.len > 0) {
        return true;
    }
    if (!about->settled || about->jetstream) {
        return false;
    }
    if (gateway->gateways->apart != 0) {
        log_ambiguous(gateway->gateways);
    }
    return gateway->gateways->apart == 0;
}
