/* peer.c - decides about a peer's certificates: by `ocsp_peer` for clients and leaf nodes, by the
 * staple for routes and gateways. The texts are nats-server's. */
#include "server/ocsp/ocsp_inside.h"

#include <stdio.h>
#include <stdlib.h>

#include "json/write.h"

#define REASON_MAX 512
#define SUBJECT_MAX 384
#define ADVISORY_BYTES_MAX (256u << 10)

/** Handshakes share a look-up if all of this is equal. */
struct lookup_key {
    uint8_t fingerprint[SHA256_DIGEST_LENGTH];
    struct rb_ocsp_times times;
    uint64_t urls_hash;
};

struct lookup {
    struct rb_ocsp_query query;
    struct lookup_key key;
    bool cached;
    struct rb_ocsp_answer answer; /* when the query is not pending any more */
};

/* Look-ups */

void rb_ocsp_lookups_init(struct rb_map *lookups)
{
    rb_map_init(lookups, NULL, 0, RB_MAP_BYTES(struct lookup, key));
}

static void run_lookup(struct rb_ocsp_query *query)
{
    struct lookup *lookup = RB_CONTAINER(query, struct lookup, query);
    size_t len = 0;
    uint8_t *der = rb_ocsp_fetch(query, &len, &lookup->answer);
    if (der != NULL && lookup->cached) {
        rb_ocsp_cache_put(query->ocsp, &query->question, &lookup->answer, rb_slice_of(der, len));
    }
    free(der);
    pthread_mutex_lock(&query->ocsp->lock);
    if (lookup->answer.fault == RB_OCSP_UNASKED ||
        !rb_ocsp_query_repeats(query, lookup->answer.fault != RB_OCSP_UNREACHABLE)) {
        (void)rb_map_remove(&query->ocsp->lookups, rb_map_hash_of(&query->ocsp->lookups, lookup),
                            lookup);
    }
    pthread_mutex_unlock(&query->ocsp->lock);
}

static void destroy_lookup(struct rb_ocsp_query *query)
{
    free(RB_CONTAINER(query, struct lookup, query));
}

/* Begins a look-up or joins one. Takes the question's `urls`. NULL: no memory, or the server stops. */
static struct rb_ocsp_query *look_up(struct rb_ocsp *ocsp, const struct rb_ocsp_question *question,
                                     bool cached)
{
    struct lookup *lookup = calloc(1, sizeof(*lookup));
    if (lookup == NULL) {
        free(question->urls);
        return NULL;
    }
    rb_ocsp_query_init(&lookup->query, ocsp, question);
    lookup->query.run = run_lookup;
    lookup->query.destroy = destroy_lookup;
    lookup->cached = cached;
    memcpy(lookup->key.fingerprint, question->fingerprint, SHA256_DIGEST_LENGTH);
    lookup->key.times = question->times;
    lookup->key.urls_hash = rb_slice_hash(rb_slice_text(question->urls));
    uint64_t hash = rb_slice_hash(rb_slice_of(&lookup->key, sizeof(lookup->key)));
    pthread_mutex_lock(&ocsp->lock);
    struct lookup *pending =
        rb_map_find(&ocsp->lookups, hash, rb_slice_of(&lookup->key, sizeof(lookup->key)));
    if (pending == NULL && rb_ocsp_query_begin(&lookup->query)) {
        pending = lookup;
        enum rb_err unshared = rb_map_insert(&ocsp->lookups, hash, lookup);
        (void)unshared; /* then it serves this handshake alone */
    }
    struct rb_ocsp_query *query = pending == NULL ? NULL : rb_ocsp_query_hold(&pending->query);
    pthread_mutex_unlock(&ocsp->lock);
    rb_ocsp_query_release(&lookup->query);
    return query;
}

/* Borrows the certificates; `urls` is not set. */
static struct rb_ocsp_question question_at(const struct rb_tls_check *check,
                                           const struct rb_ocsp_times *times)
{
    return (struct rb_ocsp_question){ .cert = sk_X509_value(check->chain, check->position),
                                      .issuer = sk_X509_value(check->chain, check->position + 1),
                                      .times = *times };
}

enum ocsp_inquiry { ANSWERED, WAITING, NO_RESPONDER, UNABLE };

/* Gets the answer about the certificate at the check's position, in one call or in two. */
static enum ocsp_inquiry inquire(const struct rb_ocsp_binding *binding, struct rb_tls_check *check,
                                 struct rb_ocsp_answer *ret_answer)
{
    struct rb_ocsp *ocsp = binding->ocsp;
    if (check->query != NULL) {
        *ret_answer = RB_CONTAINER(check->query, struct lookup, query)->answer;
        rb_ocsp_query_release(check->query);
        check->query = NULL;
        return atomic_load(&ocsp->canceled) ? UNABLE : ANSWERED; /* which no option forgives */
    }
    struct rb_ocsp_question question = question_at(check, &binding->peer.times);
    question.urls =
        binding->urls != NULL ? strdup(binding->urls) : rb_ocsp_join_urls(NULL, 0, question.cert);
    bool cached = !binding->status.mutual;
    enum ocsp_inquiry result = WAITING;
    if (question.urls == NULL ||
        X509_digest(question.cert, EVP_sha256(), question.fingerprint, NULL) != 1) {
        result = UNABLE;
    } else if (question.urls[0] == '\0') {
        result = NO_RESPONDER;
    } else if (cached && rb_ocsp_cache_get(ocsp, &question, ret_answer, &check->was_revoked)) {
        result = ANSWERED;
    }
    if (result != WAITING) {
        free(question.urls);
        return result;
    }
    check->query = look_up(ocsp, &question, cached);
    return check->query != NULL ? WAITING : UNABLE;
}

/* Advisories */

static void set_cert(struct rb_out *json, const char *key, const X509 *cert)
{
    uint8_t *der = NULL, fingerprint[SHA256_DIGEST_LENGTH];
    int len = i2d_X509(cert, &der);
    bool known = len > 0 && SHA256(der, (size_t)len, fingerprint) != NULL;
    char *const subject = rb_tls_dn_sequence(X509_get_subject_name(cert));
    char *const issuer = rb_tls_dn_sequence(X509_get_issuer_name(cert));
    rb_json_set_object(json, key);
    rb_json_opt_text(json, "subject", subject);
    rb_json_opt_text(json, "issuer", issuer);
    if (known) {
        rb_json_opt_base64(json, "fingerprint", rb_slice_of(fingerprint, sizeof(fingerprint)));
        rb_json_opt_base64(json, "raw", rb_slice_of(der, (size_t)len));
    }
    free(subject);
    free(issuer);
    rb_json_object_end(json);
    OPENSSL_free(der);
}

/* About the certificate `link` of the peer's chain; if that is NULL, about the connection. */
static void advise(const struct rb_ocsp_binding *binding, const X509 *peer, const X509 *link,
                   const char *reason)
{
    const struct rb_ocsp_options *options = &binding->ocsp->options;
    struct rb_out text = { .max = ADVISORY_BYTES_MAX };
    rb_json_object(&text);
    if (link != NULL) {
        set_cert(&text, "link", link);
    } else {
        rb_json_set_text(&text, "kind", rb_ocsp_kind_text(binding->kind));
    }
    set_cert(&text, "peer", peer);
    if (!text.failed) {
        const struct rb_node_advisory advisory = {
            .type = link != NULL ? "io.nats.server.advisory.v1.ocsp_peer_link_invalid"
                                 : "io.nats.server.advisory.v1.ocsp_peer_reject",
            .subject = link != NULL ? "OCSP.PEER.LINK.INVALID" : "OCSP.PEER.CONN.REJECT",
            .members = rb_slice_of(text.bytes + 1, text.len - 1),
            .reason = reason,
        };
        options->advise(options->ctx, &advisory);
    }
    rb_out_deinit(&text);
}

/* ocsp_peer */

static void subject_for_log(const X509 *cert, char out[SUBJECT_MAX])
{
    char *subject = rb_tls_dn_sequence(X509_get_subject_name(cert));
    (void)snprintf(out, SUBJECT_MAX, "%s", subject == NULL ? "" : subject);
    free(subject);
    for (char *at = out; *at != '\0'; at++) {
        *at = (unsigned char)*at < ' ' ? '?' : *at;
    }
}

/* Logs what is wrong, and puts it into `reason` for the advisory. */
static void log_objection(struct rb_log *log, const struct rb_ocsp_answer *answer,
                          const char *subject, char reason[REASON_MAX])
{
    const char *status = OCSP_cert_status_str(answer->status);
    switch (answer->fault) {
    case RB_OCSP_UNREACHABLE:
    case RB_OCSP_UNASKED:
        rb_log_wrn(log,
                   "Attempt to obtain OCSP response from CA responder for [%s] failed: exhausted "
                   "OCSP responders: %s",
                   subject, answer->error);
        (void)snprintf(reason, REASON_MAX, "Failed OCSP response fetch");
        break;
    case RB_OCSP_MALFORMED:
        rb_log_err(log, "Could not parse OCSP CA response for [%s]: %s", subject, answer->error);
        (void)snprintf(reason, REASON_MAX, "Failed OCSP response parse");
        break;
    case RB_OCSP_DELEGATION:
        (void)snprintf(reason, REASON_MAX, "Invalid OCSP response delegation: %s", subject);
        rb_log_wrn(log, "%s", reason);
        break;
    case RB_OCSP_OUTDATED:
        rb_log_wrn(log, "New OCSP CA response obtained for [%s] but not current", subject);
        (void)snprintf(reason, REASON_MAX, "OCSP response not in effectivity window");
        break;
    case RB_OCSP_FINE:
        rb_log_wrn(log, "OCSP verify fail for [%s] with CA status [%s]", subject, status);
        (void)snprintf(reason, REASON_MAX, "Invalid OCSP response status: %s", status);
        break;
    }
}

static bool link_passes(const struct rb_ocsp_binding *binding, const struct rb_tls_check *check,
                        const struct rb_ocsp_answer *answer)
{
    const struct rb_config_ocsp_peer *rules = &binding->peer;
    struct rb_log *log = binding->ocsp->options.log;
    const X509 *cert = sk_X509_value(check->chain, check->position);
    char subject[SUBJECT_MAX], reason[REASON_MAX];
    subject_for_log(cert, subject);
    if (answer->fault == RB_OCSP_FINE &&
        (answer->status == V_OCSP_CERTSTATUS_GOOD ||
         (answer->status == V_OCSP_CERTSTATUS_UNKNOWN && rules->unknown_is_good))) {
        rb_log_dbg(log, "OCSP verify pass for [%s]", subject);
        return true;
    }
    log_objection(log, answer, subject, reason);
    if (rules->warn_only) {
        rb_log_wrn(log, "OCSP verify fail for [%s] but WarnOnly is true so allowing", subject);
        return true;
    }
    if (answer->fault == RB_OCSP_UNREACHABLE && rules->allow_when_ca_unreachable) {
        rb_log_wrn(log,
                   "Failed to obtain OCSP CA response for [%s] but AllowWhenCAUnreachable set; %s",
                   subject,
                   check->was_revoked ? "cached revocation exists so rejecting"
                                      : "no cached revocation so allowing");
        if (!check->was_revoked) {
            return true;
        }
    }
    advise(binding, sk_X509_value(check->chain, 0), cert, reason);
    return false;
}

/* Each certificate that names a responder must pass, but for the trusted one at the end. */
static enum rb_tls_result judge_chain(const struct rb_ocsp_binding *binding,
                                      struct rb_tls_check *check)
{
    (void)snprintf(check->error, sizeof(check->error), "%s not OCSP valid",
                   binding->dials ? "server" : "client");
    if (check->chain == NULL) {
        rb_log_err(binding->ocsp->options.log, "Peer certificate is nil, rejecting OCSP peer");
        return RB_TLS_FAILED;
    }
    for (; check->position + 1 < sk_X509_num(check->chain); check->position++) {
        struct rb_ocsp_answer answer;
        enum ocsp_inquiry inquiry = inquire(binding, check, &answer);
        if (inquiry == WAITING) {
            return RB_TLS_WAIT;
        }
        if (inquiry == UNABLE || (inquiry == ANSWERED && !link_passes(binding, check, &answer))) {
            advise(binding, sk_X509_value(check->chain, 0), NULL, check->error);
            return RB_TLS_FAILED;
        }
    }
    return RB_TLS_DONE;
}

/* Routes and gateways */

static enum rb_tls_result refuse(const struct rb_ocsp_binding *binding, struct rb_tls_check *check,
                                 const char *before, const char *after, const char *detail)
{
    (void)snprintf(check->error, sizeof(check->error), "%s%s peer%s%s", before,
                   rb_ocsp_kind_text(binding->kind), after, detail);
    return RB_TLS_FAILED;
}

/* A nats-server that dials cannot show its staple (tls/status.c), so the responder is asked instead. */
static enum rb_tls_result judge_staple(const struct rb_ocsp_binding *binding,
                                       struct rb_tls_check *check)
{
    struct rb_ocsp_answer answer;
    if (check->staple.len == 0 && binding->dials) {
        return refuse(binding, check, "", " missing OCSP Staple", "");
    }
    if (check->chain == NULL) {
        return refuse(binding, check, "", " missing TLS verified chains", "");
    }
    if (sk_X509_num(check->chain) < 2) {
        return refuse(binding, check, "failed to get issuer certificate for ", "", "");
    }
    if (check->staple.len > 0) {
        const struct rb_ocsp_question question = question_at(check, &binding->peer.times);
        (void)rb_ocsp_verify(&question, check->staple, rb_ocsp_wall_ns(binding->ocsp), &answer);
    } else {
        enum ocsp_inquiry inquiry = inquire(binding, check, &answer);
        if (inquiry != ANSWERED) {
            return inquiry == WAITING ? RB_TLS_WAIT
                                      : refuse(binding, check, "", " missing OCSP Staple", "");
        }
    }
    switch (answer.fault) {
    case RB_OCSP_UNREACHABLE:
    case RB_OCSP_UNASKED:
        return refuse(binding, check, "", " missing OCSP Staple: ", answer.error);
    case RB_OCSP_MALFORMED:
    case RB_OCSP_DELEGATION:
        return refuse(binding, check, "failed to parse OCSP response from ", ": ", answer.error);
    case RB_OCSP_OUTDATED:
        return refuse(binding, check, "OCSP staple from ", " not current", "");
    case RB_OCSP_FINE:
        break;
    }
    return answer.status == V_OCSP_CERTSTATUS_GOOD
               ? RB_TLS_DONE
               : refuse(binding, check, "bad status for OCSP Staple from ", ": ",
                        OCSP_cert_status_str(answer.status));
}

enum rb_tls_result rb_ocsp_judge(struct rb_tls_status *status, struct rb_tls_check *check)
{
    const struct rb_ocsp_binding *binding = RB_CONTAINER(status, struct rb_ocsp_binding, status);
    return status->mutual         ? judge_staple(binding, check)
           : binding->peer.verify ? judge_chain(binding, check)
                                  : RB_TLS_DONE;
}
