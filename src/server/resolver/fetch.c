/* fetch.c - the URL resolver's GET, through OpenSSL's HTTP client, which follows redirects. */
#include "server/resolver/resolver_inside.h"

#include <openssl/conf.h>
#include <openssl/err.h>
#include <openssl/http.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "auth/creds.h"

#define URL_BYTES_MAX 4096
#define BODY_BYTES_MAX (RB_JWT_BYTES_MAX + 4096)
#define NAP_MS 5

/* TLS */

static SSL_CTX *make_context(const struct rb_tls_config *tls)
{
    SSL_CTX *context = SSL_CTX_new(TLS_client_method());
    bool only_new = tls->min_version != NULL && strcmp(tls->min_version, "1.3") == 0;
    bool made =
        context != NULL &&
        SSL_CTX_set_min_proto_version(context, only_new ? TLS1_3_VERSION : TLS1_2_VERSION) == 1 &&
        (tls->ca_file != NULL ? SSL_CTX_load_verify_file(context, tls->ca_file)
                              : SSL_CTX_set_default_verify_paths(context)) == 1 &&
        (tls->cert_file == NULL ||
         (SSL_CTX_use_certificate_chain_file(context, tls->cert_file) == 1 &&
          SSL_CTX_use_PrivateKey_file(context, tls->key_file, SSL_FILETYPE_PEM) == 1));
    if (!made) {
        SSL_CTX_free(context);
        return NULL;
    }
    SSL_CTX_set_verify(context, tls->insecure ? SSL_VERIFY_NONE : SSL_VERIFY_PEER, NULL);
    /* A body without a length ends with the connection; its signature shows whether it is whole. */
    SSL_CTX_set_options(context, SSL_OP_IGNORE_UNEXPECTED_EOF);
    return context;
}

/* Puts TLS on a new connection. The one that is returned is freed as a whole chain. */
static BIO *secure(BIO *connection, void *tls, int connects, int wants_tls)
{
    if (!connects || !wants_tls) {
        return connection;
    }
    const char *host = BIO_get_conn_hostname(connection);
    SSL_CTX *context = make_context(tls);
    BIO *layer = context == NULL ? NULL : BIO_new_ssl(context, 1);
    SSL *ssl = NULL;
    SSL_CTX_free(context);
    if (layer == NULL || BIO_get_ssl(layer, &ssl) != 1 || host == NULL ||
        SSL_set1_host(ssl, host) != 1 ||
        SSL_set_tlsext_host_name(ssl, (char *)(uintptr_t)host) != 1) {
        BIO_free(layer);
        return NULL;
    }
    return BIO_push(layer, connection);
}

/* The request */

/* Moves "user:password@" of the URL into a header. False: memory refused. */
static bool take_login(char url[URL_BYTES_MAX], STACK_OF(CONF_VALUE) * *headers)
{
    char *login = strstr(url, "://") + 3, header[2 * URL_BYTES_MAX] = "Basic ";
    char *end = memrchr(login, '@', strcspn(login, "/"));
    size_t len = 0;
    if (end == NULL) {
        return true;
    }
    for (const char *at = login; at < end; at++) {
        int high = *at == '%' && at + 2 < end ? OPENSSL_hexchar2int((unsigned char)at[1]) : -1;
        int low = high < 0 ? -1 : OPENSSL_hexchar2int((unsigned char)at[2]);
        login[len++] = (char)(low < 0 ? *at : high * 16 + low);
        at += low < 0 ? 0 : 2;
    }
    (void)EVP_EncodeBlock((uint8_t *)header + strlen(header), (const uint8_t *)login, (int)len);
    memmove(login, end + 1, strlen(end));
    return X509V3_add_value("Authorization", header, headers) == 1;
}

static char *read_body(BIO *stream, time_t deadline, size_t *ret_len)
{
    char *body = malloc(BODY_BYTES_MAX);
    int len = 1;
    *ret_len = 0;
    while (body != NULL && *ret_len < BODY_BYTES_MAX &&
           (len > 0 || (BIO_should_retry(stream) && BIO_wait(stream, deadline, NAP_MS) > 0))) {
        len = BIO_read(stream, body + *ret_len, (int)(BODY_BYTES_MAX - *ret_len));
        *ret_len += len > 0 ? (size_t)len : 0;
    }
    return body;
}

char *rb_fetch_url(const struct rb_config_resolver *options, const char *account, size_t *ret_len,
                   char why[RB_JWT_WHY_MAX])
{
    char url[URL_BYTES_MAX];
    STACK_OF(CONF_VALUE) *headers = NULL;
    int timeout_s =
        (int)(options->timeout_ns / RB_RESOLVER_SECOND_NS) + 2; /* it counts whole seconds */
    time_t deadline = time(NULL) + timeout_s;
    (void)snprintf(url, sizeof(url), "%s%s", options->url, account);
    ERR_clear_error();
    BIO *stream =
        !take_login(url, &headers)
            ? NULL
            : OSSL_HTTP_get(url, "", NULL, NULL, NULL, secure, (void *)(uintptr_t)&options->tls, 0,
                            headers, NULL, 0, BODY_BYTES_MAX, timeout_s);
    char *body = stream == NULL ? NULL : read_body(stream, deadline, ret_len);
    if (body == NULL) {
        const char *detail = "";
        unsigned long error = ERR_peek_error_data(&detail, NULL);
        const char *reason = ERR_SYSTEM_ERROR(error) ? strerror(ERR_GET_REASON(error))
                                                     : ERR_reason_error_string(error);
        (void)rb_jwt_refuse(why, "could not fetch <\"%s\">: %s %s", url,
                            reason != NULL ? reason : "no response",
                            ERR_GET_LIB(error) == ERR_LIB_HTTP ? detail : "");
    }
    BIO_free_all(stream);
    sk_CONF_VALUE_pop_free(headers, X509V3_conf_free);
    ERR_clear_error();
    return body;
}

void rb_fetch_account(struct rb_resolver *resolver, struct rb_resolver_job *job)
{
    const struct rb_config *config = rb_node_config_hold(resolver->node, NULL);
    size_t len = 0;
    char *body = rb_fetch_url(config->lists->resolver, job->account, &len, job->text);
    rb_node_config_release(config);
    job->failed = body == NULL;
    if (body != NULL) {
        struct rb_resolver_job *asked = job;
        job = rb_resolver_job_of(&(struct rb_claims_msg){
            .account = asked->msg.account, .body = rb_creds_token(rb_slice_of(body, len)) });
        free(asked);
        free(body);
    }
    (void)rb_worker_pass(&resolver->loading, job, rb_loader_take_fetched, false);
}
