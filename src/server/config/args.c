/* args.c - the command line, by the rules of Go's flag package.
 *
 * 1. One dash or two; "-x v" or "-x=v"; a boolean takes its value only with "="; parsing stops at
 *    the first word that is no flag, or after "--".
 * 2. Every flag of nats-server is known. The log names one that has no effect.
 */
#include "server/config/config.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ringbus/check.h"
#include "json/syntax.h"
#include "server/config/args_inside.h"
#include "server/config/suggest.h"

enum flag_kind {
    KIND_BOOL,
    KIND_INT,
    KIND_TEXT,
    KIND_OPTIONAL /* a text, unless a flag follows */
};

struct spelling {
    const char *name;
    enum rb_flag flag;
    enum flag_kind kind;
};

static const struct spelling spellings[] = {
    { "h", FLAG_HELP, KIND_BOOL },
    { "help", FLAG_HELP, KIND_BOOL },
    { "v", FLAG_VERSION, KIND_BOOL },
    { "version", FLAG_VERSION, KIND_BOOL },
    { "t", FLAG_CHECK, KIND_BOOL },
    { "test_reload", FLAG_CHECK_RELOAD, KIND_TEXT },
    { "c", FLAG_CONFIG, KIND_TEXT },
    { "config", FLAG_CONFIG, KIND_TEXT },
    { "a", FLAG_HOST, KIND_TEXT },
    { "addr", FLAG_HOST, KIND_TEXT },
    { "net", FLAG_HOST, KIND_TEXT },
    { "p", FLAG_PORT, KIND_INT },
    { "port", FLAG_PORT, KIND_INT },
    { "n", FLAG_NAME, KIND_TEXT },
    { "name", FLAG_NAME, KIND_TEXT },
    { "server_name", FLAG_NAME, KIND_TEXT },
    { "client_advertise", FLAG_ADVERTISE, KIND_TEXT },
    { "P", FLAG_PID, KIND_TEXT },
    { "pid", FLAG_PID, KIND_TEXT },
    { "l", FLAG_LOG, KIND_TEXT },
    { "log", FLAG_LOG, KIND_TEXT },
    { "D", FLAG_DEBUG, KIND_BOOL },
    { "debug", FLAG_DEBUG, KIND_BOOL },
    { "V", FLAG_TRACE, KIND_BOOL },
    { "trace", FLAG_TRACE, KIND_BOOL },
    { "VV", FLAG_TRACE_VERBOSE, KIND_BOOL },
    { "DV", FLAG_DEBUG_TRACE, KIND_BOOL },
    { "DVV", FLAG_DEBUG_TRACE_VERBOSE, KIND_BOOL },
    { "T", FLAG_LOGTIME, KIND_BOOL },
    { "logtime", FLAG_LOGTIME, KIND_BOOL },
    { "logtime_utc", FLAG_LOGTIME_UTC, KIND_BOOL },
    { "max_traced_msg_len", FLAG_MAX_TRACED, KIND_INT },
    { "user", FLAG_USER, KIND_TEXT },
    { "pass", FLAG_PASS, KIND_TEXT },
    { "auth", FLAG_AUTH, KIND_TEXT },
    { "shards", FLAG_SHARDS, KIND_INT },
    { "m", FLAG_HTTP_PORT, KIND_INT },
    { "http_port", FLAG_HTTP_PORT, KIND_INT },
    { "ms", FLAG_HTTPS_PORT, KIND_INT },
    { "https_port", FLAG_HTTPS_PORT, KIND_INT },
    { "ports_file_dir", FLAG_PORTS_DIR, KIND_TEXT },
    { "log_size_limit", FLAG_LOG_SIZE, KIND_INT },
    { "s", FLAG_SYSLOG, KIND_BOOL },
    { "syslog", FLAG_SYSLOG, KIND_BOOL },
    { "r", FLAG_REMOTE_SYSLOG, KIND_TEXT },
    { "remote_syslog", FLAG_REMOTE_SYSLOG, KIND_TEXT },
    { "tls", FLAG_TLS, KIND_BOOL },
    { "tlsverify", FLAG_TLS_VERIFY, KIND_BOOL },
    { "tlscert", FLAG_TLS_CERT, KIND_TEXT },
    { "tlskey", FLAG_TLS_KEY, KIND_TEXT },
    { "tlscacert", FLAG_TLS_CA, KIND_TEXT },
    { "help_tls", FLAG_HELP_TLS, KIND_BOOL },
    { "routes", FLAG_ROUTES, KIND_TEXT },
    { "cluster", FLAG_CLUSTER, KIND_TEXT },
    { "cluster_listen", FLAG_CLUSTER, KIND_TEXT },
    { "cluster_name", FLAG_CLUSTER_NAME, KIND_TEXT },
    { "cluster_advertise", FLAG_CLUSTER_ADVERTISE, KIND_TEXT },
    { "no_advertise", FLAG_NO_ADVERTISE, KIND_BOOL },
    { "connect_retries", FLAG_CONNECT_RETRIES, KIND_INT },
    { "js", FLAG_JETSTREAM, KIND_BOOL },
    { "jetstream", FLAG_JETSTREAM, KIND_BOOL },
    { "sd", FLAG_STORE_DIR, KIND_TEXT },
    { "store_dir", FLAG_STORE_DIR, KIND_TEXT },
    { "take-over", FLAG_TAKE_OVER, KIND_TEXT },
    { "take_over", FLAG_TAKE_OVER, KIND_TEXT },
    { "copy-ahead", FLAG_COPY_AHEAD, KIND_BOOL },
    { "copy_ahead", FLAG_COPY_AHEAD, KIND_BOOL },
    { "check-store", FLAG_CHECK_STORE, KIND_TEXT },
    { "check_store", FLAG_CHECK_STORE, KIND_TEXT },
    { "export-store", FLAG_EXPORT_STORE, KIND_TEXT },
    { "export_store", FLAG_EXPORT_STORE, KIND_TEXT },
    { "bucket", FLAG_BUCKET, KIND_TEXT },
    { "profile", FLAG_PROFILE, KIND_INT },
    { "sl", FLAG_SIGNAL, KIND_TEXT },
    { "signal", FLAG_SIGNAL, KIND_TEXT },
    { "diagnose", FLAG_DIAGNOSE, KIND_OPTIONAL },
    { "json", FLAG_JSON, KIND_BOOL },
};

static const char usage_text[] =
    "Server Options:\n"
    "    -a, --addr, --net <host>         Address to listen on (default: 0.0.0.0)\n"
    "    -p, --port <port>                Port for clients, -1 for any free one (default: 4222)\n"
    "    -n, --name, --server_name <name> Name of the server (default: its id)\n"
    "        --client_advertise <host:port>  Address that clients are told instead of the real "
    "one\n"
    "        --shards <count>             Threads that serve clients, 1 to 64 (default: one per "
    "core)\n"
    "    -P, --pid <file>                 Write the process id to a file\n"
    "    -c, --config <file>              Configuration file\n"
    "    -t                               Check the configuration file and exit\n"
    "        --test_reload <file>         With -t: can a server that runs with the one reload this "
    "one?\n"
    "                                     Exit code 3: it must be restarted\n"
    "    -m, --http_port <port>           Port of the monitor, on the loopback addresses only.\n"
    "                                     The dashboard is http://127.0.0.1:<port>/dashboard\n"
    "    -ms, --https_port <port>         The same with TLS\n"
    "        --ports_file_dir <dir>       Write the ports in use to a file in this directory\n"
    "    -sl, --signal <cmd>[=<target>]   Send stop, quit, term, reopen, ldm or reload to a "
    "running\n"
    "                                     server: a pid, a pid file, or the first digits of a pid\n"
    "                                     and *; without a target the only one that runs\n"
    "        --diagnose [<file>]          Print the findings of the servers that run here, with "
    "their\n"
    "                                     remedies; -n, -p, -m, -c or -P selects one. With a "
    "file,\n"
    "                                     also write a bug report. Exit code 1: there are "
    "findings;\n"
    "                                     2: it could not ask or write\n"
    "        --json                       With --diagnose: print the findings as JSON\n"
    "\n"
    "Logging Options:\n"
    "    -l, --log <file>                 Log to a file (default: standard error)\n"
    "        --log_size_limit <bytes>     Start a new log file when this size is passed\n"
    "    -s, --syslog                     Log to syslog\n"
    "    -r, --remote_syslog <url>        Log to a syslog server (udp://host:514)\n"
    "    -T, --logtime                    Time in log lines (default: true; off with -T=false)\n"
    "        --logtime_utc                Time in UTC instead of local time\n"
    "    -D, --debug                      Debug output\n"
    "    -V, --trace                      Trace the protocol\n"
    "    -VV                              The same, with the system account's traffic\n"
    "    -DV                              Debug output and trace\n"
    "    -DVV                             Debug output and trace with the system account's\n"
    "        --max_traced_msg_len <len>   Cut payloads in the trace (default: whole)\n"
    "\n"
    "Authorization Options:\n"
    "        --user <user>                User that clients must give\n"
    "        --pass <password>            Password that clients must give\n"
    "        --auth <token>               Token that clients must give\n"
    "\n"
    "TLS Options:\n"
    "        --tls                        TLS for clients, with the next flags\n"
    "        --tlscert <file>             The server's certificate\n"
    "        --tlskey <file>              Its private key\n"
    "        --tlsverify                  Clients must show a certificate (=optional: may)\n"
    "        --tlscacert <file>           Authorities that clients' certificates must come from\n"
    "        --help_tls                   What TLS needs\n"
    "\n"
    "JetStream Options:\n"
    "    -js, --jetstream                 Streams and consumers\n"
    "    -sd, --store_dir <dir>           Where they are kept (default: $STATE_DIRECTORY, else\n"
    "                                     ~/.local/state/ringbus)\n"
    "        --take-over <dir>            Add the streams in this store_dir of a nats-server\n"
    "        --copy-ahead                 Copy the store of a running nats-server, and exit;\n"
    "                                     the next start reads only what is new\n"
    "        --check-store <dir>          Verify a stopped store, and exit; exit code 1: damage.\n"
    "                                     For a store of nats-server: report what a take-over\n"
    "                                     would find; exit code 2: some is lost\n"
    "        --export-store <dir> <out>   Write a backup of each stream of a stopped store, and\n"
    "                                     exit. Both need -c for an encrypted store.\n"
    "                                     The <dir> bucket: is the object storage of -c\n"
    "        --bucket list                List the streams in the object storage of -c, and exit\n"
    "        --bucket verify [<history>]  Read all of them, or one; exit code 1: damage\n"
    "        --bucket remove <history>    Remove one that no server owns, or an earlier manifest\n"
    "\n"
    "Cluster Options:\n"
    "        --cluster, --cluster_listen <url>  Address for other servers, and what they must "
    "say:\n"
    "                                     nats://user:password@host:port\n"
    "        --routes <url,url>           Servers to connect to\n"
    "        --cluster_name <name>        Name of the cluster, the same on all of its servers\n"
    "        --cluster_advertise <host:port>  Address that other servers are told\n"
    "        --no_advertise               Do not tell clients of other servers\n"
    "        --connect_retries <number>   How often to try servers that others told of\n"
    "\n"
    "Common Options:\n"
    "    -h, --help                       Show this text\n"
    "    -v, --version                    Show the version\n"
    "\n"
    "nats-server's --profile has no effect, since it serves the profiler of Go.\n";

static const char tls_text[] =
    "TLS for clients is switched on by the tls block of the configuration file, for example\n"
    "\n"
    "    tls {\n"
    "        cert_file: \"server-cert.pem\"\n"
    "        key_file:  \"server-key.pem\"\n"
    "        ca_file:   \"ca.pem\"    # whose client certificates are accepted\n"
    "        verify:    true        # clients must show one; optional: they may\n"
    "        timeout:   2           # seconds for a handshake\n"
    "        ocsp_peer: true        # ask whether a client's certificate is revoked\n"
    "    }\n"
    "\n"
    "or by --tls with --tlscert and --tlskey, and --tlsverify with --tlscacert. All files are "
    "PEM.\n";

static void write_usage(const struct rb_args *args, char *out, size_t cap)
{
    snprintf(out, cap, "\nUsage: %s [options]\n\n%s", args->program, usage_text);
}

/* ------------------------------------------------------------------ outcomes */

enum rb_args_action rb_args_fail(struct rb_args *args, const char *format, ...)
{
    char what[RB_CONFIG_ERROR_MAX + 64];
    va_list list;
    va_start(list, format);
    vsnprintf(what, sizeof(what), format, list);
    va_end(list);
    snprintf(args->output, args->output_cap, "%s: %s\n", args->program, what);
    return RB_ARGS_EXIT_FAIL;
}

/** Prints as Go: the error on stderr, the usage on stdout. */
__attribute__((format(printf, 2, 3))) static bool bad_flag(struct rb_args *args, const char *format,
                                                           ...)
{
    char what[512];
    va_list list;
    va_start(list, format);
    vsnprintf(what, sizeof(what), format, list);
    va_end(list);
    size_t len = (size_t)snprintf(args->output, args->output_cap, "%s\n", what);
    rb_assert(len + 1 < args->output_cap);
    write_usage(args, args->output + len + 1, args->output_cap - len - 1);
    return false;
}

/* ------------------------------------------------------------------ flags */

static const struct spelling *find_spelling(const char *name, size_t len)
{
    for (size_t i = 0; i < sizeof(spellings) / sizeof(spellings[0]); i++) {
        if (strlen(spellings[i].name) == len && memcmp(spellings[i].name, name, len) == 0) {
            return &spellings[i];
        }
    }
    return NULL;
}

static bool unknown_flag(struct rb_args *args, struct rb_slice name)
{
    struct rb_suggestion suggestion = { .given = name };
    char hint[RB_SUGGESTION_TEXT_MAX];
    for (size_t i = 0; i < sizeof(spellings) / sizeof(spellings[0]); i++) {
        rb_suggestion_offer(&suggestion, spellings[i].name);
    }
    return bad_flag(args, "flag provided but not defined: -%.*s%s",
                    (int)(name.len < 128 ? name.len : 128), (const char *)name.ptr,
                    rb_suggestion_text(&suggestion, "--", hint));
}

/**
 * Reads an integer of base 10, or of the base that its prefix 0x, 0o, 0b or 0 gives. Returns NULL,
 * or the error.
 */
static const char *parse_int(const char *text, int64_t *ret_value)
{
    const char *digits = text + (*text == '-' || *text == '+');
    int base = 10;
    if (digits[0] == '0' && digits[1] != 0) {
        char mark = (char)(digits[1] | 0x20);
        base = mark == 'x' ? 16 : mark == 'b' ? 2 : 8;
        digits += mark == 'x' || mark == 'b' || mark == 'o' ? 2 : 1;
    }
    const char *allowed = base == 16 ? "0123456789abcdefABCDEF" : "0123456789";
    char *end = NULL;
    errno = 0;
    unsigned long long value = strtoull(digits, &end, base);
    if (*digits == 0 || strspn(digits, allowed) != strlen(digits) || *end != 0) {
        return "parse error";
    }
    bool negative = *text == '-';
    if (errno == ERANGE || value > (negative ? 1ull << 63 : (unsigned long long)INT64_MAX)) {
        return "value out of range";
    }
    *ret_value = negative ? (int64_t)(0 - value) : (int64_t)value;
    return NULL;
}

/** Stores one flag and its value (NULL for a boolean without one). */
static bool take_flag(struct rb_args *args, const struct spelling *spelling, const char *value)
{
    struct rb_flag_given given = { .present = true, .truth = true, .text = value };
    if (spelling->flag == FLAG_TLS_VERIFY && rb_args_is_optional(&given)) {
        given.truth = false;
        args->given[FLAG_TLS_VERIFY] = given;
        return true;
    }
    if (spelling->kind == KIND_BOOL && value != NULL && !rb_go_bool(value, &given.truth)) {
        if (spelling->flag == FLAG_TLS_VERIFY) {
            return bad_flag(args,
                            "invalid boolean value \"%.128s\" for -%s: expected true, false, or "
                            "optional: strconv.ParseBool: parsing \"%.128s\": invalid syntax",
                            value, spelling->name, value);
        }
        return bad_flag(args, "invalid boolean value \"%.128s\" for -%s: parse error", value,
                        spelling->name);
    }
    if (spelling->kind == KIND_INT) {
        const char *problem = parse_int(value, &given.number);
        if (problem != NULL) {
            return bad_flag(args, "invalid value \"%.128s\" for flag -%s: %s", value,
                            spelling->name, problem);
        }
    }
    args->given[spelling->flag] = given;
    return true;
}

/** Invariant 1. */
static bool parse_flags(struct rb_args *args, int argc, char *const *argv)
{
    int at = 1;
    for (; at < argc; at++) {
        const char *arg = argv[at];
        if (arg[0] != '-' || arg[1] == 0) {
            break;
        }
        const char *name = arg + 1 + (arg[1] == '-');
        if (*name == 0) { /* "--" */
            at++;
            break;
        }
        if (*name == '-' || *name == '=') {
            return bad_flag(args, "bad flag syntax: %.128s", arg);
        }
        size_t len = strcspn(name, "=");
        const char *value = name[len] == '=' ? name + len + 1 : NULL;
        const struct spelling *spelling = find_spelling(name, len);
        if (spelling == NULL) {
            return unknown_flag(args, rb_slice_of(name, len));
        }
        if (spelling->kind == KIND_OPTIONAL && value == NULL) {
            value = at + 1 < argc && argv[at + 1][0] != '-' ? argv[++at] : "";
        }
        if (spelling->kind != KIND_BOOL && value == NULL) {
            if (at + 1 == argc) {
                return bad_flag(args, "flag needs an argument: -%s", spelling->name);
            }
            value = argv[++at];
        }
        if (!take_flag(args, spelling, value)) {
            return false;
        }
        if ((spelling->flag == FLAG_EXPORT_STORE || spelling->flag == FLAG_BUCKET) &&
            at + 1 < argc && argv[at + 1][0] != '-') {
            args->second = argv[++at];
        }
    }
    args->word = at < argc ? argv[at] : NULL;
    return true;
}

/* ------------------------------------------------------------------ the whole command line */

static enum rb_args_action show_version(struct rb_args *args)
{
    if (strcmp(args->program, "nats-server") == 0) {
        snprintf(args->output, args->output_cap,
                 "nats-server: v" RB_NATS_VERSION "\nringbus: v" RB_VERSION "\n");
    } else {
        snprintf(args->output, args->output_cap,
                 "ringbus: v" RB_VERSION " (compatible with nats-server v" RB_NATS_VERSION ")\n");
    }
    return RB_ARGS_EXIT_OK;
}

static const char *text_given(const struct rb_args *args, enum rb_flag flag)
{
    return args->given[flag].present ? args->given[flag].text : "";
}

/* It reads no file: the one of -c may be broken, or closed to this user. */
static enum rb_args_action select_diagnosed(struct rb_args *args, struct rb_config *config)
{
    const enum rb_flag monitor =
        args->given[FLAG_HTTPS_PORT].present ? FLAG_HTTPS_PORT : FLAG_HTTP_PORT;
    const int64_t port = args->given[FLAG_PORT].number, http_port = args->given[monitor].number;
    /* A port out of range selects no server. */
    config->port = port >= 0 && port <= UINT16_MAX ? (int32_t)port : -2;
    config->http_port = http_port >= 0 && http_port <= UINT16_MAX ? (int32_t)http_port : -2;
    snprintf(config->server_name, sizeof(config->server_name), "%s", text_given(args, FLAG_NAME));
    snprintf(config->config_file, sizeof(config->config_file), "%s", text_given(args, FLAG_CONFIG));
    snprintf(config->pid_file, sizeof(config->pid_file), "%s", text_given(args, FLAG_PID));
    snprintf(args->output, args->output_cap, "%s", text_given(args, FLAG_DIAGNOSE));
    return rb_args_is_set(args, FLAG_JSON) ? RB_ARGS_DIAGNOSE_JSON : RB_ARGS_DIAGNOSE;
}

enum rb_args_action rb_args_parse(struct rb_config *config, int argc, char *const *argv,
                                  char *output, size_t output_cap)
{
    rb_assert(output_cap >= RB_ARGS_OUTPUT_MIN);
    const char *slash = argc > 0 ? strrchr(argv[0], '/') : NULL;
    const char *base = slash != NULL ? slash + 1 : argc > 0 ? argv[0] : "";
    struct rb_args args = { .program = strcmp(base, "nats-server") == 0 ? "nats-server" : "ringbus",
                            .output = output,
                            .output_cap = output_cap };
    output[0] = 0;
    if (!parse_flags(&args, argc, argv)) {
        return RB_ARGS_BAD_FLAG;
    }
    const char *word = args.word != NULL ? args.word : "";
    if (rb_args_is_set(&args, FLAG_VERSION) || strcmp(word, "version") == 0) {
        return show_version(&args);
    }
    if (rb_args_is_set(&args, FLAG_HELP) || strcmp(word, "help") == 0) {
        write_usage(&args, output, output_cap);
        return RB_ARGS_EXIT_OK;
    }
    if (rb_args_is_set(&args, FLAG_HELP_TLS)) {
        snprintf(output, output_cap, "%s", tls_text);
        return RB_ARGS_EXIT_OK;
    }
    if (args.word != NULL) {
        return rb_args_fail(&args, "unrecognized command: \"%.128s\"", word);
    }
    if (args.given[FLAG_JSON].present && !args.given[FLAG_DIAGNOSE].present) {
        return rb_args_fail(&args, "--json needs --diagnose");
    }
    const struct rb_flag_given *signal = &args.given[FLAG_SIGNAL];
    if (signal->present && signal->text[0] != 0) { /* before the file is read */
        snprintf(output, output_cap, "%s", signal->text);
        return RB_ARGS_SIGNAL;
    }
    return args.given[FLAG_DIAGNOSE].present ? select_diagnosed(&args, config)
                                             : rb_args_configure(&args, config);
}
