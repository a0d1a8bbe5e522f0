/* usage.c - $JS.API.INFO in a cluster: each server says what the account uses there. As in nats-server,
 * each replica's bytes count, and what a stream reserves is shown once. */
#include <string.h>

#include "base/number.h"
#include "js/control/gather_inside.h"
#include "js/meta/assignment.h"
#include "js/stream/tiers.h"

#define USAGE_WAIT_NS UINT64_C(2000000000)
#define USAGE_RETRY_NS UINT64_C(500000000)

struct usage_answers {
    struct rb_js_usage sum;
    struct rb_slice held_back; /* in the request's arena */
};

/* Without memory, that server's users are left out. */
static void add_held_back(struct rb_js_request *request, struct rb_slice users)
{
    struct rb_slice *const all = &((struct usage_answers *)request->state)->held_back;
    const size_t bytes = all->len + 1 + users.len;
    uint8_t *const text = rb_arena_take(request->arena, bytes);
    if (text != nullptr) {
        struct rb_writer writer = rb_writer_over(text, bytes);
        rb_write_slice(&writer, *all);
        rb_write_slice(&writer, all->len > 0 ? RB_S(",") : RB_S(""));
        rb_write_slice(&writer, users);
        *all = rb_slice_of(text, rb_writer_len(&writer));
    }
}

static bool add_usage(struct rb_js_request *request, struct rb_slice answer)
{
    struct rb_js_usage *sum = &((struct usage_answers *)request->state)->sum, one = { 0 };
    if (answer.len > sizeof(one)) {
        add_held_back(request, rb_slice_of(answer.ptr + sizeof(one), answer.len - sizeof(one)));
    }
    if (answer.len >= sizeof(one) || answer.len == RB_JS_USAGE_PLAIN_BYTES) {
        memcpy(&one, answer.ptr, rb_min(answer.len, sizeof(one)));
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
    const struct usage_answers *const answers = request->state;
    const struct rb_js_usage *sum = &answers->sum;
    struct rb_js_account_figures figures = {
        .all = { .memory = (int64_t)sum->memory,
                 .storage = (int64_t)sum->storage,
                 .consumers = sum->consumers },
        .api_total = sum->api_total,
        .api_errors = sum->api_errors,
        .held_back = answers->held_back,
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
    struct usage_answers *answers = rb_js_request_take(request, sizeof(*answers));
    const struct rb_js_gather_options options = { .question = RB_JS_ASK_USAGE,
                                                  .payload = RB_S("h"),
                                                  .wait_ns = USAGE_WAIT_NS,
                                                  .again_ns = USAGE_RETRY_NS,
                                                  .take = add_usage,
                                                  .done = answer };
    if (answers == NULL) {
        return;
    }
    *answers = (struct usage_answers){};
    request->state = answers;
    if (rb_js_gather_begin(request, &options) != RB_OK) {
        rb_js_answer_code(request, RB_JS_E_MEMORY, NULL);
    }
}
