/* file.c - the common part of drivers for real file systems (file.h). disk_run has the effect of
 * each operation on a file system.
 *
 * 1. A helper thread uses the operation, its file's descriptor and the directory's descriptor, and
 *    nothing else of the driver.
 * 2. An open file is in base->files only after its operation was returned to the owner's thread.
 */
#include "storage/disk/file.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <unistd.h>

#include "base/files.h"
#include "base/number.h"
#include "ringbus/check.h"
#include "ringbus/env.h"

#define ZERO_BYTES (128u << 10) /* a commit may have to wait for one such write */
#define PROBE_STEP_BYTES (UINT64_C(2) << 20)
#define BTRFS_TYPE 0x9123683eu
#define EXT4_TYPE 0xef53u
#define XFS_TYPE 0x58465342u
#define TMPFS_TYPE 0x01021994u
#define ERROR_LINE_NS UINT64_C(10000000000)
#define ERROR_LINES_MAX 4 /* in that time */
#define FILE_MODE 0640
#define DIRECTORY_MODE 0750

enum rb_err rb_disk_err(int error)
{
    switch (error) {
    case 0:
        return RB_OK;
    case ENOENT:
        return RB_ERR_MISSING;
    case ENOSPC:
    case EDQUOT:
    case EFBIG:
        return RB_ERR_SPACE;
    case EMFILE:
    case ENFILE:
        return RB_ERR_LIMIT;
    case ENOMEM:
        return RB_ERR_MEMORY;
    case EACCES:
    case EPERM:
        return RB_ERR_DENIED;
    case EROFS:
        return RB_ERR_READ_ONLY;
    default:
        return RB_ERR_IO;
    }
}

/* ---- blocking calls ---- */

static enum rb_err write_all(int fd, const uint8_t *bytes, size_t len, uint64_t offset)
{
    while (len > 0) {
        ssize_t count = pwrite(fd, bytes, len, (off_t)offset);
        if (count < 0 && errno == EINTR) {
            continue;
        }
        if (count <= 0) {
            return count == 0 ? RB_ERR_IO : rb_disk_err(errno);
        }
        bytes += count;
        len -= (size_t)count;
        offset += (uint64_t)count;
    }
    return RB_OK;
}

/* Reads up to the end of the file at most. */
static enum rb_err read_all(int fd, uint8_t *bytes, size_t len, uint64_t offset, uint64_t *ret_size)
{
    uint64_t size = 0;
    while (size < len) {
        ssize_t count = pread(fd, bytes + size, len - size, (off_t)(offset + size));
        if (count < 0 && errno == EINTR) {
            continue;
        }
        if (count < 0) {
            return rb_disk_err(errno);
        }
        if (count == 0) {
            break;
        }
        size += (uint64_t)count;
    }
    *ret_size = size;
    return RB_OK;
}

static enum rb_err run_read(struct rb_disk_op *op)
{
    op->size = 0;
    return read_all(op->file->fd, op->bytes, op->len, op->offset, &op->size);
}

static enum rb_err run_sync(int fd)
{
    return fdatasync(fd) == 0 ? RB_OK : rb_disk_err(errno);
}

static bool is_sparse(const struct stat *stat)
{
    return stat->st_blocks * 512 < stat->st_size - stat->st_size / 8;
}

static int open_file(const struct disk_base *base, const char *name, bool durable, int flags)
{
    flags |= O_CLOEXEC | O_NOFOLLOW | base->open_flags | (durable ? base->durable_open_flags : 0);
    return openat(base->root_fd, name, flags, FILE_MODE);
}

int rb_disk_reopen(const struct disk_base *base, struct rb_disk_file *file)
{
    struct stat stat;
    const int fd = open_file(base, file->name, file->durable, O_RDWR);
    if (fd < 0) {
        return errno;
    }
    if (fstat(fd, &stat) != 0 || stat.st_ino != file->inode) {
        close(fd);
        return ESTALE; /* another program has replaced it */
    }
    file->fd = fd;
    return 0;
}

static enum rb_err run_open(struct disk_base *base, struct rb_disk_op *op)
{
    const bool durable = (op->flags & RB_DISK_DURABLE) != 0;
    const int flags = (op->flags & RB_DISK_CREATE) != 0 ? O_RDWR | O_CREAT : O_RDWR;
    struct stat stat;
    const int fd = open_file(base, op->name, durable, flags);
    if (fd < 0) {
        return rb_disk_err(errno);
    }
    struct rb_disk_file *file = calloc(1, sizeof(*file));
    if (file == NULL || fstat(fd, &stat) != 0 || !S_ISREG(stat.st_mode)) {
        enum rb_err err = file == NULL ? RB_ERR_MEMORY : RB_ERR_IO;
        free(file);
        close(fd);
        return err;
    }
    file->fd = fd;
    file->durable = durable;
    file->ballast = (op->flags & RB_DISK_BALLAST) != 0;
    file->inode = stat.st_ino;
    (void)snprintf(file->name, sizeof(file->name), "%s", op->name);
    rb_list_init(&file->idle);
    op->file = file;
    op->size = file->ballast && is_sparse(&stat) ? 0 : (uint64_t)stat.st_size;
    return RB_OK;
}

/* For file systems that reserve space in no other way. Some of them compress, so a ballast gets noise. */
static enum rb_err write_filling(const struct rb_disk_file *file, uint64_t size)
{
    uint64_t *const words = aligned_alloc(RB_DISK_ALIGN, ZERO_BYTES);
    struct rb_env noise;
    rb_env_seed(&noise, size);
    enum rb_err err = words == NULL ? RB_ERR_MEMORY : RB_OK;
    for (uint64_t at = 0; at < size && err == RB_OK; at += ZERO_BYTES) {
        for (size_t i = 0; i < ZERO_BYTES / sizeof(*words); i++) {
            words[i] = file->ballast ? rb_env_random(&noise) : 0;
        }
        err = write_all(file->fd, (const uint8_t *)words, rb_min(size - at, ZERO_BYTES), at);
    }
    free(words);
    return err;
}

static enum rb_err run_preallocate(struct rb_disk_op *op)
{
    int fd = op->file->fd;
    if (ftruncate(fd, 0) != 0) {
        return rb_disk_err(errno);
    }
    enum rb_err err = RB_OK;
    struct stat stat;
    if (fallocate(fd, 0, 0, (off_t)op->size) != 0) {
        err = errno == EOPNOTSUPP ? write_filling(op->file, op->size) : rb_disk_err(errno);
    } else if (op->file->ballast && fstat(fd, &stat) == 0 && is_sparse(&stat)) { /* as on ZFS */
        err = write_filling(op->file, op->size);
    }
    err = err == RB_OK && fsync(fd) != 0 ? rb_disk_err(errno) : err;
    if (err != RB_OK && ftruncate(fd, 0) != 0) {
        return RB_ERR_IO;
    }
    return err;
}

static int open_directory(struct disk_base *base, const char *name)
{
    return openat(base->root_fd, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
}

static enum rb_err run_make_directory(struct disk_base *base, struct rb_disk_op *op)
{
    if (mkdirat(base->root_fd, op->name, DIRECTORY_MODE) == 0) {
        return RB_OK;
    }
    if (errno != EEXIST) {
        return rb_disk_err(errno);
    }
    int fd = open_directory(base, op->name);
    if (fd < 0) {
        return rb_disk_err(errno);
    }
    close(fd);
    return RB_OK;
}

static enum rb_err run_sync_directory(struct disk_base *base, struct rb_disk_op *op)
{
    int fd = open_directory(base, op->name);
    if (fd < 0) {
        return rb_disk_err(errno);
    }
    enum rb_err err = fsync(fd) == 0 ? RB_OK : rb_disk_err(errno);
    close(fd);
    return err;
}

static int by_text(const void *a, const void *b)
{
    return strcmp(*(const char *const *)a, *(const char *const *)b);
}

enum rb_err rb_disk_sort_names(struct rb_disk_op *op, uint32_t count)
{
    char *copy = malloc(op->size + 1);
    const char **names = malloc((count + 1) * sizeof(*names));
    if (copy == NULL || names == NULL) {
        free(copy);
        free(names);
        return RB_ERR_MEMORY;
    }
    memcpy(copy, op->bytes, op->size);
    const char *at = copy;
    for (uint32_t i = 0; i < count; i++) {
        names[i] = at;
        at += strlen(at) + 1;
    }
    qsort(names, count, sizeof(*names), by_text);
    uint8_t *out = op->bytes;
    for (uint32_t i = 0; i < count; i++) {
        size_t len = strlen(names[i]) + 1;
        memcpy(out, names[i], len);
        out += len;
    }
    free(copy);
    free(names);
    return RB_OK;
}

static enum rb_err run_list(struct disk_base *base, struct rb_disk_op *op)
{
    int fd = open_directory(base, op->name);
    if (fd < 0) {
        return rb_disk_err(errno);
    }
    DIR *directory = fdopendir(fd);
    if (directory == NULL) {
        close(fd);
        return RB_ERR_MEMORY;
    }
    uint32_t count = 0;
    struct dirent *entry;
    enum rb_err err = RB_OK;
    op->size = 0;
    while (err == RB_OK && (errno = 0, entry = readdir(directory)) != NULL) {
        size_t len = strlen(entry->d_name) + 1;
        if (strcmp(entry->d_name, ".") == 0 || strcmp(entry->d_name, "..") == 0) {
            continue;
        }
        if (op->size + len > op->len) {
            err = RB_ERR_FULL;
            break;
        }
        memcpy(op->bytes + op->size, entry->d_name, len);
        op->size += len;
        count++;
    }
    err = err == RB_OK && errno != 0 ? rb_disk_err(errno) : err;
    closedir(directory);
    return err == RB_OK ? rb_disk_sort_names(op, count) : err;
}

static bool is_gone(const struct disk_base *base, const char *name)
{
    struct stat stat;
    return name != NULL && fstatat(base->root_fd, name, &stat, 0) != 0 && errno == ENOENT;
}

/* How many of `bytes` a quota allows; all, if the probe fails for another reason. */
static uint64_t probe_space(const struct disk_base *base, uint64_t bytes)
{
    const int fd = openat(base->root_fd, ".", O_TMPFILE | O_WRONLY | O_CLOEXEC, FILE_MODE);
    if (fd < 0) {
        return errno == EDQUOT ? 0 : bytes;
    }
    uint64_t got = 0;
    for (uint64_t step = bytes; got < bytes && (step == bytes || step >= PROBE_STEP_BYTES);
         step /= 2) {
        if (fallocate(fd, FALLOC_FL_KEEP_SIZE, (off_t)got, (off_t)step) == 0) {
            got += step;
        } else if (errno != EDQUOT) {
            got = bytes;
        }
    }
    close(fd);
    return got;
}

static enum rb_err run_space(struct disk_base *base, struct rb_disk_op *op)
{
    struct statfs space;
    if (fstatfs(base->root_fd, &space) != 0) {
        return rb_disk_err(errno);
    }
    op->size =
        space.f_blocks == 0 ? INT64_MAX : (uint64_t)space.f_bavail * (uint64_t)space.f_frsize;
    const uint32_t type = (uint32_t)space.f_type;
    op->copies_on_write = type == BTRFS_TYPE;
    /* Network and FUSE file systems make their number of inodes up. */
    if (space.f_files != 0 && (type == EXT4_TYPE || type == XFS_TYPE || type == TMPFS_TYPE)) {
        op->len = (uint32_t)rb_min(space.f_ffree, UINT32_MAX);
    }
    if (op->offset > 0 && (type == BTRFS_TYPE || type == EXT4_TYPE || type == XFS_TYPE)) {
        op->offset = probe_space(base, op->offset);
    }
    return is_gone(base, op->name) || is_gone(base, op->name_to) ? RB_ERR_MISSING : RB_OK;
}

static enum rb_err run_write(struct disk_base *base, struct rb_disk_op *op)
{
    enum rb_err err = write_all(op->file->fd, op->bytes, op->len, op->offset);
    return err == RB_OK && op->file->durable && base->sync_after_write ? run_sync(op->file->fd)
                                                                       : err;
}

static enum rb_err disk_run(struct disk_base *base, struct rb_disk_op *op)
{
    switch (op->kind) {
    case RB_DISK_OPEN:
        return run_open(base, op);
    case RB_DISK_READ:
        return run_read(op);
    case RB_DISK_WRITE:
        return run_write(base, op);
    case RB_DISK_SYNC:
        return run_sync(op->file->fd);
    case RB_DISK_PREALLOCATE:
        return run_preallocate(op);
    case RB_DISK_RESIZE:
        return ftruncate(op->file->fd, (off_t)op->size) == 0 ? RB_OK : rb_disk_err(errno);
    case RB_DISK_MAKE_DIRECTORY:
        return run_make_directory(base, op);
    case RB_DISK_RENAME:
        return renameat(base->root_fd, op->name, base->root_fd, op->name_to) == 0
                   ? RB_OK
                   : rb_disk_err(errno);
    case RB_DISK_REMOVE:
        return unlinkat(base->root_fd, op->name, 0) == 0 ? RB_OK : rb_disk_err(errno);
    case RB_DISK_REMOVE_DIRECTORY:
        return unlinkat(base->root_fd, op->name, AT_REMOVEDIR) == 0 ? RB_OK : rb_disk_err(errno);
    case RB_DISK_SYNC_DIRECTORY:
        return run_sync_directory(base, op);
    case RB_DISK_LIST:
        return run_list(base, op);
    case RB_DISK_SPACE:
        return run_space(base, op);
    }
    rb_unreachable("every kind is handled above");
}

/* ---- the owner's side ---- */

enum rb_err rb_disk_base_init(struct disk_base *base, const char *path,
                              struct rb_descriptors *descriptors, char why[128])
{
    base->scratch_fd = -1;
    base->descriptors = descriptors;
    base->shortages = descriptors == NULL ? NULL : descriptors->shortages;
    base->error_limit =
        (struct rb_log_limit){ .interval_ns = ERROR_LINE_NS, .burst = ERROR_LINES_MAX };
    rb_list_init(&base->handles.idle);
    rb_list_init(&base->files);
    size_t len;
    if (!rb_folders_make(path, DIRECTORY_MODE, &len)) {
        snprintf(why, 128, "cannot make the directory (%s): %s", strerror(errno), path);
        return rb_disk_err(errno);
    }
    base->root_fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (base->root_fd < 0) {
        snprintf(why, 128, "cannot open the directory (%s): %s", strerror(errno), path);
        return rb_disk_err(errno);
    }
    base->path = strdup(path);
    if (base->path == NULL) {
        close(base->root_fd);
        return RB_ERR_MEMORY;
    }
    return RB_OK;
}

void rb_disk_log_error(struct disk_base *base, enum rb_disk_kind kind, const char *name, int error)
{
    static const char *const verbs[] = {
        [RB_DISK_OPEN] = "open",
        [RB_DISK_READ] = "read",
        [RB_DISK_WRITE] = "write",
        [RB_DISK_SYNC] = "sync",
        [RB_DISK_PREALLOCATE] = "allocate",
        [RB_DISK_RESIZE] = "resize",
        [RB_DISK_MAKE_DIRECTORY] = "make",
        [RB_DISK_RENAME] = "rename",
        [RB_DISK_REMOVE] = "remove",
        [RB_DISK_REMOVE_DIRECTORY] = "remove",
        [RB_DISK_SYNC_DIRECTORY] = "sync",
        [RB_DISK_LIST] = "list",
        [RB_DISK_SPACE] = "measure",
    };
    const bool expected = error == 0 || error == ENOENT || error == ENOSPC || error == ENOTEMPTY;
    uint64_t skipped;
    if (!expected && base->shortages != NULL &&
        rb_log_limit_pass(&base->error_limit, rb_env_system_now(), &skipped)) {
        rb_log_err(base->shortages->log, "JetStream cannot %s %s/%s: %s", verbs[kind], base->path,
                   name, strerror(error));
    }
}

void rb_disk_base_stop(struct disk_base *base)
{
    base->handles.stopped = true;
    rb_work_stop(base->work);
    rb_disk_take_jobs(base);
}

/* For the descriptors that handles.c leaves free. Returns an errno, or 0. */
static int open_at_once(struct disk_base *base, const char *name, int flags, int *ret_fd)
{
    int error;
    do {
        *ret_fd = open_file(base, name, false, flags);
        error = *ret_fd < 0 ? errno : 0;
    } while (rb_disk_err(error) == RB_ERR_LIMIT && rb_disk_give_way(base, name, error));
    return error;
}

static int open_scratch_file(struct disk_base *base)
{
    static const char name[] = ".scratch"; /* not every file system has O_TMPFILE */
    const int error = open_at_once(base, name, O_RDWR | O_CREAT, &base->scratch_fd);
    (void)unlinkat(base->root_fd, name, 0);
    return error;
}

static void close_scratch_file(struct disk_base *base)
{
    if (base->scratch_fd >= 0) {
        close(base->scratch_fd);
        base->scratch_fd = -1;
    }
}

enum rb_err rb_disk_file_scratch(struct rb_disk *disk, enum rb_disk_kind kind, uint32_t block,
                                 void *bytes, uint32_t len)
{
    struct disk_base *const base = (struct disk_base *)disk;
    const uint64_t offset = (uint64_t)block * len;
    if (kind == RB_DISK_REMOVE) {
        close_scratch_file(base);
        return RB_OK;
    }
    uint64_t size = len;
    int error = base->scratch_fd < 0 ? open_scratch_file(base) : 0;
    if (error == 0 &&
        (kind == RB_DISK_WRITE ? write_all(base->scratch_fd, bytes, len, offset)
                               : read_all(base->scratch_fd, bytes, len, offset, &size)) != RB_OK) {
        error = errno == 0 ? EIO : errno;
    }
    rb_disk_log_error(base, kind, "(scratch file)", error);
    return size < len ? RB_ERR_IO : rb_disk_err(error);
}

void rb_disk_base_deinit(struct disk_base *base)
{
    close_scratch_file(base);
    while (!rb_list_empty(&base->files)) {
        rb_disk_file_close(&base->disk, RB_CONTAINER(base->files.next, struct rb_disk_file, link));
    }
    close(base->root_fd);
    free(base->path);
}

#define MAPPED_BYTES (128u << 10)

/* Allocates aligned memory. Large blocks are filled soon, so all their pages are mapped at once;
 * one by one, on first use, that costs several times as much. Smaller ones are allocated and freed
 * with every read, and the C library keeps them. */
void *rb_disk_file_alloc(struct rb_disk *disk, size_t bytes)
{
    void *ptr = NULL;
    if (bytes >= MAPPED_BYTES) {
        ptr = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_POPULATE,
                   -1, 0);
        return ptr == MAP_FAILED ? NULL : ptr;
    }
    if (posix_memalign(&ptr, RB_DISK_ALIGN, bytes) != 0) {
        return NULL;
    }
    return memset(ptr, 0, bytes);
}

void rb_disk_file_free(struct rb_disk *disk, void *ptr, size_t bytes)
{
    if (bytes < MAPPED_BYTES) {
        free(ptr);
    } else if (ptr != NULL) {
        munmap(ptr, bytes);
    }
}

bool rb_disk_direct_works(struct disk_base *base, char why[128])
{
    const char *name = ".direct-probe";
    void *block = NULL;
    int fd = openat(base->root_fd, name, O_RDWR | O_CREAT | O_CLOEXEC | O_DIRECT, FILE_MODE);
    if (fd < 0) {
        snprintf(why, 128, "no direct writes here: %s", strerror(errno));
        return false;
    }
    bool works = posix_memalign(&block, RB_DISK_ALIGN, RB_DISK_ALIGN) == 0;
    if (works) {
        memset(block, 0, RB_DISK_ALIGN);
        /* A full disk reports that after it has checked the alignment of the write. */
        works = pwrite(fd, block, RB_DISK_ALIGN, 0) == (ssize_t)RB_DISK_ALIGN ||
                rb_disk_err(errno) == RB_ERR_SPACE;
        if (!works) {
            snprintf(why, 128, "direct writes of %u bytes fail: %s", RB_DISK_ALIGN,
                     strerror(errno));
        }
    }
    free(block);
    close(fd);
    (void)unlinkat(base->root_fd, name, 0);
    return works;
}

enum rb_err rb_disk_file_read_now(struct rb_disk *disk, const char *name, uint64_t offset,
                                  void *bytes, uint32_t len, uint64_t *ret_size)
{
    struct disk_base *base = (struct disk_base *)disk;
    rb_assert(rb_disk_transfer_fits(offset, bytes, len));
    int fd;
    int error = open_at_once(base, name, O_RDONLY, &fd);
    if (fd >= 0) {
        error = read_all(fd, bytes, len, offset, ret_size) == RB_OK ? 0 : errno;
        close(fd);
    }
    rb_disk_log_error(base, RB_DISK_READ, name, error);
    return rb_disk_err(error);
}

enum rb_err rb_disk_begin(struct disk_base *base, struct rb_disk_op *op)
{
    rb_assert(!op->in_flight);
    rb_assert((op->kind != RB_DISK_READ && op->kind != RB_DISK_WRITE) ||
              rb_disk_transfer_fits(op->offset, op->bytes, op->len));
    if (base->op_count == base->op_max) {
        return RB_ERR_FULL;
    }
    base->op_count++;
    if (rb_disk_uses_file(op->kind)) {
        op->file->op_count++;
    }
    op->in_flight = true;
    return RB_OK;
}

void rb_disk_end(struct disk_base *base, struct rb_disk_op *op, enum rb_err err)
{
    rb_assert(op->in_flight && base->op_count > 0);
    op->err = err;
    op->next = NULL;
    if (rb_disk_uses_file(op->kind)) {
        op->file->op_count--;
    } else if (op->kind == RB_DISK_OPEN && err == RB_OK) {
        rb_list_append(&base->files, &op->file->link);
    }
    if (base->done_first == NULL) {
        base->done_first = op;
    } else {
        base->done_last->next = op;
    }
    base->done_last = op;
}

uint32_t rb_disk_give(struct disk_base *base, struct rb_disk_op ***ret_ops)
{
    uint32_t count = 0;
    while (count < RB_DISK_DONE_MAX && base->done_first != NULL) {
        struct rb_disk_op *op = base->done_first;
        base->done_first = op->next;
        op->in_flight = false;
        base->op_count--;
        base->given[count++] = op;
    }
    *ret_ops = base->given;
    return count;
}

static struct rb_disk_op *op_of(struct rb_job *job)
{
    return (struct rb_disk_op *)((char *)job - offsetof(struct rb_disk_op, driver));
}

static void run_job(struct rb_job *job)
{
    struct disk_job *const own = (struct disk_job *)job;
    struct rb_disk_op *const op = op_of(job);
    errno = 0;
    op->err = disk_run(own->disk, op);
    own->error = errno;
}

void rb_disk_submit_job(struct disk_base *base, struct rb_disk_op *op)
{
    struct disk_job *job = (struct disk_job *)(void *)op->driver;
    *job = (struct disk_job){ .job = { .run = run_job }, .disk = base };
    bool accepted = rb_work_submit(base->work, &job->job);
    rb_assert(accepted); /* op_max is far below RB_WORK_QUEUE_MAX, and the pool is stopped last */
}

void rb_disk_fail_job(struct disk_base *base, struct rb_disk_op *op, int error)
{
    struct disk_job *const job = (struct disk_job *)(void *)op->driver;
    *job = (struct disk_job){ .error = error };
    op->err = rb_disk_err(error);
    rb_work_finish(base->work, &job->job);
}

void rb_disk_take_jobs(struct disk_base *base)
{
    /* Takes them all first: without a thread, the jobs that these start are finished at once. */
    struct rb_job *next = NULL;
    for (struct rb_job **end = &next; (*end = rb_work_done(base->work, 0)) != NULL;) {
        end = &(*end)->next;
    }
    while (next != NULL) {
        struct rb_job *const job = next;
        next = job->next;
        if (job == &base->handles.pause) {
            base->handles.pauses = false;
            rb_disk_run_waiting(base);
        } else {
            rb_disk_finish(base, op_of(job), op_of(job)->err, ((struct disk_job *)job)->error);
        }
    }
}
