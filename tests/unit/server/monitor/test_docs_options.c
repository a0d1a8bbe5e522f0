/* test_docs_options.c - options of monitoring documents in queries and JSON bodies. */
#include <stdio.h>
#include <string.h>

#include "docs_rig.h"
#include "test.h"

TEST_FIXTURE(set_up, tear_down);

/* Options of queries */

TEST(queries_are_refused_in_natss_words)
{
    static const struct {
        enum rb_monitor_doc kind;
        const char *query, *text;
    } cases[] = {
        { RB_DOC_CONNZ, "subs=x",
          "Error decoding boolean for 'subs': strconv.ParseBool: parsing \"x\": invalid syntax" },
        { RB_DOC_CONNZ, "auth=yes",
          "Error decoding boolean for 'auth': strconv.ParseBool: parsing \"yes\": invalid syntax" },
        { RB_DOC_CONNZ, "limit=x",
          "Error decoding int for 'limit': strconv.Atoi: parsing \"x\": invalid syntax" },
        { RB_DOC_CONNZ, "offset=1.5",
          "Error decoding int for 'offset': strconv.Atoi: parsing \"1.5\": invalid syntax" },
        { RB_DOC_CONNZ, "limit=-",
          "Error decoding int for 'limit': strconv.Atoi: parsing \"-\": invalid syntax" },
        { RB_DOC_CONNZ, "limit=99999999999999999999",
          "Error decoding int for 'limit': strconv.Atoi: parsing \"99999999999999999999\": value "
          "out "
          "of range" },
        { RB_DOC_CONNZ, "cid=-1",
          "Error decoding uint64 for 'cid': strconv.ParseUint: parsing \"-1\": invalid syntax" },
        { RB_DOC_CONNZ, "cid=99999999999999999999",
          "Error decoding uint64 for 'cid': strconv.ParseUint: parsing \"99999999999999999999\": "
          "value out of range" },
        { RB_DOC_CONNZ, "state=zz", "Error decoding state for zz" },
        { RB_DOC_CONNZ, "sort=x", "invalid sorting option: x" },
        { RB_DOC_CONNZ, "sort=stop", "sort by stop only valid on closed connections" },
        { RB_DOC_CONNZ, "sort=reason&state=any",
          "sort by reason only valid on closed connections" },
        { RB_DOC_CONNZ, "subs=%22%0a",
          "Error decoding boolean for 'subs': strconv.ParseBool: parsing \"\\\"\\n\": invalid "
          "syntax" },
        { RB_DOC_SUBSZ, "test=a.*", "invalid test subject, must be valid publish subject: a.*" },
        { RB_DOC_SUBSZ, "test=a..b", "invalid test subject, must be valid publish subject: a..b" },
        { RB_DOC_ACCOUNTZ, "acc=x", "Account x does not exist" },
        { RB_DOC_ACCSTATZ, "unused=q",
          "Error decoding boolean for 'unused': strconv.ParseBool: parsing \"q\": invalid syntax" },
        { RB_DOC_JSZ, "leader-only=1", "filtered response: not leader" },
        { RB_DOC_JSZ, "limit=q",
          "Error decoding int for 'limit': strconv.Atoi: parsing \"q\": invalid syntax" },
        { RB_DOC_ROUTEZ, "subs=q",
          "Error decoding boolean for 'subs': strconv.ParseBool: parsing \"q\": invalid syntax" },
        { RB_DOC_IPQUEUESZ, "all=q",
          "Error decoding boolean for 'all': strconv.ParseBool: parsing \"q\": invalid syntax" },
        { RB_DOC_HEALTHZ, "js-meta-only=x",
          "Error decoding boolean for 'js-meta-only': strconv.ParseBool: parsing \"x\": invalid "
          "syntax" },
    };
    struct fixture *f = *state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        (void)ask(f, cases[i].kind, cases[i].query);
        assert_false(f->built);
        assert_int_equal(f->error.status, 400);
        assert_string_equal(f->error.text, cases[i].text);
    }
}

TEST(booleans_and_blanks_are_read_as_go_does)
{
    struct fixture *f = *state;
    struct rb_doc_options options;
    static const char *const yes[] = { "1", "t", "T", "TRUE", "true", "True" };
    static const char *const no[] = { "0", "f", "F", "FALSE", "false", "False", "" };
    char query[64];
    for (size_t i = 0; i < sizeof(yes) / sizeof(yes[0]); i++) {
        (void)snprintf(query, sizeof(query), "auth=%s", yes[i]);
        assert_true(rb_doc_from_query(RB_DOC_CONNZ, rb_slice_text(query), &options, &f->error));
        assert_true(options.auth);
    }
    for (size_t i = 0; i < sizeof(no) / sizeof(no[0]); i++) {
        (void)snprintf(query, sizeof(query), "auth=%s&unknown=1", no[i]);
        assert_true(rb_doc_from_query(RB_DOC_CONNZ, rb_slice_text(query), &options, &f->error));
        assert_false(options.auth);
    }
    assert_true(rb_doc_from_query(
        RB_DOC_CONNZ, RB_S("state=CLOSED&subs=DETAIL&limit=%2B7&acc=a%20b"), &options, &f->error));
    assert_int_equal(options.state, 1);
    assert_true(options.subs_detail);
    assert_int_equal(options.limit, 7);
    assert_string_equal(options.account, "a b");
}

TEST(long_texts_are_refused)
{
    struct fixture *f = *state;
    char query[RB_DOC_TEXT_MAX + 64] = "acc=";
    memset(query + 4, 'x', RB_DOC_TEXT_MAX);
    struct rb_doc_options options;
    assert_false(rb_doc_from_query(RB_DOC_CONNZ, rb_slice_text(query), &options, &f->error));
    assert_string_equal(f->error.text, "value of 'acc' is longer than 511 bytes");
    query[4 + RB_DOC_TEXT_MAX - 1] = '\0';
    assert_true(rb_doc_from_query(RB_DOC_CONNZ, rb_slice_text(query), &options, &f->error));
}

/* Options of JSON bodies */

TEST(json_options_are_read)
{
    struct fixture *f = *state;
    struct rb_doc_options options;
    assert_true(rb_doc_from_json(RB_DOC_CONNZ,
                                 RB_S("{\"SUBSCRIPTIONS\":true,\"state\":2,\"limit\":3,\"cid\":8,"
                                      "\"sort\":\"idle\",\"acc\":\"A\",\"user\":null,\"x\":{}}"),
                                 &options, &f->error));
    assert_true(options.subs);
    assert_int_equal(options.state, 2);
    assert_int_equal(options.limit, 3);
    assert_int_equal(options.cid, 8);
    assert_int_equal(options.sort, RB_SORT_IDLE);
    assert_string_equal(options.account, "A");
    assert_true(rb_doc_from_json(RB_DOC_VARZ, RB_S(""), &options, &f->error));
    assert_true(rb_doc_from_json(RB_DOC_VARZ, RB_S("null"), &options, &f->error));
}

TEST(json_options_are_refused)
{
    static const struct {
        const char *body, *text;
    } cases[] = {
        { "[1]", "json: cannot unmarshal array into Go value of type options" },
        { "{\"limit\":\"x\"}",
          "json: cannot unmarshal string into Go struct field limit of type int" },
        { "{\"limit\":1.5}",
          "json: cannot unmarshal number 1.5 into Go struct field limit of type int" },
        { "{\"cid\":-1}",
          "json: cannot unmarshal number -1 into Go struct field cid of type uint64" },
        { "{\"auth\":1}", "json: cannot unmarshal number into Go struct field auth of type bool" },
        { "{\"acc\":[]}", "json: cannot unmarshal array into Go struct field acc of type string" },
        { "{\"sort\":5}",
          "json: cannot unmarshal number into Go struct field sort of type server.SortOpt" },
    };
    struct fixture *f = *state;
    struct rb_doc_options options;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        assert_false(
            rb_doc_from_json(RB_DOC_CONNZ, rb_slice_text(cases[i].body), &options, &f->error));
        assert_int_equal(f->error.status, 400);
        assert_string_equal(f->error.text, cases[i].text);
    }
    assert_false(rb_doc_from_json(RB_DOC_CONNZ, RB_S("{\"sort\":\"bad\"}"), &options, &f->error));
    assert_int_equal(f->error.status, 500); /* as nats-server: it is found when the page is made */
    assert_string_equal(f->error.text, "invalid sorting option: bad");
    assert_false(rb_doc_from_json(RB_DOC_CONNZ, RB_S("{\"limit\":"), &options, &f->error));
    assert_int_equal(f->error.status, 400);
}

TEST(account_lists_are_read)
{
    struct fixture *f = *state;
    const char *text = ask_json(f, RB_DOC_ACCSTATZ,
                                "{\"accounts\":[\"SYS\",\"B\",\"no\"],\"include_unused\":true}");
    assert_non_null(strstr(text, "\"acc\":\"SYS\""));
    assert_non_null(strstr(text, "\"acc\":\"B\""));
    assert_null(strstr(text, "\"acc\":\"A\""));
    struct rb_doc_options options;
    assert_false(
        rb_doc_from_json(RB_DOC_ACCSTATZ, RB_S("{\"accounts\":[\"A\",5]}"), &options, &f->error));
    assert_null(options.account_list);
    assert_false(
        rb_doc_from_json(RB_DOC_ACCSTATZ, RB_S("{\"accounts\":\"A\"}"), &options, &f->error));
    assert_true(rb_doc_from_json(
        RB_DOC_ACCSTATZ, RB_S("{\"accounts\":[\"A\"],\"Accounts\":[\"B\"]}"), &options, &f->error));
    assert_string_equal(options.account_list[0], "B");
    rb_doc_options_deinit(&options);
}
