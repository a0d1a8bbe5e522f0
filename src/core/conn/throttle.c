/* throttle.c - see throttle.h. */
#include "core/conn/throttle.h"

#include <stdio.h>

#include "base/duration.h"
#include "base/number.h"
#include "core/token_buckets.h"
#include "core/conn/admit.h"

#define ROUND_NS UINT64_C(10000000) /* invariant 3 */
#define LOOK_NS UINT64_C(500000000) /* between two looks for the client's end */
#define LEASES_PER_SECOND 1000u     /* invariant 6 */
#define FAST_MSGS                                                                                  \
    50000u /* in a second: such a publisher soon uses up what a multishot receive takes */

/* A connection's part in one limit. */
struct rate_share {
    struct rb_token_bucket *bucket; /* NULL: there is no limit */
    uint64_t rate;
    uint64_t credit_ns; /* paid, and not used yet */
    bool takes_turns;   /* it is in the bucket's waiting_count */
};

struct rb_throttle {
    struct rb_throttle_lease lease;
    bool has_lease;
    struct rate_share shares[RB_RATE_LIMITS];
    struct rb_token_buckets *of_user, *of_account; /* hold counts; NULL: that one has no limit */
    struct rb_timer timer;
    struct rb_conn *conn; /* while the timer is armed */
    uint64_t ready_ns;    /* 0: it does not wait */
    /* Invariant 5: */
    bool reads_freely;
    uint64_t second_ends_ns, second_first_msg; /* of the second in which it has not waited */
    /* Invariant 7: */
    struct rb_token_buckets
        *closed_of; /* its user's, with a count; NULL: the client has not closed */
    uint64_t looked_ns;
    /* For the monitor: */
    enum rb_rate_limit limit;
    uint64_t limit_rate; /* 0: it has never waited */
    uint64_t changed_ns; /* when its last wait began or ended */
    uint64_t since_ns, total_ns;
    uint64_t noted_ns; /* when it renews its entry among the held users */
};

/* Clients that have closed */

static struct rb_token_buckets *acquire_buckets(const struct rb_conn *conn, bool of_user)
{
    const struct rb_token_bucket_owner owner = { .account = conn->account->id,
                                                 .is_user = of_user,
                                                 .name =
                                                     of_user ? conn->client.identity : RB_S("") };
    return rb_token_buckets_acquire(&conn->core->account_table->buckets, &owner);
}

static void release_buckets(const struct rb_conn *conn, struct rb_token_buckets *buckets)
{
    rb_token_buckets_release(&conn->core->account_table->buckets, buckets, conn->core->now_ns);
}

/* Invariant 7. The client's end waits in the socket behind its messages, so no read shows it. */
static void look_for_end(struct rb_conn *conn)
{
    struct rb_throttle *const throttle = conn->client.throttle;
    const struct rb_core *const core = conn->core;
    if (!conn->counted || rb_conn_is_moving(conn) || core->now_ns < throttle->looked_ns + LOOK_NS) {
        return;
    }
    throttle->looked_ns = core->now_ns;
    if (conn->done || rb_transport_peer_ended(core->transport, conn->id)) {
        throttle->closed_of = acquire_buckets(conn, true);
    }
    if (throttle->closed_of != NULL) {
        atomic_fetch_add(&throttle->closed_of->closed_count, 1);
        rb_admit_uncount_in_account(conn);
        rb_admit_uncount_in_server(conn);
    }
}

bool rb_throttle_has_left_too_many(const struct rb_conn *conn)
{
    struct rb_token_buckets *const buckets =
        conn->client.throttle == NULL ? NULL : acquire_buckets(conn, true);
    if (buckets == NULL) {
        return false;
    }
    const int64_t count = atomic_load(&buckets->closed_count);
    release_buckets(conn, buckets);
    const struct rb_policy_account *const policy = conn->account->policy;
    const int64_t of_account = policy == NULL ? -1 : policy->limits.connections;
    const int64_t of_server = conn->core->options.max_connections;
    return count >= RB_THROTTLE_CLOSED_MIN &&
           ((of_account >= 0 && count >= of_account) || (of_server > 0 && count >= of_server));
}

/* Reads */

/* Single reads leave a backlog in the socket, but cost a fast publisher a tenth more CPU time. */
static void limit_reads(const struct rb_conn *conn, bool limits)
{
    conn->client.throttle->reads_freely = !limits;
    rb_transport_limit(conn->core->transport, conn->id, RB_SOCKET_READ, limits);
}

static void free_reads_if_fast(const struct rb_conn *conn)
{
    struct rb_throttle *const throttle = conn->client.throttle;
    if (conn->core->now_ns >= throttle->second_ends_ns) {
        throttle->second_ends_ns = conn->core->now_ns + RB_SECOND_NS;
        throttle->second_first_msg = conn->client.in_msgs;
    } else if (!throttle->reads_freely &&
               conn->client.in_msgs - throttle->second_first_msg >= FAST_MSGS) {
        limit_reads(conn, false);
    }
}

/* Waiting */

bool rb_throttle_was_held(const struct rb_conn *conn, uint64_t span_ns)
{
    const struct rb_throttle *const throttle = conn->client.throttle;
    return throttle != NULL && throttle->limit_rate != 0 &&
           (throttle->ready_ns != 0 || conn->core->now_ns < throttle->changed_ns + span_ns);
}

/* The turn of a shard to which the connection has moved may have begun earlier. */
static uint64_t time_since(const struct rb_conn *conn, uint64_t then_ns)
{
    return conn->core->now_ns > then_ns ? conn->core->now_ns - then_ns : 0;
}

static void begin_wait(struct rb_conn *conn, enum rb_rate_limit limit, uint64_t ready_ns)
{
    struct rb_throttle *const throttle = conn->client.throttle;
    if (!rb_throttle_was_held(conn, RB_THROTTLE_PAUSE_NS)) {
        throttle->since_ns = conn->core->now_ns;
    }
    if (throttle->reads_freely) {
        limit_reads(conn, true);
    }
    throttle->second_ends_ns = 0;
    throttle->ready_ns = ready_ns;
    throttle->limit = limit;
    throttle->limit_rate = throttle->shares[limit].rate;
    throttle->changed_ns = conn->core->now_ns;
}

static void end_wait(struct rb_conn *conn)
{
    struct rb_throttle *const throttle = conn->client.throttle;
    if (throttle->ready_ns != 0) {
        const uint64_t waited_ns = time_since(conn, throttle->changed_ns);
        rb_wheel_disarm(&conn->core->wheel, &throttle->timer);
        rb_counter_add(&conn->account->throttled_ns[throttle->limit], waited_ns);
        throttle->total_ns += waited_ns;
        throttle->ready_ns = 0;
        throttle->changed_ns = conn->core->now_ns;
    }
}

static void note_held_user(const struct rb_conn *conn)
{
    struct rb_throttle *const throttle = conn->client.throttle;
    const uint64_t now_ns = conn->core->now_ns;
    if (now_ns < throttle->noted_ns) {
        return;
    }
    throttle->noted_ns = now_ns + RB_SECOND_NS;
    struct rb_throttled_user user = { .account_id = conn->account->id,
                                      .limit = throttle->limit,
                                      .rate = throttle->limit_rate,
                                      .since_ns = now_ns,
                                      .until_ns = now_ns + 2 * RB_SECOND_NS };
    (void)snprintf(user.account, sizeof(user.account), "%.*s", RB_S_ARG(conn->account->name));
    const struct rb_slice label = rb_account_label(conn->account), name = rb_conn_user_name(conn);
    (void)snprintf(user.label, sizeof(user.label), "%.*s", RB_S_ARG(label));
    (void)snprintf(user.user, sizeof(user.user), "%.*s", RB_S_ARG(name));
    rb_throttled_users_note(&conn->core->account_table->throttled_users, &user);
}

bool rb_throttle_waits(struct rb_conn *conn)
{
    struct rb_throttle *const throttle = conn->client.throttle;
    if (throttle == NULL) {
        return false;
    }
    if (throttle->ready_ns <= conn->core->now_ns) {
        end_wait(conn);
        return false;
    }
    note_held_user(conn);
    throttle->conn = conn;
    rb_wheel_arm(&conn->core->wheel, &throttle->timer,
                 throttle->closed_of != NULL
                     ? throttle->ready_ns
                     : rb_min(throttle->ready_ns, conn->core->now_ns + LOOK_NS));
    return true;
}

/* The end of a pause resumes the input by itself. */
static void try_again(struct rb_conn *conn)
{
    if (!rb_conn_open(conn)) {
        return;
    }
    if (!conn->paused) {
        rb_conn_unpause(conn);
    } else if (conn->client.kind->may_pay != NULL) {
        conn->client.kind->may_pay(conn);
    }
}

static void fire_throttle(struct rb_core *core, struct rb_timer *timer)
{
    struct rb_conn *const conn = RB_CONTAINER(timer, struct rb_throttle, timer)->conn;
    look_for_end(conn);
    try_again(conn);
}

void rb_throttles_init(struct rb_core *core)
{
    core->on_timer[RB_TIMER_THROTTLE] = fire_throttle;
}

/* Paying */

/* Returns when the share's credit, which covers `cost_ns` from now on, may be used. */
static uint64_t top_up(struct rate_share *share, uint64_t now_ns, uint64_t cost_ns)
{
    struct rb_token_bucket *const bucket = share->bucket;
    const uint32_t others = atomic_load(&bucket->waiting_count) - share->takes_turns;
    const struct rb_payment payment =
        rb_token_bucket_pay(bucket, now_ns, cost_ns - share->credit_ns, ROUND_NS / (others + 1));
    share->credit_ns += payment.paid_ns;
    if (payment.ready_ns > now_ns && !share->takes_turns) {
        share->takes_turns = true;
        atomic_fetch_add(&bucket->waiting_count, 1);
    }
    return payment.ready_ns;
}

/* Gives what is left of the lease back to the first `count` buckets. */
static void refund_lease(struct rb_throttle *throttle, enum rb_rate_limit count)
{
    for (enum rb_rate_limit limit = 0; limit < count; limit++) {
        const struct rate_share *const share = &throttle->shares[limit];
        if (share->bucket != NULL) {
            const uint32_t left = (uint32_t)throttle->lease.left[rb_limit_unit(limit)];
            rb_token_bucket_refund(share->bucket, rb_token_bucket_cost_ns(share->rate, left));
        }
    }
    throttle->lease = (struct rb_throttle_lease){ 0 };
    throttle->has_lease = false;
}

static void end_lease(struct rb_throttle *throttle)
{
    if (throttle->has_lease) {
        refund_lease(throttle, RB_RATE_LIMITS);
    }
}

/* Invariant 6. False: the lease would not cover the message, or somebody waits for one of the buckets. */
static bool take_lease(struct rb_conn *conn, uint32_t payload_bytes)
{
    struct rb_throttle *const throttle = conn->client.throttle;
    struct rb_throttle_lease lease = { .left = { UINT32_MAX, UINT32_MAX } };
    for (enum rb_rate_limit limit = 0; limit < RB_RATE_LIMITS; limit++) {
        const struct rate_share *const share = &throttle->shares[limit];
        uint64_t *const left = &lease.left[rb_limit_unit(limit)];
        if (share->bucket != NULL) {
            const bool is_free =
                share->credit_ns == 0 && atomic_load(&share->bucket->waiting_count) == 0;
            *left = is_free ? rb_min(*left, share->rate / LEASES_PER_SECOND) : 0;
        }
    }
    if (lease.left[RB_RATE_MSGS] < 2 || lease.left[RB_RATE_BYTES] <= payload_bytes) {
        return false;
    }
    throttle->lease = lease;
    for (enum rb_rate_limit limit = 0; limit < RB_RATE_LIMITS; limit++) {
        const struct rate_share *const share = &throttle->shares[limit];
        const uint32_t amount = (uint32_t)lease.left[rb_limit_unit(limit)];
        if (share->bucket != NULL &&
            !rb_token_bucket_try_pay(share->bucket, conn->core->now_ns,
                                     rb_token_bucket_cost_ns(share->rate, amount))) {
            refund_lease(throttle, limit);
            return false;
        }
    }
    throttle->has_lease = true;
    free_reads_if_fast(conn);
    return true;
}

/* Pays in each bucket, or begins to wait for one. */
static bool pay_exactly(struct rb_conn *conn, uint32_t payload_bytes)
{
    const uint64_t now_ns = conn->core->now_ns;
    struct rate_share *const shares = conn->client.throttle->shares;
    uint64_t costs_ns[RB_RATE_LIMITS];
    for (enum rb_rate_limit limit = 0; limit < RB_RATE_LIMITS; limit++) {
        struct rate_share *const share = &shares[limit];
        const uint32_t amount = rb_limit_unit(limit) == RB_RATE_MSGS ? 1 : payload_bytes;
        costs_ns[limit] = share->rate == 0 ? 0 : rb_token_bucket_cost_ns(share->rate, amount);
        const uint64_t ready_ns =
            share->credit_ns < costs_ns[limit] ? top_up(share, now_ns, costs_ns[limit]) : now_ns;
        if (ready_ns > now_ns) {
            begin_wait(conn, limit, ready_ns);
            return false;
        }
    }
    for (enum rb_rate_limit limit = 0; limit < RB_RATE_LIMITS; limit++) {
        shares[limit].credit_ns -= costs_ns[limit];
    }
    return true;
}

bool rb_throttle_pay(struct rb_conn *conn, uint32_t payload_bytes)
{
    if (rb_throttle_use_lease(conn, payload_bytes)) {
        return true;
    }
    end_lease(conn->client.throttle);
    return take_lease(conn, payload_bytes) ? rb_throttle_use_lease(conn, payload_bytes)
                                           : pay_exactly(conn, payload_bytes);
}

bool rb_throttle_pay_paused(struct rb_conn *conn, uint32_t payload_bytes)
{
    if (conn->client.throttle == NULL ||
        (!rb_throttle_waits(conn) && rb_throttle_pay(conn, payload_bytes))) {
        rb_throttle_rest(conn);
        return true;
    }
    conn->paused = true;
    /* A slow login has stopped the reads, and only a read shows that the client has given up. */
    rb_conn_resume_reads(conn);
    (void)rb_throttle_waits(conn); /* arms the timer */
    return false;
}

bool rb_throttle_judge(struct rb_conn *conn, const struct rb_published *msg)
{
    const bool passes =
        rb_is_exempt(conn->account, *msg) || rb_throttle_pay(conn, (uint32_t)msg->payload.len);
    conn->client.throttle->lease.covers_last =
        false; /* its mappings and imports have been looked at */
    return passes;
}

void rb_throttle_repay(struct rb_conn *conn, const struct rb_published *msg)
{
    struct rb_throttle_lease *const lease = &conn->client.throttle->lease;
    if (lease->covers_last && rb_exempt_has_form(msg)) {
        lease->covers_last = false;
        lease->left[RB_RATE_MSGS]++;
        lease->left[RB_RATE_BYTES] += msg->payload.len;
    }
}

static void leave_turns(struct rate_share *share)
{
    if (share->takes_turns) {
        rb_assert(share->bucket != NULL);
        share->takes_turns = false;
        atomic_fetch_sub(&share->bucket->waiting_count, 1);
    }
}

void rb_throttle_rest(struct rb_conn *conn)
{
    if (conn->client.throttle == NULL || conn->client.throttle->ready_ns != 0) {
        return;
    }
    end_lease(conn->client.throttle);
    for (uint32_t i = 0; i < RB_RATE_LIMITS; i++) {
        struct rate_share *const share = &conn->client.throttle->shares[i];
        if (share->bucket != NULL) {
            rb_token_bucket_refund(share->bucket, share->credit_ns);
            share->credit_ns = 0;
            leave_turns(share);
        }
    }
}

/* The limits */

static bool has_limit(const struct rb_rates *rates)
{
    return (rates->per_second[RB_RATE_MSGS] | rates->per_second[RB_RATE_BYTES]) != 0;
}

/* Credit at another rate is not given back: the bucket has converted it with the rest of its debt. */
static void set_share(struct rb_conn *conn, enum rb_rate_limit limit,
                      struct rb_token_buckets *buckets, const struct rb_rates *rates)
{
    struct rb_throttle *const throttle = conn->client.throttle;
    struct rate_share *const share = &throttle->shares[limit];
    const uint64_t rate = rates->per_second[rb_limit_unit(limit)];
    struct rb_token_bucket *const bucket = rate == 0 ? NULL : &buckets->of[rb_limit_unit(limit)];
    if (bucket == share->bucket && rate == share->rate) {
        return;
    }
    end_lease(throttle);
    leave_turns(share);
    if (bucket != NULL) {
        rb_token_bucket_set_rate(bucket, conn->core->now_ns, rate);
    }
    *share = (struct rate_share){ .bucket = bucket, .rate = rate };
    if (throttle->ready_ns != 0 && throttle->limit == limit) {
        end_wait(conn);
        try_again(conn);
    }
}

/* Sets the two limits from `first` on, and *own to their buckets. False: memory is refused. */
static bool set_owner(struct rb_conn *conn, enum rb_rate_limit first, const struct rb_rates *rates,
                      struct rb_token_buckets **own)
{
    struct rb_token_buckets *const buckets =
        has_limit(rates) ? acquire_buckets(conn, rb_limit_is_of_user(first)) : NULL;
    if (buckets == NULL && has_limit(rates)) {
        return false;
    }
    set_share(conn, first + RB_RATE_MSGS, buckets, rates);
    set_share(conn, first + RB_RATE_BYTES, buckets, rates);
    release_buckets(conn, *own);
    *own = buckets;
    return true;
}

void rb_throttle_set(struct rb_conn *conn, const struct rb_throttle_rates *rates)
{
    if (!has_limit(&rates->user) && !has_limit(&rates->account)) {
        if (conn->client.throttle != NULL) {
            limit_reads(conn, false);
        }
        rb_throttle_drop(conn);
        return;
    }
    if (conn->client.throttle == NULL) {
        conn->client.throttle = rb_alloc_forced(conn->core->budget, sizeof(*conn->client.throttle));
        if (conn->client.throttle != NULL) {
            rb_timer_init(&conn->client.throttle->timer, RB_TIMER_THROTTLE);
            limit_reads(conn, true);
        }
    }
    if (conn->client.throttle == NULL ||
        !set_owner(conn, RB_LIMIT_USER_MSGS, &rates->user, &conn->client.throttle->of_user) ||
        !set_owner(conn, RB_LIMIT_ACCOUNT_MSGS, &rates->account,
                   &conn->client.throttle->of_account)) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
    }
}

void rb_throttle_drop(struct rb_conn *conn)
{
    struct rb_core *const core = conn->core;
    struct rb_throttle *const throttle = conn->client.throttle;
    if (throttle == NULL) {
        return;
    }
    if (throttle->ready_ns != 0) {
        end_wait(conn);
        try_again(conn);
    }
    rb_throttle_rest(conn);
    if (throttle->closed_of != NULL) {
        atomic_fetch_sub(&throttle->closed_of->closed_count, 1);
    }
    release_buckets(conn, throttle->closed_of);
    release_buckets(conn, throttle->of_user);
    release_buckets(conn, throttle->of_account);
    rb_free(core->budget, throttle, sizeof(*throttle));
    conn->client.throttle = NULL;
}

void rb_throttle_count(const struct rb_conn *conn, bool counts)
{
    if (conn->client.throttle != NULL) {
        rb_wheel_disarm(&conn->core->wheel, &conn->client.throttle->timer);
        rb_conn_count_bytes(conn, counts, sizeof(*conn->client.throttle));
        if (counts) {
            limit_reads(conn, true);
        }
    }
}

struct rb_throttle_report rb_throttle_report_of(const struct rb_conn *conn)
{
    const struct rb_throttle *const throttle = conn->client.throttle;
    if (throttle == NULL) {
        return (struct rb_throttle_report){ 0 };
    }
    const bool held = rb_conn_open(conn) && rb_throttle_was_held(conn, RB_THROTTLE_PAUSE_NS);
    const uint64_t waits_ns = throttle->ready_ns == 0 ? 0 : time_since(conn, throttle->changed_ns);
    return (struct rb_throttle_report){ .limit = throttle->limit,
                                        .rate = throttle->limit_rate,
                                        .held = held,
                                        .held_ns = held ? time_since(conn, throttle->since_ns) : 0,
                                        .total_ns = throttle->total_ns + waits_ns };
}
