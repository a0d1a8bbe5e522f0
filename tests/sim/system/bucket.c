/* bucket.c - the driver behind ringbus/bucket.h, in virtual time, and its faults.
 *
 * A request takes effect at one moment, and is answered at a later one. A write or deletion that fails or is cancelled has
 * no effect, or has had it, or has it up to RB_BUCKET_LATE_NS later. So has an earlier attempt of a write that succeeds.
 */
#include "bucket.h"

#include <stdlib.h>

#include "base/number.h"
#include "js/bucket/format.h"

#define USUAL_DELAY_MS 30u

static uint64_t within_ms(struct world *w, uint32_t ms)
{
    return w->now_ns + seed_below(&w->seed, ms) * MS;
}

/* ---- objects ---- */

struct object *bucket_object(struct bucket *bucket, const char *name)
{
    uint32_t at = bucket->object_count;
    while (at > 0 && strcmp(bucket->objects[at - 1]->name, name) >= 0) {
        at--;
    }
    if (at == bucket->object_count || strcmp(bucket->objects[at]->name, name) != 0) {
        bucket->objects = sim_grow(bucket->objects, &bucket->object_cap, bucket->object_count + 1,
                                   sizeof(struct object *));
        memmove(&bucket->objects[at + 1], &bucket->objects[at],
                (bucket->object_count++ - at) * sizeof(struct object *));
        bucket->objects[at] = calloc(1, sizeof(struct object));
        (void)snprintf(bucket->objects[at]->name, RB_BUCKET_NAME_MAX, "%s", name);
    }
    return bucket->objects[at];
}

static void take_bytes(struct world *w, struct object *object,
                       const struct rb_bucket_request *request)
{
    object->put_ns = w->now_ns;
    if (object->bytes == NULL) {
        object->bytes = memcpy(malloc(request->len), request->bytes, request->len);
        object->len = request->len;
        objects_take(w, object);
    } else if (object->len != request->len ||
               memcmp(object->bytes, request->bytes, request->len) != 0) {
        seed_fail(&w->seed, "%s is written with two contents", object->name);
    }
}

static bool is_mark(const char *name)
{
    struct rb_js_object_name parsed;
    return !rb_js_object_name_of(rb_slice_text(name), &parsed);
}

static void set_mark(struct bucket *bucket, const char *name, bool exists)
{
    uint32_t at = 0;
    while (at < bucket->mark_count && strcmp(bucket->marks[at], name) < 0) {
        at++;
    }
    if (exists == (at < bucket->mark_count && strcmp(bucket->marks[at], name) == 0)) {
        return;
    }
    bucket->marks =
        sim_grow(bucket->marks, &bucket->mark_cap, bucket->mark_count + 1, sizeof(*bucket->marks));
    memmove(&bucket->marks[at + exists], &bucket->marks[at + !exists],
            (bucket->mark_count - at - !exists) * sizeof(*bucket->marks));
    bucket->mark_count += exists ? 1 : UINT32_MAX;
    if (exists) {
        (void)snprintf(bucket->marks[at], RB_BUCKET_NAME_MAX, "%s", name);
    }
}

static void list_names(const struct bucket *bucket, struct rb_bucket_request *request)
{
    uint32_t at = strstr(request->name, RB_JS_OWNERS) != NULL ? bucket->object_count : 0,
             mark_at = 0;
    while (!request->more && (at < bucket->object_count || mark_at < bucket->mark_count)) {
        const bool is_object = mark_at == bucket->mark_count ||
                               (at < bucket->object_count &&
                                strcmp(bucket->objects[at]->name, bucket->marks[mark_at]) < 0);
        const bool exists = !is_object || bucket->objects[at]->exists;
        const char *name = is_object ? bucket->objects[at++]->name : bucket->marks[mark_at++];
        const uint32_t len = (uint32_t)strlen(name) + 1;
        if (!exists || strstr(name, request->name) != name ||
            (request->after != NULL && strcmp(name, request->after) <= 0)) {
            continue;
        }
        request->more = request->done_len + len > request->len;
        if (!request->more) {
            memcpy(request->bytes + request->done_len, name, len);
            request->done_len += len;
        }
    }
}

static void take_effect(struct world *w, const struct flight *flight)
{
    struct rb_bucket_request *request = flight->request;
    struct object *object = flight->object;
    if (flight->verb == RB_BUCKET_LIST) {
        list_names(w->bucket, request);
    } else if (object == NULL && flight->verb == RB_BUCKET_GET) {
        request->err = RB_ERR_MISSING;
    } else if (object == NULL) {
        set_mark(w->bucket, flight->mark, flight->verb == RB_BUCKET_PUT);
    } else if (flight->verb == RB_BUCKET_PUT) {
        seed_trace(&w->seed, "n%u has written %s", flight->host, object->name);
        object->exists = true;
        w->totals->objects++;
    } else if (flight->verb == RB_BUCKET_DELETE) {
        seed_trace(&w->seed, "n%u has deleted %s", flight->host, object->name);
        objects_check_deletion(w, object, flight->term);
        object->exists = false;
        object->was_deleted = true;
    } else if (!object->exists) {
        request->err = RB_ERR_MISSING;
    } else {
        const uint64_t offset = rb_min(request->offset, object->len);
        request->done_len = (uint32_t)rb_min(request->len, object->len - offset);
        memcpy(request->bytes, object->bytes + offset, request->done_len);
        w->totals->downloads++;
    }
}

/* ---- requests ---- */

/* The server will not learn whether the request takes effect. True: it does so late. */
static bool leave_in_doubt(struct world *w, struct flight *flight)
{
    const bool writes = flight->verb == RB_BUCKET_PUT || flight->verb == RB_BUCKET_DELETE;
    const enum sim_fault fault =
        writes ? SEED_PICK(&w->seed, FAULT_NONE, FAULT_LOST_ANSWER, FAULT_LATE_WRITE) : FAULT_NONE;
    if (fault == FAULT_NONE) {
        flight->effect_ns = UINT64_MAX;
        return false;
    }
    sim_fault_note(&w->seed, fault, "n%u, %s", flight->host,
                   flight->object == NULL ? flight->mark : flight->object->name);
    if (fault == FAULT_LATE_WRITE) {
        flight->effect_ns = within_ms(w, SEED_PICK(&w->seed, 2000, 20000, RB_BUCKET_LATE_NS / MS));
    }
    return fault == FAULT_LATE_WRITE;
}

static enum rb_err submit(struct rb_bucket *head, struct rb_bucket_request *request)
{
    struct bucket_driver *driver = RB_CONTAINER(head, struct bucket_driver, head);
    struct world *w = driver->world;
    struct bucket *bucket = w->bucket;
    bucket->flights = sim_grow(bucket->flights, &bucket->flight_cap, bucket->flight_count + 2,
                               sizeof(*bucket->flights));
    struct flight *flight = &bucket->flights[bucket->flight_count++];
    *flight = (struct flight){ .request = request, .verb = request->verb, .host = driver->host };
    flight->effect_ns = within_ms(w, bucket->delay_ms);
    if (request->verb == RB_BUCKET_PUT && bucket->bytes_per_s != 0) {
        driver->line_ns =
            rb_max(driver->line_ns, w->now_ns) + request->len * SECOND / bucket->bytes_per_s;
        flight->effect_ns += driver->line_ns - w->now_ns;
    }
    flight->answer_ns = flight->effect_ns + seed_below(&w->seed, bucket->delay_ms) * MS;
    flight->fails = (bucket->down_hosts >> driver->host & 1) != 0 ||
                    seed_maybe(&w->seed, bucket->fail_permille);
    request->ended = request->more = false;
    request->err = flight->fails ? RB_ERR_IO : RB_OK;
    request->done_len = 0;
    (void)snprintf(request->why, sizeof(request->why), "simulated");
    if (request->verb == RB_BUCKET_LIST || is_mark(request->name)) {
        memcpy(flight->mark, request->name, sizeof(flight->mark));
    } else {
        flight->object = bucket_object(bucket, request->name);
    }
    if (flight->object == NULL) {
        /* It has no rule. */
    } else if (request->verb == RB_BUCKET_PUT) {
        take_bytes(w, flight->object, request);
    } else if (request->verb == RB_BUCKET_DELETE && flight->object->is_unknown) {
        seed_fail(&w->seed, "n%u deletes %s, which it cannot know", driver->host, request->name);
    } else if (request->verb == RB_BUCKET_DELETE) {
        flight->object->deleters |= 1u << driver->host;
        flight->term = objects_term(w, flight->object, driver->host);
    }
    if (flight->fails) {
        flight->answer_ns +=
            seed_below(&w->seed, SEED_PICK(&w->seed, 1, 1, 1000, RB_BUCKET_TRY_NS / MS)) * MS;
    }
    request->may_recur = flight->fails && leave_in_doubt(w, flight);
    if (request->verb == RB_BUCKET_PUT && seed_maybe(&w->seed, bucket->fail_permille)) {
        request->may_recur = true;
        struct flight *earlier = &bucket->flights[bucket->flight_count++];
        *earlier = *flight;
        earlier->request = NULL;
        (void)leave_in_doubt(w, earlier);
    }
    return RB_OK;
}

static void cancel(struct rb_bucket *head, struct rb_bucket_request *request)
{
    struct world *w = RB_CONTAINER(head, struct bucket_driver, head)->world;
    for (uint32_t i = 0; i < w->bucket->flight_count; i++) {
        struct flight *flight = &w->bucket->flights[i];
        if (flight->request == request) {
            flight->request = NULL;
            if (!flight->fails && flight->effect_ns != UINT64_MAX) {
                (void)leave_in_doubt(w, flight);
            }
        }
    }
}

static void status(struct rb_bucket *head, struct rb_bucket_status *ret_status)
{
    const struct bucket_driver *driver = RB_CONTAINER(head, struct bucket_driver, head);
    *ret_status = (struct rb_bucket_status){
        .failing_ns = driver->failing_ns == 0 ? 0 : driver->world->now_ns - driver->failing_ns + 1
    };
}

bool bucket_turn(struct world *w)
{
    struct bucket *bucket = w->bucket;
    bool answered = false;
    uint32_t kept = 0;
    for (uint32_t i = 0; i < bucket->flight_count; i++) {
        struct flight *flight = &bucket->flights[i];
        struct node *node = &w->servers[flight->host].node;
        if (flight->request != NULL && node->parts[0] == NULL) {
            seed_fail(&w->seed, "n%u has ended without cancelling a request", flight->host);
            return false;
        }
        if (w->now_ns >= flight->effect_ns) {
            take_effect(w, flight);
            flight->effect_ns = UINT64_MAX;
        }
        if (flight->request != NULL && w->now_ns >= flight->answer_ns) {
            uint64_t *failing_ns = &bucket->drivers[flight->host].failing_ns;
            *failing_ns = flight->fails && (bucket->down_hosts | bucket->fail_permille) != 0
                              ? rb_or_default(*failing_ns, w->now_ns)
                              : 0;
            flight->request->ended = answered = true;
            flight->request = NULL;
            node->turn_ns = 0;
        }
        if (flight->request != NULL || flight->effect_ns != UINT64_MAX) {
            bucket->flights[kept++] = *flight;
        }
    }
    bucket->flight_count = kept;
    return answered;
}

/* ---- faults ---- */

void bucket_heal(struct world *w)
{
    sim_fault_note(&w->seed, FAULT_NONE, "the bucket");
    w->bucket->down_hosts = w->bucket->fail_permille = w->bucket->bytes_per_s = 0;
    for (uint32_t i = 0; i < w->server_count; i++) {
        w->bucket->drivers[i].failing_ns = 0; /* as the real driver's check finds */
    }
    w->bucket->delay_ms = USUAL_DELAY_MS;
    for (uint32_t i = 0; i < w->bucket->flight_count; i++) {
        struct flight *flight = &w->bucket->flights[i];
        flight->answer_ns = flight->fails ? w->now_ns : flight->answer_ns;
        if (flight->fails && flight->request != NULL && flight->effect_ns != UINT64_MAX) {
            flight->request->may_recur = true;
        }
    }
}

void bucket_cut(struct world *w)
{
    sim_fault_note(&w->seed, FAULT_BUCKET_DOWN, "for all");
    w->bucket->down_hosts = UINT32_MAX;
}

void bucket_fault(struct world *w)
{
    struct bucket *bucket = w->bucket;
    const enum sim_fault fault = SEED_PICK(&w->seed, FAULT_NONE, FAULT_NONE, FAULT_SLOW_BUCKET,
                                           FAULT_BUCKET_DOWN, FAULT_FAILING_BUCKET);
    if (fault == FAULT_NONE) {
        bucket_heal(w);
        return;
    }
    if (fault == FAULT_SLOW_BUCKET && seed_chance(&w->seed, 400)) {
        bucket->bytes_per_s = SEED_PICK(&w->seed, 10000, 125000);
    } else if (fault == FAULT_SLOW_BUCKET) {
        bucket->delay_ms = SEED_PICK(&w->seed, 200, 2000);
    } else if (fault == FAULT_FAILING_BUCKET) {
        bucket->fail_permille = SEED_PICK(&w->seed, 100, 400);
    } else {
        bucket->down_hosts = seed_chance(&w->seed, 500)
                                 ? (1u << w->server_count) - 1
                                 : 1u << seed_below(&w->seed, w->server_count);
    }
    sim_fault_note(&w->seed, fault, "%u ms, %u B/s, %u permille, hosts %#x", bucket->delay_ms,
                   bucket->bytes_per_s, bucket->fail_permille, bucket->down_hosts);
}

/* ---- start and end ---- */

void bucket_begin(struct world *w)
{
    static const struct rb_bucket_ops ops = { submit, cancel, status };
    const uint64_t interval_ns = SEED_PICK(&w->seed, 100, 300, 1500) * MS;
    const uint32_t object_bytes = SEED_PICK(&w->seed, 600, 4000, 30000);
    w->bucket = calloc(1, sizeof(*w->bucket));
    w->bucket->delay_ms = USUAL_DELAY_MS;
    for (uint32_t i = 0; i < w->server_count; i++) {
        struct bucket_driver *driver = &w->bucket->drivers[i];
        *driver = (struct bucket_driver){ { &ops, "sim/", seed_has_keys(w->seed.number), "secret" },
                                          w,
                                          i };
        w->servers[i].node.bucket = (struct rb_jetstream_simulated_bucket){
            &driver->head, interval_ns, w->seed.number % 2 * 10 * SECOND, object_bytes
        };
    }
}

void bucket_end(struct world *w)
{
    for (uint32_t i = 0; i < w->bucket->object_count; i++) {
        free(w->bucket->objects[i]->bytes);
        free(w->bucket->objects[i]->named);
        free(w->bucket->objects[i]);
    }
    free(w->bucket->objects);
    free(w->bucket->flights);
    free(w->bucket->marks);
    free(w->bucket);
}
