/* progress.c - tells the log and the server how far a take-over has come, from whichever of its threads is at work. */
#include "js/takeover/takeover_inside.h"

#define TEXT_BYTES 200
#define FIRST_NS UINT64_C(1000000000)
#define EVERY_NS UINT64_C(2000000000)

uint64_t rb_js_takeover_now(void)
{
    struct rb_env env;
    rb_env_init_system(&env);
    return rb_env_now(&env);
}

static void describe(const struct rb_js_takeover *takeover, char out[TEXT_BYTES])
{
    char done[32], total[32], bytes[80] = "", streams[64] = "";
    const uint64_t readings = takeover->stream_count > 0 ? 2 : 1; /* an import compares, too */
    if (takeover->total_bytes > 0) {
        RB_NATSSTORE_PRINT(bytes, "%s of %s ",
                           rb_js_takeover_size(takeover->store.read_bytes / readings, done),
                           rb_js_takeover_size(takeover->total_bytes, total));
    }
    if (takeover->stream_count > 0) {
        RB_NATSSTORE_PRINT(streams, ", %u of %u streams made", atomic_load(&takeover->made_count),
                           takeover->stream_count);
    }
    (void)rb_natsstore_print(out, TEXT_BYTES, RB_JS_TAKEOVER_PREFIX "%s%s%s", bytes,
                             takeover->doing, streams);
}

bool rb_js_progress_tell(void *ctx)
{
    struct rb_js_takeover *takeover = ctx;
    char text[TEXT_BYTES];
    const uint64_t now_ns = rb_js_takeover_now();
    pthread_mutex_lock(&takeover->lock);
    const bool due = takeover->doing != NULL && now_ns >= takeover->tell_ns;
    if (due) {
        takeover->tell_ns = now_ns + EVERY_NS;
        describe(takeover, text);
    }
    pthread_mutex_unlock(&takeover->lock);
    if (due) {
        rb_log_inf(takeover->options.log, "%s", text);
        takeover->options.progress(takeover->options.ctx, text);
    }
    return !rb_js_takeover_ended(takeover);
}

static bool has_read(void *ctx)
{
    const struct rb_js_takeover *takeover = ctx;
    rb_progress_begin(takeover->options.steps, "taking over the store of nats-server");
    rb_progress_step(takeover->options.steps);
    return rb_js_progress_tell(ctx);
}

void rb_js_progress_begin(struct rb_js_takeover *takeover, const char *doing, uint64_t total_bytes,
                          uint32_t stream_count)
{
    pthread_mutex_lock(&takeover->lock);
    takeover->store.goes_on = has_read;
    takeover->store.read_bytes = 0;
    takeover->doing = doing;
    takeover->total_bytes = total_bytes;
    takeover->stream_count = stream_count;
    takeover->tell_ns = rb_js_takeover_now() + FIRST_NS;
    pthread_mutex_unlock(&takeover->lock);
}
