/* report.h - a shard's gateway connections, for monitoring. members/gateway_table.h has what any
 * thread may read. */
#pragma once

#include "core/conn/conn.h"

struct rb_gateways;

/** A connection that has finished its handshake. Valid during this turn. */
struct rb_gateway_report {
    const struct rb_conn *conn;
    struct rb_slice name;                   /* of the other cluster */
    struct rb_slice server_id, server_name; /* of the other side */
    bool outbound;
    bool configured; /* outbound, and `gateways` lists the cluster */
    /** Of an outbound connection: its interest stands as this peer in account->gateway_interest. */
    uint32_t number;
    uint64_t sub_count; /* of an outbound connection, in all accounts */
};

/** Fills in the connection with the lowest cid above `after`. False: there is none. */
bool rb_gateways_report(const struct rb_gateways *gateways, uint64_t after,
                        struct rb_gateway_report *ret_report);

/** Every account is in interest-only mode. */
struct rb_gateway_interest {
    uint32_t sub_count, queue_count; /* the first includes the second; 0 if inbound */
};
/** False: the connection has carried no interest of that account, which is this shard's. */
bool rb_gateway_report_interest(const struct rb_gateway_report *report,
                                const struct rb_account *account,
                                struct rb_gateway_interest *ret_interest);
