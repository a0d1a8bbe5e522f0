/* filters.c - compares the filters of a configuration and adds them to those of the
 * stream.
 *
 *   read into a set --> compared with each other --> compared with those of other consumers
 *     --> added --> taken by the consumer
 *
 * 1. A configuration may have a hundred thousand filters, so each part continues where the last
 *    slice ended. The parts share the set.
 * 2. Meanwhile the stream applies no other command, and only commands use its filters, so filters
 *    without a consumer do no harm.
 * 3. Since the result decides about commands, it does not depend on the memory budget.
 */
#include "js/consumer/filters.h"

#include "base/subject_set.h"
#include "js/consumer/consumer.h"
#include "ringbus/check.h"

static const struct rb_slice everything = { (const uint8_t *)">", 1 };

static const struct rb_slice *subjects_of(const struct rb_js_consumer_config *config,
                                          uint32_t *ret_count)
{
    *ret_count = 1;
    if (config->filter_subjects.count > 0) {
        *ret_count = config->filter_subjects.count;
        return config->filter_subjects.items;
    }
    return config->filter_subject.len > 0 ? &config->filter_subject : &everything;
}

void rb_js_filters_begin(struct rb_js_filters *filters, struct rb_js_stream *stream,
                         const struct rb_js_consumer_config *config)
{
    *filters = (struct rb_js_filters){ .stream = stream };
    filters->subjects = subjects_of(config, &filters->count);
    rb_subject_set_init(&filters->set, NULL);
}

void rb_js_filters_drop(struct rb_js_stream *stream, struct rb_js_filter *added, uint32_t count,
                        uint32_t slots)
{
    struct rb_interest_change change;
    for (uint32_t i = 0; i < count; i++) {
        rb_sublist_remove(stream->consumers.filters, &added[i].ref, &change);
    }
    rb_free(stream->budget, added, slots * sizeof(*added));
}

void rb_js_filters_end(struct rb_js_filters *filters)
{
    if (filters->added != NULL) {
        rb_js_filters_drop(filters->stream, filters->added, filters->added_count, filters->count);
        filters->added = NULL;
    }
    rb_subject_set_deinit(&filters->set);
}

static bool read_all(struct rb_js_filters *filters, uint32_t *steps)
{
    for (; filters->in_set < filters->count; filters->in_set++) {
        if (!rb_js_count_step(filters->stream, steps)) {
            return false;
        }
        bool added = rb_subject_set_add(&filters->set, filters->subjects[filters->in_set]);
        rb_assert(added); /* rule 3 */
    }
    return true;
}

bool rb_js_filters_compare(struct rb_js_filters *filters, uint32_t *steps)
{
    if (!read_all(filters, steps)) {
        return false;
    }
    for (; filters->compared < filters->count && !filters->repeat; filters->compared++) {
        if (!rb_js_count_step(filters->stream, steps)) {
            return false;
        }
        filters->repeat =
            rb_subject_set_covers(&filters->set, filters->subjects[filters->compared], 2) > 1;
    }
    return true;
}

static struct rb_slice value_of(const struct rb_js_consumer_config *config, const char *key)
{
    for (uint32_t i = 0; i < config->metadata.count; i++) {
        if (rb_slice_equal(config->metadata.items[i].key, rb_slice_text(key))) {
            return config->metadata.items[i].value;
        }
    }
    return RB_S("");
}

/* A work queue keeps a message for its worker, and for each mirror and source. It refuses a second consumer of the
 * same one, which then asks for the consumer that it had on nats-server. */
static bool may_share(const struct rb_js_consumer_config *config,
                      const struct rb_js_consumer_config *other)
{
    static const char *const keys[] = { "_nats.mirror.domain", "_nats.mirror.acc",
                                        "_nats.mirror.stream", "_nats.src.domain",
                                        "_nats.src.acc",       "_nats.src.stream" };
    if (config == NULL || !config->sourcing || !other->sourcing) {
        return config != NULL && (config->sourcing || other->sourcing);
    }
    for (size_t i = 0; i < sizeof(keys) / sizeof(keys[0]); i++) {
        if (!rb_slice_equal(value_of(config, keys[i]), value_of(other, keys[i]))) {
            return true;
        }
    }
    return false;
}

/* Compares the filters with those of another consumer. False: the steps are used up. */
static bool compare_with(struct rb_js_filters *filters, const struct rb_js_consumer *other,
                         uint32_t *steps)
{
    uint32_t count;
    const struct rb_slice *subjects = subjects_of(other->config, &count);
    for (; filters->other_at < count && !filters->shared; filters->other_at++) {
        if (!rb_js_count_step(filters->stream, steps)) {
            return false;
        }
        filters->shared =
            rb_subject_set_overlaps(&filters->set, subjects[filters->other_at], 1) > 0;
    }
    filters->other_at = 0;
    return true;
}

bool rb_js_filters_compare_others(struct rb_js_filters *filters,
                                  const struct rb_js_consumer *except, uint32_t *steps)
{
    struct rb_js_stream *stream = filters->stream;
    if (!read_all(filters, steps)) {
        return false;
    }
    if (filters->other == NULL) {
        if (rb_js_overlaps_none(filters, except)) {
            return true;
        }
        filters->other = stream->consumers.all.next;
    }
    for (; filters->other != &stream->consumers.all && !filters->shared;
         filters->other = filters->other->next) {
        const struct rb_js_consumer *other =
            RB_CONTAINER(filters->other, const struct rb_js_consumer, of_stream);
        if (other == except || may_share(filters->sharer, other->config) ||
            compare_with(filters, other, steps)) {
            continue;
        }
        /* now, because a request that lists them would sort them between slices */
        if (stream->consumers.is_unsorted) {
            rb_js_consumers_sort(stream);
            filters->other = NULL;
            filters->other_at = 0;
        }
        return false;
    }
    return true;
}

bool rb_js_filters_add(struct rb_js_filters *filters, uint32_t *steps)
{
    struct rb_js_stream *stream = filters->stream;
    struct rb_interest_change change;
    if (filters->count > 1 && !read_all(filters, steps)) {
        return false;
    }
    if (filters->added == NULL) {
        filters->added = rb_alloc(stream->budget, filters->count * sizeof(*filters->added));
        filters->refused = filters->added == NULL;
    }
    for (; !filters->refused && filters->added_count < filters->count; filters->added_count++) {
        struct rb_slice subject = filters->subjects[filters->added_count];
        struct rb_js_filter *filter = &filters->added[filters->added_count];
        if (!rb_js_count_step(filters->stream, steps)) {
            return false;
        }
        filter->overlaps =
            filters->count > 1 && rb_subject_set_overlaps(&filters->set, subject, 2) > 1;
        if (rb_sublist_add(stream->consumers.filters, subject, RB_S(""), &filter->ref, &change) !=
            RB_OK) {
            filters->refused = true;
            break;
        }
    }
    return true;
}

/* The configuration of a command */

enum rb_err rb_js_coming_read(struct rb_js_coming *coming, struct rb_js_stream *stream,
                              struct rb_slice json)
{
    char error[RB_DOC_ERROR_MAX];
    if (rb_arena_create(1024, &coming->arena) != RB_OK ||
        (coming->config = rb_arena_take(coming->arena, sizeof(*coming->config))) == NULL) {
        return RB_ERR_MEMORY;
    }
    if (!rb_doc_read(coming->arena, &rb_js_consumer_config_type, json, true, coming->config,
                     error)) {
        return RB_ERR_CORRUPT;
    }
    rb_js_filters_begin(&coming->filters, stream, coming->config);
    return RB_OK;
}

void rb_js_coming_end(struct rb_js_stream *stream)
{
    struct rb_js_coming *coming = stream->consumers.coming;
    if (coming == NULL) {
        return;
    }
    rb_js_filters_end(&coming->filters);
    rb_arena_destroy(coming->arena);
    rb_free(NULL, coming, sizeof(*coming));
    stream->consumers.coming = NULL;
}
