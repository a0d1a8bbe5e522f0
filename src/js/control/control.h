/* control.h - the API across homes and servers: which of them answers a request, what the meta leader decides
 * about it, and requests that control the cluster (docs/internals/meta.md).
 *
 *   request --> handoff.c: the stream's home goes on --> handler; admit.c validates for it
 * In a cluster:
 *   request --> responder.c: one server goes on --> handler
 *     changes a stream:  validate*.c --record--> meta/ --> applied.c: the stream's leader answers
 *     needs other servers:  gather.c --question--> gather_reply.c
 */
#pragma once

#include "js/request/request.h"

/** Begins a request in the account's home, on a server that is in no cluster. */
void rb_js_choose_home(struct rb_js_request *request);
/** Begins a request that every server of the cluster received. One of them answers it. */
void rb_js_choose_responder(struct rb_js_request *request);
/** The same in the stream's home, for a request that only this server has got. */
void rb_js_respond_as_heir(struct rb_js_request *request);

/**
 * The meta leader decides about a stream of the cluster. The requests come as far as those on a
 * single server before a stream is made, changed or deleted.
 */
void rb_js_validate_create(struct rb_js_request *request, struct rb_js_stream_config *config);
void rb_js_validate_update(struct rb_js_request *request, struct rb_js_stream_config *config);
void rb_js_validate_delete(struct rb_js_request *request);
void rb_js_validate_restore(struct rb_js_request *request,
                            const struct rb_js_stream_config *config);
/** Answers STREAM.LIST. request->lists[0] has the names of a page, sorted, each behind a byte of length. */
void rb_js_gather_list(struct rb_js_request *request, uint64_t total, uint64_t offset);
void rb_js_cluster_account_info(struct rb_js_request *request);

/** True if none of the stream's servers is there. */
bool rb_js_all_offline(struct rb_js *js, const struct rb_js_assignment *assignment);
/** False if too few of them are there for a majority. While members change, any one may be enough. */
bool rb_js_may_have_leader(struct rb_js *js, const struct rb_js_assignment *assignment);

/* Handlers of endpoints */
void rb_js_control_stream_stepdown(struct rb_js_request *request);
void rb_js_control_consumer_stepdown(struct rb_js_request *request);
void rb_js_control_meta_stepdown(struct rb_js_request *request);
/** Gives the lead of the request's stream to `server`, or to any if that is empty, and answers. */
void rb_js_control_give_lead(struct rb_js_request *request, struct rb_slice server);
void rb_js_control_server_remove(struct rb_js_request *request);
void rb_js_control_server_evacuate(struct rb_js_request *request);
void rb_js_control_cancel_evacuate(struct rb_js_request *request);
void rb_js_control_peer_remove(struct rb_js_request *request);
void rb_js_control_cancel_move(struct rb_js_request *request);
void rb_js_control_consumer_peer_remove(struct rb_js_request *request);
void rb_js_control_move(struct rb_js_request *request);
void rb_js_control_stream_rescue(struct rb_js_request *request);
void rb_js_control_meta_rescue(struct rb_js_request *request);
void rb_js_control_upgrade(struct rb_js_request *request);
void rb_js_control_forward(struct rb_js_request *request);

/* For a replica without a leader */
/**
 * Tells that the stream and its consumers have no leader, at most each ten seconds. `left`: advisories that
 * may still be sent in this turn.
 */
void rb_js_advise_lost(struct rb_js_stream *stream, uint32_t *left);
/** Asks the meta leader to let the stream go on without a majority. It may be lost. */
void rb_js_report_stranded(const struct rb_js_stream *stream);
/** True if the meta leader might do that for this voter, which has no leader. */
bool rb_js_rescue_may_be_due(const struct rb_js_stream *stream);

/* admit.c: on a server that is in no cluster */
/** Has the account's home validate a stream of this home; rb_js_stream_admitted() follows. Takes the arena. */
void rb_js_admit(struct rb_js_account *account, struct rb_js_admission *admission,
                 struct rb_js_change *change);
/** In the account's home, also in a cluster: sets admission->error. A single server counts a valid stream at once. */
void rb_js_admit_validate(struct rb_js_account *account, struct rb_js_admission *admission);
/** Tells the account's home the configuration of a stream of this home, or that it is gone. */
void rb_js_admit_tell(struct rb_js_account *account, struct rb_slice name);
/** The request with this ticket has ended. */
void rb_js_admit_answered(struct rb_js_account *account, uint64_t ticket);
/** Refuses what waits. */
void rb_js_admit_end(struct rb_js_account *account);

/* For the home */
/** For js->api.answer_applied. */
void rb_js_answer_applied(struct rb_js_account *account, struct rb_js_stream *stream,
                          const struct rb_js_assignment_answer *answer,
                          const struct rb_js_error *error);
/** For js->api.lead_changed: sends the advisories about it, and logs it. */
void rb_js_lead_changed(struct rb_js_stream *stream, struct rb_js_consumer *consumer, bool leads);
/** Takes a note of kind RB_JS_NOTE_API: questions of other homes, and their answers. */
void rb_js_control_note(struct rb_js *js, struct rb_home_id from, struct rb_slice body);
/** Ends the lists that the account is writing for other servers. */
void rb_js_listings_end(struct rb_js_account *account);
