/* tar.c - reads and writes tar: headers of 512 bytes, files padded to multiples of that, zeroes at
 * the end.
 *
 * Long names and large sizes are in an entry before the file's header: pax records ('x'), or a name
 * as GNU tar writes it ('L'). Folders and records for all files ('g') are skipped. Links and
 * devices are refused, because the archive does not have their content.
 */
#include "js/archive/tar.h"

#include <stdio.h>
#include <string.h>

#include "ringbus/check.h"

/** Limit for an entry that belongs to a file's header; macOS stores a file's attributes in one. */
#define EXTRA_MAX (1u << 20)

/* Offsets and lengths in a header. */
enum {
    AT_NAME = 0,
    NAME_LEN = 100,
    AT_MODE = 100,
    AT_SIZE = 124,
    NUMBER_LEN = 12,
    AT_SUM = 148,
    SUM_LEN = 8,
    AT_TYPE = 156,
    AT_MAGIC = 257,
    AT_OWNER = 265,
    OWNER_LEN = 32,
    AT_PREFIX = 345,
    PREFIX_LEN = 155
};

static enum rb_tar_next bad_tar(struct rb_tar *tar, const char *why)
{
    (void)snprintf(tar->why, sizeof(tar->why), "%s", why);
    return RB_TAR_BAD;
}

/* Reads octal digits between blanks; UINT64_MAX: something else. */
static uint64_t read_octal(const uint8_t *text, size_t len)
{
    uint64_t value = 0;
    size_t i = 0;
    while (i < len && text[i] == ' ') {
        i++;
    }
    for (; i < len && text[i] >= '0' && text[i] <= '7'; i++) {
        value = value * 8 + (uint64_t)(text[i] - '0');
    }
    return i == len || text[i] == ' ' || text[i] == '\0' ? value : UINT64_MAX;
}

/* Reads a size; that of a large file is binary, with the highest bit set. */
static uint64_t read_size(const uint8_t *text)
{
    uint64_t value = 0;
    if ((text[0] & 0x80) == 0) {
        return read_octal(text, NUMBER_LEN);
    }
    for (uint32_t i = 1; i < NUMBER_LEN; i++) {
        if (value > UINT64_MAX >> 8) {
            return UINT64_MAX;
        }
        value = value << 8 | text[i];
    }
    return (text[0] & 0x7f) == 0 ? value : UINT64_MAX;
}

static struct rb_slice read_text(const uint8_t *text, size_t len)
{
    const uint8_t *end = memchr(text, '\0', len);
    return rb_slice_of(text, end == NULL ? len : (size_t)(end - text));
}

/* Checks the header's sum; some programs add signed bytes. */
static bool sum_matches(const uint8_t *header)
{
    int64_t sum = SUM_LEN * ' ', signed_sum = sum; /* the bytes of the sum itself count as blanks */
    for (uint32_t i = 0; i < RB_TAR_BLOCK; i++) {
        bool own = i >= AT_SUM && i < AT_SUM + SUM_LEN;
        sum += own ? 0 : header[i];
        signed_sum += own ? 0 : (int8_t)header[i];
    }
    uint64_t wanted = read_octal(header + AT_SUM, SUM_LEN);
    return wanted == (uint64_t)sum || wanted == (uint64_t)signed_sum;
}

bool rb_tar_begins(struct rb_slice bytes)
{
    return bytes.ptr[AT_NAME] != '\0' && sum_matches(bytes.ptr);
}

/* Sets the file's name; "./a//b" becomes "a/b". False: too long, or outside the archive. */
static bool set_name(struct rb_tar *tar, struct rb_slice prefix, struct rb_slice name)
{
    char path[2 * RB_TAR_NAME_MAX];
    size_t len = 0;
    if (prefix.len + name.len + 2 > sizeof(path) || memchr(name.ptr, '\0', name.len) != NULL) {
        return false;
    }
    (void)snprintf(path, sizeof(path), "%.*s%s%.*s", RB_S_ARG(prefix), prefix.len > 0 ? "/" : "",
                   RB_S_ARG(name));
    char *rest = path;
    for (char *part; (part = strtok_r(rest, "/", &rest)) != NULL;) {
        size_t part_len = strlen(part);
        if (strcmp(part, ".") == 0) {
            continue;
        }
        if (strcmp(part, "..") == 0 || len + part_len + 1 > RB_TAR_NAME_MAX) {
            return false;
        }
        if (len > 0) {
            tar->name[len++] = '/';
        }
        memcpy(tar->name + len, part, part_len);
        len += part_len;
    }
    tar->name[len] = '\0';
    return true;
}

/* Reads "LEN KEY=VALUE
"...; only path and size matter. False: something else. */
static bool read_pax(struct rb_tar *tar, struct rb_slice records)
{
    while (records.len > 0) {
        const uint8_t *blank = memchr(records.ptr, ' ', records.len);
        uint64_t len;
        if (blank == NULL ||
            !rb_slice_decimal(rb_slice_of(records.ptr, (size_t)(blank - records.ptr)), 7, &len) ||
            len > records.len || len < (uint64_t)(blank - records.ptr) + 2 ||
            records.ptr[len - 1] != '\n') {
            return false;
        }
        struct rb_slice record =
            rb_slice_of(blank + 1, (size_t)(len - (uint64_t)(blank - records.ptr) - 2));
        struct rb_slice path = RB_S("path="), size = RB_S("size=");
        if (rb_slice_starts(record, path)) {
            tar->named = set_name(tar, rb_slice_of(NULL, 0),
                                  rb_slice_of(record.ptr + path.len, record.len - path.len));
            if (!tar->named) {
                return false;
            }
        } else if (rb_slice_starts(record, size)) {
            tar->sized = rb_slice_decimal(rb_slice_of(record.ptr + size.len, record.len - size.len),
                                          18, &tar->size);
            if (!tar->sized) {
                return false;
            }
        }
        records = rb_slice_of(records.ptr + len, records.len - len);
    }
    return true;
}

static void take(struct rb_slice *bytes, size_t len)
{
    *bytes = rb_slice_of(bytes->ptr + len, bytes->len - len);
}

/* Skips padding or an unneeded entry. True: all of it is skipped. */
static bool skip(struct rb_tar *tar, struct rb_slice *bytes)
{
    size_t len = tar->skip < bytes->len ? (size_t)tar->skip : bytes->len;
    take(bytes, len);
    tar->skip -= len;
    return tar->skip == 0;
}

static bool is_zero(const uint8_t *header)
{
    static const uint8_t zeroes[RB_TAR_BLOCK];
    return memcmp(header, zeroes, sizeof(zeroes)) == 0;
}

static uint64_t padded(uint64_t size)
{
    return size + -size % RB_TAR_BLOCK;
}

enum rb_tar_next rb_tar_peek(struct rb_slice bytes, struct rb_slice *ret_name,
                             struct rb_slice *ret_owner)
{
    while (bytes.len >= RB_TAR_BLOCK) {
        const uint8_t *header = bytes.ptr;
        uint64_t size = read_size(header + AT_SIZE);
        if (!rb_tar_begins(bytes) || size > EXTRA_MAX) {
            return RB_TAR_BAD;
        }
        if (header[AT_TYPE] != 'x') {
            *ret_name = read_text(header + AT_NAME, NAME_LEN);
            *ret_owner = read_text(header + AT_OWNER, OWNER_LEN);
            return RB_TAR_FILE;
        }
        uint64_t len = RB_TAR_BLOCK + padded(size);
        if (bytes.len < len) {
            break;
        }
        take(&bytes, (size_t)len);
    }
    return RB_TAR_MORE;
}

/* Reads an entry that describes the next one. */
static enum rb_tar_next read_extra(struct rb_tar *tar, struct rb_slice *bytes, uint8_t type,
                                   uint64_t size)
{
    if (size > EXTRA_MAX) {
        return bad_tar(tar, "tar: the header of a file is longer than 1 MiB");
    }
    if (bytes->len < RB_TAR_BLOCK + size) {
        return RB_TAR_MORE;
    }
    struct rb_slice data = rb_slice_of(bytes->ptr + RB_TAR_BLOCK, (size_t)size);
    if (type == 'L') {
        tar->named = set_name(tar, rb_slice_of(NULL, 0), read_text(data.ptr, data.len));
    }
    if (type == 'L' ? !tar->named : !read_pax(tar, data)) {
        return bad_tar(tar, type == 'L'
                                ? "tar: the name of a file is too long, or leads out of the archive"
                                : "tar: a file's pax records cannot be read");
    }
    tar->skip = RB_TAR_BLOCK + padded(size);
    return RB_TAR_FILE;
}

/* Takes the name from the file's own header, if no entry before had it. */
static bool take_name(struct rb_tar *tar, const uint8_t *header)
{
    bool has_prefix = memcmp(header + AT_MAGIC, "ustar\0", 6) == 0; /* GNU has times there */
    bool good =
        tar->named ||
        set_name(tar, has_prefix ? read_text(header + AT_PREFIX, PREFIX_LEN) : rb_slice_of(NULL, 0),
                 read_text(header + AT_NAME, NAME_LEN));
    tar->named = tar->sized = false;
    return good;
}

enum rb_tar_next rb_tar_next(struct rb_tar *tar, struct rb_slice *bytes)
{
    for (;;) {
        if (!skip(tar, bytes) || bytes->len < RB_TAR_BLOCK) {
            return RB_TAR_MORE;
        }
        const uint8_t *header = bytes->ptr;
        if (is_zero(header)) {
            return RB_TAR_END;
        }
        uint8_t type = header[AT_TYPE];
        uint64_t size = tar->sized ? tar->size : read_size(header + AT_SIZE);
        if (!rb_tar_begins(*bytes) || size > INT64_MAX) {
            return bad_tar(tar,
                           tar->name[0] == '\0'
                               ? "tar: the first header is damaged"
                               : "tar: a header is damaged, or the size of the file before it");
        }
        if (type == 'x' || type == 'L') {
            enum rb_tar_next next = read_extra(tar, bytes, type, size);
            if (next != RB_TAR_FILE) {
                return next;
            }
            continue;
        }
        if (type == 'g' || type == 'K' || type == 'V') {
            tar->skip = RB_TAR_BLOCK + padded(size);
            continue;
        }
        struct rb_slice name = read_text(header + AT_NAME, NAME_LEN);
        bool folder =
            type == '5' || (type == '\0' && name.len > 0 && name.ptr[name.len - 1] == '/');
        if (!take_name(tar, header)) {
            return bad_tar(tar, "tar: the name of a file is too long, or leads out of the archive");
        }
        if (folder) {
            tar->skip = RB_TAR_BLOCK + padded(size);
            continue;
        }
        if (type != '0' && type != '\0' && type != '7') {
            (void)snprintf(tar->why, sizeof(tar->why),
                           "tar: %.300s is a link or a device, not a file", tar->name);
            return RB_TAR_BAD;
        }
        tar->left = size;
        tar->skip = -size % RB_TAR_BLOCK;
        take(bytes, RB_TAR_BLOCK);
        return RB_TAR_FILE;
    }
}

struct rb_slice rb_tar_data(const struct rb_tar *tar, struct rb_slice bytes)
{
    return rb_slice_of(bytes.ptr, bytes.len < tar->left ? bytes.len : (size_t)tar->left);
}

void rb_tar_take(struct rb_tar *tar, struct rb_slice *bytes, size_t len)
{
    take(bytes, len);
    tar->left -= len;
}

static void write_header(uint8_t *out, const char *name, uint8_t type, uint64_t size)
{
    uint32_t sum = 0;
    memset(out, 0, RB_TAR_BLOCK);
    memcpy(out + AT_NAME, name, strnlen(name, NAME_LEN));
    memcpy(out + AT_MODE, "0000600", 8);
    out[AT_SIZE] = 0x80; /* in binary */
    for (uint32_t i = 0; i < 8; i++) {
        out[AT_SIZE + NUMBER_LEN - 1 - i] = (uint8_t)(size >> (8 * i));
    }
    out[AT_TYPE] = type;
    memcpy(out + AT_MAGIC, "ustar  ", 8);
    memset(out + AT_SUM, ' ', SUM_LEN);
    for (uint32_t i = 0; i < RB_TAR_BLOCK; i++) {
        sum += out[i];
    }
    (void)snprintf((char *)out + AT_SUM, SUM_LEN, "%06o", sum);
}

size_t rb_tar_write_header(uint8_t out[RB_TAR_HEADER_MAX], const char *name, uint64_t size)
{
    size_t name_len = strlen(name), len = 0;
    rb_assert(name_len <= RB_TAR_NAME_MAX);
    if (name_len > NAME_LEN) {
        write_header(out, "././@LongLink", 'L', name_len);
        memset(out + RB_TAR_BLOCK, 0, RB_TAR_BLOCK);
        memcpy(out + RB_TAR_BLOCK, name, name_len);
        len = 2 * RB_TAR_BLOCK;
    }
    write_header(out + len, name, '0', size);
    return len + RB_TAR_BLOCK;
}
