/* difference.h - a snapshot without files, for a new replica whose server has a spare copy (lifecycle/spare.h).
 *
 *   the leader (difference_send.c)                        the new replica (difference_receive.c)
 *                                  <-- ASK_DIFFERENCE --  opens the copy, and tells its last sequence
 *   state, runs, later messages    ---- DIFFERENCE ---->  removes what the runs lack, appends the later messages,
 *                                                         writes both checkpoints, and switches (install.c)
 *
 * 1. The copy counts only if it has the sampled messages with the same times and sizes, and in the end the same sums as the
 *    leader's store. The last message that both have is a sample. Bodies are not compared.
 * 2. After any doubt or failure the copy is removed, and the replica gets a whole snapshot.
 * 3. Both sides have the whole difference in memory. The replica asks for one piece after the other.
 *
 * Its bytes: the blob of a checkpoint, the head, runs (first and last sequence) up to one of two zeroes, messages. All
 * numbers have eight bytes, and texts their length before them.
 */
#pragma once

#include "js/snapshot/inside.h"

static constexpr uint32_t DIFFERENCE_SAMPLES = 17;
static constexpr uint32_t DIFFERENCE_PIECE_BYTES = 128u << 10;
/* Of one difference in one turn. */
static constexpr uint32_t DIFFERENCE_STEPS = 256;
static constexpr uint32_t DIFFERENCE_TURN_BYTES = 256u << 10;

struct difference_sample {
    uint64_t seq; /* 0: none */
    uint64_t time_us, bytes;
};

struct difference_head {
    struct rb_js_replica_point point;
    struct rb_js_term_ends ends;
    struct difference_sums sums;
    bool has_erased; /* so a message that the runs lack may have to be erased, not only removed */
    struct difference_sample samples[DIFFERENCE_SAMPLES];
};

/* difference.c */
struct difference_sums rb_js_difference_sums(const struct rb_msgstore *store);
/** All zero: the store has no such message. */
struct difference_sample rb_js_difference_sample(const struct rb_msgstore *store, uint64_t seq);
void rb_js_difference_put_head(struct rb_out *out, const struct difference_head *head);
/** These two return false for malformed bytes. The message points into them. */
bool rb_js_difference_get_head(struct rb_reader *reader, struct difference_head *ret_head);
bool rb_js_difference_get_message(struct rb_reader *reader, struct rb_message *ret_message);
void rb_js_difference_put_message(struct rb_out *out, const struct rb_message *message);

/* difference_send.c */
void rb_js_differences_asked(struct rb_js *js, struct rb_home_id from, const struct frame *frame);
bool rb_js_differences_turn(struct rb_js *js);
uint64_t rb_js_differences_due(const struct rb_js *js);
/** Ends those that the home sends of this stream; NULL: of all. */
void rb_js_differences_end(struct rb_js *js, const struct rb_js_stream *stream);
/** The lowest place in the log of the stream's differences; UINT64_MAX: it has none. */
uint64_t rb_js_differences_index(const struct rb_js_stream *stream);

/* difference_receive.c */
/** The spare copy is open as receiving->store. */
void rb_js_difference_begin(struct rb_js_receiving *receiving);
void rb_js_difference_heard(struct rb_js_receiving *receiving, const struct frame *frame);
/** For the states from COMPARES to WRITES. True: there was work. */
bool rb_js_difference_step(struct rb_js_receiving *receiving);
/** Has the leader keep its log for this replica a while longer, if that is due. */
void rb_js_difference_keep_alive(struct rb_js_receiving *receiving);
/** The leader may forget the difference. */
void rb_js_difference_tell_done(struct rb_js_receiving *receiving);
