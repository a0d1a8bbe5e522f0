/* endpoints.c - the subjects of $JS.API, and their handlers. */
#include <string.h>

#include "js/api/api_inside.h"
#include "proto/subject.h"

#define PAGED_TAIL ",\"total\":0,\"offset\":0,\"limit\":0"

/* Requests of the system account that only a cluster answers. */
#define OF_CLUSTER (RB_JS_SYSTEM_ONLY | RB_JS_LATE | RB_JS_IN_CLUSTER | RB_JS_OF_META)
/* Those that an account may also send about its own streams. */
#define OF_OWN (RB_JS_LATE | RB_JS_IN_CLUSTER | RB_JS_OF_META | RB_JS_OF_ACCOUNT)

static const struct rb_js_endpoint endpoints[] = {
    { "INFO", "account_info", "", RB_JS_QUERY | RB_JS_OF_META, rb_js_api_info },
    { "STREAM.CREATE.*", "stream_create", "", RB_JS_OF_META, rb_js_api_stream_create },
    { "STREAM.UPDATE.*", "stream_update", "", RB_JS_OF_META, rb_js_api_stream_update },
    { "STREAM.NAMES", "stream_names", PAGED_TAIL ",\"streams\":null", RB_JS_QUERY | RB_JS_OF_META,
      rb_js_api_stream_names },
    { "STREAM.LIST", "stream_list", PAGED_TAIL ",\"streams\":[]", RB_JS_QUERY | RB_JS_OF_META,
      rb_js_api_stream_list },
    { "STREAM.INFO.*", "stream_info", PAGED_TAIL, RB_JS_QUERY, rb_js_api_stream_info },
    { "STREAM.DELETE.*", "stream_delete", "", RB_JS_OF_META, rb_js_api_stream_delete },
    { "STREAM.PURGE.*", "stream_purge", ",\"purged\":0", 0, rb_js_api_stream_purge },
    { "STREAM.MSG.GET.*", "stream_msg_get", "", RB_JS_NO_AUDIT | RB_JS_AUDIT_ERRORS | RB_JS_QUERY,
      rb_js_api_message_get },
    { "STREAM.MSG.DELETE.*", "stream_msg_delete", "", 0, rb_js_api_message_delete },
    { "STREAM.SNAPSHOT.*", "stream_snapshot", "", 0, rb_js_api_backup },
    { "STREAM.RESTORE.*", "stream_restore", ",\"deliver_subject\":\"\"", RB_JS_OF_META,
      rb_js_api_restore },
    { "STREAM.LEADER.STEPDOWN.*", "stream_leader_stepdown", "", RB_JS_CLUSTER_ONLY,
      rb_js_api_stream_stepdown },
    { "STREAM.PEER.REMOVE.*", "stream_remove_peer", "", RB_JS_CLUSTER_ONLY | RB_JS_OF_META,
      rb_js_api_peer_remove },
    { "STREAM.PEER.EVACUATE.*", "stream_evacuate_peer", "", RB_JS_CLUSTER_ONLY | RB_JS_OF_META,
      rb_js_api_peer_remove },
    { "STREAM.CANCEL_MOVE.*", "stream_cancel_move", "", RB_JS_CLUSTER_ONLY | RB_JS_OF_META,
      rb_js_api_cancel_move },
    { "STREAM.RESCUE.*", "stream_rescue", "", RB_JS_CLUSTER_ONLY | RB_JS_OF_META,
      rb_js_api_stream_rescue },
    { "CONSUMER.CREATE.*", "consumer_create", "", RB_JS_LATE, rb_js_api_consumer_create_legacy },
    { "CONSUMER.CREATE.*.*", "consumer_create", "", RB_JS_LATE, rb_js_api_consumer_create },
    { "CONSUMER.CREATE.*.*.>", "consumer_create", "", RB_JS_LATE, rb_js_api_consumer_create },
    { "CONSUMER.DURABLE.CREATE.*.*", "consumer_create", "", RB_JS_LATE,
      rb_js_api_consumer_create_durable },
    { "CONSUMER.NAMES.*", "consumer_names", PAGED_TAIL ",\"consumers\":[]", RB_JS_QUERY,
      rb_js_api_consumer_names },
    { "CONSUMER.LIST.*", "consumer_list", PAGED_TAIL ",\"consumers\":[]", RB_JS_QUERY,
      rb_js_api_consumer_list },
    { "CONSUMER.INFO.*.*", "consumer_info", "", RB_JS_LATE | RB_JS_QUERY, rb_js_api_consumer_info },
    { "CONSUMER.DELETE.*.*", "consumer_delete", "", 0, rb_js_api_consumer_delete },
    { "CONSUMER.PAUSE.*.*", "consumer_pause",
      ",\"paused\":false,\"pause_until\":\"0001-01-01T00:00:00Z\"", 0, rb_js_api_consumer_pause },
    { "CONSUMER.UNPIN.*.*", "consumer_unpin", "", RB_JS_LATE, rb_js_api_consumer_unpin },
    { "CONSUMER.RESET.*.*", "consumer_reset", ",\"reset_seq\":0",
      RB_JS_LATE | RB_JS_SILENT_UNKNOWN | RB_JS_NO_AUDIT, rb_js_api_consumer_reset },
    { "CONSUMER.LEADER.STEPDOWN.*.*", "consumer_leader_stepdown", "", RB_JS_CLUSTER_ONLY,
      rb_js_api_consumer_stepdown },
    { "CONSUMER.PEER.REMOVE.*.*", "consumer_remove_peer", "", RB_JS_CLUSTER_ONLY,
      rb_js_api_consumer_peer_remove },
    { "CONSUMER.PEER.EVACUATE.*.*", "consumer_evacuate_peer", "", RB_JS_CLUSTER_ONLY,
      rb_js_api_consumer_peer_remove },
    { "ACCOUNT.PURGE.*", "account_purge", ",\"initiated\":false",
      RB_JS_SYSTEM_ONLY | RB_JS_LATE | RB_JS_OF_META, rb_js_api_account_purge },
    { "META.LEADER.STEPDOWN", "meta_leader_stepdown", "", OF_CLUSTER, rb_js_api_meta_stepdown },
    { "SERVER.REMOVE", "meta_server_remove", "", OF_CLUSTER, rb_js_api_server_remove },
    { "SERVER.EVACUATE", "meta_server_evacuate", "", OF_CLUSTER, rb_js_api_server_evacuate },
    { "META.RESCUE", "meta_rescue", "", (OF_CLUSTER & ~RB_JS_OF_META) | RB_JS_OF_EACH,
      rb_js_api_meta_rescue },
    { "ACCOUNT.STREAM.MOVE.*.*", "stream_update", "", OF_CLUSTER | RB_JS_OF_ACCOUNT,
      rb_js_api_forward },
    { "ACCOUNT.STREAM.CANCEL_MOVE.*.*", "stream_cancel_move", "", OF_CLUSTER | RB_JS_OF_ACCOUNT,
      rb_js_api_forward },
    { "ACCOUNT.STREAM.RESCUE.*.*", "stream_rescue", "", OF_CLUSTER | RB_JS_OF_ACCOUNT,
      rb_js_api_forward },
    { "ACCOUNT.STREAM.MOVE.*.*", "stream_update", "", OF_OWN, rb_js_api_move },
    { "ACCOUNT.STREAM.CANCEL_MOVE.*.*", "stream_cancel_move", "", OF_OWN, rb_js_api_cancel_move },
    { "ACCOUNT.STREAM.RESCUE.*.*", "stream_rescue", "", OF_OWN, rb_js_api_stream_rescue },
};
/* Endpoint of requests in the system account, which has no streams, for everything about another
 * account. */
static const struct rb_js_endpoint of_system = { "", "system", "", RB_JS_NO_AUDIT | RB_JS_OF_META,
                                                 NULL };

/* Wildcards in requests ("CONSUMER.CREATE.S.C.>") are ordinary words. */
const struct rb_js_endpoint *rb_js_endpoint_find(struct rb_slice path, bool system, bool clustered)
{
    for (size_t i = 0; i < sizeof(endpoints) / sizeof(endpoints[0]); i++) {
        const struct rb_js_endpoint *endpoint = &endpoints[i];
        bool of_this_account = i == 0 || system == ((endpoint->flags & RB_JS_SYSTEM_ONLY) != 0);
        bool is_known = clustered || (endpoint->flags & RB_JS_IN_CLUSTER) == 0;
        if (of_this_account && is_known &&
            rb_subject_match(rb_slice_text(endpoint->subject), path)) {
            return endpoint;
        }
    }
    bool cluster = rb_slice_starts(path, RB_S("META.")) || rb_slice_starts(path, RB_S("SERVER.")) ||
                   rb_slice_starts(path, RB_S("ACCOUNT."));
    return system && (clustered || !cluster) ? &of_system : NULL;
}

const struct rb_js_endpoint *rb_js_endpoint_of_type(struct rb_slice type)
{
    for (size_t i = 0; i < sizeof(endpoints) / sizeof(endpoints[0]); i++) {
        const char *star = strchr(endpoints[i].subject, '*');
        if (star != NULL && star[1] == '\0' &&
            rb_slice_equal(rb_slice_text(endpoints[i].type), type)) {
            return &endpoints[i];
        }
    }
    return NULL;
}
