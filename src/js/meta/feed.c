/* feed.c - where the homes of a server tell each other about the meta group.
 *
 * 1. All that home 0 posts is in one list; each home stands somewhere in it. What all have passed is
 *    freed.
 * 2. Records wait in the stream while too many are in the list. The rest is short, and always posted. */
#include <pthread.h>
#include <stdlib.h>

#include "js/meta/meta_inside.h"
#include "ringbus/check.h"

#define RECORD_BYTES_MAX (UINT64_C(4) << 20)
#define COUNTED_NS UINT64_C(3000000000) /* a home's tick and a server's facts take a second each */

/* As in struct rb_js_server. */
struct counts {
    uint32_t replicas, streams;
    uint64_t counted_ns;
};

struct item {
    struct item *next;
    struct rb_js_posted posted;
    uint32_t left; /* homes that have not passed it */
    uint8_t text[];
};

struct home {
    bool joined;
    bool wake; /* something was posted */
    struct item *next;
    struct rb_js_home_facts facts;
};

struct rb_js_feed {
    struct rb_js_feed_options options;
    pthread_mutex_t lock; /* over all below */
    struct item *first, *last;
    uint64_t bytes; /* of records in the list */
    uint32_t joined;
    bool posted, wants_all;
    struct home homes[RB_SHARDS_MAX];
    struct rb_list proposals;
    struct rb_js_meta_status status;
    char tags[RB_JS_TAGS_MAX];
    uint32_t server_count;
    struct rb_js_server servers[RB_PEERS_MAX + 1];
    struct rb_js_gone_servers gone;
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
    feed->server_count = 1;
    (void)rb_js_feed_self(feed, &feed->servers[0]);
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
        struct item *item = feed->first;
        feed->first = item->next;
        feed->last = feed->first == NULL ? NULL : feed->last;
        feed->bytes -= item->posted.body.len;
        free(item);
    }
}

void rb_js_feed_destroy(struct rb_js_feed *feed)
{
    if (feed == NULL) {
        return;
    }
    for (struct rb_list *link; (link = rb_list_pop(&feed->proposals)) != NULL;) {
        rb_js_proposed_free(RB_CONTAINER(link, struct rb_js_proposed, link));
    }
    rb_assert(feed->joined == 0 && feed->first == NULL);
    (void)pthread_mutex_destroy(&feed->lock);
    free(feed);
}

/* ---- home 0 tells the others ---- */

void rb_js_feed_join(struct rb_js_feed *feed, uint32_t home)
{
    rb_assert(home < feed->options.home_count && !feed->homes[home].joined);
    (void)pthread_mutex_lock(&feed->lock);
    feed->homes[home] = (struct home){ .joined = true };
    feed->joined++;
    feed->wants_all = feed->posted;
    (void)pthread_mutex_unlock(&feed->lock);
}

static void pass(struct rb_js_feed *feed, struct home *home)
{
    home->next->left--;
    home->next = home->next->next;
}

void rb_js_feed_leave(struct rb_js_feed *feed, uint32_t home)
{
    (void)pthread_mutex_lock(&feed->lock);
    while (feed->homes[home].next != NULL) {
        pass(feed, &feed->homes[home]);
    }
    free_passed(feed);
    feed->homes[home] = (struct home){ .joined = false };
    feed->joined--;
    feed->posted = feed->posted && feed->joined > 0;
    (void)pthread_mutex_unlock(&feed->lock);
}

bool rb_js_feed_wants_all(struct rb_js_feed *feed)
{
    (void)pthread_mutex_lock(&feed->lock);
    bool wants = feed->wants_all;
    feed->wants_all = false;
    (void)pthread_mutex_unlock(&feed->lock);
    return wants;
}

static void add(struct rb_js_feed *feed, struct item *item)
{
    item->left = feed->joined;
    *(feed->last == NULL ? &feed->first : &feed->last->next) = item;
    feed->last = item;
    feed->bytes += item->posted.body.len;
    feed->posted = true;
    for (uint32_t i = 0; i < feed->options.home_count; i++) {
        struct home *home = &feed->homes[i];
        if (home->joined) {
            home->next = home->next == NULL ? item : home->next;
            home->wake = true;
        }
    }
}

bool rb_js_feed_post(struct rb_js_feed *feed, const struct rb_js_posted *posted)
{
    size_t len = posted->subject.len + posted->body.len;
    struct item *item = malloc(sizeof(*item) + len);
    if (item == NULL) {
        return false;
    }
    *item = (struct item){ .posted = *posted };
    item->posted.subject = rb_slice_of(item->text, posted->subject.len);
    item->posted.body = rb_slice_of(item->text + posted->subject.len, posted->body.len);
    if (posted->subject.len > 0) {
        memcpy(item->text, posted->subject.ptr, posted->subject.len);
    }
    if (posted->body.len > 0) {
        memcpy(item->text + posted->subject.len, posted->body.ptr, posted->body.len);
    }
    (void)pthread_mutex_lock(&feed->lock);
    bool room = posted->kind != RB_JS_POSTED_RECORD || feed->bytes < RECORD_BYTES_MAX;
    if (room) {
        add(feed, item);
    }
    (void)pthread_mutex_unlock(&feed->lock);
    if (!room) {
        free(item);
    }
    return room;
}

bool rb_js_feed_next(struct rb_js_feed *feed, uint32_t home, struct rb_js_posted *ret_posted)
{
    (void)pthread_mutex_lock(&feed->lock);
    struct home *own = &feed->homes[home];
    while (own->next != NULL && own->next->posted.home != RB_JS_ALL_HOMES &&
           own->next->posted.home != home) {
        pass(feed, own);
    }
    free_passed(feed);
    bool there = own->next != NULL;
    if (there) {
        *ret_posted = own->next->posted; /* stays, since this home has not passed it */
    }
    (void)pthread_mutex_unlock(&feed->lock);
    return there;
}

void rb_js_feed_took(struct rb_js_feed *feed, uint32_t home)
{
    (void)pthread_mutex_lock(&feed->lock);
    pass(feed, &feed->homes[home]);
    free_passed(feed);
    (void)pthread_mutex_unlock(&feed->lock);
}

void rb_js_feed_wake(struct rb_js_feed *feed, uint32_t caller)
{
    bool wake[RB_SHARDS_MAX] = { false };
    (void)pthread_mutex_lock(&feed->lock);
    for (uint32_t i = 0; i < feed->options.home_count; i++) {
        wake[i] = feed->homes[i].wake;
        feed->homes[i].wake = false;
    }
    (void)pthread_mutex_unlock(&feed->lock);
    for (uint32_t i = 0; i < feed->options.home_count; i++) {
        if (wake[i] && i != caller) {
            feed->options.wake(feed->options.ctx, i);
        }
    }
}

/* ---- homes propose to home 0 ---- */

bool rb_js_feed_propose(struct rb_js_feed *feed, const struct rb_js_proposed *proposed)
{
    size_t bytes = sizeof(*proposed) + proposed->subject.len + proposed->body.len;
    struct rb_js_proposed *own = malloc(bytes);
    if (own == NULL) {
        return false;
    }
    *own = *proposed;
    own->bytes = bytes;
    uint8_t *text = (uint8_t *)(own + 1);
    if (proposed->subject.len > 0) {
        memcpy(text, proposed->subject.ptr, proposed->subject.len);
    }
    own->subject = rb_slice_of(text, proposed->subject.len);
    text += proposed->subject.len;
    if (proposed->body.len > 0) {
        memcpy(text, proposed->body.ptr, proposed->body.len);
    }
    own->body = rb_slice_of(text, proposed->body.len);
    (void)pthread_mutex_lock(&feed->lock);
    rb_list_append(&feed->proposals, &own->link);
    (void)pthread_mutex_unlock(&feed->lock);
    if (proposed->home != 0) {
        feed->options.wake(feed->options.ctx, 0);
    }
    return true;
}

void rb_js_feed_proposals(struct rb_js_feed *feed, struct rb_list *list)
{
    (void)pthread_mutex_lock(&feed->lock);
    rb_list_splice(list, &feed->proposals);
    (void)pthread_mutex_unlock(&feed->lock);
}

void rb_js_proposed_free(struct rb_js_proposed *proposed)
{
    free(proposed);
}

/* ---- facts ---- */

void rb_js_feed_set_home(struct rb_js_feed *feed, uint32_t home,
                         const struct rb_js_home_facts *facts)
{
    (void)pthread_mutex_lock(&feed->lock);
    feed->homes[home].facts = *facts;
    (void)pthread_mutex_unlock(&feed->lock);
}

static void put_text(char *out, size_t cap, struct rb_slice text)
{
    size_t len = text.len < cap ? text.len : cap - 1;
    memcpy(out, text.ptr, len);
    out[len] = '\0';
}

void rb_js_feed_set_tags(struct rb_js_feed *feed, const char *tags)
{
    (void)pthread_mutex_lock(&feed->lock);
    put_text(feed->tags, sizeof(feed->tags), rb_slice_text(tags));
    (void)pthread_mutex_unlock(&feed->lock);
}

bool rb_js_feed_self(struct rb_js_feed *feed, struct rb_js_server *ret_server)
{
    const struct rb_js_feed_options *options = &feed->options;
    bool complete = true;
    *ret_server = (struct rb_js_server){ .number = rb_js_server_number(options->server_name),
                                         .online = true,
                                         .home_count = options->home_count };
    put_text(ret_server->name, sizeof(ret_server->name), options->server_name);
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
    bool some = false;
    (void)pthread_mutex_lock(&feed->lock);
    for (uint32_t i = 0; i < feed->options.home_count; i++) {
        some = some || feed->homes[i].facts.outdated;
    }
    (void)pthread_mutex_unlock(&feed->lock);
    return some;
}

/* What a server says of its replicas is late. A count that has changed here lately does not fall. */
static void keep_counts(const struct rb_js_feed *feed, const struct rb_js_server *server,
                        uint64_t now_ns, struct counts *ret_counts)
{
    *ret_counts = (struct counts){ server->replicas, server->streams, 0 };
    for (uint32_t i = 0; i < feed->server_count; i++) {
        const struct rb_js_server *known = &feed->servers[i];
        if (known->number == server->number && known->counted_ns != 0 &&
            now_ns < known->counted_ns + COUNTED_NS) {
            ret_counts->replicas =
                known->replicas > server->replicas ? known->replicas : server->replicas;
            ret_counts->streams =
                known->streams > server->streams ? known->streams : server->streams;
            ret_counts->counted_ns = known->counted_ns;
        }
    }
}

void rb_js_feed_set_servers(struct rb_js_feed *feed, const struct rb_js_server *servers,
                            uint32_t count, uint64_t now_ns)
{
    struct counts counts[RB_PEERS_MAX + 1];
    rb_assert(count > 0 && count <= RB_PEERS_MAX + 1);
    (void)pthread_mutex_lock(&feed->lock);
    for (uint32_t i = 0; i < count; i++) {
        keep_counts(feed, &servers[i], now_ns, &counts[i]);
    }
    for (uint32_t i = 0; i < count; i++) {
        feed->servers[i] = servers[i];
        feed->servers[i].replicas = counts[i].replicas;
        feed->servers[i].streams = counts[i].streams;
        feed->servers[i].counted_ns = counts[i].counted_ns;
    }
    feed->server_count = count;
    (void)pthread_mutex_unlock(&feed->lock);
}

void rb_js_feed_count(struct rb_js_feed *feed, const struct rb_doc_strings *before,
                      const struct rb_doc_strings *members, uint64_t now_ns)
{
    (void)pthread_mutex_lock(&feed->lock);
    for (uint32_t i = 0; i < feed->server_count; i++) {
        struct rb_js_server *server = &feed->servers[i];
        struct rb_slice name = rb_slice_text(server->name);
        bool had = before != NULL && rb_js_is_among(before, name);
        bool has = members != NULL && rb_js_is_among(members, name);
        bool shared = had && before->count > 1, shares = has && members->count > 1;
        if (had != has || shared != shares) {
            server->streams = server->streams + has - (had && server->streams > 0);
            server->replicas = server->replicas + shares - (shared && server->replicas > 0);
            server->counted_ns = now_ns;
        }
    }
    (void)pthread_mutex_unlock(&feed->lock);
}

uint32_t rb_js_feed_servers(struct rb_js_feed *feed, struct rb_js_server *out, uint32_t max)
{
    (void)pthread_mutex_lock(&feed->lock);
    uint32_t count = feed->server_count < max ? feed->server_count : max;
    memcpy(out, feed->servers, count * sizeof(*out));
    (void)pthread_mutex_unlock(&feed->lock);
    return count;
}

uint32_t rb_js_feed_others(struct rb_js_feed *feed, uint64_t nodes[RB_PEERS_MAX])
{
    uint32_t count = 0;
    (void)pthread_mutex_lock(&feed->lock);
    for (uint32_t i = 1; i < feed->server_count; i++) {
        if (feed->servers[i].online) {
            nodes[count++] = feed->servers[i].number;
        }
    }
    (void)pthread_mutex_unlock(&feed->lock);
    return count;
}

void rb_js_feed_name(struct rb_js_feed *feed, uint64_t number, char out[256])
{
    out[0] = '\0';
    (void)pthread_mutex_lock(&feed->lock);
    for (uint32_t i = 0; i < feed->server_count; i++) {
        if (feed->servers[i].number == number) {
            put_text(out, sizeof(feed->servers[i].name), rb_slice_text(feed->servers[i].name));
        }
    }
    (void)pthread_mutex_unlock(&feed->lock);
}

void rb_js_feed_set_gone(struct rb_js_feed *feed, const struct rb_js_gone_servers *gone)
{
    (void)pthread_mutex_lock(&feed->lock);
    feed->gone = *gone;
    (void)pthread_mutex_unlock(&feed->lock);
}

void rb_js_feed_gone(struct rb_js_feed *feed, struct rb_js_gone_servers *ret_gone)
{
    (void)pthread_mutex_lock(&feed->lock);
    *ret_gone = feed->gone;
    (void)pthread_mutex_unlock(&feed->lock);
}

void rb_js_feed_set_status(struct rb_js_feed *feed, const struct rb_js_meta_status *status)
{
    (void)pthread_mutex_lock(&feed->lock);
    feed->status = *status;
    (void)pthread_mutex_unlock(&feed->lock);
}

void rb_js_feed_status(struct rb_js_feed *feed, struct rb_js_meta_status *ret_status)
{
    (void)pthread_mutex_lock(&feed->lock);
    *ret_status = feed->status;
    (void)pthread_mutex_unlock(&feed->lock);
}

uint64_t rb_js_feed_cluster(struct rb_js_feed *feed, bool *ret_set_aside, bool *ret_doubted)
{
    (void)pthread_mutex_lock(&feed->lock);
    uint64_t cluster = feed->status.cluster;
    *ret_set_aside = feed->status.set_aside;
    *ret_doubted = feed->status.doubted;
    (void)pthread_mutex_unlock(&feed->lock);
    return cluster;
}
