/* moving_ringbus.c - the server, with streams and clients that change their shards all the time. Any test may run on it. */
#include "core/conn/conn.h"
#include "js/home/home.h"
#include "js/stream/stream.h"
#include "server/jetstream/jetstream.h"
#include "server/shard/shard.h"

#define PERIOD_NS 20000000 /* at most, between the rounds of a shard that has turns */
#define MOVES_MAX 4u

/* NOLINTBEGIN(*-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names */
bool __real_rb_shard_turn(struct rb_shard *shard, int64_t timeout_max_ns);
bool __wrap_rb_shard_turn(struct rb_shard *shard, int64_t timeout_max_ns);

static void move_some(struct rb_shard *shard)
{
    struct rb_core *const core = rb_shard_core(shard);
    const uint32_t to = rb_env_below(core->env, core->options.shard_count);
    struct rb_js *const js = rb_shard_jetstream(shard) == NULL
                                 ? NULL
                                 : rb_jetstream_part_js(rb_shard_jetstream(shard), 0);
    if (js != NULL) {
        RB_JS_EACH_STREAM (stream, js) {
            if (rb_js_moves_under_way(js) < MOVES_MAX && rb_env_below(core->env, 2) == 0) {
                (void)rb_js_stream_move(stream, to, RB_MOVE_BUSY);
            }
        }
    }
    uint32_t count = 0;
    RB_LIST_EACH (struct rb_conn, conn, &core->conns, link_all) {
        if (count < MOVES_MAX && rb_env_below(core->env, 4) == 0) {
            count += rb_shard_move_conn(shard, conn, to, RB_MOVE_BUSY);
        }
    }
}

bool __wrap_rb_shard_turn(struct rb_shard *shard, int64_t timeout_max_ns)
{
    static _Thread_local uint64_t next_ns;
    struct rb_core *const core = rb_shard_core(shard);
    if (core->now_ns >= next_ns) {
        next_ns = core->now_ns + rb_env_below(core->env, PERIOD_NS);
        move_some(shard);
    }
    return __real_rb_shard_turn(shard, timeout_max_ns);
}
/* NOLINTEND(*-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
