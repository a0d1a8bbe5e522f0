/* config_diff_inside.h - shared by the files that compare configurations (config_diff*.c only). */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <string.h>

#include "server/config/config_diff.h"

static inline bool same_string(const char *a, const char *b)
{
    return a == NULL || b == NULL ? a == b : strcmp(a, b) == 0;
}

static inline bool same_strings(const char *const *a, uint32_t a_count, const char *const *b,
                                uint32_t b_count)
{
    bool equal = a_count == b_count;
    for (uint32_t i = 0; i < a_count && equal; i++) {
        equal = strcmp(a[i], b[i]) == 0;
    }
    return equal;
}

static inline bool same_slices(const struct rb_slice *a, uint32_t a_count, const struct rb_slice *b,
                               uint32_t b_count)
{
    bool equal = a_count == b_count;
    for (uint32_t i = 0; i < a_count && equal; i++) {
        equal = rb_slice_equal(a[i], b[i]);
    }
    return equal;
}

/** Returns false. The text in `error` follows "config reload not supported for ". */
__attribute__((format(printf, 2, 3))) bool rb_diff_refuse(char *error, const char *format, ...);
/** Adds a line for the log, and RB_CHANGE_* bits. */
__attribute__((format(printf, 3, 4))) void rb_diff_note(struct rb_config_changes *changes,
                                                        uint32_t what, const char *format, ...);
bool rb_diff_same_tls(const struct rb_tls_config *a, const struct rb_tls_config *b);

/** Cluster options that a reload cannot change. Without a listener host is empty and port 0. */
struct rb_diff_cluster {
    const char *name, *host;
    int32_t port;
};
struct rb_diff_cluster rb_diff_cluster_fixed(const struct rb_config *config);
/** Returns RB_CLUSTER_* for the other options. */
uint32_t rb_diff_cluster(const struct rb_config *a, const struct rb_config *b);

/** Checks leafnodes, gateway and default_js_domain. False: `error` names what cannot change. */
bool rb_diff_check_links(const struct rb_config *a, const struct rb_config *b, char *error);
/** Call last: it fills the lines that are left. */
void rb_diff_note_links(const struct rb_config *a, const struct rb_config *b,
                        struct rb_config_changes *changes);

/* config_ocsp.c */
bool rb_diff_same_ocsp_peer(const struct rb_tls_config *a, const struct rb_tls_config *b);
void rb_diff_note_ocsp(const struct rb_config_ocsp *a, const struct rb_config_ocsp *b,
                       struct rb_config_changes *changes);

/* config_diff_operator.c */
/** Refuses a change of operators, of the resolver's type or directory, or of the auth callout. */
bool rb_diff_check_operator(const struct rb_config *a, const struct rb_config *b, char *error);
void rb_diff_note_operator(const struct rb_config *a, const struct rb_config *b,
                           struct rb_config_changes *changes);
