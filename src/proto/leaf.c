/* leaf.c - see leaf.h. */
#include "proto/leaf.h"

#include <stdlib.h>

#include "proto/json.h"
#include "proto/json_read.h"

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

/* Writing */

static void write_subjects(struct rb_writer *out, struct rb_slice name,
                           const struct rb_route_subjects *subjects)
{
    if (subjects->allow_count + subjects->deny_count > 0) {
        rb_write_slice(out, name);
        rb_json_list(out, RB_S("\"allow\":["), subjects->allow, subjects->allow_count);
        rb_json_list(out, subjects->allow_count > 0 ? RB_S(",\"deny\":[") : RB_S("\"deny\":["),
                     subjects->deny, subjects->deny_count);
        rb_write_u8(out, '}');
    }
}

void rb_leaf_info_format(struct rb_writer *out, const struct rb_leaf_info *info)
{
    rb_json_text(out, RB_S("INFO {\"server_id\":"), info->server_id);
    rb_json_text(out, RB_S(",\"server_name\":"), info->server_name);
    rb_json_text(out, RB_S(",\"version\":"), info->version);
    rb_json_number(out, RB_S(",\"proto\":"), (uint64_t)info->proto);
    rb_json_text(out, RB_S(",\"go\":"), info->runtime);
    rb_json_text(out, RB_S(",\"host\":"), info->host);
    rb_json_number(out, RB_S(",\"port\":"), (uint64_t)info->port);
    rb_write_slice(out, info->headers ? RB_S(",\"headers\":true") : RB_S(",\"headers\":false"));
    rb_json_true(out, RB_S(",\"auth_required\":"), true);
    rb_json_true(out, RB_S(",\"tls_required\":"), info->tls_required);
    rb_json_true(out, RB_S(",\"tls_verify\":"), info->tls_verify);
    rb_json_number(out, RB_S(",\"max_payload\":"), (uint64_t)info->max_payload);
    rb_json_true(out, RB_S(",\"jetstream\":"), info->jetstream);
    rb_json_optional(out, RB_S(",\"ip\":"), info->ip);
    rb_json_number(out, RB_S(",\"client_id\":"), (uint64_t)info->client_id);
    rb_json_optional(out, RB_S(",\"nonce\":"), info->nonce);
    rb_json_optional(out, RB_S(",\"cluster\":"), info->cluster);
    rb_json_optional(out, RB_S(",\"domain\":"), info->domain);
    rb_json_list(out, RB_S(",\"ws_connect_urls\":["), info->ws_connect_urls,
                 info->ws_connect_url_count);
    rb_json_optional(out, RB_S(",\"compression\":"), info->compression);
    rb_json_true(out, RB_S(",\"connect_info\":"), info->connect_info);
    rb_json_optional(out, RB_S(",\"remote_account\":"), info->remote_account);
    rb_json_true(out, RB_S(",\"acc_is_sys\":"), info->is_system);
    rb_json_number(out, RB_S(",\"api_lvl\":"), (uint64_t)info->api_level);
    write_subjects(out, RB_S(",\"import\":{"), &info->import);
    write_subjects(out, RB_S(",\"export\":{"), &info->export);
    rb_json_true(out, RB_S(",\"info_on_connect\":"), info->info_on_connect);
    rb_json_list(out, RB_S(",\"leafnode_urls\":["), info->leafnode_urls, info->leafnode_url_count);
    rb_json_optional(out, RB_S(",\"ringbus\":"), info->ringbus_version);
    rb_write_slice(out, RB_S("} \r\n"));
}

void rb_leaf_connect_format(struct rb_writer *out, const struct rb_leaf_connect *connect)
{
    const struct rb_connect *login = &connect->login;
    rb_json_text(out, RB_S("CONNECT {\"version\":"), login->version);
    rb_json_optional(out, RB_S(",\"nkey\":"), login->nkey);
    rb_json_optional(out, RB_S(",\"jwt\":"), login->jwt);
    rb_json_optional(out, RB_S(",\"sig\":"), login->sig);
    rb_json_optional(out, RB_S(",\"user\":"), login->user);
    rb_json_optional(out, RB_S(",\"pass\":"), login->pass);
    rb_json_optional(out, RB_S(",\"auth_token\":"), login->auth_token);
    rb_json_optional(out, RB_S(",\"server_id\":"), connect->server_id);
    rb_json_optional(out, RB_S(",\"domain\":"), connect->domain);
    rb_json_optional(out, RB_S(",\"name\":"), login->name);
    rb_json_true(out, RB_S(",\"is_hub\":"), connect->is_hub);
    rb_json_optional(out, RB_S(",\"cluster\":"), connect->cluster);
    rb_json_true(out, RB_S(",\"headers\":"), login->headers);
    rb_json_true(out, RB_S(",\"jetstream\":"), connect->jetstream);
    rb_json_list(out, RB_S(",\"deny_pub\":["), connect->deny_pub, connect->deny_pub_count);
    rb_json_true(out, RB_S(",\"isolate\":"), connect->isolate);
    rb_json_optional(out, RB_S(",\"compress_mode\":"), connect->compression);
    rb_json_optional(out, RB_S(",\"remote_account\":"), connect->remote_account);
    rb_json_number(out, RB_S(",\"protocol\":"), (uint64_t)connect->proto);
    rb_json_true(out, RB_S(",\"ringbus\":"), connect->ringbus);
    rb_json_true(out, RB_S(",\"ringbus_system\":"), connect->ringbus_system);
    rb_write_slice(out, RB_S("}\r\n"));
}

/* Reading */

#define LISTS_MAX 6

struct rb_leaf_doc {
    json_t *root;
    struct rb_slice *lists[LISTS_MAX];
    uint32_t list_count;
    union {
        struct rb_leaf_info info;
        struct rb_leaf_connect connect;
    };
};

void rb_leaf_doc_free(struct rb_leaf_doc *doc)
{
    if (doc != NULL) {
        for (uint32_t i = 0; i < doc->list_count; i++) {
            free(doc->lists[i]);
        }
        json_decref(doc->root);
        free(doc);
    }
}

/* `array` may be NULL. False: no memory. */
static bool read_list(struct rb_leaf_doc *doc, const json_t *array,
                      const struct rb_slice **ret_texts, uint32_t *ret_count)
{
    size_t count = json_array_size(array);
    struct rb_slice *texts = count == 0 ? NULL : malloc(count * sizeof(*texts));
    if (texts == NULL) {
        return count == 0;
    }
    for (size_t i = 0; i < count; i++) {
        const json_t *text = json_array_get(array, i);
        texts[i] = rb_slice_of(json_string_value(text), json_string_length(text));
    }
    *ret_texts = doc->lists[doc->list_count++] = texts;
    *ret_count = (uint32_t)count;
    return true;
}

static bool read_subjects(struct rb_leaf_doc *doc, json_t *object,
                          struct rb_route_subjects *subjects)
{
    const json_t *allow = NULL, *deny = NULL;
    const struct rb_json_field fields[] = { { "allow", RB_JSON_TEXTS, &allow },
                                            { "deny", RB_JSON_TEXTS, &deny } };
    return object == NULL || (rb_json_read_fields(object, fields, COUNT(fields)) &&
                              read_list(doc, allow, &subjects->allow, &subjects->allow_count) &&
                              read_list(doc, deny, &subjects->deny, &subjects->deny_count));
}

static bool read_info(struct rb_leaf_doc *doc)
{
    struct rb_leaf_info *info = &doc->info;
    json_t *import = NULL, *export = NULL;
    const json_t *urls = NULL, *ws_urls = NULL;
    const struct rb_json_field fields[] = {
        { "server_id", RB_JSON_TEXT, &info->server_id },
        { "server_name", RB_JSON_TEXT, &info->server_name },
        { "version", RB_JSON_SHORT, &info->version },
        { "proto", RB_JSON_INT, &info->proto },
        { "headers", RB_JSON_BOOL, &info->headers },
        { "tls_required", RB_JSON_BOOL, &info->tls_required },
        { "max_payload", RB_JSON_INT, &info->max_payload },
        { "jetstream", RB_JSON_BOOL, &info->jetstream },
        { "client_id", RB_JSON_INT, &info->client_id },
        { "nonce", RB_JSON_TEXT, &info->nonce },
        { "cluster", RB_JSON_TEXT, &info->cluster },
        { "domain", RB_JSON_SHORT, &info->domain },
        { "ws_connect_urls", RB_JSON_TEXTS, &ws_urls },
        { "compression", RB_JSON_SHORT, &info->compression },
        { "connect_info", RB_JSON_BOOL, &info->connect_info },
        { "remote_account", RB_JSON_SHORT, &info->remote_account },
        { "acc_is_sys", RB_JSON_BOOL, &info->is_system },
        { "import", RB_JSON_OBJECT, &import },
        { "export", RB_JSON_OBJECT, &export },
        { "info_on_connect", RB_JSON_BOOL, &info->info_on_connect },
        { "leafnode_urls", RB_JSON_TEXTS, &urls },
        { "ringbus", RB_JSON_SHORT, &info->ringbus_version },
    };
    return rb_json_read_fields(doc->root, fields, COUNT(fields)) &&
           read_list(doc, urls, &info->leafnode_urls, &info->leafnode_url_count) &&
           read_list(doc, ws_urls, &info->ws_connect_urls, &info->ws_connect_url_count) &&
           read_subjects(doc, import, &info->import) && read_subjects(doc, export, &info->export);
}

static bool read_connect(struct rb_leaf_doc *doc)
{
    struct rb_leaf_connect *connect = &doc->connect;
    struct rb_connect *login = &connect->login;
    const json_t *deny = NULL;
    const struct rb_json_field fields[] = {
        { "version", RB_JSON_SHORT, &login->version },
        { "lang", RB_JSON_SHORT, &login->lang },
        { "nkey", RB_JSON_TEXT, &login->nkey },
        { "jwt", RB_JSON_TEXT, &login->jwt },
        { "sig", RB_JSON_TEXT, &login->sig },
        { "proxy_sig", RB_JSON_TEXT, &login->proxy_sig },
        { "user", RB_JSON_TEXT, &login->user },
        { "pass", RB_JSON_TEXT, &login->pass },
        { "auth_token", RB_JSON_TEXT, &login->auth_token },
        { "server_id", RB_JSON_TEXT, &connect->server_id },
        { "domain", RB_JSON_SHORT, &connect->domain },
        { "name", RB_JSON_SHORT, &login->name },
        { "is_hub", RB_JSON_BOOL, &connect->is_hub },
        { "cluster", RB_JSON_TEXT, &connect->cluster },
        { "headers", RB_JSON_BOOL, &login->headers },
        { "jetstream", RB_JSON_BOOL, &connect->jetstream },
        { "deny_pub", RB_JSON_TEXTS, &deny },
        { "isolate", RB_JSON_BOOL, &connect->isolate },
        { "compress_mode", RB_JSON_SHORT, &connect->compression },
        { "gateway", RB_JSON_SHORT, &connect->gateway },
        { "remote_account", RB_JSON_SHORT, &connect->remote_account },
        { "protocol", RB_JSON_INT, &connect->proto },
        { "ringbus", RB_JSON_BOOL, &connect->ringbus },
        { "ringbus_system", RB_JSON_BOOL, &connect->ringbus_system },
    };
    return rb_json_read_fields(doc->root, fields, COUNT(fields)) &&
           read_list(doc, deny, &connect->deny_pub, &connect->deny_pub_count);
}

static struct rb_leaf_doc *parse(struct rb_slice json, bool (*read)(struct rb_leaf_doc *doc))
{
    struct rb_leaf_doc *doc = calloc(1, sizeof(*doc));
    if (doc == NULL) {
        return NULL;
    }
    doc->root = rb_json_load(json);
    if (!json_is_object(doc->root) || !read(doc)) {
        rb_leaf_doc_free(doc);
        return NULL;
    }
    return doc;
}

struct rb_leaf_doc *rb_leaf_info_parse(struct rb_slice json, const struct rb_leaf_info **ret_info)
{
    struct rb_leaf_doc *doc = parse(json, read_info);
    if (doc != NULL) {
        *ret_info = &doc->info;
    }
    return doc;
}

struct rb_leaf_doc *rb_leaf_connect_parse(struct rb_slice json,
                                          const struct rb_leaf_connect **ret_connect)
{
    struct rb_leaf_doc *doc = parse(json, read_connect);
    if (doc != NULL) {
        *ret_connect = &doc->connect;
    }
    return doc;
}
