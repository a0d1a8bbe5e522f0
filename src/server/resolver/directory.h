/* directory.h - the files of a full or cache resolver, laid out as nats-server has them.
 *
 *   <account>.jwt            the account's JWT
 *   <account>.jwt.deleted    the last one of an account that has expired, or was deleted softly
 *   deletions/<account>      the request that has deleted it; nats-server passes over these
 *   deletions/<account>.deleted   such a request, after a push has brought the account back
 *   <server id>.tmp          a file on its way to one of these names
 *
 * A file is replaced by a rename, so any thread may read while one writes, and a crash leaves the
 * old file or the new one. `account` is always a valid public key.
 */
#pragma once

#include <stdint.h>
#include <sys/stat.h>

#include "jwt/token.h"

#define RB_JWT_HASH_BYTES 32

struct rb_jwt_directory {
    int fd;
    char temporary[80];
};

/** The last two have the ".deleted" files of the first two, and can only be read. */
enum rb_jwt_shelf { RB_SHELF_ACCOUNTS, RB_SHELF_DELETIONS, RB_SHELF_GONE, RB_SHELF_UNDONE };

struct rb_jwt_file {
    uint8_t *bytes;        /* allocated; NULL: there is no file */
    struct rb_slice token; /* in `bytes`, without the blanks around it */
    struct stat status;
};

/** What the accounts' files come to. */
struct rb_jwt_tally {
    bool known;
    int64_t count;
    int64_t expires_s;               /* none expires before; 0: none ever */
    uint8_t hash[RB_JWT_HASH_BYTES]; /* XOR of their SHA-256 */
};

/** Makes the directory if it is missing. */
bool rb_jwt_directory_open(struct rb_jwt_directory *directory, const char *path,
                           const char *server_id, char why[RB_JWT_WHY_MAX]);
void rb_jwt_directory_close(struct rb_jwt_directory *directory);

/** False: errno says why there is no `bytes`; it is ENOENT for a missing file. */
bool rb_jwt_file_read(const struct rb_jwt_directory *directory, enum rb_jwt_shelf shelf,
                      const char *account, struct rb_jwt_file *ret_file);
/** Marks an account's file as used now. */
void rb_jwt_file_touch(const struct rb_jwt_directory *directory, const char *account);
/** True when the file is on disk. False: errno says why not. One thread only, as for the next two. */
bool rb_jwt_file_write(const struct rb_jwt_directory *directory, enum rb_jwt_shelf shelf,
                       const char *account, struct rb_slice token);
/** `keep`: as ".deleted". A missing file is no error. False: errno. */
bool rb_jwt_file_remove(const struct rb_jwt_directory *directory, enum rb_jwt_shelf shelf,
                        const char *account, bool keep);
/** Calls `visit` for each file, and removes those that a crash has left half written. False: errno. */
bool rb_jwt_directory_walk(const struct rb_jwt_directory *directory, enum rb_jwt_shelf shelf,
                           void (*visit)(void *ctx, const char *account), void *ctx);

/** Adds a token to the tally (`sign` 1), or takes it out (-1). */
void rb_jwt_tally_count(struct rb_jwt_tally *tally, struct rb_slice token, int sign);
