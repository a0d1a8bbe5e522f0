/* crypt_file.c - opens encrypted files, gives them their headers, and translates their sizes.
 *
 * 1. Opening writes nothing. A file is *founded* by its first write, resize or preallocation.
 * 2. The header is durable before anything else is written. So a file with pages and no header is
 *    damaged, and not the remains of a crash.
 */
#include "storage/crypt/crypt_inside.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ringbus/check.h"

#define HEADER_TRIES 4u /* callers repeat a read that fails, but give up on an open */

/* ---- sizes ---- */

static uint32_t group_pages_for(bool durable)
{
    return durable ? 1 : RB_SEAL_GROUP_PAGES;
}

static uint64_t stored_bytes(uint64_t bytes, uint32_t group_pages)
{
    uint64_t pages = (bytes + PAGE - 1) / PAGE;
    return (1 + pages + (pages + group_pages - 1) / group_pages) * PAGE;
}

uint64_t rb_crypt_stored_bytes(uint64_t bytes, bool durable)
{
    return stored_bytes(bytes, group_pages_for(durable));
}

/* Those that have begun in an inner file of `bytes`. */
static uint64_t groups_in(uint64_t bytes, const struct rb_seal_header *header)
{
    return (bytes / PAGE + header->group_pages - 1) / (header->group_pages + 1);
}

uint64_t rb_crypt_content_bytes(uint64_t bytes, const struct rb_seal_header *header)
{
    return bytes < PAGE ? 0 : (bytes / PAGE - 1 - groups_in(bytes, header)) * PAGE;
}

/* ---- opening ---- */

static void unfound(struct crypt_disk *d, struct crypt_file *file)
{
    rb_crypt_drop_seals(d, file, 0, UINT64_MAX);
    file->founded = false;
    file->group_count = 0;
    file->header = (struct rb_seal_header){ .group_pages = group_pages_for(file->durable) };
    d->now_file.name[0] = '\0';
}

static enum rb_err take_header(const struct crypt_disk *d, struct crypt_file *file,
                               struct rb_slice bytes)
{
    enum rb_seal_found found = rb_seal_header_find(d->options.keys, bytes, &file->header);
    file->founded = found == RB_SEAL_HEADER;
    return file->founded || found == RB_SEAL_NOTHING ? RB_OK : RB_ERR_UNSUPPORTED;
}

enum rb_err rb_crypt_find_now(struct crypt_disk *d, const char *name)
{
    struct crypt_file *file = &d->now_file;
    uint64_t size = 0;
    if (file->founded && strcmp(file->name, name) == 0) {
        return RB_OK;
    }
    file->founded = false;
    (void)snprintf(file->name, sizeof(file->name), "%s", name);
    enum rb_err err =
        rb_disk_read_now(d->options.inner, name, 0, d->now_buffer, HEADER_PAGES * PAGE, &size);
    return err == RB_OK ? take_header(d, file, rb_slice_of(d->now_buffer, size)) : err;
}

void rb_crypt_close(struct rb_disk *disk, struct rb_disk_file *handle)
{
    struct crypt_disk *d = (struct crypt_disk *)disk;
    struct crypt_file *file = (struct crypt_file *)handle;
    rb_crypt_drop_seals(d, file, 0, UINT64_MAX);
    if (file->inner != NULL) {
        rb_disk_close(d->options.inner, file->inner);
    }
    rb_list_remove(&file->link);
    free(file);
}

static enum crypt_step begin_open(struct crypt_disk *d, struct request *r)
{
    struct crypt_file *file = calloc(1, sizeof(*file));
    if (file == NULL) {
        return STEP_DONE;
    }
    rb_list_append(&d->files, &file->link);
    file->durable = (r->op->flags & RB_DISK_DURABLE) != 0;
    file->header.group_pages = group_pages_for(file->durable);
    (void)snprintf(file->name, sizeof(file->name), "%s", r->op->name);
    r->file = file;
    r->main.name = r->op->name;
    r->main.flags = r->op->flags;
    rb_crypt_submit(d, r, RB_DISK_OPEN);
    return STEP_OPENED;
}

/* `r->main.size` is that of the inner file. */
static enum crypt_step end_open(struct crypt_disk *d, struct request *r)
{
    struct crypt_file *file = r->file;
    if (r->err != RB_OK) {
        rb_crypt_close(&d->disk, (struct rb_disk_file *)file);
        return STEP_DONE;
    }
    uint64_t bytes = file->founded ? r->main.size : 0;
    file->group_count = groups_in(bytes, &file->header);
    r->op->size = rb_crypt_content_bytes(bytes, &file->header);
    r->op->file = (struct rb_disk_file *)file;
    return STEP_DONE;
}

static enum crypt_step header_read(struct crypt_disk *d, struct request *r)
{
    if (r->err == RB_OK) {
        r->err = take_header(d, r->file, rb_slice_of(r->buffer, r->side.size));
    }
    rb_crypt_give_buffer(r);
    if (r->err == RB_ERR_IO && ++r->tries < HEADER_TRIES) {
        r->err = RB_OK;
        return STEP_READ_HEADER;
    }
    return end_open(d, r);
}

/* ---- founding ---- */

static enum crypt_step found(struct crypt_disk *d, struct request *r)
{
    struct crypt_file *file = r->file;
    if (file->founded) {
        return STEP_BEGIN;
    }
    if (file->founding || !rb_crypt_take_buffer(d, r, 1)) {
        return STEP_FOUND;
    }
    file->founding = true;
    file->header = rb_seal_header_draw(d->options.keys, d->options.env, file->header.group_pages);
    if (rb_seal_header_encode(d->options.keys, &file->header, r->buffer,
                              PAGE / RB_SEAL_SECTOR_BYTES)) {
        rb_crypt_transfer(d, r, &r->main, RB_DISK_WRITE, 0, r->buffer, 1);
    } else {
        r->err = RB_ERR_MEMORY;
    }
    return STEP_HEADER_WRITTEN;
}

/* ---- steps ---- */

enum crypt_step rb_crypt_begin(struct crypt_disk *d, struct request *r)
{
    const struct rb_disk_op *op = r->op;
    if ((op->kind == RB_DISK_WRITE || op->kind == RB_DISK_RESIZE) && !r->file->founded) {
        return STEP_FOUND;
    }
    switch (op->kind) {
    case RB_DISK_OPEN:
        return begin_open(d, r);
    case RB_DISK_READ:
        return STEP_READ;
    case RB_DISK_WRITE:
        return STEP_WRITE;
    case RB_DISK_PREALLOCATE:
        unfound(d, r->file);
        break;
    default:
        break;
    }
    r->main.size = stored_bytes(op->size, r->file->header.group_pages);
    rb_crypt_submit(d, r, op->kind);
    return op->kind == RB_DISK_PREALLOCATE ? STEP_ALLOCATED : STEP_PASSED;
}

enum crypt_step rb_crypt_file_step(struct crypt_disk *d, struct request *r)
{
    struct crypt_file *file = r->file;
    switch (r->step) {
    case STEP_PASSED:
        return STEP_DONE;
    case STEP_OPENED:
        file->inner = r->err == RB_OK ? r->main.file : NULL;
        return r->err == RB_OK && r->main.size > 0 ? STEP_READ_HEADER : end_open(d, r);
    case STEP_READ_HEADER:
        if (!rb_crypt_take_buffer(d, r, HEADER_PAGES)) {
            return STEP_READ_HEADER;
        }
        rb_crypt_transfer(d, r, &r->side, RB_DISK_READ, 0, r->buffer, HEADER_PAGES);
        return STEP_HEADER_READ;
    case STEP_HEADER_READ:
        return header_read(d, r);
    case STEP_ALLOCATED:
        return r->err == RB_OK ? STEP_FOUND : STEP_DONE;
    case STEP_FOUND:
        return found(d, r);
    case STEP_HEADER_WRITTEN:
        rb_crypt_give_buffer(r);
        if (r->err == RB_OK && !file->durable) {
            rb_crypt_submit(d, r, RB_DISK_SYNC);
        }
        return STEP_FOUNDED;
    case STEP_FOUNDED:
        file->founding = false;
        file->founded = r->err == RB_OK;
        return file->founded && r->op->kind != RB_DISK_PREALLOCATE ? STEP_BEGIN : STEP_DONE;
    default:
        rb_unreachable("crypt_pages.c has the other steps");
    }
}
