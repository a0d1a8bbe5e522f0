/* args_inside.h - the flags of a command line, shared by args.c (reads them) and args_lay.c (lays
 * them over a configuration). */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "server/config/config.h"

enum rb_flag {
    FLAG_HELP,
    FLAG_VERSION,
    FLAG_CHECK,
    FLAG_CHECK_RELOAD,
    FLAG_CONFIG,
    FLAG_HOST,
    FLAG_PORT,
    FLAG_NAME,
    FLAG_ADVERTISE,
    FLAG_PID,
    FLAG_LOG,
    FLAG_DEBUG,
    FLAG_TRACE,
    FLAG_TRACE_VERBOSE,
    FLAG_DEBUG_TRACE,
    FLAG_DEBUG_TRACE_VERBOSE,
    FLAG_LOGTIME,
    FLAG_LOGTIME_UTC,
    FLAG_MAX_TRACED,
    FLAG_USER,
    FLAG_PASS,
    FLAG_AUTH,
    FLAG_SHARDS,
    FLAG_HTTP_PORT,
    FLAG_HTTPS_PORT,
    FLAG_PORTS_DIR,
    FLAG_LOG_SIZE,
    FLAG_SYSLOG,
    FLAG_REMOTE_SYSLOG,
    FLAG_TLS,
    FLAG_TLS_VERIFY,
    FLAG_TLS_CERT,
    FLAG_TLS_KEY,
    FLAG_TLS_CA,
    FLAG_HELP_TLS,
    FLAG_SIGNAL,
    FLAG_DIAGNOSE,
    FLAG_JSON,
    FLAG_JETSTREAM,
    FLAG_STORE_DIR,
    FLAG_TAKE_OVER,
    FLAG_COPY_AHEAD,
    FLAG_CHECK_STORE,
    FLAG_EXPORT_STORE,
    FLAG_BUCKET,
    FLAG_CLUSTER,
    FLAG_ROUTES,
    FLAG_CLUSTER_NAME,
    FLAG_CLUSTER_ADVERTISE,
    FLAG_NO_ADVERTISE,
    FLAG_CONNECT_RETRIES,
    FLAG_PROFILE,
    FLAG_COUNT,
};

/** The value given for a flag; the last one counts. */
struct rb_flag_given {
    bool present, truth;
    int64_t number;
    const char *text;
};

/** The flags that a reload lays over the file again; texts in the policy's arena. */
struct rb_flags {
    struct rb_flag_given given[FLAG_COUNT];
};

struct rb_args {
    const char *program;
    struct rb_flag_given given[FLAG_COUNT];
    const char *word;   /* the first word that is no flag */
    const char *second; /* argument of --export-store or --bucket */
    char *output;
    size_t output_cap;
};

/** "-tlsverify=optional" */
static inline bool rb_args_is_optional(const struct rb_flag_given *given)
{
    return given->text != NULL && strcasecmp(given->text, "optional") == 0;
}

static inline bool rb_args_is_set(const struct rb_args *args, enum rb_flag flag)
{
    return args->given[flag].present && args->given[flag].truth;
}

/* args.c */
__attribute__((format(printf, 2, 3))) enum rb_args_action rb_args_fail(struct rb_args *args,
                                                                       const char *format, ...);

/* args_lay.c */
enum rb_args_action rb_args_configure(struct rb_args *args, struct rb_config *ret_config);
