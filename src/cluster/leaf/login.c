/* login.c - the credentials of leaf nodes: those that this server checks, and those that it sends.
 *
 * The users of `leafnodes.authorization` become a policy of their own, so that they are judged as
 * clients are. Without such users the server's policy decides.
 */
#include "cluster/leaf/leaf_inside.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "auth/creds.h"
#include "auth/mldsa.h"
#include "auth/nkey.h"
#include "core/account/perms.h"
#include "core/client/identity.h"

#define CREDENTIALS_BYTES_MAX 32768
#define DENY_BYTES_MAX 16384 /* in CONNECT */

/* Checking */

/* A verdict may come after the configuration has gone, so the policy has copies. */
static bool copy(struct rb_arena *arena, struct rb_slice text, struct rb_slice *ret_copy)
{
    *ret_copy = rb_slice_of(rb_arena_copy(arena, text), text.len);
    return ret_copy->ptr != NULL;
}

static bool fill_policy(struct rb_policy *policy, const struct rb_leaf_options *options,
                        const struct rb_policy *server)
{
    struct rb_arena *arena = policy->arena;
    struct rb_policy_user *users = rb_arena_take(arena, options->user_count * sizeof(*users));
    struct rb_policy_account *accounts =
        rb_arena_take(arena, options->user_count * sizeof(*accounts));
    struct rb_slice *proxies = rb_arena_take(arena, (server->proxy_count + 1) * sizeof(*proxies));
    bool ok = users != NULL && accounts != NULL && proxies != NULL;
    for (uint32_t i = 0; ok && i < options->user_count; i++) {
        const struct rb_leaf_user *user = &options->users[i];
        users[i] = (struct rb_policy_user){ .account = i,
                                            .types = RB_TYPE_LEAF,
                                            .proxy_required = user->proxy_required,
                                            .passes_publishers = user->passes_publishers };
        ok = copy(arena, rb_slice_text(user->user), &users[i].name) &&
             copy(arena, rb_slice_text(user->pass), &users[i].pass) &&
             copy(arena, rb_slice_text(user->nkey), &users[i].nkey) &&
             copy(arena, rb_slice_text(user->account), &accounts[i].name);
    }
    for (uint32_t i = 0; ok && i < server->proxy_count; i++) {
        ok = copy(arena, server->proxies[i], &proxies[i]);
    }
    policy->users = users;
    policy->accounts = accounts;
    policy->user_count = policy->account_count = options->user_count;
    policy->proxies = proxies;
    policy->proxy_count = server->proxy_count;
    policy->barred_algorithms = server->barred_algorithms;
    policy->leaf_tls_map = options->tls_map;
    return ok && rb_policy_seal(policy) == RB_OK;
}

const struct rb_policy *rb_leafs_policy(struct rb_leafs *leafs)
{
    const struct rb_leaf_options *options = rb_leafs_options(leafs);
    const struct rb_policy *server = leafs->core->settings->policy;
    struct rb_policy *made;
    if (options->user_count == 0) {
        return server;
    }
    if (leafs->users == NULL && rb_policy_create(&made) == RB_OK) {
        if (fill_policy(made, options, server)) {
            leafs->users = made;
        } else {
            rb_policy_release(made);
        }
    }
    return leafs->users;
}

void rb_leaf_authenticate(struct rb_leaf *leaf)
{
    struct rb_conn *conn = &leaf->link.conn;
    const struct rb_policy *policy = rb_leafs_policy(leaf->leafs);
    const struct rb_connect login = leaf->connect->login;
    if (policy == NULL) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
        return;
    }
    leaf->policy = rb_policy_hold(policy);
    rb_conn_keep_about(conn, &login);
    rb_conn_authenticate(conn, policy, &login);
}

void rb_leaf_revalidate(struct rb_leaf *leaf)
{
    struct rb_conn *conn = &leaf->link.conn;
    const struct rb_policy *policy = leaf->policy == NULL ? NULL : rb_leafs_policy(leaf->leafs);
    const struct rb_policy_user *user = NULL;
    if (policy == NULL || policy == leaf->policy) {
        return;
    }
    enum rb_close_reason reason = rb_conn_why_refused(conn, leaf->policy, policy, &user);
    const bool moved = conn->client.identity_kind == RB_IDENTITY_NONE &&
                       !rb_is_text(rb_leafs_options(leaf->leafs)->account, conn->account->name);
    if (moved || reason == RB_CLOSE_AUTH || reason == RB_CLOSE_CLIENT) {
        rb_conn_refuse_connect(conn, RB_REFUSAL_CREDENTIALS, "credentials changed");
    } else if (reason != RB_CLOSE_NONE) {
        rb_conn_want_end(conn, reason, false);
    } else {
        conn->client.user = user;
        rb_policy_release(leaf->policy);
        leaf->policy = rb_policy_hold(policy);
        rb_leaf_renew_rights(leaf);
    }
}

void rb_leaf_renew_rights(struct rb_leaf *leaf)
{
    struct rb_conn *conn = &leaf->link.conn;
    struct rb_perms *perms;
    rb_conn_take_limits(conn);
    leaf->link.parser.max_payload = conn->client.max_payload + RB_LEAF_HEADERS_ROOM;
    if (leaf->policy != NULL && rb_conn_perms_differ(conn, conn->client.user, &perms)) {
        rb_perms_release(perms);
        rb_conn_log(conn, RB_LOG_INF,
                    "Permissions changed: the leaf node gets them when it connects again");
        rb_conn_want_end(conn, RB_CLOSE_CLIENT, false);
    }
}

/* Sending */

/* Reads the JWT and the seed into `text`. Returns what is wrong; NULL: nothing. */
static const char *read_credentials(const char *path, uint8_t text[CREDENTIALS_BYTES_MAX],
                                    struct rb_slice *ret_jwt, struct rb_slice *ret_seed)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    if (fd < 0) {
        return errno == ENOENT ? "does not exist" : "cannot be opened";
    }
    ssize_t len = read(fd, text, CREDENTIALS_BYTES_MAX);
    (void)close(fd);
    return len < 0 ? "cannot be read"
           : !rb_creds_parse(rb_creds_clean(text, (size_t)len), ret_jwt, ret_seed)
               ? "has no JWT and seed"
               : NULL;
}

/* The texts of a signed login. */
struct proof {
    struct rb_nkey_proof texts;
    uint8_t file[CREDENTIALS_BYTES_MAX];
};

/* Signs the nonce. False: `why` of the link says what is wrong. */
static bool prove(struct rb_leaf *leaf, const struct rb_leaf_remote *remote, struct proof *proof,
                  struct rb_connect *login)
{
    struct rb_slice seed = rb_slice_text(remote->nkey_seed), nonce = leaf->info->nonce;
    const char *problem =
        remote->credentials == NULL
            ? NULL
            : read_credentials(remote->credentials, proof->file, &login->jwt, &seed);
    if (problem != NULL || !rb_nkey_prove_leaf(seed, nonce, &proof->texts)) {
        (void)snprintf(leaf->link.why, sizeof(leaf->link.why), "%.110s %s",
                       remote->credentials != NULL ? remote->credentials : "the remote",
                       problem != NULL ? problem
                       : rb_nkey_is_ml_dsa(seed) && !rb_mldsa_available()
                           ? "cannot sign: " RB_NKEY_NEEDS_OPENSSL
                           : "has a malformed seed");
        return false;
    }
    login->sig = rb_slice_text(proof->texts.signature);
    login->nkey = remote->credentials == NULL ? rb_slice_text(proof->texts.key) : RB_S("");
    return true;
}

void rb_leaf_log_in(struct rb_leaf *leaf, struct rb_leaf_connect *connect)
{
    struct rb_conn *conn = &leaf->link.conn;
    const struct rb_leaf_remote *remote = rb_leaf_remote_options(leaf);
    const struct rb_cluster_route *url = rb_leaf_remote_url(leaf, true);
    struct proof proof;
    size_t bytes = 0;
    connect->login.user = rb_slice_text(url->user);
    connect->login.pass = rb_slice_text(url->pass);
    connect->login.auth_token = url->pass == NULL ? connect->login.user : RB_S("");
    for (uint32_t i = 0; i < connect->deny_pub.count; i++) {
        bytes += connect->deny_pub.items[i].len + 3;
    }
    if (bytes > DENY_BYTES_MAX) {
        connect->deny_pub.count =
            0; /* the other side would refuse the line; this side denies as well */
    }
    if ((remote->credentials != NULL || remote->nkey_seed != NULL) &&
        !prove(leaf, remote, &proof, &connect->login)) {
        rb_conn_want_end(conn, RB_CLOSE_AUTH, true);
    } else {
        struct rb_buf *buf = rb_buf_acquire(&conn->core->bufs, 4 * RB_LINK_INFO_BYTES_MAX);
        rb_link_write_line(&leaf->link, buf,
                           buf == NULL ? 0 : rb_leaf_connect_format(buf->data, buf->cap, connect));
    }
    explicit_bzero(proof.file, remote->credentials == NULL ? 0 : sizeof(proof.file));
}
