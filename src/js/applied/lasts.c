/* lasts.c - finds the last message of each subject, in slices. Meanwhile the consumer delivers nothing and
 * the stream applies no other command, so the list shows a single moment. */
#include <string.h>

#include "js/applied/shared.h"

#define LISTED_MAX 64u

struct rb_js_last_listing {
    struct rb_msgstore_subjects at;
    uint32_t filter; /* index in `subjects` of the filter being walked */
    uint64_t from;   /* older messages are left out */
    struct rb_js_starts_sort sort;
};

void rb_js_lasts_end(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_applied *applied = &consumer->applied;
    if (applied->listing != NULL) {
        rb_js_starts_sort_end(&applied->starts, &applied->listing->sort);
        rb_free(consumer->stream->budget, applied->listing, sizeof(*applied->listing));
        applied->listing = NULL;
    }
}

static enum rb_js_starts_sorted list_some(struct rb_js_consumer *consumer, uint32_t steps)
{
    struct rb_js_last_listing *listing = consumer->applied.listing;
    struct rb_msgstore_subject subjects[LISTED_MAX];
    while (listing->filter < consumer->subject_count) {
        uint32_t count, before = steps;
        enum rb_msgstore_walk found =
            rb_msgstore_list_subjects(consumer->stream->store, consumer->subjects[listing->filter],
                                      &listing->at, &steps, subjects, LISTED_MAX, &count, NULL);
        rb_js_steps_take(consumer->stream, 1 + before - steps);
        for (uint32_t i = 0; i < count; i++) {
            if (subjects[i].last_seq >= listing->from &&
                !rb_js_starts_add(&consumer->applied.starts, subjects[i].last_seq)) {
                return RB_JS_STARTS_MEMORY;
            }
        }
        if (found == RB_MSGSTORE_PAUSED) {
            return RB_JS_STARTS_MORE;
        }
        if (found == RB_MSGSTORE_END) {
            memset(&listing->at, 0, sizeof(listing->at));
            listing->filter++;
        }
    }
    return rb_js_starts_sort(&consumer->applied.starts, &listing->sort, steps);
}

void rb_js_lasts_begin(struct rb_js_consumer *consumer, const struct rb_command *command,
                       uint64_t from, rb_js_work_step step)
{
    struct rb_js_consumer_applied *applied = &consumer->applied;
    rb_js_starts_clear(&applied->starts);
    applied->listing = rb_alloc(consumer->stream->budget, sizeof(*applied->listing)); /* 4 KiB */
    if (applied->listing != NULL) {
        applied->listing->from = from;
    }
    rb_js_stream_go_on(consumer->stream, command, "listing the last messages of subjects", step);
}

enum rb_js_starts_sorted rb_js_lasts_continue(struct rb_js_consumer *consumer, uint32_t steps)
{
    enum rb_js_starts_sorted sorted =
        consumer->applied.listing == NULL ? RB_JS_STARTS_MEMORY : list_some(consumer, steps);
    if (sorted == RB_JS_STARTS_MORE) {
        return sorted;
    }
    rb_js_lasts_end(consumer);
    consumer->next_seq = consumer->applied.next_seq =
        rb_js_store_state(consumer->stream).last_seq + 1;
    if (sorted == RB_JS_STARTS_MEMORY) {
        rb_js_consumer_go_offline(consumer);
    }
    return sorted;
}
