/* old_archive.h - writes stream backups as nats-server did before 2.15 (js/archive_old.h), for
 * tests. */
#pragma once

#include "json/doc.h"

#define OLD_ERASED (UINT64_C(1) << 63)
#define OLD_REMOVES (UINT64_C(1) << 62)

struct old_archive {
    struct rb_out tar, file; /* the whole archive; the content of the current file */
    char stream[64];
    uint32_t block;
    uint8_t key[32];
    uint64_t checksum; /* of the last record */
};

/** Begins an archive with meta.inf. */
void old_archive_begin(struct old_archive *archive, const char *stream);
void old_archive_file(struct old_archive *archive, const char *name, struct rb_slice bytes);
/** Begins a block; its records follow until the next call. */
void old_archive_block(struct old_archive *archive, uint32_t number);
void old_archive_record(struct old_archive *archive, uint64_t seq, uint64_t time_ns,
                        const char *subject, const char *headers, const char *body);
void old_archive_block_end(struct old_archive *archive);
/**
 * Adds index.db of one block with messages from `first` to `last` except `deleted` (ascending,
 * ended by 0).
 */
void old_archive_index(struct old_archive *archive, uint64_t messages, uint64_t first,
                       uint64_t last, const uint64_t *deleted);
/** Adds a consumer; `state` is o.dat. */
void old_archive_consumer(struct old_archive *archive, const char *name, const char *config,
                          struct rb_slice state);
void old_archive_end(struct old_archive *archive);
void old_archive_free(struct old_archive *archive);
