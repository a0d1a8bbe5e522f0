/* config_ocsp.c - `ocsp`, `ocsp_cache`, and `ocsp_peer` of a tls block. Each is a boolean or a block. */
#include "server/config/config_load.h"

#define PEER_WORDS "error parsing tls peer config"
#define CACHE_WORDS "error parsing OCSP peer cache config"

/* Returns true for a block, after reading it by the table. `words` begin the errors. */
static bool read_ocsp_block(struct rb_load *load, const struct rb_conf_entry *entry,
                            const char *words, const struct rb_option *options, void *base)
{
    if (entry->value->kind != RB_CONF_MAP) {
        return entry->value->kind != RB_CONF_BOOL &&
               rb_load_error(load, entry, "%s: unsupported type %s", words,
                             rb_conf_kind_text(entry->value->kind));
    }
    RB_CONF_EACH (e, entry->value) {
        if (!rb_load_option(load, e, options, base) && !e->is_variable) {
            rb_load_error(load, e, "%s, unknown field [\"%.*s\"]%s", words, RB_KEY(e),
                          rb_load_suggest(load, e, options, ""));
        }
    }
    return true;
}

static bool is_true(const struct rb_conf_entry *entry)
{
    return entry->value->kind == RB_CONF_BOOL && entry->value->boolean;
}

static bool is_negative(const struct rb_conf_value *value)
{
    return (value->kind == RB_CONF_INT && value->integer < 0) ||
           (value->kind == RB_CONF_FLOAT && value->real < 0) ||
           (value->kind == RB_CONF_TEXT && value->text.len > 0 && value->text.ptr[0] == '-');
}

/* Reads seconds or a duration. A negative one leaves the default, as in nats-server. */
static void set_seconds(struct rb_load *load, const struct rb_conf_entry *entry, void *field)
{
    if (is_negative(entry->value)) {
        rb_load_no_effect(load, entry, "it is negative");
    } else {
        (void)rb_load_timeout(load, entry, "error parsing OCSP config", false, field);
    }
}

/* ------------------------------------------------------------------ ocsp_peer */

#define BLOCK struct rb_config_ocsp_peer

static const struct rb_option peer_options[] = {
    { "verify", LIVE, FIELD(BOOL, verify) },
    { "ca_timeout", LIVE, CALL_ON(set_seconds, times.timeout_ns) },
    { "allowed_clockskew", LIVE, CALL_ON(set_seconds, times.skew_ns) },
    { "cache_ttl_when_next_update_unset", LIVE, CALL_ON(set_seconds, times.ttl_ns) },
    { "warn_only", LIVE, FIELD(BOOL, warn_only) },
    { "unknown_is_good", LIVE, FIELD(BOOL, unknown_is_good) },
    { "allow_when_ca_unreachable", LIVE, FIELD(BOOL, allow_when_ca_unreachable) },
    { NULL },
};

void rb_load_ocsp_peer(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_config_ocsp_peer *peer = base;
    *peer =
        (struct rb_config_ocsp_peer){ .verify = is_true(entry), .times = RB_OCSP_TIMES_DEFAULT };
    (void)read_ocsp_block(load, entry, PEER_WORDS, peer_options, peer);
    if (peer->times.timeout_ns == 0) {
        peer->times.timeout_ns = RB_OCSP_TIMES_DEFAULT.timeout_ns;
    }
}

bool rb_same_ocsp_peer(const struct rb_config_ocsp_peer *a, const struct rb_config_ocsp_peer *b)
{
    return rb_diff_same_block(peer_options, a, b);
}

/* ------------------------------------------------------------------ ocsp */

#undef BLOCK
#define BLOCK struct rb_config_ocsp

static void set_ocsp_mode(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    static const char *const names[] = { [RB_OCSP_AUTO] = "auto",
                                         [RB_OCSP_ALWAYS] = "always",
                                         [RB_OCSP_MUST] = "must",
                                         [RB_OCSP_NEVER] = "never" };
    struct rb_slice name;
    if (!rb_load_slice(load, entry, &name)) {
        return;
    }
    for (enum rb_ocsp_mode mode = RB_OCSP_AUTO; mode <= RB_OCSP_NEVER; mode++) {
        if (rb_slice_equal_fold(name, rb_slice_text(names[mode]))) {
            ((struct rb_config_ocsp *)base)->mode = mode;
            return;
        }
    }
    rb_load_error(load, entry, "error parsing ocsp config: unsupported ocsp mode \"%.*s\"",
                  RB_S_ARG(name));
}

static void set_ocsp_urls(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_config_ocsp *ocsp = base;
    (void)rb_load_strings(load, entry, &ocsp->urls, &ocsp->url_count);
}

static void set_skew(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_config_ocsp *ocsp = base;
    ocsp->has_skew = !is_negative(entry->value);
    set_seconds(load, entry, &ocsp->skew_ns);
}

static const struct rb_option staple_options[] = {
    { "mode", LIVE, CALL(set_ocsp_mode), OF(mode) },
    { "url urls", LIVE, CALL(set_ocsp_urls), OF(urls), AND(url_count) },
    { "allowed_clockskew", LIVE, CALL(set_skew), OF(skew_ns), AND(has_skew) },
    { NULL },
};

void rb_load_ocsp(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_config_ocsp *ocsp = &load->lists->ocsp;
    if (!read_ocsp_block(load, entry, "error parsing ocsp config", staple_options, ocsp)) {
        ocsp->mode = is_true(entry) ? RB_OCSP_AUTO : RB_OCSP_NEVER;
    }
}

/* ------------------------------------------------------------------ ocsp_cache */

static void set_type(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_config_ocsp *ocsp = base;
    struct rb_slice type;
    if (!rb_load_slice(load, entry, &type)) {
        return;
    }
    ocsp->no_cache = rb_slice_equal_fold(type, RB_S("none"));
    if (!ocsp->no_cache && !rb_slice_equal_fold(type, RB_S("local"))) {
        rb_load_error(load, entry, CACHE_WORDS ", unknown type [%.*s]", RB_S_ARG(type));
    }
}

static void set_save_interval(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    int64_t ns = 0;
    if (!is_negative(entry->value)) {
        set_seconds(load, entry, &ns);
    }
    ((struct rb_config_ocsp *)base)->save_interval_ns = ns < RB_SECOND_NS ? RB_SECOND_NS : ns;
}

static const struct rb_option cache_options[] = {
    { "type", LIVE, CALL(set_type), OF(no_cache) },
    { "local_store", LIVE, FIELD(STRING, cache_dir) },
    { "preserve_revoked", LIVE, FIELD(BOOL, preserve_revoked) },
    { "save_interval", LIVE, CALL(set_save_interval), OF(save_interval_ns) },
    { NULL },
};
#undef BLOCK

void rb_load_ocsp_cache(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_config_ocsp *ocsp = &load->lists->ocsp;
    if (!read_ocsp_block(load, entry, CACHE_WORDS, cache_options, ocsp)) {
        ocsp->no_cache = !is_true(entry);
    }
}

/* ------------------------------------------------------------------ reload */

void rb_diff_ocsp(const struct rb_diff *diff)
{
    rb_diff_block(diff, staple_options, &diff->running->lists->ocsp, &diff->wanted->lists->ocsp,
                  (struct rb_diff_words){ .line = "Reloaded: OCSP" });
}

void rb_diff_ocsp_cache(const struct rb_diff *diff)
{
    rb_diff_block(diff, cache_options, &diff->running->lists->ocsp, &diff->wanted->lists->ocsp,
                  (struct rb_diff_words){ .line = "Reloaded OCSP peer cache" });
}
