/* reached_limits.c - see reached_limits.h. */
#include "core/client/reached_limits.h"

#include <stdio.h>
#include <string.h>

#include "core/account/account.h"
#include "core/client/state.h"
#include "ringbus/shortage.h"

void rb_reached_limits_add(struct rb_reached_limits *refusals, const struct rb_reached_limit *note)
{
    struct rb_reached_limit *place = refusals->notes;
    for (uint32_t i = 0; i < RB_REACHED_LIMITS_MAX; i++) {
        struct rb_reached_limit *const kept = &refusals->notes[i];
        if (kept->limit == note->limit && strcmp(kept->account, note->account) == 0) {
            place = kept;
            break;
        }
        place = kept->until_ns < place->until_ns ? kept : place;
    }
    if (place->until_ns <= note->until_ns) {
        *place = *note;
    }
}

void rb_reached_limits_note(struct rb_core *core, const struct rb_account *account,
                            enum rb_refusing_limit limit, int64_t max)
{
    struct rb_reached_limit note = { .until_ns = core->now_ns + RB_SHORTAGE_LASTS_NS,
                                     .max = max,
                                     .limit = limit };
    if (account != nullptr) {
        const struct rb_slice label = rb_account_label(account);
        (void)snprintf(note.account, sizeof(note.account), "%.*s", RB_S_ARG(account->name));
        (void)snprintf(note.label, sizeof(note.label), "%.*s", RB_S_ARG(label));
    }
    rb_reached_limits_add(&core->client_room->refusals, &note);
}

const struct rb_reached_limits *rb_reached_limits_of(const struct rb_core *core)
{
    return &core->client_room->refusals;
}
