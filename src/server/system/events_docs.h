/* events_docs.h - the documents of the system account's events, in nats-server's order of
 * fields. */
#pragma once

#include <stdint.h>

#include "core/conn/conn.h"
#include "server/monitor/monitor.h"
#include "server/shard/shard.h"
#include "server/system/filter.h"
#include "json/write.h"

/** Tags and metadata of the configuration are in every one. */
#define RB_EVENT_BYTES_MAX (1024 * 1024)

/** The origin of an event: the node, and the settings in force. Borrowed during a call. */
struct rb_event_origin {
    struct rb_node_shared *shared;
    const struct rb_core_settings *settings;
};

/** The name of this server's cluster; empty: it has none. */
struct rb_cluster_name rb_event_cluster(const struct rb_event_origin *origin);
/** True if a request is meant for this server, too. */
bool rb_event_meant(const struct rb_event_origin *origin, const struct rb_filter *filter);
/** Writes the description of this server, as a value; takes the node's next event number. */
void rb_event_server(struct rb_out *json, const struct rb_event_origin *origin, uint64_t wall_ns);
/** {"name":...,"host":...,"id":...} as a whole document. */
void rb_event_id(struct rb_out *out, const struct rb_event_origin *origin);

/** A client is in "$G" before its login, a leaf node in no account. */
static inline bool rb_event_is_unbound(const struct rb_conn *conn)
{
    return (conn->client.type & RB_TYPE_LEAF) != 0 && !conn->client.up;
}
/** CONNECT advisory of a connection. */
void rb_event_connect(struct rb_out *out, const struct rb_event_origin *origin,
                      const struct rb_conn *conn);
/** LEAFNODE.CONNECT: the server and the connection's account. */
void rb_event_leaf_connect(struct rb_out *out, const struct rb_event_origin *origin,
                           const struct rb_conn *conn);
/** DISCONNECT advisory, also that of a login refused in `account`. `reason`: nats-server's words. */
void rb_event_disconnect(struct rb_out *out, const struct rb_event_origin *origin,
                         const struct rb_conn *conn, const struct rb_account *account,
                         const char *reason);
void rb_event_advisory(struct rb_out *out, const struct rb_event_origin *origin, struct rb_env *env,
                       const struct rb_node_advisory *advisory);
/** Connections and traffic of an account on this node. */
void rb_event_account(struct rb_out *out, const struct rb_event_origin *origin, struct rb_env *env,
                      const struct rb_account *part);
/** Counters of the node. `foreign_count`: known servers outside its cluster. */
void rb_event_statsz(struct rb_out *out, const struct rb_event_origin *origin, struct rb_core *core,
                     const struct rb_process_usage *usage, uint32_t foreign_count);
/**
 * {"server":...,"error":{...}}; with `null_data` a "data":null in between, as nats-server has it
 * for typed results.
 */
void rb_event_error(struct rb_out *out, const struct rb_event_origin *origin, uint64_t wall_ns,
                    int code, const char *description, bool null_data);
/** Answers $SYS.REQ.USER.INFO. `conn` NULL: a client that is not known here. */
void rb_event_user(struct rb_out *out, const struct rb_event_origin *origin, struct rb_env *env,
                   const struct rb_conn *conn);

#define RB_TRACE_BYTES_MAX (16 * 1024 * 1024)
/** A message trace: {"server":...,"request":...,"events":[...]}. */
void rb_event_trace(struct rb_out *out, const struct rb_event_origin *origin, uint64_t wall_ns,
                    const struct rb_trace_document *trace);
