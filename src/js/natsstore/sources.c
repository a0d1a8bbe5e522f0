/* sources.c - finds how far each source of a stream has come.
 *
 * A position is *as of* a sequence of the stream. It comes from the header of a copy, even a removed one, in the blocks or
 * the raft log, or from sources.db. The newest counts.
 *
 * 1. A position is exact if the files have the headers of all later messages. Each one that they lack may be a copy.
 * 2. A source copies in order, and only what the origin has stored before. So with n such messages, at most the origin's
 *    next n are in doubt, and none that is newer than the last of them.
 * 3. If the stream has never had another input, all n are copies. The reader then moves the position on by n, and names
 *    those messages in the report. It does not if the source's confirmation would then remove messages from the origin.
 * 4. The source copies each message that is still in doubt, and the report names them as a difference.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/duration.h"
#include "base/number.h"
#include "js/natsstore/natsstore_inside.h"
#include "js/source/source.h"
#include "js/state/positions.h"
#include "js/stream/rules.h"
#include "proto/header.h"
#include "proto/subject.h"

#define IDENTITY_MAX 64u
#define SKEW_NS INT64_C(2000000000) /* between the clocks of two servers */
/* nats-server takes a new stream's time just before it writes meta.inf. */
static constexpr uint64_t CREATION_NS = 50'000'000;

struct rb_natsstore_position {
    const char *key; /* in `indexes`; NULL: an earlier source has the same */
    uint64_t seq, as_of;
    uint32_t identity_len;
    uint8_t identity[IDENTITY_MAX];
};

static uint32_t filter_count(const struct rb_js_source_config *source)
{
    return source->subject_transforms.count > 0 ? source->subject_transforms.count : 1;
}

static struct rb_slice nth_filter(const struct rb_js_source_config *source, uint32_t n)
{
    const struct rb_slice given = rb_js_source_filter(source, n);
    return given.len > 0 ? given : RB_S(">");
}

/* As in sources.db. */
static void put_key(struct rb_out *out, const struct rb_js_source_header *key)
{
    rb_out_printf(out, "%.*s %.*s %.*s", RB_S_ARG(key->origin), RB_S_ARG(key->filter),
                  RB_S_ARG(key->destination));
}

/* Ends the key in `own->key`, and empties that for the next. NULL: memory refused. */
static const char *take_key(struct rb_natsstore_sources *own)
{
    rb_out_put(&own->key, rb_slice_of("", 1));
    own->key.len = 0;
    return own->key.failed ? NULL : (const char *)own->key.bytes;
}

bool rb_natsstore_sources_init(struct rb_natsstore_reading *reading, struct rb_arena *arena)
{
    struct rb_natsstore_sources *own = &reading->sources;
    const struct rb_js_source_config *sources = reading->config->sources.items;
    const uint32_t count = reading->config->sources.count;
    if (count == 0 || !reading->sink->wants_positions) {
        return true;
    }
    own->indexes = json_object();
    own->positions = calloc(count, sizeof(*own->positions));
    for (uint32_t i = 0; own->positions != NULL && i < count; i++) {
        struct rb_js_source_header parts;
        if (!rb_js_source_key(&sources[i], arena, &parts)) {
            return false;
        }
        put_key(&own->key, &parts);
        const char *key = take_key(own);
        if (json_object_get(own->indexes, key) != NULL) {
            continue;
        }
        if (json_object_set_new_nocheck(own->indexes, key, json_integer(i)) != 0) {
            return false;
        }
        own->positions[i].key = json_object_iter_key(json_object_iter_at(own->indexes, key));
    }
    return own->positions != NULL;
}

void rb_natsstore_sources_deinit(struct rb_natsstore_sources *sources)
{
    free(sources->positions);
    json_decref(sources->indexes);
    rb_natsstore_gaps_deinit(&sources->seen);
    rb_out_deinit(&sources->key);
}

/* ---- what the files show ---- */

static bool emit_position(struct rb_natsstore_reading *reading,
                          const struct rb_natsstore_position *position)
{
    const struct rb_natsstore_item item = {
        RB_NATSSTORE_SOURCE,
        .source = { .key = rb_slice_text(position->key),
                    .origin_identity = rb_slice_of(position->identity, position->identity_len),
                    .seq = position->seq },
    };
    return position->seq == 0 || rb_natsstore_emit(reading, &item);
}

/* Of the source whose key is in `key`. `implied`: the sink gets the message that says so. */
static bool set_position(struct rb_natsstore_reading *reading, uint64_t as_of, uint64_t seq,
                         struct rb_slice identity, bool implied)
{
    struct rb_natsstore_sources *own = &reading->sources;
    const json_t *index = json_object_get(own->indexes, take_key(own));
    if (index == NULL || identity.len > IDENTITY_MAX) {
        return !own->key.failed;
    }
    struct rb_natsstore_position *position = &own->positions[json_integer_value(index)];
    if (as_of < position->as_of) {
        return true;
    }
    position->seq = seq;
    position->as_of = as_of;
    position->identity_len = (uint32_t)identity.len;
    if (identity.len > 0) {
        memcpy(position->identity, identity.ptr, identity.len);
    }
    return implied || emit_position(reading, position);
}

/* A header from before 2.10 does not say which source has copied the message. */
bool rb_natsstore_sources_see(struct rb_natsstore_reading *reading, uint64_t seq, int64_t time_ns,
                              struct rb_slice headers, bool emitted)
{
    struct rb_natsstore_sources *own = &reading->sources;
    if (own->positions == NULL) {
        return true;
    }
    const struct rb_slice value = rb_header_get(headers, RB_S("Nats-Stream-Source"));
    struct rb_js_source_header header;
    if (value.len > 0 && !rb_js_source_header_parse(value, &header)) {
        return true;
    }
    rb_natsstore_gaps_add(&own->seen, seq, seq);
    if (seq > own->seen_seq) {
        own->gap_ns = seq - 1 > own->seen_seq ? time_ns : own->gap_ns;
        own->seen_seq = seq;
    }
    if (value.len == 0) {
        return true;
    }
    put_key(&own->key, &header);
    return set_position(reading, seq, header.seq, header.identity, emitted);
}

/* Each entry has key, position and identity. A source that the list lacks had copied nothing. */
bool rb_natsstore_sources_list(struct rb_natsstore_reading *reading, uint64_t as_of, uint64_t count,
                               struct rb_reader entries)
{
    struct rb_natsstore_sources *own = &reading->sources;
    if (own->positions == NULL || count == 0) {
        return true;
    }
    for (uint64_t i = 0; i < count; i++) {
        const struct rb_slice key = rb_read_slice(&entries, rb_read_varint(&entries));
        const uint64_t seq = rb_read_varint(&entries);
        const struct rb_slice identity = rb_read_slice(&entries, rb_read_varint(&entries));
        if (!entries.ok) {
            return true;
        }
        rb_out_put(&own->key, key);
        if (!set_position(reading, as_of, seq, identity, false)) {
            return false;
        }
    }
    own->listed_seq = as_of > own->listed_seq ? as_of : own->listed_seq;
    return true;
}

/* ---- what they do not ---- */

struct doubt {
    const struct rb_js_source_config *source;
    uint64_t after_seq;   /* the origin's messages up to here are copied */
    uint64_t count;       /* n of invariant 2 */
    int64_t until_ns;     /* INT64_MAX: not known */
    bool counts;          /* invariant 3 */
    uint64_t counted_seq; /* the last message that the count shows as copied; 0: none */
    /* from the origin's files */
    uint64_t first_seq, last_seq; /* 0: no message is in doubt */
    uint64_t found_count, unwanted_count;
    bool ended;
};

static bool is_wanted(const struct rb_js_source_config *source,
                      const struct rb_command_publish *message)
{
    bool matches = false;
    for (uint32_t i = 0; !matches && i < filter_count(source); i++) {
        matches = rb_subject_overlap(nth_filter(source, i), message->subject);
    }
    return matches && (int64_t)message->time_ns >= source->opt_start_time;
}

/* Invariant 2. A message that the origin has removed may be among the copied ones. */
static bool take_of_origin(void *ctx, const struct rb_natsstore_item *item)
{
    struct doubt *doubt = ctx;
    const struct rb_command_publish *const message = &item->message;
    if (!rb_natsstore_is_message(item) || message->seq <= doubt->after_seq) {
        return true;
    }
    if ((int64_t)message->time_ns > doubt->until_ns) {
        doubt->ended = true;
    } else if (!is_wanted(doubt->source, message)) {
        doubt->unwanted_count++;
    } else {
        if (doubt->counts &&
            message->seq - doubt->after_seq - doubt->unwanted_count <= doubt->count) {
            doubt->counted_seq = message->seq;
        } else {
            doubt->first_seq = doubt->first_seq == 0 ? message->seq : doubt->first_seq;
            doubt->last_seq = message->seq;
        }
        doubt->ended = ++doubt->found_count == doubt->count;
    }
    return !doubt->ended;
}

/* NULL: this server has no files of it. */
static const json_t *origin_of(const struct rb_natsstore_reading *reading,
                               const struct rb_js_source_config *source)
{
    char key[RB_NATSSTORE_CONTEXT_BYTES];
    RB_NATSSTORE_PRINT(key, "%s %.*s", reading->about.account, RB_S_ARG(source->name));
    const json_t *origin =
        json_object_get(json_object_get(reading->store->manifest, "streams"), key);
    return source->external == NULL && rb_natsstore_flag(origin, "files") ? origin : NULL;
}

static bool is_consumer_of(const struct rb_natsstore_reading *reading,
                           const struct rb_js_source_config *source, const json_t *consumer)
{
    json_t *config = json_loads(rb_natsstore_text(consumer, "config"), JSON_ALLOW_NUL, NULL);
    const json_t *metadata = json_object_get(config, "metadata");
    const char *filter =
        json_string_value(json_array_get(json_object_get(config, "filter_subjects"), 0));
    filter = filter != NULL ? filter : rb_natsstore_text(config, "filter_subject");
    const bool same =
        strcmp(rb_natsstore_text(config, "ack_policy"), "flow_control") == 0 &&
        strcmp(rb_natsstore_text(metadata, "_nats.src.stream"), reading->about.stream) == 0 &&
        strcmp(rb_natsstore_text(metadata, "_nats.src.acc"), reading->about.account) == 0 &&
        rb_slice_equal(nth_filter(source, 0), rb_slice_text(*filter == '\0' ? ">" : filter));
    json_decref(config);
    return same;
}

/* The ack floor of the source's durable consumer; the lowest if several fit. UINT64_MAX: it has none. */
static uint64_t confirmed_seq(const struct rb_natsstore_reading *reading,
                              const struct rb_js_source_config *source, const json_t *origin)
{
    uint64_t lowest = UINT64_MAX;
    const json_t *consumer;
    RB_NATSSTORE_EACH (name, consumer, json_object_get(origin, "consumers")) {
        const uint64_t seq = rb_natsstore_number(
            json_object_get(json_object_get(consumer, "state"), "ack_floor"), "stream_seq");
        if (seq < lowest &&
            (source->consumer != NULL ? rb_slice_equal(source->consumer->name, rb_slice_text(name))
                                      : is_consumer_of(reading, source, consumer))) {
            lowest = seq;
        }
    }
    return lowest;
}

/* Invariant 3. Each update of a stream writes its meta.inf again, so the time of that file shows whether it had one. A
 * replica of a cluster may have missed an update. */
static bool has_only_copies(const struct rb_natsstore_reading *reading)
{
    char path[PATH_MAX];
    struct stat file;
    RB_NATSSTORE_PRINT(path, "%s/meta.inf", reading->folder);
    if (!rb_js_has_one_input(reading->config) || reading->config->subject_delete_marker_ttl > 0 ||
        rb_natsstore_of_cluster(reading->store) || stat(path, &file) != 0) {
        return false;
    }
    uint64_t latest_ns = rb_natsstore_number(reading->stream, "created") + CREATION_NS;
    const json_t *consumer;
    RB_NATSSTORE_EACH (name, consumer, json_object_get(reading->stream, "consumers")) {
        latest_ns = rb_min(latest_ns, rb_natsstore_number(consumer, "created"));
    }
    return (uint64_t)file.st_mtim.tv_sec * RB_SECOND_NS + (uint64_t)file.st_mtim.tv_nsec <=
           latest_ns;
}

/* The beginning of a line of the report. */
static struct rb_out name_source(const struct rb_js_source_config *source)
{
    const struct rb_slice filter = nth_filter(source, 0);
    struct rb_out text = { .budget = NULL };
    rb_out_printf(&text, "source '%.*s'", RB_S_ARG(source->name));
    if (source->external != NULL) {
        rb_out_printf(&text, " at '%.*s'", RB_S_ARG(source->external->api));
    }
    if (!rb_slice_equal(filter, RB_S(">"))) {
        rb_out_printf(&text, " for '%.*s'", RB_S_ARG(filter));
    }
    return text;
}

/* Invariant 4. */
static void say_doubt(const struct rb_natsstore_reading *reading, const struct doubt *doubt)
{
    struct rb_out text = name_source(doubt->source);
    rb_out_put(&text, RB_S(": the files do not show whether it has copied the origin's messages "));
    if (doubt->first_seq > 0) {
        rb_out_printf(&text, "%" PRIu64 " to %" PRIu64, doubt->first_seq, doubt->last_seq);
    } else {
        rb_out_printf(&text, "from %" PRIu64 " on", doubt->after_seq + 1);
        if (doubt->until_ns != INT64_MAX) {
            rb_out_put(&text, RB_S(" with a time up to "));
            rb_out_time(&text, doubt->until_ns);
        }
    }
    rb_out_put(&text, RB_S(". It copies them: delete any that the stream gets twice"));
    rb_natsstore_say(reading->store, RB_NATSSTORE_DIFFERS, reading->about, "%.*s",
                     RB_S_ARG(rb_out_slice(&text)));
    rb_out_deinit(&text);
}

static bool move_to(struct rb_natsstore_reading *reading, struct rb_natsstore_position *position,
                    uint64_t seq)
{
    if (seq <= position->seq) {
        return true;
    }
    position->seq = seq;
    return emit_position(reading, position);
}

/* Invariant 3. */
static bool pass_counted(struct rb_natsstore_reading *reading,
                         struct rb_natsstore_position *position, struct doubt *doubt)
{
    if (doubt->counted_seq == 0) {
        return true;
    }
    struct rb_out text = name_source(doubt->source);
    rb_natsstore_say(reading->store, RB_NATSSTORE_INFERRED, reading->about,
                     "%.*s: it has copied the origin's messages %" PRIu64 " to %" PRIu64
                     ", by the count of the stream's removed messages. It does not copy them again",
                     RB_S_ARG(rb_out_slice(&text)), doubt->after_seq + 1, doubt->counted_seq);
    rb_out_deinit(&text);
    doubt->after_seq = doubt->counted_seq;
    return move_to(reading, position, doubt->counted_seq);
}

/* Invariant 3. */
static bool settle_with_origin(struct rb_natsstore_reading *reading,
                               struct rb_natsstore_position *position, struct doubt *doubt,
                               const json_t *origin)
{
    const struct rb_natsstore_sink sink = { take_of_origin, doubt, .aside = true, .quiet = true };
    const uint64_t confirmed = confirmed_seq(reading, doubt->source, origin);
    struct rb_natsstore_totals totals;
    if (confirmed != UINT64_MAX && confirmed > doubt->after_seq) {
        doubt->after_seq = confirmed;
        if (!move_to(reading, position, confirmed)) {
            return false;
        }
    }
    if (rb_natsstore_of_cluster(reading->store) && doubt->until_ns < INT64_MAX - SKEW_NS) {
        doubt->until_ns += SKEW_NS;
    }
    /* An origin that is younger than the stream may have replaced the one that the copies came from. */
    doubt->counts =
        confirmed == UINT64_MAX && has_only_copies(reading) &&
        !rb_natsstore_configured(origin, "retention", "workqueue") &&
        rb_natsstore_number(origin, "created") <= rb_natsstore_number(reading->stream, "created");
    if (!rb_natsstore_read(reading->store, origin, &sink, &totals) && !doubt->ended) {
        return false;
    }
    if (doubt->first_seq > 0) {
        say_doubt(reading, doubt);
    }
    return pass_counted(reading, position, doubt);
}

/* Invariant 3. Without an identity, a count may lead past the messages of an origin that was made anew. The source may
 * have passed messages that it did not want, so those behind the count stay in doubt. */
static bool settle_without_origin(struct rb_natsstore_reading *reading,
                                  struct rb_natsstore_position *position, struct doubt *doubt)
{
    if (doubt->source->consumer == NULL && /* else its ack floor decides */
        position->identity_len > 0 && has_only_copies(reading)) {
        doubt->counted_seq = position->seq + doubt->count;
    }
    const bool goes_on = pass_counted(reading, position, doubt);
    say_doubt(reading, doubt);
    return goes_on;
}

/* Invariant 1. */
static uint64_t unseen_count(struct rb_natsstore_reading *reading,
                             const struct rb_natsstore_position *position)
{
    struct rb_natsstore_sources *own = &reading->sources;
    const uint64_t last = reading->totals->last_seq;
    uint64_t known = position->as_of > own->listed_seq ? position->as_of : own->listed_seq;
    known = reading->config->first_seq > known ? reading->config->first_seq - 1 : known;
    own->seen.at = 0;
    return known >= last ? 0 : last - known - rb_natsstore_gaps_count(&own->seen, known + 1, last);
}

bool rb_natsstore_sources_settle(struct rb_natsstore_reading *reading, int64_t last_ns)
{
    struct rb_natsstore_sources *own = &reading->sources;
    const struct rb_js_source_config *sources = reading->config->sources.items;
    const int64_t until_ns = reading->totals->last_seq > own->seen_seq ? last_ns : own->gap_ns;
    bool goes_on = true;
    rb_natsstore_gaps_sort(&own->seen);
    for (uint32_t i = 0; goes_on && own->positions != NULL && i < reading->config->sources.count;
         i++) {
        struct rb_natsstore_position *position = &own->positions[i];
        const json_t *origin = origin_of(reading, &sources[i]);
        struct doubt doubt = { .source = &sources[i],
                               .after_seq = position->seq == 0 && sources[i].opt_start_seq > 0
                                                ? sources[i].opt_start_seq - 1
                                                : position->seq,
                               .count = unseen_count(reading, position),
                               .until_ns = until_ns > 0 ? until_ns : INT64_MAX };
        if (position->key != NULL && doubt.count > 0 && reading->sink->after != nullptr &&
            reading->sink->after->seq > rb_max(position->as_of, own->listed_seq)) {
            reading->totals->misfit = "only its earlier blocks may have the position of a source";
        } else if (position->key != NULL && doubt.count > 0) {
            goes_on = origin != NULL ? settle_with_origin(reading, position, &doubt, origin)
                                     : settle_without_origin(reading, position, &doubt);
        }
    }
    return goes_on;
}
