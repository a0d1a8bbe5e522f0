/* stack.c - lwIP's world on one shard: time, frames in, and its lists of connections.
 *
 * 1. lwIP looks for the connection of a segment in one list (tcp_active_pcbs), and for an ended one
 *    in another (tcp_tw_pcbs). With thousands of them that would be most of the work. So there are
 *    BUCKETS pairs of such lists, chosen by the ends of a connection; the pair that is needed is
 *    put in lwIP's variables before it runs (rb_dpdk_enter). Nothing it does there concerns
 *    connections of two buckets; what does is done here for all of them: timers, closing a
 *    listener, the end.
 * 2. lwIP's timers walk the current lists, so they run once per bucket in use. `tcp_ticks` is the
 *    same for all buckets of a round. lwIP recognises a connection that had its turn by the lowest
 *    8 bits of a counter of such walks: their number is kept odd, so that no round looks like the
 *    last.
 * 3. A received buffer is described by a pbuf that lies beside it, and goes back to the port with
 *    that pbuf. At most `kept_max` buffers are out, or the port would have none to receive into;
 *    from half of that on, frames are copied to the shard's memory.
 */
#include "transport/dpdk/stack.h"

#include <sched.h>
#include <stdlib.h>
#include <string.h>

#include "lwip/priv/tcp_priv.h"
#include "lwip/prot/icmp6.h"
#include "lwip/sys.h"
#include "ringbus/check.h"
#include "transport/dpdk/cookie.h"
#include "transport/dpdk/handshake.h"
#include "transport/dpdk/stream.h"

#define BUCKETS 4093
#define LAST_FLUSH_TRIES 1000

struct bucket {
    struct tcp_pcb *active, *waiting;
};

struct wrap {
    struct pbuf_custom custom;
    struct rte_mbuf *mbuf;
};
_Static_assert(sizeof(struct wrap) <= DPDK_WRAP_BYTES, "it lies beside each buffer");

struct stack {
    const struct dpdk_port_view *view;
    struct dpdk_queue *queue;
    struct rb_env env;
    uint64_t now_ns;
    uint64_t secret[2];
    uint32_t timestamp_offset; /* so that timestamps do not tell since when the machine runs */
    uint32_t buffers_out;      /* invariant 3 */
    uint64_t dropped_count;
    uint32_t round;
    uint32_t current;
    struct bucket buckets[BUCKETS];
};

static _Thread_local struct stack *stack;
_Thread_local uint32_t rb_lwip_window;

/* ---- chance ---- */

uint32_t rb_lwip_random(void)
{
    return (uint32_t)(rb_env_random(&stack->env) >> 32);
}

static void sip_round(uint64_t v[4])
{
    v[0] += v[1];
    v[2] += v[3];
    v[1] = (v[1] << 13 | v[1] >> 51) ^ v[0];
    v[3] = (v[3] << 16 | v[3] >> 48) ^ v[2];
    v[0] = v[0] << 32 | v[0] >> 32;
    v[2] += v[1];
    v[0] += v[3];
    v[1] = (v[1] << 17 | v[1] >> 47) ^ v[2];
    v[3] = (v[3] << 21 | v[3] >> 43) ^ v[0];
    v[2] = v[2] << 32 | v[2] >> 32;
}

static void pack_ends(struct dpdk_ends ends, uint64_t words[3])
{
    uint32_t ipv4;
    if (ends.family == 4) {
        memcpy(&ipv4, ends.remote_ip, sizeof(ipv4));
        words[0] = ipv4;
        words[1] = 0;
    } else {
        memcpy(words, ends.remote_ip, 2 * sizeof(*words));
    }
    words[2] = (uint32_t)ends.remote_port << 16 | ends.local_port;
}

/* Source: Aumasson and Bernstein, SipHash-2-4, without its padding. */
uint64_t rb_dpdk_secret_hash(struct dpdk_ends ends, uint64_t word)
{
    uint64_t words[4] = { [3] = word };
    uint64_t v[4] = { stack->secret[0] ^ 0x736f6d6570736575, stack->secret[1] ^ 0x646f72616e646f6d,
                      stack->secret[0] ^ 0x6c7967656e657261,
                      stack->secret[1] ^ 0x7465646279746573 };
    pack_ends(ends, words);
    for (uint32_t i = 0; i < LWIP_ARRAYSIZE(words); i++) {
        v[3] ^= words[i];
        sip_round(v);
        sip_round(v);
        v[0] ^= words[i];
    }
    v[2] ^= 0xff;
    for (uint32_t i = 0; i < 4; i++) {
        sip_round(v);
    }
    return v[0] ^ v[1] ^ v[2] ^ v[3];
}

/* ---- lists of connections ---- */

uint32_t rb_dpdk_bucket(struct dpdk_ends ends)
{
    uint64_t words[3], mixed = stack->secret[0];
    pack_ends(ends, words);
    for (uint32_t i = 0; i < LWIP_ARRAYSIZE(words); i++) {
        mixed = (mixed ^ mixed >> 32 ^ words[i]) * 0x9E3779B97F4A7C15;
    }
    return (uint32_t)((mixed >> 32) * BUCKETS >> 32);
}

struct tcp_pcb *rb_dpdk_find(struct tcp_pcb *list, struct dpdk_ends ends)
{
    const ip_addr_t ip = dpdk_ip(ends.family, ends.remote_ip);
    while (list != NULL &&
           (list->remote_port != ends.remote_port || list->local_port != ends.local_port ||
            !ip_addr_cmp(&list->remote_ip, &ip))) {
        list = list->next;
    }
    return list;
}

void rb_dpdk_enter(uint32_t bucket)
{
    if (bucket != stack->current) {
        stack->buckets[stack->current] = (struct bucket){ tcp_active_pcbs, tcp_tw_pcbs };
        tcp_active_pcbs = stack->buckets[bucket].active;
        tcp_tw_pcbs = stack->buckets[bucket].waiting;
        stack->current = bucket;
    }
}

/* Enters the first bucket from `from` on that has a connection, and returns it; else BUCKETS. */
static uint32_t enter_used(uint32_t from)
{
    struct bucket *buckets = stack->buckets;
    buckets[stack->current] = (struct bucket){ tcp_active_pcbs, tcp_tw_pcbs };
    for (uint32_t i = from; i < BUCKETS; i++) {
        if (buckets[i].active != NULL || buckets[i].waiting != NULL) {
            rb_dpdk_enter(i);
            return i;
        }
    }
    return BUCKETS;
}

void rb_dpdk_forget_listener(const struct tcp_pcb *listener)
{
    for (uint32_t i = enter_used(0); i < BUCKETS; i = enter_used(i + 1)) {
        for (struct tcp_pcb *pcb = tcp_active_pcbs; pcb != NULL; pcb = pcb->next) {
            if ((const void *)pcb->listener == (const void *)listener) {
                pcb->listener = NULL;
            }
        }
    }
}

/* ---- frames in ---- */

static void release_buffer(struct pbuf *pbuf)
{
    rb_assert(stack->buffers_out > 0);
    stack->buffers_out--;
    rb_dpdk_buffer_release(((struct wrap *)pbuf)->mbuf);
}

static struct pbuf *wrap_frame(struct rte_mbuf *mbuf)
{
    struct pbuf *chain = NULL, **link = &chain;
    uint16_t left = 0;
    do {
        struct dpdk_buffer buffer = rb_dpdk_buffer(mbuf);
        struct wrap *wrap = buffer.wrap;
        left = chain == NULL ? buffer.frame_len : left;
        wrap->mbuf = mbuf;
        wrap->custom.custom_free_function = release_buffer;
        *link = pbuf_alloced_custom(PBUF_RAW, buffer.len, PBUF_REF, &wrap->custom, buffer.bytes,
                                    buffer.len);
        (*link)->tot_len = left;
        link = &(*link)->next;
        left -= buffer.len;
        stack->buffers_out++;
        mbuf = buffer.next;
    } while (mbuf != NULL);
    return chain;
}

/* Invariant 3. Piece by piece: a whole chain may be longer than an event (RB_RECV_BYTES). Without
 * memory it returns `frame`. */
static struct pbuf *copy_frame(struct pbuf *frame)
{
    struct pbuf *copy = NULL, **link = &copy;
    for (const struct pbuf *part = frame; part != NULL; part = part->next) {
        *link = pbuf_alloc(PBUF_RAW, part->len, PBUF_RAM);
        if (*link == NULL) {
            if (copy != NULL) {
                pbuf_free(copy);
            }
            return frame;
        }
        memcpy((*link)->payload, part->payload, part->len);
        (*link)->tot_len = part->tot_len;
        link = &(*link)->next;
    }
    pbuf_free(frame);
    return copy;
}

bool rb_dpdk_stack_is_short(void)
{
    return stack->buffers_out > stack->view->kept_max / 4 * 3;
}

/* Prepares lwIP for a frame that frame.c has found intact. False: it is not for lwIP. */
static bool admit(const struct pbuf *frame)
{
    const uint8_t *const ether = frame->payload;
    if (ether[12] == 8 && ether[13] == 6) {
        return true; /* ARP */
    }
    const struct rb_slice bytes =
        rb_slice_of(ether + DPDK_ETHER_BYTES, frame->len - DPDK_ETHER_BYTES);
    const struct dpdk_packet packet = rb_dpdk_packet_read(bytes);
    const uint8_t *const payload = bytes.ptr + packet.header_bytes;
    struct dpdk_too_big report;
    if (packet.protocol == IP_PROTO_TCP) {
        const struct dpdk_arrival arrival = { packet, rb_dpdk_packet_ends(&packet, payload),
                                              (const struct tcp_hdr *)payload, ether + 6 };
        rb_dpdk_enter(rb_dpdk_bucket(arrival.ends));
        rb_dpdk_handshake_before(&arrival);
    } else if (rb_dpdk_packet_is_too_big(bytes, &packet, &report)) {
        rb_dpdk_enter(rb_dpdk_bucket(report.ends));
        struct tcp_pcb *pcb = rb_dpdk_find(tcp_active_pcbs, report.ends);
        if (pcb != NULL) {
            rb_dpdk_stream_narrow(pcb, &report);
        }
        return false;
    } else if (packet.family == 6) {
        return payload[0] != ICMP6_TYPE_RA && payload[0] != ICMP6_TYPE_RD &&
               payload[0] != ICMP6_TYPE_PTB;
    }
    return true;
}

/* Frames kept for want of the ones before them come again if they are dropped. */
static void drop_early_frames(void)
{
    for (uint32_t i = enter_used(0); i < BUCKETS; i = enter_used(i + 1)) {
        for (struct tcp_pcb *pcb = tcp_active_pcbs; pcb != NULL; pcb = pcb->next) {
            if (pcb->ooseq != NULL) {
                tcp_free_ooseq(pcb);
            }
        }
    }
}

void rb_dpdk_stack_receive(struct rte_mbuf **mbufs, uint32_t count)
{
    const uint32_t kept_max = stack->view->kept_max;
    bool cleared = false;
    (void)rb_dpdk_stack_clock();
    for (uint32_t i = 0; i < count; i++) {
        struct pbuf *frame = wrap_frame(mbufs[i]);
        frame = stack->buffers_out > kept_max / 2 ? copy_frame(frame) : frame;
        if (stack->buffers_out > kept_max && !cleared) {
            drop_early_frames();
            cleared = true;
        }
        if (stack->buffers_out > kept_max) {
            stack->dropped_count += pbuf_clen(frame);
            pbuf_free(frame);
        } else if (!admit(frame) || netif_default->input(frame, netif_default) != ERR_OK) {
            pbuf_free(frame);
        }
        rb_dpdk_handshake_after();
    }
}

/* ---- time ---- */

uint64_t rb_dpdk_stack_clock(void)
{
    stack->now_ns = rb_env_now(&stack->env);
    return stack->now_ns;
}

uint64_t rb_dpdk_stack_now(void)
{
    return stack->now_ns;
}

u32_t sys_now(void)
{
    return (u32_t)(stack->now_ns / DPDK_MS_NS) + stack->timestamp_offset;
}

void tcp_timer_needed(void)
{
    /* lwIP says that it has connections; ours run always. */
}

/* lwIP retransmits SYN and FIN, after the time that RFC 6298 gives. Its first tick may come at
 * once, and its division rounds down. */
static void run_slow_timer(void)
{
    struct tcp_pcb *next;
    for (struct tcp_pcb *pcb = tcp_active_pcbs; pcb != NULL; pcb = next) {
        next = pcb->next;
        if (!rb_dpdk_handshake_expire(pcb) && (pcb->rtime >= 0 || pcb->ooseq != NULL)) {
            const uint64_t ns = rb_tcp_rto_backed_off(rb_dpdk_stream_timeout_ns(pcb), pcb->nrtx);
            pcb->rto = (s16_t)(ns / (TCP_SLOW_INTERVAL * DPDK_MS_NS) + 2);
        }
    }
    tcp_slowtmr();
}

/* Invariant 2. */
static void run_in_each_bucket(void (*timer)(void))
{
    uint32_t ticks = tcp_ticks, walk_count = 0;
    for (uint32_t i = enter_used(0); i < BUCKETS; i = enter_used(i + 1)) {
        timer();
        tcp_ticks = ticks;
        walk_count++;
    }
    if (walk_count % 2 == 0) {
        tcp_fasttmr(); /* it only sends what is due anyway */
    }
}

uint64_t rb_dpdk_stack_tick(uint64_t now_ns)
{
    run_in_each_bucket(tcp_fasttmr);
    if (++stack->round % 2 == 0) {
        run_in_each_bucket(run_slow_timer);
        tcp_ticks++;
    }
    rb_dpdk_cookies_expire();
    rb_dpdk_interface_tick(now_ns);
    return now_ns + TCP_TMR_INTERVAL * DPDK_MS_NS;
}

/* ---- begin and end ---- */

void rb_dpdk_stack_count(struct rb_port_stats *stats)
{
    stats->pbufs_used = stack->buffers_out;
    rb_dpdk_memory_count(stats);
    stats->segments_used += rb_dpdk_streams_count(&stats->retransmits);
    stats->syn_cookies = rb_dpdk_handshake_cookie_count();
    stats->frames_dropped += stack->dropped_count;
}

struct rb_env *rb_dpdk_stack_env(void)
{
    return &stack->env;
}

static void free_stack(void)
{
    rb_dpdk_cookies_stop();
    rb_dpdk_streams_stop();
    rb_dpdk_memory_stop();
    free(stack);
    stack = NULL;
}

enum rb_err rb_dpdk_stack_start(struct rb_dpdk_port *port, struct dpdk_queue *queue, uint32_t shard,
                                struct rb_budget *budget)
{
    stack = calloc(1, sizeof(*stack));
    if (stack == NULL) {
        return RB_ERR_MEMORY;
    }
    stack->view = rb_dpdk_port_view(port);
    stack->queue = queue;
    rb_env_init_system(&stack->env);
    stack->env.entropy(stack->env.ctx, stack->secret, sizeof(stack->secret));
    stack->timestamp_offset = rb_lwip_random();
    (void)rb_dpdk_stack_clock();
    rb_lwip_window = stack->view->window_bytes;
    rb_dpdk_memory_start(budget);
    rb_dpdk_streams_start(stack->view, budget);
    rb_dpdk_cookies_start(budget);
    rb_dpdk_handshakes_start(stack->view->rss.shard_count);
    const enum rb_err err = rb_dpdk_interface_start(port, queue, shard);
    if (err != RB_OK) {
        free_stack();
    }
    return err;
}

void rb_dpdk_stack_stop(void)
{
    for (uint32_t i = enter_used(0); i < BUCKETS; i = enter_used(i + 1)) {
        while (tcp_active_pcbs != NULL) {
            tcp_err(tcp_active_pcbs, NULL);
            tcp_abort(tcp_active_pcbs);
        }
        while (tcp_tw_pcbs != NULL) {
            tcp_abort(tcp_tw_pcbs);
        }
    }
    rb_dpdk_interface_stop();
    for (uint32_t i = 0; i < LAST_FLUSH_TRIES && !rb_dpdk_queue_flush(stack->queue); i++) {
        sched_yield(); /* another shard may have the queue, and the resets should leave */
    }
    rb_assert(stack->buffers_out == 0);
    free_stack();
}
