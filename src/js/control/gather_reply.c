/* gather_reply.c - answers questions of the account's home on any server (gather_inside.h). The account's home
 * here gets them, and passes those about streams to the homes of these.
 *
 * A list may have hundreds of infos, so they are written in slices. What an answer says is true when
 * it leaves: only a leader tells of its stream. A replica that knows no leader may be new, or far behind. */
#include <string.h>

#include "base/steps.h"
#include "js/control/gather_inside.h"
#include "js/control/pause.h"
#include "js/lifecycle/lifecycle.h"
#include "js/meta/assign.h"

#define INFO_STEPS 8u
#define LISTINGS_MAX 64u /* of one account; those of other servers then wait for a repetition */

/* Infos under way: the names that are still to come are in `names` from `at` on. */
struct stream_listing {
    struct rb_list link; /* account->requests.listings */
    struct rb_chore chore;
    struct rb_js_asker asker;
    size_t len, at;
    uint8_t names[];
};

static void free_listing(struct stream_listing *listing)
{
    struct rb_js_account *account = listing->asker.account;
    account->requests.listing_count--;
    rb_list_remove(&listing->link);
    rb_free(account->js->budget, listing, sizeof(*listing) + listing->len);
}

void rb_js_listings_end(struct rb_js_account *account)
{
    while (!rb_list_empty(&account->requests.listings)) {
        struct stream_listing *listing =
            RB_CONTAINER(account->requests.listings.next, struct stream_listing, link);
        rb_chore_cancel(&listing->chore);
        free_listing(listing);
    }
}

/* An info, or why there is none: a byte, the name with its length before it, the text. */
static enum rb_err reply_info(const struct rb_js_asker *asker, struct rb_js_stream *stream)
{
    struct rb_out out;
    const struct rb_js_assignment *assignment =
        rb_js_assignment_find(stream->account, stream->name);
    bool lost = assignment != NULL && rb_js_assign_lost(assignment, stream);
    bool offline = lost || stream->phase == RB_JS_STREAM_OFFLINE;
    const uint8_t head[] = { offline ? RB_JS_INFO_OFFLINE : RB_JS_INFO_FOLLOWS,
                             (uint8_t)stream->name.len };
    rb_out_init(&out, asker->account->js->budget);
    rb_out_put(&out, rb_slice_of(head, sizeof(head)));
    rb_out_put(&out, stream->name);
    if (offline) {
        rb_out_put(&out, rb_slice_text(lost ? RB_JS_ONLY_REPLICA_LOST : stream->why));
    } else {
        rb_js_write_stream_info(&out, stream);
    }
    enum rb_err err = out.failed ? RB_ERR_MEMORY : rb_js_gather_reply(asker, rb_out_slice(&out));
    rb_out_deinit(&out);
    return err;
}

/* On a server that is alone nobody else could tell of a stream that was deleted since the question. */
static void reply_if_gone(const struct rb_js_asker *asker, struct rb_slice name)
{
    uint8_t bytes[2 + UINT8_MAX] = { RB_JS_INFO_GONE, (uint8_t)name.len };
    if (!rb_js_in_cluster(asker->account->js) &&
        rb_js_other_home(asker->account, name) == RB_JS_NO_HOME) {
        memcpy(bytes + 2, name.ptr, name.len);
        (void)rb_js_gather_reply(asker, rb_slice_of(bytes, 2 + name.len));
    }
}

static bool is_known_here(const struct rb_js_stream *stream)
{
    if (!rb_js_in_cluster(stream->account->js)) {
        return true;
    }
    const struct rb_js_assignment *const assignment =
        rb_js_assignment_find(stream->account, stream->name);
    if (stream->phase == RB_JS_STREAM_OFFLINE) {
        return assignment != NULL && assignment->doc->members.count == 1;
    }
    if (stream->phase == RB_JS_STREAM_SERVING && rb_js_stream_leads(stream)) {
        return !rb_js_assign_lacks_consumers(assignment, stream);
    }
    return assignment != NULL && stream->gets.follower.alone_since_ns != 0 &&
           rb_js_assign_lost(assignment, stream);
}

static bool list_some(struct rb_chore *chore, uint32_t steps)
{
    struct stream_listing *listing = RB_CONTAINER(chore, struct stream_listing, chore);
    for (size_t len; listing->at < listing->len; listing->at += 1 + len) {
        len = listing->names[listing->at];
        struct rb_slice name = rb_slice_of(listing->names + listing->at + 1, len);
        if (steps == 0) {
            return true;
        }
        if (listing->at + 1 + len > listing->len) {
            break; /* no list of names */
        }
        struct rb_js_stream *stream = rb_js_stream_find(listing->asker.account, name);
        uint32_t taken = 1;
        if (stream == NULL) {
            reply_if_gone(&listing->asker, name);
        } else if (is_known_here(stream)) {
            if (reply_info(&listing->asker, stream) == RB_ERR_FULL) {
                break; /* the question is repeated */
            }
            taken = INFO_STEPS + stream->config->subjects.count + stream->config->sources.count;
        }
        rb_steps_take(taken);
        steps = steps > taken ? steps - taken : 0;
    }
    free_listing(listing);
    return false;
}

static void reply_infos(const struct rb_js_asker *asker, struct rb_slice names)
{
    struct rb_js_account *account = asker->account;
    struct rb_js *js = account->js;
    struct stream_listing *listing =
        asker->node != 0 && account->requests.listing_count >= LISTINGS_MAX
            ? NULL
            : rb_alloc(js->budget, sizeof(*listing) + names.len);
    if (listing == NULL) {
        return; /* the question is repeated */
    }
    listing->asker = *asker;
    listing->len = names.len;
    memcpy(listing->names, names.ptr, names.len);
    account->requests.listing_count++;
    rb_list_append(&account->requests.listings, &listing->link);
    rb_chore_init(&listing->chore, "writing infos of streams", list_some);
    rb_js_account_add_chore(account, &listing->chore);
}

/* Release 0.5.0 sends no payload, and would drop a longer answer. */
static void reply_usage(const struct rb_js_asker *asker, struct rb_slice payload)
{
    const struct rb_js_ledger *ledger = asker->account->ledger;
    struct rb_js_usage usage = { .memory = (uint64_t)ledger->bytes[true],
                                 .storage = (uint64_t)ledger->bytes[false],
                                 .api_total = ledger->api_total,
                                 .api_errors = ledger->api_errors };
    for (uint32_t tier = 0; tier < RB_JS_TIERS; tier++) {
        usage.tier_consumers[tier] = (uint64_t)ledger->led_consumers[tier];
        usage.consumers += usage.tier_consumers[tier];
    }
    size_t bytes = asker->account->tiers != NULL ? sizeof(usage) : RB_JS_USAGE_PLAIN_BYTES;
    struct rb_out out = { .budget = asker->account->js->budget };
    if (payload.len > 0) {
        rb_out_add(&out, &usage, sizeof(usage));
        rb_json_begin(&out);
        rb_js_write_held_back(&out, asker->account);
    }
    (void)rb_js_gather_reply(asker, out.len > 0 && !out.failed ? rb_out_slice(&out)
                                                               : rb_slice_of(&usage, bytes));
    rb_out_deinit(&out);
}

/* `which`: when the stream was made, and its name. */
static void reply_ended(const struct rb_js_asker *asker, struct rb_slice which)
{
    struct rb_reader in = rb_reader_over(which);
    uint64_t created = rb_read_u64(&in);
    struct rb_slice name = rb_reader_rest(&in);
    const struct rb_js_assignment *assignment = rb_js_assignment_any(asker->account, name);
    const struct rb_js_stream *stream = rb_js_stream_find(asker->account, name);
    bool decided =
        assignment == NULL || assignment->doc->deleted || assignment->doc->created != created;
    if (rb_reader_ok(&in) && decided && (stream == NULL || stream->created_ns != created)) {
        (void)rb_js_gather_reply(asker, RB_S(""));
    }
}

/* `which`: limits for consumers, and the stream's name. */
static void reply_fits(const struct rb_js_asker *asker, struct rb_slice which, bool recalls)
{
    struct rb_reader in = rb_reader_over(which);
    struct rb_js_stream_config config = { .consumer_limits = { 0 } };
    struct rb_js_error error = { .text = "" };
    config.consumer_limits.inactive_threshold = (int64_t)rb_read_u64(&in);
    config.consumer_limits.max_ack_pending = (int64_t)rb_read_u64(&in);
    struct rb_js_stream *stream = rb_js_stream_find(asker->account, rb_reader_rest(&in));
    if (!rb_reader_ok(&in) || stream == NULL || stream->phase != RB_JS_STREAM_SERVING) {
        return;
    }
    const bool leads = rb_js_stream_leads(stream);
    if ((!leads || rb_js_stream_consumers_fit(stream, &config, &error)) && recalls) {
        (void)rb_js_remote_fits_back(stream, &error);
    }
    uint8_t answer[1 + sizeof(error.text)] = { leads };
    const size_t len = strlen(error.text);
    memcpy(answer + 1, error.text, len);
    if (recalls) {
        (void)rb_js_gather_reply(asker, rb_slice_of(answer, 1 + len));
    } else if (leads) {
        (void)rb_js_gather_reply(asker, rb_slice_of(answer + 1, len));
    }
}

static void reply(const struct rb_js_asker *asker, enum rb_js_question question,
                  struct rb_slice payload)
{
    switch (question) {
    case RB_JS_ASK_INFOS:
        reply_infos(asker, payload);
        break;
    case RB_JS_ASK_USAGE:
        reply_usage(asker, payload);
        break;
    case RB_JS_ASK_ENDED:
        reply_ended(asker, payload);
        break;
    case RB_JS_ASK_FITS:
    case RB_JS_ASK_FITS_BACK:
        reply_fits(asker, payload, question == RB_JS_ASK_FITS_BACK);
        break;
    case RB_JS_ASK_REMAINS:
        rb_js_reply_remains(asker, payload);
        break;
    case RB_JS_QUESTIONS:
        break;
    }
}

/* ---- the homes of streams ---- */

/* The body of a call begins with this. */
struct question_head {
    uint64_t node, question;
};

static void take_question(struct rb_js *js, struct rb_js_call *call)
{
    struct question_head head;
    memcpy(&head, call->body.ptr, sizeof(head));
    if (!js->closing) {
        /* The account's home gets only those that it has kept during a pause. */
        (call->account->is_home ? rb_js_reply_to_question : reply)(
            &(struct rb_js_asker){ call->account, head.node, call->number },
            (enum rb_js_question)head.question,
            rb_slice_of(call->body.ptr + sizeof(head), call->body.len - sizeof(head)));
    }
}

/* The other homes that have to answer, as bits. */
static uint64_t homes_for(const struct rb_js_account *account, enum rb_js_question question,
                          struct rb_slice payload)
{
    size_t name_at = question == RB_JS_ASK_FITS || question == RB_JS_ASK_FITS_BACK ? 16 : 8;
    if (question == RB_JS_ASK_INFOS) {
        return rb_js_other_homes(account);
    }
    uint32_t home =
        payload.len <= name_at
            ? RB_JS_NO_HOME
            : rb_js_other_home(account, rb_slice_of(payload.ptr + name_at, payload.len - name_at));
    return home == RB_JS_NO_HOME ? 0 : UINT64_C(1) << home;
}

void rb_js_reply_to_question(const struct rb_js_asker *asker, enum rb_js_question question,
                             struct rb_slice payload)
{
    struct rb_js *js = asker->account->js;
    uint64_t homes = homes_for(asker->account, question, payload);
    const bool paused = !rb_list_empty(&asker->account->requests.pauses);
    if (homes != 0 || paused) {
        const struct question_head head = { asker->node, question };
        struct rb_out body;
        rb_out_init(&body, js->budget);
        rb_out_put(&body, rb_slice_of(&head, sizeof(head)));
        rb_out_put(&body, payload);
        const struct rb_js_call call = { .take = take_question,
                                         .account_name = asker->account->ledger->name,
                                         .number = asker->ticket,
                                         .body = rb_out_slice(&body) };
        if (!body.failed && !rb_js_pause_keeps(asker->account, &call)) {
            rb_js_call_send_all(js, call, homes);
        }
        rb_out_deinit(&body);
    }
    if (!paused && (homes == 0 || question == RB_JS_ASK_INFOS)) {
        reply(asker, question, payload);
    }
}
