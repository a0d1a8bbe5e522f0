/* store_rig.h - a home of message stores over any disk, controlled by the test; for tests,
 * simulation and fuzz targets. */
#pragma once

#include "ringbus/msgstore.h"
#include "storage/crypt/seal.h"
#include "sim/drivers/disk.h"

#define STORE_RIG_DAMAGES 64

struct store_rig {
    uint64_t now_ns;
    struct rb_env env;
    struct rb_budget budget;
    struct rb_disk *disk;  /* NULL: memory stores only */
    struct rb_disk *crypt; /* between the home and `disk`; NULL: none */
    struct rb_seal_keys keys;
    struct rb_msgstore_home_options options;
    struct rb_msgstore_home *home;
    bool opened, checkpointed, closed, lost;
    enum rb_err opened_err, checkpoint_err;
    uint64_t checkpoint_index;
    uint32_t loaded_count, checkpoint_count;
    uint32_t damage_count; /* all of them; the first ones are kept */
    char damages[STORE_RIG_DAMAGES][320];
    struct rb_msgstore_wait *loaded; /* last one */
    void (*on_event)(struct store_rig *rig, const struct rb_msgstore_event *event);
    void *ctx;
};

/** Creates a simulated disk with delays of 10 to 100 us, and a home. */
void store_rig_init(struct store_rig *rig, uint64_t seed);
/** The same without a disk. */
void store_rig_init_memory(struct store_rig *rig);
/** After a power loss, or to change options: creates another home over the same disk. */
void store_rig_home(struct store_rig *rig);
/**
 * Takes one turn; time moves to the next event, or by a millisecond. False if the disk has no
 * event.
 */
bool store_rig_turn(struct store_rig *rig);
/** Takes turns until `*flag` is set; false: not after `turns_max` turns. */
bool store_rig_until(struct store_rig *rig, const bool *flag, uint32_t turns_max);
/** Opens a store and waits; returns the error of OPENED. `directory` NULL: in memory. */
enum rb_err store_rig_open(struct store_rig *rig, const char *directory, struct rb_msgstore **ret);
enum rb_err store_rig_checkpoint(struct store_rig *rig, struct rb_msgstore *store, uint64_t index,
                                 struct rb_slice blob);
void store_rig_close(struct store_rig *rig, struct rb_msgstore *store);
void store_rig_destroy_store(struct store_rig *rig, struct rb_msgstore *store);
/** Gets a message, and waits for its body. */
enum rb_err store_rig_get(struct store_rig *rig, struct rb_msgstore *store, uint64_t seq,
                          struct rb_message *ret_message);
/** Simulates a power loss, or the end of the process; a new home opens the remaining data. */
void store_rig_cut(struct store_rig *rig, bool power);
/** Takes turns while the disk has events. */
void store_rig_settle(struct store_rig *rig);
/** True if one of the kept reports of damage contains this text. */
bool store_rig_damage_named(const struct store_rig *rig, const char *text);
/** True if a file contains these bytes. */
bool store_rig_on_disk(const struct store_rig *rig, const char *text);
void store_rig_deinit(struct store_rig *rig);
/** For the homes that are made from now on. */
void store_rig_encrypt(struct store_rig *rig, enum rb_seal_cipher cipher);
/** Makes the budget the first shard's of a pool of 1 GiB. Call before a home is made. */
void store_rig_join(struct store_rig *rig, uint32_t shard_count);
/** The same with a pool of which others hold so much that changed pages of indexes are spilled. */
void store_rig_crowd(struct store_rig *rig);

/** Removes the messages that match `filter` below `below` (0: no limit), but the newest `keep`. Returns how many. */
uint64_t store_rig_purge(struct rb_msgstore *store, struct rb_slice filter, uint64_t below,
                         uint64_t keep);
