/* cluster_list.c - $JS.API.STREAM.NAMES and .LIST in a cluster, by the meta leader.
 *
 *   each assignment, by name: does it match? -> counted, kept if on the page
 *     names --> the answer
 *     infos --> the streams' leaders are asked (gather_inside.h) --> the answer; `missing` has those that
 *               did not tell in time
 *
 * A stream that exists all the time is visited once; one that is added or removed meanwhile once or
 * not at all. */
#include <string.h>

#include "base/steps.h"
#include "js/control/gather_inside.h"
#include "js/meta/assignment.h"
#include "proto/subject.h"

#define WAIT_NS UINT64_C(4000000000) /* as nats-server */
#define AGAIN_NS UINT64_C(1000000000)

/* A stream on the page. */
struct listed {
    uint8_t name[RB_JS_NAME_MAX];
    uint8_t name_len;
    bool replied, offline;
    size_t at, len; /* info, or why it is offline: in the request's first text */
};

struct walk {
    struct rb_slice subject; /* empty: all streams */
    bool infos;
    uint64_t offset, total, count, replied;
    uint64_t version;   /* of the assignment whose subjects are being compared */
    uint32_t at;        /* the next of these subjects */
    struct listed last; /* the assignment visited last; only its name */
    struct listed page[];
};

static uint64_t page_max(const struct walk *walk)
{
    return walk->infos ? RB_JS_PAGE_INFOS : RB_JS_PAGE_NAMES;
}

static struct rb_slice name_of(const struct listed *listed)
{
    return rb_slice_of(listed->name, listed->name_len);
}

static void set_name(struct listed *listed, struct rb_slice name)
{
    memcpy(listed->name, name.ptr, name.len);
    listed->name_len = (uint8_t)name.len;
}

/* The first assignment after `name`; if the one with that name is gone, it is looked for from the begin. */
static const struct rb_js_assignment *assignment_after(const struct rb_js_account *account,
                                                       struct rb_slice name)
{
    const struct rb_js_assignment *last = name.len == 0 || account->assignments.next == NULL
                                              ? NULL
                                              : rb_js_assignment_any(account, name);
    const struct rb_list *at = last == NULL ? account->assignments.next : last->link.next;
    for (; at != NULL && at != &account->assignments; at = at->next) {
        const struct rb_js_assignment *assignment =
            RB_CONTAINER(at, const struct rb_js_assignment, link);
        if (rb_slice_order(assignment->doc->config.name, name) > 0) {
            return assignment;
        }
        rb_steps_take(1);
    }
    return NULL;
}

/* False: the slice ended first. */
static bool matches(struct walk *walk, const struct rb_js_assignment *assignment, uint32_t *steps,
                    bool *ret_matches)
{
    const struct rb_doc_strings *subjects = &assignment->doc->config.subjects;
    if (walk->version != assignment->version) {
        walk->version = assignment->version;
        walk->at = 0;
    }
    *ret_matches = walk->subject.len == 0;
    for (; !*ret_matches && walk->at < subjects->count; walk->at++) {
        if (*steps == 0) {
            return false;
        }
        (*steps)--;
        rb_steps_take(1);
        *ret_matches = rb_subject_overlap(subjects->items[walk->at], walk->subject);
    }
    return true;
}

/* ---- answers ---- */

static void begin_answer(struct rb_js_request *request, const struct walk *walk, struct rb_out *out)
{
    rb_js_answer_begin(request, out);
    rb_js_answer_page(out, walk->total, walk->offset < walk->total ? walk->offset : walk->total,
                      (uint32_t)page_max(walk));
    rb_out_put(out, walk->count == 0 && !walk->infos ? RB_S(",\"streams\":null")
                                                     : RB_S(",\"streams\":["));
}

static void answer_names(struct rb_js_request *request, const struct walk *walk)
{
    struct rb_out out;
    begin_answer(request, walk, &out);
    for (uint64_t i = 0; i < walk->count; i++) {
        rb_out_put(&out, i == 0 ? RB_S("") : RB_S(","));
        rb_out_string(&out, name_of(&walk->page[i]));
    }
    rb_out_put(&out, walk->count > 0 ? RB_S("]") : RB_S(""));
    rb_js_answer_send(request, &out, RB_S(""));
}

static void put_missing(struct rb_out *out, const struct walk *walk, struct rb_slice texts)
{
    uint32_t missing = 0, offline = 0;
    for (uint64_t i = 0; i < walk->count; i++) {
        const struct listed *listed = &walk->page[i];
        if (!listed->replied || listed->offline) {
            rb_out_put(out, missing++ == 0 ? RB_S(",\"missing\":[") : RB_S(","));
            rb_out_string(out, name_of(listed));
        }
    }
    rb_out_put(out, missing > 0 ? RB_S("]") : RB_S(""));
    for (uint64_t i = 0; i < walk->count; i++) {
        const struct listed *listed = &walk->page[i];
        if (listed->offline) {
            rb_out_put(out, offline++ == 0 ? RB_S(",\"offline\":{") : RB_S(","));
            rb_out_string(out, name_of(listed));
            rb_out_put(out, RB_S(":"));
            rb_out_string(out, rb_slice_of(texts.ptr + listed->at, listed->len));
        }
    }
    rb_out_put(out, offline > 0 ? RB_S("}") : RB_S(""));
}

static void answer_infos(struct rb_js_request *request, bool complete)
{
    const struct walk *walk = request->state;
    struct rb_slice texts = rb_out_slice(&request->lists[0]);
    struct rb_out out;
    uint32_t written = 0;
    begin_answer(request, walk, &out);
    for (uint64_t i = 0; i < walk->count; i++) {
        const struct listed *listed = &walk->page[i];
        if (listed->replied && !listed->offline) {
            rb_out_put(&out, written++ == 0 ? RB_S("{") : RB_S(",{"));
            rb_out_put(&out, rb_slice_of(texts.ptr + listed->at, listed->len));
            rb_out_put(&out, RB_S("}"));
        }
    }
    rb_out_put(&out, RB_S("]"));
    put_missing(&out, walk, texts);
    out.failed = out.failed || request->lists[0].failed;
    rb_js_answer_send(request, &out, RB_S(""));
}

/* ---- infos ---- */

static struct listed *find(struct walk *walk, struct rb_slice name)
{
    uint64_t low = 0, high = walk->count;
    while (low < high) {
        uint64_t middle = (low + high) / 2;
        int order = rb_slice_order(name_of(&walk->page[middle]), name);
        if (order == 0) {
            return &walk->page[middle];
        }
        low = order < 0 ? middle + 1 : low;
        high = order < 0 ? high : middle;
    }
    return NULL;
}

static bool take_info(struct rb_js_request *request, struct rb_slice answer)
{
    struct walk *walk = request->state;
    struct rb_out *texts = &request->lists[0];
    struct rb_reader in = rb_reader_over(answer);
    bool offline = rb_read_u8(&in) != 0;
    struct listed *listed = find(walk, rb_read_slice(&in, rb_read_u8(&in)));
    if (rb_reader_ok(&in) && listed != NULL && !listed->replied) {
        struct rb_slice text = rb_slice_of(in.at, (size_t)(in.end - in.at));
        listed->replied = true;
        listed->offline = offline;
        listed->at = texts->len;
        listed->len = text.len;
        rb_out_put(texts, text);
        walk->replied++;
    }
    return walk->replied == walk->count;
}

static void ask_leaders(struct rb_js_request *request, const struct walk *walk)
{
    struct rb_out names;
    rb_out_init(&names, request->js->budget);
    for (uint64_t i = 0; i < walk->count; i++) {
        rb_out_put(&names, rb_slice_of(&walk->page[i].name_len, 1));
        rb_out_put(&names, name_of(&walk->page[i]));
    }
    const struct rb_js_gather_options options = { .question = RB_JS_ASK_INFOS,
                                                  .payload = rb_out_slice(&names),
                                                  .wait_ns = WAIT_NS,
                                                  .again_ns = AGAIN_NS,
                                                  .take = take_info,
                                                  .done = answer_infos };
    if (names.failed || rb_js_gather_begin(request, &options) != RB_OK) {
        rb_js_answer_code(request, RB_JS_E_MEMORY, NULL);
    }
    rb_out_deinit(&names);
}

/* ---- the walk ---- */

static void visited(struct walk *walk, struct rb_slice name, bool matches)
{
    set_name(&walk->last, name);
    if (matches && walk->total++ >= walk->offset && walk->count < page_max(walk)) {
        set_name(&walk->page[walk->count++], name);
    }
}

static bool go_on(struct rb_chore *chore, uint32_t steps)
{
    struct rb_js_request *request = RB_CONTAINER(chore, struct rb_js_request, chore);
    struct walk *walk = request->state;
    const struct rb_js_assignment *assignment;
    while ((assignment = assignment_after(request->account, name_of(&walk->last))) != NULL) {
        bool listed = !assignment->doc->deleted;
        if (steps == 0 || (listed && !matches(walk, assignment, &steps, &listed))) {
            return true;
        }
        rb_steps_take(1);
        steps -= steps > 0;
        visited(walk, assignment->doc->config.name, listed);
    }
    if (!walk->infos) {
        answer_names(request, walk);
    } else if (walk->count == 0) {
        answer_infos(request, true);
    } else {
        ask_leaders(request, walk);
    }
    return false;
}

void rb_js_cluster_list(struct rb_js_request *request, struct rb_slice subject, uint64_t offset,
                        bool infos)
{
    struct rb_arena *arena = rb_js_request_arena(request);
    size_t page = infos ? RB_JS_PAGE_INFOS : RB_JS_PAGE_NAMES;
    struct walk *walk =
        arena == NULL ? NULL : rb_arena_take(arena, sizeof(*walk) + page * sizeof(struct listed));
    if (walk == NULL) {
        if (arena != NULL) {
            rb_js_answer_code(request, RB_JS_E_MEMORY, NULL);
        }
        return;
    }
    memset(walk, 0, sizeof(*walk) + page * sizeof(struct listed));
    walk->subject = subject;
    walk->infos = infos;
    walk->offset = offset;
    request->state = walk;
    rb_out_init(&request->lists[0], request->js->budget);
    rb_chore_init(&request->chore, "listing streams", go_on);
    struct rb_chores *chores = &request->js->core->chores;
    if (go_on(&request->chore, chores->slice_steps)) {
        rb_chores_add(chores, &request->chore);
    }
}
