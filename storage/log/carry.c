/* carry.c - copies states and prefixes from the oldest file to the current one, so that it can be reused.
 *
 * 1. Copies wait in the open batch while the next state is read, so that they share blocks.
 * 2. Owners keep two copies of a state under the keys 0 and 1. These stay in different blocks.
 * 3. Files that are needed for the states themselves are left alone, or the copying would never end.
 * 4. Copies that only save space wait for the first period (sizes.c), and leave the disk to the owner's start,
 *    unless the disk is small, or the log is longer than its largest file.
 */
#include "storage/log/wal_inside.h"

#include "base/number.h"

#define READ_BYTES (32u << 10)
#define CROWDED_PARTS 16u /* of the free space */
#define FILES_KEPT 3u     /* by a log whose files have one size */

static void carry_prefixes(struct wal *w, struct wal_file *file)
{
    while (!rb_list_empty(&file->prefixes)) {
        struct wal_group *g = RB_CONTAINER(file->prefixes.next, struct wal_group, in_file);
        struct rb_wal_record record = {
            .kind = RB_WAL_PREFIX, .group = g->id, .index = g->base, .term = g->base_term
        };
        if (rb_wal_put(w, NULL, &record) != RB_OK) {
            return;
        }
        w->stats.carried++;
    }
}

/* True if the state's other copy ends in the block in which the next record would begin. */
static bool meets_twin(struct wal *w, const struct wal_state *state)
{
    const struct wal_state *const twin =
        w->open == NULL || state->key > 1
            ? NULL
            : rb_wal_state_find(w, state->group, state->type, state->key ^ 1);
    return twin != NULL && !wal_place_lost(twin->place) &&
           wal_place_slot(twin->place) == w->open->slot &&
           rb_disk_pad(wal_place_offset(twin->place) + WAL_RECORD_BYTES +
                       wal_place_body(twin->place)) > w->open->offset + w->open->used;
}

static void carry_loaded_state(struct wal *w)
{
    struct rb_wal_read *read = &w->carry_read;
    struct wal_state *state = rb_wal_state_find(w, read->group, read->type, read->index);
    if (state != NULL && state->place == read->place) {
        if ((meets_twin(w, state) && !rb_wal_submit(w)) ||
            rb_wal_put(w, NULL, &w->carry_record) != RB_OK) {
            return; /* no room now: the next poll tries again */
        }
        w->stats.carried++;
        state->carried_from = read->place;
    }
    w->carry_loaded = false;
}

static void free_carry_memory(struct wal *w)
{
    struct rb_wal_read *const read = &w->carry_read;
    rb_disk_free(w->options.disk, read->bytes, read->len);
    read->bytes = NULL;
    read->len = 0;
    read->op.size = 0;
}

/* True: the last read has brought this state, too. Its checksum shows that the bytes are of its file. */
static bool load_state(struct wal *w, const struct wal_state *state)
{
    struct rb_wal_read *const read = &w->carry_read;
    read->kind = RB_WAL_STATE;
    read->group = state->group;
    read->type = state->type;
    read->index = state->key;
    if (read->op.err == RB_OK && rb_wal_read_again(w, read, state->place)) {
        return true;
    }
    const uint32_t need =
        (uint32_t)rb_max(rb_wal_read_bytes(wal_place_body(state->place)), READ_BYTES);
    if (read->len < need) {
        free_carry_memory(w);
        read->bytes = rb_disk_alloc(w->options.disk, need);
        read->len = read->bytes == NULL ? 0 : need; /* else the next poll tries again */
    }
    if (read->bytes != NULL && rb_wal_is_released(w, state->place)) {
        (void)rb_wal_read_at(w, read, state->place);
    }
    return false;
}

/* Invariant 2: another state goes between two copies, where there is one. */
static const struct wal_state *next_state(struct wal *w, struct wal_file *file)
{
    struct wal_state *const first = RB_CONTAINER(file->states.next, struct wal_state, in_file);
    if (meets_twin(w, first)) {
        rb_list_remove(&first->in_file);
        rb_list_append(&file->states, &first->in_file);
    }
    return RB_CONTAINER(file->states.next, struct wal_state, in_file);
}

static bool is_worthwhile(const struct wal *w, const struct wal_file *oldest)
{
    if (w->refused || oldest->stale) {
        return true; /* a write waits for room, which files with only states can give */
    }
    const uint64_t live_bytes = w->stats.state_bytes + (uint64_t)w->groups.count * WAL_RECORD_BYTES;
    if (!wal_is_elastic(w)) {
        return w->order_count > FILES_KEPT;
    }
    const uint64_t older_bytes = rb_wal_older_bytes(w);
    const bool crowds = w->space != NULL && w->space->known &&
                        older_bytes > w->space->space->free_bytes / CROWDED_PARTS;
    const bool is_long = older_bytes >= w->options.file_bytes;
    const bool is_due = w->sizes.has_settled || crowds || is_long; /* invariant 4 */
    return is_due && older_bytes > 3 * live_bytes;                 /* invariant 3 */
}

void rb_wal_carry_step(struct wal *w)
{
    if (w->stopped || w->close_wanted || w->carry_read.in_flight) {
        return;
    }
    if (w->carry_loaded) {
        carry_loaded_state(w);
    }
    struct wal_file *oldest = w->order_count == 0 ? NULL : &w->files[w->order[0]];
    if (w->carry_loaded || w->order_count <= 1 || oldest->entry_count > 0 ||
        !is_worthwhile(w, oldest) || rb_wal_now(w) < w->carry_pause_ns) {
        return;
    }
    carry_prefixes(w, oldest);
    while (!w->carry_loaded && !rb_list_empty(&oldest->states) &&
           load_state(w, next_state(w, oldest))) {
        w->carry_loaded = true;
        carry_loaded_state(w);
    }
    if (!w->carry_loaded && !w->carry_read.in_flight) {
        free_carry_memory(w);
    }
}
