/* info.h - the INFO document, which a server sends to clients, routes, gateways and leaf nodes. */
#pragma once

#include "json/doc.h"
#include "proto/protocol.h"

/** Subjects that may pass a link: "subject", or for a leaf node also "subject queue". */
struct rb_route_subjects {
    struct rb_doc_strings allow, deny;
};

enum rb_gateway_cmd {
    RB_GATEWAY_GOSSIP = 1,
    RB_GATEWAY_INTEREST_BEGINS, /* of the account in the payload */
    RB_GATEWAY_INTEREST_ONLY,
};

/** Empty slices, zeros and false are left out where nats-server leaves them out. */
struct rb_info {
    struct rb_slice server_id, server_name, version, git_commit, runtime, host, ip, nonce, cluster,
        domain, xkey;
    struct rb_doc_strings connect_urls, ws_connect_urls, leafnode_urls;
    uint32_t proto, port, max_payload, api_lvl;
    bool headers, auth_required, tls_required, tls_verify, tls_available, jetstream, ldm;

    /* to a client or leaf node */
    uint64_t client_id;
    struct rb_slice client_ip, remote_account;
    bool info_on_connect; /* an INFO with `connect_info` answers the CONNECT */
    bool connect_info, acc_is_sys;

    /* to a route or leaf node */
    struct rb_slice compression; /* mode that is offered or chosen; empty: none */
    struct rb_route_subjects import, export;

    /* to a route */
    struct rb_slice route_account, route_account_request;
    int64_t pool_size; /* 0: no pooling */
    uint32_t pool_index, gossip_mode;
    bool cluster_dynamic, leaf_origin, leaf_origin_unsub, leaf_no_cluster;

    /* to a gateway */
    struct rb_slice gateway, gateway_url; /* a cluster's name; the sender's "host:port" */
    struct rb_doc_strings gateway_urls;   /* of that cluster */
    uint32_t gateway_cmd;                 /* enum rb_gateway_cmd; 0: none */
    struct rb_slice gateway_cmd_payload;  /* base64 */
    bool gateway_nrp, gateway_iom; /* replies are mapped to "_GR_."; only interest draws messages */

    /* Only ringbus sends the rest. */
    struct rb_slice ringbus_version;
    uint32_t protocol;  /* to a server: protocol.h */
    uint32_t extension; /* to a leaf node: as rb_core_settings.extension */
    bool is_edge; /* likewise: the JetStream name of its account is `js_account`, if it has one */
    struct rb_slice js_account;
    /** The latest version of frames that the server takes, and the number of its homes
     * (core/replication.h); 0: it takes none. */
    uint32_t lanes, homes;
    struct rb_doc_strings roster; /* to a gateway: the cluster's servers that take frames */
    bool renews;                  /* this route replaces all that the sender has to the receiver */
};

/** Writes "INFO {...} \r\n". Returns the length, 0 if `cap` is too small. */
size_t rb_info_format(uint8_t *out, size_t cap, const struct rb_info *info);
/** As rb_doc_parse(): the texts lie in the arena that it returns. */
struct rb_arena *rb_info_parse(struct rb_slice json, struct rb_info *ret_info);
