/* policy.c - the account's home writes the account's settings for the bucket into streams that lack them.
 *
 * Requests get them at once (api_stream.c). This is for streams from before the setting, and for restored ones. No replica
 * reads the settings from its own configuration, since all must apply the same.
 */
#include "base/duration.h"
#include "js/api/api_inside.h"
#include "js/leader/leader.h"
#include "js/lifecycle/lifecycle.h"
#include "js/meta/meta.h"

constexpr uint64_t SWEEP_NS = 2 * RB_SECOND_NS;
constexpr uint64_t SWEEP_ON_NS = SWEEP_NS / 100;
constexpr uint32_t SWEPT_MAX = 256; /* streams at a time */
constexpr uint32_t CHANGED_MAX = 8;
constexpr size_t SWEEP_ARENA_BYTES = 2048;

struct defaults_change {
    struct rb_js_change change;
    struct rb_arena *arena; /* which has this */
};

static void defaults_written(struct rb_js_change *change, struct rb_js_stream *,
                             const struct rb_js_outcome *)
{
    rb_arena_destroy(RB_CONTAINER(change, struct defaults_change, change)->arena);
}

/* In the stream's home, on a single server. Nothing is validated, since a sealed stream takes no update. */
static void take_sweep(struct rb_js *js, struct rb_js_call *call)
{
    struct rb_js_stream *const stream = rb_js_stream_find(call->account, call->body);
    struct rb_arena *arena;
    if (stream == nullptr || js->closing || stream->phase != RB_JS_STREAM_SERVING ||
        stream->paused || !rb_js_stream_leads(stream) || rb_js_stream_is_restoring(stream) ||
        rb_js_is_admitting(call->account, stream->name) ||
        !rb_js_defaults_are_lacking(call->account, stream->next_config) ||
        rb_arena_create(SWEEP_ARENA_BYTES, &arena) != RB_OK) {
        return;
    }
    struct defaults_change *const own = rb_arena_take(arena, sizeof(*own));
    struct rb_js_stream_config config = *stream->next_config;
    if (own == nullptr || !rb_js_defaults_add(call->account, &config, arena)) {
        rb_arena_destroy(arena);
        return;
    }
    *own = (struct defaults_change){ .change.done = defaults_written, .arena = arena };
    rb_js_stream_configure_replica(stream, &config, &own->change);
}

static void propose_defaults(struct rb_js_account *account,
                             const struct rb_js_assignment *assignment)
{
    struct rb_js_meta_record doc;
    struct rb_arena *arena;
    if (assignment->version == 0 || assignment->doc->restored != nullptr ||
        account->js->now_ns < assignment->known_ns + SWEEP_NS || /* its answer may be on its way */
        rb_arena_create(SWEEP_ARENA_BYTES, &arena) != RB_OK) {
        return;
    }
    if (rb_doc_copy(arena, &rb_js_meta_record_type, assignment->doc, &doc) &&
        rb_js_defaults_add(account, &doc.config, arena)) {
        doc.answer = nullptr;
        (void)rb_js_meta_propose(account, &doc, nullptr); /* or in the next round */
    }
    rb_arena_destroy(arena);
}

static void give_defaults(struct rb_js_account *account, const struct rb_js_assignment *assignment)
{
    const struct rb_slice name = assignment->doc->config.name;
    if (rb_js_in_cluster(account->js)) {
        propose_defaults(account, assignment);
        return;
    }
    const struct rb_js_call call = { .take = take_sweep,
                                     .to = rb_js_ledger_find(account->ledger, name),
                                     .account_name = account->ledger->name,
                                     .body = name };
    if (call.to != RB_JS_NO_HOME) {
        (void)rb_js_call_send(account->js, &call); /* or in the next round */
    }
}

static bool has_defaults(const struct rb_js_account *account)
{
    return account->is_home && account->enabled && rb_policy_bucket_is_set(&account->limits.bucket);
}

static void sweep_streams(struct rb_js_api_timed *timed)
{
    struct rb_js_api *const api = RB_CONTAINER(timed, struct rb_js_api, sweeping);
    struct rb_js_account *const account = api->account;
    struct rb_js *const js = account->js;
    if (!has_defaults(account)) {
        return;
    }
    bool goes_on = !rb_js_in_cluster(js) || rb_js_meta_leads(js);
    for (uint32_t i = 0, changed_count = 0; goes_on && i < SWEPT_MAX && changed_count < CHANGED_MAX;
         i++) {
        const struct rb_js_assignment *const assignment =
            rb_js_assignment_after(account, rb_slice_of(api->swept, api->swept_len));
        goes_on = assignment != nullptr;
        api->swept_len = goes_on ? (uint8_t)assignment->doc->config.name.len : 0;
        if (goes_on) {
            memcpy(api->swept, assignment->doc->config.name.ptr, api->swept_len);
        }
        if (goes_on && !assignment->doc->deleted &&
            rb_js_defaults_are_lacking(account, &assignment->doc->config)) {
            give_defaults(account, assignment);
            changed_count++;
        }
    }
    rb_wheel_arm(&js->wheel, &timed->timer, js->now_ns + (goes_on ? SWEEP_ON_NS : SWEEP_NS));
}

void rb_js_defaults_watch(struct rb_js_api *api)
{
    struct rb_js *const js = api->account->js;
    if (!has_defaults(api->account) || rb_timer_armed(&api->sweeping.timer)) {
        return;
    }
    if (js->settings->bucket == nullptr) {
        rb_log_wrn(js->text_log,
                   "JetStream: account \"%.*s\" asks for a backup or local limits, which have no "
                   "effect, since this server has no object_storage",
                   RB_S_ARG(api->account->ledger->name));
        return;
    }
    rb_timer_init(&api->sweeping.timer, RB_JS_TIMER_API);
    api->sweeping.fired = sweep_streams;
    rb_wheel_arm(&js->wheel, &api->sweeping.timer, js->now_ns + SWEEP_ON_NS);
}
