/* Requests about streams of a cluster: what the server that leads the meta group validates, and what the leader of a stream answers. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/deliver/service.h"
#include "js/api/api_inside.h"
#include "js/meta/meta.h"
#include "js_rig.h"
#include "proto/header.h"
#include "test.h"

#define CREATE(name, rest) "{\"name\":\"" name "\"" rest "}"

static int begin(void **state)
{
    struct js_rig *rig = malloc(sizeof(*rig));
    assert_non_null(rig);
    js_rig_init(rig, 5);
    rig->settings.cluster = RB_S("C");
    js_rig_cluster(rig);
    js_rig_open(rig);
    js_rig_lead(rig);
    js_rig_advance(rig, UINT64_C(1100000000)); /* until it is known as a member */
    *state = rig;
    return 0;
}

TEST_FIXTURE(begin, js_rig_free);

static void expect(struct js_rig *rig, const char *request, const char *body, const char *wanted)
{
    char subject[256];
    (void)snprintf(subject, sizeof(subject), "$JS.API.%s", request);
    js_rig_expect(rig, subject, NULL, body, wanted);
}

static void make(struct js_rig *rig, const char *request, const char *body)
{
    expect(rig, request, body, "\"did_create\":true");
}

/* A stream is proposed, made, answered by its leader, and deleted for good. */
TEST(lives)
{
    struct js_rig *rig = *state;
    make(rig, "STREAM.CREATE.S", CREATE("S", ",\"subjects\":[\"s.*\"]"));
    const char *again = js_rig_request(rig, "$JS.API.STREAM.CREATE.S", NULL,
                                       CREATE("S", ",\"subjects\":[\"s.*\"]"));
    assert_non_null(again);
    assert_non_null(strstr(again, "\"config\":{\"name\":\"S\""));
    assert_null(strstr(again, "did_create"));
    expect(rig, "STREAM.INFO.S", "", "\"cluster\":{\"name\":\"C\",\"leader\":\"rig\"}");
    js_rig_publish(rig, "s.a", NULL, NULL, "1");
    js_rig_settle(rig);
    expect(rig, "STREAM.INFO.S", "", "\"messages\":1");
    expect(rig, "STREAM.UPDATE.S", CREATE("S", ",\"subjects\":[\"s.*\",\"t\"]"),
           "\"subjects\":[\"s.*\",\"t\"]");
    expect(rig, "STREAM.INFO.S", "", "\"subjects\":[\"s.*\",\"t\"]");
    expect(rig, "STREAM.DELETE.S", "", "\"success\":true");
    expect(rig, "STREAM.INFO.S", "", "10059");
    expect(rig, "STREAM.DELETE.S", "", "10059");
    make(rig, "STREAM.CREATE.S", CREATE("S", ",\"subjects\":[\"u\"]"));
    expect(rig, "STREAM.INFO.S", "", "\"messages\":0");
}

TEST(refused)
{
    static const struct {
        const char *request, *body, *wanted;
    } cases[] = {
        { "STREAM.CREATE.S", CREATE("S", ",\"subjects\":[\"other\"]"), "\"err_code\":10058" },
        { "STREAM.CREATE.T", CREATE("T", ",\"subjects\":[\"s.x\"]"), "\"err_code\":10065" },
        { "STREAM.CREATE.T", CREATE("T", ",\"num_replicas\":3"),
          "no suitable peers for placement" },
        { "STREAM.CREATE.T", CREATE("T", ",\"num_replicas\":6"), "maximum replicas is 5" },
        { "STREAM.CREATE.T", CREATE("T", ",\"placement\":{\"tags\":[\"x\"]}"),
          "tags not matched ['x']" },
        { "STREAM.CREATE.T", CREATE("T", ",\"placement\":{\"cluster\":\"x\"}"), "10005" },
        { "STREAM.CREATE.T", CREATE("T", ",\"max_bytes\":2000"), "\"err_code\":10047" },
        { "STREAM.CREATE.T", CREATE("T", ",\"sealed\":true"), "can not be sealed" },
        { "STREAM.CREATE.M", "{\"name\":\"M\",\"max_msg_size\":5,\"mirror\":{\"name\":\"S\"}}",
          "\"err_code\":10030" },
        { "STREAM.UPDATE.S", CREATE("S", ",\"storage\":\"memory\""),
          "can not change storage type" },
        { "STREAM.UPDATE.S", CREATE("S", ",\"subjects\":[\"r\"]"), "\"err_code\":10065" },
        { "STREAM.UPDATE.S", CREATE("S", ",\"num_replicas\":2"), "\"err_code\":10005" },
        { "STREAM.UPDATE.M", CREATE("M", ",\"storage\":\"memory\",\"num_replicas\":2"),
          "\"err_code\":10005" },
        { "STREAM.UPDATE.X", CREATE("X", ""), "\"err_code\":10059" },
        { "STREAM.PEER.REMOVE.S", "", "\"err_code\":10003" },
        { "STREAM.PEER.REMOVE.S", "{\"peer\":\"x\"}", "\"err_code\":10040" },
        { "STREAM.PEER.REMOVE.S", "{\"peer\":\"rig\"}", "\"err_code\":10075" },
        { "CONSUMER.LIST.X", "", "\"limit\":256,\"consumers\":[]}" },
        { "CONSUMER.NAMES.X", "", "\"err_code\":10059" },
        { "STREAM.CANCEL_MOVE.S", "", "\"err_code\":10129" },
        { "STREAM.LEADER.STEPDOWN.X", "", "\"err_code\":10059" },
        { "CONSUMER.LEADER.STEPDOWN.S.X", "", "\"err_code\":10014" },
        { "CONSUMER.INFO.X.Y", "", "\"err_code\":10059" },
    };
    struct js_rig *rig = *state;
    rig->limits.max_storage = 2500;
    js_rig_accounts_changed(rig);
    make(rig, "STREAM.CREATE.S",
         CREATE("S", ",\"subjects\":[\"s.*\"],\"max_bytes\":1000,\"max_msg_size\":10"));
    make(rig, "STREAM.CREATE.R", CREATE("R", ",\"subjects\":[\"r\"]"));
    make(rig, "STREAM.CREATE.M", CREATE("M", ",\"storage\":\"memory\""));
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        expect(rig, cases[i].request, cases[i].body, cases[i].wanted);
    }
    expect(rig, "STREAM.LEADER.STEPDOWN.S", "", "\"success\":true");
    rig->limits.max_streams = 3;
    js_rig_accounts_changed(rig);
    expect(rig, "STREAM.CREATE.T", CREATE("T", ""), "\"err_code\":10027");
}

/* Two requests that come at once are validated one after the other. */
TEST(undecided)
{
    struct js_rig *rig = *state;
    js_rig_listen(rig, "in.*");
    js_rig_publish(rig, "$JS.API.STREAM.CREATE.S", "in.0", NULL, CREATE("S", ""));
    js_rig_publish(rig, "$JS.API.STREAM.CREATE.S", "in.1", NULL,
                   CREATE("S", ",\"subjects\":[\"x\"]"));
    js_rig_publish(rig, "$JS.API.STREAM.CREATE.T", "in.2", NULL,
                   CREATE("T", ",\"subjects\":[\"S\"]"));
    js_rig_publish(rig, "$JS.API.STREAM.CREATE.S", "in.3", NULL, CREATE("S", ""));
    js_rig_advance(rig, UINT64_C(1000000000));
    static const char *const wanted[] = { "did_create", "10058", "10065", "\"config\"" };
    for (uint32_t i = 0; i < 4; i++) {
        char to[8];
        (void)snprintf(to, sizeof(to), "in.%u", i);
        assert_int_equal(js_rig_heard(rig, to), 1);
        if (strstr(js_rig_nth(rig, to, 0)->body, wanted[i]) == NULL) {
            fail_msg("%u: %s", i, js_rig_nth(rig, to, 0)->body);
        }
    }
}

TEST(listed)
{
    struct js_rig *rig = *state;
    expect(rig, "STREAM.NAMES", "", "\"total\":0,\"offset\":0,\"limit\":1024,\"streams\":null}");
    expect(rig, "STREAM.LIST", "", "\"total\":0,\"offset\":0,\"limit\":256,\"streams\":[]}");
    make(rig, "STREAM.CREATE.b", CREATE("b", ",\"subjects\":[\"b\"],\"max_bytes\":100"));
    make(rig, "STREAM.CREATE.a", CREATE("a", ",\"subjects\":[\"a.*\"]"));
    make(rig, "STREAM.CREATE.c", CREATE("c", ",\"subjects\":[\"a\"],\"storage\":\"memory\""));
    js_rig_publish(rig, "b", NULL, NULL, "1");
    js_rig_settle(rig);
    expect(rig, "STREAM.NAMES", "",
           "\"total\":3,\"offset\":0,\"limit\":1024,\"streams\":[\"a\",\"b\",\"c\"]}");
    expect(rig, "STREAM.NAMES", "{\"subject\":\"a.>\"}",
           "\"total\":1,\"offset\":0,\"limit\":1024,\"streams\":[\"a\"]}");
    expect(rig, "STREAM.NAMES", "{\"offset\":2}",
           "\"offset\":2,\"limit\":1024,\"streams\":[\"c\"]}");
    expect(rig, "STREAM.LIST", "{\"offset\":1}",
           "\"total\":3,\"offset\":1,\"limit\":256,\"streams\":[{\"config\":{\"name\":\"b\"");
    expect(rig, "INFO", "", "\"reserved_storage\":100,\"streams\":3,\"consumers\":0");
    assert_null(strstr(js_rig_request(rig, "$JS.API.INFO", NULL, ""), "\"storage\":0"));
    expect(rig, "STREAM.DELETE.a", "", "\"success\":true");
    expect(rig, "STREAM.NAMES", "", "\"streams\":[\"b\",\"c\"]}");
}

/* Consumers are the business of the stream's leader. */
TEST(consumers)
{
    struct js_rig *rig = *state;
    make(rig, "STREAM.CREATE.S", CREATE("S", ""));
    expect(rig, "CONSUMER.CREATE.S.C",
           "{\"stream_name\":\"S\",\"config\":{\"name\":\"C\",\"durable_name\":\"C\","
           "\"ack_policy\":\"explicit\",\"num_replicas\":1}}",
           "\"num_pending\":0,\"cluster\":{\"name\":\"C\",\"leader\":\"rig\"},\"ts\"");
    expect(rig, "CONSUMER.CREATE.S.D",
           "{\"stream_name\":\"S\",\"config\":{\"name\":\"D\",\"num_replicas\":3}}",
           "\"err_code\":10126");
    expect(rig, "CONSUMER.NAMES.S", "", "\"consumers\":[\"C\"]");
    expect(rig, "CONSUMER.LEADER.STEPDOWN.S.C", "", "\"success\":true");
    expect(rig, "STREAM.UPDATE.S", CREATE("S", ",\"consumer_limits\":{\"max_ack_pending\":5}"),
           "change to limits violates consumers: C");
    expect(rig, "INFO", "", "\"streams\":1,\"consumers\":1");
    expect(rig, "CONSUMER.DELETE.S.C", "", "\"success\":true");
}

/* Requests for other servers say who sent them, whatever the client wrote there. */
TEST(senders_are_named)
{
    static const char payload[] =
        "NATS/1.0\r\nNats-Request-Info: forged\r\nNats-Request-Info: again\r\n\r\nbody";
    struct js_rig *rig = *state;
    struct rb_msg msg = { .subject = RB_S("$JS.API.INFO"),
                          .payload = rb_slice_text(payload),
                          .header_len = sizeof(payload) - 5,
                          .sender = RB_S("{\"acc\":\"A\"}") };
    struct rb_msg named;
    struct rb_buf *buf = rb_service_name_sender(&rig->core, &msg, &named);
    assert_non_null(buf);
    struct rb_slice headers = rb_slice_of(named.payload.ptr, named.header_len);
    assert_true(rb_slice_equal(rb_header_get(headers, RB_S("Nats-Request-Info")), msg.sender));
    assert_int_equal(named.payload.len - named.header_len, 4);
    rb_buf_release(buf);
    msg.subject = RB_S("$JS.SNAPSHOT.RESTORE.S.x"); /* chunks */
    assert_null(rb_service_name_sender(&rig->core, &msg, &named));
    msg.subject = RB_S("orders");
    assert_null(rb_service_name_sender(&rig->core, &msg, &named));
    msg.subject = RB_S("$JS.API.INFO");
    msg.sender.len = 0;
    assert_null(rb_service_name_sender(&rig->core, &msg, &named));
}
