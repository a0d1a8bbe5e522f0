/* test_main.c - runs the tests that have registered themselves (test.h).
 *
 *   test_js                  every file, each in a process of its own
 *   test_js js_stream        the tests of test_js_stream.c
 *   test_js js_stream NAME   one of them
 *   test_js --list           a line "FILE NAME" for each test
 */
#include "test.h"

#include <fnmatch.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "limit.h"
#include "ringbus/check.h"

#define ENTRIES_MAX 4096
#define EXIT_USAGE 2
#define EXIT_SKIPPED 77 /* as meson and jobs.py read it */

struct file {
    char name[64];     /* "conf" for test_conf.c */
    size_t begin, end; /* of its entries */
};

static const struct test_entry *entries[ENTRIES_MAX]; /* by path and line, once main() runs */
static size_t entry_count;
static const struct test_group default_group = { 0 };

void test_register(const struct test_entry *entry)
{
    rb_assert(entry_count < ENTRIES_MAX);
    entries[entry_count++] = entry;
}

/* Compilers and linkers do not agree on the order of constructors. */
static int compare_places(const void *left, const void *right)
{
    const struct test_entry *const *a = left, *const *b = right;
    const int order = strcmp((*a)->path, (*b)->path);
    return order != 0 ? order : (*a)->line - (*b)->line;
}

/* Moves to the next test_*.c; other files only have suites. `file` is zeroed at first. */
static bool next_file(struct file *file)
{
    while (file->end < entry_count) {
        file->begin = file->end;
        const char *path = entries[file->begin]->path, *slash = strrchr(path, '/');
        while (file->end < entry_count && strcmp(entries[file->end]->path, path) == 0) {
            file->end++;
        }
        if (sscanf(slash == NULL ? path : slash + 1, "test_%63[^.]", file->name) == 1) {
            return true;
        }
    }
    return false;
}

/* ---- which tests a file runs ---- */

static bool has_word(const char *words, const char *word)
{
    const size_t len = strlen(word);
    for (const char *at = words; (at = strstr(at, word)) != NULL; at++) {
        if ((at == words || at[-1] == ' ') && (at[len] == '\0' || at[len] == ' ')) {
            return true;
        }
    }
    return false;
}

static bool group_has(const struct file *file, const struct test_group *group, size_t index)
{
    const struct test_entry *test = entries[index];
    return test->kind == TEST_KIND_TEST &&
           (strcmp(test->suite, "own") != 0 || (index >= file->begin && index < file->end)) &&
           has_word(group->suites == NULL ? "own" : group->suites, test->suite) &&
           (group->only == NULL || fnmatch(group->only, test->name, 0) == 0) &&
           (group->skip == NULL || fnmatch(group->skip, test->name, 0) != 0);
}

static bool has_groups(const struct file *file)
{
    bool found = false;
    for (size_t i = file->begin; i < file->end; i++) {
        found |= entries[i]->kind == TEST_KIND_GROUP;
    }
    return found;
}

static bool file_has(const struct file *file, size_t index)
{
    bool found = !has_groups(file) && group_has(file, &default_group, index);
    for (size_t i = file->begin; i < file->end; i++) {
        found |= entries[i]->kind == TEST_KIND_GROUP && group_has(file, &entries[i]->group, index);
    }
    return found;
}

/* A test that no group runs, or a group without tests, would pass in silence. */
static bool is_complete(const struct file *file)
{
    for (size_t i = file->begin; i < file->end; i++) {
        const struct test_entry *entry = entries[i];
        bool empty = entry->kind == TEST_KIND_GROUP;
        for (size_t k = 0; k < entry_count && empty; k++) {
            empty = !group_has(file, &entry->group, k);
        }
        if (empty || (entry->kind == TEST_KIND_TEST && !file_has(file, i))) {
            (void)fprintf(stderr, "ERROR %s:%d: %s\n", entry->path, entry->line,
                          empty ? "this group has no test" : "no group runs this test");
            return false;
        }
    }
    return true;
}

/* ---- running ---- */

struct run {
    const struct file *file;
    const char *name; /* of the only test; NULL: all */
    bool ran, failed;
};

static struct test_fixture fixture_of(const struct test_entry *test)
{
    const struct test_entry *found = test;
    for (size_t i = 0; i < entry_count && !test->has_fixture; i++) {
        if (entries[i]->kind == TEST_KIND_FIXTURE && strcmp(entries[i]->path, test->path) == 0) {
            rb_assert(found == test); /* a file has one at most */
            found = entries[i];
        }
    }
    return found->fixture;
}

static bool is_wanted(const struct run *run, const char *name)
{
    return run->name != NULL ? strcmp(name, run->name) == 0
                             : runs_timed_checks() || fnmatch("timed_*", name, 0) != 0;
}

static void run_group(struct run *run, const struct test_group *group)
{
    static struct CMUnitTest tests[ENTRIES_MAX];
    size_t count = 0;
    for (size_t i = 0; i < entry_count; i++) {
        if (group_has(run->file, group, i) && is_wanted(run, entries[i]->name)) {
            const struct test_fixture fixture = fixture_of(entries[i]);
            tests[count++] = (struct CMUnitTest){ .name = entries[i]->name,
                                                  .test_func = entries[i]->run,
                                                  .setup_func = fixture.setup,
                                                  .teardown_func = fixture.teardown,
                                                  .initial_state = (void *)group->state };
        }
    }
    if (count > 0) {
        const char *name = group->name == NULL ? run->file->name : group->name;
        print_message("[----------] %s\n", name); /* cmocka 1.1.5 does not print it */
        run->ran = true;
        run->failed |=
            _cmocka_run_group_tests(name, tests, count, group->setup, group->teardown) != 0;
    }
}

/* Returns the exit code. */
static int run_file(const struct file *file, const char *name)
{
    struct run run = { .file = file, .name = name };
    bool goes_on = true;
    if (!is_complete(file)) {
        return EXIT_FAILURE;
    }
    for (size_t i = file->begin; i < file->end && goes_on; i++) {
        if (entries[i]->kind == TEST_KIND_STEP) {
            goes_on = entries[i]->step();
        } else if (entries[i]->kind == TEST_KIND_GROUP) {
            run_group(&run, &entries[i]->group);
        }
    }
    if (goes_on && !has_groups(file)) {
        run_group(&run, &default_group);
    }
    return run.failed ? EXIT_FAILURE : run.ran ? EXIT_SUCCESS : EXIT_SKIPPED;
}

/* Also returns in each child, so that the sanitizers check it as it ends. */
static int run_all(void)
{
    int code = EXIT_SUCCESS;
    for (struct file file = { 0 }; next_file(&file);) {
        int status;
        const pid_t child = fork();
        if (child == 0) {
            return run_file(&file, NULL);
        }
        if (child < 0 || waitpid(child, &status, 0) != child || !WIFEXITED(status) ||
            (WEXITSTATUS(status) != EXIT_SUCCESS && WEXITSTATUS(status) != EXIT_SKIPPED)) {
            (void)fprintf(stderr, "FAILED test_%s.c\n", file.name);
            code = EXIT_FAILURE;
        }
    }
    return code;
}

int main(int argc, char **argv)
{
    qsort(entries, entry_count, sizeof(entries[0]), compare_places);
    if (argc == 1) {
        return run_all();
    }
    const bool lists = argc == 2 && strcmp(argv[1], "--list") == 0;
    for (struct file file = { 0 }; argc <= 3 && next_file(&file);) {
        if (!lists && strcmp(file.name, argv[1]) != 0) {
            continue;
        }
        for (size_t i = 0; i < entry_count; i++) {
            if (!file_has(&file, i)) {
                continue;
            }
            if (lists) {
                printf("%s %s\n", file.name, entries[i]->name);
            } else if (argc == 2 || strcmp(entries[i]->name, argv[2]) == 0) {
                return run_file(&file, argv[2]);
            }
        }
    }
    if (!lists) {
        (void)fprintf(stderr, "no such test\nusage: %s [--list | FILE [NAME]]\n", argv[0]);
    }
    return lists ? EXIT_SUCCESS : EXIT_USAGE;
}
