/* clone.c - home 0: a server that may be a clone takes no part in JetStream.
 *
 * Each server refuses the route of a second server with a name that it knows. But one that restarts may meet the
 * clone first, and the two would be a majority. So the clone has to stay out by itself.
 *
 *   starts --a route is refused for its name--> DOUBTED: sends no frame, answers no request, no stream leads
 *   DOUBTED --that server accepts it, and nobody knows of a longer log--> takes part
 *           --somebody does--> stays out until its next start: another server has gone on with this store
 *
 * 1. A server that has the meta leader's records ignores refusals: it is the one that the cluster works with.
 * 2. The successor of a server that hangs is refused, too, but has its whole log.
 * 3. A copy that starts while its original is down meets no refusal. It counts as an old backup. */
#include <stdio.h>

#include "base/duration.h"
#include "js/meta/meta_inside.h"
#include "js/replica/peers.h"

#define ACCEPTED_NS (2 * RB_SECOND_NS)   /* for a heartbeat, and for each home's tick after it */
#define FORGOTTEN_NS (35 * RB_SECOND_NS) /* longer than a pause between two dials */

void rb_js_meta_refused(struct rb_js *js, struct rb_slice server)
{
    struct rb_js_meta *meta = js->meta;
    struct rb_js_doubt *doubt = &meta->form->doubt;
    if (meta->group.current) { /* invariant 1 */
        return;
    }
    if (!meta->doubted) {
        rb_log_wrn(js->text_log,
                   "JetStream waits: the cluster has another server with this server_name");
        meta->doubted = true;
        meta->form->due_ns = 0;
        rb_js_peers_mute(js->peers, true);
    }
    doubt->refuser = server.len > 0 ? rb_js_server_number(server) : doubt->refuser;
    doubt->refused_ns = js->now_ns;
    doubt->accepted_ns = 0;
}

void rb_js_clone_turn(struct rb_js_meta *meta)
{
    struct rb_js *js = meta->js;
    struct rb_js_doubt *doubt = &meta->form->doubt;
    if (!meta->doubted || doubt->proven) {
        return;
    }
    if (rb_js_feed_outdated(meta->feed)) {
        doubt->proven = true;
        rb_log_err(js->text_log,
                   "JetStream is set aside: this server is a clone of another one with its "
                   "server_name. Give it a name of its own and an empty store_dir. If the other "
                   "one is gone for good, restart this one: its store then counts as a backup");
        return;
    }
    const struct rb_js_other *refuser = rb_js_other_of(meta, doubt->refuser);
    if (refuser == NULL || !rb_js_other_lives(meta, refuser)) {
        doubt->accepted_ns = 0;
    } else if (doubt->accepted_ns == 0) {
        doubt->accepted_ns = js->now_ns;
    }
    if (doubt->accepted_ns != 0 ? js->now_ns >= doubt->accepted_ns + ACCEPTED_NS
                                : js->now_ns >= doubt->refused_ns + FORGOTTEN_NS) {
        rb_log_inf(js->text_log, "JetStream goes on: the other server with this name is gone");
        meta->doubted = false;
        meta->form->due_ns = 0;
        rb_js_peers_mute(js->peers, false);
    }
}

void rb_js_clone_status(const struct rb_js_meta *meta, struct rb_js_meta_status *status)
{
    status->doubted = true;
    (void)snprintf(status->lacking, sizeof(status->lacking), "%s",
                   meta->form->doubt.proven ? "this server is a clone of another one"
                                            : "another server has this server_name");
}
