/* stack.h - lwIP as the driver uses it: one world for each shard, on its thread. */
#pragma once

#include <string.h>

#include "lwip/tcp.h"
#include "ringbus/env.h"
#include "transport/dpdk/inside.h"

/* Of the round trip. lwIP begins with 3 s, and needs many round trips to find that it is less. */
#define DPDK_FIRST_DEVIATION_TICKS (300 / TCP_SLOW_INTERVAL)

/* The address as lwIP has it; 0.0.0.0 if it is not IPv4, as a missing gateway. */
static inline ip4_addr_t dpdk_ip4(const struct rb_addr *addr)
{
    ip4_addr_t ip = { 0 };
    if (addr->family == 4) {
        memcpy(&ip.addr, addr->ip, sizeof(ip.addr));
    }
    return ip;
}

/* Errors: RB_ERR_MEMORY. */
enum rb_err rb_dpdk_stack_start(struct rb_dpdk_port *port, struct dpdk_queue *queue, uint32_t shard,
                                struct rb_budget *budget);
/* Resets every remaining connection, without callbacks. Listeners are closed, frames and pbufs
 * given back before. */
void rb_dpdk_stack_stop(void);

/* Takes received frames to lwIP, whose callbacks run meanwhile. */
void rb_dpdk_stack_receive(struct rte_mbuf **mbufs, uint32_t count);
/* Does what time asks for; returns when to come again. */
uint64_t rb_dpdk_stack_tick(uint64_t now_ns);
/* Counts the rounds of timers, one each TCP_TMR_INTERVAL. */
uint32_t rb_dpdk_stack_round(void);
/* Gives the port the frames that wait. True: lwIP has sent some since the last call. */
bool rb_dpdk_stack_flush(void);
/* Adds the stack's part to what the port has counted. */
void rb_dpdk_stack_count(struct rb_dpdk_stats *stats);
struct rb_env *rb_dpdk_stack_env(void);

/* Which of the lists of connections one with these ends is in; ports in host order. */
uint32_t rb_dpdk_bucket(ip4_addr_t remote_ip, uint16_t remote_port, uint16_t local_port);
/* Before every call of lwIP that is about a connection of that bucket. */
void rb_dpdk_enter(uint32_t bucket);
/* Before lwIP's slow timer runs for the connections of the bucket (sack.c). */
void rb_dpdk_mend_queues(void);
/* Before a listener is closed: removes all references to it. */
void rb_dpdk_forget_listener(const struct tcp_pcb *listener);

/* Bytes that wait for their reader: moved out of the port's frames when those are short. False when
 * there is no memory; then nothing has changed. */
bool rb_dpdk_make_room(struct pbuf **chain);

/* memory.c */
void rb_dpdk_memory_start(struct rb_budget *budget);
void rb_dpdk_memory_stop(void);
void rb_dpdk_memory_count(struct rb_dpdk_stats *stats);
