/* codec_s2.c - compressed links: each direction is one S2 stream, inside TLS if there is TLS.
 *
 * Both directions begin in the middle of a connection. Output written before stays uncompressed,
 * also if it is being sent just then; the input that follows is compressed (docs/internals/cluster.md).
 *
 * While the connection holds input, the rest waits compressed: a few bytes can stand for a block.
 */
#include "core/conn/codec_inside.h"

#include "core/conn/buffers.h"
#include "core/conn/state.h"
#include "core/gates.h"
#include "ringbus/check.h"

#define SCRATCH_BYTES 32768
#define UNKNOWN_BLOCK_MAX RB_S2_WRITE_MAX

bool rb_codec_compress(struct rb_conn *conn, enum rb_s2_level level)
{
    struct rb_core *core = conn->core;
    if ((core->conn_room->packer == NULL &&
         rb_s2_packer_create(core->budget, &core->conn_room->packer) != RB_OK) ||
        !rb_codec_settle(conn)) {
        return false;
    }
    struct rb_codec *codec = conn->client.codec;
    rb_assert(codec->s2 == NULL && codec->state == RB_LINK_OPEN);
    codec->s2 = rb_alloc(core->budget, sizeof(*codec->s2));
    if (codec->s2 == NULL) {
        return false;
    }
    rb_s2_reader_init(&codec->s2->reader, core->budget);
    codec->s2->reader.fallback = conn->client.vital ? &core->buffers.link_budget : NULL;
    codec->s2->level = level;
    return true;
}

void rb_codec_limit_blocks(struct rb_conn *conn)
{
    conn->client.codec->s2->reader.block_max = UNKNOWN_BLOCK_MAX;
}

void rb_codec_set_level(struct rb_conn *conn, enum rb_s2_level level)
{
    conn->client.codec->s2->level = level;
}

bool rb_codec_is_compressed(const struct rb_codec *codec)
{
    return codec != NULL && codec->s2 != NULL;
}

/* Passes a block on in pieces: back-pressure (gates.h) stops input only between pieces, and a nats-server sends blocks of
 * up to 1 MiB. */
static void pass_block(struct rb_conn *conn, struct rb_slice block)
{
    for (size_t at = 0; at < block.len && rb_conn_open(conn); at += RB_GATES_FREE_BYTES) {
        const size_t left = block.len - at;
        rb_codec_pass_on(
            conn,
            rb_slice_of(block.ptr + at, left < RB_GATES_FREE_BYTES ? left : RB_GATES_FREE_BYTES));
    }
}

void rb_codec_unpack(struct rb_conn *conn, struct rb_slice bytes)
{
    struct rb_s2_reader *reader = &conn->client.codec->s2->reader;
    struct rb_buf *scratch = rb_buf_acquire(rb_buffers_pool(conn), SCRATCH_BYTES);
    if (scratch == NULL) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
        return;
    }
    enum rb_s2_next next = RB_S2_BLOCK;
    while (next == RB_S2_BLOCK && conn->held_head == NULL && rb_conn_open(conn)) {
        struct rb_slice block;
        if (conn->client.connected) {
            reader->block_max = RB_S2_BLOCK_MAX;
        }
        next = rb_s2_take(reader, &bytes, scratch->data, scratch->cap, &block);
        if (next == RB_S2_BLOCK) {
            pass_block(conn, block);
        } else if (next == RB_S2_BAD) {
            rb_conn_log(conn, RB_LOG_ERR, "compressed input: %s", reader->why);
            rb_conn_want_end(conn, RB_CLOSE_READ, true);
        }
    }
    rb_buf_release(scratch);
    if (bytes.len > 0 && rb_conn_open(conn) && rb_s2_keep(reader, bytes) != RB_OK) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
    }
}

void rb_codec_free_s2(struct rb_conn *conn)
{
    struct rb_codec *codec = conn->client.codec;
    if (codec->s2 != NULL) {
        rb_s2_reader_deinit(&codec->s2->reader);
        rb_free(conn->core->budget, codec->s2, sizeof(*codec->s2));
        codec->s2 = NULL;
    }
}
