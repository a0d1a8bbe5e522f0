/* senders.c - see senders.h. An item of the saved rest is kind, id, number and stamp; that of the kind RB_JS_RECENT has
 * `forgotten` as its stamp. The number of items stands before them and behind them, then MAGIC. */
#include "js/state/senders.h"

#include <string.h>

#include "base/number.h"

#define MAGIC UINT64_C(0x3130444E534A4252) /* "RBJSND01" */
#define ITEM_BYTES 32u

struct rb_js_sender {
    struct rb_js_sender *older, *newer;
    uint64_t id, number, stamp;
};

static struct rb_js_sender *find_sender(const struct rb_js_sender_list *list, uint64_t id)
{
    if (list->newest == NULL || list->newest->id == id) {
        return list->newest;
    }
    return rb_map_find(&list->by_id, rb_map_hash_number(id), rb_slice_of(&id, sizeof(id)));
}

static void unlink_sender(struct rb_js_sender_list *list, const struct rb_js_sender *sender)
{
    *(sender->older == NULL ? &list->oldest : &sender->older->newer) = sender->newer;
    *(sender->newer == NULL ? &list->newest : &sender->newer->older) = sender->older;
}

static void drop_sender(struct rb_js_sender_list *list, struct rb_js_sender *sender)
{
    unlink_sender(list, sender);
    (void)rb_map_remove(&list->by_id, rb_map_hash_of(&list->by_id, sender), sender);
    rb_free(list->by_id.budget, sender, sizeof(*sender));
}

bool rb_js_senders_free(struct rb_js_senders *senders, struct rb_budget *budget, uint32_t most)
{
    for (size_t kind = 0; kind < RB_JS_SENDER_KINDS; kind++) {
        struct rb_js_sender_list *list = &senders->lists[kind];
        while (list->oldest != NULL) {
            if (most-- == 0) {
                return true;
            }
            drop_sender(list, list->oldest);
        }
        if (list->by_id.budget != NULL) {
            rb_map_deinit(&list->by_id);
        }
        *list = (struct rb_js_sender_list){ 0 };
    }
    *senders = (struct rb_js_senders){ 0 };
    return false;
}

static uint64_t number_in(const struct rb_js_sender_list *list, uint64_t id)
{
    const struct rb_js_sender *sender = find_sender(list, id);
    return sender == NULL ? 0 : sender->number;
}

uint64_t rb_js_senders_recent(const struct rb_js_senders *senders, uint64_t id)
{
    return number_in(&senders->lists[RB_JS_RECENT], id);
}

uint64_t rb_js_senders_last(const struct rb_js_senders *senders, uint64_t id)
{
    uint64_t last = 0;
    for (size_t kind = 0; kind < RB_JS_SENDER_KINDS; kind++) {
        last = rb_max(last, number_in(&senders->lists[kind], id));
    }
    return last;
}

/* Returns one that is not linked yet. NULL: memory refused. */
static struct rb_js_sender *add_sender(struct rb_js_sender_list *list, struct rb_budget *budget,
                                       uint64_t id)
{
    struct rb_js_sender *sender = rb_alloc(budget, sizeof(*sender));
    if (sender == NULL) {
        return NULL;
    }
    if (list->by_id.budget == NULL) {
        rb_map_init(&list->by_id, budget, 0, RB_MAP_BYTES(struct rb_js_sender, id));
    }
    sender->id = id;
    if (rb_map_insert(&list->by_id, rb_map_hash_of(&list->by_id, sender), sender) != RB_OK) {
        rb_free(budget, sender, sizeof(*sender));
        return NULL;
    }
    return sender;
}

/* Makes it the newest of its kind. False: memory refused. */
static bool put_sender(struct rb_js_senders *senders, struct rb_budget *budget,
                       enum rb_js_sender_kind kind, uint64_t id, uint64_t number, uint64_t stamp)
{
    struct rb_js_sender_list *list = &senders->lists[kind];
    struct rb_js_sender *sender = find_sender(list, id);
    if (sender != NULL) {
        unlink_sender(list, sender);
    } else if ((sender = add_sender(list, budget, id)) == NULL) {
        return false;
    }
    *sender = (struct rb_js_sender){
        .older = list->newest, .id = id, .number = number, .stamp = rb_max(sender->stamp, stamp)
    };
    *(sender->older == NULL ? &list->oldest : &sender->older->newer) = sender;
    list->newest = sender;
    if (kind != RB_JS_KEPT && list->by_id.count > RB_JS_SENDERS_MAX) {
        senders->forgotten =
            rb_max(senders->forgotten, rb_max(list->oldest->number, list->oldest->stamp));
        drop_sender(list, list->oldest);
    }
    return true;
}

bool rb_js_senders_note(struct rb_js_senders *senders, struct rb_budget *budget, uint64_t id,
                        uint64_t number, uint64_t stamp)
{
    const struct rb_js_sender *ended =
        stamp == 0 ? NULL : find_sender(&senders->lists[RB_JS_ENDED], id);
    const enum rb_js_sender_kind kind =
        ended != NULL && ended->stamp > stamp ? RB_JS_ENDED : RB_JS_KEPT;
    return put_sender(senders, budget, RB_JS_RECENT, id, number, 0) &&
           (stamp == 0 || put_sender(senders, budget, kind, id, number, stamp));
}

bool rb_js_senders_end(struct rb_js_senders *senders, struct rb_budget *budget, uint64_t id,
                       uint64_t stamp)
{
    struct rb_js_sender *kept = find_sender(&senders->lists[RB_JS_KEPT], id);
    if (kept == NULL || kept->stamp >= stamp) {
        return true;
    }
    const uint64_t number = kept->number;
    drop_sender(&senders->lists[RB_JS_KEPT], kept);
    return put_sender(senders, budget, RB_JS_ENDED, id, number, stamp);
}

void rb_js_senders_save(const struct rb_js_senders *senders, struct rb_out *out)
{
    const struct rb_js_sender_list *list = &senders->lists[RB_JS_RECENT];
    rb_js_put_number(out, list->by_id.count);
    for (const struct rb_js_sender *sender = list->oldest; sender != NULL; sender = sender->newer) {
        rb_js_put_number(out, sender->id);
        rb_js_put_number(out, sender->number);
    }
}

enum rb_err rb_js_senders_load(struct rb_js_senders *senders, struct rb_budget *budget,
                               struct rb_reader *reader)
{
    uint64_t count = rb_read_u64(reader);
    if (count > RB_JS_SENDERS_MAX) {
        return RB_ERR_CORRUPT;
    }
    for (; count > 0; count--) {
        const uint64_t id = rb_read_u64(reader);
        if (!put_sender(senders, budget, RB_JS_RECENT, id, rb_read_u64(reader), 0)) {
            return RB_ERR_MEMORY;
        }
    }
    return rb_reader_ok(reader) ? RB_OK : RB_ERR_CORRUPT;
}

static void save_item(struct rb_js_saved_place *place, struct rb_out *out,
                      const struct rb_js_sender *sender)
{
    rb_js_put_number(out, place->index);
    rb_js_put_number(out, sender->id);
    rb_js_put_number(out, sender->number);
    rb_js_put_number(out, sender->stamp);
    place->count++;
}

bool rb_js_senders_save_rest(const struct rb_js_senders *senders, struct rb_js_saved_place *place,
                             struct rb_out *out, uint32_t *steps)
{
    if (senders->forgotten == 0 && senders->lists[RB_JS_KEPT].oldest == NULL &&
        senders->lists[RB_JS_ENDED].oldest == NULL) {
        return true;
    }
    if (rb_js_saved_begin(place, out)) {
        save_item(place, out, &(struct rb_js_sender){ .stamp = senders->forgotten });
    }
    while (place->item != NULL || place->index < RB_JS_ENDED) {
        const struct rb_js_sender *sender = place->item;
        if (sender == NULL) {
            place->item = senders->lists[++place->index].oldest;
        } else if (*steps == 0) {
            return false;
        } else {
            (*steps)--;
            save_item(place, out, sender);
            place->item = sender->newer;
        }
    }
    rb_js_put_number(out, place->count);
    rb_js_put_number(out, MAGIC);
    rb_js_saved_end(place, out);
    return true;
}

struct rb_slice rb_js_senders_find_rest(struct rb_slice bytes)
{
    static const uint8_t none[8] = { 0 };
    if (bytes.len >= 24) {
        struct rb_reader end = rb_reader_over(rb_slice_of(bytes.ptr + bytes.len - 16, 16));
        const uint64_t count = rb_read_u64(&end);
        if (rb_read_u64(&end) == MAGIC && count <= (bytes.len - 24) / ITEM_BYTES) {
            const size_t len = 8 + (size_t)count * ITEM_BYTES;
            return rb_slice_of(bytes.ptr + bytes.len - 16 - len, len);
        }
    }
    return rb_slice_of(none, sizeof(none));
}

enum rb_err rb_js_senders_load_item(struct rb_js_senders *senders, struct rb_budget *budget,
                                    struct rb_reader *reader)
{
    const uint64_t kind = rb_read_u64(reader), id = rb_read_u64(reader);
    const uint64_t number = rb_read_u64(reader), stamp = rb_read_u64(reader);
    if (!rb_reader_ok(reader) || kind >= RB_JS_SENDER_KINDS) {
        return RB_ERR_CORRUPT;
    }
    if (kind == RB_JS_RECENT) {
        senders->forgotten = stamp;
        return RB_OK;
    }
    return put_sender(senders, budget, (enum rb_js_sender_kind)kind, id, number, stamp)
               ? RB_OK
               : RB_ERR_MEMORY;
}
