/* config_load.h - shared by the files that turn the value tree into options (config*.c only).
 *
 * A load fills a copy of the caller's rb_config, and a policy and lists in an arena of their own.
 * Every reader adds an error with the place of the key and returns false when the value is not
 * valid.
 */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "auth/nkey.h"
#include "base/duration.h"
#include "base/typed.h"
#include "jwt/token.h"
#include "ringbus/mem.h"
#include "server/config/option.h"
#include "server/config/suggest.h"
#include "server/grammar/conf.h"
#include "server/config/config.h"

#define RB_PORT_DEFAULT 4222
#define RB_PAYLOAD_DEFAULT (1024u * 1024)
#define RB_CLOSED_CLIENTS_DEFAULT 10000u
#define RB_PING_MAX_DEFAULT 2
#define RB_PING_INTERVAL_DEFAULT_NS (120 * RB_SECOND_NS)
#define RB_WRITE_DEADLINE_DEFAULT_NS (10 * RB_SECOND_NS)
#define RB_TLS_TIMEOUT_DEFAULT_NS ((int64_t)(2 * RB_SECOND_NS))
#define RB_AUTH_TIMEOUT_DEFAULT_NS (2 * RB_SECOND_NS)

struct rb_load_messages {
    char text[RB_CONFIG_ERROR_MAX];
    size_t len;
    uint32_t count, left_out;
};

/** Entries that are read after the other keys of their block, or of the file. */
struct rb_load_blocks {
    const struct rb_conf_entry *accounts, *authorization, *mappings, *no_auth_user;
    const struct rb_conf_entry *websocket_no_auth_user, *mqtt_no_auth_user, *system_account;
    const struct rb_conf_entry *leafnodes, *leaf, *gateway, *default_js_domain;
    const struct rb_conf_entry *remotes, *gateways, *object_storage;
    const struct rb_conf_entry *operators, *trusted_keys, *default_sentinel, *jwt_cookie;
    const struct rb_conf_entry *resolver, *resolver_tls, *preload, *pinned_accounts;
    const struct rb_conf_entry *tls_without_cert; /* needs allow_non_tls */
    /** Needs a websocket block without a port. */
    const struct rb_conf_entry *websocket_tls_without_cert;
};

/** A user with the key at which its errors are reported. */
struct rb_load_user {
    struct rb_policy_user user;
    const struct rb_conf_entry *from;
};

struct rb_load {
    struct rb_config *config;
    struct rb_arena *arena;
    struct rb_policy *policy;
    struct rb_config_lists *lists;
    struct rb_policy_account *accounts; /* policy->accounts */
    struct rb_places *account_places;   /* those by name */
    uint32_t account; /* whose block is being read; outside of one, that of "$G" */
    struct rb_load_user *users;
    uint32_t user_count, user_cap;
    struct rb_load_blocks blocks;
    struct rb_load_messages warnings, errors;
    bool out_of_memory;
    bool system_named;               /* the file declares the system account */
    struct rb_slice operator_system; /* the system account's key in operator mode; empty: none */
    bool store_dir_named;
    bool closed;     /* files named in the text are not opened */
    bool mutual_tls; /* the tls block being read is one of routes or gateways */
    char suggestion[RB_SUGGESTION_TEXT_MAX];
};

/** The key as the file spells it, for "%.*s". */
#define RB_KEY(entry) RB_S_ARG((entry)->key)

/** Returns false, for a reader to pass on. */
__attribute__((format(printf, 3, 4))) bool
rb_load_error(struct rb_load *load, const struct rb_conf_entry *entry, const char *format, ...);
__attribute__((format(printf, 3, 4))) void
rb_load_warning(struct rb_load *load, const struct rb_conf_entry *entry, const char *format, ...);
void rb_load_refuse(struct rb_load *load, const struct rb_conf_entry *entry);
/** Notes an option that is accepted and has no effect, for rb_config_lists.tuning. */
void rb_load_no_effect(struct rb_load *load, const struct rb_conf_entry *entry, const char *why);
/** The same for an option that only tunes nats-server. */
void rb_load_tuning(struct rb_load *load, const struct rb_conf_entry *entry);
/** Reports an unknown key, unless it is a variable. The known ones are those of `options`, which may be NULL, and `names`. */
void rb_load_unknown(struct rb_load *load, const struct rb_conf_entry *entry,
                     const struct rb_option *options, const char *names);
/** For other errors about an unknown key: returns their end, which suggests a known one. Valid until the next call. */
const char *rb_load_suggest(struct rb_load *load, const struct rb_conf_entry *entry,
                            const struct rb_option *options, const char *names);

#define RB_SHOWN_MAX 64
/** Formats a value of the wrong form for error texts. */
const char *rb_load_show(const struct rb_conf_value *value, char out[RB_SHOWN_MAX]);
/** Returns zeroed memory of the policy's arena; NULL, and the load fails, when refused. */
void *rb_load_take(struct rb_load *load, size_t bytes);
/** A copy in the arena with a NUL behind it. */
struct rb_slice rb_load_copy(struct rb_load *load, struct rb_slice text);
/** Returns the item of an array as a value of its own, under the array's key. */
struct rb_conf_entry rb_load_item(const struct rb_conf_entry *array,
                                  const struct rb_conf_item *item);

/** True if the value switches nothing on: false, 0, "", or a list or block of those. */
bool rb_load_is_nothing(const struct rb_conf_value *value);
/** Adds an error unless the value is of this kind. */
bool rb_load_kind(struct rb_load *load, const struct rb_conf_entry *entry, enum rb_conf_kind kind);
/** The same with an error in nats-server's words: `words`, then the kind that the value has. */
bool rb_load_expect(struct rb_load *load, const struct rb_conf_entry *entry, enum rb_conf_kind kind,
                    const char *words);
/** The same, but the error ends with the value. */
bool rb_load_expect_shown(struct rb_load *load, const struct rb_conf_entry *entry,
                          enum rb_conf_kind kind, const char *words);
/** True if the key is one of `names`, which have a blank between them. */
bool rb_load_is_key(const struct rb_conf_entry *entry, const char *names);
bool rb_load_bool(struct rb_load *load, const struct rb_conf_entry *entry, bool *ret_value);
bool rb_load_int(struct rb_load *load, const struct rb_conf_entry *entry, int64_t *ret_value);
/** Reads an integer from 0 to `max`. */
bool rb_load_size(struct rb_load *load, const struct rb_conf_entry *entry, int64_t max,
                  int64_t *ret_value);
/** Reads a text without a zero byte, shorter than `cap`. */
bool rb_load_text(struct rb_load *load, const struct rb_conf_entry *entry, char *out, size_t cap);
/** Reads a text without a zero byte, copied into the arena. */
bool rb_load_slice(struct rb_load *load, const struct rb_conf_entry *entry,
                   struct rb_slice *ret_text);
/** Reads a password, or a list of one or two. *ret_second is empty if there is one. */
void rb_load_passwords(struct rb_load *load, const struct rb_conf_entry *entry,
                       struct rb_slice *ret_first, struct rb_slice *ret_second);
/** Reads a text or an array of texts, as strings in the arena. */
bool rb_load_strings(struct rb_load *load, const struct rb_conf_entry *entry,
                     const char ***ret_strings, uint32_t *ret_count);
/**
 * Reads text as a Go duration; a bare integer is seconds, with a warning. Not below 0; 0 gives
 * `unset_ns`.
 */
bool rb_load_duration(struct rb_load *load, const struct rb_conf_entry *entry, uint64_t unset_ns,
                      uint64_t *ret_ns);
/**
 * Reads seconds as integer or float, or a Go duration. `what` begins the error text ("error parsing
 * tls config").
 */
bool rb_load_timeout(struct rb_load *load, const struct rb_conf_entry *entry, const char *what,
                     bool warn_long, int64_t *ret_ns);
/** Reads a text as a Go duration. `named`: the error begins with the key. */
bool rb_load_duration_text(struct rb_load *load, const struct rb_conf_entry *entry, bool named,
                           int64_t *ret_ns);
/** Reads text like "25%" or "25". False without an error when it is not. */
bool rb_load_percent_text(struct rb_slice text, int64_t *ret_percent);

/** Splits "host:port", "[v6]:port", ":port". False when a colon is missing or misplaced. */
bool rb_config_split_host_port(const char *text, struct rb_slice *ret_host, const char **ret_port);
bool rb_config_parse_port(const char *text, int64_t *ret_port);
/** True for "host" or "host:port" with a port from 0 to 65535. */
bool rb_config_is_advertisable(const char *text);
/** A port alone leaves `host` as it is; ":port" and "host:port" set it. */
bool rb_load_listen(struct rb_load *load, const struct rb_conf_entry *entry, char *host,
                    size_t host_cap, int32_t *ret_port);
/** Reads a port from -1 to 65535. */
bool rb_load_port(struct rb_load *load, const struct rb_conf_entry *entry, int32_t *ret_port);

/** Reads bytes: a number, or a text such as "5G". `name` begins the error. */
bool rb_load_storage(struct rb_load *load, const struct rb_conf_entry *entry, const char *name,
                     int64_t *ret_bytes);

/** One of the functions of base/typed.h. */
typedef const char *rb_typed_reader(struct rb_slice text, int64_t *ret_value);
/**
 * For ringbus's own options: reads a whole number, or a text by `read`. `what` follows "must be" in
 * the error.
 */
bool rb_load_typed(struct rb_load *load, const struct rb_conf_entry *entry, rb_typed_reader *read,
                   const char *what, int64_t *ret_value);
/** The same for bytes. */
bool rb_load_own_size(struct rb_load *load, const struct rb_conf_entry *entry, int64_t *ret_bytes);
/** The same for a duration; a bare integer is as for rb_load_duration. */
bool rb_load_own_duration(struct rb_load *load, const struct rb_conf_entry *entry,
                          uint64_t *ret_ns);

/** Gives a block the defaults of its table. */
void rb_load_presets(const struct rb_option *options, void *base);
/** Reads the entry by the table; false when it is not in it. */
bool rb_load_option(struct rb_load *load, const struct rb_conf_entry *entry,
                    const struct rb_option *options, void *base);
/** The same for every entry of `map`; the error for another key ends with `words`. */
void rb_load_fields(struct rb_load *load, const struct rb_conf_value *map,
                    const struct rb_option *options, void *base, const char *words);
/** Reads every entry of `map` by the table; a key that is not in the table is an unknown field. */
void rb_load_options(struct rb_load *load, const struct rb_conf_value *map,
                     const struct rb_option *options, void *base);

/* config_tls.c */
/** Makes a context and frees it, to check that the files exist and fit together. */
[[nodiscard]] enum rb_err rb_config_tls_try(const struct rb_tls_config *tls,
                                            char error[RB_CONFIG_ERROR_MAX]);
/** Reads the block. The caller decides about one without a certificate. */
void rb_load_tls(struct rb_load *load, const struct rb_conf_entry *entry,
                 struct rb_tls_config *ret_tls);
/** True if the block names a certificate. */
bool rb_config_tls_has_cert(const struct rb_tls_config *tls);

/* config_websocket.c, config_mqtt.c */
rb_load_setter rb_load_websocket, rb_load_mqtt;
/** Reads the `authorization` of a listener. `what` begins the error of its timeout. */
void rb_load_listener_login(struct rb_load *load, const struct rb_conf_entry *entry,
                            const char *what, struct rb_policy_login *login);

/* config_accounts.c, config_auth.c: blocks that need the whole top level, in this order */
/** Makes the policy's accounts from the names. False: no memory. */
bool rb_load_accounts_declare(struct rb_load *load);
void rb_load_accounts(struct rb_load *load);
void rb_load_authorization(struct rb_load *load, const struct rb_conf_entry *entry);
/** Users of all blocks -> the policy's array. */
void rb_load_users_finish(struct rb_load *load);
rb_load_setter rb_load_proxies;
/**
 * Puts the hash of `account` in place of {{account-hash()}} in a subject that the load owns, and
 * that of `imported` (-1: none) in place of {{account-hash-import()}}. False: `problem` says why.
 */
bool rb_load_expand(struct rb_load *load, struct rb_slice *subject, uint32_t account,
                    int64_t imported, char problem[256]);
/** Returns the index of an account; -1: unknown. */
int32_t rb_load_find_account(const struct rb_load *load, struct rb_slice name);
/**
 * Returns the index of an account that exports and imports can name: neither "$G" nor a system
 * account that is not in the file. -1: unknown.
 */
int32_t rb_load_account_named(const struct rb_load *load, struct rb_slice name);

/* config_operator.c, config_resolver.c, config_callout.c */
/** Reads the keys of operator mode; call before the accounts are declared. */
void rb_load_operator(struct rb_load *load);
/** Adds a placeholder for each account that routes and leaf nodes name; call after their blocks. */
void rb_load_operator_accounts(struct rb_load *load);
/** `url`: of the operator's account server, for a file without a resolver; empty: none. */
void rb_load_resolver(struct rb_load *load, struct rb_slice url);
/** True for the names of the memory resolver. */
bool rb_load_is_memory(struct rb_slice type);
/** Reads public keys of one kind: a text, or an array of them. `words` begin the error. */
struct rb_jwt_texts rb_load_keys(struct rb_load *load, const struct rb_conf_entry *entry,
                                 enum rb_nkey_kind kind, const char *words);
/** The order does not count. */
bool rb_same_keys(const struct rb_jwt_texts *a, const struct rb_jwt_texts *b);
rb_load_setter rb_load_callout;
/** Checks the callout's accounts and users; call after all users are read. */
void rb_load_check_callout(struct rb_load *load);
/** Returns callout_terms of a policy whose logins are complete. */
uint64_t rb_config_callout_terms(const struct rb_policy *policy,
                                 const struct rb_config_lists *lists);

/* config_users.c */
/** Reads users of a block; errors between users (a name twice) name the place of `told_at`. */
void rb_load_users(struct rb_load *load, const struct rb_conf_entry *entry,
                   const struct rb_conf_entry *told_at);
/** Reads permissions; NULL after an error. */
const struct rb_permissions *rb_load_permissions(struct rb_load *load,
                                                 const struct rb_conf_entry *entry);
/** The same into a pointer. */
rb_load_setter rb_load_set_permissions;
/** Reads one number of a struct rb_rates. */
rb_load_setter rb_load_set_rate;
/** Reads a subject or an array of them; with `queues` also "subject queue". */
void rb_load_subjects(struct rb_load *load, const struct rb_conf_entry *entry, bool queues,
                      struct rb_perm_list *ret_list);

/* config_jetstream.c */
rb_load_setter rb_load_jetstream;
rb_load_setter rb_load_store_dir;
rb_load_setter rb_load_account_jetstream;
/** Needs the accounts. */
void rb_load_default_domains(struct rb_load *load, const struct rb_conf_entry *entry);
bool rb_config_domain_valid(const char *domain);
/** True if "$JS.<domain>" is a subject that JetStream uses for another purpose. */
bool rb_config_domain_reserved(const char *domain);

/* config_bucket.c */
/** Needs the rest of the jetstream block. */
void rb_load_bucket(struct rb_load *load, const struct rb_conf_entry *entry);

/** These three read a member of struct rb_policy_bucket, which is their `base`. */
rb_load_setter rb_load_local_bytes, rb_load_local_age, rb_load_backup;
/** For a server without accounts, which has them in the object_storage block. Call when the accounts are known. */
void rb_load_bucket_defaults(struct rb_load *load);

/* config_ocsp.c */
rb_load_setter rb_load_ocsp, rb_load_ocsp_cache, rb_load_ocsp_peer;

/* config_cluster.c */
#define RB_ROUTE_PING_MAX_NS (30 * RB_SECOND_NS)
rb_load_setter rb_load_cluster;

/* config_transport.c */
rb_load_setter rb_load_transport;

/* config_share.c, config_mapping.c, config_imports.c: of an account */
rb_load_setter rb_load_exports, rb_load_imports, rb_load_mappings;
/** Checks imports against exports, and for cycles; errors name the place of the `accounts` key. */
void rb_load_check_imports(struct rb_load *load);

/* config_check.c */
/** True for a driver that needs only its name. */
bool rb_config_transport_known(const char *name);

/* config_seal.c */
struct rb_policy_account rb_config_plain_account(struct rb_slice name);
/** Says so in `error`, and returns RB_ERR_MEMORY. */
enum rb_err rb_config_no_memory(char error[RB_CONFIG_ERROR_MAX]);
/**
 * Makes a policy with "$G" and, if `system`, "$SYS"; *ret_lists lie in its arena. NULL: no memory.
 */
struct rb_policy *rb_config_draft(bool system, struct rb_config_lists **ret_lists);
/** Returns the lists for changes: asserts that the policy is not sealed. */
struct rb_config_lists *rb_config_own_lists(struct rb_config *config);
/** Makes the policy and lists when there are none. False: no memory. */
bool rb_config_begin(struct rb_config *config);
/**
 * rb_config_load_text without the seal, so that other options can override
 * the text. `gets_cert`: those have the certificate for clients, which the tls block may then lack.
 */
[[nodiscard]] enum rb_err rb_config_read_text(struct rb_config *config, const char *path,
                                              struct rb_slice text, bool gets_cert,
                                              char error[RB_CONFIG_ERROR_MAX]);
/**
 * The same for a file, which also becomes `config_file`; the error for a missing one is "open FILE:
 * no such file or directory".
 */
[[nodiscard]] enum rb_err rb_config_read_file(struct rb_config *config, const char *path,
                                              char error[RB_CONFIG_ERROR_MAX]);
/** Copies `text` into the policy's arena; NULL: no memory. */
const char *rb_config_keep(struct rb_config *config, const char *text);

/* config_server.c */
extern const struct rb_option rb_top_options[];

/* The tables and comparisons of blocks, each in the file of its block */
extern const struct rb_option rb_websocket_options[], rb_jetstream_options[];
rb_diff_compare rb_diff_client_tls, rb_diff_websocket, rb_diff_mqtt, rb_diff_jetstream,
    rb_diff_cluster, rb_diff_leafnodes, rb_diff_gateway, rb_diff_transport, rb_diff_ocsp,
    rb_diff_ocsp_cache, rb_diff_authorization, rb_diff_no_auth_user, rb_diff_system_account,
    rb_diff_operator, rb_diff_resolver, rb_diff_bucket;
rb_diff_same rb_same_default_domains, rb_same_callout;
bool rb_same_tls(const struct rb_tls_config *a, const struct rb_tls_config *b);
bool rb_same_ocsp_peer(const struct rb_config_ocsp_peer *a, const struct rb_config_ocsp_peer *b);
/** Compares the tls blocks of the listener of WebSocket or MQTT clients. */
void rb_diff_listener_tls(const struct rb_diff *diff, const struct rb_tls_config *a,
                          const struct rb_tls_config *b);
/** These two compare the logins of such listeners, in the running and the wanted configuration. */
bool rb_same_login(const struct rb_policy_login *x, const struct rb_policy_login *y);
bool rb_same_no_auth_user(const struct rb_diff *diff, const struct rb_policy_login *x,
                          const struct rb_policy_login *y);

/* config_accounts.c */
/** Gives users from `first` on without permissions of their own those of the block. */
void rb_load_fill_permissions(struct rb_load *load, uint32_t first,
                              const struct rb_permissions *permissions);
