/* http_host.h - an HTTP server with its own transport: epoll, alone in its group. It uses the kernel's
 * sockets whatever carries client traffic, works where io_uring is refused, and needs no ring's
 * memory for a few requests a minute. One thread uses it at a time. */
#pragma once

#include "server/monitor/http_server.h"

/** Zeroed, it is closed. */
struct rb_http_host {
    struct rb_budget budget;
    struct rb_epoll_group *group;
    struct rb_transport *transport;
    struct rb_http_server *server;
};

/** Supplies the transport and budget of `options`. RB_ERR_MEMORY, RB_ERR_LIMIT; close it then, too. */
[[nodiscard]] enum rb_err rb_http_host_open(struct rb_http_host *host,
                                            struct rb_descriptors *descriptors,
                                            struct rb_http_options options);
/** Makes the server's turn return, now or the next time. Any thread. */
void rb_http_host_wake(struct rb_http_host *host);
void rb_http_host_close(struct rb_http_host *host);
