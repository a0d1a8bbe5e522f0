/* differences.h - what `ringbus -t` says of the differences from nats-server that concern a configuration. */
#pragma once

#include "server/config/config.h"

/** Writes a line for each difference, as far as they fit with a NUL. Returns their bytes. */
size_t rb_config_differences(const struct rb_config *config, char *out, size_t cap);
