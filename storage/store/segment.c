/* segment.c - encodes and decodes segment headers and records; compares each length with the
 * available data before using it. */
#include "storage/store/segment.h"

#include <string.h>

#define XXH_INLINE_ALL
#include <xxhash.h>

#include "ringbus/check.h"
#include "base/number.h"

#define HEADER_KEY UINT64_C(0x52425347736D6831)
#define CHECKSUM_AT (STORE_SEGMENT_HEADER_BYTES - 8)

void rb_store_encode_segment(uint8_t *out, const struct store_segment_header *header)
{
    struct rb_writer writer = rb_writer_over(out, STORE_SEGMENT_HEADER_BYTES);
    memset(out, 0, STORE_SEGMENT_HEADER_BYTES);
    rb_write_u32(&writer, STORE_SEGMENT_MAGIC);
    rb_write_u16(&writer, header->packs ? STORE_SEGMENT_VERSION_PACKS : STORE_SEGMENT_VERSION);
    rb_write_u16(&writer, STORE_SEGMENT_HEADER_BYTES);
    rb_write_u64(&writer, header->seed);
    rb_write_u64(&writer, header->serial);
    rb_write_u64(&writer, header->first_seq);
    rb_put_le64(out + CHECKSUM_AT, XXH3_64bits(out, CHECKSUM_AT) ^ HEADER_KEY);
}

enum rb_err rb_store_decode_segment(struct rb_slice bytes, struct store_segment_header *ret_header)
{
    struct store_segment_header header;
    struct rb_reader reader = rb_reader_over(bytes);
    if (bytes.len < STORE_SEGMENT_HEADER_BYTES || rb_read_u32(&reader) != STORE_SEGMENT_MAGIC) {
        return RB_ERR_CORRUPT;
    }
    uint16_t version = rb_read_u16(&reader);
    uint16_t header_bytes = rb_read_u16(&reader);
    if (rb_get_le64(bytes.ptr + CHECKSUM_AT) !=
        (XXH3_64bits(bytes.ptr, CHECKSUM_AT) ^ HEADER_KEY)) {
        return RB_ERR_CORRUPT;
    }
    if (version < STORE_SEGMENT_VERSION || version > STORE_SEGMENT_VERSION_PACKS ||
        header_bytes != STORE_SEGMENT_HEADER_BYTES) {
        return RB_ERR_UNSUPPORTED;
    }
    header.packs = version == STORE_SEGMENT_VERSION_PACKS;
    header.seed = rb_read_u64(&reader);
    header.serial = rb_read_u64(&reader);
    header.first_seq = rb_read_u64(&reader);
    *ret_header = header;
    return RB_OK;
}

/* ---- records ---- */

static inline uint64_t checksum_of(const uint8_t *record, uint32_t used, uint64_t key)
{
    return XXH3_64bits(record + 8, used - 8) ^ key;
}

void rb_store_encode_record(uint8_t *out, const struct rb_message *message, uint32_t flags,
                            bool check, uint64_t key)
{
    size_t subject_len = message->subject.len;
    size_t payload_len = message->payload.len;
    uint32_t used = (uint32_t)(STORE_RECORD_BYTES + subject_len + payload_len);
    rb_put_le64(out + 8, message->seq);
    rb_put_le64(out + 16, message->time_ns);
    rb_put_le64(out + 24, (uint64_t)payload_len | (uint64_t)message->header_len << 32);
    rb_put_le64(out + 32, (uint64_t)subject_len | (uint64_t)flags << 16);
    if (subject_len > 0) {
        memcpy(out + STORE_RECORD_BYTES, message->subject.ptr, subject_len);
    }
    if (payload_len > 0) {
        memcpy(out + STORE_RECORD_BYTES + subject_len, message->payload.ptr, payload_len);
    }
    memset(out + used, 0, (8 - used % 8) % 8);
    rb_put_le64(out, check ? checksum_of(out, used, key) : 0);
}

void rb_store_blank_record(uint8_t *record, enum store_record_flags flag, bool check, uint64_t key)
{
    uint32_t subject_len = record[32] | (uint32_t)record[33] << 8;
    uint32_t payload_len = (uint32_t)rb_get_le64(record + 24);
    record[34] |= (uint8_t)flag;
    memset(record + STORE_RECORD_BYTES, 0, (size_t)subject_len + payload_len);
    rb_put_le64(record,
                check ? checksum_of(record, STORE_RECORD_BYTES + subject_len + payload_len, key)
                      : 0);
}

/* `whole`: the body is in `bytes`, too. */
static inline bool decode(struct rb_slice bytes, bool whole, struct store_record *ret_record)
{
    if (bytes.len < STORE_RECORD_BYTES) {
        return false;
    }
    uint64_t lens = rb_get_le64(bytes.ptr + 24);
    uint64_t rest = rb_get_le64(bytes.ptr + 32);
    uint32_t payload_len = (uint32_t)lens;
    uint32_t header_len = (uint32_t)(lens >> 32);
    uint32_t subject_len = (uint16_t)rest;
    if (subject_len > RB_MSGSTORE_SUBJECT_MAX || payload_len > RB_MSGSTORE_BYTES_MAX ||
        header_len > payload_len || rest >> 32 != 0 ||
        rb_store_record_bytes(subject_len, whole ? payload_len : header_len) > bytes.len) {
        return false;
    }
    *ret_record = (struct store_record){
        .seq = rb_get_le64(bytes.ptr + 8),
        .time_ns = rb_get_le64(bytes.ptr + 16),
        .header_len = header_len,
        .flags = (uint16_t)(rest >> 16),
        .bytes = rb_store_record_bytes(subject_len, payload_len),
        .subject = rb_slice_of(bytes.ptr + STORE_RECORD_BYTES, subject_len),
        .payload = rb_slice_of(bytes.ptr + STORE_RECORD_BYTES + subject_len, payload_len),
    };
    return true;
}

bool rb_store_decode_record(struct rb_slice bytes, struct store_record *ret_record)
{
    return decode(bytes, true, ret_record);
}

bool rb_store_decode_head(struct rb_slice bytes, struct store_record *ret_record,
                          uint32_t *ret_body_len)
{
    if (!decode(bytes, false, ret_record)) {
        return false;
    }
    *ret_body_len = (uint32_t)ret_record->payload.len - ret_record->header_len;
    ret_record->payload.len = ret_record->header_len;
    return true;
}

uint64_t rb_store_head_checksum(const struct rb_message *message, uint32_t body_len)
{
    uint8_t numbers[40];
    rb_put_le64(numbers, message->seq);
    rb_put_le64(numbers + 8, message->time_ns);
    rb_put_le64(numbers + 16, body_len);
    rb_put_le64(numbers + 24, XXH3_64bits(message->subject.ptr, message->subject.len));
    rb_put_le64(numbers + 32, XXH3_64bits(message->payload.ptr, message->header_len));
    return XXH3_64bits(numbers, sizeof(numbers));
}

uint64_t rb_store_record_checksum(const uint8_t *record)
{
    return rb_get_le64(record);
}

bool rb_store_record_holds(const uint8_t *record, uint64_t key)
{
    uint32_t payload_len = (uint32_t)rb_get_le64(record + 24);
    uint32_t subject_len = record[32] | (uint32_t)record[33] << 8;
    return rb_get_le64(record) ==
           checksum_of(record, STORE_RECORD_BYTES + subject_len + payload_len, key);
}

/* The end of zeroes that fill a page; `at` if the bytes are not zeroes. */
static size_t behind_zeroes(struct rb_slice file, size_t at)
{
    size_t end = (at + RB_DISK_ALIGN) / RB_DISK_ALIGN * RB_DISK_ALIGN;
    size_t last = end < file.len ? end : file.len;
    for (size_t i = at; i < last; i++) {
        if (file.ptr[i] != 0) {
            return at;
        }
    }
    return end;
}

bool rb_store_scan(struct rb_slice file, uint64_t seed, uint64_t serial, uint32_t *at,
                   struct store_record *ret_record, bool *ret_damaged)
{
    size_t place = *at;
    *ret_damaged = false;
    while (place < file.len) {
        struct rb_slice rest = rb_slice_of(file.ptr + place, file.len - place);
        if (rb_store_decode_record(rest, ret_record) &&
            rb_store_record_holds(rest.ptr, rb_store_place_key(seed, serial, place))) {
            *at = (uint32_t)place;
            return true;
        }
        size_t next = behind_zeroes(file, place);
        if (next == place) {
            *ret_damaged = true;
            next = place + 8;
        }
        place = next;
    }
    *at = (uint32_t)file.len;
    return false;
}
