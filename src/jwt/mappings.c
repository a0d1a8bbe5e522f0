/* mappings.c - reads an account's subject mappings. */
#include "jwt/jwt_inside.h"

#include "proto/transform.h"

#define TARGETS_MAX 1024 /* of one mapping, as in the configuration */

static struct rb_mapping_target read_target(struct rb_jwt_reader *reader, json_t *object,
                                            struct rb_slice source)
{
    int64_t weight = rb_jwt_int(reader, object, "weight", 0);
    struct rb_mapping_target target = { .subject = rb_jwt_text(reader, object, "subject"),
                                        .weight = weight == 0 ? 100 : (uint32_t)weight };
    target.cluster = rb_jwt_text(reader, object, "cluster");
    if (weight < 0 || weight > 100 || target.subject.len == 0) {
        rb_jwt_fail(reader, "mapping \"%.*s\" needs subjects with weights up to 100",
                    RB_S_ARG(source));
    }
    rb_jwt_need_subject(reader, target.subject, "mapping target");
    return target;
}

/* Checks the last of `count` targets. False: the mapping is left out. */
static bool check_target(struct rb_jwt_reader *reader, struct rb_jwt_account *claims,
                         struct rb_slice source, const struct rb_mapping_target *targets,
                         uint32_t count)
{
    const struct rb_mapping_target *target = &targets[count - 1];
    struct rb_transform *transform = NULL;
    char error[RB_TRANSFORM_ERROR_MAX] = "out of memory";
    uint32_t weight = 0, twins = 0;
    for (uint32_t i = 0; i < count; i++) {
        weight += rb_slice_equal(targets[i].cluster, target->cluster) ? targets[i].weight : 0;
        twins += rb_slice_equal(targets[i].subject, target->subject);
    }
    if (weight > 100) {
        rb_jwt_fail(reader, "the weights of mapping \"%.*s\" exceed 100%%", RB_S_ARG(source));
    }
    if (twins > 1) {
        return rb_jwt_leave_out(reader, claims, "mapping", source, "duplicate entry");
    }
    enum rb_err err =
        rb_transform_create(RB_TRANSFORM_MAPPING, source, target->subject, &transform, error);
    rb_transform_destroy(transform);
    return err == RB_OK || rb_jwt_leave_out(reader, claims, "mapping", source, error);
}

/* False: the mapping is left out. */
static bool read_mapping(struct rb_jwt_reader *reader, struct rb_jwt_account *claims,
                         const char *key, json_t *array, struct rb_mapping *ret_mapping)
{
    struct rb_slice source = rb_jwt_copy(reader, rb_slice_text(key));
    size_t count = json_array_size(array);
    rb_jwt_need_subject(reader, source, "mapping");
    if ((!json_is_array(array) && !json_is_null(array)) || count > TARGETS_MAX) {
        rb_jwt_fail(reader, "mapping \"%s\" is not an array of at most %d targets", key,
                    TARGETS_MAX);
        return false;
    }
    struct rb_mapping_target *targets = rb_jwt_take(reader, count, sizeof(*targets));
    bool usable = count > 0 && targets != NULL &&
                  rb_jwt_fill_hashes(reader, claims, "mapping", RB_S(""), &source) &&
                  rb_jwt_can_use(reader, claims, "mapping", source);
    for (uint32_t i = 0; targets != NULL && !reader->failed && i < count; i++) {
        targets[i] = read_target(reader, rb_jwt_item(reader, array, i, key), source);
        usable &= !reader->failed &&
                  rb_jwt_fill_hashes(reader, claims, "mapping", RB_S(""), &targets[i].subject) &&
                  check_target(reader, claims, source, targets, i + 1);
    }
    *ret_mapping = (struct rb_mapping){ source, targets, (uint32_t)count };
    return usable;
}

void rb_jwt_read_mappings(struct rb_jwt_reader *reader, struct rb_jwt_account *claims,
                          struct rb_policy_account *account)
{
    json_t *map = rb_jwt_object(reader, reader->nats, "mappings"), *array;
    size_t count = json_object_size(map);
    struct rb_mapping *mappings = count == 0 ? NULL : rb_jwt_take(reader, count, sizeof(*mappings));
    const char *key;
    if (mappings == NULL) {
        return;
    }
    json_object_foreach(map, key, array)
    {
        account->mapping_count +=
            !reader->failed &&
            read_mapping(reader, claims, key, array, &mappings[account->mapping_count]);
    }
    account->mappings = mappings;
}
