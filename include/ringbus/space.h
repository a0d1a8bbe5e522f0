/* space.h - the free space of the file system that the homes of a server share.
 *
 * Only a checkpoint frees the space of removed messages, and it needs room for all messages that are
 * not written yet. So whoever takes much space at once, a log for a file or a store for compaction,
 * claims it first. A claim counts until its home has asked the disk again (js/space.c).
 */
#pragma once

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

struct rb_space {
    _Atomic uint64_t free_bytes;    /* the disk's last answer to any home */
    _Atomic uint64_t owed_bytes;    /* what the stores of all homes have yet to write */
    _Atomic uint64_t claimed_bytes; /* by all homes */
    _Atomic bool refused;           /* a log had no space for a record; js/ballast.c clears it */
};

/** The part of one home; its shard alone uses it. */
struct rb_space_share {
    struct rb_space *space;
    uint64_t owed_bytes, claimed_bytes;
    /* the home's log keeps files of this size at least, as its reserve for a full disk */
    uint64_t log_file_bytes;
    /* the log's files grow to this size at most, until the server has probed for a quota; 0: no bound */
    uint64_t log_file_bytes_max;
    bool known;        /* the disk has told its free space */
    bool awaits_probe; /* the start has not looked for a quota yet, so compaction waits */
    bool tight;        /* it is nearly full, so the log keeps one spare, and small files */
};

/**
 * True if `bytes` may be taken: at least `keep_bytes` stay free beside what is owed and claimed, and
 * a quarter of the room for the publishes that the homes have not counted yet. `share` may be NULL.
 */
static inline bool rb_space_claim(struct rb_space_share *share, uint64_t bytes, uint64_t keep_bytes)
{
    if (share == NULL || !share->known) {
        return true;
    }
    struct rb_space *const space = share->space;
    const uint64_t claimed_bytes = atomic_fetch_add(&space->claimed_bytes, bytes) + bytes;
    const uint64_t owed_bytes = atomic_load(&space->owed_bytes);
    const uint64_t free_bytes = atomic_load(&space->free_bytes);
    const uint64_t room_bytes = free_bytes > owed_bytes ? free_bytes - owed_bytes : 0;
    if (claimed_bytes + keep_bytes > room_bytes || claimed_bytes > room_bytes / 4 * 3) {
        atomic_fetch_sub(&space->claimed_bytes, bytes);
        return false;
    }
    share->claimed_bytes += bytes;
    return true;
}
