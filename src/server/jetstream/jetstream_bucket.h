/* jetstream_bucket.h - makes the driver of a configuration's bucket, for a server or for an offline tool. */
#pragma once

#include <semaphore.h>

#include "js/bucket/inventory.h"
#include "server/jetstream/jetstream.h"
#include "storage/bucket/s3.h"

struct rb_jetstream_bucket_options {
    const struct rb_config *config; /* must outlive the driver */
    struct rb_log *log;
    bool checks; /* as in rb_s3_options: it writes to the bucket */
    /** Called on the driver's thread with the `shard` of each request that has ended. */
    void (*wake)(void *ctx, uint32_t shard);
    void *ctx;
};

/** *ret_bucket is NULL if the configuration has no object storage. End it with rb_s3_destroy(). */
[[nodiscard]] enum rb_err
rb_jetstream_open_bucket(const struct rb_jetstream_bucket_options *options,
                         struct rb_bucket **ret_bucket, char error[RB_JETSTREAM_ERROR_MAX]);

/** The bucket for an offline tool, which waits for each reader of js/bucket/access.h. */
struct rb_jetstream_access {
    struct rb_js_access access;
    sem_t woken;
    char *error; /* [RB_JETSTREAM_ERROR_MAX] */
};
/** False: `error` says why not. Close it in any case. */
bool rb_jetstream_access_open(const struct rb_config *config, struct rb_log *log,
                              struct rb_jetstream_access *ret_own,
                              char error[RB_JETSTREAM_ERROR_MAX]);
void rb_jetstream_access_close(struct rb_jetstream_access *own);
/**
 * Takes a reader's result, and waits if that says so. True: call the reader again. For RB_ERR_IO and RB_ERR_MEMORY, which
 * end the tool, it sets the error.
 */
bool rb_jetstream_access_goes_on(struct rb_jetstream_access *own, enum rb_err err);
/** False: the tool ends. */
bool rb_jetstream_take_inventory(struct rb_jetstream_access *own,
                                 struct rb_js_inventory *inventory);
/** Reads a history's id, or the name of a manifest; for the first, the name has no time. False: the error is set. */
bool rb_jetstream_access_name(const struct rb_jetstream_access *own, const char *text,
                              struct rb_js_object_name *ret_name);
