/* source_rules.c - rules for the configuration of mirrors and sources, in nats-server's order. */
#include <stdio.h>
#include <string.h>

#include "base/map.h"
#include "base/steps.h"
#include "base/subject_set.h"
#include "js/stream/metadata.h"
#include "js/stream/rules.h"
#include "proto/subject.h"
#include "proto/transform.h"

struct source_check {
    struct rb_js_account *account;
    struct rb_js_stream_config *config;
    struct rb_js_error *error;
};

/* Error codes: each rule has one for mirrors and one for sources. */
struct codes {
    uint16_t name, filter, transform_source, transform, overlap, size, consumer;
};
static const struct codes mirror_codes = { RB_JS_E_MIRROR_NAME,          RB_JS_E_MIRROR_FILTERS,
                                           RB_JS_E_MIRROR_TRANSFORM_SRC, RB_JS_E_MIRROR_TRANSFORM,
                                           RB_JS_E_MIRROR_OVERLAP,       RB_JS_E_MIRROR_MSG_SIZE,
                                           RB_JS_E_MIRROR_CONSUMER };
static const struct codes source_codes = { RB_JS_E_SOURCE_NAME,          RB_JS_E_SOURCE_FILTERS,
                                           RB_JS_E_SOURCE_TRANSFORM_SRC, RB_JS_E_SOURCE_TRANSFORM,
                                           RB_JS_E_SOURCE_OVERLAP,       RB_JS_E_SOURCE_MSG_SIZE,
                                           RB_JS_E_SOURCE_CONSUMER };

static bool source_refused(struct source_check *c, uint16_t code)
{
    return rb_js_error_set(c->error, code, NULL);
}

static const struct rb_js_transform *transform_at(const struct rb_js_source_config *source,
                                                  uint32_t i)
{
    return &((const struct rb_js_transform *)source->subject_transforms.items)[i];
}

static const struct rb_js_source_config *source_at(const struct rb_js_stream_config *config,
                                                   uint32_t i)
{
    return &((const struct rb_js_source_config *)config->sources.items)[i];
}

static struct rb_slice everything(struct rb_slice subject)
{
    return subject.len == 0 ? RB_S(">") : subject;
}

static bool check_consumer(struct source_check *c, const struct rb_js_source_config *source,
                           const struct codes *codes)
{
    const struct rb_js_source_consumer *consumer = source->consumer;
    if (consumer == NULL) {
        return true;
    }
    if (!rb_js_name_valid(consumer->name) || !rb_subject_valid(consumer->deliver_subject) ||
        rb_subject_has_wildcard(consumer->deliver_subject) || source->opt_start_seq > 0 ||
        source->opt_start_time != RB_DOC_NO_TIME || source->filter_subject.len > 0) {
        return source_refused(c, codes->consumer);
    }
    return true;
}

/* Subjects that a source selects by its transforms. */
struct selection {
    struct rb_subject_set subjects;
    uint32_t empty_count; /* transforms without a subject */
};

static bool select_subjects(struct source_check *c, const struct rb_js_source_config *source,
                            struct selection *selection)
{
    *selection = (struct selection){ .empty_count = 0 };
    rb_subject_set_init(&selection->subjects, c->account->js->budget);
    for (uint32_t i = 0; i < source->subject_transforms.count; i++) {
        struct rb_slice subject = transform_at(source, i)->src;
        rb_steps_take(1);
        selection->empty_count += subject.len == 0;
        if (rb_subject_valid(subject) && !rb_subject_set_add(&selection->subjects, subject)) {
            return source_refused(c, RB_JS_E_RESOURCES);
        }
    }
    return true;
}

/* Checks the filters: no two of a mirror may match the same subject, and none of a source may lie
 * in another. */
static bool check_overlap(struct source_check *c, const struct rb_js_source_config *source,
                          uint32_t at, struct selection *selection, const struct codes *codes)
{
    struct rb_slice subject = transform_at(source, at)->src;
    struct rb_subject_set *all = &selection->subjects;
    bool overlap;
    if (subject.len == 0) { /* everything */
        overlap = rb_subject_set_covers(all, RB_S(">"), 1) > 0 ||
                  (codes == &mirror_codes && selection->empty_count > 1);
    } else if (codes == &source_codes) {
        overlap = rb_subject_set_covers(all, subject, 2) > 1;
    } else {
        overlap = rb_subject_set_overlaps(all, subject, 2) > 1;
    }
    return !overlap || source_refused(c, codes->overlap);
}

/* A mirror's transforms are checked one after the other; a source's overlaps only after all of them. */
static bool check_transforms(struct source_check *c, const struct rb_js_source_config *source,
                             const struct codes *codes)
{
    struct selection selection;
    uint32_t count = source->subject_transforms.count;
    bool mirror = codes == &mirror_codes, good = select_subjects(c, source, &selection);
    for (uint32_t i = 0; good && i < count; i++) {
        good = rb_js_transform_check(transform_at(source, i), codes->transform_source,
                                     codes->transform, c->error) &&
               (!mirror || check_overlap(c, source, i, &selection, codes));
    }
    for (uint32_t i = 0; good && !mirror && i < count; i++) {
        good = check_overlap(c, source, i, &selection, codes);
    }
    rb_subject_set_deinit(&selection.subjects);
    return good;
}

/* The configuration of the stream that is copied; NULL: it is not known. */
static const struct rb_js_stream_config *origin_of(struct source_check *c,
                                                   const struct rb_js_source_config *source)
{
    struct rb_js_account *account = c->account;
    return source->external != NULL ? NULL : account->js->api.config_of(account, source->name);
}

static bool check_size(struct source_check *c, const struct rb_js_source_config *source,
                       const struct codes *codes)
{
    const struct rb_js_stream_config *origin = origin_of(c, source);
    return origin == NULL || c->config->max_msg_size <= 0 || origin->max_msg_size <= 0 ||
           c->config->max_msg_size >= origin->max_msg_size || source_refused(c, codes->size);
}

/* Checks a deliver subject: messages sent there must not match subjects of the streams that are
 * copied. */
static bool check_deliver(struct source_check *c, struct rb_slice deliver)
{
    char prefix[RB_MSGSTORE_SUBJECT_MAX + 1];
    (void)snprintf(prefix, sizeof(prefix), "%.*s", RB_S_ARG(deliver));
    if (!rb_subject_valid(deliver) || rb_subject_has_wildcard(deliver)) {
        return rb_js_error_set(c->error, RB_JS_E_DELIVER_PREFIX_WILDCARD, prefix);
    }
    for (uint32_t i = 0; i < rb_js_source_count(c->config); i++) {
        const struct rb_js_source_config *source = rb_js_nth_source(c->config, i);
        const struct rb_js_stream_config *origin = origin_of(c, source);
        for (uint32_t k = 0; origin != NULL && k < origin->subjects.count; k++) {
            struct rb_slice subject = origin->subjects.items[k];
            char text[RB_MSGSTORE_SUBJECT_MAX + 1], there[2 * RB_MSGSTORE_SUBJECT_MAX + 2];
            int len = snprintf(there, sizeof(there), "%s.%.*s", prefix, RB_S_ARG(subject));
            if (rb_subject_overlap(subject, rb_slice_of(there, (size_t)len))) {
                (void)snprintf(text, sizeof(text), "%.*s", RB_S_ARG(subject));
                return rb_js_error_set_two(c->error, RB_JS_E_DELIVER_PREFIX_OVERLAP, prefix, text);
            }
        }
    }
    return true;
}

static bool check_api(struct source_check *c, struct rb_slice api)
{
    if (!rb_subject_valid(api) || rb_subject_has_wildcard(api)) {
        return rb_js_error_format(
            c->error, RB_JS_E_STREAM_CONFIG,
            "stream external api prefix \"%.*s\" must be a valid subject without wildcards",
            RB_S_ARG(api));
    }
    if (rb_subject_overlap(api, RB_S("$JS.API"))) {
        char prefix[RB_MSGSTORE_SUBJECT_MAX + 1];
        (void)snprintf(prefix, sizeof(prefix), "%.*s", RB_S_ARG(api));
        return rb_js_error_set_two(c->error, RB_JS_E_API_PREFIX_OVERLAP, prefix, "$JS.API");
    }
    return true;
}

/* Checks API prefix and deliver subject of external sources; empty ones are skipped. */
static bool check_external(struct source_check *c)
{
    struct rb_slice last = rb_slice_of(NULL, 0); /* most sources have the same */
    for (uint32_t i = 0; i < rb_js_source_count(c->config); i++) {
        const struct rb_js_external *external = rb_js_nth_source(c->config, i)->external;
        struct rb_slice deliver = external == NULL ? rb_slice_of(NULL, 0) : external->deliver;
        if (deliver.len > 0 && !rb_slice_equal(deliver, last) && !check_deliver(c, deliver)) {
            return false;
        }
        last = deliver.len > 0 ? deliver : last;
    }
    for (uint32_t i = 0; i < rb_js_source_count(c->config); i++) {
        const struct rb_js_external *external = rb_js_nth_source(c->config, i)->external;
        if (external != NULL && external->api.len > 0 && !check_api(c, external->api)) {
            return false;
        }
    }
    return true;
}

static bool check_mirror(struct source_check *c)
{
    struct rb_js_stream_config *config = c->config;
    const struct rb_js_source_config *mirror = config->mirror;
    const struct rb_js_rule rules[] = {
        { config->first_seq > 0, RB_JS_E_MIRROR_FIRST_SEQ },
        { config->subjects.count > 0, RB_JS_E_MIRROR_WITH_SUBJECTS },
        { config->sources.count > 0, RB_JS_E_MIRROR_WITH_SOURCES },
        { config->allow_msg_counter, RB_JS_E_MIRROR_WITH_COUNTERS },
        { config->allow_atomic, RB_JS_E_MIRROR_WITH_ATOMIC },
        { config->allow_batched, RB_JS_E_MIRROR_WITH_BATCH },
        { config->allow_msg_schedules, RB_JS_E_MIRROR_WITH_SCHEDULES },
    };
    if (!RB_JS_RULES_HOLD(rules, c->error) || !check_consumer(c, mirror, &mirror_codes)) {
        return false;
    }
    if (mirror->filter_subject.len > 0 && mirror->subject_transforms.count > 0) {
        return source_refused(c, mirror_codes.filter);
    }
    if (config->subject_delete_marker_ttl > 0) {
        return rb_js_error_set(c->error, RB_JS_E_STREAM_CONFIG,
                               "subject delete markers forbidden on mirrors");
    }
    if (!check_transforms(c, mirror, &mirror_codes)) {
        return false;
    }
    if (mirror->external == NULL && !rb_js_name_valid(mirror->name)) {
        return source_refused(c, mirror_codes.name);
    }
    if (!check_size(c, mirror, &mirror_codes)) {
        return false;
    }
    const struct rb_js_stream_config *origin = origin_of(c, mirror);
    if (origin != NULL && rb_js_reads_after_write(origin)) {
        config->mirror_direct = false; /* it could not keep the origin's promise */
    } else if (origin != NULL && origin->allow_direct != config->mirror_direct) {
        if (config->pedantic) { /* the same text in both cases */
            return rb_js_error_set(c->error, RB_JS_E_PEDANTIC,
                                   "origin stream has direct get set, mirror has it disabled");
        }
        config->mirror_direct = origin->allow_direct;
    }
    return true;
}

static bool same_external(const struct rb_js_source_config *a, const struct rb_js_source_config *b)
{
    if (a->external == NULL || b->external == NULL) {
        return a->external == b->external;
    }
    return rb_slice_equal(a->external->api, b->external->api) &&
           rb_slice_equal(a->external->deliver, b->external->deliver);
}

static bool same_consumer(const struct rb_js_source_config *a, const struct rb_js_source_config *b)
{
    if (a->consumer == NULL || b->consumer == NULL) {
        return a->consumer == b->consumer;
    }
    return rb_slice_equal(a->consumer->name, b->consumer->name);
}

uint64_t rb_js_source_config_hash(const void *item)
{
    const struct rb_js_source_config *source = item;
    uint64_t hash = rb_slice_hash(source->name) + 3 * rb_slice_hash(source->filter_subject);
    if (source->subject_transforms.count > 0) {
        hash += 5 * rb_slice_hash(transform_at(source, 0)->src) +
                7 * rb_slice_hash(transform_at(source, 0)->dest);
    }
    return source->consumer == NULL ? hash : hash + 11 * rb_slice_hash(source->consumer->name);
}

/* True if two sources are equal except for their start. */
static bool same_source(const struct rb_js_source_config *a, const struct rb_js_source_config *b)
{
    bool same = rb_slice_equal(a->name, b->name) && same_external(a, b) && same_consumer(a, b) &&
                rb_slice_equal(a->filter_subject, b->filter_subject) &&
                a->subject_transforms.count == b->subject_transforms.count;
    for (uint32_t i = 0; same && i < a->subject_transforms.count; i++) {
        same = rb_slice_equal(transform_at(a, i)->src, transform_at(b, i)->src) &&
               rb_slice_equal(transform_at(a, i)->dest, transform_at(b, i)->dest);
    }
    return same;
}

static bool equal_source(const void *item, struct rb_slice key)
{
    return same_source(item, (const struct rb_js_source_config *)(const void *)key.ptr);
}

static bool equal_consumer(const void *item, struct rb_slice key)
{
    const struct rb_js_source_config *a = item,
                                     *b = (const struct rb_js_source_config *)(const void *)key.ptr;
    return rb_slice_equal(a->consumer->name, b->consumer->name) && rb_slice_equal(a->name, b->name);
}

static uint64_t hash_consumer(const void *item)
{
    const struct rb_js_source_config *source = item;
    return rb_slice_hash(source->name) + 3 * rb_slice_hash(source->consumer->name);
}

/* Adds a source to those checked. False: an equal one exists, or no memory. */
static bool add_new(struct source_check *c, struct rb_map *sources, uint64_t hash,
                    const struct rb_js_source_config *source, uint16_t code)
{
    if (rb_map_find(sources, hash, rb_slice_of(source, sizeof(*source))) != NULL) {
        return source_refused(c, code);
    }
    return rb_map_insert(sources, hash, (void *)(uintptr_t)source) == RB_OK ||
           source_refused(c, RB_JS_E_RESOURCES);
}

/* Checks one source. `all`: the sources before it; `consumers`: those of them with a consumer. */
static bool check_source(struct source_check *c, const struct rb_js_source_config *source,
                         struct rb_map *all, struct rb_map *consumers)
{
    rb_steps_take(1);
    if (!rb_js_name_valid(source->name)) {
        return source_refused(c, source_codes.name);
    }
    if (!add_new(c, all, rb_js_source_config_hash(source), source, RB_JS_E_SOURCE_DUPLICATE)) {
        return false;
    }
    if (source->filter_subject.len > 0 && source->subject_transforms.count > 0) {
        return source_refused(c, source_codes.filter);
    }
    if (!check_transforms(c, source, &source_codes) || !check_consumer(c, source, &source_codes)) {
        return false;
    }
    if (source->consumer != NULL &&
        !add_new(c, consumers, hash_consumer(source), source, RB_JS_E_SOURCE_CONSUMER_TWICE)) {
        return false;
    }
    return check_size(c, source, &source_codes);
}

static bool check_sources(struct source_check *c)
{
    struct rb_map all, consumers;
    bool good = true;
    rb_map_init(&all, c->account->js->budget, 0, RB_MAP_BY(equal_source, rb_js_source_config_hash));
    rb_map_init(&consumers, c->account->js->budget, 0, RB_MAP_BY(equal_consumer, hash_consumer));
    for (uint32_t i = 0; good && i < c->config->sources.count; i++) {
        good = check_source(c, source_at(c->config, i), &all, &consumers);
    }
    rb_map_deinit(&all);
    rb_map_deinit(&consumers);
    return good;
}

/* ---- cycles ---- */

static bool overlaps(const struct rb_js_source_config *a, const struct rb_js_source_config *b)
{
    uint32_t a_count = a->subject_transforms.count, b_count = b->subject_transforms.count;
    for (uint32_t i = 0; i == 0 || i < a_count; i++) {
        struct rb_slice x = everything(rb_js_source_filter(a, i));
        for (uint32_t k = 0; k == 0 || k < b_count; k++) {
            struct rb_slice y = everything(rb_js_source_filter(b, k));
            if (rb_subject_overlap(x, y)) {
                return true;
            }
        }
    }
    return false;
}

/* A walk over all sources that feed a stream, directly or through other streams; each is visited
 * once. */
struct source_walk {
    struct rb_budget *budget;
    const struct rb_js_source_config **found;
    uint32_t count, cap;
    /* `found`, and configurations of streams all of whose sources were added; by address */
    struct rb_map seen;
    bool failed; /* memory was refused */
};

static bool address_equal(const void *item, struct rb_slice key)
{
    return item == (const void *)key.ptr;
}

static uint64_t address_hash(const void *item)
{
    return rb_slice_hash(rb_slice_of(&item, sizeof(item)));
}

/* Notes an address. True: it is new. */
static bool note_address(struct source_walk *walk, const void *item)
{
    uint64_t hash = address_hash(item);
    if (rb_map_find(&walk->seen, hash, rb_slice_of(item, 0)) != NULL) {
        return false;
    }
    walk->failed |= rb_map_insert(&walk->seen, hash, (void *)(uintptr_t)item) != RB_OK;
    return !walk->failed;
}

static void add(struct source_walk *walk, const struct rb_js_source_config *source)
{
    rb_steps_take(1);
    if (source->external != NULL || !note_address(walk, source)) {
        return;
    }
    if (walk->count == walk->cap && !RB_GROW(walk->budget, walk->found, walk->cap, 16)) {
        walk->failed = true;
        return;
    }
    walk->found[walk->count++] = source;
}

/* True if `source` would copy messages that `stream` itself captures, or copies all messages. */
static bool takes_back(const struct rb_js_stream_config *stream,
                       const struct rb_js_source_config *source)
{
    if (stream->mirror != NULL || source->filter_subject.len == 0) {
        return true;
    }
    for (uint32_t i = 0; i < stream->subjects.count; i++) {
        if (rb_subject_overlap(stream->subjects.items[i], source->filter_subject)) {
            return true;
        }
    }
    return false;
}

/* Searches the sources of `stream` for `config`, and adds those whose messages `by` lets through
 * (NULL: all). A stream may be its own source unless takes_back(). */
static bool search_sources(struct source_walk *walk, const struct rb_js_stream_config *config,
                           const struct rb_js_stream_config *stream,
                           const struct rb_js_source_config *by)
{
    for (uint32_t i = 0; i < rb_js_source_count(stream); i++) {
        const struct rb_js_source_config *source = rb_js_nth_source(stream, i);
        bool own = source->external == NULL && rb_slice_equal(source->name, config->name);
        if (own && takes_back(stream, source)) {
            return true;
        }
        if (by == NULL ? !own : overlaps(by, source)) {
            add(walk, source);
        }
    }
    return false;
}

static bool takes_all(const struct rb_js_source_config *source)
{
    return source->filter_subject.len == 0 && source->subject_transforms.count == 0;
}

static bool leads_back(struct source_walk *walk, struct rb_js_account *account,
                       const struct rb_js_stream_config *config)
{
    if (search_sources(walk, config, config, NULL)) {
        return true;
    }
    for (uint32_t at = 0; at < walk->count && !walk->failed; at++) {
        const struct rb_js_source_config *source = walk->found[at];
        if (rb_slice_equal(source->name, config->name)) {
            return true;
        }
        const struct rb_js_stream_config *origin =
            account->js->api.config_of(account, source->name);
        if (origin == NULL || rb_js_source_count(origin) == 0 ||
            (takes_all(source) && !note_address(walk, origin))) {
            continue; /* no message passes here, or this source was visited */
        }
        if (search_sources(walk, config, origin, source)) {
            return true;
        }
    }
    return false;
}

static bool check_cycles(struct source_check *c)
{
    struct source_walk walk = { .budget = c->account->js->budget };
    rb_map_init(&walk.seen, walk.budget, 0, RB_MAP_BY(address_equal, address_hash));
    bool back = leads_back(&walk, c->account, c->config);
    rb_map_deinit(&walk.seen);
    rb_free(walk.budget, walk.found, walk.cap * sizeof(*walk.found));
    return back ? rb_js_error_set(c->error, RB_JS_E_STREAM_CONFIG, "detected cycle")
                : !walk.failed || source_refused(c, RB_JS_E_RESOURCES);
}

bool rb_js_source_filters(const struct rb_js_stream_config *config, struct rb_js_error *error)
{
    for (uint32_t i = 0; i < rb_js_source_count(config); i++) {
        const struct rb_js_source_config *source = rb_js_nth_source(config, i);
        if (source->filter_subject.len > 0 && !rb_subject_valid(source->filter_subject)) {
            return rb_js_error_format(error, RB_JS_E_STREAM_CREATE,
                                      config->mirror != NULL
                                          ? "subject filter '%.*s' for the mirror invalid subject"
                                          : "subject filter '%.*s' for the source: invalid subject",
                                      RB_S_ARG(source->filter_subject));
        }
    }
    return true;
}

bool rb_js_source_new_filters(const struct rb_js_stream_config *config, struct rb_js_error *error)
{
    for (uint32_t i = 0; i < config->sources.count; i++) {
        struct rb_slice filter = source_at(config, i)->filter_subject;
        if (filter.len > 0 && !rb_subject_valid(filter)) {
            return rb_js_error_format(error, source_codes.transform_source, "invalid subject %.*s",
                                      RB_S_ARG(filter));
        }
    }
    return true;
}

bool rb_js_source_rules(struct rb_js_account *account, struct rb_js_stream_config *config,
                        struct rb_js_error *error)
{
    struct source_check c = { account, config, error };
    if (config->mirror != NULL && !check_mirror(&c)) {
        return false;
    }
    if (config->sources.count > 0 && config->allow_msg_schedules) {
        return source_refused(&c, RB_JS_E_SOURCE_WITH_SCHEDULES);
    }
    if (!check_sources(&c) || !check_external(&c)) {
        return false;
    }
    return check_cycles(&c);
}

struct rb_slice rb_js_source_filter(const struct rb_js_source_config *config, uint32_t n)
{
    if (config->subject_transforms.count == 0) {
        return config->filter_subject;
    }
    return everything(transform_at(config, n)->src);
}
