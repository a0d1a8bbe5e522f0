/* peer_pages.c - see peer_pages.h. */
#include "server/monitor/peer_pages.h"

#include <stdlib.h>
#include <string.h>

#include "json/syntax.h"

/* A shard copies it in one turn. The largest table, or a configuration of max_payload, has less. */
#define ANSWER_BYTES_MAX (8u << 20)

static const struct problem {
    const char *cause, *advice;
} problems[] = {
    [RB_PEER_ASKED] = { "has a route, but gives no answer in time",
                        "Check whether it is paused or overloaded, and its link." },
    [RB_PEER_ANSWERED] = { "gives an answer that is not valid JSON",
                           "Check who else subscribes to $SYS.REQ.SERVER.> in the system "
                           "account." },
    [RB_PEER_DEAF] = { "does not listen for the dashboard's request",
                       "It is a nats-server or an earlier release, or the routes' permissions deny "
                       "$SYS.REQ.SERVER.>. Use its own monitor." },
    [RB_PEER_NO_ACCOUNT] = { "cannot be asked without a system account",
                             "Remove no_system_account, or use that server's own dashboard." },
    [RB_PEER_NO_MEMORY] = { "gives an answer that is too large",
                            "Use that server's own dashboard." },
};

struct rb_peer_pages *rb_peer_pages_create(struct rb_members *members, struct rb_slice query)
{
    const uint32_t count_max = members == NULL ? 0 : RB_PEERS_MAX;
    struct rb_peer_pages *pages = calloc(1, sizeof(*pages) + count_max * sizeof(pages->pages[0]));
    if (pages == NULL) {
        return NULL;
    }
    atomic_init(&pages->ref_count, 1);
    for (uint32_t i = 0; i < count_max; i++) {
        const struct rb_member member = rb_members_get(members, i);
        if (member.state == RB_MEMBER_PRESENT) {
            struct rb_peer_page *page = &pages->pages[pages->count++];
            memcpy(page->id, member.id, sizeof(page->id));
            memcpy(page->name, member.name, sizeof(page->name));
        }
    }
    pages->request.max = ANSWER_BYTES_MAX;
    rb_json_object(&pages->request);
    rb_json_set_string(&pages->request, "query", query);
    rb_json_object_end(&pages->request);
    if (pages->request.failed) {
        rb_peer_pages_release(pages);
        return NULL;
    }
    return pages;
}

void rb_peer_pages_release(struct rb_peer_pages *pages)
{
    if (pages == NULL || atomic_fetch_sub(&pages->ref_count, 1) > 1) {
        return;
    }
    for (uint32_t i = 0; i < pages->count; i++) {
        rb_out_deinit(&pages->pages[i].answer);
    }
    rb_out_deinit(&pages->request);
    free(pages);
}

void rb_peer_page_set(struct rb_peer_page *page, enum rb_peer_state state, struct rb_slice answer)
{
    if (atomic_load(&page->state) == RB_PEER_ASKED) {
        page->answer.max = ANSWER_BYTES_MAX;
        rb_out_put(&page->answer, answer);
        atomic_store(&page->state, page->answer.failed ? RB_PEER_NO_MEMORY : state);
    }
}

bool rb_peer_pages_settled(const struct rb_peer_pages *pages)
{
    bool settled = true;
    for (uint32_t i = 0; i < pages->count; i++) {
        settled &= atomic_load(&pages->pages[i].state) != RB_PEER_ASKED;
    }
    return settled;
}

void rb_peer_pages_write(const struct rb_peer_pages *pages, struct rb_out *json)
{
    for (const struct rb_peer_page *page = pages->pages; page < pages->pages + pages->count;
         page++) {
        const enum rb_peer_state state = atomic_load(&page->state);
        char why[RB_GOJSON_ERROR_MAX];
        rb_json_object(json);
        rb_json_set_text(json, "name", page->name);
        if (state == RB_PEER_ANSWERED && rb_gojson_valid(rb_out_slice(&page->answer), why)) {
            rb_json_opt_raw(json, "answer", rb_out_slice(&page->answer));
        } else {
            rb_json_set_text(json, "problem", problems[state].cause);
            rb_json_set_text(json, "advice", problems[state].advice);
        }
        rb_json_object_end(json);
    }
}
