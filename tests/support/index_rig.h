/* index_rig.h - an index beside a model of it, which compares them. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "ringbus/errors.h"
#include "ringbus/mem.h"

struct model_message {
    uint64_t seq, time_us;
    uint32_t place, bytes;
    uint16_t subject; /* number of it */
    bool here;
};

#define SUBJECTS_MAX 4096

struct model {
    struct model_message *messages; /* all messages that ever existed, ascending */
    size_t count, cap, live;
    uint64_t last, newest_us;
    char *subjects[SUBJECTS_MAX];
    uint32_t subject_count;
};

#define FILTERS_MAX 3
#define CURSORS 4

struct index_rig {
    struct model model;
    struct rb_budget budget;
    struct rb_index *index;
    uint64_t frozen_number; /* of the image kept in `image` */
    uint8_t *image;
    uint32_t image_pages;
    struct rb_index_cursor *cursors[CURSORS];
    char *cursor_filters[CURSORS][FILTERS_MAX];
    uint32_t cursor_counts[CURSORS];
    uint64_t cursor_at[CURSORS];
};

uint64_t random_u64(void);
uint64_t random_below(uint64_t n);
/* Matches by tokens, unlike the function under test. */
bool model_matches(const char *filter, const char *subject);
bool model_matches_any(char *const *filters, uint32_t count, const char *subject);
const char *subject_at(const struct model *m, const struct model_message *message);
void step_append(struct index_rig *r, uint32_t variety);
void remove_at(struct index_rig *r, size_t at);
void step_remove(struct index_rig *r);
void drop_cursor(struct index_rig *r, uint32_t i);
/* Writes changed pages to the image, as a checkpoint does, and checks that the image equals the
 * frozen pages. */
void update_image(struct index_rig *r);
struct rb_index *load_image(struct index_rig *r, const uint8_t *image, uint32_t pages,
                            enum rb_err *ret_err);
void index_rig_init(struct index_rig *r, uint64_t seed);
void index_rig_deinit(struct index_rig *r);
