/* reserved.c - see reserved.h. Most subjects are told apart by their first letter. */
#include "proto/reserved.h"

#include "proto/subject.h"

static bool is_below(struct rb_slice subject, struct rb_slice prefix)
{
    return subject.len > prefix.len && rb_slice_starts(subject, prefix);
}

bool rb_reserved_gateway(struct rb_slice subject)
{
    return is_below(subject, RB_S("_GR_.")) || is_below(subject, RB_S("$GR."));
}

static bool of_imports_or_gateways(struct rb_slice subject)
{
    return rb_slice_starts(subject, RB_S("_R_.")) || rb_reserved_gateway(subject);
}

static bool may_be_reserved(struct rb_slice subject)
{
    return subject.len > 3 && (subject.ptr[0] == '$' || subject.ptr[0] == '_');
}

bool rb_reserved_reply(struct rb_slice reply)
{
    return may_be_reserved(reply) &&
           (of_imports_or_gateways(reply) || is_below(reply, RB_S("$JS.")));
}

bool rb_reserved_target(struct rb_slice subject)
{
    return may_be_reserved(subject) && (of_imports_or_gateways(subject) || rb_reserved_js(subject));
}

bool rb_reserved_js_api(struct rb_slice subject)
{
    struct rb_tokens tokens = rb_tokens_over(subject);
    struct rb_slice token;
    if (!may_be_reserved(subject) || !rb_slice_starts(subject, RB_S("$JS."))) {
        return false;
    }
    (void)rb_tokens_next(&tokens, &token);
    for (int i = 0; i < 2 && rb_tokens_next(&tokens, &token); i++) {
        if (rb_slice_equal(token, RB_S("API"))) {
            return true;
        }
    }
    return false;
}

bool rb_reserved_js(struct rb_slice subject)
{
    static const char *const others[] = { "ACK", "FC", "SNAPSHOT", "EVENT" };
    struct rb_tokens tokens = rb_tokens_over(subject);
    struct rb_slice token = rb_slice_of(NULL, 0);
    if (!may_be_reserved(subject) || !rb_slice_starts(subject, RB_S("$JS."))) {
        return false;
    }
    (void)rb_tokens_next(&tokens, &token);
    (void)rb_tokens_next(&tokens, &token);
    for (int i = 0; i < 4; i++) {
        if (rb_slice_equal(token, rb_slice_text(others[i]))) {
            return true;
        }
    }
    return rb_reserved_js_api(subject);
}

bool rb_reserved_ack(struct rb_slice subject)
{
    return is_below(subject, RB_S("$JS.ACK.")) || is_below(subject, RB_S("$JS.FC.")) ||
           is_below(subject, RB_S("$JS.SNAPSHOT.ACK."));
}

static bool is_system_request(struct rb_slice subject)
{
    return is_below(subject, RB_S("$SYS.REQ.")) || is_below(subject, RB_S("$SYS.DEBUG.")) ||
           rb_subject_subset(subject, RB_S("$SYS.ACCOUNT.*.CLAIMS.UPDATE"));
}

bool rb_reserved_request(struct rb_slice subject)
{
    if (rb_slice_starts(subject, RB_S("$JS."))) {
        return rb_reserved_js_api(subject) || rb_reserved_ack(subject) ||
               is_below(subject, RB_S("$JS.SNAPSHOT."));
    }
    return rb_slice_starts(subject, RB_S("$SYS.")) ? is_system_request(subject)
                                                   : is_below(subject, RB_S("$NRG."));
}
