/* An erased message leaves all files of a single server in time: after a restart at any moment, after its stream is
 * deleted, on a full disk, and without a log file for each erasure. */
#include <stdio.h>
#include <string.h>

#include "js_rig.h"
#include "sim/drivers/disk.h"
#include "test.h"

#define MS UINT64_C(1000000)
#define LIMIT_NS (30000 * MS) /* docs/operations.md */
#define SECRET "~secret~"
#define LARGE_BYTES (40u << 10) /* is staged */

static bool some_file_has(struct js_rig *rig, const char *text)
{
    const char *name;
    for (uint32_t i = 0; (name = rb_sim_disk_name(rig->disk, i)) != NULL; i++) {
        uint64_t size = 0;
        const uint8_t *bytes = rb_sim_disk_bytes(rig->disk, name, &size);
        if (size > 0 && memmem(bytes, size, text, strlen(text)) != NULL) {
            return true;
        }
    }
    return false;
}

static void erase(struct js_rig *rig, uint32_t seq)
{
    char request[32];
    (void)snprintf(request, sizeof(request), "{\"seq\":%u}", seq);
    js_rig_expect(rig, "$JS.API.STREAM.MSG.DELETE.S", NULL, request, "\"success\":true");
}

/* Sends `count` messages in two bursts; the last but one is the secret. */
static struct js_rig *fill(void **state, const char *more, uint32_t count, uint32_t bytes)
{
    static char body[LARGE_BYTES + 1];
    char config[128];
    struct js_rig *const rig = *state = js_rig_new(count);
    (void)snprintf(config, sizeof(config), "{\"name\":\"S\",\"subjects\":[\"s.*\"]%s}", more);
    js_rig_make(rig, config);
    for (uint32_t seq = 1; seq <= count; seq++) {
        const bool secret = seq == count - 1;
        memset(body, 'x', bytes);
        body[bytes] = '\0';
        memcpy(body, secret ? SECRET : "~public~", strlen(SECRET));
        js_rig_publish(rig, secret ? "s." SECRET : "s.x", "ack",
                       secret ? "A: " SECRET "\r\n" : NULL, body);
        if (seq == count / 2 || seq == count) {
            js_rig_advance(rig, 200 * MS);
        }
    }
    assert_true(some_file_has(rig, SECRET));
    return rig;
}

static void expect_gone(struct js_rig *rig, uint32_t count)
{
    struct rb_message message;
    js_rig_advance(rig, LIMIT_NS);
    assert_false(some_file_has(rig, SECRET));
    for (uint32_t seq = 1; seq <= count; seq++) {
        assert_int_equal(js_rig_get(rig, js_rig_stream(rig, "S"), seq, &message) == RB_OK,
                         seq != count - 1);
    }
}

TEST(a_restart_forgets_no_erasure)
{
    static const uint32_t pauses_ms[] = { 0, 120, 250, 450 };
    for (uint32_t i = 0; i < 12; i++) {
        struct js_rig *const rig =
            fill(state, i % 2 == 0 ? "" : ",\"compression\":\"s2\"", 10 + i, 900);
        erase(rig, 9 + i);
        js_rig_advance(rig, pauses_ms[i / 3] * MS);
        if (i % 3 == 0) {
            js_rig_close(rig);
        } else {
            js_rig_cut(rig, i % 3 == 1);
        }
        js_rig_open(rig);
        expect_gone(rig, 10 + i);
        js_rig_free(state);
    }
}

TEST(a_staged_message_goes)
{
    struct js_rig *const rig = fill(state, "", 120, LARGE_BYTES);
    assert_true(rb_counter_get(&rig->js->stats.staged) > 0);
    erase(rig, 119);
    expect_gone(rig, 120);
    js_rig_free(state);
}

TEST(the_erasure_outlives_its_stream)
{
    struct js_rig *const rig = fill(state, "", 10, 100);
    erase(rig, 1); /* so that the next one waits for its round */
    js_rig_advance(rig, 1000 * MS);
    js_rig_expect(rig, "s." SECRET, NULL, SECRET, "\"seq\":11");
    erase(rig, 9);
    erase(rig, 11);
    assert_true(js_rig_delete(rig, "S", NULL));
    js_rig_cut(rig, true);
    assert_true(some_file_has(rig, SECRET));
    js_rig_open(rig);
    js_rig_advance(rig, LIMIT_NS);
    assert_false(some_file_has(rig, SECRET));
    js_rig_free(state);
}

TEST(erasures_share_log_files)
{
    struct js_rig *const rig = fill(state, "", 302, 100);
    struct rb_wal_stats before, after;
    rb_wal_stats(rig->js->log, &before);
    for (uint32_t seq = 2; seq <= 301; seq++) {
        erase(rig, seq);
        js_rig_advance(rig, 50 * MS);
    }
    js_rig_advance(rig, LIMIT_NS);
    rb_wal_stats(rig->js->log, &after);
    assert_false(some_file_has(rig, SECRET));
    assert_in_range(after.created + after.recycled - before.created - before.recycled, 1, 10);
    js_rig_free(state);
}

TEST(a_full_disk_delays_it_with_a_warning)
{
    struct js_rig *const rig = fill(state, ",\"compression\":\"s2\"", 40, 900);
    js_rig_close(rig);
    js_rig_open(rig);
    js_rig_advance(rig, 1000 * MS);
    rb_sim_disk_set(rig->disk, &(struct rb_sim_disk_options){ .capacity_bytes = 1 });
    erase(rig, 39);
    js_rig_advance(rig, 3 * LIMIT_NS);
    assert_true(js_rig_logged(rig, "an erased message"));
    rb_sim_disk_set(rig->disk, &(struct rb_sim_disk_options){ 0 });
    expect_gone(rig, 40);
    js_rig_free(state);
}
