/* connect.h - the CONNECT documents of clients, routes and leaf nodes.
 *
 * A function that parses one returns the arena in which its texts lie, or NULL (rb_doc_parse). One that
 * formats one writes "CONNECT {...}\r\n" and returns the length, or 0 if `cap` is too small.
 */
#pragma once

#include "proto/info.h"

#define RB_CONNECT_TEXT_MAX RB_DOC_SHORT_MAX /* of a name, lang or version; longer ones are cut */
#define RB_CONNECT_BYTES_MAX (1024 * 1024)

/** CONNECT of a client. */
struct rb_connect {
    bool verbose, pedantic, echo, headers, no_responders, tls_required;
    bool has_account; /* an account, or new_account true, was given: obsolete, refused */
    int64_t protocol;
    struct rb_slice name, lang, version, auth_token, user, pass, nkey, sig, jwt, proxy_sig;
    struct rb_slice mqtt_id; /* of an MQTT client, whose CONNECT is no document */
};

/** The values before CONNECT: verbose, pedantic and echo on, the rest off. */
void rb_connect_defaults(struct rb_connect *connect);
/** Reads over the values in *connect, which changes only if the whole document is right. */
struct rb_arena *rb_connect_parse(struct rb_slice json, struct rb_connect *connect);

/** Room that rb_connect_redact needs for a text of `len` bytes. */
#define RB_REDACTED_BYTES(len) (6 * (len) + 16)
/**
 * The text of a CONNECT for the log: values that prove an identity (passwords, tokens, signatures,
 * nkeys, JWTs) become "[REDACTED]", the rest stays as it came. The text need not be valid; a text
 * that is not an object is hidden whole. Returns the length, 0 if `cap` is too small.
 */
size_t rb_connect_redact(struct rb_slice text, uint8_t *out, size_t cap);

/** Extra field of ringbus in CONNECT: the connection is to carry frames, no messages. */
struct rb_lane_hello {
    uint32_t version; /* of the frames; 0: the field is absent */
    uint32_t home, lane;
    uint64_t serial; /* a greater one replaces the home's earlier connections for this lane */
};

/** CONNECT on a route. */
struct rb_route_connect {
    struct rb_lane_hello hello;
    struct rb_slice user, pass, name, cluster, lang, gateway, version;
    bool verbose, pedantic, echo, tls_required, headers, cluster_dynamic;
    bool leaf_origin, leaf_origin_unsub, leaf_no_cluster;
};
size_t rb_route_connect_format(uint8_t *out, size_t cap, const struct rb_route_connect *connect);
struct rb_arena *rb_route_connect_parse(struct rb_slice json, struct rb_route_connect *ret_connect);

/** CONNECT of a leaf node. */
struct rb_leaf_connect {
    struct rb_connect login; /* name, lang, version, headers and the credentials */
    struct rb_slice server_id, cluster, domain, compression, remote_account, gateway;
    struct rb_doc_strings deny_pub;
    int64_t proto;
    bool is_hub, isolate, jetstream;
    bool ringbus;              /* extra field: the sender is a ringbus server */
    bool ringbus_system;       /* extra field: its account is its system account */
    uint32_t ringbus_protocol; /* extra field: protocol.h */
    uint32_t extension;        /* extra field: rb_core_settings.extension, if it offers one */
};
size_t rb_leaf_connect_format(uint8_t *out, size_t cap, const struct rb_leaf_connect *connect);
struct rb_arena *rb_leaf_connect_parse(struct rb_slice json, struct rb_leaf_connect *ret_connect);
