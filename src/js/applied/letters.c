/* letters.c - the dead letters that a consumer has yet to get stored (letters.h). */
#include "js/applied/letters.h"

#include <string.h>

#include "ringbus/check.h"

struct rb_js_letter *rb_js_dead_find(const struct rb_js_consumer *consumer, uint64_t seq)
{
    return rb_map_find(&consumer->applied.letters->map, rb_map_hash_number(seq),
                       rb_slice_of(&seq, sizeof(seq)));
}

struct rb_js_letters *rb_js_dead_need(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_applied *applied = &consumer->applied;
    struct rb_budget *budget = consumer->stream->budget;
    if (applied->letters == NULL &&
        (applied->letters = rb_alloc(budget, sizeof(*applied->letters))) != NULL) {
        rb_map_init(&applied->letters->map, budget, 0, RB_MAP_BYTES(struct rb_js_letter, seq));
        rb_list_init(&applied->letters->proposed);
        rb_list_init(&applied->letters->waiting);
    }
    return applied->letters;
}

struct rb_js_letter *rb_js_dead_make(struct rb_js_consumer *consumer,
                                     struct rb_js_unacked_entry *entry,
                                     const struct rb_command_dead *command)
{
    struct rb_budget *budget = consumer->stream->budget;
    struct rb_js_letters *letters = rb_js_dead_need(consumer);
    size_t bytes = sizeof(struct rb_js_letter) + command->reason.len;
    struct rb_js_letter *letter = letters == NULL ? NULL : rb_alloc(budget, bytes);
    if (letter == NULL) {
        return NULL;
    }
    letter->seq = entry->seq;
    letter->terminated = command->terminated;
    letter->reason_len = (uint32_t)command->reason.len;
    if (command->reason.len > 0) {
        memcpy(letter->reason, command->reason.ptr, command->reason.len);
    }
    rb_out_init(&letter->replies, budget);
    if (rb_map_insert(&letters->map, rb_map_hash_of(&letters->map, letter), letter) != RB_OK) {
        rb_free(budget, letter, bytes);
        return NULL;
    }
    rb_list_append(&letters->proposed, &letter->link);
    entry->flags |= RB_JS_UNACKED_DEAD;
    return letter;
}

void rb_js_dead_remove(struct rb_js_consumer *consumer, struct rb_js_letter *letter)
{
    struct rb_js_unacked_entry *entry = rb_js_unacked_find(&consumer->applied.unacked, letter->seq);
    rb_out_deinit(&letter->replies);
    entry->flags = (uint8_t)(entry->flags & ~RB_JS_UNACKED_DEAD);
    (void)rb_map_remove(&consumer->applied.letters->map,
                        rb_map_hash_of(&consumer->applied.letters->map, letter), letter);
    rb_list_remove(&letter->link);
    rb_free(consumer->stream->budget, letter, sizeof(*letter) + letter->reason_len);
}

bool rb_js_dead_add(struct rb_js_consumer *consumer, struct rb_js_unacked_entry *entry,
                    const struct rb_command_dead *command, uint64_t number)
{
    struct rb_js_letter *letter = (entry->flags & RB_JS_UNACKED_DEAD) != 0
                                      ? rb_js_dead_find(consumer, entry->seq)
                                      : rb_js_dead_make(consumer, entry, command);
    if (letter != NULL && letter->number == 0) {
        letter->number = consumer->applied.letters->last_number = number;
        rb_list_remove(&letter->link);
        rb_list_append(&consumer->applied.letters->waiting, &letter->link);
    }
    return letter != NULL;
}

bool rb_js_dead_apply(struct rb_js_consumer *consumer, const struct rb_command_to_consumer *command)
{
    rb_assert(command->id == consumer->id && command->epoch == consumer->applied.epoch);
    struct rb_js_unacked_entry *entry =
        rb_js_unacked_find(&consumer->applied.unacked, command->dead.seq);
    uint64_t least =
        (consumer->applied.letters == NULL ? 0 : consumer->applied.letters->last_number) + 1;
    if (entry == NULL || rb_js_unacked_logged(entry) == 0 || rb_js_unacked_removed(entry)) {
        return false; /* removed meanwhile */
    }
    if (!rb_js_dead_add(consumer, entry, &command->dead,
                        command->time_ns > least ? command->time_ns : least)) {
        rb_js_consumer_go_offline(consumer);
        return false;
    }
    return true;
}

void rb_js_dead_clear(struct rb_js_consumer *consumer)
{
    if (consumer->applied.letters != NULL) {
        RB_LIST_EACH_SAFE (struct rb_js_letter, letter, &consumer->applied.letters->waiting, link) {
            rb_js_dead_remove(consumer, letter);
        }
    }
}

void rb_js_dead_free(struct rb_js_consumer *consumer)
{
    struct rb_js_letters *letters = consumer->applied.letters;
    if (letters != NULL) {
        rb_js_dead_clear(consumer);
        rb_map_deinit(&letters->map);
        rb_free(consumer->stream->budget, letters, sizeof(*letters));
    }
}
