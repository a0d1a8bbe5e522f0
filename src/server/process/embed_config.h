/* embed_config.h - turns the options of an embedding program into a configuration. */
#pragma once

#include "ringbus/ringbus.h"
#include "server/config/config.h"

/**
 * Reads the fields of the program's struct that both versions know. `given` NULL: defaults. Returns
 * NULL, or why the options cannot be used.
 */
const char *rb_embed_read(const struct rb_server_options *given,
                          struct rb_server_options *ret_options);
/** Copies the options with their texts. False: no memory; rb_embed_free is needed all the same. */
bool rb_embed_copy(struct rb_server_options *copy, const struct rb_server_options *options);
void rb_embed_free(struct rb_server_options *copy);
/** Returns the options that the environment switches on. */
struct rb_log_opts rb_embed_switches(void);
/**
 * Loads `text` with the options over it: a configuration that is sealed and checked. To be given
 * back also after a failure.
 */
[[nodiscard]] enum rb_err rb_embed_load(const struct rb_server_options *options, const char *text,
                                        struct rb_config *config, char error[RB_CONFIG_ERROR_MAX]);
