/* opening.h - the steps of a link before its kind reads it; for link.c. */
#pragma once

#include "cluster/link/link.h"

/* opening.c */
void rb_link_begin_accepted(struct rb_link *link);
/** The TCP connection of a dialled link is there. */
void rb_link_begin_dialled(struct rb_link *link);
/** A TLS handshake is complete. */
void rb_link_secured(struct rb_link *link);
/** Takes all of `input`, in a state before LOGIN. */
void rb_link_opening_input(struct rb_link *link, struct rb_slice input);
/** Handles the timer, in a state before LOGIN. */
void rb_link_opening_timer(struct rb_link *link);
/** The link ends in a state before LOGIN: says why, unless `why` does. */
void rb_link_opening_end(struct rb_link *link);

/* link.c */
/** Hands the link to its kind. */
void rb_link_open(struct rb_link *link);
