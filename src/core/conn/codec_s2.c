/* codec_s2.c - compressed routes: each direction is one S2 stream, inside TLS if there is TLS.
 *
 * Both directions begin in the middle of a connection. Output written before stays uncompressed,
 * also if it is being sent just then; the input that follows is compressed (docs/internals/cluster.md).
 */
#include "core/conn/codec_inside.h"

#include "ringbus/check.h"

#define FEED_BYTES 65536

/* Gives a plain connection a codec. For the codec, the output so far is on the wire already. */
static bool add_link(struct rb_conn *conn)
{
    struct rb_codec *codec = rb_alloc(conn->core->budget, sizeof(*codec));
    if (codec == NULL) {
        return false;
    }
    codec->state = RB_LINK_OPEN;
    codec->wire_head = conn->seg_head;
    codec->wire_tail = conn->seg_tail;
    codec->wire_bytes = conn->pending_bytes;
    conn->seg_head = conn->seg_tail = NULL;
    conn->pending_bytes = 0;
    conn->codec = codec;
    return true;
}

bool rb_codec_compress(struct rb_conn *conn, enum rb_s2_level level)
{
    struct rb_core *core = conn->core;
    if (core->packer == NULL && rb_s2_packer_create(core->budget, &core->packer) != RB_OK) {
        return false;
    }
    if (conn->codec == NULL) {
        if (!add_link(conn)) {
            return false;
        }
    } else {
        rb_codec_encode_all(conn);
    }
    struct rb_codec *codec = conn->codec;
    rb_assert(codec->s2 == NULL && codec->state == RB_LINK_OPEN);
    codec->s2 = rb_alloc(core->budget, sizeof(*codec->s2));
    if (codec->s2 == NULL) {
        return false;
    }
    rb_s2_reader_init(&codec->s2->reader, core->budget);
    codec->s2->level = level;
    return true;
}

void rb_codec_set_level(struct rb_conn *conn, enum rb_s2_level level)
{
    conn->codec->s2->level = level;
}

bool rb_codec_is_compressed(const struct rb_codec *codec)
{
    return codec != NULL && codec->s2 != NULL;
}

void rb_codec_unpack(struct rb_conn *conn, struct rb_slice bytes)
{
    struct rb_s2_reader *reader = &conn->codec->s2->reader;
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
    struct rb_codec *codec = conn->codec;
    if (codec->s2 != NULL) {
        rb_s2_reader_deinit(&codec->s2->reader);
        rb_free(conn->core->budget, codec->s2, sizeof(*codec->s2));
        codec->s2 = NULL;
    }
}
