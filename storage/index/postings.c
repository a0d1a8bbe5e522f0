/* postings.c - the sequences of one subject.
 *
 * 1. The tail holds count > 0 sequences above all of the body. A chunk that is `linked` is a tail
 *    with a body behind it: deltas[0] is the body's root, and `start` is at least 1. Any other root
 *    has no tail, and chunks.c handles it alone.
 * 2. A single chunk grows with its subject up to the size of a tail, then it becomes the body below
 *    a new tail. A full tail stays in place, and its sequences move to the body.
 * 3. Removing may leave a body without a tail (the next append makes one), or a tail without a
 *    body.
 */
#include "storage/index/postings.h"

#include <string.h>

#include "storage/index/chunks.h"

#define CAP_FIRST 4u
#define TAIL_CAP 57u /* with the link; 9 times 56 is a chunk of the body, nearly full */

static const struct rb_chunk *chunk_at(const struct rb_pages *pages, uint32_t root)
{
    return rb_pages_at(pages, root);
}

/* True if the chunk is a tail with a body. A root that is a node of runs has only the level in
 * common with a chunk. */
static bool is_linked(const struct rb_chunk *chunk)
{
    return chunk->level == 0 && chunk->linked;
}

static uint64_t first_of(const struct rb_chunk *chunk)
{
    return rb_chunk_seq(chunk, chunk->start);
}

static bool has_room(const struct rb_chunk *chunk, uint64_t seq)
{
    return chunk->level == 0 && rb_chunk_end(chunk) < chunk->cap && seq - chunk->base <= UINT32_MAX;
}

/* ---- appending ---- */

uint32_t rb_postings_needs(const struct rb_pages *pages, uint32_t root, uint64_t seq)
{
    if (root == 0) {
        return 4; /* sequences too far apart for deltas: two chunks, a tail, a node */
    }
    const struct rb_chunk *chunk = chunk_at(pages, root);
    if (has_room(chunk, seq)) {
        return 0;
    }
    return is_linked(chunk) ? rb_chunks_needs(pages, chunk->deltas[0]) : 1;
}

static uint32_t create_tail(struct rb_pages *pages, uint32_t body, uint64_t base)
{
    uint32_t handle = rb_chunk_create(pages, base, TAIL_CAP);
    struct rb_chunk *tail = rb_pages_edit(pages, handle);
    tail->linked = 1;
    tail->cap = TAIL_CAP;
    tail->start = 1;
    tail->deltas[0] = body;
    return handle;
}

/* Moves a single chunk to a larger block. */
static uint32_t grow(struct rb_pages *pages, uint32_t old)
{
    uint32_t cap = chunk_at(pages, old)->cap * 2u + 4;
    uint32_t handle = rb_chunk_resize(pages, old, cap < TAIL_CAP ? cap : TAIL_CAP);
    struct rb_chunk *chunk = rb_pages_edit(pages, handle);
    chunk->cap = chunk->cap < TAIL_CAP ? chunk->cap : TAIL_CAP;
    return handle;
}

/* Makes room for `seq` (invariant 2). Returns the new root. */
static uint32_t reserve_posting(struct rb_pages *pages, uint32_t root, uint64_t seq)
{
    const struct rb_chunk *chunk = chunk_at(pages, root);
    if (chunk->level != 0) {
        return create_tail(pages, root, seq);
    }
    if (seq - chunk->base <= UINT32_MAX) {
        uint32_t removed = (uint32_t)chunk->start - chunk->linked;
        if (removed > 0 && removed >= chunk->cap / 4) {
            struct rb_chunk *tail = rb_pages_edit(pages, root);
            memmove(tail->deltas + tail->linked, tail->deltas + tail->start,
                    tail->count * sizeof(uint32_t));
            tail->start = tail->linked;
            return root;
        }
        if (!chunk->linked && chunk->cap < TAIL_CAP) {
            return grow(pages, root);
        }
    }
    if (!chunk->linked) {
        return create_tail(pages, root, seq);
    }
    uint32_t body = rb_chunks_add(pages, chunk->deltas[0], chunk);
    struct rb_chunk *tail = rb_pages_edit(pages, root);
    tail->deltas[0] = body;
    tail->start = 1;
    tail->count = 0;
    tail->base = seq;
    return root;
}

uint32_t rb_postings_append(struct rb_pages *pages, uint32_t root, uint64_t seq)
{
    if (root == 0) {
        root = rb_chunk_create(pages, seq, CAP_FIRST);
    } else if (!has_room(chunk_at(pages, root), seq)) {
        root = reserve_posting(pages, root, seq);
    }
    struct rb_chunk *tail = rb_pages_edit(pages, root);
    tail->deltas[rb_chunk_end(tail)] = (uint32_t)(seq - tail->base);
    tail->count++;
    return root;
}

/* ---- removing ---- */

uint32_t rb_postings_remove(struct rb_pages *pages, uint32_t root, uint64_t seq)
{
    if (root == 0) {
        return 0;
    }
    const struct rb_chunk *chunk = chunk_at(pages, root);
    if (!is_linked(chunk)) {
        return rb_chunks_remove(pages, root, seq);
    }
    uint32_t body = chunk->deltas[0];
    if (seq >= first_of(chunk)) {
        if (rb_chunk_remove(pages, root, seq) == 0) {
            rb_pages_give(pages, root);
            return body;
        }
        return root;
    }
    uint32_t left = rb_chunks_remove(pages, body, seq);
    if (left != body) {
        struct rb_chunk *tail = rb_pages_edit(pages, root);
        tail->deltas[0] = left;
        tail->linked = left != 0;
    }
    return root;
}

void rb_postings_free(struct rb_pages *pages, uint32_t root)
{
    if (root == 0) {
        return;
    }
    const struct rb_chunk *chunk = chunk_at(pages, root);
    if (is_linked(chunk)) {
        rb_chunks_free(pages, chunk->deltas[0]);
        rb_pages_give(pages, root);
    } else {
        rb_chunks_free(pages, root);
    }
}

/* ---- asking ---- */

uint64_t rb_postings_next(const struct rb_pages *pages, uint32_t root, uint64_t seq)
{
    if (root == 0) {
        return 0;
    }
    const struct rb_chunk *chunk = chunk_at(pages, root);
    if (!is_linked(chunk)) {
        return rb_chunks_next(pages, root, seq);
    }
    if (seq <= first_of(chunk)) {
        uint64_t found = rb_chunks_next(pages, chunk->deltas[0], seq);
        return found != 0 ? found : first_of(chunk);
    }
    uint32_t at = rb_chunk_find(chunk, seq);
    return at < rb_chunk_end(chunk) ? rb_chunk_seq(chunk, at) : 0;
}

uint64_t rb_postings_prev(const struct rb_pages *pages, uint32_t root, uint64_t seq)
{
    if (root == 0) {
        return 0;
    }
    const struct rb_chunk *chunk = chunk_at(pages, root);
    if (!is_linked(chunk)) {
        return rb_chunks_prev(pages, root, seq);
    }
    if (seq < first_of(chunk)) {
        return rb_chunks_prev(pages, chunk->deltas[0], seq);
    }
    uint32_t behind = seq == UINT64_MAX ? rb_chunk_end(chunk) : rb_chunk_find(chunk, seq + 1);
    return rb_chunk_seq(chunk, behind - 1);
}

uint32_t rb_postings_copy(const struct rb_pages *pages, uint32_t root, uint64_t from, uint64_t end,
                          uint64_t *out, uint32_t max)
{
    const struct rb_chunk *chunk = chunk_at(pages, root);
    if (!is_linked(chunk)) {
        return rb_chunks_copy(pages, root, from, end, out, max);
    }
    uint32_t count = 0;
    if (from < first_of(chunk)) {
        count = rb_chunks_copy(pages, chunk->deltas[0], from, end, out, max);
    }
    return count + rb_chunk_copy(chunk, from, end, out + count, max - count);
}

uint64_t rb_postings_below(const struct rb_pages *pages, uint32_t root, uint64_t count,
                           uint64_t seq)
{
    if (root == 0) {
        return 0;
    }
    const struct rb_chunk *chunk = chunk_at(pages, root);
    if (!is_linked(chunk)) {
        return rb_chunks_below(pages, root, seq);
    }
    if (seq > first_of(chunk)) {
        return count - (rb_chunk_end(chunk) - rb_chunk_find(chunk, seq));
    }
    return seq == first_of(chunk) ? count - chunk->count
                                  : rb_chunks_below(pages, chunk->deltas[0], seq);
}
