/* visit.c - see visit.h. */
#include "core/conn/visit.h"

#include "core/conn/state.h"

#include <stdlib.h>

#include "ringbus/check.h"

static bool free_some(struct rb_chore *chore, uint32_t steps)
{
    struct rb_core *core = RB_CONTAINER(chore, struct rb_conn_room, free_kept)->core;
    for (; steps > 0 && core->conn_room->kept_subs != NULL && rb_list_empty(&core->visits);
         steps--) {
        struct rb_sub *sub = core->conn_room->kept_subs;
        core->conn_room->kept_subs = sub->next_done;
        rb_conn_free_sub(core, sub);
    }
    return core->conn_room->kept_subs != NULL && rb_list_empty(&core->visits);
}

void rb_visits_init(struct rb_core *core)
{
    rb_list_init(&core->visits);
    rb_chore_init(&core->conn_room->free_kept, "freeing subscriptions", free_some);
}

void rb_visits_deinit(struct rb_core *core)
{
    rb_list_init(&core->visits); /* the owners of the visits are gone */
    (void)free_some(&core->conn_room->free_kept, UINT32_MAX);
}

void rb_visit_begin(struct rb_core *core, struct rb_visit *visit)
{
    *visit = (struct rb_visit){ .next = core->conns.next };
    rb_list_init(&visit->link);
    rb_list_append(&core->visits, &visit->link);
}

static void drop_subs(struct rb_visit *visit)
{
    free(visit->subs);
    visit->subs = NULL;
    visit->sub_count = visit->sub_at = 0;
}

void rb_visit_end(struct rb_core *core, struct rb_visit *visit)
{
    drop_subs(visit);
    if (visit->next != NULL) {
        visit->next = NULL;
        rb_list_remove(&visit->link);
        if (core->conn_room->kept_subs != NULL) {
            rb_chores_add(&core->chores, &core->conn_room->free_kept);
        }
    }
}

struct rb_conn *rb_visit_conn(struct rb_core *core, struct rb_visit *visit)
{
    if (visit->next == &core->conns) {
        return NULL;
    }
    struct rb_conn *conn = RB_CONTAINER(visit->next, struct rb_conn, link_all);
    visit->next = visit->next->next;
    return conn;
}

bool rb_visit_subs(struct rb_visit *visit, const struct rb_conn *conn)
{
    uint32_t at = 0;
    drop_subs(visit);
    visit->subs = malloc(((size_t)conn->subs.count + 1) * sizeof(struct rb_sub *));
    if (visit->subs == NULL) {
        return false;
    }
    for (struct rb_sub *sub; (sub = rb_map_next(&conn->subs, &at)) != NULL;) {
        visit->subs[visit->sub_count++] = sub;
    }
    return true;
}

struct rb_sub *rb_visit_sub(struct rb_visit *visit)
{
    while (visit->sub_at < visit->sub_count) {
        struct rb_sub *sub = visit->subs[visit->sub_at++];
        if (sub->conn != NULL) {
            return sub;
        }
    }
    drop_subs(visit);
    return NULL;
}

void rb_visits_forget(struct rb_core *core, const struct rb_conn *conn)
{
    for (struct rb_list *link = core->visits.next; link != &core->visits; link = link->next) {
        struct rb_visit *visit = RB_CONTAINER(link, struct rb_visit, link);
        if (visit->next == &conn->link_all) {
            visit->next = conn->link_all.next;
        }
    }
}

bool rb_visits_keep(struct rb_core *core, struct rb_sub *sub)
{
    if (rb_list_empty(&core->visits)) {
        return false;
    }
    sub->conn = NULL;
    sub->next_done = core->conn_room->kept_subs;
    core->conn_room->kept_subs = sub;
    return true;
}
