/* bucket.h - seam: a bucket of an object storage, which all shards of a server share.
 *
 * 1. After RB_OK from rb_bucket_submit() the request ends exactly once, unless it is cancelled: the driver fills in the
 *    results, sets `ended`, and wakes the request's shard. Until then it borrows the request and its bytes.
 * 2. No call waits for the network. Any thread may call.
 * 3. The driver repeats a request that may succeed later, with back-off, and begins no attempt after RB_BUCKET_TRY_NS.
 * 4. A write or a deletion that has failed or was cancelled may have taken effect. It may still do so within
 *    RB_BUCKET_LATE_NS, except for a write that has ended without `may_recur`. With that, a write that has succeeded may, too.
 */
#pragma once

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "ringbus/errors.h"
#include "ringbus/slice.h"

#define RB_BUCKET_PREFIX_MAX 200
#define RB_BUCKET_NAME_MAX 320 /* with its prefix and a NUL */
#define RB_BUCKET_WHY_MAX 256
#define RB_BUCKET_KEY_BYTES 32
#define RB_BUCKET_TRY_NS UINT64_C(10000000000)
/** S3 refuses a request whose signature is older than 15 minutes; the rest is for the transfer. */
#define RB_BUCKET_LATE_NS UINT64_C(1800000000000)

enum rb_bucket_verb {
    RB_BUCKET_PUT,    /* writes `len` bytes */
    RB_BUCKET_GET,    /* reads `len` bytes from `offset`, or up to the object's end */
    RB_BUCKET_DELETE, /* succeeds also if the object is not there */
    /* The names that begin with `name` and come after `after`, in byte order, each whole and with a NUL. It stops at
     * the first that does not fit into `len`. */
    RB_BUCKET_LIST,
};

/** Embedded in its owner. */
struct rb_bucket_request {
    enum rb_bucket_verb verb;
    char name[RB_BUCKET_NAME_MAX];
    const char *after; /* NULL: from the first name on */
    uint8_t *bytes;
    uint64_t offset;
    uint32_t len;
    uint32_t shard;
    bool
        is_lasting; /* of a PUT: the object is likely to stay, and gets the configured storage class */

    _Atomic uint32_t sent_len; /* of a PUT under way */
    _Atomic bool ended;
    /**
     * RB_ERR_MISSING: the bucket is there, and says that it has no such object. RB_ERR_DENIED: it refuses the credentials,
     * or this request. RB_ERR_ARCHIVED: of a GET. RB_ERR_FULL: earlier requests have kept it from beginning, so it
     * has no effect. RB_ERR_IO: anything else.
     */
    enum rb_err err;
    uint32_t done_len;           /* of a GET or LIST */
    bool more;                   /* of a LIST: further names follow */
    bool may_recur;              /* of a PUT: rule 4 */
    char why[RB_BUCKET_WHY_MAX]; /* of an error, for people: printable, and without credentials */

    void *driver; /* the driver's */
};

struct rb_bucket_status {
    uint64_t requests[RB_BUCKET_LIST + 1]; /* attempts, by verb */
    uint64_t failures;                     /* of those */
    uint64_t sent_bytes, received_bytes;
    /* For how long the attempts of some verb have failed, but for a missing object; 0: the last of each has succeeded. */
    uint64_t failing_ns;
    char why[RB_BUCKET_WHY_MAX]; /* of the last such failure */
};

struct rb_bucket;

struct rb_bucket_ops {
    enum rb_err (*submit)(struct rb_bucket *bucket, struct rb_bucket_request *request);
    void (*cancel)(struct rb_bucket *bucket, struct rb_bucket_request *request);
    void (*status)(struct rb_bucket *bucket, struct rb_bucket_status *ret_status);
};

/** The head of a driver. Its fields are fixed while the server runs. */
struct rb_bucket {
    const struct rb_bucket_ops *ops;
    char prefix[RB_BUCKET_PREFIX_MAX +
                2]; /* of the names that this server writes: empty, or it ends with '/' */
    bool has_key;   /* the server encrypts its objects */
    uint8_t key[RB_BUCKET_KEY_BYTES];
};

/** Clears `ended`. Errors: RB_ERR_MEMORY. */
[[nodiscard]] static inline enum rb_err rb_bucket_submit(struct rb_bucket *bucket,
                                                         struct rb_bucket_request *request)
{
    return bucket->ops->submit(bucket, request);
}

/**
 * When it returns, the driver has let go of the request and its bytes. It waits at most for one piece of them to be copied
 * or hashed. Harmless after the end.
 */
static inline void rb_bucket_cancel(struct rb_bucket *bucket, struct rb_bucket_request *request)
{
    bucket->ops->cancel(bucket, request);
}

static inline void rb_bucket_status(struct rb_bucket *bucket, struct rb_bucket_status *ret_status)
{
    bucket->ops->status(bucket, ret_status);
}
