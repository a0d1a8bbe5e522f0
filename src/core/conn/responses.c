/* responses.c - allow_responses: the reply subjects that a connection may publish to, because it
 * received them with a message.
 *
 * Entries are in the order of their arrival, so the oldest expire first; beyond ENTRIES_MAX, or
 * while memory is short, the oldest is removed. The number of answers and their time limit are read
 * from the permissions when an answer comes: a reload may have changed or removed them.
 */
#include "core/conn/conn.h"

#include "core/account/perms.h"
#include "proto/reserved.h"
#include "ringbus/check.h"

#define ENTRIES_MAX 16384

struct response_entry {
    struct rb_list link;
    uint64_t since_ns;
    int64_t used;
    uint32_t reply_len;
    uint8_t reply[];
};

struct rb_responses {
    struct rb_map map;
    struct rb_list order;
    uint64_t bytes; /* of the entries */
};

static void remove_entry(struct rb_conn *conn, struct response_entry *entry)
{
    bool found =
        rb_map_remove(&conn->responses->map, rb_map_hash_of(&conn->responses->map, entry), entry);
    rb_assert(found);
    rb_list_remove(&entry->link);
    conn->responses->bytes -= sizeof(*entry) + entry->reply_len;
    rb_free(conn->core->budget, entry, sizeof(*entry) + entry->reply_len);
}

static bool expired(const struct rb_conn *conn, const struct response_entry *entry, int64_t ttl_ns)
{
    return ttl_ns >= 0 && conn->core->now_ns >= entry->since_ns + (uint64_t)ttl_ns;
}

static void prune(struct rb_conn *conn, int64_t ttl_ns)
{
    struct rb_responses *responses = conn->responses;
    while (!rb_list_empty(&responses->order)) {
        struct response_entry *oldest =
            RB_CONTAINER(responses->order.next, struct response_entry, link);
        if (!expired(conn, oldest, ttl_ns) && responses->map.count < ENTRIES_MAX) {
            return;
        }
        remove_entry(conn, oldest);
    }
}

/* While memory is short, a new entry of `bytes` replaces the oldest. */
static void make_room_for_entry(struct rb_conn *conn, uint64_t bytes)
{
    const struct rb_responses *const responses = conn->responses;
    const uint64_t before = responses->bytes;
    while (
        responses->bytes + bytes > before &&
        !rb_account_admit_request(conn->account, responses->bytes, "replies of allow_responses")) {
        remove_entry(conn, RB_CONTAINER(responses->order.next, struct response_entry, link));
    }
}

static bool need_table(struct rb_conn *conn)
{
    if (conn->responses == NULL) {
        conn->responses = rb_alloc(conn->core->budget, sizeof(*conn->responses));
        if (conn->responses == NULL) {
            return false;
        }
        rb_map_init(&conn->responses->map, conn->core->budget, 0,
                    RB_MAP_COUNTED(struct response_entry, reply, reply_len));
        rb_list_init(&conn->responses->order);
    }
    return true;
}

void rb_conn_allow_response(struct rb_conn *conn, struct rb_slice reply)
{
    int64_t max, ttl_ns;
    if (!rb_perms_responses(conn->perms, &max, &ttl_ns) || rb_reserved_js_api(reply) ||
        !need_table(conn)) {
        return;
    }
    prune(conn, ttl_ns);
    struct rb_responses *responses = conn->responses;
    struct response_entry *entry = rb_map_find(&responses->map, rb_slice_hash(reply), reply);
    if (entry == NULL) {
        make_room_for_entry(conn, sizeof(*entry) + reply.len);
        entry = rb_alloc(conn->core->budget, sizeof(*entry) + reply.len);
        if (entry == NULL) {
            return;
        }
        entry->reply_len = (uint32_t)reply.len;
        memcpy(entry->reply, reply.ptr, reply.len);
        if (rb_map_insert(&responses->map, rb_map_hash_of(&responses->map, entry), entry) !=
            RB_OK) {
            rb_free(conn->core->budget, entry, sizeof(*entry) + reply.len);
            return;
        }
        responses->bytes += sizeof(*entry) + reply.len;
    } else {
        rb_list_remove(&entry->link);
    }
    rb_list_append(&responses->order, &entry->link);
    entry->used = 0;
    entry->since_ns = conn->core->now_ns;
}

bool rb_conn_use_response(struct rb_conn *conn, struct rb_slice subject)
{
    int64_t max, ttl_ns;
    if (conn->responses == NULL || !rb_perms_responses(conn->perms, &max, &ttl_ns)) {
        return false;
    }
    struct response_entry *entry =
        rb_map_find(&conn->responses->map, rb_slice_hash(subject), subject);
    if (entry == NULL) {
        return false;
    }
    entry->used++;
    bool allowed = !expired(conn, entry, ttl_ns) && (max < 0 || entry->used <= max);
    if (!allowed || entry->used == max) {
        remove_entry(conn, entry);
    }
    return allowed;
}

void rb_conn_drop_responses(struct rb_conn *conn)
{
    struct rb_responses *responses = conn->responses;
    if (responses == NULL) {
        return;
    }
    while (!rb_list_empty(&responses->order)) {
        remove_entry(conn, RB_CONTAINER(responses->order.next, struct response_entry, link));
    }
    rb_map_deinit(&responses->map);
    rb_free(conn->core->budget, responses, sizeof(*responses));
    conn->responses = NULL;
}

void rb_conn_count_responses(struct rb_conn *conn, bool counts)
{
    if (conn->responses != NULL) {
        rb_conn_count_bytes(conn, counts, sizeof(*conn->responses) + conn->responses->bytes);
        rb_conn_count_map(conn, counts, &conn->responses->map);
    }
}

void rb_conn_merge_responses(struct rb_conn *conn, struct rb_responses *later)
{
    if (later == NULL) {
        return;
    }
    RB_LIST_EACH (const struct response_entry, entry, &later->order, link) {
        rb_conn_allow_response(conn, rb_slice_of(entry->reply, entry->reply_len));
    }
    struct rb_responses *const merged = conn->responses;
    conn->responses = later;
    rb_conn_drop_responses(conn);
    conn->responses = merged;
}
