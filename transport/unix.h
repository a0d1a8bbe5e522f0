/* unix.h - listening sockets in the file system; for socket.c. */
#pragma once

#include "transport/socket.h"

[[nodiscard]] enum rb_err rb_unix_listen(const char *path, int type_flags, int backlog,
                                         struct rb_listen_socket *ret_socket);
/** Removes the file of `socket` unless another server has replaced it, and forgets the path. */
void rb_unix_unlink(struct rb_listen_socket *socket);
