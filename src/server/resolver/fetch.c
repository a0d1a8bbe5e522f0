/* fetch.c - the URL resolver's GET. */
#include "server/resolver/resolver_inside.h"

#include <stdio.h>
#include <stdlib.h>

#include "auth/creds.h"
#include "base/out.h"
#include "server/http/client.h"
#include "tls/tls.h"

#define BODY_BYTES_MAX (RB_JWT_BYTES_MAX + 4096)

char *rb_fetch_url(const struct rb_config_resolver *options, const char *account, size_t *ret_len,
                   char why[RB_JWT_WHY_MAX])
{
    char url[RB_HTTP_URL_BYTES_MAX], shown[RB_HTTP_WHY_MAX];
    struct rb_tls_options tls;

    (void)snprintf(url, sizeof(url), "%s%s", options->url, account);
    rb_config_tls_options(&options->tls, &tls);
    tls.client = true;
    tls.certless = false;
    tls.insecure = options->tls.insecure;
    struct rb_http_call call = {
        .url = url,
        .tls_options = &tls,
        .stays_secure = true,
        .cancel_fd = -1,
        /* The loader's timer ends the logins first. */
        .patience_ns = (int64_t)(options->timeout_ns + RB_SECOND_NS),
    };
    struct rb_out body = { .max = BODY_BYTES_MAX };
    if (rb_http_fetch(&call, &body) != RB_HTTP_ANSWERED) {
        (void)rb_jwt_refuse(why, "could not fetch <\"%s\">: %s",
                            rb_http_url_text(rb_slice_text(url), shown), call.why);
        rb_out_deinit(&body);
        return NULL;
    }
    (void)rb_out_text(&body); /* an empty one has no bytes yet */
    *ret_len = body.len;
    return (char *)body.bytes;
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
