/* jetstream_bucket.h - makes the driver of a configuration's bucket, for a server or for an offline tool. */
#pragma once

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
