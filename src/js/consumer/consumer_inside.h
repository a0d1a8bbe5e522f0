/* consumer_inside.h - the life cycle of a consumer: commands make, change and end it, and its stream's role opens it.
 *
 *   CONSUMER applied, or loaded --> SHUT --rb_js_consumer_opened()--> OPEN --rb_js_consumer_shut()--> SHUT
 *   any --CONSUMER_DELETE applied, or the stream closes--> freed
 *
 * 1. Configuration, filters and cursor are replaced together, or not at all.
 * 2. The subscriptions for pulls outlast the lead, since followers listen, too (listen.c).
 */
#pragma once

#include "js/consumer/consumer.h"
#include "js/consumer/filters.h"

struct rb_js_consumer_life {
    struct rb_arena *config_arena;
    uint64_t config_bytes;                     /* its part of the stream's usage.consumer_bytes */
    struct rb_js_consumer_config *config;      /* consumer->config, writable */
    struct rb_js_filter *filters;              /* one for each of consumer->subjects */
    struct rb_msgstore_scan *scan;             /* a query of the store that runs in slices */
    struct rb_internal_sub next, *next_domain; /* MSG.NEXT, without and with the domain */
    struct rb_list overheard;
    uint32_t overheard_count;
    bool restored; /* existed before this start of the server */
};

/* Creation, change and end */
/**
 * Gives the consumer a new configuration, whose filters are added already; the caller destroys its former cursor.
 * False: memory refused, nothing changed.
 */
bool rb_js_consumer_configure(struct rb_js_consumer *consumer, struct rb_js_coming *coming);
/**
 * Creates a consumer with such a configuration and links it into the stream, without a position.
 * NULL: memory refused.
 */
struct rb_js_consumer *rb_js_consumer_make(struct rb_js_stream *stream, struct rb_slice name,
                                           struct rb_js_coming *coming);
void rb_js_consumer_free(struct rb_js_consumer *consumer);
/** Frees the consumer; pull requests get 409 Consumer Deleted (or `line`). */
void rb_js_consumer_close(struct rb_js_consumer *consumer, struct rb_slice line);
bool rb_js_consumer_may_become(const struct rb_js_consumer_config *was,
                               const struct rb_js_consumer_config *now, struct rb_js_error *error);
bool rb_js_same_filters(const struct rb_js_consumer_config *a,
                        const struct rb_js_consumer_config *b);
/** Sets the end of a pause (RB_DOC_NO_TIME: no pause), also in the metadata. */
void rb_js_consumer_set_pause(struct rb_js_consumer_config *config, int64_t until_ns);
/**
 * Decides at apply whether a CONSUMER command is allowed; uses nothing that may differ between
 * restarts. `server_max`: consumers per stream that the server allowed when the command was
 * proposed; 0: release 0.1.0 wrote the command without that, and the setting in force decides.
 * `filters`: those of `config`, already compared with others; NULL: compared here.
 */
bool rb_js_consumer_may_create(struct rb_js_stream *stream,
                               const struct rb_js_consumer_config *config,
                               const struct rb_js_filters *filters,
                               const struct rb_js_consumer *existing,
                               enum rb_js_consumer_action action, uint64_t server_max,
                               struct rb_js_error *error);

/* Effects of commands */
/** Makes `pending` be counted anew before the command that is being applied ends. */
void rb_js_consumer_recount(struct rb_js_consumer *consumer);
/** Call when a message that the consumer's filters match was removed, except by this consumer's ack. */
void rb_js_consumer_removed(struct rb_js_consumer *consumer, uint64_t seq);
/** Call when a command creates, changes or deletes the consumer. */
void rb_js_meta_copy_changed(const struct rb_js_consumer *consumer);

/* Listening for pulls */
/** Forgets the pulls that a follower has heard; `tell`: with a status for each that may be open. */
void rb_js_consumer_end_overheard(struct rb_js_consumer *consumer, bool tell);
/** Subscribes `internal` to a subject of pull requests; `domain` may be empty. An error clears its `take`. */
enum rb_err rb_js_listen_for_pulls(struct rb_js_account *account, struct rb_slice domain,
                                   struct rb_slice stream, struct rb_slice consumer,
                                   struct rb_internal_sub *internal);
/** Subscribes to pulls, unless it has. */
void rb_js_consumer_listen(struct rb_js_consumer *consumer);
void rb_js_consumer_unlisten(struct rb_js_consumer *consumer);
/** Lets a consumer that is not open listen for pull requests or not, as its stream's role demands. */
void rb_js_consumer_overhear(struct rb_js_consumer *consumer);
