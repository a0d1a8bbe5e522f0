/* socket_suite.h - tests for drivers over kernel sockets, in addition to the contract: real peers
 * that reset and stall, several members, Unix-domain sockets, wakes from other threads, shortage of
 * descriptors, buffers and memory. */
#pragma once

#include "ringbus/mem.h"
#include "ringbus/transport.h"
#include "transport_suite.h"

/** One transport of a group, with its budget and its driver's state. */
struct socket_member {
    struct rb_transport *t;
    struct rb_budget budget;
    void *ring; /* the driver's own, or NULL */
};

/**
 * Functions with which the tests create and use a driver; they fail the running test if they
 * cannot. It is the state of a TEST_GROUP() with the suite "peers", for any driver that the kernel's
 * sockets can reach, or also with "sockets", for drivers over them.
 */
struct socket_driver {
    struct rb_addr address; /* to listen on; family 0: 127.0.0.1 */
    void *(*group_create)(uint32_t member_count);
    void (*group_destroy)(void *group);
    void (*group_wake)(void *group, uint32_t index);
    /** Called on the thread that uses the member; `recv_buffers` 0: the driver's default. */
    void (*member_open)(struct socket_member *member, void *group, uint32_t index,
                        uint32_t recv_buffers);
    void (*member_shut)(struct socket_member *member); /* destroys t first */
};

/** Two groups of one member, on 127.0.0.1; for suite_driver.open and .shut. */
void socket_pair_open(const struct socket_driver *driver, struct suite_world *ret_world);
void socket_pair_shut(struct suite_world *world);
