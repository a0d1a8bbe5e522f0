/* connect.c - see connect.h. The fields have the order of nats-server's. */
#include "proto/connect.h"

static struct rb_arena *parse_connect(const struct rb_doc_type *type, struct rb_slice json,
                                      void *doc)
{
    return json.len > RB_CONNECT_BYTES_MAX ? NULL : rb_doc_parse(type, json, doc);
}

static size_t format(uint8_t *out, size_t cap, const struct rb_doc_type *type, const void *doc)
{
    struct rb_out line = rb_out_over(out, cap);
    rb_out_puts(&line, "CONNECT ");
    rb_doc_write(&line, type, doc);
    rb_out_puts(&line, "\r\n");
    return line.failed ? 0 : line.len;
}

/* Clients */

/* With the members of which only the type is checked. */
struct client_connect {
    struct rb_connect kept;
    struct rb_slice account, remote_account;
    bool new_account;
    uint8_t permissions;
};

static const struct rb_doc_type any_type = { "SubjectPermission" };

#define DOC struct client_connect
static const struct rb_doc_field client_fields[] = {
    RB_DOC_FIELD("verbose", BOOL, 0, kept.verbose),
    RB_DOC_FIELD("pedantic", BOOL, 0, kept.pedantic),
    RB_DOC_FIELD("echo", BOOL, 0, kept.echo),
    RB_DOC_FIELD("headers", BOOL, 0, kept.headers),
    RB_DOC_FIELD("no_responders", BOOL, 0, kept.no_responders),
    RB_DOC_FIELD("tls_required", BOOL, 0, kept.tls_required),
    RB_DOC_FIELD("protocol", I64, 0, kept.protocol),
    RB_DOC_FIELD("name", STRING, RB_DOC_SHORT, kept.name),
    RB_DOC_FIELD("lang", STRING, RB_DOC_SHORT, kept.lang),
    RB_DOC_FIELD("version", STRING, RB_DOC_SHORT, kept.version),
    RB_DOC_FIELD("auth_token", STRING, 0, kept.auth_token),
    RB_DOC_FIELD("user", STRING, 0, kept.user),
    RB_DOC_FIELD("pass", STRING, 0, kept.pass),
    RB_DOC_FIELD("nkey", STRING, 0, kept.nkey),
    RB_DOC_FIELD("sig", STRING, 0, kept.sig),
    RB_DOC_FIELD("jwt", STRING, 0, kept.jwt),
    RB_DOC_FIELD("proxy_sig", STRING, 0, kept.proxy_sig),
    RB_DOC_FIELD("account", STRING, 0, account),
    RB_DOC_FIELD("new_account", BOOL, 0, new_account),
    RB_DOC_FIELD("remote_account", STRING, 0, remote_account),
    RB_DOC_FIELD("import", INLINE, 0, permissions, .type = &any_type),
    RB_DOC_FIELD("export", INLINE, 0, permissions, .type = &any_type),
};
static const struct rb_doc_type client_type = RB_DOC_TYPE("ClientOpts", DOC, client_fields);
#undef DOC

void rb_connect_defaults(struct rb_connect *connect)
{
    *connect = (struct rb_connect){ .verbose = true, .pedantic = true, .echo = true };
}

struct rb_arena *rb_connect_parse(struct rb_slice json, struct rb_connect *connect)
{
    struct client_connect read = { .kept = *connect };
    struct rb_arena *const arena = parse_connect(&client_type, json, &read);
    if (arena != NULL) {
        *connect = read.kept;
        connect->has_account |= read.account.len != 0 || read.new_account;
    }
    return arena;
}

/* Routes and gateways */

#define DOC struct rb_lane_hello
static const struct rb_doc_field hello_fields[] = {
    RB_DOC_FIELD("version", U32, 0, version),
    RB_DOC_FIELD("home", U32, 0, home),
    RB_DOC_FIELD("lane", U32, 0, lane),
    RB_DOC_FIELD("serial", U64, 0, serial),
};
static const struct rb_doc_type hello_type = RB_DOC_TYPE("LaneHello", DOC, hello_fields);
#undef DOC

#define DOC struct rb_route_connect
static const struct rb_doc_field route_fields[] = {
    RB_DOC_FIELD("echo", BOOL, 0, echo),
    RB_DOC_FIELD("verbose", BOOL, 0, verbose),
    RB_DOC_FIELD("pedantic", BOOL, 0, pedantic),
    RB_DOC_FIELD("user", STRING, RB_DOC_OMIT, user),
    RB_DOC_FIELD("pass", STRING, RB_DOC_OMIT, pass),
    RB_DOC_FIELD("tls_required", BOOL, 0, tls_required),
    RB_DOC_FIELD("headers", BOOL, 0, headers),
    RB_DOC_FIELD("name", STRING, 0, name),
    RB_DOC_FIELD("cluster", STRING, 0, cluster),
    RB_DOC_FIELD("cluster_dynamic", BOOL, RB_DOC_OMIT, cluster_dynamic),
    RB_DOC_FIELD("lnoc", BOOL, RB_DOC_OMIT, leaf_origin),
    RB_DOC_FIELD("lnocu", BOOL, RB_DOC_OMIT, leaf_origin_unsub),
    RB_DOC_FIELD("ln", BOOL, RB_DOC_OMIT, leaf_no_cluster),
    RB_DOC_FIELD("gateway", STRING, RB_DOC_OMIT, gateway),
    RB_DOC_FIELD("lang", STRING, RB_DOC_NO_WRITE, lang),
    RB_DOC_FIELD("version", STRING, RB_DOC_NO_WRITE, version),
    RB_DOC_FIELD("ringbus_lane", INLINE, RB_DOC_OMIT, hello, .type = &hello_type),
};
static const struct rb_doc_type route_type = RB_DOC_TYPE("connectInfo", DOC, route_fields);
#undef DOC

size_t rb_route_connect_format(uint8_t *out, size_t cap, const struct rb_route_connect *connect)
{
    return format(out, cap, &route_type, connect);
}

struct rb_arena *rb_route_connect_parse(struct rb_slice json, struct rb_route_connect *ret_connect)
{
    struct rb_lane_hello *const hello = &ret_connect->hello;
    *ret_connect = (struct rb_route_connect){ .hello = { 0, UINT32_MAX, UINT32_MAX, UINT64_MAX } };
    struct rb_arena *const arena = parse_connect(&route_type, json, ret_connect);
    const int given = (hello->version != 0) + (hello->home != UINT32_MAX) +
                      (hello->lane != UINT32_MAX) + (hello->serial != UINT64_MAX);
    if (given == 0) {
        *hello = (struct rb_lane_hello){ 0 };
    } else if (given < 4) {
        rb_arena_destroy(arena);
        return NULL;
    }
    return arena;
}

/* Leaf nodes */

#define DOC struct rb_leaf_connect
static const struct rb_doc_field leaf_fields[] = {
    RB_DOC_FIELD("version", STRING, RB_DOC_SHORT, login.version),
    RB_DOC_FIELD("lang", STRING, RB_DOC_SHORT | RB_DOC_NO_WRITE, login.lang),
    RB_DOC_FIELD("nkey", STRING, RB_DOC_OMIT, login.nkey),
    RB_DOC_FIELD("jwt", STRING, RB_DOC_OMIT, login.jwt),
    RB_DOC_FIELD("sig", STRING, RB_DOC_OMIT, login.sig),
    RB_DOC_FIELD("proxy_sig", STRING, RB_DOC_NO_WRITE, login.proxy_sig),
    RB_DOC_FIELD("user", STRING, RB_DOC_OMIT, login.user),
    RB_DOC_FIELD("pass", STRING, RB_DOC_OMIT, login.pass),
    RB_DOC_FIELD("auth_token", STRING, RB_DOC_OMIT, login.auth_token),
    RB_DOC_FIELD("server_id", STRING, RB_DOC_OMIT, server_id),
    RB_DOC_FIELD("domain", STRING, RB_DOC_OMIT | RB_DOC_SHORT, domain),
    RB_DOC_FIELD("name", STRING, RB_DOC_OMIT | RB_DOC_SHORT, login.name),
    RB_DOC_FIELD("is_hub", BOOL, RB_DOC_OMIT, is_hub),
    RB_DOC_FIELD("cluster", STRING, RB_DOC_OMIT, cluster),
    RB_DOC_FIELD("headers", BOOL, RB_DOC_OMIT, login.headers),
    RB_DOC_FIELD("jetstream", BOOL, RB_DOC_OMIT, jetstream),
    RB_DOC_FIELD("deny_pub", STRINGS, RB_DOC_OMIT, deny_pub),
    RB_DOC_FIELD("isolate", BOOL, RB_DOC_OMIT, isolate),
    RB_DOC_FIELD("compress_mode", STRING, RB_DOC_OMIT | RB_DOC_SHORT, compression),
    RB_DOC_FIELD("gateway", STRING, RB_DOC_SHORT | RB_DOC_NO_WRITE, gateway),
    RB_DOC_FIELD("remote_account", STRING, RB_DOC_OMIT | RB_DOC_SHORT, remote_account),
    RB_DOC_FIELD("protocol", I64, 0, proto),
    RB_DOC_FIELD("ringbus", BOOL, RB_DOC_OMIT, ringbus),
    RB_DOC_FIELD("ringbus_system", BOOL, RB_DOC_OMIT, ringbus_system),
    RB_DOC_FIELD("ringbus_protocol", U32, RB_DOC_OMIT, ringbus_protocol),
    RB_DOC_FIELD("ringbus_extension", U32, RB_DOC_OMIT, extension),
};
static const struct rb_doc_type leaf_type = RB_DOC_TYPE("leafConnectInfo", DOC, leaf_fields);
#undef DOC

size_t rb_leaf_connect_format(uint8_t *out, size_t cap, const struct rb_leaf_connect *connect)
{
    return format(out, cap, &leaf_type, connect);
}

struct rb_arena *rb_leaf_connect_parse(struct rb_slice json, struct rb_leaf_connect *ret_connect)
{
    *ret_connect = (struct rb_leaf_connect){ 0 };
    return parse_connect(&leaf_type, json, ret_connect);
}
