/* place.h - chooses the servers for a stream's replicas, as nats-server does. */
#pragma once

#include "js/meta/meta.h"

/** So many records of the meta group may be on their way to a server that keeps up. */
static constexpr uint64_t RB_JS_META_LAG_MAX = 256;

struct rb_js_placement_request {
    const struct rb_js_stream_config *config;
    const struct rb_js_account *account;
    /** All replicas are in one cluster: that of the configuration's placement, else this one. */
    struct rb_slice cluster;
    bool or_elsewhere; /* if this one cannot have them, another may; nothing is kept then */
    /** Servers with a replica now; NULL: none. They stay, the first ones when fewer are wanted. */
    const struct rb_doc_strings *keep;
    const struct rb_doc_strings *without; /* servers that must not have one; NULL: none */
    uint32_t replicas_max;                /* max_ha_assets; 0: no limit */
    /** Each replica is on a server with another tag of this prefix (unique_tag); empty: anywhere. */
    struct rb_slice unique_tag;
};
/**
 * Writes the names of the chosen servers into `ret_members` (its items have room for
 * RB_JS_MEMBERS_MAX slices, which point into `servers` or `keep`). False: `error` says why, in
 * nats-server's words.
 */
bool rb_js_place(const struct rb_js_placement_request *place, const struct rb_js_server *servers,
                 uint32_t server_count, struct rb_doc_strings *ret_members,
                 struct rb_js_error *error);

/** True if the server is well, and may get a further replica of the stream, apart from unique tags. */
bool rb_js_may_take_replica(const struct rb_js_placement_request *place,
                            const struct rb_js_server *server);
/** The prefix of the tags that only one of the stream's servers may have; empty: none. */
struct rb_slice rb_js_unique_prefix(const struct rb_js_placement_request *place);
/** The first of a server's tags with that prefix, in any case. Empty: there is none, or no prefix. */
struct rb_slice rb_js_tag_with_prefix(const char *tags, struct rb_slice prefix);

/** True if the server's tags allow a replica with that placement, which may be NULL. */
bool rb_js_tags_suit(const struct rb_js_server *server, const struct rb_js_placement *placement);

/**
 * Writes the field `first` of a new stream's record into `arena`: `members` as their servers are now.
 * Empty: memory was refused, or one of them is not among `servers`.
 */
struct rb_slice rb_js_first_members(struct rb_arena *arena, struct rb_slice account,
                                    const struct rb_doc_strings *members,
                                    const struct rb_js_server *servers, uint32_t server_count);
/** Reads that field. False: there are none, or it is none. */
bool rb_js_first_read(struct rb_slice first, struct rb_raft_members *ret_members);
