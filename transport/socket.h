/* socket.h - addresses, error numbers and listeners for the drivers over kernel sockets. */
#pragma once

#include <netinet/in.h>
#include <sys/socket.h>
#include <sys/types.h>

#include "ringbus/transport.h"

/** From a positive errno. */
enum rb_err rb_socket_err(int error);
/**
 * A TCP socket of the address' family, with TCP_NODELAY, and the address for bind(2) or connect(2).
 * `type_flags` are SOCK_NONBLOCK or 0. Errors: RB_ERR_ADDRESS, RB_ERR_LIMIT, RB_ERR_MEMORY,
 * RB_ERR_IO.
 */
[[nodiscard]] enum rb_err rb_socket_open(const struct rb_addr *addr, int type_flags,
                                         struct sockaddr_in6 *ret_target, socklen_t *ret_len,
                                         int *ret_fd);
/** A connection's socket, which the owner of the descriptors has admitted. */
struct rb_socket {
    int fd;
    enum rb_fd_pool pool;
};

/** As rb_socket_open, for a connection that the server dials. */
[[nodiscard]] enum rb_err rb_socket_dial(struct rb_descriptors *descriptors,
                                         const struct rb_addr *addr, int type_flags,
                                         struct sockaddr_in6 *ret_target, socklen_t *ret_len,
                                         struct rb_socket *ret_socket);
/** As rb_socket_close, and returns the descriptor to its owner. */
void rb_socket_release(struct rb_descriptors *descriptors, struct rb_socket socket);
/** Family 0 for anything but IPv4 and IPv6. */
void rb_sockaddr_to(const struct sockaddr_storage *from, struct rb_addr *ret_addr);
/** Both ends of a connected socket; false (errno) when the peer is gone already. */
bool rb_socket_ends(int fd, struct rb_addr *ret_peer, struct rb_addr *ret_local);
/** True for errors of accept(2) that a dead connection in the backlog or a firewall causes, not the
 * server. */
bool rb_socket_accept_passes_by(int error);

/** See rb_transport_peer_ended, rb_transport_usage and rb_transport_limit. `fd` may be -1. */
bool rb_socket_peer_ended(int fd);
struct rb_socket_usage rb_socket_usage(int fd);
void rb_socket_limit(int fd, enum rb_socket_limit what, uint32_t bytes);

/** A socket that listens: on an address, or at a path of the file system. */
struct rb_listen_socket {
    int fd;
    enum rb_fd_pool reserve;
    char *unix_path; /* owned; NULL: not a Unix-domain socket */
    dev_t dev;       /* of the socket file we made */
    ino_t ino;
};

/**
 * `type_flags` are SOCK_NONBLOCK or 0. A socket file without a listener is replaced; one with a
 * listener gives RB_ERR_IN_USE; a file that is not a socket is left alone (RB_ERR_ADDRESS). The
 * file gets mode 0660 before clients can connect.
 * Errors: RB_ERR_IN_USE, RB_ERR_ADDRESS, RB_ERR_LIMIT, RB_ERR_MEMORY, RB_ERR_IO.
 */
[[nodiscard]] enum rb_err rb_listen_socket_open(const struct rb_listen_options *options,
                                                int type_flags, struct rb_listen_socket *ret_socket,
                                                struct rb_addr *ret_bound);
/** Returns 0, or an errno of accept(2): EMFILE also if a connection waits that is not admitted. */
int rb_listen_socket_accept(const struct rb_listen_socket *listener,
                            struct rb_descriptors *descriptors, int type_flags,
                            struct rb_socket *ret_socket);
/** Ends a listener or connection, also if a forked child of the program has a copy of `fd`. */
void rb_socket_close(int fd);
/** Closes the socket and removes its file, unless another server has replaced the file. */
void rb_listen_socket_close(struct rb_listen_socket *socket);
/** True if the kernel has received bytes that are not read yet. Linux keeps them after a reset. */
bool rb_socket_has_input(int fd);
