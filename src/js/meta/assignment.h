/* assignment.h - the streams of a cluster as a home knows them: what the meta group decided about them
 * (docs/internals/meta.md). The account's home has the assignment of each stream, also of those without a
 * replica here. Any other home has those of its replicas.
 *
 * On a server that is in no cluster, the account's home has one without members for each stream (control/admit.c). */
#pragma once

#include "js/js.h"

struct rb_js_duty;
struct rb_js_pending_change;

/** The answer to the request that made or changed a stream. The stream's leader gives it. */
struct rb_js_assignment_answer {
    struct rb_slice type;   /* of the response: "stream_create", "stream_update" */
    struct rb_slice reply;  /* where to */
    struct rb_slice client; /* who asked, as JSON; empty: not known */
    bool existed;           /* "stream_create": the stream was there, just as requested */
    bool denies_letters;    /* "stream_restore": as in the request */
    bool of_system;         /* `reply` is a subject of the system account */
};

/** A stream as it was before its servers began to change: a cancel goes back there. */
struct rb_js_assignment_origin {
    uint64_t since; /* ns since 1970 */
    struct rb_doc_strings members;
    int64_t num_replicas;
    struct rb_js_placement *placement; /* NULL: none */
};

/** A stream has gone on without a majority of its group, under a new number. */
struct rb_js_assignment_rescue {
    uint64_t number;        /* that the group had */
    struct rb_slice server; /* its replica begins the new group */
    /** Servers whose replica was compared with that one, and has no more: they make a new one. */
    struct rb_doc_strings compared;
    bool unasked; /* the meta leader decided it, and no person has asked for it since */
};

/** A record of the meta group: a stream as it is to be from now on. */
struct rb_js_meta_record {
    struct rb_slice account;
    struct rb_js_stream_config config; /* valid and complete; its name is the stream's */
    uint64_t number;  /* of the stream's group, never used twice; 0: this record's own index */
    uint64_t created; /* ns since 1970 */
    struct rb_doc_strings members; /* servers with a replica, by name */
    /** Servers whose replica goes as soon as the members have everything. */
    struct rb_doc_strings leaving;
    /**
     * Replicas that have to go, also of earlier streams with this name: "<server> <time of creation>",
     * until the server has reported. rb_js_meta_propose() sets it.
     */
    struct rb_doc_strings dropping;
    /**
     * Members with which the group begins, each with the incarnation of its home at that time:
     * rb_js_first_members() writes them, also for a stream with one replica. Later records keep them
     * until one lets a server go (it is neither in `members` nor in `leaving` any more), or makes
     * the stream `shared`. That record has none: a server could come back without its votes.
     * rb_js_meta_propose() sees to that.
     */
    struct rb_slice first;
    /**
     * The configuration with which those begin, if it has changed since: entries of their log are only
     * right with that one. rb_js_meta_propose() sets it. NULL: `config`.
     */
    const struct rb_js_stream_config *first_config;
    struct rb_js_assignment_origin
        *origin; /* until the members have everything; NULL: nothing to cancel */
    struct rb_js_assignment_rescue *rescue; /* the last one; NULL: there was none */
    struct rb_slice preferred;              /* server that leads a new stream first; empty: any */
    /** Of a stream with one replica in memory: what comes back with it (consumer/meta_copy.c). */
    struct rb_slice consumers;
    /** Several replicas have caught up. From then on a copy that is in no raft group is outdated. */
    bool shared;
    bool deleted; /* kept until no server has a replica any more */
    /**
     * The stream is being restored: its configuration once it has all messages. Until then no client can
     * publish to it. NULL: it is not.
     */
    struct rb_js_stream_config *restored;
    /** NULL: nobody waits, as for all records that are older than this start of the server. */
    struct rb_js_assignment_answer *answer;
};
extern const struct rb_doc_type rb_js_meta_record_type;
/** True until the stream's leader has reported that the members have everything. */
static inline bool rb_js_assignment_moves(const struct rb_js_meta_record *doc)
{
    return doc->leaving.count > 0 || doc->origin != NULL;
}

static inline bool rb_js_has_one_replica(const struct rb_js_meta_record *doc)
{
    return doc->members.count == 1 && doc->leaving.count == 0;
}

/** The servers with a replica, from index 0 on: the members, then those that are leaving. NULL: no more. */
static inline const struct rb_slice *rb_js_holder(const struct rb_js_meta_record *doc,
                                                  uint32_t index)
{
    uint32_t behind = index - doc->members.count;
    return index < doc->members.count    ? &doc->members.items[index]
           : behind < doc->leaving.count ? &doc->leaving.items[behind]
                                         : NULL;
}
/** True if the server is one of those. */
bool rb_js_is_holder(const struct rb_js_meta_record *doc, struct rb_slice server);

/** True for one replica in memory. It is empty after any start, so it may begin anew on any disk. */
static inline bool rb_js_assignment_keeps_nothing(const struct rb_js_meta_record *doc)
{
    return doc->config.storage == RB_JS_MEMORY && doc->config.num_replicas <= 1 &&
           rb_js_has_one_replica(doc);
}

#define RB_JS_UNABLE_MAX 4
/*  none ----a record----> DECIDED ----a record without a body----> none
 *    |                     |   ^
 *    |         proposed here   its record; or refused, and it is as before
 *    |                     v   |
 *    `--proposed here---> PROPOSED (version 0) ----refused, and it was new----> none
 *
 * A decided one is in meta->untold until the home has all records; then it is `told`, and has a duty
 * while something is left to carry out. check.c has the rules. */
struct rb_js_assignment {
    struct rb_list link; /* in account->assignments, by name */
    struct rb_js_account *account;
    struct rb_arena *arena; /* of `doc` */
    const struct rb_js_meta_record *doc;
    uint64_t version;  /* index of its newest record; 0: proposed by this home, not decided yet */
    uint64_t known_ns; /* core's clock: when that came */
    uint64_t answered; /* newest version of which the stream's leader has said that it answered */
    /* The term in which this server made the stream, until it may have begun; else 0. replace.c */
    uint64_t fresh_term;
    uint32_t pass;                   /* these are meta.c's: when its record came last */
    bool told;                       /* rb_js_assign() knows it */
    bool elsewhere;                  /* another home of this server carries it out */
    bool making;                     /* control/admit.c: the stream does not serve yet */
    struct rb_js_location *location; /* held while this home carries it out; NULL: it need not be */
    struct rb_list untold, drop, round;
    uint32_t round_number; /* replace.c, like the next two: servers that cannot have a replica */
    uint64_t unable[RB_JS_UNABLE_MAX], unable_ns;
    struct rb_js_pending_change *pending; /* meta.c: the proposal, while `version` is 0 */
    struct rb_js_duty *duty;              /* assign.c */
};

/**
 * The assignment becomes a copy of `doc`, and is made when there is none. `ret_assignment` may be NULL.
 * RB_ERR_MEMORY: nothing has changed.
 */
[[nodiscard]] enum rb_err rb_js_assignment_set(struct rb_js_account *account,
                                               const struct rb_js_meta_record *doc,
                                               uint64_t version,
                                               struct rb_js_assignment **ret_assignment);
void rb_js_assignment_free(struct rb_js_assignment *assignment);
void rb_js_assignments_free(struct rb_js_account *account);
/** Finds a stream of the cluster by name, deleted ones included; NULL: there is none. */
struct rb_js_assignment *rb_js_assignment_any(const struct rb_js_account *account,
                                              struct rb_slice name);
/** The same without those that are deleted. */
struct rb_js_assignment *rb_js_assignment_find(const struct rb_js_account *account,
                                               struct rb_slice name);
/** The next one by name, deleted ones included; it is found at once if one has `name`. */
const struct rb_js_assignment *rb_js_assignment_after(const struct rb_js_account *account,
                                                      struct rb_slice name);
/**
 * True for a stream that was created a moment ago, while this server ran: a replica that it lacks is no sign of
 * ill health. NULL is allowed.
 */
bool rb_js_assignment_is_new(const struct rb_js_assignment *assignment);
/** The configuration of a stream that is not deleted, or NULL. Also for js->api.config_of. */
const struct rb_js_stream_config *rb_js_config_of(const struct rb_js_account *account,
                                                  struct rb_slice name);
/** True if the server with that name is among `servers`. */
bool rb_js_is_among(const struct rb_doc_strings *servers, struct rb_slice name);
#define RB_JS_DROP_MAX 288 /* a server's name has at most 255 bytes */
/** An item of doc->dropping. */
struct rb_slice rb_js_drop_item(char out[RB_JS_DROP_MAX], struct rb_slice server,
                                uint64_t created_ns);
/** True if the replica of a stream that was created at this time has to go from this server. */
bool rb_js_assignment_drops(const struct rb_js_assignment *assignment, struct rb_slice server,
                            uint64_t created_ns);
/** True if the local stream is a replica from before a rescue. It is set aside or replaced, and never dropped. */
bool rb_js_assignment_outdates(const struct rb_js_assignment *assignment,
                               const struct rb_js_stream *stream);
/** The number of a server in frames and lists of members. */
uint64_t rb_js_server_number(struct rb_slice name);

/** What the assignments of a home share. */
struct rb_js_assigning {
    struct rb_list duties; /* struct rb_js_duty.link: decisions of the cluster to be carried out */
    /** rb_js_meta_settled(), or a test that is the meta group itself; NULL: nobody is told. */
    void (*settled)(struct rb_js_assignment *assignment);
    uint64_t begun_wall_ns; /* of the first turn */
    bool awaits_records;    /* set by a take-over, until adopt.c finds a record for each stream */
};
void rb_js_assigning_init(struct rb_js_assigning *assigning, uint64_t wall_ns);
