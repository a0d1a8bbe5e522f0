#include "server/shard/closed.h"

#include <string.h>

#include "core/conn/codec.h"
#include "core/conn/conn.h"
#include "core/conn/throttle.h"
#include "jwt/user.h"
#include "ringbus/budget.h"

#define SUBS_KEPT_MAX 1024 /* of one connection */
#define CLOSED_PARTS 32u   /* of the budget: clients that have left must not keep others out */

void rb_conn_describe(const struct rb_conn *conn, struct rb_report_conn *out)
{
    const struct rb_core *core = conn->core;
    const struct rb_conn_about *about = conn->client.about;
    uint64_t wall_ns = core->env->wall_ns(core->env->ctx);
    uint64_t idle_ns = core->now_ns - conn->client.active_ns;
    *out = (struct rb_report_conn){
        .cid = conn->client.cid,
        .type = conn->client.type,
        .peer = conn->client.peer,
        .start_wall_ns = conn->client.start_wall_ns,
        .last_wall_ns = wall_ns > idle_ns ? wall_ns - idle_ns : wall_ns,
        .rtt_ns = conn->client.rtt_ns,
        .pending_bytes = rb_conn_pending(conn),
        .stalls = conn->stall.count,
        .throttle = rb_throttle_report_of(conn),
        .in_msgs = conn->client.in_msgs,
        .in_bytes = conn->client.in_bytes,
        .out_msgs = conn->out_msgs,
        .out_bytes = conn->out_bytes,
        .sub_count = conn->subs.count,
        .account = conn->account->id,
        .account_name = conn->account->name,
        .user = conn->client.identity_kind == RB_IDENTITY_TOKEN ? RB_S("[REDACTED]")
                                                                : conn->client.identity,
        .tls_version = rb_codec_tls_version(conn->client.codec),
        .tls_cipher = rb_codec_tls_cipher(conn->client.codec),
        .tls_first = rb_codec_tls_first(conn->client.codec),
        .proxy_key = conn->client.proxy_key,
    };
    if (out->last_wall_ns < out->start_wall_ns) {
        out->last_wall_ns = out->start_wall_ns;
    }
    if (about != NULL) {
        out->name = about->name;
        out->lang = about->lang;
        out->version = about->version;
        out->mqtt_id = about->mqtt_id;
    }
    if (conn->client.claims != NULL) {
        out->name_tag = rb_account_label(conn->account);
        out->issuer_key = conn->client.claims->jwt.issuer;
        out->tags_json = conn->client.claims->tags_json;
        out->jwt = rb_jwt_user_shown(conn->client.claims);
    }
}

void rb_closed_init(struct rb_closed *closed, struct rb_budget *budget, uint32_t cap,
                    uint32_t parts)
{
    *closed = (struct rb_closed){ .budget = budget, .cap = cap / parts, .parts = parts };
}

static void drop_oldest(struct rb_closed *closed)
{
    struct rb_closed_conn *const entry =
        (struct rb_closed_conn *)(uintptr_t)rb_closed_at(closed, 0);
    closed->count--;
    closed->bytes -= entry->bytes;
    rb_free(closed->budget, entry, entry->bytes);
}

void rb_closed_deinit(struct rb_closed *closed)
{
    while (closed->count > 0) {
        drop_oldest(closed);
    }
    rb_free(closed->budget, closed->ring, closed->cap * sizeof(struct rb_closed_conn *));
    closed->ring = NULL;
}

const struct rb_closed_conn *rb_closed_at(const struct rb_closed *closed, uint32_t i)
{
    const uint64_t oldest = (uint64_t)closed->next + closed->cap - closed->count;
    return closed->ring[(oldest + i) % closed->cap];
}

static size_t text_bytes(const struct rb_report_conn *conn)
{
    const struct rb_slice *const texts[] = RB_REPORT_CONN_TEXTS(conn);
    size_t bytes = 0;
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        bytes += texts[i]->len;
    }
    return bytes;
}

static struct rb_slice move(struct rb_writer *out, struct rb_slice text)
{
    struct rb_slice copy = rb_slice_of(out->at, text.len);
    rb_write_slice(out, text);
    return copy;
}

static size_t subs_bytes(const struct rb_conn *conn, uint32_t *ret_count)
{
    size_t bytes = 0;
    uint32_t at = 0, count = 0;
    for (const struct rb_sub *sub;
         count < SUBS_KEPT_MAX && (sub = rb_map_next(&conn->subs, &at)) != NULL; count++) {
        bytes += sizeof(struct rb_report_sub) + sub->sid_len + rb_sublist_subject(&sub->ref).len +
                 rb_sublist_queue(&sub->ref).len;
    }
    *ret_count = count;
    return bytes;
}

static void copy_subs(const struct rb_conn *conn, struct rb_report_sub *subs, uint32_t count,
                      struct rb_writer *out)
{
    uint32_t at = 0;
    for (uint32_t i = 0; i < count; i++) {
        const struct rb_sub *sub = rb_map_next(&conn->subs, &at);
        subs[i] = (struct rb_report_sub){ .subject = move(out, rb_sublist_subject(&sub->ref)),
                                          .queue = move(out, rb_sublist_queue(&sub->ref)),
                                          .sid = move(out, rb_slice_of(sub->sid, sub->sid_len)),
                                          .cid = conn->client.cid,
                                          .msgs = sub->delivered,
                                          .max = (sub->flags & RB_SUB_LEAF) != 0 ? 0 : sub->max,
                                          .account = conn->account->id };
    }
}

static bool need_ring(struct rb_closed *closed)
{
    if (closed->ring == NULL && closed->cap > 0) {
        closed->ring = rb_alloc(closed->budget, closed->cap * sizeof(struct rb_closed_conn *));
    }
    return closed->ring != NULL;
}

void rb_closed_add(struct rb_closed *closed, const struct rb_conn *conn)
{
    struct rb_report_conn shown;
    uint32_t sub_count;
    rb_conn_describe(conn, &shown);
    shown.jwt.len = 0; /* it would be most of the entry */
    size_t bytes =
        sizeof(struct rb_closed_conn) + text_bytes(&shown) + subs_bytes(conn, &sub_count);
    struct rb_closed_conn *entry = need_ring(closed) ? rb_alloc(closed->budget, bytes) : NULL;
    if (entry == NULL) {
        return;
    }
    struct rb_report_sub *subs = (struct rb_report_sub *)(entry + 1);
    size_t head = sizeof(*entry) + sub_count * sizeof(*subs);
    struct rb_writer out = rb_writer_over((uint8_t *)entry + head, bytes - head);
    entry->bytes = bytes;
    entry->conn = shown;
    entry->conn.reason = rb_close_reason_text(conn->client.end_reason);
    entry->conn.stop_wall_ns = conn->core->env->wall_ns(conn->core->env->ctx);
    entry->conn.pending_bytes = 0;
    struct rb_slice *texts[] = RB_REPORT_CONN_TEXTS(&entry->conn);
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        *texts[i] = move(&out, *texts[i]);
    }
    entry->conn.sub_count = sub_count;
    entry->conn.subs = subs;
    copy_subs(conn, subs, sub_count, &out);
    const uint64_t bytes_max = rb_budget_total(closed->budget) / CLOSED_PARTS / closed->parts;
    closed->bytes += bytes;
    while (closed->count == closed->cap || (closed->count > 0 && closed->bytes > bytes_max)) {
        drop_oldest(closed);
    }
    closed->count++;
    closed->total++;
    closed->ring[closed->next] = entry;
    closed->next = (closed->next + 1) % closed->cap;
}
