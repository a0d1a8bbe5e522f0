/* stack.c - lwIP's world on one shard: time, frames, and its lists of connections.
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
 *    that pbuf. At most `kept_max` buffers are out, or the port would have none to receive into.
 */
#include "transport/dpdk/stack.h"

#include <sched.h>
#include <stdlib.h>
#include <string.h>

#include "arch/hooks.h"
#include "lwip/etharp.h"
#include "lwip/netif.h"
#include "lwip/priv/tcp_priv.h"
#include "lwip/prot/ip4.h"
#include "lwip/prot/tcp.h"
#include "netif/ethernet.h"
#include "ringbus/check.h"

#define BUCKETS 4093
#define NS_PER_MS 1000000U
#define LAST_FLUSH_TRIES 1000
#define HANDSHAKE_TICKS (15000 / TCP_SLOW_INTERVAL)
#define HANDSHAKE_CROWDED_TICKS (3000 / TCP_SLOW_INTERVAL)

struct bucket {
    struct tcp_pcb *active, *waiting;
};

struct wrap {
    struct pbuf_custom custom;
    struct rte_mbuf *mbuf;
};
_Static_assert(sizeof(struct wrap) <= DPDK_WRAP_BYTES, "it lies beside each buffer");

struct stack {
    struct rb_dpdk_port *port;
    const struct dpdk_port_view *view;
    struct dpdk_queue *queue;
    struct netif netif;
    bool watches_link, linked; /* linked: when it was looked at last */
    struct rb_env env;
    uint64_t secret[2];
    uint32_t buffers_out; /* invariant 3 */
    bool sent;            /* since the last flush */
    bool refused;         /* the port was full: send again later */
    uint64_t repeated_count, dropped_count;
    uint64_t tcp_ns, arp_ns; /* the next rounds */
    uint32_t round;
    uint32_t current;
    struct bucket buckets[BUCKETS];
    _Alignas(void *) uint8_t neighbours[ARP_TABLE_SIZE * RB_LWIP_ARP_ENTRY_BYTES];
};

static _Thread_local struct stack *stack;
_Thread_local uint32_t rb_lwip_window;
_Thread_local void *rb_lwip_neighbours;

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

/* Of two words and the secret. Source: Aumasson and Bernstein, SipHash-2-4, without its padding. */
static uint64_t secret_hash(uint64_t first, uint64_t second)
{
    uint64_t words[2] = { first, second };
    uint64_t v[4] = { stack->secret[0] ^ 0x736f6d6570736575, stack->secret[1] ^ 0x646f72616e646f6d,
                      stack->secret[0] ^ 0x6c7967656e657261,
                      stack->secret[1] ^ 0x7465646279746573 };
    for (uint32_t i = 0; i < 2; i++) {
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

u32_t rb_lwip_first_sequence(const ip_addr_t *local_ip, u16_t local_port,
                             const ip_addr_t *remote_ip, u16_t remote_port)
{
    uint64_t hash = secret_hash((uint64_t)local_ip->addr << 32 | remote_ip->addr,
                                (uint64_t)local_port << 16 | remote_port);
    return (u32_t)(hash + rb_env_now(&stack->env) / 4000);
}

/* ---- lists of connections ---- */

uint32_t rb_dpdk_bucket(ip4_addr_t remote_ip, uint16_t remote_port, uint16_t local_port)
{
    uint64_t ends = (uint64_t)remote_ip.addr << 32 | (uint32_t)remote_port << 16 | local_port;
    uint64_t mixed = (ends ^ stack->secret[0]) * 0x9E3779B97F4A7C15;
    return (uint32_t)((mixed >> 32) * BUCKETS >> 32);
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

/* A peer may use its port again before we have forgotten its last connection from there. Its first
 * sequence number says whether it means a new one. Source: RFC 1122, 4.2.2.13. */
static void end_wait_early(const struct tcp_hdr *tcp, ip4_addr_t remote_ip)
{
    uint32_t sequence = lwip_ntohl(tcp->seqno);
    for (struct tcp_pcb *pcb = tcp_tw_pcbs; pcb != NULL; pcb = pcb->next) {
        if (pcb->remote_port == lwip_ntohs(tcp->src) && pcb->local_port == lwip_ntohs(tcp->dest) &&
            pcb->remote_ip.addr == remote_ip.addr) {
            if (TCP_SEQ_GT(sequence, pcb->rcv_nxt)) {
                tcp_abort(pcb); /* in this state it sends nothing */
            }
            return;
        }
    }
}

/* Enters the bucket of a segment; other frames concern no list. */
static void enter_by_frame(const struct pbuf *frame)
{
    const uint8_t *bytes = frame->payload;
    const struct ip_hdr *ip = (const struct ip_hdr *)(bytes + DPDK_ETHER_BYTES);
    if (frame->len < DPDK_ETHER_BYTES + IP_HLEN + TCP_HLEN || bytes[12] != 8 || bytes[13] != 0 ||
        IPH_PROTO(ip) != IP_PROTO_TCP) {
        return;
    }
    uint32_t offset = DPDK_ETHER_BYTES + IPH_HL_BYTES(ip);
    if (offset + TCP_HLEN > frame->len) {
        return;
    }
    const struct tcp_hdr *tcp = (const struct tcp_hdr *)(bytes + offset);
    ip4_addr_t remote_ip = { .addr = ip->src.addr };
    rb_dpdk_enter(rb_dpdk_bucket(remote_ip, lwip_ntohs(tcp->src), lwip_ntohs(tcp->dest)));
    if ((TCPH_FLAGS(tcp) & (TCP_SYN | TCP_ACK)) == TCP_SYN) {
        end_wait_early(tcp, remote_ip);
    }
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
    bool cleared = false;
    for (uint32_t i = 0; i < count; i++) {
        struct pbuf *frame = wrap_frame(mbufs[i]);
        if (stack->buffers_out > stack->view->kept_max && !cleared) {
            drop_early_frames();
            cleared = true;
        }
        if (stack->buffers_out > stack->view->kept_max) {
            stack->dropped_count += pbuf_clen(frame);
            pbuf_free(frame);
            continue;
        }
        enter_by_frame(frame);
        if (stack->netif.input(frame, &stack->netif) != ERR_OK) {
            pbuf_free(frame);
        }
    }
}

/* Piece by piece: a whole chain may be longer than an event (RB_RECV_BYTES). */
bool rb_dpdk_make_room(struct pbuf **chain)
{
    if (stack->buffers_out <= stack->view->kept_max / 2) {
        return true;
    }
    struct pbuf *copy = NULL, **link = &copy;
    for (const struct pbuf *part = *chain; part != NULL; part = part->next) {
        *link = pbuf_alloc(PBUF_RAW, part->len, PBUF_RAM);
        if (*link == NULL) {
            if (copy != NULL) {
                pbuf_free(copy);
            }
            return false;
        }
        memcpy((*link)->payload, part->payload, part->len);
        (*link)->tot_len = part->tot_len;
        link = &(*link)->next;
    }
    pbuf_free(*chain);
    *chain = copy;
    return true;
}

/* ---- frames out ---- */

static err_t send_frame(struct netif *netif, struct pbuf *chain)
{
    uint8_t *to = rb_dpdk_queue_begin(stack->queue, chain->tot_len);
    if (to == NULL) {
        stack->refused = true;
        return ERR_MEM; /* lwIP keeps the segment */
    }
    for (const struct pbuf *part = chain; part != NULL; part = part->next) {
        memcpy(to, part->payload, part->len);
        to += part->len;
        if (part->tot_len == part->len) {
            break; /* what follows is another packet */
        }
    }
    rb_dpdk_queue_commit(stack->queue);
    stack->sent = true;
    return ERR_OK;
}

/* Packets to our own address skip ARP, since no neighbour would answer the request. */
static err_t send_packet(struct netif *netif, struct pbuf *packet, const ip4_addr_t *to)
{
    const struct eth_addr *own = (const struct eth_addr *)netif->hwaddr;
    return ip4_addr_cmp(to, netif_ip4_addr(netif))
               ? ethernet_output(netif, packet, own, own, ETHTYPE_IP)
               : etharp_output(netif, packet, to);
}

/* Counts repeated segments, and mends acknowledgements while the peer's window is closed: a probe
 * of one byte moves lwIP's next sequence number, though the peer has not taken the byte. With that
 * number an acknowledgement lies outside of the window, and the peer ignores it. When both windows
 * are closed, neither side would hear the other again. */
u32_t *rb_lwip_on_segment(const struct pbuf *pbuf, struct tcp_hdr *header,
                          const struct tcp_pcb *pcb, u32_t *options)
{
    if (pcb == NULL || pcb->state == LISTEN) { /* a listener has only the first half of a pcb */
        return options;
    }
    if (pbuf->tot_len > TCPH_HDRLEN_BYTES(header)) {
        stack->repeated_count += TCP_SEQ_LT(lwip_ntohl(header->seqno), pcb->snd_nxt);
    } else if (pcb->persist_backoff > 0 && TCPH_FLAGS(header) == TCP_ACK) {
        header->seqno = lwip_htonl(pcb->lastack);
    }
    return options;
}

bool rb_dpdk_stack_flush(void)
{
    if (rb_dpdk_queue_flush(stack->queue) && stack->refused) {
        stack->refused = false;
        for (uint32_t i = enter_used(0); i < BUCKETS; i = enter_used(i + 1)) {
            tcp_txnow();
        }
        (void)rb_dpdk_queue_flush(stack->queue);
    }
    bool sent = stack->sent;
    stack->sent = false;
    return sent;
}

/* ---- time ---- */

void tcp_timer_needed(void)
{
    /* lwIP says that it has connections; ours run always. */
}

/* A client whose last segment of the handshake was lost waits for the server to speak, so only the
 * listener can notice the loss: it repeats its SYN early, and sends a reset when it gives up. A
 * listener with a full backlog accepts nothing, so it gives up sooner once half of that is used. */
static void watch_handshakes(void)
{
    struct tcp_pcb *next;
    for (struct tcp_pcb *pcb = tcp_active_pcbs; pcb != NULL; pcb = next) {
        next = pcb->next;
        if (pcb->state != SYN_RCVD) {
            continue;
        }
        const struct tcp_pcb_listen *listener = pcb->listener;
        bool crowded = listener == NULL || listener->accepts_pending > listener->backlog / 2;
        if (tcp_ticks - pcb->tmr > (crowded ? HANDSHAKE_CROWDED_TICKS : HANDSHAKE_TICKS)) {
            tcp_abort(pcb);
        } else if (pcb->nrtx == 0) {
            pcb->rto = pcb->sv = DPDK_FIRST_DEVIATION_TICKS;
        }
    }
}

static void run_slow_timer(void)
{
    watch_handshakes();
    rb_dpdk_mend_queues();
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

static void run_tcp_timers(void)
{
    run_in_each_bucket(tcp_fasttmr);
    if (++stack->round % 2 == 0) {
        run_in_each_bucket(run_slow_timer);
        tcp_ticks++;
    }
}

uint32_t rb_dpdk_stack_round(void)
{
    return stack->round;
}

/* A switch that was changed, or has forgotten its addresses, learns where the port is. */
static void watch_link(void)
{
    bool linked = rb_dpdk_port_has_link(stack->port);
    if (linked && !stack->linked) {
        (void)etharp_gratuitous(&stack->netif);
    }
    stack->linked = linked;
}

uint64_t rb_dpdk_stack_tick(uint64_t now_ns)
{
    if (now_ns >= stack->tcp_ns) {
        run_tcp_timers();
        stack->tcp_ns = now_ns + TCP_TMR_INTERVAL * (uint64_t)NS_PER_MS;
    }
    if (now_ns >= stack->arp_ns) {
        etharp_tmr();
        if (stack->watches_link) {
            watch_link();
        }
        stack->arp_ns = now_ns + ARP_TMR_INTERVAL * (uint64_t)NS_PER_MS;
    }
    return stack->tcp_ns < stack->arp_ns ? stack->tcp_ns : stack->arp_ns;
}

/* ---- begin and end ---- */

void rb_dpdk_stack_count(struct rb_dpdk_stats *stats)
{
    stats->pbufs_used = stack->buffers_out;
    rb_dpdk_memory_count(stats);
    stats->retransmits = stack->repeated_count;
    stats->frames_dropped += stack->dropped_count;
}

struct rb_env *rb_dpdk_stack_env(void)
{
    return &stack->env;
}

static err_t set_up_netif(struct netif *netif)
{
    netif->name[0] = 'd';
    netif->name[1] = 'p';
    netif->hwaddr_len = sizeof(stack->view->mac);
    memcpy(netif->hwaddr, stack->view->mac, sizeof(stack->view->mac));
    netif->mtu = stack->view->mtu;
    netif->flags =
        NETIF_FLAG_BROADCAST | NETIF_FLAG_ETHARP | NETIF_FLAG_ETHERNET | NETIF_FLAG_LINK_UP;
    netif->output = send_packet;
    netif->linkoutput = send_frame;
    return ERR_OK;
}

enum rb_err rb_dpdk_stack_start(struct rb_dpdk_port *port, struct dpdk_queue *queue, uint32_t shard,
                                struct rb_budget *budget)
{
    stack = calloc(1, sizeof(*stack));
    if (stack == NULL) {
        return RB_ERR_MEMORY;
    }
    stack->port = port;
    stack->view = rb_dpdk_port_view(port);
    stack->queue = queue;
    rb_env_init_system(&stack->env);
    stack->env.entropy(stack->env.ctx, stack->secret, sizeof(stack->secret));
    rb_dpdk_memory_start(budget);
    rb_lwip_window = stack->view->window_bytes;
    rb_lwip_neighbours = stack->neighbours;
    ip4_addr_t address = dpdk_ip4(&stack->view->address), gateway = dpdk_ip4(&stack->view->gateway);
    ip4_addr_t mask = { .addr = lwip_htonl(UINT32_MAX << (32 - stack->view->prefix)) };
    struct netif *netif =
        netif_add(&stack->netif, &address, &mask, &gateway, NULL, set_up_netif, ethernet_input);
    rb_assert(netif != NULL); /* only set_up_netif could refuse */
    stack->watches_link = shard == 0;
    stack->linked = stack->watches_link && rb_dpdk_port_has_link(port);
    netif_set_default(&stack->netif);
    netif_set_up(&stack->netif); /* and tells its neighbours */
    return RB_OK;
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
    netif_remove(&stack->netif);
    for (uint32_t i = 0; i < LAST_FLUSH_TRIES && !rb_dpdk_queue_flush(stack->queue); i++) {
        sched_yield(); /* another shard may have the queue, and the resets should leave */
    }
    rb_assert(stack->buffers_out == 0);
    rb_dpdk_memory_stop();
    free(stack);
    stack = NULL;
}
