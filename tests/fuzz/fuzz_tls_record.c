/* fuzz_tls_record.c - our record layer beside OpenSSL's: the suite, then steps (struct step).
 *
 * A client and a server of OpenSSL shake hands, and record.c gets that server's secrets.
 *
 *     forge() --the same records--> OpenSSL's server, record.c: both give the same data, and end alike
 *     record.c --data, KeyUpdate, alerts--> OpenSSL's client: it reads what was written
 *
 * Either may refuse a record sooner than the other, so a last record with data shows who still reads.
 * note_record() lists the cases in which they may differ.
 */
#include <openssl/err.h>
#include <openssl/ssl.h>

#include "cert_rig.h"
#include "ringbus/check.h"
#include "tls/keys.h"

#define HEADER_BYTES 5
#define KEY_UPDATE_BYTES 5
#define WARNINGS_MAX 4 /* in a row, in OpenSSL */
#define IDLE_MAX 16    /* records without data in a row, in record.c */
#define STRIPE_BYTES 251
#define PIECES_MAX 256 /* of a flight, for speed */
#define STEPS_MAX 40
#define RECORD_BYTES_MAX (1u << 16)
#define FLIGHT_BYTES_MAX (STEPS_MAX * RECORD_BYTES_MAX)

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum action {
    RECORD,  /* adds a record to the flight: `a` is its type, `b` its padding */
    DAMAGE,  /* changes the last record of the flight: the bits `a` of its byte `b` */
    DELIVER, /* the flight, in pieces of `a` bytes, to a reader with room for `b`; 0: no bound */
    WRITE,   /* our side sends the content */
    ACTION_COUNT,
};

/** In the input: action, a, b (2), count of filling bytes (2), count of given bytes, those bytes. */
struct step {
    enum action action;
    uint8_t a;
    uint16_t b;
    struct rb_slice content;
};

struct world {
    SSL *client, *server;
    struct rb_tls_agreed agreed;
    const struct rb_tls_aead *aead;
    struct rb_tls_half forger;
    struct rb_tls_records *ours;
    enum rb_tls_result our_end, their_end; /* MORE: none yet */
    size_t flight_len, last_offset, message_len;
    uint32_t idle_count, alert_count;
    bool newer, incomparable, only_data;
};

static uint8_t flight[FLIGHT_BYTES_MAX], our_data[FLIGHT_BYTES_MAX], their_data[FLIGHT_BYTES_MAX];

/* The handshake */

static void take_secret(const SSL *ssl, const char *line)
{
    struct rb_tls_agreed *agreed = SSL_get_app_data(ssl);
    if (strstr(line, "_TRAFFIC_SECRET_0 ") != NULL) {
        rb_assert(OPENSSL_hexstr2buf_ex(line[0] == 'C' ? agreed->read_secret : agreed->write_secret,
                                        sizeof(agreed->read_secret), &agreed->secret_len,
                                        strrchr(line, ' ') + 1, '\0') == 1);
    }
}

static SSL_CTX *make_context(void)
{
    SSL_CTX *context = SSL_CTX_new(TLS_method());
    EVP_PKEY *const keys[] = { EVP_EC_gen("P-256"), EVP_RSA_gen(1024) };
    SSL_CTX_set_security_level(context, 0);
    SSL_CTX_set_options(context, SSL_OP_NO_TICKET | SSL_OP_NO_RENEGOTIATION);
    SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
    SSL_CTX_set_keylog_callback(context, take_secret);
    rb_assert(SSL_CTX_set_num_tickets(context, 0) && SSL_CTX_set_cipher_list(context, "ALL"));
    for (size_t i = 0; i < 2; i++) {
        const struct cert_rig made = cert_rig_issue("a", keys[i], NULL, "subjectAltName", "DNS:a");
        rb_assert(SSL_CTX_use_cert_and_key(context, made.cert, made.key, NULL, 1) == 1);
        X509_free(made.cert);
        EVP_PKEY_free(made.key);
    }
    return context;
}

/* Chooses among all suites that record.c has. */
static void choose_suite(struct world *w, uint8_t choice)
{
    static uint16_t suites[UINT8_MAX];
    static size_t count;
    for (uint32_t id = count == 0 ? 0 : UINT16_MAX; id < UINT16_MAX; id++) {
        suites[count] = (uint16_t)id;
        count += rb_tls_aead_find(TLS1_2_VERSION, suites[count]) != NULL ||
                 rb_tls_aead_find(TLS1_3_VERSION, suites[count]) != NULL;
    }
    rb_assert(count > 0);
    w->agreed.suite = suites[choice % count];
    w->newer = rb_tls_aead_find(TLS1_3_VERSION, w->agreed.suite) != NULL;
    w->agreed.version = w->newer ? TLS1_3_VERSION : TLS1_2_VERSION;
    w->aead = rb_tls_aead_find(w->agreed.version, w->agreed.suite);
}

static void shake_hands(struct world *w)
{
    static SSL_CTX *context;
    context = context != NULL ? context : make_context();
    w->client = SSL_new(context);
    w->server = SSL_new(context);
    const uint8_t id[] = { (uint8_t)(w->agreed.suite >> 8), (uint8_t)w->agreed.suite };
    const char *name = SSL_CIPHER_get_name(SSL_CIPHER_find(w->client, id));
    BIO *there = BIO_new(BIO_s_mem()), *back = BIO_new(BIO_s_mem());
    rb_assert(BIO_up_ref(there) && BIO_up_ref(back));
    SSL_set_bio(w->client, back, there);
    SSL_set_bio(w->server, there, back);
    rb_assert(SSL_set_app_data(w->client, &w->agreed) && SSL_set_app_data(w->server, &w->agreed) &&
              SSL_set_max_proto_version(w->client, w->agreed.version) &&
              (w->newer ? SSL_set_ciphersuites : SSL_set_cipher_list)(w->client, name));
    for (int i = 0; !SSL_is_init_finished(w->client) || !SSL_is_init_finished(w->server); i++) {
        rb_assert(i < 4);
        (void)SSL_connect(w->client);
        (void)SSL_accept(w->server);
    }
    SSL_set0_wbio(w->client, BIO_new(BIO_s_null()));
    SSL_set0_wbio(w->server, BIO_new(BIO_s_null()));
}

static void take_keys(struct world *w)
{
    struct rb_tls_agreed *agreed = &w->agreed;
    struct rb_tls_half unused = { 0 };
    w->forger.encrypts = true;
    if (w->newer) {
        memcpy(w->forger.secret, agreed->read_secret, agreed->secret_len);
        rb_assert(rb_tls_keys_newer(w->aead, &w->forger));
    } else {
        agreed->secret_len = SSL_SESSION_get_master_key(
            SSL_get_session(w->server), agreed->read_secret, sizeof(agreed->read_secret));
        (void)SSL_get_client_random(w->server, agreed->client_random, SSL3_RANDOM_SIZE);
        (void)SSL_get_server_random(w->server, agreed->server_random, SSL3_RANDOM_SIZE);
        rb_assert(rb_tls_keys_older(w->aead, agreed, &w->forger, &unused));
        rb_tls_half_deinit(&unused);
    }
    rb_assert(rb_tls_records_create(agreed, &w->ours) == RB_OK);
}

/* From the client */

static void put_header(uint8_t *out, uint8_t type, size_t len)
{
    memcpy(out, (const uint8_t[]){ type, 3, 3, (uint8_t)(len >> 8), (uint8_t)len }, HEADER_BYTES);
}

/* Seals what no client library would. With TLS 1.2, `padding` varies the explicit nonce. */
static void forge(struct world *w, uint8_t type, struct rb_slice content, uint16_t padding)
{
    EVP_CIPHER_CTX *cipher = w->forger.cipher;
    const size_t explicit_len = w->aead->explicit_bytes;
    const size_t len = content.len + (w->newer ? 1u + padding : 0);
    uint8_t *record = flight + w->flight_len, *body = record + HEADER_BYTES + explicit_len;
    uint8_t nonce[RB_TLS_IV_BYTES], covered[8 + HEADER_BYTES];
    int done = 0;
    put_header(record, w->newer ? SSL3_RT_APPLICATION_DATA : type,
               explicit_len + len + RB_TLS_TAG_BYTES);
    put_header(covered + 8, type, len);
    memcpy(nonce, w->forger.iv, sizeof(nonce));
    for (size_t i = 0; i < 8; i++) {
        covered[i] = (uint8_t)(w->forger.sequence >> (56 - 8 * i));
        nonce[4 + i] ^= (uint8_t)(covered[i] + (explicit_len > 0 ? padding : 0));
    }
    memcpy(record + HEADER_BYTES, nonce + 4, explicit_len);
    memset(body, 0, len);
    memcpy(body, content.ptr, content.len);
    body[content.len] = type;
    rb_assert(EVP_EncryptInit_ex(cipher, NULL, NULL, NULL, nonce) &&
              EVP_EncryptUpdate(cipher, NULL, &done, w->newer ? record : covered,
                                w->newer ? HEADER_BYTES : sizeof(covered)) &&
              EVP_EncryptUpdate(cipher, body, &done, body, (int)len) &&
              EVP_EncryptFinal_ex(cipher, body + len, &done) &&
              EVP_CIPHER_CTX_ctrl(cipher, EVP_CTRL_AEAD_GET_TAG, RB_TLS_TAG_BYTES, body + len));
    w->forger.sequence++;
    w->last_offset = w->flight_len;
    w->flight_len += HEADER_BYTES + explicit_len + len + RB_TLS_TAG_BYTES;
}

/* Follows KeyUpdates, and notes where the standards leave room. */
static void note_record(struct world *w, uint8_t type, struct rb_slice content)
{
    while (w->newer && type == 0 && content.len > 0) { /* it is padding */
        type = content.ptr[--content.len];
    }
    const bool data = type == SSL3_RT_APPLICATION_DATA, message = type == SSL3_RT_HANDSHAKE;
    w->idle_count = data && content.len > 0 ? 0 : w->idle_count + 1;
    w->alert_count = w->idle_count == 0 ? 0 : w->alert_count + (type == SSL3_RT_ALERT);
    w->incomparable |= w->idle_count > IDLE_MAX || w->alert_count > WARNINGS_MAX;
    /* OpenSSL parses a renegotiation before it declines, and lets some forbidden records pass: empty
     * ones, and others inside a message. */
    w->incomparable |= !w->newer && (message || (!data && content.len == 0));
    w->incomparable |= w->message_len > 0 && !message && w->idle_count > 0;
    /* record.c passes over every warning of TLS 1.2, and takes close_notify of any level for the end. */
    w->incomparable |= !w->newer && type == SSL3_RT_ALERT && content.len == 2 &&
                       content.ptr[1] == SSL_AD_NO_RENEGOTIATION;
    w->only_data |= type == SSL3_RT_ALERT && content.len > 0 && content.ptr[0] != SSL3_AL_WARNING;
    w->message_len += w->newer && message ? content.len : 0;
    if (w->message_len == KEY_UPDATE_BYTES) {
        rb_assert(rb_tls_keys_update(w->aead, &w->forger));
        w->message_len = 0;
    }
}

static bool to_client(void *ctx, const uint8_t *bytes, size_t len)
{
    return BIO_write(SSL_get_rbio(ctx), bytes, (int)len) == (int)len;
}

/* Into `their_data`. */
static enum rb_tls_result read_openssl(SSL *ssl, size_t *ret_len)
{
    size_t got = 0;
    ERR_clear_error();
    for (*ret_len = 0; SSL_read_ex(ssl, their_data + *ret_len, RECORD_BYTES_MAX, &got) == 1;) {
        *ret_len += got;
    }
    const int error = SSL_get_error(ssl, 0);
    return error == SSL_ERROR_WANT_READ     ? RB_TLS_MORE
           : error == SSL_ERROR_ZERO_RETURN ? RB_TLS_CLOSED
                                            : RB_TLS_FAILED;
}

/* Into `our_data`, through memory of the exact sizes, which the sanitizer guards. */
static size_t read_ours(struct world *w, size_t piece, size_t room)
{
    uint8_t *out = OPENSSL_malloc(room);
    char error[128] = "";
    size_t len = 0, got = 0;
    for (size_t at = 0; at < w->flight_len && w->our_end == RB_TLS_MORE; at += piece) {
        piece = w->flight_len - at < piece ? w->flight_len - at : piece;
        uint8_t *copy = OPENSSL_memdup(flight + at, piece);
        struct rb_slice in = rb_slice_of(copy, piece);
        const struct rb_tls_flow flow = { &in, to_client, w->client, error, sizeof(error) };
        while ((w->our_end = rb_tls_records_read(w->ours, out, room, &got, &flow)) == RB_TLS_DONE) {
            memcpy(our_data + len, out, got);
            len += got;
        }
        rb_assert(w->our_end != RB_TLS_MORE || in.len == 0);
        rb_assert((w->our_end == RB_TLS_FAILED) == (error[0] != '\0'));
        OPENSSL_free(copy);
    }
    OPENSSL_free(out);
    return len;
}

static void deliver(struct world *w, size_t piece, size_t room)
{
    const size_t more = w->flight_len / PIECES_MAX;
    const size_t our_len = read_ours(w, piece > 0 ? piece + more : w->flight_len,
                                     room > 0 ? room + more : RECORD_BYTES_MAX);
    size_t their_len = 0;
    if (w->their_end == RB_TLS_MORE) {
        (void)BIO_write(SSL_get_rbio(w->server), flight, (int)w->flight_len);
        w->their_end = read_openssl(w->server, &their_len);
    }
    w->flight_len = 0;
    rb_assert(memcmp(our_data, their_data, our_len < their_len ? our_len : their_len) == 0);
    if (!w->incomparable) {
        rb_assert(our_len == their_len);
        rb_assert(w->only_data || (w->our_end == RB_TLS_CLOSED) == (w->their_end == RB_TLS_CLOSED));
    }
}

/* To the client */

/* A client that fails must have understood an alert. It does so after our warning against renegotiation, too. */
static void expect_at_client(const struct world *w, struct rb_slice content, enum rb_tls_result end)
{
    size_t len = 0;
    if ((SSL_get_shutdown(w->client) & SSL_RECEIVED_SHUTDOWN) != 0 || SSL_in_init(w->client)) {
        return; /* it has failed before */
    }
    const enum rb_tls_result result = read_openssl(w->client, &len);
    const int reason = ERR_GET_REASON(ERR_peek_error());
    if (result == RB_TLS_FAILED) {
        rb_assert(reason == SSL_R_NO_RENEGOTIATION ||
                  (reason > SSL_AD_REASON_OFFSET &&
                   (end == RB_TLS_FAILED || w->our_end == RB_TLS_FAILED)));
    } else {
        rb_assert(result == end && rb_slice_equal(rb_slice_of(their_data, len), content));
    }
}

static void write_ours(const struct world *w, struct rb_slice content)
{
    const struct rb_tls_flow flow = { .sink = to_client, .sink_ctx = w->client };
    const bool written = rb_tls_records_write(w->ours, content, &flow) == RB_TLS_DONE;
    rb_assert(written == (w->our_end != RB_TLS_FAILED));
    expect_at_client(w, written ? content : RB_S(""), RB_TLS_MORE);
}

/* Steps */

static bool read_step(struct rb_reader *reader, struct step *ret_step)
{
    static uint8_t content[RECORD_BYTES_MAX];
    ret_step->action = rb_read_u8(reader) % ACTION_COUNT;
    ret_step->a = rb_read_u8(reader);
    ret_step->b = rb_read_u16(reader) % 17000;
    const size_t filling = rb_read_u16(reader) % 34000;
    const struct rb_slice given = rb_read_slice(reader, rb_read_u8(reader));
    if (given.len > 0) {
        memcpy(content, given.ptr, given.len);
    }
    for (size_t at = 0; at < filling; at += STRIPE_BYTES) {
        memset(content + given.len + at, (int)(at / STRIPE_BYTES + 1), STRIPE_BYTES);
    }
    ret_step->content = rb_slice_of(content, given.len + filling);
    return rb_reader_ok(reader);
}

static void take_step(struct world *w, const struct step *step)
{
    if (step->action == RECORD) {
        forge(w, step->a, step->content, step->b);
        note_record(w, step->a, step->content);
    } else if (step->action == DAMAGE && w->flight_len > 0) {
        flight[w->last_offset + step->b % (w->flight_len - w->last_offset)] ^= step->a;
    } else if (step->action == DELIVER) {
        deliver(w, step->a, step->b);
    } else if (step->action == WRITE) {
        write_ours(w, step->content);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct rb_reader reader = rb_reader_over(rb_slice_of(data, size));
    struct world w = { .our_end = RB_TLS_MORE, .their_end = RB_TLS_MORE };
    struct step step;
    choose_suite(&w, rb_read_u8(&reader));
    shake_hands(&w);
    take_keys(&w);
    for (int i = 0; i < STEPS_MAX && read_step(&reader, &step); i++) {
        take_step(&w, &step);
    }
    forge(&w, SSL3_RT_APPLICATION_DATA, RB_S("last"), 0);
    deliver(&w, 0, 0);
    write_ours(&w, RB_S("last"));
    const struct rb_tls_flow flow = { .sink = to_client, .sink_ctx = w.client };
    (size % 2 == 0 ? rb_tls_records_close : rb_tls_records_refuse)(w.ours, &flow);
    expect_at_client(&w, RB_S(""), size % 2 == 0 ? RB_TLS_CLOSED : RB_TLS_FAILED);
    rb_tls_records_destroy(w.ours);
    rb_tls_half_deinit(&w.forger);
    SSL_free(w.client);
    SSL_free(w.server);
    ERR_clear_error();
    return 0;
}
