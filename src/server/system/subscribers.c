/* subscribers.c - $SYS.DEBUG.SUBSCRIBERS in a cluster: every server counts its own subscriptions,
 * and the shard that got the request adds up.
 *
 * The question goes out as $SYS.REQ.ACCOUNT.NSUBS, which this server answers, too. A server without
 * connections of the account does not answer, so the shard awaits as many answers as there are
 * servers with some; after WAIT_NS the result is the sum so far.
 */
#include <stdio.h>
#include <stdlib.h>

#include "json/write.h"
#include "proto/node_hash.h"

#include "server/monitor/count_subs.h"
#include "server/system/events_inside.h"

#define WAIT_NS (UINT64_C(500) * 1000 * 1000)
#define TALLIES_MAX 256 /* requests at once; further ones count this server only */
#define BODY_MAX (8 * RB_COUNT_SUBJECT_MAX)

struct rb_tally {
    struct rb_list link;
    struct rb_timer timer;
    uint64_t id, sum;
    int64_t awaited;
    uint32_t account; /* id, in which the answer is published */
    size_t reply_len;
    uint8_t reply[];
};

static void finish_tally(struct rb_events *events, struct rb_tally *tally)
{
    struct rb_account *account = rb_account_get(events->core, tally->account);
    char text[24];
    int len = snprintf(text, sizeof(text), "%llu", (unsigned long long)tally->sum);
    rb_wheel_disarm(&events->core->wheel, &tally->timer);
    rb_list_remove(&tally->link);
    events->tally_count--;
    if (account != NULL) {
        (void)rb_account_publish(account, rb_slice_of(tally->reply, tally->reply_len), RB_S(""), 0,
                                 rb_slice_of(text, (size_t)len));
    }
    free(tally);
}

void rb_tally_timer(struct rb_events *events, struct rb_timer *timer)
{
    finish_tally(events, RB_CONTAINER(timer, struct rb_tally, timer));
}

void rb_tallies_free(struct rb_events *events)
{
    for (struct rb_list *link; (link = rb_list_pop(&events->tallies)) != NULL;) {
        free(RB_CONTAINER(link, struct rb_tally, link));
    }
}

/* The tag is "<shard>-<id>". */
static bool on_subscriber_count(void *ctx, struct rb_slice tag, const struct rb_msg *msg)
{
    struct rb_events *const events = ctx;
    struct rb_slice first;
    uint64_t shard, id, count = 0;
    if (!rb_slice_next_part(&tag, '-', &first) || !rb_slice_decimal(first, 9, &shard) ||
        shard != events->core->options.shard_index || !rb_slice_decimal(tag, 18, &id)) {
        return false;
    }
    RB_LIST_EACH (struct rb_tally, tally, &events->tallies, link) {
        if (tally->id == id) {
            (void)rb_slice_decimal(rb_msg_body(msg), 18, &count);
            tally->sum += count;
            if (--tally->awaited <= 0) {
                finish_tally(events, tally);
            }
            return true;
        }
    }
    return false;
}

/* {"acc":...,"subject":...,"queue":base64}. 0: too long. */
static size_t write_question(struct rb_slice account, const struct rb_count_question *question,
                             uint8_t *out, size_t cap)
{
    struct rb_out w = rb_out_over(out, cap);
    rb_json_object(&w);
    rb_json_set_string(&w, "acc", account);
    rb_json_set_text(&w, "subject", question->subject);
    if (question->queued) {
        rb_json_opt_base64(&w, "queue", rb_slice_text(question->queue));
    }
    rb_json_object_end(&w);
    return w.failed ? 0 : w.len;
}

bool rb_tally_begin(struct rb_events *events, struct rb_account *account, const struct rb_msg *msg,
                    struct rb_slice body)
{
    struct rb_core *core = events->core;
    struct rb_account *counted = msg->from == NULL ? account : msg->from->account;
    int64_t servers = atomic_load(&counted->record->far_servers);
    struct rb_count_question question;
    uint8_t text[BODY_MAX];
    if (servers <= 0 || events->tally_count >= TALLIES_MAX ||
        !rb_count_from_text(body, counted->id, &question)) {
        return false;
    }
    size_t len = write_question(counted->name, &question, text, sizeof(text));
    struct rb_tally *tally = len == 0 ? NULL : calloc(1, sizeof(*tally) + msg->reply.len);
    if (tally == NULL) {
        return false;
    }
    tally->id = ++events->tally_id;
    tally->awaited = servers + 1;
    tally->account = account->id;
    tally->reply_len = msg->reply.len;
    memcpy(tally->reply, msg->reply.ptr, msg->reply.len);
    rb_timer_init(&tally->timer, RB_TIMER_SYSTEM);
    rb_wheel_arm(&core->wheel, &tally->timer, core->now_ns + WAIT_NS);
    rb_list_append(&events->tallies, &tally->link);
    events->tally_count++;
    char tag[48];
    (void)snprintf(tag, sizeof(tag), "%u-%llu", core->options.shard_index,
                   (unsigned long long)tally->id);
    (void)rb_inbox_ask(&events->tally_inbox, rb_slice_text(tag),
                       (struct rb_msg){ .subject = RB_S("$SYS.REQ.ACCOUNT.NSUBS"),
                                        .payload = rb_slice_of(text, len) });
    return true;
}

enum rb_err rb_tallies_listen(struct rb_events *events)
{
    char hash[RB_NODE_HASH_LEN + 1];
    rb_node_hash(rb_slice_text(events->shared->server_name), hash);
    return rb_inbox_open(&events->tally_inbox, events->system, on_subscriber_count, events,
                         "$SYS._INBOX.%s.*", hash)
               ? RB_OK
               : RB_ERR_MEMORY;
}
