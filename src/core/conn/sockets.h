/* sockets.h - counts the kernel's memory for connections in the budget, and limits it.
 *
 * 1. A shard measures a socket after each `grain_bytes` of its traffic, and in each pass while it
 *    holds anything (buffers.h). The grains of all connections are a sixteenth of the budget.
 * 2. Sockets have no limit of ours while their output is within an eighth of what buffers could
 *    take, and their receive windows within a quarter.
 * 3. Beyond that, output waits in the shard, where receivers share a message. Bytes in flight stay
 *    unlimited, so a far link keeps its rate.
 * 4. A window fills as soon as the shard stops reading, so its size is limited and not its content:
 *    each gets an equal part.
 * 5. Sockets do not take the last of the budget. A shard needs that to hold input which the
 *    transport has taken already; without it the shard would have to close the sender.
 */
#pragma once

#include "core/conn/conn.h"

#define RB_SOCKET_IDLE_BYTES 4096u        /* the kernel's socket, inode, file and poll */
#define RB_SOCKET_WINDOW_MIN (128u << 10) /* Linux begins with it */

void rb_sockets_add(struct rb_conn *conn);
void rb_sockets_remove(struct rb_conn *conn);
/** `rests`: it has had no input for a while. True: its socket has bytes, or a grown window. */
bool rb_sockets_measure(struct rb_conn *conn, bool rests);
/** Counts a send of `bytes` that is about to begin, and returns how many it may have. */
uint32_t rb_sockets_admit(struct rb_conn *conn, uint32_t bytes);

/** Counts traffic. True: the socket is to be measured. */
static inline bool rb_sockets_moved(struct rb_conn *conn, uint32_t bytes)
{
    conn->buffers.moved_bytes += bytes;
    return conn->buffers.moved_bytes > conn->core->buffers.grain_bytes;
}
