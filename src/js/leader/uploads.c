/* uploads.c - checks the objects that are put right after an election.
 *
 * An election breaks the stream's interest, so a nats-server behind a link says "no responders". nats.go then repeats
 * a chunk with the bytes of a later one, and nothing marks the repeat. So while repeats may arrive:
 *
 * 1. The leader hashes each object that begins, and refuses its metadata unless the digest agrees.
 * 2. It refuses further chunks of an object that an earlier leader began, which it would have to read to hash it.
 */
#include <openssl/evp.h>
#include <openssl/sha.h>
#include <sodium.h>
#include <stdio.h>
#include <string.h>

#include "core/conn/refusals.h"
#include "js/leader/leader_inside.h"
#include "proto/subject.h"

#define UPLOADS_MAX 1024u
#define DIGEST_PREFIX RB_S("SHA-256=")

/* Lasts until the object's metadata comes, or the lead ends. */
struct upload {
    struct rb_list link; /* in leader->uploads */
    uint64_t subject_hash;
    EVP_MD_CTX *digest;
};

struct object_info {
    struct rb_slice bucket, nuid, digest;
    uint64_t chunks;
};
static const struct rb_doc_field info_fields[] = {
    { "bucket", RB_DOC_STRING, 0, offsetof(struct object_info, bucket) },
    { "nuid", RB_DOC_STRING, 0, offsetof(struct object_info, nuid) },
    { "digest", RB_DOC_STRING, 0, offsetof(struct object_info, digest) },
    { "chunks", RB_DOC_U64, 0, offsetof(struct object_info, chunks) },
};
static const struct rb_doc_type info_type =
    RB_DOC_TYPE("ObjectInfo", struct object_info, info_fields);

static struct upload *find(struct rb_js_leader *leader, struct rb_slice subject)
{
    const uint64_t hash = rb_slice_hash(subject);
    RB_LIST_EACH (struct upload, upload, &leader->uploads, link) {
        if (upload->subject_hash == hash) {
            return upload;
        }
    }
    return NULL;
}

static void drop(struct rb_js_leader *leader, struct upload *upload)
{
    rb_list_remove(&upload->link);
    leader->upload_count--;
    EVP_MD_CTX_free(upload->digest);
    rb_free(leader->stream->account->js->budget, upload, sizeof(*upload));
}

/* NULL: there are too many, or memory was refused. */
static struct upload *add(struct rb_js_leader *leader, struct rb_slice subject)
{
    struct rb_budget *const budget = leader->stream->account->js->budget;
    struct upload *const upload =
        leader->upload_count < UPLOADS_MAX ? rb_alloc(budget, sizeof(*upload)) : NULL;
    if (upload == NULL) {
        return NULL;
    }
    rb_list_append(&leader->uploads, &upload->link);
    leader->upload_count++;
    upload->subject_hash = rb_slice_hash(subject);
    upload->digest = EVP_MD_CTX_new();
    if (upload->digest == NULL || EVP_DigestInit(upload->digest, EVP_sha256()) != 1) {
        drop(leader, upload);
        return NULL;
    }
    return upload;
}

static bool is_stored(const struct rb_js_leader *leader, struct rb_slice subject)
{
    struct rb_msgstore_subject chunks;
    return rb_msgstore_subject(leader->stream->store, subject, &chunks);
}

/* The servers of this cluster mark the repeats of their own clients (core/deliver/repeats.h). */
static bool may_be_repeat(const struct rb_js_leader *leader, const struct rb_msg *msg)
{
    const struct rb_js *const js = leader->stream->account->js;
    return js->now_ns < leader->repeats_until_ns && msg->reply.len > 0 &&
           msg->origin.kind != RB_ORIGIN_CLIENT &&
           (js->core->beyond_cluster || (msg->flags & RB_MSG_UNCHECKED) != 0);
}

static bool admit_chunk(struct rb_js_leader *leader, const struct rb_msg *msg)
{
    const struct upload *upload = find(leader, msg->subject);
    if (upload == NULL) {
        if (!may_be_repeat(leader, msg)) {
            return true;
        }
        upload = is_stored(leader, msg->subject) ? NULL : add(leader, msg->subject);
    }
    const struct rb_slice body = rb_msg_body(msg);
    return upload != NULL && EVP_DigestUpdate(upload->digest, body.ptr, body.len) == 1;
}

/* A digest in another form than that of nats.go passes. */
static bool has_digest(const struct upload *upload, struct rb_slice text)
{
    uint8_t given[SHA256_DIGEST_LENGTH], own[SHA256_DIGEST_LENGTH];
    size_t len = 0;
    const bool readable =
        rb_slice_starts(text, DIGEST_PREFIX) &&
        sodium_base642bin(given, sizeof(given), (const char *)text.ptr + DIGEST_PREFIX.len,
                          text.len - DIGEST_PREFIX.len, NULL, &len, NULL,
                          sodium_base64_VARIANT_URLSAFE) == 0 &&
        len == sizeof(given);
    return !readable ||
           (EVP_DigestFinal(upload->digest, own, NULL) == 1 && memcmp(given, own, len) == 0);
}

static bool admit_info(struct rb_js_leader *leader, const struct rb_msg *msg,
                       const struct object_info *info)
{
    char text[RB_MSGSTORE_SUBJECT_MAX];
    (void)snprintf(text, sizeof(text), "$O.%.*s.C.%.*s", RB_S_ARG(info->bucket),
                   RB_S_ARG(info->nuid));
    struct upload *const upload = find(leader, rb_slice_text(text));
    if (upload == NULL) { /* it may have overtaken all its chunks */
        return info->chunks == 0 || !may_be_repeat(leader, msg) ||
               is_stored(leader, rb_slice_text(text));
    }
    const bool whole = has_digest(upload, info->digest);
    drop(leader, upload);
    return whole;
}

bool rb_js_uploads_admit(struct rb_js_leader *leader, const struct rb_msg *msg)
{
    if (leader->upload_count == 0 && !may_be_repeat(leader, msg)) {
        return true;
    }
    if (rb_subject_match(RB_S("$O.*.C.*"), msg->subject)) {
        return admit_chunk(leader, msg);
    }
    struct object_info info = { .bucket = RB_S(""), .nuid = RB_S("") };
    struct rb_arena *const texts = rb_doc_parse(&info_type, rb_msg_body(msg), &info);
    const bool admitted = texts == NULL || admit_info(leader, msg, &info);
    rb_arena_destroy(texts);
    return admitted;
}

void rb_js_uploads_init(struct rb_js_leader *leader)
{
    const struct rb_js_stream *const stream = leader->stream;
    rb_list_init(&leader->uploads);
    if (stream->handover != NULL && stream->replicated &&
        rb_js_group_status(&stream->group).given_ns == 0) {
        leader->repeats_until_ns = stream->account->js->now_ns + RB_REPEAT_NS;
    }
}

void rb_js_uploads_drop(struct rb_js_leader *leader)
{
    RB_LIST_EACH_SAFE (struct upload, upload, &leader->uploads, link) {
        drop(leader, upload);
    }
}
