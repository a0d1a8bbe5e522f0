/* throttled_users.c - see throttled_users.h. */
#include "core/throttled_users.h"

#include <string.h>

#include "base/number.h"

void rb_throttled_users_init(struct rb_throttled_users *users)
{
    users->lock = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
    users->count = 0;
}

void rb_throttled_users_deinit(struct rb_throttled_users *users)
{
    (void)pthread_mutex_destroy(&users->lock);
}

void rb_throttled_users_note(struct rb_throttled_users *users, const struct rb_throttled_user *user)
{
    pthread_mutex_lock(&users->lock);
    struct rb_throttled_user *own = nullptr;
    uint32_t free_at = users->count, of_account = 0;
    for (uint32_t i = 0; i < users->count; i++) {
        struct rb_throttled_user *const item = &users->items[i];
        if (item->until_ns <= user->since_ns) {
            free_at = i;
        } else if (item->account_id == user->account_id) {
            of_account++;
            own = strcmp(item->user, user->user) == 0 ? item : own;
        }
    }
    if (own != nullptr) {
        own->limit = user->limit;
        own->rate = user->rate;
        own->until_ns = rb_max(own->until_ns, user->until_ns);
    } else if (free_at < RB_THROTTLED_USERS_MAX && of_account < RB_THROTTLED_USERS_OF_ACCOUNT_MAX) {
        users->items[free_at] = *user;
        users->count += free_at == users->count;
    }
    pthread_mutex_unlock(&users->lock);
}

bool rb_throttled_users_next(struct rb_throttled_users *users, uint64_t now_ns, uint32_t *at,
                             struct rb_throttled_user *ret_user)
{
    pthread_mutex_lock(&users->lock);
    while (*at < users->count && users->items[*at].until_ns <= now_ns) {
        (*at)++;
    }
    const bool found = *at < users->count;
    if (found) {
        *ret_user = users->items[(*at)++];
    }
    pthread_mutex_unlock(&users->lock);
    return found;
}
