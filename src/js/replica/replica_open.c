/* replica_open.c - how a replica begins: what its log says of it, whether that is all it once said, and
 * under which incarnation it takes part.
 *
 * 1. A replica that lost votes or entries must not vote as the one it was. It draws a new incarnation,
 *    which no list of members has, and keeps only what it has applied. Its state is complete up to
 *    there; the leader sends the rest and makes it a learner.
 * 2. The record of members in the log is written before the entry that it names. When that entry is
 *    not there, the list before it counts.
 * 3. A group that is refounded has its new number in the owner's record first. Of a vote with the former
 *    number only the term and the last renewal count.
 * 4. Each opening of the log finds a damaged file until it is reused. What was lost before the
 *    incarnation was drawn is nothing that this incarnation confirmed, and costs no second one.
 * 5. The log does not notice that a group lost records before its oldest surviving one. So in a
 *    damaged log a missing vote or list of members counts as lost: with its first members a group
 *    that began with one would lead alone.
 * 6. An entry that cannot be read, but whose index and term are known, costs no vote: raft's promises
 *    rest on those two. Otherwise one flipped bit in each of two logs would stop a group of three.
 * 7. An only voter that is an old backup has nobody to catch up from, unless the group has grown since. So it keeps
 *    its entries, and notes its former incarnation as its vote: its owner may let it go on (rb_js_replica_was_only()). */
#include "js/replica/replica_inside.h"

#define OPEN_READ_BYTES 8192u
#define VERSION 1u
#define SHORT_VOTE_BYTES 48u /* without the last renewal */

/* Memory while a group is being opened. */
struct rb_js_opening {
    struct rb_wal_read read;
    struct rb_wal_record record;
    struct rb_raft_members members;
    enum rb_js_replica_record next; /* to be read */
    bool known, lost;               /* the log has the vote; one of the records is damaged */
    bool missing;                   /* the log lacks one of them */
    bool outdated;                  /* rb_js_replica_lose() came meanwhile */
};

static bool has_state(struct rb_wal *log, uint64_t group, enum rb_js_replica_record type)
{
    struct rb_wal_state_at at = { 0 };
    while (rb_wal_state_next(log, group, &at)) {
        if (at.type == (uint8_t)type) {
            return true;
        }
    }
    return false;
}

bool rb_js_replica_known(struct rb_wal *log, uint64_t group)
{
    return has_state(log, group, RB_JS_STATE_VOTE);
}

/* ---------------------------------------------------------------- records */

size_t rb_js_replica_vote_encode(const struct rb_js_replica *r, uint8_t out[64])
{
    struct rb_writer writer = rb_writer_over(out, 64);
    rb_write_u64(&writer, VERSION);
    rb_write_u64(&writer, r->number);
    rb_write_u64(&writer, r->term);
    rb_write_u64(&writer, r->vote.node);
    rb_write_u64(&writer, r->vote.incarnation);
    rb_write_u64(&writer, r->self.incarnation);
    rb_write_u64(&writer, r->renewed_at);
    rb_write_u64(&writer, r->renewed_index);
    return rb_writer_len(&writer);
}

struct rb_slice rb_js_replica_state_moved(uint8_t type, struct rb_slice body)
{
    return type == RB_JS_STATE_VOTE && body.len > SHORT_VOTE_BYTES
               ? rb_slice_of(body.ptr, SHORT_VOTE_BYTES)
               : body;
}

struct vote {
    uint64_t number, term, incarnation, renewed_at, renewed_index;
    struct rb_raft_id vote;
};

/* False: malformed, or of another version. */
static bool decode_vote(struct rb_slice body, struct vote *vote)
{
    struct rb_reader reader = rb_reader_over(body);
    uint64_t version = rb_read_u64(&reader);
    *vote = (struct vote){ .number = rb_read_u64(&reader) };
    vote->term = rb_read_u64(&reader);
    vote->vote.node = rb_read_u64(&reader);
    vote->vote.incarnation = rb_read_u64(&reader);
    vote->incarnation = rb_read_u64(&reader);
    if (reader.at != reader.end) { /* older records end here */
        vote->renewed_at = rb_read_u64(&reader);
        vote->renewed_index = rb_read_u64(&reader);
    }
    return rb_reader_ok(&reader) && version == VERSION;
}

static bool load_vote(struct rb_js_replica *r, struct rb_slice body)
{
    const struct rb_raft_members *first = &r->opening->members;
    struct vote vote;
    if (!decode_vote(body, &vote)) {
        return false;
    }
    r->term = vote.term;
    r->renewed_at = vote.renewed_at;
    r->renewed_index = vote.renewed_index;
    if (vote.number == r->number) {
        r->vote = vote.vote;
        r->self.incarnation = vote.incarnation;
        return true;
    }
    r->opening->known = false; /* invariant 3 */
    return first->count == 1 && rb_raft_same(first->member[0].id, r->self);
}

/* Invariant 2. `*ret_there`: the log has the entry that the record names. */
static bool read_members(struct rb_wal *log, uint64_t group, struct rb_slice body,
                         struct rb_raft_members *members, bool *ret_there)
{
    struct rb_reader reader = rb_reader_over(body);
    uint64_t index = rb_read_u64(&reader);
    uint64_t term = rb_read_u64(&reader);
    struct rb_slice list = rb_read_slice(&reader, rb_reader_ok(&reader) ? body.len - 16 : 0);
    if (rb_raft_members_decode(list, members) != RB_OK) {
        return false;
    }
    struct rb_wal_group_info info = { 0 };
    uint64_t found = 0;
    (void)rb_wal_group(log, group, &info);
    *ret_there =
        index <= info.base ||
        (index <= info.last && rb_wal_term(log, group, index, &found) == RB_OK && found == term);
    members->index = index;
    if (!*ret_there) {
        rb_raft_members_revert(members);
    }
    return true;
}

static bool load_members(struct rb_js_replica *r, struct rb_slice body)
{
    struct rb_raft_members *members = &r->opening->members;
    bool there;
    if (!read_members(r->group->options.log, r->group->options.id, body, members, &there)) {
        return false;
    }
    r->tail.members_due = r->tail.members_due || !there;
    r->tail.members_index = members->index;
    return true;
}

enum rb_err rb_js_replica_read_state(struct rb_wal *log, struct rb_wal_read *read, uint64_t group,
                                     bool members)
{
    return rb_wal_read_state(log, read, group, members ? RB_JS_STATE_MEMBERS : RB_JS_STATE_VOTE, 0);
}

uint64_t rb_js_replica_incarnation(struct rb_slice body)
{
    struct vote vote;
    return decode_vote(body, &vote) ? vote.incarnation : 0;
}

bool rb_js_replica_only(struct rb_wal *log, const struct rb_wal_group_info *info,
                        struct rb_slice members, uint64_t incarnation)
{
    struct rb_raft_members list;
    bool there;
    return !info->forgot && !info->in_doubt &&
           read_members(log, info->id, members, &list, &there) && list.count == 1 &&
           list.member[0].id.incarnation == incarnation;
}

void rb_js_replica_members(const struct rb_js_replica *r, struct rb_raft_members *ret_members)
{
    if (r->opening == NULL) {
        rb_raft_members_get(r->raft, ret_members);
    } else {
        *ret_members = r->opening->members;
    }
}

/* ---------------------------------------------------------------- a new identity */

static uint64_t draw(struct rb_js_replica *r)
{
    uint64_t number = 0;
    struct rb_env *env = r->peers->options.env;
    while (number == 0) {
        env->entropy(env->ctx, &number, sizeof(number));
    }
    return number;
}

/* False: no memory. */
static bool begin_opening(struct rb_js_replica *r)
{
    struct rb_budget *const budget = r->peers->options.budget;
    if (r->raft == NULL) { /* without room for members, since a start opens all replicas at once */
        r->raft = rb_alloc(budget, rb_raft_bytes(0));
        r->raft_bytes = r->raft == NULL ? 0 : rb_raft_bytes(0);
    }
    r->opening = r->raft == NULL ? NULL : rb_alloc(budget, sizeof(*r->opening));
    return r->opening != NULL;
}

static void write_identity(struct rb_js_replica *r)
{
    r->tail.vote_due = r->tail.members_due = true;
    rb_js_replica_set_state(r, RB_JS_REPLICA_WRITING);
}

/* Raft begins anew as a follower when the identity is written. */
static void leave_raft(struct rb_js_replica *r)
{
    rb_js_replica_depose(r);
    r->role = RB_RAFT_FOLLOWER;
    r->leader = (struct rb_raft_id){ 0 };
    group_want_turn(r->group);
}

/* The log's events give an opening replica its turns; and, to be sure, time does. */
static void try_later(struct rb_js_replica *r)
{
    rb_wheel_arm(&r->peers->wheel, &r->timer, r->peers->now_ns + r->peers->options.heartbeat_ns);
}

/* Invariant 1. The log is cut to what is applied, or begins anew there. `only`: invariant 7. */
static void begin_anew(struct rb_js_replica *r, bool only)
{
    struct rb_js_group *group = r->group;
    uint64_t base = rb_js_tail_base(r);
    uint64_t applied = group->applied > base ? group->applied : base;
    uint64_t term = applied <= group->last ? rb_js_tail_log.term(r, applied) : r->term;
    if (applied < group->last && !only) {
        rb_js_tail_cut(r, applied + 1);
    } else if (applied > group->last) {
        rb_js_tail_install(r, applied, term);
    }
    struct rb_wal_stats stats;
    rb_wal_stats(group->options.log, &stats);
    group->committed = group->applied;
    r->vote = only ? r->self : (struct rb_raft_id){ 0 };
    r->self.incarnation = draw(r);
    r->renewed_at = stats.position;
    r->renewed_index = applied;
    write_identity(r);
    rb_js_peers_complain(r->peers, "group %llu lost votes or entries and returns as a learner",
                         (unsigned long long)r->number);
}

bool rb_js_replica_was_only(const struct rb_js_group *group)
{
    const struct rb_js_replica *r = group->replica;
    return rb_js_replica_alone(group) && r->vote.node == r->self.node &&
           !rb_raft_same(r->vote, r->self);
}

void rb_js_replica_lose(struct rb_js_replica *r)
{
    if (r->opening != NULL) {
        r->opening->outdated = true;
    } else if (r->state != RB_JS_REPLICA_LOST) {
        r->lost_as_only = r->peers->went_back && r->damage.hole == 0 &&
                          rb_js_replica_alone(r->group) &&
                          (rb_raft_status(r->raft).voter || rb_js_replica_was_only(r->group));
        rb_js_replica_set_state(r, RB_JS_REPLICA_LOST);
    }
}

void rb_js_replica_renew(struct rb_js_replica *r)
{
    if (!begin_opening(r)) {
        try_later(r);
        return;
    }
    rb_raft_members_get(r->raft, &r->opening->members);
    if (r->opening->members.index > r->group->applied && !r->lost_as_only) {
        r->opening->members.index = 0; /* its entry is cut; the leader's list replaces this one */
    }
    leave_raft(r);
    begin_anew(r, r->lost_as_only);
}

enum rb_err rb_js_replica_refound(struct rb_js_group *group, uint64_t number)
{
    struct rb_js_replica *r = group->replica;
    struct rb_js_peers *p = r->peers;
    if (!replica_runs(r) || r->tail.given < group->last || group->io_count > 0) {
        return RB_ERR_BUSY;
    }
    if (!begin_opening(r)) {
        return RB_ERR_MEMORY;
    }
    bool found = rb_map_remove(&p->groups, rb_js_frame_mark(r->number, 0), r);
    r->number = number;
    enum rb_err err = rb_map_insert(&p->groups, rb_js_frame_mark(number, 0), r);
    err = err == RB_OK ? rb_js_relay_list(r) : err;
    rb_assert(found && err == RB_OK); /* it takes the space that it had */
    rb_js_peers_forget(p, r);
    if (r->damage.hole != 0) {
        rb_js_tail_cut(r, r->damage.hole);
        group->committed = group->applied;
    }
    r->self = (struct rb_raft_id){ p->options.node, p->options.incarnation };
    r->opening->members = (struct rb_raft_members){ .count = 1, .member = { { r->self, true } } };
    r->vote = r->returned = (struct rb_raft_id){ 0 };
    r->snapshot_index = RB_JS_NO_SNAPSHOT;
    r->told_commit = r->goal = 0;
    leave_raft(r);
    write_identity(r);
    return RB_OK;
}

/* ---------------------------------------------------------------- the beginning */

static void start_raft(struct rb_js_replica *r)
{
    struct rb_js_peers *p = r->peers;
    uint64_t base = rb_js_tail_base(r);
    struct rb_raft_options options = {
        .self = r->self,
        .log = &rb_js_tail_log,
        .log_ctx = r,
        .members_max = RB_RAFT_MEMBERS_MAX,
        .election_ns = p->options.election_ns,
        .heartbeat_ns = p->options.heartbeat_ns,
        .message_bytes = 256u << 10,
        .in_flight_bytes = 4u << 20,
        .term = r->term,
        .vote = r->vote,
        .commit_index = r->group->applied > base ? r->group->applied : base,
        .members = &r->opening->members,
        .leads = replica_leads(r),
        .now_ns = p->now_ns,
        .random = (uint32_t)rb_env_random(p->options.env),
    };
    rb_raft_init(r->raft, &options);
    rb_js_replica_shrink(r);
    r->commit = options.commit_index;
    r->role = options.leads ? RB_RAFT_LEADER : RB_RAFT_FOLLOWER;
    r->tail.mark_count = 0;
    r->tail.marked_writes = r->tail.writes;
    bool stateless = r->group->applied < base || r->group->applied < r->state_min;
    bool outdated = r->opening->outdated;
    rb_js_replica_set_state(r, stateless ? RB_JS_REPLICA_STATELESS : RB_JS_REPLICA_RUNNING);
    rb_js_replica_find_hole(r);
    rb_js_opening_free(r);
    p->sums_due = true;
    if (!r->recovered) { /* whoever made the group waits for its first leader */
        rb_js_replica_hurry(r, RB_JS_HASTE_PROMPT);
    }
    if (outdated) {
        rb_js_replica_lose(r);
    }
}

uint64_t rb_js_replica_renewed_as(const struct rb_js_group *group)
{
    const struct rb_js_replica *r = group->replica;
    return r != NULL && r->renewed_at != 0 ? r->self.incarnation : 0;
}

/* What the log knows is read: is it all that this replica ever said? */
static void validate_log(struct rb_js_replica *r)
{
    struct rb_js_group *group = r->group;
    struct rb_js_opening *opening = r->opening;
    struct rb_wal_group_info info = replica_log_info(group);
    struct rb_wal_stats stats;
    rb_wal_stats(group->options.log, &stats);
    bool may_lack = stats.damages > 0 && !replica_leads(r); /* invariant 5 */
    opening->lost |= may_lack && opening->missing && (info.last > 0 || group->applied > 0);
    /* invariant 4 */
    bool repaired = info.damaged_at < r->renewed_at && r->renewed_index <= group->applied;
    bool damaged = (info.forgot && !repaired) || info.in_doubt || opening->lost; /* invariant 6 */
    bool whole = !damaged && info.base <= group->applied && group->applied <= info.last;
    /* a group of one until here */
    bool alone = opening->members.count == 1 && !opening->known && !may_lack;
    r->term = info.last_term > r->term ? info.last_term : r->term;
    if (!whole && !alone) {
        opening->outdated = false;
        begin_anew(r, false);
    } else if (!opening->known || r->tail.members_due || may_lack) {
        /* When older files are reused, an opening cannot tell any more what the damage has cost. */
        if (info.damaged && !info.forgot && info.damaged_at >= r->renewed_at) {
            r->renewed_at = stats.position;
            r->renewed_index = info.last;
        }
        write_identity(r);
    } else if (rb_js_replica_grow(r)) { /* else a later turn validates again */
        start_raft(r);
    }
}

/* A vote with a former number has no list of members that counts. */
static void next_record(struct rb_js_replica *r, bool lost)
{
    struct rb_js_opening *opening = r->opening;
    const bool has_terms =
        has_state(r->group->options.log, r->group->options.id, RB_JS_STATE_TERMS);
    if (opening->next == RB_JS_STATE_TERMS) {
        r->tail.terms_due = lost; /* raft's promises do not rest on them */
    } else {
        opening->lost = opening->lost || lost;
    }
    opening->next = opening->next == RB_JS_STATE_VOTE && opening->known ? RB_JS_STATE_MEMBERS
                    : opening->next == RB_JS_STATE_MEMBERS && has_terms ? RB_JS_STATE_TERMS
                                                                        : 0;
}

static bool load_record(struct rb_js_replica *r, struct rb_slice body)
{
    if (r->opening->next == RB_JS_STATE_TERMS) {
        (void)rb_js_replica_set_terms(r, body);
        return true;
    }
    return r->opening->next == RB_JS_STATE_VOTE ? load_vote(r, body) : load_members(r, body);
}

void rb_js_replica_state_read(struct rb_js_replica *r, struct rb_wal_read *read)
{
    r->group->io_count--;
    if (rb_js_group_stopped(r->group)) {
        return;
    }
    if (read->err == RB_OK && !load_record(r, read->records[0].body)) {
        rb_js_replica_fail(r,
                           "its vote in the log is not known to this version, or another group's");
        return;
    }
    if (read->err != RB_ERR_IO && read->err != RB_ERR_STALE) { /* those are tried again */
        next_record(r, read->err != RB_OK);
    }
    group_want_turn(r->group);
}

static void read_next(struct rb_js_replica *r)
{
    struct rb_js_opening *opening = r->opening;
    struct rb_wal *log = r->group->options.log;
    struct rb_wal_read *read = &opening->read;
    if (read->in_flight) {
        return;
    }
    if (opening->next != 0 && !has_state(log, r->group->options.id, opening->next)) {
        opening->next = 0; /* a replica that was never in a list, or invariant 5 */
        opening->missing = true;
    }
    if (opening->next == 0) {
        validate_log(r);
        return;
    }
    read->bytes =
        read->bytes != NULL ? read->bytes : rb_disk_alloc(r->peers->options.disk, OPEN_READ_BYTES);
    if (read->bytes == NULL) {
        return;
    }
    read->len = OPEN_READ_BYTES;
    read->owner = r;
    read->tag = RB_JS_READ_PEERS;
    read->records = &opening->record;
    read->record_max = 1;
    enum rb_err err = rb_wal_read_state(log, read, r->group->options.id, (uint8_t)opening->next, 0);
    if (err == RB_ERR_CORRUPT) {
        next_record(r, true);
        group_want_turn(r->group);
    } else if (err == RB_OK) {
        r->group->io_count++;
    }
}

void rb_js_replica_go_on_opening(struct rb_js_replica *r)
{
    if (r->state == RB_JS_REPLICA_READING && r->peers->known.is_read) {
        read_next(r);
    }
    if (r->state == RB_JS_REPLICA_WRITING && rb_js_tail_write(r) == RB_OK &&
        r->group->io_count == 0 && rb_js_replica_grow(r)) {
        start_raft(r);
    }
    if (r->opening != NULL) {
        try_later(r);
    }
}

void rb_js_opening_free(struct rb_js_replica *r)
{
    struct rb_js_opening *opening = r->opening;
    if (opening != NULL) {
        rb_disk_free(r->peers->options.disk, opening->read.bytes, OPEN_READ_BYTES);
        rb_free(r->peers->options.budget, opening, sizeof(*opening));
        r->opening = NULL;
    }
}

/* ---------------------------------------------------------------- open */

static void set_first_members(struct rb_js_replica *r, const struct rb_js_replica_options *options)
{
    const struct rb_raft_members *first = options->first;
    r->opening->members = *first;
    r->opening->members.index = 0;
    r->opening->known = rb_js_replica_known(r->group->options.log, r->group->options.id);
    r->opening->missing = !r->opening->known;
    r->opening->next = r->opening->known ? RB_JS_STATE_VOTE : 0;
    r->opening->outdated = r->opening->known && r->peers->went_back;
    r->recovered = r->opening->known;
    r->self = (struct rb_raft_id){ r->peers->options.node, options->incarnation != 0
                                                               ? options->incarnation
                                                               : r->peers->options.incarnation };
    if (first->count == 0 && !r->opening->known) {
        r->self.incarnation = draw(r); /* this home may have had another replica, which voted */
    }
}

/* The group was its own leader in the term of its entries. */
static void go_on_leading(struct rb_js_replica *r)
{
    const struct rb_raft_members *first = &r->opening->members;
    rb_assert(!r->opening->known && first->count == 1 &&
              rb_raft_same(first->member[0].id, r->self));
    rb_js_replica_set_lead(r, RB_JS_LEAD_HELD);
    r->leader = r->vote = r->self;
    r->term = r->group->term;
}

enum rb_err rb_js_replica_open(struct rb_js_group *group,
                               const struct rb_js_replica_options *options)
{
    struct rb_js_peers *p = options->peers;
    if (group->options.log == NULL || group->options.lazy) {
        return RB_ERR_UNSUPPORTED;
    }
    struct rb_wal_group_info info = replica_log_info(group);
    uint32_t kept = options->leads ? group->unsent_count : 0;
    if (group->pending_count > kept || rb_js_group_blocked(group) || group->replica != NULL ||
        (options->leads && group->applied != info.last)) {
        return RB_ERR_BUSY;
    }
    rb_assert(group->options.pools == p->options.pools && group->options.log == p->options.log);
    struct rb_js_replica *r = rb_alloc(p->options.budget, sizeof(*r));
    if (r == NULL) {
        return RB_ERR_MEMORY;
    }
    *r = (struct rb_js_replica){ .group = group, .peers = p, .hooks = options->hooks };
    r->number = options->number;
    r->home_key = options->home_key;
    r->spreads = options->spreads;
    r->lead = options->passive && !options->leads ? RB_JS_LEAD_PASSIVE : RB_JS_LEAD_NONE;
    r->snapshot_index = RB_JS_NO_SNAPSHOT;
    r->state_min = options->needs_state && options->first->count == 0;
    rb_timer_init(&r->timer, 0);
    rb_list_init(&r->listing.held.list);
    rb_list_init(&r->removed);
    rb_list_init(&r->covered);
    rb_list_init(&r->reads);
    rb_list_init(&r->follower_reads);
    rb_list_init(&r->tail.fetch_link);
    if (!begin_opening(r) || rb_js_relay_list(r) != RB_OK ||
        rb_map_insert(&p->groups, rb_js_frame_mark(r->number, 0), r) != RB_OK) {
        rb_js_relay_unlist(r);
        rb_free(p->options.budget, r->raft, r->raft_bytes);
        rb_free(p->options.budget, r->opening, sizeof(*r->opening));
        rb_free(p->options.budget, r, sizeof(*r));
        return RB_ERR_MEMORY;
    }
    rb_js_tail_begin(r, info.last);
    set_first_members(r, options);
    if (options->leads) {
        go_on_leading(r);
    }
    group->engine = &rb_js_replica_engine;
    group->replica = r;
    rb_list_remove(&group->link);
    group->options.ready = &p->ready;
    group_want_turn(group);
    return RB_OK;
}
