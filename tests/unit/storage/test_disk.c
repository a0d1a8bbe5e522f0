/* test_disk.c - the three disks keep disk.h's promises; the log works over the real ones. */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "disk_suite.h"
#include "log_rig.h"
#include "ringbus/ring.h"
#include "storage/disk/choose.h"
#include "storage/disk/posix.h"
#include "storage/disk/uring.h"
#include "test.h"

static void make_path(char out[64])
{
    strcpy(out, "test-disk-XXXXXX"); /* in the build folder: a real disk rather than /tmp */
    assert_non_null(mkdtemp(out));
}

static void remove_path(const char *path)
{
    char command[128];
    snprintf(command, sizeof(command), "rm -rf '%s'", path);
    assert_int_equal(system(command), 0);
}

static struct rb_ring *make_ring(void)
{
    struct rb_ring *ring = NULL;
    struct rb_ring_options options = { .entries = 64 };
    char why[128];
    if (rb_ring_create(&options, &ring, why) != RB_OK) {
        print_message("SKIP io_uring: %s\n", why);
        skip();
    }
    return ring;
}

static struct rb_disk *make_uring(const char *path, struct rb_ring *ring, uint32_t op_max,
                                  struct rb_descriptors *descriptors)
{
    struct rb_disk *disk = NULL;
    struct rb_uring_disk_options options = {
        .path = path, .ring = ring, .op_max = op_max, .descriptors = descriptors
    };
    char why[128];
    enum rb_err err = rb_uring_disk_create(&options, &disk, why);
    if (err == RB_ERR_UNSUPPORTED) {
        print_message("SKIP io_uring: %s\n", why);
        rb_ring_destroy(ring);
        remove_path(path);
        skip();
    }
    assert_int_equal(err, RB_OK);
    return disk;
}

static struct rb_disk *make_posix(const char *path, uint32_t op_max,
                                  struct rb_descriptors *descriptors)
{
    struct rb_disk *disk = NULL;
    struct rb_posix_disk_options options = { .path = path,
                                             .op_max = op_max,
                                             .descriptors = descriptors };
    char why[128];
    assert_int_equal(rb_posix_disk_create(&options, &disk, why), RB_OK);
    return disk;
}

static void pass_time(void *ctx)
{
    ((struct rig *)ctx)->now_ns += 100000;
}

TEST(sim_keeps_the_contract)
{
    struct rig rig;
    rig_init_sim(&rig, 3);
    struct disk_suite suite = { rig.disk, pass_time, &rig };
    disk_suite_run(&suite);
    assert_int_equal(rb_sim_disk_open_count(rig.disk), 0);
    rig_deinit(&rig);
}

TEST(posix_keeps_the_contract)
{
    char path[64];
    make_path(path);
    struct disk_suite suite = { .disk = make_posix(path, 0, NULL) };
    disk_suite_run(&suite);
    rb_disk_destroy(suite.disk);
    remove_path(path);
}

TEST(uring_keeps_the_contract)
{
    char path[64];
    struct rb_ring *ring = make_ring();
    make_path(path);
    struct disk_suite suite = { .disk = make_uring(path, ring, 0, NULL) };
    disk_suite_run(&suite);
    rb_disk_destroy(suite.disk);
    rb_ring_destroy(ring);
    remove_path(path);
}

/* op_max is a bound, and what was refused leaves no trace. */
static void check_bound(struct rb_disk *disk)
{
    struct disk_suite suite = { .disk = disk };
    struct rb_disk_op ops[3];
    memset(ops, 0, sizeof(ops));
    assert_int_equal(rb_disk_space(disk, &ops[0]), RB_OK);
    assert_int_equal(rb_disk_space(disk, &ops[1]), RB_OK);
    assert_int_equal(rb_disk_space(disk, &ops[2]), RB_ERR_FULL);
    assert_false(ops[2].in_flight);
    struct rb_disk_op **given;
    uint32_t count = 0;
    while (count < 2) {
        count += rb_disk_poll(disk, -1, &given);
    }
    assert_int_equal(count, 2);
    assert_int_equal(rb_disk_space(disk, &ops[2]), RB_OK);
    assert_int_equal(disk_suite_wait(&suite, &ops[2]), RB_OK);
}

TEST(operations_are_bounded)
{
    char path[64];
    make_path(path);
    struct rb_disk *disk = make_posix(path, 2, NULL);
    check_bound(disk);
    rb_disk_destroy(disk);
    struct rb_ring *ring = make_ring();
    disk = make_uring(path, ring, 2, NULL);
    check_bound(disk);
    rb_disk_destroy(disk);
    rb_ring_destroy(ring);
    remove_path(path);
}

TEST(destroy_waits_for_what_is_in_flight)
{
    char path[64];
    make_path(path);
    struct rb_ring *ring = make_ring();
    struct rb_disk *disk = make_uring(path, ring, 0, NULL);
    struct disk_suite suite = { .disk = disk };
    struct rb_disk_op op = { 0 };
    struct rb_disk_op write = { 0 };
    assert_int_equal(rb_disk_open(disk, &op, "x", RB_DISK_CREATE | RB_DISK_DURABLE), RB_OK);
    assert_int_equal(disk_suite_wait(&suite, &op), RB_OK);
    uint8_t *bytes = rb_disk_alloc(disk, 65536);
    assert_int_equal(rb_disk_write(disk, &write, op.file, 0, bytes, 65536), RB_OK);
    struct rb_disk_op list = { 0 };
    char names[128];
    assert_int_equal(rb_disk_list(disk, &list, ".", names, sizeof(names)), RB_OK);
    rb_disk_destroy(disk);
    disk =
        make_uring(path, ring, 0, NULL); /* any may free it, now that the kernel is done with it */
    rb_disk_free(disk, bytes, 65536);
    rb_disk_destroy(disk);
    rb_ring_destroy(ring);
    remove_path(path);
}

TEST(a_disk_is_chosen)
{
    char path[64];
    char why[128];
    make_path(path);
    struct rb_disk *disk = NULL;
    struct rb_disk_options options = { .path = path };
    assert_int_equal(rb_disk_choose(&options, &disk, why), RB_OK);
    assert_string_equal(disk->ops->name, "posix");
    assert_string_equal(why, "there is no io_uring");
    rb_disk_destroy(disk);
    options.path = "/proc/nowhere/disk";
    assert_int_not_equal(rb_disk_choose(&options, &disk, why), RB_OK);
    assert_true(strlen(why) > 0);
    options.ring = make_ring();
    assert_int_not_equal(rb_disk_choose(&options, &disk, why), RB_OK);
    options.path = path;
    assert_int_equal(rb_disk_choose(&options, &disk, why), RB_OK);
    assert_true(strcmp(disk->ops->name, "uring") == 0 ? why[0] == '\0' : strlen(why) > 0);
    rb_disk_destroy(disk);
    rb_ring_destroy(options.ring);
    remove_path(path);
}

/* Writes, closes, opens again, reads. */
static void check_log(struct rb_disk *disk)
{
    struct rig *rig = calloc(1, sizeof(*rig));
    struct rb_wal_write *writes = calloc(300, sizeof(*writes));
    uint8_t body[3000];
    uint8_t found[3000];
    size_t len = 0;
    rig_init_disk(rig, disk);
    assert_int_equal(rig_open(rig), RB_OK);
    for (uint32_t i = 0; i < 300; i++) {
        memset(body, (int)i, sizeof(body));
        while (rb_wal_append(rig->log, &writes[i], 1, 1, i + 1, 0, rb_slice_of(body, i * 10)) ==
               RB_ERR_FULL) {
            rig_turn(rig);
        }
        assert_true(writes[i].in_flight);
    }
    rig_settle(rig);
    assert_int_equal(rig->written_count, 300);
    rig_close(rig);
    assert_int_equal(rig_open(rig), RB_OK);
    assert_int_equal(rig->damage_count, 0);
    for (uint32_t i = 0; i < 300; i += 13) {
        assert_int_equal(rig_read(rig, RB_WAL_ENTRY, 1, 0, i + 1, found, sizeof(found), &len, NULL),
                         RB_OK);
        assert_int_equal(len, i * 10);
        memset(body, (int)i, sizeof(body));
        assert_memory_equal(found, body, len);
    }
    rig_close(rig);
    free(writes);
    free(rig);
}

TEST(the_log_works_over_posix)
{
    char path[64];
    make_path(path);
    struct rb_disk *disk = make_posix(path, 0, NULL);
    check_log(disk);
    rb_disk_destroy(disk);
    remove_path(path);
}

TEST(the_log_works_over_uring)
{
    char path[64];
    struct rb_ring *ring = make_ring();
    make_path(path);
    struct rb_disk *disk = make_uring(path, ring, 0, NULL);
    check_log(disk);
    rb_disk_destroy(disk);
    rb_ring_destroy(ring);
    remove_path(path);
}

static uint32_t count_descriptors(void)
{
    uint32_t count = 0;
    for (int fd = 0; fd < 256; fd++) {
        count += fcntl(fd, F_GETFD) >= 0;
    }
    return count;
}

/* Files that have lost their descriptors follow renames, and never reach the next file of their name. */
static void check_many_files(struct rb_disk *disk)
{
    enum { FILES = 20 };
    struct disk_suite suite = { .disk = disk };
    struct rb_disk_op op = { 0 }, ops[FILES] = { 0 }, **done;
    uint8_t *const bytes = rb_disk_alloc(disk, RB_DISK_ALIGN);
    const uint32_t before = count_descriptors();
    assert_int_equal(rb_disk_make_directory(disk, &op, "old"), RB_OK);
    assert_int_equal(disk_suite_wait(&suite, &op), RB_OK);
    for (uint32_t i = 0; i < FILES; i++) {
        char name[16];
        snprintf(name, sizeof(name), "old/%u", i);
        assert_int_equal(rb_disk_open(disk, &ops[i], name, RB_DISK_CREATE), RB_OK);
        assert_int_equal(disk_suite_wait(&suite, &ops[i]), RB_OK);
    }
    assert_int_equal(rb_disk_rename(disk, &op, "old/1", "old/0"), RB_OK);
    assert_int_equal(disk_suite_wait(&suite, &op), RB_OK);
    assert_int_equal(rb_disk_rename(disk, &op, "old", "new"), RB_OK);
    for (uint32_t i = 0; i < FILES; i++) {
        assert_int_equal(rb_disk_write(disk, &ops[i], ops[i].file, 0, bytes, RB_DISK_ALIGN), RB_OK);
    }
    for (uint32_t count = 0; count < FILES + 1; count += rb_disk_poll(disk, -1, &done)) {
        assert_in_range(count_descriptors(), before, before + 2);
    }
    for (uint32_t i = 0; i < FILES; i++) {
        assert_int_equal(ops[i].err, i == 0 ? RB_ERR_MISSING : RB_OK);
        rb_disk_close(disk, ops[i].file);
    }
    rb_disk_free(disk, bytes, RB_DISK_ALIGN);
}

/* Sockets have all others. */
TEST(four_descriptors_are_enough)
{
    struct rb_descriptors crowded = { .home_count = 1u << 29, .used[RB_FD_CLIENTS] = UINT32_MAX };
    struct rb_ring *ring = NULL;
    for (int on_ring = 0; on_ring < 2; on_ring++) {
        char path[64];
        ring = on_ring ? make_ring() : NULL;
        make_path(path);
        struct disk_suite suite = { .disk = on_ring ? make_uring(path, ring, 0, &crowded)
                                                    : make_posix(path, 0, &crowded) };
        disk_suite_run(&suite);
        check_many_files(suite.disk);
        check_log(suite.disk);
        rb_disk_destroy(suite.disk);
        remove_path(path);
    }
    rb_ring_destroy(ring);
}

/* What a power cut may take, and what it may not. */
TEST(a_power_cut_keeps_what_was_promised)
{
    uint32_t lazy_lost = 0;
    for (uint64_t seed = 1; seed <= 50; seed++) {
        struct rig rig;
        struct rb_disk_op op = { 0 };
        rig_init_sim(&rig, seed);
        struct disk_suite suite = { rig.disk, pass_time, &rig };
        uint8_t *bytes = rb_disk_alloc(rig.disk, RB_DISK_ALIGN);
        memset(bytes, 0x55, RB_DISK_ALIGN);
        const char *names[] = { "durable", "lazy" };
        for (uint32_t i = 0; i < 2; i++) {
            assert_int_equal(rb_disk_open(rig.disk, &op, names[i],
                                          RB_DISK_CREATE | (i == 0 ? RB_DISK_DURABLE : 0)),
                             RB_OK);
            assert_int_equal(disk_suite_wait(&suite, &op), RB_OK);
            struct rb_disk_file *file = op.file;
            assert_int_equal(rb_disk_sync_directory(rig.disk, &op, "."), RB_OK);
            assert_int_equal(disk_suite_wait(&suite, &op), RB_OK);
            assert_int_equal(rb_disk_write(rig.disk, &op, file, 0, bytes, RB_DISK_ALIGN), RB_OK);
            assert_int_equal(disk_suite_wait(&suite, &op), RB_OK);
        }
        rb_sim_disk_cut(rig.disk);
        uint64_t size = 0;
        uint8_t *kept = rb_sim_disk_bytes(rig.disk, "durable", &size);
        assert_int_equal(size, RB_DISK_ALIGN);
        assert_memory_equal(kept, bytes, RB_DISK_ALIGN);
        kept = rb_sim_disk_bytes(rig.disk, "lazy", &size);
        lazy_lost += size < RB_DISK_ALIGN || memcmp(kept, bytes, RB_DISK_ALIGN) != 0;
        rb_disk_free(rig.disk, bytes, RB_DISK_ALIGN);
        rig_deinit(&rig);
    }
    assert_true(lazy_lost > 20);
}
