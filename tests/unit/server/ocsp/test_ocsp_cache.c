/* The cache of OCSP responses: its bound and its file. test_ocsp.py has real responses. */
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "server/ocsp/ocsp_inside.h"
#include "test.h"

#define KEY "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA="

static struct rb_log silent = { .fd = -1 };
static struct rb_ocsp *ocsp;
static char directory[32], path[64];
static const struct rb_config_ocsp options = { .cache_dir = directory };

static int set_up(void **state)
{
    (void)snprintf(directory, sizeof(directory), "/tmp/rb_test_ocsp_XXXXXX");
    assert_non_null(mkdtemp(directory));
    (void)snprintf(path, sizeof(path), "%s/cache.json", directory);
    assert_int_equal(rb_ocsp_create(&(struct rb_ocsp_options){ .log = &silent }, &ocsp), RB_OK);
    return 0;
}

static int tear_down(void **state)
{
    rb_ocsp_destroy(ocsp);
    (void)unlink(path);
    return rmdir(directory); /* fails if a temporary file is left */
}

TEST_FIXTURE(set_up, tear_down);

static void put(uint32_t number, int status, size_t len)
{
    static const uint8_t der[RB_OCSP_RESPONSE_BYTES_MAX];
    struct rb_ocsp_question question = { .cert = X509_new() };
    memcpy(question.fingerprint, &number, sizeof(number));
    rb_ocsp_cache_put(ocsp, &question, &(struct rb_ocsp_answer){ .status = status },
                      rb_slice_of(der, len));
    X509_free(question.cert);
}

static void reopen(void)
{
    rb_ocsp_cache_configure(ocsp, NULL);
    assert_int_equal(rb_ocsp_cache_stats(ocsp).revoked_count, 0);
    rb_ocsp_cache_configure(ocsp, &options);
}

TEST(a_full_cache_keeps_its_revocations)
{
    rb_ocsp_cache_configure(ocsp, &options);
    put(0, V_OCSP_CERTSTATUS_REVOKED, 1);
    for (uint32_t i = 1; i < 1000; i++) {
        put(i, V_OCSP_CERTSTATUS_GOOD, RB_OCSP_RESPONSE_BYTES_MAX);
    }
    assert_int_equal(rb_ocsp_cache_stats(ocsp).revoked_count, 1);
    assert_in_range(rb_ocsp_cache_stats(ocsp).good_count, 500, 546);
    ocsp->cache.dirty = false; /* spares the test a large file */
}

TEST(responses_of_any_size_come_back_from_the_file)
{
    rb_ocsp_cache_configure(ocsp, &options);
    put(0, V_OCSP_CERTSTATUS_GOOD, 1);
    put(0, V_OCSP_CERTSTATUS_REVOKED, 1);
    put(1, V_OCSP_CERTSTATUS_REVOKED, 2);
    put(2, V_OCSP_CERTSTATUS_UNKNOWN, 3);
    put(3, V_OCSP_CERTSTATUS_GOOD, RB_OCSP_RESPONSE_BYTES_MAX);
    size_t bytes = ocsp->cache.bytes;
    reopen();
    struct rb_ocsp_cache_stats stats = rb_ocsp_cache_stats(ocsp);
    assert_int_equal(stats.good_count, 1);
    assert_int_equal(stats.revoked_count, 2);
    assert_int_equal(stats.unknown_count, 1);
    assert_int_equal(ocsp->cache.bytes, bytes);
}

TEST(a_damaged_file_gives_no_entry)
{
    static const char *const texts[] = {
        "",
        "[]",
        "{\"" KEY "\": 1}",
        "{\"" KEY "\": {\"resp\": 1}}",
        "{\"" KEY "\": {\"resp\": \"====\"}}",
        "{\"" KEY "\": {\"resp\": \"/wYAAFMyc1R3Tw==\"}}",
        "{\"" KEY KEY "\": {}}",
    };
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        assert_true(rb_ocsp_file_replace(path, rb_slice_text(texts[i])));
        reopen();
        assert_int_equal(ocsp->cache.bytes, 0);
    }
}
