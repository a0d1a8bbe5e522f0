/* jetstream_takeover.c - connects the take-over of a nats-server's store (js/takeover/takeover.h) with the server. */
#include <stdio.h>

#include "js/takeover/takeover.h"
#include "server/jetstream/jetstream_inside.h"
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

enum rb_err rb_jetstream_find_foreign(struct rb_jetstream *jetstream, uint32_t home_count,
                                      char error[RB_JETSTREAM_ERROR_MAX])
{
    const struct rb_jetstream_options *own = &jetstream->options;
    const struct rb_js_takeover_options options = { .directory = jetstream->directory,
                                                    .homes = jetstream->homes_directory,
                                                    .from = own->config->jetstream.take_over,
                                                    .key = own->config->jetstream.key,
                                                    .prev_key = own->config->jetstream.prev_key,
                                                    .policy = own->config->policy,
                                                    .server_name = own->server_name,
                                                    .clustered = own->members != NULL,
                                                    .home_count = home_count,
                                                    .shard_count = own->shard_count,
                                                    .log = own->log,
                                                    .steps = own->steps,
                                                    .progress = progress,
                                                    .failed = failed,
                                                    .ctx = jetstream };
    return rb_js_takeover_create(&options, &jetstream->takeover, error) ? RB_OK : RB_ERR_IO;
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
    const struct rb_js_takeover_options options = { .from = directory,
                                                    .key = config->jetstream.key,
                                                    .prev_key = config->jetstream.prev_key,
                                                    .policy = config->policy,
                                                    .shard_count =
                                                        config->shards > 0 ? config->shards : 1,
                                                    .log = &log };
    return (int)rb_js_takeover_check(
        &options, config->jetstream.enabled && config->lists->cluster == NULL, error);
}
