/* ocsp, ocsp_cache and ocsp_peer: their values, defaults and reload. */
#include "config_rig.h"
#include "server/config/config_diff.h"
#include "test.h"

TEST_FIXTURE(NULL, give_back);

/* A remote's tls block needs no files. */
#define PEER(value) "leafnodes {remotes: [{url: \"tls://h\", tls {ocsp_peer: " value "}}]}"

static struct rb_config_ocsp_peer peer(const char *text)
{
    return load(text).lists->leaf->remotes[0].tls.ocsp_peer;
}

TEST(a_peer_block_is_off_without_verify)
{
    assert_true(peer(PEER("true")).verify);
    assert_true(peer(PEER("{verify: true}")).verify);
    assert_false(peer(PEER("false")).verify);
    assert_false(peer(PEER("{warn_only: true}")).verify);
}

TEST(times_are_seconds_or_durations)
{
    struct rb_ocsp_times times = peer(PEER("{ca_timeout: 0.5, allowed_clockskew: 0, "
                                           "cache_ttl_when_next_update_unset: \"2m\"}"))
                                     .times;
    assert_int_equal(times.timeout_ns, SECOND_NS / 2);
    assert_int_equal(times.skew_ns, 0);
    assert_int_equal(times.ttl_ns, 120 * SECOND_NS);
    times = peer(PEER("{ca_timeout: 0, allowed_clockskew: -1}")).times;
    assert_int_equal(times.timeout_ns, 2 * SECOND_NS);
    assert_int_equal(times.skew_ns, 30 * SECOND_NS);
    assert_int_equal(times.ttl_ns, 3600 * SECOND_NS);
    assert_int_equal(load("ocsp_cache {save_interval: 0.2}").lists->ocsp.save_interval_ns,
                     SECOND_NS);
}

TEST(wrong_values_are_refused)
{
    expect_error("ocsp {mode: often}",
                 "t.conf:1:6: error parsing ocsp config: unsupported ocsp mode \"often\"");
    expect_error("ocsp: 1", "t.conf:1:0: error parsing ocsp config: unsupported type int64");
    expect_error("ocsp_cache {type: redis}",
                 "t.conf:1:12: error parsing OCSP peer cache config, unknown type [redis]");
    expect_error("ocsp_cache {size: 1}",
                 "t.conf:1:12: error parsing OCSP peer cache config, unknown field [\"size\"]");
}

TEST(a_reload_may_change_them)
{
    static struct rb_config_changes changes;
    char error[RB_CONFIG_ERROR_MAX];
    const struct rb_config before = load(""),
                           after = load("ocsp {mode: ALWAYS}, ocsp_cache: false");
    assert_int_equal(after.lists->ocsp.mode, RB_OCSP_ALWAYS);
    assert_int_equal(rb_config_diff(&before, &after, &changes, error), RB_OK);
    assert_string_equal(changes.lines[0], "Reloaded: OCSP");
    assert_string_equal(changes.lines[1], "Reloaded OCSP peer cache");
}
