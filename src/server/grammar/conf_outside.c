/* conf_outside.c - texts that a configuration refers to: included files and environment variables.
 *
 * Depth and cycles are checked along the chain of rb_conf_nesting (conf.c, invariant 2).
 */
#include "server/grammar/conf_inside.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "server/grammar/conf.h"
#include "server/grammar/conf_chars.h"

/* ------------------------------------------------------------------ variables */

/** Reads the value of an environment variable like a value of the configuration. */
static const struct rb_conf_value *parse_environment(struct rb_conf_parser *p, const char *name,
                                                     const char *text)
{
    uint32_t line = p->line;
    for (const struct rb_conf_nesting *up = p->nesting; up != NULL; up = up->outer) {
        if (up->variable != NULL && strcmp(up->variable, name) == 0) {
            rb_conf_fail_here(p, "variable reference cycle for '%.200s'", name);
            return NULL;
        }
    }
    struct rb_conf_nesting nesting = { p->nesting, name, NULL, p->nesting->depth + 1 };
    if (nesting.depth > RB_CONF_INCLUDE_DEPTH_MAX) {
        rb_conf_fail_with(p->load, RB_ERR_INVALID,
                          "variable '%s' refers to more than %d others in a row", name,
                          RB_CONF_INCLUDE_DEPTH_MAX);
        return NULL;
    }
    char *copy =
        rb_conf_copy_text(p->load, rb_slice_text(text)); /* the environment may change later */
    p->load->text_bytes += strlen(text);
    if (copy == NULL || p->load->text_bytes > RB_CONF_BYTES_MAX) {
        rb_conf_fail_with(p->load, RB_ERR_INVALID, "configuration is larger than %u bytes",
                          RB_CONF_BYTES_MAX);
        return NULL;
    }
    struct rb_conf_parser inner = { .load = p->load,
                                    .path = name,
                                    .nesting = &nesting,
                                    .text = (const uint8_t *)copy,
                                    .len = strlen(copy),
                                    .line = 1,
                                    .depth = p->depth };
    const struct rb_conf_value *value = rb_conf_parse_value(&inner, NULL);
    rb_conf_skip_spaces_and_comments(&inner);
    if (value != NULL && rb_conf_peek(&inner) != RB_CONF_AT_END) {
        char shown[RB_CHAR_SHOWN_MAX];
        rb_conf_fail_parse(
            &inner,
            "Expected a top-level value to end with a new line, comment or EOF, but got "
            "'%s' instead.",
            rb_conf_show(&inner, shown));
        value = NULL;
    }
    if (value == NULL) {
        rb_conf_fail_from(p->load,
                          "variable reference for '%.200s' on line %u could not be parsed: ", name,
                          line);
    }
    return value;
}

const struct rb_conf_value *rb_conf_resolve_variable(struct rb_conf_parser *p,
                                                     const struct rb_conf_scope *scope,
                                                     struct rb_slice name)
{
    for (; scope != NULL; scope = scope->outer) {
        struct rb_conf_entry *entry = rb_conf_find_entry(scope->map, name);
        if (entry != NULL) {
            entry->is_variable = true;
            return entry->value;
        }
    }
    char *copy = rb_conf_copy_text(p->load, name);
    if (copy == NULL) {
        return NULL;
    }
    const char *text = p->load->closed ? NULL : getenv(copy);
    if (text == NULL) { /* the name is not shown: it may be a password that begins with "$" */
        rb_conf_fail_here(p,
                          "variable reference on line %u can not be found; set the variable, or "
                          "put a text that begins with '$' in quotes",
                          p->line);
        return NULL;
    }
    return parse_environment(p, copy, text);
}

/* ------------------------------------------------------------------ includes */

/**
 * Makes the path of an include: relative to the folder of the file that names it, as nats-server
 * also reads "/name".
 */
static char *join_path(struct rb_conf_load *load, const char *from, struct rb_slice name)
{
    const char *slash = strrchr(from, '/');
    size_t dir_len = slash == NULL ? 0 : (size_t)(slash - from) + 1;
    while (rb_slice_starts(name, RB_S("/")) || rb_slice_starts(name, RB_S("./"))) {
        name = rb_slice_of(name.ptr + 1, name.len - 1);
    }
    char *path = rb_conf_take(load, dir_len + name.len + 1);
    if (path != NULL) {
        memcpy(path, from, dir_len);
        if (name.len > 0) {
            memcpy(path + dir_len, name.ptr, name.len);
        }
    }
    return path;
}

static bool fail_file(struct rb_conf_load *load, const char *verb, const char *path, int error)
{
    char text[128];
    snprintf(text, sizeof(text), "%s", strerror(error));
    text[0] = (char)tolower((unsigned char)text[0]);
    return rb_conf_fail_with(load, RB_ERR_INVALID, "%s %s: %s", verb, path, text);
}

bool rb_conf_read_file(struct rb_conf_load *load, const char *path, struct rb_slice *ret_text)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return fail_file(load, "open", path, errno);
    }
    uint8_t *text = NULL;
    size_t len = 0, cap = 0;
    bool ok = true;
    for (;;) {
        if (len == cap) {
            size_t cap_new = cap == 0 ? 4096 : cap * 2;
            uint8_t *bigger = rb_conf_take(load, cap_new);
            if (bigger == NULL) {
                ok = false;
                break;
            }
            if (len > 0) {
                memcpy(bigger, text, len);
            }
            text = bigger;
            cap = cap_new;
        }
        ssize_t got = read(fd, text + len, cap - len);
        if (got < 0 && errno != EINTR) {
            ok = fail_file(load, "read", path, errno);
            break;
        }
        if (got == 0) {
            break;
        }
        len += got > 0 ? (size_t)got : 0;
        if (len > RB_CONF_BYTES_MAX) {
            ok = rb_conf_fail_with(load, RB_ERR_INVALID, "%s is larger than %u bytes", path,
                                   RB_CONF_BYTES_MAX);
            break;
        }
    }
    close(fd);
    *ret_text = rb_slice_of(text, len);
    return ok;
}

bool rb_conf_parse_text(struct rb_conf_load *load, const char *path,
                        const struct rb_conf_nesting *nesting, struct rb_slice text, uint32_t depth,
                        struct rb_conf_value *root)
{
    load->text_bytes += text.len;
    if (load->text_bytes > RB_CONF_BYTES_MAX) {
        return rb_conf_fail_with(load, RB_ERR_INVALID, "configuration is larger than %u bytes",
                                 RB_CONF_BYTES_MAX);
    }
    const char *problem = NULL;
    enum rb_err err = rb_conf_decode(load->arena, text, &text, &problem);
    if (err != RB_OK) {
        return rb_conf_fail_with(load, err, "%s %s", path,
                                 problem != NULL ? problem : "could not be read: out of memory");
    }
    struct rb_conf_parser p = { .load = load,
                                .path = path,
                                .nesting = nesting,
                                .text = text.ptr,
                                .len = text.len,
                                .line = 1,
                                .depth = depth };
    return rb_conf_parse_document(&p, root);
}

/**
 * Finds the file of an include. An absolute path is also tried unchanged: nats-server looks only
 * below the folder.
 */
static const char *find_include(struct rb_conf_parser *p, struct rb_slice name)
{
    char *path = join_path(p->load, p->path, name);
    if (path != NULL && rb_slice_starts(name, RB_S("/")) && access(path, F_OK) != 0) {
        char *absolute = rb_conf_copy_text(p->load, name);
        return absolute != NULL && access(absolute, F_OK) == 0 ? absolute : path;
    }
    return path;
}

/**
 * False, with the error: the file is being read already, or files include each other too deeply.
 */
static bool may_include(struct rb_conf_parser *p, const char *path, uint32_t depth)
{
    for (const struct rb_conf_nesting *up = p->nesting; up != NULL; up = up->outer) {
        if (up->path != NULL && strcmp(up->path, path) == 0) {
            return rb_conf_fail_here(p, "it includes itself");
        }
    }
    return depth <= RB_CONF_INCLUDE_DEPTH_MAX ||
           rb_conf_fail_with(p->load, RB_ERR_INVALID, "files include each other more than %d deep",
                             RB_CONF_INCLUDE_DEPTH_MAX);
}

static bool include_file(struct rb_conf_parser *p, struct rb_slice name, struct rb_conf_value *map)
{
    if (p->load->closed) {
        return rb_conf_fail_with(p->load, RB_ERR_INVALID, "files can not be included here");
    }
    const char *path = find_include(p, name);
    struct rb_conf_value *root = rb_conf_new_value(p->load, RB_CONF_MAP);
    if (path == NULL || root == NULL) {
        return false;
    }
    struct rb_conf_nesting nesting = { p->nesting, NULL, path, p->nesting->depth + 1 };
    struct rb_slice text = { 0 };
    bool ok = may_include(p, path, nesting.depth);
    if (ok && !rb_conf_read_file(p->load, path, &text)) {
        ok = false;
        rb_conf_add_place(p);
    }
    if (!ok || !rb_conf_parse_text(p->load, path, &nesting, text, p->depth, root)) {
        rb_conf_fail_from(p->load, "error parsing include file '%.*s', ",
                          (int)(name.len < 200 ? name.len : 200), (const char *)name.ptr);
        return false;
    }
    for (struct rb_conf_entry *entry = root->map.first; entry != NULL; entry = entry->next) {
        if (!rb_conf_put_entry(p->load, map, entry)) {
            return false;
        }
    }
    return true;
}

bool rb_conf_parse_include(struct rb_conf_parser *p, struct rb_conf_value *map)
{
    struct rb_slice name;
    rb_conf_skip_blanks(p);
    int first = rb_conf_peek(p);
    const char *found = rb_conf_line_end_len(p) > 0 ? "new line"
                        : first == '{'              ? "start of a map"
                        : first == '['              ? "start of an array"
                        : first == '('              ? "start of a block"
                        : first == RB_CONF_AT_END   ? "the end of the file"
                                                    : NULL;
    if (found != NULL) {
        return rb_conf_fail_parse(p, "Expected include value but found %s", found);
    }
    if (first == '"' || first == '\'') {
        if (!rb_conf_scan_raw_quoted(p, &name, "Unexpected EOF in quoted include")) {
            return false;
        }
    } else {
        size_t begin = p->at;
        while (!rb_conf_ends_number(p, p->at)) {
            rb_conf_advance(p);
        }
        name = rb_conf_slice_from(p, begin);
    }
    return include_file(p, name, map);
}
