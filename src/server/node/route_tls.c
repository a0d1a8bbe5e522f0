/* route_tls.c - makes TLS contexts from the tls blocks of `cluster`, `leafnodes` and `gateway`. */
#include "server/node/route_tls.h"

#include "tls/tls.h"

static enum rb_err make_accept(const struct rb_tls_config *block, bool mutual,
                               struct rb_tls_context **ret_context, char *error)
{
    struct rb_tls_options options;
    rb_config_tls_options(block, &options);
    options.verify |= mutual;
    options.verify_optional &= !mutual;
    return rb_tls_context_create(&options, ret_context, error, RB_CONFIG_ERROR_MAX);
}

/** The pinned certificates are those of `outer`, unless `block` has its own. */
static enum rb_err make_dial(const struct rb_tls_config *block, const struct rb_tls_config *outer,
                             struct rb_tls_context **ret_context, char *error)
{
    struct rb_tls_options options;
    rb_config_tls_options(block, &options);
    options.client = options.verify = true;
    options.certless = options.verify_optional = false;
    options.insecure = block->insecure;
    options.server_name = block->server_name;
    if (options.pinned_count == 0) {
        options.pinned = outer->pinned;
        options.pinned_count = outer->pinned_count;
    }
    return rb_tls_context_create(&options, ret_context, error, RB_CONFIG_ERROR_MAX);
}

/** Both sides show a certificate. Makes nothing if the block is not set. */
static enum rb_err make_mutual(const struct rb_tls_config *block,
                               struct rb_tls_context **ret_accept, struct rb_tls_context **ret_dial,
                               char *error)
{
    if (!block->set) {
        return RB_OK;
    }
    enum rb_err err = make_accept(block, true, ret_accept, error);
    return err != RB_OK ? err : make_dial(block, block, ret_dial, error);
}

enum rb_err rb_route_tls_make(const struct rb_config *config, struct rb_route_tls *ret_tls,
                              char error[RB_CONFIG_ERROR_MAX])
{
    struct rb_route_tls tls = { 0 };
    error[0] = '\0';
    enum rb_err err = make_mutual(&config->lists->cluster_tls, &tls.accept, &tls.dial, error);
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

static enum rb_err take_arrays(struct rb_arena *arena, uint32_t count, struct rb_block_tls *tls)
{
    tls->remotes = rb_arena_take(arena, (2 * (size_t)count + 1) * sizeof(struct rb_tls_context *));
    if (tls->remotes == NULL) {
        return RB_ERR_MEMORY;
    }
    tls->proxies = tls->remotes + count;
    tls->remote_count = count;
    return RB_OK;
}

enum rb_err rb_leaf_tls_make(const struct rb_config_leaf *leaf, struct rb_arena *arena,
                             struct rb_block_tls *tls, char error[RB_CONFIG_ERROR_MAX])
{
    struct rb_tls_context *shared = NULL; /* of the remotes without a tls block */
    enum rb_err err = take_arrays(arena, leaf->options.remote_count, tls);
    if (err == RB_OK && leaf->options.listens && leaf->tls.set) {
        err = make_accept(&leaf->tls, false, &tls->accept, error);
    }
    for (uint32_t i = 0; i < tls->remote_count && err == RB_OK; i++) {
        const struct rb_config_remote *remote = &leaf->remotes[i];
        const struct rb_link_proxy *proxy = leaf->options.remotes[i].proxy;
        if (!remote->tls.set && shared != NULL) {
            tls->remotes[i] = rb_tls_context_hold(shared);
        } else {
            err = make_dial(&remote->tls, &leaf->tls, &tls->remotes[i], error);
            shared = remote->tls.set ? shared : tls->remotes[i];
        }
        if (err == RB_OK && proxy != NULL && proxy->tls) {
            err = make_dial(&remote->proxy_tls, &remote->proxy_tls, &tls->proxies[i], error);
        }
    }
    return err;
}

enum rb_err rb_gateway_tls_make(const struct rb_config_gateway *gateway, struct rb_arena *arena,
                                struct rb_block_tls *tls, char error[RB_CONFIG_ERROR_MAX])
{
    enum rb_err err = take_arrays(arena, gateway->options.remote_count, tls);
    if (err == RB_OK) {
        err = make_mutual(&gateway->tls, &tls->accept, &tls->dial, error);
    }
    for (uint32_t i = 0; i < tls->remote_count && err == RB_OK; i++) {
        if (gateway->remote_tls[i].set) {
            err = make_dial(&gateway->remote_tls[i], &gateway->tls, &tls->remotes[i], error);
        } else if (tls->dial != NULL) {
            tls->remotes[i] = rb_tls_context_hold(tls->dial);
        }
    }
    return err;
}
