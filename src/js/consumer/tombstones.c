/* tombstones.c - see tombstones.h. */
#include "js/consumer/tombstones.h"

#include <stdio.h>

#include "base/duration.h"
#include "js/consumer/consumer_inside.h"

#define LIFETIME_NS (5 * RB_SECOND_NS)
#define TOMBSTONES_MAX 256u /* of an account in one home; a further one replaces the oldest */

struct tombstone {
    struct rb_list link; /* in account->tombstones, oldest first */
    struct rb_js_account *account;
    struct rb_timer timer;
    struct rb_slice stream, consumer; /* in `names` */
    struct rb_internal_sub subs[2];   /* without and with the domain; `take` NULL: unused */
    uint8_t names[];
};

static size_t tombstone_bytes(const struct tombstone *tombstone)
{
    return sizeof(*tombstone) + tombstone->stream.len + tombstone->consumer.len;
}

static void release_tombstone(struct tombstone *tombstone)
{
    struct rb_js_account *const account = tombstone->account;
    for (uint32_t i = 0; i < 2; i++) {
        if (tombstone->subs[i].take != NULL) {
            rb_account_unlisten(account->account, &tombstone->subs[i]);
        }
    }
    rb_wheel_disarm(&account->js->wheel, &tombstone->timer);
    rb_list_remove(&tombstone->link);
    account->tombstone_count--;
    rb_free(account->js->budget, tombstone, tombstone_bytes(tombstone));
}

static bool refuse_pull(struct rb_account *of, void *ctx, const struct rb_msg *msg)
{
    const struct tombstone *const tombstone = ctx;
    char fields[RB_JS_STATUS_MAX];
    if (msg->reply.len > 0 && (msg->flags & RB_MSG_REFUSED) == 0) {
        (void)snprintf(fields, sizeof(fields), "Nats-Subject: %.*s\r\n", RB_S_ARG(msg->subject));
        rb_js_send_status(tombstone->account, msg->reply, RB_S(""), RB_S("503"),
                          rb_slice_text(fields));
    }
    return true;
}

void rb_js_tombstone_add(struct rb_js_account *account, struct rb_slice stream,
                         struct rb_slice consumer)
{
    struct rb_js *const js = account->js;
    struct tombstone *const tombstone =
        js->meta == NULL || js->closing || !account->enabled
            ? NULL
            : rb_alloc(js->budget, sizeof(*tombstone) + stream.len + consumer.len);
    if (tombstone == NULL) {
        return;
    }
    if (account->tombstone_count >= TOMBSTONES_MAX) {
        release_tombstone(RB_CONTAINER(account->tombstones.next, struct tombstone, link));
    }
    struct rb_writer names = rb_writer_over(tombstone->names, stream.len + consumer.len);
    rb_write_slice(&names, stream);
    rb_write_slice(&names, consumer);
    tombstone->stream = rb_slice_of(tombstone->names, stream.len);
    tombstone->consumer = rb_slice_of(tombstone->names + stream.len, consumer.len);
    tombstone->account = account;
    rb_list_append(&account->tombstones, &tombstone->link);
    account->tombstone_count++;
    rb_timer_init(&tombstone->timer, RB_JS_TIMER_TOMBSTONE);
    rb_wheel_arm(&js->wheel, &tombstone->timer, js->now_ns + LIFETIME_NS);
    struct rb_js_stream *const owner = consumer.len > 0 ? rb_js_stream_any(account, stream) : NULL;
    const struct rb_slice domains[] = { RB_S(""), js->settings->domain };
    for (uint32_t i = 0; i < 1u + (domains[1].len > 0); i++) {
        tombstone->subs[i] = (struct rb_internal_sub){ .take = refuse_pull,
                                                       .ctx = tombstone,
                                                       .set = owner == NULL ? NULL : &owner->subs };
        (void)rb_js_listen_for_pulls(account, domains[i], stream,
                                     consumer.len > 0 ? consumer : RB_S("*"), &tombstone->subs[i]);
    }
}

void rb_js_tombstone_remove(struct rb_js_account *account, struct rb_slice stream,
                            struct rb_slice consumer)
{
    RB_LIST_EACH_SAFE (struct tombstone, tombstone, &account->tombstones, link) {
        if (rb_slice_equal(tombstone->consumer, consumer) &&
            rb_slice_equal(tombstone->stream, stream)) {
            release_tombstone(tombstone);
        }
    }
}

/* Only the leader answers for the stream's deleted consumers. */
static void stop_tombstones(struct rb_js_stream *stream, enum rb_js_stop cause)
{
    RB_LIST_EACH_SAFE (struct tombstone, tombstone, &stream->account->tombstones, link) {
        if (tombstone->consumer.len > 0 && rb_slice_equal(tombstone->stream, stream->name)) {
            release_tombstone(tombstone);
        }
    }
}

/* They move with their stream, which takes their subscriptions along. */
static void tombstones_leave(struct rb_js_stream *stream, struct rb_js_transit *transit)
{
    struct rb_js_account *const account = stream->account;
    RB_LIST_EACH_SAFE (struct tombstone, tombstone, &account->tombstones, link) {
        if (tombstone->subs[0].set == &stream->subs) {
            rb_wheel_park(&account->js->wheel, &tombstone->timer, &transit->timers);
            rb_list_remove(&tombstone->link);
            rb_list_append(&transit->tombstones, &tombstone->link);
            account->tombstone_count--;
            rb_budget_give(account->js->budget, tombstone_bytes(tombstone));
        }
    }
}

static void tombstones_arrive(struct rb_js_stream *stream, struct rb_js_transit *transit)
{
    struct rb_js_account *const account = stream->account;
    struct rb_list *const taken = &transit->tombstones;
    RB_LIST_EACH (struct tombstone, tombstone, taken, link) {
        tombstone->account = account;
        account->tombstone_count++;
        rb_budget_adopt(account->js->budget, tombstone_bytes(tombstone));
    }
    rb_list_splice(&account->tombstones, taken);
}

void rb_js_tombstones_close(struct rb_js_account *account)
{
    RB_LIST_EACH_SAFE (struct tombstone, tombstone, &account->tombstones, link) {
        release_tombstone(tombstone);
    }
}

void rb_js_tombstone_timer(struct rb_timer *timer)
{
    release_tombstone(RB_CONTAINER(timer, struct tombstone, timer));
}

const struct rb_js_stream_part rb_js_tombstones_part = {
    .stop = stop_tombstones,
    .leave = tombstones_leave,
    .arrive = tombstones_arrive,
};
