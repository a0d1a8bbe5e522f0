/* replicated.c - one of several replicas of a stream, each on another server (docs/internals/raft.md).
 *
 *   made:    record with the group's number and first members -> store opened -> follows
 *   started: checkpoint loaded -> follows; its group says which entries behind that are committed
 *
 * The number is in the stream's record and not only in the state of its group. So a replica whose
 * server died before the group had written anything is not taken for a stream of its own.
 */
#include <string.h>

#include "js/lifecycle/lifecycle_inside.h"
#include "js/replica/peers.h"
#include "js/replica/replica.h"
#include "ringbus/msgmend.h"
#include "js/stream/growth.h"

static void on_lead_change(void *owner, bool leads)
{
    struct rb_js_stream *stream = owner;
    struct rb_js *js = stream->account->js;
    if (!leads) {
        js->api.lead_changed(stream, NULL, false);
        rb_js_stream_follow(stream);
        if (!js->closing && rb_js_peers_is_outdated(js->peers)) {
            js->review_record(stream); /* its record says whether it leads again */
        }
    } else if (!js->closing) {
        rb_js_stream_lead(stream);
        js->api.lead_changed(stream, NULL, true);
        js->review_record(stream);
    }
}

static void want_snapshot(void *owner, struct rb_raft_id from, uint64_t index)
{
    struct rb_js_stream *stream = owner;
    stream->account->js->api.want_snapshot(stream, from.node, index);
}

static void failed(void *owner, const char *why)
{
    rb_js_stream_go_offline(owner, why);
}

static bool prepare(void *owner, uint64_t heir)
{
    return rb_js_giver_begin(owner, heir);
}

static enum rb_err withdraw(void *owner)
{
    return rb_js_handover_withdraw(owner);
}

static bool is_ready(const void *owner)
{
    return rb_js_handover_is_ready(owner);
}

static void hand_over(void *owner)
{
    rb_js_handover_transfer(owner);
}

static void leaderless(void *owner, const char *why)
{
    const struct rb_js_stream *stream = owner;
    rb_log_wrn(stream->account->js->text_log, RB_JS_STREAM_TEXT " has no leader: %s",
               RB_S_ARG(stream->name),
               RB_S_ARG(stream->account->hidden ? RB_S("$SYS") : stream->account->ledger->name),
               why);
}

static void received(void *owner, uint32_t bytes, uint64_t backlog_bytes)
{
    if (rb_js_staging_pays(owner, bytes, backlog_bytes)) {
        rb_js_staging_use(owner);
    }
}

static enum rb_err admit_entries(void *owner, enum rb_growth growth, uint32_t count, uint64_t bytes)
{
    const struct rb_js_stream *const stream = owner;
    struct rb_js *const js = stream->account->js;
    const enum rb_err err = rb_js_growth_check(stream, growth, RB_JS_URGENT, 0);
    if (err == RB_ERR_MEMORY) {
        js->space.declined_bytes = rb_js_state_bytes(stream);
    } else if (err == RB_OK) {
        rb_js_space_use(js, count, bytes);
    }
    return rb_js_growth_report(stream, growth, err);
}

static const struct rb_msgstore *store_of(const void *owner)
{
    return ((const struct rb_js_stream *)owner)->store;
}

/* Followers answer direct gets, and each server acts on the records of the meta group. */
static bool may_lag(const void *owner)
{
    const struct rb_js_stream *const stream = owner;
    return !stream->account->hidden && !stream->config->allow_direct &&
           !stream->config->mirror_direct;
}

uint64_t rb_js_stream_group_number(const struct rb_js_stream *stream)
{
    struct rb_reader reader = rb_reader_over(stream->group_origin);
    return rb_read_u64(&reader);
}

void rb_js_stream_look_at_replica(struct rb_js_stream *stream)
{
    if (stream->store != NULL && rb_msgstore_lacks(stream->store)) {
        rb_js_replica_mark_damaged(&stream->group);
    }
}

bool rb_js_stream_begins_as(const struct rb_js_stream *stream, uint64_t incarnation)
{
    struct rb_slice replica = stream->group_origin;
    struct rb_raft_members first = { 0 };
    bool found = false;
    bool known =
        replica.len > 8 &&
        rb_raft_members_decode(rb_slice_of(replica.ptr + 8, replica.len - 8), &first) == RB_OK;
    for (uint32_t i = 0; known && i < first.count; i++) {
        found |= first.member[i].id.incarnation == incarnation;
    }
    return found;
}

/* 0: that of the home. */
static uint64_t first_incarnation(const struct rb_js_stream *stream)
{
    struct rb_wal_state_at at = { 0 };
    while (rb_wal_state_next(stream->account->js->log, stream->group.options.id, &at)) {
        if (at.type == RB_JS_STATE_FIRST && rb_js_stream_begins_as(stream, at.key)) {
            return at.key;
        }
    }
    return 0;
}

enum rb_err rb_js_stream_open_replica(struct rb_js_stream *stream)
{
    struct rb_reader reader = rb_reader_over(stream->group_origin);
    struct rb_raft_members first = { 0 };
    struct rb_js_replica_options options = {
        .peers = stream->account->js->peers,
        .number = rb_read_u64(&reader),
        .home_key = stream->account->hidden ? 0 : rb_slice_hash(stream->account->ledger->name),
        .spreads = !stream->account->hidden,
        .incarnation = first_incarnation(stream),
        .first = &first,
        .needs_state = !stream->account->hidden, /* its configuration, to begin with */
        .leads = rb_js_stream_leads(stream),
        .passive = stream->unconfirmed,
        .hooks = { on_lead_change, want_snapshot, failed, withdraw, is_ready, hand_over, leaderless,
                   received, store_of, stream->account->hidden ? NULL : admit_entries, prepare,
                   may_lag },
    };
    struct rb_slice members = rb_reader_rest(&reader);
    if (options.peers == NULL) {
        rb_js_stream_go_offline(
            stream, "its other replicas are in a cluster, and this server is in "
                    "none: start it in the cluster, and scale the stream to one replica first");
    } else if (!rb_reader_ok(&reader) ||
               (members.len > 0 && rb_raft_members_decode(members, &first) != RB_OK)) {
        rb_js_stream_go_offline(stream, "the list of its replicas is not known to this version");
    } else {
        rb_msgmend_offer(stream->store, true);
        if (rb_msgmend_next(stream->store, 1) != 0) { /* found during the start */
            stream->account->js->api.repair(stream);
        }
        enum rb_err err = rb_js_replica_open(&stream->group, &options);
        rb_js_stream_look_at_replica(stream);
        if (!stream->account->hidden) {
            atomic_store(&stream->account->js->shared->replicates, true);
        }
        return err;
    }
    return RB_OK;
}

size_t rb_js_group_origin_encode(uint64_t number, const struct rb_raft_members *first,
                                 uint8_t out[RB_JS_REPLICA_BYTES])
{
    struct rb_writer writer = rb_writer_over(out, 8);
    rb_write_u64(&writer, number);
    return 8 + (first == NULL || first->count == 0 ? 0 : rb_raft_members_encode(first, out + 8));
}

bool rb_js_stream_set_origin(struct rb_js_stream *stream, struct rb_slice replica)
{
    uint8_t *copy = rb_alloc(stream->budget, replica.len);
    if (copy == NULL) {
        return false;
    }
    memcpy(copy, replica.ptr, replica.len);
    stream->group_origin = rb_slice_of(copy, replica.len);
    stream->replicated = true;
    rb_js_stream_be_durable(stream);
    return true;
}

/* NULL: `code` says why. */
static struct rb_js_stream *make(struct rb_js_account *account,
                                 const struct rb_js_stream_config *config,
                                 const struct rb_js_group_origin *replica, uint16_t *code)
{
    struct rb_js_stream *stream;
    uint8_t bytes[RB_JS_REPLICA_BYTES];
    size_t len = rb_js_group_origin_encode(replica->number, replica->first, bytes);
    *code = RB_JS_E_RESOURCES;
    const bool in_memory = config->storage == RB_JS_MEMORY && replica->number == 0;
    if ((!account->hidden &&
         rb_js_growth_admit_stream(account, config->name, in_memory, RB_JS_URGENT) != RB_OK) ||
        rb_js_stream_make(account, 0, replica->created_ns, config, &stream) != RB_OK) {
        return NULL;
    }
    if (replica->number != 0 && replica->incarnation != account->js->incarnation) {
        stream->life->first_incarnation = replica->incarnation;
    }
    if (replica->number == 0 || rb_js_stream_set_origin(stream, rb_slice_of(bytes, len))) {
        return stream;
    }
    rb_js_stream_free(stream);
    return NULL;
}

void rb_js_stream_create_replica(struct rb_js_account *account,
                                 const struct rb_js_stream_config *config,
                                 const struct rb_js_group_origin *replica,
                                 struct rb_js_change *change)
{
    const struct rb_js *js = account->js;
    struct rb_js_stream *stream = NULL;
    uint16_t code = RB_JS_E_UNAVAILABLE;
    if (js->ready_to_serve && !js->closing && (js->peers != NULL || replica->number == 0)) {
        code = RB_JS_E_STREAM_NAME_IN_USE;
        if (rb_js_stream_any(account, config->name) == NULL) {
            stream = make(account, config, replica, &code);
        }
    }
    if (stream == NULL) {
        rb_js_change_refuse(change, NULL, code, NULL);
        return;
    }
    change->next = NULL;
    stream->life->waiting = change;
    rb_js_stream_step(stream);
}
