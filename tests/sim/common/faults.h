/* faults.h - the faults of all simulators: their names, their counts, and how they are drawn.
 *
 * disks.h does them to disks, hosts.h to whole servers and their network, js_hosts.h and js_lanes.h
 * to JetStreams without a network. A simulator only picks which, when and where. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#define SIM_FAULTS(X)                                                                              \
    X(KILL, "kill")                                                                                \
    X(POWER_LOSS, "power loss")                                                                    \
    X(STOP, "stop")                                                                                \
    X(BLACKOUT, "power loss of all")                                                               \
    X(PAUSE, "pause")                                                                              \
    X(STALL, "pause of a shard")                                                                   \
    X(RELOAD, "reload")                                                                            \
    X(RESHARD, "start with other shards")                                                          \
    X(STREAM_MOVE, "move of a stream")                                                             \
    X(CLIENT_MOVE, "move of a client")                                                             \
    X(RENAME, "new name")                                                                          \
    X(CLONE, "clone")                                                                              \
    X(CUT, "cut")                                                                                  \
    X(ONE_WAY_CUT, "one-way cut")                                                                  \
    X(BREAK, "broken link")                                                                        \
    X(SLOW_LINK, "slow link")                                                                      \
    X(SLOW_DISK, "slow disk")                                                                      \
    X(HUNG_DISK, "hung disk")                                                                      \
    X(FULL_DISK, "full disk")                                                                      \
    X(FAILING_WRITES, "failing writes")                                                            \
    X(STUCK_WRITES, "stuck writes")                                                                \
    X(LOST_DISK, "lost disk")                                                                      \
    X(LOST_FILE, "lost file")                                                                      \
    X(OLD_BACKUP, "old backup")                                                                    \
    X(FLIP, "flipped bit")                                                                         \
    X(DAMAGE, "damaged file")                                                                      \
    X(SLOW_BUCKET, "slow bucket")                                                                  \
    X(BUCKET_DOWN, "outage of the bucket")                                                         \
    X(FAILING_BUCKET, "failing bucket")                                                            \
    X(LOST_ANSWER, "lost answer of the bucket")                                                    \
    X(LATE_WRITE, "late write to the bucket")

#define SIM_FAULT_ENUM(id, name) FAULT_##id,
/** To do FAULT_NONE to something is to heal it. */
enum sim_fault { FAULT_NONE, SIM_FAULTS(SIM_FAULT_ENUM) FAULT_COUNT };
extern const char *const sim_fault_names[FAULT_COUNT];

struct sim_fault_weight {
    enum sim_fault fault;
    uint32_t weight; /* 0 ends a table */
};

struct seed;
/** Counts a fault, and traces it with whom it hits. */
__attribute__((format(printf, 3, 4))) void sim_fault_note(struct seed *seed, enum sim_fault fault,
                                                          const char *format, ...);
enum sim_fault sim_fault_draw(struct seed *seed, const struct sim_fault_weight *table);
/** Draws a kill, a power loss or a stop. */
enum sim_fault sim_fault_draw_end(struct seed *seed);
/** Draws a kill or a power loss. */
enum sim_fault sim_fault_draw_crash(struct seed *seed);
