/* services.c - the queue and the thread of services.h, and the return of an answer to its shard. */
#include "server/system/services.h"

#include <pthread.h>
#include <stdlib.h>
#include <zlib.h>

#include "base/thread.h"
#include "core/deliver/deliver.h"
#include "server/monitor/source.h"
#include "server/node/node.h"
#include "server/resolver/resolver.h"
#include "server/shard/shard.h"
#include "server/system/events_inside.h"

struct rb_services {
    struct rb_answerer answerer;
    struct rb_resolver *resolver; /* NULL: no operator mode */
    pthread_mutex_t lock;
    pthread_cond_t changed;
    pthread_t thread;
    bool running, stopping;
    struct rb_request *head, *tail;
    uint32_t count;
};

/* Requests */

struct rb_request *rb_request_create(struct rb_slice account, struct rb_slice reply,
                                     struct rb_slice body)
{
    size_t bytes = account.len + reply.len + body.len;
    struct rb_request *request = calloc(1, sizeof(*request) + bytes);
    if (request == NULL) {
        return NULL;
    }
    struct rb_writer out = rb_writer_over(request + 1, bytes);
    const struct rb_slice from[] = { account, reply, body };
    struct rb_slice *into[] = { &request->account, &request->reply, &request->body };
    for (int i = 0; i < 3; i++) {
        *into[i] = rb_slice_of(out.at, from[i].len);
        rb_write_slice(&out, from[i]);
    }
    return request;
}

enum rb_encoding rb_request_encoding(struct rb_slice headers)
{
    return rb_header_encoding(headers.len == 0 ? headers
                                               : rb_header_get(headers, RB_S("Accept-Encoding")));
}

/* Answers */

/* An answer on its way to a shard. */
struct reply_task {
    struct rb_task task;
    uint32_t account, header_len;
    struct rb_out payload;
    size_t subject_len;
    uint8_t subject[];
};

static void free_reply(struct reply_task *reply)
{
    rb_out_deinit(&reply->payload);
    free(reply);
}

static void publish_reply(struct rb_shard *shard, struct rb_task *task)
{
    struct reply_task *reply = RB_CONTAINER(task, struct reply_task, task);
    struct rb_account *account = rb_account_get(rb_shard_core(shard), reply->account);
    if (account != NULL) {
        (void)rb_account_publish(account, rb_slice_of(reply->subject, reply->subject_len), RB_S(""),
                                 reply->header_len, rb_out_slice(&reply->payload));
    }
    free_reply(reply);
}

bool rb_gzip(struct rb_slice in, struct rb_out *out)
{
    z_stream z = { 0 };
    if (in.len > UINT32_MAX || deflateInit2(&z, Z_DEFAULT_COMPRESSION, Z_DEFLATED, 15 + 16, 8,
                                            Z_DEFAULT_STRATEGY) != Z_OK) {
        return false;
    }
    bool done = false;
    if (rb_out_reserve(out, deflateBound(&z, in.len))) {
        z.next_in = (uint8_t *)(uintptr_t)in.ptr;
        z.avail_in = (uInt)in.len;
        z.next_out = out->bytes;
        z.avail_out = (uInt)(out->cap - 1);
        done = deflate(&z, Z_FINISH) == Z_STREAM_END;
        out->len = z.total_out;
    }
    (void)deflateEnd(&z);
    return done;
}

/* Encodes `body`, and puts headers before it, as far as there is memory. Returns their length. */
static uint32_t encode_answer(enum rb_encoding encoding, struct rb_out *body)
{
    struct rb_slice headers = RB_S("NATS/1.0\r\nContent-Encoding: identity\r\n\r\n");
    struct rb_out packed = { .budget = body->budget, .max = RB_ANSWER_BYTES_MAX };
    if (encoding == RB_ENCODING_GZIP && rb_gzip(rb_out_slice(body), &packed) &&
        rb_out_reserve(&packed, headers.len)) {
        headers = RB_S("NATS/1.0\r\nContent-Encoding: gzip\r\n\r\n");
        rb_out_deinit(body);
        *body = packed;
    } else {
        rb_out_deinit(&packed);
    }
    if (encoding == RB_ENCODING_NONE || !rb_out_reserve(body, headers.len)) {
        return 0;
    }
    memmove(body->bytes + headers.len, body->bytes, body->len);
    memcpy(body->bytes, headers.ptr, headers.len);
    body->len += headers.len;
    return (uint32_t)headers.len;
}

/* May take `body`, which its budget then counts until a shard has published it. */
static void send_answer(struct rb_services *services, const struct rb_request *request,
                        struct rb_out *body)
{
    struct reply_task *const reply = malloc(sizeof(*reply) + request->reply.len);
    if (reply == NULL) {
        return;
    }
    const uint32_t header_len = encode_answer(request->encoding, body);
    *reply = (struct reply_task){ .task = { .run = publish_reply },
                                  .account = request->reply_account,
                                  .header_len = header_len,
                                  .payload = *body,
                                  .subject_len = request->reply.len };
    *body = (struct rb_out){ 0 };
    memcpy(reply->subject, request->reply.ptr, request->reply.len);
    if (!rb_node_post(services->answerer.node, request->home, &reply->task)) {
        free_reply(reply);
    }
}

/* The thread */

static struct rb_request *take_request(struct rb_services *services)
{
    pthread_mutex_lock(&services->lock);
    while (services->head == NULL && !services->stopping) {
        pthread_cond_wait(&services->changed, &services->lock);
    }
    struct rb_request *request = services->stopping ? NULL : services->head;
    if (request != NULL) {
        services->head = request->next;
        services->count--;
    }
    pthread_mutex_unlock(&services->lock);
    return request;
}

static void *services_main(void *arg)
{
    struct rb_services *services = arg;
    (void)pthread_setname_np(pthread_self(), "services");
    for (struct rb_request *request; (request = take_request(services)) != NULL;) {
        struct rb_out text = { .max = RB_ANSWER_BYTES_MAX };
        if (rb_services_answer(&services->answerer, request, &text)) {
            send_answer(services, request, &text);
        }
        rb_out_deinit(&text);
        free(request);
    }
    return NULL;
}

enum rb_err rb_services_submit(struct rb_services *services, struct rb_request *request)
{
    pthread_mutex_lock(&services->lock);
    bool accepted = !services->stopping && services->count < RB_SERVICES_QUEUE_MAX;
    const enum rb_err refusal = accepted ? RB_ERR_LIMIT : RB_ERR_FULL;
    if (accepted && !services->running) {
        accepted = services->running = rb_thread_start(&services->thread, services_main, services);
        if (!accepted) {
            rb_thread_refused(rb_node_shortages(services->answerer.node), RB_GROWTH_PAGES,
                              "requests of the system account");
        }
    }
    if (accepted) {
        request->next = NULL;
        if (services->head == NULL) {
            services->head = request;
        } else {
            services->tail->next = request;
        }
        services->tail = request;
        services->count++;
        pthread_cond_signal(&services->changed);
    }
    pthread_mutex_unlock(&services->lock);
    return accepted ? RB_OK : refusal;
}

enum rb_err rb_services_create(struct rb_node *node, struct rb_services **ret_services)
{
    struct rb_services *services = calloc(1, sizeof(*services));
    if (services == NULL) {
        return RB_ERR_MEMORY;
    }
    services->answerer.node = node;
    enum rb_err err = rb_node_source(node, &services->answerer.source);
    if (err == RB_OK && rb_node_shared(node)->config->policy->trust != NULL) {
        err = rb_resolver_create(node, &rb_claims_host, &services->resolver);
    }
    if (err != RB_OK) {
        rb_node_source_free(&services->answerer.source);
        free(services);
        return err;
    }
    (void)pthread_mutex_init(&services->lock, NULL);
    (void)pthread_cond_init(&services->changed, NULL);
    *ret_services = services;
    return RB_OK;
}

struct rb_resolver *rb_services_resolver(const struct rb_services *services)
{
    return services == NULL ? NULL : services->resolver;
}

enum rb_err rb_services_prepare(struct rb_services *services, char *error)
{
    return services->resolver == NULL ? RB_OK : rb_resolver_prepare(services->resolver, error);
}

void rb_services_configure(struct rb_services *services)
{
    if (services->resolver != NULL) {
        rb_resolver_configure(services->resolver);
    }
}

struct rb_counter *rb_services_page_requests(struct rb_services *services)
{
    return services->answerer.page_requests;
}

void rb_services_stop(struct rb_services *services)
{
    pthread_mutex_lock(&services->lock);
    services->stopping = true;
    bool running = services->running;
    services->running = false;
    pthread_cond_signal(&services->changed);
    pthread_mutex_unlock(&services->lock);
    if (running) {
        (void)pthread_join(services->thread, NULL);
    }
    rb_resolver_stop(services->resolver);
}

void rb_services_destroy(struct rb_services *services)
{
    if (services == NULL) {
        return;
    }
    rb_services_stop(services);
    while (services->head != NULL) {
        struct rb_request *next = services->head->next;
        free(services->head);
        services->head = next;
    }
    rb_resolver_destroy(services->resolver);
    rb_node_source_free(&services->answerer.source);
    (void)pthread_mutex_destroy(&services->lock);
    (void)pthread_cond_destroy(&services->changed);
    free(services);
}
