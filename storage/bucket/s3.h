/* s3.h - the driver of bucket.h for servers that speak S3 (docs/internals/s3.md). */
#pragma once

#include "ringbus/bucket.h"
#include "ringbus/log.h"
#include "storage/bucket/credentials.h"

#define RB_S3_CONNECTIONS_MAX 64

/** The texts are checked, and must last until the driver has stopped. */
struct rb_s3_options {
    bool tls;
    const char *host; /* with the port, if that is not the usual one */
    const char *bucket, *region;
    bool virtual_hosted; /* the bucket's name goes in front of the host, and not into the path */
    const char *ca_file; /* NULL: the system's authorities */
    const char *prefix;  /* as in struct rb_bucket */
    const char *key;     /* the text that rb_bucket.key is made of; NULL: none */
    const struct rb_s3_source *source;                        /* copied */
    const char *proxy, *storage_class, *encryption, *kms_key; /* each may be NULL */
    /** Tries each verb on an object of its own, and chooses the checksum of uploads (check.c). */
    bool checks;
    struct rb_log *log;
    /** Called on the driver's thread, after a request has ended. */
    void (*wake)(void *ctx, uint32_t shard);
    void *ctx;
};

/** For a program that cannot load shared libraries. Call before there are threads. */
void rb_s3_forbid_loading(void);
/** Loads libcurl, once for the process. Returns NULL, or why this program has no object storage. */
const char *rb_s3_load(void);

/** Waits for no network. Errors: RB_ERR_UNSUPPORTED (see rb_s3_load), RB_ERR_MEMORY, RB_ERR_LIMIT (no thread). */
[[nodiscard]] enum rb_err rb_s3_create(const struct rb_s3_options *options,
                                       struct rb_bucket **ret_bucket);
/** For a reload: later attempts have the credentials of `source`, and read the authorities again. Any thread. */
void rb_s3_renew(struct rb_bucket *bucket, const struct rb_s3_source *source);
/** Fails all requests, and ends the thread. A later request fails at once, and wakes nobody. NULL is allowed. */
void rb_s3_stop(struct rb_bucket *bucket);
/** Stops, if that was not done, and frees. NULL is allowed. */
void rb_s3_destroy(struct rb_bucket *bucket);
