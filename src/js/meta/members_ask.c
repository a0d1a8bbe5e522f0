/* members_ask.c - what any home of the server that leads asks of home 0 about the members of the meta group. */
#include "js/meta/meta_inside.h"

#define SERVERS_MAX (RB_PEERS_MAX + 1)

static enum rb_err find_member(struct rb_js_meta *meta, uint64_t number,
                               struct rb_js_server *ret_server)
{
    struct rb_js_server *servers = rb_alloc(meta->js->budget, SERVERS_MAX * sizeof(*servers));
    if (servers == NULL) {
        return RB_ERR_MEMORY;
    }
    uint32_t count = rb_js_feed_servers(meta->feed, servers, SERVERS_MAX);
    enum rb_err err = RB_ERR_MISSING;
    for (uint32_t i = 0; i < count; i++) {
        if (servers[i].number == number && rb_js_meta_belongs(meta->js, &servers[i])) {
            *ret_server = servers[i];
            err = RB_OK;
        }
    }
    rb_free(meta->js->budget, servers, SERVERS_MAX * sizeof(*servers));
    return err;
}

enum rb_err rb_js_meta_move(struct rb_js *js, struct rb_slice name)
{
    struct rb_js_server server = { .number = 0 };
    if (!rb_js_meta_leads(js)) {
        return RB_ERR_LEADER;
    }
    enum rb_err err =
        name.len == 0 ? RB_OK : find_member(js->meta, rb_js_server_number(name), &server);
    if (err != RB_OK) {
        return err;
    }
    struct rb_js_proposed move = {
        .home = js->meta->home, .moves = true, .number = server.number, .term = js->meta->term
    };
    return rb_js_meta_submit(js->meta, &move) ? RB_OK : RB_ERR_MEMORY;
}

static enum rb_err record_server(struct rb_js *js, uint64_t number, enum rb_js_gone_kind kind)
{
    struct rb_js_server server = { .number = 0 };
    if (!rb_js_meta_leads(js)) {
        return RB_ERR_LEADER;
    }
    enum rb_err err = find_member(js->meta, number, &server);
    const struct rb_js_gone_server gone = { number, server.incarnations[0], kind };
    return err != RB_OK                                             ? err
           : rb_js_members_propose(js->meta, js->meta->term, &gone) ? RB_OK
                                                                    : RB_ERR_MEMORY;
}

enum rb_err rb_js_meta_remove(struct rb_js *js, uint64_t number)
{
    return record_server(js, number, RB_JS_GONE_REMOVED);
}

enum rb_err rb_js_meta_empty(struct rb_js *js, uint64_t number)
{
    return record_server(js, number, RB_JS_GONE_EMPTIES);
}

bool rb_js_meta_removed(const struct rb_js *js, uint64_t number)
{
    struct rb_js_gone_servers gone;
    rb_js_feed_gone(js->meta->feed, &gone);
    for (uint32_t i = 0; i < gone.count; i++) {
        if (gone.nodes[i] == number) {
            return !gone.empties[i];
        }
    }
    return false;
}

bool rb_js_meta_belongs(const struct rb_js *js, const struct rb_js_server *server)
{
    return server->member || (!server->online && !rb_js_meta_removed(js, server->number));
}
