/* cache.c - responses about peers, by the certificate's fingerprint.
 *
 * A full cache evicts the response that was used longest ago, but revocations only when nothing else
 * is left: with allow_when_ca_unreachable they are all that keeps a peer out.
 */
#include "server/ocsp/ocsp_inside.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/duration.h"
#include "base/time_text.h"
#include "json/write.h"

#define CACHE_BYTES_MAX (32u << 20)
#define SAVE_INTERVAL_NS (300 * RB_SECOND_NS)
#define DIRECTORY "_rc_"

void rb_ocsp_cache_init(struct rb_ocsp_cache *cache)
{
    (void)pthread_mutex_init(&cache->file_lock, NULL);
    rb_map_init(&cache->entries, NULL, 0, RB_MAP_BYTES(struct rb_ocsp_entry, fingerprint));
    rb_list_init(&cache->revoked);
    rb_list_init(&cache->others);
}

static void release(struct rb_ocsp_entry *entry)
{
    if (entry != NULL && atomic_fetch_sub(&entry->hold_count, 1) == 1) {
        free(entry);
    }
}

/* Under the lock */

static struct rb_ocsp_entry *find_entry(const struct rb_ocsp_cache *cache,
                                        const uint8_t *fingerprint)
{
    struct rb_slice key = rb_slice_of(fingerprint, SHA256_DIGEST_LENGTH);
    return rb_map_find(&cache->entries, rb_slice_hash(key), key);
}

static size_t bytes_of(const struct rb_ocsp_entry *entry)
{
    return sizeof(*entry) + entry->der.len + entry->subject.len;
}

static uint64_t *count_of(struct rb_ocsp_cache *cache, const struct rb_ocsp_entry *entry)
{
    return entry->status == V_OCSP_CERTSTATUS_GOOD      ? &cache->stats.good_count
           : entry->status == V_OCSP_CERTSTATUS_REVOKED ? &cache->stats.revoked_count
                                                        : &cache->stats.unknown_count;
}

static void append(struct rb_ocsp_cache *cache, struct rb_ocsp_entry *entry)
{
    rb_list_append(entry->status == V_OCSP_CERTSTATUS_REVOKED ? &cache->revoked : &cache->others,
                   &entry->link);
}

static void drop(struct rb_ocsp_cache *cache, struct rb_ocsp_entry *entry)
{
    (void)rb_map_remove(&cache->entries, rb_map_hash_of(&cache->entries, entry), entry);
    rb_list_remove(&entry->link);
    cache->bytes -= bytes_of(entry);
    (*count_of(cache, entry))--;
    cache->dirty = true;
    release(entry);
}

static void evict_beyond(struct rb_ocsp_cache *cache, size_t bytes)
{
    while (cache->bytes > bytes) {
        const struct rb_list *from =
            rb_list_empty(&cache->others) ? &cache->revoked : &cache->others;
        drop(cache, RB_CONTAINER(from->next, struct rb_ocsp_entry, link));
    }
}

/* Entries */

/* Takes `entry`. */
static void insert(struct rb_ocsp *ocsp, struct rb_ocsp_entry *entry)
{
    struct rb_ocsp_cache *cache = &ocsp->cache;
    pthread_mutex_lock(&ocsp->lock);
    struct rb_ocsp_entry *old = find_entry(cache, entry->fingerprint);
    if (old != NULL) {
        drop(cache, old);
    }
    evict_beyond(cache, CACHE_BYTES_MAX - bytes_of(entry));
    if (cache->stats.online &&
        rb_map_insert(&cache->entries, rb_map_hash_of(&cache->entries, entry), entry) == RB_OK) {
        append(cache, entry);
        cache->bytes += bytes_of(entry);
        (*count_of(cache, entry))++;
        cache->dirty = true;
    } else {
        release(entry);
    }
    pthread_mutex_unlock(&ocsp->lock);
}

void rb_ocsp_cache_put(struct rb_ocsp *ocsp, const struct rb_ocsp_question *question,
                       const struct rb_ocsp_answer *answer, struct rb_slice der)
{
    char text[RB_TIME_TEXT_MAX];
    char *subject = rb_tls_dn_sequence(X509_get_subject_name(question->cert));
    struct rb_ocsp_entry model = { .status = answer->status,
                                   .der = der,
                                   .subject = rb_slice_text(subject == NULL ? "" : subject) };
    memcpy(model.fingerprint, question->fingerprint, SHA256_DIGEST_LENGTH);
    (void)snprintf(model.cached_at, sizeof(model.cached_at), "%.31s",
                   rb_ocsp_time_text(rb_ocsp_wall_ns(ocsp) / RB_SECOND_NS, text));
    (void)snprintf(model.expires, sizeof(model.expires), "%.31s",
                   rb_ocsp_time_text(answer->next_update_s, text));
    struct rb_ocsp_entry *entry = rb_ocsp_entry_copy(&model);
    free(subject);
    if (entry != NULL) {
        insert(ocsp, entry);
    }
}

bool rb_ocsp_cache_get(struct rb_ocsp *ocsp, const struct rb_ocsp_question *question,
                       struct rb_ocsp_answer *ret_answer, bool *ret_was_revoked)
{
    struct rb_ocsp_cache *cache = &ocsp->cache;
    pthread_mutex_lock(&ocsp->lock);
    struct rb_ocsp_entry *entry = find_entry(cache, question->fingerprint);
    if (entry != NULL) {
        atomic_fetch_add(&entry->hold_count, 1);
        rb_list_remove(&entry->link);
        append(cache, entry);
    }
    pthread_mutex_unlock(&ocsp->lock);
    enum rb_ocsp_fault fault =
        entry == NULL ? RB_OCSP_UNREACHABLE
                      : rb_ocsp_verify(question, entry->der, rb_ocsp_wall_ns(ocsp), ret_answer);
    /* The file's word will do, since it can only keep a peer out. */
    *ret_was_revoked = entry != NULL && entry->status == V_OCSP_CERTSTATUS_REVOKED;
    pthread_mutex_lock(&ocsp->lock);
    cache->stats.hits += fault == RB_OCSP_FINE;
    cache->stats.misses += fault != RB_OCSP_FINE && cache->stats.online;
    if (entry != NULL && fault != RB_OCSP_FINE && !(*ret_was_revoked && cache->preserve_revoked) &&
        find_entry(cache, question->fingerprint) == entry) {
        atomic_fetch_sub(&entry->hold_count,
                         1); /* the cache's own count is the last, or a saver's */
        drop(cache, entry);
    } else {
        release(entry);
    }
    pthread_mutex_unlock(&ocsp->lock);
    return fault == RB_OCSP_FINE;
}

struct rb_ocsp_cache_stats rb_ocsp_cache_stats(struct rb_ocsp *ocsp)
{
    pthread_mutex_lock(&ocsp->lock);
    struct rb_ocsp_cache_stats stats = ocsp->cache.stats;
    pthread_mutex_unlock(&ocsp->lock);
    return stats;
}

/* The file */

/* The caller holds `file_lock`. */
static void save(struct rb_ocsp *ocsp)
{
    struct rb_ocsp_cache *cache = &ocsp->cache;
    size_t count = 0;
    pthread_mutex_lock(&ocsp->lock);
    struct rb_ocsp_entry **entries =
        cache->dirty && cache->stats.online
            ? calloc(cache->entries.count + 1, sizeof(struct rb_ocsp_entry *))
            : NULL;
    for (uint32_t at = 0;
         entries != NULL && (entries[count] = rb_map_next(&cache->entries, &at)) != NULL; count++) {
        atomic_fetch_add(&entries[count]->hold_count, 1);
    }
    cache->dirty &= entries == NULL;
    pthread_mutex_unlock(&ocsp->lock);
    if (entries != NULL && !rb_ocsp_cache_file_write(cache->directory, entries, count)) {
        rb_log_err(ocsp->options.log, "Unable to save OCSP peer cache: %s: %s", cache->directory,
                   strerror(errno));
        pthread_mutex_lock(&ocsp->lock);
        cache->dirty = true;
        pthread_mutex_unlock(&ocsp->lock);
    }
    for (size_t i = 0; i < count; i++) {
        release(entries[i]);
    }
    free((void *)entries);
}

void rb_ocsp_cache_save(struct rb_ocsp *ocsp)
{
    pthread_mutex_lock(&ocsp->cache.file_lock);
    save(ocsp);
    pthread_mutex_unlock(&ocsp->cache.file_lock);
}

void rb_ocsp_cache_configure(struct rb_ocsp *ocsp, const struct rb_config_ocsp *options)
{
    struct rb_ocsp_cache *cache = &ocsp->cache;
    const char *directory = options == NULL || options->no_cache ? NULL
                            : options->cache_dir != NULL && options->cache_dir[0] != 0
                                ? options->cache_dir
                                : DIRECTORY;
    pthread_mutex_lock(&cache->file_lock);
    save(ocsp);
    bool same =
        directory != NULL && cache->directory != NULL && strcmp(directory, cache->directory) == 0;
    free(cache->directory);
    cache->directory = directory == NULL ? NULL : strdup(directory);
    pthread_mutex_lock(&ocsp->lock);
    evict_beyond(cache, same && cache->directory != NULL ? CACHE_BYTES_MAX : 0);
    cache->stats.hits = cache->stats.misses = 0;
    cache->stats.online = cache->directory != NULL;
    if (options != NULL) {
        cache->preserve_revoked = options->preserve_revoked;
        cache->interval_ns =
            options->save_interval_ns != 0 ? options->save_interval_ns : SAVE_INTERVAL_NS;
        cache->due_ns = rb_ocsp_now_ns(ocsp) + cache->interval_ns;
    }
    pthread_mutex_unlock(&ocsp->lock);
    if (!same && cache->directory != NULL) {
        rb_ocsp_cache_file_read(ocsp, cache->directory, insert);
    }
    pthread_mutex_lock(&ocsp->lock);
    cache->dirty &= same || cache->entries.count > 0;
    pthread_mutex_unlock(&ocsp->lock);
    pthread_mutex_unlock(&cache->file_lock);
}
