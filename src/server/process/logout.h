/* logout.h - the target of the program's log lines: a file, a remote or the local syslog, or
 * standard error. */
#pragma once

#include <stddef.h>

#include "ringbus/errors.h"
#include "ringbus/log.h"
#include "server/config/config.h"

/**
 * Thread-safe: each line is written whole, in the order of arrival, also while the target changes.
 */
struct rb_logout;

/**
 * Opens the target that `config` names (precedence: log_file, remote_syslog, syslog, standard
 * error) and makes `log` write there: sets its levels and its sink. `log` and its copies may be
 * used until rb_logout_close. `tag`: the program's name, for syslog; copied.
 * Errors: RB_ERR_IO, RB_ERR_ADDRESS, RB_ERR_MEMORY; `error` has the reason, `log` is as rb_log_init
 * makes it.
 */
[[nodiscard]] enum rb_err rb_logout_open(const struct rb_config *config, const char *tag,
                                         struct rb_log *log, struct rb_logout **ret_logout,
                                         char *error, size_t error_cap);
/** Begins lines on standard error with their priority, for the journal. Before any thread logs. */
void rb_logout_use_journal(struct rb_logout *logout);
/** That beginning. Source: sd-daemon(3). */
const char *rb_logout_priority(enum rb_log_level level);
/** Changes target or form of lines after a reload. On failure all stays as before. */
[[nodiscard]] enum rb_err rb_logout_switch(struct rb_logout *logout, const struct rb_config *config,
                                           char *error, size_t error_cap);
/**
 * Reopens the file for SIGUSR1. RB_ERR_UNSUPPORTED: the log is not a file. RB_ERR_IO: the old file
 * stays in use.
 */
[[nodiscard]] enum rb_err rb_logout_reopen(struct rb_logout *logout, char *error, size_t error_cap);
/** The same; logs the result. */
void rb_logout_reopen_logged(struct rb_logout *logout, struct rb_log *log);
/** Closes the target; no thread may log any more. NULL is allowed. */
void rb_logout_close(struct rb_logout *logout);
