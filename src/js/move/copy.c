/* copy.c - see copy.h. */
#include "js/move/copy.h"

#include "js/group/saved.h"
#include "js/lifecycle/lifecycle.h"
#include "js/replica/replica.h"

static constexpr uint32_t COPY_READ_BYTES = 128u << 10;
static constexpr uint32_t READ_BYTES_MAX = 48u << 20;
static constexpr uint32_t WRITTEN_MAX = 4096u; /* records in one call */

static void put_record(struct rb_js_copy *copy, struct rb_wal_record record)
{
    const uint64_t numbers[] = { record.kind, record.type, record.term, record.index };
    rb_out_put(&copy->records, rb_slice_of(numbers, sizeof(numbers)));
    rb_js_put_text(&copy->records, record.body);
}

/* The other log gets the mark first. */
void rb_js_copy_begin(struct rb_js_copy *copy, const struct rb_js_stream *stream, uint64_t through)
{
    struct rb_js *const js = stream->account->js;
    struct rb_wal_group_info info;
    uint64_t term;
    copy->group = stream->group.options.id;
    rb_out_init(&copy->records, js->budget);
    copy->read = (struct rb_wal_read){ .owner = copy,
                                       .tag = RB_JS_READ_MOVE,
                                       .len = COPY_READ_BYTES,
                                       .records = copy->found,
                                       .record_max = RB_JS_COPY_RECORDS };
    (void)rb_wal_group(js->log, copy->group, &info);
    bool trims = through > info.base && rb_wal_term(js->log, copy->group, through, &term) == RB_OK;
    const uint64_t base = trims ? through : info.base;
    copy->next = base + 1;
    put_record(copy, (struct rb_wal_record){ RB_WAL_STATE, RB_JS_STATE_MOVING, .body = RB_S("m") });
    if (base > 0) {
        put_record(copy, (struct rb_wal_record){
                             RB_WAL_PREFIX, .term = trims ? term : info.base_term, .index = base });
    }
    uint64_t first = rb_js_home_incarnation(js);
    if (rb_js_stream_begins_as(stream, first)) {
        put_record(copy, (struct rb_wal_record){ RB_WAL_STATE, RB_JS_STATE_FIRST, .index = first,
                                                 .body = RB_S("f") });
    }
}

/* False: all states were read. The new group has a directory of its own name. */
static bool next_state(struct rb_js *js, const struct rb_js_copy *copy, struct rb_wal_state_at *at)
{
    for (uint32_t count = 0; rb_wal_state_next(js->log, copy->group, at);) {
        if (at->type != RB_JS_STATE_MOVING && at->type != RB_JS_STATE_STORE &&
            count++ == copy->state_count) {
            return true;
        }
    }
    return false;
}

enum rb_err rb_js_copy_read(struct rb_js *js, struct rb_js_copy *copy, size_t bytes)
{
    struct rb_wal_state_at at = { 0 };
    struct rb_wal_group_info info;
    struct rb_wal_read *read = &copy->read;
    if (read->in_flight || copy->err != RB_OK) {
        return read->in_flight ? RB_ERR_BUSY : copy->err;
    }
    bool state = next_state(js, copy, &at);
    (void)rb_wal_group(js->log, copy->group, &info);
    copy->all_read = !state && copy->next > info.last;
    if (copy->all_read || copy->records.len >= bytes) {
        return copy->records.failed ? RB_ERR_MEMORY : RB_OK;
    }
    for (;;) {
        read->bytes = read->bytes != nullptr ? read->bytes : rb_disk_alloc(js->disk, read->len);
        enum rb_err err = read->bytes == nullptr ? RB_ERR_MEMORY
                          : state ? rb_wal_read_state(js->log, read, copy->group, at.type, at.key)
                                  : rb_wal_read_entries(js->log, read, copy->group, copy->next);
        if (err != RB_ERR_INVALID || read->len >= READ_BYTES_MAX) {
            return err == RB_OK ? RB_ERR_BUSY : err;
        }
        rb_disk_free(js->disk, read->bytes, read->len);
        read->bytes = nullptr;
        read->len *= 2;
    }
}

void rb_js_copy_was_read(struct rb_wal_read *read)
{
    struct rb_js_copy *copy = read->owner;
    copy->err = read->err == RB_ERR_STALE ? RB_OK : read->err;
    for (uint32_t i = 0; read->err == RB_OK && i < read->record_count; i++) {
        struct rb_wal_record record = read->records[i];
        bool state = record.kind == RB_WAL_STATE;
        record.body = state ? rb_js_replica_state_moved(record.type, record.body) : record.body;
        put_record(copy, record);
        copy->state_count += state;
        copy->next += !state;
    }
}

void rb_js_copy_end(struct rb_js *js, struct rb_js_copy *copy)
{
    rb_out_deinit(&copy->records);
    rb_disk_free(js->disk, copy->read.bytes, copy->read.len);
}

enum rb_err rb_js_copy_write(struct rb_js *js, uint64_t *group, struct rb_reader *records)
{
    enum rb_err err = *group != 0 ? RB_OK : rb_js_states_next_group(js, group);
    for (uint32_t count = 0; err == RB_OK && records->at != records->end; count++) {
        if (count == WRITTEN_MAX) {
            return RB_ERR_FULL;
        }
        struct rb_reader in = *records;
        uint64_t numbers[4];
        memcpy(numbers, rb_read_slice(&in, sizeof(numbers)).ptr, sizeof(numbers));
        const struct rb_wal_record record = { (enum rb_wal_record_kind)numbers[0],
                                              (uint8_t)numbers[1],
                                              *group,
                                              numbers[2],
                                              numbers[3],
                                              rb_js_get_text(&in) };
        err = rb_js_states_write(js, &record);
        *records = err == RB_OK ? in : *records;
    }
    return err == RB_OK ? rb_js_states_durable(js) : err;
}
