/* senders.h - the number that a stream has stored last for each sender of letters (letters.h).
 *
 * 1. Only the recent senders decide whether a replica stores a letter.
 * 2. Each owner of an MQTT session repeats some writes under the same number. Those have a stamp, a number that rises
 *    from owner to owner. Their sender is *kept* without a limit until the session ends it, and is then among the
 *    *ended* ones, which have a limit. A leader looks at both before it proposes (mqtt_fence.h).
 * 3. A sender that the stream has forgotten had no number, and no stamp, above `forgotten`. */
#pragma once

#include "js/group/saved.h"
#include "js/stream/stream.h"

/** Of the recent senders, and of the ended ones. Beyond it, the one that has been silent longest goes. */
#define RB_JS_SENDERS_MAX 65536u

enum rb_js_sender_kind { RB_JS_RECENT, RB_JS_KEPT, RB_JS_ENDED, RB_JS_SENDER_KINDS };

/** State of the stream; zeroed at first. */
struct rb_js_senders {
    struct rb_js_sender_list {
        struct rb_map by_id;
        struct rb_js_sender *oldest, *newest; /* by the time of their last letter */
    } lists[RB_JS_SENDER_KINDS];
    uint64_t forgotten;
};

/** Frees at most `most` senders. True: there are more. */
bool rb_js_senders_free(struct rb_js_senders *senders, struct rb_budget *budget, uint32_t most);
/** 0: the sender is not among the recent ones. */
uint64_t rb_js_senders_recent(const struct rb_js_senders *senders, uint64_t id);
/** 0: the sender is not known. */
uint64_t rb_js_senders_last(const struct rb_js_senders *senders, uint64_t id);
/** The sender becomes the newest. With a `stamp` it is kept, unless it has ended with a higher one. False: no memory. */
bool rb_js_senders_note(struct rb_js_senders *senders, struct rb_budget *budget, uint64_t id,
                        uint64_t number, uint64_t stamp);
/** Ends a sender that is kept with lower stamps. False: memory refused. */
bool rb_js_senders_end(struct rb_js_senders *senders, struct rb_budget *budget, uint64_t id,
                       uint64_t stamp);

/** The recent ones. */
void rb_js_senders_save(const struct rb_js_senders *senders, struct rb_out *out);
[[nodiscard]] enum rb_err rb_js_senders_load(struct rb_js_senders *senders,
                                             struct rb_budget *budget, struct rb_reader *reader);
/** The rest of the state, if there is any: a list that is found from its end. False: *steps are used up. */
bool rb_js_senders_save_rest(const struct rb_js_senders *senders, struct rb_js_saved_place *place,
                             struct rb_out *out, uint32_t *steps);
/** Returns the list with which `bytes` end, or an empty one. */
struct rb_slice rb_js_senders_find_rest(struct rb_slice bytes);
[[nodiscard]] enum rb_err rb_js_senders_load_item(struct rb_js_senders *senders,
                                                  struct rb_budget *budget,
                                                  struct rb_reader *reader);
