/* difference.c - the bytes of a difference (difference.h). */
#include "js/snapshot/difference.h"

#include "js/group/saved.h"

/* An index may have rounded a time up. */
static uint64_t microseconds(uint64_t time_ns)
{
    return time_ns / 1000 + (time_ns % 1000 != 0);
}

struct difference_sums rb_js_difference_sums(const struct rb_msgstore *store)
{
    struct rb_msgstore_state state;
    rb_msgstore_state(store, &state);
    return (struct difference_sums){ .messages = state.messages,
                                     .bytes = state.bytes,
                                     .first_seq = state.first_seq,
                                     .last_seq = state.last_seq,
                                     .last_us = microseconds(state.last_ns),
                                     .subjects = state.subjects };
}

struct difference_sample rb_js_difference_sample(const struct rb_msgstore *store, uint64_t seq)
{
    struct rb_msgstore_entry entry;
    return seq != 0 && rb_msgstore_find(store, seq, &entry)
               ? (struct difference_sample){ seq, microseconds(entry.time_ns), entry.bytes }
               : (struct difference_sample){};
}

void rb_js_difference_put_head(struct rb_out *out, const struct difference_head *head)
{
    uint8_t members[RB_RAFT_MEMBERS_BYTES];
    rb_js_put_text(out,
                   rb_slice_of(members, rb_raft_members_encode(&head->point.members, members)));
    rb_js_put_number(out, head->point.members.index);
    rb_js_put_number(out, head->point.index);
    rb_js_put_number(out, head->point.term);
    rb_js_put_text(out, rb_slice_of(head->ends.bytes, head->ends.len));
    rb_js_put_number(out, head->sums.messages);
    rb_js_put_number(out, head->sums.bytes);
    rb_js_put_number(out, head->sums.first_seq);
    rb_js_put_number(out, head->sums.last_seq);
    rb_js_put_number(out, head->sums.last_us);
    rb_js_put_number(out, head->sums.subjects);
    rb_js_put_number(out, head->has_erased);
    for (uint32_t i = 0; i < DIFFERENCE_SAMPLES; i++) {
        rb_js_put_number(out, head->samples[i].seq);
        rb_js_put_number(out, head->samples[i].time_us);
        rb_js_put_number(out, head->samples[i].bytes);
    }
}

bool rb_js_difference_get_head(struct rb_reader *reader, struct difference_head *ret_head)
{
    if (rb_raft_members_decode(rb_js_get_text(reader), &ret_head->point.members) != RB_OK) {
        return false;
    }
    ret_head->point.members.index = rb_read_u64(reader);
    ret_head->point.index = rb_read_u64(reader);
    ret_head->point.term = rb_read_u64(reader);
    rb_js_term_ends_decode(rb_js_get_text(reader), &ret_head->ends);
    ret_head->sums.messages = rb_read_u64(reader);
    ret_head->sums.bytes = rb_read_u64(reader);
    ret_head->sums.first_seq = rb_read_u64(reader);
    ret_head->sums.last_seq = rb_read_u64(reader);
    ret_head->sums.last_us = rb_read_u64(reader);
    ret_head->sums.subjects = rb_read_u64(reader);
    ret_head->has_erased = rb_read_u64(reader) != 0;
    for (uint32_t i = 0; i < DIFFERENCE_SAMPLES; i++) {
        ret_head->samples[i].seq = rb_read_u64(reader);
        ret_head->samples[i].time_us = rb_read_u64(reader);
        ret_head->samples[i].bytes = rb_read_u64(reader);
    }
    return rb_reader_ok(reader) && ret_head->point.index > 0 &&
           ret_head->sums.last_seq < UINT64_MAX;
}

void rb_js_difference_put_message(struct rb_out *out, const struct rb_message *message)
{
    rb_js_put_number(out, message->seq);
    rb_js_put_number(out, message->time_ns);
    rb_js_put_number(out, message->header_len);
    rb_js_put_text(out, message->subject);
    rb_js_put_text(out, message->payload);
}

bool rb_js_difference_get_message(struct rb_reader *reader, struct rb_message *ret_message)
{
    ret_message->seq = rb_read_u64(reader);
    ret_message->time_ns = rb_read_u64(reader);
    const uint64_t header_len = rb_read_u64(reader);
    ret_message->header_len = (uint32_t)header_len;
    ret_message->subject = rb_js_get_text(reader);
    ret_message->payload = rb_js_get_text(reader);
    return rb_reader_ok(reader) && header_len <= ret_message->payload.len;
}
