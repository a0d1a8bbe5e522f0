/* stage.h - large messages of a group go to their segment first, and the log gets their place
 * (docs/decisions/0016-bodies-once.md).
 *
 *   propose -> staged in the store -> durable there -> the log: RB_JS_ENTRY_STAGED -> applied
 *
 * A staged command waits in the group's queue, or in a replica's tail, and later ones behind it. It is logged whole if the
 * store fails to make it durable. apply() gets the same command either way, also in a replay.
 */
#pragma once

#include "js/group/group.h"
#include "ringbus/msgstage.h"

#define RB_JS_STAGE_HEADERS_MAX 2048u /* a message with more is logged whole */
#define RB_JS_STAGE_PLACE_BYTES 24u
#define RB_JS_STAGE_ENTRY_MAX                                                                      \
    (RB_JS_STAGE_PLACE_BYTES + RB_COMMAND_HEAD_BYTES + UINT8_MAX + RB_MSGSTORE_SUBJECT_MAX +       \
     RB_JS_STAGE_HEADERS_MAX)

/** Embedded in the owner of a group; group->stage points to it while messages may be staged. */
struct rb_js_stage {
    struct rb_msgstore *store;
    const uint64_t *clock_ns; /* messages get this time if their command's is earlier */
    struct rb_counter *sent;  /* places that the log took */
    uint32_t message_bytes;   /* commands from this size on are worth it, */
    uint64_t backlog_bytes;   /* when so much waits in the group */
    /* these are the group's */
    struct rb_js_entry *last; /* all pending entries up to this one are staged, or no messages */
    uint64_t through;         /* the same for a replica's entries, by index */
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
[[nodiscard]] enum rb_err rb_js_stage_read(struct rb_js_pools *pools, struct rb_msgstore *store,
                                           const struct rb_wal_record *record,
                                           struct rb_js_unstaged *ret_unstaged);

/** The place that such an entry names. Returns the bytes of its whole command; 0: it is malformed. */
size_t rb_js_stage_decode(const struct rb_wal_record *record, struct rb_msgstage_place *ret_place);
/** Writes that command. `payload` NULL: zeroes follow the headers. */
void rb_js_stage_assemble(const struct rb_wal_record *record, const uint8_t *payload, uint8_t *out);

/* For the engines, while group->stage is set. */

/** How much more may be staged for one large message. */
struct rb_js_stage_step {
    uint32_t entry_count;
    uint64_t bytes;
};

/** True if a new entry is to be staged. Call it once for each; `backlog_bytes` includes its own. */
bool rb_js_stage_wants(struct rb_js_group *group, const struct rb_js_entry *entry,
                       uint64_t backlog_bytes);
struct rb_js_stage_step rb_js_stage_step_for(const struct rb_js_entry *large);
/** Stages the entry if it is a message. False: nothing behind it can be staged for now. */
bool rb_js_stage_next(struct rb_js_group *group, struct rb_js_entry *entry,
                      struct rb_js_stage_step *step);
/** What the log gets for a staged entry. RB_ERR_FULL: its record is not durable yet; RB_ERR_MISSING: it is to be logged whole. */
[[nodiscard]] enum rb_err rb_js_stage_encode(const struct rb_js_group *group,
                                             const struct rb_js_entry *entry,
                                             uint8_t out[RB_JS_STAGE_ENTRY_MAX],
                                             struct rb_slice *ret_body);
/** Call when a staged entry was applied, or never will be from memory. */
void rb_js_stage_end(struct rb_js_group *group, struct rb_js_entry *entry);

/* For local commit. */
/** True if the newest entry is to wait in the queue; then it and those before it are being staged. */
bool rb_js_stage_offer(struct rb_js_group *group, const struct rb_js_entry *entry);
/** Offers the place of a staged entry to the log. Errors: also those of rb_js_stage_encode(). */
[[nodiscard]] enum rb_err rb_js_stage_send(struct rb_js_group *group, struct rb_js_entry *entry);
/** Call before an entry leaves `pending`. */
void rb_js_stage_unlink(struct rb_js_group *group, const struct rb_js_entry *entry);
