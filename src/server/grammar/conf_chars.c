/* conf_chars.c - see conf_chars.h.
 *
 * Blanks are those of Go's unicode.IsSpace, because nats-server skips them before keys and values.
 */
#include "server/grammar/conf_chars.h"

#include <stdio.h>
#include <string.h>

#include "base/utf8.h"
#include "json/write.h"

struct range {
    uint32_t first, last;
    enum rb_char_kind kind;
    const char *name;
};

static const struct range ranges[] = {
    { 0x0085, 0x0085, RB_CHAR_BLANK, "next line" },
    { 0x00a0, 0x00a0, RB_CHAR_BLANK, "no-break space" },
    { 0x00ab, 0x00ab, RB_CHAR_OTHER_QUOTE, NULL },
    { 0x00ad, 0x00ad, RB_CHAR_INVISIBLE, "soft hyphen" },
    { 0x00b4, 0x00b4, RB_CHAR_OTHER_QUOTE, NULL },
    { 0x00bb, 0x00bb, RB_CHAR_OTHER_QUOTE, NULL },
    { 0x061c, 0x061c, RB_CHAR_INVISIBLE, "mark of direction" },
    { 0x1680, 0x1680, RB_CHAR_BLANK, "ogham space mark" },
    { 0x180e, 0x180e, RB_CHAR_INVISIBLE, "Mongolian vowel separator" },
    { 0x2000, 0x200a, RB_CHAR_BLANK, "typographic space" },
    { 0x200b, 0x200b, RB_CHAR_INVISIBLE, "zero width space" },
    { 0x200c, 0x200d, RB_CHAR_JOINER, "zero width joiner" },
    { 0x200e, 0x200f, RB_CHAR_INVISIBLE, "mark of direction" },
    { 0x2018, 0x201b, RB_CHAR_SINGLE_QUOTE, NULL },
    { 0x201c, 0x201f, RB_CHAR_DOUBLE_QUOTE, NULL },
    { 0x2028, 0x2028, RB_CHAR_LINE, "line separator" },
    { 0x2029, 0x2029, RB_CHAR_LINE, "paragraph separator" },
    { 0x202a, 0x202e, RB_CHAR_INVISIBLE, "mark of direction" },
    { 0x202f, 0x202f, RB_CHAR_BLANK, "narrow no-break space" },
    { 0x2032, 0x2037, RB_CHAR_OTHER_QUOTE, NULL },
    { 0x2039, 0x203a, RB_CHAR_OTHER_QUOTE, NULL },
    { 0x205f, 0x205f, RB_CHAR_BLANK, "mathematical space" },
    { 0x2060, 0x2064, RB_CHAR_INVISIBLE, "word joiner" },
    { 0x2066, 0x206f, RB_CHAR_INVISIBLE, "mark of direction" },
    { 0x3000, 0x3000, RB_CHAR_BLANK, "ideographic space" },
    { 0xfeff, 0xfeff, RB_CHAR_INVISIBLE, "byte-order mark" },
    { 0xff02, 0xff02, RB_CHAR_DOUBLE_QUOTE, NULL },
    { 0xff07, 0xff07, RB_CHAR_SINGLE_QUOTE, NULL },
};

static const struct range *range_of(uint32_t code)
{
    for (size_t i = 0; i < sizeof(ranges) / sizeof(ranges[0]); i++) {
        if (code >= ranges[i].first && code <= ranges[i].last) {
            return &ranges[i];
        }
    }
    return NULL;
}

struct rb_char rb_char_at(const uint8_t *at, size_t left)
{
    uint32_t code;
    const size_t len = rb_utf8_decode(at, left, &code);
    if (len == 0) {
        return (struct rb_char){ RB_CHAR_BROKEN, 1, at[0] };
    }
    const struct range *const range = code < 0x80 ? NULL : range_of(code);
    return (struct rb_char){ range == NULL ? RB_CHAR_TEXT : range->kind, (uint8_t)len, code };
}

const char *rb_char_show(struct rb_char c, char out[RB_CHAR_SHOWN_MAX])
{
    const struct range *range = range_of(c.code);
    if (c.kind == RB_CHAR_BROKEN) {
        snprintf(out, RB_CHAR_SHOWN_MAX, "\\x%02x", c.code);
    } else if (c.kind != RB_CHAR_TEXT && range != NULL && range->name != NULL) {
        snprintf(out, RB_CHAR_SHOWN_MAX, "U+%04X (%s)", c.code, range->name);
    } else {
        out[rb_utf8_encode(c.code, (uint8_t *)out)] = 0;
    }
    return out;
}

/** `text` has an even length and no mark. */
static enum rb_err decode_utf16(struct rb_arena *arena, struct rb_slice text, bool big,
                                struct rb_slice *ret_text, const char **ret_problem)
{
    size_t units = text.len / 2, len = 0;
    uint8_t *out = rb_arena_take(arena, units * 3 + 1);
    if (out == NULL) {
        return RB_ERR_MEMORY;
    }
    for (size_t i = 0; i < units; i++) {
        uint32_t unit = (uint32_t)text.ptr[2 * i + !big] << 8 | text.ptr[2 * i + big];
        if (unit >= 0xd800 && unit < 0xe000) {
            uint32_t low = 0;
            if (i + 1 < units) {
                low = (uint32_t)text.ptr[2 * i + 2 + !big] << 8 | text.ptr[2 * i + 2 + big];
            }
            if (unit >= 0xdc00 || low < 0xdc00 || low >= 0xe000) {
                *ret_problem = "is damaged UTF-16 text; save it as UTF-8";
                return RB_ERR_INVALID;
            }
            unit = 0x10000 + ((unit - 0xd800) << 10) + (low - 0xdc00);
            i++;
        }
        len += rb_utf8_encode(unit, out + len);
    }
    *ret_text = rb_slice_of(out, len);
    return RB_OK;
}

enum rb_err rb_conf_decode(struct rb_arena *arena, struct rb_slice text, struct rb_slice *ret_text,
                           const char **ret_problem)
{
    static const uint8_t utf32_little[] = { 0xff, 0xfe, 0, 0 }, utf32_big[] = { 0, 0, 0xfe, 0xff };
    const uint8_t *at = text.ptr;
    if (text.len >= 3 && at[0] == 0xef && at[1] == 0xbb && at[2] == 0xbf) {
        *ret_text = rb_slice_of(at + 3, text.len - 3);
        return RB_OK;
    }
    if (text.len >= 4 && (memcmp(at, utf32_little, 4) == 0 || memcmp(at, utf32_big, 4) == 0)) {
        *ret_problem = "is UTF-32 text; save it as UTF-8";
        return RB_ERR_INVALID;
    }
    bool wide = text.len >= 4; /* long enough to decide without a mark */
    bool little = (text.len >= 2 && at[0] == 0xff && at[1] == 0xfe) ||
                  (wide && at[0] != 0 && at[1] == 0 && at[2] != 0 && at[3] == 0);
    bool big = (text.len >= 2 && at[0] == 0xfe && at[1] == 0xff) ||
               (wide && at[0] == 0 && at[1] != 0 && at[2] == 0 && at[3] != 0);
    if (!little && !big) {
        *ret_text = text;
        return RB_OK;
    }
    if (text.len % 2 != 0) {
        *ret_problem = "is damaged UTF-16 text; save it as UTF-8";
        return RB_ERR_INVALID;
    }
    size_t mark = at[0] >= 0xfe ? 2 : 0;
    return decode_utf16(arena, rb_slice_of(at + mark, text.len - mark), big, ret_text, ret_problem);
}
