/* Which acks, pulls and answers to flow control are minimal, and which consumer they name. */
#include <stdio.h>
#include <string.h>

#include "core/account/exempt_form.h"
#include "test.h"

#define ACK "$JS.ACK.S.C.1.1.1.1.0"
#define FLOW "$JS.FC.S.C.abcd"
#define PULL "$JS.API.CONSUMER.MSG.NEXT.S.C"
#define EACH_TEXT(text, ...)                                                                       \
    for (const char *const *text = (const char *const[]){ __VA_ARGS__, NULL }; *text != NULL;      \
         text++)

static bool is_minimal(const char *subject, const char *reply, const char *headers,
                       const char *body)
{
    char payload[512];
    (void)snprintf(payload, sizeof(payload), "%s%s", headers, body);
    return rb_exempt_is_minimal(&(struct rb_published){ .subject = rb_slice_text(subject),
                                                        .reply = rb_slice_text(reply),
                                                        .payload = rb_slice_text(payload),
                                                        .header_len = (uint32_t)strlen(headers) });
}

static void expect_minimal(bool wanted, const char *subject, const char *body)
{
    if (is_minimal(subject, "", "", body) != wanted) {
        fail_msg("%s with '%s' is %s", subject, body, wanted ? "not minimal" : "minimal");
    }
}

TEST(each_form_of_subject_names_its_consumer)
{
    const uint64_t consumer = rb_exempt_consumer_of(RB_S(ACK));
    EACH_TEXT (subject, "$JS.ACK.S.C.2.9.8.7.6", "$JS.ACK.hub.hash.S.C.1.1.1.1.0",
               "$JS.ACK._.hash.S.C.1.1.1.1.0.x", FLOW, "$JS.FC.hub.hash.S.C.abcd", PULL,
               "$JS.hub.API.CONSUMER.MSG.NEXT.S.C") {
        assert_int_equal(rb_exempt_consumer_of(rb_slice_text(*subject)), consumer);
    }
    EACH_TEXT (subject, "$JS.ACK.S.C", "$JS.ACK.S.C.1.1.1.1.0.x", "$JS.ACK.", "$JS.FC.S.C",
               "$JS.API.CONSUMER.INFO.S.C", "S.C") {
        assert_int_equal(rb_exempt_consumer_of(rb_slice_text(*subject)), 0);
        expect_minimal(false, *subject, "");
    }
    assert_int_not_equal(rb_exempt_consumer_of(RB_S("$JS.ACK.T.C.1.1.1.1.0")), consumer);
    assert_int_not_equal(rb_exempt_consumer_of(RB_S("$JS.ACK.S.C.T.D.1.1.1.1.0")), consumer);
}

TEST(a_minimal_subject_has_no_further_text)
{
    EACH_TEXT (subject, ACK, "$JS.ACK.hub.hash.S.C.1.2.3.18446744073709551615.0", FLOW,
               "$JS.FC.hub.hash.S.C.abcd", PULL, "$JS.hub.API.CONSUMER.MSG.NEXT.S.C") {
        expect_minimal(true, *subject, "");
    }
    EACH_TEXT (subject, "$JS.ACK.S.C.text.1.1.1.0", "$JS.ACK.S.C.1.1.1.1.0@text",
               "$JS.ACK.S.C.1.1.1.1x1.0", "$JS.ACK.S.C.1.1.1.100000000000000000000.0",
               "$JS.ACK.hub.hash.S.C.1.1.1.1.0.1", "$JS.FC.S.C.abcde",
               "$JS.FC.hub.hash.S.C.abcd.x") {
        expect_minimal(false, *subject, "");
    }
}

TEST(the_names_of_a_minimal_message_share_one_bound)
{
    char reply[RB_EXEMPT_NAMES_BYTES_MAX + 2] = { 0 };
    memset(reply, 'r', RB_EXEMPT_NAMES_BYTES_MAX + 1);
    EACH_TEXT (subject, ACK, FLOW, PULL) {
        assert_false(is_minimal(*subject, reply, "", ""));
        assert_true(is_minimal(*subject, reply + 1, "", ""));
    }
    EACH_TEXT (subject, "$JS.ACK.a.b.S.C.1.1.1.1.0", "$JS.FC.a.b.S.C.abcd",
               "$JS.hub.API.CONSUMER.MSG.NEXT.S.C") {
        assert_false(is_minimal(*subject, reply + 4, "", ""));
        assert_true(is_minimal(*subject, reply + 5, "", ""));
    }
}

TEST(a_minimal_message_has_no_header)
{
    assert_true(is_minimal(ACK, "", "NATS/1.0\r\n\r\n", "+ACK"));
    EACH_TEXT (headers, "NATS/1.0\r\na: b\r\n\r\n", "NATS/1.0 text\r\n\r\n", "some texts\r\n") {
        assert_false(is_minimal(ACK, "", *headers, "+ACK"));
    }
}

TEST(a_minimal_ack_is_a_verb_with_its_options)
{
    EACH_TEXT (body, "+ACK", "+OK", "+WPI", "+TERM", "-NAK", "-NAK 1m30s",
               "-NAK {\"delay\": 5000000000}", "+NXT", "+NXT 5", "+NXT {\"batch\":5}") {
        expect_minimal(true, ACK, *body);
    }
    EACH_TEXT (body, "text", "5", "{}", "+ACKtext", "+ACK ", "+ACK 5", "+WPI {}", "+TERM reason",
               "-NAK text", "-NAK 1s2s3s4s5s6s7s8s9s10s", "-NAK {\"delay\":\"text\"}", "+NXT text",
               "+NXT 5s") {
        expect_minimal(false, ACK, *body);
    }
    expect_minimal(false, FLOW, "+ACK");
}

TEST(a_minimal_pull_has_each_known_field_at_most_once)
{
    expect_minimal(
        true, PULL,
        "{\"expires\":1,\"batch\":2,\"max_bytes\":3,\"no_wait\":false,\"idle_heartbeat\":4,"
        "\"min_pending\":null,\"min_ack_pending\":5,\"priority\":6,\"group\":\"sixteen-bytes-16\","
        "\"id\":\"0123456789ABCDEFGHIJKL\"}");
    EACH_TEXT (body, "500", "{}", "{\"batch\": 1, \"expires\": 4999900000}") {
        expect_minimal(true, PULL, *body);
    }
    EACH_TEXT (body, "5text", "{", "{,}", "{text}", "{\"batch\"}", "{\"batch\":}",
               "{\"batch\":1}text", "{\"batch\":1,}", "{\"text\":1}", "{\"batch\":\"text\"}",
               "{\"batch\":1,\"batch\":2}", "{\"batch\":100000000000000000000}",
               "{\"id\":\"0123456789ABCDEFGHIJKLM\"}", "{\"batch\":\t1}") {
        expect_minimal(false, PULL, *body);
    }
}
