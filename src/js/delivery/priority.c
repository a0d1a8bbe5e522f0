/* priority.c - priority groups of pull consumers: overflow, pinned, prioritized.
 *
 * A pin is lost on restart: then the first pull without an id is pinned anew.
 */
#include <string.h>

#include "base/nuid.h"
#include "js/delivery/delivery_inside.h"

#define GROUP_NAME_MAX 16

bool rb_js_group_name_valid(struct rb_slice name)
{
    if (name.len == 0 || name.len > GROUP_NAME_MAX) {
        return false;
    }
    for (size_t i = 0; i < name.len; i++) {
        uint8_t at = name.ptr[i];
        if (!((at >= 'a' && at <= 'z') || (at >= 'A' && at <= 'Z') || (at >= '0' && at <= '9') ||
              at == '/' || at == '_' || at == '=' || at == '-')) {
            return false;
        }
    }
    return true;
}

static bool has_group(const struct rb_js_consumer *consumer, struct rb_slice group)
{
    const struct rb_doc_strings *groups = &consumer->config->priority_groups;
    for (uint32_t i = 0; i < groups->count; i++) {
        if (rb_slice_equal(groups->items[i], group)) {
            return true;
        }
    }
    return false;
}

struct rb_slice rb_js_consumer_pinned(const struct rb_js_consumer *consumer)
{
    const struct rb_js_pin *pin = consumer->leader->pin;
    return pin == NULL || pin->id[0] == '\0' ? RB_S("") : rb_slice_of(pin->id, RB_NUID_LEN);
}

static void extend_pin(struct rb_js_consumer *consumer)
{
    consumer->leader->pin->due_ns =
        rb_js_consumer_js(consumer)->now_ns + (uint64_t)consumer->config->priority_timeout;
    rb_js_consumer_arm(consumer, consumer->leader->pin->due_ns);
}

bool rb_js_pull_check_group(struct rb_js_consumer *consumer, struct rb_slice reply,
                            const struct rb_js_pull_group *group)
{
    uint8_t policy = consumer->config->priority_policy;
    struct rb_slice pinned = rb_js_consumer_pinned(consumer);
    if (policy != RB_JS_PRIORITY_OVERFLOW &&
        (group->min_pending > 0 || group->min_ack_pending > 0)) {
        return rb_js_pull_refuse(consumer, reply,
                                 RB_S("400 Bad Request - Not a Overflow Priority consumer"));
    }
    if (policy != RB_JS_PRIORITY_PINNED && group->id.len > 0) {
        return rb_js_pull_refuse(consumer, reply,
                                 RB_S("400 Bad Request - Not a Pinned Client Priority consumer"));
    }
    if (group->priority < 0 || group->priority > 9) {
        return rb_js_pull_refuse(consumer, reply,
                                 RB_S("400 Bad Request - Priority must be between 0 and 9"));
    }
    if (policy == RB_JS_PRIORITY_NONE) {
        return true;
    }
    if (group->group.len == 0) {
        return rb_js_pull_refuse(consumer, reply, RB_S("400 Bad Request - Priority Group missing"));
    }
    if (!has_group(consumer, group->group)) {
        return rb_js_pull_refuse(consumer, reply, RB_S("400 Bad Request - Invalid Priority Group"));
    }
    if (policy == RB_JS_PRIORITY_PINNED && group->id.len > 0) {
        if (pinned.len > 0 && !rb_slice_equal(group->id, pinned)) {
            return rb_js_pull_refuse(consumer, reply, RB_S("423 Nats-Pin-Id mismatch"));
        }
        if (pinned.len > 0) {
            extend_pin(consumer);
        }
    }
    return true;
}

enum rb_js_eligible rb_js_pull_eligible(struct rb_js_consumer *consumer, struct rb_js_pull *pull)
{
    if (consumer->config->priority_policy == RB_JS_PRIORITY_OVERFLOW) {
        bool any = pull->min_pending == 0 && pull->min_ack_pending == 0;
        bool pending = pull->min_pending > 0 && consumer->leader->pending >= pull->min_pending;
        bool unacked =
            pull->min_ack_pending > 0 && rb_js_consumer_unacked(consumer) >= pull->min_ack_pending;
        return any || pending || unacked ? RB_JS_ELIGIBLE : RB_JS_WAITS;
    }
    if (consumer->config->priority_policy != RB_JS_PRIORITY_PINNED) {
        return RB_JS_ELIGIBLE;
    }
    struct rb_slice pinned = rb_js_consumer_pinned(consumer);
    struct rb_slice id = rb_slice_of(pull->text + pull->reply_len, pull->pin_len);
    if (id.len == 0) {
        return pinned.len == 0 ? RB_JS_ELIGIBLE : RB_JS_WAITS;
    }
    return rb_slice_equal(id, pinned) ? RB_JS_ELIGIBLE : RB_JS_WRONG_PIN;
}

static struct rb_slice first_group(const struct rb_js_consumer *consumer)
{
    const struct rb_doc_strings *groups = &consumer->config->priority_groups;
    return groups->count > 0 ? groups->items[0] : RB_S("");
}

static void advise_pin(struct rb_js_consumer *consumer, bool pinned, const char *text)
{
    rb_js_consumer_advise(
        consumer, pinned ? "ADVISORY.CONSUMER.PINNED" : "ADVISORY.CONSUMER.UNPINNED",
        pinned ? "io.nats.jetstream.advisory.v1.consumer_group_pinned"
               : "io.nats.jetstream.advisory.v1.consumer_group_unpinned",
        &(struct rb_js_advisory_facts){ .account = consumer->stream->account->ledger->name,
                                        .group = first_group(consumer),
                                        .pinned_id = rb_slice_of(text, pinned ? RB_NUID_LEN : 0),
                                        .reason = rb_slice_text(pinned ? "" : text) });
}

struct rb_slice rb_js_consumer_next_pin(struct rb_js_consumer *consumer, char out[RB_NUID_LEN])
{
    struct rb_js_consumer_leader *leader = consumer->leader;
    struct rb_js *js = rb_js_consumer_js(consumer);
    if (rb_js_consumer_pinned(consumer).len > 0) {
        return rb_js_consumer_pinned(consumer); /* the pull has it, or it would not be served */
    }
    if (leader->pin == NULL &&
        (leader->pin = rb_alloc(consumer->stream->budget, sizeof(*leader->pin))) == NULL) {
        return RB_S("");
    }
    rb_nuid(js->env, out);
    return rb_slice_of(out, RB_NUID_LEN);
}

void rb_js_consumer_pin_to(struct rb_js_consumer *consumer, struct rb_js_pull *pull,
                           struct rb_slice id)
{
    struct rb_js_consumer_leader *leader = consumer->leader;
    if (rb_js_consumer_pinned(consumer).len > 0) {
        return;
    }
    memcpy(leader->pin->id, id.ptr, RB_NUID_LEN);
    leader->pin->since_ns = (int64_t)rb_js_consumer_js(consumer)->wall_ns;
    extend_pin(consumer);
    memcpy(pull->text + pull->reply_len, leader->pin->id, RB_NUID_LEN);
    pull->pin_len = RB_NUID_LEN;
    advise_pin(consumer, true, leader->pin->id);
}

static void end_pin(struct rb_js_consumer *consumer, const char *reason)
{
    if (consumer->leader->pin != NULL) {
        consumer->leader->pin->id[0] = '\0';
    }
    advise_pin(consumer, false, reason);
    rb_js_consumer_ready(consumer);
}

uint64_t rb_js_consumer_pin_due(struct rb_js_consumer *consumer)
{
    if (rb_js_consumer_pinned(consumer).len == 0) {
        return UINT64_MAX;
    }
    if (rb_js_consumer_js(consumer)->now_ns < consumer->leader->pin->due_ns) {
        return consumer->leader->pin->due_ns;
    }
    end_pin(consumer, "timeout");
    return UINT64_MAX;
}

bool rb_js_consumer_unpin(struct rb_js_consumer *consumer, struct rb_slice group,
                          struct rb_js_error *error)
{
    if (!rb_js_group_name_valid(group)) {
        return rb_js_error_set(error, RB_JS_E_GROUP_NAME, NULL);
    }
    if (consumer->config->priority_policy != RB_JS_PRIORITY_PINNED || !has_group(consumer, group)) {
        return rb_js_error_set(error, RB_JS_E_NO_PRIORITY_GROUP, NULL);
    }
    end_pin(consumer, "admin");
    return true;
}
