/* js_heavy.c - JetStream under heavy loads: eight busy streams, and large messages. */
#include <pthread.h>
#include <stdio.h>

#include "js_link.h"
#include "probe.h"

#define STREAMS 8u
#define STREAM_BODY_BYTES 128
#define STREAM_INFLIGHT 100
#define LARGE_BYTES (512u << 20)
#define LARGE_BYTES_QUICK (32u << 20)
#define WRITE_BEHIND_NS 1000000000u

static void print_flow(const struct rb_load *load, uint64_t count, uint64_t cpu_ns,
                       uint64_t wall_ns)
{
    rb_load_print_head(load);
    rb_js_print_disk();
    printf(",\"cpu_ns_per_msg\":%.1f,\"msgs\":%llu,\"msgs_per_s\":%.0f,\"server_cores\":%.2f",
           (double)cpu_ns / (double)count, (unsigned long long)count,
           (double)count / (double)wall_ns * 1e9, (double)cpu_ns / (double)wall_ns);
}

/* ---- eight streams ---- */

struct publisher {
    struct rb_load load; /* seen from the leader of its stream */
    struct rb_js_link link;
    char subject[16], reply[16];
    pthread_t thread;
    uint64_t time_ns, count;
};

static void *publisher_main(void *arg)
{
    struct publisher *publisher = arg;
    struct rb_js_publish publish = { .subject = publisher->subject,
                                     .reply = publisher->reply,
                                     .body_bytes = STREAM_BODY_BYTES,
                                     .inflight_max = STREAM_INFLIGHT,
                                     .time_ns = publisher->time_ns };
    publisher->count = rb_js_publish(&publisher->load, &publisher->link, &publish);
    return NULL;
}

/* The number of acknowledged messages. */
static uint64_t publish_all(struct publisher publishers[STREAMS], uint64_t time_ns)
{
    uint64_t count = 0;
    for (uint32_t i = 0; i < STREAMS; i++) {
        publishers[i].time_ns = time_ns;
        if (pthread_create(&publishers[i].thread, NULL, publisher_main, &publishers[i]) != 0) {
            rb_load_die("no thread");
        }
    }
    for (uint32_t i = 0; i < STREAMS; i++) {
        pthread_join(publishers[i].thread, NULL);
        count += publishers[i].count;
    }
    return count;
}

/* The publishers connect last: all links hear the answers of the API. */
static void open_publishers(const struct rb_load *load, struct publisher publishers[STREAMS])
{
    struct rb_js_link link;
    char subject[64], body[128];
    rb_js_link_open(load, &link);
    for (uint32_t i = 0; i < STREAMS; i++) {
        snprintf(subject, sizeof(subject), "STREAM.CREATE.S%u", i);
        snprintf(body, sizeof(body),
                 "{\"name\":\"S%u\",\"subjects\":[\"s%u\"],\"num_replicas\":%u}", i, i,
                 load->node_count);
        if (i == 0 && load->node_count > 1) {
            rb_js_link_insist(load, &link, subject, body);
        } else {
            (void)rb_js_link_api(load, &link, subject, body);
        }
    }
    rb_js_link_close(&link);
    for (uint32_t i = 0; i < STREAMS; i++) {
        snprintf(subject, sizeof(subject), "STREAM.INFO.S%u", i);
        publishers[i].load = rb_load_at(load, rb_load_await_leader(load, subject));
    }
    for (uint32_t i = 0; i < STREAMS; i++) {
        struct publisher *publisher = &publishers[i];
        snprintf(publisher->subject, sizeof(publisher->subject), "s%u", i);
        snprintf(publisher->reply, sizeof(publisher->reply), "ack.%u", i);
        rb_js_link_open(&publisher->load, &publisher->link);
        rb_js_link_printf(&publisher->link, "SUB %s 2\r\n", publisher->reply);
    }
}

void rb_load_js_streams(const struct rb_load *load)
{
    static struct publisher publishers[STREAMS];
    static struct rb_probe_threads threads[RB_LOAD_NODES_MAX];
    open_publishers(load, publishers);
    (void)publish_all(publishers, load->warmup_ns);
    rb_js_measure_disk(load);
    for (uint32_t i = 0; i < load->node_count; i++) {
        rb_probe_read_threads(load->nodes[i].pid, &threads[i]);
    }
    uint64_t start_ns = rb_probe_now_ns(), cpu_ns = rb_load_cpu_ns(load);
    uint64_t count = publish_all(publishers, load->measure_ns);
    uint64_t wall_ns = rb_probe_now_ns() - start_ns;
    cpu_ns = rb_load_cpu_ns(load) - cpu_ns;
    double busiest = 0;
    for (uint32_t i = 0; i < load->node_count; i++) {
        double share = rb_probe_busiest_share(load->nodes[i].pid, &threads[i]);
        busiest = share > busiest ? share : busiest;
    }
    print_flow(load, count, cpu_ns, wall_ns);
    printf(",\"busiest_thread_percent\":%.1f}\n", busiest * 100);
    for (uint32_t i = 0; i < STREAMS; i++) {
        rb_js_link_close(&publishers[i].link);
    }
}

/* ---- large messages ---- */

/* No warm-up: what it left to be written would count as written for the measured messages. */
void rb_load_js_large(const struct rb_load *load)
{
    uint32_t kib = 0, inflight = 0;
    if (sscanf(load->shape, "js_large_%uk_%u", &kib, &inflight) != 2 || kib == 0 || kib > 1024 ||
        inflight == 0) {
        rb_load_die("the name must end in <size>k_<publishes in flight>");
    }
    uint32_t total_bytes = load->quick ? LARGE_BYTES_QUICK : LARGE_BYTES;
    struct rb_js_publish publish = { .subject = "bench.data",
                                     .body_bytes = kib << 10,
                                     .inflight_max = inflight,
                                     .count = load->count > 0 ? load->count
                                                              : total_bytes / (kib << 10) };
    struct rb_js_link link;
    uint64_t written[RB_LOAD_NODES_MAX];
    uint32_t leader = rb_js_link_open_at_stream(load, &link);
    rb_js_measure_disk(load);
    for (uint32_t i = 0; i < load->node_count; i++) {
        written[i] = rb_probe_written_bytes(load->nodes[i].pid);
    }
    uint64_t start_ns = rb_probe_now_ns(), cpu_ns = rb_load_cpu_ns(load);
    uint64_t count = rb_js_publish(load, &link, &publish);
    uint64_t wall_ns = rb_probe_now_ns() - start_ns;
    rb_js_link_close(&link);
    /* The slower follower's work counts, too. */
    (void)rb_load_await_leader(load, "STREAM.INFO.BENCH");
    rb_probe_sleep_until(rb_probe_now_ns() + WRITE_BEHIND_NS);
    cpu_ns = rb_load_cpu_ns(load) - cpu_ns;
    double per_byte[RB_LOAD_NODES_MAX] = { 0 }, most = 0;
    for (uint32_t i = 0; i < load->node_count; i++) {
        per_byte[i] = (double)(rb_probe_written_bytes(load->nodes[i].pid) - written[i]) /
                      (double)(count * publish.body_bytes);
        if (per_byte[i] < 0.9) {
            rb_load_die("server %u wrote %.2f bytes per byte: a tmpfs, or a replica is behind",
                        i + 1, per_byte[i]);
        }
        most = per_byte[i] > most ? per_byte[i] : most;
    }
    print_flow(load, count, cpu_ns, wall_ns);
    printf(",\"written_per_byte\":%.2f,\"leader_written_per_byte\":%.2f", most, per_byte[leader]);
    for (uint32_t i = 1; i < load->node_count; i++) {
        printf(",\"follower%u_written_per_byte\":%.2f", i,
               per_byte[(leader + i) % load->node_count]);
    }
    printf("}\n");
}
