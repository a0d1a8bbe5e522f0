/* fuzz_natsstore.c - a store of nats-server with one stream and one consumer. The input is a list of files, each as its
 * number (1), its length (2) and its bytes. Checksums are mended, so that what lies behind them is tried. */
#include <ftw.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/files.h"
#include "js/natsstore/natsstore_inside.h"
#include "ringbus/check.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static const struct file {
    const char *folder, *name;
    const char *key; /* of its checksums; NULL: it has none */
} files[] = {
    { "A/streams/S", "meta.inf", NULL },
    { "A/streams/S", "sources.db", NULL },
    { "A/streams/S/msgs", "1.blk", "S-1" },
    { "A/streams/S/msgs", "2.blk", "S-2" },
    { "A/streams/S/msgs", "index.db", "S" },
    { "A/streams/S/msgs", "sched.db", NULL },
    { "A/streams/S/obs/C", "meta.inf", NULL },
    { "A/streams/S/obs/C", "o.dat", NULL },
    { "Y/_js_/_meta_", "peers.idx", NULL },
    { "Y/_js_/_meta_/msgs", "1.blk", "_meta_-1" },
    { "Y/_js_/_meta_/snapshots", "snap.1.1", "_meta_" },
    { "Y/_js_/G/msgs", "1.blk", "G-1" },
    { "Y/_js_/G/snapshots", "snap.1.1", "G" },
    { "Y/_js_/H/msgs", "1.blk", "H-1" },
    { "Y/_js_/H/snapshots", "snap.1.1", "H" },
};

static void put_sum(uint8_t *at, struct rb_highway *hash)
{
    struct rb_writer writer = rb_writer_over(at, 8);
    rb_write_u64(&writer, rb_highway_end(hash));
}

static void mend(const struct file *file, uint8_t *bytes, size_t len)
{
    struct rb_highway key;
    struct rb_archive_record record;
    rb_archive_key(&key, file->key);
    if (strstr(file->name, ".blk") == NULL && len >= 8) {
        rb_highway_add(&key, rb_slice_of(bytes, len - 8));
        put_sum(bytes + len - 8, &key);
        return;
    }
    for (size_t at = 0; rb_archive_record_read(rb_slice_of(bytes + at, len - at), &record);) {
        struct rb_highway hash = key;
        rb_highway_add(&hash, rb_slice_of(bytes + at + 4, 16));
        rb_highway_add(&hash, record.subject);
        rb_highway_add(&hash, record.text);
        at += record.bytes.len;
        put_sum(bytes + at - 8, &hash);
    }
}

static void write_file(const char *directory, const char *folder, const char *name,
                       struct rb_slice bytes)
{
    char path[PATH_MAX];
    size_t len;
    RB_NATSSTORE_PRINT(path, "%s/%s", directory, folder);
    rb_assert(rb_folders_make(path, 0700, &len));
    RB_NATSSTORE_PRINT(path, "%s/%s/%s", directory, folder, name);
    FILE *out = fopen(path, "w");
    rb_assert(out != NULL && fwrite(bytes.ptr, 1, bytes.len, out) == bytes.len);
    rb_assert(fclose(out) == 0);
}

static void write_store(const char *directory, struct rb_reader input)
{
    static uint8_t bytes[UINT16_MAX];
    for (;;) {
        const struct file *file = &files[rb_read_u8(&input) % (sizeof(files) / sizeof(files[0]))];
        const struct rb_slice given = rb_read_slice(&input, rb_read_u16(&input));
        if (!rb_reader_ok(&input)) {
            return;
        }
        memcpy(bytes, given.ptr, given.len);
        if (file->key != NULL) {
            mend(file, bytes, given.len);
        }
        write_file(directory, file->folder, file->name, rb_slice_of(bytes, given.len));
        if (file == &files[0]) {
            char sum[17];
            struct rb_highway hash;
            rb_archive_key(&hash, "S");
            rb_highway_add(&hash, given);
            RB_NATSSTORE_PRINT(sum, "%016llx",
                               (unsigned long long)__builtin_bswap64(rb_highway_end(&hash)));
            write_file(directory, file->folder, "meta.sum", rb_slice_text(sum));
        }
    }
}

/* Stored messages come in order, and each can be stored. */
static bool take(void *ctx, const struct rb_natsstore_item *item)
{
    uint64_t *last_seq = ctx;
    rb_assert(!rb_natsstore_is_message(item) ||
              item->message.header_len <= item->message.payload.len);
    if (item->step == RB_NATSSTORE_STORED) {
        rb_assert(item->message.seq > *last_seq && item->message.subject.len > 0);
        *last_seq = item->message.seq;
    }
    return true;
}

/* Any place is valid input, since nats-server may have rewritten the block. */
static bool is_copied(void *ctx, const json_t *stream, struct rb_natsstore_place *ret_place)
{
    const uint64_t bytes = rb_natsstore_number(stream, "bytes");
    *ret_place = (struct rb_natsstore_place){ bytes % 7, INT64_MAX, 1, bytes % 200 };
    return bytes % 2 == 1;
}

static void read_store(struct rb_natsstore *store)
{
    json_t *manifests = NULL;
    if (store->raft_directory[0] != '\0') {
        rb_assert(rb_natsstore_rate(store));
        manifests = json_pack("{sO}", "SERVER01", store->manifest);
        json_decref(rb_natsstore_missing(manifests, "SERVER01"));
    }
    json_t *streams = rb_natsstore_choose(store, manifests, "SERVER01");
    for (size_t i = 0; i < json_array_size(streams); i++) {
        uint64_t last_seq = 0;
        struct rb_natsstore_totals totals;
        rb_assert(rb_natsstore_read(
            store, json_array_get(streams, i),
            &(struct rb_natsstore_sink){ take, &last_seq, .wants_positions = true }, &totals));
        rb_assert(totals.last_seq >= last_seq);
    }
    json_decref(streams);
    json_decref(manifests);
}

static int remove_entry(const char *path, const struct stat *found, int kind, struct FTW *walk)
{
    return remove(path);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char error[RB_NATSSTORE_ERROR_MAX] = "";
    struct rb_natsstore store = {
        .key = "", .prev_key = "", .api_level = 5, .is_copied = is_copied
    };
    RB_NATSSTORE_PRINT(store.directory, "%s/rb-fuzz-XXXXXX",
                       getenv("TMPDIR") != NULL ? getenv("TMPDIR") : "/tmp");
    rb_assert(mkdtemp(store.directory) != NULL);
    write_store(store.directory, rb_reader_over(rb_slice_of(data, size)));
    rb_natsstore_init(&store);
    json_t *folders = rb_natsstore_folders(&store, error);
    if (rb_natsstore_survey(&store, folders, error)) {
        read_store(&store);
    } else {
        rb_assert(error[0] != '\0');
    }
    json_decref(folders);
    rb_natsstore_deinit(&store);
    rb_assert(nftw(store.directory, remove_entry, 8, FTW_DEPTH | FTW_PHYS) == 0);
    return 0;
}
