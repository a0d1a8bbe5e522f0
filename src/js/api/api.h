/* api.h - $JS.API: requests in, documents out; direct get; account information. */
#pragma once

#include "js/request/request.h"

/** For js->api.endpoints. */
extern const struct rb_js_endpoint rb_js_endpoints[];

/**
 * In the account's home, subscribes its API subjects, also under $JS.<domain>.API. Call again when
 * account->enabled changed, since requests of an account without JetStream get E10039; further
 * calls are harmless.
 */
[[nodiscard]] enum rb_err rb_js_api_open(struct rb_js_account *account);
void rb_js_api_close(struct rb_js_account *account);
/**
 * Frees requests of deleted accounts whose outcome never comes, because the groups were abandoned.
 */
void rb_js_api_abandon(struct rb_js *js);
/**
 * Subscribes the direct get subjects that the stream's configuration asks for. Call when the stream
 * starts to serve, and when its configuration changes.
 */
[[nodiscard]] enum rb_err rb_js_direct_open(struct rb_js_stream *stream);
void rb_js_direct_close(struct rb_js_stream *stream);
/** A follower leaves new direct gets to the other replicas. True: some may still need its answer. */
bool rb_js_direct_withdraw(struct rb_js_stream *stream);
/** Subscribes again what rb_js_api_close() has ended for the account's streams. Its API is open. */
[[nodiscard]] enum rb_err rb_js_directs_reopen(struct rb_js_account *account);
/** Takes LOADED of a wait that the API made (wait->tag RB_JS_WAIT_API). */
void rb_js_api_loaded(struct rb_js *js, struct rb_msgstore_wait *wait);
void rb_js_api_timer(struct rb_js *js, struct rb_timer *timer);
/** Takes a request that was diverted to the stream's heir. Unless that `leads`, the answer is E10008. */
void rb_js_api_take_diverted(struct rb_js_stream *stream, const struct rb_msg *msg, bool leads);
/** True while a request to the stream's leader that came before that time has no answer. */
bool rb_js_api_is_answering(const struct rb_js_stream *stream, uint64_t before_ns);

/** True while a request that may concern the stream is under way in its home. */
bool rb_js_api_has_requests(const struct rb_js_stream *stream);
/** The same for direct gets, and for pulls that wait at the barrier. */
bool rb_js_api_has_reads(const struct rb_js_stream *stream);
/** True if a batched get waits for its client to read, which may take long. */
bool rb_js_api_awaits_reader(const struct rb_js_stream *stream);

/** Stops answering direct gets, if the stream does. */
void rb_js_direct_stop(struct rb_js_stream *stream);

/** The reads of a stream through the API, as a part of it. */
extern const struct rb_js_stream_part rb_js_gets_part;
