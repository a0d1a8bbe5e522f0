/* messages.c - messages on a leaf node connection in both directions, and the other side's interest. */
#include "cluster/leaf/leaf_inside.h"

#include "base/duration.h"
#include "cluster/link/interest.h"
#include "core/account/mapping.h"
#include "core/account/perms.h"
#include "core/account/replies.h"
#include "core/client/identity.h"
#include "core/conn/throttle.h"
#include "core/deliver/answer.h"
#include "core/deliver/letter_guard.h"
#include "core/deliver/request_info.h"
#include "core/deliver/service.h"
#include "core/deliver/trace.h"
#include "json/tree.h"
#include "proto/subject.h"

#define MAPPED_MAX 4096
/* Times max_control_line: subject and reply or queue must also fit into a line of a route. */
#define NAMES_FACTOR 4

/* Ends a hub's connection on which the spoke has sent what it was told not to, but for invariant 3
 * of permissions.c. */
static void violate(struct rb_leaf *leaf, const char *what, struct rb_slice subject)
{
    char quoted[RB_LINK_TEXT_MAX];
    if (!leaf->end.spoke && !rb_reply_is_mapped(subject)) {
        size_t len = rb_format_quoted((uint8_t *)quoted, sizeof(quoted), subject);
        leaf->pause_ns = 30 * RB_SECOND_NS;
        rb_leaf_refuse(leaf, RB_CLOSE_PROTOCOL, "Permissions Violation for %s to \"%.*s\"", what,
                       (int)len, quoted);
    }
}

/* False: too long, which the other side is told. */
static bool fits(struct rb_leaf *leaf, const struct rb_route_op *op)
{
    struct rb_conn *conn = &leaf->link.conn;
    if (op->subject.len + op->reply.len + op->queue.len <=
        (size_t)conn->core->options.max_control_line * NAMES_FACTOR) {
        return true;
    }
    rb_conn_send_err(conn, "maximum control line exceeded");
    return false;
}

/* The other side's interest */

static uint64_t sub_hash(const void *item)
{
    const struct rb_sub *sub = item;
    return rb_leaf_hash_names(rb_sublist_subject(&sub->ref), rb_sublist_queue(&sub->ref));
}

/* `key` is an operation. */
static bool sub_equal(const void *item, struct rb_slice key)
{
    const struct rb_sub *sub = item;
    const struct rb_route_op *op = (const void *)key.ptr;
    return rb_slice_equal(rb_sublist_subject(&sub->ref), op->subject) &&
           rb_slice_equal(rb_sublist_queue(&sub->ref), op->queue);
}

void rb_leaf_init_subs(struct rb_leaf *leaf)
{
    rb_map_init(&leaf->link.conn.subs, leaf->link.conn.core->budget, 0,
                RB_MAP_BY(sub_equal, sub_hash));
}

/* True if the interest is taken. */
static bool check_interest(struct rb_leaf *leaf, const struct rb_route_op *op)
{
    struct rb_conn *conn = &leaf->link.conn;
    bool for_loops = rb_slice_starts(op->subject, RB_S(RB_LEAF_LOOP_PREFIX));
    if (!rb_subject_valid_sub(op->subject)) {
        rb_conn_send_err(conn, "Invalid Subscription");
        return false;
    }
    if (for_loops && rb_slice_equal(op->subject, rb_leaf_loop_subject(leaf))) {
        rb_leaf_refuse_loop(leaf, conn->account);
        return false;
    }
    if (rb_slice_starts(op->subject, RB_S("$JS.ACK._rb_lookalike_."))) {
        return false; /* release 0.5.0 announces these whatever its permissions are */
    }
    enum rb_leaf_permit permit = for_loops ? RB_LEAF_PERMITTED
                                 : !rb_subject_has_wildcard(op->subject)
                                     ? rb_leaf_may_send(leaf, op->subject, op->queue)
                                 : rb_leaf_keeps(leaf, op->subject, true) ? RB_LEAF_WITHHELD
                                                                          : RB_LEAF_PERMITTED;
    /* With an entry that names a queue group the other side cannot tell what is forbidden. */
    if (permit == RB_LEAF_FORBIDDEN && !rb_leaf_names_queues(leaf)) {
        violate(leaf, "Subscription", op->subject);
    }
    if (permit != RB_LEAF_PERMITTED || rb_queue_is_handover(op->queue) || !fits(leaf, op)) {
        return false;
    }
    if (conn->client.no_subs ||
        (conn->client.max_subs > 0 && conn->subs.count >= conn->client.max_subs)) {
        rb_conn_send_err(conn, "maximum subscriptions exceeded");
        return false;
    }
    return true;
}

static void apply_interest(struct rb_leaf *leaf, const struct rb_route_op *op)
{
    struct rb_conn *conn = &leaf->link.conn;
    struct rb_sub *sub = rb_map_find(&conn->subs, rb_leaf_hash_names(op->subject, op->queue),
                                     rb_slice_of(op, sizeof(*op)));
    uint32_t weight = op->queue.len == 0                ? 1
                      : op->weight < RB_LEAF_WEIGHT_MAX ? op->weight
                                                        : RB_LEAF_WEIGHT_MAX;
    if (op->kind == RB_ROUTE_UNSUB) {
        if (sub != NULL) {
            rb_conn_unsubscribe(conn, sub);
            rb_link_release_interest(&leaf->link, op->subject, op->queue);
        }
    } else if (sub != NULL) {
        rb_account_weigh(conn->account, sub, weight);
    } else if (check_interest(leaf, op) &&
               (!rb_link_admit_interest(&leaf->link, op->subject, op->queue) ||
                rb_conn_subscribe_leaf(conn, op->subject, op->queue, weight) != RB_OK)) {
        rb_conn_report_memory(conn, RB_GROWTH_SUBSCRIPTIONS, "is a leaf node, and is closed");
        rb_leaf_refuse(leaf, RB_CLOSE_MEMORY, "maximum subscriptions exceeded");
    }
    rb_conn_count_change(conn);
}

void rb_leaf_apply_interest(struct rb_leaf *leaf, const struct rb_route_op *op)
{
    const struct rb_slice wide = rb_leaf_widen(leaf, op->subject, op->queue);
    if (wide.len > 0 && op->kind == RB_ROUTE_SUB) {
        apply_interest(leaf, &(struct rb_route_op){ .kind = RB_ROUTE_SUB, .subject = wide });
    }
    if (!rb_slice_equal(wide, op->subject)) {
        apply_interest(leaf, op);
    }
}

/* Messages to the other side */

static bool permits(struct rb_conn *conn, struct rb_slice subject, struct rb_slice queue)
{
    struct rb_leaf *leaf = rb_leaf_of(conn);
    return rb_leaf_may_send(leaf, subject, queue) == RB_LEAF_PERMITTED &&
           !rb_leaf_holds_back(leaf, subject);
}

static bool write_msg(struct rb_conn *conn, const struct rb_msg *msg, const struct rb_slice *queues,
                      uint32_t queue_count)
{
    struct rb_leaf *leaf = rb_leaf_of(conn);
    const struct rb_link_line line = { .queues = queues, .queue_count = queue_count };
    if (!rb_conn_open(conn) ||
        !permits(conn, msg->subject, queue_count > 0 ? queues[0] : RB_S(""))) {
        return false;
    }
    if (msg->reply.len > 0 || msg->trace != NULL) {
        rb_leaf_catch_up(leaf); /* the interest in the answer, or in the trace, goes first */
    }
    if (msg->reply.len > 0) {
        const struct rb_slice reply = rb_reply_plain(msg->reply);
        if (conn->perms != NULL && !rb_perms_publish(conn->perms, reply)) {
            rb_conn_allow_response(conn, reply);
        }
    }
    return rb_link_send_msg(&leaf->link, conn->account, &line, msg);
}

__attribute__((noinline)) static bool write_translated(struct rb_conn *conn,
                                                       const struct rb_msg *msg,
                                                       const struct rb_slice *queues,
                                                       uint32_t queue_count)
{
    struct rb_leaf *const leaf = rb_leaf_of(conn);
    if (rb_leaf_holds_back(leaf, msg->subject) ||
        rb_leaf_may_send(leaf, msg->subject, RB_S("")) == RB_LEAF_WITHHELD) {
        return false;
    }
    struct rb_leaf_translated translated;
    const bool sent = rb_leaf_translate(leaf, msg, true, &translated) &&
                      write_msg(conn, &translated.msg, queues, queue_count);
    rb_leaf_translated_release(&translated);
    return sent;
}

static bool send_msg(struct rb_conn *conn, const struct rb_msg *msg, const struct rb_slice *queues,
                     uint32_t queue_count)
{
    return rb_leaf_of(conn)->translates ? write_translated(conn, msg, queues, queue_count)
                                        : write_msg(conn, msg, queues, queue_count);
}

void rb_leafs_hook_messages(struct rb_core_leafs *hooks)
{
    hooks->msg = send_msg;
    hooks->permits = permits;
}

/* Messages from the other side */

/* A leaf node speaks only for the account that it is bound to, whatever a request says of its
 * sender. Returns the block of the changed message; NULL: it stays as it is. */
static struct rb_buf *bind_request(struct rb_conn *conn, struct rb_msg *msg)
{
    struct rb_slice text =
        rb_header_get(rb_slice_of(msg->payload.ptr, msg->header_len), RB_REQUEST_INFO);
    struct rb_slice name = conn->account->name;
    if (text.ptr == NULL || rb_account_is_system(conn->account)) {
        return NULL;
    }
    json_t *info = rb_json_load(text);
    if (!json_is_object(info)) { /* another parser may find an account in it */
        json_decref(info);
        info = json_object();
    }
    const char *key;
    json_t *value;
    void *next;
    json_object_foreach_safe(info, next, key, value)
    {
        if (strcasecmp(key, "acc") == 0) {
            (void)json_object_del(info, key);
        }
    }
    char *bound =
        json_object_set_new(info, "acc", json_stringn((const char *)name.ptr, name.len)) == 0
            ? json_dumps(info, JSON_COMPACT)
            : NULL;
    struct rb_buf *buf = bound == NULL ? NULL
                                       : rb_trace_set_header(conn->core, msg, RB_REQUEST_INFO,
                                                             rb_slice_text(bound), msg);
    free(bound);
    json_decref(info);
    return buf;
}

/* A server that this one has dialled has no login. A message that cannot take the login goes on without a name, since
 * its publisher would not learn of a refusal. */
__attribute__((noinline)) static struct rb_buf *name_publisher(const struct rb_leaf *leaf,
                                                               struct rb_msg *msg)
{
    const struct rb_link *const link = &leaf->link;
    struct rb_buf *buf = nullptr;
    if (link->dialled) {
        return rb_link_check_publisher(link, link->conn.account, msg);
    }
    if (!rb_marks_vouch(&link->marks, link->protocol) || !rb_publisher_is_trusted(&link->conn)) {
        (void)rb_publisher_name(&link->conn, msg, &buf);
    }
    return buf;
}

struct mapping_room {
    uint8_t subject[MAPPED_MAX];
    uint64_t elsewhere[RB_WAY_ELSEWHERE_MAX];
};

/* Applies the account's mappings, but not to answers whose subject has tokens that no permission
 * covers. False: they drop the message. */
static bool map_subject(struct rb_conn *conn, struct rb_msg *msg, struct rb_way *way,
                        struct mapping_room *room)
{
    if (rb_reply_is_mapped(msg->subject) || rb_slice_starts(msg->subject, RB_S("_R_."))) {
        return true;
    }
    size_t len;
    enum rb_mapped mapped =
        rb_mappings_apply(conn->account->mappings, msg->subject, rb_env_random(conn->core->env),
                          room->subject, MAPPED_MAX, &len);
    if (mapped == RB_MAPPED) {
        rb_way_set_unmapped(way, conn->account, msg->subject, room->elsewhere);
        msg->subject = rb_slice_of(room->subject, len);
        rb_throttle_rename(conn, msg->subject, msg->payload, msg->header_len);
    }
    rb_counter_add(&conn->core->stats.mapping_dropped, mapped == RB_MAPPED_DROPPED);
    return mapped != RB_MAPPED_DROPPED;
}

/* The limit of an account or user is exact. The server's own leaves out the headers that servers add
 * on the way, so that a mirror gets the largest message that a client may publish. */
static bool exceeds_payload(const struct rb_conn *conn, const struct rb_msg *msg)
{
    size_t bytes = msg->payload.len;
    if (bytes > conn->client.max_payload && bytes <= rb_conn_granted_payload(conn)) {
        struct rb_slice rest = rb_slice_of(msg->payload.ptr, msg->header_len), line;
        while (rest.len > 0 && rb_slice_next_part(&rest, '\n', &line)) {
            if (rb_slice_starts(line, RB_S("Nats-")) || rb_slice_starts(line, RB_S("Ringbus-")) ||
                rb_slice_equal(line, RB_S("NATS/1.0\r")) || rb_slice_equal(line, RB_S("\r"))) {
                bytes -= line.len + (bytes > line.len);
            }
        }
    }
    return bytes > conn->client.max_payload;
}

/* True if the message names a stream for dead letters that the other side may not send any to. */
static bool denies_letters(const struct rb_leaf *leaf, const struct rb_msg *msg,
                           struct rb_slice unmapped)
{
    const struct rb_perms *const perms = leaf->link.conn.perms;
    if ((perms == NULL && leaf->denied == NULL) || !rb_letter_guard_applies(msg->subject)) {
        return false;
    }
    char text[RB_LETTER_SUBJECT_MAX];
    const struct rb_slice letters = rb_reply_plain(rb_letter_guard_subject(unmapped, msg, text));
    return letters.len > 0 && !(rb_perms_publish_every(perms, letters) &&
                                rb_perms_publish_every(leaf->denied, letters));
}

static bool check_msg(struct rb_leaf *leaf, const struct rb_route_op *op, struct rb_msg *msg)
{
    if (leaf->probes && rb_leaf_take_probe(leaf, op)) {
        return false;
    }
    /* The parser's room for headers also holds a piece of the tunnel. */
    if (exceeds_payload(&leaf->link.conn, msg) &&
        !((leaf->keeps & RB_LEAF_EXTENDS) != 0 && rb_account_is_system(leaf->link.conn.account))) {
        rb_leaf_refuse(leaf, RB_CLOSE_MAX_PAYLOAD, "Maximum Payload Violation");
        return false;
    }
    enum rb_leaf_permit permit = rb_leaf_may_receive(leaf, op->subject);
    if (permit == RB_LEAF_FORBIDDEN &&
        rb_conn_use_response(&leaf->link.conn, rb_reply_plain(op->subject))) {
        msg->flags |= rb_answer_flags(op->subject);
        permit = RB_LEAF_PERMITTED;
    } else if (permit == RB_LEAF_FORBIDDEN) {
        violate(leaf, "Publish", op->subject);
    }
    for (uint32_t i = 0; i < op->queue_count; i++) {
        permit = rb_queue_is_handover(op->queues[i]) ? RB_LEAF_WITHHELD : permit;
    }
    return permit == RB_LEAF_PERMITTED && !rb_leaf_holds_back(leaf, op->subject) && fits(leaf, op);
}

static void deliver(struct rb_leaf *leaf, const struct rb_route_op *op, struct rb_msg *msg)
{
    struct rb_conn *conn = &leaf->link.conn;
    struct rb_way way = { .from = leaf->end.spoke ? RB_FROM_HUB : RB_FROM_LEAF,
                          .queues = op->queues,
                          .queue_count = op->queue_count,
                          .origin = rb_leaf_origin_name(leaf->end.origin),
                          .hint = &conn->hint,
                          .lead_fence = rb_link_lead_fence(&leaf->link) };
    struct mapping_room mapped;
    if (leaf->tells_link) {
        way.imports = rb_leaf_claim_imports;
    }
    if (conn->account->mappings != NULL && !map_subject(conn, msg, &way, &mapped)) {
        return;
    }
    const bool denied = denies_letters(leaf, msg, way.unmapped);
    struct rb_buf *const marked = denied ? rb_letter_guard_mark(conn->core, msg) : NULL;
    if (denied && marked == NULL) {
        return;
    }
    uint8_t sender[RB_SENDER_MAX];
    if (msg->subject.ptr[0] == '$' && msg->reply.len > 0 && rb_is_js_request(msg->subject) &&
        !rb_account_is_system(conn->account)) {
        msg->sender = rb_slice_of(sender, rb_conn_client_info(conn, true, sender, sizeof(sender)));
        rb_conn_count_js_request(conn);
    }
    struct rb_buf *const named = conn->account->names_publishers ? name_publisher(leaf, msg) : NULL;
    struct rb_buf *buf = op->header_len > 0 ? bind_request(conn, msg) : NULL;
    rb_deliver_inbound(conn, leaf->link.peer_name, conn->account, msg, &way);
    rb_publisher_release(named);
    if (buf != NULL) {
        rb_buf_release(buf);
    }
    if (marked != NULL) {
        rb_buf_release(marked);
    }
    if (conn->core->delivered >= RB_TURN_DELIVERIES) {
        conn->full_turn = conn->core->turn;
    }
}

__attribute__((noinline)) static void
deliver_translated(struct rb_leaf *leaf, const struct rb_route_op *op, const struct rb_msg *msg)
{
    struct rb_leaf_translated translated;
    if (rb_leaf_translate(leaf, msg, false, &translated)) {
        deliver(leaf, op, &translated.msg);
    }
    rb_leaf_translated_release(&translated);
}

void rb_leaf_deliver(struct rb_leaf *leaf, const struct rb_route_op *op)
{
    struct rb_msg msg;
    rb_link_read_msg(&leaf->link, leaf->link.conn.account, op, &msg);
    msg.from = &leaf->link.conn;
    if (!check_msg(leaf, op, &msg)) {
        return;
    }
    if (leaf->translates) {
        deliver_translated(leaf, op, &msg);
    } else {
        deliver(leaf, op, &msg);
    }
}
