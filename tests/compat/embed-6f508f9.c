/* embed-6f508f9.c - a program written against release 6f508f9: uses each cluster field of ringbus.h.
 * embed.c has the rest of the C API.
 *
 *   embed KIT_FOLDER SCRATCH_FOLDER      says what is not as it was; exit code 1 then
 */
#include <arpa/inet.h>
#include <ringbus/ringbus.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#define SECOND 1000000000ll
#define PATIENCE 120 /* seconds */
#define CHECK(rule) check((rule), #rule, __LINE__)

static int wrong;
static char cert[512], key[512], ca[512];

static void check(bool good, const char *rule, int line)
{
    if (!good) {
        wrong++;
        printf("embed-6f508f9.c:%d: not so: %s\n", line, rule);
    }
}

static struct sockaddr_in loopback(int port)
{
    return (struct sockaddr_in){ .sin_family = AF_INET,
                                 .sin_port = htons((uint16_t)port),
                                 .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
}

/** A port at which a server may listen, and that the kernel gives to nobody else. */
static int held_port(void)
{
    struct sockaddr_in address = loopback(0);
    socklen_t len = sizeof(address);
    int fd = socket(AF_INET, SOCK_STREAM, 0), on = 1;
    CHECK(setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on)) == 0 &&
          bind(fd, (struct sockaddr *)&address, len) == 0 &&
          getsockname(fd, (struct sockaddr *)&address, &len) == 0);
    return ntohs(address.sin_port);
}

/** What a port says first, or with a `request` all that it answers. Valid until the next call. */
static const char *said_at(int port, const char *request)
{
    static char said[1 << 16];
    struct sockaddr_in address = loopback(port);
    struct timeval patience = { .tv_sec = PATIENCE };
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    size_t len = 0;
    setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &patience, sizeof(patience));
    if (connect(fd, (struct sockaddr *)&address, sizeof(address)) == 0 &&
        (request == NULL || write(fd, request, strlen(request)) > 0)) {
        ssize_t got;
        while ((got = read(fd, said + len, sizeof(said) - 1 - len)) > 0) {
            len += (size_t)got;
            if (request == NULL) {
                break;
            }
        }
    }
    close(fd);
    said[len] = 0;
    return said;
}

/** Waits until a page of the monitor has `text`, which has no blanks: the page's are left out. */
static bool shows(const struct rb_server *server, const char *page, const char *text)
{
    static char packed[1 << 16];
    char request[200];
    int port = atoi(strrchr(rb_server_monitor_url(server), ':') + 1);
    snprintf(request, sizeof(request), "GET %s HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n",
             page);
    for (time_t end = time(NULL) + PATIENCE; time(NULL) < end; usleep(20000)) {
        size_t len = 0;
        for (const char *at = said_at(port, request); *at != 0; at++) {
            if (*at > ' ') {
                packed[len++] = *at;
            }
        }
        packed[len] = 0;
        if (strstr(packed, text) != NULL) {
            return true;
        }
    }
    printf("waited for %s on %s, saw %.300s\n", text, page, packed);
    return false;
}

/** Sends a request inside the process, again each second, until an answer has `text`. */
static bool answers(struct rb_server *server, const char *subject, const char *body,
                    const char *text)
{
    char request[1024], said[1 << 14] = "";
    int len = snprintf(request, sizeof(request),
                       "CONNECT {\"verbose\":false}\r\nSUB answer 1\r\nPUB %s answer %zu\r\n%s\r\n",
                       subject, strlen(body), body);
    for (time_t end = time(NULL) + PATIENCE; time(NULL) < end;) {
        struct rb_connection *connection = NULL;
        if (rb_server_connect(server, &connection) != RB_IO_OK) {
            break;
        }
        size_t have = 0, got = 0;
        said[0] = 0;
        rb_connection_write(connection, request, (size_t)len, SECOND, NULL);
        while (strstr(said, text) == NULL && have + 1 < sizeof(said) &&
               rb_connection_read(connection, said + have, sizeof(said) - 1 - have, SECOND, &got) ==
                   RB_IO_OK &&
               got > 0) {
            have += got;
            said[have] = 0;
        }
        rb_connection_close(connection);
        if (strstr(said, text) != NULL) {
            return true;
        }
    }
    const char *answer = strstr(said, "MSG ");
    printf("waited for %s from %s, heard %.300s\n", text, subject, answer ? answer : "nothing");
    return false;
}

static struct rb_server *start(const struct rb_server_options *options)
{
    char error[512] = "";
    struct rb_server *server = rb_server_start(options, error, sizeof(error));
    if (server == NULL) {
        printf("%s does not start: %s\n", options->server_name, error);
        exit(1);
    }
    return server;
}

/** One route to each other server, with a password and certificates. */
static struct rb_server_options member(const char *name, int port, const char *routes)
{
    struct rb_server_options options = RB_SERVER_OPTIONS_INIT;
    options.host = "127.0.0.1";
    options.port = -1;
    options.monitor_port = -1;
    options.shards = 1;
    options.in_process = true;
    options.start_timeout_ns = PATIENCE * SECOND;
    options.server_name = name;
    options.cluster_name = "inside";
    options.cluster_host = "127.0.0.1";
    options.cluster_port = port;
    options.cluster_routes = routes;
    options.cluster_user = "route";
    options.cluster_pass = "secret";
    options.cluster_cert_file = cert;
    options.cluster_key_file = key;
    options.cluster_ca_file = ca;
    options.cluster_pool_size = -1;
    options.cluster_no_advertise = true;
    return options;
}

static void note_refusal(void *ctx, int level, const char *line)
{
    if (level <= RB_LINE_WRN && strstr(line, "Authorization Violation") != NULL) {
        __atomic_store_n((bool *)ctx, true, __ATOMIC_SEQ_CST);
    }
}

/** A server with another password gets no route. Without being asked it has no JetStream. */
static void stranger(const struct rb_server *known, int port)
{
    bool refused = false;
    char route[100];
    snprintf(route, sizeof(route), "nats://route:guess@127.0.0.1:%d", port);
    struct rb_server_options options = member("stranger", -1, route);
    options.cluster_pass = "guess";
    options.log = note_refusal;
    options.log_ctx = &refused;
    struct rb_server *server = start(&options);
    CHECK(rb_server_store_directory(server) == NULL);
    for (int i = 0; i < PATIENCE * 50 && !__atomic_load_n(&refused, __ATOMIC_SEQ_CST); i++) {
        usleep(20000);
    }
    CHECK(shows(known, "/routez", "\"num_routes\":2,"));
    rb_server_stop(server);
    CHECK(refused);
}

/** Three servers keep a stream, and go on without one of them. */
static void three(const char *scratch)
{
    static const char *const names[] = { "n1", "n2", "n3" };
    const int ports[] = { held_port(), held_port(), held_port() };
    char routes[300], stores[3][512];
    struct rb_server_options options[3];
    struct rb_server *servers[3];
    snprintf(routes, sizeof(routes),
             "nats://route:secret@127.0.0.1:%d,nats://route:secret@127.0.0.1:%d,"
             "nats://route:secret@127.0.0.1:%d",
             ports[0], ports[1], ports[2]);
    for (int i = 0; i < 3; i++) {
        snprintf(stores[i], sizeof(stores[i]), "%s/%s", scratch, names[i]);
        options[i] = member(names[i], ports[i], routes);
        options[i].jetstream = RB_JETSTREAM_ON;
        options[i].store_dir = stores[i];
        servers[i] = start(&options[i]);
    }
    for (int i = 0; i < 3 && wrong == 0; i++) {
        CHECK(shows(servers[i], "/routez", "\"num_routes\":2,"));
        CHECK(shows(servers[i], "/healthz", "\"status\":\"ok\""));
    }
    if (wrong > 0) {
        exit(1);
    }
    const char *info = said_at(rb_server_port(servers[0]), NULL);
    CHECK(strstr(info, "\"cluster\":\"inside\"") != NULL && strstr(info, "connect_urls") == NULL);
    CHECK(shows(servers[0], "/varz", "\"tls_required\":true")); /* clients have no TLS */
    CHECK(shows(servers[0], "/varz", "\"tls_verify\":true"));
    CHECK(shows(servers[0], "/varz", "\"addr\":\"127.0.0.1\""));
    stranger(servers[0], ports[0]);

    CHECK(answers(servers[0], "$JS.API.STREAM.CREATE.S",
                  "{\"name\":\"S\",\"subjects\":[\"s\"],\"num_replicas\":3}", "\"state\":"));
    CHECK(answers(servers[1], "s", "kept", "\"seq\":"));
    rb_server_stop(servers[0]);
    CHECK(answers(servers[2], "s", "more", "\"seq\":"));
    servers[0] = start(&options[0]);
    CHECK(shows(servers[0], "/healthz", "\"status\":\"ok\""));
    CHECK(answers(servers[0], "$JS.API.STREAM.MSG.GET.S", "{\"seq\":1}", "\"a2VwdA==\""));
    CHECK(answers(servers[0], "$JS.API.STREAM.MSG.GET.S", "{\"last_by_subj\":\"s\"}",
                  "\"bW9yZQ==\""));
    for (int i = 0; i < 3; i++) {
        rb_server_stop(servers[i]);
    }
}

/** The fields hold over the cluster block of the configuration, and leave the rest of it. */
static void over_the_block(void)
{
    struct rb_server_options options = RB_SERVER_OPTIONS_INIT;
    CHECK(options.cluster_port == 0 && options.cluster_pool_size == 0 &&
          !options.cluster_no_advertise && options.cluster_advertise == NULL);
    options.config_text = "cluster { name: block, listen: \"127.0.0.1:-1\", pool_size: 5 }";
    options.host = "127.0.0.1";
    options.port = -1;
    options.monitor_port = -1;
    options.shards = 1;
    options.start_timeout_ns = PATIENCE * SECOND;
    options.server_name = "alone";
    options.cluster_name = "field";
    options.cluster_port = held_port();
    options.cluster_advertise = "example.com:6333";
    struct rb_server *server = start(&options);
    CHECK(strstr(said_at(options.cluster_port, NULL), "example.com:6333") != NULL);
    const char *info = said_at(rb_server_port(server), NULL);
    CHECK(strstr(info, "\"cluster\":\"field\"") != NULL);
    CHECK(shows(server, "/varz", "\"pool_size\":5"));
    rb_server_stop(server);
}

int main(int argc, char **argv)
{
    if (argc != 3) {
        return 2;
    }
    setvbuf(stdout, NULL, _IOLBF, 0);
    snprintf(cert, sizeof(cert), "%s/tls/server.pem", argv[1]);
    snprintf(key, sizeof(key), "%s/tls/server-key.pem", argv[1]);
    snprintf(ca, sizeof(ca), "%s/tls/ca.pem", argv[1]);
    three(argv[2]);
    over_the_block();
    return wrong > 0;
}
