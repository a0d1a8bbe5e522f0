/* ack_owner.c - see ack_owner.h. */
#include "js/delivery/ack_owner.h"

#include "base/duration.h"
#include "core/account/replies.h"
#include "js/delivery/delivery_inside.h"
#include "proto/reserved.h"

#define SIDES (RB_JS_UNACKED_NEAR | RB_JS_UNACKED_FAR)
#define INDEX_ROUNDING_NS 1000 /* the index may round a time up to microseconds */

/* An import or a gateway hides on which side the receiver is. */
static uint8_t sides_of(struct rb_account *account, struct rb_slice to)
{
    if (rb_reserved_reply(to)) {
        return SIDES;
    }
    if (!rb_account_wanted_beyond(account, to)) {
        return rb_replies_find(account, to).len > 0 ? SIDES : RB_JS_UNACKED_NEAR;
    }
    return rb_account_wanted_without_leafs(account, to) ? SIDES : RB_JS_UNACKED_FAR;
}

void rb_js_ack_note_receiver(struct rb_js_consumer *consumer, uint64_t seq, struct rb_slice to)
{
    struct rb_account *const account = consumer->stream->account->account;
    struct rb_js_unacked_entry *const entry =
        account->core->beyond_cluster ? rb_js_unacked_find(&consumer->applied.unacked, seq) : NULL;
    if (entry != NULL) {
        entry->flags |= sides_of(account, to);
    }
}

/* Invariant 1. Of a message that is gone, the store knows only whether it has ever come that far. */
static bool may_have_stored(const struct rb_msgstore *store, uint64_t seq, uint64_t time_ns,
                            bool *ret_found)
{
    struct rb_msgstore_entry stored;
    *ret_found = rb_msgstore_find(store, seq, &stored);
    if (*ret_found) {
        return stored.time_ns - time_ns < INDEX_ROUNDING_NS;
    }
    struct rb_msgstore_state state;
    rb_msgstore_state(store, &state);
    return seq <= state.last_seq;
}

/* Invariant 2. `found`: the stream has a message with the ack's sequence and time. */
static bool is_own_among_sites(struct rb_js_consumer *consumer, const struct rb_msg *ack,
                               uint64_t seq, bool found)
{
    struct rb_js_unacked_table *const unacked = &consumer->applied.unacked;
    const struct rb_js_unacked_entry *const entry = rb_js_unacked_find(unacked, seq);
    if (entry != NULL) {
        const uint8_t side =
            (ack->flags & RB_MSG_OF_LEAF) != 0 ? RB_JS_UNACKED_FAR : RB_JS_UNACKED_NEAR;
        return (entry->flags & SIDES) == 0 || (entry->flags & side) != 0;
    }
    /* With the policy "all" the ack would end earlier messages, which needs more proof than a sequence. */
    const struct rb_js_unacked_entry *const first = rb_js_unacked_first(unacked);
    const bool ends_earlier =
        consumer->config->ack_policy != RB_JS_ACK_EXPLICIT && first != NULL && first->seq < seq;
    return seq == consumer->leader->sending ||
           (seq <= consumer->delivered.stream_seq && (found || !ends_earlier));
}

bool rb_js_ack_is_own(struct rb_js_consumer *consumer, const struct rb_msg *ack, uint64_t seq,
                      uint64_t time_ns)
{
    struct rb_account *const account = consumer->stream->account->account;
    bool found;
    if (time_ns < RB_SECOND_NS) {
        return true; /* a person has written the subject, and has left the time out */
    }
    if (!may_have_stored(consumer->stream->store, seq, time_ns, &found)) {
        return false;
    }
    const bool has_namesake =
        account->core->beyond_cluster && rb_account_wanted_beyond(account, ack->subject);
    return !has_namesake || consumer->leader == NULL ||
           is_own_among_sites(consumer, ack, seq, found);
}
