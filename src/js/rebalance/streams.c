/* streams.c - an account's home lists its streams for a run, and proposes their moves.
 *
 * A stream stays where it is while it changes for another reason, or one of its servers is offline. A run may repeat
 * each call.
 */
#include "js/rebalance/rebalance_inside.h"

constexpr uint32_t PAGE_STEPS = 2048; /* each looks at an account, or at a server for a stream */

static struct server_set set_of(const struct rebalance_head *head,
                                const struct rb_doc_strings *names)
{
    struct server_set set = {};
    for (uint32_t i = 0; i < names->count; i++) {
        const uint64_t number = rb_js_server_number(names->items[i]);
        for (uint32_t at = 0; at < head->server_count; at++) {
            if (head->numbers[at] == number) {
                set_flip(&set, at);
            }
        }
    }
    return set;
}

static bool may_move(const struct rb_js_assignment *assignment)
{
    const struct rb_js_meta_record *const doc = assignment->doc;
    const struct rb_js_servers *const servers = rb_js_meta_servers(assignment->account->js);
    bool may = !rb_js_assignment_moves(doc) && doc->restored == nullptr &&
               doc->members.count <= RB_JS_MEMBERS_MAX;
    for (uint32_t i = 0; i < doc->members.count; i++) {
        const struct rb_js_server *const server =
            rb_js_server_named(servers, doc->members.items[i]);
        may &= server != nullptr && server->online;
    }
    return may;
}

static struct rebalance_facts facts_of(const struct rebalance_head *head,
                                       const struct rb_js_assignment *assignment)
{
    const struct rb_js *const js = assignment->account->js;
    const struct rb_js_meta_record *const doc = assignment->doc;
    const struct rb_js_servers *const servers = rb_js_meta_servers(js);
    const struct rb_js_placement_request place = {
        .config = &doc->config,
        .account = assignment->account,
        .cluster = rb_js_cluster_of(servers, doc, js->settings->cluster),
        .keep = &doc->members,
        .replicas_max = js->settings->replicas_max,
        .unique_tag = js->settings->unique_tag,
    };
    struct rebalance_facts facts = { .members = set_of(head, &doc->members),
                                     .has_several = doc->members.count > 1,
                                     .needs_zones = rb_js_unique_prefix(&place).len > 0,
                                     .account_len = (uint16_t)doc->account.len,
                                     .name_len = (uint16_t)doc->config.name.len };
    facts.allowed = facts.members;
    const uint32_t count = may_move(assignment) ? head->server_count : 0;
    for (uint32_t i = 0; i < count; i++) {
        const struct rb_js_server *const server = rb_js_server_numbered(servers, head->numbers[i]);
        if (server != nullptr && rb_js_may_take_replica(&place, server)) {
            set_flip(&facts.allowed, i);
        }
    }
    return facts;
}

void rb_js_rebalance_list(struct rb_js *js, struct rb_js_call *call)
{
    struct rebalance_cursor cursor;
    struct rb_out page = { .budget = js->budget };
    memcpy(&cursor, call->body.ptr, sizeof(cursor));
    if (js->close_begun || !rb_js_meta_leads(js)) { /* it may lack records yet */
        return;
    }
    rb_out_put(&page, call->body);
    cursor.account = cursor.account != nullptr ? cursor.account : js->accounts.all.next;
    for (uint32_t steps = 0; steps < PAGE_STEPS && cursor.account != &js->accounts.all; steps++) {
        const struct rb_js_account *const account =
            RB_CONTAINER(cursor.account, struct rb_js_account, link);
        const struct rb_js_assignment *const assignment =
            account->is_home && !account->hidden
                ? rb_js_assignment_after(account, rb_slice_of(cursor.name, cursor.name_len))
                : nullptr;
        if (assignment == nullptr) {
            cursor.account = cursor.account->next;
            cursor.name_len = 0;
            continue;
        }
        const struct rb_slice name = assignment->doc->config.name;
        memcpy(cursor.name, name.ptr, name.len);
        cursor.name_len = (uint8_t)name.len;
        if (!assignment->doc->deleted) {
            const struct rebalance_facts facts = facts_of(&cursor.head, assignment);
            rb_out_add(&page, &facts, sizeof(facts));
            rb_out_put(&page, assignment->doc->account);
            rb_out_put(&page, name);
            steps += cursor.head.server_count;
        }
    }
    cursor.is_at_end = cursor.account == &js->accounts.all;
    if (!page.failed) {
        memcpy(page.bytes, &cursor, sizeof(cursor));
        (void)rb_js_call_send(js, &(struct rb_js_call){ .take = rb_js_rebalance_take_page,
                                                        .to = call->from,
                                                        .body = rb_out_slice(&page) });
    }
    rb_out_deinit(&page);
}

/* The origin lets CANCEL_MOVE take it back. */
static enum move_state propose_move(const struct rebalance_order *order,
                                    const struct rb_js_assignment *assignment)
{
    const struct rb_js *const js = assignment->account->js;
    const struct server_set allowed = facts_of(&order->head, assignment).allowed;
    struct rb_js_meta_record doc = *assignment->doc;
    struct rb_js_assignment_origin origin = { js->wall_ns, doc.members, doc.config.num_replicas,
                                              doc.config.placement };
    struct rb_slice members[RB_JS_MEMBERS_MAX], leaving[RB_JS_MEMBERS_MAX];
    doc.members = (struct rb_doc_strings){ members, 0 };
    doc.leaving = (struct rb_doc_strings){ leaving, 0 };
    for (uint32_t i = 0; i < order->head.server_count; i++) {
        const struct rb_js_server *const server =
            rb_js_server_numbered(rb_js_meta_servers(js), order->head.numbers[i]);
        if (!set_has(order->to, i) && !set_has(order->from, i)) {
            continue;
        }
        if (server == nullptr || !set_has(allowed, i)) {
            return MOVE_SKIPPED;
        }
        if (set_has(order->to, i)) {
            members[doc.members.count++] = rb_slice_text(server->name);
        } else {
            leaving[doc.leaving.count++] = rb_slice_text(server->name);
        }
    }
    doc.origin = &origin;
    doc.preferred = RB_S("");
    doc.answer = nullptr;
    return doc.members.count != origin.members.count                         ? MOVE_SKIPPED
           : rb_js_meta_propose(assignment->account, &doc, nullptr) == RB_OK ? MOVE_RUNS
                                                                             : MOVE_QUEUED;
}

static enum move_state tend_move(const struct rebalance_order *order,
                                 const struct rb_js_assignment *assignment)
{
    if (assignment == nullptr) {
        return MOVE_SKIPPED;
    }
    if (assignment->version == 0 || !assignment->told || !rb_js_assignment_answered(assignment)) {
        return order->state;
    }
    const struct server_set members = set_of(&order->head, &assignment->doc->members);
    if (sets_equal(members, order->to)) {
        return rb_js_assignment_moves(assignment->doc) ? MOVE_RUNS : MOVE_MOVED;
    }
    return order->state == MOVE_QUEUED && sets_equal(members, order->from) && may_move(assignment)
               ? propose_move(order, assignment)
               : MOVE_SKIPPED;
}

void rb_js_rebalance_move(struct rb_js *js, struct rb_js_call *call)
{
    struct rebalance_order order;
    memcpy(&order, call->body.ptr, sizeof(order));
    if (js->close_begun || !rb_js_meta_leads(js)) {
        return;
    }
    const struct rb_slice name =
        rb_slice_of(call->body.ptr + sizeof(order), call->body.len - sizeof(order));
    order.state = tend_move(&order, rb_js_assignment_find(call->account, name));
    (void)rb_js_call_send(js, &(struct rb_js_call){ .take = rb_js_rebalance_take_state,
                                                    .to = call->from,
                                                    .body = rb_slice_of(&order, sizeof(order)) });
}
