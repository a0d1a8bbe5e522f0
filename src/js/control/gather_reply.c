/* gather_reply.c - answers questions of the account's homes on other servers (gather_inside.h).
 *
 * A list may have hundreds of infos, so they are written in slices. What an answer says is true when
 * it leaves: only a leader tells of its stream, or any replica when there is no leader. */
#include <string.h>

#include "base/steps.h"
#include "js/control/gather_inside.h"
#include "js/group/replica.h"
#include "js/meta/assign.h"

#define INFO_STEPS 8u
#define TELLERS_MAX 64u /* lists being answered for one account; others wait for a repetition */

/* Infos under way: the names that are still to come are in `names` from `at` on. */
struct teller {
    struct rb_list link; /* api->tellers */
    struct rb_chore chore;
    struct rb_js_asker asker;
    size_t len, at;
    uint8_t names[];
};

static void free_teller(struct teller *teller)
{
    struct rb_js_api *api = teller->asker.account->api;
    api->teller_count--;
    rb_list_remove(&teller->link);
    rb_free(api->account->js->budget, teller, sizeof(*teller) + teller->len);
}

void rb_js_tellers_end(struct rb_js_api *api)
{
    while (!rb_list_empty(&api->tellers)) {
        struct teller *teller = RB_CONTAINER(api->tellers.next, struct teller, link);
        rb_chore_cancel(&teller->chore);
        free_teller(teller);
    }
}

/* An info, or why there is none: a byte, the name with its length before it, the text. */
static enum rb_err tell_info(const struct rb_js_asker *asker, struct rb_js_stream *stream)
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
    enum rb_err err = out.failed ? RB_ERR_MEMORY : rb_js_tell(asker, rb_out_slice(&out));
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
                                           rb_js_replica_status(&stream->group).leader.node == 0));
}

static bool tell_some(struct rb_chore *chore, uint32_t steps)
{
    struct teller *teller = RB_CONTAINER(chore, struct teller, chore);
    for (size_t len; teller->at < teller->len; teller->at += 1 + len) {
        len = teller->names[teller->at];
        struct rb_slice name = rb_slice_of(teller->names + teller->at + 1, len);
        if (steps == 0) {
            return true;
        }
        if (teller->at + 1 + len > teller->len) {
            break; /* no list of names */
        }
        struct rb_js_stream *stream = rb_js_stream_find(teller->asker.account, name);
        uint32_t taken = 1;
        if (stream != NULL && is_known_here(stream)) {
            if (tell_info(&teller->asker, stream) == RB_ERR_FULL) {
                break; /* the question is repeated */
            }
            taken = INFO_STEPS + stream->config->subjects.count + stream->config->sources.count;
        }
        rb_steps_take(taken);
        steps = steps > taken ? steps - taken : 0;
    }
    free_teller(teller);
    return false;
}

static void tell_infos(const struct rb_js_asker *asker, struct rb_slice names)
{
    struct rb_js *js = asker->account->js;
    struct rb_js_api *api = rb_js_api_of(asker->account);
    struct teller *teller = api == NULL || api->teller_count >= TELLERS_MAX
                                ? NULL
                                : rb_alloc(js->budget, sizeof(*teller) + names.len);
    if (teller == NULL) {
        return; /* the question is repeated */
    }
    teller->asker = *asker;
    teller->len = names.len;
    memcpy(teller->names, names.ptr, names.len);
    api->teller_count++;
    rb_list_append(&api->tellers, &teller->link);
    rb_chore_init(&teller->chore, "telling another server of streams", tell_some);
    rb_chores_add(&js->core->chores, &teller->chore);
}

static void tell_usage(const struct rb_js_asker *asker)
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
    (void)rb_js_tell(asker, rb_slice_of(&usage, sizeof(usage)));
}

/* `which`: when the stream was made, and its name. */
static void tell_ended(const struct rb_js_asker *asker, struct rb_slice which)
{
    struct rb_reader in = rb_reader_over(which);
    uint64_t created = rb_read_u64(&in);
    struct rb_slice name = rb_slice_of(in.at, (size_t)(in.end - in.at));
    const struct rb_js_assignment *assignment = rb_js_assignment_any(asker->account, name);
    const struct rb_js_stream *stream = rb_js_stream_find(asker->account, name);
    bool decided =
        assignment == NULL || assignment->doc->deleted || assignment->doc->created != created;
    if (rb_reader_ok(&in) && decided && (stream == NULL || stream->created_ns != created)) {
        (void)rb_js_tell(asker, RB_S(""));
    }
}

/* `which`: limits for consumers, and the stream's name. */
static void tell_fits(const struct rb_js_asker *asker, struct rb_slice which)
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
        (void)rb_js_tell(asker, rb_slice_text(error.text));
    }
}

void rb_js_answer_question(const struct rb_js_asker *asker, enum rb_js_question question,
                           struct rb_slice payload)
{
    switch (question) {
    case RB_JS_ASK_INFOS:
        tell_infos(asker, payload);
        break;
    case RB_JS_ASK_USAGE:
        tell_usage(asker);
        break;
    case RB_JS_ASK_ENDED:
        tell_ended(asker, payload);
        break;
    case RB_JS_ASK_FITS:
        tell_fits(asker, payload);
        break;
    case RB_JS_ASK_REMAINS:
        rb_js_tell_remains(asker, payload);
        break;
    case RB_JS_QUESTIONS:
        break;
    }
}
