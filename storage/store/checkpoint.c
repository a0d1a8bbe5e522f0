/* checkpoint.c - encodes and decodes checkpoints. Decoded counts, lengths and orders have been
 * checked. */
#include "storage/store/checkpoint.h"

#include <string.h>

#include <lz4.h>
#define XXH_INLINE_ALL
#include <xxhash.h>

#include "ringbus/check.h"
#include "base/number.h"
#include "storage/index/columns.h"

#define CHECKPOINT_HEADER_KEY UINT64_C(0x5242434B736D6831)
#define MARK_KEY UINT64_C(0x5242434D736D6831)
#define MARK_MAGIC 0x4D434252u   /* "RBCM" */
#define PACKED_MAGIC 0x47504252u /* "RBPG"; no frame begins with its first byte */
#define PACKED_HEADER_BYTES 8u
#define FLAG_PACKS 1u
#define FLAG_MARKS 2u
#define FLAG_STAGED 4u
#define FLAG_UNWIPED 8u
#define FLAG_ERASED 16u
#define FLAG_SPARSE 32u
#define PAGE_FULL_BULK 0x8000u
#define SEGMENT_PACKS 1u
#define SEGMENT_EXPOSED 2u
#define SEGMENT_REMOTE 4u
#define CHECKPOINT_CHECKSUM_AT (CHECKPOINT_HEADER_BYTES - 8)
#define BLOCK_COUNT_AT 28u /* offset in the entry of a segment */

void rb_checkpoint_encode(uint8_t *out, const struct checkpoint_header *header)
{
    struct rb_writer writer = rb_writer_over(out, CHECKPOINT_HEADER_BYTES);
    memset(out, 0, CHECKPOINT_HEADER_BYTES);
    rb_write_u32(&writer, CHECKPOINT_MAGIC);
    bool more = header->staged || header->blob_bytes > CHECKPOINT_BLOB_SHORT;
    rb_write_u16(&writer, header->remote   ? CHECKPOINT_VERSION_REMOTE
                          : header->sparse ? CHECKPOINT_VERSION_SPARSE
                          : more           ? CHECKPOINT_VERSION_MORE
                                           : CHECKPOINT_VERSION);
    rb_write_u16(&writer, CHECKPOINT_HEADER_BYTES);
    rb_write_u64(&writer, header->seed);
    rb_write_u64(&writer, header->generation);
    rb_write_u64(&writer, header->index);
    rb_write_u64(&writer, header->before_index);
    rb_write_u64(&writer, header->next_serial);
    rb_write_u64(&writer, header->first_seq);
    rb_write_u64(&writer, header->last_seq);
    rb_write_u64(&writer, header->table_offset);
    rb_write_u64(&writer, header->table_bytes);
    rb_write_u64(&writer, header->table_checksum);
    rb_write_u32(&writer, header->page_count);
    rb_write_u32(&writer, header->segment_count);
    rb_write_u32(&writer, header->blob_bytes);
    rb_write_u32(&writer, (header->packs ? FLAG_PACKS : 0) | (header->marks ? FLAG_MARKS : 0) |
                              (header->staged ? FLAG_STAGED : 0) |
                              (header->unwiped ? FLAG_UNWIPED : 0) |
                              (header->erased ? FLAG_ERASED : 0) |
                              (header->remote && header->sparse ? FLAG_SPARSE : 0));
    writer = rb_writer_over(out + CHECKPOINT_CHECKSUM_AT, 8);
    rb_write_u64(&writer, XXH3_64bits(out, CHECKPOINT_CHECKSUM_AT) ^ CHECKPOINT_HEADER_KEY);
}

static bool header_sound(const struct checkpoint_header *h)
{
    uint64_t least = (uint64_t)h->page_count * CHECKPOINT_PAGE_ENTRY_BYTES +
                     (uint64_t)h->segment_count * CHECKPOINT_SEGMENT_BYTES + h->blob_bytes;
    uint64_t most = least + (uint64_t)h->segment_count * CHECKPOINT_BLOCKS_MAX * sizeof(uint16_t);
    const uint64_t pages_end = rb_checkpoint_page_at(h->page_count);
    const uint64_t shared = h->table_offset % RB_DISK_ALIGN;
    return h->generation > 0 && h->before_index <= h->index && h->next_serial > 0 &&
           h->first_seq > 0 && h->first_seq <= h->last_seq + 1 &&
           h->page_count <= CHECKPOINT_PAGES_MAX && h->segment_count <= CHECKPOINT_SEGMENTS_MAX &&
           h->blob_bytes <= RB_MSGSTORE_BLOB_MAX && h->table_bytes >= least &&
           h->table_bytes <= most && h->table_bytes < UINT64_C(1) << 40 &&
           (shared == 0 || (h->sparse && shared + h->table_bytes <= RB_DISK_ALIGN)) &&
           h->table_offset >= CHECKPOINT_PAGES_AT && h->table_offset <= pages_end &&
           h->table_offset + RB_PAGE_BYTES >= pages_end;
}

enum rb_err rb_checkpoint_decode(struct rb_slice bytes, struct checkpoint_header *ret_header)
{
    struct checkpoint_header header;
    if (bytes.len < CHECKPOINT_HEADER_BYTES) {
        return RB_ERR_CORRUPT;
    }
    struct rb_reader reader = rb_reader_over(bytes);
    struct rb_reader tail = rb_reader_over(rb_slice_of(bytes.ptr + CHECKPOINT_CHECKSUM_AT, 8));
    if (rb_read_u32(&reader) != CHECKPOINT_MAGIC ||
        rb_read_u64(&tail) !=
            (XXH3_64bits(bytes.ptr, CHECKPOINT_CHECKSUM_AT) ^ CHECKPOINT_HEADER_KEY)) {
        return RB_ERR_CORRUPT;
    }
    uint16_t version = rb_read_u16(&reader);
    if (version == 0 || version > CHECKPOINT_VERSION_REMOTE ||
        rb_read_u16(&reader) != CHECKPOINT_HEADER_BYTES) {
        return RB_ERR_UNSUPPORTED;
    }
    header.seed = rb_read_u64(&reader);
    header.generation = rb_read_u64(&reader);
    header.index = rb_read_u64(&reader);
    header.before_index = rb_read_u64(&reader);
    header.next_serial = rb_read_u64(&reader);
    header.first_seq = rb_read_u64(&reader);
    header.last_seq = rb_read_u64(&reader);
    header.table_offset = rb_read_u64(&reader);
    header.table_bytes = rb_read_u64(&reader);
    header.table_checksum = rb_read_u64(&reader);
    header.page_count = rb_read_u32(&reader);
    header.segment_count = rb_read_u32(&reader);
    header.blob_bytes = rb_read_u32(&reader);
    uint32_t flags = version >= CHECKPOINT_VERSION         ? rb_read_u32(&reader)
                     : version == CHECKPOINT_VERSION_PACKS ? FLAG_PACKS
                                                           : 0;
    header.remote = version == CHECKPOINT_VERSION_REMOTE;
    header.sparse =
        version == CHECKPOINT_VERSION_SPARSE || (header.remote && (flags & FLAG_SPARSE) != 0);
    header.packs = (flags & FLAG_PACKS) != 0;
    header.marks = (flags & FLAG_MARKS) != 0;
    header.staged = (flags & FLAG_STAGED) != 0;
    header.unwiped = (flags & FLAG_UNWIPED) != 0;
    header.erased = (flags & FLAG_ERASED) != 0;
    if (!header_sound(&header)) {
        return RB_ERR_CORRUPT;
    }
    *ret_header = header;
    return RB_OK;
}

static uint32_t mark_bit(const struct checkpoint_mark *mark, uint32_t page)
{
    uint32_t pages_per_bit = mark->page_count / (CHECKPOINT_MARK_BYTES * 8) + 1;
    return page / pages_per_bit;
}

void rb_checkpoint_mark_page(struct checkpoint_mark *mark, uint32_t page)
{
    uint32_t bit = mark_bit(mark, page);
    mark->bits[bit / 8] |= (uint8_t)(1u << bit % 8);
}

bool rb_checkpoint_marked(const struct checkpoint_mark *mark, uint32_t page)
{
    uint32_t bit = mark_bit(mark, page);
    return page >= mark->page_count || (mark->bits[bit / 8] >> bit % 8 & 1) != 0;
}

void rb_checkpoint_encode_mark(uint8_t *out, const struct checkpoint_mark *mark)
{
    struct rb_writer writer = rb_writer_over(out, CHECKPOINT_COPY_BYTES);
    rb_write_u32(&writer, MARK_MAGIC);
    rb_write_u32(&writer, mark->page_count);
    rb_write_u64(&writer, mark->seed);
    rb_write_u64(&writer, mark->newest);
    rb_write_u64(&writer, 0);
    rb_write_slice(&writer, rb_slice_of(mark->bits, sizeof(mark->bits)));
    rb_write_u64(&writer, XXH3_64bits(out, rb_writer_len(&writer)) ^ MARK_KEY);
    rb_assert(writer.ok && rb_writer_len(&writer) == CHECKPOINT_COPY_BYTES);
}

bool rb_checkpoint_decode_mark(const uint8_t *bytes, struct checkpoint_mark *ret_mark)
{
    struct rb_reader reader = rb_reader_over(rb_slice_of(bytes, CHECKPOINT_COPY_BYTES));
    struct rb_reader tail = rb_reader_over(rb_slice_of(bytes + CHECKPOINT_COPY_BYTES - 8, 8));
    if (rb_read_u32(&reader) != MARK_MAGIC ||
        rb_read_u64(&tail) != (XXH3_64bits(bytes, CHECKPOINT_COPY_BYTES - 8) ^ MARK_KEY)) {
        return false;
    }
    ret_mark->page_count = rb_read_u32(&reader);
    ret_mark->seed = rb_read_u64(&reader);
    ret_mark->newest = rb_read_u64(&reader);
    (void)rb_read_u64(&reader);
    memcpy(ret_mark->bits, reader.at, sizeof(ret_mark->bits));
    return true;
}

uint64_t rb_checkpoint_table_checksum(const struct checkpoint_header *header, struct rb_slice table)
{
    return XXH3_64bits(table.ptr, table.len) ^ rb_mix64(header->seed + header->generation);
}

struct checkpoint_sum *rb_checkpoint_sum_create(void)
{
    return (struct checkpoint_sum *)XXH3_createState();
}

void rb_checkpoint_sum_destroy(struct checkpoint_sum *sum)
{
    (void)XXH3_freeState((XXH3_state_t *)sum);
}

void rb_checkpoint_sum_begin(struct checkpoint_sum *sum)
{
    (void)XXH3_64bits_reset((XXH3_state_t *)sum);
}

void rb_checkpoint_sum_add(struct checkpoint_sum *sum, struct rb_slice piece)
{
    (void)XXH3_64bits_update((XXH3_state_t *)sum, piece.ptr, piece.len);
}

uint64_t rb_checkpoint_sum_end(const struct checkpoint_sum *sum,
                               const struct checkpoint_header *header)
{
    return XXH3_64bits_digest((const XXH3_state_t *)sum) ^
           rb_mix64(header->seed + header->generation);
}

uint32_t rb_checkpoint_page_len(const uint8_t *page)
{
    static const uint8_t zeroes[4096];
    uint32_t len = RB_PAGE_BYTES;
    while (len > 0 && memcmp(page + len - sizeof(zeroes), zeroes, sizeof(zeroes)) == 0) {
        len -= (uint32_t)sizeof(zeroes);
    }
    while (len > 0 && memcmp(page + len - 8, zeroes, 8) == 0) {
        len -= 8;
    }
    return len;
}

uint64_t rb_checkpoint_page_checksum(uint64_t seed, uint32_t number, struct rb_slice page)
{
    return XXH3_64bits(page.ptr, page.len) ^
           rb_mix64(seed ^ (number + UINT64_C(1)) * UINT64_C(0x9E3779B97F4A7C15));
}

uint32_t rb_checkpoint_pack(uint8_t *page, uint32_t len, uint8_t *scratch)
{
    const uint32_t whole = (uint32_t)rb_disk_pad(len);
    if (whole <= RB_DISK_ALIGN) {
        return len;
    }
    rb_columns_from_page(scratch, page, whole);
    const int bytes =
        LZ4_compress_default((const char *)scratch, (char *)page + PACKED_HEADER_BYTES, (int)whole,
                             (int)(whole - RB_DISK_ALIGN - PACKED_HEADER_BYTES));
    if (bytes <= 0) {
        rb_columns_to_page(page, scratch, whole);
        return len;
    }
    struct rb_writer writer = rb_writer_over(page, PACKED_HEADER_BYTES);
    rb_write_u32(&writer, PACKED_MAGIC);
    rb_write_u32(&writer, (uint32_t)bytes);
    const uint32_t end = PACKED_HEADER_BYTES + (uint32_t)bytes;
    memset(page + end, 0, rb_disk_pad(end) - end);
    return end;
}

bool rb_checkpoint_unpack(uint8_t *page, size_t read_bytes, uint32_t len, uint8_t *scratch)
{
    const uint32_t whole = (uint32_t)rb_disk_pad(len);
    struct rb_reader reader = rb_reader_over(rb_slice_of(page, rb_min(read_bytes, whole)));
    if (rb_read_u32(&reader) != PACKED_MAGIC) {
        return read_bytes >= len;
    }
    const struct rb_slice packed = rb_read_slice(&reader, rb_read_u32(&reader));
    if (!rb_reader_ok(&reader) || LZ4_decompress_safe((const char *)packed.ptr, (char *)scratch,
                                                      (int)packed.len, (int)whole) != (int)whole) {
        return false;
    }
    rb_columns_to_page(page, scratch, whole);
    return true;
}

void rb_checkpoint_write_page(struct rb_writer *writer, const struct checkpoint_page *page)
{
    rb_write_u32(writer, page->len);
    rb_write_u16(writer, page->hole_blocks);
    rb_write_u16(writer, page->packed_blocks | (page->is_full_bulk ? PAGE_FULL_BULK : 0));
    rb_write_u64(writer, page->checksum);
}

void rb_checkpoint_write_segment(struct rb_writer *writer, const struct checkpoint_segment *segment)
{
    rb_write_u64(writer, segment->serial);
    rb_write_u64(writer, segment->first_seq);
    rb_write_u32(writer, segment->bytes);
    rb_write_u32(writer, segment->live_bytes);
    rb_write_u32(writer, segment->live_count);
    rb_write_u32(writer, segment->block_count);
    rb_write_u32(writer, segment->hole_bytes / RB_DISK_ALIGN);
    rb_write_u32(writer, (segment->packs ? SEGMENT_PACKS : 0) |
                             (segment->exposed ? SEGMENT_EXPOSED : 0) |
                             (segment->remote ? SEGMENT_REMOTE : 0));
    rb_write_slice(writer, segment->blocks);
}

void rb_checkpoint_set_holes(struct rb_slice *table, uint32_t hole_bytes)
{
    struct rb_reader reader = rb_reader_over(*table);
    (void)rb_read_slice(&reader, BLOCK_COUNT_AT);
    uint32_t block_count = rb_read_u32(&reader);
    struct rb_writer writer = rb_writer_over((uint8_t *)(uintptr_t)reader.at, 4);
    rb_write_u32(&writer, hole_bytes / RB_DISK_ALIGN);
    size_t skip = CHECKPOINT_SEGMENT_BYTES + block_count * sizeof(uint16_t);
    *table = rb_slice_of(table->ptr + skip, table->len - skip);
}

enum rb_err rb_checkpoint_read_page(struct rb_reader *reader, struct checkpoint_page *ret_page)
{
    ret_page->len = rb_read_u32(reader);
    ret_page->hole_blocks = (uint8_t)rb_min(rb_read_u16(reader), CHECKPOINT_PAGE_BLOCKS);
    const uint32_t form = rb_read_u16(reader);
    ret_page->packed_blocks = (uint8_t)rb_min(form & ~PAGE_FULL_BULK, CHECKPOINT_PAGE_BLOCKS);
    ret_page->is_full_bulk = (form & PAGE_FULL_BULK) != 0;
    ret_page->checksum = rb_read_u64(reader);
    return rb_reader_ok(reader) && ret_page->len <= RB_PAGE_BYTES && ret_page->len % 8 == 0
               ? RB_OK
               : RB_ERR_CORRUPT;
}

enum rb_err rb_checkpoint_read_segment(struct rb_reader *reader,
                                       const struct checkpoint_segment *before,
                                       struct checkpoint_segment *ret_segment)
{
    struct checkpoint_segment s;
    s.serial = rb_read_u64(reader);
    s.first_seq = rb_read_u64(reader);
    s.bytes = rb_read_u32(reader);
    s.live_bytes = rb_read_u32(reader);
    s.live_count = rb_read_u32(reader);
    s.block_count = rb_read_u32(reader);
    uint64_t hole_bytes = (uint64_t)rb_read_u32(reader) * RB_DISK_ALIGN;
    const uint32_t flags = rb_read_u32(reader);
    s.packs = (flags & SEGMENT_PACKS) != 0;
    s.exposed = (flags & SEGMENT_EXPOSED) != 0;
    s.remote = (flags & SEGMENT_REMOTE) != 0;
    s.hole_bytes = (uint32_t)hole_bytes;
    if (!rb_reader_ok(reader) || s.serial == 0 || hole_bytes > s.bytes ||
        s.block_count > (s.remote ? 0 : CHECKPOINT_BLOCKS_MAX) ||
        (before->serial != 0 && s.first_seq <= before->first_seq) || s.bytes % RB_DISK_ALIGN != 0) {
        return RB_ERR_CORRUPT;
    }
    s.blocks = rb_read_slice(reader, (size_t)s.block_count * sizeof(uint16_t));
    if (!rb_reader_ok(reader)) {
        return RB_ERR_CORRUPT;
    }
    struct rb_reader lens = rb_reader_over(s.blocks);
    uint64_t whole = 0;
    for (uint32_t i = 0; i < s.block_count; i++) {
        uint16_t len = rb_read_u16(&lens);
        whole += (uint64_t)len * RB_DISK_ALIGN;
        if (len == 0) {
            return RB_ERR_CORRUPT;
        }
    }
    if (whole != s.bytes) {
        return RB_ERR_CORRUPT;
    }
    *ret_segment = s;
    return RB_OK;
}
