/* A reload that changes the imports of a large account: in slices, while messages and requests go on to pass them, each once. */
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/steps.h"
#include "limit.h"
#include "node_rig.h"
#include "server/collect/report.h"
#include "server/system/events.h"
#include "test.h"
#include "transport/pipe/pipe.h"

#define SUBS 40000u
#define IMPORTS 3000u
#define TURN_STEPS 20000u /* fewer than subscriptions */

struct fixture {
    struct rb_log log;
    struct rb_node *node;
    struct rb_pipe *importer, *exporter;
    atomic_bool end;
    uint32_t sent;
};

static void say(struct rb_pipe *pipe, const char *text, size_t len)
{
    assert_int_equal(rb_pipe_write(pipe, text, len, LIMIT_NS, NULL), RB_OK);
}

/* Reads one line that is not the server's PING. */
static void hear(struct rb_pipe *pipe, char *line, size_t cap)
{
    for (size_t len = 0, got; len + 1 < cap;) {
        if (rb_pipe_read(pipe, line + len, 1, LIMIT_NS, &got) != RB_OK || got != 1) {
            fail_msg("nothing comes behind \"%.*s\"", (int)len, line);
        }
        line[++len] = '\0';
        if (line[len - 1] == '\n') {
            if (strcmp(line, "PING\r\n") != 0) {
                return;
            }
            len = 0;
        }
    }
    fail_msg("a line is too long");
}

static struct rb_pipe *login(struct fixture *f, const char *user)
{
    char text[16384];
    struct rb_pipe *pipe;
    assert_int_equal(rb_node_connect(f->node, &pipe), RB_OK);
    hear(pipe, text, sizeof(text));
    int len =
        snprintf(text, sizeof(text),
                 "CONNECT {\"verbose\":false,\"user\":\"%s\",\"pass\":\"p\"}\r\nPING\r\n", user);
    say(pipe, text, (size_t)len);
    hear(pipe, text, sizeof(text));
    assert_string_equal(text, "PONG\r\n");
    return pipe;
}

/* B imports from A: everything below "to", a service, and `more` further services. */
static void load(struct fixture *f, struct rb_config *config, uint32_t more)
{
    char error[RB_CONFIG_ERROR_MAX];
    size_t cap = 1000 + 100 * (size_t)more, len;
    char *text = malloc(cap);
    assert_non_null(text);
    len = (size_t)snprintf(text, cap,
                           "write_deadline: \"10m\"\n" /* the importer reads after the reload */
                           "authorization { " LIMIT_TIMEOUT " }\n"
                           "accounts { A { users: [{user: a, password: p}], exports: [{stream: "
                           "\"to.>\"}, {service: \"ask.>\"}] }\n"
                           "B { users: [{user: b, password: p}], imports: [{stream: {account: A, "
                           "subject: \"to.>\"}},\n"
                           "{service: {account: A, subject: \"ask.first\"}}");
    for (uint32_t i = 0; i < more; i++) {
        len += (size_t)snprintf(text + len, cap - len,
                                ", {service: {account: A, subject: \"ask.more.%u\"}}", i);
    }
    len += (size_t)snprintf(text + len, cap - len, "] } }");
    rb_config_defaults(config);
    if (rb_config_load_text(config, "test", rb_slice_of(text, len), error) != RB_OK) {
        fail_msg("%s", error);
    }
    free(text);
    (void)snprintf(config->host, sizeof(config->host), "127.0.0.1");
    config->port = -1;
    config->shards = 2;
}

static void limit_steps(void *shard, void *arg)
{
    rb_steps_limit(*(const uint64_t *)arg);
}

static void limit_all(struct fixture *f, uint64_t steps)
{
    for (uint32_t i = 0; i < 2; i++) {
        assert_int_equal(rb_node_ask(f->node, i, limit_steps, &steps, NULL, LIMIT_NS), RB_OK);
    }
}

/* Publishes numbers in A until the reload is over, as messages and as requests. */
static void *publish(void *arg)
{
    struct fixture *f = arg;
    for (bool last = false; !last; f->sent++) {
        char text[128];
        last = atomic_load(&f->end);
        int len = snprintf(text, sizeof(text), "PUB to.77 8\r\n%08u\r\n", f->sent);
        if (rb_pipe_write(f->exporter, text, (size_t)len, LIMIT_NS, NULL) != RB_OK) {
            abort();
        }
        (void)nanosleep(&(struct timespec){ .tv_nsec = 50000 }, NULL); /* nobody reads meanwhile */
    }
    return NULL;
}

static void hear_numbers(struct fixture *f, uint32_t count)
{
    char line[256], wanted[32];
    for (uint32_t i = 0; i < count; i++) {
        hear(f->importer, line, sizeof(line));
        assert_string_equal(line, "MSG to.77 77 8\r\n");
        hear(f->importer, line, sizeof(line));
        (void)snprintf(wanted, sizeof(wanted), "%08u\r\n", i);
        assert_string_equal(line, wanted);
    }
}

/* A request through an import has one answer. */
static void ask(struct fixture *f, const char *subject)
{
    char text[256], line[256];
    struct rb_pipe *pipe = login(f, "b");
    int len = snprintf(text, sizeof(text), "SUB answer 1\r\nPUB %s answer 2\r\nhi\r\n", subject);
    say(pipe, text, (size_t)len);
    hear(f->exporter, line, sizeof(line)); /* MSG ask... 1 _R_... 2 */
    char reply[128];
    if (sscanf(line, "MSG %*s 1 %127s 2", reply) != 1) {
        fail_msg("%s", line);
    }
    hear(f->exporter, line, sizeof(line));
    assert_string_equal(line, "hi\r\n");
    len = snprintf(text, sizeof(text), "PUB %s 2\r\nyo\r\nPING\r\n", reply);
    say(f->exporter, text, (size_t)len);
    hear(f->exporter, line, sizeof(line)); /* a second request would be here */
    assert_string_equal(line, "PONG\r\n");
    hear(pipe, line, sizeof(line));
    assert_string_equal(line, "MSG answer 1 2\r\n");
    rb_pipe_close(pipe);
}

TEST(large_account_changes_in_slices)
{
    static struct fixture f = { .log = { .fd = -1 } };
    struct rb_config config, changed;
    char error[RB_CONFIG_ERROR_MAX], line[256];
    load(&f, &config, 0);
    struct rb_node_options options = {
        .config = &config, .log = &f.log, .system = &rb_system_account, .in_process = true
    };
    assert_int_equal(node_rig_start(&options, &f.node, error), RB_OK);
    f.importer = login(&f, "b");
    f.exporter = login(&f, "a");
    for (uint32_t i = 0; i < SUBS; i++) {
        int len = snprintf(line, sizeof(line), "SUB to.%u %u\r\n", i, i);
        say(f.importer, line, (size_t)len);
    }
    say(f.importer, "PING\r\n", 6);
    hear(f.importer, line, sizeof(line));
    say(f.exporter, "SUB ask.> 1\r\nPING\r\n", 19);
    hear(f.exporter, line, sizeof(line));
    ask(&f, "ask.first");
    limit_all(&f, TURN_STEPS);
    for (uint32_t more = IMPORTS;; more = 0) { /* more imports, then fewer */
        pthread_t thread;
        f.sent = 0;
        atomic_store(&f.end, false);
        load(&f, &changed, more);
        assert_int_equal(pthread_create(&thread, NULL, publish, &f), 0);
        if (rb_node_reload(f.node, &changed, error) != RB_OK) {
            fail_msg("%s", error);
        }
        rb_config_deinit(&changed);
        atomic_store(&f.end, true);
        assert_int_equal(pthread_join(thread, NULL), 0);
        hear_numbers(&f, f.sent);
        ask(&f, "ask.first");
        if (more == 0) {
            break;
        }
        ask(&f, "ask.more.2999");
    }
    limit_all(&f, 0);
    rb_pipe_close(f.importer);
    rb_pipe_close(f.exporter);
    rb_node_stop(f.node);
    rb_config_deinit(&config);
}
