/* inspector.c - see inspector.h.
 *
 * An inspection costs the shards what one scrape of /metrics does. Its period grows with the streams and consumers, so
 * that it takes about the same small share of one core on every server.
 */
#include "server/diagnose/inspector.h"

#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "base/number.h"
#include "base/thread.h"
#include "server/collect/trends.h"
#include "server/diagnose/diagnose_inside.h"
#include "server/diagnose/finding_log.h"
#include "server/monitor/source.h"

#define PERIOD_MS 4000u
#define PERIOD_MAX_MS 60000u
#define ITEM_MS 2u /* added for each stream and consumer */

struct rb_inspector {
    struct rb_diagnosed server;
    struct rb_finding_log *findings;
    pthread_t thread;
    int listener; /* -1: none */
};

/* Returns the time until the next inspection. */
static uint64_t inspect(struct rb_inspector *inspector)
{
    const struct rb_monitor_source *const source = &inspector->server.source;
    struct rb_monitor_view view;
    struct rb_report_request wanted = { .conn_account = -1, .sub_account = -1 };
    if (source->open(source->ctx, &view) != RB_OK) {
        return PERIOD_MS;
    }
    rb_findings_plan(&view, true, &wanted);
    if (rb_findings_collect(source, &view, &wanted) == RB_OK) {
        if (!wanted.js_troubled) {
            rb_trends_add(view.trends, view.report, view.now_ns);
        }
        rb_finding_log_update(inspector->findings, &view);
    }
    const uint64_t item_count = view.jetstream.streams + view.jetstream.consumers;
    source->close(source->ctx, &view);
    return rb_min(PERIOD_MS + ITEM_MS * item_count, PERIOD_MAX_MS);
}

static uint64_t now_ms(void)
{
    return rb_env_system_now() / 1000000;
}

static void *inspector_main(void *arg)
{
    struct rb_inspector *const inspector = arg;
    struct pollfd fds[] = { { .fd = inspector->server.stop_fd, .events = POLLIN },
                            { .fd = inspector->listener, .events = POLLIN } };
    (void)pthread_setname_np(pthread_self(), "inspector");
    for (uint64_t due_ms = now_ms() + PERIOD_MS;;) {
        if (poll(fds, 2, (int)(due_ms - rb_min(now_ms(), due_ms))) < 0) {
            fds[0].revents = fds[1].revents = 0;
        }
        if (fds[0].revents != 0) {
            return NULL;
        }
        if (fds[1].revents != 0 && !rb_diagnose_answer(&inspector->server, inspector->listener)) {
            fds[1].fd = -1; /* the process has no descriptor left: the request waits for a period */
        }
        if (now_ms() >= due_ms) {
            due_ms = inspect(inspector);
            due_ms += now_ms();
            fds[1].fd = inspector->listener;
        }
    }
}

static void free_inspector(struct rb_inspector *inspector)
{
    if (inspector->listener >= 0) {
        (void)close(inspector->listener);
    }
    if (inspector->server.stop_fd >= 0) {
        (void)close(inspector->server.stop_fd);
    }
    rb_finding_log_destroy(inspector->findings);
    rb_node_source_free(&inspector->server.source);
    free(inspector);
}

struct rb_inspector *rb_inspector_start(struct rb_node *node, struct rb_log *log, bool answers,
                                        uint16_t monitor_port)
{
    struct rb_inspector *const inspector = calloc(1, sizeof(*inspector));
    if (inspector != NULL) {
        inspector->server = (struct rb_diagnosed){ .node = node,
                                                   .monitor_port = monitor_port,
                                                   .stop_fd = eventfd(0, EFD_CLOEXEC) };
        inspector->findings = rb_finding_log_create(log);
        inspector->listener = answers ? rb_diagnose_listen(rb_node_id(node)) : -1;
        if (answers && inspector->listener < 0) {
            rb_log_wrn(log, "ringbus --diagnose cannot ask this server: %s", strerror(errno));
        }
        if (inspector->server.stop_fd >= 0 && inspector->findings != NULL &&
            rb_node_source(node, &inspector->server.source) == RB_OK &&
            rb_thread_start_unsignalled(&inspector->thread, inspector_main, inspector,
                                        RB_THREAD_STACK_BYTES)) {
            return inspector;
        }
        free_inspector(inspector);
    }
    rb_log_wrn(log, "Findings are not logged: the system refuses a thread, a descriptor or memory");
    return NULL;
}

void rb_inspector_stop(struct rb_inspector *inspector)
{
    if (inspector != NULL) {
        (void)eventfd_write(inspector->server.stop_fd, 1);
        (void)pthread_join(inspector->thread, NULL);
        free_inspector(inspector);
    }
}
