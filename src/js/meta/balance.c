/* balance.c - a server that leads more streams or more load than others gives some leads to them.
 *
 *   each home's tick: its leads and their load --> the server's facts --> home 0: uneven?
 *     --> a round: the plan passes through the homes that lead, and each gives some away
 *
 * 1. Facts are two seconds late. So the plan counts its own moves, and expects as many of each other giver.
 * 2. A move for load narrows the gap between two servers, and one for count opens none. So a steady load ends all
 *    moves. Against a pulsing one, a lead that has moved for its load rests (handover/heir.c).
 * 3. Only an uneven cluster has rounds. While no lead can move, they become rare.
 */
#include <string.h>

#include "base/duration.h"
#include "base/number.h"
#include "js/consumer/consumer.h"
#include "js/handover/handover.h"
#include "js/meta/meta_inside.h"
#include "js/meta/place.h"
#include "proto/subject.h"

#define ROUND_MOVES 3u
#define PLAN_ROUNDS 10u
#define FACTS_NS (3 * RB_SECOND_NS)
/* since a server has come or gone, and since the load is uneven */
#define CALM_NS (5 * RB_SECOND_NS)
#define YOUNG_NS (10 * RB_SECOND_NS) /* so long a new lead stays */
#define RARE_NS (60 * RB_SECOND_NS)
#define LOAD_GAP 400u /* this and the next: commands and deliveries a second */
#define LIGHT_LOAD 16u
#define SMOOTH_SECONDS 8u

/* ---------------------------------------------------------------- measuring */

uint64_t rb_js_load_after(uint64_t load, uint64_t idle_ns)
{
    for (uint64_t seconds = idle_ns / RB_SECOND_NS; seconds > 0 && load > 0; seconds--) {
        load = load * (SMOOTH_SECONDS - 1) / SMOOTH_SECONDS;
    }
    return load;
}

/* Followers measure, too, so a lead brings its load along. */
static void measure(struct rb_js_stream *stream, uint64_t elapsed_ns)
{
    struct rb_js_lead_load *const own = &stream->lead.balance;
    own->load = rb_js_load_after(own->load, elapsed_ns);
    if (own->index == stream->group.applied) {
        return;
    }
    uint64_t work = stream->group.applied;
    RB_LIST_EACH (const struct rb_js_consumer, consumer, &stream->consumers.all, of_stream) {
        work += consumer->applied.delivered.consumer_seq;
    }
    if (own->index != 0 && work > own->work) {
        own->load += (work - own->work) / SMOOTH_SECONDS;
    }
    own->index = rb_js_stream_leads(stream) || rb_js_group_status(&stream->group).caught_up
                     ? stream->group.applied
                     : 0;
    own->work = work;
}

void rb_js_balance_measure(struct rb_js *js, uint64_t since_ns, struct rb_js_home_facts *facts)
{
    facts->measured_ns = js->now_ns;
    if (!js->settings->balances_leaders || !js->shared->replicates) {
        return;
    }
    RB_JS_EACH_STREAM (stream, js) {
        if (stream->phase == RB_JS_STREAM_SERVING && !stream->account->hidden) {
            measure(stream, js->now_ns - since_ns);
            facts->leads += rb_js_stream_leads(stream) && stream->config->num_replicas > 1;
            facts->load += rb_js_stream_leads(stream) ? stream->lead.balance.load : 0;
        }
    }
}

/* ---------------------------------------------------------------- a home's part of a round */

static bool outweighs(uint64_t load, uint64_t other)
{
    return load > other + other / 2 + LOAD_GAP;
}

/* Messages of a stream import and requests of an edge reach each replica by themselves, so nothing diverts them. */
static bool would_notice(const struct rb_js_stream *stream)
{
    const struct rb_imports *const imports = &stream->account->account->imports;
    const struct rb_doc_strings *const subjects = &stream->config->subjects;
    const struct rb_js_servers *const servers = rb_js_meta_servers(stream->account->js);
    bool notices = stream->refill == RB_JS_REFILL_RUNS;
    for (uint32_t i = 0; i < imports->stream_count && !notices; i++) {
        for (uint32_t k = 0; k < subjects->count; k++) {
            notices |= rb_subject_overlap(imports->streams[i].local, subjects->items[k]);
        }
    }
    for (uint32_t i = 0; i < servers->count; i++) {
        const struct rb_js_server *const server = &servers->items[i];
        notices |=
            server->is_edge && server->online && rb_js_server_serves(server, stream->account);
    }
    return notices;
}

/* NULL: that member takes no leads, has lost a tag of the stream's placement, or cannot use its bucket. */
static struct rb_js_lead_share *share_of(struct rb_js_lead_plan *plan,
                                         const struct rb_js_stream *stream, uint64_t node)
{
    const struct rb_js_server *const server =
        rb_js_server_numbered(rb_js_meta_servers(stream->account->js), node);
    const bool suits = server != NULL && rb_js_tags_suit(server, stream->config->placement) &&
                       !rb_js_server_is_cut_off(server, stream->config);
    for (uint32_t i = 1; suits && i < plan->count; i++) {
        if (plan->shares[i].node == node) {
            return &plan->shares[i];
        }
    }
    return NULL;
}

/* The member that is to lead the stream; NULL: this server. */
static struct rb_js_lead_share *choose_heir(struct rb_js_lead_plan *plan,
                                            const struct rb_js_stream *stream,
                                            enum rb_js_lead_reason *ret_reason)
{
    const struct rb_js_lead_share *const own = &plan->shares[0];
    const uint64_t load = stream->lead.balance.load;
    struct rb_js_lead_share *idlest = NULL, *poorest = NULL;
    struct rb_raft_progress member;
    int64_t surplus = 0;
    for (uint32_t i = 0; rb_js_group_member(&stream->group, i, &member); i++) {
        struct rb_js_lead_share *const share = share_of(plan, stream, member.member.id.node);
        if (share != NULL) {
            const bool bears = load < LIGHT_LOAD ||
                               !outweighs(share->load + load, own->load - rb_min(load, own->load));
            idlest = idlest == NULL || share->load < idlest->load ? share : idlest;
            poorest = bears && (poorest == NULL || share->leads < poorest->leads) ? share : poorest;
            surplus += own->leads - share->leads;
        }
    }
    if (plan->by_load && idlest != NULL && load >= LIGHT_LOAD &&
        outweighs(own->load, idlest->load) && load <= (own->load - idlest->load) * 3 / 4) {
        *ret_reason = RB_JS_LEAD_LOAD;
        return idlest;
    }
    *ret_reason = RB_JS_LEAD_COUNT;
    return plan->by_count && poorest != NULL && surplus > 0 && own->leads > poorest->leads + 1
               ? poorest
               : NULL;
}

/* Invariant 1. */
static void count_move(struct rb_js_lead_plan *plan, struct rb_js_lead_share *to, uint64_t load)
{
    struct rb_js_lead_share *const own = &plan->shares[0];
    for (uint32_t i = 0; i < plan->count; i++) {
        struct rb_js_lead_share *const from = &plan->shares[plan->count - 1 - i];
        if (from == own ||
            (from->leads > to->leads + 1 && 2 * from->leads > own->leads + to->leads)) {
            from->leads--;
            to->leads++;
        }
        if (from == own || (outweighs(from->load, to->load) && from->load >= 2 * load &&
                            !outweighs(own->load, from->load))) {
            from->load -= rb_min(load, from->load);
            to->load += load;
        }
    }
    plan->moves++;
}

static void consider(struct rb_js_lead_plan *plan, struct rb_js_stream *stream)
{
    const struct rb_js *const js = stream->account->js;
    enum rb_js_lead_reason reason;
    struct rb_js_lead_share *const to = choose_heir(plan, stream, &reason);
    const struct rb_js_assignment *const assignment =
        to == NULL ? NULL : rb_js_assignment_find(stream->account, stream->name);
    if (assignment == NULL || rb_js_assignment_moves(assignment->doc) ||
        js->now_ns < stream->lead.balance.rests_until_ns ||
        stream->lead.placed_term == rb_js_group_status(&stream->group).term ||
        would_notice(stream)) {
        return;
    }
    if (js->wall_ns < stream->lead.since_ns + YOUNG_NS) {
        plan->waits = true;
    } else if (rb_js_stream_give_lead(stream, to->node, reason) == RB_OK) {
        stream->lead.balance.rests_until_ns =
            js->now_ns + YOUNG_NS; /* if it is given up, others get their turn */
        count_move(plan, to, stream->lead.balance.load);
    }
}

static void take_back_plan(struct rb_js *js, struct rb_js_call *call);
static void take_plan(struct rb_js *js, struct rb_js_call *call);

static void pass_plan(struct rb_js *js, const struct rb_js_lead_plan *plan)
{
    const bool ends = plan->homes == 0 || plan->moves == ROUND_MOVES;
    (void)rb_js_call_send(
        js, &(struct rb_js_call){ .take = ends ? take_back_plan : take_plan,
                                  .to = ends ? 0 : (uint32_t)__builtin_ctzll(plan->homes),
                                  .body = rb_slice_of(plan, sizeof(*plan)) });
}

static void take_plan(struct rb_js *js, struct rb_js_call *call)
{
    struct rb_js_lead_plan plan;
    memcpy(&plan, call->body.ptr, sizeof(plan));
    RB_JS_EACH_STREAM (stream, js) {
        if (plan.moves < ROUND_MOVES && rb_js_stream_leads(stream) && !stream->account->hidden &&
            !rb_js_leaves(js)) {
            consider(&plan, stream);
        }
    }
    plan.homes &= plan.homes - 1;
    pass_plan(js, &plan);
}

/* ---------------------------------------------------------------- home 0 */

static void take_back_plan(struct rb_js *js, struct rb_js_call *call)
{
    struct rb_js_lead_balance *const balance = &js->meta->form->balance;
    const struct rb_js_lead_plan *const plan = &balance->plan;
    memcpy(&balance->plan, call->body.ptr, sizeof(balance->plan));
    const bool has_moved = plan->moves > 0 || balance->rounds > 0;
    balance->rounds = plan->moves == ROUND_MOVES ? (balance->rounds + 1) % PLAN_ROUNDS : 0;
    balance->next_ns =
        js->now_ns + (has_moved && balance->rounds == 0 ? FACTS_NS : RB_SECOND_NS * 9 / 10);
    balance->goes_on = has_moved && plan->by_count;
    balance->rest_ns =
        has_moved || plan->waits ? 0 : rb_min(2 * balance->rest_ns + RB_SECOND_NS, RARE_NS);
}

/* False: a server is about to leave. */
static bool list_shares(const struct rb_js_servers *servers, struct rb_js_lead_plan *plan)
{
    for (uint32_t i = 0; i < servers->count; i++) {
        const struct rb_js_server *const server = &servers->items[i];
        const bool is_near =
            server->online && strcmp(server->cluster, servers->items[0].cluster) == 0;
        if (is_near && server->lame_duck) {
            return false;
        }
        if (i == 0 || (is_near && server->balances && server->replicas > 0 && server->faults == 0 &&
                       !server->empties && !server->removed)) {
            plan->shares[plan->count++] =
                (struct rb_js_lead_share){ server->number, server->load, server->leads };
        }
    }
    return true;
}

void rb_js_balance_tend(struct rb_js_meta *meta)
{
    struct rb_js *const js = meta->js;
    struct rb_js_lead_balance *const balance = &meta->form->balance;
    struct rb_js_lead_plan plan = { .count = 0 };
    const struct rb_js_lead_share *const own = &plan.shares[0];
    const bool stay = js->settings->balances_leaders && list_shares(&meta->view.servers, &plan);
    uint64_t nodes = 0, picture = 0;
    for (uint32_t i = 0; i < plan.count; i++) {
        const struct rb_js_lead_share *const share = &plan.shares[i];
        plan.by_count |= own->leads > share->leads + (balance->goes_on ? 1 : 2 + share->leads / 32);
        plan.by_load |= outweighs(own->load, share->load);
        nodes += share->node;
        picture +=
            share->node * (uint64_t)(64 * share->leads + __builtin_clzll(share->load + LOAD_GAP));
    }
    if (!stay || nodes != balance->nodes) {
        *balance = (struct rb_js_lead_balance){ .nodes = nodes, .next_ns = js->now_ns + CALM_NS };
    }
    balance->rest_ns = picture == balance->picture ? balance->rest_ns : 0; /* invariant 3 */
    balance->picture = picture;
    balance->even_ns = plan.by_load ? balance->even_ns : js->now_ns;
    plan.by_load = js->now_ns >= balance->even_ns + CALM_NS;
    if (js->now_ns < balance->next_ns + balance->rest_ns) {
        return;
    }
    balance->goes_on = false;
    plan = balance->rounds > 0 ? balance->plan : plan;
    if (plan.by_count || plan.by_load) {
        plan.moves = 0;
        plan.homes = meta->form->leading_homes;
        balance->next_ns = js->now_ns + RARE_NS; /* until the plan returns */
        pass_plan(js, &plan);
    }
}
