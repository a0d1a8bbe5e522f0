/* handshake.c - INFO and CONNECT, until a leaf node connection is up.
 *
 *   accepting                            dialling
 *   INFO with a nonce -------------->    TLS, if either side has it and it did not come first
 *        <---------------------------    INFO, if both compress; the answer is compressed (compress.c)
 *        <---------------------------    CONNECT
 *   INFO with account and permissions -> then both send their interest (announce.c)
 *
 * Of an INFO in clear only what CONNECT needs is used: addresses come again after TLS.
 */
#include "cluster/leaf/leaf_inside.h"

#include "base/duration.h"
#include "core/client/identity.h"
#include "core/client/reached_limits.h"
#include "core/conn/admit.h"
#include "core/conn/codec.h"
#include "proto/encode.h"
#include "proto/node_hash.h"

#define ANSWER_NS (2 * RB_SECOND_NS) /* for the INFO after CONNECT, beside the time for the first */
#define FIRST_PING_NS RB_SECOND_NS
#define URLS_MAX (RB_PEERS_MAX + 1)
#define ID_MAX 128

static void set_state(struct rb_leaf *leaf, enum rb_leaf_state state)
{
    rb_assert(state > leaf->state);
    leaf->state = state;
}

static void drop_doc(struct rb_leaf *leaf)
{
    rb_arena_destroy(leaf->doc);
    leaf->doc = NULL;
    leaf->info = NULL;
    leaf->connect = NULL;
}

/* This server's INFO */

static uint32_t list_urls(const struct rb_leafs *leafs, struct rb_slice own,
                          struct rb_slice urls[URLS_MAX])
{
    uint32_t count = own.len > 0;
    urls[0] = own;
    for (size_t at = 0; at < leafs->urls_len && count < URLS_MAX; at += urls[count++].len + 1) {
        urls[count] = rb_slice_text(leafs->urls + at);
    }
    return count;
}

/* Fills in the rest of `info`. `extra_bytes`: of its permissions. */
static void send_info(struct rb_leaf *leaf, struct rb_info info, size_t extra_bytes)
{
    struct rb_conn *conn = &leaf->link.conn;
    struct rb_core *core = conn->core;
    const struct rb_info *own = &core->options.info;
    const struct rb_leaf_options *options = rb_leafs_options(leaf->leafs);
    char cluster[RB_LINK_TEXT_MAX], url[RB_ENDPOINT_TEXT_MAX];
    struct rb_slice urls[URLS_MAX];
    info.server_id = own->server_id;
    info.server_name = own->server_name;
    info.version = own->version;
    info.runtime = own->runtime;
    info.ringbus_version = own->ringbus_version;
    info.protocol = RB_PROTOCOL_OF_LINKS;
    info.host = rb_slice_text(options->host);
    info.port = core->options.leaf_port;
    info.ip =
        rb_endpoint_advertised(&core->settings->leaf_advertised, core->options.leaf_port, url);
    info.proto = RB_LEAF_PROTO;
    info.headers = core->options.headers;
    info.max_payload = core->options.max_payload;
    info.tls_required = core->settings->leaf_tls.accept != NULL;
    info.tls_verify = options->tls_verify;
    info.jetstream = own->jetstream;
    info.api_lvl = own->api_lvl;
    info.auth_required = true;
    info.client_id = conn->client.cid;
    info.nonce = rb_slice_text(leaf->state == RB_LEAF_AWAITS_CONNECT ? conn->client.nonce : "");
    info.cluster = rb_leafs_cluster(leaf->leafs, cluster);
    info.domain = rb_leaf_shown_domain(core);
    /* A WebSocket that deflates needs no second compression. */
    info.compression = rb_codec_is_deflated(conn->client.codec)
                           ? RB_S("")
                           : rb_link_compression_offered(&leaf->link);
    info.extension = core->settings->extension;
    rb_leaf_describe_binding(leaf, &info);
    info.info_on_connect = true;
    info.leafnode_urls.items = urls;
    info.leafnode_urls.count = list_urls(leaf->leafs, info.ip, urls);
    info.ws_connect_urls.items = core->options.ws_info.connect_urls.items;
    info.ws_connect_urls.count = core->options.ws_info.connect_urls.count;
    struct rb_buf *buf =
        rb_buf_acquire(&core->bufs, (uint32_t)(RB_LINK_INFO_BYTES_MAX + extra_bytes));
    rb_link_write_line(&leaf->link, buf,
                       buf == NULL ? 0 : rb_info_format(buf->data, buf->cap, &info));
}

void rb_leaf_send_info(struct rb_link *link)
{
    send_info(rb_leaf_of(&link->conn), (struct rb_info){ 0 }, 0);
}

static void answer_connect(struct rb_leaf *leaf, const struct rb_account *account)
{
    struct rb_info info = { .connect_info = true,
                            .remote_account = account->name,
                            .acc_is_sys = rb_account_is_system(account) };
    struct rb_arena *arena = NULL;
    size_t bytes = 0;
    if (leaf->link.conn.perms != NULL) {
        bytes = rb_arena_create(4096, &arena) == RB_OK
                    ? rb_leaf_describe_permissions(leaf, arena, &info)
                    : SIZE_MAX;
    }
    if (bytes == SIZE_MAX) {
        rb_conn_want_end(&leaf->link.conn, RB_CLOSE_MEMORY, true);
    } else {
        send_info(leaf, info, bytes);
    }
    if (arena != NULL) {
        rb_arena_destroy(arena);
    }
}

/* Who the other side is */

/* True if the text can be a word in a route's line. */
static bool is_word(struct rb_slice text, size_t len_max)
{
    for (size_t i = 0; i < text.len; i++) {
        if (text.ptr[i] <= ' ') {
            return false;
        }
    }
    return text.len < len_max;
}

/* False: the connection is refused. */
static bool check_cluster_name(struct rb_leaf *leaf, struct rb_slice cluster)
{
    const bool good = is_word(cluster, RB_LINK_TEXT_MAX);
    if (!good) {
        rb_leaf_refuse(leaf, RB_CLOSE_PROTOCOL,
                       cluster.len < RB_LINK_TEXT_MAX ? "cluster name cannot contain spaces"
                                                      : "cluster name is too long");
    }
    return good;
}

/* Likewise. */
static bool identify(struct rb_leaf *leaf, struct rb_slice server_id, struct rb_slice name,
                     struct rb_slice cluster)
{
    struct rb_link *link = &leaf->link;
    char text[RB_LINK_TEXT_MAX];
    if (!check_cluster_name(leaf, cluster)) {
        return false;
    }
    if (rb_slice_equal(cluster, RB_S("_"))) {
        rb_leaf_refuse(leaf, RB_CLOSE_PROTOCOL, "cluster name is reserved");
    } else if (!is_word(server_id, ID_MAX)) {
        rb_leaf_refuse(leaf, RB_CLOSE_PROTOCOL, "invalid server id");
    } else if (leaf->connect != NULL && cluster.len > 0 &&
               rb_slice_equal(cluster, rb_leafs_cluster(leaf->leafs, text))) {
        rb_leaf_refuse(leaf, RB_CLOSE_SAME_CLUSTER, "remote leafnode has same cluster name");
    }
    rb_copy_text(link->peer_id, server_id);
    rb_copy_text(link->peer_name, name.len > 0 ? name : server_id);
    rb_copy_text(link->peer_cluster, cluster);
    return rb_conn_open(&link->conn);
}

/* Joining the account */

/* Leaves the shadows' origin in `text`. */
static struct rb_slice origin_for(const struct rb_leaf *leaf, struct rb_slice remote_account,
                                  char text[RB_LINK_TEXT_MAX])
{
    const struct rb_link *const link = &leaf->link;
    char hash[RB_NODE_HASH_LEN + 1];
    rb_node_hash(remote_account, hash);
    if (link->peer_id[0] == '\0') {
        (void)snprintf(text, RB_LINK_TEXT_MAX, "_%.*s/%llu",
                       RB_S_ARG(link->conn.core->options.info.server_id),
                       (unsigned long long)link->conn.client.cid);
    } else {
        (void)snprintf(text, RB_LINK_TEXT_MAX, "_%.*s/%s", ID_MAX, link->peer_id, hash);
    }
    return rb_slice_text(link->peer_cluster[0] != '\0' ? link->peer_cluster : text + 1);
}

/* Sets the origins (core/account/leaf_interest.h). False: no memory. */
static bool name_origins(struct rb_leaf *leaf, struct rb_account *account)
{
    struct rb_link *link = &leaf->link;
    char text[RB_LINK_TEXT_MAX];
    const struct rb_slice origin = origin_for(leaf, leaf->remote_account, text);
    if (!rb_slice_set(account->core->budget, &leaf->end.shadow_origin, rb_slice_text(text))) {
        return false;
    }
    leaf->end.origin = rb_leaf_origin_hold(account, origin);
    link->conn.account = leaf->end.origin != NULL ? account : link->conn.account;
    return leaf->end.origin != NULL;
}

/* Takes a place in the node's table and the account's count. False: the connection is refused. */
static bool take_seat(struct rb_leaf *leaf, struct rb_account *account)
{
    struct rb_conn *conn = &leaf->link.conn;
    leaf->seat = (struct rb_leaf_seat){ .account = account->id,
                                        .shard = conn->core->options.shard_index,
                                        .origin = rb_leaf_origin_name(leaf->end.origin),
                                        .name = leaf->connect != NULL ? leaf->end.name : RB_S(""),
                                        .remote_account = leaf->remote_account,
                                        .spoke = leaf->end.spoke };
    enum rb_leaf_join joined = rb_leaf_table_join(leaf->leafs->table, &leaf->seat);
    if (joined == RB_LEAF_LOOP) {
        rb_leaf_refuse_loop(leaf, account);
        return false;
    }
    if (joined == RB_LEAF_NO_MEMORY) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
        return false;
    }
    int64_t limit = account->policy->limits.leafnodes;
    int64_t count = atomic_fetch_add(&account->record->leafnodes, 1) + (joined != RB_LEAF_REPLACES);
    if (limit >= 0 && count + atomic_load(&account->record->far_leafnodes) > limit) {
        rb_reached_limits_note(conn->core, account, RB_REFUSES_LEAF_NODES, limit);
        rb_leaf_refuse(leaf, RB_CLOSE_ACCOUNT_CONNS, "maximum account active connections exceeded");
    } else if (rb_map_insert(&leaf->leafs->conns, rb_map_hash_of(&leaf->leafs->conns, conn),
                             conn) != RB_OK) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
    } else if (joined == RB_LEAF_REPLACES) {
        rb_conn_log(conn, RB_LOG_WRN, "Replacing connection from same server");
    }
    if (!rb_conn_open(conn)) {
        rb_leaf_leave(leaf);
    }
    return rb_conn_open(conn);
}

void rb_leaf_leave(struct rb_leaf *leaf)
{
    struct rb_conn *conn = &leaf->link.conn;
    rb_leaf_end_announcing(leaf);
    rb_watermark_remove(&leaf->mark);
    rb_leaf_withdraw_link(leaf);
    rb_leaf_withdraw_binding(leaf);
    (void)rb_map_remove(&leaf->leafs->conns, rb_map_hash_of(&leaf->leafs->conns, conn), conn);
    rb_leaf_table_leave(leaf->leafs->table, &leaf->seat);
    atomic_fetch_sub(&conn->account->record->leafnodes, 1);
}

void rb_leaf_ping(struct rb_watermark *mark)
{
    rb_link_write(&RB_CONTAINER(mark, struct rb_leaf, mark)->link, RB_WIRE_PING);
    (void)rb_watermark_pinged(mark);
}

/* Binds the connection to its account. False: it is refused. */
static bool join(struct rb_leaf *leaf, struct rb_account *account, struct rb_slice domain,
                 struct rb_slice remote_account)
{
    struct rb_link *link = &leaf->link;
    struct rb_conn *conn = &link->conn;
    struct rb_budget *budget = conn->core->budget;
    if (!link->dialled && !rb_admit_leaf_node(conn->core, leaf->leafs->conns.count)) {
        rb_leaf_refuse(leaf, RB_CLOSE_MEMORY, "maximum connections exceeded");
        return false;
    }
    leaf->end.name = rb_slice_text(link->peer_name);
    if (!rb_slice_set(budget, &leaf->domain, domain) ||
        !rb_slice_set(budget, &leaf->remote_account, remote_account) ||
        !name_origins(leaf, account)) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
        return false;
    }
    rb_list_append(&account->conns, &conn->account_link);
    rb_account_serve(account);
    if (!rb_link_check_certificate(link) || !rb_leaf_check_domain(leaf, account) ||
        !take_seat(leaf, account)) {
        return false;
    }
    set_state(leaf, RB_LEAF_UP);
    if (leaf->end.spoke) {
        rb_watermark_add(conn->core, &leaf->mark, rb_leaf_ping);
    }
    rb_list_remove(&conn->link_all);
    conn->leaf = &leaf->end;
    conn->client.connected = true;
    rb_conn_take_limits(conn);
    link->parser.max_payload = conn->client.max_payload + RB_LEAF_HEADERS_ROOM;
    link->parser.max_line = conn->core->options.max_control_line * RB_ROUTE_LINE_FACTOR;
    link->parser.require_connect = false;
    return true;
}

/* Lets a connection that has joined begin its work. */
static void start(struct rb_leaf *leaf)
{
    struct rb_conn *conn = &leaf->link.conn;
    struct rb_core *core = conn->core;
    uint64_t first_ns = FIRST_PING_NS + rb_env_below(core->env, FIRST_PING_NS / 5);
    uint64_t interval_ns = rb_leafs_options(leaf->leafs)->ping_interval_ns;
    drop_doc(leaf);
    rb_holds_begin(&leaf->link.holds, core, leaf->link.protocol);
    leaf->end.takes_marks = rb_protocol_has(leaf->link.protocol, RB_FEATURE_MARKS);
    conn->client.quiet = false;
    rb_conn_make_label(conn);
    rb_conn_log(conn, RB_LOG_INF, "Leafnode connection created for account: %.*s - Remote: %s",
                RB_S_ARG(conn->account->name), leaf->link.peer_name);
    rb_leaf_tell_link(leaf);
    if (!rb_leaf_begin_announcing(leaf)) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
        return;
    }
    rb_leaf_probe(leaf);
    rb_link_arm(&leaf->link, first_ns < interval_ns ? first_ns : interval_ns);
    conn->client.up = true;
    if (core->hooks.conn_up != NULL) {
        core->hooks.conn_up(core->hooks.ctx, conn);
    }
}

/* The side that dials */

static void send_connect(struct rb_leaf *leaf)
{
    struct rb_core *core = leaf->link.conn.core;
    const struct rb_leaf_remote *remote = rb_leaf_remote_options(leaf);
    const struct rb_info *own = &core->options.info;
    const struct rb_account *account = rb_account_find(core, rb_slice_text(remote->account));
    char cluster[RB_LINK_TEXT_MAX];
    if (account == NULL) { /* a reload is under way */
        rb_conn_want_end(&leaf->link.conn, RB_CLOSE_MISSING_ACCOUNT, true);
        return;
    }
    struct rb_leaf_connect connect = {
        .login = { .name = own->server_name,
                   .version = own->version,
                   .headers = leaf->link.conn.client.headers },
        .server_id = own->server_id,
        .cluster = rb_leafs_cluster(leaf->leafs, cluster),
        .domain = own->domain,
        .compression = rb_link_compression_used(&leaf->link),
        .remote_account = account->name,
        .deny_pub.items = remote->deny_imports,
        .deny_pub.count = remote->deny_import_count,
        .proto = RB_LEAF_PROTO,
        .is_hub = remote->hub,
        .isolate = remote->request_isolation,
        .jetstream = own->jetstream && !rb_account_is_system(account),
        .ringbus = true,
        .ringbus_system = rb_account_is_system(account),
        .ringbus_protocol = RB_PROTOCOL_OF_LINKS,
        .extension = core->settings->offers_extension ? core->settings->extension : 0,
    };
    set_state(leaf, RB_LEAF_AWAITS_ACCOUNT);
    rb_leaf_log_in(leaf, &connect);
    rb_link_arm(&leaf->link, ANSWER_NS + remote->first_info_timeout_ns);
}

static void join_dialled(struct rb_leaf *leaf)
{
    struct rb_conn *conn = &leaf->link.conn;
    const struct rb_info *info = leaf->info;
    const struct rb_leaf_remote *remote = rb_leaf_remote_options(leaf);
    const struct rb_route_subjects in = { .deny = { remote->deny_imports,
                                                    remote->deny_import_count } };
    const struct rb_route_subjects out = { .deny = { remote->deny_exports,
                                                     remote->deny_export_count } };
    struct rb_account *account = rb_account_find(conn->core, rb_slice_text(remote->account));
    leaf->end.spoke = !remote->hub;
    leaf->end.isolated = remote->isolate || rb_leafs_options(leaf->leafs)->isolate;
    if (account == NULL) {
        rb_conn_want_end(conn, RB_CLOSE_MISSING_ACCOUNT, true);
    } else if (!rb_leaf_take_permissions(leaf, info) ||
               !rb_leaf_deny(leaf, &in, &out, account->name, info->remote_account)) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
    } else if (join(leaf, account, rb_leaf_domain_of(info), info->remote_account)) {
        rb_leaf_remote_discover(leaf, info);
        leaf->translates = rb_account_is_system(account);
        leaf->link.protocol = info->protocol;
        leaf->remote_is_system = info->acc_is_sys;
        rb_leaf_remote_bind(leaf, rb_leaf_binding(leaf, info));
        rb_leaf_remote_connected(leaf);
        start(leaf);
    }
}

/* Goes on after the first INFO, and after TLS if that was to follow. */
static void negotiate(struct rb_leaf *leaf, struct rb_slice *input)
{
    if (rb_link_negotiate(&leaf->link, leaf->info->compression, input)) {
        send_connect(leaf);
        if (!leaf->info->info_on_connect && rb_conn_open(&leaf->link.conn)) {
            join_dialled(leaf);
        }
    }
}

static void take_first_info(struct rb_leaf *leaf, struct rb_slice *input)
{
    struct rb_link *link = &leaf->link;
    const struct rb_info *info = leaf->info;
    if (info->client_id == 0 || (info->leafnode_urls.count == 0 && !info->info_on_connect)) {
        (void)snprintf(link->why, sizeof(link->why), "attempted to connect to wrong port");
        rb_conn_want_end(&link->conn, RB_CLOSE_WRONG_PORT, true);
        return;
    }
    if (!identify(leaf, info->server_id, info->server_name, info->cluster)) {
        return;
    }
    link->conn.client.headers = info->headers && link->conn.core->options.headers;
    leaf->end.traces = link->conn.client.headers && info->proto >= RB_LEAF_PROTO;
    bool wants_tls = info->tls_required || rb_leaf_remote_options(leaf)->tls ||
                     rb_leaf_remote_url(leaf, false)->tls;
    if (wants_tls && link->conn.client.type == RB_TYPE_LEAFNODE &&
        !rb_codec_is_tls(link->conn.client.codec)) {
        set_state(leaf, RB_LEAF_SECURES);
        rb_link_start_tls(link);
    } else {
        set_state(leaf, RB_LEAF_AWAITS_S2);
        negotiate(leaf, input);
    }
}

static void read_dialled_info(struct rb_leaf *leaf, struct rb_slice *input)
{
    const struct rb_info *info = leaf->info;
    if (leaf->state == RB_LEAF_AWAITS_INFO) {
        take_first_info(leaf, input);
    } else if (leaf->state == RB_LEAF_AWAITS_S2) {
        negotiate(leaf, input);
    } else if (leaf->state == RB_LEAF_AWAITS_ACCOUNT && info->connect_info) {
        join_dialled(leaf);
    } else {
        rb_leaf_remote_discover(leaf, info);
        if (leaf->state == RB_LEAF_UP) {
            rb_leaf_remote_bind(leaf, rb_leaf_binding(leaf, info));
        }
        drop_doc(leaf);
    }
}

/* Copies a document to the arena of its texts. NULL: there is none, or no memory. */
static const void *keep_with_doc(const struct rb_leaf *leaf, const void *read, size_t bytes)
{
    return leaf->doc == NULL ? NULL : rb_arena_copy(leaf->doc, rb_slice_of(read, bytes));
}

void rb_leaf_read_info(struct rb_leaf *leaf, struct rb_slice json, struct rb_slice *input)
{
    struct rb_link *link = &leaf->link;
    drop_doc(leaf);
    struct rb_info info;
    leaf->doc = rb_info_parse(json, &info);
    leaf->info = keep_with_doc(leaf, &info, sizeof(info));
    if (leaf->info == NULL) {
        rb_leaf_refuse(leaf, RB_CLOSE_PROTOCOL, "invalid INFO from a leaf node");
    } else if (link->port->kind == NULL) {
        read_dialled_info(leaf, input);
    } else if (leaf->state == RB_LEAF_UP) {
        (void)check_cluster_name(leaf, leaf->info->cluster);
        drop_doc(leaf);
    } else if (leaf->negotiated || leaf->configured == RB_COMPRESSION_OFF) {
        /* One INFO may come first, to agree on a compression. */
        rb_conn_refuse_connect(&link->conn, RB_REFUSAL_CREDENTIALS,
                               "an INFO came before the login");
    } else {
        leaf->negotiated = true;
        (void)rb_link_negotiate(link, leaf->info->compression, input);
    }
}

void rb_leaf_open(struct rb_link *link)
{
    struct rb_leaf *leaf = rb_leaf_of(&link->conn);
    if (leaf->state == RB_LEAF_SECURES) {
        set_state(leaf, RB_LEAF_AWAITS_S2);
        negotiate(leaf, &(struct rb_slice){ NULL, 0 });
    }
    if (leaf->state != RB_LEAF_AWAITS_INFO) {
        return; /* TLS has followed the INFO */
    }
    link->parser.leaf = link->parser.dedicated = true;
    link->parser.max_payload = 0;
    rb_leaf_init_subs(leaf);
    leaf->configured = rb_link_options(link).compression;
    if (link->port->kind == NULL) {
        link->parser.max_line = RB_CONNECT_BYTES_MAX; /* INFO has the permissions */
        rb_link_arm(link, rb_leaf_remote_options(leaf)->first_info_timeout_ns);
    } else {
        leaf->leafs = RB_CONTAINER(link->port, struct rb_leafs, port);
        leaf->info_changes = leaf->leafs->info_changes;
        set_state(leaf, RB_LEAF_AWAITS_CONNECT);
        rb_conn_make_nonce(&link->conn);
        rb_leaf_send_info(link);
    }
    leaf->reloads = leaf->leafs->reloads;
}

/* The side that accepts */

/* Returns "2.10.4" as a number that compares; 0: it is no version. */
static uint64_t version_number(struct rb_slice text)
{
    uint64_t number = 0;
    size_t at = text.len > 0 && text.ptr[0] == 'v';
    for (uint32_t i = 0; i < 3; i++, at++) {
        uint64_t part = 0;
        for (; at < text.len && text.ptr[at] >= '0' && text.ptr[at] <= '9' && part < 1000; at++) {
            part = part * 10 + (uint64_t)(text.ptr[at] - '0');
        }
        number = number * 10000 + part;
    }
    return number;
}

void rb_leaf_read_connect(struct rb_leaf *leaf, struct rb_slice json)
{
    struct rb_link *link = &leaf->link;
    drop_doc(leaf);
    struct rb_leaf_connect read;
    leaf->doc = leaf->state == RB_LEAF_AWAITS_CONNECT ? rb_leaf_connect_parse(json, &read) : NULL;
    leaf->connect = keep_with_doc(leaf, &read, sizeof(read));
    if (leaf->connect == NULL) {
        rb_leaf_refuse(leaf, RB_CLOSE_PROTOCOL, "invalid or unexpected CONNECT from a leaf node");
        return;
    }
    const struct rb_leaf_connect *connect = leaf->connect;
    if (connect->login.lang.len > 0) {
        rb_leaf_refuse(leaf, RB_CLOSE_WRONG_PORT, "attempted to connect to leaf node port");
    } else if (connect->gateway.len > 0) {
        rb_leaf_refuse(leaf, RB_CLOSE_WRONG_GATEWAY,
                       "Rejecting connection from gateway \"%.*s\" on the leafnode port",
                       RB_S_ARG(connect->gateway));
    } else {
        if (!leaf->negotiated) {
            link->compression =
                connect->compression.len > 0 ? RB_COMPRESSION_OFF : RB_COMPRESSION_NOT_SUPPORTED;
        }
        set_state(leaf, RB_LEAF_AWAITS_VERDICT);
        rb_leaf_authenticate(leaf);
    }
}

static void join_accepted(struct rb_leaf *leaf, struct rb_account *account)
{
    struct rb_conn *conn = &leaf->link.conn;
    const struct rb_leaf_connect *connect = leaf->connect;
    const struct rb_leaf_options *options = rb_leafs_options(leaf->leafs);
    const struct rb_route_subjects out = { .deny = connect->deny_pub };
    if (!identify(leaf, connect->server_id, connect->login.name, connect->cluster)) {
        return;
    }
    conn->client.headers = connect->login.headers && conn->core->options.headers;
    leaf->end.traces = conn->client.headers && connect->proto >= RB_LEAF_PROTO;
    leaf->end.spoke = connect->is_hub;
    leaf->end.isolated = connect->isolate || options->isolate;
    if (version_number(connect->login.version) <
        version_number(rb_slice_text(options->min_version))) {
        rb_leaf_refuse(leaf, RB_CLOSE_MIN_VERSION,
                       "connection rejected since minimum version required is \"%s\"",
                       options->min_version);
    } else if (leaf->leafs->relieved || leaf->leafs->stopping) {
        rb_conn_want_end(conn, RB_CLOSE_SHUTDOWN, false);
    } else if (!rb_leaf_deny(leaf, &(struct rb_route_subjects){ 0 }, &out, connect->remote_account,
                             account->name)) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
    } else if (join(leaf, account, connect->domain, connect->remote_account)) {
        leaf->translates = rb_account_is_system(account) &&
                           !(rb_protocol_has(connect->ringbus_protocol, RB_FEATURE_RINGBUS) &&
                             connect->ringbus_system);
        leaf->link.protocol = connect->ringbus_protocol;
        rb_leaf_tell_binding(leaf);
        answer_connect(leaf, account);
        start(leaf);
    }
}

void rb_leaf_take_verdict(struct rb_link *link, const struct rb_verdict *verdict)
{
    struct rb_conn *conn = &link->conn;
    struct rb_leaf *leaf = rb_leaf_of(conn);
    if (rb_login_goes_on(conn, verdict)) {
        return;
    }
    if (verdict->kind != RB_VERDICT_ACCEPT) {
        rb_conn_refuse_connect(conn, verdict->refusal, verdict->reason);
        return;
    }
    const char *fallback =
        verdict->identity == RB_IDENTITY_NONE ? rb_leafs_options(leaf->leafs)->account : NULL;
    struct rb_slice name = verdict->account.len > 0 ? verdict->account : rb_slice_text(fallback);
    struct rb_account *account =
        name.len == 0 ? rb_account_of_policy(conn->core, 0) : rb_account_find(conn->core, name);
    if (leaf->policy != rb_leafs_policy(leaf->leafs)) {
        rb_conn_refuse_connect(conn, RB_REFUSAL_CREDENTIALS, "configuration changed");
    } else if (account == NULL) {
        rb_conn_refuse_connect(conn, RB_REFUSAL_CREDENTIALS, "its account is missing");
    } else if (rb_conn_set_identity(conn, account, verdict)) {
        join_accepted(leaf, account);
    }
}
