/* config_resolver.c - `resolver`, `resolver_tls` and `resolver_preload`. */
#include "server/config/config_load.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>

#include "auth/creds.h"
#include "base/thread.h"
#include "jwt/account.h"
#include "server/config/config_link.h"

#define TIMEOUT_NS UINT64_C(1900000000) /* just below the default for a login */
#define INTERVAL_NS (60 * RB_SECOND_NS)
#define CACHE_LIMIT 1000
#define GLANCE_BYTES 4096
#define THREADS_MAX 7
#define PRELOADS_PER_THREAD 256

/* The resolver */

struct resolver_block {
    struct rb_config_resolver resolver;
    const char *type;
};
#define BLOCK struct resolver_block

static bool refuse_type(struct rb_load *load, const struct rb_conf_entry *entry)
{
    return rb_load_error(load, entry,
                         "error parsing account resolver, should be MEM or URL(\"url\") or a map "
                         "containing dir and type state=[FULL|CACHE])");
}

/* The resolver's URL is `url` with `suffix` and a slash. */
static void set_url(struct rb_load *load, const struct rb_conf_entry *entry, struct rb_slice url,
                    const char *suffix, struct rb_config_resolver *resolver)
{
    while (url.len > 0 && strchr(" \"", url.ptr[0]) != NULL) {
        url = rb_slice_of(url.ptr + 1, url.len - 1);
    }
    while (url.len > 0 && strchr(" \"/", url.ptr[url.len - 1]) != NULL) {
        url.len--;
    }
    size_t cap = url.len + strlen(suffix) + 2;
    char *text = rb_load_take(load, cap);
    if (text == NULL) {
        return;
    }
    (void)snprintf(text, cap, "%.*s%s/", RB_S_ARG(url), suffix);
    if (strncmp(text, "http://", 7) != 0 && strncmp(text, "https://", 8) != 0) {
        rb_load_error(load, entry,
                      "the URL of an account resolver must begin with http:// or https://");
    }
    resolver->type = RB_RESOLVER_URL;
    resolver->url = text;
}

bool rb_load_is_memory(struct rb_slice type)
{
    return rb_slice_equal_fold(type, RB_S("MEM")) || rb_slice_equal_fold(type, RB_S("MEMORY"));
}

static void read_word(struct rb_load *load, const struct rb_conf_entry *entry,
                      struct rb_config_resolver *resolver)
{
    struct rb_slice text;
    if (!rb_load_slice(load, entry, &text) || rb_load_is_memory(text)) {
        return;
    }
    if (text.len > 5 && strncasecmp((const char *)text.ptr, "URL(", 4) == 0 &&
        text.ptr[text.len - 1] == ')') {
        set_url(load, entry, rb_slice_of(text.ptr + 4, text.len - 5), "", resolver);
    } else {
        (void)refuse_type(load, entry);
    }
}

static void check_directory(struct rb_load *load, const struct rb_conf_entry *entry,
                            const struct rb_config_resolver *resolver)
{
    bool cache = resolver->type == RB_RESOLVER_CACHE;
    struct stat status;
    const char *problem =
        resolver->dir == NULL || resolver->dir[0] == '\0'
            ? "dir has no value and needs to point to a directory"
        : !load->closed && stat(resolver->dir, &status) == 0 && !S_ISDIR(status.st_mode)
            ? "dir needs to point to an accessible directory"
        : resolver->limit < 0                 ? "the limit of a resolver cannot be negative"
        : cache && resolver->interval_ns != 0 ? "CACHE does not accept sync"
        : cache && resolver->allow_delete     ? "CACHE does not accept allow_delete"
        : cache && resolver->hard_delete      ? "CACHE does not accept hard_delete"
        : !cache && resolver->ttl_ns != 0     ? "FULL does not accept ttl"
        : resolver->hard_delete && !resolver->allow_delete
            ? "hard_delete has no effect without delete"
        : load->operator_system.len == 0
            ? "using nats based account resolver - the system account needs to be specified in "
              "configuration or the operator jwt"
            : NULL;
    if (problem != NULL) {
        rb_load_error(load, entry, "%s", problem);
    }
}

static const struct rb_option resolver_options[] = {
    { "type", RESTART, READ(STRING, type), OF(resolver.type), .unshown = true },
    { "dir", RESTART, FIELD(STRING, resolver.dir) },
    { "limit", LIVE, FIELD(INT, resolver.limit) },
    { "ttl", LIVE, FIELD(DURATION, resolver.ttl_ns) },
    { "interval", LIVE, FIELD(DURATION, resolver.interval_ns) },
    { "timeout", LIVE, FIELD(DURATION, resolver.timeout_ns), .preset = TIMEOUT_NS },
    { "allow_delete", LIVE, FIELD(BOOL, resolver.allow_delete) },
    { "hard_delete", LIVE, FIELD(BOOL, resolver.hard_delete) },
    { NULL },
};
#undef BLOCK

/* Both configurations have the same operators, so both have a resolver or neither has. */
void rb_diff_resolver(const struct rb_diff *diff)
{
    const struct rb_config_resolver *const a = diff->running->lists->resolver,
                                           *const b = diff->wanted->lists->resolver;
    if (a == NULL) {
        return;
    }
    rb_diff_block(diff, resolver_options, a, b,
                  (struct rb_diff_words){ .prefix = "AccountResolver: " });
    if (!rb_same_string(a->url, b->url)) {
        rb_diff_note(diff, "Reloaded: AccountResolver: URL");
    }
}

static void read_resolver_block(struct rb_load *load, const struct rb_conf_entry *entry,
                                struct rb_config_resolver *resolver)
{
    struct resolver_block block = { .resolver = *resolver, .type = "" };
    RB_CONF_EACH (e, entry->value) {
        /* nats-server passes over other keys here, so files in use have some. */
        if (!rb_load_option(load, e, resolver_options, &block) && !e->is_variable) {
            rb_load_warning(load, e, "unknown field \"%.*s\" of the resolver has no effect%s",
                            RB_KEY(e), rb_load_suggest(load, e, resolver_options, ""));
        }
    }
    bool cache = strcasecmp(block.type, "cache") == 0;
    if (rb_load_is_memory(rb_slice_text(block.type))) {
        rb_load_unused_keys(load, entry, "dir limit ttl interval timeout allow_delete hard_delete",
                            "a memory resolver has no directory");
    } else if (cache || strcasecmp(block.type, "full") == 0) {
        *resolver = block.resolver;
        resolver->type = cache ? RB_RESOLVER_CACHE : RB_RESOLVER_FULL;
        check_directory(load, entry, resolver);
        resolver->limit = cache && resolver->limit == 0 ? CACHE_LIMIT : resolver->limit;
        resolver->interval_ns = resolver->interval_ns == 0 ? INTERVAL_NS : resolver->interval_ns;
    } else {
        (void)refuse_type(load, entry);
    }
}

/* Preloads */

static int by_account(const void *left, const void *right)
{
    return rb_slice_order(((const struct rb_preload *)left)->account,
                          ((const struct rb_preload *)right)->account);
}

struct rb_slice rb_config_preload(const struct rb_config_resolver *resolver,
                                  struct rb_slice account)
{
    const struct rb_preload wanted = { .account = account };
    const struct rb_preload *found =
        resolver->preload_count == 0 ? NULL
                                     : bsearch(&wanted, resolver->preloads, resolver->preload_count,
                                               sizeof(wanted), by_account);
    return found == NULL ? RB_S("") : found->token;
}

enum preload_result { PRELOAD_GOOD, PRELOAD_INVALID, PRELOAD_OF_ANOTHER, PRELOAD_FOREIGN };

/* Any thread. */
static enum preload_result examine(const struct rb_trust *trust, const struct rb_preload *preload,
                                   char why[RB_JWT_WHY_MAX])
{
    struct rb_arena *arena = NULL;
    struct rb_jwt jwt;
    (void)rb_arena_create(GLANCE_BYTES, &arena); /* the JWT is refused without one */
    enum preload_result finding =
        !rb_jwt_account_glance(arena, preload->token, trust, &jwt, why) ? PRELOAD_INVALID
        : !rb_slice_equal(jwt.subject, preload->account)                ? PRELOAD_OF_ANOTHER
        : rb_trust_level(trust, jwt.issuer) < RB_TRUST_STRICT           ? PRELOAD_FOREIGN
                                                                        : PRELOAD_GOOD;
    rb_arena_destroy(arena);
    return finding;
}

struct preload_check {
    const struct rb_trust *trust;
    const struct rb_preload *preloads;
    bool *good;
    uint32_t count;
    _Atomic uint32_t next;
};

static void *examine_rest(void *arg)
{
    struct preload_check *all = arg;
    char why[RB_JWT_WHY_MAX];
    for (uint32_t i; (i = atomic_fetch_add(&all->next, 1)) < all->count;) {
        all->good[i] = examine(all->trust, &all->preloads[i], why) == PRELOAD_GOOD;
    }
    return NULL;
}

/* Signatures take most of a start's time, so threads share them. */
static void examine_all(struct preload_check *all)
{
    pthread_t threads[THREADS_MAX];
    uint32_t count = 0;
    while (count < THREADS_MAX && count < all->count / PRELOADS_PER_THREAD &&
           rb_thread_start(&threads[count], examine_rest, all)) {
        count++;
    }
    (void)examine_rest(all);
    while (count > 0) {
        (void)pthread_join(threads[--count], NULL);
    }
}

/* `preloads` has one for each entry of `map`. */
static void check_preloads(struct rb_load *load, const struct rb_conf_value *map,
                           const struct rb_preload *preloads)
{
    struct preload_check all = { load->policy->trust, preloads, rb_load_take(load, map->count),
                                 map->count };
    char why[RB_JWT_WHY_MAX];
    uint32_t i = 0;
    if (all.good == NULL) {
        return;
    }
    examine_all(&all);
    RB_CONF_EACH (e, map) {
        enum preload_result finding =
            all.good[i] ? PRELOAD_GOOD : examine(all.trust, &preloads[i], why);
        if (finding == PRELOAD_INVALID) {
            rb_load_error(load, e, "invalid account JWT: %s", why);
        } else if (finding != PRELOAD_GOOD) {
            rb_load_warning(load, e, "this JWT has no effect: %s",
                            finding == PRELOAD_FOREIGN ? "no trusted key has signed it"
                                                       : "it is that of another account");
        }
        i++;
    }
}

static void read_preloads(struct rb_load *load, const struct rb_conf_entry *entry,
                          struct rb_config_resolver *resolver)
{
    if (entry->value->kind != RB_CONF_MAP) {
        rb_load_error(load, entry, "preload should be a map of account_public_key:account_jwt");
        return;
    }
    struct rb_preload *preloads = rb_load_take(load, entry->value->count * sizeof(*preloads));
    if (preloads == NULL) {
        return;
    }
    resolver->preloads = preloads;
    RB_CONF_EACH (e, entry->value) {
        if (e->value->kind != RB_CONF_TEXT) {
            rb_load_error(load, e, "preload map value should be a string JWT");
            return;
        }
        struct rb_preload *preload = &preloads[resolver->preload_count++];
        char id[RB_NKEY_ID_LEN_MAX + 1];
        preload->account = rb_load_copy(load, rb_nkey_id(e->key, id));
        preload->token = rb_load_copy(load, rb_creds_token(e->value->text));
    }
    check_preloads(load, entry->value, preloads);
    qsort(preloads, resolver->preload_count, sizeof(*preloads), by_account);
    if (resolver->type == RB_RESOLVER_URL && resolver->preload_count > 0) {
        rb_load_error(
            load, entry,
            "resolver preloads only available for writeable resolver types MEM/DIR/CACHE_DIR");
    }
}

void rb_load_resolver(struct rb_load *load, struct rb_slice url)
{
    const struct rb_load_blocks *blocks = &load->blocks;
    const struct rb_conf_entry *entry = blocks->resolver;
    struct rb_config_resolver *resolver = rb_load_take(load, sizeof(*resolver));
    if (resolver == NULL) {
        return;
    }
    load->lists->resolver = resolver;
    resolver->timeout_ns = TIMEOUT_NS;
    if (entry != NULL) {
        (entry->value->kind == RB_CONF_MAP ? read_resolver_block : read_word)(load, entry,
                                                                              resolver);
    } else if (url.len > 0) {
        set_url(load, blocks->operators, url, "/accounts", resolver);
    } else if (load->policy->trust->operator_count > 0) {
        rb_load_error(load, blocks->operators,
                      "operators require an account resolver to be configured");
    }
    if (blocks->resolver_tls != NULL && resolver->type != RB_RESOLVER_URL) {
        rb_load_no_effect(load, blocks->resolver_tls, "the resolver has no URL");
    } else if (blocks->resolver_tls != NULL) {
        rb_load_tls(load, blocks->resolver_tls, &resolver->tls);
        rb_load_unused_keys(load, blocks->resolver_tls, "ocsp_peer",
                            "it checks clients and leaf nodes only");
    }
    if (blocks->preload != NULL) {
        read_preloads(load, blocks->preload, resolver);
    }
    if (load->errors.count == 0 && resolver->type == RB_RESOLVER_MEMORY &&
        load->operator_system.len > 0 &&
        rb_config_preload(resolver, load->operator_system).len == 0) {
        rb_load_error(load, entry != NULL ? entry : blocks->trusted_keys,
                      "error resolving system account: account missing: resolver_preload needs the "
                      "JWT of %.*s",
                      RB_S_ARG(load->operator_system));
    }
}
