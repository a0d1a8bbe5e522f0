/* validate.c - requests that make, change and delete streams of a cluster. The home of the account on the
 * server that leads the meta group validates them alone.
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
 *    they have answered a question. If one of them turns out to be offline, the request is validated anew.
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
#include "js/stream/growth.h"
#include "js/stream/metadata.h"
#include "js/stream/rules.h"
#include "js/stream/tiers.h"

#define VALIDATE_RETRY_NS UINT64_C(10000000)
/* After that time a delete stands, though nobody knows of a majority that has ended the stream. Most clients wait
 * for five seconds. */
#define ENDED_NS UINT64_C(4000000000)
#define PROBE_NS UINT64_C(200000000) /* the connections of a killed server end within that */
#define FITS_NS UINT64_C(2000000000)
#define ENDED_AGAIN_NS UINT64_C(20000000)
#define BUSY_NS UINT64_C(4000000000)   /* a request that has no answer by then gets an error */
#define ANSWER_NS UINT64_C(2000000000) /* a leader's report of its answer may be lost */

/* ---- compared with the other streams ---- */

static bool check_limits(struct rb_js_validation *v, const struct rb_js_claimed *others)
{
    const struct rb_js_account *account = v->request->account;
    const struct rb_js_stream_config *config = v->config;
    /* A stream that moves to another tier is new there. */
    bool is_new = v->assignment == NULL ||
                  !rb_js_tiers_share(account, rb_js_tier(config->num_replicas),
                                     rb_js_tier(v->assignment->doc->config.num_replicas));
    bool memory = config->storage == RB_JS_MEMORY;
    int64_t limit = rb_js_bytes_limit(account, config->num_replicas, memory);
    if (!rb_js_stream_count_check(account, config, is_new ? others->streams : 0, &v->error)) {
        return false;
    }
    int64_t bytes = rb_js_reserved_bytes(config) > 0 ? rb_js_claimed_bytes(config) : is_new;
    bool grows = is_new || bytes > rb_js_claimed_bytes(&v->assignment->doc->config);
    if (grows && limit >= 0 && bytes > limit - others->reserved_bytes) {
        return refuse(v, memory ? RB_JS_E_MEMORY : RB_JS_E_STORAGE);
    }
    return rb_js_stream_size_check(account, config, &v->error);
}

static bool compare(struct rb_js_validation *v)
{
    struct rb_js_claimed others;
    if (!rb_js_claims_compare(v->request->account, v->config, v->assignment, &others)) {
        return refuse(v, RB_JS_E_RESOURCES);
    }
    if (others.overlap) {
        return refuse(v, RB_JS_E_SUBJECT_OVERLAP);
    }
    return check_limits(v, &others) && rb_js_source_filters(v->config, &v->error) &&
           rb_js_growth_admit_config(v->request->account, v->config,
                                     v->assignment == NULL ? NULL : &v->assignment->doc->config,
                                     &v->error);
}

/* ---- proposals ---- */

static void run_again(struct rb_js_api_timed *timed)
{
    rb_js_barrier_add(&RB_CONTAINER(timed, struct rb_js_request, timed)->barrier);
}

static void validate_again(struct rb_js_request *request)
{
    if (request->arena != NULL) { /* it reads its document once more */
        rb_arena_destroy(request->arena);
        request->arena = NULL;
    }
    request->timed.fired = run_again;
    uint64_t now_ns = request->js->now_ns;
    rb_wheel_arm(&request->js->wheel, &request->timed.timer,
                 now_ns + rb_js_pause_ns(now_ns - request->since_ns, VALIDATE_RETRY_NS));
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

void rb_js_validation_decided(struct rb_js_proposal *proposal, enum rb_err err)
{
    struct rb_js_validation *v = RB_CONTAINER(proposal, struct rb_js_validation, proposal);
    struct rb_js_request *request = v->request;
    request->proposes = false;
    rb_js_gather_end(request);
    if (request->account == NULL || err == RB_OK) {
        rb_js_request_free(request);
    } else if (request->js->closing) {
        rb_js_answer_code(request, RB_JS_E_UNAVAILABLE, NULL);
    } else if (err == RB_ERR_STALE && v->withdrawn) {
        validate_again(request);
    } else if (err == RB_ERR_LEADER) {
        request->timed.fired = look_for_record;
        rb_wheel_arm(&request->js->wheel, &request->timed.timer, request->since_ns + BUSY_NS);
    } else {
        rb_js_answer_code(request, err == RB_ERR_SPACE ? RB_JS_E_STORAGE : RB_JS_E_UNAVAILABLE,
                          NULL);
    }
}

struct rb_js_validation *rb_js_validation_outcome(struct rb_js_proposal *proposal, enum rb_err err)
{
    struct rb_js_validation *v = RB_CONTAINER(proposal, struct rb_js_validation, proposal);
    v->request->proposes = false;
    if (v->request->account == NULL) {
        rb_js_request_free(v->request);
    } else if (err != RB_OK) {
        rb_js_answer_code(v->request, RB_JS_E_UNAVAILABLE, NULL);
    } else {
        return v;
    }
    return NULL;
}

/* The stream's leader answers. At an edge it may have no link of the client's account. */
static void route_answer(struct rb_js_validation *v)
{
    const struct rb_slice *name;
    bool at_edge = false;
    for (uint32_t i = 0; (name = rb_js_holder(&v->doc, i)) != NULL; i++) {
        const struct rb_js_server *server = rb_js_server_named(&v->servers, *name);
        at_edge |= server != NULL && server->is_edge;
    }
    if (at_edge && !v->answer.of_system && v->answer.reply.len > 0) {
        v->answer.reply =
            rb_extension_await(v->request->account->account, v->answer.reply, v->reply);
        v->answer.of_system = true;
    }
}

void rb_js_validation_end(struct rb_js_validation *v, bool valid,
                          void (*done)(struct rb_js_proposal *, enum rb_err))
{
    struct rb_js_request *request = v->request;
    if (!valid) {
        rb_js_answer_error(request, &v->error);
        return;
    }
    route_answer(v);
    v->proposal.done = done;
    request->proposes = true; /* done() may come before the call returns */
    enum rb_err err = rb_js_meta_propose(request->account, &v->doc, &v->proposal);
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
    validate_again(request);
    return true;
}

/* The request may outlast the turn, and with it the home's list. */
static bool copy_servers(struct rb_js_validation *v)
{
    v->servers = *rb_js_meta_servers(v->request->js);
    size_t bytes = v->servers.count * sizeof(*v->servers.items);
    struct rb_js_server *items = rb_arena_take(v->request->arena, bytes);
    v->servers.items = items == NULL ? NULL : memcpy(items, v->servers.items, bytes);
    return items != NULL;
}

struct rb_js_validation *rb_js_validation_begin(struct rb_js_request *request,
                                                struct rb_js_stream_config *config)
{
    struct rb_arena *arena =
        must_wait(request, config != NULL) ? NULL : rb_js_request_arena(request);
    if (arena == NULL) {
        return NULL;
    }
    struct rb_js_validation *v = rb_arena_take(arena, sizeof(*v));
    if (v == NULL) {
        rb_js_answer_code(request, RB_JS_E_RESOURCES, NULL);
        return NULL;
    }
    *v = (struct rb_js_validation){ .proposal = { .until_ns = request->since_ns + BUSY_NS },
                                    .request = request,
                                    .assignment =
                                        rb_js_assignment_find(request->account, request->name),
                                    .config = config };
    if (config == NULL && v->assignment == NULL) {
        rb_js_answer_code(request, RB_JS_E_NO_STREAM, NULL);
        return NULL;
    }
    v->answer = (struct rb_js_assignment_answer){ .type = rb_slice_text(request->endpoint->type),
                                                  .reply = request->reply,
                                                  .client = request->client,
                                                  .denies_letters = request->denies_letters,
                                                  .of_system = request->of_system };
    /* The assignment's own document does not outlive the proposal. */
    bool copied = v->assignment == NULL ||
                  rb_doc_copy(arena, &rb_js_meta_record_type, v->assignment->doc, &v->doc);
    v->doc.answer = &v->answer;
    if (!copied || !copy_servers(v)) {
        rb_js_answer_code(request, RB_JS_E_RESOURCES, NULL);
        return NULL;
    }
    return v;
}

/* No server would answer the record. */
static bool refuse_lost(struct rb_js_validation *v)
{
    bool lost = v->assignment != NULL && rb_js_lost_with_server(v->request->js, v->assignment);
    if (lost) {
        rb_js_answer_code(v->request, RB_JS_E_STREAM_OFFLINE_WHY, RB_JS_ONLY_REPLICA_LOST);
    }
    return lost;
}

/* ---- create ---- */

/* A random member that is there, stays and can use the stream's bucket, if there is one. */
static struct rb_slice choose_first_leader(const struct rb_js_validation *v)
{
    const uint32_t count = v->doc.members.count, first = rb_env_below(v->request->js->env, count);
    for (uint32_t i = first; i < first + count; i++) {
        const struct rb_js_server *const server =
            rb_js_server_named(&v->servers, v->members[i % count]);
        if (server != NULL && server->online && !server->lame_duck &&
            !rb_js_server_is_cut_off(server, v->config)) {
            return v->members[i % count];
        }
    }
    return v->members[first];
}

static bool describe_new(struct rb_js_validation *v)
{
    struct rb_js_request *request = v->request;
    const struct rb_js_account *account = request->account;
    if (!compare(v) || !rb_js_choose_members(v)) {
        return false;
    }
    v->doc.account = account->ledger->name;
    v->doc.config = *v->config;
    v->doc.created = request->js->wall_ns;
    v->doc.preferred = choose_first_leader(v);
    v->doc.first = rb_js_first_members(request->arena, v->doc.account, &v->doc.members,
                                       v->servers.items, v->servers.count);
    return v->doc.first.len > 0 || refuse(v, RB_JS_E_RESOURCES);
}

static bool take_probe(struct rb_js_request *request, struct rb_slice answer)
{
    return false;
}

static void have_probed(struct rb_js_request *request, bool complete)
{
    struct rb_js_validation *v = request->state;
    const struct rb_js_servers *servers = rb_js_meta_servers(request->js);
    for (uint32_t i = 0; !complete && i < v->probed.count; i++) {
        const struct rb_js_server *server = rb_js_server_named(servers, v->probed.items[i]);
        v->withdrawn |= server != NULL && !server->online;
    }
    rb_js_meta_release(request->js, &v->proposal, v->withdrawn);
}

/* Rule 4. The question is whether a stream that never existed has ended: each release answers that at once. */
static void propose_new(struct rb_js_validation *v)
{
    static const uint8_t never[8];
    v->probed = (struct rb_doc_strings){ v->kept, 0 };
    for (uint32_t i = 1; i < v->servers.count; i++) {
        struct rb_slice name = rb_slice_text(v->servers.items[i].name);
        if (v->servers.items[i].online && rb_js_is_among(&v->doc.members, name)) {
            v->kept[v->probed.count++] = name;
        }
    }
    const struct rb_js_gather_options options = { .question = RB_JS_ASK_ENDED,
                                                  .payload = rb_slice_of(never, sizeof(never)),
                                                  .servers = &v->probed,
                                                  .wait_ns = PROBE_NS,
                                                  .again_ns = PROBE_NS,
                                                  .take = take_probe,
                                                  .done = have_probed };
    v->request->state = v;
    if (v->probed.count > 0 && rb_js_gather_begin(v->request, &options) == RB_OK) {
        v->proposal.held_ns = v->request->js->now_ns + 2 * PROBE_NS;
    }
    rb_js_validation_end(v, true, rb_js_validation_decided);
}

void rb_js_validate_create(struct rb_js_request *request, struct rb_js_stream_config *config)
{
    struct rb_js_validation *v = rb_js_validation_begin(request, config);
    if (v == NULL || refuse_lost(v)) {
        return;
    }
    bool good =
        rb_js_stream_config_check(request->account, config, request->arena, NULL, &v->error);
    if (good && v->assignment == NULL) {
        good = describe_new(v);
    } else if (good) {
        good = rb_doc_equal(&rb_js_stream_config_type, config, &v->assignment->doc->config) ||
               refuse(v, RB_JS_E_STREAM_NAME_IN_USE);
        v->answer.existed = true;
    }
    if (good && v->assignment == NULL) {
        propose_new(v);
    } else {
        rb_js_validation_end(v, good, rb_js_validation_decided);
    }
}

/* ---- restore ---- */

/* The configuration until all messages are there: nobody publishes, no limit removes any, nothing comes from other
 * streams. */
static bool prepare(struct rb_js_validation *v, struct rb_js_stream_config *config)
{
    struct rb_arena *arena = v->request->arena;
    struct rb_slice *subject = rb_arena_take(arena, sizeof(*subject));
    char *text = rb_arena_take(arena, RB_NUID_LEN + 16);
    char nuid[RB_NUID_LEN];
    if (subject == NULL || text == NULL) {
        return refuse(v, RB_JS_E_RESOURCES);
    }
    rb_nuid(v->request->js->env, nuid);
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

void rb_js_validate_restore(struct rb_js_request *request, const struct rb_js_stream_config *wanted)
{
    struct rb_js_stream_config *config = rb_arena_take(request->arena, sizeof(*config));
    if (config == NULL) {
        rb_js_answer_code(request, RB_JS_E_RESOURCES, NULL);
        return;
    }
    *config = *wanted;
    struct rb_js_validation *v = rb_js_validation_begin(request, config);
    if (v == NULL) {
        return;
    }
    if ((v->assignment == NULL || refuse(v, RB_JS_E_RESTORE_NAME_IN_USE)) &&
        rb_js_stream_config_check(request->account, config, request->arena, NULL, &v->error) &&
        describe_new(v) && prepare(v, &v->doc.config)) {
        v->doc.restored = config;
        propose_new(v);
    } else {
        rb_js_answer_error(request, &v->error);
    }
}

/* ---- update ---- */

/* A replica that is cut off would not learn of the setting, and go on answering from what it has. */
static bool all_hear_of_setting(struct rb_js_validation *v)
{
    const struct rb_js_meta_record *doc = v->assignment->doc;
    if (!rb_js_reads_after_write(v->config) || rb_js_reads_after_write(&doc->config)) {
        return true;
    }
    for (uint32_t i = 0; i < doc->members.count; i++) {
        const struct rb_js_server *server =
            rb_js_server_named(rb_js_meta_servers(v->request->js), doc->members.items[i]);
        if (server == NULL || !server->online) {
            return rb_js_error_format(&v->error, RB_JS_E_STREAM_CONFIG,
                                      "metadata key " RB_JS_READ_AFTER_WRITE
                                      " cannot be turned on while the replica on %.*s is offline",
                                      RB_S_ARG(doc->members.items[i]));
        }
    }
    return true;
}

/* A higher max_bytes needs room on each server that keeps its replica. Placement checks the others. */
static bool members_have_room(struct rb_js_validation *v)
{
    const struct rb_js_meta_record *const before = v->assignment->doc;
    const int64_t more = rb_js_reserved_bytes(v->config) - rb_js_reserved_bytes(&before->config);
    const bool memory = v->config->storage == RB_JS_MEMORY;
    for (uint32_t i = 0; more > 0 && i < before->members.count; i++) {
        const struct rb_slice name = before->members.items[i];
        const struct rb_js_server *const server = rb_js_server_named(&v->servers, name);
        if (server == NULL || server->home_count == 0 || !rb_js_is_among(&v->doc.members, name)) {
            continue;
        }
        const int64_t max = memory ? server->memory_max : server->storage_max;
        if (max >= 0 &&
            more > max - (memory ? server->memory_reserved : server->storage_reserved)) {
            return refuse(v, memory ? RB_JS_E_MEMORY : RB_JS_E_STORAGE);
        }
    }
    return true;
}

static void validate_update(struct rb_js_validation *v)
{
    struct rb_js_request *request = v->request;
    bool good = rb_js_stream_change_check(request->account, v->config, request->arena,
                                          &v->assignment->doc->config, &v->error) &&
                all_hear_of_setting(v) && compare(v) && rb_js_update_members(v) &&
                members_have_room(v);
    v->doc.config = *v->config;
    rb_js_validation_end(v, good, rb_js_validation_decided);
}

static bool recalls(const struct rb_js_validation *v)
{
    return rb_js_config_offloads(&v->assignment->doc->config) && !rb_js_config_offloads(v->config);
}

/* New limits for consumers, which only the stream's leader can compare with those that exist. */
static bool limits_consumers(const struct rb_js_validation *v)
{
    const struct rb_js_consumer_limits *now = &v->assignment->doc->config.consumer_limits;
    const struct rb_js_consumer_limits *wanted = &v->config->consumer_limits;
    return (wanted->inactive_threshold > 0 &&
            wanted->inactive_threshold != now->inactive_threshold) ||
           (wanted->max_ack_pending > 0 && wanted->max_ack_pending != now->max_ack_pending);
}

static bool take_violators(struct rb_js_request *request, struct rb_slice answer)
{
    struct rb_js_validation *v = request->state;
    v->leader = rb_js_gather_sender(request);
    if (answer.len > 0 && v->compares) {
        rb_js_error_format(&v->error, RB_JS_E_STREAM_UPDATE, "%.*s", RB_S_ARG(answer));
    }
    return true;
}

/* Every replica needs room for the messages that come back. */
static bool take_room(struct rb_js_request *request, struct rb_slice answer)
{
    struct rb_js_validation *const v = request->state;
    struct rb_reader in = rb_reader_over(answer);
    const bool leads = rb_read_u8(&in) != 0;
    const struct rb_slice why = rb_reader_rest(&in);
    v->leader = leads ? rb_js_gather_sender(request) : v->leader;
    if (why.len > 0) {
        rb_js_error_format(&v->error, RB_JS_E_STREAM_UPDATE, "%.*s", RB_S_ARG(why));
    }
    return why.len > 0;
}

/* A follower that is away does not hold the update up. */
static bool has_leader_answered(struct rb_js_request *request)
{
    return ((const struct rb_js_validation *)request->state)->leader != 0;
}

static void have_compared(struct rb_js_request *request, bool complete)
{
    struct rb_js_validation *v = request->state;
    v->assignment = rb_js_assignment_find(request->account, request->name);
    if (v->assignment == NULL || v->assignment->version != v->version ||
        (v->leader == 0 && v->error.code == 0 && v->compares) || !rb_js_meta_leads(request->js)) {
        refuse(v, RB_JS_E_UNAVAILABLE); /* the stream has no leader, or has changed meanwhile */
    }
    if (v->error.code != 0) {
        rb_js_answer_error(request, &v->error);
    } else {
        validate_update(v);
    }
}

/* Also when the stream is to have fewer replicas: its leader stays. */
static enum rb_err ask_leader(struct rb_js_validation *v)
{
    const struct rb_js_consumer_limits *limits = &v->config->consumer_limits;
    struct rb_slice name = v->request->name;
    uint8_t which[16 + RB_JS_NAME_MAX];
    struct rb_writer out = rb_writer_over(which, sizeof(which));
    rb_write_u64(&out, (uint64_t)limits->inactive_threshold);
    rb_write_u64(&out, (uint64_t)limits->max_ack_pending);
    rb_write_slice(&out, name);
    const struct rb_js_gather_options options = { .question = recalls(v) ? RB_JS_ASK_FITS_BACK
                                                                         : RB_JS_ASK_FITS,
                                                  .payload = rb_slice_of(which, 16 + name.len),
                                                  .servers = &v->doc.members,
                                                  .wait_ns = v->compares ? FITS_NS : PROBE_NS,
                                                  .again_ns = FITS_NS / 4,
                                                  .take = recalls(v) ? take_room : take_violators,
                                                  .is_hopeless = has_leader_answered,
                                                  .done = have_compared };
    v->request->state = v;
    v->version = v->assignment->version;
    return rb_js_gather_begin(v->request, &options);
}

void rb_js_validate_update(struct rb_js_request *request, struct rb_js_stream_config *config)
{
    struct rb_js_validation *v = rb_js_validation_begin(request, config);
    if (v == NULL || refuse_lost(v)) {
        return;
    }
    if (v->assignment == NULL || v->assignment->doc->restored != NULL) {
        rb_js_answer_code(request,
                          v->assignment == NULL ? RB_JS_E_NO_STREAM : RB_JS_E_RECONFIGURING, NULL);
    } else if (rb_js_all_offline(request->js, v->assignment)) {
        rb_js_answer_code(request, RB_JS_E_STREAM_OFFLINE, NULL);
    } else if (!(v->compares = limits_consumers(v) || recalls(v)) &&
               config->num_replicas >= v->doc.config.num_replicas) {
        validate_update(v);
    } else if (ask_leader(v) != RB_OK) {
        rb_js_answer_code(request, RB_JS_E_RESOURCES, NULL);
    }
}

/* ---- delete ---- */

/* A server has ended its replica. Without a majority of them the stream acknowledges nothing. */
static bool count_ended(struct rb_js_request *request, struct rb_slice answer)
{
    struct rb_js_validation *v = request->state;
    return ++v->ended > v->doc.members.count / 2;
}

/* A stream whose servers cannot be reached is deleted nevertheless, when they hear of it. */
static void has_ended(struct rb_js_request *request, bool complete)
{
    rb_js_answer_success(request);
}

static enum rb_err wait_for_end(struct rb_js_validation *v)
{
    struct rb_slice name = v->request->name;
    uint8_t which[8 + RB_JS_NAME_MAX];
    struct rb_writer out = rb_writer_over(which, sizeof(which));
    rb_write_u64(&out, v->doc.created);
    rb_write_slice(&out, name);
    const struct rb_js_gather_options options = { .question = RB_JS_ASK_ENDED,
                                                  .payload = rb_slice_of(which, 8 + name.len),
                                                  .servers = &v->doc.members,
                                                  .wait_ns = ENDED_NS,
                                                  .again_ns = ENDED_AGAIN_NS,
                                                  .hurries = true,
                                                  .take = count_ended,
                                                  .done = has_ended };
    v->request->state = v;
    return rb_js_gather_begin(v->request, &options);
}

static void was_deleted(struct rb_js_proposal *proposal, enum rb_err err)
{
    struct rb_js_validation *v = rb_js_validation_outcome(proposal, err);
    if (v != NULL && wait_for_end(v) != RB_OK) {
        rb_js_answer_code(v->request, RB_JS_E_UNAVAILABLE, NULL);
    }
}

void rb_js_validate_delete(struct rb_js_request *request)
{
    struct rb_js_validation *v = rb_js_validation_begin(request, NULL);
    if (v == NULL) {
        return;
    }
    v->doc.deleted = true;
    v->doc.answer = NULL;
    rb_js_validation_end(v, true, was_deleted);
}
