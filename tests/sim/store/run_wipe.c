/* run_wipe.c - erased messages leave all files of their store, whatever came between (msgwipe.h). */
#include <string.h>

#include "ringbus/msgwipe.h"
#include "run_inside.h"
#include "sim/drivers/disk.h"

#define TRACE_BYTES 16u /* of a body, by which it is recognized */
#define CHECKPOINTS_MAX 16u

void run_wipe_turn(struct subject_store *s)
{
    if (rb_msgwipe_state(s->store) == RB_MSGWIPE_DUE) {
        rb_msgwipe_begin(s->store);
    }
}

void run_wipe_opened(struct subject_store *s, uint64_t index)
{
    for (uint32_t i = 0; i < s->erased_count; i++) {
        s->erased_from[i] = index < s->erased_from[i] ? UINT64_MAX : s->erased_from[i];
    }
}

static void search_file(struct run *r, struct subject_store *s, const char *name)
{
    uint64_t size = 0;
    const uint8_t *bytes = rb_sim_disk_bytes(r->rig.disk, name, &size);
    for (uint32_t i = 0; i < s->erased_count && size > 0; i++) {
        uint8_t trace[TRACE_BYTES];
        model_body(trace, s->erased[i], TRACE_BYTES);
        if (s->erased_from[i] != UINT64_MAX && memmem(bytes, size, trace, TRACE_BYTES) != NULL) {
            seed_fail(&r->seed, "%s has the erased body %llu", name,
                      (unsigned long long)s->erased[i]);
        }
    }
}

/* Damage may stop a compaction, and leaves files aside. */
void run_wipe_check(struct run *r, struct subject_store *s)
{
    if (s->erased_count == 0 || s->flipped || r->read_faults || r->view.of == s ||
        r->disk.capacity_bytes != 0) {
        return;
    }
    for (uint32_t i = 0; i < CHECKPOINTS_MAX && rb_msgwipe_state(s->store) != RB_MSGWIPE_NONE;
         i++) {
        run_wipe_turn(s);
        store_rig_settle(&r->rig);
        run_checkpoint(r, s);
        store_rig_settle(&r->rig);
    }
    if (rb_msgwipe_state(s->store) != RB_MSGWIPE_NONE) {
        seed_fail(&r->seed, "%s: a wipe that never ends", s->directory);
    }
    const char *name;
    for (uint32_t i = 0; (name = rb_sim_disk_name(r->rig.disk, i)) != NULL; i++) {
        if (strncmp(name, s->directory, strlen(s->directory)) == 0 &&
            strstr(name, ".aside") == NULL) {
            search_file(r, s, name);
        }
    }
    r->totals->wiped += s->erased_count;
}
