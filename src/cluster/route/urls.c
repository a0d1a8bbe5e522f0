/* urls.c - addresses of the cluster's servers for clients: sent to other servers, and to this
 * server's clients when they change.
 *
 * As in nats-server, INFO has no list until another server sends addresses; then this server's own
 * come first. A server in lame duck mode omits its own, and the others remove them. A server that
 * stops goes on listing the others: its clients are about to need them.
 */
#include "cluster/route/route_inside.h"

#define TEXT_BYTES 16384 /* INFO has at most 32 KiB */
#define URL_BYTES_MAX 300

struct rb_url_list {
    size_t bytes;
    uint32_t count;
    struct rb_slice urls[]; /* texts behind them */
};

static size_t put_own(const struct rb_routes *routes, bool websocket, char *out, size_t cap)
{
    const struct rb_core *core = routes->core;
    const struct rb_advertised *own =
        websocket ? &core->settings->ws_advertised : &core->settings->client_advertised;
    uint16_t port = own->port != 0 ? own->port
                    : websocket    ? core->options.ws_info.port
                                   : core->options.info.port;
    size_t at = 0;
    for (uint32_t i = 0; i < own->host_count && port != 0 && cap - at > URL_BYTES_MAX; i++) {
        struct rb_slice host = own->hosts[i];
        bool v6 = memchr(host.ptr, ':', host.len) != NULL;
        int len =
            snprintf(out + at, URL_BYTES_MAX, v6 ? "[%.*s]:%u" : "%.*s:%u", RB_S_ARG(host), port);
        at += len < URL_BYTES_MAX ? (size_t)len + 1 : 0;
    }
    return at;
}

/* Cuts texts with a NUL behind each into at most `cap` slices. Returns their number. */
static uint32_t split(const char *text, size_t len, struct rb_slice *urls, uint32_t cap)
{
    uint32_t count = 0;
    for (size_t at = 0; at < len && count < cap; at += urls[count++].len + 1) {
        urls[count] = rb_slice_text(text + at);
    }
    return count;
}

uint32_t rb_routes_own_urls(const struct rb_routes *routes, bool websocket,
                            char text[RB_OWN_URLS_BYTES], struct rb_slice urls[RB_OWN_URLS_MAX])
{
    return split(text, put_own(routes, websocket, text, RB_OWN_URLS_BYTES), urls, RB_OWN_URLS_MAX);
}

/* Makes a list of texts with a NUL behind each. NULL: memory refused. */
static struct rb_url_list *make_list(struct rb_core *core, const char *text, size_t len)
{
    uint32_t count = 0;
    for (size_t at = 0; at < len; at++) {
        count += text[at] == '\0';
    }
    size_t bytes = sizeof(struct rb_url_list) + count * sizeof(struct rb_slice) + len;
    struct rb_url_list *list = rb_alloc(core->budget, bytes);
    if (list == NULL) {
        return NULL;
    }
    list->bytes = bytes;
    list->count = split(memcpy(&list->urls[count], text, len), len, list->urls, count);
    return list;
}

static bool is_list(const struct rb_url_list *list, const char *text, size_t len)
{
    size_t head = sizeof(*list) + list->count * sizeof(struct rb_slice);
    return list->bytes == head + len && memcmp(&list->urls[list->count], text, len) == 0;
}

static void free_list(struct rb_core *core, struct rb_url_list *list)
{
    if (list != NULL) {
        rb_free(core->budget, list, list->bytes);
    }
}

void rb_routes_put_urls(struct rb_routes *routes)
{
    struct rb_core_options *options = &routes->core->options;
    for (uint32_t i = 0; i < 2; i++) {
        const struct rb_url_list *list = routes->urls[i];
        struct rb_info *info = i == 0 ? &options->info : &options->ws_info;
        info->connect_urls.items = list == NULL ? NULL : list->urls;
        info->connect_urls.count = list == NULL ? 0 : list->count;
    }
}

/* Renews one list. True: clients are to be told. */
static bool renew(struct rb_routes *routes, bool websocket)
{
    struct rb_core *core = routes->core;
    struct rb_url_list **list = &routes->urls[websocket];
    char text[TEXT_BYTES];
    size_t own = core->lame_duck ? 0 : put_own(routes, websocket, text, sizeof(text));
    size_t others =
        rb_routes_options(routes)->no_advertise
            ? 0
            : rb_members_urls(routes->members, websocket ? RB_URLS_WEBSOCKET : RB_URLS_CLIENT,
                              text + own, sizeof(text) - own);
    if (*list == NULL ? others == 0 : is_list(*list, text, own + others)) {
        return false;
    }
    struct rb_url_list *made = make_list(core, text, own + others);
    if (made == NULL) {
        return false; /* tried again with the next change */
    }
    free_list(core, *list);
    *list = made;
    return true;
}

bool rb_routes_renew_urls(struct rb_routes *routes)
{
    bool changed = renew(routes, false);
    changed |= renew(routes, true);
    rb_routes_put_urls(routes);
    return changed;
}

void rb_routes_drop_urls(struct rb_routes *routes)
{
    free_list(routes->core, routes->urls[0]);
    free_list(routes->core, routes->urls[1]);
}
