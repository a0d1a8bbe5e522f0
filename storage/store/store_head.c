/* store_head.c - gets the *head* of a message, which is all but its body, without reading a large body.
 *
 * The checksum of a record covers the body, so the index has a *note* for each message with a large one:
 *
 *   | 28 bits                          | 4 bits |
 *   | size in the index less text      | 0      |  no headers, whole microseconds: the index knows all
 *   | of rb_store_head_checksum()      | n      |  the head has at most HEAD_UNIT << n bytes
 *
 * Without a note, or if the head does not match it, the whole record is read, which finds any damage.
 */
#include "storage/store/store_inside.h"

#define HEAD_UNIT 64u
#define CLASS_BITS 4u
#define CLASS_MASK ((1u << CLASS_BITS) - 1)

static uint32_t checksum_bits(const struct rb_message *message, uint32_t body_len)
{
    return (uint32_t)rb_store_head_checksum(message, body_len) & ~CLASS_MASK;
}

uint32_t rb_store_note(const struct rb_message *message, uint64_t counted_bytes)
{
    if (message->header_len == 0 && message->time_ns % 1000 == 0) {
        return (uint32_t)(counted_bytes - message->subject.len - message->payload.len)
               << CLASS_BITS;
    }
    const uint32_t bytes = rb_store_record_bytes(message->subject.len, message->header_len);
    uint32_t class = 1;
    while (HEAD_UNIT << class < bytes) {
        class++;
    }
    return class > CLASS_MASK
               ? 0
               : checksum_bits(message, (uint32_t)message->payload.len - message->header_len) |
                     class;
}

uint32_t rb_store_head_span(uint32_t note, uint32_t span)
{
    const uint32_t class = note & CLASS_MASK;
    return note == 0                   ? span
           : class == 0                ? 0
           : HEAD_UNIT << class < span ? HEAD_UNIT << class
                                       : span;
}

static enum rb_err from_index(struct rb_msgstore *store, const struct rb_index_message *entry,
                              uint32_t note, struct rb_message *ret_message,
                              struct rb_msgstore_head *ret_head)
{
    const struct rb_slice subject =
        rb_index_subject_of(store->index, entry->seq, ret_head->subject);
    const uint64_t other_bytes = subject.len + (note >> CLASS_BITS);
    if (subject.len == 0 || other_bytes > entry->bytes) {
        return RB_ERR_MISSING;
    }
    *ret_message = (struct rb_message){ .seq = entry->seq,
                                        .time_ns = entry->time_us * 1000,
                                        .subject = subject };
    ret_head->body_len = entry->bytes - (uint32_t)other_bytes;
    return RB_OK;
}

static enum rb_err from_segment(struct store_segment *segment, const struct rb_index_message *entry,
                                uint32_t note, struct rb_msgstore_wait *wait,
                                struct rb_message *ret_message, struct rb_msgstore_head *ret_head)
{
    const uint32_t number = rb_store_block_of(segment, entry->place);
    if (segment->blocks[number] != NULL || segment->packs) {
        return RB_ERR_MISSING;
    }
    const uint32_t span =
        rb_store_head_span(note, rb_store_span(segment, number, entry->place, entry->bytes));
    struct store_part *const part = rb_store_part_of(segment, number, entry->place, span);
    struct rb_slice bytes;
    const enum rb_err err =
        part == NULL ? RB_ERR_BUSY : rb_store_part_bytes(part, entry->place, &bytes);
    if (err == RB_ERR_BUSY) {
        if (wait != NULL && !wait->waiting) {
            rb_store_wait_in(segment->store,
                             rb_store_part_read(segment, number, entry->place, span), wait);
        }
        return RB_ERR_BUSY;
    }
    struct store_record record;
    uint32_t body_len;
    if (err != RB_OK || !rb_store_decode_head(bytes, &record, &body_len) || record.flags != 0 ||
        record.seq != entry->seq) {
        return RB_ERR_MISSING;
    }
    const struct rb_message message = rb_store_message_of(&record);
    if (checksum_bits(&message, body_len) != (note & ~CLASS_MASK)) {
        return RB_ERR_MISSING;
    }
    *ret_message = message;
    ret_head->body_len = body_len;
    return RB_OK;
}

enum rb_err rb_store_get_head(struct store_segment *segment, const struct rb_index_message *entry,
                              struct rb_msgstore_wait *wait, struct rb_message *ret_message,
                              struct rb_msgstore_head *ret_head)
{
    const uint32_t note = segment->missing ? 0 : rb_index_note(segment->store->index, entry->seq);
    return note == 0 ? RB_ERR_MISSING
           : (note & CLASS_MASK) == 0
               ? from_index(segment->store, entry, note, ret_message, ret_head)
               : from_segment(segment, entry, note, wait, ret_message, ret_head);
}
