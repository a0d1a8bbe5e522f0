/* stage.c - see stage.h.
 *
 *   entry: serial (8), checksum (8), offset (4), bytes of the payload (4), the command without the
 *          payload's body
 *
 * 1. The store takes staged records in order, so all messages that wait before a large one are staged
 *    too, whether or not the log has them. Each large proposal goes on with that for a bounded time.
 * 2. A message that is refused spoils the sequences of the staged ones behind it, which are then
 *    written twice. Staging pauses after that.
 * 3. A staged message waits for three writes in a row, not for one. So staging is for publishers that
 *    do not wait: it begins with a backlog, and outlasts it a little, since their pace is uneven.
 */
#include "js/group/stage.h"

#include "js/group/engine.h"

#define PLACE_BYTES RB_JS_STAGE_PLACE_BYTES
#define ENTRIES_MAX 256u        /* invariant 1: looked at for one proposal, */
#define BYTES_MORE (512u << 10) /* and copied beyond its own size */
#define PAUSE_BACKLOGS 128u
#define CREDIT_BACKLOGS 32u

/* ---- staging ---- */

static struct rb_command command_of(const struct rb_js_entry *entry)
{
    struct rb_command command;
    enum rb_err err = rb_command_decode(entry->type, group_body(entry), &command);
    rb_assert(err == RB_OK);
    return command;
}

/* False: nothing behind it can be staged for now. */
static bool stage_entry(struct rb_js_group *group, struct rb_js_entry *entry)
{
    struct rb_js_stage *stage = group->stage;
    if (entry == group->current || entry->type != RB_COMMAND_PUBLISH) {
        return entry == group->current ||
               (!rb_command_stores(entry->type) && entry->type != RB_COMMAND_SKIP);
    }
    const struct rb_command_publish command = command_of(entry).publish;
    struct rb_message message = {
        .time_ns = command.time_ns > *stage->clock_ns ? command.time_ns : *stage->clock_ns,
        .subject = command.subject,
        .payload = command.payload,
        .header_len = command.header_len,
    };
    uint8_t unforeseen = RB_PUBLISH_KEEP_SEQ | RB_PUBLISH_NO_SPACE | RB_PUBLISH_OVER_ACCOUNT;
    return (command.flags & unforeseen) == 0 &&
           rb_msgstage_put(stage->store, &message, &entry->staged) == RB_OK;
}

/* False: nothing was left. */
static bool spend(uint64_t *left, uint64_t bytes)
{
    bool had = *left > 0;
    *left -= bytes < *left ? bytes : *left;
    return had;
}

bool rb_js_stage_wants(struct rb_js_group *group, const struct rb_js_entry *entry,
                       uint64_t backlog_bytes)
{
    struct rb_js_stage *stage = group->stage;
    if (entry->type != RB_COMMAND_PUBLISH || entry->body_bytes < stage->message_bytes ||
        group->no_space || spend(&stage->pause_bytes, entry->body_bytes)) {
        return false;
    }
    if (backlog_bytes - entry->body_bytes >= stage->backlog_bytes) { /* invariant 3 */
        stage->credit_bytes = CREDIT_BACKLOGS * stage->backlog_bytes;
    }
    return spend(&stage->credit_bytes, entry->body_bytes);
}

struct rb_js_stage_step rb_js_stage_step_for(const struct rb_js_entry *large)
{
    return (struct rb_js_stage_step){ ENTRIES_MAX, large->body_bytes + BYTES_MORE };
}

bool rb_js_stage_next(struct rb_js_group *group, struct rb_js_entry *entry,
                      struct rb_js_stage_step *step)
{
    return step->entry_count-- > 0 && spend(&step->bytes, entry->body_bytes) &&
           stage_entry(group, entry);
}

bool rb_js_stage_offer(struct rb_js_group *group, const struct rb_js_entry *entry)
{
    struct rb_js_stage *stage = group->stage;
    if (!rb_js_stage_wants(group, entry, group->pending_bytes)) {
        return false;
    }
    struct rb_js_stage_step step = rb_js_stage_step_for(entry);
    struct rb_js_entry *next =
        stage->last == NULL ? group_entry_of(group->pending.next) : group_next(group, stage->last);
    for (; next != NULL && rb_js_stage_next(group, next, &step); next = group_next(group, next)) {
        stage->last = next;
    }
    return true;
}

void rb_js_stage_unlink(struct rb_js_group *group, const struct rb_js_entry *entry)
{
    struct rb_js_stage *stage = group->stage;
    if (stage->last == entry) {
        struct rb_list *before = entry->link.prev;
        stage->last = before == &group->pending ? NULL : group_entry_of(before);
    }
}

void rb_js_stage_end(struct rb_js_group *group, struct rb_js_entry *entry)
{
    if (!rb_msgstage_end(entry->staged)) { /* invariant 2 */
        group->stage->pause_bytes = PAUSE_BACKLOGS * group->stage->backlog_bytes;
    }
    entry->staged = NULL;
}

/* ---- the log's entry ---- */

enum rb_err rb_js_stage_encode(const struct rb_js_group *group, const struct rb_js_entry *entry,
                               uint8_t out[RB_JS_STAGE_ENTRY_MAX], struct rb_slice *ret_body)
{
    struct rb_command command = command_of(entry);
    enum rb_msgstage_state state = rb_msgstage_state(entry->staged);
    if (state == RB_MSGSTAGE_FAILED || entry->body_bytes < group->stage->message_bytes ||
        command.publish.header_len > RB_JS_STAGE_HEADERS_MAX) {
        return RB_ERR_MISSING;
    }
    if (state == RB_MSGSTAGE_WRITING) {
        return RB_ERR_FULL;
    }
    struct rb_msgstage_place place = rb_msgstage_place(entry->staged);
    struct rb_writer writer = rb_writer_over(out, PLACE_BYTES);
    rb_write_u64(&writer, place.serial);
    rb_write_u64(&writer, place.checksum);
    rb_write_u32(&writer, place.offset);
    rb_write_u32(&writer, place.payload_bytes);
    command.publish.payload.len = command.publish.header_len;
    rb_command_encode(&command, out + PLACE_BYTES);
    *ret_body = rb_slice_of(out, PLACE_BYTES + rb_command_bytes(&command));
    return RB_OK;
}

enum rb_err rb_js_stage_send(struct rb_js_group *group, struct rb_js_entry *entry)
{
    uint8_t bytes[RB_JS_STAGE_ENTRY_MAX];
    struct rb_slice body;
    enum rb_err err = rb_js_stage_encode(group, entry, bytes, &body);
    if (err == RB_OK) {
        err = rb_wal_append(group->options.log, &entry->write, group->options.id, group->term,
                            group->last + 1, RB_JS_ENTRY_STAGED, body);
    }
    rb_counter_add(group->stage->sent, err == RB_OK);
    return err;
}

static enum rb_err decode(struct rb_slice body, struct rb_msgstage_place *ret_place,
                          struct rb_command *ret_command)
{
    struct rb_reader reader = rb_reader_over(body);
    struct rb_msgstage_place place;
    struct rb_command command;
    place.serial = rb_read_u64(&reader);
    place.checksum = rb_read_u64(&reader);
    place.offset = rb_read_u32(&reader);
    place.payload_bytes = rb_read_u32(&reader);
    if (!rb_reader_ok(&reader) ||
        rb_command_decode(RB_COMMAND_PUBLISH, rb_read_slice(&reader, body.len - PLACE_BYTES),
                          &command) != RB_OK ||
        command.publish.subject.len > RB_MSGSTORE_SUBJECT_MAX ||
        command.publish.payload.len != command.publish.header_len ||
        command.publish.header_len > place.payload_bytes ||
        place.payload_bytes > RB_MSGSTORE_BYTES_MAX) {
        return RB_ERR_CORRUPT;
    }
    place.subject_bytes = (uint32_t)command.publish.subject.len;
    *ret_place = place;
    *ret_command = command;
    return RB_OK;
}

size_t rb_js_stage_decode(const struct rb_wal_record *record, struct rb_msgstage_place *ret_place)
{
    struct rb_command command;
    if (decode(record->body, ret_place, &command) != RB_OK) {
        return 0;
    }
    command.publish.payload.len = ret_place->payload_bytes;
    return rb_command_bytes(&command);
}

void rb_js_stage_assemble(const struct rb_wal_record *record, const uint8_t *payload, uint8_t *out)
{
    struct rb_msgstage_place place;
    struct rb_command command;
    enum rb_err err = decode(record->body, &place, &command);
    rb_assert(err == RB_OK);
    struct rb_slice known =
        payload == NULL ? command.publish.payload : rb_slice_of(payload, place.payload_bytes);
    command.publish.payload.len = place.payload_bytes;
    uint8_t *text = rb_command_encode_head(&command, out);
    memcpy(text, known.ptr, known.len);
    memset(text + known.len, 0, place.payload_bytes - known.len);
}

uint64_t rb_js_stage_bytes(const struct rb_wal_record *record)
{
    struct rb_msgstage_place place;
    return record->type == RB_JS_ENTRY_STAGED ? rb_js_stage_decode(record, &place) : 0;
}

enum rb_err rb_js_stage_read(struct rb_js_pools *pools, struct rb_msgstore *store,
                             const struct rb_wal_record *record,
                             struct rb_js_unstaged *ret_unstaged)
{
    struct rb_msgstage_place place;
    size_t bytes = rb_js_stage_decode(record, &place);
    if (bytes == 0) {
        return RB_ERR_CORRUPT;
    }
    uint8_t *body = rb_js_pools_take(pools, bytes);
    if (body == NULL) {
        return RB_ERR_MEMORY;
    }
    rb_js_stage_assemble(record, NULL, body);
    enum rb_err err = rb_msgstage_read(store, &place, body + bytes - place.payload_bytes);
    if (err != RB_OK && err != RB_ERR_CORRUPT) {
        rb_js_pools_give(pools, body, bytes);
        return err;
    }
    *ret_unstaged = (struct rb_js_unstaged){ body, bytes, err == RB_ERR_CORRUPT };
    return RB_OK;
}
