/* latency_remote.c - see latency_remote.h.
 *
 * Unanswered requests are dropped: the oldest when there are NOTED_MAX, and those older than
 * KEPT_NS.
 */
#include "core/deliver/latency_remote.h"

#include <stdio.h>

#include "core/conn/conn.h"
#include "core/deliver/deliver.h"
#include "json/write.h"
#include "proto/node_hash.h"
#include "proto/subject.h"

#define NOTED_MAX 4096
#define KEPT_NS (120 * UINT64_C(1000000000))
#define REPLY_MAX 128 /* longer reply subjects are not this server's */
#define PART_MAX 8192

struct noted {
    struct rb_list link; /* oldest first */
    uint64_t at_ns, at_wall_ns;
    uint32_t reply_len;
    uint8_t reply[REPLY_MAX];
};

struct rb_far_requests {
    struct rb_map map;
    struct rb_list list;
};

static struct rb_slice noted_reply(const struct noted *noted)
{
    return rb_slice_of(noted->reply, noted->reply_len);
}

static bool noted_equal(const void *item, struct rb_slice key)
{
    return rb_slice_equal(noted_reply(item), key);
}

static uint64_t noted_hash(const void *item)
{
    return rb_slice_hash(noted_reply(item));
}

static void forget(struct rb_core *core, struct noted *noted)
{
    (void)rb_map_remove(&core->far_requests->map, noted_hash(noted), noted);
    rb_list_remove(&noted->link);
    rb_free(core->budget, noted, sizeof(*noted));
}

static void forget_old(struct rb_core *core)
{
    struct rb_far_requests *requests = core->far_requests;
    while (!rb_list_empty(&requests->list)) {
        struct noted *oldest = RB_CONTAINER(requests->list.next, struct noted, link);
        if (requests->map.count < NOTED_MAX && core->now_ns - oldest->at_ns < KEPT_NS) {
            break;
        }
        forget(core, oldest);
    }
}

static struct rb_far_requests *need_requests(struct rb_core *core)
{
    if (core->far_requests == NULL) {
        core->far_requests = rb_alloc(core->budget, sizeof(*core->far_requests));
        if (core->far_requests != NULL) {
            rb_map_init(&core->far_requests->map, core->budget, NOTED_MAX,
                        RB_MAP_BY(noted_equal, noted_hash));
            rb_list_init(&core->far_requests->list);
        }
    }
    return core->far_requests;
}

void rb_far_request_note(struct rb_account *account, struct rb_slice reply)
{
    struct rb_core *core = account->core;
    struct rb_far_requests *requests = need_requests(core);
    if (requests == NULL || reply.len > REPLY_MAX) {
        return;
    }
    forget_old(core);
    if (rb_map_find(&requests->map, rb_slice_hash(reply), reply) != NULL) {
        return;
    }
    struct noted *noted = rb_alloc(core->budget, sizeof(*noted));
    if (noted == NULL) {
        return;
    }
    noted->at_ns = core->now_ns;
    noted->at_wall_ns = core->env->wall_ns(core->env->ctx);
    noted->reply_len = (uint32_t)reply.len;
    memcpy(noted->reply, reply.ptr, reply.len);
    if (rb_map_insert(&requests->map, noted_hash(noted), noted) != RB_OK) {
        rb_free(core->budget, noted, sizeof(*noted));
        return;
    }
    rb_list_append(&requests->list, &noted->link);
}

/* Returns the token before the last one: the hash of the requestor's server. */
static struct rb_slice asker_of(struct rb_slice subject)
{
    struct rb_slice before = { NULL, 0 }, last = { NULL, 0 };
    struct rb_tokens tokens = rb_tokens_over(subject);
    for (struct rb_slice token; rb_tokens_next(&tokens, &token);) {
        before = last;
        last = token;
    }
    return before;
}

/* Writes the responder's part in nats-server's format. */
static size_t write_part(const struct rb_account *account, const struct noted *noted,
                         struct rb_slice responder, uint64_t passed_ns, uint8_t *out, size_t cap)
{
    struct rb_out w = rb_out_over(out, cap);
    uint64_t rtt_ns = rb_latency_rtt(responder);
    uint64_t service_ns = passed_ns > rtt_ns ? passed_ns - rtt_ns : 0;
    rb_json_object(&w);
    rb_json_set_string(&w, "account", account->name);
    rb_json_set_string(&w, "req_id", noted_reply(noted));
    rb_json_set_object(&w, "m2");
    rb_json_set_uint(&w, "status", 200);
    rb_json_key(&w, "responder");
    rb_out_put(&w, responder);
    rb_json_set_time(&w, "start", noted->at_wall_ns);
    rb_json_set_uint(&w, "service", service_ns);
    rb_json_set_uint(&w, "system", 0);
    rb_json_set_uint(&w, "total", service_ns + rtt_ns);
    rb_json_object_end(&w);
    rb_json_object_end(&w);
    return w.failed ? 0 : w.len;
}

/* Reads the number behind "rtt": in a client info document. */
uint64_t rb_latency_rtt(struct rb_slice info)
{
    static const char key[] = "\"rtt\":";
    uint64_t value = 0;
    for (size_t i = 0; i + sizeof(key) - 1 <= info.len; i++) {
        if (memcmp(info.ptr + i, key, sizeof(key) - 1) != 0) {
            continue;
        }
        for (i += sizeof(key) - 1; i < info.len && info.ptr[i] >= '0' && info.ptr[i] <= '9'; i++) {
            value = value * 10 + (uint64_t)(info.ptr[i] - '0');
        }
        break;
    }
    return value;
}

void rb_far_request_answered(struct rb_account *account, struct rb_slice subject,
                             struct rb_slice responder)
{
    struct rb_core *core = account->core;
    struct rb_account *system = rb_account_system(core);
    struct noted *noted =
        core->far_requests == NULL || responder.len == 0
            ? NULL
            : rb_map_find(&core->far_requests->map, rb_slice_hash(subject), subject);
    if (noted == NULL) {
        return;
    }
    uint8_t part[PART_MAX];
    char to[64];
    struct rb_slice asker = asker_of(subject);
    uint64_t passed_ns = rb_env_now(core->env) - noted->at_ns;
    size_t len = write_part(account, noted, responder, passed_ns, part, sizeof(part));
    forget(core, noted);
    if (system != NULL && len > 0 && asker.len == RB_NODE_HASH_LEN) {
        (void)snprintf(to, sizeof(to), "$SYS.LATENCY.M2.%.*s", RB_S_ARG(asker));
        (void)rb_account_publish(system, rb_slice_text(to), RB_S(""), 0, rb_slice_of(part, len));
    }
}

void rb_far_requests_deinit(struct rb_core *core)
{
    struct rb_far_requests *requests = core->far_requests;
    if (requests == NULL) {
        return;
    }
    while (!rb_list_empty(&requests->list)) {
        forget(core, RB_CONTAINER(requests->list.next, struct noted, link));
    }
    rb_map_deinit(&requests->map);
    rb_free(core->budget, requests, sizeof(*requests));
    core->far_requests = NULL;
}
