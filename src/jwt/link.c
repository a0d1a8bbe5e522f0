/* link.c - gives an account the imports that their exporters permit.
 *
 * The result has the account, and behind it a copy of the exporter for each import. It holds the
 * policies that these point into.
 */
#include "jwt/jwt_inside.h"

#include <stdlib.h>

#include "proto/subject.h"

#define LINK_ARENA_BYTES 640 /* beside the imports */

static const char not_exported[] = "the account does not export it";

/* The system account exports these without saying so. */
#define OWN_EXPORT(kind)                                                                           \
    { .subject = { (const uint8_t *)"$SYS.REQ.ACCOUNT.*." kind,                                    \
                   sizeof("$SYS.REQ.ACCOUNT.*." kind) - 1 },                                       \
      .service = true,                                                                             \
      .restricted = true,                                                                          \
      .response = RB_RESPONSE_STREAM,                                                              \
      .account_token_position = 4 }
static const struct rb_export of_system[] = { OWN_EXPORT("CONNZ"), OWN_EXPORT("STATZ") };

static void note_due(int64_t at_s, int64_t now_s, int64_t *due_s)
{
    if (at_s > now_s && (*due_s == 0 || at_s < *due_s)) {
        *due_s = at_s;
    }
}

static bool has_signed(const struct rb_jwt_account *exporter, const struct rb_jwt *token)
{
    const struct rb_jwt_signer *signer = rb_jwt_signer(exporter, token->issuer);
    return signer != NULL && signer->scope == NULL &&
           rb_jwt_is_signed_by(token, signer->public_key);
}

/* Returns why `export` is not for this import; NULL: it is. */
static const char *why_denied(const struct rb_export *export, const struct rb_jwt_account *exporter,
                              const struct rb_jwt_import *import, struct rb_slice importer,
                              int64_t now_s)
{
    const struct rb_jwt *token = import->activation;
    struct rb_tokens tokens = rb_tokens_over(import->import.subject);
    struct rb_slice at = RB_S("");
    for (uint32_t i = 0; i < export->account_token_position && rb_tokens_next(&tokens, &at); i++) {
    }
    if (!export->restricted || export->account_token_position > 0) {
        return !export->restricted || rb_slice_equal(at, importer)
                   ? NULL
                   : "the subject lacks the importer's key at the export's account token position";
    }
    if (token == NULL) {
        return "the export needs an activation token";
    }
    if ((token->issuer_account.len > 0 || exporter->strict) &&
        rb_jwt_signer(exporter, token->issuer) == NULL) {
        return "the activation token's issuer is no signing key of the exporter";
    }
    if (rb_nkey_is_ml_dsa(token->issuer) && !has_signed(exporter, token)) {
        return "no key of the exporter without a scope has signed the activation token";
    }
    if (rb_jwt_why_untimely(token, now_s) != NULL) {
        return rb_jwt_has_expired(token, now_s) ? "the activation token has expired"
                                                : "the activation token is not yet valid";
    }
    return rb_jwt_is_revoked(export->revocations, token) ? "the activation token is revoked" : NULL;
}

/* Finds the export that an import uses. NULL: *ret_why says why there is none. */
static const struct rb_export *find_export(const struct rb_policy_account *exporter,
                                           const struct rb_jwt_import *import,
                                           struct rb_slice importer, int64_t now_s,
                                           const char **ret_why)
{
    const struct rb_export wanted = { .service = import->import.service,
                                      .subject = import->import.subject };
    const struct rb_export *exact =
        exporter->export_count == 0 ? NULL
                                    : bsearch(&wanted, exporter->exports, exporter->export_count,
                                              sizeof(wanted), rb_jwt_export_order);
    if (exact != NULL) {
        *ret_why = why_denied(exact, exporter->claims, import, importer, now_s);
        return *ret_why == NULL ? exact : NULL;
    }
    *ret_why = not_exported;
    for (uint32_t i = exporter->export_count;
         i-- > 0 && rb_subject_has_wildcard(exporter->exports[i].subject);) {
        const struct rb_export *export = &exporter->exports[i];
        if (export->service == wanted.service &&
            rb_subject_subset(wanted.subject, export->subject)) {
            *ret_why = why_denied(export, exporter->claims, import, importer, now_s);
            if (*ret_why == NULL) {
                return export;
            }
        }
    }
    return NULL;
}

static bool fill(struct rb_policy *policy, const struct rb_policy *read,
                 const struct rb_jwt_linker *linker, int64_t *due_s)
{
    const struct rb_jwt_account *claims = read->accounts[0].claims;
    size_t room = claims->import_count + 1;
    struct rb_policy_account *accounts = rb_arena_take(policy->arena, room * sizeof(*accounts));
    struct rb_import *imports = rb_arena_take(policy->arena, room * sizeof(*imports));
    policy->parts = rb_arena_take(policy->arena, room * sizeof(const struct rb_policy *));
    if (accounts == NULL || imports == NULL || policy->parts == NULL) {
        return false;
    }
    policy->parts[policy->part_count++] = rb_policy_hold(read);
    accounts[0] = read->accounts[0];
    accounts[0].imports = imports;
    for (uint32_t i = 0; i < claims->import_count; i++) {
        const struct rb_jwt_import *import = &claims->imports[i];
        const struct rb_policy *from = linker->find(linker->ctx, import->exporter);
        const char *why = "the account is not known";
        const struct rb_export *export = NULL;
        struct rb_policy_account *exporter = &accounts[policy->part_count];
        if (from != NULL) {
            *exporter = from->accounts[0];
            export = find_export(exporter, import, accounts[0].name, linker->now_s, &why);
        }
        if (from != NULL && export == NULL && why == not_exported &&
            rb_slice_equal(exporter->name, linker->system_account)) {
            exporter->exports = of_system;
            exporter->export_count = sizeof(of_system) / sizeof(of_system[0]);
            export = find_export(exporter, import, accounts[0].name, linker->now_s, &why);
        }
        if (import->activation != NULL) {
            note_due(import->activation->not_before_s, linker->now_s, due_s);
            note_due(import->activation->expires_s, linker->now_s, due_s);
        }
        if (export == NULL) {
            linker->refused(linker->ctx, import, why);
            continue;
        }
        struct rb_import *linked = &imports[accounts[0].import_count++];
        *linked = import->import;
        linked->account = policy->part_count;
        linked->exported = (uint32_t)(export - exporter->exports) + 1;
        policy->parts[policy->part_count++] = rb_policy_hold(from);
    }
    policy->accounts = accounts;
    policy->account_count = policy->part_count;
    return rb_policy_seal(policy) == RB_OK;
}

const struct rb_policy *rb_jwt_link(const struct rb_policy *read,
                                    const struct rb_jwt_linker *linker, int64_t *ret_due_s)
{
    const struct rb_jwt_account *claims = read->accounts[0].claims;
    size_t each = sizeof(struct rb_policy_account) + sizeof(struct rb_import) + 32;
    struct rb_policy *policy;
    *ret_due_s = 0;
    note_due(claims->jwt.expires_s, linker->now_s, ret_due_s);
    if (claims->import_count == 0) {
        return rb_policy_hold(read);
    }
    if (rb_policy_create_sized(LINK_ARENA_BYTES + (claims->import_count + 1) * each, &policy) !=
        RB_OK) {
        return NULL;
    }
    if (!fill(policy, read, linker, ret_due_s)) {
        rb_policy_release(policy);
        return NULL;
    }
    return policy;
}
