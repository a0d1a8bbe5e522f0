/* trends.c - see trends.h.
 *
 * 1. A series has one sample for each change, so an idle stream or consumer takes two.
 * 2. All series have the same share of the memory. A full one drops the sample that matters least for its age, so it keeps
 *    the whole hour, and is finest at its newest end.
 * 3. Items beyond those that have room for SAMPLES_MIN get no series.
 * 4. The series of a new item begins at its creation, so that its rates include what came before the first report.
 */
#include "server/collect/trends.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "base/map.h"
#include "base/number.h"

#define SAMPLES_MIN 16u
#define SAMPLES_MAX 240u
#define SERIES_BYTES 112u /* a series, its slots in the map, and the allocator's headers */
#define FINE_MS 30000u    /* invariant 2: samples of about this age all count as new */
#define UNKNOWN UINT64_MAX
#define AT_MOST (UINT64_C(1) << 63) /* marks a number of pending messages as an upper bound */
#define FIGURES 4
#define RISE_MIN 10u /* messages in each third of a span */

enum { PENDING, ACK_PENDING }; /* of consumer_figures */
enum { LAST_SEQ = 2 };         /* of stream_figures */

/* As the columns of the dashboard's rows. */
static const char *const stream_figures[FIGURES] = { "messages", "bytes", "last_seq", "delivered" };
static const char *const consumer_figures[FIGURES] = { "pending", "ack_pending", "delivered",
                                                       "redeliveries" };

struct trend_sample {
    uint64_t at_ms;
    uint64_t values[FIGURES];
};

struct series {
    uint64_t key;
    struct trend_sample *samples; /* the oldest first */
    struct series *next;
    struct rb_backlog_growth growth;
    uint32_t round; /* of the last report that had it */
    uint16_t count, cap;
};

struct rb_trends {
    pthread_mutex_t lock; /* of `map` and its series */
    struct rb_map map;
    /* Of the thread that adds: */
    struct series *all;
    uint64_t max_bytes, now_ms;
    uint32_t round, sample_max;
};

static uint64_t key_of(const struct rb_report_js_item *item)
{
    const uint64_t parts[] = { rb_slice_hash(item->account), rb_slice_hash(item->stream->name),
                               item->stream->created_ns,
                               item->consumer != NULL ? rb_slice_hash(item->consumer->name) : 0,
                               item->consumer != NULL ? item->consumer->created_ns : 0 };
    return rb_slice_hash(rb_slice_of(parts, sizeof(parts)));
}

static struct series *find_series(const struct rb_trends *trends, uint64_t key)
{
    return rb_map_find(&trends->map, key, rb_slice_of(&key, sizeof(key)));
}

struct rb_trends *rb_trends_create(uint64_t max_bytes)
{
    struct rb_trends *const trends = calloc(1, sizeof(*trends));
    if (trends != NULL) {
        const uint64_t series_max =
            max_bytes / (SERIES_BYTES + SAMPLES_MIN * sizeof(struct trend_sample));
        trends->max_bytes = max_bytes;
        (void)pthread_mutex_init(&trends->lock, NULL);
        rb_map_init(&trends->map, NULL, (uint32_t)rb_max(series_max, 1),
                    RB_MAP_HASH(struct series, key));
    }
    return trends;
}

/* Frees the series that the present round has not seen. */
static void forget_unseen(struct rb_trends *trends)
{
    for (struct series **link = &trends->all, *series; (series = *link) != NULL;) {
        if (series->round == trends->round) {
            link = &series->next;
            continue;
        }
        *link = series->next;
        (void)rb_map_remove(&trends->map, series->key, series);
        free(series->samples);
        free(series);
    }
}

void rb_trends_destroy(struct rb_trends *trends)
{
    if (trends != NULL) {
        trends->round++;
        forget_unseen(trends);
        rb_map_deinit(&trends->map);
        (void)pthread_mutex_destroy(&trends->lock);
        free(trends);
    }
}

/* Samples */

static void drop_sample(struct series *series, uint32_t index)
{
    memmove(&series->samples[index], &series->samples[index + 1],
            (--series->count - index) * sizeof(*series->samples));
}

/* Invariant 2. The first and the last sample stay. */
static uint32_t least_needed(const struct series *series, uint64_t now_ms)
{
    uint32_t found = 1;
    uint64_t least = UINT64_MAX;
    for (uint32_t i = 1; i + 1 < series->count; i++) {
        const struct trend_sample *const sample = &series->samples[i];
        const uint64_t gap =
            (sample[1].at_ms - sample[-1].at_ms) * 1024 / (now_ms - sample->at_ms + FINE_MS);
        found = gap < least ? i : found;
        least = rb_min(gap, least);
    }
    return found;
}

static bool same_values(const struct trend_sample *a, const struct trend_sample *b)
{
    return memcmp(a->values, b->values, sizeof(a->values)) == 0;
}

static void append_sample(struct series *series, const struct trend_sample *sample, uint32_t max)
{
    if (series->count >= 2 && same_values(sample, &series->samples[series->count - 1]) &&
        same_values(sample, &series->samples[series->count - 2])) {
        series->count--; /* invariant 1 */
    }
    while (series->count >= 2 && series->samples[1].at_ms + RB_TRENDS_SPAN_MS < sample->at_ms) {
        drop_sample(series, 0);
    }
    while (series->count >= max) {
        drop_sample(series, least_needed(series, sample->at_ms));
    }
    if (series->count == series->cap || series->cap > max) {
        const uint16_t cap = (uint16_t)rb_min(rb_max(2u * series->count, 2), max);
        struct trend_sample *const moved = realloc(series->samples, cap * sizeof(*moved));
        if (moved == NULL) {
            return;
        }
        series->samples = moved;
        series->cap = cap;
    }
    series->samples[series->count++] = *sample;
}

/* The growth of a backlog */

static uint64_t backlog_of(const struct trend_sample *sample)
{
    return sample->values[PENDING] >= AT_MOST
               ? UNKNOWN
               : sample->values[PENDING] + sample->values[ACK_PENDING];
}

/* The smallest backlog from `from_ms` until before `to_ms`; UNKNOWN if any is. */
static uint64_t least_backlog(const struct series *series, uint64_t from_ms, uint64_t to_ms)
{
    uint64_t least = UNKNOWN;
    for (uint32_t i = series->count; i-- > 0;) {
        const struct trend_sample *const sample = &series->samples[i];
        if (sample->at_ms >= to_ms) {
            continue;
        }
        if (backlog_of(sample) == UNKNOWN) {
            break;
        }
        least = rb_min(least, backlog_of(sample));
        if (sample->at_ms <= from_ms) {
            return least;
        }
    }
    return UNKNOWN;
}

/* The smallest backlog in each third of the span that ends now. False: some are not known. */
static bool least_of_thirds(const struct series *series, uint64_t span_ms, uint64_t ret_least[3])
{
    const uint64_t now_ms = series->samples[series->count - 1].at_ms, third_ms = span_ms / 3;
    bool known = now_ms >= span_ms;
    for (uint32_t i = 0; known && i < 3; i++) {
        const uint64_t from_ms = now_ms - span_ms + i * third_ms;
        ret_least[i] = least_backlog(series, from_ms, from_ms + third_ms + 1);
        known = ret_least[i] != UNKNOWN;
    }
    return known;
}

/* Compares the low points of thirds, so neither one burst nor workers that come at intervals count as growth. */
static struct rb_backlog_growth measure_growth(const struct series *series)
{
    static const uint64_t spans_ms[] = { 30000, 300000, 2700000 };
    const uint64_t backlog = backlog_of(&series->samples[series->count - 1]);
    struct rb_backlog_growth growth = { 0 };
    uint64_t least[3];
    for (size_t i = 0; i < sizeof(spans_ms) / sizeof(spans_ms[0]) && backlog >= 2 * RISE_MIN &&
                       least_of_thirds(series, spans_ms[i], least);
         i++) {
        if (i == 0 && least[0] > least[1] && least[1] > least[2] &&
            least[0] >= least[2] + RISE_MIN) {
            break; /* it is catching up */
        }
        if (least[1] >= least[0] + RISE_MIN && least[2] >= least[1] + RISE_MIN) {
            growth = (struct rb_backlog_growth){ backlog - least[0], spans_ms[i] };
        }
    }
    return growth;
}

/* Reports */

/* NULL: invariant 3, or no memory. */
static struct series *need_series(struct rb_trends *trends, uint64_t key)
{
    struct series *series = find_series(trends, key);
    if (series != NULL || rb_map_reserve(&trends->map) != RB_OK) {
        return series;
    }
    series = malloc(sizeof(*series));
    if (series == NULL) {
        return NULL;
    }
    *series = (struct series){ .key = key, .next = trends->all };
    if (rb_map_insert(&trends->map, key, series) != RB_OK) {
        free(series);
        return NULL;
    }
    trends->all = series;
    return series;
}

/* Invariant 4 */
static void begin_series(const struct rb_trends *trends, const struct rb_report_js_item *item,
                         const struct trend_sample *sample, struct series *series)
{
    const struct rb_report_stream *const stream = item->stream;
    const uint64_t young_ns = item->consumer != NULL ? item->consumer->young_ns : stream->young_ns;
    const uint64_t age_ms = young_ns / 1000000 + 1;
    if (young_ns == 0 || age_ms > trends->now_ms || !stream->served) {
        return;
    }
    struct trend_sample first = { .at_ms = trends->now_ms - age_ms };
    if (item->consumer != NULL) {
        first.values[PENDING] = sample->values[PENDING]; /* 0 would look like growth */
    } else if (stream->starts_late) {
        first.values[LAST_SEQ] = stream->last_seq - stream->messages;
    }
    append_sample(series, &first, trends->sample_max);
}

static void sample_item(struct rb_trends *trends, const struct rb_report_js_item *item,
                        const struct trend_sample *sample)
{
    const uint64_t key = key_of(item);
    pthread_mutex_lock(&trends->lock);
    struct series *const series = need_series(trends, key);
    if (series != NULL) {
        series->round = trends->round;
        if (series->count == 0) {
            begin_series(trends, item, sample, series);
        }
        append_sample(series, sample, trends->sample_max);
        if (item->consumer != NULL && series->count > 0) {
            series->growth = measure_growth(series);
        }
    }
    pthread_mutex_unlock(&trends->lock);
}

static uint64_t pending_of(const struct rb_report_js_item *item)
{
    const struct rb_report_consumer *const consumer = item->consumer;
    if (item->stream->leads) {
        return consumer->pending;
    }
    return consumer->follower_pending_is == RB_REPORT_EXACT ? consumer->follower_pending
           : consumer->follower_pending_is == RB_REPORT_AT_MOST
               ? consumer->follower_pending | AT_MOST
               : UNKNOWN;
}

static void sample_stream(void *ctx, const struct rb_report_js_item *of_stream)
{
    struct rb_trends *const trends = ctx;
    const struct rb_report_stream *const stream = of_stream->stream;
    struct rb_report_js_item item = *of_stream;
    if (stream->absent) {
        return;
    }
    sample_item(
        trends, &item,
        stream->served
            ? &(struct trend_sample){ trends->now_ms,
                                      { stream->messages, stream->bytes, stream->last_seq,
                                        rb_report_deliveries(stream) } }
            : &(struct trend_sample){ trends->now_ms, { UNKNOWN, UNKNOWN, UNKNOWN, UNKNOWN } });
    for (uint32_t i = 0; i < stream->listed_count; i++) {
        const struct rb_report_consumer *const consumer = item.consumer = &stream->consumers[i];
        if (!consumer->direct) {
            sample_item(
                trends, &item,
                &(struct trend_sample){
                    trends->now_ms,
                    { pending_of(&item), consumer->ack_pending, consumer->delivered_consumer_seq,
                      stream->leads ? consumer->health.redelivery_count : UNKNOWN } });
        }
    }
}

static void count_items(void *count, const struct rb_report_js_item *item)
{
    *(uint64_t *)count += item->stream->absent ? 0 : 1 + item->stream->listed_count;
}

void rb_trends_add(struct rb_trends *trends, const struct rb_report *report, uint64_t now_ns)
{
    uint64_t item_count = 0;
    rb_report_each_stream(report, count_items, &item_count);
    const uint64_t share = rb_max(trends->max_bytes / rb_max(item_count, 1), SERIES_BYTES);
    trends->sample_max = (uint32_t)rb_min(
        rb_max((share - SERIES_BYTES) / sizeof(struct trend_sample), SAMPLES_MIN), SAMPLES_MAX);
    trends->now_ms = now_ns / 1000000;
    trends->round++;
    rb_report_each_stream(report, sample_stream, trends);
    pthread_mutex_lock(&trends->lock);
    forget_unseen(trends);
    pthread_mutex_unlock(&trends->lock);
}

/* Readers */

/* `mark`: AT_MOST for the upper bounds, 0 for the exact values. */
static void write_figure(const struct series *series, const char *key, uint32_t figure,
                         uint64_t mark, struct rb_out *json)
{
    rb_json_set_array(json, key);
    for (uint32_t i = 0; i < series->count; i++) {
        const uint64_t value = series->samples[i].values[figure];
        if (value == UNKNOWN || (value & AT_MOST) != mark) {
            rb_json_null(json);
        } else {
            rb_json_uint(json, value & ~AT_MOST);
        }
    }
    rb_json_array_end(json);
}

static void write_series(const struct series *series, const char *const figures[FIGURES],
                         uint64_t now_ms, struct rb_out *json)
{
    bool has_bounds = false;
    const struct trend_sample *const end = series->samples + series->count;
    rb_json_set_object(json, "history");
    rb_json_set_uint(json, "span_ms", RB_TRENDS_SPAN_MS);
    rb_json_set_array(json, "age_ms");
    for (const struct trend_sample *sample = series->samples; sample < end; sample++) {
        rb_json_uint(json, now_ms - rb_min(sample->at_ms, now_ms));
        has_bounds |= sample->values[PENDING] >= AT_MOST && sample->values[PENDING] != UNKNOWN;
    }
    rb_json_array_end(json);
    for (uint32_t figure = 0; figure < FIGURES; figure++) {
        write_figure(series, figures[figure], figure, 0, json);
    }
    if (has_bounds) {
        write_figure(series, "pending_at_most", PENDING, AT_MOST, json);
    }
    rb_json_object_end(json);
}

void rb_trends_write(struct rb_trends *trends, const struct rb_report_js_item *item,
                     uint64_t now_ns, struct rb_out *json)
{
    if (trends == NULL) {
        return;
    }
    pthread_mutex_lock(&trends->lock);
    const struct series *const series = find_series(trends, key_of(item));
    if (series != NULL && series->count > 0) {
        write_series(series, item->consumer != NULL ? consumer_figures : stream_figures,
                     now_ns / 1000000, json);
    }
    pthread_mutex_unlock(&trends->lock);
}

struct rb_backlog_growth rb_trends_growth(struct rb_trends *trends,
                                          const struct rb_report_js_item *item)
{
    struct rb_backlog_growth growth = { 0 };
    if (trends != NULL) {
        pthread_mutex_lock(&trends->lock);
        const struct series *const series = find_series(trends, key_of(item));
        growth = series != NULL ? series->growth : growth;
        pthread_mutex_unlock(&trends->lock);
    }
    return growth;
}
