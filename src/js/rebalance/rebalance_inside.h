/* rebalance_inside.h - what the files of a rebalance share.
 *
 *   answer.c   the request, and its answer         plan.c      which replicas move
 *   run.c      the steps of a run                  streams.c   what the accounts' homes do for it
 */
#pragma once

#include "base/duration.h"
#include "base/number.h"
#include "js/meta/place.h"
#include "js/rebalance/rebalance.h"

constexpr uint32_t REBALANCE_MOVES_MAX = 4; /* streams at a time */

/** Servers, by their places in the run's list. */
struct server_set {
    uint64_t words[RB_JS_SERVERS_MAX / 64];
};

static inline bool set_has(struct server_set set, uint32_t server)
{
    return (set.words[server / 64] >> server % 64 & 1) != 0;
}

static inline void set_flip(struct server_set *set, uint32_t server)
{
    set->words[server / 64] ^= UINT64_C(1) << server % 64;
}

static inline bool sets_equal(struct server_set a, struct server_set b)
{
    return memcmp(&a, &b, sizeof(a)) == 0;
}

/** Begins each call of a run, and its reply. The numbers name the servers of the sets. */
struct rebalance_head {
    uint64_t serial; /* of the listing and its plan */
    uint32_t server_count;
    uint64_t numbers[RB_JS_SERVERS_MAX];
};

/** How far a home has listed its streams. A reply has it again, and then each stream's facts with the two names. */
struct rebalance_cursor {
    struct rebalance_head head;
    uint32_t page;
    struct rb_list
        *account; /* in that home's js->accounts.all, which only grows; NULL: the first */
    uint8_t name[RB_JS_NAME_MAX], name_len;
    bool is_at_end;
};

struct rebalance_facts {
    struct server_set members;
    struct server_set allowed; /* its members, and the servers that may get a replica now */
    bool has_several, needs_zones;
    uint16_t account_len, name_len;
};

/** Those from MOVED on are final. */
enum move_state : uint8_t { MOVE_QUEUED, MOVE_RUNS, MOVE_MOVED, MOVE_SKIPPED };

/** Asks the account's home to begin a move, or how it stands. The stream's name follows. The reply has the new state. */
struct rebalance_order {
    struct rebalance_head head;
    struct server_set from, to;
    uint32_t number; /* of the stream in the listing */
    enum move_state state;
};

struct rebalance_stream {
    struct rebalance_stream *next;
    struct rb_slice account, name;
    struct rebalance_facts facts;
    struct server_set planned;
    uint32_t number;
    enum move_state state;
};

struct rebalance_server {
    const char *name;
    uint32_t cluster, zone; /* the place of the first server with the same; zone UINT32_MAX: none */
    uint32_t listed;        /* replicas */
    uint32_t planned, planned_several; /* replicas, and those of streams that have several */
    bool is_evacuated;
};

/** Where the search for the next move stands. */
struct rebalance_search {
    bool takes_singles;
    /* [donor * server_count + receiver]: no stream before it can move between those. NULL: none can. */
    struct rebalance_stream **candidates;
};

struct rb_js_rebalance {
    struct rb_js_api_timed timed;
    struct rb_js *js;
    enum rebalance_step : uint8_t {
        REBALANCE_LISTS,
        REBALANCE_PLANS,
        REBALANCE_MOVES,
        REBALANCE_IS_PLANNED, /* this and the next two are final */
        REBALANCE_IS_DONE,
        REBALANCE_IS_STOPPED,
    } step;
    bool is_dry, is_told;
    const char *why_stopped;
    uint32_t moved_count, skipped_count; /* of streams, by all its plans */
    uint32_t moved_before;               /* when the present plan began */
    struct rb_arena *arena;              /* has all that the rest points to */
    struct rebalance_cursor cursor;
    uint32_t home; /* that lists */
    struct rebalance_server servers[RB_JS_SERVERS_MAX];
    struct rebalance_stream *streams, **last; /* from MOVES on, only those that move */
    uint32_t stream_count, left_count;        /* listed; of the moves, those that are not final */
    struct rebalance_search search;
    struct rebalance_stream *queued, *moving[REBALANCE_MOVES_MAX];
};

static inline bool rebalance_has_ended(const struct rb_js_rebalance *run)
{
    return run->step >= REBALANCE_IS_PLANNED;
}

/* run.c */
/** Replaces the home's run. False: memory refused. */
bool rb_js_rebalance_begin(struct rb_js *js, bool is_dry);
/** No further move begins. */
void rb_js_rebalance_stop(struct rb_js_rebalance *run, const char *why);
void rb_js_rebalance_take_page(struct rb_js *js, struct rb_js_call *call);
void rb_js_rebalance_take_state(struct rb_js *js, struct rb_js_call *call);

/* plan.c */
/** Call when all streams are listed. False: memory refused. */
bool rb_js_rebalance_plan_begin(struct rb_js_rebalance *run);
/** Changes `planned` of streams and servers, for a slice of a turn. True: the plan is whole. */
bool rb_js_rebalance_plan_step(struct rb_js_rebalance *run);

/* streams.c; these take a cursor and an order */
void rb_js_rebalance_list(struct rb_js *js, struct rb_js_call *call);
void rb_js_rebalance_move(struct rb_js *js, struct rb_js_call *call);
