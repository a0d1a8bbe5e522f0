/* streams.c - makes an account's streams, and gives those of nats-server the settings that they lack.
 *
 *   INFO --missing--> CREATE
 *      `--a setting is missing--> UPDATE
 */
#include "mqtt/js/js.h"

#include <stdlib.h>

#include "core/account/domain.h"
#include "core/deliver/extension.h"
#include "proto/mqtt_order.h"

#define REPLICAS_DEFAULT_MAX 3
#define READ_AFTER_WRITE "ringbus.read_after_write"

static const struct needs {
    bool made;     /* if it is missing */
    bool interest; /* its retention; otherwise it keeps one message for each subject */
    bool read;     /* by direct gets, which must see all that was acknowledged */
    bool expires;  /* its messages have lifetimes */
} needs[RB_MQTT_STREAM_COUNT] = {
    [RB_MQTT_SESSIONS] = { .made = true, .read = true, .expires = true },
    [RB_MQTT_MESSAGES] = { .made = true, .interest = true, .expires = true },
    [RB_MQTT_HELD] = { .made = true, .read = true },
    [RB_MQTT_RETAINED] = { .made = true, .read = true, .expires = true },
    [RB_MQTT_PUBRELS] = { .read = true },
};

/* Only the meta leader can say that a stream is missing, and an edge may be cut off from it. */
static struct rb_mqtt_wait *wait_of(const struct rb_mqtt_check *check)
{
    return needs[check->stream].made ? &check->js->checking : &check->js->checking_optional;
}

static void optional_checked(struct rb_mqtt_wait *wait)
{
    wait->result = RB_MQTT_DONE;
}

/* Between hub and edge the API's answers take the system account's link, which may end at another server. */
static void note_place(const struct rb_mqtt_check *check, const struct rb_mqtt_answer *answer)
{
    const struct rb_core *const core = check->js->core;
    const struct rb_slice cluster =
        rb_mqtt_json_text(json_object_get(json_object_get(answer->document, "cluster"), "name"));
    if (answer->result == RB_MQTT_DONE) {
        check->js->unfenced |= !json_is_true(json_object_get(answer->document, RB_MQTT_FENCED));
        check->js->by_leaf[check->stream] =
            answer->by_leaf || (cluster.len > 0 && !rb_extension_is_near(core, cluster));
    }
}

/* Without the option: a replica on each server that this one knows of. Some of them may have no
 * JetStream; after a refusal only the configured routes count, as in nats-server. */
static uint32_t replicas_of(const struct rb_mqtt_js *js)
{
    const struct rb_core *core = js->core;
    const uint32_t given = rb_mqtt_options(core)->stream_replicas;
    const bool of_hub = js->far && rb_domain_is_open(js->account);
    if (given > 0 || !core->options.info.jetstream || js->remote || of_hub) {
        return given > 0 ? given : 1;
    }
    const uint32_t routes = core->settings->route_count;
    const uint32_t known =
        1 + (js->few_replicas ? 0 : (uint32_t)__builtin_popcountll(core->cluster.live));
    const uint32_t count = routes > known ? routes : known;
    return count < REPLICAS_DEFAULT_MAX ? count : REPLICAS_DEFAULT_MAX;
}

static enum rb_mqtt_result created(void *item, const struct rb_mqtt_answer *answer)
{
    const struct rb_mqtt_check *check = item;
    check->js->few_replicas |= answer->error == RB_MQTT_E_NO_PEERS;
    note_place(check, answer);
    return answer->result;
}

static void create(struct rb_mqtt_check *check)
{
    struct rb_mqtt_js *js = check->js;
    const struct needs *need = &needs[check->stream];
    struct rb_out body = { .budget = js->core->budget };
    rb_json_object(&body);
    rb_json_set_text(&body, "name", rb_mqtt_stream_name(check->stream));
    if (need->interest) {
        rb_json_set_text(&body, "retention", "interest");
    } else {
        rb_json_set_uint(&body, "max_msgs_per_subject", 1);
    }
    rb_json_set_uint(&body, "num_replicas", replicas_of(js));
    if (need->read) {
        rb_json_set_bool(&body, "allow_direct", true);
        rb_json_set_object(&body, "metadata");
        rb_json_set_text(&body, READ_AFTER_WRITE, "true");
        rb_json_object_end(&body);
    }
    rb_json_opt_bool(&body, "allow_msg_ttl", need->expires);
    rb_json_set_array(&body, "subjects");
    rb_mqtt_js_put_subject(js, &body, check->stream, RB_S(">"));
    rb_json_array_end(&body);
    rb_json_object_end(&body);
    rb_mqtt_js_ask(
        js, "STREAM.CREATE", check->stream, NULL, &body,
        &(struct rb_mqtt_call){ .wait = &js->checking, .item = check, .answered = created });
}

/* True: it was not so. */
static bool set_member(json_t *object, const char *key, json_t *value)
{
    const bool differs = !json_equal(json_object_get(object, key), value);
    (void)json_object_set_new(object, key, value);
    return differs;
}

static void update(const struct rb_mqtt_check *check, json_t *config)
{
    struct rb_mqtt_js *js = check->js;
    const struct needs *need = &needs[check->stream];
    bool changed = need->expires && set_member(config, "allow_msg_ttl", json_true());
    if (need->read) {
        if (!json_is_object(json_object_get(config, "metadata"))) {
            (void)set_member(config, "metadata", json_object());
        }
        changed |= set_member(config, "allow_direct", json_true());
        changed |=
            set_member(json_object_get(config, "metadata"), READ_AFTER_WRITE, json_string("true"));
    }
    if (changed) {
        char *text = json_dumps(config, JSON_COMPACT);
        struct rb_out body = { .budget = js->core->budget, .failed = text == NULL };
        rb_out_put(&body, rb_slice_text(text));
        free(text);
        rb_mqtt_js_ask(js, "STREAM.UPDATE", check->stream, NULL, &body,
                       &(struct rb_mqtt_call){ .wait = wait_of(check) });
    }
}

static void compare_replicas(const struct rb_mqtt_check *check, const json_t *config)
{
    struct rb_mqtt_js *js = check->js;
    const uint32_t given = rb_mqtt_options(js->core)->stream_replicas;
    const uint64_t count = rb_mqtt_json_number(json_object_get(config, "num_replicas"));
    if (given > 0 && count != given && !js->warned) {
        js->warned = true;
        rb_log_wrn(js->core->log,
                   "MQTT stream replicas mismatch: current is %llu but configuration is %u for "
                   "'%.*s > %s'",
                   (unsigned long long)count, given, RB_S_ARG(js->account->name),
                   rb_mqtt_stream_name(check->stream));
    }
}

static enum rb_mqtt_result described(void *item, const struct rb_mqtt_answer *answer)
{
    struct rb_mqtt_check *check = item;
    note_place(check, answer);
    if (answer->result == RB_MQTT_DONE) {
        json_t *config = json_object_get(answer->document, "config");
        compare_replicas(check, config);
        update(check, config);
    } else if (answer->error != RB_MQTT_E_NO_STREAM) {
        return answer->result;
    } else if (needs[check->stream].made) {
        create(check);
    }
    return RB_MQTT_DONE;
}

void rb_mqtt_js_check(struct rb_mqtt_js *js)
{
    if (js->checking.count > 0) {
        return;
    }
    js->checking.result = RB_MQTT_DONE;
    js->checking_optional.done = optional_checked;
    rb_mqtt_wait_hold(&js->checking);
    for (uint32_t i = 0; i < RB_MQTT_STREAM_COUNT; i++) {
        struct rb_mqtt_check *check = &js->checks[i];
        *check = (struct rb_mqtt_check){ js, (enum rb_mqtt_stream)i };
        if (!needs[i].made && js->checking_optional.count > 0) {
            continue;
        }
        rb_mqtt_js_ask(
            js, "STREAM.INFO", check->stream, NULL, &(struct rb_out){ 0 },
            &(struct rb_mqtt_call){
                .wait = wait_of(check), .item = check, .answered = described, .probes = true });
    }
    rb_mqtt_wait_release(&js->checking, RB_MQTT_DONE);
}
