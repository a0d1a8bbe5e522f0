/* version.c - a stream's leader raises the stream's version to what all its replicas know (docs/internals/versions.md). */
#include "base/number.h"
#include "js/lifecycle/lifecycle_inside.h"

#define RAISES_MAX 1024u /* that one walk over a home's streams proposes */

static void on_raised(struct rb_js_waiter *waiter, enum rb_err err, const void *outcome)
{
    const struct rb_js_stream *const stream =
        RB_CONTAINER(waiter, struct rb_js_replier, waiter)->ctx;
    stream->life->raises = false;
}

bool rb_js_stream_raise(struct rb_js_stream *stream)
{
    const struct rb_js *const js = stream->account->js;
    const uint32_t version = (uint32_t)rb_max(js->homes->version, RB_PROTOCOL_PREVIOUS);
    const bool proposes = rb_js_stream_leads(stream) && stream->phase == RB_JS_STREAM_SERVING;
    const bool is_held_back = js->homes->options.stays_unraised && js->homes->version < version;
    if (stream->group.version >= version || !proposes || is_held_back || stream->account->hidden) {
        return false;
    }
    /* The rest of a full disk is for commands that free space. */
    if (!stream->life->raises && !js->closing && !js->space.full) {
        const struct rb_command command = { .type = RB_COMMAND_VERSION, .version = { version } };
        stream->life->raises = rb_js_group_propose_reply(&stream->group, &command, on_raised,
                                                         stream, RB_S("")) == RB_OK;
    }
    return true;
}

bool rb_js_streams_raise(struct rb_js *js)
{
    uint32_t count = 0;
    RB_JS_EACH_STREAM (stream, js) {
        if (rb_js_stream_raise(stream) && ++count == RAISES_MAX) {
            return true;
        }
    }
    return count > 0;
}
