/* handles.c - lets a disk have any number of open files with few descriptors.
 *
 * 1. fd_count counts the files that have a descriptor, and the running operations that open one. It
 *    stays below the home's part of the descriptors, which leaves one each for read_now() and the
 *    scratch file.
 * 2. An operation that needs a descriptor takes that of the file that was idle for longest, or waits.
 *    Later ones wait behind it, so that busy files become idle.
 * 3. Commits do not wait for other files: the durable file of the last write keeps its descriptor,
 *    and operations on durable files go ahead.
 * 4. A file's name follows renames. No file is opened again while one of those runs.
 * 5. If the kernel refuses a descriptor nevertheless, the operation waits and tries again.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "ringbus/check.h"
#include "ringbus/env.h"
#include "storage/disk/file.h"

#define REFUSED_PAUSE_NS 5000000
#define FDS_LEFT_FREE 2u /* invariant 1 */

static bool opens_descriptor(const struct rb_disk_op *op)
{
    return op->kind == RB_DISK_OPEN || op->kind == RB_DISK_MAKE_DIRECTORY ||
           op->kind == RB_DISK_SYNC_DIRECTORY || op->kind == RB_DISK_LIST ||
           op->kind == RB_DISK_SPACE;
}

static void close_descriptor(struct disk_handles *handles, struct rb_disk_file *file)
{
    rb_list_remove(&file->idle);
    close(file->fd);
    file->fd = -1;
    handles->fd_count--;
}

static bool close_idle(struct disk_handles *handles)
{
    RB_LIST_EACH (struct rb_disk_file, file, &handles->idle, idle) {
        if (file != handles->written) {
            close_descriptor(handles, file);
            return true;
        }
    }
    return false;
}

bool rb_disk_give_way(struct disk_base *base, const char *name, int error)
{
    rb_shortage_report(base->shortages, rb_env_system_now(), RB_RESOURCE_DESCRIPTORS,
                       RB_GROWTH_FILES, "%s/%s: %s", base->path, name, strerror(error));
    return close_idle(&base->handles);
}

/* True if the operation has a descriptor, or room for one. */
static bool can_run(struct disk_base *base, const struct rb_disk_op *op)
{
    struct disk_handles *const handles = &base->handles;
    const bool reopens = rb_disk_uses_file(op->kind) && op->file->fd < 0;
    if (!reopens && !opens_descriptor(op)) {
        return true;
    }
    if (handles->pauses || (reopens && handles->rename_count > 0)) {
        return false;
    }
    const uint32_t fd_max = rb_descriptors_home_files(base->descriptors) - FDS_LEFT_FREE;
    while (handles->fd_count >= fd_max) {
        if (!close_idle(handles)) {
            return false;
        }
    }
    return true;
}

static void run_admitted(struct disk_base *base, struct rb_disk_op *op)
{
    struct disk_handles *const handles = &base->handles;
    if (rb_disk_uses_file(op->kind)) {
        struct rb_disk_file *const file = op->file;
        file->running_count++;
        rb_list_remove(&file->idle);
        handles->written = file->durable && op->kind == RB_DISK_WRITE ? file : handles->written;
        if (file->fd < 0) {
            const int error = rb_disk_reopen(base, file);
            if (error != 0) {
                rb_disk_fail_job(base, op, error);
                return;
            }
            handles->fd_count++;
        }
    } else {
        handles->fd_count += opens_descriptor(op);
        handles->rename_count += op->kind == RB_DISK_RENAME;
    }
    base->run(base, op);
}

static void add_waiting(struct disk_handles *handles, struct rb_disk_op *op, bool ahead)
{
    op->next = ahead ? handles->first : NULL;
    *(ahead || handles->first == NULL ? &handles->first : &handles->last->next) = op;
    handles->last = op->next == NULL ? op : handles->last;
}

void rb_disk_run_waiting(struct disk_base *base)
{
    struct disk_handles *const handles = &base->handles;
    while (handles->first != NULL && (handles->stopped || can_run(base, handles->first))) {
        struct rb_disk_op *const op = handles->first;
        handles->first = op->next;
        if (handles->stopped) {
            rb_disk_end(base, op, RB_ERR_CANCELED);
        } else {
            run_admitted(base, op);
        }
    }
}

enum rb_err rb_disk_file_start(struct rb_disk *disk, struct rb_disk_op *op)
{
    struct disk_base *const base = (struct disk_base *)disk;
    const enum rb_err err = rb_disk_begin(base, op);
    if (err != RB_OK) {
        return err;
    }
    const bool ahead = rb_disk_uses_file(op->kind) && op->file->durable;
    if ((ahead || base->handles.first == NULL) && can_run(base, op)) {
        run_admitted(base, op);
    } else {
        add_waiting(&base->handles, op, ahead);
    }
    return RB_OK;
}

/* Invariant 4. `from` may be a directory; `to` is NULL for a removal. */
static void follow_name(struct disk_base *base, const char *from, const char *to)
{
    const size_t len = strlen(from);
    RB_LIST_EACH (struct rb_disk_file, file, &base->files, link) {
        if (to != NULL && strncmp(file->name, from, len) == 0 &&
            (file->name[len] == '\0' || file->name[len] == '/')) {
            char name[sizeof(file->name)];
            const int written = snprintf(name, sizeof(name), "%s%s", to, file->name + len);
            rb_assert(written <= RB_DISK_NAME_MAX);
            memcpy(file->name, name, (size_t)written + 1);
        } else if (strcmp(file->name, to != NULL ? to : from) == 0) {
            file->name[0] = '\0';
        }
    }
}

/* Undoes run_admitted. */
static void count_finished(struct disk_base *base, const struct rb_disk_op *op, enum rb_err err)
{
    struct disk_handles *const handles = &base->handles;
    if (rb_disk_uses_file(op->kind)) {
        if (--op->file->running_count == 0 && op->file->fd >= 0) {
            rb_list_append(&handles->idle, &op->file->idle);
        }
    } else if (op->kind == RB_DISK_OPEN && err == RB_OK) {
        rb_list_append(&handles->idle, &op->file->idle);
    } else {
        handles->fd_count -= opens_descriptor(op);
        handles->rename_count -= op->kind == RB_DISK_RENAME;
    }
    if (err == RB_OK && (op->kind == RB_DISK_RENAME || op->kind == RB_DISK_REMOVE)) {
        follow_name(base, op->name, op->kind == RB_DISK_RENAME ? op->name_to : NULL);
    }
}

static void sleep_after_refusal(struct rb_job *job)
{
    (void)nanosleep(&(struct timespec){ .tv_nsec = REFUSED_PAUSE_NS }, NULL);
}

void rb_disk_finish(struct disk_base *base, struct rb_disk_op *op, enum rb_err err, int error)
{
    struct disk_handles *const handles = &base->handles;
    const char *const name = rb_disk_uses_file(op->kind) ? op->file->name
                             : op->kind == RB_DISK_SPACE ? "."
                                                         : op->name;
    count_finished(base, op, err);
    if (err == RB_ERR_LIMIT) { /* invariant 5 */
        add_waiting(handles, op, true);
        if (!rb_disk_give_way(base, name, error) && !handles->pauses) {
            handles->pause = (struct rb_job){ .run = sleep_after_refusal };
            handles->pauses = rb_work_submit(base->work, &handles->pause);
        }
    } else {
        if (err != RB_OK) {
            rb_disk_log_error(base, op->kind, name, error);
        }
        rb_disk_end(base, op, err);
    }
    rb_disk_run_waiting(base);
}

void rb_disk_file_close(struct rb_disk *disk, struct rb_disk_file *file)
{
    struct disk_handles *const handles = &((struct disk_base *)disk)->handles;
    rb_assert(file->op_count == 0);
    rb_list_remove(&file->link);
    if (file->fd >= 0) {
        close_descriptor(handles, file);
    }
    handles->written = handles->written == file ? NULL : handles->written;
    free(file);
}
