/* raft.c - the snapshot and the log of one of nats-server's raft groups.
 *
 *   snapshot: term (8), index (8), length of the peers (4), peers, data, checksum (8)
 *   record of the log: leader (8), term (8), commit (8), previous term (8), previous index (8), number of entries (2),
 *     and for each its length (4), type (1) and data
 *
 * A record's commit never covers the last entries, which may be acknowledged. So all of a log counts, as it would for a
 * leader that is elected with it.
 */
#include <errno.h>
#include <inttypes.h>

#include "js/natsstore/natsstore_inside.h"

#define ENTRY_OPERATION 0u
#define ENTRY_SNAPSHOT 6u
constexpr uint64_t TAIL_BYTES_MIN = 4096;

static void note_damage(struct rb_natsstore_log *log, const char *file, const char *why)
{
    if (log->damage[0] == '\0') {
        RB_NATSSTORE_PRINT(log->damage, "raft group %s, %s: %s", log->group, file, why);
    }
}

/* Leaves the newest snapshot that holds in `best`, and returns its data. */
static struct rb_slice load_snapshot(const char *folder, struct rb_natsstore_log *log,
                                     struct rb_out *best)
{
    struct rb_out file = { .budget = NULL };
    struct rb_slice data = { 0 };
    json_t *names = rb_natsstore_list(folder, "snapshots");
    if (names == NULL && errno != ENOENT) {
        note_damage(log, "snapshots", strerror(errno));
    }
    for (size_t i = 0; i < json_array_size(names); i++) {
        char path[PATH_MAX];
        const char *name = json_string_value(json_array_get(names, i));
        if (strncmp(name, "snap.", 5) != 0 || name[5 + strspn(name + 5, "0123456789.")] != '\0') {
            continue;
        }
        RB_NATSSTORE_PRINT(path, "snapshots/%s", name);
        if (rb_natsstore_load(folder, path, &file) != 0 ||
            !rb_natsstore_sum_holds(log->group, rb_out_slice(&file))) {
            note_damage(log, path, "it fails its checksum");
            continue;
        }
        struct rb_reader reader = rb_reader_over(rb_slice_of(file.bytes, file.len - 8));
        const uint64_t term = rb_read_u64(&reader), index = rb_read_u64(&reader);
        (void)rb_read_slice(&reader, rb_read_u32(&reader));
        if (rb_reader_ok(&reader) && index > log->index) {
            const struct rb_out older = *best;
            data = rb_reader_rest(&reader);
            *best = file;
            file = older;
            log->term = term;
            log->index = index;
        }
    }
    json_decref(names);
    rb_out_deinit(&file);
    return data;
}

static bool on_raft_record(struct rb_natsstore_log *log, const struct rb_archive_record *record,
                           const char *file)
{
    struct rb_reader reader = rb_reader_over(record->text);
    (void)rb_read_slice(&reader, RB_NATSSTORE_ID_LEN);
    const uint64_t term = rb_read_u64(&reader);
    (void)rb_read_slice(&reader, 16);
    const uint64_t index = rb_read_u64(&reader) + 1;
    if (record->erased || record->tombstone || !rb_reader_ok(&reader) || index <= log->index) {
        return true;
    }
    if (index > log->index + 1) {
        char why[96];
        RB_NATSSTORE_PRINT(why, "entries %" PRIu64 " to %" PRIu64 " are missing", log->index + 1,
                           index - 1);
        note_damage(log, file, why);
    }
    log->term = term;
    log->index = index;
    for (uint32_t count = rb_read_u16(&reader); count > 0; count--) {
        const struct rb_slice entry = rb_read_slice(&reader, rb_read_u32(&reader));
        if (entry.len < 2) {
            continue;
        }
        if (entry.ptr[0] == ENTRY_OPERATION && entry.ptr[1] > RB_NATSSTORE_OP_LAST) {
            note_damage(log, file, "it has an operation of an unknown kind");
        }
        if ((entry.ptr[0] == ENTRY_OPERATION &&
             !log->take(log, entry.ptr[1], rb_slice_of(entry.ptr + 2, entry.len - 2))) ||
            (entry.ptr[0] == ENTRY_SNAPSHOT &&
             !log->take(log, RB_NATSSTORE_OP_SNAPSHOT,
                        rb_slice_of(entry.ptr + 1, entry.len - 1)))) {
            return false;
        }
    }
    return true;
}

/* The offset of the first record in a part that may begin within one, if it is entry `index` or an earlier one; else 0.
 * Records must fill the rest, since a message's body may look like one. */
static uint64_t tail_offset(struct rb_natsstore_blocks *blocks, uint64_t index)
{
    struct rb_archive_record record;
    if (!rb_natsstore_block_next(blocks, false, &record) || record.tombstone || record.erased ||
        record.seq > index) {
        return 0;
    }
    const uint64_t offset = rb_natsstore_block_place(blocks, &record).offset;
    blocks->why[0] = '\0';
    while (rb_natsstore_block_next(blocks, false, &record)) {
    }
    return blocks->why[0] == '\0' ? offset : 0;
}

/* After a snapshot the last block may keep megabytes of entries that it covers, for each of a thousand streams. Returns
 * an offset in that block from which on it has all entries from `index` on; 0: none was found near its end. */
static uint64_t find_tail(struct rb_natsstore_blocks *blocks, uint64_t index)
{
    const uint64_t size = rb_natsstore_block_size(blocks, blocks->count - 1);
    uint64_t offset = 0;
    for (uint64_t bytes = TAIL_BYTES_MIN;
         offset == 0 && bytes <= size / 2 &&
         rb_natsstore_block_load_from(blocks, blocks->count - 1, size - bytes);
         bytes *= 4) {
        offset = tail_offset(blocks, index);
    }
    return offset;
}

static bool read_entries(struct rb_natsstore *store, const char *folder,
                         struct rb_natsstore_log *log)
{
    struct rb_natsstore_blocks blocks;
    struct rb_archive_record record;
    bool goes_on = true;
    const int result = rb_natsstore_blocks_open(&blocks, store, folder, log->group, log->group);
    blocks.of_log = true;
    if (result != 0) {
        note_damage(log, "msgs", strerror(result));
    }
    const uint64_t offset =
        log->index > 0 && blocks.count > 0 ? find_tail(&blocks, log->index + 1) : 0;
    for (uint32_t i = offset > 0 ? blocks.count - 1 : 0; goes_on && i < blocks.count; i++) {
        char file[32];
        RB_NATSSTORE_PRINT(file, "msgs/%u.blk", blocks.numbers[i]);
        goes_on = rb_natsstore_block_load_from(&blocks, i, offset);
        while (goes_on && rb_natsstore_block_next(&blocks, false, &record)) {
            goes_on = on_raft_record(log, &record, file);
        }
        if (blocks.why[0] != '\0' && !(blocks.torn && i + 1 == blocks.count)) {
            note_damage(log, file, blocks.why);
        }
    }
    rb_natsstore_blocks_close(&blocks);
    return goes_on;
}

bool rb_natsstore_log_read(struct rb_natsstore *store, struct rb_natsstore_log *log)
{
    char folder[PATH_MAX];
    struct rb_out snapshot = { .budget = NULL };
    log->term = log->index = 0;
    if (store->raft_directory[0] == '\0' || log->group[0] == '\0' || log->group[0] == '.' ||
        strchr(log->group, '/') != NULL) {
        return true;
    }
    RB_NATSSTORE_PRINT(folder, "%s/%s", store->raft_directory, log->group);
    const struct rb_slice data = load_snapshot(folder, log, &snapshot);
    const bool goes_on = log->index == 0 || log->take(log, RB_NATSSTORE_OP_SNAPSHOT, data);
    rb_out_deinit(&snapshot);
    return goes_on && read_entries(store, folder, log);
}

void rb_natsstore_log_note(const struct rb_natsstore_log *log, json_t *object)
{
    rb_natsstore_set(object, "term", log->term);
    rb_natsstore_set(object, "index", log->index);
    if (log->damage[0] != '\0') {
        (void)json_object_set_new(object, "damaged", json_true());
    }
}

/* peers.idx: size of the cluster (4), number of ids (4), ids. */
json_t *rb_natsstore_peers(const struct rb_natsstore *store)
{
    struct rb_out file = { .budget = NULL };
    json_t *peers = json_array();
    bool good = rb_natsstore_load(store->raft_directory, "_meta_/peers.idx", &file) == 0;
    struct rb_reader reader = rb_reader_over(rb_out_slice(&file));
    (void)rb_read_u32(&reader);
    for (uint32_t count = rb_read_u32(&reader); good && count > 0; count--) {
        const struct rb_slice id = rb_read_slice(&reader, RB_NATSSTORE_ID_LEN);
        good = rb_reader_ok(&reader) &&
               json_array_append_new(peers, json_stringn((const char *)id.ptr, id.len)) == 0;
    }
    rb_out_deinit(&file);
    if (!good || !rb_reader_ok(&reader)) {
        json_decref(peers);
        return NULL;
    }
    return peers;
}
