/* exempt.c - see exempt.h. */
#include "core/account/exempt.h"

#include "core/account/leaf_interest.h"
#include "core/account/mapping.h"
#include "core/account/replies.h"
#include "core/account/share.h"
#include "proto/protocol.h"
#include "proto/subject.h"
#include "proto/transform.h"

#define EXEMPT_ACCOUNTS_MAX 4 /* on a message's way */
#define EXEMPT_SUBJECT_MAX RB_INTEREST_ASK_MAX

/* NULL: the subscription is a connection's, or a shadow. */
static const struct rb_internal_sub *internal_of(const struct rb_sub *sub)
{
    return (sub->flags & RB_SUB_INTERNAL) == 0
               ? NULL
               : RB_CONTAINER(sub, const struct rb_internal_sub, sub);
}

enum rb_exempt_kind rb_exempt_marker_for(const struct rb_core *core, struct rb_slice subject,
                                         const struct rb_sub *sub)
{
    const enum rb_exempt_kind kind =
        subject.ptr[0] == '$' ? rb_exempt_kind_of(subject) : RB_EXEMPT_NONE;
    if (kind == RB_EXEMPT_NONE) {
        return kind;
    }
    /* A leaf node announces its own markers, but a stream import need not cover them. */
    if ((sub->flags & (RB_SUB_LEAF | RB_SUB_SHADOW)) == RB_SUB_LEAF) {
        return sub->end->has_markers ? RB_EXEMPT_NONE : RB_EXEMPT_UNKNOWN;
    }
    /* Of the server's own subscriptions, those with `imports` are the subjects of streams. */
    const struct rb_internal_sub *const internal = internal_of(sub);
    return internal == NULL || internal->imports  ? kind
           : internal->take == core->take_request ? RB_EXEMPT_UNKNOWN
                                                  : RB_EXEMPT_NONE;
}

struct rb_slice rb_exempt_marker_subject(enum rb_exempt_kind kind)
{
    static const char *const subjects[] = { [RB_EXEMPT_ACK] = RB_MARKER_PREFIX "ack",
                                            [RB_EXEMPT_FLOW] = RB_MARKER_PREFIX "flow",
                                            [RB_EXEMPT_PULL] = RB_MARKER_PREFIX "pull",
                                            [RB_EXEMPT_UNKNOWN] = RB_MARKER_PREFIX "unknown",
                                            [RB_EXEMPT_HIDDEN] = RB_MARKER_PREFIX "hidden",
                                            [RB_EXEMPT_HUB] = RB_MARKER_PREFIX "hub" };
    return rb_slice_text(subjects[kind]);
}

bool rb_exempt_passes_permissions(struct rb_slice subject, uint32_t protocol)
{
    enum rb_exempt_kind kind = 0;
    while (kind != RB_EXEMPT_NONE && !rb_slice_equal(subject, rb_exempt_marker_subject(kind))) {
        kind++;
    }
    return kind != RB_EXEMPT_NONE && rb_protocol_has(protocol, RB_FEATURE_LOOKALIKE_MARKERS);
}

bool rb_exempt_is_withheld(struct rb_slice subject, uint32_t protocol)
{
    return !rb_protocol_has(protocol, RB_FEATURE_LOOKALIKE_MARKERS) &&
           (rb_slice_equal(subject, rb_exempt_marker_subject(RB_EXEMPT_HIDDEN)) ||
            rb_slice_equal(subject, rb_exempt_marker_subject(RB_EXEMPT_HUB)));
}

/* The receivers of a message in one account. */
struct receivers {
    const struct rb_core *core;
    enum rb_exempt_kind kind; /* of its subject */
    const struct rb_service_import *import;
    bool has_others;
};

static void see_pattern(void *ctx, struct rb_slice pattern)
{
    struct receivers *const receivers = ctx;
    receivers->has_others |=
        receivers->kind == RB_EXEMPT_NONE || rb_exempt_kind_of(pattern) != receivers->kind;
}

static void see_sub(struct receivers *receivers, const struct rb_sub_ref *ref)
{
    const struct rb_internal_sub *const internal =
        internal_of(RB_CONTAINER(ref, const struct rb_sub, ref));
    if (internal == NULL || internal->take != receivers->core->take_request) {
        see_pattern(receivers, rb_sublist_subject(ref));
    } else {
        receivers->has_others |= receivers->import != NULL;
        receivers->import = internal->ctx;
    }
}

static void see_leaf(struct receivers *receivers, const struct rb_sub_ref *ref)
{
    if (ref->node != NULL) { /* else the table has it */
        see_pattern(receivers, rb_sublist_subject(ref));
    }
}

static void see_match(struct receivers *receivers, const struct rb_match *match,
                      void (*see)(struct receivers *receivers, const struct rb_sub_ref *ref))
{
    for (uint32_t i = 0; match != NULL && i < match->plain_count && !receivers->has_others; i++) {
        see(receivers, match->plain[i]);
    }
    for (uint32_t i = 0; match != NULL && i < match->group_count; i++) {
        for (uint32_t k = 0; k < match->groups[i].sub_count && !receivers->has_others; k++) {
            see(receivers, match->groups[i].subs[k]);
        }
    }
}

struct marker_search {
    struct rb_slice subject;
    bool found;
};

static void see_marker(void *ctx, struct rb_slice pattern)
{
    struct marker_search *const search = ctx;
    search->found |= rb_slice_equal(pattern, search->subject);
}

static bool has_marker(struct rb_account *account, enum rb_exempt_kind kind)
{
    struct marker_search search = { .subject = rb_exempt_marker_subject(kind),
                                    .found = account->markers[kind] != NULL };
    uint32_t of_leafs = 0;
    (void)rb_leaf_interest_entries(account, search.subject, RB_S(""), &of_leafs);
    rb_interest_each_match(&account->core->interest, &account->record->interest, search.subject,
                           see_marker, &search);
    return search.found || of_leafs > 0;
}

static struct receivers find_receivers(struct rb_account *account, struct rb_slice subject)
{
    struct receivers found = { .core = account->core, .kind = rb_exempt_kind_of(subject) };
    found.has_others = found.kind != RB_EXEMPT_NONE && has_marker(account, found.kind);
    see_match(&found, rb_account_match(account, subject, NULL), see_sub);
    if (!found.has_others && (found.kind != RB_EXEMPT_NONE || found.import != NULL)) {
        see_match(&found, rb_leaf_interest_match(account, subject), see_leaf);
        rb_interest_each_match(&account->core->interest, &account->record->interest, subject,
                               see_pattern, &found);
    }
    return found;
}

/* Invariant 4. Each server of a cluster has its own routes, so the marker of a peer says nothing about them. */
static bool may_reach_unknown(struct rb_account *account, struct rb_slice subject)
{
    return atomic_load(&account->record->unmarked_link_shards) > 0 ||
           (rb_account_wanted_beyond(account, subject) && has_marker(account, RB_EXEMPT_UNKNOWN));
}

/* Invariant 6. */
static bool may_be_answered_unseen(struct rb_account *account, struct rb_slice subject)
{
    const struct rb_interest_key hub = { .subject = rb_exempt_marker_subject(RB_EXEMPT_HUB),
                                         .kind = RB_OF_CLUSTER };
    return rb_account_weights(account, &hub, 0).dests.peers != 0 ||
           (rb_account_wanted_beyond(account, subject) &&
            (has_marker(account, RB_EXEMPT_HIDDEN) || has_marker(account, RB_EXEMPT_HUB)));
}

/* A mapping with weights draws anew for the delivery. Each target is still as likely here as there, so
 * on average the messages that count are as many as those that others get. Empty: dropped, or too long. */
static struct rb_slice mapped_subject(const struct rb_account *account, struct rb_slice subject,
                                      uint8_t out[EXEMPT_SUBJECT_MAX])
{
    size_t len = 0;
    return account->mappings == NULL ||
                   rb_mappings_apply(account->mappings, subject, rb_env_random(account->core->env),
                                     out, EXEMPT_SUBJECT_MAX, &len) == RB_MAPPED_NONE
               ? subject
               : rb_slice_of(out, len);
}

static struct rb_slice exported_subject(const struct rb_service_import *import,
                                        struct rb_slice subject, uint8_t out[EXEMPT_SUBJECT_MAX])
{
    return import->fixed          ? import->policy->subject
           : import->into == NULL ? subject
                                  : rb_slice_of(out, rb_transform_apply(import->into, subject, 0,
                                                                        out, EXEMPT_SUBJECT_MAX));
}

static bool has_remote_or_group(const struct rb_match *match)
{
    return match != NULL && (match->group_count > 0 || rb_dests_any(match->remote));
}

/* Invariant 5, for what is not in this cluster. */
static bool others_beyond_get(const struct rb_exempt_sender *sender, struct rb_slice reply)
{
    struct rb_account *const account = sender->account;
    struct rb_match_hint hint = { 0 };
    const struct rb_match *const gateways = rb_account_match_gateways(account, reply, &hint);
    if (has_remote_or_group(gateways) || rb_replies_find(account, reply).len > 0) {
        return true;
    }
    const struct rb_match *const leafs = rb_leaf_interest_match(account, reply);
    for (uint32_t i = 0; leafs != NULL && i < leafs->plain_count; i++) {
        if (sender->leaf == NULL ||
            !rb_slice_equal(rb_leaf_seen(account, leafs->plain[i], false).origin,
                            rb_leaf_origin_name(sender->leaf->origin))) {
            return true;
        }
    }
    return has_remote_or_group(leafs);
}

/* Invariant 5. */
static bool others_get_answer(const struct rb_exempt_sender *sender, struct rb_slice reply)
{
    if (reply.len == 0) {
        return false;
    }
    /* No inbox begins with '$', and a link between domains hides the interest in "$KV.>" and "$OBJ.>". */
    if (reply.ptr[0] == '$' || rb_reply_is_mapped(reply) || !rb_subject_valid_literal(reply)) {
        return true;
    }
    const struct rb_match *const match = rb_account_match(sender->account, reply, NULL);
    for (uint32_t i = 0; match != NULL && i < match->plain_count; i++) {
        const struct rb_sub *const sub = RB_CONTAINER(match->plain[i], const struct rb_sub, ref);
        if ((sub->flags & (RB_SUB_INTERNAL | RB_SUB_SHADOW)) != 0 || sub->conn != sender->conn) {
            return true;
        }
    }
    return has_remote_or_group(match) || others_beyond_get(sender, reply);
}

/* Invariants 1 to 4, and 6. Sets msg->subject to the last on its way, which may lie in `texts`. */
static enum rb_exemption follow(struct rb_account *account, struct rb_published *msg,
                                uint8_t texts[EXEMPT_ACCOUNTS_MAX][2][EXEMPT_SUBJECT_MAX])
{
    enum rb_exemption best = RB_IS_FREE;
    for (uint32_t i = 0; i < EXEMPT_ACCOUNTS_MAX && account != NULL; i++) {
        const struct rb_slice subject = mapped_subject(account, msg->subject, texts[i][0]);
        if (subject.len == 0 || subject.len > EXEMPT_SUBJECT_MAX ||
            !rb_subject_valid_literal(subject)) {
            return RB_COUNTS;
        }
        const struct receivers found = find_receivers(account, subject);
        if (found.has_others) {
            return RB_COUNTS;
        }
        if (may_reach_unknown(account, subject) ||
            (msg->reply.len > 0 && may_be_answered_unseen(account, subject))) {
            best = RB_IS_FREE_IF_EARNED;
        }
        if (found.import == NULL) {
            msg->subject = subject;
            return rb_exempt_has_form(msg) ? best : RB_COUNTS;
        }
        msg->subject = exported_subject(found.import, subject, texts[i][1]);
        account = rb_account_get(account->core, found.import->to);
    }
    return RB_COUNTS;
}

enum rb_exemption rb_exemption_of(const struct rb_exempt_sender *sender, struct rb_published msg,
                                  uint64_t *ret_consumer)
{
    struct rb_account *const account = sender->account;
    if (msg.payload.len > RB_EXEMPT_BYTES_MAX ||
        (!rb_slice_starts(msg.subject, RB_S("$JS.")) && account->mappings == NULL &&
         account->imports.service_count == 0)) {
        return RB_COUNTS;
    }
    uint8_t texts[EXEMPT_ACCOUNTS_MAX][2][EXEMPT_SUBJECT_MAX];
    const enum rb_exemption exemption = follow(account, &msg, texts);
    if (exemption == RB_COUNTS ||
        (exemption == RB_IS_FREE && !others_get_answer(sender, msg.reply))) {
        return exemption;
    }
    *ret_consumer = rb_exempt_consumer_of(msg.subject);
    return rb_exempt_is_minimal(&msg) ? RB_IS_FREE_IF_EARNED : RB_COUNTS;
}
