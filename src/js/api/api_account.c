/* api_account.c - $JS.API.INFO, and the purge of an account at the request of the system account. */
#include <string.h>

#include "base/steps.h"
#include "core/account/account.h"
#include "js/api/api_inside.h"
#include "js/control/control.h"
#include "js/control/pause.h"
#include "js/lifecycle/lifecycle.h"
#include "js/meta/meta.h"

#define PURGE_STEPS 256u /* steps of a chore for each stream that is removed */

void rb_js_api_info(struct rb_js_request *request)
{
    if (rb_js_in_cluster(request->js)) {
        rb_js_cluster_account_info(request);
        return;
    }
    struct rb_out out;
    rb_js_answer_begin(request, &out);
    rb_js_write_account_info(&out, request->account);
    rb_js_answer_send(request, &out, RB_S(""));
}

/* ---- purge ---- */

/* A stream to be removed by a purge. */
struct account_purge {
    struct rb_list link; /* in api->purges, until the stream is removed */
    struct rb_js_change change;
    struct rb_js_proposal proposal; /* in a cluster */
    struct rb_js *js;
    uint64_t created_ns; /* a newer stream of the same name is kept */
    struct rb_slice name;
};

static void free_purge(struct account_purge *purge)
{
    rb_free(purge->js->budget, purge, sizeof(*purge) + purge->name.len);
}

static void account_stream_purged(struct rb_js_change *change, struct rb_js_stream *stream,
                                  const struct rb_js_outcome *outcome)
{
    free_purge(RB_CONTAINER(change, struct account_purge, change));
}

static void was_decided(struct rb_js_proposal *proposal, enum rb_err err)
{
    free_purge(RB_CONTAINER(proposal, struct account_purge, proposal));
}

/* In a cluster: all servers are told to remove the stream. */
static void propose_end(struct rb_js_account *account, struct account_purge *purge)
{
    const struct rb_js_assignment *assignment = rb_js_assignment_find(account, purge->name);
    enum rb_err err = RB_ERR_MISSING;
    if (assignment != NULL && assignment->doc->created == purge->created_ns) {
        struct rb_js_meta_record doc = *assignment->doc;
        doc.deleted = true;
        doc.answer = NULL;
        purge->proposal.done = was_decided;
        err = rb_js_meta_propose(account, &doc, &purge->proposal);
    }
    if (err != RB_OK && err != RB_ERR_MISSING) {
        rb_log_err(account->js->text_log, "the purge leaves stream \"%.*s\" in place: %s",
                   RB_S_ARG(purge->name), rb_err_text(err));
    }
    if (err != RB_OK) {
        free_purge(purge);
    }
}

static bool purge_some(struct rb_chore *chore, uint32_t steps)
{
    struct rb_js_api *api = RB_CONTAINER(chore, struct rb_js_api, purging);
    for (uint32_t i = 0; i <= steps / PURGE_STEPS; i++) {
        struct rb_list *link = rb_list_pop(&api->purges);
        if (link == NULL) {
            return false;
        }
        struct account_purge *purge = RB_CONTAINER(link, struct account_purge, link);
        if (rb_js_in_cluster(purge->js)) {
            propose_end(api->account, purge);
            continue;
        }
        struct rb_js_stream *stream = rb_js_stream_find(api->account, purge->name);
        if (stream != NULL && stream->created_ns == purge->created_ns &&
            (stream->phase == RB_JS_STREAM_SERVING || stream->phase == RB_JS_STREAM_OFFLINE)) {
            rb_js_stream_delete(stream, &purge->change);
        } else {
            free_purge(purge);
        }
    }
    return true;
}

void rb_js_purges_init(struct rb_js_api *api)
{
    rb_list_init(&api->purges);
    rb_chore_init(&api->purging, "removing the streams of an account", purge_some);
}

void rb_js_purges_end(struct rb_js_api *api)
{
    rb_chore_cancel(&api->purging);
    for (struct rb_list *link; (link = rb_list_pop(&api->purges)) != NULL;) {
        free_purge(RB_CONTAINER(link, struct account_purge, link));
    }
}

static void note_purge(struct rb_js_api *api, struct rb_slice name, uint64_t created_ns)
{
    struct rb_js *js = api->account->js;
    struct account_purge *purge = rb_alloc(js->budget, sizeof(*purge) + name.len);
    rb_steps_take(1);
    if (purge == NULL) {
        rb_log_err(js->text_log, "memory budget spent: the purge leaves stream \"%.*s\" in place",
                   RB_S_ARG(name));
        return;
    }
    memcpy(purge + 1, name.ptr, name.len);
    *purge = (struct account_purge){ .change = { .done = account_stream_purged },
                                     .js = js,
                                     .created_ns = created_ns,
                                     .name = rb_slice_of(purge + 1, name.len) };
    rb_list_append(&api->purges, &purge->link);
}

/* In a cluster the account's home proposes; else each home removes its own streams. */
static void take_purge(struct rb_js *js, struct rb_js_call *call)
{
    struct rb_js_account *account = call->account;
    /* An account that was removed or deleted has kept its streams, but not its API. */
    struct rb_js_api *api = js->closing || !js->ready_to_serve ? NULL : rb_js_api_of(account);
    if (api == NULL || rb_js_pause_keeps(account, call)) {
        return;
    }
    if (account->is_home) {
        rb_log_inf(js->text_log,
                   "JetStream: all streams of account \"%.*s\" are removed by request",
                   RB_S_ARG(account->ledger->name));
    }
    if (rb_js_in_cluster(js)) {
        RB_LIST_EACH (const struct rb_js_assignment, assignment, &account->assignments, link) {
            note_purge(api, assignment->doc->config.name, assignment->doc->created);
        }
    } else {
        rb_js_call_send_all(js, *call, account->is_home ? rb_js_other_homes(account) : 0);
        RB_LIST_EACH (const struct rb_js_stream, stream, &account->streams, link) {
            note_purge(api, stream->name, stream->created_ns);
        }
    }
    rb_chores_add(&js->core->chores, &api->purging);
}

void rb_js_api_account_purge(struct rb_js_request *request)
{
    struct rb_js *js = request->js;
    const struct rb_account *account = rb_account_find(js->core, request->name);
    const struct rb_js_call call = { .take = take_purge,
                                     .to = rb_js_account_home(js->homes, request->name),
                                     .account_name = request->name };
    struct rb_out out;
    if ((account == NULL || !rb_account_is_system(account)) && !rb_js_call_send(js, &call)) {
        rb_js_answer_code(request, RB_JS_E_RESOURCES, NULL);
        return;
    }
    rb_js_answer_begin(request, &out);
    rb_json_set_bool(&out, "initiated", true);
    rb_js_answer_send(request, &out, RB_S(""));
}
