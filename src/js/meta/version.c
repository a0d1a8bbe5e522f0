/* version.c - the cluster's version: what all its servers must understand (docs/internals/versions.md).
 *
 *   older --this server has the records--> RB_PROTOCOL_PREVIOUS --all servers know the newest for a day, or a person asks--> the newest
 *
 * 1. The meta leader takes the second step. A cluster whose founders all know the newest version begins with it.
 * 2. It only rises, and a server needs it at the start, before it has any record. So each server keeps it with the
 *    cluster's number (identity.c), and learns it from the facts of any other one. */
#include "base/number.h"
#include "js/meta/meta_inside.h"

#define WAIT_NS (UINT64_C(86400) * 1000000000)

/* Returns the highest version to which this server lets its cluster rise. */
static uint32_t highest_version(const struct rb_js_meta *meta)
{
    return meta->js->homes->options.stays_unraised ? RB_PROTOCOL_0_3 : RB_PROTOCOL_NEWEST;
}

uint32_t rb_js_version_to_found(const struct rb_js_meta *meta)
{
    uint32_t version = highest_version(meta);
    for (uint32_t i = 0; i < meta->form->other_count; i++) {
        const struct rb_js_other *const other = meta->form->others[i];
        if (other->heard && !rb_js_other_is_shut_out(other)) {
            version = (uint32_t)rb_min(version, other->facts.server.protocol);
        }
    }
    return version;
}

uint32_t rb_js_version_told(const struct rb_js_meta *meta, uint64_t cluster)
{
    uint32_t version = RB_PROTOCOL_0_2;
    for (uint32_t i = 0; i < meta->form->other_count; i++) {
        const struct rb_js_facts *const facts = &meta->form->others[i]->facts;
        if (facts->cluster == cluster && facts->server.version > version) {
            version = facts->server.version;
        }
    }
    return (uint32_t)rb_min(version, RB_PROTOCOL_NEWEST);
}

/* ---- servers that are too old ---- */

bool rb_js_version_refuses(const struct rb_js_meta *meta, const struct rb_js_other *other)
{
    const struct rb_js_facts *const facts = &other->facts;
    const bool here = facts->cluster == 0 || facts->cluster == meta->identity.cluster;
    return facts->server.protocol < RB_PROTOCOL_PREVIOUS ||
           (here && facts->server.protocol < meta->identity.version);
}

const struct rb_js_other *rb_js_version_refused(const struct rb_js_meta *meta)
{
    for (uint32_t i = 0; i < meta->form->other_count; i++) {
        if (meta->form->others[i]->heard && rb_js_version_refuses(meta, meta->form->others[i])) {
            return meta->form->others[i];
        }
    }
    return NULL;
}

static void log_refused(const struct rb_js_meta *meta)
{
    for (uint32_t i = 0; i < meta->form->other_count; i++) {
        struct rb_js_other *const other = meta->form->others[i];
        if (other->heard && !other->told && rb_js_version_refuses(meta, other)) {
            other->told = true;
            rb_log_err(meta->js->text_log,
                       "JetStream: server \"%s\" runs a release which is too old for this "
                       "cluster. " RB_JS_TOO_OLD_REMEDY,
                       other->facts.server.name);
        }
    }
}

/* ---- raising it ---- */

bool rb_js_server_holds_back(const struct rb_js_server *server)
{
    return !server->removed && (server->protocol < RB_PROTOCOL_NEWEST || !server->online);
}

/* `away`: also one that was heard with the newest version. */
static const struct rb_js_server *find_old(const struct rb_js *js, bool away)
{
    const struct rb_js_servers *servers = rb_js_meta_servers(js);
    for (uint32_t i = 0; i < servers->count; i++) {
        const struct rb_js_server *server = &servers->items[i];
        if (rb_js_server_holds_back(server) && (away || server->protocol < RB_PROTOCOL_NEWEST)) {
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
    return !rb_protocol_has(own->version, RB_FEATURE_ANY_HOME) &&
           (own->cluster != 0 || js->accounts.hidden != NULL);
}

void rb_js_version_tend(struct rb_js_meta *meta)
{
    const struct rb_js *js = meta->js;
    const struct rb_js_identity *own = &meta->identity;
    struct rb_js_meta_form *form = meta->form;
    log_refused(meta);
    if (own->cluster == 0 || own->set_aside || own->phase != RB_JS_IDENTITY_KNOWN) {
        return;
    }
    if (form->raising && own->version >= RB_PROTOCOL_PREVIOUS) { /* a restart now finds it */
        rb_log_inf(js->text_log,
                   "JetStream cluster: its version is %u: no server can go back to a release "
                   "before 0.%u.0",
                   own->version, own->version);
    }
    if (form->all_know_ns == 0 || find_old(js, false) != NULL) {
        form->all_know_ns = js->now_ns;
    }
    const bool due = form->raise_asked || js->now_ns >= form->all_know_ns + WAIT_NS;
    uint32_t version = rb_js_version_told(meta, own->cluster);
    if (due && meta->group.told_term != 0 && rb_js_version_obstacle(js) == NULL) {
        version = highest_version(meta);
    } else if (version < RB_PROTOCOL_PREVIOUS && meta->group.current &&
               rb_js_version_refused(meta) == NULL) {
        version = (uint32_t)rb_min(RB_PROTOCOL_PREVIOUS, highest_version(meta));
    }
    form->raise_asked = false;
    form->raising = version > own->version;
    if (form->raising) {
        rb_js_identity_raise(meta, version);
    }
}
