/* archive.c - writes and reads the entries of a backup. The reader returns an entry when all its
 * bytes have arrived. */
#include "js/archive/archive.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "js/archive/archive_old.h"
#include "base/varint.h"
#include "ringbus/msgstore.h"

#define MAGIC RB_S("NATSARC1")
#define PLACE_MAX 64
#define NAME_MAX_BYTES (RB_MSGSTORE_SUBJECT_MAX + 64)

/* ---- writing ---- */

static void put_uvarint(struct rb_out *out, uint64_t value)
{
    uint8_t bytes[RB_VARINT_MAX];
    rb_out_add(out, bytes, (size_t)(rb_varint_put(bytes, value) - bytes));
}

void rb_archive_begin(struct rb_out *out)
{
    rb_out_put(out, MAGIC);
}

void rb_archive_put(struct rb_out *out, const struct rb_archive_entry *entry)
{
    put_uvarint(out, entry->name.len);
    put_uvarint(out, (uint64_t)entry->time_ns << 1 ^ (uint64_t)(entry->time_ns >> 63));
    put_uvarint(out, entry->seq);
    put_uvarint(out, entry->header.len);
    put_uvarint(out, entry->payload.len);
    rb_out_put(out, entry->name);
    rb_out_put(out, entry->header);
    rb_out_put(out, entry->payload);
}

void rb_archive_end(struct rb_out *out)
{
    rb_out_put(out, rb_slice_of("\0\0\0\0\0", 5));
}

/* ---- reading ---- */

void rb_archive_reader_init(struct rb_archive_reader *reader, struct rb_budget *budget)
{
    *reader = (struct rb_archive_reader){ .at = 0 };
    rb_out_init(&reader->bytes, budget);
}

void rb_archive_reader_deinit(struct rb_archive_reader *reader)
{
    if (reader->old != NULL) {
        rb_archive_old_deinit(reader->old);
        rb_free(reader->bytes.budget, reader->old, sizeof(*reader->old));
    }
    rb_out_deinit(&reader->bytes);
}

bool rb_archive_feed(struct rb_archive_reader *reader, struct rb_slice piece)
{
    struct rb_out *bytes = &reader->bytes;
    if (reader->at > 0) {
        memmove(bytes->bytes, bytes->bytes + reader->at, bytes->len - reader->at);
        bytes->len -= reader->at;
        reader->at = 0;
    }
    rb_out_put(bytes, piece);
    return !bytes->failed;
}

struct rb_slice rb_archive_left(const struct rb_archive_reader *reader)
{
    return rb_slice_of(reader->bytes.bytes + reader->at, reader->bytes.len - reader->at);
}

__attribute__((format(printf, 2, 3))) static enum rb_archive_next
bad(struct rb_archive_reader *reader, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    (void)vsnprintf(reader->why, sizeof(reader->why), format, args);
    va_end(args);
    return RB_ARCHIVE_BAD;
}

/* Determines the format by the first bytes. ENTRY: it is known. */
static enum rb_archive_next begin(struct rb_archive_reader *reader, struct rb_slice *left)
{
    size_t have = left->len < MAGIC.len ? left->len : MAGIC.len;
    if (have == 0 || memcmp(left->ptr, MAGIC.ptr, have) == 0) {
        if (have < MAGIC.len) {
            return RB_ARCHIVE_MORE;
        }
        *left = rb_slice_of(left->ptr + MAGIC.len, left->len - MAGIC.len);
    } else if (left->len < RB_TAR_BLOCK) {
        return RB_ARCHIVE_MORE;
    } else if (!rb_tar_begins(*left)) {
        return bad(reader, "neither an archive of version 2 (NATSARC1) nor one of version 1 (tar)");
    } else if (!reader->sorted && rb_archive_old_order(*left) != RB_ARCHIVE_ENTRY) {
        return rb_archive_old_order(*left);
    } else {
        reader->old = rb_alloc(reader->bytes.budget, sizeof(*reader->old));
        if (reader->old == NULL) {
            return bad(reader, "not enough memory");
        }
        rb_archive_old_init(reader->old, reader->bytes.budget);
    }
    reader->begun = true;
    return RB_ARCHIVE_ENTRY;
}

static enum rb_archive_next read_old(struct rb_archive_reader *reader, struct rb_slice *left,
                                     struct rb_archive_entry *ret_entry)
{
    enum rb_archive_next next =
        reader->ended ? RB_ARCHIVE_END : rb_archive_old_read(reader->old, left, ret_entry);
    if (next == RB_ARCHIVE_END) {
        reader->ended = true;
        *left = rb_slice_of(left->ptr + left->len, 0); /* zeroes */
    }
    return next == RB_ARCHIVE_BAD ? bad(reader, "%s", reader->old->why) : next;
}

/* Describes the place of the entry being read, by the message before it. */
static const char *place_of(const struct rb_archive_reader *reader, char out[PLACE_MAX])
{
    if (reader->last_seq == 0) {
        return "before the first message";
    }
    (void)snprintf(out, PLACE_MAX, "behind message %" PRIu64, reader->last_seq);
    return out;
}

enum rb_archive_next rb_archive_read(struct rb_archive_reader *reader,
                                     struct rb_archive_entry *ret_entry)
{
    struct rb_slice left = rb_archive_left(reader);
    uint64_t numbers[5];
    char place[PLACE_MAX];
    if (!reader->begun) {
        enum rb_archive_next next = begin(reader, &left);
        if (next != RB_ARCHIVE_ENTRY) {
            return next;
        }
    }
    if (reader->old != NULL) {
        enum rb_archive_next next = read_old(reader, &left, ret_entry);
        reader->at = reader->bytes.len - left.len;
        return next;
    }
    reader->at = reader->bytes.len - left.len;
    if (reader->ended) {
        return left.len == 0 ? RB_ARCHIVE_END
                             : bad(reader, "there are bytes behind the end of the archive");
    }
    for (int i = 0; i < 5; i++) {
        int taken = rb_varint_take(&left, &numbers[i]);
        if (taken <= 0) {
            return taken == 0 ? RB_ARCHIVE_MORE
                              : bad(reader, "%s: a number is longer than 64 bits",
                                    place_of(reader, place));
        }
    }
    uint64_t name = numbers[0], header = numbers[3], payload = numbers[4];
    if (name > NAME_MAX_BYTES || header > RB_MSGSTORE_BYTES_MAX ||
        payload > RB_MSGSTORE_BYTES_MAX || header + payload > RB_MSGSTORE_BYTES_MAX) {
        return bad(reader,
                   "%s: an entry is too long: name %" PRIu64 ", headers %" PRIu64 ", body %" PRIu64
                   " bytes",
                   place_of(reader, place), name, header, payload);
    }
    if (left.len < name + header + payload) {
        return RB_ARCHIVE_MORE;
    }
    const uint8_t *end = left.ptr + name + header + payload;
    reader->at = (size_t)(end - reader->bytes.bytes);
    if (name == 0) {
        if (numbers[1] != 0 || numbers[2] != 0 || header != 0 || payload != 0) {
            return bad(reader, "%s: an entry has no name", place_of(reader, place));
        }
        reader->ended = true;
        return left.ptr + left.len == end
                   ? RB_ARCHIVE_END
                   : bad(reader, "there are bytes behind the end of the archive");
    }
    reader->last_seq = numbers[2];
    *ret_entry = (struct rb_archive_entry){
        .name = rb_slice_of(left.ptr, name),
        .header = rb_slice_of(left.ptr + name, header),
        .payload = rb_slice_of(left.ptr + name + header, payload),
        .time_ns = (int64_t)rb_unzigzag(numbers[1]),
        .seq = numbers[2],
    };
    return RB_ARCHIVE_ENTRY;
}
