/* run_inside.h - a seed of the simulation of message stores while it runs. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "disks.h"
#include "ringbus/budget.h"
#include "model.h"
#include "store_rig.h"
#include "sweep.h"

#define STORES 3 /* the last one is in memory */
#define SNAPSHOTS_MAX 256
#define GETS_MAX 8
#define PINS 3
#define BODY_MAX 400000
#define ERASED_MAX 4096
#define PIECE_BYTES 65536u /* of a view, per read */

struct snapshot {
    uint64_t index;
    struct model model;
    bool reported;
};

struct subject_store {
    struct run *run;
    struct rb_msgstore *store;
    char directory[16];
    bool memory, open, opened, busy, ending;
    struct model model;
    struct snapshot snapshots[SNAPSHOTS_MAX]; /* of calls; [0]: state at the last opening */
    uint32_t snapshot_count;
    uint64_t reported,
        before; /* log index of the newest reported checkpoint, and of the one before it */
    uint64_t
        erased[ERASED_MAX]; /* ids whose bytes were overwritten: a checkpoint may still list them */
    uint64_t
        erased_from[ERASED_MAX]; /* first checkpoint without it; UINT64_MAX: a crash undid that */
    uint32_t erased_count;
    bool flipped;
    bool is_bucket_slow; /* run_remote.c */
    uint32_t damages;
    uint32_t owed_since;
    const struct rb_msgstore *offered; /* run_mend.c */
    uint64_t owed;                     /* this message was damaged, and no damage was named yet */
};

/** A copy of a store that is being made (run_view.c). */
struct viewing {
    struct subject_store *of; /* NULL: none */
    uint64_t index, at;
    uint32_t file;
    bool ready, reading;
    uint8_t *bytes;
    struct subject_store copy;
};

/** A reader with a pin (run_pin.c). */
struct pinning {
    struct subject_store *of; /* NULL: none */
    struct rb_msgpin *pin;
    struct rb_msgstore_wait wait;
    struct model model;
    uint64_t seq;  /* the last one read */
    uint32_t pace; /* messages per turn */
};

struct pending_get {
    struct rb_msgstore_wait wait;
    struct subject_store *s;
    uint64_t seq;
};

SWEEP_TOTALS(sessions, appends, removes, gets, loads, checkpoints, checkpoint_errors, damages,
             corrupt, scans, pressure, destroyed, moved_back, page_loads, page_fetches, page_drops,
             spills, lost, copies, mended, wiped, remote_gets, put_back);

struct run {
    struct store_rig rig;
    struct seed seed;
    struct totals *totals;
    uint64_t next_id, next_index;
    struct subject_store stores[STORES];
    struct pending_get gets[GETS_MAX];
    bool heads; /* some gets ask only for the head */
    struct rb_sim_disk_options disk;
    uint32_t body_max, busy_permille, remove_permille;
    bool read_faults;
    bool packs; /* its stores compress, at times */
    bool views; /* stores are copied while they work */
    bool mends; /* damaged messages get their text back */
    struct viewing view;
    bool has_pins;
    struct pinning pins[PINS];
    bool pages_leave;
    bool floods; /* its stores get enough messages for bulk pages */
    bool erases; /* a power cut in the middle of one leaves a body that looks damaged */
    uint8_t body[BODY_MAX];
};

/* run.c */
void run_faults(struct run *r, bool on);

/* run_calls.c */
/* The store may not answer any more: a part of its index was damaged in both files, or could not be
 * read. */
bool run_is_lost(struct subject_store *s);
/* Compares the result of get() with a message of the model. */
void run_check_body(struct subject_store *s, uint64_t seq, enum rb_err err,
                    const struct rb_message *found);
/* The same for a message that the store may have removed. */
void run_check_message(struct subject_store *s, const struct model_message *m, uint64_t seq,
                       enum rb_err err, const struct rb_message *found);
/* Appends many short messages. */
void run_flood(struct run *r, struct subject_store *s);
void run_begin_get(struct run *r, struct subject_store *s);
void run_drop_gets(struct run *r, const struct subject_store *s);
void run_on_event(struct store_rig *rig, const struct rb_msgstore_event *event);
/* After a poll: damage has a name. */
void run_check_owed(struct run *r);
void run_on_removed(void *owner, uint64_t seq, uint64_t bytes, struct rb_slice subject);
void run_append_one(struct run *r, struct subject_store *s);
void run_remove_one(struct run *r, struct subject_store *s);
void run_purge_some(struct run *r, struct subject_store *s);
void run_checkpoint(struct run *r, struct subject_store *s);
void run_forget_snapshots(struct subject_store *s);

/* run_view.c */
void run_view_turn(struct run *r);
void run_view_event(struct subject_store *s, const struct rb_msgstore_event *event);
/* Forgets the copy being made: its store is gone. */
void run_view_deinit(struct run *r);

/* run_pin.c */
void run_pins_turn(struct run *r);
void run_pins_erased(const struct subject_store *s, uint64_t seq);
/* Without faults: each reader gets to its end. */
void run_pins_end(struct run *r);
void run_pins_deinit(struct run *r);

/* run_mend.c */
void run_mend_turn(struct run *r);
/** Nobody looks for texts any more: readers need not wait for them. */
void run_mend_end(struct run *r);
/* run_wipe.c */
void run_wipe_turn(struct subject_store *s);
/** The store was opened with the checkpoint of this index. */
void run_wipe_opened(struct subject_store *s, uint64_t index);
/** Without faults: ends all wipes, and looks for erased messages in the files. */
void run_wipe_check(struct run *r, struct subject_store *s);

/* run_remote.c */
/** rb_msgstore_home_options.get_remote. */
enum rb_err run_remote_get(void *owner, uint64_t seq, enum rb_msgstore_reading reading,
                           struct rb_message *ret_message);
void run_remote_turn(struct run *r, struct subject_store *s);
/** From now on readers need not wait for the bucket. */
void run_remote_end(struct run *r);

/* run_open.c */
void run_compare_state(struct subject_store *s);
void run_compare_all(struct subject_store *s, bool bodies);
void run_open_store(struct run *r, struct subject_store *s);
void run_compare_found(struct run *r, struct subject_store *s);
