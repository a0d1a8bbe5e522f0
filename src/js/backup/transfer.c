/* transfer.c - the common part of backups and restores (transfer_inside.h). */
#include <inttypes.h>
#include <stdio.h>

#include "core/account/account.h"
#include "js/backup/transfer_inside.h"

bool rb_js_transfer_open(struct rb_js_transfer *transfer, const struct rb_js_request *request,
                         uint8_t *text, struct rb_slice subject, rb_internal_take take)
{
    struct rb_js_account *account = request->account;
    transfer->internal.take = take;
    transfer->internal.ctx = transfer;
    if (account->requests.transfer_count >= RB_JS_TRANSFERS_MAX ||
        rb_js_listen(account, subject, &transfer->internal) != RB_OK) {
        return false;
    }
    struct rb_writer out = rb_writer_over(text, request->name.len + request->client.len);
    transfer->name = rb_js_copy_into(&out, request->name);
    transfer->client = rb_js_copy_into(&out, request->client);
    transfer->account = account;
    transfer->begun_ns = account->js->wall_ns;
    rb_timer_init(&transfer->timed.timer, RB_JS_TIMER_API);
    rb_list_append(&account->requests.transfers, &transfer->link);
    account->requests.transfer_count++;
    return true;
}

void rb_js_transfer_close(struct rb_js_transfer *transfer)
{
    struct rb_js_account *account = transfer->account;
    if (!rb_list_empty(&transfer->link)) {
        rb_account_unlisten(account->account, &transfer->internal);
        rb_wheel_disarm(&account->js->wheel, &transfer->timed.timer);
        rb_list_remove(&transfer->link);
        account->requests.transfer_count--;
    }
}

void rb_js_transfer_arm(struct rb_js_transfer *transfer, uint64_t after_ns)
{
    struct rb_js *js = transfer->account->js;
    rb_wheel_arm(&js->wheel, &transfer->timed.timer, js->now_ns + after_ns);
}

void rb_js_transfer_advise(struct rb_js_transfer *transfer, enum rb_js_transfer_event event,
                           uint64_t bytes, const char *error)
{
    static const char *const subjects[] = { "SNAPSHOT_CREATE", "SNAPSHOT_COMPLETE",
                                            "RESTORE_CREATE", "RESTORE_COMPLETE" };
    static const char *const types[] = { "snapshot_create", "snapshot_complete", "restore_create",
                                         "restore_complete" };
    struct rb_js *js = transfer->account->js;
    char subject[RB_JS_NAME_MAX + 64];
    struct rb_out members;
    rb_out_init(&members, js->budget);
    rb_json_set_string(&members, "stream", transfer->name);
    if (event == RB_JS_BACKUP_CREATE) {
        const struct rb_js_info_options options = { .cluster = false };
        rb_json_key(&members, "state");
        rb_js_write_state(&members, transfer->stream, &options);
    } else if (event != RB_JS_RESTORE_CREATE) {
        rb_json_set_time(&members, "start", transfer->begun_ns);
        rb_json_set_time(&members, "end", js->wall_ns);
        if (event == RB_JS_RESTORE_COMPLETE) {
            rb_json_set_uint(&members, "bytes", bytes);
        }
    }
    rb_json_opt_raw(&members, "client", transfer->client);
    rb_json_opt_text(&members, "error", error);
    (void)snprintf(subject, sizeof(subject), "$JS.EVENT.ADVISORY.STREAM.%s.%.*s", subjects[event],
                   RB_S_ARG(transfer->name));
    rb_js_send_advisory(js, transfer->account, subject, types[event], &members);
}

void rb_js_transfers_end(struct rb_js_account *account, const struct rb_js_stream *stream)
{
    RB_LIST_EACH_SAFE (struct rb_js_transfer, transfer, &account->requests.transfers, link) {
        if (stream == NULL || transfer->stream == stream) {
            transfer->end(transfer);
        }
    }
}

bool rb_js_has_transfer(const struct rb_js_stream *stream)
{
    RB_LIST_EACH (const struct rb_js_transfer, transfer, &stream->account->requests.transfers,
                  link) {
        if (transfer->stream == stream) {
            return true;
        }
    }
    return false;
}
