/* fuzz_peers.c - frames of another server of the cluster: any bytes, and any messages in a frame that is
 * whole. A home with a group of three takes them; it goes on, whatever they say.
 *
 * The first byte of the input: 0 gives the rest as a frame, else it is the messages of one, and the
 * number says how many milliseconds pass between two of them. */
#include <stdlib.h>
#include <string.h>

#include "homes.h"
#include "js/replica/frame.h"
#include "ringbus/check.h"

#define HOMES 3

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct totals totals;
static char failure[256];

static void give(struct home *home, struct rb_slice payload)
{
    static uint8_t frame[RB_REPLICATION_FRAME_MAX];
    struct rb_replication_user user = rb_js_peers_user(home->peers);
    struct rb_js_frame head = { .cluster = 77, .session = 5, .payload = payload };
    if (payload.len > RB_JS_FRAME_PAYLOAD_MAX) {
        return;
    }
    rb_js_frame_write(&head, frame);
    if (payload.len > 0) {
        memcpy(frame + RB_JS_FRAME_HEAD_BYTES, payload.ptr, payload.len);
    }
    user.take(user.ctx, (struct rb_home_id){ 2, 0 }, RB_CHANNEL_ENTRIES,
              rb_slice_of(frame, RB_JS_FRAME_HEAD_BYTES + payload.len));
}

/* Each message as long as its entries say, so that time can pass between two. */
static size_t message_bytes(struct rb_slice input)
{
    static struct rb_js_message message;
    struct rb_reader reader = rb_reader_over(input);
    return rb_js_message_read(&reader, &message) == RB_OK ? (size_t)(reader.at - input.ptr)
                                                          : input.len;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) {
        return 0;
    }
    struct world *world = calloc(1, sizeof(*world));
    rb_assert(world != NULL);
    world->now_ns = 1000000;
    world->totals = &totals;
    world->home_count = HOMES;
    world->group_count = 1;
    world->lanes.delay_max_ns = 1000;
    seed_begin(&world->seed, 1, false, failure, &world->now_ns);
    struct home *home = &world->homes[0];
    home_begin(world, 0);
    for (uint32_t i = 1; i < HOMES; i++) {
        world->homes[i].up_at = UINT64_MAX; /* these are the fuzzer */
    }
    while (!home->opened) {
        homes_run(world);
    }
    struct rb_replication_user user = rb_js_peers_user(home->peers);
    user.changed(user.ctx, 2, 1);
    homes_run(world);
    struct rb_slice rest = rb_slice_of(data + 1, size - 1);
    if (data[0] == 0) {
        user.take(user.ctx, (struct rb_home_id){ 2, 0 }, RB_CHANNEL_VOTES, rest);
    }
    while (data[0] != 0 && rest.len > 0) {
        size_t len = message_bytes(rest);
        give(home, rb_slice_of(rest.ptr, len));
        rest = rb_slice_of(rest.ptr + len, rest.len - len);
        for (uint32_t i = 0; i < data[0] % 8u; i++) {
            homes_run(world);
        }
    }
    for (uint32_t i = 0; i < 20; i++) {
        homes_run(world);
    }
    world->seed.failed = false; /* what the others say need not agree */
    home_end(home);
    free(world);
    return 0;
}
