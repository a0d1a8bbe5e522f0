/* route_info.c - INFO and CONNECT between servers: read with json_read.h, written by hand in nats-server's order.
 *
 * 1. The result changes only when the whole document is right.
 * 2. Lists point into one block behind the document, sized before it is filled.
 */
#include "proto/route.h"

#include <stdlib.h>

#include "proto/json.h"
#include "proto/json_read.h"

/* ---- writing ---- */

static void write_subjects(struct rb_writer *out, struct rb_slice name,
                           const struct rb_route_subjects *subjects)
{
    rb_write_slice(out, name);
    rb_json_list(out, RB_S("\"allow\":["), subjects->allow, subjects->allow_count);
    if (subjects->allow_count != 0 && subjects->deny_count != 0) {
        rb_write_u8(out, ',');
    }
    rb_json_list(out, RB_S("\"deny\":["), subjects->deny, subjects->deny_count);
    rb_write_u8(out, '}');
}

static void write_flag(struct rb_writer *out, struct rb_slice name, bool value)
{
    rb_write_slice(out, name);
    rb_write_slice(out, value ? RB_S("true") : RB_S("false"));
}

static void write_nonzero(struct rb_writer *out, struct rb_slice name, int64_t value)
{
    if (value != 0) {
        rb_write_slice(out, name);
        rb_write_slice(out, value < 0 ? RB_S("-") : RB_S(""));
        rb_write_decimal(out, value < 0 ? -(uint64_t)value : (uint64_t)value);
    }
}

/* Who the server is and where it listens. */
static void write_server(struct rb_writer *w, const struct rb_route_info *info)
{
    rb_json_text(w, RB_S("INFO {\"server_id\":"), info->server_id);
    rb_json_text(w, RB_S(",\"server_name\":"), info->server_name);
    rb_json_text(w, RB_S(",\"version\":"), info->version);
    rb_json_number(w, RB_S(",\"proto\":"), info->proto);
    rb_json_optional(w, RB_S(",\"git_commit\":"), info->git_commit);
    rb_json_text(w, RB_S(",\"go\":"), info->runtime);
    rb_json_text(w, RB_S(",\"host\":"), info->host);
    rb_json_number(w, RB_S(",\"port\":"), info->port);
    write_flag(w, RB_S(",\"headers\":"), info->headers);
    rb_json_true(w, RB_S(",\"auth_required\":"), info->auth_required);
    rb_json_true(w, RB_S(",\"tls_required\":"), info->tls_required);
    rb_json_true(w, RB_S(",\"tls_verify\":"), info->tls_verify);
    rb_json_true(w, RB_S(",\"tls_available\":"), info->tls_available);
    rb_json_number(w, RB_S(",\"max_payload\":"), info->max_payload);
    rb_json_true(w, RB_S(",\"jetstream\":"), info->jetstream);
    rb_json_optional(w, RB_S(",\"ip\":"), info->ip);
    rb_json_optional(w, RB_S(",\"nonce\":"), info->nonce);
    rb_json_optional(w, RB_S(",\"cluster\":"), info->cluster);
    rb_json_true(w, RB_S(",\"cluster_dynamic\":"), info->cluster_dynamic);
    rb_json_optional(w, RB_S(",\"domain\":"), info->domain);
    rb_json_list(w, RB_S(",\"connect_urls\":["), info->connect_urls, info->connect_url_count);
    rb_json_list(w, RB_S(",\"ws_connect_urls\":["), info->ws_connect_urls,
                 info->ws_connect_url_count);
    rb_json_true(w, RB_S(",\"ldm\":"), info->ldm);
}

static void write_gateway(struct rb_writer *w, const struct rb_route_info *info)
{
    rb_json_optional(w, RB_S(",\"gateway\":"), info->gateway);
    rb_json_list(w, RB_S(",\"gateway_urls\":["), info->gateway_urls, info->gateway_url_count);
    rb_json_optional(w, RB_S(",\"gateway_url\":"), info->gateway_url);
    write_nonzero(w, RB_S(",\"gateway_cmd\":"), info->gateway_cmd);
    rb_json_optional(w, RB_S(",\"gateway_cmd_payload\":"), info->gateway_cmd_payload);
    rb_json_true(w, RB_S(",\"gateway_nrp\":"), info->gateway_nrp);
    rb_json_true(w, RB_S(",\"gateway_iom\":"), info->gateway_iom);
}

size_t rb_route_info_format(uint8_t *out, size_t cap, const struct rb_route_info *info)
{
    struct rb_writer w = rb_writer_over(out, cap);
    write_server(&w, info);
    rb_json_optional(&w, RB_S(",\"compression\":"), info->compression);
    if (info->has_import) {
        write_subjects(&w, RB_S(",\"import\":{"), &info->import);
    }
    if (info->has_export) {
        write_subjects(&w, RB_S(",\"export\":{"), &info->export);
    }
    rb_json_true(&w, RB_S(",\"lnoc\":"), info->leaf_origin);
    rb_json_true(&w, RB_S(",\"lnocu\":"), info->leaf_origin_unsub);
    rb_json_true(&w, RB_S(",\"ln\":"), info->leaf_no_cluster);
    write_nonzero(&w, RB_S(",\"route_pool_size\":"), info->pool_size);
    write_nonzero(&w, RB_S(",\"route_pool_idx\":"), info->pool_index);
    rb_json_optional(&w, RB_S(",\"route_account\":"), info->route_account);
    rb_json_optional(&w, RB_S(",\"route_acc_add_reqid\":"), info->route_account_request);
    write_nonzero(&w, RB_S(",\"gossip_mode\":"), info->gossip_mode);
    write_gateway(&w, info);
    rb_json_list(&w, RB_S(",\"leafnode_urls\":["), info->leafnode_urls, info->leafnode_url_count);
    rb_json_optional(&w, RB_S(",\"ringbus\":"), info->ringbus_version);
    write_nonzero(&w, RB_S(",\"ringbus_lanes\":"), info->lanes);
    write_nonzero(&w, RB_S(",\"ringbus_homes\":"), info->homes);
    rb_json_list(&w, RB_S(",\"ringbus_roster\":["), info->roster, info->roster_count);
    rb_json_true(&w, RB_S(",\"ringbus_renews\":"), info->renews);
    rb_write_slice(&w, RB_S("} \r\n"));
    return w.ok ? rb_writer_len(&w) : 0;
}

static void write_hello(struct rb_writer *w, const struct rb_lane_hello *hello)
{
    if (hello->version != 0) {
        rb_json_number(w, RB_S(",\"ringbus_lane\":{\"version\":"), hello->version);
        rb_json_number(w, RB_S(",\"home\":"), hello->home);
        rb_json_number(w, RB_S(",\"lane\":"), hello->lane);
        rb_json_number(w, RB_S(",\"serial\":"), hello->serial);
        rb_write_u8(w, '}');
    }
}

size_t rb_route_connect_format(uint8_t *out, size_t cap, const struct rb_route_connect *connect)
{
    struct rb_writer w = rb_writer_over(out, cap);
    write_flag(&w, RB_S("CONNECT {\"echo\":"), connect->echo);
    write_flag(&w, RB_S(",\"verbose\":"), connect->verbose);
    write_flag(&w, RB_S(",\"pedantic\":"), connect->pedantic);
    rb_json_optional(&w, RB_S(",\"user\":"), connect->user);
    rb_json_optional(&w, RB_S(",\"pass\":"), connect->pass);
    write_flag(&w, RB_S(",\"tls_required\":"), connect->tls_required);
    write_flag(&w, RB_S(",\"headers\":"), connect->headers);
    rb_json_text(&w, RB_S(",\"name\":"), connect->name);
    rb_json_text(&w, RB_S(",\"cluster\":"), connect->cluster);
    rb_json_true(&w, RB_S(",\"cluster_dynamic\":"), connect->cluster_dynamic);
    rb_json_true(&w, RB_S(",\"lnoc\":"), connect->leaf_origin);
    rb_json_true(&w, RB_S(",\"lnocu\":"), connect->leaf_origin_unsub);
    rb_json_true(&w, RB_S(",\"ln\":"), connect->leaf_no_cluster);
    rb_json_optional(&w, RB_S(",\"gateway\":"), connect->gateway);
    write_hello(&w, &connect->hello);
    rb_write_slice(&w, RB_S("}\r\n"));
    return w.ok ? rb_writer_len(&w) : 0;
}

/* ---- reading ---- */

struct rb_route_doc {
    json_t *root;
    struct rb_slice lists[]; /* of INFO */
};

void rb_route_doc_free(struct rb_route_doc *doc)
{
    if (doc != NULL) {
        json_decref(doc->root);
        free(doc);
    }
}

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

/* Takes `root`, also when there is no memory. */
static struct rb_route_doc *make_doc(json_t *root, size_t texts)
{
    struct rb_route_doc *doc = malloc(sizeof(*doc) + texts * sizeof(doc->lists[0]));
    if (doc == NULL) {
        json_decref(root);
        return NULL;
    }
    doc->root = root;
    return doc;
}

/* A list of an INFO and where it goes. */
struct list {
    const json_t *array; /* NULL: none */
    const struct rb_slice **texts;
    uint32_t *count;
};

static bool read_subjects(const json_t *object, const json_t **ret_allow, const json_t **ret_deny)
{
    const struct rb_json_field fields[] = {
        { "allow", RB_JSON_TEXTS, ret_allow },
        { "deny", RB_JSON_TEXTS, ret_deny },
    };
    return object == NULL || rb_json_read_fields((json_t *)object, fields, COUNT(fields));
}

/* Fills the lists; their texts lie one after the other behind the document. */
static void fill_lists(struct rb_route_doc *doc, const struct list *lists, size_t count)
{
    struct rb_slice *next = doc->lists;
    for (size_t i = 0; i < count; i++) {
        size_t texts = json_array_size(lists[i].array);
        *lists[i].texts = texts != 0 ? next : NULL;
        *lists[i].count = (uint32_t)texts;
        for (size_t t = 0; t < texts; t++) {
            const json_t *text = json_array_get(lists[i].array, t);
            *next++ = rb_slice_of(json_string_value(text), json_string_length(text));
        }
    }
}

/* Numbers as JSON has them, before they are known to fit. */
struct numbers {
    int64_t proto, port, max_payload, pool_index, gossip_mode, gateway_cmd, lanes, homes;
};

static bool fits(int64_t value, uint32_t max)
{
    return value >= 0 && value <= max;
}

static bool take_numbers(const struct numbers *numbers, struct rb_route_info *info)
{
    if (!fits(numbers->proto, UINT32_MAX) || !fits(numbers->port, UINT16_MAX) ||
        !fits(numbers->max_payload, UINT32_MAX) || !fits(numbers->pool_index, UINT32_MAX) ||
        !fits(numbers->gossip_mode, UINT8_MAX) || !fits(numbers->gateway_cmd, UINT8_MAX) ||
        !fits(numbers->lanes, UINT32_MAX) || !fits(numbers->homes, UINT32_MAX)) {
        return false;
    }
    info->proto = (uint32_t)numbers->proto;
    info->port = (uint16_t)numbers->port;
    info->max_payload = (uint32_t)numbers->max_payload;
    info->pool_index = (uint32_t)numbers->pool_index;
    info->gossip_mode = (uint32_t)numbers->gossip_mode;
    info->gateway_cmd = (uint32_t)numbers->gateway_cmd;
    info->lanes = (uint32_t)numbers->lanes;
    info->homes = (uint32_t)numbers->homes;
    return true;
}

enum {
    LIST_URLS,
    LIST_WS,
    LIST_LEAF,
    LIST_GATEWAY,
    LIST_ROSTER,
    IMPORT_ALLOW,
    IMPORT_DENY,
    EXPORT_ALLOW,
    EXPORT_DENY,
    LISTS
};

static bool read_info(json_t *root, struct rb_route_info *info, const json_t *arrays[LISTS])
{
    struct numbers numbers = { 0 };
    const json_t *import = NULL;
    const json_t *export = NULL;
    const struct rb_json_field fields[] = {
        { "server_id", RB_JSON_TEXT, &info->server_id },
        { "server_name", RB_JSON_TEXT, &info->server_name },
        { "version", RB_JSON_TEXT, &info->version },
        { "proto", RB_JSON_INT, &numbers.proto },
        { "git_commit", RB_JSON_TEXT, &info->git_commit },
        { "go", RB_JSON_TEXT, &info->runtime },
        { "host", RB_JSON_TEXT, &info->host },
        { "port", RB_JSON_INT, &numbers.port },
        { "headers", RB_JSON_BOOL, &info->headers },
        { "auth_required", RB_JSON_BOOL, &info->auth_required },
        { "tls_required", RB_JSON_BOOL, &info->tls_required },
        { "tls_verify", RB_JSON_BOOL, &info->tls_verify },
        { "tls_available", RB_JSON_BOOL, &info->tls_available },
        { "max_payload", RB_JSON_INT, &numbers.max_payload },
        { "jetstream", RB_JSON_BOOL, &info->jetstream },
        { "ip", RB_JSON_TEXT, &info->ip },
        { "nonce", RB_JSON_TEXT, &info->nonce },
        { "cluster", RB_JSON_TEXT, &info->cluster },
        { "cluster_dynamic", RB_JSON_BOOL, &info->cluster_dynamic },
        { "domain", RB_JSON_TEXT, &info->domain },
        { "connect_urls", RB_JSON_TEXTS, &arrays[LIST_URLS] },
        { "ws_connect_urls", RB_JSON_TEXTS, &arrays[LIST_WS] },
        { "ldm", RB_JSON_BOOL, &info->ldm },
        { "compression", RB_JSON_TEXT, &info->compression },
        { "import", RB_JSON_OBJECT, &import },
        { "export", RB_JSON_OBJECT, &export },
        { "lnoc", RB_JSON_BOOL, &info->leaf_origin },
        { "lnocu", RB_JSON_BOOL, &info->leaf_origin_unsub },
        { "ln", RB_JSON_BOOL, &info->leaf_no_cluster },
        { "route_pool_size", RB_JSON_INT, &info->pool_size },
        { "route_pool_idx", RB_JSON_INT, &numbers.pool_index },
        { "route_account", RB_JSON_TEXT, &info->route_account },
        { "route_acc_add_reqid", RB_JSON_TEXT, &info->route_account_request },
        { "gossip_mode", RB_JSON_INT, &numbers.gossip_mode },
        { "gateway", RB_JSON_TEXT, &info->gateway },
        { "gateway_urls", RB_JSON_TEXTS, &arrays[LIST_GATEWAY] },
        { "gateway_url", RB_JSON_TEXT, &info->gateway_url },
        { "gateway_cmd", RB_JSON_INT, &numbers.gateway_cmd },
        { "gateway_cmd_payload", RB_JSON_TEXT, &info->gateway_cmd_payload },
        { "gateway_nrp", RB_JSON_BOOL, &info->gateway_nrp },
        { "gateway_iom", RB_JSON_BOOL, &info->gateway_iom },
        { "leafnode_urls", RB_JSON_TEXTS, &arrays[LIST_LEAF] },
        { "ringbus", RB_JSON_TEXT, &info->ringbus_version },
        { "ringbus_lanes", RB_JSON_INT, &numbers.lanes },
        { "ringbus_homes", RB_JSON_INT, &numbers.homes },
        { "ringbus_roster", RB_JSON_TEXTS, &arrays[LIST_ROSTER] },
        { "ringbus_renews", RB_JSON_BOOL, &info->renews },
    };
    if (!json_is_object(root) || !rb_json_read_fields(root, fields, COUNT(fields)) ||
        !read_subjects(import, &arrays[IMPORT_ALLOW], &arrays[IMPORT_DENY]) ||
        !read_subjects(export, &arrays[EXPORT_ALLOW], &arrays[EXPORT_DENY])) {
        return false;
    }
    info->has_import = import != NULL;
    info->has_export = export != NULL;
    return take_numbers(&numbers, info);
}

enum rb_err rb_route_info_parse(struct rb_slice json, struct rb_route_info *ret_info,
                                struct rb_route_doc **ret_doc)
{
    struct rb_route_info info = { 0 };
    const json_t *arrays[LISTS] = { NULL };
    size_t texts = 0;
    json_t *root = rb_json_load(json);
    if (root == NULL) {
        return RB_ERR_INVALID;
    }
    if (!read_info(root, &info, arrays)) {
        json_decref(root);
        return RB_ERR_INVALID;
    }
    for (size_t i = 0; i < LISTS; i++) {
        texts += json_array_size(arrays[i]);
    }
    struct rb_route_doc *doc = make_doc(root, texts);
    if (doc == NULL) {
        return RB_ERR_MEMORY;
    }
    const struct list lists[LISTS] = {
        { arrays[LIST_URLS], &info.connect_urls, &info.connect_url_count },
        { arrays[LIST_WS], &info.ws_connect_urls, &info.ws_connect_url_count },
        { arrays[LIST_LEAF], &info.leafnode_urls, &info.leafnode_url_count },
        { arrays[LIST_GATEWAY], &info.gateway_urls, &info.gateway_url_count },
        { arrays[LIST_ROSTER], &info.roster, &info.roster_count },
        { arrays[IMPORT_ALLOW], &info.import.allow, &info.import.allow_count },
        { arrays[IMPORT_DENY], &info.import.deny, &info.import.deny_count },
        { arrays[EXPORT_ALLOW], &info.export.allow, &info.export.allow_count },
        { arrays[EXPORT_DENY], &info.export.deny, &info.export.deny_count },
    };
    fill_lists(doc, lists, LISTS);
    *ret_info = info;
    *ret_doc = doc;
    return RB_OK;
}

/* False: malformed. */
static bool read_hello(json_t *object, struct rb_lane_hello *ret_hello)
{
    int64_t version = 0, home = -1, lane = -1, serial = -1;
    const struct rb_json_field fields[] = {
        { "version", RB_JSON_INT, &version },
        { "home", RB_JSON_INT, &home },
        { "lane", RB_JSON_INT, &lane },
        { "serial", RB_JSON_INT, &serial },
    };
    if (object == NULL) {
        return true;
    }
    if (!rb_json_read_fields(object, fields, COUNT(fields)) || version == 0 ||
        !fits(version, UINT32_MAX) || !fits(home, UINT32_MAX) || !fits(lane, UINT32_MAX) ||
        serial < 0) {
        return false;
    }
    *ret_hello = (struct rb_lane_hello){ .version = (uint32_t)version,
                                         .home = (uint32_t)home,
                                         .lane = (uint32_t)lane,
                                         .serial = (uint64_t)serial };
    return true;
}

enum rb_err rb_route_connect_parse(struct rb_slice json, struct rb_route_connect *ret_connect,
                                   struct rb_route_doc **ret_doc)
{
    struct rb_route_connect connect = { 0 };
    json_t *hello = NULL;
    const struct rb_json_field fields[] = {
        { "echo", RB_JSON_BOOL, &connect.echo },
        { "verbose", RB_JSON_BOOL, &connect.verbose },
        { "pedantic", RB_JSON_BOOL, &connect.pedantic },
        { "user", RB_JSON_TEXT, &connect.user },
        { "pass", RB_JSON_TEXT, &connect.pass },
        { "tls_required", RB_JSON_BOOL, &connect.tls_required },
        { "headers", RB_JSON_BOOL, &connect.headers },
        { "name", RB_JSON_TEXT, &connect.name },
        { "cluster", RB_JSON_TEXT, &connect.cluster },
        { "cluster_dynamic", RB_JSON_BOOL, &connect.cluster_dynamic },
        { "lnoc", RB_JSON_BOOL, &connect.leaf_origin },
        { "lnocu", RB_JSON_BOOL, &connect.leaf_origin_unsub },
        { "ln", RB_JSON_BOOL, &connect.leaf_no_cluster },
        { "gateway", RB_JSON_TEXT, &connect.gateway },
        { "lang", RB_JSON_TEXT, &connect.lang },
        { "version", RB_JSON_TEXT, &connect.version },
        { "ringbus_lane", RB_JSON_OBJECT, &hello },
    };
    json_t *root = rb_json_load(json);
    if (root == NULL) {
        return RB_ERR_INVALID;
    }
    if (!json_is_object(root) || !rb_json_read_fields(root, fields, COUNT(fields)) ||
        !read_hello(hello, &connect.hello)) {
        json_decref(root);
        return RB_ERR_INVALID;
    }
    struct rb_route_doc *doc = make_doc(root, 0);
    if (doc == NULL) {
        return RB_ERR_MEMORY;
    }
    *ret_connect = connect;
    *ret_doc = doc;
    return RB_OK;
}
