/* segment.h - the format of segment files. docs/internals/ondisk.md describes it in words, with the rule for
 * changes.
 *
 *   file:   header (64) | record | record | ... | zeroes | record | ...
 *   record: checksum, sequence, time, lengths, flags (40) | subject | payload
 *           | zeroes up to the next multiple of 8
 *
 * 1. Everything is little-endian. A record begins at a multiple of 8; zeroes between records end at
 *    a multiple of 4096.
 * 2. A record's checksum covers its bytes and its place: store, segment and offset. So bytes of
 *    another store, another file or another place are never taken for a record.
 */
#pragma once

#include "ringbus/msgstore.h"
#include "base/number.h"

#define STORE_SEGMENT_MAGIC 0x47534252u /* "RBSG" */
#define STORE_SEGMENT_VERSION 1
#define STORE_SEGMENT_VERSION_PACKS 2 /* it may have runs (packed.h) */
#define STORE_SEGMENT_HEADER_BYTES 64u
#define STORE_RECORD_BYTES 40u

enum store_record_flags {
    STORE_RECORD_ERASED = 1, /* subject and payload are zeroes */
    /* the body was found damaged when the record was copied: there is none, or zeroes */
    STORE_RECORD_LOST = 2,
};

struct store_segment_header {
    uint64_t seed, serial, first_seq;
    bool packs;
};

struct store_record {
    uint64_t seq, time_ns;
    uint32_t header_len, flags, bytes; /* bytes: with padding */
    struct rb_slice subject, payload;
};

static inline struct rb_message rb_store_message_of(const struct store_record *record)
{
    return (struct rb_message){ .seq = record->seq,
                                .time_ns = record->time_ns,
                                .subject = record->subject,
                                .payload = record->payload,
                                .header_len = record->header_len };
}

void rb_store_encode_segment(uint8_t *out, const struct store_segment_header *header);
/**
 * Reads a header; `bytes` may be short. RB_ERR_CORRUPT; RB_ERR_UNSUPPORTED: written by an unknown
 * version.
 */
[[nodiscard]] enum rb_err rb_store_decode_segment(struct rb_slice bytes,
                                                  struct store_segment_header *ret_header);

/** Size of a record on disk and in memory, with padding. */
static inline uint32_t rb_store_record_bytes(size_t subject_bytes, size_t payload_bytes)
{
    return (uint32_t)((STORE_RECORD_BYTES + subject_bytes + payload_bytes + 7) / 8 * 8);
}

/** Seed for the checksum of a record at this place. */
static inline uint64_t rb_store_place_key(uint64_t seed, uint64_t serial, uint64_t offset)
{
    return rb_mix64(seed + serial * UINT64_C(0x9E3779B97F4A7C15) + offset);
}

/**
 * Writes rb_store_record_bytes() bytes. Without `check` the checksum is 0, for records that never
 * leave memory.
 */
void rb_store_encode_record(uint8_t *out, const struct rb_message *message, uint32_t flags,
                            bool check, uint64_t key);
/** Overwrites subject and payload of an existing record with zeroes; `flag` says why. */
void rb_store_blank_record(uint8_t *record, enum store_record_flags flag, bool check, uint64_t key);
/** The checksum as it stands in the record. */
uint64_t rb_store_record_checksum(const uint8_t *record);
/**
 * Decodes a record without checking its checksum; false: it does not fit into `bytes`. Slices point
 * into `bytes`.
 */
bool rb_store_decode_record(struct rb_slice bytes, struct store_record *ret_record);
/** The same for the head of a record: the payload has only the headers. */
bool rb_store_decode_head(struct rb_slice bytes, struct store_record *ret_record,
                          uint32_t *ret_body_len);
/** A checksum of all that a message has beside the bytes of its body. */
uint64_t rb_store_head_checksum(const struct rb_message *message, uint32_t body_len);
/** True if the checksum is right; call after rb_store_decode_record returned true. */
bool rb_store_record_holds(const uint8_t *record, uint64_t key);
/**
 * Finds the next record in the bytes of a segment file at or after *at, which is set to its offset;
 * false: there is none. *ret_damaged: the bytes in between are neither a record nor zeroes up to a
 * page.
 */
bool rb_store_scan(struct rb_slice file, uint64_t seed, uint64_t serial, uint32_t *at,
                   struct store_record *ret_record, bool *ret_damaged);
