/* docs_subs.c - /subsz: subscriptions of all accounts or of one, with the matchers' statistics. */
#include <stdlib.h>

#include "proto/subject.h"
#include "server/monitor/docs.h"

static bool is_sub_wanted(const struct rb_report_sub *sub, const struct rb_doc_options *options)
{
    return options->test[0] == '\0' || rb_subject_match(sub->subject, rb_slice_text(options->test));
}

/* The same order for every page of a list. */
static int compare_subs(const void *left, const void *right)
{
    const struct rb_report_sub *a = *(const struct rb_report_sub *const *)left;
    const struct rb_report_sub *b = *(const struct rb_report_sub *const *)right;
    if (a->cid != b->cid) {
        return a->cid < b->cid ? -1 : 1;
    }
    int result = rb_slice_order(a->sid, b->sid);
    return result != 0 ? result : rb_slice_order(a->subject, b->subject);
}

/* Returns the subscriptions that the options select, in order, and their number; NULL: no
 * memory. */
static const struct rb_report_sub **select_subs(const struct rb_monitor_view *view,
                                                const struct rb_doc_options *options,
                                                uint64_t *ret_count)
{
    const struct rb_report *report = view->report;
    const struct rb_report_sub **list = malloc(((size_t)report->sub_count + 1) * sizeof(*list));
    uint64_t count = 0;
    for (uint32_t i = 0; list != NULL && i < report->sub_count; i++) {
        if (is_sub_wanted(&report->subs[i], options)) {
            list[count++] = &report->subs[i];
        }
    }
    if (list != NULL) {
        qsort(list, count, sizeof(*list), compare_subs);
    }
    *ret_count = count;
    return list;
}

static void add_list(const struct rb_monitor_view *view, struct rb_out *json,
                     const struct rb_report_sub **list, uint64_t count)
{
    /* The account whose `name` is known: those of an account mostly stand together. */
    int64_t named = -1;
    struct rb_slice name = { 0 };
    if (count == 0) {
        return;
    }
    rb_json_set_array(json, "subscriptions_list");
    for (uint64_t i = 0; i < count && !json->failed; i++) {
        if (named != (int64_t)list[i]->account) {
            named = list[i]->account;
            name = rb_doc_account_name(view, list[i]->account);
        }
        rb_doc_sub_detail(json, list[i], name);
    }
    rb_json_array_end(json);
}

bool rb_doc_subsz(const struct rb_monitor_view *view, const struct rb_doc_options *options,
                  struct rb_out *json, struct rb_doc_error *error)
{
    struct rb_slice test = rb_slice_text(options->test);
    if (test.len > 0 && (!rb_subject_valid(test) || rb_subject_has_wildcard(test))) {
        return rb_doc_fail(error, 400, "invalid test subject, must be valid publish subject: %s",
                           options->test);
    }
    uint64_t offset = options->offset < 0 ? 0 : (uint64_t)options->offset;
    uint64_t limit = options->limit <= 0 ? RB_DOC_LIMIT_DEFAULT : (uint64_t)options->limit;
    int64_t id = options->account[0] == '\0' ? -1 : rb_doc_account_id(view, options->account);
    bool known = options->account[0] == '\0' || id >= 0;
    struct rb_report_account sum = { 0 };
    if (known) {
        (void)rb_doc_account_sum(view->report, id, &sum);
    }
    const struct rb_report_sub **list = NULL;
    uint64_t total = 0;
    if (options->subs && known && view->report != NULL) {
        list = select_subs(view, options, &total);
        if (list == NULL) {
            return rb_doc_fail(error, 500, "out of memory");
        }
    }
    rb_json_object(json);
    rb_doc_head(view, json);
    rb_doc_sublist_stats(json, &sum);
    rb_json_set_uint(json, "total", total);
    rb_json_set_uint(json, "offset", offset);
    rb_json_set_uint(json, "limit", limit);
    uint64_t begin = offset < total ? offset : total;
    if (list != NULL) {
        add_list(view, json, list + begin, limit < total - begin ? limit : total - begin);
    }
    rb_json_object_end(json);
    free(list);
    return true;
}
