/* about.c - client details from CONNECT, and the label of a connection in the log. */
#include "core/client/client_inside.h"

#include <stdio.h>

#include "ringbus/check.h"
#include "jwt/user.h"

#define LABEL_MAX 900

static size_t put_quoted(char *out, size_t cap, struct rb_slice text)
{
    size_t len = rb_format_quoted((uint8_t *)out + 1, cap - 2, text);
    out[0] = out[1 + len] = '"';
    return len + 2;
}

void rb_conn_make_label(struct rb_conn *conn)
{
    static const char *const kinds[] = { [RB_IDENTITY_USER] = "user:",
                                         [RB_IDENTITY_NKEY] = "nkey:",
                                         [RB_IDENTITY_TOKEN] = "token",
                                         [RB_IDENTITY_CUSTOM] = "user:",
                                         [RB_IDENTITY_JWT] = "jwt:" };
    struct rb_core *core = conn->core;
    const struct rb_conn_about *about = conn->client.about;
    char plain[LABEL_MAX], text[10 * LABEL_MAX];
    size_t len = 0;
    if (conn->client.label != NULL) {
        rb_free(core->budget, conn->client.label, strlen(conn->client.label) + 1);
        conn->client.label = NULL;
    }
    if (about != NULL && about->name.len + about->lang.len + about->version.len > 0) {
        struct rb_slice version = about->version, lang = about->lang, name = about->name;
        int count = snprintf(plain, sizeof(plain), "%s%.*s%s%.*s%s%.*s", version.len ? "v" : "",
                             RB_S_ARG(version), lang.len && version.len ? ":" : "", RB_S_ARG(lang),
                             name.len && version.len + lang.len ? ":" : "", RB_S_ARG(name));
        size_t plain_len = (size_t)count < sizeof(plain) ? (size_t)count : sizeof(plain) - 1;
        len = put_quoted(text, 4 * LABEL_MAX, rb_slice_of(plain, plain_len));
    } else if (about != NULL && about->mqtt_id.len > 0) {
        len = put_quoted(text, 4 * LABEL_MAX, about->mqtt_id);
    }
    if (conn->client.identity_kind != RB_IDENTITY_NONE) {
        bool named = conn->client.claims != NULL &&
                     !rb_slice_equal(conn->client.identity, conn->client.claims->jwt.subject);
        int count = snprintf(plain, sizeof(plain), "%.*s/%s%.*s", RB_S_ARG(conn->account->name),
                             kinds[named ? RB_IDENTITY_USER : conn->client.identity_kind],
                             RB_S_ARG(conn->client.identity));
        size_t plain_len = (size_t)count < sizeof(plain) ? (size_t)count : sizeof(plain) - 1;
        if (len > 0) {
            memcpy(text + len, " - ", 3);
            len += 3;
        }
        len += put_quoted(text + len, 4 * LABEL_MAX, rb_slice_of(plain, plain_len));
    }
    char *label = len == 0 ? NULL : rb_alloc(core->budget, len + 1);
    if (label != NULL) {
        memcpy(label, text, len);
        label[len] = '\0';
        conn->client.label = label;
    }
}

void rb_conn_keep_about(struct rb_conn *conn, const struct rb_connect *connect)
{
    struct rb_core *core = conn->core;
    struct rb_slice offered = connect->nkey.len > 0 ? connect->nkey : connect->user;
    bool token = connect->auth_token.len > 0;
    size_t bytes = sizeof(struct rb_conn_about) + connect->name.len + connect->lang.len +
                   connect->version.len + connect->mqtt_id.len + offered.len;
    if (conn->client.about != NULL) {
        rb_free(core->budget, conn->client.about, conn->client.about->bytes);
        conn->client.about = NULL;
    }
    struct rb_conn_about *about =
        bytes == sizeof(*about) && !token ? NULL : rb_alloc(core->budget, bytes);
    if (about == NULL) {
        return; /* the connection works without a name */
    }
    struct rb_writer out = rb_writer_over(about + 1, bytes - sizeof(*about));
    const struct rb_slice from[] = { connect->name, connect->lang, connect->version,
                                     connect->mqtt_id, offered };
    struct rb_slice *into[] = { &about->name, &about->lang, &about->version, &about->mqtt_id,
                                &about->offered };
    for (int i = 0; i < 5; i++) {
        *into[i] = rb_slice_of(out.at, from[i].len);
        rb_write_slice(&out, from[i]);
    }
    about->offered_nkey = connect->nkey.len > 0;
    about->offered_token = token;
    about->bytes = (uint32_t)bytes;
    conn->client.about = about;
}
