/* leaf.h - INFO and CONNECT of a leaf node connection. Its other operations are those of route.h. */
#pragma once

#include "proto/connect.h"
#include "proto/route.h"

/** Empty slices, zeros and false are left out where nats-server leaves them out. */
struct rb_leaf_info {
    struct rb_slice server_id, server_name, version, runtime, host, ip, nonce, cluster, domain;
    struct rb_slice compression, remote_account;
    struct rb_slice ringbus_version; /* extra field "ringbus" */
    const struct rb_slice *leafnode_urls, *ws_connect_urls;
    uint32_t leafnode_url_count, ws_connect_url_count;
    /** What the side that dials may receive, and send: "subject" or "subject queue". */
    struct rb_route_subjects import, export;
    int64_t proto, port, max_payload, client_id, api_level;
    bool headers, tls_required, tls_verify, jetstream;
    bool info_on_connect; /* an INFO with `connect_info` answers the CONNECT */
    bool connect_info, is_system;
};

struct rb_leaf_connect {
    struct rb_connect login; /* name, lang, version, headers and the credentials */
    struct rb_slice server_id, cluster, domain, compression, remote_account, gateway;
    const struct rb_slice *deny_pub;
    uint32_t deny_pub_count;
    int64_t proto;
    bool is_hub, isolate, jetstream;
    bool ringbus;        /* extra field: the sender is a ringbus server */
    bool ringbus_system; /* extra field: its account is its system account, and it has JetStream */
};

/** "INFO {...}\r\n" and "CONNECT {...}\r\n"; `out->ok` says whether there was room. */
void rb_leaf_info_format(struct rb_writer *out, const struct rb_leaf_info *info);
void rb_leaf_connect_format(struct rb_writer *out, const struct rb_leaf_connect *connect);

/** The parsed JSON that the slices of an INFO or CONNECT point into. */
struct rb_leaf_doc;
void rb_leaf_doc_free(struct rb_leaf_doc *doc); /* NULL is allowed */

/** Unknown keys are ignored. NULL: bad JSON, a field of the wrong type, or no memory. */
struct rb_leaf_doc *rb_leaf_info_parse(struct rb_slice json, const struct rb_leaf_info **ret_info);
struct rb_leaf_doc *rb_leaf_connect_parse(struct rb_slice json,
                                          const struct rb_leaf_connect **ret_connect);
