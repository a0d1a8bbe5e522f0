/* record.h - a record in a block of nats-server's store:
 *
 *   length of the record (4 bytes; highest bit: it has headers), sequence (8), time (8), length of
 *   the subject (2), subject, length of the headers (4, if it has some), headers, body, checksum of
 *   everything but the lengths (8)
 *
 * The highest bit of a sequence says that the message was erased or never stored. The next bit makes
 * the record a tombstone, which removes the message with that sequence.
 */
#pragma once

#include "js/archive/highway.h"
#include "ringbus/msgstore.h"

#define RB_ARCHIVE_RECORD_MIN 30u
#define RB_ARCHIVE_RECORD_MAX (RB_MSGSTORE_BYTES_MAX + RB_MSGSTORE_SUBJECT_MAX + 64u)

struct rb_archive_record {
    struct rb_slice bytes;         /* all of it */
    struct rb_slice subject, text; /* text: headers, then body */
    uint32_t header_len;
    uint64_t seq, checksum;
    int64_t time_ns;
    bool erased, tombstone;
};

/** The length that the record at the front of `bytes` announces; 0: they are fewer than four. */
uint32_t rb_archive_record_len(struct rb_slice bytes);
/** Reads the record at the front of `bytes`. False: its lengths are wrong, or it is not whole there. */
bool rb_archive_record_read(struct rb_slice bytes, struct rb_archive_record *ret_record);
/** Prepares the checksums of a file: `name` is "<stream>-<number>" for a block. */
void rb_archive_key(struct rb_highway *ret_key, const char *name);
bool rb_archive_record_holds(const struct rb_archive_record *record, const struct rb_highway *key);
