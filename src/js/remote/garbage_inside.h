/* garbage_inside.h - what a deleted stream has in the bucket: its record (garbage.c), and the passes over it (garbage_pass.c). */
#pragma once

#include "js/remote/remote_inside.h"

#define SCAN_RECORDS 64u

/** Before each name of a record. */
enum garbage_flag : uint8_t {
    GARBAGE_PLANNED = 1,
    GARBAGE_NOT_KEPT = 2, /* no kept manifest names it */
};

enum garbage_step : uint8_t {
    GARBAGE_READS,
    GARBAGE_SCANS,
    GARBAGE_WAITS,
    GARBAGE_DELETES,
    GARBAGE_LEAVES,
    GARBAGE_ARRIVES,
    GARBAGE_ARRIVED
};

struct remote_garbage {
    struct rb_list link;
    enum garbage_step step;
    uint64_t group;
    uint64_t due_ns;
    struct rb_out record; /* ondisk.md */
    /* From the record's head */
    size_t names_offset;
    uint64_t deleted_ns;
    bool keeps;
    struct rb_js_ledger *ledger; /* held while it keeps */
    struct rb_js_keep keep;
    /* garbage_pass.c */
    struct garbage_pass *pass; /* NULL: none is under way */
    bool is_marked;            /* it only waits for the end of its keeping */
    bool has_planned;
    uint32_t pass_count;
    uint64_t pass_ns, final_ns; /* when this pass was due; from when no late write lands */
    uint64_t left_ns;           /* earlier passes have left the objects up to that time */
    /* garbage.c */
    struct rb_wal_read read;
    struct rb_wal_record found[SCAN_RECORDS];
    uint64_t index;           /* to scan next; 0: the scan has ended */
    struct rb_out scanned[2]; /* its objects and its manifests, as in the record */
    struct rb_js_call reply;  /* to the home that it arrives from */
};

/** RB_OK: the record has done its job. RB_ERR_FULL: call again at once. RB_ERR_BUSY: later. */
[[nodiscard]] enum rb_err rb_js_garbage_pass_step(struct rb_js *js, struct remote_garbage *garbage);
void rb_js_garbage_pass_stop(struct rb_js *js, struct remote_garbage *garbage);
/** True while it keeps the last manifest. */
bool rb_js_garbage_keeps(const struct rb_js *js, const struct remote_garbage *garbage);
void rb_js_garbage_end_keeping(struct remote_garbage *garbage);
