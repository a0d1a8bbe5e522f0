/* api_inside.h - declarations shared by the files of the API: an account's state, and handlers. */
#pragma once

#include "js/api/api.h"
#include "js/leader/brake.h"
#include "js/meta/meta.h"
#include "js/request/request.h"

/** Member of all requests for lists (embedded in Go). */
struct rb_js_paged {
    int64_t offset;
};
extern const struct rb_doc_type rb_js_paged_type;

struct rb_js_api_pace {
    struct rb_js_api_timed timed;
    struct rb_gate gate;
    uint64_t until_ns; /* when the requests so far are paid for */
};

/** An account's API, in account->api. */
struct rb_js_api {
    struct rb_js_account *account;
    struct rb_list directs, gets; /* direct_listen.c; direct.c */
    uint32_t get_count;
    /* follow.c: looks at replicas; the one looked at last, if there were more */
    struct rb_js_api_timed following;
    struct rb_js_meta_wait resting; /* while all groups are quiet */
    bool follows_mirror;
    uint8_t followed[RB_JS_NAME_MAX], followed_len;
    uint64_t followed_turns; /* of the home's groups, at the last look */
    uint32_t calm_rounds;    /* begun since that number changed */
    /* policy.c: looks for streams that lack the account's defaults; the one looked at last */
    struct rb_js_api_timed sweeping;
    uint8_t swept[RB_JS_NAME_MAX], swept_len;
    struct rb_list purges; /* api_account.c: streams that are to be removed */
    struct rb_chore purging;
    struct rb_js_api_pace pace;
    struct rb_map direct_map; /* by the stream's name */
    struct rb_out scratch;    /* messages under construction */
    bool whole; /* true: one subscription per subject; false: JetStream is disabled here */
    uint32_t listen_count, listen_cap;
    struct rb_internal_sub *listens; /* [listen_cap] */
};

/** The account's API, created on first use; NULL: memory refused. */
struct rb_js_api *rb_js_api_of(struct rb_js_account *account);

/* api_pace.c */
void rb_js_api_pace_init(struct rb_js_api *api);
/** Call for each request: holds its sender back if the account sends too many. */
void rb_js_api_pace_sender(struct rb_js_api *api, const struct rb_msg *msg);
void rb_js_api_pace_end(struct rb_js_api *api);

/* Handlers by file */
void rb_js_api_info(struct rb_js_request *request);
void rb_js_api_account_purge(struct rb_js_request *request);
void rb_js_purges_init(struct rb_js_api *api);
void rb_js_purges_end(struct rb_js_api *api);
void rb_js_api_stream_create(struct rb_js_request *request);
void rb_js_api_stream_update(struct rb_js_request *request);
void rb_js_api_stream_names(struct rb_js_request *request);
void rb_js_api_stream_list(struct rb_js_request *request);
void rb_js_api_stream_info(struct rb_js_request *request);
void rb_js_api_stream_delete(struct rb_js_request *request);
void rb_js_api_stream_purge(struct rb_js_request *request);
void rb_js_api_message_get(struct rb_js_request *request);
void rb_js_api_message_delete(struct rb_js_request *request);
void rb_js_api_dead_letter(struct rb_js_request *request);
void rb_js_api_consumer_create(struct rb_js_request *request);
void rb_js_api_consumer_create_legacy(struct rb_js_request *request);
void rb_js_api_consumer_create_durable(struct rb_js_request *request);
void rb_js_api_consumer_names(struct rb_js_request *request);
void rb_js_api_consumer_list(struct rb_js_request *request);
void rb_js_api_consumer_info(struct rb_js_request *request);
void rb_js_api_consumer_delete(struct rb_js_request *request);
void rb_js_api_consumer_pause(struct rb_js_request *request);
void rb_js_api_consumer_unpin(struct rb_js_request *request);
void rb_js_api_consumer_reset(struct rb_js_request *request);
void rb_js_api_restore(struct rb_js_request *request);
/** Ends direct gets in progress of a stream (NULL: of the whole account). */
void rb_js_gets_end(struct rb_js_api *api, const struct rb_js_stream *stream);
bool rb_js_has_gets(const struct rb_js_api *api, const struct rb_js_stream *stream);
void rb_js_message_gets_end(const struct rb_js_stream *stream);
/** Answers a direct get; `subject`: the part of its subject after the stream's name, or empty. */
void rb_js_direct_request(struct rb_js_stream *stream, struct rb_slice subject,
                          const struct rb_msg *msg);
void rb_js_directs_init(struct rb_js_api *api);
/** Lets a mirror begin or cease to answer for its origin, if that has gone or come. */
void rb_js_direct_stand_in(struct rb_js_stream *stream);
/** Call now and then for a follower: a former leader ends the direct gets that only a leader answers. */
void rb_js_direct_follow(struct rb_js_stream *stream);
void rb_js_directs_close(struct rb_js_api *api);

/** follow.c: looks after replicas whose leader is not here, from now on. */
void rb_js_follow(struct rb_js_api *api);

/* policy.c */
/** Call when the account's limits may have changed. */
void rb_js_defaults_watch(struct rb_js_api *api);
