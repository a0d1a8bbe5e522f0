/* wal_rig.c - appends to a log and looks its entries up. */
#include "wal_rig.h"

#include <stdlib.h>

#include "log_rig.h"
#include "test.h"

int wal_rig_setup(void **state)
{
    struct fixture *f = calloc(1, sizeof(*f));
    rig_init_sim(&f->rig, 7);
    assert_int_equal(rig_open(&f->rig), RB_OK);
    *state = f;
    return 0;
}

int wal_rig_teardown(void **state)
{
    struct fixture *f = *state;
    if (f->rig.log != NULL) {
        rig_close(&f->rig);
    }
    assert_int_equal(rb_sim_disk_open_count(f->rig.disk), 0);
    rig_deinit(&f->rig);
    free(f);
    return 0;
}

struct rb_wal_write *next_write(struct fixture *f)
{
    assert_true(f->write_count < WRITES);
    return &f->writes[f->write_count++];
}

struct rb_slice body_of(struct fixture *f, uint64_t group, uint64_t index, size_t len)
{
    for (size_t i = 0; i < len; i++) {
        f->body[i] = (uint8_t)(group * 31 + index * 7 + i);
    }
    return rb_slice_of(f->body, len);
}

enum rb_err append(struct fixture *f, uint64_t group, uint64_t term, uint64_t index, size_t len)
{
    return rb_wal_append(f->rig.log, next_write(f), group, term, index, 3,
                         body_of(f, group, index, len));
}

void append_some(struct fixture *f, uint64_t group, uint64_t from, uint64_t to, size_t len)
{
    for (uint64_t i = from; i <= to; i++) {
        enum rb_err err;
        while ((err = append(f, group, 1, i, len)) == RB_ERR_FULL) {
            f->write_count--;
            assert_true(rig_turn(&f->rig));
        }
        assert_int_equal(err, RB_OK);
    }
    rig_settle(&f->rig);
}

void expect_entry(struct fixture *f, uint64_t group, uint64_t index, size_t len)
{
    size_t got = 0;
    assert_int_equal(
        rig_read(&f->rig, RB_WAL_ENTRY, group, 0, index, f->found, sizeof(f->found), &got, NULL),
        RB_OK);
    assert_int_equal(got, len);
    assert_memory_equal(f->found, body_of(f, group, index, len).ptr, len);
}

struct rb_wal_group_info info_of(struct fixture *f, uint64_t group)
{
    struct rb_wal_group_info info;
    assert_true(rb_wal_group(f->rig.log, group, &info));
    return info;
}

struct rb_wal_stats stats_of(struct fixture *f)
{
    struct rb_wal_stats stats;
    rb_wal_stats(f->rig.log, &stats);
    return stats;
}

void reopen(struct fixture *f)
{
    rig_close(&f->rig);
    assert_int_equal(rig_open(&f->rig), RB_OK);
}
