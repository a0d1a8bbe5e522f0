/* members_ask.c - what any home knows of the members of the meta group, and what the homes of the server that
 * leads ask of home 0 about them. */
#include "js/meta/meta_inside.h"

const struct rb_js_servers *rb_js_meta_servers(const struct rb_js *js)
{
    return &js->meta->view.servers;
}

const struct rb_js_meta_status *rb_js_meta_status_of(const struct rb_js *js)
{
    return &js->meta->view.status;
}

struct rb_slice rb_js_meta_server_name(const struct rb_js *js, uint64_t number)
{
    const struct rb_js_server *server = rb_js_server_numbered(rb_js_meta_servers(js), number);
    return rb_slice_text(server == NULL ? "" : server->name);
}

uint32_t rb_js_gone_find(const struct rb_js_gone_servers *gone, uint64_t node)
{
    uint32_t at = 0;
    while (at < gone->count && gone->items[at].node != node) {
        at++;
    }
    return at;
}

bool rb_js_meta_removed(const struct rb_js *js, uint64_t number)
{
    const struct rb_js_gone_servers *gone = &js->meta->view.gone;
    uint32_t at = rb_js_gone_find(gone, number);
    return at < gone->count && gone->items[at].kind != RB_JS_GONE_EMPTIES;
}

/* A learner that left the group because it is away counts, too: it may still have replicas. */
static const struct rb_js_server *find_member(const struct rb_js *js, uint64_t number)
{
    const struct rb_js_server *server = rb_js_server_numbered(rb_js_meta_servers(js), number);
    return server != NULL &&
                   (server->member || (!server->online && !rb_js_meta_removed(js, number)))
               ? server
               : NULL;
}

enum rb_err rb_js_meta_move(struct rb_js *js, struct rb_slice name)
{
    uint64_t number = name.len == 0 ? 0 : rb_js_server_number(name);
    if (!rb_js_meta_leads(js)) {
        return RB_ERR_LEADER;
    }
    if (name.len > 0 && find_member(js, number) == NULL) {
        return RB_ERR_MISSING;
    }
    struct rb_js_proposed move = {
        .home = js->meta->home, .moves = true, .number = number, .term = js->meta->term
    };
    return rb_js_meta_submit(js->meta, &move) ? RB_OK : RB_ERR_MEMORY;
}

static enum rb_err record_server(struct rb_js *js, uint64_t number, enum rb_js_gone_kind kind)
{
    if (!rb_js_meta_leads(js)) {
        return RB_ERR_LEADER;
    }
    const struct rb_js_server *server = find_member(js, number);
    if (server == NULL) {
        return RB_ERR_MISSING;
    }
    if (kind == RB_JS_GONE_NOT && !server->empties) { /* one that is being removed stays so */
        return RB_OK;
    }
    const struct rb_js_gone_server gone = {
        number, kind == RB_JS_GONE_EMPTIES ? rb_js_life_of(server) : server->incarnations[0], kind
    };
    return rb_js_members_propose(js->meta, js->meta->term, &gone) ? RB_OK : RB_ERR_MEMORY;
}

enum rb_err rb_js_meta_remove(struct rb_js *js, uint64_t number)
{
    return record_server(js, number, RB_JS_GONE_REMOVED);
}

enum rb_err rb_js_meta_readmit(struct rb_js *js, uint64_t number)
{
    return record_server(js, number, RB_JS_GONE_NOT);
}

enum rb_err rb_js_meta_empty(struct rb_js *js, uint64_t number)
{
    return record_server(js, number, RB_JS_GONE_EMPTIES);
}
