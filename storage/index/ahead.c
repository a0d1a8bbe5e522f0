/* ahead.c - see ahead.h.
 *
 *   a walk misses MISSES_MIN blocks in a row --> the subtrees that it takes next are wanted
 *   a hand goes round the pages: each wanted block gets a copy, and its children are wanted --> the walk goes on
 *
 * 1. A copy is filled whenever its page leaves memory, and used only while the page is away. So it is never stale.
 * 2. The tree may change between two steps, so a wanted handle may name anything. That makes a useless copy, and never
 *    a wrong answer: the walk itself follows only the tree's present handles.
 * 3. The pages that were read ahead are a debt, which hits repay. The next attempt waits for as many misses as are
 *    unpaid, so walks that gain nothing read at most twice as many pages.
 */
#include "storage/index/ahead.h"

#include <string.h>

#include "base/map.h"
#include "base/number.h"
#include "storage/index/filter.h"
#include "storage/index/pages_inside.h"

static constexpr uint32_t MISSES_MIN = 32;
static constexpr uint64_t AHEAD_BYTES_MIN = 1 << 20;
static constexpr uint64_t AHEAD_BYTES_MAX = 8 << 20;
static constexpr uint64_t AHEAD_PARTS = 4; /* of the memory for indexes */
static constexpr uint64_t BYTES_PER_SUBJECT =
    160; /* its leaf and its share of the nodes, wanted and copied */

struct wanted_block {
    struct wanted_block *next; /* of its page */
    uint32_t handle;
    rb_filter_state state; /* of its parent */
};

struct block_copy {
    struct block_copy *next; /* of its page */
    uint32_t handle;
    uint16_t len;
    uint8_t class_plus; /* of its frame */
    bool is_filled;
    uint8_t bytes[];
};

struct page_blocks {
    struct wanted_block *wanted;
    struct block_copy *copies;
};

struct rb_ahead {
    struct rb_map copies;       /* by handle */
    uint64_t filter_hash;       /* of the walk that reads ahead */
    uint64_t bytes, used_bytes; /* of this struct with all that follows it */
    uint32_t page_count, hand, wanted_count, debt;
    bool skips_open, is_used;
    struct page_blocks pages[];
};

/* nullptr: the memory is used up. */
static void *take_room(struct rb_ahead *ahead, size_t bytes)
{
    if (bytes > ahead->bytes - ahead->used_bytes) {
        return nullptr;
    }
    ahead->used_bytes += bytes;
    return (uint8_t *)ahead + ahead->used_bytes - bytes;
}

static struct block_copy *copy_of(const struct rb_ahead *ahead, uint32_t handle)
{
    const struct rb_slice key = rb_slice_of(&handle, sizeof(handle));
    return ahead == nullptr ? nullptr : rb_map_find(&ahead->copies, rb_slice_hash(key), key);
}

const void *rb_ahead_find(const struct rb_pages *pages, uint32_t handle)
{
    const struct block_copy *const copy =
        rb_pages_away(pages, handle) ? copy_of(pages->ahead, handle) : nullptr;
    return copy != nullptr && copy->is_filled ? copy->bytes : rb_pages_at(pages, handle);
}

void rb_ahead_keep(struct rb_pages *pages, uint32_t page, const uint8_t *bytes)
{
    if (pages->ahead == nullptr || page >= pages->ahead->page_count) {
        return;
    }
    for (struct block_copy *copy = pages->ahead->pages[page].copies; copy != nullptr;
         copy = copy->next) {
        const size_t offset = (size_t)(copy->handle & 8191) * 8;
        const struct rb_pages_frame *const frame =
            (const void *)(bytes + offset - offset % RB_PAGES_FRAME_BYTES);
        copy->is_filled = frame->class_plus == copy->class_plus;
        memcpy(copy->bytes, bytes + offset, copy->len);
    }
}

static void want_block(struct rb_ahead *ahead, uint32_t handle, rb_filter_state state)
{
    const uint32_t page = handle >> 13;
    struct wanted_block *const block =
        handle != 0 && page < ahead->page_count ? take_room(ahead, sizeof(*block)) : nullptr;
    if (block != nullptr) {
        *block = (struct wanted_block){ ahead->pages[page].wanted, handle, state };
        ahead->pages[page].wanted = block;
        ahead->wanted_count++;
    }
}

/* Invariant 2. nullptr: no block begins there, or it has a copy already, or there is no memory. */
static const struct block_copy *add_copy(const struct rb_pages *pages, uint32_t handle)
{
    struct rb_ahead *const ahead = pages->ahead;
    const uint32_t page = handle >> 13;
    if (page >= pages->page_count || pages_is_hole(pages, page) ||
        copy_of(ahead, handle) != nullptr) {
        return nullptr;
    }
    ahead->debt += rb_pages_away(pages, handle);
    const struct rb_pages_frame *const frame =
        rb_pages_at(pages, handle - handle % (RB_PAGES_FRAME_BYTES / 8));
    const uint32_t len = rb_pages_valid(pages, handle) ? rb_pages_room(pages, handle) : 0;
    struct block_copy *const copy = len == 0 ? nullptr : take_room(ahead, sizeof(*copy) + len);
    if (copy == nullptr) {
        return nullptr;
    }
    *copy =
        (struct block_copy){ ahead->pages[page].copies, handle, (uint16_t)len, frame->class_plus };
    if (rb_map_insert(&ahead->copies, rb_map_hash_of(&ahead->copies, copy), copy) != RB_OK) {
        return nullptr;
    }
    return ahead->pages[page].copies = copy;
}

/* Invariant 2. */
static bool is_node(const struct rb_subjects_node *node, uint32_t len)
{
    return len >= sizeof(*node) && node->kind <= RB_SUBJECTS_DIRECT &&
           rb_subjects_fixed(node->kind) + node->prefix_len <= len &&
           rb_subjects_key_count(node) <= rb_subjects_slots(node->kind);
}

static void read_next_block(const struct rb_filter_walk *walk)
{
    struct rb_ahead *const ahead = walk->pages->ahead;
    while (ahead->pages[ahead->hand].wanted == nullptr) {
        ahead->hand = (ahead->hand + 1) % ahead->page_count;
    }
    const struct wanted_block block = *ahead->pages[ahead->hand].wanted;
    ahead->pages[ahead->hand].wanted = block.next;
    ahead->wanted_count--;
    const struct block_copy *const copy = add_copy(walk->pages, block.handle);
    const struct rb_subjects_node *const node =
        copy == nullptr ? nullptr : rb_pages_at(walk->pages, block.handle);
    if (node == nullptr || !is_node(node, copy->len)) {
        return;
    }
    struct rb_filter_place place = { .at = 1,
                                     .state = rb_filter_step(walk->filter, block.state,
                                                             rb_subjects_prefix(node),
                                                             node->prefix_len) };
    if (place.state == RB_FILTER_DEAD ||
        (ahead->skips_open && rb_filter_open(walk->filter, place.state))) {
        return;
    }
    want_block(ahead, rb_filter_accepts(walk->filter, place.state) ? rb_subjects_end(node) : 0,
               place.state);
    for (uint32_t child; (child = rb_filter_next_child(walk->filter, &place, node)) != 0;) {
        want_block(ahead, child, place.state);
    }
}

/* Wants the subtrees that the walk takes next, as many as the memory holds if siblings are of equal size. */
static void want_next_subtrees(const struct rb_filter_walk *walk, uint64_t subject_count)
{
    for (uint32_t level = walk->depth; level-- > 0;) {
        struct rb_filter_place place = walk->places[level];
        const struct rb_subjects_node *const node = rb_pages_at(walk->pages, place.node);
        const uint64_t each = node->messages / rb_max(rb_subjects_key_count(node), 1);
        for (uint32_t child; (child = rb_filter_next_child(walk->filter, &place, node)) != 0;
             subject_count -= each) {
            if (subject_count < each) {
                return;
            }
            want_block(walk->pages->ahead, child, place.state);
        }
    }
}

static void begin_ahead(struct rb_pages *pages, const struct rb_filter_walk *walk, bool skips_open)
{
    const uint64_t head_bytes =
        sizeof(struct rb_ahead) + pages->page_count * sizeof(struct page_blocks);
    const uint64_t room =
        rb_min(rb_max(pages->home->limit_bytes / AHEAD_PARTS, AHEAD_BYTES_MIN), AHEAD_BYTES_MAX);
    rb_ahead_end(pages);
    pages->ahead = rb_alloc(pages->budget, head_bytes + room);
    if (pages->ahead == nullptr) {
        return;
    }
    *pages->ahead = (struct rb_ahead){ .filter_hash = rb_slice_hash(walk->filter),
                                       .bytes = head_bytes + room,
                                       .used_bytes = head_bytes,
                                       .page_count = pages->page_count,
                                       .skips_open = skips_open,
                                       .is_used = true };
    rb_map_init(&pages->ahead->copies, pages->budget, 0, RB_MAP_BYTES(struct block_copy, handle));
    want_next_subtrees(walk, room / BYTES_PER_SUBJECT);
}

bool rb_ahead_step(const struct rb_filter_walk *walk, uint32_t child, bool skips_open)
{
    struct rb_pages *const pages =
        (struct rb_pages *)(uintptr_t)walk->pages; /* its content does not change */
    struct rb_ahead *const ahead = pages->ahead;
    const bool reads = ahead != nullptr && ahead->wanted_count > 0 &&
                       ahead->filter_hash == rb_slice_hash(walk->filter);
    if (reads) {
        read_next_block(walk);
    } else if (copy_of(ahead, child) != nullptr) {
        ahead->debt -= ahead->debt > 0;
    } else if (++pages->miss_count < MISSES_MIN + (ahead == nullptr ? 0 : ahead->debt)) {
        return false;
    } else {
        begin_ahead(pages, walk, skips_open);
        return true;
    }
    ahead->is_used = true;
    pages->miss_count = 0;
    return reads;
}

void rb_ahead_age(struct rb_pages *pages)
{
    if (pages->ahead != nullptr && pages->ahead->is_used) {
        pages->ahead->is_used = false;
    } else {
        rb_ahead_end(pages);
    }
}

void rb_ahead_end(struct rb_pages *pages)
{
    if (pages->ahead != nullptr) {
        rb_map_deinit(&pages->ahead->copies);
        rb_free(pages->budget, pages->ahead, pages->ahead->bytes);
    }
    pages->ahead = nullptr;
    pages->miss_count = 0;
}
