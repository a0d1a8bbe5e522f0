/* place.c - chooses servers: first those that may have a replica, then the best of them.
 *
 * May: heard of, tags, the account, room for max_bytes, max_ha_assets. Best: online, no lame duck, and with disk and memory, then
 * with all records of the meta group, then with few replicas of streams that have several (if this
 * one has), then with much free room (roughly), then with few streams. Servers that are equal in all that get
 * their turn by a hash with the stream's name, so that streams are spread. Of those with the same unique tag, only the best counts. */
#include "js/meta/place.h"

#include <string.h>

#include <sodium.h>

#include "json/doc.h"
#include "js/replica/replica.h"
#include "js/stream/metadata.h"
#include "ringbus/check.h"

#define TAGS_MAX 32u /* that are named in an error */

struct candidate {
    const struct rb_js_server *server;
    uint64_t free_bytes, lot;
    bool faulty;
    bool is_cut_off; /* from the stream's bucket */
};

/* Why servers were left out. */
struct reasons {
    bool excluded, offline, full, not_unique, unbound, evacuated, other;
    struct rb_slice missing[TAGS_MAX], unwanted[TAGS_MAX];
    uint32_t missing_count, unwanted_count;
};

struct placement_choice {
    const struct rb_js_placement_request *place;
    uint32_t wanted, kept;
    struct rb_slice prefix; /* of tags that only one replica's server may have; empty: none */
    struct rb_slice taken[RB_RAFT_MEMBERS_MAX];
    uint32_t taken_count;
    struct candidate candidates[RB_JS_SERVERS_MAX];
    uint32_t count, online;
    struct reasons *reasons;
};

/* ---------------------------------------------------------------- tags */

bool rb_js_server_has_tag(const struct rb_js_server *server, struct rb_slice tag)
{
    struct rb_slice rest = rb_slice_text(server->tags), one;
    while (rest.len > 0 && rb_slice_next_part(&rest, ' ', &one)) {
        if (rb_slice_equal_fold(one, tag)) {
            return true;
        }
    }
    return false;
}

static bool is_padding(int byte)
{
    return byte == ' ';
}

static bool has_tag(const struct rb_js_server *server, struct rb_slice tag)
{
    tag = rb_slice_trim(tag, is_padding);
    return tag.len > 0 && rb_js_server_has_tag(server, tag);
}

static void note_tag(struct rb_slice *tags, uint32_t *count, struct rb_slice tag)
{
    if (*count < TAGS_MAX && !rb_slices_have(tags, *count, tag)) {
        tags[(*count)++] = tag;
    }
}

static bool is_negated(struct rb_slice tag)
{
    return tag.len > 0 && tag.ptr[0] == '!';
}

static struct rb_slice bare(struct rb_slice tag)
{
    return is_negated(tag) ? rb_slice_of(tag.ptr + 1, tag.len - 1) : tag;
}

bool rb_js_tags_suit(const struct rb_js_server *server, const struct rb_js_placement *placement)
{
    bool suit = !has_tag(server, RB_S("!jetstream"));
    for (uint32_t i = 0; placement != NULL && i < placement->tags.count; i++) {
        suit &=
            has_tag(server, bare(placement->tags.items[i])) != is_negated(placement->tags.items[i]);
    }
    return suit;
}

static bool tags_match(struct placement_choice *c, const struct rb_js_server *server)
{
    const struct rb_js_placement *placement = c->place->config->placement;
    if (has_tag(server, RB_S("!jetstream"))) {
        c->reasons->excluded = true;
        return false;
    }
    for (uint32_t i = 0; placement != NULL && i < placement->tags.count; i++) {
        struct rb_slice tag = placement->tags.items[i];
        if (has_tag(server, bare(tag)) != is_negated(tag)) {
            continue;
        }
        if (is_negated(tag)) {
            note_tag(c->reasons->unwanted, &c->reasons->unwanted_count, bare(tag));
        } else {
            note_tag(c->reasons->missing, &c->reasons->missing_count, tag);
        }
        return false;
    }
    return true;
}

struct rb_slice rb_js_tag_with_prefix(const char *tags, struct rb_slice prefix)
{
    struct rb_slice rest = rb_slice_text(tags), tag;
    while (prefix.len > 0 && rb_slice_next_part(&rest, ' ', &tag)) {
        if (tag.len >= prefix.len &&
            rb_slice_equal_fold(rb_slice_of(tag.ptr, prefix.len), prefix)) {
            return tag;
        }
    }
    return RB_S("");
}

/* Takes the server's tag with the prefix. False: it has none, or another server took the same. */
static bool take_unique(struct placement_choice *c, const struct rb_js_server *server)
{
    const struct rb_slice tag = rb_js_tag_with_prefix(server->tags, c->prefix);
    if (tag.len == 0 || rb_slices_have(c->taken, c->taken_count, tag)) {
        return c->prefix.len == 0;
    }
    c->taken[c->taken_count++] = tag;
    return true;
}

/* A stream that asks for a tag with the prefix wants its replicas just there. */
struct rb_slice rb_js_unique_prefix(const struct rb_js_placement_request *place)
{
    const struct rb_js_placement *placement = place->config->placement;
    for (uint32_t i = 0; placement != NULL && i < placement->tags.count; i++) {
        if (rb_slice_starts(bare(placement->tags.items[i]), place->unique_tag)) {
            return RB_S("");
        }
    }
    return place->unique_tag;
}

/* ---------------------------------------------------------------- candidates */

static bool names(const struct rb_doc_strings *list, const struct rb_js_server *server)
{
    return list != NULL && rb_js_is_among(list, rb_slice_text(server->name));
}

static uint64_t free_bytes(const struct rb_js_stream_config *config,
                           const struct rb_js_server *server)
{
    bool memory = config->storage == RB_JS_MEMORY;
    int64_t max = memory ? server->memory_max : server->storage_max;
    int64_t used = memory ? server->memory_used : server->storage_used;
    int64_t reserved = memory ? server->memory_reserved : server->storage_reserved;
    used = reserved > used ? reserved : used;
    return max < 0 ? INT64_MAX : max > used ? (uint64_t)(max - used) : 0;
}

static void look_at(struct placement_choice *c, const struct rb_js_server *server)
{
    const struct rb_js_placement_request *place = c->place;
    const struct rb_js_stream_config *config = place->config;
    if (server->home_count == 0) { /* it has said nothing of itself yet */
        c->reasons->offline = true;
        return;
    }
    if (server->empties || server->too_old) {
        c->reasons->evacuated |= server->empties;
        c->reasons->other |= server->too_old;
        return;
    }
    if (names(place->without, server) || names(place->keep, server) || !tags_match(c, server)) {
        return;
    }
    if (!rb_js_server_serves(server, place->account)) {
        c->reasons->unbound = true;
        return;
    }
    uint64_t room = free_bytes(config, server);
    if ((uint64_t)rb_js_reserved_bytes(config) > room) {
        c->reasons->full = true;
        return;
    }
    if (config->num_replicas > 1 && place->replicas_max > 0 &&
        server->replicas >= place->replicas_max) {
        c->reasons->other = true;
        return;
    }
    uint64_t lot = (rb_slice_hash(config->name) ^ server->number) * UINT64_C(0x9E3779B97F4A7C15);
    const bool needs_disk = config->storage != RB_JS_MEMORY || c->wanted > 1;
    const bool faulty = (server->faults & ~(needs_disk ? 0 : RB_JS_FAULT_DISK_FULL)) != 0;
    c->reasons->full |= faulty;
    c->candidates[c->count++] = (struct candidate){ server, room, lot ^ lot >> 32, faulty,
                                                    rb_js_server_is_cut_off(server, config) };
}

/* The highest four bits: servers with nearly the same room get streams in turn, instead of one that has some
 * bytes more than the others getting them all. */
static uint64_t roughly(uint64_t bytes)
{
    uint32_t low = bytes < 16 ? 0 : 60u - (uint32_t)__builtin_clzll(bytes);
    return bytes >> low << low;
}

static bool serves(const struct candidate *candidate)
{
    return candidate->server->online && !candidate->server->lame_duck && !candidate->faulty;
}

/* A server that has just joined is not current until the next view, but must get its share of a burst of streams. */
static int rank(const struct candidate *candidate)
{
    const struct rb_js_server *const server = candidate->server;
    const bool keeps_up = server->current || (server->lag > 0 && server->lag <= RB_JS_META_LAG_MAX);
    return !serves(candidate) ? 3 : candidate->is_cut_off ? 2 : !keeps_up;
}

bool rb_js_may_take_replica(const struct rb_js_placement_request *place,
                            const struct rb_js_server *server)
{
    struct reasons reasons = {};
    struct placement_choice c = { .place = place,
                                  .wanted = (uint32_t)place->config->num_replicas,
                                  .reasons = &reasons };
    if (server->member && rb_slice_equal(rb_slice_text(server->cluster), place->cluster)) {
        look_at(&c, server);
    }
    return c.count == 1 && serves(&c.candidates[0]) && !c.candidates[0].is_cut_off;
}

static bool is_better(const struct candidate *a, const struct candidate *b, bool several)
{
    if (rank(a) != rank(b)) {
        return rank(a) < rank(b);
    }
    if (several && a->server->replicas != b->server->replicas) {
        return a->server->replicas < b->server->replicas;
    }
    if (roughly(a->free_bytes) != roughly(b->free_bytes)) {
        return a->free_bytes > b->free_bytes;
    }
    return a->server->streams != b->server->streams ? a->server->streams < b->server->streams
                                                    : a->lot < b->lot;
}

static void sort(struct placement_choice *c)
{
    for (uint32_t i = 1; i < c->count; i++) {
        struct candidate moved = c->candidates[i];
        uint32_t at = i;
        for (; at > 0 && is_better(&moved, &c->candidates[at - 1], c->wanted > 1); at--) {
            c->candidates[at] = c->candidates[at - 1];
        }
        c->candidates[at] = moved;
    }
}

/* Of the sorted candidates, the best one for each unique tag stays. */
static void keep_unique(struct placement_choice *c)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < c->count; i++) {
        if (take_unique(c, c->candidates[i].server)) {
            c->online += serves(&c->candidates[i]);
            c->candidates[count++] = c->candidates[i];
        } else {
            c->reasons->not_unique = true;
        }
    }
    c->count = count;
}

/* ---------------------------------------------------------------- the answer */

static void put_tags(struct rb_out *out, const char *title, const struct rb_slice *tags,
                     uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        rb_out_printf(out, "%s'%.*s'", i == 0 ? title : ", ", RB_S_ARG(tags[i]));
    }
    rb_out_put(out, count > 0 ? RB_S("]") : RB_S(""));
}

static void explain(const struct reasons *reasons, bool nobody, struct rb_js_error *error)
{
    const struct {
        bool given;
        const char *text;
    } parts[] = {
        { reasons->offline, "peer offline" },
        { reasons->excluded, "exclude tag set" },
        { reasons->full, "insufficient storage" },
        { reasons->not_unique, "server tag not unique" },
        { reasons->other, "miscellaneous issue" },
        { nobody, "jetstream not enabled in cluster" },
        { reasons->unbound, "leaf node has no remote for the account" },
        { reasons->evacuated, "server was evacuated" },
    };
    struct rb_out out;
    rb_out_init(&out, NULL);
    rb_out_put(&out, RB_S("no suitable peers for placement"));
    for (size_t i = 0; i < sizeof(parts) / sizeof(parts[0]); i++) {
        if (parts[i].given) {
            rb_out_printf(&out, ", %s", parts[i].text);
        }
    }
    put_tags(&out, ", tags not matched [", reasons->missing, reasons->missing_count);
    put_tags(&out, ", tags excluded [", reasons->unwanted, reasons->unwanted_count);
    struct rb_slice text = rb_out_slice(&out);
    rb_js_error_format(error, RB_JS_E_NO_PEERS, "%.*s", RB_S_ARG(text));
    rb_out_deinit(&out);
}

/* The replicas that are there count from now on, too. */
static bool kept_are_full(const struct placement_choice *c, const struct rb_js_server *servers,
                          uint32_t server_count)
{
    const struct rb_js_placement_request *place = c->place;
    for (uint32_t i = 0; c->kept == 1 && place->replicas_max > 0 && i < server_count; i++) {
        if (names(place->keep, &servers[i]) && servers[i].replicas >= place->replicas_max) {
            return true;
        }
    }
    return false;
}

static void copy_chosen(const struct placement_choice *c, struct rb_doc_strings *ret_members)
{
    ret_members->count = c->wanted;
    for (uint32_t i = 0; i < c->wanted; i++) {
        rb_doc_own_items(ret_members)[i] =
            i < c->kept ? c->place->keep->items[i]
                        : rb_slice_text(c->candidates[i - c->kept].server->name);
    }
}

static bool place_in(const struct rb_js_placement_request *place,
                     const struct rb_js_server *servers, uint32_t server_count,
                     struct rb_doc_strings *ret_members, struct reasons *reasons,
                     struct rb_js_error *error)
{
    const struct rb_js_stream_config *config = place->config;
    struct placement_choice c = { .place = place,
                                  .reasons = reasons,
                                  .kept = place->keep == NULL ? 0 : place->keep->count };
    c.wanted = config->num_replicas > 1 ? (uint32_t)config->num_replicas : 1;
    rb_assert(c.wanted <= RB_JS_MEMBERS_MAX && server_count <= RB_RAFT_MEMBERS_MAX);
    if (c.kept >= c.wanted) {
        copy_chosen(&c, ret_members);
        return true;
    }
    if (kept_are_full(&c, servers, server_count)) {
        rb_js_error_set(error, RB_JS_E_RESOURCES, NULL);
        return false;
    }
    c.prefix = rb_js_unique_prefix(place);
    uint32_t member_count = 0;

    for (uint32_t i = 0; i < server_count; i++) {
        if (names(place->keep, &servers[i])) {
            (void)take_unique(&c, &servers[i]);
        }
    }
    for (uint32_t i = 0; i < server_count; i++) {
        member_count += servers[i].member;
        bool unknown = servers[i].home_count == 0; /* and so is its cluster */
        if (servers[i].member &&
            (unknown || rb_slice_equal(rb_slice_text(servers[i].cluster), place->cluster))) {
            look_at(&c, &servers[i]);
        }
    }
    sort(&c);
    keep_unique(&c);
    bool too_few = c.count < c.wanted - c.kept;
    bool no_majority = c.online + c.kept < c.wanted / 2 + 1;
    if (too_few || no_majority) {
        for (uint32_t i = 0; !too_few && i < c.count; i++) {
            reasons->offline |= !serves(&c.candidates[i]) && !c.candidates[i].faulty;
        }
        explain(reasons, member_count == 0, error);
        return false;
    }
    copy_chosen(&c, ret_members);
    return true;
}

bool rb_js_place(const struct rb_js_placement_request *place, const struct rb_js_server *servers,
                 uint32_t server_count, struct rb_doc_strings *ret_members,
                 struct rb_js_error *error)
{
    const struct rb_js_placement *placement = place->config->placement;
    bool named = placement != NULL && placement->cluster.len > 0;
    struct rb_js_placement_request attempt = *place;
    struct reasons reasons = { .offline = false }; /* of all clusters that were tried */
    attempt.cluster = named ? placement->cluster : place->cluster;
    bool placed = place_in(&attempt, servers, server_count, ret_members, &reasons, error);
    const bool explains = !placed && error->code == RB_JS_E_NO_PEERS;
    struct rb_js_error further;
    attempt.keep = NULL;
    for (uint32_t i = 0; !placed && !named && place->or_elsewhere && i < server_count; i++) {
        attempt.cluster = rb_slice_text(servers[i].cluster);
        placed = !rb_slice_equal(attempt.cluster, place->cluster) &&
                 place_in(&attempt, servers, server_count, ret_members, &reasons,
                          explains ? error : &further);
    }
    if (placed && explains) {
        error->code = 0;
    }
    return placed;
}

struct rb_slice rb_js_cluster_of(const struct rb_js_servers *servers,
                                 const struct rb_js_meta_record *doc, struct rb_slice otherwise)
{
    for (uint32_t i = 0; i < doc->members.count; i++) {
        const struct rb_js_server *server = rb_js_server_named(servers, doc->members.items[i]);
        if (server != NULL) {
            return rb_slice_text(server->cluster);
        }
    }
    return otherwise;
}

/* ---------------------------------------------------------------- first members */

static const struct rb_js_server *find(const struct rb_js_server *servers, uint32_t count,
                                       struct rb_slice name)
{
    for (uint32_t i = 0; i < count; i++) {
        if (rb_slice_equal(rb_slice_text(servers[i].name), name)) {
            return &servers[i];
        }
    }
    return NULL;
}

struct rb_slice rb_js_first_members(struct rb_arena *arena, struct rb_slice account,
                                    const struct rb_doc_strings *members,
                                    const struct rb_js_server *servers, uint32_t server_count)
{
    struct rb_raft_members list = { .count = members->count };
    uint8_t bytes[RB_RAFT_MEMBERS_BYTES];
    for (uint32_t i = 0; i < members->count; i++) {
        const struct rb_js_server *server = find(servers, server_count, members->items[i]);
        if (server == NULL || server->home_count == 0) {
            return rb_slice_of(NULL, 0);
        }
        /* Home 0 stays with any number of shards. */
        uint64_t home = rb_protocol_has(server->version, RB_FEATURE_ANY_HOME)
                            ? 0
                            : rb_slice_hash(account) % server->home_count;
        list.member[i] =
            (struct rb_raft_member){ { server->number, server->incarnations[home] }, true };
    }
    size_t len = rb_raft_members_encode(&list, bytes);
    char *const text = rb_arena_take(arena, 2 * len + 1);
    return rb_slice_text(text == NULL ? NULL : sodium_bin2hex(text, 2 * len + 1, bytes, len));
}

static int digit(uint8_t c)
{
    return c >= '0' && c <= '9' ? c - '0' : c >= 'a' && c <= 'f' ? c - 'a' + 10 : -1;
}

bool rb_js_first_read(struct rb_slice first, struct rb_raft_members *ret_members)
{
    uint8_t bytes[RB_RAFT_MEMBERS_BYTES];
    if (first.len == 0 || first.len % 2 != 0 || first.len / 2 > sizeof(bytes)) {
        return false;
    }
    for (size_t i = 0; i < first.len / 2; i++) {
        int high = digit(first.ptr[2 * i]);
        int low = digit(first.ptr[2 * i + 1]);
        if (high < 0 || low < 0) {
            return false;
        }
        bytes[i] = (uint8_t)(high << 4 | low);
    }
    return rb_raft_members_decode(rb_slice_of(bytes, first.len / 2), ret_members) == RB_OK;
}
