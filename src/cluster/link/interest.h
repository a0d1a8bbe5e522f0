/* interest.h - admits the interest of a link's peer against the memory budget.
 *
 * 1. While memory is short, a link's interest may grow by a part of what is left. So the link that
 *    uses memory up stops before JetStream does, and inboxes still come and go on the others.
 * 2. A route or gateway cannot refuse interest. ">" stands in for the plain interest that is not
 *    kept: the peer gets all messages of the account, and matches them itself.
 * 3. Nothing can stand in for a queue group, so those get a larger part.
 * 4. Such a link ends when memory is free again (link.c), and the next one brings the exact interest.
 * 5. Without memory even for ">" it ends at once, or its peer would miss messages until then.
 */
#pragma once

#include "cluster/link/link.h"

/** Counts a subscription that the link does not have yet. False: it is refused. */
bool rb_link_admit_interest(struct rb_link *link, struct rb_slice subject, struct rb_slice queue);
/** Counts the end of a subscription. */
void rb_link_release_interest(struct rb_link *link, struct rb_slice subject, struct rb_slice queue);
/**
 * Sets a weight of a route's or gateway's peer. `may_widen`: permissions hold if ">" stands in.
 * False: the key stays as it was.
 */
bool rb_link_set_interest(struct rb_link *link, struct rb_account *account,
                          const struct rb_interest_key *key, uint32_t dest, uint32_t weight,
                          bool may_widen);
