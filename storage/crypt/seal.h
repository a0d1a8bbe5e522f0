/* seal.h - the cryptography of encrypted files: keys, a file's header, one page
 * (docs/internals/ondisk.md has the bytes). */
#pragma once

#include <stdint.h>

#include "ringbus/env.h"
#include "ringbus/errors.h"
#include "ringbus/slice.h"

#define RB_SEAL_SECRET_BYTES 32
#define RB_SEAL_ID_BYTES 16
/** Beside each page: its nonce, its tag and its parity. */
#define RB_SEAL_BYTES 48u
#define RB_SEAL_SECTOR_BYTES 512u
/** Pages that share a page of seals, unless each has its own. */
#define RB_SEAL_GROUP_PAGES 64u

enum rb_seal_cipher { RB_SEAL_AES = 1, RB_SEAL_CHACHA = 2 };
enum rb_seal_key { RB_SEAL_KEY, RB_SEAL_PREV_KEY };

/** Files are read with either key and either cipher; new ones get RB_SEAL_KEY and `cipher`. */
struct rb_seal_keys {
    uint8_t secrets[2][RB_SEAL_SECRET_BYTES];
    bool given[2];
    enum rb_seal_cipher cipher;
};

/** An empty text is no key. RB_ERR_UNSUPPORTED: OpenSSL lacks the cipher, or SHA-256. */
[[nodiscard]] enum rb_err rb_seal_keys_init(struct rb_seal_keys *keys, struct rb_slice key,
                                            struct rb_slice prev_key, enum rb_seal_cipher cipher);
void rb_seal_keys_deinit(struct rb_seal_keys *keys);
/** AES if the processor has instructions for it. */
enum rb_seal_cipher rb_seal_faster_cipher(void);

/* ---- headers ---- */

struct rb_seal_header {
    uint8_t id[RB_SEAL_ID_BYTES]; /* of the file: random */
    enum rb_seal_key key;
    enum rb_seal_cipher cipher;
    uint32_t group_pages; /* 1 or RB_SEAL_GROUP_PAGES */
};

enum rb_seal_found {
    RB_SEAL_NOTHING,   /* no header, and no known beginning of a plain file */
    RB_SEAL_PLAIN,     /* a plain log, segment or checkpoint */
    RB_SEAL_HEADER,    /* of one of the keys */
    RB_SEAL_OTHER_KEY, /* or forged */
    RB_SEAL_NEWER,     /* of a later version */
};

/** A header for a new file. `keys` has RB_SEAL_KEY. */
struct rb_seal_header rb_seal_header_draw(const struct rb_seal_keys *keys, struct rb_env *env,
                                          uint32_t group_pages);
/** Fills `count` sectors with a copy each. False: OpenSSL has no memory. */
[[nodiscard]] bool rb_seal_header_encode(const struct rb_seal_keys *keys,
                                         const struct rb_seal_header *header, uint8_t *sectors,
                                         uint32_t count);
/** Looks at each sector of `bytes`, which are the first ones of a file. */
enum rb_seal_found rb_seal_header_find(const struct rb_seal_keys *keys, struct rb_slice bytes,
                                       struct rb_seal_header *ret_header);

/* ---- pages ---- */

/** Encrypts and decrypts aligned pages of RB_DISK_ALIGN bytes, on one thread. */
struct rb_sealer;

/** `count` pages of a file, from its page `first` on, that are encrypted in one go. */
struct rb_seal_run {
    const struct rb_seal_header *header;
    uint64_t first;
    uint32_t count;
    const uint8_t *plain;
};

enum rb_seal_opened {
    RB_SEAL_GOOD,      /* authentic, or a hole */
    RB_SEAL_CORRECTED, /* authentic after one byte was corrected */
    RB_SEAL_BAD,       /* the page reads as zeroes */
    RB_SEAL_FAILED,    /* OpenSSL has failed, so nothing is known about the page */
};

/** `keys` and `env` outlive it. NULL: no memory. */
struct rb_sealer *rb_sealer_create(const struct rb_seal_keys *keys, struct rb_env *env);
/** NULL is allowed. */
void rb_sealer_destroy(struct rb_sealer *sealer);
/** Lends what `run` points to, unchanged, until its last page is sealed. False: OpenSSL has failed. */
[[nodiscard]] bool rb_seal_begin(struct rb_sealer *sealer, const struct rb_seal_run *run);
/** Encrypts the run's next page into `sealed` and `seal`. False: OpenSSL has failed. */
[[nodiscard]] bool rb_seal_next(struct rb_sealer *sealer, uint8_t *sealed,
                                uint8_t seal[RB_SEAL_BYTES]);
/** Decrypts page `number` of a file; may change `sealed`. */
enum rb_seal_opened rb_seal_open_page(struct rb_sealer *sealer, const struct rb_seal_header *header,
                                      uint64_t number, uint8_t *sealed,
                                      const uint8_t seal[RB_SEAL_BYTES], uint8_t *plain);
/** True if a page of RB_DISK_ALIGN bytes is all zeroes. */
bool rb_seal_is_hole(const uint8_t *page);
