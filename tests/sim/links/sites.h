/* sites.h - two to four sites. The first ones are a super-cluster, or one site alone; the nodes of
 * each later site are leaf nodes of an earlier one, with a link for each account.
 */
#pragma once

#include "cluster/world.h"

uint32_t site_of(const struct plan *plan, uint32_t node);
/** True if `site` is `top`, or hangs on it by one or more leaf node links. */
bool site_is_below(const struct plan *plan, uint32_t site, uint32_t top);
