/* account.c - reads an account's JWT: limits, signing keys, revocations, auth callout.
 *
 * A token is refused for what the `jwt` library of NATS refuses. An export, import or mapping that
 * only a server finds unusable is left out, as nats-server does, so that the rest of a stored
 * account keeps working.
 */
#include "jwt/jwt_inside.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "proto/node_hash.h"
#include "proto/subject.h"
#include "proto/transform.h"

#define ACCOUNT_ARENA_BYTES 1152 /* beside the token */

/* Unusable parts */

bool rb_jwt_leave_out(struct rb_jwt_reader *reader, struct rb_jwt_account *claims, const char *what,
                      struct rb_slice subject, const char *why)
{
    char text[RB_JWT_WHY_MAX];
    if (claims->left_out == NULL) {
        (void)rb_jwt_refuse(text, "%s \"%.*s\": %s", what, RB_S_ARG(subject), why);
        claims->left_out = (const char *)rb_jwt_copy(reader, rb_slice_text(text)).ptr;
    }
    return false;
}

bool rb_jwt_can_use(struct rb_jwt_reader *reader, struct rb_jwt_account *claims, const char *what,
                    struct rb_slice subject)
{
    return rb_subject_valid(subject) ||
           rb_jwt_leave_out(reader, claims, what, subject, "it is not a valid subject");
}

bool rb_jwt_fill_hashes(struct rb_jwt_reader *reader, struct rb_jwt_account *claims,
                        const char *what, struct rb_slice exporter, struct rb_slice *subject)
{
    char own[RB_NODE_HASH_LEN + 1], other[RB_NODE_HASH_LEN + 1] = "", error[RB_TRANSFORM_ERROR_MAX];
    if (subject->len == 0 || memmem(subject->ptr, subject->len, "{{", 2) == NULL) {
        return true;
    }
    rb_node_hash(claims->jwt.subject, own);
    if (exporter.len > 0) {
        rb_node_hash(exporter, other);
    }
    const struct rb_transform_accounts hashes = { .own = rb_slice_text(own),
                                                  .imported = rb_slice_text(other) };
    struct rb_slice copy = rb_jwt_copy(reader, *subject);
    if (reader->failed) {
        return false;
    }
    if (rb_transform_expand((uint8_t *)(uintptr_t)copy.ptr, &copy.len, &hashes, error) != RB_OK) {
        return rb_jwt_leave_out(reader, claims, what, *subject, error);
    }
    *subject = copy;
    return true;
}

/* Revocations and signing keys; both begin with their key. */

static int by_key(const void *left, const void *right)
{
    return rb_slice_order(*(const struct rb_slice *)left, *(const struct rb_slice *)right);
}

const struct rb_jwt_revocations *rb_jwt_read_revocations(struct rb_jwt_reader *reader,
                                                         json_t *object)
{
    json_t *map = rb_jwt_object(reader, object, "revocations"), *value;
    const char *key;
    size_t count = json_object_size(map);
    struct rb_jwt_revocations *list =
        count == 0 ? NULL : rb_jwt_take(reader, 1, sizeof(*list) + count * sizeof(list->items[0]));
    if (list == NULL) {
        return NULL;
    }
    json_object_foreach(map, key, value)
    {
        if (!json_is_integer(value)) {
            rb_jwt_fail(reader, "the revocation of \"%s\" is not an integer", key);
        }
        list->items[list->count++] =
            (struct rb_jwt_revocation){ rb_jwt_id(reader, rb_jwt_copy(reader, rb_slice_text(key))),
                                        json_integer_value(value) };
    }
    qsort(list->items, list->count, sizeof(list->items[0]), by_key);
    return list;
}

static bool voids(const struct rb_jwt_revocations *list, struct rb_slice key, int64_t issued_s)
{
    const struct rb_jwt_revocation *found =
        bsearch(&key, list->items, list->count, sizeof(list->items[0]), by_key);
    return found != NULL && found->until_s >= issued_s;
}

bool rb_jwt_is_revoked(const struct rb_jwt_revocations *revocations, const struct rb_jwt *jwt)
{
    return revocations != NULL && (voids(revocations, jwt->subject, jwt->issued_s) ||
                                   voids(revocations, RB_S("*"), jwt->issued_s));
}

static uint32_t count_of(const struct rb_jwt_revocations *list)
{
    return list == NULL ? 0 : list->count;
}

bool rb_jwt_account_precedes(const struct rb_jwt_account *account,
                             const struct rb_jwt_account *other)
{
    return account->jwt.issued_s != other->jwt.issued_s
               ? account->jwt.issued_s < other->jwt.issued_s
               : count_of(account->revocations) < count_of(other->revocations);
}

static void read_scope(struct rb_jwt_reader *reader, json_t *scope, struct rb_jwt_signer *signer)
{
    json_t *template = rb_jwt_object(reader, scope, "template");
    struct rb_jwt_rules *rules = rb_jwt_take(reader, 1, sizeof(*rules));
    char *text = template == NULL ? NULL : json_dumps(template, JSON_COMPACT | JSON_SORT_KEYS);
    (void)rb_jwt_peek(reader, scope, "role");
    (void)rb_jwt_peek(reader, scope, "description");
    if (!rb_slice_equal(rb_jwt_peek(reader, scope, "kind"), RB_S("user_scope"))) {
        rb_jwt_fail(reader, "unknown signing key scope");
    } else if (template != NULL && text == NULL) {
        rb_jwt_fail(reader, "out of memory");
    } else if (rules != NULL) {
        rb_jwt_read_rules(reader, template, -1, rules);
    }
    *signer = (struct rb_jwt_signer){ .key = rb_jwt_text(reader, scope, "key"),
                                      .scope = rules,
                                      .scope_hash = rb_slice_hash(rb_slice_text(text)) | 1 };
    free(text);
}

static bool is_allowed(const struct rb_jwt_account *claims, struct rb_slice key)
{
    return (rb_nkey_algorithm_of(key) & claims->barred_algorithms) == 0;
}

/* `own`: the id of the account's own key. */
static void read_signers(struct rb_jwt_reader *reader, struct rb_jwt_account *claims,
                         struct rb_slice own, bool strict)
{
    json_t *array = rb_jwt_array(reader, reader->nats, "signing_keys");
    size_t count = json_array_size(array);
    struct rb_jwt_signer *signers = rb_jwt_take(reader, count + 1, sizeof(*signers));
    if (signers == NULL) {
        return;
    }
    for (size_t i = 0; i < count; i++) {
        const json_t *item = json_array_get(array, i);
        struct rb_jwt_signer *signer = &signers[claims->signer_count];
        if (json_is_string(item)) {
            *signer = (struct rb_jwt_signer){ .key = rb_jwt_copy(
                                                  reader, rb_slice_text(json_string_value(item))) };
        } else {
            read_scope(reader, rb_jwt_item(reader, array, i, "signing_keys"), signer);
        }
        rb_jwt_need_public(reader, &claims->jwt, signer->key, RB_NKEY_ACCOUNT, "signing key");
        signer->public_key = signer->key;
        signer->key = rb_jwt_id(reader, signer->key);
        if (signer->scope != NULL && signer->scope->flaw != NULL) {
            (void)rb_jwt_leave_out(reader, claims, "signing key", signer->key, signer->scope->flaw);
        }
        claims->signer_count += !rb_slice_equal(signer->key, own)
                                    ? is_allowed(claims, signer->key)
                                    : rb_jwt_leave_out(reader, claims, "signing key", signer->key,
                                                       "it is the account's identity key");
    }
    if (!strict && is_allowed(claims, own)) {
        signers[claims->signer_count++] =
            (struct rb_jwt_signer){ .key = own, .public_key = claims->jwt.public_key };
    }
    qsort(signers, claims->signer_count, sizeof(*signers), by_key);
    for (uint32_t i = 1; i < claims->signer_count; i++) {
        if (by_key(&signers[i - 1], &signers[i]) == 0 &&
            signers[i - 1].scope_hash != signers[i].scope_hash) {
            rb_jwt_fail(reader, "signing key \"%.*s\" has two scopes", RB_S_ARG(signers[i].key));
        }
    }
    claims->signers = signers;
}

const struct rb_jwt_signer *rb_jwt_signer(const struct rb_jwt_account *account, struct rb_slice key)
{
    return bsearch(&key, account->signers, account->signer_count, sizeof(*account->signers),
                   by_key);
}

/* Limits */

/* A limit of JetStream. One that is left out is 0, and permits nothing. */
static int64_t read_limit(struct rb_jwt_reader *reader, json_t *limits, const char *key)
{
    int64_t limit = rb_jwt_int(reader, limits, key, 0);
    return limit < 0 ? -1 : limit;
}

/* One that is left out is none. */
static int64_t read_cap(struct rb_jwt_reader *reader, json_t *limits, const char *key)
{
    int64_t cap = rb_jwt_int(reader, limits, key, 0);
    return cap > 0 ? cap : -1;
}

/* True if the limits permit some storage. */
static bool read_storage(struct rb_jwt_reader *reader, json_t *limits,
                         struct rb_policy_jetstream *ret_limits)
{
    ret_limits->max_memory = read_limit(reader, limits, "mem_storage");
    ret_limits->max_storage = read_limit(reader, limits, "disk_storage");
    ret_limits->max_streams = read_limit(reader, limits, "streams");
    ret_limits->max_consumers = read_limit(reader, limits, "consumer");
    ret_limits->max_ack_pending = read_cap(reader, limits, "max_ack_pending");
    ret_limits->memory_max_stream_bytes = read_cap(reader, limits, "mem_max_stream_bytes");
    ret_limits->storage_max_stream_bytes = read_cap(reader, limits, "disk_max_stream_bytes");
    ret_limits->max_bytes_required = rb_jwt_bool(reader, limits, "max_bytes_required");
    return ret_limits->max_memory != 0 || ret_limits->max_storage != 0;
}

/* A tier of another name than R1 to R5 applies to no stream. */
static bool read_tiers(struct rb_jwt_reader *reader, json_t *tiers,
                       struct rb_policy_jetstream *jetstream)
{
    struct rb_policy_jetstream *limits = rb_jwt_take(reader, RB_POLICY_TIERS, sizeof(*limits));
    bool on = false;
    const char *name;
    json_t *tier;
    json_object_foreach(tiers, name, tier)
    {
        struct rb_policy_jetstream read = { 0 };
        const bool stores = read_storage(reader, tier, &read);
        const uint32_t index =
            strlen(name) == 2 && name[0] == 'R' ? (uint32_t)(name[1] - '1') : UINT32_MAX;
        if (name[0] == '\0' || (!json_is_object(tier) && !json_is_null(tier))) {
            rb_jwt_fail(reader, "each tier of JetStream limits needs a name and an object");
        } else if (limits != NULL && index < RB_POLICY_TIERS) {
            on |= stores;
            limits[index] = read;
            jetstream->tier_mask |= (uint8_t)(1u << index);
        }
    }
    jetstream->tiers = limits;
    return on;
}

static const struct rb_policy_jetstream *read_jetstream(struct rb_jwt_reader *reader,
                                                        const struct rb_jwt *jwt, json_t *limits)
{
    struct rb_policy_jetstream read = {};
    rb_jwt_read_bucket_tags(reader, jwt, &read);
    json_t *tiers = rb_jwt_object(reader, limits, "tiered_limits");
    bool on =
        reader->version > 1 && (json_object_size(tiers) > 0 ? read_tiers(reader, tiers, &read)
                                                            : read_storage(reader, limits, &read));
    struct rb_policy_jetstream *kept = on ? rb_jwt_take(reader, 1, sizeof(*kept)) : NULL;
    if (kept != NULL) {
        *kept = read;
    }
    return kept;
}

static void check_count(struct rb_jwt_reader *reader, json_t *limits, const char *key)
{
    int64_t limit = rb_jwt_int(reader, limits, key, 0);
    if (limit != -1 && (int64_t)json_array_size(rb_jwt_array(reader, reader->nats, key)) > limit) {
        rb_jwt_fail(reader, "the account contains more %s than allowed by the operator", key);
    }
}

static void read_limits(struct rb_jwt_reader *reader, struct rb_jwt_account *claims,
                        struct rb_policy_account *account)
{
    json_t *limits = rb_jwt_object(reader, reader->nats, "limits");
    account->limits.connections = rb_jwt_limit(reader, limits, "conn", 0);
    account->limits.subscriptions = rb_jwt_limit(reader, limits, "subs", 0);
    account->limits.payload = rb_jwt_limit(reader, limits, "payload", 0);
    account->limits.leafnodes = rb_jwt_limit(reader, limits, "leaf", 0);
    account->limits.rates = rb_jwt_read_rates(reader, &claims->jwt, "account");
    account->names_publishers =
        rb_jwt_read_switch(reader, &claims->jwt, "account", "publisher_header");
    (void)rb_jwt_int(reader, limits, "data", 0);
    account->jetstream = read_jetstream(reader, &claims->jwt, limits);
    claims->no_bearers = rb_jwt_bool(reader, limits, "disallow_bearer");
    check_count(reader, limits, "imports");
    check_count(reader, limits, "exports");
    /* Without a limit for exports nats-server permits wildcards, whatever "wildcards" says. */
    bool wildcards =
        rb_jwt_bool(reader, limits, "wildcards") || rb_jwt_int(reader, limits, "exports", 0) == -1;
    for (uint32_t i = 0; !wildcards && i < account->export_count; i++) {
        if (rb_subject_has_wildcard(account->exports[i].subject)) {
            rb_jwt_fail(reader, "the account contains wildcard exports that are not allowed by the "
                                "operator");
        }
    }
}

/* The rest */

static void read_callout(struct rb_jwt_reader *reader, struct rb_jwt_account *claims)
{
    json_t *object = rb_jwt_object(reader, reader->nats, "authorization");
    struct rb_callout read = { .account = claims->jwt.subject,
                               .users = rb_jwt_texts(reader, object, "auth_users") };
    read.accounts = rb_jwt_texts(reader, object, "allowed_accounts");
    read.xkey = rb_jwt_text(reader, object, "xkey");
    bool has_ed25519 = false;
    for (uint32_t i = 0; i < read.users.count; i++) {
        rb_jwt_need_key(reader, read.users.items[i], RB_NKEY_USER, "auth user");
        has_ed25519 |= !rb_nkey_is_ml_dsa(read.users.items[i]);
    }
    /* nats-server signs its requests with ML-DSA in these cases, and a service may rely on that. */
    if (read.users.count > 0 &&
        (!has_ed25519 || (claims->barred_algorithms & RB_NKEY_ED25519) != 0)) {
        rb_jwt_fail(reader, RB_CALLOUT_NOT_ML_DSA
                    ": it needs an auth user of Ed25519, and allowed_algorithms must allow that");
    }
    for (uint32_t i = 0; i < read.accounts.count; i++) {
        if (read.accounts.count > 1 || !rb_slice_equal(read.accounts.items[i], RB_S("*"))) {
            rb_jwt_need_key(reader, read.accounts.items[i], RB_NKEY_ACCOUNT, "allowed account");
        }
    }
    if (read.xkey.len > 0) {
        rb_jwt_need_key(reader, read.xkey, RB_NKEY_CURVE, "xkey");
    }
    if (read.users.count == 0 && read.accounts.count > 0) {
        rb_jwt_fail(reader, "External authorization cannot have accounts without users specified");
    }
    struct rb_callout *kept = read.users.count == 0 ? NULL : rb_jwt_take(reader, 1, sizeof(*kept));
    if (kept != NULL) {
        *kept = read;
    }
    claims->callout = kept;
}

static void read_trace(struct rb_jwt_reader *reader, struct rb_jwt_account *claims,
                       struct rb_policy_account *account)
{
    json_t *trace = rb_jwt_object(reader, reader->nats, "trace");
    int64_t sampling = rb_jwt_int(reader, trace, "sampling", 0);
    if (trace == NULL) {
        return;
    }
    account->trace_destination = rb_jwt_text(reader, trace, "dest");
    rb_jwt_need_subject(reader, account->trace_destination, "trace destination");
    if (!rb_jwt_can_use(reader, claims, "trace destination", account->trace_destination)) {
        account->trace_destination = RB_S("");
    } else if (rb_subject_has_wildcard(account->trace_destination) || sampling < 0 ||
               sampling > 100) {
        rb_jwt_fail(reader, "a trace needs a subject without wildcards, and a sampling up to 100");
    } else {
        account->trace_sampling = sampling == 0 ? 100 : (int32_t)sampling;
    }
}

static void read_claims(struct rb_jwt_reader *reader, const struct rb_trust *trust,
                        struct rb_jwt_account *claims, struct rb_policy_account *account)
{
    enum rb_trust_level level = rb_trust_level(trust, claims->jwt.issuer);
    struct rb_jwt_lists defaults;
    if (level < RB_TRUST_STRICT) {
        rb_jwt_fail(reader, "%s",
                    level == RB_TRUST_IDENTITY
                        ? "operator requires issuer to be a signing key"
                        : "account validation failed: not signed by a trusted operator");
        return;
    }
    *account = (struct rb_policy_account){ .name = claims->jwt.subject,
                                           .id = UINT32_MAX,
                                           .claims = claims };
    rb_jwt_need_signature(reader, &claims->jwt, rb_trust_public_key(trust, claims->jwt.issuer));
    rb_jwt_read_subject(reader, &claims->jwt, RB_NKEY_ACCOUNT);
    claims->barred_algorithms = trust->barred_algorithms;
    const int64_t end_s = rb_trust_expiry(trust, claims->jwt.issuer);
    if (end_s != 0 && (claims->jwt.expires_s == 0 || end_s < claims->jwt.expires_s)) {
        claims->jwt.expires_s = end_s;
    }
    claims->operator_expires_s = end_s;
    claims->issuer_level = level;
    claims->strict = rb_jwt_bool(reader, reader->nats, "strict_signing_key_usage");
    rb_jwt_check_info(reader, reader->nats);
    rb_jwt_read_exports(reader, claims, account);
    rb_jwt_read_imports(reader, claims);
    rb_jwt_read_mappings(reader, claims, account);
    read_limits(reader, claims, account);
    const struct rb_slice own = rb_jwt_id(reader, claims->jwt.public_key);
    read_signers(reader, claims, own, claims->strict || level == RB_TRUST_STRICT);
    claims->strict |= !rb_slice_equal(own, account->name) || !is_allowed(claims, own);
    read_callout(reader, claims);
    read_trace(reader, claims, account);
    claims->revocations = rb_jwt_read_revocations(reader, reader->nats);
    rb_jwt_read_lists(reader, rb_jwt_object(reader, reader->nats, "default_permissions"),
                      &defaults);
    claims->default_permissions = rb_jwt_permissions(reader, &defaults);
    /* Replicas have links of their own, so neither value changes anything. */
    struct rb_slice traffic = rb_jwt_peek(reader, reader->nats, "cluster_traffic");
    if (traffic.len > 0 && !rb_slice_equal(traffic, RB_S("system")) &&
        !rb_slice_equal(traffic, RB_S("owner"))) {
        rb_jwt_fail(reader, "unknown cluster traffic option: \"%.*s\"", RB_S_ARG(traffic));
    }
}

struct rb_policy *rb_jwt_account_read(struct rb_slice token, const struct rb_trust *trust,
                                      char why[RB_JWT_WHY_MAX])
{
    struct rb_policy *policy = NULL;
    size_t bytes = ACCOUNT_ARENA_BYTES + (token.len > RB_JWT_BYTES_MAX ? 0 : token.len);
    if (rb_policy_create_sized(bytes, &policy) != RB_OK) {
        (void)rb_jwt_refuse(why, "out of memory");
        return NULL;
    }
    struct rb_jwt_reader reader = { .arena = policy->arena, .why = why };
    struct rb_jwt_account *claims = rb_jwt_take(&reader, 1, sizeof(*claims));
    struct rb_policy_account *account = rb_jwt_take(&reader, 1, sizeof(*account));
    if (claims != NULL && account != NULL &&
        rb_jwt_open(&reader, token, "account", RB_NKEY_OPERATOR, &claims->jwt)) {
        read_claims(&reader, trust, claims, account);
    }
    policy->accounts = account;
    policy->account_count = 1;
    if (!rb_jwt_close(&reader) ||
        (rb_policy_seal(policy) != RB_OK && !rb_jwt_refuse(why, "out of memory"))) {
        rb_policy_release(policy);
        return NULL;
    }
    return policy;
}

bool rb_jwt_account_fits(const struct rb_jwt_account *account, const struct rb_trust *trust)
{
    return account->issuer_level == rb_trust_level(trust, account->jwt.issuer) &&
           account->operator_expires_s == rb_trust_expiry(trust, account->jwt.issuer);
}

bool rb_jwt_account_glance(struct rb_arena *arena, struct rb_slice token,
                           const struct rb_trust *trust, struct rb_jwt *ret_jwt,
                           char why[RB_JWT_WHY_MAX])
{
    struct rb_jwt_reader reader = { .arena = arena, .why = why };
    if (rb_jwt_open(&reader, token, "account", RB_NKEY_OPERATOR, ret_jwt) &&
        rb_trust_level(trust, ret_jwt->issuer) != RB_TRUST_NONE) {
        rb_jwt_need_signature(&reader, ret_jwt, rb_trust_public_key(trust, ret_jwt->issuer));
    }
    return rb_jwt_close(&reader);
}
