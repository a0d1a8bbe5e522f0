/* The edges of JWTs that a running server cannot be brought to: exact times, other networks, each damaged byte. */
#include <stdio.h>
#include <string.h>

#include "jwt/account.h"
#include "jwt/user.h"
#include "jwt_rig.h"
#include "test.h"

#define SECOND_NS UINT64_C(1000000000)
#define HOUR_S 3600
#define MIDNIGHT_S                                                                                 \
    INT64_C(1774742400) /* 2026-03-29, UTC; Berlin's summer time begins an hour later */
#define BEARER "\"bearer_token\":true,"
#define REFUSED (-1)

static struct jwt_rig rig;
static char why[RB_JWT_WHY_MAX];

/* Returns the seconds that the login lasts (0: for ever), or REFUSED. */
static int64_t admit(struct rb_jwt_user *user, struct rb_slice account, int64_t now_s,
                     const char *ip)
{
    struct rb_policy *policy = rb_jwt_account_read(account, &rig.trust, why);
    struct rb_addr peer = { 0 };
    struct rb_zones zones;
    uint64_t lifetime_ns = 0;
    assert_non_null(policy);
    assert_non_null(user);
    assert_true(ip == NULL || rb_addr_parse(ip, 0, &peer) == RB_OK);
    rb_zones_init(&zones, NULL);
    const struct rb_jwt_login login = { .type = RB_TYPE_STANDARD,
                                        .peer = &peer,
                                        .wall_ns = (uint64_t)now_s * SECOND_NS,
                                        .zones = &zones };
    bool admitted = rb_jwt_admit(user, policy->accounts[0].claims, &login, &lifetime_ns, why) ==
                    RB_JWT_ADMITTED;
    rb_zones_deinit(&zones);
    rb_policy_release(policy);
    return admitted ? (int64_t)(lifetime_ns / SECOND_NS) : REFUSED;
}

static int64_t lasts(const char *top, const char *nats, int64_t now_s, const char *ip)
{
    struct rb_jwt_user *user = rb_jwt_user_read(jwt_user(&rig, false, top, nats), why);
    int64_t seconds = admit(user, jwt_account(&rig, "", ""), now_s, ip);
    rb_jwt_user_release(user);
    return seconds;
}

TEST(no_damaged_token_is_read)
{
    struct rb_slice token = jwt_user(&rig, false, "", "");
    uint8_t *bytes = (uint8_t *)(uintptr_t)token.ptr;
    for (size_t i = 0; i < token.len; i++) {
        assert_null(rb_jwt_user_read(rb_slice_of(bytes, i), why));
        bytes[i] ^= 1;
        assert_null(rb_jwt_user_read(token, why));
        bytes[i] ^= 1;
    }
    struct rb_jwt_user *user = rb_jwt_user_read(token, why);
    assert_non_null(user);
    rb_jwt_user_release(user);
}

TEST(an_oversized_token_is_not_looked_at)
{
    assert_null(rb_jwt_account_read(rb_slice_of("x", RB_JWT_BYTES_MAX + 1), &rig.trust, why));
    assert_string_equal(why, "token size 1048577 exceeds maximum of 1048576 bytes");
}

/* With such a key one signature would be right for every text. */
TEST(a_key_of_small_order_signs_nothing)
{
    const uint8_t identity[RB_NKEY_SIGNATURE_BYTES] = { 1 };
    assert_false(rb_nkey_verify(identity, RB_S("any text"), identity));
}

TEST(a_token_holds_from_nbf_until_before_exp)
{
    const char *times = "\"nbf\":1000,\"exp\":2000,";
    assert_int_equal(lasts(times, BEARER, 999, NULL), REFUSED);
    assert_int_equal(lasts(times, BEARER, 1000, NULL), 1000);
    assert_int_equal(lasts(times, BEARER, 1999, NULL), 1);
    assert_int_equal(lasts(times, BEARER, 2000, NULL), REFUSED);
    assert_int_equal(lasts("\"exp\":9223372036854775807,", BEARER, 2000, NULL), 0);
}

TEST(hours_cross_midnight_and_summer_time)
{
    const char *night = BEARER
        "\"times\":[{\"start\":\"22:00:00\",\"end\":\"06:00:00\"}],\"times_location\":\"UTC\",";
    const char *berlin = BEARER "\"times\":[{\"start\":\"22:00:00\",\"end\":\"06:00:00\"}],\"times_"
                                "location\":\"Europe/Berlin\",";
    assert_int_equal(lasts("", night, MIDNIGHT_S - 2 * HOUR_S - 1, NULL), REFUSED);
    assert_int_equal(lasts("", night, MIDNIGHT_S - 2 * HOUR_S, NULL), 8 * HOUR_S);
    assert_int_equal(lasts("", night, MIDNIGHT_S + 6 * HOUR_S - 1, NULL), 1);
    assert_int_equal(lasts("", night, MIDNIGHT_S + 6 * HOUR_S, NULL), REFUSED);
    assert_int_equal(lasts("\"exp\":1774742460,", night, MIDNIGHT_S, NULL), 60);
    assert_int_equal(lasts("", berlin, MIDNIGHT_S, NULL), 4 * HOUR_S);
    assert_int_equal(lasts("", berlin, MIDNIGHT_S + 4 * HOUR_S, NULL), REFUSED);
}

static int64_t max_remote_of(const char *tags)
{
    char claims[512];
    (void)snprintf(claims, sizeof(claims),
                   "{\"iss\":\"@O\",\"sub\":\"@A\",\"nats\":{\"type\":\"account\",\"version\":2,"
                   "\"tags\":[%s],\"limits\":{\"tiered_limits\":{\"R3\":{\"disk_storage\":1}}}}}",
                   tags);
    struct rb_policy *const policy = rb_jwt_account_read(
        jwt_sign(&rig, &rig.root, rb_slice_text(claims), RB_S("")), &rig.trust, why);
    if (policy == NULL) {
        assert_non_null(strstr(why, "tag \"ringbus.max_remote"));
        return INT64_MIN;
    }
    const int64_t bytes = policy->accounts[0].jetstream->max_remote;
    rb_policy_release(policy);
    return bytes;
}

TEST(a_tag_sets_max_remote)
{
    static const char *const wrong[] = {
        "\"ringbus.max_remote\"",         "\"ringbus.max_remote:\"",
        "\"ringbus.max_remote:-2\"",      "\"ringbus.max_remote:9eb\"",
        "\"ringbus.max_remote_bytes:1\"", "\"ringbus.max_remote:1\",\"ringbus.max_remote:2\"",
    };
    assert_int_equal(max_remote_of("\"team:a\""), 0);
    assert_int_equal(max_remote_of("\"ringbus.max_remote: 1.5 gb\""), 3 << 29);
    assert_int_equal(max_remote_of("\"ringbus.max_remote:0\""), 0);
    assert_int_equal(max_remote_of("\"ringbus.max_remote:-1\""), -1);
    assert_int_equal(max_remote_of("\"team:a\",\"RINGBUS.MAX_REMOTE:10GB\""), INT64_C(10) << 30);
    for (size_t i = 0; i < sizeof(wrong) / sizeof(wrong[0]); i++) {
        assert_int_equal(max_remote_of(wrong[i]), INT64_MIN);
    }
}

TEST(networks_of_both_families)
{
    const char *networks = BEARER "\"src\":[\"192.0.2.64/26\",\"2001:db8:80::/41\"],";
    static const char *const inside[] = { "192.0.2.64", "192.0.2.127", "::ffff:192.0.2.65",
                                          "2001:db8:ff::1" };
    static const char *const outside[] = { "192.0.2.63", "192.0.2.128", "::192.0.2.65",
                                           "2001:db8:7f::1", NULL };
    for (size_t i = 0; i < sizeof(inside) / sizeof(inside[0]); i++) {
        assert_int_equal(lasts("", networks, 1, inside[i]), 0);
    }
    for (size_t i = 0; i < sizeof(outside) / sizeof(outside[0]); i++) {
        assert_int_equal(lasts("", networks, 1, outside[i]), REFUSED);
    }
}

/* `wanted`: the lists to subscribe, as "+allowed -denied"; NULL: the user is refused. */
static void expect_filled(const char *template, const char *tags, const char *wanted)
{
    char scope[512], found[512] = "";
    (void)snprintf(scope, sizeof(scope),
                   "\"signing_keys\":[{\"kind\":\"user_scope\",\"key\":\"@K\",\"template\":{" BEARER
                   "\"sub\":%s}}],",
                   template);
    struct rb_jwt_user *user =
        rb_jwt_user_read(jwt_user(&rig, true, "\"name\":\"a b\",", tags), why);
    assert_int_equal(admit(user, jwt_account(&rig, "", scope), 1, NULL),
                     wanted == NULL ? REFUSED : 0);
    for (int deny = 0; wanted != NULL && deny < 2; deny++) {
        const struct rb_perm_list *list =
            deny ? &user->permissions->subscribe_deny : &user->permissions->subscribe_allow;
        for (uint32_t i = 0; i < list->count; i++) {
            (void)snprintf(found + strlen(found), sizeof(found) - strlen(found), "%c%.*s ",
                           "+-"[deny], RB_S_ARG(list->entries[i].subject));
        }
    }
    assert_string_equal(found, wanted == NULL ? "" : wanted);
    rb_jwt_user_release(user);
}

TEST(a_mistake_in_a_template_widens_nothing)
{
    const char *tags = "\"tags\":[\"x:1\",\"x:2\",\"y:3\",\"e:\",\"loop:{{tag(x)}}\"],";
    expect_filled("{\"allow\":[\"{{tag(x)}}.{{ tag(Y) }}.{{tag(x)}}\"]}", tags, "+1.3.1 +2.3.2 ");
    expect_filled("{\"allow\":[\"{{tag(loop)}}\"]}", tags, "+{{tag(x)}} ");
    expect_filled("{\"allow\":[\"a.{{tag(e)}}\",\"b\"]}", tags, "+b ");
    expect_filled("{\"allow\":[\"{{tag(none)}}\"]}", tags, "-> ");
    expect_filled("{\"allow\":[\"{{name()}}\"]}", tags, "-> ");
    expect_filled("{\"deny\":[\"{{name()}}\"]}", tags, NULL);
    expect_filled("{\"deny\":[\"a.{{tag(e)}}\"]}", tags, NULL);
    expect_filled("{\"allow\":[\"{{weather()}}\"]}", tags, NULL);
}

static int setup(void **state)
{
    jwt_rig_init(&rig);
    return 0;
}

static int teardown(void **state)
{
    jwt_rig_deinit(&rig);
    return 0;
}

TEST_GROUP(.setup = setup, .teardown = teardown);
