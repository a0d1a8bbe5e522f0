/* conf_errors.c - errors and warnings of the configuration parser, with their places. */
#include "server/grammar/conf_inside.h"

#include <stdarg.h>
#include <stdio.h>

#include "server/grammar/conf.h"
#include "server/grammar/conf_chars.h"

bool rb_conf_fail_with(struct rb_conf_load *load, enum rb_err err, const char *format, ...)
{
    if (load->err != RB_OK) {
        return false;
    }
    va_list args;
    va_start(args, format);
    load->err = err;
    vsnprintf(load->error, load->error_cap, format, args);
    va_end(args);
    for (char *at = load->error; *at != 0; at++) { /* names from the text may hold any byte */
        *at = (unsigned char)*at < ' ' || *at == 0x7f ? '?' : *at;
    }
    return false;
}

bool rb_conf_fail_parse(struct rb_conf_parser *p, const char *format, ...)
{
    char what[512], quote[160] = "", shown[RB_CHAR_SHOWN_MAX];
    va_list args;
    va_start(args, format);
    vsnprintf(what, sizeof(what), format, args);
    va_end(args);
    if (p->end_quote.len > 0) {
        snprintf(quote, sizeof(quote),
                 " The text that begins on line %u ends with %s, not with a straight quote.",
                 p->end_quote_line, rb_char_show(p->end_quote, shown));
    }
    uint32_t line = p->line + (p->at < p->len && p->text[p->at] == '\n');
    return rb_conf_fail_here(p, "Parse error on line %u: '%s%s'", line, what, quote);
}

void rb_conf_fail_from(struct rb_conf_load *load, const char *format, ...)
{
    char from[512];
    va_list args;
    va_start(args, format);
    vsnprintf(from, sizeof(from), format, args);
    va_end(args);
    size_t from_len = strlen(from), len = strlen(load->error);
    if (load->err != RB_OK && from_len + len < load->error_cap) {
        memmove(load->error + from_len, load->error, len + 1);
        memcpy(load->error, from, from_len);
    }
}

bool rb_conf_fail_here(struct rb_conf_parser *p, const char *format, ...)
{
    char what[512];
    va_list args;
    va_start(args, format);
    vsnprintf(what, sizeof(what), format, args);
    va_end(args);
    return rb_conf_fail_with(p->load, RB_ERR_INVALID, "%s (%s:%u:%zu)", what, p->path, p->line,
                             p->at - p->line_start);
}

void rb_conf_add_place(struct rb_conf_parser *p)
{
    size_t len = strlen(p->load->error);
    snprintf(p->load->error + len, p->load->error_cap - len, " (%s:%u:%zu)", p->path, p->line,
             p->at - p->line_start);
}

const char *rb_conf_show(const struct rb_conf_parser *p, char out[RB_CHAR_SHOWN_MAX])
{
    if (p->at >= p->len) {
        return "EOF";
    }
    int byte = p->text[p->at];
    if (byte == '\n' || byte == '\r' || byte == 0) {
        return byte == '\n' ? "\\n" : byte == '\r' ? "\\r" : "\\x00";
    }
    return rb_char_show(rb_char_at(p->text + p->at, p->len - p->at), out);
}

/** Moves `at` to an offset for an error there. */
static void locate(struct rb_conf_parser *p, size_t offset)
{
    p->line = 1;
    p->line_start = 0;
    for (size_t i = 0; i < offset; i++) {
        bool cut = p->text[i] == '\r' && i + 1 < p->len && p->text[i + 1] != '\n';
        if (p->text[i] == '\n' || cut) {
            p->line++;
            p->line_start = i;
        }
    }
    p->at = offset;
}

__attribute__((format(printf, 3, 0))) bool rb_conf_warn_about(struct rb_conf_parser *p,
                                                              size_t offset, const char *format)
{
    char shown[RB_CHAR_SHOWN_MAX], text[256];
    struct rb_conf_parser there = *p;
    locate(&there, offset);
    snprintf(text, sizeof(text), format, rb_conf_show(&there, shown));
    struct rb_conf_warning *warning = rb_conf_take(p->load, sizeof(*warning));
    const char *copy = warning != NULL ? rb_conf_copy_text(p->load, rb_slice_text(text)) : NULL;
    if (copy == NULL) {
        return false;
    }
    *warning = (struct rb_conf_warning){ .text = copy,
                                         .path = p->path,
                                         .line = there.line,
                                         .column = (uint32_t)(there.at - there.line_start) };
    if (p->load->last_warning == NULL) {
        p->load->warnings = warning;
    } else {
        p->load->last_warning->next = warning;
    }
    p->load->last_warning = warning;
    return true;
}

bool rb_conf_warn_broken(struct rb_conf_parser *p, size_t offset)
{
    bool first = !p->warned_broken;
    p->warned_broken = true;
    return !first || rb_conf_warn_about(p, offset, "'%s' is no UTF-8 text; save the file as UTF-8");
}
