/* crypt_scratch.c - encrypts the scratch file. Its header stays in memory.
 *
 *   inner block: | the block's pages, encrypted | a page with their seals |
 */
#include "storage/crypt/crypt_inside.h"

#include "ringbus/check.h"

static bool seal_scratch(struct crypt_disk *d, const struct rb_seal_run *run, uint8_t *sealed)
{
    uint8_t *const seals = sealed + (size_t)run->count * PAGE;
    bool good = rb_seal_begin(d->sealer, run);
    for (size_t i = 0; good && i < run->count; i++) {
        good = rb_seal_next(d->sealer, sealed + i * PAGE, seals + i * RB_SEAL_BYTES);
    }
    return good;
}

static bool unseal_scratch(struct crypt_disk *d, const struct rb_seal_run *run, uint8_t *sealed,
                           uint8_t *plain)
{
    const uint8_t *const seals = sealed + (size_t)run->count * PAGE;
    bool good = true;
    for (size_t i = 0; good && i < run->count; i++) {
        const enum rb_seal_opened opened =
            rb_seal_open_page(d->sealer, run->header, run->first + i, sealed + i * PAGE,
                              seals + i * RB_SEAL_BYTES, plain + i * PAGE);
        good = opened == RB_SEAL_GOOD || opened == RB_SEAL_CORRECTED;
    }
    return good;
}

enum rb_err rb_crypt_scratch(struct rb_disk *disk, enum rb_disk_kind kind, uint32_t block,
                             void *bytes, uint32_t len)
{
    struct crypt_disk *const d = (struct crypt_disk *)disk;
    struct rb_disk *const inner = d->options.inner;
    if (kind == RB_DISK_REMOVE) {
        return rb_disk_scratch(inner, kind, 0, NULL, 0);
    }
    if (d->scratch_header.cipher == 0) {
        d->scratch_header = rb_seal_header_draw(d->options.keys, d->options.env, 1);
    }
    const struct rb_seal_run run = { .header = &d->scratch_header,
                                     .first = (uint64_t)block * (len / PAGE),
                                     .count = len / PAGE,
                                     .plain = bytes };
    rb_assert(len % PAGE == 0 && run.count <= RB_SEAL_GROUP_PAGES);
    uint8_t *const sealed = rb_disk_alloc(inner, len + PAGE);
    if (sealed == NULL) {
        return RB_ERR_MEMORY;
    }
    enum rb_err err = kind == RB_DISK_READ || seal_scratch(d, &run, sealed)
                          ? rb_disk_scratch(inner, kind, block, sealed, len + PAGE)
                          : RB_ERR_MEMORY;
    if (err == RB_OK && kind == RB_DISK_READ && !unseal_scratch(d, &run, sealed, bytes)) {
        err = RB_ERR_IO;
    }
    rb_disk_free(inner, sealed, len + PAGE);
    return err;
}
