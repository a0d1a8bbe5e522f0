/* run.c - one seed of the message stores' simulation.
 *
 *   session: open -> calls for some turns -> close | power cut | kill -> (damage) -> open and
 *   compare
 *
 * What is compared after each opening: the store is exactly the model as of a checkpoint that was
 * begun: the newest one that was reported, or one that was being written. After bits were flipped
 * on purpose it may be an older one, or bodies may be missing; then damage must have been named,
 * and every body given out must still be the one that was appended there.
 *
 * In two seeds of five the index has less memory than it needs: its pages leave and are read again,
 * and bits of checkpoints flip while the store works. The index may be lost then, for a reason, and
 * only then; the session ends with a cut. In one seed of twenty the same holds for an index with
 * room to spare, whose bulk pages leave and are fetched for gets. In a third of the former the budget
 * is short, too, so that changed pages are spilled.
 */

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ringbus/check.h"
#include "model.h"
#include "ringbus/msgtidy.h"
#include "run_inside.h"
#include "seed.h"
#include "store_rig.h"

static void flip(struct run *r, const char *among);

void run_faults(struct run *r, bool on)
{
    struct rb_sim_disk_options disk = r->disk;
    if (!on) {
        disk.write_fail_permille = disk.read_fail_permille = disk.other_fail_permille = 0;
        disk.stuck_permille = 0;
        disk.capacity_bytes = 0;
    }
    rb_sim_disk_set(r->rig.disk, &disk);
}

static void cut(struct run *r)
{
    const enum sim_fault fault = sim_fault_draw_crash(&r->seed);
    sim_fault_note(&r->seed, fault, "the server");
    run_pins_deinit(r);
    store_rig_cut(&r->rig, fault == FAULT_POWER_LOSS);
    run_drop_gets(r, NULL);
    run_view_deinit(r);
    for (int i = 0; i < STORES; i++) {
        r->stores[i].store = NULL;
        r->stores[i].busy = r->stores[i].ending = false;
        r->stores[i].owed = 0;
    }
    model_free(&r->stores[STORES - 1].model);
}

static void open_all(struct run *r)
{
    uint32_t tries = seed_below(&r->seed, 3);
    for (; tries > 0 && !r->seed.failed; tries--) {
        run_faults(r, seed_chance(&r->seed, 500));
        for (int i = 0; i < STORES; i++) {
            run_open_store(r, &r->stores[i]);
        }
        uint32_t turns = seed_below(&r->seed, 60);
        for (uint32_t i = 0; i < turns; i++) {
            store_rig_turn(&r->rig);
        }
        cut(r);
    }
    run_faults(r, false);
    for (int i = 0; i < STORES && !r->seed.failed; i++) {
        struct subject_store *s = &r->stores[i];
        run_open_store(r, s);
        if (!store_rig_until(&r->rig, &s->opened, 200000) || r->rig.opened_err != RB_OK) {
            seed_fail(&r->seed, "%s: cannot be opened: %s", s->directory,
                      rb_err_text(r->rig.opened_err));
        }
    }
    for (int i = 0; i < STORES && !r->seed.failed; i++) {
        if (!r->stores[i].memory) {
            run_compare_found(r, &r->stores[i]);
        }
        r->stores[i].damages = 0;
    }
}

static bool any_lost(struct run *r)
{
    bool lost = false;
    for (int i = 0; i < STORES; i++) {
        lost = lost || (r->stores[i].store != NULL && run_is_lost(&r->stores[i]));
    }
    return lost;
}

/* It draws nothing, so it leaves the other choices of a seed as they are. */
static void tidy_now_and_then(struct run *r, struct subject_store *s)
{
    uint64_t moved_bytes;
    const uint64_t form = r->seed.digest / 8 % 16;
    if (form <= RB_MSGTIDY_PACKED) {
        rb_msgtidy_set_form(s->store, (enum rb_msgtidy_form)form);
    }
    if (r->seed.digest % 8 == 0 && rb_msgtidy_waste(s->store, &moved_bytes) > 0) {
        rb_msgtidy_begin(s->store);
    }
}

static void work(struct run *r)
{
    uint32_t turns = seed_below(&r->seed, seed_chance(&r->seed, 300) ? 30 : 500);
    run_faults(r, true);
    if (r->floods) {
        run_flood(r, &r->stores[seed_below(&r->seed, STORES - 1)]);
    }
    for (uint32_t i = 0; i < turns && !r->seed.failed && !any_lost(r); i++) {
        struct subject_store *s = &r->stores[seed_below(&r->seed, STORES)];
        if (r->pages_leave && seed_chance(&r->seed, 3)) {
            flip(r, ".ckpt");
        }
        if (rb_msgstore_home_pressure(r->rig.home)) {
            r->totals->pressure++;
        } else {
            for (uint32_t n = seed_chance(&r->seed, r->busy_permille) ? seed_below(&r->seed, 60)
                                                                      : seed_below(&r->seed, 3);
                 n > 0; n--) {
                run_append_one(r, s);
            }
        }
        for (uint32_t n = seed_chance(&r->seed, r->remove_permille) ? seed_below(&r->seed, 80) : 0;
             n > 0; n--) {
            run_remove_one(r, s);
        }
        if (seed_chance(&r->seed, r->floods ? 2 : 20)) {
            run_purge_some(r, s);
        }
        if (seed_chance(&r->seed, 10)) {
            uint64_t to = s->model.last + seed_below(&r->seed, 4);
            rb_msgstore_skip(s->store, to);
            model_skip(&s->model, to);
        }
        if (seed_chance(&r->seed, r->floods ? 300 : 60) && !s->memory) {
            run_checkpoint(r, s);
        }
        if (r->packs && seed_chance(&r->seed, 10)) {
            rb_msgstore_compress(s->store, seed_chance(&r->seed, 700));
        }
        for (uint32_t n = seed_below(&r->seed, 4); n > 0; n--) {
            run_begin_get(r, s);
        }
        if (seed_chance(&r->seed, 10)) {
            run_compare_state(s);
        }
        store_rig_turn(&r->rig);
        if (r->views && !any_lost(r)) {
            run_view_turn(r);
        }
        if (r->has_pins && !any_lost(r)) {
            run_pins_turn(r);
        }
        if (r->mends) {
            run_mend_turn(r);
        }
        if (seed_has_bucket(r->seed.number)) {
            run_remote_turn(r, s);
        }
        run_wipe_turn(s);
        tidy_now_and_then(r, s);
        r->totals->spills += rb_msgstore_home_spills(r->rig.home);
        if (!any_lost(r)) {
            run_check_owed(r);
        }
    }
    if (seed_has_bucket(r->seed.number)) {
        run_remote_end(r);
    }
    if (!r->seed.failed && !r->stores[STORES - 1].memory) {
        rb_unreachable("the last store is in memory");
    }
    if (!r->seed.failed) {
        run_compare_all(&r->stores[STORES - 1], true);
    }
}

/* Some bits of files whose names have `among` in them. */
static void flip(struct run *r, const char *among)
{
    for (uint32_t n = sim_disk_name_count(r->rig.disk) == 0 ? 0 : 1 + seed_below(&r->seed, 3);
         n > 0; n--) {
        uint64_t size;
        const char *name = sim_disk_draw_file(&r->seed, r->rig.disk, &size);
        if (name == NULL || strstr(name, among) == NULL) {
            continue;
        }
        uint64_t at = seed_below(
            &r->seed, (uint32_t)(seed_chance(&r->seed, 300) && size > 8192 ? 8192 : size));
        sim_disk_flip(&r->seed, r->rig.disk, name, at, seed_below(&r->seed, 8));
        for (int i = 0; i < STORES; i++) {
            struct subject_store *s = &r->stores[i];
            size_t len = strlen(s->directory);
            s->flipped = s->flipped || (strncmp(name, s->directory, len) == 0 && name[len] == '/');
        }
        r->view.copy.flipped |= strncmp(name, "copy/", 5) == 0;
    }
}

/* Without faults a checkpoint succeeds, whatever failed before: the second time at the latest. */
static void last_checkpoint(struct run *r, struct subject_store *s)
{
    uint64_t index = r->next_index;
    for (int i = 0; i < 2 && s->reported < index && !r->seed.failed; i++) {
        run_checkpoint(r, s);
        store_rig_settle(&r->rig);
    }
    if (s->reported < index) {
        seed_fail(&r->seed, "%s: there can be no checkpoint any more", s->directory);
    }
}

static void close_all(struct run *r)
{
    run_faults(r, false);
    run_mend_end(r);
    run_pins_end(r);
    store_rig_settle(&r->rig);
    for (uint32_t i = 0; i < GETS_MAX; i++) {
        if (r->gets[i].s != NULL) {
            seed_fail(&r->seed, "message %llu was waited for in vain",
                      (unsigned long long)r->gets[i].seq);
        }
    }
    for (int i = 0; i < STORES && !r->seed.failed; i++) {
        if (r->stores[i].busy) {
            seed_fail(&r->seed, "%s: a checkpoint that never ends", r->stores[i].directory);
        } else if (!r->stores[i].memory && seed_chance(&r->seed, 500)) {
            last_checkpoint(r, &r->stores[i]);
            run_wipe_check(r, &r->stores[i]);
        }
        rb_msgstore_close(r->stores[i].store);
    }
    run_view_deinit(r);
    for (uint32_t turns = 0; turns < 200000 && !r->seed.failed; turns++) {
        bool open = false;
        for (int i = 0; i < STORES; i++) {
            open = open || r->stores[i].store != NULL;
        }
        if (!open) {
            break;
        }
        store_rig_turn(&r->rig);
    }
    if (!r->seed.failed && rb_sim_disk_open_count(r->rig.disk) > 0) {
        seed_fail(&r->seed, "files stay open");
    }
    model_free(&r->stores[STORES - 1].model);
    run_drop_gets(r, NULL);
    sim_fault_note(&r->seed, FAULT_STOP, "the server");
}

static void end_session(struct run *r)
{
    struct rb_msgstore_home_stats stats;
    rb_msgstore_home_stats(r->rig.home, &stats);
    r->totals->page_loads += stats.index_loads;
    r->totals->page_fetches += r->floods && stats.index_loads > stats.index_stalls
                                   ? stats.index_loads - stats.index_stalls
                                   : 0;
    r->totals->page_drops += stats.index_drops;
    bool clean = seed_chance(&r->seed, 350) && r->disk.stuck_permille == 0 && !any_lost(r);
    if (clean) {
        close_all(r);
    } else {
        cut(r);
    }
    if (seed_chance(&r->seed, 150)) {
        flip(r, "");
    }
}

static void draw_plan(struct run *r, uint64_t seed)
{
    struct rb_msgstore_home_options *o = &r->rig.options;
    r->pages_leave = seed % 5 == 2 || seed % 5 == 4;
    o->index_bytes = !r->pages_leave ? 0 : seed % 5 == 2 ? 1 : 200000;
    r->floods = seed % 20 == 3;
    r->pages_leave = r->pages_leave || r->floods;
    o->index_cache_bytes = r->floods ? 1 + (seed / 20 % 3) * 65536 : 0;
    o->get_remote = run_remote_get;
    o->segment_bytes = (64 + seed_below(&r->seed, 4) * 64) << 10;
    o->cache_bytes = 1 + seed_below(&r->seed, seed_chance(&r->seed, 500) ? 60000 : 2000000);
    o->behind_bytes = seed_chance(&r->seed, 300) ? 100000 + seed_below(&r->seed, 300000) : 4000000;
    r->body_max = 1 + seed_below(&r->seed, 20000);
    r->busy_permille = seed_below(&r->seed, 700);
    r->erases = seed_chance(&r->seed, 300);
    r->remove_permille = seed_below(&r->seed, r->floods ? 10 : 400); /* changed pages stay */
    r->disk = (struct rb_sim_disk_options){ .delay_min_ns = 1 + seed_below(&r->seed, 100000) };
    r->disk.delay_max_ns = r->disk.delay_min_ns + seed_below(&r->seed, 1000000);
    if (seed_chance(&r->seed, 250)) {
        r->disk.write_fail_permille = seed_below(&r->seed, 20);
    }
    if (seed_chance(&r->seed, 100)) {
        r->disk.stuck_permille = seed_below(&r->seed, 20);
    }
    if (seed_chance(&r->seed, 150)) {
        r->disk.other_fail_permille = seed_below(&r->seed, 20);
    }
    if (seed_chance(&r->seed, 150)) {
        r->disk.read_fail_permille = seed_below(&r->seed, 200);
        r->read_faults = true;
    }
    if (seed_chance(&r->seed, 200)) {
        r->disk.capacity_bytes = 300000 + seed_below(&r->seed, 3000000);
    }
}

static void run_deinit(struct run *r)
{
    run_pins_deinit(r);
    store_rig_cut(&r->rig, true);
    for (int i = 0; i < STORES; i++) {
        run_forget_snapshots(&r->stores[i]);
        model_free(&r->stores[i].model);
    }
    store_rig_deinit(&r->rig);
}

static void run_seed(struct run *r)
{
    const uint64_t seed = r->seed.number;
    r->next_id = r->next_index = 1;
    r->packs =
        seed * UINT64_C(0x9E3779B97F4A7C15) >> 62 == 0; /* a quarter; others stay what they were */
    r->views = seed * UINT64_C(0xD6E8FEB86659FD93) >> 62 == 0;
    r->mends = seed * UINT64_C(0x9E3779B97F4A7C15) >> 63 == 0;
    r->seed.now_ns = &r->rig.now_ns;
    store_rig_init(&r->rig, seed ^ 0x5EED);
    r->rig.ctx = r;
    r->rig.on_event = run_on_event;
    draw_plan(r, seed);
    rb_msgstore_home_destroy(r->rig.home);
    r->has_pins = seed % 11 % 2 == 0 && seed % 11 < 10;
    r->heads = seed % 7 < 2;
    if (r->rig.options.index_bytes != 0 && seed % 3 == 1) {
        store_rig_crowd(&r->rig);
    } else if (seed % 7 == 1 ||
               seed % 7 == 2) { /* gets change what the machine leaves to the cache */
        store_rig_join(&r->rig, 64);
    }
    if (seed_has_keys(seed)) {
        store_rig_encrypt(&r->rig, seed % 2 == 0 ? RB_SEAL_AES : RB_SEAL_CHACHA);
        r->views = false; /* run_view.c plants plain files; whole servers send snapshots */
    }
    store_rig_home(&r->rig);
    for (int i = 0; i < STORES; i++) {
        struct subject_store *s = &r->stores[i];
        s->run = r;
        s->memory = i == STORES - 1;
        s->model.memory = s->memory;
        s->model.first = 1;
        snprintf(s->directory, sizeof(s->directory), "store%d", i);
    }
    uint32_t sessions = 1 + seed_below(&r->seed, 6);
    for (uint32_t i = 0; i <= sessions && !r->seed.failed; i++) {
        open_all(r);
        if (!r->seed.failed && i < sessions) {
            work(r);
        }
        if (!r->seed.failed) {
            end_session(r);
        }
        r->totals->sessions++;
    }
    run_deinit(r);
}

SWEEP_MAIN(run, run_seed, 0)
