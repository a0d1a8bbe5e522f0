/* codec_s2.c - compressed routes: each direction is one S2 stream, inside TLS if there is TLS.
 *
 * Both directions begin in the middle of a connection. Output written before stays uncompressed,
 * also if it is being sent just then; the input that follows is compressed (docs/internals/cluster.md).
 */
#include "core/conn/codec_inside.h"

#include "ringbus/check.h"

#define FEED_BYTES 65536

/* Gives a plain connection a link. For the link, the output so far is on the wire already. */
static bool add_link(struct rb_conn *conn)
{
    struct rb_codec *link = rb_alloc(conn->core->budget, sizeof(*link));
    if (link == NULL) {
        return false;
    }
    link->state = RB_LINK_OPEN;
    link->wire_head = conn->seg_head;
    link->wire_tail = conn->seg_tail;
    link->wire_bytes = conn->pending_bytes;
    conn->seg_head = conn->seg_tail = NULL;
    conn->pending_bytes = 0;
    conn->link = link;
    return true;
}

bool rb_codec_compress(struct rb_conn *conn, enum rb_s2_level level)
{
    struct rb_core *core = conn->core;
    if (core->packer == NULL && rb_s2_packer_create(core->budget, &core->packer) != RB_OK) {
        return false;
    }
    if (conn->link == NULL) {
        if (!add_link(conn)) {
            return false;
        }
    } else {
        rb_codec_encode_all(conn);
    }
    struct rb_codec *link = conn->link;
    rb_assert(link->s2 == NULL && link->state == RB_LINK_OPEN);
    link->s2 = rb_alloc(core->budget, sizeof(*link->s2));
    if (link->s2 == NULL) {
        return false;
    }
    rb_s2_reader_init(&link->s2->reader, core->budget);
    link->s2->level = level;
    return true;
}

void rb_codec_set_level(struct rb_conn *conn, enum rb_s2_level level)
{
    conn->link->s2->level = level;
}

bool rb_codec_is_compressed(const struct rb_codec *link)
{
    return link != NULL && link->s2 != NULL;
}

void rb_codec_unpack(struct rb_conn *conn, struct rb_slice bytes)
{
    struct rb_s2_reader *reader = &conn->link->s2->reader;
    while (bytes.len > 0 && rb_conn_open(conn)) {
        size_t len = bytes.len < FEED_BYTES ? bytes.len : FEED_BYTES;
        enum rb_s2_next next = RB_S2_BLOCK;
        struct rb_slice block;
        if (rb_s2_feed(reader, rb_slice_of(bytes.ptr, len)) != RB_OK) {
            rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
            return;
        }
        bytes = rb_slice_of(bytes.ptr + len, bytes.len - len);
        while (rb_conn_open(conn) && (next = rb_s2_read(reader, &block)) == RB_S2_BLOCK) {
            rb_conn_receive(conn, block);
        }
        if (next == RB_S2_BAD) {
            rb_conn_log(conn, RB_LOG_ERR, "compressed input: %s", reader->why);
            rb_conn_want_end(conn, RB_CLOSE_READ, true);
        }
    }
}

void rb_codec_free_s2(struct rb_conn *conn)
{
    struct rb_codec *link = conn->link;
    if (link->s2 != NULL) {
        rb_s2_reader_deinit(&link->s2->reader);
        rb_free(conn->core->budget, link->s2, sizeof(*link->s2));
        link->s2 = NULL;
    }
}
