/* endpoints.c - the subjects of $JS.API, and their handlers. */
#include "js/api/api_inside.h"
#include "js/backup/backup.h"
#include "js/control/control.h"
#include "js/inplace/inplace.h"
#include "js/rebalance/rebalance.h"
#include "js/leader/letters.h"
#include "js/stream/metadata.h"

#define PAGED_TAIL "\"total\":0,\"offset\":0,\"limit\":0"

/* Requests of the system account that only a cluster answers. */
#define OF_CLUSTER (RB_JS_SYSTEM_ONLY | RB_JS_LATE | RB_JS_IN_CLUSTER | RB_JS_OF_META)
/* Those that an account may also send about its own streams. */
#define OF_OWN (RB_JS_LATE | RB_JS_IN_CLUSTER | RB_JS_OF_META | RB_JS_OF_ACCOUNT)

const struct rb_js_endpoint rb_js_endpoints[] = {
    { "INFO", "account_info", "", RB_JS_QUERY | RB_JS_OF_META, rb_js_api_info },
    { "STREAM.CREATE.*", "stream_create", "", RB_JS_OF_META | RB_JS_MAKES,
      rb_js_api_stream_create },
    { "STREAM.UPDATE.*", "stream_update", "", RB_JS_OF_META | RB_JS_FREES,
      rb_js_api_stream_update },
    { "STREAM.NAMES", "stream_names", PAGED_TAIL ",\"streams\":null", RB_JS_QUERY | RB_JS_OF_META,
      rb_js_api_stream_names },
    { "STREAM.LIST", "stream_list", PAGED_TAIL ",\"streams\":[]",
      RB_JS_QUERY | RB_JS_OF_META | RB_JS_GATHERS, rb_js_api_stream_list },
    { "STREAM.INFO.*", "stream_info", PAGED_TAIL, RB_JS_QUERY | RB_JS_OF_REPLICA,
      rb_js_api_stream_info },
    { "STREAM.DELETE.*", "stream_delete", "", RB_JS_OF_META | RB_JS_FREES,
      rb_js_api_stream_delete },
    { "STREAM.PURGE.*", "stream_purge", "\"purged\":0", RB_JS_REMOVES, rb_js_api_stream_purge },
    { "STREAM.MSG.GET.*", "stream_msg_get", "", RB_JS_NO_AUDIT | RB_JS_AUDIT_ERRORS | RB_JS_QUERY,
      rb_js_api_message_get },
    { "STREAM.MSG.DELETE.*", "stream_msg_delete", "", RB_JS_REMOVES, rb_js_api_message_delete },
    /* As a query it does not wait for the one before, and may be carried out twice, which does no harm. */
    { RB_JS_LETTER_PATH "*", "stream_dead_letter", "", RB_JS_NO_AUDIT | RB_JS_QUERY,
      rb_js_api_dead_letter },
    { "STREAM.SNAPSHOT.*", "stream_snapshot", "", 0, rb_js_backup_send },
    { "STREAM.RESTORE.*", "stream_restore", "\"deliver_subject\":\"\"", RB_JS_OF_META | RB_JS_MAKES,
      rb_js_api_restore },
    { "STREAM.LEADER.STEPDOWN.*", "stream_leader_stepdown", "", RB_JS_CLUSTER_ONLY,
      rb_js_control_stream_stepdown },
    { "STREAM.PEER.REMOVE.*", "stream_remove_peer", "", RB_JS_CLUSTER_ONLY | RB_JS_OF_META,
      rb_js_control_peer_remove },
    { "STREAM.PEER.EVACUATE.*", "stream_evacuate_peer", "", RB_JS_CLUSTER_ONLY | RB_JS_OF_META,
      rb_js_control_peer_remove },
    { "STREAM.CANCEL_MOVE.*", "stream_cancel_move", "", RB_JS_CLUSTER_ONLY | RB_JS_OF_META,
      rb_js_control_cancel_move },
    { "STREAM.RESCUE.*", "stream_rescue", "", RB_JS_CLUSTER_ONLY | RB_JS_OF_META,
      rb_js_control_stream_rescue },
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
      "\"paused\":false,\"pause_until\":\"0001-01-01T00:00:00Z\"", 0, rb_js_api_consumer_pause },
    { "CONSUMER.UNPIN.*.*", "consumer_unpin", "", RB_JS_LATE, rb_js_api_consumer_unpin },
    { "CONSUMER.RESET.*.*", "consumer_reset", "\"reset_seq\":0",
      RB_JS_LATE | RB_JS_SILENT_UNKNOWN | RB_JS_NO_AUDIT, rb_js_api_consumer_reset },
    { "CONSUMER.LEADER.STEPDOWN.*.*", "consumer_leader_stepdown", "", RB_JS_CLUSTER_ONLY,
      rb_js_control_consumer_stepdown },
    { "CONSUMER.PEER.REMOVE.*.*", "consumer_remove_peer", "", RB_JS_CLUSTER_ONLY,
      rb_js_control_consumer_peer_remove },
    { "CONSUMER.PEER.EVACUATE.*.*", "consumer_evacuate_peer", "", RB_JS_CLUSTER_ONLY,
      rb_js_control_consumer_peer_remove },
    { "ACCOUNT.PURGE.*", "account_purge", "\"initiated\":false",
      RB_JS_SYSTEM_ONLY | RB_JS_LATE | RB_JS_OF_META, rb_js_api_account_purge },
    { "META.RECOVER", "meta_recover", "", OF_CLUSTER & ~RB_JS_IN_CLUSTER, rb_js_inplace_request },
    { "META.LEADER.STEPDOWN", "meta_leader_stepdown", "", OF_CLUSTER, rb_js_control_meta_stepdown },
    { "META.REBALANCE", "meta_rebalance", "", OF_CLUSTER, rb_js_rebalance_request },
    { "META.UPGRADE", "meta_upgrade", "", OF_CLUSTER, rb_js_control_upgrade },
    { "SERVER.REMOVE", "meta_server_remove", "", OF_CLUSTER, rb_js_control_server_remove },
    { "SERVER.EVACUATE", "meta_server_evacuate", "", OF_CLUSTER, rb_js_control_server_evacuate },
    { "SERVER.CANCEL_EVACUATE", "meta_server_cancel_evacuate", "", OF_CLUSTER,
      rb_js_control_cancel_evacuate },
    { "META.RESCUE", "meta_rescue", "", (OF_CLUSTER & ~RB_JS_OF_META) | RB_JS_OF_EACH,
      rb_js_control_meta_rescue },
    { "ACCOUNT.STREAM.MOVE.*.*", "stream_update", "", OF_CLUSTER | RB_JS_OF_ACCOUNT,
      rb_js_control_forward },
    { "ACCOUNT.STREAM.CANCEL_MOVE.*.*", "stream_cancel_move", "", OF_CLUSTER | RB_JS_OF_ACCOUNT,
      rb_js_control_forward },
    { "ACCOUNT.STREAM.RESCUE.*.*", "stream_rescue", "", OF_CLUSTER | RB_JS_OF_ACCOUNT,
      rb_js_control_forward },
    { "ACCOUNT.STREAM.MOVE.*.*", "stream_update", "", OF_OWN, rb_js_control_move },
    { "ACCOUNT.STREAM.CANCEL_MOVE.*.*", "stream_cancel_move", "", OF_OWN,
      rb_js_control_cancel_move },
    { "ACCOUNT.STREAM.RESCUE.*.*", "stream_rescue", "", OF_OWN, rb_js_control_stream_rescue },
    /* Requests of the system account, which has no streams, for all else. */
    { "", "system", "", RB_JS_NO_AUDIT | RB_JS_OF_META, NULL },
};
