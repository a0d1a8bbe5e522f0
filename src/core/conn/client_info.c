/* client_info.c - the client info document about a connection, for other accounts and the system
 * account. */
#include "core/conn/conn.h"
#include "jwt/user.h"
#include "json/write.h"

#define TAIL_BYTES 64 /* of the members behind the claims */

/* They are left out if they do not fit: the account must reach the exporter in any case. */
static void write_claims(struct rb_out *w, const struct rb_jwt_user *user, size_t cap)
{
    struct rb_out with = *w;
    rb_json_opt_string(&with, "jwt", rb_jwt_user_shown(user));
    rb_json_set_string(&with, "issuer_key", user->jwt.issuer);
    rb_json_opt_string(&with, "name_tag", user->jwt.name);
    rb_json_opt_strings(&with, "tags", user->jwt.tags.items, user->jwt.tags.count);
    if (!with.failed && with.len + TAIL_BYTES <= cap) {
        *w = with;
    }
}

struct rb_slice rb_conn_user_name(const struct rb_conn *conn)
{
    const uint8_t kind = conn->client.identity_kind;
    return kind == RB_IDENTITY_NONE || kind == RB_IDENTITY_TOKEN ? RB_S("") : conn->client.identity;
}

size_t rb_conn_client_info(const struct rb_conn *conn, bool detailed, uint8_t *out, size_t cap)
{
    struct rb_out w = rb_out_over(out, cap);
    const struct rb_core *core = conn->core;
    const struct rb_conn_about *about = conn->client.about;
    char ip[RB_ADDR_TEXT_MAX];
    rb_json_object(&w);
    if (detailed) {
        rb_json_set_time(&w, "start", conn->client.start_wall_ns);
        if (conn->client.peer.family != 0) {
            rb_json_set_text(&w, "host", rb_addr_format_ip(&conn->client.peer, ip));
        }
        rb_json_set_uint(&w, "id", conn->client.cid);
    }
    rb_json_set_string(&w, "acc", conn->account->name);
    if (detailed) {
        rb_json_opt_string(&w, "user",
                           conn->client.identity_kind == RB_IDENTITY_TOKEN ? RB_S("[REDACTED]")
                                                                           : conn->client.identity);
        if (about != NULL) {
            rb_json_opt_string(&w, "name", about->name);
            rb_json_opt_string(&w, "lang", about->lang);
            rb_json_opt_string(&w, "ver", about->version);
        }
    }
    rb_json_opt_uint(&w, "rtt", conn->client.rtt_ns);
    if (detailed) {
        rb_json_set_string(&w, "server", core->options.info.server_name);
        rb_json_opt_string(&w, "cluster", core->options.info.cluster);
        if (conn->client.claims != NULL) {
            write_claims(&w, conn->client.claims, cap);
        }
        bool leaf = (conn->client.type & RB_TYPE_LEAF) != 0;
        rb_json_set_string(&w, "kind", leaf ? RB_S("Leafnode") : RB_S("Client"));
        rb_json_opt_string(&w, "client_type",
                           leaf ? RB_S("") : rb_slice_text(rb_client_type_name(conn->client.type)));
    }
    rb_json_object_end(&w);
    return w.failed ? 0 : w.len;
}
