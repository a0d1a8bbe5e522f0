/* stream.c - joins lwIP's pcb and our sender.
 *
 * 1. lwIP never sees the bytes that we send. We advance its `snd_nxt` for them, so it accepts their
 *    acknowledgements and puts its FIN behind them.
 * 2. We see each segment before lwIP does (rb_lwip_on_arrival), and send only after lwIP has, so
 *    that our segments carry its acknowledgement.
 * 3. A turn sends TURN_SEGMENTS_MAX segments at most, and each stream gets a share.
 * 4. The receive window starts at WINDOW_FIRST_BYTES, and grows to four times what the owner reads
 *    in a round trip: twice for the peer's slow start, and twice for bytes behind a lost segment.
 */
#include "transport/dpdk/stream.h"

#include "arch/hooks.h"
#include "base/wheel.h"
#include "lwip/priv/tcp_priv.h"
#include "lwip/sys.h"
#include "ringbus/check.h"
#include "transport/dpdk/handshake.h"

#define STREAMS_PER_SLAB 128
#define TURN_SEGMENTS_MAX 512
#define STREAM_SEGMENTS_MAX 128
#define MSS_MIN 128 /* a peer that asks for less would only cause work */
#define WINDOW_FIRST_BYTES (256U << 10)
#define WINDOW_PERIOD_MIN_NS 10000000U
#define EARLY_SEGMENTS_MAX 1024 /* out of order, after joining */
#define EARLY_JOINED_MIN_BYTES 512
#define TIMESTAMP_VALID_TICKS (24 * 86400 * 1000U / TCP_SLOW_INTERVAL) /* RFC 7323, 5.5 */

struct stream {
    struct tcp_pcb *pcb;
    struct rb_list due_link;
    struct rb_timer timer;
    uint64_t period_ns;                  /* invariant 4: when the measurement began */
    uint32_t period_bytes, window_bytes; /* read since then; the whole receive window */
    bool owes_fin;
    bool wants_room; /* the owner has more bytes than the sender has taken */
    struct rb_tcp_sender sender;
};

struct streams {
    uint32_t window_bytes_max;
    uint64_t retransmit_count;
    struct rb_list due;
    struct rb_pool pool;
    struct rb_tcp_sender_pools sender_pools;
    struct rb_wheel wheel;
};

static _Thread_local struct streams streams;

static void free_stream(u8_t id, void *data)
{
    struct stream *stream = data;
    rb_list_remove(&stream->due_link);
    rb_wheel_disarm(&streams.wheel, &stream->timer);
    rb_tcp_sender_deinit(&stream->sender);
    rb_pool_release(&streams.pool, stream);
}

static const struct tcp_ext_arg_callbacks stream_callbacks = { .destroy = free_stream };

/* NULL before the end of the handshake. */
static struct stream *stream_of(const struct tcp_pcb *pcb)
{
    return pcb->ext_args[0].callbacks == &stream_callbacks ? pcb->ext_args[0].data : NULL;
}

static void make_due(struct stream *stream)
{
    if (rb_list_empty(&stream->due_link)) {
        rb_list_append(&streams.due, &stream->due_link);
    }
}

static uint32_t tcp_header_bytes(const struct tcp_pcb *pcb)
{
    return TCP_HLEN + ((pcb->flags & TF_TIMESTAMP) != 0 ? LWIP_TCP_OPT_LEN_TS_OUT : 0);
}

static uint32_t headers_bytes(const struct tcp_pcb *pcb)
{
    return (IP_IS_V6_VAL(pcb->remote_ip) ? IP6_HLEN : IP_HLEN) + tcp_header_bytes(pcb);
}

/* ---- segments out ---- */

/* lwIP adds the headers below TCP, and the interface copies all before this returns. */
static bool transmit(struct tcp_pcb *pcb, const struct rb_tcp_segment *segment, bool push)
{
    struct {
        struct pbuf pbuf;
        uint8_t lower_headers[LWIP_MEM_ALIGN_SIZE(PBUF_IP)];
        struct tcp_hdr tcp;
        uint32_t timestamps[3];
    } head;
    struct pbuf parts[RB_TCP_SEGMENT_PARTS_MAX];
    const uint16_t header_bytes = (uint16_t)tcp_header_bytes(pcb);
    uint16_t left = (uint16_t)(segment->range.end - segment->range.begin);
    head.pbuf = (struct pbuf){ .next = left > 0 ? parts : NULL,
                               .payload = &head.tcp,
                               .tot_len = header_bytes + left,
                               .len = header_bytes,
                               .type_internal = (u8_t)PBUF_RAM,
                               .ref = 1 };
    for (uint32_t i = 0; i < segment->part_count; i++) {
        const uint16_t len = (uint16_t)segment->parts[i].len;
        parts[i] = (struct pbuf){ .next = left > len ? &parts[i + 1] : NULL,
                                  .payload = (void *)(uintptr_t)segment->parts[i].ptr,
                                  .tot_len = left,
                                  .len = len,
                                  .type_internal = (u8_t)PBUF_REF,
                                  .ref = 1 };
        left -= len;
    }
    head.tcp = (struct tcp_hdr){
        .src = lwip_htons(pcb->local_port),
        .dest = lwip_htons(pcb->remote_port),
        .seqno = lwip_htonl(segment->range.begin),
        .ackno = lwip_htonl(pcb->rcv_nxt),
        .wnd = lwip_htons(TCPWND_MIN16(RCV_WND_SCALE(pcb, pcb->rcv_ann_wnd))),
    };
    TCPH_HDRLEN_FLAGS_SET(&head.tcp, header_bytes / 4, TCP_ACK | (push ? TCP_PSH : 0));
    head.timestamps[0] = lwip_htonl(LWIP_TCP_OPT_NOP << 24 | LWIP_TCP_OPT_NOP << 16 |
                                    LWIP_TCP_OPT_TS << 8 | LWIP_TCP_OPT_LEN_TS);
    head.timestamps[1] = lwip_htonl(sys_now());
    head.timestamps[2] = lwip_htonl(pcb->ts_recent);
    NETIF_SET_HINTS(netif_default, &pcb->netif_hints);
    const err_t err = ip_output_if(&head.pbuf, &pcb->local_ip, &pcb->remote_ip, pcb->ttl, pcb->tos,
                                   IP_PROTO_TCP, netif_default);
    NETIF_RESET_HINTS(netif_default);
    if (err == ERR_OK && segment->part_count > 0) { /* a peer discards a window probe */
        tcp_clear_flags(pcb, TF_ACK_DELAY | TF_ACK_NOW);
        pcb->rcv_ann_right_edge = pcb->rcv_nxt + pcb->rcv_ann_wnd;
        pcb->ts_lastacksent = pcb->rcv_nxt;
    }
    return err == ERR_OK;
}

static void send_fin_when_due(struct stream *stream)
{
    struct tcp_pcb *pcb = stream->pcb;
    if (stream->owes_fin && stream->sender.unacknowledged.end == stream->sender.buffer.end) {
        stream->owes_fin = false;
        rb_dpdk_enter(rb_dpdk_bucket(dpdk_ends_of(pcb)));
        pcb->cwnd = streams.window_bytes_max; /* lwIP's own would hold the FIN back */
        (void)tcp_shutdown(pcb, 0, 1);        /* without memory for it now, lwIP's timer does it */
    }
}

/* Sends what the windows allow, and returns the number of segments. */
static uint32_t pump(struct stream *stream, uint64_t now_ns)
{
    struct tcp_pcb *pcb = stream->pcb;
    struct rb_tcp_sender *sender = &stream->sender;
    struct rb_tcp_segment segment;
    uint32_t count = 0;
    for (;; count++) {
        const uint32_t unsent = sender->buffer.end - sender->unacknowledged.end;
        if (pcb->sent != NULL && unsent <= RB_TCP_SENDER_UNSENT_MAX * 3 / 4) {
            (void)pcb->sent(pcb->callback_arg, pcb, 0);
        }
        if (!rb_tcp_sender_peek(sender, now_ns, &segment)) {
            break;
        }
        if (count == STREAM_SEGMENTS_MAX || !rb_dpdk_interface_has_room() ||
            !transmit(pcb, &segment, segment.range.end == sender->buffer.end)) {
            make_due(stream);
            break;
        }
        rb_tcp_sender_commit(sender, now_ns, &segment);
        streams.retransmit_count += segment.retransmitted;
        if (rb_tcp_before(pcb->snd_nxt, segment.range.end)) { /* invariant 1 */
            pcb->snd_nxt = pcb->snd_lbb = segment.range.end;
        }
    }
    send_fin_when_due(stream);
    const uint64_t due_ns = rb_tcp_sender_deadline(sender);
    if (due_ns < (rb_timer_armed(&stream->timer) ? stream->timer.due_ns : UINT64_MAX)) {
        rb_wheel_arm(&streams.wheel, &stream->timer, due_ns);
    }
    return count;
}

size_t rb_dpdk_stream_append(struct tcp_pcb *pcb, struct rb_slice bytes)
{
    struct stream *stream = stream_of(pcb);
    const size_t taken = rb_tcp_sender_append(&stream->sender, bytes);
    stream->wants_room = taken < bytes.len;
    return taken;
}

void rb_dpdk_stream_push(struct tcp_pcb *pcb)
{
    (void)pump(stream_of(pcb), rb_dpdk_stack_clock());
}

void rb_dpdk_stream_shut(struct tcp_pcb *pcb, bool orphan)
{
    struct stream *stream = stream_of(pcb);
    if (orphan) {
        stream->sender.orphan = true;
        tcp_set_flags(pcb, TF_RXCLOSED); /* lwIP resets a peer that sends on */
    }
    stream->owes_fin = pcb->state == ESTABLISHED || pcb->state == CLOSE_WAIT;
    send_fin_when_due(stream);
}

void rb_dpdk_stream_narrow(struct tcp_pcb *pcb, const struct dpdk_too_big *report)
{
    struct stream *stream = stream_of(pcb);
    if (stream != NULL) {
        rb_tcp_sender_narrow(&stream->sender, rb_dpdk_stack_now(), report->seq,
                             report->mtu - (uint32_t)rb_min(report->mtu, headers_bytes(pcb)));
        make_due(stream);
    }
}

uint64_t rb_dpdk_stream_timeout_ns(const struct tcp_pcb *pcb)
{
    const struct stream *stream = stream_of(pcb);
    return stream == NULL ? RB_TCP_RTO_MIN_NS : stream->sender.rtt.timeout_ns;
}

/* Invariant 3. A timer or a stream that sends nothing counts as a segment. */
void rb_dpdk_streams_run(uint64_t now_ns)
{
    struct rb_timer *timer;
    for (uint32_t i = 0;
         i < TURN_SEGMENTS_MAX && (timer = rb_wheel_expire(&streams.wheel, now_ns)) != NULL; i++) {
        struct stream *stream = RB_CONTAINER(timer, struct stream, timer);
        if (rb_tcp_sender_expire(&stream->sender, now_ns)) {
            make_due(stream);
        } else {
            rb_dpdk_enter(rb_dpdk_bucket(dpdk_ends_of(stream->pcb)));
            tcp_abort(stream->pcb);
        }
    }
    for (uint32_t count = 0; count < TURN_SEGMENTS_MAX && !rb_list_empty(&streams.due) &&
                             rb_dpdk_interface_has_room();) {
        count += 1 + pump(RB_CONTAINER(rb_list_pop(&streams.due), struct stream, due_link), now_ns);
    }
}

/* ---- segments in ---- */

/* Invariant 4. */
void rb_dpdk_stream_read(struct tcp_pcb *pcb, size_t bytes)
{
    struct stream *stream = stream_of(pcb);
    if (stream == NULL) {
        return;
    }
    const uint64_t now_ns = rb_dpdk_stack_now(), rtt_ns = stream->sender.rtt.min_ns;
    const uint64_t elapsed_ns = now_ns - stream->period_ns;
    stream->period_bytes += (uint32_t)bytes;
    if (elapsed_ns >= rb_max(rtt_ns, WINDOW_PERIOD_MIN_NS)) {
        const uint64_t wanted =
            rb_min((uint64_t)(4.0 * stream->period_bytes * (double)rtt_ns / (double)elapsed_ns),
                   TCP_WND_MAX(pcb));
        if (wanted > stream->window_bytes) {
            bytes += wanted - stream->window_bytes;
            stream->window_bytes = (uint32_t)wanted;
        }
        stream->period_ns = now_ns;
        stream->period_bytes = 0;
    }
    while (bytes > 0) {
        const uint16_t part = (uint16_t)rb_min(bytes, UINT16_MAX);
        tcp_recved(pcb, part);
        bytes -= part;
    }
}

/* Whether lwIP may keep a segment that comes out of order. lwIP walks all that it has kept for each
 * one, so we join them first. It also aborts the process if one reaches beyond the window. */
static bool may_keep_early(struct tcp_pcb *pcb, uint32_t end)
{
    uint32_t count = 0;
    for (struct tcp_seg *seg = pcb->ooseq, *next; seg != NULL; seg = seg->next, count++) {
        while ((next = seg->next) != NULL && seg->tcphdr->seqno + seg->len == next->tcphdr->seqno &&
               next->len >= EARLY_JOINED_MIN_BYTES && seg->len + next->len < UINT16_MAX &&
               ((TCPH_FLAGS(seg->tcphdr) | TCPH_FLAGS(next->tcphdr)) & TCP_FIN) == 0) {
            pbuf_cat(seg->p, next->p);
            seg->len += next->len;
            seg->next = next->next;
            next->p = NULL;
            tcp_seg_free(next);
        }
    }
    return count < EARLY_SEGMENTS_MAX && !rb_tcp_before(pcb->rcv_nxt + pcb->rcv_wnd, end);
}

static void acknowledge(struct stream *stream, const struct tcp_hdr *header,
                        const struct dpdk_tcp_options *options, bool has_data)
{
    struct tcp_pcb *pcb = stream->pcb;
    const uint32_t data_end = stream->sender.unacknowledged.end; /* a FIN may lie behind it */
    struct rb_tcp_ack ack = { .seq = header->seqno,
                              .ack = header->ackno == pcb->snd_nxt ? data_end : header->ackno,
                              .window_bytes = (uint32_t)SND_WND_SCALE(pcb, header->wnd),
                              .has_data = has_data,
                              .block_count = options->block_count };
    for (uint32_t i = 0; i < ack.block_count; i++) {
        ack.blocks[i] = options->blocks[i];
        ack.blocks[i].end = ack.blocks[i].end == pcb->snd_nxt ? data_end : ack.blocks[i].end;
    }
    const bool was_busy = !rb_tcp_sender_is_done(&stream->sender);
    rb_tcp_sender_acknowledge(&stream->sender, rb_dpdk_stack_now(), &ack);
    if ((pcb->flags & TF_FIN) == 0) {
        pcb->lastack = stream->sender.unacknowledged.begin;
    }
    if (was_busy && (!rb_tcp_sender_is_done(&stream->sender) || stream->wants_room)) {
        make_due(stream);
    }
}

/* Invariant 2. With an error, lwIP drops the segment. */
err_t rb_lwip_on_arrival(struct tcp_pcb *pcb, const struct tcp_hdr *header, const struct pbuf *data)
{
    struct stream *stream = pcb->state == LISTEN || pcb->state == TIME_WAIT ? NULL : stream_of(pcb);
    const uint8_t flags = TCPH_FLAGS(header);
    if (stream == NULL || (flags & (TCP_RST | TCP_SYN)) != 0) {
        return ERR_OK;
    }
    struct dpdk_tcp_options options;
    rb_dpdk_packet_options((const uint8_t *)header, &options);
    const uint32_t len = data->tot_len + ((flags & TCP_FIN) != 0), range = streams.window_bytes_max;
    const bool is_old = options.has_timestamp && (pcb->flags & TF_TIMESTAMP) != 0 &&
                        rb_tcp_before(options.timestamp, pcb->ts_recent) &&
                        tcp_ticks - pcb->tmr < TIMESTAMP_VALID_TICKS;
    /* PAWS (RFC 7323, 5.3), and numbers that a blind attacker has guessed (RFC 5961, 5). */
    if (is_old || (flags & TCP_ACK) == 0 || pcb->snd_nxt - header->ackno > 2 * range ||
        header->seqno - pcb->rcv_nxt + range > 2 * range) {
        if (len > 0) {
            (void)tcp_send_empty_ack(pcb);
        }
        return ERR_VAL;
    }
    acknowledge(stream, header, &options, len > 0);
    if (len > 0 && rb_tcp_before(pcb->rcv_nxt, header->seqno) &&
        !may_keep_early(pcb, header->seqno + len)) {
        (void)tcp_send_empty_ack(pcb);
        return ERR_VAL;
    }
    /* While its window is closed, lwIP answers each acknowledgement; two would never stop. */
    const bool echoes = len == 0 && pcb->rcv_wnd == 0 && header->seqno == pcb->rcv_nxt;
    return echoes && (pcb->flags & TF_FIN) == 0 ? ERR_VAL : ERR_OK;
}

/* ---- begin and end ---- */

bool rb_dpdk_stream_open(struct tcp_pcb *pcb)
{
    struct stream *stream = rb_pool_acquire(&streams.pool);
    if (stream == NULL) {
        return false;
    }
    const struct rb_tcp_sender_options options = {
        .first_seq = pcb->snd_nxt,
        .peer_seq = pcb->rcv_nxt - 1,
        .peer_window_bytes = pcb->snd_wnd,
        .mss = (uint32_t)rb_max(pcb->mss, MSS_MIN) + TCP_HLEN - tcp_header_bytes(pcb),
        .header_bytes = headers_bytes(pcb),
        .buffer_bytes_max = streams.window_bytes_max,
        .rtt_ns = rb_dpdk_handshake_end(pcb),
        .ipv6 = IP_IS_V6_VAL(pcb->remote_ip),
        .selective = (pcb->flags & TF_SACK) != 0,
        .syn_repeated = pcb->nrtx > 0,
    };
    pcb->nrtx = 0;
    pcb->rcv_wnd = pcb->rcv_ann_wnd = (uint32_t)rb_min(pcb->rcv_wnd, WINDOW_FIRST_BYTES);
    pcb->rcv_ann_right_edge = pcb->rcv_nxt + pcb->rcv_wnd; /* the SYN has announced less */
    *stream = (struct stream){ .pcb = pcb,
                               .period_ns = rb_dpdk_stack_now(),
                               .window_bytes = pcb->rcv_wnd };
    rb_list_init(&stream->due_link);
    rb_timer_init(&stream->timer, 0);
    rb_tcp_sender_init(&stream->sender, &streams.sender_pools, &options);
    tcp_ext_arg_set_callbacks(pcb, 0, &stream_callbacks);
    tcp_ext_arg_set(pcb, 0, stream);
    return true;
}

uint32_t rb_dpdk_streams_count(uint64_t *ret_retransmit_count)
{
    size_t count = streams.sender_pools.flights.used_count;
    for (uint32_t i = 0; i < RB_TCP_CHUNK_CLASSES; i++) {
        count += streams.sender_pools.chunks.classes[i].used_count;
    }
    *ret_retransmit_count = streams.retransmit_count;
    return (uint32_t)count;
}

void rb_dpdk_streams_start(const struct dpdk_port_view *view, struct rb_budget *budget)
{
    streams.window_bytes_max = view->window_bytes;
    streams.retransmit_count = 0;
    rb_list_init(&streams.due);
    rb_pool_init(&streams.pool, budget, sizeof(struct stream), STREAMS_PER_SLAB);
    rb_tcp_sender_pools_init(&streams.sender_pools, budget);
    rb_wheel_init(&streams.wheel, rb_dpdk_stack_now());
}

void rb_dpdk_streams_stop(void)
{
    rb_tcp_sender_pools_deinit(&streams.sender_pools);
    rb_pool_deinit(&streams.pool);
}
