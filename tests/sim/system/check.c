/* check.c - what the servers have at a quiet point.
 *
 * 1. All servers vote in one meta group with a leader, and have the same record of each stream.
 * 2. A stream has a leader and as many replicas as clients asked for. Each replica votes, and has
 *    exactly the acknowledged messages.
 * 3. No other server has a replica, and none has one of a deleted stream.
 * 4. If one server or replica has the newest version, all have it.
 */
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "js/home/home_inside.h"
#include "js/move/migrate.h"
#include "js/meta/assignment.h"
#include "js/meta/meta.h"
#include "js/replica/replica.h"
#include "js/stream/stream.h"
#include "ringbus/msgremote.h"
#include "server/jetstream/jetstream.h"
#include "stream_moves.h"
#include "world.h"

#define READ_NS (2 * SECOND)

__attribute__((format(printf, 1, 2))) static const char *because(const char *format, ...)
{
    static char text[160];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    return text;
}

/* ---- inside a server that listens ---- */

static struct rb_js *home_of(const struct world *w, uint32_t server, uint32_t shard)
{
    return rb_jetstream_part_js(w->servers[server].node.parts[shard], 0);
}

static struct rb_js_account *account_in(const struct world *w, struct rb_js *js)
{
    RB_LIST_EACH (struct rb_js_account, account, &js->accounts.all, link) {
        if (!account->hidden && rb_slice_equal(account->account->name, rb_slice_text(w->account))) {
            return account;
        }
    }
    return NULL;
}

/* In the account's home. */
static struct rb_js_account *account_of(const struct world *w, uint32_t server)
{
    uint32_t shard = rb_js_account_home(home_of(w, server, 0)->homes, rb_slice_text(w->account));
    return account_in(w, home_of(w, server, shard));
}

struct rb_js_stream *check_any_replica(const struct world *w, uint32_t server, const char *name)
{
    const struct node *node = &w->servers[server].node;
    struct rb_js_stream *found = NULL;
    for (uint32_t shard = 0;
         (node->listens || node->state == NODE_ENDING) && shard < node->shard_count; shard++) {
        struct rb_js *js = node->parts[shard] == NULL ? NULL : home_of(w, server, shard);
        struct rb_js_account *account =
            js != NULL && (node->listens || js->ready_to_serve) ? account_in(w, js) : NULL;
        struct rb_js_stream *replica =
            account == NULL ? NULL : rb_js_stream_any(account, rb_slice_text(name));
        rb_assert(found == NULL || replica == NULL);
        found = replica != NULL ? replica : found;
    }
    return found;
}

const struct rb_js_stream *check_replica_in_transit(const struct world *w, uint32_t server,
                                                    const char *name)
{
    const struct node *node = &w->servers[server].node;
    for (uint32_t shard = 0; node->listens && shard < node->shard_count; shard++) {
        RB_LIST_EACH (struct rb_js_migration, m,
                      &home_of(w, server, shard)->moving->migrations.begun, link) {
            if (m->work->transit.stream != NULL && rb_slice_equal(m->name, rb_slice_text(name))) {
                return m->work->transit.stream;
            }
        }
    }
    return NULL;
}

struct rb_js_stream *check_replica(const struct world *w, uint32_t server, const char *name)
{
    return w->servers[server].node.listens ? check_any_replica(w, server, name) : NULL;
}

static const struct rb_js_assignment *record_of(const struct world *w, uint32_t server,
                                                const struct stream *stream)
{
    const struct rb_js_account *account = account_of(w, server);
    return account == NULL ? NULL : rb_js_assignment_find(account, rb_slice_text(stream->name));
}

static bool is_member(const struct world *w, uint32_t server, const struct rb_js_assignment *record)
{
    return record != NULL &&
           rb_js_is_among(&record->doc->members, rb_slice_text(w->servers[server].name));
}

uint32_t check_only_replica(struct world *w, const struct stream *stream)
{
    for (uint32_t i = 0; i < w->server_count && stream->replicas == 1; i++) {
        if (is_member(w, i, record_of(w, i, stream))) {
            return i;
        }
    }
    return NO_SERVER;
}

/* ---- health ---- */

/* Rule 1. */
static const char *meta_unhealthy(const struct world *w)
{
    struct rb_js_meta_status first, status;
    for (uint32_t i = 0; i < w->server_count; i++) {
        if (!w->servers[i].node.listens) {
            return because("n%u does not listen", i);
        }
        rb_js_feed_status(home_of(w, i, 0)->options.feed, &status);
        first = i == 0 ? status : first;
        if (status.leader[0] == '\0' || strcmp(status.leader, first.leader) != 0 ||
            status.cluster != first.cluster) {
            return because("n%u has no meta leader, or another one than n0", i);
        }
        if (status.size != w->server_count || status.voters != w->server_count) {
            return because("the meta group of n%u has %u members and %u voters", i, status.size,
                           status.voters);
        }
    }
    return NULL;
}

/* Rule 2, of one member. */
static const char *replica_unhealthy(const struct stream *stream, uint32_t server,
                                     const struct rb_js_stream *replica)
{
    struct rb_msgstore_state state;
    if (replica == NULL || replica->phase != RB_JS_STREAM_SERVING) {
        return because("%s has no replica in service on n%u", stream->name, server);
    }
    if (replica->replicated && !rb_js_group_status(&replica->group).voter) {
        return because("the replica of %s on n%u does not vote", stream->name, server);
    }
    rb_msgstore_state(replica->store, &state);
    if (state.messages != stream->message_count - stream->removed_count ||
        state.last_seq != stream->message_count) {
        return because("%s has %llu messages on n%u; %u were acknowledged", stream->name,
                       (unsigned long long)state.messages, server, stream->message_count);
    }
    return NULL;
}

static const char *stream_unhealthy(const struct world *w, const struct stream *stream)
{
    const struct rb_js_assignment *first = record_of(w, 0, stream);
    uint32_t members = 0, leaders = 0;
    for (uint32_t i = 0; i < w->server_count; i++) {
        const struct rb_js_assignment *record = record_of(w, i, stream);
        const struct rb_js_stream *replica = check_replica(w, i, stream->name);
        if (record == NULL || record->version != first->version ||
            rb_js_assignment_moves(record->doc)) {
            return because("n%u has no settled record of %s, or another one than n0", i,
                           stream->name);
        }
        if (is_member(w, i, record)) {
            const char *why = replica_unhealthy(stream, i, replica);
            if (why != NULL) {
                return why;
            }
            members++;
            leaders += rb_js_stream_leads(replica);
        } else if (replica != NULL) {
            return because("n%u has a replica of %s, and is no member", i, stream->name);
        }
    }
    if (leaders != 1 || members != stream->replicas) {
        return because("%s has %u leaders and %u of %u replicas", stream->name, leaders, members,
                       stream->replicas);
    }
    return NULL;
}

/* Rule 3. */
static const char *deleted_unhealthy(const struct world *w, const struct stream *stream)
{
    for (const struct stream *later = stream + 1; later < w->streams + w->stream_count; later++) {
        if (strcmp(later->name, stream->name) == 0) {
            return NULL; /* what has the name is checked as that one */
        }
    }
    for (uint32_t i = 0; i < w->server_count; i++) {
        if (record_of(w, i, stream) != NULL || check_replica(w, i, stream->name) != NULL) {
            return because("n%u has the deleted stream %s", i, stream->name);
        }
    }
    return NULL;
}

/* Of the running servers and their replicas, as bits. */
static uint32_t versions_of(const struct world *w)
{
    uint32_t versions = 0;
    for (uint32_t i = 0; i < w->server_count; i++) {
        const struct node *node = &w->servers[i].node;
        for (uint32_t shard = 0; node->listens && shard < node->shard_count; shard++) {
            const struct rb_js_account *account = account_in(w, home_of(w, i, shard));
            versions |= 1u << home_of(w, i, shard)->homes->version;
            if (account != NULL) {
                RB_LIST_EACH (const struct rb_js_stream, stream, &account->streams, link) {
                    versions |= 1u << stream->group.version;
                }
            }
        }
    }
    return versions;
}

const char *check_unhealthy(struct world *w)
{
    const char *why = meta_unhealthy(w);
    why = why != NULL ? why : workload_unfinished(w);
    why = why != NULL || !w->settings.on ? why : jobs_unfinished(w);
    why = why != NULL || !w->edge.copies ? why : copies_unfinished(w);
    why = why != NULL ? why : ledger_unsettled(w);
    why = why != NULL || w->devices == NULL ? why : devices_unfinished(w);
    for (uint32_t i = 0; i < w->stream_count && why == NULL; i++) {
        const struct stream *stream = &w->streams[i];
        why = stream->state == STREAM_LIVE ? stream_unhealthy(w, stream)
                                           : deleted_unhealthy(w, stream);
    }
    if (why == NULL && versions_of(w) > 1u << RB_PROTOCOL_NEWEST) { /* rule 4 */
        return "a server or replica lacks the cluster's version";
    }
    return why != NULL || w->bucket == NULL ? why : objects_unsettled(w);
}

/* ---- messages ---- */

static void check_message(struct world *w, uint32_t server, uint32_t index, uint32_t number)
{
    const struct stream *stream = &w->streams[index];
    const struct message *acked = &stream->messages[number];
    struct rb_msgstore *store = check_replica(w, server, stream->name)->store;
    struct rb_msgstore_wait wait = { .tag = RB_JS_WAIT_STREAM };
    struct rb_message found;
    char subject[32], body[BODY_BYTES_MAX + 1];
    uint64_t end_ns = w->now_ns + READ_NS;
    enum rb_err err;
    w->totals->evicted += rb_msgremote_has(store, acked->seq);
    while ((err = rb_msgstore_get(store, acked->seq, &wait, &found)) == RB_ERR_BUSY &&
           w->now_ns < end_ns && !w->seed.failed) {
        w->servers[server].node.turn_ns = 0;
        sim_hosts_run(&w->hosts, MS);
    }
    rb_msgstore_forget(&wait);
    (void)snprintf(subject, sizeof(subject), "s.%u.%u", index, number);
    workload_body(body, number, acked->body_len);
    if (err != RB_OK || !rb_slice_equal(found.subject, rb_slice_text(subject)) ||
        found.payload.len != found.header_len + acked->body_len ||
        memcmp(found.payload.ptr + found.header_len, body, acked->body_len) != 0) {
        seed_fail(&w->seed, "sequence %llu of %s on n%u is not the acknowledged message: %s",
                  (unsigned long long)acked->seq, stream->name, server,
                  err == RB_OK ? "it is another one" : rb_err_text(err));
    }
    w->totals->compared++;
}

static void keep_streams(struct world *w, bool stay)
{
    for (uint32_t i = 0; i < w->server_count; i++) {
        struct node *node = &w->servers[i].node;
        node->streams_stay = stay;
        for (uint32_t ms = 0; stay && node->listens && node_streams_move(node) && ms < 20000;
             ms++) {
            sim_hosts_run(&w->hosts, MS);
        }
    }
}

void check_replicas(struct world *w)
{
    keep_streams(w, true);
    for (uint32_t index = 0; index < w->stream_count; index++) {
        const struct stream *stream = &w->streams[index];
        for (uint32_t i = 0; i < w->server_count && stream->state == STREAM_LIVE; i++) {
            bool member = is_member(w, i, record_of(w, i, stream));
            for (uint32_t k = 0; member && k < stream->message_count && !w->seed.failed; k++) {
                if (!stream->messages[k].removed) {
                    check_message(w, i, index, k);
                }
            }
        }
    }
    keep_streams(w, false);
}
