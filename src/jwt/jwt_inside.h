/* jwt_inside.h - shared by the files that read claims.
 *
 * A reader remembers its first failure, and each function returns a harmless value after one. So
 * the reading of a claim is a list of fields with one check at its end.
 */
#pragma once

#include <jansson.h>

#include "auth/nkey.h"
#include "auth/policy.h"
#include "jwt/account.h"
#include "jwt/token.h"
#include "jwt/user.h"
#include "ringbus/mem.h"

struct rb_jwt_reader {
    struct rb_arena *arena; /* for all results; NULL: it was refused */
    char *why;              /* [RB_JWT_WHY_MAX] */
    bool failed;
    int64_t version; /* of the token: 1 or 2 */
    json_t *root, *nats;
};

/* reader.c. Keys match in any case, as in Go; null counts as absent; `object` may be NULL. */

__attribute__((format(printf, 2, 3))) void rb_jwt_fail(struct rb_jwt_reader *reader,
                                                       const char *format, ...);
/** Returns zeroed memory; NULL, and the reader fails, when it is refused. */
void *rb_jwt_take(struct rb_jwt_reader *reader, size_t count, size_t item_bytes);
/** Returns a copy that the caller may change, with a NUL behind it. */
struct rb_slice rb_jwt_copy(struct rb_jwt_reader *reader, struct rb_slice text);
json_t *rb_jwt_member(json_t *object, const char *key);
json_t *rb_jwt_object(struct rb_jwt_reader *reader, json_t *object, const char *key);
json_t *rb_jwt_array(struct rb_jwt_reader *reader, json_t *object, const char *key);
/** Returns an item of the array `key` that must be an object. */
json_t *rb_jwt_item(struct rb_jwt_reader *reader, json_t *array, size_t index, const char *key);
/** Returns a text that lives as long as the JSON tree. */
struct rb_slice rb_jwt_peek(struct rb_jwt_reader *reader, json_t *object, const char *key);
struct rb_slice rb_jwt_text(struct rb_jwt_reader *reader, json_t *object, const char *key);
struct rb_jwt_texts rb_jwt_texts(struct rb_jwt_reader *reader, json_t *object, const char *key);
int64_t rb_jwt_int(struct rb_jwt_reader *reader, json_t *object, const char *key, int64_t absent);
/** Reads a limit of connections, subscriptions or bytes: -1 is none, and less permits nothing. */
int64_t rb_jwt_limit(struct rb_jwt_reader *reader, json_t *object, const char *key, int64_t absent);
bool rb_jwt_bool(struct rb_jwt_reader *reader, json_t *object, const char *key);
/** Fails, since `key` is none of that kind. `what` names its place. */
void rb_jwt_fail_key(struct rb_jwt_reader *reader, struct rb_slice key, enum rb_nkey_kind kind,
                     const char *what);
/** Returns the id of a public key, in the arena; any other text as it is. */
struct rb_slice rb_jwt_id(struct rb_jwt_reader *reader, struct rb_slice key);
/** Fails unless `key` is the id of a key of that kind. */
void rb_jwt_need_key(struct rb_jwt_reader *reader, struct rb_slice key, enum rb_nkey_kind kind,
                     const char *what);
/** True for a subject that a JWT may have. Some are of no use to a server, such as "a.>.b". */
bool rb_jwt_is_subject(struct rb_slice text);
/** Fails for any other. */
void rb_jwt_need_subject(struct rb_jwt_reader *reader, struct rb_slice subject, const char *what);
/** Checks "description" and "info_url". */
void rb_jwt_check_info(struct rb_jwt_reader *reader, json_t *object);

/* token.c */

/**
 * Checks header and type of a token, and a signature of Ed25519, and reads the common claims. `type` NULL: any.
 * Call rb_jwt_close in every case.
 */
bool rb_jwt_open(struct rb_jwt_reader *reader, struct rb_slice token, const char *type,
                 enum rb_nkey_kind issuer, struct rb_jwt *ret_jwt);
#define RB_JWT_BAD_SIGNATURE "claim failed V2 signature verification"
/** Fails unless rb_jwt_is_signed_by(). */
void rb_jwt_need_signature(struct rb_jwt_reader *reader, const struct rb_jwt *jwt,
                           struct rb_slice key);
/** Fails unless `key` is a whole public key of that kind, for which the issuer of `jwt` may vouch. */
void rb_jwt_need_public(struct rb_jwt_reader *reader, const struct rb_jwt *jwt, struct rb_slice key,
                        enum rb_nkey_kind kind, const char *what);
/** Checks the subject of an operator, account or user, and sets jwt->public_key. */
void rb_jwt_read_subject(struct rb_jwt_reader *reader, struct rb_jwt *jwt, enum rb_nkey_kind kind);
/** Frees the JSON tree. False: the reader has failed. */
bool rb_jwt_close(struct rb_jwt_reader *reader);
/** Makes a token of `claims` in the arena. Empty: memory refused. */
struct rb_slice rb_jwt_sign(struct rb_arena *arena, const struct rb_nkey *issuer,
                            struct rb_slice claims);

/* rules.c */

/** Reads "pub", "sub" and "resp". */
void rb_jwt_read_lists(struct rb_jwt_reader *reader, json_t *object,
                       struct rb_jwt_lists *ret_lists);
/** Reads those and the limits of a user. `absent` is the value of a number that is left out. */
void rb_jwt_read_rules(struct rb_jwt_reader *reader, json_t *object, int64_t absent,
                       struct rb_jwt_rules *ret_rules);
/** Checks the subjects, and makes permissions of them. NULL: everything is permitted. */
const struct rb_permissions *rb_jwt_permissions(struct rb_jwt_reader *reader,
                                                const struct rb_jwt_lists *lists);
/** Splits "subject queue". False: one of the two is not valid, or `queues` forbids the second. */
bool rb_jwt_split_entry(struct rb_slice text, bool queues, struct rb_perm_entry *ret_entry);

/* rates.c */

/** Reads the limits in the tags. `what` is "account" or "user", for the error. */
struct rb_rates rb_jwt_read_rates(struct rb_jwt_reader *reader, const struct rb_jwt *jwt,
                                  const char *what);
/** True if it has the tag "ringbus.NAME:true", or that without a value. */
bool rb_jwt_read_switch(struct rb_jwt_reader *reader, const struct rb_jwt *jwt, const char *what,
                        const char *name);
/** Sets max_remote and the defaults for the bucket. */
void rb_jwt_read_bucket_tags(struct rb_jwt_reader *reader, const struct rb_jwt *jwt,
                             struct rb_policy_jetstream *jetstream);

/* template.c */

/** Replaces the lists of a scope's template by those for one user. */
void rb_jwt_fill_template(struct rb_jwt_reader *reader, struct rb_jwt_lists *lists,
                          const struct rb_jwt *user, const struct rb_jwt *account);

/* account.c, shares.c, mappings.c */

/** NULL: there are none. */
const struct rb_jwt_revocations *rb_jwt_read_revocations(struct rb_jwt_reader *reader,
                                                         json_t *object);
void rb_jwt_read_exports(struct rb_jwt_reader *reader, struct rb_jwt_account *claims,
                         struct rb_policy_account *account);
void rb_jwt_read_imports(struct rb_jwt_reader *reader, struct rb_jwt_account *claims);
void rb_jwt_read_mappings(struct rb_jwt_reader *reader, struct rb_jwt_account *claims,
                          struct rb_policy_account *account);
/** The order of an account's exports: those without wildcards first, then by kind and subject. */
int rb_jwt_export_order(const void *left, const void *right);
/** Notes the first part of an account that has to be left out. Returns false. */
bool rb_jwt_leave_out(struct rb_jwt_reader *reader, struct rb_jwt_account *claims, const char *what,
                      struct rb_slice subject, const char *why);
/** False: the part `what` is left out, since a server cannot use its subject. */
bool rb_jwt_can_use(struct rb_jwt_reader *reader, struct rb_jwt_account *claims, const char *what,
                    struct rb_slice subject);
/**
 * Fills in {{account-hash()}}, and {{account-hash-import()}} if there is an `exporter`, in a copy.
 * False: the part `what` is left out.
 */
bool rb_jwt_fill_hashes(struct rb_jwt_reader *reader, struct rb_jwt_account *claims,
                        const char *what, struct rb_slice exporter, struct rb_slice *subject);
