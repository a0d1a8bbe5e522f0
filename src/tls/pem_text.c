/* pem_text.c - tidies PEM files from editors, shells and templates, so that OpenSSL reads them. */
#include <ctype.h>
#include <string.h>

#include "tls/inside.h"

/** Drops a byte-order mark; UTF-16, which has one, keeps its ASCII characters, one byte each. */
static size_t narrow(char *text, size_t len)
{
    if (len >= 3 && memcmp(text, "\xef\xbb\xbf", 3) == 0) {
        memmove(text, text + 3, len - 3);
        return len - 3;
    }
    const unsigned char *bytes = (const unsigned char *)text;
    bool little = len >= 2 && bytes[0] == 0xff && bytes[1] == 0xfe;
    bool big = len >= 2 && bytes[0] == 0xfe && bytes[1] == 0xff;
    size_t out = 0;
    if (!little && !big) {
        return len;
    }
    for (size_t i = 2; i + 1 < len; i += 2) {
        unsigned char high = bytes[i + little], low = bytes[i + big];
        text[out++] = high == 0 && low < 0x80 ? (char)low : '?';
    }
    return out;
}

/** Length of the line end at `at`, one that is written as "\n" included; 0: none. */
static size_t line_end(const char *at, size_t left)
{
    if (*at == '\n' || *at == '\r') {
        return 1;
    }
    return left > 1 && at[0] == '\\' && (at[1] == 'n' || at[1] == 'r') ? 2 : 0;
}

static bool starts(const char *line, size_t len, const char *word)
{
    return len >= strlen(word) && memcmp(line, word, strlen(word)) == 0;
}

/*
 * Each line loses the blanks around it, and a block its empty lines, but for the one that ends its
 * headers. Nothing grows, so that the text can stay where it is.
 */
size_t rb_tls_pem_tidy(char *text, size_t len)
{
    size_t out = 0, at = 0;
    bool inside = false, header = false;
    len = narrow(text, len);
    while (at < len) {
        size_t begin = at, end_len = 0;
        while (at < len && (end_len = line_end(text + at, len - at)) == 0) {
            at++;
        }
        size_t end = at;
        at += end_len;
        while (begin < end && isspace((unsigned char)text[begin]) != 0) {
            begin++;
        }
        while (end > begin && isspace((unsigned char)text[end - 1]) != 0) {
            end--;
        }
        size_t line_len = end - begin;
        if (line_len == 0 && !header) {
            continue;
        }
        memmove(text + out, text + begin, line_len);
        inside = starts(text + out, line_len, "-----BEGIN ") ||
                 (inside && !starts(text + out, line_len, "-----END "));
        header = inside && line_len > 0 && memchr(text + out, ':', line_len) != NULL;
        out += line_len;
        if (end_len > 0) {
            text[out++] = '\n';
        }
    }
    return out;
}
