/* gather_reply.c - answers questions of the account's homes on other servers (gather_inside.h).
 *
 * A list may have hundreds of infos, so they are written in slices. What an answer says is true when
 * it leaves: only a leader tells of its stream, or any replica when there is no leader. */
#include <string.h>

#include "base/steps.h"
#include "js/control/gather_inside.h"
#include "js/meta/assign.h"

#define INFO_STEPS 8u
#define LISTINGS_MAX 64u /* lists being answered for one account; others wait for a repetition */

/* Infos under way: the names that are still to come are in `names` from `at` on. */
struct listing {
    struct rb_list link; /* account->requests.listings */
    struct rb_chore chore;
    struct rb_js_asker asker;
    size_t len, at;
    uint8_t names[];
};

static void free_listing(struct listing *listing)
{
    struct rb_js_account *account = listing->asker.account;
    account->requests.listing_count--;
    rb_list_remove(&listing->link);
    rb_free(account->js->budget, listing, sizeof(*listing) + listing->len);
}

void rb_js_listings_end(struct rb_js_account *account)
{
    while (!rb_list_empty(&account->requests.listings)) {
        struct listing *listing =
            RB_CONTAINER(account->requests.listings.next, struct listing, link);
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
    const uint8_t head[] = { offline, (uint8_t)stream->name.len };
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

static bool is_known_here(const struct rb_js_stream *stream)
{
    if (stream->phase == RB_JS_STREAM_OFFLINE) {
        const struct rb_js_assignment *assignment =
            rb_js_assignment_find(stream->account, stream->name);
        return assignment != NULL && assignment->doc->members.count == 1;
    }
    return stream->phase == RB_JS_STREAM_SERVING &&
           (rb_js_stream_leads(stream) || (stream->follower.alone_since_ns != 0 &&
                                           rb_js_group_status(&stream->group).leader.node == 0));
}

static bool list_some(struct rb_chore *chore, uint32_t steps)
{
    struct listing *listing = RB_CONTAINER(chore, struct listing, chore);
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
        if (stream != NULL && is_known_here(stream)) {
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
    struct listing *listing = account->requests.listing_count >= LISTINGS_MAX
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
    rb_chore_init(&listing->chore, "telling another server of streams", list_some);
    rb_chores_add(&js->core->chores, &listing->chore);
}

static void reply_usage(const struct rb_js_asker *asker)
{
    const struct rb_js_account *account = asker->account;
    struct rb_js_usage usage = { .api_total = account->api_total,
                                 .api_errors = account->api_errors };
    for (struct rb_list *at = account->streams.next; at != &account->streams; at = at->next) {
        const struct rb_js_stream *stream = RB_CONTAINER(at, const struct rb_js_stream, link);
        struct rb_msgstore_state state;
        rb_steps_take(1);
        if (stream->phase == RB_JS_STREAM_SERVING) {
            rb_msgstore_state(stream->store, &state);
            usage.consumers += rb_js_stream_leads(stream) ? stream->consumer_count : 0;
            usage.memory += stream->config->storage == RB_JS_MEMORY ? state.bytes : 0;
            usage.storage += stream->config->storage == RB_JS_MEMORY ? 0 : state.bytes;
        }
    }
    (void)rb_js_gather_reply(asker, rb_slice_of(&usage, sizeof(usage)));
}

/* `which`: when the stream was made, and its name. */
static void reply_ended(const struct rb_js_asker *asker, struct rb_slice which)
{
    struct rb_reader in = rb_reader_over(which);
    uint64_t created = rb_read_u64(&in);
    struct rb_slice name = rb_slice_of(in.at, (size_t)(in.end - in.at));
    const struct rb_js_assignment *assignment = rb_js_assignment_any(asker->account, name);
    const struct rb_js_stream *stream = rb_js_stream_find(asker->account, name);
    bool decided =
        assignment == NULL || assignment->doc->deleted || assignment->doc->created != created;
    if (rb_reader_ok(&in) && decided && (stream == NULL || stream->created_ns != created)) {
        (void)rb_js_gather_reply(asker, RB_S(""));
    }
}

/* `which`: limits for consumers, and the stream's name. */
static void reply_fits(const struct rb_js_asker *asker, struct rb_slice which)
{
    struct rb_reader in = rb_reader_over(which);
    struct rb_js_stream_config config = { .consumer_limits = { 0 } };
    struct rb_js_error error = { .text = "" };
    config.consumer_limits.inactive_threshold = (int64_t)rb_read_u64(&in);
    config.consumer_limits.max_ack_pending = (int64_t)rb_read_u64(&in);
    struct rb_js_stream *stream =
        rb_js_stream_find(asker->account, rb_slice_of(in.at, (size_t)(in.end - in.at)));
    if (rb_reader_ok(&in) && stream != NULL && stream->phase == RB_JS_STREAM_SERVING &&
        rb_js_stream_leads(stream)) {
        (void)rb_js_stream_consumers_fit(stream, &config, &error);
        (void)rb_js_gather_reply(asker, rb_slice_text(error.text));
    }
}

void rb_js_reply_to_question(const struct rb_js_asker *asker, enum rb_js_question question,
                             struct rb_slice payload)
{
    switch (question) {
    case RB_JS_ASK_INFOS:
        reply_infos(asker, payload);
        break;
    case RB_JS_ASK_USAGE:
        reply_usage(asker);
        break;
    case RB_JS_ASK_ENDED:
        reply_ended(asker, payload);
        break;
    case RB_JS_ASK_FITS:
        reply_fits(asker, payload);
        break;
    case RB_JS_ASK_REMAINS:
        rb_js_reply_remains(asker, payload);
        break;
    case RB_JS_QUESTIONS:
        break;
    }
}
