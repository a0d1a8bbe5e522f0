/* inplace_inside.h - what the files of a recovery in place share.
 *
 *   answer.c       the request, and its answer          job.c          one stream, from its manifest until it serves
 *   plan.c         all streams of a request             job_objects.c  its messages
 *   choose.c       which histories those are            turn.c         the home's part
 */
#pragma once

#include "base/duration.h"
#include "base/number.h"
#include "js/bucket/inventory.h"
#include "js/inplace/inplace.h"

constexpr size_t INPLACE_REASON_MAX = 800;
constexpr uint32_t INPLACE_OBJECTS_AHEAD = 8;

/** What a request asks for. Empty texts do not narrow it. */
struct inplace_wish {
    struct rb_slice account, stream, manifest;
    bool allow_loss;
};

/** Those from RECOVERED on are final. */
enum inplace_state : uint8_t {
    INPLACE_AWAITS_OWNER,
    INPLACE_QUEUED,
    INPLACE_RUNS,
    INPLACE_RECOVERED,
    INPLACE_EXISTS,
    INPLACE_SKIPPED,
    INPLACE_FAILED,
    INPLACE_STATES,
};

/** What the plan tells the homes about a stream. In a call, its configuration follows as JSON. */
struct inplace_order {
    uint64_t plan;
    uint32_t item, plan_home, stream_home;
    struct rb_js_object_name manifest; /* its prefix is the bucket's */
    uint64_t newest_ns;                /* of the history's manifests */
    bool allow_loss;
    bool is_new; /* the cluster still removes a stream with its time of creation */
};

struct inplace_progress {
    enum inplace_state state;
    uint32_t consumers;
    uint64_t messages, lost_messages, read_bytes;
};

/** A stream of the plan. */
struct inplace_item {
    const struct rb_js_history *history;
    struct inplace_progress progress;
    const char *reason; /* in the plan's arena; NULL: none */
    uint64_t until_ns;  /* of its owner's mark, as the plan first saw it */
    uint64_t heard_ns;
    struct rb_js_location *location; /* held and reserved until the state is final */
    struct rb_js_ledger *ledger;     /* likewise held */
};

struct inplace_plan {
    uint64_t id;
    struct rb_arena *arena; /* which has this */
    struct inplace_wish wish;
    enum : uint8_t { PLAN_LISTS, PLAN_RUNS, PLAN_IS_DONE } step;
    const char *error; /* why it has no items; NULL: none */
    bool is_told;      /* a request has got its result */
    struct rb_js_inventory inventory;
    struct inplace_item *items;
    uint32_t item_count, counts[INPLACE_STATES];
    uint32_t next;             /* no item before it is queued */
    uint64_t begun_ns, due_ns; /* of the plan; of its next look at owners and jobs, or its end */
    uint64_t logged_ns;
};

enum job_step : uint8_t {
    JOB_READS,
    JOB_BUILDS_CLAIM,
    JOB_CLAIMS,
    JOB_LISTS,
    JOB_MAKES,
    JOB_FILLS,
    JOB_ADDS_CONSUMERS,
    JOB_ADOPTS,
    JOB_UNMARKS,
    JOB_SAVES,
    JOB_JOINS,
    JOB_UNCLAIMS, /* after a failure */
    JOB_ENDS,
};

struct inplace_job {
    struct rb_list link;
    struct rb_js *js;
    struct rb_arena *arena; /* which has this, and the next three */
    struct rb_slice account;
    struct rb_js_stream_config *config, working;
    struct inplace_order order;
    enum job_step step;
    struct inplace_progress progress;
    char reason[INPLACE_REASON_MAX];
    uint64_t due_ns, report_ns;
    uint64_t failing_ns, retry_ns; /* since when the bucket fails; when it is asked again */
    struct rb_js_stream *stream;   /* during a step; NULL: it has none */
    bool has_stream, is_made;
    struct rb_js_change change;
    struct rb_js_download download;
    struct rb_reader items; /* of the download, as far as the step has come */
    struct rb_js_object_name claim;
    struct rb_out claim_bytes;
    size_t block_offset;
    struct rb_js_object_call call; /* writes or deletes one name */
    bool has_called;
    struct rb_js_name_cursor names;
    struct rb_out manifests,
        marks;       /* encoded names of the history's other manifests, and of those with a mark */
    bool has_source; /* among those */
    struct rb_map listed; /* the stream's objects, by name */
    /* job_objects.c */
    struct job_object {
        struct rb_js_object_entry entry; /* as in the manifest */
        struct rb_js_block_cursor cursor;
    } objects[INPLACE_OBJECTS_AHEAD]; /* a ring */
    uint32_t first, count;
    enum : uint8_t { JOB_AT_ENTRY, JOB_AT_LINES, JOB_AT_RECORDS } part; /* of the first */
    enum rb_err damage;                                                 /* that it has shown */
    struct rb_slice rest;                                               /* of its present block */
    struct rb_js_directory_line line;
    struct rb_js_run_cursor runs;
};

/** Of a home. */
struct rb_js_inplace {
    struct rb_js_access access;
    struct inplace_plan *plan; /* NULL: none */
    struct rb_list jobs;
    uint64_t due_ns;
};

/* turn.c */
/** Also asks for a turn. NULL: memory refused. */
struct rb_js_inplace *rb_js_inplace_need(struct rb_js *js);
/** In a cluster, only the meta leader goes on, so that no two servers recover one stream. */
bool rb_js_inplace_may_run(const struct rb_js *js);
#define INPLACE_NO_LEAD "this server no longer leads the meta group; send the request again"

/* plan.c */
/** Replaces the home's plan, which is done. False: memory refused. */
bool rb_js_inplace_plan_begin(struct rb_js *js, const struct inplace_wish *wish);
/** Returns when it is due again. */
uint64_t rb_js_inplace_plan_step(struct rb_js *js);
void rb_js_inplace_plan_free(struct rb_js *js);
/** `format` NULL: without a reason. */
[[gnu::format(printf, 5, 6)]] void rb_js_inplace_set_state(const struct rb_js *js,
                                                           struct inplace_plan *plan,
                                                           struct inplace_item *item,
                                                           enum inplace_state state,
                                                           const char *format, ...);
/** From any home to the order's plan. */
void rb_js_inplace_report(struct rb_js *js, const struct inplace_order *order,
                          const struct inplace_progress *progress, const char *reason);

/* choose.c */
/** Makes the plan's items from its inventory. False: memory refused. */
bool rb_js_inplace_choose(struct rb_js *js, struct inplace_plan *plan);
/** For an item that awaits its owner, when the inventory has new marks. */
void rb_js_inplace_look_at_owner(const struct rb_js *js, struct inplace_plan *plan,
                                 struct inplace_item *item);

/* job.c */
/** Takes an order in the account's home. */
void rb_js_inplace_take_order(struct rb_js *js, struct rb_js_call *call);
/** Sets job->due_ns. False: the job has ended, and is to be freed. */
bool rb_js_inplace_job_step(struct inplace_job *job);
void rb_js_inplace_job_free(struct inplace_job *job);
/** Sets the reason, and returns RB_ERR_CANCELED. */
[[gnu::format(printf, 2, 3)]] enum rb_err rb_js_inplace_fail(struct inplace_job *job,
                                                             const char *format, ...);

/* job_objects.c */
/** As the readers of js/bucket/access.h; RB_ERR_CANCELED: the job has failed. */
[[nodiscard]] enum rb_err rb_js_inplace_fill(struct inplace_job *job);
/** For job->listed. */
uint64_t rb_js_inplace_hash_name(const struct rb_js_object_name *name);
