/* archive.h - the content of a stream's backup, without the S2 around it. Backups are written as
 * version 2 of nats-server's archives:
 *
 *   "NATSARC1" entry... end
 *   entry: uvarint name length, varint time ns, uvarint sequence, uvarint header length,
 *          uvarint payload length, name, header, payload
 *   end: an entry of zeroes
 *
 * First "state.json", then "consumers/<name>", then one entry per message, named by its subject, in
 * order. Version 1 can be read as well (archive_old.h): there consumers come last, and before them
 * the ranges of removed messages. An archive of version 1 that somebody unpacked and packed again
 * has its files in any order; for that rb_archive_read() returns SORT (archive_sort.h).
 */
#pragma once

#include "json/doc.h"

/** Limit for an error's text; long enough for names of consumers. */
#define RB_ARCHIVE_WHY_MAX 600

struct rb_archive_entry {
    struct rb_slice name, header, payload;
    int64_t time_ns;
    uint64_t seq; /* 0: not a message */
    /* not 0: not an entry, but a range without messages, even if earlier entries had some */
    uint64_t gone_first, gone_last;
};

void rb_archive_begin(struct rb_out *out);
void rb_archive_put(struct rb_out *out, const struct rb_archive_entry *entry);
void rb_archive_end(struct rb_out *out);

/** Reader of an archive that arrives in pieces of any size. */
struct rb_archive_reader {
    struct rb_out bytes; /* bytes received; those from `at` on are not read yet */
    size_t at;
    struct rb_archive_old *old; /* reader of version 1; NULL: version 2, or no data yet */
    uint64_t last_seq;          /* of the previous message */
    bool begun, ended;
    bool sorted;                  /* set by the caller: files of version 1 come in order */
    char why[RB_ARCHIVE_WHY_MAX]; /* of BAD: the place and what is wrong there */
};
enum rb_archive_next {
    RB_ARCHIVE_ENTRY,
    RB_ARCHIVE_MORE,
    RB_ARCHIVE_END,
    RB_ARCHIVE_BAD,
    RB_ARCHIVE_SORT, /* its files must be sorted first; nothing was consumed */
};

void rb_archive_reader_init(struct rb_archive_reader *reader, struct rb_budget *budget);
void rb_archive_reader_deinit(struct rb_archive_reader *reader);
/** Adds a piece, which is copied. False: no memory. */
bool rb_archive_feed(struct rb_archive_reader *reader, struct rb_slice piece);
/** Bytes that were fed and not consumed; borrowed. */
struct rb_slice rb_archive_left(const struct rb_archive_reader *reader);
/** Reads the next entry; its slices are borrowed until the next feed. */
enum rb_archive_next rb_archive_read(struct rb_archive_reader *reader,
                                     struct rb_archive_entry *ret_entry);
