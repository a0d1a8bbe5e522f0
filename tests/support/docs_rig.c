/* docs_rig.c - plans, collects and builds documents as the monitor does. */
#include "docs_rig.h"

#include <stdlib.h>
#include <time.h>

#include "test.h"

int set_up(void **state)
{
    struct fixture *f = calloc(1, sizeof(*f));
    assert_non_null(f);
    fake_init(&f->fake);
    f->source = fake_source(&f->fake);
    (void)setenv("TZ", "UTC", 1);
    tzset();
    *state = f;
    return 0;
}

int tear_down(void **state)
{
    struct fixture *f = *state;
    assert_int_equal(f->fake.open_count, 0);
    rb_out_deinit(&f->text);
    fake_deinit(&f->fake);
    free(f);
    return 0;
}

const char *build(struct fixture *f, enum rb_monitor_doc kind, const struct rb_doc_options *options,
                  bool system)
{
    struct rb_monitor_view view;
    struct rb_report_request request;
    assert_int_equal(f->source.open(f->source.ctx, &view), RB_OK);
    view.cpu_percent = 1.5;
    view.rss_bytes = 8 << 20;
    view.http_requests = f->requests;
    f->requests[RB_PAGE_ROOT] = 1;
    f->requests[RB_PAGE_VARZ] = 2;
    if (rb_doc_plan(kind, &view, options, &request)) {
        assert_int_equal(f->source.collect(f->source.ctx, &request, &view.report), RB_OK);
    }
    rb_out_deinit(&f->text);
    f->text = (struct rb_out){ .max = 1 << 20 };
    rb_out_puts(&f->text, "");
    f->text.indent = system ? 0 : 2;
    f->built = rb_doc_build(kind, &view, options, system, &f->text, &f->error);
    f->source.close(f->source.ctx, &view);
    assert_false(f->text.failed);
    return f->built ? rb_out_text(&f->text) : "";
}

const char *ask(struct fixture *f, enum rb_monitor_doc kind, const char *query)
{
    struct rb_doc_options options;
    if (!rb_doc_from_query(kind, rb_slice_text(query), &options, &f->error)) {
        f->built = false;
        return "";
    }
    return build(f, kind, &options, false);
}

const char *ask_json(struct fixture *f, enum rb_monitor_doc kind, const char *body)
{
    struct rb_doc_options options;
    if (!rb_doc_from_json(kind, rb_slice_text(body), &options, &f->error)) {
        f->built = false;
        return "";
    }
    const char *text = build(f, kind, &options, true);
    rb_doc_options_deinit(&options);
    return text;
}
