/* floor.c - the least that a durable acknowledgement costs on this machine (README.md, "The floor").
 *
 *   ringbus_floor FILE PORT [FOLLOWER_PORT...]
 *
 *   read all sockets that have input -> send it to the followers -> one durable write -> one follower's answer -> answer
 *
 * It keeps no index and checks nothing, and gives every request the same answer. A follower is a floor of its own, to
 * which the leader publishes each batch as one message.
 */
#include <arpa/inet.h>
#include <err.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/uio.h>
#include <unistd.h>

static constexpr size_t BLOCK_BYTES = 4096;
static constexpr size_t BUFFER_BYTES = 1 << 16;
static constexpr size_t FILE_BYTES = 16 << 20;
static constexpr int PEERS_MAX = 128;
static constexpr int FOLLOWERS_MAX = 4;
static constexpr int DIALS_MAX = 1000;
static constexpr char GREETING[] =
    "INFO {\"version\":\"2.15.4\",\"headers\":true,\"max_payload\":8192}\r\n";
/* Clients take it for a PubAck, and for the info of a stream. */
static constexpr char ANSWER[] = "{\"stream\":\"S\",\"seq\":1,\"config\":{\"name\":\"S\"}}";

/* By descriptor. */
static struct peer {
    char input[BUFFER_BYTES], output[BUFFER_BYTES];
    int sid;
    size_t input_len, output_len;
} peers[PEERS_MAX];

static struct {
    struct pollfd sockets[FOLLOWERS_MAX];
    uint64_t line_counts[FOLLOWERS_MAX]; /* the greeting has one line, and each answer two */
    uint64_t batch_count;
    int count;
} followers;

alignas(BLOCK_BYTES) static char batch[FILE_BYTES];
static size_t batch_len;

static long need(long result, const char *what)
{
    if (result < 0) {
        err(1, "%s", what);
    }
    return result;
}

static struct sockaddr_in address_of(const char *port)
{
    return (struct sockaddr_in){ .sin_family = AF_INET,
                                 .sin_port = htons((uint16_t)atoi(port)),
                                 .sin_addr = { htonl(INADDR_LOOPBACK) } };
}

/* Accepted sockets inherit the option. */
static int make_socket(void)
{
    const int fd = (int)need(socket(AF_INET, SOCK_STREAM, 0), "socket");
    need(setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){ 1 }, sizeof(int)), "TCP_NODELAY");
    return fd;
}

static void add_follower(const char *port)
{
    const struct sockaddr_in address = address_of(port);
    const int fd = make_socket();
    for (int i = 0; connect(fd, (const struct sockaddr *)&address, sizeof(address)) != 0; i++) {
        need(i < DIALS_MAX ? usleep(10'000) : -1, "connect");
    }
    followers.sockets[followers.count++] = (struct pollfd){ .fd = fd, .events = POLLIN };
}

static void send_to_followers(void)
{
    char head[48];
    const struct iovec parts[] = {
        { head, (size_t)snprintf(head, sizeof(head), "PUB log ack %zu\r\n", batch_len) },
        { batch, batch_len },
        { (char[]){ "\r\n" }, 2 },
    };
    for (int i = 0; i < followers.count; i++) {
        need(writev(followers.sockets[i].fd, parts, _Countof(parts)), "writev");
    }
    followers.batch_count++;
}

static void await_a_follower(void)
{
    for (bool has_answered = false; !has_answered;) {
        need(poll(followers.sockets, (nfds_t)followers.count, -1), "poll");
        for (int i = 0; i < followers.count; i++) {
            char text[4096];
            const ssize_t len = followers.sockets[i].revents == 0
                                    ? 0
                                    : read(followers.sockets[i].fd, text, sizeof(text));
            if (followers.sockets[i].revents != 0 && len <= 0) {
                errx(1, "a follower has ended");
            }
            for (ssize_t at = 0; at < len; at++) {
                followers.line_counts[i] += text[at] == '\n';
            }
            has_answered |= followers.line_counts[i] > 2 * followers.batch_count;
        }
    }
}

[[gnu::format(printf, 2, 3)]] static void answer(struct peer *peer, const char *format, ...)
{
    const size_t room = BUFFER_BYTES - peer->output_len;
    va_list arguments;
    va_start(arguments, format);
    const size_t len = (size_t)vsnprintf(peer->output + peer->output_len, room, format, arguments);
    va_end(arguments);
    if (len >= room) {
        errx(1, "a client does not wait for its answers");
    }
    peer->output_len += len;
}

/* Returns the end of the operation at `line`; nullptr: it has not arrived whole. */
static const char *take_operation(struct peer *peer, const char *line, const char *end)
{
    const char *const line_end = memchr(line, '\n', (size_t)(end - line));
    if (line_end == nullptr) {
        return nullptr;
    }
    const char *const body = line_end + 1, *const last = memrchr(line, ' ', (size_t)(body - line));
    if (memcmp(line, "PING", 4) == 0) {
        answer(peer, "PONG\r\n");
    } else if (memcmp(line, "SUB ", 4) == 0) {
        peer->sid = atoi(last);
    } else if (memcmp(line, "PUB ", 4) == 0) {
        const size_t len = strtoul(last, nullptr, 10);
        if (len + 2 > (size_t)(end - body)) {
            return nullptr;
        }
        const char *const reply = memrchr(line, ' ', (size_t)(last - line));
        memcpy(batch + batch_len, line, (size_t)(body - line) + len);
        batch_len += (size_t)(body - line) + len;
        answer(peer, "MSG%.*s %d %zu\r\n%s\r\n", (int)(last - reply), reply, peer->sid,
               sizeof(ANSWER) - 1, ANSWER);
        return body + len + 2;
    }
    return body;
}

static void take_input(int fd)
{
    struct peer *const peer = &peers[fd];
    const ssize_t len = read(fd, peer->input + peer->input_len, BUFFER_BYTES - peer->input_len);
    if (len <= 0) {
        peer->input_len = 0;
        close(fd);
        return;
    }
    const char *at = peer->input, *const end = at + peer->input_len + len;
    for (const char *next; (next = take_operation(peer, at, end)) != nullptr;) {
        at = next;
    }
    peer->input_len = (size_t)(end - at);
    memmove(peer->input, at, peer->input_len);
}

static void watch(int poller, int fd)
{
    struct epoll_event event = { .events = EPOLLIN, .data.fd = fd };
    need(fd < PEERS_MAX ? epoll_ctl(poller, EPOLL_CTL_ADD, fd, &event) : -1, "too many clients");
}

static void commit(int file)
{
    static size_t offset;
    const size_t len = (batch_len + BLOCK_BYTES - 1) / BLOCK_BYTES * BLOCK_BYTES;
    offset = offset + len > FILE_BYTES ? 0 : offset;
    if (followers.count > 0) {
        send_to_followers();
    }
    offset += (size_t)need(pwrite(file, batch, len, (off_t)offset), "pwrite");
    if (followers.count > 0) {
        await_a_follower();
    }
    batch_len = 0;
}

int main(int argc, char **argv)
{
    if (argc < 3 || argc > 3 + FOLLOWERS_MAX) {
        errx(2, "usage: ringbus_floor FILE PORT [FOLLOWER_PORT...]");
    }
    const int file =
        (int)need(open(argv[1], O_CREAT | O_WRONLY | O_DIRECT | O_DSYNC, 0600), argv[1]);
    need(write(file, batch, FILE_BYTES), "write"); /* so that no later write allocates */
    for (int i = 3; i < argc; i++) {
        add_follower(argv[i]);
    }
    const struct sockaddr_in address = address_of(argv[2]);
    const int listener = make_socket(), poller = (int)need(epoll_create1(0), "epoll_create1");
    need(bind(listener, (const struct sockaddr *)&address, sizeof(address)), "bind");
    need(listen(listener, PEERS_MAX), "listen");
    watch(poller, listener);
    for (;;) {
        struct epoll_event events[PEERS_MAX];
        const int count = epoll_wait(poller, events, PEERS_MAX, -1);
        for (int i = 0; i < count; i++) {
            if (events[i].data.fd == listener) {
                const int fd = (int)need(accept(listener, nullptr, nullptr), "accept");
                watch(poller, fd);
                (void)send(fd, GREETING, sizeof(GREETING) - 1, MSG_NOSIGNAL);
            } else {
                take_input(events[i].data.fd);
            }
        }
        if (batch_len > 0) {
            commit(file);
        }
        for (int i = 0; i < count; i++) {
            struct peer *const peer = &peers[events[i].data.fd];
            if (peer->output_len > 0) {
                (void)send(events[i].data.fd, peer->output, peer->output_len, MSG_NOSIGNAL);
                peer->output_len = 0;
            }
        }
    }
}
