/* blocks.c - the message blocks in a folder of nats-server: read, decrypted, decompressed, and cut into records.
 *
 * nats-server gives up the rest of a block at the first bad record. This reader looks for the next one whose checksum
 * holds, so that a flipped bit costs one message.
 */
#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/varint.h"
#include "js/natsstore/natsstore_inside.h"
#include "proto/s2.h"

#define PLAIN_BYTES_MAX (512u << 20)
#define SUM_BYTES 8u
#define PACKED_MAGIC RB_S("cmp\1")
#define PURGE_FOLDER "__new_msgs__"
#define SEARCH_BYTES_MAX (UINT64_C(256) << 20) /* hashed in one search for the next record */

static int by_number(const void *a, const void *b)
{
    const uint32_t left = *(const uint32_t *)a, right = *(const uint32_t *)b;
    return (left > right) - (left < right);
}

static int list_blocks(struct rb_natsstore_blocks *blocks, const char *folder, const char *name)
{
    RB_NATSSTORE_PRINT(blocks->directory, "%s/%s", folder, name);
    json_t *names = rb_natsstore_list(folder, name);
    int result = names == NULL && errno != ENOENT ? errno : 0;
    for (size_t i = 0; result == 0 && i < json_array_size(names); i++) {
        char *end;
        const char *file = json_string_value(json_array_get(names, i));
        const unsigned long long number = strtoull(file, &end, 10);
        if (end == file || strcmp(end, ".blk") != 0 || number > UINT32_MAX) {
            continue;
        }
        if (blocks->count == blocks->cap && !RB_GROW(NULL, blocks->numbers, blocks->cap, 16)) {
            result = ENOMEM;
        } else {
            blocks->numbers[blocks->count++] = (uint32_t)number;
        }
    }
    json_decref(names);
    if (blocks->count > 1) {
        qsort(blocks->numbers, blocks->count, sizeof(*blocks->numbers), by_number);
    }
    return result;
}

/* A purge moves the key of its new block aside, then that block, and then exchanges the folders. */
int rb_natsstore_blocks_open(struct rb_natsstore_blocks *blocks, struct rb_natsstore *store,
                             const char *folder, const char *account, const char *name)
{
    char moved_key[64];
    *blocks = (struct rb_natsstore_blocks){ .store = store, .account = account, .name = name };
    int result = list_blocks(blocks, folder, PURGE_FOLDER);
    if (result == 0 && blocks->count == 0) {
        result = list_blocks(blocks, folder, "msgs");
        RB_NATSSTORE_PRINT(moved_key, PURGE_FOLDER "/%u.key",
                           blocks->count == 0 ? 0 : blocks->numbers[blocks->count - 1]);
        blocks->count -= blocks->count > 0 && rb_natsstore_exists(folder, moved_key);
    }
    return result;
}

void rb_natsstore_blocks_close(struct rb_natsstore_blocks *blocks)
{
    rb_free(NULL, blocks->numbers, blocks->cap * sizeof(*blocks->numbers));
    rb_out_deinit(&blocks->room);
    rb_out_deinit(&blocks->plain);
}

uint64_t rb_natsstore_block_size(const struct rb_natsstore_blocks *blocks, uint32_t index)
{
    char path[PATH_MAX];
    struct stat found;
    RB_NATSSTORE_PRINT(path, "%s/%u.blk", blocks->directory, blocks->numbers[index]);
    return stat(path, &found) == 0 ? (uint64_t)found.st_size : 0;
}

/* ---- compression ---- */

bool rb_natsstore_inflate(struct rb_slice stream, struct rb_out *out)
{
    struct rb_s2_reader reader;
    struct rb_slice block;
    enum rb_s2_next next = RB_S2_BLOCK;
    rb_s2_reader_init(&reader, NULL);
    while (next == RB_S2_BLOCK && out->len <= PLAIN_BYTES_MAX && !out->failed) {
        next = rb_s2_take(&reader, &stream, NULL, 0, &block);
        if (next == RB_S2_BLOCK) {
            rb_out_put(out, block);
        }
    }
    const bool whole = next == RB_S2_MORE && rb_s2_at_boundary(&reader);
    rb_s2_reader_deinit(&reader);
    return whole;
}

bool rb_natsstore_inflate_block(struct rb_slice block, struct rb_out *out)
{
    uint64_t len;
    out->len = 0;
    return rb_s2_decoded_len(block, &len) && len <= PLAIN_BYTES_MAX &&
           rb_out_reserve(out, len + 1) && rb_s2_decode(block, out->bytes, len, &out->len) == RB_OK;
}

/* ---- a block ---- */

static bool begins_with_record(const struct rb_natsstore_blocks *blocks)
{
    struct rb_archive_record record;
    return rb_archive_record_read(blocks->bytes, &record) &&
           rb_archive_record_holds(&record, &blocks->key);
}

static bool is_packed(const struct rb_natsstore_blocks *blocks)
{
    return rb_slice_starts(blocks->bytes, PACKED_MAGIC) && !begins_with_record(blocks);
}

/* Magic, a size that not all versions get right, an S2 stream, and the checksum of the last record. */
static void unpack(struct rb_natsstore_blocks *blocks)
{
    struct rb_reader file = rb_reader_over(blocks->bytes);
    (void)rb_read_slice(&file, PACKED_MAGIC.len);
    (void)rb_read_varint(&file);
    const struct rb_slice stream = rb_read_slice(&file, rb_reader_rest(&file).len - SUM_BYTES);
    blocks->plain.len = 0;
    if (rb_natsstore_inflate(stream, &blocks->plain) && file.ok) {
        rb_out_put(&blocks->plain, rb_reader_rest(&file));
    } else {
        RB_NATSSTORE_PRINT(blocks->why, "it cannot be decompressed beyond byte %zu",
                           blocks->plain.len);
    }
    blocks->bytes = rb_out_slice(&blocks->plain);
}

/* 2.10 leaves a block plain if it was empty at a restart, although it has a key. */
static void decrypt(struct rb_natsstore_blocks *blocks, uint32_t number, uint8_t *file,
                    uint64_t file_offset)
{
    char name[32], context[RB_NATSSTORE_CONTEXT_BYTES];
    struct rb_natsstore_key key;
    RB_NATSSTORE_PRINT(name, "%u.key", number);
    RB_NATSSTORE_PRINT(context, "%s%s:%u", blocks->account, blocks->name, number);
    if (blocks->bytes.len == 0 || begins_with_record(blocks)) {
        return;
    }
    const int result = rb_natsstore_key_open(blocks->store, blocks->directory, name, context, &key);
    if (result != 0) {
        RB_NATSSTORE_PRINT(blocks->why, "its key file does not open: %s",
                           result == EKEYREJECTED ? "it is damaged, or of another key"
                                                  : strerror(result));
        blocks->bytes.len = 0;
    } else {
        rb_natsstore_decrypt(&key, file_offset, file, blocks->file_bytes);
    }
}

static void read_block(struct rb_natsstore_blocks *blocks)
{
    char name[RB_NATSSTORE_NAME_BYTES + 16];
    const uint32_t number = blocks->numbers[blocks->index];
    const uint64_t lead = blocks->offset % RB_NATSSTORE_CIPHER_BYTES;
    RB_NATSSTORE_PRINT(name, "%s-%u", blocks->name, number);
    rb_archive_key(&blocks->key, name);
    RB_NATSSTORE_PRINT(name, "%u.blk", number);
    size_t at;
    const int result =
        rb_natsstore_load_block(blocks->directory, name, blocks->offset - lead, &blocks->room, &at);
    blocks->vanished = result == ENOENT;
    if (result != 0) {
        RB_NATSSTORE_PRINT(blocks->why, "it cannot be read beyond byte %zu: %s", blocks->room.len,
                           strerror(result));
    }
    uint8_t *file = at == 0 ? blocks->room.bytes : blocks->room.bytes + at;
    blocks->file_bytes = blocks->room.len - at;
    *(blocks->of_log ? &blocks->store->log_bytes : &blocks->store->block_bytes) +=
        blocks->file_bytes;
    blocks->bytes =
        blocks->file_bytes <= lead ? RB_S("") : rb_slice_of(file + lead, blocks->file_bytes - lead);
    decrypt(blocks, number, file, blocks->offset - lead);
    blocks->packed = blocks->offset == 0 && is_packed(blocks);
    if (blocks->packed) {
        unpack(blocks);
    }
    blocks->loaded = blocks->why[0] == '\0';
}

bool rb_natsstore_block_load_from(struct rb_natsstore_blocks *blocks, uint32_t index,
                                  uint64_t offset)
{
    if (!rb_natsstore_goes_on(blocks->store)) {
        return false;
    }
    blocks->why[0] = '\0';
    blocks->torn = false;
    if (!blocks->loaded || blocks->index != index || blocks->offset != offset) {
        blocks->index = index;
        blocks->offset = offset;
        read_block(blocks);
    }
    blocks->left = blocks->bytes;
    return true;
}

bool rb_natsstore_block_load(struct rb_natsstore_blocks *blocks, uint32_t index)
{
    return rb_natsstore_block_load_from(blocks, index, 0);
}

/* ---- places ---- */

struct rb_natsstore_place rb_natsstore_block_place(const struct rb_natsstore_blocks *blocks,
                                                   const struct rb_archive_record *record)
{
    const uint64_t offset = blocks->offset + (uint64_t)(record->bytes.ptr - blocks->bytes.ptr);
    return (struct rb_natsstore_place){ record->seq, record->time_ns,
                                        blocks->numbers[blocks->index],
                                        blocks->packed ? 0 : offset };
}

static bool begins_at(const struct rb_natsstore_blocks *blocks,
                      const struct rb_natsstore_place *place)
{
    struct rb_archive_record record;
    return begins_with_record(blocks) && rb_archive_record_read(blocks->bytes, &record) &&
           !record.tombstone && record.seq == place->seq && record.time_ns == place->time_ns;
}

static bool begins_by(struct rb_natsstore_blocks *blocks, uint64_t seq)
{
    struct rb_archive_record record;
    while (rb_natsstore_block_next(blocks, false, &record)) {
        if (!record.tombstone && !record.erased) {
            return record.seq <= seq;
        }
    }
    return false;
}

/* nats-server compacts, compresses and removes blocks, and a replica that is rebuilt numbers them anew. */
bool rb_natsstore_block_seek(struct rb_natsstore_blocks *blocks,
                             const struct rb_natsstore_place *place)
{
    uint32_t index = 0;
    if (blocks->count == 0 || place->seq == 0) {
        return true;
    }
    while (index + 1 < blocks->count && blocks->numbers[index + 1] <= place->block) {
        index++;
    }
    if (blocks->numbers[index] == place->block && place->offset > 0) {
        if (!rb_natsstore_block_load_from(blocks, index, place->offset)) {
            return false;
        }
        if (begins_at(blocks, place)) {
            return true;
        }
    }
    for (; rb_natsstore_block_load(blocks, index); index--) {
        if (index == 0 || begins_by(blocks, place->seq)) {
            return true;
        }
    }
    return false;
}

/* ---- records ---- */

/* Passes bytes up to the next record whose checksum holds. */
static void pass_damage(struct rb_natsstore_blocks *blocks)
{
    const struct rb_slice left = blocks->left;
    const uint32_t announced = rb_archive_record_len(left);
    struct rb_archive_record record;
    uint64_t hashed_bytes = 0;
    size_t len = 1;
    for (; len < left.len; len++) {
        if ((len == announced || hashed_bytes < SEARCH_BYTES_MAX) &&
            rb_archive_record_read(rb_slice_of(left.ptr + len, left.len - len), &record) &&
            record.seq > 0 && record.time_ns >= 0 &&
            record.subject.len <= RB_MSGSTORE_SUBJECT_MAX &&
            (record.subject.len == 0 ||
             memchr(record.subject.ptr, 0, record.subject.len) == NULL)) {
            if (rb_archive_record_holds(&record, &blocks->key)) {
                break;
            }
            hashed_bytes += record.bytes.len;
        }
    }
    if (blocks->why[0] == '\0') {
        blocks->torn = len == left.len && (announced == 0 || announced > left.len);
        RB_NATSSTORE_PRINT(blocks->why, "%zu bytes at %zu %s", len,
                           (size_t)blocks->offset + blocks->bytes.len - left.len,
                           blocks->torn ? "are no whole record" : "fail their checksum");
    }
    blocks->left = rb_slice_of(left.ptr + len, left.len - len);
}

bool rb_natsstore_block_next(struct rb_natsstore_blocks *blocks, bool tombstones_only,
                             struct rb_archive_record *ret_record)
{
    while (blocks->left.len > 0) {
        if (rb_archive_record_read(blocks->left, ret_record) &&
            ((tombstones_only && !ret_record->tombstone) ||
             rb_archive_record_holds(ret_record, &blocks->key))) {
            const size_t len = ret_record->bytes.len;
            blocks->left = rb_slice_of(blocks->left.ptr + len, blocks->left.len - len);
            return true;
        }
        pass_damage(blocks);
    }
    return false;
}
