/* stream_rules.c - rules for a stream's configuration: defaults, checks, and what an update may
 * change. Checks run in nats-server's order, so that both name the same broken rule. */
#include <stdio.h>
#include <string.h>

#include "base/steps.h"
#include "base/subject_set.h"
#include "base/duration.h"
#include "js/js.h"
#include "js/stream/metadata.h"
#include "js/stream/rules.h"
#include "js/stream/stream.h"
#include "js/stream/tiers.h"
#include "proto/subject.h"
#include "proto/transform.h"

#define DESCRIPTION_MAX 4096u
#define METADATA_MAX (128u << 10)
#define WINDOW_NS (INT64_C(120) * 1000000000)
#define SMALLEST_NS INT64_C(100000000)

struct stream_check {
    struct rb_js_account *account;
    struct rb_js_stream_config *config;
    struct rb_arena *arena;
    const struct rb_js_stream_config *update;
    struct rb_js_error *error;
};

static bool invalid(struct stream_check *c, const char *text)
{
    return rb_js_error_set(c->error, RB_JS_E_STREAM_CONFIG, text);
}

static bool pedantic(struct stream_check *c, const char *text)
{
    return rb_js_error_set(c->error, RB_JS_E_PEDANTIC, text);
}

static bool refused(struct stream_check *c, uint16_t code)
{
    return rb_js_error_set(c->error, code, NULL);
}

static bool transform_valid(const struct rb_js_transform *transform,
                            char error[RB_TRANSFORM_ERROR_MAX])
{
    struct rb_transform *compiled;
    if (transform->dest.len == 0) {
        return true;
    }
    if (rb_transform_create(RB_TRANSFORM_MAPPING,
                            transform->src.len == 0 ? RB_S(">") : transform->src, transform->dest,
                            &compiled, error) != RB_OK) {
        return false;
    }
    rb_transform_destroy(compiled);
    return true;
}

static bool check_texts(struct stream_check *c)
{
    const struct rb_js_stream_config *config = c->config;
    if (!rb_js_name_valid(config->name)) {
        return invalid(c, "stream name is required and can not contain '.', '*', '>', '\\', '/'");
    }
    if (config->name.len > RB_JS_NAME_MAX) {
        return invalid(c, "stream name is too long, maximum allowed is 255");
    }
    if (config->description.len > DESCRIPTION_MAX) {
        return invalid(c, "stream description is too long, maximum allowed is 4096");
    }
    size_t bytes = 0;
    for (uint32_t i = 0; i < config->metadata.count; i++) {
        bytes += config->metadata.items[i].key.len + config->metadata.items[i].value.len;
    }
    return bytes <= METADATA_MAX ||
           invalid(c, "stream metadata exceeds maximum size of 131072 bytes");
}

/* 0 and less become -1. */
static bool check_limit(struct stream_check *c, int64_t *value, const char *name)
{
    if (*value < -1 && c->config->pedantic) {
        char text[64];
        (void)snprintf(text, sizeof(text), "%s must be set to -1", name);
        return pedantic(c, text);
    }
    *value = *value <= 0 ? -1 : *value;
    return true;
}

static bool check_limits(struct stream_check *c)
{
    struct rb_js_stream_config *config = c->config;
    if (config->num_replicas == 0) {
        config->num_replicas = 1;
    }
    if (config->num_replicas > 5) {
        return invalid(c, "maximum replicas is 5");
    }
    if (config->num_replicas < 0) {
        return refused(c, RB_JS_E_REPLICAS_NEGATIVE);
    }
    int64_t size = config->max_msg_size;
    bool good = check_limit(c, &config->max_msgs, "max_msgs") &&
                check_limit(c, &config->max_msgs_per_subject, "max_msgs_per_subject") &&
                check_limit(c, &config->max_bytes, "max_bytes") &&
                check_limit(c, &size, "max_msg_size") &&
                check_limit(c, &config->max_consumers, "max_consumers");
    config->max_msg_size = (int32_t)size;
    if (!good) {
        return false;
    }
    if (config->max_age < 0) {
        return invalid(c, "max age can not be negative");
    }
    return config->max_age == 0 || config->max_age >= SMALLEST_NS ||
           invalid(c, "max age needs to be >= 100ms");
}

static bool check_window(struct stream_check *c)
{
    struct rb_js_stream_config *config = c->config;
    int64_t limit = c->account->js->settings->duplicate_window;
    if (config->duplicate_window == 0 && config->mirror == NULL && config->sources.count == 0) {
        int64_t window = WINDOW_NS;
        if (limit > 0 && window > limit) {
            if (config->pedantic) {
                return pedantic(c, "duplicate window limits are higher than current limits");
            }
            window = limit;
        }
        if (config->max_age != 0 && config->max_age < window) {
            if (config->pedantic) {
                return pedantic(c, "duplicate window cannot be bigger than max age");
            }
            window = config->max_age;
        }
        config->duplicate_window = window;
    }
    if (config->duplicate_window < 0) {
        return invalid(c, "duplicates window can not be negative");
    }
    if (config->max_age > 0 && config->duplicate_window > config->max_age) {
        return invalid(c, "duplicates window can not be larger then max age");
    }
    if (limit > 0 && config->duplicate_window > limit) {
        char duration[RB_DURATION_TEXT_MAX], text[128];
        (void)rb_duration_text(limit, duration);
        (void)snprintf(text, sizeof(text),
                       "duplicates window can not be larger then server limit of %s", duration);
        return invalid(c, text);
    }
    return config->duplicate_window == 0 || config->duplicate_window >= SMALLEST_NS ||
           invalid(c, "duplicates window needs to be >= 100ms");
}

static bool check_marker(struct stream_check *c)
{
    struct rb_js_stream_config *config = c->config;
    if (config->subject_delete_marker_ttl < 0) {
        return invalid(c, "subject delete marker TTL must not be negative");
    }
    if (config->subject_delete_marker_ttl == 0) {
        return true;
    }
    if (config->subject_delete_marker_ttl < RB_SECOND_NS) {
        return invalid(c, "subject delete marker TTL must be at least 1 second");
    }
    if (config->pedantic && !config->allow_msg_ttl) {
        return invalid(c, "subject delete marker cannot be set if message TTLs are disabled");
    }
    if (config->pedantic && !config->allow_rollup_hdrs) {
        return invalid(c, "subject delete marker cannot be set if roll-ups are disabled");
    }
    config->allow_msg_ttl = config->allow_rollup_hdrs = true;
    config->deny_purge = false;
    return true;
}

static bool check_counter(struct stream_check *c)
{
    const struct rb_js_stream_config *config = c->config;
    const struct rb_js_rule rules[] = {
        { config->discard == RB_JS_DISCARD_NEW, RB_JS_E_STREAM_CONFIG,
          "counter stream cannot use discard new" },
        { config->allow_msg_ttl, RB_JS_E_STREAM_CONFIG, "counter stream cannot use message TTLs" },
        { config->allow_msg_schedules, RB_JS_E_STREAM_CONFIG,
          "counter stream cannot use message schedules" },
        { config->retention != RB_JS_LIMITS, RB_JS_E_STREAM_CONFIG,
          "counter stream can only use limits retention" },
    };
    return RB_JS_RULES_HOLD(rules, c->error);
}

static bool check_persist(struct stream_check *c)
{
    const struct rb_js_stream_config *config = c->config;
    if (config->persist_mode == RB_JS_PERSIST_ASYNC) {
        if (config->storage != RB_JS_FILE) {
            return invalid(c, "async persist mode is only supported on file storage");
        }
        if (config->num_replicas > 1) {
            return invalid(c, "async persist mode is not supported on replicated streams");
        }
        if (config->allow_atomic) {
            return invalid(c, "async persist mode is not supported with atomic batch publish");
        }
    }
    return true;
}

static bool check_options(struct stream_check *c)
{
    struct rb_js_stream_config *config = c->config;
    if (config->deny_purge && config->allow_rollup_hdrs) {
        return invalid(c, "roll-ups require the purge permission");
    }
    if (config->allow_msg_counter && !check_counter(c)) {
        return false;
    }
    if (config->discard_new_per_subject && config->discard != RB_JS_DISCARD_NEW) {
        return invalid(c, "discard new per subject requires discard new policy to be set");
    }
    if (config->discard_new_per_subject && config->max_msgs_per_subject <= 0) {
        return invalid(c, "discard new per subject requires max msgs per subject > 0");
    }
    if (!check_marker(c)) {
        return false;
    }
    if (config->allow_msg_schedules && config->discard == RB_JS_DISCARD_NEW) {
        return invalid(c, "message scheduling cannot use discard new");
    }
    if (config->allow_msg_schedules && config->pedantic && !config->allow_rollup_hdrs) {
        return invalid(c, "message scheduling cannot be set if roll-ups are disabled");
    }
    if (config->allow_msg_schedules) {
        config->allow_rollup_hdrs = true;
        config->deny_purge = false;
    }
    return check_persist(c) && rb_js_source_rules(c->account, config, c->error);
}

/* Refuses subjects that the server reserves. */
static bool check_reserved(struct stream_check *c, struct rb_slice subject)
{
    const struct rb_js_stream_config *config = c->config;
    if (rb_slice_equal(subject, RB_S(">"))) {
        if (!config->no_ack) {
            return invalid(c, "capturing all subjects requires no-ack to be true");
        }
        if (config->num_replicas != 1) {
            return invalid(c, "capturing all subjects requires replicas of 1");
        }
    }
    if (config->no_ack) {
        return true;
    }
    static const struct rb_slice api[] = { { (const uint8_t *)"$JS.>", 5 },
                                           { (const uint8_t *)"$JSC.>", 6 },
                                           { (const uint8_t *)"$NRG.>", 6 } };
    for (size_t i = 0; i < sizeof(api) / sizeof(api[0]); i++) {
        if (rb_subject_overlap(subject, api[i]) &&
            !rb_subject_subset(subject, RB_S("$JS.EVENT.>"))) {
            return invalid(c, "subjects that overlap with jetstream api require no-ack to be true");
        }
    }
    if (rb_subject_overlap(subject, RB_S("$SYS.>")) &&
        !rb_subject_subset(subject, RB_S("$SYS.ACCOUNT.>"))) {
        return invalid(c, "subjects that overlap with system api require no-ack to be true");
    }
    return true;
}

/* Refuses overlapping subjects. The caller knows the first of them; the error names both. */
static bool refuse_overlap(struct stream_check *c, uint32_t first)
{
    const struct rb_doc_strings *subjects = &c->config->subjects;
    for (uint32_t i = first + 1; i < subjects->count; i++) {
        if (rb_subject_overlap(subjects->items[first], subjects->items[i])) {
            return rb_js_error_format(
                c->error, RB_JS_E_STREAM_CONFIG, "subject \"%.*s\" overlaps with \"%.*s\"",
                RB_S_ARG(subjects->items[first]), RB_S_ARG(subjects->items[i]));
        }
    }
    return refused(c, RB_JS_E_RESOURCES); /* memory for the set was refused */
}

static bool check_each_subject(struct stream_check *c, struct rb_subject_set *set)
{
    const struct rb_doc_strings *subjects = &c->config->subjects;
    if (!rb_js_subjects_add(set, subjects)) {
        return refused(c, RB_JS_E_RESOURCES);
    }
    for (uint32_t i = 0; i < subjects->count; i++) {
        if (!rb_subject_valid(subjects->items[i])) {
            return invalid(c, "invalid subject");
        }
        if (!check_reserved(c, subjects->items[i])) {
            return false;
        }
        if (rb_subject_set_overlaps(set, subjects->items[i], 2) > 1) {
            return refuse_overlap(c, i);
        }
    }
    return true;
}

static bool check_subjects(struct stream_check *c)
{
    struct rb_js_stream_config *config = c->config;
    if (config->subjects.count == 0 && config->mirror == NULL && config->sources.count == 0) {
        struct rb_slice *items = rb_arena_take(c->arena, sizeof(*items));
        if (items == NULL) {
            return refused(c, RB_JS_E_RESOURCES);
        }
        items[0] = config->name;
        config->subjects = (struct rb_doc_strings){ items, 1 };
    }
    struct rb_subject_set set;
    rb_subject_set_init(&set, c->account->js->budget);
    bool good = check_each_subject(c, &set);
    rb_subject_set_deinit(&set);
    return good;
}

bool rb_js_transform_check(const struct rb_js_transform *transform, uint16_t source_code,
                           uint16_t code, struct rb_js_error *error)
{
    char text[RB_TRANSFORM_ERROR_MAX];
    if (transform->src.len > 0 && !rb_subject_valid(transform->src)) {
        return rb_js_error_format(error, source_code, "invalid subject %.*s",
                                  RB_S_ARG(transform->src));
    }
    return transform_valid(transform, text) || rb_js_error_set(error, code, text);
}

static bool check_republish(struct stream_check *c)
{
    struct rb_js_stream_config *config = c->config;
    struct rb_js_republish *republish = config->republish;
    if (republish == NULL) {
        return true;
    }
    if (republish->src.len == 0) {
        if (config->pedantic) {
            return pedantic(c, "republish source can not be empty");
        }
        republish->src = RB_S(">");
    }
    const struct rb_js_transform *transform = config->subject_transform;
    if (rb_slice_equal(republish->src, RB_S(">")) && rb_slice_equal(republish->dest, RB_S(">")) &&
        transform != NULL && config->subjects.count == 1 &&
        rb_slice_equal(transform->src, config->subjects.items[0])) {
        if (config->pedantic) {
            return pedantic(c, "implicit republish based on subject transform");
        }
        republish->src = republish->dest = transform->dest;
    }
    for (uint32_t i = 0; i < config->subjects.count; i++) {
        if (rb_subject_overlap(republish->dest, config->subjects.items[i])) {
            return invalid(c, "stream configuration for republish destination forms a cycle");
        }
    }
    char text[RB_TRANSFORM_ERROR_MAX];
    struct rb_transform *compiled;
    if (rb_transform_create(RB_TRANSFORM_ANY, republish->src, republish->dest, &compiled, text) !=
        RB_OK) {
        return rb_js_error_format(
            c->error, RB_JS_E_STREAM_CONFIG,
            "stream configuration for republish with transform from '%.*s' to '%.*s' not valid",
            RB_S_ARG(republish->src), RB_S_ARG(republish->dest));
    }
    rb_transform_destroy(compiled);
    return true;
}

static bool check_placement(struct stream_check *c)
{
    struct rb_js_placement *placement = c->config->placement;
    if (placement == NULL) {
        return true;
    }
    if (placement->preferred.len > 0) {
        return invalid(c, "preferred server not permitted in placement");
    }
    /* an empty list is kept, null is not */
    if (placement->cluster.len == 0 && placement->tags.items == NULL) {
        c->config->placement = NULL;
    }
    return true;
}

static uint32_t level_of(const struct rb_js_stream_config *config)
{
    if (config->allow_batched) {
        return 4;
    }
    if (config->allow_msg_counter || config->allow_atomic || config->allow_msg_schedules ||
        config->persist_mode == RB_JS_PERSIST_ASYNC) {
        return 2;
    }
    return config->allow_msg_ttl || config->subject_delete_marker_ttl != 0 ? 1 : 0;
}

/* Without a destination nothing is republished; an update sets it to ">", the same subject.
 * nats-server does not check once more whether that leads back to the stream, in an endless loop.
 */
static bool republish_all(struct stream_check *c, struct rb_js_republish *republish)
{
    char text[RB_TRANSFORM_ERROR_MAX];
    republish->dest = RB_S(">");
    if (c->config->subjects.count > 0) {
        return invalid(c, "stream configuration for republish destination forms a cycle");
    }
    if (transform_valid(&(struct rb_js_transform){ republish->src, republish->dest }, text)) {
        return true;
    }
    return rb_js_error_format(c->error, RB_JS_E_STREAM_UPDATE,
                              "stream configuration for republish from '%.*s' to '>': %s",
                              RB_S_ARG(republish->src), text);
}

/* Checks that an update leaves fixed fields alone. */
static bool check_update(struct stream_check *c)
{
    struct rb_js_stream_config *config = c->config;
    const struct rb_js_stream_config *old = c->update;
    if (!rb_slice_equal(config->name, old->name)) {
        return invalid(c, "stream configuration name must match original");
    }
    if (c->account->js->meta == NULL && config->num_replicas != old->num_replicas &&
        (config->num_replicas > 1 || old->num_replicas > 1)) {
        return refused(c, RB_JS_E_REPLICAS_NEED_CLUSTER);
    }
    bool other_mirror = config->mirror != NULL &&
                        (old->mirror == NULL ||
                         !rb_doc_equal(&rb_js_source_config_type, config->mirror, old->mirror));
    const struct rb_js_rule rules[] = {
        { config->storage != old->storage, RB_JS_E_STREAM_CONFIG,
          "stream configuration update can not change storage type" },
        { config->retention != old->retention &&
              (config->retention == RB_JS_WORKQUEUE || old->retention == RB_JS_WORKQUEUE),
          RB_JS_E_STREAM_CONFIG,
          "stream configuration update can not change retention policy to/from workqueue" },
        { !config->sealed && old->sealed, RB_JS_E_STREAM_CONFIG,
          "stream configuration update can not unseal a sealed stream" },
        { !config->deny_delete && old->deny_delete, RB_JS_E_STREAM_CONFIG,
          "stream configuration update can not cancel deny message deletes" },
        { !config->deny_purge && old->deny_purge, RB_JS_E_STREAM_CONFIG,
          "stream configuration update can not cancel deny purge" },
        { other_mirror, RB_JS_E_MIRROR_UPDATE },
        { !config->allow_msg_ttl && old->allow_msg_ttl, RB_JS_E_STREAM_CONFIG,
          "message TTL status can not be disabled" },
        { config->allow_msg_counter != old->allow_msg_counter, RB_JS_E_STREAM_CONFIG,
          "stream configuration update can not change message counter setting" },
        { !config->allow_msg_schedules && old->allow_msg_schedules, RB_JS_E_STREAM_CONFIG,
          "message schedules can not be disabled" },
        { config->persist_mode != old->persist_mode, RB_JS_E_STREAM_CONFIG,
          "stream configuration update can not change persist mode" },
    };
    if (!RB_JS_RULES_HOLD(rules, c->error) ||
        (config->republish != NULL && config->republish->dest.len == 0 &&
         !republish_all(c, config->republish))) {
        return false;
    }
    if (config->sealed) {
        config->max_age = 0;
        config->discard = RB_JS_DISCARD_NEW;
        config->deny_delete = config->deny_purge = true;
        config->allow_rollup_hdrs = false;
    }
    return true;
}

static bool check_bytes(struct stream_check *c)
{
    const struct rb_js_stream_config *config = c->config;
    const struct rb_js_limits *limits = rb_js_limits_of(c->account, config->num_replicas);
    if (!rb_js_has_limits(c->account, config->num_replicas)) {
        return refused(c, RB_JS_E_NO_LIMITS);
    }
    return !limits->max_bytes_required || config->max_bytes > 0 ||
           refused(c, RB_JS_E_MAX_BYTES_REQUIRED);
}

bool rb_js_subjects_add(struct rb_subject_set *set, const struct rb_doc_strings *subjects)
{
    if (!rb_subject_set_reserve(set, subjects->count)) {
        return false;
    }
    for (uint32_t i = 0; i < subjects->count; i++) {
        rb_steps_take(1);
        if (rb_subject_valid(subjects->items[i]) && !rb_subject_set_add(set, subjects->items[i])) {
            return false;
        }
    }
    return true;
}

bool rb_js_stream_config_valid(struct rb_js_account *account, struct rb_js_stream_config *config,
                               struct rb_arena *arena, struct rb_js_error *error)
{
    struct stream_check c = { account, config, arena, NULL, error };
    return check_texts(&c) && check_limits(&c) && check_window(&c) && check_options(&c) &&
           check_subjects(&c) && check_bytes(&c) &&
           (config->subject_transform == NULL ||
            rb_js_transform_check(config->subject_transform, RB_JS_E_TRANSFORM_SRC,
                                  RB_JS_E_TRANSFORM, error)) &&
           check_republish(&c) && check_placement(&c) && rb_js_stream_metadata_check(config, error);
}

bool rb_js_stream_config_check(struct rb_js_account *account, struct rb_js_stream_config *config,
                               struct rb_arena *arena, const struct rb_js_stream_config *update,
                               struct rb_js_error *error)
{
    return rb_js_stream_config_valid(account, config, arena, error) &&
           rb_js_stream_change_check(account, config, arena, update, error);
}

bool rb_js_stream_change_check(struct rb_js_account *account, struct rb_js_stream_config *config,
                               struct rb_arena *arena, const struct rb_js_stream_config *update,
                               struct rb_js_error *error)
{
    struct stream_check c = { account, config, arena, update, error };
    if (update != NULL ? !rb_js_source_new_filters(config, error) || !check_update(&c)
                       : account->js->meta == NULL && config->num_replicas > 1 &&
                             !refused(&c, RB_JS_E_REPLICAS_NEED_CLUSTER)) {
        return false;
    }
    if (!rb_js_offload_check(account, config, update, error)) {
        return false;
    }
    static const char *const levels[] = { "0", "1", "2", "3", "4" };
    return rb_js_metadata_set_level(&config->metadata, arena,
                                    rb_slice_text(levels[level_of(config)])) ||
           refused(&c, RB_JS_E_RESOURCES);
}

bool rb_js_stream_count_check(const struct rb_js_account *account,
                              const struct rb_js_stream_config *config, int64_t others,
                              struct rb_js_error *error)
{
    const struct rb_js_limits *limits = rb_js_limits_of(account, config->num_replicas);
    if (limits->max_streams > 0 && others >= limits->max_streams) {
        return rb_js_error_set(error, RB_JS_E_MAX_STREAMS, NULL);
    }
    if (config->max_consumers > 0 && limits->max_consumers > 0 &&
        config->max_consumers > limits->max_consumers) {
        return rb_js_error_set(error, RB_JS_E_MAX_CONSUMERS, NULL);
    }
    return true;
}

bool rb_js_stream_size_check(const struct rb_js_account *account,
                             const struct rb_js_stream_config *config, struct rb_js_error *error)
{
    const struct rb_js_limits *limits = rb_js_limits_of(account, config->num_replicas);
    const int64_t cap = config->storage == RB_JS_MEMORY ? limits->memory_max_stream_bytes
                                                        : limits->storage_max_stream_bytes;
    return cap <= 0 || config->max_bytes <= cap ||
           rb_js_error_set(error, RB_JS_E_MAX_BYTES_LIMIT, NULL);
}

bool rb_js_stream_room_check(const struct rb_js_account *account,
                             const struct rb_js_stream_config *config,
                             const struct rb_js_stream_config *before, int64_t reserved_bytes,
                             struct rb_js_error *error)
{
    const struct rb_js *js = account->js;
    bool memory = config->storage == RB_JS_MEMORY;
    int64_t more = rb_js_reserved_bytes(config);
    if (before != NULL) {
        more -= rb_js_reserved_bytes(before);
    } else if (more <= 0) {
        more = 1; /* a stream without a limit needs some room */
    }
    int64_t account_limit = rb_js_bytes_limit(account, config->num_replicas, memory);
    int64_t server_limit =
        memory ? js->settings->max_memory : rb_js_storage_limit(js->settings, js->shared);
    int64_t server_now =
        atomic_load_explicit(memory ? &js->shared->reserved_memory : &js->shared->reserved_storage,
                             memory_order_relaxed);
    if (more > 0 && ((account_limit >= 0 && more > account_limit - reserved_bytes) ||
                     (server_limit >= 0 && more > server_limit - server_now))) {
        return rb_js_error_set(error, memory ? RB_JS_E_MEMORY : RB_JS_E_STORAGE, NULL);
    }
    return rb_js_stream_size_check(account, config, error);
}
