/* test_lane_login.c - the login of connections for frames, and what a server does with bad frames: a plain socket
 * speaks as another server of the cluster. */
#include <arpa/inet.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <unistd.h>

#include "cluster/replication/frame.h"
#include "cluster/members/members.h"
#include "replication_rig.h"
#include "limit.h"
#include "test.h"

#define LANE RB_CHANNEL_SNAPSHOTS /* the other server sends nothing on it */

static struct lane_server own, other, plain;
static _Atomic uint32_t met, taken;
static _Atomic uint64_t sender; /* number of `other` */
static _Atomic bool logged;

static void take(void *ctx, struct rb_home_id from, enum rb_channel lane, struct rb_slice frame)
{
    const struct lane_home *home = ctx;
    bool right = home->server == &own && from.node == atomic_load(&sender) && from.home == 1 &&
                 lane == LANE && rb_slice_equal(frame, RB_S("hello"));
    atomic_fetch_add(&taken, right ? 1 : 1000);
}

static void room(void *ctx, struct rb_home_id to, enum rb_channel lane)
{
    (void)ctx;
    (void)to;
    (void)lane;
}

static void changed(void *ctx, uint64_t node, uint32_t home_count)
{
    (void)ctx;
    (void)node;
    atomic_fetch_add(&met, home_count > 0);
}

static void log_line(void *ctx, enum rb_log_level level, const char *message)
{
    (void)ctx;
    if (level == RB_LOG_ERR && strstr(message, "Broken frame from server \"other\"") != NULL) {
        atomic_store(&logged, true);
    }
}

static void wait_for(_Atomic uint32_t *value, uint32_t wanted)
{
    WAIT_UNTIL(atomic_load(value) == wanted);
}

static int setup(void **state)
{
    static const struct rb_replication_user user = { .take = take,
                                                     .room = room,
                                                     .changed = changed };
    char cluster[256];
    (void)state;
    own.log.sink = log_line;
    lane_server_start(&own, "own", 2,
                      "authorization { user: route, password: secret, " LIMIT_TIMEOUT " }", &user);
    (void)snprintf(cluster, sizeof(cluster),
                   "authorization { user: route, password: secret, " LIMIT_TIMEOUT " }, routes [ "
                   "\"nats://route:secret@127.0.0.1:%u\" ]",
                   lane_server_port(&own));
    lane_server_start(&other, "other", 2, cluster, &user);
    atomic_store(&sender, other.number);
    lane_server_start(&plain, "plain", 1, "", NULL);
    wait_for(&met, 4);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    lane_server_stop(&plain);
    lane_server_stop(&other);
    lane_server_stop(&own);
    return 0;
}

TEST_GROUP(.setup = setup, .teardown = teardown);

/* Connections */

static int dial(const struct lane_server *server)
{
    struct sockaddr_in addr = { .sin_family = AF_INET,
                                .sin_port = htons((uint16_t)lane_server_port(server)),
                                .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
    struct timeval limit = { .tv_sec = LIMIT_MS / 1000 };
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    assert_int_equal(connect(fd, (struct sockaddr *)&addr, sizeof(addr)), 0);
    assert_int_equal(setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof(limit)), 0);
    return fd;
}

static void say(int fd, const void *bytes, size_t len)
{
    assert_int_equal(send(fd, bytes, len, MSG_NOSIGNAL), len);
}

/* Returns the bytes read: fewer when the server has closed the connection. */
static size_t hear(int fd, void *bytes, size_t len)
{
    size_t at = 0;
    while (at < len) {
        ssize_t got = recv(fd, (char *)bytes + at, len - at, 0);
        if (got < 0 && errno == EINTR) { /* by the rings of the servers' threads */
            continue;
        }
        if (got < 0 && errno != ECONNRESET) {
            fail_msg("recv: %s", strerror(errno));
        }
        if (got <= 0) {
            break;
        }
        at += (size_t)got;
    }
    return at;
}

/* Reads a line without its end; an empty one when the server has closed the connection. */
static void hear_line(int fd, char line[4096])
{
    size_t len = 0;
    while (len < 4095 && hear(fd, line + len, 1) == 1 && line[len] != '\n') {
        len++;
    }
    line[len > 0 ? len - 1 : 0] = '\0';
}

static bool is_closed(int fd)
{
    char byte;
    return hear(fd, &byte, 1) == 0;
}

/* Logs in with the members that follow; returns the answer. */
static int log_in(const struct lane_server *server, const char *id, const char *members,
                  char answer[4096])
{
    char text[1024];
    int fd = dial(server);
    hear_line(fd, answer);
    assert_int_equal(strncmp(answer, "INFO {", 6), 0);
    assert_true((strstr(answer, "\"ringbus_lanes\":1,\"ringbus_homes\":2") != NULL) ==
                (server != &plain));
    int len = snprintf(text, sizeof(text), "CONNECT {\"name\":\"%s\",\"user\":\"route\",%s}\r\n",
                       id, members);
    say(fd, text, (size_t)len);
    hear_line(fd, answer);
    return fd;
}

static void refused(const struct lane_server *server, const char *id, const char *members,
                    const char *why)
{
    char answer[4096], wanted[256] = "";
    int fd = log_in(server, id, members, answer);
    if (why[0] != '\0') {
        (void)snprintf(wanted, sizeof(wanted), "-ERR '%s'", why);
    }
    assert_string_equal(answer, wanted);
    assert_true(is_closed(fd));
    close(fd);
}

static int accepted(uint64_t serial)
{
    char answer[4096], members[256];
    (void)snprintf(
        members, sizeof(members),
        "\"pass\":\"secret\",\"cluster\":\"C\",\"ringbus_lane\":{\"version\":1,\"home\":1,"
        "\"lane\":%d,\"serial\":%llu}",
        LANE, (unsigned long long)serial);
    int fd = log_in(&own, rb_node_id(other.node), members, answer);
    assert_string_equal(answer, "+OK");
    return fd;
}

#define LANE_OF(version, home, lane)                                                               \
    "\"ringbus_lane\":{\"version\":" #version ",\"home\":" #home ",\"lane\":" #lane ",\"serial\":" \
    "1}"

TEST(logins)
{
    const char *id = rb_node_id(other.node);
    (void)state;
    refused(&own, id, "\"pass\":\"wrong\",\"cluster\":\"C\"," LANE_OF(1, 1, 2),
            "Authorization Violation");
    refused(&own, id, "\"cluster\":\"C\"," LANE_OF(1, 1, 2), "Authorization Violation");
    refused(&own, id, "\"pass\":\"secret\",\"cluster\":\"D\"," LANE_OF(1, 1, 2),
            "Rejecting connection, cluster name \"D\" does not match \"C\"");
    refused(&own, "N0", "\"pass\":\"secret\",\"cluster\":\"C\"," LANE_OF(1, 1, 2),
            "unknown server");
    refused(&own, id, "\"pass\":\"secret\",\"cluster\":\"C\"," LANE_OF(2, 1, 2),
            "malformed login for frames");
    refused(&own, id, "\"pass\":\"secret\",\"cluster\":\"C\"," LANE_OF(1, 2, 2),
            "malformed login for frames");
    refused(&own, id, "\"pass\":\"secret\",\"cluster\":\"C\"," LANE_OF(1, 1, 4),
            "malformed login for frames");
    refused(&own, id, "\"pass\":\"secret\",\"cluster\":\"C\"," LANE_OF(1, -1, 2), "");
    refused(&plain, id, "\"pass\":\"secret\",\"cluster\":\"C\"," LANE_OF(1, 1, 2),
            "this server takes no frames");
    assert_int_equal(atomic_load(&taken), 0);
}

/* Frames */

static void say_frame(int fd, enum rb_frame_kind kind, uint32_t home, uint64_t place,
                      uint32_t flipped_byte)
{
    uint8_t frame[RB_FRAME_HEAD_BYTES + 5];
    uint32_t len = kind == RB_FRAME_DATA ? 5 : 0;
    memcpy(frame + RB_FRAME_HEAD_BYTES, "hello", 5);
    rb_frame_seal(frame, len, kind, home, place);
    if (flipped_byte > 0) {
        frame[flipped_byte] ^= 1;
    }
    say(fd, frame, RB_FRAME_HEAD_BYTES + len);
}

static uint64_t broken_frames(void)
{
    uint64_t sum = 0;
    for (uint32_t i = 0; i < own.home_count; i++) {
        sum += rb_counter_get(&rb_node_shard_stats(own.node, i)->broken_frames);
    }
    return sum;
}

TEST(frames_reach_their_home)
{
    uint8_t answer[RB_FRAME_HEAD_BYTES], wanted[RB_FRAME_HEAD_BYTES];
    (void)state;
    int fd = accepted(5);
    say_frame(fd, RB_FRAME_DATA, 0, 0, 0);
    say_frame(fd, RB_FRAME_DATA, 1, 1, 0);
    say_frame(fd, RB_FRAME_PING, 0, 2, 0);
    assert_int_equal(hear(fd, answer, sizeof(answer)), sizeof(answer));
    rb_frame_seal(wanted, 0, RB_FRAME_PONG, 0, 0);
    assert_memory_equal(answer, wanted, sizeof(wanted));
    wait_for(&taken, 2);
    /* A connection that was dialled before this one has nothing new to say. */
    int late = accepted(4);
    say_frame(late, RB_FRAME_DATA, 0, 0, 0);
    say_frame(late, RB_FRAME_DATA, 1, 1, 0);
    say_frame(late, RB_FRAME_PING, 0, 2, 0);
    assert_int_equal(hear(late, answer, sizeof(answer)), sizeof(answer));
    say_frame(fd, RB_FRAME_DATA, 0, 3, 0);
    say_frame(fd, RB_FRAME_DATA, 1, 4, 0);
    wait_for(&taken, 4);
    close(late);
    close(fd);
}

/* Each ends its connection, is counted, and nothing of it reaches the user. */
TEST(bad_frames_end_the_connection)
{
    static const struct {
        uint32_t home, place, flipped_byte;
    } bad[] = {
        { 0, 0, RB_FRAME_HEAD_BYTES + 2 }, /* a byte of the body */
        { 0, 0, 3 },                       /* the checksum */
        { 0, 0, 12 },                      /* the version */
        { 0, 0, 10 },                      /* the length: beyond the bound */
        { 0, 1, 0 },                       /* one is missing */
        { 2, 0, 0 },                       /* no such home */
    };
    uint32_t before = atomic_load(&taken);
    (void)state;
    for (uint32_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        uint64_t counted = broken_frames();
        int fd = accepted(10 + i);
        atomic_store(&logged, false);
        if (bad[i].flipped_byte == 10) {
            uint8_t head[RB_FRAME_HEAD_BYTES];
            rb_frame_seal(head, 0, RB_FRAME_DATA, 0, 0);
            head[11] = 1; /* 16 MiB */
            say(fd, head, sizeof(head));
        } else {
            say_frame(fd, RB_FRAME_DATA, bad[i].home, bad[i].place, bad[i].flipped_byte);
        }
        assert_true(is_closed(fd));
        assert_int_equal(broken_frames(), counted + 1);
        assert_true(atomic_load(&logged));
        close(fd);
    }
    assert_int_equal(atomic_load(&taken), before);
}

/* Neither this server's own connections nor those above count as routes. */
TEST(lanes_are_no_routes)
{
    (void)state;
    struct rb_members_count count = rb_members_count(rb_node_shared(own.node)->members);
    assert_int_equal(count.peers, 1);
    assert_int_equal(count.routes, 3);
}

struct attempt {
    uint64_t node;
    enum rb_err err;
};

static void send_frame(struct lane_home *home, void *arg)
{
    struct attempt *attempt = arg;
    struct rb_home_id to = { attempt->node, 0 };
    attempt->err = home->lanes.send(home->lanes.ctx, to, RB_CHANNEL_VOTES, NULL, 0);
}

/* Sends a frame as soon as there is a connection for it. */
static void reaches(struct lane_server *from, const struct lane_server *to)
{
    struct attempt attempt = { .node = to->number, .err = RB_ERR_STALE };
    for (uint32_t i = 0; i < LIMIT_MS && attempt.err == RB_ERR_STALE; i++) {
        lane_home_call(&from->homes[0], send_frame, &attempt);
        usleep(1000);
    }
    assert_int_equal(attempt.err, RB_OK);
}

/* A server that has only the hash of its password takes it from the URL of a route, for the peers
 * that dialled it. Run last: more servers come. */
TEST(hashed_passwords)
{
    static const char *const hash = "$2a$04$abcdefghijklmnopqrstuu2r9OfJnfCsdneAXAGHnS4UpFFP8WIrW";
    static struct lane_server hashed, late;
    char cluster[512];
    (void)state;
    (void)snprintf(cluster, sizeof(cluster),
                   "authorization { user: route, password: \"%s\" }, routes [ "
                   "\"nats://route:secret@127.0.0.1:%u\" ]",
                   hash, lane_server_port(&own));
    lane_server_start(&hashed, "hashed", 1, cluster, own.user);
    (void)snprintf(cluster, sizeof(cluster),
                   "authorization { user: route, password: secret, " LIMIT_TIMEOUT " }, routes [ "
                   "\"nats://route:secret@127.0.0.1:%u\" ]",
                   lane_server_port(&hashed));
    lane_server_start(&late, "late", 1, cluster, own.user);
    reaches(&hashed, &late);
    reaches(&late, &hashed); /* a helper thread judges the password */
    lane_server_stop(&late);
    lane_server_stop(&hashed);
}
