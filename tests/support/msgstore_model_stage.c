/* msgstore_model_stage.c - the model store has no segments, so it refuses to stage messages. */
#include "ringbus/check.h"
#include "ringbus/msgstage.h"

void rb_msgstage_want(struct rb_msgstore *store, bool wanted)
{
}

bool rb_msgstage_ready(const struct rb_msgstore *store)
{
    return true;
}

bool rb_msgstage_flagged(const struct rb_msgstore *store)
{
    return false;
}

bool rb_msgstage_busy(const struct rb_msgstore *store)
{
    return false;
}

void rb_msgstage_keep(struct rb_msgstore *store)
{
    rb_unreachable("nothing is staged");
}

enum rb_err rb_msgstage_put(struct rb_msgstore *store, const struct rb_message *message,
                            struct rb_msgstage **ret_staged)
{
    return RB_ERR_BUSY;
}

enum rb_msgstage_state rb_msgstage_state(const struct rb_msgstage *staged)
{
    rb_unreachable("nothing is staged");
}

struct rb_msgstage_place rb_msgstage_place(const struct rb_msgstage *staged)
{
    rb_unreachable("nothing is staged");
}

bool rb_msgstage_end(struct rb_msgstage *staged)
{
    rb_unreachable("nothing is staged");
}

bool rb_msgstage_cover(struct rb_msgstage_window *window, const struct rb_msgstage_place *place,
                       uint32_t bytes_max)
{
    rb_unreachable("nothing is staged");
}

bool rb_msgstage_name(const struct rb_msgstore *store, uint64_t serial, uint32_t index,
                      char out[RB_MSGSTAGE_NAME_BYTES])
{
    rb_unreachable("nothing is staged");
}

enum rb_err rb_msgstage_find(const struct rb_msgstore *store,
                             const struct rb_msgstage_window *window, uint64_t read_bytes,
                             const struct rb_msgstage_place *place, const uint8_t **ret_payload)
{
    rb_unreachable("nothing is staged");
}

enum rb_err rb_msgstage_read(struct rb_msgstore *store, const struct rb_msgstage_place *place,
                             uint8_t *payload)
{
    rb_unreachable("nothing is staged");
}

void rb_msgstage_lose(struct rb_msgstore *store, uint64_t seq)
{
    rb_unreachable("nothing is staged");
}
