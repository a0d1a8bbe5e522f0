/* uploads.c - stores the metadata of a suspect object only if its chunks have its digest.
 *
 * A nats-server or older release says "no responders" by itself, in an election or while its link is down. nats.go
 * then repeats a chunk, and nothing marks the repeat. The servers of this cluster mark those of their own clients
 * (core/deliver/repeats.h). SHA-256 costs more than all else in a put, so the leader hashes only suspect ones.
 *
 *   the first chunk --> watched --the metadata has as many chunks--> (stored)
 *                          | is_suspect(), or it has another count
 *   a later chunk ----> verified --the metadata waits until all is hashed--> (stored or refused)
 *
 * 1. Only the stored chunks decide against an object: the state may have refused one, or found it a duplicate.
 * 2. So the leader may forget an upload, and the next leader needs nothing from it.
 * 3. Metadata that waits is never stored behind later metadata of the same name.
 */
#include <openssl/evp.h>
#include <openssl/sha.h>
#include <sodium.h>
#include <stdio.h>
#include <string.h>

#include "base/duration.h"
#include "base/number.h"
#include "js/leader/leader_inside.h"
#include "json/syntax.h"
#include "proto/subject.h"

#define UPLOADS_MAX 1024u
#define NEW_LEADER_NS (5 * RB_SECOND_NS)
#define SILENCE_NS (RB_SECOND_NS / 4) /* a server waits longer before it dials a lost link again */
#define REPEAT_BYTES (256u << 20)     /* nats.go sends less in the 250 ms before a repeat */
#define STEP_BYTES 256u
#define PUT_PAUSE_NS (3600 * RB_SECOND_NS) /* later metadata only renames or describes an object */
#define WRONG_DIGEST_BYTES (256u << 20)
#define DIGEST_PREFIX RB_S("SHA-256=")

struct rb_js_upload {
    struct rb_list link; /* in leader->uploads, the newest first */
    struct rb_list busy; /* in leader->busy_uploads while it is verified and awaits commands */
    struct rb_js_leader *leader;
    struct rb_slice subject; /* of its chunks; allocated */
    uint64_t index;          /* of its last chunk's command */
    uint64_t chunk_count, hashed_count, bytes, begin_ns, heard_ns;
    uint64_t silent_bytes; /* `bytes` at its last silence */
    uint8_t head[8];       /* of its last chunk */
    size_t head_len;
    EVP_MD_CTX *digest;      /* NULL: it is only watched */
    uint64_t unhashed_bytes; /* its part of the leader's */
    uint64_t seq;            /* it reads the store from here */
    size_t offset;           /* in that chunk */
    struct rb_chore chore;
    struct rb_msgstore_wait wait;
    struct {
        struct rb_slice subject, reply, payload; /* allocated; empty: no metadata waits */
        uint32_t header_len;
        uint64_t chunk_count;
        bool contested, replaced;
        uint8_t digest[SHA256_DIGEST_LENGTH];
    } held;
};

struct object_info {
    struct rb_slice nuid, digest, mtime;
    uint64_t chunks, size;
    bool deleted;
};
#define DOC struct object_info
static const struct rb_doc_field info_fields[] = {
    RB_DOC_FIELD("nuid", STRING, 0, nuid),   RB_DOC_FIELD("digest", STRING, 0, digest),
    RB_DOC_FIELD("mtime", STRING, 0, mtime), RB_DOC_FIELD("chunks", U64, 0, chunks),
    RB_DOC_FIELD("size", U64, 0, size),      RB_DOC_FIELD("deleted", BOOL, 0, deleted),
};
static const struct rb_doc_type info_type = RB_DOC_TYPE("ObjectInfo", DOC, info_fields);

static void count_hashed(struct rb_js_upload *upload, uint64_t bytes)
{
    const uint64_t counted = rb_min(bytes, upload->unhashed_bytes);
    rb_assert(upload->leader->unhashed_bytes >= counted);
    upload->unhashed_bytes -= counted;
    upload->leader->unhashed_bytes -= counted;
}

static void drop_upload(struct rb_js_upload *upload)
{
    struct rb_budget *const budget = upload->leader->stream->budget;
    rb_list_remove(&upload->link);
    rb_list_remove(&upload->busy);
    (void)rb_map_remove(&upload->leader->uploads_by_subject,
                        rb_map_hash_of(&upload->leader->uploads_by_subject, upload), upload);
    count_hashed(upload, UINT64_MAX);
    if (rb_chore_waits(&upload->chore)) {
        rb_chore_cancel(&upload->chore);
    }
    rb_msgstore_forget(&upload->wait);
    EVP_MD_CTX_free(upload->digest);
    rb_slice_free(budget, &upload->subject);
    rb_slice_free(budget, &upload->held.subject);
    rb_slice_free(budget, &upload->held.reply);
    rb_slice_free(budget, &upload->held.payload);
    rb_free(budget, upload, sizeof(*upload));
}

/* Invariant 2: any chunk so far may belong to an object that nobody has checked. */
static void doubt_all(struct rb_js_leader *leader)
{
    struct rb_msgstore_state state;
    rb_msgstore_state(leader->stream->store, &state);
    leader->unchecked_seq = state.last_seq + leader->stream->group.pending_count;
}

/* Proposes the metadata that waits, or refuses it for the reason `why`. The answer may cause further publishes. */
static void finish_upload(struct rb_js_upload *upload, const char *why)
{
    struct rb_js_stream *const stream = upload->leader->stream;
    struct rb_slice reply = upload->held.reply;
    struct rb_js_put put = { .command = { .subject = upload->held.subject,
                                          .payload = upload->held.payload,
                                          .header_len = upload->held.header_len },
                             .reply = reply,
                             .chunks = upload->subject,
                             .chunk_count = upload->held.chunk_count };
    /* nats.go reports a put's last error, which must not hide a full bucket or disk. */
    const bool has_cause = stream->leader->refusal != NULL &&
                           upload->hashed_count < upload->held.chunk_count &&
                           stream->leader->refusal_ns >= upload->begin_ns;
    enum rb_err err = rb_js_stream_may_store(stream, false);
    stream->lead.contested = upload->held.contested;
    upload->held.reply = rb_slice_of(NULL, 0);
    rb_list_remove(&upload->busy); /* a refusal must not find it */
    if (why == NULL && err == RB_OK) {
        err = rb_js_puts_propose(stream->leader, &put);
    }
    drop_upload(upload);
    if (why != NULL) {
        doubt_all(stream->leader);
    }
    if (err != RB_OK) {
        rb_js_stream_refuse(stream, reply, err);
    } else if (why != NULL && has_cause) {
        rb_js_stream_answer(stream, reply, stream->leader->refusal, RB_S(""), 0);
    } else if (why != NULL) {
        rb_js_stream_reject(stream, reply, RB_JS_E_STORE, why);
    }
    stream->lead.contested = false;
    rb_slice_free(stream->budget, &reply);
}

/* ---------------------------------------------------------------- digests */

static bool is_whole(const struct rb_js_upload *upload)
{
    uint8_t own[SHA256_DIGEST_LENGTH];
    return EVP_DigestFinal(upload->digest, own, NULL) == 1 &&
           memcmp(upload->held.digest, own, sizeof(own)) == 0;
}

static bool read_some(struct rb_chore *chore, uint32_t steps)
{
    struct rb_js_upload *const upload = RB_CONTAINER(chore, struct rb_js_upload, chore);
    const struct rb_js_stream *const stream = upload->leader->stream;
    if (stream->phase != RB_JS_STREAM_SERVING) {
        return false;
    }
    if (upload->held.replaced) {
        finish_upload(upload, "a later change of the object has replaced this one");
        return false;
    }
    const uint64_t seq = rb_msgstore_first(stream->store, &upload->subject, 1, upload->seq);
    if (seq == 0) {
        count_hashed(upload, UINT64_MAX);
        if (upload->held.reply.len > 0 &&
            (stream->group.applied >= upload->index || !rb_js_group_busy(&stream->group))) {
            finish_upload(upload, is_whole(upload)
                                      ? NULL
                                      : "the object's chunks do not have its digest: put it again");
        }
        return false;
    }
    struct rb_message chunk;
    const enum rb_err err = rb_msgstore_get(stream->store, seq, &upload->wait, &chunk);
    if (err == RB_ERR_BUSY) {
        return false;
    }
    if (err == RB_OK) {
        const size_t from =
            seq == upload->seq && upload->offset > 0 ? upload->offset : chunk.header_len;
        const size_t len = rb_min(chunk.payload.len - from, (size_t)steps * STEP_BYTES);
        if (EVP_DigestUpdate(upload->digest, chunk.payload.ptr + from, len) == 1) {
            upload->offset = from + len < chunk.payload.len ? from + len : 0;
            upload->seq = seq + (upload->offset == 0);
            upload->hashed_count += upload->offset == 0;
            count_hashed(upload, len / 2); /* so it gains on the put */
            return true;
        }
    }
    finish_upload(upload, "a chunk of the object cannot be read: put it again");
    return false;
}

void rb_js_upload_resume(struct rb_js_upload *upload)
{
    rb_chores_add(&upload->leader->stream->account->js->core->chores, &upload->chore);
}

/* False: memory was refused. */
static bool verify(struct rb_js_upload *upload)
{
    rb_js_upload_resume(upload);
    rb_list_remove(&upload->busy);
    rb_list_append(&upload->leader->busy_uploads, &upload->busy);
    if (upload->digest != NULL) {
        return true;
    }
    upload->seq = 1;
    upload->digest = EVP_MD_CTX_new();
    return upload->digest != NULL && EVP_DigestInit(upload->digest, EVP_sha256()) == 1;
}

/* ---------------------------------------------------------------- messages */

static struct rb_js_upload *find_upload(struct rb_js_leader *leader, struct rb_slice subject)
{
    struct rb_js_upload *const upload =
        rb_map_find(&leader->uploads_by_subject, rb_slice_hash(subject), subject);
    if (upload != NULL) {
        rb_list_remove(&upload->link);
        rb_list_append(leader->uploads.next, &upload->link);
    }
    return upload;
}

/* Displaces the upload that has been silent longest. NULL: memory was refused, or that one's metadata waits. */
static struct rb_js_upload *add(struct rb_js_leader *leader, struct rb_slice subject)
{
    struct rb_budget *const budget = leader->stream->budget;
    if (leader->uploads_by_subject.count == UPLOADS_MAX) {
        struct rb_js_upload *const oldest =
            RB_CONTAINER(leader->uploads.prev, struct rb_js_upload, link);
        if (oldest->held.reply.len > 0) {
            return NULL;
        }
        drop_upload(oldest);
        doubt_all(leader);
    }
    struct rb_js_upload *const upload = rb_alloc(budget, sizeof(*upload));
    if (upload == NULL) {
        return NULL;
    }
    rb_list_append(leader->uploads.next, &upload->link);
    rb_list_init(&upload->busy);
    upload->leader = leader;
    upload->begin_ns = leader->stream->account->js->now_ns;
    upload->index = leader->chunk_index;
    upload->wait = (struct rb_msgstore_wait){ .owner = upload, .tag = RB_JS_WAIT_UPLOAD };
    rb_chore_init(&upload->chore, "verifying an object", read_some);
    struct rb_msgstore_subject chunks;
    if (!rb_slice_set(budget, &upload->subject, subject) ||
        rb_map_insert(&leader->uploads_by_subject,
                      rb_map_hash_of(&leader->uploads_by_subject, upload), upload) != RB_OK ||
        (rb_msgstore_subject(leader->stream->store, subject, &chunks) && !verify(upload))) {
        drop_upload(upload);
        return NULL;
    }
    return upload;
}

/* Notes a chunk. A put survives a lost link only if no chunk was in flight, so repeats follow its start or a silence.
 * nats.go has one buffer for all chunks, so a repeat with wrong bytes begins like the chunk before or after it. */
static bool is_suspect(struct rb_js_upload *upload, struct rb_slice body)
{
    const struct rb_js *const js = upload->leader->stream->account->js;
    const bool follows = upload->chunk_count++ > 0;
    const bool was_silent = follows && js->now_ns - upload->heard_ns >= SILENCE_NS;
    const bool is_alike =
        follows && memcmp(upload->head, body.ptr, rb_min(upload->head_len, body.len)) == 0;
    upload->silent_bytes = was_silent ? upload->bytes : upload->silent_bytes;
    upload->bytes += body.len;
    upload->heard_ns = js->now_ns;
    upload->head_len = rb_min(sizeof(upload->head), body.len);
    memcpy(upload->head, body.ptr, upload->head_len);
    return js->now_ns < upload->leader->new_until_ns ||
           (was_silent && upload->bytes < REPEAT_BYTES) ||
           (is_alike && upload->bytes - upload->silent_bytes < REPEAT_BYTES);
}

static void watch_chunk(struct rb_js_leader *leader, struct rb_slice subject, struct rb_slice body)
{
    struct rb_js_upload *upload = find_upload(leader, subject);
    leader->chunk_index = rb_js_group_newest(&leader->stream->group);
    if (upload == NULL && (upload = add(leader, subject)) == NULL) {
        doubt_all(leader);
        return;
    }
    upload->index = leader->chunk_index;
    if (upload->digest == NULL && !is_suspect(upload, body)) {
        return;
    }
    upload->unhashed_bytes += body.len;
    leader->unhashed_bytes += body.len;
    if (!verify(upload)) {
        drop_upload(upload);
        doubt_all(leader);
    }
}

/* False: there is nothing to compare. nats.js before 2025 has wrong digests for large objects, and reads them all the
 * same; unlike nats.go it gives a time. */
static bool read_digest(const struct object_info *info, uint8_t out[SHA256_DIGEST_LENGTH])
{
    size_t len = 0;
    return info->chunks > 0 &&
           (info->size < WRONG_DIGEST_BYTES || !rb_slice_starts(info->mtime, RB_S("2"))) &&
           rb_slice_starts(info->digest, DIGEST_PREFIX) &&
           sodium_base642bin(out, SHA256_DIGEST_LENGTH,
                             (const char *)info->digest.ptr + DIGEST_PREFIX.len,
                             info->digest.len - DIGEST_PREFIX.len, NULL, &len, NULL,
                             sodium_base64_VARIANT_URLSAFE) == 0 &&
           len == SHA256_DIGEST_LENGTH;
}

/* For metadata without an upload. It may also have overtaken all its chunks. */
static bool may_end_put(const struct rb_js_leader *leader, struct rb_slice subject)
{
    const struct rb_js_stream *const stream = leader->stream;
    struct rb_msgstore_subject chunks;
    struct rb_msgstore_entry last;
    return !rb_msgstore_subject(stream->store, subject, &chunks) ||
           (chunks.last_seq <= leader->unchecked_seq &&
            rb_msgstore_find(stream->store, chunks.last_seq, &last) &&
            last.time_ns + PUT_PAUSE_NS > stream->account->js->wall_ns);
}

/* `checked`: its chunks may have been repeated. */
static enum rb_err propose_info(struct rb_js_leader *leader, struct rb_command_publish *command,
                                struct rb_slice reply, const struct object_info *info, bool checked)
{
    struct rb_js_stream *const stream = leader->stream;
    struct rb_budget *const budget = stream->budget;
    const uint8_t *const bucket = command->subject.ptr + strlen("$O.");
    const uint8_t *const dot = memchr(bucket, '.', command->subject.len - strlen("$O."));
    char text[RB_MSGSTORE_SUBJECT_MAX + 1];
    uint8_t digest[SHA256_DIGEST_LENGTH];
    (void)snprintf(text, sizeof(text), "$O.%.*s.C.%.*s", (int)(dot - bucket), (const char *)bucket,
                   RB_S_ARG(info->nuid));
    const struct rb_slice subject = rb_slice_text(text);
    struct rb_js_put put = { .command = *command,
                             .reply = reply,
                             .chunks = subject,
                             .chunk_count = info->deleted ? 0 : info->chunks };
    if (!checked || info->deleted) {
        return rb_js_puts_propose(leader, &put);
    }
    struct rb_js_upload *upload = find_upload(leader, subject);
    const bool has_digest = read_digest(info, digest) && rb_subject_valid_literal(subject);
    if (upload != NULL && upload->held.reply.len > 0) {
        return has_digest ? RB_ERR_FULL : rb_js_puts_propose(leader, &put);
    }
    if (!has_digest ||
        (upload == NULL ? !may_end_put(leader, subject)
                        : upload->digest == NULL && upload->chunk_count == info->chunks)) {
        if (upload != NULL) {
            drop_upload(upload);
        }
        return rb_js_puts_propose(leader, &put);
    }
    if (upload == NULL && (upload = add(leader, subject)) == NULL) {
        return leader->uploads_by_subject.count == UPLOADS_MAX ? RB_ERR_FULL : RB_ERR_MEMORY;
    }
    memcpy(upload->held.digest, digest, sizeof(digest));
    upload->held.header_len = command->header_len;
    upload->held.chunk_count = info->chunks;
    upload->held.contested = stream->lead.contested;
    if (!verify(upload) || !rb_slice_set(budget, &upload->held.subject, command->subject) ||
        !rb_slice_set(budget, &upload->held.payload, command->payload) ||
        !rb_slice_set(budget, &upload->held.reply, reply)) {
        drop_upload(upload);
        doubt_all(leader);
        return RB_ERR_MEMORY;
    }
    return RB_OK;
}

static bool may_be_repeat(const struct rb_js_stream *stream, const struct rb_msg *msg)
{
    const struct rb_core *const core = stream->account->js->core;
    return msg->reply.len > 0 && !stream->config->no_ack && msg->origin.kind != RB_ORIGIN_CLIENT &&
           (core->beyond_cluster || atomic_load(&core->account_table->unmarked_repeats));
}

enum rb_err rb_js_uploads_propose(struct rb_js_leader *leader, struct rb_command_publish *command,
                                  const struct rb_msg *msg)
{
    struct rb_js_stream *const stream = leader->stream;
    const bool checked = may_be_repeat(stream, msg);
    const struct rb_slice body = rb_msg_body(msg);
    rb_assert(leader->stream->traits.objects);
    if (!rb_subject_match(RB_S("$O.*.M.>"), command->subject)) {
        const enum rb_err err = rb_js_ingest_propose(stream, command, msg->reply);
        if (err == RB_OK && checked && rb_subject_match(RB_S("$O.*.C.*"), command->subject) &&
            rb_subject_valid_literal(command->subject)) {
            watch_chunk(leader, command->subject, body);
        }
        return err;
    }
    RB_LIST_EACH (struct rb_js_upload, upload, &leader->busy_uploads, busy) {
        if (rb_slice_equal(upload->held.subject, command->subject)) { /* invariant 3 */
            upload->held.replaced = true;
            rb_js_upload_resume(upload);
        }
    }
    char error[RB_GOJSON_ERROR_MAX];
    if (!rb_gojson_valid(body, error)) {
        return rb_js_puts_propose(leader,
                                  &(struct rb_js_put){ .command = *command, .reply = msg->reply });
    }
    struct object_info info = { .nuid = RB_S("") };
    struct rb_arena *const texts = rb_doc_parse(&info_type, body, &info);
    if (texts == NULL) {
        rb_js_stream_reject(stream, msg->reply, RB_JS_E_STORE,
                            "the object's metadata has a wrong type, or memory was refused");
        return RB_OK;
    }
    const enum rb_err err = propose_info(leader, command, msg->reply, &info, checked);
    rb_arena_destroy(texts);
    return err;
}

void rb_js_uploads_applied(struct rb_js_leader *leader, const struct rb_js_outcome *outcome)
{
    const struct rb_js *const js = leader->stream->account->js;
    if (outcome != NULL && outcome->error.code != 0 &&
        (leader->refusal != NULL ||
         (leader->refusal = rb_alloc(leader->stream->budget, sizeof(*outcome))) != NULL)) {
        leader->refusal->error = outcome->error;
        leader->refusal_ns = js->now_ns;
    }
    RB_LIST_EACH_SAFE (struct rb_js_upload, upload, &leader->busy_uploads, busy) {
        if (upload->held.reply.len > 0 || upload->index >= leader->stream->group.applied) {
            rb_js_upload_resume(upload);
        } else {
            rb_list_remove(&upload->busy);
        }
    }
}

void rb_js_uploads_init(struct rb_js_leader *leader)
{
    rb_list_init(&leader->uploads);
    rb_list_init(&leader->busy_uploads);
    rb_map_init(&leader->uploads_by_subject, leader->stream->budget, 0,
                RB_MAP_SLICE(struct rb_js_upload, subject));
    if (leader->stream->lead.handover != NULL) {
        leader->new_until_ns = leader->stream->account->js->now_ns + NEW_LEADER_NS;
    }
    if (leader->stream->traits.objects) {
        doubt_all(leader);
    }
}

void rb_js_uploads_drop(struct rb_js_leader *leader)
{
    RB_LIST_EACH_SAFE (struct rb_js_upload, upload, &leader->uploads, link) {
        drop_upload(upload);
    }
    rb_map_deinit(&leader->uploads_by_subject);
}

bool rb_js_uploads_are_idle(const struct rb_js_leader *leader)
{
    RB_LIST_EACH (const struct rb_js_upload, upload, &leader->uploads, link) {
        if (upload->wait.waiting || rb_chore_waits(&upload->chore)) {
            return false;
        }
    }
    return true;
}

bool rb_js_uploads_wait(const struct rb_js_leader *leader)
{
    RB_LIST_EACH (const struct rb_js_upload, upload, &leader->busy_uploads, busy) {
        if (upload->held.reply.len > 0) {
            return true;
        }
    }
    return false;
}
