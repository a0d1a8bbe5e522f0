/* answer.c - META.RECOVER begins a plan, or joins the one with the same wish. It is answered when that is done, or with
 * its progress before a client gives up. */
#include "js/inplace/inplace_inside.h"

#include <stdio.h>

#include "json/write.h"

constexpr uint64_t ANSWER_WAIT_NS = 4 * RB_SECOND_NS;
constexpr uint64_t ANSWER_POLL_NS = RB_SECOND_NS / 50;
constexpr uint32_t SHOWN_MAX = 500;

static const struct rb_doc_field wish_fields[] = {
    { "account", RB_DOC_STRING, 0, offsetof(struct inplace_wish, account) },
    { "stream", RB_DOC_STRING, 0, offsetof(struct inplace_wish, stream) },
    { "manifest", RB_DOC_STRING, 0, offsetof(struct inplace_wish, manifest) },
    { "allow_loss", RB_DOC_BOOL, 0, offsetof(struct inplace_wish, allow_loss) },
};
static const struct rb_doc_type wish_type =
    RB_DOC_TYPE("MetaRecoverRequest", struct inplace_wish, wish_fields);

static const char *const state_names[INPLACE_STATES] = {
    [INPLACE_AWAITS_OWNER] = "waiting", [INPLACE_QUEUED] = "queued",
    [INPLACE_RUNS] = "running",         [INPLACE_RECOVERED] = "recovered",
    [INPLACE_EXISTS] = "existing",      [INPLACE_SKIPPED] = "skipped",
    [INPLACE_FAILED] = "failed",
};

static void write_item(struct rb_out *out, const struct inplace_item *item)
{
    char path[RB_BUCKET_NAME_MAX];
    rb_json_object(out);
    rb_json_opt_string(out, "account", item->history->account);
    rb_json_opt_string(out, "stream", item->history->stream);
    rb_json_set_text(out, "state", state_names[item->progress.state]);
    rb_json_opt_text(out, "reason", item->reason == nullptr ? "" : item->reason);
    rb_json_set_text(out, "manifest", rb_js_object_path(&item->history->manifest, path));
    rb_json_set_time(out, "time", item->history->manifest.time_ns);
    rb_json_opt_uint(out, "messages", item->progress.messages);
    rb_json_opt_uint(out, "lost_messages", item->progress.lost_messages);
    rb_json_opt_uint(out, "consumers", item->progress.consumers);
    rb_json_object_end(out);
}

/* Streams that need attention come first. */
static void write_plan(struct rb_out *out, const struct inplace_plan *plan)
{
    static const enum inplace_state order[] = { INPLACE_FAILED,       INPLACE_SKIPPED,
                                                INPLACE_AWAITS_OWNER, INPLACE_RUNS,
                                                INPLACE_RECOVERED,    INPLACE_QUEUED,
                                                INPLACE_EXISTS };
    uint64_t read_bytes = 0;
    for (uint32_t i = 0; i < plan->item_count; i++) {
        read_bytes += plan->items[i].progress.read_bytes;
    }
    rb_json_set_bool(out, "done", plan->step == PLAN_IS_DONE);
    rb_json_set_uint(out, "total", plan->item_count);
    for (size_t k = 0; k < _Countof(order); k++) {
        rb_json_set_uint(out, state_names[order[k]], plan->counts[order[k]]);
    }
    rb_json_set_uint(out, "read_bytes", read_bytes);
    rb_json_set_array(out, "streams");
    uint32_t shown_count = 0;
    for (size_t k = 0; k < _Countof(order); k++) {
        for (uint32_t i = 0; i < plan->item_count && shown_count < SHOWN_MAX; i++) {
            if (plan->items[i].progress.state == order[k]) {
                write_item(out, &plan->items[i]);
                shown_count++;
            }
        }
    }
    rb_json_array_end(out);
}

static void poll_plan(struct rb_js_api_timed *timed)
{
    struct rb_js_request *const request = RB_CONTAINER(timed, struct rb_js_request, timed);
    struct rb_js *const js = request->js;
    struct inplace_plan *const plan = js->inplace == nullptr ? nullptr : js->inplace->plan;
    const struct inplace_wish *const wish = request->state;
    if (plan == nullptr || !rb_doc_equal(&wish_type, wish, &plan->wish)) {
        rb_js_answer_code(request, RB_JS_E_RESTORE, "another recovery is under way");
        return;
    }
    if (plan->step != PLAN_IS_DONE && js->now_ns < request->since_ns + ANSWER_WAIT_NS) {
        timed->fired = poll_plan;
        rb_wheel_arm(&js->wheel, &timed->timer, js->now_ns + ANSWER_POLL_NS);
        return;
    }
    plan->is_told = plan->step == PLAN_IS_DONE;
    js->inplace->due_ns = js->now_ns;
    if (plan->error != nullptr) {
        rb_js_answer_code(request, RB_JS_E_RESTORE, plan->error);
        return;
    }
    struct rb_out out;
    rb_js_answer_begin(request, &out);
    if (plan->is_told && plan->counts[INPLACE_FAILED] > 0) {
        char text[96];
        (void)snprintf(text, sizeof(text), "restore failed: %u of %u streams are not recovered",
                       plan->counts[INPLACE_FAILED], plan->item_count);
        rb_json_set_object(&out, "error");
        rb_json_set_uint(&out, "code", 500);
        rb_json_set_uint(&out, "err_code", RB_JS_E_RESTORE);
        rb_json_set_text(&out, "description", text);
        rb_json_object_end(&out);
    }
    write_plan(&out, plan);
    rb_js_answer_send(request, &out, RB_S(""));
}

/* A member that is misspelt would widen the wish, so it is refused on any server. False: answered. */
static bool read_wish(struct rb_js_request *request, struct inplace_wish *ret_wish)
{
    char why[RB_DOC_ERROR_MAX];
    const struct rb_slice body = rb_js_body_is_empty(request->body) ? RB_S("{}") : request->body;
    if (!rb_doc_read(request->arena, &wish_type, body, true, ret_wish, why)) {
        rb_js_answer_code(request, RB_JS_E_RESTORE, why);
        return false;
    }
    return true;
}

void rb_js_inplace_request(struct rb_js_request *request)
{
    struct rb_js *const js = request->js;
    struct inplace_wish *const wish = rb_js_request_take(request, sizeof(*wish));
    if (wish == nullptr || !read_wish(request, wish)) {
        return;
    }
    if (js->settings->bucket == nullptr) {
        rb_js_answer_code(request, RB_JS_E_RESTORE,
                          "the server's configuration has no object_storage");
        return;
    }
    const struct inplace_plan *const plan = js->inplace == nullptr ? nullptr : js->inplace->plan;
    const bool begins =
        plan == nullptr || (plan->step == PLAN_IS_DONE &&
                            (plan->is_told || !rb_doc_equal(&wish_type, wish, &plan->wish)));
    if (begins && !rb_js_inplace_plan_begin(js, wish)) {
        rb_js_answer_code(request, RB_JS_E_RESOURCES, nullptr);
        return;
    }
    request->state = wish;
    request->since_ns = rb_or_default(request->since_ns, js->now_ns);
    poll_plan(&request->timed);
}
