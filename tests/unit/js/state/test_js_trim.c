/* Messages that leave a stream many at a time go in slices: other streams go on, what follows waits, and a crash in between leaves
 * nothing half done. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "js/consumer/consumer.h"
#include "js_rig.h"
#include "sim/drivers/disk.h"
#include "test.h"

#define MESSAGES 2000
#define SUBJECTS 50

static const struct {
    const char *config;         /* of the stream, beside name and subjects */
    const char *subject, *body; /* of the request that removes */
    uint64_t left, first;
    bool at_once; /* all go but a few: no slices */
} works[] = {
    { "", "$JS.API.STREAM.PURGE.S", "", 0, 2001, true },
    { "", "$JS.API.STREAM.PURGE.S", "{\"seq\":1990}", 11, 1990, true },
    { "", "$JS.API.STREAM.PURGE.S", "{\"seq\":1500}", 501, 1500 },
    { "", "$JS.API.STREAM.PURGE.S", "{\"keep\":7}", 7, 1994, true },
    { "", "$JS.API.STREAM.PURGE.S", "{\"filter\":\"s.*.x\"}", 0, 2001 },
    { "", "$JS.API.STREAM.PURGE.S", "{\"filter\":\"s.7.*\"}", 1960, 1 },
    { "", "$JS.API.STREAM.PURGE.S", "{\"filter\":\"s.7.x\",\"seq\":1000}", 1980, 1 },
    { "", "$JS.API.STREAM.PURGE.S", "{\"filter\":\"s.7.x\",\"keep\":3}", 1963, 1 },
    { "", "$JS.API.STREAM.PURGE.S", "{\"filter\":\"s.*.x\",\"keep\":100}", 100, 1901 },
    { "", "$JS.API.STREAM.PURGE.S", "{\"filter\":\"s.*.x\",\"keep\":3000}", 2000, 1 },
    { "", "$JS.API.STREAM.UPDATE.S", "{\"name\":\"S\",\"subjects\":[\"s.>\"],\"max_msgs\":300}",
      300, 1701 },
    { "", "$JS.API.STREAM.UPDATE.S", "{\"name\":\"S\",\"subjects\":[\"s.>\"],\"max_msgs\":10}", 10,
      1991 },
    { "", "$JS.API.STREAM.UPDATE.S",
      "{\"name\":\"S\",\"subjects\":[\"s.>\"],\"max_msgs_per_subject\":2}", 100, 1901 },
    { "\"retention\":\"interest\",", "$JS.API.CONSUMER.DELETE.S.c", "", 0, 2001, true },
    { "\"allow_rollup_hdrs\":true,", "s.7.x", "Nats-Rollup: sub\r\n", 1961, 1 },
    { "\"allow_rollup_hdrs\":true,", "s.7.x", "Nats-Rollup: all\r\n", 1, 2001, true },
    { "\"max_bytes\":100000,", "s.7.x", NULL, 0,
      0 }, /* one large message takes the place of many */
};

static void fill(struct js_rig *rig, const char *config)
{
    char json[256], subject[32];
    (void)snprintf(json, sizeof(json), "{%s\"name\":\"S\",\"subjects\":[\"s.>\"]}", config);
    js_rig_make(rig, json);
    js_rig_make(rig, "{\"name\":\"OTHER\",\"subjects\":[\"other\"]}");
    assert_non_null(js_rig_request(rig, "$JS.API.CONSUMER.DURABLE.CREATE.S.c", NULL,
                                   "{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"c\","
                                   "\"ack_policy\":\"explicit\"}}"));
    for (int i = 0; i < MESSAGES; i++) {
        (void)snprintf(subject, sizeof(subject), "s.%d.x", i % SUBJECTS);
        js_rig_publish(rig, subject, NULL, NULL, "x");
        if (i % 100 == 0) {
            js_rig_settle(rig);
        }
    }
    js_rig_settle(rig);
}

static void begin(struct js_rig *rig, size_t work)
{
    static char large[90000];
    memset(large, 'y', sizeof(large) - 1);
    bool api = works[work].subject[0] == '$';
    js_rig_publish(rig, works[work].subject, "removed", api ? NULL : works[work].body,
                   works[work].body == NULL ? large
                   : api                    ? works[work].body
                                            : "new");
}

static void check(struct js_rig *rig, size_t work)
{
    struct rb_msgstore_state state;
    rb_msgstore_state(js_rig_stream(rig, "S")->store, &state);
    if (works[work].body == NULL) {
        assert_true(state.bytes <= 100000 && state.messages > 100 && state.messages < 400);
        return;
    }
    if (state.messages != works[work].left || state.first_seq != works[work].first) {
        fail_msg("work %zu left %llu messages from %llu on", work,
                 (unsigned long long)state.messages, (unsigned long long)state.first_seq);
    }
}

static void turn(struct js_rig *rig)
{
    uint64_t due = rb_sim_disk_due(rig->disk);
    (void)js_rig_turn(rig);
    rig->now_ns = due != UINT64_MAX && due > rig->now_ns ? due : rig->now_ns + 1000;
}

/* Turns until the command is under way, and some more. False: it was short. */
static bool go_half_way(struct js_rig *rig)
{
    const struct rb_js_group *group = &js_rig_stream(rig, "S")->group;
    uint64_t applied = group->applied;
    while (group->applied == applied) {
        turn(rig);
    }
    for (int i = 0; i < 3 && rb_js_group_suspended(group); i++) {
        turn(rig);
    }
    return rb_js_group_suspended(group);
}

TEST(slices)
{
    uint32_t earlier = 0; /* the other stream stored its message */
    for (size_t work = 0; work < sizeof(works) / sizeof(works[0]); work++) {
        struct js_rig *rig = js_rig_new(work + 1);
        rb_chores_cut_short(&rig->core.chores, work);
        rig->turn_steps_max = MESSAGES / 2;
        js_rig_listen(rig, "removed");
        js_rig_listen(rig, "stored");
        fill(rig, works[work].config);
        begin(rig, work);
        bool suspended = go_half_way(rig);
        assert_false(suspended && works[work].at_once);
        if (suspended) {
            js_rig_publish(rig, "other", "stored", NULL, "x");
            while (js_rig_heard(rig, "stored") == 0) {
                turn(rig);
            }
            earlier += js_rig_heard(rig, "removed") == 0;
        }
        js_rig_settle(rig);
        assert_int_equal(js_rig_heard(rig, "removed"), 1);
        assert_null(strstr(js_rig_nth(rig, "removed", 0)->body, "\"error\""));
        check(rig, work);
        /* What consumers are told comes to the same. */
        struct rb_msgstore_state left;
        rb_msgstore_state(js_rig_stream(rig, "S")->store, &left);
        const char *info = js_rig_request(rig, "$JS.API.CONSUMER.INFO.S.c", NULL, "");
        char pending[48];
        (void)snprintf(pending, sizeof(pending), "\"num_pending\":%llu,",
                       (unsigned long long)left.messages);
        assert_true(strstr(info, "\"err_code\":10014") != NULL || strstr(info, pending) != NULL);
        void *given = rig;
        js_rig_free(&given);
    }
    printf("EARLIER %u\n", earlier);
    assert_true(earlier > 8);
}

TEST(cuts)
{
    for (size_t work = 0; work < sizeof(works) / sizeof(works[0]); work++) {
        struct js_rig *rig = js_rig_new(work + 1);
        rb_chores_cut_short(&rig->core.chores, work);
        fill(rig, works[work].config);
        begin(rig, work);
        (void)go_half_way(rig);
        js_rig_cut(rig, true);
        js_rig_open(rig);
        check(rig, work);
        void *given = rig;
        js_rig_free(&given);
    }
}

/* Consumers learn of a purge in slices, and a monitor page may ask for them by name between two. */
TEST(lists_of_consumers_meanwhile)
{
    enum { CONSUMERS = 9 };
    struct js_rig *rig = js_rig_new(1);
    char subject[64], body[96];
    fill(rig, "");
    for (int i = CONSUMERS; i > 0; i--) { /* not in the order of their names */
        (void)snprintf(subject, sizeof(subject), "$JS.API.CONSUMER.CREATE.S.b%d", i);
        (void)snprintf(body, sizeof(body), "{\"stream_name\":\"S\",\"config\":{\"name\":\"b%d\"}}",
                       i);
        assert_non_null(js_rig_request(rig, subject, NULL, body));
    }
    rig->core.chores.slice_steps = rig->core.chores.turn_steps = 1;
    js_rig_publish(rig, "$JS.API.STREAM.PURGE.S", NULL, NULL, "");
    assert_true(go_half_way(rig));
    rb_js_consumers_sort(js_rig_stream(rig, "S"));
    js_rig_settle(rig);
    for (int i = CONSUMERS; i > 0; i--) {
        (void)snprintf(subject, sizeof(subject), "$JS.API.CONSUMER.INFO.S.b%d", i);
        assert_non_null(strstr(js_rig_request(rig, subject, NULL, ""), "\"num_pending\":0"));
    }
    void *given = rig;
    js_rig_free(&given);
}
