/* exempt.c - see exempt.h. */
#include "core/account/exempt.h"

#include "base/ascii.h"
#include "core/account/mapping.h"
#include "proto/subject.h"
#include "proto/trace_header.h"
#include "proto/transform.h"

#define EXEMPT_ACCOUNTS_MAX 4 /* on a message's way */
#define EXEMPT_SUBJECT_MAX 1024

static bool is_ack_body(struct rb_slice body)
{
    static const char *const verbs[] = { "+ACK", "+OK", "+WPI", "-NAK", "+TERM", "+NXT" };
    bool found = body.len == 0;
    for (size_t i = 0; i < sizeof(verbs) / sizeof(verbs[0]) && !found; i++) {
        found = rb_slice_starts(body, rb_slice_text(verbs[i]));
    }
    return found;
}

static bool is_pull_subject(struct rb_slice subject)
{
    return rb_subject_subset(subject, RB_S("$JS.API.CONSUMER.MSG.NEXT.*.*")) ||
           rb_subject_subset(subject, RB_S("$JS.*.API.CONSUMER.MSG.NEXT.*.*"));
}

bool rb_exempt_has_form(const struct rb_published *msg)
{
    const struct rb_slice headers = rb_slice_of(msg->payload.ptr, msg->header_len);
    const struct rb_slice body =
        rb_slice_of(msg->payload.ptr + headers.len, msg->payload.len - headers.len);
    /* The report of a trace goes to any subject that the publisher names. */
    if (!rb_slice_starts(msg->subject, RB_S("$JS.")) || msg->payload.len > RB_EXEMPT_BYTES_MAX ||
        (headers.len >= RB_TRACE_HEADER_MIN && rb_trace_mentioned(headers))) {
        return false;
    }
    if (rb_slice_starts(msg->subject, RB_S("$JS.ACK."))) {
        return is_ack_body(body);
    }
    if (rb_slice_starts(msg->subject, RB_S("$JS.FC."))) {
        return body.len == 0;
    }
    return (body.len == 0 || body.ptr[0] == '{' || rb_is_digit(body.ptr[0])) &&
           is_pull_subject(msg->subject);
}

/* A mapping with weights draws anew for the delivery, but each target is as likely here as there. Empty: dropped, or too
 * long. */
static struct rb_slice mapped_subject(const struct rb_account *account, struct rb_slice subject,
                                      uint8_t out[EXEMPT_SUBJECT_MAX])
{
    size_t len = 0;
    return account->mappings == NULL ||
                   rb_mappings_apply(account->mappings, subject, rb_env_random(account->core->env),
                                     out, EXEMPT_SUBJECT_MAX, &len) == RB_MAPPED_NONE
               ? subject
               : rb_slice_of(out, len);
}

/* Returns a service import that takes the subject; NULL: there is none. */
static const struct rb_service_import *import_for(struct rb_account *account,
                                                  struct rb_slice subject)
{
    if (account->imports.service_count == 0 || !rb_subject_valid_literal(subject)) {
        return NULL;
    }
    const struct rb_match *const match = rb_account_match(account, subject, NULL);
    for (uint32_t i = 0; i < match->group_count; i++) {
        const struct rb_match_group *const group = &match->groups[i];
        for (uint32_t k = 0; rb_queue_kind(group->queue) == RB_QUEUE_LOCAL && k < group->sub_count;
             k++) {
            const struct rb_internal_sub *const internal =
                RB_CONTAINER(group->subs[k], const struct rb_internal_sub, sub.ref);
            if (internal->take == account->core->take_request) {
                return internal->ctx;
            }
        }
    }
    return NULL;
}

static struct rb_slice exported_subject(const struct rb_service_import *import,
                                        struct rb_slice subject, uint8_t out[EXEMPT_SUBJECT_MAX])
{
    return import->fixed          ? import->policy->subject
           : import->into == NULL ? subject
                                  : rb_slice_of(out, rb_transform_apply(import->into, subject, 0,
                                                                        out, EXEMPT_SUBJECT_MAX));
}

bool rb_is_exempt(struct rb_account *account, struct rb_published msg)
{
    uint8_t mapped[EXEMPT_SUBJECT_MAX], exported[EXEMPT_ACCOUNTS_MAX][EXEMPT_SUBJECT_MAX];
    if (msg.payload.len > RB_EXEMPT_BYTES_MAX) {
        return false;
    }
    for (uint32_t i = 0; i < EXEMPT_ACCOUNTS_MAX && account != NULL && msg.subject.len > 0; i++) {
        msg.subject = mapped_subject(account, msg.subject, mapped);
        const struct rb_service_import *const import =
            msg.subject.len == 0 ? NULL : import_for(account, msg.subject);
        if (import == NULL) {
            return rb_exempt_has_form(&msg);
        }
        msg.subject = exported_subject(import, msg.subject, exported[i]);
        if (msg.subject.ptr == mapped) { /* the next account's mapping writes there */
            msg.subject.ptr = memcpy(exported[i], mapped, msg.subject.len);
        }
        account = rb_account_get(account->core, import->to);
    }
    return false;
}
