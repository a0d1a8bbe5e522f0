/* watermark.c - see watermark.h. */
#include "core/conn/watermark.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/number.h"
#include "core/account/records.h"
#include "core/conn/state.h"

#define MS_NS UINT64_C(1000000)
#define LAG_DIGITS 13 /* their ns fit into 64 bits */

/* Links */

void rb_watermark_add(struct rb_core *core, struct rb_watermark *mark,
                      void (*ping)(struct rb_watermark *mark))
{
    if (mark->core == NULL) {
        mark->core = core;
        mark->ping = ping;
        rb_list_append(&core->conn_room->watermark.links, &mark->link);
        core->conn_room->watermark.changed = true;
    }
}

void rb_watermark_remove(struct rb_watermark *mark)
{
    if (mark->core != NULL) {
        rb_list_remove(&mark->link);
        mark->core->conn_room->watermark.changed = true;
        mark->core = NULL;
    }
}

uint32_t rb_watermark_pinged(struct rb_watermark *mark)
{
    mark->pings++;
    if (mark->core != NULL && mark->pongs >= mark->timed) {
        mark->timed = mark->pings;
        mark->timed_ns = mark->core->now_ns;
    }
    return mark->pings;
}

void rb_watermark_ponged(struct rb_watermark *mark, struct rb_slice lag_ms)
{
    if (mark->pongs == mark->pings || ++mark->pongs != mark->timed || mark->core == NULL) {
        return;
    }
    uint64_t ms;
    const uint64_t lag_ns = rb_slice_decimal(lag_ms, LAG_DIGITS, &ms) ? ms * MS_NS : 0;
    if (mark->timed_ns > mark->time_ns + lag_ns) {
        mark->time_ns = mark->timed_ns - lag_ns;
        mark->core->conn_room->watermark.changed = true;
    }
}

/* Shards */

static struct rb_shard_watermark *own_part(const struct rb_core *core)
{
    return &core->account_table->watermarks[core->options.shard_index];
}

static uint64_t older(uint64_t time_ns, const _Atomic uint64_t *shared_ns)
{
    const uint64_t other_ns = atomic_load(shared_ns);
    return other_ns == 0 ? time_ns : rb_min(time_ns, other_ns);
}

/* Invariant 3. */
static struct rb_watermark_times look(struct rb_core *core)
{
    uint64_t mail_ns = core->now_ns, links_ns = core->now_ns, diverting_ns = core->now_ns;
    for (uint32_t shard = 0; shard < core->options.shard_count; shard++) {
        mail_ns = older(mail_ns, &core->account_table->watermarks[shard].turn_ns);
        links_ns = older(links_ns, &core->account_table->watermarks[shard].links_ns);
        diverting_ns = older(diverting_ns, &core->account_table->watermarks[shard].diverting_ns);
    }
    core->conn_room->watermark.seen =
        (struct rb_watermark_times){ mail_ns, rb_min(mail_ns, links_ns),
                                     rb_min(mail_ns, diverting_ns) };
    return core->conn_room->watermark.sure;
}

uint64_t rb_watermark_read(struct rb_core *core)
{
    return look(core).all_ns;
}

struct rb_slice rb_watermark_pong(struct rb_core *core, bool relays,
                                  char out[RB_WATERMARK_PONG_MAX])
{
    const struct rb_watermark_times times = look(core);
    const uint64_t lag_ns = core->now_ns - (relays ? times.all_ns : times.mail_ns);
    (void)snprintf(out, RB_WATERMARK_PONG_MAX, "PONG %" PRIu64 "\r\n", lag_ns / MS_NS + 1);
    return rb_slice_text(out);
}

void rb_watermark_hurry(struct rb_core *core, uint64_t time_ns)
{
    for (uint32_t shard = 0; shard < core->options.shard_count; shard++) {
        struct rb_shard_watermark *const part = &core->account_table->watermarks[shard];
        if (older(time_ns, &part->links_ns) < time_ns &&
            atomic_load(&part->hurried_ns) + RB_SECOND_NS / 2 <= core->now_ns) {
            atomic_store(&part->hurried_ns, core->now_ns);
            core->conn_room->watermark.wakes |= UINT64_C(1) << shard;
        }
    }
}

bool rb_watermark_chase(struct rb_core *core, uint64_t time_ns)
{
    for (uint32_t shard = 0; shard < core->options.shard_count; shard++) {
        struct rb_shard_watermark *const part = &core->account_table->watermarks[shard];
        if (older(time_ns, &part->diverting_ns) < time_ns &&
            atomic_load(&part->wanted_ns) < time_ns) {
            atomic_store(&part->wanted_ns, time_ns);
            core->conn_room->watermark.wakes |= UINT64_C(1) << shard;
        }
    }
    return look(core).diverting_ns >= time_ns;
}

bool rb_watermark_all_divert(const struct rb_core *core)
{
    bool all = true;
    for (uint32_t shard = 0; shard < core->options.shard_count; shard++) {
        all &= !atomic_load(&core->account_table->watermarks[shard].has_other_links);
    }
    return all;
}

/* Turns */

void rb_watermark_begin_turn(struct rb_core *core)
{
    atomic_store_explicit(&own_part(core)->turn_ns, core->now_ns, memory_order_release);
}

void rb_watermark_took_mail(struct rb_core *core)
{
    struct rb_shard_watermark *const part = own_part(core);
    const uint64_t hurried_ns = atomic_load(&part->hurried_ns);
    const bool hurried = hurried_ns != core->conn_room->watermark.hurried_ns;
    core->conn_room->watermark.sure = core->conn_room->watermark.seen;
    if (!hurried && atomic_load(&part->wanted_ns) == 0) {
        return;
    }
    const uint64_t wanted_ns = atomic_exchange(&part->wanted_ns, 0);
    core->conn_room->watermark.hurried_ns = hurried_ns;
    RB_LIST_EACH (struct rb_watermark, mark, &core->conn_room->watermark.links, link) {
        /* A route's first PING says that its list of interest is complete. */
        if (mark->pings > 0 && mark->pongs == mark->pings &&
            (hurried || (mark->diverts && mark->time_ns < wanted_ns))) {
            mark->ping(mark);
        }
    }
}

uint64_t rb_watermark_end_turn(struct rb_core *core)
{
    const uint64_t wakes = core->conn_room->watermark.wakes;
    core->conn_room->watermark.wakes = 0;
    if (core->conn_room->watermark.changed) {
        uint64_t oldest_ns = UINT64_MAX, diverting_ns = UINT64_MAX;
        bool has_others = false;
        RB_LIST_EACH (const struct rb_watermark, mark, &core->conn_room->watermark.links, link) {
            oldest_ns = rb_min(oldest_ns, mark->time_ns);
            diverting_ns = mark->diverts ? rb_min(diverting_ns, mark->time_ns) : diverting_ns;
            has_others |= !mark->diverts;
        }
        atomic_store(&own_part(core)->diverting_ns, diverting_ns == 0 ? 1 : diverting_ns);
        atomic_store(&own_part(core)->has_other_links, has_others);
        atomic_store(&own_part(core)->links_ns, oldest_ns == 0 ? 1 : oldest_ns);
        core->conn_room->watermark.changed = false;
    }
    atomic_store_explicit(&own_part(core)->turn_ns, 0, memory_order_release);
    return wakes;
}
