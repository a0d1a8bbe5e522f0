/* side_files.c - what lies beside a stream's blocks: the times of schedules, the positions of sources, and the messages
 * of an atomic batch. TTLs need no file, since each message has its time and its header.
 *
 * sched.db and sources.db begin with 1, the number of entries (8), and the sequence after the last one at that time (8).
 */
#include "base/varint.h"
#include "js/natsstore/natsstore_inside.h"
#include "proto/header.h"

#define VERSION 1u
#define HEAD_BYTES 17u

struct side_file {
    struct rb_out file;
    struct rb_reader entries;
    uint64_t count, next_seq;
};

static struct side_file load(const struct rb_natsstore_reading *reading, const char *name)
{
    struct side_file side = { .file = { .budget = NULL } };
    const bool loaded = rb_natsstore_load(reading->folder, name, &side.file) == 0;
    side.entries = rb_reader_over(loaded ? rb_out_slice(&side.file) : RB_S(""));
    struct rb_reader head = rb_reader_over(rb_read_slice(&side.entries, HEAD_BYTES));
    if (rb_read_u8(&head) == VERSION) {
        side.count = rb_read_u64(&head);
        side.next_seq = rb_read_u64(&head);
    }
    return side;
}

bool rb_natsstore_read_schedules(struct rb_natsstore_reading *reading)
{
    struct side_file side = load(reading, "msgs/sched.db");
    bool goes_on = true;
    for (uint64_t i = 0; goes_on && side.entries.ok && i < side.count; i++) {
        struct rb_natsstore_item item = { RB_NATSSTORE_SCHEDULE };
        item.schedule.subject = rb_read_slice(&side.entries, rb_read_u16(&side.entries));
        const int64_t next_ns = rb_read_signed_varint(&side.entries);
        item.schedule.not_before_ns = (uint64_t)next_ns;
        item.schedule.seq = rb_read_varint(&side.entries);
        goes_on = !side.entries.ok || next_ns <= 0 || rb_natsstore_emit(reading, &item);
    }
    rb_out_deinit(&side.file);
    return goes_on;
}

bool rb_natsstore_read_sources(struct rb_natsstore_reading *reading)
{
    struct side_file side = load(reading, "sources.db");
    const bool goes_on = side.next_seq == 0 || rb_natsstore_sources_list(reading, side.next_seq - 1,
                                                                         side.count, side.entries);
    rb_out_deinit(&side.file);
    return goes_on;
}

/* ---- an atomic batch ---- */

static bool emit_record(struct rb_natsstore_reading *reading,
                        const struct rb_archive_record *record, bool commits)
{
    struct rb_out text = { .budget = NULL };
    struct rb_natsstore_item item = {
        RB_NATSSTORE_LOGGED,
        .message = { .time_ns = (uint64_t)reading->newest_ns,
                     .seq = reading->totals->last_seq + 1,
                     .subject = record->subject,
                     .payload = record->text,
                     .header_len = record->header_len },
    };
    if (commits && rb_out_reserve(&text, record->header_len + 32)) {
        text.len =
            rb_header_set(text.bytes, text.cap, rb_slice_of(record->text.ptr, record->header_len),
                          RB_S("Nats-Batch-Commit"), RB_S("1"));
        item.message.header_len = (uint32_t)text.len;
        rb_out_put(&text, rb_slice_of(record->text.ptr + record->header_len,
                                      record->text.len - record->header_len));
        item.message.payload = rb_out_slice(&text);
    }
    const bool goes_on =
        !text.failed &&
        rb_natsstore_sources_see(reading, item.message.seq, reading->newest_ns, RB_S(""), true) &&
        rb_natsstore_emit(reading, &item);
    rb_out_deinit(&text);
    return goes_on;
}

/* A last message with "Nats-Batch-Commit: eob" only ends the batch; the one before it then gets the header. */
static bool emit_batch(struct rb_natsstore_reading *reading, struct rb_natsstore_blocks *blocks,
                       uint64_t stored_count)
{
    struct rb_archive_record record;
    uint64_t count = 0;
    bool ends_apart = false;
    for (uint32_t pass = 0; pass < 2; pass++) {
        for (uint32_t i = 0; i < blocks->count; i++) {
            if (!rb_natsstore_block_load(blocks, i)) {
                return false;
            }
            while (rb_natsstore_block_next(blocks, false, &record)) {
                const struct rb_slice commit = rb_header_get(
                    rb_slice_of(record.text.ptr, record.header_len), RB_S("Nats-Batch-Commit"));
                if (pass == 0 && commit.len > 0) {
                    ends_apart = rb_slice_equal(commit, RB_S("eob"));
                    count = record.seq - ends_apart;
                } else if (pass == 1 && record.seq > stored_count && record.seq <= count &&
                           !emit_record(reading, &record, ends_apart && record.seq == count)) {
                    return false;
                }
            }
        }
    }
    return true;
}

bool rb_natsstore_finish_batch(struct rb_natsstore_reading *reading, struct rb_slice last_headers)
{
    char folder[PATH_MAX], name[RB_NATSSTORE_ID_LEN + 1];
    struct rb_natsstore_blocks blocks;
    const struct rb_slice id = rb_header_get(last_headers, RB_S("Nats-Batch-Id"));
    uint64_t stored_count;
    if (reading->config->num_replicas > 1 || id.len == 0 ||
        rb_header_get(last_headers, RB_S("Nats-Batch-Commit")).len > 0 ||
        !rb_slice_decimal(rb_header_get(last_headers, RB_S("Nats-Batch-Sequence")), 19,
                          &stored_count)) {
        return true;
    }
    (void)rb_js_short_hash(id, name);
    RB_NATSSTORE_PRINT(folder, "%s/batches/%s", reading->folder, name);
    const bool goes_on = rb_natsstore_blocks_open(&blocks, reading->store, folder,
                                                  reading->about.account, name) != 0 ||
                         emit_batch(reading, &blocks, stored_count);
    rb_natsstore_blocks_close(&blocks);
    return goes_on;
}
