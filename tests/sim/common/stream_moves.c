/* stream_moves.c - see stream_moves.h. */
#include "stream_moves.h"

#include "client_moves.h"
#include "js/home/home.h"
#include "js/stream/stream.h"
#include "server/jetstream/jetstream.h"

static struct rb_js *home_of(const struct node *node, uint32_t shard)
{
    return node->parts[shard] == NULL ? NULL : rb_jetstream_part_js(node->parts[shard], 0);
}

void node_move_streams(struct node *node, uint32_t shard)
{
    struct rb_js *const js = seed_moves_clients(node->seed_number) ? home_of(node, shard) : NULL;
    if (js == NULL) {
        return;
    }
    const uint64_t done = rb_counter_get(&js->core->stats.moves[RB_MOVE_STREAM].done[RB_MOVE_BUSY]);
    struct node_moves *const seen = &node->stream_moves[shard];
    for (; seen->done < done; seen->done++) {
        sim_fault_note(node->seed, FAULT_STREAM_MOVE, "from shard %u of n%u", shard, node->index);
    }
    seen->done = done;
    RB_JS_EACH_STREAM (stream, js) {
        if (!node->streams_stay && rb_js_group_busy(&stream->group) &&
            seed_chance(node->seed, node->seed_number % 2 == 0 ? 5 : 50) &&
            rb_js_stream_move(stream, seed_below(node->seed, node->shard_count), RB_MOVE_BUSY)) {
            seed_trace(node->seed, "n%u: stream %.*s is to leave shard %u", node->index,
                       RB_S_ARG(stream->name), shard);
        }
    }
}

bool node_streams_move(const struct node *node)
{
    const struct rb_js *const js = home_of(node, 0);
    return js != NULL && js->homes->migration_count > 0;
}
