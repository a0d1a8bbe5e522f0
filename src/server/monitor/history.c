/* history.c - a ring of samples, and its JSON. */
#include "server/monitor/history.h"

#include <stddef.h>
#include <string.h>

#define NS_PER_MS 1000000

#define OF(field) offsetof(struct rb_history_sample, field)
static const struct {
    const char *key;
    size_t offset; /* of a uint64_t */
} columns[] = {
    { "in_msgs", OF(in_msgs) },           { "out_msgs", OF(out_msgs) },
    { "in_bytes", OF(in_bytes) },         { "out_bytes", OF(out_bytes) },
    { "js_published", OF(js_published) }, { "js_delivered", OF(js_delivered) },
    { "connections", OF(conns) },
};
#undef OF

void rb_history_add(struct rb_history *history, const struct rb_history_sample *sample)
{
    history->samples[history->added++ % RB_HISTORY_SAMPLES] = *sample;
}

static const struct rb_history_sample *sample_at(const struct rb_history *history, uint64_t number)
{
    return &history->samples[number % RB_HISTORY_SAMPLES];
}

void rb_history_write(const struct rb_history *history, struct rb_out *json)
{
    uint64_t end = history->added;
    uint64_t first = end > RB_HISTORY_SAMPLES ? end - RB_HISTORY_SAMPLES : 0;
    rb_json_object(json);
    rb_json_set_uint(json, "span_ms", (RB_HISTORY_SAMPLES - 1) * RB_HISTORY_PERIOD_NS / NS_PER_MS);
    rb_json_set_array(json, "age_ms");
    for (uint64_t i = first; i < end; i++) {
        uint64_t age_ns = sample_at(history, end - 1)->at_ns - sample_at(history, i)->at_ns;
        rb_json_uint(json, age_ns / NS_PER_MS);
    }
    rb_json_array_end(json);
    for (size_t c = 0; c < sizeof(columns) / sizeof(columns[0]); c++) {
        rb_json_set_array(json, columns[c].key);
        for (uint64_t i = first; i < end; i++) {
            uint64_t value;
            memcpy(&value, (const char *)sample_at(history, i) + columns[c].offset, sizeof(value));
            rb_json_uint(json, value);
        }
        rb_json_array_end(json);
    }
    rb_json_object_end(json);
}
