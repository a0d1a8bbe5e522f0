/* form.c - home 0: the other servers, and the cluster to which this one belongs.
 *
 *   no cluster --it founds one: found.c--> draws its number
 *   no cluster --OFFER, by any member--> joins it
 *
 * 1. A server belongs to a cluster when its log says so, and asks others only then.
 * 2. A server takes a cluster only while it has none, when that came from its own by a rescue (rescue.c), or when
 *    its own holds nothing (found.c). Other clusters that meet stay apart. */
#include <stdio.h>

#include "js/lifecycle/lifecycle.h"
#include "js/meta/meta_inside.h"
#include "js/replica/peers.h"
#include "ringbus/check.h"
#include "ringbus/budget.h"

#define PERIOD_NS UINT64_C(1000000000)
#define REMEMBERED_MAX 32u /* other servers; beyond that, new ones displace those that are gone */
#define SILENT_NS UINT64_C(3500000000) /* three facts were lost */
#define MANY 8u                      /* other servers, from which on their news share one answer: */
#define NEWS_NS UINT64_C(2000000)    /* facts follow each other this late, for each of them */
#define CHANGE_NS UINT64_C(20000000) /* between two changes of members */
#define PATIENCE_NS UINT64_C(10000000000) /* before the log says why there is no cluster */
#define APART_NS UINT64_C(2500000000)     /* one of two clusters may still give way */
#define OFFER_MAX (1 + 8 + RB_RAFT_MEMBERS_BYTES)

/* ---- other servers ---- */

struct rb_js_other *rb_js_other_of(const struct rb_js_meta *meta, uint64_t node)
{
    const struct rb_js_meta_form *form = meta->form;
    for (uint32_t i = 0; i < form->other_count; i++) {
        if (form->others[i]->node == node) {
            return form->others[i];
        }
    }
    return NULL;
}

/* Of two servers that are away, the one with replicas may have to be removed by its name. */
static bool matters_less(struct rb_js_meta *meta, const struct rb_js_other *a,
                         const struct rb_js_other *b)
{
    bool a_holds = a->facts.server.streams > 0 && !rb_js_members_gone(meta, a->node, 0);
    bool b_holds = b->facts.server.streams > 0 && !rb_js_members_gone(meta, b->node, 0);
    return a_holds != b_holds ? b_holds : a->heard_ns < b->heard_ns;
}

/* A server that is neither connected nor a member, to be forgotten; NULL: there is none. */
static struct rb_js_other *find_stale(struct rb_js_meta *meta)
{
    const struct rb_js_stream *stream = rb_js_meta_stream(meta);
    struct rb_js_other *stale = NULL;
    struct rb_raft_progress member;
    for (uint32_t i = 0; i < meta->form->other_count; i++) {
        struct rb_js_other *other = meta->form->others[i];
        if (!other->connected &&
            (stream == NULL || !rb_js_group_find(&stream->group, other->node, &member)) &&
            (stale == NULL || matters_less(meta, other, stale))) {
            stale = other;
        }
    }
    return stale;
}

static struct rb_js_other *need(struct rb_js_meta *meta, uint64_t node)
{
    struct rb_js_meta_form *form = meta->form;
    struct rb_js_other *other = rb_js_other_of(meta, node);
    if (other == NULL && form->other_count >= REMEMBERED_MAX) {
        other = find_stale(meta);
        if (other != NULL) {
            *other = (struct rb_js_other){ .node = node };
        }
    }
    if (other == NULL && form->other_count < RB_JS_SERVERS_MAX - 1) {
        other = rb_alloc(meta->js->budget, sizeof(*other));
        if (other != NULL) {
            other->node = node;
            form->others[form->other_count++] = other;
        }
    }
    return other;
}

bool rb_js_other_is_shut_out(const struct rb_js_other *other)
{
    return other->heard && other->facts.server.protocol < RB_PROTOCOL_PREVIOUS;
}

bool rb_js_other_lives(const struct rb_js_meta *meta, const struct rb_js_other *other)
{
    return other->connected && other->heard && !other->facts.ends &&
           !rb_js_other_is_shut_out(other) && other->heard_ns + SILENT_NS > meta->js->now_ns;
}

void rb_js_meta_changed(struct rb_js *js, uint64_t node, uint32_t home_count)
{
    struct rb_js_meta *meta = js->meta;
    struct rb_js_other *other = meta == NULL || meta->form == NULL ? NULL : need(meta, node);
    if (other != NULL) { /* a server that comes back may have lost its disk */
        other->connected = home_count > 0;
        other->heard = other->told = false;
        other->met_ns = js->now_ns;
        meta->form->due_ns = 0;
    }
}

static void send(struct rb_js_meta *meta, uint64_t node, struct rb_slice body)
{
    /* An error: it was lost, and is said again. */
    (void)rb_js_note_send(meta->js, node, 0, RB_JS_NOTE_META, body);
}

/* ---- what this server says ---- */

static int64_t count_of(const _Atomic int64_t *value)
{
    return atomic_load_explicit(value, memory_order_relaxed);
}

static uint8_t own_faults(const struct rb_js *js)
{
    const struct rb_js_resources *const all = &js->shared->resources;
    return (all->full_homes != 0 ? RB_JS_FAULT_DISK_FULL : 0) |
           (all->short_homes != 0 || !rb_js_has_memory_for_stream(js, RB_JS_ORDINARY, 0)
                ? RB_JS_FAULT_NO_MEMORY
                : 0) |
           (all->failed_homes != 0 ? RB_JS_FAULT_LOG_FAILED : 0);
}

/* Another server may be the one that refuses them. */
static void report_faults(const struct rb_js *js, uint32_t new_faults)
{
    if ((new_faults & (RB_JS_FAULT_DISK_FULL | RB_JS_FAULT_NO_MEMORY)) != 0) {
        rb_shortage_report(
            rb_budget_shortages(js->budget), js->now_ns,
            (new_faults & RB_JS_FAULT_DISK_FULL) != 0 ? RB_RESOURCE_DISK : RB_RESOURCE_MEMORY,
            RB_GROWTH_STREAMS, "the cluster places new ones on other servers, or refuses them");
    }
}

static void learn_own(struct rb_js_meta *meta)
{
    const struct rb_js_feed_options *options = rb_js_feed_options(meta->feed);
    const struct rb_js *js = meta->js;
    struct rb_js_facts *own = &meta->form->own;
    struct rb_js_server *server = &own->server;
    const uint32_t known_faults = server->faults;
    own->founders.count = 0;
    own->stake = rb_js_found_stake(meta);
    own->complete = rb_js_feed_self(meta->feed, server) &&
                    options->founders(options->ctx, &own->founders) && own->founders.count > 0;
    own->cluster = meta->identity.cluster;
    own->term = meta->group.told_term;
    own->records = meta->group.posted;
    own->ends = meta->identity.set_aside || meta->doubted;
    rb_js_rescue_facts(meta, own);
    (void)snprintf(server->id, sizeof(server->id), "%.*s", RB_S_ARG(js->settings->server_id));
    (void)snprintf(server->cluster, sizeof(server->cluster), "%.*s",
                   RB_S_ARG(js->settings->cluster));
    server->takes_over = js->homes->takes_over;
    server->is_edge = options->is_edge != NULL && options->is_edge(options->ctx);
    server->storage_max = rb_js_storage_limit(js->settings, js->shared);
    server->storage_used = count_of(&js->shared->storage);
    server->storage_reserved = count_of(&js->shared->reserved_storage);
    server->memory_max = js->settings->max_memory;
    server->memory_used = count_of(&js->shared->memory);
    server->memory_reserved = count_of(&js->shared->reserved_memory);
    server->heard_ns = js->now_ns;
    server->lame_duck = rb_js_leaves(js);
    server->balances = js->settings->balances_leaders;
    meta->form->leading_homes = rb_js_feed_leads(meta->feed, js->now_ns, server);
    server->faults = own_faults(js);
    server->access = rb_js_access_learn(meta);
    report_faults(js, server->faults & ~known_faults);
    server->protocol = RB_PROTOCOL_NEWEST;
    /* A higher one counts when it is durable. That of a cluster which it has just left does not. */
    server->version =
        meta->identity.version < js->homes->version ? meta->identity.version : js->homes->version;
}

static void tell_facts(struct rb_js_meta *meta)
{
    const struct rb_js_meta_form *form = meta->form;
    for (uint32_t i = 0; i < form->other_count; i++) {
        const struct rb_js_other *const other = form->others[i];
        struct rb_js_facts facts = form->own;
        facts.ends |= rb_js_other_is_shut_out(other); /* or it would place replicas here */
        if (rb_js_found_gives_way(meta, other)) {
            facts.cluster = facts.term = 0; /* so that it offers its cluster */
        }
        if (other->connected) {
            uint8_t bytes[RB_JS_FACTS_MAX];
            send(meta, other->node, rb_slice_of(bytes, rb_js_facts_write(&facts, bytes)));
        }
    }
}

/* A leader of this release writes commands that such a server refuses, so no group may count on it. */
static void shut_out_old(const struct rb_js_meta *meta)
{
    uint64_t nodes[RB_RAFT_MEMBERS_MAX];
    uint32_t count = 0;
    for (uint32_t i = 0; i < meta->form->other_count && count < _Countof(nodes); i++) {
        if (rb_js_other_is_shut_out(meta->form->others[i])) {
            nodes[count++] = meta->form->others[i]->node;
        }
    }
    rb_js_peers_shut_out(meta->js->peers, nodes, count);
}

/* For all homes: this server, then all that were heard of, or are members. */
static void tell_servers(struct rb_js_meta *meta)
{
    const struct rb_js_meta_form *form = meta->form;
    const struct rb_js_stream *stream = rb_js_meta_stream(meta);
    struct rb_js_servers *servers = &meta->view.servers;
    servers->items[0] = form->own.server;
    servers->count = 1;
    for (uint32_t i = 0; i < form->other_count; i++) {
        const struct rb_js_other *other = form->others[i];
        if (other->facts.server.number != 0 && other->facts.cluster == meta->identity.cluster) {
            struct rb_js_server *server = &servers->items[servers->count++];
            *server = other->facts.server;
            server->heard_ns = other->heard_ns;
            server->online = rb_js_other_lives(meta, other);
            server->too_old = rb_js_version_refuses(meta, other);
        }
    }
    shut_out_old(meta);
    if (stream != NULL) {
        rb_js_members_describe(meta, stream, servers);
    }
    meta->view.gone = meta->members.gone;
    for (uint32_t i = 0; i < servers->count; i++) {
        struct rb_js_server *server = &servers->items[i];
        server->empties = rb_js_members_is(meta, server->number, RB_JS_GONE_EMPTIES);
        server->removed = rb_js_meta_removed(meta->js, server->number);
    }
    rb_js_feed_set_servers(meta->feed, &meta->view, meta->js->now_ns);
    const struct rb_js_feed_options *options = rb_js_feed_options(meta->feed);
    if (options->servers != NULL) {
        options->servers(options->ctx, servers);
    }
}

/* ---- the beginning ---- */

/* Random, and with the bit that no stream's group has in its number: the meta group has this one. */
static uint64_t draw(struct rb_js_meta *meta)
{
    uint64_t number = 0;
    meta->js->env->entropy(meta->js->env->ctx, &number, sizeof(number));
    return number | RB_JS_META_BIT;
}

/* Both copies of the record about the cluster may be damaged. The stream has the same numbers. While that is
 * damaged, too, this server takes part in nothing. */
static bool find_in_stream(struct rb_js_meta *meta)
{
    struct rb_js_account *hidden = meta->js->accounts.hidden;
    const struct rb_js_stream *stream = rb_js_meta_stream(meta);
    if (stream == NULL) {
        return hidden != NULL && rb_js_stream_any(hidden, RB_S(RB_JS_META_STREAM)) != NULL;
    }
    struct rb_reader reader = rb_reader_over(stream->group_origin);
    struct rb_raft_members founders = { .count = 0 };
    uint64_t cluster = rb_read_u64(&reader);
    struct rb_slice list = rb_slice_of(reader.at, (size_t)(reader.end - reader.at));
    if (list.len > 0 && rb_raft_members_decode(list, &founders) != RB_OK) {
        founders.count = 0;
    }
    rb_js_identity_join(meta, cluster, &founders);
    return true;
}

static void begin_cluster(struct rb_js_meta *meta)
{
    struct rb_raft_members founders;
    if (meta->identity.phase == RB_JS_IDENTITY_KNOWN && meta->identity.cluster == 0 &&
        !find_in_stream(meta) && rb_js_found(meta, &founders)) {
        meta->identity.version = rb_js_version_to_found(meta);
        rb_js_identity_join(meta, draw(meta), &founders);
        meta->form->founded = true;
        rb_log_inf(meta->js->text_log, "JetStream cluster: founded by %u servers", founders.count);
    }
}

static void offer(struct rb_js_meta *meta, const struct rb_js_other *other)
{
    const struct rb_js_identity *own = &meta->identity;
    uint8_t bytes[OFFER_MAX];
    struct rb_writer writer = rb_writer_over(bytes, sizeof(bytes));
    if (own->phase != RB_JS_IDENTITY_KNOWN || own->founders.count == 0 || meta->form->removed ||
        own->set_aside || rb_js_version_refuses(meta, other)) {
        return; /* invariant 1 */
    }
    if (meta->form->own.server.is_edge && meta->form->own_cluster != 0 &&
        !rb_js_other_is_near(meta, other)) {
        return; /* another edge would take its names of accounts for the hub's */
    }
    rb_write_u8(&writer, RB_JS_META_OFFER);
    rb_write_u64(&writer, own->cluster);
    size_t len = rb_writer_len(&writer);
    len += rb_raft_members_encode(&own->founders, bytes + len);
    send(meta, other->node, rb_slice_of(bytes, len));
}

/* A founder that has left a cluster has forgotten its votes there, and must not begin as a voter again. */
static bool is_founder(const struct rb_js_meta *meta, const struct rb_raft_members *founders)
{
    const struct rb_raft_id self = { meta->js->node, meta->js->incarnation };
    bool found = false;
    for (uint32_t i = 0; i < founders->count; i++) {
        found |= rb_raft_same(founders->member[i].id, self);
    }
    return found;
}

static void take_offer(struct rb_js_meta *meta, uint64_t node, struct rb_slice body)
{
    const struct rb_js_other *other = rb_js_other_of(meta, node);
    struct rb_reader reader = rb_reader_over(body);
    struct rb_raft_members founders;
    uint64_t cluster = rb_read_u64(&reader);
    struct rb_slice list = rb_slice_of(reader.at, (size_t)(reader.end - reader.at));
    if (!rb_reader_ok(&reader) || (cluster & RB_JS_META_BIT) == 0 ||
        rb_raft_members_decode(list, &founders) != RB_OK ||
        meta->identity.phase != RB_JS_IDENTITY_KNOWN || meta->identity.set_aside || other == NULL ||
        !other->heard || rb_js_other_is_shut_out(other) || rb_js_found_at_edge(meta, other)) {
        return;
    }
    if (rb_js_rescued_from(cluster, meta->identity.cluster)) {
        rb_js_rescue_take(meta, cluster, &founders);
    } else if (meta->identity.cluster == 0 && !find_in_stream(meta)) { /* invariant 2 */
        meta->identity.version = rb_js_version_told(meta, cluster);
        rb_js_identity_join(meta, cluster, &founders);
        meta->form->due_ns = 0;
    } else if (other->facts.cluster == cluster && rb_js_found_gives_way(meta, other) &&
               !is_founder(meta, &founders)) {
        rb_log_wrn(meta->js->text_log,
                   "JetStream cluster: this server's cluster holds nothing, so it joins that of "
                   "server \"%s\"",
                   other->facts.server.name);
        meta->identity.version = rb_js_version_told(meta, cluster);
        meta->form->own.left = meta->identity.cluster;
        rb_js_identity_join(meta, cluster, &founders);
        meta->form->founded = false;
        meta->form->leader = meta->form->due_ns = 0;
    }
}

/* ---- notes ---- */

/* A server that belongs to this cluster or to none is told what it lacks. */
static void answer(struct rb_js_meta *meta, struct rb_js_other *other)
{
    const struct rb_js_facts *facts = &other->facts;
    uint64_t cluster = meta->identity.cluster;
    if (cluster == 0 || rb_js_rescued_from(facts->cluster, cluster)) {
        return;
    }
    if (facts->cluster == 0 || rb_js_rescued_from(cluster, facts->cluster)) {
        offer(meta, other);
    } else if (facts->cluster != cluster && !other->told &&
               meta->js->now_ns >= other->met_ns + APART_NS) {
        other->told = true;
        rb_log_err(
            meta->js->text_log,
            "JetStream: server \"%s\" belongs to another cluster, which was founded by itself: "
            "the two stay apart. One of them has to give up its data (docs/jetstream-cluster.md); "
            "behind a gateway, another jetstream.domain is enough",
            facts->server.name);
    } else if (facts->cluster == cluster &&
               rb_js_members_gone(meta, other->node, facts->server.incarnations[0])) {
        uint8_t bytes[10];
        struct rb_writer writer = rb_writer_over(bytes, sizeof(bytes));
        rb_write_u8(&writer, RB_JS_META_REMOVED);
        rb_write_u64(&writer, cluster);
        rb_write_u8(&writer, rb_js_members_is(meta, other->node, RB_JS_GONE_LOST));
        send(meta, other->node, rb_slice_of(bytes, sizeof(bytes)));
    }
}

static void take_facts(struct rb_js_meta *meta, uint64_t node, struct rb_slice body)
{
    struct rb_js_other *other = need(meta, node);
    struct rb_js_facts facts;
    enum rb_err err = rb_js_facts_read(body, &facts);
    if (other == NULL || err != RB_OK || facts.server.number != node) {
        rb_log_dbg(meta->js->text_log, "JetStream cluster: facts of server %.8s are refused: %s",
                   (const char *)&node, rb_err_text(err == RB_OK ? RB_ERR_INVALID : err));
        return;
    }
    bool news = !other->heard || other->facts.cluster != facts.cluster ||
                other->facts.ends != facts.ends || other->facts.complete != facts.complete ||
                other->facts.rescues != facts.rescues || other->facts.stake != facts.stake ||
                other->facts.server.version != facts.server.version ||
                other->facts.server.lame_duck != facts.server.lame_duck ||
                other->facts.server.faults != facts.server.faults ||
                other->facts.server.access != facts.server.access ||
                other->facts.server.filter_words != facts.server.filter_words ||
                memcmp(other->facts.server.accounts, facts.server.accounts,
                       sizeof(facts.server.accounts)) != 0 ||
                strcmp(other->facts.server.tags, facts.server.tags) != 0;
    other->facts = facts;
    other->heard = true;
    other->heard_ns = meta->js->now_ns;
    if (news) {
        meta->form->due_ns = 0;
    }
    answer(meta, other);
}

static void take_removed(struct rb_js_meta *meta, struct rb_slice body)
{
    struct rb_reader reader = rb_reader_over(body);
    uint64_t cluster = rb_read_u64(&reader);
    bool lost = rb_read_u8(&reader) != 0;
    if (!rb_reader_ok(&reader) || cluster == 0 || cluster != meta->identity.cluster) {
        return;
    }
    if (lost && !meta->identity.set_aside && meta->identity.phase == RB_JS_IDENTITY_KNOWN) {
        rb_js_identity_set_aside(meta);
    }
    if (!meta->form->removed) {
        meta->form->removed = true;
        rb_log_err(meta->js->text_log,
                   "JetStream: this server was removed from its cluster. Its files stay; with an "
                   "empty store_dir it may join again");
    }
}

void rb_js_meta_form_take(struct rb_js_meta *meta, uint64_t node, enum rb_js_meta_note kind,
                          struct rb_slice body)
{
    if (kind == RB_JS_META_FACTS) {
        take_facts(meta, node, body);
    } else if (kind == RB_JS_META_OFFER) {
        take_offer(meta, node, body);
    } else if (kind == RB_JS_META_REMOVED) {
        take_removed(meta, body);
    }
}

/* ---- who leads ---- */

static const char *name_of(const struct rb_js_meta *meta, uint64_t node)
{
    const struct rb_js_other *other = rb_js_other_of(meta, node);
    return node == meta->js->options.peers->node ? meta->form->own.server.name
           : other == NULL                       ? ""
                                                 : other->facts.server.name;
}

/* A learner has no election timer, and would take a server for the leader until there is another one.
 * A leader that ends answers no request, so requests wait for the next one. */
uint64_t rb_js_meta_leader(const struct rb_js_meta *meta, const struct rb_js_stream *stream)
{
    struct rb_js_group_status status = rb_js_group_status(&stream->group);
    const struct rb_js_other *other = rb_js_other_of(meta, status.leader.node);
    bool leads = other != NULL && rb_js_other_lives(meta, other) && other->facts.term != 0;
    bool ends = other != NULL && other->heard && other->facts.ends;
    return (status.voter && !ends) || leads ? status.leader.node : 0;
}

void rb_js_meta_form_status(struct rb_js_meta *meta, const struct rb_js_stream *stream,
                            struct rb_js_meta_status *status)
{
    struct rb_js_meta_form *form = meta->form;
    struct rb_js_group_status group = { .leads = false };
    struct rb_raft_progress member;
    if (stream != NULL) {
        group = rb_js_group_status(&stream->group);
        group.leader.node = rb_js_meta_leader(meta, stream);
        status->term = group.term;
        while (rb_js_group_member(&stream->group, status->size, &member)) {
            status->size++;
            status->voters += member.member.voter;
        }
    }
    status->removed = form->removed;
    const struct rb_js_other *const refused = rb_js_version_refused(meta);
    if (refused != NULL) {
        memcpy(status->too_old, refused->facts.server.name, sizeof(status->too_old));
    }
    if (meta->doubted) {
        rb_js_clone_status(meta, status);
        return;
    }
    if (group.leader.node == 0) {
        status->leaderless_ns = form->led_ns;
        status->has_records = form->own.log_index != 0 && form->own.log_index != RB_JS_LOG_UNKNOWN;
        status->left_hub = rb_js_edge_has_left_hub(meta);
        status->rescues = form->own.rescues;
        memcpy(status->lacking, meta->rescue.lacking, sizeof(status->lacking));
        status->lacks_majority = status->lacking[0] != '\0';
        status->refuses = meta->identity.cluster == 0 && form->foreign[0] != '\0';
        if (status->refuses) {
            (void)snprintf(status->lacking, sizeof(status->lacking),
                           "\"%s\" is a nats-server with JetStream", form->foreign);
        }
        return;
    }
    const char *name = name_of(meta, group.leader.node);
    form->led_ns = meta->js->now_ns;
    (void)snprintf(status->leader, sizeof(status->leader), "%s", name);
    if (form->leader != group.leader.node && name[0] != '\0') {
        form->leader = group.leader.node;
        rb_log_inf(meta->js->text_log, "JetStream cluster new metadata leader: %s", name);
    }
}

/* ---- the turn ---- */

/* Those that have no cluster need not wait until they say so next. */
static void offer_all(struct rb_js_meta *meta)
{
    struct rb_js_meta_form *form = meta->form;
    if (form->offered || meta->identity.phase != RB_JS_IDENTITY_KNOWN ||
        meta->identity.cluster == 0) {
        return;
    }
    form->offered = true;
    for (uint32_t i = 0; i < form->other_count; i++) {
        if (form->others[i]->heard && form->others[i]->facts.cluster == 0) {
            offer(meta, form->others[i]);
        }
    }
}

bool rb_js_meta_form_turn(struct rb_js_meta *meta)
{
    struct rb_js_meta_form *form = meta->form;
    uint64_t now_ns = meta->js->now_ns;
    if (now_ns < form->due_ns && form->own.server.lame_duck == rb_js_leaves(meta->js) &&
        form->own.server.faults == own_faults(meta->js) &&
        form->own.server.takes_over == meta->js->homes->takes_over &&
        meta->view.gone.version == meta->members.gone.version) {
        return false;
    }
    form->due_ns = now_ns + PERIOD_NS;
    learn_own(meta);
    begin_cluster(meta);
    rb_js_edge_tend(meta);
    rb_js_name_record(meta);
    meta->js->shared->ownership.cluster = form->own.cluster = meta->identity.cluster;
    if (now_ns >= form->told_ns + form->other_count * NEWS_NS || form->other_count < MANY) {
        form->told_ns = now_ns;
        tell_facts(meta);
    } else {
        form->due_ns = form->told_ns + form->other_count * NEWS_NS;
    }
    offer_all(meta); /* behind the facts, which have the version */
    struct rb_js_stream *stream = rb_js_meta_stream(meta);
    if (meta->group.told_term != 0 && stream != NULL) {
        form->due_ns = rb_js_members_tend(meta, stream) ? now_ns + CHANGE_NS : form->due_ns;
    }
    rb_js_rescue_tend(meta);
    tell_servers(meta);
    rb_js_version_tend(meta);
    rb_js_balance_tend(meta);
    rb_js_access_tend(meta);
    return true;
}

void rb_js_meta_form_close(struct rb_js_meta *meta)
{
    meta->form->own.ends = true;
    meta->form->own.term = 0;
    tell_facts(meta);
}

void rb_js_meta_form_init(struct rb_js_meta *meta)
{
    uint64_t now_ns = rb_env_now(meta->js->env); /* js->now_ns is not set yet */
    meta->form->begun_ns = meta->form->led_ns = now_ns;
    meta->form->waits_ns = now_ns + PATIENCE_NS;
}

void rb_js_meta_form_deinit(struct rb_js_meta *meta)
{
    for (uint32_t i = 0; i < meta->form->other_count; i++) {
        rb_free(meta->js->budget, meta->form->others[i], sizeof(struct rb_js_other));
    }
}
