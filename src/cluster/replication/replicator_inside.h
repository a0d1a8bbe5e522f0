/* replicator_inside.h - shared by the files of replication.
 *
 *   replicator.c  this home: the peers that it knows, the user's calls, frames for other homes
 *   outbound.c    links on which this home sends: when to dial them, and their login
 *   link.c        a link that carries frames; the login of an inbound one
 *   frame.c       the bytes of a frame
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

/** Sends the frames of one channel to a peer, over one link after the other. */
struct rb_sender {
    struct rb_dialer dialer;
    struct rb_replicator *home;
    struct rb_replication_peer *peer; /* freed once the dialer has ended */
    enum rb_channel channel;
    uint64_t waiting; /* homes of the peer for which send() was refused: room() is due */
    uint64_t used_ns; /* time of the last send() */
};

/** Another server, as this home knows it. */
struct rb_replication_peer {
    struct rb_member_ref ref;
    uint64_t node;
    uint32_t homes;
    struct rb_link_port *port; /* of the links to it */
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
/** Passes a frame on to the home that it is for. False: memory refused. */
RB_MUST_CHECK bool rb_replicator_receive(struct rb_replicator *home,
                                         const struct rb_frame_source *source,
                                         const struct rb_frame *frame);

/* outbound.c */
extern const struct rb_dialer_kind rb_sender_kind;

/* link.c */
/** Fills in the part of a new link that replication owns. */
void rb_replication_link_init(struct rb_link *link, struct rb_replicator *home,
                              struct rb_frame_source source);
void rb_replication_link_set_state(struct rb_replication_link *self,
                                   enum rb_replication_state state);
/** Writes a frame of `len` bytes. False: memory refused, and nothing was written. */
RB_MUST_CHECK bool rb_replication_link_write(struct rb_replication_link *self,
                                             enum rb_frame_kind kind, uint32_t home,
                                             const struct rb_slice *parts, size_t len);
/* Functions of both kinds; `input` and `timer` are for a link that is READY. */
struct rb_slice rb_replication_link_input(struct rb_link *link, struct rb_slice input);
void rb_replication_link_timer(struct rb_link *link);
void rb_replication_link_end(struct rb_link *link);
void rb_replication_link_check(const struct rb_link *link);
