/* archive_sort.c - sorts the files of an old archive (archive_sort.h).
 *
 *   store:  [meta.inf][1.blk ...][10.blk ...][2.blk ...]    pieces as they arrived, one per message
 *   files:  name, first piece, size                         sorted once all are there
 */
#include "js/backup/archive_sort.h"

#include <stdlib.h>
#include <string.h>

#include "js/archive/archive_old.h"
#include "js/backup/backup.h"
#include "js/states.h"

#define FILES_FIRST 64u
#define END_BYTES (2 * RB_TAR_BLOCK)

struct file {
    char *name; /* allocated; `path` is the part of it that counts */
    const char *path;
    int64_t rank;
    uint64_t first_seq, size;
};

struct rb_archive_sort {
    struct rb_js *js;
    struct rb_js_body_wait *wait;
    struct rb_js_scratch scratch;
    struct rb_tar tar;
    struct rb_out rest; /* bytes of an incomplete header */
    struct file *files;
    uint32_t count, cap;
    uint64_t last_seq;
    bool wanted, ended; /* the current file is needed; the tar's end was reached */
    /* output */
    uint32_t at;
    uint64_t seq, left; /* the next piece of files[at - 1]; bytes left of that file */
    uint8_t head[RB_TAR_BLOCK + RB_TAR_HEADER_MAX + END_BYTES];
};

struct rb_archive_sort *rb_archive_sort_create(struct rb_js *js, struct rb_js_body_wait *wait)
{
    struct rb_archive_sort *sort = rb_alloc(js->budget, sizeof(*sort));
    if (sort != NULL) {
        sort->js = js;
        sort->wait = wait;
        rb_out_init(&sort->rest, js->budget);
    }
    return sort;
}

void rb_archive_sort_destroy(struct rb_archive_sort *sort)
{
    struct rb_js *js = sort->js;
    rb_msgstore_forget(&sort->wait->wait);
    rb_js_scratch_close(&sort->scratch);
    for (uint32_t i = 0; i < sort->count; i++) {
        rb_free(js->budget, sort->files[i].name, strlen(sort->files[i].name) + 1);
    }
    rb_free(js->budget, sort->files, sort->cap * sizeof(*sort->files));
    rb_out_deinit(&sort->rest);
    rb_free(js->budget, sort, sizeof(*sort));
}

bool rb_archive_sort_ready(struct rb_archive_sort *sort, const char **ret_why)
{
    struct rb_js *js = sort->js;
    if (!rb_js_scratch_open(js, &sort->scratch)) {
        if (sort->scratch.err != RB_OK) {
            *ret_why = rb_err_text(sort->scratch.err);
        }
        return false;
    }
    if (rb_js_space_left(js, RB_JS_ORDINARY) == 0) {
        *ret_why = "there is no room on the disk to sort its files";
        return false;
    }
    return !rb_msgstore_home_pressure(js->store_home);
}

/* ---- taking ---- */

/* True if the file is needed, with or without a folder around it. */
static bool is_wanted(const char *name)
{
    for (const char *at = name; at != NULL; at = strchr(at, '/')) {
        at += at != name; /* after the slash */
        if (rb_archive_old_rank(rb_slice_text(at)) >= 0) {
            return true;
        }
    }
    return false;
}

static bool add_file(struct rb_archive_sort *sort)
{
    struct rb_budget *budget = sort->js->budget;
    if (sort->count == sort->cap && !RB_GROW(budget, sort->files, sort->cap, FILES_FIRST)) {
        return false;
    }
    size_t bytes = strlen(sort->tar.name) + 1;
    char *name = rb_alloc(budget, bytes);
    if (name == NULL) {
        return false;
    }
    memcpy(name, sort->tar.name, bytes);
    sort->files[sort->count++] =
        (struct file){ .name = name, .first_seq = sort->last_seq + 1, .size = sort->tar.left };
    return true;
}

static bool keep(struct rb_archive_sort *sort, struct rb_slice data)
{
    const struct rb_message message = {
        .seq = sort->last_seq + 1, .time_ns = 1, .subject = RB_S("f"), .payload = data
    };
    if (rb_msgstore_append(sort->scratch.store, &message) != RB_OK) {
        return false;
    }
    sort->last_seq++;
    return true;
}

/* Consumes the complete parts of `bytes`. */
static bool consume_parts(struct rb_archive_sort *sort, struct rb_slice *bytes,
                          const char **ret_why)
{
    while (!sort->ended) {
        struct rb_slice data = rb_tar_data(&sort->tar, *bytes);
        if (data.len > 0) {
            if (sort->wanted && !keep(sort, data)) {
                *ret_why = "not enough memory";
                return false;
            }
            rb_tar_take(&sort->tar, bytes, data.len);
        }
        if (sort->tar.left > 0) {
            return true;
        }
        switch (rb_tar_next(&sort->tar, bytes)) {
        case RB_TAR_FILE:
            sort->wanted = is_wanted(sort->tar.name);
            if (sort->wanted && !add_file(sort)) {
                *ret_why = "not enough memory";
                return false;
            }
            break;
        case RB_TAR_MORE:
            return true;
        case RB_TAR_END:
            sort->ended = true;
            break;
        case RB_TAR_BAD:
            *ret_why = sort->tar.why;
            return false;
        }
    }
    *bytes = rb_slice_of(bytes->ptr + bytes->len, 0); /* zeroes */
    return true;
}

bool rb_archive_sort_put(struct rb_archive_sort *sort, struct rb_slice piece, const char **ret_why)
{
    if (sort->rest.len > 0) { /* a header ends in this piece */
        rb_out_put(&sort->rest, piece);
        piece = rb_out_slice(&sort->rest);
    }
    if (sort->rest.failed) {
        *ret_why = "not enough memory";
        return false;
    }
    if (!consume_parts(sort, &piece, ret_why)) {
        return false;
    }
    if (sort->rest.len > 0) {
        memmove(sort->rest.bytes, piece.ptr, piece.len);
        sort->rest.len = piece.len;
    } else {
        rb_out_put(&sort->rest, piece);
    }
    return true;
}

/* ---- sorting ---- */

static int compare_files(const void *a, const void *b)
{
    const struct file *left = a, *right = b;
    if (left->rank != right->rank) {
        return left->rank < right->rank ? -1 : 1;
    }
    int order = strcmp(left->path, right->path);
    /* A file that was appended to the tar replaces an earlier one of its name. */
    return order != 0 ? order
                      : (left->first_seq < right->first_seq) - (left->first_seq > right->first_seq);
}

/* The folder of the archive: that of the topmost meta.inf. */
static struct rb_slice folder_of(const struct rb_archive_sort *sort)
{
    static const char meta[] = "meta.inf";
    struct rb_slice folder = rb_slice_of(NULL, SIZE_MAX);
    for (uint32_t i = 0; i < sort->count; i++) {
        const char *name = sort->files[i].name;
        size_t len = strlen(name) - strlen(meta);
        if (strlen(name) >= strlen(meta) && strcmp(name + len, meta) == 0 &&
            (len == 0 || name[len - 1] == '/') && len < folder.len) {
            folder = rb_slice_of(name, len);
        }
    }
    return folder.ptr == NULL ? rb_slice_of(NULL, 0) : folder;
}

bool rb_archive_sort_end(struct rb_archive_sort *sort, const char **ret_why)
{
    if (!sort->ended) {
        *ret_why = "unexpected EOF";
        return false;
    }
    struct rb_slice folder = folder_of(sort);
    for (uint32_t i = 0; i < sort->count; i++) {
        struct file *file = &sort->files[i];
        bool inside = rb_slice_starts(rb_slice_text(file->name), folder);
        file->path = inside ? file->name + folder.len : "";
        file->rank = inside ? rb_archive_old_rank(rb_slice_text(file->path)) : -1;
    }
    if (sort->count > 1) {
        qsort(sort->files, sort->count, sizeof(*sort->files), compare_files);
    }
    return true;
}

/* ---- giving ---- */

static bool is_left_out(const struct rb_archive_sort *sort, uint32_t at)
{
    const struct file *file = &sort->files[at];
    return file->rank < 0 || (at > 0 && strcmp(file->path, file[-1].path) == 0);
}

/* The padding of the previous file, and the header of the next one. */
static struct rb_slice next_head(struct rb_archive_sort *sort)
{
    uint64_t before = sort->at == 0 ? 0 : sort->files[sort->at - 1].size;
    size_t len = (size_t)(-before % RB_TAR_BLOCK);
    memset(sort->head, 0, sizeof(sort->head));
    while (sort->at < sort->count && is_left_out(sort, sort->at)) {
        sort->at++;
    }
    if (sort->at == sort->count) {
        sort->at++;
        return rb_slice_of(sort->head, len + END_BYTES);
    }
    const struct file *file = &sort->files[sort->at++];
    sort->seq = file->first_seq;
    sort->left = file->size;
    len += rb_tar_write_header(sort->head + len, file->path, file->size);
    return rb_slice_of(sort->head, len);
}

enum rb_archive_sort_next rb_archive_sort_next(struct rb_archive_sort *sort,
                                               struct rb_slice *ret_piece)
{
    struct rb_message message;
    if (sort->at > sort->count) {
        return RB_ARCHIVE_SORT_END;
    }
    if (sort->left == 0) {
        *ret_piece = next_head(sort);
        return RB_ARCHIVE_SORT_PIECE;
    }
    enum rb_err err = rb_msgstore_get(sort->scratch.store, sort->seq, &sort->wait->wait, &message);
    if (err != RB_OK) {
        return err == RB_ERR_BUSY ? RB_ARCHIVE_SORT_WAIT : RB_ARCHIVE_SORT_BAD;
    }
    sort->seq++;
    sort->left -= message.payload.len;
    *ret_piece = message.payload;
    return RB_ARCHIVE_SORT_PIECE;
}
