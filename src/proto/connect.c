/* connect.c - CONNECT is read with json_read.h, INFO is written by hand.
 *
 * 1. *connect changes only when the whole document is right; null never changes a field.
 * 2. INFO escapes what the reference server escapes, so that both print the same bytes.
 */
#include "proto/connect.h"

#include "proto/json.h"
#include "proto/json_read.h"

/* ---- reading CONNECT ------------------------------------------------------------------------ */

void rb_connect_defaults(struct rb_connect *connect)
{
    *connect = (struct rb_connect){ .verbose = true, .pedantic = true, .echo = true };
}

static bool decode(json_t *root, struct rb_connect *connect)
{
    struct rb_slice account = { NULL, 0 };
    bool new_account = false;
    const struct rb_json_field fields[] = {
        { "verbose", RB_JSON_BOOL, &connect->verbose },
        { "pedantic", RB_JSON_BOOL, &connect->pedantic },
        { "echo", RB_JSON_BOOL, &connect->echo },
        { "headers", RB_JSON_BOOL, &connect->headers },
        { "no_responders", RB_JSON_BOOL, &connect->no_responders },
        { "tls_required", RB_JSON_BOOL, &connect->tls_required },
        { "protocol", RB_JSON_INT, &connect->protocol },
        { "name", RB_JSON_SHORT, &connect->name },
        { "lang", RB_JSON_SHORT, &connect->lang },
        { "version", RB_JSON_SHORT, &connect->version },
        { "auth_token", RB_JSON_TEXT, &connect->auth_token },
        { "user", RB_JSON_TEXT, &connect->user },
        { "pass", RB_JSON_TEXT, &connect->pass },
        { "nkey", RB_JSON_TEXT, &connect->nkey },
        { "sig", RB_JSON_TEXT, &connect->sig },
        { "jwt", RB_JSON_TEXT, &connect->jwt },
        { "proxy_sig", RB_JSON_TEXT, &connect->proxy_sig },
        { "account", RB_JSON_TEXT, &account },
        { "new_account", RB_JSON_BOOL, &new_account },
        { "remote_account", RB_JSON_TEXT, NULL },
        { "import", RB_JSON_OBJECT, NULL },
        { "export", RB_JSON_OBJECT, NULL },
    };
    if (!json_is_object(root)) {
        return json_is_null(root); /* says nothing, changes nothing */
    }
    if (!rb_json_read_fields(root, fields, sizeof(fields) / sizeof(fields[0]))) {
        return false;
    }
    connect->has_account = connect->has_account || account.len != 0 || new_account;
    return true;
}

enum rb_err rb_connect_parse(struct rb_slice json, struct rb_connect *connect,
                             struct rb_connect_doc **ret_doc)
{
    json_t *root = rb_json_load(json);
    if (root == NULL) {
        return RB_ERR_INVALID;
    }
    struct rb_connect decoded = *connect;
    if (!decode(root, &decoded)) {
        json_decref(root);
        return RB_ERR_INVALID;
    }
    *connect = decoded;
    *ret_doc = (struct rb_connect_doc *)root; /* the document is jansson's tree */
    return RB_OK;
}

void rb_connect_doc_free(struct rb_connect_doc *doc)
{
    json_decref((json_t *)doc);
}

/* ---- writing INFO --------------------------------------------------------------------------- */

size_t rb_info_format(uint8_t *out, size_t cap, const struct rb_info *info)
{
    struct rb_writer w = rb_writer_over(out, cap);
    rb_json_text(&w, RB_S("INFO {\"server_id\":"), info->server_id);
    rb_json_text(&w, RB_S(",\"server_name\":"), info->server_name);
    rb_json_text(&w, RB_S(",\"version\":"), info->version);
    rb_json_number(&w, RB_S(",\"proto\":"), 1);
    rb_json_optional(&w, RB_S(",\"git_commit\":"), info->git_commit);
    rb_json_text(&w, RB_S(",\"go\":"), info->runtime);
    rb_json_text(&w, RB_S(",\"host\":"), info->host);
    rb_json_number(&w, RB_S(",\"port\":"), info->port);
    rb_write_slice(&w, info->headers ? RB_S(",\"headers\":true") : RB_S(",\"headers\":false"));
    rb_json_true(&w, RB_S(",\"auth_required\":"), info->auth_required);
    rb_json_true(&w, RB_S(",\"tls_required\":"), info->tls_required);
    rb_json_true(&w, RB_S(",\"tls_verify\":"), info->tls_verify);
    rb_json_true(&w, RB_S(",\"tls_available\":"), info->tls_available);
    rb_json_number(&w, RB_S(",\"max_payload\":"), info->max_payload);
    rb_json_true(&w, RB_S(",\"jetstream\":"), info->jetstream);
    if (info->client_id != 0) {
        rb_json_number(&w, RB_S(",\"client_id\":"), info->client_id);
    }
    rb_json_optional(&w, RB_S(",\"client_ip\":"), info->client_ip);
    rb_json_optional(&w, RB_S(",\"nonce\":"), info->nonce);
    rb_json_optional(&w, RB_S(",\"cluster\":"), info->cluster);
    rb_json_optional(&w, RB_S(",\"domain\":"), info->domain);
    rb_json_list(&w, RB_S(",\"connect_urls\":["), info->connect_urls, info->connect_url_count);
    rb_json_true(&w, RB_S(",\"ldm\":"), info->ldm);
    rb_json_true(&w, RB_S(",\"connect_info\":"), info->connect_info);
    if (info->connect_info) {
        rb_json_optional(&w, RB_S(",\"remote_account\":"), info->remote_account);
        rb_json_true(&w, RB_S(",\"acc_is_sys\":"), info->acc_is_sys);
    }
    if (info->api_lvl != 0) {
        rb_json_number(&w, RB_S(",\"api_lvl\":"), info->api_lvl);
    }
    rb_json_optional(&w, RB_S(",\"xkey\":"), info->xkey);
    rb_json_optional(&w, RB_S(",\"ringbus\":"), info->ringbus_version);
    rb_write_slice(&w, RB_S("} \r\n"));
    return w.ok ? rb_writer_len(&w) : 0;
}
