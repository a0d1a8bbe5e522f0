/* disk_moves.c - directories that move from one simulated disk to another, as within one file system. */
#include "sim/drivers/disk_inside.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ringbus/check.h"

void rb_sim_disk_join(struct rb_disk *const *disks, uint32_t count)
{
    rb_assert(count <= JOINED_MAX);
    for (uint32_t i = 0; i < count; i++) {
        for (uint32_t k = 0; k < count; k++) {
            rb_sim_disk_of(disks[i])->joined[k] = rb_sim_disk_of(disks[k]);
        }
    }
}

static void move_names(struct rb_sim_disk_names *from, const char *from_text,
                       struct rb_sim_disk_names *to, const char *to_text)
{
    size_t len = strlen(from_text);
    for (uint32_t i = from->count; i-- > 0;) {
        const struct rb_sim_disk_name name = from->item[i];
        char text[2 * RB_DISK_NAME_MAX];
        if (strncmp(name.text, from_text, len) == 0 &&
            (name.text[len] == '\0' || name.text[len] == '/')) {
            (void)snprintf(text, sizeof(text), "%s%s", to_text, name.text + len);
            rb_sim_disk_name_set(to, text, name.inode);
            rb_sim_disk_name_set(from, name.text, NULL);
        }
    }
}

/* Earlier changes of names become durable first, as in a journal. */
static void move_directory(struct rb_sim_disk *from, const char *from_text, struct rb_sim_disk *to,
                           const char *to_text)
{
    rb_sim_disk_clear_journal(from, from->journal_count);
    move_names(&from->now, from_text, &to->now, to_text);
    move_names(&from->stable, from_text, &to->stable, to_text);
}

enum rb_err rb_sim_disk_move(struct rb_sim_disk *d, const struct rb_disk_op *op)
{
    char *end;
    unsigned long number = strtoul(op->name_to + strlen("../"), &end, 10);
    struct rb_sim_disk *to = number < JOINED_MAX && *end == '/' ? d->joined[number] : NULL;
    if (to == NULL || rb_sim_disk_name_find(&d->now, op->name) == NULL ||
        !rb_sim_disk_parent_exists(to, end + 1)) {
        return RB_ERR_MISSING;
    }
    move_directory(d, op->name, to, end + 1);
    if (d->move_count < MOVES_MAX) {
        struct rb_sim_disk_move *move = &d->moves[d->move_count++];
        move->to = to;
        (void)snprintf(move->from_text, sizeof(move->from_text), "%s", op->name);
        (void)snprintf(move->to_text, sizeof(move->to_text), "%s", end + 1);
    }
    return RB_OK;
}

void rb_sim_disk_sync_moves(struct rb_sim_disk *d, const char *directory)
{
    for (uint32_t k = 0; k < JOINED_MAX && d->joined[k] != NULL; k++) {
        struct rb_sim_disk *from = d->joined[k];
        for (uint32_t i = from->move_count; i-- > 0;) {
            const struct rb_sim_disk_move *move = &from->moves[i];
            if ((from == d && rb_sim_disk_inside(directory, move->from_text)) ||
                (move->to == d && rb_sim_disk_inside(directory, move->to_text))) {
                from->moves[i] = from->moves[--from->move_count];
            }
        }
    }
}

void rb_sim_disk_cut_moves(struct rb_sim_disk *d)
{
    for (uint32_t k = 0; k < JOINED_MAX && d->joined[k] != NULL; k++) {
        struct rb_sim_disk *from = d->joined[k];
        while (from->move_count > 0) {
            const struct rb_sim_disk_move *move = &from->moves[--from->move_count];
            if (rb_sim_disk_coin(d)) {
                move_directory(move->to, move->to_text, from, move->from_text);
            }
        }
    }
}
