/* option.h - the row of an option: its names, what a reload does about it, and its value with range and default.
 *
 *   { "ping_max", LIVE, FIELD(COUNT, ping_max), .preset = 2 },
 *   { "server_name", RESTART_AS("ServerName"), CALL(set_server_name), OF(server_name) },
 *
 * A file defines BLOCK as the struct that its tables fill. A row without its second member does not compile. A reload
 * compares the values that are in force, so a flag that overrides the file counts too (config_diff.c).
 */
#pragma once

#include <stddef.h>

#include "server/config/config.h"
#include "server/grammar/conf.h"

struct rb_config_changes;
struct rb_load;

/** Two configurations that a reload compares, one block at a time. */
struct rb_diff {
    const struct rb_config *running, *wanted;
    const void *before, *after; /* the block in each */
    struct rb_diff_words {
        const char *prefix,
            *suffix;      /* around an option's name in a refusal or in its line; may be NULL */
        const char *line; /* for all options without one of their own; NULL: name and value */
    } words;
    struct rb_config_changes *changes;
    char *error; /* empty until an option is refused */
};

/** Reads the value of one option into `base`: the block, or with CALL_ON() the field. */
typedef void rb_load_setter(struct rb_load *load, const struct rb_conf_entry *entry, void *base);
/** Calls rb_diff_refuse() or rb_diff_note() for what has changed. */
typedef void rb_diff_compare(const struct rb_diff *diff);
typedef bool rb_diff_same(const struct rb_diff *diff);

struct rb_reload_rule {
    enum { RB_RELOAD_LIVE, RB_RELOAD_RESTART, RB_RELOAD_COMPARED, RB_RELOAD_NOT_COMPARED } kind;
    const char *words;
    rb_diff_compare *compare;
};
// clang-format off
/** The new value is in force after a reload, which logs it. The value follows a `line` that ends with "=". */
#define LIVE { RB_RELOAD_LIVE }
#define LIVE_AS(line) { RB_RELOAD_LIVE, line }
/** A change refuses the reload. nats-server's message has the `name` of a member of its struct. */
#define RESTART { RB_RELOAD_RESTART }
#define RESTART_AS(name) { RB_RELOAD_RESTART, name }
/** The function decides. If the row has a value, the function is called only when that differs. */
#define COMPARED(function) { RB_RELOAD_COMPARED, NULL, function }
/** Part of the policy, which each reload replaces; all connections are then checked again. */
#define POLICY { RB_RELOAD_NOT_COMPARED }
/** The row of its block, or another row, compares what it sets. */
#define ELSEWHERE { RB_RELOAD_NOT_COMPARED }
/** No value of it changes what the server does. */
#define NO_EFFECT { RB_RELOAD_NOT_COMPARED }
// clang-format on

enum rb_option_kind {
    RB_OPTION_CALL,     /* `set` reads it */
    RB_OPTION_BOOL,     /* bool */
    RB_OPTION_TEXT,     /* char[cap] */
    RB_OPTION_STRING,   /* const char *, in the arena */
    RB_OPTION_SLICE,    /* struct rb_slice, in the arena */
    RB_OPTION_INT,      /* int64_t */
    RB_OPTION_PORT,     /* int32_t; 0 gives `preset` */
    RB_OPTION_LISTEN,   /* a port or "host:port": char[cap], and an int32_t at `port_offset` */
    RB_OPTION_COUNT,    /* from `min` to `max`, or to INT32_MAX without one; 0 gives `preset` */
    RB_OPTION_LIMIT,    /* the same, but a negative number is as 0 */
    RB_OPTION_RANGE,    /* from `min` to `max`, or 0 unless it is `nonzero`; the error names both */
    RB_OPTION_STORAGE,  /* bytes, also as a text such as "5G"; a negative number gives `preset` */
    RB_OPTION_DURATION, /* uint64_t; 0 gives `preset` */
    RB_OPTION_BLOCK,    /* more options for the same struct, in `parts` */
    RB_OPTION_ENTRY,    /* noted at `offset` of rb_load_blocks, to be read later */
    RB_OPTION_TUNING,   /* only tunes nats-server: accepted, and the log says so */
    RB_OPTION_REFUSED,  /* known, not supported: docs/differences.md says why */
    RB_OPTION_OFF_EMPTY, /* the same, but for a list or block without any value */
};

enum rb_field_type {
    RB_FIELD_NONE,
    RB_FIELD_BOOL,
    RB_FIELD_INT32,
    RB_FIELD_UINT32,
    RB_FIELD_INT64,
    RB_FIELD_TEXT,
    RB_FIELD_STRING,
    RB_FIELD_SLICE,
    RB_FIELD_BYTES,   /* an array, or a struct without padding */
    RB_FIELD_STRINGS, /* these three are lists: the next field is their count */
    RB_FIELD_PAIRS,
    RB_FIELD_SLICES,
};

/** Where a sealed configuration has an option's value. */
struct rb_field {
    enum rb_field_type type;
    enum { RB_IN_BLOCK, RB_IN_CONFIG, RB_IN_LISTS, RB_IN_POLICY } in;
    size_t offset, bytes;
    const char *name; /* a duration's ends with "_ns" */
};

struct rb_option {
    const char *names; /* one or more, with a blank between; NULL ends a table */
    struct rb_reload_rule reload;
    enum rb_option_kind kind;
    size_t offset, cap; /* of the member that is read */
    size_t port_offset;
    rb_load_setter *set;
    int64_t min, max, preset;
    const char *preset_text; /* of a TEXT; an empty one gives it, too */
    bool nonzero;
    bool is_size; /* a RANGE of bytes, which may be typed as in base/typed.h */
    enum rb_conf_kind takes;
    const struct rb_option *parts;
    const char *expects; /* of a BLOCK: the error for another value */
    struct rb_field fields[3];
    rb_diff_same *same; /* for a value that fields do not describe */
    bool unshown;       /* messages leave the value out */
    uint32_t action;    /* RB_CHANGE_* */
};

// clang-format off
#define RB_MEMBER(type, member) (((type *)0)->member)
#define RB_FIELD(in, type, member)                                                                 \
    { _Generic(RB_MEMBER(type, member), bool: RB_FIELD_BOOL, int32_t: RB_FIELD_INT32,              \
               uint32_t: RB_FIELD_UINT32, int64_t: RB_FIELD_INT64, uint64_t: RB_FIELD_INT64,       \
               char *: RB_FIELD_TEXT, const char *: RB_FIELD_STRING,                               \
               struct rb_slice: RB_FIELD_SLICE, const char **: RB_FIELD_STRINGS,                   \
               struct rb_text_pair *: RB_FIELD_PAIRS, struct rb_cert_pair *: RB_FIELD_PAIRS,       \
               const struct rb_slice *: RB_FIELD_SLICES, default: RB_FIELD_BYTES),                 \
      in, offsetof(type, member), sizeof(RB_MEMBER(type, member)), #member }
// clang-format on

/* The value that a reload compares. */
#define OF(member) .fields[0] = RB_FIELD(RB_IN_BLOCK, BLOCK, member)
#define AND(member) .fields[1] = RB_FIELD(RB_IN_BLOCK, BLOCK, member)
#define AND_ALSO(member) .fields[2] = RB_FIELD(RB_IN_BLOCK, BLOCK, member)
#define OF_CONFIG(member) .fields[0] = RB_FIELD(RB_IN_CONFIG, struct rb_config, member)
#define OF_LISTS(member) .fields[0] = RB_FIELD(RB_IN_LISTS, struct rb_config_lists, member)
#define AND_LISTS(member) .fields[1] = RB_FIELD(RB_IN_LISTS, struct rb_config_lists, member)
#define OF_POLICY(member) .fields[0] = RB_FIELD(RB_IN_POLICY, struct rb_policy, member)
#define AND_POLICY(member) .fields[1] = RB_FIELD(RB_IN_POLICY, struct rb_policy, member)

/* How a row is read. FIELD and CALL_ON also name the value. */
#define READ(kind, member)                                                                         \
    RB_OPTION_##kind, offsetof(BLOCK, member), sizeof(RB_MEMBER(BLOCK, member))
#define FIELD(kind, member) READ(kind, member), OF(member)
#define LISTEN(host, port) READ(LISTEN, host), .port_offset = offsetof(BLOCK, port)
#define CALL(function) RB_OPTION_CALL, .set = function
#define CALL_ON(function, member) FIELD(CALL, member), .set = function
#define LATER(block) RB_OPTION_ENTRY, offsetof(struct rb_load_blocks, block)
#define LATER_TEXT(block) LATER(block), .takes = RB_CONF_TEXT
#define PARTS(table, error) RB_OPTION_BLOCK, .parts = (table), .expects = (error)
#define TUNING(kind) RB_OPTION_TUNING, .takes = RB_CONF_##kind

/* config_diff.c */

/** Compares two blocks by their table. */
void rb_diff_block(const struct rb_diff *diff, const struct rb_option *options, const void *before,
                   const void *after, struct rb_diff_words words);
/** True if each row has the same value in both blocks, whatever a reload does about it. */
bool rb_diff_same_block(const struct rb_option *options, const void *before, const void *after);
/** Refuses the reload, unless it is refused already. The text follows "config reload not supported for ". */
__attribute__((format(printf, 2, 3))) void rb_diff_refuse(const struct rb_diff *diff,
                                                          const char *format, ...);
/** Adds a line for the log, unless the same one is there. */
__attribute__((format(printf, 2, 3))) void rb_diff_note(const struct rb_diff *diff,
                                                        const char *format, ...);
/** NULL is as an empty one. */
bool rb_same_string(const char *a, const char *b);
bool rb_same_slices(const struct rb_slice *a, uint32_t a_count, const struct rb_slice *b,
                    uint32_t b_count);
