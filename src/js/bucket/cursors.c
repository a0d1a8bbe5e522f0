/* cursors.c - reads the names of a folder, and the blocks of an object (access.h). */
#include <inttypes.h>
#include <stdio.h>

#include "base/number.h"
#include "js/bucket/access.h"

constexpr uint32_t NAMES_PAGE_BYTES = 32 << 10;
constexpr uint32_t RECORDS_REQUEST_BYTES = 8 << 20;
constexpr uint32_t DIRECTORY_REQUEST_BYTES = 1 << 20;

/* ---- names ---- */

void rb_js_names_open(struct rb_js_access *access, struct rb_js_name_cursor *cursor,
                      const char *kind, uint64_t history)
{
    char folder[24] = "";
    if (history != 0) {
        (void)snprintf(folder, sizeof(folder), "%016" PRIx64 "/", history);
    }
    rb_js_access_cancel(access, &cursor->call);
    (void)snprintf(cursor->folder, sizeof(cursor->folder), "%s%s%s", access->bucket->prefix, kind,
                   folder);
    cursor->last[0] = '\0';
    cursor->has_asked = false;
}

static enum rb_err ask_for_page(struct rb_js_access *access, struct rb_js_name_cursor *cursor)
{
    cursor->page =
        cursor->page != nullptr ? cursor->page : rb_alloc(access->budget, NAMES_PAGE_BYTES);
    if (cursor->page == nullptr) {
        return RB_ERR_MEMORY;
    }
    cursor->call.request =
        (struct rb_bucket_request){ .verb = RB_BUCKET_LIST,
                                    .after = cursor->last[0] == '\0' ? nullptr : cursor->last,
                                    .bytes = cursor->page,
                                    .len = NAMES_PAGE_BYTES };
    cursor->at = 0;
    cursor->has_asked = true;
    rb_js_access_call(access, &cursor->call, cursor->folder);
    return RB_ERR_BUSY;
}

enum rb_err rb_js_names_next(struct rb_js_access *access, struct rb_js_name_cursor *cursor,
                             const char **ret_path)
{
    const struct rb_bucket_request *const request = &cursor->call.request;
    if (!cursor->has_asked || cursor->call.in_flight) {
        return cursor->has_asked ? RB_ERR_BUSY : ask_for_page(access, cursor);
    }
    if (rb_js_access_result(access, &cursor->call) != RB_OK) {
        cursor->has_asked = false;
        return RB_ERR_IO;
    }
    if (cursor->at == request->done_len) {
        return request->more && request->done_len > 0 ? ask_for_page(access, cursor)
                                                      : RB_ERR_MISSING;
    }
    *ret_path = (const char *)cursor->page + cursor->at;
    cursor->at += (uint32_t)strlen(*ret_path) + 1;
    (void)snprintf(cursor->last, sizeof(cursor->last), "%s", *ret_path);
    return RB_OK;
}

void rb_js_names_close(struct rb_js_access *access, struct rb_js_name_cursor *cursor)
{
    rb_js_access_cancel(access, &cursor->call);
    rb_free(access->budget, cursor->page, cursor->page == nullptr ? 0 : NAMES_PAGE_BYTES);
    cursor->page = nullptr;
    cursor->has_asked = false;
}

/* ---- blocks ---- */

static enum rb_err ask_for_bytes(struct rb_js_access *access, struct rb_js_block_cursor *cursor,
                                 size_t bytes)
{
    struct rb_out *const buffer = &cursor->buffer;
    char path[RB_BUCKET_NAME_MAX];
    if (cursor->at > 0) {
        memmove(buffer->bytes, buffer->bytes + cursor->at, buffer->len - cursor->at);
        cursor->range.offset += cursor->at;
        buffer->len -= cursor->at;
        cursor->at = 0;
    }
    const uint64_t offset = cursor->range.offset + buffer->len;
    const uint32_t len =
        (uint32_t)rb_min(rb_max(bytes, cursor->range.request_bytes), cursor->range.end - offset);
    if (!rb_out_reserve(buffer, len)) {
        buffer->failed = false;
        return RB_ERR_MEMORY;
    }
    cursor->call.request = (struct rb_bucket_request){
        .verb = RB_BUCKET_GET, .bytes = buffer->bytes + buffer->len, .offset = offset, .len = len
    };
    cursor->has_asked = true;
    rb_js_access_call(access, &cursor->call, rb_js_object_path(&cursor->name, path));
    return RB_ERR_BUSY;
}

/* RB_OK: the buffer has `bytes` behind `at`. RB_ERR_STALE: the object ends before. */
static enum rb_err fill_buffer(struct rb_js_access *access, struct rb_js_block_cursor *cursor,
                               size_t bytes)
{
    const struct rb_bucket_request *const request = &cursor->call.request;
    if (cursor->call.in_flight) {
        return RB_ERR_BUSY;
    }
    if (cursor->has_asked) {
        const enum rb_err err = rb_js_access_result(access, &cursor->call);
        cursor->has_asked = false;
        if (err != RB_OK) {
            return err;
        }
        cursor->buffer.len += request->done_len;
        cursor->taken_bytes += request->done_len;
        if (request->done_len < request->len) {
            cursor->range.end = request->offset + request->done_len;
        }
    }
    return cursor->buffer.len - cursor->at >= bytes ? RB_OK
           : cursor->range.offset + cursor->buffer.len >= cursor->range.end
               ? RB_ERR_STALE
               : ask_for_bytes(access, cursor, bytes);
}

void rb_js_cursor_open(struct rb_js_access *access, struct rb_js_block_cursor *cursor,
                       const struct rb_js_object_name *name, struct rb_js_block_range range)
{
    rb_js_access_cancel(access, &cursor->call);
    (void)snprintf(cursor->prefix, sizeof(cursor->prefix), "%.*s", RB_S_ARG(name->prefix));
    cursor->name = *name;
    cursor->name.prefix = rb_slice_text(cursor->prefix);
    cursor->range = range;
    cursor->buffer.budget = cursor->unpacked.budget = access->budget;
    cursor->buffer.len = cursor->at = cursor->shift = 0;
    cursor->has_asked = false;
    (void)fill_buffer(access, cursor, 1); /* the next call repeats a failure */
}

void rb_js_cursor_open_entry(struct rb_js_access *access, struct rb_js_block_cursor *cursor,
                             const struct rb_js_object_entry *entry)
{
    const uint64_t likely_bytes = 4096 + UINT64_C(64) * entry->count;
    rb_js_cursor_open(
        access, cursor, &entry->name,
        (struct rb_js_block_range){ entry->bytes, UINT64_MAX,
                                    (uint32_t)rb_min(likely_bytes, DIRECTORY_REQUEST_BYTES),
                                    entry->is_encrypted });
}

void rb_js_cursor_open_records(struct rb_js_access *access, struct rb_js_block_cursor *cursor,
                               const struct rb_js_object_entry *entry)
{
    rb_js_cursor_open(
        access, cursor, &entry->name,
        (struct rb_js_block_range){ 0, entry->bytes, RECORDS_REQUEST_BYTES, entry->is_encrypted });
}

enum rb_err rb_js_cursor_next(struct rb_js_access *access, struct rb_js_block_cursor *cursor,
                              struct rb_slice *ret_content)
{
    enum rb_err err = fill_buffer(access, cursor, RB_JS_BLOCK_HEAD_BYTES);
    const uint32_t len = err == RB_OK ? rb_js_block_bytes(cursor->buffer.bytes + cursor->at) : 0;
    err = err != RB_OK ? err : len == 0 ? RB_ERR_CORRUPT : fill_buffer(access, cursor, len);
    err = err == RB_ERR_STALE && cursor->at < cursor->buffer.len ? RB_ERR_CORRUPT : err;
    if (rb_js_is_unreadable(err)) {
        cursor->at = cursor->buffer.len;
        cursor->range.end = cursor->range.offset + cursor->at;
    }
    if (err != RB_OK) {
        return err;
    }
    const struct rb_js_stored_block block = { .name = &cursor->name,
                                              .offset =
                                                  cursor->range.offset + cursor->at + cursor->shift,
                                              .bytes = cursor->buffer.bytes + cursor->at,
                                              .len = len,
                                              .key = rb_js_access_key(access),
                                              .needs_key = cursor->range.needs_key };
    cursor->at += len;
    return rb_js_block_open(&block, &cursor->unpacked, ret_content);
}

enum rb_err rb_js_cursor_entry(struct rb_js_access *access, struct rb_js_block_cursor *cursor,
                               struct rb_js_object_entry *ret_entry, struct rb_slice *ret_bytes)
{
    const enum rb_err err = rb_js_cursor_next(access, cursor, ret_bytes);
    if (err != RB_OK) {
        return err == RB_ERR_STALE ? RB_ERR_CORRUPT : err;
    }
    struct rb_reader reader = rb_reader_over(*ret_bytes);
    cursor->shift = RB_JS_DIRECTORY_OFFSET - (cursor->range.offset + cursor->at);
    return rb_js_object_entry_get(&reader, ret_entry) && ret_entry->blocks.len > 0 ? RB_OK
                                                                                   : RB_ERR_CORRUPT;
}

void rb_js_cursor_close(struct rb_js_access *access, struct rb_js_block_cursor *cursor)
{
    rb_js_access_cancel(access, &cursor->call);
    rb_out_deinit(&cursor->buffer);
    rb_out_deinit(&cursor->unpacked);
}
