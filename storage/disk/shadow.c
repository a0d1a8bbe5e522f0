/* shadow.c - the disk driver that keeps writes away from its directory (shadow.h).
 *
 *   name -> node: gone | directory | file: its original's first bytes, under pages in the temporary file
 *
 * 1. A name without a node is as the directory has it. A node that nothing has changed goes with its last
 *    handle, so memory follows what is open or written: 4 bytes for each page of a changed file.
 * 2. The temporary file only grows.
 */
#include "storage/disk/shadow.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/map.h"
#include "ringbus/check.h"
#include "storage/disk/file.h"

#define PAGE RB_DISK_ALIGN
#define SPACE_BYTES (UINT64_C(1) << 40) /* nobody is to save room */

enum shadow_kind { NODE_FILE, NODE_DIRECTORY, NODE_GONE };

struct node {
    struct rb_disk_file file; /* all its handles are this one; `fd` is the original, or -1 */
    enum shadow_kind kind;
    bool changed, named;
    uint32_t handle_count;
    uint64_t size, original_bytes;
    uint32_t *pages; /* for each page: its number in the temporary file, plus 1; 0: not written */
    uint64_t page_cap;
    char name[RB_DISK_NAME_MAX + 1], original[RB_DISK_NAME_MAX + 1];
};

struct shadow {
    struct disk_base base; /* `files` has all nodes */
    struct rb_map names;
    int scratch_fd;
    uint32_t scratch_pages;
    char failure[RB_DISK_NAME_MAX + 128];
};

int rb_shadow_open(int directory_fd, const char *name, int flags)
{
    const int fd = openat(directory_fd, name, flags | O_RDONLY | O_CLOEXEC | O_NOATIME);
    return fd >= 0 || errno != EPERM ? fd
                                     : openat(directory_fd, name, flags | O_RDONLY | O_CLOEXEC);
}

DIR *rb_shadow_open_directory(int directory_fd, const char *name)
{
    const int fd = rb_shadow_open(directory_fd, name, O_DIRECTORY);
    DIR *const directory = fd < 0 ? NULL : fdopendir(fd);
    if (fd >= 0 && directory == NULL) {
        (void)close(fd);
    }
    return directory;
}

static enum rb_err fail(struct shadow *d, const char *what, int error)
{
    if (d->failure[0] == '\0') {
        (void)snprintf(d->failure, sizeof(d->failure), "%s: %s", what, strerror(error));
    }
    return RB_ERR_IO;
}

/* The error of an original that cannot be opened. */
static enum rb_err refused(struct shadow *d, const char *name)
{
    return errno == ENOENT || errno == EIO ? rb_disk_err(errno) : fail(d, name, errno);
}

/* ---- nodes ---- */

static struct node *find(const struct shadow *d, const char *name)
{
    const struct rb_slice key = rb_slice_text(name);
    return rb_map_find(&d->names, rb_slice_hash(key), key);
}

static void unname(struct shadow *d, struct node *node)
{
    if (node->named) {
        node->named = !rb_map_remove(&d->names, rb_map_hash_of(&d->names, node), node);
    }
}

/* Invariant 1. */
static void tidy(struct shadow *d, struct node *node)
{
    if (node->handle_count > 0) {
        return;
    }
    if (node->file.fd >= 0) {
        (void)close(node->file.fd);
        node->file.fd = -1;
    }
    if (!node->changed || !node->named) {
        unname(d, node);
        rb_list_remove(&node->file.link);
        free(node->pages);
        free(node);
    }
}

/* Gives a node the name, in place of the one that has it. */
static enum rb_err set_name(struct shadow *d, struct node *node, const char *name)
{
    struct node *const former = find(d, name);
    if (former != NULL) {
        unname(d, former);
        tidy(d, former);
    }
    (void)snprintf(node->name, sizeof(node->name), "%s", name);
    node->named = rb_map_insert(&d->names, rb_map_hash_of(&d->names, node), node) == RB_OK;
    return node->named ? RB_OK : fail(d, name, ENOMEM);
}

static enum rb_err add(struct shadow *d, const char *name, enum shadow_kind kind,
                       struct node **ret_node)
{
    struct node *const node = calloc(1, sizeof(*node));
    if (node == NULL) {
        return fail(d, name, ENOMEM);
    }
    node->file.fd = -1;
    node->kind = kind;
    node->changed = true;
    rb_list_append(&d->base.files, &node->file.link);
    *ret_node = node;
    return set_name(d, node, name);
}

/* Adds a handle to the file of this name. */
static enum rb_err take(struct shadow *d, const char *name, struct node **ret_node)
{
    struct node *node = find(d, name);
    struct stat found;
    if (node != NULL && node->kind != NODE_FILE) {
        return node->kind == NODE_GONE ? RB_ERR_MISSING : RB_ERR_IO;
    }
    if (node == NULL) {
        if (fstatat(d->base.root_fd, name, &found, AT_SYMLINK_NOFOLLOW) != 0) {
            return refused(d, name);
        }
        if (!S_ISREG(found.st_mode) || add(d, name, NODE_FILE, &node) != RB_OK) {
            return RB_ERR_IO;
        }
        node->changed = false;
        node->size = node->original_bytes = (uint64_t)found.st_size;
        memcpy(node->original, node->name, sizeof(node->original));
    }
    if (node->file.fd < 0 && node->original_bytes > 0 &&
        (node->file.fd = rb_shadow_open(d->base.root_fd, node->original, O_NOFOLLOW)) < 0) {
        const enum rb_err err = refused(d, name);
        tidy(d, node);
        return err;
    }
    node->handle_count++;
    *ret_node = node;
    return RB_OK;
}

static void shadow_close(struct rb_disk *disk, struct rb_disk_file *file)
{
    struct node *const node = RB_CONTAINER(file, struct node, file);
    node->handle_count--;
    tidy((struct shadow *)disk, node);
}

/* ---- bytes ---- */

static uint32_t page_of(const struct node *node, uint64_t offset)
{
    return offset / PAGE < node->page_cap ? node->pages[offset / PAGE] : 0;
}

/* Reads a run of pages that are all in the original, or follow each other in the temporary file. */
static enum rb_err read_run(struct shadow *d, const struct node *node, uint64_t offset,
                            uint8_t *bytes, size_t len)
{
    const uint32_t page = page_of(node, offset);
    const uint64_t left = offset < node->original_bytes ? node->original_bytes - offset : 0;
    const size_t wanted = page != 0 || len < left ? len : (size_t)left;
    const ssize_t count = wanted == 0 ? 0
                          : page != 0
                              ? pread(d->scratch_fd, bytes, wanted, (off_t)(page - 1) * PAGE)
                              : pread(node->file.fd, bytes, wanted, (off_t)offset);
    if (count != (ssize_t)wanted) {
        return page != 0 ? fail(d, "the temporary file", count < 0 ? errno : EIO) : RB_ERR_IO;
    }
    memset(bytes + wanted, 0, len - wanted);
    return RB_OK;
}

static enum rb_err read_node(struct shadow *d, const struct node *node, uint64_t offset,
                             uint8_t *bytes, uint32_t len, uint64_t *ret_size)
{
    const uint64_t left = offset < node->size ? node->size - offset : 0;
    const size_t size = len < left ? len : (size_t)left;
    enum rb_err err = RB_OK;
    for (size_t at = 0, end; at < size && err == RB_OK; at = end) {
        const uint32_t first = page_of(node, offset + at);
        for (end = at + PAGE; end < size && page_of(node, offset + end) ==
                                                (first == 0 ? 0 : first + (end - at) / PAGE);
             end += PAGE) {
        }
        end = end < size ? end : size;
        err = read_run(d, node, offset + at, bytes + at, end - at);
    }
    *ret_size = size;
    return err;
}

static enum rb_err write_node(struct shadow *d, struct node *node, const struct rb_disk_op *op)
{
    const uint64_t first = op->offset / PAGE, end = first + op->len / PAGE;
    if (end > node->page_cap) {
        uint32_t *const pages = realloc(node->pages, 2 * end * sizeof(*pages));
        if (pages == NULL) {
            return fail(d, node->name, ENOMEM);
        }
        memset(pages + node->page_cap, 0, (2 * end - node->page_cap) * sizeof(*pages));
        node->pages = pages;
        node->page_cap = 2 * end;
    }
    const ssize_t count = pwrite(d->scratch_fd, op->bytes, op->len, (off_t)d->scratch_pages * PAGE);
    if (count != (ssize_t)op->len) {
        return fail(d, "the temporary file", count < 0 ? errno : ENOSPC);
    }
    for (uint64_t page = first; page < end; page++) {
        node->pages[page] = ++d->scratch_pages;
    }
    node->size = end * PAGE > node->size ? end * PAGE : node->size;
    node->changed = true;
    return RB_OK;
}

/* The first `kept` bytes stay; zeroes follow up to `size`. */
static void resize(struct node *node, uint64_t kept, uint64_t size)
{
    for (uint64_t page = kept / PAGE; page < node->page_cap; page++) {
        node->pages[page] = 0;
    }
    node->original_bytes = kept < node->original_bytes ? kept : node->original_bytes;
    node->size = size;
    node->changed = true;
}

/* ---- names ---- */

static enum rb_err run_shadow_open(struct shadow *d, struct rb_disk_op *op)
{
    struct node *node = NULL;
    enum rb_err err = take(d, op->name, &node);
    if (err == RB_ERR_MISSING && (op->flags & RB_DISK_CREATE) != 0 &&
        (err = add(d, op->name, NODE_FILE, &node)) == RB_OK) {
        node->handle_count++;
    }
    if (err == RB_OK) {
        op->file = &node->file;
        op->size = node->size;
    }
    return err;
}

/* `to` NULL: the file is removed. */
static enum rb_err run_rename(struct shadow *d, const char *from, const char *to)
{
    struct node *node = NULL, *gone;
    enum rb_err err = take(d, from, &node);
    if (err != RB_OK) {
        return err;
    }
    node->changed = true;
    err = add(d, from, NODE_GONE, &gone);
    err = err == RB_OK && to != NULL ? set_name(d, node, to) : err;
    shadow_close(&d->base.disk, &node->file);
    return err;
}

static enum rb_err run_shadow_make_directory(struct shadow *d, const char *name)
{
    struct node *node = find(d, name);
    struct stat found;
    if (node == NULL && fstatat(d->base.root_fd, name, &found, 0) == 0) {
        return S_ISDIR(found.st_mode) ? RB_OK : RB_ERR_IO;
    }
    return add(d, name, NODE_DIRECTORY, &node);
}

static enum rb_err list_name(struct rb_disk_op *op, const char *name, uint32_t *count)
{
    const size_t len = strlen(name) + 1;
    if (op->size + len > op->len) {
        return RB_ERR_FULL;
    }
    memcpy(op->bytes + op->size, name, len);
    op->size += len;
    ++*count;
    return RB_OK;
}

/* Lists the names of the real directory that have no node. */
static enum rb_err list_originals(struct shadow *d, struct rb_disk_op *op, const char *prefix,
                                  uint32_t *count)
{
    DIR *const directory = rb_shadow_open_directory(d->base.root_fd, op->name);
    enum rb_err err = directory == NULL ? refused(d, op->name) : RB_OK;
    for (const struct dirent *entry;
         err == RB_OK && (errno = 0, entry = readdir(directory)) != NULL;) {
        char name[2 * (RB_DISK_NAME_MAX + 1)];
        (void)snprintf(name, sizeof(name), "%s%s", prefix, entry->d_name);
        if (strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0 &&
            find(d, name) == NULL) {
            err = list_name(op, entry->d_name, count);
        }
    }
    if (directory != NULL) {
        err = err == RB_OK && errno != 0 ? RB_ERR_IO : err;
        (void)closedir(directory);
    }
    return err;
}

static enum rb_err run_shadow_list(struct shadow *d, struct rb_disk_op *op)
{
    const struct node *const own = find(d, op->name);
    char prefix[RB_DISK_NAME_MAX + 2] = "";
    const size_t len =
        strcmp(op->name, ".") == 0 ? 0 : (size_t)snprintf(prefix, sizeof(prefix), "%s/", op->name);
    uint32_t count = 0;
    op->size = 0;
    enum rb_err err = own == NULL                   ? list_originals(d, op, prefix, &count)
                      : own->kind == NODE_DIRECTORY ? RB_OK
                                                    : RB_ERR_MISSING;
    RB_LIST_EACH (const struct node, node, &d->base.files, file.link) {
        if (err == RB_OK && node->named && node->kind != NODE_GONE &&
            strncmp(node->name, prefix, len) == 0 && strchr(node->name + len, '/') == NULL) {
            err = list_name(op, node->name + len, &count);
        }
    }
    return err == RB_OK ? rb_disk_sort_names(op, count) : err;
}

/* ---- the driver ---- */

static enum rb_err run(struct shadow *d, struct rb_disk_op *op)
{
    struct node *node = (struct node *)op->file;
    switch (op->kind) {
    case RB_DISK_OPEN:
        return run_shadow_open(d, op);
    case RB_DISK_READ:
        return read_node(d, node, op->offset, op->bytes, op->len, &op->size);
    case RB_DISK_WRITE:
        return write_node(d, node, op);
    case RB_DISK_PREALLOCATE:
        resize(node, 0, op->size);
        break;
    case RB_DISK_RESIZE:
        resize(node, op->size, op->size);
        break;
    case RB_DISK_MAKE_DIRECTORY:
        return run_shadow_make_directory(d, op->name);
    case RB_DISK_RENAME:
        return run_rename(d, op->name, op->name_to);
    case RB_DISK_REMOVE:
        return run_rename(d, op->name, NULL);
    case RB_DISK_REMOVE_DIRECTORY:
        return add(d, op->name, NODE_GONE, &node);
    case RB_DISK_LIST:
        return run_shadow_list(d, op);
    case RB_DISK_SPACE:
        op->size = SPACE_BYTES;
        break;
    case RB_DISK_SYNC:
    case RB_DISK_SYNC_DIRECTORY:
        break;
    }
    return RB_OK;
}

static enum rb_err shadow_start(struct rb_disk *disk, struct rb_disk_op *op)
{
    struct shadow *const d = (struct shadow *)disk;
    const enum rb_err err = rb_disk_begin(&d->base, op);
    if (err == RB_OK) {
        const enum rb_err result = run(d, op);
        if (op->kind == RB_DISK_OPEN && result == RB_OK) {
            rb_list_remove(&op->file->link); /* rb_disk_end() adds it */
        }
        rb_disk_end(&d->base, op, result);
    }
    return err;
}

static enum rb_err shadow_read_now(struct rb_disk *disk, const char *name, uint64_t offset,
                                   void *bytes, uint32_t len, uint64_t *ret_size)
{
    struct shadow *const d = (struct shadow *)disk;
    struct node *node = NULL;
    enum rb_err err = take(d, name, &node);
    if (node != NULL) {
        err = read_node(d, node, offset, bytes, len, ret_size);
        shadow_close(disk, &node->file);
    }
    return err;
}

static uint32_t shadow_poll(struct rb_disk *disk, int64_t timeout_ns, struct rb_disk_op ***ret_ops)
{
    return rb_disk_give(&((struct shadow *)disk)->base, ret_ops);
}

static void shadow_destroy(struct rb_disk *disk)
{
    struct shadow *const d = (struct shadow *)disk;
    RB_LIST_EACH_SAFE (struct node, node, &d->base.files, file.link) {
        node->handle_count = 0;
        node->changed = false;
        tidy(d, node);
    }
    rb_map_deinit(&d->names);
    if (d->scratch_fd >= 0) {
        (void)close(d->scratch_fd);
    }
    if (d->base.root_fd >= 0) {
        (void)close(d->base.root_fd);
    }
    free(d);
}

static const struct rb_disk_ops shadow_ops = {
    .name = "shadow",
    .start = shadow_start,
    .read_now = shadow_read_now,
    .close = shadow_close,
    .alloc = rb_disk_file_alloc,
    .free = rb_disk_file_free,
    .poll = shadow_poll,
    .destroy = shadow_destroy,
};

static int open_scratch(const char *directory)
{
    char path[PATH_MAX];
    if (snprintf(path, sizeof(path), "%s/.ringbus-XXXXXX", directory) >= (int)sizeof(path)) {
        errno = ENAMETOOLONG;
        return -1;
    }
    const int fd = mkostemp(path, O_CLOEXEC);
    if (fd >= 0) {
        (void)unlink(path);
    }
    return fd;
}

enum rb_err rb_shadow_disk_create(const char *path, const char *scratch, struct rb_disk **ret_disk,
                                  char why[128])
{
    struct shadow *const d = calloc(1, sizeof(*d));
    if (d == NULL) {
        (void)snprintf(why, 128, "no memory");
        return RB_ERR_MEMORY;
    }
    d->base.disk.ops = &shadow_ops;
    d->base.op_max = DISK_OPS_MAX_DEFAULT;
    rb_list_init(&d->base.files);
    rb_map_init(&d->names, NULL, 0, RB_MAP_TEXT(struct node, name));
    d->base.root_fd = rb_shadow_open(AT_FDCWD, path, O_DIRECTORY);
    d->scratch_fd = d->base.root_fd < 0 ? -1 : open_scratch(scratch);
    if (d->scratch_fd < 0) {
        const int error = errno;
        (void)snprintf(why, 128, "cannot %s \"%.60s\": %s",
                       d->base.root_fd < 0 ? "open" : "make a temporary file in",
                       d->base.root_fd < 0 ? path : scratch, strerror(error));
        shadow_destroy(&d->base.disk);
        return rb_disk_err(error);
    }
    *ret_disk = &d->base.disk;
    return RB_OK;
}

const char *rb_shadow_disk_failure(const struct rb_disk *disk)
{
    return ((const struct shadow *)disk)->failure;
}
