/* dialer.h - makes links to one endpoint, one at a time: looks its name up, connects, and pauses
 * after a failure. The dialer's kind decides whether and when it tries again.
 *
 *   idle --timer, rb_dialer_dial--> looks up --> has a link --link ends--> idle, kind->lost
 *     ^------------kind->failed--------'
 *
 * An ended dialer is freed when it has neither a link nor a lookup whose result is on the way.
 */
#pragma once

#include "cluster/link/link.h"

struct rb_dialer_kind {
    size_t bytes; /* of the owner's struct, which begins with the dialer */
    const struct rb_link_kind *link;
    /**
     * Comes before an attempt. It may change `endpoint`, and set `tls_host`, which is otherwise the
     * endpoint's host. False: no attempt is made.
     */
    bool (*prepare)(struct rb_dialer *dialer);
    /** True: the owner has used the addresses of the name. Else, or if NULL, one is dialled. */
    bool (*resolved)(struct rb_dialer *dialer, const struct rb_addr *addrs, uint32_t count);
    /** Fills in the owner's part of the new `link`. */
    void (*dialled)(struct rb_dialer *dialer);
    /** An attempt has failed, and counts in `attempts`. */
    void (*failed)(struct rb_dialer *dialer, const char *why);
    /** The link has ended. The owner arms or ends the dialer, or calls rb_dialer_fail. */
    void (*lost)(struct rb_dialer *dialer, const struct rb_link *link);
};

struct rb_dialer {
    struct rb_list item; /* in a list of the owner, until the dialer is freed */
    struct rb_timer timer;
    struct rb_link_port *port;
    const struct rb_dialer_kind *kind;
    struct rb_endpoint endpoint;
    char tls_host[RB_LINK_TEXT_MAX]; /* the name that the peer's certificate must have */
    struct rb_link *link;            /* NULL: none */
    struct rb_lookup *lookup;        /* NULL: none is under way */
    uint32_t attempts;               /* failed ones in a row */
    uint32_t misdirected;            /* links in a row that have led to another server */
    bool ended;
};

/** Returns the owner's struct with an idle dialer, and the rest zeroed. NULL: memory refused. */
void *rb_dialer_acquire(struct rb_link_port *port, const struct rb_dialer_kind *kind);
/** The dialer dials nothing any more, and may be freed at once. Its link stays. */
void rb_dialer_end(struct rb_dialer *dialer);
/** Ends the dialer and its link. */
void rb_dialer_abort(struct rb_dialer *dialer, bool drop_output);
/**
 * For a kind's `prepare`. Servers tell each other addresses, but their certificates have names. So if the
 * endpoint is an address, the first of these hosts that is a name becomes `tls_host`.
 */
void rb_dialer_offer_name(struct rb_dialer *dialer, const char *host);
/** Makes an attempt, unless one is under way or the dialer pauses. */
void rb_dialer_dial(struct rb_dialer *dialer);
/** Sets the time of the next attempt: after `after_ns`, plus a random part of `jitter_ns`. */
void rb_dialer_arm(struct rb_dialer *dialer, uint64_t after_ns, uint32_t jitter_ns);
/**
 * Pauses for `first_ns`, doubled with each further failure up to `max_ns`. A random part is added,
 * so that two servers that dial each other do not do so in step.
 */
void rb_dialer_back_off(struct rb_dialer *dialer, uint64_t first_ns, uint64_t max_ns);
/** Counts a failed attempt, and calls kind->failed. */
void rb_dialer_fail(struct rb_dialer *dialer, const char *why);
/** For link.c: the dialer's link has ended. */
void rb_dialer_lose(struct rb_dialer *dialer);
/** Handles a timer of kind RB_TIMER_CLUSTER. */
void rb_dialer_timer(struct rb_core *core, struct rb_timer *timer);
