/* admit.c - decides whether a user may log in, and whether it may stay.
 *
 * The checks have nats-server's order and words. A user from an auth callout has no key pair, so it
 * proves nothing by a signature and is no bearer.
 */
#include "jwt/jwt_inside.h"

#include <string.h>
#include <time.h>

#include "base/duration.h"

#define DAY_S 86400
#define LIFETIME_MAX_S (INT64_C(100) * 365 * DAY_S) /* keeps nanoseconds in range */

/* Signing keys */

static bool apply_scope(struct rb_jwt_user *user, const struct rb_jwt_account *account,
                        char why[RB_JWT_WHY_MAX])
{
    const struct rb_jwt_signer *signer = rb_jwt_signer(account, user->jwt.issuer);
    char problem[RB_JWT_WHY_MAX];
    struct rb_jwt_reader reader = { .arena = user->arena, .why = problem };
    if (signer == NULL) {
        return rb_jwt_refuse(why, "User JWT issuer is not known");
    }
    if (!rb_jwt_is_signed_by(&user->jwt, signer->public_key)) {
        return rb_jwt_refuse(why, "User JWT not valid: " RB_JWT_BAD_SIGNATURE);
    }
    user->scope_hash = signer->scope_hash;
    if (signer->scope == NULL) {
        return true;
    }
    if (user->rules.given) {
        return rb_jwt_refuse(
            why, "User JWT is not valid: scoped users require no permissions or limits set");
    }
    if (signer->scope->flaw != NULL) {
        return rb_jwt_refuse(why, "The scope of its signing key is not valid: %s",
                             signer->scope->flaw);
    }
    user->rules = *signer->scope;
    if (user->rules.hours_count == 0) { /* only a user's own zone must exist without them */
        user->rules.zone = RB_S("");
    }
    rb_jwt_fill_template(&reader, &user->rules.lists, &user->jwt, &account->jwt);
    user->permissions = rb_jwt_permissions(&reader, &user->rules.lists);
    return !reader.failed ||
           rb_jwt_refuse(why, "User JWT generated invalid permissions: %s", problem);
}

/* Networks */

/* Writes an IPv4 address as IPv6 has it. Returns the bits that were put in front. */
static uint32_t widen(const struct rb_addr *addr, uint8_t ret_ip[16])
{
    static const uint8_t mapped[12] = { [10] = 0xff, [11] = 0xff };
    size_t front = addr->family == 4 ? sizeof(mapped) : 0;
    memcpy(ret_ip, mapped, front);
    memcpy(ret_ip + front, addr->ip, 16 - front);
    return (uint32_t)front * 8;
}

static bool is_within(const struct rb_jwt_network *network, const struct rb_addr *peer)
{
    uint8_t base[16], ip[16];
    uint32_t bits = widen(&network->addr, base) + network->prefix_bits;
    bool narrow = widen(peer, ip) > 0 && bits < 96; /* "::/0" has no IPv4 addresses */
    return peer->family != 0 && !narrow && memcmp(base, ip, bits / 8) == 0 &&
           (bits % 8 == 0 || (base[bits / 8] ^ ip[bits / 8]) >> (8 - bits % 8) == 0);
}

static bool check_networks(const struct rb_jwt_rules *rules, const struct rb_addr *peer,
                           char why[RB_JWT_WHY_MAX])
{
    char ip[RB_ADDR_TEXT_MAX];
    for (uint32_t i = 0; i < rules->network_count; i++) {
        if (is_within(&rules->networks[i], peer)) {
            return true;
        }
    }
    return rules->network_count == 0 ||
           rb_jwt_refuse(why, "Bad src Ip %s",
                         peer->family == 0 ? "(none)" : rb_addr_format_ip(peer, ip));
}

/* Hours */

/* `zone` NULL: the server's own. */
static int64_t offset_at(const struct rb_zone *zone, int64_t at_s)
{
    const time_t at = at_s;
    struct tm local;
    return zone != NULL                       ? rb_zone_offset(zone, at_s)
           : localtime_r(&at, &local) == NULL ? 0
                                              : local.tm_gmtoff;
}

/* Returns the seconds until the last of the ranges ends that have begun; 0: none has. */
static int64_t hours_left(const struct rb_jwt_rules *rules, const struct rb_zone *zone, bool utc,
                          int64_t now_s)
{
    int64_t offset = utc ? 0 : offset_at(zone, now_s), left_s = 0;
    int64_t clock_s = (now_s + offset + DAY_S) % DAY_S;
    for (uint32_t i = 0; i < rules->hours_count; i++) {
        int64_t length_s = (rules->hours[i].end_s - rules->hours[i].start_s + DAY_S) % DAY_S;
        int64_t rest_s = length_s - (clock_s - rules->hours[i].start_s + DAY_S) % DAY_S;
        left_s = rest_s > left_s ? rest_s : left_s;
    }
    /* Summer time may begin or end before the range does. */
    int64_t shift_s = utc || left_s == 0 ? 0 : offset_at(zone, now_s + left_s) - offset;
    return left_s > shift_s ? left_s - shift_s : left_s;
}

/* Shortens *left_s to the end of the hours. */
static bool check_hours(const struct rb_jwt_rules *rules, const struct rb_jwt_login *login,
                        int64_t *left_s, char why[RB_JWT_WHY_MAX])
{
    bool utc = rb_slice_equal(rules->zone, RB_S("UTC"));
    bool named = rules->zone.len > 0 && !utc && !rb_slice_equal(rules->zone, RB_S("Local"));
    const struct rb_zone *zone = named ? rb_zone_find(login->zones, rules->zone) : NULL;
    if (named && zone == NULL) {
        return rb_jwt_refuse(why, "times_location \"%.*s\" is no time zone of this machine",
                             RB_S_ARG(rules->zone));
    }
    if (rules->hours_count == 0) {
        return true;
    }
    int64_t hours_s = hours_left(rules, zone, utc, (int64_t)(login->wall_ns / RB_SECOND_NS));
    *left_s = *left_s == 0 || hours_s < *left_s ? hours_s : *left_s;
    return hours_s > 0 || rb_jwt_refuse(why, "Outside connect times");
}

/* The login */

static bool is_barred_bearer(const struct rb_jwt_user *user, const struct rb_jwt_account *account)
{
    return user->rules.bearer && !user->delegated && account->no_bearers;
}

/* Returns why the user may not log in; NULL: none of these reasons. */
static const char *why_refused(const struct rb_jwt_user *user, const struct rb_jwt_account *account,
                               const struct rb_jwt_login *login, int64_t now_s)
{
    bool proves = !user->rules.bearer && !user->delegated;
    if (account != NULL && rb_jwt_has_expired(&account->jwt, now_s)) {
        return account->jwt.expires_s == account->operator_expires_s ? RB_TRUST_EXPIRED
                                                                     : "Account JWT has expired";
    }
    if (account != NULL && is_barred_bearer(user, account)) {
        return "Account does not allow bearer tokens";
    }
    if ((user->rules.types & login->type) == 0) {
        return "Connection type not allowed";
    }
    if (account == NULL && rb_nkey_is_ml_dsa(user->jwt.issuer)) {
        return "User JWT issuer is not known";
    }
    if (proves && account != NULL &&
        (rb_nkey_algorithm_of(user->jwt.subject) & account->barred_algorithms) != 0) {
        return RB_AUTH_BARRED_ALGORITHM;
    }
    if (proves && !rb_nkey_verify_nonce(user->jwt.public_key, login->nonce, login->signature,
                                        rb_nkey_use_of(login->type))) {
        return login->signature.len == 0 ? "Signature missing" : "Signature not verified";
    }
    return account != NULL && rb_jwt_is_revoked(account->revocations, &user->jwt)
               ? "User authentication revoked"
               : NULL;
}

enum rb_jwt_admission rb_jwt_admit(struct rb_jwt_user *user, const struct rb_jwt_account *account,
                                   const struct rb_jwt_login *login, uint64_t *ret_lifetime_ns,
                                   char why[RB_JWT_WHY_MAX])
{
    int64_t now_s = (int64_t)(login->wall_ns / RB_SECOND_NS);
    const char *reason = rb_jwt_why_untimely(&user->jwt, now_s);
    if (reason != NULL) {
        (void)rb_jwt_refuse(why, "User JWT no longer valid: %s", reason);
        return RB_JWT_REFUSED;
    }
    if (account != NULL && !apply_scope(user, account, why)) {
        return RB_JWT_REFUSED;
    }
    struct rb_jwt_rules rules = user->rules;
    /* Those of a scope lie in the account's JWT, which the user may outlive. */
    user->rules.network_count = user->rules.hours_count = 0;
    user->rules.zone = RB_S("");
    if (rules.proxy_required && !login->by_proxy) {
        (void)rb_jwt_refuse(why, "proxy connection required");
        return RB_JWT_NEEDS_PROXY;
    }
    reason = why_refused(user, account, login, now_s);
    int64_t left_s = user->jwt.expires_s > 0 ? user->jwt.expires_s - now_s : 0;
    if ((reason != NULL && !rb_jwt_refuse(why, "%s", reason)) ||
        !check_networks(&rules, login->peer, why) || !check_hours(&rules, login, &left_s, why)) {
        return RB_JWT_REFUSED;
    }
    *ret_lifetime_ns = left_s == 0 || left_s > LIFETIME_MAX_S
                           ? 0
                           : (uint64_t)left_s * RB_SECOND_NS - login->wall_ns % RB_SECOND_NS;
    return RB_JWT_ADMITTED;
}

enum rb_jwt_standing rb_jwt_standing(const struct rb_jwt_user *user,
                                     const struct rb_jwt_account *account, int64_t now_s)
{
    if (account == NULL || rb_jwt_has_expired(&account->jwt, now_s)) {
        return RB_JWT_ACCOUNT_EXPIRED;
    }
    const struct rb_jwt_signer *signer = rb_jwt_signer(account, user->jwt.issuer);
    return is_barred_bearer(user, account)                            ? RB_JWT_NO_BEARERS
           : rb_jwt_is_revoked(account->revocations, &user->jwt)      ? RB_JWT_REVOKED
           : signer == NULL || signer->scope_hash != user->scope_hash ? RB_JWT_SIGNER_CHANGED
                                                                      : RB_JWT_STANDS;
}
