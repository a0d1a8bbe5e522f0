/* embed.c - a program written against release 51561d7: uses each function, field and constant of ringbus.h and auth.h.
 *
 *   embed KIT_FOLDER SCRATCH_FOLDER      says what is not as it was; exit code 1 then
 */
#include <poll.h>
#include <pthread.h>
#include <ringbus/ringbus.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <arpa/inet.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#define SECOND 1000000000ll
#define LIMIT (120 * SECOND)
#define SEED "SUAAAAICAMCAKBQHBAEQUCYMBUHA6EARCIJRIFIWC4MBSGQ3DQOR4H776Y"
#define CHECK(rule) check((rule), #rule, __LINE__)

static int wrong;

static void check(bool good, const char *rule, int line)
{
    if (!good) {
        wrong++;
        printf("embed.c:%d: not so: %s\n", line, rule);
    }
}

/* ------------------------------------------------------------------ a client on a connection inside the process */

struct client {
    struct rb_connection *connection;
    char said[65536];
    size_t len;
};

/** Reads until `text` was said, at most 5 s. Everything said before it is forgotten then. */
static bool hears(struct client *c, const char *text)
{
    for (;;) {
        c->said[c->len] = 0;
        char *at = strstr(c->said, text);
        if (at != NULL) {
            size_t end = (size_t)(at - c->said) + strlen(text);
            memmove(c->said, c->said + end, c->len - end);
            c->len -= end;
            return true;
        }
        size_t got = 0;
        if (c->len + 1 == sizeof(c->said) ||
            rb_connection_read(c->connection, c->said + c->len, sizeof(c->said) - 1 - c->len, LIMIT,
                               &got) != RB_IO_OK ||
            got == 0) {
            printf("waited for \"%s\", heard \"%.300s\"\n", text, c->said);
            return false;
        }
        c->len += got;
    }
}

static bool says(struct client *c, const char *text)
{
    size_t written = 0;
    return rb_connection_write(c->connection, text, strlen(text), LIMIT, &written) == RB_IO_OK &&
           written == strlen(text);
}

static struct client *join(struct rb_server *server, const char *connect)
{
    struct client *c = calloc(1, sizeof(*c));
    CHECK(rb_server_connect(server, &c->connection) == RB_IO_OK && c->connection != NULL);
    CHECK(connect == NULL || says(c, connect));
    return c;
}

static void leave(struct client *c)
{
    rb_connection_close(c->connection);
    free(c);
}

static int dial(const struct sockaddr *address, socklen_t len)
{
    int fd = socket(address->sa_family, SOCK_STREAM, 0);
    if (fd >= 0 && connect(fd, address, len) != 0) {
        close(fd);
        fd = -1;
    }
    return fd;
}

static int dial_port(int port)
{
    struct sockaddr_in a = { .sin_family = AF_INET,
                             .sin_port = htons((uint16_t)port),
                             .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
    return dial((struct sockaddr *)&a, sizeof(a));
}

/** The server's first bytes to whoever connects, after `request` if there is one. */
static bool greets(int fd, const char *request, const char *text)
{
    char got[4096] = "";
    bool good = fd >= 0 && (request == NULL || write(fd, request, strlen(request)) > 0) &&
                read(fd, got, sizeof(got) - 1) > 0 && strstr(got, text) != NULL;
    close(fd);
    return good;
}

/* ------------------------------------------------------------------ what the server logs */

struct lines {
    pthread_mutex_t lock;
    int count[8];
    char all[1 << 20];
    size_t len;
};

static void take_line(void *ctx, int level, const char *line)
{
    struct lines *lines = ctx;
    pthread_mutex_lock(&lines->lock);
    lines->count[level & 7]++;
    if (lines->len + strlen(line) + 2 < sizeof(lines->all)) {
        lines->len += (size_t)sprintf(lines->all + lines->len, "%s\n", line);
    }
    pthread_mutex_unlock(&lines->lock);
}

static bool logged(struct lines *lines, const char *text)
{
    pthread_mutex_lock(&lines->lock);
    bool found = strstr(lines->all, text) != NULL;
    pthread_mutex_unlock(&lines->lock);
    return found;
}

/* ------------------------------------------------------------------ start, publish, store, reload, lame duck */

static void serve(const char *scratch)
{
    static struct lines lines = { .lock = PTHREAD_MUTEX_INITIALIZER };
    char error[512] = "", store[512], path[512], found[600];
    snprintf(store, sizeof(store), "%s/store", scratch);
    snprintf(path, sizeof(path), "%s/socket", scratch);
    struct rb_server_options options = RB_SERVER_OPTIONS_INIT;
    CHECK(options.struct_bytes == sizeof(options) && options.jetstream == RB_JETSTREAM_DEFAULT);
    options.config_text =
        "debug: true\ntrace: true\nlame_duck_grace_period: \"100s\"\nmax_payload: 2000\nwebsocket "
        "{ port: -1, host: 127.0.0.1, no_tls: true }\n";
    options.host = "127.0.0.1";
    options.port = -1;
    options.server_name = "embedded";
    options.unix_socket = path;
    options.monitor_port = -1;
    options.shards = 2;
    options.in_process = true;
    options.start_timeout_ns = LIMIT;
    options.log = take_line;
    options.log_ctx = &lines;
    options.jetstream = RB_JETSTREAM_ON;
    options.store_dir = store;
    struct rb_server *server = rb_server_start(&options, error, sizeof(error));
    CHECK(server != NULL);
    if (server == NULL) {
        printf("%s\n", error);
        return;
    }

    int port = rb_server_port(server), web = 0, monitor = 0;
    snprintf(found, sizeof(found), "nats://127.0.0.1:%d", port);
    CHECK(port > 0 && strcmp(rb_server_client_url(server), found) == 0);
    CHECK(sscanf(rb_server_websocket_url(server), "ws://127.0.0.1:%d", &web) == 1 && web > 0);
    CHECK(sscanf(rb_server_monitor_url(server), "http://127.0.0.1:%d", &monitor) == 1 &&
          monitor > 0);
    snprintf(found, sizeof(found), "%s/jetstream", store);
    CHECK(strcmp(rb_server_store_directory(server), found) == 0);
    CHECK(strlen(rb_server_id(server)) == 56 && rb_server_id(server)[0] == 'N');
    CHECK(strcmp(rb_server_name(server), "embedded") == 0);
    CHECK(strcmp(rb_server_transport(server), "uring") == 0 ||
          strcmp(rb_server_transport(server), "epoll") == 0);
    int major, minor, patch;
    CHECK(sscanf(rb_server_version(), "%d.%d.%d", &major, &minor, &patch) == 3);
    struct sockaddr_un local = { .sun_family = AF_UNIX };
    strncpy(local.sun_path, path, sizeof(local.sun_path) - 1);
    CHECK(greets(dial_port(port), NULL, "INFO {"));
    CHECK(greets(dial((struct sockaddr *)&local, sizeof(local)), NULL, "INFO {"));
    CHECK(greets(dial_port(web), "GET / HTTP/1.1\r\nHost: x\r\n\r\n", "HTTP/1.1 4"));
    CHECK(greets(dial_port(monitor), "GET /healthz HTTP/1.1\r\nHost: x\r\n\r\n", "HTTP/1.1 200"));

    struct client *listener =
        join(server, "CONNECT {\"verbose\":false,\"protocol\":1}\r\nSUB greet.* 1\r\nPING\r\n");
    CHECK(hears(listener, "PONG\r\n"));
    struct client *speaker =
        join(server, "CONNECT {\"verbose\":false}\r\nPUB greet.joe 5\r\nhello\r\nPING\r\n");
    CHECK(hears(speaker, "PONG\r\n"));
    struct pollfd ready = { .fd = rb_connection_fd(listener->connection), .events = POLLIN };
    CHECK(ready.fd >= 0 && poll(&ready, 1, LIMIT / 1000000) == 1);
    CHECK(hears(listener, "MSG greet.joe 1 5\r\nhello\r\n"));
    size_t got = 7;
    CHECK(rb_connection_read(listener->connection, found, sizeof(found), 0, &got) == RB_IO_TIMEOUT);
    CHECK(says(speaker, "SUB answers 1\r\nPUB $JS.API.STREAM.CREATE.S answers "
                        "31\r\n{\"name\":\"S\",\"subjects\":[\"s.>\"]}\r\n"));
    CHECK(hears(speaker, "\"did_create\":true"));
    CHECK(says(speaker, "PUB s.one answers 4\r\nkept\r\n") && hears(speaker, "\"seq\":1}"));

    struct rb_server_metrics metrics;
    memset(&metrics, 0xff, sizeof(metrics));
    rb_server_metrics(server, &metrics, sizeof(metrics));
    CHECK(metrics.connections == 2 && metrics.connections_total >= 4 && metrics.subscriptions >= 2);
    CHECK(metrics.in_messages >= 3 && metrics.in_bytes >= 40 && metrics.out_messages >= 3 &&
          metrics.out_bytes >= 9);
    CHECK(metrics.slow_consumers == 0 && metrics.stale_connections == 0);
    memset(&metrics, 0xff, sizeof(metrics));
    rb_server_metrics(server, &metrics, sizeof(metrics.connections));
    CHECK(metrics.connections == 2 && metrics.connections_total == UINT64_MAX);

    /* An older size of the options is taken, one that is not known refused. A port in use and a store in use are errors. */
    struct rb_server_options other = RB_SERVER_OPTIONS_INIT;
    other.start_timeout_ns = LIMIT;
    other.host = "127.0.0.1";
    other.port = port;
    other.jetstream = RB_JETSTREAM_OFF;
    CHECK(rb_server_start(&other, error, sizeof(error)) == NULL && error[0] != 0);
    other.port = -1;
    other.config_text = "nonsense: 1";
    CHECK(rb_server_start(&other, error, sizeof(error)) == NULL &&
          strstr(error, "nonsense") != NULL);
    other.config_text = NULL;
    other.jetstream = RB_JETSTREAM_ON;
    other.store_dir = store;
    CHECK(rb_server_start(&other, error, sizeof(error)) == NULL && strstr(error, "in use") != NULL);
    other.jetstream = RB_JETSTREAM_OFF;
    other.store_dir = NULL;
    struct rb_server *second = rb_server_start(&other, error, sizeof(error));
    CHECK(second != NULL && rb_server_store_directory(second) == NULL &&
          rb_server_monitor_url(second) == NULL && rb_server_websocket_url(second) == NULL);
    struct rb_connection *none = NULL;
    CHECK(second != NULL && rb_server_connect(second, &none) == RB_IO_OFF);
    rb_server_stop(second);

    CHECK(!rb_server_reload(server, "nonsense: 1", error, sizeof(error)) &&
          strstr(error, "nonsense") != NULL);
    CHECK(
        rb_server_reload(server,
                         "debug: true\ntrace: true\nlame_duck_grace_period: \"100s\"\nmax_payload: "
                         "3000\nwebsocket { port: -1, host: 127.0.0.1, no_tls: true }\n",
                         error, sizeof(error)));
    struct client *later = join(server, NULL);
    CHECK(hears(later, "\"max_payload\":3000"));
    CHECK(rb_server_reload(server, NULL, error, sizeof(error)));
    leave(later);
    later = join(server, NULL);
    CHECK(hears(later, "\"max_payload\":2000"));
    rb_connection_shutdown(later->connection);
    CHECK(rb_connection_read(later->connection, found, 1, SECOND, &got) == RB_IO_CLOSED);
    CHECK(rb_connection_write(later->connection, "x", 1, SECOND, NULL) == RB_IO_CLOSED);
    leave(later);

    CHECK(!rb_server_wait(server, 0));
    CHECK(rb_server_lame_duck(server) && !rb_server_lame_duck(server));
    CHECK(hears(listener, "\"ldm\":true"));
    CHECK(rb_server_connect(server, &none) == RB_IO_OFF);
    leave(speaker);
    CHECK(!rb_server_wait(server, SECOND / 100));
    rb_server_stop(server);
    enum rb_io after = rb_connection_read(listener->connection, found, sizeof(found), 0, &got);
    CHECK(after == RB_IO_CLOSED || (after == RB_IO_OK && got == 0));
    leave(listener);
    CHECK(lines.count[RB_LINE_INF] > 0 && lines.count[RB_LINE_DBG] > 0 &&
          lines.count[RB_LINE_TRC] > 0);
    CHECK(lines.count[RB_LINE_FTL] == 0 &&
          lines.count[RB_LINE_ERR] + lines.count[RB_LINE_WRN] >= 0);

    /* The store stayed; without clients lame duck mode ends at once. */
    options.log = NULL;
    options.config_text = NULL;
    server = rb_server_start(&options, error, sizeof(error));
    CHECK(server != NULL);
    speaker = join(server, "CONNECT {\"verbose\":false}\r\nSUB answers 1\r\nPUB "
                           "$JS.API.STREAM.MSG.GET.S answers 9\r\n{\"seq\":1}\r\n");
    CHECK(hears(speaker, "\"data\":\"a2VwdA==\""));
    leave(speaker);
    CHECK(rb_server_lame_duck(server) && rb_server_wait(server, LIMIT));
    rb_server_stop(server);
    rb_server_stop(NULL);
    rb_connection_close(NULL);
}

/* ------------------------------------------------------------------ an authenticator of the program's own */

struct door {
    struct lines lines;
    pthread_mutex_t lock;
    struct rb_auth_ticket *kept[2]; /* of "later" and "never" */
    int decided;
    bool certificate, ended;
};

static bool texts_equal(const char *a, const char *b)
{
    return a != NULL && strcmp(a, b) == 0;
}

static void decide(void *ctx, const struct rb_auth_offer *offer, struct rb_auth_ticket *ticket)
{
    struct door *door = ctx;
    static const char *const publish[] = { "open.>", "named" }, *const no_publish[] = {
        "open.not"
    };
    static const char *const subscribe[] = { "open.>", "work crew" }, *const no_subscribe[] = {
        "open.shut"
    };
    struct rb_auth_rules rules = { publish, no_publish, subscribe, no_subscribe, 2, 1, 2,
                                   1,       true,       5,         60 * SECOND };
    struct rb_auth_grant grant = { .user = "the-guest", .account = "GUESTS", .rules = &rules };
    pthread_mutex_lock(&door->lock);
    door->decided++;
    CHECK(offer->client_id > 0 && offer->nonce[0] != 0 && rb_auth_ticket_offer(ticket) == offer);
    if (strcmp(offer->user, "guest") == 0) {
        CHECK(strcmp(offer->connection_type, "IN_PROCESS") == 0 && offer->peer_ip[0] == 0 &&
              offer->peer_port == 0);
        CHECK(strcmp(offer->pass, "word") == 0 && strcmp(offer->token, "coin") == 0 &&
              strcmp(offer->name, "me") == 0);
        CHECK(strcmp(offer->lang, "c") == 0 && strcmp(offer->version, "9") == 0 &&
              strcmp(offer->jwt, "e30") == 0);
        CHECK(offer->certificate == NULL && offer->certificate_bytes == 0 &&
              !rb_auth_offer_signed(offer));
        struct rb_auth_grant bad = grant;
        bad.account = "NOWHERE";
        CHECK(rb_auth_ticket_accept(ticket, &bad) == RB_AUTH_UNKNOWN_ACCOUNT);
        bad.account = NULL;
        bad.user = "with\nline";
        CHECK(rb_auth_ticket_accept(ticket, &bad) == RB_AUTH_BAD_NAME);
        static const char *const broken[] = { "a..b" };
        struct rb_auth_rules bad_rules = { .publish_allow = broken, .publish_allow_count = 1 };
        bad.user = NULL;
        bad.rules = &bad_rules;
        CHECK(rb_auth_ticket_accept(ticket, &bad) == RB_AUTH_BAD_SUBJECT);
        CHECK(rb_auth_ticket_accept(ticket, &grant) == RB_AUTH_ANSWERED);
        CHECK(rb_auth_ticket_refuse(ticket, NULL) == RB_AUTH_LATE);
    } else if (strcmp(offer->user, "later") == 0 || strcmp(offer->user, "never") == 0) {
        rb_auth_ticket_keep(ticket);
        door->kept[offer->user[0] == 'n'] = ticket;
    } else if (strcmp(offer->user, "certificate") == 0) {
        CHECK(strcmp(offer->connection_type, "STANDARD") == 0 &&
              strcmp(offer->peer_ip, "127.0.0.1") == 0 && offer->peer_port > 0);
        CHECK(offer->certificate != NULL && offer->certificate_bytes > 300 &&
              offer->certificate[0] == 0x30);
        CHECK(strstr(offer->certificate_subject, "CN=client") != NULL);
        CHECK(offer->email_count == 1 && texts_equal(offer->emails[0], "client@example.com"));
        CHECK(offer->dns_count == 1 && texts_equal(offer->dns_names[0], "client.example.com"));
        CHECK(offer->uri_count == 1 && texts_equal(offer->uris[0], "urn:example:client"));
        door->certificate = true;
        CHECK(rb_auth_ticket_accept(ticket, &(struct rb_auth_grant){ 0 }) == RB_AUTH_ANSWERED);
    } else if (offer->nkey[0] != 0) {
        CHECK(offer->signature[0] != 0);
        CHECK((rb_auth_offer_signed(offer)
                   ? rb_auth_ticket_accept(ticket, &(struct rb_auth_grant){ .user = offer->nkey })
                   : rb_auth_ticket_refuse(ticket, "bad signature")) == RB_AUTH_ANSWERED);
    } else if (strcmp(offer->user, "silent") != 0) {
        CHECK(rb_auth_ticket_refuse(ticket, "not on the list") == RB_AUTH_ANSWERED);
    }
    pthread_mutex_unlock(&door->lock);
}

static struct rb_auth_ticket *kept_ticket(struct door *door, int which)
{
    for (int i = 0; i < LIMIT / 10000000; i++) {
        pthread_mutex_lock(&door->lock);
        struct rb_auth_ticket *ticket = door->kept[which];
        pthread_mutex_unlock(&door->lock);
        if (ticket != NULL) {
            return ticket;
        }
        usleep(10000);
    }
    return NULL;
}

static bool run_peer(const char *command, char *out, int cap)
{
    FILE *peer = popen(command, "r");
    bool good = peer != NULL && fgets(out, cap, peer) != NULL;
    return peer != NULL && pclose(peer) == 0 && good;
}

static void guard(const char *kit)
{
    static struct door door = { .lines.lock = PTHREAD_MUTEX_INITIALIZER,
                                .lock = PTHREAD_MUTEX_INITIALIZER };
    char error[512] = "", text[4096], said[1024] = "";
    /* Only a timed run waits for a login to time out: all others have to be faster than that. */
    const char *checks = getenv("RINGBUS_CHECKS");
    const bool timed = checks != NULL && strcmp(checks, "untimed") != 0;
    snprintf(
        text, sizeof(text),
        "debug: true\naccounts { GUESTS {} }\nauthorization { timeout: %d }\nallow_non_tls: true\n"
        "tls { cert_file: \"%s/tls/server.pem\", key_file: \"%s/tls/server-key.pem\", ca_file: "
        "\"%s/tls/ca.pem\", verify: true, timeout: 60 }\n",
        timed ? 5 : 60, kit, kit, kit);
    struct rb_server_options options = RB_SERVER_OPTIONS_INIT;
    options.config_text = text;
    options.host = "127.0.0.1";
    options.port = -1;
    options.in_process = true;
    options.log = take_line;
    options.log_ctx = &door.lines;
    options.decide = decide;
    options.start_timeout_ns = LIMIT;
    options.decide_ctx = &door;
    struct rb_server *server = rb_server_start(&options, error, sizeof(error));
    CHECK(server != NULL);
    if (server == NULL) {
        printf("%s\n", error);
        return;
    }

    struct client *guest = join(
        server, "CONNECT "
                "{\"verbose\":false,\"user\":\"guest\",\"pass\":\"word\",\"auth_token\":\"coin\","
                "\"name\":\"me\",\"lang\":\"c\",\"version\":\"9\",\"jwt\":\"e30\"}\r\n"
                "SUB open.> 1\r\nSUB work crew 2\r\nPUB open.door 2\r\nin\r\n");
    CHECK(hears(guest, "MSG open.door 1 2\r\nin\r\n"));
    CHECK(says(guest, "PUB open.not 0\r\n\r\n") &&
          hears(guest, "-ERR 'Permissions Violation for Publish to \"open.not\"'"));
    CHECK(says(guest, "SUB open.shut 3\r\n") &&
          hears(guest, "-ERR 'Permissions Violation for Subscription to \"open.shut\"'"));
    CHECK(says(guest, "SUB other 4\r\n") &&
          hears(guest, "-ERR 'Permissions Violation for Subscription to \"other\"'"));
    CHECK(says(guest, "PUB open.ask private.1 0\r\n\r\n") &&
          hears(guest, "MSG open.ask 1 private.1 0\r\n"));
    CHECK(says(guest, "PUB private.1 0\r\n\r\nPUB private.2 0\r\n\r\n") &&
          hears(guest, "-ERR 'Permissions Violation for Publish to \"private."));
    CHECK(guest->said[0] == '2'); /* a reply to what it received is allowed */
    leave(guest);

    struct client *refused = join(server, "CONNECT {\"user\":\"stranger\"}\r\n"),
                  *silent = join(server, "CONNECT {\"user\":\"silent\"}\r\n");
    CHECK(hears(refused, "-ERR 'Authorization Violation'") &&
          hears(silent, "-ERR 'Authorization Violation'"));
    CHECK(logged(&door.lines, "not on the list") && door.lines.count[RB_LINE_ERR] > 0);
    leave(refused);
    leave(silent);

    struct client *never =
        join(server, "CONNECT {\"verbose\":false,\"user\":\"never\"}\r\nPING\r\n");
    struct client *later =
        join(server, "CONNECT {\"verbose\":false,\"user\":\"later\"}\r\nPING\r\n");
    struct rb_auth_ticket *ticket = kept_ticket(&door, 0);
    CHECK(ticket != NULL && strcmp(rb_auth_ticket_offer(ticket)->user, "later") == 0);
    CHECK(rb_auth_ticket_accept(ticket, &(struct rb_auth_grant){
                                            .user = "late", .account = "$G" }) == RB_AUTH_ANSWERED);
    rb_auth_ticket_drop(ticket);
    CHECK(hears(later, "PONG\r\n"));
    leave(later);

    struct client *owner = join(server, NULL);
    CHECK(hears(owner, "\"nonce\":\""));
    char *end = strchr(owner->said, '"');
    snprintf(text, sizeof(text), "python3 -B '%s/peer.py' sign " SEED " '%.*s'", kit,
             (int)(end == NULL ? 0 : end - owner->said), owner->said);
    char key[80] = "", signature[128] = "";
    CHECK(run_peer(text, said, sizeof(said)) && sscanf(said, "%79s %127s", key, signature) == 2);
    snprintf(text, sizeof(text),
             "CONNECT {\"verbose\":false,\"nkey\":\"%s\",\"sig\":\"%s\"}\r\nPING\r\n", key,
             signature);
    CHECK(says(owner, text) && hears(owner, "PONG\r\n"));
    leave(owner);
    struct client *thief = join(server, text); /* another nonce: the signature is worth nothing */
    CHECK(hears(thief, "-ERR 'Authorization Violation'"));
    leave(thief);

    snprintf(text, sizeof(text), "python3 -B '%s/peer.py' tls %d '%s/tls'", kit,
             rb_server_port(server), kit);
    CHECK(run_peer(text, said, sizeof(said)) && strcmp(said, "PONG\n") == 0 && door.certificate);

    ticket = kept_ticket(&door, 1);
    CHECK(ticket != NULL && (!timed || hears(never, "-ERR 'Authentication Timeout'")));
    if (!timed) {
        rb_server_stop(server);
        server = NULL;
    }
    CHECK(rb_auth_ticket_accept(ticket, &(struct rb_auth_grant){ 0 }) == RB_AUTH_LATE);
    rb_auth_ticket_drop(ticket);
    leave(never);
    CHECK(door.decided == 8);
    rb_server_stop(server);
}

/** Constants that programs have compiled in. */
static void constants(void)
{
    const int values[] = { RB_LINE_FTL, RB_LINE_ERR, RB_LINE_WRN,
                           RB_LINE_INF, RB_LINE_DBG, RB_LINE_TRC };
    const int io[] = {
        RB_IO_OK, RB_IO_TIMEOUT, RB_IO_CLOSED, RB_IO_FULL, RB_IO_OFF, RB_IO_NO_MEMORY
    };
    const int auth[] = { RB_AUTH_ANSWERED, RB_AUTH_LATE,        RB_AUTH_UNKNOWN_ACCOUNT,
                         RB_AUTH_BAD_NAME, RB_AUTH_BAD_SUBJECT, RB_AUTH_NO_MEMORY };
    for (int i = 0; i < 6; i++) {
        CHECK(values[i] == i && io[i] == i && auth[i] == i);
    }
    CHECK(RB_JETSTREAM_DEFAULT == 0 && RB_JETSTREAM_ON == 1 && RB_JETSTREAM_OFF == 2);
    CHECK(RB_AUTH_SUBJECTS_MAX >= 4096 && RB_AUTH_SUBJECT_BYTES_MAX >= 1024);
    struct rb_log_opts none = rb_log_opts(NULL, "0"), debug = rb_log_opts("1", NULL),
                       trace = rb_log_opts("2", NULL), monitor = rb_log_opts(NULL, "1");
    CHECK(!none.debug && !none.trace && !none.monitor && debug.debug && !debug.trace &&
          debug.monitor);
    CHECK(trace.debug && trace.trace && trace.monitor && !monitor.debug && !monitor.trace &&
          monitor.monitor);
}

int main(int argc, char **argv)
{
    if (argc != 3) {
        return 2;
    }
    setvbuf(stdout, NULL, _IOLBF, 0);
    constants();
    serve(argv[2]);
    guard(argv[1]);
    return wrong > 0;
}
