/* uploads.h - clients that publish, consume and list as nats.go does, while the leader of their stream changes.
 *
 * A publisher sends without waiting and without message ids. After "no responders" it repeats a message twice, 250 ms
 * later and with the same reply subject. Every third one has one buffer, as an object's put has, and so repeats with the
 * body of its newest message. The ledger has the rules for what is stored. In a planned change also:
 * 1. A worker that acknowledges each message gets none twice.
 * 2. A listing of keys with a history has them all.
 * 3. On good links each publish is acknowledged at its first attempt, unless a hub sends it or its server stops.
 */
#pragma once

#include "world.h"

#define UPLOADS_STREAM "UPLOADS"
#define LISTED_KEYS 200u
#define LISTED_VALUES 3u /* of each key */

/** What a request of the kind REQUEST_UPLOAD asks; each upload has a number from UPLOAD_FIRST on. */
enum upload_request { UPLOAD_ADMIN, UPLOAD_FIRST };
enum { SID_WORKER = 1000000, SID_LISTENER, SID_LISTING };

struct chunk {
    uint32_t host, upload, repeat_count;
    uint64_t repeat_ns; /* 0: it waits for no repeat */
    bool answered;
};

struct listing {
    uint32_t host;
    uint32_t consumer_count, message_count;
    uint64_t consumer_seq, stream_seq; /* of its last message */
    bool runs, found[LISTED_KEYS];
};

struct uploads {
    uint32_t target; /* in the ledger */
    uint32_t upload_count, first_chunk;
    uint32_t newest[HOSTS_MAX]; /* the last message of each publisher */
    uint32_t worker_host;
    uint64_t stored_count; /* messages that the worker has got */
    bool planned;
    bool mapped; /* publishers use a subject that only the cluster maps */
    struct chunk chunks[LEDGER_ENTRIES_MAX]; /* by their numbers in the ledger */
    struct listing listing;
};

/* uploads.c */
/** Sends the next message of the upload that `host` has under way. */
void uploads_send(struct world *w, uint32_t host);
/** Repeats the messages that are due. */
void uploads_repeat(struct world *w);
/** Asks the JetStream of the cluster, and ignores the answer. */
__attribute__((format(printf, 4, 5))) void
uploads_ask(struct world *w, uint32_t host, const char *request, const char *format, ...);

/* uploads_changes.c */
/** A replica that the server has; waits while it is between two shards. */
struct rb_js_stream *uploads_replica(struct world *w, uint32_t server, const char *name);
void uploads_set_lame_duck(struct server *server, bool lame_duck);

/* leads.c */
void leads_scenario(struct world *w);

/* listing.c */
void listing_begin(struct world *w, uint32_t host);
void listing_take(struct world *w, const struct sim_op *reply);
