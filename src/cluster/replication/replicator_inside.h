/* replicator_inside.h - shared by the files of replication.
 *
 *   replicator.c  this home: the peers that it knows, the user's calls, frames for other homes
 *   outbound.c    links on which this home sends: when to dial them, and their login
 *   link.c        a link that carries frames; the login of an inbound one
 *   frame.c       the bytes of a frame
 *   tunnel.c      pieces of frames as messages of the system account: their subjects and bytes
 *   outflow.c     frames into the tunnel, as fast as the line allows
 *   inflow.c      frames out of it
 *   hello.c       servers behind leaf node links find each other
 */
#pragma once

#include "cluster/link/dialer.h"
#include "cluster/replication/frame.h"
#include "cluster/replication/replicator.h"

/** The home that has sent a frame, and the link that the frame came by. */
struct rb_frame_source {
    struct rb_member_ref ref;
    uint32_t home, channel;
    uint64_t serial;
};

#define RB_PIECE_BYTES_MAX 32768u

/** On the wire; RB_PIECE_NONE marks mail that is a whole frame. */
enum rb_piece_kind : uint8_t {
    RB_PIECE_NONE,
    RB_PIECE_DATA,
    RB_PIECE_DATA_ASKS, /* wants RB_PIECE_ACK */
    RB_PIECE_ACK,
    RB_PIECE_HELLO,
    RB_PIECE_HELLO_ASKS, /* wants RB_PIECE_HELLO */
};

/** The head of a message in the tunnel. */
struct rb_piece {
    enum rb_piece_kind kind;
    uint8_t channel, from_home, to_home;
    uint32_t stamp_us; /* when it was sent; an ack repeats it */
    uint64_t from;     /* the sender's address */
    uint64_t serial;   /* as of a link */
    uint64_t position; /* bytes that the outflow has sent before; in an ack, with the piece */
    uint32_t offset, frame_len;
};

/** What mail from another shard says of its frame or piece. */
struct rb_frame_mark {
    struct rb_frame_source source;
    struct rb_piece piece;
};

/** A sender's frames in the tunnel (outflow.c). */
struct rb_outflow {
    struct rb_list watch;  /* in tunnel.watched, or empty */
    struct rb_list frames; /* that wait; the first has been sent up to `offset` */
    uint64_t queued_bytes;
    uint32_t offset;
    uint32_t window_bytes;
    uint64_t serial, sent, acked;
    uint64_t progress_ns, rtt_ns;
    uint64_t unlinked_ns; /* since when send() finds no link; 0: it has not since the last one */
};

/** Sends the frames of one channel to a peer, over one link after the other. */
struct rb_sender {
    struct rb_dialer dialer;
    struct rb_replicator *home;
    struct rb_replication_peer *peer; /* freed once the dialer has ended */
    enum rb_channel channel;
    uint64_t waiting; /* homes of the peer for which send() was refused: room() is due */
    uint64_t used_ns; /* time of the last send() */
    struct rb_outflow outflow;
};

/** The tunnel's round trip without queues (outflow.c). */
struct rb_shortest_rtt {
    uint64_t period, latest_ns; /* in the latest period with an ack */
    uint64_t both_ns;           /* in that and the one before; 0: there was no ack yet */
};

/** Another server, as this home knows it. */
struct rb_replication_peer {
    struct rb_member_ref ref;
    uint64_t node;
    uint32_t homes;
    struct rb_link_port *port; /* of the links to it */
    uint64_t address;          /* in the tunnel */
    bool behind_leaf;          /* it is never dialled */
    bool tunnelled;            /* frames take the tunnel until a link is made */
    struct rb_shortest_rtt shortest;
    struct rb_list inflows;
    char id[RB_MEMBER_TEXT_MAX], name[RB_MEMBER_TEXT_MAX];
    struct rb_sender *senders[RB_CHANNEL_COUNT]; /* NULL: nothing was sent yet */
    /** Number of the latest link from which a frame was delivered. */
    uint64_t serials[RB_SHARDS_MAX][RB_CHANNEL_COUNT];
    struct rb_channel_stats stats[RB_CHANNEL_COUNT];
};

/*   outbound: AWAITS_INFO --the peer that was meant; CONNECT--> AWAITS_OK --"+OK"--> READY
 *   inbound:  AWAITS_INFO --its login is admitted; "+OK"---------------------------> READY
 */
enum rb_replication_state {
    RB_REPLICATION_AWAITS_INFO,
    RB_REPLICATION_AWAITS_OK,
    RB_REPLICATION_READY
};

struct rb_replication_link {
    struct rb_link link;
    struct rb_replicator *home;
    enum rb_replication_state state;
    struct rb_frame_source source; /* of an outbound link, only the channel is set */
    struct rb_frame_reader reader;
    uint64_t sent_count; /* frames */
    uint64_t ready_ns;
    uint64_t ping_ns; /* of its next PING */
};

static inline struct rb_replication_link *rb_replication_link_of(const struct rb_link *link)
{
    return RB_CONTAINER(link, struct rb_replication_link, link);
}

/* replicator.c */
/** NULL: no server with that address in the tunnel is known. */
struct rb_replication_peer *rb_replicator_find(struct rb_replicator *home, uint64_t address);
/** Gives a frame to the user, unless a newer link has brought one. */
void rb_replicator_deliver(struct rb_replicator *home, const struct rb_frame_source *source,
                           struct rb_slice body);
/** Passes a frame or piece on to the home that it is for. False: memory refused. */
[[nodiscard]] bool rb_replicator_pass(struct rb_replicator *home, uint32_t to,
                                      const struct rb_frame_mark *mark, struct rb_slice body);

/* outbound.c */
extern const struct rb_dialer_kind rb_sender_kind;
/** Tells the user that the sender has room, if it waits for that. */
void rb_sender_report_room(struct rb_sender *sender);

/* tunnel.c */
uint64_t rb_tunnel_address(struct rb_slice server_id);
/** Subscribes in the system account, if there is one. Call again when settings have changed. */
void rb_tunnel_open(struct rb_replicator *home);
void rb_tunnel_close(struct rb_replicator *home);
/** True if messages to that address find interest. */
bool rb_tunnel_reaches(const struct rb_replicator *home, uint64_t address);
/** Fills in `from`, and publishes. `address` 0: to all servers of the domain. False: nobody listens. */
bool rb_tunnel_send(const struct rb_replicator *home, uint64_t address, struct rb_piece piece,
                    struct rb_slice body);
/** The timer fires soon, unless it is armed. */
void rb_tunnel_arm(struct rb_replicator *home);

/* outflow.c */
void rb_outflow_init(struct rb_sender *sender);
/** Drops the frames that wait: a link has taken the tunnel's place, or the sender ends. */
void rb_outflow_clear(struct rb_sender *sender);
/** As rb_replication.send, for a sender without a link. `len`: of all parts. */
enum rb_err rb_outflow_send(struct rb_sender *sender, uint32_t to, const struct rb_slice *parts,
                            size_t len);
/** Has the tunnel's timer look whether the user may send. */
void rb_outflow_watch(struct rb_sender *sender);
void rb_outflow_take_ack(struct rb_sender *sender, const struct rb_piece *ack);
/** For the tunnel's timer. */
void rb_outflows_tick(struct rb_replicator *home);

/* inflow.c */
void rb_inflow_take(struct rb_replicator *home, struct rb_replication_peer *peer,
                    const struct rb_frame_mark *mark, struct rb_slice body);
void rb_inflows_free(struct rb_replicator *home, struct rb_replication_peer *peer);

/* hello.c */
/** `address`: as for rb_tunnel_send. */
void rb_hello_send(const struct rb_replicator *home, uint64_t address, enum rb_piece_kind kind);
void rb_hello_take(struct rb_replicator *home, const struct rb_piece *piece, struct rb_slice body);
/** For the tunnel's timer. True: it is needed again. */
bool rb_hello_tick(struct rb_replicator *home);

/* link.c */
/** Fills in the part of a new link that replication owns. */
void rb_replication_link_init(struct rb_link *link, struct rb_replicator *home,
                              struct rb_frame_source source);
void rb_replication_link_set_state(struct rb_replication_link *self,
                                   enum rb_replication_state state);
/** Writes a frame of `len` bytes. False: memory refused, and nothing was written. */
[[nodiscard]] bool rb_replication_link_write(struct rb_replication_link *self,
                                             enum rb_frame_kind kind, uint32_t home,
                                             const struct rb_slice *parts, size_t len);
/* Functions of both kinds; `input` and `timer` are for a link that is READY. */
struct rb_slice rb_replication_link_input(struct rb_link *link, struct rb_slice input);
void rb_replication_link_timer(struct rb_link *link);
void rb_replication_link_end(struct rb_link *link);
void rb_replication_link_check(const struct rb_link *link);

/** False, with a report: no descriptor is spare for a link of that home, here or at a peer. */
bool rb_replicator_admits(const struct rb_replicator *home, uint32_t dialling_home);
