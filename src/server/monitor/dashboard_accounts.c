/* dashboard_accounts.c - the table of accounts in /dashboardz: what each uses, and its limits.
 *
 * Each server lists all its accounts with its own part of their use, and the page adds the parts up.
 */
#include <stdlib.h>

#include "core/throttled_users.h"
#include "jwt/account.h"
#include "server/monitor/dashboard_inside.h"
#include "server/text/text.h"

constexpr uint32_t USERS_NAMED = 4;

/* The users of an account that have rates in the configuration. */
struct rb_account_users {
    const struct rb_policy_user *first[USERS_NAMED];
    uint32_t count;
};

static int by_account_name(const void *name, const void *account)
{
    return rb_slice_order(*(const struct rb_slice *)name,
                          ((const struct rb_report_js_account *)account)->name);
}

static const struct rb_report_js_account *find_js_account(const struct rb_report *report,
                                                          struct rb_slice name)
{
    return report->js_account_count == 0
               ? NULL
               : bsearch(&name, report->js_accounts, report->js_account_count,
                         sizeof(*report->js_accounts), by_account_name);
}

/* A limit below 0 is none, and becomes null. */
static void add_limit(struct rb_row *row, const char *column, int64_t limit)
{
    rb_row_figure(row, column, limit >= 0, (uint64_t)limit);
}

static void name_limit(struct rb_out *text, const char *name, int64_t limit, bool is_bytes)
{
    char bytes[RB_BYTES_TEXT_MAX];
    if (limit > 0) {
        rb_out_printf(text, "%s%s ", text->len > 0 ? ", " : "", name);
        if (is_bytes) {
            rb_out_puts(text, rb_text_binary_bytes(limit, bytes));
        } else {
            rb_out_decimal(text, (uint64_t)limit);
        }
    }
}

static void name_rates(struct rb_out *text, const struct rb_rates *rates, struct rb_slice user)
{
    for (enum rb_rate_unit unit = 0; unit < RB_RATE_UNITS; unit++) {
        name_limit(text, rb_rate_name(unit), (int64_t)rates->per_second[unit],
                   unit == RB_RATE_BYTES);
        if (rates->per_second[unit] > 0 && user.len > 0) {
            rb_out_printf(text, " for user %.*s", RB_S_ARG(user));
        }
    }
}

static void name_user_rates(struct rb_out *text, const struct rb_account_users *users)
{
    for (uint32_t i = 0; i < users->count && i < USERS_NAMED; i++) {
        const struct rb_policy_user *const user = users->first[i];
        name_rates(text, &user->rates, user->name.len > 0 ? user->name : user->nkey);
    }
    if (users->count > USERS_NAMED) {
        rb_out_printf(text, ", more users with rates: %u", users->count - USERS_NAMED);
    }
}

static void name_stream_limits(struct rb_out *text, const struct rb_policy_jetstream *limits)
{
    name_limit(text, "max_consumers", limits->max_consumers, false);
    rb_out_puts(text, limits->max_consumers > 0 ? " for each stream" : "");
    name_limit(text, "max_ack_pending", limits->max_ack_pending, false);
    name_limit(text, "disk_max_stream_bytes", limits->storage_max_stream_bytes, true);
    name_limit(text, "mem_max_stream_bytes", limits->memory_max_stream_bytes, true);
    if (limits->max_bytes_required) {
        rb_out_printf(text, "%smax_bytes_required", text->len > 0 ? ", " : "");
    }
}

static void name_tier(struct rb_out *text, const struct rb_report_quota *quota,
                      const struct rb_policy_jetstream *limits)
{
    char used[RB_BYTES_TEXT_MAX], max[RB_BYTES_TEXT_MAX];
    rb_out_printf(text, "%stier R%u", text->len > 0 ? "; " : "", quota->replicas);
    for (uint32_t memory = 0; memory < 2; memory++) {
        if (quota->max_bytes[memory] >= 0) {
            rb_out_printf(text, ", %s %s of %s", memory ? "memory" : "disk",
                          rb_text_binary_bytes(quota->bytes[memory], used),
                          rb_text_binary_bytes(quota->max_bytes[memory], max));
        }
    }
    name_limit(text, "max_streams", limits->max_streams, false);
    name_stream_limits(text, limits);
}

/* Those that have no column. `js` may be NULL. */
static struct rb_slice name_other_limits(const struct rb_policy_account *account,
                                         const struct rb_account_users *users,
                                         const struct rb_report_js_account *js, struct rb_row *row)
{
    struct rb_out text = rb_out_over(row->text, sizeof(row->text));
    const struct rb_policy_jetstream *const limits = account->jetstream;
    name_limit(&text, "max_subscriptions", account->limits.subscriptions, false);
    name_limit(&text, "max_payload", account->limits.payload, true);
    name_rates(&text, &account->limits.rates, RB_S(""));
    if (limits != NULL) {
        name_limit(&text, "max_remote", limits->max_remote, true);
    }
    if (limits != NULL && limits->tiers == NULL) {
        name_stream_limits(&text, limits);
    }
    for (uint32_t i = 0;
         limits != NULL && limits->tiers != NULL && js != NULL && i < js->quota_count; i++) {
        name_tier(&text, &js->quotas[i], &limits->tiers[js->quotas[i].replicas - 1]);
    }
    name_user_rates(&text, users);
    return rb_slice_of(row->text, text.len);
}

/* Those whom a rate holds back on this server. */
static struct rb_slice name_held_users(const struct rb_monitor_view *view, uint32_t account_id,
                                       struct rb_row *row)
{
    struct rb_out text = rb_out_over(row->fault.cause, sizeof(row->fault.cause));
    struct rb_throttled_user user;
    for (uint32_t at = 0;
         view->throttled_users != nullptr &&
         rb_throttled_users_next(view->throttled_users, view->now_ns, &at, &user);) {
        if (user.account_id == account_id) {
            rb_out_printf(&text, "%s%s", text.len > 0 ? ", " : "",
                          user.user[0] != '\0' ? user.user : "a client");
        }
    }
    return rb_slice_of(row->fault.cause, text.len);
}

struct listed_streams {
    uint64_t streams, consumers, unserved;
};

static struct listed_streams count_listed(const struct rb_monitor_view *view,
                                          const struct rb_report_js_account *js)
{
    struct listed_streams listed = { 0 };
    for (uint32_t i = 0; i < js->listed_count; i++) {
        const bool counts = rb_dashboard_lists(view, &js->streams[i]);
        listed.streams += counts;
        listed.unserved += counts && !js->streams[i].served;
        listed.consumers += counts ? js->streams[i].consumer_count : 0;
    }
    return listed;
}

/* "storage" and "memory" are this server's part. "counted_*" are the whole cluster's bytes, as the limit counts them. */
static void add_jetstream_use(const struct rb_monitor_view *view,
                              const struct rb_policy_account *account,
                              const struct rb_report_js_account *js, struct rb_row *row)
{
    static const struct rb_report_js_account unused;
    static const struct rb_policy_jetstream no_limits = RB_POLICY_JETSTREAM_UNLIMITED;
    const bool enabled = js != NULL || (view->jetstream.enabled && account->jetstream != NULL);
    const struct rb_policy_jetstream *const limits =
        account->jetstream != NULL && account->jetstream->tiers == NULL ? account->jetstream
                                                                        : &no_limits;
    js = js != NULL ? js : &unused;
    const struct listed_streams listed = count_listed(view, js);
    const struct rb_report_quota *const quota =
        js->quota_count == 1 && js->quotas[0].replicas == 0 ? js->quotas : NULL;
    rb_row_figure(row, "streams", enabled, listed.streams + js->absent_count);
    rb_row_number(row, "unserved_streams", listed.unserved + js->absent_count);
    add_limit(row, "max_streams", limits->max_streams > 0 ? limits->max_streams : -1);
    rb_row_figure(row, "consumers", enabled, listed.consumers);
    add_limit(row, "max_consumers", limits->max_consumers > 0 ? limits->max_consumers : -1);
    rb_row_figure(row, "storage", enabled, (uint64_t)js->storage);
    rb_row_figure(row, "counted_storage", quota != NULL, quota ? (uint64_t)quota->bytes[false] : 0);
    add_limit(row, "max_storage", limits->max_storage);
    rb_row_figure(row, "memory", enabled, (uint64_t)js->memory);
    rb_row_figure(row, "counted_memory", quota != NULL, quota ? (uint64_t)quota->bytes[true] : 0);
    add_limit(row, "max_memory", limits->max_memory);
}

static void fill_account(const struct rb_monitor_view *view, const union rb_table_item *item,
                         struct rb_row *row)
{
    const struct rb_policy_account *const account = item->account;
    const struct rb_report_js_account *const js = find_js_account(view->report, account->name);
    const struct rb_account_sum *const stats = &item->use->stats;
    rb_row_text(row, "name", rb_jwt_account_label(account));
    rb_row_text(row, "account", account->name);
    rb_row_identify(row, account->name);
    rb_row_number(row, "connections", item->use->conns);
    add_limit(row, "max_connections", account->limits.connections);
    rb_row_number(row, "leafnodes", item->use->leafnodes);
    add_limit(row, "max_leafnodes", account->limits.leafnodes);
    rb_row_number(row, "in_msgs", stats->in_msgs - stats->routes.in_msgs);
    rb_row_number(row, "out_msgs", stats->out_msgs - stats->routes.out_msgs);
    add_jetstream_use(view, account, js, row);
    rb_row_text(row, "limits", name_other_limits(account, item->users, js, row));
    rb_row_text(row, "held_users", name_held_users(view, account->id, row));
}

/* One for each account; the caller frees them. NULL: no memory. */
static struct rb_account_users *list_users_with_rates(const struct rb_policy *policy)
{
    struct rb_account_users *const all = calloc(policy->account_count, sizeof(*all));
    for (uint32_t i = 0; all != nullptr && i < policy->user_count; i++) {
        const struct rb_policy_user *const user = &policy->users[i];
        struct rb_account_users *const users = &all[user->account];
        if (user->rates.per_second[RB_RATE_MSGS] > 0 || user->rates.per_second[RB_RATE_BYTES] > 0) {
            if (users->count < USERS_NAMED) {
                users->first[users->count] = user;
            }
            users->count++;
        }
    }
    return all;
}

bool rb_dashboard_accounts(const struct rb_dashboard *page)
{
    const struct rb_policy *const policy = rb_view_accounts(page->view);
    struct rb_report_account *const sums = rb_doc_account_sums(page->view);
    struct rb_account_users *const users = list_users_with_rates(policy);
    const bool has_memory = sums != nullptr && users != nullptr;
    struct rb_table table = { page->view, page->options, fill_account, .failed = !has_memory };
    for (uint32_t i = 0; has_memory && i < policy->account_count; i++) {
        rb_table_offer(&table, (union rb_table_item){ .account = &policy->accounts[i],
                                                      .use = &sums[i],
                                                      .users = &users[i] });
    }
    const bool written = rb_table_finish(&table, "table", page->json, page->error);
    free(users);
    free(sums);
    return written;
}
