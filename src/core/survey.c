/* survey.c - see survey.h. */
#include "core/survey.h"

#include "base/number.h"

/* Each byte adds 1. */
#define SOCKET_WORK 3000u
#define STEP_WORK 500u

static void vote(struct rb_majority *majority, uint32_t value)
{
    majority->value = majority->lead == 0 ? value : majority->value;
    majority->lead = majority->value == value ? majority->lead + 1 : majority->lead - 1;
    majority->count++;
}

uint32_t rb_majority_value(const struct rb_majority *majority, uint32_t count_min)
{
    return majority->count >= count_min && majority->lead > majority->count / 3 ? majority->value
                                                                                : RB_SURVEY_NONE;
}

static uint16_t *slot_of(struct rb_survey *survey, const void *object)
{
    for (uint64_t at = rb_mix64((uintptr_t)object);; at++) {
        uint16_t *const slot = &survey->slots[at % RB_SURVEY_SLOTS];
        if (*slot == 0 || survey->items[*slot - 1].object == object) {
            return slot;
        }
    }
}

static uint32_t index_of(struct rb_survey *survey, void *object, enum rb_move_kind kind)
{
    uint16_t *const slot = slot_of(survey, object);
    if (*slot == 0 && survey->count < RB_SURVEY_ITEMS_MAX) {
        survey->items[survey->count++] = (struct rb_survey_item){ .object = object, .kind = kind };
        *slot = (uint16_t)survey->count;
    }
    return *slot == 0 ? RB_SURVEY_ITEMS_MAX : *slot - 1u;
}

void rb_survey_forget(struct rb_survey *survey, const void *object)
{
    const uint16_t slot = survey == NULL ? 0 : *slot_of(survey, object);
    if (slot != 0) {
        survey->items[slot - 1].object = NULL;
    }
}

void rb_survey_add_input(struct rb_survey *survey, struct rb_conn *conn, size_t bytes)
{
    survey->items[index_of(survey, conn, RB_MOVE_CONN)].work += SOCKET_WORK + bytes;
}

void rb_survey_add_output(struct rb_survey *survey, struct rb_conn *conn, size_t bytes,
                          struct rb_conn *publisher, uint32_t source_shard)
{
    struct rb_survey_item *const item = &survey->items[index_of(survey, conn, RB_MOVE_CONN)];
    item->work += SOCKET_WORK + bytes;
    vote(&item->source, source_shard);
    if (publisher != NULL) {
        vote(&item->partner, index_of(survey, publisher, RB_MOVE_CONN));
    }
}

void rb_survey_add_step(struct rb_survey *survey, struct rb_js_stream *stream, size_t bytes,
                        struct rb_conn *feeder)
{
    const uint32_t index = index_of(survey, stream, RB_MOVE_STREAM);
    survey->items[index].work += STEP_WORK + bytes;
    if (feeder != NULL) {
        vote(&survey->items[index_of(survey, feeder, RB_MOVE_CONN)].partner, index);
    }
}
