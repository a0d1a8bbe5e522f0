/* packed.c - compresses and unpacks runs of pages; compares each length with the available data
 * before using it. */
#include "storage/store/packed.h"

#include <string.h>

#include <lz4.h>
#define XXH_INLINE_ALL
#include <xxhash.h>

#include "ringbus/disk.h"

/** Makes the checksum of a run differ from that of a record at the same place. */
#define RUN_KEY UINT64_C(0x52424E5572756E73)

struct packed_run {
    /* size of the replaced pages; size of the data after the header */
    uint32_t bytes, packed_bytes;
};

uint64_t rb_store_run_checksum(const uint8_t *run, uint32_t packed_bytes, uint64_t seed,
                               uint64_t serial, uint64_t offset)
{
    return XXH3_64bits(run + 8, STORE_RUN_HEADER_BYTES - 8 + packed_bytes) ^
           rb_store_place_key(seed, serial, offset) ^ RUN_KEY;
}

uint32_t rb_store_pack(struct rb_slice pages, uint64_t seed, uint64_t serial, uint64_t offset,
                       uint8_t *out)
{
    if (pages.len < 2 * RB_DISK_ALIGN) {
        return 0;
    }
    int room = (int)(pages.len - RB_DISK_ALIGN - STORE_RUN_HEADER_BYTES);
    int packed = LZ4_compress_default((const char *)pages.ptr, (char *)out + STORE_RUN_HEADER_BYTES,
                                      (int)pages.len, room);
    if (packed <= 0) {
        return 0;
    }
    uint32_t used = STORE_RUN_HEADER_BYTES + (uint32_t)packed;
    struct rb_writer writer = rb_writer_over(out + 8, STORE_RUN_HEADER_BYTES - 8);
    rb_write_u32(&writer, STORE_RUN_MAGIC);
    rb_write_u32(&writer, (uint32_t)pages.len);
    rb_write_u32(&writer, (uint32_t)packed);
    rb_write_u32(&writer, 0);
    writer = rb_writer_over(out, 8);
    rb_write_u64(&writer, rb_store_run_checksum(out, (uint32_t)packed, seed, serial, offset));
    memset(out + used, 0, rb_disk_pad(used) - used);
    return rb_disk_pad(used);
}

/* Reads the header of a run. False: uncompressed pages begin here. */
static bool read_run_header(struct rb_slice bytes, uint64_t seed, uint64_t serial, uint64_t offset,
                            struct packed_run *ret_run)
{
    struct rb_reader reader = rb_reader_over(bytes);
    uint64_t checksum = rb_read_u64(&reader);
    uint32_t magic = rb_read_u32(&reader);
    ret_run->bytes = rb_read_u32(&reader);
    ret_run->packed_bytes = rb_read_u32(&reader);
    uint32_t reserved = rb_read_u32(&reader);
    return rb_reader_ok(&reader) && magic == STORE_RUN_MAGIC && reserved == 0 &&
           ret_run->packed_bytes <= bytes.len - STORE_RUN_HEADER_BYTES &&
           ret_run->bytes % RB_DISK_ALIGN == 0 && ret_run->bytes <= RB_DISK_IO_BYTES_MAX &&
           ret_run->bytes > ret_run->packed_bytes &&
           checksum ==
               rb_store_run_checksum(bytes.ptr, ret_run->packed_bytes, seed, serial, offset);
}

uint64_t rb_store_unpacked_bytes(struct rb_slice bytes, uint64_t seed, uint64_t serial,
                                 uint64_t offset, uint64_t *ret_holes)
{
    uint64_t at = 0;
    *ret_holes = 0;
    while (at < bytes.len) {
        struct rb_slice rest = rb_slice_of(bytes.ptr + at, bytes.len - at);
        struct packed_run run;
        if (read_run_header(rest, seed, serial, offset + at, &run)) {
            at += run.bytes;
            *ret_holes += run.bytes - rb_disk_pad(STORE_RUN_HEADER_BYTES + run.packed_bytes);
        } else {
            at += rest.len < RB_DISK_ALIGN ? rest.len : RB_DISK_ALIGN;
        }
    }
    return at;
}

void rb_store_unpack(struct rb_slice bytes, uint64_t seed, uint64_t serial, uint64_t offset,
                     uint8_t *out, uint64_t len)
{
    uint64_t at = 0;
    while (at < len && at < bytes.len) {
        struct rb_slice rest = rb_slice_of(bytes.ptr + at, bytes.len - at);
        struct packed_run run;
        uint64_t room = len - at;
        if (read_run_header(rest, seed, serial, offset + at, &run) && run.bytes <= room) {
            int got = LZ4_decompress_safe((const char *)rest.ptr + STORE_RUN_HEADER_BYTES,
                                          (char *)out + at, (int)run.packed_bytes, (int)run.bytes);
            uint32_t whole = got < 0 ? 0 : (uint32_t)got;
            memset(out + at + whole, 0, run.bytes - whole);
            at += run.bytes;
            continue;
        }
        uint64_t page = rest.len < RB_DISK_ALIGN ? rest.len : RB_DISK_ALIGN;
        page = page < room ? page : room;
        memcpy(out + at, rest.ptr, page);
        at += page;
    }
    if (at < len) {
        memset(out + at, 0, len - at);
    }
}
