/* verdict.c - logins that wait for their verdict, of any kind of connection.
 *
 *   kind: await_verdict() --> input is held --> anybody on the shard: answer_login(cid) --> kind->verdict
 *
 * 1. An answer names the connection by its cid, so a helper thread, an embedding program and a message
 *    complete a login in the same way. An answer for a connection that has gone changes nothing.
 * 2. A verdict that rests on a policy is refused when a reload has replaced that policy meanwhile.
 */
#include "core/conn/conn.h"
#include "core/conn/state.h"

void rb_conn_init_logins(struct rb_core *core)
{
    rb_map_init(&core->conn_room->logins, core->budget, 0,
                RB_MAP_BYTES(struct rb_conn, client.cid));
}

static void finish_job(struct rb_job *job)
{
    struct rb_auth_wait *wait = rb_auth_wait_of(job);
    const struct rb_auth_context context = *rb_auth_wait_context(wait);
    struct rb_core *core = context.owner;
    bool outdated = !context.listener_policy && context.policy != core->settings->policy;
    struct rb_verdict verdict = rb_auth_finish(wait);
    if (outdated && verdict.kind == RB_VERDICT_ACCEPT && verdict.custom == NULL) {
        verdict =
            (struct rb_verdict){ .kind = RB_VERDICT_REFUSE, .reason = "configuration changed" };
    }
    core->login_job_count--;
    (void)rb_conn_answer_login(core, context.cid, &verdict);
    rb_auth_custom_release(verdict.custom);
}

struct rb_auth_context rb_conn_auth_context(const struct rb_conn *conn)
{
    struct rb_core *core = conn->core;
    return (struct rb_auth_context){ .policy = core->settings->policy,
                                     .work = core->work,
                                     .hook = core->auth_hook,
                                     .home = core->options.shard_index,
                                     .done = finish_job,
                                     .owner = core,
                                     .cid = conn->client.cid };
}

void rb_conn_await_verdict(struct rb_conn *conn, struct rb_auth_wait *wait)
{
    conn->core->login_job_count += wait != NULL;
    conn->auth_wait = wait;
    conn->awaits_verdict = true;
    if (rb_map_insert(&conn->core->conn_room->logins,
                      rb_map_hash_of(&conn->core->conn_room->logins, conn), conn) != RB_OK) {
        rb_conn_cancel_login(conn);
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
    }
    rb_conn_stall(conn);
}

void rb_conn_cancel_login(struct rb_conn *conn)
{
    if (conn->auth_wait != NULL) {
        rb_auth_cancel(conn->auth_wait);
    }
    if (conn->awaits_verdict) {
        (void)rb_map_remove(&conn->core->conn_room->logins,
                            rb_map_hash_of(&conn->core->conn_room->logins, conn), conn);
    }
    conn->auth_wait = NULL;
    conn->awaits_verdict = false;
}

struct rb_conn *rb_conn_awaiting(const struct rb_core *core, uint64_t cid)
{
    return rb_map_find(&core->conn_room->logins, rb_map_hash_number(cid),
                       rb_slice_of(&cid, sizeof(cid)));
}

bool rb_conn_answer_login(struct rb_core *core, uint64_t cid, const struct rb_verdict *verdict)
{
    struct rb_conn *conn = rb_conn_awaiting(core, cid);
    if (conn == NULL) {
        return false;
    }
    conn->auth_wait = NULL; /* it has ended, or ends by itself and finds nobody */
    rb_conn_cancel_login(conn);
    if (!rb_conn_open(conn)) {
        return false;
    }
    conn->client.kind->verdict(conn, verdict);
    if (!conn->paused) {
        rb_conn_unpause(conn);
    }
    return true;
}
