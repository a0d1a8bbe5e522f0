/* create.c - checks and proposes requests to create, change or delete consumers; apply
 * decides (apply.c).
 *
 * Several requests may arrive in one turn, so each is checked against the stream as it will be
 * after all proposed commands. Limits of account and server are checked when a consumer is
 * proposed, and the command carries the server's limit, because a restart with other limits must
 * restore the same consumers. Conditions that depend on the stream alone (names, work queues, its
 * own limit) are checked once more by apply, which knows all earlier commands. Only apply compares
 * long lists of filters, in slices.
 */
#include <string.h>

#include "js/consumer/consumer_inside.h"
#include "js/delivery/leader.h"
#include "js/delivery/order.h"
#include "js/stream/tiers.h"
#include "proto/mqtt_order.h"
#include "js/stream/growth.h"

#define NAME_RANDOM 8
#define COMING_BYTES 2048u /* with its JSON: half of what a consumer will take (js/space.c) */

static void change_done(struct rb_js_waiter *waiter, enum rb_err err, const void *given)
{
    struct rb_js_change *change = RB_CONTAINER(waiter, struct rb_js_change, waiter);
    if (err == RB_OK) {
        change->done(change, change->stream, given);
        return;
    }
    struct rb_js_outcome outcome = { 0 };
    rb_js_stream_error(&outcome.error, err);
    change->done(change, err == RB_ERR_CANCELED ? NULL : change->stream, &outcome);
}

static void propose_change(struct rb_js_stream *stream, const struct rb_command *command,
                           struct rb_js_change *change)
{
    change->stream = stream;
    change->waiter.done = change_done;
    enum rb_err err = rb_js_stream_propose(stream, command, &change->waiter);
    if (err != RB_OK) {
        change_done(&change->waiter, err, NULL);
    }
}

/* True if `count` consumers, less those of mirrors and sources, leave no space for another. */
static bool reaches_limit(const struct rb_js_stream *stream, int64_t count, int64_t max)
{
    if (count >= max) {
        RB_LIST_EACH (const struct rb_js_consumer, consumer, &stream->consumers.all, of_stream) {
            count -= consumer->config->sourcing && !consumer->config->direct;
        }
    }
    return count >= max;
}

/* True if another consumer of a work queue may get the same messages. */
static bool overlaps_others(struct rb_js_stream *stream, const struct rb_js_consumer_config *config,
                            const struct rb_js_consumer *existing)
{
    struct rb_js_filters filters;
    uint32_t steps = UINT32_MAX;
    rb_js_filters_begin(&filters, stream, config);
    filters.sharer = config;
    (void)rb_js_filters_compare_others(&filters, existing, &steps);
    rb_js_filters_end(&filters);
    return filters.shared;
}

static bool has_filter(const struct rb_js_consumer_config *config)
{
    return config->filter_subject.len > 0 || config->filter_subjects.count > 0;
}

static bool queue_rules(struct rb_js_stream *stream, const struct rb_js_consumer_config *config,
                        const struct rb_js_filters *filters, const struct rb_js_consumer *existing,
                        struct rb_js_error *error)
{
    uint16_t code = 0;
    if (existing == NULL && config->ack_policy != RB_JS_ACK_EXPLICIT &&
        config->ack_policy != RB_JS_ACK_FLOW_CONTROL) {
        code = RB_JS_E_WORKQUEUE_ACK;
    } else if (existing == NULL && config->deliver_policy != RB_JS_DELIVER_ALL) {
        code = RB_JS_E_WORKQUEUE_DELIVER_ALL;
    } else if (filters != NULL ? filters->shared : overlaps_others(stream, config, existing)) {
        code = has_filter(config) ? RB_JS_E_WORKQUEUE_OVERLAP : RB_JS_E_WORKQUEUE_UNFILTERED;
    }
    return code == 0 || rb_js_error_set(error, code, NULL);
}

/* Whether a consumer may get another deliver subject. `heard`: somebody listens to the present one, which does not
 * count against a session's later owner: the earlier one may stand still. */
static bool may_move(const struct rb_js_stream *stream, struct rb_slice from, struct rb_slice to,
                     bool heard)
{
    const uint64_t number = stream->traits.mqtt ? rb_mqtt_deliver_number(to) : 0;
    return number == 0 ? !heard : number > rb_mqtt_deliver_number(from);
}

/* The number of replicas whose tier has the limit of a consumer. */
static int64_t replicas_of(const struct rb_js_stream *stream,
                           const struct rb_js_consumer_config *config)
{
    return config->num_replicas > 0 && rb_js_has_limits(stream->account, config->num_replicas)
               ? config->num_replicas
               : stream->next_config->num_replicas;
}

/* Consumers that the server's settings allow a stream if neither it nor its account has a limit. */
static uint64_t server_consumers_max(const struct rb_js_stream *stream,
                                     const struct rb_js_consumer_config *config)
{
    int64_t max = stream->account->js->settings->default_max_consumers;
    if (rb_js_limits_of(stream->account, replicas_of(stream, config))->max_consumers > 0) {
        return INT64_MAX;
    }
    if (max == 0 && stream->traits.mqtt_messages) {
        return INT64_MAX; /* it has one for each subscription of an MQTT client */
    }
    return max == 0 ? RB_JS_CONSUMERS_MAX : max < 0 ? INT64_MAX : (uint64_t)max;
}

bool rb_js_consumer_may_create(struct rb_js_stream *stream,
                               const struct rb_js_consumer_config *config,
                               const struct rb_js_filters *filters,
                               const struct rb_js_consumer *existing,
                               enum rb_js_consumer_action action, uint64_t server_max,
                               struct rb_js_error *error)
{
    if (existing != NULL && action == RB_JS_CONSUMER_CREATE) {
        return rb_doc_equal(&rb_js_consumer_config_type, existing->config, config) ||
               rb_js_error_set(error, RB_JS_E_CONSUMER_EXISTS, NULL);
    }
    if (existing == NULL && action == RB_JS_CONSUMER_UPDATE) {
        return rb_js_error_set(error, RB_JS_E_CONSUMER_MISSING, NULL);
    }
    uint64_t max = stream->config->max_consumers > 0 ? (uint64_t)stream->config->max_consumers
                   : server_max > 0                  ? server_max
                                                     : server_consumers_max(stream, config);
    if (existing == NULL && !config->direct && stream->consumers.count >= max &&
        ((filters != NULL && filters->sharer == NULL) ||
         (!config->sourcing && reaches_limit(stream, stream->consumers.count, (int64_t)max)))) {
        return rb_js_error_set(error, RB_JS_E_MAX_CONSUMERS, NULL);
    }
    if (stream->config->retention == RB_JS_WORKQUEUE && !config->direct &&
        !queue_rules(stream, config, filters, existing, error)) {
        return false;
    }
    return existing == NULL || rb_js_consumer_may_become(existing->config, config, error);
}

static void random_name(struct rb_env *env, uint8_t out[NAME_RANDOM])
{
    static const char digits[] = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
    uint64_t bits;
    env->entropy(env->ctx, &bits, sizeof(bits));
    for (uint32_t i = 0; i < NAME_RANDOM; i++, bits /= 62) {
        out[i] = (uint8_t)digits[bits % 62];
    }
}

/* A request about a consumer; allocated in its own arena until its command is applied. */
struct plan {
    struct rb_js_consumer_proposal proposal;
    struct rb_js_waiter waiter;
    struct rb_js_change *change;
    struct rb_js_stream *stream;
    struct rb_arena *arena;
    struct rb_js_consumer_config config;
    uint8_t random[NAME_RANDOM];
    enum rb_js_consumer_action action;
    bool is_new;
    uint64_t coming_bytes; /* its part of the stream's usage.consumer_bytes */
    int32_t counts;        /* change of the stream's consumer count */
    struct rb_js_outcome outcome;
};

/* NULL: memory was refused, and `change` has ended. */
static struct plan *make_plan(struct rb_js_stream *stream, struct rb_js_change *change)
{
    struct rb_arena *arena = NULL;
    struct plan *plan =
        rb_arena_create(1024, &arena) == RB_OK ? rb_arena_take(arena, sizeof(*plan)) : NULL;
    if (plan == NULL) {
        rb_arena_destroy(arena);
        rb_js_change_refuse(change, stream, RB_JS_E_RESOURCES, NULL);
        return NULL;
    }
    *plan = (struct plan){ .change = change, .stream = stream, .arena = arena };
    return plan;
}

static void plan_done(struct rb_js_waiter *waiter, enum rb_err err, const void *given)
{
    struct plan *plan = RB_CONTAINER(waiter, struct plan, waiter);
    struct rb_js_change *change = plan->change;
    rb_list_remove(&plan->proposal.link);
    plan->stream->usage.consumer_bytes -= plan->coming_bytes;
    rb_js_growth_count(plan->stream);
    rb_arena_destroy(plan->arena);
    change_done(&change->waiter, err, given);
}

static void propose_plan(struct plan *plan, const struct rb_command *command)
{
    plan->change->stream = plan->stream;
    plan->waiter.done = plan_done;
    plan->stream->usage.consumer_bytes += plan->coming_bytes;
    rb_js_growth_count(plan->stream);
    rb_list_append(&plan->stream->consumers.proposed, &plan->proposal.link);
    enum rb_err err = rb_js_stream_propose(plan->stream, command, &plan->waiter);
    if (err != RB_OK) {
        plan_done(&plan->waiter, err, NULL);
    }
}

/* Ends a plan whose outcome is known without a command. */
static void end_plan(struct plan *plan)
{
    struct rb_js_outcome outcome = plan->outcome;
    struct rb_js_change *change = plan->change;
    struct rb_js_stream *stream = plan->stream;
    rb_arena_destroy(plan->arena);
    change->done(change, stream, &outcome);
}

static bool refuse_plan(struct plan *plan, uint16_t code, const char *detail)
{
    return rb_js_error_set(&plan->outcome.error, code, detail);
}

/* Checks the limits for consumers. As in nats-server, the account's limit applies to each of its
 * streams. Proposed consumers count. */
static bool admits_consumer(struct plan *plan)
{
    const struct rb_js_stream *stream = plan->stream;
    const struct rb_js_account *account = stream->account;
    const int64_t replicas = replicas_of(stream, &plan->config);
    const int64_t max = rb_js_limits_of(account, replicas)->max_consumers;
    const uint32_t tier = rb_js_tier(replicas);
    int64_t count =
        account->tiers == NULL ? stream->consumers.count : rb_js_stream_consumers_in(stream, tier);
    if (plan->counts <= 0 || max <= 0) {
        return true;
    }
    RB_LIST_EACH (const struct plan, coming, &stream->consumers.proposed, proposal.link) {
        if (rb_js_tiers_share(account, tier, rb_js_tier(replicas_of(stream, &coming->config)))) {
            count += coming->counts;
        }
    }
    return plan->config.sourcing || !reaches_limit(stream, count, max) ||
           refuse_plan(plan, RB_JS_E_MAX_CONSUMERS, NULL);
}

/* Checks a request. True: propose it. False: the outcome is known. */
static bool prepare(struct plan *plan, const struct rb_js_consumer_config *given, bool pedantic)
{
    struct rb_js_stream *stream = plan->stream;
    struct rb_js_consumer_config *config = &plan->config;
    if (!rb_doc_copy(plan->arena, &rb_js_consumer_config_type, given, config)) {
        return refuse_plan(plan, RB_JS_E_RESOURCES, NULL);
    }
    struct rb_slice name = config->durable_name.len > 0 ? config->durable_name : config->name;
    if (name.len > RB_JS_NAME_MAX) {
        return refuse_plan(plan, RB_JS_E_CONSUMER_NAME_LONG, "255");
    }
    const struct rb_js_consumer_config *was =
        name.len == 0 ? NULL : rb_js_consumer_config_to_come(stream, name);
    if (!rb_js_consumer_config_check(stream, config, plan->arena, pedantic, was,
                                     was != NULL && plan->action != RB_JS_CONSUMER_CREATE,
                                     &plan->outcome.error)) {
        return false;
    }
    if (config->name.len == 0) {
        random_name(stream->account->js->env, plan->random);
        config->name = rb_slice_of(plan->random, NAME_RANDOM);
    }
    plan->proposal.name = config->name;
    plan->proposal.config = config;
    plan->is_new = was == NULL;
    plan->counts = was == NULL && !config->direct;
    struct rb_js_consumer *existing =
        was == NULL ? NULL : rb_js_consumer_find(stream, config->name);
    /* otherwise apply decides alone */
    bool settled = rb_list_empty(&stream->consumers.proposed) && !rb_js_filters_are_many(config);
    if ((settled &&
         !rb_js_consumer_may_create(stream, config, NULL, existing, plan->action,
                                    server_consumers_max(stream, config), &plan->outcome.error)) ||
        !admits_consumer(plan)) {
        return false;
    }
    if (was == NULL) {
        return true;
    }
    if (!rb_slice_equal(was->deliver_subject, config->deliver_subject) &&
        !may_move(stream, was->deliver_subject, config->deliver_subject,
                  rb_js_consumer_heard(stream, was))) {
        return refuse_plan(plan, RB_JS_E_CONSUMER_NAME_IN_USE, NULL);
    }
    if (rb_js_consumer_proposed(stream, config->name) == NULL &&
        rb_doc_equal(&rb_js_consumer_config_type, was, config)) {
        plan->outcome.consumer = existing;
        return false;
    }
    if (existing != NULL) {
        existing->leader->may_move = true;
    }
    return true;
}

/* The next start removes such a consumer (role.c), and no message depends on it. */
static bool ends_with_server(const struct rb_js_stream *stream,
                             const struct rb_js_consumer_config *config)
{
    return config->mem_storage && !stream->replicated && stream->group_origin.len == 0 &&
           stream->next_config->num_replicas <= 1 && stream->next_config->retention == RB_JS_LIMITS;
}

static void plan_create(struct rb_js_stream *stream, const struct rb_js_consumer_config *config,
                        enum rb_js_consumer_action action, bool pedantic, struct rb_slice state,
                        struct rb_js_change *change)
{
    struct rb_js *js = stream->account->js;
    struct plan *plan = make_plan(stream, change);
    if (plan == NULL) {
        return;
    }
    plan->action = action;
    if (!prepare(plan, config, pedantic)) {
        end_plan(plan);
        return;
    }
    struct rb_out json;
    rb_out_init(&json, js->budget);
    rb_doc_write(&json, &rb_js_consumer_config_type, &plan->config);
    const struct rb_command command = {
        .type = RB_COMMAND_CONSUMER,
        .is_volatile = ends_with_server(stream, &plan->config),
        /* Watchers and lists of keys read through a consumer that is not durable. */
        .urgent = !plan->is_new || plan->config.durable_name.len == 0,
        .consumer = { .created_ns = js->wall_ns,
                      .name = plan->proposal.name,
                      .json = rb_out_slice(&json),
                      .state = state,
                      .consumers_max = server_consumers_max(stream, &plan->config),
                      .action = (uint8_t)action,
                      .many_filters = rb_js_filters_are_many(&plan->config),
                      .shares = true },
    };
    const enum rb_err err =
        json.failed ? RB_ERR_MEMORY
                    : rb_js_growth_check(stream, RB_GROWTH_CONSUMERS,
                                         command.urgent ? RB_JS_URGENT : RB_JS_ORDINARY, 0);
    if (rb_js_growth_report(stream, RB_GROWTH_CONSUMERS, err) != RB_OK) {
        (void)refuse_plan(plan, RB_JS_E_RESOURCES, NULL);
        end_plan(plan);
    } else {
        plan->coming_bytes = COMING_BYTES + json.len;
        rb_js_space_use(js, 1, json.len);
        propose_plan(plan, &command);
    }
    rb_out_deinit(&json);
}

void rb_js_consumer_create(struct rb_js_stream *stream, const struct rb_js_consumer_config *config,
                           enum rb_js_consumer_action action, bool pedantic,
                           struct rb_js_change *change)
{
    plan_create(stream, config, action, pedantic, RB_S(""), change);
}

void rb_js_consumer_restore(struct rb_js_stream *stream, const struct rb_js_consumer_config *config,
                            struct rb_slice state, struct rb_js_change *change)
{
    plan_create(stream, config, RB_JS_CONSUMER_CREATE, false, state, change);
}

void rb_js_consumer_delete(struct rb_js_consumer *consumer, struct rb_js_change *change)
{
    struct plan *plan = make_plan(consumer->stream, change);
    if (plan == NULL) {
        return;
    }
    struct rb_command command = rb_js_consumer_command(consumer, RB_COMMAND_CONSUMER_DELETE);
    command.is_volatile = ends_with_server(consumer->stream, consumer->config);
    uint8_t *name = rb_arena_take(plan->arena, consumer->name.len);
    if (name == NULL) {
        (void)refuse_plan(plan, RB_JS_E_RESOURCES, NULL);
        end_plan(plan);
        return;
    }
    memcpy(name, consumer->name.ptr, consumer->name.len);
    plan->proposal.name = rb_slice_of(name, consumer->name.len);
    plan->config.num_replicas = consumer->config->num_replicas;
    plan->counts = -(rb_js_consumer_config_to_come(consumer->stream, consumer->name) != NULL &&
                     !consumer->config->direct);
    propose_plan(plan, &command);
}

void rb_js_consumer_pause(struct rb_js_consumer *consumer, int64_t until_ns,
                          struct rb_js_change *change)
{
    struct rb_command command = rb_js_consumer_command(consumer, RB_COMMAND_PAUSE);
    command.to_consumer.pause_until_ns =
        until_ns == RB_DOC_NO_TIME || until_ns < 0 ? 0 : (uint64_t)until_ns;
    propose_change(consumer->stream, &command, change);
}

/* Why the consumer may not be reset to `seq`; NULL: it may. */
static const char *reset_fault(const struct rb_js_consumer *consumer, uint64_t seq)
{
    const struct rb_js_consumer_config *config = consumer->config;
    const uint64_t at = rb_msgstore_next(consumer->stream->store, seq);
    struct rb_msgstore_entry entry;
    switch (config->deliver_policy) {
    case RB_JS_DELIVER_ALL:
        return NULL;
    case RB_JS_DELIVER_BY_START_SEQUENCE:
        return seq < config->opt_start_seq ? "below start seq" : NULL;
    case RB_JS_DELIVER_BY_START_TIME:
        if (at == 0 || !rb_msgstore_find(consumer->stream->store, at, &entry)) {
            return NULL;
        }
        return (int64_t)entry.time_ns < config->opt_start_time ? "below start time" : NULL;
    default:
        return "not allowed";
    }
}

void rb_js_consumer_reset(struct rb_js_consumer *consumer, uint64_t seq,
                          struct rb_js_change *change)
{
    const char *why = seq == 0 ? NULL : reset_fault(consumer, seq);
    if (why != NULL) {
        rb_js_change_refuse(change, consumer->stream, RB_JS_E_RESET, why);
        return;
    }
    struct rb_command command = rb_js_consumer_command(consumer, RB_COMMAND_RESET);
    command.to_consumer.reset_seq = seq;
    if (seq == 0 && consumer->leader->order != NULL) { /* the log's ack floor may be behind */
        rb_js_order_begin(consumer);
        command.to_consumer.reset_seq = consumer->ack_floor.stream_seq + 1;
    }
    propose_change(consumer->stream, &command, change);
}
