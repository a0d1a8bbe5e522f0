/* refusals.c - see refusals.h. Requests and their publishers are entries of one table, by the hashes of their subjects. */
#include "core/conn/refusals.h"

#include "base/duration.h"
#include "base/number.h"
#include "core/account/account.h"
#include "ringbus/check.h"

#define REFUSALS_MAX 8192u /* nats.go has at most 4,000 publishes in flight */

/* nats.go repeats after 250 ms. On a thin line the repeat of a chunk waits behind megabytes of later ones. */
enum refusal_kind { PLAIN, OF_OBJECT, KIND_COUNT };
static const uint64_t lifetimes_ns[KIND_COUNT] = { 5 * RB_SECOND_NS, 3600 * RB_SECOND_NS };

struct refusal {
    struct rb_list link; /* in `by_age` */
    uint64_t key, expires_ns;
    /* Places count the requests of the connection. */
    union {
        struct { /* a request */
            uint64_t place, subject_hash, body_hash;
        };
        struct { /* a publisher */
            uint64_t last_sent, last_delivered;
        };
    };
};

struct rb_refusals {
    struct rb_map entries;
    struct rb_list by_age[KIND_COUNT];
    uint64_t last_place;
};

/* A gateway or route carries several accounts. */
static uint64_t key_of(const struct rb_account *account, struct rb_slice subject)
{
    return rb_slice_hash(subject) + account->id;
}

/* The inbox keeps its dot, so that it differs from each reply subject. */
static uint64_t publisher_key(const struct rb_account *account, const struct rb_msg *msg)
{
    struct rb_slice inbox = msg->reply;
    while (inbox.len > 0 && inbox.ptr[inbox.len - 1] != '.') {
        inbox.len--;
    }
    return key_of(account, inbox);
}

/* Requests to the server are no publishes. */
static bool has_order(const struct rb_msg *msg)
{
    return !rb_slice_starts(msg->subject, RB_S("$JS.")) &&
           !rb_slice_starts(msg->subject, RB_S("$SYS."));
}

static enum refusal_kind kind_of(const struct rb_msg *msg)
{
    return rb_slice_starts(msg->subject, RB_S("$O.")) ? OF_OBJECT : PLAIN;
}

static struct refusal *find(const struct rb_conn *conn, uint64_t key)
{
    return rb_map_find(&conn->client.refusals->entries, key, rb_slice_of(&key, sizeof(key)));
}

static void remove_refusal(struct rb_conn *conn, struct refusal *entry)
{
    const bool found = rb_map_remove(&conn->client.refusals->entries, entry->key, entry);
    rb_assert(found);
    rb_list_remove(&entry->link);
    rb_free(conn->core->budget, entry, sizeof(*entry));
}

/* Removes the entries that have expired, and the oldest beyond `count_max`. */
static void trim(struct rb_conn *conn, uint32_t count_max)
{
    struct rb_refusals *const refusals = conn->client.refusals;
    for (uint32_t kind = 0; kind < KIND_COUNT; kind++) {
        RB_LIST_EACH_SAFE (struct refusal, entry, &refusals->by_age[kind], link) {
            if (entry->expires_ns > conn->core->now_ns && refusals->entries.count <= count_max) {
                break;
            }
            remove_refusal(conn, entry);
        }
    }
    if (refusals->entries.count > 0) {
        return;
    }
    rb_map_deinit(&refusals->entries);
    rb_free(conn->core->budget, refusals, sizeof(*refusals));
    conn->client.refusals = NULL;
}

/* Finds or adds an entry, and makes it the newest. NULL: memory was refused. */
static struct refusal *renew(struct rb_conn *conn, uint64_t key, enum refusal_kind kind)
{
    struct refusal *entry = find(conn, key);
    if (entry != NULL) {
        rb_list_remove(&entry->link);
    } else {
        entry = rb_alloc(conn->core->budget, sizeof(*entry));
        if (entry == NULL) {
            return NULL;
        }
        entry->key = key;
        if (rb_map_insert(&conn->client.refusals->entries, key, entry) != RB_OK) {
            rb_free(conn->core->budget, entry, sizeof(*entry));
            return NULL;
        }
    }
    entry->expires_ns = conn->core->now_ns + lifetimes_ns[kind];
    rb_list_append(&conn->client.refusals->by_age[kind], &entry->link);
    return entry;
}

static bool repeats(const struct refusal *request, const struct rb_msg *msg)
{
    return request != NULL && request->subject_hash == rb_slice_hash(msg->subject);
}

bool rb_refusals_is_overtaken(const struct rb_conn *conn, const struct rb_account *account,
                              const struct rb_msg *msg)
{
    const struct refusal *const request = find(conn, key_of(account, msg->reply));
    const struct refusal *const publisher =
        request == NULL ? NULL : find(conn, publisher_key(account, msg));
    if (publisher == NULL || request->expires_ns <= conn->core->now_ns || !repeats(request, msg)) {
        return false;
    }
    /* Another body alone may be the next request of a client that has only one reply subject. */
    const bool has_successor = publisher->last_sent > request->place || kind_of(msg) == OF_OBJECT;
    return publisher->last_delivered > request->place ||
           (has_successor && request->body_hash != rb_slice_hash(rb_msg_body(msg)));
}

bool rb_refusals_is_full(struct rb_conn *conn)
{
    if (conn->client.refusals != NULL) {
        trim(conn, REFUSALS_MAX);
    }
    /* A request may add its publisher, too. */
    return conn->client.refusals != NULL && conn->client.refusals->entries.count + 2 > REFUSALS_MAX;
}

bool rb_refusals_add(struct rb_conn *conn, const struct rb_account *account,
                     const struct rb_msg *msg)
{
    if (!has_order(msg)) {
        return true;
    }
    if (conn->client.refusals != NULL) {
        trim(conn, REFUSALS_MAX);
    }
    if (conn->client.refusals == NULL) {
        conn->client.refusals = rb_alloc(conn->core->budget, sizeof(*conn->client.refusals));
        if (conn->client.refusals == NULL) {
            return false;
        }
        rb_map_init(&conn->client.refusals->entries, conn->core->budget, 0,
                    RB_MAP_HASH(struct refusal, key));
        rb_list_init(&conn->client.refusals->by_age[PLAIN]);
        rb_list_init(&conn->client.refusals->by_age[OF_OBJECT]);
    }
    /* Chunks take at most half of the room, so that trim() displaces none of them. */
    const enum refusal_kind kind = kind_of(msg);
    if (kind == OF_OBJECT && conn->client.refusals->entries.count >= REFUSALS_MAX / 2) {
        return false;
    }
    struct refusal *const request = renew(conn, key_of(account, msg->reply), kind);
    struct refusal *const publisher =
        request == NULL ? NULL : renew(conn, publisher_key(account, msg), kind);
    if (publisher != NULL && !repeats(request, msg)) {
        request->subject_hash = rb_slice_hash(msg->subject);
        request->body_hash = rb_slice_hash(rb_msg_body(msg));
        request->place = publisher->last_sent = ++conn->client.refusals->last_place;
    }
    return publisher != NULL;
}

void rb_refusals_pass(struct rb_conn *conn, const struct rb_account *account,
                      const struct rb_msg *msg)
{
    struct refusal *const publisher =
        has_order(msg) ? find(conn, publisher_key(account, msg)) : NULL;
    struct refusal *const request =
        publisher == NULL ? NULL : find(conn, key_of(account, msg->reply));
    if (publisher != NULL) {
        publisher->last_delivered = repeats(request, msg)
                                        ? rb_max(publisher->last_delivered, request->place)
                                        : ++conn->client.refusals->last_place;
    }
    if (request != NULL) {
        remove_refusal(conn, request);
    }
    trim(conn, REFUSALS_MAX);
}

void rb_refusals_drop(struct rb_conn *conn)
{
    if (conn->client.refusals != NULL) {
        trim(conn, 0);
    }
}

void rb_refusals_count(struct rb_conn *conn, bool counts)
{
    struct rb_refusals *const refusals = conn->client.refusals;
    if (refusals != NULL) {
        rb_conn_count_bytes(conn, counts,
                            sizeof(*refusals) + refusals->entries.count * sizeof(struct refusal));
        rb_conn_count_map(conn, counts, &refusals->entries);
    }
}
