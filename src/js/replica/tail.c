/* tail.c - the log of a replica, as raft sees it: the home's log, and before its end
 * the entries that are in memory.
 *
 *   in the log only      in memory, perhaps durable           in memory, not given to the log yet
 *   base + 1 ... first - 1 | first ...................... given | given + 1 ........ last
 *
 * 1. What raft decided cannot be taken back, but the log may refuse a record for a while. So records
 *    wait here, in raft's order: snapshot, removal, vote and members, entries.
 * 2. An entry stays in memory until it is durable and applied here, and longer for followers, as far
 *    as tail_bytes allows. Beyond that, durable entries are read from the log (fetch.c), also those
 *    that are not applied yet.
 * 3. The pace counts each entry until it is applied: own commands in the group's pending_bytes, other
 *    entries in memory while they are `counted`, and those in the log only in logged_bytes.
 */
#include "js/replica/replica_inside.h"

#include "base/number.h"

#define GROUP_BYTES_MAX (4u << 20)    /* kept for followers that are behind, per group */
#define STAGING_BYTES_MAX (32u << 20) /* the same while it stages: those are dearer to read */
#define SPAN_READ 256u                /* entries of one message that are to be read */
#define SLOTS_MIN 4u

static struct rb_js_tail_slot *slot_at(const struct rb_js_tail *tail, uint64_t index)
{
    return &tail->slots[index & (tail->cap - 1)];
}

static struct rb_wal *log_of(const struct rb_js_replica *r)
{
    return r->group->options.log;
}

/* ---------------------------------------------------------------- what raft asks */

uint64_t rb_js_tail_base(const struct rb_js_replica *r)
{
    if (r->tail.install_index != 0) {
        return r->tail.install_index;
    }
    uint64_t base = replica_log_info(r->group).base;
    return base > r->tail.lost ? base : r->tail.lost;
}

static uint64_t log_first(void *ctx)
{
    return rb_js_tail_base(ctx) + 1;
}

static uint64_t log_last(void *ctx)
{
    return ((struct rb_js_replica *)ctx)->group->last;
}

/* Of an entry whose term is lost that of the next one is given. No other replica can have an entry of
 * that term at its place: all entries of a term have one order. */
static uint64_t log_term(void *ctx, uint64_t index)
{
    const struct rb_js_replica *r = ctx;
    const struct rb_js_tail *tail = &r->tail;
    if (index >= tail->first && index <= r->group->last) {
        return slot_at(tail, index)->term;
    }
    if (index == 0 || tail->install_index != 0) {
        return index == 0 ? 0 : tail->install_term;
    }
    struct rb_wal_group_info info = replica_log_info(r->group);
    for (index = index < info.base ? info.base : index; index < tail->first; index++) {
        uint64_t term = 0;
        if (rb_wal_term(log_of(r), r->group->options.id, index, &term) == RB_OK) {
            return term;
        }
    }
    return index <= r->group->last ? slot_at(tail, index)->term : info.last_term;
}

static uint32_t log_span(void *ctx, uint64_t index, uint32_t bytes_max, uint32_t *ret_bytes)
{
    const struct rb_js_replica *r = ctx;
    uint32_t count = 0;
    uint64_t bytes = 0;
    if (index < r->tail.first) {
        uint64_t left = r->tail.first - index;
        *ret_bytes = bytes_max;
        return left < SPAN_READ ? (uint32_t)left : SPAN_READ;
    }
    while (index + count <= r->group->last && count < RB_JS_MESSAGE_ENTRIES_MAX) {
        uint64_t more =
            slot_at(&r->tail, index + count)->entry->body_bytes + RB_JS_MESSAGE_ENTRY_BYTES;
        if (count > 0 && bytes + more > bytes_max) {
            break;
        }
        bytes += more;
        count++;
    }
    *ret_bytes = (uint32_t)bytes;
    return count;
}

const struct rb_raft_log rb_js_tail_log = { log_first, log_last, log_term, log_span };

/* ---------------------------------------------------------------- invariant 3 */

static void set_counted(const struct rb_js_replica *r, struct rb_js_entry *entry, bool counted)
{
    if (entry->counted != counted) {
        const uint64_t bytes = entry->body_bytes;
        entry->counted = counted;
        group_count_unapplied(r->group, counted ? bytes : 0 - bytes);
    }
}

static void set_logged(struct rb_js_replica *r, uint64_t bytes)
{
    group_count_unapplied(r->group, bytes - r->tail.logged_bytes);
    r->tail.logged_bytes = bytes;
}

/* The log's sizes leave out staged bodies, which are in their segments already. */
static uint64_t bytes_in_log(const struct rb_js_replica *r, uint64_t from, uint64_t end)
{
    return rb_wal_body_bytes(log_of(r), r->group->options.id, from, end);
}

void rb_js_tail_recount(struct rb_js_replica *r)
{
    const struct rb_js_group *const group = r->group;
    const uint64_t from = rb_max(group->applied, rb_js_tail_base(r)) + 1;
    set_logged(r, bytes_in_log(r, from, r->tail.first));
    for (uint64_t index = r->tail.first; index <= group->last; index++) {
        struct rb_js_entry *const entry = slot_at(&r->tail, index)->entry;
        set_counted(r, entry, !entry->own && index > group->applied);
    }
}

void rb_js_tail_count_applied(struct rb_js_replica *r, const struct rb_js_item *item)
{
    const uint64_t index = r->group->applied + 1, bytes = r->tail.logged_bytes;
    if (item->entry != NULL) {
        set_counted(r, item->entry, false);
    } else if (index + 1 == r->tail.first) { /* damage may have changed the log's sizes */
        set_logged(r, 0);
    } else {
        set_logged(r, bytes - rb_min(bytes, bytes_in_log(r, index, index + 1)));
    }
}

/* ---------------------------------------------------------------- entries in memory */

struct rb_js_entry *rb_js_tail_entry(const struct rb_js_replica *r, uint64_t index)
{
    return slot_at(&r->tail, index)->entry;
}

void rb_js_tail_begin(struct rb_js_replica *r, uint64_t last)
{
    r->group->last = r->tail.given = last;
    r->tail.first = last + 1;
    rb_js_tail_recount(r);
}

enum rb_err rb_js_tail_reserve(struct rb_js_replica *r, uint32_t count)
{
    struct rb_js_tail *tail = &r->tail;
    uint64_t need = r->group->last + 1 - tail->first + count;
    if (need <= tail->cap) {
        return RB_OK;
    }
    uint32_t cap = tail->cap == 0 ? SLOTS_MIN : tail->cap;
    while (cap < need) {
        cap *= 2;
    }
    struct rb_budget *budget = r->peers->options.budget;
    struct rb_js_tail_slot *slots = rb_alloc(budget, cap * sizeof(*slots));
    if (slots == NULL) {
        return RB_ERR_MEMORY;
    }
    for (uint64_t index = tail->first; index <= r->group->last; index++) {
        slots[index & (cap - 1)] = *slot_at(tail, index);
    }
    rb_free(budget, tail->slots, tail->cap * sizeof(*slots));
    tail->slots = slots;
    tail->cap = cap;
    return RB_OK;
}

void rb_js_tail_add(struct rb_js_replica *r, struct rb_js_entry *entry, uint64_t term)
{
    struct rb_js_tail *tail = &r->tail;
    rb_assert(r->group->last + 1 - tail->first < tail->cap);
    entry->index = ++r->group->last;
    entry->holds |= RB_JS_HOLD_ENGINE;
    *slot_at(tail, entry->index) = (struct rb_js_tail_slot){ entry, term };
    tail->bytes += entry->bytes;
    r->peers->tail_bytes += entry->bytes;
    if (!entry->own) {
        set_counted(r, entry, true);
        if (entry->body_bytes > tail->largest_bytes) {
            tail->largest_bytes = entry->body_bytes;
        }
    }
    if (__builtin_expect(r->group->stage != NULL, 0)) {
        rb_js_tail_stage(r, entry);
    }
}

static void let_go(struct rb_js_replica *r, uint64_t index)
{
    struct rb_js_entry *entry = slot_at(&r->tail, index)->entry;
    r->tail.bytes -= entry->bytes;
    r->peers->tail_bytes -= entry->bytes;
    set_counted(r, entry, false);
    if (entry->staged != NULL && entry != r->group->current) {
        rb_js_tail_unstage(r, entry);
    }
    if ((entry->holds & RB_JS_HOLD_COMMAND) != 0 && index > r->group->applied) {
        rb_js_group_unlink(r->group, entry);
        rb_list_append(r->tail.install_index != 0 ? &r->covered : &r->removed, &entry->link);
    }
    rb_js_group_release(r->group, entry, RB_JS_HOLD_ENGINE);
}

void rb_js_tail_cut(struct rb_js_replica *r, uint64_t from)
{
    struct rb_js_tail *tail = &r->tail;
    rb_assert(from > r->group->applied);
    while (r->group->last >= from) {
        if (r->group->last >= tail->first) {
            let_go(r, r->group->last);
        }
        r->group->last--;
    }
    if (tail->first > from) {
        tail->first = from;
        rb_js_tail_recount(r);
    }
    if (from <= tail->given) {
        tail->cut_from = tail->cut_from == 0 || from < tail->cut_from ? from : tail->cut_from;
        tail->given = from - 1;
    }
    rb_js_tail_unstage_from(r, from);
    r->damage.hole = from <= r->damage.hole ? 0 : r->damage.hole;
    tail->members_due = tail->members_due || from <= tail->members_index;
    rb_js_fetch_forget(r);
}

void rb_js_tail_install(struct rb_js_replica *r, uint64_t index, uint64_t term)
{
    struct rb_js_tail *tail = &r->tail;
    tail->install_index = index;
    for (uint64_t at = tail->first; at <= r->group->last; at++) {
        let_go(r, at);
    }
    rb_js_tail_begin(r, index);
    rb_js_tail_unstage_from(r, index + 1);
    tail->install_term = term;
    tail->cut_from = 0;
    tail->lost = r->damage.hole = 0;
    tail->members_due = true;
    rb_js_fetch_forget(r);
}

/* The first index that a follower has not confirmed; UINT64_MAX: none follows. */
static uint64_t needed_from(const struct rb_js_replica *r)
{
    struct rb_raft_progress member;
    uint64_t from = UINT64_MAX;
    for (uint32_t i = 0; r->role == RB_RAFT_LEADER && rb_raft_progress(r->raft, i, &member); i++) {
        from = member.match_index + 1 < from ? member.match_index + 1 : from;
    }
    return from;
}

void rb_js_tail_trim(struct rb_js_replica *r)
{
    struct rb_js_tail *tail = &r->tail;
    if (tail->first > r->group->last) {
        return;
    }
    uint64_t needed = needed_from(r);
    uint64_t bytes_max = r->group->stage != NULL ? STAGING_BYTES_MAX : GROUP_BYTES_MAX;
    while (tail->first <= tail->given) {
        if (slot_at(tail, tail->first)->entry->holds != RB_JS_HOLD_ENGINE) {
            return;
        }
        bool wanted = tail->first > r->group->applied || tail->first >= needed;
        if (wanted && tail->bytes <= bytes_max &&
            r->peers->tail_bytes <= r->peers->options.tail_bytes) {
            return;
        }
        if (tail->first > r->group->applied) {
            set_logged(r, tail->logged_bytes + bytes_in_log(r, tail->first, tail->first + 1));
        }
        let_go(r, tail->first++);
    }
}

void rb_js_tail_measure(struct rb_js_replica *r, uint64_t committed)
{
    const struct rb_js_group *group = r->group;
    uint64_t now_ns = r->peers->now_ns;
    if (group->options.commit_ns == NULL || rb_list_empty(&group->pending)) {
        return;
    }
    for (; committed > group->committed && committed >= r->tail.first; committed--) {
        const struct rb_js_entry *entry = slot_at(&r->tail, committed)->entry;
        if (entry->own) {
            rb_histogram_add(group->options.commit_ns,
                             now_ns > entry->proposed_ns ? now_ns - entry->proposed_ns : 0);
        }
    }
}

enum rb_err rb_js_tail_item(struct rb_js_replica *r, uint64_t index, struct rb_js_item *ret_item)
{
    if (index <= rb_js_tail_base(r) || index > r->group->last) {
        return RB_ERR_MISSING;
    }
    if (index >= r->tail.first) {
        const struct rb_js_tail_slot *slot = slot_at(&r->tail, index);
        *ret_item = (struct rb_js_item){ slot->entry, slot->term, slot->entry->type,
                                         group_body(slot->entry) };
        return RB_OK;
    }
    const struct rb_wal_record *record;
    enum rb_err err = rb_js_fetch(r, index, &record);
    if (err == RB_OK) {
        *ret_item = (struct rb_js_item){ NULL, record->term, record->type, record->body };
    } else if (err == RB_ERR_CORRUPT && index <= r->group->applied) {
        r->tail.lost =
            index; /* its effects are there: only followers miss it, and get a snapshot */
    } else if (err == RB_ERR_CORRUPT && (r->damage.hole == 0 || index < r->damage.hole)) {
        r->damage.hole = index;
    }
    return err;
}

/* ---------------------------------------------------------------- to the log */

static enum rb_err give(struct rb_js_replica *r, struct rb_js_entry *entry,
                        const struct rb_wal_record *record)
{
    struct rb_wal *log = log_of(r);
    entry->write = (struct rb_wal_write){ .owner = entry, .tag = RB_JS_WRITE_ENTRY };
    enum rb_err err = log->ops->write(log, &entry->write, record);
    if (err == RB_OK) {
        group_writing(r->group, entry, r->peers->now_ns);
        r->tail.writes++;
    }
    return err;
}

/* A record that is no entry of the group; an entry without a body carries its write. */
static enum rb_err give_record(struct rb_js_replica *r, struct rb_wal_record record)
{
    struct rb_js_entry *entry = group_new_entry(r->group, 0, 0, 0);
    if (entry == NULL) {
        return RB_ERR_MEMORY;
    }
    record.group = r->group->options.id;
    enum rb_err err = give(r, entry, &record);
    rb_js_group_release(r->group, entry, 0);
    return err;
}

static enum rb_err give_state(struct rb_js_replica *r, enum rb_js_replica_record type,
                              struct rb_slice body)
{
    return give_record(
        r, (struct rb_wal_record){ .kind = RB_WAL_STATE, .type = (uint8_t)type, .body = body });
}

static enum rb_err give_members(struct rb_js_replica *r, uint64_t index, uint64_t term,
                                struct rb_slice body)
{
    uint8_t bytes[16 + RB_RAFT_MEMBERS_BYTES];
    struct rb_writer writer = rb_writer_over(bytes, sizeof(bytes));
    rb_write_u64(&writer, index);
    rb_write_u64(&writer, term);
    rb_write_slice(&writer, body);
    rb_assert(writer.ok);
    enum rb_err err =
        give_state(r, RB_JS_STATE_MEMBERS, rb_slice_of(bytes, rb_writer_len(&writer)));
    if (err == RB_OK) {
        r->tail.members_index = index;
    }
    return err;
}

static enum rb_err give_install(struct rb_js_replica *r)
{
    struct rb_js_tail *tail = &r->tail;
    struct rb_wal_group_info info = replica_log_info(r->group);
    enum rb_err err = RB_OK;
    if (info.last > tail->install_index && info.base <= tail->install_index) {
        err = give_record(
            r, (struct rb_wal_record){ .kind = RB_WAL_TRUNCATE, .index = tail->install_index + 1 });
    }
    if (err == RB_OK && info.base < tail->install_index) {
        err = give_record(r, (struct rb_wal_record){ .kind = RB_WAL_PREFIX,
                                                     .index = tail->install_index,
                                                     .term = tail->install_term });
    }
    return err;
}

void rb_js_tail_write_terms(struct rb_js_replica *r)
{
    if (r->tail.terms_due) {
        const struct rb_wal_record record = { .kind = r->term_ends.len > 0 ? RB_WAL_STATE
                                                                           : RB_WAL_STATE_REMOVE,
                                              .type = RB_JS_STATE_TERMS,
                                              .body = r->term_ends };
        const enum rb_err err = give_record(r, record);
        r->tail.terms_due = err != RB_OK && err != RB_ERR_MISSING;
    }
}

static enum rb_err write_records(struct rb_js_replica *r)
{
    struct rb_js_tail *tail = &r->tail;
    enum rb_err err = RB_OK;
    rb_js_tail_write_terms(r);
    if (tail->install_index != 0 && (err = give_install(r)) == RB_OK) {
        tail->install_index = 0;
    }
    if (err == RB_OK && tail->cut_from != 0 &&
        (err = give_record(r, (struct rb_wal_record){ .kind = RB_WAL_TRUNCATE,
                                                      .index = tail->cut_from })) == RB_OK) {
        tail->cut_from = 0;
    }
    if (err == RB_OK && tail->vote_due) {
        uint8_t vote[64];
        err =
            give_state(r, RB_JS_STATE_VOTE, rb_slice_of(vote, rb_js_replica_vote_encode(r, vote)));
        tail->vote_due = err != RB_OK;
    }
    if (err == RB_OK && tail->members_due) {
        struct rb_raft_members members;
        uint8_t body[RB_RAFT_MEMBERS_BYTES];
        rb_js_replica_members(r, &members);
        if (members.count > 0) {
            size_t len = rb_raft_members_encode(&members, body);
            err =
                give_members(r, members.index, log_term(r, members.index), rb_slice_of(body, len));
        }
        tail->members_due = err != RB_OK;
    }
    return err;
}

/* True if a command that may free space waits behind `index`. */
static bool frees_later(const struct rb_js_replica *r, uint64_t index)
{
    while (++index <= r->group->last) {
        if (!group_grows(slot_at(&r->tail, index)->entry->type)) {
            return true;
        }
    }
    return false;
}

/* On a full disk entries go into the space that is kept for urgent ones, if one that may free space
 * waits behind them. */
static enum rb_err write_entry(struct rb_js_replica *r, uint64_t index)
{
    const struct rb_js_tail_slot *slot = slot_at(&r->tail, index);
    struct rb_js_entry *entry = slot->entry;
    struct rb_slice body = group_body(entry);
    if (entry->type == RB_JS_ENTRY_MEMBERS && r->tail.members_index != index) {
        enum rb_err err = give_members(r, index, slot->term, body);
        if (err != RB_OK) {
            return err;
        }
    }
    struct rb_wal_record record = { RB_WAL_ENTRY, entry->type, r->group->options.id,  slot->term,
                                    index,        body,        group_is_urgent(entry) };
    uint8_t place[RB_JS_STAGE_ENTRY_MAX];
    enum rb_err err =
        entry->staged == NULL ? RB_ERR_MISSING : rb_js_tail_place(r, entry, place, &record.body);
    if (err == RB_ERR_FULL) {
        return err;
    }
    record.type = err == RB_OK ? RB_JS_ENTRY_STAGED : entry->type;
    err = give(r, entry, &record);
    if (err == RB_ERR_SPACE && !record.urgent && frees_later(r, index)) {
        record.urgent = true;
        err = give(r, entry, &record);
    }
    if (err == RB_OK && record.type == RB_JS_ENTRY_STAGED) {
        r->group->named = index;
        rb_counter_add(r->group->stage->sent, 1);
    }
    return err;
}

static void keep_mark(struct rb_js_tail *tail)
{
    if (tail->writes == tail->marked_writes) {
        return;
    }
    tail->marked_writes = tail->writes;
    uint32_t at = tail->mark_count < RB_JS_MARKS_MAX ? tail->mark_count++ : RB_JS_MARKS_MAX - 1;
    tail->marks[at].writes = tail->writes;
    tail->marks[at].mark = rb_raft_mark_until(tail->mark, tail->given);
}

enum rb_err rb_js_tail_write(struct rb_js_replica *r)
{
    struct rb_js_tail *tail = &r->tail;
    enum rb_err err = write_records(r);
    if (err == RB_OK) {
        while (tail->given < r->group->last && err == RB_OK) {
            err = write_entry(r, tail->given + 1);
            tail->given += err == RB_OK;
            r->peers->known.entry_ns = r->peers->now_ns;
        }
        keep_mark(tail);
    }
    r->group->log_busy = err != RB_OK;
    if (err != RB_OK) {
        group_want_turn(r->group); /* the next events of the log may have made space */
    }
    r->group->no_space = err == RB_ERR_SPACE;
    return err;
}

bool rb_js_tail_durable(struct rb_js_replica *r, struct rb_raft_mark *ret_mark)
{
    struct rb_js_tail *tail = &r->tail;
    uint32_t count = 0;
    while (count < tail->mark_count &&
           tail->marks[count].writes + r->group->io_count <= tail->writes) {
        count++;
    }
    if (count == 0) {
        return false;
    }
    *ret_mark = tail->marks[count - 1].mark;
    tail->mark_count -= count;
    memmove(tail->marks, tail->marks + count, tail->mark_count * sizeof(tail->marks[0]));
    return true;
}

/* ---------------------------------------------------------------- the end */

void rb_js_tail_free(struct rb_js_replica *r)
{
    struct rb_js_tail *tail = &r->tail;
    for (; tail->first <= r->group->last; tail->first++) {
        slot_at(tail, tail->first)->entry->holds =
            RB_JS_HOLD_ENGINE; /* a power loss ends no write */
        let_go(r, tail->first);
    }
    set_logged(r, 0);
    rb_free(r->peers->options.budget, tail->slots, tail->cap * sizeof(*tail->slots));
    tail->slots = NULL;
    tail->cap = 0;
}
