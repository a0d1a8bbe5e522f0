/* state.h - what only this room keeps of a shard: core->deliver_room. */
#pragma once

#include "core/core.h"

struct rb_deliver_room {
    /* of the message under way */
    struct rb_sub *subs_done;              /* to be removed after its delivery */
    uint32_t import_depth, nested_imports; /* service.c */
    struct rb_attempt *attempt;            /* the request that is being delivered (repeats.h) */
    uint64_t leaf_deliveries;              /* numbers them */
    struct rb_match_hint mail_hint;        /* where the last message of another shard was matched */
    /* awaited answers to service imports (response.h) */
    struct rb_list responses;
    struct rb_map response_map;
    struct rb_map batch_responses; /* those of fast batches, by the reply subject up to the id */
    char reply_token[6];           /* this shard's part of "_R_.<6>.<6>" */
    struct rb_traces *traces;      /* that wait for other shards (trace.c); NULL: there were none */
};
