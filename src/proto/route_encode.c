/* route_encode.c - the lines that go to another server with each message and each change of interest. */
#include "proto/route.h"

#include "proto/line.h"

static inline uint8_t *put_word(uint8_t *out, struct rb_slice word)
{
    out = rb_line_put(out, word);
    *out = ' ';
    return out + 1;
}

static inline uint8_t *put_names(uint8_t *out, struct rb_slice account, struct rb_slice subject)
{
    if (account.len != 0) {
        out = put_word(out, account);
    }
    return put_word(out, subject);
}

/* The rest of a line of interest, from `at` on. Returns the length of the whole. */
static inline size_t end_interest(const uint8_t *out, uint8_t *at, struct rb_slice queue,
                                  uint32_t weight)
{
    if (queue.len != 0) {
        at = put_word(at, queue);
        if (weight != 0) {
            at = rb_line_put_u32(at, weight) + 1;
        }
    }
    memcpy(at - 1, "\r\n", 2); /* in place of the last blank */
    return (size_t)(at + 1 - out);
}

size_t rb_route_put_interest(uint8_t *out, struct rb_slice account, struct rb_slice subject,
                             struct rb_slice queue, uint32_t weight)
{
    memcpy(out, weight != 0 ? "RS+ " : "RS- ", 4);
    return end_interest(out, put_names(out + 4, account, subject), queue, weight);
}

size_t rb_route_put_leaf_interest(uint8_t *out, struct rb_slice origin, struct rb_slice account,
                                  struct rb_slice subject, struct rb_slice queue, uint32_t weight)
{
    memcpy(out, weight != 0 ? "LS+ " : "LS- ", 4);
    uint8_t *at = origin.len == 0 ? out + 4 : put_word(out + 4, origin);
    return end_interest(out, put_names(at, account, subject), queue, weight);
}

static inline uint8_t *put_receivers(uint8_t *at, struct rb_slice reply,
                                     const struct rb_slice *queues, uint32_t queue_count)
{
    if (queue_count != 0) {
        at = put_word(at, reply.len != 0 ? RB_S("+") : RB_S("|"));
    }
    if (reply.len != 0) {
        at = put_word(at, reply);
    }
    for (uint32_t i = 0; i < queue_count; i++) {
        at = put_word(at, queues[i]);
    }
    return at;
}

static inline uint8_t *put_sizes(uint8_t *at, bool with_header, uint32_t header_len,
                                 uint32_t total_len)
{
    if (with_header) {
        at = rb_line_put_u32(at, header_len);
        *at++ = ' ';
    }
    at = rb_line_put_u32(at, total_len);
    memcpy(at, "\r\n", 2);
    return at + 2;
}

size_t rb_route_put_msg(uint8_t *out, struct rb_slice account, struct rb_slice subject,
                        struct rb_slice reply, const struct rb_slice *queues, uint32_t queue_count,
                        uint32_t header_len, uint32_t total_len)
{
    memcpy(out, header_len != 0 ? "HMSG " : "RMSG ", 5);
    uint8_t *at = put_receivers(put_names(out + 5, account, subject), reply, queues, queue_count);
    return (size_t)(put_sizes(at, header_len != 0, header_len, total_len) - out);
}

size_t rb_route_put_leaf_msg(uint8_t *out, struct rb_slice origin, struct rb_slice account,
                             struct rb_slice subject, struct rb_slice reply,
                             const struct rb_slice *queues, uint32_t queue_count,
                             uint32_t header_len, uint32_t total_len)
{
    uint8_t *at = put_names(put_word(put_word(out, RB_S("LMSG")), origin), account, subject);
    at = put_receivers(at, reply, queues, queue_count);
    return (size_t)(put_sizes(at, true, header_len, total_len) - out);
}

static size_t put_number_line(uint8_t *out, struct rb_slice verb, uint32_t number)
{
    return (size_t)(rb_line_put(rb_line_put_u32(put_word(out, verb), number), RB_S("\r\n")) - out);
}

size_t rb_route_put_from(uint8_t out[RB_ROUTE_FEEDER_LINE_MAX], uint32_t feeder)
{
    return put_number_line(out, RB_S("FROM"), feeder);
}

size_t rb_route_put_mark(uint8_t out[RB_ROUTE_FEEDER_LINE_MAX], uint32_t mark)
{
    return put_number_line(out, RB_S("MARK"), mark);
}

size_t rb_route_put_hold(uint8_t out[RB_ROUTE_FEEDER_LINE_MAX], uint32_t feeder, enum rb_hold hold)
{
    uint8_t *const at = rb_line_put_u32(put_word(out, RB_S("HOLD")), feeder);
    *at = ' ';
    return (size_t)(rb_line_put(rb_line_put_u32(at + 1, hold), RB_S("\r\n")) - out);
}
