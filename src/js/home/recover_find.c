/* recover_find.c - finds the record of a stream that the log has lost in the checkpoint of its
 * store. The store is opened once for that, closed, and opened again by the stream. */
#include "js/group/saved.h"
#include "js/home/home_inside.h"
#include "js/state/state.h"
#include "js/states.h"

enum rb_err rb_js_find_begin(struct rb_js *js, struct rb_js_find *find, uint64_t group)
{
    char directory[RB_JS_DIRECTORY_MAX];
    rb_js_store_directory(rb_js_store_of(js->log, group), directory);
    find->owner.find = find;
    rb_out_init(&find->record, js->budget);
    struct rb_msgstore_options options = { .owner = &find->owner, .directory = directory };
    return rb_msgstore_open(js->store_home, &options, &find->store);
}

void rb_js_find_event(struct rb_js *js, struct rb_js_find *find,
                      const struct rb_msgstore_event *event)
{
    struct rb_slice blob = { 0 };
    switch (event->kind) {
    case RB_MSGSTORE_OPENED:
        if (event->err == RB_OK) {
            (void)rb_msgstore_restored(find->store, &blob);
        }
        if (!rb_js_stream_find_record(blob, &find->record)) {
            rb_out_deinit(&find->record);
            rb_out_init(&find->record, js->budget);
        }
        rb_msgstore_close(find->store);
        break;
    case RB_MSGSTORE_CLOSED:
        find->store = NULL;
        rb_js_recover_found(find->job);
        break;
    /* damage is reported when the stream opens the store */
    default:
        break;
    }
}
