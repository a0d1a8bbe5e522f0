/* assignment.c - the streams of a cluster, by account and name. */
#include "js/meta/assignment.h"

#include <stdio.h>
#include <string.h>

#include "base/duration.h"
#include "base/ordered.h"
#include "js/lifecycle/lifecycle.h"
#include "js/meta/assign.h"
#include "js/meta/claims.h"
#include "js/stream/stream.h"
#include "proto/node_hash.h"

#define ASSIGNMENT_ARENA_BYTES 256 /* small, since every server keeps one for each stream */

static const struct rb_doc_field answer_fields[] = {
    { "type", RB_DOC_STRING, 0, offsetof(struct rb_js_assignment_answer, type) },
    { "reply", RB_DOC_STRING, 0, offsetof(struct rb_js_assignment_answer, reply) },
    { "client", RB_DOC_STRING, RB_DOC_OMIT, offsetof(struct rb_js_assignment_answer, client) },
    { "existed", RB_DOC_BOOL, RB_DOC_OMIT, offsetof(struct rb_js_assignment_answer, existed) },
    { "denies_letters", RB_DOC_BOOL, RB_DOC_OMIT,
      offsetof(struct rb_js_assignment_answer, denies_letters) },
    { "of_system", RB_DOC_BOOL, RB_DOC_OMIT, offsetof(struct rb_js_assignment_answer, of_system) },
};
static const struct rb_doc_type answer_type =
    RB_DOC_TYPE("AssetAnswer", struct rb_js_assignment_answer, answer_fields);

static const struct rb_doc_field origin_fields[] = {
    { "since", RB_DOC_U64, 0, offsetof(struct rb_js_assignment_origin, since) },
    { "members", RB_DOC_STRINGS, 0, offsetof(struct rb_js_assignment_origin, members) },
    { "num_replicas", RB_DOC_INT, 0, offsetof(struct rb_js_assignment_origin, num_replicas) },
    { "placement", RB_DOC_OBJECT, RB_DOC_OMIT, offsetof(struct rb_js_assignment_origin, placement),
      NULL, &rb_js_placement_type },
};
static const struct rb_doc_type origin_type =
    RB_DOC_TYPE("AssetOrigin", struct rb_js_assignment_origin, origin_fields);

static const struct rb_doc_field rescue_fields[] = {
    { "number", RB_DOC_U64, 0, offsetof(struct rb_js_assignment_rescue, number) },
    { "server", RB_DOC_STRING, 0, offsetof(struct rb_js_assignment_rescue, server) },
    { "compared", RB_DOC_STRINGS, RB_DOC_OMIT, offsetof(struct rb_js_assignment_rescue, compared) },
    { "unasked", RB_DOC_BOOL, RB_DOC_OMIT, offsetof(struct rb_js_assignment_rescue, unasked) },
};
static const struct rb_doc_type rescue_type =
    RB_DOC_TYPE("AssetRescue", struct rb_js_assignment_rescue, rescue_fields);

static const struct rb_doc_field record_fields[] = {
    { "account", RB_DOC_STRING, 0, offsetof(struct rb_js_meta_record, account) },
    { "config", RB_DOC_INLINE, 0, offsetof(struct rb_js_meta_record, config), NULL,
      &rb_js_stream_config_type },
    { "number", RB_DOC_U64, RB_DOC_OMIT, offsetof(struct rb_js_meta_record, number) },
    { "created", RB_DOC_U64, 0, offsetof(struct rb_js_meta_record, created) },
    { "members", RB_DOC_STRINGS, 0, offsetof(struct rb_js_meta_record, members) },
    { "leaving", RB_DOC_STRINGS, RB_DOC_OMIT, offsetof(struct rb_js_meta_record, leaving) },
    { "dropping", RB_DOC_STRINGS, RB_DOC_OMIT, offsetof(struct rb_js_meta_record, dropping) },
    { "first", RB_DOC_STRING, RB_DOC_OMIT, offsetof(struct rb_js_meta_record, first) },
    { "first_config", RB_DOC_OBJECT, RB_DOC_OMIT, offsetof(struct rb_js_meta_record, first_config),
      NULL, &rb_js_stream_config_type },
    { "origin", RB_DOC_OBJECT, RB_DOC_OMIT, offsetof(struct rb_js_meta_record, origin), NULL,
      &origin_type },
    { "rescue", RB_DOC_OBJECT, RB_DOC_OMIT, offsetof(struct rb_js_meta_record, rescue), NULL,
      &rescue_type },
    { "preferred", RB_DOC_STRING, RB_DOC_OMIT, offsetof(struct rb_js_meta_record, preferred) },
    { "consumers", RB_DOC_STRING, RB_DOC_OMIT, offsetof(struct rb_js_meta_record, consumers) },
    { "shared", RB_DOC_BOOL, RB_DOC_OMIT, offsetof(struct rb_js_meta_record, shared) },
    { "deleted", RB_DOC_BOOL, RB_DOC_OMIT, offsetof(struct rb_js_meta_record, deleted) },
    { "restored", RB_DOC_OBJECT, RB_DOC_OMIT, offsetof(struct rb_js_meta_record, restored), NULL,
      &rb_js_stream_config_type },
    { "answer", RB_DOC_OBJECT, 0, offsetof(struct rb_js_meta_record, answer), NULL, &answer_type },
};
const struct rb_doc_type rb_js_meta_record_type =
    RB_DOC_TYPE("Asset", struct rb_js_meta_record, record_fields);

uint64_t rb_js_server_number(struct rb_slice name)
{
    char hash[RB_NODE_HASH_LEN + 1];
    rb_node_hash(name, hash);
    struct rb_reader in = rb_reader_over(rb_slice_of(hash, RB_NODE_HASH_LEN));
    return rb_read_u64(&in);
}

struct rb_js_assignment *rb_js_assignment_any(const struct rb_js_account *account,
                                              struct rb_slice name)
{
    return rb_map_find(&account->assignment_map, rb_slice_hash(name), name);
}

struct rb_js_assignment *rb_js_assignment_find(const struct rb_js_account *account,
                                               struct rb_slice name)
{
    struct rb_js_assignment *assignment = rb_js_assignment_any(account, name);
    return assignment == NULL || assignment->doc->deleted ? NULL : assignment;
}

bool rb_js_is_among(const struct rb_doc_strings *servers, struct rb_slice name)
{
    return rb_slices_have(servers->items, servers->count, name);
}

bool rb_js_is_holder(const struct rb_js_meta_record *doc, struct rb_slice server)
{
    return rb_js_is_among(&doc->members, server) || rb_js_is_among(&doc->leaving, server);
}

bool rb_js_assignment_drops(const struct rb_js_assignment *assignment, struct rb_slice server,
                            uint64_t created_ns)
{
    char text[RB_JS_DROP_MAX];
    return rb_js_is_among(&assignment->doc->dropping, rb_js_drop_item(text, server, created_ns));
}

bool rb_js_assignment_outdates(const struct rb_js_assignment *assignment,
                               const struct rb_js_stream *stream)
{
    const struct rb_js_meta_record *doc = assignment->doc;
    uint64_t number = rb_js_stream_group_number(stream);
    return doc->rescue != NULL && !doc->deleted && stream->created_ns == doc->created &&
           number != 0 && number <= doc->rescue->number;
}

struct rb_slice rb_js_drop_item(char out[RB_JS_DROP_MAX], struct rb_slice server,
                                uint64_t created_ns)
{
    int len = snprintf(out, RB_JS_DROP_MAX, "%.*s %llu", RB_S_ARG(server),
                       (unsigned long long)created_ns);
    return rb_slice_of(out, (size_t)len);
}

static struct rb_slice name_of_assignment(const void *item)
{
    return ((const struct rb_js_assignment *)item)->doc->config.name;
}

static bool same_name(const void *item, struct rb_slice key)
{
    return rb_slice_equal(name_of_assignment(item), key);
}

static uint64_t hash_name(const void *item)
{
    return rb_slice_hash(name_of_assignment(item));
}

static struct rb_list *link_after(const struct rb_js_account *account, struct rb_slice name)
{
    return rb_ordered_after((struct rb_ordered){ &account->assignments, &account->assignment_map,
                                                 offsetof(struct rb_js_assignment, link),
                                                 name_of_assignment },
                            name);
}

static struct rb_js_assignment *make_assignment(struct rb_js_account *account,
                                                const struct rb_js_meta_record *doc)
{
    struct rb_js *js = account->js;
    struct rb_js_assignment *assignment = rb_alloc(js->budget, sizeof(*assignment));
    if (assignment == NULL) {
        return NULL;
    }
    assignment->account = account;
    assignment->doc = doc;
    rb_list_init(&assignment->untold);
    rb_list_init(&assignment->drop);
    rb_list_init(&assignment->round);
    if (!rb_map_is_ready(&account->assignment_map)) {
        rb_map_init(&account->assignment_map, account->js->budget, 0,
                    RB_MAP_BY(same_name, hash_name));
    }
    if (rb_map_insert(&account->assignment_map, hash_name(assignment), assignment) != RB_OK) {
        rb_free(js->budget, assignment, sizeof(*assignment));
        return NULL;
    }
    rb_list_append(link_after(account, doc->config.name), &assignment->link);
    rb_js_account_hold(account);
    return assignment;
}

enum rb_err rb_js_assignment_set(struct rb_js_account *account, const struct rb_js_meta_record *doc,
                                 uint64_t version, struct rb_js_assignment **ret_assignment)
{
    struct rb_arena *arena;
    if (rb_arena_create(ASSIGNMENT_ARENA_BYTES, &arena) != RB_OK) {
        return RB_ERR_MEMORY;
    }
    struct rb_js_meta_record *copy = rb_arena_take(arena, sizeof(*copy));
    struct rb_js_assignment *assignment = NULL;
    const struct rb_js_meta_record *before = NULL;
    if (copy != NULL && rb_doc_copy(arena, &rb_js_meta_record_type, doc, copy)) {
        assignment = rb_js_assignment_any(account, doc->config.name);
        before = assignment == NULL ? NULL : assignment->doc;
        assignment = assignment == NULL ? make_assignment(account, copy) : assignment;
    }
    if (assignment == NULL) {
        rb_arena_destroy(arena);
        return RB_ERR_MEMORY;
    }
    rb_js_claims_change(account, before, copy);
    rb_arena_destroy(assignment->arena);
    assignment->arena = arena;
    (void)rb_arena_charge(arena, account->js->budget);
    assignment->doc = copy;
    assignment->version = version;
    assignment->known_ns = account->js->now_ns;
    if (ret_assignment != NULL) {
        *ret_assignment = assignment;
    }
    return RB_OK;
}

void rb_js_assignment_free(struct rb_js_assignment *assignment)
{
    struct rb_js_account *account = assignment->account;
    rb_js_assign_end(assignment);
    (void)rb_map_remove(&account->assignment_map, hash_name(assignment), assignment);
    rb_list_remove(&assignment->link);
    rb_list_remove(&assignment->untold);
    rb_list_remove(&assignment->drop);
    rb_list_remove(&assignment->round);
    rb_js_claims_change(account, assignment->doc, NULL);
    if (rb_list_empty(&account->assignments)) {
        rb_js_claims_forget(account);
    }
    rb_js_location_release(assignment->location);
    rb_js_account_release(account);
    rb_arena_destroy(assignment->arena);
    rb_free(account->js->budget, assignment, sizeof(*assignment));
}

void rb_js_assignments_free(struct rb_js_account *account)
{
    while (!rb_list_empty(&account->assignments)) {
        rb_js_assignment_free(
            RB_CONTAINER(account->assignments.next, struct rb_js_assignment, link));
    }
    rb_map_deinit(&account->assignment_map);
}

bool rb_js_assignment_is_new(const struct rb_js_assignment *assignment)
{
    const struct rb_js *js = assignment == NULL ? NULL : assignment->account->js;
    return js != NULL && assignment->doc->created >= js->assigning->begun_wall_ns &&
           assignment->doc->created + 10 * RB_SECOND_NS >= js->wall_ns;
}

const struct rb_js_stream_config *rb_js_config_of(const struct rb_js_account *account,
                                                  struct rb_slice name)
{
    const struct rb_js_assignment *assignment = rb_js_assignment_find(account, name);
    return assignment == NULL ? NULL : &assignment->doc->config;
}

const struct rb_js_assignment *rb_js_assignment_after(const struct rb_js_account *account,
                                                      struct rb_slice name)
{
    const struct rb_js_assignment *last = rb_js_assignment_any(account, name);
    return rb_list_item(&account->assignments,
                        last != nullptr ? last->link.next : link_after(account, name),
                        offsetof(struct rb_js_assignment, link));
}
