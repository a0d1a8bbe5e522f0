/* metadata.c - reads and checks the settings in metadata (metadata.h). */
#include "js/stream/metadata.h"

#include "js/stream/rules.h"
#include "js/stream/stream.h"

#define PREFIX RB_S("ringbus.")
#define KEY_SHOWN_MAX 128
#define TOKEN_MAX 32
#define RATE_MAX 1000000000u /* a delivery costs at least a nanosecond */

static bool is_key(const struct rb_doc_pair *pair, const char *key)
{
    return rb_slice_equal(pair->key, rb_slice_text(key));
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

/* Sets *ret_on if the pair turns read after write on. Returns why it is wrong; NULL: it is not. */
static const char *read_stream_pair(const struct rb_js_stream_config *config,
                                    const struct rb_doc_pair *pair, bool *ret_on)
{
    if (!is_key(pair, RB_JS_READ_AFTER_WRITE)) {
        return " is no setting of a stream, which has " RB_JS_READ_AFTER_WRITE;
    }
    if (!rb_slice_equal(pair->value, RB_S("true"))) {
        return rb_slice_equal(pair->value, RB_S("false")) ? NULL : " must be true or false";
    }
    if (config->mirror != NULL) {
        return " does not work on a mirror, which is behind its origin";
    }
    if (!config->allow_direct) {
        return " needs allow_direct";
    }
    *ret_on = true;
    return NULL;
}

bool rb_js_reads_after_write(const struct rb_js_stream_config *config)
{
    bool on = false;
    for (uint32_t i = 0; i < config->metadata.count; i++) {
        (void)read_stream_pair(config, &config->metadata.items[i], &on);
    }
    return on;
}

bool rb_js_stream_metadata_check(const struct rb_js_stream_config *config,
                                 struct rb_js_error *error)
{
    bool on;
    for (uint32_t i = 0; i < config->metadata.count; i++) {
        const struct rb_doc_pair *pair = &config->metadata.items[i];
        if (rb_slice_starts(pair->key, PREFIX) &&
            !accept(pair, read_stream_pair(config, pair, &on), RB_JS_E_STREAM_CONFIG, error)) {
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

/* Adds the pair to `settings`. Returns why it is wrong; NULL: it is not. */
static const char *read_consumer_pair(struct rb_slice stream,
                                      const struct rb_js_consumer_config *config,
                                      const struct rb_doc_pair *pair,
                                      struct rb_js_consumer_settings *settings)
{
    if (is_key(pair, RB_JS_MAX_DELIVER_RATE)) {
        uint64_t rate;
        if (!rb_slice_decimal(pair->value, 10, &rate) || rate == 0 || rate > RATE_MAX) {
            return " must be a whole number of deliveries a second, from 1 to 1000000000";
        }
        settings->max_deliver_rate = (uint32_t)rate;
        return NULL;
    }
    if (!is_key(pair, RB_JS_ORDER_BY) && !is_key(pair, RB_JS_DEAD_LETTER_STREAM)) {
        return " is no setting of a consumer, which has " RB_JS_ORDER_BY
               ", " RB_JS_DEAD_LETTER_STREAM " and " RB_JS_MAX_DELIVER_RATE;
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
