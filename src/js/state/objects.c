/* objects.c - applies the commands about a stream's objects, and saves their list (objects.h). */
#include "js/state/objects.h"

#include "base/number.h"
#include "js/state/state_inside.h"
#include "js/states.h"
#include "ringbus/msgremote.h"

#define OBJECTS_MAGIC UINT64_C(0x3130424F534A4252) /* "RBJSOB01" */
#define OBJECT_SAVED_BYTES 32u                     /* beside its entry */
#define NO_MEMORY_FOR_OBJECTS "memory was refused for the list of its objects"

enum object_list { LIST_LISTED, LIST_PLANNED, LIST_DROPPED, LIST_MANIFEST, LIST_COUNT };
/* Kept names are saved among the dropped ones. */
enum saved_flag { SAVED_EXPOSED = 1, SAVED_BEFORE_PURGE = 2, SAVED_KEPT = 4 };

/* ---- memory ---- */

void rb_js_objects_init(struct rb_js_objects *objects)
{
    *objects = (struct rb_js_objects){ 0 };
    rb_list_init(&objects->planned);
    rb_list_init(&objects->dropped);
    rb_list_init(&objects->kept_manifests);
    rb_list_init(&objects->kept);
}

static bool read_entry(struct rb_slice bytes, struct rb_js_object_entry *ret_entry)
{
    struct rb_reader reader = rb_reader_over(bytes);
    return rb_js_object_entry_get(&reader, ret_entry);
}

static void count_object(struct rb_js_objects *objects, const struct rb_js_object *object, int sign)
{
    const struct rb_js_object_entry *const entry = &object->entry;
    const uint64_t bytes = (uint64_t)entry->bytes + entry->directory_bytes +
                           (entry->blocks.len > 0 ? RB_JS_BLOCK_HEAD_BYTES + object->len : 0);
    objects->bytes[object->place] += (uint64_t)sign * bytes;
    objects->kept_manifest_count +=
        object->place == RB_JS_OBJECT_KEPT && entry->name.is_manifest ? (uint32_t)sign : 0;
    objects->exposed_count +=
        object->place == RB_JS_OBJECT_LISTED && object->is_exposed ? (uint32_t)sign : 0;
}

/* The caller sees to `listed` and `manifest`. */
static void place_object(struct rb_js_objects *objects, struct rb_js_object *object,
                         enum rb_js_object_place place)
{
    const bool is_manifest = object->entry.name.is_manifest;
    count_object(objects, object, -1);
    rb_list_remove(&object->link);
    object->place = place;
    count_object(objects, object, 1);
    if (place == RB_JS_OBJECT_KEPT) {
        rb_list_append(is_manifest ? &objects->kept_manifests : &objects->kept, &object->link);
    } else if (place == RB_JS_OBJECT_DROPPED) {
        (is_manifest ? rb_list_prepend : rb_list_append)(&objects->dropped, &object->link);
    } else if (place == RB_JS_OBJECT_PLANNED) {
        rb_list_append(&objects->planned, &object->link);
    }
}

/* `bytes` is a sound entry. NULL: memory refused. */
static struct rb_js_object *make_object(struct rb_js_stream *stream, struct rb_slice bytes)
{
    struct rb_js_object *const object = rb_alloc(stream->budget, sizeof(*object) + bytes.len);
    if (object != NULL) {
        rb_list_init(&object->link);
        object->len = (uint32_t)bytes.len;
        memcpy(object->bytes, bytes.ptr, bytes.len);
        (void)read_entry(rb_slice_of(object->bytes, bytes.len), &object->entry);
        struct rb_js_objects *const objects = &stream->state->objects;
        count_object(objects, object, 1);
        objects->saved_bytes += OBJECT_SAVED_BYTES + bytes.len;
        objects->named_ns = rb_max(objects->named_ns, object->entry.name.time_ns);
    }
    return object;
}

static void free_object(struct rb_js_stream *stream, struct rb_js_object *object)
{
    if (object != NULL) {
        rb_list_remove(&object->link);
        count_object(&stream->state->objects, object, -1);
        stream->state->objects.saved_bytes -= OBJECT_SAVED_BYTES + object->len;
        rb_free(stream->budget, object, sizeof(*object) + object->len);
    }
}

bool rb_js_objects_free(struct rb_js_stream *stream, uint32_t steps)
{
    struct rb_js_objects *const objects = &stream->state->objects;
    rb_list_splice(&objects->dropped, &objects->planned);
    rb_list_splice(&objects->dropped, &objects->kept_manifests);
    rb_list_splice(&objects->dropped, &objects->kept);
    for (; objects->count > 0 || !rb_list_empty(&objects->dropped); steps--) {
        if (steps == 0) {
            return true;
        }
        free_object(stream, objects->count > 0
                                ? objects->listed[--objects->count]
                                : RB_CONTAINER(objects->dropped.next, struct rb_js_object, link));
    }
    free_object(stream, objects->manifest);
    rb_free(stream->budget, objects->listed, objects->cap * sizeof(*objects->listed));
    rb_js_objects_init(objects);
    return false;
}

/* ---- questions ---- */

uint32_t rb_js_objects_find(const struct rb_js_objects *objects, uint64_t seq)
{
    uint32_t low = 0, high = objects->count;
    while (low < high) {
        const uint32_t middle = (low + high) / 2;
        if (objects->listed[middle]->entry.last_seq < seq) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

struct rb_js_object *rb_js_objects_named(const struct rb_list *list,
                                         const struct rb_js_object_name *name)
{
    RB_LIST_EACH (struct rb_js_object, object, list, link) {
        if (rb_js_object_name_equal(&object->entry.name, name)) {
            return object;
        }
    }
    return NULL;
}

/* The object before `link` in `dropped` or `kept`, if it has come there after the manifest; else NULL. */
static struct rb_js_object *late_drop_before(const struct rb_js_objects *objects,
                                             const struct rb_list *list, const struct rb_list *link)
{
    struct rb_js_object *const object =
        link->prev == list ? nullptr : RB_CONTAINER(link->prev, struct rb_js_object, link);
    return object != nullptr && object->index > objects->manifest_index ? object : nullptr;
}

bool rb_js_objects_have_drops(const struct rb_js_objects *objects)
{
    return late_drop_before(objects, &objects->dropped, &objects->dropped) != nullptr ||
           late_drop_before(objects, &objects->kept, &objects->kept) != nullptr;
}

bool rb_js_objects_expose(const struct rb_js_objects *objects)
{
    const struct rb_list *const lists[] = { &objects->dropped, &objects->kept };
    bool exposes = objects->exposed_count > 0;
    for (size_t i = 0; i < _Countof(lists); i++) {
        for (const struct rb_js_object *object = late_drop_before(objects, lists[i], lists[i]);
             object != nullptr && !exposes;
             object = late_drop_before(objects, lists[i], &object->link)) {
            exposes = object->is_exposed;
        }
    }
    return exposes;
}

uint64_t rb_js_messages_within(const struct rb_js_stream *stream, uint64_t first_seq,
                               uint64_t last_seq)
{
    struct rb_msgstore_state state;
    rb_msgstore_state(stream->store, &state);
    first_seq = rb_max(first_seq, state.first_seq);
    last_seq = rb_min(last_seq, state.last_seq);
    if (first_seq > last_seq || state.messages == 0) {
        return 0;
    }
    if (state.deleted == 0) { /* no page of the index is needed */
        return last_seq - first_seq + 1;
    }
    return rb_msgstore_count(stream->store, NULL, 0, first_seq) -
           (last_seq == state.last_seq ? 0
                                       : rb_msgstore_count(stream->store, NULL, 0, last_seq + 1));
}

/* ---- commands ---- */

static void plan_name(struct rb_js_stream *stream, const struct rb_command_objects *command,
                      const struct rb_js_object_name *name, uint64_t index)
{
    struct rb_js_objects *const objects = &stream->state->objects;
    struct rb_js_object *object = rb_js_objects_named(&objects->planned, name);
    if (object == NULL) {
        object = make_object(stream, command->entries);
        if (object == NULL) {
            rb_js_stream_go_offline(stream, NO_MEMORY_FOR_OBJECTS);
            return;
        }
        place_object(objects, object, RB_JS_OBJECT_PLANNED);
    }
    objects->history = name->history;
    object->index = index;
    object->time_ns = command->time_ns;
}

/* The listed objects within the command's range. False: one lies only partly in it. */
static bool find_within(const struct rb_js_objects *objects,
                        const struct rb_command_objects *command, uint32_t *ret_from,
                        uint32_t *ret_to)
{
    const uint32_t from = rb_js_objects_find(objects, command->first_seq);
    uint32_t to = from;
    while (to < objects->count && objects->listed[to]->entry.first_seq <= command->last_seq) {
        to++;
    }
    *ret_from = from;
    *ret_to = to;
    return from == to || (objects->listed[from]->entry.first_seq >= command->first_seq &&
                          objects->listed[to - 1]->entry.last_seq <= command->last_seq);
}

/* Invariant 3. No object of a manifest has a later time than that. */
static bool is_to_keep(const struct rb_js_objects *objects, const struct rb_js_object *object)
{
    const struct rb_js_object *newest = objects->manifest;
    if ((newest == nullptr || !newest->is_before_purge) && objects->kept_manifest_count > 0) {
        newest = RB_CONTAINER(objects->kept_manifests.prev, struct rb_js_object, link);
    }
    return newest != nullptr && newest->is_before_purge &&
           object->entry.name.time_ns <= newest->entry.name.time_ns;
}

/* Puts `added`, or nothing, in the place of listed[from] to listed[to - 1]. The list has room. */
static void replace_objects(struct rb_js_objects *objects, uint32_t from, uint32_t to,
                            struct rb_js_object *added, const struct rb_command_objects *command,
                            uint64_t index)
{
    for (uint32_t i = from; i < to; i++) {
        struct rb_js_object *const object = objects->listed[i];
        object->index = index;
        object->time_ns = command->time_ns;
        place_object(objects, object,
                     is_to_keep(objects, object) ? RB_JS_OBJECT_KEPT : RB_JS_OBJECT_DROPPED);
    }
    const uint32_t end = from + (added != NULL);
    memmove(&objects->listed[end], &objects->listed[to],
            (objects->count - to) * sizeof(*objects->listed));
    objects->count = objects->count - to + end;
    if (added != NULL) {
        objects->listed[from] = added;
        place_object(objects, added, RB_JS_OBJECT_LISTED);
    }
}

static bool reserve_listed(struct rb_js_stream *stream)
{
    struct rb_js_objects *const objects = &stream->state->objects;
    return objects->count < objects->cap ||
           RB_GROW(stream->budget, objects->listed, objects->cap, 16);
}

static void add_object(struct rb_js_stream *stream, const struct rb_command_objects *command,
                       const struct rb_js_object_entry *entry, uint64_t index)
{
    struct rb_js_objects *const objects = &stream->state->objects;
    struct rb_msgstore_state state;
    uint32_t from, to;
    rb_msgstore_state(stream->store, &state);
    /* Invariant 2: what lies between the last object and this one must be gone. */
    const uint64_t count = rb_js_messages_within(stream, entry->first_seq, entry->last_seq);
    const uint64_t from_seq = rb_min(command->first_seq, rb_js_uploaded_seq(objects) + 1);
    if (!find_within(objects, command, &from, &to) || entry->blocks.len == 0 ||
        entry->first_seq < command->first_seq || entry->last_seq > command->last_seq ||
        entry->last_seq > state.last_seq || count > entry->count ||
        rb_js_messages_within(stream, from_seq, command->last_seq) != count) {
        return;
    }
    struct rb_js_object *const object =
        reserve_listed(stream) ? make_object(stream, command->entries) : NULL;
    if (object == NULL) {
        rb_js_stream_go_offline(stream, NO_MEMORY_FOR_OBJECTS);
        return;
    }
    object->is_exposed = command->erasure_count != objects->erasure_count && count < entry->count;
    free_object(stream, rb_js_objects_named(&objects->planned, &entry->name));
    replace_objects(objects, from, to, object, command, index);
}

/* Objects with messages go only from the end, and when every replica has those. */
static void drop_objects(struct rb_js_stream *stream, const struct rb_command_objects *command,
                         uint64_t index)
{
    struct rb_js_objects *const objects = &stream->state->objects;
    uint32_t from, to;
    if (find_within(objects, command, &from, &to) && from < to &&
        ((to == objects->count && objects->recalled_seq >= command->last_seq) ||
         rb_js_messages_within(stream, command->first_seq, command->last_seq) == 0)) {
        replace_objects(objects, from, to, NULL, command, index);
    }
}

/* `name` NULL: the stream has no manifest from now on. */
static void set_manifest(struct rb_js_objects *objects, const struct rb_js_object_name *name,
                         uint64_t index)
{
    struct rb_js_object *const next =
        name == NULL ? NULL : rb_js_objects_named(&objects->planned, name);
    if (name != NULL && next == NULL) {
        return;
    }
    if (objects->manifest != NULL) {
        place_object(objects, objects->manifest,
                     objects->manifest->is_before_purge ? RB_JS_OBJECT_KEPT : RB_JS_OBJECT_DROPPED);
    }
    if (next != NULL) {
        next->index = index;
        place_object(objects, next, RB_JS_OBJECT_MANIFEST);
    }
    objects->manifest = next;
    objects->manifest_index = index;
}

static void forget_names(struct rb_js_stream *stream, struct rb_slice names)
{
    struct rb_js_objects *const objects = &stream->state->objects;
    struct rb_reader reader = rb_reader_over(names);
    for (struct rb_js_object_name name; rb_js_object_name_get(&reader, &name);) {
        const struct rb_list *const kept =
            name.is_manifest ? &objects->kept_manifests : &objects->kept;
        struct rb_js_object *object = rb_js_objects_named(&objects->planned, &name);
        object = object != nullptr ? object : rb_js_objects_named(&objects->dropped, &name);
        free_object(stream, object != nullptr ? object : rb_js_objects_named(kept, &name));
    }
}

void rb_js_objects_apply(struct rb_js_stream *stream, const struct rb_command_objects *command,
                         uint64_t index)
{
    struct rb_js_objects *const objects = &stream->state->objects;
    struct rb_js_object_entry entry;
    const bool has_entry = command->verb != RB_OBJECTS_FORGET &&
                           read_entry(command->entries, &entry) && entry.name.history != 0 &&
                           (objects->history == 0 || objects->history == entry.name.history);
    if (command->verb == RB_OBJECTS_PLAN && has_entry) {
        plan_name(stream, command, &entry.name, index);
    } else if (command->verb == RB_OBJECTS_ADD && has_entry) {
        objects->history = entry.name.history;
        add_object(stream, command, &entry, index);
    } else if (command->verb == RB_OBJECTS_DROP) {
        drop_objects(stream, command, index);
    } else if (command->verb == RB_OBJECTS_MANIFEST && (has_entry || command->entries.len == 0)) {
        set_manifest(objects, has_entry ? &entry.name : NULL, index);
    } else if (command->verb == RB_OBJECTS_FORGET) {
        forget_names(stream, command->entries);
    }
}

void rb_js_recall_apply(struct rb_js_stream *stream, const struct rb_command_recall *command)
{
    struct rb_js_objects *const objects = &stream->state->objects;
    if (rb_js_offloads(&stream->local) || command->after_seq != objects->recalled_seq) {
        return;
    }
    struct rb_slice records = command->records;
    for (struct rb_message message; rb_js_record_take(&records, &message);) {
        /* The leader may have read it just before an erasure, whose wipe of the log need not cover this entry. */
        if (objects->erasure_count > 0 &&
            rb_msgstore_next(stream->store, message.seq) != message.seq) {
            stream->account->js->states->wipe_due = true;
        }
        const enum rb_err err = rb_msgremote_put_back(stream->store, &message);
        if (err == RB_ERR_MEMORY) {
            rb_js_stream_go_offline(stream, "memory was refused for a message from the bucket");
        }
        if (err != RB_OK) {
            return;
        }
    }
    objects->recalled_seq = command->through_seq;
}

void rb_js_objects_erased(struct rb_js_objects *objects, uint64_t seq)
{
    const uint32_t at = rb_js_objects_find(objects, seq);
    /* Without a history no checkpoint has the count, so objects from then name none. */
    objects->erasure_count += objects->history != 0;
    if (at < objects->count && objects->listed[at]->entry.first_seq <= seq) {
        objects->exposed_count += !objects->listed[at]->is_exposed;
        objects->listed[at]->is_exposed = true;
    }
    if (objects->manifest != nullptr) {
        objects->manifest->is_before_purge = false;
    }
    RB_LIST_EACH (struct rb_js_object, manifest, &objects->kept_manifests, link) {
        manifest->is_before_purge = false;
    }
}

void rb_js_objects_purged(struct rb_js_objects *objects, uint64_t time_ns)
{
    if (objects->manifest == nullptr || rb_js_objects_expose(objects)) {
        return;
    }
    objects->manifest->is_before_purge = true;
    objects->manifest->time_ns = time_ns;
    RB_LIST_EACH_SAFE (struct rb_js_object, object, &objects->dropped, link) {
        if (object->index > objects->manifest_index) {
            place_object(objects, object, RB_JS_OBJECT_KEPT);
        }
    }
}

/* Enters an object behind the others of its place. The list has room. */
static void enter_object(struct rb_js_objects *objects, struct rb_js_object *object,
                         enum rb_js_object_place place)
{
    place_object(objects, object, place);
    if (place == RB_JS_OBJECT_LISTED) {
        objects->listed[objects->count++] = object;
    } else if (place == RB_JS_OBJECT_MANIFEST) {
        objects->manifest = object;
    }
}

struct rb_js_object *rb_js_objects_adopt(struct rb_js_stream *stream, struct rb_slice entry,
                                         enum rb_js_object_place place, uint64_t index)
{
    struct rb_js_objects *const objects = &stream->state->objects;
    struct rb_js_object *const object =
        reserve_listed(stream) ? make_object(stream, entry) : nullptr;
    if (object != nullptr) {
        object->index = index;
        object->time_ns = stream->account->js->wall_ns;
        object->is_before_purge = place == RB_JS_OBJECT_KEPT && object->entry.name.is_manifest;
        objects->history = object->entry.name.history;
        objects->manifest_index = place == RB_JS_OBJECT_MANIFEST ? index : objects->manifest_index;
        enter_object(objects, object, place);
    }
    return object;
}

/* ---- checkpoints ---- */

/* The object behind place->item, which is the number place->count of its list. */
static const struct rb_js_object *next_saved(const struct rb_js_objects *objects, uint32_t list,
                                             const struct rb_js_saved_place *place)
{
    if (list == LIST_LISTED) {
        return place->count < objects->count ? objects->listed[place->count] : NULL;
    }
    if (list == LIST_MANIFEST) {
        return place->count == 0 ? objects->manifest : NULL;
    }
    const struct rb_list *const head = list == LIST_PLANNED ? &objects->planned : &objects->dropped;
    const struct rb_js_object *const last = place->item;
    const struct rb_list *next = last == NULL ? head->next : last->link.next;
    next = next == &objects->dropped ? objects->kept_manifests.next : next;
    next = next == &objects->kept_manifests ? objects->kept.next : next;
    return next == &objects->planned || next == &objects->kept
               ? NULL
               : RB_CONTAINER(next, const struct rb_js_object, link);
}

bool rb_js_objects_save(const struct rb_js_objects *objects, uint32_t *list,
                        struct rb_js_saved_place *place, struct rb_out *out, uint32_t *steps)
{
    if (objects->history == 0) {
        return true;
    }
    if (*list == LIST_LISTED && !place->begun) {
        rb_js_put_number(out, OBJECTS_MAGIC);
        rb_js_put_number(out, objects->history);
        rb_js_put_number(out, objects->manifest_index);
        rb_js_put_number(out, objects->erasure_count);
        rb_js_put_number(out, objects->recalled_seq);
    }
    for (; *list < LIST_COUNT; (*list)++) {
        (void)rb_js_saved_begin(place, out);
        for (const struct rb_js_object *object;
             (object = next_saved(objects, *list, place)) != NULL;) {
            if (*steps == 0) {
                return false;
            }
            (*steps)--;
            rb_js_put_number(out, object->index);
            rb_js_put_number(out, object->time_ns);
            rb_js_put_number(out, (object->is_exposed ? SAVED_EXPOSED : 0u) |
                                      (object->is_before_purge ? SAVED_BEFORE_PURGE : 0u) |
                                      (object->place == RB_JS_OBJECT_KEPT ? SAVED_KEPT : 0u));
            rb_js_put_text(out, rb_slice_of(object->bytes, object->len));
            place->item = object;
            place->count++;
        }
        rb_js_saved_end(place, out);
    }
    return true;
}

static enum rb_err load_object(struct rb_js_stream *stream, uint32_t list, struct rb_reader *reader)
{
    struct rb_js_objects *const objects = &stream->state->objects;
    struct rb_js_object_entry entry;
    const uint64_t index = rb_read_u64(reader);
    const uint64_t time_ns = rb_read_u64(reader);
    const uint64_t flags = rb_read_u64(reader);
    const struct rb_slice bytes = rb_js_get_text(reader);
    if (!read_entry(bytes, &entry) || (list == LIST_MANIFEST && objects->manifest != NULL) ||
        (list == LIST_LISTED &&
         (entry.first_seq <= rb_js_uploaded_seq(objects) || entry.blocks.len == 0))) {
        return RB_ERR_CORRUPT;
    }
    struct rb_js_object *const object = reserve_listed(stream) ? make_object(stream, bytes) : NULL;
    if (object == NULL) {
        return RB_ERR_MEMORY;
    }
    object->index = index;
    object->time_ns = time_ns;
    object->is_exposed = (flags & SAVED_EXPOSED) != 0;
    object->is_before_purge = (flags & SAVED_BEFORE_PURGE) != 0;
    enter_object(objects, object,
                 list == LIST_LISTED         ? RB_JS_OBJECT_LISTED
                 : list == LIST_MANIFEST     ? RB_JS_OBJECT_MANIFEST
                 : list == LIST_PLANNED      ? RB_JS_OBJECT_PLANNED
                 : (flags & SAVED_KEPT) != 0 ? RB_JS_OBJECT_KEPT
                                             : RB_JS_OBJECT_DROPPED);
    return RB_OK;
}

enum rb_err rb_js_objects_load(struct rb_js_stream *stream, struct rb_reader *reader)
{
    struct rb_js_objects *const objects = &stream->state->objects;
    (void)rb_js_objects_free(stream, UINT32_MAX);
    if (rb_read_u64(reader) != OBJECTS_MAGIC) {
        return RB_OK;
    }
    objects->history = rb_read_u64(reader);
    objects->manifest_index = rb_read_u64(reader);
    objects->erasure_count = rb_read_u64(reader);
    objects->recalled_seq = rb_read_u64(reader);
    enum rb_err err = RB_OK;
    for (uint32_t list = 0; list < LIST_COUNT; list++) {
        for (uint64_t count = rb_read_u64(reader); count > 0 && err == RB_OK; count--) {
            err = load_object(stream, list, reader);
        }
    }
    return err == RB_OK && !rb_reader_ok(reader) ? RB_ERR_CORRUPT : err;
}
