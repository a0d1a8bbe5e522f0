/* config_diff_operator.c - what a reload cannot change of operator mode and the auth callout. */
#include "server/config/config_diff_inside.h"

#include "jwt/callout.h"
#include "jwt/trust.h"

/* The order does not count. */
static bool same_texts(const struct rb_jwt_texts *a, const struct rb_jwt_texts *b)
{
    bool same = a->count == b->count;
    for (uint32_t i = 0; same && i < a->count; i++) {
        same = rb_jwt_texts_have(b, a->items[i]) && rb_jwt_texts_have(a, b->items[i]);
    }
    return same;
}

static bool same_callout(const struct rb_callout *a, const struct rb_callout *b)
{
    if (a == NULL || b == NULL) {
        return a == b;
    }
    return rb_slice_equal(a->account, b->account) && rb_slice_equal(a->xkey, b->xkey) &&
           same_texts(&a->issuers, &b->issuers) && same_texts(&a->users, &b->users) &&
           same_texts(&a->accounts, &b->accounts);
}

static bool has_operator(const struct rb_trust *trust, struct rb_slice key)
{
    for (uint32_t i = 0; i < trust->operator_count; i++) {
        if (rb_slice_equal(trust->operators[i].jwt.subject, key)) {
            return true;
        }
    }
    return false;
}

void rb_diff_note_operator(const struct rb_config *a, const struct rb_config *b,
                           struct rb_config_changes *changes)
{
    const struct rb_trust *trust = b->policy->trust;
    bool same = true;
    for (uint32_t i = 0; trust != NULL && i < trust->operator_count; i++) {
        same &=
            rb_slice_equal(a->policy->trust->operators[i].jwt.text, trust->operators[i].jwt.text);
    }
    if (!same) {
        rb_diff_note(changes, RB_CHANGE_AUTH, "Reloaded: operator");
    }
}

/* Their JWTs may differ. */
static bool same_operators(const struct rb_trust *a, const struct rb_trust *b)
{
    if (a == NULL || b == NULL) {
        return a == b;
    }
    bool same = a->operator_count == b->operator_count && same_texts(&a->keys, &b->keys);
    for (uint32_t i = 0; same && i < a->operator_count; i++) {
        same = has_operator(b, a->operators[i].jwt.subject) &&
               has_operator(a, b->operators[i].jwt.subject);
    }
    return same;
}

bool rb_diff_check_operator(const struct rb_config *a, const struct rb_config *b, char *error)
{
    const struct rb_config_resolver *x = a->lists->resolver, *y = b->lists->resolver;
    if (!same_callout(a->policy->callout, b->policy->callout)) {
        return rb_diff_refuse(error, "AuthCallout");
    }
    if (!same_operators(a->policy->trust, b->policy->trust)) {
        return rb_diff_refuse(error, "TrustedOperators and TrustedKeys");
    }
    return x == NULL ||
           (x->type == y->type && rb_slice_equal(rb_slice_text(x->dir), rb_slice_text(y->dir))) ||
           rb_diff_refuse(error, "AccountResolver: its type and its dir");
}
