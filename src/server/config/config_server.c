/* config_server.c - options about the server itself: addresses, name, tags, logging. */
#include "server/config/config_load.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>

#include "server/config/config.h"

/* ------------------------------------------------------------------ address */

void rb_load_set_port(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_config *config = base;
    if (rb_load_port(load, entry, &config->port) && config->port == 0) {
        config->port = RB_PORT_DEFAULT;
    }
}

void rb_load_set_host(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_config *config = base;
    if (rb_load_text(load, entry, config->host, sizeof(config->host)) && config->host[0] == 0) {
        snprintf(config->host, sizeof(config->host), "0.0.0.0");
    }
}

void rb_load_set_listen(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_config *config = base;
    if (rb_load_listen(load, entry, config->host, sizeof(config->host), &config->port) &&
        config->port == 0) {
        config->port = RB_PORT_DEFAULT;
    }
}

void rb_load_set_server_name(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_config *config = base;
    char name[RB_CONFIG_TEXT_MAX];
    if (!rb_load_text(load, entry, name, sizeof(name))) {
        return;
    }
    if (strchr(name, ' ') != NULL) {
        rb_load_error(load, entry, "server name cannot contain spaces");
        return;
    }
    memcpy(config->server_name, name, sizeof(name));
}

void rb_load_set_http(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_config *config = base;
    bool secure = rb_load_is_key(entry, "https");
    (void)rb_load_listen(load, entry, config->http_host, sizeof(config->http_host),
                         secure ? &config->https_port : &config->http_port);
}

void rb_load_set_health(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_config *config = base;
    (void)rb_load_listen(load, entry, config->health_host, sizeof(config->health_host),
                         &config->health_port);
}

/** Turns "base", "/base" and "/base/" into "/base". */
void rb_load_set_http_base_path(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_config *config = base;
    char path[RB_CONFIG_TEXT_MAX - 1];
    if (!rb_load_text(load, entry, path, sizeof(path))) {
        return;
    }
    if (strpbrk(path, " ?#") != NULL) {
        rb_load_error(load, entry, "http_base_path \"%s\" is not a path", path);
        return;
    }
    size_t len = strlen(path);
    while (len > 0 && path[len - 1] == '/') {
        path[--len] = 0;
    }
    snprintf(config->http_base_path, sizeof(config->http_base_path), "/%s",
             path + strspn(path, "/"));
}

/* ------------------------------------------------------------------ tags */

void rb_load_set_tags(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    const char **tags;
    uint32_t count, kept = 0;
    if (entry->value->kind != RB_CONF_TEXT && entry->value->kind != RB_CONF_ARRAY) {
        rb_load_error(load, entry, "error parsing tags: unsupported type %s",
                      rb_conf_kind_text(entry->value->kind));
        return;
    }
    if (entry->value->count > 1024) {
        rb_load_error(load, entry, "more than 1024 tags");
        return;
    }
    if (!rb_load_strings(load, entry, &tags, &count)) {
        return;
    }
    for (uint32_t i = 0; i < count; i++) {
        char *tag = (char *)(uintptr_t)tags[i];
        tag += strspn(tag, " \t");
        for (size_t len = strlen(tag); len > 0 && isblank((unsigned char)tag[len - 1]); len--) {
            tag[len - 1] = 0;
        }
        for (char *at = tag; *at != 0; at++) {
            *at = (char)tolower((unsigned char)*at);
        }
        bool known = tag[0] == 0;
        for (uint32_t k = 0; k < kept && !known; k++) {
            known = strcmp(tags[k], tag) == 0;
        }
        if (!known) {
            tags[kept++] = tag;
        }
    }
    load->lists->tags = tags;
    load->lists->tag_count = kept;
}

void rb_load_set_metadata(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    if (!rb_load_expect(load, entry, RB_CONF_MAP, "error parsing metadata: unsupported type")) {
        return;
    }
    struct rb_text_pair *pairs = rb_load_take(load, (entry->value->count + 1) * sizeof(*pairs));
    uint32_t count = 0;
    for (const struct rb_conf_entry *e = pairs == NULL ? NULL : entry->value->map.first; e != NULL;
         e = e->next) {
        struct rb_slice text;
        if (rb_load_slice(load, e, &text)) {
            pairs[count].key = (const char *)rb_load_copy(load, e->key).ptr;
            pairs[count++].value = (const char *)text.ptr;
        }
    }
    load->lists->metadata = pairs;
    load->lists->metadata_count = count;
}

/* ------------------------------------------------------------------ logging and files */

void rb_load_set_trace_part(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_config *config = base;
    bool verbose = rb_load_is_key(entry, "trace_verbose");
    bool on;
    if (rb_load_bool(load, entry, &on)) {
        *(verbose ? &config->trace_verbose : &config->trace_headers) = on;
        config->trace |= on;
    }
}

/** Below 0 is as 0. */
void rb_load_not_negative(struct rb_load *load, const struct rb_conf_entry *entry, void *field)
{
    int64_t value;
    if (rb_load_int(load, entry, &value)) {
        *(int64_t *)field = value < 0 ? 0 : value;
    }
}
