/* Snapshots and restores: a stream goes out and comes back as it was; what goes wrong leaves nothing behind. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "js/backup/backup.h"
#include "js/consumer/consumer.h"
#include "js/states.h"
#include "js_rig.h"
#include "old_archive.h"
#include "proto/s2.h"
#include "sim/drivers/disk.h"
#include "test.h"

#define MS 1000000u
#define COMPLETE "$JS.EVENT.ADVISORY.STREAM.SNAPSHOT_COMPLETE.S"

struct archive {
    uint8_t *bytes;
    size_t len;
};

static int setup(void **state)
{
    struct js_rig *rig = js_rig_new(3);
    js_rig_listen(rig, "snap");
    js_rig_listen(rig, "ack");
    js_rig_listen(rig, "end");
    js_rig_listen(rig, COMPLETE);
    *state = rig;
    return 0;
}

TEST_FIXTURE(setup, js_rig_free);

static void fill(struct js_rig *rig, int count)
{
    assert_non_null(js_rig_create(rig, "{\"name\":\"S\",\"subjects\":[\"s.>\"]}", NULL));
    for (int i = 0; i < count; i++) {
        char subject[32], body[512];
        (void)snprintf(subject, sizeof(subject), "s.%d", i % 7);
        memset(body, 'a' + i % 26, sizeof(body) - 1);
        body[sizeof(body) - 1] = '\0';
        js_rig_publish(rig, subject, NULL, i % 3 == 0 ? "A: b\r\n" : NULL, body);
    }
    js_rig_settle(rig);
    assert_non_null(js_rig_request(rig, "$JS.API.CONSUMER.DURABLE.CREATE.S.c", NULL,
                                   "{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"c\","
                                   "\"ack_policy\":\"explicit\"}}"));
    assert_non_null(js_rig_request(rig, "$JS.API.CONSUMER.RESET.S.c", NULL, "{\"seq\":3}"));
    assert_non_null(js_rig_request(rig, "$JS.API.STREAM.MSG.DELETE.S", NULL, "{\"seq\":2}"));
}

static void begin_snapshot(struct js_rig *rig)
{
    js_rig_forget(rig);
    assert_non_null(strstr(js_rig_request(rig, "$JS.API.STREAM.SNAPSHOT.S", NULL,
                                          "{\"deliver_subject\":\"snap\",\"chunk_size\":1024,"
                                          "\"window_size\":4096}"),
                           "\"state\":{\"messages\":"));
}

/* Receives a snapshot as a client does; *ret_status is the last message's headers. */
static struct archive receive_snapshot(struct js_rig *rig, bool ack, char ret_status[128])
{
    struct archive archive = { NULL, 0 };
    ret_status[0] = '\0';
    uint32_t seen = 0, in_flight = 0;
    for (int round = 0; round < 20000; round++) {
        const struct js_rig_message *chunk = js_rig_nth(rig, "snap", seen);
        if (chunk == NULL) {
            js_rig_advance(rig, MS);
            in_flight = ack ? 0 : in_flight;
            continue;
        }
        seen++;
        if (chunk->len == chunk->header_len) {
            (void)snprintf(ret_status, 128, "%s", (const char *)chunk->payload);
            return archive;
        }
        archive.bytes = realloc(archive.bytes, archive.len + chunk->len);
        assert_non_null(archive.bytes);
        memcpy(archive.bytes + archive.len, chunk->payload, chunk->len);
        archive.len += chunk->len;
        in_flight++;
        assert_true(in_flight <= 5); /* the window, and the last one that nobody acknowledges */
        if (ack && chunk->reply != NULL && chunk->reply[0] != '\0') {
            js_rig_publish(rig, chunk->reply, NULL, NULL, "");
            in_flight--;
        }
    }
    fail_msg("the snapshot does not end");
    return archive;
}

static struct archive take_snapshot(struct js_rig *rig, bool ack, char ret_status[128])
{
    begin_snapshot(rig);
    return receive_snapshot(rig, ack, ret_status);
}

static void assert_advised(struct js_rig *rig, const char *error)
{
    assert_int_equal(js_rig_heard(rig, COMPLETE), 1);
    assert_non_null(strstr(js_rig_nth(rig, COMPLETE, 0)->body, error));
}

/* Begins; gives the subject for the chunks. */
static void begin_restore_as(struct js_rig *rig, const char *config, char subject[128])
{
    char json[512];
    (void)snprintf(json, sizeof(json), "{\"config\":{\"name\":\"S\",%s},\"state\":{}}", config);
    const char *got = js_rig_request(rig, "$JS.API.STREAM.RESTORE.S", NULL, json);
    assert_non_null(got);
    const char *at = strstr(got, "\"deliver_subject\":\"");
    assert_non_null(at);
    at += strlen("\"deliver_subject\":\"");
    (void)snprintf(subject, 128, "%.*s", (int)(strchr(at, '"') - at), at);
    assert_memory_equal(subject, "$JS.SNAPSHOT.RESTORE.S.", 23);
}

static void begin_restore(struct js_rig *rig, char subject[128])
{
    begin_restore_as(rig, "\"subjects\":[\"s.>\"]", subject);
}

static const char *finish_restore(struct js_rig *rig, const char *subject,
                                  const struct archive *archive, size_t chunk)
{
    js_rig_forget(rig);
    uint32_t sent = 0;
    for (size_t at = 0; at < archive->len; at += chunk) {
        size_t len = archive->len - at < chunk ? archive->len - at : chunk;
        js_rig_publish_bytes(rig, subject, "ack", 0, rb_slice_of(archive->bytes + at, len));
        js_rig_advance(rig, 20 * MS);
        assert_int_equal(js_rig_heard(rig, "ack"), ++sent);
        assert_int_equal(js_rig_nth(rig, "ack", sent - 1)->len, 0);
    }
    js_rig_publish_bytes(rig, subject, "end", 0, RB_S(""));
    js_rig_advance(rig, 200 * MS);
    const struct js_rig_message *end = js_rig_nth(rig, "end", 0);
    return end == NULL ? "" : end->body;
}

TEST(streams_come_back)
{
    struct js_rig *rig = *state;
    char status[128], subject[128], before[2048], after[2048];
    fill(rig, 100);
    (void)snprintf(
        before, sizeof(before), "%s",
        strstr(js_rig_request(rig, "$JS.API.STREAM.INFO.S", NULL, "{\"deleted_details\":true}"),
               "\"state\""));
    struct archive archive = take_snapshot(rig, true, status);
    assert_string_equal(status, "NATS/1.0 204\r\n\r\n");
    assert_true(js_rig_delete(rig, "S", NULL));
    begin_restore(rig, subject);
    const char *end = finish_restore(rig, subject, &archive, 3000);
    assert_non_null(strstr(end, "stream_create_response\",\"config\":{\"name\":\"S\",\"subjects\":"
                                "[\"s.\\u003e\"],"));
    (void)snprintf(
        after, sizeof(after), "%s",
        strstr(js_rig_request(rig, "$JS.API.STREAM.INFO.S", NULL, "{\"deleted_details\":true}"),
               "\"state\""));
    *strstr(before, ",\"cluster\"") = '\0';
    *strstr(after, ",\"cluster\"") = '\0';
    assert_string_equal(before, after);
    const char *consumer = js_rig_request(rig, "$JS.API.CONSUMER.INFO.S.c", NULL, "");
    assert_non_null(strstr(consumer, "\"ack_floor\":{\"consumer_seq\":0,\"stream_seq\":2}"));
    assert_non_null(strstr(js_rig_request(rig, "s.x", NULL, "new"), "\"seq\":101}"));
    free(archive.bytes);
}

/* Many consumers are written over many turns. */
TEST(many_consumers_take_turns)
{
    enum { CONSUMERS = 900 };
    struct js_rig *rig = *state;
    char status[128], subject[128], request[64], body[128];
    fill(rig, 10);
    for (int i = CONSUMERS; i > 0; i--) {
        (void)snprintf(request, sizeof(request), "$JS.API.CONSUMER.DURABLE.CREATE.S.d%04d", i);
        (void)snprintf(body, sizeof(body),
                       "{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"d%04d\"}}", i);
        js_rig_publish(rig, request, NULL, NULL, body);
    }
    js_rig_settle(rig);
    rig->turn_steps_max = CONSUMERS / 2;
    struct archive archive = take_snapshot(rig, true, status);
    assert_string_equal(status, "NATS/1.0 204\r\n\r\n");
    rig->turn_steps_max = 0;
    struct rb_js_stream *stream = js_rig_stream(rig, "S");
    const struct rb_js_consumer *next = rb_js_consumer_after(stream, RB_S("d0005, deleted"));
    assert_true(rb_slice_equal(next->name, RB_S("d0006")));
    assert_null(rb_js_consumer_after(stream, RB_S("d0900")));
    assert_true(js_rig_delete(rig, "S", NULL));
    begin_restore(rig, subject);
    (void)finish_restore(rig, subject, &archive, 100000);
    assert_non_null(
        strstr(js_rig_request(rig, "$JS.API.STREAM.INFO.S", NULL, ""), "\"consumer_count\":901"));
    free(archive.bytes);
}

/* A consumer that goes on while its stream is archived has not seen what the archive has not. */
TEST(consumers_end_with_the_messages)
{
    struct js_rig *rig = *state;
    char subject[128];
    fill(rig, 10);
    assert_non_null(
        js_rig_request(rig, "$JS.API.STREAM.SNAPSHOT.S", NULL, "{\"deliver_subject\":\"later\"}"));
    js_rig_publish(rig, "s.late", NULL, NULL, "");
    assert_non_null(js_rig_request(rig, "$JS.API.CONSUMER.RESET.S.c", NULL, "{\"seq\":12}"));
    assert_non_null(strstr(js_rig_request(rig, "$JS.API.CONSUMER.INFO.S.c", NULL, ""),
                           "\"ack_floor\":{\"consumer_seq\":0,\"stream_seq\":11}"));
    js_rig_listen(rig, "later"); /* it begins when somebody does */
    js_rig_advance(rig, 100 * MS);
    const struct js_rig_message *chunk = js_rig_nth(rig, "later", 0);
    struct archive archive = { malloc(chunk->len), chunk->len };
    assert_non_null(archive.bytes);
    memcpy(archive.bytes, chunk->payload, chunk->len);
    assert_true(js_rig_delete(rig, "S", NULL));
    begin_restore(rig, subject);
    (void)finish_restore(rig, subject, &archive, 100000);
    assert_non_null(strstr(js_rig_request(rig, "$JS.API.CONSUMER.INFO.S.c", NULL, ""),
                           "\"ack_floor\":{\"consumer_seq\":0,\"stream_seq\":10}"));
    free(archive.bytes);
}

/* An archive that fits into one chunk ends without a status, as nats-server's. */
TEST(small_streams_are_one_chunk)
{
    struct js_rig *rig = *state;
    char status[128];
    assert_non_null(js_rig_create(rig, "{\"name\":\"S\",\"subjects\":[\"s.>\"]}", NULL));
    struct archive archive = take_snapshot(rig, true, status);
    assert_string_equal(status, "");
    assert_memory_equal(archive.bytes, "\xff\x06\x00\x00S2sTwO", 10);
    free(archive.bytes);
}

TEST(receivers_that_stop_are_left)
{
    struct js_rig *rig = *state;
    char status[128];
    fill(rig, 100);
    struct archive archive = take_snapshot(rig, false, status);
    assert_string_equal(status, "NATS/1.0 408 No Flow Response\r\n\r\n");
    assert_int_equal(archive.len, 4096); /* the window */
    assert_advised(rig, "\"error\":\"No Flow Response\"");
    free(archive.bytes);
    js_rig_forget(rig);
    assert_non_null(
        js_rig_request(rig, "$JS.API.STREAM.SNAPSHOT.S", NULL, "{\"deliver_subject\":\"nobody\"}"));
    struct rb_js_requests *requests = &js_rig_js_account(rig)->requests;
    assert_int_equal(requests->transfer_count, 1);
    js_rig_advance(rig, UINT64_C(3000) * MS);
    assert_int_equal(requests->transfer_count, 0);
}

TEST(deletion_fails_the_backup)
{
    struct js_rig *rig = *state;
    fill(rig, 100);
    begin_snapshot(rig);
    assert_true(js_rig_delete(rig, "S", NULL));
    assert_advised(rig, "\"error\":\"stream is gone\"");
}

/* nats-server reads as many consumers as the state names, and no message below its first sequence. */
TEST(state_describes_the_archive)
{
    struct js_rig *rig = *state;
    fill(rig, 10);
    assert_non_null(js_rig_request(rig, "$JS.API.STREAM.SNAPSHOT.S", NULL,
                                   "{\"deliver_subject\":\"later\",\"no_consumers\":true}"));
    assert_non_null(js_rig_request(rig, "$JS.API.STREAM.PURGE.S", NULL, ""));
    js_rig_listen(rig, "later");
    js_rig_advance(rig, 100 * MS);
    const struct js_rig_message *const chunk = js_rig_nth(rig, "later", 0);
    const struct rb_slice first = RB_S("\"first_seq\":1,"), count = RB_S("\"consumer_count\":0}");
    assert_non_null(memmem(chunk->payload, chunk->len, first.ptr, first.len));
    assert_non_null(memmem(chunk->payload, chunk->len, count.ptr, count.len));
}

TEST(damaged_archives_leave_nothing)
{
    struct js_rig *rig = *state;
    char status[128], subject[128];
    fill(rig, 30);
    struct archive archive = take_snapshot(rig, true, status);
    assert_true(js_rig_delete(rig, "S", NULL));
    archive.bytes[archive.len - 100] ^= 1;
    begin_restore(rig, subject);
    const char *end = finish_restore(rig, subject, &archive, 100000);
    assert_non_null(strstr(end,
                           "\"err_code\":10062,\"description\":\"restore failed: checksum does "
                           "not match\""));
    assert_null(js_rig_stream(rig, "S"));
    archive.len /= 2; /* cut */
    begin_restore(rig, subject);
    end = finish_restore(rig, subject, &archive, 100000);
    assert_non_null(strstr(end, "restore failed: unexpected EOF"));
    assert_null(js_rig_stream(rig, "S"));
    memcpy(archive.bytes, "\x1f\x8b\x08", 3);
    begin_restore(rig, subject);
    end = finish_restore(rig, subject, &archive, 100000);
    assert_non_null(
        strstr(end, "restore failed: the archive is compressed with gzip, not with S2"));
    free(archive.bytes);
}

TEST(abandoned_restores_leave_nothing)
{
    struct js_rig *rig = *state;
    char status[128], subject[128];
    fill(rig, 30);
    struct archive archive = take_snapshot(rig, true, status);
    assert_true(js_rig_delete(rig, "S", NULL));
    begin_restore(rig, subject);
    js_rig_publish_bytes(rig, subject, "ack", 0, rb_slice_of(archive.bytes, archive.len));
    js_rig_advance(rig, 200 * MS);
    assert_non_null(js_rig_stream(rig, "S"));
    assert_null(js_rig_request(rig, "s.x", NULL, "stray")); /* it listens to nobody's subject yet */
    js_rig_advance(rig, UINT64_C(12000) * MS);
    struct rb_js_requests *requests = &js_rig_js_account(rig)->requests;
    assert_int_equal(requests->transfer_count, 0);
    assert_null(js_rig_stream(rig, "S"));
    free(archive.bytes);
}

/* Takes `old`; the archive as it is sent. */
static struct archive framed(struct old_archive *old)
{
    struct archive archive = { malloc(2 * old->tar.len + 64), 0 };
    struct rb_slice left = rb_out_slice(&old->tar);
    assert_non_null(archive.bytes);
    struct rb_writer out = rb_writer_over(archive.bytes, 2 * old->tar.len + 64);
    rb_s2_write_head(&out);
    while (left.len > 0) {
        size_t len = left.len < 5000 ? left.len : 5000;
        rb_s2_write_block(&out, rb_slice_of(left.ptr, len));
        left = rb_slice_of(left.ptr + len, left.len - len);
    }
    archive.len = rb_writer_len(&out);
    old_archive_free(old);
    return archive;
}

/* What one message per subject removed is still in the blocks, and what was deleted must not take the place of what is there. */
TEST(archives_of_version_1)
{
    struct js_rig *rig = *state;
    struct old_archive old;
    char subject[128];
    old_archive_begin(&old, "S");
    old_archive_block(&old, 1);
    for (uint64_t seq = 1; seq <= 3000; seq++) {
        char name[16], body[16];
        (void)snprintf(name, sizeof(name), "s.%d", (int)(seq % 3));
        (void)snprintf(body, sizeof(body), "%d", (int)seq);
        old_archive_record(&old, seq, seq * 1000, name,
                           seq == 2996 ? "NATS/1.0\r\nA: b\r\n\r\n" : NULL, body);
    }
    old_archive_record(&old, 2999 | OLD_REMOVES, 1, "", NULL, "");
    old_archive_block_end(&old);
    old_archive_index(&old, 3, 2996, 3001, (const uint64_t[]){ 2997, 2999, 3001, 0 });
    old_archive_end(&old);
    struct archive archive = framed(&old);
    begin_restore_as(rig,
                     "\"subjects\":[\"s.>\"],\"max_msgs_per_subject\":1,\"deny_delete\":true,"
                     "\"deny_purge\":true",
                     subject);
    const char *end = finish_restore(rig, subject, &archive, 3000);
    assert_non_null(strstr(end, "\"deny_delete\":true"));
    assert_non_null(
        strstr(js_rig_request(rig, "$JS.API.STREAM.INFO.S", NULL, "{\"deleted_details\":true}"),
               "\"messages\":3,"));
    assert_non_null(
        strstr(js_rig_request(rig, "$JS.API.STREAM.INFO.S", NULL, "{\"deleted_details\":true}"),
               "\"deleted\":[2997,2999,3001]"));
    assert_non_null(strstr(js_rig_request(rig, "$JS.API.STREAM.MSG.GET.S", NULL, "{\"seq\":2996}"),
                           "\"hdrs\":"));
    assert_non_null(strstr(js_rig_request(rig, "s.x", NULL, "new"), "\"seq\":3002}"));
    free(archive.bytes);
}

/* Limits of a mirror are set at the end as well, and that is no update to those who watch. */
TEST(mirrors_of_version_1)
{
    struct js_rig *rig = *state;
    struct old_archive old;
    char subject[128];
    js_rig_listen(rig, "$JS.EVENT.ADVISORY.STREAM.UPDATED.S");
    old_archive_begin(&old, "S");
    old_archive_block(&old, 1);
    for (uint64_t seq = 1; seq <= 10; seq++) {
        old_archive_record(&old, seq, seq, "o.x", NULL, "m");
    }
    old_archive_record(&old, 9 | OLD_REMOVES, 1, "", NULL, "");
    old_archive_block_end(&old);
    old_archive_end(&old);
    struct archive archive = framed(&old);
    begin_restore_as(rig, "\"mirror\":{\"name\":\"O\"},\"max_msgs\":3", subject);
    const char *end = finish_restore(rig, subject, &archive, 3000);
    assert_non_null(strstr(end, "\"messages\":3,"));
    assert_non_null(strstr(end, "\"first_seq\":7,"));
    assert_int_equal(js_rig_heard(rig, "$JS.EVENT.ADVISORY.STREAM.UPDATED.S"), 0);
    struct rb_js_error error;
    assert_true(
        js_rig_update(rig, "{\"name\":\"S\",\"mirror\":{\"name\":\"O\"},\"max_msgs\":2}", &error));
    js_rig_settle(rig);
    assert_int_equal(js_rig_heard(rig, "$JS.EVENT.ADVISORY.STREAM.UPDATED.S"), 1);
    free(archive.bytes);
}

/* What expired between backup and restore leaves its markers when all is there, not between the messages. */
TEST(expiry_waits)
{
    struct js_rig *rig = *state;
    struct old_archive old;
    char subject[128];
    old_archive_begin(&old, "S");
    old_archive_block(&old, 1);
    for (uint64_t seq = 1; seq <= 300; seq++) {
        char name[16];
        (void)snprintf(name, sizeof(name), "s.%d", (int)(seq % 3));
        old_archive_record(&old, seq, 1000000000 + seq, name,
                           seq == 300 ? "NATS/1.0\r\nNats-TTL: never\r\n\r\n" : NULL, "m");
    }
    old_archive_block_end(&old);
    old_archive_end(&old);
    struct archive archive = framed(&old);
    begin_restore_as(rig,
                     "\"subjects\":[\"s.>\"],\"max_age\":1000000000,"
                     "\"subject_delete_marker_ttl\":1000000000",
                     subject);
    const char *end = finish_restore(rig, subject, &archive, 400);
    assert_null(strstr(end, "error"));
    js_rig_advance(rig, 500 * MS);
    const char *info =
        js_rig_request(rig, "$JS.API.STREAM.INFO.S", NULL, "{\"subjects_filter\":\">\"}");
    if (strstr(info, "\"subjects\":{\"s.0\":1,\"s.1\":1,\"s.2\":1}") == NULL) {
        fail_msg("%s", info);
    }
    free(archive.bytes);
}

/* Messages of an archive are not new: nobody gets them republished, and schedules among them wait until all of it is there. */
TEST(archives_are_not_news)
{
    struct js_rig *rig = *state;
    static const char config[] = "\"subjects\":[\"s.>\"],\"allow_msg_schedules\":true,"
                                 "\"republish\":{\"src\":\"s.>\",\"dest\":\"live.>\"}";
    char status[128], subject[128], json[256];
    (void)snprintf(json, sizeof(json), "{\"name\":\"S\",%s}", config);
    js_rig_listen(rig, "live.>");
    js_rig_make(rig, json);
    js_rig_publish(rig, "s.schedule", NULL,
                   "Nats-Schedule: @every 1s\r\nNats-Schedule-Target: s.target\r\n", "x");
    for (int i = 0; i < 100; i++) {
        js_rig_publish(rig, "s.plain", NULL, NULL, "x");
    }
    js_rig_settle(rig);
    assert_int_equal(js_rig_heard(rig, "live.plain"), 100);
    struct archive archive = take_snapshot(rig, true, status);
    assert_true(js_rig_delete(rig, "S", NULL));
    js_rig_advance(rig, UINT64_C(2000) * MS);
    begin_restore_as(rig, config, subject);
    const char *end = finish_restore(rig, subject, &archive, 400);
    assert_null(strstr(end, "error"));
    assert_int_equal(js_rig_heard(rig, "live.plain"), 0);
    js_rig_advance(rig, UINT64_C(2000) * MS);
    assert_true(js_rig_heard(rig, "live.target") > 0);
    free(archive.bytes);
}

/* A stream that refuses new messages keeps what exceeds its limits, and gets it back from a backup. */
TEST(full_streams_come_back)
{
    struct js_rig *rig = *state;
    static const char config[] = "\"subjects\":[\"s.>\"],\"discard\":\"new\",\"max_msgs\":4";
    char status[128], subject[128], json[128];
    js_rig_make(rig, "{\"name\":\"S\",\"subjects\":[\"s.>\"],\"discard\":\"new\"}");
    for (int i = 0; i < 10; i++) {
        js_rig_publish(rig, "s.x", NULL, NULL, "message");
    }
    js_rig_settle(rig);
    (void)snprintf(json, sizeof(json), "{\"name\":\"S\",%s}", config);
    assert_true(js_rig_update(rig, json, NULL));
    struct archive archive = take_snapshot(rig, true, status);
    assert_true(js_rig_delete(rig, "S", NULL));
    begin_restore_as(rig, config, subject);
    assert_non_null(strstr(finish_restore(rig, subject, &archive, 3000), "\"messages\":10,"));
    assert_non_null(strstr(js_rig_request(rig, "s.x", NULL, "more"), "maximum messages exceeded"));
    free(archive.bytes);
}

/* Files as somebody packed them, in a folder: the blocks backwards, the stream's configuration last. */
static struct archive packed_again(int blocks, size_t body_len)
{
    char body[4096];
    memset(body, 'm', body_len);
    body[body_len] = '\0';
    static const char meta[] = "{\"Created\":\"2024-01-01T00:00:00Z\",\"name\":\"S\"}";
    struct old_archive old;
    old_archive_begin(&old, "S");
    old.tar.len = 0;
    old_archive_file(&old, "S/._meta.inf", RB_S("attributes"));
    old_archive_file(&old, "S/obs/c/o.dat", RB_S("\x16\x02\x02\x02\x02\x02\0\0"));
    old_archive_file(&old, "S/obs/c/meta.inf",
                     RB_S("{\"durable_name\":\"c\",\"ack_policy\":\"explicit\"}"));
    for (int block = blocks; block > 0; block--) {
        char name[32];
        old_archive_block(&old, (uint32_t)block);
        for (uint64_t i = 0; i < 30; i++) {
            uint64_t seq = (uint64_t)(block - 1) * 30 + i + 1;
            old_archive_record(&old, seq, seq * 1000, "s.x", NULL, body);
        }
        (void)snprintf(name, sizeof(name), "S/msgs/%d.blk", block);
        old_archive_file(&old, name, rb_out_slice(&old.file));
    }
    old_archive_file(&old, "S/meta.inf", rb_slice_of(meta, sizeof(meta) - 1));
    old_archive_end(&old);
    return framed(&old);
}

TEST(archives_in_any_order)
{
    struct js_rig *rig = *state;
    char subject[128];
    struct archive archive = packed_again(12, 20);
    begin_restore(rig, subject);
    const char *end = finish_restore(rig, subject, &archive, 2000);
    if (strstr(end, "\"messages\":360,") == NULL) {
        fail_msg("%s", end);
    }
    assert_non_null(strstr(js_rig_request(rig, "$JS.API.CONSUMER.INFO.S.c", NULL, ""),
                           "\"ack_floor\":{\"consumer_seq\":2,\"stream_seq\":2}"));
    assert_true(js_rig_delete(rig, "S", NULL));
    archive.len -= 600; /* without its end */
    begin_restore(rig, subject);
    end = finish_restore(rig, subject, &archive, 100000);
    assert_non_null(strstr(end, "restore failed: unexpected EOF"));
    free(archive.bytes);
}

enum { KEYS = 3000 };

static void put_keys(struct js_rig *rig, const char *headers, int version)
{
    for (int i = 0; i < KEYS; i++) {
        char subject[32], body[128];
        (void)snprintf(subject, sizeof(subject), "s.%d", i * (version == 0 ? 1 : 7) % KEYS);
        (void)snprintf(body, sizeof(body), "%100d", version);
        js_rig_publish(rig, subject, NULL, headers, body);
    }
    js_rig_settle(rig);
}

static void begin_with_bucket(struct js_rig *rig, const char *config)
{
    char json[256];
    (void)snprintf(json, sizeof(json), "{\"name\":\"S\",\"subjects\":[\"s.>\"],%s}", config);
    js_rig_make(rig, json);
    put_keys(rig, NULL, 0);
    begin_snapshot(rig);
    js_rig_advance(rig, 10 * MS);
}

TEST(rewritten_keys_are_saved)
{
    static const char *const forms[][2] = {
        { "\"max_msgs_per_subject\":1", NULL },
        { "\"max_msgs_per_subject\":2,\"compression\":\"s2\"", NULL },
        { "\"max_msgs_per_subject\":1,\"storage\":\"memory\"", NULL },
        { "\"max_msgs\":3000", NULL },
        { "\"allow_rollup_hdrs\":true", "Nats-Rollup: sub\r\n" },
        { "\"allow_rollup_hdrs\":true", "Nats-Rollup: all\r\n" },
    };
    struct js_rig *rig = *state;
    char status[128], subject[128];
    for (size_t i = 0; i < sizeof(forms) / sizeof(forms[0]); i++) {
        begin_with_bucket(rig, forms[i][0]);
        put_keys(rig, forms[i][1], 1);
        put_keys(rig, forms[i][1], 2);
        const struct archive archive = receive_snapshot(rig, true, status);
        assert_string_equal(status, "NATS/1.0 204\r\n\r\n");
        assert_true(js_rig_delete(rig, "S", NULL));
        begin_restore(rig, subject);
        const char *const end = finish_restore(rig, subject, &archive, 20000);
        assert_non_null(strstr(end, "\"last_seq\":3000,"));
        assert_non_null(strstr(end, "\"num_subjects\":3000,"));
        assert_true(js_rig_delete(rig, "S", NULL));
        free(archive.bytes);
    }
}

/* An erased value is in no backup. That fails only if the key lives on. */
TEST(erased_values_are_not_saved)
{
    struct js_rig *rig = *state;
    char status[128];
    for (int lives = 0; lives < 2; lives++) {
        begin_with_bucket(rig, "\"max_msgs_per_subject\":2");
        assert_non_null(js_rig_request(rig, lives ? "s.2999" : "s.0", NULL, "new"));
        assert_non_null(js_rig_request(rig, "$JS.API.STREAM.MSG.DELETE.S", NULL, "{\"seq\":3000}"));
        const struct archive archive = receive_snapshot(rig, true, status);
        assert_non_null(strstr(status, lives ? "500 messages were replaced" : "204"));
        assert_null(memmem(archive.bytes, archive.len, "s.2999", 6));
        assert_true(js_rig_delete(rig, "S", NULL));
        free(archive.bytes);
    }
}

static bool has_files(struct js_rig *rig, const char *directory)
{
    const char *name;
    for (uint32_t i = 0; (name = rb_sim_disk_name(rig->disk, i)) != NULL; i++) {
        if (strncmp(name, directory, strlen(directory)) == 0 && name[strlen(directory)] == '/') {
            return true;
        }
    }
    return false;
}

/* The files that wait to be sorted are gone after a crash, and with the server when it ends meanwhile. */
TEST(sorting_is_cut)
{
    struct js_rig *rig = *state;
    struct archive archive = packed_again(12, 4000);
    for (int round = 0; round < 2; round++) {
        char subject[128];
        begin_restore(rig, subject);
        for (size_t at = 0; at < archive.len / 2; at += 20000) {
            js_rig_publish_bytes(rig, subject, "ack", 0, rb_slice_of(archive.bytes + at, 20000));
            js_rig_advance(rig, 20 * MS);
        }
        uint64_t group = rig->js->states->next_group - 1;
        char directory[RB_JS_DIRECTORY_MAX];
        rb_js_store_directory(group, directory);
        assert_true(has_files(rig, directory));
        if (round == 0) {
            js_rig_cut(rig, true);
        } else {
            js_rig_close(rig);
        }
        js_rig_open(rig);
        js_rig_settle(rig);
        assert_false(has_files(rig, directory));
        assert_null(js_rig_stream(rig, "S"));
    }
    free(archive.bytes);
}
