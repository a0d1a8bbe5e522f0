/* files.c - files and folders of nats-server's store, and their fingerprints. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fts.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include <xxhash.h>

#include "js/natsstore/natsstore_inside.h"

#define FILE_BYTES_MAX (UINT64_C(1) << 30)
#define DIRECT_BYTES_MIN (UINT64_C(1) << 20)

bool rb_natsstore_print(char *out, size_t cap, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    (void)vsnprintf(out, cap, format, args);
    va_end(args);
    return false;
}

static int read_all(int fd, uint64_t offset, struct rb_out *out)
{
    struct stat found;
    if (fstat(fd, &found) != 0) {
        return errno;
    }
    if (!S_ISREG(found.st_mode) || (uint64_t)found.st_size > FILE_BYTES_MAX) {
        return S_ISREG(found.st_mode) ? EFBIG : EINVAL;
    }
    const size_t size = (uint64_t)found.st_size > offset ? (size_t)found.st_size - offset : 0;
    if (!rb_out_reserve(out, size + 1)) {
        return ENOMEM;
    }
    while (out->len < size) {
        const ssize_t got =
            pread(fd, out->bytes + out->len, size - out->len, (off_t)(offset + out->len));
        if (got == 0) {
            break;
        }
        if (got < 0 && errno != EINTR) {
            return errno;
        }
        out->len += got > 0 ? (size_t)got : 0;
    }
    return 0;
}

static int load_from(const char *directory, const char *name, uint64_t offset, struct rb_out *out)
{
    char path[PATH_MAX];
    RB_NATSSTORE_PRINT(path, "%s/%s", directory, name);
    out->len = 0;
    out->failed = false;
    const int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    if (fd < 0) {
        return errno;
    }
    const int result = read_all(fd, offset, out);
    (void)close(fd);
    return result;
}

int rb_natsstore_load(const char *directory, const char *name, struct rb_out *out)
{
    return load_from(directory, name, 0, out);
}

/* False: the file is small, or cannot be read that way. */
static bool read_direct(int fd, struct rb_out *room, size_t *ret_at)
{
    struct stat found;
    if (fstat(fd, &found) != 0 || (uint64_t)found.st_size < DIRECT_BYTES_MIN ||
        (uint64_t)found.st_size > FILE_BYTES_MAX) {
        return false;
    }
    const size_t size = (size_t)found.st_size, pages = size / RB_BLOCK_ALIGN + 1;
    if (!rb_out_reserve(room, (pages + 1) * RB_BLOCK_ALIGN)) {
        return false;
    }
    *ret_at = -(uintptr_t)room->bytes % RB_BLOCK_ALIGN;
    room->len = *ret_at + size;
    return read(fd, room->bytes + *ret_at, pages * RB_BLOCK_ALIGN) == found.st_size;
}

int rb_natsstore_load_block(const char *directory, const char *name, uint64_t offset,
                            struct rb_out *room, size_t *ret_at)
{
    char path[PATH_MAX];
    RB_NATSSTORE_PRINT(path, "%s/%s", directory, name);
    room->len = 0;
    const int fd = offset > 0 ? -1 : open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_DIRECT);
    const bool whole = fd >= 0 && read_direct(fd, room, ret_at);
    if (fd >= 0) {
        (void)close(fd);
    }
    *ret_at = whole ? *ret_at : 0;
    return whole ? 0 : load_from(directory, name, offset, room);
}

bool rb_natsstore_exists(const char *directory, const char *name)
{
    char path[PATH_MAX];
    RB_NATSSTORE_PRINT(path, "%s/%s", directory, name);
    return access(path, F_OK) == 0;
}

static int is_visible(const struct dirent *entry)
{
    return entry->d_name[0] != '.';
}

static int is_no_dot(const struct dirent *entry)
{
    return strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0;
}

static int by_name(const struct dirent **a, const struct dirent **b)
{
    return strcmp((*a)->d_name, (*b)->d_name);
}

static json_t *list(const char *directory, const char *name,
                    int (*is_wanted)(const struct dirent *entry))
{
    char path[PATH_MAX];
    struct dirent **entries;
    RB_NATSSTORE_PRINT(path, "%s/%s", directory, name);
    const int count = scandir(path, &entries, is_wanted, by_name);
    if (count < 0) {
        return NULL;
    }
    json_t *names = json_array();
    bool whole = names != NULL;
    for (int i = 0; i < count; i++) {
        whole = whole && json_array_append_new(names, json_string_nocheck(entries[i]->d_name)) == 0;
        free(entries[i]);
    }
    free((void *)entries);
    if (!whole) {
        json_decref(names);
        errno = ENOMEM;
        return NULL;
    }
    return names;
}

json_t *rb_natsstore_list(const char *directory, const char *name)
{
    return list(directory, name, is_visible);
}

bool rb_natsstore_sum_holds(const char *name, struct rb_slice file)
{
    struct rb_highway hash;
    if (file.len < 8) {
        return false;
    }
    struct rb_reader sum = rb_reader_over(rb_slice_of(file.ptr + file.len - 8, 8));
    rb_archive_key(&hash, name);
    rb_highway_add(&hash, rb_slice_of(file.ptr, file.len - 8));
    return rb_highway_end(&hash) == rb_read_u64(&sum);
}

/* ---- fingerprints ---- */

static bool ends_with(const char *name, const char *end)
{
    return rb_slice_ends(rb_slice_text(name), rb_slice_text(end));
}

/* Blocks grow or shrink with each change of messages. Files that nats-server writes anew at each stop do not count. */
static uint64_t print_of(const FTSENT *file, size_t root_len, struct rb_out *content)
{
    const char *name = file->fts_path + root_len;
    const uint64_t size = (uint64_t)file->fts_statp->st_size;
    if (size > 0 && (ends_with(name, ".blk") || strstr(name, "/snapshots/snap.") == name)) {
        return XXH3_64bits_withSeed(name, strlen(name), size);
    }
    if (size > 0 && (ends_with(name, "/o.dat") || ends_with(name, "/meta.sum"))) {
        (void)rb_natsstore_load(file->fts_path[0] == '/' ? "" : ".", file->fts_path, content);
        return XXH3_64bits_withSeed(name, strlen(name), XXH3_64bits(content->bytes, content->len));
    }
    return 0;
}

static bool cannot_read(const char *path, int number, char error[RB_NATSSTORE_ERROR_MAX])
{
    return RB_NATSSTORE_FAIL(
        error, "cannot read \"%s\", which may belong to a store of nats-server: %s%s", path,
        strerror(number),
        number == EACCES ? "; run ringbus as the same user, or let its user read the store" : "");
}

static bool add_folder(json_t *folders, const struct rb_natsstore *store, const char *name,
                       char error[RB_NATSSTORE_ERROR_MAX])
{
    char path[PATH_MAX];
    char *const roots[] = { path, NULL };
    struct rb_out content = { .budget = NULL };
    uint64_t bytes = 0, fingerprint = 0;
    RB_NATSSTORE_PRINT(path, "%s/%s", store->directory, name);
    (void)rb_natsstore_goes_on(store);
    FTS *walk = fts_open(roots, FTS_LOGICAL | FTS_NOCHDIR, NULL);
    bool good = walk != NULL || cannot_read(path, errno, error);
    for (const FTSENT *file; good && (file = fts_read(walk)) != NULL;) {
        if (file->fts_info == FTS_DNR || file->fts_info == FTS_ERR || file->fts_info == FTS_NS) {
            good = file->fts_errno == ENOENT || cannot_read(file->fts_path, file->fts_errno, error);
        } else if (file->fts_info == FTS_F) {
            good = eaccess(file->fts_path, R_OK) == 0 || errno == ENOENT ||
                   cannot_read(file->fts_path, errno, error);
            bytes += (uint64_t)file->fts_statp->st_size;
            fingerprint += print_of(file, strlen(path), &content);
        }
    }
    if (walk != NULL) {
        (void)fts_close(walk);
    }
    rb_out_deinit(&content);
    json_t *folder = json_pack("{sIsI}", "bytes", (json_int_t)bytes, "fingerprint",
                               (json_int_t)(fingerprint >> 1));
    return (json_object_set_new_nocheck(folders, name, folder) == 0 ||
            cannot_read(path, ENOMEM, error)) &&
           good;
}

static bool is_number(const char *name)
{
    return name[strspn(name, "0123456789")] == '\0';
}

/* An account may be named like a home, whose stores are named by numbers. */
static bool is_of_nats(const char *parent, const char *account, const char *name)
{
    char path[PATH_MAX];
    RB_NATSSTORE_PRINT(path, "%s/%s", parent, name);
    if (is_number(account) && is_number(name)) {
        return !rb_natsstore_exists(parent, "../log") && rb_natsstore_exists(path, "meta.inf");
    }
    return rb_natsstore_exists(path, ".") || errno == EACCES;
}

static bool is_account(const char *directory)
{
    char name[PATH_MAX];
    json_t *names = rb_natsstore_list(directory, "streams");
    bool found = rb_natsstore_exists(directory, "_js_");
    for (size_t i = 0; !found && i < json_array_size(names); i++) {
        RB_NATSSTORE_PRINT(name, "streams/%s/meta.inf",
                           json_string_value(json_array_get(names, i)));
        found = rb_natsstore_exists(directory, name);
    }
    json_decref(names);
    return found;
}

/* Names of ringbus, of file systems, and of what an account has. */
static bool is_reserved(const char *name, bool top)
{
    static const char *const names[] = { ".homes",    ".takeover",  "lost+found",
                                         ".snapshot", ".snapshots", ".zfs" };
    return top ? rb_texts_have(names, sizeof(names) / sizeof(names[0]), rb_slice_text(name)) ||
                     strstr(name, ".retired-") == name
               : strcmp(name, "streams") == 0 || strcmp(name, "_js_") == 0;
}

/* Adds the directories in `parent`, which is empty or ends with a slash. Hidden and inner ones are rarely accounts, so
 * one of those that cannot be read stops no start. False: errno says why. */
static bool add_directories(json_t *paths, const char *directory, const char *parent)
{
    char path[PATH_MAX];
    struct stat found;
    json_t *names = list(directory, parent, is_no_dot);
    const bool top = parent[0] == '\0';
    bool good = names != NULL || errno == ENOENT || errno == ENOTDIR || (!top && errno != ENOMEM);
    for (size_t i = 0; good && i < json_array_size(names); i++) {
        const char *name = json_string_value(json_array_get(names, i));
        RB_NATSSTORE_PRINT(path, "%s/%s%s", directory, parent, name);
        if (!is_reserved(name, top) &&
            ((top && name[0] != '.') || (stat(path, &found) == 0 && S_ISDIR(found.st_mode) &&
                                         eaccess(path, R_OK | X_OK) == 0))) {
            good = json_array_append_new(paths,
                                         json_string_nocheck(path + strlen(directory) + 1)) == 0;
        }
    }
    json_decref(names);
    return good;
}

uint32_t rb_natsstore_parts(struct rb_slice account)
{
    uint32_t count = 1;
    for (size_t i = 0; i < account.len; i++) {
        count += account.ptr[i] == '/';
    }
    return count;
}

/* Gives the paths below `directory` that may be accounts. The search follows no link further. NULL: errno says why. */
static json_t *list_accounts(const char *directory)
{
    char path[PATH_MAX];
    struct stat found;
    json_t *paths = json_array();
    bool good = add_directories(paths, directory, "");
    for (size_t i = 0; good && i < json_array_size(paths); i++) {
        const char *account = json_string_value(json_array_get(paths, i));
        RB_NATSSTORE_PRINT(path, "%s/%s", directory, account);
        const uint32_t parts = rb_natsstore_parts(rb_slice_text(account));
        if (parts == 1 || (parts < RB_NATSSTORE_PARTS_MAX && lstat(path, &found) == 0 &&
                           S_ISDIR(found.st_mode))) {
            RB_NATSSTORE_PRINT(path, "%s/", account);
            good = add_directories(paths, directory, path);
        }
    }
    if (!good) {
        const int number = errno;
        json_decref(paths);
        errno = number;
        return NULL;
    }
    return paths;
}

bool rb_natsstore_has_account(const char *directory)
{
    char path[PATH_MAX];
    json_t *inner = json_array();
    bool found = is_account(directory);
    (void)add_directories(inner, directory, "./");
    for (size_t i = 0; !found && i < json_array_size(inner); i++) {
        RB_NATSSTORE_PRINT(path, "%s/%s", directory, json_string_value(json_array_get(inner, i)));
        found = is_account(path);
    }
    json_decref(inner);
    return found;
}

struct rb_slice rb_natsstore_account_of(const char *path)
{
    const char *kind = memrchr(path, '/', (size_t)(strrchr(path, '/') - path));
    return rb_slice_of(path, (size_t)(kind - path));
}

static bool add_folders(json_t *folders, const struct rb_natsstore *store, const char *account,
                        const char *kind, char error[RB_NATSSTORE_ERROR_MAX])
{
    char parent[PATH_MAX], name[PATH_MAX];
    RB_NATSSTORE_PRINT(parent, "%s/%s/%s", store->directory, account, kind);
    json_t *names = rb_natsstore_list(parent, ".");
    bool good =
        names != NULL || errno == ENOENT || errno == ENOTDIR || cannot_read(parent, errno, error);
    for (size_t i = 0; good && i < json_array_size(names); i++) {
        const char *own = json_string_value(json_array_get(names, i));
        RB_NATSSTORE_PRINT(name, "%s/%s/%s", account, kind, own);
        good = !is_of_nats(parent, account, own) || add_folder(folders, store, name, error);
    }
    json_decref(names);
    return good;
}

json_t *rb_natsstore_folders(const struct rb_natsstore *store, char error[RB_NATSSTORE_ERROR_MAX])
{
    json_t *folders = json_object();
    json_t *accounts = list_accounts(store->directory);
    bool good = accounts != NULL || cannot_read(store->directory, errno, error);
    for (size_t i = 0; good && i < json_array_size(accounts); i++) {
        const char *account = json_string_value(json_array_get(accounts, i));
        good = add_folders(folders, store, account, "streams", error) &&
               add_folders(folders, store, account, "_js_", error);
    }
    json_decref(accounts);
    if (!good) {
        json_decref(folders);
        return NULL;
    }
    return folders;
}

/* nats-server joins the name to its directory as a path, in which "", "." and ".." are no names. */
static void put_account_path(struct rb_out *out, const char *directory, struct rb_slice name)
{
    struct rb_slice part;
    uint32_t depth = 0;
    rb_out_put(out, rb_slice_text(directory));
    while (!out->failed && rb_slice_next_part(&name, '/', &part)) {
        const bool up = rb_slice_equal(part, RB_S(".."));
        if (up && depth > 0) {
            out->len = (size_t)((uint8_t *)memrchr(out->bytes, '/', out->len) - out->bytes);
            depth--;
        } else if (part.len > 0 && !rb_slice_equal(part, RB_S("."))) {
            rb_out_printf(out, "/%.*s", RB_S_ARG(part));
            depth += !up;
        }
    }
}

void rb_natsstore_check_account(struct rb_natsstore *store, const json_t *folders,
                                struct rb_slice name)
{
    char account[PATH_MAX], parent[PATH_MAX], path[PATH_MAX];
    struct rb_out directory = { .budget = NULL };
    put_account_path(&directory, store->directory, name);
    RB_NATSSTORE_PRINT(account, "%.*s", RB_S_ARG(name));
    RB_NATSSTORE_PRINT(parent, "%.*s/streams", RB_S_ARG(rb_out_slice(&directory)));
    rb_out_deinit(&directory);
    json_t *names = rb_natsstore_list(parent, ".");
    for (size_t i = 0; i < json_array_size(names); i++) {
        const char *stream = json_string_value(json_array_get(names, i));
        RB_NATSSTORE_PRINT(path, "%s/streams/%s", account, stream);
        const bool listed = json_object_get(folders, path) != NULL;
        RB_NATSSTORE_PRINT(path, "%s/%s", parent, stream);
        if (!listed && rb_natsstore_exists(path, "meta.inf")) {
            rb_natsstore_say(store, RB_NATSSTORE_LEFT_OUT,
                             (struct rb_natsstore_about){ account, stream, NULL },
                             "the take-over does not read \"%s\" for an account of this name: "
                             "move the stream by backup and restore",
                             path);
        }
    }
    json_decref(names);
}
