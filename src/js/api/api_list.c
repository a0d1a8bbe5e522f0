/* api_list.c - $JS.API.STREAM.NAMES and .LIST, in slices, because a request with a subject may compare
 * it with every subject of every stream.
 *
 *   each stream, by name: does it match? -> counted, written if on the page --> the answer
 *
 * The account's home walks its assignments, and asks the homes and servers of the streams for infos.
 *
 * A stream that exists all the time is visited once; one that is added or removed meanwhile once or
 * not at all.
 */
#include <string.h>

#include "base/steps.h"
#include "js/api/api_inside.h"
#include "js/control/control.h"
#include "js/meta/claims.h"
#include "js/meta/meta.h"
#include "proto/subject.h"

struct stream_list_request {
    struct rb_js_paged paged;
    struct rb_slice subject;
};
static const struct rb_doc_field list_request_fields[] = {
    { NULL, RB_DOC_INLINE, 0, offsetof(struct stream_list_request, paged), NULL,
      &rb_js_paged_type },
    { "subject", RB_DOC_STRING, 0, offsetof(struct stream_list_request, subject) },
};
static const struct rb_doc_type names_request_type =
    RB_DOC_TYPE("JSApiStreamNamesRequest", struct stream_list_request, list_request_fields);
static const struct rb_doc_type list_request_type =
    RB_DOC_TYPE("JSApiStreamListRequest", struct stream_list_request, list_request_fields);

/* Progress of the list. Names on the page are in the request's first text. */
struct list_walk {
    struct rb_slice subject; /* empty: all streams */
    bool infos;
    uint64_t offset, total, written;
    uint8_t name[RB_JS_NAME_MAX]; /* name of the last stream visited; empty: none */
    size_t name_len;
    /* The subjects that are being compared, and the next of them. Never dereferenced. */
    const struct rb_doc_strings *compared;
    uint32_t at;
};

/* Compares the subjects of a stream with the request's. False: the slice ended first. */
static bool compare(struct list_walk *walk, const struct rb_doc_strings *subjects, uint32_t *steps,
                    bool *ret_matches)
{
    if (walk->compared != subjects) {
        walk->compared = subjects;
        walk->at = 0;
    }
    bool matches = walk->subject.len == 0;
    for (; !matches && walk->at < subjects->count; walk->at++) {
        if (*steps == 0) {
            return false;
        }
        (*steps)--;
        rb_steps_take(1);
        matches = rb_subject_overlap(subjects->items[walk->at], walk->subject);
    }
    *ret_matches = matches;
    return true;
}

static void add_name(struct rb_js_request *request, struct list_walk *walk, struct rb_slice name)
{
    struct rb_out *out = &request->lists[0];
    const uint8_t len = (uint8_t)name.len;
    if (walk->total++ < walk->offset ||
        walk->written == (walk->infos ? RB_JS_PAGE_INFOS : RB_JS_PAGE_NAMES)) {
        return;
    }
    walk->written++;
    if (walk->infos) {
        rb_out_put(out, rb_slice_of(&len, 1));
        rb_out_put(out, name);
    } else {
        rb_json_string(out, name);
    }
}

static void answer_list(struct rb_js_request *request, const struct list_walk *walk)
{
    struct rb_out out;
    rb_js_answer_begin(request, &out);
    rb_js_answer_page(&out, walk->total, walk->offset < walk->total ? walk->offset : walk->total,
                      walk->infos ? RB_JS_PAGE_INFOS : RB_JS_PAGE_NAMES);
    if (walk->written == 0 && !walk->infos) {
        rb_json_opt_raw(&out, "streams", RB_S("null"));
    } else {
        rb_json_set_array(&out, "streams");
        rb_json_raw(&out, rb_out_slice(&request->lists[0]));
        rb_json_array_end(&out);
    }
    out.failed = out.failed || request->lists[0].failed;
    rb_js_answer_send(request, &out, RB_S(""));
}

/* Clients find a stream by its subject. True: that was the only one, and the list has it. */
static bool add_only(struct rb_js_request *request, struct list_walk *walk, uint32_t steps)
{
    const struct rb_js_assignment *const only = rb_js_claims_guess(request->account, walk->subject);
    bool matches = false;
    if (only != NULL && !only->making &&
        compare(walk, &only->doc->config.subjects, &steps, &matches) && matches) {
        add_name(request, walk, only->doc->config.name);
    }
    walk->compared = NULL;
    return matches;
}

static bool continue_list(struct rb_chore *chore, uint32_t steps)
{
    struct rb_js_request *request = RB_CONTAINER(chore, struct rb_js_request, chore);
    struct list_walk *walk = request->state;
    const struct rb_js_assignment *assignment;
    const bool found =
        walk->name_len == 0 && walk->compared == NULL && add_only(request, walk, steps);
    while (!found && (assignment = rb_js_assignment_after(
                          request->account, rb_slice_of(walk->name, walk->name_len))) != NULL) {
        const struct rb_js_stream_config *config = &assignment->doc->config;
        bool listed = !assignment->doc->deleted && !assignment->making;
        if (steps == 0 || (listed && !compare(walk, &config->subjects, &steps, &listed))) {
            return true;
        }
        if (listed) {
            add_name(request, walk, config->name);
        }
        rb_steps_take(1);
        steps -= steps > 0;
        memcpy(walk->name, config->name.ptr, config->name.len);
        walk->name_len = config->name.len;
        walk->compared = NULL;
    }
    if (walk->infos && walk->written > 0) {
        rb_js_gather_list(request, walk->total, walk->offset);
    } else {
        answer_list(request, walk);
    }
    return false;
}

static void list_streams(struct rb_js_request *request, const struct rb_doc_type *type)
{
    struct stream_list_request doc;
    if (!rb_js_request_read_optional(request, type, &doc)) {
        return;
    }
    struct list_walk *walk = rb_js_request_take(request, sizeof(*walk));
    if (walk == NULL) {
        return;
    }
    *walk = (struct list_walk){ .subject = doc.subject,
                                .infos = type == &list_request_type,
                                .offset = doc.paged.offset < 0 ? 0 : (uint64_t)doc.paged.offset };
    request->state = walk;
    rb_js_request_in_slices(request, "listing streams", continue_list);
}

void rb_js_api_stream_names(struct rb_js_request *request)
{
    list_streams(request, &names_request_type);
}

void rb_js_api_stream_list(struct rb_js_request *request)
{
    list_streams(request, &list_request_type);
}
