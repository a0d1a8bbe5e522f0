/* jetstream_inside.h - shared by jetstream.c (shards), jetstream_store.c and jetstream_cluster.c (the
 * node), and jetstream_keys.c. */
#pragma once

#include <pthread.h>

#include "js/js.h"
#include "server/jetstream/jetstream.h"
#include "storage/crypt/seal.h"

#define DIRECTORY_BYTES (RB_CONFIG_TEXT_MAX * 4 + 16)

/** For rb_jetstream_view(): `ret_meta` is zeroed. */
void rb_jetstream_view_meta(const struct rb_jetstream *jetstream,
                            struct rb_jetstream_meta *ret_meta);

struct rb_jetstream {
    struct rb_jetstream_options options;
    char directory[DIRECTORY_BYTES];
    char homes_directory[DIRECTORY_BYTES +
                         8]; /* that one, unless nats-server has an account named like a home */
    struct rb_js_takeover *takeover; /* NULL: there is no store of nats-server */
    int lock_fd;
    uint64_t disk_bytes; /* the size of its file system at the start; 0: not known */
    uint64_t free_bytes; /* on the disk, at the start */
    uint32_t home_count;
    struct rb_js_shared shared;
    struct rb_js_homes *homes;
    struct rb_bucket *bucket;                     /* NULL: no object storage */
    struct rb_js_feed *feed;                      /* NULL: there is no cluster */
    _Atomic uint32_t open_count;                  /* homes that use those two */
    _Atomic uint32_t recovered_count, told_count; /* shards */
    _Atomic bool recovered, failed;
    struct rb_seal_keys keys;
    _Atomic uint32_t surveyed_count, converted_count, opened_count; /* shards, if there are keys */
    _Atomic uint64_t needed_bytes; /* of free space, to convert all homes */
    pthread_mutex_t lock;          /* for all fields that follow */
    struct rb_js_settings settings;
    bool awaits_hub;  /* it founds no cluster while its hub may have one for it */
    bool counts_disk; /* max_storage is a part of the disk that was free at the start */
    char failure[RB_JETSTREAM_ERROR_MAX];
    char progress[RB_JETSTREAM_PROGRESS_MAX];
    bool progress_is_new;
};

/** True if the directory, or the one in which it would be made, is `above` or lies in it. `above` may be NULL. */
bool rb_jetstream_lies_in(const char *target, const char *above);
/** Sets the default limit and the sizes of files in `settings`, and warns of a store that may not last. */
void rb_jetstream_measure_volume(struct rb_jetstream *jetstream);
/** Removes the directory of a home that is closed, unless it has files of streams. */
void rb_jetstream_remove_home(const struct rb_jetstream *jetstream, uint32_t home);

/* jetstream_homes.c */
/** Returns the homes that a store lacks, as bits. Only reads. `lock_fd` may be -1. */
uint64_t rb_jetstream_missing_homes(const char *directory, const char *homes, int lock_fd);
/** Logs and notes that a home is missing, or a file of its log. Any thread. */
void rb_jetstream_miss_home(struct rb_jetstream *jetstream, uint32_t home);
/** Call before the homes are opened: logs and notes those that are missing. */
void rb_jetstream_miss_homes(struct rb_jetstream *jetstream);
/** Call when all homes have recovered, and before one retires. */
void rb_jetstream_count_homes(const struct rb_jetstream *jetstream);

/* jetstream_cluster.c */
/** Prepares for other servers, if there is a cluster. RB_ERR_MEMORY. */
[[nodiscard]] enum rb_err rb_jetstream_meet(struct rb_jetstream *jetstream);
/** Gives the feed the server's tags, if there is a cluster. Any thread. */
void rb_jetstream_set_tags(struct rb_jetstream *jetstream, const struct rb_config_lists *lists);

/* jetstream.c */
void rb_jetstream_wake_all(const struct rb_jetstream *jetstream);
/** Adds a shard to a count of shards; the last one wakes all. */
void rb_jetstream_arrive(const struct rb_jetstream *jetstream, _Atomic uint32_t *count);

/* jetstream_takeover.c */
/** Looks for a store of nats-server, before anything is written. `home_count`: that an earlier start has made. */
[[nodiscard]] enum rb_err rb_jetstream_find_foreign(struct rb_jetstream *jetstream,
                                                    uint32_t home_count,
                                                    char error[RB_JETSTREAM_ERROR_MAX]);

/** rb_jetstream_check_store() for a store of nats-server. */
int rb_jetstream_check_foreign(const struct rb_config *config, const char *directory, FILE *out,
                               char error[RB_JETSTREAM_ERROR_MAX]);

/** Call when all homes have recovered: a limit that comes from the free disk includes what streams have there. */
void rb_jetstream_count_stored(struct rb_jetstream *jetstream);
/** For rb_jetstream_take_progress(). Any thread. */
void rb_jetstream_set_progress(struct rb_jetstream *jetstream, const char *text);
/** Removes a directory with all that it has. False: errno says why. */
bool rb_jetstream_remove_tree(const char *path);
/** Notes a failure; the first reason stays. */
void rb_jetstream_fail(struct rb_jetstream *jetstream, const char *why);
/** Returns a copy of the settings in force. */
struct rb_js_settings rb_jetstream_settings(const struct rb_jetstream *jetstream);
