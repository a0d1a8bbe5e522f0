/* cluster_rig.c */
#include "cluster_rig.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "test.h"

struct cluster_rig *cluster_begin(uint32_t count)
{
    struct cluster_rig *w = calloc(1, sizeof(*w));
    seed_begin(&w->seed, count, getenv("RB_TRACE") != NULL, w->failure, &w->servers.now_ns);
    servers_begin(&w->servers, &w->seed, count);
    w->asker.all = &w->servers;
    return w;
}

void cluster_end(struct cluster_rig *w)
{
    if (w->seed.failed) {
        fail_msg("%s", w->failure);
    }
    servers_end(&w->servers);
    free(w);
}

void cluster_run(struct cluster_rig *w, uint32_t ms)
{
    for (uint32_t i = 0; i < ms; i++) {
        servers_run(&w->servers);
    }
}

void cluster_hold(struct cluster_rig *w, uint32_t number)
{
    w->servers.server[number].held = true;
    server_crash(&w->servers.server[number], true);
}

struct rb_js_meta_status cluster_status(struct cluster_rig *w, uint32_t number)
{
    struct rb_js_meta_status status = { .size = 0 };
    if (w->servers.server[number].up) {
        rb_js_feed_status(w->servers.server[number].rig.feed, &status);
    }
    return status;
}

struct server *cluster_lead(struct cluster_rig *w)
{
    struct server *leader = servers_lead(&w->servers, 10000);
    assert_non_null(leader);
    return leader;
}

struct rb_js_group_status cluster_group(struct cluster_rig *w, uint32_t number)
{
    struct rb_js_stream *stream = rb_js_meta_stream(w->servers.server[number].rig.js->meta);
    assert_non_null(stream);
    return rb_js_group_status(&stream->group);
}

uint32_t cluster_voters(struct cluster_rig *w)
{
    struct rb_raft_progress member;
    uint32_t count = 0;
    struct rb_js_stream *stream = rb_js_meta_stream(cluster_lead(w)->rig.js->meta);
    for (uint32_t i = 0; rb_js_group_member(&stream->group, i, &member); i++) {
        count += member.member.voter;
    }
    return count;
}

/* ---- records ---- */

static void ended(struct rb_js_proposal *proposal, enum rb_err err)
{
    struct cluster_rig *w = RB_CONTAINER(proposal, struct cluster_rig, proposal);
    w->done = true;
    w->err = err;
}

struct rb_js_assignment *cluster_assignment(struct server *server, const char *name)
{
    return rb_js_assignment_any(js_rig_js_account(&server->rig), rb_slice_text(name));
}

void cluster_decide(struct cluster_rig *w, const char *json)
{
    char text[RB_DOC_ERROR_MAX];
    struct rb_arena *arena;
    struct server *leader = cluster_lead(w);
    assert_int_equal(rb_arena_create(4096, &arena), RB_OK);
    struct rb_js_meta_record *doc = rb_arena_take(arena, sizeof(*doc));
    if (!rb_doc_read(arena, &rb_js_meta_record_type, rb_slice_text(json), true, doc, text)) {
        fail_msg("%s", text);
    }
    server_wake(leader);
    js_rig_begin(&leader->rig);
    w->done = false;
    w->proposal.done = ended;
    assert_int_equal(rb_js_meta_propose(js_rig_js_account(&leader->rig), doc, &w->proposal), RB_OK);
    rb_arena_destroy(arena);
    for (uint32_t i = 0; i < 2000 && !w->done; i++) {
        servers_run(&w->servers);
    }
    assert_true(w->done);
    assert_int_equal(w->err, RB_OK);
}

/* ---- clients ---- */

void cluster_expect(struct cluster_rig *w, const char *subject, const char *body,
                    const char *wanted)
{
    servers_expect(&w->asker, subject, NULL, body, wanted);
}

struct cluster_rig *cluster_serve(uint32_t count)
{
    struct cluster_rig *w = cluster_begin(count);
    for (uint32_t i = 0; i < count; i++) {
        w->servers.server[i].rig.settings.cluster = RB_S("C");
        js_rig_listen(&w->servers.server[i].rig, "in.>");
    }
    cluster_lead(w);
    cluster_run(w, 4000);
    return w;
}

/* Replicas of the stream that are complete voters, on servers that are up; `without`: a server that does not count. */
uint32_t cluster_replicas(struct cluster_rig *w, const char *name, uint64_t last_seq,
                          uint32_t without)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < w->servers.count; i++) {
        struct server *server = &w->servers.server[i];
        struct rb_js_stream *stream = server->serves ? js_rig_stream(&server->rig, name) : NULL;
        struct rb_msgstore_state state = { .last_seq = 0 };
        if (stream != NULL && stream->phase == RB_JS_STREAM_SERVING) {
            rb_msgstore_state(stream->store, &state);
        }
        count +=
            i != without && state.last_seq == last_seq && rb_js_group_status(&stream->group).voter;
    }
    return count;
}

/* A server, but not the one that leads the meta group, whose replica of "S" leads, or follows. */
uint32_t cluster_holder(struct cluster_rig *w, bool leads)
{
    for (uint32_t i = 0; i < 10 && js_rig_stream(&cluster_lead(w)->rig, "S") != NULL &&
                         rb_js_stream_leads(js_rig_stream(&cluster_lead(w)->rig, "S"));
         i++) {
        cluster_expect(w, "$JS.API.STREAM.LEADER.STEPDOWN.S", "", "\"success\":true");
        cluster_run(
            w, 1500); /* no route tells the former leader of the next, so it refuses for a second */
    }
    for (uint32_t i = 0; i < w->servers.count; i++) {
        struct server *server = &w->servers.server[i];
        struct rb_js_stream *stream = server->serves ? js_rig_stream(&server->rig, "S") : NULL;
        if (stream != NULL && rb_js_stream_leads(stream) == leads && server != cluster_lead(w)) {
            return i;
        }
    }
    fail_msg("there is none");
    return 0;
}
