/* archive_sort.h - sorts the files of a version 1 archive that somebody packed again into the order
 * that archive_old.h reads.
 *
 * nats-server unpacks such an archive into a folder, so it accepts any order. Here the files are
 * kept in a temporary message store until the last one has arrived, and are then returned as a tar.
 * Unneeded files are left out, and so is a folder around all files.
 */
#pragma once

#include "js/archive/archive.h"
#include "js/archive/tar.h"

struct rb_js;
struct rb_js_body_wait;
struct rb_archive_sort;

/**
 * NULL: memory refused. `wait` belongs to the reader; its loaded() follows each
 * RB_ARCHIVE_SORT_WAIT.
 */
struct rb_archive_sort *rb_archive_sort_create(struct rb_js *js, struct rb_js_body_wait *wait);
void rb_archive_sort_destroy(struct rb_archive_sort *sort);
/**
 * True: rb_archive_sort_put may be called. False: not yet, or never; in the latter case `*ret_why`
 * is set.
 */
bool rb_archive_sort_ready(struct rb_archive_sort *sort, const char **ret_why);
/** Adds a piece of the tar. False: *ret_why says what is wrong. */
bool rb_archive_sort_put(struct rb_archive_sort *sort, struct rb_slice piece, const char **ret_why);
/** Call after the last piece. False: the tar has no end, or there is no memory. */
bool rb_archive_sort_end(struct rb_archive_sort *sort, const char **ret_why);

enum rb_archive_sort_next {
    /* a piece of the sorted tar, borrowed until the next poll of the store home */
    RB_ARCHIVE_SORT_PIECE,
    RB_ARCHIVE_SORT_WAIT,
    RB_ARCHIVE_SORT_END,
    RB_ARCHIVE_SORT_BAD, /* the stored files cannot be read back */
};
enum rb_archive_sort_next rb_archive_sort_next(struct rb_archive_sort *sort,
                                               struct rb_slice *ret_piece);
