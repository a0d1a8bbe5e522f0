/* The meta group of one server: what it has decided is known to the home of the account, also after a restart; what it has not
 * decided vanishes. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "js/home/home.h"
#include "js/leader/leader.h"
#include "js/meta/meta_inside.h"
#include "js_rig.h"
#include "test.h"

static int begin(void **state)
{
    struct js_rig *rig = malloc(sizeof(*rig));
    js_rig_init(rig, 7);
    js_rig_cluster(rig);
    js_rig_open(rig);
    *state = rig;
    return 0;
}

TEST_FIXTURE(begin, js_rig_free);

struct change {
    struct rb_js_proposal proposal;
    bool done;
    enum rb_err err;
};

static void ended(struct rb_js_proposal *proposal, enum rb_err err)
{
    struct change *change = (struct change *)proposal;
    assert_false(change->done);
    change->done = true;
    change->err = err;
}

static enum rb_err propose(struct js_rig *rig, const char *json, struct change *change)
{
    char text[RB_DOC_ERROR_MAX];
    struct rb_arena *arena;
    assert_int_equal(rb_arena_create(4096, &arena), RB_OK);
    struct rb_js_meta_record *doc = rb_arena_take(arena, sizeof(*doc));
    if (!rb_doc_read(arena, &rb_js_meta_record_type, rb_slice_text(json), true, doc, text)) {
        fail_msg("%s", text);
    }
    *change = (struct change){ .proposal = { .done = ended } };
    enum rb_err err = rb_js_meta_propose(js_rig_js_account(rig), doc, &change->proposal);
    rb_arena_destroy(arena);
    return err;
}

static void decide(struct js_rig *rig, const char *json)
{
    struct change change;
    assert_int_equal(propose(rig, json, &change), RB_OK);
    js_rig_settle(rig);
    assert_true(change.done);
    assert_int_equal(change.err, RB_OK);
}

static const struct rb_js_assignment *find(struct js_rig *rig, const char *name)
{
    return rb_js_assignment_any(js_rig_js_account(rig), rb_slice_text(name));
}

#define RECORD(name, rest) "{\"config\":{\"name\":\"" name "\"},\"members\":[\"other\"]" rest "}"

TEST(decided)
{
    struct js_rig *rig = *state;
    struct change change;
    assert_true(rb_js_in_cluster(rig->js));
    js_rig_lead(rig);
    assert_int_equal(propose(rig, RECORD("S", ""), &change), RB_OK);
    assert_int_equal(find(rig, "S")->version, 0);
    assert_int_equal(propose(rig, RECORD("S", ""), &change), RB_ERR_BUSY);
    js_rig_settle(rig);
    const struct rb_js_assignment *assignment = find(rig, "S");
    uint64_t first = assignment->version;
    assert_true(first > 0);
    assert_int_equal(assignment->doc->number, first);
    assert_true(rb_slice_equal(assignment->doc->account, RB_S("A")));
    char again[256];
    (void)snprintf(again, sizeof(again), RECORD("S", ",\"preferred\":\"rig\",\"number\":%llu"),
                   (unsigned long long)first);
    decide(rig, again);
    assert_true(assignment->version > first);
    assert_int_equal(assignment->doc->number, first);
}

static void check_all(struct js_rig *rig, uint32_t count)
{
    char name[32];
    for (uint32_t i = 0; i < count; i++) {
        (void)snprintf(name, sizeof(name), "S%u", i);
        const struct rb_js_assignment *assignment = find(rig, name);
        assert_non_null(assignment);
        assert_true(assignment->version > 0 && assignment->doc->number > 0);
    }
}

/* More records than one turn takes, with a power loss, an orderly end and the end of the process. */
TEST(restarted)
{
    struct js_rig *rig = *state;
    uint64_t cluster = 0;
    js_rig_lead(rig);
    for (uint32_t i = 0; i < 300; i++) {
        char json[128];
        (void)snprintf(json, sizeof(json), RECORD("S%u", ""), i);
        decide(rig, json);
    }
    for (uint32_t i = 0; i < 3; i++) {
        struct rb_js_meta_status status;
        rb_js_feed_status(rig->feed, &status);
        assert_true(status.formed && status.leads && status.size == 1);
        assert_string_equal(status.leader, "rig");
        assert_true(cluster == 0 || status.cluster == cluster);
        cluster = status.cluster;
        if (i == 0) {
            js_rig_close(rig);
        } else {
            js_rig_cut(rig, i == 1);
        }
        js_rig_open(rig);
        js_rig_lead(rig);
        check_all(rig, 300);
    }
}

/* A server that does not lead has no say. */
TEST(refused)
{
    struct js_rig *rig = *state;
    struct change change;
    js_rig_lead(rig);
    js_rig_begin(rig);
    rb_js_close(rig->js);
    assert_false(rb_js_meta_leads(rig->js));
    assert_int_equal(propose(rig, RECORD("S", ""), &change), RB_ERR_LEADER);
    assert_null(find(rig, "S"));
}

/* Proposals are answered when the server ends, and count only if they were decided. */
TEST(unanswered)
{
    struct js_rig *rig = *state;
    struct change change;
    js_rig_lead(rig);
    decide(rig, RECORD("S0", ""));
    assert_int_equal(propose(rig, RECORD("S0", ",\"deleted\":true"), &change), RB_OK);
    assert_null(rb_js_assignment_find(js_rig_js_account(rig), RB_S("S0")));
    js_rig_cut(rig, true);
    assert_true(change.done);
    assert_int_equal(change.err, RB_ERR_LEADER);
    js_rig_open(rig);
    js_rig_lead(rig);
    assert_non_null(rb_js_assignment_find(js_rig_js_account(rig), RB_S("S0")));
}

/* Clients see neither the stream nor its messages, and servers are not counted by it. */
TEST(hidden)
{
    struct js_rig *rig = *state;
    js_rig_lead(rig);
    decide(rig, RECORD("S", ""));
    assert_int_equal(atomic_load(&rig->shared.streams), 0);
    assert_int_equal(atomic_load(&rig->shared.messages), 0);
    assert_int_equal(atomic_load(&rig->shared.storage), 0);
    js_rig_expect(rig, "$JS.API.STREAM.INFO._meta_", NULL, "", "10059");
    js_rig_expect(rig, "$JS.API.INFO", NULL, "", "\"storage\":0");
    for (const struct rb_list *at = rig->js->accounts.all.next; at != &rig->js->accounts.all;
         at = at->next) {
        const struct rb_js_account *account = RB_CONTAINER(at, struct rb_js_account, link);
        assert_true(!account->hidden ||
                    !account->enabled); /* /jsz leaves out what is not enabled */
    }
}

static void removed(struct rb_js_change *change, struct rb_js_stream *stream,
                    const struct rb_js_outcome *outcome)
{
    assert_int_equal(outcome->error.code, 0);
}

/* As after a snapshot: the stream has other records than this home was told of. */
TEST(rebuilt)
{
    struct js_rig *rig = *state;
    struct rb_js_change change = { .done = removed };
    js_rig_lead(rig);
    for (uint32_t i = 0; i < 100; i++) {
        char json[128];
        (void)snprintf(json, sizeof(json), RECORD("S%u", ""), i);
        decide(rig, json);
    }
    const struct rb_js_assignment *kept = find(rig, "S50");
    uint64_t version = kept->version;
    rb_js_stream_delete_message(rb_js_meta_stream(rig->js->meta), find(rig, "S7")->version, false,
                                &change);
    js_rig_settle(rig);
    assert_non_null(find(rig, "S7"));
    rb_js_meta_rebuild(rig->js);
    js_rig_advance(rig, 2000000000);
    assert_null(find(rig, "S7"));
    assert_ptr_equal(find(rig, "S50"), kept);
    assert_int_equal(kept->version, version);
    decide(rig, RECORD("S7", ""));
}

TEST_WITH(subjects, NULL, NULL)
{
    static const char *const names[][2] = { { "A", "S" }, { "$G", "a-b_c" }, { "x.y *>", "S%" } };
    uint8_t subject[RB_JS_RECORD_SUBJECT_MAX], text[RB_JS_RECORD_SUBJECT_MAX];
    static uint8_t longest[RB_JS_RECORD_SUBJECT_MAX];
    struct rb_slice account, stream;
    for (uint32_t i = 0; i < 3; i++) {
        size_t len =
            rb_js_record_subject(rb_slice_text(names[i][0]), rb_slice_text(names[i][1]), subject);
        assert_true(len > 0);
        assert_true(rb_js_record_names(rb_slice_of(subject, len), text, &account, &stream));
        assert_true(rb_slice_equal(account, rb_slice_text(names[i][0])));
        assert_true(rb_slice_equal(stream, rb_slice_text(names[i][1])));
    }
    assert_int_equal(
        rb_js_record_subject(rb_slice_of(longest, sizeof(longest)), RB_S("S"), subject), 0);
    static const char *const wrong[] = { "", "a", ".", "a.", ".a", "a.%4", "a.%4g", "%.a" };
    for (uint32_t i = 0; i < sizeof(wrong) / sizeof(wrong[0]); i++) {
        assert_false(rb_js_record_names(rb_slice_text(wrong[i]), text, &account, &stream));
    }
}

/* Facts of other servers are input: each part of it, and each changed byte, is read or refused. */
TEST_WITH(facts, NULL, NULL)
{
    static struct rb_js_facts good, read;
    static uint8_t bytes[RB_JS_FACTS_MAX];
    good.server.home_count = RB_SHARDS_MAX;
    good.server.incarnations[RB_SHARDS_MAX - 1] = 7;
    good.server.streams = 3;
    (void)snprintf(good.server.name, sizeof(good.server.name), "n1");
    memset(good.server.tags, 't', sizeof(good.server.tags) - 1);
    (void)snprintf(good.server.id, sizeof(good.server.id), "ID");
    good.complete = good.server.lame_duck = true;
    good.server.incomplete = 9;
    good.server.cluster[0] = 'C';
    good.server.protocol = good.server.version = RB_PROTOCOL_NEWEST;
    good.founders = (struct rb_js_founders){ .count = 2, .numbers = { 5, 6 } };
    size_t len = rb_js_facts_write(&good, bytes) - 1; /* the first byte is the note's kind */
    assert_int_equal(rb_js_facts_read(rb_slice_of(bytes + 1, len), &read), RB_OK);
    assert_int_equal(read.server.number, rb_js_server_number(RB_S("n1")));
    assert_int_equal(read.server.incarnations[RB_SHARDS_MAX - 1], 7);
    assert_int_equal(read.server.streams, 3);
    assert_string_equal(read.server.id, "ID");
    assert_string_equal(read.server.cluster, "C");
    assert_int_equal(read.founders.numbers[1], 6);
    assert_true(read.complete && read.server.lame_duck && !read.ends);
    assert_int_equal(read.server.incomplete, 9);
    assert_true(read.server.version == RB_PROTOCOL_NEWEST &&
                read.server.protocol == RB_PROTOCOL_NEWEST);
    for (size_t i = 0; i < len; i++) {
        uint8_t *copy = malloc(i + 1); /* so that a sanitizer sees its end */
        memcpy(copy, bytes + 1, i);
        assert_int_equal(rb_js_facts_read(rb_slice_of(copy, i), &read),
                         i == len - 41 || i == len - 1 /* those of 0.2.0 and 0.5.0 end there */
                             ? RB_OK
                             : RB_ERR_CORRUPT);
        free(copy);
        bytes[1 + i] ^= 0xff;
        (void)rb_js_facts_read(rb_slice_of(bytes + 1, len), &read);
        assert_true(read.founders.count <= RB_RAFT_MEMBERS_MAX &&
                    read.server.home_count <= RB_SHARDS_MAX);
        bytes[1 + i] ^= 0xff;
    }
    bytes[1 + len - 37] = 2;               /* what both 0.3.0 and 0.4.0 tell */
    const size_t lacks[] = { 41, 30, 21 }; /* in releases 0.2.0, 0.3.0 and 0.4.0 */
    for (size_t i = 0; i < _Countof(lacks); i++) {
        assert_int_equal(rb_js_facts_read(rb_slice_of(bytes + 1, len - lacks[i]), &read), RB_OK);
        assert_int_equal(read.server.protocol, 0);
        assert_string_equal(read.server.name, good.server.name);
    }
    bytes[1]++;
    assert_int_equal(rb_js_facts_read(rb_slice_of(bytes + 1, len), &read), RB_ERR_UNSUPPORTED);
}

TEST(a_cluster_that_was_never_raised_rises_at_once)
{
    struct js_rig *rig = *state;
    js_rig_lead(rig);
    rig->js->meta->identity.version = RB_PROTOCOL_0_2;
    js_rig_advance(rig, UINT64_C(3000000000));
    js_rig_close(rig);
    js_rig_open(rig);
    js_rig_lead(rig);
    assert_int_equal(rig->js->meta->identity.version, RB_PROTOCOL_NEWEST);
}
