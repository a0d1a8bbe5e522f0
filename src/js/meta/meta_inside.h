/* meta_inside.h - the meta group as the files of src/js/meta see it.
 *
 *   identity.c   each home: the cluster to which it belongs, as its log has it
 *   name.c       home 0: the server to which the store belongs
 *   clone.c      home 0: whether another server runs with this name and store
 *   feed.c       between the homes of a server
 *   meta.c       each home: takes records from the feed, proposes
 *   tick.c       each home: its work of each second, and when it rests from that
 *   adopt.c      each home: streams that the server had before it belonged to the cluster
 *   listed.c     each home: streams that the cluster has deleted and forgotten
 *   replace.c    each home of the server that leads: gives streams the replicas that they lack
 *   check.c      the rules of an assignment
 *   record.c     subjects of records
 *   reports.c    each home: tells the one that validates what became of replicas
 *   peer_usage.c  each home: what accounts with a limit store on other servers
 *   group.c      home 0: the group's stream; puts its records in the feed
 *   form.c       home 0: the other servers, and the cluster to which this one belongs
 *   found.c      home 0: whether this server founds the cluster
 *   rescue.c     the cluster goes on without a majority; servers that missed that are set aside
 *   facts.c      what home 0s tell each other
 *   members.c    home 0 of the server that leads: who belongs to the group
 *   version.c    home 0: the version of the cluster
 *   spread.c     likewise: which of them vote, where there are zones
 *
 * Home 0 reads records from the stream's store and not from the commands that it applies. So a start, a
 * feed that is full and a snapshot need nothing of their own: home 0 goes on where it stood, or begins
 * anew, and of records that replaced each other meanwhile homes see the last. */
#pragma once

#include "js/meta/assign.h"
#include "js/meta/meta.h"
#include "js/replica/replica.h"
#include "js/stream/stream.h"

#define RB_JS_ALL_HOMES UINT64_MAX
/** Longest subject of a record: account and stream, each byte as up to three. */
#define RB_JS_RECORD_SUBJECT_MAX 4096

/* ---- feed.c: any thread ---- */

enum rb_js_posted_kind {
    /* All records that a leader had since this server started have come: they may be carried out.
     * number: index of the last one */
    RB_JS_POSTED_CURRENT,
    RB_JS_POSTED_RECORD, /* number: its index; empty `body`: the stream is forgotten */
    RB_JS_POSTED_LEAD,   /* number: the term in which this server leads; 0: it does not */
    RB_JS_POSTED_RESULT, /* number: of the proposal; err */
    RB_JS_POSTED_BEGIN,  /* all records follow, from the first on */
    RB_JS_POSTED_END,    /* assignments whose record did not come since then are gone */
    RB_JS_POSTED_GAP,    /* records may be missing here, until all have come anew */
};

/** Something that home 0 tells the homes; they see all in one order. */
struct rb_js_posted {
    enum rb_js_posted_kind kind;
    uint64_t homes; /* for these, as bits */
    uint64_t number;
    enum rb_err err;
    struct rb_slice subject, body;
    uint64_t time_ns; /* of a record: when it was proposed, since 1970 */
    /* Of a record: its stream on this server; the feed holds it. NULL: the account's home does what is to be done. */
    struct rb_js_location *location;
    bool restored; /* of CURRENT: the log of home 0 is an old backup */
};

/** A change that a home proposes; home 0 takes it, and ends it with free(). */
struct rb_js_proposed {
    struct rb_list link;
    uint32_t home;
    bool moves;   /* no record: the lead is to go to the server `number`, 0: any */
    bool rescues; /* no record: rb_js_meta_rescue() with the quorum `number` */
    bool raises;  /* no record: rb_js_version_raise() */
    uint64_t number, term;
    struct rb_slice subject, body;
    /* home 0 */
    struct rb_js_waiter waiter;
    bool ended;
    enum rb_err err;
    uint64_t seq;
};

/** The home takes part from now on: it will see all records. */
void rb_js_feed_join(struct rb_js_feed *feed, uint32_t home);
void rb_js_feed_leave(struct rb_js_feed *feed, uint32_t home);
/** True, once, when a home has joined since the records were posted: they have to be posted anew. */
bool rb_js_feed_wants_all(struct rb_js_feed *feed);
/** Copies the texts of `posted`, and takes the hold of its location in any case. False: no memory, or for a RECORD no room: try later. */
[[nodiscard]] bool rb_js_feed_post(struct rb_js_feed *feed, const struct rb_js_posted *posted);
/** The next one for this home; valid until rb_js_feed_took(). False: there is none. */
bool rb_js_feed_next(struct rb_js_feed *feed, uint32_t home, struct rb_js_posted *ret_posted);
void rb_js_feed_took(struct rb_js_feed *feed, uint32_t home);
/** Of records that were posted, for whichever homes. */
uint64_t rb_js_feed_record_count(const struct rb_js_feed *feed);
/** Wakes homes for which something was posted or has changed, but the one that calls. Call without a lock. */
void rb_js_feed_wake(struct rb_js_feed *feed, uint32_t caller);

/** Copies `proposed` for home 0, and wakes it unless it is the caller. False: no memory. */
[[nodiscard]] bool rb_js_feed_propose(struct rb_js_feed *feed,
                                      const struct rb_js_proposed *proposed);
/** Moves all proposals behind those of `list`. */
void rb_js_feed_proposals(struct rb_js_feed *feed, struct rb_list *list);

/** Each home tells this of itself. */
struct rb_js_home_facts {
    uint64_t incarnation; /* 0: not known yet */
    uint32_t replicas;    /* of streams with several */
    uint32_t streams;     /* with a replica there */
    uint32_t incomplete;  /* rb_js_peers_incomplete() */
    /* version of the list of servers for which nothing is left to do: replace.c */
    uint64_t replaced;
    bool outdated;  /* rb_js_peers_is_outdated() */
    uint32_t leads; /* these three: balance.c */
    uint64_t load, measured_ns;
};
/** Sets the server's `leads` and `load`. Returns the homes that have such leads, as bits. */
uint64_t rb_js_feed_leads(struct rb_js_feed *feed, uint64_t now_ns, struct rb_js_server *server);
void rb_js_feed_set_home(struct rb_js_feed *feed, uint32_t home,
                         const struct rb_js_home_facts *facts);
/** Name, tags, and what the homes told. False: some have not told their incarnation. */
bool rb_js_feed_self(struct rb_js_feed *feed, struct rb_js_server *ret_server);

enum rb_js_gone_kind {
    RB_JS_GONE_NOT,     /* neither; it may be back */
    RB_JS_GONE_REMOVED, /* for good */
    RB_JS_GONE_EMPTIES, /* it belongs to the group, and gives its replicas away */
    RB_JS_GONE_LOST, /* removed, and a group went on without it: it is set aside when it returns */
};
/** Content of a record about a server, with its incarnation at that time; for EMPTIES, rb_js_life_of(). */
struct rb_js_gone_server {
    uint64_t node, incarnation;
    enum rb_js_gone_kind kind;
};
/** Changes with each start of the server. */
static inline uint64_t rb_js_life_of(const struct rb_js_server *server)
{
    return rb_js_server_number(rb_slice_text(server->id));
}
/** Servers that are to have no replicas. */
struct rb_js_gone_servers {
    uint64_t version; /* of this list, on this server */
    uint32_t count;
    struct rb_js_gone_server items[RB_JS_SERVERS_MAX];
};
/** The place of that server in the list; gone->count: it has none. */
uint32_t rb_js_gone_find(const struct rb_js_gone_servers *gone, uint64_t node);

/** What home 0 knows of the cluster. The feed has one, and each home a copy that it reads without a lock. */
struct rb_js_view {
    uint64_t version;
    struct rb_js_meta_status status;
    struct rb_js_gone_servers gone;
    struct rb_js_servers servers; /* in `items` */
    struct rb_js_server items[RB_JS_SERVERS_MAX];
};
/** Brings a home's copy up to date. */
void rb_js_feed_read(struct rb_js_feed *feed, struct rb_js_view *view);
/** Home 0 has changed `servers` and `gone` in its copy. */
void rb_js_feed_set_servers(struct rb_js_feed *feed, struct rb_js_view *view, uint64_t now_ns);
/** For home 0; `view` is its copy. */
void rb_js_feed_set_status(struct rb_js_feed *feed, struct rb_js_view *view,
                           const struct rb_js_meta_status *status);
/** A stream gets other servers; counted until they say so themselves. NULL: it has none. */
void rb_js_feed_count(struct rb_js_feed *feed, struct rb_js_view *view,
                      const struct rb_js_meta_record *before, const struct rb_js_meta_record *doc,
                      uint64_t now_ns);
/** True if another server has seen the log of some home longer than it is. */
bool rb_js_feed_outdated(struct rb_js_feed *feed);
/** True if all homes have done what that version of the list demands. */
bool rb_js_feed_replaced(struct rb_js_feed *feed, uint64_t version);
const struct rb_js_feed_options *rb_js_feed_options(const struct rb_js_feed *feed);

/* ---- identity.c ---- */

enum rb_js_identity_phase {
    RB_JS_IDENTITY_READS, /* the record, then its copy */
    RB_JS_IDENTITY_KNOWN,
    RB_JS_IDENTITY_WRITES, /* one of two records */
};

/** The cluster to which this home belongs (docs/internals/ondisk.md). */
struct rb_js_identity {
    enum rb_js_identity_phase phase;
    uint32_t key; /* of the copy that is to be read or written next */
    bool in_flight, failed;
    bool set_aside;   /* that cluster went on without this server */
    uint32_t version; /* home 0: version.c */
    uint64_t cluster; /* 0: none yet */
    struct rb_raft_members
        founders; /* home 0: the first members of the meta group; none: not known */
    struct rb_wal_read read;
    struct rb_wal_record record;
    struct rb_wal_write write;
};
/** Goes on with reading or writing. True: it is known, and all of it is durable. */
bool rb_js_identity_step(struct rb_js_meta *meta);
/** Belongs to that cluster from now on; durable when step() returns true. */
void rb_js_identity_join(struct rb_js_meta *meta, uint64_t cluster,
                         const struct rb_raft_members *founders);
/** Takes no part from now on, also after a restart; call in the phase KNOWN. */
void rb_js_identity_set_aside(struct rb_js_meta *meta);
/** The cluster has that version from now on; likewise. */
void rb_js_identity_raise(struct rb_js_meta *meta, uint32_t version);
void rb_js_identity_deinit(struct rb_js_meta *meta);

/* ---- name.c ---- */

struct rb_js_name {
    bool checked; /* the store is this server's, or nobody's yet */
    struct rb_wal_read read;
    struct rb_wal_record record;
};
/** Call before groups are opened. False: the log has another name; the start fails once that is read. */
bool rb_js_name_fits(struct rb_js_meta *meta);
void rb_js_name_was_read(struct rb_js_meta *meta);
/** Home 0, once a second: records the name if that is due. */
void rb_js_name_record(struct rb_js_meta *meta);
void rb_js_name_deinit(struct rb_js_meta *meta);

/* ---- home 0: group.c ---- */

struct rb_js_meta_group {
    struct rb_js_change change; /* the stream being made */
    bool making, passing;       /* passing: between BEGIN and END */
    bool rejoins;               /* after a rescue: older records than homes have are not posted */
    bool anew;                  /* another pass is due */
    bool current;               /* the feed knows that all records are there */
    bool ready;                 /* rb_js_members_ready() in the last turn */
    uint64_t cleaned;           /* sequence up to which it looked for forgotten streams */
    bool cleaning;              /* one of them is being deleted */
    uint64_t clean_ns;          /* when it goes on with that */
    struct rb_js_waiter cleaner;
    uint32_t campaigns; /* of a founder, for the lead of the new group */
    uint64_t campaign_ns;
    uint64_t due_ns;                     /* of the next turn for records and proposals */
    uint64_t status_ns;                  /* from when in the feed gets the status again */
    uint64_t status_leader, status_term; /* as the feed has them */
    uint64_t posted;                     /* sequence up to which records are in the feed */
    uint64_t noted_as;                   /* the incarnation whose renewal the log has noted */
    uint64_t told_term;                  /* as the feed has it; 0: this server does not lead */
    struct rb_list proposed;             /* struct rb_js_proposed: not given to the stream yet */
    struct rb_list waiting;              /* the same: given, and not answered */
    struct rb_msgstore_wait wait;
};
void rb_js_meta_group_init(struct rb_js_meta *meta);
/** Call before the stream's store is closed. */
void rb_js_meta_group_close(struct rb_js_meta *meta);
/** Call when the streams are freed. */
void rb_js_meta_group_deinit(struct rb_js_meta *meta);
bool rb_js_meta_group_turn(struct rb_js_meta *meta);
/** The meta group's stream, while it serves; NULL. */
struct rb_js_stream *rb_js_meta_stream(const struct rb_js_meta *meta);

/* ---- facts.c: notes between servers ---- */

/** First byte of a note of kind RB_JS_NOTE_META. */
enum rb_js_meta_note {
    RB_JS_META_FACTS = 1, /* home 0 to home 0 */
    RB_JS_META_OFFER,     /* likewise: the cluster to which the sender belongs, and its founders */
    RB_JS_META_REMOVED,   /* likewise: the receiver was removed from the cluster */
    RB_JS_META_SETTLED,   /* to the account's home on the server that leads: rb_js_meta_settled() */
    RB_JS_META_DROPPED,   /* likewise: the sender has no replica that has to go */
    RB_JS_META_OWNED,     /* likewise: the sender has a stream that no record names */
    RB_JS_META_RESTORED,  /* likewise: the stream has all messages of its archive */
    RB_JS_META_ABANDONED, /* likewise: nobody restores the stream any more */
    RB_JS_META_UNABLE,    /* likewise: rb_js_meta_unable() */
    RB_JS_META_ANSWERED,  /* likewise, and on the stream's servers: the record's answer is given */
    RB_JS_META_CONSUMERS, /* to the account's home on the server that leads: the stream's name, a blank, and its
                             `consumers` as they are now */
    RB_JS_META_USAGE, /* to the account's home on every server: bytes in memory and on disk */
};
#define RB_JS_FACTS_MAX 4096
#define RB_JS_LOG_UNKNOWN UINT64_MAX

/** Tells the server that leads how the restore of a stream ended; repeated until a newer record comes. */
void rb_js_report_restored(struct rb_js_assignment *assignment, bool complete);

/** What the server that leads a meta group would give up for another cluster (found.c). */
enum rb_js_stake {
    RB_JS_STAKE_UNKNOWN, /* it does not lead */
    RB_JS_STAKE_ALONE,   /* nothing; it has founded the cluster, and is the only member */
    RB_JS_STAKE_EMPTY,   /* nothing */
    RB_JS_STAKE_RECORDS,
};

/** Each server says this once a second, and when it changes. */
struct rb_js_facts {
    struct rb_js_server server;
    uint64_t cluster; /* 0: it belongs to none */
    uint64_t term;    /* in which it leads the meta group; 0: it does not */
    uint64_t records; /* index of the newest record that it has */
    bool complete;    /* it has reached all founders */
    bool ends;
    bool votes;   /* in the meta group */
    bool rescues; /* rb_js_meta_rescue() was called there */
    /** The end of its log of the meta group; index 0: it is empty; RB_JS_LOG_UNKNOWN: not open. */
    uint64_t log_term, log_index;
    struct rb_js_founders founders; /* in any order; told only while it has no cluster */
    enum rb_js_stake stake;
    uint64_t left; /* the cluster that it has left for this one since it started; 0: none */
};
/** Its length in `out`. */
size_t rb_js_facts_write(const struct rb_js_facts *facts, uint8_t out[RB_JS_FACTS_MAX]);
/** `body`: behind the note's first byte. RB_ERR_CORRUPT, RB_ERR_UNSUPPORTED. */
[[nodiscard]] enum rb_err rb_js_facts_read(struct rb_slice body, struct rb_js_facts *ret_facts);

/* ---- home 0: clone.c ---- */

struct rb_js_doubt {
    uint64_t refuser; /* the server that refused this one last */
    uint64_t refused_ns;
    uint64_t accepted_ns; /* since when that server is heard; 0: it is not */
    bool proven;
};
void rb_js_clone_turn(struct rb_js_meta *meta);
/** Adds why a server that is doubted has no leader. */
void rb_js_clone_status(const struct rb_js_meta *meta, struct rb_js_meta_status *status);

/* ---- bucket_leads.c; home 0 ---- */

/** Finds out whether this server can use the bucket, for its facts. */
enum rb_js_access_state rb_js_access_learn(struct rb_js_meta *meta);
/** Each second. */
void rb_js_access_tend(struct rb_js_meta *meta);

/* ---- balance.c ---- */

/** What a round expects of the servers that take leads, this one first. */
struct rb_js_lead_plan {
    uint64_t homes; /* that the round has yet to pass, as bits */
    uint32_t moves, count;
    bool by_count, by_load;
    bool waits; /* a lead is too young to move */
    struct rb_js_lead_share {
        uint64_t node, load;
        int64_t leads;
    } shares[RB_JS_SERVERS_MAX];
};
struct rb_js_lead_balance {
    struct rb_js_lead_plan plan;
    uint32_t rounds;           /* that have used it; 0: the next one makes another */
    bool goes_on;              /* the last plan has moved leads, so a smaller gap counts */
    uint64_t next_ns, rest_ns; /* their sum is the time of the next round */
    uint64_t even_ns;          /* when the load was even last */
    uint64_t nodes, picture;   /* sums over the servers, and over their leads and rough loads */
};
/** What remains of a smoothed load after a time without work. */
uint64_t rb_js_load_after(uint64_t load, uint64_t idle_ns);
/** For a home's tick; the one before was at `since_ns`. */
void rb_js_balance_measure(struct rb_js *js, uint64_t since_ns, struct rb_js_home_facts *facts);
/** For home 0, at least once a second. */
void rb_js_balance_tend(struct rb_js_meta *meta);

/* ---- home 0: form.c ---- */

/** Another server, since it was heard of. */
struct rb_js_other {
    uint64_t node;
    bool connected, heard; /* heard: `facts` are there */
    bool told;             /* the log says why it takes no part */
    uint64_t heard_ns, met_ns;
    struct rb_js_facts facts;
};

struct rb_js_meta_form {
    uint64_t own_cluster;     /* edge.c: the cluster's number, once it is known to be no hub's */
    uint64_t due_ns, told_ns; /* of the next facts, and of the last */
    uint64_t begun_ns;
    uint64_t waits_ns; /* when the log says next why there is no cluster yet */
    uint64_t led_ns;   /* when there was a leader last */
    uint64_t leader;   /* as the log says */
    char foreign[256]; /* found.c: the nats-server beside which it founds none; empty: none */
    bool removed;
    bool founded;              /* it drew the cluster's number since it started */
    bool offered;              /* its cluster, to all that had none when it came to belong there */
    bool raise_asked, raising; /* version.c, like the next */
    uint64_t all_know_ns;
    struct rb_js_lead_balance balance;
    uint64_t cut_off_ns;     /* bucket_leads.c: from when it gives leads away; 0: it has access */
    uint64_t cut_off_others; /* a sum over the servers that have none */
    uint64_t leading_homes;  /* rb_js_feed_leads() */
    struct rb_js_doubt doubt;
    struct rb_js_facts own;
    uint32_t other_count;
    struct rb_js_other *others[RB_JS_SERVERS_MAX - 1];
};
void rb_js_meta_form_init(struct rb_js_meta *meta);
void rb_js_meta_form_deinit(struct rb_js_meta *meta);
bool rb_js_meta_form_turn(struct rb_js_meta *meta);
/** Tells the others that this server ends. */
void rb_js_meta_form_close(struct rb_js_meta *meta);
/** Takes a note from another home 0. */
void rb_js_meta_form_take(struct rb_js_meta *meta, uint64_t node, enum rb_js_meta_note kind,
                          struct rb_slice body);
/** Adds who leads and how many members there are. `stream` NULL: this server has no part in it yet. */
void rb_js_meta_form_status(struct rb_js_meta *meta, const struct rb_js_stream *stream,
                            struct rb_js_meta_status *status);
/** The server that leads the meta group; 0: none is known. */
uint64_t rb_js_meta_leader(const struct rb_js_meta *meta, const struct rb_js_stream *stream);
/** NULL: never heard of. */
struct rb_js_other *rb_js_other_of(const struct rb_js_meta *meta, uint64_t node);
/** Heard of lately, and not about to end. */
bool rb_js_other_lives(const struct rb_js_meta *meta, const struct rb_js_other *other);

/* ---- home 0: found.c ---- */

/** Voters of the meta group; all other servers are learners. */
#define RB_JS_META_VOTERS_MAX 7u
/** True: this server founds a cluster, whose group begins with these members. Call once a second. */
bool rb_js_found(struct rb_js_meta *meta, struct rb_raft_members *ret_members);
enum rb_js_stake rb_js_found_stake(const struct rb_js_meta *meta);
/** True if the other one is an edge with a cluster of its own, which is nothing to its hub. */
bool rb_js_found_at_edge(const struct rb_js_meta *meta, const struct rb_js_other *other);
/** True if this server would leave its cluster for that of the other one. */
bool rb_js_found_gives_way(const struct rb_js_meta *meta, const struct rb_js_other *other);

/* ---- rescue.c ---- */

struct rb_js_rescue {
    uint32_t quorum;
    uint64_t until_ns; /* a rescue is allowed until then */
    uint64_t told_ns;  /* when the log says next that a majority lacks */
    char lacking[RB_JS_LACKING_MAX];
    uint32_t lost_count; /* members that were away during the rescue, until a record says so */
    struct rb_raft_id lost[RB_JS_SERVERS_MAX];
    bool told_aside, more; /* any home: it has begun to stand aside; some streams still serve */
};
/** True if `cluster` came from `former` by rescues. */
bool rb_js_rescued_from(uint64_t cluster, uint64_t former);
/** Home 0: takes rb_js_meta_rescue(). */
void rb_js_rescue_allow(struct rb_js_meta *meta, uint32_t quorum);
/** Home 0: adds what others have to know of this server's log. */
void rb_js_rescue_facts(const struct rb_js_meta *meta, struct rb_js_facts *facts);
/** Home 0, once a second: finds out whether a majority lacks, and goes on without if that is allowed. */
void rb_js_rescue_tend(struct rb_js_meta *meta);
/** Home 0: a server offers a cluster that came from this server's. */
void rb_js_rescue_take(struct rb_js_meta *meta, uint64_t cluster,
                       const struct rb_raft_members *founders);
/** Once a turn, instead of all else, in a home that is set aside: its streams go offline. */
bool rb_js_rescue_stand_aside(struct rb_js_meta *meta);

/* ---- home 0: members.c ---- */

struct rb_js_meta_members {
    struct rb_js_gone_servers gone;
    struct rb_js_franchise franchise;
    uint64_t move_to, move_ns; /* the lead goes there; tried until then */
    bool told_full;
};

/** Proposes such a record, from any home of the server that leads in `term`. False: no memory. */
[[nodiscard]] bool rb_js_members_propose(struct rb_js_meta *meta, uint64_t term,
                                         const struct rb_js_gone_server *server);
/** Takes such a record, which the other homes do not need. */
void rb_js_members_record(struct rb_js_meta *meta, struct rb_slice body);
/** Tells the group which learners become voters. */
void rb_js_members_limit(struct rb_js_meta *meta, struct rb_js_stream *stream);
/** False for an edge in its hub's meta group, and for a server that was never heard. */
bool rb_js_members_may_vote(const struct rb_js_meta *meta, uint64_t node);
/** True if it was removed. `incarnation` 0: any. */
bool rb_js_members_gone(struct rb_js_meta *meta, uint64_t node, uint64_t incarnation);
bool rb_js_members_is(struct rb_js_meta *meta, uint64_t node, enum rb_js_gone_kind kind);
/**
 * Once a second on the server that leads: adds those that came, removes those that are to go. True: a
 * change is under way, and the next one may be due soon.
 */
bool rb_js_members_tend(struct rb_js_meta *meta, struct rb_js_stream *stream);
/** True if this server has all records, and votes unless five others do or it is an edge: the cluster can lose another one. */
bool rb_js_members_ready(const struct rb_js_meta *meta, const struct rb_js_stream *stream);
/** The lead goes to that server, or (0) to any, as soon as it can. */
void rb_js_members_move(struct rb_js_meta *meta, uint64_t node);
/** Adds to `servers` what the list of members says. */
void rb_js_members_describe(const struct rb_js_meta *meta, const struct rb_js_stream *stream,
                            struct rb_js_servers *servers);

/* ---- home 0: spread.c ---- */

/** On the server that leads: the next step towards voters in all zones. True: it has changed the list. */
bool rb_js_spread_voters(struct rb_js_meta *meta, struct rb_js_group *group);

/* ---- home 0: version.c ---- */

/** True if that server is too old for this release (form.c). */
bool rb_js_other_is_shut_out(const struct rb_js_other *other);
/** The version of a cluster that this server founds now. */
uint32_t rb_js_version_to_found(const struct rb_js_meta *meta);
/** The highest version that other servers have told of that cluster. */
uint32_t rb_js_version_told(const struct rb_js_meta *meta, uint64_t cluster);
/** True if that server's release is too old for this one, or for this cluster's version. */
bool rb_js_version_refuses(const struct rb_js_meta *meta, const struct rb_js_other *other);
/** A server that is there and refused; NULL: none. */
const struct rb_js_other *rb_js_version_refused(const struct rb_js_meta *meta);
/** Once a second, and with news of others. */
void rb_js_version_tend(struct rb_js_meta *meta);

/* ---- reports.c ---- */

/** Sets doc->dropping: whoever has to drop a replica because of this change, or of an earlier one.
 * `before` NULL: there is no such stream. False: no memory. */
bool rb_js_drops_set(struct rb_arena *arena, const struct rb_js_meta_record *before,
                     struct rb_js_meta_record *doc);
/** The server in an item of doc->dropping. */
struct rb_slice rb_js_drop_server(struct rb_slice drop);
/** True if an item of `dropping` names the server. `doc` may be NULL. */
bool rb_js_is_dropping(const struct rb_js_meta_record *doc, struct rb_slice server);
/** The assignment has a new record. */
void rb_js_drops_note(struct rb_js_meta *meta, struct rb_js_assignment *assignment);
/** Tells the meta leader and the other replicas that the record's answer is given. */
void rb_js_report_answered(struct rb_js_assignment *assignment);
/** Replicas on that server need not go any more. */
void rb_js_drops_forget(struct rb_js_assignment *assignment, uint64_t node);
/** Once a second. */
void rb_js_drops_report(struct rb_js_meta *meta);
/** The name of the account that a report is about. */
struct rb_slice rb_js_report_account(struct rb_slice body);
void rb_js_report_take(struct rb_js_meta *meta, struct rb_home_id from, enum rb_js_meta_note kind,
                       struct rb_slice body);

/** Tells of the consumers that the record is to have; repeated until a newer record comes. */
void rb_js_report_consumers(struct rb_js_assignment *assignment, struct rb_slice consumers);
/** Tells of a stream that no record names; `config` is JSON. */
void rb_js_report_owned(struct rb_js_account *account, uint64_t created_ns, struct rb_slice config);

/* ---- adopt.c ---- */

/** How far the streams of this home were looked at. */
struct rb_js_adopts {
    uint64_t due_ns;
    struct rb_list *account; /* in js->accounts.all, which only grows; NULL: a round begins */
    uint32_t name_len;
    uint8_t name[RB_JS_NAME_MAX];
    bool all_listed; /* since `awaits_records` was set, this round has found a record for each */
    bool removing;   /* `change` is lent */
    struct rb_js_change change;
};
/** Once a turn. */
void rb_js_adopt_turn(struct rb_js_meta *meta);
uint64_t rb_js_adopt_due(const struct rb_js_meta *meta);
/** The server `node` has a stream that was made at that time; for the home that validates. */
void rb_js_adopt_take(struct rb_js_account *account, uint64_t node, uint64_t created_ns,
                      struct rb_slice json);

/* ---- replace.c ---- */

/** Streams are looked at in turn. */
struct rb_js_rounds {
    struct rb_list assignments; /* struct rb_js_assignment.round: the next one first */
    uint32_t number;            /* counts the rounds */
    bool busy;                  /* in this one some stream had to change */
    uint64_t version;           /* of the list of servers since this round began */
    uint64_t replaced;          /* struct rb_js_home_facts */
};

/** That server cannot have a replica of the stream. */
void rb_js_replace_unable(struct rb_js_assignment *assignment, uint64_t node);
/** Once a second on a server that leads. */
void rb_js_replace_replicas(struct rb_js_meta *meta);
/** Once a second on a server that was removed: others lead its streams from now on. */
void rb_js_give_leads_away(struct rb_js_meta *meta);

/* ---- tick.c ---- */

struct rb_js_ticks {
    uint64_t gone_version; /* these two: as in the view at the last tick */
    bool removed;
    uint32_t version; /* that all streams had which this home led at the last tick */
    uint64_t next_ns;
    uint64_t until_ns;    /* they go on until then without a reason */
    uint64_t group_turns; /* rb_js_peers_group_turns() in the last turn */
    struct rb_js_home_facts facts;
    struct rb_list waits; /* struct rb_js_meta_wait */
};
/** The home has work that may change its streams. */
void rb_js_ticks_stir(struct rb_js_meta *meta);
void rb_js_ticks_turn(struct rb_js_meta *meta);
uint64_t rb_js_ticks_due(const struct rb_js_meta *meta);
/** Those of clients' accounts. */
uint32_t rb_js_count_streams(const struct rb_js *js);

/* ---- meta.c ---- */

/** A change that this home has proposed, and the assignment as it was before. */
struct rb_js_pending_change {
    struct rb_list link;
    uint64_t number;
    struct rb_js_proposal *proposal;     /* NULL: nobody waits */
    struct rb_js_assignment *assignment; /* NULL: its record came, or the stream is forgotten */
    struct rb_arena *arena;              /* of `doc`; NULL: there was no assignment */
    const struct rb_js_meta_record *doc;
    uint64_t version;
    uint64_t held_ns;  /* home 0 gets it then at the latest; 0: it has it */
    uint64_t record;   /* its index; 0: that has not come */
    uint64_t until_ns; /* for the record's answer; 0: none is awaited */
    bool decided;      /* only that answer is awaited */
};

struct rb_js_meta {
    struct rb_js *js;
    struct rb_js_feed *feed;
    uint32_t home;
    uint64_t begun_ns; /* when this server started; monotonic, since its clock may be wrong */
    bool open;         /* the accounts of this home are known */
    bool more;         /* the feed has more for this home */
    uint64_t retry_ns; /* memory was refused: try again then; 0: no */
    uint64_t term;     /* in which this server leads; 0: it does not, or records are missing here */
    uint64_t led_until_ns; /* when it ceased to lead last; 0: never */
    uint32_t pass;         /* counts RB_JS_POSTED_BEGIN */
    uint32_t gap_pass;     /* the last one in which a record was missing; 0: all are here */
    uint64_t given_out;    /* index of the last record when the home became current */
    uint64_t last_number;
    struct rb_list pending; /* struct rb_js_pending_change */
    struct rb_js_identity identity;
    struct rb_js_name name;
    bool current;          /* assignments are carried out: assign.h */
    bool restored;         /* home 0 has found that the store is an old backup */
    bool doubted;          /* clone.c */
    struct rb_list untold; /* struct rb_js_assignment.untold: rb_js_assign() has not heard of it */
    struct rb_list
        drops; /* struct rb_js_assignment.drop: this server may have a replica that has to go */
    struct rb_js_rounds rounds; /* replace.c */
    struct rb_js_ticks ticks;
    uint64_t usage_ns;  /* when peer_usage.c looks at the accounts again */
    uint64_t usage_sum; /* of the server's bytes at the last look */
    bool usage_counts;  /* some account with a limit has streams here */
    bool usage_waits;   /* it repeats a report, or one may expire */
    struct rb_js_adopts adopts;
    struct rb_js_meta_group group; /* home 0 */
    struct rb_js_meta_members members;
    struct rb_js_rescue rescue;
    struct rb_js_meta_form *form; /* NULL: not home 0 */
    struct rb_js_view view;
};

/**
 * As rb_js_meta_propose(), with doc->dropping as it is; `proposal` may be NULL. `forgotten`: the stream's
 * record goes.
 */
[[nodiscard]] enum rb_err rb_js_meta_change(struct rb_js_account *account,
                                            const struct rb_js_meta_record *doc, bool forgotten,
                                            struct rb_js_proposal *proposal);

/** Gives home 0 a copy of `proposed`, and a turn for it. False: no memory. */
[[nodiscard]] bool rb_js_meta_submit(struct rb_js_meta *meta,
                                     const struct rb_js_proposed *proposed);

/** Ends the proposal that waits for the answer of this record. */
void rb_js_meta_answered(struct rb_js_meta *meta, uint64_t version);

/** Sends a note to the account's home on that server; it may be lost. */
void rb_js_report_send(struct rb_js_meta *meta, uint64_t node, enum rb_js_meta_note kind,
                       uint64_t number, struct rb_slice account, struct rb_slice text);

/* ---- peer_usage.c ---- */

/** Takes a note RB_JS_META_USAGE. */
void rb_js_peer_usage_take(struct rb_js_account *account, struct rb_home_id from, uint64_t memory,
                           struct rb_slice rest);
void rb_js_peer_usage_turn(struct rb_js_meta *meta);
uint64_t rb_js_peer_usage_due(const struct rb_js_meta *meta);

/* ---- check.c ---- */

void rb_js_assignment_check(const struct rb_js_assignment *assignment);
/** Call before and after each step that handles an assignment. NULL is allowed. */
static inline void check_assignment(const struct rb_js_assignment *assignment)
{
#ifdef RB_SLOW_CHECKS
    if (assignment != NULL) {
        rb_js_assignment_check(assignment);
    }
#endif
}

/* ---- record.c ---- */

/**
 * Home 0: finds the home of a record's stream on this server, or chooses one if the server is to have a replica. The
 * caller holds it; NULL: there is none. False: no memory.
 */
[[nodiscard]] bool rb_js_record_locate(struct rb_js *js, struct rb_slice subject,
                                       struct rb_slice body, struct rb_js_location **ret_location);
/** The homes that need a record, as bits: its account's, and that of `location`, which may be NULL. */
uint64_t rb_js_record_homes(const struct rb_js *js, struct rb_slice subject,
                            const struct rb_js_location *location);
/** Writes the subject of a stream's record; its length, 0: too long. */
size_t rb_js_record_subject(struct rb_slice account, struct rb_slice stream,
                            uint8_t out[RB_JS_RECORD_SUBJECT_MAX]);
/** The names in such a subject, decoded into `out`. False: it is none. */
bool rb_js_record_names(struct rb_slice subject, uint8_t out[RB_JS_RECORD_SUBJECT_MAX],
                        struct rb_slice *ret_account, struct rb_slice *ret_stream);

/* ---- edge.c: home 0 ---- */

/** True if no leaf node link lies between the two servers. */
bool rb_js_other_is_near(const struct rb_js_meta *meta, const struct rb_js_other *other);
/** Tells the core whose JetStream this is, and puts the accounts into this server's facts. */
void rb_js_edge_tend(struct rb_js_meta *meta);
/** True if the meta group is a hub's, and this server is no edge any more. */
bool rb_js_edge_has_left_hub(const struct rb_js_meta *meta);
