/* board.c - where the homes of a server tell each other about the meta group.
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

struct rb_js_board {
    struct rb_js_board_options options;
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

enum rb_err rb_js_board_create(const struct rb_js_board_options *options,
                               struct rb_js_board **ret_board)
{
    struct rb_js_board *board = calloc(1, sizeof(*board));
    if (board == NULL) {
        return RB_ERR_MEMORY;
    }
    rb_assert(options->home_count > 0 && options->home_count <= RB_SHARDS_MAX);
    board->options = *options;
    rb_list_init(&board->proposals);
    if (pthread_mutex_init(&board->lock, NULL) != 0) {
        free(board);
        return RB_ERR_MEMORY;
    }
    board->server_count = 1;
    (void)rb_js_board_self(board, &board->servers[0]);
    *ret_board = board;
    return RB_OK;
}

const struct rb_js_board_options *rb_js_board_options(const struct rb_js_board *board)
{
    return &board->options;
}

/* Invariant 1. */
static void free_passed(struct rb_js_board *board)
{
    while (board->first != NULL && board->first->left == 0) {
        struct item *item = board->first;
        board->first = item->next;
        board->last = board->first == NULL ? NULL : board->last;
        board->bytes -= item->posted.body.len;
        free(item);
    }
}

void rb_js_board_destroy(struct rb_js_board *board)
{
    if (board == NULL) {
        return;
    }
    for (struct rb_list *link; (link = rb_list_pop(&board->proposals)) != NULL;) {
        rb_js_proposed_free(RB_CONTAINER(link, struct rb_js_proposed, link));
    }
    rb_assert(board->joined == 0 && board->first == NULL);
    (void)pthread_mutex_destroy(&board->lock);
    free(board);
}

/* ---- home 0 tells the others ---- */

void rb_js_board_join(struct rb_js_board *board, uint32_t home)
{
    rb_assert(home < board->options.home_count && !board->homes[home].joined);
    (void)pthread_mutex_lock(&board->lock);
    board->homes[home] = (struct home){ .joined = true };
    board->joined++;
    board->wants_all = board->posted;
    (void)pthread_mutex_unlock(&board->lock);
}

static void pass(struct rb_js_board *board, struct home *home)
{
    home->next->left--;
    home->next = home->next->next;
}

void rb_js_board_leave(struct rb_js_board *board, uint32_t home)
{
    (void)pthread_mutex_lock(&board->lock);
    while (board->homes[home].next != NULL) {
        pass(board, &board->homes[home]);
    }
    free_passed(board);
    board->homes[home] = (struct home){ .joined = false };
    board->joined--;
    board->posted = board->posted && board->joined > 0;
    (void)pthread_mutex_unlock(&board->lock);
}

bool rb_js_board_wants_all(struct rb_js_board *board)
{
    (void)pthread_mutex_lock(&board->lock);
    bool wants = board->wants_all;
    board->wants_all = false;
    (void)pthread_mutex_unlock(&board->lock);
    return wants;
}

static void add(struct rb_js_board *board, struct item *item)
{
    item->left = board->joined;
    *(board->last == NULL ? &board->first : &board->last->next) = item;
    board->last = item;
    board->bytes += item->posted.body.len;
    board->posted = true;
    for (uint32_t i = 0; i < board->options.home_count; i++) {
        struct home *home = &board->homes[i];
        if (home->joined) {
            home->next = home->next == NULL ? item : home->next;
            home->wake = true;
        }
    }
}

bool rb_js_board_post(struct rb_js_board *board, const struct rb_js_posted *posted)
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
    (void)pthread_mutex_lock(&board->lock);
    bool room = posted->kind != RB_JS_POSTED_RECORD || board->bytes < RECORD_BYTES_MAX;
    if (room) {
        add(board, item);
    }
    (void)pthread_mutex_unlock(&board->lock);
    if (!room) {
        free(item);
    }
    return room;
}

bool rb_js_board_next(struct rb_js_board *board, uint32_t home, struct rb_js_posted *ret_posted)
{
    (void)pthread_mutex_lock(&board->lock);
    struct home *own = &board->homes[home];
    while (own->next != NULL && own->next->posted.home != RB_JS_ALL_HOMES &&
           own->next->posted.home != home) {
        pass(board, own);
    }
    free_passed(board);
    bool there = own->next != NULL;
    if (there) {
        *ret_posted = own->next->posted; /* stays, since this home has not passed it */
    }
    (void)pthread_mutex_unlock(&board->lock);
    return there;
}

void rb_js_board_took(struct rb_js_board *board, uint32_t home)
{
    (void)pthread_mutex_lock(&board->lock);
    pass(board, &board->homes[home]);
    free_passed(board);
    (void)pthread_mutex_unlock(&board->lock);
}

void rb_js_board_wake(struct rb_js_board *board, uint32_t caller)
{
    bool wake[RB_SHARDS_MAX] = { false };
    (void)pthread_mutex_lock(&board->lock);
    for (uint32_t i = 0; i < board->options.home_count; i++) {
        wake[i] = board->homes[i].wake;
        board->homes[i].wake = false;
    }
    (void)pthread_mutex_unlock(&board->lock);
    for (uint32_t i = 0; i < board->options.home_count; i++) {
        if (wake[i] && i != caller) {
            board->options.wake(board->options.ctx, i);
        }
    }
}

/* ---- homes propose to home 0 ---- */

bool rb_js_board_propose(struct rb_js_board *board, const struct rb_js_proposed *proposed)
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
    (void)pthread_mutex_lock(&board->lock);
    rb_list_append(&board->proposals, &own->link);
    (void)pthread_mutex_unlock(&board->lock);
    if (proposed->home != 0) {
        board->options.wake(board->options.ctx, 0);
    }
    return true;
}

void rb_js_board_proposals(struct rb_js_board *board, struct rb_list *list)
{
    (void)pthread_mutex_lock(&board->lock);
    rb_list_splice(list, &board->proposals);
    (void)pthread_mutex_unlock(&board->lock);
}

void rb_js_proposed_free(struct rb_js_proposed *proposed)
{
    free(proposed);
}

/* ---- facts ---- */

void rb_js_board_set_home(struct rb_js_board *board, uint32_t home,
                          const struct rb_js_home_facts *facts)
{
    (void)pthread_mutex_lock(&board->lock);
    board->homes[home].facts = *facts;
    (void)pthread_mutex_unlock(&board->lock);
}

static void put_text(char *out, size_t cap, struct rb_slice text)
{
    size_t len = text.len < cap ? text.len : cap - 1;
    memcpy(out, text.ptr, len);
    out[len] = '\0';
}

void rb_js_board_set_tags(struct rb_js_board *board, const char *tags)
{
    (void)pthread_mutex_lock(&board->lock);
    put_text(board->tags, sizeof(board->tags), rb_slice_text(tags));
    (void)pthread_mutex_unlock(&board->lock);
}

bool rb_js_board_self(struct rb_js_board *board, struct rb_js_server *ret_server)
{
    const struct rb_js_board_options *options = &board->options;
    bool complete = true;
    *ret_server = (struct rb_js_server){ .number = rb_js_server_number(options->server_name),
                                         .online = true,
                                         .home_count = options->home_count };
    put_text(ret_server->name, sizeof(ret_server->name), options->server_name);
    (void)pthread_mutex_lock(&board->lock);
    memcpy(ret_server->tags, board->tags, sizeof(ret_server->tags));
    for (uint32_t i = 0; i < options->home_count; i++) {
        const struct rb_js_home_facts *facts = &board->homes[i].facts;
        ret_server->incarnations[i] = facts->incarnation;
        ret_server->replicas += facts->replicas;
        ret_server->streams += facts->streams;
        ret_server->incomplete += facts->incomplete;
        complete = complete && facts->incarnation != 0;
    }
    (void)pthread_mutex_unlock(&board->lock);
    return complete;
}

bool rb_js_board_mended(struct rb_js_board *board, uint64_t version)
{
    bool all = true;
    (void)pthread_mutex_lock(&board->lock);
    for (uint32_t i = 0; i < board->options.home_count; i++) {
        all = all && board->homes[i].facts.mended == version;
    }
    (void)pthread_mutex_unlock(&board->lock);
    return all;
}

bool rb_js_board_outdated(struct rb_js_board *board)
{
    bool some = false;
    (void)pthread_mutex_lock(&board->lock);
    for (uint32_t i = 0; i < board->options.home_count; i++) {
        some = some || board->homes[i].facts.outdated;
    }
    (void)pthread_mutex_unlock(&board->lock);
    return some;
}

/* What a server says of its replicas is late. A count that has changed here lately does not fall. */
static void keep_counts(const struct rb_js_board *board, const struct rb_js_server *server,
                        uint64_t now_ns, struct counts *ret_counts)
{
    *ret_counts = (struct counts){ server->replicas, server->streams, 0 };
    for (uint32_t i = 0; i < board->server_count; i++) {
        const struct rb_js_server *known = &board->servers[i];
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

void rb_js_board_set_servers(struct rb_js_board *board, const struct rb_js_server *servers,
                             uint32_t count, uint64_t now_ns)
{
    struct counts counts[RB_PEERS_MAX + 1];
    rb_assert(count > 0 && count <= RB_PEERS_MAX + 1);
    (void)pthread_mutex_lock(&board->lock);
    for (uint32_t i = 0; i < count; i++) {
        keep_counts(board, &servers[i], now_ns, &counts[i]);
    }
    for (uint32_t i = 0; i < count; i++) {
        board->servers[i] = servers[i];
        board->servers[i].replicas = counts[i].replicas;
        board->servers[i].streams = counts[i].streams;
        board->servers[i].counted_ns = counts[i].counted_ns;
    }
    board->server_count = count;
    (void)pthread_mutex_unlock(&board->lock);
}

void rb_js_board_count(struct rb_js_board *board, const struct rb_doc_strings *before,
                       const struct rb_doc_strings *members, uint64_t now_ns)
{
    (void)pthread_mutex_lock(&board->lock);
    for (uint32_t i = 0; i < board->server_count; i++) {
        struct rb_js_server *server = &board->servers[i];
        struct rb_slice name = rb_slice_text(server->name);
        bool had = before != NULL && rb_js_asset_names(before, name);
        bool has = members != NULL && rb_js_asset_names(members, name);
        bool shared = had && before->count > 1, shares = has && members->count > 1;
        if (had != has || shared != shares) {
            server->streams = server->streams + has - (had && server->streams > 0);
            server->replicas = server->replicas + shares - (shared && server->replicas > 0);
            server->counted_ns = now_ns;
        }
    }
    (void)pthread_mutex_unlock(&board->lock);
}

uint32_t rb_js_board_servers(struct rb_js_board *board, struct rb_js_server *out, uint32_t max)
{
    (void)pthread_mutex_lock(&board->lock);
    uint32_t count = board->server_count < max ? board->server_count : max;
    memcpy(out, board->servers, count * sizeof(*out));
    (void)pthread_mutex_unlock(&board->lock);
    return count;
}

uint32_t rb_js_board_others(struct rb_js_board *board, uint64_t nodes[RB_PEERS_MAX])
{
    uint32_t count = 0;
    (void)pthread_mutex_lock(&board->lock);
    for (uint32_t i = 1; i < board->server_count; i++) {
        if (board->servers[i].online) {
            nodes[count++] = board->servers[i].number;
        }
    }
    (void)pthread_mutex_unlock(&board->lock);
    return count;
}

void rb_js_board_name(struct rb_js_board *board, uint64_t number, char out[256])
{
    out[0] = '\0';
    (void)pthread_mutex_lock(&board->lock);
    for (uint32_t i = 0; i < board->server_count; i++) {
        if (board->servers[i].number == number) {
            put_text(out, sizeof(board->servers[i].name), rb_slice_text(board->servers[i].name));
        }
    }
    (void)pthread_mutex_unlock(&board->lock);
}

void rb_js_board_set_gone(struct rb_js_board *board, const struct rb_js_gone_servers *gone)
{
    (void)pthread_mutex_lock(&board->lock);
    board->gone = *gone;
    (void)pthread_mutex_unlock(&board->lock);
}

void rb_js_board_gone(struct rb_js_board *board, struct rb_js_gone_servers *ret_gone)
{
    (void)pthread_mutex_lock(&board->lock);
    *ret_gone = board->gone;
    (void)pthread_mutex_unlock(&board->lock);
}

void rb_js_board_set_status(struct rb_js_board *board, const struct rb_js_meta_status *status)
{
    (void)pthread_mutex_lock(&board->lock);
    board->status = *status;
    (void)pthread_mutex_unlock(&board->lock);
}

void rb_js_board_status(struct rb_js_board *board, struct rb_js_meta_status *ret_status)
{
    (void)pthread_mutex_lock(&board->lock);
    *ret_status = board->status;
    (void)pthread_mutex_unlock(&board->lock);
}

uint64_t rb_js_board_cluster(struct rb_js_board *board, bool *ret_set_aside, bool *ret_doubted)
{
    (void)pthread_mutex_lock(&board->lock);
    uint64_t cluster = board->status.cluster;
    *ret_set_aside = board->status.set_aside;
    *ret_doubted = board->status.doubted;
    (void)pthread_mutex_unlock(&board->lock);
    return cluster;
}
