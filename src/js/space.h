/* space.h - free space on disk and in memory. Publishes are refused while there is still space to
 * carry out what was accepted. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "js/group/pace.h"
#include "ringbus/disk.h"
#include "ringbus/space.h"

struct rb_js;

/** A file that holds disk space for the logs of a server with replicated streams. Only home 0 has one. */
struct rb_js_ballast {
    struct rb_disk_op op;
    uint64_t held_bytes;
    uint64_t retry_ns; /* it is not made before then */
};

struct rb_js_space {
    struct rb_disk_op op;   /* asks the disk for its free space */
    uint64_t free_bytes;    /* its answer */
    uint64_t reserve_bytes; /* publishes leave this much free; 0: not known yet */
    uint64_t used_bytes;    /* by publishes since the disk was asked */
    uint64_t asking_bytes;  /* `used_bytes` when the disk was asked */
    uint64_t old_bytes;     /* with so much `used_bytes` the answer is out of date */
    uint64_t others_bytes;  /* what other homes and compaction had yet to write at the answer */
    struct rb_space_share share;
    uint64_t asking_claimed_bytes; /* the share's claims when the disk was asked */
    bool memory_spent;             /* the log has the warning */
    bool full;                     /* the disk, as far as the stores and these figures tell */
    struct rb_js_ballast ballast;
    struct rb_js_pace pace; /* bounds the memory of commands that wait for the log */
};

/** Sets a part of the shard's memory budget aside, out of reach of new work. */
void rb_js_space_init(struct rb_js *js);
void rb_js_space_deinit(struct rb_js *js);
/**
 * Between `open` true and false the reserve may be used: for carrying out accepted work, which must
 * not fail.
 */
void rb_js_reserve_open(struct rb_js *js, bool open);
/** False: refuse publishes. The rest of the budget is for connections, requests and deliveries. */
bool rb_js_has_memory(const struct rb_js *js, bool in_memory);
/**
 * Logs, once until there is memory again, that publishes are refused because the budget is spent.
 */
void rb_js_memory_spent(struct rb_js *js);

/**
 * Counts a publish of so many bytes, which go to the log and later to a store. Asks the disk again
 * when so much was published that its last answer is out of date.
 */
void rb_js_space_use(struct rb_js *js, uint64_t bytes);
/** False: refuse publishes to streams on disk. */
bool rb_js_has_space(const struct rb_js *js);
/** Updates `full`. Publishes resume without further action. */
void rb_js_space_turn(struct rb_js *js);
/** Asks the disk; once a second. */
void rb_js_space_ask(struct rb_js *js);
/** Takes the disk's answer. */
void rb_js_space_complete(struct rb_js *js);

/* ballast.c */
/** Call in each turn of a server in a cluster, once its log is open. */
void rb_js_ballast_turn(struct rb_js *js);
/** Takes the completion of `op`. */
void rb_js_ballast_complete(struct rb_js *js);
