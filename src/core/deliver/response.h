/* response.h - answers that a service import awaits; for service.c.
 *
 * 1. An awaited answer belongs to the shard of the request; its subject names that shard, and that
 *    shard's interest in "_R_.<s>.>" of the exporter's account brings the answer there from any
 *    other.
 * 2. The wait ends with the first answer (single), with an answer without headers and body (stream,
 *    chunked), or when no answer came for the threshold.
 * 3. At most RESPONSES_MAX answers are awaited per shard, and fewer while memory is short; beyond
 *    that a request finds no responders.
 * 4. Answers pass only while the account has an import for their request: a pull may wait for ever.
 * 5. The interest of 1 outlasts the worker that has sent a pull. So the shard watches the worker's
 *    inbox. When that ends, it subscribes to "_R_.<s>.<n>.GONE", which the consumer sees on any server.
 * 6. The messages of a fast batch share one wait, since few of them get an answer. Their reply
 *    subjects keep the fields of the batch.
 */
#pragma once

#include "core/deliver/latency.h"
#include "core/deliver/service.h"

#define RB_RESPONSE_TOKEN_LEN 6
#define RB_RESPONSE_SUBJECT_MAX 4096
#define RB_RESPONSE_FIELDS_MAX 256

struct rb_response {
    struct rb_list link;    /* core->deliver_room->responses */
    struct rb_list of_conn; /* in `awaited` of the connection that has asked, if one has */
    struct rb_timer timer;
    struct rb_account *requestor, *exporter;
    char token[RB_RESPONSE_TOKEN_LEN];
    enum rb_response_type type;
    uint64_t threshold_ns, end_ns;
    struct rb_latency *latency;   /* NULL: not measured */
    struct rb_internal_sub *gone; /* invariant 5; NULL: the worker is there */
    uint64_t pulled;       /* messages that a pull may still get; 0: it is none, or complete */
    bool of_batch;         /* invariant 6: `reply` ends with the batch's id */
    bool done;             /* only the rest of `latency` is awaited */
    uint32_t awaited;      /* number of answers still awaited; 0: as `type` says */
    uint32_t import_round; /* the requestor's, when its import was last seen */
    uint64_t import_hash;  /* of that import's subject */
    uint32_t reply_len, subject_len;
    uint8_t reply[]; /* then the request's subject; none if the server itself has made the way */
};

void rb_response_token(struct rb_env *env, char out[RB_RESPONSE_TOKEN_LEN]);
/** `subject` empty: no import has to stay. NULL: memory is refused, or invariant 3. */
struct rb_response *rb_response_await(struct rb_account *requestor, struct rb_account *exporter,
                                      const struct rb_service_import *service,
                                      struct rb_slice reply, struct rb_slice subject);
/**
 * The same for `request`, which has the exporter's subject. *ret_fields is the end of its reply subject that the
 * new one must have, too; often empty.
 */
struct rb_response *rb_response_await_for(struct rb_account *requestor, struct rb_account *exporter,
                                          const struct rb_service_import *service,
                                          const struct rb_msg *request,
                                          struct rb_slice *ret_fields);
/** NULL: its wait has ended. */
struct rb_response *rb_response_find(struct rb_core *core, const char token[RB_RESPONSE_TOKEN_LEN]);
void rb_response_free(struct rb_core *core, struct rb_response *response);
