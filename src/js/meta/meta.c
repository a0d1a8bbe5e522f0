/* meta.c - a home's part of the meta group: takes records from the feed, and proposes changes.
 *
 *   propose --assignment changed at once, version 0--> feed --> home 0: group.c
 *       decided:  its record comes, then RESULT --> done(RB_OK)
 *                 with a time for its answer: --the stream's leader has answered, or time is up--> done()
 *       refused:  RESULT with an error --> the assignment as it was, done(err)
 *       the lead is lost: the same for all, done(RB_ERR_LEADER) */
#include "js/meta/meta.h"

#include "base/number.h"
#include "js/consumer/tombstones.h"
#include "js/meta/assign_inside.h"
#include "js/meta/claims.h"
#include "js/meta/meta_inside.h"
#include "js/replica/peers.h"
#include "ringbus/check.h"

#define META_ARENA_BYTES 1024
#define TAKEN_MAX 16u /* records per turn: each takes some 20 us */
#define RETRY_NS UINT64_C(100000000)
#define ANSWER_MIN_NS UINT64_C(1000000000) /* left for the leader; else it gets its whole time */

/* ---- assignments ---- */

/* What the assignment was before it was proposed does not count any more. */
static void drop_previous(struct rb_js_pending_change *pending)
{
    rb_arena_destroy(pending->arena);
    pending->arena = NULL;
    pending->assignment->pending = NULL;
    pending->assignment = NULL;
}

static void forget_assignment(struct rb_js_assignment *assignment)
{
    check_assignment(assignment);
    if (assignment->pending != NULL) {
        drop_previous(assignment->pending);
    }
    rb_js_assignment_free(assignment);
}

/* The assignment as the last record had it. */
static void take_back(struct rb_js_pending_change *pending)
{
    struct rb_js_assignment *assignment = pending->assignment;
    check_assignment(assignment);
    if (assignment != NULL && pending->arena == NULL) {
        rb_js_assignment_free(assignment);
    } else if (assignment != NULL) {
        rb_js_claims_change(assignment->account, assignment->doc, pending->doc);
        rb_arena_destroy(assignment->arena);
        assignment->arena = pending->arena;
        assignment->doc = pending->doc;
        assignment->version = pending->version;
        assignment->pending = NULL;
        pending->arena = NULL;
        check_assignment(assignment);
    }
    pending->assignment = NULL;
}

static void end_pending(struct rb_js_meta *meta, struct rb_js_pending_change *pending,
                        enum rb_err err)
{
    struct rb_js_proposal *proposal = pending->proposal;
    take_back(pending); /* nothing to do when its record came */
    rb_list_remove(&pending->link);
    rb_free(meta->js->budget, pending, sizeof(*pending));
    if (proposal != NULL) {
        proposal->done(proposal, err);
    }
}

static void end_all(struct rb_js_meta *meta)
{
    struct rb_list ended;
    rb_list_init(&ended);
    rb_list_splice(&ended, &meta->pending);
    RB_LIST_EACH (struct rb_js_pending_change, pending, &ended, link) {
        take_back(pending);
    }
    while (!rb_list_empty(&ended)) {
        struct rb_js_pending_change *pending =
            RB_CONTAINER(ended.next, struct rb_js_pending_change, link);
        end_pending(meta, pending, pending->decided ? RB_OK : RB_ERR_LEADER);
    }
}

void rb_js_meta_answered(struct rb_js_meta *meta, uint64_t version)
{
    RB_LIST_EACH (struct rb_js_pending_change, pending, &meta->pending, link) {
        if (pending->record == version) {
            pending->until_ns = 0;
            if (pending->decided) {
                end_pending(meta, pending, RB_OK);
            }
            return;
        }
    }
}

/* ---- the feed ---- */

static bool is_elsewhere(const struct rb_js_meta *meta, const struct rb_js_posted *record)
{
    return record->location != NULL && record->location->home != meta->home;
}

/* True if this server has to make, keep or drop a replica. */
static bool concerns_server(struct rb_js_account *account, const struct rb_js_meta_record *doc)
{
    struct rb_slice self = account->js->settings->server_name;
    return rb_js_is_dropping(doc, self) || (!doc->deleted && rb_js_is_holder(doc, self)) ||
           rb_js_stream_any(account, doc->config.name) != NULL;
}

/* Later records come to this home as long as it holds the location. */
static void set_location(struct rb_js_meta *meta, struct rb_js_assignment *assignment,
                         const struct rb_js_posted *record)
{
    struct rb_js_location *before = assignment->location;
    assignment->elsewhere = is_elsewhere(meta, record);
    assignment->location = record->location != NULL && !assignment->elsewhere &&
                                   concerns_server(assignment->account, assignment->doc)
                               ? rb_js_location_hold(assignment->account->ledger,
                                                     assignment->doc->config.name, RB_JS_NO_HOME)
                               : NULL;
    rb_js_location_release(before);
}

static bool set_assignment(struct rb_js_meta *meta, struct rb_js_account *account,
                           const struct rb_js_posted *record, struct rb_arena *arena)
{
    struct rb_js *js = meta->js;
    char text[RB_DOC_ERROR_MAX];
    struct rb_js_meta_record *doc = rb_arena_take(arena, sizeof(*doc));
    if (doc == NULL) {
        return false;
    }
    if (!rb_doc_read(arena, &rb_js_meta_record_type, record->body, false, doc, text)) {
        rb_log_err(js->text_log,
                   "JetStream: record %llu of the meta group is not known to this version: %s",
                   (unsigned long long)record->number, text);
        meta->gap_pass = meta->pass;
        return true;
    }
    struct rb_js_assignment *assignment = rb_js_assignment_any(account, doc->config.name);
    check_assignment(assignment);
    struct rb_js_pending_change *pending = assignment == NULL ? NULL : assignment->pending;
    uint64_t before = pending != NULL      ? pending->version
                      : assignment != NULL ? assignment->version
                                           : 0;
    if (assignment != NULL && before == record->number) { /* it comes again */
        assignment->pass = meta->pass;
        return true;
    }
    if (!account->is_home && !concerns_server(account, doc)) {
        if (assignment != NULL) {
            forget_assignment(assignment);
        }
        return true;
    }
    doc->number = doc->number == 0 ? record->number : doc->number;
    if (record->time_ns + (meta->js->now_ns - meta->begun_ns) < meta->js->wall_ns) {
        doc->answer = NULL; /* assignment.h */
    }
    if (rb_js_assignment_set(account, doc, record->number, &assignment) != RB_OK) {
        return false;
    }
    set_location(meta, assignment, record);
    if (!doc->deleted) {
        rb_js_tombstone_remove(account, doc->config.name, RB_S(""));
    } else if (pending != NULL && pending->doc != NULL && !pending->doc->deleted) {
        rb_js_tombstone_add(account, doc->config.name, RB_S(""));
    }
    bool answered = assignment->answered >= record->number; /* the stream's home was faster */
    if (pending != NULL) {
        pending->record = record->number;
        pending->until_ns = answered ? 0 : pending->until_ns;
        drop_previous(pending);
    }
    if (pending != NULL && !answered && doc->answer != NULL && doc->number == record->number) {
        assignment->fresh_term = meta->term;
    }
    assignment->pass = meta->pass;
    rb_js_listed_note(assignment); /* a backup from 0.2.0 has the record, and no note */
    rb_js_drops_note(meta, assignment);
    if (account->is_home && rb_list_empty(&assignment->round)) {
        rb_list_append(&meta->rounds.assignments, &assignment->round);
    }
    if (meta->current) {
        rb_list_remove(&assignment->untold);
        rb_js_assign(assignment);
        assignment->told = true;
    } else if (rb_list_empty(&assignment->untold)) {
        rb_list_append(&meta->untold, &assignment->untold);
    }
    check_assignment(assignment);
    return true;
}

/* False: memory was refused; the record has to wait. */
static bool take_record(struct rb_js_meta *meta, const struct rb_js_posted *record)
{
    uint8_t names[RB_JS_RECORD_SUBJECT_MAX];
    struct rb_slice account_name, stream_name;
    struct rb_arena *arena;
    if (!rb_js_record_names(record->subject, names, &account_name, &stream_name)) {
        rb_log_err(meta->js->text_log, "JetStream: record %llu of the meta group names no stream",
                   (unsigned long long)record->number);
        return true;
    }
    struct rb_js_account *account = rb_js_account_named(meta->js, account_name);
    if (account == NULL) {
        return false;
    }
    if (record->body.len == 0) {
        struct rb_js_assignment *assignment = rb_js_assignment_any(account, stream_name);
        if (assignment != NULL) {
            forget_assignment(assignment);
        }
        return true;
    }
    if (rb_arena_create(META_ARENA_BYTES, &arena) != RB_OK) {
        return false;
    }
    bool done = set_assignment(meta, account, record, arena);
    rb_arena_destroy(arena);
    return done;
}

/* A stream whose record went while the records were not followed one by one. */
static void sweep(struct rb_js_meta *meta)
{
    struct rb_js *js = meta->js;
    RB_LIST_EACH (struct rb_js_account, account, &js->accounts.all, link) {
        RB_LIST_EACH_SAFE (struct rb_js_assignment, assignment, &account->assignments, link) {
            if (assignment->pass != meta->pass && assignment->version != 0) {
                forget_assignment(assignment);
            }
        }
    }
}

static void take_result(struct rb_js_meta *meta, const struct rb_js_posted *result)
{
    RB_LIST_EACH (struct rb_js_pending_change, pending, &meta->pending, link) {
        if (pending->number == result->number) {
            pending->decided = result->err == RB_OK && pending->until_ns != 0;
            if (!pending->decided) {
                end_pending(meta, pending, result->err);
            } else if (pending->until_ns < meta->js->now_ns + ANSWER_MIN_NS) {
                pending->until_ns = meta->js->now_ns + RB_JS_PATIENCE_NS;
            }
            return;
        }
    }
}

static bool on_posted(struct rb_js_meta *meta, const struct rb_js_posted *posted)
{
    switch (posted->kind) {
    case RB_JS_POSTED_CURRENT:
        meta->current = true;
        meta->restored = posted->restored;
        meta->given_out = posted->number;
        break;
    case RB_JS_POSTED_RECORD:
        return take_record(meta, posted);
    case RB_JS_POSTED_LEAD:
        meta->led_until_ns = meta->term != 0 ? meta->js->now_ns : meta->led_until_ns;
        meta->term = posted->number;
        if (meta->term == 0) {
            end_all(meta);
        }
        break;
    case RB_JS_POSTED_RESULT:
        take_result(meta, posted);
        break;
    case RB_JS_POSTED_BEGIN:
        meta->pass++;
        break;
    case RB_JS_POSTED_END:
        sweep(meta);
        meta->gap_pass = meta->gap_pass == meta->pass ? meta->pass : 0;
        break;
    case RB_JS_POSTED_GAP:
        meta->gap_pass = meta->pass;
        break;
    }
    return true;
}

static bool take_posted(struct rb_js_meta *meta)
{
    struct rb_js_posted posted;
    uint32_t count = 0;
    if (!meta->open || meta->js->now_ns < meta->retry_ns) {
        meta->more = false;
        return false;
    }
    meta->retry_ns = 0;
    while (count < TAKEN_MAX && rb_js_feed_next(meta->feed, meta->home, &posted)) {
        if (!on_posted(meta, &posted)) {
            meta->retry_ns = meta->js->now_ns + RETRY_NS;
            break;
        }
        rb_js_feed_took(meta->feed, meta->home);
        count++;
    }
    meta->more = count == TAKEN_MAX;
    return count > 0;
}

bool rb_js_meta_lags(struct rb_js *js)
{
    struct rb_js_posted posted;
    return rb_js_feed_next(js->meta->feed, js->meta->home, &posted);
}

uint64_t rb_js_meta_records_seen(const struct rb_js *js)
{
    return rb_js_feed_record_count(js->meta->feed);
}

/* Assignments that came before all records were there; some in each turn. */
static bool tell_untold(struct rb_js_meta *meta)
{
    uint32_t count = 0;
    while (meta->current && count < TAKEN_MAX && !rb_list_empty(&meta->untold)) {
        struct rb_js_assignment *assignment =
            RB_CONTAINER(meta->untold.next, struct rb_js_assignment, untold);
        check_assignment(assignment);
        rb_list_remove(&assignment->untold);
        assignment->told = true;
        rb_js_assign(assignment);
        check_assignment(assignment);
        count++;
    }
    return count > 0;
}

/* ---- proposals ---- */

bool rb_js_meta_leads(const struct rb_js *js)
{
    return js->meta != NULL && js->meta->term != 0;
}

bool rb_js_meta_led(const struct rb_js *js, uint64_t ns)
{
    const struct rb_js_meta *meta = js->meta;
    return meta->term != 0 || (meta->led_until_ns != 0 && js->now_ns < meta->led_until_ns + ns);
}

bool rb_js_meta_submit(struct rb_js_meta *meta, const struct rb_js_proposed *proposed)
{
    meta->group.due_ns = 0; /* if this is home 0 */
    return rb_js_feed_propose(meta->feed, proposed);
}

/* `forgotten`: the stream's record goes. */
static bool post(struct rb_js_meta *meta, uint64_t number, const struct rb_js_meta_record *doc,
                 bool forgotten)
{
    uint8_t subject[RB_JS_RECORD_SUBJECT_MAX];
    struct rb_out out;
    rb_out_init(&out, meta->js->budget);
    if (!forgotten) {
        rb_doc_write(&out, &rb_js_meta_record_type, doc);
    }
    struct rb_js_proposed proposed = {
        .home = meta->home,
        .number = number,
        .term = meta->term,
        .subject =
            rb_slice_of(subject, rb_js_record_subject(doc->account, doc->config.name, subject)),
        .body = rb_out_slice(&out),
    };
    bool good = !out.failed && proposed.subject.len > 0 && rb_js_meta_submit(meta, &proposed);
    rb_out_deinit(&out);
    return good;
}

enum rb_err rb_js_meta_change(struct rb_js_account *account, const struct rb_js_meta_record *given,
                              bool forgotten, struct rb_js_proposal *proposal)
{
    struct rb_js_meta *meta = account->js->meta;
    if (!rb_js_meta_leads(account->js)) {
        return RB_ERR_LEADER;
    }
    struct rb_js_assignment *assignment = rb_js_assignment_any(account, given->config.name);
    check_assignment(assignment);
    if (assignment != NULL && assignment->version == 0) {
        return RB_ERR_BUSY;
    }
    struct rb_js_meta_record doc = *given;
    doc.account = account->ledger->name;
    struct rb_js_pending_change *pending = rb_alloc(account->js->budget, sizeof(*pending));
    if (pending == NULL) {
        return RB_ERR_MEMORY;
    }
    *pending = (struct rb_js_pending_change){ .number = ++meta->last_number, .proposal = proposal };
    pending->until_ns = proposal != NULL && doc.answer != NULL ? proposal->until_ns : 0;
    if (assignment != NULL) {
        pending->arena = assignment->arena;
        pending->doc = assignment->doc;
        pending->version = assignment->version;
        assignment->arena = NULL; /* which rb_js_assignment_set() would free */
    }
    if (rb_js_assignment_set(account, &doc, 0, &pending->assignment) != RB_OK) {
        if (assignment != NULL) {
            assignment->arena = pending->arena;
        }
        rb_free(account->js->budget, pending, sizeof(*pending));
        return RB_ERR_MEMORY;
    }
    pending->assignment->pending = pending;
    check_assignment(pending->assignment);
    pending->held_ns = proposal == NULL ? 0 : proposal->held_ns;
    if (pending->held_ns == 0 && !post(meta, pending->number, &doc, forgotten)) {
        take_back(pending);
        rb_free(account->js->budget, pending, sizeof(*pending));
        return RB_ERR_MEMORY;
    }
    rb_list_append(&meta->pending, &pending->link);
    rb_js_feed_count(meta->feed, &meta->view,
                     assignment == NULL || pending->doc->deleted ? NULL : pending->doc,
                     doc.deleted ? NULL : &doc, account->js->now_ns);
    return RB_OK;
}

static void release(struct rb_js_meta *meta, struct rb_js_pending_change *pending)
{
    pending->held_ns = 0;
    if (pending->assignment == NULL ||
        !post(meta, pending->number, pending->assignment->doc, false)) {
        end_pending(meta, pending, RB_ERR_MEMORY);
    }
}

void rb_js_meta_release(struct rb_js *js, const struct rb_js_proposal *proposal, bool withdraws)
{
    struct rb_js_meta *meta = js->meta;
    RB_LIST_EACH (struct rb_js_pending_change, pending, &meta->pending, link) {
        if (pending->proposal != proposal || pending->held_ns == 0) {
            continue;
        }
        if (withdraws) {
            end_pending(meta, pending, RB_ERR_STALE);
        } else {
            release(meta, pending);
        }
        return;
    }
}

static uint64_t pending_due(const struct rb_js_meta *meta)
{
    uint64_t due = UINT64_MAX;
    RB_LIST_EACH (const struct rb_js_pending_change, pending, &meta->pending, link) {
        const uint64_t at_ns = pending->held_ns != 0 ? pending->held_ns
                               : pending->decided    ? pending->until_ns
                                                     : UINT64_MAX;
        due = at_ns < due ? at_ns : due;
    }
    return due;
}

static void look_at_pending(struct rb_js_meta *meta)
{
    uint64_t now_ns = meta->js->now_ns;
    RB_LIST_EACH_SAFE (struct rb_js_pending_change, pending, &meta->pending, link) {
        if (pending->held_ns != 0 && now_ns >= pending->held_ns) {
            release(meta, pending);
        } else if (pending->decided && now_ns >= pending->until_ns) {
            end_pending(meta, pending, RB_ERR_TIMEOUT);
        }
    }
}

enum rb_err rb_js_meta_propose(struct rb_js_account *account, const struct rb_js_meta_record *doc,
                               struct rb_js_proposal *proposal)
{
    const struct rb_js_assignment *assignment = rb_js_assignment_any(account, doc->config.name);
    struct rb_js_meta_record own = *doc;
    struct rb_arena *arena;
    if (rb_arena_create(META_ARENA_BYTES, &arena) != RB_OK) {
        return RB_ERR_MEMORY;
    }
    enum rb_err err =
        rb_js_drops_set(arena, assignment == NULL ? NULL : assignment->doc, &own)
            ? rb_js_meta_change(account, &own, own.deleted && own.dropping.count == 0, proposal)
            : RB_ERR_MEMORY;
    rb_arena_destroy(arena);
    return err;
}

/* ---- begin, turn, end ---- */

static void take_note(struct rb_js *js, struct rb_home_id from, struct rb_slice note)
{
    struct rb_js_meta *meta = js->meta;
    if (note.len == 0 || meta == NULL || !js->ready_to_serve) {
        return;
    }
    enum rb_js_meta_note kind = (enum rb_js_meta_note)note.ptr[0];
    struct rb_slice body = rb_slice_of(note.ptr + 1, note.len - 1);
    if (kind >= RB_JS_META_SETTLED) {
        if (!rb_js_note_pass(js, rb_js_report_account(body), from, RB_JS_NOTE_META, note)) {
            rb_js_report_take(meta, from, kind, body);
        }
    } else if (meta->form != NULL && from.home == 0) {
        rb_js_meta_form_take(meta, from.node, kind, body);
    }
}

enum rb_err rb_js_meta_create(struct rb_js *js)
{
    if (js->options.feed == NULL) {
        return RB_OK;
    }
    struct rb_js_meta *meta = rb_alloc(js->budget, sizeof(*meta));
    if (meta == NULL) {
        return RB_ERR_MEMORY;
    }
    rb_assert(js->options.peers != NULL);
    if (js->options.home == 0) {
        meta->form = rb_alloc(js->budget, sizeof(*meta->form));
        if (meta->form == NULL) {
            rb_free(js->budget, meta, sizeof(*meta));
            return RB_ERR_MEMORY;
        }
    }
    meta->js = js;
    meta->feed = js->options.feed;
    meta->home = js->options.home;
    meta->begun_ns = js->now_ns;
    rb_list_init(&meta->pending);
    rb_list_init(&meta->untold);
    rb_list_init(&meta->drops);
    rb_list_init(&meta->ticks.waits);
    rb_list_init(&meta->rounds.assignments);
    js->notes.take[RB_JS_NOTE_META] = take_note;
    rb_js_meta_group_init(meta);
    if (meta->form != NULL) {
        rb_js_meta_form_init(meta);
    }
    rb_js_feed_join(meta->feed, meta->home);
    rb_js_feed_read(meta->feed, &meta->view);
    js->meta = meta;
    return RB_OK;
}

bool rb_js_meta_known(struct rb_js *js, bool *ret_failed)
{
    *ret_failed = js->meta != NULL && js->meta->identity.failed;
    return js->meta == NULL || (rb_js_identity_step(js->meta) && rb_js_name_fits(js->meta));
}

void rb_js_meta_open(struct rb_js *js)
{
    if (js->meta != NULL) {
        js->meta->open = true;
        js->meta->more = true; /* the feed has woken it before */
    }
}

void rb_js_meta_reloaded(struct rb_js *js)
{
    if (js->meta != NULL && js->meta->form != NULL) {
        js->meta->form->due_ns = 0;
    }
}

/* The other homes of the server learn the cluster's number from home 0. */
static void look_at_cluster(struct rb_js_meta *meta)
{
    struct rb_js_identity *own = &meta->identity;
    if (meta->home == 0) {
        return;
    }
    uint64_t cluster = meta->view.status.cluster;
    meta->doubted = meta->view.status.doubted;
    rb_js_peers_mute(meta->js->peers, meta->doubted);
    if (cluster == 0 || own->phase != RB_JS_IDENTITY_KNOWN || own->set_aside) {
        return;
    }
    if (own->cluster == 0 || rb_js_rescued_from(cluster, own->cluster) ||
        (cluster != own->cluster && rb_js_count_streams(meta->js) == 0)) {
        static const struct rb_raft_members unknown;
        rb_js_identity_join(meta, cluster, &unknown);
    } else if (meta->view.status.set_aside) {
        rb_js_identity_set_aside(meta);
    }
}

void rb_js_meta_begin(struct rb_js *js)
{
    if (js->meta != NULL) {
        rb_js_feed_read(js->meta->feed, &js->meta->view);
    }
    if (js->peers != NULL) {
        rb_js_peers_awake(js->peers, js->now_ns);
    }
}

bool rb_js_meta_turn(struct rb_js *js)
{
    struct rb_js_meta *meta = js->meta;
    bool worked = false;
    if (meta == NULL || !js->ready_to_serve || js->closing || !rb_js_meta_named(js)) {
        return false;
    }
    look_at_cluster(meta);
    rb_js_peers_lame_duck(js->peers, rb_js_leaves(js));
    (void)rb_js_identity_step(meta);
    if (meta->identity.set_aside) {
        return rb_js_rescue_stand_aside(meta);
    }
    rb_js_ticks_turn(meta);
    if (meta->home == 0) {
        rb_js_clone_turn(meta);
        worked |= rb_js_meta_form_turn(meta);
        worked |= rb_js_meta_group_turn(meta);
        rb_js_feed_wake(meta->feed, 0);
    }
    bool took = take_posted(meta);
    took |= tell_untold(meta);
    look_at_pending(meta);
    rb_js_adopt_turn(meta);
    rb_js_peer_usage_turn(meta);
    took |= rb_js_assign_turn(js);
    if (took) {
        rb_js_ticks_stir(meta);
    }
    return took || worked;
}

uint64_t rb_js_meta_due(const struct rb_js *js)
{
    const struct rb_js_meta *meta = js->meta;
    if (meta == NULL || !js->ready_to_serve || js->closing || js->failed) {
        return UINT64_MAX;
    }
    const struct rb_js_identity *own = &meta->identity;
    uint64_t due = own->phase == RB_JS_IDENTITY_WRITES && !own->in_flight && !own->failed
                       ? js->now_ns + RETRY_NS
                       : UINT64_MAX;
    due = meta->form != NULL ? rb_min(due, meta->form->due_ns) : due;
    if (own->set_aside) {
        return meta->rescue.more ? js->now_ns : due;
    }
    due = rb_min(due, rb_min(rb_js_assign_due(js), rb_js_ticks_due(meta)));
    due = rb_min(due, rb_min(rb_js_adopt_due(meta), pending_due(meta)));
    due = meta->form != NULL ? rb_min(due, meta->group.due_ns) : due;
    due = rb_min(due, rb_js_peer_usage_due(meta));
    due = meta->retry_ns != 0 ? rb_min(due, meta->retry_ns) : due;
    return meta->more || (meta->current && !rb_list_empty(&meta->untold)) ? js->now_ns : due;
}

void rb_js_meta_close(struct rb_js *js)
{
    if (js->meta != NULL) {
        js->meta->term = 0;
        end_all(js->meta);
        rb_js_meta_group_close(js->meta);
        if (js->meta->form != NULL && js->peers != NULL) {
            rb_js_meta_form_close(js->meta);
        }
    }
}

bool rb_js_meta_busy(const struct rb_js *js)
{
    return js->meta != NULL && (js->meta->identity.in_flight || js->meta->name.read.in_flight);
}

void rb_js_meta_end(struct rb_js *js)
{
    rb_js_meta_close(js);
    for (struct rb_list *at = js->accounts.all.next; js->meta != NULL && at != &js->accounts.all;
         at = at->next) {
        struct rb_js_account *account = RB_CONTAINER(at, struct rb_js_account, link);
        rb_js_peer_usage_expire(account, UINT64_MAX);
        while (!rb_list_empty(&account->assignments)) {
            forget_assignment(
                RB_CONTAINER(account->assignments.next, struct rb_js_assignment, link));
        }
    }
}

void rb_js_meta_destroy(struct rb_js *js)
{
    if (js->meta != NULL) {
        rb_js_meta_group_deinit(js->meta);
        rb_js_identity_deinit(js->meta);
        rb_js_name_deinit(js->meta);
        if (js->meta->form != NULL) {
            rb_js_meta_form_deinit(js->meta);
            rb_free(js->budget, js->meta->form, sizeof(*js->meta->form));
        }
        rb_js_feed_leave(js->meta->feed, js->meta->home);
        rb_free(js->budget, js->meta, sizeof(*js->meta));
        js->meta = NULL;
    }
}
