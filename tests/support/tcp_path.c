/* tcp_path.c - see tcp_path.h. The path has one bottleneck, whose queue drops from its tail. */
#include "tcp_path.h"

#include <stdlib.h>
#include <string.h>

#include "test.h"

#define PATTERN_BYTES 65521 /* a prime, so a byte at a wrong offset shows */
#define DELAYED_ACK_NS (40 * PATH_MS)
#define BUFFER_BYTES (8U << 20)

static uint8_t pattern[2 * PATTERN_BYTES];

struct path *path_open(uint64_t seed, struct path_options options,
                       struct rb_tcp_sender_options sender)
{
    struct path *path = calloc(1, sizeof(*path));
    assert_non_null(path);
    for (size_t i = 0; i < sizeof(pattern); i++) {
        pattern[i] = (uint8_t)(i % PATTERN_BYTES * 2654435761U >> 13);
    }
    path->options = options;
    path->now_ns = 1000 * PATH_MS;
    rb_env_seed(&path->draw, seed);
    path->first_seq = sender.first_seq = UINT32_MAX - (uint32_t)rb_env_below(&path->draw, 300000);
    sender.peer_window_bytes = options.window_bytes;
    sender.mss = PATH_MSS;
    sender.header_bytes = 1500 - PATH_MSS;
    sender.buffer_bytes_max = BUFFER_BYTES;
    rb_tcp_sender_pools_init(&path->pools, &path->budget);
    rb_tcp_sender_init(&path->sender, &path->pools, &sender);
    return path;
}

void path_close(struct path *path)
{
    rb_tcp_sender_deinit(&path->sender);
    rb_tcp_sender_pools_deinit(&path->pools);
    assert_int_equal(path->budget.used_bytes, 0);
    free(path);
}

void path_check_flights(const struct rb_tcp_sender *sender)
{
    const struct rb_tcp_flights *flights = &sender->flights;
    const struct rb_tcp_flight *last = NULL;
    uint32_t bytes[2] = { 0 }, count = 0, end = sender->unacknowledged.begin;
    for (const struct rb_tcp_flight *flight = flights->first; flight != NULL;
         flight = flight->next) {
        assert_true(!rb_tcp_before(flight->range.begin, end) &&
                    rb_tcp_before(flight->range.begin, flight->range.end));
        end = flight->range.end;
        bytes[flight->lost] += end - flight->range.begin;
        last = flight;
        count++;
    }
    assert_false(rb_tcp_before(sender->unacknowledged.end, end));
    assert_true(last == flights->last && count == flights->count &&
                count <= RB_TCP_FLIGHTS_MAX + 1);
    assert_true(bytes[false] == flights->pipe_bytes && bytes[true] == flights->lost_bytes);
}

/* ---- the path ---- */

static void launch(struct path *path, struct path_lane *lane, struct path_packet packet)
{
    if (path->options.down || rb_env_below(&path->draw, 1000) < path->options.loss_per_mille) {
        return;
    }
    assert_true(lane->tail - lane->head < PATH_PACKETS);
    packet.due_ns +=
        path->options.rtt_ns / 2 + rb_env_below(&path->draw, path->options.jitter_ns + 1);
    uint32_t at = lane->tail++;
    for (; at != lane->head && lane->packets[(at - 1) % PATH_PACKETS].due_ns > packet.due_ns;
         at--) {
        lane->packets[at % PATH_PACKETS] = lane->packets[(at - 1) % PATH_PACKETS];
    }
    lane->packets[at % PATH_PACKETS] = packet;
}

static uint64_t next_of(const struct path_lane *lane)
{
    return lane->head == lane->tail ? UINT64_MAX : lane->packets[lane->head % PATH_PACKETS].due_ns;
}

static void forward(struct path *path, struct rb_tcp_range range)
{
    const struct path_options *options = &path->options;
    const uint64_t bytes = range.end - range.begin,
                   begin_ns = rb_max(path->link_free_ns, path->now_ns);
    if (options->mss != 0 && bytes > options->mss) {
        if (options->icmp) {
            launch(path, &path->back,
                   (struct path_packet){ path->now_ns, range, .too_big_mss = options->mss });
        }
    } else if ((begin_ns - path->now_ns) * options->bytes_per_second / (1000 * PATH_MS) >
               options->queue_bytes) {
        path->dropped_count++;
    } else {
        path->link_free_ns = begin_ns + bytes * 1000 * PATH_MS / options->bytes_per_second;
        launch(path, &path->there, (struct path_packet){ path->link_free_ns, range });
    }
}

/* ---- the receiver ---- */

static uint32_t window_end_of(const struct path *path)
{
    return path->first_seq + (uint32_t)path->read_bytes + path->options.window_bytes;
}

static void acknowledge(struct path *path, const struct rb_tcp_range *duplicate)
{
    struct rb_tcp_ack ack = { .ack = path->first_seq + (uint32_t)path->received_bytes };
    ack.window_bytes = window_end_of(path) - ack.ack;
    if (path->sender.selective && duplicate != NULL) {
        ack.blocks[ack.block_count++] = *duplicate;
    }
    for (uint32_t i = 0; path->sender.selective && i < path->early_count && ack.block_count < 3;
         i++) {
        ack.blocks[ack.block_count++] = path->early[i];
    }
    path->delayed_ack_ns = 0;
    launch(path, &path->back, (struct path_packet){ .due_ns = path->now_ns, .ack = ack });
}

static void receive(struct path *path, const struct rb_tcp_range segment)
{
    const uint32_t next = path->first_seq + (uint32_t)path->received_bytes;
    const bool in_order = segment.begin == next && path->early_count == 0;
    struct rb_tcp_range range = segment;
    if (!rb_tcp_before(next, range.end)) {
        acknowledge(path, range.begin == range.end ? NULL : &segment);
        return;
    }
    uint32_t kept = 0;
    for (uint32_t i = 0; i < path->early_count; i++) {
        const struct rb_tcp_range other = path->early[i];
        if (rb_tcp_before(other.end, range.begin) || rb_tcp_before(range.end, other.begin)) {
            path->early[kept++] = other;
        } else {
            range.begin = rb_tcp_before(other.begin, range.begin) ? other.begin : range.begin;
            range.end = rb_tcp_before(range.end, other.end) ? other.end : range.end;
        }
    }
    if (rb_tcp_before(next, range.begin)) {
        assert_true(kept < PATH_HOLES);
        memmove(path->early + 1, path->early, kept++ * sizeof(range));
        path->early[0] = range;
    } else {
        path->received_bytes += range.end - next;
    }
    path->early_count = kept;
    path->read_bytes = path->options.reader_waits ? path->read_bytes : path->received_bytes;
    if (in_order && path->delayed_ack_ns == 0) {
        path->delayed_ack_ns = path->now_ns + DELAYED_ACK_NS;
    } else {
        acknowledge(path, NULL);
    }
}

/* ---- the sender ---- */

static void check_segment(const struct path *path, const struct rb_tcp_segment *segment)
{
    uint64_t offset = path->taken_bytes - (path->sender.buffer.end - segment->range.begin);
    size_t len = 0;
    for (uint32_t i = 0; i < segment->part_count; i++) {
        const struct rb_slice part = segment->parts[i];
        assert_true(memcmp(part.ptr, pattern + (offset + len) % PATTERN_BYTES, part.len) == 0);
        len += part.len;
    }
    assert_true(len == segment->range.end - segment->range.begin && len <= PATH_MSS);
    assert_false(rb_tcp_before(window_end_of(path), segment->range.end));
}

static void send_what_may_leave(struct path *path)
{
    struct rb_tcp_segment segment;
    for (;;) {
        const size_t len = rb_min(path->offered_bytes - path->taken_bytes, PATTERN_BYTES);
        path->taken_bytes += rb_tcp_sender_append(
            &path->sender, rb_slice_of(pattern + path->taken_bytes % PATTERN_BYTES, len));
        if (!rb_tcp_sender_peek(&path->sender, path->now_ns, &segment)) {
            break;
        }
        check_segment(path, &segment);
        rb_tcp_sender_commit(&path->sender, path->now_ns, &segment);
        path->segment_count++;
        path->retransmitted_count += segment.retransmitted;
        forward(path, segment.range);
    }
    const uint64_t ns = rb_tcp_sender_deadline(&path->sender); /* timers tick each millisecond */
    path->deadline_ns = ns == UINT64_MAX ? ns : (ns + PATH_MS - 1) / PATH_MS * PATH_MS;
}

static void step(struct path *path)
{
    if (next_of(&path->there) <= path->now_ns) {
        receive(path, path->there.packets[path->there.head++ % PATH_PACKETS].range);
    }
    if (path->delayed_ack_ns != 0 && path->delayed_ack_ns <= path->now_ns) {
        acknowledge(path, NULL);
    }
    if (next_of(&path->back) <= path->now_ns) {
        const struct path_packet *packet = &path->back.packets[path->back.head++ % PATH_PACKETS];
        if (packet->too_big_mss != 0) {
            rb_tcp_sender_narrow(&path->sender, path->now_ns, packet->range.begin,
                                 packet->too_big_mss);
        } else {
            rb_tcp_sender_acknowledge(&path->sender, path->now_ns, &packet->ack);
        }
    }
    if (path->deadline_ns <= path->now_ns) {
        path->gone = !rb_tcp_sender_expire(&path->sender, path->now_ns);
    }
    send_what_may_leave(path);
    if (rb_env_below(&path->draw, 16) == 0) {
        path_check_flights(&path->sender);
    }
}

void path_run(struct path *path, uint64_t ns)
{
    const uint64_t end_ns = path->now_ns + ns;
    if (!path->options.reader_waits && path->read_bytes != path->received_bytes) {
        path->read_bytes = path->received_bytes;
        acknowledge(path, NULL);
    }
    send_what_may_leave(path);
    while (!path->gone && path->now_ns < end_ns &&
           !(path->taken_bytes == path->offered_bytes && rb_tcp_sender_is_done(&path->sender))) {
        const uint64_t packet_ns = rb_min(next_of(&path->there), next_of(&path->back));
        const uint64_t timer_ns =
            rb_min(path->deadline_ns, rb_or_default(path->delayed_ack_ns, end_ns));
        path->now_ns = rb_max(path->now_ns, rb_min(rb_min(packet_ns, timer_ns), end_ns));
        step(path);
    }
}
