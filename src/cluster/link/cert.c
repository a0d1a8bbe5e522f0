/* cert.c - servers that are identified by the names in their certificates.
 *
 * Names count as in nats-server: e-mail addresses, DNS names, URIs and the subject's text can be the
 * cluster's user; a DNS name can be the host of a configured route.
 *
 * A reload may refuse the certificate of a link's handshake. The link stays if its peer has shown a
 * renewed one since (tls/renewal.c) that the new options accept.
 */
#include "auth/tlsmap.h"
#include "cluster/link/link.h"
#include "core/client/identity.h"
#include "core/conn/codec.h"
#include "tls/trust.h"

static bool has_user(const struct rb_link_options *options, const struct rb_slice *names,
                     uint32_t count)
{
    for (uint32_t i = 0; options->tls_map && i < count; i++) {
        if (names[i].len > 0 && rb_is_text(options->user, names[i])) {
            return true;
        }
    }
    return false;
}

/* "*" as the first label stands for one label. */
static bool is_host(struct rb_slice name, const char *host)
{
    if (rb_slice_equal(name, RB_S("*")) || rb_slice_starts(name, RB_S("*."))) {
        name = rb_slice_of(name.ptr + 1, name.len - 1);
        host += strcspn(host, ".");
    }
    return rb_slice_equal_fold(name, rb_slice_text(host));
}

static bool has_url(const struct rb_link_options *options, const struct rb_tls_peer *peer)
{
    for (uint32_t i = 0; options->tls_known_urls && i < peer->dns_count; i++) {
        for (uint32_t j = 0; j < options->url_count; j++) {
            if (is_host(peer->dns_names[i], options->urls[j].host)) {
                return true;
            }
        }
    }
    return false;
}

bool rb_link_is_certified(const struct rb_link *link)
{
    const struct rb_link_options current = rb_link_options(link), *options = &current;
    const struct rb_tls_peer *peer = rb_codec_peer(link->conn.client.codec);
    if (peer == NULL || peer->cert_count == 0) {
        return false;
    }
    if (has_user(options, peer->emails, peer->email_count) ||
        has_user(options, peer->dns_names, peer->dns_count) || has_url(options, peer) ||
        has_user(options, peer->uris, peer->uri_count)) {
        return true;
    }
    struct rb_tlsmap_subject subject;
    return rb_tlsmap_subject(peer->certs[0].der, &subject) &&
           (has_user(options, &subject.with_domain, 1) || has_user(options, &subject.text, 1));
}

static bool are_equal(const struct rb_slice *a, uint32_t a_count, const struct rb_slice *b,
                      uint32_t b_count)
{
    bool equal = a_count == b_count;
    for (uint32_t i = 0; equal && i < a_count; i++) {
        equal = rb_slice_equal(a[i], b[i]);
    }
    return equal;
}

static bool has_same_names(const struct rb_tls_peer *a, const struct rb_tls_peer *b)
{
    return rb_slice_equal(a->certs[0].subject, b->certs[0].subject) &&
           are_equal(a->emails, a->email_count, b->emails, b->email_count) &&
           are_equal(a->dns_names, a->dns_count, b->dns_names, b->dns_count) &&
           are_equal(a->uris, a->uri_count, b->uris, b->uri_count);
}

/* A leaf node's user may have been chosen by any name, also by an auth callout. */
static bool takes_renewal(struct rb_link *link, const struct rb_tls_context *tls)
{
    struct rb_conn *const conn = &link->conn;
    const struct rb_link_options options = rb_link_options(link);
    struct rb_tls_peer *const former = rb_codec_take_renewal(conn, tls);
    if (former == NULL) {
        return false;
    }
    const bool is_user =
        (conn->client.type & RB_TYPE_LEAF) != 0 && conn->client.identity_kind != RB_IDENTITY_NONE;
    const bool fits =
        link->dialled ||
        (is_user ? has_same_names(former, rb_codec_peer(conn->client.codec))
                 : !(options.tls_map || options.tls_known_urls) || rb_link_is_certified(link));
    rb_tls_peer_free(former);
    return fits;
}

bool rb_link_check_certificate(struct rb_link *link)
{
    struct rb_conn *conn = &link->conn;
    const struct rb_link_options options = rb_link_options(link);
    struct rb_tls_context *tls = link->dialled ? options.tls_dial
                                 : conn->client.type == RB_TYPE_LEAFNODE_WS
                                     ? conn->core->settings->ws_tls
                                     : options.tls_accept;
    /* A leaf node has a context for each remote, in case that one asks for TLS. */
    const bool plain_remote = link->dialled && (conn->client.type & RB_TYPE_LEAF) != 0 &&
                              !rb_codec_is_tls(conn->client.codec);
    const bool pinned = rb_conn_is_pinned(conn, tls);
    if (plain_remote || (pinned && rb_tls_trusts(tls, rb_codec_peer(conn->client.codec), true)) ||
        takes_renewal(link, tls)) {
        rb_codec_show_renewal(conn, tls);
        return true;
    }
    rb_conn_log(conn, RB_LOG_ERR, "certificate not %s", pinned ? "trusted" : "pinned");
    rb_conn_want_end(conn, RB_CLOSE_TLS, true);
    return false;
}

struct rb_slice rb_link_certified_name(const struct rb_link *link)
{
    const struct rb_tls_peer *peer = rb_codec_peer(link->conn.client.codec);
    for (uint32_t i = 0; peer != NULL && i < peer->dns_count; i++) {
        struct rb_slice name = peer->dns_names[i];
        if (name.len > 0 && name.len < RB_LINK_TEXT_MAX && name.ptr[0] != '*') {
            return name;
        }
    }
    return RB_S("");
}
