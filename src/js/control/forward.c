/* forward.c - requests of the system account about a stream of another account. That account's home has the stream, so
 * it gets the request, on the server that leads the meta group; the answer goes to the system account. */
#include "core/account/account.h"
#include "js/api/api_inside.h"
#include "js/group/saved.h"
#include "js/meta/meta.h"

static void take(struct rb_js_account *account, struct rb_slice forwarded)
{
    struct rb_reader in = rb_reader_over(forwarded);
    struct rb_slice subject = rb_js_get_text(&in);
    struct rb_slice reply = rb_js_get_text(&in);
    struct rb_slice client = rb_js_get_text(&in);
    struct rb_slice body = rb_js_get_text(&in);
    rb_js_api_take_forwarded(account, subject, reply, client, body);
}

void rb_js_api_forward(struct rb_js_request *request)
{
    struct rb_js *js = request->js;
    struct rb_account *account = rb_account_find(js->core, request->rest);
    struct rb_out out;
    if (account == NULL || rb_account_is_system(account)) {
        rb_js_answer_code(request, account == NULL ? RB_JS_E_NO_ACCOUNT : RB_JS_E_NO_STREAM, NULL);
        return;
    }
    rb_out_init(&out, js->budget);
    rb_js_put_text(&out, request->subject);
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

static void take_answer(struct rb_js_account *system, struct rb_slice forwarded)
{
    struct rb_reader in = rb_reader_over(forwarded);
    struct rb_slice reply = rb_js_get_text(&in);
    (void)rb_js_send(system, reply, RB_S(""), RB_S(""), 0, rb_js_get_text(&in));
}

/* Only the system account's home is sure to know the client's inbox already. */
void rb_js_forward_answer(const struct rb_js_request *request, struct rb_slice answer)
{
    const struct rb_account *system = rb_account_system(request->js->core);
    struct rb_out out;
    rb_out_init(&out, request->js->budget);
    rb_js_put_text(&out, request->reply);
    rb_js_put_text(&out, answer);
    if (system != NULL && request->reply.len > 0 && !out.failed) {
        /* An error: the client's request times out. */
        (void)!rb_js_meta_forward(request->js, system->name, take_answer, rb_out_slice(&out));
    }
    rb_out_deinit(&out);
}
