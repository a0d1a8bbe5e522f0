/* cc.h - lwIP's settings for the compiler and the program around it. */
#pragma once

#include <endian.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "arch/names.h"
#include "ringbus/check.h"

/* The C library has its own htons() and friends. */
#define LWIP_DONT_PROVIDE_BYTEORDER_FUNCTIONS
#define lwip_htons(x) __builtin_bswap16(x)
#define lwip_htonl(x) __builtin_bswap32(x)
#define lwip_itoa(text, size, number) snprintf(text, size, "%d", number)
#define lwip_stricmp strcasecmp
#define lwip_strnicmp strncasecmp
#define lwip_strnstr(text, part, len) memmem(text, strnlen(text, len), part, strlen(part))

#define LWIP_PLATFORM_DIAG(message) ((void)0)
#define LWIP_PLATFORM_ASSERT(rule) rb_check_fail("lwIP: " rule, __FILE__, __LINE__)
#define LWIP_RAND() rb_lwip_random()

/* thread_local.sh puts these in the place of two variables. */
#define RB_LWIP_ARP_ENTRY_BYTES 40
#define RB_LWIP_ARP_TABLE(entry) _Static_assert(sizeof(entry) <= RB_LWIP_ARP_ENTRY_BYTES, "room")
#define RB_LWIP_PCB_LISTS                                                                          \
    ((struct tcp_pcb **const[]){ &tcp_listen_pcbs.pcbs, &tcp_bound_pcbs, &tcp_active_pcbs,         \
                                 &tcp_tw_pcbs })

/* stack.c and interface.c; they set the variables before the stack starts. */
extern _Thread_local uint32_t rb_lwip_window; /* bytes */
extern _Thread_local void *rb_lwip_neighbours;
uint32_t rb_lwip_random(void);

/* memory.c */
void *rb_lwip_alloc(size_t bytes);
void rb_lwip_free(void *memory);
