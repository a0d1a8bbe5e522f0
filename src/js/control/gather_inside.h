/* gather_inside.h - asks the account's homes on other servers for parts of an answer, over notes
 * (js/notes.h).
 *
 *   question --> all servers that may know, this one included --> an answer or more of each
 *       --> all are there, or time is up --> the request goes on
 *
 * A question that brought no answer is repeated, since notes may be lost. So it changes nothing, and its
 * answers may come twice.
 */
#pragma once

#include "js/control/control.h"

/** Each has its own payload, in question and answer. */
enum rb_js_question {
    RB_JS_ASK_INFOS, /* names of streams -> info of each that the server leads */
    RB_JS_ASK_USAGE, /* any byte or none -> struct rb_js_usage; for a byte also rb_js_write_held_back() */
    RB_JS_ASK_ENDED,   /* a deleted stream -> nothing, once the server has ended its replica */
    RB_JS_ASK_FITS,    /* limits for consumers of a stream -> who exceeds them; from its leader */
    RB_JS_ASK_REMAINS, /* a stream's number and name -> the end of its log, and its voters */
    /* as FITS, and whether its messages in the bucket fit; from each replica, behind a byte: 1 if it leads */
    RB_JS_ASK_FITS_BACK,
    RB_JS_QUESTIONS
};

/** First byte of an answer to RB_JS_ASK_INFOS. No other server gets the last one. */
enum rb_js_info_kind { RB_JS_INFO_FOLLOWS, RB_JS_INFO_OFFLINE, RB_JS_INFO_GONE };

/** The pause before another look at what may happen any moment: short at first, at most `max_ns`. */
static inline uint64_t rb_js_pause_ns(uint64_t waited_ns, uint64_t max_ns)
{
    uint64_t pause_ns = UINT64_C(1000000) + waited_ns / 4;
    return pause_ns < max_ns ? pause_ns : max_ns;
}

struct rb_js_gather;
struct rb_js_gather_options {
    enum rb_js_question question;
    struct rb_slice payload;              /* copied */
    const struct rb_doc_strings *servers; /* NULL: all that are online */
    uint64_t wait_ns, again_ns;           /* until it ends; until a question is repeated */
    bool hurries; /* the first repetitions come sooner, since servers are about to know */
    /** An answer. True: no further ones are needed. */
    bool (*take)(struct rb_js_request *request, struct rb_slice answer);
    /** Before each question; may be NULL. True: no further answer can come, as if time were up. */
    bool (*is_hopeless)(struct rb_js_request *request);
    /** All have answered, take() was true, or time is up. */
    void (*done)(struct rb_js_request *request, bool complete);
};
/** The request has one at a time; it ends with the request. RB_ERR_MEMORY. */
[[nodiscard]] enum rb_err rb_js_gather_begin(struct rb_js_request *request,
                                             const struct rb_js_gather_options *options);
/** During take(): the number of the server that has answered. */
uint64_t rb_js_gather_sender(const struct rb_js_request *request);
/** Without calling done(). */
void rb_js_gather_end(struct rb_js_request *request);

/* For those who answer (gather_reply.c) */

/** Bytes of a server's replicas, consumers of the streams that it leads, requests to its API. */
struct rb_js_usage {
    uint64_t memory, storage, consumers, api_total, api_errors;
    uint64_t tier_consumers[RB_JS_TIERS]; /* sent only for an account with tiers */
};
#define RB_JS_USAGE_PLAIN_BYTES offsetof(struct rb_js_usage, tier_consumers)

/** Where an answer goes. */
struct rb_js_asker {
    struct rb_js_account *account;
    uint64_t node; /* 0: this server */
    uint64_t ticket;
};
/** RB_ERR_FULL: too much waits; ask again later. */
enum rb_err rb_js_gather_reply(const struct rb_js_asker *asker, struct rb_slice answer);
/** Answers a question, at once or in slices. */
void rb_js_reply_to_question(const struct rb_js_asker *asker, enum rb_js_question question,
                             struct rb_slice payload);
/** validate_rescue.c: answers RB_JS_ASK_REMAINS. */
void rb_js_reply_remains(const struct rb_js_asker *asker, struct rb_slice which);
/** validate_rescue.c: takes rb_js_report_stranded(). */
void rb_js_rescue_stranded(struct rb_js_account *account, struct rb_slice name);

/* A request that the former meta leader passes to the next (pass_on.c). False: the note is lost. */
bool rb_js_send_passed(struct rb_js_account *account, uint64_t node, struct rb_slice payload);
void rb_js_take_passed(struct rb_js_account *account, struct rb_slice payload);
