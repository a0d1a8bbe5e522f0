/* log_rig.h - a log over any disk, controlled by the test; for tests, the simulation and the fuzz
 * target. */
#pragma once

#include "storage/crypt/seal.h"
#include "sim/drivers/disk.h"
#include "storage/log/wal.h"

#define RIG_DAMAGES_MAX 256

/** Virtual time; with a real disk its own clock. */
struct rig {
    uint64_t now_ns;
    struct rb_env env;
    struct rb_budget budget;
    struct rb_disk *disk;
    struct rb_disk *crypt; /* between the log and `disk`; NULL: none */
    struct rb_seal_keys keys;
    bool simulated;
    struct rb_wal_options options;
    struct rb_wal *log;
    bool opened, stopped, closed, room;
    enum rb_err opened_err, stopped_err;
    struct rb_wal_damage damages[RIG_DAMAGES_MAX];
    uint32_t damage_count;
    uint64_t written_count, failed_count; /* events of writes */
    void (*on_written)(struct rig *rig, struct rb_wal_write *write, enum rb_err err);
    void (*on_read)(struct rig *rig, struct rb_wal_read *read);
    void *ctx;
};

/** A simulated disk, delays of 10 to 100 us. */
void rig_init_sim(struct rig *rig, uint64_t seed);
void rig_init_disk(struct rig *rig, struct rb_disk *disk);
/** Call before the log is created. */
void rig_encrypt(struct rig *rig, enum rb_seal_cipher cipher);
/** Small files: 64 KiB, batches of 16 KiB. */
void rig_small(struct rig *rig);
/** Starts to open the log. */
void rig_create(struct rig *rig);
/** Takes one turn; simulated time moves to the next event. False if there is none. */
bool rig_turn(struct rig *rig);
/** Takes turns until `*flag` is set or nothing is due, at most `turns_max`. Returns *flag. */
bool rig_until(struct rig *rig, const bool *flag, uint32_t turns_max);
/** Takes turns until no write waits. */
void rig_settle(struct rig *rig);
/**
 * Opens the log and waits; returns the error of RB_WAL_OPENED, or RB_ERR_TIMEOUT if that does not
 * come.
 */
enum rb_err rig_open(struct rig *rig);
/** Closes in order, and frees the log. */
void rig_close(struct rig *rig);
/** Simulates a power loss (or only the end of the process); the log is freed, the disk stays. */
void rig_cut(struct rig *rig, bool power);
void rig_deinit(struct rig *rig);
/** Reads one record and waits; its body is copied to `out` (room for `cap`). */
enum rb_err rig_read(struct rig *rig, enum rb_wal_record_kind kind, uint64_t group, uint8_t type,
                     uint64_t index, uint8_t *out, size_t cap, size_t *ret_len, uint64_t *ret_term);
