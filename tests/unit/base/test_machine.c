/* test_machine.c - limits of cgroups, read from a folder that stands for the machine's root. */
#include "base/machine.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "test.h"

#define MIB (UINT64_C(1) << 20)

static char root[64];

static void put(const char *name, const char *text)
{
    char path[256];
    (void)snprintf(path, sizeof(path), "%s/%s", root, name);
    for (char *at = path + strlen(root) + 1; (at = strchr(at, '/')) != NULL; at++) {
        *at = '\0';
        (void)mkdir(path, 0755);
        *at = '/';
    }
    FILE *file = fopen(path, "w");
    assert_non_null(file);
    (void)fputs(text, file);
    assert_int_equal(fclose(file), 0);
}

static int make_root(void **state)
{
    (void)snprintf(root, sizeof(root), "/tmp/test-machine-XXXXXX");
    return mkdtemp(root) == NULL ? -1 : 0;
}

static int remove_root(void **state)
{
    char command[128];
    (void)snprintf(command, sizeof(command), "rm -r %s", root);
    return system(command); /* NOLINT */
}

TEST_FIXTURE(make_root, remove_root);

static uint64_t machine(void)
{
    return (uint64_t)sysconf(_SC_PHYS_PAGES) * (uint64_t)sysconf(_SC_PAGESIZE);
}

TEST(no_cgroups)
{
    assert_int_equal(rb_machine_memory(root), machine());
}

TEST(reserved_huge_pages_do_not_count)
{
    put("proc/meminfo", "MemTotal:  1126400 kB\nMemAvailable:  204800 kB\nHugetlb:  102400 kB\n");
    assert_int_equal(rb_machine_memory(root), machine() - 100 * MIB);
    assert_int_equal(rb_machine_spare(root), 100 * MIB);
}

TEST(version_2)
{
    put("proc/self/cgroup", "0::/a.slice/b.service\n");
    put("sys/fs/cgroup/a.slice/b.service/memory.max", "max\n");
    assert_int_equal(rb_machine_memory(root), machine());
    put("sys/fs/cgroup/a.slice/memory.max", "134217728\n");
    assert_int_equal(rb_machine_memory(root), 128 * MIB);
    put("sys/fs/cgroup/a.slice/b.service/memory.high", "67108864\n");
    assert_int_equal(rb_machine_memory(root), 64 * MIB);
}

/* Limits of others, and of other controllers, do not count. */
TEST(version_1)
{
    put("proc/self/cgroup", "9:cpu,cpuacct:/x\n4:memory:/a/b\n0::/\n");
    put("sys/fs/cgroup/memory/x/memory.limit_in_bytes", "1048576\n");
    put("sys/fs/cgroup/memory/a/b/memory.limit_in_bytes", "9223372036854771712\n");
    put("sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n");
    assert_int_equal(rb_machine_memory(root), machine());
    put("sys/fs/cgroup/memory/a/memory.limit_in_bytes", "536870912\n");
    assert_int_equal(rb_machine_memory(root), 512 * MIB);
}

/* The path is one of the host; the container sees its own cgroup where the hierarchy begins. */
TEST(container)
{
    put("proc/self/cgroup", "4:memory:/docker/0123\n");
    put("sys/fs/cgroup/memory/memory.limit_in_bytes", "134217728\n");
    assert_int_equal(rb_machine_memory(root), 128 * MIB);
    put("proc/self/cgroup", "0::/../../kubepods/0123\n");
    put("sys/fs/cgroup/memory.max", "67108864\n");
    assert_int_equal(rb_machine_memory(root), 64 * MIB);
}

TEST(shards_follow_the_quota)
{
    const uint64_t plenty = 65536 * MIB;
    assert_int_equal(rb_machine_shards(root, 64, plenty), 64);
    put("proc/self/cgroup", "0::/pod/container\n");
    put("sys/fs/cgroup/pod/container/cpu.max", "max 100000\n");
    assert_int_equal(rb_machine_shards(root, 64, plenty), 64);
    put("sys/fs/cgroup/pod/cpu.max", "125000 50000\n");
    assert_int_equal(rb_machine_shards(root, 64, plenty), 3);
    assert_int_equal(rb_machine_shards(root, 2, plenty), 2);
    put("sys/fs/cgroup/pod/container/cpu.max", "10000 100000\n");
    assert_int_equal(rb_machine_shards(root, 64, plenty), 1);

    put("proc/self/cgroup", "5:cpuset:/x\n4:cpuacct,cpu:/docker/0123\n");
    put("sys/fs/cgroup/cpu/x/cpu.cfs_quota_us", "100000\n");
    put("sys/fs/cgroup/cpu/x/cpu.cfs_period_us", "100000\n");
    put("sys/fs/cgroup/cpu/cpu.cfs_quota_us", "-1\n");
    put("sys/fs/cgroup/cpu/cpu.cfs_period_us", "100000\n");
    assert_int_equal(rb_machine_shards(root, 64, plenty), 64);
    put("sys/fs/cgroup/cpu/cpu.cfs_quota_us", "400000\n");
    assert_int_equal(rb_machine_shards(root, 64, plenty), 4);
}

TEST(shards_have_room)
{
    assert_int_equal(rb_machine_shards(root, 64, 1500 * MIB), 5);
    assert_int_equal(rb_machine_shards(root, 64, 60 * MIB), 1);
}

TEST(spare_memory)
{
    assert_true(rb_machine_spare(root) > (int64_t)machine());
    put("proc/meminfo", "MemTotal:  10240000 kB\nMemFree: 1 kB\nMemAvailable:    2048000 kB\n");
    assert_int_equal(rb_machine_spare(root), 1000 * MIB);
    put("proc/self/cgroup", "0::/a\n");
    put("sys/fs/cgroup/a/memory.max", "1000\n");
    put("sys/fs/cgroup/a/memory.current", "980\n");
    assert_int_equal(rb_machine_spare(root), -80);
    put("sys/fs/cgroup/a/memory.stat", "anon 480\nfile 500\ninactive_file 300\nactive_file 100\n");
    assert_int_equal(rb_machine_spare(root), 320);
    put("proc/self/cgroup", "4:memory:/a\n");
    put("sys/fs/cgroup/memory/a/memory.limit_in_bytes", "9223372036854771712\n");
    put("sys/fs/cgroup/memory/memory.limit_in_bytes", "2000\n");
    put("sys/fs/cgroup/memory/memory.usage_in_bytes", "1900\n");
    put("sys/fs/cgroup/memory/memory.stat", "active_file 1\ntotal_active_file 50\n");
    assert_int_equal(rb_machine_spare(root), -50);
}
