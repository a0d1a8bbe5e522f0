/* jetstream.c - keeps the JetStream of each cluster apart from those of the others.
 *
 * 1. Subjects without a domain ("$JS.API.", "$KV.", "$OBJ."), and those with the cluster's own, do
 *    not pass from a cluster with JetStream to another one.
 * 2. From a cluster without JetStream they pass if only one cluster would answer.
 * 3. The sender sees to that. A nats-server does not, so the receiver does. Its INFO does not say
 *    whether it has JetStream, but its subscriptions for consensus do.
 */
#include "cluster/gateway/gateway_inside.h"

bool rb_gateways_have_jetstream(const struct rb_gateways *gateways)
{
    return gateways->core->options.info.jetstream || gateways->peer_jetstream;
}

/* What the other cluster has */

void rb_gateway_note_jetstream(struct rb_gateway *gateway, const struct rb_route_info *info)
{
    const struct rb_info *own = &gateway->link.conn.core->options.info;
    struct rb_gateway_outbound *about = &gateway->about;
    if (!info->jetstream || about->jetstream) {
        return;
    }
    about->jetstream = true;
    rb_copy_text(about->domain, info->domain);
    rb_gateway_publish(gateway);
    if (own->jetstream && rb_slice_equal(own->domain, info->domain)) {
        rb_conn_log(
            &gateway->link.conn, RB_LOG_ERR,
            "JetStream is not shared with cluster \"%s\", though both have the domain \"%.*s\": "
            "each serves only its own clients. Set a different jetstream.domain in each cluster "
            "(docs/gateways.md)",
            gateway->link.peer_cluster, RB_S_ARG(own->domain));
    }
}

void rb_gateway_note_subject(struct rb_gateway *gateway, struct rb_slice subject)
{
    struct rb_gateway_outbound *about = &gateway->about;
    if (about->ringbus || about->jetstream || !rb_slice_starts(subject, RB_S("$NRG.V."))) {
        return;
    }
    about->jetstream = true;
    rb_gateway_publish(gateway);
    if (gateway->link.conn.core->options.info.jetstream) {
        rb_conn_log(
            &gateway->link.conn, RB_LOG_ERR,
            "JetStream is not shared with cluster \"%s\": \"%s\" is a nats-server with JetStream. "
            "To move streams, mirror them over a leaf node, or use backup and restore "
            "(docs/gateways.md)",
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

uint64_t rb_gateways_barred(struct rb_gateways *gateways, struct rb_slice subject)
{
    struct rb_core *core = gateways->core;
    struct rb_slice domain;
    if (!read_domain(subject, &domain)) {
        return 0;
    }
    if (rb_gateways_have_jetstream(gateways) &&
        (domain.len == 0 || rb_slice_equal(domain, core->options.info.domain))) {
        return gateways->jetstreams;
    }
    uint32_t answering = 0;
    for (uint64_t rest = gateways->jetstreams; rest != 0; rest &= rest - 1) {
        const struct rb_gateway_outbound *about =
            &gateways->slots[__builtin_ctzll(rest)].about.outbound;
        answering += about->ringbus && (domain.len == 0 || rb_is_text(about->domain, domain));
    }
    uint64_t skipped;
    if (answering > 1 && rb_log_limit_pass(&gateways->jetstream_limit, core->now_ns, &skipped)) {
        rb_log_err(
            core->log,
            "A JetStream request is not passed on, since %u clusters would answer it: give each "
            "its own jetstream.domain, and let the client name one (docs/gateways.md)",
            answering);
    }
    return answering > 1 ? gateways->jetstreams : 0;
}

bool rb_gateway_may_enter(const struct rb_gateway *gateway, struct rb_slice subject)
{
    const struct rb_gateway_outbound *about = &rb_gateway_slot(gateway)->about.outbound;
    struct rb_slice domain;
    return (about->settled && !about->jetstream) ||
           !rb_gateways_have_jetstream(gateway->gateways) || !read_domain(subject, &domain) ||
           domain.len > 0;
}
