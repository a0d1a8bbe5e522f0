/* archive_index.h - reads index.db of nats-server, which says what sequences its blocks do not have. */
#pragma once

#include "json/doc.h"

/* The first two bytes of the file. */
#define RB_ARCHIVE_INDEX_MAGIC 11u
#define RB_ARCHIVE_INDEX_VERSION_MAX 4u

struct rb_archive_index {
    struct rb_out blocks; /* the part with the blocks; the subjects before it are skipped */
    uint8_t version;      /* 0: no data yet */
    bool bad;             /* index.db is unreadable and is ignored */
    bool listed;          /* all subjects were skipped */
    uint64_t messages, bytes, subjects_left, last_seq;
    int64_t last_ns;                    /* time of last_seq */
    uint64_t last_block, last_checksum; /* the newest block, and its last record's */
    /* ranges not returned yet */
    struct rb_slice rest, nodes;
    uint64_t blocks_left, next_seq;
    uint32_t words, bit; /* position in a node */
};

void rb_archive_index_init(struct rb_archive_index *index, struct rb_budget *budget);
void rb_archive_index_deinit(struct rb_archive_index *index);
/** Consumes whole items from the front of the file's bytes; returns how many bytes those were. */
size_t rb_archive_index_feed(struct rb_archive_index *index, struct rb_slice bytes);
/** Call at the end of the file. False: it is unreadable. */
bool rb_archive_index_end(struct rb_archive_index *index);
/** True if index.db was written after the record with this checksum, the last one of `block`, and before any other. */
static inline bool rb_archive_index_is_current(const struct rb_archive_index *index, uint64_t block,
                                               uint64_t checksum)
{
    return index->last_block == block && index->last_checksum == checksum;
}
/**
 * Returns the next range of sequences without messages; ranges may meet. False: there are no more.
 * Call only after rb_archive_index_end returned true.
 */
bool rb_archive_index_next(struct rb_archive_index *index, uint64_t *ret_first, uint64_t *ret_last);
