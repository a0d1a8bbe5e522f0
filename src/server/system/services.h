/* services.h - answers to system requests that need the whole node: one thread that asks the
 * shards.
 *
 *   shard: request --submit--> [queue, bounded] --> service thread: asks shards, writes document
 *   shard <--task: publish the answer -------------------'
 *
 * The thread starts with the first request. A shard that submits never waits.
 */
#pragma once

#include <stdint.h>

#include "proto/header.h"
#include "ringbus/errors.h"
#include "ringbus/slice.h"
#include "server/monitor/docs.h"
#include "server/text/text.h"

struct rb_node;
struct rb_resolver;
struct rb_services;

#define RB_SERVICES_QUEUE_MAX 256
#define RB_REQUEST_BODY_MAX 65536
#define RB_ANSWER_BYTES_MAX (64u * 1024 * 1024)

enum rb_request_kind : uint8_t {
    RB_REQUEST_IDZ, /* the shard answers these four */
    RB_REQUEST_STATSZ,
    RB_REQUEST_CONNS,
    RB_REQUEST_USER,
    RB_REQUEST_DOC, /* the service thread answers the rest */
    RB_REQUEST_PROFILEZ,
    RB_REQUEST_METRICS, /* the answers of these two are the monitor's pages, without an envelope */
    RB_REQUEST_DASHBOARD,
    RB_REQUEST_ACCOUNT_DOC, /* limited to the account that the subject names */
    RB_REQUEST_ACCOUNT_INFO,
    RB_REQUEST_STATZ, /* of accounts */
    RB_REQUEST_NSUBS,
    RB_REQUEST_SUBSCRIBERS,
    RB_REQUEST_RELOAD,
    RB_REQUEST_KICK,
    RB_REQUEST_LDM,
};

/** One request. Made with rb_request_create, freed with free(); texts lie behind the struct. */
struct rb_request {
    struct rb_request *next; /* for the queue of the services */
    enum rb_request_kind kind;
    enum rb_monitor_doc doc;
    enum rb_encoding encoding;
    uint32_t home;           /* the shard that publishes the answer */
    uint32_t reply_account;  /* id of the account in which the shard publishes it */
    uint32_t target_account; /* id, of SUBSCRIBERS */
    struct rb_slice account; /* name that limits the answer; empty: none */
    struct rb_slice reply, body;
};

/** Makes a request and copies the texts. NULL: memory refused. */
struct rb_request *rb_request_create(struct rb_slice account, struct rb_slice reply,
                                     struct rb_slice body);

/** Writes a gzip stream of `in`. False: no memory, or above the text's limit. */
bool rb_gzip(struct rb_slice in, struct rb_out *out);
/** Returns the encoding for "Accept-Encoding" (rb_header_encoding). */
enum rb_encoding rb_request_encoding(struct rb_slice headers);

[[nodiscard]] enum rb_err rb_services_create(struct rb_node *node,
                                             struct rb_services **ret_services);
/** NULL: no operator mode, or `services` is NULL. */
struct rb_resolver *rb_services_resolver(const struct rb_services *services);
/** See rb_system_hooks. */
[[nodiscard]] enum rb_err rb_services_prepare(struct rb_services *services, char *error);
void rb_services_configure(struct rb_services *services);
/** Any thread. RB_ERR_FULL, also if the node stops; RB_ERR_LIMIT: no thread. `request` then stays the caller's. */
enum rb_err rb_services_submit(struct rb_services *services, struct rb_request *request);
/** Returns RB_PAGE_COUNTED counters for the HTTP monitor, which VARZ shows as http_req_stats. */
struct rb_counter *rb_services_page_requests(struct rb_services *services);
/** Ends the thread and drops waiting requests. Call while the shards still run. */
void rb_services_stop(struct rb_services *services);
/** Call after the shards have ended. NULL is allowed. */
void rb_services_destroy(struct rb_services *services);

/** For rb_monitor_options.ask_peers, with a struct rb_node. */
struct rb_peer_pages *rb_ask_peers(void *node, struct rb_slice query);

/** The data for answers (services_answer.c). */
struct rb_answerer {
    struct rb_node *node;
    struct rb_monitor_source source;
    struct rb_process_usage usage;
    struct rb_counter page_requests[RB_PAGE_COUNTED]; /* written by the monitor's thread */
};
/**
 * Writes an answer; false: there is none (not meant for this server, or filtered). Thread: the
 * services'.
 */
bool rb_services_answer(struct rb_answerer *answerer, const struct rb_request *request,
                        struct rb_out *out);
