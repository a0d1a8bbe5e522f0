/* download.c - reads a whole manifest into memory, since a running leader soon deletes it, and checks it (access.h). */
#include "base/number.h"
#include "js/bucket/access.h"

constexpr uint32_t MANIFEST_REQUEST_BYTES = 1 << 20;

void rb_js_download_open(struct rb_js_access *access, struct rb_js_download *download,
                         const struct rb_js_object_name *name)
{
    rb_js_download_close(access, download);
    *download = (struct rb_js_download){ .items.budget = access->budget };
    rb_js_cursor_open(access, &download->cursor, name,
                      (struct rb_js_block_range){ 0, UINT64_MAX, MANIFEST_REQUEST_BYTES, false });
}

void rb_js_download_close(struct rb_js_access *access, struct rb_js_download *download)
{
    rb_js_cursor_close(access, &download->cursor);
    rb_out_deinit(&download->items);
}

static struct rb_reader items_within(const struct rb_js_download *download, size_t from, size_t to)
{
    return rb_reader_over(rb_slice_of(download->items.bytes + from, to - from));
}

struct rb_reader rb_js_download_items(const struct rb_js_download *download,
                                      enum rb_js_item_kind kind)
{
    return items_within(download, download->offsets[kind], download->offsets[kind + 1]);
}

/* False: the item cannot follow those before it. */
static bool count_item(struct rb_js_download *download, const struct rb_js_manifest_item *item,
                       size_t offset)
{
    struct rb_msgstore_state *const state = &download->head.state;
    if (item->kind < download->kind || (item->kind == RB_JS_ITEM_HEAD) != (offset == 0) ||
        download->kind == RB_JS_ITEM_END) {
        return false;
    }
    while (download->kind < item->kind) {
        download->offsets[++download->kind] = offset;
    }
    const uint64_t left = state->last_seq - download->run_end;
    if (item->kind == RB_JS_ITEM_HEAD) {
        *state = item->head.state;
        state->messages = 0;
    } else if (item->kind == RB_JS_ITEM_RUN) {
        state->first_seq = state->messages == 0 ? item->run.gap + 1 : state->first_seq;
        state->messages += item->run.count;
        download->run_end += item->run.gap + item->run.count;
        return item->run.gap <= left && item->run.count <= left - item->run.gap;
    }
    download->consumer_count += item->kind == RB_JS_ITEM_CONSUMER;
    download->object_count += item->kind == RB_JS_ITEM_OBJECT;
    download->object_bytes += item->kind == RB_JS_ITEM_OBJECT ? item->object.bytes : 0;
    return true;
}

/* The items do not move any more. */
static void take_both_ends(struct rb_js_download *download)
{
    struct rb_msgstore_state state = download->head.state;
    struct rb_js_manifest_item item;
    struct rb_reader reader = rb_js_download_items(download, RB_JS_ITEM_HEAD);
    (void)rb_js_manifest_item_get(&reader, &item);
    state.first_seq = state.messages == 0 ? state.last_seq + 1 : state.first_seq;
    state.deleted = state.last_seq + 1 - state.first_seq - state.messages;
    download->head = item.head;
    download->head.state = state;
    reader = items_within(download, download->offsets[RB_JS_ITEM_END], download->items.len);
    (void)rb_js_manifest_item_get(&reader, &item);
    download->end = item.end;
}

enum rb_err rb_js_download_step(struct rb_js_access *access, struct rb_js_download *download)
{
    struct rb_slice content;
    const enum rb_err err = rb_js_cursor_next(access, &download->cursor, &content);
    if (err != RB_OK) {
        return err == RB_ERR_STALE ? RB_ERR_CORRUPT : err;
    }
    rb_out_put(&download->items, content);
    if (download->items.failed) {
        return RB_ERR_MEMORY;
    }
    /* What a later version adds to the last item is left unread. */
    for (struct rb_reader reader = rb_reader_over(content);
         rb_reader_rest(&reader).len > 0 && download->kind != RB_JS_ITEM_END;) {
        const size_t offset = download->items.len - rb_reader_rest(&reader).len;
        struct rb_js_manifest_item item;
        if (!rb_js_manifest_item_get(&reader, &item) || !count_item(download, &item, offset)) {
            return RB_ERR_CORRUPT;
        }
    }
    if (download->kind != RB_JS_ITEM_END) {
        return RB_ERR_FULL;
    }
    rb_js_cursor_close(access, &download->cursor);
    take_both_ends(download);
    return RB_OK;
}

/* ---- runs ---- */

static void enter_next_run(struct rb_js_run_cursor *cursor)
{
    struct rb_js_manifest_item item;
    const bool goes_on = rb_js_manifest_item_get(&cursor->runs, &item);
    cursor->seq = goes_on ? cursor->run_end + item.run.gap + 1 : 0;
    cursor->run_end = goes_on ? cursor->seq + item.run.count - 1 : 0;
}

struct rb_js_run_cursor rb_js_runs_of(const struct rb_js_download *download)
{
    struct rb_js_run_cursor cursor = { .runs = rb_js_download_items(download, RB_JS_ITEM_RUN) };
    enter_next_run(&cursor);
    return cursor;
}

uint64_t rb_js_runs_pass(struct rb_js_run_cursor *cursor, uint64_t seq)
{
    uint64_t count = 0;
    while (cursor->seq != 0 && cursor->seq <= seq) {
        count += rb_min(seq, cursor->run_end) - cursor->seq + 1;
        if (seq < cursor->run_end) {
            cursor->seq = seq + 1;
        } else {
            enter_next_run(cursor);
        }
    }
    return count;
}
