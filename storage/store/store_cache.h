/* store_cache.h - which blocks and parts of a home stay in memory. Only storage/store includes it. */
#pragma once

#include "storage/store/frames.h"

struct rb_msgstore_home;

/*  written --> FRESH --a message is read--> USED        loaded --> COLD --one is read again--> HOT  */
enum store_queue { QUEUE_NONE, QUEUE_FRESH, QUEUE_USED, QUEUE_COLD, QUEUE_HOT, QUEUE_COUNT };

/** In a block or part that may be evicted. Zeroed: it is not in the cache. */
struct store_cached {
    struct rb_list link;
    uint64_t used_ns, turn; /* when it came to the end of its queue */
    uint32_t bytes;
    enum store_queue queue;
    bool is_part;
};

struct store_cache {
    struct rb_list queues[QUEUE_COUNT]; /* the longest unused first */
    uint64_t bytes[QUEUE_COUNT];
    struct rb_frames frames;
    uint64_t heap_bytes; /* of loaded blocks and parts, beside their frames */
    uint64_t keep_bytes; /* what reading needs to go on; it does not give way */
    uint64_t index_ns,
        index_pages; /* when the pages that readers keep last grew, and to how many */
};

void rb_store_cache_init(struct rb_msgstore_home *home);
/** Allocates memory to read into; `heap_bytes`: what its owner has allocated beside. False: refused. */
[[nodiscard]] bool rb_store_cache_take(struct rb_msgstore_home *home, uint32_t bytes,
                                       size_t heap_bytes, struct rb_store_frame *ret_frame);
void rb_store_cache_give(struct rb_msgstore_home *home, struct rb_store_frame frame, uint32_t bytes,
                         size_t heap_bytes);
/** Puts an entry at the end of a queue. */
void rb_store_cache_add(struct rb_msgstore_home *home, struct store_cached *cached, uint32_t bytes,
                        enum store_queue queue);
/** Harmless if it is not in the cache. */
void rb_store_cache_remove(struct rb_msgstore_home *home, struct store_cached *cached);
/** A reader got a message of the entry, which is in the cache; `again`: not for the first time. */
void rb_store_cache_hit(struct rb_msgstore_home *home, struct store_cached *cached, bool again);
/** Evicts and frees a slice of what has to go. Call only at the beginning of a poll. */
void rb_store_cache_evict(struct rb_msgstore_home *home);
/** Tells the budget what it may take back. */
void rb_store_cache_tell(struct rb_msgstore_home *home);
/** When rb_store_cache_evict() has work; UINT64_MAX: never. */
uint64_t rb_store_cache_due(const struct rb_msgstore_home *home);
/** Bytes of all entries. */
uint64_t rb_store_cache_bytes(const struct store_cache *cache);
/** Frees what is left when all stores are gone. */
void rb_store_cache_deinit(struct rb_msgstore_home *home);
