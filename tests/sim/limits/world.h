/* world.h - servers of which one or all have little of a resource, and the client that uses it up. */
#pragma once

#include "client.h"
#include "hosts.h"
#include "sweep.h"

#define MIB (UINT64_C(1) << 20)
#define SERVERS_MAX 3
#define ANSWER_BYTES 8192

SWEEP_TOTALS(cells, refusals, snapshots, rejoins);

enum resource { DISK, QUOTA, MEMORY, RESOURCES };
/** Of server 0, which is short. With ALL the two others are short, too. */
enum role { SINGLE, LEADER, FOLLOWER, ALL, ROLES };

struct world {
    struct seed seed;
    struct totals *totals;
    uint64_t now_ns;
    struct rb_sim_net *net;
    struct sim_hosts hosts;
    struct node nodes[SERVERS_MAX];
    enum resource resource;
    enum role role;
    uint64_t capacity_bytes;
    char wanted_line[128]; /* in the log of a short server */
    bool logged;
    bool majority_full; /* a leader has logged that it refuses because most replicas lack room */

    struct sim_client client; /* at server 0 */
    uint32_t asked, waiting;  /* the tag of the last requests, and how many have no answer */
    uint32_t accepted, refused;
    char answer[ANSWER_BYTES], reply_to[SIM_TEXT_MAX]; /* the last one */

    uint32_t made;   /* by the growth, or tried */
    uint64_t stored; /* messages of stream G that were acknowledged, and not purged */
};

/** A row of the table. */
struct growth {
    const char *name;
    enum rb_growth reported_as;
    uint32_t resources; /* that it uses up, as bits */
    uint32_t bounded;   /* those of them of which it takes only a part, however much it grows */
    /** Adds some. False: the server has refused. */
    bool (*grow)(struct world *w);
    /** Removes most, as an operator would. */
    void (*shrink)(struct world *w);
    void (*begin)(struct world *w); /* may be NULL */
};
extern const struct growth growths[];
extern const uint32_t growth_count;

/* run.c */
const char *stream_config(const struct world *w, const char *name, const char *subject,
                          uint64_t window_ns);

/* servers.c */
void servers_begin(struct world *w);
void servers_end(struct world *w);
/** Ends the client's connection, and makes a new one. */
void log_in(struct world *w);
/** Sends a request without waiting. */
void request(struct world *w, const char *subject, const char *headers, const char *body);
/** Waits for the answers to those; returns how many have succeeded. Only a change of leader may leave some out. */
uint32_t await_answers(struct world *w);
/** One request, which has to succeed within some seconds. Returns its answer. */
const char *ask(struct world *w, const char *subject, const char *body);
/** A text of so many bytes, at most 16,000. */
const char *filler(uint32_t bytes);

/** What the monitor of a server says. */
struct status {
    bool healthy;        /* /healthz */
    char findings[4096]; /* critical ones and lags: "kind about stream: cause", a line each */
    char refusals[4096]; /* the samples of ringbus_refusals_total */
};
struct status status_of(struct world *w, uint32_t host);
