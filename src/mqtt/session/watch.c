/* watch.c - notices that the shard of some sessions is gone, so that their wills are published and their state ends.
 *
 * One shard of each server watches an account. It learns the inboxes of the others from their greetings and from
 * sweeps, and looks whether somebody listens there.
 *
 *   THERE <--> MISSING --grace--> LOST --a sweep finds nothing left to do--> SETTLED
 *     ^---------------------------'-------- it is back, and is told to check its sessions --'
 *
 * 1. Only the server that leads the stream of the sessions takes those of a lost shard. A shard that this server
 *    does not reach can store nothing, while a broken link between two others harms no client.
 * 2. A server that has been cut off, or has stood still, begins the grace anew.
 * 3. A server that misses a shard repeats its greeting, since the leader may have begun to watch after it.
 */
#include "mqtt/session/session.h"

#include "core/deliver/deliver.h"
#include "proto/subject.h"

#define GREETINGS RB_S(RB_MQTT_INBOX "owners")
#define OWNERS_MAX 4096u /* the periodic sweep meets the others when there is room */
#define FORGET_NS (3600000 * RB_MQTT_MS_NS)

struct rb_mqtt_owner {
    struct rb_mqtt_account *account;
    char inbox[RB_MQTT_INBOX_LEN + 1];
    uint64_t missing_ns; /* since when; 0: it is there */
    bool lost, settled;
    bool named;          /* by a record with something to do, in the sweep under way */
    bool doubts, asking; /* it has to be told to check its sessions; that is under way */
};

uint64_t rb_mqtt_grace_ns(const struct rb_core *core)
{
    return 2 * rb_mqtt_api_timeout_ns(rb_mqtt_options(core));
}

static uint64_t tick_ns(const struct rb_mqtt_account *account)
{
    return rb_mqtt_grace_ns(account->js.core) / 10;
}

static struct rb_mqtt_owner *find_owner(const struct rb_mqtt_account *account,
                                        struct rb_slice inbox)
{
    return rb_map_find(&account->watch.owners, rb_slice_hash(inbox), inbox);
}

static void arm_watch(struct rb_mqtt_account *account)
{
    struct rb_core *core = account->js.core;
    account->watch.due_ns = core->now_ns + tick_ns(account);
    rb_wheel_arm(&core->wheel, &account->watch.timer.timer, account->watch.due_ns);
}

/* NULL: it is not watched. */
static struct rb_mqtt_owner *learn(struct rb_mqtt_account *account, struct rb_slice inbox)
{
    struct rb_budget *budget = account->js.core->budget;
    struct rb_mqtt_owner *owner = find_owner(account, inbox);
    if (owner != NULL || rb_mqtt_is_alone(account->mqtt) || inbox.len != RB_MQTT_INBOX_LEN ||
        !rb_slice_starts(inbox, RB_S(RB_MQTT_INBOX)) || !rb_subject_valid_literal(inbox) ||
        memchr(inbox.ptr, 0, inbox.len) != NULL ||
        (owner = rb_alloc(budget, sizeof(*owner))) == NULL) {
        return owner;
    }
    owner->account = account;
    memcpy(owner->inbox, inbox.ptr, inbox.len);
    if (rb_map_insert(&account->watch.owners, rb_map_hash_of(&account->watch.owners, owner),
                      owner) != RB_OK) {
        rb_free(budget, owner, sizeof(*owner));
        return NULL;
    }
    if (!rb_timer_armed(&account->watch.timer.timer)) {
        arm_watch(account);
    }
    return owner;
}

void rb_mqtt_watch_note(struct rb_mqtt_account *account, struct rb_slice inbox)
{
    struct rb_mqtt_owner *owner = learn(account, inbox);
    if (owner != NULL) {
        owner->named = true;
        owner->settled = false;
    }
}

bool rb_mqtt_is_lost(const struct rb_mqtt_account *account, struct rb_slice inbox)
{
    const struct rb_mqtt_owner *owner = find_owner(account, inbox);
    return account->watch.leads && owner != NULL && owner->lost; /* invariant 1 */
}

/* Greetings */

static bool take_greeting(struct rb_account *of, void *ctx, const struct rb_msg *msg)
{
    (void)learn(ctx, msg->payload);
    return true;
}

void rb_mqtt_greet(struct rb_mqtt_account *account)
{
    const uint64_t now_ns = account->js.core->now_ns;
    if (now_ns >= account->greeting_ns && !rb_mqtt_is_alone(account->mqtt)) {
        account->greeting_ns = now_ns + tick_ns(account);
        (void)rb_account_publish(account->js.account, GREETINGS, RB_S(""), 0,
                                 rb_slice_text(account->js.inbox.name));
    }
}

/* Ticks */

static enum rb_mqtt_result told(void *item, const struct rb_mqtt_answer *answer)
{
    struct rb_mqtt_owner *owner = item;
    owner->asking = false;
    owner->doubts |= answer->result != RB_MQTT_DONE;
    return RB_MQTT_DONE;
}

static void begin_anew(struct rb_mqtt_account *account)
{
    uint32_t at = 0;
    for (struct rb_mqtt_owner *owner; (owner = rb_map_next(&account->watch.owners, &at)) != NULL;) {
        if (owner->missing_ns != 0 && !owner->settled) { /* invariant 2 */
            owner->missing_ns = account->js.core->now_ns;
            owner->lost = false;
        }
    }
}

static enum rb_mqtt_result described(void *item, const struct rb_mqtt_answer *answer)
{
    struct rb_mqtt_account *account = item;
    const struct rb_core *core = account->js.core;
    const json_t *leader = json_object_get(json_object_get(answer->document, "cluster"), "leader");
    account->watch.leads =
        answer->result == RB_MQTT_DONE && !answer->by_leaf &&
        (leader == NULL
             ? core->settings->cluster == NULL && core->options.info.jetstream
             : rb_slice_equal(rb_mqtt_json_text(leader), core->options.info.server_name));
    if (answer->result == RB_MQTT_DONE) {
        account->watch.wants_sweep = true;
        rb_mqtt_sweep_soon(account);
    } else {
        begin_anew(account);
    }
    return RB_MQTT_DONE;
}

static void look_at(struct rb_mqtt_owner *owner)
{
    struct rb_mqtt_account *account = owner->account;
    struct rb_mqtt_watch *watch = &account->watch;
    const uint64_t now_ns = account->js.core->now_ns, grace_ns = rb_mqtt_grace_ns(account->js.core);
    const struct rb_slice inbox = rb_slice_text(owner->inbox);
    if (!rb_account_has(account->js.account, inbox, RB_S(""))) {
        if (owner->missing_ns == 0) { /* invariant 3 */
            owner->missing_ns = now_ns;
            (void)rb_account_publish(account->js.account, GREETINGS, RB_S(""), 0, inbox);
        }
        owner->doubts |=
            now_ns >= owner->missing_ns + grace_ns / 2; /* another server may be ahead */
        if (!owner->lost && now_ns >= owner->missing_ns + grace_ns) {
            owner->lost = owner->named = true;
            watch->ask_ns = watch->pause_ns = 0;
        }
        return;
    }
    owner->missing_ns = 0;
    owner->lost = owner->settled = false;
    if (owner->doubts && !owner->asking) {
        owner->doubts = false;
        owner->asking = watch->wants_sweep = true; /* greetings may have been lost, too */
        rb_mqtt_sweep_soon(account);
        rb_mqtt_js_tell(
            &account->js, inbox, RB_S("0"), grace_ns,
            &(struct rb_mqtt_call){ .wait = &watch->requests, .item = owner, .answered = told });
    }
}

static void tick(struct rb_mqtt_timer *timer)
{
    struct rb_mqtt_account *account = RB_CONTAINER(timer, struct rb_mqtt_account, watch.timer);
    struct rb_mqtt_watch *watch = &account->watch;
    struct rb_core *core = account->js.core;
    struct rb_mqtt_owner *forgotten = NULL;
    bool asks = false;
    uint32_t at = 0;
    if (core->now_ns > watch->due_ns + 2 * tick_ns(account)) {
        begin_anew(account);
    }
    for (struct rb_mqtt_owner *owner; (owner = rb_map_next(&watch->owners, &at)) != NULL;) {
        look_at(owner);
        asks |= owner->lost && !owner->settled;
        if (owner->settled && !owner->asking && core->now_ns > owner->missing_ns + FORGET_NS) {
            forgotten = owner;
        }
    }
    if (forgotten != NULL) {
        (void)rb_map_remove(&watch->owners, rb_map_hash_of(&watch->owners, forgotten), forgotten);
        rb_free(core->budget, forgotten, sizeof(*forgotten));
    }
    if (asks && core->now_ns >= watch->ask_ns && !account->mqtt->stopping) {
        const uint64_t pause_ns = 4 * tick_ns(account) + watch->pause_ns;
        watch->pause_ns = pause_ns < RB_MQTT_SWEEP_MS * RB_MQTT_MS_NS ? pause_ns : watch->pause_ns;
        watch->ask_ns = core->now_ns + watch->pause_ns;
        rb_mqtt_js_ask(&account->js, "STREAM.INFO", RB_MQTT_SESSIONS, NULL, &(struct rb_out){ 0 },
                       &(struct rb_mqtt_call){
                           .wait = &watch->requests, .item = account, .answered = described });
    }
    if (watch->owners.count > 0) {
        arm_watch(account);
    }
}

/* Sweeps */

void rb_mqtt_watch_sweep(struct rb_mqtt_account *account, bool ended)
{
    uint32_t at = 0;
    for (struct rb_mqtt_owner *owner; (owner = rb_map_next(&account->watch.owners, &at)) != NULL;) {
        owner->settled |= ended && owner->lost && !owner->named;
        owner->named = false;
    }
}

/* Life */

static void watch_requests_done(struct rb_mqtt_wait *wait)
{
}

void rb_mqtt_watch_init(struct rb_mqtt_account *account)
{
    struct rb_mqtt_watch *watch = &account->watch;
    rb_map_init(&watch->owners, account->js.core->budget, OWNERS_MAX,
                RB_MAP_TEXT(struct rb_mqtt_owner, inbox));
    rb_mqtt_timer_init(&watch->timer, tick);
    watch->requests.done = watch_requests_done;
}

void rb_mqtt_watch_begin(struct rb_mqtt_account *account)
{
    struct rb_internal_sub *greetings = &account->watch.greetings;
    if (greetings->take == NULL && !rb_mqtt_is_alone(account->mqtt)) {
        *greetings = (struct rb_internal_sub){ .take = take_greeting, .ctx = account };
        if (rb_account_listen(account->js.account, GREETINGS, greetings) != RB_OK) {
            greetings->take = NULL; /* until the next sweep */
        }
    }
}

void rb_mqtt_watch_deinit(struct rb_mqtt_account *account)
{
    struct rb_mqtt_watch *watch = &account->watch;
    struct rb_core *core = account->js.core;
    uint32_t at = 0;
    for (struct rb_mqtt_owner *owner; (owner = rb_map_next(&watch->owners, &at)) != NULL;) {
        rb_free(core->budget, owner, sizeof(*owner));
    }
    rb_map_deinit(&watch->owners);
    rb_wheel_disarm(&core->wheel, &watch->timer.timer);
    if (watch->greetings.take != NULL) {
        rb_account_unlisten(account->js.account, &watch->greetings);
    }
}
