/* ledger.h - follows each acknowledged message to those who are to get it: mirrors, sources, streams of dead letters
 * and MQTT subscribers, here called targets.
 *
 * 1. A message arrives only where it is expected, and no more often than promised.
 * 2. At a quiet point an acknowledged message has arrived at each of its targets, or its origin still has it and the
 *    status says why, or a limit or request that the model knows has removed it.
 * 3. A message that its origin has refused arrives nowhere.
 * 4. A stream stores the messages of one publisher in the order in which that first sent them.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#define LEDGER_ENTRIES_MAX 8192
#define LEDGER_TARGETS_MAX 32

struct world;

enum promise {
    PROMISE_NONE, /* the message must not arrive */
    PROMISE_AT_MOST_ONCE,
    PROMISE_AT_LEAST_ONCE,
    PROMISE_EXACTLY_ONCE,
};

struct ledger_entry {
    bool acknowledged;
    uint32_t publisher; /* 0: its order is not followed */
    uint64_t seq;       /* of ledger_store(); 0: none */
    struct {
        uint8_t promise;
        uint8_t hosts; /* a bit for each, of ledger_arrive_at() */
        bool arrived, excused;
    } targets[LEDGER_TARGETS_MAX];
};

struct ledger {
    uint32_t entry_count, target_count;
    char names[LEDGER_TARGETS_MAX][24];
    struct ledger_entry entries[LEDGER_ENTRIES_MAX];
};

/** Adds a target, and returns its index. */
uint32_t ledger_target(struct world *w, const char *name);
/** Adds a message, and returns its number, which the message carries. */
uint32_t ledger_open(struct world *w);
/** Call before the message is sent; later to change the promise. */
void ledger_expect(struct world *w, uint32_t number, uint32_t target, enum promise promise);
/** The origin has acknowledged the message to its publisher. */
void ledger_acknowledge(struct world *w, uint32_t number);
/** Rule 3: the publisher was told for good that the message is not stored. */
void ledger_refuse(struct world *w, uint32_t number);
/** Rule 4 holds for the messages with this `publisher`, which is not 0. */
void ledger_order(struct world *w, uint32_t number, uint32_t publisher);
/** Rules 1 and 4: the stream `target` has the message at `seq`. False: that is known already. */
bool ledger_store(struct world *w, uint32_t number, uint32_t target, uint64_t seq);
/** Rule 1. `number` comes from a server, and may be anything. */
void ledger_arrive(struct world *w, uint32_t number, uint32_t target);
/**
 * The same for a message that routes carry to each server with a subscription. After a cut, a route may bring it so late
 * that a target which has moved gets it on another server, too.
 */
void ledger_arrive_at(struct world *w, uint32_t number, uint32_t target, uint32_t host);
/** The message need not arrive, though it may. `why` goes to the trace. */
void ledger_excuse(struct world *w, uint32_t number, uint32_t target, const char *why);
/** Whether the target has yet to get an acknowledged message. */
bool ledger_owes(const struct world *w, uint32_t number, uint32_t target);
/** Rule 2: names a message that is owed; NULL: there is none. */
const char *ledger_unsettled(const struct world *w);
