/* run.c - one scenario with a slow receiver, on one way. A seed's number chooses both. */
#include "world.h"

#include "client_moves.h"
#include "sim/drivers/disk.h"

#define COUNT 2500u            /* ten times max_pending */
#define SLOW 8000u             /* bytes in a millisecond: above the floor of a paced publisher */
#define UNDER_WAY_COUNT 1000u  /* messages that a window and the links may hold */
#define STRANGER_NS (150 * MS) /* for the 8 MiB that a link may hold when a burst begins */

#define EXPECT(condition)                                                                          \
    ((condition) ? (void)0 : seed_fail(&w->seed, "line %d: %s", __LINE__, #condition))
#define AWAIT(condition, limit_ms)                                                                 \
    do {                                                                                           \
        for (uint32_t ms = 0; ms < (limit_ms) && !(condition) && !w->seed.failed; ms++) {          \
            run_ms(w, 1);                                                                          \
        }                                                                                          \
        EXPECT(condition);                                                                         \
    } while (false)

static struct user *receive(struct world *w, uint32_t bytes_per_ms)
{
    struct user *receiver = log_in(w, RECEIVER, w->far, w->imports ? "b" : "a");
    sim_client_subscribe(&receiver->client, w->imports ? "from.feed" : "feed", "", 1);
    run_ms(w, 100);
    receiver->bytes_per_ms = bytes_per_ms;
    w->strangers_talk = true;
    return receiver;
}

/* Another subscriber of the flood, at the publisher's server. */
static struct user *receive_near(struct world *w)
{
    struct user *other = log_in(w, OTHER, 0, "a");
    sim_client_subscribe(&other->client, "feed", "", 1);
    run_ms(w, 20);
    return other;
}

static void flood(struct world *w, uint32_t count)
{
    struct user *feeder = log_in(w, FEEDER, 0, "a");
    for (uint32_t i = 1; i <= count; i++) {
        publish(feeder, "feed", i);
    }
}

/* ---- publishers ---- */

static void burst_arrives(struct world *w)
{
    const struct user *receiver = receive(w, SLOW);
    flood(w, COUNT);
    AWAIT(receiver->floods == COUNT, COUNT * MESSAGE_BYTES / SLOW + 500);
    EXPECT(receiver->disorder == 0);
}

static void stopped_subscriber_is_closed(struct world *w)
{
    const struct user *other = receive_near(w);
    (void)receive(w, 0);
    flood(w, COUNT);
    AWAIT(other->floods == COUNT, 2000);
    EXPECT(w->totals->closed_receivers == 1);
}

/* The receiver reads as fast as the floor, so the publisher stays paced until its server hears nothing any more. */
static void hold_expires(struct world *w)
{
    const struct user *other = receive_near(w);
    (void)receive(w, 6554);
    flood(w, 2 * COUNT);
    run_ms(w, 3000);
    EXPECT(other->floods < COUNT && w->totals->closed_receivers == 0);
    if (w->way != SAME) {
        for (uint32_t host = 1; host < w->hosts.count; host++) {
            sim_link_set(&w->hosts, host, 0, SIM_LINK_CUT);
        }
        AWAIT(other->floods == 2 * COUNT, 3500);
        sim_links_heal(&w->hosts);
    }
}

/* The last link is slower than the floor. It is not given up, and its feeder waits. */
static void thin_line_holds_feeder(struct world *w)
{
    const struct user *other = receive_near(w);
    const struct user *receiver = receive(w, FAST);
    w->strangers_talk = false;
    if (w->way != SAME) {
        sim_links_set(&w->hosts, w->far, 0, w->far, (struct rb_sim_link){ .bytes_per_s = 4 * MIB });
    }
    flood(w, 2 * COUNT);
    run_ms(w, 4000);
    EXPECT(other->floods <= receiver->floods + 2 * UNDER_WAY_COUNT);
    sim_links_heal(&w->hosts);
    AWAIT(receiver->floods == 2 * COUNT, 3000);
    w->stranger_ns = 0;
}

/* A client of the far server publishes faster than the disk writes, and the strangers talk in that direction. */
static void slow_disk_holds_feeder(struct world *w)
{
    (void)ask(w, "$JS.API.STREAM.CREATE.S",
              "{\"name\":\"S\",\"subjects\":[\"s\"],\"placement\":{\"tags\":[\"n0\"]}}");
    for (uint32_t i = 0; i < SHARDS_MAX; i++) {
        rb_sim_disk_set(
            w->nodes[0].disks[i],
            &(struct rb_sim_disk_options){ .delay_min_ns = 40 * MS, .delay_max_ns = 40 * MS });
    }
    sim_links_heal(&w->hosts); /* a long line carries more than the stream lets wait */
    sim_client_close(&w->users[STRANGER].client, false);
    sim_client_close(&w->users[STRANGERS_PEER].client, false);
    (void)log_in(w, STRANGER, w->far, "a");
    sim_client_subscribe(&log_in(w, STRANGERS_PEER, 0, "a")->client, "talk", "", 1);
    struct user *feeder = log_in(w, FEEDER, w->far, "a");
    run_ms(w, 100);
    w->strangers_talk = true;
    for (uint32_t i = 1; i <= COUNT && !w->seed.failed; i++) {
        publish(feeder, "s", i);
        run_ms(w, i % 6 == 0);
    }
    AWAIT(sim_number_after(ask(w, "$JS.API.STREAM.INFO.S", ""), "\"messages\":") == COUNT, 100);
}

/* ---- consumers ---- */

static void fill_stream(struct world *w)
{
    const bool replicated = seed_chance(&w->seed, 300);
    (void)ask(
        w, "$JS.API.STREAM.CREATE.S",
        SIM_TEXT(
            "{\"name\":\"S\",\"subjects\":[\"s\"],\"storage\":\"memory\",\"allow_direct\":true,%s}",
            replicated ? "\"num_replicas\":3" : "\"placement\":{\"tags\":[\"n0\"]}"));
    for (uint32_t i = 1; i <= COUNT && !w->seed.failed; i++) {
        publish(&w->users[ADMIN], "s", i);
        run_ms(w, i % 10 == 0);
    }
    AWAIT(sim_number_after(ask(w, "$JS.API.STREAM.INFO.S", ""), "\"messages\":") == COUNT, 100);
}

/* Its ack wait is half the time that a slow receiver needs for all messages. */
static void create_consumer(struct world *w, const char *members)
{
    (void)ask(
        w, "$JS.API.CONSUMER.CREATE.S.C",
        SIM_TEXT(
            "{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"C\",\"ack_policy\":\"explicit\","
            "\"ack_wait\":2500000000,\"max_ack_pending\":-1%s}}",
            members));
    run_ms(w, 100);
}

static void pull_all(struct user *worker, const char *members)
{
    sim_client_request(&worker->client, "api.CONSUMER.MSG.NEXT.S.C", "pull", "",
                       SIM_TEXT("{\"batch\":%u%s}", COUNT, members));
}

static void expect_all(struct world *w, const struct user *receiver)
{
    AWAIT(receiver->count >= COUNT, COUNT * MESSAGE_BYTES / SLOW * 11 / 10 + 500);
    EXPECT(receiver->repeats == 0 && receiver->disorder == 0);
}

static void pull_waits(struct world *w)
{
    fill_stream(w);
    create_consumer(w, "");
    struct user *receiver = receive(w, SLOW);
    pull_all(receiver, seed_chance(&w->seed, 500) ? ",\"no_wait\":true" : "");
    expect_all(w, receiver);
}

static void push_waits(struct world *w)
{
    fill_stream(w);
    struct user *receiver = receive(w, SLOW);
    sim_client_subscribe(&receiver->client, "push.c", "", 2);
    /* The account imports no subject for the answers to flow control. */
    create_consumer(
        w,
        !w->imports && seed_chance(&w->seed, 500)
            ? ",\"deliver_subject\":\"push.c\",\"flow_control\":true,\"idle_heartbeat\":1000000000"
            : ",\"deliver_subject\":\"push.c\"");
    expect_all(w, receiver);
}

static void get_waits(struct world *w)
{
    fill_stream(w);
    struct user *receiver = receive(w, SLOW);
    sim_client_request(&receiver->client, "api.DIRECT.GET.S", "get", "",
                       SIM_TEXT("{\"seq\":1,\"batch\":%u,\"max_bytes\":1000000000}", COUNT));
    expect_all(w, receiver);
}

static void stopped_worker_holds_no_other(struct world *w)
{
    fill_stream(w);
    create_consumer(w, "");
    struct user *other = log_in(w, OTHER, w->far, "a");
    pull_all(receive(w, 0), "");
    run_ms(w, 500);
    const char *info = ask(w, "$JS.API.CONSUMER.INFO.S.C", "");
    const uint64_t held = sim_number_after(info, "\"num_ack_pending\":");
    EXPECT(held > 0 && held <= UNDER_WAY_COUNT);
    pull_all(other, "");
    AWAIT(other->count >= COUNT - UNDER_WAY_COUNT, 1000);
    AWAIT(other->count == COUNT, 3000); /* after their ack wait */
    EXPECT(w->totals->closed_receivers == 0);
}

static void stopped_watcher_holds_no_consumer(struct world *w)
{
    fill_stream(w);
    create_consumer(w, "");
    struct user *watcher = log_in(w, OTHER, w->far, "a");
    sim_client_subscribe(&watcher->client, "r.>", "", 1);
    w->imports = false;
    struct user *receiver = receive(w, FAST);
    watcher->bytes_per_ms = 0;
    pull_all(receiver, "");
    AWAIT(receiver->count == COUNT, 2000);
    if (seed_moves_clients(w->seed.number)) {
        /* max_pending does not count what gathers during a move, so write_deadline may have to close it. */
        w->strangers_talk = false;
        AWAIT(w->totals->closed_receivers > 0, 31000);
    }
    EXPECT(w->totals->closed_receivers == 1);
}

static void pull_goes_on_beside_flood(struct world *w)
{
    fill_stream(w);
    create_consumer(w, "");
    struct user *receiver = receive(w, 2 * SLOW);
    flood(w, 2 * COUNT);
    run_ms(w, 100);
    pull_all(receiver, "");
    AWAIT(receiver->count > UNDER_WAY_COUNT / 2, 4000);
    EXPECT(receiver->floods < 2 * COUNT && w->totals->closed_receivers == 0);
}

static void run_seed(struct world *w)
{
    static void (*const scenarios[])(struct world *w) = { burst_arrives,
                                                          stopped_subscriber_is_closed,
                                                          hold_expires,
                                                          thin_line_holds_feeder,
                                                          slow_disk_holds_feeder,
                                                          pull_waits,
                                                          push_waits,
                                                          get_waits,
                                                          stopped_worker_holds_no_other,
                                                          stopped_watcher_holds_no_consumer,
                                                          pull_goes_on_beside_flood };
    const uint32_t scenario = w->seed.number % (sizeof(scenarios) / sizeof(scenarios[0]));
    w->seed.now_ns = &w->now_ns;
    w->way = w->seed.number % WAYS;
    w->imports = seed_chance(&w->seed, 300);
    servers_begin(w);
    w->stranger_ns = 0;
    if (!w->seed.failed) {
        scenarios[scenario](w);
    }
    w->strangers_talk = false;
    AWAIT(w->users[STRANGERS_PEER].count == w->strangers_sent, STRANGER_NS / MS);
    EXPECT(w->stranger_ns <= STRANGER_NS);
    w->totals->stranger_ns = w->stranger_ns;
    w->totals->messages = w->users[RECEIVER].count + w->users[RECEIVER].floods;
    if (w->seed.failed) {
        printf("scenario %u, way %u, imports %d: the receiver has %u and %u, the other %u and %u; "
               "strangers %llu ms\n",
               scenario, w->way, w->imports, w->users[RECEIVER].count, w->users[RECEIVER].floods,
               w->users[OTHER].count, w->users[OTHER].floods, w->stranger_ns / MS);
    }
    servers_end(w);
}

SWEEP_MAIN(world, run_seed, 0)
