/* permissions.c - what may pass a leaf node connection.
 *
 * 1. Three things decide: the permissions of the leaf node's user, which the hub sends in its INFO;
 *    the remote's deny lists; and JetStream's rules (domain.c). In both rb_perms "publish" is what may
 *    come in, and "subscribe" what may go out.
 * 2. Interest with wildcards passes if some message for it may; each message is checked by itself.
 * 3. A reply subject that a gateway has mapped counts as the subject on which the answer arrives.
 *    A nats-server sends such answers unchecked, so a forbidden one ends no connection.
 * 4. No subject passes that has a second such prefix, or "$GR." of nats-server before 2.2: ringbus
 *    would deliver it with that prefix, and a nats-server of the cluster without.
 */
#include "cluster/leaf/leaf_inside.h"

#include "core/account/perms.h"
#include "core/account/replies.h"
#include "core/deliver/extension.h"
#include "proto/node_hash.h"
#include "proto/reserved.h"
#include "proto/subject.h"
#include "proto/transform.h"

#define ARENA_BYTES 4096

/* Making them */

struct maker {
    struct rb_arena *arena;
    struct rb_transform_accounts hashes; /* `own` empty: subjects stay as they are */
    bool ok;
};

static struct rb_slice expanded(struct maker *maker, struct rb_slice subject)
{
    char error[RB_TRANSFORM_ERROR_MAX];
    if (maker->hashes.own.len == 0 || memchr(subject.ptr, '{', subject.len) == NULL) {
        return subject;
    }
    uint8_t *text = (uint8_t *)rb_arena_copy(maker->arena, subject);
    size_t len = subject.len;
    maker->ok &= text != NULL;
    return text != NULL && rb_transform_expand(text, &len, &maker->hashes, error) == RB_OK
               ? rb_slice_of(text, len)
               : subject;
}

/* `in`: for messages that come in, which name no queue group. */
static struct rb_perm_list make_list(struct maker *maker, const struct rb_slice *texts,
                                     uint32_t count, bool in, bool deny)
{
    struct rb_perm_entry *entries = rb_arena_take(maker->arena, (count + 1) * sizeof(*entries));
    struct rb_perm_list list = { .entries = entries, .set = count > 0 };
    maker->ok &= entries != NULL;
    for (uint32_t i = 0; i < count && maker->ok; i++) {
        struct rb_slice text = texts[i].len == 0 ? RB_S("") : expanded(maker, texts[i]);
        const uint8_t *blank = memchr(text.ptr, ' ', text.len);
        struct rb_slice subject =
            rb_slice_of(text.ptr, blank == NULL ? text.len : (size_t)(blank - text.ptr));
        struct rb_slice queue =
            blank == NULL ? RB_S("") : rb_slice_of(blank + 1, text.len - subject.len - 1);
        if (rb_subject_valid(subject) && !(in && deny && queue.len > 0)) {
            entries[list.count++] = (struct rb_perm_entry){ subject, in ? RB_S("") : queue };
        }
    }
    return list;
}

static bool compile(struct rb_budget *budget, struct maker *maker,
                    const struct rb_route_subjects *in, const struct rb_route_subjects *out,
                    struct rb_perms **ret_perms)
{
    if (in->allow.count + in->deny.count + out->allow.count + out->deny.count == 0) {
        return true;
    }
    if (rb_arena_create(ARENA_BYTES, &maker->arena) != RB_OK) {
        return false;
    }
    maker->ok = true;
    struct rb_permissions lists = { .publish_allow = make_list(maker, in->allow.items,
                                                               in->allow.count, true, false) };
    lists.publish_deny = make_list(maker, in->deny.items, in->deny.count, true, true);
    lists.subscribe_allow = make_list(maker, out->allow.items, out->allow.count, false, false);
    lists.subscribe_deny = make_list(maker, out->deny.items, out->deny.count, false, true);
    bool made = maker->ok && rb_perms_create(budget, &lists, ret_perms) == RB_OK;
    rb_arena_destroy(maker->arena);
    return made;
}

bool rb_leaf_take_permissions(struct rb_leaf *leaf, const struct rb_info *info)
{
    struct rb_conn *conn = &leaf->link.conn;
    return compile(conn->core->budget, &(struct maker){ 0 }, &info->import, &info->export,
                   &conn->perms);
}

bool rb_leaf_deny(struct rb_leaf *leaf, const struct rb_route_subjects *in,
                  const struct rb_route_subjects *out, struct rb_slice dialler,
                  struct rb_slice acceptor)
{
    char own[RB_NODE_HASH_LEN + 1], remote[RB_NODE_HASH_LEN + 1];
    if (in->deny.count + out->deny.count == 0) {
        return true;
    }
    rb_node_hash(dialler, own);
    rb_node_hash(acceptor, remote);
    struct maker maker = { .hashes = { .own = rb_slice_text(own),
                                       .remote = rb_slice_text(remote) } };
    return compile(leaf->link.conn.core->budget, &maker, in, out, &leaf->denied);
}

/* Telling them */

/* Adds the list's bytes to *bytes, or makes them SIZE_MAX. */
static struct rb_doc_strings describe(struct rb_arena *arena, const struct rb_perm_list *list,
                                      size_t *bytes)
{
    struct rb_slice *texts = rb_arena_take(arena, (list->count + 1) * sizeof(*texts));
    for (uint32_t i = 0; i < list->count && *bytes != SIZE_MAX; i++) {
        const struct rb_perm_entry *entry = &list->entries[i];
        size_t len = entry->subject.len + (entry->queue.len > 0) + entry->queue.len;
        char *text = texts == NULL ? NULL : rb_arena_take(arena, len + 2);
        if (text == NULL) {
            *bytes = SIZE_MAX;
        } else {
            (void)snprintf(text, len + 2, "%.*s %.*s", RB_S_ARG(entry->subject),
                           RB_S_ARG(entry->queue));
            texts[i] = rb_slice_of(text, len);
            *bytes += 6 * len + 3;
        }
    }
    return (struct rb_doc_strings){ texts, list->count };
}

size_t rb_leaf_describe_permissions(const struct rb_leaf *leaf, struct rb_arena *arena,
                                    struct rb_info *info)
{
    const struct rb_permissions *user = rb_perms_source(leaf->link.conn.perms);
    size_t bytes = 0;

    info->import.allow = describe(arena, &user->subscribe_allow, &bytes);
    info->import.deny = describe(arena, &user->subscribe_deny, &bytes);
    info->export.allow = describe(arena, &user->publish_allow, &bytes);
    info->export.deny = describe(arena, &user->publish_deny, &bytes);
    return bytes;
}

/* Asking them */

/* Invariant 4, and JetStream's rules. */
static bool is_withheld(const struct rb_leaf *leaf, struct rb_slice plain, bool out)
{
    return (plain.ptr[0] == '$' || plain.ptr[0] == '_') &&
           (rb_reserved_gateway(plain) || rb_leaf_keeps(leaf, plain, out));
}

/* No permission concerns answers through a service import: their subjects cannot be guessed. */
static bool is_free(const struct rb_leaf *leaf, struct rb_slice subject)
{
    return (leaf->link.conn.perms == NULL && leaf->denied == NULL) ||
           rb_slice_starts(subject, RB_S("_R_."));
}

enum rb_leaf_permit rb_leaf_may_receive(struct rb_leaf *leaf, struct rb_slice subject)
{
    subject = rb_reply_plain(subject);
    if (is_withheld(leaf, subject, false)) {
        return RB_LEAF_WITHHELD;
    }
    return is_free(leaf, subject)                              ? RB_LEAF_PERMITTED
           : !rb_perms_publish(leaf->link.conn.perms, subject) ? RB_LEAF_FORBIDDEN
           : !rb_perms_publish(leaf->denied, subject)          ? RB_LEAF_WITHHELD
                                                               : RB_LEAF_PERMITTED;
}

static bool lets_out(struct rb_perms *perms, struct rb_slice subject, struct rb_slice queue)
{
    queue =
        rb_queue_is_lead(queue) ? RB_S("") : queue; /* it stands for a stream's plain interest */
    enum rb_perms_sub verdict = rb_perms_subscribe(perms, subject, queue);
    return verdict == RB_SUB_ALLOWED ||
           (verdict == RB_SUB_FILTERED && rb_perms_deliver(perms, subject, queue));
}

enum rb_leaf_permit rb_leaf_may_send(struct rb_leaf *leaf, struct rb_slice subject,
                                     struct rb_slice queue)
{
    const struct rb_slice plain = rb_reply_plain(subject);
    if (is_withheld(leaf, plain, true)) {
        return RB_LEAF_WITHHELD;
    }
    /* Only the hub knows whether allow_responses permits an answer. */
    struct rb_perms *const perms =
        leaf->end.spoke && plain.len < subject.len ? NULL : leaf->link.conn.perms;
    return is_free(leaf, plain)                    ? RB_LEAF_PERMITTED
           : !lets_out(perms, plain, queue)        ? RB_LEAF_FORBIDDEN
           : !lets_out(leaf->denied, plain, queue) ? RB_LEAF_WITHHELD
                                                   : RB_LEAF_PERMITTED;
}

/* Invariant 2. */
static bool lets_some_in(const struct rb_perms *perms, struct rb_slice pattern)
{
    const struct rb_permissions *lists = rb_perms_source(perms);
    if (lists == NULL) {
        return true;
    }
    for (uint32_t i = 0; i < lists->publish_deny.count; i++) {
        if (rb_subject_subset(pattern, lists->publish_deny.entries[i].subject)) {
            return false;
        }
    }
    for (uint32_t i = 0; i < lists->publish_allow.count; i++) {
        if (rb_subject_overlap(pattern, lists->publish_allow.entries[i].subject)) {
            return true;
        }
    }
    return !lists->publish_allow.set;
}

bool rb_leaf_may_announce(struct rb_leaf *leaf, struct rb_slice subject)
{
    if (rb_slice_starts(subject, RB_S(RB_LEAF_LOOP_PREFIX)) ||
        rb_slice_starts(subject, RB_S("_GR_."))) {
        return true;
    }
    if ((leaf->keeps & RB_LEAF_TAKES_API) != 0 && rb_slice_starts(subject, RB_S("$JS.API.")) &&
        !rb_slice_equal(subject, RB_LEAF_WHOLE_API) &&
        !((leaf->keeps & RB_LEAF_EXTENDS) != 0 && rb_extension_is_direct(subject))) {
        return false; /* one subject stands for those of all streams and consumers */
    }
    if (is_free(leaf, subject) || !rb_subject_has_wildcard(subject)) {
        return rb_leaf_may_receive(leaf, subject) == RB_LEAF_PERMITTED;
    }
    return !rb_leaf_keeps(leaf, subject, false) && lets_some_in(leaf->link.conn.perms, subject) &&
           lets_some_in(leaf->denied, subject);
}

bool rb_leaf_names_queues(const struct rb_leaf *leaf)
{
    const struct rb_permissions *user = rb_perms_source(leaf->link.conn.perms);
    const struct rb_perm_list *lists[] = { &user->subscribe_allow, &user->subscribe_deny };
    for (uint32_t i = 0; i < 2; i++) {
        for (uint32_t at = 0; at < lists[i]->count; at++) {
            if (lists[i]->entries[at].queue.len > 0) {
                return true;
            }
        }
    }
    return false;
}
