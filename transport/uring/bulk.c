/* bulk.c - large receive buffers, for connections that bring large payloads. Readers may keep them
 * (transport.h, rule 8), so that a payload goes from the receiving socket to the sending one without
 * a copy in between.
 *
 *   ring --completion--> held --next poll--+--nobody kept it--> ring
 *                                          `--kept--> lent --its last reader is done--> ring
 *
 * 1. The ring always has URING_BULK_BUFFERS. A buffer is offered for keeping only with a successor
 *    for its place, which is one of `lent` that came back, or a new one.
 * 2. At most URING_BULK_LENT_MAX are lent, whatever slow receivers hold on to. Then readers get
 *    none, and copy.
 * 3. The driver keeps a count of each lent buffer, and sees by the count when it is back: readers
 *    may be on other threads. The budget counts all of them.
 * 4. All is made when the first connection asks for it. Lent buffers that are back are freed when
 *    nothing has come for a while.
 */
#include "transport/uring/inside.h"

#define IDLE_POLLS 64u

static struct rb_common *make_buffer(struct uring_bulk *bulk)
{
    if (!rb_budget_take(bulk->budget, RB_RECV_BULK_BYTES)) {
        return NULL;
    }
    struct rb_common *buffer = rb_common_create(RB_RECV_BULK_BYTES);
    if (buffer == NULL) {
        rb_budget_give(bulk->budget, RB_RECV_BULK_BYTES);
    }
    return buffer;
}

static void drop_buffer(struct uring_bulk *bulk, struct rb_common *buffer)
{
    if (buffer != NULL) {
        rb_common_release(buffer);
        rb_budget_give(bulk->budget, RB_RECV_BULK_BYTES);
    }
}

static void offer(struct uring_bulk *bulk, uint16_t id)
{
    io_uring_buf_ring_add(bulk->ring, bulk->places[id].buffer->data, RB_RECV_BULK_BYTES, id,
                          URING_BULK_BUFFERS - 1, 0);
    io_uring_buf_ring_advance(bulk->ring, 1);
}

bool rb_uring_bulk_open(struct uring_bulk *bulk, struct rb_ring *ring)
{
    if (bulk->ring != NULL) {
        return true;
    }
    bool made = true;
    for (uint32_t id = 0; id < URING_BULK_BUFFERS && made; id++) {
        bulk->places[id].buffer = make_buffer(bulk);
        made = bulk->places[id].buffer != NULL;
    }
    if (!made ||
        rb_uring_buf_ring_open(ring, URING_BULK_GROUP, URING_BULK_BUFFERS, &bulk->ring) != RB_OK) {
        rb_uring_bulk_close(bulk, ring);
        return false;
    }
    for (uint16_t id = 0; id < URING_BULK_BUFFERS; id++) {
        offer(bulk, id);
    }
    return true;
}

void rb_uring_bulk_close(struct uring_bulk *bulk, struct rb_ring *ring)
{
    if (bulk->ring != NULL) {
        rb_uring_buf_ring_close(ring, URING_BULK_GROUP, URING_BULK_BUFFERS, bulk->ring);
    }
    for (uint32_t id = 0; id < URING_BULK_BUFFERS; id++) {
        drop_buffer(bulk, bulk->places[id].buffer);
        drop_buffer(bulk, bulk->places[id].successor);
    }
    for (uint32_t i = 0; i < bulk->lent_count; i++) {
        drop_buffer(bulk, bulk->lent[i]);
    }
    *bulk = (struct uring_bulk){ .budget = bulk->budget };
}

/* The lent buffer that came back last, which the cache may still have. NULL: none is back. */
static struct rb_common *take_back(struct uring_bulk *bulk)
{
    for (uint32_t i = bulk->lent_count; i > 0; i--) {
        struct rb_common *buffer = bulk->lent[i - 1];
        if (!rb_common_is_shared(buffer)) {
            memmove(&bulk->lent[i - 1], &bulk->lent[i], (bulk->lent_count - i) * sizeof(buffer));
            bulk->lent_count--;
            return buffer;
        }
    }
    return NULL;
}

struct rb_slice rb_uring_bulk_take(struct uring_bulk *bulk, uint32_t cqe_flags, int32_t res,
                                   struct rb_common **ret_common)
{
    uint32_t id = cqe_flags >> IORING_CQE_BUFFER_SHIFT;
    size_t len = res > 0 ? (size_t)res : 0;
    rb_assert(id < URING_BULK_BUFFERS && !bulk->places[id].held && len <= RB_RECV_BULK_BYTES);
    struct uring_bulk_place *place = &bulk->places[id];
    place->held = bulk->touched = true;
    bulk->idle_polls = 0;
    if (place->successor == NULL) {
        place->successor = take_back(bulk);
    }
    if (place->successor == NULL && bulk->lent_count + URING_BULK_BUFFERS < URING_BULK_LENT_MAX) {
        place->successor = make_buffer(bulk);
    }
    *ret_common = place->successor == NULL ? NULL : place->buffer;
    return rb_slice_of(place->buffer->data, len);
}

void rb_uring_bulk_give_back(struct uring_bulk *bulk)
{
    for (uint16_t id = 0; bulk->ring != NULL && id < URING_BULK_BUFFERS; id++) {
        struct uring_bulk_place *place = &bulk->places[id];
        if (!place->held) {
            continue;
        }
        if (rb_common_is_shared(place->buffer)) {
            rb_assert(bulk->lent_count < URING_BULK_LENT_MAX && place->successor != NULL);
            bulk->lent[bulk->lent_count++] = place->buffer;
            place->buffer = place->successor;
            place->successor = NULL;
        }
        place->held = false;
        offer(bulk, id);
    }
    if (bulk->lent_count > 0 && ++bulk->idle_polls >= IDLE_POLLS) {
        bulk->idle_polls = 0;
        rb_uring_bulk_trim(bulk);
    }
}

void rb_uring_bulk_trim(struct uring_bulk *bulk)
{
    for (struct rb_common *buffer; (buffer = take_back(bulk)) != NULL;) {
        drop_buffer(bulk, buffer);
    }
}

void rb_uring_bulk_discard(struct uring_bulk *bulk, uint32_t cqe_flags)
{
    const uint16_t id = (uint16_t)(cqe_flags >> IORING_CQE_BUFFER_SHIFT);
    rb_assert(id < URING_BULK_BUFFERS && !bulk->places[id].held);
    rb_mem_discard(bulk->places[id].buffer->data, RB_RECV_BULK_BYTES);
    drop_buffer(bulk, bulk->places[id].successor);
    bulk->places[id].successor = NULL;
    offer(bulk, id);
}
