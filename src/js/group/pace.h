/* pace.h - limits how much is queued in the log, by the disk's measured speed, so that no publisher
 * waits long. */
#pragma once

#include <stdint.h>

/** The pace of one log, shared by its groups. Zeroed at first. */
struct rb_js_pace {
    uint64_t waiting_bytes;   /* of commands in the log that are not durable yet */
    uint64_t unapplied_bytes; /* of commands that were proposed or received, and are not applied */
    uint64_t window_bytes;    /* limit for waiting_bytes; 0: not known yet */
    uint64_t since_ns, done_bytes; /* start and durable bytes of the present measurement */
    uint64_t moment_max;           /* memory for waiting commands; 0: enough */
};

/** True if the log may be given another command. The only waiting command is always allowed. */
bool rb_js_pace_allows(const struct rb_js_pace *pace, uint64_t bytes);
/** True if a publisher would time out before this much waiting data of its stream is written. */
bool rb_js_pace_refuses(const struct rb_js_pace *pace, uint64_t bytes);
/**
 * Bytes that the log writes in a moment, well under a second; publishers that exceed this are held
 * back (brake.h).
 */
uint64_t rb_js_pace_moment(const struct rb_js_pace *pace);
void rb_js_pace_add(struct rb_js_pace *pace, uint64_t bytes, uint64_t now_ns);
/** Counts a command that no longer waits, whether or not it became durable. */
void rb_js_pace_remove(struct rb_js_pace *pace, uint64_t bytes);
/** Counts a command that became durable after `waited_ns`. */
void rb_js_pace_written(struct rb_js_pace *pace, uint64_t bytes, uint64_t waited_ns,
                        uint64_t now_ns);
