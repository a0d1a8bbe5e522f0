/* handshake.c - keeps half-open connections as long as there is room, and answers with cookies then.
 *
 * 1. A NATS client waits for the server to speak. If its last segment of the handshake is lost, only
 *    a listener that remembers it can help, by repeating its SYN. So the room is ample.
 * 2. Beyond it, lwIP still makes a pcb and sends the answer, but the first sequence number is a
 *    cookie, and we free the pcb at once. An acknowledgement with a valid cookie gets a new one.
 * 3. A flood from made-up neighbours would push the real ones out of lwIP's tables. So a cookie goes
 *    to where its SYN came from, and while any cookie is valid, no SYN is repeated.
 * Source: RFC 6528 (first sequence numbers).
 */
#include "transport/dpdk/handshake.h"

#include "arch/hooks.h"
#include "lwip/priv/tcp_priv.h"
#include "transport/dpdk/cookie.h"

#define HALF_OPEN_MAX 16384 /* of the port */
#define HALF_OPEN_SHARD_MIN 1024
/* lwIP would forget a handshake after 20 s, in silence. */
#define HANDSHAKE_TICKS (18000 / TCP_SLOW_INTERVAL)

static _Thread_local struct {
    uint32_t count, count_max;
    uint64_t cookie_count;
    bool answers_by_cookie; /* for the segment that lwIP has now */
    uint32_t cookie;
    struct tcp_pcb *forgotten;
} handshakes;

static void count_off(u8_t id, void *data)
{
    handshakes.count--;
}

static const struct tcp_ext_arg_callbacks half_open = { .destroy = count_off };

void rb_dpdk_handshake_begin(struct tcp_pcb *pcb)
{
    handshakes.count++;
    tcp_ext_arg_set_callbacks(pcb, 0, &half_open);
    tcp_ext_arg_set(pcb, 0, (void *)(uintptr_t)rb_dpdk_stack_clock());
}

uint64_t rb_dpdk_handshake_end(struct tcp_pcb *pcb)
{
    if (pcb->ext_args[0].callbacks != &half_open) {
        return 0;
    }
    handshakes.count--;
    return rb_dpdk_stack_clock() - (uintptr_t)tcp_ext_arg_get(pcb, 0);
}

bool rb_dpdk_handshake_expire(struct tcp_pcb *pcb)
{
    if (pcb->state == SYN_RCVD && rb_dpdk_cookies_are_valid()) {
        pcb->rtime = 0; /* invariant 3 */
    }
    const bool late = pcb->state == SYN_RCVD && tcp_ticks - pcb->tmr > HANDSHAKE_TICKS;
    if (late) {
        tcp_abort(pcb);
    }
    return late;
}

static err_t on_syn(u8_t id, struct tcp_pcb_listen *listener, struct tcp_pcb *pcb)
{
    if (handshakes.answers_by_cookie) {
        handshakes.forgotten = pcb;
        handshakes.cookie_count++;
    } else {
        rb_dpdk_handshake_begin(pcb);
    }
    return ERR_OK;
}

void rb_dpdk_handshake_listen(struct tcp_pcb *listener)
{
    static const struct tcp_ext_arg_callbacks listening = { .passive_open = on_syn };
    tcp_ext_arg_set_callbacks(listener, 0, &listening);
}

u32_t rb_lwip_first_sequence(const ip_addr_t *local_ip, u16_t local_port,
                             const ip_addr_t *remote_ip, u16_t remote_port)
{
    if (handshakes.answers_by_cookie) {
        return handshakes.cookie;
    }
    const struct dpdk_ends ends = dpdk_ends_from(remote_ip, remote_port, local_port);
    return (u32_t)(rb_dpdk_secret_hash(ends, UINT64_MAX) + rb_dpdk_stack_now() / 4000);
}

/* ---- cookies ---- */

static struct tcp_pcb_listen *find_listener(const ip_addr_t *ip, uint16_t port)
{
    struct tcp_pcb_listen *listener = tcp_listen_pcbs.listen_pcbs;
    while (listener != NULL &&
           (listener->local_port != port ||
            !(IP_IS_ANY_TYPE_VAL(listener->local_ip) || ip_addr_cmp(&listener->local_ip, ip)))) {
        listener = listener->next;
    }
    return listener;
}

/* Invariant 2: the pcb as it was when it had sent its SYN. */
static void restore(const struct dpdk_arrival *ack, uint32_t cookie,
                    const struct dpdk_tcp_options *of_syn)
{
    const ip_addr_t local = dpdk_ip(ack->packet.family, ack->packet.target);
    struct tcp_pcb_listen *listener = find_listener(&local, ack->ends.local_port);
    struct tcp_pcb *pcb = listener == NULL ? NULL : tcp_alloc(listener->prio);
    if (pcb == NULL) {
        return; /* lwIP resets the peer */
    }
    struct dpdk_tcp_options options;
    rb_dpdk_packet_options((const uint8_t *)ack->tcp, &options);
    pcb->state = SYN_RCVD;
    pcb->listener = listener;
    pcb->callback_arg = listener->callback_arg;
    pcb->so_options = listener->so_options & SOF_INHERITED;
    pcb->local_ip = local;
    pcb->remote_ip = dpdk_ip(ack->ends.family, ack->ends.remote_ip);
    pcb->local_port = ack->ends.local_port;
    pcb->remote_port = ack->ends.remote_port;
    pcb->rcv_nxt = pcb->rcv_ann_right_edge = lwip_ntohl(ack->tcp->seqno);
    pcb->snd_wl1 = pcb->rcv_nxt - 1;
    pcb->snd_wl2 = pcb->lastack = cookie;
    pcb->snd_nxt = pcb->snd_lbb = cookie + 1;
    pcb->mss = tcp_eff_send_mss_netif(of_syn->mss, netif_default, &pcb->remote_ip);
    pcb->ts_recent = options.timestamp;
    pcb->ts_lastacksent = pcb->rcv_nxt;
    pcb->flags |= (options.has_timestamp ? TF_TIMESTAMP : 0) | (of_syn->selective ? TF_SACK : 0);
    if (of_syn->scale != DPDK_NO_SCALE) {
        pcb->flags |= TF_WND_SCALE;
        pcb->snd_scale = of_syn->scale;
        pcb->rcv_scale = TCP_RCV_SCALE;
        pcb->rcv_wnd = pcb->rcv_ann_wnd = TCP_WND;
    }
    pcb->snd_wnd = pcb->snd_wnd_max = SND_WND_SCALE(pcb, lwip_ntohs(ack->tcp->wnd));
    TCP_REG_ACTIVE(pcb);
}

static void accept_cookie(const struct dpdk_arrival *ack)
{
    const uint32_t cookie = lwip_ntohl(ack->tcp->ackno) - 1;
    struct dpdk_tcp_options of_syn;
    if (rb_dpdk_find(tcp_active_pcbs, ack->ends) == NULL &&
        rb_dpdk_find(tcp_tw_pcbs, ack->ends) == NULL &&
        rb_dpdk_cookie_accept(ack->ends, lwip_ntohl(ack->tcp->seqno) - 1, cookie, &of_syn)) {
        restore(ack, cookie, &of_syn);
    }
}

/* ---- around lwIP ---- */

/* A peer may use its port again before we have forgotten its last connection from there. A later
 * sequence number or timestamp shows that a SYN is new. lwIP acknowledges any other, and the peer
 * answers that with a reset. Source: RFC 1122, 4.2.2.13; RFC 6191; RFC 5961, 3.2. */
static bool ends_time_wait(const struct tcp_pcb *ended, const struct tcp_hdr *tcp, uint8_t flags)
{
    const uint32_t seq = lwip_ntohl(tcp->seqno);
    if (flags != TCP_SYN) {
        return (flags & TCP_RST) != 0 && seq == ended->rcv_nxt;
    }
    struct dpdk_tcp_options options;
    rb_dpdk_packet_options((const uint8_t *)tcp, &options);
    return !rb_tcp_before(seq, ended->rcv_nxt) ||
           (options.has_timestamp && ((ended->flags & TF_TIMESTAMP) == 0 ||
                                      rb_tcp_before(ended->ts_recent, options.timestamp)));
}

void rb_dpdk_handshake_before(const struct dpdk_arrival *arrival)
{
    const uint8_t flags = TCPH_FLAGS(arrival->tcp) & (TCP_SYN | TCP_ACK | TCP_RST);
    struct tcp_pcb *const ended =
        flags == TCP_ACK ? NULL : rb_dpdk_find(tcp_tw_pcbs, arrival->ends);
    if (ended != NULL && ends_time_wait(ended, arrival->tcp, flags)) {
        tcp_abort(ended); /* in this state it sends nothing */
    }
    if (flags == TCP_ACK && rb_dpdk_cookies_are_valid()) {
        accept_cookie(arrival);
    } else if (flags == TCP_SYN) {
        handshakes.answers_by_cookie = handshakes.count >= handshakes.count_max;
        if (handshakes.answers_by_cookie) {
            struct dpdk_tcp_options options;
            rb_dpdk_packet_options((const uint8_t *)arrival->tcp, &options);
            handshakes.cookie =
                rb_dpdk_cookie_make(arrival->ends, lwip_ntohl(arrival->tcp->seqno), &options);
            rb_dpdk_interface_answer(arrival->source_mac); /* invariant 3 */
        }
    }
}

void rb_dpdk_handshake_after(void)
{
    if (!handshakes.answers_by_cookie) {
        return;
    }
    /* lwIP has freed it if it had no memory for the answer. */
    if (handshakes.forgotten != NULL && handshakes.forgotten == tcp_active_pcbs) {
        tcp_abandon(handshakes.forgotten, 0);
    }
    rb_dpdk_interface_answer(NULL);
    handshakes.forgotten = NULL;
    handshakes.answers_by_cookie = false;
}

uint64_t rb_dpdk_handshake_cookie_count(void)
{
    return handshakes.cookie_count;
}

void rb_dpdk_handshakes_start(uint32_t shard_count)
{
    memset(&handshakes, 0, sizeof(handshakes));
    handshakes.count_max = (uint32_t)rb_max(HALF_OPEN_MAX / shard_count, HALF_OPEN_SHARD_MIN);
}
