/* peer_usage.c - what an account with a limit stores on other servers.
 *
 * 1. A home counts each stream that has a replica here times its replicas, at once. So it reports to another
 *    server only the bytes of streams that have no replica there.
 * 2. It reports within a quarter of a second when the account's bytes change, and repeats that each second.
 * 3. A report has the sums, then the parts of all tiers but the first, and then the bytes in the bucket.
 * 4. A report that is not repeated expires: the streams of a server that is away may have been deleted meanwhile. */
#include "js/meta/meta_inside.h"

#include "base/number.h"

#define LOOK_NS UINT64_C(250000000)
#define REPEAT_NS UINT64_C(1000000000)
#define EXPIRY_NS UINT64_C(5000000000)

struct bytes {
    int64_t of[RB_JS_TIERS][2]; /* by `is_memory` */
    int64_t in_bucket;
};

struct rb_js_peer_usage {
    struct rb_js_peer_usage *next;
    struct rb_home_id from;
    uint64_t heard_ns;
    struct bytes bytes;
};

/* ---- reports of others ---- */

static void set_bytes(struct rb_js_account *account, struct rb_js_peer_usage *usage,
                      struct bytes bytes)
{
    for (uint32_t tier = 0; tier < RB_JS_TIERS; tier++) {
        for (uint32_t memory = 0; memory < 2; memory++) {
            account->ledger->replicated_bytes[tier][memory] +=
                bytes.of[tier][memory] - usage->bytes.of[tier][memory];
        }
    }
    account->ledger->object_bytes += bytes.in_bucket - usage->bytes.in_bucket;
    usage->bytes = bytes;
}

void rb_js_peer_usage_take(struct rb_js_account *account, struct rb_home_id from, uint64_t memory,
                           struct rb_slice rest)
{
    const uint64_t max = INT64_MAX / (RB_JS_SERVERS_MAX * RB_SHARDS_MAX);
    struct rb_reader reader = rb_reader_over(rest);
    uint64_t storage = rb_read_u64(&reader);
    if (!rb_reader_ok(&reader) || memory > max || storage > max) {
        return;
    }
    struct bytes bytes = { { { (int64_t)storage, (int64_t)memory } } };
    for (uint32_t i = 2; i < 2 * RB_JS_TIERS; i++) {
        uint64_t part = rb_read_u64(&reader); /* 0 if it is missing */
        if (part > (uint64_t)bytes.of[0][i % 2]) {
            return;
        }
        bytes.of[i / 2][i % 2] = (int64_t)part;
        bytes.of[0][i % 2] -= (int64_t)part;
    }
    bytes.in_bucket = (int64_t)rb_min(rb_read_u64(&reader), max);
    struct rb_js_peer_usage *usage = account->peer_usage;
    while (usage != NULL && (usage->from.node != from.node || usage->from.home != from.home)) {
        usage = usage->next;
    }
    if (usage == NULL) {
        usage = rb_alloc(account->js->budget, sizeof(*usage));
        if (usage == NULL) {
            return; /* invariant 2 */
        }
        *usage = (struct rb_js_peer_usage){ .next = account->peer_usage, .from = from };
        account->peer_usage = usage;
    }
    usage->heard_ns = account->js->now_ns;
    account->js->meta->usage_waits = true;
    set_bytes(account, usage, bytes);
}

void rb_js_peer_usage_expire(struct rb_js_account *account, uint64_t now_ns)
{
    for (struct rb_js_peer_usage **at = &account->peer_usage; *at != NULL;) {
        struct rb_js_peer_usage *usage = *at;
        if (now_ns < usage->heard_ns + EXPIRY_NS) {
            at = &usage->next;
            continue;
        }
        set_bytes(account, usage, (struct bytes){ 0 });
        *at = usage->next;
        rb_free(account->js->budget, usage, sizeof(*usage));
    }
}

/* ---- this home's reports ---- */

/* Invariant 1: `sums[i]` is for `nodes[i]`. */
static void sum_streams(const struct rb_js_account *account, const uint64_t *nodes, uint32_t count,
                        struct bytes *sums)
{
    struct rb_raft_progress member;
    RB_LIST_EACH (const struct rb_js_stream, stream, &account->streams, link) {
        int64_t bytes = (int64_t)stream->usage.bytes;
        const uint64_t in_bucket = stream->usage.object_bytes + stream->usage.coming_bytes;
        for (uint32_t i = 0; (bytes > 0 || in_bucket > 0) && i < count; i++) {
            if (!rb_js_group_find(&stream->group, nodes[i], &member)) {
                sums[i].of[stream->tier][stream->config->storage == RB_JS_MEMORY] += bytes;
                /* Only the leader reports these, since they count once. */
                sums[i].in_bucket += rb_js_stream_leads(stream) ? (int64_t)in_bucket : 0;
            }
        }
    }
}

static uint64_t total(const struct bytes *bytes, bool memory)
{
    int64_t sum = 0;
    for (uint32_t tier = 0; tier < RB_JS_TIERS; tier++) {
        sum += bytes->of[tier][memory];
    }
    return (uint64_t)sum;
}

static void report_usage(struct rb_js_meta *meta, struct rb_js_account *account)
{
    uint64_t nodes[RB_JS_SERVERS_MAX];
    struct bytes sums[RB_JS_SERVERS_MAX] = { 0 };
    uint32_t count = 0;
    bool some = false;
    for (uint32_t i = 1; i < meta->view.servers.count; i++) {
        nodes[count] = meta->view.items[i].number;
        count += meta->view.items[i].online;
    }
    sum_streams(account, nodes, count, sums);
    for (uint32_t i = 0; i < count; i++) {
        some = some ||
               total(&sums[i], true) + total(&sums[i], false) + (uint64_t)sums[i].in_bucket > 0;
    }
    for (uint32_t i = 0; (some || account->reported.some) && i < count; i++) {
        uint8_t rest[8 * 2 * RB_JS_TIERS];
        struct rb_writer writer = rb_writer_over(rest, sizeof(rest));
        rb_write_u64(&writer, total(&sums[i], false));
        for (uint32_t k = 2; k < 2 * RB_JS_TIERS; k++) {
            rb_write_u64(&writer, (uint64_t)sums[i].of[k / 2][k % 2]);
        }
        rb_write_u64(&writer, (uint64_t)sums[i].in_bucket);
        rb_js_report_send(meta, nodes[i], RB_JS_META_USAGE, total(&sums[i], true),
                          account->ledger->name, rb_slice_of(rest, sizeof(rest)));
    }
    account->reported.some = some;
    account->reported.bytes = account->bytes;
    account->reported.at_ns = meta->js->now_ns;
}

/* Changes with the bytes of any account. */
static uint64_t server_sum(const struct rb_js *js)
{
    return (uint64_t)js->shared->storage * 3 + (uint64_t)js->shared->memory;
}

uint64_t rb_js_peer_usage_due(const struct rb_js_meta *meta)
{
    const bool changed = meta->usage_counts && server_sum(meta->js) != meta->usage_sum;
    return changed || meta->usage_waits ? meta->usage_ns : UINT64_MAX;
}

void rb_js_peer_usage_turn(struct rb_js_meta *meta)
{
    const struct rb_js *js = meta->js;
    if (js->now_ns < meta->usage_ns) {
        return;
    }
    meta->usage_counts = meta->usage_waits = false;
    meta->usage_sum = server_sum(js);
    meta->usage_ns = js->now_ns + LOOK_NS;
    RB_LIST_EACH (struct rb_js_account, account, &js->accounts.all, link) {
        bool limited = account->tiers != NULL || account->limits.max_memory >= 0 ||
                       account->limits.max_storage >= 0 || account->limits.max_remote > 0;
        bool changed = account->reported.bytes != account->bytes;
        rb_js_peer_usage_expire(account, js->now_ns);
        if (limited && !account->hidden &&
            (changed || js->now_ns >= account->reported.at_ns + REPEAT_NS)) {
            report_usage(meta, account);
        }
        meta->usage_counts |= limited && !account->hidden && account->stream_count > 0;
        meta->usage_waits |= (limited && account->reported.some) || account->peer_usage != NULL;
    }
}
