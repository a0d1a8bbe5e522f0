/* paced.c - latency at a fixed rate: requests to a responder, or acknowledged publishes.
 *
 * 1. A message leaves when it is due, whether or not earlier ones were answered, and its sample counts from that time. So a
 *    server that stalls shows in every message that falls into the stall.
 * 2. One thread sends, responds and receives. How late it sent is part of each sample, and is printed on its own, too.
 */
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>

#include "js_link.h"
#include "probe.h"

#define BODY_BYTES 128
#define SAMPLES 5000
#define SAMPLES_QUICK 500
#define REPLY "reply."

struct pace {
    struct rb_js_link sender, responder; /* responder.fd -1: a stream answers */
    uint64_t start_ns, period_ns;
    uint32_t count, sent, answered;
    uint64_t *samples_ns, *late_ns; /* by the number of the message; 0: not answered yet */
    uint64_t seq;                   /* the last that was acknowledged */
};

static uint64_t due_ns(const struct pace *pace, uint64_t number)
{
    return pace->start_ns + number * pace->period_ns;
}

static void send_due(struct pace *pace)
{
    uint64_t now_ns = rb_probe_now_ns();
    for (; pace->sent < pace->count && due_ns(pace, pace->sent) <= now_ns; pace->sent++) {
        pace->late_ns[pace->sent] = now_ns - due_ns(pace, pace->sent);
        rb_js_link_printf(&pace->sender, "PUB bench.data " REPLY "%u %u\r\n%0*u\r\n", pace->sent,
                          BODY_BYTES, BODY_BYTES, pace->sent);
    }
    rb_js_link_flush(&pace->sender);
}

static void take_answer(struct pace *pace, const struct rb_js_msg *msg)
{
    uint64_t number = strtoull(msg->subject + strlen(REPLY), NULL, 10);
    bool right = msg->head_len == 0 && strncmp(msg->subject, REPLY, strlen(REPLY)) == 0 &&
                 number < pace->sent && pace->samples_ns[number] == 0;
    if (right && pace->responder.fd < 0) {
        right = rb_js_number(msg->body, msg->body_len, "seq") == ++pace->seq;
    } else if (right) {
        right = msg->body_len == BODY_BYTES && strtoull(msg->body, NULL, 10) == number;
    }
    if (!right) {
        rb_load_die("a wrong answer to %.*s: %.*s", (int)msg->subject_len, msg->subject,
                    (int)(msg->head_len + msg->body_len), msg->head);
    }
    pace->samples_ns[number] = rb_probe_now_ns() - due_ns(pace, number);
    pace->answered++;
}

/* Waits until something comes or the next message is due. */
static void receive(const struct rb_load *load, struct pace *pace)
{
    struct pollfd fds[] = { { pace->sender.fd, POLLIN }, { pace->responder.fd, POLLIN } };
    uint64_t now_ns = rb_probe_now_ns();
    uint64_t next_ns = pace->sent < pace->count ? due_ns(pace, pace->sent) : now_ns + 100000000u;
    uint64_t wait_ns = next_ns > now_ns ? next_ns - now_ns : 0;
    struct timespec wait = { (time_t)(wait_ns / 1000000000u), (long)(wait_ns % 1000000000u) };
    struct rb_js_msg msg;
    (void)ppoll(fds, 2, &wait, NULL);
    while (fds[1].revents != 0 && rb_js_link_next(load, &pace->responder, &msg, 0)) {
        rb_js_link_printf(&pace->responder, "PUB %.*s %zu\r\n%.*s\r\n", (int)msg.reply_len,
                          msg.reply, msg.body_len, (int)msg.body_len, msg.body);
    }
    while (fds[0].revents != 0 && rb_js_link_next(load, &pace->sender, &msg, 0)) {
        take_answer(pace, &msg);
    }
}

static void take_samples(const struct rb_load *load, struct pace *pace, uint32_t count)
{
    memset(pace->samples_ns, 0, count * sizeof(pace->samples_ns[0]));
    pace->count = count;
    pace->sent = pace->answered = 0;
    pace->start_ns = rb_probe_now_ns();
    while (pace->answered < count) {
        send_due(pace);
        receive(load, pace);
        rb_load_check_deadline(load);
    }
}

void rb_load_paced(const struct rb_load *load)
{
    uint32_t rate = 0, count = (uint32_t)load->count;
    bool stored = sscanf(load->shape, "paced_js_pub_%u", &rate) == 1;
    if ((!stored && sscanf(load->shape, "paced_request_%u", &rate) != 1) || rate == 0 ||
        rate > 1000000) {
        rb_load_die("the name must end in how many messages are sent per second");
    }
    count = count > 0 ? count : load->quick ? SAMPLES_QUICK : SAMPLES;
    struct pace pace = { .responder.fd = -1,
                         .period_ns = 1000000000u / rate,
                         .samples_ns = calloc(count, sizeof(uint64_t)),
                         .late_ns = calloc(count, sizeof(uint64_t)) };
    if (pace.samples_ns == NULL || pace.late_ns == NULL) {
        rb_load_die("no memory for the samples");
    }
    if (stored) {
        rb_js_link_open_at_stream(load, &pace.sender);
    } else {
        /* The cluster's check talks to the inbox that all links share, so it comes first. */
        struct rb_load at = rb_load_at_receiver(load, 0);
        struct rb_js_msg msg;
        rb_load_await_cluster(load);
        rb_js_link_open(&at, &pace.responder);
        rb_js_link_printf(&pace.responder, "SUB bench.data 2\r\nSUB responder.* 3\r\n");
        rb_js_link_flush(&pace.responder);
        rb_load_await_interest(load, "responder");
        while (rb_js_link_next(load, &pace.responder, &msg, 100)) {
        }
        rb_js_link_open(load, &pace.sender);
    }
    rb_js_link_printf(&pace.sender, "SUB " REPLY "* 2\r\n");
    (void)prctl(PR_SET_TIMERSLACK, 1, 0, 0, 0);
    take_samples(load, &pace, count / 20);
    if (stored) {
        rb_js_measure_disk(load);
    }
    uint64_t cpu_ns = rb_load_cpu_ns(load);
    take_samples(load, &pace, count);
    cpu_ns = rb_load_cpu_ns(load) - cpu_ns;
    rb_load_print_head(load);
    rb_js_print_disk();
    printf(",\"cpu_ns_per_msg\":%.1f,\"samples\":%u", (double)cpu_ns / count, count);
    printf(",\"p50_us\":%.1f", rb_js_percentile_us(pace.samples_ns, count, 50));
    printf(",\"p99_us\":%.1f", rb_js_percentile_us(pace.samples_ns, count, 99));
    printf(",\"p999_us\":%.1f", rb_js_percentile_us(pace.samples_ns, count, 99.9));
    printf(",\"gen_late_p99_us\":%.1f}\n", rb_js_percentile_us(pace.late_ns, count, 99));
    rb_js_link_close(&pace.sender);
    rb_js_link_close(&pace.responder);
    free(pace.samples_ns);
    free(pace.late_ns);
}
