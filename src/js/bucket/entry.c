/* entry.c - names, entries and records as bytes (format.h). */
#include "js/bucket/format.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/ascii.h"
#include "base/number.h"

#define NAME_BYTES 26u      /* beside the prefix */
#define ENTRY_BYTES 33u     /* beside name and blocks */
#define PATH_TAIL_BYTES 50u /* "HISTORY/TIME-RANDOM" */

/* ---- names ---- */

bool rb_js_object_name_equal(const struct rb_js_object_name *a, const struct rb_js_object_name *b)
{
    return a->time_ns == b->time_ns && a->random == b->random && a->term == b->term &&
           a->history == b->history && a->is_manifest == b->is_manifest &&
           rb_slice_equal(a->prefix, b->prefix);
}

const char *rb_js_object_path(const struct rb_js_object_name *name, char out[RB_BUCKET_NAME_MAX])
{
    (void)snprintf(out, RB_BUCKET_NAME_MAX,
                   "%.*s%s%016" PRIx64 "/%016" PRIx64 "-%08" PRIx32 "%08" PRIx32,
                   RB_S_ARG(name->prefix), name->is_manifest ? RB_JS_MANIFESTS : RB_JS_OBJECTS,
                   name->history, name->time_ns, name->term, name->random);
    return out;
}

bool rb_js_object_name_of(struct rb_slice path, struct rb_js_object_name *ret_name)
{
    if (path.len < PATH_TAIL_BYTES) {
        return false;
    }
    struct rb_js_object_name name = { .prefix = rb_slice_of(path.ptr, path.len - PATH_TAIL_BYTES) };
    const char *const tail = (const char *)path.ptr + name.prefix.len;
    name.is_manifest = rb_slice_ends(name.prefix, RB_S(RB_JS_MANIFESTS));
    name.prefix.len -=
        rb_min(name.prefix.len, strlen(name.is_manifest ? RB_JS_MANIFESTS : RB_JS_OBJECTS));
    char again[RB_BUCKET_NAME_MAX];
    uint64_t halves;
    if (name.prefix.len > RB_BUCKET_PREFIX_MAX + 1 || !rb_hex_u64(tail, &name.history) ||
        !rb_hex_u64(tail + 17, &name.time_ns) || !rb_hex_u64(tail + 34, &halves)) {
        return false;
    }
    name.term = (uint32_t)(halves >> 32);
    name.random = (uint32_t)halves;
    *ret_name = name;
    return rb_slice_equal(rb_slice_text(rb_js_object_path(&name, again)), path);
}

bool rb_js_deleted_name_of(const char *path, struct rb_js_object_name *ret_name)
{
    const struct rb_slice whole = rb_slice_text(path);
    return rb_slice_ends(whole, RB_S(RB_JS_DELETED)) &&
           rb_js_object_name_of(rb_slice_of(path, whole.len - strlen(RB_JS_DELETED)), ret_name) &&
           ret_name->is_manifest;
}

const char *rb_js_owner_mark_path(const struct rb_js_owner_mark *mark, const char *prefix,
                                  char out[RB_BUCKET_NAME_MAX])
{
    (void)snprintf(out, RB_BUCKET_NAME_MAX,
                   "%.201s" RB_JS_OWNERS "%016" PRIx64 "-%016" PRIx64 "-%016" PRIx64 "-%016" PRIx64
                   "-%016" PRIx64,
                   prefix, mark->store, mark->run, mark->cluster, mark->server, mark->until_ns);
    return out;
}

bool rb_js_owner_mark_of(const char *path, const char *prefix, struct rb_js_owner_mark *ret_mark)
{
    uint64_t *const numbers[] = { &ret_mark->store, &ret_mark->run, &ret_mark->cluster,
                                  &ret_mark->server, &ret_mark->until_ns };
    char again[RB_BUCKET_NAME_MAX];
    const size_t begin = strlen(prefix) + strlen(RB_JS_OWNERS);
    bool ok = strlen(path) == begin + 17 * _Countof(numbers) - 1;
    for (size_t i = 0; ok && i < _Countof(numbers); i++) {
        ok = rb_hex_u64(path + begin + 17 * i, numbers[i]);
    }
    return ok && strcmp(rb_js_owner_mark_path(ret_mark, prefix, again), path) == 0;
}

void rb_js_object_name_put(struct rb_out *out, const struct rb_js_object_name *name)
{
    uint8_t bytes[NAME_BYTES];
    struct rb_writer writer = rb_writer_over(bytes, sizeof(bytes));
    rb_write_u64(&writer, name->history);
    rb_write_u64(&writer, name->time_ns);
    rb_write_u32(&writer, name->term);
    rb_write_u32(&writer, name->random);
    rb_write_u8(&writer, name->is_manifest);
    rb_write_u8(&writer, (uint8_t)name->prefix.len);
    rb_out_add(out, bytes, sizeof(bytes));
    rb_out_put(out, name->prefix);
}

bool rb_js_object_name_get(struct rb_reader *reader, struct rb_js_object_name *ret_name)
{
    ret_name->history = rb_read_u64(reader);
    ret_name->time_ns = rb_read_u64(reader);
    ret_name->term = rb_read_u32(reader);
    ret_name->random = rb_read_u32(reader);
    ret_name->is_manifest = rb_read_u8(reader) != 0;
    ret_name->prefix = rb_read_slice(reader, rb_read_u8(reader));
    return rb_reader_ok(reader) && ret_name->prefix.len <= RB_BUCKET_PREFIX_MAX + 1;
}

/* ---- entries ---- */

void rb_js_object_entry_put(struct rb_out *out, const struct rb_js_object_entry *entry)
{
    uint8_t bytes[ENTRY_BYTES];
    struct rb_writer writer = rb_writer_over(bytes, sizeof(bytes));
    rb_write_u64(&writer, entry->first_seq);
    rb_write_u64(&writer, entry->last_seq);
    rb_write_u32(&writer, entry->count);
    rb_write_u32(&writer, entry->bytes);
    rb_write_u32(&writer, entry->plain_bytes);
    rb_write_u8(&writer, entry->is_encrypted);
    rb_write_u32(&writer, (uint32_t)(entry->blocks.len / RB_JS_BLOCK_ENTRY_BYTES));
    rb_js_object_name_put(out, &entry->name);
    rb_out_add(out, bytes, sizeof(bytes));
    rb_out_put(out, entry->blocks);
    if (entry->blocks.len > 0 && entry->directory_bytes > 0) {
        rb_put_le32(bytes, entry->directory_bytes);
        rb_out_add(out, bytes, sizeof(uint32_t));
    }
}

/* The blocks begin with the object's first message, ascend, and end with the object. */
static bool blocks_are_sound(const struct rb_js_object_entry *entry)
{
    uint64_t seq = 0;
    uint32_t end = 0;
    for (size_t at = 0; at < entry->blocks.len; at += RB_JS_BLOCK_ENTRY_BYTES) {
        const uint64_t next_seq = rb_get_le64(entry->blocks.ptr + at);
        const uint32_t next_end = rb_get_le32(entry->blocks.ptr + at + 8);
        if ((at == 0 ? next_seq != entry->first_seq : next_seq <= seq) ||
            next_end < (uint64_t)end + RB_JS_BLOCK_HEAD_BYTES) {
            return false;
        }
        seq = next_seq;
        end = next_end;
    }
    return entry->blocks.len == 0 || (seq <= entry->last_seq && end == entry->bytes);
}

bool rb_js_object_entry_get(struct rb_reader *reader, struct rb_js_object_entry *ret_entry)
{
    const bool is_named = rb_js_object_name_get(reader, &ret_entry->name);
    ret_entry->first_seq = rb_read_u64(reader);
    ret_entry->last_seq = rb_read_u64(reader);
    ret_entry->count = rb_read_u32(reader);
    ret_entry->bytes = rb_read_u32(reader);
    ret_entry->plain_bytes = rb_read_u32(reader);
    ret_entry->is_encrypted = rb_read_u8(reader) != 0;
    ret_entry->blocks =
        rb_read_slice(reader, (size_t)rb_read_u32(reader) * RB_JS_BLOCK_ENTRY_BYTES);
    ret_entry->directory_bytes =
        ret_entry->blocks.len > 0 && rb_reader_rest(reader).len > 0 ? rb_read_u32(reader) : 0;
    return is_named && rb_reader_ok(reader) && ret_entry->first_seq <= ret_entry->last_seq &&
           blocks_are_sound(ret_entry);
}

void rb_js_block_entry_put(struct rb_out *out, uint64_t first_seq, uint32_t end)
{
    uint8_t bytes[RB_JS_BLOCK_ENTRY_BYTES];
    rb_put_le64(bytes, first_seq);
    rb_put_le32(bytes + 8, end);
    rb_out_add(out, bytes, sizeof(bytes));
}

struct rb_js_block_place rb_js_block_place_of(const struct rb_js_object_entry *entry, uint64_t seq)
{
    struct rb_js_block_place place = { .last_seq = entry->last_seq };
    for (size_t at = 0; at < entry->blocks.len; at += RB_JS_BLOCK_ENTRY_BYTES) {
        const uint64_t first_seq = rb_get_le64(entry->blocks.ptr + at);
        if (first_seq > seq) {
            place.last_seq = first_seq - 1;
            break;
        }
        place.first_seq = first_seq;
        place.offset += place.bytes;
        place.bytes = rb_get_le32(entry->blocks.ptr + at + 8) - place.offset;
    }
    return place;
}

/* ---- records ---- */

void rb_js_record_put(struct rb_out *out, const struct rb_message *message)
{
    const size_t bytes = rb_js_record_bytes(message);
    if (!rb_out_reserve(out, bytes)) {
        return;
    }
    uint8_t *const at = out->bytes + out->len;
    rb_put_le64(at, message->seq);
    rb_put_le64(at + 8, message->time_ns);
    rb_put_le32(at + 16, (uint32_t)message->payload.len);
    rb_put_le32(at + 20, message->header_len);
    at[24] = (uint8_t)message->subject.len;
    at[25] = (uint8_t)(message->subject.len >> 8);
    memcpy(at + RB_JS_RECORD_HEAD_BYTES, message->subject.ptr, message->subject.len);
    if (message->payload.len > 0) {
        memcpy(at + bytes - message->payload.len, message->payload.ptr, message->payload.len);
    }
    out->len += bytes;
}

bool rb_js_record_take(struct rb_slice *records, struct rb_message *ret_message)
{
    if (records->len < RB_JS_RECORD_HEAD_BYTES) {
        return false;
    }
    const uint8_t *const at = records->ptr;
    const size_t payload_len = rb_get_le32(at + 16), subject_len = at[24] | (size_t)at[25] << 8;
    const size_t bytes = RB_JS_RECORD_HEAD_BYTES + subject_len + payload_len;
    const uint32_t header_len = rb_get_le32(at + 20);
    if (bytes > records->len || header_len > payload_len || subject_len == 0 ||
        subject_len > RB_MSGSTORE_SUBJECT_MAX) {
        return false;
    }
    *ret_message =
        (struct rb_message){ .seq = rb_get_le64(at),
                             .time_ns = rb_get_le64(at + 8),
                             .subject = rb_slice_of(at + RB_JS_RECORD_HEAD_BYTES, subject_len),
                             .payload = rb_slice_of(at + bytes - payload_len, payload_len),
                             .header_len = header_len };
    *records = rb_slice_of(at + bytes, records->len - bytes);
    return true;
}
