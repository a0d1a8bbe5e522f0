/* resolver.h - operator mode: gets the JWTs of accounts, stores them, and puts them in force
 * (docs/internals/operator.md).
 *
 *   shards --logins, requests--> loader --files to write--> writer
 *      ^---accounts, answers------'  ^ ^------written--------'
 *                                    `---> fetchers (HTTP)
 *
 * Each is a thread with a queue of jobs. No shard waits for one, and the loader waits for neither
 * the network nor a flush of the disk. An account is loaded when something first needs it.
 */
#pragma once

#include <stdint.h>

#include "ringbus/errors.h"
#include "ringbus/slice.h"

struct rb_out;
struct rb_node;
struct rb_resolver;
struct rb_shard;

/** The messages that a resolver takes, and those that it sends for their sake. */
enum rb_claims_kind {
    RB_CLAIMS_UPDATE,
    RB_CLAIMS_DELETE,
    RB_CLAIMS_LIST,
    RB_CLAIMS_LOOKUP,
    RB_CLAIMS_PACK,
    RB_CLAIMS_LOAD, /* between ringbus servers: load an account before its first JetStream request */
    RB_CLAIMS_DELETED, /* between ringbus servers: a request to delete that a server may have missed */
    RB_CLAIMS_COMPARE, /* between ringbus servers: who has files with another hash? */
    RB_CLAIMS_PULL,    /* between ringbus servers: a PACK for the one whose id is in `account` */
    RB_CLAIMS_COMPARE_ANSWER, /* that hash, and the server's id */
    RB_CLAIMS_LOOKUP_ANSWER,
    RB_CLAIMS_PACK_ANSWER,
    RB_CLAIMS_LOAD_ANSWER,
};

struct rb_claims_msg {
    enum rb_claims_kind kind;
    struct rb_slice account; /* that the subject names; empty: none */
    struct rb_slice reply, body;
    uint32_t answer_count; /* of RB_CLAIMS_LOOKUP_ANSWER: so many are expected; 0: nobody listens */
};

/** The system account's part, which lies above this room. */
struct rb_resolver_host {
    /** Writes the "server" object of an answer. Any thread. */
    void (*write_server)(struct rb_node *node, struct rb_out *json);
    /** Publishes a request; on shard 0. If nobody listens, it passes an empty answer back. */
    void (*ask)(struct rb_shard *shard, const struct rb_claims_msg *msg);
};

[[nodiscard]] enum rb_err rb_resolver_create(struct rb_node *node,
                                             const struct rb_resolver_host *host,
                                             struct rb_resolver **ret_resolver);
/** Makes the directory, or tries the URL. Call before the shards are made. RB_ERR_INVALID. */
[[nodiscard]] enum rb_err rb_resolver_prepare(struct rb_resolver *resolver, char *error);
/**
 * Call when the shards run, and after each reload. Returns when the configuration's preloads and the
 * directory's files are in force. Thread: any but a shard's.
 */
void rb_resolver_configure(struct rb_resolver *resolver);
/** Ends the threads; call while the shards still run. NULL is allowed, as for the next. */
void rb_resolver_stop(struct rb_resolver *resolver);
void rb_resolver_destroy(struct rb_resolver *resolver);

/* Any thread; none of these waits. */

/** Loads an account. Unless `cid` is 0, `shard` then calls rb_login_resolved. False: no room. */
bool rb_resolver_want(struct rb_resolver *resolver, struct rb_slice account, uint32_t shard,
                      uint64_t cid);
void rb_resolver_take(struct rb_resolver *resolver, const struct rb_claims_msg *msg);
/** Another server has come, which may have JWTs that this one lacks. */
void rb_resolver_greet(struct rb_resolver *resolver);
