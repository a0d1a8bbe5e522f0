/* objects.c - what the bucket has.
 *
 * At any time:
 * 1. An object has only published messages. No name is written with two contents (bucket.c).
 * 2. No object is deleted while a manifest in the bucket names it, or while the current leader lists it.
 * 3. What only a lost disk has known stays (bucket.c).
 * At a quiet point:
 * 4. The newest manifest of a stream with a local limit has exactly its messages, and its objects have those.
 * 5. The bucket has nothing else, and no erased message.
 * 6. Replicas keep no more than the local limit; without one they have all messages.
 *
 * No server can keep a late write from bringing a deleted name back. Rule 2 does not count such a manifest, and rule 5
 * counts such a name from the time by which it has to be deleted again.
 */
#include <stdlib.h>

#include "base/number.h"
#include "bucket.h"
#include "js/remote/remote.h"

#define PAUSE_COUNT 4u

/* ---- reading ---- */

static void take_records(struct world *w, struct object *object, struct rb_slice records)
{
    char body[BODY_BYTES_MAX + 1];
    for (struct rb_message message; rb_js_record_take(&records, &message);) {
        uint32_t index = 0, number = 0;
        (void)sscanf(SIM_TEXT("%.*s", RB_S_ARG(message.subject)), "s.%u.%u", &index, &number);
        object->stream = &w->streams[index];
        workload_body(body, number, object->stream->messages[number].body_len);
        if (!rb_slice_equal(rb_slice_text(body),
                            rb_slice_of(message.payload.ptr + message.header_len,
                                        message.payload.len - message.header_len))) {
            seed_fail(&w->seed, "%s has a message that nobody has published", object->name);
        }
        object->at_seq[message.seq] = (uint16_t)(number + 1);
    }
}

/* True: the last item is the end. The manifests here have one block. */
static bool take_items(struct world *w, struct object *manifest, struct rb_slice items)
{
    struct rb_reader reader = rb_reader_over(items);
    struct rb_js_manifest_item item = { 0 };
    char path[RB_BUCKET_NAME_MAX];
    for (uint64_t seq = 0; item.kind != RB_JS_ITEM_END;) {
        if (!rb_js_manifest_item_get(&reader, &item)) {
            return false;
        }
        if (item.kind == RB_JS_ITEM_HEAD) {
            char *config = strndup((const char *)item.head.config.ptr, item.head.config.len);
            manifest->stream = &w->streams[sim_number_after(config, "[\"s.")];
            free(config);
        } else if (item.kind == RB_JS_ITEM_RUN) {
            for (seq += item.run.gap; item.run.count > 0; item.run.count--) {
                manifest->at_seq[++seq] = 1;
            }
        } else if (item.kind == RB_JS_ITEM_OBJECT) {
            manifest->named = sim_grow(manifest->named, &manifest->named_cap,
                                       manifest->named_count + 1, sizeof(struct object *));
            manifest->named[manifest->named_count++] =
                bucket_object(w->bucket, rb_js_object_path(&item.object.name, path));
        }
    }
    return true;
}

static struct rb_js_object_name name_of(const struct object *object)
{
    struct rb_js_object_name name = { 0 };
    const char *tail = strchr(strchr(object->name, '/') + 1, '/') + 1;
    (void)rb_js_manifest_name_of(SIM_TEXT("sim/" RB_JS_MANIFESTS "%s", tail), &name);
    name.prefix = RB_S("sim/");
    name.is_manifest = strstr(object->name, RB_JS_MANIFESTS) != NULL;
    return name;
}

void objects_take(struct world *w, struct object *object)
{
    const struct rb_bucket *head = &w->bucket->drivers[0].head;
    const struct rb_js_object_name name = name_of(object);
    uint8_t *bytes = memcpy(malloc(object->len), object->bytes, object->len);
    struct rb_js_stored_block block = { .name = &name,
                                        .key = head->has_key ? head->key : NULL,
                                        .needs_key = head->has_key };
    struct rb_out unpacked = { 0 };
    bool is_whole = true;
    object->is_manifest = name.is_manifest;
    for (; is_whole && block.offset < object->len; block.offset += block.len) {
        struct rb_slice content;
        block.bytes = bytes + block.offset;
        block.len = rb_js_block_bytes(block.bytes);
        is_whole = rb_js_block_open(&block, &unpacked, &content) == RB_OK &&
                   (!name.is_manifest || take_items(w, object, content));
        if (is_whole && !name.is_manifest && rb_get_le64(content.ptr) == name.history) {
            break; /* its entry, which the directory follows */
        }
        if (is_whole && !name.is_manifest) {
            take_records(w, object, content);
        }
    }
    if (!is_whole || object->stream == NULL) {
        seed_fail(&w->seed, "%s cannot be read", object->name);
    } else {
        seed_trace(&w->seed, "%s is of stream %td, %s", object->name, object->stream - w->streams,
                   object->stream->name);
    }
    rb_out_deinit(&unpacked);
    free(bytes);
}

/* ---- deletions ---- */

static bool names(const struct object *manifest, const struct object *object)
{
    for (uint32_t i = 0; i < manifest->named_count; i++) {
        if (manifest->named[i] == object) {
            return true;
        }
    }
    return false;
}

static bool lists(const struct rb_js_stream *replica, const struct object *object)
{
    const struct rb_js_objects *objects = &replica->state->objects;
    const struct rb_js_object_name name = name_of(object);
    for (uint32_t i = 0; i < objects->count; i++) {
        if (rb_js_object_name_equal(&objects->listed[i]->entry.name, &name)) {
            return true;
        }
    }
    return objects->manifest != NULL &&
           rb_js_object_name_equal(&objects->manifest->entry.name, &name);
}

uint64_t objects_term(const struct world *w, const struct object *object, uint32_t host)
{
    const struct rb_js_stream *replica =
        object->stream == NULL ? NULL : check_any_replica(w, host, object->stream->name);
    return replica == NULL ? 0 : replica->group.term;
}

/* Rule 2. A leader of an earlier term is not the current one, nor is one from an old backup. */
void objects_check_deletion(struct world *w, const struct object *object, uint64_t term)
{
    const struct stream *stream = object->stream;
    for (uint32_t i = 0; object->exists && i < w->bucket->object_count; i++) {
        const struct object *other = w->bucket->objects[i];
        if (other->exists && !other->was_deleted && names(other, object)) {
            seed_fail(&w->seed, "%s is deleted while %s names it", object->name, other->name);
        }
    }
    for (uint32_t i = 0; object->exists && stream->state < STREAM_DELETING &&
                         stream->loss == LOSS_NONE && i < w->server_count;
         i++) {
        const struct rb_js_stream *replica = check_replica(w, i, stream->name);
        if (replica != NULL && rb_js_stream_leads(replica) && replica->group.term >= term &&
            lists(replica, object)) {
            seed_fail(&w->seed, "%s is deleted while n%u leads and lists it", object->name, i);
        }
    }
}

/* ---- lost disks ---- */

void objects_back_up(struct world *w)
{
    const struct rb_env *env = &w->servers[0].node.net_env;
    w->bucket->backup_ns = env->wall_ns(env->ctx);
}

void objects_lose_disk(struct world *w, uint32_t server, bool backup)
{
    for (uint32_t i = 0; i < w->bucket->object_count; i++) {
        struct object *object = w->bucket->objects[i];
        if (object->stream != NULL && object->stream->holders == 1u << server) {
            object->is_orphan = true;
            object->is_unknown |= !backup || name_of(object).time_ns > w->bucket->backup_ns;
        }
        /* Of a deleted stream with replicas, only the servers that have deleted a name know it. */
        object->is_orphan |= object->stream != NULL && object->stream->state == STREAM_GONE &&
                             object->deleters == 1u << server;
        object->deleters &= ~(1u << server);
    }
}

/* A recovery takes over what the bucket has of a stream with a manifest, but no write that is still to land. */
void objects_lose_all(struct world *w)
{
    for (uint32_t i = 0; i < w->bucket->object_count; i++) {
        struct object *object = w->bucket->objects[i];
        const struct stream *stream = object->stream;
        object->is_orphan |= stream != NULL && (!object->exists || stream->state != STREAM_LIVE);
        object->is_unknown = false;
    }
}

const char *objects_newest_manifest(const struct world *w, const struct stream *stream)
{
    const char *name = NULL;
    for (uint32_t i = 0; i < w->bucket->object_count; i++) {
        const struct object *object = w->bucket->objects[i];
        name =
            object->stream == stream && object->exists && object->is_manifest ? object->name : name;
    }
    return name;
}

/* ---- quiet points ---- */

/* Rule 6. */
static const char *replicas_unsettled(const struct world *w, struct stream *stream)
{
    stream->holders = 0;
    for (uint32_t i = 0; i < w->server_count; i++) {
        const struct rb_js_stream *replica = check_replica(w, i, stream->name);
        if (replica == NULL) {
            continue;
        }
        stream->holders |= 1u << i;
        if (stream->local == NULL ? rb_msgremote_local_bytes(replica->store) != UINT64_MAX
                                  : replica->usage.bytes > stream->local->bytes) {
            return stream->local == NULL ? "a replica has not got its messages back"
                                         : "a replica keeps more than its local limit";
        }
    }
    return NULL;
}

/* Rule 4. */
static const char *manifest_unsettled(const struct stream *stream, const struct object *manifest)
{
    for (uint32_t i = 0; i < manifest->named_count; i++) {
        if (!manifest->named[i]->exists) {
            return "the newest manifest names a missing object";
        }
    }
    for (uint32_t seq = 1; seq <= stream->message_count; seq++) {
        const struct message *message = &stream->messages[stream->at_seq[seq] - 1];
        bool is_found = false;
        for (uint32_t i = 0; i < manifest->named_count; i++) {
            is_found |= manifest->named[i]->at_seq[seq] == stream->at_seq[seq];
        }
        if (message->removed ? manifest->at_seq[seq] != 0
                             : manifest->at_seq[seq] == 0 || !is_found) {
            return "the newest manifest lacks a message, or has a removed one";
        }
    }
    return NULL;
}

/* Rule 5. */
static const char *object_unsettled(const struct object *object, const struct object *manifest)
{
    const struct stream *stream = object->stream;
    bool is_needed = object == manifest;
    if (!is_needed && (manifest == NULL || !names(manifest, object))) {
        return "nothing refers to it";
    }
    for (uint32_t seq = 1; !object->is_manifest && seq <= stream->message_count; seq++) {
        const struct message *message = &stream->messages[stream->at_seq[seq] - 1];
        if (object->at_seq[seq] != 0 && message->erased) {
            return "it has an erased message";
        }
        is_needed |= object->at_seq[seq] != 0 && !message->removed;
    }
    return is_needed ? NULL : "all its messages are removed";
}

static const char *stream_unsettled(struct world *w, struct stream *stream, const char **ret_name)
{
    const struct bucket *bucket = w->bucket;
    const bool offloads = stream->state == STREAM_LIVE && stream->local != NULL;
    const struct object *manifest = NULL;
    for (uint32_t i = 0; offloads && i < bucket->object_count; i++) {
        const struct object *object = bucket->objects[i];
        manifest =
            object->stream == stream && object->exists && object->is_manifest ? object : manifest;
    }
    const char *why = stream->state == STREAM_LIVE ? replicas_unsettled(w, stream) : NULL;
    if (why == NULL && offloads) {
        why = manifest == NULL ? "there is no manifest" : manifest_unsettled(stream, manifest);
    }
    for (uint32_t i = 0; why == NULL && i < bucket->object_count; i++) {
        const struct object *object = bucket->objects[i];
        if (object->stream == stream && object->exists && !object->is_orphan &&
            (!object->was_deleted || object->put_ns < bucket->final_ns)) {
            why = object_unsettled(object, manifest);
            *ret_name = object->name;
        }
    }
    return why;
}

const char *objects_unsettled(struct world *w)
{
    static char text[256];
    for (uint32_t i = 0; i < w->stream_count; i++) {
        const char *name = "in the bucket", *why = stream_unsettled(w, &w->streams[i], &name);
        if (why != NULL) {
            return sim_format(text, "%s (stream %u) %s: %s", w->streams[i].name, i, name, why);
        }
    }
    return NULL;
}

/* A server writes a name for a minute and RB_BUCKET_TRY_NS at most. Paused servers make that wait ten times cheaper. */
void objects_await_late_writes(struct world *w)
{
    const uint64_t begin_ns = w->now_ns;
    const uint64_t part_ns = (60 * SECOND + RB_BUCKET_TRY_NS + RB_BUCKET_LATE_NS) / PAUSE_COUNT;
    for (uint32_t i = 0; i < PAUSE_COUNT && !w->seed.failed; i++) {
        for (uint32_t host = 0; host < w->server_count; host++) {
            sim_host_fault(&w->hosts, host, FAULT_PAUSE, part_ns - 5 * SECOND);
        }
        for (const uint64_t end_ns = w->now_ns + part_ns; w->now_ns < end_ns && !w->seed.failed;) {
            sim_hosts_run(&w->hosts, SECOND); /* the bucket has a turn in each */
        }
    }
    w->bucket->final_ns = begin_ns;
}
