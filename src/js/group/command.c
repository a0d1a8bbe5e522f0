/* command.c - commands as bytes. All types share one layout of slots; map_slots() says which member has which.
 *
 *   offset, bytes
 *   0   1  flags                     8   8  time_ns
 *   1   1  1: as_memory             16   8  seq
 *   2   1  bytes of `name`          24   8  value
 *   3   1  1: an exempt PUBLISH     32   4  bytes of `text`
 *   4   4  header bytes of `text`   36      name, subject, text
 *
 * `subject` has the bytes between name and text.
 */
#include "js/group/command.h"

#include <string.h>

#include "base/number.h"
#include "ringbus/check.h"

#define SENDER_BYTES 8u /* of a letter's name; its stamp may follow */
#define STAMPED_BYTES 16u
#define TIMES_BYTES 16u

struct slots {
    uint8_t flags;
    uint32_t header_len;
    uint64_t time_ns, seq, value;
    struct rb_slice name, subject, text;
};

/* Each copies from the member to its slot in `s` if `encodes`, and otherwise back. So both directions agree. */
#define SLOT(slot, member) (encodes ? (void)(s->slot = (member)) : (void)((member) = s->slot))
#define FLAG(bit, member)                                                                          \
    (encodes ? (void)(s->flags |= (member) ? (bit) : 0)                                            \
             : (void)((member) = (s->flags & (bit)) != 0))
#define HALVES(slot, high, low)                                                                    \
    (encodes ? (void)(s->slot = (uint64_t)(high) << 32 | (low))                                    \
             : (void)((high) = (uint32_t)(s->slot >> 32), (low) = (uint32_t)s->slot))

static inline void map_message(struct rb_command_publish *message, struct slots *s, bool encodes)
{
    SLOT(flags, message->flags);
    SLOT(time_ns, message->time_ns);
    SLOT(subject, message->subject);
    SLOT(text, message->payload);
    SLOT(header_len, message->header_len);
}

static inline void map_publish(struct rb_command_publish *message, struct slots *s, bool encodes)
{
    map_message(message, s, encodes);
    if ((s->flags & RB_PUBLISH_KEEP_SEQ) != 0) {
        SLOT(seq, message->seq);
    } else {
        HALVES(seq, message->total_bytes_max, message->chained);
    }
    SLOT(value, message->expected_seq); /* or another member of its union */
    SLOT(name, message->origin);
}

static void map_consumer(struct rb_command_consumer *c, struct slots *s, bool encodes)
{
    FLAG(1, c->many_filters);
    FLAG(2, c->shares);
    SLOT(time_ns, c->created_ns);
    SLOT(seq, c->consumers_max);
    SLOT(value, c->action);
    SLOT(name, c->name);
    SLOT(subject, c->state);
    SLOT(text, c->json);
}

static void map_to_consumer(uint8_t type, struct rb_command_to_consumer *c, struct slots *s,
                            bool encodes)
{
    SLOT(name, c->name);
    HALVES(value, c->id, c->epoch);
    SLOT(time_ns, *(type == RB_COMMAND_PAUSE ? &c->pause_until_ns : &c->time_ns));
    if (type == RB_COMMAND_DELIVERED || type == RB_COMMAND_DELIVERED_BY_KEY ||
        type == RB_COMMAND_ACKED) {
        SLOT(text, c->progress);
    } else if (type == RB_COMMAND_RESET) {
        SLOT(seq, c->reset_seq);
    } else if (type == RB_COMMAND_DEAD) {
        FLAG(1, c->dead.terminated);
        SLOT(seq, c->dead.seq);
        SLOT(text, c->dead.reason);
    }
}

/* Inlined, so that each caller has the code of one direction. */
static inline __attribute__((always_inline)) void map_slots(struct rb_command *c, struct slots *s,
                                                            bool encodes)
{
    switch ((enum rb_command_type)c->type) {
    case RB_COMMAND_PUBLISH:
        map_publish(&c->publish, s, encodes);
        break;
    case RB_COMMAND_LETTER:
    case RB_COMMAND_SEQUENCED: /* the callers map sender and stamp */
        map_message(&c->letter.message, s, encodes);
        SLOT(seq, c->letter.number);
        SLOT(value, c->letter.previous);
        break;
    case RB_COMMAND_BATCH:
        SLOT(time_ns, c->batch.time_ns);
        SLOT(text, c->batch.messages);
        break;
    case RB_COMMAND_BATCH_PART:
        SLOT(time_ns, c->batch_part.time_ns);
        SLOT(seq, c->batch_part.parts_before);
        SLOT(value, c->batch_part.last);
        SLOT(text, c->batch_part.bytes);
        break;
    case RB_COMMAND_DELETE:
        FLAG(1, c->deletion.erase);
        SLOT(time_ns, c->deletion.time_ns);
        SLOT(seq, c->deletion.seq);
        SLOT(value, c->deletion.previous_seq);
        SLOT(subject, c->deletion.previous_sources);
        SLOT(text, c->deletion.previous_total);
        break;
    case RB_COMMAND_PURGE:
        SLOT(time_ns, c->purge.time_ns);
        SLOT(seq, c->purge.below_seq);
        SLOT(value, c->purge.keep_count);
        SLOT(text, c->purge.filter);
        break;
    case RB_COMMAND_CONFIG:
        FLAG(1, c->config.limits_as_discard);
        FLAG(2, c->config.starts_ttl);
        SLOT(time_ns, c->config.time_ns);
        SLOT(text, c->config.json);
        break;
    case RB_COMMAND_EXPIRE:
        FLAG(1, c->expire.forgets_ids);
        SLOT(time_ns, c->expire.time_ns);
        SLOT(value, c->expire.count_max);
        break;
    case RB_COMMAND_SKIP:
        SLOT(time_ns, c->skip.time_ns);
        SLOT(seq, c->skip.seq);
        break;
    case RB_COMMAND_EPOCH:
        SLOT(value, c->epoch.id);
        break;
    case RB_COMMAND_VERSION:
        SLOT(value, c->version.version);
        break;
    case RB_COMMAND_OBJECTS: /* the callers map the count of erasures */
        SLOT(flags, c->objects.verb);
        SLOT(time_ns, c->objects.time_ns);
        SLOT(seq, c->objects.first_seq);
        SLOT(value, c->objects.last_seq);
        SLOT(text, c->objects.entries);
        break;
    case RB_COMMAND_RECALL:
        SLOT(seq, c->recall.after_seq);
        SLOT(value, c->recall.through_seq);
        SLOT(text, c->recall.records);
        break;
    case RB_COMMAND_CONSUMER:
        map_consumer(&c->consumer, s, encodes);
        break;
    case RB_COMMAND_CONSUMER_DELETE:
    case RB_COMMAND_DELIVERED:
    case RB_COMMAND_DELIVERED_BY_KEY:
    case RB_COMMAND_ACKED:
    case RB_COMMAND_PAUSE:
    case RB_COMMAND_RESET:
    case RB_COMMAND_DEAD:
        map_to_consumer(c->type, &c->to_consumer, s, encodes);
        break;
    }
}

#undef SLOT
#undef FLAG
#undef HALVES

static bool has_sender(uint8_t type)
{
    return type == RB_COMMAND_LETTER || type == RB_COMMAND_SEQUENCED;
}

/* ---- origins: a mirror's identity or a source's times; then perhaps a zero byte and the epochs ---- */

void rb_publish_set_origin(struct rb_command_publish *message,
                           const struct rb_command_origin *origin, uint8_t out[UINT8_MAX])
{
    struct rb_writer name = rb_writer_over(out, UINT8_MAX);
    if ((message->flags & RB_PUBLISH_KEEP_SEQ) != 0) {
        rb_write_slice(&name, origin->identity);
    } else {
        rb_write_u64(&name, origin->position_ns);
        rb_write_u64(&name, origin->message_ns);
    }
    if (origin->has_epochs) {
        rb_write_u8(&name, 0);
        rb_write_slice(&name, origin->epochs);
    }
    rb_assert(name.ok);
    message->origin = rb_slice_of(out, rb_writer_len(&name));
}

struct rb_command_origin rb_publish_origin(const struct rb_command_publish *message)
{
    const struct rb_slice name = message->origin;
    struct rb_command_origin origin = { .has_epochs = name.len == 0 };
    size_t at = TIMES_BYTES;
    if ((message->flags & RB_PUBLISH_KEEP_SEQ) != 0) {
        at = name.len == 0 ? 0 : strnlen((const char *)name.ptr, name.len);
        origin.identity = rb_slice_of(name.ptr, at);
    } else if (name.len >= TIMES_BYTES) {
        origin.position_ns = rb_get_le64(name.ptr);
        origin.message_ns = rb_get_le64(name.ptr + 8);
    }
    if (name.len > at) {
        origin.has_epochs = true;
        origin.epochs = rb_slice_of(name.ptr + at + 1, name.len - at - 1);
    }
    return origin;
}

/* ---- encoding ---- */

/* The slots may borrow `name`. */
static struct slots slots_of(const struct rb_command *command, uint8_t name[STAMPED_BYTES])
{
    struct slots slots = { 0 };
    map_slots((struct rb_command *)command, &slots, true); /* this direction only reads it */
    if (has_sender(command->type)) {
        rb_put_le64(name, command->letter.sender);
        rb_put_le64(name + SENDER_BYTES, command->letter.stamp);
        slots.name = rb_slice_of(name, command->letter.stamp != 0 ? STAMPED_BYTES : SENDER_BYTES);
    } else if (command->type == RB_COMMAND_OBJECTS) {
        rb_put_le64(name, command->objects.erasure_count);
        slots.name = rb_slice_of(name, sizeof(uint64_t));
    }
    return slots;
}

size_t rb_command_bytes(const struct rb_command *command)
{
    uint8_t name[STAMPED_BYTES];
    const struct slots s = slots_of(command, name);
    return RB_COMMAND_HEAD_BYTES + s.name.len + s.subject.len + s.text.len;
}

/* Writes all but the bytes of the text, and returns where they belong. */
static uint8_t *write_head(const struct rb_command *command, uint8_t *out,
                           struct rb_slice *ret_text)
{
    uint8_t name[STAMPED_BYTES];
    const struct slots s = slots_of(command, name);
    rb_assert(s.name.len <= UINT8_MAX && s.text.len <= UINT32_MAX && s.header_len <= s.text.len);
    out[0] = s.flags;
    out[RB_COMMAND_AS_MEMORY_AT] = command->as_memory;
    out[2] = (uint8_t)s.name.len;
    out[3] = command->type == RB_COMMAND_PUBLISH && command->publish.exempt;
    rb_put_le32(out + 4, s.header_len);
    rb_put_le64(out + 8, s.time_ns);
    rb_put_le64(out + 16, s.seq);
    rb_put_le64(out + 24, s.value);
    rb_put_le32(out + 32, (uint32_t)s.text.len);
    struct rb_writer writer =
        rb_writer_over(out + RB_COMMAND_HEAD_BYTES, s.name.len + s.subject.len);
    rb_write_slice(&writer, s.name);
    rb_write_slice(&writer, s.subject);
    *ret_text = s.text;
    return writer.at;
}

uint8_t *rb_command_encode_head(const struct rb_command *command, uint8_t *out)
{
    struct rb_slice payload;
    rb_assert(command->type == RB_COMMAND_PUBLISH || command->type == RB_COMMAND_LETTER);
    return write_head(command, out, &payload);
}

void rb_command_encode(const struct rb_command *command, uint8_t *out)
{
    struct rb_slice text;
    uint8_t *const at = write_head(command, out, &text);
    if (text.len > 0) {
        memcpy(at, text.ptr, text.len);
    }
}

/* ---- decoding ---- */

enum rb_err rb_command_decode(uint8_t type, struct rb_slice body, struct rb_command *ret_command)
{
    if (type < RB_COMMAND_PUBLISH || type > RB_COMMAND_RECALL || body.len < RB_COMMAND_HEAD_BYTES) {
        return RB_ERR_CORRUPT;
    }
    const uint8_t *const head = body.ptr, *const rest = head + RB_COMMAND_HEAD_BYTES;
    const size_t left = body.len - RB_COMMAND_HEAD_BYTES, name_len = head[2];
    const uint32_t header_len = rb_get_le32(head + 4), text_len = rb_get_le32(head + 32);
    if (head[RB_COMMAND_AS_MEMORY_AT] > 1 || head[3] > (type == RB_COMMAND_PUBLISH) ||
        name_len > left || text_len > left - name_len || header_len > text_len ||
        (has_sender(type) && name_len != SENDER_BYTES && name_len != STAMPED_BYTES)) {
        return RB_ERR_CORRUPT;
    }
    struct slots slots = { .flags = head[0],
                           .header_len = header_len,
                           .time_ns = rb_get_le64(head + 8),
                           .seq = rb_get_le64(head + 16),
                           .value = rb_get_le64(head + 24),
                           .name = rb_slice_of(rest, name_len),
                           .subject = rb_slice_of(rest + name_len, left - name_len - text_len),
                           .text = rb_slice_of(rest + left - text_len, text_len) };
    if ((type == RB_COMMAND_VERSION && slots.value > RB_PROTOCOL_NEWEST) ||
        (type == RB_COMMAND_OBJECTS &&
         (name_len != sizeof(uint64_t) || slots.flags < RB_OBJECTS_PLAN ||
          slots.flags > RB_OBJECTS_FORGET)) ||
        (type == RB_COMMAND_EPOCH && (uint32_t)slots.value == 0)) {
        return RB_ERR_CORRUPT;
    }
    if (type == RB_COMMAND_SKIP && (uint32_t)slots.value != 0) {
        type = RB_COMMAND_EPOCH; /* as logs before version 5 have it */
    }
    *ret_command =
        (struct rb_command){ .type = type, .as_memory = head[RB_COMMAND_AS_MEMORY_AT] != 0 };
    map_slots(ret_command, &slots, false);
    if (head[3] != 0) {
        ret_command->publish.exempt = true;
    }
    if (has_sender(type)) {
        ret_command->letter.sender = rb_get_le64(rest);
        ret_command->letter.stamp =
            name_len == STAMPED_BYTES ? rb_get_le64(rest + SENDER_BYTES) : 0;
    } else if (type == RB_COMMAND_OBJECTS) {
        ret_command->objects.erasure_count = rb_get_le64(rest);
    }
    return RB_OK;
}
