/* validate_rescue.c - lets a stream go on whose group has lost its majority for good: on STREAM.RESCUE
 * (docs/operations.md), or when a voter without a leader asks for it and no person has to decide.
 *
 *   all servers that are online tell what they have --> the most complete replica is chosen --> a record gives the
 *   group a new number, and that replica as its only member --> meta/replace.c adds others
 *
 * 1. A rescue is refused while a replica knows a leader, and while a majority of the voters is there.
 * 2. Each voter has answered, or was removed. One that has answered gets the record, and gives up its replica.
 *    One that was removed is set aside as soon as it meets any server of the cluster (meta/rescue.c).
 * 3. Without a person, each server of the record has answered or was removed, the best replica is a voter, and one of
 *    these holds: the group has two voters, so each has all that was acknowledged; a person has removed all voters
 *    that lack; the stream is in memory.
 * 4. Of two voters one may be away, if it is to leave the stream. It has nothing that the other lacks, and gives up
 *    its replica when it returns. The other asks for that only if it knows that the list of the two is committed.
 * 5. A stream in memory begins anew when none of its servers has anything of it. */
#include "js/control/control_inside.h"
#include "js/control/gather_inside.h"
#include "js/lifecycle/lifecycle.h"

#define RESCUE_WAIT_NS UINT64_C(2000000000)
#define OFFLINE UINT64_MAX /* as last_term: the server has a replica, and cannot read it now */
#define ANSWER_MAX (3 * 8 + 4 + RB_JS_MEMBERS_MAX * 8)

/* What a server has of the stream. */
struct remains {
    uint64_t node, last_term, last_index; /* index 0: nothing */
    bool led, votes;
    uint32_t voter_count;
    uint64_t voters[RB_JS_MEMBERS_MAX];
};

/* In the request's arena. */
struct rescue_inquiry {
    struct rb_js_validation *validation;
    bool unasked; /* rule 3 */
    struct rb_js_assignment_rescue rescue;
    uint32_t count;
    struct remains found[RB_RAFT_MEMBERS_MAX];
    struct rb_slice compared[RB_RAFT_MEMBERS_MAX];
    uint32_t lost_count;
    uint64_t lost[RB_JS_MEMBERS_MAX];
};

/* ---- each server ---- */

void rb_js_reply_remains(const struct rb_js_asker *asker, struct rb_slice which)
{
    struct rb_reader in = rb_reader_over(which);
    uint64_t number = rb_read_u64(&in);
    const struct rb_js_stream *stream = rb_js_stream_any(asker->account, rb_reader_rest(&in));
    struct rb_js_replica_log log = { .runs = false };
    struct rb_js_group_status status = { .leads = false };
    struct rb_raft_progress member;
    if (!rb_reader_ok(&in) || (stream != NULL && stream->phase == RB_JS_STREAM_OPENING)) {
        return; /* the question is repeated */
    }
    if (stream != NULL && stream->phase == RB_JS_STREAM_SERVING &&
        (rb_js_stream_group_number(stream) == number || rb_js_stream_leads(stream))) {
        log = rb_js_replica_log(&stream->group);
        status = rb_js_group_status(&stream->group);
        if (!log.runs && !status.leads && !rb_js_group_stopped(&stream->group)) {
            return;
        }
    }
    uint8_t bytes[ANSWER_MAX];
    struct rb_writer out = rb_writer_over(bytes, sizeof(bytes));
    rb_write_u64(&out, asker->account->js->node);
    bool offline = stream != NULL &&
                   (stream->phase == RB_JS_STREAM_OFFLINE || rb_js_group_stopped(&stream->group));
    rb_write_u64(&out, log.has_state ? log.last_term : offline ? OFFLINE : 0);
    rb_write_u64(&out, log.has_state ? log.last_index : 0);
    rb_write_u8(&out, status.leads || (status.voter && status.leader.node != 0));
    rb_write_u8(&out, log.has_state && status.voter);
    for (uint32_t i = 0; log.has_state && rb_js_group_member(&stream->group, i, &member); i++) {
        if (member.member.voter) {
            rb_write_u64(&out, member.member.id.node);
        }
    }
    (void)rb_js_gather_reply(asker, rb_slice_of(bytes, rb_writer_len(&out)));
}

/* ---- the meta leader ---- */

/* A server that was removed gets no records, so its answer does not count. */
static bool take_remains(struct rb_js_request *request, struct rb_slice answer)
{
    struct rescue_inquiry *inquiry = request->state;
    struct rb_reader in = rb_reader_over(answer);
    struct remains remains = { .node = rb_read_u64(&in) };
    remains.last_term = rb_read_u64(&in);
    remains.last_index = rb_read_u64(&in);
    remains.led = rb_read_u8(&in) != 0;
    remains.votes = rb_read_u8(&in) != 0;
    while (rb_reader_ok(&in) && in.at != in.end && remains.voter_count < RB_JS_MEMBERS_MAX) {
        remains.voters[remains.voter_count++] = rb_read_u64(&in);
    }
    const struct rb_js_server *server =
        rb_js_server_numbered(&inquiry->validation->servers, remains.node);
    if (rb_reader_ok(&in) && server != NULL && inquiry->count < RB_RAFT_MEMBERS_MAX &&
        (server->member || remains.led)) {
        inquiry->found[inquiry->count++] = remains;
    }
    return false;
}

static bool not_applied(struct rb_js_validation *v, const char *why)
{
    rb_js_error_set(&v->error, RB_JS_E_RESCUE, why);
    return false;
}

static bool is_better(const struct remains *a, const struct remains *b)
{
    return a->last_term != b->last_term ? a->last_term > b->last_term
                                        : a->last_index > b->last_index;
}

/* NULL: the error says why there is none. */
static const struct remains *choose_best(struct rescue_inquiry *inquiry)
{
    struct rb_js_validation *v = inquiry->validation;
    const struct remains *best = NULL;
    for (uint32_t i = 0; i < inquiry->count; i++) {
        const struct remains *remains = &inquiry->found[i];
        if (remains->led) {
            not_applied(v, "the stream has a leader");
            return NULL;
        }
        struct rb_slice name =
            rb_slice_text(rb_js_server_numbered(&v->servers, remains->node)->name);
        bool listed = rb_js_is_holder(&v->doc, name); /* others drop their replica */
        if (listed && remains->last_index > 0 && (best == NULL || is_better(remains, best))) {
            best = remains;
        }
    }
    if (best == NULL) {
        not_applied(v, "no server that is online has a replica of the stream");
    }
    return best;
}

static const struct remains *remains_of(const struct rescue_inquiry *inquiry, uint64_t node)
{
    for (uint32_t i = 0; i < inquiry->count; i++) {
        if (inquiry->found[i].node == node) {
            return &inquiry->found[i];
        }
    }
    return NULL;
}

static bool refuse_absent(struct rb_js_validation *v, uint64_t node)
{
    const struct rb_js_server *server = rb_js_server_numbered(&v->servers, node);
    struct rb_slice name =
        server != NULL ? rb_slice_text(server->name) : rb_slice_of(&node, sizeof(node));
    rb_js_error_format(&v->error, RB_JS_E_RESCUE,
                       "server \"%.*s\" is down, and may have newer messages: start it, or remove "
                       "it from the cluster",
                       RB_S_ARG(name));
    return false;
}

/* Rule 4. Returns the name of that voter; empty: there is none. */
static struct rb_slice dismissed_of(const struct rescue_inquiry *inquiry,
                                    const struct remains *best)
{
    const struct rb_doc_strings *leaving = &inquiry->validation->doc.leaving;
    bool of_two = inquiry->unasked && best->voter_count == 2 && best->votes;
    for (uint32_t i = 0; i < leaving->count && of_two; i++) {
        uint64_t node = rb_js_server_number(leaving->items[i]);
        if ((best->voters[0] == node || best->voters[1] == node) &&
            remains_of(inquiry, node) == NULL) {
            return leaving->items[i];
        }
    }
    return RB_S("");
}

/* Rules 1 and 2. */
static bool account_for_voters(struct rescue_inquiry *inquiry, const struct remains *best)
{
    struct rb_js_validation *v = inquiry->validation;
    uint32_t there = 0;
    for (uint32_t i = 0; i < best->voter_count; i++) {
        uint64_t node = best->voters[i];
        const struct remains *remains = remains_of(inquiry, node);
        if (remains != NULL) {
            there += remains->votes;
        } else if (rb_js_meta_removed(v->request->js, node)) {
            inquiry->lost[inquiry->lost_count++] = node;
        } else if (dismissed_of(inquiry, best).len == 0) {
            return refuse_absent(v, node);
        }
    }
    return there <= best->voter_count / 2 ||
           not_applied(v, "a majority of the stream's replicas is there, and elects a leader");
}

/* True if each server is online, or was removed and is not: one that still runs may give its replica to others. */
static bool is_accounted_for(const struct rb_js *js, const struct rb_js_servers *servers,
                             const struct rb_doc_strings *names)
{
    for (uint32_t i = 0; i < names->count; i++) {
        const struct rb_js_server *server = rb_js_server_named(servers, names->items[i]);
        if ((server != NULL && server->online) ==
            rb_js_meta_removed(js, rb_js_server_number(names->items[i]))) {
            return false;
        }
    }
    return true;
}

/* Rule 3. Returns why the stream may go on; NULL: a person has to decide. */
static const char *reason_of(const struct rescue_inquiry *inquiry, const struct remains *best)
{
    const struct rb_js_validation *v = inquiry->validation;
    uint32_t emptied = 0;
    for (uint32_t i = 0; i < best->voter_count; i++) {
        const struct remains *remains = remains_of(inquiry, best->voters[i]);
        const struct rb_js_server *server = rb_js_server_numbered(&v->servers, best->voters[i]);
        if (remains != NULL ? remains->last_term == OFFLINE : server != NULL && server->online) {
            return NULL;
        }
        emptied += remains != NULL && !remains->votes;
    }
    if (!best->votes || !is_accounted_for(v->request->js, &v->servers, &v->doc.members)) {
        return NULL;
    }
    if (v->doc.leaving.count == 1 && dismissed_of(inquiry, best).len > 0) {
        return "the other one of two replicas is down, and is to leave";
    }
    if (!is_accounted_for(v->request->js, &v->servers, &v->doc.leaving)) {
        return NULL;
    }
    return emptied == 0                            ? "the servers that it lacks were removed"
           : best->voter_count == 2                ? "the other one of two replicas is lost"
           : v->doc.config.storage == RB_JS_MEMORY ? "it is a stream in memory"
                                                   : NULL;
}

static void describe(struct rescue_inquiry *inquiry, const struct remains *best)
{
    struct rb_js_validation *v = inquiry->validation;
    struct rb_js_assignment_rescue *rescue = &inquiry->rescue;
    *rescue = (struct rb_js_assignment_rescue){
        .number = v->doc.number,
        .server = rb_slice_text(rb_js_server_numbered(&v->servers, best->node)->name),
        .compared = { inquiry->compared, 0 },
        .unasked = inquiry->unasked
    };
    for (uint32_t i = 0; i < inquiry->count; i++) {
        const struct remains *remains = &inquiry->found[i];
        if (remains != best && remains->last_index > 0) {
            inquiry->compared[rescue->compared.count++] =
                rb_slice_text(rb_js_server_numbered(&v->servers, remains->node)->name);
        }
    }
    struct rb_slice dismissed = dismissed_of(inquiry, best);
    if (dismissed.len > 0) {
        inquiry->compared[rescue->compared.count++] = dismissed;
    }
    v->doc.rescue = rescue;
    v->doc.number = 0;
    v->doc.members = (struct rb_doc_strings){ &rescue->server, 1 };
    v->doc.leaving.count = 0;
    v->doc.origin = NULL;
    v->doc.first = v->doc.preferred = rb_slice_of(NULL, 0);
    v->doc.first_config = NULL;
}

/* Nobody waits for an answer; the voter asks again. */
static void rescue_unasked(struct rescue_inquiry *inquiry, const struct remains *best)
{
    struct rb_js_validation *v = inquiry->validation;
    struct rb_js_account *account = v->request->account;
    const char *reason = reason_of(inquiry, best);
    if (reason == NULL) {
        return;
    }
    describe(inquiry, best);
    v->doc.answer = NULL;
    if (rb_js_meta_rescue_stream(account, &v->doc, inquiry->lost, inquiry->lost_count, NULL) ==
        RB_OK) {
        rb_log_wrn(account->js->text_log,
                   "JetStream stream \"%.*s\" of account \"%.*s\" goes on with the replica of "
                   "server \"%.*s\": %s",
                   RB_S_ARG(v->doc.config.name), RB_S_ARG(v->doc.account),
                   RB_S_ARG(inquiry->rescue.server), reason);
    }
}

/* Rule 5. The first members of a new stream have no entries either, but vote. */
static bool is_lost_in_memory(const struct rescue_inquiry *inquiry)
{
    const struct rb_js_validation *v = inquiry->validation;
    const struct rb_doc_strings *members = &v->doc.members;
    bool lost = v->doc.config.storage == RB_JS_MEMORY &&
                is_accounted_for(v->request->js, &v->servers, &v->doc.leaving);
    for (uint32_t i = 0; i < members->count; i++) {
        lost = lost && remains_of(inquiry, rb_js_server_number(members->items[i])) != NULL;
    }
    for (uint32_t i = 0; i < inquiry->count; i++) {
        const struct remains *remains = &inquiry->found[i];
        lost = lost && !remains->led && !remains->votes && remains->last_term == 0 &&
               remains->last_index == 0;
    }
    return lost;
}

static bool has_gone_on(const struct rescue_inquiry *inquiry)
{
    const struct rb_js_assignment_rescue *last = inquiry->validation->doc.rescue;
    bool led = false;
    for (uint32_t i = 0; i < inquiry->count; i++) {
        led |= inquiry->found[i].led;
    }
    return led && last != NULL && last->unasked;
}

static void have_remains(struct rb_js_request *request, bool complete)
{
    struct rescue_inquiry *inquiry = request->state;
    struct rb_js_validation *v = inquiry->validation;
    v->assignment = rb_js_assignment_find(request->account, request->name);
    bool current = (complete && v->assignment != NULL && v->assignment->version == v->version) ||
                   refuse(v, RB_JS_E_UNAVAILABLE);
    const struct remains *best = current ? choose_best(inquiry) : NULL;
    bool possible = best != NULL && account_for_voters(inquiry, best);
    if (inquiry->unasked) {
        if (possible) {
            rescue_unasked(inquiry, best);
        } else if (current &&
                   is_lost_in_memory(inquiry)) { /* after an error a replica asks again */
            (void)rb_js_meta_begin_anew(v->assignment, &v->doc.members, v->servers.items,
                                        v->servers.count);
        }
        rb_js_request_free(request);
        return;
    }
    if (current && has_gone_on(inquiry)) { /* a person who comes too late has what was asked for */
        v->doc.rescue->unasked = false;
        rb_js_validation_end(v, true, rb_js_validation_decided);
        return;
    }
    if (!possible) {
        rb_js_answer_error(request, &v->error);
        return;
    }
    describe(inquiry, best);
    v->proposal.done = rb_js_validation_decided;
    request->proposes = true;
    if (rb_js_meta_rescue_stream(request->account, &v->doc, inquiry->lost, inquiry->lost_count,
                                 &v->proposal) != RB_OK) {
        request->proposes = false;
        rb_js_answer_code(request, RB_JS_E_UNAVAILABLE, NULL);
    }
}

static void inquire(struct rb_js_request *request, bool unasked)
{
    struct rb_js_validation *v = rb_js_validation_begin(request, NULL);
    if (v == NULL) {
        return;
    }
    struct rescue_inquiry *inquiry = rb_arena_take(request->arena, sizeof(*inquiry));
    if (inquiry == NULL || v->doc.restored != NULL) {
        rb_js_answer_code(request, inquiry == NULL ? RB_JS_E_RESOURCES : RB_JS_E_RECONFIGURING,
                          NULL);
        return;
    }
    uint8_t which[8 + RB_JS_NAME_MAX];
    struct rb_writer out = rb_writer_over(which, sizeof(which));
    rb_write_u64(&out, v->doc.number);
    rb_write_slice(&out, request->name);
    const struct rb_js_gather_options options = { .question = RB_JS_ASK_REMAINS,
                                                  .payload =
                                                      rb_slice_of(which, rb_writer_len(&out)),
                                                  .wait_ns = RESCUE_WAIT_NS,
                                                  .again_ns = RESCUE_WAIT_NS / 8,
                                                  .take = take_remains,
                                                  .done = have_remains };
    *inquiry = (struct rescue_inquiry){ .validation = v, .unasked = unasked };
    request->state = inquiry;
    v->version = v->assignment->version;
    if (rb_js_gather_begin(request, &options) != RB_OK) {
        rb_js_answer_code(request, RB_JS_E_RESOURCES, NULL);
    }
}

void rb_js_control_stream_rescue(struct rb_js_request *request)
{
    if (rb_js_request_empty(request)) {
        inquire(request, false);
    }
}

void rb_js_rescue_stranded(struct rb_js_account *account, struct rb_slice name)
{
    const struct rb_js_assignment *assignment = rb_js_assignment_find(account, name);
    struct rb_js_request *request =
        !rb_js_meta_leads(account->js) || assignment == NULL || assignment->version == 0 ||
                assignment->doc->restored != NULL
            ? NULL
            : rb_js_request_validated(account, RB_S("stream_rescue"), name, RB_S(""), RB_S(""));
    if (request != NULL) {
        inquire(request, true);
    }
}

/* A part of rule 3, which spares the question while servers are merely away. */
bool rb_js_rescue_may_be_due(const struct rb_js_stream *stream)
{
    struct rb_js *js = stream->account->js;
    const struct rb_js_assignment *assignment =
        rb_js_assignment_find(stream->account, stream->name);
    struct rb_raft_progress member;
    const struct rb_js_servers *servers = rb_js_meta_servers(js);
    uint32_t voters = 0, removed = 0;
    for (uint32_t i = 0; rb_js_group_member(&stream->group, i, &member); i++) {
        voters += member.member.voter;
        removed += member.member.voter && rb_js_meta_removed(js, member.member.id.node);
    }
    if (assignment == NULL ||
        (voters != 2 && removed == 0 && stream->config->storage != RB_JS_MEMORY)) {
        return false;
    }
    return is_accounted_for(js, servers, &assignment->doc->members) &&
           (!rb_js_group_status(&stream->group).changing ||
            is_accounted_for(js, servers, &assignment->doc->leaving));
}
