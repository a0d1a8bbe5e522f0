/* main.c - the ringbus program: arguments, environment, log, signals, exit code. */
#include <errno.h>
#include <inttypes.h>
#include <malloc.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "server/diagnose/diagnose.h"
#include "server/process/copy_ahead.h"
#include "server/process/logout.h"
#include "server/jetstream/jetstream.h"
#include "server/process/reload_socket.h"
#include "server/process/sdnotify.h"
#include "server/process/signals.h"
#include "server/process/signal_target.h"
#include "server/process/start.h"
#include "server/process/switches.h"
#include "server/process/watchdog.h"

#define OUTPUT_MAX 16384
#define LARGE_BLOCK_BYTES (96 << 10) /* pages of an index are smaller, chunks of objects larger */
#define TRIM_BYTES (512 << 10)

struct program {
    const char *name;
    struct rb_config config;
    struct rb_log log;
    struct rb_logout *logout;
    struct rb_signals signals;
    struct rb_log_opts switches;
    char output[OUTPUT_MAX];
    bool reload_failed; /* of another server */
};

/* The variable alone does not tell: a child inherits it, also with another standard error. */
static bool stderr_is_journal(void)
{
    const char *const stream = getenv("JOURNAL_STREAM");
    struct stat file;
    char own[48];
    if (stream == NULL || fstat(STDERR_FILENO, &file) != 0) {
        return false;
    }
    (void)snprintf(own, sizeof(own), "%ju:%ju", (uintmax_t)file.st_dev, (uintmax_t)file.st_ino);
    return strcmp(stream, own) == 0;
}

/* For standard error while there is no log. */
static void print_lines(enum rb_log_level level, const char *text)
{
    const char *const priority = stderr_is_journal() ? rb_logout_priority(level) : "";
    while (text[0] != '\0') {
        size_t len = strcspn(text, "\n");
        len += text[len] == '\n';
        (void)fprintf(stderr, "%s%.*s", priority, (int)len, text);
        text += len;
    }
}

/* By the text, because every option that names a file reports its own error. */
static const char *advice_for(const char *error)
{
    return strcasestr(error, strerror(EROFS)) != NULL
               ? "; under systemd, name the directory in the unit's ReadWritePaths= and "
                 "RequiresMountsFor= (docs/operations.md)"
               : "";
}

static void print_error(const struct program *program, const char *error)
{
    char text[OUTPUT_MAX];
    (void)snprintf(text, sizeof(text), "%s: %s%s\n", program->name, error, advice_for(error));
    print_lines(RB_LOG_ERR, text);
}

/* For "--signal": a reload goes through the server's socket, if it has one. */
static int send_or_ask(void *ctx, long pid, int number)
{
    struct program *const program = ctx;
    char error[RB_CONFIG_ERROR_MAX];
    if (number != SIGHUP || !rb_reload_socket_ask(getenv("RUNTIME_DIRECTORY"), pid, error)) {
        return rb_signal_world().send(NULL, pid, number);
    }
    if (error[0] != '\0') {
        print_error(program, error);
        program->reload_failed = true;
    }
    return 0;
}

/* False: the program ends with *ret_code. */
static bool read_arguments(struct program *program, int argc, char **argv, int *ret_code)
{
    char *output = program->output;
    *ret_code = 0;
    const enum rb_args_action action =
        rb_args_parse(&program->config, argc, argv, output, sizeof(program->output));
    switch (action) {
    case RB_ARGS_RUN:
        print_lines(RB_LOG_WRN, output);
        return true;
    case RB_ARGS_EXIT_OK:
        (void)fputs(output, stdout);
        return false;
    case RB_ARGS_EXIT_FAIL:
        print_lines(RB_LOG_ERR, output);
        *ret_code = 1;
        return false;
    case RB_ARGS_EXIT_RESTART:
        print_lines(RB_LOG_ERR, output);
        *ret_code = 3;
        return false;
    case RB_ARGS_SIGNAL: {
        struct rb_signal_world world = rb_signal_world();
        char error[512];
        world.send = send_or_ask;
        world.ctx = program;
        if (!rb_signal_run(&world, output, error, sizeof(error))) {
            print_error(program, error);
            *ret_code = 1;
        }
        *ret_code |= program->reload_failed;
        return false;
    }
    case RB_ARGS_BUCKET:
    case RB_ARGS_CHECK_STORE:
    case RB_ARGS_EXPORT_STORE: {
        char error[RB_JETSTREAM_ERROR_MAX] = "";
        if (action == RB_ARGS_CHECK_STORE) {
            print_lines(RB_LOG_WRN, output + strlen(output) + 1);
            program->config.shards = rb_node_shards_for(&program->config);
        }
        *ret_code = action == RB_ARGS_CHECK_STORE
                        ? rb_jetstream_check_store(&program->config, output, stdout, error)
                        : (action == RB_ARGS_BUCKET ? rb_jetstream_bucket_command
                                                    : rb_jetstream_export_store)(
                              &program->config, output, output + strlen(output) + 1, stdout, error);
        if (*ret_code == 1) {
            print_error(program, error);
        }
        return false;
    }
    case RB_ARGS_COPY_AHEAD:
        print_lines(RB_LOG_WRN, output);
        if (!rb_copy_ahead(&program->config, output)) {
            print_error(program, output);
            *ret_code = 1;
        }
        return false;
    case RB_ARGS_DIAGNOSE:
    case RB_ARGS_DIAGNOSE_JSON: {
        const struct rb_config *const config = &program->config;
        const struct rb_diagnose_options options = { .name = config->server_name,
                                                     .config_file = config->config_file,
                                                     .pid_file = config->pid_file,
                                                     .port = config->port,
                                                     .http_port = config->http_port,
                                                     .report_file = output,
                                                     .prints_json =
                                                         action == RB_ARGS_DIAGNOSE_JSON };
        *ret_code = (int)rb_diagnose(&options, stdout, stderr);
        return false;
    }
    case RB_ARGS_BAD_FLAG:
        /* The error follows the usage, so that it stays on the screen. */
        (void)fputs(output + strlen(output) + 1, stdout);
        (void)fflush(stdout);
        print_lines(RB_LOG_ERR, output);
        return false;
    }
    return false;
}

/* Loads for a reload: the file, the flags over it, the switches over both. */
static enum rb_err load(void *ctx, const struct rb_config *running, struct rb_config *ret_config,
                        char error[RB_CONFIG_ERROR_MAX])
{
    const struct program *program = ctx;
    enum rb_err err = rb_config_reload(running, ret_config, error);
    if (err == RB_OK) {
        rb_log_opts_apply(&program->switches, ret_config);
    }
    return err;
}

static void ended(void *ctx)
{
    struct program *program = ctx;
    rb_signals_end(&program->signals);
}

static void progress(void *ctx, const char *text)
{
    struct program *program = ctx;
    rb_log_unheard(&program->log,
                   rb_sdnotify_starting(program->signals.manager, rb_slice_text(text)));
}

static void notify_ready(struct program *program, struct rb_node *node)
{
    char addr[RB_ADDR_TEXT_MAX], status[RB_ADDR_TEXT_MAX + 32];
    int len = snprintf(status, sizeof(status), "serving clients on %s",
                       rb_addr_format(&rb_node_addrs(node)->client, addr));
    rb_log_unheard(&program->log,
                   rb_sdnotify_ready(program->signals.manager, rb_slice_of(status, (size_t)len)));
}

/* Starts the watchdog if the service manager wants signs of life. NULL: none, or it cannot start. */
static struct rb_watchdog *start_watchdog(struct program *program, struct rb_node *node)
{
    struct rb_watchdog *watchdog = NULL;
    uint64_t usec;
    enum rb_err err =
        rb_sdnotify_watchdog_usec(getenv("WATCHDOG_USEC"), getenv("WATCHDOG_PID"), getpid(), &usec);
    if (err == RB_OK && usec > 0) {
        err = rb_watchdog_start(node, program->signals.manager, usec, &program->log, &watchdog);
    }
    if (err != RB_OK) {
        rb_log_wrn(&program->log, "No signs of life for the service manager: %s", rb_err_text(err));
    }
    return watchdog;
}

static int serve(struct program *program)
{
    struct rb_running *running;
    char error[RB_NODE_ERROR_MAX];
    struct rb_start_options options = { .config = &program->config,
                                        .log = &program->log,
                                        .logout = program->logout,
                                        .program = program->name,
                                        .diagnosable = true,
                                        .cancel = &program->signals.cancel,
                                        .ctx = program,
                                        .load = load,
                                        .progress = progress,
                                        .ended = ended };
#ifndef RB_MEM_POISONS /* that build looks for leaks */
    options.exits = true;
#endif
    rb_signals_starting(&program->signals, &program->log, program->logout);
    enum rb_err err = rb_running_start(&options, &running, error);
    rb_signals_started(&program->signals);
    if (err == RB_ERR_CANCELED && atomic_load(&program->signals.cancel)) {
        rb_log_inf(&program->log, "Server Exiting..");
        return 0;
    }
    if (err != RB_OK) {
        rb_log_ftl(&program->log, "%s%s", error, advice_for(error));
        return 1;
    }
    notify_ready(program, rb_running_node(running));
    struct rb_watchdog *watchdog = start_watchdog(program, rb_running_node(running));
    rb_signals_serve(&program->signals, running);
    rb_watchdog_stop(watchdog);
    rb_log_unheard(&program->log,
                   rb_sdnotify_stopping(program->signals.manager, RB_S("shutting down")));
    rb_running_stop(running);
    rb_watchdog_free(watchdog);
    return 0;
}

static int run(struct program *program)
{
    char error[RB_NODE_ERROR_MAX];
    if (rb_signals_init(&program->signals, getenv("NOTIFY_SOCKET"), getenv("RUNTIME_DIRECTORY")) !=
        RB_OK) {
        print_error(program, "no file descriptor left");
        return 1;
    }
    program->switches = rb_log_opts(getenv(RB_SWITCH_DEBUG), getenv(RB_SWITCH_MONITOR));
    rb_log_opts_apply(&program->switches, &program->config);
    int code = 1;
    if (rb_logout_open(&program->config, program->name, &program->log, &program->logout, error,
                       sizeof(error)) != RB_OK) {
        print_error(program, error);
    } else {
        if (stderr_is_journal()) {
            rb_logout_use_journal(program->logout);
        }
        code = serve(program);
    }
    rb_logout_close(program->logout);
    rb_signals_deinit(&program->signals);
    return code;
}

/* Makes glibc return large blocks (tables that grow, buffers) to the system when they are
 * freed. By default it raises this bound to the largest block seen, and keeps twice as much of
 * every thread's for later. */
static void set_allocator(void)
{
#ifdef __GLIBC__
    (void)mallopt(M_MMAP_THRESHOLD, LARGE_BLOCK_BYTES);
    (void)mallopt(M_TRIM_THRESHOLD, TRIM_BYTES);
#endif
}

int main(int argc, char **argv)
{
    static struct program program;
    int code;
    set_allocator();
    const char *slash = strrchr(argv[0], '/');
    program.name = slash == NULL ? argv[0] : slash + 1;
    rb_config_defaults(&program.config);
    if (read_arguments(&program, argc, argv, &code)) {
        code = run(&program);
    }
    rb_config_deinit(&program.config);
    return code;
}
