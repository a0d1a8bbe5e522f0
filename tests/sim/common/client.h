/* client.h - the NATS client of all simulators that have a network. It answers PINGs, and fails the
 * seed for anything malformed; its owner judges the rest. */
#pragma once

#include "ringbus/slice.h"
#include "seed.h"
#include "sim/drivers/net.h"

#define SIM_READ_BYTES 65536
#define SIM_TEXT_MAX 200

/** An operation of the server; valid during hear(). */
struct sim_op {
    enum { SIM_OP_MSG, SIM_OP_INFO, SIM_OP_OK, SIM_OP_ERR, SIM_OP_PING, SIM_OP_PONG } kind;
    struct rb_slice line; /* with its CRLF */
    /* Of a message. The texts end with a NUL. */
    char subject[SIM_TEXT_MAX], reply_to[SIM_TEXT_MAX];
    uint32_t sid, header_len, total_len;
    bool has_headers, is_status; /* a status such as "no responders" */
    struct rb_slice payload;
    const char *headers, *body; /* the first runs on into the second */
};

struct sim_client {
    /* The owner sets these. */
    struct seed *seed;
    uint32_t index; /* "c<index>" in traces */
    void (*hear)(struct sim_client *client, const struct sim_op *op);
    void *owner;
    char sid_prefix[24]; /* before the number of each subscription */
    bool corked;         /* what it says waits for sim_client_flush() */
    bool ignores_pings;

    struct rb_sim_peer *peer; /* NULL: not connected; then it says and hears nothing */
    bool stalled, was_stalled;
    uint64_t stalled_ns, stall_longest_ns;
    uint8_t *in, *out;
    uint32_t in_len, in_cap, out_len, out_cap;
};

/* The connection, for any protocol. */

/** False: nobody listens. */
bool sim_client_dial(struct sim_client *client, struct rb_sim_net *net, uint32_t host,
                     uint16_t port);
/** Frees its buffers, so do not call it from hear(). The client may dial again. */
void sim_client_close(struct sim_client *client, bool reset);
void sim_client_send(struct sim_client *client, struct rb_slice bytes);
void sim_client_flush(struct sim_client *client);
/** Appends up to `cap` bytes to `in`. True if there were any. */
bool sim_client_receive(struct sim_client *client, size_t cap);
/** Removes bytes from the start of `in`. */
void sim_client_consume(struct sim_client *client, uint32_t len);
/** A stalled client reads nothing. */
void sim_client_stall(struct sim_client *client, bool stalled);
/** The server or a fault has ended the connection, and all before that was read. */
bool sim_client_ended(const struct sim_client *client);

/* NATS. An empty queue or reply subject is none. */

__attribute__((format(printf, 2, 3))) void sim_client_say(struct sim_client *client,
                                                          const char *format, ...);
void sim_client_subscribe(struct sim_client *client, const char *pattern, const char *queue,
                          uint32_t sid);
/** After `max` messages; 0: now. */
void sim_client_unsubscribe(struct sim_client *client, uint32_t sid, uint32_t max);
void sim_client_publish(struct sim_client *client, const char *subject, const char *reply_to,
                        uint32_t header_len, struct rb_slice payload);
/** Sends CONNECT with headers, and subscribes to the answers to its requests. */
void sim_client_log_in(struct sim_client *client, const char *user, bool no_responders);
/** The answer comes on "r.<index>.<tag>". `headers`: lines with CRLF. */
void sim_client_request(struct sim_client *client, const char *subject, const char *tag,
                        const char *headers, const char *body);
/** Takes up to `cap` bytes, and gives each whole operation to hear(). True if bytes came. */
bool sim_client_read(struct sim_client *client, size_t cap);
