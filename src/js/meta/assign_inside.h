/* assign_inside.h - what assign.c (every server's part) and lead.c (the part of the stream's leader)
 * share. */
#pragma once

#include "js/meta/assign.h"
#include "js/stream/stream.h"

/** Nothing is left to do, until a newer record or the lead. */
#define RB_JS_DUTY_DONE UINT64_C(0)
/** The end of `change` brings the next look. */
#define RB_JS_DUTY_WAITS UINT64_MAX

/*  IDLE --rb_js_duty_change()--> one of the others --the change ends--> IDLE */
enum rb_js_duty_state {
    RB_JS_DUTY_IDLE,
    RB_JS_DUTY_BUILDS, /* makes the local replica, or gives it a group */
    RB_JS_DUTY_CONFIGURES,
    RB_JS_DUTY_REMOVES,
};

/** Something of a record that this server has yet to carry out. */
struct rb_js_duty {
    struct rb_list link; /* in js->assigning->duties: to be looked at in this turn */
    struct rb_js_alarm alarm;
    struct rb_js *js;
    struct rb_js_assignment *assignment; /* NULL: it is gone, and only `change` is awaited */
    struct rb_js_change change;          /* of the local replica; lent unless the state is IDLE */
    enum rb_js_duty_state state;
    bool stuck;               /* a removal failed: the next start of the server tries again */
    bool configured;          /* the configuration was proposed */
    bool complained;          /* the log says what is in the way */
    uint32_t attempts;        /* to lead a new group, or to give the lead away */
    uint64_t answer_until_ns; /* somebody waits for an answer until then; 0: nobody */
    uint64_t mark;    /* index that all members must have before others may leave; 0: not set */
    uint64_t held_ns; /* majority.c: since when a majority has the stream; 0: it has not */
};

/** `change`, about to be lent. */
struct rb_js_change *rb_js_duty_change(struct rb_js_duty *duty, enum rb_js_duty_state state);
/** Answers the request behind the record, if there is one. `error` NULL: it was carried out. */
void rb_js_duty_answer(struct rb_js_duty *duty, struct rb_js_stream *stream,
                       const struct rb_js_error *error);
/** The number of the stream's group. */
uint64_t rb_js_duty_number(const struct rb_js_assignment *assignment);

/** Removes a replica, and logs why. `all`, `change`: as rb_js_stream_remove_replica(). */
void rb_js_assign_remove(struct rb_js_stream *stream, bool all, const char *why,
                         struct rb_js_change *change);
#define RB_JS_WAS_DELETED                                                                          \
    "the stream was deleted, and an old backup or damage has brought this replica back"

/* listed.c */
/** Notes in the log that the cluster has a record of the local stream, if that is the assignment's. */
void rb_js_listed_note(const struct rb_js_assignment *assignment);
/** True if the cluster has deleted this stream and forgotten it. Call when all records are here. */
bool rb_js_listed_no_more(const struct rb_js_stream *stream);

/* adopt.c */
/** The cluster has another stream in its place: it goes offline, and an advisory tells of it. */
void rb_js_conflict(struct rb_js_stream *stream, const char *why);

/* majority.c */
/** Call before the stream is confirmed, and at each later look. Returns as rb_js_duty_lead(). */
uint64_t rb_js_majority_look(struct rb_js_duty *duty, struct rb_js_stream *stream);

/* lead.c */
/** The next step of a leader; returns when to look again, in ns, or one of the above. */
uint64_t rb_js_duty_lead(struct rb_js_duty *duty, struct rb_js_stream *stream);
/** True if a server of another cluster has a replica, or is to get one. */
bool rb_js_spans_clusters(const struct rb_js *js, const struct rb_js_meta_record *doc);
