/* upgrade.c - META.UPGRADE: a person raises the cluster's version at once (meta/version.c). */
#include "js/control/control_inside.h"

#define UPGRADE_POLL_NS UINT64_C(10000000)
#define UPGRADE_WAIT_NS UINT64_C(4000000000)

static void poll_upgrade(struct rb_js_api_timed *timed)
{
    struct rb_js_request *request = RB_CONTAINER(timed, struct rb_js_request, timed);
    struct rb_js *js = request->js;
    const struct rb_js_server *obstacle = rb_js_version_obstacle(js);
    struct rb_js_error error;
    struct rb_out out;
    if (rb_js_meta_status_of(js)->version == RB_PROTOCOL_NEWEST) {
        rb_js_answer_begin(request, &out);
        rb_json_set_bool(&out, "success", true);
        rb_json_set_uint(&out, "version", RB_PROTOCOL_NEWEST);
        rb_js_answer_send(request, &out, RB_S(""));
    } else if (obstacle != NULL) {
        rb_js_error_format(&error, RB_JS_E_NO_PEERS, "server \"%s\" %s", obstacle->name,
                           obstacle->online || obstacle->too_old ? "runs an older release"
                                                                 : "is offline");
        rb_js_answer_error(request, &error);
    } else if (js->now_ns >= request->since_ns + UPGRADE_WAIT_NS ||
               rb_js_version_raise(js) != RB_OK) {
        rb_js_answer_code(request, RB_JS_E_UNAVAILABLE, NULL);
    } else {
        request->timed.fired = poll_upgrade;
        rb_wheel_arm(&js->wheel, &request->timed.timer, js->now_ns + UPGRADE_POLL_NS);
    }
}

void rb_js_control_upgrade(struct rb_js_request *request)
{
    if (rb_js_request_empty(request)) {
        poll_upgrade(&request->timed);
    }
}
