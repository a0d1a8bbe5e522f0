/* transport_suite.h - the contract of transport.h as tests, for any driver that shows both ends. */
#pragma once

#include "ringbus/transport.h"

/** Two transports that reach each other; the suite listens on one and connects from the other. */
struct suite_world {
    struct rb_transport *server, *client;
    /* address for the server to listen on; clients connect to the bound address that it reports */
    struct rb_addr listen_addr;
    int64_t poll_timeout_ns; /* of each poll */
    void *ctx;               /* the driver's own */
};

/** Features that a driver lacks; checks of them are left out. */
enum {
    SUITE_NO_LISTENERS = 1, /* no addresses either: connections are made in another way */
    SUITE_NO_DRAIN = 2,     /* after the peer's close, sends fail at once */
};

/** The state of a TEST_GROUP() with the suite "contract", and "listeners" if the driver has them. */
struct suite_driver {
    uint32_t without;
    /* of connections in the big case; 0: 2000, as the limit of descriptors allows */
    uint32_t crowd_count;
    /** Fills the world; fails the running test when it cannot. */
    void (*open)(struct suite_world *ret_world);
    /** Called before each round of polls: lets time pass. May be NULL. */
    void (*step)(struct suite_world *world);
    /** Destroys both transports. Connections may be open. */
    void (*shut)(struct suite_world *world);
};
