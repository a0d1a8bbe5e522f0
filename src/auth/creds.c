/* creds.c - see creds.h. */
#include "auth/creds.h"

static struct rb_slice trimmed(struct rb_slice line)
{
    while (line.len > 0 && (line.ptr[0] <= ' ' || line.ptr[0] >= 0x80)) { /* or a byte order mark */
        line = rb_slice_of(line.ptr + 1, line.len - 1);
    }
    while (line.len > 0 && line.ptr[line.len - 1] <= ' ') {
        line.len--;
    }
    return line;
}

static bool is_rule(struct rb_slice line)
{
    return line.len >= 6 && rb_slice_starts(line, RB_S("---")) && rb_slice_ends(line, RB_S("---"));
}

/* Takes the next line of one word between two rules off `text`; empty: there is none. */
static struct rb_slice next_block(struct rb_slice *text)
{
    struct rb_slice before = RB_S(""), body = RB_S(""), line;
    while (rb_slice_next_part(text, '\n', &line)) {
        line = trimmed(line);
        if (line.len == 0) {
            continue;
        }
        if (is_rule(line) && is_rule(before) && !is_rule(body) &&
            memchr(body.ptr, ' ', body.len) == NULL) {
            return body;
        }
        before = body;
        body = line;
    }
    return RB_S("");
}

struct rb_slice rb_creds_clean(uint8_t *bytes, size_t len)
{
    size_t kept = 0;
    for (size_t i = 0; i < len; i++) {
        uint8_t byte = bytes[i] == '\r' ? '\n' : bytes[i];
        bytes[kept] = byte;
        kept += byte != 0;
    }
    return rb_slice_of(bytes, kept);
}

bool rb_creds_parse(struct rb_slice text, struct rb_slice *ret_jwt, struct rb_slice *ret_seed)
{
    struct rb_slice jwt = next_block(&text), seed = next_block(&text);
    if (seed.len == 0) {
        return false;
    }
    bool swapped = jwt.ptr[0] == 'S' && seed.ptr[0] != 'S';
    *ret_jwt = swapped ? seed : jwt;
    *ret_seed = swapped ? jwt : seed;
    return true;
}

struct rb_slice rb_creds_token(struct rb_slice text)
{
    struct rb_slice rest = text, block = next_block(&rest);
    return block.len > 0 ? block : trimmed(text);
}
