/* compress.c - negotiates the compression of a link: by the wishes of both sides, or by its round
 * trip time.
 *
 *   dialled                              dialling
 *   INFO: its wish ----------------->    compares it with its own; if one side asks for compression
 *                                        and the other is not against it:
 *        <---------------------------    INFO: the mode chosen. From here on both write and read S2
 *   INFO (compressed) -------------->    both continue as on a plain link
 *
 * A WebSocket that deflates its messages gets no S2.
 */
#include "cluster/link/link.h"
#include "core/conn/codec.h"

static const char *const names[] = {
    [RB_COMPRESSION_OFF] = "off",      [RB_COMPRESSION_ACCEPT] = "accept",
    [RB_COMPRESSION_AUTO] = "s2_auto", [RB_COMPRESSION_UNCOMPRESSED] = "s2_uncompressed",
    [RB_COMPRESSION_FAST] = "s2_fast", [RB_COMPRESSION_BETTER] = "s2_better",
    [RB_COMPRESSION_BEST] = "s2_best", [RB_COMPRESSION_NOT_SUPPORTED] = "not supported",
};

/* False: an unknown word. */
static bool read_mode(struct rb_slice text, enum rb_compression *ret_mode)
{
    if (text.len == 0) { /* an old server */
        *ret_mode = RB_COMPRESSION_NOT_SUPPORTED;
        return true;
    }
    for (uint32_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        if (rb_slice_equal(rb_slice_text(names[i]), text)) {
            *ret_mode = (enum rb_compression)i;
            return true;
        }
    }
    return false;
}

static bool is_s2(enum rb_compression mode)
{
    return mode >= RB_COMPRESSION_AUTO && mode <= RB_COMPRESSION_BEST;
}

static enum rb_compression choose(enum rb_compression own, enum rb_compression theirs)
{
    if (is_s2(own) && (is_s2(theirs) || theirs == RB_COMPRESSION_ACCEPT)) {
        return own;
    }
    if (own == RB_COMPRESSION_ACCEPT && is_s2(theirs)) {
        return theirs == RB_COMPRESSION_AUTO ? RB_COMPRESSION_FAST : theirs;
    }
    bool able = own != RB_COMPRESSION_NOT_SUPPORTED &&
                (own == RB_COMPRESSION_OFF || theirs != RB_COMPRESSION_NOT_SUPPORTED);
    return able ? RB_COMPRESSION_OFF : RB_COMPRESSION_NOT_SUPPORTED;
}

static enum rb_s2_level level_of(const struct rb_link *link, enum rb_compression mode)
{
    if (mode != RB_COMPRESSION_AUTO) {
        return (enum rb_s2_level)(mode - RB_COMPRESSION_UNCOMPRESSED);
    }
    uint32_t level = RB_S2_UNCOMPRESSED;
    while (level < RB_S2_BEST &&
           link->conn.client.rtt_ns > rb_link_options(link).rtt_thresholds_ns[level]) {
        level++;
    }
    return (enum rb_s2_level)level;
}

struct rb_slice rb_link_compression_offered(const struct rb_link *link)
{
    bool settled = link->compression != RB_COMPRESSION_ACCEPT; /* "off" is an answer, too */
    return rb_slice_text(names[settled ? link->compression : rb_link_options(link).compression]);
}

struct rb_slice rb_link_compression_used(const struct rb_link *link)
{
    enum rb_compression mode = link->compression;
    if (mode == RB_COMPRESSION_AUTO) {
        mode = (enum rb_compression)(RB_COMPRESSION_UNCOMPRESSED + level_of(link, mode));
    }
    return rb_slice_text(names[mode]);
}

bool rb_link_negotiate(struct rb_link *link, struct rb_slice mode, struct rb_slice *input)
{
    struct rb_conn *conn = &link->conn;
    enum rb_compression theirs;
    if (rb_codec_is_compressed(conn->client.codec)) {
        return true;
    }
    if (rb_codec_is_deflated(conn->client.codec)) {
        link->compression = RB_COMPRESSION_OFF;
        return true;
    }
    if (!read_mode(mode, &theirs)) {
        rb_link_fail(link, RB_CLOSE_PROTOCOL, "unsupported %s compression mode \"%.*s\"",
                     conn->client.type == RB_TYPE_ROUTE ? "route" : "leafnode",
                     (int)(mode.len < 64 ? mode.len : 64), (const char *)mode.ptr);
        return false;
    }
    link->compression = choose(rb_link_options(link).compression, theirs);
    if (!is_s2(link->compression)) {
        return true;
    }
    conn->client.rtt_ns = conn->core->now_ns - link->secured_ns;
    if (link->dialer != NULL) {
        link->port->send_info(link);
    }
    if (!rb_codec_compress(conn, level_of(link, link->compression))) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
        return false;
    }
    if (link->dialer == NULL && (conn->client.type & RB_TYPE_LEAF) != 0) {
        rb_codec_limit_blocks(conn);
    }
    if (link->dialer == NULL) {
        link->port->send_info(link);
    }
    rb_codec_unpack(conn, *input);
    input->len = 0;
    return false;
}

bool rb_link_recompress(struct rb_link *link)
{
    enum rb_compression mode = rb_link_options(link).compression;
    if (mode == link->compression || link->compression == RB_COMPRESSION_NOT_SUPPORTED ||
        rb_codec_is_deflated(link->conn.client.codec)) {
        return true;
    }
    if (!is_s2(mode) || !is_s2(link->compression)) {
        return false;
    }
    link->compression = mode;
    rb_codec_set_level(&link->conn, level_of(link, mode));
    return true;
}

void rb_link_pong(struct rb_link *link)
{
    link->conn.client.pings_out = 0;
    link->conn.client.rtt_ns = link->conn.core->now_ns - link->conn.client.ping_sent_ns;
    if (link->compression == RB_COMPRESSION_AUTO &&
        rb_codec_is_compressed(link->conn.client.codec)) {
        rb_codec_set_level(&link->conn, level_of(link, RB_COMPRESSION_AUTO));
    }
}
