/* sign.h - Signature Version 4, in the Authorization header. */
#pragma once

#include <time.h>

#include "base/out.h"
#include "storage/bucket/credentials.h"

#define RB_S3_TIME_MAX sizeof("20130524T000000Z")

struct rb_s3_header {
    const char *name;  /* in lower case */
    const char *value; /* NULL: the request lacks this header */
};

/** A request as it is sent. */
struct rb_s3_signing {
    const char *method;
    const char *path, *query;           /* escaped; the parameters are sorted, and each has a '=' */
    const struct rb_s3_header *headers; /* sorted */
    size_t header_count;
    const char *payload_hash, *time; /* as in x-amz-content-sha256 and x-amz-date */
    const char *region;
};

void rb_s3_format_time(time_t seconds, char out[RB_S3_TIME_MAX]);
/** Adds `text` as a part of a path, which keeps its slashes, or of a query. */
void rb_s3_escape(struct rb_out *out, const char *text, bool is_path);
/** Adds the value of the Authorization header, or sets `out->failed`. */
void rb_s3_sign(struct rb_out *out, const struct rb_s3_signing *request,
                const struct rb_s3_credentials *credentials);
