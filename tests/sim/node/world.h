/* world.h - one simulated node, its clients, and what they may expect (docs/internals/testing.md).
 *
 *   run.c --seed--> workload.c: a plan, then actions --> session.c: sessions over the sim net,
 *                        |                                  every byte checked against the model
 *                        `--quiet--> turns.c: drain --> checker.c: what is missing, interest
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "client.h"
#include "core/account/sub.h"
#include "node.h"
#include "sweep.h"

#define SIM_QUEUES 3
#define SIM_SUBJECTS_MAX 40
#define SIM_PATTERNS_MAX 40
#define SIM_PATTERN_INBOX UINT32_MAX /* the session's own "id.N.*": only no-responders replies */
#define SIM_PLAIN UINT32_MAX         /* not in a queue group */
#define SIM_BODY_MAX 131072
#define SIM_HEADER_MAX 256

/** The plan of one seed, drawn before anything runs. */
struct sim_plan {
    struct rb_config config;
    struct rb_sim_net_options net;
    uint32_t shard_count, client_count, action_count, quiet_every;
    uint32_t body_max;
    uint32_t cork_permille, stall_permille, churn_permille, jump_permille, crime_permille;
    uint32_t starve_permille, steps_max;
    bool gates; /* clients are held back at random */
    bool log_all;
};

/** Subjects and patterns of the seed; match[pattern][subject]. */
struct sim_subjects {
    char literal[SIM_SUBJECTS_MAX][SIM_TEXT_MAX];
    bool odd[SIM_SUBJECTS_MAX]; /* not valid in pedantic mode */
    char pattern[SIM_PATTERNS_MAX][SIM_TEXT_MAX];
    bool match[SIM_PATTERNS_MAX][SIM_SUBJECTS_MAX];
    uint32_t literal_count, pattern_count;
};

struct sim_publication {
    uint32_t publisher, number; /* session index, 1.. */
    uint32_t subject, header_len, body_len;
    bool reply;
    uint64_t stamp;                          /* not later than it was handed to the net */
    uint32_t delivered_count, refused_count; /* MSGs anywhere; 503s */
    uint32_t queue_count[SIM_QUEUES];
};

struct sim_subscription {
    uint32_t pattern, queue;
    uint32_t created_op, ended_op, max_op; /* of the session; 0: not yet */
    uint64_t established;                  /* stamp of the PONG that followed; 0: not yet */
    bool ended, ended_confirmed, max_confirmed;
    uint32_t max, delivered;
    uint32_t *last; /* [publisher]: the greatest number that came */
    uint32_t last_cap;
    uint32_t *got; /* publications of this epoch */
    uint32_t got_count, got_cap;
};

enum sim_answer { SIM_OK, SIM_PONG, SIM_BAD_SUBJECT, SIM_BAD_PUBLISH, SIM_LAST_WORDS };
struct sim_expect {
    enum sim_answer answer;
    uint32_t op, pub_count; /* of a PING: publications that its PONG confirms */
};

/** One connection of a client, from connect to end; a reconnect is a new session. */
struct sim_session {
    struct sim_world *world;
    uint32_t index;
    struct sim_client client;
    bool connect_sent, verbose, pedantic, echo, headers, no_responders, reconnected;
    uint32_t protocol;
    bool dying; /* did something that must end the connection */
    uint64_t dying_ns;
    const char *last_words; /* the -ERR it should hear; NULL: silence */
    bool heard_last_words, heard_stale, heard_info, info_due, ponged;
    struct sim_expect *expects;
    uint32_t expect_head, expect_count, expect_cap;
    uint32_t op_count, epoch_op;
    uint32_t *pubs; /* [number - 1]: index in the world */
    uint32_t pub_count, pub_cap, pub_confirmed;
    struct sim_subscription *subs; /* [sid - 1] */
    uint32_t sub_count, sub_cap;
};

struct sim_world;

SWEEP_TOTALS(sessions, publications, deliveries, refusals, quiet_points, time_jumps, ended_slow,
             over_pending, over_deadline, ended_stale, ended_by_reset, ended_for_errors,
             turns_in_tight_mail, waiting_connects, waits_at_gates, crossed, answered, denied_pubs,
             denied_subs, refused_logins, doomed);

struct acct_world;

struct sim_world {
    struct acct_world *acct; /* NULL: the plain simulation */
    bool lazy_work;          /* helper jobs come back late */
    struct seed seed;
    uint64_t now_ns;
    bool stopping;
    struct sim_plan plan;
    struct sim_subjects subjects;
    struct totals *totals;
    /* the node */
    struct rb_sim_net *net;
    struct node node;
    struct node_preset preset;
    struct sim_client **clients; /* of the sessions of either kind */
    uint32_t client_count, client_cap;
    uint32_t starved;        /* a shard that gets no turn until the next drain; UINT32_MAX: none */
    struct rb_env gate_draw; /* apart, so that seeds without gates mean what they meant */
    uint64_t tickets[RB_SHARDS_MAX]; /* of each shard's gate; 0: open */
    bool gates_move;
    /* the model */
    uint64_t stamp;
    struct sim_session **sessions;
    uint32_t session_count, session_cap;
    struct sim_publication *pubs;
    uint32_t pub_count, pub_cap, epoch_pub;
    bool group_unstable[SIM_QUEUES];   /* a member went, or may go, in this epoch */
    bool group_disordered[SIM_QUEUES]; /* somebody heard a publisher out of order */
    uint8_t scratch[SIM_BODY_MAX + SIM_HEADER_MAX];
};

#define sim_fail(w, ...) seed_fail(&(w)->seed, __VA_ARGS__)
#define sim_trace(w, ...) seed_trace(&(w)->seed, __VA_ARGS__)
#define sim_below(w, bound) seed_below(&(w)->seed, bound)
#define sim_chance(w, permille) seed_maybe(&(w)->seed, permille)

/* turns.c */
bool sim_node_start(struct sim_world *w);
/** Connects the next client, which has its `hear` and `owner`. False: the seed has failed. */
bool sim_dial(struct sim_world *w, struct sim_client *client);
uint32_t sim_count_open(const struct sim_world *w);
/** Sends what the client has said, unless the plan holds it back. */
void sim_flush_some(struct sim_world *w, struct sim_client *client);
/** Reads at most `cap` bytes and checks them; true if something came or the end was seen. */
bool sim_read(struct sim_world *w, struct sim_client *client, size_t cap);
/** One turn of shard `index`. */
bool sim_turn(struct sim_world *w, uint32_t index);
/** Every shard once, in random order. */
bool sim_turn_all(struct sim_world *w);
/** Until nothing moves any more: clients have read all, the net is empty, the shards idle. */
void sim_drain(struct sim_world *w);
/** Lets `ns` pass, with everybody awake who is not stalled. */
void sim_pass_time(struct sim_world *w, uint64_t ns);
/** Stops the shards, checks what must be left of them, frees everything of the node. */
void sim_node_stop(struct sim_world *w);

/* session.c */
struct sim_session *sim_session_open(struct sim_world *w);
void sim_session_connect(struct sim_session *s);
void sim_session_sub(struct sim_session *s, uint32_t pattern, uint32_t queue, uint32_t max);
/** A SUB with the sid of a subscription that stands: to be ignored. */
void sim_session_sub_again(struct sim_session *s, uint32_t sub, uint32_t pattern);
void sim_session_sub_invalid(struct sim_session *s);
/** max 0: now. */
void sim_session_unsub(struct sim_session *s, uint32_t sub, uint32_t max);
struct sim_publication *sim_session_pub(struct sim_session *s, uint32_t subject,
                                        uint32_t header_len, uint32_t body_len, bool reply);
void sim_session_ping(struct sim_session *s);
/** Breaks the protocol in one of several ways; the server must end the connection. */
void sim_session_crime(struct sim_session *s);
void sim_session_close(struct sim_session *s, bool reset);
void sim_sessions_free(struct sim_world *w);
/** The subscription stands as far as the model knows. */
bool sim_sub_live(const struct sim_session *s, const struct sim_subscription *sub);
const char *sim_sub_text(const struct sim_session *s, const struct sim_subscription *sub,
                         char out[SIM_TEXT_MAX]);

/* checker.c */
/** Server ended `s`: was it allowed to? */
void sim_check_end(struct sim_session *s);
/** After a drain; begins the next epoch. */
void sim_check_quiet(struct sim_world *w);
void sim_check_empty(struct sim_world *w);

/* interest.c */
/** What one shard knows of a subject and queue. */
struct sim_interest {
    char subject[SIM_TEXT_MAX], queue[SIM_TEXT_MAX];
    enum rb_queue_kind kind;
    uint32_t shard, local, remote[RB_SHARDS_MAX];
    bool first;     /* of its subject and queue, after sim_check_agreement() */
    uint32_t total; /* in the first: the sum of `local` of all shards */
};
struct sim_interests {
    struct sim_interest *items; /* the caller frees them */
    uint32_t count, cap;
};
struct sim_interests sim_list_interests(struct sim_world *w, uint32_t account);
/** Each shard knows exactly what each other one wants. */
void sim_check_agreement(struct sim_world *w, const char *account, struct sim_interests *all);
/** Neither the node nor a transport has a connection. */
void sim_check_no_conns(struct sim_world *w);

/* workload.c */
void sim_plan_draw(struct sim_world *w);
void sim_workload_run(struct sim_world *w);

extern const char *const sim_queue_names[SIM_QUEUES];

static inline const char *sim_json_bool(bool value)
{
    return value ? "true" : "false";
}

/* session.c */
uint32_t sim_fill_payload(const struct sim_publication *pub, uint8_t *out);

/* session_hear.c */
void sim_hear_message(struct sim_session *s, const struct sim_op *heard);
