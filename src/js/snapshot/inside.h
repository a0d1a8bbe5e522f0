/* inside.h - snapshots as the files of src/js/snapshot see them: snapshots.c (turns, frames), send.c (the
 * replica that has it), receive.c (the one that needs it), files.c (its files), install.c (the switch), repair.c (single
 * messages), difference.h (a snapshot without files). */
#pragma once

#include "base/list.h"
#include "js/js.h"
#include "js/lifecycle/lifecycle.h"
#include "js/replica/replica.h"
#include "js/snapshot/snapshots.h"
#include "js/states.h"
#include "ringbus/msgview.h"

/* A piece is a range of a file, and a frame. */
#define PIECE_BYTES RB_MSGVIEW_BYTES_MAX
#define PIECE_PAGES (PIECE_BYTES / RB_DISK_ALIGN)
/* Pieces on their way, or waiting for the disk: 8 MiB, so that 100 ms between two servers cost no time. */
#define PIECES_MAX 16u
#define PIECES_MORE 4u /* asked for at a time */
/* Files being synced while others are written: a busy file system takes seconds for one, and for many at once. */
#define SYNCS_MAX 16u
#define PIECES_OF_ALL 32u /* of all snapshots that a home gets */
/*
 * Views at once, and replicas that read the same one. Each costs reads, and disk space for what its stream
 * removes meanwhile.
 */
#define SENDINGS_MAX 16u
#define READERS_MAX 4u
#define RECEIVINGS_MAX 16u
/*
 * What a home sends per second, to all: an eighth of what a common NVMe disk reads, and as much as a link of
 * 1 Gbit/s carries. 50 GiB take seven minutes.
 */
#define SEND_BYTES_PER_S (UINT64_C(120) << 20)
#define ASK_NS UINT64_C(250000000)        /* without an answer: asks for a view again */
#define SILENCE_NS UINT64_C(1000000000)   /* without a piece: asks whether some are lost */
#define PATIENCE_NS UINT64_C(10000000000) /* without one for so long: asks whoever leads */
#define PIECE_NS UINT64_C(120000000000)   /* the same, if the sender leads: 4 kB/s */
#define IDLE_NS UINT64_C(30000000000)     /* a view that nobody reads ends */
/*
 * A snapshot that follows another one so soon: the log was faster than the first. So this one is sent as fast as
 * disk and link allow.
 */
#define HURRY_NS UINT64_C(60000000000)
#define LOOK_NS UINT64_C(60000000000) /* for a newer view, which has to be written */
/* While a larger copy is read, the log may go on without it (install.c). */
#define READ_FIRST_BYTES (UINT64_C(1) << 30)
#define ALIVE_NS UINT64_C(5000000000)    /* between signs that a replica still works on a view */
#define PROGRESS_NS UINT64_C(5000000000) /* between lines in the server's log */
#define RETRY_NS UINT64_C(10000000)

enum frame_kind {
    /*
     * View 0: for a view; `count` 1: in a hurry; `offset`: the view that the replica has as a whole, 0: none.
     * Else for `count` pieces from `file`, `offset` on; `bytes`: number of this request.
     */
    FRAME_ASK = 1,
    FRAME_VIEW, /* there is one: its place, files and bytes */
    FRAME_PIECE,
    FRAME_GONE, /* there is no such view; or nobody needs it any more */
    /* `count` more pieces, behind those that were asked for. `bytes` not 0: IDLE is wanted. */
    FRAME_MORE,
    FRAME_LAST, /* there are no more */
    /* repair.c; `offset` is the message's sequence, `file` where the piece of its text begins */
    FRAME_WANT, /* bytes: the replica has applied the log up to here */
    FRAME_TEXT, /* count: bytes of the whole text */
    FRAME_NONE, /* this replica does not have it */
    FRAME_IDLE, /* all pieces that were asked for went before this frame; `bytes`: as in MORE */
    /* difference.h; `view` is a random number of the replica that asks, `offset` that of a piece */
    FRAME_ASK_DIFFERENCE, /* count: enum difference_need; bytes: the last sequence of the copy */
    /* count: enum difference_refusal; bytes: of the whole, 0 while it is made; file: bytes of its blob */
    FRAME_DIFFERENCE,
};

enum difference_need : uint8_t { NEEDS_PIECE, NEEDS_LOG, NEEDS_NOTHING };
enum difference_refusal : uint8_t {
    REFUSAL_NONE,
    REFUSAL_FAILED,
    REFUSAL_REMOTE,
    REFUSAL_AHEAD,
    REFUSAL_BEHIND
};

struct frame {
    enum frame_kind kind;
    uint64_t number, view; /* of the group; random, of the view */
    uint32_t file, count;  /* VIEW: of all files; PIECE, LAST: piece_code() */
    uint64_t offset;       /* VIEW: index of the entry that made its members so */
    uint64_t bytes;        /* VIEW: of all files; PIECE: of this one */
    /* PIECE: a bit for each page that is not all zero; only those are sent */
    uint64_t pages[PIECE_PAGES / 64];
    char name[RB_MSGVIEW_NAME_MAX];
    uint64_t index, term; /* VIEW */
    uint32_t ends_bytes;  /* VIEW: of the ends of terms, with which `rest` begins */
    struct rb_slice rest; /* VIEW: those and the members; PIECE: the pages */
};

/* Pieces are counted from each request on, so that none is missed, though files are left out that the
 * replica has. */
static inline uint32_t piece_code(uint64_t request, uint32_t number)
{
    return (uint32_t)(request & 0xfff) << 20 | (number & 0xfffff);
}

/** Writes all but `rest`; returns its length. */
#define FRAME_HEAD_MAX 160u
size_t rb_js_copy_frame_write(const struct frame *frame, uint64_t cluster,
                              uint8_t out[FRAME_HEAD_MAX]);
/** False: malformed, or of another cluster or version. `rest` points into `bytes`. */
bool rb_js_copy_frame_read(struct rb_slice bytes, uint64_t cluster, struct frame *ret_frame);

/* ---- sending ---- */

struct reader {
    struct rb_home_id end;
    uint32_t file, left; /* pieces that it has asked for */
    bool done;           /* it needs no more */
    bool has_before;     /* all files of the view before this one */
    uint32_t at;         /* in `before`: its next file is probably there */
    uint64_t request;    /* its last one, and the pieces sent since */
    uint32_t sent;
    uint64_t offset;
};

enum sending_state { SENDING_WANTED, SENDING_VIEWED, SENDING_READY };

struct sending {
    struct rb_list link;
    struct rb_js_stream *stream;
    uint64_t number, view;
    enum sending_state state;
    struct rb_js_replica_point point;
    uint64_t kept_index; /* of its last view that was ready; 0: none */
    uint64_t bytes, asked_ns;
    /* The view before this one, which some readers have. Its files are left out unless they changed. */
    uint64_t before_view;
    struct rb_msgview_file *before;
    uint32_t before_count;
    struct reader readers[READERS_MAX];
    uint32_t reader_count, reader_at; /* whose piece is being read */
    bool hurries;                     /* no limit holds */
    bool reading;                     /* a piece */
    bool waits;                       /* it was read, and the link is full */
    bool full;                        /* the link has not told of space since */
    struct frame frame;
};

/* ---- receiving ---- */

struct snapshot_piece {
    uint8_t *bytes;
    struct frame frame;
    uint32_t len, at; /* written up to here */
};

struct syncing {
    struct rb_disk_op op;
    struct rb_js_receiving *receiving;
    struct rb_disk_file *file; /* NULL: free */
};

enum receiving_state {
    RECEIVING_ASKS,  /* for a view */
    RECEIVING_PLACE, /* the log says that its directory is to be removed after a crash */
    RECEIVING_MAKES, /* the directory, or renames that of a spare copy */
    RECEIVING_FILES,
    RECEIVING_LOOKS, /* whether the log has gone on without the view: then for what changed since */
    RECEIVING_SYNCS, /* the directory */
    RECEIVING_SYNCS_PARENT, /* the one that has it */
    RECEIVING_OPENS,        /* the store */
    RECEIVING_COMPARES,     /* these four are for a spare copy, in place of the next two */
    RECEIVING_REMOVES,
    RECEIVING_APPENDS,
    RECEIVING_WRITES,
    RECEIVING_READS, /* each message once */
    RECEIVING_SAVES, /* the texts that it got from the old store */
    RECEIVING_SWITCHES,
    RECEIVING_ENDS,
};

struct difference_sums {
    uint64_t messages, bytes, first_seq, last_seq, last_us, subjects;
};

/** difference_receive.c */
struct received_difference {
    uint64_t spare_id; /* the directory of the spare copy; 0: it is renamed or removed for good */
    uint64_t id;       /* in frames; 0: the leader does not know it */
    uint64_t copy_last_seq;
    struct rb_out bytes;
    uint32_t blob_bytes, checkpoint_count;
    struct rb_reader rest;       /* of `bytes` */
    struct rb_js_seq_range run;  /* the one that is next; first_seq 0: not read yet */
    struct difference_sums sums; /* of the leader's store */
    bool has_erased;
    uint64_t removed_count, appended_count;
};

struct rb_js_receiving {
    struct rb_list link;
    struct rb_js *js;
    struct rb_js_stream *stream; /* NULL: gone */
    uint64_t number, from, view;
    uint32_t home; /* of `from`, as last known */
    enum receiving_state state;
    struct rb_js_replica_point point;
    struct rb_js_term_ends ends;
    uint64_t id;       /* of its directory; 0: none yet */
    bool fits_alone;   /* the disk has room for it without the present store */
    bool marked;       /* the log says that it is to be removed */
    bool done;         /* the view is not needed any more */
    uint32_t rounds;   /* for what changed meanwhile */
    bool all_here;     /* the last piece, too */
    uint64_t request;  /* number of the last one */
    uint32_t came;     /* pieces since the last request */
    uint64_t asks;     /* frames that asked for pieces */
    uint64_t frame_ns; /* of the last frame from that server, for any stream */
    uint64_t bytes, received_bytes, begun_ns, heard_ns, asked_ns, told_ns, told_bytes;
    /* the next piece expected, and how many are on their way */
    uint32_t file, left;
    uint64_t offset;
    struct snapshot_piece pieces[PIECES_MAX]; /* a ring */
    uint32_t first, count;
    /* the file being written */
    struct rb_disk_file *open;
    bool sized, cut; /* as long as it will be; without what an earlier round left there */
    struct syncing syncs[SYNCS_MAX];
    uint32_t sync_count;
    struct rb_disk_op op;
    char directory[RB_JS_DIRECTORY_MAX], name[RB_JS_DIRECTORY_MAX + RB_MSGVIEW_NAME_MAX];
    struct rb_js_store_owner owner;
    struct rb_msgstore *store;
    uint64_t read_seq, read_last_seq; /* up to here its messages were read; are to be read */
    struct rb_js_seq_range repaired;  /* the first and last message that the old store supplied */
    struct rb_msgstore_wait wait, old_wait;
    uint64_t mended_ns; /* when the copy got a text from the old store last; 0: never */
    bool saving;        /* its checkpoint is being written */
    bool loads;         /* the stream has tables that are read from the store's state (tables.h) */
    bool destroyed;     /* the store, whose files go with it */
    bool has_spare;     /* it gets no files, only `difference` */
    bool wants_whole;   /* that has failed */
    struct received_difference difference;
};

/* ---- repair ---- */

/** The message whose text is looked for. */
struct repair {
    uint64_t seq;            /* 0: none */
    uint32_t member, tries;  /* of the group: the one that is asked, and how often */
    uint64_t node, asked_ns; /* likewise */
    /* Servers that don't have it. By their number, since places in the list of members change. */
    uint64_t without[RB_JS_MEMBERS_MAX];
    uint32_t without_count; /* the oldest is replaced when there are more */
    uint8_t *text;
    uint32_t text_bytes, text_at;
    uint64_t count; /* of messages of the stream that are whole again */
};

/** The last piece of a text that went to another replica, which asks until it has it. */
struct told {
    uint64_t node, number, seq, at_ns;
    uint32_t from;
};

struct rb_js_snapshots {
    struct rb_js *js;
    struct rb_list sendings, receivings;
    struct rb_list wanting; /* struct rb_js_life.wanting_link: new replicas beyond RECEIVINGS_MAX */
    struct rb_list differences; /* difference_send.c, like the next */
    uint64_t later_bytes;
    struct rb_list damaged; /* struct rb_js_life.damaged_link; the first one is being repaired */
    struct repair repair;
    struct told told;
    uint64_t send_ns; /* the next piece is read then */
};

/* snapshots.c */
enum rb_err rb_js_copy_frame_send(struct rb_js *js, struct rb_home_id to,
                                  const struct frame *frame);

/** Ends those of this stream: its store goes. */
void rb_js_sendings_end(const struct rb_js_stream *stream);

/* send.c */
bool rb_js_can_send(const struct rb_js_stream *stream);
/** Has the log keep the entries behind the stream's view and differences. */
void rb_js_sendings_keep_log(struct rb_js_stream *stream);
void rb_js_sending_asked(struct rb_js *js, struct rb_home_id from, const struct frame *frame);
/** A replica has all that it needs. */
void rb_js_sending_done(struct rb_js *js, struct rb_home_id from, const struct frame *frame);
bool rb_js_sending_turn(struct sending *sending);
uint64_t rb_js_sending_due(const struct sending *sending);
/** Ends it and its view, and frees it. */
void rb_js_sending_end(struct sending *sending);
void rb_js_sending_free(struct sending *sending);

/* receive.c */
/** Begins the snapshots of replicas that wait, as far as there is room. True: there was work. */
bool rb_js_wanting_turn(struct rb_js *js);
/** Sends a frame to the server that has the snapshot. It may be lost. */
void rb_js_receiving_send(struct rb_js_receiving *receiving, const struct frame *frame);
bool rb_js_receiving_is_unanswered(const struct rb_js_receiving *receiving);
/** True if the stream's last snapshot was not enough (HURRY_NS). */
bool rb_js_receiving_hurries(const struct rb_js_receiving *receiving);
void rb_js_receiving_heard(struct rb_js *js, struct rb_home_id from, const struct frame *frame);
bool rb_js_receiving_turn(struct rb_js_receiving *receiving);
uint64_t rb_js_receiving_due(const struct rb_js_receiving *receiving);
/** Gives up; `why` is for the server's log, NULL: nothing to say. */
void rb_js_receiving_end(struct rb_js_receiving *receiving, const char *why);
void rb_js_receiving_free(struct rb_js_receiving *receiving);

/* repair.c */
void rb_js_repair_asked(struct rb_js *js, struct rb_home_id from, const struct frame *frame);
void rb_js_repair_heard(struct rb_js *js, struct rb_home_id from, const struct frame *frame);
bool rb_js_repair_turn(struct rb_js *js);
uint64_t rb_js_repair_due(const struct rb_js *js);
/** The stream's store goes. */
void rb_js_repair_forget(struct rb_js_stream *stream);

/* files.c */
/** Starts what the files need next; true: there was work. */
bool rb_js_files_step(struct rb_js_receiving *receiving);

/* install.c */
/** The stream's state in the checkpoint of the snapshot. */
struct rb_slice rb_js_receiving_blob(const struct rb_js_receiving *receiving);
/** Call before the store goes, or the receiving forgets its stream. */
void rb_js_install_drop(struct rb_js_receiving *receiving);
/** Reads some messages of the copy. True: there was work. */
bool rb_js_read_step(struct rb_js_receiving *receiving);
/** Makes the repairs of the copy durable. True: there was work. */
bool rb_js_save_step(struct rb_js_receiving *receiving);
/** The store is open: the stream moves there as soon as it can. True: there was work. */
bool rb_js_install_step(struct rb_js_receiving *receiving);

/* room.c */
/** Adds the most that the stream may have to a frame that asks for a view. */
void rb_js_room_ask(const struct rb_js_stream *stream, struct frame *frame, uint8_t rest[8]);
/** At the sender. RB_ERR_SPACE, RB_ERR_MEMORY: the stream has more. */
enum rb_err rb_js_room_compare(const struct rb_js_stream *stream, const struct frame *asked);
/** Ends a snapshot for one of those two errors. */
void rb_js_room_refuse(struct rb_js_receiving *receiving, enum rb_err err);
/** Does so if the view, or its next piece, does not fit on the disk. */
void rb_js_room_check(struct rb_js_receiving *receiving);
