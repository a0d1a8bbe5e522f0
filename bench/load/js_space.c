/* js_space.c - the disk space of a quiet store: many keys in one stream, and many small streams. */
#include <ftw.h>
#include <stdio.h>

#include "js_link.h"
#include "probe.h"

#define BODY_BYTES 100
#define FILL_INFLIGHT 2000
#define STREAM_MESSAGES 8
#define MINUTE_NS UINT64_C(60000000000)
#define QUIET_NS UINT64_C(160000000000) /* nats-server saves its index by then, if at all */
#define QUICK_PARTS 4

static uint64_t counted_blocks;

static int count_blocks(const char *path, const struct stat *found, int kind, struct FTW *walk)
{
    counted_blocks += kind == FTW_NS ? 0 : (uint64_t)found->st_blocks;
    return 0;
}

/* As du counts it, for one server. */
static double store_mib(const struct rb_load *load)
{
    counted_blocks = 0;
    if (load->directory == NULL || nftw(load->directory, count_blocks, 16, FTW_PHYS) != 0) {
        rb_load_die("the directory of -D cannot be read");
    }
    return (double)counted_blocks / 2048 / load->node_count;
}

/* Publishes to load->count subjects in turn, and measures. */
static void fill_and_rest(const struct rb_load *load, struct rb_js_link *link, const char *prefix,
                          uint64_t count)
{
    struct rb_js_publish publish = { .subject = prefix,
                                     .subject_count = load->count,
                                     .body_bytes = BODY_BYTES,
                                     .inflight_max = FILL_INFLIGHT,
                                     .count = count,
                                     .any_seq = true };
    (void)rb_js_publish(load, link, &publish);
    rb_js_link_close(link);
    const uint64_t filled_ns = rb_probe_now_ns(), parts = load->quick ? QUICK_PARTS : 1;
    const double busy_mib = store_mib(load);
    rb_probe_sleep_until(filled_ns + MINUTE_NS / parts);
    const double minute_mib = store_mib(load);
    rb_probe_sleep_until(filled_ns + QUIET_NS / parts);
    const double quiet_mib = store_mib(load);
    rb_load_print_head(load);
    printf(",\"quiet_mib\":%.1f,\"minute_mib\":%.1f,\"busy_mib\":%.1f,\"stored\":%llu}\n",
           quiet_mib, minute_mib, busy_mib, (unsigned long long)count);
}

void rb_load_js_space_keys(const struct rb_load *load)
{
    struct rb_js_link link;
    char body[256];
    snprintf(body, sizeof(body),
             "{\"name\":\"KV_B\",\"subjects\":[\"$KV.B.>\"],\"max_msgs_per_subject\":1,"
             "\"discard\":\"new\",\"allow_direct\":true,\"num_replicas\":%u}",
             load->node_count);
    rb_js_link_open(load, &link);
    rb_js_link_insist(load, &link, "STREAM.CREATE.KV_B", body);
    (void)rb_load_await_leader(load, "STREAM.INFO.KV_B");
    rb_js_link_close(&link); /* it has heard those answers */
    rb_js_link_open(load, &link);
    fill_and_rest(load, &link, "$KV.B.key", load->count);
}

void rb_load_js_space_streams(const struct rb_load *load)
{
    struct rb_js_link link;
    char subject[64], body[256];
    rb_js_link_open(load, &link);
    for (uint32_t i = 0; i < load->count; i++) {
        snprintf(subject, sizeof(subject), "STREAM.CREATE.S%u", i);
        snprintf(body, sizeof(body),
                 "{\"name\":\"S%u\",\"subjects\":[\"s.%u\"],\"num_replicas\":%u}", i, i,
                 load->node_count);
        if (i == 0) {
            rb_js_link_insist(load, &link, subject, body);
        } else {
            (void)rb_js_link_api(load, &link, subject, body);
        }
        snprintf(subject, sizeof(subject), "CONSUMER.CREATE.S%u.C", i);
        snprintf(body, sizeof(body),
                 "{\"stream_name\":\"S%u\",\"config\":{\"durable_name\":\"C\",\"ack_policy\":"
                 "\"explicit\"}}",
                 i);
        (void)rb_js_link_api(load, &link, subject, body);
    }
    fill_and_rest(load, &link, "s", load->count * STREAM_MESSAGES);
}
