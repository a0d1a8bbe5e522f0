/* domain.h - the mappings that JetStream domains add to those of an account.
 *
 *   own domain D            $JS.D.API.$KV.>  ->  $KV.>          default_js_domain D: the reverse
 *                           $JS.D.API.$OBJ.> ->  $OBJ.>
 *                           $JS.D.API.>      ->  $JS.API.>
 *
 * Leaf nodes are not told of their sources. JetStream subscribes under its domain instead
 * (js/api/api.c), so that queue groups choose one replica for a direct get.
 */
#pragma once

#include "core/account/account.h"

/** True for default_js_domain { account: "" }, with which JetStream's subjects cross leaf node links. */
bool rb_domain_is_open(const struct rb_account *account);
/** Returns the number of such mappings; `account` has a policy. */
uint32_t rb_domain_mapping_count(const struct rb_account *account);
/** Adds them. RB_ERR_MEMORY. */
[[nodiscard]] enum rb_err rb_domain_add_mappings(const struct rb_account *account,
                                                 struct rb_mappings *mappings);
