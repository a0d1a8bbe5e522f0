/* handover_inside.h - what a replica keeps around a change of its stream's leader; handover.c has the rules. */
#pragma once

#include "js/handover/handover.h"
#include "js/handover/succession.h"
#include "js/leader/brake.h"
#include "js/leader/intake.h"

/** The subjects of replies to flow control and of acks, each without and with a domain. */
#define RB_JS_ACK_FORMS 4u
#define RB_JS_ACK_SUBJECT_MAX (32 + RB_JS_NAME_MAX)

/*   takes the lead, but not as the first --> LEADS --all links catch up--> (none)
 *   LEADS or (none) --planned change--> WITHDRAWN --the transfer fails--> as before
 *                                           `--loses the lead--> HANDED_OVER --1 s--> FORWARDS --> (none)
 *   the only voter closes --> HANDED_OVER
 *   loses the lead otherwise --> (none)                                                                  */
enum rb_js_handover_stage : uint8_t {
    RB_JS_HANDOVER_LEADS,
    RB_JS_HANDOVER_WITHDRAWN,
    RB_JS_HANDOVER_HANDED_OVER,
    RB_JS_HANDOVER_FORWARDS,
};

struct rb_js_handover {
    struct rb_js_alarm alarm;
    enum rb_js_handover_stage stage;
    uint64_t until_ns; /* of the stage */
    char queue[40];    /* the queue group of its lead; empty: it takes each message that arrives */
    uint64_t watermark_ns;  /* it keeps `queue` until the shard's watermark is this far */
    struct rb_js_read read; /* sets `confirmed` */
    bool confirmed;         /* a majority has confirmed the lead since it withdrew */
    bool doubts;    /* another leader may have any of the messages that it has not proposed */
    uint64_t index; /* of the last command from before it withdrew */
    struct rb_importer *subs;
    uint32_t sub_count, sub_cap;
    struct rb_out acks; /* kept_acks.c */
    size_t acks_offset; /* of the first that is not forwarded */
};

/** The handler of a plain subscription to the stream's subjects; `ctx` is the stream. */
bool rb_js_handover_take(struct rb_account *account, void *ctx, const struct rb_msg *msg);

/* listen.c */
/** Returns one of those subjects, and a subscription with its handler. */
struct rb_slice rb_js_ack_form(const struct rb_js_stream *stream, uint32_t form,
                               char out[RB_JS_ACK_SUBJECT_MAX],
                               struct rb_internal_sub *ret_internal);

/* acks.c: handlers of subscriptions; `ctx` is the stream */
bool rb_js_route_ack(struct rb_account *account, void *ctx, const struct rb_msg *msg);
bool rb_js_route_flow(struct rb_account *account, void *ctx, const struct rb_msg *msg);

/* kept_acks.c */

/**
 * Keeps a message to a consumer for the next leader, if the lead moves; the caller is done with it then.
 * `idempotent`: it does no harm if that leader gets it twice.
 */
bool rb_js_kept_acks_add(const struct rb_js_consumer *consumer, const struct rb_msg *msg,
                         bool idempotent);
/** Publishes some of them again, if a leader listens. True: others remain. */
bool rb_js_kept_acks_forward(struct rb_js_stream *stream);
