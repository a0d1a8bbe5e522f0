/* crypt_inside.h - shared by crypt.c (the driver), crypt_file.c (headers) and crypt_pages.c (reads
 * and writes).
 *
 *   a file:  [header] [seals] [page 0 ... page n-1] [seals] [page n ...
 *
 * A *group* is a page of seals and the n pages behind it. Durable files have n = 1, so each write
 * is one write, and touches no earlier one.
 */
#pragma once

#include "base/list.h"
#include "storage/crypt/crypt.h"

#define PAGE RB_DISK_ALIGN
#define HEADER_PAGES 2u /* have a copy of the header: its own, and the first page of seals */
#define REQUESTS_MAX 1024u
#define SEALS_MAX 256u

struct crypt_file {
    struct rb_list link;
    struct rb_disk_file *inner;
    struct rb_seal_header header;
    bool durable;
    bool founded, founding; /* its header is durable; is being written */
    uint64_t group_count;   /* the groups from this one on have never been written */
    char name[RB_DISK_NAME_MAX + 1];
};

/** A page of seals that writes share, because none of them covers the whole group. */
struct seals {
    const struct crypt_file *file; /* NULL: free */
    uint64_t group;
    uint64_t used;             /* when, by crypt_disk.seal_uses */
    uint64_t version;          /* counts its changes */
    uint64_t writing, written; /* the version in flight, and the one that the disk has */
    uint32_t user_count;
    bool loaded, in_flight;
};

/** Buffers for encrypted bytes. */
struct pool {
    uint64_t used_pages; /* by all requests so far */
    uint8_t *bytes;
    bool *taken;  /* for each page */
    bool waiting; /* an earlier request has got no buffer, so later ones wait behind it */
};

/** The part of a read or write that is under way, and its place in the inner file and the buffer. */
struct piece {
    uint64_t first; /* these two: pages of the caller */
    uint32_t count;
    uint64_t start; /* these two: pages of the inner file, read or written at once */
    uint32_t pages;
    bool apart; /* the first group's seals are not among those: they come first in the buffer */
};

/*  BEGIN --open--> OPENED --> READ_HEADER --> HEADER_READ
 *        --preallocate--> ALLOCATED --> FOUND
 *        --write or resize without a header--> FOUND --> HEADER_WRITTEN --> FOUNDED --> BEGIN
 *        --sync, resize--> PASSED
 *        --read--> READ --> PIECE_READ --more--> READ
 *        --write--> WRITE --> LOAD_SEALS <--> SEALS_LOADED
 *                             `--> SEAL --> PIECE_WRITTEN <--> WRITE_SEALS --more--> WRITE */
enum crypt_step {
    STEP_BEGIN,
    STEP_PASSED,
    STEP_OPENED,
    STEP_READ_HEADER,
    STEP_HEADER_READ,
    STEP_ALLOCATED,
    STEP_FOUND,
    STEP_HEADER_WRITTEN,
    STEP_FOUNDED,
    STEP_READ,
    STEP_PIECE_READ,
    STEP_WRITE,
    STEP_LOAD_SEALS,
    STEP_SEALS_LOADED,
    STEP_SEAL,
    STEP_PIECE_WRITTEN,
    STEP_WRITE_SEALS,
    STEP_DONE,
};

/** One operation of the caller. It takes a step only while none of its own is in flight. */
struct request {
    struct rb_list link;
    struct rb_disk_op *op;
    struct crypt_file *file;
    struct rb_disk_op main, side; /* on the inner disk; `side` is for seals that lie apart */
    uint32_t pending_count, tries;
    enum crypt_step step;
    enum rb_err err; /* the first */
    uint32_t done_pages;
    struct piece piece;
    struct pool *pool;
    uint8_t *buffer;
    uint32_t buffer_pages;
    struct seals *head, *tail; /* of the piece's first and last group, if shared */
    uint64_t head_version;     /* has this piece's seals */
    bool writes_head, writes_tail;
};

struct crypt_disk {
    struct rb_disk disk;
    struct rb_crypt_disk_options options;
    char label[32];
    struct rb_sealer *sealer;
    struct rb_log_limit log_limit;
    struct rb_list files, active, done, idle;        /* the last three: requests */
    uint32_t request_count;                          /* that have ever been used */
    struct rb_disk_op *refused_first, *refused_last; /* by the inner disk, for now */
    struct rb_disk_op *passed_first, *passed_last;   /* completed, and no requests */
    struct pool pools[2];                            /* durable files never wait for others */
    uint8_t *now_buffer;                             /* these two: of read_now() */
    struct crypt_file now_file;                      /* the last one; no name: none */
    struct rb_seal_header scratch_header;            /* no cipher: not drawn yet */
    uint64_t seal_uses;
    struct seals seals[SEALS_MAX];
    uint8_t seal_pages[SEALS_MAX][PAGE];
    struct rb_disk_op *given[RB_DISK_DONE_MAX];
    struct request requests[REQUESTS_MAX];
};

/* Each step returns the next one; the same one: it has to wait. */

/* crypt.c */
/** Starts `r->main` with the fields that it has, now or when the inner disk has room. */
void rb_crypt_submit(struct crypt_disk *d, struct request *r, enum rb_disk_kind kind);
/** Likewise a read or write; `op` is `r->main` or `r->side`. */
void rb_crypt_transfer(struct crypt_disk *d, struct request *r, struct rb_disk_op *op,
                       enum rb_disk_kind kind, uint64_t page, uint8_t *bytes, uint32_t pages);
/** False: it has to wait. */
bool rb_crypt_take_buffer(struct crypt_disk *d, struct request *r, uint32_t pages);
void rb_crypt_give_buffer(struct request *r);
static inline uint32_t rb_crypt_now_pages(const struct crypt_disk *d)
{
    return d->options.piece_pages / 4;
}

/* crypt_file.c */
enum crypt_step rb_crypt_begin(struct crypt_disk *d, struct request *r);
enum crypt_step rb_crypt_file_step(struct crypt_disk *d, struct request *r);
/** Makes `now_file` the file of that name. Errors: those of rb_disk_read_now, RB_ERR_UNSUPPORTED. */
[[nodiscard]] enum rb_err rb_crypt_find_now(struct crypt_disk *d, const char *name);
void rb_crypt_close(struct rb_disk *disk, struct rb_disk_file *handle);

/* crypt_pages.c */
enum crypt_step rb_crypt_pages_step(struct crypt_disk *d, struct request *r);
[[nodiscard]] enum rb_err rb_crypt_read_now(struct rb_disk *disk, const char *name, uint64_t offset,
                                            void *bytes, uint32_t len, uint64_t *ret_size);
/** Drops a file's pages of seals from memory, of the groups `from` to before `end`. */
void rb_crypt_drop_seals(struct crypt_disk *d, const struct crypt_file *file, uint64_t from,
                         uint64_t end);

/* crypt_scratch.c */
[[nodiscard]] enum rb_err rb_crypt_scratch(struct rb_disk *disk, enum rb_disk_kind kind,
                                           uint32_t block, void *bytes, uint32_t len);
