/* http_host.c - see http_host.h. */
#include "server/monitor/http_host.h"

#include "transport/epoll/epoll.h"

#define RECV_BUFFERS 4

enum rb_err rb_http_host_open(struct rb_http_host *host, struct rb_descriptors *descriptors,
                              struct rb_http_options options)
{
    enum rb_err err = rb_epoll_group_create(1, &host->group);
    if (err != RB_OK) {
        return err;
    }
    const struct rb_epoll_options epoll = { .group = host->group,
                                            .budget = &host->budget,
                                            .recv_buffers = RECV_BUFFERS,
                                            .descriptors = descriptors };
    err = rb_epoll_transport_create(&epoll, &host->transport);
    options.transport = host->transport;
    options.budget = &host->budget;
    return err == RB_OK ? rb_http_server_create(&options, &host->server) : err;
}

void rb_http_host_wake(struct rb_http_host *host)
{
    rb_epoll_group_wake(host->group, 0);
}

void rb_http_host_close(struct rb_http_host *host)
{
    if (host->transport != NULL) {
        rb_transport_destroy(host->transport);
    }
    if (host->server != NULL) {
        rb_http_server_destroy(host->server);
    }
    rb_epoll_group_destroy(host->group);
    *host = (struct rb_http_host){ 0 };
}
