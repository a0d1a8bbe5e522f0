/* overlaps.c - the filters of all consumers of a work queue as one set, so that a new consumer need
 * not be compared with each of them.
 *
 * 1. The set can only prove that there is no overlap; filters.c decides all other cases. So it does
 *    not matter for a command's result whether a replica has the set.
 * 2. A removed filter keeps its memory. The set is forgotten when half of them are such, so
 *    collecting it costs each change a constant.
 */
#include <string.h>

#include "js/consumer/filters.h"
#include "proto/subject.h"

#define OVERLAPS_ARENA_BYTES 4096
#define COLLECTED_MIN 16u    /* consumers; fewer are compared one by one */
#define COLLECTED_MAX 32768u /* filters, in one turn */
#define OWN_FILTERS_MAX 64u

struct rb_js_overlaps {
    struct rb_subject_set set; /* without those of mirrors and sources */
    struct rb_arena *texts;
    uint64_t added_count, removed_count;
    uint32_t sourcing_count;
};

static void forget_overlaps(struct rb_js_stream *stream)
{
    rb_subject_set_deinit(&stream->consumers.overlaps->set);
    rb_arena_destroy(stream->consumers.overlaps->texts);
    rb_free(stream->budget, stream->consumers.overlaps, sizeof(*stream->consumers.overlaps));
    stream->consumers.overlaps = NULL;
}

void rb_js_overlaps_add(const struct rb_js_consumer *consumer)
{
    struct rb_js_overlaps *const overlaps = consumer->stream->consumers.overlaps;
    if (overlaps == NULL) {
        return;
    }
    bool good = consumer->subject_count <= COLLECTED_MAX;
    overlaps->added_count += consumer->subject_count;
    overlaps->sourcing_count += consumer->config->sourcing;
    for (uint32_t i = 0; good && !consumer->config->sourcing && i < consumer->subject_count; i++) {
        const struct rb_slice subject = consumer->subjects[i];
        uint8_t *const text = rb_arena_take(overlaps->texts, subject.len);
        good = text != NULL &&
               rb_subject_set_add(&overlaps->set,
                                  rb_slice_of(memcpy(text, subject.ptr, subject.len), subject.len));
    }
    if (!good) {
        forget_overlaps(consumer->stream);
    }
}

void rb_js_overlaps_remove(const struct rb_js_consumer *consumer)
{
    struct rb_js_overlaps *const overlaps = consumer->stream->consumers.overlaps;
    if (overlaps == NULL) {
        return;
    }
    overlaps->removed_count += consumer->subject_count;
    overlaps->sourcing_count -= consumer->config->sourcing;
    for (uint32_t i = 0; !consumer->config->sourcing && i < consumer->subject_count; i++) {
        rb_subject_set_remove(&overlaps->set, consumer->subjects[i]);
    }
    if (overlaps->removed_count > overlaps->added_count / 2) { /* also with the last consumer */
        forget_overlaps(consumer->stream);
    }
}

static void collect_overlaps(struct rb_js_stream *stream)
{
    struct rb_budget *const budget = stream->budget;
    struct rb_sublist_stats stats;
    rb_sublist_stats(stream->consumers.filters, &stats);
    if (stream->consumers.count < COLLECTED_MIN || stats.sub_count > COLLECTED_MAX) {
        return;
    }
    stream->consumers.overlaps = rb_alloc(budget, sizeof(*stream->consumers.overlaps));
    if (stream->consumers.overlaps == NULL) {
        return;
    }
    rb_subject_set_init(&stream->consumers.overlaps->set, budget);
    if (rb_arena_create(OVERLAPS_ARENA_BYTES, &stream->consumers.overlaps->texts) != RB_OK) {
        forget_overlaps(stream);
    }
    RB_LIST_EACH (const struct rb_js_consumer, consumer, &stream->consumers.all, of_stream) {
        rb_js_overlaps_add(consumer);
    }
}

bool rb_js_overlaps_none(const struct rb_js_filters *filters, const struct rb_js_consumer *except)
{
    struct rb_js_stream *const stream = filters->stream;
    const uint32_t own_count =
        except == NULL || except->config->sourcing ? 0 : except->subject_count;
    const bool ignores_sourcing = filters->sharer != NULL && !filters->sharer->sourcing;
    if (stream->consumers.overlaps == NULL) {
        collect_overlaps(stream);
    }
    bool none = stream->consumers.overlaps != NULL &&
                filters->count + own_count <= OWN_FILTERS_MAX &&
                (ignores_sourcing || stream->consumers.overlaps->sourcing_count == 0);
    for (uint32_t i = 0; none && i < filters->count; i++) {
        uint32_t own = 0;
        for (uint32_t k = 0; k < own_count; k++) {
            own += rb_subject_overlap(except->subjects[k], filters->subjects[i]);
        }
        none = rb_subject_set_overlaps(&stream->consumers.overlaps->set, filters->subjects[i],
                                       own + 1) == own;
    }
    return none;
}
