/* answer.c - META.REBALANCE begins a run, shows the one that is under way, or stops it. The answer waits for a plan. */
#include "js/rebalance/rebalance_inside.h"

#include "json/write.h"

constexpr uint64_t PLAN_WAIT_NS = 4 * RB_SECOND_NS;
constexpr uint64_t PLAN_POLL_NS = RB_SECOND_NS / 100;
constexpr uint32_t MOVES_SHOWN_MAX = 500;

struct rebalance_request {
    bool dry_run, stop;
};
static const struct rb_doc_field request_fields[] = {
    { "dry_run", RB_DOC_BOOL, 0, offsetof(struct rebalance_request, dry_run) },
    { "stop", RB_DOC_BOOL, 0, offsetof(struct rebalance_request, stop) },
};
static const struct rb_doc_type request_type =
    RB_DOC_TYPE("MetaRebalanceRequest", struct rebalance_request, request_fields);

/* Those of `set` that `other` lacks. */
static void write_names(struct rb_out *out, const char *key, const struct rb_js_rebalance *run,
                        struct server_set set, struct server_set other)
{
    rb_json_set_array(out, key);
    for (uint32_t i = 0; i < run->cursor.head.server_count; i++) {
        if (set_has(set, i) && !set_has(other, i)) {
            rb_json_string(out, rb_slice_text(run->servers[i].name));
        }
    }
    rb_json_array_end(out);
}

static void write_plan(struct rb_out *out, const struct rb_js_rebalance *run)
{
    rb_json_set_uint(out, "left", run->left_count);
    rb_json_set_array(out, "servers");
    for (uint32_t i = 0; i < run->cursor.head.server_count; i++) {
        rb_json_object(out);
        rb_json_set_text(out, "name", run->servers[i].name);
        rb_json_set_uint(out, "replicas_before", run->servers[i].listed);
        rb_json_set_uint(out, "replicas_after", run->servers[i].planned);
        rb_json_opt_bool(out, "evacuated", run->servers[i].is_evacuated);
        rb_json_object_end(out);
    }
    rb_json_array_end(out);
    rb_json_set_array(out, "moves");
    uint32_t shown_count = 0;
    for (const struct rebalance_stream *stream = run->streams;
         stream != nullptr && shown_count < MOVES_SHOWN_MAX; stream = stream->next) {
        if (stream->state < MOVE_MOVED) {
            rb_json_object(out);
            rb_json_set_string(out, "account", stream->account);
            rb_json_set_string(out, "stream", stream->name);
            write_names(out, "from", run, stream->facts.members, stream->planned);
            write_names(out, "to", run, stream->planned, stream->facts.members);
            rb_json_opt_bool(out, "running", stream->state == MOVE_RUNS);
            rb_json_object_end(out);
            shown_count++;
        }
    }
    rb_json_array_end(out);
}

static void answer_run(struct rb_js_api_timed *timed)
{
    static const char *const states[] = {
        [REBALANCE_LISTS] = "planning", [REBALANCE_PLANS] = "planning",
        [REBALANCE_MOVES] = "running",  [REBALANCE_IS_PLANNED] = "planned",
        [REBALANCE_IS_DONE] = "done",   [REBALANCE_IS_STOPPED] = "stopped",
    };
    struct rb_js_request *const request = RB_CONTAINER(timed, struct rb_js_request, timed);
    struct rb_js *const js = request->js;
    struct rb_js_rebalance *const run = js->rebalance;
    const enum rebalance_step step = run == nullptr ? REBALANCE_IS_STOPPED : run->step;
    if (step < REBALANCE_MOVES && js->now_ns < request->since_ns + PLAN_WAIT_NS) {
        timed->fired = answer_run;
        rb_wheel_arm(&js->wheel, &timed->timer, js->now_ns + PLAN_POLL_NS);
        return;
    }
    struct rb_out out;
    rb_js_answer_begin(request, &out);
    rb_json_set_text(&out, "state", states[step]);
    if (run != nullptr) {
        run->is_told = rebalance_has_ended(run);
        rb_json_opt_text(&out, "reason", run->why_stopped == nullptr ? "" : run->why_stopped);
        rb_json_set_uint(&out, "moved", run->moved_count);
        rb_json_opt_uint(&out, "skipped", run->skipped_count);
    }
    if (run != nullptr && step >= REBALANCE_MOVES &&
        (step != REBALANCE_IS_STOPPED || run->left_count > 0)) {
        write_plan(&out, run);
    }
    rb_js_answer_send(request, &out, RB_S(""));
}

/* A plan that took longer than its request could wait is shown to the next one. */
static bool begins_run(const struct rb_js_rebalance *run, const struct rebalance_request *doc)
{
    if (doc->stop || run == nullptr) {
        return !doc->stop;
    }
    if (run->is_dry) {
        return !doc->dry_run || run->is_told;
    }
    return rebalance_has_ended(run);
}

void rb_js_rebalance_request(struct rb_js_request *request)
{
    struct rb_js *const js = request->js;
    struct rebalance_request doc = {};
    char why[RB_DOC_ERROR_MAX];
    if (rb_js_request_arena(request) == nullptr) {
        return;
    }
    /* Also a server that is not strict refuses an unknown member, since a misspelt one would begin the moves. */
    if (!rb_js_body_is_empty(request->body) &&
        !rb_doc_read(request->arena, &request_type, request->body, true, &doc, why)) {
        rb_js_answer_code(request, RB_JS_E_JSON, why);
        return;
    }
    if (doc.stop && !doc.dry_run && js->rebalance != nullptr &&
        !rebalance_has_ended(js->rebalance)) {
        rb_js_rebalance_stop(js->rebalance, "a request has stopped it");
    }
    if (begins_run(js->rebalance, &doc) && !rb_js_rebalance_begin(js, doc.dry_run)) {
        rb_js_answer_code(request, RB_JS_E_RESOURCES, nullptr);
        return;
    }
    request->since_ns = rb_or_default(request->since_ns, js->now_ns);
    answer_run(&request->timed);
}
