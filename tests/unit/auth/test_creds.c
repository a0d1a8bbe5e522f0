/* test_creds.c - credentials files as people save them. */
#include "auth/creds.h"
#include "test.h"

#define JWT "-----BEGIN NATS USER JWT-----\na.b.c\n------END NATS USER JWT------\n"
#define SEED "-----BEGIN USER NKEY SEED-----\nSUAAA\n------END USER NKEY SEED------\n"

TEST(both_blocks_are_found)
{
    static const char *const files[] = {
        JWT "\n*** IMPORTANT ***\nKeep it secret.\n\n" SEED "\n*******\n",
        "for the edge\n" JWT SEED JWT,
        SEED JWT,
        "\xef\xbb\xbf--- A ---\r\n\r\n  a.b.c \r\n--- A ---\r\n--- B ---\r\n\tSUAAA\r\n--- B ---",
    };
    for (size_t i = 0; i < sizeof(files) / sizeof(files[0]); i++) {
        struct rb_slice jwt, seed;
        assert_true(rb_creds_parse(rb_slice_text(files[i]), &jwt, &seed));
        assert_true(rb_slice_equal(jwt, RB_S("a.b.c")));
        assert_true(rb_slice_equal(seed, RB_S("SUAAA")));
    }
}

TEST(fewer_blocks_are_refused)
{
    static const char *const files[] = { "", "SUAAA\n", JWT, JWT "--- B ---\nSUAAA\n",
                                         JWT "--- B ---\n--- B ---\n" };
    for (size_t i = 0; i < sizeof(files) / sizeof(files[0]); i++) {
        struct rb_slice jwt, seed;
        assert_false(rb_creds_parse(rb_slice_text(files[i]), &jwt, &seed));
    }
}
