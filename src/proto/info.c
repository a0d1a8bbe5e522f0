/* info.c - see info.h. The fields have the order of nats-server's. */
#include "proto/info.h"

#define DOC struct rb_route_subjects
static const struct rb_doc_field subjects_fields[] = {
    RB_DOC_FIELD("allow", STRINGS, RB_DOC_OMIT, allow),
    RB_DOC_FIELD("deny", STRINGS, RB_DOC_OMIT, deny),
};
static const struct rb_doc_type subjects_type =
    RB_DOC_TYPE("SubjectPermission", DOC, subjects_fields);
#undef DOC

#define DOC struct rb_info
static const struct rb_doc_field info_fields[] = {
    RB_DOC_FIELD("server_id", STRING, 0, server_id),
    RB_DOC_FIELD("server_name", STRING, 0, server_name),
    RB_DOC_FIELD("version", STRING, RB_DOC_SHORT, version),
    RB_DOC_FIELD("proto", U32, 0, proto),
    RB_DOC_FIELD("git_commit", STRING, RB_DOC_OMIT, git_commit),
    RB_DOC_FIELD("go", STRING, 0, runtime),
    RB_DOC_FIELD("host", STRING, 0, host),
    RB_DOC_FIELD("port", U32, 0, port),
    RB_DOC_FIELD("headers", BOOL, 0, headers),
    RB_DOC_FIELD("auth_required", BOOL, RB_DOC_OMIT, auth_required),
    RB_DOC_FIELD("tls_required", BOOL, RB_DOC_OMIT, tls_required),
    RB_DOC_FIELD("tls_verify", BOOL, RB_DOC_OMIT, tls_verify),
    RB_DOC_FIELD("tls_available", BOOL, RB_DOC_OMIT, tls_available),
    RB_DOC_FIELD("max_payload", U32, 0, max_payload),
    RB_DOC_FIELD("jetstream", BOOL, RB_DOC_OMIT, jetstream),
    RB_DOC_FIELD("ip", STRING, RB_DOC_OMIT, ip),
    RB_DOC_FIELD("client_id", U64, RB_DOC_OMIT, client_id),
    RB_DOC_FIELD("client_ip", STRING, RB_DOC_OMIT, client_ip),
    RB_DOC_FIELD("nonce", STRING, RB_DOC_OMIT, nonce),
    RB_DOC_FIELD("cluster", STRING, RB_DOC_OMIT, cluster),
    RB_DOC_FIELD("cluster_dynamic", BOOL, RB_DOC_OMIT, cluster_dynamic),
    RB_DOC_FIELD("domain", STRING, RB_DOC_OMIT | RB_DOC_SHORT, domain),
    RB_DOC_FIELD("connect_urls", STRINGS, RB_DOC_OMIT, connect_urls),
    RB_DOC_FIELD("ws_connect_urls", STRINGS, RB_DOC_OMIT, ws_connect_urls),
    RB_DOC_FIELD("ldm", BOOL, RB_DOC_OMIT, ldm),
    RB_DOC_FIELD("compression", STRING, RB_DOC_OMIT | RB_DOC_SHORT, compression),
    RB_DOC_FIELD("connect_info", BOOL, RB_DOC_OMIT, connect_info),
    RB_DOC_FIELD("remote_account", STRING, RB_DOC_OMIT | RB_DOC_SHORT, remote_account),
    RB_DOC_FIELD("acc_is_sys", BOOL, RB_DOC_OMIT, acc_is_sys),
    RB_DOC_FIELD("api_lvl", U32, RB_DOC_OMIT, api_lvl),
    RB_DOC_FIELD("import", INLINE, RB_DOC_OMIT, import, .type = &subjects_type),
    RB_DOC_FIELD("export", INLINE, RB_DOC_OMIT, export, .type = &subjects_type),
    RB_DOC_FIELD("lnoc", BOOL, RB_DOC_OMIT, leaf_origin),
    RB_DOC_FIELD("lnocu", BOOL, RB_DOC_OMIT, leaf_origin_unsub),
    RB_DOC_FIELD("ln", BOOL, RB_DOC_OMIT, leaf_no_cluster),
    RB_DOC_FIELD("info_on_connect", BOOL, RB_DOC_OMIT, info_on_connect),
    RB_DOC_FIELD("route_pool_size", I64, RB_DOC_OMIT, pool_size),
    RB_DOC_FIELD("route_pool_idx", U32, RB_DOC_OMIT, pool_index),
    RB_DOC_FIELD("route_account", STRING, RB_DOC_OMIT, route_account),
    RB_DOC_FIELD("route_acc_add_reqid", STRING, RB_DOC_OMIT, route_account_request),
    RB_DOC_FIELD("gossip_mode", U32, RB_DOC_OMIT, gossip_mode),
    RB_DOC_FIELD("gateway", STRING, RB_DOC_OMIT, gateway),
    RB_DOC_FIELD("gateway_urls", STRINGS, RB_DOC_OMIT, gateway_urls),
    RB_DOC_FIELD("gateway_url", STRING, RB_DOC_OMIT, gateway_url),
    RB_DOC_FIELD("gateway_cmd", U32, RB_DOC_OMIT, gateway_cmd),
    RB_DOC_FIELD("gateway_cmd_payload", STRING, RB_DOC_OMIT, gateway_cmd_payload),
    RB_DOC_FIELD("gateway_nrp", BOOL, RB_DOC_OMIT, gateway_nrp),
    RB_DOC_FIELD("gateway_iom", BOOL, RB_DOC_OMIT, gateway_iom),
    RB_DOC_FIELD("leafnode_urls", STRINGS, RB_DOC_OMIT, leafnode_urls),
    RB_DOC_FIELD("xkey", STRING, RB_DOC_OMIT, xkey),
    RB_DOC_FIELD("ringbus", STRING, RB_DOC_OMIT | RB_DOC_SHORT, ringbus_version),
    RB_DOC_FIELD("ringbus_protocol", U32, RB_DOC_OMIT, protocol),
    RB_DOC_FIELD("ringbus_lanes", U32, RB_DOC_OMIT, lanes),
    RB_DOC_FIELD("ringbus_homes", U32, RB_DOC_OMIT, homes),
    RB_DOC_FIELD("ringbus_roster", STRINGS, RB_DOC_OMIT, roster),
    RB_DOC_FIELD("ringbus_extension", U32, RB_DOC_OMIT, extension),
    RB_DOC_FIELD("ringbus_edge", BOOL, RB_DOC_OMIT, is_edge),
    RB_DOC_FIELD("ringbus_js_account", STRING, RB_DOC_OMIT, js_account),
    RB_DOC_FIELD("ringbus_renews", BOOL, RB_DOC_OMIT, renews),
};
static const struct rb_doc_type info_type = RB_DOC_TYPE("Info", DOC, info_fields);
#undef DOC

size_t rb_info_format(uint8_t *out, size_t cap, const struct rb_info *info)
{
    struct rb_out line = rb_out_over(out, cap);
    rb_out_puts(&line, "INFO ");
    rb_doc_write(&line, &info_type, info);
    rb_out_puts(&line, " \r\n");
    return line.failed ? 0 : line.len;
}

struct rb_arena *rb_info_parse(struct rb_slice json, struct rb_info *ret_info)
{
    *ret_info = (struct rb_info){ 0 };
    struct rb_arena *const arena = rb_doc_parse(&info_type, json, ret_info);
    if (arena != NULL && (ret_info->port > UINT16_MAX || ret_info->gossip_mode > UINT8_MAX ||
                          ret_info->gateway_cmd > UINT8_MAX)) {
        rb_arena_destroy(arena);
        return NULL;
    }
    return arena;
}
