/* round.h - a dialer's walk over several URLs: a round tries each URL, and each address of its name. */
#pragma once

#include "cluster/link/dialer.h"

#define RB_ROUND_ADDRS_MAX 16 /* of one name that are tried in a round */

/** Zeroed at first. */
struct rb_round {
    bool in_order; /* the owner sets it; otherwise URLs and addresses begin at a random one */
    uint32_t failed_count;                  /* rounds in a row; the owner resets it */
    uint32_t url_at, url_count, urls_tried; /* url_count 0: the next attempt begins a round */
    uint32_t addr_at, addr_count;
    struct rb_addr addrs[RB_ROUND_ADDRS_MAX];
};

/** For a kind's `prepare`: which of the URLs, of which there is at least one, is to be dialled. */
uint32_t rb_round_url(struct rb_round *round, const struct rb_dialer *dialer, uint32_t url_count);
/** Then sets the dialer's endpoint to that URL's, or to the next address of the name that was looked up. */
void rb_round_aim(const struct rb_round *round, struct rb_dialer *dialer, struct rb_endpoint url);
/** For a kind's `resolved`. */
void rb_round_resolved(struct rb_round *round, struct rb_dialer *dialer,
                       const struct rb_addr *addrs, uint32_t count);
/**
 * For a kind's `failed`: arms the dialer for the next attempt. That comes at once, or after
 * rb_dialer_back_off() if the round is over, and then the result is true.
 */
bool rb_round_failed(struct rb_round *round, struct rb_dialer *dialer, uint64_t first_ns,
                     uint64_t max_ns);

static inline bool rb_round_has_address_left(const struct rb_round *round)
{
    return round->addr_at + 1 < round->addr_count;
}

/** The next attempt begins a new round. */
static inline void rb_round_end(struct rb_round *round)
{
    round->url_count = round->urls_tried = round->addr_count = 0;
}
