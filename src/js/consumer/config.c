/* config.c - ConsumerConfig: the document, its defaults, and the checks in their order.
 *
 * 1. Defaults come first; the rules then check the resulting configuration. For pedantic requests,
 *    replacing a given value by a default is an error.
 * 2. Checks here do not depend on other consumers; those that do (work queues, names, limits of
 *    their number) are in create.c.
 */
#include <stdio.h>

#include "base/duration.h"
#include "base/steps.h"
#include "base/subject_set.h"
#include "js/consumer/consumer_inside.h"
#include "js/delivery/leader.h"
#include "js/doc/config.h"
#include "js/stream/metadata.h"
#include "js/stream/rules.h"
#include "js/stream/tiers.h"
#include "proto/reserved.h"
#include "proto/subject.h"

#define DESCRIPTION_MAX 4096
#define METADATA_MAX 131072
#define WAITING_DEFAULT 512
#define ACK_PENDING_DEFAULT 1000
#define ACK_WAIT_DEFAULT (30 * (int64_t)RB_SECOND_NS)
#define INACTIVE_DEFAULT (5 * (int64_t)RB_SECOND_NS)
#define PIN_TIMEOUT_DEFAULT (120 * (int64_t)RB_SECOND_NS)
#define HEARTBEAT_MIN 100000000
#define FLOW_HEARTBEAT ((int64_t)RB_SECOND_NS) /* the default, and the least */
#define FLOW_HEARTBEAT_MAX (60 * (int64_t)RB_SECOND_NS)
#define EXPIRES_MIN 1000000

static const char *const deliver_names[] = {
    "all", "last", "new", "by_start_sequence", "by_start_time", "last_per_subject", NULL
};
static const char *const ack_names[] = { "none", "all", "explicit", "flow_control", NULL };
static const char *const replay_names[] = { "instant", "original", NULL };
static const char *const priority_names[] = { "none", "overflow", "pinned_client", "prioritized",
                                              NULL };

#define AT(field) offsetof(struct rb_js_consumer_config, field)
static const struct rb_doc_field config_fields[] = {
    { "durable_name", RB_DOC_STRING, RB_DOC_OMIT, AT(durable_name) },
    { "name", RB_DOC_STRING, RB_DOC_OMIT, AT(name) },
    { "description", RB_DOC_STRING, RB_DOC_OMIT, AT(description) },
    { "deliver_policy", RB_DOC_ENUM, 0, AT(deliver_policy), deliver_names },
    { "opt_start_seq", RB_DOC_U64, RB_DOC_OMIT, AT(opt_start_seq) },
    { "opt_start_time", RB_DOC_TIME, RB_DOC_OMIT, AT(opt_start_time) },
    { "ack_policy", RB_DOC_ENUM, 0, AT(ack_policy), ack_names },
    { "ack_wait", RB_DOC_DURATION, RB_DOC_OMIT, AT(ack_wait) },
    { "max_deliver", RB_DOC_INT, RB_DOC_OMIT, AT(max_deliver) },
    { "backoff", RB_DOC_I64S, RB_DOC_OMIT, AT(backoff) },
    { "filter_subject", RB_DOC_STRING, RB_DOC_OMIT, AT(filter_subject) },
    { "filter_subjects", RB_DOC_STRINGS, RB_DOC_OMIT, AT(filter_subjects) },
    { "replay_policy", RB_DOC_ENUM, 0, AT(replay_policy), replay_names },
    { "rate_limit_bps", RB_DOC_U64, RB_DOC_OMIT, AT(rate_limit_bps) },
    { "sample_freq", RB_DOC_STRING, RB_DOC_OMIT, AT(sample_freq) },
    { "max_waiting", RB_DOC_INT, RB_DOC_OMIT, AT(max_waiting) },
    { "max_ack_pending", RB_DOC_INT, RB_DOC_OMIT, AT(max_ack_pending) },
    { "flow_control", RB_DOC_BOOL, RB_DOC_OMIT, AT(flow_control) },
    { "headers_only", RB_DOC_BOOL, RB_DOC_OMIT, AT(headers_only) },
    { "max_batch", RB_DOC_INT, RB_DOC_OMIT, AT(max_batch) },
    { "max_expires", RB_DOC_DURATION, RB_DOC_OMIT, AT(max_expires) },
    { "max_bytes", RB_DOC_INT, RB_DOC_OMIT, AT(max_bytes) },
    { "deliver_subject", RB_DOC_STRING, RB_DOC_OMIT, AT(deliver_subject) },
    { "deliver_group", RB_DOC_STRING, RB_DOC_OMIT, AT(deliver_group) },
    { "idle_heartbeat", RB_DOC_DURATION, RB_DOC_OMIT, AT(idle_heartbeat) },
    { "inactive_threshold", RB_DOC_DURATION, RB_DOC_OMIT, AT(inactive_threshold) },
    { "num_replicas", RB_DOC_INT, 0, AT(num_replicas) },
    { "mem_storage", RB_DOC_BOOL, RB_DOC_OMIT, AT(mem_storage) },
    { "direct", RB_DOC_BOOL, RB_DOC_OMIT, AT(direct) },
    { "sourcing", RB_DOC_BOOL, RB_DOC_OMIT, AT(sourcing) },
    { "metadata", RB_DOC_MAP, RB_DOC_OMIT, AT(metadata) },
    { "pause_until", RB_DOC_TIME, RB_DOC_OMIT, AT(pause_until) },
    { "priority_groups", RB_DOC_STRINGS, RB_DOC_OMIT, AT(priority_groups) },
    { "priority_policy", RB_DOC_ENUM, RB_DOC_OMIT, AT(priority_policy), priority_names, NULL,
      "unknown priority policy: " },
    { "priority_timeout", RB_DOC_DURATION, RB_DOC_OMIT, AT(priority_timeout) },
};
const struct rb_doc_type rb_js_consumer_config_type =
    RB_DOC_TYPE("ConsumerConfig", struct rb_js_consumer_config, config_fields);

struct consumer_check {
    struct rb_js_stream *stream;
    struct rb_js_consumer_config *config;
    struct rb_arena *arena;
    struct rb_js_error *error;
    bool pedantic;
    bool stays;       /* without inactive_threshold the consumer stays, as an existing one does */
    bool pin_timeout; /* the request has a timeout */
};

static bool refuse_config(struct consumer_check *c, uint16_t code, const char *detail)
{
    return rb_js_error_set(c->error, code, detail);
}

/* Replaces another value of the request by `value`; for pedantic requests that is an error. */
static bool override(struct consumer_check *c, int64_t *field, int64_t value, const char *text)
{
    if (c->pedantic) {
        return refuse_config(c, RB_JS_E_PEDANTIC, text);
    }
    *field = value;
    return true;
}

/* Raises fields to their minimum. */
static bool override_low(struct consumer_check *c)
{
    struct rb_js_consumer_config *config = c->config;
    const struct {
        int64_t *field, least;
        const char *text;
    } rules[] = {
        { &config->max_deliver, -1, "max_deliver must be set to -1" },
        { &config->max_waiting, 0, "max_waiting must not be negative" },
        { &config->max_ack_pending, -1, "max_ack_pending must be set to -1" },
        { &config->max_batch, 0, "max_batch must not be negative" },
        { &config->max_expires, 0, "max_expires must not be negative" },
        { &config->max_bytes, 0, "max_bytes must not be negative" },
        { &config->idle_heartbeat, 0, "idle_heartbeat must not be negative" },
        { &config->inactive_threshold, 0, "inactive_threshold must not be negative" },
        { &config->priority_timeout, 0, "priority_timeout must not be negative" },
    };
    for (size_t i = 0; i < sizeof(rules) / sizeof(rules[0]); i++) {
        if (*rules[i].field < rules[i].least &&
            !override(c, rules[i].field, rules[i].least, rules[i].text)) {
            return false;
        }
    }
    return true;
}

static int64_t smaller_limit(int64_t value, int64_t limit)
{
    return limit > 0 && limit < value ? limit : value;
}

static bool fill_acks(struct consumer_check *c)
{
    struct rb_js_consumer_config *config = c->config;
    const struct rb_js_consumer_limits *limits = &c->stream->next_config->consumer_limits;
    const struct rb_js_account *account = c->stream->account;
    bool timed = config->ack_policy == RB_JS_ACK_EXPLICIT || config->ack_policy == RB_JS_ACK_ALL;
    if (config->ack_wait == 0 && timed) {
        config->ack_wait = ACK_WAIT_DEFAULT;
    }
    if (config->backoff.count > 0 && config->backoff.items[0] != config->ack_wait &&
        !override(c, &config->ack_wait, config->backoff.items[0],
                  "first backoff value has to equal batch AckWait")) {
        return false;
    }
    if (config->max_ack_pending == 0 && limits->max_ack_pending != 0 &&
        !override(c, &config->max_ack_pending, limits->max_ack_pending,
                  "max_ack_pending must be set if it's configured in stream limits")) {
        return false;
    }
    if (config->max_ack_pending == 0 && config->ack_policy != RB_JS_ACK_NONE) {
        config->max_ack_pending = smaller_limit(
            smaller_limit(ACK_PENDING_DEFAULT, account->js->settings->max_ack_pending),
            rb_js_limits_of(account, c->stream->next_config->num_replicas)->max_ack_pending);
    }
    return true;
}

static bool fill_in(struct consumer_check *c)
{
    struct rb_js_consumer_config *config = c->config;
    const struct rb_js_consumer_limits *limits = &c->stream->next_config->consumer_limits;
    int64_t max_batch = c->stream->account->js->settings->max_request_batch;
    bool pull = config->deliver_subject.len == 0;
    if (!override_low(c)) {
        return false;
    }
    if (config->max_deliver == 0) {
        config->max_deliver = -1;
    }
    if (config->name.len == 0) {
        config->name = config->durable_name;
    }
    if (config->ack_policy == RB_JS_ACK_FLOW_CONTROL && !c->pedantic) {
        config->flow_control = true;
        config->idle_heartbeat =
            config->idle_heartbeat == 0 ? FLOW_HEARTBEAT : config->idle_heartbeat;
    }
    if (!fill_acks(c)) {
        return false;
    }
    if (pull && config->max_waiting == 0) {
        config->max_waiting = WAITING_DEFAULT;
    }
    if (config->inactive_threshold == 0 && limits->inactive_threshold > 0 &&
        !override(c, &config->inactive_threshold, limits->inactive_threshold,
                  "inactive_threshold must be set if it's configured in stream limits")) {
        return false;
    }
    if (config->inactive_threshold == 0 && config->durable_name.len == 0 && !c->stays) {
        config->inactive_threshold = INACTIVE_DEFAULT;
    }
    if (pull && config->max_batch == 0 && max_batch > 0 &&
        !override(c, &config->max_batch, max_batch,
                  "max_request_batch must be set if it's JetStream limits are set")) {
        return false;
    }
    if (config->priority_policy == RB_JS_PRIORITY_PINNED && config->priority_timeout == 0) {
        config->priority_timeout = PIN_TIMEOUT_DEFAULT;
    }
    return true;
}

static bool check_names(struct consumer_check *c)
{
    struct rb_js_consumer_config *config = c->config;
    const struct rb_js_rule rules[] = {
        { config->name.len > 0 && !rb_js_name_valid(config->name), RB_JS_E_STREAM_CONFIG,
          "consumer name can not contain '.', '*', '>', '\\', '/'" },
        { config->durable_name.len > 0 && !rb_js_name_valid(config->durable_name),
          RB_JS_E_STREAM_CONFIG, "consumer durable name can not contain '.', '*', '>', '\\', '/'" },
    };
    return RB_JS_RULES_HOLD(rules, c->error);
}

static bool check_replicas(struct consumer_check *c)
{
    int64_t wanted = c->config->num_replicas, of_stream = c->stream->next_config->num_replicas;
    const struct rb_js_rule rules[] = {
        { wanted > 0 && wanted > of_stream, RB_JS_E_CONSUMER_REPLICAS },
        { wanted < 0, RB_JS_E_REPLICAS_NEGATIVE },
        { c->stream->next_config->retention != RB_JS_LIMITS && wanted != 0 && wanted != of_stream,
          RB_JS_E_INTEREST_REPLICAS },
    };
    return RB_JS_RULES_HOLD(rules, c->error);
}

static bool check_acks(struct consumer_check *c)
{
    struct rb_js_consumer_config *config = c->config;
    for (uint32_t i = 0; i < config->backoff.count; i++) {
        if (config->backoff.items[i] < 0) {
            return refuse_config(c, RB_JS_E_BACKOFF_NEGATIVE, NULL);
        }
    }
    bool flow = config->ack_policy == RB_JS_ACK_FLOW_CONTROL;
    const struct rb_js_rule rules[] = {
        { config->ack_wait < 0, RB_JS_E_ACK_WAIT_NEGATIVE },
        { flow && config->deliver_subject.len == 0, RB_JS_E_FLOW_ACK_NEEDS_PUSH },
        { flow && !config->flow_control, RB_JS_E_FLOW_ACK_NEEDS_FLOW },
        { flow && config->idle_heartbeat < FLOW_HEARTBEAT, RB_JS_E_STREAM_CONFIG,
          "flow control ack policy heartbeat needs to be 1s" },
        { flow && config->idle_heartbeat > FLOW_HEARTBEAT_MAX, RB_JS_E_STREAM_CONFIG,
          "flow control ack policy heartbeat needs to be between 1s and 1m0s" },
        { flow && config->max_ack_pending <= 0, RB_JS_E_FLOW_ACK_MAX_PENDING },
        { flow && (config->ack_wait != 0 || config->backoff.count > 0), RB_JS_E_FLOW_ACK_WAIT },
        { flow && config->max_deliver > 0, RB_JS_E_FLOW_ACK_MAX_DELIVER },
        { config->max_deliver > 0 && (int64_t)config->backoff.count > config->max_deliver,
          RB_JS_E_BACKOFF_COUNT },
    };
    return RB_JS_RULES_HOLD(rules, c->error);
}

static bool forms_cycle(const struct consumer_check *c)
{
    const struct rb_doc_strings *subjects = &c->stream->next_config->subjects;
    for (uint32_t i = 0; i < subjects->count; i++) {
        if (rb_subject_overlap(subjects->items[i], c->config->deliver_subject)) {
            return true;
        }
    }
    return false;
}

static bool check_push(struct consumer_check *c)
{
    struct rb_js_consumer_config *config = c->config;
    if (rb_subject_has_wildcard(config->deliver_subject)) {
        return refuse_config(c, RB_JS_E_DELIVER_WILDCARD, NULL);
    }
    if (!rb_subject_valid(config->deliver_subject) || rb_reserved_target(config->deliver_subject)) {
        return refuse_config(c, RB_JS_E_PUSH_SUBJECT, NULL);
    }
    const struct rb_js_rule rules[] = {
        { forms_cycle(c), RB_JS_E_DELIVER_CYCLE },
        { config->max_waiting != 0, RB_JS_E_PUSH_MAX_WAITING },
        { config->max_ack_pending > 0 && config->ack_policy == RB_JS_ACK_NONE,
          RB_JS_E_MAX_PENDING_NEEDS_ACK },
        { config->idle_heartbeat > 0 && config->idle_heartbeat < HEARTBEAT_MIN,
          RB_JS_E_HEARTBEAT_SHORT },
    };
    return RB_JS_RULES_HOLD(rules, c->error);
}

static bool within(struct consumer_check *c, int64_t value, int64_t limit, uint16_t code)
{
    if (limit <= 0 || value <= limit) {
        return true;
    }
    char text[24];
    (void)snprintf(text, sizeof(text), "%lld", (long long)limit);
    return refuse_config(c, code, text);
}

static bool check_pull(struct consumer_check *c)
{
    struct rb_js_consumer_config *config = c->config;
    int64_t max_batch = c->stream->account->js->settings->max_request_batch;
    const struct rb_js_rule rules[] = {
        { config->ack_policy == RB_JS_ACK_NONE &&
              c->stream->next_config->retention == RB_JS_WORKQUEUE,
          RB_JS_E_PULL_NEEDS_ACK },
        { config->rate_limit_bps > 0, RB_JS_E_PULL_RATE_LIMIT },
        { config->idle_heartbeat > 0, RB_JS_E_HEARTBEAT_NEEDS_PUSH },
        { config->flow_control, RB_JS_E_FLOW_NEEDS_PUSH },
        { config->max_expires > 0 && config->max_expires < EXPIRES_MIN, RB_JS_E_EXPIRES_SHORT },
    };
    return RB_JS_RULES_HOLD(rules, c->error) &&
           within(c, config->max_batch, max_batch, RB_JS_E_MAX_BATCH_LIMIT);
}

static bool check_limits(struct consumer_check *c)
{
    const struct rb_js_account *account = c->stream->account;
    const struct rb_js_consumer_limits *limits = &c->stream->next_config->consumer_limits;
    int64_t pending = c->config->max_ack_pending;
    if (!within(c, pending, account->js->settings->max_ack_pending, RB_JS_E_MAX_PENDING_LIMIT) ||
        !within(c, pending,
                rb_js_limits_of(account, c->stream->next_config->num_replicas)->max_ack_pending,
                RB_JS_E_MAX_PENDING_LIMIT) ||
        !within(c, pending, limits->max_ack_pending, RB_JS_E_MAX_PENDING_LIMIT)) {
        return false;
    }
    int64_t limit = limits->inactive_threshold;
    if (limit > 0 && c->config->inactive_threshold > limit) {
        char text[RB_DURATION_TEXT_MAX];
        (void)rb_duration_text(limit, text);
        return refuse_config(c, RB_JS_E_INACTIVE_LIMIT, text);
    }
    return true;
}

/* Checks that filters are valid and none contains another; `set` NULL: apply compares that many. 0: no error. */
static uint16_t check_overlap(const struct rb_doc_strings *filters, struct rb_subject_set *set)
{
    for (uint32_t i = 0; set != NULL && i < filters->count; i++) {
        rb_steps_take(1);
        if (rb_subject_valid(filters->items[i]) && !rb_subject_set_add(set, filters->items[i])) {
            return RB_JS_E_RESOURCES;
        }
    }
    for (uint32_t i = 0; i < filters->count; i++) {
        if (!rb_subject_valid(filters->items[i])) {
            return RB_JS_E_STREAM_CONFIG;
        }
        if (set != NULL && rb_subject_set_covers(set, filters->items[i], 2) > 1) {
            return RB_JS_E_FILTER_OVERLAP;
        }
    }
    return 0;
}

static bool check_filters(struct consumer_check *c)
{
    struct rb_js_consumer_config *config = c->config;
    const struct rb_doc_strings *filters = &config->filter_subjects;
    if (config->filter_subject.len > 0 && filters->count > 0) {
        return refuse_config(c, RB_JS_E_FILTER_AND_FILTERS, NULL);
    }
    if (config->filter_subject.len > 0 && !rb_subject_valid(config->filter_subject)) {
        return refuse_config(c, RB_JS_E_STREAM_CONFIG, "invalid subject");
    }
    for (uint32_t i = 0; i < filters->count; i++) {
        if (filters->items[i].len == 0) {
            return refuse_config(c, RB_JS_E_FILTER_EMPTY, NULL);
        }
    }
    struct rb_subject_set set;
    rb_subject_set_init(&set, c->stream->account->js->budget);
    uint16_t code = check_overlap(filters, rb_js_filters_are_many(config) ? NULL : &set);
    rb_subject_set_deinit(&set);
    return code == 0 ||
           refuse_config(c, code, code == RB_JS_E_STREAM_CONFIG ? "invalid subject" : NULL);
}

static bool refuse_start(struct consumer_check *c, const char *policy, const char *but)
{
    return rb_js_error_format(c->error, RB_JS_E_DELIVER_POLICY,
                              "consumer delivery policy is deliver %s, but optional %s", policy,
                              but);
}

static bool check_start(struct consumer_check *c)
{
    static const char *const names[] = { "all",           "last",
                                         "new",           "by start sequence",
                                         "by start time", "last per subject" };
    const struct rb_js_consumer_config *config = c->config;
    const char *name = names[config->deliver_policy];
    bool sequence = config->opt_start_seq > 0, time = config->opt_start_time != RB_DOC_NO_TIME;
    if (config->deliver_policy == RB_JS_DELIVER_BY_START_SEQUENCE) {
        return (sequence || refuse_start(c, name, "start sequence is not set")) &&
               (!time || refuse_start(c, name, "start time is also set"));
    }
    if (config->deliver_policy == RB_JS_DELIVER_BY_START_TIME) {
        return (time || refuse_start(c, name, "start time is not set")) &&
               (!sequence || refuse_start(c, name, "start start sequence is also set"));
    }
    if (sequence || time) {
        return refuse_start(c, name,
                            sequence ? "start sequence is also set" : "start time is also set");
    }
    return config->deliver_policy != RB_JS_DELIVER_LAST_PER_SUBJECT ||
           config->filter_subject.len > 0 || config->filter_subjects.count > 0 ||
           refuse_start(c, name, "filter subject is not set");
}

static bool check_sampling(struct consumer_check *c)
{
    struct rb_slice freq = c->config->sample_freq;
    if (freq.len == 0 || rb_js_sample_percent(freq) >= 0) {
        return true;
    }
    if (freq.ptr[freq.len - 1] == '%') {
        freq.len--;
    }
    uint64_t number;
    if (freq.len > 1 && freq.ptr[0] == '-' &&
        rb_slice_decimal(rb_slice_of(freq.ptr + 1, freq.len - 1), 9, &number)) {
        return refuse_config(c, RB_JS_E_SAMPLING, "<nil>"); /* a number, but not a percentage */
    }
    char quoted[200], text[240];
    size_t len = rb_format_quoted((uint8_t *)quoted, sizeof(quoted) - 1, freq);
    quoted[len] = '\0';
    (void)snprintf(text, sizeof(text), "strconv.Atoi: parsing \"%s\": invalid syntax", quoted);
    return refuse_config(c, RB_JS_E_SAMPLING, text);
}

static bool check_priority(struct consumer_check *c)
{
    const struct rb_js_consumer_config *config = c->config;
    const struct rb_doc_strings *groups = &config->priority_groups;
    const bool none = config->priority_policy == RB_JS_PRIORITY_NONE;
    const struct rb_js_rule rules[] = {
        { none && groups->count > 0, RB_JS_E_GROUPS_NEED_POLICY },
        { none && config->priority_timeout != 0, RB_JS_E_PIN_TTL_NEEDS_POLICY },
        { !none && config->deliver_subject.len > 0, RB_JS_E_PUSH_PRIORITY },
        { !none && groups->count == 0, RB_JS_E_PRIORITY_NEEDS_GROUP },
    };
    if (!RB_JS_RULES_HOLD(rules, c->error)) {
        return false;
    }
    for (uint32_t i = 0; i < groups->count; i++) {
        if (groups->items[i].len == 0) {
            return refuse_config(c, RB_JS_E_GROUP_NAME_EMPTY, NULL);
        }
        if (!rb_js_group_name_valid(groups->items[i])) {
            return refuse_config(c, RB_JS_E_GROUP_NAME, NULL);
        }
    }
    return true;
}

static bool check_rest(struct consumer_check *c)
{
    const struct rb_js_consumer_config *config = c->config;
    size_t bytes = 0;
    for (uint32_t i = 0; i < config->metadata.count; i++) {
        bytes += config->metadata.items[i].key.len + config->metadata.items[i].value.len;
    }
    const struct rb_js_rule rules[] = {
        { config->flow_control && config->idle_heartbeat == 0, RB_JS_E_FLOW_NEEDS_HEARTBEAT },
        { config->durable_name.len > 0 && !rb_slice_equal(config->durable_name, config->name),
          RB_JS_E_DURABLE_MISMATCH },
        { bytes > METADATA_MAX, RB_JS_E_METADATA_SIZE, "128KB" },
    };
    return RB_JS_RULES_HOLD(rules, c->error) && check_priority(c);
}

static bool check_rules(struct consumer_check *c)
{
    const struct rb_js_consumer_config *config = c->config;
    if (!check_names(c) || !check_replicas(c) || !check_acks(c)) {
        return false;
    }
    if (config->description.len > DESCRIPTION_MAX) {
        return refuse_config(c, RB_JS_E_DESCRIPTION_LONG, "4096");
    }
    if (!(config->deliver_subject.len > 0 ? check_push(c) : check_pull(c)) || !check_limits(c)) {
        return false;
    }
    const struct rb_js_rule rules[] = {
        { config->direct && config->deliver_subject.len == 0, RB_JS_E_DIRECT_NEEDS_PUSH },
        { config->direct && config->durable_name.len > 0, RB_JS_E_DIRECT_NEEDS_EPHEMERAL },
    };
    return RB_JS_RULES_HOLD(rules, c->error) && check_filters(c) && check_start(c) &&
           check_sampling(c) && check_rest(c);
}

bool rb_js_consumer_may_become(const struct rb_js_consumer_config *was,
                               const struct rb_js_consumer_config *now, struct rb_js_error *error)
{
    const struct {
        bool changed;
        const char *text;
    } rules[] = {
        { now->deliver_policy != was->deliver_policy, "deliver policy can not be updated" },
        { now->mem_storage != was->mem_storage, "storage type can not be updated" },
        { now->direct != was->direct, "direct can not be updated" },
        { now->sourcing != was->sourcing, "sourcing can not be updated" },
        { now->opt_start_seq != was->opt_start_seq, "start sequence can not be updated" },
        { now->opt_start_time != was->opt_start_time, "start time can not be updated" },
        { now->ack_policy != was->ack_policy, "ack policy can not be updated" },
        { now->replay_policy != was->replay_policy, "replay policy can not be updated" },
        { now->idle_heartbeat != was->idle_heartbeat, "heart beats can not be updated" },
        { now->flow_control != was->flow_control, "flow control can not be updated" },
        { now->deliver_subject.len > 0 && was->deliver_subject.len == 0,
          "can not update pull consumer to push based" },
        { now->deliver_subject.len == 0 && was->deliver_subject.len > 0,
          "can not update push consumer to pull based" },
        { now->max_waiting != was->max_waiting, "max waiting can not be updated" },
    };
    for (size_t i = 0; i < sizeof(rules) / sizeof(rules[0]); i++) {
        if (rules[i].changed) {
            return rb_js_error_set(error, RB_JS_E_CONSUMER_CREATE, rules[i].text);
        }
    }
    return true;
}

bool rb_js_same_filters(const struct rb_js_consumer_config *a,
                        const struct rb_js_consumer_config *b)
{
    if (!rb_slice_equal(a->filter_subject, b->filter_subject) ||
        a->filter_subjects.count != b->filter_subjects.count) {
        return false;
    }
    for (uint32_t i = 0; i < a->filter_subjects.count; i++) {
        if (!rb_slice_equal(a->filter_subjects.items[i], b->filter_subjects.items[i])) {
            return false;
        }
    }
    return true;
}

/* Held messages are known only by key and filters. Apply does not check this, because logs of release 0.2.0 may have
 * such updates. */
static bool check_settings_stay(struct consumer_check *c, const struct rb_js_consumer_config *was)
{
    const struct rb_js_consumer_settings now = rb_js_consumer_settings(c->stream->name, c->config),
                                         before = rb_js_consumer_settings(c->stream->name, was);
    const struct rb_js_rule rules[] = {
        { now.order_tokens != before.order_tokens, RB_JS_E_CONSUMER_CREATE,
          "metadata key " RB_JS_ORDER_BY " can not be updated" },
        { now.last_count != 0 && now.last_count != before.last_count, RB_JS_E_CONSUMER_CREATE,
          "metadata key " RB_JS_LAST " can not be updated" },
        { now.order_tokens != 0 && !rb_js_same_filters(was, c->config), RB_JS_E_CONSUMER_CREATE,
          "filter subjects can not be updated with metadata key " RB_JS_ORDER_BY },
    };
    return RB_JS_RULES_HOLD(rules, c->error);
}

static struct rb_slice level_of(const struct rb_js_consumer_config *config, bool pin_timeout)
{
    if (config->ack_policy == RB_JS_ACK_FLOW_CONTROL) {
        return RB_S("4");
    }
    return config->pause_until > RB_DOC_ZERO_TIME ||
                   config->priority_policy != RB_JS_PRIORITY_NONE || pin_timeout
               ? RB_S("1")
               : RB_S("0");
}

void rb_js_consumer_set_pause(struct rb_js_consumer_config *config, int64_t until_ns)
{
    config->pause_until = until_ns;
    for (uint32_t i = 0; i < config->metadata.count; i++) {
        if (rb_slice_equal(config->metadata.items[i].key, RB_JS_LEVEL_KEY)) {
            config->metadata.items[i].value = level_of(config, config->priority_timeout != 0);
        }
    }
}

bool rb_js_consumer_config_check(struct rb_js_stream *stream, struct rb_js_consumer_config *config,
                                 struct rb_arena *arena, bool pedantic,
                                 const struct rb_js_consumer_config *existing, bool updates,
                                 struct rb_js_error *error)
{
    /* Only a single nats-server refuses a repeated CREATE for the default that it has filled in itself. */
    bool stays =
        existing != NULL && ((!updates && stream->account->js->meta == NULL) ||
                             existing->durable_name.len > 0 || existing->inactive_threshold == 0);
    struct consumer_check c = {
        stream, config, arena, error, pedantic, stays, config->priority_timeout != 0
    };
    if (!fill_in(&c) || !check_rules(&c) ||
        !rb_js_consumer_metadata_check(stream->name, config, error)) {
        return false;
    }
    if (existing != NULL) {
        config->pause_until = existing->pause_until;
        if (updates && (!rb_js_consumer_may_become(existing, config, error) ||
                        !check_settings_stay(&c, existing))) {
            return false;
        }
    }
    return rb_js_metadata_set_level(&config->metadata, arena, level_of(config, c.pin_timeout)) ||
           refuse_config(&c, RB_JS_E_RESOURCES, NULL);
}
