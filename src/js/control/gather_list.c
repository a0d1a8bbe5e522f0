/* gather_list.c - a page of $JS.API.STREAM.LIST. The account's home asks the streams' leaders for
 * their infos; `missing` has those that did not reply in time. */
#include "js/control/control.h"
#include "js/control/gather_inside.h"
#include "js/meta/assignment.h"

#define LIST_WAIT_NS UINT64_C(4000000000) /* as nats-server */
#define LIST_RETRY_NS UINT64_C(1000000000)

/* A stream on the page. */
struct listed {
    struct rb_slice name; /* in the request's first text */
    bool replied, offline, gone;
    size_t at, len; /* info, or why it is offline: in its second text */
};

struct list_page {
    uint64_t offset, total, count, replied;
    struct listed items[RB_JS_PAGE_INFOS];
};

static void put_missing(struct rb_out *out, const struct list_page *page, struct rb_slice texts)
{
    uint32_t missing = 0, offline = 0;
    for (uint64_t i = 0; i < page->count; i++) {
        const struct listed *listed = &page->items[i];
        if (!listed->replied || listed->offline) {
            if (missing++ == 0) {
                rb_json_set_array(out, "missing");
            }
            rb_json_string(out, listed->name);
        }
    }
    rb_out_puts(out, missing > 0 ? "]" : "");
    for (uint64_t i = 0; i < page->count; i++) {
        const struct listed *listed = &page->items[i];
        if (listed->offline) {
            if (offline++ == 0) {
                rb_json_set_object(out, "offline");
            }
            rb_json_key_slice(out, listed->name);
            rb_json_string(out, rb_slice_of(texts.ptr + listed->at, listed->len));
        }
    }
    rb_out_puts(out, offline > 0 ? "}" : "");
}

static void answer_infos(struct rb_js_request *request, bool complete)
{
    const struct list_page *page = request->state;
    struct rb_slice texts = rb_out_slice(&request->lists[1]);
    struct rb_out out;
    rb_js_answer_begin(request, &out);
    rb_js_answer_page(&out, page->total, page->offset, RB_JS_PAGE_INFOS);
    rb_json_set_array(&out, "streams");
    for (uint64_t i = 0; i < page->count; i++) {
        const struct listed *listed = &page->items[i];
        if (listed->replied && !listed->offline && !listed->gone) {
            rb_json_object(&out);
            rb_json_raw(&out, rb_slice_of(texts.ptr + listed->at, listed->len));
            rb_json_object_end(&out);
        }
    }
    rb_json_array_end(&out);
    put_missing(&out, page, texts);
    out.failed = out.failed || request->lists[1].failed;
    rb_js_answer_send(request, &out, RB_S(""));
}

static struct listed *find_in_page(struct list_page *page, struct rb_slice name)
{
    uint64_t low = 0, high = page->count;
    while (low < high) {
        uint64_t middle = (low + high) / 2;
        int order = rb_slice_order(page->items[middle].name, name);
        if (order == 0) {
            return &page->items[middle];
        }
        low = order < 0 ? middle + 1 : low;
        high = order < 0 ? high : middle;
    }
    return NULL;
}

/* True if no stream without a reply can have a leader. */
static bool is_hopeless(struct rb_js_request *request)
{
    const struct list_page *page = request->state;
    bool hopeless = page->replied == page->count || rb_js_in_cluster(request->js);
    for (uint64_t i = 0; i < page->count && hopeless; i++) {
        if (!page->items[i].replied) {
            const struct rb_js_assignment *assignment =
                rb_js_assignment_find(request->account, page->items[i].name);
            hopeless = assignment != NULL && !rb_js_may_have_leader(request->js, assignment);
        }
    }
    return hopeless;
}

static bool take_info(struct rb_js_request *request, struct rb_slice answer)
{
    struct list_page *page = request->state;
    struct rb_out *texts = &request->lists[1];
    struct rb_reader in = rb_reader_over(answer);
    uint8_t kind = rb_read_u8(&in);
    struct listed *listed = find_in_page(page, rb_read_slice(&in, rb_read_u8(&in)));
    if (rb_reader_ok(&in) && listed != NULL && !listed->replied) {
        struct rb_slice text = rb_reader_rest(&in);
        listed->replied = true;
        listed->offline = kind == RB_JS_INFO_OFFLINE;
        listed->gone = kind == RB_JS_INFO_GONE;
        page->total -= listed->gone;
        listed->at = texts->len;
        listed->len = text.len;
        rb_out_put(texts, text);
        page->replied++;
    }
    return is_hopeless(request);
}

void rb_js_gather_list(struct rb_js_request *request, uint64_t total, uint64_t offset)
{
    const struct rb_js_gather_options options = { .question = RB_JS_ASK_INFOS,
                                                  .payload = rb_out_slice(&request->lists[0]),
                                                  .wait_ns = LIST_WAIT_NS,
                                                  .again_ns = LIST_RETRY_NS,
                                                  .take = take_info,
                                                  .is_hopeless = is_hopeless,
                                                  .done = answer_infos };
    struct list_page *page = rb_js_request_take(request, sizeof(*page));
    if (page == NULL) {
        return;
    }
    *page = (struct list_page){ .offset = offset, .total = total };
    request->state = page;
    for (struct rb_reader in = rb_reader_over(options.payload);
         rb_reader_ok(&in) && in.at != in.end;) {
        page->items[page->count++].name = rb_read_slice(&in, rb_read_u8(&in));
    }
    if (request->lists[0].failed || rb_js_gather_begin(request, &options) != RB_OK) {
        rb_js_answer_code(request, RB_JS_E_MEMORY, NULL);
    }
}
