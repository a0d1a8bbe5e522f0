/* bindings.c - see bindings.h. */
#include "core/account/bindings.h"

#include <stdio.h>

#include "auth/nkey.h"
#include "proto/node_hash.h"

struct rb_bindings {
    _Atomic uint32_t ref_count;
    uint32_t count, cap;
    char js_hub[RB_BINDING_TEXT_MAX];
    struct rb_binding items[];
};

static bool is(const char *text, struct rb_slice name)
{
    return name.len > 0 && rb_slice_equal(rb_slice_text(text), name);
}

/* Changes */

static size_t bytes_for(uint32_t cap)
{
    return sizeof(struct rb_bindings) + cap * sizeof(struct rb_binding);
}

void rb_bindings_release(struct rb_bindings *bindings)
{
    if (bindings != NULL && atomic_fetch_sub(&bindings->ref_count, 1) == 1) {
        rb_free(NULL, bindings, bytes_for(bindings->cap));
    }
}

/* Invariant 2: true if `a` shares an account with `b`, and counts rather than that. */
static bool displaces(const struct rb_binding *a, const struct rb_binding *b)
{
    const int local = strcmp(a->local, b->local), remote = strcmp(a->remote, b->remote);
    if ((local != 0 && remote != 0) || a->remote[0] == '\0' || strcmp(a->hub, b->hub) != 0) {
        return false;
    }
    const bool equal = strcmp(a->local, a->remote) == 0;
    return equal != (strcmp(b->local, b->remote) == 0) ? equal
           : local + remote != 0                       ? local + remote < 0
                                                       : a->up && !b->up;
}

/* One that has counted so far need only be compared with the new one. */
static void choose(struct rb_bindings *list, const struct rb_binding *added)
{
    for (uint32_t i = 0; i < list->count; i++) {
        struct rb_binding *const one = &list->items[i];
        const bool counted = one->counts;
        one->counts = one->remote[0] != '\0' && !displaces(added, one);
        for (uint32_t k = 0; !counted && one->counts && k < list->count; k++) {
            one->counts = !displaces(&list->items[k], one);
        }
    }
}

/* The first hub that extends stays the only one. NULL: no memory. */
static struct rb_bindings *copy_with(const struct rb_bindings *old,
                                     const struct rb_binding *binding)
{
    const uint32_t count = old == NULL ? 0 : old->count;
    struct rb_bindings *const list = rb_alloc(NULL, bytes_for(count + 1));
    if (list == NULL) {
        return NULL;
    }
    list->ref_count = 1;
    list->cap = count + 1;
    for (uint32_t i = 0; i <= count; i++) {
        const struct rb_binding *const one = i < count ? &old->items[i] : binding;
        if (i < count ? one->key == binding->key : one->local[0] == '\0') {
            continue;
        }
        list->items[list->count++] = *one;
        if (one->extends &&
            (list->js_hub[0] == '\0' || (old != NULL && strcmp(one->hub, old->js_hub) == 0))) {
            memcpy(list->js_hub, one->hub, sizeof(one->hub));
        }
    }
    choose(list, binding);
    return list;
}

static void count_change(struct rb_core *core)
{
    core->account_table->binding_changes++;
    core->bindings.wakes = true;
}

void rb_bindings_set(struct rb_core *core, const struct rb_binding *binding)
{
    struct rb_account_table *const table = core->account_table;
    pthread_mutex_lock(&table->lock);
    struct rb_bindings *const old = table->bindings, *const list = copy_with(old, binding);
    table->bindings = list;
    pthread_mutex_unlock(&table->lock);
    rb_bindings_release(old);
    count_change(core);
    if (list == NULL) {
        rb_log_err(core->log, "out of memory: no account is bound until its remote connects again");
    }
}

void rb_bindings_set_own_jetstream(struct rb_core *core, bool own)
{
    if (atomic_exchange(&core->account_table->own_jetstream, own) != own && core->bindings.edge) {
        count_change(core);
    }
}

bool rb_bindings_refresh(struct rb_core *core)
{
    struct rb_account_table *const table = core->account_table;
    struct rb_core_bindings *const own = &core->bindings;
    const uint32_t changes = table->binding_changes;
    own->edge |= core->settings->may_be_edge;
    const bool hub_names = own->edge && !table->own_jetstream;
    if (changes == own->changes && hub_names == own->hub_names) {
        return false;
    }
    rb_bindings_release(own->list);
    pthread_mutex_lock(&table->lock);
    own->list = table->bindings;
    if (own->list != NULL) {
        own->list->ref_count++;
    }
    pthread_mutex_unlock(&table->lock);
    own->changes = changes;
    own->hub_names = hub_names;
    core->beyond_cluster |= hub_names; /* requests are refused on that way, also without a link */
    return true;
}

/* Names across a link */

const struct rb_binding *rb_binding_at(const struct rb_core *core, uint32_t index)
{
    const struct rb_bindings *const list = core->bindings.list;
    return list != NULL && index < list->count ? &list->items[index] : NULL;
}

const struct rb_binding *rb_binding_find(const struct rb_core *core, struct rb_slice hub,
                                         struct rb_slice name, bool local)
{
    const struct rb_binding *one;
    for (uint32_t i = 0; (one = rb_binding_at(core, i)) != NULL; i++) {
        if (one->counts && is(local ? one->local : one->remote, name) && is(one->hub, hub)) {
            break;
        }
    }
    return one;
}

bool rb_binding_is_global(const struct rb_core *core, struct rb_slice hub, struct rb_slice name)
{
    bool global = core->settings->policy->trust != NULL && rb_nkey_is_id(name, RB_NKEY_ACCOUNT);
    const struct rb_binding *one;
    for (uint32_t i = 0; global && (one = rb_binding_at(core, i)) != NULL; i++) {
        global = (one->hub[0] != '\0' && hub.len > 0 && !is(one->hub, hub)) ||
                 is(one->local, name) == is(one->remote, name);
    }
    return global;
}

struct rb_slice rb_binding_subject(const char *prefix, const char *server_id, struct rb_slice name,
                                   char out[RB_LINK_SUBJECT_MAX])
{
    char server[RB_NODE_HASH_LEN + 1], account[RB_NODE_HASH_LEN + 1];
    rb_node_hash(rb_slice_text(server_id), server);
    rb_node_hash(name, account);
    (void)snprintf(out, RB_LINK_SUBJECT_MAX, "%s%s%s", prefix, server, account);
    return rb_slice_text(out);
}

struct rb_slice rb_unbound_name(struct rb_slice name, char out[RB_UNBOUND_NAME_MAX])
{
    const int len = snprintf(out, RB_UNBOUND_NAME_MAX, RB_UNBOUND_PREFIX "%.*s", RB_S_ARG(name));
    return rb_slice_of(out, len < RB_UNBOUND_NAME_MAX ? (size_t)len : 0);
}

/* JetStream names */

struct rb_slice rb_bindings_js_hub(const struct rb_core *core)
{
    return core->bindings.list == NULL ? RB_S("") : rb_slice_text(core->bindings.list->js_hub);
}

bool rb_binding_is_awaited(const struct rb_core *core, struct rb_slice local)
{
    bool found = rb_bindings_js_hub(core).len == 0;
    const struct rb_binding *one;
    for (uint32_t i = 0; (one = rb_binding_at(core, i)) != NULL; i++) {
        found |= one->js_name[0] == '\0' && is(one->local, local);
    }
    return found;
}

struct rb_slice rb_bindings_local_name(const struct rb_core *core, struct rb_slice js_name,
                                       char out[RB_UNBOUND_NAME_MAX])
{
    if (!core->bindings.hub_names) {
        return js_name;
    }
    const struct rb_slice hub = rb_bindings_js_hub(core);
    const struct rb_binding *one;
    for (uint32_t i = 0; (one = rb_binding_at(core, i)) != NULL; i++) {
        if (is(one->js_name, js_name) && one->counts && is(one->hub, hub)) {
            return rb_slice_text(one->local);
        }
    }
    return rb_binding_is_global(core, hub, js_name) &&
                   rb_binding_find(core, hub, js_name, true) == NULL
               ? js_name
               : rb_unbound_name(js_name, out);
}

struct rb_slice rb_bindings_js_name(const struct rb_core *core, struct rb_slice local)
{
    if (!core->bindings.hub_names) {
        return local;
    }
    const struct rb_binding *const one =
        rb_binding_find(core, rb_bindings_js_hub(core), local, true);
    const size_t skip = rb_is_unbound_name(local) ? strlen(RB_UNBOUND_PREFIX) : 0;
    const struct rb_slice name =
        one != NULL ? rb_slice_text(one->js_name) : rb_slice_of(local.ptr + skip, local.len - skip);
    char text[RB_UNBOUND_NAME_MAX];
    return rb_slice_equal(rb_bindings_local_name(core, name, text), local) ? name : RB_S("");
}

struct rb_account *rb_bindings_js_account(struct rb_core *core, struct rb_slice js_name)
{
    char text[RB_UNBOUND_NAME_MAX];
    const struct rb_slice name = rb_bindings_local_name(core, js_name, text);
    struct rb_account *const account = rb_account_find(core, name);
    return account != NULL || name.len == 0 ? account
                                            : rb_account_named(core, name, RB_ACCOUNTS_MAX);
}

struct rb_account *rb_bindings_find_js_account(struct rb_core *core, struct rb_slice js_name)
{
    char text[RB_UNBOUND_NAME_MAX];
    const struct rb_slice name = rb_bindings_local_name(core, js_name, text);
    return rb_is_unbound_name(name) ? rb_account_named(core, name, RB_ACCOUNTS_MAX)
                                    : rb_account_find(core, name);
}
