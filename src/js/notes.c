/* notes.c - messages between homes of different servers that belong to no group.
 *
 * A note that its link does not take yet waits here; later ones to the same home wait behind it. */
#include "js/notes.h"

#include <string.h>

#include "js/js.h"
#include "js/replica/peers.h"

#define WAITING_BYTES_MAX (UINT64_C(8) << 20)

struct waiting {
    struct rb_list link;
    struct rb_home_id to;
    uint8_t kind;
    uint32_t len;
    uint8_t body[];
};

void rb_js_notes_init(struct rb_js *js)
{
    rb_list_init(&js->notes.waiting);
}

static void drop(struct rb_js *js, struct waiting *note)
{
    rb_list_remove(&note->link);
    js->notes.waiting_bytes -= note->len;
    rb_free(js->budget, note, sizeof(*note) + note->len);
}

void rb_js_notes_deinit(struct rb_js *js)
{
    while (!rb_list_empty(&js->notes.waiting)) {
        drop(js, RB_CONTAINER(js->notes.waiting.next, struct waiting, link));
    }
}

static bool waits_for(const struct rb_js *js, struct rb_home_id to)
{
    RB_LIST_EACH (const struct waiting, waiting, &js->notes.waiting, link) {
        if (rb_js_same_home(waiting->to, to)) {
            return true;
        }
    }
    return false;
}

static enum rb_err send(struct rb_js *js, struct rb_home_id to, uint8_t kind, struct rb_slice body)
{
    const struct rb_replication *replication = &js->options.peers->replication;
    struct rb_slice parts[] = { rb_slice_of(&kind, 1), body };
    return replication->send(replication->ctx, to, RB_CHANNEL_NOTES, parts, 2);
}

static enum rb_err keep(struct rb_js *js, struct rb_home_id to, uint8_t kind, struct rb_slice body)
{
    if (js->notes.waiting_bytes + body.len > WAITING_BYTES_MAX) {
        return RB_ERR_FULL;
    }
    struct waiting *note = rb_alloc(js->budget, sizeof(*note) + body.len);
    if (note == NULL) {
        return RB_ERR_MEMORY;
    }
    note->to = to;
    note->kind = kind;
    note->len = (uint32_t)body.len;
    if (body.len > 0) {
        memcpy(note->body, body.ptr, body.len);
    }
    rb_list_append(&js->notes.waiting, &note->link);
    js->notes.waiting_bytes += body.len;
    return RB_OK;
}

enum rb_err rb_js_note_send(struct rb_js *js, uint64_t node, uint64_t home_key,
                            enum rb_js_note_kind kind, struct rb_slice body)
{
    struct rb_home_id to;
    if (js->peers == NULL || !rb_js_peers_end(js->peers, home_key, node, &to)) {
        return RB_ERR_STALE;
    }
    if (body.len >= RB_REPLICATION_FRAME_MAX) {
        return RB_ERR_LIMIT;
    }
    const bool waits = waits_for(js, to);
    enum rb_err err =
        waits ? RB_ERR_UNSUPPORTED : rb_js_peers_relay_note(js->peers, to, (uint8_t)kind, body);
    if (err != RB_ERR_UNSUPPORTED) {
        return err;
    }
    err = waits ? RB_ERR_FULL : send(js, to, (uint8_t)kind, body);
    return err == RB_ERR_FULL || err == RB_ERR_STALE ? keep(js, to, (uint8_t)kind, body) : err;
}

/* The sender's home, the kind, and the body. */
static void take_passed(struct rb_js *js, struct rb_js_call *call)
{
    if (!js->closing) {
        rb_js_notes_take(js, (struct rb_home_id){ call->number, call->body.ptr[0] },
                         rb_slice_of(call->body.ptr + 1, call->body.len - 1));
    }
}

bool rb_js_note_pass(struct rb_js *js, struct rb_slice account, struct rb_home_id from,
                     enum rb_js_note_kind kind, struct rb_slice body)
{
    const uint32_t home = rb_js_account_home(js->homes, account);
    if (home == js->options.home) {
        return false;
    }
    const uint8_t head[] = { (uint8_t)from.home, (uint8_t)kind };
    struct rb_out out;
    rb_out_init(&out, js->budget);
    rb_out_put(&out, rb_slice_of(head, sizeof(head)));
    rb_out_put(&out, body);
    if (!out.failed) {
        (void)rb_js_call_send(js, &(struct rb_js_call){ .take = take_passed,
                                                        .to = home,
                                                        .number = from.node,
                                                        .body = rb_out_slice(&out) });
    }
    rb_out_deinit(&out);
    return true;
}

void rb_js_notes_room(struct rb_js *js, struct rb_home_id to)
{
    RB_LIST_EACH_SAFE (struct waiting, note, &js->notes.waiting, link) {
        if (rb_js_same_home(note->to, to)) {
            enum rb_err err = send(js, to, note->kind, rb_slice_of(note->body, note->len));
            if (err == RB_ERR_FULL || err == RB_ERR_STALE) {
                return;
            }
            drop(js, note);
        }
    }
}

void rb_js_notes_forget(struct rb_js *js, uint64_t node)
{
    RB_LIST_EACH_SAFE (struct waiting, note, &js->notes.waiting, link) {
        if (note->to.node == node) {
            drop(js, note);
        }
    }
}

void rb_js_notes_take(struct rb_js *js, struct rb_home_id from, struct rb_slice frame)
{
    if (frame.len > 0 && frame.ptr[0] < RB_JS_NOTE_KINDS && js->notes.take[frame.ptr[0]] != NULL) {
        js->notes.take[frame.ptr[0]](js, from, rb_slice_of(frame.ptr + 1, frame.len - 1));
    }
}
