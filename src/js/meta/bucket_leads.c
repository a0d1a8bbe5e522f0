/* bucket_leads.c - a server that cannot use the bucket gives the leads of streams that need it to servers that can.
 *
 * In an outage all servers lack access, but an idle one has not noticed. So each tries the bucket when it hears that
 * another has failed, and that one waits long enough to hear the result.
 */
#include "base/duration.h"
#include "js/handover/handover.h"
#include "js/meta/meta_inside.h"
#include "js/remote/remote.h"

constexpr uint64_t ACCESS_FAILING_NS = 2 * RB_SECOND_NS; /* a few retries are normal */
constexpr uint64_t ACCESS_HEARING_NS = 6 * RB_SECOND_NS;

bool rb_js_server_is_cut_off(const struct rb_js_server *server,
                             const struct rb_js_stream_config *config)
{
    return server->access == RB_JS_ACCESS_LACKS && rb_js_config_uploads(config);
}

enum rb_js_access_state rb_js_access_learn(struct rb_js_meta *meta)
{
    const struct rb_js *const js = meta->js;
    struct rb_bucket_status status = { .failing_ns = UINT64_MAX };
    if (js->settings->bucket != nullptr) {
        rb_bucket_status(js->settings->bucket, &status);
    }
    js->shared->ownership.lacks_access = status.failing_ns >= ACCESS_FAILING_NS;
    return js->shared->ownership.lacks_access ? RB_JS_ACCESS_LACKS : RB_JS_ACCESS_WORKS;
}

static bool can_lead(const struct rb_js_server *server)
{
    return server != nullptr && server->access == RB_JS_ACCESS_WORKS && server->online &&
           !server->lame_duck && server->faults == 0 && !server->removed;
}

/* Streams begin at different members, so that these share them. */
static void give_to_member(struct rb_js_stream *stream)
{
    const struct rb_js_servers *const servers = rb_js_meta_servers(stream->account->js);
    const uint64_t first = rb_slice_hash(stream->name) % servers->count;
    for (uint32_t i = 0; i < servers->count; i++) {
        const struct rb_js_server *const server = &servers->items[(first + i) % servers->count];
        struct rb_raft_progress member;
        if (can_lead(server) && rb_js_group_find(&stream->group, server->number, &member) &&
            rb_js_stream_give_lead(stream, server->number, RB_JS_LEAD_FORCED) == RB_OK) {
            return;
        }
    }
}

static void take_cut_off(struct rb_js *js, struct rb_js_call *)
{
    RB_LIST_EACH_SAFE (struct rb_js_remote_user, remote, &js->remotes->all, link) {
        if (rb_js_stream_leads(remote->stream) && remote->stream->replicated && !js->closing) {
            give_to_member(remote->stream);
        }
    }
}

void rb_js_access_tend(struct rb_js_meta *meta)
{
    struct rb_js *const js = meta->js;
    struct rb_js_meta_form *const form = meta->form;
    const struct rb_js_servers *const servers = &meta->view.servers;
    uint64_t cut_off_others = 0;
    bool has_heir = false;
    for (uint32_t i = 1; i < servers->count; i++) {
        const struct rb_js_server *const server = &servers->items[i];
        cut_off_others +=
            server->online && server->access == RB_JS_ACCESS_LACKS ? server->number : 0;
        has_heir |= can_lead(server);
    }
    if (cut_off_others != form->cut_off_others) {
        form->cut_off_others = cut_off_others;
        rb_js_owners_hurry(js);
    }
    if (!js->shared->ownership.lacks_access || js->shared->ownership.user_count == 0) {
        form->cut_off_ns = 0;
    } else if (form->cut_off_ns == 0) {
        form->cut_off_ns = js->now_ns + ACCESS_HEARING_NS;
    } else if (js->now_ns >= form->cut_off_ns && has_heir) {
        form->cut_off_ns = js->now_ns + RB_SECOND_NS / 2;
        rb_js_call_send_all(js, (struct rb_js_call){ .take = take_cut_off },
                            UINT64_MAX >> (64 - js->homes->options.shard_count));
    }
}
