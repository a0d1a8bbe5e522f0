/* siblings.c - in a cluster: notices that the directory of another home of this server is lost.
 *
 * An assignment names the first members of a stream by the incarnation of one home, but the replica may be in any.
 * If that one is lost, the server must not begin the replica anew as the member that it was. So each log lists the
 * incarnations of all other homes, and each home draws a new one when one of those is missing.
 * A log that lacks a file counts as missing, since that file may have had all records of a replica. */
#include "js/home/home_inside.h"

static bool is_among(const _Atomic uint64_t *incarnations, uint32_t count, uint64_t incarnation)
{
    for (uint32_t i = 0; i < count; i++) {
        if (incarnations[i] == incarnation) {
            return true;
        }
    }
    return false;
}

/* An incarnation that the log lists, and that is not among these; 0: there is none. */
static uint64_t find_missing(struct rb_js *js, const _Atomic uint64_t *incarnations, uint32_t count)
{
    struct rb_wal_state_at at = { 0 };
    while (rb_wal_state_next(js->log, RB_JS_HOME_GROUP, &at)) {
        if (at.type == RB_JS_STATE_SIBLING && !is_among(incarnations, count, at.key)) {
            return at.key;
        }
    }
    return 0;
}

enum rb_err rb_js_siblings_check(struct rb_js *js)
{
    struct rb_js_start *const start = &rb_js_home(js)->start;
    struct rb_js_homes *homes = js->homes;
    uint32_t home = js->options.home;
    if (!homes->options.clustered || start->siblings_checked) {
        return RB_OK;
    }
    const bool lacks_file = start->missing_count > 0;
    uint64_t own = rb_js_home_incarnation(js);
    homes->found_incarnations[home] = lacks_file ? 0 : own;
    if (!rb_js_homes_reach(homes, home, RB_JS_HOME_OPENED)) {
        return RB_ERR_BUSY;
    }
    start->siblings_checked = true;
    if (own == 0 || rb_js_home_retires(homes, home) ||
        (!lacks_file &&
         find_missing(js, homes->found_incarnations, homes->options.home_count) == 0)) {
        return RB_OK;
    }
    if (!atomic_exchange(&homes->told_of_loss, true)) {
        rb_log_err(js->text_log,
                   "JetStream: the log of a shard is missing in the storage directory, in whole or "
                   "in part: its replicas return from the other servers");
    }
    return rb_js_states_remove(js, RB_JS_HOME_GROUP, RB_JS_STATE_HOME, own);
}

enum rb_err rb_js_siblings_record(struct rb_js *js)
{
    const struct rb_js_homes *homes = js->homes;
    uint32_t count = homes->options.clustered && !rb_js_home_retires(homes, js->options.home)
                         ? homes->options.shard_count
                         : 0;
    enum rb_err err = RB_OK;
    for (uint64_t gone;
         err == RB_OK && count > 0 && (gone = find_missing(js, homes->incarnations, count)) != 0;) {
        err = rb_js_states_remove(js, RB_JS_HOME_GROUP, RB_JS_STATE_SIBLING, gone);
    }
    for (uint32_t i = 0; err == RB_OK && i < count; i++) {
        uint64_t other = homes->incarnations[i];
        if (i != js->options.home &&
            !rb_js_has_state(js->log, RB_JS_HOME_GROUP, RB_JS_STATE_SIBLING, other)) {
            err = rb_js_states_put(js, RB_JS_HOME_GROUP, RB_JS_STATE_SIBLING, other, RB_S("s"));
        }
    }
    return err;
}
