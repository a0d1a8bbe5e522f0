/* embed-967e7b5.c - a program written against release 967e7b5: certificates as texts, the port for
 * routes, MQTT's URL, and logins that expire. The other embed*.c have the rest of the C API.
 *
 *   embed KIT_FOLDER SCRATCH_FOLDER      says what is not as it was; exit code 1 then
 */
#include <arpa/inet.h>
#include <ringbus/ringbus.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#define SECOND 1000000000ll
#define PATIENCE 120 /* seconds */
#define CHECK(rule) check((rule), #rule, __LINE__)
#define SAYS(port, request, text) says(port, request, sizeof(request) - 1, text)

static int wrong;
static const char *kit;

static void check(bool good, const char *rule, int line)
{
    if (!good) {
        wrong++;
        printf("embed-967e7b5.c:%d: not so: %s\n", line, rule);
    }
}

static const char *pem(const char *name, char out[2048])
{
    char path[512];
    snprintf(path, sizeof(path), "%s/tls/%s.pem", kit, name);
    FILE *file = fopen(path, "r");
    if (file == NULL) {
        perror(path);
        exit(1);
    }
    out[fread(out, 1, 2047, file)] = 0;
    fclose(file);
    return out;
}

static int port_of(const char *url)
{
    return url == NULL ? 0 : atoi(strrchr(url, ':') + 1);
}

/** Sends a request, and reads until the answer has `text`. */
static bool says(int port, const char *request, size_t len, const char *text)
{
    char said[1 << 15] = "";
    struct sockaddr_in address = { .sin_family = AF_INET,
                                   .sin_port = htons((uint16_t)port),
                                   .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
    struct timeval patience = { .tv_sec = PATIENCE };
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &patience, sizeof(patience));
    if (connect(fd, (struct sockaddr *)&address, sizeof(address)) == 0 &&
        write(fd, request, len) == (ssize_t)len) {
        size_t have = 0;
        ssize_t got;
        while (strstr(said, text) == NULL &&
               (got = read(fd, said + have, sizeof(said) - 1 - have)) > 0) {
            have += (size_t)got;
        }
    }
    close(fd);
    return strstr(said, text) != NULL;
}

static struct rb_server *start(struct rb_server_options options, const char *name)
{
    char error[512] = "";
    options.server_name = name;
    options.host = "127.0.0.1";
    options.port = -1;
    options.monitor_port = -1;
    options.shards = 1;
    options.start_timeout_ns = PATIENCE * SECOND;
    struct rb_server *server = rb_server_start(&options, error, sizeof(error));
    if (server == NULL) {
        printf("%s does not start: %s\n", name, error);
        exit(1);
    }
    return server;
}

/** Two servers get a route, and a client with a certificate is served; no server reads a file. */
static void texts(void)
{
    char cert[2048], key[2048], ca[2048], route[64], command[1200];
    struct rb_server_options options = RB_SERVER_OPTIONS_INIT;
    options.cluster_name = "inside";
    options.cluster_host = "127.0.0.1";
    options.cluster_port = -1;
    options.cluster_tls_timeout_ns = 17 * SECOND;
    options.tls_cert_pem = options.cluster_cert_pem = pem("server", cert);
    options.tls_key_pem = options.cluster_key_pem = pem("server-key", key);
    options.tls_ca_pem = options.cluster_ca_pem = pem("ca", ca);
    struct rb_server *first = start(options, "first");
    snprintf(route, sizeof(route), "nats://127.0.0.1:%d", rb_server_cluster_port(first));
    options.cluster_routes = route;
    struct rb_server *second = start(options, "second");
    const int monitor = port_of(rb_server_monitor_url(first));
    bool routed = false;
    for (int i = 0; i < PATIENCE * 20 && !routed; i++) {
        usleep(50000);
        routed = SAYS(monitor, "GET /routez HTTP/1.0\r\n\r\n", "\"second\"");
    }
    CHECK(routed);
    CHECK(SAYS(monitor, "GET /varz HTTP/1.0\r\n\r\n", "\"tls_timeout\": 17"));
    CHECK(SAYS(monitor, "GET /varz HTTP/1.0\r\n\r\n", "    \"tls_verify\": true")); /* of routes */
    CHECK(SAYS(rb_server_port(first), "", "\"tls_verify\":true"));
    snprintf(command, sizeof(command), "python3 -B '%s/peer.py' tls %d '%s/tls' | grep -q PONG",
             kit, rb_server_port(first), kit);
    CHECK(system(command) == 0);
    CHECK(rb_server_mqtt_url(first) == NULL);
    rb_server_stop(second);
    rb_server_stop(first);
}

static void decide(void *ctx, const struct rb_auth_offer *offer, struct rb_auth_ticket *ticket)
{
    (void)ctx;
    const struct rb_auth_grant grant = { .user = "guest" };
    rb_auth_ticket_accept_for(ticket, &grant, strcmp(offer->connection_type, "MQTT") == 0 ? 0 : 1);
}

/** A NATS client may stay for a second, an MQTT client for ever. */
static void logins(const char *scratch)
{
    struct rb_server_options options = RB_SERVER_OPTIONS_INIT;
    options.config_text = "mqtt { listen: \"127.0.0.1:-1\", js_api_timeout: \"20s\" }";
    options.jetstream = RB_JETSTREAM_ON;
    options.store_dir = scratch;
    options.decide = decide;
    struct rb_server *server = start(options, "logins");
    const char *url = rb_server_mqtt_url(server);
    CHECK(url != NULL && strncmp(url, "mqtt://127.0.0.1:", 17) == 0);
    CHECK(SAYS(port_of(url), "\x10\x0d\0\4MQTT\4\2\0\0\0\1x", "\x20\2")); /* CONNECT, CONNACK */
    CHECK(SAYS(rb_server_port(server), "CONNECT {}\r\nPING\r\n", "User Authentication Expired"));
    CHECK(rb_server_cluster_port(server) == 0);
    rb_server_stop(server);
}

int main(int argc, char **argv)
{
    if (argc != 3) {
        return 2;
    }
    setvbuf(stdout, NULL, _IOLBF, 0);
    kit = argv[1];
    texts();
    logins(argv[2]);
    return wrong > 0;
}
