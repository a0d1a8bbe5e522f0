/* peers_known.c - keeps in the home's log how far the logs of other homes went, so that an old backup
 * is noticed also after a restart of all who knew better (invariant 2 of peers.c).
 *
 * 1. The record is read before any frame is accepted and before any group runs.
 * 2. It is written once a second at most, and nobody waits for it. Only entries of groups make it
 *    due: the record itself moves this log on, and two idle homes would answer each other for ever.
 * 3. When another home's log was replaced, or its groups have drawn new incarnations, the record is
 *    written in any case: the old one would accuse that home once more.
 * 4. Followers of a group may never meet, and replicas move between homes. But the homes 0 of all servers meet. So
 *    home 0 writes its record when the log of any home with replicas grows, and all homes go back when it does. The
 *    replicas that they had at the start ignore a server until home 0 has heard it.
 * 5. The others forget a loss when this home says `anew`. So it first notes the loss in its log, under key 1, and
 *    keeps that note until all its replicas have new incarnations on disk; home 0 until those of all homes have. A
 *    start that finds the note goes back again.
 * 6. A home that never hears `anew` keeps a position from before the loss, and would accuse this home after its next
 *    start. So before the note goes, this home raises the base of its positions to the time of day in nanoseconds,
 *    which is above all that it has told. Any key above 1 is such a base, and the highest counts. */
#include "js/replica/replica_inside.h"

#define VERSION 1u
#define REMOTE_BYTES 40u
#define REMOTES_MAX 400u
#define BODY_MAX (8 + REMOTES_MAX * REMOTE_BYTES)
#define KNOWN_READ_BYTES 32768u
#define LOSS_KEY 1u
#define INTERVAL_NS UINT64_C(1000000000)

static void decode_record(struct rb_js_peers *p, struct rb_slice body)
{
    struct rb_reader reader = rb_reader_over(body);
    if (rb_read_u64(&reader) != VERSION) {
        return;
    }
    while (reader.at != reader.end) {
        uint64_t node = rb_read_u64(&reader), home = rb_read_u64(&reader);
        uint64_t log = rb_read_u64(&reader), session = rb_read_u64(&reader);
        uint64_t known = rb_read_u64(&reader);
        if (!rb_reader_ok(&reader)) {
            return;
        }
        struct rb_js_peer_home *remote = rb_js_peers_add_remote(p, node, home);
        if (remote != NULL) {
            remote->known = (struct rb_js_log_mark){ log, session, known };
        }
    }
}

static void end_read(struct rb_js_peers *p)
{
    rb_js_known_free(p);
    p->known.is_read = true;
    rb_js_peers_turn_all(p);
}

/* A record that is damaged or cannot be read is done without: other homes know as much. */
void rb_js_known_was_read(struct rb_js_peers *p)
{
    const struct rb_wal_read *read = &p->known.read;
    if (read->err == RB_OK) {
        decode_record(p, read->records[0].body);
    }
    if (read->err != RB_ERR_STALE) { /* it was moved, and is read from its new place */
        end_read(p);
    }
}

void rb_js_known_read(struct rb_js_peers *p)
{
    struct rb_wal_read *read = &p->known.read;
    if (p->known.is_read || read->in_flight) {
        return;
    }
    read->bytes =
        read->bytes != NULL ? read->bytes : rb_disk_alloc(p->options.disk, KNOWN_READ_BYTES);
    if (read->bytes == NULL) {
        return;
    }
    read->len = KNOWN_READ_BYTES;
    read->tag = RB_JS_READ_PEERS;
    read->records = &p->known.record;
    read->record_max = 1;
    enum rb_err err =
        rb_wal_read_state(p->options.log, read, p->options.state_group, RB_JS_STATE_KNOWN, 0);
    if (err != RB_OK && err != RB_ERR_FULL && err != RB_ERR_BUSY) {
        end_read(p);
    }
}

static void write_known(struct rb_js_peers *p)
{
    struct rb_js_known *known = &p->known;
    uint8_t body[BODY_MAX];
    struct rb_writer writer =
        rb_writer_over(body, p->body_max < sizeof(body) ? p->body_max : sizeof(body));
    rb_write_u64(&writer, VERSION);
    for (uint32_t home = 0; home < RB_SHARDS_MAX; home++) { /* the homes 0 always have space */
        for (uint32_t i = 0; i < p->node_count; i++) {
            const struct rb_js_peer_home *remote =
                home < p->nodes[i].remote_count ? &p->nodes[i].remotes[home] : NULL;
            if (remote != NULL && remote->known.position != 0 &&
                (size_t)(writer.end - writer.at) >= REMOTE_BYTES) {
                rb_write_u64(&writer, p->nodes[i].node);
                rb_write_u64(&writer, home);
                rb_write_u64(&writer, remote->known.log);
                rb_write_u64(&writer, remote->known.session);
                rb_write_u64(&writer, remote->known.position);
            }
        }
    }
    known->write = (struct rb_wal_write){ .owner = p, .tag = RB_JS_WRITE_PEERS };
    known->next_ns = p->now_ns + INTERVAL_NS;
    if (rb_wal_put_state(p->options.log, &known->write, p->options.state_group, RB_JS_STATE_KNOWN,
                         0, rb_slice_of(body, rb_writer_len(&writer))) == RB_OK) {
        known->grew = known->replaced = false;
    }
}

static bool may_write(const struct rb_js_peers *p)
{
    const struct rb_js_known *known = &p->known;
    return p->options.state_group != 0 && known->is_read && (known->grew || known->replaced) &&
           !known->write.in_flight && !known->closed;
}

/* ---- the other homes of this server: invariant 4 ---- */

static void follow_home_0(struct rb_js_peers *p)
{
    if (p->options.server->went_back && !p->went_back) {
        rb_js_peers_went_back(p);
    }
}

void rb_js_known_heard(struct rb_js_peers *p, const struct rb_js_peer *peer)
{
    struct rb_js_server_logs *server = p->options.server;
    if (server != NULL && server->heard[peer - p->nodes] != peer->node) {
        server->heard[peer - p->nodes] = peer->node;
    }
}

bool rb_js_known_vouches(struct rb_js_peers *p, struct rb_js_peer *peer)
{
    struct rb_js_server_logs *server = p->options.server;
    if (peer->vouched || server == NULL) {
        return true;
    }
    for (uint32_t i = 0; i < RB_JS_SERVERS_MAX; i++) {
        peer->vouched |= server->heard[i] == peer->node;
    }
    server->asked = server->asked || !peer->vouched;
    follow_home_0(p);
    return peer->vouched;
}

static void look_at_server(struct rb_js_peers *p)
{
    struct rb_js_server_logs *server = p->options.server;
    follow_home_0(p);
    if (p->options.home != 0 && p->groups.count > 0 && p->known.told != p->durable) {
        p->known.told = p->durable;
        server->wrote = true;
    }
    if (p->options.home == 0 && atomic_exchange(&server->wrote, false)) {
        p->known.entry_ns = p->now_ns;
        p->known.grew = true;
    }
}

/* ---- the note of a loss: invariants 5 and 6 ---- */

void rb_js_known_begin(struct rb_js_peers *p)
{
    struct rb_wal_state_at at = { 0 };
    p->known.is_read = p->options.state_group == 0;
    p->known.loss = p->known.is_read ? RB_JS_LOSS_RENEWED : RB_JS_LOSS_UNNOTED;
    while (!p->known.is_read && rb_wal_state_next(p->options.log, p->options.state_group, &at)) {
        if (at.type == RB_JS_STATE_KNOWN && at.key == LOSS_KEY) {
            p->known.loss = RB_JS_LOSS_NOTED;
            rb_js_peers_went_back(p);
        } else if (at.type == RB_JS_STATE_KNOWN && at.key > p->known.base) {
            p->known.base = at.key;
        }
    }
}

static bool is_renewed(struct rb_js_peers *p)
{
    struct rb_js_server_logs *server = p->options.server;
    if ((p->options.all_open != NULL && !*p->options.all_open) || !rb_js_peers_settled(p)) {
        return false;
    }
    return server == NULL || (server->unrenewed &= ~(UINT64_C(1) << p->options.home)) == 0 ||
           p->options.home != 0;
}

static void raise_base(struct rb_js_peers *p)
{
    struct rb_js_known *known = &p->known;
    const uint64_t wall_ns = p->options.env->wall_ns(p->options.env->ctx);
    const uint64_t least = known->base + LOSS_KEY + 1; /* the clock may have gone back */
    const uint64_t base = wall_ns > least ? wall_ns : least;
    if (rb_wal_put_state(p->options.log, &known->loss_write, p->options.state_group,
                         RB_JS_STATE_KNOWN, base, RB_S("b")) == RB_OK) {
        known->base = base;
        known->loss = RB_JS_LOSS_RAISING;
    }
}

void rb_js_known_note_loss(struct rb_js_peers *p)
{
    struct rb_js_known *known = &p->known;
    struct rb_wal_write *write = &known->loss_write;
    const uint64_t group = p->options.state_group;
    if (!p->went_back || write->in_flight || known->closed) {
        return;
    }
    if (known->loss == RB_JS_LOSS_WRITING) {
        known->loss = write->err == RB_OK ? RB_JS_LOSS_NOTED : RB_JS_LOSS_UNNOTED;
    } else if (known->loss == RB_JS_LOSS_RAISING) {
        known->loss = write->err == RB_OK ? RB_JS_LOSS_RAISED : RB_JS_LOSS_NOTED;
    }
    *write = (struct rb_wal_write){ .owner = p, .tag = RB_JS_WRITE_PEERS };
    if (known->loss == RB_JS_LOSS_UNNOTED &&
        rb_wal_put_state(p->options.log, write, group, RB_JS_STATE_KNOWN, LOSS_KEY, RB_S("l")) ==
            RB_OK) {
        known->loss = RB_JS_LOSS_WRITING;
    } else if (known->loss == RB_JS_LOSS_NOTED && is_renewed(p)) {
        raise_base(p);
    } else if (known->loss == RB_JS_LOSS_RAISED &&
               rb_wal_remove_state(p->options.log, write, group, RB_JS_STATE_KNOWN, LOSS_KEY) ==
                   RB_OK) {
        known->loss = RB_JS_LOSS_RENEWED;
    }
}

/* ---- the heartbeat, and the end ---- */

static bool works(const struct rb_js_peers *p)
{
    return p->known.entry_ns != 0 && p->known.entry_ns + 2 * INTERVAL_NS > p->now_ns;
}

bool rb_js_known_waits(const struct rb_js_peers *p)
{
    const struct rb_js_known *known = &p->known;
    const struct rb_js_server_logs *server = p->options.server;
    if (p->went_back ? known->loss != RB_JS_LOSS_RENEWED : server != NULL && server->went_back) {
        return true;
    }
    return !known->is_read || (may_write(p) && (known->replaced || works(p))) ||
           (server != NULL && p->groups.count > 0 && known->told != p->durable);
}

void rb_js_known_beat(struct rb_js_peers *p)
{
    const struct rb_js_known *known = &p->known;
    if (p->options.server != NULL) {
        look_at_server(p);
    }
    rb_js_known_note_loss(p);
    if (may_write(p) && (known->replaced || (works(p) && known->next_ns <= p->now_ns))) {
        write_known(p);
    }
}

bool rb_js_peers_close(struct rb_js_peers *p)
{
    struct rb_js_known *known = &p->known;
    if (may_write(p)) {
        write_known(p);
        known->closed = true;
    }
    return !known->write.in_flight && !known->loss_write.in_flight && !known->read.in_flight;
}

void rb_js_known_free(struct rb_js_peers *p)
{
    rb_disk_free(p->options.disk, p->known.read.bytes, KNOWN_READ_BYTES);
    p->known.read.bytes = NULL;
}
