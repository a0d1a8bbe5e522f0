/* lead.h - a replica's present or last lead of its stream, and its part in a change of leader. */
#pragma once

#include "js/js.h"

struct rb_js_stream_lead {
    uint64_t since_ns;   /* wall clock; for documents */
    uint64_t until_ns;   /* monotonic: when it lost the lead last; 0: never */
    uint64_t last_index; /* of the last entry that it had then */
    uint64_t given_ns;   /* monotonic: when the leader before gave it the lead; 0: it was elected */
    uint64_t inherited_ns;  /* it has the diverted pulls, and all from before this time; 0: none */
    uint64_t placed_term;   /* a person has given it the lead of this term */
    uint64_t opening_count; /* leader/schedules.c */
    uint32_t epoch;         /* epochs.h: the id that it drew when it took the lead */
    bool spans_clusters;    /* the stream is moving to or from another cluster */
    bool awaits_majority;   /* meta/majority.c: the stream acknowledges no message yet */
    bool contested;         /* another leader may store the message at hand, so it gets no error */
    enum rb_js_lead_reason reason; /* of the move that is under way */
    struct rb_js_lead_load {
        uint64_t index,
            work;      /* at the last tick: applied (0: not known), and that plus deliveries */
        uint64_t load; /* work a second, smoothed */
        uint64_t rests_until_ns;
    } balance; /* meta/balance.c */
    /* The room handover has these, which are NULL until they are needed. */
    struct rb_js_listener *listener;
    struct rb_js_handover *handover;
    struct rb_js_giver *giver;
    struct rb_js_heir *heir;
};
