/* leaf_inside.h - one leaf node connection and a shard's part, shared by the files of this room. */
#pragma once

#include "cluster/leaf/leafs.h"
#include "cluster/leaf/options.h"
#include "cluster/link/dialer.h"
#include "cluster/link/message.h"
#include "core/account/bindings.h"
#include "core/account/leaf_interest.h"
#include "proto/connect.h"

#define RB_LEAF_HEADERS_ROOM (64u << 10) /* beyond max_payload: servers add headers on the way */

#define RB_LEAF_LOOP_SUBJECT_LEN (5 + 16)
#define RB_LEAF_PROTO 3 /* accounts, and traces of messages */
#define RB_LEAF_URLS_BYTES 8192

/* handshake.c
 *   dialled:  AWAITS_INFO --INFO--> [SECURES --TLS-->] [AWAITS_S2 --INFO-->] AWAITS_ACCOUNT --INFO--> UP
 *   accepted: AWAITS_CONNECT --CONNECT--> AWAITS_VERDICT --accepted--> UP
 */
enum rb_leaf_state {
    RB_LEAF_AWAITS_INFO,
    RB_LEAF_SECURES,
    RB_LEAF_AWAITS_S2,
    RB_LEAF_AWAITS_ACCOUNT,
    RB_LEAF_AWAITS_CONNECT,
    RB_LEAF_AWAITS_VERDICT,
    RB_LEAF_UP,
};

/** Subjects of JetStream that do not pass a connection (domain.c). */
enum {
    RB_LEAF_KEEPS_API = 1,      /* $JS.API.>, $KV.> and $OBJ.> */
    RB_LEAF_KEEPS_CLUSTER = 2,  /* $JSC.> and $NRG.> */
    RB_LEAF_KEEPS_DOMAIN = 4,   /* requests to the own domain do not leave */
    RB_LEAF_REFUSES_DOMAIN = 8, /* nor do they come in */
    RB_LEAF_EXTENDS = 16,       /* one JetStream: stores, pulls, gets and the tunnel pass */
    RB_LEAF_TAKES_API = 32,     /* $JS.API.> comes in */
};
#define RB_LEAF_WHOLE_API RB_S("$JS.API.>")

struct rb_leaf {
    struct rb_link
        link; /* conn.perms: publish is what the other side may send, subscribe what it may get */
    struct rb_leafs *leafs;
    enum rb_leaf_state state;
    enum rb_compression configured; /* when the compression was negotiated */
    bool negotiated;
    bool probes;   /* domain.c awaits an answer */
    uint8_t keeps; /* RB_LEAF_KEEPS_* */
    /* The other side's INFO or CONNECT, until the connection is up. */
    struct rb_arena *doc;
    const struct rb_info *info;
    const struct rb_leaf_connect *connect;
    struct rb_slice domain, remote_account; /* of the other side; allocated */
    const struct rb_policy *policy;         /* by which it has logged in; holds a count */
    struct rb_perms *denied;                /* deny_imports and deny_exports; NULL: none */
    uint64_t pause_ns;                      /* before a remote is dialled again; 0: as always */
    uint32_t reloads, info_changes;         /* of `leafs`, as far as they were applied */
    struct rb_leaf_end end;
    struct rb_leaf_seat seat;
    struct rb_watermark mark; /* counts if this is a spoke */
    /* announce.c */
    struct rb_leaf_audience *audience;
    struct rb_list in_audience, in_origin;
    uint64_t told;                 /* changes of the audience that were sent */
    struct rb_leaf_replay *replay; /* NULL: the first list of interest is complete */
    /* leads.c */
    struct rb_map leads;
    struct rb_list lead_groups;
    /* imports.c */
    struct rb_internal_sub link_notice;
    bool tells_link;
    bool stands_by;        /* a peer applies the imports */
    uint32_t imports_ping; /* its PONG follows all that such a peer got */
    /* binding.c */
    bool tells_binding;
    bool translates;       /* this side does, for its system account */
    bool remote_is_system; /* of a dialled connection, like the next three */
    bool shares_jetstream; /* its binding counts in the hub's JetStream */
    bool warned;
    uint32_t binding_changes;
    struct rb_internal_sub binding_notice;
};

struct rb_leafs {
    struct rb_link_port port; /* of accepted connections; each remote has its own */
    struct rb_core *core;
    struct rb_leaf_table *table;
    struct rb_members *members;
    struct rb_map conns;           /* those that are up, by cid */
    struct rb_list remotes;        /* remote.c */
    const struct rb_policy *users; /* made of leafnodes.authorization when needed; holds a count */
    bool stopping, relieved;
    bool has_ended_remotes;
    /* Looks at each connection after a change. */
    struct rb_chore review;
    struct rb_map_walk review_walk;
    uint32_t reloads, info_changes;
    uint64_t seen; /* the members' changes so far */
    size_t urls_len;
    char urls[RB_LEAF_URLS_BYTES]; /* of the cluster's other servers, a NUL behind each */
};

extern const struct rb_link_kind rb_leaf_kind;

static inline struct rb_leaf *rb_leaf_of(const struct rb_conn *conn)
{
    return RB_CONTAINER(conn, struct rb_leaf, link.conn);
}

/* leafs.c - the shard's part */

/** Returns the current options; empty ones after a reload has removed the block. */
const struct rb_leaf_options *rb_leafs_options(const struct rb_leafs *leafs);
/** Returns the name of this server's cluster for leaf nodes, perhaps in `text`; empty: none. */
struct rb_slice rb_leafs_cluster(const struct rb_leafs *leafs, char text[RB_LINK_TEXT_MAX]);

/* leaf.c - one connection: its operations, its timer, its end */

/** Ends the connection for a reason that the dialer logs, after "-ERR 'text'". */
void rb_leaf_refuse(struct rb_leaf *leaf, enum rb_close_reason reason, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
void rb_leaf_refuse_loop(struct rb_leaf *leaf, const struct rb_account *account);

/* handshake.c - INFO and CONNECT, until the connection is up */

void rb_leaf_open(struct rb_link *link);
void rb_leaf_send_info(struct rb_link *link);
/** `input` is what follows the INFO. */
void rb_leaf_read_info(struct rb_leaf *leaf, struct rb_slice json, struct rb_slice *input);
void rb_leaf_read_connect(struct rb_leaf *leaf, struct rb_slice json);
void rb_leaf_take_verdict(struct rb_link *link, const struct rb_verdict *verdict);
/** Takes a connection that ends out of the tables. */
void rb_leaf_leave(struct rb_leaf *leaf);
/** Sends a PING beside those of the timer; `mark` is the connection's. */
void rb_leaf_ping(struct rb_watermark *mark);

/* login.c - credentials in both directions */

/** Returns the policy by which leaf nodes log in now; NULL: no memory. */
const struct rb_policy *rb_leafs_policy(struct rb_leafs *leafs);
/** Judges the CONNECT; rb_leaf_take_verdict follows. */
void rb_leaf_authenticate(struct rb_leaf *leaf);
/** Ends an accepted connection whose login or permissions a reload has changed. */
void rb_leaf_revalidate(struct rb_leaf *leaf);
/** Takes the limits that hold now; ends the connection if its user has other permissions. */
void rb_leaf_renew_rights(struct rb_leaf *leaf);
/** Sends `connect` with the remote's credentials. */
void rb_leaf_log_in(struct rb_leaf *leaf, struct rb_leaf_connect *connect);

/* permissions.c */

/** Sets conn.perms of a dialled connection from the hub's INFO. False: no memory. */
bool rb_leaf_take_permissions(struct rb_leaf *leaf, const struct rb_info *info);
/**
 * Sets `denied`: subjects that may not come in, and not go out. `dialler` and `acceptor` are the
 * accounts that their {{account-hash()}} functions mean. False: no memory.
 */
bool rb_leaf_deny(struct rb_leaf *leaf, const struct rb_route_subjects *in,
                  const struct rb_route_subjects *out, struct rb_slice dialler,
                  struct rb_slice acceptor);
/** Fills in the user's permissions for INFO; the lists lie in `arena`. Returns their bytes at most. */
size_t rb_leaf_describe_permissions(const struct rb_leaf *leaf, struct rb_arena *arena,
                                    struct rb_info *info);

enum rb_leaf_permit {
    RB_LEAF_PERMITTED,
    RB_LEAF_WITHHELD,  /* by a deny list or JetStream's rules */
    RB_LEAF_FORBIDDEN, /* to the user, as the other side knows */
};

/** For a message that comes in. */
enum rb_leaf_permit rb_leaf_may_receive(struct rb_leaf *leaf, struct rb_slice subject);
/** For a message that goes out, or literal interest of the other side. */
enum rb_leaf_permit rb_leaf_may_send(struct rb_leaf *leaf, struct rb_slice subject,
                                     struct rb_slice queue);
/** True if some message that matches `subject` may come in. */
bool rb_leaf_may_announce(struct rb_leaf *leaf, struct rb_slice subject);
/** True if the permissions of the user, who has some, name a queue group. */
bool rb_leaf_names_queues(const struct rb_leaf *leaf);

/* domain.c - keeps the JetStream of both sides apart, or lets it extend */

/** Returns the domain for the INFO of an accepted connection. */
struct rb_slice rb_leaf_shown_domain(const struct rb_core *core);
/** Returns the real domain of a server from its INFO. */
struct rb_slice rb_leaf_domain_of(const struct rb_info *info);
/** Sets `keeps`. False: the domains would do harm, and the connection is refused. */
bool rb_leaf_check_domain(struct rb_leaf *leaf, const struct rb_account *account);
/** Asks a nats-server whether it has JetStream, if `probes` is set. */
void rb_leaf_probe(struct rb_leaf *leaf);
/** True if the message is the answer to that. */
bool rb_leaf_take_probe(struct rb_leaf *leaf, const struct rb_route_op *op);
/** True if `keeps` covers all that matches `subject`; `out`: on its way to the other side. */
bool rb_leaf_keeps(const struct rb_leaf *leaf, struct rb_slice subject, bool out);

/** True for a message that passes only while the link is part of its hub's JetStream, which it is not. */
bool rb_leaf_holds_back(struct rb_leaf *leaf, struct rb_slice subject);

/* binding.c - which accounts the links to another server have bound */

/** Returns the binding of a remote that has not logged in. */
struct rb_binding rb_leaf_awaited_binding(const struct rb_leaf_remote *remote);
/** Returns that of a dialled connection that is up, by the hub's latest INFO. */
struct rb_binding rb_leaf_binding(const struct rb_leaf *leaf, const struct rb_info *info);
/** Brings `shares_jetstream` up to date. */
void rb_leaf_review_binding(struct rb_leaf *leaf);
/** Logs once if a dialled connection could share the hub's JetStream, and does not. */
void rb_leaf_warn_of_binding(struct rb_leaf *leaf);
/** Fills in the JetStream name of an accepted connection's account. */
void rb_leaf_describe_binding(const struct rb_leaf *leaf, struct rb_info *info);
/** Tells the cluster of a nats-server that has just logged in, if its account has the same name. */
void rb_leaf_tell_binding(struct rb_leaf *leaf);
void rb_leaf_withdraw_binding(struct rb_leaf *leaf);
/** Returns the other side's name for a local account (`out`), or the reverse; empty: there is none. */
struct rb_slice rb_leaf_bound_name(const struct rb_leaf *leaf, struct rb_slice name, bool out);
/** True if a request to JetStream under that name may cross. */
bool rb_leaf_passes_js_name(const struct rb_leaf *leaf, struct rb_slice js_name, bool out);

/* translate.c - the names of accounts on a link of the system account */

struct rb_leaf_translated {
    struct rb_msg msg;
    struct rb_buf *buf; /* NULL: the payload is the original's */
    uint8_t subject[4096];
};

/** Gives the message as it is beyond the link. False: it does not cross. Release it in both cases. */
bool rb_leaf_translate(struct rb_leaf *leaf, const struct rb_msg *msg, bool out,
                       struct rb_leaf_translated *ret_translated);
void rb_leaf_translated_release(const struct rb_leaf_translated *translated);
/** Returns the subject that comes with this interest, and is never withdrawn; empty: none. */
struct rb_slice rb_leaf_widen(const struct rb_leaf *leaf, struct rb_slice subject,
                              struct rb_slice queue);

/* announce.c - this side's interest */

/** Begins to tell the other side all interest, and then each change. False: no memory. */
bool rb_leaf_begin_announcing(struct rb_leaf *leaf);
void rb_leaf_end_announcing(struct rb_leaf *leaf);
/** Sends the changes that the connection has not been told yet. */
void rb_leaf_catch_up(struct rb_leaf *leaf);
/** Announces the account's mappings as they are after a reload; once for each reload. */
void rb_leaf_announce_mappings(struct rb_leaf *leaf);
/** Sends one line, if the permissions allow it. `weight` 0: the interest ends. */
void rb_leaf_send_interest(struct rb_leaf *leaf, struct rb_slice subject, struct rb_slice queue,
                           uint32_t weight);

static inline uint64_t rb_leaf_hash_names(struct rb_slice subject, struct rb_slice queue)
{
    return rb_slice_hash(subject) ^ (queue.len == 0 ? 0 : rb_slice_hash(queue) * 31);
}

/* leads.c - for connections that announce */
void rb_leaf_leads_begin(struct rb_leaf *leaf);
void rb_leaf_leads_end(struct rb_leaf *leaf);
/** Tells a hub of a subject of a new leader's queue group, or of its end. */
void rb_leaf_leads_announce(struct rb_leaf *leaf, struct rb_slice subject, struct rb_slice queue,
                            bool wanted);
/** Call when the account's mappings may have changed. */
void rb_leaf_leads_remap(struct rb_leaf *leaf);

/* imports.c */
#define RB_LEAF_HUB_PREFIX "_rb_hub_."
/** Takes the service imports over if no peer applies them. True: they apply to the connection's next message. */
bool rb_leaf_claim_imports(struct rb_conn *conn);
/** Subscribes `notice`, of which only routes tell. False: no memory, and the connection ends. */
bool rb_leaf_post_notice(struct rb_leaf *leaf, struct rb_slice subject,
                         struct rb_internal_sub *notice);
/** Tells the cluster of a link to a hub, if the account has service imports. Call when those may have changed. */
void rb_leaf_tell_link(struct rb_leaf *leaf);
void rb_leaf_withdraw_link(struct rb_leaf *leaf);
/** The hook `interest`. */
void rb_leafs_announce(void *ctx, struct rb_account *account, const struct rb_interest_news *news);
/** Returns the subject by which the account notices a loop; valid while the connection is up. */
struct rb_slice rb_leaf_loop_subject(const struct rb_leaf *leaf);

/* messages.c - messages in both directions, and the other side's interest */

void rb_leafs_hook_messages(struct rb_core_leafs *hooks);
void rb_leaf_init_subs(struct rb_leaf *leaf);
void rb_leaf_apply_interest(struct rb_leaf *leaf, const struct rb_route_op *op);
void rb_leaf_deliver(struct rb_leaf *leaf, const struct rb_route_op *op);

/* remote.c - which URL of a remote is dialled, and when */

/** Dials this shard's remotes, and ends those that a reload has removed or disabled. */
void rb_leaf_remotes_configure(struct rb_leafs *leafs);
/** Frees the remotes that have ended, unless they still have a connection. */
void rb_leaf_remotes_sweep(struct rb_leafs *leafs);
/** Returns the remote's part of the current options, for a dialled connection. */
const struct rb_leaf_remote *rb_leaf_remote_options(const struct rb_leaf *leaf);
/** Returns the configured URL whose scheme, or whose login, a dialled connection uses. */
const struct rb_cluster_route *rb_leaf_remote_url(const struct rb_leaf *leaf, bool for_login);
/** Replaces the URLs that the other side has told of. */
void rb_leaf_remote_discover(const struct rb_leaf *leaf, const struct rb_info *info);
void rb_leaf_remote_connected(const struct rb_leaf *leaf);
/** Puts the binding of a dialled connection's remote in force. */
void rb_leaf_remote_bind(const struct rb_leaf *leaf, struct rb_binding binding);
/** The hub has refused the login: ends the binding, but for that on which all others depend. */
void rb_leaf_remote_refused(const struct rb_leaf *leaf);
