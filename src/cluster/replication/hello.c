/* hello.c - servers with a leaf node link between them find each other.
 *
 *   is an edge | id | name | cluster; each text has its length (1) in front; `frame_len` of the head: homes
 *
 * 1. Edges say hello to all servers of their domain, the less often the more they know. A server
 *    answers a hello that is news, and asks for one when a piece comes from an unknown address.
 * 2. Routes and gateways tell of the servers of their clusters, so hellos from there are ignored.
 * 3. A server leaves when its subject has lost its interest, or when it is silent for long.
 * 4. Of two servers with one name, the first stays as long as it is heard.
 */
#include "cluster/replication/replicator_inside.h"

#include "base/duration.h"
#include "core/deliver/extension.h"

#define PAUSE_NS (RB_SECOND_NS / 10) /* between two hellos, for each server that is known */
#define YOUNG_NS RB_SECOND_NS        /* interest may follow a hello so late */
#define QUIET_NS (3 * RB_SECOND_NS)
#define GONE_NS (30 * RB_SECOND_NS)

static void put_text(struct rb_writer *out, struct rb_slice text)
{
    const uint8_t len = text.len < UINT8_MAX ? (uint8_t)text.len : UINT8_MAX;
    rb_write_u8(out, len);
    rb_write_slice(out, rb_slice_of(text.ptr, len));
}

void rb_hello_send(const struct rb_replicator *home, uint64_t address, enum rb_piece_kind kind)
{
    const struct rb_core *core = home->core;
    uint8_t body[1 + 3 * (1 + UINT8_MAX)];
    struct rb_writer out = rb_writer_over(body, sizeof(body));
    rb_write_u8(&out, core->settings->offers_extension);
    put_text(&out, core->options.info.server_id);
    put_text(&out, core->options.info.server_name);
    put_text(&out, core->options.info.cluster);
    (void)rb_tunnel_send(home, address,
                         (struct rb_piece){ .kind = kind, .frame_len = core->options.shard_count },
                         rb_slice_of(body, rb_writer_len(&out)));
}

void rb_hello_take(struct rb_replicator *home, const struct rb_piece *piece, struct rb_slice body)
{
    const struct rb_core *core = home->core;
    struct rb_reader in = rb_reader_over(body);
    const bool is_edge = rb_read_u8(&in) != 0;
    const struct rb_slice id = rb_read_slice(&in, rb_read_u8(&in));
    const struct rb_slice name = rb_read_slice(&in, rb_read_u8(&in));
    const struct rb_slice cluster = rb_read_slice(&in, rb_read_u8(&in));
    if (!rb_reader_ok(&in) || name.len == 0 || piece->frame_len == 0 ||
        piece->frame_len > RB_SHARDS_MAX || rb_tunnel_address(id) != piece->from ||
        !(is_edge || core->settings->offers_extension) || rb_extension_is_near(core, cluster)) {
        return;
    }
    struct rb_member about = { .state = RB_MEMBER_PRESENT,
                               .gateway = RB_BEHIND_LEAF,
                               .ringbus = true,
                               .authenticated = true,
                               .replication = { .homes = piece->frame_len } };
    (void)rb_format_line((uint8_t *)about.id, RB_MEMBER_TEXT_MAX - 1, id);
    (void)rb_format_line((uint8_t *)about.name, RB_MEMBER_TEXT_MAX - 1, name);
    const uint64_t quiet_ns = core->now_ns > QUIET_NS ? core->now_ns - QUIET_NS : 0;
    const bool news = rb_replicator_find(home, piece->from) == NULL &&
                      rb_members_meet(home->members, &about, core->now_ns, quiet_ns);
    if (news) {
        rb_log_dbg(core->log, "Server \"%s\" says hello over a leaf node link", about.name);
    }
    if (news || piece->kind == RB_PIECE_HELLO_ASKS) {
        rb_hello_send(home, piece->from, RB_PIECE_HELLO);
    }
}

bool rb_hello_tick(struct rb_replicator *home)
{
    const struct rb_core *core = home->core;
    uint32_t count = 0;
    for (uint32_t i = RB_PEERS_MAX; i < RB_MEMBERS_MAX; i++) {
        const struct rb_replication_peer *peer = home->peers[i];
        if (peer == NULL || !peer->behind_leaf) {
            continue;
        }
        const uint64_t heard_ns = rb_members_heard(home->members, i);
        count++;
        if (core->now_ns > heard_ns + GONE_NS ||
            (core->now_ns > heard_ns + YOUNG_NS && !rb_tunnel_reaches(home, peer->address))) {
            rb_log_dbg(core->log, "Server \"%s\" behind a leaf node link is %s",
                       rb_members_get(home->members, i).name,
                       core->now_ns > heard_ns + GONE_NS ? "silent" : "out of reach");
            rb_members_part(home->members, peer->ref);
        }
    }
    if (core->settings->offers_extension &&
        core->now_ns >= home->tunnel.hello_ns + count * PAUSE_NS) {
        home->tunnel.hello_ns = core->now_ns;
        rb_hello_send(home, 0, RB_PIECE_HELLO);
    }
    return count > 0 || core->settings->offers_extension;
}
