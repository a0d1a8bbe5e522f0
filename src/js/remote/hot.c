/* hot.c - keeps the remote messages that clients get one by one, such as the old values of keys.
 *
 *   a get reads it from a block --> `once` --another read--> `often`
 *
 * 1. Only single gets add messages, so a replay pushes none out. A scan by single gets replaces only those in `once`,
 *    as long as they take a quarter of the room.
 * 2. Messages are freed only in the home's turn, since readers borrow them until then.
 * 3. A stream that leaves the home gives up its id, and its messages expire.
 */
#include "js/remote/remote_inside.h"

#define HOT_NS (600 * (uint64_t)RB_SECOND_NS)
#define HOT_COST_LEAST 256u
#define HOT_PARTS 16u /* of the room, for one message */
#define HOT_FREED_MAX 256u

struct hot_key {
    uint64_t stream_id, seq;
};

struct hot_message {
    struct rb_list link; /* in `once` or `often`: the longest unused one first */
    struct hot_key key;
    uint64_t used_ns;
    uint32_t bytes; /* of this struct */
    bool is_often;
    struct rb_message message;
    uint8_t text[];
};

static uint64_t hash_hot_key(const struct hot_key *key)
{
    return rb_slice_hash(rb_slice_of(key, sizeof(*key)));
}

void rb_js_hot_init(struct rb_js *js)
{
    struct rb_js_hot *const hot = &js->remotes->hot;
    rb_map_init(&hot->map, js->budget, 0, RB_MAP_BYTES(struct hot_message, key));
    rb_list_init(&hot->lists[false]);
    rb_list_init(&hot->lists[true]);
}

static void link_hot(struct rb_js *js, struct hot_message *kept, bool is_often)
{
    struct rb_js_hot *const hot = &js->remotes->hot;
    kept->used_ns = js->now_ns;
    kept->is_often = is_often;
    hot->bytes[is_often] += rb_max(kept->bytes, HOT_COST_LEAST);
    rb_list_append(&hot->lists[is_often], &kept->link);
}

static void unlink_hot(struct rb_js_hot *hot, struct hot_message *kept)
{
    hot->bytes[kept->is_often] -= rb_max(kept->bytes, HOT_COST_LEAST);
    rb_list_remove(&kept->link);
}

bool rb_js_hot_get(const struct rb_js_stream *stream, uint64_t seq, struct rb_message *ret_message)
{
    struct rb_js *const js = js_of(stream);
    const struct hot_key key = { stream->remote->hot_id, seq };
    if (key.stream_id == 0) {
        return false;
    }
    struct hot_message *const kept =
        rb_map_find(&js->remotes->hot.map, hash_hot_key(&key), rb_slice_of(&key, sizeof(key)));
    if (kept != NULL) {
        unlink_hot(&js->remotes->hot, kept);
        link_hot(js, kept, true);
        *ret_message = kept->message;
    }
    return kept != NULL;
}

void rb_js_hot_keep(const struct rb_js_stream *stream, const struct rb_message *message)
{
    struct rb_js *const js = js_of(stream);
    struct rb_js_hot *const hot = &js->remotes->hot;
    const size_t bytes = sizeof(struct hot_message) + message->subject.len + message->payload.len;
    if (bytes > hot->bytes_max / HOT_PARTS || hot->bytes[false] >= 2 * hot->bytes_max ||
        rb_map_reserve(&hot->map) != RB_OK) {
        return;
    }
    struct hot_message *const kept = rb_alloc(js->budget, bytes);
    if (kept == NULL) {
        return;
    }
    if (stream->remote->hot_id == 0) {
        stream->remote->hot_id = ++hot->last_id;
    }
    kept->key = (struct hot_key){ stream->remote->hot_id, message->seq };
    kept->bytes = (uint32_t)bytes;
    kept->message = *message;
    kept->message.subject.ptr = memcpy(kept->text, message->subject.ptr, message->subject.len);
    kept->message.payload.ptr =
        memcpy(kept->text + message->subject.len, message->payload.ptr, message->payload.len);
    link_hot(js, kept, false);
    const enum rb_err err = rb_map_insert(&hot->map, rb_map_hash_of(&hot->map, kept), kept);
    rb_assert(err == RB_OK);
}

/* NULL: all stay. */
static struct hot_message *next_to_free(const struct rb_js *js)
{
    const struct rb_js_hot *const hot = &js->remotes->hot;
    const bool is_full = hot->bytes[false] + hot->bytes[true] > hot->bytes_max;
    const bool frees_often = hot->bytes[false] <= hot->bytes_max / 4; /* invariant 1 */
    for (int i = 0; i < 2; i++) {
        struct hot_message *const oldest =
            rb_list_empty(&hot->lists[i])
                ? NULL
                : RB_CONTAINER(hot->lists[i].next, struct hot_message, link);
        if (oldest != NULL &&
            ((is_full && i == frees_often) || js->now_ns >= oldest->used_ns + HOT_NS)) {
            return oldest;
        }
    }
    return NULL;
}

void rb_js_hot_trim(struct rb_js *js, uint64_t bytes_max)
{
    struct rb_js_hot *const hot = &js->remotes->hot;
    hot->bytes_max = bytes_max;
    struct hot_message *kept;
    for (uint32_t i = 0; (i < HOT_FREED_MAX || bytes_max == 0) && (kept = next_to_free(js)) != NULL;
         i++) {
        unlink_hot(hot, kept);
        (void)rb_map_remove(&hot->map, rb_map_hash_of(&hot->map, kept), kept);
        rb_free(js->budget, kept, kept->bytes);
    }
    if (hot->map.count == 0) {
        rb_map_deinit(&hot->map);
        rb_js_hot_init(js);
    }
}
