/* compress.c - negotiates the compression of a route: by the wishes of both sides, or by its round
 * trip time.
 *
 *   dialled                              dialling
 *   INFO: its wish ----------------->    compares it with its own; if one side asks for compression
 *                                        and the other is not against it:
 *        <---------------------------    INFO: the mode chosen. From here on both write and read S2
 *   INFO (compressed) -------------->    both continue as on any route (greet.c)
 */
#include <stdio.h>

#include "cluster/route/route_inside.h"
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

static enum rb_s2_level level_of(const struct rb_route *route, enum rb_compression mode)
{
    const struct rb_cluster_options *options = rb_cluster_options(route->cluster);
    if (mode != RB_COMPRESSION_AUTO) {
        return (enum rb_s2_level)(mode - RB_COMPRESSION_UNCOMPRESSED);
    }
    uint32_t level = RB_S2_UNCOMPRESSED;
    while (level < RB_S2_BEST && route->conn.rtt_ns > options->rtt_thresholds_ns[level]) {
        level++;
    }
    return (enum rb_s2_level)level;
}

struct rb_slice rb_route_compression(const struct rb_route *route)
{
    const struct rb_cluster_options *options = rb_cluster_options(route->cluster);
    bool settled = route->compression != RB_COMPRESSION_ACCEPT; /* "off" is an answer, too */
    return rb_slice_text(names[settled ? route->compression : options->compression]);
}

struct rb_slice rb_route_compressed(const struct rb_route *route)
{
    enum rb_compression mode = route->compression;
    if (mode == RB_COMPRESSION_AUTO) {
        mode = (enum rb_compression)(RB_COMPRESSION_UNCOMPRESSED + level_of(route, mode));
    }
    return rb_slice_text(names[mode]);
}

enum rb_route_settled rb_route_settle_compression(struct rb_route *route,
                                                  const struct rb_route_info *info)
{
    struct rb_conn *conn = &route->conn;
    const struct rb_cluster_options *options = rb_cluster_options(route->cluster);
    enum rb_compression theirs;
    char text[128];
    if (rb_codec_is_compressed(conn->link)) {
        return RB_ROUTE_GOES_ON;
    }
    if (!read_mode(info->compression, &theirs)) {
        (void)snprintf(text, sizeof(text), "unsupported route compression mode \"%.*s\"",
                       (int)(info->compression.len < 64 ? info->compression.len : 64),
                       (const char *)info->compression.ptr);
        rb_conn_log(conn, RB_LOG_ERR, "%s", text);
        rb_route_refuse(route, text, RB_CLOSE_PROTOCOL);
        return RB_ROUTE_REFUSED;
    }
    route->compression = choose(options->compression, theirs);
    if (!is_s2(route->compression)) {
        return RB_ROUTE_GOES_ON;
    }
    conn->rtt_ns = conn->core->now_ns - route->greeted_ns;
    if (route->dialer != NULL) {
        rb_route_send_info(route);
    }
    if (!rb_codec_compress(conn, level_of(route, route->compression))) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
        return RB_ROUTE_REFUSED;
    }
    if (route->dialer == NULL) {
        rb_route_send_info(route);
    }
    route->switched = true;
    return RB_ROUTE_ASKS_AGAIN;
}

bool rb_route_recompress(struct rb_route *route)
{
    enum rb_compression mode = rb_cluster_options(route->cluster)->compression;
    if (mode == route->compression || route->compression == RB_COMPRESSION_NOT_SUPPORTED) {
        return true;
    }
    if (!is_s2(mode) || !is_s2(route->compression)) {
        return false;
    }
    route->compression = mode;
    rb_codec_set_level(&route->conn, level_of(route, mode));
    return true;
}

void rb_route_measured(struct rb_route *route)
{
    if (route->compression == RB_COMPRESSION_AUTO && rb_codec_is_compressed(route->conn.link)) {
        rb_codec_set_level(&route->conn, level_of(route, RB_COMPRESSION_AUTO));
    }
}
