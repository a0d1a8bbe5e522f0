/* feed.c - where the homes of a server tell each other about the meta group.
 *
 * 1. All that home 0 posts is in one list; each home stands at the next item for it, and is woken for no other.
 *    What all have passed is freed.
 * 2. Records wait in the stream while too many are in the list. The rest is short, and always posted.
 * 3. Every shard looks here in every turn. It loads an atomic to learn whether there is news, and takes the
 *    lock only if so. */
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>

#include "js/meta/meta_inside.h"
#include "ringbus/check.h"

#define RECORD_BYTES_MAX (UINT64_C(4) << 20)
#define COUNTED_NS UINT64_C(3000000000) /* a home's tick and a server's facts take a second each */

struct feed_item {
    struct feed_item *next;
    struct rb_js_posted posted;
    uint64_t left; /* homes that have yet to take it, as bits */
    uint8_t text[];
};

struct feed_reader {
    struct feed_item *_Atomic next;
    struct rb_js_home_facts facts;
};

struct rb_js_feed {
    struct rb_js_feed_options options;
    pthread_mutex_t lock; /* over all below */
    struct feed_item *first, *last;
    uint64_t bytes;  /* of records in the list */
    uint64_t joined; /* homes, as bits */
    bool posted;
    _Atomic bool wants_all, has_proposals, outdated;
    _Atomic uint64_t unwoken; /* homes for which something was posted, as bits */
    _Atomic uint64_t version; /* of `view` */
    _Atomic uint64_t record_count;
    struct feed_reader homes[RB_SHARDS_MAX];
    struct rb_list proposals;
    char tags[RB_JS_TAGS_MAX];
    struct rb_js_view view;
};

enum rb_err rb_js_feed_create(const struct rb_js_feed_options *options,
                              struct rb_js_feed **ret_feed)
{
    struct rb_js_feed *feed = calloc(1, sizeof(*feed));
    if (feed == NULL) {
        return RB_ERR_MEMORY;
    }
    rb_assert(options->home_count > 0 && options->home_count <= RB_SHARDS_MAX);
    feed->options = *options;
    rb_list_init(&feed->proposals);
    if (pthread_mutex_init(&feed->lock, NULL) != 0) {
        free(feed);
        return RB_ERR_MEMORY;
    }
    feed->version = 1;
    feed->view.servers = (struct rb_js_servers){ feed->view.items, 1 };
    (void)rb_js_feed_self(feed, &feed->view.items[0]);
    *ret_feed = feed;
    return RB_OK;
}

const struct rb_js_feed_options *rb_js_feed_options(const struct rb_js_feed *feed)
{
    return &feed->options;
}

/* Invariant 1. */
static void free_passed(struct rb_js_feed *feed)
{
    while (feed->first != NULL && feed->first->left == 0) {
        struct feed_item *item = feed->first;
        feed->first = item->next;
        feed->last = feed->first == NULL ? NULL : feed->last;
        feed->bytes -= item->posted.body.len;
        rb_js_location_release(item->posted.location);
        free(item);
    }
}

void rb_js_feed_destroy(struct rb_js_feed *feed)
{
    if (feed == NULL) {
        return;
    }
    for (struct rb_list *link; (link = rb_list_pop(&feed->proposals)) != NULL;) {
        free(RB_CONTAINER(link, struct rb_js_proposed, link));
    }
    rb_assert(feed->joined == 0 && feed->first == NULL);
    (void)pthread_mutex_destroy(&feed->lock);
    free(feed);
}

/* ---- home 0 tells the others ---- */

void rb_js_feed_join(struct rb_js_feed *feed, uint32_t home)
{
    (void)pthread_mutex_lock(&feed->lock);
    rb_assert(home < feed->options.home_count && (feed->joined >> home & 1) == 0);
    feed->joined |= UINT64_C(1) << home;
    feed->wants_all = feed->posted;
    (void)pthread_mutex_unlock(&feed->lock);
}

static void pass(struct rb_js_feed *feed, uint32_t home)
{
    struct feed_item *item = feed->homes[home].next;
    item->left &= ~(UINT64_C(1) << home);
    while (item != NULL && (item->left >> home & 1) == 0) {
        item = item->next;
    }
    feed->homes[home].next = item;
}

void rb_js_feed_leave(struct rb_js_feed *feed, uint32_t home)
{
    (void)pthread_mutex_lock(&feed->lock);
    while (feed->homes[home].next != NULL) {
        pass(feed, home);
    }
    free_passed(feed);
    feed->homes[home].facts = (struct rb_js_home_facts){ .incarnation = 0 };
    feed->joined &= ~(UINT64_C(1) << home);
    feed->posted = feed->posted && feed->joined != 0;
    (void)pthread_mutex_unlock(&feed->lock);
}

bool rb_js_feed_wants_all(struct rb_js_feed *feed)
{
    return feed->wants_all && atomic_exchange(&feed->wants_all, false);
}

static void add_item(struct rb_js_feed *feed, struct feed_item *item)
{
    item->left = feed->joined & item->posted.homes;
    *(feed->last == NULL ? &feed->first : &feed->last->next) = item;
    feed->last = item;
    feed->bytes += item->posted.body.len;
    feed->posted = true;
    feed->record_count += item->posted.kind == RB_JS_POSTED_RECORD;
    feed->unwoken |= item->left;
    for (uint64_t homes = item->left; homes != 0; homes &= homes - 1) {
        struct feed_reader *home = &feed->homes[__builtin_ctzll(homes)];
        home->next = home->next == NULL ? item : home->next;
    }
    free_passed(feed); /* it may be for no home that has joined */
}

/* Copies both slices to `text`, and lets them point there. */
static void keep_texts(void *text, struct rb_slice *subject, struct rb_slice *body)
{
    struct rb_writer out = rb_writer_over(text, subject->len + body->len);
    *subject = rb_js_copy_into(&out, *subject);
    *body = rb_js_copy_into(&out, *body);
}

bool rb_js_feed_post(struct rb_js_feed *feed, const struct rb_js_posted *posted)
{
    size_t len = posted->subject.len + posted->body.len;
    struct feed_item *item = malloc(sizeof(*item) + len);
    if (item == NULL) {
        rb_js_location_release(posted->location);
        return false;
    }
    *item = (struct feed_item){ .posted = *posted };
    keep_texts(item->text, &item->posted.subject, &item->posted.body);
    (void)pthread_mutex_lock(&feed->lock);
    bool room = posted->kind != RB_JS_POSTED_RECORD || feed->bytes < RECORD_BYTES_MAX;
    if (room) {
        add_item(feed, item);
    }
    (void)pthread_mutex_unlock(&feed->lock);
    if (!room) {
        rb_js_location_release(posted->location);
        free(item);
    }
    return room;
}

bool rb_js_feed_next(struct rb_js_feed *feed, uint32_t home, struct rb_js_posted *ret_posted)
{
    const struct feed_item *item =
        feed->homes[home].next; /* it stays, since this home has not passed it */
    if (item != NULL) {
        *ret_posted = item->posted;
    }
    return item != NULL;
}

void rb_js_feed_took(struct rb_js_feed *feed, uint32_t home)
{
    (void)pthread_mutex_lock(&feed->lock);
    pass(feed, home);
    free_passed(feed);
    (void)pthread_mutex_unlock(&feed->lock);
}

uint64_t rb_js_feed_record_count(const struct rb_js_feed *feed)
{
    return feed->record_count;
}

void rb_js_feed_wake(struct rb_js_feed *feed, uint32_t caller)
{
    uint64_t homes = feed->unwoken == 0 ? 0 : atomic_exchange(&feed->unwoken, 0);
    for (uint32_t i = 0; homes != 0; i++, homes >>= 1) {
        if ((homes & 1) != 0 && i != caller) {
            feed->options.wake(feed->options.ctx, i);
        }
    }
}

/* ---- homes propose to home 0 ---- */

bool rb_js_feed_propose(struct rb_js_feed *feed, const struct rb_js_proposed *proposed)
{
    struct rb_js_proposed *own = malloc(sizeof(*own) + proposed->subject.len + proposed->body.len);
    if (own == NULL) {
        return false;
    }
    *own = *proposed;
    keep_texts(own + 1, &own->subject, &own->body);
    (void)pthread_mutex_lock(&feed->lock);
    rb_list_append(&feed->proposals, &own->link);
    feed->has_proposals = true;
    (void)pthread_mutex_unlock(&feed->lock);
    if (proposed->home != 0) {
        feed->options.wake(feed->options.ctx, 0);
    }
    return true;
}

void rb_js_feed_proposals(struct rb_js_feed *feed, struct rb_list *list)
{
    if (feed->has_proposals) {
        (void)pthread_mutex_lock(&feed->lock);
        rb_list_splice(list, &feed->proposals);
        feed->has_proposals = false;
        (void)pthread_mutex_unlock(&feed->lock);
    }
}

/* ---- facts ---- */

void rb_js_feed_set_home(struct rb_js_feed *feed, uint32_t home,
                         const struct rb_js_home_facts *facts)
{
    bool outdated = false;
    (void)pthread_mutex_lock(&feed->lock);
    feed->homes[home].facts = *facts;
    for (uint32_t i = 0; i < feed->options.home_count; i++) {
        outdated = outdated || feed->homes[i].facts.outdated;
    }
    feed->outdated = outdated;
    (void)pthread_mutex_unlock(&feed->lock);
}

void rb_js_feed_set_tags(struct rb_js_feed *feed, const char *tags)
{
    (void)pthread_mutex_lock(&feed->lock);
    (void)snprintf(feed->tags, sizeof(feed->tags), "%s", tags);
    (void)pthread_mutex_unlock(&feed->lock);
}

bool rb_js_feed_self(struct rb_js_feed *feed, struct rb_js_server *ret_server)
{
    const struct rb_js_feed_options *options = &feed->options;
    bool complete = true;
    *ret_server = (struct rb_js_server){ .number = rb_js_server_number(options->server_name),
                                         .online = true,
                                         .home_count = options->home_count };
    (void)snprintf(ret_server->name, sizeof(ret_server->name), "%.*s",
                   RB_S_ARG(options->server_name));
    (void)pthread_mutex_lock(&feed->lock);
    memcpy(ret_server->tags, feed->tags, sizeof(ret_server->tags));
    for (uint32_t i = 0; i < options->home_count; i++) {
        const struct rb_js_home_facts *facts = &feed->homes[i].facts;
        ret_server->incarnations[i] = facts->incarnation;
        ret_server->replicas += facts->replicas;
        ret_server->streams += facts->streams;
        ret_server->incomplete += facts->incomplete;
        complete = complete && facts->incarnation != 0;
    }
    (void)pthread_mutex_unlock(&feed->lock);
    return complete;
}

uint64_t rb_js_feed_leads(struct rb_js_feed *feed, uint64_t now_ns, struct rb_js_server *server)
{
    uint64_t homes = 0;
    server->load = server->leads = 0;
    (void)pthread_mutex_lock(&feed->lock);
    for (uint32_t i = 0; i < feed->options.home_count; i++) {
        const struct rb_js_home_facts *const facts = &feed->homes[i].facts;
        /* An idle home has no ticks. */
        server->load += rb_js_load_after(
            facts->load, now_ns > facts->measured_ns ? now_ns - facts->measured_ns : 0);
        server->leads += facts->leads;
        homes |= (uint64_t)(facts->leads > 0) << i;
    }
    (void)pthread_mutex_unlock(&feed->lock);
    return homes;
}

bool rb_js_feed_replaced(struct rb_js_feed *feed, uint64_t version)
{
    bool all = true;
    (void)pthread_mutex_lock(&feed->lock);
    for (uint32_t i = 0; i < feed->options.home_count; i++) {
        all = all && feed->homes[i].facts.replaced == version;
    }
    (void)pthread_mutex_unlock(&feed->lock);
    return all;
}

bool rb_js_feed_outdated(struct rb_js_feed *feed)
{
    return feed->outdated;
}

/* ---- the view ---- */

const struct rb_js_server *rb_js_server_named(const struct rb_js_servers *servers,
                                              struct rb_slice name)
{
    for (uint32_t i = 0; i < servers->count; i++) {
        if (rb_slice_equal(rb_slice_text(servers->items[i].name), name)) {
            return &servers->items[i];
        }
    }
    return NULL;
}

const struct rb_js_server *rb_js_server_numbered(const struct rb_js_servers *servers,
                                                 uint64_t number)
{
    for (uint32_t i = 0; i < servers->count; i++) {
        if (servers->items[i].number == number) {
            return &servers->items[i];
        }
    }
    return NULL;
}

const struct rb_js_server *rb_js_server_taking_over(const struct rb_js_servers *servers)
{
    for (uint32_t i = 0; i < servers->count; i++) {
        const struct rb_js_server *server = &servers->items[i];
        if (server->takes_over && (server->online || server->member)) {
            return server;
        }
    }
    return NULL;
}

static void copy_servers(struct rb_js_view *to, const struct rb_js_view *from)
{
    to->gone = from->gone;
    to->servers = (struct rb_js_servers){ to->items, from->servers.count };
    memcpy(to->items, from->items, from->servers.count * sizeof(*to->items));
}

void rb_js_feed_read(struct rb_js_feed *feed, struct rb_js_view *view)
{
    if (view->version != feed->version) {
        (void)pthread_mutex_lock(&feed->lock);
        view->version = feed->version;
        view->status = feed->view.status;
        copy_servers(view, &feed->view);
        (void)pthread_mutex_unlock(&feed->lock);
    }
}

/* What a server says of its replicas is late. A count that has changed here lately does not fall, and a reservation stays. */
static void keep_counts(const struct rb_js_server *known, struct rb_js_server *server,
                        uint64_t now_ns)
{
    server->counted_ns = server->reserved_ns = 0;
    if (known != NULL && known->counted_ns != 0 && now_ns < known->counted_ns + COUNTED_NS) {
        server->replicas = known->replicas > server->replicas ? known->replicas : server->replicas;
        server->streams = known->streams > server->streams ? known->streams : server->streams;
        server->counted_ns = known->counted_ns;
    }
    if (known != NULL && known->reserved_ns != 0 && now_ns < known->reserved_ns + COUNTED_NS) {
        server->storage_reserved = known->storage_reserved;
        server->memory_reserved = known->memory_reserved;
        server->reserved_ns = known->reserved_ns;
    }
}

void rb_js_feed_set_servers(struct rb_js_feed *feed, struct rb_js_view *view, uint64_t now_ns)
{
    rb_assert(view->servers.count > 0 && view->servers.count <= RB_JS_SERVERS_MAX);
    (void)pthread_mutex_lock(&feed->lock);
    for (uint32_t i = 0; i < view->servers.count; i++) {
        struct rb_js_server *server = &view->items[i];
        keep_counts(rb_js_server_numbered(&feed->view.servers, server->number), server, now_ns);
    }
    feed->unwoken |= view->gone.version != feed->view.gone.version ? feed->joined : 0;
    copy_servers(&feed->view, view);
    view->version = ++feed->version;
    (void)pthread_mutex_unlock(&feed->lock);
}

/* True if also a home without work has to act. */
static bool concerns_all(const struct rb_js_meta_status *a, const struct rb_js_meta_status *b)
{
    return a->cluster != b->cluster || a->removed != b->removed || a->set_aside != b->set_aside ||
           a->version != b->version || a->doubted != b->doubted;
}

void rb_js_feed_set_status(struct rb_js_feed *feed, struct rb_js_view *view,
                           const struct rb_js_meta_status *status)
{
    /* The struct has padding only behind its last field. */
    size_t len = offsetof(struct rb_js_meta_status, lacking) + sizeof(status->lacking);
    if (!rb_slice_equal(rb_slice_of(status, len), rb_slice_of(&view->status, len))) {
        (void)pthread_mutex_lock(&feed->lock);
        feed->unwoken |= concerns_all(status, &feed->view.status) ? feed->joined : 0;
        view->status = feed->view.status = *status;
        feed->version++;
        (void)pthread_mutex_unlock(&feed->lock);
    }
}

/* What a stream reserves on each of its servers. */
static int64_t reserved_by(const struct rb_js_meta_record *doc)
{
    return rb_js_reserved_bytes(&doc->config);
}

static void count_replicas(struct rb_js_view *view, const struct rb_js_meta_record *before,
                           const struct rb_js_meta_record *doc, uint64_t now_ns)
{
    for (uint32_t i = 0; i < view->servers.count; i++) {
        struct rb_js_server *const server = &view->items[i];
        const struct rb_slice name = rb_slice_text(server->name);
        const bool had = before != NULL && rb_js_is_among(&before->members, name);
        const bool has = doc != NULL && rb_js_is_among(&doc->members, name);
        const bool shared = had && before->members.count > 1,
                   shares = has && doc->members.count > 1;
        const int64_t more = (has ? reserved_by(doc) : 0) - (had ? reserved_by(before) : 0);
        if (more != 0) {
            int64_t *const reserved = (has ? doc : before)->config.storage == RB_JS_MEMORY
                                          ? &server->memory_reserved
                                          : &server->storage_reserved;
            *reserved = more < -*reserved              ? 0
                        : more > INT64_MAX - *reserved ? INT64_MAX
                                                       : *reserved + more;
            server->reserved_ns = now_ns;
        }
        if (had != has || shared != shares) {
            server->streams = server->streams + has - (had && server->streams > 0);
            server->replicas = server->replicas + shares - (shared && server->replicas > 0);
            server->counted_ns = now_ns;
        }
    }
}

/* The caller's copy is not read anew, since names in it may be in use. */
void rb_js_feed_count(struct rb_js_feed *feed, struct rb_js_view *view,
                      const struct rb_js_meta_record *before, const struct rb_js_meta_record *doc,
                      uint64_t now_ns)
{
    (void)pthread_mutex_lock(&feed->lock);
    count_replicas(&feed->view, before, doc, now_ns);
    feed->version++;
    (void)pthread_mutex_unlock(&feed->lock);
    count_replicas(view, before, doc, now_ns);
}

uint32_t rb_js_feed_servers(struct rb_js_feed *feed, struct rb_js_server *out, uint32_t max)
{
    (void)pthread_mutex_lock(&feed->lock);
    uint32_t count = feed->view.servers.count < max ? feed->view.servers.count : max;
    memcpy(out, feed->view.items, count * sizeof(*out));
    (void)pthread_mutex_unlock(&feed->lock);
    return count;
}

void rb_js_feed_status(struct rb_js_feed *feed, struct rb_js_meta_status *ret_status)
{
    (void)pthread_mutex_lock(&feed->lock);
    *ret_status = feed->view.status;
    (void)pthread_mutex_unlock(&feed->lock);
}
