/* remote_usage.c - what an account with a limit stores on other servers.
 *
 * 1. A home counts each stream that has a replica here times its replicas, at once. So it reports to another
 *    server only the bytes of streams that have no replica there.
 * 2. It reports within a quarter of a second when the account's bytes change, and repeats that each second.
 * 3. A report that is not repeated expires: the streams of a server that is away may have been deleted meanwhile. */
#include "js/meta/meta_inside.h"
#include "js/stream/stream_inside.h"

#define LOOK_NS UINT64_C(250000000)
#define REPEAT_NS UINT64_C(1000000000)
#define EXPIRY_NS UINT64_C(5000000000)

struct bytes {
    int64_t memory, storage;
};

struct rb_js_remote_usage {
    struct rb_js_remote_usage *next;
    struct rb_home_id from;
    uint64_t heard_ns;
    struct bytes bytes;
};

/* ---- reports of others ---- */

static void set_bytes(struct rb_js_account *account, struct rb_js_remote_usage *usage,
                      struct bytes bytes)
{
    account->ledger->replicated_bytes[true] += bytes.memory - usage->bytes.memory;
    account->ledger->replicated_bytes[false] += bytes.storage - usage->bytes.storage;
    usage->bytes = bytes;
}

void rb_js_remote_usage_take(struct rb_js_account *account, struct rb_home_id from, uint64_t memory,
                             struct rb_slice rest)
{
    const uint64_t max = INT64_MAX / (2 * RB_PEERS_MAX * RB_SHARDS_MAX);
    struct rb_reader reader = rb_reader_over(rest);
    uint64_t storage = rb_read_u64(&reader);
    if (!rb_reader_ok(&reader) || memory > max || storage > max) {
        return;
    }
    struct rb_js_remote_usage *usage = account->remote_usage;
    while (usage != NULL && (usage->from.node != from.node || usage->from.home != from.home)) {
        usage = usage->next;
    }
    if (usage == NULL) {
        usage = rb_alloc(account->js->budget, sizeof(*usage));
        if (usage == NULL) {
            return; /* invariant 2 */
        }
        *usage = (struct rb_js_remote_usage){ .next = account->remote_usage, .from = from };
        account->remote_usage = usage;
    }
    usage->heard_ns = account->js->now_ns;
    set_bytes(account, usage, (struct bytes){ (int64_t)memory, (int64_t)storage });
}

void rb_js_remote_usage_expire(struct rb_js_account *account, uint64_t now_ns)
{
    for (struct rb_js_remote_usage **at = &account->remote_usage; *at != NULL;) {
        struct rb_js_remote_usage *usage = *at;
        if (now_ns < usage->heard_ns + EXPIRY_NS) {
            at = &usage->next;
            continue;
        }
        set_bytes(account, usage, (struct bytes){ 0, 0 });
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
    for (const struct rb_list *at = account->streams.next; at != &account->streams; at = at->next) {
        const struct rb_js_stream *stream = RB_CONTAINER(at, const struct rb_js_stream, link);
        int64_t bytes = stream->inside == NULL ? 0 : (int64_t)stream->inside->counted_bytes;
        for (uint32_t i = 0; bytes > 0 && i < count; i++) {
            if (!rb_js_group_find(&stream->group, nodes[i], &member)) {
                bool memory = stream->config->storage == RB_JS_MEMORY;
                *(memory ? &sums[i].memory : &sums[i].storage) += bytes;
            }
        }
    }
}

static void report(struct rb_js_meta *meta, struct rb_js_account *account)
{
    uint64_t nodes[RB_PEERS_MAX];
    struct bytes sums[RB_PEERS_MAX] = { { 0, 0 } };
    uint32_t count = 0;
    bool some = false;
    for (uint32_t i = 1; i < meta->view.servers.count; i++) {
        nodes[count] = meta->view.items[i].number;
        count += meta->view.items[i].online;
    }
    sum_streams(account, nodes, count, sums);
    for (uint32_t i = 0; i < count; i++) {
        some = some || sums[i].memory > 0 || sums[i].storage > 0;
    }
    for (uint32_t i = 0; (some || account->reported.some) && i < count; i++) {
        uint8_t storage[8];
        struct rb_writer writer = rb_writer_over(storage, sizeof(storage));
        rb_write_u64(&writer, (uint64_t)sums[i].storage);
        rb_js_report_send(meta, nodes[i], RB_JS_META_USAGE, (uint64_t)sums[i].memory,
                          account->ledger->name, rb_slice_of(storage, sizeof(storage)));
    }
    account->reported.some = some;
    account->reported.bytes = account->bytes;
    account->reported.at_ns = meta->js->now_ns;
}

void rb_js_remote_usage_turn(struct rb_js_meta *meta)
{
    const struct rb_js *js = meta->js;
    if (js->now_ns < meta->usage_ns) {
        return;
    }
    meta->usage_ns = js->now_ns + LOOK_NS;
    for (struct rb_list *at = js->accounts.next; at != &js->accounts; at = at->next) {
        struct rb_js_account *account = RB_CONTAINER(at, struct rb_js_account, link);
        bool limited = account->limits.max_memory >= 0 || account->limits.max_storage >= 0;
        bool changed = account->reported.bytes != account->bytes;
        rb_js_remote_usage_expire(account, js->now_ns);
        if (limited && !account->hidden &&
            (changed || js->now_ns >= account->reported.at_ns + REPEAT_NS)) {
            report(meta, account);
        }
    }
}
