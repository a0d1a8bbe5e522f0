/* tunnel.c - pieces of frames as messages of the system account (docs/internals/cluster.md).
 *
 *   checksum (8) | kind | channel | from home | to home | stamp (4) | from (8) | serial (8) |
 *   position (8) | offset (4) | length of the frame (4) | body
 *
 * 1. A server's subject has a hash of its id. Interest in it finds the way over any links, and no
 *    piece reaches a later start of the server, or a clone.
 * 2. The shard that reads a piece from its link acknowledges it, and passes it on to its home.
 * 3. No client may publish below "$NRG.". One of the system account can have an answer sent there,
 *    which has no valid checksum.
 */
#include "cluster/replication/replicator_inside.h"

#include <inttypes.h>

#include "base/duration.h"
#include "core/deliver/deliver.h"
#include "core/deliver/extension.h"

#define PIECE_CHECKSUM_BYTES 8u
#define HEAD_BYTES 48u
#define TICK_NS (RB_SECOND_NS / 4)

/* Subjects */

uint64_t rb_tunnel_address(struct rb_slice server_id)
{
    return rb_slice_hash(server_id) | 1;
}

static struct rb_slice subject_of(const struct rb_core *core, uint64_t address,
                                  char out[RB_EXTENSION_SUBJECT_MAX])
{
    if (address == 0) {
        return rb_extension_subject(core, "HELLO", out);
    }
    (void)snprintf(out, RB_EXTENSION_SUBJECT_MAX, RB_TUNNEL_PREFIX "%016" PRIx64, address);
    return rb_slice_text(out);
}

bool rb_tunnel_reaches(const struct rb_replicator *home, uint64_t address)
{
    char subject[RB_EXTENSION_SUBJECT_MAX];
    return home->tunnel.account != NULL &&
           rb_account_wanted(home->tunnel.account, subject_of(home->core, address, subject));
}

/* Bytes */

bool rb_tunnel_send(const struct rb_replicator *home, uint64_t address, struct rb_piece piece,
                    struct rb_slice body)
{
    uint8_t bytes[HEAD_BYTES + RB_PIECE_BYTES_MAX];
    char subject[RB_EXTENSION_SUBJECT_MAX];
    struct rb_writer out =
        rb_writer_over(bytes + PIECE_CHECKSUM_BYTES, sizeof(bytes) - PIECE_CHECKSUM_BYTES);
    rb_write_u8(&out, piece.kind);
    rb_write_u8(&out, piece.channel);
    rb_write_u8(&out, (uint8_t)home->core->options.shard_index);
    rb_write_u8(&out, piece.to_home);
    rb_write_u32(&out, piece.stamp_us);
    rb_write_u64(&out, home->tunnel.address);
    rb_write_u64(&out, piece.serial);
    rb_write_u64(&out, piece.position);
    rb_write_u32(&out, piece.offset);
    rb_write_u32(&out, piece.frame_len);
    rb_write_slice(&out, body);
    rb_assert(out.ok);
    const uint64_t checksum =
        rb_slice_hash(rb_slice_of(bytes + PIECE_CHECKSUM_BYTES, rb_writer_len(&out)));
    out = rb_writer_over(bytes, PIECE_CHECKSUM_BYTES);
    rb_write_u64(&out, checksum);
    return home->tunnel.account != NULL &&
           rb_account_request(home->tunnel.account, subject_of(home->core, address, subject),
                              RB_S(""), 0, rb_slice_of(bytes, HEAD_BYTES + body.len));
}

/* False: the bytes are no piece, or damaged. */
static bool read_piece(struct rb_slice bytes, struct rb_piece *ret_piece, struct rb_slice *ret_body)
{
    struct rb_reader in = rb_reader_over(bytes);
    const uint64_t checksum = rb_read_u64(&in);
    struct rb_piece piece = { .kind = rb_read_u8(&in) };
    piece.channel = rb_read_u8(&in);
    piece.from_home = rb_read_u8(&in);
    piece.to_home = rb_read_u8(&in);
    piece.stamp_us = rb_read_u32(&in);
    piece.from = rb_read_u64(&in);
    piece.serial = rb_read_u64(&in);
    piece.position = rb_read_u64(&in);
    piece.offset = rb_read_u32(&in);
    piece.frame_len = rb_read_u32(&in);
    if (!rb_reader_ok(&in) ||
        checksum != rb_slice_hash(rb_slice_of(bytes.ptr + PIECE_CHECKSUM_BYTES,
                                              bytes.len - PIECE_CHECKSUM_BYTES))) {
        return false;
    }
    *ret_piece = piece;
    *ret_body = rb_slice_of(bytes.ptr + HEAD_BYTES, bytes.len - HEAD_BYTES);
    return piece.kind != RB_PIECE_NONE && piece.channel < RB_CHANNEL_COUNT;
}

/* Messages that arrive */

/* Invariant 2. */
static void take_from(struct rb_replicator *home, struct rb_replication_peer *peer,
                      const struct rb_piece *piece, struct rb_slice body)
{
    const struct rb_frame_mark mark = {
        { peer->ref, piece->from_home, piece->channel, piece->serial }, *piece
    };
    if (peer->behind_leaf) {
        rb_members_set_heard(home->members, peer->ref.peer, home->core->now_ns);
    }
    if (piece->kind == RB_PIECE_DATA_ASKS) {
        struct rb_piece ack = *piece;
        ack.kind = RB_PIECE_ACK;
        ack.to_home = piece->from_home;
        ack.position += body.len;
        (void)rb_tunnel_send(home, piece->from, ack, RB_S(""));
    }
    /* Without memory its frame is lost, as on a link that breaks. */
    (void)rb_replicator_pass(home, piece->to_home, &mark, body);
}

static bool take_piece(struct rb_account *account, void *ctx, const struct rb_msg *msg)
{
    struct rb_replicator *home = ctx;
    struct rb_piece piece;
    struct rb_slice body;
    if (!read_piece(rb_msg_body(msg), &piece, &body)) {
        rb_counter_add(&home->core->stats.broken_frames, 1);
        return false;
    }
    if (piece.from == home->tunnel.address || piece.kind > RB_PIECE_HELLO_ASKS) {
        return false;
    }
    rb_replicator_update(home);
    if (piece.kind >= RB_PIECE_HELLO) {
        rb_hello_take(home, &piece, body);
        return true;
    }
    struct rb_replication_peer *peer = rb_replicator_find(home, piece.from);
    if (peer == NULL) {
        rb_hello_send(home, piece.from, RB_PIECE_HELLO_ASKS);
    } else if (piece.from_home < peer->homes && piece.to_home < home->core->options.shard_count) {
        take_from(home, peer, &piece, body);
    }
    return true;
}

/* Life */

static void stop_listening(struct rb_tunnel *tunnel, uint32_t kept)
{
    while (tunnel->sub_count > kept) {
        rb_account_unlisten(tunnel->account, &tunnel->subs[--tunnel->sub_count]);
    }
}

void rb_tunnel_open(struct rb_replicator *home)
{
    struct rb_tunnel *tunnel = &home->tunnel;
    struct rb_core *core = home->core;
    struct rb_account *const system = rb_account_system(core);
    char text[RB_TUNNEL_SUBJECTS][RB_EXTENSION_SUBJECT_MAX];
    const struct rb_slice subjects[RB_TUNNEL_SUBJECTS] = {
        subject_of(core, tunnel->address, text[0]),
        subject_of(core, 0, text[1]),
        rb_extension_subject(core, RB_EXTENSION_FROM_EDGES ".>", text[2]),
        rb_extension_subject(core, RB_EXTENSION_FROM_HUB ".>", text[3]),
    };
    const uint32_t count = system == NULL                     ? 0
                           : core->settings->offers_extension ? RB_TUNNEL_SUBJECTS
                                                              : RB_TUNNEL_FROM_HUB;
    const bool same = tunnel->account == system && tunnel->extension == core->settings->extension;
    stop_listening(tunnel, same ? count : 0);
    tunnel->account = system;
    tunnel->extension = core->settings->extension;
    for (uint32_t i = tunnel->sub_count; i < count; i = ++tunnel->sub_count) {
        tunnel->subs[i] =
            (struct rb_internal_sub){ .take =
                                          i <= RB_TUNNEL_HELLOS ? take_piece : rb_extension_take,
                                      .ctx = home,
                                      .queue = rb_queue_name(RB_QUEUE_SERVER) };
        if (rb_account_listen(system, subjects[i], &tunnel->subs[i]) != RB_OK) {
            rb_log_err(core->log, "memory budget spent: no frames come through the system account");
            break;
        }
    }
    if (core->settings->offers_extension && core->options.shard_index == 0) {
        rb_tunnel_arm(home);
    }
}

void rb_tunnel_close(struct rb_replicator *home)
{
    stop_listening(&home->tunnel, 0);
    home->tunnel.account = NULL;
    rb_wheel_disarm(&home->core->wheel, &home->tunnel.timer);
}

void rb_tunnel_arm(struct rb_replicator *home)
{
    if (home->tunnel.account != NULL && !rb_timer_armed(&home->tunnel.timer)) {
        rb_wheel_arm(&home->core->wheel, &home->tunnel.timer, home->core->now_ns + TICK_NS);
    }
}

void rb_tunnel_timer(struct rb_core *core, struct rb_timer *timer)
{
    struct rb_replicator *home = RB_CONTAINER(timer, struct rb_replicator, tunnel.timer);
    rb_outflows_tick(home);
    if (core->options.shard_index == 0 && rb_hello_tick(home)) {
        rb_tunnel_arm(home);
    }
}
