/* sticky.c - the metadata key ringbus.sticky: each key prefers one worker, so that workers can cache.
 *
 * 1. A worker is the reply subject of its pulls. Of those that can take a message, the one with the highest hash of key
 *    and worker gets it (rendezvous hashing). So nothing is logged, and a worker that comes or goes moves only its share.
 * 2. A worker with a buffer asks again before it has worked that off. Until then it is *busy*, and its message waits, and
 *    with it all others. That ends after BUSY_NS, or when the worker unsubscribes.
 * 3. A worker whose window is full is busy in the same way.
 */
#include "base/duration.h"
#include "base/number.h"
#include "js/applied/held.h"
#include "js/delivery/delivery_inside.h"
#include "js/stream/metadata.h"

constexpr uint64_t BUSY_NS = RB_SECOND_NS;
constexpr uint64_t BUSY_POLL_NS = RB_SECOND_NS / 100;
constexpr uint32_t BUSY_WORKERS_MAX = 512;

struct busy_worker {
    struct rb_list link;
    uint64_t id, until_ns;
    uint16_t reply_len;
    uint8_t reply[];
};

static void forget_worker(struct rb_js_consumer *consumer, struct busy_worker *worker)
{
    rb_list_remove(&worker->link);
    consumer->leader->sticky->busy_count--;
    rb_free(consumer->stream->budget, worker, sizeof(*worker) + worker->reply_len);
}

void rb_js_sticky_end(struct rb_js_consumer *consumer)
{
    struct rb_js_sticky *const sticky = consumer->leader->sticky;
    if (sticky != nullptr) {
        RB_LIST_EACH_SAFE (struct busy_worker, worker, &sticky->busy, link) {
            forget_worker(consumer, worker);
        }
        rb_free(consumer->stream->budget, sticky, sizeof(*sticky));
        consumer->leader->sticky = nullptr;
    }
}

/* Without memory, keys go to any worker. */
void rb_js_sticky_configure(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_leader *const leader = consumer->leader;
    if (leader->order == nullptr ||
        !rb_js_consumer_settings(consumer->stream->name, consumer->config).is_sticky) {
        rb_js_sticky_end(consumer);
    } else if (leader->sticky == nullptr &&
               (leader->sticky = rb_alloc(consumer->stream->budget, sizeof(*leader->sticky))) !=
                   nullptr) {
        rb_list_init(&leader->sticky->busy);
    }
}

static uint64_t worker_of(struct rb_js_pull *pull)
{
    if (pull->worker == 0) {
        pull->worker = rb_slice_hash(rb_js_pull_reply(pull));
    }
    return pull->worker;
}

void rb_js_sticky_used_up(struct rb_js_consumer *consumer, struct rb_js_pull *pull)
{
    struct rb_js_sticky *const sticky = consumer->leader->sticky;
    RB_LIST_EACH_SAFE (struct busy_worker, worker, &sticky->busy, link) {
        if (worker->id == worker_of(pull)) {
            forget_worker(consumer, worker);
        }
    }
    struct busy_worker *const worker =
        pull->is_single || sticky->busy_count == BUSY_WORKERS_MAX
            ? nullptr
            : rb_alloc(consumer->stream->budget, sizeof(*worker) + pull->reply_len);
    if (worker != nullptr) {
        worker->id = worker_of(pull);
        worker->until_ns = rb_js_consumer_js(consumer)->now_ns + BUSY_NS;
        worker->reply_len = pull->reply_len;
        memcpy(worker->reply, pull->text, pull->reply_len);
        rb_list_append(&sticky->busy, &worker->link);
        sticky->busy_count++;
    }
}

/* Never 0. */
static uint64_t weight_of(uint64_t key, uint64_t worker)
{
    const uint64_t pair[] = { key, worker };
    return rb_slice_hash(rb_slice_of(pair, sizeof(pair))) | 1;
}

/* Invariant 2: true if a busy worker weighs more for the key. */
static bool has_busy_worker(struct rb_js_consumer *consumer, uint64_t key, uint64_t weight)
{
    struct rb_account *const account = consumer->stream->account->account;
    const uint64_t now_ns = rb_js_consumer_js(consumer)->now_ns;
    RB_LIST_EACH_SAFE (struct busy_worker, worker, &consumer->leader->sticky->busy, link) {
        const struct rb_slice reply = rb_slice_of(worker->reply, worker->reply_len);
        if (now_ns < worker->until_ns && weight_of(key, worker->id) <= weight) {
            continue;
        }
        if (now_ns < worker->until_ns && rb_account_wanted(account, reply)) {
            return true;
        }
        forget_worker(consumer, worker);
    }
    return false;
}

/* Invariant 3. */
static bool is_briefly_full(const struct rb_js_consumer *consumer, struct rb_js_pull *pull)
{
    const uint64_t now_ns = rb_js_consumer_js(consumer)->now_ns;
    pull->full_ns = rb_or_default(pull->full_ns, now_ns);
    return now_ns < pull->full_ns + BUSY_NS;
}

struct rb_js_pull *rb_js_sticky_choose(struct rb_js_consumer *consumer, uint64_t seq,
                                       struct rb_js_pull *any)
{
    struct rb_js_sticky *const sticky = consumer->leader->sticky;
    uint64_t key, full_weight = 0;
    sticky->due_ns = 0;
    if (!rb_js_held_hash(consumer, seq, &key)) {
        return any;
    }
    struct rb_js_pull *best = any;
    uint64_t best_weight = weight_of(key, worker_of(any));
    RB_LIST_EACH_SAFE (struct rb_js_pull, pull, &consumer->leader->pulls, link) {
        const uint64_t weight = weight_of(key, worker_of(pull));
        const enum rb_js_pull_state state =
            weight > best_weight ? rb_js_pull_check(consumer, pull) : RB_JS_PULL_WAITS;
        if (state == RB_JS_PULL_IS_READY) {
            best = pull;
            best_weight = weight;
        } else if (state == RB_JS_PULL_IS_FULL && is_briefly_full(consumer, pull)) {
            full_weight = rb_max(full_weight, weight);
        }
    }
    if (full_weight > best_weight || has_busy_worker(consumer, key, best_weight)) {
        sticky->due_ns = rb_js_consumer_js(consumer)->now_ns + BUSY_POLL_NS;
        rb_js_consumer_arm(consumer, sticky->due_ns);
        return nullptr;
    }
    best->full_ns = 0;
    return best;
}
