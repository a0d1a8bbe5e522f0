/* highway.c - HighwayHash as described in its paper (arXiv 1612.06257): each 32 bytes multiply and
 * shuffle four lanes of 64 bits. */
#include "js/archive/highway.h"

#include <endian.h>
#include <string.h>
#if defined(__x86_64__)
#include <immintrin.h>
#endif

static uint64_t half_turn(uint64_t value)
{
    return value >> 32 | value << 32;
}

/* Byte `from` of a lane, as byte `to` of the result. */
static inline uint64_t move(uint64_t lane, unsigned from, unsigned to)
{
    const uint64_t moved = from > to ? lane >> 8 * (from - to) : lane << 8 * (to - from);
    return moved & UINT64_C(0xff) << 8 * to;
}

/* Adds a pair of lanes to another one, bytes in an order that brings the well mixed middle of
 * products to their ends. */
static inline void zip(const uint64_t from[2], uint64_t to[2])
{
    const uint64_t a = from[0], b = from[1];
    to[0] += move(a, 3, 0) | move(b, 4, 1) | move(a, 2, 2) | move(a, 5, 3) | move(b, 6, 4) |
             move(a, 1, 5) | move(b, 7, 6) | move(a, 0, 7);
    to[1] += move(b, 3, 0) | move(a, 4, 1) | move(b, 2, 2) | move(b, 5, 3) | move(b, 1, 4) |
             move(a, 6, 5) | move(b, 0, 6) | move(a, 7, 7);
}

static void mix(struct rb_highway *hash, const uint64_t lanes[4])
{
    for (int i = 0; i < 4; i++) {
        hash->v1[i] += hash->mul0[i] + lanes[i];
        hash->mul0[i] ^= (hash->v1[i] & UINT32_MAX) * (hash->v0[i] >> 32);
        hash->v0[i] += hash->mul1[i];
        hash->mul1[i] ^= (hash->v0[i] & UINT32_MAX) * (hash->v1[i] >> 32);
    }
    zip(hash->v1, hash->v0);
    zip(hash->v1 + 2, hash->v0 + 2);
    zip(hash->v0, hash->v1);
    zip(hash->v0 + 2, hash->v1 + 2);
}

#if defined(__x86_64__)
/* mix_packets() with all four lanes at once. */
__attribute__((target("avx2"))) static void mix_wide(struct rb_highway *hash,
                                                     const uint8_t *packets, size_t count)
{
    const __m256i order = _mm256_broadcastsi128_si256(
        _mm_setr_epi8(3, 12, 2, 5, 14, 1, 15, 0, 11, 4, 10, 13, 9, 6, 8, 7));
    const __m256i turn = _mm256_setr_epi32(5, 4, 7, 6, 1, 0, 3, 2);
    __m256i v0 = _mm256_loadu_si256((const void *)hash->v0);
    __m256i v1 = _mm256_loadu_si256((const void *)hash->v1);
    __m256i mul0 = _mm256_loadu_si256((const void *)hash->mul0);
    __m256i mul1 = _mm256_loadu_si256((const void *)hash->mul1);
    for (size_t i = 0; i < count; i++) {
        const __m256i lanes = packets == NULL
                                  ? _mm256_permutevar8x32_epi32(v0, turn)
                                  : _mm256_loadu_si256((const void *)(packets + 32 * i));
        v1 = _mm256_add_epi64(_mm256_add_epi64(v1, mul0), lanes);
        mul0 = _mm256_xor_si256(mul0, _mm256_mul_epu32(v1, _mm256_srli_epi64(v0, 32)));
        v0 = _mm256_add_epi64(v0, mul1);
        mul1 = _mm256_xor_si256(mul1, _mm256_mul_epu32(v0, _mm256_srli_epi64(v1, 32)));
        v0 = _mm256_add_epi64(v0, _mm256_shuffle_epi8(v1, order));
        v1 = _mm256_add_epi64(v1, _mm256_shuffle_epi8(v0, order));
    }
    _mm256_storeu_si256((void *)hash->v0, v0);
    _mm256_storeu_si256((void *)hash->v1, v1);
    _mm256_storeu_si256((void *)hash->mul0, mul0);
    _mm256_storeu_si256((void *)hash->mul1, mul1);
}
#endif

/* Mixes in `count` packets of 32 bytes; NULL: each is the turned state, as at the end. */
static void mix_packets(struct rb_highway *hash, const uint8_t *packets, size_t count)
{
#if defined(__x86_64__)
    if (__builtin_cpu_supports("avx2") != 0) {
        mix_wide(hash, packets, count);
        return;
    }
#endif
    for (size_t i = 0; i < count; i++) {
        uint64_t lanes[4];
        for (size_t lane = 0; lane < 4; lane++) {
            if (packets != NULL) {
                memcpy(&lanes[lane], packets + 32 * i + 8 * lane, 8);
            }
            lanes[lane] = packets == NULL ? half_turn(hash->v0[lane ^ 2]) : le64toh(lanes[lane]);
        }
        mix(hash, lanes);
    }
}

void rb_highway_init(struct rb_highway *hash, const uint8_t key[RB_HIGHWAY_KEY_BYTES])
{
    static const uint64_t mul0[4] = { 0xdbe6d5d5fe4cce2f, 0xa4093822299f31d0, 0x13198a2e03707344,
                                      0x243f6a8885a308d3 };
    static const uint64_t mul1[4] = { 0x3bd39e10cb0ef593, 0xc0acf169b5f18a8c, 0xbe5466cf34e90c6c,
                                      0x452821e638d01377 };
    struct rb_reader reader = rb_reader_over(rb_slice_of(key, RB_HIGHWAY_KEY_BYTES));
    hash->part_len = 0;
    for (int i = 0; i < 4; i++) {
        uint64_t lane = rb_read_u64(&reader);
        hash->mul0[i] = mul0[i];
        hash->mul1[i] = mul1[i];
        hash->v0[i] = mul0[i] ^ lane;
        hash->v1[i] = mul1[i] ^ half_turn(lane);
    }
}

void rb_highway_add(struct rb_highway *hash, struct rb_slice bytes)
{
    while (bytes.len > 0) {
        size_t room = sizeof(hash->part) - hash->part_len;
        size_t len = bytes.len < room ? bytes.len : room;
        if (len == sizeof(hash->part)) {
            len = bytes.len - bytes.len % sizeof(hash->part);
            mix_packets(hash, bytes.ptr, len / sizeof(hash->part));
        } else {
            memcpy(hash->part + hash->part_len, bytes.ptr, len);
            hash->part_len += len;
        }
        bytes = rb_slice_of(bytes.ptr + len, bytes.len - len);
        if (hash->part_len == sizeof(hash->part)) {
            mix_packets(hash, hash->part, 1);
            hash->part_len = 0;
        }
    }
}

/* Mixes in the remaining 1 to 31 bytes, in a packet that includes their number. */
static void mix_rest(struct rb_highway *hash)
{
    size_t len = hash->part_len, whole = len & ~(size_t)3, odd = len & 3;
    const uint8_t *rest = hash->part + whole;
    uint8_t packet[32] = { 0 };
    for (int i = 0; i < 4; i++) {
        uint32_t low = (uint32_t)hash->v1[i], high = (uint32_t)(hash->v1[i] >> 32);
        hash->v0[i] += ((uint64_t)len << 32) + len;
        low = low << len | low >> (32 - len);
        high = high << len | high >> (32 - len);
        hash->v1[i] = (uint64_t)high << 32 | low;
    }
    memcpy(packet, hash->part, whole);
    if (len >= 16) {
        memcpy(packet + 28, hash->part + len - 4, 4);
    } else if (odd != 0) {
        packet[16] = rest[0];
        packet[17] = rest[odd >> 1];
        packet[18] = rest[odd - 1];
    }
    mix_packets(hash, packet, 1);
}

uint64_t rb_highway_end(struct rb_highway *hash)
{
    if (hash->part_len > 0) {
        mix_rest(hash);
    }
    mix_packets(hash, NULL, 4);
    return hash->v0[0] + hash->v1[0] + hash->mul0[0] + hash->mul1[0];
}
