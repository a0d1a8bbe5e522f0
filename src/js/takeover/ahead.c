/* ahead.c - --copy-ahead: copies the messages that a running nats-server has in its blocks.
 *
 * A copy has no consumers, nothing of a raft log and no limits, and nothing expires in it. So each of its checkpoints is
 * a valid copy, with which a run goes on after a kill. The marker gets a stream's place when the copy is compared and durable.
 */
#include "js/takeover/takeover_inside.h"

static void note_places(struct rb_js_takeover *takeover)
{
    struct rb_js_marker *const marker = &takeover->marker;
    for (void *at = json_object_iter(marker->copies), *next; at != nullptr; at = next) {
        next = json_object_iter_next(marker->copies, at);
        if (json_object_get(marker->streams, json_object_iter_key(at)) == nullptr) {
            (void)json_object_del(marker->copies, json_object_iter_key(at));
        }
    }
    for (uint32_t i = 0; i < takeover->take_count; i++) {
        rb_js_marker_set_place(marker, takeover->takes[i].key, &takeover->takes[i].reached);
    }
}

static void log_copied(struct rb_js_takeover *takeover, uint64_t begun_ns)
{
    char copied[32], left[32];
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < takeover->take_count; i++) {
        const struct rb_js_take *const take = &takeover->takes[i];
        const struct rb_natsstore_about about = rb_natsstore_about(take->stream);
        bytes += take->bytes;
        if (take->stops_early) {
            rb_log_wrn(takeover->options.log,
                       RB_JS_TAKEOVER_PREFIX
                       "stream '%s > %s' is copied only up to sequence %llu: nats-server was "
                       "rewriting the next block, or --check-store finds damage there",
                       about.account, about.stream, (unsigned long long)take->reached.seq);
        }
    }
    rb_js_takeover_log_giving_up(takeover);
    rb_log_inf(takeover->options.log,
               RB_JS_TAKEOVER_PREFIX "copied %s of %u stream%s ahead in %.1f s; %s left to copy",
               rb_js_takeover_size(bytes, copied), takeover->take_count,
               takeover->take_count == 1 ? "" : "s",
               (double)(rb_js_takeover_now() - begun_ns) / 1e9,
               rb_js_takeover_size(rb_natsstore_bytes_left(&takeover->store), left));
}

void rb_js_takeover_copy_ahead(struct rb_js_takeover *takeover)
{
    const uint64_t begun_ns = rb_js_takeover_now();
    if (takeover->has_streams) {
        rb_js_takeover_fail(takeover,
                            "a cluster of ringbus has left its streams in \"%s\": remove "
                            "ringbus's files on each server before you copy ahead",
                            takeover->options.directory);
        return;
    }
    json_t *const streams = rb_natsstore_choose(&takeover->store, nullptr, takeover->id);
    if (streams == nullptr || !rb_js_plan_make(takeover, streams)) {
        rb_js_takeover_fail(takeover, "%s", rb_err_text(RB_ERR_MEMORY));
    }
    json_decref(streams);
    if (rb_js_takeover_ended(takeover) || !rb_js_takeover_import(takeover, RB_JS_MARKER_COPIED)) {
        return;
    }
    note_places(takeover);
    if (rb_js_takeover_mark(takeover, RB_JS_MARKER_COPIED)) {
        log_copied(takeover, begun_ns);
        rb_js_takeover_set_phase(takeover, RB_JS_TAKEOVER_ENDED);
    }
}
