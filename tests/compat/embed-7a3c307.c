/* embed-7a3c307.c - a program written against release 7a3c307: logins with publish rates.
 * The other embed*.c have the rest of the C API.
 *
 *   embed KIT_FOLDER SCRATCH_FOLDER      says what is not as it was; exit code 1 then
 */
#include <ringbus/ringbus.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#define SECOND 1000000000ll
#define PATIENCE (120 * SECOND)
#define CHECK(rule) check((rule), #rule, __LINE__)
#define MESSAGE "PUB a 10\r\nten bytes.\r\n"

static atomic_int wrong;

static void check(bool good, const char *rule, int line)
{
    if (!good) {
        wrong++;
        printf("embed-7a3c307.c:%d: not so: %s\n", line, rule);
    }
}

/** Each limit allows 100 messages a second. */
static void decide(void *ctx, const struct rb_auth_offer *offer, struct rb_auth_ticket *ticket)
{
    (void)ctx;
    const struct rb_auth_grant grant = { .user = offer->user };
    const struct rb_auth_limits limits = {
        .max_publish_rate = strcmp(offer->user, "messages") == 0 ? 100 : 0,
        .max_publish_bytes_rate = strcmp(offer->user, "bytes") == 0 ? 1000 : 0,
    };
    const bool brief = strcmp(offer->user, "brief") == 0;
    CHECK(rb_auth_ticket_accept_limited(ticket, &grant, 0, &(struct rb_auth_limits){ -1, 0 }) ==
          RB_AUTH_BAD_LIMIT);
    CHECK(rb_auth_ticket_accept_limited(ticket, &grant, brief, brief ? NULL : &limits) ==
          RB_AUTH_ANSWERED);
}

static void say(struct rb_connection *connection, const char *text)
{
    size_t written = 0;
    CHECK(rb_connection_write(connection, text, strlen(text), PATIENCE, &written) == RB_IO_OK &&
          written == strlen(text));
}

/** Logs in and publishes. Returns the milliseconds until the server says `text`, or -1. */
static long takes(struct rb_server *server, const char *user, int count, const char *text)
{
    char said[4096];
    size_t have = 0, got = 1;
    struct timespec from, to;
    struct rb_connection *connection = NULL;
    if (rb_server_connect(server, &connection) != RB_IO_OK) {
        return -1;
    }
    snprintf(said, sizeof(said), "CONNECT {\"verbose\":false,\"user\":\"%s\"}\r\n", user);
    clock_gettime(CLOCK_MONOTONIC, &from);
    say(connection, said);
    for (int i = 0; i < count; i++) {
        say(connection, MESSAGE);
    }
    say(connection, "PING\r\n");
    memset(said, 0, sizeof(said));
    while (strstr(said, text) == NULL && got > 0 &&
           rb_connection_read(connection, said + have, sizeof(said) - 1 - have, PATIENCE, &got) ==
               RB_IO_OK) {
        have += got;
    }
    clock_gettime(CLOCK_MONOTONIC, &to);
    rb_connection_close(connection);
    return strstr(said, text) == NULL
               ? -1
               : (to.tv_sec - from.tv_sec) * 1000 + (to.tv_nsec - from.tv_nsec) / 1000000;
}

int main(void)
{
    char error[512];
    struct rb_server_options options = RB_SERVER_OPTIONS_INIT;
    options.local = true;
    options.in_process = true;
    options.config_text = "authorization { timeout: 60 }";
    options.shards = 1;
    options.start_timeout_ns = PATIENCE;
    options.decide = decide;
    struct rb_server *server = rb_server_start(&options, error, sizeof(error));
    if (server == NULL) {
        printf("the server does not start: %s\n", error);
        return 1;
    }
    CHECK(takes(server, "messages", 200, "PONG") >= 800); /* the first 100 pass at once */
    CHECK(takes(server, "bytes", 200, "PONG") >= 800);
    CHECK(takes(server, "free", 5000, "PONG") >= 0);
    CHECK(takes(server, "brief", 0, "User Authentication Expired") >= 0);
    rb_server_stop(server);
    return wrong > 0;
}
