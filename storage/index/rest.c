/* rest.c - see rest.h. The copy is a list of runs of 8-byte words that are not zero; a word before
 * each run has its place (upper half) and its length. */
#include "storage/index/rest.h"

#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "ringbus/check.h"

#define WORDS_MAX 2048u /* of a copy: a fuller memory gains little, and takes long to wake */

struct rb_rest {
    uint8_t *bytes;
    uint32_t cap, count;
    uint64_t words[];
};

/* Zeroes private memory; the system provides pages as they are touched. */
static void clear(uint8_t *bytes, uint32_t cap)
{
    /* The call works on whole pages of the system, and is refused for locked memory. */
    uintptr_t page_bytes = (uintptr_t)sysconf(_SC_PAGESIZE);
    if (((uintptr_t)bytes | cap) % page_bytes != 0 || madvise(bytes, cap, MADV_DONTNEED) != 0) {
        memset(bytes, 0, cap);
    }
}

uint8_t *rb_rest_map(uint32_t cap)
{
    void *ptr = mmap(NULL, cap, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (ptr == MAP_FAILED) {
        return NULL;
    }
    /* The kernel joins neighbouring mappings, and could fill a huge page for a few bytes. */
    (void)madvise(ptr, cap, MADV_NOHUGEPAGE);
    return ptr;
}

void rb_rest_unmap(uint8_t *bytes, uint32_t cap)
{
    if (munmap(bytes, cap) != 0) { /* it would split a mapping, and the process may not have more */
        clear(bytes, cap);
    }
}

static uint64_t word_at(const uint8_t *bytes, uint32_t index)
{
    uint64_t word;
    memcpy(&word, bytes + (size_t)index * 8, sizeof(word));
    return word;
}

/* The number of words in `out`; above WORDS_MAX: too many. */
static uint32_t find_runs(const uint8_t *bytes, uint32_t count, uint64_t out[WORDS_MAX])
{
    uint32_t len = 0;
    for (uint32_t at = 0; at < count; at++) {
        uint32_t begin = at;
        while (at < count && word_at(bytes, at) != 0) {
            at++;
        }
        if (at == begin) {
            continue;
        }
        if (len + 1 + at - begin > WORDS_MAX) {
            return WORDS_MAX + 1;
        }
        out[len] = (uint64_t)begin << 32 | (at - begin);
        memcpy(&out[len + 1], bytes + (size_t)begin * 8, (size_t)(at - begin) * 8);
        len += 1 + at - begin;
    }
    return len;
}

static size_t copy_bytes(uint32_t count)
{
    return sizeof(struct rb_rest) + (size_t)count * 8;
}

struct rb_rest *rb_rest_begin(struct rb_budget *budget, uint8_t *bytes, uint32_t used, uint32_t cap)
{
    uint64_t words[WORDS_MAX];
    rb_assert(used % 8 == 0 && used <= cap && ((uintptr_t)bytes | cap) % RB_REST_ALIGN == 0);
    uint32_t count = find_runs(bytes, used / 8, words);
    struct rb_rest *rest = count > WORDS_MAX || copy_bytes(count) > cap / 2
                               ? NULL
                               : rb_alloc(budget, copy_bytes(count));
    if (rest != NULL) {
        *rest = (struct rb_rest){ .bytes = bytes, .cap = cap, .count = count };
        memcpy(rest->words, words, (size_t)count * 8);
        clear(bytes, cap);
        rb_budget_give(budget, cap);
    }
    return rest;
}

void rb_rest_end(struct rb_budget *budget, struct rb_rest *rest)
{
    uint8_t *bytes = rest->bytes;
    for (uint32_t at = 0, len; at < rest->count; at += 1 + len) {
        len = (uint32_t)rest->words[at];
        memcpy(bytes + (rest->words[at] >> 32) * 8, &rest->words[at + 1], (size_t)len * 8);
    }
    rb_budget_force(budget, rest->cap);
    rb_free(budget, rest, copy_bytes(rest->count));
}
