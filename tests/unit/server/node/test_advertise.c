#include "server/node/advertise.h"

#include <errno.h>
#include <ifaddrs.h>
#include <stdio.h>
#include <string.h>

#include "test.h"
#include "wrap.h"

static bool without_netlink; /* as systemd can arrange it */

WRAP(getifaddrs);
int wrap_getifaddrs(struct ifaddrs **ifap)
{
    if (!without_netlink) {
        return real_getifaddrs(ifap);
    }
    errno = EAFNOSUPPORT;
    return -1;
}

static void keep_line(void *ctx, enum rb_log_level level, const char *message)
{
    (void)snprintf(ctx, 512, "%s", message);
}

TEST(says_that_it_cannot_list_interfaces)
{
    char line[512] = "";
    struct rb_log log = { .fd = -1, .sink = keep_line, .sink_ctx = line };
    struct rb_advertised advertised;
    struct rb_arena *arena;
    without_netlink = true;
    assert_int_equal(rb_arena_create(4096, &arena), RB_OK);
    rb_advertise_hosts(arena, &log, "", "10.0.0.1", NULL, &advertised);
    assert_int_equal(advertised.host_count, 1);
    assert_string_equal(line, "");
    const struct rb_networks only = { .ipv4.address = { .family = 4, .ip = { 10, 0, 0, 2 } },
                                      .ipv6.address = { .family = 6, .ip = { 0xfd, [15] = 2 } } };
    rb_advertise_hosts(arena, &log, "", "0.0.0.0", &only, &advertised);
    assert_int_equal(advertised.host_count, 2);
    assert_true(rb_slice_equal(advertised.hosts[0], RB_S("10.0.0.2")));
    assert_true(rb_slice_equal(advertised.hosts[1], RB_S("fd00::2")));
    assert_string_equal(line, "");
    rb_advertise_hosts(arena, &log, "", "0.0.0.0", NULL, &advertised);
    assert_int_equal(advertised.host_count, 0);
    assert_non_null(strstr(line, "AF_NETLINK"));
    rb_arena_destroy(arena);
}
