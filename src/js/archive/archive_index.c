/* archive_index.c - index.db of nats-server 2.10 to 2.15:
 *
 *   11, version 1 to 4; messages, bytes, first sequence, its time, last sequence, its time,
 *   number of subjects; per subject: length, text, messages, first block, last block (before
 *     version 4 only with several messages)
 *   number of blocks; per block: number, bytes, first sequence, its time, last sequence, its time,
 *     number of deleted ones in between, TTLs (from version 2), schedules (from version 3), and the
 *     set of deleted ones if there are any
 *   number of the last block, checksum of its last record, checksum of all
 *
 * Numbers are uvarints, except in a set, which has: 22, version, nodes, size (4 bytes each), and
 * per node its base, 32 or 64 words of bits, and two bytes that are not needed here. Nodes are
 * unordered.
 */
#include "js/archive/archive_index.h"

#include "base/varint.h"

#define SET_MAGIC 22u
#define SUBJECT_MAX (1u << 20)
#define SUM_BYTES 8u

void rb_archive_index_init(struct rb_archive_index *index, struct rb_budget *budget)
{
    *index = (struct rb_archive_index){ .next_seq = 1 };
    rb_out_init(&index->blocks, budget);
}

void rb_archive_index_deinit(struct rb_archive_index *index)
{
    rb_out_deinit(&index->blocks);
}

/* Like rb_varint_take for `count` numbers; `from` moves only if all were read. */
static int take_numbers(struct rb_slice *from, uint64_t *ret_values, uint32_t count)
{
    struct rb_slice at = *from;
    for (uint32_t i = 0; i < count; i++) {
        int taken = rb_varint_take(&at, &ret_values[i]);
        if (taken <= 0) {
            return taken;
        }
    }
    *from = at;
    return 1;
}

static int take_head(struct rb_archive_index *index, struct rb_slice *bytes)
{
    uint64_t numbers[7];
    if (bytes->len < 2) {
        return 0;
    }
    struct rb_slice at = rb_slice_of(bytes->ptr + 2, bytes->len - 2);
    if (bytes->ptr[0] != RB_ARCHIVE_INDEX_MAGIC || bytes->ptr[1] == 0 ||
        bytes->ptr[1] > RB_ARCHIVE_INDEX_VERSION_MAX) {
        return -1;
    }
    int taken = take_numbers(&at, numbers, 7);
    if (taken == 1) {
        index->version = bytes->ptr[1];
        index->messages = numbers[0];
        index->bytes = numbers[1];
        index->last_seq = numbers[4];
        index->last_ns = (int64_t)rb_unzigzag(numbers[5]);
        index->subjects_left = numbers[6];
        *bytes = at;
    }
    return taken;
}

static int take_subject(const struct rb_archive_index *index, struct rb_slice *bytes)
{
    struct rb_slice at = *bytes;
    uint64_t len, numbers[2], last;
    int taken = rb_varint_take(&at, &len);
    if (taken <= 0 || len > SUBJECT_MAX) {
        return taken <= 0 ? taken : -1;
    }
    if (at.len < len) {
        return 0;
    }
    at = rb_slice_of(at.ptr + len, at.len - len);
    if (len > 0) {
        taken = take_numbers(&at, numbers, 2);
        if (taken == 1 && (numbers[0] > 1 || index->version >= 4)) {
            taken = rb_varint_take(&at, &last);
        }
    }
    if (taken == 1) {
        *bytes = at;
    }
    return taken;
}

size_t rb_archive_index_feed(struct rb_archive_index *index, struct rb_slice bytes)
{
    struct rb_slice left = bytes;
    int taken = 1;
    while (!index->bad && !index->listed && taken == 1) {
        if (index->version == 0) {
            taken = take_head(index, &left);
        } else if (index->subjects_left > 0) {
            taken = take_subject(index, &left);
            index->subjects_left -= taken == 1;
        } else {
            index->listed = true;
        }
        index->bad = taken < 0;
    }
    if (index->listed && !index->bad) {
        rb_out_put(&index->blocks, left);
        index->bad = index->blocks.failed;
    }
    return index->listed || index->bad ? bytes.len : bytes.len - left.len;
}

struct index_block {
    uint64_t first, last;
    struct rb_slice nodes;
    uint32_t words;
};

static bool take_set(struct rb_slice *from, struct index_block *block)
{
    struct rb_reader reader = rb_reader_over(*from);
    uint8_t magic = rb_read_u8(&reader), version = rb_read_u8(&reader);
    uint64_t nodes = rb_read_u32(&reader);
    (void)rb_read_u32(&reader);
    block->words = version == 1 ? 64 : 32;
    block->nodes = rb_read_slice(&reader, nodes * (8 * (block->words + 1) + 2));
    *from = rb_reader_rest(&reader);
    return rb_reader_ok(&reader) && magic == SET_MAGIC && (version == 1 || version == 2);
}

static bool take_block(struct rb_slice *from, uint8_t version, struct index_block *ret_block)
{
    uint64_t numbers[9];
    *ret_block = (struct index_block){ 0 };
    if (take_numbers(from, numbers, version >= 3 ? 9 : 6u + version) != 1) {
        return false;
    }
    ret_block->first = numbers[2];
    ret_block->last = numbers[4];
    return numbers[6] == 0 || take_set(from, ret_block);
}

bool rb_archive_index_end(struct rb_archive_index *index)
{
    struct rb_slice at = rb_out_slice(&index->blocks);
    struct index_block last;
    uint64_t count;
    if (index->bad || !index->listed || rb_varint_take(&at, &count) != 1) {
        return false;
    }
    index->blocks_left = count;
    index->rest = at;
    for (uint64_t i = 0; i < count; i++) {
        if (!take_block(&at, index->version, &last)) {
            return false;
        }
    }
    if (rb_varint_take(&at, &index->last_block) != 1 || at.len < 2 * SUM_BYTES) {
        return false;
    }
    struct rb_reader reader = rb_reader_over(at);
    index->last_checksum = rb_read_u64(&reader);
    return true;
}

static bool has_bit(struct rb_slice node, uint32_t bit)
{
    return (node.ptr[8 + bit / 8] >> (bit % 8) & 1) != 0;
}

/* The next run of bits of the first node; false: there is none, and the next one is the first. */
static bool next_run(struct rb_archive_index *index, uint64_t *ret_first, uint64_t *ret_last)
{
    uint32_t bits = 64 * index->words;
    size_t node_bytes = 8 * (index->words + 1) + 2;
    struct rb_reader reader = rb_reader_over(index->nodes);
    uint64_t base = rb_read_u64(&reader);
    while (index->bit < bits && !has_bit(index->nodes, index->bit)) {
        index->bit++;
    }
    if (index->bit == bits) {
        index->nodes = rb_slice_of(index->nodes.ptr + node_bytes, index->nodes.len - node_bytes);
        index->bit = 0;
        return false;
    }
    *ret_first = base + index->bit;
    while (index->bit < bits && has_bit(index->nodes, index->bit)) {
        index->bit++;
    }
    *ret_last = base + index->bit - 1;
    return true;
}

bool rb_archive_index_next(struct rb_archive_index *index, uint64_t *ret_first, uint64_t *ret_last)
{
    for (;;) {
        struct index_block block = { .first = index->last_seq + 1, .last = index->last_seq };
        while (index->nodes.len > 0) {
            if (next_run(index, ret_first, ret_last)) {
                return true;
            }
        }
        bool was_all = index->blocks_left == 0;
        if (!was_all) {
            (void)take_block(&index->rest, index->version, &block); /* it was checked before */
            index->blocks_left--;
            index->nodes = block.nodes;
            index->words = block.words;
        }
        uint64_t from = index->next_seq;
        index->next_seq = block.last + 1 > from ? block.last + 1 : from;
        if (block.first > from) {
            *ret_first = from;
            *ret_last = block.first - 1;
            return true;
        }
        if (was_all) {
            return false;
        }
    }
}
