/* wal_rig.h - a log over the simulated disk, with writes to wait for. */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "log_rig.h"

#define WRITES 4096

struct fixture {
    struct rig rig;
    struct rb_wal_write writes[WRITES];
    uint32_t write_count;
    uint8_t body[20000], found[20000];
};

int wal_rig_setup(void **state);
int wal_rig_teardown(void **state);
struct rb_wal_write *next_write(struct fixture *f);
/** A body of `len` bytes that names its group and index. */
struct rb_slice body_of(struct fixture *f, uint64_t group, uint64_t index, size_t len);
enum rb_err append(struct fixture *f, uint64_t group, uint64_t term, uint64_t index, size_t len);
void append_some(struct fixture *f, uint64_t group, uint64_t from, uint64_t to, size_t len);
void expect_entry(struct fixture *f, uint64_t group, uint64_t index, size_t len);
struct rb_wal_group_info info_of(struct fixture *f, uint64_t group);
struct rb_wal_stats stats_of(struct fixture *f);
void reopen(struct fixture *f);
