/* credentials.h - the keys that sign requests, and where they come from (docs/configuration.md#object-storage). */
#pragma once

#include <limits.h>

#include "ringbus/slice.h"

#define RB_S3_ERROR_MAX 512

struct rb_s3_credentials {
    char access_key[256], secret_key[256];
    char session_token[8192]; /* empty: none */
};

enum rb_s3_source_kind : uint8_t {
    RB_S3_KEYS,
    RB_S3_FILE,
    RB_S3_PROCESS,
    RB_S3_WEB_IDENTITY,
    RB_S3_CONTAINER,
    RB_S3_INSTANCE,
};

/** Where the driver gets its credentials. Texts that the kind does not need are empty. */
struct rb_s3_source {
    enum rb_s3_source_kind kind;
    struct rb_s3_credentials keys; /* of KEYS; of a FILE, as it was read last */
    char file[PATH_MAX], profile[256];
    bool is_config; /* the file is like ~/.aws/config, where a section is "[profile NAME]" */
    char command[4096];
    char url[1024];                         /* of a service; empty: Amazon's STS in the region */
    char token_file[PATH_MAX], token[8192]; /* prove the identity to that service */
    char role[2049], session[65];
};

/* In all functions, a failure means that `error` says what is wrong. It quotes no credentials. */

/** Writes `error`, and returns false. */
[[gnu::format(printf, 2, 3)]] bool rb_s3_reject(char error[RB_S3_ERROR_MAX], const char *format,
                                                ...);
/** Checks that both keys are there, and that a header can carry what it must. */
bool rb_s3_credentials_check(const struct rb_s3_credentials *credentials,
                             char error[RB_S3_ERROR_MAX]);

/** A source that is ABSENT leaves the choice to the next one. */
enum rb_s3_search : uint8_t { RB_S3_FOUND, RB_S3_ABSENT, RB_S3_WRONG };

/** Reads source->profile from the text of a file, and sets the rest of `source`. */
enum rb_s3_search rb_s3_profile_parse(struct rb_slice text, struct rb_s3_source *source,
                                      char error[RB_S3_ERROR_MAX]);
/** The same from source->file. */
enum rb_s3_search rb_s3_profile_read(struct rb_s3_source *source, char error[RB_S3_ERROR_MAX]);

/* source.c. These read variables and files, and contact nobody. */

/** `file` and `profile` may be NULL; with one of them, only a profile counts. */
bool rb_s3_source_find(const char *file, const char *profile, struct rb_s3_source *ret_source,
                       char error[RB_S3_ERROR_MAX]);
bool rb_s3_source_of_instance(struct rb_s3_source *ret_source, char error[RB_S3_ERROR_MAX]);
