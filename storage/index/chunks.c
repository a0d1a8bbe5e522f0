/* chunks.c - ascending sequences in chunks.
 *
 * 1. A chunk has count > 0 ascending deltas from `start` on. A single chunk is the root; several
 *    are in runs, with the chunk's base as key.
 * 2. Removing from the front moves `start`; from the middle it closes the gap. A chunk that became
 *    small is joined with its neighbour if both belong to the same node, so removals from the
 *    middle do not leave chunks with one sequence.
 * 3. Removing needs no memory: chunks are made smaller only if a frame is free.
 */
#include "storage/index/chunks.h"

#include <string.h>

#define JOIN_MAX (RB_CHUNK_MAX * 3 / 4)

static bool is_chunk(const struct rb_pages *pages, uint32_t root)
{
    return *(const uint8_t *)rb_pages_at(pages, root) == 0;
}

uint32_t rb_chunk_create(struct rb_pages *pages, uint64_t base, uint32_t cap)
{
    uint32_t handle =
        rb_pages_take(pages, (uint32_t)(sizeof(struct rb_chunk) + cap * sizeof(uint32_t)));
    struct rb_chunk *chunk = rb_pages_edit(pages, handle);
    uint32_t room = rb_pages_room(pages, handle);
    chunk->cap = (uint16_t)((room - sizeof(*chunk)) / sizeof(uint32_t));
    chunk->base = base;
    return handle;
}

uint32_t rb_chunk_resize(struct rb_pages *pages, uint32_t old, uint32_t cap)
{
    const struct rb_chunk *from = rb_pages_at(pages, old);
    uint32_t handle = rb_chunk_create(pages, from->base, cap);
    struct rb_chunk *chunk = rb_pages_edit(pages, handle);
    chunk->count = from->count;
    memcpy(chunk->deltas, from->deltas + from->start, from->count * sizeof(uint32_t));
    rb_pages_give(pages, old);
    return handle;
}

/* ---- adding ---- */

/* Appends the sequences of `from` to the chunk, which may move; returns its handle, 0: no room. */
static uint32_t join_chunks(struct rb_pages *pages, uint32_t handle, const struct rb_chunk *from)
{
    const struct rb_chunk *before = rb_pages_at(pages, handle);
    uint32_t count = (uint32_t)before->count + from->count;
    uint64_t last = rb_chunk_seq(from, rb_chunk_end(from) - 1);
    if (count > RB_CHUNK_MAX || last - before->base > UINT32_MAX) {
        return 0;
    }
    if (before->start + count > before->cap) {
        handle = rb_chunk_resize(pages, handle, count);
    }
    struct rb_chunk *chunk = rb_pages_edit(pages, handle);
    uint32_t *to = chunk->deltas + rb_chunk_end(chunk);
    uint32_t shift = (uint32_t)(from->base - chunk->base);
    for (uint32_t i = 0; i < from->count; i++) {
        to[i] = from->deltas[from->start + i] + shift;
    }
    chunk->count = (uint16_t)count;
    return handle;
}

uint32_t rb_chunks_needs(const struct rb_pages *pages, uint32_t root)
{
    return 3 + rb_runs_levels(pages, root);
}

uint32_t rb_chunks_add(struct rb_pages *pages, uint32_t root, const struct rb_chunk *from)
{
    struct rb_runs_path path = { .levels = 0 };
    uint32_t old = root;
    if (!is_chunk(pages, root)) {
        rb_runs_last(pages, root, &path);
        old = rb_runs_entry(pages, &path)->child;
    }
    uint32_t handle = join_chunks(pages, old, from);
    if (handle != 0 && path.levels == 0) {
        return handle;
    }
    if (handle != 0) {
        if (handle != old) {
            rb_runs_replace(pages, &path, handle);
        }
        rb_runs_add(pages, &path, from->count);
        return root;
    }
    if (path.levels == 0) {
        const struct rb_chunk *chunk = rb_pages_at(pages, root);
        struct rb_runs_entry entry = { chunk->base, chunk->count, root };
        root = rb_runs_push(pages, 0, entry);
    }
    uint64_t first = rb_chunk_seq(from, from->start);
    struct rb_runs_entry entry = { first, from->count, rb_chunk_create(pages, first, from->count) };
    (void)join_chunks(pages, entry.child, from);
    return rb_runs_push(pages, root, entry);
}

/* ---- one chunk ---- */

uint32_t rb_chunk_find(const struct rb_chunk *chunk, uint64_t seq)
{
    uint32_t low = chunk->start;
    uint32_t high = low + chunk->count;
    if (seq <= chunk->base) {
        return low;
    }
    if (seq - chunk->base > UINT32_MAX) {
        return high;
    }
    uint32_t delta = (uint32_t)(seq - chunk->base);
    if (chunk->deltas[low] >= delta) {
        return low;
    }
    while (low < high) {
        uint32_t middle = (low + high) / 2;
        if (chunk->deltas[middle] < delta) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

uint32_t rb_chunk_remove(struct rb_pages *pages, uint32_t handle, uint64_t seq)
{
    const struct rb_chunk *found = rb_pages_at(pages, handle);
    uint32_t at = rb_chunk_find(found, seq);
    uint32_t end = rb_chunk_end(found);
    if (at == end || found->base + found->deltas[at] != seq) {
        return UINT32_MAX;
    }
    struct rb_chunk *chunk = rb_pages_edit(pages, handle);
    if (at == chunk->start) {
        chunk->start++;
    } else {
        memmove(&chunk->deltas[at], &chunk->deltas[at + 1], (end - at - 1) * sizeof(uint32_t));
    }
    return --chunk->count;
}

uint32_t rb_chunk_copy(const struct rb_chunk *chunk, uint64_t from, uint64_t end, uint64_t *out,
                       uint32_t max)
{
    uint32_t stop = rb_chunk_end(chunk);
    uint32_t count = 0;
    for (uint32_t at = rb_chunk_find(chunk, from); at < stop && count < max; at++) {
        uint64_t seq = rb_chunk_seq(chunk, at);
        if (seq >= end) {
            break;
        }
        out[count++] = seq;
    }
    return count;
}

/* ---- removing ---- */

/* Moves the sequences of the next chunk into this one if both are small; true: the caller has to
 * remove the next one, to which the path now leads. */
static bool join_next(struct rb_pages *pages, struct rb_runs_path *path)
{
    uint32_t level = path->levels - 1;
    const struct rb_runs_node *node = rb_pages_at(pages, path->node[level]);
    uint32_t at = path->at[level];
    if (at + 1u >= node->count ||
        node->entries[at].count + node->entries[at + 1].count > JOIN_MAX) {
        return false;
    }
    uint32_t handle = node->entries[at].child;
    uint32_t other = node->entries[at + 1].child;
    const struct rb_chunk *from = rb_pages_at(pages, other);
    uint32_t moved = from->count;
    uint32_t joined = rb_pages_has(pages, 1) ? join_chunks(pages, handle, from) : 0;
    if (joined == 0) {
        return false;
    }
    if (joined != handle) {
        rb_runs_replace(pages, path, joined);
    }
    rb_pages_give(pages, other);
    struct rb_runs_node *edited = rb_pages_edit(pages, path->node[level]);
    edited->entries[at].count += moved;
    edited->entries[at + 1].count = 0;
    path->at[level]++;
    return true;
}

static void shrink(struct rb_pages *pages, const struct rb_runs_path *path, uint32_t *handle)
{
    const struct rb_chunk *chunk = rb_pages_at(pages, *handle);
    if (chunk->cap > 28 && chunk->count <= chunk->cap / 4 && rb_pages_has(pages, 1)) {
        *handle = rb_chunk_resize(pages, *handle, chunk->count * 2u);
        if (path != NULL) {
            rb_runs_replace(pages, path, *handle);
        }
    }
}

uint32_t rb_chunks_remove(struct rb_pages *pages, uint32_t root, uint64_t seq)
{
    if (is_chunk(pages, root)) {
        uint32_t left = rb_chunk_remove(pages, root, seq);
        if (left == 0) {
            rb_pages_give(pages, root);
            return 0;
        }
        if (left != UINT32_MAX) {
            shrink(pages, NULL, &root);
        }
        return root;
    }
    struct rb_runs_path path;
    if (!rb_runs_seek(pages, root, seq, &path)) {
        return root;
    }
    uint32_t handle = rb_runs_entry(pages, &path)->child;
    uint32_t left = rb_chunk_remove(pages, handle, seq);
    if (left == UINT32_MAX) {
        return root;
    }
    rb_runs_add(pages, &path, UINT32_MAX);
    if (left == 0) {
        rb_pages_give(pages, handle);
        root = rb_runs_drop(pages, root, &path);
    } else if (left <= RB_CHUNK_MAX / 4) {
        struct rb_runs_path at = path;
        if (join_next(pages, &at)) {
            root = rb_runs_drop(pages, root, &at);
        } else {
            if (at.at[at.levels - 1] > 0) {
                at.at[at.levels - 1]--;
            }
            if (at.at[at.levels - 1] != path.at[path.levels - 1] && join_next(pages, &at)) {
                root = rb_runs_drop(pages, root, &at);
            } else {
                shrink(pages, &path, &handle);
            }
        }
    }
    if (root == 0) {
        return 0;
    }
    const struct rb_runs_node *node = rb_pages_at(pages, root);
    if (node->level == 1 && node->count == 1) {
        uint32_t only = node->entries[0].child;
        rb_pages_give(pages, root);
        return only;
    }
    return root;
}

void rb_chunks_free(struct rb_pages *pages, uint32_t root)
{
    while (root != 0 && !is_chunk(pages, root)) {
        struct rb_runs_path path;
        rb_runs_first(pages, root, &path);
        rb_pages_give(pages, rb_runs_entry(pages, &path)->child);
        root = rb_runs_drop(pages, root, &path);
    }
    if (root != 0) {
        rb_pages_give(pages, root);
    }
}

/* ---- asking ---- */

/* The chunk at the end of a path; a path without levels, for a single chunk, leads to the root. */
static const struct rb_chunk *chunk_of(const struct rb_pages *pages, uint32_t root,
                                       const struct rb_runs_path *path)
{
    return rb_pages_at(pages, path->levels == 0 ? root : rb_runs_entry(pages, path)->child);
}

uint64_t rb_chunks_next(const struct rb_pages *pages, uint32_t root, uint64_t seq)
{
    struct rb_runs_path path;
    (void)rb_runs_seek(pages, root, seq, &path);
    const struct rb_chunk *chunk = chunk_of(pages, root, &path);
    uint32_t at = rb_chunk_find(chunk, seq);
    if (at == rb_chunk_end(chunk)) {
        if (!rb_runs_next(pages, &path)) {
            return 0;
        }
        chunk = chunk_of(pages, root, &path);
        at = chunk->start;
    }
    return rb_chunk_seq(chunk, at);
}

uint64_t rb_chunks_prev(const struct rb_pages *pages, uint32_t root, uint64_t seq)
{
    struct rb_runs_path path;
    if (!rb_runs_seek(pages, root, seq, &path)) {
        return 0;
    }
    const struct rb_chunk *chunk = chunk_of(pages, root, &path);
    uint32_t at = seq == UINT64_MAX ? rb_chunk_end(chunk) : rb_chunk_find(chunk, seq + 1);
    if (at == chunk->start) {
        if (!rb_runs_prev(pages, &path)) {
            return 0;
        }
        chunk = chunk_of(pages, root, &path);
        at = rb_chunk_end(chunk);
    }
    return rb_chunk_seq(chunk, at - 1);
}

uint32_t rb_chunks_copy(const struct rb_pages *pages, uint32_t root, uint64_t from, uint64_t end,
                        uint64_t *out, uint32_t max)
{
    struct rb_runs_path path;
    uint32_t count = 0;
    const struct rb_chunk *chunk;
    (void)rb_runs_seek(pages, root, from, &path);
    do {
        chunk = chunk_of(pages, root, &path);
        count += rb_chunk_copy(chunk, from, end, out + count, max - count);
    } while (count < max && rb_chunk_seq(chunk, rb_chunk_end(chunk) - 1) < end &&
             rb_runs_next(pages, &path));
    return count;
}

uint64_t rb_chunks_below(const struct rb_pages *pages, uint32_t root, uint64_t seq)
{
    struct rb_runs_path path;
    if (!rb_runs_seek(pages, root, seq, &path)) {
        return 0;
    }
    const struct rb_chunk *chunk = chunk_of(pages, root, &path);
    return rb_runs_before(pages, &path) + rb_chunk_find(chunk, seq) - chunk->start;
}
