/* reports.c - what homes with replicas report to the home that validates: the account's, on the server that
 * leads the meta group.
 *
 *   SETTLED: the members have everything --> no `leaving` and no `origin`; `shared` if there are several
 *   DROPPED: no replica is left here that has to go --> the server is no longer in `dropping`
 *   ANSWERED: the client has its answer --> the next change may follow; no later leader answers again
 *   CONSUMERS: those of a stream with one replica in memory --> `consumers`
 *   OWNED:   a stream that no record names: adopt.c
 *
 * 1. The first two say which record they are about, and are repeated until another one came. So they may be lost.
 * 2. A server is in `dropping` from the record that takes its replica away until it has reported. A deleted
 *    stream is forgotten when nobody is left there. */
#include "js/lifecycle/lifecycle.h"
#include "js/meta/meta_inside.h"
#include "js/replica/peers.h"

#define REPORT_ARENA_BYTES 1024
#define REPORTS_MAX 256u /* per second */

/* ---- replicas that have to go ---- */

struct rb_slice rb_js_drop_server(struct rb_slice drop)
{
    const uint8_t *blank = drop.len == 0 ? NULL : memrchr(drop.ptr, ' ', drop.len);
    return rb_slice_of(drop.ptr, blank == NULL ? 0 : (size_t)(blank - drop.ptr));
}

bool rb_js_is_dropping(const struct rb_js_meta_record *doc, struct rb_slice server)
{
    bool found = false;
    for (uint32_t i = 0; doc != NULL && i < doc->dropping.count; i++) {
        found |= rb_slice_equal(rb_js_drop_server(doc->dropping.items[i]), server);
    }
    return found;
}

static bool is_listed(const struct rb_js_meta_record *doc, struct rb_slice server)
{
    return !doc->deleted && rb_js_is_holder(doc, server);
}

/* A replica stays when the server is to have one of the same stream. */
static bool add_dropping(struct rb_arena *arena, struct rb_js_meta_record *doc,
                         struct rb_slice drop)
{
    char text[RB_JS_DROP_MAX];
    struct rb_slice server = rb_js_drop_server(drop);
    if ((is_listed(doc, server) &&
         rb_slice_equal(drop, rb_js_drop_item(text, server, doc->created))) ||
        rb_js_is_among(&doc->dropping, drop)) {
        return true;
    }
    const char *const copy = rb_arena_copy(arena, drop);
    if (copy != NULL) {
        rb_doc_own_items(&doc->dropping)[doc->dropping.count++] = rb_slice_of(copy, drop.len);
    }
    return copy != NULL;
}

static bool lets_go(const struct rb_js_meta_record *before, const struct rb_js_meta_record *doc)
{
    const struct rb_slice *server;
    for (uint32_t i = 0; (server = rb_js_holder(before, i)) != NULL; i++) {
        if (!is_listed(doc, *server)) {
            return true;
        }
    }
    return false;
}

/* assignment.h says what a record has of the first members. */
static void keep_first(const struct rb_js_meta_record *before, struct rb_js_meta_record *doc)
{
    doc->first_config = NULL;
    if (!rb_slice_equal(before->first, doc->first)) { /* no server could begin: replace.c */
        return;
    }
    if (lets_go(before, doc) || doc->shared) {
        doc->first = rb_slice_of(NULL, 0);
    } else if (doc->first.len > 0) {
        bool same = rb_doc_equal(&rb_js_stream_config_type, &before->config, &doc->config);
        doc->first_config =
            before->first_config != NULL || same ? before->first_config : &before->config;
    }
}

bool rb_js_drops_set(struct rb_arena *arena, const struct rb_js_meta_record *before,
                     struct rb_js_meta_record *doc)
{
    bool good = true;
    doc->dropping = (struct rb_doc_strings){ .count = 0 };
    if (before == NULL) {
        return true;
    }
    if (before->created == doc->created) {
        keep_first(before, doc);
    }
    uint32_t max = before->dropping.count + before->members.count + before->leaving.count;
    doc->dropping.items = rb_arena_take(arena, (max + 1) * sizeof(struct rb_slice));
    if (doc->dropping.items == NULL) {
        return false;
    }
    for (uint32_t i = 0; i < before->dropping.count; i++) {
        good = good && add_dropping(arena, doc, before->dropping.items[i]);
    }
    const struct rb_slice *server;
    for (uint32_t i = 0; !before->deleted && (server = rb_js_holder(before, i)) != NULL; i++) {
        char text[RB_JS_DROP_MAX];
        good = good && add_dropping(arena, doc, rb_js_drop_item(text, *server, before->created));
    }
    return good;
}

/* True while this server has a replica that must go. */
static bool has_to_drop(const struct rb_js_assignment *assignment, struct rb_slice server)
{
    struct rb_js_account *account = assignment->account;
    const struct rb_js_stream *stream = rb_js_stream_any(account, assignment->doc->config.name);
    if (stream != NULL && rb_js_assignment_drops(assignment, server, stream->created_ns) &&
        !rb_js_assignment_outdates(assignment, stream)) {
        return true;
    }
    RB_LIST_EACH (const struct rb_js_life, life, &account->js->streams->dropped, drop_link) {
        stream = life->stream;
        if (stream->account == account &&
            rb_slice_equal(stream->name, assignment->doc->config.name)) {
            return true;
        }
    }
    return false;
}

/* ---- the home that validates ---- */

/* A replica that gives way to its snapshot needs a record without first members (assign.c). */
static bool is_unsettled(const struct rb_js_meta_record *doc)
{
    return rb_js_assignment_moves(doc) || (doc->members.count > 1 && doc->first.len > 0);
}

static void take_settled(struct rb_js_assignment *assignment)
{
    struct rb_js_meta_record doc = *assignment->doc;
    doc.leaving = (struct rb_doc_strings){ .count = 0 };
    doc.origin = NULL;
    doc.shared = doc.members.count > 1;
    doc.answer = NULL;
    (void)rb_js_meta_propose(assignment->account, &doc, NULL); /* invariant 1 */
}

void rb_js_drops_forget(struct rb_js_assignment *assignment, uint64_t node)
{
    struct rb_js_meta_record doc = *assignment->doc;
    struct rb_arena *arena;
    if (rb_arena_create(REPORT_ARENA_BYTES, &arena) != RB_OK) {
        return;
    }
    const struct rb_doc_strings *before = &assignment->doc->dropping;
    struct rb_doc_strings left = {
        rb_arena_take(arena, (before->count + 1) * sizeof(struct rb_slice)), 0
    };
    for (uint32_t i = 0; left.items != NULL && i < before->count; i++) {
        if (rb_js_server_number(rb_js_drop_server(before->items[i])) != node) {
            rb_doc_own_items(&left)[left.count++] = before->items[i];
        }
    }
    if (left.items != NULL && left.count < before->count) {
        doc.dropping = left;
        doc.answer = NULL;
        (void)rb_js_meta_change(assignment->account, &doc, doc.deleted && left.count == 0, NULL);
    }
    rb_arena_destroy(arena);
}

static void take_restored(struct rb_js_assignment *assignment, bool complete)
{
    struct rb_js_meta_record doc = *assignment->doc;
    if (complete) {
        doc.config = *doc.restored;
    } else {
        doc.deleted = true;
    }
    doc.restored = NULL;
    doc.answer = NULL;
    (void)rb_js_meta_propose(assignment->account, &doc, NULL); /* invariant 1 */
}

bool rb_js_assignment_answered(const struct rb_js_assignment *assignment)
{
    return assignment->doc->answer == NULL || assignment->answered >= assignment->version ||
           assignment->account->js->now_ns >= assignment->known_ns + RB_JS_PATIENCE_NS;
}

/* This home may not have the record yet. */
static void take_answered(struct rb_js_assignment *assignment, uint64_t version)
{
    assignment->answered = version > assignment->answered ? version : assignment->answered;
    assignment->fresh_term = 0;
    rb_js_meta_answered(assignment->account->js->meta, version);
}

static void take_answered_call(struct rb_js *js, struct rb_js_call *call)
{
    struct rb_js_assignment *assignment = rb_js_assignment_any(call->account, call->body);
    if (assignment != NULL) {
        take_answered(assignment, call->number);
    }
}

static void pass_answered(struct rb_js_account *account, struct rb_slice stream, uint64_t version)
{
    const struct rb_js_call call = { .take = take_answered_call,
                                     .to = rb_js_other_home(account, stream),
                                     .account_name = account->ledger->name,
                                     .number = version,
                                     .body = stream };
    if (call.to != RB_JS_NO_HOME) {
        (void)rb_js_call_send(account->js, &call);
    }
}

static void on_report(struct rb_js_assignment *assignment, enum rb_js_meta_note kind,
                      uint64_t version, uint64_t node)
{
    if (assignment->version != version || version == 0) {
        return; /* invariant 1 */
    }
    if (kind == RB_JS_META_SETTLED && is_unsettled(assignment->doc)) {
        take_settled(assignment);
    } else if (kind == RB_JS_META_DROPPED && rb_js_assignment_answered(assignment)) {
        rb_js_drops_forget(assignment, node);
    } else if ((kind == RB_JS_META_RESTORED || kind == RB_JS_META_ABANDONED) &&
               assignment->doc->restored != NULL && !assignment->doc->deleted) {
        take_restored(assignment, kind == RB_JS_META_RESTORED);
    } else if (kind == RB_JS_META_UNABLE) {
        rb_js_replace_unable(assignment, node);
    }
}

static void take_consumers(struct rb_js_account *account, uint64_t version, struct rb_slice text)
{
    const uint8_t *blank = text.len == 0 ? NULL : memchr(text.ptr, ' ', text.len);
    size_t len = blank == NULL ? 0 : (size_t)(blank - text.ptr);
    const struct rb_js_assignment *assignment =
        rb_js_assignment_find(account, rb_slice_of(text.ptr, len));
    if (assignment != NULL && assignment->version == version && version != 0 &&
        rb_js_assignment_answered(assignment)) {
        struct rb_js_meta_record doc = *assignment->doc;
        doc.consumers = rb_slice_of(blank + 1, text.len - len - 1);
        doc.answer = NULL;
        (void)rb_js_meta_propose(account, &doc, NULL); /* invariant 1 */
    }
}

static struct rb_js_account *account_of(const struct rb_js *js, struct rb_slice name)
{
    RB_LIST_EACH (struct rb_js_account, account, &js->accounts.all, link) {
        if (!account->hidden && !account->gone && rb_slice_equal(account->ledger->name, name)) {
            return account;
        }
    }
    return NULL;
}

struct rb_slice rb_js_report_account(struct rb_slice body)
{
    struct rb_reader reader = rb_reader_over(body);
    (void)rb_read_u64(&reader);
    return rb_read_slice(&reader, rb_read_u16(&reader));
}

/* Version or time, account, stream or configuration. */
void rb_js_report_take(struct rb_js_meta *meta, struct rb_home_id from, enum rb_js_meta_note kind,
                       struct rb_slice body)
{
    uint64_t node = from.node;
    struct rb_reader reader = rb_reader_over(body);
    uint64_t number = rb_read_u64(&reader);
    struct rb_slice account_name = rb_read_slice(&reader, rb_read_u16(&reader));
    struct rb_slice text = rb_reader_rest(&reader);
    bool for_all = kind == RB_JS_META_ANSWERED || kind == RB_JS_META_USAGE;
    if (!rb_reader_ok(&reader) || (!for_all && !rb_js_meta_leads(meta->js))) {
        return;
    }
    /* In operator mode no client may have made this server load the account. */
    struct rb_js_account *account = kind == RB_JS_META_OWNED
                                        ? rb_js_account_named(meta->js, account_name)
                                        : account_of(meta->js, account_name);
    if (account != NULL && kind == RB_JS_META_USAGE) {
        rb_js_peer_usage_take(account, from, number, text);
        return;
    }
    if (account != NULL && kind == RB_JS_META_CONSUMERS) {
        take_consumers(account, number, text);
        return;
    }
    if (account != NULL && kind == RB_JS_META_OWNED) {
        rb_js_adopt_take(account, node, number, text);
        return;
    }
    if (account != NULL && kind == RB_JS_META_ANSWERED) {
        pass_answered(account, text, number);
    }
    struct rb_js_assignment *assignment =
        account == NULL ? NULL : rb_js_assignment_any(account, text);
    check_assignment(assignment);
    if (assignment != NULL && kind == RB_JS_META_ANSWERED) {
        take_answered(assignment, number);
    } else if (assignment != NULL) {
        on_report(assignment, kind, number, node);
    }
    check_assignment(assignment);
}

/* ---- homes with replicas ---- */

/* The server that validates; 0: none is known. */
static uint64_t leader_of(const struct rb_js_meta *meta)
{
    const char *leader = meta->view.status.leader;
    return rb_js_meta_leads(meta->js) ? meta->js->node
           : leader[0] == '\0'        ? 0
                                      : rb_js_server_number(rb_slice_text(leader));
}

static void take_own_report(struct rb_js *js, struct rb_js_call *call)
{
    if (!js->closing) {
        rb_js_report_take(js->meta, (struct rb_home_id){ js->node, call->from },
                          (enum rb_js_meta_note)call->number, call->body);
    }
}

void rb_js_report_send(struct rb_js_meta *meta, uint64_t node, enum rb_js_meta_note kind,
                       uint64_t number, struct rb_slice account, struct rb_slice text)
{
    struct rb_js *js = meta->js;
    size_t len = 1 + 8 + 2 + account.len + text.len;
    uint8_t *bytes = rb_alloc(js->budget, len);
    if (bytes == NULL) {
        return;
    }
    struct rb_writer writer = rb_writer_over(bytes, len);
    rb_write_u8(&writer, (uint8_t)kind);
    rb_write_u64(&writer, number);
    rb_write_u16(&writer, (uint16_t)account.len);
    rb_write_slice(&writer, account);
    rb_write_slice(&writer, text);
    struct rb_js_call call = { .take = take_own_report,
                               .to = rb_js_account_home(js->homes, account),
                               .number = kind,
                               .body = rb_slice_of(bytes + 1, len - 1) };
    if (node == js->node && call.to == meta->home) {
        rb_js_report_take(meta, (struct rb_home_id){ node, meta->home }, kind, call.body);
    } else if (node == js->node) {
        (void)rb_js_call_send(js, &call);
    } else {
        (void)rb_js_note_send(js, node, rb_slice_hash(account), RB_JS_NOTE_META,
                              rb_slice_of(bytes, len));
    }
    rb_free(js->budget, bytes, len);
}

static void report(struct rb_js_meta *meta, struct rb_js_assignment *assignment,
                   enum rb_js_meta_note kind)
{
    rb_js_report_send(meta, leader_of(meta), kind, assignment->version,
                      assignment->account->ledger->name, assignment->doc->config.name);
}

void rb_js_report_owned(struct rb_js_account *account, uint64_t created_ns, struct rb_slice config)
{
    struct rb_js_meta *meta = account->js->meta;
    rb_js_report_send(meta, leader_of(meta), RB_JS_META_OWNED, created_ns, account->ledger->name,
                      config);
}

void rb_js_report_answered(struct rb_js_assignment *assignment)
{
    struct rb_js_meta *meta = assignment->account->js->meta;
    const struct rb_js_meta_record *doc = assignment->doc;
    uint64_t leader = leader_of(meta);
    assignment->answered = assignment->version;
    for (uint32_t i = 0; i < doc->members.count; i++) {
        uint64_t node = rb_js_server_number(doc->members.items[i]);
        if (node != leader) {
            rb_js_report_send(meta, node, RB_JS_META_ANSWERED, assignment->version, doc->account,
                              doc->config.name);
        }
    }
    report(meta, assignment, RB_JS_META_ANSWERED);
}

void rb_js_meta_settled(struct rb_js_assignment *assignment)
{
    struct rb_js_meta *meta = assignment->account->js->meta;
    if (assignment->version != 0 && is_unsettled(assignment->doc)) {
        report(meta, assignment, RB_JS_META_SETTLED);
    }
}

void rb_js_report_restored(struct rb_js_assignment *assignment, bool complete)
{
    if (assignment->version != 0) {
        report(assignment->account->js->meta, assignment,
               complete ? RB_JS_META_RESTORED : RB_JS_META_ABANDONED);
    }
}

void rb_js_report_consumers(struct rb_js_assignment *assignment, struct rb_slice consumers)
{
    struct rb_js *js = assignment->account->js;
    struct rb_out text;
    rb_out_init(&text, js->budget);
    rb_out_printf(&text, "%.*s ", RB_S_ARG(assignment->doc->config.name));
    rb_out_put(&text, consumers);
    if (!text.failed) {
        rb_js_report_send(js->meta, leader_of(js->meta), RB_JS_META_CONSUMERS, assignment->version,
                          assignment->account->ledger->name, rb_out_slice(&text));
    }
    rb_out_deinit(&text);
}

void rb_js_meta_unable(struct rb_js_assignment *assignment)
{
    if (assignment->version != 0 && assignment->account->js->meta != NULL) {
        report(assignment->account->js->meta, assignment, RB_JS_META_UNABLE);
    }
}

void rb_js_drops_note(struct rb_js_meta *meta, struct rb_js_assignment *assignment)
{
    struct rb_slice self = rb_js_feed_options(meta->feed)->server_name;
    rb_list_remove(&assignment->drop);
    if (!assignment->elsewhere && rb_js_is_dropping(assignment->doc, self)) {
        rb_list_append(&meta->drops, &assignment->drop);
    }
}

void rb_js_drops_report(struct rb_js_meta *meta)
{
    struct rb_slice server = rb_js_feed_options(meta->feed)->server_name;
    struct rb_list seen;
    rb_list_init(&seen);
    for (uint32_t i = 0; i < REPORTS_MAX && !rb_list_empty(&meta->drops); i++) {
        struct rb_list *link = rb_list_pop(&meta->drops);
        struct rb_js_assignment *assignment = RB_CONTAINER(link, struct rb_js_assignment, drop);
        rb_list_append(&seen, link);
        if (assignment->version != 0 && assignment->told && !has_to_drop(assignment, server)) {
            report(meta, assignment, RB_JS_META_DROPPED);
        }
    }
    rb_list_splice(&meta->drops, &seen); /* behind those whose turn comes next */
}
