/* columns.c - turns the frames of a page into columns of differences, and back.
 *
 * 1. A table ends with its frame. The bytes before it stay as they are, and the first of them gives its shape.
 * 2. A table has at least TILE rows of at least TILE bytes. Large blocks are arrays, and are cut into rows of TILE bytes.
 * 3. BIAS gives small differences of both signs the same high bytes.
 */
#include "storage/index/columns.h"

#include <string.h>

#include "base/number.h"
#include "storage/index/pages_inside.h"

#define TILE 16u
#define BIAS 0x80808080u

typedef uint8_t tile_row __attribute__((vector_size(TILE), aligned(1), may_alias));
typedef uint32_t word_pair __attribute__((vector_size(8), aligned(1), may_alias));

struct frame_table {
    size_t offset, row_count, row_bytes;
};

static struct frame_table table_of(const uint8_t *frame)
{
    const uint32_t class = frame[offsetof(struct rb_pages_frame, class_plus)] - 1u;
    const bool small = class < RB_PAGES_CLASSES && rb_pages_class_blocks[class] >= TILE;
    const size_t row_bytes = small ? rb_pages_class_bytes[class] : TILE;
    const size_t row_count = RB_PAGES_BLOCK_MAX / row_bytes;
    return (struct frame_table){ RB_PAGES_FRAME_BYTES - row_count * row_bytes, row_count,
                                 row_bytes };
}

/* Four of these transpose a tile. */
__attribute__((always_inline)) static inline void interleave(tile_row *to, const tile_row *from)
{
#pragma GCC unroll 8
    for (size_t i = 0; i < TILE / 2; i++) {
        const tile_row a = from[i], b = from[i + TILE / 2];
        to[2 * i] =
            __builtin_shufflevector(a, b, 0, 16, 1, 17, 2, 18, 3, 19, 4, 20, 5, 21, 6, 22, 7, 23);
        to[2 * i + 1] = __builtin_shufflevector(a, b, 8, 24, 9, 25, 10, 26, 11, 27, 12, 28, 13, 29,
                                                14, 30, 15, 31);
    }
}

static void transpose_tile(uint8_t *to, size_t to_width, const uint8_t *from, size_t from_width)
{
    tile_row a[TILE], b[TILE];
#pragma GCC unroll 16
    for (size_t i = 0; i < TILE; i++) {
        a[i] = *(const tile_row *)(from + i * from_width);
    }
    interleave(b, a);
    interleave(a, b);
    interleave(b, a);
    interleave(a, b);
#pragma GCC unroll 16
    for (size_t i = 0; i < TILE; i++) {
        *(tile_row *)(to + i * to_width) = a[i];
    }
}

/* The last tile in each direction overlaps the one before it. */
static void transpose(uint8_t *to, const uint8_t *from, size_t height, size_t width)
{
    for (size_t row = 0; row < height; row += TILE) {
        for (size_t column = 0; column < width; column += TILE) {
            const size_t y = rb_min(row, height - TILE), x = rb_min(column, width - TILE);
            transpose_tile(to + x * height + y, height, from + y * width + x, width);
        }
    }
}

static void split_frame(uint8_t *columns, const uint8_t *frame)
{
    const struct frame_table table = table_of(frame);
    const uint8_t *const rows = frame + table.offset;
    uint8_t differences[RB_PAGES_BLOCK_MAX];
    memcpy(differences, rows, table.row_bytes);
#pragma GCC unroll 4
    for (size_t at = table.row_bytes; at < table.row_count * table.row_bytes;
         at += sizeof(word_pair)) {
        *(word_pair *)(differences + at) = *(const word_pair *)(rows + at) -
                                           *(const word_pair *)(rows + at - table.row_bytes) + BIAS;
    }
    memcpy(columns, frame, table.offset);
    transpose(columns + table.offset, differences, table.row_count, table.row_bytes);
}

static void join_frame(uint8_t *frame, const uint8_t *columns)
{
    const struct frame_table table = table_of(columns);
    memcpy(frame, columns, table.offset);
    transpose(frame + table.offset, columns + table.offset, table.row_bytes, table.row_count);
    for (size_t x = 0; x < table.row_bytes; x += sizeof(word_pair)) {
        uint8_t *at = frame + table.offset + x;
        word_pair sum = *(const word_pair *)at;
#pragma GCC unroll 4
        for (size_t y = 1; y < table.row_count; y++) {
            at += table.row_bytes;
            sum += *(const word_pair *)at - BIAS;
            *(word_pair *)at = sum;
        }
    }
}

void rb_columns_from_page(uint8_t *columns, const uint8_t *page, uint32_t len)
{
    for (size_t at = 0; at < len; at += RB_PAGES_FRAME_BYTES) {
        split_frame(columns + at, page + at);
    }
}

void rb_columns_to_page(uint8_t *page, const uint8_t *columns, uint32_t len)
{
    for (size_t at = 0; at < len; at += RB_PAGES_FRAME_BYTES) {
        join_frame(page + at, columns + at);
    }
}
