/* forward.c - requests of the system account about a stream of another account. That account's home
 * gets the request, on the server that leads the meta group; the answer goes to the system account. */
#include "core/account/bindings.h"
#include "js/control/control_inside.h"

static void on_forwarded(struct rb_js *js, struct rb_js_call *call)
{
    struct rb_js_request *request =
        js->closing ? NULL : rb_js_request_unpack(call->account, call->body);
    if (request != NULL) {
        request->of_system = true;
        request->since_ns = 0;
        rb_js_choose_responder(request);
    }
}

void rb_js_control_forward(struct rb_js_request *request)
{
    struct rb_js *js = request->js;
    struct rb_account *account = rb_bindings_find_js_account(js->core, request->rest);
    struct rb_out out;
    if (account == NULL || rb_account_is_system(account)) {
        rb_js_answer_code(request, account == NULL ? RB_JS_E_NO_ACCOUNT : RB_JS_E_NO_STREAM, NULL);
        return;
    }
    rb_js_request_pack(request, RB_S(""), &out);
    const struct rb_js_call call = { .take = on_forwarded,
                                     .to = rb_js_account_home(js->homes, request->rest),
                                     .account_name = request->rest,
                                     .body = rb_out_slice(&out) };
    if (out.failed || !rb_js_call_send(js, &call)) {
        rb_js_answer_code(request, RB_JS_E_RESOURCES, NULL);
    } else {
        rb_js_request_free(request);
    }
    rb_out_deinit(&out);
}
