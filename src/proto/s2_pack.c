/* s2_pack.c - compresses blocks of S2 streams.
 *
 * A block is searched from its beginning for bytes that it had before. New ones go out as a literal, others as a copy (s2.c has the
 * elements). The levels differ in the search:
 *
 *   fast    the last place with the same 6 bytes; the first match is taken
 *   better  the last places with the same 8 and the same 4 bytes; a longer match one byte on is preferred
 *   best    up to CHAIN_STEPS places with the same 4 bytes, likewise
 *
 * All try the distance of the last copy, too: naming it costs a byte less, and messages of one kind differ in a few places only.
 * Blocks of 64 KiB, since 1 MiB saves only 1 to 4 percent more of JSON messages.
 *
 * 1. Tables are not cleared between blocks: positions count on from block to block, and what lies before `base` is of an earlier one.
 * 2. A block that saves less than 1/32 is stored as it is; so is one of a few bytes. No more than that is ever written to `out`.
 */
#include "proto/s2.h"

#include "base/varint.h"
#include "ringbus/check.h"

#include "proto/line.h"
#include "base/number.h"

#define SHORT_BITS 14
#define LONG_BITS 15
#define CHAIN_BITS 15
#define FAST_BYTES 6  /* of which `shorts` has the hash, at the level fast */
#define SHORT_BYTES 4 /* at the others */
#define CHAIN_STEPS 16
#define BETTER_ENOUGH 12 /* bytes of a match that ends the search */
#define BEST_ENOUGH 256
#define PACK_MIN 24           /* bytes; shorter blocks are stored */
#define ELEMENT_MAX 16        /* bytes of a literal's tag and a copy, with room to spare */
#define UNMATCHED_END_BYTES 8 /* bytes at the end where no match begins: words are read whole */
#define POSITIONS_MAX (UINT32_MAX - 2 * RB_S2_WRITE_MAX)

struct rb_s2_packer {
    struct rb_budget *budget;
    uint32_t base; /* position of the block's first byte in the tables */
    uint32_t shorts[1 << SHORT_BITS], longs[1 << LONG_BITS], chains[1 << CHAIN_BITS];
    /* Of each position in the block: the distance to the one before it in its chain; 0: it is the first. */
    uint16_t before[RB_S2_WRITE_MAX];
    uint8_t joined[RB_S2_WRITE_MAX];
};

enum rb_err rb_s2_packer_create(struct rb_budget *budget, struct rb_s2_packer **ret_packer)
{
    struct rb_s2_packer *packer = rb_alloc(budget, sizeof(*packer));
    if (packer == NULL) {
        return RB_ERR_MEMORY;
    }
    memset(packer, 0, sizeof(*packer));
    packer->budget = budget;
    packer->base = 1;
    *ret_packer = packer;
    return RB_OK;
}

void rb_s2_packer_destroy(struct rb_s2_packer *packer)
{
    if (packer != NULL) {
        rb_free(packer->budget, packer, sizeof(*packer));
    }
}

/* ---- bytes ---- */

/* Of the first `bytes` of a word. */
static inline uint32_t hash(uint64_t word, int bytes, int bits)
{
    return (uint32_t)((word << (64 - 8 * bytes)) * UINT64_C(0x9e3779b185ebca87) >> (64 - bits));
}

/* ---- elements ---- */

/* A block on its way. */
struct pack {
    const uint8_t *src;
    size_t len;
    size_t done;    /* bytes that are written */
    size_t offset;  /* of the last copy; 0: none */
    size_t chained; /* positions before it are in their chains */
    uint8_t *out, *end;
};

static inline uint8_t *put_literal(uint8_t *out, const uint8_t *from, size_t len)
{
    uint32_t n = (uint32_t)len - 1;
    if (n < 60) {
        *out++ = (uint8_t)(n << 2);
    } else if (n < 256) {
        *out++ = 60 << 2;
        *out++ = (uint8_t)n;
    } else {
        *out++ = 61 << 2;
        *out++ = (uint8_t)n;
        *out++ = (uint8_t)(n >> 8);
    }
    return rb_line_put(out, rb_slice_of(from, len));
}

/* The last offset once more; `len` is at least 4. */
static inline uint8_t *put_repeat(uint8_t *out, size_t len)
{
    out[1] = 0;
    if (len <= 8) {
        out[0] = (uint8_t)((len - 4) << 2 | 1);
        return out + 2;
    }
    if (len < 8 + 256) {
        out[0] = 5 << 2 | 1;
        out[2] = (uint8_t)(len - 8);
        return out + 3;
    }
    out[0] = 6 << 2 | 1;
    out[2] = (uint8_t)(len - 260);
    out[3] = (uint8_t)((len - 260) >> 8);
    return out + 4;
}

static inline uint8_t *put_near(uint8_t *out, size_t offset, size_t len)
{
    out[0] = (uint8_t)(offset >> 8 << 5 | (len - 4) << 2 | 1);
    out[1] = (uint8_t)offset;
    return out + 2;
}

static inline uint8_t *put_copy(uint8_t *out, size_t offset, size_t len)
{
    size_t rest = 0;
    if (offset < 2048 && (len <= 11 || len > 64)) {
        size_t first = len <= 11 ? len : 11;
        out = put_near(out, offset, first);
        rest = len - first;
    } else {
        size_t first = len <= 64 ? len : 60;
        out[0] = (uint8_t)((first - 1) << 2 | 2);
        out[1] = (uint8_t)offset;
        out[2] = (uint8_t)(offset >> 8);
        out += 3;
        rest = len - first;
    }
    return rest != 0 ? put_repeat(out, rest) : out;
}

/* What was not found before `at`, then a copy. False: the block does not get small enough. */
static inline bool put_match(struct pack *pack, size_t at, size_t offset, size_t len)
{
    size_t literal = at - pack->done;
    if ((size_t)(pack->end - pack->out) < literal + ELEMENT_MAX) {
        return false;
    }
    if (literal != 0) {
        pack->out = put_literal(pack->out, pack->src + pack->done, literal);
    }
    bool named = offset != pack->offset || (offset < 2048 && len <= 11);
    pack->out = named ? put_copy(pack->out, offset, len) : put_repeat(pack->out, len);
    pack->offset = offset;
    pack->done = at + len;
    return true;
}

/* ---- searching ---- */

struct match {
    size_t offset, len;
    int32_t gain; /* bytes saved, about; 0: no match */
};

static inline size_t match_len(const struct pack *pack, size_t at, size_t from)
{
    const uint8_t *src = pack->src;
    size_t len = 0;
    while (at + len + 8 <= pack->len) {
        uint64_t differ = rb_get_le64(src + at + len) ^ rb_get_le64(src + from + len);
        if (differ != 0) {
            return len + (size_t)(__builtin_ctzll(differ) >> 3);
        }
        len += 8;
    }
    while (at + len < pack->len && src[at + len] == src[from + len]) {
        len++;
    }
    return len;
}

/* Takes the match with `from` if it saves more than *best. */
static inline void try_match(const struct pack *pack, size_t at, size_t from, struct match *best)
{
    if (rb_get_le32(pack->src + at) != rb_get_le32(pack->src + from)) {
        return;
    }
    size_t offset = at - from;
    size_t len = match_len(pack, at, from);
    int32_t cost = offset == pack->offset ? 1 : offset < 2048 && len <= 11 ? 2 : 3;
    int32_t gain = (int32_t)len - cost;
    if (gain > best->gain) {
        *best = (struct match){ offset, len, gain };
    }
}

/* The place that `table` has for the bytes at `at`, which takes its turn; UINT32_MAX: none in this block. */
static inline uint32_t swap_place(struct rb_s2_packer *packer, uint32_t *table, uint32_t index,
                                  size_t at)
{
    uint32_t old = table[index];
    table[index] = packer->base + (uint32_t)at;
    return old >= packer->base ? old - packer->base : UINT32_MAX;
}

/* Adds the positions before `at` to their chains, then looks at those that `at` would join. */
static inline void walk_chain(struct rb_s2_packer *packer, struct pack *pack, size_t at,
                              struct match *best)
{
    for (; pack->chained < at; pack->chained++) {
        size_t i = pack->chained;
        uint32_t index = hash(rb_get_le32(pack->src + i), 4, CHAIN_BITS);
        uint32_t old = swap_place(packer, packer->chains, index, i);
        packer->before[i] = old != UINT32_MAX ? (uint16_t)(i - old) : 0;
    }
    uint32_t place = packer->chains[hash(rb_get_le32(pack->src + at), 4, CHAIN_BITS)];
    if (place < packer->base) {
        return;
    }
    size_t from = place - packer->base;
    for (int step = 0; step < CHAIN_STEPS; step++) {
        try_match(pack, at, from, best);
        if (packer->before[from] == 0 || best->len >= BEST_ENOUGH) {
            return;
        }
        from -= packer->before[from];
    }
}

/* The match at `at` that saves most, of the levels better and best. */
static inline struct match find_match(struct rb_s2_packer *packer, struct pack *pack, size_t at,
                                      enum rb_s2_level level)
{
    struct match best = { 0 };
    if (pack->offset != 0) {
        try_match(pack, at, at - pack->offset, &best);
    }
    if (level == RB_S2_BEST) {
        walk_chain(packer, pack, at, &best);
        return best;
    }
    uint64_t word = rb_get_le64(pack->src + at);
    uint32_t from = swap_place(packer, packer->longs, hash(word, 8, LONG_BITS), at);
    if (from != UINT32_MAX) {
        try_match(pack, at, from, &best);
    }
    from = swap_place(packer, packer->shorts, hash(word, SHORT_BYTES, SHORT_BITS), at);
    if (from != UINT32_MAX) {
        try_match(pack, at, from, &best);
    }
    return best;
}

/* Places inside of a match, so that what follows finds them. */
static inline void index_match(struct rb_s2_packer *packer, const struct pack *pack, size_t at,
                               size_t end, enum rb_s2_level level)
{
    if (level == RB_S2_FAST) {
        uint64_t word = rb_get_le64(pack->src + end - 2);
        (void)swap_place(packer, packer->shorts, hash(word, FAST_BYTES, SHORT_BITS), end - 2);
    }
    for (size_t i = at + 2; level == RB_S2_BETTER && i + 1 < end; i += 9) {
        uint64_t word = rb_get_le64(pack->src + i);
        (void)swap_place(packer, packer->longs, hash(word, 8, LONG_BITS), i);
        (void)swap_place(packer, packer->shorts, hash(word >> 8, SHORT_BYTES, SHORT_BITS), i + 1);
    }
}

/* The next match from *at on, the first one that is there. */
static inline bool next_fast(struct rb_s2_packer *packer, const struct pack *pack, size_t *at,
                             struct match *ret_match)
{
    const uint8_t *src = pack->src;
    const size_t limit = pack->len - UNMATCHED_END_BYTES;
    const size_t offset = pack->offset;
    const uint32_t base = packer->base;
    size_t i = *at;
    while (i < limit) {
        uint64_t word = rb_get_le64(src + i);
        uint32_t *place = &packer->shorts[hash(word, FAST_BYTES, SHORT_BITS)];
        uint32_t from = *place;
        *place = base + (uint32_t)i;
        if (from >= base && (uint32_t)word == rb_get_le32(src + (from - base))) {
            from -= base;
            *at = i;
            ret_match->offset = i - from;
            ret_match->len = 4 + match_len(pack, i + 4, from + 4);
            return true;
        }
        if (offset != 0 && (uint32_t)(word >> 8) == rb_get_le32(src + i + 1 - offset)) {
            *at = i + 1;
            ret_match->offset = offset;
            ret_match->len = 4 + match_len(pack, i + 5, i + 5 - offset);
            return true;
        }
        i += 1 + ((i - pack->done) >> 6);
    }
    return false;
}

/* Likewise, one that saves much. */
static inline bool next_good(struct rb_s2_packer *packer, struct pack *pack, size_t *at,
                             struct match *ret_match, enum rb_s2_level level)
{
    const size_t limit = pack->len - UNMATCHED_END_BYTES;
    size_t i = *at;
    struct match match = { 0 };
    for (; i <= limit; i += 1 + ((i - pack->done) >> 7)) {
        match = find_match(packer, pack, i, level);
        if (match.gain > 0) {
            break;
        }
    }
    if (match.gain <= 0) {
        return false;
    }
    while (i < limit && match.len < (level == RB_S2_BETTER ? BETTER_ENOUGH : BEST_ENOUGH)) {
        struct match later = find_match(packer, pack, i + 1, level);
        if (later.gain <= match.gain + 1) {
            break;
        }
        match = later;
        i++;
    }
    *at = i;
    *ret_match = match;
    return true;
}

/* The elements of a block; false: it does not get small enough. */
static inline __attribute__((always_inline)) bool
pack_block(struct rb_s2_packer *packer, struct pack *pack, enum rb_s2_level level)
{
    const uint8_t *src = pack->src;
    const size_t limit = pack->len - UNMATCHED_END_BYTES;
    size_t at = 0;
    struct match match;
    while (at <= limit && (level == RB_S2_FAST ? next_fast(packer, pack, &at, &match)
                                               : next_good(packer, pack, &at, &match, level))) {
        while (at > pack->done && at > match.offset && src[at - 1] == src[at - 1 - match.offset]) {
            at--;
            match.len++;
        }
        if (!put_match(pack, at, match.offset, match.len)) {
            return false;
        }
        if (pack->done <= limit) {
            index_match(packer, pack, at, pack->done, level);
        }
        at = pack->done;
    }
    size_t rest = pack->len - pack->done;
    if ((size_t)(pack->end - pack->out) < rest + ELEMENT_MAX) {
        return false;
    }
    pack->out = rest != 0 ? put_literal(pack->out, src + pack->done, rest) : pack->out;
    return true;
}

static bool pack_level(struct rb_s2_packer *packer, struct pack *pack, enum rb_s2_level level)
{
    switch (level) {
    case RB_S2_UNCOMPRESSED:
        break;
    case RB_S2_FAST:
        return pack_block(packer, pack, RB_S2_FAST);
    case RB_S2_BETTER:
        return pack_block(packer, pack, RB_S2_BETTER);
    case RB_S2_BEST:
        return pack_block(packer, pack, RB_S2_BEST);
    }
    return false;
}

/* ---- chunks ---- */

/* One slice out of many, in the packer's own memory. */
static struct rb_slice join_slices(struct rb_s2_packer *packer, const struct rb_slice *slices,
                                   uint32_t slice_count)
{
    size_t len = 0;
    if (slice_count == 1) {
        return slices[0];
    }
    for (uint32_t i = 0; i < slice_count; i++) {
        rb_assert(slices[i].len <= RB_S2_WRITE_MAX - len);
        if (slices[i].len != 0) {
            memcpy(packer->joined + len, slices[i].ptr, slices[i].len);
            len += slices[i].len;
        }
    }
    return rb_slice_of(packer->joined, len);
}

size_t rb_s2_pack(struct rb_s2_packer *packer, enum rb_s2_level level,
                  const struct rb_slice *slices, uint32_t slice_count, uint8_t *out)
{
    struct rb_slice data = join_slices(packer, slices, slice_count);
    rb_assert(data.len > 0 && data.len <= RB_S2_WRITE_MAX);
    struct pack pack = { .src = data.ptr, .len = data.len };
    uint8_t *body = out + RB_S2_WRITE_EXTRA;
    pack.out = rb_varint_put(body, data.len);
    pack.end = body + data.len - data.len / 32; /* invariant 2 */
    bool packed = data.len >= PACK_MIN && pack_level(packer, &pack, level);
    packer->base += (uint32_t)data.len;
    if (packer->base > POSITIONS_MAX) {
        memset(packer->shorts, 0, sizeof(packer->shorts));
        memset(packer->longs, 0, sizeof(packer->longs));
        memset(packer->chains, 0, sizeof(packer->chains));
        packer->base = 1;
    }
    struct rb_writer writer = rb_writer_over(out, data.len + RB_S2_WRITE_EXTRA);
    if (!packed) {
        rb_s2_write_block(&writer, data);
        return rb_writer_len(&writer);
    }
    size_t len = (size_t)(pack.out - body);
    rb_s2_write_packed(&writer, data, len);
    return RB_S2_WRITE_EXTRA + len;
}
