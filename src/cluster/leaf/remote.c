/* remote.c - which address of a remote is dialled, and when.
 *
 * 1. A round tries every address of every URL: the configured ones, and those that the other side
 *    has told of. It begins at a random one, unless no_randomize is set.
 * 2. After a round without success the pause is `reconnect`, doubled each time up to 4 s.
 * 3. A failure is logged once for each reason and round of its kind, and every few hours.
 * 4. A remote keeps nothing of the configuration but its key, so a reload applies at once.
 */
#include "cluster/leaf/leaf_inside.h"

#include "base/duration.h"
#include "cluster/link/round.h"

#define PAUSE_MAX_NS (4 * RB_SECOND_NS)
#define DISCOVERED_MAX 64 /* URLs */
#define REASONS_MAX 8     /* that are remembered as logged */
#define LOG_EACH 3600u    /* rounds */

struct remote {
    struct rb_link_port port; /* outlives the dialer, until the last connection is freed */
    struct rb_list item;
    struct rb_leafs *leafs;
    struct rb_dialer *dialer; /* NULL: the remote has ended */
    uint64_t key;
    uint32_t index; /* in the options, when they were last looked at */
    struct rb_endpoint *discovered;
    uint32_t discovered_count;
    struct rb_round round;
    bool by_address; /* the certificate must have the address, not a configured name */
    uint64_t logged[REASONS_MAX];
    uint32_t logged_count;
    struct rb_binding binding;
    struct rb_watermark down;
};

static struct remote *remote_of(const struct rb_link_port *port)
{
    return RB_CONTAINER(port, struct remote, port);
}

/* Returns the remote's options; NULL: a reload has removed or disabled it. */
static const struct rb_leaf_remote *find_options(struct remote *remote)
{
    const struct rb_leaf_options *options = rb_leafs_options(remote->leafs);
    for (uint32_t i = 0; i < options->remote_count; i++) {
        uint32_t at = (remote->index + i) % options->remote_count;
        if (options->remotes[at].key == remote->key && !options->remotes[at].disabled) {
            remote->index = at;
            return &options->remotes[at];
        }
    }
    return NULL;
}

/* The same, with empty ones for a connection that is about to end. */
static const struct rb_leaf_remote *options_of(struct remote *remote)
{
    static const struct rb_cluster_route no_url = { .host = "" };
    static const struct rb_leaf_remote none = { .urls = &no_url, .url_count = 1, .account = "" };
    const struct rb_leaf_remote *options = find_options(remote);
    return options != NULL ? options : &none;
}

/* A discovered URL has the scheme, and a URL without a user the login, of the first that has one. */
static const struct rb_cluster_route *url_of(struct remote *remote, bool for_login)
{
    const struct rb_leaf_remote *options = options_of(remote);
    const struct rb_cluster_route *url =
        &options->urls[remote->round.url_at < options->url_count ? remote->round.url_at : 0];
    for (uint32_t i = 0; for_login && url->user == NULL && i < options->url_count; i++) {
        url = options->urls[i].user != NULL ? &options->urls[i] : url;
    }
    return url;
}

const struct rb_leaf_remote *rb_leaf_remote_options(const struct rb_leaf *leaf)
{
    return options_of(remote_of(leaf->link.port));
}

const struct rb_cluster_route *rb_leaf_remote_url(const struct rb_leaf *leaf, bool for_login)
{
    return url_of(remote_of(leaf->link.port), for_login);
}

static struct rb_link_options remote_link_options(const struct rb_link_port *port)
{
    struct remote *remote = remote_of(port);
    const struct rb_block_tls *tls = &port->core->settings->leaf_tls;
    const struct rb_leaf_remote *options = options_of(remote);
    const struct rb_cluster_route *url = url_of(remote, false);
    bool known = find_options(remote) != NULL;
    bool plain = url->ws_path != NULL && !url->tls && !options->tls;
    return (struct rb_link_options){
        .tls_dial = known && !plain ? tls->remotes[remote->index] : NULL,
        .auth_timeout_ns = options->first_info_timeout_ns + RB_SECOND_NS,
        .tls_timeout_ns = options->tls_timeout_ns,
        .write_deadline_ns = rb_leafs_options(remote->leafs)->write_deadline_ns,
        .compression = options->compression,
        .rtt_thresholds_ns = options->rtt_thresholds_ns,
        .dial_timeout_ns = options->dial_timeout_ns,
        .tls_after_info = !options->tls_first,
        .proxy = options->proxy,
        .proxy_tls = options->proxy != NULL ? tls->proxies[remote->index] : NULL,
        .ws_path = url->ws_path,
        .ws_compression = options->ws_compression,
        .ws_no_masking = options->ws_no_masking
    };
}

void rb_leaf_remote_bind(const struct rb_leaf *leaf, struct rb_binding binding)
{
    struct remote *const remote = remote_of(leaf->link.port);
    const struct rb_binding *const old = &remote->binding;
    if (remote->dialer != NULL && binding.key == remote->key &&
        (binding.up != old->up || strcmp(binding.hub, old->hub) != 0 ||
         strcmp(binding.js_name, old->js_name) != 0)) {
        remote->binding = binding;
        rb_bindings_set(remote->port.core, &binding);
    }
}

/* Attempts */

/* The next connection may bring the copies that are late within the hub's cluster. */
static void hold_watermark(struct remote *remote)
{
    if (!options_of(remote)->hub) {
        rb_watermark_add(remote->port.core, &remote->down, NULL);
    }
}

static bool prepare(struct rb_dialer *dialer)
{
    struct remote *remote = remote_of(dialer->port);
    const struct rb_leaf_remote *options = find_options(remote);
    if (options == NULL) {
        rb_dialer_arm(dialer, RB_SECOND_NS, 0); /* the reload under way ends the remote */
        return false;
    }
    remote->round.in_order = options->no_randomize;
    const uint32_t at =
        rb_round_url(&remote->round, dialer, options->url_count + remote->discovered_count);
    rb_round_aim(&remote->round, dialer,
                 at < options->url_count
                     ? rb_endpoint_of(options->urls[at].host, options->urls[at].port)
                     : remote->discovered[at - options->url_count]);
    for (uint32_t i = 0; !remote->by_address && i < options->url_count; i++) {
        rb_dialer_offer_name(dialer, options->urls[i].host);
    }
    return true;
}

static bool resolved(struct rb_dialer *dialer, const struct rb_addr *addrs, uint32_t count)
{
    rb_round_resolved(&remote_of(dialer->port)->round, dialer, addrs, count);
    return true;
}

static void dialled(struct rb_dialer *dialer)
{
    const struct remote *remote = remote_of(dialer->port);
    rb_leaf_of(&dialer->link->conn)->leafs = remote->leafs;
    dialer->link->conn.client.quiet = remote->round.failed_count > 0;
}

/* Invariant 3. */
static void log_failure(struct remote *remote, const char *why)
{
    char place[RB_ENDPOINT_TEXT_MAX];
    uint64_t hash =
        rb_slice_hash(rb_slice_text(why)) ^
        rb_slice_hash(rb_slice_text(rb_endpoint_format(&remote->dialer->endpoint, place)));
    for (uint32_t i = 0; i < remote->logged_count && i < REASONS_MAX; i++) {
        if (remote->logged[i] == hash) {
            return;
        }
    }
    if (remote->logged_count < REASONS_MAX || remote->round.failed_count == 0 ||
        remote->round.urls_tried + 1 == remote->round.url_count) {
        remote->logged[remote->logged_count++ % REASONS_MAX] = hash;
        rb_log_err(remote->port.core->log,
                   "Error trying to connect as leafnode to remote server \"%s\" (attempt %u): %s",
                   place, remote->round.failed_count + 1, why);
    }
}

static void failed(struct rb_dialer *dialer, const char *why)
{
    struct remote *remote = remote_of(dialer->port);
    uint64_t pause_ns = rb_leafs_options(remote->leafs)->reconnect_ns;
    const bool last = !rb_round_has_address_left(&remote->round);
    /* An address that another follows often has no listener, as "::1" of "localhost". */
    if (last || !rb_slice_starts(rb_slice_text(why), RB_S("no connection"))) {
        log_failure(remote, why);
    }
    if (last) {
        rb_leaf_table_set_remote(remote->leafs->table, remote->key, why);
    }
    if (rb_round_failed(&remote->round, dialer, pause_ns,
                        pause_ns > PAUSE_MAX_NS ? pause_ns : PAUSE_MAX_NS) &&
        remote->round.failed_count % LOG_EACH == 0) {
        remote->logged_count = 0;
    }
}

static void lost(struct rb_dialer *dialer, const struct rb_link *link)
{
    struct remote *remote = remote_of(dialer->port);
    const struct rb_leaf *leaf = rb_leaf_of(&link->conn);
    enum rb_close_reason reason = link->conn.client.end_reason;
    const char *why = link->why[0] != '\0' ? link->why : rb_close_reason_text(reason);
    uint64_t pause_ns = rb_leafs_options(remote->leafs)->reconnect_ns;
    if (reason == RB_CLOSE_TLS && strcmp(dialer->tls_host, dialer->endpoint.host) != 0) {
        remote->by_address = true;
        rb_dialer_arm(dialer, 0, 0);
        return;
    }
    remote->by_address = false;
    if (leaf->state == RB_LEAF_UP) {
        hold_watermark(remote);
        remote->binding.up = false;
        rb_bindings_set(remote->port.core, &remote->binding);
        rb_leaf_table_set_remote(remote->leafs->table, remote->key, why);
        rb_round_end(&remote->round);
        /* All leaf nodes of a hub lose it at the same time. */
        rb_dialer_arm(dialer, pause_ns,
                      (uint32_t)(pause_ns < RB_SECOND_NS ? pause_ns : RB_SECOND_NS));
    } else {
        rb_dialer_fail(dialer, why);
    }
    if (leaf->pause_ns > pause_ns) {
        rb_dialer_arm(dialer, leaf->pause_ns, 0);
    }
}

static const struct rb_dialer_kind dialer_kind = {
    .bytes = sizeof(struct rb_dialer),
    .link = &rb_leaf_kind,
    .prepare = prepare,
    .resolved = resolved,
    .dialled = dialled,
    .failed = failed,
    .lost = lost,
};

void rb_leaf_remote_connected(const struct rb_leaf *leaf)
{
    struct remote *remote = remote_of(leaf->link.port);
    remote->round.failed_count = remote->logged_count = 0;
    rb_watermark_remove(&remote->down);
    rb_leaf_table_set_remote(remote->leafs->table, remote->key, NULL);
}

void rb_leaf_remote_refused(const struct rb_leaf *leaf)
{
    if (!remote_of(leaf->link.port)->binding.extends) {
        rb_leaf_remote_bind(leaf, rb_leaf_awaited_binding(rb_leaf_remote_options(leaf)));
    }
}

/* Discovered URLs */

static bool is_configured(const struct rb_leaf_remote *options, const struct rb_endpoint *endpoint)
{
    for (uint32_t i = 0; i < options->url_count; i++) {
        if (options->urls[i].port == endpoint->port &&
            strcasecmp(options->urls[i].host, endpoint->host) == 0) {
            return true;
        }
    }
    return false;
}

static void drop_discovered(struct remote *remote)
{
    rb_free(remote->port.core->budget, remote->discovered,
            DISCOVERED_MAX * sizeof(*remote->discovered));
    remote->discovered = NULL;
    remote->discovered_count = 0;
}

void rb_leaf_remote_discover(const struct rb_leaf *leaf, const struct rb_info *info)
{
    struct remote *remote = remote_of(leaf->link.port);
    const struct rb_leaf_remote *options = options_of(remote);
    bool websocket = options->urls[0].ws_path != NULL;
    const struct rb_slice *urls =
        websocket ? info->ws_connect_urls.items : info->leafnode_urls.items;
    uint32_t count = websocket ? info->ws_connect_urls.count : info->leafnode_urls.count;
    if (count == 0 || options->ignore_discovered_servers) {
        return;
    }
    drop_discovered(remote);
    for (uint32_t i = 0; i < count && remote->discovered_count < DISCOVERED_MAX; i++) {
        char url[RB_ENDPOINT_TEXT_MAX];
        struct rb_endpoint endpoint;
        (void)snprintf(url, sizeof(url), "nats-route://%.*s", RB_S_ARG(urls[i]));
        if (!rb_endpoint_parse(rb_slice_text(url), &endpoint) ||
            is_configured(options, &endpoint)) {
            continue;
        }
        if (remote->discovered == NULL) {
            remote->discovered =
                rb_alloc(remote->port.core->budget, DISCOVERED_MAX * sizeof(endpoint));
        }
        if (remote->discovered != NULL) {
            remote->discovered[remote->discovered_count++] = endpoint;
        }
    }
}

/* The shard's remotes */

static void add_remote(struct rb_leafs *leafs, uint32_t index, uint64_t key)
{
    struct rb_core *core = leafs->core;
    struct remote *remote = rb_alloc_forced(core->budget, sizeof(*remote));
    if (remote != NULL) {
        remote->port = (struct rb_link_port){ .core = core,
                                              .label = "Leafnode",
                                              .type = RB_TYPE_LEAFNODE,
                                              .options = remote_link_options,
                                              .send_info = rb_leaf_send_info };
        remote->dialer = rb_dialer_acquire(&remote->port, &dialer_kind);
    }
    if (remote == NULL || remote->dialer == NULL) {
        rb_free(core->budget, remote, sizeof(*remote));
        rb_log_err(core->log, "memory budget spent: remote %s is not dialled",
                   rb_leafs_options(leafs)->remotes[index].urls[0].shown);
        return;
    }
    remote->leafs = leafs;
    remote->key = key;
    remote->index = index;
    remote->binding = rb_leaf_awaited_binding(&rb_leafs_options(leafs)->remotes[index]);
    rb_bindings_set(core, &remote->binding);
    rb_list_init(&remote->item);
    rb_list_append(&leafs->remotes, &remote->item);
    hold_watermark(remote);
    rb_dialer_arm(remote->dialer, 0, 0);
}

static bool is_dialled(const struct rb_leafs *leafs, uint64_t key)
{
    for (struct rb_list *item = leafs->remotes.next; item != &leafs->remotes; item = item->next) {
        const struct remote *remote = RB_CONTAINER(item, struct remote, item);
        if (remote->key == key && remote->dialer != NULL) {
            return true;
        }
    }
    return false;
}

void rb_leaf_remotes_configure(struct rb_leafs *leafs)
{
    const struct rb_leaf_options *options = rb_leafs_options(leafs);
    const struct rb_core_options *own = &leafs->core->options;
    for (struct rb_list *item = leafs->remotes.next; item != &leafs->remotes; item = item->next) {
        struct remote *remote = RB_CONTAINER(item, struct remote, item);
        if (remote->dialer != NULL && (leafs->stopping || find_options(remote) == NULL)) {
            if (remote->dialer->link != NULL) {
                rb_conn_want_end(&remote->dialer->link->conn,
                                 leafs->stopping ? RB_CLOSE_SHUTDOWN : RB_CLOSE_CLIENT, false);
            }
            rb_dialer_end(remote->dialer);
            remote->dialer = NULL;
            rb_watermark_remove(&remote->down);
            rb_leaf_table_remove_remote(leafs->table, remote->key);
            if (!leafs->stopping) {
                rb_bindings_set(leafs->core, &(struct rb_binding){ .key = remote->key });
            }
        }
    }
    for (uint32_t i = 0; i < options->remote_count && !leafs->stopping; i++) {
        const struct rb_leaf_remote *remote = &options->remotes[i];
        if (!remote->disabled && remote->key % own->shard_count == own->shard_index &&
            !is_dialled(leafs, remote->key)) {
            add_remote(leafs, i, remote->key);
        }
    }
    rb_leaf_remotes_sweep(leafs);
}

void rb_leaf_remotes_sweep(struct rb_leafs *leafs)
{
    leafs->has_ended_remotes = false;
    for (struct rb_list *item = leafs->remotes.next, *next; item != &leafs->remotes; item = next) {
        struct remote *remote = RB_CONTAINER(item, struct remote, item);
        next = item->next;
        if (remote->port.use_count == 0) {
            rb_list_remove(item);
            drop_discovered(remote);
            rb_free(leafs->core->budget, remote, sizeof(*remote));
        } else {
            leafs->has_ended_remotes |= remote->dialer == NULL;
        }
    }
}
