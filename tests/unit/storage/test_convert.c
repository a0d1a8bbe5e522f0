/* test_convert.c - a home's files go from any key and cipher, or none, to any other, whenever power
 * is cut or the process ends. */
#include <string.h>

#include "crypt_rig.h"
#include "disk_suite.h"
#include "limit.h"
#include "log_rig.h"
#include "storage/crypt/convert.h"
#include "test.h"

#define PAGE RB_DISK_ALIGN
#define PAGES_MAX 6u
#define SECRET "a subject and a body"
#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

struct form {
    const char *key; /* "": plain */
    enum rb_seal_cipher cipher;
};
static const struct form plain = { "", RB_SEAL_AES }, first = { "first", RB_SEAL_AES },
                         chacha = { "first", RB_SEAL_CHACHA }, second = { "second", RB_SEAL_AES };

enum ending { POWER_CUT, KILL, STOP, FAILURE, ENDING_COUNT };

static const char *const directories[] = { "log", "streams", "streams/2", "streams/ORDERS" };
static const struct {
    const char *name, *pages; /* x: has the secret; .: a hole */
} files[] = {
    { "log/0000000000000001.wal", "xx." },
    { "log/0000000000000002.wal.damaged", "x" },
    { "streams/2/0000000000000001.seg", "x.xx.." },
    { "streams/2/0.ckpt.damaged1", ".x" },
    { "streams/2/1.ckpt", "" },
};
/* Of nats-server, in an account whose name is a number. */
static const char *const foreign[] = { "streams/2/meta.inf", "streams/ORDERS/0.ckpt" };

static struct rig rig;
static _Alignas(PAGE) uint8_t buffer[PAGES_MAX * PAGE], found[PAGES_MAX * PAGE];
static struct rb_convert_status status;

static void pass_time(void *ctx)
{
    rig.now_ns += 100000;
}

static uint32_t fill(uint32_t file)
{
    uint32_t count = (uint32_t)strlen(files[file].pages);
    memset(buffer, 0, sizeof(buffer));
    for (uint32_t page = 0; page < count; page++) {
        if (files[file].pages[page] == 'x') {
            memcpy(buffer + page * PAGE + 100 * file + page, SECRET, sizeof(SECRET));
        }
    }
    return count * PAGE;
}

static void make_home(uint64_t seed)
{
    struct rb_disk_op op = { 0 };
    rig_init_sim(&rig, seed);
    struct disk_suite suite = { rig.disk, pass_time, NULL };
    for (uint32_t i = 0; i < COUNT(directories); i++) {
        assert_int_equal(rb_disk_make_directory(rig.disk, &op, directories[i]), RB_OK);
        assert_int_equal(disk_suite_wait(&suite, &op), RB_OK);
        assert_int_equal(rb_disk_sync_directory(rig.disk, &op, i < 2 ? "." : "streams"), RB_OK);
        assert_int_equal(disk_suite_wait(&suite, &op), RB_OK);
    }
    for (uint32_t i = 0; i < COUNT(files); i++) {
        rb_sim_disk_plant(rig.disk, files[i].name, buffer, fill(i));
    }
    for (uint32_t i = 0; i < COUNT(foreign); i++) {
        rb_sim_disk_plant(rig.disk, foreign[i], "theirs", 6);
    }
    rig_encrypt(&rig, RB_SEAL_AES);
}

/* A new process. */
static void set_keys(struct form to, const char *prev_key)
{
    struct rb_crypt_disk_options options = {
        .inner = rig.disk, .keys = &rig.keys, .env = &rig.env, .piece_pages = 32
    };
    rb_disk_destroy(rig.crypt);
    rig.keys = crypt_rig_keys(to.key, prev_key, to.cipher);
    assert_int_equal(rb_crypt_disk_create(&options, &rig.crypt), RB_OK);
}

static void fail_all(uint32_t permille)
{
    struct rb_sim_disk_options options = { .delay_min_ns = 1,
                                           .delay_max_ns = 100000,
                                           .write_fail_permille = permille,
                                           .other_fail_permille = permille };
    rb_sim_disk_set(rig.disk, &options);
}

/* Ends a conversion after so many turns of the disk. True: it had ended by itself. */
static bool convert(struct form to, const char *prev_key, uint32_t turns, enum ending ending)
{
    struct rb_convert *c = NULL;
    set_keys(to, prev_key);
    struct rb_convert_options options = { rig.disk, rig.crypt, &rig.keys, &rig.env, 2 * PAGE };
    assert_int_equal(rb_convert_create(&options, &c), RB_OK);
    uint32_t turn = 0;
    for (; rb_convert_status(c)->state < RB_CONVERT_DONE; turn++) {
        if (turn == turns && ending <= KILL) {
            (ending == KILL ? rb_sim_disk_kill : rb_sim_disk_cut)(rig.disk);
            rb_crypt_disk_forget(rig.crypt);
            break;
        }
        if (turn == turns && ending == STOP) {
            rb_convert_stop(c);
        }
        fail_all(turn == turns && ending == FAILURE ? 1000 : 0);
        if (rb_convert_status(c)->state == RB_CONVERT_SURVEYED) {
            rb_convert_begin(c);
        }
        pass_time(NULL);
        (void)rb_convert_turn(c);
    }
    fail_all(0);
    status = *rb_convert_status(c);
    rb_convert_destroy(c);
    assert_int_equal(rb_sim_disk_open_count(rig.disk), 0);
    return turn < turns;
}

static void convert_all(struct form to, const char *prev_key)
{
    assert_true(convert(to, prev_key, UINT32_MAX, POWER_CUT));
    assert_string_equal(status.why, "");
    assert_int_equal(status.state, RB_CONVERT_DONE);
}

static bool is_encrypted(const char *name)
{
    struct rb_seal_header header;
    uint64_t size = 0;
    const uint8_t *bytes = rb_sim_disk_bytes(rig.disk, name, &size);
    return rb_seal_header_find(&rig.keys, rb_slice_of(bytes, size), &header) != RB_SEAL_NOTHING;
}

/* Whatever is encrypted, a server without a key finds the mark, and an older one an encrypted log. */
static void expect_guards(void)
{
    bool in_log = is_encrypted(files[0].name) || is_encrypted(files[1].name);
    for (uint32_t i = 0; i < COUNT(files); i++) {
        assert_true(!is_encrypted(files[i].name) ||
                    (in_log && rb_sim_disk_name(rig.disk, 0) != NULL &&
                     strcmp(rb_sim_disk_name(rig.disk, 0), RB_CONVERT_MARK) == 0));
    }
}

static void expect_form(struct form form)
{
    bool encrypted = form.key[0] != '\0';
    uint64_t size = 0;
    set_keys(form, "");
    for (uint32_t i = 0; i < COUNT(files); i++) {
        struct rb_seal_header header;
        uint32_t len = fill(i);
        assert_int_equal(rb_disk_read_now(encrypted ? rig.crypt : rig.disk, files[i].name, 0, found,
                                          sizeof(found), &size),
                         RB_OK);
        assert_int_equal(size, len);
        assert_true(memcmp(found, buffer, len) == 0);
        const uint8_t *bytes = rb_sim_disk_bytes(rig.disk, files[i].name, &size);
        if (encrypted && len > 0) {
            assert_null(memmem(bytes, size, SECRET, strlen(SECRET)));
            assert_int_equal(rb_seal_header_find(&rig.keys, rb_slice_of(bytes, size), &header),
                             RB_SEAL_HEADER);
            assert_int_equal(header.cipher, form.cipher);
        }
    }
    for (uint32_t i = 0; i < COUNT(foreign); i++) {
        assert_memory_equal(rb_sim_disk_bytes(rig.disk, foreign[i], NULL), "theirs", 6);
    }
    uint32_t count = COUNT(directories) + COUNT(files) + COUNT(foreign) + encrypted;
    assert_non_null(rb_sim_disk_name(rig.disk, count - 1));
    assert_null(rb_sim_disk_name(rig.disk, count)); /* no copy is left */
}

/* At each point power is cut; the gate tries the other endings at every seventh. The operator goes
 * on, or goes back. */
static void check_every_point(struct form from, struct form to)
{
    bool whole = false;
    uint32_t turns = 0;
    for (; !whole; turns++) {
        for (uint32_t run = 0; run < (runs_timed_checks() || turns % 7 == 0 ? 3 : 1); run++) {
            enum ending ending = run == 0 ? POWER_CUT : run == 1 ? KILL : STOP + turns % 2;
            bool back = (turns / 2 + run) % 2 == 0;
            make_home(turns * ENDING_COUNT + run);
            if (from.key[0] != '\0') {
                convert_all(from, "");
            }
            whole |= convert(to, from.key, turns, ending);
            expect_guards();
            (void)convert(back ? from : to, back ? to.key : from.key, rb_env_below(&rig.env, 150),
                          rb_env_below(&rig.env, ENDING_COUNT));
            expect_guards();
            convert_all(back ? from : to, back ? to.key : from.key);
            bool wrote = status.file_count > 0;
            if (wrote) { /* else a killed process may have left its last step in a cache */
                rb_sim_disk_cut(rig.disk);
            }
            expect_form(back ? from : to);
            rig_deinit(&rig);
        }
    }
    assert_true(turns > 60);
}

TEST(on)
{
    check_every_point(plain, first);
}

TEST(off)
{
    check_every_point(chacha, plain);
}

TEST(a_new_key)
{
    check_every_point(first, second);
}

TEST(a_new_cipher)
{
    check_every_point(first, chacha);
}

static uint64_t hash_all(void)
{
    uint64_t hash = 0, size = 0;
    const char *name;
    for (uint32_t i = 0; (name = rb_sim_disk_name(rig.disk, i)) != NULL; i++) {
        const uint8_t *bytes = rb_sim_disk_bytes(rig.disk, name, &size);
        hash = hash * 31 + rb_slice_hash(bytes == NULL ? RB_S("") : rb_slice_of(bytes, size));
    }
    return hash;
}

static void expect_refusal(struct form to, const char *prev_key, const char *words)
{
    uint64_t hash = hash_all();
    assert_true(convert(to, prev_key, UINT32_MAX, POWER_CUT));
    assert_int_equal(status.state, RB_CONVERT_FAILED);
    assert_non_null(strstr(status.why, words));
    assert_int_equal(hash_all(), hash);
}

TEST(a_wrong_key_changes_nothing)
{
    const struct form third = { "third", RB_SEAL_AES };
    make_home(1);
    convert_all(first, "");
    expect_refusal(second, "", "another key");
    expect_refusal(plain, "second", "neither");
    for (uint32_t turns = 0; status.done_count == 0; turns++) {
        (void)convert(second, "first", turns, KILL);
    }
    expect_refusal(second, "", files[1].name);
    expect_refusal(third, "first", files[0].name);
    expect_refusal(plain, "second", "neither");
    convert_all(second, "first");
    expect_form(second);
    rig_deinit(&rig);
}

TEST(a_settled_home_is_not_written)
{
    make_home(1);
    uint64_t hash = hash_all();
    convert_all(plain, "first");
    assert_int_equal(hash_all(), hash);
    convert_all(first, "");
    hash = hash_all();
    assert_true(convert(first, "second", 4, POWER_CUT)); /* by its mark alone */
    assert_int_equal(hash_all(), hash);
    rig_deinit(&rig);
}

TEST(the_room_that_it_names_is_enough)
{
    struct rb_sim_disk_options options = { .capacity_bytes = 1u << 30 };
    struct rb_disk_op op = { 0 };
    struct rb_convert *c = NULL;
    make_home(1);
    set_keys(first, "");
    rb_sim_disk_set(rig.disk, &options);
    struct disk_suite suite = { rig.disk, pass_time, NULL };
    assert_int_equal(rb_disk_space(rig.disk, &op), RB_OK);
    assert_int_equal(disk_suite_wait(&suite, &op), RB_OK);
    struct rb_convert_options convert = { rig.disk, rig.crypt, &rig.keys, &rig.env, 0 };
    assert_int_equal(rb_convert_create(&convert, &c), RB_OK);
    while (rb_convert_turn(c)) {
    }
    assert_int_equal(rb_convert_status(c)->file_count, 4);
    options.capacity_bytes += rb_convert_status(c)->needed_bytes - op.size;
    rb_sim_disk_set(rig.disk, &options);
    rb_convert_begin(c);
    while (rb_convert_status(c)->state == RB_CONVERT_CONVERTS) {
        (void)rb_convert_turn(c);
    }
    assert_int_equal(rb_convert_status(c)->state, RB_CONVERT_DONE);
    rb_convert_destroy(c);
    rig_deinit(&rig);
}
