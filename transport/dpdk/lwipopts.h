/* lwipopts.h - how lwIP is built for the DPDK driver: TCP over IPv4 and IPv6 by its raw API, and
 * nothing else. Its source comes from Debian's package (./dev), its defaults are in its lwip/opt.h. */
#pragma once

/* A stack for each thread (thread_local.sh), no operating system under it, time by stack.c. */
#define NO_SYS 1
#define SYS_LIGHTWEIGHT_PROT 0
#define LWIP_TIMERS 0
#define LWIP_NETCONN 0
#define LWIP_SOCKET 0

/* All memory comes from memory.c, which counts it against the shard's budget. */
#define MEM_ALIGNMENT 8
#define MEMP_MEM_MALLOC 1
#if __has_include("lwip/acd.h") /* lwIP 2.2, whose version macros come after this file */
#define MEM_CUSTOM_ALLOCATOR 1
#define MEM_CUSTOM_MALLOC rb_lwip_alloc
#define MEM_CUSTOM_CALLOC(count, bytes) NULL /* none of the files that we compile calls it */
#define MEM_CUSTOM_FREE rb_lwip_free
#else
#define MEM_LIBC_MALLOC 1
#define mem_clib_malloc rb_lwip_alloc
#define mem_clib_free rb_lwip_free
#endif
#define LWIP_SUPPORT_CUSTOM_PBUF 1 /* received frames stay where the port put them */
#define PBUF_NEEDS_COPY(p) 1       /* what waits for ARP may outlive the bytes it was made of */

#define LWIP_SINGLE_NETIF 1
#define LWIP_NETIF_HWADDRHINT 1 /* a connection remembers where its neighbour is in the table */
#define LWIP_ARP 1
#define ARP_TABLE_SIZE 4096
#define ARP_QUEUEING 1
#define ARP_QUEUE_LEN 64
#define LWIP_ICMP 1
#define LWIP_RAW 0
#define LWIP_UDP 0
#define IP_REASSEMBLY 0 /* TCP fits its segments to the MTU; fragments are dropped */
#define IP_FRAG 0

/* Two fixed addresses: the link-local one, and the configured one. */
#define LWIP_IPV6 1
#define LWIP_IPV6_NUM_ADDRESSES 2
#define LWIP_IPV6_AUTOCONFIG 0
#define LWIP_IPV6_DUP_DETECT_ATTEMPTS 0
#define LWIP_IPV6_SEND_ROUTER_SOLICIT 0
#define LWIP_ND6_ALLOW_RA_UPDATES 0
#define LWIP_IPV6_FRAG 0
#define LWIP_IPV6_REASS 0
#define LWIP_ND6_NUM_NEIGHBORS 127    /* lwIP counts both in a signed byte */
#define LWIP_ND6_NUM_DESTINATIONS 127 /* it sees only next hops (interface.c) */
#define MEMP_NUM_ND6_QUEUE 250        /* packets that wait for neighbours */
#define LWIP_ND6_TCP_REACHABILITY_HINTS 0

#define LWIP_TCP 1
#define LWIP_WND_SCALE 1
#define TCP_RCV_SCALE 8        /* windows of up to 16 MiB, told in steps of 256 bytes */
#define TCP_WND rb_lwip_window /* at most; stream.c begins with less */
#define TCP_MSS 8960           /* at most; what is used fits the MTU */
#define TCP_QUEUE_OOSEQ 1
#define PBUF_POOL_FREE_OOSEQ 0 /* stack.c drops them when frames are short */
#define LWIP_TCP_SACK_OUT 1
#define LWIP_TCP_TIMESTAMPS 1
#define LWIP_TCP_PCB_NUM_EXT_ARGS 1 /* handshake.c, then stream.c */
#define SO_REUSE 1
#define TCP_TMR_INTERVAL 30 /* ms; an acknowledgement is delayed no longer */
#define TCP_MSL 15000UL     /* ms */
#define TCP_SYNMAXRTX 5     /* half a minute */

/* The port or frame.c does these. */
#define CHECKSUM_GEN_IP 0
#define CHECKSUM_GEN_TCP 0
#define CHECKSUM_CHECK_TCP 0
#define CHECKSUM_CHECK_IP 0

#define LWIP_STATS 0

#define LWIP_HOOK_FILENAME "arch/hooks.h"
#define LWIP_HOOK_TCP_ISN rb_lwip_first_sequence
#define LWIP_HOOK_TCP_INPACKET_PCB(pcb, header, len, first_len, second, p)                         \
    rb_lwip_on_arrival(pcb, header, p)
