/* fetch_staged.c - gives the entries of a reader their bodies, where the log has only places (js/group/stage.h).
 *
 *   entries are read --> the segment is opened --> one read for consecutive places --> whole commands
 *
 * A reader keeps only as many entries as that one read serves. A place may be gone once its entry is applied. Such an
 * entry counts as unreadable, so a follower that needs it gets a snapshot. */
#include "js/replica/replica_inside.h"

#define WINDOW_BYTES (1u << 20) /* unless the first message is longer */
#define TRIES_MAX 4u            /* for each name of the file */

static bool is_staged(const struct rb_wal_record *record)
{
    return record->type == RB_JS_ENTRY_STAGED;
}

/* NULL: the reader's group has gone or stopped. */
static const struct rb_msgstore *store_of(const struct rb_js_reader *reader)
{
    const struct rb_js_replica *r = reader->replica;
    return r == NULL || rb_js_group_stopped(r->group) ? NULL
                                                      : r->hooks.store(r->group->options.owner);
}

void rb_js_fetch_staged_free(struct rb_js_peers *p, struct rb_js_reader *reader)
{
    struct rb_js_bodies *bodies = &reader->bodies;
    rb_disk_free(p->options.disk, bodies->window.bytes, bodies->window.len);
    rb_free(p->options.budget, bodies->commands, bodies->command_bytes);
    bodies->window.bytes = bodies->commands = NULL;
}

/* Chooses the entries whose places one read has. False: the first is malformed. */
static bool choose(struct rb_js_reader *reader)
{
    struct rb_js_bodies *bodies = &reader->bodies;
    uint32_t count = 0;
    bodies->window = (struct rb_msgstage_window){ 0 };
    bodies->command_bytes = 0;
    for (; count < reader->read.record_count; count++) {
        const struct rb_wal_record *record = &reader->records[count];
        struct rb_msgstage_place place;
        if (!is_staged(record)) {
            continue;
        }
        size_t bytes = rb_js_stage_decode(record, &place);
        if (bytes == 0 || !rb_msgstage_cover(&bodies->window, &place, WINDOW_BYTES)) {
            break;
        }
        bodies->command_bytes += bytes;
    }
    reader->read.record_count = count;
    return count > 0;
}

/* Returns how many entries are whole. An erased message is applied without its text, since the command that erased it follows. */
static uint32_t assemble(struct rb_js_reader *reader, const struct rb_msgstore *store)
{
    struct rb_js_bodies *bodies = &reader->bodies;
    uint8_t *at = bodies->commands;
    uint32_t count = 0;
    for (; count < reader->read.record_count; count++) {
        struct rb_wal_record *record = &reader->records[count];
        struct rb_msgstage_place place;
        const uint8_t *payload = NULL;
        if (!is_staged(record)) {
            continue;
        }
        size_t bytes = rb_js_stage_decode(record, &place);
        enum rb_err err =
            rb_msgstage_find(store, &bodies->window, bodies->op.size, &place, &payload);
        if (err == RB_ERR_MISSING ||
            (err != RB_OK && record->index <= reader->replica->group->applied)) {
            break;
        }
        rb_js_stage_assemble(record, payload, at);
        record->type = RB_COMMAND_PUBLISH;
        record->body = rb_slice_of(at, bytes);
        at += bytes;
    }
    return count;
}

static enum rb_err open_file(struct rb_js_peers *p, struct rb_js_reader *reader)
{
    struct rb_js_bodies *bodies = &reader->bodies;
    const struct rb_msgstore *store = store_of(reader);
    if (store == NULL) {
        return RB_ERR_CANCELED;
    }
    if (!rb_msgstage_name(store, bodies->window.serial, bodies->name_index, bodies->name)) {
        return RB_ERR_CORRUPT;
    }
    bodies->op.owner = p;
    enum rb_err err = rb_disk_open(p->options.disk, &bodies->op, bodies->name, 0);
    return err == RB_OK ? RB_ERR_BUSY : err;
}

enum rb_err rb_js_fetch_staged(struct rb_js_peers *p, struct rb_js_reader *reader)
{
    struct rb_js_bodies *bodies = &reader->bodies;
    uint32_t plain = 0;
    while (plain < reader->read.record_count && !is_staged(&reader->records[plain])) {
        plain++;
    }
    if (plain > 0) {
        reader->read.record_count = plain;
        return RB_OK;
    }
    if (!choose(reader)) {
        return RB_ERR_CORRUPT;
    }
    bodies->name_index = bodies->tries = 0;
    bodies->window.bytes = rb_disk_alloc(p->options.disk, bodies->window.len);
    bodies->commands = rb_alloc(p->options.budget, bodies->command_bytes);
    return bodies->window.bytes == NULL || bodies->commands == NULL ? RB_ERR_MEMORY
                                                                    : open_file(p, reader);
}

enum rb_err rb_js_fetch_staged_step(struct rb_js_peers *p, struct rb_js_reader *reader)
{
    struct rb_js_bodies *bodies = &reader->bodies;
    struct rb_disk_op *op = &bodies->op;
    const struct rb_msgstage_window *window = &bodies->window;
    struct rb_disk_file *file = op->file;
    enum rb_err err = op->err;
    if (op->kind == RB_DISK_OPEN && err == RB_OK) {
        err = rb_disk_read(p->options.disk, op, file, window->start, window->bytes, window->len);
        if (err == RB_OK) {
            return RB_ERR_BUSY;
        }
    }
    if (file != NULL) {
        rb_disk_close(p->options.disk, file);
    }
    const struct rb_msgstore *store = store_of(reader);
    uint32_t count = err == RB_OK && store != NULL ? assemble(reader, store) : 0;
    if (count > 0) {
        reader->read.record_count = count;
        rb_disk_free(p->options.disk, window->bytes, window->len);
        bodies->window.bytes = NULL;
        return RB_OK;
    }
    if (err == RB_ERR_LIMIT || err == RB_ERR_FULL) {
        return err;
    }
    if (err != RB_ERR_IO || ++bodies->tries == TRIES_MAX) {
        bodies->name_index++;
        bodies->tries = 0;
    }
    return open_file(p, reader);
}
