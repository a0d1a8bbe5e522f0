/* directory.c - see directory.h. */
#include "server/resolver/directory.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <openssl/sha.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "auth/creds.h"
#include "auth/nkey.h"
#include "base/files.h"

#define DELETIONS "deletions"
#define NAME_BYTES (RB_NKEY_ID_LEN_MAX + 40)

static const char *name_of(enum rb_jwt_shelf shelf, const char *account, char name[NAME_BYTES])
{
    const bool token = shelf == RB_SHELF_ACCOUNTS || shelf == RB_SHELF_GONE;
    (void)snprintf(name, NAME_BYTES, token ? "%s.jwt%s" : DELETIONS "/%s%s", account,
                   shelf >= RB_SHELF_GONE ? ".deleted" : "");
    return name;
}

/* Closes `fd` and keeps errno. Returns `result`. */
static bool closing(int fd, bool result)
{
    int error = errno;
    if (fd >= 0) {
        (void)close(fd);
    }
    errno = error;
    return result;
}

static int open_shelf(const struct rb_jwt_directory *directory, enum rb_jwt_shelf shelf)
{
    return openat(directory->fd, shelf == RB_SHELF_ACCOUNTS ? "." : DELETIONS,
                  O_RDONLY | O_DIRECTORY | O_CLOEXEC);
}

static bool flush_shelf(const struct rb_jwt_directory *directory, enum rb_jwt_shelf shelf)
{
    int fd = open_shelf(directory, shelf);
    return closing(fd, fd >= 0 && fsync(fd) == 0);
}

bool rb_jwt_directory_open(struct rb_jwt_directory *directory, const char *path,
                           const char *server_id, char why[RB_JWT_WHY_MAX])
{
    size_t len = strlen(path);
    (void)snprintf(directory->temporary, sizeof(directory->temporary), "%s.tmp", server_id);
    directory->fd =
        rb_folders_make(path, 0700, &len) ? open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC) : -1;
    return directory->fd >= 0 ||
           rb_jwt_refuse(why, "cannot open the directory %s: %s", path, strerror(errno));
}

void rb_jwt_directory_close(struct rb_jwt_directory *directory)
{
    (void)closing(directory->fd, true);
    directory->fd = -1;
}

bool rb_jwt_file_read(const struct rb_jwt_directory *directory, enum rb_jwt_shelf shelf,
                      const char *account, struct rb_jwt_file *ret_file)
{
    char name[NAME_BYTES];
    *ret_file = (struct rb_jwt_file){ .token = RB_S("") };
    int fd =
        openat(directory->fd, name_of(shelf, account, name), O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    if (fd < 0 || fstat(fd, &ret_file->status) != 0) {
        return closing(fd, false);
    }
    size_t size = (size_t)ret_file->status.st_size;
    errno = EFBIG;
    uint8_t *bytes = size > 2 * RB_JWT_BYTES_MAX ? NULL : malloc(size + 1);
    ssize_t len = bytes == NULL ? -1 : read(fd, bytes, size + 1);
    if (len < 0) {
        free(bytes);
        return closing(fd, false);
    }
    ret_file->bytes = bytes;
    ret_file->token = rb_creds_token(rb_creds_clean(bytes, (size_t)len));
    return closing(fd, true);
}

void rb_jwt_file_touch(const struct rb_jwt_directory *directory, const char *account)
{
    char name[NAME_BYTES];
    (void)utimensat(directory->fd, name_of(RB_SHELF_ACCOUNTS, account, name), NULL, 0);
}

bool rb_jwt_file_write(const struct rb_jwt_directory *directory, enum rb_jwt_shelf shelf,
                       const char *account, struct rb_slice token)
{
    char name[NAME_BYTES];
    if (shelf == RB_SHELF_DELETIONS && mkdirat(directory->fd, DELETIONS, 0700) == 0 &&
        !flush_shelf(directory, RB_SHELF_ACCOUNTS)) {
        return false;
    }
    return rb_file_replace(directory->fd, directory->temporary, name_of(shelf, account, name), 0600,
                           token) &&
           flush_shelf(directory, shelf);
}

bool rb_jwt_file_remove(const struct rb_jwt_directory *directory, enum rb_jwt_shelf shelf,
                        const char *account, bool keep)
{
    char name[NAME_BYTES], kept[NAME_BYTES + 8];
    (void)snprintf(kept, sizeof(kept), "%s.deleted", name_of(shelf, account, name));
    int result = keep ? renameat(directory->fd, name, directory->fd, kept)
                      : unlinkat(directory->fd, name, 0);
    return result == 0 ? flush_shelf(directory, shelf) : errno == ENOENT;
}

bool rb_jwt_directory_walk(const struct rb_jwt_directory *directory, enum rb_jwt_shelf shelf,
                           void (*visit)(void *ctx, const char *account), void *ctx)
{
    int fd = open_shelf(directory, shelf);
    DIR *folder = fd < 0 ? NULL : fdopendir(fd);
    if (folder == NULL) {
        return closing(fd, shelf == RB_SHELF_DELETIONS && errno == ENOENT);
    }
    for (const struct dirent *entry; (entry = readdir(folder)) != NULL;) {
        char key[RB_NKEY_ID_LEN_MAX + 1] = "";
        const size_t len = strcspn(entry->d_name, ".");
        if (len > RB_NKEY_ID_LEN_MAX) {
            continue;
        }
        const char *suffix = entry->d_name + len;
        memcpy(key, entry->d_name, len);
        if (strcmp(suffix, ".tmp") == 0 && rb_nkey_is_public(rb_slice_text(key), RB_NKEY_SERVER)) {
            (void)unlinkat(fd, entry->d_name, 0);
        } else if (strcmp(suffix, shelf == RB_SHELF_ACCOUNTS ? ".jwt" : "") == 0 &&
                   rb_nkey_is_id(rb_slice_text(key), RB_NKEY_ACCOUNT)) {
            visit(ctx, key);
        }
    }
    (void)closedir(folder);
    return true;
}

void rb_jwt_tally_count(struct rb_jwt_tally *tally, struct rb_slice token, int sign)
{
    uint8_t hash[SHA256_DIGEST_LENGTH];
    int64_t expires_s = sign > 0 ? rb_jwt_peek_expiry(token) : 0;
    (void)SHA256(token.ptr, token.len, hash);
    for (size_t i = 0; i < sizeof(hash); i++) {
        tally->hash[i] ^= hash[i];
    }
    tally->count += sign;
    if (expires_s > 0 && (tally->expires_s == 0 || expires_s < tally->expires_s)) {
        tally->expires_s = expires_s;
    }
}
