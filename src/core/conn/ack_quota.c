/* ack_quota.c - see ack_quota.h. */
#include "core/conn/ack_quota.h"

#include "base/number.h"
#include "core/account/exempt_form.h"
#include "core/account/replies.h"
#include "ringbus/check.h"

#define EARNED_PER_DELIVERY 2u /* invariant 1 */

struct ack_quota {
    struct rb_list link;
    uint64_t consumer;
    uint64_t ends_ns;
    uint32_t left_count;
};

struct rb_ack_quotas {
    struct rb_map by_consumer;
    struct rb_list by_age; /* of the last delivery, the oldest first */
};

static bool quota_equal(const void *item, struct rb_slice key)
{
    const struct ack_quota *const quota = item;
    return rb_slice_equal(rb_slice_of(&quota->consumer, sizeof(quota->consumer)), key);
}

static uint64_t quota_hash(const void *item)
{
    const struct ack_quota *const quota = item;
    return quota->consumer;
}

static struct ack_quota *find_quota(const struct rb_ack_quotas *quotas, uint64_t consumer)
{
    return quotas == NULL ? NULL
                          : rb_map_find(&quotas->by_consumer, consumer,
                                        rb_slice_of(&consumer, sizeof(consumer)));
}

/* NULL: there is none. */
static struct ack_quota *oldest_quota(const struct rb_ack_quotas *quotas)
{
    return quotas->by_consumer.count == 0
               ? NULL
               : RB_CONTAINER(quotas->by_age.next, struct ack_quota, link);
}

static void remove_quota(struct rb_ack_quotas *quotas, struct ack_quota *quota)
{
    const bool found = rb_map_remove(&quotas->by_consumer, quota->consumer, quota);
    rb_assert(found);
    rb_list_remove(&quota->link);
    rb_free(quotas->by_consumer.budget, quota, sizeof(*quota));
}

static void free_quotas(struct rb_ack_quotas *quotas)
{
    struct rb_budget *const budget = quotas->by_consumer.budget;
    for (struct ack_quota *quota; (quota = oldest_quota(quotas)) != NULL;) {
        remove_quota(quotas, quota);
    }
    rb_map_deinit(&quotas->by_consumer);
    rb_free(budget, quotas, sizeof(*quotas));
}

static uint64_t bytes_of(const struct rb_ack_quotas *quotas)
{
    return sizeof(*quotas) + quotas->by_consumer.count * sizeof(struct ack_quota);
}

/* Invariants 3 and 4. */
static void make_room_for_quota(const struct rb_conn *conn)
{
    struct rb_ack_quotas *const quotas = conn->ack_quotas;
    struct ack_quota *oldest;
    while ((oldest = oldest_quota(quotas)) != NULL && oldest->ends_ns <= conn->core->now_ns) {
        remove_quota(quotas, oldest);
    }
    if (oldest != NULL &&
        (quotas->by_consumer.count == RB_ACK_QUOTA_CONSUMERS_MAX ||
         !rb_account_admit_request(conn->account, bytes_of(quotas), "quotas of acks"))) {
        remove_quota(quotas, oldest);
    }
}

/* NULL: memory is refused. */
static struct ack_quota *add_quota(struct rb_conn *conn, uint64_t consumer)
{
    struct rb_budget *const budget = conn->core->budget;
    if (conn->ack_quotas == NULL) {
        conn->ack_quotas = rb_alloc(budget, sizeof(*conn->ack_quotas));
        if (conn->ack_quotas == NULL) {
            return NULL;
        }
        rb_map_init(&conn->ack_quotas->by_consumer, budget, 0, quota_equal, quota_hash);
        rb_list_init(&conn->ack_quotas->by_age);
    }
    make_room_for_quota(conn);
    struct ack_quota *const quota = rb_alloc(budget, sizeof(*quota));
    if (quota == NULL) {
        return NULL;
    }
    quota->consumer = consumer;
    rb_list_init(&quota->link);
    if (rb_map_insert(&conn->ack_quotas->by_consumer, consumer, quota) != RB_OK) {
        rb_free(budget, quota, sizeof(*quota));
        return NULL;
    }
    return quota;
}

static uint32_t left_of(const struct rb_conn *conn, const struct ack_quota *quota)
{
    return quota == NULL || quota->ends_ns <= conn->core->now_ns ? 0 : quota->left_count;
}

static void raise_quota(struct rb_conn *conn, uint64_t consumer, uint32_t count)
{
    struct ack_quota *quota = find_quota(conn->ack_quotas, consumer);
    if (quota == NULL && (quota = add_quota(conn, consumer)) == NULL) {
        return;
    }
    quota->left_count = (uint32_t)rb_min(left_of(conn, quota) + count, RB_ACK_QUOTA_MAX);
    quota->ends_ns = conn->core->now_ns + RB_ACK_QUOTA_TTL_NS;
    rb_list_remove(&quota->link);
    rb_list_append(&conn->ack_quotas->by_age, &quota->link);
}

void rb_ack_quota_earn(struct rb_conn *conn, struct rb_slice reply)
{
    const struct rb_slice plain = rb_reply_plain(reply);
    /* The acknowledgements of MQTT never count. */
    const uint64_t consumer = conn->mqtt == NULL && rb_slice_starts(plain, RB_S("$JS.ACK."))
                                  ? rb_exempt_consumer_of(plain)
                                  : 0;
    if (consumer != 0) {
        raise_quota(conn, consumer, EARNED_PER_DELIVERY);
    }
}

bool rb_ack_quota_use(struct rb_conn *conn, uint64_t consumer)
{
    struct ack_quota *const quota = find_quota(conn->ack_quotas, consumer);
    if (left_of(conn, quota) == 0) {
        return false;
    }
    quota->left_count--;
    return true;
}

void rb_ack_quotas_drop(struct rb_conn *conn)
{
    if (conn->ack_quotas != NULL) {
        free_quotas(conn->ack_quotas);
        conn->ack_quotas = NULL;
    }
}

void rb_ack_quotas_count(struct rb_conn *conn, bool counts)
{
    if (conn->ack_quotas != NULL) {
        rb_conn_count_bytes(conn, counts, bytes_of(conn->ack_quotas));
        rb_conn_count_map(conn, counts, &conn->ack_quotas->by_consumer);
    }
}

void rb_ack_quotas_merge(struct rb_conn *conn, struct rb_ack_quotas *later)
{
    if (later != NULL) {
        RB_LIST_EACH (const struct ack_quota, quota, &later->by_age, link) {
            raise_quota(conn, quota->consumer, quota->left_count);
        }
        free_quotas(later);
    }
}
