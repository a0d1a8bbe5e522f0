/* asset.c - the streams of a cluster, by account and name. */
#include "js/meta/asset.h"

#include <stdio.h>
#include <string.h>

#include "js/meta/assign.h"
#include "js/meta/claims.h"
#include "js/stream/stream.h"
#include "proto/node_hash.h"

#define ARENA_BYTES 256 /* small, since every server keeps one for each stream */
#define COUNT(array) (uint32_t)(sizeof(array) / sizeof((array)[0]))

static const struct rb_doc_field answer_fields[] = {
    { "type", RB_DOC_STRING, 0, offsetof(struct rb_js_asset_answer, type) },
    { "reply", RB_DOC_STRING, 0, offsetof(struct rb_js_asset_answer, reply) },
    { "client", RB_DOC_STRING, RB_DOC_OMIT, offsetof(struct rb_js_asset_answer, client) },
    { "existed", RB_DOC_BOOL, RB_DOC_OMIT, offsetof(struct rb_js_asset_answer, existed) },
    { "of_system", RB_DOC_BOOL, RB_DOC_OMIT, offsetof(struct rb_js_asset_answer, of_system) },
};
static const struct rb_doc_type answer_type = { "AssetAnswer", sizeof(struct rb_js_asset_answer),
                                                answer_fields, COUNT(answer_fields) };

static const struct rb_doc_field origin_fields[] = {
    { "since", RB_DOC_U64, 0, offsetof(struct rb_js_asset_origin, since) },
    { "members", RB_DOC_STRINGS, 0, offsetof(struct rb_js_asset_origin, members) },
    { "num_replicas", RB_DOC_INT, 0, offsetof(struct rb_js_asset_origin, num_replicas) },
    { "placement", RB_DOC_OBJECT, RB_DOC_OMIT, offsetof(struct rb_js_asset_origin, placement), NULL,
      &rb_js_placement_type },
};
static const struct rb_doc_type origin_type = { "AssetOrigin", sizeof(struct rb_js_asset_origin),
                                                origin_fields, COUNT(origin_fields) };

static const struct rb_doc_field rescue_fields[] = {
    { "number", RB_DOC_U64, 0, offsetof(struct rb_js_asset_rescue, number) },
    { "server", RB_DOC_STRING, 0, offsetof(struct rb_js_asset_rescue, server) },
    { "compared", RB_DOC_STRINGS, RB_DOC_OMIT, offsetof(struct rb_js_asset_rescue, compared) },
    { "unasked", RB_DOC_BOOL, RB_DOC_OMIT, offsetof(struct rb_js_asset_rescue, unasked) },
};
static const struct rb_doc_type rescue_type = { "AssetRescue", sizeof(struct rb_js_asset_rescue),
                                                rescue_fields, COUNT(rescue_fields) };

static const struct rb_doc_field asset_fields[] = {
    { "account", RB_DOC_STRING, 0, offsetof(struct rb_js_asset_doc, account) },
    { "config", RB_DOC_INLINE, 0, offsetof(struct rb_js_asset_doc, config), NULL,
      &rb_js_stream_config_type },
    { "number", RB_DOC_U64, RB_DOC_OMIT, offsetof(struct rb_js_asset_doc, number) },
    { "created", RB_DOC_U64, 0, offsetof(struct rb_js_asset_doc, created) },
    { "members", RB_DOC_STRINGS, 0, offsetof(struct rb_js_asset_doc, members) },
    { "leaving", RB_DOC_STRINGS, RB_DOC_OMIT, offsetof(struct rb_js_asset_doc, leaving) },
    { "dropping", RB_DOC_STRINGS, RB_DOC_OMIT, offsetof(struct rb_js_asset_doc, dropping) },
    { "first", RB_DOC_STRING, RB_DOC_OMIT, offsetof(struct rb_js_asset_doc, first) },
    { "first_config", RB_DOC_OBJECT, RB_DOC_OMIT, offsetof(struct rb_js_asset_doc, first_config),
      NULL, &rb_js_stream_config_type },
    { "origin", RB_DOC_OBJECT, RB_DOC_OMIT, offsetof(struct rb_js_asset_doc, origin), NULL,
      &origin_type },
    { "rescue", RB_DOC_OBJECT, RB_DOC_OMIT, offsetof(struct rb_js_asset_doc, rescue), NULL,
      &rescue_type },
    { "preferred", RB_DOC_STRING, RB_DOC_OMIT, offsetof(struct rb_js_asset_doc, preferred) },
    { "consumers", RB_DOC_STRING, RB_DOC_OMIT, offsetof(struct rb_js_asset_doc, consumers) },
    { "shared", RB_DOC_BOOL, RB_DOC_OMIT, offsetof(struct rb_js_asset_doc, shared) },
    { "deleted", RB_DOC_BOOL, RB_DOC_OMIT, offsetof(struct rb_js_asset_doc, deleted) },
    { "restored", RB_DOC_OBJECT, RB_DOC_OMIT, offsetof(struct rb_js_asset_doc, restored), NULL,
      &rb_js_stream_config_type },
    { "answer", RB_DOC_OBJECT, 0, offsetof(struct rb_js_asset_doc, answer), NULL, &answer_type },
};
const struct rb_doc_type rb_js_asset_type = { "Asset", sizeof(struct rb_js_asset_doc), asset_fields,
                                              COUNT(asset_fields) };

uint64_t rb_js_server_number(struct rb_slice name)
{
    char hash[RB_NODE_HASH_LEN + 1];
    rb_node_hash(name, hash);
    struct rb_reader in = rb_reader_over(rb_slice_of(hash, RB_NODE_HASH_LEN));
    return rb_read_u64(&in);
}

struct rb_js_asset *rb_js_asset_any(const struct rb_js_account *account, struct rb_slice name)
{
    return rb_map_find(&account->asset_map, rb_slice_hash(name), name);
}

struct rb_js_asset *rb_js_asset_find(const struct rb_js_account *account, struct rb_slice name)
{
    struct rb_js_asset *asset = rb_js_asset_any(account, name);
    return asset == NULL || asset->doc->deleted ? NULL : asset;
}

bool rb_js_asset_names(const struct rb_doc_strings *servers, struct rb_slice name)
{
    for (uint32_t i = 0; i < servers->count; i++) {
        if (rb_slice_equal(servers->items[i], name)) {
            return true;
        }
    }
    return false;
}

bool rb_js_asset_drops(const struct rb_js_asset *asset, struct rb_slice server, uint64_t created_ns)
{
    char text[RB_JS_DROP_MAX];
    return rb_js_asset_names(&asset->doc->dropping, rb_js_asset_drop(text, server, created_ns));
}

bool rb_js_asset_outdates(const struct rb_js_asset *asset, const struct rb_js_stream *stream)
{
    const struct rb_js_asset_doc *doc = asset->doc;
    uint64_t number = rb_js_stream_group_number(stream);
    return doc->rescue != NULL && !doc->deleted && stream->created_ns == doc->created &&
           number != 0 && number <= doc->rescue->number;
}

struct rb_slice rb_js_asset_drop(char out[RB_JS_DROP_MAX], struct rb_slice server,
                                 uint64_t created_ns)
{
    int len = snprintf(out, RB_JS_DROP_MAX, "%.*s %llu", RB_S_ARG(server),
                       (unsigned long long)created_ns);
    return rb_slice_of(out, (size_t)len);
}

static bool same_name(const void *item, struct rb_slice key)
{
    return rb_slice_equal(((const struct rb_js_asset *)item)->doc->config.name, key);
}

static uint64_t hash_name(const void *item)
{
    return rb_slice_hash(((const struct rb_js_asset *)item)->doc->config.name);
}

static struct rb_js_asset *make(struct rb_js_account *account, const struct rb_js_asset_doc *doc)
{
    struct rb_js *js = account->js;
    if (account->assets.next == NULL) {
        rb_list_init(&account->assets);
        rb_map_init(&account->asset_map, js->budget, 0, same_name, hash_name);
    }
    struct rb_js_asset *asset = rb_alloc(js->budget, sizeof(*asset));
    if (asset == NULL) {
        return NULL;
    }
    asset->account = account;
    asset->doc = doc;
    rb_list_init(&asset->untold);
    rb_list_init(&asset->drop);
    rb_list_init(&asset->round);
    if (rb_map_insert(&account->asset_map, hash_name(asset), asset) != RB_OK) {
        rb_free(js->budget, asset, sizeof(*asset));
        return NULL;
    }
    struct rb_list *at = account->assets.prev;
    while (at != &account->assets &&
           rb_slice_order(RB_CONTAINER(at, struct rb_js_asset, link)->doc->config.name,
                          doc->config.name) > 0) {
        at = at->prev;
    }
    rb_list_append(at->next, &asset->link); /* before the one that follows */
    return asset;
}

enum rb_err rb_js_asset_set(struct rb_js_account *account, const struct rb_js_asset_doc *doc,
                            uint64_t version, struct rb_js_asset **ret_asset)
{
    struct rb_arena *arena;
    if (rb_arena_create(ARENA_BYTES, &arena) != RB_OK) {
        return RB_ERR_MEMORY;
    }
    struct rb_js_asset_doc *copy = rb_arena_take(arena, sizeof(*copy));
    struct rb_js_asset *asset = NULL;
    const struct rb_js_asset_doc *before = NULL;
    if (copy != NULL && rb_doc_copy(arena, &rb_js_asset_type, doc, copy)) {
        asset = rb_js_asset_any(account, doc->config.name);
        before = asset == NULL ? NULL : asset->doc;
        asset = asset == NULL ? make(account, copy) : asset;
    }
    if (asset == NULL) {
        rb_arena_destroy(arena);
        return RB_ERR_MEMORY;
    }
    rb_js_claims_change(account, before, copy);
    if (asset->arena != NULL) {
        rb_arena_destroy(asset->arena);
    }
    asset->arena = arena;
    asset->doc = copy;
    asset->version = version;
    asset->known_ns = account->js->now_ns;
    if (ret_asset != NULL) {
        *ret_asset = asset;
    }
    return RB_OK;
}

void rb_js_asset_free(struct rb_js_asset *asset)
{
    struct rb_js_account *account = asset->account;
    rb_js_assign_end(asset);
    (void)rb_map_remove(&account->asset_map, hash_name(asset), asset);
    rb_list_remove(&asset->link);
    rb_list_remove(&asset->untold);
    rb_list_remove(&asset->drop);
    rb_list_remove(&asset->round);
    rb_js_claims_change(account, asset->doc, NULL);
    if (rb_list_empty(&account->assets)) {
        rb_js_claims_forget(account);
    }
    rb_arena_destroy(asset->arena);
    rb_free(account->js->budget, asset, sizeof(*asset));
}

void rb_js_assets_free(struct rb_js_account *account)
{
    if (account->assets.next != NULL) {
        while (!rb_list_empty(&account->assets)) {
            rb_js_asset_free(RB_CONTAINER(account->assets.next, struct rb_js_asset, link));
        }
        rb_map_deinit(&account->asset_map);
    }
}
