/* log_pages.h - damages whole pages in the bytes of a log file. */
#pragma once

#include <stdint.h>
#include <string.h>

#define LOG_PAGE_BYTES 4096u

/** The number of whole pages before the zeroes at the file's end. */
static inline uint32_t log_pages_used(const uint8_t *bytes, uint64_t size)
{
    static const uint8_t zeroes[LOG_PAGE_BYTES];
    while (size >= LOG_PAGE_BYTES &&
           memcmp(bytes + size - LOG_PAGE_BYTES, zeroes, LOG_PAGE_BYTES) == 0) {
        size -= LOG_PAGE_BYTES;
    }
    while (size > 0 && bytes[size - 1] == 0) {
        size--;
    }
    return (uint32_t)(size / LOG_PAGE_BYTES);
}

static inline void log_pages_damage(uint8_t *bytes, uint32_t from, uint32_t count)
{
    memset(bytes + (size_t)from * LOG_PAGE_BYTES, 0x55, (size_t)count * LOG_PAGE_BYTES);
}
