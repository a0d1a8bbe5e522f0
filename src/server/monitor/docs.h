/* docs.h - the monitoring documents: their options, the report that each needs, and their
 * builders.
 *
 * Each document has an options struct with two front ends: a query string (errors in nats-server's
 * words, HTTP 400) and a JSON body (system requests). Then: plan() returns the report needed,
 * build() writes the document. build() returns false with `error` set when the options cannot be
 * served (HTTP status in error->status; code 500 in system requests, as nats-server).
 */
#pragma once

#include <stdint.h>

#include "server/monitor/monitor.h"
#include "json/write.h"

#define RB_DOC_TEXT_MAX RB_ACCOUNT_NAME_MAX /* longest text option; longer ones are refused */
#define RB_DOC_LIMIT_DEFAULT 1024

struct rb_doc_error {
    int status;  /* HTTP */
    bool silent; /* a system request gets no answer at all (filtered response) */
    char text[RB_DOC_TEXT_MAX + 128];
};

enum rb_monitor_doc : uint8_t {
    RB_DOC_VARZ,
    RB_DOC_CONNZ,
    RB_DOC_ROUTEZ,
    RB_DOC_GATEWAYZ,
    RB_DOC_LEAFZ,
    RB_DOC_SUBSZ,
    RB_DOC_ACCOUNTZ,
    RB_DOC_ACCSTATZ,
    RB_DOC_JSZ,
    RB_DOC_HEALTHZ,
    RB_DOC_IPQUEUESZ,
    RB_DOC_RAFTZ,
    RB_DOC_EXPVARZ,
    RB_DOC_DASHBOARDZ,
    RB_DOC_COUNT
};

enum rb_conn_sort {
    RB_SORT_CID,
    RB_SORT_START,
    RB_SORT_SUBS,
    RB_SORT_PENDING,
    RB_SORT_MSGS_TO,
    RB_SORT_MSGS_FROM,
    RB_SORT_BYTES_TO,
    RB_SORT_BYTES_FROM,
    RB_SORT_LAST,
    RB_SORT_IDLE,
    RB_SORT_UPTIME,
    RB_SORT_STOP,
    RB_SORT_REASON,
    RB_SORT_RTT,
};

/** Options of all documents; each reads its own. */
struct rb_doc_options {
    bool subs, subs_detail, auth;
    int64_t offset, limit;
    uint64_t cid;
    enum rb_conn_sort sort;
    int64_t state; /* 0 open, 1 closed, 2 all; other values (JSON only): none */
    char user[RB_DOC_TEXT_MAX], account[RB_DOC_TEXT_MAX], mqtt_client[RB_DOC_TEXT_MAX];
    char filter_subject[RB_DOC_TEXT_MAX], test[RB_DOC_TEXT_MAX];
    /* accstatz */
    bool unused, accounts_given;
    char (*account_list)[RB_DOC_TEXT_MAX]; /* JSON only; freed by rb_doc_options_deinit */
    uint32_t account_list_count;
    /* gatewayz, raftz, ipqueuesz */
    char name[RB_DOC_TEXT_MAX];
    bool accounts, all;
    /* jsz */
    bool streams, consumers, direct_consumers, config, raft, leader_only, stream_leader_only;
    /* healthz */
    bool js_enabled, js_enabled_only, js_meta_only, js_server_only, operators_valid, details;
    char stream[RB_DOC_TEXT_MAX], consumer[RB_DOC_TEXT_MAX];
    /* dashboardz */
    char view[RB_DOC_TEXT_MAX], server[RB_DOC_TEXT_MAX];
    char search[RB_DOC_TEXT_MAX], column[RB_DOC_TEXT_MAX], after[RB_DOC_TEXT_MAX];
    bool descending, of_cluster, hurry;
    bool for_peer; /* the page has another server's answer first */
};
#define RB_DOC_ACCOUNTS_MAX 1024 /* in one accstatz request */

void rb_doc_options_deinit(struct rb_doc_options *options);
/** Reads options from a query string. False: `error` (400). Unknown parameters are ignored. */
bool rb_doc_from_query(enum rb_monitor_doc kind, struct rb_slice query,
                       struct rb_doc_options *options, struct rb_doc_error *error);
/**
 * Reads options from a JSON object; empty: defaults. False: `error` (400). Unknown members are
 * ignored.
 */
bool rb_doc_from_json(enum rb_monitor_doc kind, struct rb_slice body,
                      struct rb_doc_options *options, struct rb_doc_error *error);
/** Sets the parts that `collect` must bring. False: no report is needed. */
bool rb_doc_plan(enum rb_monitor_doc kind, const struct rb_monitor_view *view,
                 const struct rb_doc_options *options, struct rb_report_request *request);
/** Sets view->report. Errors: those of `source`; RB_ERR_MEMORY also for an incomplete report. */
[[nodiscard]] enum rb_err rb_doc_collect(const struct rb_monitor_source *source,
                                         struct rb_monitor_view *view,
                                         const struct rb_report_request *request);
/**
 * Writes the document as one JSON value. `system`: for a system request (healthz then holds
 * status_code).
 */
bool rb_doc_build(enum rb_monitor_doc kind, const struct rb_monitor_view *view,
                  const struct rb_doc_options *options, bool system, struct rb_out *json,
                  struct rb_doc_error *error);

/* Builders called by rb_doc_build; one family per file. */
bool rb_doc_varz(const struct rb_monitor_view *view, struct rb_out *json);
bool rb_doc_connz(const struct rb_monitor_view *view, const struct rb_doc_options *options,
                  struct rb_out *json, struct rb_doc_error *error);
bool rb_doc_routez(const struct rb_monitor_view *view, const struct rb_doc_options *options,
                   struct rb_out *json);
bool rb_doc_gatewayz(const struct rb_monitor_view *view, const struct rb_doc_options *options,
                     struct rb_out *json);
bool rb_doc_leafz(const struct rb_monitor_view *view, const struct rb_doc_options *options,
                  struct rb_out *json);
bool rb_doc_subsz(const struct rb_monitor_view *view, const struct rb_doc_options *options,
                  struct rb_out *json, struct rb_doc_error *error);
bool rb_doc_accountz(const struct rb_monitor_view *view, const struct rb_doc_options *options,
                     struct rb_out *json, struct rb_doc_error *error);
/** Writes only the account's own object, for system requests. */
bool rb_doc_account_info(const struct rb_monitor_view *view, const char *name, struct rb_out *json,
                         struct rb_doc_error *error);
bool rb_doc_accstatz(const struct rb_monitor_view *view, const struct rb_doc_options *options,
                     struct rb_out *json, struct rb_doc_error *error);
bool rb_doc_jsz(const struct rb_monitor_view *view, const struct rb_doc_options *options,
                struct rb_out *json, struct rb_doc_error *error);
/** The status is error->status even when it is 200; the body is written in any case. */
bool rb_doc_healthz(const struct rb_monitor_view *view, const struct rb_doc_options *options,
                    bool system, struct rb_out *json, struct rb_doc_error *error);
/** Writes the account's own object, for requests of an account. */
bool rb_doc_jsz_account(const struct rb_monitor_view *view, const struct rb_doc_options *options,
                        struct rb_out *json, struct rb_doc_error *error);
/** Member "jetstream" of /varz. */
void rb_doc_js_varz(const struct rb_jetstream_totals *js, const struct rb_config_jetstream *config,
                    struct rb_out *json);
/** Member "replicas": the other members of the meta group; nothing if there are none. */
void rb_doc_js_members(const struct rb_jetstream_meta *meta, struct rb_out *json);

/** Returns the result of /healthz: true is 200. */
bool rb_doc_health_check(const struct rb_monitor_view *view, const struct rb_doc_options *options);
bool rb_doc_ipqueuesz(struct rb_out *json);
bool rb_doc_raftz(const struct rb_monitor_view *view, const struct rb_doc_options *options,
                  bool system, struct rb_out *json, struct rb_doc_error *error);
bool rb_doc_expvarz(const struct rb_monitor_view *view, struct rb_out *json);
/** Checks the options of /dashboardz, which the next two rely on. False: `error`. */
bool rb_dashboard_check(const struct rb_doc_options *options, struct rb_doc_error *error);
void rb_dashboard_plan(const struct rb_monitor_view *view, const struct rb_doc_options *options,
                       struct rb_report_request *request);
bool rb_doc_dashboardz(const struct rb_monitor_view *view, const struct rb_doc_options *options,
                       struct rb_out *json, struct rb_doc_error *error);

/* Pages that are not JSON documents. */
void rb_page_root(const struct rb_monitor_view *view, const char *base_path, struct rb_out *out);
void rb_page_stacksz(struct rb_out *out);
void rb_page_metrics(const struct rb_monitor_view *view, struct rb_out *out);
/** Collects their report and writes the metrics; fewer of them if not all fit. Errors: as rb_doc_collect. */
[[nodiscard]] enum rb_err rb_collect_metrics(const struct rb_monitor_source *source,
                                             struct rb_monitor_view *view, struct rb_out *out);
/** The dashboard's HTML, static. */
struct rb_slice rb_page_dashboard(void);

/* Functions shared by the families. */
void rb_doc_head(const struct rb_monitor_view *view, struct rb_out *json); /* server_id, now */
/** An object without members under `key`. */
void rb_doc_empty(struct rb_out *json, const char *key);
/** The claims of a token that has been checked, as a value. */
void rb_doc_claims(struct rb_out *json, struct rb_slice token);
/** Members "tags" and "metadata", where there are any. */
void rb_doc_tags(struct rb_out *json, const struct rb_config_lists *lists);

static inline uint64_t rb_doc_since(uint64_t later_ns, uint64_t earlier_ns)
{
    return later_ns > earlier_ns ? later_ns - earlier_ns : 0;
}

/** Writes a count by kind of connection under `key`. */
void rb_doc_by_kind(struct rb_out *json, const char *key, const struct rb_by_kind *counts);
/** Writes members "msgs" and "bytes" under `key`. */
void rb_doc_traffic(struct rb_out *json, const char *key, uint64_t msgs, uint64_t bytes);
/** Members "num_subscriptions" to "slow_consumers" of an account's statistics. */
void rb_doc_account_stats(struct rb_out *json, const struct rb_account_sum *sum);
/** One connection as /connz shows it. */
void rb_doc_conn(const struct rb_monitor_view *view, struct rb_out *json,
                 const struct rb_report_conn *conn, const struct rb_doc_options *options);
/** Members "start" to "idle". */
void rb_doc_times(struct rb_out *json, const struct rb_report_conn *conn, uint64_t now_ns);
/** Member "proxy", if the connection came through one. */
void rb_doc_proxy(struct rb_out *json, const struct rb_report_conn *conn);
/**
 * Sums an account's parts over the shards; `id` -1: all accounts together. False: not on any shard.
 */
bool rb_doc_account_sum(const struct rb_report *report, int64_t id,
                        struct rb_report_account *ret_sum);
/**
 * Returns one sum per account of the policy, in its order; the caller frees it. NULL: no memory.
 */
struct rb_report_account *rb_doc_account_sums(const struct rb_monitor_view *view);
/** Members num_subscriptions to avg_fanout. */
void rb_doc_sublist_stats(struct rb_out *json, const struct rb_report_account *sum);
/** One subscription as nats-server's SubDetail; `account` empty: left out. */
void rb_doc_sub_detail(struct rb_out *json, const struct rb_report_sub *sub,
                       struct rb_slice account);
/** subscriptions_list or subscriptions_list_detail, when they are asked for. */
void rb_doc_sub_lists(struct rb_out *json, const struct rb_report_conn *conn,
                      const struct rb_doc_options *options);
/** Id of a named account of the policy; -1 when unknown. */
int64_t rb_doc_account_id(const struct rb_monitor_view *view, const char *name);
/** Name by id; empty when unknown. */
struct rb_slice rb_doc_account_name(const struct rb_monitor_view *view, uint32_t id);
__attribute__((format(printf, 3, 4))) bool rb_doc_fail(struct rb_doc_error *error, int status,
                                                       const char *format, ...);
