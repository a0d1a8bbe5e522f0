/* embed-e4f690b.c - a program written against release e4f690b: more options of TLS, a reload with new
 * options, `local`, and a client's chain. The other embed*.c have the rest of the C API.
 *
 *   embed KIT_FOLDER SCRATCH_FOLDER      says what is not as it was; exit code 1 then
 */
#include <arpa/inet.h>
#include <ringbus/ringbus.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#define SECOND 1000000000ll
#define PATIENCE 120 /* seconds */
#define CHECK(rule) check((rule), #rule, __LINE__)
#define SUITES "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"

static atomic_int wrong;
static const char *kit;
static char cert[2048], key[2048], ca[2048], error[512];

static void check(bool good, const char *rule, int line)
{
    if (!good) {
        wrong++;
        printf("embed-e4f690b.c:%d: not so: %s\n", line, rule);
    }
}

static void read_pem(const char *name, char out[2048])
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
}

static int port_of(const char *url)
{
    return url == NULL ? 0 : atoi(strrchr(url, ':') + 1);
}

/** Sends a request, and reads until the answer has `text` or, without a request, its first line. */
static bool says(int port, const char *request, const char *text)
{
    char said[1 << 15] = "";
    const size_t len = strlen(request);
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
        while (strstr(said, len == 0 ? "\r\n" : text) == NULL &&
               (got = read(fd, said + have, sizeof(said) - 1 - have)) > 0) {
            have += (size_t)got;
        }
    }
    close(fd);
    return strstr(said, text) != NULL;
}

static struct rb_server_options local_options(const char *name)
{
    struct rb_server_options options = RB_SERVER_OPTIONS_INIT;
    options.local = true;
    options.server_name = name;
    options.monitor_port = -1;
    options.shards = 1;
    options.start_timeout_ns = PATIENCE * SECOND;
    return options;
}

/**
 * This release's struct ends with padding behind `local`, which C need not clear. So a later field
 * cannot lie there: struct_bytes would not tell it from what this program has left.
 */
static struct rb_server *try_start(struct rb_server_options options)
{
    const size_t end = offsetof(struct rb_server_options, local) + sizeof(options.local);
    memset((char *)&options + end, 0xa5, -end % sizeof(void *));
    return rb_server_start(&options, error, sizeof(error));
}

static struct rb_server *start(struct rb_server_options options)
{
    struct rb_server *server = try_start(options);
    if (server == NULL) {
        printf("%s does not start: %s\n", options.server_name, error);
        exit(1);
    }
    return server;
}

/** Whether the start fails, and its error names the nonsense in `field`. */
static bool refuses(struct rb_server_options *options, const char **field)
{
    const char *good = *field;
    *field = "nonsense";
    struct rb_server *server = try_start(*options);
    *field = good;
    rb_server_stop(server);
    return server == NULL && strstr(error, "nonsense") != NULL;
}

static void decide(void *ctx, const struct rb_auth_offer *offer, struct rb_auth_ticket *ticket)
{
    const struct rb_auth_der *own = offer->chain;
    CHECK(offer->chain_count >= 1 && own->len == offer->certificate_bytes &&
          memcmp(own->bytes, offer->certificate, own->len) == 0);
    CHECK(offer->timeout_ns > 20 * SECOND && offer->timeout_ns <= 60 * SECOND);
    ++*(atomic_int *)ctx;
    rb_auth_ticket_accept(ticket, &(struct rb_auth_grant){ .user = "guest" });
}

/** A certificate is optional, then required; the callback sees it. */
static void clients(const char *scratch)
{
    char command[1200];
    atomic_int logins = 0;
    struct rb_server_options options = local_options("clients");
    options.config_text = "authorization { timeout: 60 }";
    options.jetstream = RB_JETSTREAM_ON;
    options.store_dir = scratch;
    options.decide = decide;
    options.decide_ctx = &logins;
    options.tls_cert_pem = cert;
    options.tls_key_pem = key;
    options.tls_ca_pem = ca;
    options.tls_verify = RB_VERIFY_OPTIONAL;
    options.tls_min_version = "1.2";
    options.tls_cipher_suites = SUITES;
    options.tls_curves = "X25519,CurveP256";
    CHECK(refuses(&options, &options.tls_min_version));
    CHECK(refuses(&options, &options.tls_cipher_suites));
    CHECK(refuses(&options, &options.tls_curves));
    struct rb_server *server = start(options);
    const int port = rb_server_port(server);
    CHECK(port != 4222 && says(port, "", "\"host\":\"127.0.0.1\""));
    CHECK(rb_server_jetstream_current(server));
    CHECK(!says(port, "", "\"tls_verify\":true"));
    snprintf(command, sizeof(command), "python3 -B '%s/peer.py' tls %d '%s/tls' | grep -q PONG",
             kit, port, kit);
    CHECK(system(command) == 0 && logins == 1);
    options.tls_verify = RB_VERIFY_REQUIRED;
    CHECK(rb_server_reload_options(server, &options, error, sizeof(error)));
    CHECK(says(port, "", "\"tls_verify\":true"));
    options.tls_verify = RB_VERIFY_OPTIONAL;
    options.server_name = "another"; /* needs a restart, so nothing changes */
    CHECK(!rb_server_reload_options(server, &options, error, sizeof(error)) && error[0] != '\0');
    CHECK(rb_server_reload(server, NULL, error, sizeof(error))); /* with the last good options */
    CHECK(says(port, "", "\"tls_verify\":true"));
    rb_server_stop(server);
}

static bool routed(struct rb_server *server, int seconds)
{
    for (int i = 0; i < seconds * 20; i++) {
        usleep(50000);
        if (says(port_of(rb_server_monitor_url(server)), "GET /routez HTTP/1.0\r\n\r\n",
                 "\"first\"")) {
            return true;
        }
    }
    return false;
}

/** A server that expects another name gets no route, until it checks no certificate. */
static void routes(void)
{
    char route[64];
    struct rb_server_options options = local_options("first");
    options.cluster_name = "inside";
    options.cluster_host = "127.0.0.1";
    options.cluster_port = -1;
    options.cluster_cert_pem = cert;
    options.cluster_key_pem = key;
    options.cluster_ca_pem = ca;
    options.cluster_tls_min_version = "1.3";
    options.cluster_tls_cipher_suites = SUITES;
    options.cluster_tls_curves = "CurveP256";
    CHECK(options.tls_verify == RB_VERIFY_DEFAULT);
    CHECK(refuses(&options, &options.cluster_tls_min_version));
    CHECK(refuses(&options, &options.cluster_tls_cipher_suites));
    CHECK(refuses(&options, &options.cluster_tls_curves));
    struct rb_server *first = start(options);
    CHECK(!rb_server_jetstream_current(first));
    snprintf(route, sizeof(route), "nats://127.0.0.1:%d", rb_server_cluster_port(first));
    options.server_name = "second";
    options.cluster_routes = route;
    options.cluster_tls_server_name = "not-in-the-certificate";
    struct rb_server *second = start(options);
    CHECK(!routed(second, 1));
    options.cluster_tls_insecure = true;
    CHECK(rb_server_reload_options(second, &options, error, sizeof(error)));
    CHECK(routed(second, PATIENCE));
    rb_server_stop(second);
    rb_server_stop(first);
}

int main(int argc, char **argv)
{
    if (argc != 3) {
        return 2;
    }
    setvbuf(stdout, NULL, _IOLBF, 0);
    kit = argv[1];
    read_pem("server", cert);
    read_pem("server-key", key);
    read_pem("ca", ca);
    clients(argv[2]);
    routes();
    return wrong > 0;
}
