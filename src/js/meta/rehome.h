/* rehome.h - an assignment follows its stream to another home. The stream's location is `moving`, so no record comes meanwhile. */
#pragma once

#include "js/meta/assignment.h"

/** An assignment between two homes. Zeroed at first. */
struct rb_js_rehoming {
    struct rb_arena *arena;        /* of `doc`; the caller destroys it */
    struct rb_js_meta_record *doc; /* NULL: the server is in no cluster */
    uint64_t version, answered, known_ns;
};

/** True if the home has all records, and other servers look for a replica in any home. */
bool rb_js_rehome_is_allowed(const struct rb_js *js);
/** True if the home has carried the stream's record out, and no later one is on its way. */
bool rb_js_rehome_is_ready(const struct rb_js_stream *stream);
/** False: memory refused. */
bool rb_js_rehome_copy(const struct rb_js_stream *stream, struct rb_js_rehoming *rehoming);
/** The stream's home ceases to carry the assignment out. */
void rb_js_rehome_leave(const struct rb_js_stream *stream);
/** The home of `account` carries it out from now on. False: memory refused, and nothing has changed. */
bool rb_js_rehome_arrive(const struct rb_js_rehoming *rehoming, struct rb_js_account *account);
