/* test_folders.c - each new folder is synced into its parent. This program's fsync() notes for which folder it was called. */
#include "base/files.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "test.h"

static char root[64], synced[1024];

/* Takes the place of the C library's, also for other files of the program: they have no root. */
int fsync(int fd)
{
    if (root[0] == '\0') {
        return (int)syscall(SYS_fsync, fd);
    }
    char link[64], path[256];
    (void)snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
    ssize_t len = readlink(link, path, sizeof(path) - 1);
    assert_true(len > 0);
    path[len] = '\0';
    size_t root_len = strlen(root), at = strlen(synced);
    assert_memory_equal(path, root, root_len);
    (void)snprintf(synced + at, sizeof(synced) - at, "%s;", path + root_len);
    return (int)syscall(SYS_fsync, fd);
}

static int make_root(void **state)
{
    synced[0] = '\0';
    (void)snprintf(root, sizeof(root), "/tmp/test-folders-XXXXXX");
    return mkdtemp(root) == NULL ? -1 : 0;
}

static int remove_root(void **state)
{
    char command[128];
    (void)snprintf(command, sizeof(command), "rm -r %s", root);
    return system(command); /* NOLINT */
}

TEST_FIXTURE(make_root, remove_root);

static bool make(const char *name, size_t *ret_len)
{
    char path[256];
    (void)snprintf(path, sizeof(path), "%s%s", root, name);
    bool made = rb_folders_make(path, 0750, ret_len);
    *ret_len -= strlen(root);
    return made;
}

TEST(parents_are_synced)
{
    size_t len;
    assert_true(make("/a/b/c", &len));
    assert_string_equal(synced, ";/a;/a/b;");
    assert_true(make("/a/b/c", &len));
    assert_true(make("/a/b/d", &len));
    assert_string_equal(synced, ";/a;/a/b;/a/b;");
}

TEST(names_what_fails)
{
    char path[128];
    size_t len;
    (void)snprintf(path, sizeof(path), "%s/file", root);
    int fd = open(path, O_CREAT | O_WRONLY | O_CLOEXEC, 0600);
    assert_true(fd >= 0);
    (void)close(fd);
    assert_false(make("/file/a/b", &len));
    assert_int_equal(errno, ENOTDIR);
    assert_int_equal(len, strlen("/file/a"));
}
