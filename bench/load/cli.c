/* cli.c - `nats bench`, as users run it. The command is the path of the nats tool.
 *
 * 1. A short run warms the server up, makes the stream or bucket and tells how many messages fill the time of a flow. The
 *    rate of the second run is the tool's own; the servers' CPU time is read around it.
 * 2. The tool prints a rate and ends with 0 after a lost connection, too. So a warning in its output is a failure, and streams
 *    and consumers are asked afterwards whether they saw each message once.
 */
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "js_link.h"
#include "probe.h"

#define WORDS_MAX 32
#define STREAM "STREAM.INFO.benchstream"
#define BUCKET "STREAM.INFO.KV_benchbucket"
#define CONSUMER "CONSUMER.INFO.benchstream.nats-bench"
#define STORED 20000 /* few, since nats-server with `always` syncs each one */
#define STORED_QUICK 2000
#define KEYS 200

/* Words are those behind "nats bench". */
static const struct job {
    const char *shape, *words;
    uint64_t warmup_count;
    const char *info;     /* of what the tool writes or reads; NULL: no JetStream */
    const char *fill;     /* stores what is read */
    const char *receiver; /* runs beside it, on another server */
} jobs[] = {
    { "cli_pubsub", "pub", 100000, .receiver = "sub" },
    { "cli_request", "service request", 500, .receiver = "service serve" },
    { "cli_js_pub_sync", "js pub sync data --create", 200, STREAM },
    { "cli_js_pub_async", "js pub async data --create", 2000, STREAM },
    { "cli_js_consume", "js consume", 500, CONSUMER, "js pub async data --create" },
    { "cli_kv_put", "kv put", 200, BUCKET },
    { "cli_kv_get", "kv get --randomize 200" /* KEYS */, 500, BUCKET, "kv put" },
};

struct tool {
    pid_t pid;
    int output;
};

/* The tool ends with this process. It gets no environment and no context, which could name other servers. */
static struct tool start(const struct rb_load *load, const char *words, const char *more,
                         uint64_t count)
{
    char line[512];
    char *argv[WORDS_MAX] = { load->command[0] }, *environment[] = { NULL };
    snprintf(line, sizeof(line),
             "--no-context --server nats://%s:%u bench %s %s --msgs %llu --no-progress", load->host,
             load->port, words, more, (unsigned long long)count);
    for (size_t i = 1; i < WORDS_MAX - 1; i++) {
        argv[i] = strtok(i == 1 ? line : NULL, " ");
    }
    pid_t parent = getpid();
    struct tool tool = { .output = memfd_create("nats", MFD_CLOEXEC) };
    if (tool.output < 0 || (tool.pid = fork()) < 0) {
        rb_load_die("starting nats: %s", strerror(errno));
    }
    if (tool.pid == 0) {
        if (prctl(PR_SET_PDEATHSIG, SIGKILL, 0, 0, 0) == 0 && getppid() == parent &&
            dup2(tool.output, 1) == 1 && dup2(tool.output, 2) == 2) {
            execve(argv[0], argv, environment);
        }
        _exit(127);
    }
    return tool;
}

/* The number of "stats: 12,345 msgs/sec"; 0 when the output has no such text. */
static uint64_t parse_rate(const char *output)
{
    const char *at = strstr(output, "stats: ");
    uint64_t rate = 0;
    if (at == NULL) {
        return 0;
    }
    for (at += strlen("stats: "); (*at >= '0' && *at <= '9') || *at == ','; at++) {
        rate = *at == ',' ? rate : rate * 10 + (uint64_t)(*at - '0');
    }
    return strncmp(at, " msgs/sec", strlen(" msgs/sec")) == 0 ? rate : 0;
}

/* Waits for the tool's end and returns its messages per second. A subscriber that misses one meets the deadline. */
static double finish(const struct rb_load *load, struct tool tool)
{
    char output[8192] = "";
    int status = -1;
    bool late = false;
    while (!late && waitpid(tool.pid, &status, WNOHANG) == 0) {
        rb_probe_sleep_until(rb_probe_now_ns() + 2000000u);
        late = rb_probe_now_ns() > load->deadline_ns;
    }
    ssize_t len = pread(tool.output, output, sizeof(output), 0);
    bool whole = len >= 0 && (size_t)len < sizeof(output);
    output[sizeof(output) - 1] = '\0';
    close(tool.output);
    uint64_t rate = parse_rate(output);
    if (status != 0 || !whole || rate == 0 || strcasestr(output, "warning") != NULL) {
        const char *behind_banner = strchr(output, '\n');
        rb_load_die("nats bench %s: %s", late ? "did not end" : "failed",
                    behind_banner != NULL && behind_banner[1] != '\0' ? behind_banner + 1 : output);
    }
    return (double)rate;
}

struct outcome {
    double seconds;
    uint64_t cpu_ns;
};

/* One run on its own, or beside its receiver. */
static struct outcome run(const struct rb_load *load, const struct job *job, const char *more,
                          uint64_t count)
{
    static uint32_t number; /* a subject per run: servers may still know the last receiver */
    char name[32], subject[64];
    struct tool receiver = { 0 };
    if (job->receiver != NULL) {
        struct rb_load at = rb_load_at_receiver(load, 0);
        snprintf(name, sizeof(name), "run%u", ++number);
        snprintf(subject, sizeof(subject), "%s.00000000", name);
        more = subject;
        receiver = start(&at, job->receiver, subject, count + 1);
        rb_load_await_interest(load, name); /* sends that one more */
    }
    uint64_t cpu_ns = rb_load_cpu_ns(load);
    double seconds = (double)count / finish(load, start(load, job->words, more, count));
    if (job->receiver != NULL && strcmp(job->receiver, "sub") == 0) {
        uint64_t published_ns = rb_probe_now_ns();
        (void)finish(load, receiver); /* its own clock began with the extra message */
        seconds += (double)(rb_probe_now_ns() - published_ns) / 1e9;
    } else if (job->receiver != NULL) {
        rb_load_kill_server(receiver.pid); /* a service never ends */
        close(receiver.output);
    }
    return (struct outcome){ seconds, rb_load_cpu_ns(load) - cpu_ns };
}

/* Invariant 2. A consumer's first "consumer_seq" counts its deliveries, repeated ones too. */
static void check_count(const struct rb_load *load, const char *info, uint64_t count)
{
    bool consumer = strcmp(info, CONSUMER) == 0;
    struct rb_js_link link;
    const char *answer;
    rb_js_link_open(load, &link);
    do {
        answer = rb_js_link_api(load, &link, info, "");
    } while (consumer && rb_js_number(answer, strlen(answer), "num_ack_pending") > 0);
    uint64_t seen = rb_js_number(answer, strlen(answer), consumer ? "consumer_seq" : "messages");
    uint64_t last = rb_js_number(answer, strlen(answer), consumer ? "stream_seq" : "last_seq");
    /* A bucket holds less: the second run puts the keys of the first again. */
    if (last != count || (seen != count && strcmp(info, BUCKET) != 0)) {
        rb_load_die("the server counts %llu messages up to sequence %llu, not %llu",
                    (unsigned long long)seen, (unsigned long long)last, (unsigned long long)count);
    }
    rb_js_link_close(&link);
}

static void measure(const struct rb_load *load, const struct job *job)
{
    bool consumes = job->info != NULL && strcmp(job->info, CONSUMER) == 0;
    uint64_t count = load->count, stored = KEYS;
    const char *replicas = load->node_count > 1 ? "--replicas 3" : "";
    if (consumes) {
        count = count > 0 ? count : load->quick ? STORED_QUICK : STORED;
        stored = job->warmup_count + count;
    }
    struct rb_js_link link;
    rb_js_link_open(load, &link); /* waits until the server listens */
    if (job->info != NULL && load->node_count > 1) {
        rb_js_make_stream(load, &link, "file"); /* the tool gives up on a cluster that forms */
    }
    rb_js_link_close(&link);
    rb_load_await_cluster(load);
    if (job->fill != NULL) {
        (void)finish(load, start(load, job->fill, replicas, stored));
        replicas = "";
    }
    struct outcome warmup = run(load, job, replicas, job->warmup_count);
    if (count == 0) {
        double times = (double)load->measure_ns / 1e9 / warmup.seconds;
        count = (uint64_t)((double)job->warmup_count * (times > 1 ? times : 1));
    }
    struct rb_load at = *load;
    if (job->info != NULL) {
        at = rb_load_at(load, rb_load_await_leader(load, job->info));
        rb_js_measure_disk(load);
    }
    struct outcome outcome = run(&at, job, replicas, count);
    if (job->info != NULL) {
        check_count(&at, job->info, job->fill != NULL ? stored : job->warmup_count + count);
    }
    rb_load_print_head(load);
    rb_js_print_disk();
    printf(",\"cpu_ns_per_msg\":%.1f,\"msgs\":%llu,\"msgs_per_s\":%.0f}\n",
           (double)outcome.cpu_ns / (double)count, (unsigned long long)count,
           (double)count / outcome.seconds);
}

void rb_load_cli(const struct rb_load *load)
{
    if (load->command == NULL || load->command[0] == NULL || load->server_pid == 0) {
        rb_load_die("needs -P PID, and after -- the path of the nats tool");
    }
    for (size_t i = 0; i < sizeof(jobs) / sizeof(jobs[0]); i++) {
        if (strcmp(load->shape, jobs[i].shape) == 0) {
            measure(load, &jobs[i]);
            return;
        }
    }
    rb_load_die("no such scenario");
}
