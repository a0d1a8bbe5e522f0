/* route_tls.c - makes two TLS contexts from the cluster's tls block. */
#include "server/node/route_tls.h"

#include "tls/tls.h"

enum rb_err rb_route_tls_make(const struct rb_config *config, struct rb_route_tls *ret_tls,
                              char error[RB_CONFIG_ERROR_MAX])
{
    const struct rb_tls_config *block = &config->lists->cluster_tls;
    struct rb_route_tls tls = { 0 };
    struct rb_tls_options options;
    error[0] = '\0';
    if (!block->set) {
        *ret_tls = tls;
        return RB_OK;
    }
    rb_config_tls_options(block, &options);
    options.verify = true;
    options.verify_optional = false;
    enum rb_err err = rb_tls_context_create(&options, &tls.accept, error, RB_CONFIG_ERROR_MAX);
    if (err == RB_OK) {
        options.client = true;
        options.insecure = block->insecure;
        err = rb_tls_context_create(&options, &tls.dial, error, RB_CONFIG_ERROR_MAX);
    }
    if (err != RB_OK) {
        rb_route_tls_release(&tls);
        return err;
    }
    *ret_tls = tls;
    return RB_OK;
}

void rb_route_tls_release(struct rb_route_tls *tls)
{
    rb_tls_context_release(tls->accept);
    rb_tls_context_release(tls->dial);
    *tls = (struct rb_route_tls){ 0 };
}
