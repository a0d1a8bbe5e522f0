/* archive_old.c - reads the files of an old archive, and the records of its blocks. */
#include "js/archive/archive_old.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/number.h"
#include "js/archive/archive_state.h"
#include "js/archive/record.h"

#define ARENA_BYTES 1024
/**
 * Limit for small files: fits the state of a consumer with a few million unacknowledged messages.
 */
#define TEXT_MAX (64u << 20)

void rb_archive_old_init(struct rb_archive_old *old, struct rb_budget *budget)
{
    *old = (struct rb_archive_old){ .file = RB_ARCHIVE_OLD_NONE };
    rb_out_init(&old->text, budget);
    rb_out_init(&old->consumer, budget);
    rb_out_init(&old->removed, budget);
    rb_archive_index_init(&old->index, budget);
}

void rb_archive_old_deinit(struct rb_archive_old *old)
{
    rb_out_deinit(&old->text);
    rb_out_deinit(&old->consumer);
    rb_out_deinit(&old->removed);
    rb_archive_index_deinit(&old->index);
}

__attribute__((format(printf, 2, 3))) static enum rb_archive_next
bad_old_archive(struct rb_archive_old *old, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    (void)vsnprintf(old->why, sizeof(old->why), format, args);
    va_end(args);
    return RB_ARCHIVE_BAD;
}

/* ---- what is gone ---- */

/* Notes a removed message. Sequences outside the range were in deleted blocks, or only record the
 * last sequence. */
static void note_removed(struct rb_archive_old *old, uint64_t seq)
{
    uint8_t bytes[8];
    rb_put_le64(bytes, seq);
    if (old->first_seq != 0 && seq >= old->first_seq && seq <= old->last_seq) {
        rb_out_put(&old->removed, rb_slice_of(bytes, sizeof(bytes)));
    }
}

/* Returns the next range without messages; false: there are no more. */
static bool next_gone(struct rb_archive_old *old, struct rb_archive_entry *ret_entry)
{
    uint64_t first, last;
    if (old->indexed) {
        if (!rb_archive_index_next(&old->index, &first, &last)) {
            return false;
        }
    } else if (old->removed_at < old->removed.len) {
        first = last = rb_get_le64(old->removed.bytes + old->removed_at);
        old->removed_at += 8;
    } else if (old->used_seq > old->last_seq) {
        first = old->last_seq + 1;
        last = old->last_seq = old->used_seq;
    } else {
        return false;
    }
    *ret_entry = (struct rb_archive_entry){
        .gone_first = first,
        .gone_last = last,
        .time_ns = old->indexed ? old->index.last_ns : old->used_ns,
    };
    return true;
}

/* ---- records ---- */

static void begin_block(struct rb_archive_old *old)
{
    char text[sizeof(old->name) + 16];
    (void)snprintf(text, sizeof(text), "%s-%" PRIu32, old->name, old->block);
    rb_archive_key(&old->key, text);
    old->checksum = 0;
}

/* Takes a complete record. ENTRY: a message; MORE: nothing to return. */
static enum rb_archive_next take_record(struct rb_archive_old *old, struct rb_slice bytes,
                                        struct rb_archive_entry *ret_entry)
{
    struct rb_archive_record record;
    if (!rb_archive_record_read(bytes, &record)) {
        return bad_old_archive(old,
                               "%s: the lengths in the record behind message %" PRIu64 " are wrong",
                               old->tar.name, old->last_seq);
    }
    old->checksum = record.checksum;
    if (!rb_archive_record_holds(&record, &old->key)) {
        return bad_old_archive(old,
                               "%s: message %" PRIu64 " is damaged, its checksum does not match",
                               old->tar.name, record.seq);
    }
    if (record.seq > old->used_seq) {
        old->used_seq = record.seq;
        old->used_ns = record.time_ns;
    }
    if (record.tombstone) {
        note_removed(old, record.seq);
        return old->removed.failed ? bad_old_archive(old, "not enough memory") : RB_ARCHIVE_MORE;
    }
    if (record.erased || record.seq <= old->last_seq) {
        return RB_ARCHIVE_MORE; /* not a message, or a repeated one */
    }
    if (record.subject.len == 0 || record.subject.len > RB_MSGSTORE_SUBJECT_MAX ||
        record.text.len > RB_MSGSTORE_BYTES_MAX) {
        return bad_old_archive(old, "%s: message %" PRIu64 " is too long, or has no subject",
                               old->tar.name, record.seq);
    }
    old->first_seq = old->first_seq == 0 ? record.seq : old->first_seq;
    old->last_seq = record.seq;
    *ret_entry = (struct rb_archive_entry){
        .name = record.subject,
        .header = rb_slice_of(record.text.ptr, record.header_len),
        .payload =
            rb_slice_of(record.text.ptr + record.header_len, record.text.len - record.header_len),
        .time_ns = record.time_ns,
        .seq = record.seq,
    };
    return RB_ARCHIVE_ENTRY;
}

/* Reads up to the next message; MORE: none before the end of `bytes` or of the file. */
static enum rb_archive_next read_block(struct rb_archive_old *old, struct rb_slice *bytes,
                                       struct rb_archive_entry *ret_entry)
{
    enum rb_archive_next next = RB_ARCHIVE_MORE;
    while (next == RB_ARCHIVE_MORE && old->tar.left > 0) {
        struct rb_slice data = rb_tar_data(&old->tar, *bytes);
        uint32_t len = rb_archive_record_len(data);
        if (data.len < 4 && old->tar.left >= 4) {
            return RB_ARCHIVE_MORE;
        }
        if (len < RB_ARCHIVE_RECORD_MIN || len > RB_ARCHIVE_RECORD_MAX || len > old->tar.left) {
            return bad_old_archive(old,
                                   "%s: the record behind message %" PRIu64 " has a wrong length",
                                   old->tar.name, old->last_seq);
        }
        if (len > data.len) {
            return RB_ARCHIVE_MORE;
        }
        next = take_record(old, rb_slice_of(data.ptr, len), ret_entry);
        rb_tar_take(&old->tar, bytes, len);
    }
    return next;
}

/* ---- small files ---- */

struct archive_meta {
    struct rb_slice name;
};
static const struct rb_doc_field meta_fields[] = {
    { "name", RB_DOC_STRING, 0, offsetof(struct archive_meta, name) },
};
static const struct rb_doc_type meta_type = { "FileStreamInfo", sizeof(struct archive_meta),
                                              meta_fields, 1 };

static enum rb_archive_next take_stream(struct rb_archive_old *old,
                                        struct rb_archive_entry *ret_entry)
{
    char why[RB_DOC_ERROR_MAX] = "it is empty";
    struct rb_arena *arena;
    struct archive_meta meta = { .name = { 0 } };
    if (rb_arena_create(ARENA_BYTES, &arena) != RB_OK) {
        return bad_old_archive(old, "not enough memory");
    }
    bool read = old->text.len > 0 &&
                rb_doc_read(arena, &meta_type, rb_out_slice(&old->text), false, &meta, why);
    bool named = meta.name.len > 0 && meta.name.len < sizeof(old->name);
    if (read && named) {
        memcpy(old->name, meta.name.ptr, meta.name.len);
    }
    rb_arena_destroy(arena);
    if (!read || !named) {
        return bad_old_archive(old, "meta.inf: %s", read ? "it does not name the stream" : why);
    }
    *ret_entry = (struct rb_archive_entry){ .name = RB_S("state.json"), .payload = RB_S("{}") };
    return RB_ARCHIVE_ENTRY;
}

/* consumer: {...} becomes {"config":{...},"state":{...}} in `consumer`. */
static enum rb_archive_next take_state(struct rb_archive_old *old,
                                       struct rb_archive_entry *ret_entry)
{
    struct rb_out *out = &old->consumer;
    const char *slash = strrchr(old->tar.name, '/');
    if (out->len == 0) {
        return bad_old_archive(old, "%s: there is no meta.inf before it", old->tar.name);
    }
    rb_json_key(out, "state");
    if (!rb_archive_state_write(out, rb_out_slice(&old->text))) {
        return bad_old_archive(old, "%s: it is no state of a consumer", old->tar.name);
    }
    rb_json_object_end(out);
    if (out->failed) {
        return bad_old_archive(old, "not enough memory");
    }
    /* "obs/NAME/o.dat" -> "consumers/NAME", in `text`, which is not needed any more */
    old->text.len = 0;
    rb_out_put(&old->text, RB_S("consumers"));
    rb_out_put(&old->text, rb_slice_of(old->tar.name + 3, (size_t)(slash - old->tar.name) - 3));
    *ret_entry =
        (struct rb_archive_entry){ .name = rb_out_slice(&old->text), .payload = rb_out_slice(out) };
    return old->text.failed ? bad_old_archive(old, "not enough memory") : RB_ARCHIVE_ENTRY;
}

/* ---- files ---- */

/* "msgs/N.blk" */
static bool is_block(struct rb_slice name, uint32_t *ret_number)
{
    uint64_t number;
    struct rb_slice before = RB_S("msgs/"), behind = RB_S(".blk");
    if (!rb_slice_starts(name, before) || !rb_slice_ends(name, behind) ||
        !rb_slice_decimal(rb_slice_of(name.ptr + before.len, name.len - before.len - behind.len),
                          10, &number) ||
        number > UINT32_MAX) {
        return false;
    }
    *ret_number = (uint32_t)number;
    return true;
}

/* "obs/NAME/FILE" */
static bool is_of_consumer(struct rb_slice name, struct rb_slice file)
{
    struct rb_slice before = RB_S("obs/");
    return name.len > before.len + file.len + 1 && rb_slice_starts(name, before) &&
           rb_slice_ends(name, file) && name.ptr[name.len - file.len - 1] == '/';
}

/* Determines the kind of a file. Unneeded files are skipped, as in nats-server: checksums of
 * documents, attributes of macOS, notes. */
static enum rb_archive_old_file kind_of(struct rb_slice name, uint32_t *ret_block)
{
    if (rb_slice_equal(name, RB_S("errors.txt"))) {
        return RB_ARCHIVE_OLD_ERRORS;
    }
    if (rb_slice_equal(name, RB_S("meta.inf"))) {
        return RB_ARCHIVE_OLD_STREAM;
    }
    if (is_block(name, ret_block)) {
        return RB_ARCHIVE_OLD_BLOCK;
    }
    if (rb_slice_equal(name, RB_S("msgs/index.db"))) {
        return RB_ARCHIVE_OLD_INDEX;
    }
    if (is_of_consumer(name, RB_S("meta.inf"))) {
        return RB_ARCHIVE_OLD_CONSUMER;
    }
    return is_of_consumer(name, RB_S("o.dat")) ? RB_ARCHIVE_OLD_STATE : RB_ARCHIVE_OLD_SKIPPED;
}

static bool is_before_2_10(struct rb_slice name)
{
    return rb_slice_starts(name, RB_S("msgs/")) &&
           (rb_slice_ends(name, RB_S(".idx")) || rb_slice_ends(name, RB_S(".fss")));
}

enum rb_archive_next rb_archive_old_order(struct rb_slice bytes)
{
    struct rb_slice name, owner;
    switch (rb_tar_peek(bytes, &name, &owner)) {
    case RB_TAR_MORE:
        return RB_ARCHIVE_MORE;
    case RB_TAR_FILE:
        return rb_slice_equal(name, RB_S("meta.inf")) && rb_slice_equal(owner, RB_S("nats"))
                   ? RB_ARCHIVE_ENTRY
                   : RB_ARCHIVE_SORT;
    default:
        return RB_ARCHIVE_SORT;
    }
}

int64_t rb_archive_old_rank(struct rb_slice name)
{
    uint32_t block = 0;
    switch (kind_of(name, &block)) {
    case RB_ARCHIVE_OLD_ERRORS:
        return 0;
    case RB_ARCHIVE_OLD_STREAM:
        return 1;
    case RB_ARCHIVE_OLD_BLOCK:
        return 2 + (int64_t)block;
    case RB_ARCHIVE_OLD_INDEX:
        return INT64_MAX - 1;
    case RB_ARCHIVE_OLD_CONSUMER:
    case RB_ARCHIVE_OLD_STATE:
        return INT64_MAX;
    default:
        return is_before_2_10(name) ? 2 : -1;
    }
}

/* Begins a file. ENTRY: it may be read. */
static enum rb_archive_next begin_file(struct rb_archive_old *old)
{
    struct rb_slice name = rb_slice_text(old->tar.name);
    uint32_t block = 0;
    old->file = kind_of(name, &block);
    old->text.len = 0;
    if (old->file == RB_ARCHIVE_OLD_SKIPPED) {
        if (is_before_2_10(name)) {
            return bad_old_archive(old, "%s: unexpected content, as of nats-server before 2.10",
                                   old->tar.name);
        }
        return RB_ARCHIVE_ENTRY;
    }
    if (old->file == RB_ARCHIVE_OLD_STREAM && old->name[0] != '\0') {
        old->file = RB_ARCHIVE_OLD_SKIPPED;
        return RB_ARCHIVE_ENTRY;
    }
    if (old->file != RB_ARCHIVE_OLD_STREAM && old->file != RB_ARCHIVE_OLD_ERRORS &&
        old->name[0] == '\0') {
        return bad_old_archive(old, "%s: there is no meta.inf before it", old->tar.name);
    }
    /* The order of files is: blocks by number, the index, consumers. */
    const bool behind =
        old->all_here && (old->file == RB_ARCHIVE_OLD_BLOCK || old->file == RB_ARCHIVE_OLD_INDEX);
    if (behind || (old->file == RB_ARCHIVE_OLD_BLOCK && block <= old->block)) {
        return bad_old_archive(old, "%s: it stands behind %s", old->tar.name,
                               behind ? "the index or a consumer" : "a later block");
    }
    if (old->file == RB_ARCHIVE_OLD_BLOCK) {
        old->block = block;
        begin_block(old);
    } else if (old->file != RB_ARCHIVE_OLD_INDEX && old->tar.left > TEXT_MAX) {
        return bad_old_archive(old, "%s: it is longer than 64 MiB", old->tar.name);
    }
    return RB_ARCHIVE_ENTRY;
}

/* Reads the available part of the file. ENTRY: a message. */
static enum rb_archive_next read_file(struct rb_archive_old *old, struct rb_slice *bytes,
                                      struct rb_archive_entry *ret_entry)
{
    struct rb_slice data = rb_tar_data(&old->tar, *bytes);
    size_t taken = data.len;
    switch (old->file) {
    case RB_ARCHIVE_OLD_BLOCK:
        return read_block(old, bytes, ret_entry);
    case RB_ARCHIVE_OLD_INDEX:
        taken = rb_archive_index_feed(&old->index, data);
        if (data.len == old->tar.left) {
            taken = data.len; /* the rest is incomplete, and the index is not used */
        }
        break;
    case RB_ARCHIVE_OLD_SKIPPED:
        break;
    default:
        rb_out_put(&old->text, data);
        if (old->text.failed) {
            return bad_old_archive(old, "not enough memory");
        }
    }
    rb_tar_take(&old->tar, bytes, taken);
    return RB_ARCHIVE_MORE;
}

static const char *text_of(struct rb_archive_old *old)
{
    rb_out_put(&old->text, rb_slice_of("", 1));
    return old->text.failed ? "not enough memory" : (const char *)old->text.bytes;
}

/* Ends a complete file. MORE: nothing to return. */
static enum rb_archive_next end_file(struct rb_archive_old *old, struct rb_archive_entry *ret_entry)
{
    enum rb_archive_old_file file = old->file;
    old->file = RB_ARCHIVE_OLD_NONE;
    switch (file) {
    case RB_ARCHIVE_OLD_STREAM:
        return take_stream(old, ret_entry);
    case RB_ARCHIVE_OLD_INDEX:
        old->indexed = rb_archive_index_end(&old->index) &&
                       rb_archive_index_is_current(&old->index, old->block, old->checksum);
        old->all_here = true;
        return RB_ARCHIVE_MORE;
    case RB_ARCHIVE_OLD_CONSUMER:
        old->consumer.len = 0;
        rb_json_object(&old->consumer);
        rb_json_key(&old->consumer, "config");
        rb_out_put(&old->consumer, rb_out_slice(&old->text));
        return old->consumer.failed ? bad_old_archive(old, "not enough memory") : RB_ARCHIVE_MORE;
    case RB_ARCHIVE_OLD_STATE:
        return take_state(old, ret_entry);
    case RB_ARCHIVE_OLD_ERRORS:
        return bad_old_archive(
            old, "errors.txt: the server that wrote the archive could not finish it: %.300s",
            text_of(old));
    default:
        return RB_ARCHIVE_MORE;
    }
}

/* Moves to the next file. MORE: its header is incomplete. ENTRY: it begins. */
static enum rb_archive_next next_file(struct rb_archive_old *old, struct rb_slice *bytes)
{
    switch (rb_tar_next(&old->tar, bytes)) {
    case RB_TAR_FILE:
        return begin_file(old);
    case RB_TAR_BAD:
        return bad_old_archive(old, "%s", old->tar.why);
    case RB_TAR_END:
        return RB_ARCHIVE_END;
    case RB_TAR_MORE:
        break;
    }
    return RB_ARCHIVE_MORE;
}

enum rb_archive_next rb_archive_old_read(struct rb_archive_old *old, struct rb_slice *bytes,
                                         struct rb_archive_entry *ret_entry)
{
    for (;;) {
        if (old->all_here && next_gone(old, ret_entry)) {
            return RB_ARCHIVE_ENTRY;
        }
        enum rb_archive_next next;
        if (old->file == RB_ARCHIVE_OLD_NONE) {
            next = next_file(old, bytes);
            bool behind = next == RB_ARCHIVE_END || old->file == RB_ARCHIVE_OLD_CONSUMER;
            if (behind && !old->all_here) {
                old->all_here = true; /* the archive has no index */
                continue;
            }
            if (next != RB_ARCHIVE_ENTRY) {
                return next;
            }
        }
        next = read_file(old, bytes, ret_entry);
        if (next == RB_ARCHIVE_MORE && old->tar.left == 0) {
            next = end_file(old, ret_entry);
        } else if (next == RB_ARCHIVE_MORE) {
            return next;
        }
        if (next != RB_ARCHIVE_MORE) {
            return next;
        }
    }
}
