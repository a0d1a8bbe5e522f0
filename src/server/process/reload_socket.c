/* reload_socket.c - see reload_socket.h. */
#include "server/process/reload_socket.h"

#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#define BACKLOG 8

static bool find_address(const char *directories, long pid, struct sockaddr_un *addr)
{
    *addr = (struct sockaddr_un){ .sun_family = AF_UNIX };
    return directories != NULL && directories[0] == '/' &&
           (size_t)snprintf(addr->sun_path, sizeof(addr->sun_path), "%.*s/ringbus-%ld.reload",
                            (int)strcspn(directories, ":"), directories,
                            pid) < sizeof(addr->sun_path);
}

int rb_reload_socket_open(const char *directories)
{
    struct sockaddr_un addr;
    if (!find_address(directories, getpid(), &addr)) {
        return -1;
    }
    (void)unlink(addr.sun_path);
    const int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd >= 0 && (bind(fd, (const struct sockaddr *)&addr, sizeof(addr)) != 0 ||
                    chmod(addr.sun_path, 0600) != 0 || listen(fd, BACKLOG) != 0)) {
        rb_reload_socket_close(directories, fd);
        return -1;
    }
    return fd;
}

void rb_reload_socket_close(const char *directories, int fd)
{
    struct sockaddr_un addr;
    if (fd >= 0 && find_address(directories, getpid(), &addr)) {
        (void)unlink(addr.sun_path);
        (void)close(fd);
    }
}

bool rb_reload_socket_ask(const char *directories, long pid, char error[RB_CONFIG_ERROR_MAX])
{
    struct sockaddr_un addr;
    const int fd = find_address(directories, pid, &addr)
                       ? socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0)
                       : -1;
    if (fd < 0) {
        return false;
    }
    const bool asked = connect(fd, (const struct sockaddr *)&addr, sizeof(addr)) == 0;
    const ssize_t len = asked ? recv(fd, error, RB_CONFIG_ERROR_MAX, 0) : 0;
    if (len <= 0 || error[len - 1] != '\0') {
        (void)snprintf(error, RB_CONFIG_ERROR_MAX, "the server gave no answer");
    }
    (void)close(fd);
    return asked;
}
