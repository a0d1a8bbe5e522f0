/* jetstream_takeover.c - connects the take-over of a nats-server's store (js/takeover/takeover.h) with the server. */
#include <errno.h>
#include <netdb.h>
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>

#include "js/takeover/takeover.h"
#include "server/config/config_cluster.h"
#include "server/jetstream/jetstream_inside.h"
#include "server/jetstream/jetstream_inspect.h"
#include "storage/bucket/s3.h"

_Static_assert(RB_JS_TAKEOVER_ERROR_MAX <= RB_JETSTREAM_ERROR_MAX, "errors are passed on");

static void progress(void *ctx, const char *text)
{
    struct rb_jetstream *jetstream = ctx;
    if (jetstream->homes != NULL) {
        rb_jetstream_set_progress(jetstream, text);
    } else if (jetstream->options.progress != NULL) { /* the survey, on the starting thread */
        jetstream->options.progress(jetstream->options.ctx, text);
    }
}

static void failed(void *ctx, const char *why)
{
    rb_jetstream_fail(ctx, why);
}

/* The listeners of a single server open only after the import, which uses the copies up. */
static bool is_port_taken(const struct rb_config *config)
{
    char port[16];
    const struct addrinfo hints = { .ai_flags = AI_PASSIVE, .ai_socktype = SOCK_STREAM };
    struct addrinfo *found;
    (void)snprintf(port, sizeof(port), "%d", config->port);
    if (config->port <= 0 || getaddrinfo(config->host, port, &hints, &found) != 0) {
        return false;
    }
    const int on = 1, fd = socket(found->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    const bool taken = fd >= 0 && setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on)) == 0 &&
                       bind(fd, found->ai_addr, found->ai_addrlen) != 0 && errno == EADDRINUSE;
    if (fd >= 0) {
        (void)close(fd);
    }
    freeaddrinfo(found);
    return taken;
}

enum rb_err rb_jetstream_find_foreign(struct rb_jetstream *jetstream, uint32_t home_count,
                                      char error[RB_JETSTREAM_ERROR_MAX])
{
    const struct rb_jetstream_options *own = &jetstream->options;
    const enum rb_config_ahead ahead = own->config->jetstream.ahead;
    const struct rb_js_takeover_options options = {
        .directory = jetstream->directory,
        .homes = jetstream->homes_directory,
        .from = own->config->jetstream.take_over,
        .key = own->config->jetstream.key,
        .prev_key = own->config->jetstream.prev_key,
        .policy = own->config->policy,
        .server_name = own->server_name,
        .clustered = own->members != NULL || ahead == RB_CONFIG_AHEAD_IN_CLUSTER,
        .copies_ahead = ahead != RB_CONFIG_AHEAD_NO,
        .home_count = home_count,
        .shard_count = own->shard_count,
        .log = own->log,
        .steps = own->steps,
        .progress = progress,
        .failed = failed,
        .ctx = jetstream
    };
    if (!rb_js_takeover_create(&options, &jetstream->takeover, error)) {
        return RB_ERR_IO;
    }
    if (rb_js_takeover_uses_copies(jetstream->takeover) && is_port_taken(own->config)) {
        (void)snprintf(error, RB_JETSTREAM_ERROR_MAX,
                       "port %d is in use: stop nats-server first. The copy of its store stays",
                       own->config->port);
        return RB_ERR_IN_USE;
    }
    return RB_OK;
}

bool rb_jetstream_listens(struct rb_jetstream *jetstream, char error[RB_JETSTREAM_ERROR_MAX])
{
    return rb_js_takeover_commit(jetstream->takeover, error);
}

void rb_jetstream_stop(struct rb_jetstream *jetstream)
{
    if (jetstream != NULL) {
        rb_js_takeover_stop(jetstream->takeover);
        rb_s3_stop(jetstream->bucket);
    }
}

static void print_line(void *ctx, enum rb_log_level level, const char *message)
{
    (void)fprintf(ctx, "%s\n", message);
}

int rb_jetstream_check_foreign(const struct rb_config *config, const char *directory, FILE *out,
                               char error[RB_JETSTREAM_ERROR_MAX])
{
    struct rb_log log;
    rb_log_init(&log);
    log.fd = -1;
    log.sink = print_line;
    log.sink_ctx = out;
    char own[DIRECTORY_BYTES] = "", found[PATH_MAX];
    const struct rb_config_jetstream *const jetstream = &config->jetstream;
    if (jetstream->store_dir[0] != '\0') {
        (void)snprintf(own, sizeof(own), "%s/jetstream", jetstream->store_dir);
    }
    for (uint32_t i = 0; i < config->lists->tuning_count; i++) {
        rb_log_wrn(&log, RB_CONFIG_TUNING_TEXT, config->lists->tuning[i].name,
                   config->lists->tuning[i].why);
    }
    const struct rb_js_takeover_options options = {
        .directory = own,
        .from = jetstream->take_over,
        .key = jetstream->key,
        .prev_key = jetstream->prev_key,
        .policy = config->policy,
        .server_name = rb_slice_text(config->server_name),
        .clustered = rb_config_has_cluster(config),
        .home_count = rb_inspection_find(own[0] != '\0' ? own : directory, found, nullptr),
        .shard_count = config->shards,
        .log = &log,
    };
    return (int)rb_js_takeover_check(&options, directory, jetstream->enabled, error);
}
