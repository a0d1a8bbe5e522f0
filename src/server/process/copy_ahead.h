/* copy_ahead.h - ringbus --copy-ahead (docs/internals/takeover.md). For main.c only. */
#pragma once

#include "server/node/node.h"

/** Copies the store that a start with `config` would take over, and prints its progress. False: `error` says why not. */
[[nodiscard]] bool rb_copy_ahead(const struct rb_config *config, char error[RB_NODE_ERROR_MAX]);
