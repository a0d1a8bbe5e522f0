/* load.h - ringbus_load: what the scenarios share (bench/README.md says what is measured and why).
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#define RB_LOAD_SUBJECT "bench.data"
#define RB_LOAD_READ_BYTES (256 * 1024) /* one read; fits a core's second-level cache */

/** What lies between the protocol and the socket. */
enum rb_wire { RB_WIRE_PLAIN, RB_WIRE_TLS, RB_WIRE_WS, RB_WIRE_WS_DEFLATE };

/** Who a connection says it is; user NULL: nobody. */
struct rb_login {
    const char *user, *pass;
};

struct rb_tls_context;

#define RB_LOAD_NODES_MAX 3

/** A server of a cluster. */
struct rb_load_node {
    uint16_t port;
    pid_t pid;
};

/** What the command line asked for. Times in ns. */
struct rb_load {
    const char *host;
    uint16_t port;
    uint16_t leaf_port, http_port; /* of a hub */
    pid_t server_pid;              /* 0: the scenario starts its own */
    const char *label;             /* goes into every line of output */
    const char *scenario;          /* the one that runs */
    /* What its name says (variant.c); `shape` is what remains of the name. */
    const char *shape;
    enum rb_wire wire;
    struct rb_tls_context *tls;
    struct rb_login publisher, receiver; /* publisher: also everybody who is neither */
    bool numbered_users;                 /* connections of many are u00000, u00001, ... */
    bool tenants;  /* each connection is the user of the account with its index (tenants.h) */
    bool as_leafs; /* connections of many are leaf nodes (hub.c) */
    const char *receive_subject;
    uint64_t measure_ns;  /* how long messages are published */
    uint64_t warmup_ns;   /* the same before the clock starts */
    uint64_t deadline_ns; /* of the whole scenario, on the monotonic clock */
    uint32_t receive_threads;
    bool relay;            /* flows go through relays (relay.c) instead of servers */
    bool quick;            /* fewer samples, shorter rests; for a look, not for a result */
    char *const *command;  /* that a scenario starts; NULL-terminated */
    uint64_t count_given;  /* -n; 0: not given */
    uint64_t count;        /* of stored messages or consumers; js_ scenarios have defaults */
    const char *directory; /* where the server stores; NULL: the disk is not measured */
    uint32_t limit_s;      /* of the scenario */
    struct rb_load_node
        nodes[RB_LOAD_NODES_MAX]; /* of a cluster: the first is port and server_pid */
    uint32_t node_count;          /* 1: there is no cluster */
};

/** Reads the scenario's name into the fields above; makes the TLS context. */
void rb_load_choose_variant(struct rb_load *load, const char *name);
/** Publish at full speed to a shape of receivers, named by `load->shape`: false when it names
 * none. */
bool rb_load_flow(struct rb_load *load);
/** Request and reply at a low rate: percentiles of the round trip. */
void rb_load_latency(const struct rb_load *load);
/** Resident memory of an idle connection. */
void rb_load_mem_conns(const struct rb_load *load);
/** Resident memory of a subscription. */
void rb_load_mem_subs(const struct rb_load *load);
/** Resident memory of a leaf node, and the time until all have joined. */
void rb_load_hub_mem(const struct rb_load *load);
/** Connections that come and go, and the PINGs of one that stays. */
void rb_load_storm(const struct rb_load *load);
/** Many connections: opening, a PING to each, a message to each. */
void rb_load_conns(const struct rb_load *load);
/** From fork to INFO, several times. */
void rb_load_startup(const struct rb_load *load);
/* JetStream: js_flow.c, js_scale.c */
void rb_load_js_pub(const struct rb_load *load);
void rb_load_js_pull(const struct rb_load *load);
void rb_load_js_ordered(const struct rb_load *load);
void rb_load_js_filter(const struct rb_load *load);
void rb_load_js_last(const struct rb_load *load);
void rb_load_js_kv_get(const struct rb_load *load);
void rb_load_js_kv_put(const struct rb_load *load);
void rb_load_js_object(const struct rb_load *load);
void rb_load_js_depth(const struct rb_load *load);
void rb_load_js_mem_subjects(const struct rb_load *load);
void rb_load_js_idle_consumers(const struct rb_load *load);
void rb_load_js_restart(const struct rb_load *load);
/* js_space.c */
void rb_load_js_space_keys(const struct rb_load *load);
void rb_load_js_space_streams(const struct rb_load *load);
/* js_heavy.c */
void rb_load_js_streams(const struct rb_load *load);
void rb_load_js_large(const struct rb_load *load);
/* mqtt.c; `load->port` is that of MQTT */
void rb_load_mqtt_flow(const struct rb_load *load);
void rb_load_mqtt_mem(const struct rb_load *load);
/** `nats bench`, from the tool that `load->command` names. */
void rb_load_cli(const struct rb_load *load);
/** Messages at a fixed rate: percentiles of the time from when each was due to its answer. */
void rb_load_paced(const struct rb_load *load);

/* Across servers (cluster.c) */
/** The same load, seen from another server. */
struct rb_load rb_load_at(const struct rb_load *load, uint32_t node);
/** The server that receiver `index` belongs to: the first one is on another server than the publisher. */
struct rb_load rb_load_at_receiver(const struct rb_load *load, uint32_t index);
/** CPU time of all servers. */
uint64_t rb_load_cpu_ns(const struct rb_load *load);
/** Until each server knows what the first one wants, and the other way round. */
void rb_load_await_cluster(const struct rb_load *load);
/** Until the server knows a subscriber of "<name>.00000000", who gets exactly one empty request. */
void rb_load_await_interest(const struct rb_load *load, const char *name);
/** The server that leads the stream or consumer of this $JS.API request, once both others are current. */
uint32_t rb_load_await_leader(const struct rb_load *load, const char *info_subject);
/** Subscriptions of one server reach another one that joins. */
void rb_load_join(const struct rb_load *load);
/* JetStream on three servers that the scenario starts itself (cluster_scale.c) */
void rb_load_cluster_idle(const struct rb_load *given);
void rb_load_cluster_scale(const struct rb_load *given);
void rb_load_cluster_failover(const struct rb_load *given);

/**
 * Starts a relay for each of `load->nodes`, in a row, and sets their pids. Bytes written to *ret_in
 * come out of *ret_out. The relays end when *ret_in is closed.
 */
void rb_load_start_relays(struct rb_load *load, int *ret_in, int *ret_out);

/** The longest wait of other clients while one large request is worked on: false when the scenario is no such. */
bool rb_load_waits(const struct rb_load *load);

/** Runs load->command; it ends with this process. */
pid_t rb_load_start_server(const struct rb_load *load);
/** SIGTERM, later SIGKILL; waits. */
void rb_load_stop_server(pid_t pid);
/** SIGKILL; waits. */
void rb_load_kill_server(pid_t pid);
/** Until INFO comes. */
void rb_load_await_info(const struct rb_load *load, pid_t pid);

/**
 * Prints {"ok":false,"error":...} for the running scenario and ends the process with 1, from any
 * thread: a benchmark that saw something wrong has no number to give.
 */
_Noreturn void rb_load_die(const char *format, ...) __attribute__((format(printf, 1, 2)));
/** Opens a line of output: {"server":...,"scenario":...,"ok":true - the caller prints the rest. */
void rb_load_print_head(const struct rb_load *load);
/** Dies when the scenario's time is over. */
void rb_load_check_deadline(const struct rb_load *load);
