/* judge.c - requests that make, change and delete streams of a cluster. The home of the account on the
 * server that leads the meta group judges them alone.
 *
 *   configuration -> compared with all streams of the account -> servers chosen -> proposed
 *     -> decided: the stream's leader carries it out and answers (made.c)
 *   delete -> decided -> a majority of its servers has ended the stream -> answered here
 *
 * 1. All streams of the cluster count, and what was proposed here and is not decided yet.
 * 2. While a change of a stream is not decided, further requests about it wait: what they are compared
 *    with could vanish.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/nuid.h"
#include "js/api/api_inside.h"
#include "js/api/gather.h"
#include "js/meta/claims.h"
#include "js/meta/place.h"
#include "js/source/source.h"
#include "proto/node_hash.h"

#define AGAIN_NS UINT64_C(10000000)
/* After that time a delete stands, though nobody knows of a majority that has ended the stream. Most clients wait
 * for five seconds. */
#define ENDED_NS UINT64_C(4000000000)
#define FITS_NS UINT64_C(2000000000)
#define ENDED_AGAIN_NS UINT64_C(20000000)
#define BUSY_NS UINT64_C(4000000000) /* a change that is not decided by then refuses the next one */

/* A request and what is to be proposed for it; in the request's arena. */
struct judged {
    struct rb_js_proposal proposal;
    struct rb_js_request *request;
    const struct rb_js_asset *asset; /* NULL: a new stream */
    struct rb_js_stream_config *config;
    struct rb_js_asset_doc doc;
    struct rb_js_asset_answer answer;
    struct rb_js_servers servers;
    struct rb_js_error error;
    uint64_t version; /* of the asset when its leader was asked */
    uint32_t ended;   /* servers that have ended a deleted stream */
    struct rb_slice members[RB_JS_MEMBERS_MAX], leaving[2 * RB_JS_MEMBERS_MAX],
        kept[RB_JS_MEMBERS_MAX];
};

const struct rb_js_stream_config *rb_js_config_of(const struct rb_js_account *account,
                                                  struct rb_slice name)
{
    const struct rb_js_asset *asset =
        account->assets.next == NULL ? NULL : rb_js_asset_find(account, name);
    return asset == NULL ? NULL : &asset->doc->config;
}

/* ---- compared with the other streams ---- */

static bool refuse(struct judged *j, uint16_t code)
{
    rb_js_error_set(&j->error, code, NULL);
    return false;
}

static bool check_limits(struct judged *j, const struct rb_js_claimed *others)
{
    const struct rb_js_limits *limits = &j->request->account->limits;
    const struct rb_js_stream_config *config = j->config;
    bool memory = config->storage == RB_JS_MEMORY;
    int64_t limit = memory ? limits->max_memory : limits->max_storage;
    if (j->asset == NULL && limits->max_streams > 0 && others->streams >= limits->max_streams) {
        return refuse(j, 10027);
    }
    if (config->max_consumers > 0 && limits->max_consumers > 0 &&
        config->max_consumers > limits->max_consumers) {
        return refuse(j, 10026);
    }
    int64_t bytes = config->max_bytes > 0 ? config->max_bytes : j->asset == NULL;
    bool grows = j->asset == NULL || bytes > j->asset->doc->config.max_bytes;
    if (grows && limit >= 0 && bytes > limit - others->reserved_bytes) {
        return refuse(j, memory ? 10028 : 10047);
    }
    return true;
}

static bool compare(struct judged *j)
{
    struct rb_js_claimed others;
    if (!rb_js_claims_compare(j->request->account, j->config, j->asset, &others)) {
        return refuse(j, 10023);
    }
    if (others.overlap) {
        return refuse(j, 10065);
    }
    return check_limits(j, &others) && rb_js_source_filters(j->config, &j->error);
}

/* ---- servers ---- */

static bool choose(struct judged *j, const struct rb_doc_strings *keep,
                   const struct rb_doc_strings *without)
{
    const struct rb_js *js = j->request->js;
    struct rb_js_place place = { .config = j->config,
                                 .cluster = js->settings->cluster,
                                 .keep = keep,
                                 .without = without,
                                 .replicas_max = js->settings->replicas_max,
                                 .unique_tag = js->settings->unique_tag };
    j->doc.members = (struct rb_doc_strings){ j->members, 0 };
    return rb_js_place(&place, j->servers.items, j->servers.count, &j->doc.members, &j->error);
}

/* Servers with a replica that also suit the new placement. */
static void keep_suitable(struct judged *j, struct rb_doc_strings *keep)
{
    const struct rb_doc_strings *members = &j->asset->doc->members;
    struct rb_js_stream_config one = *j->config;
    struct rb_js_place place = { .config = &one, .cluster = j->request->js->settings->cluster };
    struct rb_js_error ignored;
    one.num_replicas = 1;
    one.max_bytes = -1; /* that room is taken already */
    *keep = (struct rb_doc_strings){ j->kept, 0 };
    for (uint32_t i = 0; i < members->count && keep->count < RB_JS_MEMBERS_MAX; i++) {
        const struct rb_js_server *server = rb_js_server_named(&j->servers, members->items[i]);
        struct rb_slice chosen[RB_JS_MEMBERS_MAX];
        struct rb_doc_strings list = { chosen, 0 };
        if (server != NULL && rb_js_place(&place, server, 1, &list, &ignored)) {
            j->kept[keep->count++] = members->items[i];
        }
    }
}

/* The members that stay when there are to be fewer: first those that are online. */
static void keep_online(struct judged *j, struct rb_doc_strings *keep)
{
    const struct rb_doc_strings *members = &j->asset->doc->members;
    *keep = (struct rb_doc_strings){ j->kept, 0 };
    for (uint32_t online = 2; online-- > 0;) {
        for (uint32_t i = 0; i < members->count && i < RB_JS_MEMBERS_MAX; i++) {
            const struct rb_js_server *server = rb_js_server_named(&j->servers, members->items[i]);
            if ((server != NULL && server->online) == (online == 1)) {
                j->kept[keep->count++] = members->items[i];
            }
        }
    }
}

/* The store of a stream that is alone and in memory cannot be copied yet (stream/grow.c). */
static bool may_get_others(struct judged *j)
{
    const struct rb_js_asset_doc *now = j->asset->doc;
    if (now->members.count == 1 && now->config.storage == RB_JS_MEMORY) {
        rb_js_error_format(&j->error, 10052,
                           "a stream in memory with one replica can not get another one");
        return false;
    }
    return true;
}

/* Those that have a replica, and shall have none. */
static void list_leaving(struct judged *j)
{
    const struct rb_js_asset_doc *now = j->asset->doc;
    const struct rb_doc_strings *lists[] = { &now->members, &now->leaving };
    j->doc.leaving = (struct rb_doc_strings){ j->leaving, 0 };
    for (uint32_t k = 0; k < 2; k++) {
        for (uint32_t i = 0; i < lists[k]->count; i++) {
            struct rb_slice name = lists[k]->items[i];
            if (!rb_js_asset_names(&j->doc.members, name) &&
                !rb_js_asset_names(&j->doc.leaving, name) &&
                j->doc.leaving.count < 2 * RB_JS_MEMBERS_MAX) {
                j->leaving[j->doc.leaving.count++] = name;
            }
        }
    }
}

static bool same_placement(const struct rb_js_stream_config *a, const struct rb_js_stream_config *b)
{
    const struct rb_js_placement *x = a->placement, *y = b->placement;
    bool same = x != NULL && y != NULL && rb_slice_equal(x->cluster, y->cluster) &&
                x->tags.count == y->tags.count;
    for (uint32_t i = 0; same && i < x->tags.count; i++) {
        same = rb_slice_equal(x->tags.items[i], y->tags.items[i]);
    }
    return same || x == y;
}

/* The members of a stream that exists, as its new configuration wants them. */
static bool change_members(struct judged *j)
{
    const struct rb_js_asset_doc *now = j->asset->doc;
    bool moves = j->config->placement != NULL && !same_placement(j->config, &now->config);
    bool scales = j->config->num_replicas != now->config.num_replicas;
    struct rb_doc_strings keep;
    if (!moves && !scales) {
        return true;
    }
    if (moves && (scales || j->config->retention != now->config.retention)) {
        return refuse(j, 10123);
    }
    if (now->leaving.count > 0) {
        return refuse(j, moves ? 10124 : 10226);
    }
    if ((moves || j->config->num_replicas > now->config.num_replicas) && !may_get_others(j)) {
        return false;
    }
    if (moves) {
        keep_suitable(j, &keep);
    } else {
        keep_online(j, &keep);
    }
    if (!choose(j, &keep, NULL)) {
        return false;
    }
    list_leaving(j);
    return true;
}

/* ---- proposals ---- */

static void answer_refused(struct judged *j)
{
    rb_js_answer_error(j->request, &j->error);
}

static void was_decided(struct rb_js_proposal *proposal, enum rb_err err)
{
    struct judged *j = RB_CONTAINER(proposal, struct judged, proposal);
    struct rb_js_request *request = j->request;
    request->proposes = false;
    if (request->account == NULL || err == RB_OK || err == RB_ERR_LEADER) {
        rb_js_request_free(request); /* the stream's leader answers, if the record is decided */
    } else {
        rb_js_answer_code(request, err == RB_ERR_SPACE ? 10047 : 10008, NULL);
    }
}

static void propose(struct judged *j, void (*done)(struct rb_js_proposal *, enum rb_err))
{
    struct rb_js_request *request = j->request;
    j->proposal.done = done;
    request->proposes = true; /* done() may come before the call returns */
    enum rb_err err = rb_js_meta_propose(request->account, &j->doc, &j->proposal);
    if (err != RB_OK) {
        request->proposes = false;
        rb_js_answer_code(request, err == RB_ERR_MEMORY ? 10023 : 10008, NULL);
    }
}

static void run_again(struct rb_js_api_timed *timed)
{
    rb_js_barrier_add(&RB_CONTAINER(timed, struct rb_js_request, timed)->barrier);
}

/* Rule 2. True: the request waits, or was refused. */
static bool must_wait(struct rb_js_request *request)
{
    const struct rb_js_asset *asset = rb_js_asset_any(request->account, request->name);
    if (asset == NULL || asset->version != 0) {
        return false;
    }
    if (request->js->now_ns > request->since_ns + BUSY_NS) {
        rb_js_answer_code(request, 10008, NULL);
        return true;
    }
    if (request->arena != NULL) { /* it reads its document once more */
        rb_arena_destroy(request->arena);
        request->arena = NULL;
    }
    request->timed.fired = run_again;
    rb_wheel_arm(&request->js->wheel, &request->timed.timer, request->js->now_ns + AGAIN_NS);
    return true;
}

/* Copies what is known of all servers, so that it ends with the request. */
static bool list_servers(struct judged *j)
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

static struct judged *begin(struct rb_js_request *request, struct rb_js_stream_config *config)
{
    struct rb_arena *arena = rb_js_request_arena(request);
    if (arena == NULL) {
        return NULL;
    }
    struct judged *j = rb_arena_take(arena, sizeof(*j));
    if (j == NULL) {
        rb_js_answer_code(request, 10023, NULL);
        return NULL;
    }
    *j = (struct judged){ .request = request,
                          .asset = rb_js_asset_find(request->account, request->name),
                          .config = config };
    j->answer = (struct rb_js_asset_answer){ .type = rb_slice_text(request->endpoint->type),
                                             .reply = request->reply,
                                             .client = request->client };
    /* The asset's own document does not outlive the proposal. */
    bool copied = j->asset == NULL || rb_doc_copy(arena, &rb_js_asset_type, j->asset->doc, &j->doc);
    j->doc.answer = &j->answer;
    if (!copied || !list_servers(j)) {
        refuse(j, 10023);
        answer_refused(j);
        return NULL;
    }
    return j;
}

/* ---- create ---- */

static bool describe_new(struct judged *j)
{
    struct rb_js_request *request = j->request;
    const struct rb_js_account *account = request->account;
    if (!compare(j) || !choose(j, NULL, NULL)) {
        return false;
    }
    j->doc.account = account->account->name;
    j->doc.config = *j->config;
    j->doc.created = request->js->wall_ns;
    j->doc.preferred = j->members[rb_env_below(request->js->env, j->doc.members.count)];
    j->doc.first = rb_js_first_members(request->arena, j->doc.account, &j->doc.members,
                                       j->servers.items, j->servers.count);
    return j->doc.first.len > 0 || refuse(j, 10023);
}

void rb_js_judge_create(struct rb_js_request *request, struct rb_js_stream_config *config)
{
    struct judged *j = must_wait(request) ? NULL : begin(request, config);
    if (j == NULL) {
        return;
    }
    bool good =
        rb_js_stream_config_check(request->account, config, request->arena, NULL, &j->error);
    if (good && j->asset == NULL) {
        good = describe_new(j);
    } else if (good) {
        good = rb_doc_equal(&rb_js_stream_config_type, config, &j->asset->doc->config) ||
               refuse(j, 10058);
        j->answer.existed = true;
    }
    if (good) {
        propose(j, was_decided);
    } else {
        answer_refused(j);
    }
}

/* ---- restore ---- */

/* The configuration until all messages are there: nobody publishes, no limit removes any, nothing comes from other
 * streams. */
static bool prepare(struct judged *j, struct rb_js_stream_config *config)
{
    struct rb_arena *arena = j->request->arena;
    struct rb_slice *subject = rb_arena_take(arena, sizeof(*subject));
    char *text = rb_arena_take(arena, RB_NUID_LEN + 16);
    char nuid[RB_NUID_LEN];
    if (subject == NULL || text == NULL) {
        return refuse(j, 10023);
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
    if (must_wait(request)) {
        return;
    }
    struct rb_js_stream_config *config = rb_arena_take(request->arena, sizeof(*config));
    if (config == NULL) {
        rb_js_answer_code(request, 10023, NULL);
        return;
    }
    *config = *wanted;
    struct judged *j = begin(request, config);
    if (j == NULL) {
        return;
    }
    if ((j->asset == NULL || refuse(j, 10130)) &&
        rb_js_stream_config_check(request->account, config, request->arena, NULL, &j->error) &&
        describe_new(j) && prepare(j, &j->doc.config)) {
        j->doc.restored = config;
        propose(j, was_decided);
    } else {
        answer_refused(j);
    }
}

/* ---- update ---- */

static void judge_update(struct judged *j)
{
    struct rb_js_request *request = j->request;
    bool good = rb_js_stream_change_check(request->account, j->config, request->arena,
                                          &j->asset->doc->config, &j->error) &&
                compare(j) && change_members(j);
    if (good) {
        j->doc.config = *j->config;
        propose(j, was_decided);
    } else {
        answer_refused(j);
    }
}

/* New limits for consumers, which only the stream's leader can compare with those that exist. */
static bool limits_consumers(const struct judged *j)
{
    const struct rb_js_consumer_limits *now = &j->asset->doc->config.consumer_limits;
    const struct rb_js_consumer_limits *wanted = &j->config->consumer_limits;
    return (wanted->inactive_threshold > 0 &&
            wanted->inactive_threshold != now->inactive_threshold) ||
           (wanted->max_ack_pending > 0 && wanted->max_ack_pending != now->max_ack_pending);
}

static bool take_violators(struct rb_js_request *request, struct rb_slice answer)
{
    struct judged *j = request->state;
    if (answer.len > 0) {
        rb_js_error_format(&j->error, 10069, "%.*s", RB_S_ARG(answer));
    }
    return true;
}

static void have_compared(struct rb_js_request *request, bool complete)
{
    struct judged *j = request->state;
    j->asset = rb_js_asset_find(request->account, request->name);
    if (!complete || j->asset == NULL || j->asset->version != j->version ||
        !rb_js_meta_leads(request->js)) {
        refuse(j, 10008); /* the stream has no leader, or has changed meanwhile */
    }
    if (j->error.code != 0) {
        answer_refused(j);
    } else {
        judge_update(j);
    }
}

static enum rb_err ask_leader(struct judged *j)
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
    j->version = j->asset->version;
    return rb_js_gather_begin(j->request, &options);
}

void rb_js_judge_update(struct rb_js_request *request, struct rb_js_stream_config *config)
{
    struct judged *j = must_wait(request) ? NULL : begin(request, config);
    if (j == NULL) {
        return;
    }
    if (j->asset == NULL || j->asset->doc->restored != NULL ||
        rb_js_all_offline(request->js, j->asset)) {
        refuse(j, j->asset == NULL ? 10059 : j->asset->doc->restored != NULL ? 10226 : 10118);
        answer_refused(j);
        return;
    }
    if (!limits_consumers(j)) {
        judge_update(j);
    } else if (ask_leader(j) != RB_OK) {
        refuse(j, 10023);
        answer_refused(j);
    }
}

/* ---- another server for a replica ---- */

struct peer_request {
    struct rb_slice peer; /* name or id */
};
static const struct rb_doc_field peer_fields[] = {
    { "peer", RB_DOC_STRING, 0, offsetof(struct peer_request, peer) },
};
static const struct rb_doc_type peer_type = { "JSApiStreamRemovePeerRequest",
                                              sizeof(struct peer_request), peer_fields, 1 };

static void was_replaced(struct rb_js_proposal *proposal, enum rb_err err)
{
    struct judged *j = RB_CONTAINER(proposal, struct judged, proposal);
    struct rb_js_request *request = j->request;
    request->proposes = false;
    if (request->account == NULL) {
        rb_js_request_free(request);
    } else if (err == RB_OK) {
        rb_js_answer_success(request);
    } else {
        rb_js_answer_code(request, 10008, NULL);
    }
}

static bool has_id(struct rb_slice server, struct rb_slice id)
{
    char hash[RB_NODE_HASH_LEN + 1];
    rb_node_hash(server, hash);
    return rb_slice_equal(rb_slice_text(hash), id);
}

static bool replace(struct judged *j, struct rb_slice peer)
{
    const struct rb_doc_strings *members = &j->asset->doc->members;
    struct rb_doc_strings keep = { j->kept, 0 }, without = { &peer, 1 };
    for (uint32_t i = 0; i < members->count && i < RB_JS_MEMBERS_MAX; i++) {
        if (rb_slice_equal(members->items[i], peer) || has_id(members->items[i], peer)) {
            without.items[0] = members->items[i];
        } else {
            j->kept[keep.count++] = members->items[i];
        }
    }
    if (keep.count == members->count) {
        return refuse(j, 10040);
    }
    j->config = &j->doc.config;
    if (j->asset->doc->leaving.count > 0 || j->asset->doc->restored != NULL) {
        return refuse(j, 10226);
    }
    if (!choose(j, &keep, &without)) {
        return refuse(j, 10075);
    }
    if (!may_get_others(j)) {
        return false;
    }
    list_leaving(j);
    return true;
}

void rb_js_api_peer_remove(struct rb_js_request *request)
{
    struct peer_request doc;
    if (rb_js_body_is_empty(request->body)) {
        rb_js_answer_code(request, 10003, NULL);
        return;
    }
    if (!rb_js_request_read(request, &peer_type, false, &doc)) {
        return;
    }
    if (doc.peer.len == 0) {
        rb_js_answer_code(request, 10003, NULL);
        return;
    }
    struct judged *j = must_wait(request) ? NULL : begin(request, NULL);
    if (j == NULL) {
        return;
    }
    j->doc.answer = NULL;
    if (j->asset == NULL ? refuse(j, 10059) : replace(j, doc.peer)) {
        propose(j, was_replaced);
    } else {
        answer_refused(j);
    }
}

/* ---- delete ---- */

/* A server has ended its replica. Without a majority of them the stream acknowledges nothing. */
static bool count_ended(struct rb_js_request *request, struct rb_slice answer)
{
    struct judged *j = request->state;
    return ++j->ended > j->doc.members.count / 2;
}

/* A stream whose servers cannot be reached is deleted nevertheless, when they hear of it. */
static void has_ended(struct rb_js_request *request, bool complete)
{
    rb_js_answer_success(request);
}

static enum rb_err wait_for_end(struct judged *j)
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
                                                  .take = count_ended,
                                                  .done = has_ended };
    j->request->state = j;
    return rb_js_gather_begin(j->request, &options);
}

static void was_deleted(struct rb_js_proposal *proposal, enum rb_err err)
{
    struct judged *j = RB_CONTAINER(proposal, struct judged, proposal);
    struct rb_js_request *request = j->request;
    request->proposes = false;
    if (request->account == NULL) {
        rb_js_request_free(request);
    } else if (err != RB_OK || wait_for_end(j) != RB_OK) {
        rb_js_answer_code(request, 10008, NULL);
    }
}

void rb_js_judge_delete(struct rb_js_request *request)
{
    struct judged *j = must_wait(request) ? NULL : begin(request, NULL);
    if (j == NULL) {
        return;
    }
    if (j->asset == NULL) {
        refuse(j, 10059);
        answer_refused(j);
        return;
    }
    j->doc.deleted = true;
    j->doc.answer = NULL;
    propose(j, was_deleted);
}
