/* validate.c - requests that make, change and delete streams of a cluster. The home of the account on the
 * server that leads the meta group judges them alone.
 *
 *   configuration -> compared with all streams of the account -> servers chosen -> proposed
 *     -> decided: the stream's leader carries it out and answers (applied.c)
 *   delete -> decided -> a majority of its servers has ended the stream -> answered here
 *
 * 1. All streams of the cluster count, and what was proposed here and is not decided yet.
 * 2. While a change of a stream is not decided, further requests about it wait: what they are compared
 *    with could vanish. Those with a configuration also wait for its answer, which their record would replace.
 * 3. A request that the stream's leader does not answer in time gets an error from here.
 * 4. A new stream whose servers have just died would have no leader until they return. So its record is held until
 *    they have answered a question. If one of them turns out to be offline, the request is judged anew.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/nuid.h"
#include "js/control/control_inside.h"
#include "js/control/gather_inside.h"
#include "js/meta/assign.h"
#include "js/meta/claims.h"
#include "js/meta/place.h"
#include "js/source/source.h"

#define AGAIN_NS UINT64_C(10000000)
/* After that time a delete stands, though nobody knows of a majority that has ended the stream. Most clients wait
 * for five seconds. */
#define ENDED_NS UINT64_C(4000000000)
#define PROBE_NS UINT64_C(200000000) /* the connections of a killed server end within that */
#define FITS_NS UINT64_C(2000000000)
#define ENDED_AGAIN_NS UINT64_C(20000000)
#define BUSY_NS UINT64_C(4000000000)   /* a request that has no answer by then gets an error */
#define ANSWER_NS UINT64_C(2000000000) /* a leader of release 0.2.0 does not report its answer */

const struct rb_js_stream_config *rb_js_config_of(const struct rb_js_account *account,
                                                  struct rb_slice name)
{
    const struct rb_js_assignment *assignment =
        account->assignments.next == NULL ? NULL : rb_js_assignment_find(account, name);
    return assignment == NULL ? NULL : &assignment->doc->config;
}

/* ---- compared with the other streams ---- */

static bool check_limits(struct rb_js_judged *j, const struct rb_js_claimed *others)
{
    const struct rb_js_limits *limits = &j->request->account->limits;
    const struct rb_js_stream_config *config = j->config;
    bool memory = config->storage == RB_JS_MEMORY;
    int64_t limit = memory ? limits->max_memory : limits->max_storage;
    if (j->assignment == NULL && limits->max_streams > 0 &&
        others->streams >= limits->max_streams) {
        return judged_refuse(j, RB_JS_E_MAX_STREAMS);
    }
    if (config->max_consumers > 0 && limits->max_consumers > 0 &&
        config->max_consumers > limits->max_consumers) {
        return judged_refuse(j, RB_JS_E_MAX_CONSUMERS);
    }
    int64_t bytes = config->max_bytes > 0 ? rb_js_claimed_bytes(config) : j->assignment == NULL;
    bool grows = j->assignment == NULL || bytes > rb_js_claimed_bytes(&j->assignment->doc->config);
    if (grows && limit >= 0 && bytes > limit - others->reserved_bytes) {
        return judged_refuse(j, memory ? RB_JS_E_MEMORY : RB_JS_E_STORAGE);
    }
    return true;
}

static bool compare(struct rb_js_judged *j)
{
    struct rb_js_claimed others;
    if (!rb_js_claims_compare(j->request->account, j->config, j->assignment, &others)) {
        return judged_refuse(j, RB_JS_E_RESOURCES);
    }
    if (others.overlap) {
        return judged_refuse(j, RB_JS_E_SUBJECT_OVERLAP);
    }
    return check_limits(j, &others) && rb_js_source_filters(j->config, &j->error);
}

/* ---- proposals ---- */

static void run_again(struct rb_js_api_timed *timed)
{
    rb_js_barrier_add(&RB_CONTAINER(timed, struct rb_js_request, timed)->barrier);
}

static void judge_again(struct rb_js_request *request)
{
    if (request->arena != NULL) { /* it reads its document once more */
        rb_arena_destroy(request->arena);
        request->arena = NULL;
    }
    request->timed.fired = run_again;
    uint64_t now_ns = request->js->now_ns;
    rb_wheel_arm(&request->js->wheel, &request->timed.timer,
                 now_ns + rb_js_pause_ns(now_ns - request->since_ns, AGAIN_NS));
}

/* Rule 3. If the record was decided after all, the stream's leader has answered. */
static void look_for_record(struct rb_js_api_timed *timed)
{
    struct rb_js_request *request = RB_CONTAINER(timed, struct rb_js_request, timed);
    const struct rb_js_assignment *assignment =
        rb_js_assignment_any(request->account, request->name);
    if (assignment != NULL && assignment->doc->answer != NULL &&
        rb_slice_equal(assignment->doc->answer->reply, request->reply)) {
        rb_js_request_free(request);
    } else {
        rb_js_answer_code(request, RB_JS_E_UNAVAILABLE, NULL);
    }
}

void rb_js_judged_decided(struct rb_js_proposal *proposal, enum rb_err err)
{
    struct rb_js_judged *j = RB_CONTAINER(proposal, struct rb_js_judged, proposal);
    struct rb_js_request *request = j->request;
    request->proposes = false;
    rb_js_gather_end(request);
    if (request->account == NULL || err == RB_OK) {
        rb_js_request_free(request);
    } else if (request->js->closing) {
        rb_js_answer_code(request, RB_JS_E_UNAVAILABLE, NULL);
    } else if (err == RB_ERR_STALE && j->withdrawn) {
        judge_again(request);
    } else if (err == RB_ERR_LEADER) {
        request->timed.fired = look_for_record;
        rb_wheel_arm(&request->js->wheel, &request->timed.timer, request->since_ns + BUSY_NS);
    } else {
        rb_js_answer_code(request, err == RB_ERR_SPACE ? RB_JS_E_STORAGE : RB_JS_E_UNAVAILABLE,
                          NULL);
    }
}

void rb_js_judged_propose(struct rb_js_judged *j,
                          void (*done)(struct rb_js_proposal *, enum rb_err))
{
    struct rb_js_request *request = j->request;
    j->proposal.done = done;
    request->proposes = true; /* done() may come before the call returns */
    enum rb_err err = rb_js_meta_propose(request->account, &j->doc, &j->proposal);
    if (err != RB_OK) {
        request->proposes = false;
        rb_js_answer_code(request, err == RB_ERR_MEMORY ? RB_JS_E_RESOURCES : RB_JS_E_UNAVAILABLE,
                          NULL);
    }
}

/* Rule 2. True: the request waits, or was refused. */
static bool must_wait(struct rb_js_request *request, bool has_config)
{
    const struct rb_js_assignment *assignment =
        rb_js_assignment_any(request->account, request->name);
    if (assignment == NULL ||
        (assignment->version != 0 && (!has_config || rb_js_assignment_answered(assignment) ||
                                      request->js->now_ns >= assignment->known_ns + ANSWER_NS))) {
        return false;
    }
    if (request->js->now_ns > request->since_ns + BUSY_NS) {
        rb_js_answer_code(request, RB_JS_E_UNAVAILABLE, NULL);
        return true;
    }
    judge_again(request);
    return true;
}

/* Copies what is known of all servers, so that it ends with the request. */
static bool list_servers(struct rb_js_judged *j)
{
    struct rb_js_request *request = j->request;
    struct rb_js_servers servers;
    if (rb_js_servers_open(request->js, &servers) && servers.count > 0) {
        size_t bytes = servers.count * sizeof(*servers.items);
        j->servers.items = rb_arena_take(request->arena, bytes);
        if (j->servers.items != NULL) {
            memcpy(j->servers.items, servers.items, bytes);
            j->servers.count = servers.count;
        }
    }
    rb_js_servers_close(request->js, &servers);
    return j->servers.count > 0;
}

struct rb_js_judged *rb_js_judged_begin(struct rb_js_request *request,
                                        struct rb_js_stream_config *config)
{
    struct rb_arena *arena =
        must_wait(request, config != NULL) ? NULL : rb_js_request_arena(request);
    if (arena == NULL) {
        return NULL;
    }
    struct rb_js_judged *j = rb_arena_take(arena, sizeof(*j));
    if (j == NULL) {
        rb_js_answer_code(request, RB_JS_E_RESOURCES, NULL);
        return NULL;
    }
    *j =
        (struct rb_js_judged){ .proposal = { .until_ns = request->since_ns + BUSY_NS },
                               .request = request,
                               .assignment = rb_js_assignment_find(request->account, request->name),
                               .config = config };
    j->answer = (struct rb_js_assignment_answer){ .type = rb_slice_text(request->endpoint->type),
                                                  .reply = request->reply,
                                                  .client = request->client,
                                                  .of_system = request->of_system };
    /* The assignment's own document does not outlive the proposal. */
    bool copied = j->assignment == NULL ||
                  rb_doc_copy(arena, &rb_js_meta_record_type, j->assignment->doc, &j->doc);
    j->doc.answer = &j->answer;
    if (!copied || !list_servers(j)) {
        judged_refuse(j, RB_JS_E_RESOURCES);
        judged_answer_refused(j);
        return NULL;
    }
    return j;
}

/* No server would answer the record. */
static bool refuse_lost(struct rb_js_judged *j)
{
    bool lost = j->assignment != NULL && rb_js_lost_with_server(j->request->js, j->assignment);
    if (lost) {
        rb_js_answer_code(j->request, RB_JS_E_STREAM_OFFLINE_WHY, RB_JS_ONLY_REPLICA_LOST);
    }
    return lost;
}

/* ---- create ---- */

static bool describe_new(struct rb_js_judged *j)
{
    struct rb_js_request *request = j->request;
    const struct rb_js_account *account = request->account;
    if (!compare(j) || !rb_js_judged_choose(j, NULL, NULL)) {
        return false;
    }
    j->doc.account = account->account->name;
    j->doc.config = *j->config;
    j->doc.created = request->js->wall_ns;
    j->doc.preferred = j->members[rb_env_below(request->js->env, j->doc.members.count)];
    j->doc.first = rb_js_first_members(request->arena, j->doc.account, &j->doc.members,
                                       j->servers.items, j->servers.count);
    return j->doc.first.len > 0 || judged_refuse(j, RB_JS_E_RESOURCES);
}

static bool take_probe(struct rb_js_request *request, struct rb_slice answer)
{
    return false;
}

static void have_probed(struct rb_js_request *request, bool complete)
{
    struct rb_js_judged *j = request->state;
    struct rb_js_servers servers;
    if (!complete && rb_js_servers_open(request->js, &servers)) {
        for (uint32_t i = 0; i < j->probed.count; i++) {
            const struct rb_js_server *server = rb_js_server_named(&servers, j->probed.items[i]);
            j->withdrawn |= server != NULL && !server->online;
        }
        rb_js_servers_close(request->js, &servers);
    }
    rb_js_meta_release(request->js, &j->proposal, j->withdrawn);
}

/* Rule 4. The question is whether a stream that never existed has ended: each release answers that at once. */
static void propose_new(struct rb_js_judged *j)
{
    static const uint8_t never[8];
    j->probed = (struct rb_doc_strings){ j->kept, 0 };
    for (uint32_t i = 1; i < j->servers.count; i++) {
        struct rb_slice name = rb_slice_text(j->servers.items[i].name);
        if (j->servers.items[i].online && rb_js_is_among(&j->doc.members, name)) {
            j->kept[j->probed.count++] = name;
        }
    }
    const struct rb_js_gather_options options = { .question = RB_JS_ASK_ENDED,
                                                  .payload = rb_slice_of(never, sizeof(never)),
                                                  .servers = &j->probed,
                                                  .wait_ns = PROBE_NS,
                                                  .again_ns = PROBE_NS,
                                                  .take = take_probe,
                                                  .done = have_probed };
    j->request->state = j;
    if (j->probed.count > 0 && rb_js_gather_begin(j->request, &options) == RB_OK) {
        j->proposal.held_ns = j->request->js->now_ns + 2 * PROBE_NS;
    }
    rb_js_judged_propose(j, rb_js_judged_decided);
}

void rb_js_judge_create(struct rb_js_request *request, struct rb_js_stream_config *config)
{
    struct rb_js_judged *j = rb_js_judged_begin(request, config);
    if (j == NULL || refuse_lost(j)) {
        return;
    }
    bool good =
        rb_js_stream_config_check(request->account, config, request->arena, NULL, &j->error);
    if (good && j->assignment == NULL) {
        good = describe_new(j);
    } else if (good) {
        good = rb_doc_equal(&rb_js_stream_config_type, config, &j->assignment->doc->config) ||
               judged_refuse(j, RB_JS_E_STREAM_NAME_IN_USE);
        j->answer.existed = true;
    }
    if (good && j->assignment == NULL) {
        propose_new(j);
    } else if (good) {
        rb_js_judged_propose(j, rb_js_judged_decided);
    } else {
        judged_answer_refused(j);
    }
}

/* ---- restore ---- */

/* The configuration until all messages are there: nobody publishes, no limit removes any, nothing comes from other
 * streams. */
static bool prepare(struct rb_js_judged *j, struct rb_js_stream_config *config)
{
    struct rb_arena *arena = j->request->arena;
    struct rb_slice *subject = rb_arena_take(arena, sizeof(*subject));
    char *text = rb_arena_take(arena, RB_NUID_LEN + 16);
    char nuid[RB_NUID_LEN];
    if (subject == NULL || text == NULL) {
        return judged_refuse(j, RB_JS_E_RESOURCES);
    }
    rb_nuid(j->request->js->env, nuid);
    int len = snprintf(text, RB_NUID_LEN + 16, "_RESTORE_.%.*s", RB_NUID_LEN, nuid);
    *subject = rb_slice_of(text, (size_t)len);
    config->subjects = (struct rb_doc_strings){ subject, 1 };
    config->mirror = NULL;
    config->sources.count = 0;
    config->max_msgs = config->max_msgs_per_subject = config->max_bytes = -1;
    config->discard = RB_JS_DISCARD_OLD;
    config->discard_new_per_subject = config->deny_delete = config->deny_purge = false;
    config->sealed = false;
    return true;
}

void rb_js_judge_restore(struct rb_js_request *request, const struct rb_js_stream_config *wanted)
{
    struct rb_js_stream_config *config = rb_arena_take(request->arena, sizeof(*config));
    if (config == NULL) {
        rb_js_answer_code(request, RB_JS_E_RESOURCES, NULL);
        return;
    }
    *config = *wanted;
    struct rb_js_judged *j = rb_js_judged_begin(request, config);
    if (j == NULL) {
        return;
    }
    if ((j->assignment == NULL || judged_refuse(j, RB_JS_E_RESTORE_NAME_IN_USE)) &&
        rb_js_stream_config_check(request->account, config, request->arena, NULL, &j->error) &&
        describe_new(j) && prepare(j, &j->doc.config)) {
        j->doc.restored = config;
        propose_new(j);
    } else {
        judged_answer_refused(j);
    }
}

/* ---- update ---- */

static void judge_update(struct rb_js_judged *j)
{
    struct rb_js_request *request = j->request;
    bool good = rb_js_stream_change_check(request->account, j->config, request->arena,
                                          &j->assignment->doc->config, &j->error) &&
                compare(j) && rb_js_judged_members(j);
    if (good) {
        j->doc.config = *j->config;
        rb_js_judged_propose(j, rb_js_judged_decided);
    } else {
        judged_answer_refused(j);
    }
}

/* New limits for consumers, which only the stream's leader can compare with those that exist. */
static bool limits_consumers(const struct rb_js_judged *j)
{
    const struct rb_js_consumer_limits *now = &j->assignment->doc->config.consumer_limits;
    const struct rb_js_consumer_limits *wanted = &j->config->consumer_limits;
    return (wanted->inactive_threshold > 0 &&
            wanted->inactive_threshold != now->inactive_threshold) ||
           (wanted->max_ack_pending > 0 && wanted->max_ack_pending != now->max_ack_pending);
}

static bool take_violators(struct rb_js_request *request, struct rb_slice answer)
{
    struct rb_js_judged *j = request->state;
    if (answer.len > 0) {
        rb_js_error_format(&j->error, RB_JS_E_STREAM_UPDATE, "%.*s", RB_S_ARG(answer));
    }
    return true;
}

static void have_compared(struct rb_js_request *request, bool complete)
{
    struct rb_js_judged *j = request->state;
    j->assignment = rb_js_assignment_find(request->account, request->name);
    if (!complete || j->assignment == NULL || j->assignment->version != j->version ||
        !rb_js_meta_leads(request->js)) {
        judged_refuse(j,
                      RB_JS_E_UNAVAILABLE); /* the stream has no leader, or has changed meanwhile */
    }
    if (j->error.code != 0) {
        judged_answer_refused(j);
    } else {
        judge_update(j);
    }
}

static enum rb_err ask_leader(struct rb_js_judged *j)
{
    const struct rb_js_consumer_limits *limits = &j->config->consumer_limits;
    struct rb_slice name = j->request->name;
    uint8_t which[16 + RB_JS_NAME_MAX];
    struct rb_writer out = rb_writer_over(which, sizeof(which));
    rb_write_u64(&out, (uint64_t)limits->inactive_threshold);
    rb_write_u64(&out, (uint64_t)limits->max_ack_pending);
    rb_write_slice(&out, name);
    const struct rb_js_gather_options options = { .question = RB_JS_ASK_FITS,
                                                  .payload = rb_slice_of(which, 16 + name.len),
                                                  .servers = &j->doc.members,
                                                  .wait_ns = FITS_NS,
                                                  .again_ns = FITS_NS / 4,
                                                  .take = take_violators,
                                                  .done = have_compared };
    j->request->state = j;
    j->version = j->assignment->version;
    return rb_js_gather_begin(j->request, &options);
}

void rb_js_judge_update(struct rb_js_request *request, struct rb_js_stream_config *config)
{
    struct rb_js_judged *j = rb_js_judged_begin(request, config);
    if (j == NULL || refuse_lost(j)) {
        return;
    }
    if (j->assignment == NULL || j->assignment->doc->restored != NULL ||
        rb_js_all_offline(request->js, j->assignment)) {
        judged_refuse(j, j->assignment == NULL                  ? RB_JS_E_NO_STREAM
                         : j->assignment->doc->restored != NULL ? RB_JS_E_RECONFIGURING
                                                                : RB_JS_E_STREAM_OFFLINE);
        judged_answer_refused(j);
        return;
    }
    if (!limits_consumers(j)) {
        judge_update(j);
    } else if (ask_leader(j) != RB_OK) {
        judged_refuse(j, RB_JS_E_RESOURCES);
        judged_answer_refused(j);
    }
}

/* ---- delete ---- */

/* A server has ended its replica. Without a majority of them the stream acknowledges nothing. */
static bool count_ended(struct rb_js_request *request, struct rb_slice answer)
{
    struct rb_js_judged *j = request->state;
    return ++j->ended > j->doc.members.count / 2;
}

/* A stream whose servers cannot be reached is deleted nevertheless, when they hear of it. */
static void has_ended(struct rb_js_request *request, bool complete)
{
    rb_js_answer_success(request);
}

static enum rb_err wait_for_end(struct rb_js_judged *j)
{
    struct rb_slice name = j->request->name;
    uint8_t which[8 + RB_JS_NAME_MAX];
    struct rb_writer out = rb_writer_over(which, sizeof(which));
    rb_write_u64(&out, j->doc.created);
    rb_write_slice(&out, name);
    const struct rb_js_gather_options options = { .question = RB_JS_ASK_ENDED,
                                                  .payload = rb_slice_of(which, 8 + name.len),
                                                  .servers = &j->doc.members,
                                                  .wait_ns = ENDED_NS,
                                                  .again_ns = ENDED_AGAIN_NS,
                                                  .hurries = true,
                                                  .take = count_ended,
                                                  .done = has_ended };
    j->request->state = j;
    return rb_js_gather_begin(j->request, &options);
}

static void was_deleted(struct rb_js_proposal *proposal, enum rb_err err)
{
    struct rb_js_judged *j = RB_CONTAINER(proposal, struct rb_js_judged, proposal);
    struct rb_js_request *request = j->request;
    request->proposes = false;
    if (request->account == NULL) {
        rb_js_request_free(request);
    } else if (err != RB_OK || wait_for_end(j) != RB_OK) {
        rb_js_answer_code(request, RB_JS_E_UNAVAILABLE, NULL);
    }
}

void rb_js_judge_delete(struct rb_js_request *request)
{
    struct rb_js_judged *j = rb_js_judged_begin(request, NULL);
    if (j == NULL) {
        return;
    }
    if (j->assignment == NULL) {
        judged_refuse(j, RB_JS_E_NO_STREAM);
        judged_answer_refused(j);
        return;
    }
    j->doc.deleted = true;
    j->doc.answer = NULL;
    rb_js_judged_propose(j, was_deleted);
}
