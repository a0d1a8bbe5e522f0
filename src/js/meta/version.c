/* version.c - the cluster's version: what all its servers must understand (docs/internals/versions.md).
 *
 *   1 --this release has the records--> 2 --all servers know the newest for a day, or a person asks--> the newest
 *
 * 1. The meta leader takes the second step. A cluster whose founders all know the newest version begins with it.
 * 2. It only rises, and a server needs it at the start, before it has any record. So each server keeps it with the
 *    cluster's number (identity.c), and learns it from the facts of any other one.
 * 3. Release 0.4.0 has no version of a cluster: it uses its features in version 2, and so does this release. */
#include "js/meta/meta_inside.h"

#define WAIT_NS (UINT64_C(86400) * 1000000000)

uint32_t rb_js_version_known(const struct rb_js_meta *meta)
{
    const uint32_t simulated = rb_js_feed_options(meta->feed)->protocol;
    return simulated != 0 ? simulated : RB_PROTOCOL_NEWEST;
}

/* The highest version up to `version` that a server with `protocol` knows. Invariant 3. */
static uint32_t within(uint32_t version, uint32_t protocol)
{
    const uint32_t known = protocol >= RB_PROTOCOL_0_5 ? protocol : RB_PROTOCOL_0_3;
    return version < known ? version : known;
}

uint32_t rb_js_version_to_found(const struct rb_js_meta *meta)
{
    uint32_t version = within(RB_PROTOCOL_NEWEST, rb_js_version_known(meta));
    for (uint32_t i = 0; i < meta->form->other_count; i++) {
        const struct rb_js_other *const other = meta->form->others[i];
        version = other->heard ? within(version, other->facts.server.protocol) : version;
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
    return within(version, rb_js_version_known(meta));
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

const char *rb_js_version_remedy(uint32_t version)
{
    return version > RB_PROTOCOL_PREVIOUS ? "Upgrade that server to this release (upgrading.md)."
                                          : "Upgrade all servers to 0.4.0 first, or stop them all "
                                            "and start them with this release (upgrading.md).";
}

static void log_refused(const struct rb_js_meta *meta)
{
    for (uint32_t i = 0; i < meta->form->other_count; i++) {
        struct rb_js_other *const other = meta->form->others[i];
        if (other->heard && !other->told && rb_js_version_refuses(meta, other)) {
            other->told = true;
            rb_log_err(meta->js->text_log,
                       "JetStream: server \"%s\" runs release 0.%u.0, which is too old for this "
                       "cluster. %s",
                       other->facts.server.name, rb_protocol_release(other->facts.server.protocol),
                       rb_js_version_remedy(meta->identity.version));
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
    if (form->raising) { /* a restart now finds it */
        rb_log_inf(js->text_log,
                   "JetStream cluster: its version is %u: no server can go back to a release "
                   "before 0.%u.0",
                   own->version, rb_protocol_release(own->version));
    }
    if (form->all_know_ns == 0 || find_old(js, false) != NULL) {
        form->all_know_ns = js->now_ns;
    }
    const bool due = form->raise_asked || js->now_ns >= form->all_know_ns + WAIT_NS;
    uint32_t version = rb_js_version_told(meta, own->cluster);
    if (due && meta->group.told_term != 0 && rb_js_version_obstacle(js) == NULL) {
        version = RB_PROTOCOL_NEWEST;
    } else if (version < RB_PROTOCOL_0_3 && meta->group.current &&
               rb_js_version_refused(meta) == NULL) {
        version = RB_PROTOCOL_0_3;
    }
    form->raise_asked = false;
    form->raising = version > own->version;
    if (form->raising) {
        rb_js_identity_raise(meta, version);
    }
}

bool rb_js_meta_may_inherit(const struct rb_js *js, uint64_t node)
{
    bool know = js->meta != NULL && js->core->cluster.live != 0;
    for (uint32_t i = 0; know && i < rb_js_meta_servers(js)->count; i++) {
        const struct rb_js_server *const server = &rb_js_meta_servers(js)->items[i];
        const bool counts = i == 0 || (node == 0 ? server->online : server->number == node);
        know = !counts || rb_protocol_has(server->protocol, RB_FEATURE_SUCCESSION);
    }
    return know;
}
