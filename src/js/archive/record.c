/* record.c - see record.h. */
#include "js/archive/record.h"

#include <openssl/evp.h>

#include "ringbus/check.h"
#include "base/number.h"

#define HAS_HEADERS (UINT32_C(1) << 31)
#define ERASED (UINT64_C(1) << 63)
#define TOMBSTONE (UINT64_C(1) << 62)
#define HEAD_BYTES 22u
#define SUM_BYTES 8u

uint32_t rb_archive_record_len(struct rb_slice bytes)
{
    return bytes.len < 4 ? 0 : rb_get_le32(bytes.ptr) & ~HAS_HEADERS;
}

bool rb_archive_record_read(struct rb_slice bytes, struct rb_archive_record *ret_record)
{
    const uint32_t len = rb_archive_record_len(bytes);
    if (len < RB_ARCHIVE_RECORD_MIN || len > RB_ARCHIVE_RECORD_MAX || len > bytes.len) {
        return false;
    }
    const bool headers = (rb_get_le32(bytes.ptr) & HAS_HEADERS) != 0;
    const uint32_t subject_len = rb_get_le32(bytes.ptr + 20) & UINT16_MAX;
    const uint32_t text_at = HEAD_BYTES + subject_len + (headers ? 4 : 0);
    if (text_at > len - SUM_BYTES) {
        return false;
    }
    const uint64_t seq = rb_get_le64(bytes.ptr + 4);
    *ret_record = (struct rb_archive_record){
        .bytes = rb_slice_of(bytes.ptr, len),
        .subject = rb_slice_of(bytes.ptr + HEAD_BYTES, subject_len),
        .text = rb_slice_of(bytes.ptr + text_at, len - SUM_BYTES - text_at),
        .header_len = headers ? rb_get_le32(bytes.ptr + text_at - 4) : 0,
        .seq = seq & ~(ERASED | TOMBSTONE),
        .checksum = rb_get_le64(bytes.ptr + len - SUM_BYTES),
        .time_ns = (int64_t)rb_get_le64(bytes.ptr + 12),
        .erased = (seq & ERASED) != 0,
        .tombstone = (seq & TOMBSTONE) != 0,
    };
    return ret_record->header_len <= ret_record->text.len;
}

void rb_archive_key(struct rb_highway *ret_key, const char *name)
{
    uint8_t key[RB_HIGHWAY_KEY_BYTES];
    size_t len = 0;
    const int done = EVP_Q_digest(NULL, "SHA256", NULL, name, strlen(name), key, &len);
    rb_assert(done == 1 && len == sizeof(key));
    rb_highway_init(ret_key, key);
}

bool rb_archive_record_holds(const struct rb_archive_record *record, const struct rb_highway *key)
{
    struct rb_highway hash = *key;
    rb_highway_add(&hash, rb_slice_of(record->bytes.ptr + 4, 16));
    rb_highway_add(&hash, record->subject);
    rb_highway_add(&hash, record->text);
    return rb_highway_end(&hash) == record->checksum;
}
