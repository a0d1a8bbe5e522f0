/* replay.c - see replay.h. */
#include "cluster/link/replay.h"

#include "cluster/link/link.h"

#define PENDING_HIGH                                                                               \
    (8u << 20) /* of output: above it the replay pauses, until half of it is left */

static bool run_replay(struct rb_chore *chore, uint32_t steps)
{
    struct rb_link *const link = RB_CONTAINER(chore, struct rb_link, replay.chore);
    if (!rb_conn_open(&link->conn) || rb_conn_pending(&link->conn) > PENDING_HIGH) {
        return false;
    }
    if (!link->replay.slice(link, steps)) {
        link->replay.slice = NULL;
    }
    return rb_replay_runs(&link->replay);
}

void rb_replay_begin(struct rb_link *link, rb_replay_slice *slice, uint32_t steps)
{
    rb_replay_stop(link);
    link->replay.slice = slice;
    link->replay.slot = 0;
    rb_chore_init(&link->replay.chore, "telling another server what is wanted", run_replay);
    if (steps == 0 || run_replay(&link->replay.chore, steps)) {
        rb_chores_add(&link->conn.core->chores, &link->replay.chore);
    }
}

void rb_replay_stop(struct rb_link *link)
{
    if (rb_replay_runs(&link->replay)) {
        rb_chore_cancel(&link->replay.chore);
        rb_account_walk_end(&link->replay.walk);
        link->replay.slice = NULL;
    }
}

void rb_replay_resume(struct rb_link *link)
{
    if (rb_replay_runs(&link->replay) && rb_conn_pending(&link->conn) <= PENDING_HIGH / 2) {
        rb_chores_add(&link->conn.core->chores, &link->replay.chore);
    }
}

bool rb_replay_accounts(struct rb_link *link,
                        bool (*carries)(const struct rb_link *link,
                                        const struct rb_account *account),
                        rb_interest_visit visit, uint32_t steps)
{
    struct rb_replay *const replay = &link->replay;
    bool more = true;
    while (more && steps > 0) {
        struct rb_account *const account = rb_account_in_slot(link->conn.core, replay->slot, &more);
        if (account == NULL || (carries != NULL && !carries(link, account))) {
            rb_account_walk_end(&replay->walk);
            rb_steps_take(1);
            steps--;
        } else if (rb_account_walk_on(account, &replay->walk, visit, link, &steps)) {
            more = true;
            continue;
        }
        replay->slot++;
    }
    return more;
}

struct rb_account *rb_replay_account(const struct rb_link *link)
{
    return link->conn.core->accounts[link->replay.slot];
}
