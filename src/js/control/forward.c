/* forward.c - requests of the system account about a stream of another account. That account's home has the stream, so
 * it gets the request, on the server that leads the meta group; the answer goes to the system account. */
#include "core/account/account.h"
#include "js/control/control.h"
#include "js/group/saved.h"
#include "js/meta/meta.h"

static void take(struct rb_js_account *account, struct rb_slice forwarded)
{
    struct rb_reader in = rb_reader_over(forwarded);
    struct rb_js_request_parts parts = { .path = rb_js_get_text(&in) };
    parts.reply = rb_js_get_text(&in);
    parts.client = rb_js_get_text(&in);
    parts.payload = rb_js_get_text(&in);
    const struct rb_js_endpoint *endpoint = rb_js_endpoint_find(account->js, parts.path, false);
    struct rb_js_request *request = rb_js_request_allowed(account, endpoint)
                                        ? rb_js_request_create(account, endpoint, &parts)
                                        : NULL;
    if (request != NULL) {
        request->of_system = true;
        rb_js_choose_responder(request);
    }
}

void rb_js_control_forward(struct rb_js_request *request)
{
    struct rb_js *js = request->js;
    struct rb_account *account = rb_account_find(js->core, request->rest);
    struct rb_out out;
    if (account == NULL || rb_account_is_system(account)) {
        rb_js_answer_code(request, account == NULL ? RB_JS_E_NO_ACCOUNT : RB_JS_E_NO_STREAM, NULL);
        return;
    }
    rb_out_init(&out, js->budget);
    rb_js_put_text(&out, request->path);
    rb_js_put_text(&out, request->reply);
    rb_js_put_text(&out, request->client);
    rb_js_put_text(&out, request->body);
    if (out.failed || rb_js_meta_forward(js, request->rest, take, rb_out_slice(&out)) != RB_OK) {
        rb_js_answer_code(request, RB_JS_E_RESOURCES, NULL);
    } else {
        rb_js_request_free(request);
    }
    rb_out_deinit(&out);
}
