/* spare.c - spare copies (spare.h). */
#include "js/lifecycle/spare.h"

#include <string.h>

#include "base/duration.h"
#include "js/lifecycle/lifecycle_inside.h"

static constexpr uint64_t SPARE_NS =
    60 * RB_SECOND_NS;                             /* after the take-over, or the last take() */
static constexpr uint32_t SPARES_REMOVED_MAX = 32; /* per second */

struct spare_copy {
    struct rb_list link;             /* in js->streams->spares.all */
    struct rb_js_location *location; /* held; NULL: the copy is to be removed */
    uint64_t created_ns, id;
};

void rb_js_spare_make(struct rb_js_stream *stream)
{
    stream->life->is_spare =
        stream->phase == RB_JS_STREAM_OPENING && !stream->in_memory && stream->store != nullptr;
    stream->account->js->streams->spares.coming_count += stream->life->is_spare;
    rb_js_stream_drop(stream);
}

void rb_js_spare_name_holder(struct rb_js_stream *stream, struct rb_slice id)
{
    char *const holders = stream->life->holders;
    const size_t len = strlen(holders);
    if (id.len == RB_NODE_HASH_LEN && len + id.len < sizeof(stream->life->holders)) {
        memcpy(holders + len, id.ptr, id.len);
    }
}

/* NULL: memory refused. */
static struct spare_copy *add_spare(struct rb_js *js, uint64_t id)
{
    struct spare_copy *const spare = rb_alloc(js->budget, sizeof(*spare));
    if (spare != nullptr) {
        spare->id = id;
        rb_list_append(&js->streams->spares.all, &spare->link);
    }
    return spare;
}

static void free_spare(struct rb_js *js, struct spare_copy *spare)
{
    rb_js_location_release(spare->location);
    rb_list_remove(&spare->link);
    rb_free(js->budget, spare, sizeof(*spare));
}

void rb_js_spare_keep(struct rb_js_stream *stream)
{
    struct rb_js *const js = stream->account->js;
    struct rb_js_life *const life = stream->life;
    js->streams->spares.coming_count--;
    struct spare_copy *const spare = life->err == RB_OK && life->files_marked
                                         ? add_spare(js, rb_js_stream_files(stream))
                                         : nullptr;
    life->files_marked = false; /* invariant 1 */
    if (spare != nullptr) {
        spare->created_ns = stream->created_ns;
        spare->location = life->location;
        life->location = nullptr;
        js->streams->spares.until_ns = js->now_ns + SPARE_NS;
    }
}

bool rb_js_spares_are_coming(const struct rb_js *js)
{
    return js->homes->imports || js->streams->spares.coming_count > 0;
}

uint64_t rb_js_spare_take(const struct rb_js_stream *stream)
{
    struct rb_js *const js = stream->account->js;
    RB_LIST_EACH (struct spare_copy, spare, &js->streams->spares.all, link) {
        if (spare->location != nullptr && spare->location == stream->life->location &&
            spare->created_ns == stream->created_ns) {
            const uint64_t id = spare->id;
            js->streams->spares.until_ns = js->now_ns + SPARE_NS;
            free_spare(js, spare);
            return id;
        }
    }
    return 0;
}

bool rb_js_spare_discard(struct rb_js *js, uint64_t id)
{
    return add_spare(js, id) != nullptr;
}

void rb_js_spares_review(struct rb_js *js, bool are_awaited)
{
    struct rb_js_spares *const spares = &js->streams->spares;
    uint32_t removed_count = 0;
    spares->until_ns = are_awaited ? js->now_ns + SPARE_NS : spares->until_ns;
    RB_LIST_EACH_SAFE (struct spare_copy, spare, &spares->all, link) {
        if (spare->location != nullptr && js->now_ns < spares->until_ns) {
            continue;
        }
        if (js->closing || removed_count++ == SPARES_REMOVED_MAX ||
            rb_js_files_remove(js, spare->id) != RB_OK) {
            return;
        }
        free_spare(js, spare);
    }
}

void rb_js_spares_free(struct rb_js *js)
{
    RB_LIST_EACH_SAFE (struct spare_copy, spare, &js->streams->spares.all, link) {
        free_spare(js, spare);
    }
}
