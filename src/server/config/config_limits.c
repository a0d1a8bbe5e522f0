/* config_limits.c - limits, timeouts and sizes, and the defaults of all options. */
#include "server/config/config_load.h"

#include <inttypes.h>
#include <string.h>

#include "ringbus/bounds.h"
#include "server/config/config.h"

#define PENDING_DEFAULT (64ull * 1024 * 1024)
#define MEMORY_BUDGET_MIN (1024 * 1024)
#define LAME_DUCK_DURATION_DEFAULT_NS (120 * RB_SECOND_NS)
#define LAME_DUCK_DURATION_MIN_NS ((int64_t)(30 * RB_SECOND_NS))
#define LAME_DUCK_GRACE_DEFAULT_NS (10 * RB_SECOND_NS)

/* ------------------------------------------------------------------ limits */

void rb_load_set_max_connections(struct rb_load *load, const struct rb_conf_entry *entry,
                                 void *base)
{
    struct rb_config *config = base;
    int64_t count;
    if (rb_load_int(load, entry, &count)) {
        config->max_connections = count <= 0 ? -1 : count;
    }
}

/** Below 0 is as 0, which sets no limit. */
static void read_limit(struct rb_load *load, const struct rb_conf_entry *entry, int64_t max,
                       uint32_t *field)
{
    int64_t count;
    if (!rb_load_int(load, entry, &count)) {
        return;
    }
    if (count > max) {
        rb_load_error(load, entry, "%.*s value is too big", RB_KEY(entry));
        return;
    }
    *field = count < 0 ? 0 : (uint32_t)count;
}

void rb_load_set_max_subscriptions(struct rb_load *load, const struct rb_conf_entry *entry,
                                   void *base)
{
    read_limit(load, entry, UINT32_MAX, &load->config->max_subscriptions);
}

void rb_load_set_max_traced_msg_len(struct rb_load *load, const struct rb_conf_entry *entry,
                                    void *base)
{
    read_limit(load, entry, INT32_MAX, &load->config->max_traced_msg_bytes);
}

void rb_load_set_max_sub_tokens(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_config *config = base;
    int64_t count;
    if (!rb_load_int(load, entry, &count)) {
        return;
    }
    if (count < 1 || count > UINT8_MAX) {
        rb_load_error(load, entry, "%.*s value %s", RB_KEY(entry),
                      count < 1 ? "can not be negative" : "is too big");
        return;
    }
    config->max_sub_tokens = (uint32_t)count;
}

void rb_load_set_max_pending(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    int64_t bytes;
    if (rb_load_size(load, entry, INT64_MAX, &bytes)) {
        load->config->max_pending_bytes = bytes == 0 ? PENDING_DEFAULT : (uint64_t)bytes;
    }
}

void rb_load_set_write_timeout(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    char policy[RB_CONFIG_TEXT_MAX];
    if (!rb_load_text(load, entry, policy, sizeof(policy))) {
        return;
    }
    if (strcmp(policy, "retry") == 0) {
        rb_load_error(load, entry,
                      "option \"%.*s\" with the value \"retry\" is not supported by ringbus",
                      RB_KEY(entry));
    } else if (strcmp(policy, "default") != 0 && strcmp(policy, "close") != 0) {
        rb_load_error(load, entry, "%.*s must be 'default', 'close' or 'retry'", RB_KEY(entry));
    }
}

/* ------------------------------------------------------------------ lame duck mode */

/* Both take only a text; a number is refused, as in nats-server. */
void rb_load_set_lame_duck_duration(struct rb_load *load, const struct rb_conf_entry *entry,
                                    void *base)
{
    char shown[RB_DURATION_TEXT_MAX];
    int64_t ns;
    if (!rb_load_duration_text(load, entry, true, &ns)) {
        return;
    }
    if (ns < LAME_DUCK_DURATION_MIN_NS) {
        rb_load_error(load, entry, "invalid lame_duck_duration of %s, minimum is 30 seconds",
                      rb_config_show_duration(ns, shown));
        return;
    }
    load->config->lame_duck_duration_ns = (uint64_t)ns;
}

void rb_load_set_lame_duck_grace(struct rb_load *load, const struct rb_conf_entry *entry,
                                 void *base)
{
    int64_t ns;
    if (!rb_load_duration_text(load, entry, true, &ns)) {
        return;
    }
    if (ns < 0) {
        rb_load_error(load, entry, "invalid lame_duck_grace_period, needs to be positive");
        return;
    }
    load->config->lame_duck_grace_ns = (uint64_t)ns;
}

/* ------------------------------------------------------------------ shards and memory */

void rb_load_set_shards(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    int64_t count;
    if (!rb_load_int(load, entry, &count)) {
        return;
    }
    if (count < 1 || count > RB_SHARDS_MAX) {
        rb_load_error(load, entry, "%.*s %" PRId64 " is not between 1 and %d", RB_KEY(entry), count,
                      RB_SHARDS_MAX);
        return;
    }
    load->config->shards = (uint32_t)count;
}

void rb_load_set_memory_budget(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    int64_t bytes;
    if (!rb_load_size(load, entry, INT64_MAX, &bytes)) {
        return;
    }
    if (bytes < MEMORY_BUDGET_MIN) {
        rb_load_error(load, entry, "%.*s must be at least %d bytes", RB_KEY(entry),
                      MEMORY_BUDGET_MIN);
        return;
    }
    load->config->memory_budget_bytes = (uint64_t)bytes;
}

/* ------------------------------------------------------------------ defaults */

void rb_config_defaults(struct rb_config *config)
{
    *config = (struct rb_config){
        .host = "0.0.0.0",
        .port = RB_PORT_DEFAULT,
        .transport = "uring",
        .logtime = true,
        .http_base_path = "/",
        .max_connections = RB_CONFIG_CONNECTIONS,
        .max_control_line = RB_CONTROL_LINE_DEFAULT,
        .max_payload = RB_PAYLOAD_DEFAULT,
        .max_pending_bytes = PENDING_DEFAULT,
        .max_closed_clients = RB_CLOSED_CLIENTS_DEFAULT,
        .ping_interval_ns = RB_PING_INTERVAL_DEFAULT_NS,
        .ping_max = RB_PING_MAX_DEFAULT,
        .write_deadline_ns = RB_WRITE_DEADLINE_DEFAULT_NS,
        .auth_timeout_ns = RB_AUTH_TIMEOUT_DEFAULT_NS,
        .lame_duck_duration_ns = LAME_DUCK_DURATION_DEFAULT_NS,
        .lame_duck_grace_ns = LAME_DUCK_GRACE_DEFAULT_NS,
        .ws_handshake_timeout_ns = 2 * RB_SECOND_NS,
        .jetstream = { .max_memory = -1, .max_storage = -1 },
    };
}
