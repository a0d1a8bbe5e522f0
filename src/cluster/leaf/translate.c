/* translate.c - the names of accounts in messages that cross a link of the system account.
 *
 * 1. A name becomes that of the account to which it is bound (binding.c): in the subject, in the
 *    document of an event, and in Nats-Request-Info.
 * 2. A name without a binding gets RB_UNBOUND_PREFIX, so operators still see its events.
 * 3. A request about such a name does not cross, unless a user of the system account has sent it.
 * 4. A report of connections keeps its first name beside the new one (server/system/far_conns.c).
 * 5. Bindings change while the link is up. So interest in one name stands for that in all names,
 *    and this is never withdrawn.
 */
#include "cluster/leaf/leaf_inside.h"

#include "core/account/replies.h"
#include "core/conn/buffers.h"
#include "core/deliver/extension.h"
#include "core/deliver/request_info.h"
#include "core/deliver/trace.h"
#include "json/tree.h"
#include "proto/subject.h"

enum subject_kind { EXEMPT, EVENT, REQUEST };

/* Subjects whose messages concern one account. */
struct scope {
    struct rb_slice pattern;
    uint32_t position; /* of the name among the tokens, from 1; 0: only the document has it */
    enum subject_kind kind;
    bool opaque; /* the body is an application's */
};

#define SUBJECT(text) { (const uint8_t *)(text), sizeof(text) - 1 }

/* The first that matches applies. */
static const struct scope scopes[] = {
    { SUBJECT("$SYS.ACCOUNT.CLIENT.AUTH.ERR"), 0, EXEMPT },
    { SUBJECT("$SYS.ACCOUNT.*.CLAIMS.>"), 0, EXEMPT }, /* a JWT is that of its key */
    { SUBJECT("$SYS.REQ.ACCOUNT.*.CLAIMS.>"), 0, EXEMPT },
    { SUBJECT("$SYS.REQ.ACCOUNT.PING.*"), 0, EXEMPT },
    { SUBJECT("$SYS.ACCOUNT.*.>"), 3, EVENT },
    { SUBJECT("$SYS.SERVER.ACCOUNT.*.CONNS"), 4, EVENT },
    { SUBJECT("$SYS._INBOX_.*"), 0, EVENT }, /* answers to CONNS */
    { SUBJECT("$SYS.REQ.ACCOUNT.*.*"), 4, REQUEST },
    { SUBJECT("$SYS.REQ.ACCOUNT.NSUBS"), 0, REQUEST },
    { SUBJECT("$SYS.REQ.USER.*.INFO"), 4, REQUEST },
};

static struct scope scope_of(const struct rb_leaf *leaf, struct rb_slice subject)
{
    const struct rb_policy_account *const policy = leaf->link.conn.account->policy;
    const size_t count =
        rb_slice_starts(subject, RB_S("$SYS.")) ? sizeof(scopes) / sizeof(scopes[0]) : 0;
    for (size_t i = 0; i < count; i++) {
        if (rb_subject_subset(subject, scopes[i].pattern)) {
            return scopes[i];
        }
    }
    for (uint32_t i = 0; policy != NULL && i < policy->export_count; i++) {
        const struct rb_export *const exported = &policy->exports[i];
        if (exported->account_token_position > 0 && rb_subject_subset(subject, exported->subject)) {
            return (struct scope){ exported->subject, exported->account_token_position,
                                   exported->service ? REQUEST : EVENT, true };
        }
    }
    return (struct scope){ .kind = EXEMPT };
}

static struct rb_slice token_at(struct rb_slice subject, uint32_t position)
{
    struct rb_tokens tokens = rb_tokens_over(subject);
    struct rb_slice token = RB_S("");
    for (uint32_t i = 0; i < position && rb_tokens_next(&tokens, &token); i++) {
    }
    return token;
}

struct rb_slice rb_leaf_widen(const struct rb_leaf *leaf, struct rb_slice subject,
                              struct rb_slice queue)
{
    if (!leaf->translates || !leaf->link.dialled || queue.len > 0 || !rb_subject_valid(subject)) {
        return RB_S("");
    }
    const struct scope scope = scope_of(leaf, subject);
    return scope.position > 0 && (rb_slice_equal(subject, scope.pattern) ||
                                  !rb_subject_has_wildcard(token_at(subject, scope.position)))
               ? scope.pattern
               : RB_S("");
}

/* Names */

struct crossing {
    const struct rb_leaf *leaf;
    bool out;
    struct rb_leaf_translated *to;
};

static bool is_token(struct rb_slice name)
{
    bool good = name.len > 0 && !rb_slice_equal(name, RB_S("PING"));
    for (size_t i = 0; good && i < name.len; i++) {
        good = name.ptr[i] > ' ' && name.ptr[i] != '.';
    }
    return good && !rb_subject_has_wildcard(name);
}

/* Imports and servers have reply subjects of their own. */
static bool is_of_operator(const struct rb_msg *msg)
{
    const struct rb_slice reply = rb_reply_plain(msg->reply);
    return reply.len > 0 && reply.ptr[0] != '$' && !rb_slice_starts(reply, RB_S("_R_."));
}

/* Invariants 1 to 3. Empty: the message does not cross. */
static struct rb_slice name_beyond(const struct crossing *c, struct rb_slice name,
                                   enum subject_kind kind, char text[RB_UNBOUND_NAME_MAX])
{
    const struct rb_slice bound = rb_leaf_bound_name(c->leaf, name, c->out);
    if (is_token(bound) || rb_slice_equal(bound, name)) {
        return bound;
    }
    if (kind == EVENT) {
        return rb_is_unbound_name(name) ? name : rb_unbound_name(name, text);
    }
    return is_of_operator(&c->to->msg) && rb_leaf_bound_name(c->leaf, name, !c->out).len == 0
               ? name
               : RB_S("");
}

/* The parts of a message. Each function returns false if the message does not cross. */

static bool translate_member(const struct crossing *c, json_t *object, const char *key,
                             enum subject_kind kind, bool *changed)
{
    char text[RB_UNBOUND_NAME_MAX];
    const struct rb_slice name = rb_slice_text(json_string_value(json_object_get(object, key)));
    const struct rb_slice beyond = name.len == 0 ? name : name_beyond(c, name, kind, text);
    if (rb_slice_equal(beyond, name)) {
        return true;
    }
    *changed = true;
    return beyond.len > 0 &&
           json_object_set_new(object, key, json_stringn((const char *)beyond.ptr, beyond.len)) ==
               0;
}

static bool take_buf(struct rb_leaf_translated *to, struct rb_buf *buf)
{
    rb_leaf_translated_release(to);
    to->buf = buf;
    return buf != NULL;
}

static bool set_body(const struct crossing *c, const json_t *root)
{
    struct rb_msg *const msg = &c->to->msg;
    const size_t len = json_dumpb(root, NULL, 0, JSON_COMPACT);
    struct rb_buf *const buf =
        rb_buf_acquire(rb_buffers_pool(&c->leaf->link.conn), (uint32_t)(msg->header_len + len));
    if (buf != NULL) {
        char *const body = mempcpy(buf->data, msg->payload.ptr, msg->header_len);
        buf->len = (uint32_t)(msg->header_len + json_dumpb(root, body, len, JSON_COMPACT));
        msg->buf = buf;
        msg->payload = rb_slice_of(buf->data, buf->len);
    }
    return take_buf(c->to, buf) && len > 0;
}

static bool translate_body(const struct crossing *c, enum subject_kind kind)
{
    const struct rb_slice body = rb_msg_body(&c->to->msg);
    json_t *const root = rb_json_load(body);
    if (root == NULL) {
        return !rb_slice_starts(body, RB_S("{"));
    }
    if (json_object_get(root, "conns") != NULL && json_object_get(root, "ringbus_acc") == NULL) {
        (void)json_object_set(root, "ringbus_acc", json_object_get(root, "acc")); /* invariant 4 */
    }
    bool changed = false;
    const bool good = translate_member(c, root, "acc", kind, &changed) &&
                      translate_member(c, json_object_get(root, "client"), "acc", kind, &changed) &&
                      (!changed || set_body(c, root));
    json_decref(root);
    return good;
}

static bool translate_subject(const struct crossing *c, const struct scope *scope)
{
    char text[RB_UNBOUND_NAME_MAX];
    const struct rb_slice subject = c->to->msg.subject, name = token_at(subject, scope->position);
    const struct rb_slice beyond = name_beyond(c, name, scope->kind, text);
    if (rb_slice_equal(beyond, name)) {
        return true;
    }
    const size_t before = (size_t)(name.ptr - subject.ptr);
    struct rb_writer out = rb_writer_over(c->to->subject, sizeof(c->to->subject));
    rb_write_slice(&out, rb_slice_of(subject.ptr, before));
    rb_write_slice(&out, beyond);
    rb_write_slice(&out, rb_slice_of(name.ptr + name.len, subject.len - before - name.len));
    c->to->msg.subject = rb_slice_of(c->to->subject, rb_writer_len(&out));
    return beyond.len > 0 && out.ok && (scope->opaque || translate_body(c, EVENT));
}

static bool translate_sender(const struct crossing *c)
{
    struct rb_msg *const msg = &c->to->msg;
    json_t *const info = rb_json_load(
        rb_header_get(rb_slice_of(msg->payload.ptr, msg->header_len), RB_REQUEST_INFO));
    bool changed = false;
    bool good = translate_member(c, info, "acc", EVENT, &changed) &&
                translate_member(c, info, "svc", EVENT, &changed);
    if (good && changed) {
        char *const text = json_dumps(info, JSON_COMPACT);
        good = text != NULL &&
               take_buf(c->to, rb_trace_set_header(c->leaf->link.conn.core, msg, RB_REQUEST_INFO,
                                                   rb_slice_text(text), msg));
        free(text);
    }
    json_decref(info);
    return good;
}

/* A request to an extended JetStream has a JetStream name, which stays. */
static bool check_js_request(struct rb_leaf *leaf, const struct rb_msg *msg, bool out)
{
    struct rb_conn *const conn = &leaf->link.conn;
    struct rb_slice cluster;
    const struct rb_slice name = rb_extension_source(msg, &cluster);
    if (name.len == 0 || rb_leaf_passes_js_name(leaf, name, out)) {
        return true;
    }
    if (out == leaf->link.dialled && rb_core_may_log(conn->core, &conn->core->err_limit)) {
        rb_conn_log(
            conn, RB_LOG_WRN, "JetStream request of account \"%.*s\" dropped: %s", RB_S_ARG(name),
            out ? "its own link to the hub is down"
                : "the edge needs a link of that account, with the same name on both sides");
    }
    return false;
}

bool rb_leaf_translate(struct rb_leaf *leaf, const struct rb_msg *msg, bool out,
                       struct rb_leaf_translated *ret_translated)
{
    const struct crossing c = { leaf, out, ret_translated };
    ret_translated->msg = *msg;
    ret_translated->buf = NULL;
    bool good;
    if (rb_slice_starts(msg->subject, RB_S(RB_TUNNEL_PREFIX))) {
        good = msg->header_len == 0 || check_js_request(leaf, msg, out);
    } else {
        const struct scope scope = scope_of(leaf, rb_reply_plain(msg->subject));
        good = scope.kind == EXEMPT || (scope.position == 0 ? translate_body(&c, scope.kind)
                                                            : !rb_reply_is_mapped(msg->subject) &&
                                                                  translate_subject(&c, &scope));
    }
    return good && (msg->header_len == 0 || translate_sender(&c));
}

void rb_leaf_translated_release(const struct rb_leaf_translated *translated)
{
    if (translated->buf != NULL) {
        rb_buf_release(translated->buf);
    }
}
