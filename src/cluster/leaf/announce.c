/* announce.c - tells the other side of leaf node connections what is wanted on this side.
 *
 *   a connection on which this server is    hub                   spoke
 *   is told of clients and functions        of the whole cluster  of this server
 *                 other clusters            yes                   no
 *                 leaf nodes                all                   those that this server is hub for
 *
 * 1. A connection is never told of its own origin, and an isolated one of no leaf node.
 * 2. No connection keeps what it was told: a change is sent to those for which it is the first or
 *    last interest in its subject. nats-server counts "LS+", so none is repeated needlessly.
 * 3. With thousands of connections one change is long work. So changes wait in a log, and each
 *    connection catches up in a slice of a chore, or before it is sent a request.
 * 4. The first list is sent in slices while interest changes, and moves between the sublists. A
 *    connection that is still being sent it is told of all new interest.
 * 5. Weights only guide a choice. Those of a large group are estimates, and are not kept current.
 */
#include "cluster/leaf/leaf_inside.h"

#include "core/account/share.h"
#include "proto/node_hash.h"

#define SUBJECT_STEPS 4
#define FIRST_STEPS 256                /* of the first list, sent at once */
#define WEIGHED_MAX 32                 /* entries of a group that count (invariant 5) */
#define LARGE_GROUP (2 * RB_DESTS_MAX) /* more entries than one origin can have */
#define BEHIND_LINES (1u << 18)        /* to be sent: connections that change interest wait */
#define LOG_MAX 65536                  /* changes: the turn ends only when all are sent */

/* The kinds of connections that are told the same, as bits. */
enum { VIEW_SPOKE = 1, VIEW_ISOLATED = 2, VIEWS = 4 };

struct interest_update {
    struct rb_leaf_origin *but; /* holds a count; NULL: for all origins */
    uint32_t subject_len, queue_len;
    uint8_t views; /* a set */
    bool added;
    uint8_t text[];
};

/* The connections of one account on this shard. */
struct rb_leaf_audience {
    struct rb_account *account;
    struct rb_list conns[VIEWS];
    uint32_t counts[VIEWS], count;
    struct rb_list replays;
    /** Subjects without a subscription: for loops, of mappings, of mapped replies. */
    struct rb_sublist *extras;
    uint32_t settled_count; /* the account's, when its mappings were announced */
    char loop_subject[RB_LEAF_LOOP_SUBJECT_LEN + 1];
    /* Invariant 3. */
    struct interest_update **log;
    uint32_t log_len, log_cap;
    uint64_t first; /* number of log[0] */
    uint8_t due;    /* views with changes that no pass has begun with */
    struct rb_chore chore;
    struct rb_list passing[VIEWS]; /* connections that the pass under way has not reached */
    uint64_t pass_end;             /* changes before it are sent when the pass ends */
};

enum announce_part { PART_EXTRAS, PART_CLUSTER, PART_GATEWAYS, PART_LEAFS, PART_END };

struct rb_leaf_replay {
    struct rb_list item;
    struct rb_leaf *leaf;
    struct rb_sublist_walk walk;
    enum announce_part part;
};

static uint32_t view_of(const struct rb_leaf *leaf)
{
    return (leaf->end.spoke ? VIEW_SPOKE : 0) | (leaf->end.isolated ? VIEW_ISOLATED : 0);
}

void rb_leaf_send_interest(struct rb_leaf *leaf, struct rb_slice subject, struct rb_slice queue,
                           uint32_t weight)
{
    if (rb_conn_open(&leaf->link.conn) && rb_leaf_may_announce(leaf, subject)) {
        rb_link_send_interest(&leaf->link, &(struct rb_link_line){ 0 }, subject, queue, weight);
    }
}

static void send(struct rb_leaf *leaf, struct rb_slice subject, struct rb_slice queue,
                 uint32_t weight)
{
    rb_steps_take(1);
    if (rb_link_hides_lead(&leaf->link, queue)) {
        leaf->mark.ping = rb_leaf_ping; /* a hub's does not count for the watermark */
        rb_link_fence_lead(&leaf->link, &leaf->mark, &(struct rb_link_line){ 0 }, subject, queue,
                           weight);
        return;
    }
    if (leaf->end.spoke && rb_queue_is_lead(queue)) {
        rb_leaf_leads_announce(leaf, subject, queue, weight > 0);
        return;
    }
    const struct rb_slice wide = rb_leaf_widen(leaf, subject, queue);
    if (wide.len > 0 && weight > 0) {
        rb_leaf_send_interest(leaf, wide, queue, weight);
    }
    if (!rb_slice_equal(wide, subject)) {
        rb_leaf_send_interest(leaf, subject, queue, weight);
    }
}

/* Who wants a subject */

static uint32_t node_weight(struct rb_sublist *sublist, struct rb_slice subject,
                            struct rb_slice queue)
{
    return sublist == NULL ? 0 : rb_sublist_node_weight(sublist, subject, queue);
}

static uint32_t peers_weight(struct rb_sublist *sublist, struct rb_slice subject,
                             struct rb_slice queue)
{
    return sublist == NULL ? 0 : rb_sublist_peers_weight(sublist, subject, queue);
}

/* Of a plain subject: the sublist's own groups that stand for it, in the order of the first list. */
#define OWN_GROUPS                                                                                 \
    { RB_S(""), rb_queue_name(RB_QUEUE_IMPORT), rb_queue_name(RB_QUEUE_SERVER),                    \
      rb_queue_name(RB_QUEUE_LOCAL) }

/* Sums what the view sees in the parts before `end`, of which none is PART_LEAFS. */
static uint32_t weight_before(const struct rb_leaf_audience *audience, uint32_t view,
                              enum announce_part end, struct rb_slice subject,
                              struct rb_slice queue)
{
    const struct rb_slice groups[] = OWN_GROUPS;
    const struct rb_account *account = audience->account;
    bool hub = (view & VIEW_SPOKE) == 0;
    uint32_t weight =
        end > PART_EXTRAS && queue.len == 0 ? node_weight(audience->extras, subject, queue) : 0;
    if (end > PART_CLUSTER) {
        for (uint32_t i = 0; i < (queue.len == 0 ? sizeof(groups) / sizeof(groups[0]) : 1); i++) {
            weight += node_weight(account->sublist, subject, queue.len == 0 ? groups[i] : queue);
        }
        weight += hub ? peers_weight(account->sublist, subject, queue) : 0;
    }
    return weight + (hub && end > PART_GATEWAYS
                         ? peers_weight(account->gateway_interest, subject, queue)
                         : 0);
}

static bool sees(uint32_t view, const struct rb_leaf_entry *entry)
{
    return (view & VIEW_ISOLATED) == 0 &&
           ((view & VIEW_SPOKE) == 0 ||
            (entry->dest < RB_DEST_PEERS && (entry->flags & RB_LEAF_SPOKE) == 0));
}

/* Returns the weight to tell a connection. */
static uint32_t weight_for(const struct rb_leaf *leaf, struct rb_slice subject,
                           struct rb_slice queue)
{
    const struct rb_leaf_audience *audience = leaf->audience;
    uint32_t weight = weight_before(audience, view_of(leaf), PART_LEAFS, subject, queue), count = 0;
    struct rb_sub_ref **refs =
        leaf->end.isolated ? NULL
                           : rb_leaf_interest_entries(audience->account, subject, queue, &count);
    for (uint32_t i = 0, left = queue.len == 0 ? 1 : WEIGHED_MAX; i < count && left > 0; i++) {
        const struct rb_leaf_entry *entry = rb_leaf_entry_of(refs[i]);
        if (entry->weight > 0 && entry->origin != leaf->end.origin && sees(view_of(leaf), entry)) {
            weight += entry->weight;
            left--;
        }
    }
    return weight;
}

/* The log */

static uint64_t log_end(const struct rb_leaf_audience *audience)
{
    return audience->first + audience->log_len;
}

void rb_leaf_catch_up(struct rb_leaf *leaf)
{
    const struct rb_leaf_audience *audience = leaf->audience;
    if (audience == NULL) {
        return;
    }
    for (uint64_t at = leaf->told > audience->first ? leaf->told : audience->first;
         at < log_end(audience); at++) {
        const struct interest_update *change = audience->log[at - audience->first];
        struct rb_slice subject = rb_slice_of(change->text, change->subject_len);
        struct rb_slice queue = rb_slice_of(change->text + change->subject_len, change->queue_len);
        if ((change->views >> view_of(leaf) & 1) != 0 && change->but != leaf->end.origin) {
            send(leaf, subject, queue,
                 queue.len == 0 ? change->added : weight_for(leaf, subject, queue));
        }
    }
    leaf->told = log_end(audience);
}

static void drop_changes(struct rb_leaf_audience *audience, uint64_t end)
{
    uint32_t count = (uint32_t)(end - audience->first);
    for (uint32_t i = 0; i < count; i++) {
        struct interest_update *change = audience->log[i];
        if (change->but != NULL) {
            rb_leaf_origin_release(audience->account, change->but);
        }
        rb_free(audience->account->core->budget, change,
                sizeof(*change) + change->subject_len + change->queue_len);
    }
    audience->first = end;
    audience->log_len -= count;
    if (count > 0) {
        memmove(audience->log, audience->log + count,
                audience->log_len * sizeof(struct interest_update *));
    }
}

/* Lets connections catch up, in passes over the views that have changes. */
static bool pass_on(struct rb_leaf_audience *audience, uint32_t steps)
{
    for (;;) {
        for (uint32_t view = 0; view < VIEWS; view++) {
            while (!rb_list_empty(&audience->passing[view])) {
                if (steps == 0) {
                    return true;
                }
                struct rb_list *item = rb_list_pop(&audience->passing[view]);
                rb_list_append(&audience->conns[view], item);
                rb_leaf_catch_up(RB_CONTAINER(item, struct rb_leaf, in_audience));
                steps -= steps < audience->log_len ? steps : audience->log_len;
            }
        }
        drop_changes(audience, audience->pass_end);
        if (audience->due == 0) {
            return false;
        }
        for (uint32_t view = 0; view < VIEWS; view++) {
            if ((audience->due >> view & 1) != 0) {
                rb_list_splice(&audience->passing[view], &audience->conns[view]);
            }
        }
        audience->due = 0;
        audience->pass_end = log_end(audience);
    }
}

static bool run_pass(struct rb_chore *chore, uint32_t steps)
{
    return pass_on(RB_CONTAINER(chore, struct rb_leaf_audience, chore), steps);
}

/* Ends all connections: they would not know of a change. */
static void lose_change(struct rb_leaf_audience *audience)
{
    (void)pass_on(audience, UINT32_MAX);
    for (uint32_t view = 0; view < VIEWS; view++) {
        RB_LIST_EACH (struct rb_leaf, leaf, &audience->conns[view], in_audience) {
            rb_conn_want_end(&leaf->link.conn, RB_CLOSE_MEMORY, true);
        }
    }
}

/* For a change that the log has no memory for. */
static void tell_at_once(struct rb_leaf_audience *audience, uint32_t views,
                         const struct rb_interest_news *news)
{
    (void)pass_on(audience, UINT32_MAX);
    for (uint32_t view = 0; view < VIEWS; view++) {
        RB_LIST_EACH (struct rb_leaf, leaf, &audience->conns[view], in_audience) {
            if ((views >> view & 1) != 0 &&
                (news->entry == NULL || news->entry->origin != leaf->end.origin)) {
                send(leaf, news->subject, news->queue,
                     news->queue.len == 0 ? news->added
                                          : weight_for(leaf, news->subject, news->queue));
            }
        }
    }
}

static void log_change(struct rb_leaf_audience *audience, uint32_t views,
                       const struct rb_interest_news *news)
{
    struct rb_core *core = audience->account->core;
    if (audience->log_len == LOG_MAX) {
        (void)pass_on(audience, UINT32_MAX);
    }
    bool room = audience->log_len < audience->log_cap ||
                RB_GROW(core->budget, audience->log, audience->log_cap, 16);
    struct interest_update *change =
        room ? rb_alloc(core->budget, sizeof(*change) + news->subject.len + news->queue.len) : NULL;
    if (change == NULL) {
        tell_at_once(audience, views, news);
        return;
    }
    *change = (struct interest_update){ .but = news->entry == NULL ? NULL : news->entry->origin,
                                        .subject_len = (uint32_t)news->subject.len,
                                        .queue_len = (uint32_t)news->queue.len,
                                        .views = (uint8_t)views,
                                        .added = news->added };
    struct rb_writer out = rb_writer_over(change->text, news->subject.len + news->queue.len);
    rb_write_slice(&out, news->subject);
    rb_write_slice(&out, news->queue);
    if (change->but != NULL) {
        change->but->ref_count++;
    }
    audience->log[audience->log_len++] = change;
    audience->due |= (uint8_t)views;
    rb_chores_add(&core->chores, &audience->chore);
    if ((uint64_t)audience->log_len * audience->count > BEHIND_LINES) {
        rb_core_hold_interest(core);
    }
}

/* Changes */

/* Tells the connections of one origin at once: they are few. */
static void tell_origin(const struct rb_leaf_origin *origin, uint32_t view,
                        const struct rb_interest_news *news)
{
    for (struct rb_list *item = origin->conns.next; item != &origin->conns; item = item->next) {
        struct rb_leaf *leaf = RB_CONTAINER(item, struct rb_leaf, in_origin);
        if (view_of(leaf) == view) {
            rb_leaf_catch_up(leaf);
            send(leaf, news->subject, news->queue, news->added);
        }
    }
}

/* Invariant 2, for plain interest that the view sees as `seen` does. True: it concerns all origins. */
static bool tell_first_or_last(const struct rb_leaf_audience *audience, uint32_t view,
                               uint32_t seen, const struct rb_interest_news *news)
{
    const struct rb_leaf_origin *only = NULL;
    uint32_t count = 0;
    if (weight_before(audience, view, PART_LEAFS, news->subject, news->queue) >
        (news->added && news->entry == NULL)) {
        return false;
    }
    struct rb_sub_ref **refs =
        (view & VIEW_ISOLATED) != 0
            ? NULL
            : rb_leaf_interest_entries(audience->account, news->subject, news->queue, &count);
    for (uint32_t i = 0; i < count; i++) {
        const struct rb_leaf_entry *entry = rb_leaf_entry_of(refs[i]);
        if (entry != news->entry && sees(seen, entry)) {
            if (only != NULL && only != entry->origin) {
                return false;
            }
            only = entry->origin;
        }
    }
    if (only != NULL && (news->entry == NULL || news->entry->origin != only)) {
        tell_origin(only, view, news); /* until now nobody but itself had the interest */
    }
    return only == NULL;
}

/* Invariant 5. */
static bool is_large_group(const struct rb_leaf_audience *audience, uint32_t view,
                           const struct rb_interest_news *news)
{
    uint32_t count = 0, seen = 0;
    struct rb_sub_ref **refs =
        news->entry == NULL
            ? NULL
            : rb_leaf_interest_entries(audience->account, news->subject, news->queue, &count);
    for (uint32_t i = 0; count > LARGE_GROUP && i < count && seen <= LARGE_GROUP; i++) {
        seen += sees(view, rb_leaf_entry_of(refs[i]));
    }
    return seen > LARGE_GROUP;
}

/* Invariant 4. */
static void tell_replays(const struct rb_leaf_audience *audience, uint32_t told_views,
                         const struct rb_interest_news *news)
{
    for (struct rb_list *item = audience->replays.next; item != &audience->replays;
         item = item->next) {
        struct rb_leaf *leaf = RB_CONTAINER(item, struct rb_leaf_replay, item)->leaf;
        uint32_t weight = (told_views >> view_of(leaf) & 1) != 0
                              ? 0
                              : weight_for(leaf, news->subject, news->queue);
        if (weight > 0) {
            rb_leaf_catch_up(leaf);
            send(leaf, news->subject, news->queue, weight);
        }
    }
}

static void announce(struct rb_leaf_audience *audience, const struct rb_interest_news *news)
{
    /* A hub's subject for loops goes on to other hubs. */
    bool for_loops = rb_slice_starts(news->subject, RB_S(RB_LEAF_LOOP_PREFIX));
    uint32_t views = 0, concerned = 0;
    for (uint32_t view = 0; view < VIEWS; view++) {
        uint32_t seen = for_loops ? view & VIEW_ISOLATED : view;
        if (audience->counts[view] == 0 ||
            (news->entry != NULL ? !sees(seen, news->entry)
                                 : news->source != RB_INTEREST_NODE && (view & VIEW_SPOKE) != 0)) {
            continue;
        }
        concerned |= 1u << view;
        if (news->queue.len > 0 ? !is_large_group(audience, view, news)
                                : tell_first_or_last(audience, view, seen, news)) {
            views |= 1u << view;
        }
    }
    if (views != 0) {
        log_change(audience, views, news);
    }
    if (news->added && views != concerned) {
        tell_replays(audience, views | ~concerned, news);
    }
}

static void claim_imports(const struct rb_leaf_audience *audience)
{
    for (uint32_t view = 0; view < VIEWS; view++) {
        const struct rb_list *const lists[] = { &audience->conns[view], &audience->passing[view] };
        for (uint32_t i = 0; (view & VIEW_SPOKE) != 0 && i < 2; i++) {
            RB_LIST_EACH (struct rb_leaf, leaf, lists[i], in_audience) {
                (void)rb_leaf_claim_imports(&leaf->link.conn);
            }
        }
    }
}

void rb_leafs_announce(void *ctx, struct rb_account *account, const struct rb_interest_news *news)
{
    struct rb_leaf_audience *audience =
        account->leaf_interest == NULL ? NULL : account->leaf_interest->conns;
    if (audience != NULL && !rb_queue_is_handover(news->queue)) {
        struct rb_interest_news plain = *news;
        plain.queue = rb_queue_is_internal(news->queue) ? RB_S("") : news->queue;
        announce(audience, &plain);
    } else if (audience != NULL && news->source != RB_INTEREST_NODE &&
               rb_slice_starts(news->subject, RB_S(RB_LEAF_HUB_PREFIX))) {
        claim_imports(audience);
    }
}

/* The first list */

/* True if an earlier part of the list, or an earlier group of the same subject, stands for it. */
static bool was_listed(const struct rb_leaf_replay *replay, struct rb_slice subject,
                       struct rb_slice queue)
{
    const struct rb_slice groups[] = OWN_GROUPS;
    const struct rb_leaf *leaf = replay->leaf;
    struct rb_sublist *sublist = leaf->audience->account->sublist;
    bool own = rb_queue_is_internal(queue);
    uint32_t weight =
        weight_before(leaf->audience, view_of(leaf), replay->part, subject, own ? RB_S("") : queue);
    for (uint32_t i = 0; own && !rb_slice_equal(groups[i], queue); i++) {
        weight += node_weight(sublist, subject, groups[i]);
    }
    return weight > 0 || (own && !leaf->end.spoke && peers_weight(sublist, subject, RB_S("")) > 0);
}

static void replay_one(void *ctx, struct rb_slice subject, struct rb_slice queue, uint32_t local,
                       const uint32_t *remote_weight)
{
    const struct rb_leaf_replay *replay = ctx;
    struct rb_leaf *leaf = replay->leaf;
    rb_steps_take(SUBJECT_STEPS);
    if (rb_queue_is_handover(queue) ||
        (replay->part == PART_CLUSTER && leaf->end.spoke &&
         node_weight(leaf->audience->account->sublist, subject, queue) == 0) ||
        was_listed(replay, subject, queue)) {
        return;
    }
    queue = rb_queue_is_internal(queue) ? RB_S("") : queue;
    uint32_t weight = weight_for(leaf, subject, queue);
    if (weight > 0) {
        send(leaf, subject, queue, weight);
    }
}

static struct rb_sublist *sublist_of(const struct rb_leaf *leaf, enum announce_part part)
{
    const struct rb_account *account = leaf->audience->account;
    return part == PART_EXTRAS     ? leaf->audience->extras
           : part == PART_CLUSTER  ? account->sublist
           : part == PART_GATEWAYS ? (leaf->end.spoke ? NULL : account->gateway_interest)
           : leaf->end.isolated    ? NULL
                                   : account->leaf_interest->sublist;
}

static void end_replay(struct rb_leaf *leaf)
{
    rb_sublist_walk_end(&leaf->replay->walk);
    rb_list_remove(&leaf->replay->item);
    rb_free(leaf->link.conn.core->budget, leaf->replay, sizeof(*leaf->replay));
    leaf->replay = NULL;
}

static bool replay_some(struct rb_link *link, uint32_t steps)
{
    struct rb_leaf *const leaf = rb_leaf_of(&link->conn);
    struct rb_leaf_replay *const replay = leaf->replay;
    rb_leaf_catch_up(leaf); /* an older change must not undo what the list says */
    for (; replay->part < PART_END; replay->part++) {
        struct rb_sublist *sublist = sublist_of(leaf, replay->part);

        if (replay->walk.sublist == NULL && sublist != NULL) {
            rb_sublist_walk_begin(&replay->walk, sublist);
        }
        if (rb_sublist_walk_on(&replay->walk, replay_one, replay, &steps)) {
            return true;
        }
    }
    end_replay(leaf);
    return false;
}

/* Subjects without a subscription. Destination 0 has them; WANTED marks those that stay. */

#define WANTED RB_DEST_PEERS
#define IMPORTED_API_MAX 1024

static bool want_extra(struct rb_leaf_audience *audience, struct rb_slice subject)
{
    bool is_new = node_weight(audience->extras, subject, RB_S("")) == 0;
    if (rb_sublist_remote(audience->extras, subject, RB_S(""), WANTED, 1) != RB_OK ||
        rb_sublist_remote(audience->extras, subject, RB_S(""), 0, 1) != RB_OK) {
        return false;
    }
    if (is_new) {
        announce(audience, &(struct rb_interest_news){ .subject = subject, .added = true });
    }
    return true;
}

static void sweep_extra(void *ctx, struct rb_slice subject, struct rb_slice queue, uint32_t local,
                        const uint32_t *remote_weight)
{
    struct rb_leaf_audience *audience = ctx;
    struct rb_slice copy = { NULL, 0 }; /* the subject goes with its last weight */
    bool stays = remote_weight[WANTED] > 0;
    if (rb_slice_set(NULL, &copy, subject) &&
        rb_sublist_remote(audience->extras, copy, queue, stays ? WANTED : 0, 0) == RB_OK &&
        !stays) {
        announce(audience, &(struct rb_interest_news){ .subject = copy });
    }
    rb_slice_free(NULL, &copy);
}

/* The API of an account with JetStream, and under the domain those parts of it that the account imports. */
static bool want_api(struct rb_leaf_audience *audience)
{
    const struct rb_account *account = audience->account;
    const struct rb_info *own = &account->core->options.info;
    const uint32_t index = (uint32_t)(account->policy - account->source->accounts);
    bool ok = !own->jetstream || rb_policy_jetstream_of(account->source, index) == NULL ||
              want_extra(audience, RB_LEAF_WHOLE_API);
    for (uint32_t i = 0; ok && own->domain.len > 0 && i < account->imports.service_count; i++) {
        const struct rb_slice subject =
            rb_sublist_subject(&account->imports.services[i].internal.sub.ref);
        char text[IMPORTED_API_MAX];
        if (rb_slice_starts(subject, RB_S("$JS.API.")) &&
            snprintf(text, sizeof(text), "$JS.%.*s%.*s", RB_S_ARG(own->domain),
                     (int)subject.len - 3, (const char *)subject.ptr + 3) < (int)sizeof(text)) {
            ok = want_extra(audience, rb_slice_text(text));
        }
    }
    return ok;
}

static bool set_extras(struct rb_leaf_audience *audience)
{
    const struct rb_account *account = audience->account;
    struct rb_sublist_walk walk = { 0 };
    uint32_t steps = UINT32_MAX;
    bool ok = want_extra(audience, rb_slice_text(audience->loop_subject)) && want_api(audience) &&
              (account->core->settings->gateway == NULL || want_extra(audience, RB_S("_GR_.>")));
    for (uint32_t i = 0; ok && i < account->policy->mapping_count; i++) {
        ok = want_extra(audience, account->policy->mappings[i].source);
    }
    rb_sublist_walk_begin(&walk, audience->extras);
    (void)rb_sublist_walk_on(&walk, sweep_extra, audience, &steps);
    return ok;
}

void rb_leaf_announce_mappings(struct rb_leaf *leaf)
{
    struct rb_leaf_audience *audience = leaf->audience;
    rb_leaf_leads_remap(leaf);
    if (audience->settled_count != audience->account->settled_count) {
        audience->settled_count = audience->account->settled_count;
        if (!set_extras(audience)) {
            lose_change(audience);
        }
    }
}

struct rb_slice rb_leaf_loop_subject(const struct rb_leaf *leaf)
{
    return rb_slice_of(leaf->audience->loop_subject, RB_LEAF_LOOP_SUBJECT_LEN);
}

/* Connections come and go */

static void free_audience(struct rb_leaf_audience *audience)
{
    struct rb_budget *budget = audience->account->core->budget;
    audience->account->leaf_interest->conns = NULL;
    rb_account_unfollow(audience->account);
    rb_chore_cancel(&audience->chore);
    drop_changes(audience, log_end(audience));
    rb_free(budget, audience->log, audience->log_cap * sizeof(struct interest_update *));
    rb_sublist_destroy(audience->extras);
    rb_free(budget, audience, sizeof(*audience));
}

/* NULL: no memory. */
static struct rb_leaf_audience *make_audience(const struct rb_leafs *leafs,
                                              struct rb_account *account)
{
    struct rb_core *core = account->core;
    char server[RB_NODE_HASH_LEN + 1], name[RB_NODE_HASH_LEN + 1];
    struct rb_leaf_audience *audience = rb_alloc(core->budget, sizeof(*audience));
    if (audience == NULL) {
        return NULL;
    }
    audience->account = account;
    audience->settled_count = account->settled_count;
    for (uint32_t view = 0; view < VIEWS; view++) {
        rb_list_init(&audience->conns[view]);
        rb_list_init(&audience->passing[view]);
    }
    rb_list_init(&audience->replays);
    rb_chore_init(&audience->chore, "telling leaf nodes what is wanted", run_pass);
    rb_node_hash(core->options.info.server_id, server); /* all shards have the same subject */
    rb_node_hash(account->name, name);
    (void)snprintf(audience->loop_subject, sizeof(audience->loop_subject),
                   RB_LEAF_LOOP_PREFIX "%s%s", server, name);
    account->leaf_interest->conns = audience;
    if (rb_sublist_create(core->budget, 1, &audience->extras) != RB_OK || !set_extras(audience)) {
        free_audience(audience);
        return NULL;
    }
    return audience;
}

bool rb_leaf_begin_announcing(struct rb_leaf *leaf)
{
    struct rb_account *account = leaf->link.conn.account;
    struct rb_leaf_audience *audience = account->leaf_interest->conns;
    audience = audience != NULL ? audience : make_audience(leaf->leafs, account);
    if (audience == NULL) {
        return false;
    }
    if (rb_account_follow(account, !leaf->end.isolated) != RB_OK) {
        free_audience(audience); /* only its first connection needs memory for that */
        return false;
    }
    leaf->audience = audience;
    rb_leaf_leads_begin(leaf);
    leaf->told = log_end(audience);
    rb_list_init(&leaf->in_audience);
    rb_list_init(&leaf->in_origin);
    rb_list_append(&audience->conns[view_of(leaf)], &leaf->in_audience);
    rb_list_append(&leaf->end.origin->conns, &leaf->in_origin);
    audience->counts[view_of(leaf)]++;
    audience->count++;
    struct rb_leaf_replay *replay = rb_alloc(account->core->budget, sizeof(*replay));
    if (replay == NULL) {
        return false;
    }
    replay->leaf = leaf;
    leaf->replay = replay;
    rb_list_init(&replay->item);
    rb_list_append(&audience->replays, &replay->item);
    rb_replay_begin(&leaf->link, replay_some, FIRST_STEPS);
    return true;
}

void rb_leaf_end_announcing(struct rb_leaf *leaf)
{
    struct rb_leaf_audience *audience = leaf->audience;
    if (audience == NULL) {
        return;
    }
    if (leaf->replay != NULL) {
        rb_replay_stop(&leaf->link);
        end_replay(leaf);
    }
    rb_list_remove(&leaf->in_audience);
    rb_list_remove(&leaf->in_origin);
    rb_leaf_leads_end(leaf);
    leaf->audience = NULL;
    audience->counts[view_of(leaf)]--;
    if (--audience->count == 0) {
        free_audience(audience);
    }
}
