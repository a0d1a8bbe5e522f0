/* natsstore_inside.h - what the files that read nats-server's store share. */
#pragma once

#include "js/archive/archive_index.h"
#include "js/archive/record.h"
#include "base/varint.h"
#include "js/doc/config.h"
#include "js/natsstore/natsstore.h"

#define RB_NATSSTORE_NAME_BYTES 256
#define RB_NATSSTORE_CONTEXT_BYTES (3 * RB_NATSSTORE_NAME_BYTES)

static inline bool rb_natsstore_goes_on(const struct rb_natsstore *store)
{
    return store->goes_on == NULL || store->goes_on(store->ctx);
}

/* files.c */

/** Replaces the content of `out` by the file. Returns 0, or an errno. */
int rb_natsstore_load(const char *directory, const char *name, struct rb_out *out);
/**
 * The same from `offset` on. A whole file is read past the page cache, which would cost more CPU time than all else. The
 * bytes begin at *ret_at in `room`.
 */
int rb_natsstore_load_block(const char *directory, const char *name, uint64_t offset,
                            struct rb_out *room, size_t *ret_at);
/** Gives the names in a directory, sorted, without hidden ones. NULL: errno says why. */
json_t *rb_natsstore_list(const char *directory, const char *name);
/** True if the last eight bytes are the checksum of the others, with the key of `name`. */
bool rb_natsstore_sum_holds(const char *name, struct rb_slice file);

static inline void rb_natsstore_set(json_t *object, const char *key, uint64_t number)
{
    (void)json_object_set_new_nocheck(object, key, json_integer((json_int_t)number));
}
static inline void rb_natsstore_set_text(json_t *object, const char *key, struct rb_slice text)
{
    (void)json_object_set_new_nocheck(
        object, key, json_stringn_nocheck(text.len == 0 ? "" : (const char *)text.ptr, text.len));
}
/** True if the configuration of a manifest's stream has this text for `key`. */
bool rb_natsstore_configured(const json_t *stream, const char *key, const char *text);
/** Gives a member of a manifest's `streams`, without consumers, and writes its key. */
json_t *rb_natsstore_new_stream(const char *account, const char *name,
                                char key[RB_NATSSTORE_CONTEXT_BYTES]);

/* keys.c */

/** The key of one file, or of a folder's small files. */
struct rb_natsstore_key {
    enum { RB_NATSSTORE_PLAIN, RB_NATSSTORE_CHACHA, RB_NATSSTORE_AES } cipher;
    uint8_t seed[32], nonce[24];
};
/**
 * Opens a key file with the server's key or its previous one; without that file the key is PLAIN. `context` is the
 * account's name, and behind it what the key is for. Returns 0, EKEYREJECTED, or another errno.
 */
int rb_natsstore_key_open(const struct rb_natsstore *store, const char *directory, const char *name,
                          const char *context, struct rb_natsstore_key *ret_key);
/** Decrypts a small file in place. False: it is not authentic. */
bool rb_natsstore_unseal(const struct rb_natsstore_key *key, struct rb_out *file);
constexpr uint32_t RB_NATSSTORE_CIPHER_BYTES = 64; /* a multiple of both ciphers' block sizes */
/** Decrypts a block in place, or its part from `offset` on, which is a multiple of those bytes. */
void rb_natsstore_decrypt(const struct rb_natsstore_key *key, uint64_t offset, uint8_t *block,
                          size_t len);

/* blocks.c */

/** The blocks of a stream, an atomic batch or a raft log. */
struct rb_natsstore_blocks {
    struct rb_natsstore *store;
    const char *account, *name; /* for keys and checksums; borrowed */
    char directory[PATH_MAX];
    uint32_t *numbers; /* ascending */
    uint32_t count, cap;
    bool of_log;
    /* the block that is being read */
    uint32_t index;  /* in `numbers` */
    uint64_t offset; /* of `bytes` in its file */
    bool loaded;     /* without damage, so it is not read again */
    bool packed;
    bool vanished; /* `why` is about a file that is not there any more */
    struct rb_out room, plain;
    struct rb_slice bytes, left;
    struct rb_highway key;
    uint64_t file_bytes;
    char why[160]; /* why some or all of its records are missing; empty: none is */
    bool torn;     /* `why` is about a record that the block's end cuts short */
};
/** Lists the blocks in `folder`. Returns 0, or an errno; call close() in any case. */
int rb_natsstore_blocks_open(struct rb_natsstore_blocks *blocks, struct rb_natsstore *store,
                             const char *folder, const char *account, const char *name);
void rb_natsstore_blocks_close(struct rb_natsstore_blocks *blocks);
/** The size of a block's file; 0: it is not there. */
uint64_t rb_natsstore_block_size(const struct rb_natsstore_blocks *blocks, uint32_t index);
/** Reads the block with that index in `numbers`. False: store->goes_on() has ended the reading. */
bool rb_natsstore_block_load(struct rb_natsstore_blocks *blocks, uint32_t index);
/** The same from an offset in its file on. */
bool rb_natsstore_block_load_from(struct rb_natsstore_blocks *blocks, uint32_t index,
                                  uint64_t offset);
/** The place of a record of the block that is being read. */
struct rb_natsstore_place rb_natsstore_block_place(const struct rb_natsstore_blocks *blocks,
                                                   const struct rb_archive_record *record);
/** Loads the part of a block that begins with the message of `place`, or with an earlier one. False as above. */
bool rb_natsstore_block_seek(struct rb_natsstore_blocks *blocks,
                             const struct rb_natsstore_place *place);
/**
 * Returns the block's next record; false: there is none. It passes damaged bytes, and sets `why`, which the caller
 * empties. With `tombstones_only`, other records come unchecked.
 */
bool rb_natsstore_block_next(struct rb_natsstore_blocks *blocks, bool tombstones_only,
                             struct rb_archive_record *ret_record);
/** Decodes an S2 stream behind what `out` has. False: it is damaged; `out` has the part before that. */
bool rb_natsstore_inflate(struct rb_slice stream, struct rb_out *out);
/** Replaces the content of `out` by that of an S2 block. False: it is damaged. */
bool rb_natsstore_inflate_block(struct rb_slice block, struct rb_out *out);

/* raft.c */

/** First byte of an operation in a raft log. */
enum rb_natsstore_op {
    RB_NATSSTORE_OP_ADD_STREAM = 0,
    RB_NATSSTORE_OP_ADD_CONSUMER = 1,
    RB_NATSSTORE_OP_REMOVE_STREAM = 2,
    RB_NATSSTORE_OP_REMOVE_CONSUMER = 3,
    RB_NATSSTORE_OP_MESSAGE = 4,
    RB_NATSSTORE_OP_PURGE = 5,
    RB_NATSSTORE_OP_DELETE = 6,
    RB_NATSSTORE_OP_DELIVERED = 7,
    RB_NATSSTORE_OP_ACKED = 8,
    RB_NATSSTORE_OP_ADD_PACKED_CONSUMER = 9,
    RB_NATSSTORE_OP_SKIP = 10,
    RB_NATSSTORE_OP_UPDATE_STREAM = 11,
    RB_NATSSTORE_OP_PACKED_MESSAGE = 14,
    RB_NATSSTORE_OP_DELETE_RANGE = 15,
    RB_NATSSTORE_OP_BATCH_MESSAGE = 16,
    RB_NATSSTORE_OP_BATCH_COMMIT = 17,
    RB_NATSSTORE_OP_RESET = 18,
    RB_NATSSTORE_OP_LAST = RB_NATSSTORE_OP_RESET,
    RB_NATSSTORE_OP_SNAPSHOT = 256, /* none of nats-server's: the group's whole state */
};
struct rb_natsstore_log {
    const char *group;
    /** Takes the snapshot, then each operation. False ends the reading. */
    bool (*take)(struct rb_natsstore_log *log, uint32_t op, struct rb_slice data);
    /* results */
    uint64_t term, index; /* of the last entry; 0: there is none */
    char damage[256];     /* the first that was found; empty: none */
};
/** Reads the snapshot and the log of a group, committed or not. False: take() or store->goes_on() has ended that. */
bool rb_natsstore_log_read(struct rb_natsstore *store, struct rb_natsstore_log *log);
/** Notes in `object` how far the log goes. */
void rb_natsstore_log_note(const struct rb_natsstore_log *log, json_t *object);
/** Gives the ids of the meta group's servers. NULL: they cannot be read. */
json_t *rb_natsstore_peers(const struct rb_natsstore *store);

/* assignments.c */

/** Replaces the streams of the manifest by those of the meta log, which keep their folders and consumers' states. */
bool rb_natsstore_assign(struct rb_natsstore *store, char error[RB_NATSSTORE_ERROR_MAX]);

/* consumers.c */

/** Gives a consumer's state as JSON. NULL: it is damaged. */
json_t *rb_natsstore_state(struct rb_slice state);
/** Brings the state of a consumer up to the end of its raft log. `queue`: its stream is a work queue. */
void rb_natsstore_replay_consumer(struct rb_natsstore *store, struct rb_natsstore_about about,
                                  bool queue, json_t *consumer);

/* survey.c */

/**
 * Checks the configuration of a stream, or with about.consumer that of a consumer, and reports options that ringbus
 * ignores. False: it is of an unknown version. `ret_created_ns` may be NULL.
 */
bool rb_natsstore_check_config(struct rb_natsstore *store, struct rb_natsstore_about about,
                               struct rb_slice config, uint64_t *ret_created_ns,
                               char error[RB_NATSSTORE_ERROR_MAX]);
void rb_natsstore_stream_folder(const struct rb_natsstore *store, struct rb_natsstore_about about,
                                char out[PATH_MAX]);
/**
 * Reads index.db of a stream. Returns 0; ENOENT; EPROTONOSUPPORT: its version is unknown; another errno: it is damaged.
 */
int rb_natsstore_index_load(struct rb_natsstore *store, struct rb_natsstore_about about,
                            struct rb_archive_index *index);

/* messages.c */

/** What the files have shown of a stream's sources (sources.c). */
struct rb_natsstore_sources {
    struct rb_natsstore_position *positions; /* as in the configuration; NULL: none is wanted */
    json_t *indexes;                         /* of those, by their keys */
    struct rb_natsstore_gaps seen;           /* messages whose headers the files have */
    uint64_t seen_seq;                       /* the last of them */
    int64_t gap_ns;                          /* time of the one behind the last gap among them */
    uint64_t listed_seq;                     /* all positions are known as of this sequence */
    struct rb_out key;
};

/** A stream that is being read. */
struct rb_natsstore_reading {
    struct rb_natsstore *store;
    const json_t *stream;
    struct rb_natsstore_about about;
    const struct rb_js_stream_config *config;
    const struct rb_natsstore_sink *sink;
    struct rb_natsstore_totals *totals;
    char folder[PATH_MAX];
    uint64_t used_seq;          /* the highest sequence in the blocks */
    uint64_t newest_seq;        /* of a message among them, even a removed one */
    int64_t used_ns, newest_ns; /* their times */
    bool checks_late;           /* nats-server may have logged messages that it then refused */
    struct rb_natsstore_gaps
        logged; /* sequences beyond the blocks that the raft log accounts for */
    struct rb_natsstore_sources sources;
};
/** Counts a step, and passes it to the sink. False: the reading ends. */
bool rb_natsstore_emit(struct rb_natsstore_reading *reading, const struct rb_natsstore_item *item);

/* replay.c */

/** Emits what the stream's raft log has beyond the blocks. False: the reading ends. */
bool rb_natsstore_replay(struct rb_natsstore_reading *reading);

/* sources.c; false: the reading ends */

bool rb_natsstore_sources_init(struct rb_natsstore_reading *reading, struct rb_arena *arena);
void rb_natsstore_sources_deinit(struct rb_natsstore_sources *sources);
/** Takes the headers of a message that the stream has or had. `emitted`: the sink gets the message. */
bool rb_natsstore_sources_see(struct rb_natsstore_reading *reading, uint64_t seq, int64_t time_ns,
                              struct rb_slice headers, bool emitted);
/** Takes the positions that nats-server has listed when `as_of` was the stream's last sequence. */
bool rb_natsstore_sources_list(struct rb_natsstore_reading *reading, uint64_t as_of, uint64_t count,
                               struct rb_reader entries);
/** Call last: places the sources that are in doubt. `last_ns` is the time of the last sequence; 0: not known. */
bool rb_natsstore_sources_settle(struct rb_natsstore_reading *reading, int64_t last_ns);

/* side_files.c; false: the reading ends */

/** Emits the rest of the atomic batch to which the stream's last message belongs. */
bool rb_natsstore_finish_batch(struct rb_natsstore_reading *reading, struct rb_slice last_headers);
bool rb_natsstore_read_schedules(struct rb_natsstore_reading *reading);
bool rb_natsstore_read_sources(struct rb_natsstore_reading *reading);
