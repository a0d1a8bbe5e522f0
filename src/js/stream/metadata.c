/* metadata.c - reads and checks the settings in metadata (metadata.h). */
#include "js/stream/metadata.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/duration.h"
#include "base/number.h"
#include "base/typed.h"
#include "js/stream/rules.h"
#include "js/stream/stream.h"

#define PREFIX RB_S("ringbus.")
#define KEY_SHOWN_MAX 128
#define VALUE_SHOWN_MAX 40
#define TOKEN_MAX 32
#define RATE_MAX 1000000000u /* a delivery costs at least a nanosecond */
#define LAST_COUNT_MAX 10000u
#define STORED_TEXT_MAX RB_DURATION_TEXT_MAX
#define STORED_SIZE_MAX INT64_C(999999999999999999) /* rb_parse_size reads 18 digits */

#define A_SIZE " must be a size, such as 10GB"
#define AN_AGE " must be a positive duration, such as 24h or 7d"
#define A_TRUTH " must be true or false"
#define A_COUNT " must be a whole number of messages, from 1 to 10000"
#define A_RATE " must be a whole number of deliveries a second, from 1 to 1000000000"

static bool is_key(const struct rb_doc_pair *pair, const char *key)
{
    return rb_slice_equal(pair->key, rb_slice_text(key));
}

static bool names_key(const struct rb_doc_map *metadata, struct rb_slice key)
{
    for (uint32_t i = 0; i < metadata->count; i++) {
        if (rb_slice_equal(metadata->items[i].key, key)) {
            return true;
        }
    }
    return false;
}

/* `why` follows the key; NULL: nothing is wrong with it. */
static bool accept(const struct rb_doc_pair *pair, const char *why, uint16_t code,
                   struct rb_js_error *error)
{
    uint8_t key[KEY_SHOWN_MAX];
    if (why == NULL) {
        return true;
    }
    size_t len = rb_format_quoted(key, sizeof(key), pair->key);
    return rb_js_error_format(error, code, "metadata key %.*s%s", (int)len, (const char *)key, why);
}

/* ---- streams ---- */

struct stream_settings {
    bool reads_after_write;
    struct rb_js_local_limits local;
};

static bool is_local_limit(const struct rb_doc_pair *pair)
{
    return is_key(pair, RB_JS_LOCAL_BYTES) || is_key(pair, RB_JS_LOCAL_AGE);
}

static bool is_for_bucket(const struct rb_doc_pair *pair)
{
    return is_local_limit(pair) ||
           (is_key(pair, RB_JS_BACKUP) && rb_slice_equal(pair->value, RB_S("true")));
}

static const char *read_backup(const struct rb_js_stream_config *config,
                               const struct rb_doc_pair *pair, struct rb_js_local_limits *local)
{
    if (!is_for_bucket(pair)) {
        return rb_slice_equal(pair->value, RB_S("false")) ? nullptr : A_TRUTH;
    }
    local->backup = config->storage == RB_JS_FILE;
    return local->backup ? nullptr : " needs file storage";
}

static const char *read_local_limit(const struct rb_js_stream_config *config,
                                    const struct rb_doc_pair *pair,
                                    struct rb_js_local_limits *local)
{
    if (config->storage != RB_JS_FILE) {
        return " needs file storage";
    }
    if (config->retention != RB_JS_LIMITS) {
        return " needs limits retention";
    }
    if (is_key(pair, RB_JS_LOCAL_BYTES)) {
        int64_t bytes;
        if (!rb_parse_size(pair->value, &bytes)) {
            return A_SIZE;
        }
        local->bytes = (uint64_t)bytes;
        return NULL;
    }
    int64_t age_ns;
    if (!rb_duration_parse(pair->value, &age_ns) || age_ns <= 0) {
        return AN_AGE;
    }
    local->age_ns = (uint64_t)age_ns;
    return NULL;
}

/* Adds the pair to `settings`. Returns why it is wrong; NULL: it is not. */
static const char *read_stream_pair(const struct rb_js_stream_config *config,
                                    const struct rb_doc_pair *pair,
                                    struct stream_settings *settings)
{
    if (is_local_limit(pair)) {
        return read_local_limit(config, pair, &settings->local);
    }
    if (is_key(pair, RB_JS_BACKUP)) {
        return read_backup(config, pair, &settings->local);
    }
    if (!is_key(pair, RB_JS_READ_AFTER_WRITE)) {
        return " is no setting of a stream, which has " RB_JS_READ_AFTER_WRITE ", " RB_JS_BACKUP
               ", " RB_JS_LOCAL_BYTES " and " RB_JS_LOCAL_AGE;
    }
    if (!rb_slice_equal(pair->value, RB_S("true"))) {
        return rb_slice_equal(pair->value, RB_S("false")) ? NULL : A_TRUTH;
    }
    if (config->mirror != NULL) {
        return " does not work on a mirror, which is behind its origin";
    }
    if (!config->allow_direct) {
        return " needs allow_direct";
    }
    settings->reads_after_write = true;
    return NULL;
}

static struct stream_settings settings_of_stream(const struct rb_js_stream_config *config)
{
    struct stream_settings settings = { .local.bytes = UINT64_MAX };
    for (uint32_t i = 0; i < config->metadata.count; i++) {
        (void)read_stream_pair(config, &config->metadata.items[i], &settings);
    }
    return settings;
}

bool rb_js_reads_after_write(const struct rb_js_stream_config *config)
{
    return settings_of_stream(config).reads_after_write;
}

struct rb_js_local_limits rb_js_local_limits(const struct rb_js_stream_config *config)
{
    return settings_of_stream(config).local;
}

/* A limit by age alone says nothing of the local bytes. */
int64_t rb_js_reserved_bytes(const struct rb_js_stream_config *config)
{
    const struct rb_js_local_limits local = rb_js_local_limits(config);
    return config->max_bytes <= 0 || (local.bytes == UINT64_MAX && local.age_ns != 0)
               ? 0
               : (int64_t)rb_min((uint64_t)config->max_bytes, local.bytes);
}

bool rb_js_offload_check(const struct rb_js_account *account,
                         const struct rb_js_stream_config *config,
                         const struct rb_js_stream_config *before, struct rb_js_error *error)
{
    const struct rb_js *const js = account->js;
    if (before != NULL && rb_js_config_uploads(before)) {
        return true;
    }
    const char *const why =
        js->settings->bucket == NULL      ? " needs object_storage in the server's configuration"
        : account->limits.max_remote == 0 ? " needs max_remote in the account's limits"
                                          : NULL;
    for (uint32_t i = 0; i < config->metadata.count; i++) {
        if (is_for_bucket(&config->metadata.items[i])) {
            return accept(&config->metadata.items[i], why, RB_JS_E_STREAM_CONFIG, error);
        }
    }
    return true;
}

void rb_js_local_limits_remove(struct rb_js_stream_config *config)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < config->metadata.count; i++) {
        if (!is_for_bucket(&config->metadata.items[i])) {
            config->metadata.items[count++] = config->metadata.items[i];
        }
    }
    config->metadata.count = count;
}

bool rb_js_stream_metadata_check(const struct rb_js_stream_config *config,
                                 struct rb_js_error *error)
{
    struct stream_settings settings;
    for (uint32_t i = 0; i < config->metadata.count; i++) {
        const struct rb_doc_pair *pair = &config->metadata.items[i];
        if (rb_slice_starts(pair->key, PREFIX) &&
            !accept(pair, read_stream_pair(config, pair, &settings), RB_JS_E_STREAM_CONFIG,
                    error)) {
            return false;
        }
    }
    return true;
}

/* ---- consumers ---- */

/* "subject", or positions of tokens such as "2,3". 0: neither. */
static uint64_t parse_tokens(struct rb_slice text)
{
    uint64_t tokens = 0, position;
    if (rb_slice_equal(text, RB_S("subject"))) {
        return RB_JS_ORDER_BY_SUBJECT;
    }
    for (struct rb_slice part; rb_slice_next_part(&text, ',', &part);) {
        if (!rb_slice_decimal(part, 2, &position) || position == 0 || position > TOKEN_MAX ||
            (tokens >> (position - 1) & 1) != 0) {
            return 0;
        }
        tokens |= UINT64_C(1) << (position - 1);
    }
    return tokens;
}

static const char *read_sticky(const struct rb_js_consumer_config *config,
                               const struct rb_doc_pair *pair,
                               struct rb_js_consumer_settings *settings)
{
    if (!rb_slice_equal(pair->value, RB_S("true"))) {
        return rb_slice_equal(pair->value, RB_S("false")) ? nullptr : A_TRUTH;
    }
    const char *const why =
        !names_key(&config->metadata, RB_S(RB_JS_ORDER_BY)) ? " needs the key " RB_JS_ORDER_BY
        : config->deliver_subject.len > 0                   ? " needs a pull consumer"
        : config->priority_policy != RB_JS_PRIORITY_NONE ? " does not work with a priority policy"
                                                         : nullptr;
    settings->is_sticky = why == nullptr;
    return why;
}

/* A client makes an ordered consumer anew with the same metadata, and with the sequence that it has reached. */
static const char *read_last(const struct rb_js_consumer_config *config,
                             const struct rb_doc_pair *pair,
                             struct rb_js_consumer_settings *settings)
{
    uint64_t count;
    if (!rb_slice_decimal(pair->value, 5, &count) || count == 0 || count > LAST_COUNT_MAX) {
        return A_COUNT;
    }
    if (config->deliver_policy != RB_JS_DELIVER_LAST) {
        return config->deliver_policy == RB_JS_DELIVER_BY_START_SEQUENCE
                   ? nullptr
                   : " needs deliver policy last";
    }
    settings->last_count = (uint32_t)count;
    return nullptr;
}

/* Adds the pair to `settings`. Returns why it is wrong; NULL: it is not. */
static const char *read_consumer_pair(struct rb_slice stream,
                                      const struct rb_js_consumer_config *config,
                                      const struct rb_doc_pair *pair,
                                      struct rb_js_consumer_settings *settings)
{
    if (is_key(pair, RB_JS_STICKY)) {
        return read_sticky(config, pair, settings);
    }
    if (is_key(pair, RB_JS_LAST)) {
        return read_last(config, pair, settings);
    }
    if (is_key(pair, RB_JS_MAX_DELIVER_RATE)) {
        uint64_t rate;
        if (!rb_slice_decimal(pair->value, 10, &rate) || rate == 0 || rate > RATE_MAX) {
            return A_RATE;
        }
        settings->max_deliver_rate = (uint32_t)rate;
        return NULL;
    }
    if (!is_key(pair, RB_JS_ORDER_BY) && !is_key(pair, RB_JS_DEAD_LETTER_STREAM)) {
        return " is no setting of a consumer, which has " RB_JS_ORDER_BY ", " RB_JS_STICKY
               ", " RB_JS_LAST ", " RB_JS_DEAD_LETTER_STREAM " and " RB_JS_MAX_DELIVER_RATE;
    }
    if (config->ack_policy != RB_JS_ACK_EXPLICIT) {
        return " needs ack policy explicit";
    }
    if (is_key(pair, RB_JS_DEAD_LETTER_STREAM)) {
        if (!rb_js_name_valid(pair->value) || pair->value.len > RB_JS_NAME_MAX) {
            return " must be the name of a stream";
        }
        if (rb_slice_equal(pair->value, stream)) {
            return " must name another stream than the consumer's";
        }
        settings->dead_letter_stream = pair->value;
        return NULL;
    }
    if (config->deliver_policy == RB_JS_DELIVER_LAST_PER_SUBJECT) {
        return " does not work with deliver policy last_per_subject";
    }
    settings->order_tokens = parse_tokens(pair->value);
    return settings->order_tokens != 0
               ? NULL
               : " must be subject, or positions of tokens from 1 to 32, such as 2 or 2,3";
}

struct rb_js_consumer_settings rb_js_consumer_settings(struct rb_slice stream,
                                                       const struct rb_js_consumer_config *config)
{
    struct rb_js_consumer_settings settings = { 0 };
    for (uint32_t i = 0; i < config->metadata.count; i++) {
        (void)read_consumer_pair(stream, config, &config->metadata.items[i], &settings);
    }
    return settings;
}

bool rb_js_consumer_metadata_check(struct rb_slice stream,
                                   const struct rb_js_consumer_config *config,
                                   struct rb_js_error *error)
{
    struct rb_js_consumer_settings settings;
    for (uint32_t i = 0; i < config->metadata.count; i++) {
        const struct rb_doc_pair *pair = &config->metadata.items[i];
        if (rb_slice_starts(pair->key, PREFIX) &&
            !accept(pair, read_consumer_pair(stream, config, pair, &settings),
                    RB_JS_E_CONSUMER_CREATE, error)) {
            return false;
        }
    }
    return true;
}

/* ---- requests ---- */

/* Returns why `typed` is wrong; NULL: it is not. Then `stored` has its stored form, or stays empty if `typed` has that. */
typedef const char *respeller(struct rb_slice typed, char stored[STORED_TEXT_MAX]);

/* Returns the number in front of the unit. */
static int64_t spell_size(int64_t size, char stored[STORED_TEXT_MAX])
{
    static const char *const units[] = { "", "KB", "MB", "GB", "TB", "PB", "EB" };
    size_t unit = 0;
    for (; size > 0 && size % 1024 == 0; size /= 1024) {
        unit++;
    }
    (void)snprintf(stored, STORED_TEXT_MAX, "%" PRId64 "%s", size, units[unit]);
    return size;
}

static const char *respell_size(struct rb_slice typed, char stored[STORED_TEXT_MAX])
{
    int64_t size = 0;
    if (rb_parse_size(typed, &size)) {
        return NULL;
    }
    const char *const why = rb_typed_size(typed, &size);
    size = spell_size(size, stored);
    return why != NULL              ? why
           : size < 0               ? "is negative"
           : size > STORED_SIZE_MAX ? "is too large"
                                    : NULL;
}

static const char *respell_age(struct rb_slice typed, char stored[STORED_TEXT_MAX])
{
    int64_t ns = 0;
    if (!rb_duration_parse(typed, &ns)) {
        const char *const why = rb_typed_duration(typed, &ns);
        if (why != NULL) {
            return why;
        }
        (void)rb_duration_text(ns, stored);
    }
    return ns < 0 ? "is negative" : ns == 0 ? "is zero" : NULL;
}

static const char *respell_rate(struct rb_slice typed, char stored[STORED_TEXT_MAX])
{
    int64_t rate = 0;
    const char *const why = rb_typed_rate(typed, &rate);
    (void)snprintf(stored, STORED_TEXT_MAX, "%" PRId64, rate);
    return why != NULL || (rate > 0 && rate <= RATE_MAX) ? why : "is outside of that range";
}

static const char *respell_count(struct rb_slice typed, char stored[STORED_TEXT_MAX])
{
    uint64_t count = 0;
    const bool is_number = rb_slice_decimal(rb_typed_bare(typed), 18, &count);
    (void)snprintf(stored, STORED_TEXT_MAX, "%" PRIu64, count);
    return !is_number                             ? "is no whole number"
           : count == 0 || count > LAST_COUNT_MAX ? "is outside of that range"
                                                  : nullptr;
}

static const char *respell_truth(struct rb_slice typed, char stored[STORED_TEXT_MAX])
{
    const bool truth = rb_slice_equal_fold(rb_typed_bare(typed), RB_S("true"));
    (void)snprintf(stored, STORED_TEXT_MAX, "%s", truth ? "true" : "false");
    return rb_slice_equal_fold(rb_typed_bare(typed), rb_slice_text(stored)) ? NULL : "is neither";
}

static const struct own_key {
    const char *name;
    respeller *respell; /* NULL: the value has one spelling */
    const char *rule;
} own_keys[] = {
    { RB_JS_LOCAL_BYTES, respell_size, A_SIZE },
    { RB_JS_LOCAL_AGE, respell_age, AN_AGE },
    { RB_JS_BACKUP, respell_truth, A_TRUTH },
    { RB_JS_READ_AFTER_WRITE, respell_truth, A_TRUTH },
    { RB_JS_MAX_DELIVER_RATE, respell_rate, A_RATE },
    { RB_JS_STICKY, respell_truth, A_TRUTH },
    { RB_JS_LAST, respell_count, A_COUNT },
    { RB_JS_ORDER_BY, NULL, NULL },
    { RB_JS_DEAD_LETTER_STREAM, NULL, NULL },
};

/* Counts only ASCII letters and digits, so it passes over blanks and separators, also those beyond ASCII. */
static bool has_same_letters(struct rb_slice key, const char *name)
{
    for (size_t i = 0; i < key.len; i++) {
        const uint8_t byte = rb_byte_fold(key.ptr[i]);
        if (rb_is_digit(byte) || (byte >= 'a' && byte <= 'z')) {
            name += *name == '.' || *name == '_';
            if (byte != (uint8_t)*name++) {
                return false;
            }
        }
    }
    return *name == '\0';
}

static bool respell_pair(const struct own_key *own, struct rb_doc_pair *pair,
                         struct rb_arena *arena, uint16_t code, struct rb_js_error *error)
{
    char stored[STORED_TEXT_MAX] = "", words[256];
    if (!is_key(pair, own->name)) {
        (void)snprintf(words, sizeof(words), " is misspelt; write \"%s\"", own->name);
        return accept(pair, words, code, error);
    }
    if (rb_typed_bare(pair->value).len == 0) {
        pair->value.len = 0; /* it removes the key */
        return true;
    }
    const char *const why = own->respell == NULL ? NULL : own->respell(pair->value, stored);
    if (why != NULL) {
        uint8_t value[VALUE_SHOWN_MAX];
        const size_t len = rb_format_quoted(value, sizeof(value), pair->value);
        (void)snprintf(words, sizeof(words), "%s, but \"%.*s\" %s", own->rule, (int)len,
                       (const char *)value, why);
        return accept(pair, words, code, error);
    }
    if (stored[0] != '\0') {
        pair->value = rb_slice_text(rb_arena_copy(arena, rb_slice_text(stored)));
        return pair->value.len > 0 || rb_js_error_set(error, RB_JS_E_RESOURCES, NULL);
    }
    return true;
}

bool rb_js_metadata_respell(struct rb_doc_map *metadata, struct rb_arena *arena, uint16_t code,
                            struct rb_js_error *error)
{
    for (uint32_t i = 0; i < metadata->count; i++) {
        for (size_t k = 0; k < sizeof(own_keys) / sizeof(own_keys[0]); k++) {
            if (has_same_letters(metadata->items[i].key, own_keys[k].name) &&
                !respell_pair(&own_keys[k], &metadata->items[i], arena, code, error)) {
                return false;
            }
        }
    }
    return true;
}

/* ---- updates ---- */

static int order_pairs(const void *a, const void *b)
{
    return rb_slice_order(((const struct rb_doc_pair *)a)->key,
                          ((const struct rb_doc_pair *)b)->key);
}

/** The settings of a stored configuration that have an effect. A request could not have the others. */
struct kept_settings {
    struct rb_doc_pair pairs[_Countof(own_keys)];
    uint32_t count;
};

/* The stored configuration may go before the request, so the values are copied. */
static bool merge_settings(struct rb_doc_map *metadata, const struct kept_settings *kept,
                           struct rb_arena *arena)
{
    if (metadata->count + kept->count == 0) {
        return true;
    }
    struct rb_doc_pair *const items =
        rb_arena_take(arena, (metadata->count + kept->count) * sizeof(*items));
    uint32_t count = 0;
    bool copied = items != nullptr;
    for (uint32_t i = 0; copied && i < metadata->count; i++) {
        items[count] = metadata->items[i];
        count += items[count].value.len > 0 || !rb_slice_starts(items[count].key, PREFIX);
    }
    for (uint32_t i = 0; copied && i < kept->count; i++) {
        if (!names_key(metadata, kept->pairs[i].key)) {
            items[count] =
                (struct rb_doc_pair){ rb_slice_text(rb_arena_copy(arena, kept->pairs[i].key)),
                                      rb_slice_text(rb_arena_copy(arena, kept->pairs[i].value)) };
            copied = items[count].key.len > 0 && items[count].value.len > 0;
            count++;
        }
    }
    if (copied) {
        qsort(items, count, sizeof(*items), order_pairs);
        *metadata = (struct rb_doc_map){ .items = items, .count = count, .present = true };
    }
    return copied;
}

bool rb_js_stream_metadata_merge(struct rb_doc_map *metadata,
                                 const struct rb_js_stream_config *stored, struct rb_arena *arena)
{
    struct kept_settings kept = {};
    struct stream_settings settings;
    for (uint32_t i = 0;
         stored != nullptr && i < stored->metadata.count && kept.count < _Countof(kept.pairs);
         i++) {
        kept.pairs[kept.count] = stored->metadata.items[i];
        kept.count += read_stream_pair(stored, &kept.pairs[kept.count], &settings) == nullptr;
    }
    return merge_settings(metadata, &kept, arena);
}

bool rb_js_consumer_metadata_merge(struct rb_doc_map *metadata, struct rb_slice stream,
                                   const struct rb_js_consumer_config *stored,
                                   struct rb_arena *arena)
{
    struct kept_settings kept = {};
    struct rb_js_consumer_settings settings;
    for (uint32_t i = 0;
         stored != nullptr && i < stored->metadata.count && kept.count < _Countof(kept.pairs);
         i++) {
        kept.pairs[kept.count] = stored->metadata.items[i];
        kept.count +=
            read_consumer_pair(stream, stored, &kept.pairs[kept.count], &settings) == nullptr;
    }
    return merge_settings(metadata, &kept, arena);
}

bool rb_js_metadata_mark_recovering(struct rb_doc_map *metadata, struct rb_arena *arena)
{
    const struct kept_settings mark = { { { RB_S(RB_JS_RECOVERING_KEY), RB_S("true") } }, 1 };
    return merge_settings(metadata, &mark, arena);
}

bool rb_js_metadata_is_recovering(const struct rb_doc_map *metadata)
{
    return names_key(metadata, RB_S(RB_JS_RECOVERING_KEY));
}

/* ---- the account's defaults ---- */

struct bucket_defaults {
    struct kept_settings settings;
    char bytes[STORED_TEXT_MAX], age[STORED_TEXT_MAX];
};

/* MQTT's sessions must not wait for the bucket. */
static void find_defaults(const struct rb_js_account *account,
                          const struct rb_js_stream_config *config,
                          struct bucket_defaults *ret_defaults)
{
    const struct rb_policy_bucket *const policy = &account->limits.bucket;
    const bool uses_bucket =
        config->storage == RB_JS_FILE && account->js->settings->bucket != nullptr;
    const bool may_offload = uses_bucket && config->retention == RB_JS_LIMITS &&
                             !rb_slice_starts(config->name, RB_S("$MQTT_"));
    (void)spell_size(policy->local_bytes, ret_defaults->bytes);
    (void)rb_duration_text((int64_t)policy->local_age_ns, ret_defaults->age);
    const struct {
        bool applies;
        const char *key, *value;
    } all[] = {
        { uses_bucket && policy->backup, RB_JS_BACKUP, "true" },
        { may_offload && policy->has_local_bytes, RB_JS_LOCAL_BYTES, ret_defaults->bytes },
        { may_offload && policy->local_age_ns != 0, RB_JS_LOCAL_AGE, ret_defaults->age },
    };
    struct kept_settings *const lacking = &ret_defaults->settings;
    lacking->count = 0;
    for (size_t i = 0; i < _Countof(all); i++) {
        const struct rb_doc_pair pair = { rb_slice_text(all[i].key), rb_slice_text(all[i].value) };
        const bool is_there =
            i == 0 ? rb_js_local_limits(config).backup : names_key(&config->metadata, pair.key);
        if (all[i].applies && !is_there) {
            lacking->pairs[lacking->count++] = pair;
        }
    }
}

bool rb_js_defaults_are_lacking(const struct rb_js_account *account,
                                const struct rb_js_stream_config *config)
{
    struct bucket_defaults defaults;
    find_defaults(account, config, &defaults);
    return defaults.settings.count > 0;
}

bool rb_js_defaults_add(const struct rb_js_account *account, struct rb_js_stream_config *config,
                        struct rb_arena *arena)
{
    struct bucket_defaults defaults;
    find_defaults(account, config, &defaults);
    if (defaults.settings.count == 0) {
        return true;
    }
    if (!merge_settings(&config->metadata, &defaults.settings, arena)) {
        return false;
    }
    for (uint32_t i = 0; i < config->metadata.count && account->limits.bucket.backup; i++) {
        if (is_key(&config->metadata.items[i], RB_JS_BACKUP)) {
            config->metadata.items[i].value = RB_S("true");
        }
    }
    return true;
}

bool rb_js_defaults_check(const struct rb_js_account *account,
                          const struct rb_js_stream_config *config, struct rb_js_error *error)
{
    for (uint32_t i = 0; i < config->metadata.count && account->limits.bucket.backup; i++) {
        const struct rb_doc_pair *const pair = &config->metadata.items[i];
        if (is_key(pair, RB_JS_BACKUP) && !is_for_bucket(pair) && config->storage == RB_JS_FILE) {
            return accept(pair, " cannot be turned off, since the account has backup: true",
                          RB_JS_E_STREAM_CONFIG, error);
        }
    }
    return true;
}

/* ---- the log ---- */

void rb_js_metadata_log_removals(const struct rb_js_stream *stream, struct rb_slice consumer,
                                 const struct rb_doc_map *before, const struct rb_doc_map *after)
{
    for (size_t i = 0; i < _Countof(own_keys) && rb_js_stream_leads(stream); i++) {
        const struct rb_slice key = rb_slice_text(own_keys[i].name);
        if (names_key(before, key) && !names_key(after, key)) {
            rb_log_inf(stream->account->js->text_log,
                       RB_JS_STREAM_TEXT ": an update has removed the setting %s%s%.*s",
                       RB_JS_STREAM_ARGS(stream), own_keys[i].name,
                       consumer.len > 0 ? " of its consumer " : "", RB_S_ARG(consumer));
        }
    }
}
