/* subscribe.c - the subscriptions of an account on one shard, and their shadows in the accounts that
 * it imports from.
 *
 * 1. A service import is an internal subscription in the importer's sublist under the queue name
 *    LOCAL_QUEUE, which no client can write. All members of that group take a message, on the
 *    publishing shard only, and no shard is told. Shadows of plain subscriptions are a group of the
 *    same kind, IMPORT_QUEUE, which other shards see as plain interest: so a service request, which
 *    stream imports do not take, finds no responders where there are only shadows.
 * 2. Shadows of a subscription are found by its address, and removed before it.
 */
#include "core/account/account_inside.h"

#include "core/account/leaf_interest.h"
#include "core/account/share.h"
#include "proto/subject.h"
#include "proto/transform.h"
#include "ringbus/check.h"

#define SUBJECT_MAX 4096

bool rb_account_shadow_equal(const void *item, struct rb_slice key)
{
    const struct rb_shadow *shadow = item;
    return memcmp(&shadow->of, key.ptr, sizeof(shadow->of)) == 0;
}

uint64_t rb_account_shadow_hash(const void *item)
{
    const struct rb_shadow *shadow = item;
    return rb_slice_hash(rb_slice_of(&shadow->of, sizeof(shadow->of)));
}

/* Subscriptions */

void rb_account_announce(struct rb_account *account, const struct rb_interest_news *news)
{
    const struct rb_core *core = account->core;
    if (core->leafs.interest != NULL) {
        core->leafs.interest(core->leafs.ctx, account, news);
    }
}

/* Invariant 1. False for the queue names that each shard has, and so the table has not. */
static bool is_shared(struct rb_slice queue)
{
    return rb_queue_kind(queue) != RB_QUEUE_LOCAL && rb_queue_kind(queue) != RB_QUEUE_SERVER;
}

/* Tells those on this shard that do not hear of it from the table. */
static void tell_here(struct rb_account *account, struct rb_slice subject, struct rb_slice queue,
                      bool added)
{
    const struct rb_core *core = account->core;
    rb_account_announce(
        account, &(struct rb_interest_news){ .subject = subject, .queue = queue, .added = added });
    if (is_shared(queue)) {
        rb_account_tell_watches(account, subject);
    } else if (rb_queue_kind(queue) == RB_QUEUE_SERVER) {
        rb_account_notice(
            account, &(struct rb_interest_notice){ .key = { .subject = subject, .queue = queue },
                                                   .dest = (uint8_t)core->options.shard_index,
                                                   .added = added,
                                                   .for_routes = core->cluster.interest != NULL,
                                                   .for_gateways = true });
    }
}

/* Puts the shard's weight, which is not 0, into the table. Shadows of plain subscriptions count 1. */
static enum rb_err share(struct rb_account *account, struct rb_slice subject, struct rb_slice queue,
                         uint32_t weight)
{
    const struct rb_interest_key key = { .subject = subject, .queue = queue };
    return !is_shared(queue) || (weight > 1 && rb_queue_kind(queue) == RB_QUEUE_IMPORT)
               ? RB_OK
               : rb_account_share(account, &key, account->core->options.shard_index, weight);
}

static enum rb_err enter_sublist(struct rb_account *account, struct rb_slice subject,
                                 struct rb_slice queue, struct rb_sub *sub)
{
    struct rb_interest_change change;
    enum rb_err err = rb_account_need_sublist(account, RB_OF_CLUSTER, &account->sublist);
    if (err == RB_OK) {
        err = rb_sublist_add(account->sublist, subject, queue, &sub->ref, &change);
    }
    if (err != RB_OK) {
        return err;
    }
    err = change.tell ? share(account, subject, queue, change.weight) : RB_OK;
    if (err != RB_OK) {
        rb_sublist_remove(account->sublist, &sub->ref, &change);
        return err;
    }
    if (change.tell) {
        tell_here(account, subject, queue, true);
    }
    return RB_OK;
}

static void leave_sublist(struct rb_account *account, struct rb_sub *sub)
{
    struct rb_interest_change change;
    struct rb_slice subject = rb_sublist_subject(&sub->ref);
    struct rb_slice queue = rb_sublist_queue(&sub->ref);
    rb_sublist_remove(account->sublist, &sub->ref, &change);
    if (!change.tell) {
        return;
    }
    if (change.weight > 0) {
        const enum rb_err err = share(account, subject, queue, change.weight);
        rb_assert(err == RB_OK);
    } else if (is_shared(queue)) {
        rb_account_withdraw(account, subject, queue,
                            (sub->flags & (RB_SUB_INTERNAL | RB_SUB_SHADOW)) == 0);
    }
    tell_here(account, subject, queue, false);
}

static bool stands_for(const struct rb_sub *sub, const struct rb_internal_sub *internal)
{
    return sub == &internal->sub ||
           (sub != NULL && (sub->flags & RB_SUB_SHADOW) != 0 &&
            RB_CONTAINER(sub, const struct rb_shadow, sub)->of == &internal->sub);
}

/* Removes `internal` from deliveries under way: its owner may then free it. */
static void forget(struct rb_core *core, const struct rb_internal_sub *internal)
{
    for (const struct rb_internal_calls *calls = core->internal_calls; calls != NULL;
         calls = calls->outer) {
        for (uint32_t i = 0; i < calls->count; i++) {
            calls->internals[i] =
                stands_for(calls->internals[i], internal) ? NULL : calls->internals[i];
        }
    }
}

static enum rb_err add_sub(struct rb_account *account, struct rb_slice subject,
                           struct rb_slice queue, struct rb_sub *sub)
{
    return (sub->flags & RB_SUB_LEAF) != 0 ? rb_leaf_interest_add(account, subject, queue, sub)
                                           : enter_sublist(account, subject, queue, sub);
}

static void remove_sub(struct rb_account *account, struct rb_sub *sub)
{
    if ((sub->flags & RB_SUB_LEAF) != 0) {
        rb_leaf_interest_weigh(account, sub, 0);
    } else {
        leave_sublist(account, sub);
    }
}

/* Shadows */

/* Writes the pattern that matches the subjects that both match; they overlap. Returns its
 * length. */
static size_t intersect(struct rb_slice a, struct rb_slice b, uint8_t *out, size_t cap)
{
    struct rb_tokens left = rb_tokens_over(a), right = rb_tokens_over(b);
    struct rb_slice l, r;
    struct rb_writer writer = rb_writer_over(out, cap);
    bool l_full = false, r_full = false;
    for (;;) {
        bool l_more = l_full || rb_tokens_next(&left, &l);
        bool r_more = r_full || rb_tokens_next(&right, &r);
        if (!l_more || !r_more) {
            break;
        }
        l_full = l_full || rb_slice_equal(l, RB_S(">"));
        r_full = r_full || rb_slice_equal(r, RB_S(">"));
        struct rb_slice token = l_full || (!r_full && rb_slice_equal(l, RB_S("*"))) ? r : l;
        if (rb_writer_len(&writer) > 0) {
            rb_write_u8(&writer, '.');
        }
        rb_write_slice(&writer, token);
        if (l_full && r_full) {
            break;
        }
    }
    return writer.ok ? rb_writer_len(&writer) : 0;
}

/* Makes a shadow. It has no sid of its own: its messages are delivered to the subscription that it
 * stands for. */
static struct rb_shadow *make_shadow(struct rb_core *core, struct rb_sub *sub)
{
    struct rb_shadow *shadow = rb_alloc(core->budget, sizeof(*shadow));
    if (shadow != NULL) {
        shadow->sub = (struct rb_sub){ .conn = sub->conn,
                                       .flags = RB_SUB_SHADOW | (sub->flags & RB_SUB_LEAF) };
        shadow->of = sub;
    }
    if (shadow != NULL && (sub->flags & RB_SUB_LEAF) != 0) {
        shadow->sub.leaf.weight = sub->leaf.weight;
        shadow->sub.end = sub->end;
    }
    return shadow;
}

static struct rb_shadow *first_shadow(const struct rb_map *shadows, const struct rb_sub *sub)
{
    struct rb_slice key = rb_slice_of(&sub, sizeof(sub));
    return rb_map_find(shadows, rb_slice_hash(key), key);
}

static enum rb_err link_shadow(struct rb_account *account, struct rb_shadow *shadow)
{
    struct rb_shadow *first = first_shadow(&account->shadows, shadow->of);
    if (first != NULL) {
        shadow->next = first->next;
        first->next = shadow;
        return RB_OK;
    }
    return rb_map_insert(&account->shadows, rb_account_shadow_hash(shadow), shadow);
}

struct rb_shadow *rb_account_take_shadows(struct rb_map *map, const struct rb_sub *sub)
{
    struct rb_shadow *shadow = first_shadow(map, sub);
    if (shadow != NULL) {
        bool found = rb_map_remove(map, rb_account_shadow_hash(shadow), shadow);
        rb_assert(found);
    }
    return shadow;
}

void rb_account_free_shadows(struct rb_account *account, struct rb_shadow *shadow)
{
    while (shadow != NULL) {
        struct rb_shadow *next = shadow->next;
        remove_sub(shadow->in, &shadow->sub);
        rb_free(account->core->budget, shadow, sizeof(*shadow));
        shadow = next;
    }
}

static void drop_shadows(struct rb_account *account, struct rb_sub *sub)
{
    if ((sub->flags & RB_SUB_SHADOWED) == 0) {
        return;
    }
    sub->flags &= (uint8_t)~RB_SUB_SHADOWED;
    struct rb_shadow *shadow = rb_account_take_shadows(&account->shadows, sub);
    if (shadow == NULL) {
        shadow = rb_account_take_shadows(&account->old_shadows, sub);
    }
    rb_assert(shadow != NULL);
    rb_account_free_shadows(account, shadow);
}

static enum rb_err add_shadow(struct rb_account *account, struct rb_slice subject,
                              struct rb_slice queue, struct rb_sub *sub,
                              const struct rb_stream_import *import)
{
    uint8_t both[SUBJECT_MAX], theirs[SUBJECT_MAX];
    struct rb_slice pattern = import->subject;
    if (!import->fixed) {
        pattern = rb_slice_of(both, intersect(subject, import->local, both, sizeof(both)));
    }
    if (pattern.len > 0 && import->back != NULL) {
        pattern = rb_slice_of(
            theirs, rb_transform_apply_pattern(import->back, pattern, theirs, sizeof(theirs)));
    }
    struct rb_account *from = rb_account_get(account->core, import->from);
    if (pattern.len == 0 || from == NULL) {
        return RB_OK; /* too long to be published: no message can match */
    }
    struct rb_shadow *shadow = make_shadow(account->core, sub);
    if (shadow == NULL) {
        return RB_ERR_MEMORY;
    }
    shadow->in = from;
    shadow->into = account;
    shadow->import = import;
    bool grouped = queue.len == 0 && (sub->flags & RB_SUB_LEAF) == 0; /* invariant 1 */
    enum rb_err err =
        add_sub(from, pattern, grouped ? rb_queue_name(RB_QUEUE_IMPORT) : queue, &shadow->sub);
    if (err != RB_OK) {
        rb_free(account->core->budget, shadow, sizeof(*shadow));
        return err;
    }
    err = link_shadow(account, shadow);
    if (err != RB_OK) {
        remove_sub(from, &shadow->sub);
        rb_free(account->core->budget, shadow, sizeof(*shadow));
        return err;
    }
    sub->flags |= RB_SUB_SHADOWED;
    return RB_OK;
}

enum rb_err rb_account_make_shadows(struct rb_account *account, struct rb_slice subject,
                                    struct rb_slice queue, struct rb_sub *sub)
{
    queue.len -=
        rb_queue_is_near_lead(queue); /* the exporter's account knows nothing else of that lead */
    for (uint32_t i = 0; i < account->imports.stream_count; i++) {
        const struct rb_stream_import *import = &account->imports.streams[i];
        if (rb_subject_overlap(subject, import->local)) {
            enum rb_err err = add_shadow(account, subject, queue, sub, import);
            if (err != RB_OK) {
                drop_shadows(account, sub);
                return err;
            }
        }
    }
    return RB_OK;
}

size_t rb_shadow_subject(const struct rb_shadow *shadow, struct rb_slice subject, uint8_t *out,
                         size_t cap)
{
    if (shadow->import->into != NULL) {
        return rb_transform_apply(shadow->import->into, subject, 0, out, cap);
    }
    if (shadow->import->fixed) {
        subject = shadow->import->local;
    }
    if (subject.len > cap) {
        return 0;
    }
    memcpy(out, subject.ptr, subject.len);
    return subject.len;
}

enum rb_err rb_account_subscribe(struct rb_account *account, struct rb_slice subject,
                                 struct rb_slice queue, struct rb_sub *sub)
{
    enum rb_err err = add_sub(account, subject, queue, sub);
    if (err != RB_OK) {
        return err;
    }
    err = rb_account_make_shadows(account, subject, queue, sub);
    if (err != RB_OK) {
        remove_sub(account, sub);
        return err;
    }
    rb_counter_add(&account->sub_count, 1);
    return RB_OK;
}

void rb_account_unsubscribe(struct rb_account *account, struct rb_sub *sub)
{
    drop_shadows(account, sub);
    remove_sub(account, sub);
    rb_counter_sub(&account->sub_count, 1);
}

void rb_account_weigh(struct rb_account *account, struct rb_sub *sub, uint32_t weight)
{
    struct rb_shadow *shadow = NULL;
    if ((sub->flags & RB_SUB_SHADOWED) != 0) {
        shadow = first_shadow(&account->shadows, sub);
        shadow = shadow != NULL ? shadow : first_shadow(&account->old_shadows, sub);
    }
    for (; shadow != NULL; shadow = shadow->next) {
        rb_leaf_interest_weigh(shadow->in, &shadow->sub, weight);
    }
    rb_leaf_interest_weigh(account, sub, weight);
}

/* Interest that every shard has counts once per node. */
static bool counts(const struct rb_account *account, const struct rb_internal_sub *internal)
{
    return !internal->local || account->core->options.shard_index == 0;
}

enum rb_err rb_account_listen(struct rb_account *account, struct rb_slice subject,
                              struct rb_internal_sub *internal)
{
    internal->sub = (struct rb_sub){ .flags = RB_SUB_INTERNAL };
    internal->lost = false;
    rb_list_init(&internal->of_owner);
    rb_list_init(&internal->of_set);
    enum rb_err err =
        add_sub(account, subject, internal->local ? rb_queue_name(RB_QUEUE_LOCAL) : internal->queue,
                &internal->sub);
    if (err != RB_OK) {
        return err;
    }
    if (internal->imports) {
        err = rb_account_make_shadows(account, subject, internal->queue, &internal->sub);
        if (err != RB_OK) {
            remove_sub(account, &internal->sub);
            return err;
        }
        rb_list_append(&account->importers,
                       &RB_CONTAINER(internal, struct rb_importer, internal)->link);
    }
    if (internal->set != NULL) {
        rb_list_append(&internal->set->subs, &internal->of_set);
    }
    if (counts(account, internal)) {
        rb_counter_add(&account->sub_count, 1);
    }
    return RB_OK;
}

void rb_account_unlisten(struct rb_account *account, struct rb_internal_sub *internal)
{
    if (internal->lost) {
        return;
    }
    rb_list_remove(&internal->of_owner);
    rb_list_remove(&internal->of_set);
    forget(account->core, internal);
    if (internal->imports) {
        drop_shadows(account, &internal->sub);
        rb_list_remove(&RB_CONTAINER(internal, struct rb_importer, internal)->link);
    }
    remove_sub(account, &internal->sub);
    if (counts(account, internal)) {
        rb_counter_sub(&account->sub_count, 1);
    }
}

enum rb_err rb_account_move_listener(struct rb_account *from, struct rb_account *to,
                                     struct rb_internal_sub *internal)
{
    struct rb_slice subject = { NULL, 0 };
    const bool copied =
        rb_slice_set(from->core->budget, &subject, rb_sublist_subject(&internal->sub.ref));
    rb_account_unlisten(from, internal);
    const enum rb_err err = copied ? rb_account_listen(to, subject, internal) : RB_ERR_MEMORY;
    rb_slice_free(from->core->budget, &subject);
    internal->lost = err != RB_OK;
    return err;
}
