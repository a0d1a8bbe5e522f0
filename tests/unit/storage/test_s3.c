/* The parts of the S3 driver that need no server. tests/features/jetstream/test_js_bucket_driver.py has the rest. */
#include <stdio.h>

#include "storage/bucket/sign.h"
#include "storage/bucket/xml.h"
#include "test.h"

#define NO_BYTES "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"
#define PAGE(text)                                                                                 \
    RB_S("<?xml version=\"1.0\"?>\n<ListBucketResult xmlns=\"x\">" text "</ListBucketResult>\n")
#define LAST "<IsTruncated>false</IsTruncated>"

/* The values are those of the examples in Amazon's API reference for S3, on signatures in the Authorization header. */
static void expect_signature(struct rb_s3_signing request, const struct rb_s3_header extra[3],
                             const char *names, const char *signature)
{
    static const struct rb_s3_credentials example = { "AKIAIOSFODNN7EXAMPLE",
                                                      "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY" };
    char time[RB_S3_TIME_MAX], wanted[512];
    rb_s3_format_time(1369353600, time);
    const struct rb_s3_header headers[] = {
        extra[0],
        { "host", "examplebucket.s3.amazonaws.com" },
        extra[1],
        { "x-amz-content-sha256", request.payload_hash },
        { "x-amz-date", time },
        extra[2],
    };
    struct rb_out out = { 0 };
    request.headers = headers;
    request.header_count = sizeof(headers) / sizeof(headers[0]);
    request.time = time;
    request.region = "us-east-1";
    rb_s3_sign(&out, &request, &example);
    (void)snprintf(wanted, sizeof(wanted),
                   "AWS4-HMAC-SHA256 Credential=AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/"
                   "aws4_request,SignedHeaders=%s,Signature=%s",
                   names, signature);
    assert_string_equal(rb_out_text(&out), wanted);
    rb_out_deinit(&out);
}

TEST(signs_the_example_of_a_range)
{
    expect_signature((struct rb_s3_signing){ "GET", "/test.txt", "", .payload_hash = NO_BYTES },
                     (struct rb_s3_header[3]){ [1] = { "range", "bytes=0-9" } },
                     "host;range;x-amz-content-sha256;x-amz-date",
                     "f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41");
}

TEST(signs_the_example_of_an_upload)
{
    expect_signature(
        (struct rb_s3_signing){
            "PUT", "/test%24file.text", "",
            .payload_hash = "44ce7dd67c959e0d3524ffac1771dfbba87d2b6b4b4e99e42034a8b803f8b072" },
        (struct rb_s3_header[3]){ { "date", "Fri, 24 May 2013 00:00:00 GMT" },
                                  [2] = { "x-amz-storage-class", "REDUCED_REDUNDANCY" } },
        "date;host;x-amz-content-sha256;x-amz-date;x-amz-storage-class",
        "98ad721746da40c64f1a55b78f14c238d841ea1380cd77a1b5971af0ece108bd");
}

TEST(signs_the_example_of_a_list)
{
    expect_signature(
        (struct rb_s3_signing){ "GET", "/", "max-keys=2&prefix=J", .payload_hash = NO_BYTES },
        (struct rb_s3_header[3]){ 0 }, "host;x-amz-content-sha256;x-amz-date",
        "34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7");
}

TEST(escapes_all_but_unreserved_characters)
{
    struct rb_out out = { 0 };
    rb_s3_escape(&out, "aZ9-._~/ +*@[`{\xc3\xa4", true);
    rb_s3_escape(&out, "/", false);
    assert_string_equal(rb_out_text(&out), "aZ9-._~/%20%2B%2A%40%5B%60%7B%C3%A4%2F");
    rb_out_deinit(&out);
}

static struct rb_s3_source source;
static char error[RB_S3_ERROR_MAX];

static bool parse(struct rb_slice text, const char *profile)
{
    (void)snprintf(source.profile, sizeof(source.profile), "%s", profile);
    return rb_s3_profile_parse(text, &source, error) == RB_S3_FOUND;
}

TEST(reads_one_profile_as_editors_write_it)
{
    const struct rb_slice text =
        RB_S("\xef\xbb\xbf[default]\r\naws_access_key_id=A\r\n\taws_secret_access_key = s/+= \r\n"
             "# aws_access_key_id = old\r\naws_session_token = t==\r\nregion = x\r\n\r\n"
             " [ second ] ; note\nAWS_ACCESS_KEY_ID = B\naws_secret_access_key = u");
    assert_true(parse(text, "default"));
    assert_string_equal(source.keys.access_key, "A");
    assert_string_equal(source.keys.secret_key, "s/+=");
    assert_string_equal(source.keys.session_token, "t==");
    assert_true(parse(text, "second"));
    assert_string_equal(source.keys.access_key, "B");
    assert_string_equal(source.keys.secret_key, "u");
    assert_string_equal(source.keys.session_token, "");
}

static void expect_refused(const char *text, const char *wanted)
{
    assert_false(parse(rb_slice_text(text), "p"));
    assert_string_equal(error, wanted);
}

TEST(refuses_a_profile_that_cannot_sign)
{
    char text[512];
    expect_refused("", "there is no such profile");
    expect_refused("[pp]\n[\naws_access_key_id=A", "there is no such profile");
    expect_refused("[p]\naws_access_key_id=A\n[q]\naws_secret_access_key=s",
                   "the secret key is missing");
    expect_refused("[p]\naws_access_key_id\naws_secret_access_key=s",
                   "the access key is missing; line 2 has no \"=\"");
    (void)snprintf(text, sizeof(text), "[p]\naws_access_key_id=A\naws_secret_access_key=%0255d", 0);
    assert_true(parse(rb_slice_text(text), "p"));
    (void)snprintf(text, sizeof(text), "[p]\naws_secret_access_key=%0256d", 0);
    expect_refused(text, "aws_secret_access_key is longer than 255 bytes");
}

TEST(reads_quotes_and_comments_as_amazons_tools)
{
    static const char *const texts[] = {
        "[p]\naws_access_key_id = A # mine\naws_secret_access_key = s#;:= ; "
        "new\naws_security_token = t",
        "[p]\raws_access_key_id: \"A\"\raws_secret_access_key='s#;:=' # new\raws_session_token: "
        "t\raws_security_token: old\r",
    };
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        assert_true(parse(rb_slice_text(texts[i]), "p"));
        assert_string_equal(source.keys.access_key, "A");
        assert_string_equal(source.keys.secret_key, "s#;:=");
        assert_string_equal(source.keys.session_token, "t");
    }
}

TEST(names_the_line_that_it_cannot_use)
{
    static const char *const cases[][2] = {
        { "[p]\r\n\r\naws_secret_access_key = \"s", "line 3 has a quote that is not closed" },
        { "[p]\naws_secret_access_key = \"s\"t", "line 2 has text behind" },
        { "[p]\naws_secret_access_key = \xe2\x80\x9cs\xe2\x80\x9d", "line 2 has a typographic" },
        { "\n[profile p]", "no such profile; line 2 has the word \"profile\"" },
        { "[P]", "no such profile; line 1 has its name in another letter case" },
        { "export AWS_ACCESS_KEY_ID=A", "no such profile; line 1 is a shell's" },
        { "[P]\n[p]\nrole_arn = arn:aws:iam::1:role/a",
          "role_arn without web_identity_token_file is not" },
        { "[p]\nrole_arn = r\nsource_profile = p\naws_access_key_id = A",
          "source_profile is not supported" },
        { "[p]\nsso_session = s", "sso_session is not supported" },
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        assert_false(parse(rb_slice_text(cases[i][0]), "p"));
        assert_non_null(strstr(error, cases[i][1]));
    }
    assert_false(parse(RB_S("\xff\xfe[\0p\0]\0"), "p"));
    assert_non_null(strstr(error, "UTF-16"));
}

TEST(reads_an_error)
{
    struct rb_s3_error read;
    assert_true(rb_s3_read_error(
        RB_S(" <Error><Code>SlowDown</Code><Message>a &amp; b</Message></Error>"), &read));
    assert_string_equal(read.code, "SlowDown");
    assert_string_equal(read.message, "a & b");
    assert_true(rb_s3_read_error(RB_S("<Error xmlns=\"x\"><Code>NoSuchKey"), &read));
    assert_string_equal(read.code, ""); /* it may have been cut */
    assert_false(rb_s3_read_error(RB_S("<html><Code>NoSuchKey</Code></html>"), &read));
    assert_string_equal(read.code, "");
    assert_false(rb_s3_read_error(PAGE("<Key>&lt;Error></Key>"), &read));
}

TEST(reads_a_page)
{
    struct rb_s3_page page;
    char key[RB_S3_KEY_MAX];
    assert_true(rb_s3_read_page(
        PAGE("<KeyCount>2</KeyCount><NextContinuationToken>t&amp;</NextContinuationToken>"
             "<Contents><Key>a</Key></Contents><IsTruncated>true</IsTruncated>"
             "<Contents><Key>&lt;&gt;&quot;&apos;&#39;&#x20AC;</Key></Contents>"),
        &page));
    assert_string_equal(page.token, "t&");
    assert_true(rb_s3_next_key(&page, key));
    assert_string_equal(key, "a");
    assert_true(rb_s3_next_key(&page, key));
    assert_string_equal(key, "<>\"''\xe2\x82\xac");
    assert_false(rb_s3_next_key(&page, key));
    assert_true(
        rb_s3_read_page(PAGE(LAST "<NextContinuationToken>t</NextContinuationToken>"), &page));
    assert_string_equal(page.token, "");
}

TEST(refuses_a_page_that_may_lack_names)
{
    const struct rb_slice wrong[] = {
        RB_S(""),
        RB_S("<ListBucketResult>" LAST "<Key>a</Key>"),
        PAGE(""),
        PAGE("<IsTruncated>true</IsTruncated>"),
        PAGE("<IsTruncated>true</IsTruncated><NextContinuationToken></NextContinuationToken>"),
        PAGE(LAST "<Key>a\0b</Key>"),
        PAGE(LAST "<Key>&#0;</Key>"),
        PAGE(LAST "<Key>&#x110000;</Key>"),
        PAGE(LAST "<Key>&#1a;</Key>"),
        PAGE(LAST "<Key>&amp</Key>"),
        PAGE(LAST "<Key><![CDATA[a]]></Key>"),
    };
    struct rb_s3_page page;
    for (size_t i = 0; i < sizeof(wrong) / sizeof(wrong[0]); i++) {
        assert_false(rb_s3_read_page(wrong[i], &page));
    }
    for (int len = 1024; len <= 1025; len++) {
        char text[2048];
        (void)snprintf(text, sizeof(text),
                       "<ListBucketResult>" LAST "<Key>%0*d</Key></ListBucketResult>", len, 0);
        assert_int_equal(rb_s3_read_page(rb_slice_text(text), &page), len == 1024);
    }
}
