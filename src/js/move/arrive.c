/* arrive.c - while the server starts: a home writes the groups that others give it (move.c), and settles the groups
 * that are marked as moving.
 *
 *   settling:  the directory of stores is synced --> each marked group: is its directory here?
 *                                                      --yes--> the mark goes, and the group is recovered
 *                                                      --no---> the group is dropped
 *
 * A home settles before it recovers anything, since the last start may have ended during a move, and once more when
 * all homes have made their moves. */
#include "js/move/copy.h"
#include "js/move/move.h"

/* ---- records of another log ---- */

/* The body of a call begins with this. */
struct move_head {
    uint64_t new_group; /* 0: these are the first records */
    uint64_t err;       /* of the answer */
};

static struct move_head head_of(const struct rb_js_call *call)
{
    struct move_head head;
    memcpy(&head, call->body.ptr, sizeof(head));
    return head;
}

static void on_move_written(struct rb_js *js, struct rb_js_call *call)
{
    if (!js->ready_to_serve) {
        rb_js_move_written(js, call->number, head_of(call).new_group,
                           (enum rb_err)head_of(call).err);
    }
}

/* Keeps the call with another home's records until the log has room for them. */
static void on_records(struct rb_js *js, struct rb_js_call *call)
{
    if (js->closing) {
        return;
    }
    struct rb_js_moved_records *arrival = rb_alloc(js->budget, sizeof(*arrival));
    if (arrival == nullptr) {
        js->moving->host->fail(js, "no memory for its streams", RB_ERR_MEMORY);
        return;
    }
    call->kept = true;
    js->moving->host->hurry(js);
    *arrival = (struct rb_js_moved_records){ .call = call,
                                             .group = head_of(call).new_group,
                                             .records = rb_reader_over(call->body) };
    (void)rb_read_slice(&arrival->records, sizeof(struct move_head));
    rb_list_append(&js->moving->arrivals, &arrival->link);
}

bool rb_js_arrive_send(struct rb_js *js, uint32_t to, uint64_t group, uint64_t new_group,
                       struct rb_slice records)
{
    const struct move_head head = { .new_group = new_group };
    struct rb_out body;
    rb_out_init(&body, js->budget);
    rb_out_put(&body, rb_slice_of(&head, sizeof(head)));
    rb_out_put(&body, records);
    const struct rb_js_call call = {
        .take = on_records, .to = to, .number = group, .body = rb_out_slice(&body)
    };
    bool sent = !body.failed && rb_js_call_send(js, &call);
    rb_out_deinit(&body);
    return sent;
}

static void free_arrival(struct rb_js *js, struct rb_js_moved_records *arrival)
{
    rb_list_remove(&arrival->link);
    rb_js_call_free(arrival->call);
    rb_free(js->budget, arrival, sizeof(*arrival));
}

void rb_js_arrivals_turn(struct rb_js *js)
{
    RB_LIST_EACH_SAFE (struct rb_js_moved_records, arrival, &js->moving->arrivals, link) {
        enum rb_err err = !js->moving->host->log_is_whole(js)
                              ? RB_ERR_CORRUPT
                              : rb_js_copy_write(js, &arrival->group, &arrival->records);
        if (err == RB_ERR_FULL || err == RB_ERR_BUSY) {
            continue;
        }
        const struct move_head head = { arrival->group, (uint64_t)err };
        const struct rb_js_call call = { .take = on_move_written,
                                         .to = arrival->call->from,
                                         .number = arrival->call->number,
                                         .body = rb_slice_of(&head, sizeof(head)) };
        if (!rb_js_call_send(js, &call)) {
            js->moving->host->fail(js, "no memory for its streams", RB_ERR_MEMORY);
        }
        free_arrival(js, arrival);
    }
}

/* ---- marked groups ---- */

static enum rb_err list_marked(struct rb_js *js)
{
    struct rb_js_settling *own = &js->moving->settling;
    struct rb_wal_group_info info;
    for (uint32_t at = 0; rb_wal_group_next(js->log, &at, &info);) {
        if (!rb_js_has_state(js->log, info.id, RB_JS_STATE_MOVING, 0)) {
            continue;
        }
        if (own->count == own->cap && !RB_GROW(js->budget, own->groups, own->cap, 64)) {
            return RB_ERR_MEMORY;
        }
        own->groups[own->count++] = info.id;
    }
    return RB_OK;
}

/* The disk has answered whether the group's directory is there. */
static enum rb_err settle_group(struct rb_js *js, uint64_t group, enum rb_err found)
{
    if (found == RB_ERR_MISSING) {
        return rb_js_states_write(js, &(struct rb_wal_record){ RB_WAL_GROUP_DROP, .group = group });
    }
    if (found != RB_OK && found != RB_ERR_FULL) { /* that is: more names than were asked for */
        return found;
    }
    enum rb_err err = rb_js_states_remove(js, group, RB_JS_STATE_MOVING, 0);
    return err != RB_OK || js->moving->host->recover(js, group) ? err : RB_ERR_MEMORY;
}

/* Takes one step of the diagram at the head of this file. An operation of the disk may be in flight afterwards. */
static enum rb_err step_settling(struct rb_js *js)
{
    struct rb_js_settling *own = &js->moving->settling;
    enum rb_err err = RB_OK;
    switch (own->step) {
    case RB_JS_SETTLING_LISTS:
        err = list_marked(js);
        own->step = own->count > 0 ? RB_JS_SETTLING_SYNCS : RB_JS_SETTLING_ENDED;
        return err;
    case RB_JS_SETTLING_SYNCS:
        own->op.owner = js;
        err = rb_disk_sync_directory(js->disk, &own->op, "streams");
        own->step = err == RB_OK ? RB_JS_SETTLING_SYNCED : own->step;
        return err;
    case RB_JS_SETTLING_SYNCED:
        own->step = RB_JS_SETTLING_LOOKS;
        return own->op.err;
    case RB_JS_SETTLING_LOOKS:
        rb_js_store_directory(rb_js_store_of(js->log, own->groups[own->next]), own->directory);
        err = rb_disk_list(js->disk, &own->op, own->directory, own->names, sizeof(own->names));
        own->step = err == RB_OK ? RB_JS_SETTLING_LOOKED : own->step;
        return err;
    case RB_JS_SETTLING_LOOKED:
        err = settle_group(js, own->groups[own->next], own->op.err);
        if (err == RB_OK) {
            own->step = ++own->next < own->count ? RB_JS_SETTLING_LOOKS : RB_JS_SETTLING_ENDED;
        }
        return err;
    case RB_JS_SETTLING_ENDED:
        break;
    }
    return err;
}

bool rb_js_arrivals_settle(struct rb_js *js)
{
    const struct rb_js_settling *own = &js->moving->settling;
    enum rb_err err = RB_OK;
    while (err == RB_OK && !own->op.in_flight && own->step != RB_JS_SETTLING_ENDED) {
        err = step_settling(js);
    }
    if (err != RB_OK && err != RB_ERR_FULL) {
        js->moving->host->fail(js, "a stream that moves between shards cannot be settled", err);
    }
    return err == RB_OK && own->step == RB_JS_SETTLING_ENDED;
}

void rb_js_arrivals_end(struct rb_js *js)
{
    struct rb_js_settling *own = &js->moving->settling;
    RB_LIST_EACH_SAFE (struct rb_js_moved_records, arrival, &js->moving->arrivals, link) {
        free_arrival(js, arrival);
    }
    rb_free(js->budget, own->groups, own->cap * sizeof(*own->groups));
    *own = (struct rb_js_settling){ .step = RB_JS_SETTLING_LISTS };
}
