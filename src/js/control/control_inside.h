/* control_inside.h - a request that the meta leader validates, as the files of this room share it. */
#pragma once

#include "core/deliver/extension.h"
#include "js/control/control.h"
#include "js/meta/meta.h"

/** A request and what is to be proposed for it; in the request's arena. */
struct rb_js_validation {
    struct rb_js_proposal proposal;
    struct rb_js_request *request;
    const struct rb_js_assignment *assignment; /* NULL: a new stream */
    struct rb_js_stream_config *config;
    struct rb_js_meta_record doc;
    struct rb_js_assignment_answer answer;
    struct rb_js_assignment_origin origin;
    struct rb_js_servers servers;
    struct rb_js_error error;
    uint64_t version;                 /* of the assignment when its leader was asked */
    uint64_t leader;                  /* of the stream, if it was asked; 0: not known */
    bool compares;                    /* that has to compare its consumers with new limits */
    struct rb_doc_strings probed;     /* of a new stream: its other servers that were online */
    bool withdrawn;                   /* one of those is not */
    uint32_t ended;                   /* servers that have ended a deleted stream */
    char reply[RB_SERVICE_REPLY_MAX]; /* of `answer`, in the system account */
    struct rb_slice members[RB_JS_MEMBERS_MAX], leaving[2 * RB_JS_MEMBERS_MAX],
        kept[RB_JS_MEMBERS_MAX];
};

/**
 * `doc` is a copy of the stream's record, with the request's answer. NULL: the request was answered, or waits for
 * another change of its stream; then its handler runs again. Without `config`, the stream must exist.
 */
struct rb_js_validation *rb_js_validation_begin(struct rb_js_request *request,
                                                struct rb_js_stream_config *config);
/** Proposes `doc`, and done() follows; or answers with an error, which is `error` if not `valid`. */
void rb_js_validation_end(struct rb_js_validation *v, bool valid,
                          void (*done)(struct rb_js_proposal *, enum rb_err));
/** What any other done() begins with. NULL: the change failed or nobody waits, and the request is gone. */
struct rb_js_validation *rb_js_validation_outcome(struct rb_js_proposal *proposal, enum rb_err err);
/** The done() of a request that the stream's leader answers. */
void rb_js_validation_decided(struct rb_js_proposal *proposal, enum rb_err err);

/** admit.c: a request's place in the order of admissions. Takes the hold of `location`. 0: memory refused. */
uint64_t rb_js_admit_ticket(struct rb_js_account *account, struct rb_js_location *location);

/* handoff.c */
/** Hands the request to `home`, and frees it. False: that is this home, or RB_JS_NO_HOME. */
bool rb_js_hand_off(struct rb_js_request *request, uint32_t home);
/** Initializes `out`, and writes the request for another home. */
void rb_js_request_pack(const struct rb_js_request *request, struct rb_slice alternates,
                        struct rb_out *out);
/** NULL: as rb_js_request_receive(). */
struct rb_js_request *rb_js_request_unpack(struct rb_js_account *account, struct rb_slice packed);

/* pass_on.c */
enum rb_js_passing {
    RB_JS_PASSING_NONE,
    RB_JS_PASSING_WAITS,
    RB_JS_PASSING_DONE, /* another copy is answered, and the caller frees this one */
};
/** Call at each look at a request to the meta leader. `is_elected`: as far as it knows, this server is that. */
enum rb_js_passing rb_js_pass_on(struct rb_js_request *request, bool is_elected);

/** responder.c: the stream had its only replica on a server that was removed, and has ended. */
bool rb_js_lost_with_server(struct rb_js *js, const struct rb_js_assignment *assignment);

/* validate_members.c. False: `error` says why not. */

/** Sets the members of a new stream, as `config` wants them; by default in the cluster of the client. */
bool rb_js_choose_members(struct rb_js_validation *v);
/** Sets the members of a stream that exists, as its new configuration wants them. */
bool rb_js_update_members(struct rb_js_validation *v);

static inline bool refuse(struct rb_js_validation *v, uint16_t code)
{
    rb_js_error_set(&v->error, code, NULL);
    return false;
}
