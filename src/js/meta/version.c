/* version.c - the cluster's version: what all its servers must understand (docs/operations.md).
 *
 *   1: release 0.2.0 may take part --all servers know 2 for a day, or a person asks--> 2, for good
 *
 * 1. The meta leader raises it. A cluster whose founders all know version 2 begins with it.
 * 2. It only rises, and a server needs it at the start, before it has any record. So each server keeps it with the
 *    cluster's number (identity.c), and learns it from the facts of any other one. */
#include "js/meta/meta_inside.h"

#define WAIT_NS (UINT64_C(86400) * 1000000000)

/* `online`: a server that is away counts, too, since it may return with the former release. */
static const struct rb_js_server *find_old(const struct rb_js *js, bool online)
{
    const struct rb_js_servers *servers = rb_js_meta_servers(js);
    for (uint32_t i = 0; i < servers->count; i++) {
        const struct rb_js_server *server = &servers->items[i];
        if ((server->known_version < RB_JS_VERSION || (online && !server->online)) &&
            !rb_js_meta_removed(js, server->number)) {
            return server;
        }
    }
    return NULL;
}

const struct rb_js_server *rb_js_version_obstacle(const struct rb_js *js)
{
    return find_old(js, true);
}

enum rb_err rb_js_version_raise(struct rb_js *js)
{
    const struct rb_js_proposed proposed = { .home = js->meta->home, .raises = true };
    return rb_js_meta_submit(js->meta, &proposed) ? RB_OK : RB_ERR_MEMORY;
}

bool rb_js_version_pins(const struct rb_js *js)
{
    const struct rb_js_identity *own = &js->meta->identity;
    return !own->raised && (own->cluster != 0 || js->hidden != NULL);
}

bool rb_js_version_all_know(const struct rb_js_meta *meta)
{
    for (uint32_t i = 0; i < meta->form->other_count; i++) {
        const struct rb_js_other *other = meta->form->others[i];
        if (other->heard && other->facts.server.known_version < RB_JS_VERSION) {
            return false;
        }
    }
    return true;
}

static bool is_raised_elsewhere(const struct rb_js_meta *meta)
{
    for (uint32_t i = 0; i < meta->form->other_count; i++) {
        const struct rb_js_facts *facts = &meta->form->others[i]->facts;
        if (facts->cluster == meta->identity.cluster && facts->server.raised) {
            return true;
        }
    }
    return false;
}

void rb_js_version_tend(struct rb_js_meta *meta)
{
    const struct rb_js *js = meta->js;
    const struct rb_js_identity *own = &meta->identity;
    struct rb_js_meta_form *form = meta->form;
    if (form->raising && own->phase == RB_JS_IDENTITY_KNOWN) { /* a restart now finds it */
        form->raising = false;
        rb_log_inf(js->text_log,
                   "JetStream cluster: its version is %u: no server can go back to release 0.2.0. "
                   "New streams spread over the shards, and the others with a server's next start",
                   RB_JS_VERSION);
    }
    if (own->raised || own->cluster == 0 || own->set_aside || own->phase != RB_JS_IDENTITY_KNOWN) {
        return;
    }
    if (form->all_know_ns == 0 || find_old(js, false) != NULL) {
        form->all_know_ns = js->now_ns;
    }
    bool due = form->raise_asked || js->now_ns >= form->all_know_ns + WAIT_NS;
    form->raise_asked = false;
    if (is_raised_elsewhere(meta) ||
        (due && meta->group.told_term != 0 && rb_js_version_obstacle(js) == NULL)) {
        rb_js_identity_raise(meta);
        form->raising = true;
    }
}
