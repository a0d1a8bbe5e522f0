/* suite_rig.h - two transports with records of their events, for the files of the contract
 * suite. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "limit.h"
#include "transport_suite.h"

#define RECORDS_MAX 4096
#define SLOTS_MAX 4096
#define ROUNDS_MAX (2 * LIMIT_MS) /* of two polls that wait a quarter of a ms */
#define QUIET_ROUNDS 60
#define KIND_COUNT (RB_EVENT_ACCEPT_FAILED + 1)

struct record {
    struct rb_conn_id id;
    uint32_t count[KIND_COUNT];
    enum rb_err sent_err, failed_err;
    bool sending, closing; /* the end that the test asked for */
    uint32_t send_count;   /* accepted calls */
    uint64_t given_bytes;  /* to send_next() */
    uint64_t received_bytes;
    uint64_t wrong_bytes; /* received bytes that differ from the pattern */
    uint8_t begin[64];    /* the first of them */
    void *user;
    struct rb_addr peer, local;
};

struct side {
    struct rb_transport *t;
    struct record records[RECORDS_MAX];
    struct record *by_slot[SLOTS_MAX]; /* the newest of each slot number */
    uint32_t record_count;
    uint32_t accept_failed_count;
};

struct fixture {
    const struct suite_driver *driver;
    struct suite_world world;
    struct side server, client;
    uint32_t listener;
    struct rb_addr bound;
    const uint8_t *pattern; /* PATTERN_BYTES of byte_at() */
};

/* ThreadSanitizer checks each byte, so with it the same cases use fewer bytes. */
#ifdef __SANITIZE_THREAD__
#define LONGEST_BYTES ((size_t)8 << 20)
#else
#define LONGEST_BYTES ((size_t)64 << 20)
#endif

#define PATTERN_BYTES (LONGEST_BYTES / 2)
#define PERIOD_BYTES (LONGEST_BYTES / 4) /* of byte_at() */
#define PUMP_UNTIL(f, what)                                                                        \
    for (uint32_t round_ = 0; !(what); round_++) {                                                 \
        if (round_ == ROUNDS_MAX) {                                                                \
            fail_msg("never came true: %s", #what);                                                \
        }                                                                                          \
        pump(f);                                                                                   \
    }

uint8_t byte_at(uint64_t offset);
extern uint8_t *pattern;
/* Bytes of the stream from `offset` on, at most PERIOD_BYTES. */
struct rb_slice pattern_at(uint64_t offset, size_t len);
void pump(struct fixture *f);
/* Waits long enough for an unwanted event to appear. */
void pump_quiet(struct fixture *f);
struct record *connect_only(struct fixture *f, const struct rb_addr *addr);
/* One connection, open at both ends. */
void connect_pair(struct fixture *f, struct record **ret_server, struct record **ret_client);
void send_slices(struct side *side, struct record *record, const struct rb_slice *slices,
                 uint32_t count);
void send_bytes(struct side *side, struct record *record, struct rb_slice bytes);
void ask_close(struct side *side, struct record *record);
bool closed(const struct record *record);
void close_both(struct fixture *f, struct record *server, struct record *client);

/* Replaces the driver in *state by a fixture. */
int suite_setup(void **state);
int suite_teardown(void **state);
