/* listed.c - tells a stream that was deleted from one that the cluster has never had.
 *
 * The meta group forgets a deleted stream once its replicas are gone. An old backup or damage may
 * bring one of them back later.
 *
 * 1. The log notes for each stream the cluster whose records had it. Records only go with their stream.
 *    So when all records of that cluster are here, and none has the stream, it was deleted.
 * 2. Release 0.2.0 noted nothing, and damage may destroy the note. Then the number of a replica's group
 *    tells the same, if the meta group has given it out.
 * 3. A rescue may lose records, and gives the cluster another number: earlier notes prove nothing.
 * 4. Neither does a record that is missing while some cannot be read here.
 * 5. At an edge the log also notes if the records' name for the account is not the local one. A server
 *    that has left its hub would give the stream to the wrong account, so it keeps it offline. */
#include "core/account/bindings.h"
#include "js/lifecycle/lifecycle.h"
#include "js/meta/assign_inside.h"
#include "js/meta/meta_inside.h"
#include "js/states.h"

enum note { NOTE_NONE, NOTE_OF_FORMER, NOTE_OF_THIS };

static enum note note_of(const struct rb_js_meta *meta, const struct rb_js_stream *stream)
{
    struct rb_wal_state_at at = { 0 };
    enum note note = NOTE_NONE;
    while (note != NOTE_OF_THIS &&
           rb_wal_state_next(meta->js->log, stream->group.options.id, &at)) {
        if (at.type == RB_JS_STATE_LISTED) {
            note = at.key == meta->identity.cluster ? NOTE_OF_THIS : NOTE_OF_FORMER;
        }
    }
    return note;
}

static bool has_cluster(const struct rb_js_meta *meta)
{
    return meta != NULL && meta->identity.cluster != 0 &&
           meta->identity.phase == RB_JS_IDENTITY_KNOWN;
}

/* Invariant 5. Without a binding of either account the note stays as it is. */
static void note_name(const struct rb_js_stream *stream)
{
    struct rb_js *const js = stream->account->js;
    const struct rb_slice name = stream->account->ledger->name,
                          local = stream->account->account->name;
    const uint64_t group = stream->group.options.id;
    const bool differs = !rb_slice_equal(name, local);
    if (!js->core->bindings.hub_names ||
        (rb_is_unbound_name(local) && rb_bindings_js_name(js->core, name).len == 0) ||
        differs == rb_js_has_state(js->log, group, RB_JS_STATE_HUB_NAME, 0)) {
        return;
    }
    if (differs) {
        rb_js_states_queue(js, group, RB_JS_STATE_HUB_NAME, 0, RB_S("h"));
    } else { /* after an error the next round of adopt.c tries again */
        (void)rb_js_states_remove(js, group, RB_JS_STATE_HUB_NAME, 0);
    }
}

void rb_js_listed_note(const struct rb_js_assignment *assignment)
{
    struct rb_js *js = assignment->account->js;
    const struct rb_js_stream *stream =
        rb_js_stream_any(assignment->account, assignment->doc->config.name);
    struct rb_wal_group_info info;
    /* A stream in memory is in the log only after it has grown. */
    if (has_cluster(js->meta) && assignment->version != 0 && stream != NULL &&
        stream->created_ns == assignment->doc->created && stream->phase == RB_JS_STREAM_SERVING &&
        stream->group.options.log != NULL && stream->life->promotion == NULL &&
        rb_wal_group(js->log, stream->group.options.id, &info)) {
        note_name(stream);
        if (note_of(js->meta, stream) != NOTE_OF_THIS) {
            rb_js_states_queue(js, stream->group.options.id, RB_JS_STATE_LISTED,
                               js->meta->identity.cluster, RB_S("l"));
        }
    }
}

bool rb_js_listed_no_more(const struct rb_js_stream *stream)
{
    const struct rb_js_meta *meta = stream->account->js->meta;
    const struct rb_js_assignment *assignment = rb_js_assignment_any(stream->account, stream->name);
    if (!has_cluster(meta) || meta->gap_pass != 0 || stream->group.options.id == 0 ||
        (assignment != NULL &&
         (assignment->version == 0 || assignment->doc->created == stream->created_ns))) {
        return false;
    }
    enum note note = note_of(meta, stream);
    uint64_t number = rb_js_stream_group_number(stream);
    return number <= meta->given_out &&
           (note == NOTE_OF_THIS || (note == NOTE_NONE && number != 0));
}
