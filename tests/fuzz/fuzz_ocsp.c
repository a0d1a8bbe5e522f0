/* fuzz_ocsp.c - any bytes as an OCSP response: as they are, and signed anew by several signers.
 *
 * The issuer and its delegate get the same verdict, and nobody else's response holds.
 */
#include "base/duration.h"
#include "cert_rig.h"
#include "ringbus/check.h"
#include "server/ocsp/ocsp_inside.h"

#define WALL_NS (1700000000 * RB_SECOND_NS)

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct cert_rig issuer, leaf, delegate, stranger;

static enum rb_ocsp_fault verify(struct rb_slice der)
{
    const struct rb_ocsp_question question = { .cert = leaf.cert,
                                               .issuer = issuer.cert,
                                               .times = RB_OCSP_TIMES_DEFAULT };
    struct rb_ocsp_answer answer;
    const enum rb_ocsp_fault fault = rb_ocsp_verify(&question, der, WALL_NS, &answer);
    rb_assert(fault != RB_OCSP_UNREACHABLE && (fault == RB_OCSP_FINE) == (answer.error[0] == '\0'));
    rb_assert(fault != RB_OCSP_FINE || answer.next_update_s == 0 ||
              answer.next_update_s * RB_SECOND_NS >= WALL_NS - question.times.skew_ns);
    return fault;
}

static enum rb_ocsp_fault verify_signed(OCSP_RESPONSE *model, const struct cert_rig *signer)
{
    OCSP_BASICRESP *basic = OCSP_response_get1_basic(model);
    const ASN1_OCTET_STRING *key_hash = NULL;
    const X509_NAME *name = NULL;
    OCSP_RESPONSE *response = NULL;
    uint8_t *der = NULL;
    /* OpenSSL replaces a responder's name cleanly, but not its key's hash. */
    if (basic != NULL && OCSP_resp_get0_id(basic, &key_hash, &name) == 1 && name != NULL &&
        sk_X509_num(OCSP_resp_get0_certs(basic)) <= 0 &&
        OCSP_basic_sign(basic, signer->cert, signer->key, NULL, NULL, OCSP_NOTIME) == 1) {
        response = OCSP_response_create(OCSP_RESPONSE_STATUS_SUCCESSFUL, basic);
    }
    const int len = response == NULL ? 0 : i2d_OCSP_RESPONSE(response, &der);
    const enum rb_ocsp_fault fault = verify(len <= 0 ? RB_S("") : rb_slice_of(der, (size_t)len));
    OPENSSL_free(der);
    OCSP_RESPONSE_free(response);
    OCSP_BASICRESP_free(basic);
    return fault;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const char usage[] = "extendedKeyUsage";
    if (issuer.cert == NULL) {
        issuer =
            cert_rig_issue("issuer", cert_rig_fixed_key(1), NULL, "basicConstraints", "CA:true");
        leaf = cert_rig_issue("leaf", cert_rig_fixed_key(2), &issuer, usage, "clientAuth");
        delegate = cert_rig_issue("delegate", cert_rig_fixed_key(3), &issuer, usage, "OCSPSigning");
        stranger = cert_rig_issue("stranger", cert_rig_fixed_key(4), NULL, usage, "OCSPSigning");
    }
    (void)verify(rb_slice_of(data, size));
    OCSP_RESPONSE *model = d2i_OCSP_RESPONSE(NULL, &data, (long)size);
    if (model != NULL) {
        const enum rb_ocsp_fault fault = verify_signed(model, &issuer);
        rb_assert(verify_signed(model, &delegate) == fault);
        rb_assert(verify_signed(model, size % 2 == 0 ? &leaf : &stranger) != RB_OCSP_FINE);
    }
    OCSP_RESPONSE_free(model);
    return 0;
}
