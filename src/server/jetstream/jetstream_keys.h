/* jetstream_keys.h - encryption at rest of a node: its keys, and the conversion of its homes before
 * they are opened (docs/encryption.md). */
#pragma once

#include "ringbus/disk.h"
#include "server/jetstream/jetstream.h"

/* ---- of the node ---- */

/**
 * Takes the keys from the configuration, and refuses a store that is marked with other ones.
 * Errors: RB_ERR_INVALID, RB_ERR_UNSUPPORTED, RB_ERR_IO.
 */
[[nodiscard]] enum rb_err rb_jetstream_take_keys(struct rb_jetstream *jetstream,
                                                 char error[RB_JETSTREAM_ERROR_MAX]);
/** True with `key` or `prev_key`. */
bool rb_jetstream_has_keys(const struct rb_jetstream *jetstream);
/** Logs its line of JetStream's block, if there is a key. */
void rb_jetstream_log_cipher(const struct rb_jetstream *jetstream);

/* ---- of a shard; on its thread ---- */

/** The encrypting disks of a shard's homes, and their conversion. */
struct rb_keying;

/** For `count` homes. NULL: no memory. */
struct rb_keying *rb_keying_create(struct rb_jetstream *jetstream, struct rb_core *core,
                                   uint32_t count);
/** Starts to survey a home. `disk` outlives `keying`. RB_ERR_MEMORY. */
[[nodiscard]] enum rb_err rb_keying_add(struct rb_keying *keying, uint32_t number,
                                        struct rb_disk *disk);
/** True if there was work. A failure goes to rb_jetstream_fail(). */
bool rb_keying_turn(struct rb_keying *keying);
/** True when the homes of all shards are converted. */
bool rb_keying_done(const struct rb_keying *keying);
/** Then: the disk on which to open the `index`th home that was added. */
struct rb_disk *rb_keying_disk(const struct rb_keying *keying, uint32_t index);

/* These four allow NULL. */
void rb_keying_stop(struct rb_keying *keying);
/** True if no conversion has an operation in flight. */
bool rb_keying_idle(const struct rb_keying *keying);
/** Calls rb_crypt_disk_forget() for each disk. */
void rb_keying_forget(struct rb_keying *keying);
/** Call after the last use of the disks. */
void rb_keying_destroy(struct rb_keying *keying);
