/* A shard is asked to poll only for a client that waits for each acknowledgement of a fast disk. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "js_rig.h"
#include "storage/disk/sim.h"

struct pace {
    const char *config;
    uint32_t in_flight;
    uint64_t disk_ns, pause_ns;
};

/* True if the shard polls after the last of some publishes. */
static bool polls(struct pace pace)
{
    _Atomic uint64_t until_ns[1] = { 0 };
    struct js_rig *rig = js_rig_new(1);
    rig->core.poll_until_ns = until_ns;
    js_rig_listen(rig, "ack");
    js_rig_make(rig, pace.config);
    js_rig_advance(rig, UINT64_C(1000000000));
    rb_sim_disk_set(rig->disk, &(struct rb_sim_disk_options){ .delay_min_ns = pace.disk_ns,
                                                              .delay_max_ns = pace.disk_ns });
    for (uint32_t i = 0; i < 30 + pace.in_flight; i++) {
        while (js_rig_heard(rig, "ack") + pace.in_flight <= i) {
            rig->now_ns += 5000;
            (void)js_rig_turn(rig);
        }
        rig->now_ns += pace.pause_ns;
        js_rig_begin(rig);
        js_rig_publish(rig, "s", "ack", NULL, "m");
        (void)js_rig_turn(rig);
    }
    bool asked = until_ns[0] > rig->now_ns;
    assert_true(until_ns[0] <= rig->now_ns + 1000000);
    rig->core.poll_until_ns = NULL;
    (void)js_rig_free((void **)&rig);
    return asked;
}

#define ON_DISK "{\"name\":\"S\",\"subjects\":[\"s\"]}"
#define IN_MEMORY "{\"name\":\"S\",\"subjects\":[\"s\"],\"storage\":\"memory\"}"

static void only_in_lockstep(void **state)
{
    assert_true(polls((struct pace){ ON_DISK, 1, 100000, 20000 }));
    assert_false(polls((struct pace){ ON_DISK, 1, 100000, 400000 }));
    assert_false(polls((struct pace){ ON_DISK, 1, 3000000, 20000 }));
    assert_false(polls((struct pace){ ON_DISK, 4, 100000, 20000 }));
    assert_false(polls((struct pace){ IN_MEMORY, 1, 100000, 20000 }));
}

int main(void)
{
    const struct CMUnitTest tests[] = { cmocka_unit_test(only_in_lockstep) };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
