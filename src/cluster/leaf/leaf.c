/* leaf.c - one leaf node connection: the operations that it reads, its timer, its end.
 *
 * 1. A connection takes no interest or messages before it is up (handshake.c).
 * 2. The side that finds something wrong ends the connection; an "-ERR" alone does not.
 * 3. Thousands may connect at once. A login counts as changes of interest, and none begins in a
 *    turn that has had its share of those.
 * 4. A rate limit may keep a server from reading a leaf node for long. It then sends a PING each
 *    second, and the side that has dialled waits for a send as long as it hears the other.
 */
#include "cluster/leaf/leaf_inside.h"

#include "base/duration.h"
#include "core/account/perms.h"
#include "core/account/replies.h"
#include "core/client/identity.h"
#include "core/conn/throttle.h"
#include "proto/encode.h"

#define LONG_PAUSE_S 30 /* after a mistake of the configuration that costs both sides work */
#define LOGIN_CHANGES 32
#define HELD_PING_NS RB_SECOND_NS
#define VERSION_PAUSE_NS (5 * RB_SECOND_NS)

static void check_leaf(const struct rb_link *link)
{
    const struct rb_leaf *leaf = rb_leaf_of(&link->conn);
    const struct rb_conn *conn = &link->conn;
    bool up = leaf->state == RB_LEAF_UP;
    rb_assert(up || (conn->subs.count == 0 &&
                     conn->client.in_msgs + conn->out_msgs == 0)); /* invariant 1 */
    rb_assert(up || (leaf->audience == NULL && !conn->client.up));
    rb_assert(up == (conn->leaf != NULL));
    rb_assert(leaf->replay == NULL || leaf->audience != NULL);
    rb_assert(link->state != RB_LINK_ENDED || leaf->audience == NULL);
    rb_assert(!conn->awaits_verdict || leaf->state == RB_LEAF_AWAITS_VERDICT);
}

void rb_leaf_refuse(struct rb_leaf *leaf, enum rb_close_reason reason, const char *format, ...)
{
    struct rb_link *link = &leaf->link;
    struct rb_core *core = link->conn.core;
    char text[2 * RB_LINK_TEXT_MAX], line[sizeof(text)];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    line[rb_format_line((uint8_t *)line, sizeof(line) - 1, rb_slice_text(text))] = '\0';
    (void)snprintf(link->why, sizeof(link->why), "%.*s", RB_WHY_MAX - 1, line);
    if (rb_core_may_log(core, &core->login_limit)) {
        rb_conn_log(&link->conn, RB_LOG_ERR, "%s", line);
    }
    rb_link_refuse(link, reason, line);
}

void rb_leaf_refuse_loop(struct rb_leaf *leaf, const struct rb_account *account)
{
    leaf->pause_ns = LONG_PAUSE_S * RB_SECOND_NS;
    rb_leaf_refuse(
        leaf, RB_CLOSE_PROTOCOL,
        "Loop detected for leafnode account=\"%.*s\". Delaying attempt to reconnect for %us",
        RB_S_ARG(account->name), LONG_PAUSE_S);
}

/* Input */

static bool says(struct rb_slice text, const char *words)
{
    return memmem(text.ptr, text.len, words, strlen(words)) != NULL;
}

static void take_error(struct rb_leaf *leaf, struct rb_slice text)
{
    struct rb_link *link = &leaf->link;
    struct rb_core *core = link->conn.core;
    char line[2 * RB_LINK_TEXT_MAX];
    int len = (int)rb_format_line((uint8_t *)line, sizeof(line), text);
    if (rb_core_may_log(core, &core->err_limit)) {
        rb_conn_log(&link->conn, RB_LOG_ERR, "Leafnode Error '%.*s'", len, line);
    }
    (void)snprintf(link->why, sizeof(link->why), "the server answers: %.*s", len < 138 ? len : 138,
                   line);
    if (says(text, "Loop detected") || says(text, "same cluster name")) {
        leaf->pause_ns = LONG_PAUSE_S * RB_SECOND_NS;
    } else if (says(text, "minimum version")) {
        leaf->pause_ns = VERSION_PAUSE_NS;
    } else if (leaf->state == RB_LEAF_AWAITS_ACCOUNT && says(text, "Authorization Violation")) {
        rb_leaf_remote_refused(leaf);
    }
    if (leaf->state != RB_LEAF_UP || leaf->pause_ns != 0) {
        rb_conn_want_end(&link->conn, RB_CLOSE_PROTOCOL, false);
    }
}

static void step(struct rb_leaf *leaf, const struct rb_route_op *op, struct rb_slice *input)
{
    struct rb_link *link = &leaf->link;
    bool carries =
        op->kind == RB_ROUTE_MSG || op->kind == RB_ROUTE_SUB || op->kind == RB_ROUTE_UNSUB;
    if (leaf->state != RB_LEAF_UP &&
        (carries || (leaf->state == RB_LEAF_AWAITS_CONNECT && op->kind > RB_ROUTE_CONNECT))) {
        rb_conn_refuse_connect(&link->conn, RB_REFUSAL_CREDENTIALS,
                               "an operation came before the login");
        return;
    }
    switch (op->kind) {
    case RB_ROUTE_MSG:
        rb_leaf_deliver(leaf, op);
        break;
    case RB_ROUTE_SUB:
    case RB_ROUTE_UNSUB:
        rb_leaf_apply_interest(leaf, op);
        break;
    case RB_ROUTE_INFO:
        rb_leaf_read_info(leaf, op->text, input);
        break;
    case RB_ROUTE_CONNECT:
        rb_leaf_read_connect(leaf, op->text);
        rb_conn_count_changes(&link->conn, LOGIN_CHANGES);
        break;
    case RB_ROUTE_PING:
        rb_leaf_catch_up(leaf);
        rb_link_answer_ping(
            link, !leaf->end.spoke && rb_protocol_has(leaf->link.protocol, RB_FEATURE_RINGBUS),
            leaf->leafs->members != NULL);
        break;
    case RB_ROUTE_PONG:
        rb_watermark_ponged(&leaf->mark, op->text);
        if (link->conn.client.pings_out > 0) {
            rb_link_pong(link);
        }
        break;
    case RB_ROUTE_ERR:
        take_error(leaf, op->text);
        break;
    case RB_ROUTE_ACCOUNT:
    case RB_ROUTE_OK:
    case RB_ROUTE_FROM:
    case RB_ROUTE_HOLD:
    case RB_ROUTE_MARK:
        break;
    }
}

static bool throttle_admits(struct rb_link *link, const struct rb_route_op *op)
{
    return rb_throttle_admits(&link->conn, rb_reply_plain(op->subject), op->payload,
                              op->header_len);
}

static struct rb_slice read_input(struct rb_link *link, struct rb_slice input)
{
    struct rb_route_op op;
    if (rb_leaf_of(&link->conn)->state == RB_LEAF_AWAITS_CONNECT) {
        rb_conn_count_changes(&link->conn, 0); /* invariant 3 */
    }
    for (struct rb_slice before = input; rb_link_read(link, &input, &op); before = input) {
        if (link->conn.client.throttle != NULL && op.kind == RB_ROUTE_MSG && !link->dialled &&
            !throttle_admits(link, &op)) {
            if (link->conn.timer.due_ns > link->conn.core->now_ns + HELD_PING_NS) {
                rb_link_arm(link, HELD_PING_NS); /* invariant 4 */
            }
            return rb_route_parser_put_back(&link->parser, &op, before, input);
        }
        step(rb_leaf_of(&link->conn), &op, &input);
    }
    return input;
}

/* The other events of the link */

static void fire_timer(struct rb_link *link)
{
    struct rb_leaf *leaf = rb_leaf_of(&link->conn);
    struct rb_conn *conn = &link->conn;
    const struct rb_leaf_options *options = rb_leafs_options(leaf->leafs);
    uint64_t now_ns = conn->core->now_ns, wait_ns = options->ping_interval_ns;
    if (rb_throttle_was_held(conn, RB_THROTTLE_PAUSE_NS) && wait_ns > HELD_PING_NS) {
        wait_ns = HELD_PING_NS;
    }
    if (leaf->state < RB_LEAF_AWAITS_CONNECT) {
        (void)snprintf(
            link->why, sizeof(link->why), "%s",
            leaf->state == RB_LEAF_AWAITS_ACCOUNT
                ? "no answer to CONNECT in time"
                : "no INFO in time; if the server has handshake_first, the remote needs it, too");
        rb_conn_want_end(conn, RB_CLOSE_STALE, true);
    } else if (leaf->state != RB_LEAF_UP) {
        rb_leaf_refuse(leaf, RB_CLOSE_AUTH_TIMEOUT, "Authentication Timeout");
    } else if (conn->client.expires_ns != 0 && now_ns >= conn->client.expires_ns) {
        rb_leaf_refuse(leaf, RB_CLOSE_AUTH_EXPIRED, "User Authentication Expired");
    } else if (!rb_link_ping(link, options->ping_max,
                             conn->client.last_in_ns > conn->client.ping_sent_ns)) {
        rb_counter_add(&conn->core->stats.stale_leafs, 1);
    } else {
        (void)rb_watermark_pinged(&leaf->mark);
        bool expires = conn->client.expires_ns != 0 && conn->client.expires_ns - now_ns < wait_ns;
        rb_link_arm(link, expires ? conn->client.expires_ns - now_ns : wait_ns);
    }
}

static void finish_send(struct rb_link *link)
{
    rb_replay_resume(link);
}

static void miss_deadline(struct rb_link *link)
{
    const struct rb_conn *const conn = &link->conn;
    if (link->dialled &&
        conn->core->now_ns - conn->client.last_in_ns < rb_conn_write_deadline(conn)) {
        link->stuck_send_ns = 0; /* invariant 4 */
    }
    rb_counter_add(&link->conn.core->stats.slow_leafs, 1);
    rb_link_report_slow(link,
                        rb_leafs_options(rb_leaf_of(&link->conn)->leafs)->close_on_write_timeout);
}

static void end_leaf(struct rb_link *link)
{
    struct rb_conn *conn = &link->conn;
    const struct rb_core_hooks *hooks = &conn->core->hooks;
    struct rb_leaf *leaf = rb_leaf_of(conn);
    if (link->state != RB_LINK_CONNECTING) { /* remote.c logs the failed attempt */
        rb_link_log_end(link, leaf->state != RB_LEAF_UP);
    }
    rb_list_remove(&conn->link_all);
    if (leaf->state == RB_LEAF_UP) {
        rb_leaf_leave(leaf);
    }
    if (conn->client.up && hooks->conn_down != NULL) {
        hooks->conn_down(hooks->ctx, conn);
    }
    if ((conn->client.up || link->port->kind != NULL) && hooks->conn_ended != NULL) {
        hooks->conn_ended(hooks->ctx, conn);
    }
}

static void free_leaf(struct rb_link *link)
{
    struct rb_conn *conn = &link->conn;
    struct rb_leaf *leaf = rb_leaf_of(conn);
    struct rb_budget *budget = conn->core->budget;
    if (leaf->end.origin != NULL) {
        rb_leaf_origin_release(conn->account, leaf->end.origin);
    }
    rb_conn_unbind(conn);
    rb_policy_release(leaf->policy);
    rb_perms_release(leaf->denied);
    rb_arena_destroy(leaf->doc);
    rb_slice_free(budget, &leaf->domain);
    rb_slice_free(budget, &leaf->remote_account);
    rb_slice_free(budget, &leaf->end.shadow_origin);
}

const struct rb_link_kind rb_leaf_kind = {
    .bytes = sizeof(struct rb_leaf),
    .greet = rb_leaf_open,
    .open = rb_leaf_open,
    .input = read_input,
    .timer = fire_timer,
    .sent = finish_send,
    .slow = miss_deadline,
    .verdict = rb_leaf_take_verdict,
    .end = end_leaf,
    .free = free_leaf,
    .check = check_leaf,
};
