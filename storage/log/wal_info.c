/* wal_info.c - answers about groups, entries and states of the log; none of them changes
 * anything. */
#include "storage/log/wal_inside.h"

#include "base/number.h"

/* A group without entries, base and states leaves no trace in the log, so no call reports it. */
static bool holds_something(const struct wal_group *g)
{
    return g != NULL && (g->last > 0 || g->state_count > 0);
}

static void fill_info(const struct wal_group *g, struct rb_wal_group_info *info)
{
    *info = (struct rb_wal_group_info){
        .id = g->id,
        .base = g->base,
        .base_term = g->base_term,
        .last = g->last,
        .last_term = rb_wal_index_term(g, g->last),
        .state_count = g->state_count,
        .lost_count = g->lost_count,
        .damaged_at = g->damaged_at,
        .damaged = g->damaged,
        .forgot = g->forgot,
        .in_doubt = g->in_doubt,
    };
}

bool rb_wal_info_group(struct rb_wal *log, uint64_t group, struct rb_wal_group_info *ret_info)
{
    struct wal_group *g = rb_wal_group_find(wal_of(log), group);
    if (!holds_something(g)) {
        return false;
    }
    fill_info(g, ret_info);
    return true;
}

bool rb_wal_info_group_next(struct rb_wal *log, uint32_t *at, struct rb_wal_group_info *ret_info)
{
    struct wal_group *g;
    while ((g = rb_map_next(&wal_of(log)->groups, at)) != NULL && !holds_something(g)) {
    }
    if (g == NULL) {
        return false;
    }
    fill_info(g, ret_info);
    return true;
}

enum rb_err rb_wal_info_term(struct rb_wal *log, uint64_t group, uint64_t index, uint64_t *ret_term)
{
    struct wal_group *g = rb_wal_group_find(wal_of(log), group);
    if (g == NULL || index < g->base || index > g->last) {
        return RB_ERR_MISSING;
    }
    if (g->forgot && index > g->base && wal_place_lost(rb_wal_index_place(g, index))) {
        return RB_ERR_CORRUPT;
    }
    *ret_term = rb_wal_index_term(g, index);
    return RB_OK;
}

bool rb_wal_info_lost(struct rb_wal *log, uint64_t group, uint64_t index, uint8_t *ret_type)
{
    struct wal_group *g = rb_wal_group_find(wal_of(log), group);
    if (g == NULL || index <= g->base || index > g->last ||
        !wal_place_lost(rb_wal_index_place(g, index))) {
        return false;
    }
    *ret_type = (uint8_t)rb_wal_index_place(g, index);
    return true;
}

uint64_t rb_wal_info_position(struct rb_wal *log, uint64_t group, uint64_t index)
{
    const struct wal_group *const g = rb_wal_group_find(wal_of(log), group);
    if (g == NULL || index <= g->base || index > g->last) {
        return 0;
    }
    const wal_place place = rb_wal_index_place(g, index);
    return wal_place_lost(place) ? 0 : wal_position_of(wal_of(log), place);
}

uint64_t rb_wal_info_body_bytes(struct rb_wal *log, uint64_t group, uint64_t from, uint64_t end)
{
    const struct wal_group *const g = rb_wal_group_find(wal_of(log), group);
    uint64_t bytes = 0;
    if (g == NULL) {
        return 0;
    }
    for (uint64_t index = rb_max(from, g->base + 1); index < end && index <= g->last; index++) {
        const wal_place place = rb_wal_index_place(g, index);
        bytes += wal_place_lost(place) ? 0 : wal_place_body(place);
    }
    return bytes;
}

bool rb_wal_info_state_next(struct rb_wal *log, uint64_t group, struct rb_wal_state_at *at)
{
    struct wal_group *g = rb_wal_group_find(wal_of(log), group);
    if (g == NULL) {
        return false;
    }
    const struct rb_list *link =
        at->at == NULL ? g->states.next : ((const struct wal_state *)at->at)->in_group.next;
    if (link == &g->states) {
        return false;
    }
    const struct wal_state *state = RB_CONTAINER(link, struct wal_state, in_group);
    at->at = state;
    at->type = state->type;
    at->key = state->key;
    at->body_bytes = wal_place_body(state->place);
    return true;
}

uint32_t rb_wal_info_pinned_by(struct rb_wal *log, uint64_t *ret_groups, uint32_t max)
{
    struct wal *w = wal_of(log);
    if (w->order_count < 2 || w->files[w->order[0]].entry_count == 0) {
        return 0;
    }
    uint32_t count = 0;
    uint32_t at = 0;
    struct wal_group *g;
    while (count < max && (g = rb_map_next(&w->groups, &at)) != NULL) {
        uint64_t index = g->base + 1;
        while (index <= g->last && wal_place_lost(rb_wal_index_place(g, index))) {
            index++; /* lost ones belong to no file */
        }
        if (index <= g->last && wal_place_slot(rb_wal_index_place(g, index)) == w->order[0]) {
            ret_groups[count++] = g->id;
        }
    }
    return count;
}

void rb_wal_info_stats(struct rb_wal *log, struct rb_wal_stats *ret_stats)
{
    struct wal *w = wal_of(log);
    *ret_stats = w->stats;
    ret_stats->identity = rb_mix64(w->log_seed);
    ret_stats->cache_bytes_max = rb_wal_cache_bytes_max(w);
    ret_stats->making_bytes = w->files_step == FILES_IDLE ? 0 : w->making_bytes;
    ret_stats->waiting = w->waiting;
    ret_stats->durable = w->recorded;
    ret_stats->found = w->found;
    ret_stats->position = wal_position(w->released_serial, w->released_end);
    ret_stats->oldest_write_ns = w->flying_count == 0 ? 0 : w->flying[w->flying_head]->started_ns;
    ret_stats->index_bytes = w->index_bytes;
    ret_stats->file_count = w->order_count + w->spare_count + (w->next != SLOT_NONE);
    ret_stats->files_max = w->options.files_max;
    ret_stats->file_bytes_max = w->options.file_bytes;
    ret_stats->file_bytes = ret_stats->older_bytes = rb_wal_older_bytes(w);
    ret_stats->file_bytes += w->order_count == 0 ? 0 : rb_wal_current(w)->size;
    ret_stats->file_bytes += w->next == SLOT_NONE ? 0 : w->files[w->next].size;
    for (uint32_t i = 0; i < w->spare_count; i++) {
        ret_stats->file_bytes += w->files[w->spares[i]].size;
    }
    uint32_t body_max = w->options.batch_bytes - WAL_HEADER_BYTES - WAL_RECORD_BYTES;
    ret_stats->body_max = body_max < RB_WAL_BODY_MAX ? body_max : RB_WAL_BODY_MAX;
    const struct wal_file *const current =
        w->phase == WAL_OPEN && !w->stopped ? rb_wal_current(w) : NULL;
    ret_stats->serial = current == NULL || current->damaged ? 0 : current->serial;
    ret_stats->stopped = w->stopped;
    ret_stats->wipes = w->zeroes != NULL;
    ret_stats->failure = w->stopped ? RB_OK : rb_wal_failure(w);
    ret_stats->full = w->full || w->limited || rb_wal_lacks_room(w);
}

void rb_wal_info_damage_handled(struct rb_wal *log)
{
    rb_wal_forget_damage(wal_of(log));
}
