/* exempt.h - finds the messages that rate limits do not count: acks, pulls and answers to flow control.
 *
 * Anybody may subscribe to their subjects, and mappings and imports may rename them. So a message is
 * exempt only if it is small, has the body of its kind, and if nobody but JetStream gets it in each account
 * on its way:
 *
 * 1. Each interest that matches has the form of JetStream's own, or is a service import.
 * 2. Interest does not say who has subscribed. So while a shard has a lookalike, which is another
 *    subscription of such a form, it also subscribes to the marker subject of that kind. That interest
 *    reaches all shards and servers ahead of the lookalike's, and no message of the kind is exempt there.
 * 3. A link passes the interest in a marker whatever its permissions are. No route carries a message to one.
 * 4. Some interest of that form has unknown receivers: that of a server without markers, of a route with
 *    permissions, and of a service import or mapping as leaf nodes see it. The marker of RB_EXEMPT_UNKNOWN
 *    stands for it. A message that may go there is exempt only if it is minimal (exempt_form.h), and as far
 *    as deliveries have earned it (conn/ack_quota.h).
 * 5. JetStream answers on any reply subject. So the same holds if somebody but the sender gets that answer.
 * 6. It also holds for each message with a reply subject whose answer may reach interest that this server is
 *    not told of. A leaf node connection that may hide interest holds the marker of RB_EXEMPT_HIDDEN. A spoke
 *    tells its peers nothing of its hub's interest, so in a cluster it holds that of RB_EXEMPT_HUB instead.
 */
#pragma once

#include "core/account/exempt_form.h"

#define RB_EXEMPT_BYTES_MAX 512 /* of headers and payload */

enum rb_exemption { RB_COUNTS, RB_IS_FREE_IF_EARNED, RB_IS_FREE };

struct rb_exempt_sender {
    struct rb_account *account;
    const struct rb_conn *conn;
    const struct rb_leaf_end *leaf; /* NULL: it is a client */
};

/** Returns the kind of marker that `sub` needs; RB_EXEMPT_NONE: it needs none. */
enum rb_exempt_kind rb_exempt_marker_for(const struct rb_core *core, struct rb_slice subject,
                                         const struct rb_sub *sub);
struct rb_slice rb_exempt_marker_subject(enum rb_exempt_kind kind);
/** Invariant 3. `protocol`: of the server at the other end of the link. */
bool rb_exempt_passes_permissions(struct rb_slice subject, uint32_t protocol);
/** True for the markers of invariant 6 towards a server without markers, for which invariant 4 holds anyway. */
bool rb_exempt_is_withheld(struct rb_slice subject, uint32_t protocol);
/** Sets *ret_consumer with RB_IS_FREE_IF_EARNED. Ends the validity of earlier matches. */
enum rb_exemption rb_exemption_of(const struct rb_exempt_sender *sender, struct rb_published msg,
                                  uint64_t *ret_consumer);

/* subscribe.c */

/** The account subscribes to the marker while it is held. RB_ERR_MEMORY. */
RB_MUST_CHECK enum rb_err rb_account_hold_marker(struct rb_account *account,
                                                 enum rb_exempt_kind kind);
void rb_account_release_marker(struct rb_account *account, enum rb_exempt_kind kind);
/**
 * Invariant 4, for a route or gateway that core->unmarked_link_count counts. The account keeps the
 * marker until that count is 0, and rb_accounts_sweep() has run. RB_ERR_MEMORY.
 */
RB_MUST_CHECK enum rb_err rb_account_mark_unknown(struct rb_account *account);
void rb_account_unmark_unknown(struct rb_account *account);
