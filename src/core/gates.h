/* gates.h - back-pressure: a shard that gets more than its disk or a receiver (stall.h) takes holds
 * back the clients that send it, on whatever shard they are connected.
 *
 *   home:   closes a gate -> names it for each client that still sends -> opens it, wakes shards
 *   client's shard:   asks before it parses input; while the gate is closed, reads no more
 *
 * 1. A table of the client's shard maps its cid to a gate. No shard answers and nothing is counted,
 *    so an ended client leaves nothing behind, and no message can be lost: an open gate holds no
 *    client, whatever the table still says.
 * 2. A ticket is a gate and the number of its closing: a gate that closes anew has another ticket.
 *    An entry keeps its ticket while that gate is closed.
 * 3. Opening changes the gate first, then the count of openings, then wakes: a shard either sees
 *    the gate open, or looks again.
 * 4. A named client may still send `free_bytes`, so a client with little under way never waits.
 *    That also covers the few that share an entry of the table with a client that floods.
 * 5. A paced gate only slows its clients down. It has a table of its own, so that it never keeps
 *    another gate from stopping them; that table is the node's, since cids are.
 */
#pragma once

#include <stdint.h>

#include "ringbus/errors.h"

#define RB_GATES_OF_SHARD 64 /* gates that the streams of a shard can close at once */
#define RB_GATES_RECEIVERS_OF_SHARD 4096
#define RB_GATES_PACED_OF_SHARD 1024
#define RB_GATES_FREE_BYTES (64u << 10)

struct rb_gates; /* of a node; any thread */

/** Creates the gates of a node. `free_bytes`: RB_GATES_FREE_BYTES, or another value in tests. */
[[nodiscard]] enum rb_err rb_gates_create(uint32_t shard_count, uint32_t free_bytes,
                                          struct rb_gates **ret_gates);
void rb_gates_destroy(struct rb_gates *gates); /* NULL is allowed */
/**
 * Closes a gate of `home`, on its thread. Returns its ticket; 0: all are closed, hold no client
 * back.
 */
uint64_t rb_gates_close(struct rb_gates *gates, uint32_t home);
/** The same for a receiver. It cannot use up the gates of streams. */
uint64_t rb_gates_close_for_receiver(struct rb_gates *gates, uint32_t home);
/** The same for a paced gate. */
uint64_t rb_gates_close_paced(struct rb_gates *gates, uint32_t home);
bool rb_gates_is_paced(uint64_t ticket);
/** False for ticket 0. */
bool rb_gates_is_closed(const struct rb_gates *gates, uint64_t ticket);
/**
 * Opens a gate, on the thread that closed it. The caller then wakes the shards with clients that it
 * named, and those of rb_gates_watchers().
 */
void rb_gates_open(struct rb_gates *gates, uint64_t ticket);
/** A shard that waits for a gate which has not named it watches all gates. It checks the gate after this call. */
void rb_gates_watch(struct rb_gates *gates, uint32_t shard, bool watches);
/** Returns the shards that watch, as bits. Call after rb_gates_open(), and wake them, too. */
uint64_t rb_gates_watchers(struct rb_gates *gates);
/** Makes `cid`, a client of `shard`, wait for `ticket`, unless it waits for another closed gate. */
void rb_gates_name(struct rb_gates *gates, uint64_t ticket, uint32_t shard, uint64_t cid);
/** Returns the ticket that `cid` of `shard` waits for; 0: none that is closed. */
uint64_t rb_gates_ask(const struct rb_gates *gates, uint32_t shard, uint64_t cid);
/** The same for paced gates. */
uint64_t rb_gates_ask_paced(const struct rb_gates *gates, uint64_t cid);
/** The time at which a receiver last named `cid`. */
void rb_gates_set_named_ns(struct rb_gates *gates, uint64_t cid, uint64_t now_ns);
uint64_t rb_gates_named_ns(const struct rb_gates *gates, uint64_t cid);
/** Bytes that a client may still send after it was named. */
uint32_t rb_gates_free_bytes(const struct rb_gates *gates);
/** Number of gates opened so far: while it is unchanged, waiting clients still wait. */
uint32_t rb_gates_openings(const struct rb_gates *gates);
