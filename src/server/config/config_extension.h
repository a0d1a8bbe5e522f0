/* config_extension.h - whether a configuration lets JetStream extend over leaf node links
 * (docs/leafnodes.md). */
#pragma once

#include "server/config/config.h"

/** True if the server may be part of an extended JetStream, also without a JetStream of its own. */
bool rb_config_accepts_extension(const struct rb_config *config);
/** True if it dials a hub with its system account, and lets consensus pass. */
bool rb_config_dials_with_system_account(const struct rb_config *config);
/** True if both hold. */
bool rb_config_may_be_edge(const struct rb_config *config);
/** The same, unless it has the hint no_extend. */
bool rb_config_offers_extension(const struct rb_config *config);
/**
 * Makes a single server that is to extend its hub's JetStream a cluster without routes, under its own
 * name. Call before the cluster is settled. False: no memory.
 */
bool rb_config_settle_extension(struct rb_config *config);
