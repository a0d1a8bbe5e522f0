/* Archives of version 1: what they hold comes out as entries of those of today, in pieces of any size, and nothing damaged does. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "js/archive/archive.h"
#include "js/archive/highway.h"
#include "js/archive/tar.h"
#include "old_archive.h"
#include "test.h"

/* Key and bytes count from 0: the vectors that are published with the hash. */
TEST(checksums)
{
    static const struct {
        size_t len;
        uint64_t hash;
    } known[] = {
        { 0, 0x907a56de22c26e53 }, { 1, 0x7eab43aac7cddd78 },  { 2, 0xb8d0569ab0b53d62 },
        { 3, 0x5c6befab8a463d80 }, { 33, 0x2c90f73ca03181fc }, { 63, 0xab8eebe9bf2139a0 }
    };
    uint8_t bytes[64];
    for (int i = 0; i < 64; i++) {
        bytes[i] = (uint8_t)i;
    }
    for (size_t i = 0; i < sizeof(known) / sizeof(known[0]); i++) {
        struct rb_highway whole, parts;
        rb_highway_init(&whole, bytes);
        rb_highway_add(&whole, rb_slice_of(bytes, known[i].len));
        rb_highway_init(&parts, bytes);
        rb_highway_add(&parts, rb_slice_of(bytes, known[i].len / 2));
        rb_highway_add(&parts,
                       rb_slice_of(bytes + known[i].len / 2, known[i].len - known[i].len / 2));
        uint64_t hash = rb_highway_end(&whole);
        assert_int_equal(hash, rb_highway_end(&parts));
        assert_int_equal(hash, known[i].hash);
    }
}

/* All entries as lines of text. */
static enum rb_archive_next read_all(struct rb_slice text, size_t piece, struct rb_out *out,
                                     char ret_why[RB_ARCHIVE_WHY_MAX])
{
    struct rb_archive_reader reader;
    struct rb_archive_entry entry;
    enum rb_archive_next next = RB_ARCHIVE_MORE;
    rb_archive_reader_init(&reader, NULL);
    for (size_t at = 0; at < text.len && next != RB_ARCHIVE_BAD; at += piece) {
        size_t len = text.len - at < piece ? text.len - at : piece;
        assert_true(rb_archive_feed(&reader, rb_slice_of(text.ptr + at, len)));
        while ((next = rb_archive_read(&reader, &entry)) == RB_ARCHIVE_ENTRY) {
            if (entry.gone_first > 0) {
                rb_out_printf(out, "gone %d-%d\n", (int)entry.gone_first, (int)entry.gone_last);
                continue;
            }
            rb_out_printf(out, "%d %.*s [%.*s] %.*s\n", (int)entry.seq, RB_S_ARG(entry.name),
                          RB_S_ARG(entry.header), RB_S_ARG(entry.payload));
        }
    }
    memcpy(ret_why, reader.why, sizeof(reader.why));
    rb_archive_reader_deinit(&reader);
    return next;
}

static void expect(const struct old_archive *archive, const char *wanted)
{
    static const size_t pieces[] = { 1, 7, 512, 1000000 };
    for (size_t i = 0; i < sizeof(pieces) / sizeof(pieces[0]); i++) {
        struct rb_out out;
        char why[RB_ARCHIVE_WHY_MAX];
        rb_out_init(&out, NULL);
        enum rb_archive_next next = read_all(rb_out_slice(&archive->tar), pieces[i], &out, why);
        rb_out_put(&out, next == RB_ARCHIVE_BAD ? rb_slice_text(why) : RB_S(""));
        rb_out_put(&out, rb_slice_of("", 1));
        assert_string_equal((const char *)out.bytes, wanted);
        assert_int_equal(next, strstr(wanted, ": ") != NULL ? RB_ARCHIVE_BAD : RB_ARCHIVE_END);
        rb_out_deinit(&out);
    }
}

static void put_messages(struct old_archive *archive)
{
    old_archive_begin(archive, "S");
    old_archive_block(archive, 3);
    old_archive_record(archive, 4, 1, "a", NULL, "four");
    old_archive_record(archive, 5, 2, "b.c", "NATS/1.0\r\n\r\n", "five");
    old_archive_record(archive, 6 | OLD_ERASED, 3, "", NULL, "");
    old_archive_record(archive, 7, 4, "a", NULL, "");
    old_archive_record(archive, 5 | OLD_REMOVES, 2, "", NULL, "");
    old_archive_record(archive, 2 | OLD_REMOVES, 2, "", NULL, ""); /* its block is gone */
    old_archive_block_end(archive);
    old_archive_block(archive, 4);
    old_archive_record(archive, 8, 5, "a", NULL, "eight");
    old_archive_record(archive, 9 | OLD_REMOVES, 6, "", NULL, "");
    old_archive_block_end(archive);
}

#define MESSAGES                                                                                   \
    "0 state.json [] {}\n4 a [] four\n5 b.c [NATS/1.0\r\n\r\n] five\n7 a [] \n8 a [] eight\n"

TEST(without_an_index)
{
    struct old_archive archive;
    put_messages(&archive);
    old_archive_end(&archive);
    expect(&archive, MESSAGES "gone 5-5\ngone 9-9\n");
    old_archive_free(&archive);
}

/* Limits take messages without a record: only the index knows. */
TEST(with_an_index)
{
    struct old_archive archive;
    put_messages(&archive);
    old_archive_index(&archive, 2, 5, 10, (const uint64_t[]){ 6, 7, 9, 0 });
    old_archive_consumer(
        &archive, "c", "{\"durable_name\":\"c\"}",
        RB_S("\x16\x02\x01\x04\x04\x08\x02\x14\x01\x01\x00\x03\x03\x02\x01\x03\x05"));
    old_archive_end(&archive);
    expect(&archive, MESSAGES
           "gone 1-4\ngone 6-7\ngone 9-9\n"
           "0 consumers/c [] {\"config\":{\"durable_name\":\"c\"},\"state\":{"
           "\"delivered\":{\"consumer_seq\":4,\"stream_seq\":8},"
           "\"ack_floor\":{\"consumer_seq\":1,\"stream_seq\":4},"
           "\"pending\":{\"5\":{\"Sequence\":2,\"Timestamp\":10000000000},"
           "\"7\":{\"Sequence\":4,\"Timestamp\":9000000000}},\"redelivered\":{\"7\":5}}}\n");
    old_archive_free(&archive);
}

/* It was written after more was stored, or removed, than the blocks have: what it says is not about them. */
TEST(with_an_index_of_later)
{
    struct old_archive archive;
    put_messages(&archive);
    archive.checksum++;
    old_archive_index(&archive, 1, 10, 10, (const uint64_t[]){ 0 });
    old_archive_end(&archive);
    expect(&archive, MESSAGES "gone 5-5\ngone 9-9\n");
    old_archive_free(&archive);
}

TEST(refusals)
{
    static const struct {
        const char *file, *why;
    } files[] = {
        { "errors.txt", "errors.txt: the server that wrote the archive could not finish it: x" },
        { "msgs/1.idx", "msgs/1.idx: unexpected content, as of nats-server before 2.10" },
        { "obs/c/o.dat", "obs/c/o.dat: there is no meta.inf before it" },
        { "msgs/1.blk", "msgs/1.blk: the record behind message 0 has a wrong length" },
    };
    for (size_t i = 0; i < sizeof(files) / sizeof(files[0]); i++) {
        struct old_archive archive;
        char wanted[256];
        old_archive_begin(&archive, "S");
        old_archive_file(&archive, files[i].file, RB_S("x"));
        old_archive_end(&archive);
        (void)snprintf(wanted, sizeof(wanted), "0 state.json [] {}\n%s", files[i].why);
        expect(&archive, wanted);
        old_archive_free(&archive);
    }
}

TEST(damage)
{
    struct old_archive archive;
    put_messages(&archive);
    uint8_t *at = memmem(archive.tar.bytes, archive.tar.len, "five", 4);
    *at = 'F';
    expect(&archive,
           "0 state.json [] {}\n4 a [] four\nmsgs/3.blk: message 5 is damaged, its checksum does "
           "not match");
    old_archive_free(&archive);
}

/* A name of more than 100 bytes is in a header of its own. */
TEST(long_names)
{
    char name[160], records[200];
    memset(name, 'n', sizeof(name) - 1);
    name[sizeof(name) - 1] = '\0';
    int len = snprintf(records, sizeof(records), "20 mtime=123456.789\n169 path=%s\n", name);
    struct old_archive archive;
    struct rb_tar tar = { .left = 0 };
    old_archive_begin(&archive, "S");
    archive.tar.len = 0;
    old_archive_file(&archive, "PaxHeaders.0/n", rb_slice_of(records, (size_t)len));
    archive.tar.bytes[156] = 'x';
    (void)snprintf((char *)archive.tar.bytes + 148, 8, "%06lo",
                   strtoul((char *)archive.tar.bytes + 148, NULL, 8) + 'x' - '0');
    old_archive_file(&archive, "n", RB_S("text"));
    struct rb_slice bytes = rb_out_slice(&archive.tar);
    assert_int_equal(rb_tar_next(&tar, &bytes), RB_TAR_FILE);
    assert_string_equal(tar.name, name);
    assert_int_equal(tar.left, 4);
    old_archive_free(&archive);
}

/* What other programs make of the same files. */
TEST(other_programs)
{
    struct {
        const char *magic, *name;
        uint8_t type, size[12 + 1]; /* the field, and the NUL of a literal that fills it */
        const char *body, *wanted;
    } entries[] = {
        { "ustar  ", "./a//b/./c", '0', "00000000004", "text", "a/b/c" }, /* GNU */
        { "", "old", '\0', "          4 ", "text", "old" },               /* Unix V7 */
        { "ustar", "large", '0', "\x80\0\0\0\0\0\0\0\0\0\0\4", "text",
          "large" }, /* size in binary */
        { "ustar", "folder", '5', "0", "", NULL },
        { "", "old folder/", '\0', "0", "", NULL },
        { "ustar", "pax_global_header", 'g', "00000000015", "13 comment=x\n", NULL },
        { "ustar", "link", '2', "0", "", "link is a link or a device" },
        { "ustar", "a/../../b", '0', "0", "", "leads out of the archive" },
    };
    for (size_t i = 0; i < sizeof(entries) / sizeof(entries[0]); i++) {
        uint8_t bytes[4 * RB_TAR_BLOCK] = { 0 };
        uint32_t sum = 0;
        struct rb_tar tar = { .left = 0 };
        memcpy(bytes, entries[i].name, strlen(entries[i].name));
        memcpy(bytes + 124, entries[i].size, 12);
        bytes[156] = entries[i].type;
        memcpy(bytes + 257, entries[i].magic, strlen(entries[i].magic));
        memset(bytes + 345, entries[i].magic[0] == '\0' || entries[i].magic[5] == ' ' ? '7' : 0,
               11);
        memset(bytes + 148, ' ', 8);
        for (uint32_t k = 0; k < RB_TAR_BLOCK; k++) {
            sum += bytes[k];
        }
        (void)snprintf((char *)bytes + 148, 8, "%06o", sum);
        memcpy(bytes + RB_TAR_BLOCK, entries[i].body, strlen(entries[i].body));
        struct rb_slice left = rb_slice_of(bytes, sizeof(bytes));
        enum rb_tar_next next = rb_tar_next(&tar, &left);
        if (entries[i].wanted == NULL) {
            assert_int_equal(next, RB_TAR_END);
        } else if (next == RB_TAR_BAD) {
            assert_non_null(strstr(tar.why, entries[i].wanted));
        } else {
            assert_int_equal(next, RB_TAR_FILE);
            assert_string_equal(tar.name, entries[i].wanted);
            assert_int_equal(tar.left, strlen(entries[i].body));
        }
    }
}

/* Attributes of macOS and notes are passed over; an archive that nats-server did not pack is to be sorted first. */
TEST(other_files)
{
    struct old_archive archive;
    put_messages(&archive);
    old_archive_file(&archive, "msgs/._3.blk", RB_S("x"));
    old_archive_file(&archive, "README", RB_S("x"));
    old_archive_end(&archive);
    expect(&archive, MESSAGES "gone 5-5\ngone 9-9\n");
    uint8_t *owner = archive.tar.bytes + 265;
    struct rb_archive_reader reader;
    struct rb_archive_entry entry;
    *owner = 'r';
    uint32_t sum = (uint32_t)strtoul((char *)archive.tar.bytes + 148, NULL, 8) + 'r' - 'n';
    (void)snprintf((char *)archive.tar.bytes + 148, 8, "%06o", sum);
    rb_archive_reader_init(&reader, NULL);
    assert_true(rb_archive_feed(&reader, rb_out_slice(&archive.tar)));
    assert_int_equal(rb_archive_read(&reader, &entry), RB_ARCHIVE_SORT);
    assert_int_equal(rb_archive_left(&reader).len, archive.tar.len);
    rb_archive_reader_deinit(&reader);
    old_archive_free(&archive);
}
