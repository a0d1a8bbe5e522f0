/* user.c - reads a user's JWT. */
#include "jwt/jwt_inside.h"

#include "json/write.h"

#define USER_ARENA_BYTES 1024 /* beside the token */

static struct rb_slice write_tags(struct rb_jwt_reader *reader, const struct rb_jwt_texts *tags)
{
    size_t cap = 2;
    for (uint32_t i = 0; i < tags->count; i++) {
        cap += RB_JSON_CHAR_MAX * tags->items[i].len + 3;
    }
    uint8_t *text = tags->count == 0 ? NULL : rb_jwt_take(reader, cap, 1);
    struct rb_out out = rb_out_over(text, text == NULL ? 0 : cap);
    rb_json_strings(&out, tags->items, tags->count);
    return rb_slice_of(text, text == NULL ? 0 : out.len);
}

struct rb_jwt_user *rb_jwt_user_read(struct rb_slice token, char why[RB_JWT_WHY_MAX])
{
    struct rb_jwt_reader reader = { .why = why };
    size_t bytes = USER_ARENA_BYTES + (token.len > RB_JWT_BYTES_MAX ? 0 : token.len);
    (void)rb_arena_create(bytes, &reader.arena); /* the reader fails without one */
    struct rb_jwt_user *user = rb_jwt_take(&reader, 1, sizeof(*user));
    if (user != NULL && rb_jwt_open(&reader, token, "user", RB_NKEY_ACCOUNT, &user->jwt)) {
        user->arena = reader.arena;
        user->ref_count = 1;
        rb_jwt_read_subject(&reader, &user->jwt, RB_NKEY_USER);
        user->tags_json = write_tags(&reader, &user->jwt.tags);
        user->rates = rb_jwt_read_rates(&reader, &user->jwt, "user");
        user->passes_publishers =
            rb_jwt_read_switch(&reader, &user->jwt, "user", "pass_publishers");
        rb_jwt_read_rules(&reader, reader.nats, reader.version == 1 ? -1 : 0, &user->rules);
        if (user->rules.flaw != NULL) {
            rb_jwt_fail(&reader, "%s", user->rules.flaw);
        }
        user->permissions = rb_jwt_permissions(&reader, &user->rules.lists);
    }
    if (!rb_jwt_close(&reader)) {
        rb_arena_destroy(reader.arena);
        return NULL;
    }
    return user;
}

void rb_jwt_user_release(struct rb_jwt_user *user)
{
    while (user != NULL && --user->ref_count == 0) {
        struct rb_jwt_user *sentinel = user->sentinel;
        rb_arena_destroy(user->arena);
        user = sentinel;
    }
}
