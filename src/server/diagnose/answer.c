/* answer.c - a server's side of "ringbus --diagnose" (diagnose_inside.h). */
#include <errno.h>
#include <limits.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/utsname.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "ringbus/descriptors.h"
#include "server/diagnose/diagnose_inside.h"
#include "server/monitor/docs.h"
#include "server/monitor/findings.h"
#include "server/monitor/peer_pages.h"
#include "server/shard/shard.h"
#include "server/system/services.h"

#define BACKLOG 16
#define REQUEST_BYTES_MAX 16384
#define TRANSFER_NS (5 * RB_SECOND_NS) /* for the request, and again for the answer */
#define PEERS_NS (3 * RB_SECOND_NS)
#define PEERS_POLL_MS 2

int rb_diagnose_listen(const char *server_id)
{
    struct sockaddr_un addr;
    char name[sizeof(addr.sun_path)];
    (void)snprintf(name, sizeof(name), RB_DIAGNOSE_SOCKET "%s", server_id);
    const socklen_t len = rb_diagnose_address(name, &addr);
    const int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd >= 0 &&
        (bind(fd, (const struct sockaddr *)&addr, len) != 0 || listen(fd, BACKLOG) != 0)) {
        const int failure = errno;
        (void)close(fd);
        errno = failure;
        return -1;
    }
    return fd;
}

/* The connection */

/* False: the time is over, or the server stops. */
static bool await_socket(const struct rb_diagnosed *server, int fd, short events, uint64_t by_ns)
{
    struct pollfd fds[] = { { .fd = server->stop_fd, .events = POLLIN }, { fd, events, 0 } };
    const uint64_t now_ns = rb_env_system_now();
    return now_ns < by_ns && poll(fds, 2, (int)((by_ns - now_ns) / 1000000)) > 0 &&
           fds[0].revents == 0;
}

/* NULL: it is no JSON, too long, or late. */
static json_t *read_request(const struct rb_diagnosed *server, int fd)
{
    char text[REQUEST_BYTES_MAX];
    const uint64_t by_ns = rb_env_system_now() + TRANSFER_NS;
    for (size_t len = 0; len < sizeof(text) && await_socket(server, fd, POLLIN, by_ns);) {
        const ssize_t more = recv(fd, text + len, sizeof(text) - len, 0);
        if (more <= 0) {
            return more == 0 ? json_loadb(text, len, 0, NULL) : NULL;
        }
        len += (size_t)more;
    }
    return NULL;
}

static void send_answer(const struct rb_diagnosed *server, int fd, struct rb_slice rest)
{
    const uint64_t by_ns = rb_env_system_now() + TRANSFER_NS;
    while (rest.len > 0 && await_socket(server, fd, POLLOUT, by_ns)) {
        const ssize_t sent = send(fd, rest.ptr, rest.len, MSG_NOSIGNAL);
        if (sent < 0) {
            return;
        }
        rest = rb_slice_of(rest.ptr + sent, rest.len - (size_t)sent);
    }
}

/* The answer */

/* False, and nothing is written: the request is for another server. */
static bool write_identity(const struct rb_diagnosed *server, const struct rb_monitor_view *view,
                           const json_t *request, struct rb_out *json)
{
    char config[PATH_MAX];
    if (realpath(view->config->config_file, config) == NULL) {
        config[0] = '\0';
    }
    const char *const name = json_string_value(json_object_get(request, "name"));
    const char *const file = json_string_value(json_object_get(request, "config"));
    const json_int_t port = json_integer_value(json_object_get(request, "port"));
    const json_int_t http_port = json_integer_value(json_object_get(request, "http_port"));
    const uint16_t own_port = (uint16_t)atomic_load(&rb_node_shared(server->node)->port);
    if ((name != NULL && strcmp(name, view->server_name) != 0) ||
        (file != NULL && strcmp(file, config) != 0) ||
        (port != 0 && port != own_port && port != view->config->port) ||
        (http_port != 0 && http_port != server->monitor_port)) {
        return false;
    }
    rb_json_object(json);
    rb_json_set_object(json, "server");
    rb_json_set_text(json, "name", view->server_name);
    rb_json_set_uint(json, "port", own_port);
    rb_json_set_uint(json, "http_port", server->monitor_port);
    rb_json_set_text(json, "config", config);
    rb_json_object_end(json);
    return true;
}

/* Writes a document of the monitor under `key`, or the reason under "error". */
static void write_document(struct rb_diagnosed *server, struct rb_monitor_view *view,
                           enum rb_monitor_doc kind, const char *query, const char *key,
                           struct rb_out *json)
{
    struct rb_doc_options options;
    struct rb_doc_error error = { 0 };
    struct rb_report_request wanted;
    struct rb_out text = { .budget = server->source.budget };
    view->report = NULL; /* the next collection frees the last one, also if it fails */
    enum rb_err err =
        rb_doc_from_query(kind, rb_slice_text(query), &options, &error) ? RB_OK : RB_ERR_INVALID;
    if (err == RB_OK && rb_doc_plan(kind, view, &options, &wanted)) {
        err = kind == RB_DOC_DASHBOARDZ
                  ? rb_findings_collect(&server->source, view, &wanted)
                  : server->source.collect(server->source.ctx, &wanted, &view->report);
    }
    if (err == RB_OK && rb_doc_build(kind, view, &options, false, &text, &error) && !text.failed &&
        rb_out_reserve(json, text.len + strlen(key) + 4)) {
        rb_json_opt_raw(json, key, rb_out_slice(&text));
    } else {
        rb_json_set_object(json, "error");
        rb_json_set_text(json, "description",
                         err == RB_ERR_TIMEOUT                  ? "a shard has not answered for 2 s"
                         : err == RB_OK || err == RB_ERR_MEMORY ? RB_PAGE_REFUSED
                                                                : rb_err_text(err));
        rb_json_object_end(json);
    }
    rb_out_deinit(&text);
}

static void write_cluster(struct rb_diagnosed *server, struct rb_monitor_view *view,
                          struct rb_out *json)
{
    struct rb_peer_pages *const peers = rb_ask_peers(server->node, RB_S(""));
    const uint64_t by_ns = rb_env_system_now() + PEERS_NS;
    struct pollfd stop = { .fd = server->stop_fd, .events = POLLIN };
    rb_json_set_array(json, "servers");
    rb_json_object(json);
    rb_json_set_text(json, "name", view->server_name);
    rb_json_set_object(json, "answer");
    write_document(server, view, RB_DOC_DASHBOARDZ, "", "data", json);
    rb_json_object_end(json);
    rb_json_object_end(json);
    if (peers != NULL) {
        while (!rb_peer_pages_settled(peers) && rb_env_system_now() < by_ns &&
               poll(&stop, 1, PEERS_POLL_MS) == 0) {
        }
        rb_peer_pages_write(peers, json);
    }
    json->failed |= peers == NULL;
    rb_peer_pages_release(peers);
    rb_json_array_end(json);
}

static void write_process(const struct rb_diagnosed *server, const struct rb_monitor_view *view,
                          struct rb_out *json)
{
    struct utsname system = { 0 };
    struct statfs volume;
    char text[32];
    (void)uname(&system);
    rb_json_set_object(json, "process");
    rb_json_set_text(json, "kernel", system.release);
    rb_json_set_text(json, "machine", system.machine);
    rb_json_set_text(json, "transport", rb_node_transport(server->node));
    rb_json_set_uint(json, "open_files_max", rb_descriptors_limit());
    if (view->jetstream.enabled && statfs(view->jetstream.directory, &volume) == 0) {
        (void)snprintf(text, sizeof(text), "%#x", (unsigned)volume.f_type);
        rb_json_set_text(json, "file_system", text);
        rb_json_set_uint(json, "disk_bytes", view->jetstream.disk_bytes);
        rb_json_set_uint(json, "disk_free_bytes", view->jetstream.disk_free_bytes);
    }
    rb_json_set_object(json, "refusals");
    for (enum rb_resource resource = 0; resource < RB_RESOURCES; resource++) {
        rb_json_set_object(json, rb_resource_name(resource));
        for (enum rb_growth growth = 0; growth < RB_GROWTHS; growth++) {
            rb_json_opt_uint(json, rb_growth_name(growth),
                             view->shortages->of[resource][growth].count);
        }
        rb_json_object_end(json);
    }
    rb_json_object_end(json);
    rb_json_object_end(json);
}

static void write_details(struct rb_diagnosed *server, struct rb_monitor_view *view,
                          struct rb_out *json)
{
    static const struct {
        enum rb_monitor_doc kind;
        const char *key, *query;
    } documents[] = {
        { RB_DOC_VARZ, "varz", "" },
        { RB_DOC_ROUTEZ, "routez", "" },
        { RB_DOC_JSZ, "jsz", "accounts=1&streams=1&consumers=1&config=1" },
    };
    write_process(server, view, json);
    for (size_t i = 0; i < sizeof(documents) / sizeof(documents[0]); i++) {
        rb_json_set_object(json, documents[i].key);
        write_document(server, view, documents[i].kind, documents[i].query, "data", json);
        rb_json_object_end(json);
    }
}

static void answer_request(struct rb_diagnosed *server, int fd, const json_t *request)
{
    struct rb_monitor_view view;
    struct rb_out json = { .budget = server->source.budget };
    json.failed = server->source.open(server->source.ctx, &view) != RB_OK;
    if (!json.failed) {
        rb_process_usage_read(&server->usage, view.now_ns);
        view.cpu_percent = server->usage.cpu_percent;
        view.rss_bytes = server->usage.rss_bytes;
        if (write_identity(server, &view, request, &json)) {
            write_cluster(server, &view, &json);
            if (json_is_true(json_object_get(request, "report"))) {
                write_details(server, &view, &json);
            }
            rb_json_object_end(&json);
        } else {
            rb_out_puts(&json, "{}");
        }
        server->source.close(server->source.ctx, &view);
    }
    send_answer(server, fd,
                json.failed ? RB_S("{\"error\":\"it is stopping, or lacks the memory to answer\"}")
                            : rb_out_slice(&json));
    rb_out_deinit(&json);
}

bool rb_diagnose_answer(struct rb_diagnosed *server, int listener)
{
    struct ucred peer;
    socklen_t len = sizeof(peer);
    const int fd = accept4(listener, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK);
    if (fd < 0) {
        return errno == EAGAIN || errno == ECONNABORTED;
    }
    if (getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &len) != 0 ||
        (peer.uid != 0 && peer.uid != geteuid())) {
        send_answer(server, fd, RB_S("{\"error\":\"it answers only root and its own user\"}"));
    } else {
        json_t *const request = read_request(server, fd);
        if (json_is_object(request)) {
            answer_request(server, fd, request);
        }
        json_decref(request);
    }
    (void)close(fd);
    return true;
}
