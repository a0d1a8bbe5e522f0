/* fetch.c - reads entries of groups that are not in memory any more: for followers that are behind,
 * and to apply them here.
 *
 * A home has a few readers. Each has consecutive entries of one group, which stay until another group
 * needs the reader. A group that finds no free reader joins a queue. The home gives it a turn when a
 * reader is free, because a quiet group has no timer and receives no messages. */
#include "js/replica/replica_inside.h"

#define FETCH_READ_BYTES (256u << 10)
#define READ_BYTES_MAX (RB_WAL_BODY_MAX + (64u << 10))

static bool has(const struct rb_js_reader *reader, uint64_t index)
{
    return reader->good && index >= reader->read.index &&
           index < reader->read.index + reader->read.record_count;
}

static bool is_reading(const struct rb_js_reader *reader)
{
    return reader->read.in_flight || reader->bodies.op.in_flight;
}

/* A group keeps its reader until it has run; a busy home may need many turns to reach it. */
static bool is_free(const struct rb_js_reader *reader, uint64_t turn)
{
    const struct rb_js_replica *owner = reader->replica;
    bool kept = owner != NULL && owner->tail.fetched && !rb_js_group_stopped(owner->group);
    return !is_reading(reader) && reader->used_turn < turn && !kept;
}

/* The least recently used of the free readers. */
static struct rb_js_reader *free_reader(struct rb_js_replica *r)
{
    struct rb_js_peers *p = r->peers;
    struct rb_js_reader *best = NULL;
    for (uint32_t i = 0; i < RB_JS_READERS_MAX; i++) {
        struct rb_js_reader *reader = &p->readers[i];
        if (is_free(reader, p->turn) && (best == NULL || reader->used_turn < best->used_turn)) {
            best = reader;
        }
    }
    return best;
}

static bool grow_buffer(struct rb_js_peers *p, struct rb_js_reader *reader, uint32_t bytes)
{
    if (reader->cap >= bytes) {
        return true;
    }
    uint8_t *buffer = rb_disk_alloc(p->options.disk, bytes);
    if (buffer == NULL) {
        return false;
    }
    rb_disk_free(p->options.disk, reader->read.bytes, reader->cap);
    reader->read.bytes = buffer;
    reader->cap = reader->read.len = bytes;
    return true;
}

static enum rb_err begin(struct rb_js_replica *r, struct rb_js_reader *reader, uint64_t index)
{
    struct rb_js_peers *p = r->peers;
    enum rb_err err = RB_ERR_INVALID;
    reader->replica = NULL;
    reader->good = reader->lost = false;
    rb_js_fetch_staged_free(p, reader);
    for (uint32_t bytes = FETCH_READ_BYTES; err == RB_ERR_INVALID && bytes <= 2 * READ_BYTES_MAX;
         bytes *= 2) {
        if (!grow_buffer(p, reader, bytes)) {
            return RB_ERR_MEMORY;
        }
        reader->read.owner = NULL;
        reader->read.tag = RB_JS_READ_PEERS;
        reader->read.records = reader->records;
        reader->read.record_max = RB_JS_READ_RECORDS;
        err =
            rb_wal_read_entries(r->group->options.log, &reader->read, r->group->options.id, index);
    }
    if (err == RB_OK) {
        reader->replica = r;
        reader->used_turn = p->turn;
        p->stats.reads++;
    }
    return err;
}

enum rb_err rb_js_fetch(struct rb_js_replica *r, uint64_t index,
                        const struct rb_wal_record **ret_record)
{
    struct rb_js_peers *p = r->peers;
    for (uint32_t i = 0; i < RB_JS_READERS_MAX; i++) {
        struct rb_js_reader *reader = &p->readers[i];
        if (reader->replica != r) {
            continue;
        }
        if (is_reading(reader) || reader->lost) {
            if (reader->read.index == index) {
                return reader->lost ? RB_ERR_CORRUPT : RB_ERR_BUSY;
            }
        } else if (has(reader, index)) {
            reader->used_turn = p->turn;
            *ret_record = &reader->records[index - reader->read.index];
            return RB_OK;
        }
    }
    struct rb_js_reader *reader = free_reader(r);
    enum rb_err err = reader == NULL ? RB_ERR_FULL : begin(r, reader, index);
    if (err == RB_ERR_FULL || err == RB_ERR_MEMORY) {
        p->read_retry_ns = reader != NULL ? p->now_ns + RB_JS_GROUP_RETRY_NS : p->read_retry_ns;
        if (rb_list_empty(&r->tail.fetch_link)) {
            rb_list_append(&p->fetch_waiters, &r->tail.fetch_link);
        }
    }
    return err == RB_ERR_CORRUPT || err == RB_ERR_MISSING || err == RB_ERR_IO ? err : RB_ERR_BUSY;
}

void rb_js_fetch_wake(struct rb_js_peers *p)
{
    if (rb_js_fetch_due(p) > p->now_ns) {
        return;
    }
    for (uint32_t i = 0; i < RB_JS_READERS_MAX && !rb_list_empty(&p->fetch_waiters); i++) {
        if (is_free(&p->readers[i], p->turn)) {
            struct rb_list *first = rb_list_pop(&p->fetch_waiters);
            group_want_turn(RB_CONTAINER(first, struct rb_js_replica, tail.fetch_link)->group);
        }
    }
}

uint64_t rb_js_fetch_due(const struct rb_js_peers *p)
{
    for (uint32_t i = 0; i < RB_JS_READERS_MAX && !rb_list_empty(&p->fetch_waiters); i++) {
        if (is_free(&p->readers[i], UINT64_MAX)) {
            return p->read_retry_ns;
        }
    }
    return UINT64_MAX;
}

/* `err`: as of rb_js_fetch_staged(). */
static void go_on(struct rb_js_peers *p, struct rb_js_reader *reader, enum rb_err err)
{
    struct rb_js_replica *r = reader->replica;
    if (err == RB_ERR_BUSY) {
        return;
    }
    reader->good = err == RB_OK && r != NULL;
    reader->lost = err == RB_ERR_CORRUPT && r != NULL;
    reader->used_turn = p->turn + 1; /* the next turn may send these entries to a follower */
    if (reader->lost && reader->read.index > r->group->applied) {
        rb_js_peers_complain(
            p, "group %llu: the message of entry %llu is damaged or missing in its segment",
            (unsigned long long)r->number, (unsigned long long)reader->read.index);
    }
    if (r != NULL && !rb_js_group_stopped(r->group)) {
        r->tail.fetched = true;
        group_want_turn(r->group);
    }
}

void rb_js_peers_complete(struct rb_js_peers *p, struct rb_disk_op *op)
{
    struct rb_js_reader *reader = RB_CONTAINER(op, struct rb_js_reader, bodies.op);
    go_on(p, reader, rb_js_fetch_staged_step(p, reader));
}

void rb_js_peers_was_read(struct rb_js_peers *p, struct rb_wal_read *read)
{
    if (read == &p->known.read) {
        rb_js_known_was_read(p);
        return;
    }
    if (read->owner != NULL) {
        rb_js_replica_state_read(read->owner, read); /* of a group that is being opened */
        return;
    }
    struct rb_js_reader *reader = RB_CONTAINER(read, struct rb_js_reader, read);
    go_on(p, reader, read->err == RB_OK ? rb_js_fetch_staged(p, reader) : RB_ERR_STALE);
}

void rb_js_fetch_forget(struct rb_js_replica *r)
{
    for (uint32_t i = 0; i < RB_JS_READERS_MAX; i++) {
        struct rb_js_reader *reader = &r->peers->readers[i];
        if (reader->replica == r) {
            reader->replica = NULL;
            reader->good = reader->lost = false;
        }
    }
}

bool rb_js_peers_reading(const struct rb_js_peers *p)
{
    for (uint32_t i = 0; i < RB_JS_READERS_MAX; i++) {
        if (is_reading(&p->readers[i])) {
            return true;
        }
    }
    return false;
}

void rb_js_fetch_free(struct rb_js_peers *p)
{
    for (uint32_t i = 0; i < RB_JS_READERS_MAX; i++) {
        rb_disk_free(p->options.disk, p->readers[i].read.bytes, p->readers[i].cap);
        rb_js_fetch_staged_free(p, &p->readers[i]);
    }
}
