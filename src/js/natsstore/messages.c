/* messages.c - the messages of one of nats-server's streams.
 *
 * Blocks still have removed messages. Two sources say which:
 * 1. index.db, up to the moment when it was written. It is *current* if nothing was written after it.
 * 2. Tombstones, which stand in any later block. So the blocks from the index's last one on are read twice.
 * Messages that a limit removed after the index leave no trace; whoever takes them applies the limits again.
 *
 * A reading *after* a place reads no earlier record, and tells which earlier messages are gone.
 * 3. That list is whole only with a current index.
 * 4. A replica that was truncated uses sequences again, with later times. So the newest record up to the place must have
 *    the place's time, or an earlier one if nats-server has dropped the place's own record.
 */
#include <errno.h>
#include <inttypes.h>

#include "base/number.h"
#include "js/natsstore/natsstore_inside.h"

#define ARENA_BYTES 2048
#define DAMAGE_LINES_MAX 20u /* of one stream */
#define FIRST_EARLY_CHECKS                                                                         \
    3u /* version of index.db: from 2.12 on a leader checks a message before it logs it */

struct block_scan {
    struct rb_natsstore_reading *reading;
    struct rb_natsstore_blocks blocks;
    struct rb_archive_index index;
    uint64_t listed_count; /* of blocks, by the index */
    uint32_t first_index;  /* the reading begins with this block, and there at */
    uint64_t first_offset;
    struct rb_natsstore_place anchor; /* of invariant 4 */
    bool indexed, current;
    bool complete; /* the index lists every message that the blocks should have */
    struct rb_natsstore_gaps unlisted, gone; /* by the index; by tombstones, and a complete index */
    uint64_t last_seq;                       /* of the last record that is no tombstone */
    char damage[256];                        /* found since that record; empty: none */
    bool torn; /* it is only a record that the last block's end cuts short */
    uint32_t damage_count;
    struct rb_out last_headers; /* of the last message, if the stream has atomic batches */
};

bool rb_natsstore_emit(struct rb_natsstore_reading *reading, const struct rb_natsstore_item *item)
{
    struct rb_natsstore_totals *totals = reading->totals;
    if (rb_natsstore_is_message(item)) {
        const struct rb_command_publish *const message = &item->message;
        totals->first_seq = totals->messages++ == 0 ? message->seq : totals->first_seq;
        totals->last_seq = rb_max(totals->last_seq, message->seq);
        totals->bytes += RB_ARCHIVE_RECORD_MIN + message->subject.len + message->payload.len +
                         (message->header_len > 0 ? 4 : 0);
    } else if (item->step == RB_NATSSTORE_COMMAND && item->command.type == RB_COMMAND_SKIP) {
        totals->last_seq = rb_max(totals->last_seq, item->command.skip.seq);
    }
    if (item->step == RB_NATSSTORE_LOGGED) {
        rb_natsstore_gaps_add(&reading->logged, item->message.seq, item->message.seq);
    }
    return reading->sink->take == NULL || reading->sink->take(reading->sink->ctx, item);
}

/* ---- damage ---- */

static void say_damage(struct block_scan *scan, const char *text)
{
    scan->reading->totals->damaged = true;
    if (scan->damage_count++ < DAMAGE_LINES_MAX && !scan->reading->sink->quiet) {
        rb_natsstore_say(scan->reading->store, RB_NATSSTORE_DAMAGED, scan->reading->about, "%s",
                         text);
    }
}

static void say_unfinished(const struct block_scan *scan)
{
    char text[96];
    RB_NATSSTORE_PRINT(text,
                       "a record at the end of msgs/%u.blk that nats-server did not finish writing",
                       scan->blocks.numbers[scan->blocks.count - 1]);
    if (!scan->reading->sink->quiet) {
        rb_natsstore_say_obsolete(scan->reading->store, scan->reading->about, text);
    }
}

/* Reports the messages between the last record and `seq`, if damage or the index shows that some were there. */
static void say_lost(struct block_scan *scan, uint64_t seq)
{
    char text[400], lost[96] = "no message is known to be lost";
    const struct rb_js_stream_config *config = scan->reading->config;
    const uint64_t first = scan->last_seq + 1, last = seq - 1;
    const bool expired = first == 1 && (config->max_age > 0 || config->allow_msg_ttl);
    if (scan->reading->sink->blocks_only ||
        (scan->damage[0] == '\0' && (first > last || !scan->complete || expired))) {
        return;
    }
    const uint64_t count =
        first > last ? 0 : last - first + 1 - rb_natsstore_gaps_count(&scan->gone, first, last);
    if (count > 0 && first == last) {
        RB_NATSSTORE_PRINT(lost, "message %" PRIu64 " is lost", first);
    } else if (count > 0) {
        RB_NATSSTORE_PRINT(lost, "%s%" PRIu64 " messages from %" PRIu64 " to %" PRIu64 " are lost",
                           scan->complete ? "" : "up to ", count, first, last);
    }
    if (count == 0 && scan->torn) {
        say_unfinished(scan);
    } else if (count > 0 || scan->damage[0] != '\0') {
        RB_NATSSTORE_PRINT(
            text, "%s; %s",
            scan->damage[0] != '\0' ? scan->damage : "a block is missing or cut short", lost);
        say_damage(scan, text);
    }
    scan->damage[0] = '\0';
}

static void take_damage(struct block_scan *scan, uint32_t index)
{
    struct rb_natsstore_blocks *blocks = &scan->blocks;
    const bool torn = blocks->torn && index + 1 == blocks->count;
    if (torn && (!scan->indexed || scan->last_seq >= scan->index.last_seq)) {
        say_unfinished(scan);
    } else if (scan->damage[0] == '\0') {
        scan->torn = torn;
        RB_NATSSTORE_PRINT(scan->damage, "msgs/%u.blk: %s", blocks->numbers[index], blocks->why);
    }
    blocks->why[0] = '\0';
}

/* ---- what is gone ---- */

static void read_index(struct block_scan *scan)
{
    const struct rb_natsstore_reading *reading = scan->reading;
    const int result = rb_natsstore_index_load(reading->store, reading->about, &scan->index);
    uint64_t first, last;
    scan->indexed = result == 0;
    scan->listed_count = scan->index.blocks_left;
    if (result != 0 && result != ENOENT && !reading->sink->quiet) {
        rb_natsstore_say(reading->store, RB_NATSSTORE_DAMAGED, reading->about,
                         "its msgs/index.db cannot be read, so messages that a limit has removed "
                         "may be back");
    }
    while (scan->indexed && rb_archive_index_next(&scan->index, &first, &last)) {
        rb_natsstore_gaps_add(&scan->unlisted, first, last);
    }
    rb_natsstore_gaps_sort(&scan->unlisted);
}

static bool load_block(struct block_scan *scan, uint32_t index)
{
    return rb_natsstore_block_load_from(&scan->blocks, index,
                                        index == scan->first_index ? scan->first_offset : 0);
}

static bool read_tombstones(struct block_scan *scan)
{
    struct rb_natsstore_blocks *blocks = &scan->blocks;
    struct rb_archive_record record;
    uint64_t checksum = 0, highest = 0;
    for (uint32_t i = scan->first_index; i < blocks->count; i++) {
        if (scan->indexed && blocks->numbers[i] < scan->index.last_block && i + 1 < blocks->count) {
            continue;
        }
        if (!load_block(scan, i)) {
            return false;
        }
        checksum = 0;
        while (rb_natsstore_block_next(blocks, true, &record)) {
            checksum = record.checksum;
            highest = record.seq > highest ? record.seq : highest;
            if (record.tombstone) {
                rb_natsstore_gaps_add(&scan->gone, record.seq, record.seq);
            }
        }
    }
    const uint64_t last_block = blocks->count == 0 ? 0 : blocks->numbers[blocks->count - 1];
    scan->current =
        scan->indexed && rb_archive_index_is_current(&scan->index, last_block, checksum);
    scan->complete = scan->current || (scan->indexed && last_block <= scan->index.last_block &&
                                       highest < scan->index.last_seq);
    return true;
}

/* A replica that was truncated uses sequences again, so an old index says nothing of newer messages. */
static bool is_gone(struct block_scan *scan, const struct rb_archive_record *record)
{
    return rb_natsstore_gaps_count(&scan->gone, record->seq, record->seq) > 0 ||
           (rb_natsstore_gaps_count(&scan->unlisted, record->seq, record->seq) > 0 &&
            (scan->reading->config->num_replicas <= 1 || scan->index.last_ns <= 0 ||
             record->time_ns <= scan->index.last_ns));
}

/* ---- after a place ---- */

static bool seek_place(struct block_scan *scan)
{
    struct rb_natsstore_reading *const reading = scan->reading;
    const struct rb_natsstore_place *const after = reading->sink->after;
    if (after == nullptr) {
        return true;
    }
    reading->totals->place = *after;
    scan->last_seq = reading->totals->last_seq = after->seq;
    const bool goes_on = rb_natsstore_block_seek(&scan->blocks, after);
    scan->first_index = scan->blocks.index;
    scan->first_offset = scan->blocks.offset;
    return goes_on;
}

/* Invariant 3. NULL: the files tell all that has become of earlier messages. */
static const char *index_misfit(const struct block_scan *scan)
{
    const struct rb_natsstore_sink *const sink = scan->reading->sink;
    if (sink->after == nullptr || sink->blocks_only) {
        return nullptr;
    }
    if (!scan->current) {
        return "its index.db is not current, as after a kill of nats-server";
    }
    return scan->blocks.count < scan->listed_count ? "one of its blocks is missing" : nullptr;
}

/* Invariant 4. */
static const char *anchor_misfit(const struct block_scan *scan)
{
    const struct rb_natsstore_place *const after = scan->reading->sink->after;
    const bool fits = after == nullptr ||
                      (scan->anchor.seq == after->seq ? scan->anchor.time_ns == after->time_ns
                                                      : scan->anchor.time_ns <= after->time_ns);
    return fits ? nullptr : "nats-server has other messages under the copied sequences";
}

static bool emit_gone(struct rb_natsstore_reading *reading, const struct rb_natsstore_gaps *gaps)
{
    bool goes_on = true;
    for (uint32_t i = 0; goes_on && reading->sink->after != nullptr && i < gaps->count; i++) {
        goes_on = rb_natsstore_emit(
            reading, &(struct rb_natsstore_item){ RB_NATSSTORE_GONE, .gone = gaps->items[i] });
    }
    return goes_on;
}

static bool emit_sums(struct block_scan *scan)
{
    const struct rb_natsstore_item item = {
        RB_NATSSTORE_SUMS, .sums = { scan->index.messages, scan->index.bytes, scan->index.last_seq }
    };
    return scan->reading->sink->after == nullptr || rb_natsstore_emit(scan->reading, &item);
}

/* The sink has that message, or has had it. So damage before it costs nothing. */
static bool pass_record(struct block_scan *scan, const struct rb_archive_record *record)
{
    scan->damage[0] = '\0';
    if (record->erased) {
        return true;
    }
    scan->anchor = rb_natsstore_block_place(&scan->blocks, record);
    return rb_natsstore_sources_see(scan->reading, record->seq, record->time_ns,
                                    rb_slice_of(record->text.ptr, record->header_len), false);
}

/* ---- messages ---- */

static void note_newest(struct rb_natsstore_reading *reading,
                        const struct rb_archive_record *record)
{
    if (record->seq > reading->used_seq ||
        (record->seq == reading->used_seq && reading->used_ns <= 0)) {
        reading->used_seq = record->seq;
        reading->used_ns = record->time_ns;
    }
    if (!record->erased && record->seq > reading->newest_seq) {
        reading->newest_seq = record->seq;
        reading->newest_ns = record->time_ns;
    }
}

static bool take_record(struct block_scan *scan, const struct rb_archive_record *record)
{
    struct rb_natsstore_reading *reading = scan->reading;
    const struct rb_natsstore_place *const after = reading->sink->after;
    note_newest(reading, record);
    if (record->tombstone) {
        return true;
    }
    if (record->seq <= scan->last_seq) {
        return after == nullptr || scan->last_seq > after->seq || pass_record(scan, record);
    }
    say_lost(scan, record->seq);
    scan->last_seq = record->seq;
    if (record->erased) {
        return true;
    }
    reading->totals->place = rb_natsstore_block_place(&scan->blocks, record);
    const bool gone = is_gone(scan, record);
    if (!rb_natsstore_sources_see(reading, record->seq, record->time_ns,
                                  rb_slice_of(record->text.ptr, record->header_len),
                                  !gone && after == nullptr)) {
        return false;
    }
    if (gone) {
        return true;
    }
    if (record->subject.len == 0 || record->subject.len > RB_MSGSTORE_SUBJECT_MAX ||
        record->bytes.len > RB_MSGSTORE_BYTES_MAX) {
        if (!reading->sink->quiet) {
            rb_natsstore_say(reading->store, RB_NATSSTORE_LEFT_OUT, reading->about,
                             "message %" PRIu64
                             ": it has no subject, one above %u bytes, or more than 32 MiB",
                             record->seq, RB_MSGSTORE_SUBJECT_MAX);
        }
        return true;
    }
    if (reading->config->allow_atomic) {
        scan->last_headers.len = 0;
        rb_out_put(&scan->last_headers, rb_slice_of(record->text.ptr, record->header_len));
    }
    const struct rb_natsstore_item item = {
        RB_NATSSTORE_STORED,
        .message = { .flags = RB_PUBLISH_KEEP_SEQ | RB_PUBLISH_SOURCED,
                     .time_ns = record->time_ns < 0 ? 0 : (uint64_t)record->time_ns,
                     .seq = record->seq,
                     .subject = record->subject,
                     .payload = record->text,
                     .header_len = record->header_len },
    };
    return rb_natsstore_emit(reading, &item);
}

static bool read_blocks(struct block_scan *scan)
{
    struct rb_natsstore_blocks *blocks = &scan->blocks;
    struct rb_archive_record record;
    for (uint32_t i = scan->first_index; i < blocks->count; i++) {
        if (!load_block(scan, i)) {
            return false;
        }
        for (bool more = true; more;) {
            more = rb_natsstore_block_next(blocks, false, &record);
            if (blocks->why[0] != '\0' && scan->reading->sink->blocks_only && !blocks->vanished) {
                scan->reading->totals->damaged = !blocks->torn || i + 1 < blocks->count;
                return true;
            }
            if (blocks->why[0] != '\0') {
                take_damage(scan, i);
            }
            if (more && !take_record(scan, &record)) {
                return false;
            }
        }
        scan->reading->store->read_bytes += scan->reading->sink->aside ? 0 : blocks->file_bytes;
    }
    return true;
}

static bool skip_to(struct rb_natsstore_reading *reading, uint64_t seq, int64_t time_ns)
{
    const struct rb_natsstore_item item = {
        RB_NATSSTORE_COMMAND,
        .command = { RB_COMMAND_SKIP,
                     .skip = { .seq = seq, .time_ns = time_ns < 0 ? 0 : (uint64_t)time_ns } },
    };
    return seq <= reading->totals->last_seq || rb_natsstore_emit(reading, &item);
}

/* The sequence of a damaged last message stays in use. */
static uint64_t last_used(const struct block_scan *scan)
{
    const uint64_t seq = scan->last_seq + (scan->damage[0] != '\0' && !scan->complete);
    return scan->indexed ? rb_max(seq, scan->index.last_seq) : seq;
}

/* A replica may write its index before its blocks. The raft log then has the messages that the blocks lack. */
static void say_lost_end(struct block_scan *scan, uint64_t last_seq)
{
    char text[64];
    rb_natsstore_gaps_join(&scan->gone, &scan->reading->logged);
    rb_natsstore_gaps_sort(&scan->gone);
    scan->gone.at = 0;
    say_lost(scan, last_seq + 1);
    if (scan->damage_count > DAMAGE_LINES_MAX) {
        RB_NATSSTORE_PRINT(text, "and %u more places", scan->damage_count - DAMAGE_LINES_MAX);
        scan->damage_count = 0;
        say_damage(scan, text);
    }
}

/* A job below a consumer's position may never have been delivered, since filters change. So only an ack removes one. */
static bool remove_acked(struct rb_natsstore_reading *reading)
{
    const json_t *consumer;
    bool goes_on = true;
    RB_NATSSTORE_EACH (name, consumer, json_object_get(reading->stream, "consumers")) {
        const json_t *acked = json_object_get(json_object_get(consumer, "state"), "acked");
        for (size_t i = 0; goes_on && i < json_array_size(acked); i++) {
            const uint64_t seq = (uint64_t)json_integer_value(json_array_get(acked, i));
            const struct rb_natsstore_item item = {
                RB_NATSSTORE_COMMAND, .command = { RB_COMMAND_DELETE, .deletion.seq = seq }
            };
            reading->totals->at_most = true;
            goes_on = rb_natsstore_emit(reading, &item);
        }
    }
    return goes_on;
}

/* 0: the files do not have it. */
static int64_t last_time(const struct block_scan *scan)
{
    const struct rb_natsstore_reading *reading = scan->reading;
    if (reading->used_seq == reading->totals->last_seq && reading->used_ns > 0) {
        return reading->used_ns;
    }
    return scan->indexed && scan->index.last_seq == reading->totals->last_seq ? scan->index.last_ns
                                                                              : 0;
}

/* Lists the blocks, and finds what is gone. */
static bool open_folder(struct block_scan *scan)
{
    struct rb_natsstore_reading *reading = scan->reading;
    const int result = rb_natsstore_blocks_open(&scan->blocks, reading->store, reading->folder,
                                                reading->about.account, reading->about.stream);
    if (result != 0) {
        RB_NATSSTORE_PRINT(scan->damage, "msgs: %s", strerror(result));
    }
    read_index(scan);
    if (!seek_place(scan) || !read_tombstones(scan)) {
        return false;
    }
    if (scan->complete) {
        rb_natsstore_gaps_join(&scan->gone, &scan->unlisted);
    }
    rb_natsstore_gaps_sort(&scan->gone);
    if (scan->gone.failed || scan->unlisted.failed) {
        say_damage(scan, "memory was refused for the list of removed messages, so some are back");
    }
    return true;
}

/* Emits all that follows the blocks. */
static bool read_beyond(struct block_scan *scan)
{
    struct rb_natsstore_reading *reading = scan->reading;
    const struct rb_js_stream_config *config = reading->config;
    const uint64_t last_seq = last_used(scan);
    reading->totals->at_most = !scan->current && (config->max_msgs > 0 || config->max_bytes > 0 ||
                                                  config->max_msgs_per_subject > 0);
    reading->totals->stored_seq = scan->last_seq;
    reading->checks_late = !scan->indexed || scan->index.version < FIRST_EARLY_CHECKS;
    if (!emit_sums(scan) || !skip_to(reading, reading->used_seq, reading->used_ns) ||
        !rb_natsstore_read_schedules(reading) || !rb_natsstore_read_sources(reading) ||
        !rb_natsstore_finish_batch(reading, rb_out_slice(&scan->last_headers)) ||
        !rb_natsstore_replay(reading)) {
        return false;
    }
    say_lost_end(scan, last_seq);
    return remove_acked(reading) &&
           skip_to(reading, last_seq, scan->indexed ? scan->index.last_ns : 0) &&
           rb_natsstore_sources_settle(reading, last_time(scan));
}

static bool read_folder(struct block_scan *scan)
{
    struct rb_natsstore_reading *const reading = scan->reading;
    struct rb_natsstore_totals *const totals = reading->totals;
    if (!open_folder(scan)) {
        return false;
    }
    totals->misfit = index_misfit(scan);
    if (totals->misfit != nullptr) {
        return true;
    }
    if ((!scan->complete && !emit_gone(reading, &scan->unlisted)) ||
        !emit_gone(reading, &scan->gone) || !read_blocks(scan)) {
        return false;
    }
    totals->misfit = anchor_misfit(scan);
    return totals->misfit != nullptr ||
           (reading->sink->blocks_only ? skip_to(reading, totals->place.seq, totals->place.time_ns)
                                       : read_beyond(scan));
}

bool rb_natsstore_read(struct rb_natsstore *store, const json_t *stream,
                       const struct rb_natsstore_sink *sink, struct rb_natsstore_totals *ret_totals)
{
    char why[RB_DOC_ERROR_MAX];
    struct rb_js_stream_config config;
    struct rb_arena *arena;
    struct rb_natsstore_reading reading = { .store = store,
                                            .stream = stream,
                                            .about = rb_natsstore_about(stream),
                                            .config = &config,
                                            .sink = sink,
                                            .totals = ret_totals };
    struct block_scan scan = { .reading = &reading };
    *ret_totals = (struct rb_natsstore_totals){ .consumers = json_object_size(
                                                    json_object_get(stream, "consumers")) };
    if (!rb_natsstore_flag(stream, "files")) {
        return true;
    }
    if (rb_arena_create(ARENA_BYTES, &arena) != RB_OK) {
        return false;
    }
    (void)rb_doc_read(arena, &rb_js_stream_config_type,
                      rb_slice_text(rb_natsstore_text(stream, "config")), false, &config, why);
    rb_natsstore_stream_folder(store, reading.about, reading.folder);
    rb_archive_index_init(&scan.index, NULL);
    const bool goes_on = rb_natsstore_sources_init(&reading, arena) && read_folder(&scan);
    rb_natsstore_sources_deinit(&reading.sources);
    rb_natsstore_blocks_close(&scan.blocks);
    rb_archive_index_deinit(&scan.index);
    rb_natsstore_gaps_deinit(&scan.unlisted);
    rb_natsstore_gaps_deinit(&scan.gone);
    rb_natsstore_gaps_deinit(&reading.logged);
    rb_out_deinit(&scan.last_headers);
    rb_arena_destroy(arena);
    return goes_on;
}
