/* segs.h - a list of output segments, given by its first and its last one: that of a connection
 * (output.c), and the encoded one of its codec (codec_out.c). */
#pragma once

#include "core/conn/conn.h"

/** Not zeroed; NULL: no memory. A vital link always gets one, since it is small beside its block. */
static inline struct rb_seg *rb_segs_acquire(const struct rb_conn *conn)
{
    struct rb_seg *const seg = rb_pool_acquire(&conn->core->seg_pool);
    return seg == NULL && conn->client.vital ? rb_pool_acquire_forced(&conn->core->seg_pool) : seg;
}

static inline void rb_segs_append(struct rb_seg **head, struct rb_seg **tail, struct rb_seg *seg)
{
    *(*tail == NULL ? head : &(*tail)->next) = seg;
    *tail = seg;
}

/** Takes the first segment off a list that is not empty. */
static inline struct rb_seg *rb_segs_pop(struct rb_seg **head, struct rb_seg **tail)
{
    struct rb_seg *seg = *head;
    *head = seg->next;
    if (*head == NULL) {
        *tail = NULL;
    }
    seg->next = NULL;
    return seg;
}

/** The same, and gives the segment and its block back. */
static inline void rb_segs_release_first(struct rb_core *core, struct rb_seg **head,
                                         struct rb_seg **tail)
{
    struct rb_seg *seg = rb_segs_pop(head, tail);
    rb_buf_release(seg->buf);
    rb_pool_release(&core->seg_pool, seg);
}

/** Removes the first `bytes`, which the list must have. */
static inline void rb_segs_consume(struct rb_core *core, struct rb_seg **head, struct rb_seg **tail,
                                   uint64_t bytes)
{
    while (bytes > 0) {
        struct rb_seg *seg = *head;
        if (bytes < seg->len) {
            seg->offset += (uint32_t)bytes;
            seg->len -= (uint32_t)bytes;
            return;
        }
        bytes -= seg->len;
        rb_segs_release_first(core, head, tail);
    }
}
