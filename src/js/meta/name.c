/* name.c - home 0: a store in a cluster knows the name of its server.
 *
 * Records and lists of members name servers. Under another name a server would find its replicas
 * assigned to somebody else, and remove them.
 *
 * 1. The name is recorded once the server belongs to a cluster. The key of that state is the server's
 *    number, so the name itself is read only for the refusal.
 * 2. Release 0.2.0 recorded none, and damage may destroy the state. Then the members of the meta group
 *    tell: one of them has this replica's incarnation. That is known once the group is open. */
#include <stdio.h>

#include "js/meta/meta_inside.h"
#include "js/states.h"

#define NAME_BYTES_MAX 256u

/* 0: none is recorded. */
static uint64_t recorded_number(const struct rb_js *js)
{
    return rb_js_states_find(js->log, RB_JS_HOME_GROUP, RB_JS_STATE_NAME, NULL).key;
}

/* `name` empty: only the number is known, which tools show as the peer id. */
static void refuse(struct rb_js *js, uint64_t number, struct rb_slice name)
{
    js->failed = true;
    (void)snprintf(js->failure, sizeof(js->failure),
                   "the store belongs to the server %s\"%.*s\", but server_name is \"%.*s\": set "
                   "the former name again. To rename a server, evacuate and remove it under its "
                   "former name, then start it with an empty store_dir (docs/operations.md)",
                   name.len > 0 ? "" : "with the peer id ",
                   RB_S_ARG(name.len > 0 ? name : rb_slice_of(&number, sizeof(number))),
                   RB_S_ARG(rb_js_feed_options(js->meta->feed)->server_name));
}

bool rb_js_name_fits(struct rb_js_meta *meta)
{
    struct rb_js *js = meta->js;
    struct rb_js_name *own = &meta->name;
    struct rb_wal_read *read = &own->read;
    uint64_t number = meta->home == 0 && !own->checked ? recorded_number(js) : 0;
    if (number == 0 || number == js->node) {
        own->checked |= number != 0 || meta->home != 0;
        return true;
    }
    if (read->in_flight) {
        return false;
    }
    read->len = rb_wal_read_bytes(NAME_BYTES_MAX);
    read->bytes = read->bytes != NULL ? read->bytes : rb_disk_alloc(js->disk, read->len);
    read->tag = RB_JS_READ_META;
    read->records = &own->record;
    read->record_max = 1;
    if (read->bytes == NULL ||
        rb_wal_read_state(js->log, read, RB_JS_HOME_GROUP, RB_JS_STATE_NAME, number) != RB_OK) {
        refuse(js, number, RB_S(""));
    }
    return false;
}

void rb_js_name_was_read(struct rb_js_meta *meta)
{
    const struct rb_js_name *own = &meta->name;
    refuse(meta->js, recorded_number(meta->js),
           own->read.err == RB_OK ? own->record.body : RB_S(""));
}

/* Invariant 2. 0: no member on another server is this replica. */
static uint64_t former_number(const struct rb_js_group *group)
{
    struct rb_raft_id self = rb_js_group_status(group).self;
    struct rb_raft_progress member;
    uint64_t number = 0;
    for (uint32_t i = 0; rb_js_group_member(group, i, &member); i++) {
        if (rb_raft_same(member.member.id, self)) {
            return 0;
        }
        number = member.member.id.incarnation == self.incarnation ? member.member.id.node : number;
    }
    return number;
}

bool rb_js_meta_named(struct rb_js *js)
{
    struct rb_js_meta *meta = js->meta;
    if (meta == NULL || meta->name.checked) {
        return true;
    }
    const struct rb_js_stream *stream = rb_js_meta_stream(meta);
    if (stream != NULL && !rb_js_group_stopped(&stream->group) &&
        !rb_js_replica_log(&stream->group).runs) {
        return false;
    }
    uint64_t number = stream == NULL ? 0 : former_number(&stream->group);
    if (number != 0) {
        refuse(js, number, RB_S(""));
    }
    meta->name.checked = number == 0;
    return meta->name.checked;
}

void rb_js_name_record(struct rb_js_meta *meta)
{
    struct rb_js *js = meta->js;
    if (meta->identity.cluster != 0 && recorded_number(js) == 0) {
        rb_js_states_queue(js, RB_JS_HOME_GROUP, RB_JS_STATE_NAME, js->node,
                           rb_js_feed_options(meta->feed)->server_name);
    }
}

void rb_js_name_deinit(struct rb_js_meta *meta)
{
    rb_disk_free(meta->js->disk, meta->name.read.bytes, meta->name.read.len);
}
