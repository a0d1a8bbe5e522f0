/* dedup.h - the message ids that a stream has seen within its window. */
#pragma once

#include "base/list.h"
#include "base/map.h"
#include "json/doc.h"
#include "js/group/pools.h"

struct rb_js_saved_place;
struct rb_js_dedup {
    struct rb_js_pools *pools;
    struct rb_map map;
    struct rb_list order; /* by time, oldest first */
    uint64_t id_bytes;    /* of all together */
    uint64_t since_ns;    /* ids seen by then are forgotten */
};

void rb_js_dedup_init(struct rb_js_dedup *dedup, struct rb_js_pools *pools);
void rb_js_dedup_deinit(struct rb_js_dedup *dedup);
/** Sequence of the message with that id; 0: not seen. Call rb_js_dedup_forget() before. */
uint64_t rb_js_dedup_find(const struct rb_js_dedup *dedup, struct rb_slice id);
/** Adds an id that is not in the set; `time_ns` is not before the newest. False: memory refused. */
bool rb_js_dedup_add(struct rb_js_dedup *dedup, struct rb_slice id, uint64_t seq, uint64_t time_ns);
/**
 * Forgets ids seen at `time_ns` or before, and frees `most` of them at most. True: there are more
 * to free.
 */
bool rb_js_dedup_forget(struct rb_js_dedup *dedup, uint64_t time_ns, uint32_t most);
/** Ids that are freed with each message. */
#define RB_JS_DEDUP_FREED 16
/** Time of the oldest id; UINT64_MAX: the set is empty. */
uint64_t rb_js_dedup_oldest(const struct rb_js_dedup *dedup);
/** Writes at most *steps ids, and subtracts them from *steps. False: there are more. */
bool rb_js_dedup_save(const struct rb_js_dedup *dedup, struct rb_js_saved_place *place,
                      struct rb_out *out, uint32_t *steps);
/** Reads one of them. */
[[nodiscard]] enum rb_err rb_js_dedup_load(struct rb_js_dedup *dedup, struct rb_reader *reader);
void rb_js_dedup_swap(struct rb_js_dedup *a, struct rb_js_dedup *b);
