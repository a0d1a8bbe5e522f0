/* states.h - what a home's log keeps beside commands: the records of streams, the ids of groups, and which
 * directories of stores are in use. Temporary stores are here, since the log must know of their files. */
#pragma once

#include "js/js.h"

struct rb_js_find;
struct rb_js_receiving;

/** Types of the states that a group keeps in the log. Never renumbered. */
enum rb_js_state_type {
    RB_JS_STATE_STREAM = 1,   /* keys 0 and 1: the record made with the stream, twice */
    RB_JS_STATE_NEXT = 2,     /* of RB_JS_HOME_GROUP, key 0: id of the next group */
    RB_JS_STATE_DROPPING = 3, /* of RB_JS_HOME_GROUP, key: group whose files are to be removed */
    RB_JS_STATE_OFFLINE = 4,  /* key 0: read only; earlier versions gave a stream up with it */
    RB_JS_STATE_PASSED = 5,   /* key: the last entry of a replay that passed lost ones */
    RB_JS_STATE_HOME = 6,     /* of RB_JS_HOME_GROUP, key: the home's incarnation */
    RB_JS_STATE_CLUSTER = 7,  /* of RB_JS_HOME_GROUP, keys 0 and 1: meta/identity.c */
    RB_JS_STATE_STORE = 8,    /* key: directory of its store, which came from another replica */
    RB_JS_STATE_NAME = 9,     /* of RB_JS_HOME_GROUP, key: the server's number; meta/name.c */
    RB_JS_STATE_LISTED = 10,  /* key: a cluster whose records had the stream; meta/listed.c */
    RB_JS_STATE_SIBLING =
        11, /* of RB_JS_HOME_GROUP, key: another home's incarnation; home/siblings.c */
    RB_JS_STATE_FIRST = 12, /* key: another home's incarnation, with which the replica begins */
    RB_JS_STATE_MOVING =
        13, /* key 0: the group counts only if its directory is here; move/move.c */
    RB_JS_STATE_RENEWED = 14, /* of RB_JS_HOME_GROUP: meta/group.c, invariant 7 */
    /* key 0: its account has another name here (meta/listed.c); key the cluster: the meta group is a hub's (meta/edge.c) */
    RB_JS_STATE_HUB_NAME = 15,
    RB_JS_STATE_ERASING = 20, /* of RB_JS_HOME_GROUP, key 0: home/erasure.c */
    RB_JS_STATE_OUTLINE = 21, /* key 0: outline.c */
    RB_JS_STATE_MISSED =
        22, /* of RB_JS_HOME_GROUP, key: a missing file of the log, which was noted */
    RB_JS_STATE_GARBAGE = 23, /* of RB_JS_HOME_GROUP, key: a deleted group; remote/garbage.c */
    /* These are of RB_JS_HOME_GROUP, and their keys say all. */
    RB_JS_STATE_OWNER = 24,      /* remote/owners.c */
    RB_JS_STATE_SCRUB_PASS = 25, /* this and the next: home/scrub.c */
    RB_JS_STATE_SCRUB_SEQ = 26,
};

/** The group with states that concern all streams of the log. */
#define RB_JS_HOME_GROUP 1u

#define RB_JS_STATE_VERSION 1u
#define RB_JS_STATE_REPLICA 2u /* the same for a replica: earlier versions must not serve it */
#define RB_JS_DIRECTORY_MAX 48

/** Owner of a store in its events: a stream, or (NULL) files to be removed (recover.c). */
struct rb_js_store_owner {
    struct rb_js_stream *stream;
    /* without a stream: the search that opened the store, or the snapshot that it is; both NULL: a
     * removal */
    struct rb_js_find *find;
    struct rb_js_receiving *receiving;
};

struct rb_js_states {
    struct rb_list writes, orphans, queue; /* struct home_write, orphan and queued_state */
    uint32_t decision_count;               /* decisions being written */
    bool decided, damaged;
    bool wipe_due;      /* the log needs a wipe that has not begun (home/erasure.c) */
    bool wipe_is_asked; /* only another home's erasure has made it due */
    enum rb_err failed; /* the first write that did */
    /* id of the next stream's group; the log records ids below `reserved_group` as used */
    uint64_t next_group, reserved_group;
};
void rb_js_states_init(struct rb_js_states *states);

/* Writing */

/** Errors as of the log's writes. */
[[nodiscard]] enum rb_err rb_js_states_write(struct rb_js *js, const struct rb_wal_record *record);
[[nodiscard]] enum rb_err rb_js_states_remove(struct rb_js *js, uint64_t group, uint8_t type,
                                              uint64_t key);
/** Writes a state for which nobody waits. After an error it is missing, and the caller tries again. */
enum rb_err rb_js_states_put(struct rb_js *js, uint64_t group, uint8_t type, uint64_t key,
                             struct rb_slice body);
/** The same for a caller that does not try again: a state that meets RB_ERR_FULL is written later. */
void rb_js_states_queue(struct rb_js *js, uint64_t group, uint8_t type, uint64_t key,
                        struct rb_slice body);
void rb_js_states_queue_removal(struct rb_js *js, uint64_t group, uint8_t type, uint64_t key);
/**
 * Writes the record of a stream under `key` (0 or 1) of RB_JS_STATE_STREAM. `lost`: replaces a
 * record that the log lost.
 */
void rb_js_states_put_record(struct rb_js *js, uint64_t group, uint64_t key, struct rb_slice body,
                             bool lost);
/**
 * Allocates the id of a new group and records that in the log. RB_ERR_FULL: try again in the next
 * turn.
 */
[[nodiscard]] enum rb_err rb_js_states_next_group(struct rb_js *js, uint64_t *ret_group);
/** The first state of a type with this key, or with any if it is NULL. All zero: there is none. */
struct rb_wal_state_at rb_js_states_find(struct rb_wal *log, uint64_t group, uint8_t type,
                                         const uint64_t *key);
/** True if the log has this state, with its body. */
bool rb_js_has_state(struct rb_wal *log, uint64_t group, uint8_t type, uint64_t key);
/** Removes the record that a group is offline. */
void rb_js_states_remove_offline(struct rb_js *js, uint64_t group);
/** Records that the home has erased messages to wipe, unless the log says so. */
[[nodiscard]] enum rb_err rb_js_states_note_erasure(struct rb_js *js);
/** The home's incarnation, as the log has it; 0: none yet. */
uint64_t rb_js_home_incarnation(struct rb_js *js);
/** Draws one and writes it into the log. */
[[nodiscard]] enum rb_err rb_js_home_draw(struct rb_js *js);
/** Once a turn: gives the log the states for which it had no room. */
void rb_js_states_write_queued(struct rb_js *js);
/** True while there are such states. */
bool rb_js_states_are_queued(const struct rb_js *js);
/** RB_OK: all that this file wrote is durable. RB_ERR_BUSY: not yet. */
[[nodiscard]] enum rb_err rb_js_states_durable(const struct rb_js *js);
/** All states that were written are durable. */
bool rb_js_states_settled(const struct rb_js *js);
void rb_js_states_written(struct rb_js *js, struct rb_wal_write *write);
bool rb_js_states_idle(const struct rb_js *js);
void rb_js_states_deinit(struct rb_js *js);

/* Decisions about damage */

/**
 * Records that the replay of a group up to `index` passed lost entries. rb_wal_damage_handled waits
 * until that record is durable.
 */
void rb_js_states_put_passed(struct rb_js *js, uint64_t group, uint64_t index);
/** Calls options.note_missing, unless an earlier start has met this file, or other servers refill all. */
void rb_js_home_note_missing(struct rb_js *js, uint64_t serial, bool refilled);
/** Call when all decisions about the damage found are recorded. */
void rb_js_states_decided(struct rb_js *js);

/* Directories of stores */

/** The directory with this id: that of a group's first store has the group's. */
void rb_js_store_directory(uint64_t id, char out[RB_JS_DIRECTORY_MAX]);
/** The id of the directory that has a group's store, as the log has it. */
uint64_t rb_js_store_of(struct rb_wal *log, uint64_t group);
/** The directory has the store of a group. Looks at all groups. */
bool rb_js_store_used(struct rb_js *js, uint64_t id);
/**
 * Records that a group's store is in another directory than before. RB_ERR_FULL: try again in the next
 * turn.
 */
[[nodiscard]] enum rb_err rb_js_store_move(struct rb_js *js, uint64_t group, uint64_t from,
                                           uint64_t to);
/** The store that a group had: its files are removed when all of the above is durable. */
void rb_js_store_leave(struct rb_js *js, uint64_t group, uint64_t from, struct rb_msgstore *store);
/**
 * Records in the log that the files of a group are to be removed; call before the group's drop is
 * written.
 */
[[nodiscard]] enum rb_err rb_js_files_mark(struct rb_js *js, uint64_t group);
/** Records that the files are removed. */
void rb_js_files_unmark(struct rb_js *js, uint64_t group);
/** Removes the files of a group that was dropped earlier. */
[[nodiscard]] enum rb_err rb_js_files_remove(struct rb_js *js, uint64_t group);

/**
 * A store for temporary data. Its files are removed with it, after a crash at the next start.
 * Zeroed at first.
 */
struct rb_js_scratch {
    struct rb_msgstore *store; /* set once the store can be used */
    enum rb_err err;           /* set if the store cannot be opened */
    struct orphan *orphan;     /* private to states.c, like what follows */
    uint64_t group;
    bool marked;
};
/** True: `store` can be used. False: call again in the next turn, unless `err` is set. */
bool rb_js_scratch_open(struct rb_js *js, struct rb_js_scratch *scratch);
void rb_js_scratch_close(struct rb_js_scratch *scratch);
/** The caller takes the store. The next start still removes its files, until rb_js_files_unmark(). */
void rb_js_scratch_keep(struct rb_js *js, struct rb_js_scratch *scratch);
/** Takes an event of a temporary store. */
void rb_js_files_event(struct rb_js *js, struct rb_js_store_owner *owner,
                       const struct rb_msgstore_event *event);
