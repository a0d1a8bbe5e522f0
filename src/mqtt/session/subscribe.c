/* subscribe.c - a session's subscriptions. Each is one of the core, which brings the messages of QoS 0,
 * and from QoS 1 on has a consumer for the others. One whose QoS is lowered to 0 keeps that for its
 * backlog. */
#include "mqtt/session/session.h"

#include "base/steps.h"
#include "core/client/shared.h"
#include "mqtt/wire/topic.h"
#include "proto/subject.h"

#define PARENT_MARK RB_S(" fwc")
#define GROUP_MARK RB_S(" /")
#define SID_MAX (RB_MQTT_SUBJECT_MAX + 300)
/* Of the subscriptions in a record, which a shard reads in one step. Each counts for more than its
 * bytes, since short ones take as long. */
#define RECORD_BYTES_MAX (512u << 10)

static uint64_t sub_hash(const void *item)
{
    return ((const struct rb_mqtt_sub *)item)->hash;
}

static bool sub_equal(const void *item, struct rb_slice key)
{
    return rb_slice_equal(((const struct rb_mqtt_sub *)item)->sid, key);
}

void rb_mqtt_subs_init(struct rb_mqtt_session *session)
{
    rb_map_init(&session->subs, rb_mqtt_budget(session), 0, RB_MAP_BY(sub_equal, sub_hash));
    rb_list_init(&session->sub_list);
    rb_list_init(&session->loading);
    rb_list_init(&session->changing);
    session->sub_at = &session->sub_list;
}

struct rb_mqtt_sub *rb_mqtt_sub_find(const struct rb_mqtt_session *session, struct rb_slice sid)
{
    return rb_map_find(&session->subs, rb_slice_hash(sid), sid);
}

/** One of the two subscriptions of a filter. */
struct name {
    struct rb_slice subject, group;
    bool parent;
};

/* False: the filter has only one. */
static bool parent_of(const struct name *name, struct name *ret_parent)
{
    const struct rb_slice subject = name->subject;
    if (name->parent || subject.len < 3 || memcmp(subject.ptr + subject.len - 2, ".>", 2) != 0) {
        return false;
    }
    *ret_parent = (struct name){ rb_slice_of(subject.ptr, subject.len - 2), name->group, true };
    return true;
}

static struct rb_slice sid_of(const struct name *name, uint8_t out[SID_MAX])
{
    struct rb_writer writer = rb_writer_over(out, SID_MAX);
    rb_write_slice(&writer, name->subject);
    rb_write_slice(&writer, name->parent ? PARENT_MARK : RB_S(""));
    rb_write_slice(&writer, name->group.len > 0 ? GROUP_MARK : RB_S(""));
    rb_write_slice(&writer, name->group);
    rb_assert(writer.ok);
    return rb_slice_of(out, rb_writer_len(&writer));
}

static struct rb_mqtt_sub *find_sub(const struct rb_mqtt_session *session, const struct name *name)
{
    uint8_t sid[SID_MAX];
    return rb_mqtt_sub_find(session, sid_of(name, sid));
}

static uint32_t record_bytes(const struct rb_mqtt_sub *sub)
{
    const size_t len = sub->sid.len;
    if (rb_mqtt_sub_qos(sub) > 0 || sub->consumer != NULL) {
        return (uint32_t)(3 * len + 160);
    }
    return sub->session->expiry_s == 0
               ? 0
               : (uint32_t)(len + 20 + (sub->options != 0 || sub->id != 0 ? len + 16 : 0));
}

static struct rb_mqtt_sub *add(struct rb_mqtt_session *session, const struct name *name)
{
    uint8_t bytes[SID_MAX];
    const struct rb_slice sid = sid_of(name, bytes);
    struct rb_mqtt_sub *sub = rb_alloc(rb_mqtt_budget(session), sizeof(*sub) + sid.len);
    if (sub == NULL) {
        return NULL;
    }
    sub->sid = rb_slice_of(memcpy(sub + 1, sid.ptr, sid.len), sid.len);
    sub->hash = rb_slice_hash(sid);
    if (rb_map_insert(&session->subs, sub_hash(sub), sub) != RB_OK) {
        rb_free(rb_mqtt_budget(session), sub, sizeof(*sub) + sid.len);
        return NULL;
    }
    sub->session = session;
    sub->subject = rb_slice_of(sub->sid.ptr, name->subject.len);
    sub->group = rb_slice_of(sub->sid.ptr + sid.len - name->group.len, name->group.len);
    sub->parent = name->parent;
    rb_list_init(&sub->loading_link);
    rb_list_init(&sub->backlog_link);
    rb_list_init(&sub->retained);
    rb_list_init(&sub->queue);
    rb_list_append(&session->sub_list, &sub->link);
    return sub;
}

void rb_mqtt_sub_set_options(struct rb_mqtt_sub *sub, uint8_t options, uint32_t id)
{
    struct rb_mqtt_session *session = sub->session;
    session->no_local_count -= (sub->options & RB_MQTT_O_NO_LOCAL) != 0;
    session->no_local_count += (options & RB_MQTT_O_NO_LOCAL) != 0;
    sub->options = options & (RB_MQTT_O_QOS | RB_MQTT_O_NO_LOCAL | RB_MQTT_O_RETAIN_AS_PUBLISHED);
    sub->id = id;
    session->record_bytes -= sub->record_bytes;
    sub->record_bytes = record_bytes(sub);
    session->record_bytes += sub->record_bytes;
}

static struct rb_sub *core_sub_of(const struct rb_mqtt_sub *sub)
{
    const struct rb_mqtt_session *session = sub->session;
    return rb_mqtt_is_open(session) ? rb_map_find(&session->conn->subs, sub_hash(sub), sub->sid)
                                    : NULL;
}

uint32_t rb_mqtt_sub_remove(struct rb_mqtt_sub *sub)
{
    struct rb_mqtt_session *session = sub->session;
    struct rb_sub *core_sub = core_sub_of(sub);
    if (core_sub != NULL) {
        struct rb_conn *conn = session->conn;
        rb_conn_unsubscribe(conn, core_sub);
        rb_conn_count_change(conn);
    }
    session->dirty |= sub->record_bytes > 0;
    rb_mqtt_consumer_drop(sub->consumer);
    const uint32_t steps = rb_mqtt_sub_drop_deliveries(sub, true);
    rb_mqtt_sub_set_options(sub, 0, 0);
    session->record_bytes -= sub->record_bytes;
    if (session->sub_at == &sub->link) {
        session->sub_at = sub->link.next;
    }
    rb_list_remove(&sub->link);
    rb_list_remove(&sub->loading_link);
    (void)rb_map_remove(&session->subs, sub_hash(sub), sub);
    rb_free(rb_mqtt_budget(session), sub, sizeof(*sub) + sub->sid.len);
    return steps;
}

/* True: the session had the filter. */
static bool remove_filter(struct rb_mqtt_session *session, const struct name *name)
{
    struct name parent;
    struct rb_mqtt_sub *subs[] = { find_sub(session, name),
                                   parent_of(name, &parent) ? find_sub(session, &parent) : NULL };
    const bool had = subs[0] != NULL;
    for (size_t i = 0; i < 2; i++) {
        if (subs[i] != NULL) {
            (void)rb_mqtt_sub_remove(subs[i]);
        }
    }
    return had;
}

void rb_mqtt_sub_refuse(struct rb_mqtt_sub *sub, uint8_t code)
{
    struct rb_mqtt_session *session = sub->session;
    uint8_t bytes[SID_MAX + 2];
    if (session->job != NULL && sub->job_number == session->job_count) {
        session->job->codes[sub->code_index] = code;
    }
    struct rb_writer writer = rb_writer_over(bytes, sizeof(bytes));
    rb_write_slice(&writer, sub->subject);
    rb_write_slice(&writer, sub->parent ? RB_S(".>") : RB_S(""));
    const struct name name = { .subject = rb_slice_of(bytes, rb_writer_len(&writer)),
                               .group = rb_slice_of(writer.at, sub->group.len) };
    rb_write_slice(&writer, sub->group);
    (void)remove_filter(session, &name);
}

/* Makes the core's subscription and the consumer fit the options. */
static uint8_t attach(struct rb_mqtt_sub *sub)
{
    static const uint8_t codes[] = { [RB_SUBSCRIBED] = RB_MQTT_SUCCESS,
                                     [RB_SUBSCRIBE_DENIED] = RB_MQTT_NOT_AUTHORIZED,
                                     [RB_SUBSCRIBE_INVALID] = RB_MQTT_BAD_FILTER,
                                     [RB_SUBSCRIBE_FULL] = RB_MQTT_QUOTA_EXCEEDED };
    struct rb_mqtt_session *session = sub->session;
    if (core_sub_of(sub) == NULL) {
        const struct rb_op op = { .subject = sub->subject, .queue = sub->group, .sid = sub->sid };
        const uint8_t code = codes[rb_client_subscribe(session->conn, &op)];
        rb_conn_count_change(session->conn);
        if (code != RB_MQTT_SUCCESS) {
            return code;
        }
    }
    struct rb_sub *core_sub = core_sub_of(sub);
    if (core_sub != NULL && (sub->options != 0 || sub->consumer != NULL || sub->group.len > 0 ||
                             rb_mqtt_sub_is_wide(sub))) {
        core_sub->flags |= RB_SUB_SELECTS;
    }
    if (rb_mqtt_sub_qos(sub) > 0 && sub->consumer == NULL) {
        session->dirty = true;
        if (rb_mqtt_consumer_add(session, sub, RB_S(""),
                                 sub->group.len > 0 ? sub->subject : RB_S("")) == NULL) {
            return RB_MQTT_QUOTA_EXCEEDED;
        }
    }
    return RB_MQTT_SUCCESS;
}

/* Of a record */

bool rb_mqtt_sub_restore(struct rb_mqtt_session *session, struct rb_slice sid, uint8_t qos)
{
    struct name names[2] = { { .group = sid } };
    (void)rb_slice_next_part(&names[0].group, ' ', &names[0].subject);
    const struct rb_slice group = names[0].group;
    if (group.len > 0) {
        names[0].group = rb_slice_of(group.ptr + 1, group.len - 1);
    }
    if (sid.len > RB_MQTT_SUBJECT_MAX + 256 || !rb_subject_valid(names[0].subject) ||
        rb_slice_starts(sid, RB_S("$MQTT.")) || (group.len > 0 && !rb_subject_valid(group)) ||
        find_sub(session, &names[0]) != NULL) {
        return true;
    }
    const size_t count = parent_of(&names[0], &names[1]) ? 2 : 1;
    for (size_t i = 0; i < count; i++) {
        struct rb_mqtt_sub *sub = add(session, &names[i]);
        if (sub == NULL) {
            return false;
        }
        rb_mqtt_sub_set_options(sub, qos, 0);
        sub->resend_seq[false] = UINT64_MAX >> 1;
        sub->consumes = qos > 0;
    }
    return true;
}

void rb_mqtt_sub_resume(struct rb_mqtt_sub *sub)
{
    const uint8_t code = attach(sub);
    if (code == RB_MQTT_NOT_AUTHORIZED || code == RB_MQTT_BAD_FILTER) {
        rb_mqtt_sub_refuse(sub, code);
    } else if (code != RB_MQTT_SUCCESS) {
        rb_mqtt_fail(sub->session, code, RB_CLOSE_MAX_SUBS, "session not resumed",
                     "maximum subscriptions exceeded");
    } else if (sub->retained_seq != 0) {
        rb_mqtt_retained_want(sub, sub->retained_seq);
    }
}

/* SUBSCRIBE and UNSUBSCRIBE */

static uint8_t subscribe_one(struct rb_mqtt_session *session, const struct name *name,
                             uint8_t options)
{
    const struct rb_mqtt_job *job = session->job;
    struct rb_mqtt_sub *sub = find_sub(session, name);
    const bool is_new = sub == NULL;
    if (is_new && (sub = add(session, name)) == NULL) {
        return RB_MQTT_QUOTA_EXCEEDED;
    }
    const uint8_t options_before = sub->options;
    const uint32_t id_before = sub->id, bytes_before = sub->record_bytes;
    rb_mqtt_sub_set_options(sub, options, job->subscription_id);
    if (sub->record_bytes > bytes_before && session->record_bytes > RECORD_BYTES_MAX) {
        if (rb_core_may_log(session->mqtt->core, &session->mqtt->core->err_limit)) {
            rb_conn_log(session->conn, RB_LOG_ERR,
                        "MQTT subscription refused: the session's record would exceed %u bytes",
                        RECORD_BYTES_MAX);
        }
        return RB_MQTT_QUOTA_EXCEEDED;
    }
    session->dirty |=
        session->expiry_s > 0 && (is_new || sub->options != options_before || sub->id != id_before);
    sub->job_number = session->job_count;
    sub->code_index = job->done_count;
    sub->consumes |= is_new && rb_mqtt_sub_qos(sub) > 0;
    if (name->group.len == 0 && (options & RB_MQTT_O_NO_RETAINED) == 0 &&
        (is_new || (options & RB_MQTT_O_RETAINED_IF_NEW) == 0)) {
        sub->resend_seq[true] = 0;
        rb_mqtt_retained_want(sub, 1);
    }
    return attach(sub);
}

static uint8_t subscribe(struct rb_mqtt_session *session, const struct name *name, uint8_t options)
{
    struct name parent;
    if (rb_slice_starts(name->subject, RB_S("$MQTT."))) {
        return RB_MQTT_NOT_AUTHORIZED;
    }
    if (session->bridge) { /* else its messages would return to it, and lose their retain flag */
        options |= RB_MQTT_O_RETAIN_AS_PUBLISHED | (name->group.len == 0 ? RB_MQTT_O_NO_LOCAL : 0);
    }
    /* A message of QoS 2 would be bound to one member, and wait for it while others are there. */
    if ((options & RB_MQTT_O_QOS) == 2 &&
        (name->group.len > 0 || rb_mqtt_options(session->mqtt->core)->downgrade_qos2)) {
        options--;
    }
    uint8_t code = subscribe_one(session, name, options);
    if (code == RB_MQTT_SUCCESS && parent_of(name, &parent)) {
        code = subscribe_one(session, &parent, options);
    }
    if (code != RB_MQTT_SUCCESS) {
        (void)remove_filter(session, name);
        return code;
    }
    return options & RB_MQTT_O_QOS;
}

void rb_mqtt_job_begin(struct rb_mqtt_session *session, const struct rb_mqtt_packet *packet)
{
    const size_t bytes = sizeof(struct rb_mqtt_job) + packet->filter_count + packet->payload.len;
    struct rb_mqtt_job *job = rb_alloc(rb_mqtt_budget(session), bytes);
    if (job == NULL) {
        rb_mqtt_fail_memory(session);
        return;
    }
    job->bytes = bytes;
    job->type = packet->type;
    job->id = packet->id;
    job->subscription_id = packet->properties.subscription_id;
    job->filters = rb_slice_of(
        memcpy(job->codes + packet->filter_count, packet->payload.ptr, packet->payload.len),
        packet->payload.len);
    session->job = job;
    session->job_count++;
    rb_mqtt_review_pause(session);
    rb_mqtt_wake(session);
}

void rb_mqtt_job_step(struct rb_mqtt_session *session)
{
    struct rb_mqtt_job *job = session->job;
    const bool subscribes = job->type == RB_MQTT_SUBSCRIBE;
    uint8_t subject[RB_MQTT_SUBJECT_MAX], options = 0;
    struct rb_slice filter = RB_S("");
    struct name name = { .parent = false };
    (void)rb_mqtt_filter_next(&job->filters, &filter, subscribes ? &options : NULL);
    if (rb_mqtt_take_group(&filter, &name.group)) {
        name.subject = rb_mqtt_subject_of(filter, true, subject);
    }
    const uint8_t code = name.subject.len == 0           ? RB_MQTT_BAD_FILTER
                         : subscribes                    ? subscribe(session, &name, options)
                         : remove_filter(session, &name) ? RB_MQTT_SUCCESS
                                                         : RB_MQTT_NO_SUBSCRIPTION;
    job->codes[job->done_count++] = code;
}

void rb_mqtt_job_end(struct rb_mqtt_session *session)
{
    struct rb_mqtt_job *job = session->job;
    if (job != NULL) {
        rb_mqtt_write_suback(session, job);
        rb_free(rb_mqtt_budget(session), job, job->bytes);
        session->job = NULL;
    }
}
