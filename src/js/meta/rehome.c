/* rehome.c - see rehome.h. The account's home has each assignment anyway, and notes only whether it is `elsewhere`. */
#include "js/meta/rehome.h"

#include "js/lifecycle/lifecycle.h"
#include "js/meta/meta_inside.h"

#define REHOMING_ARENA_BYTES 1024

bool rb_js_rehome_is_allowed(const struct rb_js *js)
{
    return js->meta == NULL ||
           (js->meta->current && rb_protocol_has(js->homes->version, RB_FEATURE_ANY_HOME));
}

static struct rb_js_assignment *own_assignment(const struct rb_js_stream *stream)
{
    return stream->account->js->meta == NULL ? NULL
                                             : rb_js_assignment_find(stream->account, stream->name);
}

/* The feed holds a record's location until all homes have taken that record and all before it. */
bool rb_js_rehome_is_ready(const struct rb_js_stream *stream)
{
    const struct rb_js_assignment *const own = own_assignment(stream);
    const uint32_t holders = rb_js_location_holders(stream->life->location);
    if (own == NULL) {
        return stream->account->js->meta == NULL && holders == 1;
    }
    const bool is_carried_out = own->told && own->duty == nullptr;
    const bool will_change =
        own->pending != nullptr || !rb_list_empty(&own->drop) || rb_js_assignment_moves(own->doc);
    const uint32_t own_holders =
        own->location != nullptr ? 2 : 1; /* the stream, and its assignment */
    return is_carried_out && !will_change && holders == own_holders;
}

bool rb_js_rehome_copy(const struct rb_js_stream *stream, struct rb_js_rehoming *rehoming)
{
    const struct rb_js_assignment *const own = own_assignment(stream);
    if (own == NULL) {
        return true;
    }
    rehoming->version = own->version;
    rehoming->answered = own->answered;
    rehoming->known_ns = own->known_ns;
    return rb_arena_create(REHOMING_ARENA_BYTES, &rehoming->arena) == RB_OK &&
           (rehoming->doc = rb_arena_take(rehoming->arena, sizeof(*rehoming->doc))) != NULL &&
           rb_doc_copy(rehoming->arena, &rb_js_meta_record_type, own->doc, rehoming->doc);
}

void rb_js_rehome_leave(const struct rb_js_stream *stream)
{
    struct rb_js_assignment *const own = own_assignment(stream);
    if (own != NULL && stream->account->is_home) {
        own->elsewhere = true;
        rb_js_location_release(own->location);
        own->location = NULL;
    } else if (own != NULL) {
        rb_js_assignment_free(own);
    }
}

bool rb_js_rehome_arrive(const struct rb_js_rehoming *rehoming, struct rb_js_account *account)
{
    if (rehoming->doc == NULL) {
        return true;
    }
    const struct rb_slice name = rehoming->doc->config.name;
    struct rb_js_assignment *own = rb_js_assignment_any(account, name);
    if (!account->is_home) {
        if (rb_js_assignment_set(account, rehoming->doc, rehoming->version, &own) != RB_OK) {
            return false;
        }
        own->answered = rehoming->answered;
        own->known_ns = rehoming->known_ns;
        own->pass = account->js->meta->pass;
        own->told = true;
    }
    if (own != NULL) { /* else a snapshot of the meta group has removed it */
        own->elsewhere = false;
        own->location = rb_js_location_hold(account->ledger, name, RB_JS_NO_HOME);
    }
    check_assignment(own);
    return true;
}
