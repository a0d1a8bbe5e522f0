/* run.c - the steps of a run (rebalance.h). Its timer repeats each call, since one may be lost.
 *
 * Clients create and delete streams meanwhile. So the run plans again after the moves, unless none of them has succeeded.
 */
#include "js/rebalance/rebalance_inside.h"

#define REBALANCE_LOG "JetStream cluster rebalance: "

constexpr uint64_t REBALANCE_POLL_NS = RB_SECOND_NS / 10;
constexpr uint64_t REBALANCE_KEPT_NS = 60 * RB_SECOND_NS; /* for a request, after its end */
constexpr size_t REBALANCE_ARENA_BYTES = 16 << 10;

static void wake_in(struct rb_js_rebalance *run, uint64_t delay_ns)
{
    rb_wheel_arm(&run->js->wheel, &run->timed.timer, run->js->now_ns + delay_ns);
}

static void end_run(struct rb_js_rebalance *run, enum rebalance_step step)
{
    run->step = step;
    wake_in(run, REBALANCE_KEPT_NS);
    if (step == REBALANCE_IS_DONE) {
        rb_log_inf(run->js->text_log, REBALANCE_LOG "done; %u streams have moved",
                   run->moved_count);
    }
}

void rb_js_rebalance_stop(struct rb_js_rebalance *run, const char *why)
{
    if (run->step < REBALANCE_MOVES) {
        run->streams = nullptr;
    }
    run->why_stopped = why;
    end_run(run, REBALANCE_IS_STOPPED);
    if (!run->is_dry) {
        rb_log_wrn(run->js->text_log, REBALANCE_LOG "stopped after %u streams: %s",
                   run->moved_count, why);
    }
}

/* ---- the listing ---- */

static bool list_servers(struct rb_js_rebalance *run)
{
    const struct rb_js_servers *const servers = rb_js_meta_servers(run->js);
    const struct rb_slice prefix = run->js->settings->unique_tag;
    const struct rb_js_server *listed[RB_JS_SERVERS_MAX];
    struct rebalance_head *const head = &run->cursor.head;
    head->server_count = 0;
    for (uint32_t i = 0; i < servers->count; i++) {
        const struct rb_js_server *const server = &servers->items[i];
        const struct rb_slice zone = rb_js_tag_with_prefix(server->tags, prefix);
        const uint32_t at = head->server_count;
        struct rebalance_server own = { .name =
                                            rb_arena_copy(run->arena, rb_slice_text(server->name)),
                                        .cluster = at,
                                        .zone = zone.len > 0 ? at : UINT32_MAX,
                                        .is_evacuated = server->empties };
        if (own.name == nullptr) {
            return false;
        }
        for (uint32_t k = at; k-- > 0;) {
            own.cluster = strcmp(listed[k]->cluster, server->cluster) == 0 ? k : own.cluster;
            if (zone.len > 0 &&
                rb_slice_equal(rb_js_tag_with_prefix(listed[k]->tags, prefix), zone)) {
                own.zone = k;
            }
        }
        listed[at] = server;
        run->servers[at] = own;
        head->numbers[at] = server->number;
        head->server_count += !server->removed;
    }
    return true;
}

static void begin_listing(struct rb_js_rebalance *run)
{
    rb_arena_destroy(run->arena);
    run->arena = nullptr;
    run->step = REBALANCE_LISTS;
    run->cursor = (struct rebalance_cursor){ .head.serial = ++run->js->streams->last_number };
    run->home = run->stream_count = run->left_count = 0;
    run->moved_before = run->moved_count;
    run->streams = nullptr;
    run->last = &run->streams;
    wake_in(run, 0);
    if (rb_arena_create(REBALANCE_ARENA_BYTES, &run->arena) != RB_OK || !list_servers(run)) {
        rb_js_rebalance_stop(run, rb_err_text(RB_ERR_MEMORY));
    }
}

static void ask_for_page(struct rb_js_rebalance *run)
{
    (void)rb_js_call_send(
        run->js, &(struct rb_js_call){ .take = rb_js_rebalance_list,
                                       .to = run->home,
                                       .body = rb_slice_of(&run->cursor, sizeof(run->cursor)) });
    wake_in(run, REBALANCE_POLL_NS);
}

/* False: memory refused. */
static bool add_stream(struct rb_js_rebalance *run, struct rb_reader *page)
{
    struct rebalance_stream *const stream = rb_arena_take(run->arena, sizeof(*stream));
    if (stream == nullptr) {
        return false;
    }
    struct rebalance_facts *const facts = &stream->facts;
    memcpy(facts, rb_read_slice(page, sizeof(*facts)).ptr, sizeof(*facts));
    const char *const names = rb_arena_copy(
        run->arena, rb_read_slice(page, (size_t)facts->account_len + facts->name_len));
    if (names == nullptr) {
        return false;
    }
    stream->account = rb_slice_of(names, facts->account_len);
    stream->name = rb_slice_of(names + facts->account_len, facts->name_len);
    stream->planned = facts->members;
    stream->number = run->stream_count++;
    *run->last = stream;
    run->last = &stream->next;
    for (uint32_t i = 0; i < run->cursor.head.server_count; i++) {
        struct rebalance_server *const server = &run->servers[i];
        server->planned = server->listed += set_has(facts->members, i);
        server->planned_several += set_has(facts->members, i) && facts->has_several;
    }
    return true;
}

void rb_js_rebalance_take_page(struct rb_js *js, struct rb_js_call *call)
{
    struct rb_js_rebalance *const run = js->rebalance;
    struct rb_reader page = rb_reader_over(call->body);
    struct rebalance_cursor cursor;
    memcpy(&cursor, rb_read_slice(&page, sizeof(cursor)).ptr, sizeof(cursor));
    if (run == nullptr || run->step != REBALANCE_LISTS ||
        cursor.head.serial != run->cursor.head.serial || cursor.page != run->cursor.page) {
        return;
    }
    bool ok = true;
    while (ok && rb_reader_rest(&page).len > 0) {
        ok = add_stream(run, &page);
    }
    run->cursor = cursor.is_at_end ? (struct rebalance_cursor){ cursor.head, cursor.page } : cursor;
    run->cursor.page++;
    run->home += cursor.is_at_end;
    if (ok && !rb_js_home_retires(js->homes, run->home)) {
        ask_for_page(run);
    } else if (ok && rb_js_rebalance_plan_begin(run)) {
        run->step = REBALANCE_PLANS;
        wake_in(run, 0);
    } else {
        rb_js_rebalance_stop(run, rb_err_text(RB_ERR_MEMORY));
    }
}

/* ---- the moves ---- */

static void end_plan(struct rb_js_rebalance *run)
{
    for (struct rebalance_stream **link = &run->streams; *link != nullptr;) {
        if (sets_equal((*link)->planned, (*link)->facts.members)) {
            *link = (*link)->next;
        } else {
            link = &(*link)->next;
            run->left_count++;
        }
    }
    if (run->is_dry || run->left_count == 0) {
        end_run(run, run->is_dry ? REBALANCE_IS_PLANNED : REBALANCE_IS_DONE);
        return;
    }
    rb_log_inf(run->js->text_log, REBALANCE_LOG "moving replicas of %u streams, %u at a time",
               run->left_count, REBALANCE_MOVES_MAX);
    run->queued = run->streams;
    run->step = REBALANCE_MOVES;
    wake_in(run, 0);
}

static void send_order(struct rb_js_rebalance *run, const struct rebalance_stream *stream)
{
    const struct rebalance_order order = { run->cursor.head, stream->facts.members, stream->planned,
                                           stream->number, stream->state };
    uint8_t body[sizeof(order) + RB_JS_NAME_MAX];
    memcpy(body, &order, sizeof(order));
    memcpy(body + sizeof(order), stream->name.ptr, stream->name.len);
    (void)rb_js_call_send(
        run->js,
        &(struct rb_js_call){ .take = rb_js_rebalance_move,
                              .to = rb_js_account_home(run->js->homes, stream->account),
                              .account_name = stream->account,
                              .body = rb_slice_of(body, sizeof(order) + stream->name.len) });
}

static void tend_moves(struct rb_js_rebalance *run)
{
    if (run->left_count == 0 && run->moved_count > run->moved_before) {
        begin_listing(run);
        return;
    }
    if (run->left_count == 0) {
        rb_js_rebalance_stop(run, "no move of its plan has succeeded");
        return;
    }
    for (uint32_t i = 0; i < REBALANCE_MOVES_MAX; i++) {
        if (run->moving[i] == nullptr && run->queued != nullptr) {
            run->moving[i] = run->queued;
            run->queued = run->queued->next;
        }
        if (run->moving[i] != nullptr) {
            send_order(run, run->moving[i]);
        }
    }
    wake_in(run, REBALANCE_POLL_NS);
}

void rb_js_rebalance_take_state(struct rb_js *js, struct rb_js_call *call)
{
    struct rb_js_rebalance *const run = js->rebalance;
    struct rebalance_order order;
    memcpy(&order, call->body.ptr, sizeof(order));
    if (run == nullptr || order.head.serial != run->cursor.head.serial) {
        return;
    }
    for (uint32_t i = 0; i < REBALANCE_MOVES_MAX; i++) {
        struct rebalance_stream *const stream = run->moving[i];
        if (stream == nullptr || stream->number != order.number || order.state <= stream->state) {
            continue;
        }
        stream->state = order.state;
        run->moved_count += order.state == MOVE_MOVED;
        run->skipped_count += order.state == MOVE_SKIPPED;
        run->left_count -= order.state >= MOVE_MOVED;
        run->moving[i] = order.state >= MOVE_MOVED ? nullptr : stream;
    }
}

/* ---- the run ---- */

static void take_step(struct rb_js_api_timed *timed)
{
    struct rb_js_rebalance *const run = RB_CONTAINER(timed, struct rb_js_rebalance, timed);
    if (rebalance_has_ended(run)) {
        rb_js_rebalance_end(run->js);
    } else if (run->js->close_begun || !rb_js_meta_leads(run->js)) {
        rb_js_rebalance_stop(run, "this server no longer leads the meta group; send the request "
                                  "again");
    } else if (run->step == REBALANCE_LISTS) {
        ask_for_page(run);
    } else if (run->step == REBALANCE_MOVES) {
        tend_moves(run);
    } else if (rb_js_rebalance_plan_step(run)) {
        end_plan(run);
    } else {
        wake_in(run, 0);
    }
}

bool rb_js_rebalance_begin(struct rb_js *js, bool is_dry)
{
    rb_js_rebalance_end(js);
    struct rb_js_rebalance *const run = rb_alloc(js->budget, sizeof(*run));
    if (run == nullptr) {
        return false;
    }
    *run = (struct rb_js_rebalance){ .timed.fired = take_step, .js = js, .is_dry = is_dry };
    rb_timer_init(&run->timed.timer, RB_JS_TIMER_API);
    js->rebalance = run;
    begin_listing(run);
    return true;
}

void rb_js_rebalance_end(struct rb_js *js)
{
    struct rb_js_rebalance *const run = js->rebalance;
    if (run != nullptr) {
        rb_wheel_disarm(&js->wheel, &run->timed.timer);
        rb_arena_destroy(run->arena);
        rb_free(js->budget, run, sizeof(*run));
        js->rebalance = nullptr;
    }
}
