/* A cluster restores a stream from its archive: all replicas get it, and what goes wrong leaves nothing behind. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "servers_ask.h"
#include "test.h"

#define SERVERS 3
#define MESSAGES 50
#define CHUNK 2000

struct world {
    struct seed seed;
    char failure[256];
    struct servers all;
    struct servers_asker asker;
    uint8_t *archive;
    size_t len;
    char chunks[256]; /* where they go */
};

static int begin(void **state)
{
    struct world *w = calloc(1, sizeof(*w));
    assert_non_null(w);
    seed_begin(&w->seed, 7, getenv("JS_RIG_LOG") != NULL, w->failure, &w->all.now_ns);
    servers_found(&w->asker, &w->all, &w->seed, SERVERS);
    for (uint32_t i = 0; i < SERVERS; i++) {
        js_rig_listen(&w->all.server[i].rig, "snap");
    }
    *state = w;
    return 0;
}

static int end(void **state)
{
    struct world *w = *state;
    servers_end(&w->all);
    free(w->archive);
    free(w);
    return 0;
}

TEST_FIXTURE(begin, end);

static void expect(struct world *w, const char *request, const char *body, const char *wanted)
{
    char subject[256];
    (void)snprintf(subject, sizeof(subject), "$JS.API.%s", request);
    servers_expect(&w->asker, subject, NULL, body, wanted);
}

/* A stream with messages and a consumer, and its archive; then the stream goes. */
static void take_archive(struct world *w)
{
    expect(w, "STREAM.CREATE.S",
           "{\"name\":\"S\",\"subjects\":[\"s.*\"],\"num_replicas\":3,\"max_msgs\":40}",
           "\"did_create\":true");
    for (uint32_t i = 0; i < MESSAGES; i++) {
        char body[400];
        memset(body, 'a' + (int)i % 26, sizeof(body));
        body[sizeof(body) - 1] = '\0';
        servers_expect(&w->asker, "s.a", NULL, body, "\"seq\":");
    }
    expect(w, "CONSUMER.CREATE.S.C",
           "{\"stream_name\":\"S\",\"config\":{\"name\":\"C\",\"durable_name\":\"C\"}}",
           "\"num_pending\":40");
    expect(w, "STREAM.SNAPSHOT.S", "{\"deliver_subject\":\"snap\"}", "\"state\":");
    struct js_rig *rig = &servers_stream_leader(&w->all, "S")->rig;
    const struct js_rig_message *chunk = NULL;
    for (uint32_t i = 0, seen = 0; i < 5000 && (chunk == NULL || chunk->len > 0); i++) {
        servers_run_for(&w->all, 1);
        chunk = js_rig_nth(rig, "snap", seen);
        if (chunk != NULL && chunk->len > chunk->header_len) {
            seen++;
            w->archive = realloc(w->archive, w->len + chunk->len);
            assert_non_null(w->archive);
            memcpy(w->archive + w->len, chunk->payload, chunk->len);
            w->len += chunk->len;
            js_rig_publish(rig, chunk->reply, NULL, NULL, "");
        } else if (chunk != NULL) {
            break; /* the end */
        }
    }
    assert_true(w->len > 0);
    expect(w, "STREAM.DELETE.S", "", "\"success\":true");
}

static void begin_restore(struct world *w)
{
    expect(w, "STREAM.RESTORE.S",
           "{\"config\":{\"name\":\"S\",\"subjects\":[\"s.*\"],\"num_replicas\":3,\"max_msgs\":40},"
           "\"state\":{}}",
           "\"deliver_subject\":");
    const char *at = strstr(w->asker.answer, "$JS.SNAPSHOT.RESTORE.S.");
    assert_non_null(at);
    (void)snprintf(w->chunks, sizeof(w->chunks), "%.*s", (int)strcspn(at, "\""), at);
}

/* Waits for the answer, which is empty while chunks are taken. */
static const char *send_chunk(struct world *w, struct rb_slice chunk)
{
    static uint32_t count;
    char to[32];
    (void)snprintf(to, sizeof(to), "in.chunk.%u", ++count);
    for (uint32_t i = 0; i < SERVERS; i++) {
        if (w->all.server[i].serves) {
            server_wake(&w->all.server[i]);
            js_rig_publish_bytes(&w->all.server[i].rig, w->chunks, to, 0, chunk);
        }
    }
    for (uint32_t ms = 0; ms < 5000; ms++) {
        servers_run_for(&w->all, 1);
        for (uint32_t i = 0; i < SERVERS; i++) {
            const struct js_rig_message *message = js_rig_nth(&w->all.server[i].rig, to, 0);
            if (message != NULL) {
                return message->body;
            }
        }
    }
    return NULL;
}

TEST(comes_back)
{
    struct world *w = *state;
    take_archive(w);
    begin_restore(w);
    expect(w, "STREAM.CREATE.T", "{\"name\":\"T\",\"subjects\":[\"s.a\"]}", "\"err_code\":10065");
    for (size_t at = 0; at < w->len; at += CHUNK) {
        size_t len = w->len - at < CHUNK ? w->len - at : CHUNK;
        assert_string_equal(send_chunk(w, rb_slice_of(w->archive + at, len)), "");
    }
    expect(w, "STREAM.UPDATE.S", "{\"name\":\"S\"}", "\"err_code\":10226");
    const char *answer = send_chunk(w, RB_S(""));
    assert_non_null(answer);
    assert_non_null(strstr(answer, "\"subjects\":[\"s.*\"]"));
    assert_non_null(strstr(answer, "\"messages\":40,"));
    expect(w, "CONSUMER.INFO.S.C", "", "\"num_pending\":40");
    servers_expect(&w->asker, "s.b", NULL, "new", "\"seq\":51");
    servers_run_for(&w->all, 500);
    for (uint32_t i = 0; i < SERVERS; i++) {
        struct rb_msgstore_state replica;
        rb_msgstore_state(js_rig_stream(&w->all.server[i].rig, "S")->store, &replica);
        assert_int_equal(replica.messages, 40);
        assert_int_equal(replica.last_seq, 51);
    }
}

static void expect_none(struct world *w)
{
    expect(w, "STREAM.NAMES", "", "\"streams\":null");
    for (uint32_t i = 0; i < SERVERS; i++) {
        assert_null(js_rig_stream(&w->all.server[i].rig, "S"));
    }
}

TEST(damaged)
{
    struct world *w = *state;
    begin_restore(w);
    (void)send_chunk(w, RB_S("no archive"));
    const char *answer = send_chunk(w, RB_S(""));
    assert_non_null(answer);
    assert_non_null(strstr(answer, "\"err_code\":10062"));
    begin_restore(w); /* the name is free */
    assert_non_null(strstr(send_chunk(w, RB_S("")), "\"err_code\":10062"));
    servers_run_for(&w->all, 3000);
    expect_none(w);
}

/* The client stops, or the server that restores does. */
TEST(abandoned)
{
    struct world *w = *state;
    begin_restore(w);
    servers_run_for(&w->all, 11000);
    expect_none(w);
    take_archive(w);
    begin_restore(w);
    assert_string_equal(send_chunk(w, rb_slice_of(w->archive, CHUNK)), "");
    server_crash(servers_stream_leader(&w->all, "S"), true);
    servers_run_for(&w->all, 8000);
    expect_none(w);
}

/* Replicas of the stream that had the name before may still be there: their end takes no answer away. */
TEST(names_are_used_again)
{
    struct world *w = *state;
    for (uint32_t i = 0; i < 60; i++) {
        expect(w, "STREAM.CREATE.S", "{\"name\":\"S\",\"num_replicas\":3}", "\"did_create\":true");
        servers_run_for(&w->all, seed_below(&w->seed, 50));
        expect(w, "STREAM.DELETE.S", "", "\"success\":true");
    }
}
