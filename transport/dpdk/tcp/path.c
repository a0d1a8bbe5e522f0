/* path.c - a binary search for the path's limit, between `mss` and `high`.
 *
 * 1. A timeout does not say whether the path is narrow or was down. So the sender falls back to a
 *    safe size at once, and its first probe has the former one: after an outage that is all.
 * 2. A probe is an ordinary segment, only longer. It has got through if it is acknowledged without
 *    a retransmission.
 */
#include "transport/dpdk/tcp/path.h"

#include "base/duration.h"
#include "base/number.h"

#define MTU_BASE 1280 /* also the least of IPv6 */
#define MTU_LEAST_IPV4 576
#define CLOSE_ENOUGH_BYTES 16
#define REOPEN_NS (600 * (uint64_t)RB_SECOND_NS)

void rb_tcp_path_init(struct rb_tcp_path *path, uint32_t mss, uint32_t header_bytes, bool ipv6)
{
    *path = (struct rb_tcp_path){
        .mss = (uint16_t)mss,
        .full = (uint16_t)mss,
        .base = (uint16_t)rb_min(mss, MTU_BASE - header_bytes),
        .least = (uint16_t)rb_min(mss, (ipv6 ? MTU_BASE : MTU_LEAST_IPV4) - header_bytes),
        .high = (uint16_t)mss,
    };
}

static bool is_probing(const struct rb_tcp_path *path)
{
    return path->probe.begin != path->probe.end;
}

bool rb_tcp_path_narrow(struct rb_tcp_path *path, uint32_t mss, uint64_t now_ns)
{
    mss = (uint32_t)rb_max(mss, path->least);
    if (mss < path->high) {
        path->high = (uint16_t)mss;
        path->halves = false;
        path->probe.end = path->probe.begin;
        path->reopen_ns = now_ns + REOPEN_NS;
    }
    const bool narrows = mss < path->mss;
    path->mss = narrows ? (uint16_t)mss : path->mss;
    return narrows;
}

/* Invariant 1. */
void rb_tcp_path_timeout(struct rb_tcp_path *path, uint32_t bytes)
{
    const uint16_t safe = rb_min(path->mss, bytes) > path->base ? path->base : path->least;
    path->probe.end = path->probe.begin;
    if (bytes > safe) {
        path->mss = safe;
        path->halves = false;
    }
}

uint32_t rb_tcp_path_probe_bytes(struct rb_tcp_path *path, uint64_t now_ns)
{
    if (path->mss == path->full || is_probing(path)) {
        return 0;
    }
    if (now_ns >= path->reopen_ns && path->high < path->full) {
        path->high = path->full;
        path->halves = false;
    }
    if (!path->halves) {
        return path->high > path->mss ? path->high : 0;
    }
    return path->high > path->mss + CLOSE_ENOUGH_BYTES ? (path->mss + path->high) / 2U : 0;
}

/* Invariant 2. */
void rb_tcp_path_acknowledged(struct rb_tcp_path *path, uint32_t seq)
{
    if (is_probing(path) && !rb_tcp_before(seq, path->probe.end)) {
        path->mss = (uint16_t)(path->probe.end - path->probe.begin);
        path->probe.end = path->probe.begin;
    }
}

void rb_tcp_path_retransmitted(struct rb_tcp_path *path, struct rb_tcp_range range, uint64_t now_ns)
{
    if (is_probing(path) && rb_tcp_before(range.begin, path->probe.end) &&
        rb_tcp_before(path->probe.begin, range.end)) {
        path->high = (uint16_t)(path->probe.end - path->probe.begin - 1);
        path->halves = true;
        path->probe.end = path->probe.begin;
        path->reopen_ns = now_ns + REOPEN_NS;
    }
}
