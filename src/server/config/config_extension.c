/* config_extension.c - see config_extension.h. */
#include "server/config/config_extension.h"

#include "cluster/members/options.h"
#include "proto/subject.h"
#include "server/config/config_cluster.h"
#include "server/config/config_link.h"

static bool has_empty_default_domain(const struct rb_config_lists *lists)
{
    bool found = false;
    for (uint32_t i = 0; i < lists->js_domain_count; i++) {
        found |= lists->js_domains[i].len == 0;
    }
    return found;
}

static bool denies_consensus(const struct rb_leaf_remote *remote)
{
    bool found = false;
    for (uint32_t i = 0; i < remote->deny_import_count; i++) {
        found |= rb_subject_subset(RB_S("$NRG.>"), remote->deny_imports[i]);
    }
    return found;
}

bool rb_config_dials_with_system_account(const struct rb_config *config)
{
    const struct rb_policy *policy = config->policy;
    const struct rb_config_leaf *leaf = config->lists->leaf;
    bool found = false;
    for (uint32_t i = 0;
         leaf != NULL && policy->system_account >= 0 && i < leaf->options.remote_count; i++) {
        const struct rb_leaf_remote *remote = &leaf->options.remotes[i];
        found |= rb_slice_equal(rb_slice_text(remote->account),
                                policy->accounts[policy->system_account].name) &&
                 !denies_consensus(remote);
    }
    return found;
}

bool rb_config_accepts_extension(const struct rb_config *config)
{
    const struct rb_config_jetstream *jetstream = &config->jetstream;
    const struct rb_cluster_options *cluster = config->lists->cluster;
    return !has_empty_default_domain(config->lists) &&
           (jetstream->enabled
                ? cluster != NULL && (cluster->set || cluster->is_edge)
                : jetstream->domain[0] != '\0' || jetstream->extension_hint == RB_HINT_WILL_EXTEND);
}

bool rb_config_may_be_edge(const struct rb_config *config)
{
    return rb_config_accepts_extension(config) && rb_config_dials_with_system_account(config);
}

bool rb_config_offers_extension(const struct rb_config *config)
{
    return rb_config_may_be_edge(config) && config->jetstream.extension_hint != RB_HINT_NO_EXTEND;
}

bool rb_config_settle_extension(struct rb_config *config)
{
    const struct rb_config_lists *lists = config->lists;
    if (!config->jetstream.enabled || config->jetstream.extension_hint != RB_HINT_WILL_EXTEND ||
        (lists->cluster != NULL && lists->cluster->port != 0) || has_empty_default_domain(lists) ||
        !rb_config_dials_with_system_account(config)) {
        return true;
    }
    struct rb_cluster_options *cluster = rb_config_own_cluster(config);
    if (cluster == NULL) {
        return false;
    }
    cluster->is_edge = true;
    if (cluster->name == NULL || cluster->name[0] == '\0') {
        cluster->name = rb_arena_copy(config->policy->arena, rb_slice_text(config->server_name));
    }
    return cluster->name != NULL;
}
