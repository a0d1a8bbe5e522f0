/* settle.c - see settle.h. */
#include "core/client/settle.h"

#include "base/steps.h"
#include "core/account/imports.h"
#include "core/client/client_inside.h"
#include "core/conn/conn.h"
#include "core/account/domain.h"
#include "core/account/mapping.h"
#include "core/conn/visit.h"
#include "ringbus/check.h"

#define AT_ONCE 500u         /* imports, mappings and subscriptions */
#define MATCHES_PER_STEP 32u /* comparisons of a subscription with an import */
#define TARGETS_PER_STEP 8u

static void take(uint32_t *steps, uint32_t cost)
{
    rb_steps_take(cost);
    *steps -= cost < *steps ? cost : *steps;
}

/* Beginning */

static void begin(struct rb_settling *settling, struct rb_account *account)
{
    const struct rb_policy *policy = account->source, *before = account->old_source;
    const struct rb_policy_account *own = account->policy, *was = NULL;
    rb_assert(account->stale && account->settling == NULL);
    *settling = (struct rb_settling){ .account = account };
    account->stale = false;
    account->settling = settling;
    rb_list_init(&settling->importers);
    if (own == NULL) {
        return;
    }
    uint32_t mapping_count = own->mapping_count + rb_domain_mapping_count(account);
    int32_t index = before == NULL ? -1 : rb_policy_account_by_name(before, account->name);
    if (index >= 0) {
        was = &before->accounts[index];
        const struct rb_imports *imports = &account->imports;
        settling->keeps_mappings =
            rb_mappings_same(was, own) && rb_mappings_count(account->mappings) == mapping_count;
        settling->keeps_imports =
            imports->stream_count + imports->service_count == was->import_count &&
            rb_imports_same(before, was, policy, own);
    }
    if (!settling->keeps_mappings && mapping_count > 0) {
        settling->err = rb_mappings_begin(mapping_count, &settling->mappings);
    }
    if (!settling->keeps_imports) {
        enum rb_err err = rb_imports_begin(own, &settling->imports);
        settling->err = settling->err == RB_OK ? err : settling->err;
    }
}

/* Making. What cannot be made is missing afterwards. True: all is done. */

static bool make_mappings(struct rb_settling *settling, uint32_t *steps)
{
    char error[RB_MAPPINGS_ERROR_MAX];
    const struct rb_policy_account *own = settling->account->policy;
    while (settling->mappings != NULL && settling->mapping_at <= own->mapping_count) {
        if (*steps == 0) {
            return false;
        }
        enum rb_err err;
        if (settling->mapping_at < own->mapping_count) {
            const struct rb_mapping *mapping = &own->mappings[settling->mapping_at];
            take(steps, 1 + mapping->target_count / TARGETS_PER_STEP);
            err = rb_mappings_add(settling->mappings, mapping,
                                  settling->account->core->options.info.cluster, error);
        } else {
            err = rb_domain_add_mappings(settling->account, settling->mappings);
        }
        settling->mapping_at++;
        if (err != RB_OK) {
            settling->err = err;
            rb_mappings_destroy(settling->mappings);
            settling->mappings = NULL;
        }
    }
    return true;
}

static bool make_imports(struct rb_settling *settling, uint32_t *steps)
{
    struct rb_account *account = settling->account;
    const struct rb_policy_account *own = account->policy;
    while (settling->imports.services != NULL && settling->import_at < own->import_count) {
        if (*steps == 0) {
            return false;
        }
        take(steps, 2);
        enum rb_err err =
            rb_imports_add(account, &settling->imports, &own->imports[settling->import_at++],
                           account->import_round + 1);
        if (err != RB_OK) {
            settling->err = err;
            break;
        }
    }
    return true;
}

/* Taking effect */

static void use_imports(struct rb_settling *settling)
{
    struct rb_account *account = settling->account;
    struct rb_imports old = account->imports;
    account->imports = settling->imports;
    account->import_round++;
    settling->imports = old;
    account->old_shadows = account->shadows;
    rb_map_init(&account->shadows, account->core->budget, 0,
                RB_MAP_BY(rb_account_shadow_equal, rb_account_shadow_hash));
    if (old.stream_count + account->imports.stream_count > 0) {
        settling->conn_at = account->conns.next;
        rb_list_splice(&settling->importers, &account->importers);
        rb_visit_begin(account->core, &settling->subs);
        settling->stage = RB_SETTLING_SHADOWING;
    }
}

static void take_effect(struct rb_settling *settling)
{
    struct rb_account *account = settling->account;
    settling->stage = RB_SETTLING_DROPPING;
    if (!settling->keeps_mappings) {
        struct rb_mappings *old = account->mappings;
        account->mappings = settling->mappings;
        settling->mappings = old;
    }
    if (settling->keeps_imports) {
        rb_imports_turn(account);
    } else {
        use_imports(settling);
    }
}

/* Shadows */

void rb_settling_forget(const struct rb_conn *conn)
{
    struct rb_settling *settling = conn->account->settling;
    if (settling != NULL && settling->conn_at == &conn->account_link) {
        settling->conn_at = conn->account_link.next;
    }
}

static void shadow_again(struct rb_settling *settling, struct rb_sub *sub)
{
    struct rb_account *account = settling->account;
    struct rb_shadow *old = rb_account_take_shadows(&account->old_shadows, sub);
    if (old == NULL && (sub->flags & RB_SUB_SHADOWED) != 0) {
        return; /* subscribed since the new imports are in force */
    }
    sub->flags &= (uint8_t)~RB_SUB_SHADOWED;
    if (rb_account_make_shadows(account, rb_sublist_subject(&sub->ref), rb_sublist_queue(&sub->ref),
                                sub) != RB_OK) {
        rb_log_err(account->core->log, "memory budget spent: a subscription lost its imports");
        if (sub->conn != NULL) {
            rb_conn_want_end(sub->conn, RB_CLOSE_MEMORY, true);
        }
    }
    rb_account_free_shadows(account, old);
}

/* Begins with the subscriptions of a connection; few are dealt with at once. */
static void shadow_conn(struct rb_settling *settling, struct rb_conn *conn, uint32_t *steps,
                        uint32_t cost)
{
    uint32_t at = 0;
    rb_client_revalidate(conn); /* invariant 4 */
    if (conn->subs.count > *steps / cost && rb_visit_subs(&settling->subs, conn)) {
        return;
    }
    take(steps, conn->subs.count * cost);
    for (struct rb_sub *sub; (sub = rb_map_next(&conn->subs, &at)) != NULL;) {
        shadow_again(settling, sub);
    }
}

static bool make_shadows(struct rb_settling *settling, uint32_t *steps)
{
    struct rb_account *account = settling->account;
    uint32_t cost = 1 + account->imports.stream_count / MATCHES_PER_STEP;
    while (*steps > 0) {
        struct rb_sub *sub = rb_visit_sub(&settling->subs);
        if (sub != NULL) {
            take(steps, cost);
            shadow_again(settling, sub);
        } else if (settling->conn_at != &account->conns) {
            struct rb_list *link = settling->conn_at;
            settling->conn_at = link->next;
            take(steps, 1);
            shadow_conn(settling, RB_CONTAINER(link, struct rb_conn, account_link), steps, cost);
        } else if (!rb_list_empty(&settling->importers)) {
            struct rb_list *link = rb_list_pop(&settling->importers);
            rb_list_append(&account->importers, link);
            take(steps, cost);
            shadow_again(settling, &RB_CONTAINER(link, struct rb_importer, link)->internal.sub);
        } else {
            settling->conn_at = NULL;
            rb_visit_end(account->core, &settling->subs);
            return true;
        }
    }
    return false;
}

/* The end */

static bool drop_old(struct rb_settling *settling, uint32_t *steps)
{
    struct rb_account *account = settling->account;
    rb_assert(account->old_shadows.count == 0);
    rb_map_deinit(&account->old_shadows);
    account->old_shadows = (struct rb_map){ 0 };
    if (!rb_imports_drop(account, &settling->imports, steps) ||
        (settling->mappings != NULL && !rb_mappings_drop(settling->mappings, steps))) {
        return false;
    }
    rb_mappings_destroy(settling->mappings);
    settling->mappings = NULL;
    return true;
}

static void finish_settling(struct rb_settling *settling)
{
    struct rb_account *account = settling->account;
    const struct rb_core_hooks *hooks = &account->core->hooks;
    account->settling = NULL;
    account->settled_count++;
    settling->account = NULL;
    rb_policy_release(account->old_source);
    account->old_source = NULL;
    if (account->policy == NULL && account->up) {
        account->up = false;
        hooks->account_down(hooks->ctx, account);
    }
    if (account->policy != NULL && settling->err == RB_OK && !account->up &&
        hooks->account_up != NULL) {
        account->up = true;
        hooks->account_up(hooks->ctx, account);
    }
    rb_account_serve(account);
    if (hooks->account_settled != NULL) {
        hooks->account_settled(hooks->ctx, account);
    }
}

bool rb_settle_some(struct rb_settling *settling, struct rb_account *account, uint32_t *steps)
{
    if (settling->account == NULL) {
        begin(settling, account);
    }
    if (settling->stage == RB_SETTLING_MAKING) {
        if (account->policy != NULL &&
            (!make_mappings(settling, steps) || !make_imports(settling, steps))) {
            return true;
        }
        take_effect(settling);
    }
    if (settling->stage == RB_SETTLING_SHADOWING) {
        if (!make_shadows(settling, steps)) {
            return true;
        }
        settling->stage = RB_SETTLING_DROPPING;
    }
    if (!drop_old(settling, steps)) {
        return true;
    }
    finish_settling(settling);
    return false;
}

enum rb_err rb_settle(struct rb_account *account)
{
    struct rb_settling settling = { 0 };
    uint32_t steps = UINT32_MAX;
    while (rb_settle_some(&settling, account, &steps)) {
        steps = UINT32_MAX;
    }
    return settling.err;
}

bool rb_settles_at_once(const struct rb_account *account)
{
    const struct rb_policy_account *own = account->policy;
    uint64_t size = account->imports.stream_count + account->imports.service_count +
                    (own == NULL ? 0 : own->import_count + own->mapping_count) +
                    rb_counter_get(&account->sub_count);
    return size <= AT_ONCE;
}
