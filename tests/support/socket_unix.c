/* socket_unix.c - cases about Unix-domain sockets and their files. */
#include "socket_rig.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "test.h"

TEST_FIXTURE(socket_setup, NULL);

struct folder {
    char path[64], socket[96];
};

static void make_folder(struct folder *folder)
{
    snprintf(folder->path, sizeof(folder->path), "/tmp/ringbus-test-XXXXXX");
    assert_non_null(mkdtemp(folder->path));
    snprintf(folder->socket, sizeof(folder->socket), "%s/socket", folder->path);
}

static void remove_folder(struct folder *folder)
{
    (void)unlink(folder->socket);
    assert_int_equal(rmdir(folder->path), 0);
}

static enum rb_err listen_at(struct raw *raw, const char *path, uint32_t *ret_listener)
{
    struct rb_listen_options options = { .unix_path = path };
    struct rb_addr bound;
    return rb_transport_listen(raw->member.t, &options, ret_listener, &bound);
}

static int unix_socket(const char *path, bool listens)
{
    struct sockaddr_un un = { .sun_family = AF_UNIX };
    snprintf(un.sun_path, sizeof(un.sun_path), "%s", path);
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_true(fd >= 0);
    if (listens) {
        assert_int_equal(bind(fd, (struct sockaddr *)&un, sizeof(un)), 0);
        assert_int_equal(listen(fd, 4), 0);
    } else {
        assert_int_equal(connect(fd, (struct sockaddr *)&un, sizeof(un)), 0);
    }
    return fd;
}

TEST_IN(sockets, a_unix_listener_serves_and_cleans_up)
{
    struct folder folder;
    make_folder(&folder);
    struct raw raw;
    open_raw_v4(&raw, 0);
    mode_t mask = umask(0);
    assert_int_equal(listen_at(&raw, folder.socket, &raw.listener), RB_OK);
    umask(mask);
    struct stat file;
    assert_int_equal(stat(folder.socket, &file), 0);
    assert_int_equal(file.st_mode & 0777, 0660);
    int fd = unix_socket(folder.socket, false);
    POLL_UNTIL(&raw, raw.accepted_count == 1);
    assert_int_equal(raw.last_peer.family, 0);
    char text[RB_ADDR_TEXT_MAX];
    assert_string_equal(rb_addr_format(&raw.last_peer, text), "pipe");
    assert_int_equal(write(fd, "PING\r\n", 6), 6);
    POLL_UNTIL(&raw, raw.received_bytes == 6);
    struct rb_slice pong[2] = { RB_S("PO"), RB_S("NG\r\n") };
    assert_int_equal(rb_transport_send(raw.member.t, raw.last, pong, 2), RB_OK);
    POLL_UNTIL(&raw, raw.sent_count == 1);
    char reply[16];
    assert_int_equal(read(fd, reply, sizeof(reply)), 6);
    close(fd);
    POLL_UNTIL(&raw, raw.closed_count == 1);
    assert_int_equal(raw.failed_err, RB_OK);
    rb_transport_unlisten(raw.member.t, raw.listener);
    assert_int_equal(stat(folder.socket, &file), -1);
    shut_raw(&raw);
    remove_folder(&folder);
}

/* A socket file that a killed server left behind does not keep the next one from starting. */
TEST_IN(sockets, a_stale_socket_file_is_replaced)
{
    struct folder folder;
    make_folder(&folder);
    close(unix_socket(folder.socket, true));
    struct stat file;
    assert_int_equal(stat(folder.socket, &file), 0);
    struct raw raw;
    open_raw_v4(&raw, 0);
    assert_int_equal(listen_at(&raw, folder.socket, &raw.listener), RB_OK);
    int fd = unix_socket(folder.socket, false);
    POLL_UNTIL(&raw, raw.accepted_count == 1);
    close(fd);
    POLL_UNTIL(&raw, raw.closed_count == 1);
    shut_raw(&raw); /* destroy removes it too */
    assert_int_equal(stat(folder.socket, &file), -1);
    remove_folder(&folder);
}

TEST_IN(sockets, a_living_socket_is_in_use)
{
    struct folder folder;
    make_folder(&folder);
    struct raw raw;
    open_raw_v4(&raw, 0);
    uint32_t listener;
    int other = unix_socket(folder.socket, true);
    assert_int_equal(listen_at(&raw, folder.socket, &listener), RB_ERR_IN_USE);
    close(unix_socket(folder.socket, false)); /* the listener still works */
    close(other);
    assert_int_equal(listen_at(&raw, folder.socket, &raw.listener), RB_OK);
    assert_int_equal(listen_at(&raw, folder.socket, &listener), RB_ERR_IN_USE);
    shut_raw(&raw);
    remove_folder(&folder);
}

TEST_IN(sockets, what_is_no_socket_is_left_alone)
{
    struct folder folder;
    make_folder(&folder);
    struct raw raw;
    open_raw_v4(&raw, 0);
    uint32_t listener;
    int fd = open(folder.socket, O_CREAT | O_WRONLY | O_CLOEXEC, 0600);
    assert_true(fd >= 0);
    close(fd);
    assert_int_equal(listen_at(&raw, folder.socket, &listener), RB_ERR_ADDRESS);
    struct stat file;
    assert_int_equal(stat(folder.socket, &file), 0);
    assert_true(S_ISREG(file.st_mode));
    assert_int_equal(listen_at(&raw, "/nowhere/at/all/socket", &listener), RB_ERR_ADDRESS);
    assert_int_equal(listen_at(&raw, "", &listener), RB_ERR_ADDRESS);
    char longest[200];
    memset(longest, 'x', sizeof(longest));
    longest[0] = '/';
    longest[sizeof(longest) - 1] = '\0';
    assert_int_equal(listen_at(&raw, longest, &listener), RB_ERR_ADDRESS);
    shut_raw(&raw);
    remove_folder(&folder);
}

/* A file that replaced the socket's own file is not removed. */
TEST_IN(sockets, unlisten_removes_only_its_own_file)
{
    struct folder folder;
    make_folder(&folder);
    struct raw raw;
    open_raw_v4(&raw, 0);
    uint32_t listener;
    assert_int_equal(listen_at(&raw, folder.socket, &listener), RB_OK);
    assert_int_equal(unlink(folder.socket), 0);
    int other = unix_socket(folder.socket, true);
    rb_transport_unlisten(raw.member.t, listener);
    close(unix_socket(folder.socket, false));
    close(other);
    shut_raw(&raw);
    remove_folder(&folder);
}
