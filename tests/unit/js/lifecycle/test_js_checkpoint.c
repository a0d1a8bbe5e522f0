/* When the streams of a home write their checkpoints. */
#include <stdio.h>
#include <stdlib.h>

#include "js_rig.h"
#include "test.h"

#define STREAMS 8u
#define BURST 500u
#define SECOND_NS UINT64_C(1000000000)

/* Publishes to each stream, waits, and returns the number of entries in the log. */
static uint64_t publish(struct js_rig *rig, uint32_t count)
{
    char subject[8];
    struct rb_wal_stats stats;
    for (uint32_t i = 0; i < count * STREAMS; i++) {
        (void)snprintf(subject, sizeof(subject), "s%u", i % STREAMS);
        js_rig_publish(rig, subject, "", NULL, "x");
        if (i % BURST == BURST - 1) {
            js_rig_settle(rig);
        }
    }
    for (int i = 0; i < 4; i++) {
        js_rig_advance(rig, SECOND_NS);
        js_rig_settle(rig);
    }
    rb_wal_stats(rig->js->log, &stats);
    return stats.entry_count;
}

/* No stream logs enough for a checkpoint of its own, and each entry takes memory. */
TEST(many_streams_keep_the_log_short_together)
{
    (void)state;
    char config[80];
    struct js_rig *rig = calloc(1, sizeof(*rig));
    assert_non_null(rig);
    js_rig_init(rig, 1);
    js_rig_open(rig);
    for (uint32_t i = 0; i < STREAMS; i++) {
        (void)snprintf(config, sizeof(config), "{\"name\":\"S%u\",\"subjects\":[\"s%u\"]}", i, i);
        js_rig_make(rig, config);
    }
    assert_true(publish(rig, 60000) >= 480000); /* a short log causes no writing */
    assert_true(publish(rig, 10000) < 100000);
    js_rig_close(rig);
    js_rig_deinit(rig);
    free(rig);
}

/* Each publish takes a block of the log, and a new file would be filled with zeroes first. */
TEST(a_client_that_waits_reuses_a_few_files)
{
    struct js_rig *rig = calloc(1, sizeof(*rig));
    struct rb_wal_stats stats;
    assert_non_null(rig);
    js_rig_init(rig, 1);
    rig->wal_file_bytes_min = 1u << 20;
    js_rig_open(rig);
    js_rig_make(rig, "{\"name\":\"S\",\"subjects\":[\"s\"]}");
    for (uint32_t i = 0; i < 8000; i++) {
        js_rig_publish(rig, "s", "in", NULL, "x");
        js_rig_advance(rig, SECOND_NS / 2000);
    }
    rb_wal_stats(rig->js->log, &stats);
    assert_true(stats.bytes >= 30u << 20);
    assert_true(stats.recycled > 0);
    assert_in_range(stats.older_bytes, 0, stats.bytes / 2);
    js_rig_close(rig);
    js_rig_deinit(rig);
    free(rig);
}

/* A filtered purge logs one short entry, and changes pages all over the index. */
TEST(a_pause_frees_the_pages_that_a_purge_changed)
{
    (void)state;
    const uint64_t limit_bytes = 1U << 20;
    struct rb_msgstore_home_stats stats;
    struct js_rig *rig = calloc(1, sizeof(*rig));
    assert_non_null(rig);
    js_rig_init(rig, 1);
    rig->settings.index_bytes = limit_bytes;
    js_rig_open(rig);
    js_rig_make(rig, "{\"name\":\"S\",\"subjects\":[\"*\"]}");
    (void)publish(rig, 30000);
    js_rig_close(rig);
    js_rig_open(rig);
    js_rig_expect(rig, "$JS.API.STREAM.PURGE.S", NULL, "{\"filter\":\"s3\"}", "\"purged\":30000");
    rb_msgstore_home_stats(rig->js->store_home, &stats);
    assert_true(stats.index_bytes > 2 * limit_bytes);
    js_rig_advance(rig, 40 * SECOND_NS);
    js_rig_settle(rig);
    rb_msgstore_home_stats(rig->js->store_home, &stats);
    assert_in_range(stats.index_bytes, 0, limit_bytes);
    js_rig_close(rig);
    js_rig_deinit(rig);
    free(rig);
}
