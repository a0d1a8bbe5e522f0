/* admit.c - a server that is in no cluster: the account's home validates names, subjects and limits for the homes
 * that have the streams.
 *
 *   stream's home:   create, update --admission--> ... --> makes or changes the stream --state-->
 *   account's home:                  compares it with the assignments, and sets one             sets or frees it
 *
 * 1. The account's home has an assignment without members for each stream. An admission counts there at once.
 * 2. A home tells the state of a stream whenever that changes, and after each admission. It is silent about a stream
 *    while an admission is under way, since the account's home knows better then.
 * 3. A request that makes, changes or deletes a stream gets a ticket when it arrives. Admissions are validated in the
 *    order of the tickets, so a client need not wait for one answer before it sends the next request.
 * 4. The ticket of a request that frees subjects ends with its answer. No log orders the writes of two homes, and
 *    after a crash two streams would have the same subject.
 * 5. A ticket holds up others for two seconds at most. Its time begins anew when the first ticket ends as it should,
 *    since its request may wait in a long queue. */
#include "js/control/control_inside.h"
#include "js/lifecycle/lifecycle.h"
#include "js/meta/claims.h"
#include "js/source/source.h"
#include "js/stream/growth.h"
#include "js/stream/rules.h"

#define ARENA_BYTES 1024
#define TICKET_NS UINT64_C(2000000000)

/* Of the stream's home, in account->admitting. */
struct asking {
    struct rb_js_location *location; /* held; has the stream's name */
    struct rb_js_change *change;
    uint64_t number;
};

/* Of the account's home, in account->tickets. */
struct ticket {
    struct rb_js_api_timed timed;
    struct rb_list link;
    struct rb_js_account *account;
    uint64_t number;
    struct rb_js_location *location;   /* held; NULL: none */
    struct rb_js_admission *admission; /* that waits for earlier tickets; NULL: none does */
};

/* ---- states: invariant 2 ---- */

/* `config` NULL: the stream is gone. False: memory refused. */
static bool set_state(struct rb_js_account *account, struct rb_slice name,
                      const struct rb_js_stream_config *config, bool making)
{
    struct rb_js_assignment *assignment = rb_js_assignment_any(account, name);
    if (config == NULL) {
        if (assignment != NULL) {
            rb_js_assignment_free(assignment);
        }
        return true;
    }
    const struct rb_js_meta_record doc = { .account = account->ledger->name, .config = *config };
    bool same = assignment != NULL &&
                rb_doc_equal(&rb_js_stream_config_type, &assignment->doc->config, config);
    if (!same && rb_js_assignment_set(account, &doc, 1, &assignment) != RB_OK) {
        return false;
    }
    assignment->making = making;
    return true;
}

static void complain(const struct rb_js_account *account, struct rb_slice name)
{
    rb_log_err(
        account->js->text_log,
        "memory budget spent: lists and checks of account \"%.*s\" may be wrong about stream "
        "\"%.*s\"",
        RB_S_ARG(account->ledger->name), RB_S_ARG(name));
}

static void take_state(struct rb_js *js, struct rb_js_call *call)
{
    if (!set_state(call->account, call->body, call->data, call->number != 0)) {
        complain(call->account, call->body);
    }
}

static bool send_state(struct rb_js_account *account, struct rb_slice name,
                       const struct rb_js_stream_config *config, bool making)
{
    struct rb_js_call call = rb_js_call_to_account(account, take_state);
    if (config != NULL && rb_arena_create(ARENA_BYTES, &call.arena) != RB_OK) {
        return false;
    }
    if (config != NULL && (call.data = rb_js_stream_copy_config(config, call.arena)) == NULL) {
        rb_arena_destroy(call.arena);
        return false;
    }
    call.body = name;
    call.number = making;
    return rb_js_call_send(account->js, &call);
}

void rb_js_admit_tell(struct rb_js_account *account, struct rb_slice name)
{
    const struct rb_js *js = account->js;
    if (!rb_js_is_alone(js) || account->hidden || !js->ready_to_serve || js->closing ||
        rb_js_is_admitting(account, name)) {
        return;
    }
    const struct rb_js_stream *stream = rb_js_stream_any(account, name);
    const struct rb_js_stream_config *config = stream == NULL ? NULL : stream->next_config;
    bool making = stream != NULL && stream->phase == RB_JS_STREAM_OPENING;
    if (!(account->is_home ? set_state : send_state)(account, name, config, making)) {
        complain(account, name);
    }
}

/* ---- the stream's home ---- */

static bool asking_equal(const void *item, struct rb_slice key)
{
    return rb_slice_equal(((const struct asking *)item)->location->name, key);
}

static uint64_t asking_hash(const void *item)
{
    return rb_slice_hash(((const struct asking *)item)->location->name);
}

/* `admission` NULL: the account is turned off. Takes its arena. */
static void end_asking(struct rb_js_account *account, struct asking *asking,
                       struct rb_js_admission *admission)
{
    (void)rb_map_remove(&account->admitting, asking_hash(asking), asking);
    if (admission == NULL) {
        rb_js_change_refuse(asking->change, NULL, RB_JS_E_RESOURCES, NULL);
    } else {
        rb_js_stream_admitted(account, admission, asking->change);
    }
    account->asked_ns = rb_env_now(account->js->env);
    rb_js_admit_tell(account, asking->location->name);
    rb_js_location_release(asking->location);
    rb_free(account->js->budget, asking, sizeof(*asking));
}

static void decided(struct rb_js_account *account, struct rb_js_admission *admission)
{
    struct rb_slice name = admission->config->name;
    struct asking *asking = rb_map_find(&account->admitting, rb_slice_hash(name), name);
    if (asking != NULL && asking->number == admission->number) {
        end_asking(account, asking, admission);
        return;
    }
    if (rb_js_ledger_find(account->ledger, name) == RB_JS_NO_HOME ||
        rb_js_stream_any(account, name) != NULL) {
        rb_js_admit_tell(account, name);
    }
    rb_arena_destroy(admission->arena);
}

static void take_decided(struct rb_js *js, struct rb_js_call *call)
{
    call->arena = NULL;
    decided(call->account, call->data);
}

/* ---- the account's home ---- */

static bool fits_account(struct rb_js_account *account, struct rb_js_admission *admission,
                         const struct rb_js_assignment *own)
{
    const struct rb_js_stream_config *config = admission->config, *before = admission->before;
    struct rb_js_error *error = &admission->error;
    struct rb_js_claimed others;
    if (!rb_js_claims_compare(account, config, own, &others)) {
        return rb_js_error_set(error, RB_JS_E_RESOURCES, NULL);
    }
    int64_t reserved_bytes =
        others.reserved_bytes + (before == NULL ? 0 : rb_js_claimed_bytes(before));
    if (!rb_js_stream_room_check(account, config, before, reserved_bytes, error) ||
        (before == NULL && !rb_js_source_filters(config, error))) {
        return false;
    }
    if (admission->of_consumers.code != 0) {
        *error = admission->of_consumers;
        return false;
    }
    if (others.overlap && !admission->dry_run) {
        return rb_js_error_set(error, RB_JS_E_SUBJECT_OVERLAP, NULL);
    }
    /* The stream's home checks this again, but only after the subjects are claimed. Refused updates would
     * fill the claims until the server drops them all, and their memory would then seem free. */
    return rb_js_growth_admit_config(account, config, before, error);
}

/* The order of the checks is nats-server's. */
void rb_js_admit_validate(struct rb_js_account *account, struct rb_js_admission *admission)
{
    struct rb_js_stream_config *config = admission->config;
    struct rb_js_error *error = &admission->error;
    const struct rb_js_assignment *own = rb_js_assignment_any(account, config->name);
    bool updates = admission->before != NULL;
    int64_t others = admission->exists ? 0 : (int64_t)account->assignment_map.count - (own != NULL);
    bool good =
        (updates || rb_js_stream_count_check(account, config, others, error)) &&
        rb_js_stream_config_check(account, config, admission->arena, admission->before, error) &&
        (!updates || rb_js_stream_count_check(account, config, others, error));
    if (good && (updates || !admission->exists) && fits_account(account, admission, own) &&
        !admission->dry_run && rb_js_is_alone(account->js) &&
        !set_state(account, config->name, config, !updates)) {
        rb_js_error_set(error, RB_JS_E_RESOURCES, NULL);
    }
}

static bool frees_subjects(const struct rb_js_admission *admission)
{
    const struct rb_doc_strings *now = &admission->config->subjects;
    const struct rb_js_stream_config *before = admission->before;
    bool frees = before != NULL && before->subjects.count > now->count;
    for (uint32_t i = 0; before != NULL && !frees && i < before->subjects.count; i++) {
        frees = !rb_slice_equal(before->subjects.items[i], now->items[i]);
    }
    return frees && admission->error.code == 0;
}

static void reply_admission(struct rb_js_account *account, struct rb_js_admission *admission)
{
    struct rb_js *js = account->js;
    const struct rb_js_call call = { .take = take_decided,
                                     .to = admission->home,
                                     .account_name = account->ledger->name,
                                     .arena = admission->arena,
                                     .data = admission };
    if (admission->home == js->options.home) {
        decided(account, admission);
    } else {
        (void)rb_js_call_send(js, &call);
    }
}

static void free_ticket(struct ticket *ticket)
{
    struct rb_js *js = ticket->account->js;
    rb_wheel_disarm(&js->wheel, &ticket->timed.timer);
    rb_list_remove(&ticket->link);
    rb_js_location_release(ticket->location);
    rb_js_account_release(ticket->account);
    rb_free(js->budget, ticket, sizeof(*ticket));
}

static struct ticket *first_ticket(const struct rb_js_account *account)
{
    return rb_list_item(&account->tickets, account->tickets.next, offsetof(struct ticket, link));
}

/* Invariant 3. The timer of the next ticket goes on with the others, so that a turn stays short. */
static void validate_first(struct rb_js_account *account)
{
    struct rb_js *js = account->js;
    struct ticket *ticket = first_ticket(account);
    struct rb_js_admission *admission = ticket == NULL ? NULL : ticket->admission;
    if (admission == NULL) {
        return;
    }
    rb_js_admit_validate(account, admission);
    account->ticket_ended_ns = js->now_ns;
    ticket->admission = NULL;
    if (admission->ticket == ticket->number && frees_subjects(admission)) { /* invariant 4 */
        rb_wheel_arm(&js->wheel, &ticket->timed.timer, js->now_ns + TICKET_NS);
    } else {
        free_ticket(ticket);
    }
    ticket = first_ticket(account);
    if (ticket != NULL && ticket->admission != NULL) {
        rb_wheel_arm(&js->wheel, &ticket->timed.timer, js->now_ns);
    }
    reply_admission(account, admission);
}

/* Invariant 5. */
static void ticket_fired(struct rb_js_api_timed *timed)
{
    struct ticket *ticket = RB_CONTAINER(timed, struct ticket, timed);
    struct rb_js_account *account = ticket->account;
    const uint64_t due_ns = account->ticket_ended_ns + TICKET_NS;
    if (ticket->admission == NULL && account->js->now_ns < due_ns) {
        rb_wheel_arm(&account->js->wheel, &timed->timer, due_ns);
    } else if (ticket->admission == NULL) {
        free_ticket(ticket);
    }
    validate_first(account);
}

static struct ticket *add_ticket(struct rb_js_account *account)
{
    struct rb_js *js = account->js;
    struct ticket *ticket = rb_alloc(js->budget, sizeof(*ticket));
    if (ticket != NULL) {
        ticket->account = account;
        rb_js_account_hold(account);
        ticket->number = ++js->streams->last_number;
        ticket->timed.fired = ticket_fired;
        rb_timer_init(&ticket->timed.timer, RB_JS_TIMER_API);
        rb_wheel_arm(&js->wheel, &ticket->timed.timer, js->now_ns + TICKET_NS);
        rb_list_append(&account->tickets, &ticket->link);
    }
    return ticket;
}

static struct ticket *find_ticket(const struct rb_js_account *account, uint64_t number)
{
    RB_LIST_EACH (struct ticket, ticket, &account->tickets, link) {
        if (ticket->number >= number) {
            return ticket->number == number ? ticket : NULL;
        }
    }
    return NULL;
}

static void asked(struct rb_js_account *account, struct rb_js_admission *admission)
{
    struct ticket *ticket = find_ticket(account, admission->ticket);
    ticket = ticket != NULL ? ticket : add_ticket(account);
    if (ticket == NULL) {
        rb_js_error_set(&admission->error, RB_JS_E_RESOURCES, NULL);
        reply_admission(account, admission);
        return;
    }
    ticket->admission = admission;
    validate_first(account);
}

static void take_asked(struct rb_js *js, struct rb_js_call *call)
{
    if (!js->closing) { /* else the stream's home closes, too */
        call->arena = NULL;
        asked(call->account, call->data);
    }
}

uint64_t rb_js_admit_ticket(struct rb_js_account *account, struct rb_js_location *location)
{
    struct ticket *ticket = add_ticket(account);
    if (ticket == NULL) {
        rb_js_location_release(location);
        return 0;
    }
    ticket->location = location;
    return ticket->number;
}

static void take_answered(struct rb_js *js, struct rb_js_call *call)
{
    struct ticket *ticket = find_ticket(call->account, call->number);
    if (ticket != NULL && ticket->admission == NULL) {
        if (ticket == first_ticket(call->account)) {
            call->account->ticket_ended_ns = js->now_ns;
        }
        free_ticket(ticket);
        validate_first(call->account);
    }
}

/* ---- calls of the stream's home ---- */

void rb_js_admit_answered(struct rb_js_account *account, uint64_t ticket)
{
    struct rb_js_call call = rb_js_call_to_account(account, take_answered);
    call.number = ticket;
    (void)rb_js_call_send(account->js, &call); /* invariant 5 */
}

/* NULL: `ret_code` says why not. */
static struct asking *begin_asking(struct rb_js_account *account, struct rb_slice name,
                                   uint16_t *ret_code)
{
    struct rb_js *js = account->js;
    struct rb_js_location *location = rb_js_location_hold(account->ledger, name, js->options.home);
    bool taken = location != NULL &&
                 (location->home != js->options.home || rb_js_is_admitting(account, name));
    struct asking *asking =
        location == NULL || taken ? NULL : rb_alloc(js->budget, sizeof(*asking));
    if (asking != NULL) {
        *asking = (struct asking){ .location = location, .number = ++js->streams->last_number };
        if (!rb_map_is_ready(&account->admitting)) {
            rb_map_init(&account->admitting, account->js->budget, 0,
                        RB_MAP_BY(asking_equal, asking_hash));
        }
        if (rb_map_insert(&account->admitting, asking_hash(asking), asking) == RB_OK) {
            return asking;
        }
    }
    *ret_code = taken ? RB_JS_E_STREAM_NAME_IN_USE : RB_JS_E_RESOURCES;
    rb_free(js->budget, asking, sizeof(*asking));
    rb_js_location_release(location);
    return NULL;
}

void rb_js_admit(struct rb_js_account *account, struct rb_js_admission *admission,
                 struct rb_js_change *change)
{
    uint16_t code;
    struct asking *asking = begin_asking(account, admission->config->name, &code);
    if (asking == NULL) {
        rb_arena_destroy(admission->arena);
        rb_js_change_refuse(change, NULL, code, NULL);
        return;
    }
    asking->change = change;
    admission->home = account->js->options.home;
    admission->number = asking->number;
    admission->ticket = change == NULL ? 0 : change->ticket;
    struct rb_js_call call = rb_js_call_to_account(account, take_asked);
    call.arena = admission->arena;
    call.data = admission;
    if (account->is_home) {
        asked(account, admission);
    } else if (!rb_js_call_send(account->js, &call)) {
        end_asking(account, asking, NULL);
    }
}

/* ---- life ---- */

void rb_js_admit_end(struct rb_js_account *account)
{
    for (struct ticket *ticket; (ticket = first_ticket(account)) != NULL;) {
        struct rb_js_admission *admission = ticket->admission;
        free_ticket(ticket);
        if (admission != NULL) {
            rb_js_error_set(&admission->error, RB_JS_E_RESOURCES, NULL);
            reply_admission(account, admission);
        }
    }
    while (account->admitting.count > 0) {
        end_asking(account, rb_map_next(&account->admitting, &(uint32_t){ 0 }), NULL);
    }
}
