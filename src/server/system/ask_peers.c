/* ask_peers.c - the shard's part of monitor/peer_pages.h: sends the requests, and takes their answers.
 *
 * The monitor keeps the time. A round that it has given up is forgotten with the next request or answer, so this file needs no timer.
 */
#include <stdio.h>
#include <stdlib.h>

#include "proto/subject.h"
#include "server/monitor/peer_pages.h"
#include "server/node/node.h"
#include "server/system/events_inside.h"

struct page_round {
    struct rb_task task;
    struct rb_list link; /* in events->rounds */
    uint64_t id;
    struct rb_peer_pages *pages;
};

static void free_round(struct page_round *round)
{
    rb_peer_pages_release(round->pages);
    free(round);
}

void rb_peer_rounds_forget(struct rb_events *events, bool all)
{
    for (struct rb_list *link = events->rounds.next, *next; link != &events->rounds; link = next) {
        struct page_round *round = RB_CONTAINER(link, struct page_round, link);
        next = link->next;
        if (all || atomic_load(&round->pages->ref_count) == 1 ||
            rb_peer_pages_settled(round->pages)) {
            rb_list_remove(link);
            free_round(round);
        }
    }
}

/* The tag is "<round>-<page>". */
static bool on_page_answer(void *ctx, struct rb_slice tag, const struct rb_msg *answer)
{
    struct rb_events *events = ctx;
    struct rb_slice first;
    uint64_t id, index;
    if (!rb_slice_next_part(&tag, '-', &first) || !rb_slice_decimal(first, 18, &id) ||
        !rb_slice_decimal(tag, 9, &index)) {
        return false;
    }
    RB_LIST_EACH (struct page_round, round, &events->rounds, link) {
        if (round->id == id && index < round->pages->count) {
            rb_peer_page_set(&round->pages->pages[index], RB_PEER_ANSWERED, rb_msg_body(answer));
        }
    }
    rb_peer_rounds_forget(events, false);
    return true;
}

/* Returns the state of the page afterwards. */
static enum rb_peer_state ask_for_page(struct rb_events *events, const struct page_round *round,
                                       uint32_t index)
{
    char subject[RB_MEMBER_TEXT_MAX + 32], tag[48];
    if (events->system == NULL) {
        return RB_PEER_NO_ACCOUNT;
    }
    if (!rb_inbox_open(&events->rounds_inbox, events->system, on_page_answer, events,
                       "$SYS._INBOX.%s.DASHBOARDZ.*", events->shared->server_id)) {
        return RB_PEER_NO_MEMORY;
    }
    (void)snprintf(subject, sizeof(subject), "$SYS.REQ.SERVER.%s.DASHBOARDZ",
                   round->pages->pages[index].id);
    (void)snprintf(tag, sizeof(tag), "%llu-%u", (unsigned long long)round->id, index);
    const struct rb_msg request = { .subject = rb_slice_text(subject),
                                    .payload = rb_out_slice(&round->pages->request) };
    return rb_subject_valid(request.subject) &&
                   rb_inbox_ask(&events->rounds_inbox, rb_slice_text(tag), request)
               ? RB_PEER_ASKED
               : RB_PEER_DEAF;
}

static void begin_round(struct rb_shard *shard, struct rb_task *task)
{
    struct page_round *round = RB_CONTAINER(task, struct page_round, task);
    struct rb_events *events = rb_shard_events(shard);
    round->id = ++events->round_id;
    for (uint32_t i = 0; i < round->pages->count; i++) {
        const enum rb_peer_state state = ask_for_page(events, round, i);
        if (state != RB_PEER_ASKED) {
            rb_peer_page_set(&round->pages->pages[i], state, RB_S(""));
        }
    }
    rb_list_append(&events->rounds, &round->link); /* answers come in later turns */
    rb_peer_rounds_forget(events, false);
}

struct rb_peer_pages *rb_ask_peers(void *node, struct rb_slice query)
{
    struct rb_peer_pages *pages = rb_peer_pages_create(rb_node_shared(node)->members, query);
    struct page_round *round = pages == NULL || pages->count == 0 ? NULL : malloc(sizeof(*round));
    if (round != NULL) {
        *round = (struct page_round){ .task.run = begin_round, .pages = pages };
        atomic_fetch_add(&pages->ref_count, 1);
        if (!rb_node_post(node, 0, &round->task)) {
            free_round(round);
        }
    }
    return pages;
}
