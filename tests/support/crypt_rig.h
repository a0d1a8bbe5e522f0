/* crypt_rig.h - encrypting disks for tests. */
#pragma once

#include "ringbus/check.h"
#include "storage/crypt/crypt.h"

/**
 * Draws its buffers: the smallest, so that transfers are split and wait, or some that hold whole
 * groups of pages. `keys` and `env` outlive it.
 */
static inline struct rb_disk *crypt_rig_over(struct rb_disk *inner, const struct rb_seal_keys *keys,
                                             struct rb_env *env)
{
    struct rb_crypt_disk_options options = { .inner = inner,
                                             .keys = keys,
                                             .env = env,
                                             .piece_pages = rb_env_below(env, 2) == 0 ? 32 : 144 };
    struct rb_disk *disk = NULL;
    enum rb_err err = rb_crypt_disk_create(&options, &disk);
    rb_assert(err == RB_OK);
    return disk;
}

static inline struct rb_seal_keys crypt_rig_keys(const char *key, const char *prev_key,
                                                 enum rb_seal_cipher cipher)
{
    struct rb_seal_keys keys;
    enum rb_err err = rb_seal_keys_init(&keys, rb_slice_text(key), rb_slice_text(prev_key), cipher);
    rb_assert(err == RB_OK);
    return keys;
}
