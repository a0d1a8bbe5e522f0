/* api_info.c - $JS.API.STREAM.INFO. Its lists of subjects and of deleted messages may have millions
 * of items, so they are written in slices.
 *
 *   subjects: counts all that match, writes those of the page
 *     --> deleted sequences --> the answer
 *
 * The answer lists a subject that exists all the time once; one that is added or removed meanwhile
 * may or may not appear. The figures of the state are those at the end.
 */
#include <inttypes.h>
#include <string.h>

#include "base/number.h"
#include "base/steps.h"
#include "js/api/api_inside.h"
#include "js/leader/mqtt_fence.h"
#include "proto/subject.h"

#define COUNTED_MAX 64u /* subjects listed at a time */

struct info_request {
    struct rb_js_paged paged;
    bool deleted_details;
    struct rb_slice subjects_filter;
};
static const struct rb_doc_field info_request_fields[] = {
    { NULL, RB_DOC_INLINE, 0, offsetof(struct info_request, paged), NULL, &rb_js_paged_type },
    { "deleted_details", RB_DOC_BOOL, 0, offsetof(struct info_request, deleted_details) },
    { "subjects_filter", RB_DOC_STRING, 0, offsetof(struct info_request, subjects_filter) },
};
static const struct rb_doc_type info_request_type =
    RB_DOC_TYPE("JSApiStreamInfoRequest", struct info_request, info_request_fields);

/* Progress of the lists. Their text is in request->lists. */
struct lists {
    struct rb_js_stream *stream;
    /* filter for subjects; empty: that list is done, or was not requested */
    struct rb_slice filter;
    uint64_t offset, total; /* of subjects */
    struct rb_msgstore_subjects at;
    bool deleted; /* deleted sequences are still to be listed, from `seq` on */
    uint64_t seq;
};

/* True if the filter matches each subject of the store. That takes no walk unless it has a `*`. */
static bool matches_all(const struct rb_msgstore *store, struct rb_slice filter)
{
    return memchr(filter.ptr, '*', filter.len) == nullptr &&
           rb_msgstore_count(store, &filter, 1, 0) == rb_msgstore_count(store, nullptr, 0, 0);
}

/* Writes some subjects of the page, or counts some of other pages. */
static enum rb_msgstore_walk next_subjects(struct lists *lists, struct rb_out *out, uint32_t *steps)
{
    const struct rb_msgstore *const store = lists->stream->store;
    const bool is_before = lists->total < lists->offset;
    const bool is_in_page = !is_before && lists->total - lists->offset < RB_JS_PAGE_SUBJECTS;
    if (!is_before && lists->total - lists->offset == RB_JS_PAGE_SUBJECTS &&
        matches_all(store, lists->filter)) {
        lists->total = rb_max(lists->total, rb_msgstore_subject_count(store, RB_S(">")));
        return RB_MSGSTORE_END;
    }
    const uint64_t wanted = is_before    ? lists->offset - lists->total
                            : is_in_page ? RB_JS_PAGE_SUBJECTS - (lists->total - lists->offset)
                                         : COUNTED_MAX;
    struct rb_msgstore_subject some[COUNTED_MAX];
    uint32_t count;
    uint8_t names[RB_MSGSTORE_NAMES_BYTES];
    const enum rb_msgstore_walk found = rb_msgstore_list_subjects(
        store, lists->filter, &lists->at, steps, some, (uint32_t)rb_min(wanted, COUNTED_MAX),
        &count, is_in_page ? names : nullptr);
    for (uint32_t i = 0; is_in_page && i < count; i++) {
        rb_out_puts(out, out->len == 0 ? "{" : "");
        rb_json_key_slice(out, some[i].subject);
        rb_json_uint(out, some[i].count);
    }
    lists->total += count;
    return found;
}

/* Each of these functions returns true if the slice ended before the list. */

static bool list_subjects(struct lists *lists, struct rb_out *out, uint32_t *steps)
{
    enum rb_msgstore_walk found;
    do {
        found = next_subjects(lists, out, steps);
    } while (found == RB_MSGSTORE_FOUND);
    if (found == RB_MSGSTORE_PAUSED) {
        return true;
    }
    rb_out_put(out, out->len > 0 ? RB_S("}") : RB_S(""));
    lists->filter.len = 0;
    return false;
}

static bool list_deleted(struct lists *lists, struct rb_out *out, uint32_t *steps)
{
    const struct rb_msgstore *store = lists->stream->store;
    struct rb_msgstore_state state;
    rb_msgstore_state(store, &state);
    uint64_t from = lists->seq > state.first_seq ? lists->seq : state.first_seq, gap;
    while (from <= state.last_seq && (gap = rb_msgstore_next_gap(store, from)) != 0) {
        uint64_t end = rb_msgstore_next(store, gap);
        end = end == 0 ? state.last_seq + 1 : end;
        for (from = gap; from < end; from++) {
            if (*steps == 0) {
                lists->seq = from;
                return true;
            }
            (*steps)--;
            rb_steps_take(1);
            rb_out_puts(out, out->len == 0 ? "[" : "");
            rb_json_uint(out, from);
        }
    }
    rb_out_put(out, out->len > 0 ? RB_S("]") : RB_S(""));
    lists->deleted = false;
    return false;
}

static void answer_info(struct rb_js_request *request, const struct lists *lists)
{
    struct rb_out *alternates = &request->lists[2];
    if (!request->handed && rb_js_in_cluster(request->js)) {
        rb_js_write_alternates(alternates, request->account, request->name, request->client);
    }
    const struct rb_js_info_options options = {
        .dynamic_metadata = true,
        .cluster = true,
        .alternates = request->handed ? request->alternates : rb_out_slice(alternates),
        .subjects = rb_out_slice(&request->lists[0]),
        .deleted = rb_out_slice(&request->lists[1]),
    };
    struct rb_out out;
    rb_js_answer_begin(request, &out);
    rb_js_answer_page(&out, lists->total, lists->total > 0 ? lists->offset : 0,
                      lists->total > 0 ? RB_JS_PAGE_SUBJECTS : 0);
    rb_js_write_info(&out, lists->stream, &options);
    rb_json_opt_bool(&out, RB_MQTT_FENCED, rb_js_mqtt_fences(lists->stream, request->reply));
    out.failed =
        out.failed || request->lists[0].failed || request->lists[1].failed || alternates->failed;
    rb_js_answer_send(request, &out, RB_S(""));
}

static bool continue_info(struct rb_chore *chore, uint32_t steps)
{
    struct rb_js_request *request = RB_CONTAINER(chore, struct rb_js_request, chore);
    struct lists *lists = request->state;
    if ((lists->filter.len > 0 && list_subjects(lists, &request->lists[0], &steps)) ||
        (lists->deleted && list_deleted(lists, &request->lists[1], &steps))) {
        return true;
    }
    answer_info(request, lists);
    return false;
}

void rb_js_api_stream_info(struct rb_js_request *request)
{
    struct info_request doc;
    if (!rb_js_request_read_optional(request, &info_request_type, &doc)) {
        return;
    }
    struct rb_js_stream *stream = rb_js_request_stream(request);
    if (stream == NULL) {
        return;
    }
    struct lists *lists = rb_js_request_take(request, sizeof(*lists));
    if (lists == NULL) {
        return;
    }
    *lists = (struct lists){
        .stream = stream,
        .offset = doc.paged.offset < 0 ? 0 : (uint64_t)doc.paged.offset,
        .filter = rb_subject_valid(doc.subjects_filter) ? doc.subjects_filter : RB_S(""),
        .deleted = doc.deleted_details,
    };
    request->state = lists;
    request->reading = stream;
    rb_js_request_in_slices(request, "listing the subjects of a stream", continue_info);
}
