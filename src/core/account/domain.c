/* domain.c - see domain.h. */
#include "core/account/domain.h"

#include <stdio.h>

#include "core/account/mapping.h"

#define DOMAIN_SUBJECT_MAX 320
#define SPACE_COUNT 3u

/* The first that matches applies. */
static const struct {
    const char *local, *behind_domain;
} spaces[SPACE_COUNT] = { { "$KV.>", "$KV.>" }, { "$OBJ.>", "$OBJ.>" }, { "$JS.API.>", ">" } };

/* The account's entry of default_js_domain. NULL: it has none. */
static const struct rb_slice *configured_domain(const struct rb_account *account)
{
    const struct rb_core_settings *const settings = account->core->settings;
    for (uint32_t i = 0; i < settings->js_domain_count; i++) {
        if (rb_slice_equal(settings->js_domain_accounts[i], account->name)) {
            return &settings->js_domains[i];
        }
    }
    return NULL;
}

/* Empty: none. The configuration refuses one for an account with JetStream, except for "$G". */
static struct rb_slice default_domain(const struct rb_account *account)
{
    const struct rb_slice *const domain = configured_domain(account);
    const uint32_t index = (uint32_t)(account->policy - account->source->accounts);
    return domain == NULL || (account->core->options.info.jetstream &&
                              rb_policy_jetstream_of(account->source, index) != NULL)
               ? RB_S("")
               : *domain;
}

bool rb_domain_is_open(const struct rb_account *account)
{
    const struct rb_slice *const domain = configured_domain(account);
    return domain != NULL && domain->len == 0;
}

uint32_t rb_domain_mapping_count(const struct rb_account *account)
{
    bool any = account->core->options.info.domain.len > 0 || default_domain(account).len > 0;
    return any ? SPACE_COUNT : 0;
}

enum rb_err rb_domain_add_mappings(const struct rb_account *account, struct rb_mappings *mappings)
{
    struct rb_slice other = default_domain(account);
    struct rb_slice domain = other.len > 0 ? other : account->core->options.info.domain;
    enum rb_err err = RB_OK;
    for (uint32_t i = 0; i < SPACE_COUNT && domain.len > 0 && err == RB_OK; i++) {
        char text[DOMAIN_SUBJECT_MAX], error[RB_MAPPINGS_ERROR_MAX];
        (void)snprintf(text, sizeof(text), "$JS.%.*s.API.%s", RB_S_ARG(domain),
                       spaces[i].behind_domain);
        struct rb_slice local = rb_slice_text(spaces[i].local), prefixed = rb_slice_text(text);
        const struct rb_mapping_target target = { .subject = other.len > 0 ? prefixed : local,
                                                  .weight = 100 };
        const struct rb_mapping mapping = { other.len > 0 ? local : prefixed, &target, 1 };
        err = rb_mappings_add(mappings, &mapping, RB_S(""), error);
    }
    return err;
}
