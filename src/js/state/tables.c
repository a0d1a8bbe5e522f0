/* tables.c - see tables.h. Each list is its number of items, then those; saved.c has their order. */
#include "js/state/tables.h"

#include "base/steps.h"
#include "js/state/state_inside.h"
#include "ringbus/check.h"

enum table_part { IDS, DUE, FOREVER, QUIET, POSITIONS, SCHEDULES, COUNTERS, SENDERS, READ, FREES };

struct rb_js_tables {
    struct rb_chore chore;
    struct rb_js_stream *stream;
    uint32_t version; /* of the stream that has saved them */
    enum table_part part;
    enum rb_err err;
    struct rb_reader reader, senders_reader;
    bool counted;  /* the number of items of `part` was read */
    uint64_t left; /* of those */
    struct rb_js_dedup dedup;
    struct rb_js_expiry expiry;
    struct rb_js_positions positions;
    struct rb_js_schedule_set schedules;
    struct rb_js_counters counters;
    struct rb_js_senders senders;
};

static struct rb_reader *reader_of(struct rb_js_tables *tables)
{
    return tables->part == SENDERS ? &tables->senders_reader : &tables->reader;
}

static enum rb_err read_item(struct rb_js_tables *tables)
{
    struct rb_reader *reader = reader_of(tables);
    struct rb_js_expiry *expiry = &tables->expiry;
    switch (tables->part) {
    case IDS:
        return rb_js_dedup_load(&tables->dedup, reader);
    case DUE:
        return rb_js_expiry_load_due(expiry, reader);
    case FOREVER:
        return rb_js_expiry_load_seq(expiry, &expiry->forever, reader);
    case QUIET:
        return rb_js_expiry_load_seq(expiry, &expiry->quiet, reader);
    case SCHEDULES:
        return rb_js_schedule_load(tables->stream, &tables->schedules, reader);
    case COUNTERS:
        return rb_js_counter_load(&tables->counters, reader);
    case SENDERS:
        return rb_js_senders_load_item(&tables->senders, tables->stream->budget, reader);
    default:
        rb_unreachable("only lists have items");
    }
}

/* `steps` UINT32_MAX: all of it, in a turn that is not bounded. */
static void read_some(struct rb_js_tables *tables, uint32_t steps)
{
    while (tables->err == RB_OK && tables->part < READ && steps > 0) {
        if (tables->part == POSITIONS) { /* no more than a configuration has sources */
            tables->err =
                rb_js_positions_load(&tables->positions, tables->version, &tables->reader);
            tables->part++;
        } else if (!tables->counted) {
            tables->left = rb_read_u64(reader_of(tables));
            tables->err = rb_reader_ok(reader_of(tables)) ? RB_OK : RB_ERR_CORRUPT;
            tables->counted = true;
        } else if (tables->left == 0) {
            tables->counted = false;
            tables->part++;
        } else {
            rb_steps_take(steps != UINT32_MAX);
            tables->err = read_item(tables);
            tables->left--;
            steps -= steps != UINT32_MAX;
        }
    }
}

/* False: they are gone. */
static bool free_some(struct rb_js_tables *tables, uint32_t most)
{
    struct rb_js_stream *stream = tables->stream;
    if (rb_js_dedup_forget(&tables->dedup, UINT64_MAX, most) ||
        rb_js_counters_free(&tables->counters, most) ||
        rb_js_senders_free(&tables->senders, stream->budget, most) ||
        rb_js_schedule_set_free(&tables->schedules, most)) {
        return true;
    }
    rb_js_dedup_deinit(&tables->dedup);
    rb_js_expiry_deinit(&tables->expiry);
    rb_js_positions_deinit(&tables->positions);
    rb_js_schedule_set_deinit(&tables->schedules);
    rb_js_counters_deinit(&tables->counters);
    stream->state->tables = NULL;
    rb_free(stream->budget, tables, sizeof(*tables));
    return false;
}

static bool run_tables(struct rb_chore *chore, uint32_t steps)
{
    struct rb_js_tables *tables = RB_CONTAINER(chore, struct rb_js_tables, chore);
    if (tables->part == FREES) {
        rb_steps_take(steps);
        return free_some(tables, steps);
    }
    read_some(tables, steps);
    return rb_js_tables_state(tables->stream) == RB_ERR_BUSY;
}

enum rb_err rb_js_tables_begin(struct rb_js_stream *stream, uint32_t version, struct rb_slice bytes,
                               struct rb_slice senders)
{
    struct rb_js *js = stream->account->js;
    if (stream->state->tables != NULL) {
        return RB_ERR_BUSY;
    }
    struct rb_js_tables *tables = rb_alloc(stream->budget, sizeof(*tables));
    if (tables == NULL) {
        return RB_ERR_MEMORY;
    }
    tables->stream = stream;
    tables->version = version;
    tables->reader = rb_reader_over(bytes);
    tables->senders_reader = rb_reader_over(senders);
    rb_js_dedup_init(&tables->dedup, stream->pools);
    rb_js_expiry_init(&tables->expiry, stream->budget);
    rb_js_positions_init(&tables->positions, stream->budget);
    rb_js_schedule_set_init(&tables->schedules, stream->budget);
    rb_js_counters_init(&tables->counters, stream->pools);
    rb_chore_init(&tables->chore, "reading or freeing a stream's state", run_tables);
    stream->state->tables = tables;
    if (run_tables(&tables->chore, js->core->chores.slice_steps)) {
        rb_chores_add(&js->core->chores, &tables->chore);
    }
    return RB_OK;
}

enum rb_err rb_js_tables_state(const struct rb_js_stream *stream)
{
    const struct rb_js_tables *tables = stream->state->tables;
    return tables->err == RB_OK && tables->part != READ ? RB_ERR_BUSY : tables->err;
}

enum rb_err rb_js_tables_finish(struct rb_js_stream *stream)
{
    struct rb_js_tables *tables = stream->state->tables;
    rb_chore_cancel(&tables->chore);
    read_some(tables, UINT32_MAX);
    return tables->err;
}

#define SWAP(a, b)                                                                                 \
    do {                                                                                           \
        __typeof__(a) was = (a);                                                                   \
        (a) = (b);                                                                                 \
        (b) = was;                                                                                 \
    } while (0)

struct rb_slice rb_js_tables_swap(struct rb_js_stream *stream)
{
    struct rb_js_state *const state = stream->state;
    struct rb_js_tables *tables = state->tables;
    struct rb_slice rest = rb_reader_rest(&tables->reader);
    rb_assert(rb_js_tables_state(stream) == RB_OK);
    rb_js_dedup_swap(&state->dedup, &tables->dedup);
    SWAP(state->expiry, tables->expiry);
    SWAP(state->positions, tables->positions);
    SWAP(state->schedules, tables->schedules);
    SWAP(state->counters, tables->counters);
    SWAP(state->senders, tables->senders);
    rb_js_tables_drop(stream);
    return rest;
}

void rb_js_tables_drop(struct rb_js_stream *stream)
{
    struct rb_chores *chores = &stream->account->js->core->chores;
    if (rb_js_tables_free(stream, chores->slice_steps)) {
        rb_chores_add(chores, &stream->state->tables->chore);
    }
}

bool rb_js_tables_free(struct rb_js_stream *stream, uint32_t most)
{
    struct rb_js_tables *tables = stream->state->tables;
    if (tables == NULL) {
        return false;
    }
    rb_chore_cancel(&tables->chore);
    tables->part = FREES;
    return free_some(tables, most);
}
