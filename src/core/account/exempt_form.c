/* exempt_form.c - see exempt_form.h. An ack and an answer to flow control have a short and a long form:
 *
 *   $JS.ACK.[domain.hash.]stream.consumer.deliveries.seq.consumer_seq.time.pending
 *   $JS.FC.[domain.hash.]stream.consumer.random
 *   $JS.[domain.]API.CONSUMER.MSG.NEXT.stream.consumer
 */
#include "core/account/exempt_form.h"

#include "base/ascii.h"
#include "base/duration.h"
#include "proto/reserved.h"
#include "proto/subject.h"

#define ACK_NUMBERS 5
#define NUMBER_DIGITS_MAX 20
#define FLOW_RANDOM_BYTES 4
#define QUOTED_NAME_BYTES_MAX 24 /* a pin's id has 22 bytes, and a priority group at most 16 */

static struct rb_slice skip(struct rb_slice text, size_t len)
{
    return rb_slice_of(text.ptr + len, text.len - len);
}

/* Subjects */

enum rb_exempt_kind rb_exempt_kind_of(struct rb_slice pattern)
{
    if (rb_slice_starts(pattern, RB_S("$JS.ACK."))) {
        /* Two servers would keep each other's markers alive through a nats-server. */
        return rb_slice_starts(pattern, RB_S(RB_MARKER_PREFIX)) ? RB_EXEMPT_NONE : RB_EXEMPT_ACK;
    }
    if (rb_slice_starts(pattern, RB_S("$JS.FC."))) {
        return RB_EXEMPT_FLOW;
    }
    if (!rb_reserved_js_api(pattern)) {
        return RB_EXEMPT_NONE;
    }
    const bool has_domain = !rb_slice_starts(pattern, RB_S("$JS.API."));
    const struct rb_slice pulls = has_domain ? RB_S("$JS.*.API.CONSUMER.MSG.NEXT.*.*")
                                             : RB_S("$JS.API.CONSUMER.MSG.NEXT.*.*");
    return rb_subject_overlap(pattern, pulls) ? RB_EXEMPT_PULL : RB_EXEMPT_NONE;
}

/* Returns where the stream's name is in a subject of `count` tokens, from 1; 0: nowhere. */
static uint32_t stream_position(enum rb_exempt_kind kind, uint32_t count)
{
    if (kind == RB_EXEMPT_ACK) {
        return count == 9 ? 3 : count >= 11 ? 5 : 0;
    }
    if (kind == RB_EXEMPT_FLOW) {
        return count == 5 ? 3 : count >= 7 ? 5 : 0;
    }
    return kind == RB_EXEMPT_PULL ? count - 1 : 0;
}

/* Returns the part "stream.consumer" of the subject; empty: there is none. */
static struct rb_slice consumer_part(enum rb_exempt_kind kind, struct rb_slice subject)
{
    const uint32_t position = stream_position(kind, rb_subject_token_count(subject));
    if (position == 0) {
        return RB_S("");
    }
    const struct rb_slice stream = rb_subject_token(subject, position),
                          consumer = rb_subject_token(subject, position + 1);
    return rb_slice_of(stream.ptr, stream.len + 1 + consumer.len);
}

uint64_t rb_exempt_consumer_of(struct rb_slice subject)
{
    const struct rb_slice part = consumer_part(rb_exempt_kind_of(subject), subject);
    return part.len == 0 ? 0 : rb_slice_hash(part);
}

static bool is_number(struct rb_slice text)
{
    return text.len > 0 && text.len <= NUMBER_DIGITS_MAX &&
           rb_slice_trim(text, rb_is_digit).len == 0;
}

static bool are_ack_numbers(struct rb_slice text)
{
    uint32_t count = 0;
    for (struct rb_slice token; rb_slice_next_part(&text, '.', &token); count++) {
        if (!is_number(token)) {
            return false;
        }
    }
    return count == ACK_NUMBERS;
}

static bool has_minimal_subjects(enum rb_exempt_kind kind, const struct rb_published *msg)
{
    const struct rb_slice consumer = consumer_part(kind, msg->subject);
    if (consumer.len == 0) {
        return false;
    }
    const size_t head_len = (size_t)(consumer.ptr - msg->subject.ptr);
    const struct rb_slice tail = skip(msg->subject, head_len + consumer.len); /* with its dot */
    const struct rb_slice words = kind == RB_EXEMPT_ACK    ? RB_S("$JS.ACK.")
                                  : kind == RB_EXEMPT_FLOW ? RB_S("$JS.FC.")
                                                           : RB_S("$JS.API.CONSUMER.MSG.NEXT.");
    return head_len + msg->reply.len <= words.len + RB_EXEMPT_NAMES_BYTES_MAX &&
           (kind == RB_EXEMPT_ACK ? are_ack_numbers(skip(tail, 1))
                                  : tail.len <= 1 + FLOW_RANDOM_BYTES);
}

/* Bodies */

static struct rb_slice body_of(const struct rb_published *msg)
{
    return skip(msg->payload, msg->header_len);
}

/* Returns the verb with which an ack's body begins; empty: there is none. */
static struct rb_slice verb_of(struct rb_slice body)
{
    static const char *const verbs[] = { "+ACK", "+OK", "+WPI", "-NAK", "+TERM", "+NXT" };
    for (size_t i = 0; i < sizeof(verbs) / sizeof(verbs[0]); i++) {
        if (rb_slice_starts(body, rb_slice_text(verbs[i]))) {
            return rb_slice_text(verbs[i]);
        }
    }
    return RB_S("");
}

bool rb_exempt_has_form(const struct rb_published *msg)
{
    const enum rb_exempt_kind kind = rb_exempt_kind_of(msg->subject);
    const struct rb_slice body = body_of(msg);
    if (body.len == 0) {
        return kind != RB_EXEMPT_NONE;
    }
    return kind == RB_EXEMPT_ACK
               ? verb_of(body).len > 0
               : kind == RB_EXEMPT_PULL && (body.ptr[0] == '{' || rb_is_digit(body.ptr[0]));
}

static bool is_plain_space(int c)
{
    return c == ' ';
}

static bool is_minimal_value(struct rb_slice value, bool is_name)
{
    static const char *const literals[] = { "true", "false", "null" };
    return is_number(value) ||
           rb_texts_have(literals, sizeof(literals) / sizeof(literals[0]), value) ||
           (is_name && value.len <= QUOTED_NAME_BYTES_MAX);
}

/* Returns the bit of a member of a pull, or of a NAK's delay; 0: it is unknown, or its value is not minimal. */
static uint32_t member_bit(struct rb_slice member)
{
    static const struct {
        const char *key;
        bool is_name;
    } fields[] = { { "\"batch\"", false },
                   { "\"expires\"", false },
                   { "\"max_bytes\"", false },
                   { "\"no_wait\"", false },
                   { "\"idle_heartbeat\"", false },
                   { "\"min_pending\"", false },
                   { "\"min_ack_pending\"", false },
                   { "\"priority\"", false },
                   { "\"delay\"", false },
                   { "\"group\"", true },
                   { "\"id\"", true } };
    struct rb_slice key;
    if (!rb_slice_next_part(&member, ':', &key) || member.ptr == NULL) {
        return 0;
    }
    key = rb_slice_trim(key, is_plain_space);
    for (uint32_t i = 0; i < sizeof(fields) / sizeof(fields[0]); i++) {
        if (rb_slice_equal(key, rb_slice_text(fields[i].key))) {
            return is_minimal_value(rb_slice_trim(member, is_plain_space), fields[i].is_name)
                       ? 1u << i
                       : 0;
        }
    }
    return 0;
}

/* Nothing, a number, or an object. A JSON reader would skip much that a subscriber still gets. */
static bool are_minimal_options(struct rb_slice text)
{
    if (text.len == 0 || is_number(text) || rb_slice_equal(text, RB_S("{}"))) {
        return true;
    }
    if (text.ptr[0] != '{' || !rb_slice_ends(text, RB_S("}"))) {
        return false;
    }
    struct rb_slice members = rb_slice_of(text.ptr + 1, text.len - 2);
    uint32_t seen = 0;
    for (struct rb_slice member; rb_slice_next_part(&members, ',', &member);) {
        const uint32_t bit = member_bit(member);
        if (bit == 0 || (seen & bit) != 0) {
            return false;
        }
        seen |= bit;
    }
    return true;
}

static bool is_minimal_ack(struct rb_slice body)
{
    const struct rb_slice verb = verb_of(body);
    const struct rb_slice rest = rb_slice_trim(skip(body, verb.len), is_plain_space);
    int64_t delay_ns;
    if (rb_slice_equal(verb, RB_S("-NAK")) && rest.len <= NUMBER_DIGITS_MAX &&
        rb_duration_parse(rest, &delay_ns)) {
        return true;
    }
    return rb_slice_equal(verb, RB_S("-NAK")) || rb_slice_equal(verb, RB_S("+NXT"))
               ? are_minimal_options(rest)
               : body.len == verb.len;
}

bool rb_exempt_is_minimal(const struct rb_published *msg)
{
    const enum rb_exempt_kind kind = rb_exempt_kind_of(msg->subject);
    const struct rb_slice headers = rb_slice_of(msg->payload.ptr, msg->header_len);
    const struct rb_slice body = body_of(msg);
    if ((headers.len > 0 && !rb_slice_equal(headers, RB_S("NATS/1.0\r\n\r\n"))) ||
        !has_minimal_subjects(kind, msg)) {
        return false;
    }
    return kind == RB_EXEMPT_ACK    ? is_minimal_ack(body)
           : kind == RB_EXEMPT_PULL ? are_minimal_options(body)
                                    : body.len == 0;
}
