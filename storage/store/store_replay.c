/* store_replay.c - reads staged records by their places after a restart (msgstage.h). */
#include <stdio.h>
#include <string.h>

#include "ringbus/msgstage.h"
#include "storage/store/store_opening.h"
#include "storage/store/store_writing.h"

/* An opening that finds damage renames the files that no checkpoint lists; several may have done so. */
#define ASIDE_MAX 3u

/* Pages of a file around a record. */
struct window {
    uint8_t *bytes;
    uint32_t len;
    uint64_t start;
};

/* RB_ERR_MISSING: the file is not there, or has something else; RB_ERR_CORRUPT: the record is erased. */
static enum rb_err read_from(struct rb_msgstore *store, const char *file,
                             const struct rb_msgstage_place *place, const struct window *window,
                             struct store_record *ret_record)
{
    char name[STORE_NAME_BYTES];
    uint64_t size = 0, at = place->offset - window->start;
    enum rb_err err = RB_ERR_IO;
    rb_store_file_name(store, name, file);
    for (uint32_t tries = 0; tries < STORE_READ_TRIES && err == RB_ERR_IO; tries++) {
        err = rb_disk_read_now(store->home->disk, name, window->start, window->bytes, window->len,
                               &size);
    }
    if (err != RB_OK) {
        return err;
    }
    const uint8_t *record = window->bytes + at;
    if (size <= at || !rb_store_decode_record(rb_slice_of(record, size - at), ret_record) ||
        !rb_store_record_holds(record,
                               rb_store_place_key(store->seed, place->serial, place->offset))) {
        return RB_ERR_MISSING;
    }
    if ((ret_record->flags & STORE_RECORD_ERASED) != 0) {
        return RB_ERR_CORRUPT;
    }
    return rb_store_record_checksum(record) == place->checksum &&
                   ret_record->payload.len == place->payload_bytes
               ? RB_OK
               : RB_ERR_MISSING;
}

enum rb_err rb_msgstage_read(struct rb_msgstore *store, const struct rb_msgstage_place *place,
                             uint8_t *payload)
{
    rb_assert(place->subject_bytes <= RB_MSGSTORE_SUBJECT_MAX &&
              place->payload_bytes <= RB_MSGSTORE_BYTES_MAX);
    struct window window = { .start = place->offset / RB_DISK_ALIGN * RB_DISK_ALIGN };
    window.len =
        (uint32_t)rb_store_pad(place->offset % RB_DISK_ALIGN +
                               rb_store_record_bytes(place->subject_bytes, place->payload_bytes));
    window.bytes = rb_store_take_aligned(store->home, window.len);
    if (window.bytes == NULL) {
        return RB_ERR_MEMORY;
    }
    char file[STORE_FILE_BYTES], aside[2 * STORE_FILE_BYTES];
    struct store_record record;
    rb_store_serial_name(file, place->serial);
    enum rb_err err = read_from(store, file, place, &window, &record);
    for (uint32_t number = 1; number <= ASIDE_MAX && err == RB_ERR_MISSING; number++) {
        snprintf(aside, sizeof(aside), "%s.aside%u", file, number);
        err = read_from(store, aside, place, &window, &record);
    }
    if (err == RB_OK) {
        memcpy(payload, record.payload.ptr, record.payload.len);
    } else if (err == RB_ERR_MISSING) {
        rb_store_damage(store, file, "the message that the log names at %u is damaged or missing",
                        place->offset);
        err = RB_ERR_CORRUPT;
    }
    rb_store_give_aligned(store->home, window.bytes, window.len);
    return err;
}

void rb_msgstage_lose(struct rb_msgstore *store, uint64_t seq)
{
    struct rb_index_message entry;
    if (!rb_index_find(store->index, seq, &entry)) {
        return; /* a limit has removed it */
    }
    struct store_segment *segment = rb_store_segment_of(store, seq);
    struct store_block *block = segment->blocks[rb_store_block_of(segment, entry.place)];
    uint32_t at = entry.place - block->start;
    rb_assert(at >= block->written && at >= block->flight_end);
    rb_store_blank_record(rb_store_block_bytes(store->home, block) + at, STORE_RECORD_LOST, true,
                          rb_store_place_key(store->seed, segment->serial, entry.place));
}
