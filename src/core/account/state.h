/* state.h - what only this room keeps of a shard: core->account_room. */
#pragma once

#include "core/core.h"

struct rb_account_room {
    struct rb_core *core;
    /* account.c */
    struct rb_map account_names; /* of those that have a policy */
    struct rb_chore sweep;       /* frees accounts that nothing uses */
    struct rb_timer sweep_timer;
    uint32_t sweep_at;
    /* share.c */
    struct rb_withdrawal *withdrawals, *last_withdrawal;
    uint32_t withdrawal_count;
    /* replies.c */
    struct rb_list replies;
    struct rb_map reply_map;
    uint8_t *found_reply;
    uint32_t found_reply_cap;
    struct rb_timer reply_timer;
};
