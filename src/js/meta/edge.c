/* edge.c - whether this server's meta group is a hub's, and which accounts the server then serves.
 *
 * 1. Edges neither found their hub's meta group nor vote in it. So one founder or voter on this side
 *    of the leaf node links shows that the group is this side's own.
 * 2. An edge tells the meta leader its accounts in a Bloom filter. A stream that it gets by a false
 *    match is one without a binding (home/rebind.c).
 * 3. The store says that its meta group is a hub's, also when the configuration has lost the remote. A rescue
 *    by such a server would give the hub's records to local accounts of the same names.
 */
#include "core/account/bindings.h"
#include "core/deliver/extension.h"
#include "js/lifecycle/lifecycle.h"
#include "js/meta/meta_inside.h"
#include "js/states.h"

#define HASHES 4u

bool rb_js_other_is_near(const struct rb_js_meta *meta, const struct rb_js_other *other)
{
    return rb_extension_is_near(meta->js->core, rb_slice_text(other->facts.server.cluster));
}

static bool is_near(const struct rb_js_meta *meta, uint64_t node)
{
    const struct rb_js_other *const other = rb_js_other_of(meta, node);
    return node == meta->js->node || (other != NULL && rb_js_other_is_near(meta, other));
}

/* Invariant 1. */
static bool is_own_group(const struct rb_js_meta *meta)
{
    const struct rb_js_identity *const identity = &meta->identity;
    const struct rb_js_stream *const stream = rb_js_meta_stream(meta);
    const bool current = stream != NULL && rb_js_stream_group_number(stream) == identity->cluster;
    struct rb_raft_progress member;
    bool found = false;
    for (uint32_t i = 0; i < identity->founders.count; i++) {
        found |= is_near(meta, identity->founders.member[i].id.node);
    }
    for (uint32_t i = 0; current && rb_js_group_member(&stream->group, i, &member); i++) {
        found |= member.member.voter && is_near(meta, member.member.id.node);
    }
    return found;
}

static uint32_t bit_of(struct rb_slice account, uint32_t round)
{
    return (uint16_t)(rb_slice_hash(account) >> 16 * round) % (64u * RB_JS_FILTER_WORDS);
}

bool rb_js_server_serves(const struct rb_js_server *server, const struct rb_js_account *account)
{
    bool found = true;
    for (uint32_t i = 0; server->filter_words > 0 && i < HASHES; i++) {
        const uint32_t bit = bit_of(account->ledger->name, i);
        found &= (server->accounts[bit / 64] >> bit % 64 & 1) != 0;
    }
    return found;
}

/* Invariant 2. In operator mode accounts need no binding. */
static void list_accounts(const struct rb_core *core, struct rb_js_server *server)
{
    const bool lists = core->bindings.hub_names && core->settings->policy->trust == NULL;
    const struct rb_slice hub = rb_bindings_js_hub(core);
    const struct rb_binding *one;
    server->filter_words = lists ? RB_JS_FILTER_WORDS : 0;
    memset(server->accounts, 0, sizeof(server->accounts));
    for (uint32_t at = 0; lists && (one = rb_binding_at(core, at)) != NULL; at++) {
        const bool counts = one->counts && rb_slice_equal(rb_slice_text(one->hub), hub);
        for (uint32_t i = 0; counts && i < HASHES; i++) {
            const uint32_t bit = bit_of(rb_slice_text(one->js_name), i);
            server->accounts[bit / 64] |= UINT64_C(1) << bit % 64;
        }
    }
}

static bool is_noted_as_hubs(const struct rb_js_meta *meta)
{
    const struct rb_js_stream *const stream = rb_js_meta_stream(meta);
    return stream != NULL && rb_js_has_state(meta->js->log, stream->group.options.id,
                                             RB_JS_STATE_HUB_NAME, meta->identity.cluster);
}

/* Invariant 3. After an error the next call tries again. */
static void note_owner(const struct rb_js_meta *meta)
{
    const struct rb_js_stream *const stream = rb_js_meta_stream(meta);
    const uint64_t cluster = meta->identity.cluster;
    if (stream == NULL || cluster == 0) {
        return;
    }
    const uint64_t group = stream->group.options.id;
    const struct rb_js_other *const leader =
        rb_js_other_of(meta, rb_js_group_status(&stream->group).leader.node);
    const bool noted = is_noted_as_hubs(meta), own = meta->form->own_cluster != 0;
    if (noted && own) {
        (void)rb_js_states_remove(meta->js, group, RB_JS_STATE_HUB_NAME, cluster);
    } else if (!noted && !own && meta->js->core->bindings.hub_names && leader != NULL &&
               !rb_js_other_is_near(meta, leader)) {
        (void)rb_js_states_put(meta->js, group, RB_JS_STATE_HUB_NAME, cluster, RB_S("h"));
    }
}

bool rb_js_edge_has_left_hub(const struct rb_js_meta *meta)
{
    return !meta->js->core->bindings.edge && is_noted_as_hubs(meta);
}

void rb_js_edge_tend(struct rb_js_meta *meta)
{
    struct rb_js_meta_form *const form = meta->form;
    if (form->own_cluster != meta->identity.cluster) {
        form->own_cluster = is_own_group(meta) ? meta->identity.cluster : 0;
    }
    rb_bindings_set_own_jetstream(meta->js->core, form->own_cluster != 0);
    note_owner(meta);
    list_accounts(meta->js->core, &form->own.server);
}

void rb_js_meta_rebound(struct rb_js *js)
{
    if (js->meta != NULL && js->meta->form != NULL) {
        js->meta->form->due_ns = 0;
    }
}
