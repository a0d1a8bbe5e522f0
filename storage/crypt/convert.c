/* convert.c - copies each file of a home from its old form to the new one (convert.h).
 *
 *   survey:   mark --not settled--> list --> header of each file --> free space
 *   convert:  empty mark --> each file: copy, sync, rename --> sync of its directory --> new mark
 *
 * 1. Each file's header says how to read it, and a rename replaces the whole file. So a home with
 *    files of several forms is sound, and there is no record of progress.
 * 2. The mark has a header only while all files have that key and cipher, durably; then the survey
 *    ends with it. During a conversion it is empty, and a plain home has none.
 * 3. The log is encrypted first and decrypted last, because its headers are what makes a release
 *    without encryption refuse the home (seal.c).
 * 4. Only files with the names that the log and the stores give them are touched.
 */
#include "storage/crypt/convert.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ringbus/check.h"
#include "storage/crypt/crypt.h"

#define PAGE RB_DISK_ALIGN
#define PIECE_BYTES_DEFAULT (1u << 20)
#define NAMES_BYTES (16u << 10)
#define NAMES_BYTES_MAX (1u << 30)
#define SERIAL_DIGITS 16
#define LOG "log"
#define STREAMS "streams"
#define COPY "converting.tmp"

/* Each step is one operation. */
enum convert_step {
    MARK_OPEN,
    MARK_READ,
    STREAMS_LIST,
    DIRECTORY_LIST,
    FILE_OPEN,
    FILE_READ,
    SPACE,
    /* from here on only after rb_convert_begin() */
    MARK_CREATE,
    MARK_EMPTY,
    MARK_EMPTY_SYNC,
    MARK_NAME_SYNC,
    STREAMS_SYNC, /* a stream that has moved here, or away, stays so */
    LEFTOVER_REMOVE,
    SOURCE_OPEN,
    COPY_OPEN,
    COPY_SIZE,
    COPY_READ,
    COPY_WRITE,
    COPY_SYNC,
    COPY_RENAME,
    DIRECTORY_SYNC,
    MARK_WRITE,
    MARK_SYNC,
    MARK_REMOVE,
    MARK_REMOVAL_SYNC,
    NO_STEP,
};

struct file_names {
    char *bytes;
    uint32_t cap, len, at;
};

struct handle {
    struct rb_disk *disk;
    struct rb_disk_file *file; /* NULL: closed */
};

struct rb_convert {
    struct rb_convert_options options;
    struct rb_convert_status status;
    enum convert_step step;
    struct rb_disk_op op;
    bool marked, settled; /* there is a mark; nothing is to be written */
    bool stops;
    struct handle mark, source, copy;
    struct file_names streams, files;
    bool log_seen;
    char directory[32], name[RB_DISK_NAME_MAX + 1], copy_name[64];
    uint64_t stored_bytes, content_bytes;   /* of the file `name` */
    uint64_t offset;                        /* of the piece in `buffer` */
    uint32_t piece_len, piece_at;           /* how much of it was read, and is written */
    uint64_t largest_bytes, leftover_bytes; /* of the survey */
    uint8_t *buffer;
};

static bool encrypts(const struct rb_convert *c)
{
    return c->options.keys->given[RB_SEAL_KEY];
}

static bool converts(const struct rb_convert *c)
{
    return c->status.state == RB_CONVERT_CONVERTS;
}

static bool in_log(const struct rb_convert *c)
{
    return strcmp(c->directory, LOG) == 0;
}

static void close_handle(struct handle *handle)
{
    if (handle->file != NULL) {
        rb_disk_close(handle->disk, handle->file);
        handle->file = NULL;
    }
}

static enum convert_step end(struct rb_convert *c, enum rb_convert_state state)
{
    close_handle(&c->mark);
    close_handle(&c->source);
    close_handle(&c->copy);
    c->status.state = state;
    return NO_STEP;
}

static enum convert_step fail(struct rb_convert *c, const char *why)
{
    (void)snprintf(c->status.why, sizeof(c->status.why), "%s: %s", c->name, why);
    return end(c, RB_CONVERT_FAILED);
}

/* ---- the walk ---- */

static const char *next_name(struct file_names *names)
{
    const char *name = names->at < names->len ? names->bytes + names->at : NULL;
    names->at += name == NULL ? 0 : (uint32_t)strlen(name) + 1;
    return name;
}

static bool starts(const char *text, const char *prefix)
{
    return rb_slice_starts(rb_slice_text(text), rb_slice_text(prefix));
}

/* Invariant 4. Files that are set aside have more behind their names. */
static bool is_ours(const struct rb_convert *c, const char *name)
{
    if (strspn(name, "0123456789abcdef") == SERIAL_DIGITS) {
        return starts(name + SERIAL_DIGITS, in_log(c) ? ".wal" : ".seg");
    }
    return in_log(c)
               ? strcmp(name, "new.tmp") == 0 || strcmp(name, "ballast") == 0
               : starts(name, "0.ckpt") || starts(name, "1.ckpt") || starts(name, "view.ckpt");
}

static enum convert_step enter(struct rb_convert *c, const char *parent, const char *name)
{
    (void)snprintf(c->directory, sizeof(c->directory), "%s%.20s", parent, name);
    (void)snprintf(c->copy_name, sizeof(c->copy_name), "%s/" COPY, c->directory);
    (void)snprintf(c->name, sizeof(c->name), "%s", c->directory);
    return DIRECTORY_LIST;
}

static enum convert_step next_directory(struct rb_convert *c)
{
    bool log_first = encrypts(c) && !c->log_seen; /* invariant 3 */
    uint64_t number;
    for (const char *name; !log_first && (name = next_name(&c->streams)) != NULL;) {
        if (rb_slice_decimal(rb_slice_text(name), 19, &number)) {
            return enter(c, STREAMS "/", name);
        }
    }
    if (!c->log_seen) {
        c->log_seen = true;
        return enter(c, "", LOG);
    }
    (void)snprintf(c->name, sizeof(c->name), RB_CONVERT_MARK);
    return !converts(c) ? SPACE : encrypts(c) ? MARK_WRITE : MARK_REMOVE;
}

static enum convert_step next_file(struct rb_convert *c)
{
    close_handle(&c->source);
    for (const char *name; (name = next_name(&c->files)) != NULL;) {
        (void)snprintf(c->name, sizeof(c->name), "%s/%.200s", c->directory, name);
        if (is_ours(c, name) || (!converts(c) && strcmp(name, COPY) == 0)) {
            return FILE_OPEN;
        }
    }
    (void)snprintf(c->name, sizeof(c->name), "%s", c->directory);
    /* Also if no file was converted now: an earlier process may have been killed before its sync. */
    return converts(c) ? DIRECTORY_SYNC : next_directory(c);
}

static enum convert_step listed(struct rb_convert *c, struct file_names *names)
{
    if (c->op.err == RB_ERR_FULL) {
        char *larger = names->cap < NAMES_BYTES_MAX ? realloc(names->bytes, 2 * names->cap) : NULL;
        if (larger == NULL) {
            return fail(c, rb_err_text(RB_ERR_MEMORY));
        }
        names->bytes = larger;
        names->cap *= 2;
        return c->step;
    }
    names->at = 0;
    names->len = c->op.err == RB_OK ? (uint32_t)c->op.size : 0;
    if (names == &c->streams || c->op.err == RB_ERR_MISSING) {
        return next_directory(c);
    }
    return converts(c) ? LEFTOVER_REMOVE : next_file(c);
}

/* ---- headers ---- */

const char *rb_convert_refusal(const struct rb_seal_keys *keys, enum rb_seal_found found)
{
    if (found == RB_SEAL_NEWER) {
        return "the store was encrypted by a later release of ringbus";
    }
    if (found != RB_SEAL_OTHER_KEY) {
        return NULL;
    }
    return keys->given[RB_SEAL_PREV_KEY]
               ? "the store is encrypted with a key that is neither `key` nor `prev_key`"
               : "the store is encrypted with another key; to change the key, give the old one as "
                 "`prev_key`";
}

static enum convert_step surveyed(struct rb_convert *c, bool settled)
{
    c->settled = settled;
    return end(c, RB_CONVERT_SURVEYED);
}

/* Counts a file that is to be converted. Old and new exist together for one file at a time. */
static void count_file(struct rb_convert *c)
{
    uint64_t bytes =
        encrypts(c) ? rb_crypt_stored_bytes(c->content_bytes, in_log(c)) : c->content_bytes;
    uint64_t growth = bytes > c->stored_bytes ? bytes - c->stored_bytes : 0;
    c->status.file_count++;
    c->status.bytes += c->content_bytes;
    c->status.needed_bytes += growth;
    c->largest_bytes = bytes - growth > c->largest_bytes ? bytes - growth : c->largest_bytes;
}

/* The first pages of the mark or of a file were read. */
static enum convert_step on_old_header(struct rb_convert *c)
{
    const struct rb_seal_keys *keys = c->options.keys;
    struct rb_seal_header header;
    enum rb_seal_found found =
        rb_seal_header_find(keys, rb_slice_of(c->buffer, c->op.size), &header);
    if (rb_convert_refusal(keys, found) != NULL) {
        return fail(c, rb_convert_refusal(keys, found));
    }
    bool sealed = found == RB_SEAL_HEADER;
    bool wanted =
        sealed ? header.key == RB_SEAL_KEY && header.cipher == keys->cipher : !encrypts(c);
    close_handle(&c->source);
    if (c->step == MARK_READ) {
        return sealed && wanted ? surveyed(c, true) : STREAMS_LIST;
    }
    if (wanted || c->stored_bytes == 0) {
        return next_file(c);
    }
    c->content_bytes = sealed ? rb_crypt_content_bytes(c->stored_bytes, &header)
                              : (c->stored_bytes + PAGE - 1) / PAGE * PAGE;
    c->source.disk = sealed ? c->options.crypt : c->options.plain;
    if (converts(c)) {
        return SOURCE_OPEN;
    }
    count_file(c);
    return next_file(c);
}

static enum convert_step space_told(struct rb_convert *c)
{
    c->status.needed_bytes += c->largest_bytes;
    c->status.free_bytes = c->op.size + c->leftover_bytes;
    return surveyed(c, !encrypts(c) && !c->marked && c->status.file_count == 0);
}

/* ---- the copy ---- */

/* Holes stay holes. */
static enum convert_step next_pages(struct rb_convert *c)
{
    while (c->piece_at < c->piece_len && rb_seal_is_hole(c->buffer + c->piece_at)) {
        c->piece_at += PAGE;
    }
    if (c->piece_at < c->piece_len) {
        return COPY_WRITE;
    }
    c->offset += c->piece_len;
    c->status.done_bytes += c->piece_len;
    c->piece_at = c->piece_len = 0;
    return c->offset < c->content_bytes ? COPY_READ : COPY_SYNC;
}

static enum convert_step on_old_piece(struct rb_convert *c)
{
    c->piece_len = c->op.len;
    memset(c->buffer + c->op.size, 0, c->op.len - c->op.size);
    return next_pages(c);
}

static enum rb_err write_pages(struct rb_convert *c)
{
    uint32_t end = c->piece_at;
    while (end < c->piece_len && !rb_seal_is_hole(c->buffer + end)) {
        end += PAGE;
    }
    return rb_disk_write(c->copy.disk, &c->op, c->copy.file, c->offset + c->piece_at,
                         c->buffer + c->piece_at, end - c->piece_at);
}

static enum rb_err write_mark(struct rb_convert *c)
{
    const struct rb_seal_keys *keys = c->options.keys;
    struct rb_seal_header header = rb_seal_header_draw(keys, c->options.env, RB_SEAL_GROUP_PAGES);
    return rb_seal_header_encode(keys, &header, c->buffer, PAGE / RB_SEAL_SECTOR_BYTES)
               ? rb_disk_write(c->mark.disk, &c->op, c->mark.file, 0, c->buffer, PAGE)
               : RB_ERR_MEMORY;
}

/* ---- steps ---- */

static enum rb_err start_step(struct rb_convert *c)
{
    struct rb_disk *plain = c->options.plain;
    struct rb_disk_op *op = &c->op;
    uint64_t left = c->content_bytes - c->offset;
    switch (c->step) {
    case MARK_OPEN:
    case FILE_OPEN:
        c->source.disk = plain;
        return rb_disk_open(plain, op, c->name, 0);
    case MARK_READ:
    case FILE_READ:
        return rb_disk_read(plain, op, c->source.file, 0, c->buffer, 2 * PAGE);
    case STREAMS_LIST:
        (void)snprintf(c->name, sizeof(c->name), STREAMS);
        c->log_seen = false;
        return rb_disk_list(plain, op, STREAMS, c->streams.bytes, c->streams.cap);
    case DIRECTORY_LIST:
        return rb_disk_list(plain, op, c->directory, c->files.bytes, c->files.cap);
    case SPACE:
        return rb_disk_space(plain, op);
    case MARK_CREATE:
        return rb_disk_open(plain, op, RB_CONVERT_MARK, RB_DISK_CREATE);
    case MARK_EMPTY:
        return rb_disk_resize(plain, op, c->mark.file, 0);
    case MARK_EMPTY_SYNC:
    case MARK_SYNC:
        return rb_disk_sync(plain, op, c->mark.file);
    case MARK_NAME_SYNC:
    case MARK_REMOVAL_SYNC:
        return rb_disk_sync_directory(plain, op, ".");
    case STREAMS_SYNC:
        return rb_disk_sync_directory(plain, op, STREAMS);
    case LEFTOVER_REMOVE:
        return rb_disk_remove(plain, op, c->copy_name);
    case SOURCE_OPEN:
        return rb_disk_open(c->source.disk, op, c->name, 0);
    case COPY_OPEN:
        return rb_disk_open(c->copy.disk, op, c->copy_name,
                            RB_DISK_CREATE | (in_log(c) ? RB_DISK_DURABLE : 0));
    case COPY_SIZE: /* the log's files have all their space */
        return in_log(c) && c->content_bytes > 0
                   ? rb_disk_preallocate(c->copy.disk, op, c->copy.file, c->content_bytes)
                   : rb_disk_resize(c->copy.disk, op, c->copy.file, c->content_bytes);
    case COPY_READ:
        return rb_disk_read(c->source.disk, op, c->source.file, c->offset, c->buffer,
                            left < c->options.piece_bytes ? (uint32_t)left
                                                          : c->options.piece_bytes);
    case COPY_WRITE:
        return write_pages(c);
    case COPY_SYNC:
        return rb_disk_sync(c->copy.disk, op, c->copy.file);
    case COPY_RENAME:
        return rb_disk_rename(plain, op, c->copy_name, c->name);
    case DIRECTORY_SYNC:
        return rb_disk_sync_directory(plain, op, c->directory);
    case MARK_WRITE:
        return write_mark(c);
    case MARK_REMOVE:
        return rb_disk_remove(plain, op, RB_CONVERT_MARK);
    case NO_STEP:
        break;
    }
    return RB_OK;
}

/* False: the step's error ends the conversion. */
static bool is_expected(enum convert_step step, enum rb_err err)
{
    bool lists = step == STREAMS_LIST || step == DIRECTORY_LIST;
    bool optional = lists || step == MARK_OPEN || step == STREAMS_SYNC || step == LEFTOVER_REMOVE;
    return err == RB_OK || (err == RB_ERR_FULL && lists) || (err == RB_ERR_MISSING && optional);
}

/* The step after the one that has completed. */
static enum convert_step next_step(struct rb_convert *c)
{
    const struct rb_disk_op *op = &c->op;
    switch (c->step) {
    case MARK_OPEN:
        c->marked = op->err == RB_OK;
        return c->marked ? MARK_READ : STREAMS_LIST;
    case MARK_READ:
    case FILE_READ:
        return on_old_header(c);
    case STREAMS_LIST:
        return listed(c, &c->streams);
    case DIRECTORY_LIST:
        return listed(c, &c->files);
    case FILE_OPEN:
        c->stored_bytes = op->size;
        if (strcmp(c->name, c->copy_name) != 0) {
            return FILE_READ;
        }
        c->leftover_bytes += op->size;
        return next_file(c);
    case SPACE:
        return space_told(c);
    case STREAMS_SYNC:
        return STREAMS_LIST;
    case LEFTOVER_REMOVE:
        return next_file(c);
    case COPY_SIZE:
        c->offset = 0;
        return next_pages(c);
    case COPY_READ:
        return on_old_piece(c);
    case COPY_WRITE:
        c->piece_at += op->len;
        return next_pages(c);
    case COPY_RENAME:
        close_handle(&c->copy);
        c->status.done_count++;
        return next_file(c);
    case DIRECTORY_SYNC:
        return next_directory(c);
    case MARK_SYNC:
    case MARK_REMOVAL_SYNC:
        return end(c, RB_CONVERT_DONE);
    default:
        return c->step + 1;
    }
}

static void go(struct rb_convert *c, enum convert_step step)
{
    c->step = step;
    enum rb_err err = start_step(c);
    if (err != RB_OK) {
        c->step = fail(c, rb_err_text(err));
    }
}

bool rb_convert_turn(struct rb_convert *c)
{
    struct rb_disk_op **ops;
    if (c->step == NO_STEP || rb_disk_poll(c->options.crypt, 0, &ops) == 0) {
        return false;
    }
    const struct rb_disk_op *op = ops[0];
    rb_assert(op == &c->op);
    if (op->kind == RB_DISK_OPEN && op->err == RB_OK) {
        (c->step == MARK_CREATE ? &c->mark
         : c->step == COPY_OPEN ? &c->copy
                                : &c->source)
            ->file = op->file;
    }
    go(c, c->stops                        ? end(c, RB_CONVERT_STOPPED)
          : is_expected(c->step, op->err) ? next_step(c)
                                          : fail(c, rb_err_text(op->err)));
    return true;
}

void rb_convert_begin(struct rb_convert *c)
{
    rb_assert(c->status.state == RB_CONVERT_SURVEYED);
    c->status.state = c->settled ? RB_CONVERT_DONE : RB_CONVERT_CONVERTS;
    go(c, c->settled ? NO_STEP : MARK_CREATE);
}

void rb_convert_stop(struct rb_convert *c)
{
    c->stops = true;
    if (c->status.state == RB_CONVERT_SURVEYED) {
        c->status.state = RB_CONVERT_STOPPED;
    }
}

const struct rb_convert_status *rb_convert_status(const struct rb_convert *c)
{
    return &c->status;
}

/* ---- start and end ---- */

enum rb_err rb_convert_create(const struct rb_convert_options *options,
                              struct rb_convert **ret_convert)
{
    struct rb_convert *c = calloc(1, sizeof(*c));
    if (c == NULL) {
        return RB_ERR_MEMORY;
    }
    c->options = *options;
    c->options.piece_bytes = options->piece_bytes == 0 ? PIECE_BYTES_DEFAULT : options->piece_bytes;
    c->buffer = rb_disk_alloc(options->plain, c->options.piece_bytes);
    c->streams = (struct file_names){ .bytes = malloc(NAMES_BYTES), .cap = NAMES_BYTES };
    c->files = (struct file_names){ .bytes = malloc(NAMES_BYTES), .cap = NAMES_BYTES };
    if (c->buffer == NULL || c->streams.bytes == NULL || c->files.bytes == NULL) {
        rb_convert_destroy(c);
        return RB_ERR_MEMORY;
    }
    c->op.owner = c;
    c->mark.disk = options->plain;
    c->copy.disk = encrypts(c) ? options->crypt : options->plain;
    (void)snprintf(c->name, sizeof(c->name), RB_CONVERT_MARK);
    go(c, MARK_OPEN);
    *ret_convert = c;
    return RB_OK;
}

void rb_convert_destroy(struct rb_convert *c)
{
    if (c != NULL) {
        rb_assert(!c->op.in_flight);
        rb_disk_free(c->options.plain, c->buffer, c->options.piece_bytes);
        free(c->streams.bytes);
        free(c->files.bytes);
        free(c);
    }
}
