/* senders.c - see senders.h. */
#include "js/stream/senders.h"

#include <string.h>

#include "js/group/saved.h"

/* Beyond these, the stream forgets the sender that has been silent longest. */
#define SENDERS_MAX 65536u

struct rb_js_sender {
    struct rb_js_sender *older, *newer;
    uint64_t id, number;
};

static uint64_t sender_hash(const void *item)
{
    return rb_map_hash_number(((const struct rb_js_sender *)item)->id);
}

static bool sender_equal(const void *item, struct rb_slice key)
{
    return memcmp(&((const struct rb_js_sender *)item)->id, key.ptr, sizeof(uint64_t)) == 0;
}

static struct rb_js_sender *find(const struct rb_js_senders *senders, uint64_t id)
{
    if (senders->newest == NULL || senders->newest->id == id) {
        return senders->newest;
    }
    return rb_map_find(&senders->by_id, rb_map_hash_number(id), rb_slice_of(&id, sizeof(id)));
}

static void unlink_sender(struct rb_js_senders *senders, const struct rb_js_sender *sender)
{
    *(sender->older == NULL ? &senders->oldest : &sender->older->newer) = sender->newer;
    *(sender->newer == NULL ? &senders->newest : &sender->newer->older) = sender->older;
}

void rb_js_senders_deinit(struct rb_js_senders *senders, struct rb_budget *budget)
{
    for (struct rb_js_sender *sender = senders->oldest, *next; sender != NULL; sender = next) {
        next = sender->newer;
        rb_free(budget, sender, sizeof(*sender));
    }
    if (senders->by_id.budget != NULL) {
        rb_map_deinit(&senders->by_id);
    }
    rb_free(budget, senders->passed, RB_JS_PASSED_COUNT * sizeof(*senders->passed));
    *senders = (struct rb_js_senders){ 0 };
}

uint64_t rb_js_senders_last(const struct rb_js_senders *senders, uint64_t id)
{
    const struct rb_js_sender *sender = find(senders, id);
    return sender == NULL ? 0 : sender->number;
}

/* Returns one that is not linked yet. NULL: memory refused. */
static struct rb_js_sender *add(struct rb_js_senders *senders, struct rb_budget *budget,
                                uint64_t id)
{
    struct rb_js_sender *sender = rb_alloc(budget, sizeof(*sender));
    if (sender == NULL) {
        return NULL;
    }
    if (senders->by_id.budget == NULL) {
        rb_map_init(&senders->by_id, budget, 0, sender_equal, sender_hash);
    }
    sender->id = id;
    if (rb_map_insert(&senders->by_id, sender_hash(sender), sender) != RB_OK) {
        rb_free(budget, sender, sizeof(*sender));
        return NULL;
    }
    if (senders->count == SENDERS_MAX) {
        struct rb_js_sender *oldest = senders->oldest;
        unlink_sender(senders, oldest);
        (void)rb_map_remove(&senders->by_id, sender_hash(oldest), oldest);
        rb_free(budget, oldest, sizeof(*oldest));
    } else {
        senders->count++;
    }
    return sender;
}

bool rb_js_senders_note(struct rb_js_senders *senders, struct rb_budget *budget, uint64_t id,
                        uint64_t number)
{
    struct rb_js_sender *sender = find(senders, id);
    if (sender != NULL) {
        unlink_sender(senders, sender);
    } else if ((sender = add(senders, budget, id)) == NULL) {
        return false;
    }
    *sender = (struct rb_js_sender){ .older = senders->newest, .id = id, .number = number };
    *(sender->older == NULL ? &senders->oldest : &sender->older->newer) = sender;
    senders->newest = sender;
    return true;
}

void rb_js_senders_save(const struct rb_js_senders *senders, struct rb_out *out)
{
    rb_js_put_number(out, senders->count);
    for (const struct rb_js_sender *sender = senders->oldest; sender != NULL;
         sender = sender->newer) {
        rb_js_put_number(out, sender->id);
        rb_js_put_number(out, sender->number);
    }
}

enum rb_err rb_js_senders_load(struct rb_js_senders *senders, struct rb_budget *budget,
                               struct rb_reader *reader)
{
    uint64_t count = rb_read_u64(reader);
    if (count > SENDERS_MAX) {
        return RB_ERR_CORRUPT;
    }
    for (; count > 0; count--) {
        const uint64_t id = rb_read_u64(reader);
        if (!rb_js_senders_note(senders, budget, id, rb_read_u64(reader))) {
            return RB_ERR_MEMORY;
        }
    }
    return rb_reader_ok(reader) ? RB_OK : RB_ERR_CORRUPT;
}
