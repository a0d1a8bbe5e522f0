/* choose.c - decides which server of a cluster takes which stream, from the manifests of all.
 *
 * 1. The meta log that goes furthest says which streams and consumers exist.
 * 2. A replica is *eligible* if its log goes as far as that of a majority: nats-server could elect it, so it has every
 *    acknowledged message. Of those an undamaged one is better, then a longer log.
 * 3. Each consumer has a raft group of its own, so its best state may come from another server than the messages.
 * 4. Between equal replicas a hash of stream and server decides, which spreads the work and the leads.
 * 5. People remove raft folders. Blocks have only committed messages, so no replica counts that ends before the blocks
 *    of one without a log.
 */
#include <inttypes.h>

#include <xxhash.h>

#include "js/natsstore/natsstore_inside.h"

#define RANK_PARTS 7

/* Compared part by part; higher is better. */
struct rank {
    uint64_t parts[RANK_PARTS];
};

static bool is_above(const struct rank *a, const struct rank *b)
{
    for (uint32_t i = 0; i < RANK_PARTS; i++) {
        if (a->parts[i] != b->parts[i]) {
            return a->parts[i] > b->parts[i];
        }
    }
    return false;
}

/* Damage costs nothing in a part that is copied ahead, so that part is not read. */
static bool count_replica(struct rb_natsstore *store, const json_t *stream,
                          struct rb_natsstore_totals *ret_totals)
{
    struct rb_natsstore_place place;
    struct rb_natsstore_sink counts = { .quiet = true };
    counts.after = store->is_copied(store->ctx, stream, &place) ? &place : nullptr;
    const bool goes_on = rb_natsstore_read(store, stream, &counts, ret_totals);
    counts.after = nullptr;
    return goes_on &&
           (ret_totals->misfit == nullptr || rb_natsstore_read(store, stream, &counts, ret_totals));
}

bool rb_natsstore_rate(struct rb_natsstore *store)
{
    struct rb_natsstore_totals totals;
    json_t *stream;
    RB_NATSSTORE_EACH (key, stream, json_object_get(store->manifest, "streams")) {
        if (json_array_size(json_object_get(stream, "peers")) == 1) {
            store->read_bytes += rb_natsstore_number(stream, "bytes");
            continue; /* there is nothing to compare it with */
        }
        if (!count_replica(store, stream, &totals)) {
            return false;
        }
        rb_natsstore_set(stream, "term", totals.term);
        rb_natsstore_set(stream, "index", totals.index);
        rb_natsstore_set(stream, "last_seq", totals.last_seq);
        rb_natsstore_set(stream, "stored_seq", totals.stored_seq);
        (void)json_object_set_new(stream, "damaged", json_boolean(totals.damaged));
        (void)json_object_set_new(stream, "behind", json_boolean(totals.behind));
    }
    return true;
}

/* ---- the meta log ---- */

static const char *peer_at(const json_t *object, size_t index)
{
    return json_string_value(json_array_get(json_object_get(object, "peers"), index));
}

static struct rank rank_of_log(const json_t *object, const char *id)
{
    return (struct rank){ { !rb_natsstore_flag(object, "damaged"),
                            rb_natsstore_number(object, "term"),
                            rb_natsstore_number(object, "index"), XXH3_64bits(id, strlen(id)) } };
}

/* Invariant 1. A better log may know of other servers. */
static const json_t *best_manifest(const json_t *manifests, const char *own_id)
{
    const json_t *best = json_object_get(manifests, own_id), *other;
    struct rank best_rank = rank_of_log(best, own_id);
    const char *id;
    const bool has_log = json_object_get(best, "peers") != NULL;
    RB_NATSSTORE_EACH (other_id, other, has_log ? NULL : manifests) {
        const struct rank rank = rank_of_log(other, other_id);
        if (json_object_get(other, "peers") != NULL &&
            (json_object_get(best, "peers") == NULL || is_above(&rank, &best_rank))) {
            best = other;
            best_rank = rank;
        }
    }
    for (size_t i = 0; (id = peer_at(best, i++)) != NULL;) {
        const json_t *manifest = json_object_get(manifests, id);
        const struct rank rank = rank_of_log(manifest, id);
        if (rb_natsstore_number(manifest, "index") > 0 && is_above(&rank, &best_rank)) {
            best = manifest;
            best_rank = rank;
            i = 0;
        }
    }
    return best;
}

const json_t *rb_natsstore_servers(const json_t *manifests, const char *own_id)
{
    return json_object_get(best_manifest(manifests, own_id), "peers");
}

json_t *rb_natsstore_missing(const json_t *manifests, const char *own_id)
{
    const json_t *best = best_manifest(manifests, own_id);
    json_t *missing = json_object_get(best, "peers") == NULL ? NULL : json_array();
    const char *id;
    for (size_t i = 0; (id = peer_at(best, i)) != NULL; i++) {
        if (json_object_get(manifests, id) == NULL) {
            (void)json_array_append_new(missing, json_string(id));
        }
    }
    return missing;
}

/* ---- a stream ---- */

struct replica_choice {
    const json_t *manifests, *best; /* the manifest with the best meta log */
    const char *key;
    const json_t *stream; /* as that one has it */
};

static bool is_same(const json_t *a, const json_t *b, const char *key)
{
    return json_equal(json_object_get(a, key), json_object_get(b, key)) != 0;
}

/* The stream as that server has it; NULL: it has none, or an earlier one of that name. */
static const json_t *replica_of(const struct replica_choice *choice, const char *id)
{
    const json_t *streams = json_object_get(json_object_get(choice->manifests, id), "streams");
    const json_t *replica = json_object_get(streams, choice->key);
    return rb_natsstore_flag(replica, "files") && (json_object_get(replica, "group") == NULL ||
                                                   is_same(replica, choice->stream, "created"))
               ? replica
               : NULL;
}

/* Invariant 2. */
static bool is_eligible(const struct replica_choice *choice, const json_t *replica)
{
    const struct rank own = { { rb_natsstore_number(replica, "term"),
                                rb_natsstore_number(replica, "index") } };
    size_t count = 0, votes = 0;
    for (const char *id; (id = peer_at(choice->stream, count)) != NULL; count++) {
        const json_t *other = replica_of(choice, id);
        const struct rank rank = { { rb_natsstore_number(other, "term"),
                                     rb_natsstore_number(other, "index") } };
        votes += other != NULL && !is_above(&rank, &own);
    }
    return votes > count / 2;
}

static bool is_peer(const json_t *object, const char *id)
{
    const char *peer;
    for (size_t i = 0; (peer = peer_at(object, i)) != NULL; i++) {
        if (strcmp(peer, id) == 0) {
            return true;
        }
    }
    return false;
}

static bool is_in_memory(const json_t *stream)
{
    return rb_natsstore_configured(stream, "storage", "memory");
}

/* Invariant 5. An older folder may be that of a deleted stream with the same name. */
static uint64_t committed_seq(const struct replica_choice *choice)
{
    uint64_t seq = 0;
    const char *id;
    for (size_t i = 0; (id = peer_at(choice->stream, i)) != NULL; i++) {
        const json_t *replica = replica_of(choice, id);
        if (rb_natsstore_number(replica, "index") == 0 &&
            rb_natsstore_number(replica, "created") >=
                rb_natsstore_number(choice->stream, "created") &&
            rb_natsstore_number(replica, "stored_seq") > seq) {
            seq = rb_natsstore_number(replica, "stored_seq");
        }
    }
    return seq;
}

/* NULL: no server has the stream's files. */
static const char *choose_server(const struct replica_choice *choice)
{
    const bool memory = is_in_memory(choice->stream);
    const uint64_t least_seq = committed_seq(choice);
    const char *best = NULL, *id;
    struct rank best_rank = { { 0 } };
    for (size_t i = 0; (id = peer_at(choice->best, i)) != NULL; i++) {
        const json_t *replica = replica_of(choice, id);
        const bool whole = !rb_natsstore_flag(replica, "behind") &&
                           rb_natsstore_number(replica, "last_seq") >= least_seq;
        const bool eligible = whole && is_eligible(choice, replica);
        const struct rank rank = {
            { 1 + (uint64_t)whole + eligible + (eligible && !rb_natsstore_flag(replica, "damaged")),
              is_peer(choice->stream, id), is_same(replica, choice->stream, "group"),
              rb_natsstore_number(replica, "term"), rb_natsstore_number(replica, "index"),
              rb_natsstore_number(replica, "last_seq"),
              XXH3_64bits_withSeed(choice->key, strlen(choice->key), XXH3_64bits(id, strlen(id))) }
        };
        const bool takes_over =
            json_object_get(json_object_get(choice->manifests, id), "streams") != NULL;
        if ((memory ? takes_over : replica != NULL) && is_above(&rank, &best_rank)) {
            best = id;
            best_rank = rank;
        }
    }
    return best;
}

/* Invariant 3. After the same deliveries the earlier position counts: one replica may have passed messages that it has
 * not delivered. NULL: no server has a state. */
static json_t *choose_state(const struct replica_choice *choice, const char *name,
                            const json_t *consumer)
{
    json_t *best = NULL;
    struct rank best_rank = { { 0 } };
    const char *id;
    for (size_t i = 0; (id = peer_at(choice->best, i)) != NULL; i++) {
        const json_t *own =
            json_object_get(json_object_get(replica_of(choice, id), "consumers"), name);
        json_t *state = json_object_get(own, "state");
        const struct rank rank = {
            { 1 + (uint64_t)is_same(own, consumer, "group"), !rb_natsstore_flag(own, "damaged"),
              rb_natsstore_number(own, "term"), rb_natsstore_number(own, "index"),
              rb_natsstore_number(json_object_get(state, "delivered"), "consumer_seq"),
              ~rb_natsstore_number(json_object_get(state, "delivered"), "stream_seq"),
              rb_natsstore_number(json_object_get(state, "ack_floor"), "stream_seq") }
        };
        const bool same = is_same(own, consumer, "group") || is_same(own, consumer, "created") ||
                          json_object_get(own, "group") == NULL;
        if (state != NULL && same && is_above(&rank, &best_rank)) {
            best = state;
            best_rank = rank;
        }
    }
    return best;
}

/* Gives the stream with this server's files. */
static json_t *with_own_files(const struct replica_choice *choice, const char *own_id)
{
    const json_t *replica = replica_of(choice, own_id);
    json_t *stream = json_deep_copy(choice->stream);
    (void)json_object_set_new(stream, "files", json_boolean(replica != NULL));
    rb_natsstore_set(stream, "bytes", rb_natsstore_number(replica, "bytes"));
    (void)json_object_set(stream, "group", json_object_get(replica, "group"));
    return stream;
}

static bool is_holder(const struct replica_choice *choice, const char *id)
{
    return replica_of(choice, id) != nullptr && is_peer(choice->stream, id);
}

static json_t *make_spare(const struct replica_choice *choice, const char *own_id)
{
    json_t *stream = with_own_files(choice, own_id);
    (void)json_object_del(stream, "consumers");
    (void)json_object_set_new(stream, "spare", json_true());
    return stream;
}

/* Gives the stream with the best state of each consumer, and with the other servers that have a replica. */
static json_t *assemble(const struct replica_choice *choice, const char *own_id)
{
    json_t *stream = with_own_files(choice, own_id), *holders = json_array(), *consumer;
    const char *id;
    for (size_t i = 0; (id = peer_at(choice->stream, i)) != nullptr; i++) {
        if (strcmp(id, own_id) != 0 && is_holder(choice, id)) {
            (void)json_array_append_new(holders, json_string(id));
        }
    }
    (void)json_object_set_new(stream, "holders", holders);
    RB_NATSSTORE_EACH (name, consumer, json_object_get(stream, "consumers")) {
        (void)json_object_del(consumer, "state");
        (void)json_object_set(consumer, "state", choose_state(choice, name, consumer));
    }
    return stream;
}

/* Another server takes the stream. One with a single replica is not rated. */
static void leave_to(struct rb_natsstore *store, const struct replica_choice *choice,
                     const char *id, const char *own_id)
{
    const struct rb_natsstore_about about = rb_natsstore_about(choice->stream);
    const char *server = rb_natsstore_text(json_object_get(choice->manifests, id), "server");
    const json_t *taken = replica_of(choice, id);
    const uint64_t own_seq = rb_natsstore_number(replica_of(choice, own_id), "stored_seq");
    const bool damaged = rb_natsstore_flag(replica_of(choice, own_id), "damaged");
    rb_natsstore_say(store, RB_NATSSTORE_ELSEWHERE, about,
                     "server %s takes it, whose replica is the most complete or as good%s", server,
                     damaged ? "; this one is damaged" : "");
    if (damaged && (rb_natsstore_flag(taken, "damaged") || rb_natsstore_flag(taken, "behind") ||
                    !is_eligible(choice, taken))) {
        rb_natsstore_say(store, RB_NATSSTORE_DAMAGED, about,
                         "this replica may have had messages that the one of server %s lacks",
                         server);
    }
    if (json_object_get(taken, "last_seq") != NULL &&
        rb_natsstore_number(taken, "last_seq") < own_seq) {
        rb_natsstore_say(store, RB_NATSSTORE_DIFFERS, about,
                         "the replica of server %s ends with sequence %" PRIu64
                         ", and this one with %" PRIu64,
                         server, rb_natsstore_number(taken, "last_seq"), own_seq);
    }
}

/* Without the other servers: the streams as this one has them. */
static json_t *choose_own(struct rb_natsstore *store)
{
    json_t *chosen = json_array(), *stream;
    RB_NATSSTORE_EACH (key, stream, json_object_get(store->manifest, "streams")) {
        if (rb_natsstore_flag(stream, "files") || is_in_memory(stream)) {
            (void)json_array_append(chosen, stream);
        } else {
            rb_natsstore_say(store, RB_NATSSTORE_ELSEWHERE, rb_natsstore_about(stream),
                             "this server has no replica of it");
        }
    }
    return chosen;
}

json_t *rb_natsstore_choose(struct rb_natsstore *store, const json_t *manifests, const char *own_id)
{
    if (manifests == NULL) {
        return choose_own(store);
    }
    struct replica_choice choice = { .manifests = manifests,
                                     .best = best_manifest(manifests, own_id) };
    const json_t *streams = json_object_get(choice.best, "streams"), *stream;
    json_t *chosen = json_array();
    RB_NATSSTORE_EACH (key, stream, streams) {
        choice.key = key;
        choice.stream = stream;
        const char *id = choose_server(&choice);
        if (id == NULL) {
            rb_natsstore_say(store, RB_NATSSTORE_LEFT_OUT, rb_natsstore_about(stream),
                             "no server of the cluster has its files");
        } else if (strcmp(id, own_id) != 0) {
            leave_to(store, &choice, id, own_id);
            if (is_holder(&choice, own_id)) {
                (void)json_array_append_new(chosen, make_spare(&choice, own_id));
            }
        } else {
            (void)json_array_append_new(chosen, assemble(&choice, own_id));
        }
    }
    RB_NATSSTORE_EACH (key, stream, json_object_get(store->manifest, "streams")) {
        if (json_object_get(streams, key) == NULL && rb_natsstore_flag(stream, "files")) {
            rb_natsstore_say_obsolete(store, rb_natsstore_about(stream),
                                      "the cluster deleted it while this server was down");
        }
    }
    return chosen;
}
