/* files.c - see files.h. */
#include "base/files.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* File systems that cannot sync a folder (some network ones) keep its names by themselves. */
static bool sync_folder(const char *path)
{
    int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0) {
        return errno == EACCES; /* it may be entered, not read */
    }
    bool synced = fsync(fd) == 0 || errno == EINVAL || errno == ENOTSUP;
    int error = errno;
    (void)close(fd);
    errno = error;
    return synced;
}

static bool sync_parent(char *path)
{
    char *slash = strrchr(path, '/');
    if (slash == NULL) {
        return sync_folder(".");
    }
    if (slash == path) {
        return sync_folder("/");
    }
    *slash = '\0';
    bool synced = sync_folder(path);
    *slash = '/';
    return synced;
}

bool rb_folders_make(const char *path, mode_t mode, size_t *ret_len)
{
    char part[PATH_MAX];
    *ret_len = strlen(path);
    if (*ret_len >= sizeof(part)) {
        errno = ENAMETOOLONG;
        return false;
    }
    for (const char *at = path; at != NULL;) {
        at = strchr(at + 1, '/');
        size_t len = at == NULL ? strlen(path) : (size_t)(at - path);
        memcpy(part, path, len);
        part[len] = '\0';
        bool made = mkdir(part, mode) == 0;
        if ((!made && errno != EEXIST) || (made && !sync_parent(part))) {
            *ret_len = len;
            return false;
        }
    }
    return true;
}

bool rb_file_write(int fd, struct rb_slice bytes)
{
    for (size_t at = 0; at < bytes.len;) {
        const ssize_t count = write(fd, bytes.ptr + at, bytes.len - at);
        if (count < 0 && errno != EINTR) {
            return false;
        }
        at += count < 0 ? 0 : (size_t)count;
    }
    return true;
}

bool rb_file_replace(int folder_fd, const char *temporary, const char *name, mode_t mode,
                     struct rb_slice bytes)
{
    const int fd = openat(folder_fd, temporary, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, mode);
    if (fd < 0) {
        return false;
    }
    const bool replaced = rb_file_write(fd, bytes) && fsync(fd) == 0 &&
                          renameat(folder_fd, temporary, folder_fd, name) == 0;
    const int code = errno;
    if (!replaced) {
        (void)unlinkat(folder_fd, temporary, 0);
    }
    (void)close(fd);
    errno = code;
    return replaced;
}
