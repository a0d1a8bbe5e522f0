/* report.c - the report of a take-over: a set of lines for each verdict, logged in sorted order. */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "js/natsstore/natsstore_inside.h"

#define LINE_BYTES 2048

static const char *const verdicts[RB_NATSSTORE_VERDICTS] = { "taken",   "elsewhere", "inferred",
                                                             "damaged", "left out",  "differs" };

static const char *plural(uint64_t count)
{
    return count == 1 ? "" : "s";
}

void rb_natsstore_init(struct rb_natsstore *store)
{
    (void)pthread_mutex_init(&store->lock, NULL);
    store->report = json_pack("[{}{}{}{}{}{}]");
}

void rb_natsstore_deinit(struct rb_natsstore *store)
{
    json_decref(store->report);
    json_decref(store->manifest);
    store->report = store->manifest = NULL;
    (void)pthread_mutex_destroy(&store->lock);
}

static void add(struct rb_natsstore *store, enum rb_natsstore_verdict verdict,
                struct rb_natsstore_about about, const char *text, json_t *value)
{
    char line[LINE_BYTES];
    if (about.stream == NULL) {
        RB_NATSSTORE_PRINT(line, "%s", text);
    } else if (about.consumer == NULL) {
        RB_NATSSTORE_PRINT(line, "stream '%s > %s': %s", about.account, about.stream, text);
    } else {
        RB_NATSSTORE_PRINT(line, "consumer '%s > %s > %s': %s", about.account, about.stream,
                           about.consumer, text);
    }
    pthread_mutex_lock(&store->lock);
    (void)json_object_set_new_nocheck(json_array_get(store->report, verdict), line, value);
    pthread_mutex_unlock(&store->lock);
}

void rb_natsstore_say(struct rb_natsstore *store, enum rb_natsstore_verdict verdict,
                      struct rb_natsstore_about about, const char *format, ...)
{
    char text[LINE_BYTES];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    add(store, verdict, about, text, json_null());
}

void rb_natsstore_say_obsolete(struct rb_natsstore *store, struct rb_natsstore_about about,
                               const char *text)
{
    add(store, RB_NATSSTORE_LEFT_OUT, about, text, json_true());
}

uint64_t rb_natsstore_differences(struct rb_natsstore *store)
{
    const json_t *obsolete;
    pthread_mutex_lock(&store->lock);
    uint64_t count = json_object_size(json_array_get(store->report, RB_NATSSTORE_DIFFERS)) +
                     json_object_size(json_array_get(store->report, RB_NATSSTORE_DAMAGED));
    RB_NATSSTORE_EACH (line, obsolete, json_array_get(store->report, RB_NATSSTORE_LEFT_OUT)) {
        count += !json_is_true(obsolete);
    }
    pthread_mutex_unlock(&store->lock);
    return count;
}

void rb_natsstore_say_taken(struct rb_natsstore *store, struct rb_natsstore_about about,
                            const struct rb_natsstore_totals *totals)
{
    char text[256], range[64];
    if (totals->messages == 0) {
        RB_NATSSTORE_PRINT(range, "last sequence %" PRIu64, totals->last_seq);
    } else {
        RB_NATSSTORE_PRINT(range, "sequences %" PRIu64 " to %" PRIu64, totals->first_seq,
                           totals->last_seq);
    }
    RB_NATSSTORE_PRINT(
        text, "%s%" PRIu64 " message%s, %" PRIu64 " bytes, %s, %" PRIu64 " consumer%s",
        totals->at_most ? "at most " : "", totals->messages, plural(totals->messages),
        totals->bytes, range, totals->consumers, plural(totals->consumers));
    add(store, RB_NATSSTORE_TAKEN, about, text,
        json_pack("{sIsI}", "messages", (json_int_t)totals->messages, "consumers",
                  (json_int_t)totals->consumers));
}

static int by_text(const void *a, const void *b)
{
    return strcmp(*(const char *const *)a, *(const char *const *)b);
}

static void log_lines(const json_t *lines, enum rb_natsstore_verdict verdict, struct rb_log *log,
                      const char *prefix)
{
    const char **sorted = (const char **)calloc(json_object_size(lines) + 1, sizeof(*sorted));
    const json_t *value;
    size_t count = 0;
    if (sorted == NULL) {
        return;
    }
    RB_NATSSTORE_EACH (line, value, lines) {
        sorted[count++] = line;
    }
    qsort((void *)sorted, count, sizeof(*sorted), by_text);
    for (size_t i = 0; i < count; i++) {
        rb_log_line(log, verdict < RB_NATSSTORE_DAMAGED ? RB_LOG_INF : RB_LOG_WRN, "%s%s: %s",
                    prefix, verdicts[verdict], sorted[i]);
    }
    free((void *)sorted);
}

bool rb_natsstore_log_report(struct rb_natsstore *store, struct rb_log *log, const char *prefix)
{
    size_t counts[RB_NATSSTORE_VERDICTS];
    uint64_t messages = 0, consumers = 0;
    const json_t *totals;
    char elsewhere[64] = "";
    pthread_mutex_lock(&store->lock);
    for (uint32_t verdict = 0; verdict < RB_NATSSTORE_VERDICTS; verdict++) {
        const json_t *lines = json_array_get(store->report, verdict);
        log_lines(lines, (enum rb_natsstore_verdict)verdict, log, prefix);
        counts[verdict] = json_object_size(lines);
    }
    RB_NATSSTORE_EACH (line, totals, json_array_get(store->report, RB_NATSSTORE_TAKEN)) {
        messages += rb_natsstore_number(totals, "messages");
        consumers += rb_natsstore_number(totals, "consumers");
    }
    pthread_mutex_unlock(&store->lock);
    if (counts[RB_NATSSTORE_ELSEWHERE] > 0) {
        RB_NATSSTORE_PRINT(elsewhere, "%zu from other servers, ", counts[RB_NATSSTORE_ELSEWHERE]);
    }
    rb_log_inf(log,
               "%s%zu stream%s taken with %" PRIu64 " message%s and %" PRIu64
               " consumer%s; %s%zu damaged, %zu left out",
               prefix, counts[RB_NATSSTORE_TAKEN], plural(counts[RB_NATSSTORE_TAKEN]), messages,
               plural(messages), consumers, plural(consumers), elsewhere,
               counts[RB_NATSSTORE_DAMAGED], counts[RB_NATSSTORE_LEFT_OUT]);
    return counts[RB_NATSSTORE_DAMAGED] + counts[RB_NATSSTORE_LEFT_OUT] == 0;
}
