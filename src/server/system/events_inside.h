/* events_inside.h - shared by events.c and events_services.c. */
#pragma once

#include "core/deliver/deliver.h"
#include "core/deliver/request.h"
#include "server/monitor/monitor.h"
#include "server/resolver/resolver.h"
#include "server/shard/shard.h"
#include "server/system/events.h"
#include "server/system/events_docs.h"
#include "server/system/services.h"

/** A subject that the server itself subscribes to. */
struct rb_service {
    struct rb_internal_sub internal;
    struct rb_events *events;
    enum rb_request_kind kind;
    enum rb_monitor_doc doc;
    bool own; /* answers about the requestor's own account */
};

struct rb_claims;
struct rb_far_conns;

/** Services that every account has (imports of nats-server). */
#define RB_IMPORTED_SERVICES 4
/** Services of the system account. */
#define RB_SYSTEM_SERVICES_MAX 64

struct rb_events {
    struct rb_core *core;
    struct rb_node_shared *shared;
    struct rb_timer statsz_timer, accounts_timer;
    struct rb_chore accounts_chore; /* work of accounts_timer */
    uint32_t account_at;            /* id of the next one */
    bool asks;                      /* to ask other servers, too (far_conns.c) */
    uint64_t statsz_interval_ns, statsz_last_ns;
    struct rb_process_usage usage;
    enum rb_err err; /* of an account that came up */
    /* Services */
    struct rb_account *system; /* account with the system services; NULL: none */
    struct rb_service services[RB_SYSTEM_SERVICES_MAX];
    uint32_t service_count;
    struct rb_internal_sub
        latency; /* of responders on other servers (core/deliver/latency_remote.h) */
    struct rb_inbox tally_inbox;
    struct rb_list tallies; /* subscribers.c */
    uint32_t tally_count;
    uint64_t tally_id;
    struct rb_inbox rounds_inbox; /* ask_peers.c, like the next two */
    struct rb_list rounds;
    uint64_t round_id;
    struct rb_far_conns *far; /* far_conns.c; NULL: no other servers, or not shard 0 */
    struct rb_claims *claims; /* claims.c; NULL: no operator mode, or not shard 0 */
};

#define RB_ORIGIN(events) (&(struct rb_event_origin){ (events)->shared, (events)->core->settings })

/** True if the server has gateways or leaf nodes. */
static inline bool rb_events_reach_beyond(const struct rb_events *events)
{
    return events->core->settings->gateway != NULL || events->core->settings->leaf != NULL;
}

/** True if it has those, or a cluster. */
static inline bool rb_events_reach_others(const struct rb_events *events)
{
    return events->shared->members != NULL || rb_events_reach_beyond(events);
}

/* subscribers.c: subscriptions of a subject on all servers */

/**
 * Subscribes to answers of other servers; call when the system account is up on this shard, and
 * there may be others. RB_ERR_MEMORY.
 */
enum rb_err rb_tallies_listen(struct rb_events *events);
/** Asks all servers; the sum is the answer to `msg`. False: only this one has to be asked. */
bool rb_tally_begin(struct rb_events *events, struct rb_account *account, const struct rb_msg *msg,
                    struct rb_slice body);
void rb_tally_timer(struct rb_events *events, struct rb_timer *timer);
void rb_tallies_free(struct rb_events *events);

/* ask_peers.c */

/** Frees the rounds of requests that nobody waits for, or all. */
void rb_peer_rounds_forget(struct rb_events *events, bool all);

/* claims.c: the resolver's requests */

/** Subscribes to them; call on shard 0 when the system account is up. RB_ERR_MEMORY. */
enum rb_err rb_claims_listen(struct rb_events *events);
/** Tells the resolver that another server has come. */
void rb_claims_greet(const struct rb_events *events);
extern const struct rb_resolver_host rb_claims_host;

/* far_conns.c: connections of accounts on other servers */

/** Begins the exchange with other servers; call when the system account is up. RB_ERR_MEMORY. */
enum rb_err rb_far_conns_begin(struct rb_events *events);
void rb_far_conns_free(struct rb_far_conns *far); /* NULL is allowed */
/** Returns the number of known servers outside the cluster. NULL is allowed. */
uint32_t rb_far_conns_foreign_count(const struct rb_far_conns *far);
/** Handles a change of the cluster's servers. */
void rb_far_conns_peers(void *ctx);
/** Handles an account that came up. */
void rb_far_conns_account(struct rb_events *events);
/** Handles accounts_timer: forgets silent servers. True: ask a new one about accounts that have a limit. */
bool rb_far_conns_greeting(struct rb_events *events);
/** Asks all servers for an account's connections there, if the account has a limit. */
void rb_far_conns_ask(struct rb_events *events, struct rb_account *account);

/** Makes the account's services, and the system's if it is the system account. */
enum rb_err rb_events_serve(struct rb_events *events, struct rb_account *account);
void rb_events_stop_serving(void *ctx, struct rb_account *account);
/** Publishes a STATSZ document, if it has a subscriber. */
void rb_events_statsz(struct rb_events *events, struct rb_account *account,
                      struct rb_slice subject);
/** Sends the next broadcast of STATSZ at once. */
void rb_events_broadcast(struct rb_events *events);
/** Publishes a finished text in `account` and frees it. */
void rb_events_send(struct rb_account *account, struct rb_slice subject, struct rb_out *text);
