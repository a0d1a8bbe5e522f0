/* xml.c - finds elements by their tags. That is enough here: the wanted ones hold only text, in which '<' is escaped, and
 * their names occur at one depth only. */
#include "storage/bucket/xml.h"

#include "base/ascii.h"
#include "base/out.h"
#include "base/utf8.h"

/* Moves *rest behind the next `mark`. */
static bool skip_past(struct rb_slice *rest, struct rb_slice mark)
{
    const uint8_t *const at =
        rest->len == 0 ? NULL : memmem(rest->ptr, rest->len, mark.ptr, mark.len);
    if (at != NULL) {
        *rest = rb_slice_of(at + mark.len, rest->len - (size_t)(at - rest->ptr) - mark.len);
    }
    return at != NULL;
}

/* Returns the character that "&name;" stands for; 0: none. */
static uint32_t entity_value(struct rb_slice name)
{
    static const char *const names[] = { "amp", "lt", "gt", "quot", "apos" };
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        if (rb_slice_equal(name, rb_slice_text(names[i]))) {
            return (uint8_t)"&<>\"'"[i];
        }
    }
    if (!rb_slice_starts(name, RB_S("#"))) {
        return 0;
    }
    const int base = rb_slice_starts(name, RB_S("#x")) ? 16 : 10;
    uint32_t value = 0;
    for (size_t i = base == 16 ? 2 : 1; i < name.len; i++) {
        const int digit = rb_hex_value(name.ptr[i]);
        value = value * (uint32_t)base + (uint32_t)digit;
        if (digit < 0 || digit >= base || value > 0x10ffff) {
            return 0;
        }
    }
    return value;
}

/* Decodes the text at the start of `rest`, which an end tag must follow. False: `text` is empty. */
static bool decode_text(struct rb_slice rest, char *text, size_t cap)
{
    struct rb_out out = rb_out_over(text, cap - 1);
    while (rest.len > 0 && rest.ptr[0] != '<' && !out.failed) {
        const uint8_t byte = rest.ptr[0];
        struct rb_slice name;
        rest = rb_slice_of(rest.ptr + 1, rest.len - 1);
        if (byte != '&') {
            out.failed = byte == '\0';
            rb_out_add(&out, &byte, 1);
            continue;
        }
        uint8_t encoded[4];
        const uint32_t value = rb_slice_next_part(&rest, ';', &name) ? entity_value(name) : 0;
        out.failed = value == 0;
        rb_out_add(&out, encoded, rb_utf8_encode(value, encoded));
    }
    const bool ok = !out.failed && rb_slice_starts(rest, RB_S("</"));
    text[ok ? out.len : 0] = '\0';
    return ok;
}

static bool read_element(struct rb_slice *rest, struct rb_slice tag, char *text, size_t cap)
{
    text[0] = '\0';
    return skip_past(rest, tag) && decode_text(*rest, text, cap);
}

bool rb_s3_read_text(struct rb_slice reply, struct rb_slice tag, char *text, size_t cap)
{
    return read_element(&reply, tag, text, cap);
}

bool rb_s3_read_error(struct rb_slice reply, struct rb_s3_error *error)
{
    const bool found = skip_past(&reply, RB_S("<Error>")) || skip_past(&reply, RB_S("<Error "));
    reply.len = found ? reply.len : 0;
    (void)rb_s3_read_text(reply, RB_S("<Code>"), error->code, sizeof(error->code));
    (void)rb_s3_read_text(reply, RB_S("<Message>"), error->message, sizeof(error->message));
    return found;
}

bool rb_s3_read_page(struct rb_slice reply, struct rb_s3_page *page)
{
    char text[RB_S3_KEY_MAX];
    if (!skip_past(&reply, RB_S("<ListBucketResult")) ||
        !rb_slice_ends(rb_slice_trim(reply, rb_is_space), RB_S("</ListBucketResult>"))) {
        return false;
    }
    for (struct rb_slice rest = reply; skip_past(&rest, RB_S("<Key>"));) {
        if (!decode_text(rest, text, sizeof(text))) {
            return false;
        }
    }
    page->rest = reply;
    page->token[0] = '\0';
    (void)rb_s3_read_text(reply, RB_S("<IsTruncated>"), text, sizeof(text));
    return strcmp(text, "false") == 0 || (strcmp(text, "true") == 0 &&
                                          rb_s3_read_text(reply, RB_S("<NextContinuationToken>"),
                                                          page->token, sizeof(page->token)) &&
                                          page->token[0] != '\0');
}

bool rb_s3_next_key(struct rb_s3_page *page, char key[RB_S3_KEY_MAX])
{
    return read_element(&page->rest, RB_S("<Key>"), key, RB_S3_KEY_MAX);
}
