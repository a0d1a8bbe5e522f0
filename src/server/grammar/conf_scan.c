/* conf_scan.c - characters of a configuration: blanks, line ends and comments.
 *
 * Characters beyond ASCII follow conf.c, invariants 5 and 6.
 */
#include "server/grammar/conf_inside.h"

#include "server/grammar/conf_chars.h"

size_t rb_conf_line_end_len(const struct rb_conf_parser *p)
{
    int byte = rb_conf_peek(p);
    struct rb_char c = byte > 0x7f ? rb_conf_wide_at(p, p->at) : (struct rb_char){ 0 };
    return rb_conf_is_newline(byte) ? 1 : c.kind == RB_CHAR_LINE ? c.len : 0;
}

void rb_conf_skip_line_end(struct rb_conf_parser *p)
{
    size_t len = rb_conf_line_end_len(p);
    if (len == 1) {
        rb_conf_advance(p);
    } else {
        p->at += len;
    }
}

void rb_conf_skip_blanks(struct rb_conf_parser *p)
{
    p->blank = (struct rb_char){ 0 };
    for (;;) {
        while (rb_conf_is_blank(rb_conf_peek(p))) {
            rb_conf_advance(p);
        }
        struct rb_char c = rb_conf_wide_at(p, p->at);
        if (c.kind != RB_CHAR_BLANK && !rb_conf_is_unseen(c.kind)) {
            return;
        }
        p->blank = c;
        p->at += c.len;
    }
}

void rb_conf_skip_spaces(struct rb_conf_parser *p)
{
    for (rb_conf_skip_blanks(p); rb_conf_line_end_len(p) > 0; rb_conf_skip_blanks(p)) {
        rb_conf_skip_line_end(p);
    }
}

bool rb_conf_at_comment(const struct rb_conf_parser *p)
{
    return rb_conf_peek(p) == '#' || (rb_conf_peek(p) == '/' && rb_conf_peek_after(p) == '/');
}

void rb_conf_skip_comment(struct rb_conf_parser *p)
{
    while (rb_conf_peek(p) != RB_CONF_AT_END && rb_conf_line_end_len(p) == 0) {
        rb_conf_advance(p);
    }
}

void rb_conf_skip_spaces_and_comments(struct rb_conf_parser *p)
{
    for (;;) {
        rb_conf_skip_spaces(p);
        if (!rb_conf_at_comment(p)) {
            return;
        }
        rb_conf_skip_comment(p);
    }
}
