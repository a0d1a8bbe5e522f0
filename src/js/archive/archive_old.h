/* archive_old.h - reads stream backups of nats-server before 2.15 (version 1) as entries of version
 * 2 (archive.h).
 *
 * Such a backup is a tar of the store's files: meta.inf, the stream's configuration; msgs/N.blk,
 * records in the order of writing; msgs/index.db; and for each consumer obs/NAME/meta.inf and
 * o.dat. Blocks still have removed messages. The list of those follows all blocks: index.db, if it
 * is as new as the blocks, else records that mark removals (then limits are applied once more).
 */
#pragma once

#include "js/archive/archive.h"
#include "js/archive/archive_index.h"
#include "js/archive/highway.h"
#include "js/archive/tar.h"

enum rb_archive_old_file {
    RB_ARCHIVE_OLD_NONE,
    RB_ARCHIVE_OLD_SKIPPED,
    RB_ARCHIVE_OLD_STREAM,   /* meta.inf */
    RB_ARCHIVE_OLD_BLOCK,    /* N.blk */
    RB_ARCHIVE_OLD_INDEX,    /* index.db */
    RB_ARCHIVE_OLD_CONSUMER, /* meta.inf */
    RB_ARCHIVE_OLD_STATE,    /* o.dat */
    RB_ARCHIVE_OLD_ERRORS,   /* errors.txt: why the archive is not complete */
};

struct rb_archive_old {
    struct rb_tar tar;
    enum rb_archive_old_file file;
    struct rb_out text;     /* a small file as it arrives; then its converted text */
    struct rb_out consumer; /* a consumer's configuration, until its state arrives */
    char name[256];         /* the stream's */
    uint32_t block;
    struct rb_highway key;        /* of the block's checksums */
    uint64_t checksum;            /* of the block's last record */
    uint64_t first_seq, last_seq; /* of messages so far; 0: none yet */
    uint64_t used_seq;            /* the highest sequence ever used */
    int64_t used_ns;              /* its time */
    struct rb_archive_index index;
    struct rb_out removed; /* removed sequences, 8 bytes each, in case the index is unusable */
    size_t removed_at;
    bool indexed;  /* the index lists the removed messages */
    bool all_here; /* all messages were read; ranges of removed ones are being returned */
    char why[RB_ARCHIVE_WHY_MAX]; /* of BAD */
};

/**
 * Tells by the beginning of an archive whether its files are in order. ENTRY: yes, nats-server
 * packed them; SORT: no, somebody packed them again; MORE: too few bytes.
 */
enum rb_archive_next rb_archive_old_order(struct rb_slice bytes);
/**
 * Position of a file in the order that the reader needs: a lower rank comes first, and files of the
 * same rank are ordered by name. -1: the file is not needed.
 */
int64_t rb_archive_old_rank(struct rb_slice name);

/** Begins reading an archive that starts with a tar header. */
void rb_archive_old_init(struct rb_archive_old *old, struct rb_budget *budget);
void rb_archive_old_deinit(struct rb_archive_old *old);
/** Like rb_archive_read, but consumes from the front of `bytes`. */
enum rb_archive_next rb_archive_old_read(struct rb_archive_old *old, struct rb_slice *bytes,
                                         struct rb_archive_entry *ret_entry);
