/* Each request of the JetStream API costs the same beside ten times as many unrelated streams,
 * consumers, subjects and messages. Callgrind counts the instructions in the turns of all shards, so
 * a loop shows even if it counts no steps (count.sh).
 *
 * With RB_COUNTS=PATH the profiles stay, as PATH.NUMBER for callgrind_annotate. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <valgrind/callgrind.h>

#include "base/number.h"
#include "costs_rig.h"
#include "js/api/api.h"
#include "proto/subject.h"
#include "ringbus/disk.h"
#include "test.h"

#define FEW 60u /* streams, and consumers of each of L, I and W */
#define MANY (10 * FEW)
#define MESSAGES_EACH 20u /* in each of L, I and W for each of those, with as many subjects */
#define ROUNDS 3u         /* the cheapest counts, since timers fall into some */
/* In a cluster, chance decides which server answers: the one that is asked or another, with its own cache. */
#define ROUTE_INSTRUCTIONS 50000u
#define CACHE_BYTES 32768u
#define TEXT_BYTES 512

#define API "$JS.API."
#define CONSUMER(stream, more)                                                                     \
    "{'stream_name':'" stream "','config':{'ack_policy':'explicit'," more "}}"
#define CREATE(stream, name, more)                                                                 \
    API "CONSUMER.CREATE." stream "." name, CONSUMER(stream, "'durable_name':'" name "'," more)
#define MADE "\"created\""
#define DONE "\"success\":true"
#define REFUSED "\"error\""

enum { CLUSTER = 1, SYSTEM = 2 };

/* In the texts, ' stands for ", # for the round, and @ for the number of replicas. */
static const struct request {
    const char *subject, *body, *answer;
    uint32_t each; /* instructions that each server may take for an unrelated stream or consumer */
    uint32_t flags;
} requests[] = {
    { API "INFO", "", "\"streams\"", 60 }, /* sums them */
    { API "STREAM.CREATE.N#", "{'name':'N#','num_replicas':@}", MADE,
      100 }, /* keeps their names in order */
    { API "STREAM.UPDATE.N#", "{'name':'N#','subjects':['n#.>'],'num_replicas':@}", MADE },
    { API "STREAM.UPDATE.L",
      "{'name':'L','subjects':['L.>'],'allow_direct':true,'max_msgs':100000#,'num_replicas':@}",
      MADE },
    { API "STREAM.NAMES", "{'subject':'L.own'}", "[\"L\"]", 30 }, /* waits for their publishes */
    { API "STREAM.LIST", "{'subject':'L.own'}", MADE },
    { API "STREAM.INFO.L", "", MADE },
    { API "STREAM.INFO.L", "{'subjects_filter':'L.own.#.*'}", "L.own." },
    { "L.own.#.new", "x", "\"seq\"" },
    { API "STREAM.MSG.GET.L", "{'seq':#}", "\"data\"" },
    { API "STREAM.MSG.GET.L", "{'last_by_subj':'L.own.#.1'}", "\"data\"" },
    { API "STREAM.MSG.GET.L", "{'last_by_subj':'L.own.*.1'}", "\"data\"" },
    { API "STREAM.MSG.GET.L", "{'seq':100,'next_by_subj':'L.own.#.>'}", "\"data\"" },
    { API "DIRECT.GET.L.L.own.#.1", "", "Nats-Sequence" },
    { API "DIRECT.GET.L", "{'seq':100,'next_by_subj':'L.own.#.*','batch':5}", "EOB" },
    { API "DIRECT.GET.L", "{'multi_last':['L.own.#.*']}", "EOB" },
    { CREATE(
          "L", "C#",
          "'filter_subject':'L.own.#.*','priority_policy':'pinned_client','priority_groups':['g']"),
      MADE },
    { API "CONSUMER.CREATE.L",
      CONSUMER("L", "'filter_subject':'L.own.*.1','deliver_policy':'last'"), MADE },
    { API "CONSUMER.CREATE.L.D#.L.own.#.1",
      CONSUMER("L", "'name':'D#','filter_subject':'L.own.#.1','deliver_policy':'last_per_subject'"),
      MADE },
    { API "CONSUMER.DURABLE.CREATE.L.E#",
      CONSUMER("L", "'durable_name':'E#','deliver_policy':'new'"), MADE },
    { API "CONSUMER.MSG.NEXT.L.C#", "{'batch':9,'group':'g'}", ".new " },
    { API "CONSUMER.INFO.L.C#", "", MADE },
    { API "CONSUMER.NAMES.N#", "", "\"consumers\":[]" },
    { API "CONSUMER.LIST.N#", "", "\"consumers\":[]" },
    { API "CONSUMER.PAUSE.L.C#", "{'pause_until':'2100-01-01T00:00:00Z'}", "\"paused\":true" },
    { API "CONSUMER.UNPIN.L.C#", "{'group':'g'}", "unpin_response\"}" },
    { API "CONSUMER.RESET.L.C#", "", MADE },
    { API "STREAM.MSG.DELETE.L", "{'seq':#,'no_erase':true}", DONE },
    { API "STREAM.PURGE.L", "{'filter':'L.own.#.2'}", "\"purged\":1",
      250 }, /* moves their positions */
    { API "STREAM.PURGE.L", "{'filter':'L.own.#.*','keep':2}", "\"purged\":5", 250 },
    { API "CONSUMER.DELETE.L.C#", "", DONE },
    { CREATE("I", "C#", "'filter_subject':'I.own.#.*'"), MADE },
    { CREATE("I", "C#", "'filter_subject':'I.own.#.1'"), MADE },
    { API "CONSUMER.RESET.I.C#", "{'seq':100}", MADE },
    { API "CONSUMER.DELETE.I.C#", "", DONE },
    { CREATE("I", "D#", "'deliver_policy':'new'"), MADE },
    { API "CONSUMER.DELETE.I.D#", "", DONE },
    { CREATE("W", "C#", "'filter_subject':'W.own.#.*'"), MADE },
    { CREATE("W", "C#", "'filter_subject':'W.own.#.>'"), MADE },
    { API "CONSUMER.MSG.NEXT.W.C#", "1", "$JS.ACK." },
    { API "CONSUMER.DELETE.W.C#", "", DONE },
    { API "STREAM.DEAD_LETTER.L", "", "" },
    { API "STREAM.SNAPSHOT.N#", "{'deliver_subject':'chunks'}", "\"config\"" },
    { API "STREAM.RESTORE.R#", "{'config':{'name':'R#'},'state':{}}", "$JS.SNAPSHOT.RESTORE" },
    { API "CONSUMER.PEER.REMOVE.L.E#", "{'peer':'none'}", REFUSED, 0, CLUSTER },
    { API "CONSUMER.PEER.EVACUATE.L.E#", "{'peer':'none'}", REFUSED, 0, CLUSTER },
    { API "STREAM.PEER.REMOVE.N#", "{'peer':'none'}", REFUSED, 0, CLUSTER },
    { API "STREAM.PEER.EVACUATE.N#", "{'peer':'n2'}", REFUSED, 0, CLUSTER },
    { API "STREAM.CANCEL_MOVE.N#", "", REFUSED, 0, CLUSTER },
    { API "STREAM.RESCUE.N#", "{}", REFUSED, 0, CLUSTER },
    { API "ACCOUNT.STREAM.MOVE.A.N#", "{'server':'n2'}", REFUSED, 0, CLUSTER | SYSTEM },
    { API "ACCOUNT.STREAM.CANCEL_MOVE.A.N#", "", REFUSED, 0, CLUSTER | SYSTEM },
    { API "ACCOUNT.STREAM.RESCUE.A.N#", "{}", REFUSED, 0, CLUSTER | SYSTEM },
    { CREATE("N#", "C", "'deliver_policy':'all'"), MADE },
    { API "CONSUMER.LEADER.STEPDOWN.N#.C", "", DONE, 0, CLUSTER },
    { API "STREAM.LEADER.STEPDOWN.N#", "", DONE, 0, CLUSTER },
    { API "STREAM.DELETE.N#", "", DONE },
    { API "ACCOUNT.PURGE.B", "", "\"initiated\":true", 0, SYSTEM },
    { API "SERVER.REMOVE", "{'peer':'none'}", REFUSED, 0, CLUSTER | SYSTEM },
    { API "SERVER.EVACUATE", "{'peer':'none'}", REFUSED, 0, CLUSTER | SYSTEM },
    { API "SERVER.CANCEL_EVACUATE", "{'peer':'none'}", REFUSED, 0, CLUSTER | SYSTEM },
    { API "META.REBALANCE", "{'dry_run':true}", "\"planned\"", 12000,
      CLUSTER | SYSTEM }, /* plans for each of them, in pages */
    { API "META.RECOVER", "", REFUSED, 0, SYSTEM },
    { API "META.RESCUE", "{}", REFUSED, 0, CLUSTER | SYSTEM },
    { API "META.UPGRADE", "", "meta_upgrade", 0, CLUSTER | SYSTEM },
    { API "META.LEADER.STEPDOWN", "", DONE, 0, CLUSTER | SYSTEM },
};
#define REQUESTS (sizeof(requests) / sizeof(requests[0]))

struct cost {
    uint64_t instructions, read_bytes;
    uint32_t profile;
};

/* Counting */

static const struct rb_disk_ops *sim_ops;
static uint64_t read_bytes;

static enum rb_err count_start(struct rb_disk *disk, struct rb_disk_op *op)
{
    read_bytes += op->kind == RB_DISK_READ ? op->len : 0;
    return sim_ops->start(disk, op);
}

static enum rb_err count_read_now(struct rb_disk *disk, const char *name, uint64_t offset,
                                  void *bytes, uint32_t len, uint64_t *ret_size)
{
    read_bytes += len;
    return sim_ops->read_now(disk, name, offset, bytes, len, ret_size);
}

static void count_reads(struct rb_disk *disk)
{
    static struct rb_disk_ops counting;
    sim_ops = disk->ops;
    counting = *sim_ops;
    counting.start = count_start;
    counting.read_now = count_read_now;
    disk->ops = &counting;
}

static void take_counts(struct cost *cost)
{
    static uint32_t profile;
    char text[TEXT_BYTES];
    uint64_t instructions = 0;
    CALLGRIND_DUMP_STATS;
    (void)snprintf(text, sizeof(text), "%s.%u", getenv("RB_COUNTS"), ++profile);
    FILE *const file = fopen(text, "re");
    assert_non_null(file);
    while (instructions == 0 && fgets(text, sizeof(text), file) != NULL) {
        instructions = strncmp(text, "summary:", 8) == 0 ? strtoull(text + 8, NULL, 10) : 0;
    }
    (void)fclose(file);
    assert_true(instructions > 0);
    cost->read_bytes += read_bytes;
    if (cost->profile == 0 || instructions < cost->instructions) {
        cost->instructions = instructions;
        cost->profile = profile;
    }
}

/* Asking */

static const char *expand(const struct world *w, const char *text, uint32_t number,
                          char out[TEXT_BYTES])
{
    for (char *at = out; (*at = *text == '\'' ? '"' : *text) != '\0'; text++) {
        at += *text == '#' || *text == '@'
                  ? sprintf(at, "%u", *text == '#' ? number : w->node_count)
                  : 1;
    }
    return out;
}

/* A request without `answer` gets none. */
static void ask(struct world *w, struct request request, uint32_t number)
{
    struct client *const client = &w->clients[(request.flags & SYSTEM) != 0];
    char subject[TEXT_BYTES], body[TEXT_BYTES];
    const size_t len = strlen(expand(w, request.body, number, body));
    costs_say(client, "PUB %s %s %zu\r\n%s\r\n", expand(w, request.subject, number, subject),
              request.answer == NULL ? "" : "in", len, body);
    if (request.answer != NULL) {
        (void)costs_await(w, client, request.answer);
    }
}

static void join(struct world *w)
{
    costs_pass(w, (w->node_count - 1) * 3 * SECOND); /* for elections */
    costs_say(costs_join(w, 0, "\"user\":\"a\",\"pass\":\"a\","), "SUB in 1\r\nSUB chunks 2\r\n");
    costs_say(costs_join(w, 0, "\"user\":\"s\",\"pass\":\"s\","), "SUB in 1\r\n");
}

/* The messages that the requests touch come first. The idle consumers begin before the last fifth of the others. */
static void fill_stream(struct world *w, char name, struct request idle, uint32_t count)
{
    char subject[TEXT_BYTES];
    for (uint32_t i = 0; i < 8 * ROUNDS; i++) {
        (void)snprintf(subject, sizeof(subject), "%c.own.%u.#", name, i % ROUNDS + 1);
        ask(w, (struct request){ subject, "x", "\"seq\"" }, i / ROUNDS);
    }
    (void)snprintf(subject, sizeof(subject), "%c.other.#", name);
    for (uint32_t i = 1; i <= count * MESSAGES_EACH; i++) {
        ask(w, (struct request){ subject, "x", i % FEW == 0 ? "\"seq\"" : NULL }, i);
        for (uint32_t k = 0; i == count * MESSAGES_EACH / 5 * 4 && k < count; k++) {
            ask(w, idle, k);
        }
    }
}

static void fill(struct world *w, uint32_t count)
{
    static const struct request first[] = {
        { API "STREAM.CREATE.L",
          "{'name':'L','subjects':['L.>'],'allow_direct':true,'num_replicas':@}", MADE },
        { API "STREAM.CREATE.I",
          "{'name':'I','subjects':['I.>'],'retention':'interest','num_replicas':@}", MADE },
        { API "STREAM.CREATE.W",
          "{'name':'W','subjects':['W.>'],'retention':'workqueue','num_replicas':@}", MADE },
        { CREATE("I", "away", "'filter_subject':'I.>'"), MADE },
    };
    join(w);
    for (size_t i = 0; i < sizeof(first) / sizeof(first[0]); i++) {
        ask(w, first[i], 0);
    }
    fill_stream(
        w, 'L',
        (struct request){ CREATE("L", "U#", "'filter_subject':'L.idle.#.>','deliver_policy':'new'"),
                          MADE },
        count);
    fill_stream(w, 'I',
                (struct request){ CREATE("I", "U#", "'filter_subject':'I.idle.#.*'"), MADE },
                count);
    fill_stream(w, 'W', (struct request){ CREATE("W", "U#", "'filter_subject':'W.idle.#'"), MADE },
                count);
    costs_restart(w); /* empties the caches */
    join(w);
    for (uint32_t i = 0; i < count; i++) { /* a simulated disk has room for few files */
        ask(w, (struct request){ API "STREAM.CREATE.U#", "{'name':'U#','storage':'memory'}", MADE },
            i);
    }
    costs_pass(w, 3 * SECOND);
}

static void measure(uint32_t node_count, const char *config, uint32_t count, struct cost *costs)
{
    struct world *const w = costs_begin(1, node_count, config, config);
    fill(w, count);
    for (uint32_t i = 0; i < node_count; i++) {
        count_reads(w->nodes[i].disks[0]);
    }
    CALLGRIND_START_INSTRUMENTATION;
    for (uint32_t round = 1; round <= ROUNDS; round++) {
        for (size_t i = 0; i < REQUESTS; i++) {
            if (node_count > 1 || (requests[i].flags & CLUSTER) == 0) {
                costs_confirm(w, &w->clients[(requests[i].flags & SYSTEM) != 0]);
                read_bytes = 0;
                CALLGRIND_ZERO_STATS;
                ask(w, requests[i], round);
                costs_pass(w, 5 * MS);
                take_counts(&costs[i]);
                costs_pass(w, strstr(requests[i].subject, "STEPDOWN") != NULL ? 437 * MS : 0);
            }
        }
    }
    CALLGRIND_STOP_INSTRUMENTATION;
    costs_end(w);
}

static void compare(uint32_t node_count, const char *config)
{
    struct cost few[REQUESTS] = { 0 }, many[REQUESTS] = { 0 };
    uint32_t grown_count = 0;
    measure(node_count, config, FEW, few);
    measure(node_count, config, MANY, many);
    for (size_t i = 0; i < REQUESTS; i++) {
        const uint64_t most = few[i].instructions * 5 / 4 + (node_count - 1) * ROUTE_INSTRUCTIONS +
                              (uint64_t)requests[i].each * (MANY - FEW) * node_count;
        const bool grows = many[i].instructions > most ||
                           many[i].read_bytes > few[i].read_bytes + (node_count - 1) * CACHE_BYTES;
        grown_count += grows;
        if (few[i].profile != 0) {
            print_message(
                "%-5s %8llu %8llu instructions %6llu %6llu bytes, profile %u: %s\n",
                grows ? "GROWS" : "", (unsigned long long)few[i].instructions,
                (unsigned long long)many[i].instructions, (unsigned long long)few[i].read_bytes,
                (unsigned long long)many[i].read_bytes, many[i].profile, requests[i].subject);
        }
    }
    assert_int_equal(grown_count, 0);
}

#define CONFIG                                                                                     \
    "jetstream { balance_leaders: false, max_memory_store: 1GB, max_file_store: 1GB }, "           \
    "system_account: S\n"                                                                          \
    "accounts { A { jetstream: on, users [{ user: a, password: a }] }, B { jetstream: on }\n"      \
    "           S { users [{ user: s, password: s }] } }\n"

TEST(each_endpoint_has_a_request)
{
    for (const struct rb_js_endpoint *at = rb_js_endpoints; at->run != NULL; at++) {
        bool found = false;
        for (size_t i = 0; i < REQUESTS; i++) {
            found |= rb_subject_match(rb_slice_text(at->subject),
                                      rb_slice_text(requests[i].subject + strlen(API)));
        }
        assert_string_equal(found ? "" : at->subject, "");
    }
}

TEST(on_one_server)
{
    compare(1, CONFIG);
}

TEST(in_a_cluster)
{
    compare(3, CONFIG "cluster { name: c, port: 6222, routes ['nats://10.0.0.1:6222', "
                      "'nats://10.0.0.2:6222', 'nats://10.0.0.3:6222'] }");
}
