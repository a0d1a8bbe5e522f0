/* reload_socket.h - reloads that report their result, which SIGHUP cannot (docs/operations.md).
 *
 * A service listens on "ringbus-PID.reload" in its runtime directory. A connection is the request.
 * The answer is the error's text with its NUL, and empty for success. */
#pragma once

#include "server/config/config.h"

/* `directories` is the value of RUNTIME_DIRECTORY, of which the first counts, or NULL. */

/** Returns this process's listener, or -1. */
int rb_reload_socket_open(const char *directories);
/** -1 is allowed. */
void rb_reload_socket_close(const char *directories, int fd);
/** Waits for the answer of the server `pid`. False: it has no socket, and nothing was asked. */
bool rb_reload_socket_ask(const char *directories, long pid, char error[RB_CONFIG_ERROR_MAX]);
