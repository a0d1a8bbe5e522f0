/* bodies.c - reads every message of every replica: the copies that snapshots made have the same bytes. */
#include "homes.h"

#define PATIENCE_MS 2000u

static bool read_body(struct world *world, struct home *home, uint64_t seq, uint64_t *ret_hash)
{
    struct rb_msgstore_wait wait = { .owner = home };
    struct rb_message message = { 0 };
    enum rb_err err = RB_ERR_BUSY;
    for (uint32_t i = 0; err == RB_ERR_BUSY && i < PATIENCE_MS && !world->seed.failed; i++) {
        server_wake(home->server);
        err = rb_msgstore_get(home->stream->store, seq, &wait, &message);
        if (err == RB_ERR_BUSY) {
            servers_run(&world->all);
        }
    }
    rb_msgstore_forget(&wait);
    if (err != RB_OK) {
        seed_fail(&world->seed, "home %u cannot read message %llu: %s", home->number,
                  (unsigned long long)seq, rb_err_text(err));
        return false;
    }
    *ret_hash = rb_slice_hash(message.payload) ^ message.header_len;
    return true;
}

void check_bodies(struct world *world)
{
    uint32_t whole = 0;
    while (!is_member(world, whole)) {
        whole++;
    }
    struct home *first = &world->homes[whole];
    uint64_t applied = world->applied, hash = 0, other = 0;
    for (uint64_t seq = rb_msgstore_next(first->stream->store, 1); seq != 0;
         seq = rb_msgstore_next(first->stream->store, seq + 1)) {
        for (uint32_t i = whole; i < world->home_count; i++) {
            if (!is_member(world, i)) {
                continue;
            }
            if (!read_body(world, &world->homes[i], seq, i == whole ? &hash : &other)) {
                return;
            }
            if (i != whole && hash != other && applied == world->applied) {
                seed_fail(&world->seed, "home %u has other bytes in message %llu", i,
                          (unsigned long long)seq);
                return;
            }
        }
    }
}
