/* crypt_pages.c - reads and writes the pages of encrypted files, in pieces that fit a buffer.
 *
 *   [seals] [ . . . . a a a a ] [seals] [ a a a a a a a a ] [seals] [ a a a . . . . . ]
 *    head             `------------------ one write ------- tail ---------'
 *
 * 1. A write completes when its pages and their seals are written. The seals of its first group
 *    (head) take a second write, unless it begins with that group.
 * 2. Writes share the page of seals of a group that they cover in part. That page is in memory
 *    while it has users, and has one transfer in flight at a time, which serves all that wait.
 * 3. Such a page is written again with the seals of earlier writes in it. They are safe by rule 5
 *    of disk.h, since no seal crosses a sector and they are the same in the old and the new one.
 * 4. Reads take seals from the disk, so other handles of a file need to know nothing of this.
 */
#include "storage/crypt/crypt_inside.h"

#include <inttypes.h>
#include <string.h>

#include "ringbus/check.h"

#define SECTOR RB_SEAL_SECTOR_BYTES
#define SECTOR_SEALS (SECTOR / RB_SEAL_BYTES)
#define NEAR_PAGES 2u /* so many are read in vain to spare a second read */

_Static_assert(RB_SEAL_GROUP_PAGES <= SECTOR_SEALS * (PAGE / SECTOR - 1),
               "the last sector is left for a copy of the header");

/* ---- places ---- */

static uint64_t seals_page(const struct crypt_file *file, uint64_t page)
{
    uint32_t n = file->header.group_pages;
    return 1 + page / n * (n + 1);
}

static uint64_t inner_page(const struct crypt_file *file, uint64_t page)
{
    return seals_page(file, page) + 1 + page % file->header.group_pages;
}

static uint32_t seal_offset(const struct crypt_file *file, uint64_t page)
{
    uint32_t index = (uint32_t)(page % file->header.group_pages);
    return index / SECTOR_SEALS * SECTOR + index % SECTOR_SEALS * RB_SEAL_BYTES;
}

/* The first piece of `count` pages that fits a buffer. It includes up to `near` pages before its
 * own to reach their seals. */
static struct piece piece_of(const struct crypt_file *file, uint64_t first, uint32_t count,
                             uint32_t buffer_pages, uint32_t near)
{
    uint32_t n = file->header.group_pages, most = (buffer_pages - 2 - NEAR_PAGES) * n / (n + 1);
    struct piece piece = { .first = first,
                           .count = count < most ? count : most,
                           .apart = first % n > near };
    piece.start = piece.apart ? inner_page(file, first) : seals_page(file, first);
    piece.pages = (uint32_t)(inner_page(file, first + piece.count - 1) + 1 - piece.start);
    return piece;
}

static uint8_t *in_buffer(const struct piece *piece, uint8_t *buffer, uint64_t inner)
{
    return inner < piece->start ? buffer : buffer + (piece->apart + inner - piece->start) * PAGE;
}

/* Takes the next piece of a request, and its buffer. False: it has to wait. */
static bool take_piece(struct crypt_disk *d, struct request *r, uint32_t near)
{
    r->piece = piece_of(r->file, r->op->offset / PAGE + r->done_pages,
                        r->op->len / PAGE - r->done_pages, d->options.piece_pages, near);
    return rb_crypt_take_buffer(d, r, r->piece.apart + r->piece.pages);
}

static void transfer_pages(struct crypt_disk *d, struct request *r, enum rb_disk_kind kind)
{
    rb_crypt_transfer(d, r, &r->main, kind, r->piece.start,
                      in_buffer(&r->piece, r->buffer, r->piece.start), r->piece.pages);
}

static void transfer_seals(struct crypt_disk *d, struct request *r, enum rb_disk_kind kind,
                           uint64_t page)
{
    rb_crypt_transfer(d, r, &r->side, kind, seals_page(r->file, page), r->buffer, 1);
}

/* ---- reading ---- */

static void report(struct crypt_disk *d, const struct crypt_file *file, uint64_t page,
                   enum rb_seal_opened opened)
{
    uint64_t skipped;
    if (d->options.log != NULL &&
        rb_log_limit_pass(&d->log_limit, rb_env_now(d->options.env), &skipped)) {
        rb_log_wrn(d->options.log, "%s: the page at byte %" PRIu64 " of %s %s", d->label,
                   inner_page(file, page) * PAGE, file->name,
                   opened == RB_SEAL_CORRECTED
                       ? "has a damaged byte, which is corrected when it is read"
                       : "fails authentication: it is damaged, or a crash cut its write short");
    }
}

/* Decrypts the pages of a piece of which `size` bytes were read, and adds them to *count. */
static enum rb_err open_piece(struct crypt_disk *d, const struct crypt_file *file,
                              const struct piece *piece, uint8_t *buffer, uint64_t size,
                              uint8_t *bytes, uint32_t *count)
{
    uint64_t end = file->founded ? piece->start + size / PAGE : 0;
    for (uint64_t page = piece->first;
         page < piece->first + piece->count && inner_page(file, page) < end; page++) {
        enum rb_seal_opened opened = rb_seal_open_page(
            d->sealer, &file->header, page, in_buffer(piece, buffer, inner_page(file, page)),
            in_buffer(piece, buffer, seals_page(file, page)) + seal_offset(file, page),
            bytes + (size_t)*count * PAGE);
        if (opened == RB_SEAL_FAILED) {
            return RB_ERR_IO;
        }
        if (opened != RB_SEAL_GOOD) {
            report(d, file, page, opened);
        }
        ++*count;
    }
    return RB_OK;
}

static enum crypt_step read_piece(struct crypt_disk *d, struct request *r)
{
    if (!take_piece(d, r, NEAR_PAGES)) {
        return STEP_READ;
    }
    if (r->piece.apart) {
        transfer_seals(d, r, RB_DISK_READ, r->piece.first);
    }
    transfer_pages(d, r, RB_DISK_READ);
    return STEP_PIECE_READ;
}

static enum crypt_step piece_read(struct crypt_disk *d, struct request *r)
{
    uint32_t whole = r->done_pages + r->piece.count;
    if (r->err == RB_OK) {
        r->err = open_piece(d, r->file, &r->piece, r->buffer, r->main.size, r->op->bytes,
                            &r->done_pages);
    }
    rb_crypt_give_buffer(r);
    r->op->size = (uint64_t)r->done_pages * PAGE;
    return r->done_pages == whole && r->op->size < r->op->len ? STEP_READ : STEP_DONE;
}

enum rb_err rb_crypt_read_now(struct rb_disk *disk, const char *name, uint64_t offset, void *bytes,
                              uint32_t len, uint64_t *ret_size)
{
    struct crypt_disk *d = (struct crypt_disk *)disk;
    const struct crypt_file *file = &d->now_file;
    uint32_t done = 0, whole = 0;
    rb_assert(rb_disk_transfer_fits(offset, bytes, len));
    enum rb_err err = rb_crypt_find_now(d, name);
    while (err == RB_OK && file->founded && done == whole && done < len / PAGE) {
        struct piece piece = piece_of(file, offset / PAGE + done, len / PAGE - done,
                                      rb_crypt_now_pages(d), NEAR_PAGES);
        uint64_t size = 0;
        whole += piece.count;
        if (piece.apart) {
            err = rb_disk_read_now(d->options.inner, name, seals_page(file, piece.first) * PAGE,
                                   d->now_buffer, PAGE, &size);
        }
        if (err == RB_OK) {
            err = rb_disk_read_now(d->options.inner, name, piece.start * PAGE,
                                   in_buffer(&piece, d->now_buffer, piece.start),
                                   piece.pages * PAGE, &size);
        }
        if (err == RB_OK) {
            err = open_piece(d, file, &piece, d->now_buffer, size, bytes, &done);
        }
    }
    if (err == RB_OK) {
        *ret_size = (uint64_t)done * PAGE;
    }
    return err;
}

/* ---- shared pages of seals ---- */

static uint8_t *page_of(struct crypt_disk *d, const struct seals *seals)
{
    return d->seal_pages[seals - d->seals];
}

void rb_crypt_drop_seals(struct crypt_disk *d, const struct crypt_file *file, uint64_t from,
                         uint64_t end)
{
    for (uint32_t i = 0; i < SEALS_MAX && from < end && file->header.group_pages > 1; i++) {
        struct seals *seals = &d->seals[i];
        if (seals->file == file && seals->group >= from && seals->group < end) {
            rb_assert(seals->user_count == 0); /* rule 3 of disk.h */
            *seals = (struct seals){ 0 };
        }
    }
}

/* NULL: all have users. */
static struct seals *hold_seals(struct crypt_disk *d, const struct crypt_file *file, uint64_t group)
{
    struct seals *found = NULL, *oldest = NULL;
    for (struct seals *seals = d->seals; seals < d->seals + SEALS_MAX && found == NULL; seals++) {
        if (seals->file == file && seals->group == group) {
            found = seals;
        } else if (seals->user_count == 0 && (oldest == NULL || seals->used < oldest->used)) {
            oldest = seals;
        }
    }
    if (found == NULL && oldest != NULL) {
        found = oldest;
        *found =
            (struct seals){ .file = file, .group = group, .loaded = group >= file->group_count };
        memset(page_of(d, found), 0, PAGE);
    }
    if (found != NULL) {
        found->user_count++;
        found->used = ++d->seal_uses;
    }
    return found;
}

/* Gives back all that a piece holds. */
static void end_piece(struct request *r)
{
    if (r->head != NULL) {
        r->head->user_count--;
    }
    if (r->tail != NULL) {
        r->tail->user_count--;
    }
    r->head = r->tail = NULL;
    rb_crypt_give_buffer(r);
}

static struct seals *to_load(const struct request *r)
{
    return r->head != NULL && !r->head->loaded   ? r->head
           : r->tail != NULL && !r->tail->loaded ? r->tail
                                                 : NULL;
}

static enum crypt_step load_seals(struct crypt_disk *d, struct request *r)
{
    struct seals *seals = to_load(r);
    if (seals == NULL) {
        return STEP_SEAL;
    }
    if (seals->in_flight) {
        return STEP_LOAD_SEALS;
    }
    seals->in_flight = true;
    transfer_seals(d, r, RB_DISK_READ, seals->group * r->file->header.group_pages);
    return STEP_SEALS_LOADED;
}

static enum crypt_step seals_loaded(struct crypt_disk *d, struct request *r)
{
    struct seals *seals = to_load(r);
    seals->in_flight = false;
    if (r->err != RB_OK) {
        end_piece(r);
        return STEP_DONE;
    }
    seals->loaded = true;
    memcpy(page_of(d, seals), r->buffer, r->side.size);
    return STEP_LOAD_SEALS;
}

/* Copies a shared page to where it is written from. */
static void lend_seals(struct crypt_disk *d, struct seals *seals, uint8_t *to)
{
    memcpy(to, page_of(d, seals), PAGE);
    seals->in_flight = true;
    seals->writing = seals->version;
}

static void seals_written(struct seals *seals, const struct rb_disk_op *op)
{
    seals->in_flight = false;
    seals->written = op->err == RB_OK ? seals->writing : seals->written;
}

/* ---- writing ---- */

static enum crypt_step write_piece(struct crypt_disk *d, struct request *r)
{
    if (!take_piece(d, r, 0)) {
        return STEP_WRITE;
    }
    uint32_t n = r->file->header.group_pages;
    uint64_t first = r->piece.first, end = first + r->piece.count;
    bool has_tail = end % n != 0 && end / n * n >= first;
    r->head = r->piece.apart ? hold_seals(d, r->file, first / n) : NULL;
    r->tail = has_tail ? hold_seals(d, r->file, end / n) : NULL;
    if (r->piece.apart != (r->head != NULL) || has_tail != (r->tail != NULL)) {
        end_piece(r);
        return STEP_WRITE;
    }
    return STEP_LOAD_SEALS;
}

/* Where the seals of the group of `page` are put; `page` is the piece's first one in it. NULL:
 * OpenSSL has failed. */
static uint8_t *begin_group(struct crypt_disk *d, struct request *r, uint64_t page)
{
    const struct crypt_file *file = r->file;
    uint64_t group = page / file->header.group_pages;
    struct seals *shared = r->head != NULL && r->head->group == group   ? r->head
                           : r->tail != NULL && r->tail->group == group ? r->tail
                                                                        : NULL;
    uint8_t *seals = shared != NULL
                         ? page_of(d, shared)
                         : memset(in_buffer(&r->piece, r->buffer, seals_page(file, page)), 0, PAGE);
    if (shared != NULL) {
        shared->version++;
    }
    return group > 0 ||
                   rb_seal_header_encode(d->options.keys, &file->header, seals + PAGE - SECTOR, 1)
               ? seals
               : NULL;
}

static bool seal_pages(struct crypt_disk *d, struct request *r)
{
    const struct crypt_file *file = r->file;
    const struct piece *piece = &r->piece;
    const struct rb_seal_run run = { .header = &file->header,
                                     .first = piece->first,
                                     .count = piece->count,
                                     .plain = r->op->bytes + (size_t)r->done_pages * PAGE };
    if (!rb_seal_begin(d->sealer, &run)) {
        return false;
    }
    uint8_t *seals = NULL;
    for (uint32_t i = 0; i < piece->count; i++) {
        uint64_t page = piece->first + i;
        if (i == 0 || page % file->header.group_pages == 0) {
            seals = begin_group(d, r, page);
        }
        if (seals == NULL ||
            !rb_seal_next(d->sealer, in_buffer(piece, r->buffer, inner_page(file, page)),
                          seals + seal_offset(file, page))) {
            return false;
        }
    }
    return true;
}

static void write_head(struct crypt_disk *d, struct request *r)
{
    r->writes_head = true;
    lend_seals(d, r->head, r->buffer);
    transfer_seals(d, r, RB_DISK_WRITE, r->piece.first);
}

static enum crypt_step seal(struct crypt_disk *d, struct request *r)
{
    struct crypt_file *file = r->file;
    uint32_t n = file->header.group_pages;
    uint64_t first = r->piece.first, end = first + r->piece.count, group_count = (end + n - 1) / n;
    if (r->tail != NULL && r->tail->in_flight) {
        return STEP_SEAL;
    }
    if (!seal_pages(d, r)) {
        r->err = RB_ERR_IO;
        end_piece(r);
        return STEP_DONE;
    }
    rb_crypt_drop_seals(d, file, (first + n - 1) / n, end / n); /* whole groups are replaced */
    file->group_count = group_count > file->group_count ? group_count : file->group_count;
    if (r->tail != NULL) {
        r->writes_tail = true;
        lend_seals(d, r->tail, in_buffer(&r->piece, r->buffer, seals_page(file, end - 1)));
    }
    transfer_pages(d, r, RB_DISK_WRITE);
    r->head_version = r->head == NULL ? 0 : r->head->version;
    if (r->head != NULL && !r->head->in_flight) {
        write_head(d, r);
    }
    return STEP_PIECE_WRITTEN;
}

static enum crypt_step piece_written(struct request *r)
{
    if (r->writes_tail) {
        seals_written(r->tail, &r->main);
    }
    if (r->writes_head) {
        seals_written(r->head, &r->side);
    }
    r->writes_head = r->writes_tail = false;
    return STEP_WRITE_SEALS;
}

static enum crypt_step write_seals(struct crypt_disk *d, struct request *r)
{
    if (r->err == RB_OK && r->head != NULL && r->head->written < r->head_version) {
        if (r->head->in_flight) {
            return STEP_WRITE_SEALS;
        }
        write_head(d, r);
        return STEP_PIECE_WRITTEN;
    }
    end_piece(r);
    r->done_pages += r->piece.count;
    return r->err == RB_OK && r->done_pages < r->op->len / PAGE ? STEP_WRITE : STEP_DONE;
}

enum crypt_step rb_crypt_pages_step(struct crypt_disk *d, struct request *r)
{
    switch (r->step) {
    case STEP_READ:
        return read_piece(d, r);
    case STEP_PIECE_READ:
        return piece_read(d, r);
    case STEP_WRITE:
        return write_piece(d, r);
    case STEP_LOAD_SEALS:
        return load_seals(d, r);
    case STEP_SEALS_LOADED:
        return seals_loaded(d, r);
    case STEP_SEAL:
        return seal(d, r);
    case STEP_PIECE_WRITTEN:
        return piece_written(r);
    case STEP_WRITE_SEALS:
        return write_seals(d, r);
    default:
        rb_unreachable("crypt_file.c has the other steps");
    }
}
