/* api_list.c - $JS.API.STREAM.NAMES and .LIST, in slices, because a request with a subject compares
 * it with every subject of every stream.
 *
 *   each stream, by name: does it match? -> counted, written if on the page --> the answer
 *
 * In a cluster the meta leader walks the assignments instead, and asks other servers for infos.
 *
 * A stream that exists all the time is visited once; one that is added or removed meanwhile once or
 * not at all.
 */
#include <string.h>

#include "base/steps.h"
#include "js/api/api_inside.h"
#include "js/control/control.h"
#include "js/meta/meta.h"
#include "proto/subject.h"

#define INFO_STEPS 8 /* steps of an info, without its subjects and sources */

struct list_request {
    struct rb_js_paged paged;
    struct rb_slice subject;
};
static const struct rb_doc_field list_request_fields[] = {
    { NULL, RB_DOC_INLINE, 0, offsetof(struct list_request, paged), NULL, &rb_js_paged_type },
    { "subject", RB_DOC_STRING, 0, offsetof(struct list_request, subject) },
};
static const struct rb_doc_type names_request_type =
    RB_DOC_TYPE("JSApiStreamNamesRequest", struct list_request, list_request_fields);
static const struct rb_doc_type list_request_type =
    RB_DOC_TYPE("JSApiStreamListRequest", struct list_request, list_request_fields);

/* Progress of the list. Streams on the page are in the request's first text, offline ones in the
 * others. */
struct walk {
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
static bool compare(struct walk *walk, const struct rb_doc_strings *subjects, uint32_t *steps,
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

/* Adds an offline stream: its name, and the reason. */
static void add_offline(struct rb_js_request *request, const struct rb_js_stream *stream)
{
    struct rb_out *names = &request->lists[1], *reasons = &request->lists[2];
    rb_out_field(names, names->len == 0 ? ",\"missing\":[" : ",", stream->name);
    rb_out_field(reasons, reasons->len == 0 ? ",\"offline\":{" : ",", stream->name);
    rb_out_field(reasons, ":", rb_slice_text(stream->why));
}

/* Adds a stream to the list; returns the steps used. `stream` NULL: only its assignment is known. */
static uint32_t add(struct rb_js_request *request, struct walk *walk, struct rb_slice name,
                    struct rb_js_stream *stream)
{
    struct rb_out *out = &request->lists[0];
    if (walk->infos && stream != NULL && stream->phase != RB_JS_STREAM_SERVING) {
        if (stream->phase == RB_JS_STREAM_OFFLINE) {
            add_offline(request, stream);
        }
        return 1;
    }
    if (walk->total++ < walk->offset ||
        walk->written == (walk->infos ? RB_JS_PAGE_INFOS : RB_JS_PAGE_NAMES)) {
        return 1;
    }
    walk->written++;
    if (walk->infos && stream == NULL) {
        const uint8_t len = (uint8_t)name.len;
        rb_out_put(out, rb_slice_of(&len, 1));
        rb_out_put(out, name);
        return 1;
    }
    rb_out_put(out, walk->written == 1 ? RB_S("") : RB_S(","));
    if (!walk->infos) {
        rb_out_string(out, name);
        return 1;
    }
    rb_out_put(out, RB_S("{"));
    rb_js_write_stream_info(out, stream);
    rb_out_put(out, RB_S("}"));
    return INFO_STEPS + stream->config->subjects.count + stream->config->sources.count;
}

static void answer(struct rb_js_request *request, const struct walk *walk)
{
    const struct rb_out *lists = request->lists;
    struct rb_out out;
    rb_js_answer_begin(request, &out);
    rb_js_answer_page(&out, walk->total, walk->offset < walk->total ? walk->offset : walk->total,
                      walk->infos ? RB_JS_PAGE_INFOS : RB_JS_PAGE_NAMES);
    if (walk->written == 0 && !walk->infos) {
        rb_out_put(&out, RB_S(",\"streams\":null"));
    } else {
        rb_out_put(&out, RB_S(",\"streams\":["));
        rb_out_put(&out, rb_out_slice(&lists[0]));
        rb_out_put(&out, RB_S("]"));
    }
    if (lists[1].len > 0) {
        rb_out_put(&out, rb_out_slice(&lists[1]));
        rb_out_put(&out, RB_S("]"));
        rb_out_put(&out, rb_out_slice(&lists[2]));
        rb_out_put(&out, RB_S("}"));
    }
    out.failed = out.failed || lists[0].failed || lists[1].failed || lists[2].failed;
    rb_js_answer_send(request, &out, RB_S(""));
}

static bool go_on(struct rb_chore *chore, uint32_t steps)
{
    struct rb_js_request *request = RB_CONTAINER(chore, struct rb_js_request, chore);
    struct walk *walk = request->state;
    bool clustered = rb_js_in_cluster(request->js);
    for (;;) {
        struct rb_slice name = rb_slice_of(walk->name, walk->name_len);
        struct rb_js_stream *stream = clustered ? NULL : rb_js_stream_after(request->account, name);
        const struct rb_js_assignment *assignment =
            clustered ? rb_js_assignment_after(request->account, name) : NULL;
        if (stream == NULL && assignment == NULL) {
            break;
        }
        const struct rb_js_stream_config *config =
            clustered ? &assignment->doc->config : stream->config;
        bool listed = clustered ? !assignment->doc->deleted
                                : stream->phase != RB_JS_STREAM_DELETING &&
                                      stream->phase != RB_JS_STREAM_OPENING;
        if (steps == 0 || (listed && !compare(walk, &config->subjects, &steps, &listed))) {
            return true;
        }
        name = clustered ? config->name : stream->name;
        uint32_t taken = listed ? add(request, walk, name, stream) : 1;
        rb_steps_take(taken);
        steps = steps > taken ? steps - taken : 0;
        memcpy(walk->name, name.ptr, name.len);
        walk->name_len = name.len;
        walk->compared = NULL;
    }
    if (clustered && walk->infos && walk->written > 0) {
        rb_js_cluster_list(request, walk->total, walk->offset);
    } else {
        answer(request, walk);
    }
    return false;
}

static void list(struct rb_js_request *request, const struct rb_doc_type *type)
{
    struct list_request doc;
    if (!rb_js_request_read_optional(request, type, &doc)) {
        return;
    }
    struct walk *walk = rb_js_request_take(request, sizeof(*walk));
    if (walk == NULL) {
        return;
    }
    *walk = (struct walk){ .subject = doc.subject,
                           .infos = type == &list_request_type,
                           .offset = doc.paged.offset < 0 ? 0 : (uint64_t)doc.paged.offset };
    request->state = walk;
    rb_js_request_in_slices(request, "listing streams", go_on);
}

void rb_js_api_stream_names(struct rb_js_request *request)
{
    list(request, &names_request_type);
}

void rb_js_api_stream_list(struct rb_js_request *request)
{
    list(request, &list_request_type);
}
