/* transfer_inside.h - the common part of backups and restores: the transfer of a stream's archive, with
 * a time limit. */
#pragma once

#include "js/backup/backup.h"

/** Limit for simultaneous transfers of one account; more are refused. */
#define RB_JS_TRANSFERS_MAX 32
/** A transfer is abandoned after this time without an acknowledgement or a chunk. */
#define RB_JS_TRANSFER_IDLE_NS 5000000000u
/** Bytes of messages processed per turn. */
#define RB_JS_TRANSFER_TURN_BYTES (1u << 20)

enum rb_js_transfer_event {
    RB_JS_BACKUP_CREATE,
    RB_JS_BACKUP_COMPLETE,
    RB_JS_RESTORE_CREATE,
    RB_JS_RESTORE_COMPLETE,
};

struct rb_js_transfer {
    struct rb_list link; /* account->requests.transfers */
    struct rb_js_account *account;
    struct rb_js_stream *stream; /* NULL: not created yet, or deleted */
    /* name of the stream; ClientInfo. Both are allocated behind the struct */
    struct rb_slice name, client;
    uint64_t begun_ns; /* wall */
    struct rb_js_api_timed timed;
    struct rb_internal_sub internal; /* receives acknowledgements or chunks */
    /** Ends the transfer without an answer, because its account or stream is deleted. */
    void (*end)(struct rb_js_transfer *transfer);
};

/**
 * Begins the transfer that `request` asks for, and subscribes to `subject`. `text` has room for the
 * request's name and client. False: there are too many, or no memory; nothing was done.
 */
bool rb_js_transfer_open(struct rb_js_transfer *transfer, const struct rb_js_request *request,
                         uint8_t *text, struct rb_slice subject, rb_internal_take take);
/** Unlinks the transfer; the caller still owns its memory. */
void rb_js_transfer_close(struct rb_js_transfer *transfer);
void rb_js_transfer_arm(struct rb_js_transfer *transfer, uint64_t after_ns);
/** Sends the advisory of a transfer's start or end. */
void rb_js_transfer_advise(struct rb_js_transfer *transfer, enum rb_js_transfer_event event,
                           uint64_t bytes, const char *error);

/* restore_doc.c */

/** Reads state.json of an archive. False: invalid; `why` says where. */
bool rb_js_restore_read_state(struct rb_arena *arena, struct rb_slice text, uint64_t *ret_last_seq,
                              char why[RB_DOC_ERROR_MAX]);
