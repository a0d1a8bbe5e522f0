/* msgstage.h - messages that are written to their segment before they are appended, so that the log
 * needs only their place (docs/internals/storage.md).
 *
 *   want() -> two checkpoints -> ready()
 *   put() -> WRITING -> DURABLE: the log may name its place -> rb_msgstore_append() -> end()
 *
 * 1. put() guesses the sequence: the one after the last message that was appended or put.
 * 2. rb_msgstore_append() takes the oldest staged record in place of a copy if it gets the same
 *    message: sequence, time, and the slices that put() got. Any other append, or the end() of a
 *    record that was not taken, makes all staged records void. Their messages are appended as usual.
 * 3. A place that was DURABLE stays readable by read(), also when its record is void and after a
 *    power cut, until both checkpoints were begun after end().
 * 4. Checkpoints that are begun while staging is wanted, or while a record has not ended, are flagged.
 *    A store with a flagged checkpoint is opened without cutting or removing files.
 * 5. keep() lets an owner that has not read all its places yet write a checkpoint that costs none.
 */
#pragma once

#include "ringbus/msgstore.h"

struct rb_msgstage;

enum rb_msgstage_state {
    RB_MSGSTAGE_WRITING, /* a poll of the store's home ends this */
    RB_MSGSTAGE_DURABLE,
    RB_MSGSTAGE_FAILED, /* void, or the disk did not take it: do not name its place */
};

struct rb_msgstage_place {
    uint64_t serial, checksum; /* of the segment; of the record */
    uint32_t offset;
    uint32_t subject_bytes, payload_bytes;
};

/** Rule 4. Only for file stores. */
void rb_msgstage_want(struct rb_msgstore *store, bool wanted);
/** True if staging is wanted and both checkpoints are flagged. */
bool rb_msgstage_ready(const struct rb_msgstore *store);
/** False: no checkpoint is flagged, so no replay reads a place. */
bool rb_msgstage_flagged(const struct rb_msgstore *store);
/** True while a record has not ended. */
bool rb_msgstage_busy(const struct rb_msgstore *store);

/** Rule 5: call right before a checkpoint begins. It is flagged, and no file goes because of it. */
void rb_msgstage_keep(struct rb_msgstore *store);

/**
 * Copies a message to the end of the store; message->seq is ignored. *ret_staged is valid until
 * end(), or until the store is closed; the addresses of the message's slices stay the caller's for as long.
 * RB_ERR_BUSY: not ready, or void records have not ended, or the home is under pressure, or the
 * store compresses; RB_ERR_INVALID; RB_ERR_MEMORY.
 */
[[nodiscard]] enum rb_err rb_msgstage_put(struct rb_msgstore *store,
                                          const struct rb_message *message,
                                          struct rb_msgstage **ret_staged);
enum rb_msgstage_state rb_msgstage_state(const struct rb_msgstage *staged);
struct rb_msgstage_place rb_msgstage_place(const struct rb_msgstage *staged);
/** Call when the message was appended, or never will be. False: its record was not taken. */
bool rb_msgstage_end(struct rb_msgstage *staged);

/** Pages of one segment that hold places, for a caller that reads them itself. All zero: none yet. */
struct rb_msgstage_window {
    uint64_t serial, start;
    uint32_t len;
    uint8_t *bytes; /* the caller's */
};
#define RB_MSGSTAGE_NAME_BYTES 128u

/** Lengthens the window to a place. False: that lies before it, in another segment, or beyond `bytes_max`. An empty window takes any. */
bool rb_msgstage_cover(struct rb_msgstage_window *window, const struct rb_msgstage_place *place,
                       uint32_t bytes_max);
/** The names that a segment may have, from `index` 0 on. False: there are no more. */
bool rb_msgstage_name(const struct rb_msgstore *store, uint64_t serial, uint32_t index,
                      char out[RB_MSGSTAGE_NAME_BYTES]);
/**
 * The payload at a place in a window, of which `read_bytes` were read. RB_ERR_MISSING: something else
 * is there; RB_ERR_CORRUPT: it was erased.
 */
[[nodiscard]] enum rb_err rb_msgstage_find(const struct rb_msgstore *store,
                                           const struct rb_msgstage_window *window,
                                           uint64_t read_bytes,
                                           const struct rb_msgstage_place *place,
                                           const uint8_t **ret_payload);

/**
 * After a restart: reads the payload at a place into payload[place->payload_bytes]. Waits for the
 * disk. RB_ERR_CORRUPT: it was erased, or is damaged, which a DAMAGED event says. RB_ERR_IO,
 * RB_ERR_LIMIT, RB_ERR_MEMORY: a later attempt may succeed.
 */
[[nodiscard]] enum rb_err rb_msgstage_read(struct rb_msgstore *store,
                                           const struct rb_msgstage_place *place, uint8_t *payload);
/**
 * Call right after `seq` was appended with a substitute for a payload that could not be read: the
 * message counts like any other, and rb_msgstore_get() returns RB_ERR_CORRUPT for it.
 */
void rb_msgstage_lose(struct rb_msgstore *store, uint64_t seq);
