/* msgstore_rig.h - a message store over the simulated disk; the content of each message depends on
 * its sequence. */
#pragma once

#include <stdint.h>

#include "store_rig.h"

#define DIRECTORY "stream"

struct fixture {
    struct store_rig rig;
    struct rb_msgstore *store;
    uint8_t body[70000];
};

int msgstore_rig_setup(void **state);
int msgstore_rig_teardown(void **state);
void open_store(struct fixture *f, const char *directory);
enum rb_err append_one(struct fixture *f, uint64_t seq, uint32_t len);
void append_many(struct fixture *f, uint64_t from, uint64_t to, uint32_t len);
void check(struct fixture *f, uint64_t seq, uint32_t len);
void check_many(struct fixture *f, uint64_t from, uint64_t to, uint32_t len);
void reopen_store(struct fixture *f);
