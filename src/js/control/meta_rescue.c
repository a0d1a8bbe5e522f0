/* meta_rescue.c - META.RESCUE: each server that is left validates it, and answers for itself (meta/rescue.c). */
#include <inttypes.h>

#include "js/control/control.h"
#include "js/meta/meta.h"

struct rescue_request {
    int64_t quorum_needed;
};
static const struct rb_doc_field rescue_fields[] = {
    { "quorum_needed", RB_DOC_INT, 0, offsetof(struct rescue_request, quorum_needed) },
};
static const struct rb_doc_type rescue_type =
    RB_DOC_TYPE("JSApiMetaRescueRequest", struct rescue_request, rescue_fields);

/* NULL: the rescue is allowed here. */
static const char *objection(const struct rb_js_meta_status *status, int64_t quorum)
{
    bool led = status->leads || status->leader[0] != '\0';
    if (!led && !status->has_records) {
        return "raft: log is empty";
    }
    if (status->left_hub) {
        return "the records are a hub's: link the system account again, or export the store and "
               "start with an empty one";
    }
    if (status->too_old[0] != '\0') {
        return "a server of an older release is there, and may have a leader: upgrade or stop it";
    }
    if (quorum < 1 || quorum > status->voters / 2 + 1) {
        return "raft: rescue quorum must be between 1 and current quorum";
    }
    if (led) {
        return "raft: leader is known";
    }
    return status->removed ? "raft: not a voting member"
           : status->lacking[0] == '\0'
               ? "the voters may still elect a leader; ask again in some seconds"
               : NULL;
}

static void put_server(struct rb_out *out, const struct rb_js *js)
{
    rb_json_set_string(out, "server", js->settings->server_name);
    rb_json_set_string(out, "server_id", js->settings->server_id);
}

static void put_quorums(struct rb_out *out, const struct rb_js_meta_status *status, int64_t quorum)
{
    rb_json_set_uint(out, "prev_quorum", status->voters / 2 + 1);
    rb_json_set_int(out, "new_quorum", quorum);
}

static void advise_rescue(struct rb_js *js, const struct rb_js_meta_status *status, int64_t quorum)
{
    struct rb_out members;
    rb_out_init(&members, js->budget);
    put_server(&members, js);
    put_quorums(&members, status, quorum);
    rb_json_set_string(&members, "cluster", js->settings->cluster);
    rb_js_send_advisory(js, NULL, "$JS.EVENT.ADVISORY.SERVER.META_RESCUE", "meta_rescue", &members);
}

void rb_js_control_meta_rescue(struct rb_js_request *request)
{
    struct rb_js *js = request->js;
    struct rescue_request doc = { .quorum_needed = 0 };
    const struct rb_js_meta_status *status = rb_js_meta_status_of(js);
    struct rb_js_error error = { .code = 0 };
    struct rb_out out;
    bool empty = rb_js_body_is_empty(request->body);
    if (!empty && !rb_js_request_read(request, &rescue_type, false, &doc)) {
        return;
    }
    const char *why = objection(status, doc.quorum_needed);
    if (empty) {
        rb_js_error_set(&error, RB_JS_E_BAD_REQUEST, NULL);
    } else if (why != NULL) {
        rb_js_error_set(&error, RB_JS_E_RESCUE, why);
    } else if (rb_js_meta_rescue(js, (uint32_t)doc.quorum_needed) != RB_OK) {
        rb_js_error_set(&error, RB_JS_E_RESOURCES, NULL);
    }
    rb_js_answer_begin(request, &out);
    if (error.code != 0) {
        rb_json_key(&out, "error");
        rb_js_error_write(&out, &error);
    }
    put_server(&out, js);
    if (error.code == 0) {
        put_quorums(&out, status, doc.quorum_needed);
        advise_rescue(js, status, doc.quorum_needed);
    }
    rb_js_answer_send(request, &out, RB_S(""));
}
