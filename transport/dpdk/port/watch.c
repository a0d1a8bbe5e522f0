/* watch.c - a thread that does for the port what may take long: start, links, counters and resets.
 *
 *   working --the driver asks for a reset--> withdrawn --reset and start succeed--> working
 *                                               `--they fail: again after a second--'
 *
 * 1. ena runs its watchdog as a timer of the thread that started the port. So this thread starts
 *    it, and serves DPDK's timers.
 * 2. No shard may use the port's queues while they change. This thread makes `pause` odd and waits
 *    until each shard has seen that. Shards never wait: their TCP retransmits what is lost meanwhile.
 * 3. A bond goes on with its other cards while one is withdrawn.
 */
#include <stdlib.h>
#include <unistd.h>

#include <rte_timer.h>

#include "base/cond.h"
#include "base/thread.h"
#include "transport/dpdk/port/port.h"

#define ROUND_NS 50000000
#define RETRY_ROUNDS 20
#define FIRST_LINK_ROUNDS 200 /* a card may need some seconds for its first link */
#define PAUSE_POLL_US 100

enum link_state { LINK_UNKNOWN, LINK_UP, LINK_DOWN };

struct watched_card {
    const struct dpdk_card *card;
    atomic_bool wants_reset, has_reset_itself; /* set by DPDK's callbacks */
    bool withdrawn;
    uint64_t attempt_count; /* of this reset */
    uint64_t retry_round;
    uint64_t dropped_count; /* as the card said last */
    enum link_state link;
};

struct dpdk_watch {
    struct rb_dpdk_port *port;
    pthread_t thread;
    pthread_mutex_t lock;
    pthread_cond_t changed;
    bool started; /* under `lock`, with `err` and `why` */
    enum rb_err err;
    char *why;
    atomic_bool stopping;
    uint64_t round;
    struct watched_card cards[RB_BOND_CARDS_MAX];
    _Atomic uint64_t dropped_count, link_loss_count, reset_count;
    _Atomic uint32_t link_count;
};

static const enum rte_eth_event_type events[] = { RTE_ETH_EVENT_INTR_RESET,
                                                  RTE_ETH_EVENT_RECOVERY_FAILED,
                                                  RTE_ETH_EVENT_RECOVERY_SUCCESS };

/* On any thread. DPDK forbids a reset from here. */
static int on_event(uint16_t number, enum rte_eth_event_type event, void *ctx, void *detail)
{
    struct watched_card *watched = ctx;
    atomic_store(event == RTE_ETH_EVENT_RECOVERY_SUCCESS ? &watched->has_reset_itself
                                                         : &watched->wants_reset,
                 true);
    return 0;
}

static void follow_events(struct dpdk_watch *watch, bool follow)
{
    for (uint32_t i = 0; i < watch->port->card_count; i++) {
        for (size_t k = 0; k < RTE_DIM(events); k++) {
            (void)(follow ? rte_eth_dev_callback_register : rte_eth_dev_callback_unregister)(
                watch->port->cards[i].number, events[k], on_event, &watch->cards[i]);
        }
    }
}

/* ---- resets ---- */

/* Invariant 2. */
static void pause_shards(struct rb_dpdk_port *port)
{
    const uint32_t pause = atomic_fetch_or(&port->pause, 1) | 1;
    for (uint32_t i = 0; i < port->view.rss.shard_count; i++) {
        const struct dpdk_queue *queue = &port->queues[i];
        while (atomic_load(&queue->attached) && atomic_load(&queue->seen_pause) != pause) {
            usleep(PAUSE_POLL_US);
        }
    }
}

/* Unless no card is left. */
static void resume_shards(struct dpdk_watch *watch)
{
    for (uint32_t i = 0; i < watch->port->card_count; i++) {
        if (!watch->cards[i].withdrawn) {
            atomic_fetch_add(&watch->port->pause, 1);
            return;
        }
    }
}

static void withdraw(struct dpdk_watch *watch, struct watched_card *watched)
{
    struct rb_dpdk_port *port = watch->port;
    char why[RB_DPDK_WHY_MAX] = "";
    rb_dpdk_eal_quote(why);
    rb_log_wrn(port->log, "DPDK: the device needs a reset: port=%s%s", watched->card->name, why);
    atomic_fetch_add(&watch->reset_count, 1);
    pause_shards(port);
    if (port->bond != RB_BOND_NONE) { /* invariant 3 */
        (void)rb_dpdk_bond_remove(port, watched->card);
    }
    watched->withdrawn = true;
    watched->attempt_count = watched->retry_round = 0;
    resume_shards(watch);
    atomic_fetch_add(&port->shared.link_epoch, 1);
}

static void reset(struct dpdk_watch *watch, struct watched_card *watched)
{
    struct rb_dpdk_port *port = watch->port;
    rb_dpdk_eal_listen();
    atomic_store(&watched->wants_reset, false);
    int error = rte_eth_dev_reset(watched->card->number);
    error = error == -ENOTSUP ? rte_eth_dev_stop(watched->card->number) : error;
    if (error == 0) {
        pause_shards(port);
        error = port->bond == RB_BOND_NONE ? rb_dpdk_port_restart(port)
                                           : rb_dpdk_bond_add(port, watched->card);
        watched->withdrawn = error != 0;
        resume_shards(watch);
    }
    watched->attempt_count++;
    watched->retry_round = watch->round + RETRY_ROUNDS;
    if (error == 0) {
        rb_log_inf(port->log, "DPDK: the device works again: port=%s", watched->card->name);
        atomic_fetch_add(&port->shared.link_epoch, 1);
    } else if (rte_is_power_of_2((uint32_t)watched->attempt_count)) {
        char why[RB_DPDK_WHY_MAX];
        (void)rb_dpdk_refused(error, "its reset", why);
        rb_log_err(port->log, "DPDK: trying again each second: port=%s: %s", watched->card->name,
                   why);
    }
}

/* ---- links and counters ---- */

static void look_at_link(struct dpdk_watch *watch, struct watched_card *watched)
{
    const bool up = !watched->withdrawn && rb_dpdk_card_has_link(watch->port, watched->card);
    const enum link_state before = watched->link;
    if (before == (up ? LINK_UP : LINK_DOWN) ||
        (before == LINK_UNKNOWN && !up && watch->round < FIRST_LINK_ROUNDS)) {
        return;
    }
    watched->link = up ? LINK_UP : LINK_DOWN;
    if (up) {
        atomic_fetch_add(&watch->link_count, 1);
        rb_log_inf(watch->port->log, "DPDK: the link is up: port=%s", watched->card->name);
    } else {
        atomic_fetch_sub(&watch->link_count, before == LINK_UP);
        atomic_fetch_add(&watch->link_loss_count, before == LINK_UP);
        rb_log_wrn(watch->port->log, "DPDK: the link is down: port=%s", watched->card->name);
    }
    atomic_fetch_add(&watch->port->shared.link_epoch, 1);
}

static void count_drops(struct dpdk_watch *watch, struct watched_card *watched)
{
    struct rte_eth_stats stats;
    if (!watched->withdrawn && rte_eth_stats_get(watched->card->number, &stats) == 0) {
        const uint64_t count = stats.imissed + stats.ierrors + stats.rx_nombuf;
        const bool cleared = count < watched->dropped_count; /* by a reset */
        atomic_fetch_add(&watch->dropped_count, count - (cleared ? 0 : watched->dropped_count));
        watched->dropped_count = count;
    }
}

static void look_at_card(struct dpdk_watch *watch, struct watched_card *watched)
{
    if (atomic_exchange(&watched->has_reset_itself, false)) {
        atomic_fetch_add(&watch->reset_count, 1);
        rb_log_wrn(watch->port->log, "DPDK: the driver has reset the device: port=%s",
                   watched->card->name);
    }
    if (!watched->withdrawn && atomic_load(&watched->wants_reset)) {
        withdraw(watch, watched);
    }
    if (watched->withdrawn && watch->round >= watched->retry_round) {
        reset(watch, watched);
    }
    look_at_link(watch, watched);
    if (watch->round % RETRY_ROUNDS == 0) {
        count_drops(watch, watched);
    }
}

void rb_dpdk_watch_count(const struct rb_dpdk_port *port, struct rb_port_stats *stats)
{
    stats->frames_dropped += atomic_load(&port->watch->dropped_count);
    stats->links_up = atomic_load(&port->watch->link_count);
    stats->link_losses = atomic_load(&port->watch->link_loss_count);
    stats->resets = atomic_load(&port->watch->reset_count);
}

/* ---- the thread ---- */

/* False: it is to stop. */
static bool wait_for_round(struct dpdk_watch *watch)
{
    const struct timespec until = rb_cond_deadline(ROUND_NS);
    pthread_mutex_lock(&watch->lock);
    if (!atomic_load(&watch->stopping)) {
        (void)pthread_cond_timedwait(&watch->changed, &watch->lock, &until);
    }
    pthread_mutex_unlock(&watch->lock);
    return !atomic_load(&watch->stopping);
}

static void *run(void *ctx)
{
    struct dpdk_watch *watch = ctx;
    (void)pthread_setname_np(pthread_self(), "rb-port");
    const bool has_timers = rte_thread_register() == 0; /* invariant 1 */
    follow_events(watch, true);
    const enum rb_err err = rb_dpdk_port_start(watch->port, watch->why);
    pthread_mutex_lock(&watch->lock);
    watch->err = err;
    watch->started = true;
    pthread_cond_broadcast(&watch->changed);
    pthread_mutex_unlock(&watch->lock);
    for (; err == RB_OK && wait_for_round(watch); watch->round++) {
        if (has_timers) {
            (void)rte_timer_manage();
        }
        for (uint32_t i = 0; i < watch->port->card_count; i++) {
            look_at_card(watch, &watch->cards[i]);
        }
        rb_dpdk_eal_listen();
    }
    follow_events(watch, false);
    if (watch->port->bond == RB_BOND_NONE) {
        (void)rte_eth_dev_stop(watch->port->number); /* and with it the driver's timers */
    }
    rte_thread_unregister();
    return NULL;
}

static void free_watch(struct rb_dpdk_port *port)
{
    pthread_cond_destroy(&port->watch->changed);
    pthread_mutex_destroy(&port->watch->lock);
    free(port->watch);
    port->watch = NULL;
}

enum rb_err rb_dpdk_watch_start(struct rb_dpdk_port *port, char why[RB_DPDK_WHY_MAX])
{
    struct dpdk_watch *watch = port->watch = calloc(1, sizeof(*watch));
    if (watch == NULL) {
        return RB_ERR_MEMORY;
    }
    watch->port = port;
    watch->why = why;
    for (uint32_t i = 0; i < port->card_count; i++) {
        watch->cards[i].card = &port->cards[i];
    }
    pthread_mutex_init(&watch->lock, NULL);
    rb_cond_init(&watch->changed);
    if (!rb_thread_start_unsignalled(&watch->thread, run, watch, RB_THREAD_STACK_BYTES)) {
        free_watch(port);
        return RB_ERR_MEMORY;
    }
    pthread_mutex_lock(&watch->lock);
    while (!watch->started) {
        pthread_cond_wait(&watch->changed, &watch->lock);
    }
    pthread_mutex_unlock(&watch->lock);
    return watch->err;
}

void rb_dpdk_watch_stop(struct rb_dpdk_port *port)
{
    struct dpdk_watch *watch = port->watch;
    if (watch != NULL) {
        pthread_mutex_lock(&watch->lock);
        atomic_store(&watch->stopping, true);
        pthread_cond_broadcast(&watch->changed);
        pthread_mutex_unlock(&watch->lock);
        pthread_join(watch->thread, NULL);
        free_watch(port);
    }
}
