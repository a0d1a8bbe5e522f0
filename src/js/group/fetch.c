/* fetch.c - reads entries of groups that are not in memory any more: for followers that are behind,
 * and to apply them here.
 *
 * A home has a few readers. Each has consecutive entries of one group, which stay until another group
 * needs the reader. A group that finds none free is hungry and gets a turn when a read ends. */
#include "js/group/voters_inside.h"

#define READ_BYTES (256u << 10)
#define READ_BYTES_MAX (RB_WAL_BODY_MAX + (64u << 10))

static bool has(const struct rb_js_reader *reader, uint64_t index)
{
    return reader->good && index >= reader->read.index &&
           index < reader->read.index + reader->read.record_count;
}

/* One that this group has finished with, or that no group used in this turn. */
static struct rb_js_reader *free_reader(struct rb_js_voters *v)
{
    struct rb_js_peers *p = v->peers;
    struct rb_js_reader *best = NULL;
    for (uint32_t i = 0; i < RB_JS_READERS_MAX; i++) {
        struct rb_js_reader *reader = &p->readers[i];
        if (!reader->read.in_flight && reader->used_turn < p->turn &&
            (best == NULL || reader->used_turn < best->used_turn)) {
            best = reader;
        }
    }
    return best;
}

static bool make_room(struct rb_js_peers *p, struct rb_js_reader *reader, uint32_t bytes)
{
    if (reader->cap >= bytes) {
        return true;
    }
    uint8_t *room = rb_disk_alloc(p->options.disk, bytes);
    if (room == NULL) {
        return false;
    }
    rb_disk_free(p->options.disk, reader->read.bytes, reader->cap);
    reader->read.bytes = room;
    reader->cap = reader->read.len = bytes;
    return true;
}

static enum rb_err begin(struct rb_js_voters *v, struct rb_js_reader *reader, uint64_t index)
{
    struct rb_js_peers *p = v->peers;
    enum rb_err err = RB_ERR_INVALID;
    reader->voters = NULL;
    reader->good = false;
    for (uint32_t bytes = READ_BYTES; err == RB_ERR_INVALID && bytes <= 2 * READ_BYTES_MAX;
         bytes *= 2) {
        if (!make_room(p, reader, bytes)) {
            return RB_ERR_MEMORY;
        }
        reader->read.owner = NULL;
        reader->read.tag = RB_JS_READ_PEERS;
        reader->read.records = reader->records;
        reader->read.record_max = RB_JS_READ_RECORDS;
        err =
            rb_wal_read_entries(v->group->options.log, &reader->read, v->group->options.id, index);
    }
    if (err == RB_OK) {
        reader->voters = v;
        reader->used_turn = p->turn;
        p->stats.reads++;
    }
    return err;
}

enum rb_err rb_js_fetch(struct rb_js_voters *v, uint64_t index,
                        const struct rb_wal_record **ret_record)
{
    struct rb_js_peers *p = v->peers;
    for (uint32_t i = 0; i < RB_JS_READERS_MAX; i++) {
        struct rb_js_reader *reader = &p->readers[i];
        if (reader->voters != v) {
            continue;
        }
        if (reader->read.in_flight) {
            if (reader->read.index == index) {
                return RB_ERR_BUSY;
            }
        } else if (has(reader, index)) {
            reader->used_turn = p->turn;
            *ret_record = &reader->records[index - reader->read.index];
            return RB_OK;
        }
    }
    struct rb_js_reader *reader = free_reader(v);
    enum rb_err err = reader == NULL ? RB_ERR_FULL : begin(v, reader, index);
    if ((err == RB_ERR_FULL || err == RB_ERR_MEMORY) && !v->hungry) {
        v->hungry = true;
        p->hungry_count++;
    }
    return err == RB_ERR_CORRUPT || err == RB_ERR_MISSING || err == RB_ERR_IO ? err : RB_ERR_BUSY;
}

static void feed_hungry(struct rb_js_peers *p)
{
    uint32_t at = 0;
    for (struct rb_js_voters *v;
         p->hungry_count > 0 && (v = rb_map_next(&p->groups, &at)) != NULL;) {
        if (v->hungry) {
            v->hungry = false;
            p->hungry_count--;
            group_want_turn(v->group);
        }
    }
}

void rb_js_peers_was_read(struct rb_js_peers *p, struct rb_wal_read *read)
{
    if (read == &p->known.read) {
        rb_js_known_was_read(p);
        return;
    }
    if (read->owner != NULL) {
        rb_js_voters_state_read(read->owner, read); /* of a group that is being opened */
        return;
    }
    struct rb_js_reader *reader = RB_CONTAINER(read, struct rb_js_reader, read);
    reader->good = read->err == RB_OK && reader->voters != NULL;
    reader->used_turn = p->turn + 1; /* its group uses it before another one may have it */
    if (reader->voters != NULL && !reader->voters->group->stopped) {
        group_want_turn(reader->voters->group);
    }
    feed_hungry(p);
}

void rb_js_fetch_forget(struct rb_js_voters *v)
{
    for (uint32_t i = 0; i < RB_JS_READERS_MAX; i++) {
        struct rb_js_reader *reader = &v->peers->readers[i];
        if (reader->voters == v) {
            reader->voters = NULL;
            reader->good = false;
        }
    }
}

bool rb_js_peers_reading(const struct rb_js_peers *p)
{
    for (uint32_t i = 0; i < RB_JS_READERS_MAX; i++) {
        if (p->readers[i].read.in_flight) {
            return true;
        }
    }
    return false;
}

void rb_js_fetch_free(struct rb_js_peers *p)
{
    for (uint32_t i = 0; i < RB_JS_READERS_MAX; i++) {
        rb_disk_free(p->options.disk, p->readers[i].read.bytes, p->readers[i].cap);
    }
}
