/* client_info.c - the client info document about a connection, for other accounts and the system
 * account. */
#include "core/conn/conn.h"
#include "jwt/user.h"
#include "proto/json.h"

#define TAIL_BYTES 64 /* of the members behind the claims */

/* They are left out if they do not fit: the account must reach the exporter in any case. */
static void write_claims(struct rb_writer *w, const struct rb_jwt_user *user, size_t cap)
{
    struct rb_writer with = *w;
    rb_json_optional(&with, RB_S(",\"jwt\":"), rb_jwt_user_shown(user));
    rb_json_text(&with, RB_S(",\"issuer_key\":"), user->jwt.issuer);
    rb_json_optional(&with, RB_S(",\"name_tag\":"), user->jwt.name);
    rb_json_list(&with, RB_S(",\"tags\":["), user->jwt.tags.items, user->jwt.tags.count);
    if (with.ok && rb_writer_len(&with) + TAIL_BYTES <= cap) {
        *w = with;
    }
}

size_t rb_conn_client_info(const struct rb_conn *conn, bool detailed, uint8_t *out, size_t cap)
{
    struct rb_writer w = rb_writer_over(out, cap);
    const struct rb_core *core = conn->core;
    const struct rb_conn_about *about = conn->about;
    char ip[RB_ADDR_TEXT_MAX];
    rb_write_u8(&w, '{');
    if (detailed) {
        rb_json_time(&w, RB_S("\"start\":"), conn->start_wall_ns);
        if (conn->peer.family != 0) {
            rb_json_text(&w, RB_S(",\"host\":"), rb_slice_text(rb_addr_format_ip(&conn->peer, ip)));
        }
        rb_json_number(&w, RB_S(",\"id\":"), conn->cid);
        rb_write_u8(&w, ',');
    }
    rb_json_text(&w, RB_S("\"acc\":"), conn->account->name);
    if (detailed) {
        rb_json_optional(&w, RB_S(",\"user\":"),
                         conn->identity_kind == RB_IDENTITY_TOKEN ? RB_S("[REDACTED]")
                                                                  : conn->identity);
        if (about != NULL) {
            rb_json_optional(&w, RB_S(",\"name\":"), about->name);
            rb_json_optional(&w, RB_S(",\"lang\":"), about->lang);
            rb_json_optional(&w, RB_S(",\"ver\":"), about->version);
        }
    }
    if (conn->rtt_ns != 0) {
        rb_json_number(&w, RB_S(",\"rtt\":"), conn->rtt_ns);
    }
    if (detailed) {
        rb_json_text(&w, RB_S(",\"server\":"), core->options.info.server_name);
        rb_json_optional(&w, RB_S(",\"cluster\":"), core->options.info.cluster);
        if (conn->claims != NULL) {
            write_claims(&w, conn->claims, cap);
        }
        bool leaf = (conn->type & RB_TYPE_LEAF) != 0;
        rb_json_text(&w, RB_S(",\"kind\":"), leaf ? RB_S("Leafnode") : RB_S("Client"));
        rb_json_optional(&w, RB_S(",\"client_type\":"),
                         leaf ? RB_S("") : rb_slice_text(rb_client_type_name(conn->type)));
    }
    rb_write_u8(&w, '}');
    return w.ok ? rb_writer_len(&w) : 0;
}
