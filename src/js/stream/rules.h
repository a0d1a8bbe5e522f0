/* rules.h - checks of a stream's configuration, in nats-server's order and words. False: `error` is set. */
#pragma once

#include "js/stream/stream.h"

struct rb_subject_set;

/* rules.c */
bool rb_js_name_valid(struct rb_slice name);
#define RB_JS_LEVEL_KEY RB_S("_nats.req.level")
/** Notes the required API level, and drops entries that describe only the server. False: no memory. */
bool rb_js_metadata_set_level(struct rb_doc_map *metadata, struct rb_arena *arena,
                              struct rb_slice value);
struct rb_js_rule {
    bool broken;
    uint16_t code;
    const char *detail;
};
/** False: `error` is that of the first broken rule in the array. */
#define RB_JS_RULES_HOLD(rules, error)                                                             \
    rb_js_rules_hold(rules, sizeof(rules) / sizeof((rules)[0]), error)
bool rb_js_rules_hold(const struct rb_js_rule *rules, size_t count, struct rb_js_error *error);

/* stream_rules.c */
/**
 * Checks a configuration by itself and against the streams that it copies, and sets nats-server's
 * defaults. An update passes this check before the server looks whether the stream exists.
 */
bool rb_js_stream_config_valid(struct rb_js_account *account, struct rb_js_stream_config *config,
                               struct rb_arena *arena, struct rb_js_error *error);
/**
 * The same, then checks what a single server supports and which fields may change. `update`: the
 * configuration in force; NULL for a new stream.
 */
bool rb_js_stream_config_check(struct rb_js_account *account, struct rb_js_stream_config *config,
                               struct rb_arena *arena, const struct rb_js_stream_config *update,
                               struct rb_js_error *error);
/** The second part of that check, for a configuration that is valid. */
bool rb_js_stream_change_check(struct rb_js_account *account, struct rb_js_stream_config *config,
                               struct rb_arena *arena, const struct rb_js_stream_config *update,
                               struct rb_js_error *error);
/** Adds the valid ones of `subjects` to a set, which borrows them. False: memory refused. */
bool rb_js_subjects_add(struct rb_subject_set *set, const struct rb_doc_strings *subjects);
/** Checks how many streams and consumers the account may have. `others`: streams beside a new one. */
bool rb_js_stream_count_check(const struct rb_js_account *account,
                              const struct rb_js_stream_config *config, int64_t others,
                              struct rb_js_error *error);
/**
 * Checks that account and server can reserve the bytes, beside the account's `reserved_bytes`. `before`: the
 * configuration that is updated, or NULL.
 */
bool rb_js_stream_room_check(const struct rb_js_account *account,
                             const struct rb_js_stream_config *config,
                             const struct rb_js_stream_config *before, int64_t reserved_bytes,
                             struct rb_js_error *error);
/** The last part of that: the account's limit for a single stream. */
bool rb_js_stream_size_check(const struct rb_js_account *account,
                             const struct rb_js_stream_config *config, struct rb_js_error *error);
/** An empty destination maps a subject to itself. The codes are for a bad source, and for the rest. */
bool rb_js_transform_check(const struct rb_js_transform *transform, uint16_t source_code,
                           uint16_t code, struct rb_js_error *error);

/* source_rules.c */
enum rb_js_source_role { RB_JS_MIRROR, RB_JS_SOURCE };
static inline bool rb_js_has_one_input(const struct rb_js_stream_config *config)
{
    return config->subjects.count == 0 && config->sources.count == 1;
}
/** These two treat a mirror as the only source. */
static inline uint32_t rb_js_source_count(const struct rb_js_stream_config *config)
{
    return config->mirror != NULL ? 1 : config->sources.count;
}
static inline const struct rb_js_source_config *
rb_js_nth_source(const struct rb_js_stream_config *config, uint32_t n)
{
    const struct rb_js_source_config *const sources = config->sources.items;
    return config->mirror != NULL ? config->mirror : &sources[n];
}
/** A source has one filter for each transform, or else its filter_subject, which may be empty. */
struct rb_slice rb_js_source_filter(const struct rb_js_source_config *config, uint32_t n);
/** Hash of a struct rb_js_source_config; equal configurations have the same. */
uint64_t rb_js_source_config_hash(const void *item);
/**
 * Checks mirror and sources of a configuration, also for cycles; false: error is set. Copies
 * mirror_direct of a mirror from its origin.
 */
bool rb_js_source_rules(struct rb_js_account *account, struct rb_js_stream_config *config,
                        struct rb_js_error *error);
/** Checks the filters of sources of a new stream, after all other checks. */
bool rb_js_source_filters(const struct rb_js_stream_config *config, struct rb_js_error *error);
/** The same for an update, which has another error. */
bool rb_js_source_new_filters(const struct rb_js_stream_config *config, struct rb_js_error *error);
