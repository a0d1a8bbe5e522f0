/* stack.h - lwIP as the driver uses it: one world for each shard, on its thread. */
#pragma once

#include <string.h>

#include "lwip/tcp.h"
#include "ringbus/env.h"
#include "transport/dpdk/inside.h"

#define DPDK_MS_NS UINT64_C(1000000)

/* The address as lwIP has it. */
static inline ip_addr_t dpdk_ip(uint8_t family, const uint8_t *bytes)
{
    ip_addr_t ip = { .type = family == 4 ? IPADDR_TYPE_V4 : IPADDR_TYPE_V6 };
    memcpy(&ip.u_addr, bytes, dpdk_ip_bytes(family));
    return ip;
}

/* Borrows `remote_ip`. */
static inline struct dpdk_ends dpdk_ends_from(const ip_addr_t *remote_ip, uint16_t remote_port,
                                              uint16_t local_port)
{
    return (struct dpdk_ends){ (const uint8_t *)&remote_ip->u_addr,
                               IP_IS_V6_VAL(*remote_ip) ? 6 : 4, remote_port, local_port };
}

static inline struct dpdk_ends dpdk_ends_of(const struct tcp_pcb *pcb)
{
    return dpdk_ends_from(&pcb->remote_ip, pcb->remote_port, pcb->local_port);
}

/* Errors: RB_ERR_MEMORY. */
enum rb_err rb_dpdk_stack_start(struct rb_dpdk_port *port, struct dpdk_queue *queue, uint32_t shard,
                                struct rb_budget *budget);
/* Resets every remaining connection, without callbacks. Listeners are closed, frames and pbufs
 * given back before. */
void rb_dpdk_stack_stop(void);

/* Reads the clock; rb_dpdk_stack_now repeats the last reading. */
uint64_t rb_dpdk_stack_clock(void);
uint64_t rb_dpdk_stack_now(void);
/* Takes received frames to lwIP, whose callbacks run meanwhile. */
void rb_dpdk_stack_receive(struct rte_mbuf **mbufs, uint32_t count);
/* Runs lwIP's timers; returns when to come again. */
uint64_t rb_dpdk_stack_tick(uint64_t now_ns);
/* True if frames that wait for their readers could not be copied, and the port runs short. */
bool rb_dpdk_stack_is_short(void);
/* Adds the stack's part to what the port has counted. */
void rb_dpdk_stack_count(struct rb_port_stats *stats);
struct rb_env *rb_dpdk_stack_env(void);
/* Unpredictable from outside. */
uint64_t rb_dpdk_secret_hash(struct dpdk_ends ends, uint64_t word);

/* Which of the lists of connections one with these ends is in. */
uint32_t rb_dpdk_bucket(struct dpdk_ends ends);
/* Before every call of lwIP that is about a connection of that bucket. */
void rb_dpdk_enter(uint32_t bucket);
/* In one of lwIP's lists; NULL: there is none. */
struct tcp_pcb *rb_dpdk_find(struct tcp_pcb *list, struct dpdk_ends ends);
/* Before a listener is closed: removes all references to it. */
void rb_dpdk_forget_listener(const struct tcp_pcb *listener);

/* interface.c. Errors: RB_ERR_MEMORY. */
enum rb_err rb_dpdk_interface_start(struct rb_dpdk_port *port, struct dpdk_queue *queue,
                                    uint32_t shard);
void rb_dpdk_interface_stop(void);
void rb_dpdk_interface_tick(uint64_t now_ns);
/* Until a call with NULL, packets to neighbours go to this hardware address, without a request. */
void rb_dpdk_interface_answer(const uint8_t *mac);
/* For a segment with data. Some room is kept for all other frames. */
bool rb_dpdk_interface_has_room(void);
/* Gives the port the frames that wait. True: the stack has sent some since the last call. */
bool rb_dpdk_interface_flush(void);

/* memory.c */
void rb_dpdk_memory_start(struct rb_budget *budget);
void rb_dpdk_memory_stop(void);
void rb_dpdk_memory_count(struct rb_port_stats *stats);
