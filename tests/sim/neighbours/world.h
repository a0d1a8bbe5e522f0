/* world.h - a cluster of three with JetStream, servers behind it, and clients that read at a given rate. */
#pragma once

#include "client.h"
#include "hosts.h"
#include "sweep.h"

#define MIB (UINT64_C(1) << 20)
#define SERVERS_MAX 5
#define MESSAGE_BYTES 16000u
#define FAST UINT32_MAX

SWEEP_TOTALS(messages, closed_receivers, stranger_ns);

/** From n0, which has the publishers and leads the stream, to the receiver's server. */
enum way { SAME, ROUTE, EDGE, HUB, GATEWAY, ROUTE_EDGE, GATEWAY_EDGE, WAYS };

enum role { ADMIN, FEEDER, RECEIVER, OTHER, STRANGER, STRANGERS_PEER, ROLES };

struct user {
    struct sim_client client;
    uint32_t bytes_per_ms; /* that it reads */
    uint32_t left_bytes;   /* in this millisecond */
    uint32_t count;        /* of large messages that it has got */
    uint32_t repeats;      /* of those, redeliveries */
    uint32_t disorder;     /* of those, the ones that did not follow the one before */
    uint32_t last_number;
    uint32_t floods; /* messages on "feed" */
};

struct world {
    struct seed seed;
    struct totals *totals;
    uint64_t now_ns;
    struct rb_sim_net *net;
    struct sim_hosts hosts;
    struct node nodes[SERVERS_MAX];
    enum way way;
    uint32_t far;      /* the receiver's server */
    uint64_t delay_ns; /* of each link */
    bool imports;      /* the receiver is in another account */
    struct user users[ROLES];
    bool strangers_talk;
    uint64_t stranger_ns; /* the longest time that a message between the strangers has taken */
    uint32_t strangers_sent, asked;
    char answer[4096];
};

/* servers.c */
/** Starts the servers, and returns when messages reach `far`. */
void servers_begin(struct world *w);
void servers_end(struct world *w);
struct user *log_in(struct world *w, enum role role, uint32_t host, const char *name);
void run_ms(struct world *w, uint32_t ms);
/** Publishes MESSAGE_BYTES that begin with `number`. */
void publish(struct user *user, const char *subject, uint64_t number);
/** One request of the admin, which has to succeed within some seconds. Returns its answer. */
const char *ask(struct world *w, const char *subject, const char *body);
