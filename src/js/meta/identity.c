/* identity.c - the cluster to which a home belongs, as its log has it.
 *
 *   READS --there is a record, or none--> KNOWN --join()--> WRITES, twice --durable--> KNOWN */
#include "js/group/group.h"
#include "js/meta/meta_inside.h"
#include "js/replica/peers.h"
#include "js/states.h"
#include "ringbus/check.h"

/* The record's first number. From RB_PROTOCOL_0_5 on it is the cluster's version, so that earlier releases do not start. */
#define FORMAT_0_2 1u
#define FORMAT_SET_ASIDE 2u
#define FORMAT_0_3 3u
#define COPIES 2u
#define BODY_MAX (2 * 8 + RB_RAFT_MEMBERS_BYTES)

static void know(struct rb_js_meta *meta)
{
    meta->identity.phase = RB_JS_IDENTITY_KNOWN;
    if (meta->home == 0) {
        meta->js->homes->version = meta->identity.version;
        meta->form->due_ns = 0;
    }
    rb_js_peers_join(meta->js->peers, meta->identity.set_aside ? 0 : meta->identity.cluster);
}

static size_t encode(const struct rb_js_identity *own, uint8_t out[BODY_MAX])
{
    struct rb_writer writer = rb_writer_over(out, BODY_MAX);
    rb_write_u64(&writer, own->set_aside                    ? FORMAT_SET_ASIDE
                          : own->version >= RB_PROTOCOL_0_5 ? own->version
                          : own->version >= RB_PROTOCOL_0_3 ? FORMAT_0_3
                                                            : FORMAT_0_2);
    rb_write_u64(&writer, own->cluster);
    size_t len = rb_writer_len(&writer);
    return own->founders.count == 0 ? len : len + rb_raft_members_encode(&own->founders, out + len);
}

/* RB_ERR_UNSUPPORTED: a later version wrote it. */
static enum rb_err decode(struct rb_js_identity *own, struct rb_slice body)
{
    struct rb_reader reader = rb_reader_over(body);
    struct rb_raft_members founders = { 0 };
    const uint64_t format = rb_read_u64(&reader);
    uint64_t cluster = rb_read_u64(&reader);
    struct rb_slice list = rb_slice_of(reader.at, (size_t)(reader.end - reader.at));
    if (rb_reader_ok(&reader) && format > RB_PROTOCOL_NEWEST) {
        return RB_ERR_UNSUPPORTED;
    }
    if (!rb_reader_ok(&reader) || format < FORMAT_0_2 || cluster == 0 ||
        (list.len > 0 && rb_raft_members_decode(list, &founders) != RB_OK)) {
        return RB_ERR_CORRUPT;
    }
    own->cluster = cluster;
    own->founders = founders;
    own->set_aside = format == FORMAT_SET_ASIDE;
    own->version = format > FORMAT_0_3    ? (uint32_t)format
                   : format == FORMAT_0_3 ? RB_PROTOCOL_0_3
                                          : RB_PROTOCOL_0_2;
    return RB_OK;
}

/* ---- reading ---- */

static void begin_read(struct rb_js_meta *meta)
{
    struct rb_js_identity *own = &meta->identity;
    struct rb_wal_read *read = &own->read;
    uint32_t len = rb_wal_read_bytes(BODY_MAX);
    enum rb_err err = RB_ERR_MISSING;
    read->bytes = read->bytes != NULL ? read->bytes : rb_disk_alloc(meta->js->disk, len);
    if (read->bytes == NULL) {
        own->failed = true;
        return;
    }
    read->owner = meta;
    read->tag = RB_JS_READ_META;
    read->len = len;
    read->records = &own->record;
    read->record_max = 1;
    for (; own->key < COPIES && (err == RB_ERR_MISSING || err == RB_ERR_CORRUPT); own->key++) {
        err =
            rb_wal_read_state(meta->js->log, read, RB_JS_HOME_GROUP, RB_JS_STATE_CLUSTER, own->key);
    }
    own->in_flight = err == RB_OK;
    if (err == RB_ERR_FULL || err == RB_ERR_BUSY) {
        own->key--;
    } else if (err == RB_ERR_MISSING || err == RB_ERR_CORRUPT) {
        know(meta);
    } else if (err != RB_OK) {
        own->failed = true;
    }
}

void rb_js_meta_was_read(struct rb_js *js, struct rb_wal_read *read)
{
    struct rb_js_identity *own = &js->meta->identity;
    if (read != &own->read) {
        rb_js_name_was_read(js->meta);
        return;
    }
    enum rb_err err = read->err == RB_OK ? decode(own, read->records[0].body) : read->err;
    own->in_flight = false;
    if (err == RB_OK) {
        know(js->meta);
    } else if (err == RB_ERR_STALE) { /* the log moved the record */
        own->key--;
    } else if (err != RB_ERR_CORRUPT) {
        own->failed = true;
    }
}

/* ---- writing ---- */

static void begin_write(struct rb_js_meta *meta)
{
    struct rb_js_identity *own = &meta->identity;
    uint8_t body[BODY_MAX];
    size_t len = encode(own, body);
    own->write = (struct rb_wal_write){ .owner = meta, .tag = RB_JS_WRITE_META };
    enum rb_err err = rb_wal_put_state(meta->js->log, &own->write, RB_JS_HOME_GROUP,
                                       RB_JS_STATE_CLUSTER, own->key, rb_slice_of(body, len));
    own->in_flight = err == RB_OK;
    own->failed = err != RB_OK && err != RB_ERR_FULL && err != RB_ERR_SPACE && err != RB_ERR_MEMORY;
}

/* The copies are written one after the other, so that one bad block destroys only one of them. */
void rb_js_meta_written(struct rb_js *js, struct rb_wal_write *write)
{
    struct rb_js_identity *own = &js->meta->identity;
    own->in_flight = false;
    own->failed = write->err != RB_OK;
    if (!own->failed && ++own->key == COPIES) {
        know(js->meta);
    }
}

bool rb_js_identity_step(struct rb_js_meta *meta)
{
    struct rb_js_identity *own = &meta->identity;
    if (own->in_flight || own->failed || meta->js->closing) {
        return false;
    }
    if (own->phase == RB_JS_IDENTITY_READS) {
        begin_read(meta);
    } else if (own->phase == RB_JS_IDENTITY_WRITES) {
        begin_write(meta);
    }
    return own->phase == RB_JS_IDENTITY_KNOWN;
}

static void rewrite(struct rb_js_identity *own)
{
    own->phase = RB_JS_IDENTITY_WRITES;
    own->key = 0;
}

void rb_js_identity_join(struct rb_js_meta *meta, uint64_t cluster,
                         const struct rb_raft_members *founders)
{
    struct rb_js_identity *own = &meta->identity;
    rb_assert(own->phase == RB_JS_IDENTITY_KNOWN && cluster != 0);
    own->cluster = cluster;
    own->founders = *founders;
    rewrite(own);
}

void rb_js_identity_set_aside(struct rb_js_meta *meta)
{
    struct rb_js_identity *own = &meta->identity;
    rb_assert(own->phase == RB_JS_IDENTITY_KNOWN && own->cluster != 0);
    own->set_aside = true;
    rewrite(own);
    meta->rescue.more = true;
    rb_js_peers_join(meta->js->peers, 0); /* at once: its groups hear nobody any more */
}

void rb_js_identity_raise(struct rb_js_meta *meta, uint32_t version)
{
    struct rb_js_identity *own = &meta->identity;
    rb_assert(own->phase == RB_JS_IDENTITY_KNOWN && own->cluster != 0);
    own->version = version;
    rewrite(own);
}

void rb_js_identity_deinit(struct rb_js_meta *meta)
{
    rb_disk_free(meta->js->disk, meta->identity.read.bytes, rb_wal_read_bytes(BODY_MAX));
}
