/* gateway_table.c - see gateway_table.h. */
#include "cluster/members/gateway_table.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "cluster/link/options.h"
#include "proto/info.h"

struct remote_cluster {
    struct rb_gateway_about about;
    uint64_t order;                     /* of its last change that others are told of */
    _Atomic uint64_t msgs[2], bytes[2]; /* inbound, outbound */
    uint32_t url_count, configured_count;
    size_t url_bytes;
    char urls[RB_GATEWAY_URLS_BYTES]; /* a NUL behind each */
};

struct rb_gateway_table {
    struct rb_gateway_table_options options;
    char name[RB_LINK_TEXT_MAX];
    pthread_mutex_t lock;
    _Atomic uint64_t changes, logins;
    struct rb_login_mark mark;
    bool demands_mark;
    uint64_t order;
    struct remote_cluster remotes[RB_GATEWAYS_MAX];
    struct rb_gateway_shared shared;
};

struct rb_gateway_shared *rb_gateway_table_shared(struct rb_gateway_table *table)
{
    return &table->shared;
}

enum rb_err rb_gateway_table_create(const struct rb_gateway_table_options *options,
                                    struct rb_gateway_table **ret_table)
{
    struct rb_gateway_table *table = calloc(1, sizeof(*table));
    if (table == NULL) {
        return RB_ERR_MEMORY;
    }
    table->options = *options;
    rb_copy_text(table->name, rb_slice_text(options->name));
    (void)pthread_mutex_init(&table->lock, NULL);
    *ret_table = table;
    return RB_OK;
}

void rb_gateway_table_destroy(struct rb_gateway_table *table)
{
    if (table != NULL) {
        (void)pthread_mutex_destroy(&table->lock);
        free(table);
    }
}

uint64_t rb_gateway_table_changes(const struct rb_gateway_table *table)
{
    return atomic_load_explicit(&table->changes, memory_order_acquire);
}

void rb_gateway_table_notify(struct rb_gateway_table *table)
{
    atomic_fetch_add(&table->changes, 1);
    for (uint32_t shard = 0; shard < table->options.shard_count; shard++) {
        table->options.wake(table->options.ctx, shard);
    }
}

/* Takes the lock, and returns the cluster; NULL: it is gone. */
static struct remote_cluster *lock(struct rb_gateway_table *table, struct rb_gateway_ref ref)
{
    struct remote_cluster *remote = &table->remotes[ref.number];
    pthread_mutex_lock(&table->lock);
    return remote->about.ref.generation == ref.generation ? remote : NULL;
}

static void unlock(struct rb_gateway_table *table, bool changed)
{
    pthread_mutex_unlock(&table->lock);
    if (changed) {
        rb_gateway_table_notify(table);
    }
}

struct rb_gateway_about rb_gateway_table_get(struct rb_gateway_table *table, uint32_t number)
{
    const struct remote_cluster *remote = &table->remotes[number];
    pthread_mutex_lock(&table->lock);
    struct rb_gateway_about about = remote->about;
    pthread_mutex_unlock(&table->lock);
    about.in_msgs = atomic_load(&remote->msgs[0]);
    about.in_bytes = atomic_load(&remote->bytes[0]);
    about.out_msgs = atomic_load(&remote->msgs[1]);
    about.out_bytes = atomic_load(&remote->bytes[1]);
    return about;
}

void rb_gateway_table_missing(struct rb_gateway_table *table, char *out, size_t cap)
{
    for (uint32_t i = 0; table != NULL && i < RB_GATEWAYS_MAX; i++) {
        const struct rb_gateway_about about = rb_gateway_table_get(table, i);
        size_t len = strlen(out);
        if (about.configured && about.outbound.cid == 0) {
            (void)snprintf(out + len, cap - len, "%sgateway %s: no connection", len > 0 ? "; " : "",
                           about.name);
        }
    }
}

/* Addresses */

/* True for a name or address that is safe to log. */
static bool is_word(struct rb_slice text)
{
    for (size_t i = 0; i < text.len; i++) {
        if (text.ptr[i] <= ' ' || text.ptr[i] == 0x7f) {
            return false;
        }
    }
    return text.len > 0 && text.len < RB_LINK_TEXT_MAX;
}

bool rb_gateway_endpoint(struct rb_slice url, struct rb_endpoint *ret_endpoint)
{
    char text[RB_ENDPOINT_TEXT_MAX];
    if (!is_word(url)) {
        return false;
    }
    (void)snprintf(text, sizeof(text), "nats-route://%.*s", RB_S_ARG(url));
    return rb_endpoint_parse(rb_slice_text(text), ret_endpoint);
}

static void add_url(struct remote_cluster *remote, struct rb_slice url)
{
    struct rb_endpoint endpoint;
    if (remote->url_count == RB_GATEWAY_URLS_MAX ||
        url.len >= sizeof(remote->urls) - remote->url_bytes ||
        !rb_gateway_endpoint(url, &endpoint)) {
        return;
    }
    for (size_t at = 0; at < remote->url_bytes; at += strlen(remote->urls + at) + 1) {
        if (rb_is_text(remote->urls + at, url)) {
            return;
        }
    }
    memcpy(remote->urls + remote->url_bytes, url.ptr, url.len);
    remote->url_bytes += url.len;
    remote->urls[remote->url_bytes++] = '\0';
    remote->url_count++;
}

static void add_urls(struct remote_cluster *remote, const struct rb_info *info)
{
    for (uint32_t i = 0; i < info->gateway_urls.count && i < RB_GATEWAY_URLS_MAX; i++) {
        add_url(remote, info->gateway_urls.items[i]);
    }
}

static void keep_urls(struct remote_cluster *remote, uint32_t count)
{
    remote->url_bytes = 0;
    for (remote->url_count = 0; remote->url_count < count; remote->url_count++) {
        remote->url_bytes += strlen(remote->urls + remote->url_bytes) + 1;
    }
}

static void copy_urls(const struct remote_cluster *remote, struct rb_gateway_urls *urls)
{
    memcpy(urls->name, remote->about.name, sizeof(urls->name));
    memcpy(urls->text, remote->urls, remote->url_bytes);
    urls->count = remote->url_count;
    urls->configured_count = remote->configured_count;
    for (size_t i = 0, at = 0; i < urls->count; at += urls->items[i++].len + 1) {
        urls->items[i] = rb_slice_text(urls->text + at);
    }
}

void rb_gateway_table_urls(struct rb_gateway_table *table, uint32_t number,
                           struct rb_gateway_urls *ret_urls)
{
    pthread_mutex_lock(&table->lock);
    copy_urls(&table->remotes[number], ret_urls);
    pthread_mutex_unlock(&table->lock);
}

/* Clusters come and go */

/* Returns the cluster of that name, which gets a number if `may_add`; NULL: it has none. */
static struct remote_cluster *find_cluster(struct rb_gateway_table *table, struct rb_slice name,
                                           bool may_add)
{
    struct remote_cluster *unused = NULL;
    if (!is_word(name) || rb_is_text(table->name, name)) {
        return NULL;
    }
    for (uint32_t i = RB_GATEWAYS_MAX; i-- > 0;) {
        struct remote_cluster *remote = &table->remotes[i];
        if (rb_is_text(remote->about.name, name)) {
            return remote;
        }
        unused = may_add && remote->about.name[0] == '\0' ? remote : unused;
    }
    if (unused != NULL) {
        rb_copy_text(unused->about.name, name);
        unused->about.ref.number = (uint32_t)(unused - table->remotes);
        unused->about.ref.generation++;
    }
    return unused;
}

static void clear(struct remote_cluster *remote)
{
    remote->about = (struct rb_gateway_about){ .ref = remote->about.ref };
    remote->about.ref.generation++;
    remote->configured_count = 0;
    keep_urls(remote, 0);
    for (int i = 0; i < 2; i++) {
        atomic_store(&remote->msgs[i], 0);
        atomic_store(&remote->bytes[i], 0);
    }
}

bool rb_gateway_table_configure(struct rb_gateway_table *table, const char *name,
                                const struct rb_cluster_route *urls, uint32_t url_count)
{
    struct rb_gateway_urls before;
    char text[RB_ENDPOINT_TEXT_MAX];
    pthread_mutex_lock(&table->lock);
    struct remote_cluster *remote = find_cluster(table, rb_slice_text(name), true);
    if (remote != NULL) {
        copy_urls(remote, &before);
        keep_urls(remote, 0);
        for (uint32_t i = 0; i < url_count; i++) {
            const struct rb_endpoint endpoint = rb_endpoint_of(urls[i].host, urls[i].port);
            add_url(remote, rb_slice_text(rb_endpoint_format(&endpoint, text)));
        }
        remote->about.configured = true;
        remote->configured_count = remote->url_count;
        for (uint32_t i = before.configured_count; i < before.count; i++) {
            add_url(remote, before.items[i]);
        }
    }
    unlock(table, true);
    return remote != NULL;
}

void rb_gateway_table_remove(struct rb_gateway_table *table, struct rb_gateway_ref ref)
{
    struct remote_cluster *remote = lock(table, ref);
    if (remote != NULL) {
        clear(remote);
    }
    unlock(table, true);
}

bool rb_gateway_table_forget(struct rb_gateway_table *table, struct rb_gateway_ref ref)
{
    struct remote_cluster *remote = lock(table, ref);
    bool goes = remote != NULL && !remote->about.configured && remote->about.inbound_count == 0;
    if (goes) {
        clear(remote);
    }
    unlock(table, goes);
    return goes;
}

void rb_gateway_table_drop_urls(struct rb_gateway_table *table, struct rb_gateway_ref ref)
{
    struct remote_cluster *remote = lock(table, ref);
    if (remote != NULL) {
        keep_urls(remote, remote->configured_count);
    }
    unlock(table, false);
}

void rb_gateway_table_set_login(struct rb_gateway_table *table, struct rb_login_mark mark,
                                bool demands)
{
    pthread_mutex_lock(&table->lock);
    table->mark = mark;
    table->demands_mark = demands;
    const bool changed = atomic_fetch_add(&table->logins, 1) > 0;
    unlock(table, changed);
}

uint64_t rb_gateway_table_logins(const struct rb_gateway_table *table)
{
    const uint64_t count = atomic_load(&table->logins);
    return count - (count > 0);
}

static struct remote_cluster *learn(struct rb_gateway_table *table, const struct rb_info *info)
{
    struct remote_cluster *remote =
        find_cluster(table, info->gateway, !table->options.reject_unknown);
    if (remote != NULL && remote->about.outbound.cid == 0) { /* else its server knows better */
        add_urls(remote, info);
    }
    return remote;
}

void rb_gateway_table_learn(struct rb_gateway_table *table, const struct rb_info *info)
{
    pthread_mutex_lock(&table->lock);
    const bool ignored = table->demands_mark && rb_login_mark_differs(&table->mark, info->nonce);
    struct remote_cluster *const remote = ignored ? NULL : learn(table, info);
    if (remote != NULL) {
        remote->about.mentions++;
    }
    unlock(table, remote != NULL && remote->about.outbound.cid == 0);
}

bool rb_gateway_table_gossip(struct rb_gateway_table *table, uint64_t *after,
                             struct rb_gateway_urls *urls, struct rb_info *info)
{
    const struct remote_cluster *next = NULL;
    pthread_mutex_lock(&table->lock);
    for (uint32_t i = 0; i < RB_GATEWAYS_MAX && *after < table->order; i++) {
        const struct remote_cluster *remote = &table->remotes[i];
        if (remote->about.outbound.cid != 0 && remote->order > *after &&
            (next == NULL || remote->order < next->order)) {
            next = remote;
        }
    }
    *after = next == NULL ? table->order : next->order;
    if (next != NULL) {
        copy_urls(next, urls);
        urls->mark = table->mark;
        info->gateway = rb_slice_text(urls->name);
        info->gateway_urls.items = urls->items;
        info->gateway_urls.count = urls->count;
        info->gateway_cmd = RB_GATEWAY_GOSSIP;
    }
    pthread_mutex_unlock(&table->lock);
    return next != NULL;
}

/* Connections */

bool rb_gateway_table_arrive(struct rb_gateway_table *table, const struct rb_info *info,
                             struct rb_gateway_ref *ret_ref)
{
    pthread_mutex_lock(&table->lock);
    struct remote_cluster *remote = learn(table, info);
    if (remote != NULL) {
        struct rb_gateway_about *about = &remote->about;
        about->inbound_count++;
        about->arrivals++;
        if (!about->configured && about->outbound.cid != 0) {
            remote->order =
                ++table->order; /* a server that refused its old login has forgotten it */
        }
        if (rb_is_text(about->outbound.server_name, info->server_name) &&
            !rb_is_text(about->outbound.server_id, info->server_id)) {
            about->superseded_cid = about->outbound.cid;
            add_urls(remote, info);
        }
        *ret_ref = about->ref;
    }
    unlock(table, remote != NULL);
    return remote != NULL;
}

void rb_gateway_table_depart(struct rb_gateway_table *table, struct rb_gateway_ref ref)
{
    struct remote_cluster *remote = lock(table, ref);
    if (remote != NULL) {
        remote->about.inbound_count--;
    }
    unlock(table, false);
}

void rb_gateway_table_set_outbound(struct rb_gateway_table *table, struct rb_gateway_ref ref,
                                   const struct rb_gateway_outbound *outbound)
{
    struct remote_cluster *remote = lock(table, ref);
    if (remote != NULL) {
        remote->order = remote->about.outbound.cid == 0 ? ++table->order : remote->order;
        remote->about.outbound = *outbound;
    }
    unlock(table, true);
}

void rb_gateway_table_set_urls(struct rb_gateway_table *table, struct rb_gateway_ref ref,
                               const struct rb_info *info)
{
    struct remote_cluster *remote = lock(table, ref);
    bool sets = remote != NULL && info->gateway_urls.count > 0;
    if (sets) {
        keep_urls(remote, remote->configured_count);
        add_urls(remote, info);
        remote->order = ++table->order;
    }
    unlock(table, sets);
}

void rb_gateway_table_set_shared(struct rb_gateway_table *table,
                                 bool (*has)(const void *ctx, const char *name), const void *ctx)
{
    bool changed = false;
    pthread_mutex_lock(&table->lock);
    for (uint32_t i = 0; i < RB_GATEWAYS_MAX; i++) {
        struct rb_gateway_about *about = &table->remotes[i].about;
        bool shared = about->name[0] != '\0' && has(ctx, about->name);
        changed |= shared != about->shared;
        about->shared = shared;
    }
    unlock(table, changed);
}

void rb_gateway_table_count(struct rb_gateway_table *table, uint32_t number, bool outbound,
                            uint64_t msgs, uint64_t bytes)
{
    struct remote_cluster *remote = &table->remotes[number];
    atomic_fetch_add_explicit(&remote->msgs[outbound], msgs, memory_order_relaxed);
    atomic_fetch_add_explicit(&remote->bytes[outbound], bytes, memory_order_relaxed);
}
