/* response.c - decides whether an OCSP response holds for a certificate. */
#include "server/ocsp/ocsp_inside.h"

#include <stdarg.h>
#include <stdio.h>

#include <openssl/err.h>
#include <openssl/rsa.h>
#include <openssl/x509v3.h>

#include "base/duration.h"
#include "base/time_text.h"
#include "json/write.h"

#define KEY_STRENGTH_MIN 80                    /* RSA from 1024 bits, as for TLS */
#define SECONDS_MAX (INT64_MAX / RB_SECOND_NS) /* later times do not fit nanoseconds */

enum rb_ocsp_fault rb_ocsp_fail(struct rb_ocsp_answer *answer, enum rb_ocsp_fault fault,
                                const char *format, ...)
{
    va_list args;
    va_start(args, format);
    (void)vsnprintf(answer->error, sizeof(answer->error), format, args);
    va_end(args);
    answer->fault = fault;
    return fault;
}

const char *rb_ocsp_time_text(int64_t seconds, char *out)
{
    return rb_time_text((uint64_t)(seconds * RB_SECOND_NS), false, out);
}

/* From 1 to SECONDS_MAX; an unreadable time is long ago. */
static int64_t seconds_of(const ASN1_GENERALIZEDTIME *when)
{
    struct tm tm;
    int64_t seconds = ASN1_TIME_to_tm(when, &tm) == 1 ? (int64_t)timegm(&tm) : 1;
    return seconds < 1 ? 1 : seconds > SECONDS_MAX ? SECONDS_MAX : seconds;
}

/* Responders still use SHA-1, and nats-server accepts it. */
static bool is_sound_hash(int nid)
{
    const EVP_MD *hash = EVP_get_digestbynid(nid);
    return nid == NID_sha1 ||
           (hash != NULL && nid != NID_md5_sha1 && EVP_MD_get_size(hash) >= SHA224_DIGEST_LENGTH);
}

static int nid_of(const X509_ALGOR *algorithm)
{
    const ASN1_OBJECT *name = NULL;
    X509_ALGOR_get0(&name, NULL, NULL, algorithm);
    return OBJ_obj2nid(name);
}

/* RSA-PSS names its hash in the parameters (RFC 4055, 3.1). */
static bool is_sound_pss(const X509_ALGOR *algorithm)
{
    int type = V_ASN1_UNDEF;
    const void *value = NULL;
    X509_ALGOR_get0(NULL, &type, &value, algorithm);
    if (type != V_ASN1_SEQUENCE) {
        return false;
    }
    const unsigned char *at = ASN1_STRING_get0_data(value);
    RSA_PSS_PARAMS *pss = d2i_RSA_PSS_PARAMS(NULL, &at, ASN1_STRING_length(value));
    const bool sound =
        pss != NULL && (pss->hashAlgorithm == NULL || is_sound_hash(nid_of(pss->hashAlgorithm)));
    RSA_PSS_PARAMS_free(pss);
    return sound;
}

static bool is_sound_signature(const X509_ALGOR *algorithm)
{
    int hash = NID_undef; /* stays so for schemes like Ed25519, which have their own */
    return nid_of(algorithm) == NID_rsassaPss
               ? is_sound_pss(algorithm)
               : OBJ_find_sigid_algs(nid_of(algorithm), &hash, NULL) == 1 &&
                     (hash == NID_undef || is_sound_hash(hash));
}

/* The server acts on no extension, and has sent no nonce to compare. Source: RFC 6960, 4.4. */
static bool has_critical_extension(OCSP_BASICRESP *basic, OCSP_SINGLERESP *single)
{
    int at = OCSP_BASICRESP_get_ext_by_critical(basic, 1, -1);
    if (at >= 0 && at == OCSP_BASICRESP_get_ext_by_NID(basic, NID_id_pkix_OCSP_Nonce, -1)) {
        at = OCSP_BASICRESP_get_ext_by_critical(basic, 1, at);
    }
    return at >= 0 || OCSP_SINGLERESP_get_ext_by_critical(single, 1, -1) >= 0;
}

/* A responder may name the certificate with another hash than the request did. */
static OCSP_SINGLERESP *find_single(OCSP_BASICRESP *basic, const struct rb_ocsp_question *question)
{
    for (int i = 0; i < OCSP_resp_count(basic); i++) {
        OCSP_SINGLERESP *single = OCSP_resp_get0(basic, i);
        OCSP_CERTID *theirs = (OCSP_CERTID *)(uintptr_t)OCSP_SINGLERESP_get0_id(single);
        ASN1_OBJECT *hash = NULL;
        (void)OCSP_id_get0_info(NULL, &hash, NULL, NULL, theirs);
        OCSP_CERTID *ours =
            OCSP_cert_to_id(EVP_get_digestbyobj(hash), question->cert, question->issuer);
        bool same = ours != NULL && OCSP_id_cmp(ours, theirs) == 0;
        OCSP_CERTID_free(ours);
        if (same && is_sound_hash(OBJ_obj2nid(hash))) {
            return single;
        }
    }
    return NULL;
}

/* The issuer signs, or a certificate that the issuer has made for that purpose. */
static enum rb_ocsp_fault check_signer(OCSP_BASICRESP *basic, X509 *issuer, int64_t wall_ns,
                                       struct rb_ocsp_answer *answer)
{
    STACK_OF(X509) *known = sk_X509_new_null();
    X509 *signer = NULL;
    bool is_signed = known != NULL && sk_X509_push(known, issuer) > 0 &&
                     OCSP_resp_get0_signer(basic, &signer, known) == 1 &&
                     sk_X509_set(known, 0, signer) != NULL &&
                     OCSP_basic_verify(basic, known, NULL, OCSP_NOVERIFY | OCSP_NOINTERN) == 1;
    sk_X509_free(known);
    if (is_signed && signer == issuer) {
        return RB_OCSP_FINE;
    }
    if (!is_signed || X509_verify(signer, X509_get0_pubkey(issuer)) != 1) {
        return rb_ocsp_fail(answer, RB_OCSP_MALFORMED, "bad OCSP signature");
    }
    if ((X509_get_extension_flags(signer) & EXFLAG_XKUSAGE) == 0 ||
        (X509_get_extended_key_usage(signer) & XKU_OCSP_SIGN) == 0) {
        return rb_ocsp_fail(answer, RB_OCSP_DELEGATION,
                            "OCSP response signer missing authorization by CA to act as OCSP "
                            "signer");
    }
    if (!is_sound_signature(X509_get0_tbs_sigalg(signer)) ||
        EVP_PKEY_get_security_bits(X509_get0_pubkey(signer)) < KEY_STRENGTH_MIN ||
        (X509_get_extension_flags(signer) & (EXFLAG_CRITICAL | EXFLAG_INVALID)) != 0) {
        return rb_ocsp_fail(
            answer, RB_OCSP_DELEGATION,
            "OCSP response signer has a weak key or signature, or an unsupported extension");
    }
    int64_t now_s = wall_ns / RB_SECOND_NS;
    if (now_s < seconds_of(X509_get0_notBefore(signer)) ||
        now_s > seconds_of(X509_get0_notAfter(signer))) {
        return rb_ocsp_fail(answer, RB_OCSP_DELEGATION,
                            "OCSP response signer has expired or is not yet valid");
    }
    return RB_OCSP_FINE;
}

static enum rb_ocsp_fault read_single(OCSP_SINGLERESP *single, const struct rb_ocsp_times *times,
                                      int64_t wall_ns, struct rb_ocsp_answer *answer)
{
    char text[RB_TIME_TEXT_MAX];
    ASN1_GENERALIZEDTIME *this_update = NULL, *next_update = NULL;
    answer->status = OCSP_single_get0_status(single, NULL, NULL, &this_update, &next_update);
    answer->next_update_s = next_update == NULL ? 0 : seconds_of(next_update);
    int64_t this_update_s = seconds_of(this_update);
    int64_t age_ns = wall_ns - this_update_s * RB_SECOND_NS;
    if (-age_ns > times->skew_ns) {
        return rb_ocsp_fail(answer, RB_OCSP_OUTDATED, "invalid ocsp ThisUpdate, is future time: %s",
                            rb_ocsp_time_text(this_update_s, text));
    }
    if (next_update == NULL ? age_ns - times->skew_ns > times->ttl_ns
                            : wall_ns - answer->next_update_s * RB_SECOND_NS > times->skew_ns) {
        return rb_ocsp_fail(answer, RB_OCSP_OUTDATED, "invalid ocsp NextUpdate, is past time: %s",
                            rb_ocsp_time_text(answer->next_update_s, text));
    }
    return RB_OCSP_FINE;
}

enum rb_ocsp_fault rb_ocsp_verify(const struct rb_ocsp_question *question, struct rb_slice der,
                                  int64_t wall_ns, struct rb_ocsp_answer *ret_answer)
{
    const unsigned char *at = der.ptr;
    OCSP_RESPONSE *response = d2i_OCSP_RESPONSE(NULL, &at, (long)der.len);
    OCSP_BASICRESP *basic = response == NULL ? NULL : OCSP_response_get1_basic(response);
    OCSP_SINGLERESP *single = basic == NULL ? NULL : find_single(basic, question);
    *ret_answer = (struct rb_ocsp_answer){ .status = V_OCSP_CERTSTATUS_UNKNOWN };
    if (response != NULL && OCSP_response_status(response) != OCSP_RESPONSE_STATUS_SUCCESSFUL) {
        rb_ocsp_fail(ret_answer, RB_OCSP_MALFORMED, "ocsp: error from server: %s",
                     OCSP_response_status_str(OCSP_response_status(response)));
    } else if (basic == NULL || at != der.ptr + der.len) {
        rb_ocsp_fail(ret_answer, RB_OCSP_MALFORMED, "malformed OCSP response");
    } else if (single == NULL) {
        rb_ocsp_fail(ret_answer, RB_OCSP_MALFORMED,
                     "no response matching the supplied certificate");
    } else if (!is_sound_signature(OCSP_resp_get0_tbs_sigalg(basic))) {
        rb_ocsp_fail(ret_answer, RB_OCSP_MALFORMED, "bad OCSP signature: insecure algorithm");
    } else if (has_critical_extension(basic, single)) {
        rb_ocsp_fail(ret_answer, RB_OCSP_MALFORMED, "unsupported critical extension");
    } else if (check_signer(basic, question->issuer, wall_ns, ret_answer) == RB_OCSP_FINE) {
        read_single(single, &question->times, wall_ns, ret_answer);
    }
    OCSP_BASICRESP_free(basic);
    OCSP_RESPONSE_free(response);
    ERR_clear_error();
    return ret_answer->fault;
}
