/* net_lane.c - one direction of a cable: chunks of bytes with their arrival times (net_transport.c, invariant
 * 1). */
#include "sim/drivers/net_inside.h"

#include <stdlib.h>
#include <string.h>

#include "ringbus/check.h"
#include "base/number.h"

#define LIMITED_CHUNK_BYTES 8192u /* on a limited link a long send arrives piece by piece */

void *rb_sim_take_memory(size_t bytes)
{
    void *memory = calloc(1, bytes);
    rb_assert(memory != NULL);
    return memory;
}

/* ---- chance ---- */

uint64_t rb_sim_draw_delay(struct rb_sim_net *net)
{
    uint64_t span = net->options.delay_max_ns - net->options.delay_min_ns;
    return net->options.delay_min_ns + (span == 0 ? 0 : rb_env_random(&net->draw) % (span + 1));
}

size_t rb_sim_draw_part(struct rb_sim_net *net, size_t len)
{
    return 1 + (size_t)(rb_env_random(&net->draw) % len);
}

/* ---- lanes ---- */

static void put_chunk(struct rb_sim_net *net, struct rb_sim_lane *lane, const uint8_t *bytes,
                      size_t len)
{
    struct rb_sim_chunk *chunk = rb_sim_take_memory(sizeof(*chunk) + len);
    lane->last_due_ns = rb_sim_arrival(net, lane) + rb_sim_transfer_ns(lane, len);
    chunk->due_ns = lane->link.cut ? RB_SIM_HELD : lane->last_due_ns;
    chunk->len = len;
    memcpy(chunk->data, bytes, len);
    if (lane->last == NULL) {
        lane->first = chunk;
    } else {
        lane->last->next = chunk;
    }
    lane->last = chunk;
    lane->used_bytes += len;
}

void rb_sim_put_bytes(struct rb_sim_net *net, struct rb_sim_cable *cable, struct rb_sim_lane *lane,
                      const uint8_t *bytes, size_t len)
{
    if (lane->reader_gone) {
        return;
    }
    for (; lane->link.bytes_per_s != 0 && len > LIMITED_CHUNK_BYTES; len -= LIMITED_CHUNK_BYTES) {
        put_chunk(net, lane, bytes, LIMITED_CHUNK_BYTES);
        bytes += LIMITED_CHUNK_BYTES;
    }
    if (len > 1 && rb_sim_chance(net, net->options.split_permille)) {
        size_t part = rb_sim_draw_part(net, len - 1);
        put_chunk(net, lane, bytes, part);
        lane->last_due_ns = rb_max(lane->last_due_ns, net->now_ns) + rb_sim_draw_delay(net) + 1;
        bytes += part;
        len -= part;
    }
    put_chunk(net, lane, bytes, len);
    if (rb_sim_chance(net, net->options.reset_permille)) {
        cable->break_ns = rb_min(cable->break_ns, lane->last_due_ns);
        cable->fault = true;
    }
}

static void pop_chunk(struct rb_sim_lane *lane)
{
    struct rb_sim_chunk *chunk = lane->first;
    lane->used_bytes -= chunk->len - chunk->at;
    lane->first = chunk->next;
    if (lane->first == NULL) {
        lane->last = NULL;
    }
    free(chunk);
}

void rb_sim_drop_chunks(struct rb_sim_lane *lane)
{
    while (lane->first != NULL) {
        pop_chunk(lane);
    }
}

void rb_sim_drop_flying(struct rb_sim_lane *lane, uint64_t now_ns)
{
    struct rb_sim_chunk **at = &lane->first;
    lane->last = NULL;
    while (*at != NULL && (*at)->due_ns <= now_ns) {
        lane->last = *at;
        at = &(*at)->next;
    }
    while (*at != NULL) {
        struct rb_sim_chunk *chunk = *at;
        *at = chunk->next;
        lane->used_bytes -= chunk->len - chunk->at;
        free(chunk);
    }
}

bool rb_sim_lane_readable(const struct rb_sim_lane *lane, uint64_t now_ns)
{
    return lane->first != NULL && lane->first->due_ns <= now_ns;
}

size_t rb_sim_lane_available(const struct rb_sim_lane *lane, uint64_t now_ns, size_t cap)
{
    size_t len = 0;
    for (const struct rb_sim_chunk *chunk = lane->first;
         chunk != NULL && chunk->due_ns <= now_ns && len < cap; chunk = chunk->next) {
        len += chunk->len - chunk->at;
    }
    return len < cap ? len : cap;
}

size_t rb_sim_lane_read(struct rb_sim_lane *lane, uint64_t now_ns, uint8_t *out, size_t cap)
{
    size_t len = 0;
    while (len < cap && rb_sim_lane_readable(lane, now_ns)) {
        struct rb_sim_chunk *chunk = lane->first;
        size_t part = chunk->len - chunk->at;
        part = part < cap - len ? part : cap - len;
        memcpy(out + len, chunk->data + chunk->at, part);
        chunk->at += part;
        lane->used_bytes -= part;
        len += part;
        if (chunk->at == chunk->len) {
            pop_chunk(lane);
        }
    }
    return len;
}

bool rb_sim_lane_ended(const struct rb_sim_lane *lane, uint64_t now_ns)
{
    return lane->first == NULL && lane->end_ns <= now_ns;
}

void rb_sim_end_lane(struct rb_sim_net *net, struct rb_sim_lane *lane)
{
    uint64_t due_ns = rb_sim_arrival(net, lane);
    lane->end_ns = lane->link.cut ? RB_SIM_HELD : due_ns;
}

size_t rb_sim_lane_room(const struct rb_sim_net *net, const struct rb_sim_lane *lane)
{
    size_t window = net->options.window_bytes;
    return lane->used_bytes < window ? window - lane->used_bytes : 0;
}
