/* store_replay.c - reads staged records by their places (msgstage.h). */
#include <stdio.h>
#include <string.h>

#include "ringbus/msgstage.h"
#include "storage/store/store_opening.h"
#include "storage/store/store_writing.h"

/* An opening that finds damage renames the files that no checkpoint lists; several may have done so. */
#define ASIDE_MAX 3u

bool rb_msgstage_cover(struct rb_msgstage_window *window, const struct rb_msgstage_place *place,
                       uint32_t bytes_max)
{
    rb_assert(place->subject_bytes <= RB_MSGSTORE_SUBJECT_MAX &&
              place->payload_bytes <= RB_MSGSTORE_BYTES_MAX);
    uint64_t end = rb_disk_pad((uint64_t)place->offset +
                               rb_store_record_bytes(place->subject_bytes, place->payload_bytes));
    if (window->len == 0) {
        window->serial = place->serial;
        window->start = place->offset / RB_DISK_ALIGN * RB_DISK_ALIGN;
    } else if (place->serial != window->serial || place->offset < window->start ||
               end - window->start > bytes_max) {
        return false;
    }
    window->len = end - window->start > window->len ? (uint32_t)(end - window->start) : window->len;
    return true;
}

bool rb_msgstage_name(const struct rb_msgstore *store, uint64_t serial, uint32_t index,
                      char out[RB_MSGSTAGE_NAME_BYTES])
{
    _Static_assert(STORE_NAME_BYTES <= RB_MSGSTAGE_NAME_BYTES, "the longest name");
    char file[STORE_FILE_BYTES], aside[2 * STORE_FILE_BYTES];
    rb_store_serial_name(file, serial);
    snprintf(aside, sizeof(aside), "%s.aside%u", file, index);
    rb_store_file_name(store, out, index == 0 ? file : aside);
    return index <= ASIDE_MAX;
}

enum rb_err rb_msgstage_find(const struct rb_msgstore *store,
                             const struct rb_msgstage_window *window, uint64_t read_bytes,
                             const struct rb_msgstage_place *place, const uint8_t **ret_payload)
{
    uint64_t at = place->offset - window->start;
    const uint8_t *bytes = window->bytes + at;
    struct store_record record;
    if (read_bytes <= at || !rb_store_decode_record(rb_slice_of(bytes, read_bytes - at), &record) ||
        !rb_store_record_holds(bytes,
                               rb_store_place_key(store->seed, place->serial, place->offset))) {
        return RB_ERR_MISSING;
    }
    if ((record.flags & STORE_RECORD_ERASED) != 0) {
        return RB_ERR_CORRUPT;
    }
    if (rb_store_record_checksum(bytes) != place->checksum ||
        record.payload.len != place->payload_bytes) {
        return RB_ERR_MISSING;
    }
    *ret_payload = record.payload.ptr;
    return RB_OK;
}

static enum rb_err read_window(struct rb_msgstore *store, const char *name,
                               const struct rb_msgstage_window *window, uint64_t *ret_size)
{
    enum rb_err err = RB_ERR_IO;
    for (uint32_t tries = 0; tries < STORE_READ_TRIES && err == RB_ERR_IO; tries++) {
        err = rb_disk_read_now(store->home->disk, name, window->start, window->bytes, window->len,
                               ret_size);
    }
    return err;
}

enum rb_err rb_msgstage_read(struct rb_msgstore *store, const struct rb_msgstage_place *place,
                             uint8_t *payload)
{
    struct rb_msgstage_window window = { 0 };
    (void)rb_msgstage_cover(&window, place, 0);
    window.bytes = rb_store_take_aligned(store->home, window.len);
    if (window.bytes == NULL) {
        return RB_ERR_MEMORY;
    }
    char name[RB_MSGSTAGE_NAME_BYTES];
    const uint8_t *found = NULL;
    enum rb_err err = RB_ERR_MISSING;
    for (uint32_t i = 0; err == RB_ERR_MISSING && rb_msgstage_name(store, place->serial, i, name);
         i++) {
        uint64_t size = 0;
        err = read_window(store, name, &window, &size);
        err = err == RB_OK ? rb_msgstage_find(store, &window, size, place, &found) : err;
    }
    if (err == RB_OK) {
        memcpy(payload, found, place->payload_bytes);
    } else if (err == RB_ERR_MISSING) {
        rb_store_serial_name(name, place->serial);
        rb_store_damage(store, name, "the message that the log names at %u is damaged or missing",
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
