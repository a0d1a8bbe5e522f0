/* pass_on.c - the requests to the meta leader during a planned change of that leader.
 *
 * 1. The leader that withdraws begins no request, and transfers the lead when it has answered the others.
 * 2. Then it passes those that wait to its heir, and for a moment all new ones: the heir may have left them to it.
 * 3. The heir takes requests from the transfer on. Of the copies of one, it takes the first.
 * 4. A passed copy can overtake its client's subscription to the answer, so it waits for that.
 * 5. A copy that has lost its payload is dropped: its error would be wrong if the heir carried out another one.
 *
 * A client that does not wait for its answers may have these requests carried out in another order.
 */
#include <string.h>

#include "base/duration.h"
#include "core/account/replies.h"
#include "core/account/share.h"
#include "js/control/control_inside.h"
#include "js/control/gather_inside.h"
#include "js/group/saved.h"

#define ELECTION_NS RB_SECOND_NS
#define SUBSCRIPTION_NS RB_SECOND_NS /* then the client has gone, or wants no answer */
#define PAIR_NS (2 * RB_JS_META_GIVES_NS)
#define MARK_BYTES_MAX (32u << 10)

static bool was_given_within(const struct rb_js *js, uint64_t ns)
{
    const uint64_t given_ns = js->shared->meta_lead.given_ns;
    return given_ns != 0 && js->now_ns < given_ns + ns;
}

static bool gives_lead(const struct rb_js *js)
{
    const struct rb_js_meta_lead *const lead = &js->shared->meta_lead;
    return lead->withdrawn_ns != 0 && js->now_ns < lead->withdrawn_ns + RB_JS_META_GIVES_NS;
}

/* The lowest bit says that only passed copies have come: a client may repeat a request.
 * A gateway puts a prefix before the reply subject. */
static uint64_t mark_of(const struct rb_js_request *request)
{
    struct rb_slice rest = request->reply, inbox = RB_S(""), token = RB_S("");
    for (struct rb_slice next; rest.len > 0 && rb_slice_next_part(&rest, '.', &next);
         token = next) {
        inbox = token;
    }
    const uint64_t hash = 7 * rb_slice_hash(inbox) + 5 * rb_slice_hash(token) +
                          3 * rb_slice_hash(request->path) + rb_slice_hash(request->body);
    return hash << 1 | request->passed;
}

/* Rule 3. Once a mark finds no room, it takes no passed copy. */
static bool is_second_copy(const struct rb_js_request *request)
{
    struct rb_js *const js = request->js;
    struct rb_js_requests *const requests = &request->account->requests;
    struct rb_out *const marks = &requests->marks;
    const uint64_t given_ns = was_given_within(js, PAIR_NS) ? js->shared->meta_lead.given_ns : 0;
    if (requests->marks_ns != given_ns) { /* what it has passed on may return with the lead */
        requests->marks_ns = given_ns;
        rb_out_deinit(marks);
        rb_out_init(marks, js->budget);
    }
    if (given_ns == 0) {
        return request->passed;
    }
    const uint64_t own = mark_of(request);
    for (size_t at = 0; at < marks->len; at += sizeof(own)) {
        uint64_t other;
        memcpy(&other, marks->bytes + at, sizeof(other));
        if (other >> 1 == own >> 1 && ((other | own) & 1) != 0) {
            other &= own;
            memcpy(marks->bytes + at, &other, sizeof(other));
            return true;
        }
    }
    marks->failed |= marks->len >= MARK_BYTES_MAX;
    if (!marks->failed) {
        rb_out_add(marks, &own, sizeof(own));
    }
    return marks->failed && request->passed;
}

/* False: the note is lost. */
static bool pass_to_heir(const struct rb_js_request *request)
{
    struct rb_out out;
    rb_out_init(&out, request->js->budget);
    rb_js_put_text(&out, request->path);
    rb_js_put_text(&out, request->reply);
    rb_js_put_text(&out, request->client);
    rb_js_put_number(&out, request->headers.len);
    rb_out_put(&out, request->headers);
    rb_out_put(&out, request->body);
    const bool sent =
        !out.failed && rb_js_send_passed(request->account, request->js->shared->meta_lead.heir,
                                         rb_out_slice(&out));
    rb_out_deinit(&out);
    return sent;
}

void rb_js_take_passed(struct rb_js_account *account, struct rb_slice payload)
{
    struct rb_reader in = rb_reader_over(payload);
    struct rb_js_request_parts parts = { .path = rb_js_get_text(&in) };
    parts.reply = rb_js_get_text(&in);
    parts.client = rb_js_get_text(&in);
    parts.header_len = (uint32_t)rb_read_u64(&in);
    parts.payload = rb_reader_rest(&in);
    const bool valid = rb_reader_ok(&in) && parts.header_len <= parts.payload.len &&
                       parts.path.len > 0 && account->enabled && rb_js_in_cluster(account->js);
    const struct rb_js_endpoint *const endpoint =
        valid ? rb_js_endpoint_find(account->js, parts.path, false) : NULL;
    struct rb_js_request *const request =
        endpoint == NULL ? NULL : rb_js_request_receive(account, endpoint, &parts);
    if (request != NULL) {
        request->passed = true;
        rb_js_choose_responder(request);
    }
}

/* Rule 4. */
static bool awaits_subscription(const struct rb_js_request *request)
{
    return request->passed && !request->paired && request->reply.len > 0 &&
           request->js->now_ns < request->since_ns + SUBSCRIPTION_NS &&
           !rb_reply_is_mapped(request->reply) &&
           !rb_account_wanted(request->account->account, request->reply);
}

enum rb_js_passing rb_js_pass_on(struct rb_js_request *request, bool is_elected)
{
    struct rb_js *const js = request->js;
    if (request->of_system || request->handed) {
        return RB_JS_PASSING_NONE;
    }
    if (request->lacks_memory && (gives_lead(js) || was_given_within(js, PAIR_NS))) {
        return RB_JS_PASSING_DONE; /* rule 5 */
    }
    if (awaits_subscription(request)) {
        return RB_JS_PASSING_WAITS;
    }
    const struct rb_slice leader = rb_slice_text(rb_js_meta_status_of(js)->leader);
    const bool gives =
        gives_lead(js) && (is_elected || leader.len == 0 ||
                           rb_js_server_number(leader) == js->shared->meta_lead.heir);
    const bool inherits = request->passed || (leader.len == 0 && was_given_within(js, ELECTION_NS));
    if (!request->paired && (is_elected || gives || inherits)) {
        request->paired = true;
        request->unbegun = gives || inherits;
        request->left_here |= request->passed;
        if (is_second_copy(request)) {
            return RB_JS_PASSING_DONE;
        }
    }
    if (!gives || js->now_ns >= request->since_ns + RB_JS_META_GIVES_NS) {
        return RB_JS_PASSING_NONE;
    }
    return !is_elected && pass_to_heir(request) ? RB_JS_PASSING_DONE : RB_JS_PASSING_WAITS;
}
