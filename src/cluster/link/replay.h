/* replay.h - tells a link all interest of this side, in the slices of a chore.
 *
 * The replay pauses while much output waits for the other side. Interest changes meanwhile, so the
 * link's kind must also send each change.
 */
#pragma once

#include "base/chore.h"
#include "core/account/share.h"

struct rb_link;

/** Tells the next part of the list, in at most `steps` steps. False: the list is complete. */
typedef bool rb_replay_slice(struct rb_link *link, uint32_t steps);

struct rb_replay {
    struct rb_chore chore;
    rb_replay_slice *slice; /* NULL: no replay is under way */
    /* The place of rb_replay_accounts(). */
    uint32_t slot;
    struct rb_account_walk walk;
};

/** Begins a replay, anew if one is under way. Its first `steps` are taken at once. */
void rb_replay_begin(struct rb_link *link, rb_replay_slice *slice, uint32_t steps);
/** Harmless without a replay. */
void rb_replay_stop(struct rb_link *link);
/** Call it when output was sent. */
void rb_replay_resume(struct rb_link *link);

static inline bool rb_replay_runs(const struct rb_replay *replay)
{
    return replay->slice != NULL;
}

/** A slice for links with many accounts: visits the interest of those that `carries` accepts, or of all if that is NULL. */
bool rb_replay_accounts(struct rb_link *link,
                        bool (*carries)(const struct rb_link *link,
                                        const struct rb_account *account),
                        rb_interest_visit visit, uint32_t steps);
/** For `visit`, whose context is the link: the account that is being visited. */
struct rb_account *rb_replay_account(const struct rb_link *link);
