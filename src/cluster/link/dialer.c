/* dialer.c - see dialer.h. */
#include "cluster/link/dialer.h"

#include "base/duration.h"
#include "cluster/link/lookup.h"

#define CONNECT_NS (2 * RB_SECOND_NS) /* for the TCP connection */
/* Attempts in quick succession to reach a certain server at an address that several share. */
#define MISDIRECTED_MAX 200u
#define MISDIRECTED_NS UINT32_C(10000000)
#define OUTDATED_NS (RB_SECOND_NS / 20)
/* Only a dialer tries again, so the budget refuses none, unless gossip names servers without end. */
#define FORCED_USES_MAX 512u

void *rb_dialer_acquire(struct rb_link_port *port, const struct rb_dialer_kind *kind)
{
    struct rb_dialer *dialer = port->use_count < FORCED_USES_MAX
                                   ? rb_alloc_forced(port->core->budget, kind->bytes)
                                   : rb_alloc(port->core->budget, kind->bytes);
    if (dialer != NULL) {
        dialer->port = port;
        dialer->kind = kind;
        rb_list_init(&dialer->item);
        rb_timer_init(&dialer->timer, RB_TIMER_CLUSTER);
        port->use_count++;
    }
    return dialer;
}

void rb_dialer_end(struct rb_dialer *dialer)
{
    struct rb_core *core = dialer->port->core;
    dialer->ended = true;
    rb_wheel_disarm(&core->wheel, &dialer->timer);
    if (dialer->lookup != NULL && rb_lookup_cancel(dialer->lookup)) {
        core->unclosed_count--;
        dialer->lookup = NULL;
    }
    if (dialer->lookup == NULL && dialer->link == NULL) {
        dialer->port->use_count--;
        rb_list_remove(&dialer->item);
        rb_free(core->budget, dialer, dialer->kind->bytes);
    }
}

void rb_dialer_abort(struct rb_dialer *dialer, bool drop_output)
{
    if (dialer->link != NULL) {
        rb_conn_want_end(&dialer->link->conn, RB_CLOSE_ROUTE_REMOVED, drop_output);
    }
    rb_dialer_end(dialer);
}

void rb_dialer_arm(struct rb_dialer *dialer, uint64_t after_ns, uint32_t jitter_ns)
{
    struct rb_core *core = dialer->port->core;
    after_ns += jitter_ns == 0 ? 0 : rb_env_below(core->env, jitter_ns);
    rb_wheel_arm(&core->wheel, &dialer->timer, core->now_ns + after_ns);
}

void rb_dialer_back_off(struct rb_dialer *dialer, uint64_t first_ns, uint64_t max_ns)
{
    uint64_t pause_ns = first_ns;
    for (uint32_t i = 1; i < dialer->attempts && pause_ns < max_ns; i++) {
        pause_ns *= 2;
    }
    pause_ns = pause_ns > max_ns ? max_ns : pause_ns;
    rb_dialer_arm(dialer, pause_ns, (uint32_t)(pause_ns / 8));
}

void rb_dialer_fail(struct rb_dialer *dialer, const char *why)
{
    dialer->attempts++;
    dialer->kind->failed(dialer, why);
}

static void connect_to(struct rb_dialer *dialer, const struct rb_addr *addr)
{
    struct rb_core *core = dialer->port->core;
    struct rb_conn_id id;
    enum rb_err err = rb_transport_connect(core->transport, addr, &id);
    dialer->link = err == RB_OK ? rb_link_acquire(dialer->port, id, addr, dialer) : NULL;
    if (dialer->link == NULL) {
        rb_dialer_fail(dialer, rb_err_text(err == RB_OK ? RB_ERR_MEMORY : err));
        return;
    }
    dialer->kind->dialled(dialer);
    struct rb_link_options options = rb_link_options(dialer->link);
    dialer->link->dialled_login = options.settled_login;
    rb_link_arm(dialer->link, options.proxy != NULL          ? options.proxy->timeout_ns
                              : options.dial_timeout_ns != 0 ? options.dial_timeout_ns
                                                             : CONNECT_NS);
}

static void finish_lookup(void *owner, const struct rb_addr *addrs, uint32_t count)
{
    struct rb_dialer *dialer = owner;
    dialer->port->core->unclosed_count--;
    dialer->lookup = NULL;
    if (dialer->ended) {
        rb_dialer_end(dialer);
        return;
    }
    bool proxied = dialer->port->options(dialer->port).proxy != NULL;
    bool used =
        !proxied && dialer->kind->resolved != NULL && dialer->kind->resolved(dialer, addrs, count);
    if (count == 0) {
        rb_dialer_fail(dialer,
                       proxied ? "the proxy's name has no address" : "the name has no address");
    } else if (!used) {
        connect_to(dialer, &addrs[rb_env_below(dialer->port->core->env, count)]);
    }
}

void rb_dialer_offer_name(struct rb_dialer *dialer, const char *host)
{
    if (dialer->tls_host[0] == '\0' && rb_host_is_number(dialer->endpoint.host) &&
        !rb_host_is_number(host)) {
        rb_copy_text(dialer->tls_host, rb_slice_text(host));
    }
}

void rb_dialer_dial(struct rb_dialer *dialer)
{
    if (dialer->link != NULL || dialer->lookup != NULL || rb_timer_armed(&dialer->timer)) {
        return;
    }
    dialer->tls_host[0] = '\0';
    if (!dialer->kind->prepare(dialer)) {
        return;
    }
    if (dialer->tls_host[0] == '\0') {
        rb_copy_text(dialer->tls_host, rb_slice_text(dialer->endpoint.host));
    }
    const struct rb_link_proxy *proxy = dialer->port->options(dialer->port).proxy;
    struct rb_endpoint to =
        proxy != NULL ? rb_endpoint_of(proxy->host, proxy->port) : dialer->endpoint;
    if (to.addr.family != 0) {
        connect_to(dialer, &to.addr);
    } else if (rb_host_is_number(to.host)) {
        rb_dialer_fail(dialer, "not an address");
    } else {
        dialer->lookup = rb_lookup_begin(dialer->port->core, &to, finish_lookup, dialer);
        dialer->port->core->unclosed_count += dialer->lookup != NULL;
        if (dialer->lookup == NULL) {
            rb_dialer_fail(dialer, "no thread to look the name up");
        }
    }
}

void rb_dialer_timer(struct rb_core *core, struct rb_timer *timer)
{
    rb_dialer_dial(RB_CONTAINER(timer, struct rb_dialer, timer));
}

void rb_dialer_lose(struct rb_dialer *dialer)
{
    struct rb_link *link = dialer->link;
    dialer->link = NULL;
    link->dialer = NULL;
    if (dialer->ended) {
        rb_dialer_end(dialer);
    } else if (link->outdated) {
        rb_dialer_arm(dialer, OUTDATED_NS, 0);
    } else if (link->misdirected && ++dialer->misdirected < MISDIRECTED_MAX) {
        rb_dialer_arm(dialer, 0, MISDIRECTED_NS);
    } else {
        dialer->kind->lost(dialer, link);
    }
}
