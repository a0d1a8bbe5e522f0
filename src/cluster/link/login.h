/* login.h - tells logins apart, so that a server trusts nothing that was discovered under another one. */
#pragma once

#include "cluster/link/options.h"
#include "ringbus/slice.h"

/** Hashes the login that a port demands; 0: the port is open. */
uint64_t rb_link_login_hash(const struct rb_link_options *options);
struct rb_link_logins rb_link_logins_of(const struct rb_link_options *options);

enum rb_login_change : uint8_t {
    RB_LOGIN_STAYS,
    RB_LOGIN_OVERLAPS, /* a password stays valid, or none is needed: servers that this one has dialled stay trusted */
    RB_LOGIN_SHUTS_OUT,
};
enum rb_login_change rb_link_login_change(struct rb_link_logins before, struct rb_link_logins now);

/**
 * Gossip between ringbus servers has the sender's mark as its "nonce". A mark has only 16 bits of
 * a hash, so it does not identify a password.
 */
struct rb_login_mark {
    char text[5]; /* empty: unknown */
};
struct rb_login_mark rb_link_login_mark(const struct rb_link_options *options);

static inline bool rb_login_mark_differs(const struct rb_login_mark *own, struct rb_slice theirs)
{
    return own->text[0] != '\0' && theirs.len > 0 &&
           !rb_slice_equal(rb_slice_text(own->text), theirs);
}
