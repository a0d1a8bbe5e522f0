/* config_ocsp.c - `ocsp`, `ocsp_cache`, and `ocsp_peer` of a tls block. Each is a boolean or a block. */
#include "server/config/config_load.h"

#include "server/config/config_diff_inside.h"

#define PEER_WORDS "error parsing tls peer config"
#define CACHE_WORDS "error parsing OCSP peer cache config"

/* Returns true for a block, after reading it by the table. `words` begin the errors. */
static bool read_block(struct rb_load *load, const struct rb_conf_entry *entry, const char *words,
                       const struct rb_option *options, void *base)
{
    if (entry->value->kind != RB_CONF_MAP) {
        return entry->value->kind != RB_CONF_BOOL &&
               rb_load_error(load, entry, "%s: unsupported type %s", words,
                             rb_conf_kind_text(entry->value->kind));
    }
    RB_CONF_EACH (e, entry->value) {
        if (!rb_load_option(load, e, options, base) && !e->is_variable) {
            rb_load_error(load, e, "%s, unknown field [\"%.*s\"]", words, RB_KEY(e));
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

void rb_load_ocsp_peer(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    static const struct rb_option peer_options[] = {
        { "verify", FIELD(BOOL, verify) },
        { "ca_timeout", CALL_ON(set_seconds, times.timeout_ns) },
        { "allowed_clockskew", CALL_ON(set_seconds, times.skew_ns) },
        { "cache_ttl_when_next_update_unset", CALL_ON(set_seconds, times.ttl_ns) },
        { "warn_only", FIELD(BOOL, warn_only) },
        { "unknown_is_good", FIELD(BOOL, unknown_is_good) },
        { "allow_when_ca_unreachable", FIELD(BOOL, allow_when_ca_unreachable) },
        { NULL },
    };
    struct rb_config_ocsp_peer *peer = base;
    *peer =
        (struct rb_config_ocsp_peer){ .verify = is_true(entry), .times = RB_OCSP_TIMES_DEFAULT };
    (void)read_block(load, entry, PEER_WORDS, peer_options, peer);
    if (peer->times.timeout_ns == 0) {
        peer->times.timeout_ns = RB_OCSP_TIMES_DEFAULT.timeout_ns;
    }
}

bool rb_diff_same_ocsp_peer(const struct rb_tls_config *a, const struct rb_tls_config *b)
{
    const struct rb_config_ocsp_peer *x = &a->ocsp_peer, *y = &b->ocsp_peer;
    return x->verify == y->verify && x->warn_only == y->warn_only &&
           x->unknown_is_good == y->unknown_is_good &&
           x->allow_when_ca_unreachable == y->allow_when_ca_unreachable &&
           memcmp(&x->times, &y->times, sizeof(x->times)) == 0;
}

/* ------------------------------------------------------------------ ocsp */

#undef BLOCK
#define BLOCK struct rb_config_ocsp

static void set_mode(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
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

static void set_urls(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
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

void rb_load_ocsp(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    static const struct rb_option staple_options[] = {
        { "mode", CALL(set_mode) },
        { "url urls", CALL(set_urls) },
        { "allowed_clockskew", CALL(set_skew) },
        { NULL },
    };
    struct rb_config_ocsp *ocsp = &load->lists->ocsp;
    if (!read_block(load, entry, "error parsing ocsp config", staple_options, ocsp)) {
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
    ((struct rb_config_ocsp *)base)->save_interval_ns =
        ns < (int64_t)RB_SECOND_NS ? (int64_t)RB_SECOND_NS : ns;
}

void rb_load_ocsp_cache(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    static const struct rb_option cache_options[] = {
        { "type", CALL(set_type) },
        { "local_store", FIELD(STRING, cache_dir) },
        { "preserve_revoked", FIELD(BOOL, preserve_revoked) },
        { "save_interval", CALL(set_save_interval) },
        { NULL },
    };
    struct rb_config_ocsp *ocsp = &load->lists->ocsp;
    if (!read_block(load, entry, CACHE_WORDS, cache_options, ocsp)) {
        ocsp->no_cache = !is_true(entry);
    }
}

/* ------------------------------------------------------------------ reload */

void rb_diff_note_ocsp(const struct rb_config_ocsp *a, const struct rb_config_ocsp *b,
                       struct rb_config_changes *changes)
{
    if (a->mode != b->mode || a->has_skew != b->has_skew || a->skew_ns != b->skew_ns ||
        !same_strings(a->urls, a->url_count, b->urls, b->url_count)) {
        rb_diff_note(changes, RB_CHANGE_TLS, "Reloaded: OCSP");
    }
    if (a->no_cache != b->no_cache || a->preserve_revoked != b->preserve_revoked ||
        a->save_interval_ns != b->save_interval_ns || !same_string(a->cache_dir, b->cache_dir)) {
        rb_diff_note(changes, RB_CHANGE_TLS, "Reloaded OCSP peer cache");
    }
}
