/* send.c - messages that JetStream itself sends: answers, deliveries, statuses, advisories. */
#include <string.h>

#include "base/nuid.h"
#include "js/js.h"
#include "proto/reserved.h"

bool rb_js_send_in_window(struct rb_js_account *account, struct rb_slice to,
                          struct rb_slice subject, struct rb_slice reply, uint32_t header_len,
                          struct rb_slice payload, uint32_t feeder)
{
    /* A client chose `to`, in a request or a configuration, so it must not address the server's own
     * functions. */
    return !rb_reserved_js(to) &&
           rb_account_deliver(account->account, to, subject, reply, header_len, payload, feeder);
}

bool rb_js_send(struct rb_js_account *account, struct rb_slice to, struct rb_slice subject,
                struct rb_slice reply, uint32_t header_len, struct rb_slice payload)
{
    return rb_js_send_in_window(account, to, subject, reply, header_len, payload, 0);
}

void rb_js_send_body(struct rb_js_account *account, struct rb_slice to, struct rb_slice body)
{
    (void)rb_js_send(account, to, rb_slice_of(NULL, 0), rb_slice_of(NULL, 0), 0, body);
}

struct rb_slice rb_js_status_write(uint8_t out[RB_JS_STATUS_MAX], struct rb_slice line,
                                   struct rb_slice fields)
{
    struct rb_writer writer = rb_writer_over(out, RB_JS_STATUS_MAX);
    rb_write_slice(&writer, RB_S("NATS/1.0 "));
    rb_write_slice(&writer, line);
    rb_write_slice(&writer, RB_S("\r\n"));
    rb_write_slice(&writer, fields);
    rb_write_slice(&writer, RB_S("\r\n"));
    return rb_slice_of(out, writer.ok ? rb_writer_len(&writer) : 0);
}

void rb_js_send_status(struct rb_js_account *account, struct rb_slice to, struct rb_slice reply,
                       struct rb_slice line, struct rb_slice fields)
{
    uint8_t bytes[RB_JS_STATUS_MAX];
    struct rb_slice status = rb_js_status_write(bytes, line, fields);
    if (status.len > 0) {
        (void)rb_js_send(account, to, rb_slice_of(NULL, 0), reply, (uint32_t)status.len, status);
    }
}

static void advise(struct rb_js *js, struct rb_account *account, struct rb_slice subject,
                   struct rb_slice type, struct rb_slice members)
{
    char id[RB_NUID_LEN];
    if (!rb_account_wanted(account, subject)) {
        return;
    }
    struct rb_out out;
    rb_out_init(&out, js->budget);
    rb_nuid(js->env, id);
    rb_json_object(&out);
    rb_json_set_string(&out, "type", type);
    rb_json_set_string(&out, "id", rb_slice_of(id, sizeof(id)));
    rb_json_set_time(&out, "timestamp", js->wall_ns);
    rb_json_raw(&out, members);
    rb_json_opt_string(&out, "domain", js->settings->domain);
    rb_json_object_end(&out);
    if (!out.failed) {
        (void)rb_account_deliver(account, subject, rb_slice_of(NULL, 0), rb_slice_of(NULL, 0), 0,
                                 rb_out_slice(&out), 0);
    }
    rb_out_deinit(&out);
}

void rb_js_advise(struct rb_js_account *account, struct rb_slice subject, struct rb_slice type,
                  struct rb_slice members)
{
    advise(account->js, account->account, subject, type, members);
}

void rb_js_advise_system(struct rb_js *js, struct rb_slice subject, struct rb_slice type,
                         struct rb_slice members)
{
    struct rb_account *system = rb_account_system(js->core);
    if (system != NULL) {
        advise(js, system, subject, type, members);
    }
}
