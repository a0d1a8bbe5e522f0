/* usage.c - $JS.API.INFO in a cluster: each server says what the account uses there. As in nats-server,
 * each replica's bytes count, and what a stream reserves is shown once. */
#include <string.h>

#include "js/control/gather_inside.h"
#include "js/meta/assignment.h"
#include "js/stream/tiers.h"

#define USAGE_WAIT_NS UINT64_C(2000000000)
#define USAGE_RETRY_NS UINT64_C(500000000)

static bool add_usage(struct rb_js_request *request, struct rb_slice answer)
{
    struct rb_js_usage *sum = request->state, one = { 0 };
    if (answer.len == sizeof(one) || answer.len == RB_JS_USAGE_PLAIN_BYTES) {
        memcpy(&one, answer.ptr, answer.len);
        for (uint32_t tier = 0; tier < RB_JS_TIERS; tier++) {
            sum->tier_consumers[tier] += one.tier_consumers[tier];
        }
        sum->memory += one.memory;
        sum->storage += one.storage;
        sum->consumers += one.consumers;
        sum->api_total += one.api_total;
        sum->api_errors += one.api_errors;
    }
    return false;
}

static void add_stream(struct rb_js_figures *figures, const struct rb_js_stream_config *config)
{
    int64_t bytes = rb_js_reserved_bytes(config);
    figures->streams++;
    *(config->storage == RB_JS_MEMORY ? &figures->reserved_memory : &figures->reserved_storage) +=
        bytes;
}

static void answer(struct rb_js_request *request, bool complete)
{
    const struct rb_js_account *account = request->account;
    const struct rb_js_usage *sum = request->state;
    struct rb_js_account_figures figures = {
        .all = { .memory = (int64_t)sum->memory,
                 .storage = (int64_t)sum->storage,
                 .consumers = sum->consumers },
        .api_total = sum->api_total,
        .api_errors = sum->api_errors,
    };
    for (uint32_t tier = 0; tier < RB_JS_TIERS; tier++) {
        figures.tiers[tier] =
            (struct rb_js_figures){ .memory = account->ledger->replicated_bytes[tier][true],
                                    .storage = account->ledger->replicated_bytes[tier][false],
                                    .consumers = sum->tier_consumers[tier] };
    }
    RB_LIST_EACH (const struct rb_js_assignment, assignment, &account->assignments, link) {
        const struct rb_js_meta_record *const doc = assignment->doc;
        if (!doc->deleted) {
            add_stream(&figures.all, &doc->config);
            add_stream(&figures.tiers[rb_js_tier(doc->config.num_replicas)], &doc->config);
        }
    }
    struct rb_out out;
    rb_js_answer_begin(request, &out);
    rb_js_write_account_figures(&out, request->account, &figures);
    rb_js_answer_send(request, &out, RB_S(""));
}

void rb_js_cluster_account_info(struct rb_js_request *request)
{
    struct rb_js_usage *sum = rb_js_request_take(request, sizeof(*sum));
    const struct rb_js_gather_options options = { .question = RB_JS_ASK_USAGE,
                                                  .wait_ns = USAGE_WAIT_NS,
                                                  .again_ns = USAGE_RETRY_NS,
                                                  .take = add_usage,
                                                  .done = answer };
    if (sum == NULL) {
        return;
    }
    *sum = (struct rb_js_usage){ .memory = 0 };
    request->state = sum;
    if (rb_js_gather_begin(request, &options) != RB_OK) {
        rb_js_answer_code(request, RB_JS_E_MEMORY, NULL);
    }
}
