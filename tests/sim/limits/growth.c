/* growth.c - the things that grow, and how an operator removes them. */
#include "world.h"

#define ON_DISK (1u << DISK | 1u << QUOTA)
#define IN_MEMORY (1u << MEMORY)
#define LONG_BYTES 1000 /* of a subject, an id or a description: few of them fill a server */
#define PULLED 2000u

static bool end_publishes(struct world *w)
{
    w->stored += await_answers(w);
    return w->refused == 0;
}

/* ---- messages, subjects and ids ---- */

static bool add_messages(struct world *w)
{
    for (uint32_t i = 0; i < 32; i++) {
        request(w, "g.a", "", filler(16000));
    }
    return end_publishes(w);
}

static bool add_subjects(struct world *w)
{
    char subject[LONG_BYTES + 32];
    for (uint32_t i = 0; i < 128; i++) {
        (void)snprintf(subject, sizeof(subject), "g.%u%s", w->made++, filler(LONG_BYTES));
        request(w, subject, "", "");
    }
    return end_publishes(w);
}

static bool add_ids(struct world *w)
{
    char header[LONG_BYTES + 32];
    for (uint32_t i = 0; i < 128; i++) {
        (void)snprintf(header, sizeof(header), "Nats-Msg-Id: %u%s\r\n", w->made++,
                       filler(LONG_BYTES));
        request(w, "g.a", header, "");
    }
    return end_publishes(w);
}

/* A follower has no room for the rest beside what it has. */
static void purge(struct world *w)
{
    w->stored = seed_chance(&w->seed, 500) ? 0 : w->stored / 4;
    (void)ask(w, "$JS.API.STREAM.PURGE.G",
              SIM_TEXT("{\"keep\":%llu}", (unsigned long long)w->stored));
}

static void forget_ids(struct world *w)
{
    (void)ask(w, "$JS.API.STREAM.UPDATE.G", stream_config(w, "G", "g.>", SECOND));
    purge(w);
}

/* ---- streams and consumers ---- */

static bool add_stream(struct world *w)
{
    char name[16];
    (void)snprintf(name, sizeof(name), "S%u", w->made);
    request(w, SIM_TEXT("$JS.API.STREAM.CREATE.%s", name), "",
            stream_config(w, name, name, SECOND));
    if (await_answers(w) == 0) {
        return w->refused == 0;
    }
    w->made++;
    for (uint64_t i = 0; i <= (w->resource == MEMORY ? 0 : w->capacity_bytes / MIB); i++) {
        request(w, name, "", filler(16000));
    }
    (void)await_answers(w);
    return true;
}

static void delete_streams(struct world *w)
{
    for (; w->made > 0; w->made--) {
        (void)ask(w, SIM_TEXT("$JS.API.STREAM.DELETE.S%u", w->made - 1), "");
    }
}

static bool add_consumers(struct world *w)
{
    static char config[16200];
    for (uint32_t i = 0; i < 16; i++, w->made++) {
        (void)snprintf(config, sizeof(config),
                       "{\"stream_name\":\"G\",\"config\":{\"durable_name\":\"c%u\",\"metadata\":{"
                       "\"a\":\"%s\"}}}",
                       w->made, filler(w->resource == MEMORY ? LONG_BYTES : 16000));
        request(w, SIM_TEXT("$JS.API.CONSUMER.CREATE.G.c%u", w->made), "", config);
    }
    (void)await_answers(w);
    return w->refused == 0;
}

/* Some were refused, and do not exist. */
static void delete_consumers(struct world *w)
{
    while (w->made > 0) {
        request(w, SIM_TEXT("$JS.API.CONSUMER.DELETE.G.c%u", --w->made), "", "");
        if (w->made % 16 == 0) {
            (void)await_answers(w);
        }
    }
    if (sim_number_after(ask(w, "$JS.API.STREAM.INFO.G", ""), "\"consumer_count\":") > 0) {
        seed_fail(&w->seed, "consumers cannot be deleted");
    }
}

/* ---- unacknowledged messages ---- */

#define BACKLOG 80000u

/* On a disk the backlog cannot grow later, and a small one must suffice to use up the reserve. */
static uint32_t holder_count(const struct world *w)
{
    return w->resource == MEMORY ? 16 : 48;
}

static bool add_backlog(struct world *w)
{
    for (uint32_t i = 0; i < PULLED; i++) {
        request(w, "g.b", "", "");
    }
    return end_publishes(w);
}

/* On a disk they take little, so messages fill it first, unless the other servers would go on. */
static void begin_holders(struct world *w)
{
    for (uint32_t i = 0; i < holder_count(w); i++) {
        (void)ask(w, SIM_TEXT("$JS.API.CONSUMER.CREATE.G.c%u", i),
                  SIM_TEXT("{\"stream_name\":\"G\",\"config\":{\"durable_name\":\"c%u\",\"ack_"
                           "policy\":\"all\","
                           "\"max_ack_pending\":-1,\"ack_wait\":3600000000000}}",
                           i));
    }
    while (w->resource != MEMORY && w->stored < BACKLOG && add_backlog(w)) {
    }
    for (uint32_t refusals = 0;
         w->resource != MEMORY && (w->role == SINGLE || w->role == ALL) && refusals < 3;) {
        refusals = add_messages(w) && !w->seed.failed ? 0 : refusals + 1;
        sim_hosts_run(&w->hosts, refusals > 0 ? SECOND : 0);
    }
}

/* The pull gets no error: it waits, as at max_ack_pending. */
static bool add_unacked(struct world *w)
{
    const uint32_t holder = w->made++ % holder_count(w);
    if (holder == 0 && w->resource == MEMORY && !add_backlog(w)) {
        w->made--;
        return true;
    }
    request(w, SIM_TEXT("$JS.API.CONSUMER.MSG.NEXT.G.c%u", holder), "",
            SIM_TEXT("{\"batch\":%u,\"expires\":3000000000}", PULLED));
    w->waiting = PULLED;
    return await_answers(w) == PULLED;
}

static void ack_all(struct world *w)
{
    for (uint32_t i = 0; i < holder_count(w); i++) {
        const char *info = ask(w, SIM_TEXT("$JS.API.CONSUMER.INFO.G.c%u", i), "");
        (void)ask(w,
                  SIM_TEXT("$JS.ACK.G.c%u.1.%llu.%llu.1.0", i,
                           (unsigned long long)sim_number_after(info, "\"stream_seq\":"),
                           (unsigned long long)sim_number_after(info, "\"consumer_seq\":")),
                  "");
    }
    w->stored -=
        sim_number_after(ask(w, "$JS.API.STREAM.PURGE.G", "{\"filter\":\"g.a\"}"), "\"purged\":");
}

const struct growth growths[] = {
    { "messages", RB_GROWTH_MESSAGES, ON_DISK | IN_MEMORY, IN_MEMORY, add_messages, purge },
    { "subjects", RB_GROWTH_MESSAGES, ON_DISK | IN_MEMORY, IN_MEMORY, add_subjects, purge },
    { "message ids", RB_GROWTH_MESSAGES, ON_DISK | IN_MEMORY, 0, add_ids, forget_ids },
    { "streams", RB_GROWTH_STREAMS, ON_DISK | IN_MEMORY, 0, add_stream, delete_streams },
    { "consumers", RB_GROWTH_CONSUMERS, ON_DISK | IN_MEMORY, 0, add_consumers, delete_consumers },
    { "unacknowledged messages", RB_GROWTH_DELIVERIES, ON_DISK | IN_MEMORY, 0, add_unacked, ack_all,
      begin_holders },
};
const uint32_t growth_count = sizeof(growths) / sizeof(growths[0]);
