/* catalog.c - see catalog.h. Each location holds its ledger. */
#include "js/catalog.h"

#include <stdlib.h>
#include <string.h>

#include "base/number.h"

#define STREAMS_PER_FILE 4u /* most streams are quiet */
#define HOME_STREAMS_MAX 1024u

void rb_js_catalog_init(struct rb_js_catalog *catalog, uint32_t shard_count, uint32_t home_count,
                        const struct rb_loads *loads)
{
    *catalog = (struct rb_js_catalog){ .shard_count = shard_count,
                                       .home_count = home_count,
                                       .loads = loads };
    (void)pthread_mutex_init(&catalog->lock, NULL);
    rb_map_init(&catalog->ledgers, NULL, 0, RB_MAP_SLICE(struct rb_js_ledger, name));
}

static void free_ledger(struct rb_js_ledger *ledger)
{
    uint32_t at = 0;
    for (void *location; (location = rb_map_next(&ledger->locations, &at)) != NULL;) {
        free(location);
    }
    rb_map_deinit(&ledger->locations);
    free(ledger);
}

void rb_js_catalog_deinit(struct rb_js_catalog *catalog)
{
    uint32_t at = 0;
    for (struct rb_js_ledger *ledger; (ledger = rb_map_next(&catalog->ledgers, &at)) != NULL;) {
        free_ledger(ledger);
    }
    rb_map_deinit(&catalog->ledgers);
    (void)pthread_mutex_destroy(&catalog->lock);
}

/* ---- placement ---- */

uint32_t rb_js_catalog_home_max(const struct rb_descriptors *descriptors)
{
    return (uint32_t)rb_min((uint64_t)rb_descriptors_home_files(descriptors) * STREAMS_PER_FILE,
                            HOME_STREAMS_MAX);
}

uint32_t rb_js_catalog_count(struct rb_js_catalog *catalog, uint32_t home)
{
    (void)pthread_mutex_lock(&catalog->lock);
    const uint32_t count = catalog->counts[home];
    (void)pthread_mutex_unlock(&catalog->lock);
    return count;
}

uint32_t rb_js_catalog_sharers(const struct rb_js_catalog *catalog)
{
    return catalog->loads == NULL ? catalog->shard_count : (uint32_t)rb_max(catalog->used_count, 1);
}

uint32_t rb_js_catalog_place(struct rb_js_catalog *catalog,
                             const struct rb_descriptors *descriptors, uint64_t now_ns)
{
    if (catalog->loads == NULL) {
        return RB_JS_BEST_HOME;
    }
    const uint32_t count_max = rb_js_catalog_home_max(descriptors);
    (void)pthread_mutex_lock(&catalog->lock);
    const uint32_t home = rb_loads_place(catalog->loads, catalog->counts, count_max, now_ns);
    (void)pthread_mutex_unlock(&catalog->lock);
    return home;
}

uint32_t rb_js_catalog_settle(struct rb_js_catalog *catalog,
                              const struct rb_descriptors *descriptors, uint32_t home,
                              enum rb_js_weight weight)
{
    if (catalog->loads == NULL) {
        return RB_JS_BEST_HOME;
    }
    if (weight == RB_JS_LARGE && home < catalog->shard_count) {
        return home;
    }
    const bool bulky = weight == RB_JS_BULKY;
    const uint32_t count_max = bulky ? 0 : rb_js_catalog_home_max(descriptors);
    const uint32_t *const counts = bulky ? catalog->bulky_counts : catalog->counts;
    (void)pthread_mutex_lock(&catalog->lock);
    /* Recovery is no load that lasts. */
    uint32_t best = rb_loads_place(catalog->loads, counts, count_max, UINT64_MAX);
    const bool gains = bulky                      ? counts[best] < counts[home]
                       : counts[home] > count_max ? counts[best] + 1 < counts[home]
                                                  : best < home && counts[best] < count_max;
    best = gains || home >= catalog->loads->core_count ? best : home;
    catalog->bulky_counts[best] += bulky;
    (void)pthread_mutex_unlock(&catalog->lock);
    return best;
}

/* ---- ledgers ---- */

static struct rb_js_ledger *add_ledger(struct rb_js_catalog *catalog, struct rb_slice account)
{
    struct rb_js_ledger *ledger =
        calloc(1, sizeof(*ledger) + catalog->home_count * sizeof(uint32_t) + account.len);
    if (ledger == NULL) {
        return NULL;
    }
    ledger->catalog = catalog;
    ledger->counts = (uint32_t *)(ledger + 1);
    ledger->name = rb_slice_of(
        memcpy(ledger->counts + catalog->home_count, account.ptr, account.len), account.len);
    rb_list_init(&ledger->keeps);
    rb_map_init(&ledger->locations, NULL, 0, RB_MAP_SLICE(struct rb_js_location, name));
    if (rb_map_insert(&catalog->ledgers, rb_map_hash_of(&catalog->ledgers, ledger), ledger) !=
        RB_OK) {
        free(ledger);
        return NULL;
    }
    return ledger;
}

struct rb_js_ledger *rb_js_ledger_hold(struct rb_js_catalog *catalog, struct rb_slice account)
{
    (void)pthread_mutex_lock(&catalog->lock);
    struct rb_js_ledger *ledger = rb_map_find(&catalog->ledgers, rb_slice_hash(account), account);
    ledger = ledger != NULL ? ledger : add_ledger(catalog, account);
    if (ledger != NULL) {
        ledger->hold_count++;
    }
    (void)pthread_mutex_unlock(&catalog->lock);
    return ledger;
}

static void release_ledger(struct rb_js_ledger *ledger)
{
    if (--ledger->hold_count == 0) {
        (void)rb_map_remove(&ledger->catalog->ledgers,
                            rb_map_hash_of(&ledger->catalog->ledgers, ledger), ledger);
        free_ledger(ledger);
    }
}

void rb_js_ledger_release(struct rb_js_ledger *ledger)
{
    struct rb_js_catalog *catalog = ledger->catalog;
    (void)pthread_mutex_lock(&catalog->lock);
    release_ledger(ledger);
    (void)pthread_mutex_unlock(&catalog->lock);
}

uint64_t rb_js_ledger_homes(struct rb_js_ledger *ledger)
{
    uint64_t homes = 0;
    (void)pthread_mutex_lock(&ledger->catalog->lock);
    for (uint32_t i = 0; i < ledger->catalog->home_count; i++) {
        homes |= (uint64_t)(ledger->counts[i] > 0) << i;
    }
    (void)pthread_mutex_unlock(&ledger->catalog->lock);
    return homes;
}

static void unlist_keep(struct rb_js_ledger *ledger, struct rb_js_keep *keep)
{
    if (keep->bytes > 0 && !keep->is_due) {
        rb_list_remove(&keep->link);
        ledger->kept_bytes -= keep->bytes;
    }
}

void rb_js_ledger_keep(struct rb_js_ledger *ledger, struct rb_js_keep *keep, uint64_t time_ns,
                       uint64_t bytes, int64_t limit)
{
    (void)pthread_mutex_lock(&ledger->catalog->lock);
    unlist_keep(ledger, keep);
    keep->time_ns = time_ns;
    keep->bytes = bytes;
    keep->is_due = false;
    struct rb_list *before = ledger->keeps.prev;
    while (before != &ledger->keeps &&
           RB_CONTAINER(before, struct rb_js_keep, link)->time_ns > time_ns) {
        before = before->prev;
    }
    if (bytes > 0) {
        rb_list_prepend(before, &keep->link);
        ledger->kept_bytes += bytes;
    }
    while (limit > 0 && ledger->kept_bytes > (uint64_t)limit) {
        struct rb_js_keep *const oldest = RB_CONTAINER(ledger->keeps.next, struct rb_js_keep, link);
        unlist_keep(ledger, oldest);
        oldest->is_due = true;
    }
    (void)pthread_mutex_unlock(&ledger->catalog->lock);
}

void rb_js_ledger_unkeep(struct rb_js_ledger *ledger, struct rb_js_keep *keep)
{
    if (keep->bytes > 0) {
        rb_js_ledger_keep(ledger, keep, 0, 0, 0);
    }
}

bool rb_js_ledger_is_reserved(struct rb_js_ledger *ledger, struct rb_slice stream)
{
    (void)pthread_mutex_lock(&ledger->catalog->lock);
    const struct rb_js_location *const location =
        rb_map_find(&ledger->locations, rb_slice_hash(stream), stream);
    const bool is_reserved = location != nullptr && location->is_reserved;
    (void)pthread_mutex_unlock(&ledger->catalog->lock);
    return is_reserved;
}

uint32_t rb_js_ledger_find(struct rb_js_ledger *ledger, struct rb_slice stream)
{
    (void)pthread_mutex_lock(&ledger->catalog->lock);
    const struct rb_js_location *location =
        rb_map_find(&ledger->locations, rb_slice_hash(stream), stream);
    uint32_t home = location == NULL ? RB_JS_NO_HOME : location->home;
    (void)pthread_mutex_unlock(&ledger->catalog->lock);
    return home;
}

/* ---- locations ---- */

static uint64_t load_of(const struct rb_js_ledger *ledger, uint32_t home)
{
    return (uint64_t)ledger->counts[home] << 32 | ledger->catalog->counts[home];
}

/* Of equally good homes `first` or the next one behind it. */
static uint32_t best_home(const struct rb_js_ledger *ledger, uint32_t first)
{
    uint32_t count = ledger->catalog->shard_count, best = first;
    for (uint32_t i = 1; i < count; i++) {
        uint32_t home = (first + i) % count;
        best = load_of(ledger, home) < load_of(ledger, best) ? home : best;
    }
    return best;
}

static void count(const struct rb_js_location *location, int32_t by)
{
    struct rb_js_catalog *const catalog = location->ledger->catalog;
    location->ledger->counts[location->home] += (uint32_t)by;
    catalog->counts[location->home] += (uint32_t)by;
    if (catalog->counts[location->home] == (by > 0)) {
        catalog->used_count += (uint32_t)by;
    }
}

/* The account's home is preferred, since requests need not be passed on there. */
static uint32_t resolve(const struct rb_js_ledger *ledger, uint32_t home)
{
    return home != RB_JS_BEST_HOME
               ? home
               : best_home(ledger,
                           (uint32_t)(rb_slice_hash(ledger->name) % ledger->catalog->shard_count));
}

static struct rb_js_location *add_location(struct rb_js_ledger *ledger, struct rb_slice stream,
                                           uint32_t home)
{
    struct rb_js_location *location = malloc(sizeof(*location) + stream.len);
    if (location == NULL) {
        return NULL;
    }
    struct rb_writer name = rb_writer_over(location + 1, stream.len);
    rb_write_slice(&name, stream);
    *location = (struct rb_js_location){ .home = resolve(ledger, home),
                                         .ledger = ledger,
                                         .name = rb_slice_of(location + 1, stream.len) };
    if (rb_map_insert(&ledger->locations, rb_map_hash_of(&ledger->locations, location), location) !=
        RB_OK) {
        free(location);
        return NULL;
    }
    ledger->hold_count++;
    count(location, 1);
    return location;
}

struct rb_js_location *rb_js_location_hold(struct rb_js_ledger *ledger, struct rb_slice stream,
                                           uint32_t home)
{
    (void)pthread_mutex_lock(&ledger->catalog->lock);
    struct rb_js_location *location =
        rb_map_find(&ledger->locations, rb_slice_hash(stream), stream);
    if (location == NULL && home != RB_JS_NO_HOME) {
        location = add_location(ledger, stream, home);
    }
    if (location != NULL) {
        location->hold_count++;
    }
    (void)pthread_mutex_unlock(&ledger->catalog->lock);
    return location;
}

void rb_js_location_release(struct rb_js_location *location)
{
    if (location == NULL) {
        return;
    }
    struct rb_js_ledger *ledger = location->ledger;
    struct rb_js_catalog *catalog = ledger->catalog;
    (void)pthread_mutex_lock(&catalog->lock);
    if (--location->hold_count == 0) {
        (void)rb_map_remove(&ledger->locations, rb_map_hash_of(&ledger->locations, location),
                            location);
        count(location, -1);
        free(location);
        release_ledger(ledger);
    }
    (void)pthread_mutex_unlock(&catalog->lock);
}

struct rb_js_location *rb_js_location_move(struct rb_js_location *location, uint32_t home)
{
    const struct rb_js_ledger *ledger = location->ledger;
    (void)pthread_mutex_lock(&ledger->catalog->lock);
    uint32_t from = location->home;
    count(location, -1);
    location->home = home == RB_JS_BEST_HOME && from < ledger->catalog->shard_count
                         ? best_home(ledger, from)
                         : resolve(ledger, home);
    count(location, 1);
    bool moved = location->home != from;
    location->hold_count += moved;
    (void)pthread_mutex_unlock(&ledger->catalog->lock);
    return moved ? location : NULL;
}

uint32_t rb_js_location_holders(const struct rb_js_location *location)
{
    (void)pthread_mutex_lock(&location->ledger->catalog->lock);
    const uint32_t holders = location->hold_count;
    (void)pthread_mutex_unlock(&location->ledger->catalog->lock);
    return holders;
}
