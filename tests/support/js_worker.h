/* js_worker.h - a client of the pull consumer "c" of the stream "S" in a js_rig, which listens to "in". */
#pragma once

#include "js_rig.h"

/** Creates or updates the consumer; `members` follow its name and ack policy explicit. Returns the answer. */
const char *worker_configure(struct js_rig *rig, const char *members);
/** Pulls without waiting. Returns the sequences that came, as "1 2 5". */
const char *worker_pull(struct js_rig *rig, uint32_t batch);
/** Sends an ack of that message; its confirmation goes to "in". */
void worker_reply(struct js_rig *rig, uint64_t seq, const char *verb);
/** The same for its `count`th delivery, not the last one that a pull has got. */
void worker_reply_late(struct js_rig *rig, uint64_t seq, uint32_t count, const char *verb);
/** The consumer's info has to contain `wanted`. */
void worker_expect(struct js_rig *rig, const char *wanted);
/** Starts the server again; `crash`: after a power loss, else from its checkpoint. */
void worker_restart(struct js_rig *rig, bool crash);
