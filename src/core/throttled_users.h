/* throttled_users.h - the users whom publish rates have held back lately, for their account's info and for findings.
 *
 * All shards share the list, under a lock. A connection that keeps waiting renews its user's entry once a second.
 */
#pragma once

#include <pthread.h>

#include "core/rate_limit.h"

constexpr uint32_t RB_THROTTLED_USERS_MAX = 128;
constexpr uint32_t RB_THROTTLED_USERS_OF_ACCOUNT_MAX = 16;
constexpr size_t RB_HELD_NAME_MAX = 128;

/** Longer names are cut. Times are monotonic. */
struct rb_throttled_user {
    uint32_t account_id;
    enum rb_rate_limit limit;
    uint64_t rate;
    uint64_t since_ns, until_ns;
    char account[RB_HELD_NAME_MAX], label[RB_HELD_NAME_MAX], user[RB_HELD_NAME_MAX];
};

struct rb_throttled_users {
    pthread_mutex_t lock;
    uint32_t count; /* of the places that were ever used */
    struct rb_throttled_user items[RB_THROTTLED_USERS_MAX];
};

void rb_throttled_users_init(struct rb_throttled_users *users);
void rb_throttled_users_deinit(struct rb_throttled_users *users);
/** Adds the user, or renews its entry, which keeps `since_ns`. No effect on a full list. */
void rb_throttled_users_note(struct rb_throttled_users *users,
                             const struct rb_throttled_user *user);
/** Copies the next entry that lasts beyond `now_ns`; *at begins with 0. False: there is no further one. */
bool rb_throttled_users_next(struct rb_throttled_users *users, uint64_t now_ns, uint32_t *at,
                             struct rb_throttled_user *ret_user);
