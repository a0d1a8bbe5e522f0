/* ws_upgrade.c - from an HTTP request to a WebSocket, or to a refusal; and the same from the side of a
 * leaf node that dials.
 *
 * 1. The checks come in nats-server's order, and the first one that fails decides. The client
 *    learns the status only; the reason is for the log.
 * 2. A response is complete: nothing but frames follows a 101, nothing at all a refusal
 *    (Connection: close; there is no clock here, so it carries no Date).
 * 3. The text of an origin is compared, and never repeated to a client or the log.
 */
#include <string.h>

#include <openssl/evp.h>

#include "base/base64.h"
#include "proto/origin.h"
#include "proto/ws.h"
#include "ringbus/check.h"
#include "ringbus/transport.h"

#define KEY_BYTES 24 /* base64 of 16 bytes */
#define ACCEPT_BYTES 28
#define ACCEPT_GUID "258EAFA5-E914-47DA-95CA-C5AB0DC85B11" /* RFC 6455 1.3 */
#define EXTENSION "permessage-deflate"
#define EXTENSION_LINE                                                                             \
    "Sec-WebSocket-Extensions: " EXTENSION                                                         \
    "; server_no_context_takeover; client_no_context_takeover\r\n"
#define NO_MASKING_LINE "Nats-No-Masking: true\r\n"
#define LEAF_PATH "/leafnode"
#define MQTT_PATH "/mqtt"

/* ---------------------------------------------------------------- origins */

static bool origin_listed(const struct rb_ws_options *options, const struct rb_web_origin *origin)
{
    for (uint32_t i = 0; i < options->origin_count; i++) {
        struct rb_web_origin allowed;
        if (rb_web_origin_parse(options->origins[i], &allowed) &&
            rb_web_origin_equal(origin, &allowed)) {
            return true;
        }
    }
    return false;
}

/* NULL when the page that the request comes from may connect. */
static const char *check_origin(const struct rb_http_request *request,
                                const struct rb_ws_options *options)
{
    struct rb_web_origin origin, own;
    if (!options->same_origin && options->origin_count == 0) {
        return NULL;
    }
    struct rb_slice text = rb_http_find(request, "Origin");
    if (text.len == 0) {
        text = rb_http_find(request, "Sec-WebSocket-Origin");
    }
    if (text.len == 0) {
        return NULL; /* not a browser */
    }
    if (!rb_web_origin_parse(text, &origin)) {
        return "origin not allowed: invalid URI for request";
    }
    if (options->same_origin) {
        own.scheme = options->tls ? RB_S("https") : RB_S("http");
        uint32_t port = options->tls ? 443 : 80;
        if (!rb_web_origin_parse_host(rb_web_origin_host_of(request), port, &own) ||
            (own.host.len == 0 && !rb_web_origin_parse_host(options->host, port, &own))) {
            return "origin not allowed: invalid host in request";
        }
        if (!rb_web_origin_equal(&origin, &own)) {
            return "origin not allowed: not same origin";
        }
    }
    if (options->origin_count > 0 && !origin_listed(options, &origin)) {
        return "origin not allowed: not in the allowed list";
    }
    return NULL;
}

/* ---------------------------------------------------------------- the request */

/* base64 of 16 bytes: 22 digits and two pads. Bits that decode to nothing may be set, as in
 * nats-server. */
static bool key_valid(struct rb_slice key)
{
    if (key.len != KEY_BYTES || key.ptr[22] != '=' || key.ptr[23] != '=') {
        return false;
    }
    for (size_t i = 0; i < 22; i++) {
        uint8_t c = key.ptr[i];
        if (!((c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') ||
              c == '+' || c == '/')) {
            return false;
        }
    }
    return true;
}

/* 101, or the refusal's status and its reason (invariant 1). */
static int judge(const struct rb_http_request *request, const struct rb_ws_options *options,
                 bool bytes_follow, const char **ret_error)
{
    if (rb_slice_ends(request->path, RB_S(MQTT_PATH)) && !options->mqtt) {
        *ret_error = "mqtt websocket endpoint not enabled";
        return 404;
    }
    if (rb_slice_ends(request->path, RB_S(LEAF_PATH)) && !options->leafs) {
        *ret_error = "leafnode websocket endpoint not enabled";
        return 404;
    }
    if (!rb_slice_equal(request->method, RB_S("GET"))) {
        *ret_error = "request method must be GET";
        return 405;
    }
    struct rb_slice key = rb_http_find(request, "Sec-WebSocket-Key");
    const char *error = NULL;
    if (rb_web_origin_host_of(request).len == 0) {
        error = "'Host' missing in request";
    } else if (!rb_http_has_token(request, "Upgrade", "websocket")) {
        error = "invalid value for header 'Upgrade'";
    } else if (!rb_http_has_token(request, "Connection", "Upgrade")) {
        error = "invalid value for header 'Connection'";
    } else if (key.len == 0) {
        error = "key missing";
    } else if (!key_valid(key)) {
        error = "invalid websocket key";
    } else if (!rb_http_has_token(request, "Sec-WebSocket-Version", "13")) {
        error = "invalid version";
    }
    if (error != NULL) {
        *ret_error = error;
        return 400;
    }
    *ret_error = check_origin(request, options);
    if (*ret_error != NULL) {
        return 403;
    }
    if (bytes_follow) {
        *ret_error = "client sent data before handshake is complete";
        return 400;
    }
    return 101;
}

/* The text before the first `separator`, blanks cut; *rest goes behind it. */
static struct rb_slice take_until(struct rb_slice *rest, uint8_t separator)
{
    const uint8_t *end = rest->len == 0 ? NULL : memchr(rest->ptr, separator, rest->len);
    size_t len = end == NULL ? rest->len : (size_t)(end - rest->ptr), skip = len + (end != NULL);
    struct rb_slice part = rb_http_cut_blanks(rb_slice_of(rest->ptr, len));
    *rest = skip == 0 ? *rest : rb_slice_of(rest->ptr + skip, rest->len - skip);
    return part;
}

/* An offer of permessage-deflate that can be accepted without parameters of its own. One that
 * demands a smaller window of us cannot, and is passed over for the next (RFC 7692 7.1.2.1); all
 * other parameters leave us free. */
static bool offer_fits(struct rb_slice offer)
{
    if (!rb_slice_equal_fold(take_until(&offer, ';'), RB_S(EXTENSION))) {
        return false;
    }
    while (offer.len > 0) {
        struct rb_slice parameter = take_until(&offer, ';');
        if (rb_slice_equal_fold(take_until(&parameter, '='), RB_S("server_max_window_bits"))) {
            return false;
        }
    }
    return true;
}

static bool offers_deflate(const struct rb_http_request *request)
{
    for (uint32_t i = 0; i < request->header_count; i++) {
        struct rb_slice list = request->headers[i].value;
        if (!rb_slice_equal_fold(request->headers[i].name, RB_S("Sec-WebSocket-Extensions"))) {
            continue;
        }
        while (list.len > 0) {
            if (offer_fits(take_until(&list, ','))) {
                return true;
            }
        }
    }
    return false;
}

static bool contains(struct rb_slice text, const char *word)
{
    return text.len > 0 && memmem(text.ptr, text.len, word, strlen(word)) != NULL;
}

/* The first address of X-Forwarded-For, when it is one. */
static struct rb_slice forwarded_for(const struct rb_http_request *request)
{
    struct rb_slice list = rb_http_find(request, "X-Forwarded-For");
    struct rb_slice first = take_until(&list, ',');
    struct rb_addr addr;
    return rb_addr_parse_ip(first, &addr) ? first : rb_slice_of(NULL, 0);
}

/* ---------------------------------------------------------------- the response */

size_t rb_ws_refuse(int status, uint8_t *out, size_t cap)
{
    struct rb_slice text = rb_slice_text(rb_http_status_text(status));
    struct rb_slice body = rb_slice_of(text.ptr + 4, text.len - 4); /* without "400 " */
    struct rb_writer writer = rb_writer_over(out, cap);
    rb_write_slice(&writer, RB_S("HTTP/1.1 "));
    rb_write_slice(&writer, text);
    rb_write_slice(&writer, RB_S("\r\nContent-Type: text/plain; charset=utf-8\r\n"
                                 "Sec-Websocket-Version: 13\r\n"
                                 "X-Content-Type-Options: nosniff\r\n"
                                 "Connection: close\r\n"
                                 "Content-Length: "));
    rb_write_decimal(&writer, body.len + 1);
    rb_write_slice(&writer, RB_S("\r\n\r\n"));
    rb_write_slice(&writer, body);
    rb_write_slice(&writer, RB_S("\n"));
    rb_assert(writer.ok);
    return rb_writer_len(&writer);
}

/* RFC 6455 4.2.2, 5.4. False when the digest is not to be had. */
static bool accept_key(struct rb_slice key, char out[ACCEPT_BYTES + 1])
{
    uint8_t text[KEY_BYTES + sizeof(ACCEPT_GUID) - 1], digest[EVP_MAX_MD_SIZE];
    unsigned digest_len = 0;
    memcpy(text, key.ptr, KEY_BYTES);
    memcpy(text + KEY_BYTES, ACCEPT_GUID, sizeof(ACCEPT_GUID) - 1);
    if (EVP_Digest(text, sizeof(text), digest, &digest_len, EVP_sha1(), NULL) != 1 ||
        digest_len != 20) {
        return false;
    }
    out[rb_base64_encode(rb_slice_of(digest, digest_len), out).len] = '\0';
    return true;
}

static size_t write_accept(const struct rb_ws_options *options, const struct rb_ws_accept *accept,
                           const char *accepted_key, uint8_t *out, size_t cap)
{
    struct rb_writer writer = rb_writer_over(out, cap);
    rb_write_slice(&writer, RB_S("HTTP/1.1 101 Switching Protocols\r\n"
                                 "Upgrade: websocket\r\n"
                                 "Connection: Upgrade\r\n"
                                 "Sec-WebSocket-Accept: "));
    rb_write_slice(&writer, rb_slice_text(accepted_key));
    rb_write_slice(&writer, RB_S("\r\n"));
    if (accept->deflate) {
        rb_write_slice(&writer, RB_S(EXTENSION_LINE));
    }
    if (accept->no_masking) {
        rb_write_slice(&writer, RB_S(NO_MASKING_LINE));
    }
    if (accept->mqtt) {
        rb_write_slice(&writer, RB_S("Sec-Websocket-Protocol: mqtt\r\n"));
    }
    rb_write_slice(&writer, options->headers);
    rb_write_slice(&writer, RB_S("\r\n"));
    rb_assert(writer.ok);
    return rb_writer_len(&writer);
}

size_t rb_ws_upgrade(const struct rb_http_request *request, const struct rb_ws_options *options,
                     bool bytes_follow, uint8_t *out, size_t cap, struct rb_ws_accept *ret_accept)
{
    struct rb_ws_accept accept = { .error = NULL };
    char key[ACCEPT_BYTES + 1];
    accept.status = judge(request, options, bytes_follow, &accept.error);
    if (accept.status == 101 && !accept_key(rb_http_find(request, "Sec-WebSocket-Key"), key)) {
        accept.status = 500;
        accept.error = "no SHA-1 in this OpenSSL";
    }
    if (accept.status != 101) {
        *ret_accept = accept;
        return rb_ws_refuse(accept.status, out, cap);
    }
    struct rb_slice agent = rb_http_find(request, "User-Agent");
    accept.browser = rb_slice_starts(agent, RB_S("Mozilla/"));
    accept.safari = accept.browser && contains(agent, "Version/") && contains(agent, "Safari/");
    accept.deflate = options->compression && offers_deflate(request);
    accept.no_masking = rb_slice_equal(rb_http_find(request, "Nats-No-Masking"), RB_S("true"));
    accept.leaf = rb_slice_ends(request->path, RB_S(LEAF_PATH));
    accept.mqtt = rb_slice_ends(request->path, RB_S(MQTT_PATH));
    accept.forwarded = forwarded_for(request);
    *ret_accept = accept;
    return write_accept(options, &accept, key, out, cap);
}

/* ---------------------------------------------------------------- the side that dials */

static struct rb_slice key_of(const struct rb_ws_offer *offer, uint8_t out[KEY_BYTES + 1])
{
    return rb_base64_encode(rb_slice_of(offer->nonce, sizeof(offer->nonce)), out);
}

/* Writes the URL's path without a final '/', and escapes what a request line cannot hold. */
static void write_path(struct rb_writer *out, struct rb_slice path)
{
    while (path.len > 0 && path.ptr[path.len - 1] == '/') {
        path.len--;
    }
    if (path.len > 0 && path.ptr[0] != '/') {
        rb_write_slice(out, RB_S("/"));
    }
    for (size_t i = 0; i < path.len; i++) {
        uint8_t c = path.ptr[i];
        const uint8_t escape[] = { '%', (uint8_t)"0123456789ABCDEF"[c >> 4],
                                   (uint8_t)"0123456789ABCDEF"[c & 15] };
        rb_write_slice(out, c > ' ' && c < 0x7f ? rb_slice_of(&c, 1) : rb_slice_of(escape, 3));
    }
}

void rb_ws_write_request(struct rb_writer *out, const struct rb_ws_offer *offer,
                         struct rb_slice authority, struct rb_slice path)
{
    uint8_t key[KEY_BYTES + 1];
    out->ok = out->ok && rb_http_is_authority(authority);
    rb_write_slice(out, RB_S("GET "));
    write_path(out, path);
    rb_write_slice(out, RB_S(LEAF_PATH " HTTP/1.1\r\nHost: "));
    rb_write_slice(out, authority);
    rb_write_slice(out, RB_S("\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
                             "Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: "));
    rb_write_slice(out, key_of(offer, key));
    rb_write_slice(out, RB_S("\r\n"));
    rb_write_slice(out, offer->deflate ? RB_S(EXTENSION_LINE) : RB_S(""));
    rb_write_slice(out, offer->no_masking ? RB_S(NO_MASKING_LINE) : RB_S(""));
    rb_write_slice(out, RB_S("\r\n"));
}

/* True for permessage-deflate in which each of the server's messages stands alone, and this side
 * keeps its window size. */
static bool is_offered_deflate(struct rb_slice extension)
{
    bool alone = false;
    if (!rb_slice_equal_fold(take_until(&extension, ';'), RB_S(EXTENSION))) {
        return false;
    }
    while (extension.len > 0) {
        struct rb_slice parameter = take_until(&extension, ';');
        struct rb_slice name = take_until(&parameter, '=');
        if (rb_slice_equal_fold(name, RB_S("client_max_window_bits"))) {
            return false;
        }
        alone |= rb_slice_equal_fold(name, RB_S("server_no_context_takeover"));
    }
    return alone;
}

struct rb_ws_accept rb_ws_judge_response(const struct rb_http_request *response,
                                         const struct rb_ws_offer *offer)
{
    uint8_t key[KEY_BYTES + 1];
    char wanted[ACCEPT_BYTES + 1];
    struct rb_slice extension = rb_http_find(response, "Sec-WebSocket-Extensions");
    struct rb_ws_accept accept = {
        .status = response->status,
        .leaf = true,
        .deflate = extension.len > 0,
        .no_masking = offer->no_masking &&
                      rb_slice_equal(rb_http_find(response, "Nats-No-Masking"), RB_S("true")),
    };
    if (response->status != 101 || !rb_http_has_token(response, "Upgrade", "websocket") ||
        !rb_http_has_token(response, "Connection", "Upgrade")) {
        accept.error = "the server does not switch to WebSocket";
    } else if (!accept_key(key_of(offer, key), wanted) ||
               !rb_slice_equal(rb_http_find(response, "Sec-WebSocket-Accept"),
                               rb_slice_text(wanted))) {
        accept.error = "wrong Sec-WebSocket-Accept";
    } else if (accept.deflate && !(offer->deflate && is_offered_deflate(extension))) {
        accept.error = "the server chose an extension that was not offered";
    }
    return accept;
}
