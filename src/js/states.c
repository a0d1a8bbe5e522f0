/* states.c - states of the home group, which concern all streams of the log: group ids in use,
 * and groups whose files are still to be removed. Deriving the latter from the directory instead
 * would remove the files of a stream whose record in the log was damaged. */
#include "js/states.h"

#include <stdio.h>
#include <string.h>

#include "js/group/group.h"
#include "js/group/saved.h"
#include "ringbus/check.h"
#include "ringbus/msgwipe.h"

#define IDS_AHEAD 64u /* ids recorded as used with one write */

enum home_kind { RECORD, REMOVED, DECISION, MOVE };
struct home_write {
    struct rb_list link;
    struct rb_wal_write write;
    enum home_kind kind;
};
/** A state whose writer cannot try again, while the log answers RB_ERR_FULL. */
struct queued_state {
    struct rb_list link;
    enum home_kind kind;
    struct rb_wal_record record;
    uint8_t body[];
};
/** Files of a group that was deleted, or of a temporary store. */
struct orphan {
    struct rb_list link;
    struct rb_js_store_owner owner;
    struct rb_msgstore *store;
    uint64_t group;
    struct rb_js_scratch *scratch; /* user of a temporary store; NULL: none */
    bool opened;
    bool left; /* destroyed when the log says that its group has another one */
};

void rb_js_states_init(struct rb_js_states *states)
{
    rb_list_init(&states->writes);
    rb_list_init(&states->orphans);
    rb_list_init(&states->queue);
    states->next_group = RB_JS_HOME_GROUP + 1;
}

static enum rb_err write_record(struct rb_js *js, enum home_kind kind,
                                const struct rb_wal_record *record)
{
    struct home_write *own = rb_alloc(js->budget, sizeof(*own));
    if (own == NULL) {
        return RB_ERR_MEMORY;
    }
    own->write = (struct rb_wal_write){ .owner = own, .tag = RB_JS_WRITE_HOME };
    own->kind = kind;
    enum rb_err err = js->log->ops->write(js->log, &own->write, record);
    if (err != RB_OK) {
        rb_free(js->budget, own, sizeof(*own));
        return err;
    }
    rb_list_append(&js->states->writes, &own->link);
    return RB_OK;
}

static enum rb_err write_state(struct rb_js *js, enum home_kind kind, uint64_t group, uint8_t type,
                               uint64_t key, struct rb_slice body)
{
    const struct rb_wal_record record = { kind == REMOVED ? RB_WAL_STATE_REMOVE : RB_WAL_STATE,
                                          type, group, .index = key, .body = body };
    return write_record(js, kind, &record);
}

bool rb_js_states_are_queued(const struct rb_js *js)
{
    return !rb_list_empty(&js->states->queue);
}

/* As write_state(), but a log that has no room in this turn gets the state in a later one. */
static enum rb_err queue_state(struct rb_js *js, enum home_kind kind, uint64_t group, uint8_t type,
                               uint64_t key, struct rb_slice body)
{
    const enum rb_err err =
        rb_js_states_are_queued(js) ? RB_ERR_FULL : write_state(js, kind, group, type, key, body);
    if (err != RB_ERR_FULL) {
        return err;
    }
    struct queued_state *const queued = rb_alloc(js->budget, sizeof(*queued) + body.len);
    if (queued == NULL) {
        return RB_ERR_MEMORY;
    }
    memcpy(queued->body, body.ptr, body.len);
    queued->kind = kind;
    queued->record =
        (struct rb_wal_record){ kind == REMOVED ? RB_WAL_STATE_REMOVE : RB_WAL_STATE, type, group,
                                .index = key, .body = rb_slice_of(queued->body, body.len) };
    rb_list_append(&js->states->queue, &queued->link);
    return RB_OK;
}

static void free_queued(struct rb_js *js, struct queued_state *queued)
{
    rb_list_remove(&queued->link);
    rb_free(js->budget, queued, sizeof(*queued) + queued->record.body.len);
}

/* A home that serves may have deleted the stream meanwhile, or written a newer record of it. */
static bool is_outdated(struct rb_js *js, const struct rb_wal_record *record)
{
    struct rb_wal_group_info info;
    return js->ready_to_serve && record->group != RB_JS_HOME_GROUP &&
           (!rb_wal_group(js->log, record->group, &info) ||
            (record->type == RB_JS_STATE_STREAM &&
             rb_js_has_state(js->log, record->group, record->type, record->index)));
}

void rb_js_states_write_queued(struct rb_js *js)
{
    while (rb_js_states_are_queued(js)) {
        struct queued_state *const queued =
            RB_CONTAINER(js->states->queue.next, struct queued_state, link);
        const enum rb_err err = is_outdated(js, &queued->record)
                                    ? RB_ERR_STALE
                                    : write_record(js, queued->kind, &queued->record);
        if (err == RB_ERR_FULL) {
            return;
        }
        if (err != RB_OK && queued->kind == DECISION) { /* the next start decides anew */
            js->states->decision_count--;
            js->states->damaged = true;
            js->states->decided = false;
        }
        free_queued(js, queued);
    }
}

enum rb_err rb_js_states_write(struct rb_js *js, const struct rb_wal_record *record)
{
    return write_record(js, RECORD, record);
}

enum rb_err rb_js_states_remove(struct rb_js *js, uint64_t group, uint8_t type, uint64_t key)
{
    return write_state(js, REMOVED, group, type, key, rb_slice_of(NULL, 0));
}

enum rb_err rb_js_states_durable(const struct rb_js *js)
{
    return rb_js_states_settled(js) ? js->states->failed : RB_ERR_BUSY;
}

struct rb_wal_state_at rb_js_states_find(struct rb_wal *log, uint64_t group, uint8_t type,
                                         const uint64_t *key)
{
    struct rb_wal_state_at at = { 0 };
    while (rb_wal_state_next(log, group, &at)) {
        if (at.type == type && (key == NULL || at.key == *key)) {
            return at;
        }
    }
    return (struct rb_wal_state_at){ 0 };
}

bool rb_js_has_state(struct rb_wal *log, uint64_t group, uint8_t type, uint64_t key)
{
    return rb_js_states_find(log, group, type, &key).body_bytes > 0; /* 0 bytes: lost */
}

enum rb_err rb_js_states_next_group(struct rb_js *js, uint64_t *ret_group)
{
    if (js->states->next_group >= js->states->reserved_group) {
        uint8_t body[8];
        struct rb_writer writer = rb_writer_over(body, sizeof(body));
        uint64_t until = js->states->next_group + IDS_AHEAD;
        rb_write_u64(&writer, until);
        /* The log keeps its order, so this is durable before any use of the ids. */
        enum rb_err err = write_state(js, RECORD, RB_JS_HOME_GROUP, RB_JS_STATE_NEXT, 0,
                                      rb_slice_of(body, sizeof(body)));
        if (err != RB_OK) {
            return err;
        }
        js->states->reserved_group = until;
    }
    *ret_group = js->states->next_group++;
    return RB_OK;
}

enum rb_err rb_js_states_note_erasure(struct rb_js *js)
{
    return rb_js_has_state(js->log, RB_JS_HOME_GROUP, RB_JS_STATE_ERASING, 0)
               ? RB_OK
               : write_state(js, RECORD, RB_JS_HOME_GROUP, RB_JS_STATE_ERASING, 0, RB_S("e"));
}

enum rb_err rb_js_files_mark(struct rb_js *js, uint64_t group)
{
    enum rb_err err = RB_OK;
    if (rb_msgwipe_any(js->store_home)) { /* the store may be the last to know of an erasure */
        js->states->wipe_due = true;
        js->states->wipe_is_asked = false;
        err = rb_js_states_note_erasure(js);
    }
    return err != RB_OK
               ? err
               : write_state(js, RECORD, RB_JS_HOME_GROUP, RB_JS_STATE_DROPPING, group, RB_S("d"));
}

void rb_js_store_directory(uint64_t id, char out[RB_JS_DIRECTORY_MAX])
{
    (void)snprintf(out, RB_JS_DIRECTORY_MAX, "streams/%llu", (unsigned long long)id);
}

void rb_js_files_unmark(struct rb_js *js, uint64_t group)
{
    enum rb_err err = rb_js_states_remove(js, RB_JS_HOME_GROUP, RB_JS_STATE_DROPPING, group);
    if (err != RB_OK) { /* the next start looks for the files again, and finds none */
        rb_log_dbg(js->text_log, "JetStream group %llu: removal not recorded: %s",
                   (unsigned long long)group, rb_err_text(err));
    }
}

/* The number is the key, which is known as soon as the log is open. */
uint64_t rb_js_home_incarnation(struct rb_js *js)
{
    return rb_js_states_find(js->log, RB_JS_HOME_GROUP, RB_JS_STATE_HOME, NULL).key;
}

enum rb_err rb_js_home_draw(struct rb_js *js)
{
    uint64_t number = 0;
    while (number == 0) {
        js->env->entropy(js->env->ctx, &number, sizeof(number));
    }
    return write_state(js, RECORD, RB_JS_HOME_GROUP, RB_JS_STATE_HOME, number, RB_S("i"));
}

static void look_decided(struct rb_js *js)
{
    if (js->states->decided && js->states->decision_count == 0) {
        js->states->decided = false;
        rb_wal_damage_handled(js->log);
    }
}

void rb_js_states_remove_offline(struct rb_js *js, uint64_t group)
{
    enum rb_err err = rb_js_states_remove(js, group, RB_JS_STATE_OFFLINE, 0);
    if (err != RB_OK) { /* the next start tries again */
        rb_log_dbg(js->text_log, "JetStream group %llu: state not removed: %s",
                   (unsigned long long)group, rb_err_text(err));
    }
}

/* Writes a decision about damage. All decisions must be durable before the log drops its record of
 * the damage. */
static void write_decision(struct rb_js *js, uint64_t group, uint8_t type, uint64_t key,
                           struct rb_slice body)
{
    enum rb_err err = queue_state(js, DECISION, group, type, key, body);
    if (err == RB_OK) {
        js->states->decision_count++;
    } else { /* the next start finds the damage again and decides anew */
        rb_log_err(js->text_log, "JetStream group %llu: decision about its damage not recorded: %s",
                   (unsigned long long)group, rb_err_text(err));
        js->states->damaged = true;
    }
}

void rb_js_states_put_passed(struct rb_js *js, uint64_t group, uint64_t index)
{
    write_decision(js, group, RB_JS_STATE_PASSED, index, RB_S("p"));
}

/* The log may name a missing file at several starts, but the operator confirms the loss only once. */
void rb_js_home_note_missing(struct rb_js *js, uint64_t serial, bool refilled)
{
    if (rb_js_has_state(js->log, RB_JS_HOME_GROUP, RB_JS_STATE_MISSED, serial)) {
        return;
    }
    if (!refilled && js->options.note_missing != NULL) {
        js->options.note_missing(js->options.ctx);
    }
    write_decision(js, RB_JS_HOME_GROUP, RB_JS_STATE_MISSED, serial, RB_S("m"));
}

void rb_js_states_put_record(struct rb_js *js, uint64_t group, uint64_t key, struct rb_slice body,
                             bool lost)
{
    if (lost) {
        write_decision(js, group, RB_JS_STATE_STREAM, key, body);
        return;
    }
    enum rb_err err = queue_state(js, RECORD, group, RB_JS_STATE_STREAM, key, body);
    if (err != RB_OK) { /* one copy exists; the next start tries again */
        rb_log_dbg(js->text_log, "JetStream group %llu: record not written: %s",
                   (unsigned long long)group, rb_err_text(err));
    }
}

enum rb_err rb_js_states_put(struct rb_js *js, uint64_t group, uint8_t type, uint64_t key,
                             struct rb_slice body)
{
    return write_state(js, RECORD, group, type, key, body);
}

void rb_js_states_queue(struct rb_js *js, uint64_t group, uint8_t type, uint64_t key,
                        struct rb_slice body)
{
    (void)queue_state(js, RECORD, group, type, key, body);
}

void rb_js_states_queue_removal(struct rb_js *js, uint64_t group, uint8_t type, uint64_t key)
{
    (void)queue_state(js, REMOVED, group, type, key, RB_S(""));
}

void rb_js_states_decided(struct rb_js *js)
{
    if (!js->states->damaged) {
        js->states->decided = true;
        look_decided(js);
    }
}

/* `keep`: the log does not say that they are left. */
static void end_left(struct rb_js *js, bool keep)
{
    RB_LIST_EACH (struct orphan, orphan, &js->states->orphans, link) {
        if (orphan->left) {
            orphan->left = false;
            (keep ? rb_msgstore_close : rb_msgstore_destroy)(orphan->store);
        }
    }
}

void rb_js_states_written(struct rb_js *js, struct rb_wal_write *write)
{
    struct home_write *own = write->owner;
    if (own->kind == DECISION) {
        js->states->decision_count--;
        js->states->damaged |= write->err != RB_OK;
        js->states->decided &= !js->states->damaged;
        look_decided(js);
    }
    js->states->failed = js->states->failed != RB_OK ? js->states->failed : write->err;
    bool failed = own->kind == MOVE && write->err != RB_OK;
    rb_list_remove(&own->link);
    rb_free(js->budget, own, sizeof(*own));
    if (failed || rb_list_empty(&js->states->writes)) {
        end_left(js, failed);
    }
}

/* ---- directories of stores ---- */

uint64_t rb_js_store_of(struct rb_wal *log, uint64_t group)
{
    struct rb_wal_state_at at = { 0 };
    uint64_t id = group;
    while (rb_wal_state_next(log, group, &at)) {
        if (at.type == RB_JS_STATE_STORE && at.key > id) { /* ids ascend */
            id = at.key;
        }
    }
    return id;
}

bool rb_js_store_used(struct rb_js *js, uint64_t id)
{
    struct rb_wal_group_info info;
    for (uint32_t at = 0; rb_wal_group_next(js->log, &at, &info);) {
        if (info.id <= id && info.id != RB_JS_HOME_GROUP &&
            rb_js_store_of(js->log, info.id) == id) {
            return true;
        }
    }
    return false;
}

/* At every moment between these records one of the directories is used, and the other one to be
 * removed. */
enum rb_err rb_js_store_move(struct rb_js *js, uint64_t group, uint64_t from, uint64_t to)
{
    enum rb_err err = rb_js_files_mark(js, from);
    return err == RB_OK ? write_state(js, MOVE, group, RB_JS_STATE_STORE, to, RB_S("s")) : err;
}

void rb_js_store_leave(struct rb_js *js, uint64_t group, uint64_t from, struct rb_msgstore *store)
{
    struct orphan *orphan = rb_alloc(js->budget, sizeof(*orphan));
    if (from != group) { /* a record too many does not matter */
        (void)rb_js_states_remove(js, group, RB_JS_STATE_STORE, from);
    }
    if (orphan == NULL) { /* the next start removes the files */
        rb_msgstore_give(store, NULL, NULL);
        rb_msgstore_close(store);
        return;
    }
    *orphan = (struct orphan){ .group = from, .store = store, .left = true };
    rb_msgstore_give(store, &orphan->owner, NULL);
    rb_list_append(&js->states->orphans, &orphan->link);
    if (rb_list_empty(&js->states->writes)) {
        end_left(js, false);
    }
}

bool rb_js_states_settled(const struct rb_js *js)
{
    return rb_list_empty(&js->states->writes) && rb_list_empty(&js->states->queue);
}

/* ---- files to be removed ---- */

static enum rb_err open_files(struct rb_js *js, uint64_t group, struct rb_js_scratch *scratch)
{
    struct orphan *orphan = rb_alloc(js->budget, sizeof(*orphan));
    if (orphan == NULL) {
        return RB_ERR_MEMORY;
    }
    orphan->group = group;
    orphan->scratch = scratch;
    char directory[RB_JS_DIRECTORY_MAX];
    rb_js_store_directory(group, directory);
    struct rb_msgstore_options options = { .owner = &orphan->owner, .directory = directory };
    enum rb_err err = rb_msgstore_open(js->store_home, &options, &orphan->store);
    if (err != RB_OK) {
        rb_free(js->budget, orphan, sizeof(*orphan));
        return err;
    }
    rb_list_append(&js->states->orphans, &orphan->link);
    if (scratch != NULL) {
        scratch->orphan = orphan;
    } else {
        rb_msgstore_destroy(orphan->store);
    }
    return RB_OK;
}

enum rb_err rb_js_files_remove(struct rb_js *js, uint64_t group)
{
    return open_files(js, group, NULL);
}

/* Records first that the files are to be removed, so that none stay after a crash. */
static enum rb_err begin_scratch(struct rb_js *js, struct rb_js_scratch *scratch)
{
    enum rb_err err = RB_OK;
    if (scratch->group == 0) {
        err = rb_js_states_next_group(js, &scratch->group);
    }
    if (err == RB_OK && !scratch->marked) {
        err = rb_js_files_mark(js, scratch->group);
        scratch->marked = err == RB_OK;
    }
    return err == RB_OK ? open_files(js, scratch->group, scratch) : err;
}

bool rb_js_scratch_open(struct rb_js *js, struct rb_js_scratch *scratch)
{
    if (scratch->store != NULL) {
        return true;
    }
    if (scratch->orphan == NULL && scratch->err == RB_OK) {
        enum rb_err err = begin_scratch(js, scratch);
        scratch->err = err == RB_ERR_FULL ? RB_OK : err;
    }
    const struct orphan *orphan = scratch->orphan;
    if (orphan != NULL && orphan->opened && rb_list_empty(&js->states->writes)) {
        scratch->store = orphan->store;
    }
    return scratch->store != NULL;
}

void rb_js_scratch_close(struct rb_js_scratch *scratch)
{
    struct orphan *orphan = scratch->orphan;
    scratch->orphan = NULL;
    scratch->store = NULL;
    if (orphan != NULL) {
        orphan->scratch = NULL;
        if (orphan->opened) {
            rb_msgstore_destroy(orphan->store);
        }
    }
}

void rb_js_scratch_keep(struct rb_js *js, struct rb_js_scratch *scratch)
{
    struct orphan *orphan = scratch->orphan;
    rb_msgstore_give(scratch->store, NULL, NULL);
    rb_list_remove(&orphan->link);
    rb_free(js->budget, orphan, sizeof(*orphan));
    *scratch = (struct rb_js_scratch){ .store = NULL };
}

void rb_js_files_event(struct rb_js *js, struct rb_js_store_owner *owner,
                       const struct rb_msgstore_event *event)
{
    struct orphan *orphan = RB_CONTAINER(owner, struct orphan, owner);
    if (event->kind == RB_MSGSTORE_OPENED && orphan->scratch != NULL && event->err == RB_OK) {
        orphan->opened = true;
    } else if (event->kind == RB_MSGSTORE_OPENED) {
        if (orphan->scratch != NULL) {
            orphan->scratch->err = event->err;
            orphan->scratch->orphan = NULL;
        }
        rb_msgstore_destroy(orphan->store);
    } else if (event->kind == RB_MSGSTORE_CLOSED) {
        rb_js_files_unmark(js, orphan->group);
        rb_list_remove(&orphan->link);
        rb_free(js->budget, orphan, sizeof(*orphan));
    }
}

bool rb_js_states_idle(const struct rb_js *js)
{
    return rb_js_states_settled(js) && rb_list_empty(&js->states->orphans);
}

void rb_js_states_deinit(struct rb_js *js)
{
    for (struct rb_list *link; (link = rb_list_pop(&js->states->writes)) != NULL;) {
        rb_free(js->budget, RB_CONTAINER(link, struct home_write, link), sizeof(struct home_write));
    }
    RB_LIST_EACH_SAFE (struct queued_state, queued, &js->states->queue, link) {
        free_queued(js, queued);
    }
    for (struct rb_list *link; (link = rb_list_pop(&js->states->orphans)) != NULL;) {
        struct orphan *orphan = RB_CONTAINER(link, struct orphan, link);
        if (orphan->scratch != NULL) {
            orphan->scratch->orphan = NULL;
        }
        rb_free(js->budget, orphan, sizeof(*orphan));
    }
}
