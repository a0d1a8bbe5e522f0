/* stage.h - large messages of a group with local commit go to their segment first, and the log gets their place
 * (docs/decisions/0016-bodies-once.md).
 *
 *   propose -> staged in the store -> durable there -> the log: RB_JS_ENTRY_STAGED -> applied
 *
 * A staged command waits in the group's queue, and later ones behind it. It is logged whole if the
 * store fails to make it durable. apply() gets the same command either way, also in a replay.
 */
#pragma once

#include "js/group/group.h"
#include "ringbus/msgstage.h"

/** Embedded in the owner of a group; group->local.stage points to it while messages may be staged. */
struct rb_js_stage {
    struct rb_msgstore *store;
    const uint64_t *clock_ns; /* messages get this time if their command's is earlier */
    struct rb_counter *sent;  /* places that the log took */
    uint32_t message_bytes;   /* commands from this size on are worth it, */
    uint64_t backlog_bytes;   /* when so much waits in the group */
    /* these are stage.c's */
    struct rb_js_entry *last; /* all pending entries up to this one are staged, or no messages */
    uint64_t credit_bytes;    /* large commands that are staged even without a backlog */
    uint64_t pause_bytes;     /* large commands that are logged whole before the next attempt */
};

/** What a replay found for an entry of type RB_JS_ENTRY_STAGED. */
struct rb_js_unstaged {
    uint8_t *body; /* of the PUBLISH command; free it with rb_js_pools_give */
    size_t body_bytes;
    bool lost; /* its payload could not be read: zeroes follow the headers */
};

/** Bytes that the replay of an entry reads from segments. */
uint64_t rb_js_stage_bytes(const struct rb_wal_record *record);
/**
 * Puts the command together from the entry and its record in `store`. RB_ERR_CORRUPT: the entry is
 * malformed. Other errors: those of rb_msgstage_read after which a later attempt may succeed.
 */
RB_MUST_CHECK enum rb_err rb_js_stage_read(struct rb_js_pools *pools, struct rb_msgstore *store,
                                           const struct rb_wal_record *record,
                                           struct rb_js_unstaged *ret_unstaged);

/* For the group, while group->local.stage is set. */
/** True if the newest entry is to wait in the queue; then it and those before it are being staged. */
bool rb_js_stage_offer(struct rb_js_group *group, const struct rb_js_entry *entry);
/**
 * Offers the place of a staged entry to the log. RB_ERR_FULL also while its record is not durable;
 * RB_ERR_MISSING: it is to be logged whole.
 */
RB_MUST_CHECK enum rb_err rb_js_stage_send(struct rb_js_group *group, struct rb_js_entry *entry);
/** Call before an entry leaves `pending`. */
void rb_js_stage_unlink(struct rb_js_group *group, const struct rb_js_entry *entry);
/** Call before a staged entry is freed. */
void rb_js_stage_end(struct rb_js_group *group, struct rb_js_entry *entry);
