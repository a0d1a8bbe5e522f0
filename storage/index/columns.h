/* columns.h - reorders a page of an index so that it compresses well (docs/internals/ondisk.md).
 *
 * The blocks of a frame are alike, and each differs little from the one before it. So a frame is read as a
 * table with a block in each row. Each row becomes its difference from the row above, and the table is
 * written column by column. Any bytes come back as they were.
 */
#pragma once

#include <stdint.h>

/** Writes the first `len` bytes of a page, whole frames, to `columns`, which does not overlap it. */
void rb_columns_from_page(uint8_t *columns, const uint8_t *page, uint32_t len);
/** The reverse. */
void rb_columns_to_page(uint8_t *page, const uint8_t *columns, uint32_t len);
