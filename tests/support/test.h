/* test.h - cmocka, with tests that register themselves. test_main.c runs those of one file in a
 * process, in the order of their lines.
 *
 *   TEST_FIXTURE(setup, teardown);
 *
 *   TEST(a_full_log_refuses)
 *   {
 *       struct fixture *f = *state;
 *   }
 *
 * A test whose name begins with "timed_" runs only with timed checks (limit.h), or by its name.
 */
#pragma once

#include <setjmp.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

/** Begins a test; its body sees `void **state`. */
#define TEST(name) TEST_DEFINE(name, .suite = "own")
/** The same with another set-up and teardown than the file's. Either may be NULL. */
#define TEST_WITH(name, before, after)                                                             \
    TEST_DEFINE(name, .suite = "own", .has_fixture = true, .fixture = { before, after })
/** A test that runs in the groups that name its suite, in whichever file they are. */
#define TEST_IN(suite_name, name) TEST_DEFINE(name, .suite = #suite_name)

/** The set-up and teardown of each test of this file. Either may be NULL. */
#define TEST_FIXTURE(before, after)                                                                \
    TEST_REGISTER(__LINE__, .kind = TEST_KIND_FIXTURE, .fixture = { before, after })

/** One run of some tests, as against one driver. A file without a group has one with the defaults. */
struct test_group {
    const char *name;   /* NULL: the file's */
    const char *suites; /* with blanks between them; NULL: "own", the tests of the group's file */
    const char *only, *skip;           /* patterns of names, as "many_*"; NULL: all, and none */
    const void *state;                 /* *state when each test or its set-up begins */
    CMFixtureFunction setup, teardown; /* once for the group; a *state that they set comes first */
};
/** Takes members of struct test_group. */
#define TEST_GROUP(...) TEST_REGISTER(__LINE__, .kind = TEST_KIND_GROUP, .group = { __VA_ARGS__ })

/**
 * Calls `bool function(void)` after the groups above and before those below. False: it has printed
 * "SKIP WHAT: REASON", and the rest of the file is left out.
 */
#define TEST_STEP(function) TEST_REGISTER(__LINE__, .kind = TEST_KIND_STEP, .step = (function))

/* For the macros above */

enum test_kind { TEST_KIND_TEST, TEST_KIND_FIXTURE, TEST_KIND_GROUP, TEST_KIND_STEP };

struct test_fixture {
    CMFixtureFunction setup, teardown;
};

struct test_entry {
    const char *path;
    int line;
    enum test_kind kind;
    const char *name, *suite;
    CMUnitTestFunction run;
    bool has_fixture;
    struct test_fixture fixture;
    struct test_group group;
    bool (*step)(void);
};

void test_register(const struct test_entry *entry);

#define TEST_DEFINE(function, ...)                                                                 \
    static void function(void **state);                                                            \
    TEST_REGISTER(function, .name = #function, .run = (function), __VA_ARGS__);                    \
    static void function(void **state)

#define TEST_JOIN(a, b) a##b
#define TEST_REGISTER(id, ...)                                                                     \
    static const struct test_entry TEST_JOIN(test_entry_, id);                                     \
    __attribute__((constructor)) static void TEST_JOIN(test_register_, id)(void)                   \
    {                                                                                              \
        test_register(&TEST_JOIN(test_entry_, id));                                                \
    }                                                                                              \
    static const struct test_entry TEST_JOIN(                                                      \
        test_entry_, id) = { .path = __FILE__, .line = __LINE__, __VA_ARGS__ }
