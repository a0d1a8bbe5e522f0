/* msgstore_model_pin.c - pins of a modelled store. They keep no removed message: tests of that use the real store. */
#include <stdlib.h>

#include "ringbus/msgpin.h"

struct rb_msgpin {
    struct rb_msgstore *store;
    uint64_t seq, last_seq;
};

enum rb_err rb_msgpin_create(struct rb_msgstore *store, bool keeps, struct rb_msgpin **ret_pin)
{
    struct rb_msgstore_state state;
    struct rb_msgpin *const pin = malloc(sizeof(*pin));
    if (pin == NULL) {
        return RB_ERR_MEMORY;
    }
    rb_msgstore_state(store, &state);
    *pin = (struct rb_msgpin){ store, state.first_seq, state.last_seq };
    *ret_pin = pin;
    return RB_OK;
}

void rb_msgpin_destroy(struct rb_msgpin *pin)
{
    free(pin);
}

enum rb_err rb_msgpin_next(struct rb_msgpin *pin, struct rb_msgstore_wait *wait,
                           struct rb_message *ret_message)
{
    const uint64_t seq = rb_msgstore_next(pin->store, pin->seq);
    if (seq == 0 || seq > pin->last_seq) {
        return RB_ERR_MISSING;
    }
    const enum rb_err err = rb_msgstore_get(pin->store, seq, wait, ret_message);
    ret_message->seq = seq;
    pin->seq = err == RB_ERR_BUSY ? seq : seq + 1;
    return err;
}

bool rb_msgpin_broken(const struct rb_msgpin *pin)
{
    return false;
}
