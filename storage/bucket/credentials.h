/* credentials.h - the keys that sign requests, and where they come from (docs/configuration.md#object-storage). */
#pragma once

#include "ringbus/slice.h"

#define RB_S3_ERROR_MAX 512

struct rb_s3_credentials {
    char access_key[256], secret_key[256];
    char session_token[8192]; /* empty: none */
};

/* In all functions, false means that `error` says what is wrong. It quotes no credentials. */

/** Checks that both keys are there, and that a header can carry what it must. */
bool rb_s3_credentials_check(const struct rb_s3_credentials *credentials,
                             char error[RB_S3_ERROR_MAX]);
/** Reads one profile from the text of a credentials file. */
bool rb_s3_credentials_parse(struct rb_slice text, const char *profile,
                             struct rb_s3_credentials *credentials, char error[RB_S3_ERROR_MAX]);
/**
 * Reads the AWS_* variables that hold keys, or else a credentials file. `file` and `profile` may be NULL; with one of them, only a
 * file counts.
 */
bool rb_s3_credentials_find(const char *file, const char *profile,
                            struct rb_s3_credentials *credentials, char error[RB_S3_ERROR_MAX]);
