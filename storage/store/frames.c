/* frames.c - see frames.h.
 *
 *   BARE --take--> USED --give--> SPARE --trim--> BARE        a region without other pages is unmapped
 *                   ^------take------'
 *
 * 1. A bare page has no memory, so the holes between used pages cost only addresses.
 * 2. Regions have no huge pages: the kernel would keep and fill their holes.
 * 3. A page gets its memory when it is first written, so when a read starts.
 */
#include "storage/store/frames.h"

#include <sys/mman.h>
#include <unistd.h>

#define PAGE 4096u
#define PAGES (RB_FRAMES_BYTES_MAX / PAGE)
#define REGIONS_SEARCHED_MAX 16u /* regions that are searched before a new one is mapped */

struct rb_frames_region {
    struct rb_list open, spare;
    uint8_t *bytes;
    uint32_t free_count, spare_count;
    uint64_t free_bits[PAGES / 64], spare_bits[PAGES / 64]; /* spare pages are free, too */
};

/* The first page from `at` on whose bit is `set`; PAGES: none. */
static uint32_t next_bit(const uint64_t *bits, uint32_t at, bool set)
{
    for (; at < PAGES; at = (at / 64 + 1) * 64) {
        const uint64_t word = (set ? bits[at / 64] : ~bits[at / 64]) >> at % 64;
        if (word != 0) {
            return at + (uint32_t)__builtin_ctzll(word);
        }
    }
    return PAGES;
}

/* The first run of `count` set bits; PAGES: none. */
static uint32_t find_run(const uint64_t *bits, uint32_t count)
{
    uint32_t at = next_bit(bits, 0, true);
    for (uint32_t end; at < PAGES && (end = next_bit(bits, at, false)) - at < count;) {
        at = next_bit(bits, end, true);
    }
    return at;
}

static void flip(uint64_t *bits, uint32_t at, uint32_t count)
{
    for (; count > 0; at++, count--) {
        bits[at / 64] ^= UINT64_C(1) << at % 64;
    }
}

/* Makes pages spare, or spare ones something else. */
static void set_spare(struct rb_frames *frames, struct rb_frames_region *region, uint32_t at,
                      uint32_t count, bool spare)
{
    flip(region->spare_bits, at, count);
    region->spare_count += spare ? count : 0 - count;
    frames->spare_bytes += spare ? (uint64_t)count * PAGE : 0 - (uint64_t)count * PAGE;
    if (spare || region->spare_count == 0) {
        rb_list_remove(&region->spare);
    }
    if (spare) {
        rb_list_append(&frames->spare, &region->spare);
    }
}

void rb_frames_init(struct rb_frames *frames, struct rb_budget *budget)
{
    *frames = (struct rb_frames){ .budget = budget };
    rb_list_init(&frames->open);
    rb_list_init(&frames->spare);
}

static struct rb_frames_region *begin_region(struct rb_frames *frames)
{
    struct rb_frames_region *const region = rb_alloc(frames->budget, sizeof(*region));
    if (region == NULL) {
        return NULL;
    }
    region->bytes = mmap(NULL, RB_FRAMES_BYTES_MAX, PROT_READ | PROT_WRITE,
                         MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    if (region->bytes == MAP_FAILED) {
        rb_free(frames->budget, region, sizeof(*region));
        return NULL;
    }
    (void)madvise(region->bytes, RB_FRAMES_BYTES_MAX, MADV_NOHUGEPAGE); /* invariant 2 */
    rb_mem_poison(region->bytes, RB_FRAMES_BYTES_MAX);
    rb_list_init(&region->spare);
    rb_list_prepend(&frames->open, &region->open);
    region->free_count = PAGES;
    flip(region->free_bits, 0, PAGES);
    return region;
}

static void end_region(struct rb_frames *frames, struct rb_frames_region *region)
{
    rb_list_remove(&region->open);
    rb_mem_unpoison(region->bytes, RB_FRAMES_BYTES_MAX);
    (void)munmap(region->bytes, RB_FRAMES_BYTES_MAX);
    rb_free(frames->budget, region, sizeof(*region));
}

/* A region with so many free pages in a row, spare ones if possible. NULL: none was found. */
static struct rb_frames_region *find_region(struct rb_frames *frames, uint32_t count,
                                            uint32_t *ret_at)
{
    uint32_t looks = 0;
    RB_LIST_EACH (struct rb_frames_region, region, &frames->spare, spare) {
        if (region->spare_count >= count &&
            (*ret_at = find_run(region->spare_bits, count)) < PAGES) {
            return region;
        }
        if (++looks == REGIONS_SEARCHED_MAX) {
            break;
        }
    }
    for (looks = 0; looks < REGIONS_SEARCHED_MAX && !rb_list_empty(&frames->open); looks++) {
        struct rb_frames_region *const region =
            RB_CONTAINER(frames->open.next, struct rb_frames_region, open);
        if (region->free_count >= count && (*ret_at = find_run(region->free_bits, count)) < PAGES) {
            return region;
        }
        rb_list_remove(&region->open);
        rb_list_append(&frames->open, &region->open);
    }
    return NULL;
}

bool rb_frames_take(struct rb_frames *frames, uint32_t bytes, struct rb_store_frame *ret_frame)
{
    rb_assert(bytes > 0 && bytes % PAGE == 0 && bytes <= RB_FRAMES_BYTES_MAX);
    const uint32_t count = bytes / PAGE;
    uint32_t at = 0, bare = 0;
    struct rb_frames_region *region = find_region(frames, count, &at);
    if (region == NULL) {
        at = 0;
        region = begin_region(frames);
    }
    if (region == NULL) {
        return false;
    }
    for (uint32_t i = at; i < at + count; i++) {
        bare += (region->spare_bits[i / 64] >> i % 64 & 1) == 0;
    }
    if (bare > 0 && !rb_budget_take(frames->budget, (uint64_t)bare * PAGE)) {
        if (region->free_count == PAGES && region->spare_count == 0) {
            end_region(frames, region);
        }
        return false;
    }
    for (uint32_t i = at; (i = next_bit(region->spare_bits, i, true)) < at + count;) {
        const uint32_t end = next_bit(region->spare_bits, i, false);
        set_spare(frames, region, i, (end < at + count ? end : at + count) - i, false);
    }
    flip(region->free_bits, at, count);
    region->free_count -= count;
    if (region->free_count == 0) {
        rb_list_remove(&region->open);
    }
    frames->used_bytes += bytes;
    *ret_frame = (struct rb_store_frame){ region->bytes + (size_t)at * PAGE, region };
    rb_mem_unpoison(ret_frame->bytes, bytes);
    return true;
}

void rb_frames_give(struct rb_frames *frames, struct rb_store_frame frame, uint32_t bytes)
{
    struct rb_frames_region *const region = frame.region;
    const uint32_t at = (uint32_t)((size_t)(frame.bytes - region->bytes) / PAGE);
    rb_assert(next_bit(region->free_bits, at, true) >= at + bytes / PAGE);
    rb_mem_poison(frame.bytes, bytes);
    flip(region->free_bits, at, bytes / PAGE);
    region->free_count += bytes / PAGE;
    set_spare(frames, region, at, bytes / PAGE, true);
    frames->used_bytes -= bytes;
    rb_list_remove(&region->open);
    rb_list_prepend(&frames->open, &region->open);
}

/* Pages of the system may be larger than ours: only those go that are wholly free. */
static void release_pages(const struct rb_frames_region *region, uint32_t at, uint32_t end)
{
    const uint32_t unit = (uint32_t)sysconf(_SC_PAGESIZE) / PAGE;
    const uint32_t first = at / unit * unit, last = (end + unit - 1) / unit * unit;
    at = next_bit(region->free_bits, first, false) >= at ? first : first + unit;
    end = next_bit(region->free_bits, end, false) >= last ? last : last - unit;
    if (at < end) {
        (void)madvise(region->bytes + (size_t)at * PAGE, (size_t)(end - at) * PAGE, MADV_DONTNEED);
    }
}

void rb_frames_trim(struct rb_frames *frames)
{
    struct rb_frames_region *const region =
        RB_CONTAINER(frames->spare.next, struct rb_frames_region, spare);
    rb_assert(frames->spare_bytes > 0);
    rb_budget_give(frames->budget, (uint64_t)region->spare_count * PAGE);
    for (uint32_t at = 0; (at = next_bit(region->spare_bits, at, true)) < PAGES;) {
        const uint32_t end = next_bit(region->spare_bits, at, false);
        if (region->free_count < PAGES) {
            release_pages(region, at, end);
        }
        set_spare(frames, region, at, end - at, false);
    }
    if (region->free_count == PAGES) {
        end_region(frames, region);
    }
}
