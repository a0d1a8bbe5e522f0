/* test_crypt.c - the encrypting disk keeps disk.h's promises, hides what it stores, and gives out
 * only pages that are authentic. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "crypt_rig.h"
#include "disk_suite.h"
#include "log_rig.h"
#include "ringbus/ring.h"
#include "storage/disk/choose.h"
#include "store_rig.h"
#include "test.h"

#define PAGE RB_DISK_ALIGN
#define PAGES 200u /* more than three groups */
#define WRITERS 12

static struct rig rig;
static struct disk_suite suite;
static _Alignas(PAGE) uint8_t buffer[PAGES * PAGE];

static void pass_time(void *ctx)
{
    rig.now_ns += 100000;
}

static void begin(uint64_t seed, uint32_t op_max)
{
    rig_init_sim(&rig, seed);
    struct rb_sim_disk_options options = { .seed = seed,
                                           .now_ns = rig.env.now_ns,
                                           .clock_ctx = &rig,
                                           .delay_max_ns = 500000,
                                           .op_max = op_max };
    rb_disk_destroy(rig.disk);
    assert_int_equal(rb_sim_disk_create(&options, &rig.disk), RB_OK);
    rig_encrypt(&rig, seed % 2 == 0 ? RB_SEAL_AES : RB_SEAL_CHACHA);
    suite = (struct disk_suite){ rig.crypt, pass_time, NULL };
}

static void complete(struct rb_disk_op *op, enum rb_err started)
{
    assert_int_equal(started, RB_OK);
    assert_int_equal(disk_suite_wait(&suite, op), RB_OK);
}

static struct rb_disk_file *open_file(const char *name, uint32_t flags)
{
    struct rb_disk_op op = { 0 };
    complete(&op, rb_disk_open(suite.disk, &op, name, flags));
    return op.file;
}

/* Page n has the byte n + 1. */
static void write_file(const char *name, uint32_t flags, uint32_t pages)
{
    struct rb_disk_op op = { 0 };
    struct rb_disk_file *file = open_file(name, RB_DISK_CREATE | flags);
    for (uint32_t page = 0; page < pages; page++) {
        memset(buffer + page * PAGE, (int)page + 1, PAGE);
    }
    complete(&op, rb_disk_write(suite.disk, &op, file, 0, buffer, pages * PAGE));
    rb_disk_close(suite.disk, file);
}

static uint8_t byte_of(const uint8_t *page)
{
    assert_true(memcmp(page, page + 1, PAGE - 1) == 0);
    return page[0];
}

/* Reads what write_file() wrote; returns the pages that are zeroes instead. */
static uint32_t count_lost(const char *name, uint32_t pages)
{
    struct rb_disk_op op = { 0 };
    struct rb_disk_file *file = open_file(name, 0);
    uint32_t count = 0;
    complete(&op, rb_disk_read(suite.disk, &op, file, 0, buffer, pages * PAGE));
    assert_int_equal(op.size, pages * PAGE);
    rb_disk_close(suite.disk, file);
    for (uint32_t page = 0; page < pages; page++) {
        uint8_t byte = byte_of(buffer + page * PAGE);
        assert_true(byte == 0 || byte == page + 1);
        count += byte == 0;
    }
    return count;
}

TEST(it_keeps_the_contract_over_the_simulator)
{
    for (uint32_t op_max = 0; op_max < 2; op_max++) {
        begin(op_max, op_max);
        disk_suite_run(&suite);
        assert_int_equal(rb_sim_disk_open_count(rig.disk), 0);
        rig_deinit(&rig);
    }
}

/* Without a ring the disk has helper threads. */
static void check_real_disk(struct rb_ring *ring)
{
    char path[] = "test-crypt-XXXXXX", command[64], why[128];
    struct rb_disk_options options = { .path = mkdtemp(path), .ring = ring };
    struct rb_disk *disk = NULL;
    assert_non_null(options.path);
    assert_int_equal(rb_disk_choose(&options, &disk, why), RB_OK);
    rig_init_disk(&rig, disk);
    rig_encrypt(&rig, rb_seal_faster_cipher());
    suite = (struct disk_suite){ .disk = rig.crypt };
    disk_suite_run(&suite);
    rig_deinit(&rig);
    snprintf(command, sizeof(command), "rm -rf '%s'", path);
    assert_int_equal(system(command), 0);
}

TEST(it_keeps_the_contract_over_real_disks)
{
    struct rb_ring *ring = NULL;
    struct rb_ring_options options = { .entries = 64 };
    char why[128];
    check_real_disk(NULL);
    if (rb_ring_create(&options, &ring, why) == RB_OK) {
        check_real_disk(ring);
        rb_ring_destroy(ring);
    }
}

/* ---- writes that share seals ---- */

struct model {
    uint8_t now[PAGES];  /* the byte of each page's last write */
    bool known[PAGES];   /* that write has succeeded */
    bool durable[PAGES]; /* and is safe from a power cut */
    bool writing[PAGES];
    struct rb_disk_op ops[WRITERS];
};

static void start_write(struct model *m, struct rb_disk_op *op, struct rb_disk_file *file)
{
    uint32_t first = rb_env_below(&rig.env, PAGES), count = 0;
    uint32_t wanted = 1 + rb_env_below(&rig.env, rb_env_below(&rig.env, 4) == 0 ? 140 : 6);
    for (uint32_t page = first; count < wanted && page < PAGES && !m->writing[page]; page++) {
        m->now[page] = (uint8_t)(1 + rb_env_below(&rig.env, 255));
        m->writing[page] = true;
        m->known[page] = m->durable[page] = false;
        memset(buffer + page * PAGE, m->now[page], PAGE);
        count++;
    }
    if (count > 0) {
        assert_int_equal(
            rb_disk_write(suite.disk, op, file, first * PAGE, buffer + first * PAGE, count * PAGE),
            RB_OK);
    }
}

/* Starts writes for some turns; `drains`: then waits for them. */
static void write_some(struct model *m, struct rb_disk_file *file, bool durable, bool drains)
{
    bool busy = true;
    for (uint32_t turns = 1 + rb_env_below(&rig.env, 20); turns > 0 || (drains && busy);) {
        struct rb_disk_op **ops;
        pass_time(NULL);
        for (uint32_t i = rb_disk_poll(suite.disk, 0, &ops); i-- > 0;) {
            uint32_t first = (uint32_t)(ops[i]->offset / PAGE);
            for (uint32_t page = first; page < first + ops[i]->len / PAGE; page++) {
                m->writing[page] = false;
                m->known[page] = ops[i]->err == RB_OK;
                m->durable[page] = durable && m->known[page];
            }
        }
        busy = false;
        for (uint32_t i = 0; i < WRITERS; i++) {
            if (turns > 0 && !m->ops[i].in_flight && rb_env_below(&rig.env, 3) == 0) {
                start_write(m, &m->ops[i], file);
            }
            busy |= m->ops[i].in_flight;
        }
        turns -= turns > 0;
    }
}

static void expect_pages(const struct model *m, const bool *sure)
{
    uint64_t size = 0;
    assert_int_equal(rb_disk_read_now(suite.disk, "file", 0, buffer, PAGES * PAGE, &size), RB_OK);
    for (uint32_t page = 0; page < PAGES; page++) {
        uint8_t byte = page < size / PAGE ? byte_of(buffer + page * PAGE) : 0;
        assert_true(!sure[page] || byte == m->now[page]);
    }
}

static void set_failures(uint32_t permille)
{
    struct rb_sim_disk_options options = { .delay_max_ns = 500000,
                                           .write_fail_permille = permille,
                                           .read_fail_permille = permille };
    rb_sim_disk_set(rig.disk, &options);
}

TEST(a_write_never_harms_other_pages)
{
    for (uint64_t seed = 1; seed <= 24; seed++) {
        struct model m = { 0 };
        struct rb_disk_op op = { 0 };
        bool durable = seed % 8 == 0;
        begin(seed, seed % 3 == 0 ? 3 : 0);
        for (uint32_t session = 0; session < 4; session++) {
            struct rb_disk_file *file =
                open_file("file", RB_DISK_CREATE | (durable ? RB_DISK_DURABLE : 0));
            complete(&op, rb_disk_sync_directory(suite.disk, &op, "."));
            set_failures(seed % 4 == 1 ? 100 : 0);
            write_some(&m, file, durable, true);
            set_failures(0);
            expect_pages(&m, m.known);
            complete(&op, rb_disk_sync(suite.disk, &op, file));
            memcpy(m.durable, m.known, sizeof(m.known));
            write_some(&m, file, durable, false);
            rb_sim_disk_cut(rig.disk);
            rb_crypt_disk_forget(rig.crypt);
            expect_pages(&m, m.durable);
            memcpy(m.known, m.durable, sizeof(m.known));
            memset(m.writing, 0, sizeof(m.writing));
        }
        rig_deinit(&rig);
    }
}

TEST(seals_in_memory_do_not_outlive_their_group)
{
    struct rb_disk_op op = { 0 };
    begin(1, 0);
    struct rb_crypt_disk_options options = { .inner = rig.disk,
                                             .keys = &rig.keys,
                                             .env = &rig.env };
    assert_int_equal(rb_crypt_disk_create(&options, &suite.disk), RB_OK);
    write_file("file", 0, RB_SEAL_GROUP_PAGES);
    struct rb_disk_file *file = open_file("file", 0);
    for (uint32_t i = 0; i < 3; i++) {
        uint32_t len = i == 1 ? RB_SEAL_GROUP_PAGES * PAGE : PAGE;
        complete(&op, rb_disk_write(suite.disk, &op, file, 0, buffer, len));
    }
    assert_int_equal(count_lost("file", RB_SEAL_GROUP_PAGES), 0);
    rb_disk_destroy(suite.disk);
    rig_deinit(&rig);
}

/* ---- secrecy and authenticity ---- */

TEST(no_page_is_encrypted_alike_twice)
{
    static uint8_t seen[6][PAGE];
    begin(2, 0);
    for (uint32_t i = 0; i < 6; i++) {
        if (i % 2 == 0) { /* a restart, or a copy of the store on another machine */
            rb_disk_destroy(rig.crypt);
            rig_encrypt(&rig, RB_SEAL_AES);
            suite.disk = rig.crypt;
        }
        write_file("file", 0, 1);
        memcpy(seen[i], rb_sim_disk_bytes(rig.disk, "file", NULL) + 2 * PAGE, PAGE);
        assert_null(memmem(seen[i], PAGE, buffer, 8));
        for (uint32_t k = 0; k < i; k++) {
            assert_memory_not_equal(seen[k], seen[i], 16);
        }
    }
    rig_deinit(&rig);
}

static void stuck_entropy(void *ctx, void *out, size_t len)
{
    memset(out, *(const uint8_t *)ctx, len);
}

/* The copies have one past. Each then differs from the first in one thing: its random numbers, or
 * else a byte of a later page, the place or the file. */
TEST(copies_of_a_machine_share_no_nonce)
{
    const struct rb_seal_keys keys = crypt_rig_keys("key", "", RB_SEAL_AES);
    uint8_t seals[6][RB_SEAL_BYTES];
    for (uint32_t copy = 0; copy < 6; copy++) {
        uint8_t random = 1;
        struct rb_env env = { .entropy = stuck_entropy, .ctx = &random };
        struct rb_seal_header header = rb_seal_header_draw(&keys, &env, 1);
        struct rb_seal_run run = { .header = &header, .count = 2, .plain = buffer };
        struct rb_sealer *sealer = rb_sealer_create(&keys, &env);
        memset(buffer, 0, 2 * PAGE);
        assert_true(rb_seal_begin(sealer, &run));
        random += copy == 2;
        buffer[2 * PAGE - 1] = copy == 3;
        run.first = copy == 4;
        header.id[0] += copy == 5;
        assert_true(rb_seal_begin(sealer, &run) &&
                    rb_seal_next(sealer, buffer + 2 * PAGE, seals[copy]));
        assert_int_equal(memcmp(seals[copy], seals[0], 12) != 0, copy >= 2);
        rb_sealer_destroy(sealer);
    }
}

/* In a durable file, page n and its seal are the pages 2n + 1 and 2n + 2. */
TEST(a_page_counts_only_in_its_place)
{
    for (uint64_t seed = 1; seed <= 2; seed++) {
        begin(seed, 0);
        write_file("a", RB_DISK_DURABLE, 4);
        write_file("b", RB_DISK_DURABLE, 4);
        uint8_t *a = rb_sim_disk_bytes(rig.disk, "a", NULL);
        memcpy(a + 3 * PAGE, rb_sim_disk_bytes(rig.disk, "b", NULL) + 3 * PAGE, 2 * PAGE);
        assert_int_equal(count_lost("a", 4), 1);
        memcpy(a + 5 * PAGE, a + 7 * PAGE, 2 * PAGE);
        assert_int_equal(count_lost("a", 4), 2);
        rig_deinit(&rig);
    }
}

TEST(one_byte_is_corrected_and_more_cost_the_page)
{
    for (uint64_t seed = 1; seed <= 2; seed++) {
        begin(seed, 0);
        write_file("file", 0, 3);
        uint8_t *seal = rb_sim_disk_bytes(rig.disk, "file", NULL) + PAGE, *page = seal + PAGE;
        for (uint32_t at = 0; at < PAGE; at += 117) {
            page[at] ^= (uint8_t)(at | 1);
            assert_int_equal(count_lost("file", 3), 0);
            page[(at + 1000) % PAGE] ^= 1;
            assert_int_equal(count_lost("file", 3), 1);
            page[(at + 1000) % PAGE] ^= 1;
            page[at] ^= (uint8_t)(at | 1);
        }
        for (uint32_t at = 0; at < RB_SEAL_BYTES; at++) { /* parity is behind nonce and tag */
            seal[at] ^= 0x10;
            assert_int_equal(count_lost("file", 3), at < 32);
            seal[at] ^= 0x10;
        }
        page[0] ^= 1; /* parity that fits a changed page proves nothing */
        seal[32] ^= 1;
        seal[40] ^= 1;
        assert_int_equal(count_lost("file", 3), 1);
        rig_deinit(&rig);
    }
}

TEST(a_file_outlives_the_page_of_its_header)
{
    struct rb_disk_op op = { 0 };
    begin(1, 0);
    write_file("file", 0, 70);
    uint8_t *bytes = rb_sim_disk_bytes(rig.disk, "file", NULL);
    memset(bytes, 0x55, PAGE);
    assert_int_equal(count_lost("file", 70), 0);
    memset(bytes, 0x55, 2 * PAGE);
    complete(&op, rb_disk_open(suite.disk, &op, "file", 0));
    assert_int_equal(op.size, 0);
    assert_int_equal(bytes[0], 0x55);
    rig_deinit(&rig);
}

TEST(scratch_blocks_are_hidden_and_bound_to_their_place)
{
    uint8_t *const sealed = buffer + PAGE;
    begin(1, 0);
    memset(buffer, 'x', PAGE);
    assert_int_equal(rb_disk_scratch(rig.crypt, RB_DISK_WRITE, 0, buffer, PAGE), RB_OK);
    assert_int_equal(rb_disk_scratch(rig.disk, RB_DISK_READ, 0, sealed, 2 * PAGE), RB_OK);
    assert_null(memmem(sealed, 2 * PAGE, buffer, 8));
    assert_int_equal(rb_disk_scratch(rig.disk, RB_DISK_WRITE, 1, sealed, 2 * PAGE), RB_OK);
    assert_int_equal(rb_disk_scratch(rig.crypt, RB_DISK_READ, 1, buffer, PAGE), RB_ERR_IO);
    assert_int_equal(rb_disk_scratch(rig.crypt, RB_DISK_READ, 0, buffer, PAGE), RB_OK);
    assert_int_equal(byte_of(buffer), 'x');
    rig_deinit(&rig);
}

TEST(files_that_are_not_its_own_are_refused)
{
    struct rb_disk_op op = { 0 };
    uint64_t size;
    begin(1, 0);
    write_file("other", 0, 1);
    rig.keys = crypt_rig_keys("another key", "", RB_SEAL_AES);
    rb_sim_disk_plant(rig.disk, "plain", "RBSG", 4);
    for (uint32_t i = 0; i < 2; i++) {
        const char *name = i == 0 ? "other" : "plain";
        assert_int_equal(rb_disk_open(suite.disk, &op, name, RB_DISK_CREATE), RB_OK);
        assert_int_equal(disk_suite_wait(&suite, &op), RB_ERR_UNSUPPORTED);
        assert_int_equal(rb_disk_read_now(suite.disk, name, 0, buffer, PAGE, &size),
                         RB_ERR_UNSUPPORTED);
    }
    assert_int_equal(rb_sim_disk_open_count(rig.disk), 0);
    rig.keys = crypt_rig_keys("another key", "the key", RB_SEAL_AES);
    assert_int_equal(count_lost("other", 1), 0);
    rig_deinit(&rig);
}

TEST(a_log_without_the_key_refuses_the_files)
{
    begin(1, 0);
    assert_int_equal(rig_open(&rig), RB_OK);
    rig_close(&rig);
    rb_disk_destroy(rig.crypt);
    rig.crypt = NULL;
    assert_int_equal(rig_open(&rig), RB_ERR_UNSUPPORTED);
    assert_int_equal(rig.damage_count, 0);
    rig_cut(&rig, false);
    rig_deinit(&rig);
}

/* The page of an erased message has others, which a power cut during its write would take. */
TEST(erasing_harms_no_other_message)
{
    static struct store_rig stores;
    for (uint32_t turns = 0; turns < 24; turns++) {
        struct rb_msgstore *store = NULL;
        struct rb_message message = { .subject = RB_S("subject"), .payload = RB_S("body") };
        store_rig_init(&stores, turns);
        store_rig_encrypt(&stores, RB_SEAL_AES);
        store_rig_cut(&stores, true);
        assert_int_equal(store_rig_open(&stores, "store", &store), RB_OK);
        for (message.seq = 1; message.seq <= 3; message.seq++) {
            assert_int_equal(rb_msgstore_append(store, &message), RB_OK);
        }
        assert_int_equal(store_rig_checkpoint(&stores, store, 1, RB_S("")), RB_OK);
        assert_true(rb_msgstore_remove(store, 2, true));
        for (uint32_t i = 0; i < turns % 8; i++) {
            store_rig_turn(&stores);
        }
        store_rig_cut(&stores, true);
        assert_int_equal(store_rig_open(&stores, "store", &store), RB_OK);
        assert_int_equal(store_rig_get(&stores, store, 1, &message), RB_OK);
        assert_int_equal(store_rig_get(&stores, store, 3, &message), RB_OK);
        store_rig_close(&stores, store);
        store_rig_deinit(&stores);
    }
}
