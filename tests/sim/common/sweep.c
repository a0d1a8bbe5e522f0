/* sweep.c - seeds in, verdicts out.
 *
 *   PROGRAM --seed N [--trace]   one seed
 *   PROGRAM --seconds S          from --seed (or 1) on until the time is up, with both kinds of seeds
 *   PROGRAM --seeds FROM..TO     a range
 *   PROGRAM --file PATH          seeds listed in a file
 * The first failure ends the run with exit code 1 and the command that repeats it. Every 16th seed runs twice, to see that it
 * does the same. */
#include "sweep.h"

#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "ringbus/check.h"

#define TWICE_EVERY 16
#define TOTALS_MAX 48
#define PROGRAM program_invocation_short_name

static const struct sweep *sweep_of;
static char seed_name[24]; /* of the one that runs */
static uint64_t passed_count, faults[FAULT_COUNT];
static struct {
    char name[48];
    bool is_time;
    uint64_t value;
} totals[TOTALS_MAX];
static uint32_t total_count;

/* ---- counts ---- */

static void name_totals(const char *names)
{
    for (int len; sscanf(names, " %47[^,]%n", totals[total_count].name, &len) == 1;) {
        char *name = totals[total_count].name, *unit = strrchr(name, '_');
        if (unit != NULL && strcmp(unit, "_ns") == 0) {
            totals[total_count].is_time = true;
            *unit = '\0';
        }
        while ((name = strchr(name, '_')) != NULL) {
            *name = ' ';
        }
        names += len + (names[len] == ',');
        total_count++;
        rb_assert(total_count < TOTALS_MAX);
    }
}

static void add_counts(const struct seed *seed, const uint64_t *counts)
{
    for (uint32_t i = 0; i < total_count; i++) {
        if (!totals[i].is_time) {
            totals[i].value += counts[i];
        } else if (counts[i] > totals[i].value) {
            totals[i].value = counts[i];
        }
    }
    for (uint32_t i = 0; i < FAULT_COUNT; i++) {
        faults[i] += seed->faults[i];
    }
}

static void report(bool good)
{
    for (uint32_t i = 0; i < total_count; i++) {
        printf("%s %s %llu%s", i == 0 ? "counts:" : ",", totals[i].name,
               totals[i].value / (totals[i].is_time ? MS : 1), totals[i].is_time ? " ms" : "");
    }
    for (uint32_t i = FAULT_NONE + 1, shown = 0; i < FAULT_COUNT; i++) {
        if (faults[i] > 0) {
            printf("%s %s %" PRIu64, shown++ == 0 ? "\nfaults:" : ",", sim_fault_names[i],
                   faults[i]);
        }
    }
    printf("\n%" PRIu64 " passed, %d failed\n", passed_count, !good);
    fflush(stdout);
}

/* ---- seeds ---- */

/* Returns the seed as it has ended. */
static struct seed run_once(const struct seed *start, uint64_t counts[TOTALS_MAX])
{
    uint8_t *world = calloc(1, sweep_of->world_bytes);
    rb_assert(world != NULL);
    struct seed end;
    memcpy(world + sweep_of->seed_offset, start, sizeof(*start));
    sweep_of->run(world, counts);
    memcpy(&end, world + sweep_of->seed_offset, sizeof(end));
    free(world);
    return end;
}

static bool try_seed(uint64_t number, bool variant, bool trace)
{
    char failure[256] = "";
    uint64_t counts[TOTALS_MAX] = { 0 }, ignored[TOTALS_MAX] = { 0 };
    struct seed start;
    snprintf(seed_name, sizeof(seed_name), "%.*s%" PRIu64, variant, &sweep_of->variant, number);
    seed_begin(&start, number, trace, failure, NULL);
    start.variant = variant;
    struct seed end = run_once(&start, counts);
    add_counts(&end, counts);
    if (!end.failed && number % TWICE_EVERY == 0) {
        const uint64_t digest = end.digest;
        start.trace = false;
        end = run_once(&start, ignored);
        if (end.digest != digest) {
            seed_fail(&end, "the second run of the seed was another one");
        }
    }
    if (end.failed) {
        printf("seed %s: %s\nrepeat: %s --seed %s --trace\n", seed_name, failure, PROGRAM,
               seed_name);
    }
    passed_count += !end.failed;
    return !end.failed;
}

static bool is_variant(const char *name)
{
    return sweep_of->variant != 0 && name[0] == sweep_of->variant;
}

static bool try_file(const char *path, bool trace)
{
    char line[512];
    FILE *file = fopen(path, "r");
    if (file == NULL) {
        fprintf(stderr, "%s: cannot read %s\n", PROGRAM, path);
        return false;
    }
    bool good = true;
    while (good && fgets(line, sizeof(line), file) != NULL) {
        char *digits = line + is_variant(line), *end;
        const uint64_t number = strtoull(digits, &end, 10);
        good = end == digits /* a comment */ || try_seed(number, is_variant(line), trace);
    }
    fclose(file);
    return good;
}

/* ---- the process ---- */

static double seconds_now(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

/* Says which seed it was when an assertion or a sanitizer ends the process. */
static void last_seed(void)
{
    fflush(stdout);
    dprintf(STDERR_FILENO, "\n%s: died in seed %s\n", PROGRAM, seed_name);
}

static void on_abort(int number)
{
    last_seed();
    signal(number, SIG_DFL);
    raise(number);
}

#ifdef __clang__
#pragma clang diagnostic ignored "-Wreserved-identifier" /* the name is the sanitizer's own */
#endif
__attribute__((weak)) void __sanitizer_set_death_callback(void (*callback)(void));

struct arguments {
    uint64_t from, to;
    double seconds;
    const char *file;
    bool trace, variant;
};

static bool parse_arguments(int argc, char **argv, struct arguments *arguments)
{
    *arguments = (struct arguments){ .from = 1, .to = 1 };
    for (int i = 1; i < argc; i++) {
        const char *name = argv[i], *value = i + 1 < argc ? argv[i + 1] : NULL;
        char *end = NULL;
        if (strcmp(name, "--trace") == 0) {
            arguments->trace = true;
            continue;
        }
        if (value == NULL) {
            return false;
        }
        i++;
        if (strncmp(name, "--seed", 6) == 0 && is_variant(value)) {
            arguments->variant = true;
            value++;
        }
        if (strcmp(name, "--seed") == 0) {
            arguments->from = arguments->to = strtoull(value, &end, 10);
        } else if (strcmp(name, "--seeds") == 0) {
            arguments->from = strtoull(value, &end, 10);
            if (strncmp(end, "..", 2) != 0) {
                return false;
            }
            arguments->to = strtoull(end + 2, &end, 10);
        } else if (strcmp(name, "--seconds") == 0) {
            arguments->seconds = strtod(value, &end);
        } else if (strcmp(name, "--file") == 0) {
            arguments->file = value;
            continue;
        }
        if (end == NULL || end == value || *end != '\0') {
            return false;
        }
    }
    return true;
}

int sweep_main(const struct sweep *sweep, int argc, char **argv)
{
    struct arguments arguments;
    sweep_of = sweep;
    if (!parse_arguments(argc, argv, &arguments)) {
        fprintf(stderr,
                "usage: %s [--seed N] [--trace] [--seeds FROM..TO] [--seconds S] [--file PATH]\n",
                PROGRAM);
        return 2;
    }
    name_totals(sweep->totals_names);
    signal(SIGABRT, on_abort);
    signal(SIGSEGV, on_abort);
    if (__sanitizer_set_death_callback != NULL) {
        __sanitizer_set_death_callback(last_seed);
    }
    bool good = true;
    if (arguments.file != NULL) {
        good = try_file(arguments.file, arguments.trace);
    } else if (arguments.seconds > 0) {
        const double end = seconds_now() + arguments.seconds;
        for (uint64_t seed = arguments.from; good && seconds_now() < end; seed++) {
            good = (sweep->variant == 0 || try_seed(seed, true, arguments.trace)) &&
                   try_seed(seed, false, arguments.trace);
        }
    } else {
        for (uint64_t seed = arguments.from; good && seed <= arguments.to; seed++) {
            good = try_seed(seed, arguments.variant, arguments.trace);
        }
    }
    report(good);
    if (!good) {
        _exit(1); /* a failed seed leaves its servers running: a leak report would hide why */
    }
    return 0;
}
