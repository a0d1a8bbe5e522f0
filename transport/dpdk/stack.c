/* stack.c - lwIP's world: memory, time, frames, and its lists of connections.
 *
 * 1. lwIP looks for the connection of a segment in one list (tcp_active_pcbs), and for an ended one
 *    in another (tcp_tw_pcbs). With thousands of them that would be most of the work. So there are
 *    BUCKETS pairs of such lists, chosen by the ends of a connection; the pair that is needed is
 *    put in lwIP's variables before it runs (rb_dpdk_enter). Nothing it does there concerns
 *    connections of two buckets; what does is done here for all of them: timers, closing a
 *    listener, the end.
 * 2. lwIP's timers walk the current lists, so they run once per bucket. `tcp_ticks` is the same for
 *    all buckets of a round. lwIP recognises a connection that had its turn by the lowest 8 bits of
 *    a counter of such walks: BUCKETS is no multiple of 256, so that no round looks like the last.
 * 3. Each block of lwIP's memory is from a pool that counts against the shard's budget, with its
 *    class in front. At the end all of them are back, or the pools' assertions say so.
 * 4. A received frame is described by a pbuf that lies beside it, and goes back to the port with
 *    that pbuf. At most `kept_max` frames are out, or the port would have none to receive into.
 */
#include "transport/dpdk/stack.h"

#include <string.h>

#include "arch/hooks.h"
#include "lwip/etharp.h"
#include "lwip/memp.h"
#include "lwip/netif.h"
#include "lwip/priv/tcp_priv.h"
#include "lwip/prot/ip4.h"
#include "lwip/prot/tcp.h"
#include "lwip/stats.h"
#include "netif/ethernet.h"
#include "ringbus/check.h"

#define BUCKETS 4093
_Static_assert(BUCKETS % 256 != 0, "invariant 2");

#define NS_PER_MS 1000000U
#define CLASS_COUNT 12 /* up to 128 KiB: bytes that wait for their reader */
#define CLASS_FIRST_BYTES 64
#define CLASS_SLAB_BYTES 65536
#define BLOCK_HEAD_BYTES 8
#define HANDSHAKE_TICKS (15000 / TCP_SLOW_INTERVAL)
#define HANDSHAKE_CROWDED_TICKS (3000 / TCP_SLOW_INTERVAL)

struct bucket {
    struct tcp_pcb *active, *waiting;
};

struct wrap {
    struct pbuf_custom custom;
    struct rte_mbuf *mbuf;
};
_Static_assert(sizeof(struct wrap) <= DPDK_WRAP_BYTES, "it lies beside each frame");

static struct {
    bool ready; /* lwIP was initialised, once for the process */
    struct rb_dpdk_port *port;
    const struct dpdk_port_view *view;
    struct netif netif;
    bool linked; /* when it was looked at last */
    struct rb_env env;
    uint64_t secret[2];
    struct rb_pool classes[CLASS_COUNT];
    uint32_t frames_out; /* invariant 4 */
    bool refused;        /* the port was full: send again later */
    uint64_t repeated_count, dropped_count;
    uint64_t tcp_ns, arp_ns; /* the next rounds */
    uint32_t round;
    uint32_t current;
    struct bucket buckets[BUCKETS];
} stack;

uint32_t rb_lwip_window;

/* ---- memory ---- */

void *rb_lwip_alloc(size_t bytes)
{
    uint32_t index = 0;
    while (bytes + BLOCK_HEAD_BYTES > stack.classes[index].object_bytes) {
        index++;
        rb_assert(index < CLASS_COUNT);
    }
    uint8_t *block = rb_pool_acquire(&stack.classes[index]);
    if (block == NULL) {
        return NULL;
    }
    *(uint64_t *)block = index;
    return block + BLOCK_HEAD_BYTES;
}

void rb_lwip_free(void *memory)
{
    uint8_t *block = (uint8_t *)memory - BLOCK_HEAD_BYTES;
    uint64_t index = *(uint64_t *)block;
    rb_assert(index < CLASS_COUNT);
    rb_pool_release(&stack.classes[index], block);
}

static uint32_t blocks_used(void)
{
    size_t count = 0;
    for (uint32_t i = 0; i < CLASS_COUNT; i++) {
        count += stack.classes[i].used_count;
    }
    return (uint32_t)count;
}

/* ---- chance ---- */

uint32_t rb_lwip_random(void)
{
    return (uint32_t)(rb_env_random(&stack.env) >> 32);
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
    uint64_t v[4] = { stack.secret[0] ^ 0x736f6d6570736575, stack.secret[1] ^ 0x646f72616e646f6d,
                      stack.secret[0] ^ 0x6c7967656e657261, stack.secret[1] ^ 0x7465646279746573 };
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
    return (u32_t)(hash + rb_env_now(&stack.env) / 4000);
}

/* ---- lists of connections ---- */

uint32_t rb_dpdk_bucket(ip4_addr_t remote_ip, uint16_t remote_port, uint16_t local_port)
{
    uint64_t ends = (uint64_t)remote_ip.addr << 32 | (uint32_t)remote_port << 16 | local_port;
    uint64_t mixed = (ends ^ stack.secret[0]) * 0x9E3779B97F4A7C15;
    return (uint32_t)((mixed >> 32) * BUCKETS >> 32);
}

void rb_dpdk_enter(uint32_t bucket)
{
    if (bucket != stack.current) {
        stack.buckets[stack.current] = (struct bucket){ tcp_active_pcbs, tcp_tw_pcbs };
        tcp_active_pcbs = stack.buckets[bucket].active;
        tcp_tw_pcbs = stack.buckets[bucket].waiting;
        stack.current = bucket;
    }
}

void rb_dpdk_forget_listener(const struct tcp_pcb *listener)
{
    for (uint32_t i = 0; i < BUCKETS; i++) {
        rb_dpdk_enter(i);
        for (struct tcp_pcb *pcb = tcp_active_pcbs; pcb != NULL; pcb = pcb->next) {
            if ((const void *)pcb->listener == (const void *)listener) {
                pcb->listener = NULL;
            }
        }
    }
}

/* ---- frames in ---- */

static void release_frame(struct pbuf *pbuf)
{
    struct wrap *wrap = (struct wrap *)pbuf;
    rb_assert(stack.frames_out > 0);
    stack.frames_out--;
    rb_dpdk_port_release(wrap->mbuf);
}

static struct pbuf *wrap_frame(const struct dpdk_frame *frame)
{
    struct wrap *wrap = frame->wrap;
    wrap->mbuf = frame->mbuf;
    wrap->custom.custom_free_function = release_frame;
    stack.frames_out++;
    return pbuf_alloced_custom(PBUF_RAW, (u16_t)frame->len, PBUF_REF, &wrap->custom, frame->bytes,
                               (u16_t)frame->len);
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
static void enter_by_frame(const struct dpdk_frame *frame)
{
    const struct ip_hdr *ip = (const struct ip_hdr *)(frame->bytes + DPDK_ETHER_BYTES);
    if (frame->len < DPDK_ETHER_BYTES + IP_HLEN + TCP_HLEN || frame->bytes[12] != 8 ||
        frame->bytes[13] != 0 || IPH_PROTO(ip) != IP_PROTO_TCP) {
        return;
    }
    uint32_t offset = DPDK_ETHER_BYTES + IPH_HL_BYTES(ip);
    if (offset + TCP_HLEN > frame->len) {
        return;
    }
    const struct tcp_hdr *tcp = (const struct tcp_hdr *)(frame->bytes + offset);
    ip4_addr_t remote_ip = { .addr = ip->src.addr };
    rb_dpdk_enter(rb_dpdk_bucket(remote_ip, lwip_ntohs(tcp->src), lwip_ntohs(tcp->dest)));
    if ((TCPH_FLAGS(tcp) & (TCP_SYN | TCP_ACK)) == TCP_SYN) {
        end_wait_early(tcp, remote_ip);
    }
}

static bool is_ours(const struct dpdk_frame *frame)
{
    bool for_many = (frame->bytes[0] & 1) != 0;
    return frame->len > DPDK_ETHER_BYTES &&
           (for_many || memcmp(frame->bytes, stack.view->mac, sizeof(stack.view->mac)) == 0);
}

/* Frames kept for want of the ones before them come again if they are dropped. */
static void drop_early_frames(void)
{
    for (uint32_t i = 0; i < BUCKETS; i++) {
        rb_dpdk_enter(i);
        for (struct tcp_pcb *pcb = tcp_active_pcbs; pcb != NULL; pcb = pcb->next) {
            if (pcb->ooseq != NULL) {
                tcp_free_ooseq(pcb);
            }
        }
    }
}

struct dpdk_arrivals rb_dpdk_stack_receive(void)
{
    struct dpdk_frame frames[DPDK_BURST];
    struct dpdk_arrivals arrivals = { 0 };
    uint32_t count = rb_dpdk_port_receive(stack.port, frames, &arrivals.more);
    arrivals.any = count > 0;
    if (stack.frames_out + count > stack.view->kept_max) {
        drop_early_frames();
    }
    for (uint32_t i = 0; i < count; i++) {
        struct pbuf *pbuf = wrap_frame(&frames[i]);
        bool too_many = stack.frames_out > stack.view->kept_max;
        if (too_many || !is_ours(&frames[i])) {
            stack.dropped_count += too_many;
            pbuf_free(pbuf);
            continue;
        }
        enter_by_frame(&frames[i]);
        if (stack.netif.input(pbuf, &stack.netif) != ERR_OK) {
            pbuf_free(pbuf);
        }
    }
    return arrivals;
}

bool rb_dpdk_make_room(struct pbuf **chain)
{
    if (stack.frames_out <= stack.view->kept_max / 2) {
        return true;
    }
    struct pbuf *copy = pbuf_clone(PBUF_RAW, PBUF_RAM, *chain);
    if (copy == NULL) {
        return false;
    }
    pbuf_free(*chain);
    *chain = copy;
    return true;
}

/* ---- frames out ---- */

static err_t send_frame(struct netif *netif, struct pbuf *chain)
{
    uint8_t *to = rb_dpdk_port_begin(stack.port, chain->tot_len);
    if (to == NULL) {
        stack.refused = true;
        return ERR_MEM; /* lwIP keeps the segment */
    }
    for (const struct pbuf *part = chain; part != NULL; part = part->next) {
        memcpy(to, part->payload, part->len);
        to += part->len;
        if (part->tot_len == part->len) {
            break; /* what follows is another packet */
        }
    }
    rb_dpdk_port_commit(stack.port);
    return ERR_OK;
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
        stack.repeated_count += TCP_SEQ_LT(lwip_ntohl(header->seqno), pcb->snd_nxt);
    } else if (pcb->persist_backoff > 0 && TCPH_FLAGS(header) == TCP_ACK) {
        header->seqno = lwip_htonl(pcb->lastack);
    }
    return options;
}

void rb_dpdk_stack_flush(void)
{
    if (!rb_dpdk_port_flush(stack.port) || !stack.refused) {
        return;
    }
    stack.refused = false;
    for (uint32_t i = 0; i < BUCKETS; i++) {
        rb_dpdk_enter(i);
        tcp_txnow();
    }
    (void)rb_dpdk_port_flush(stack.port);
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

static void run_tcp_timers(void)
{
    uint32_t ticks = tcp_ticks;
    stack.round++;
    for (uint32_t i = 0; i < BUCKETS; i++) { /* invariant 2 */
        rb_dpdk_enter(i);
        tcp_fasttmr();
    }
    for (uint32_t i = 0; i < BUCKETS && stack.round % 2 == 0; i++) {
        rb_dpdk_enter(i);
        tcp_ticks = ticks;
        watch_handshakes();
        rb_dpdk_mend_queues();
        tcp_slowtmr();
    }
}

uint32_t rb_dpdk_stack_round(void)
{
    return stack.round;
}

/* A switch that was changed, or has forgotten its addresses, learns where the port is. */
static void watch_link(void)
{
    bool linked = rb_dpdk_port_has_link(stack.port);
    if (linked && !stack.linked) {
        (void)etharp_gratuitous(&stack.netif);
    }
    stack.linked = linked;
}

uint64_t rb_dpdk_stack_tick(uint64_t now_ns)
{
    if (now_ns >= stack.tcp_ns) {
        run_tcp_timers();
        stack.tcp_ns = now_ns + TCP_TMR_INTERVAL * (uint64_t)NS_PER_MS;
    }
    if (now_ns >= stack.arp_ns) {
        etharp_tmr();
        watch_link();
        stack.arp_ns = now_ns + ARP_TMR_INTERVAL * (uint64_t)NS_PER_MS;
    }
    return stack.tcp_ns < stack.arp_ns ? stack.tcp_ns : stack.arp_ns;
}

/* ---- begin and end ---- */

void rb_dpdk_stack_count(struct rb_dpdk_stats *stats)
{
    uint32_t others = 0;
    for (uint32_t i = 0; i < MEMP_MAX; i++) {
        others += i == MEMP_PBUF ? 0 : (uint32_t)lwip_stats.memp[i]->used;
    }
    stats->segments_used = (uint32_t)lwip_stats.memp[MEMP_TCP_SEG]->used;
    stats->pbufs_used = stack.frames_out + blocks_used() - others;
    stats->retransmits = stack.repeated_count;
    stats->frames_dropped += stack.dropped_count;
}

struct rb_env *rb_dpdk_stack_env(void)
{
    return &stack.env;
}

static err_t set_up_netif(struct netif *netif)
{
    netif->name[0] = 'd';
    netif->name[1] = 'p';
    netif->hwaddr_len = sizeof(stack.view->mac);
    memcpy(netif->hwaddr, stack.view->mac, sizeof(stack.view->mac));
    netif->mtu = stack.view->mtu;
    netif->flags =
        NETIF_FLAG_BROADCAST | NETIF_FLAG_ETHARP | NETIF_FLAG_ETHERNET | NETIF_FLAG_LINK_UP;
    netif->output = etharp_output;
    netif->linkoutput = send_frame;
    return ERR_OK;
}

static ip4_addr_t to_ip4(const struct rb_addr *addr)
{
    ip4_addr_t ip = { 0 };
    if (addr->family == 4) {
        memcpy(&ip.addr, addr->ip, sizeof(ip.addr));
    }
    return ip;
}

static void init_once(void)
{
    stats_init();
    mem_init();
    memp_init();
    netif_init();
    tcp_init();
}

enum rb_err rb_dpdk_stack_start(struct rb_dpdk_port *port, struct rb_budget *budget)
{
    stack.port = port;
    stack.view = rb_dpdk_port_view(port);
    rb_env_init_system(&stack.env);
    stack.env.entropy(stack.env.ctx, stack.secret, sizeof(stack.secret));
    for (uint32_t i = 0; i < CLASS_COUNT; i++) {
        size_t bytes = (size_t)CLASS_FIRST_BYTES << i;
        size_t count = bytes < CLASS_SLAB_BYTES ? CLASS_SLAB_BYTES / bytes : 1;
        rb_pool_init(&stack.classes[i], budget, bytes, count);
    }
    rb_lwip_window = stack.view->window_bytes;
    if (!stack.ready) {
        init_once();
        stack.ready = true;
    }
    ip4_addr_t address = to_ip4(&stack.view->address), gateway = to_ip4(&stack.view->gateway);
    ip4_addr_t mask = { .addr = lwip_htonl(UINT32_MAX << (32 - stack.view->prefix)) };
    if (netif_add(&stack.netif, &address, &mask, &gateway, NULL, set_up_netif, ethernet_input) ==
        NULL) {
        return RB_ERR_MEMORY;
    }
    stack.linked = rb_dpdk_port_has_link(port);
    netif_set_default(&stack.netif);
    netif_set_up(&stack.netif); /* and tells its neighbours */
    return RB_OK;
}

void rb_dpdk_stack_stop(void)
{
    for (uint32_t i = 0; i < BUCKETS; i++) {
        rb_dpdk_enter(i);
        while (tcp_active_pcbs != NULL) {
            tcp_err(tcp_active_pcbs, NULL);
            tcp_abort(tcp_active_pcbs);
        }
        while (tcp_tw_pcbs != NULL) {
            tcp_abort(tcp_tw_pcbs);
        }
    }
    netif_remove(&stack.netif);
    (void)rb_dpdk_port_flush(stack.port);
    rb_assert(stack.frames_out == 0);
    for (uint32_t i = 0; i < CLASS_COUNT; i++) {
        rb_pool_deinit(&stack.classes[i]); /* invariant 3 */
    }
    stack.port = NULL;
}
