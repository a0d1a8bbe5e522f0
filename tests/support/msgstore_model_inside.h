/* msgstore_model_inside.h - declarations shared by the files of the model: its stores, and memory
 * that a test never uses up. */
#pragma once

#include <stdlib.h>
#include <string.h>

#include "msgstore_model.h"
#include "ringbus/check.h"

struct message {
    uint64_t seq, time_ns, bytes;
    uint8_t *content; /* subject, then payload */
    uint32_t subject_len, payload_len, header_len;
    bool warm, damaged, damage_named;
};

/** Messages, and remains of removed ones. */
struct image {
    struct message *messages;
    size_t count, cap;
    uint64_t first_seq, last_seq, last_ns, bytes;
    /* number of subjects, kept because the state is requested with every message */
    uint64_t subjects;
    uint64_t index; /* of a checkpoint */
    uint8_t *blob;
    size_t blob_len;
};

struct shelf {
    struct rb_disk *disk;
    char *directory;
    bool open;
    uint32_t image_count; /* newest last */
    struct image images[2];
    struct shelf *next;
};

struct load {
    struct rb_msgstore_wait *wait;
    uint64_t seq;
};

struct rb_msgstore {
    struct rb_msgstore_home *home;
    struct rb_msgstore *next;
    void *owner;
    void (*removed)(void *owner, uint64_t seq, uint64_t bytes, struct rb_slice subject);
    bool as_memory, subjects, cold, closing, checkpointing;
    enum rb_err checkpoint_err;
    struct shelf *shelf; /* NULL: memory */
    struct image now, taken;
    uint8_t *restored;
    size_t restored_len;
    uint64_t restored_index, checkpoint_index;
    struct load *loads;
    size_t load_count, load_cap;
    struct rb_msgstore_cursor *cursors;
};

struct rb_msgstore_home {
    struct rb_msgstore_home_options options;
    struct rb_msgstore *stores;
    struct rb_msgstore_event *queue;
    size_t queue_count, queue_cap;
    struct rb_msgstore_event given[RB_MSGSTORE_EVENTS_MAX];
    char text[128];
    bool hold_loads, hold_checkpoints, pressure;
    enum rb_err fail_checkpoints, fail_opens;
    struct rb_msgstore_home_stats stats;
};

struct rb_msgstore_cursor {
    struct rb_msgstore *store;
    struct rb_msgstore_cursor *next;
    struct rb_slice *filters;
    uint32_t filter_count, calls;
};

static inline void *must(void *ptr)
{
    rb_assert(ptr != NULL);
    return ptr;
}

static inline void *copy_of(const void *ptr, size_t len)
{
    uint8_t *copy = must(malloc(len + 1));
    if (len > 0) {
        memcpy(copy, ptr, len);
    }
    copy[len] = 0;
    return copy;
}

static inline size_t content_len(const struct message *message)
{
    return (size_t)message->subject_len + message->payload_len;
}

static inline struct rb_slice subject_of(const struct message *message)
{
    return rb_slice_of(message->content, message->subject_len);
}

void rb_model_image_add(struct image *image, const struct message *message);
struct rb_msgstore_event *rb_model_queue_event(struct rb_msgstore *store,
                                               enum rb_msgstore_event_kind kind);
struct message *rb_model_message_at(const struct rb_msgstore *store, uint64_t seq);
