/* permissions.c - the permissions of routes. As in nats-server they are a user's, with `import` in the
 * place of publish and `export` in that of subscribe:
 *
 * 1. A peer's interest is taken if an allow covers all of it and no deny does: "a.*" does not allow
 *    "a.>". A deny that covers a part holds back those messages.
 * 2. For import the wildcards of a subscription are words like others: ">" is not part of "in.>".
 * 3. Without memory for the lists nothing passes.
 */
#include "cluster/route/route_inside.h"

#include "core/account/perms.h"

#define HASH_FACTOR UINT64_C(0x9e3779b97f4a7c15)

uint64_t rb_routes_hash_subjects(uint64_t hash, const struct rb_slice *subjects, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        hash = (hash ^ rb_slice_hash(subjects[i])) * HASH_FACTOR;
    }
    return (hash ^ count) * HASH_FACTOR;
}

static struct rb_perm_list fill(struct rb_perm_entry **at, const struct rb_slice *subjects,
                                uint32_t count)
{
    struct rb_perm_list list = { .entries = *at, .count = count, .set = count > 0 };
    for (uint32_t i = 0; i < count; i++) {
        *(*at)++ = (struct rb_perm_entry){ .subject = subjects[i] };
    }
    return list;
}

/* Returns the lists of the current options, which have some; NULL: memory refused. */
static struct rb_perms *perms_of(struct rb_routes *routes)
{
    const struct rb_cluster_options *options = rb_routes_options(routes);
    if (routes->perms_of == options) {
        return routes->perms;
    }
    const struct rb_cluster_subjects *in = &options->import, *out = &options->export;
    struct rb_core *core = routes->core;
    size_t count = (size_t)in->allow_count + in->deny_count + out->allow_count + out->deny_count;
    size_t bytes = (count + 1) * sizeof(struct rb_perm_entry);
    struct rb_perm_entry *entries = rb_alloc(core->budget, bytes), *at = entries;
    rb_routes_drop_permissions(routes);
    if (entries != NULL) {
        struct rb_permissions lists = { .publish_allow = fill(&at, in->allow, in->allow_count) };
        lists.publish_deny = fill(&at, in->deny, in->deny_count);
        lists.subscribe_allow = fill(&at, out->allow, out->allow_count);
        lists.subscribe_deny = fill(&at, out->deny, out->deny_count);
        if (rb_perms_create(core->budget, &lists, &routes->perms) == RB_OK) {
            routes->perms_of = options;
        }
        rb_free(core->budget, entries, bytes);
    }
    if (routes->perms == NULL && rb_core_may_log(core, &core->err_limit)) {
        rb_log_err(core->log, "memory budget spent: the cluster's permissions let nothing pass");
    }
    return routes->perms;
}

void rb_routes_drop_permissions(struct rb_routes *routes)
{
    rb_perms_release(routes->perms);
    routes->perms = NULL;
    routes->perms_of = NULL;
}

bool rb_route_may_import(const struct rb_route *route, struct rb_slice subject)
{
    struct rb_routes *const routes = route->routes;
    return !rb_routes_options(routes)->has_import ||
           (perms_of(routes) != NULL && rb_perms_publish(routes->perms, subject));
}

bool rb_route_may_export(const struct rb_route *route, struct rb_slice subject)
{
    struct rb_routes *const routes = route->routes;
    return !rb_routes_options(routes)->has_export ||
           (perms_of(routes) != NULL &&
            rb_perms_subscribe(routes->perms, subject, RB_S("")) != RB_SUB_DENIED);
}

bool rb_routes_may_send(struct rb_routes *routes, struct rb_slice subject)
{
    return perms_of(routes) != NULL && rb_perms_deliver(routes->perms, subject, RB_S(""));
}
