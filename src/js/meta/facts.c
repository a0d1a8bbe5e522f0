/* facts.c - the bytes in which a server tells others of itself. What comes is input: a length or a count
 * is never trusted. What a later version adds stands at the end, and is not looked at. */
#include "js/meta/meta_inside.h"
#include "ringbus/check.h"

#define VERSION 1u

static void put_text(struct rb_writer *writer, const char *text)
{
    struct rb_slice slice = rb_slice_text(text);
    rb_write_u16(writer, (uint16_t)slice.len);
    rb_write_slice(writer, slice);
}

static void put_numbers(struct rb_writer *writer, const uint64_t *numbers, uint32_t count)
{
    rb_write_u16(writer, (uint16_t)count);
    for (uint32_t i = 0; i < count; i++) {
        rb_write_u64(writer, numbers[i]);
    }
}

size_t rb_js_facts_write(const struct rb_js_facts *facts, uint8_t out[RB_JS_FACTS_MAX])
{
    const struct rb_js_server *server = &facts->server;
    struct rb_writer writer = rb_writer_over(out, RB_JS_FACTS_MAX);
    rb_write_u8(&writer, RB_JS_META_FACTS);
    rb_write_u8(&writer, VERSION);
    put_text(&writer, server->name);
    put_text(&writer, server->tags);
    rb_write_u64(&writer, facts->cluster);
    rb_write_u64(&writer, facts->term);
    rb_write_u64(&writer, facts->records);
    rb_write_u8(&writer, (uint8_t)(facts->complete | facts->ends << 1 | facts->votes << 2 |
                                   facts->rescues << 3 | server->lame_duck << 4 |
                                   server->takes_over << 6 | server->is_edge << 7));
    rb_write_u64(&writer, (uint64_t)server->storage_max);
    rb_write_u64(&writer, (uint64_t)server->storage_used);
    rb_write_u64(&writer, (uint64_t)server->storage_reserved);
    rb_write_u64(&writer, (uint64_t)server->memory_max);
    rb_write_u64(&writer, (uint64_t)server->memory_used);
    rb_write_u64(&writer, (uint64_t)server->memory_reserved);
    rb_write_u32(&writer, server->replicas);
    rb_write_u32(&writer, server->streams);
    put_numbers(&writer, facts->founders.numbers, facts->cluster == 0 ? facts->founders.count : 0);
    put_numbers(&writer, server->incarnations, server->home_count);
    put_text(&writer, server->id);
    rb_write_u64(&writer, facts->log_term);
    rb_write_u64(&writer, facts->log_index);
    rb_write_u32(&writer, server->incomplete);
    rb_write_u32(&writer, server->protocol);
    put_text(&writer, server->cluster);
    rb_write_u8(&writer, (uint8_t)facts->stake);
    rb_write_u64(&writer, facts->left);
    put_numbers(&writer, server->accounts, server->filter_words);
    rb_write_u32(&writer, server->version);
    rb_write_u8(&writer, server->faults);
    rb_write_u8(&writer, server->balances);
    rb_write_u32(&writer, server->leads);
    rb_write_u64(&writer, server->load);
    rb_write_u8(&writer, server->access);
    rb_assert(writer.ok);
    return rb_writer_len(&writer);
}

static bool get_text(struct rb_reader *reader, char *out, size_t cap)
{
    struct rb_slice text = rb_read_slice(reader, rb_read_u16(reader));
    if (!rb_reader_ok(reader) || text.len >= cap ||
        (text.len > 0 && memchr(text.ptr, '\0', text.len) != NULL)) {
        return false;
    }
    if (text.len > 0) {
        memcpy(out, text.ptr, text.len);
    }
    out[text.len] = '\0';
    return true;
}

static bool get_numbers(struct rb_reader *reader, uint64_t *numbers, uint32_t max,
                        uint32_t *ret_count)
{
    uint32_t count = rb_read_u16(reader);
    if (count > max) {
        return false;
    }
    for (uint32_t i = 0; i < count; i++) {
        numbers[i] = rb_read_u64(reader);
    }
    *ret_count = count;
    return rb_reader_ok(reader);
}

/* A server that is too old gets the protocol version 0, and its further facts are not read. */
static bool read_additions(struct rb_reader *reader, struct rb_js_facts *facts)
{
    struct rb_js_server *const server = &facts->server;
    if (reader->at == reader->end) {
        return true;
    }
    server->incomplete = rb_read_u32(reader);
    const uint32_t protocol = rb_read_u32(reader);
    if (protocol < RB_PROTOCOL_PREVIOUS) {
        return true;
    }
    server->protocol = protocol;
    if (!get_text(reader, server->cluster, sizeof(server->cluster))) {
        return false;
    }
    facts->stake = (enum rb_js_stake)rb_read_u8(reader);
    facts->left = rb_read_u64(reader);
    const bool fits =
        get_numbers(reader, server->accounts, RB_JS_FILTER_WORDS, &server->filter_words);
    server->version = rb_read_u32(reader);
    server->faults = rb_read_u8(reader);
    server->balances = rb_read_u8(reader) != 0;
    server->leads = rb_read_u32(reader);
    server->load = rb_read_u64(reader);
    server->access = rb_reader_rest(reader).len > 0 ? (enum rb_js_access_state)rb_read_u8(reader)
                                                    : RB_JS_ACCESS_UNKNOWN;
    return fits;
}

enum rb_err rb_js_facts_read(struct rb_slice body, struct rb_js_facts *ret_facts)
{
    struct rb_js_facts facts = { .cluster = 0 };
    struct rb_js_server *server = &facts.server;
    struct rb_reader reader = rb_reader_over(body);
    if (rb_read_u8(&reader) != VERSION) {
        return rb_reader_ok(&reader) ? RB_ERR_UNSUPPORTED : RB_ERR_CORRUPT;
    }
    if (!get_text(&reader, server->name, sizeof(server->name)) ||
        !get_text(&reader, server->tags, sizeof(server->tags))) {
        return RB_ERR_CORRUPT;
    }
    facts.cluster = rb_read_u64(&reader);
    facts.term = rb_read_u64(&reader);
    facts.records = rb_read_u64(&reader);
    uint8_t flags = rb_read_u8(&reader);
    facts.complete = (flags & 1) != 0;
    facts.ends = (flags & 2) != 0;
    facts.votes = (flags & 4) != 0;
    facts.rescues = (flags & 8) != 0;
    server->lame_duck = (flags & 16) != 0;
    server->takes_over = (flags & 64) != 0;
    server->is_edge = (flags & 128) != 0;
    server->storage_max = (int64_t)rb_read_u64(&reader);
    server->storage_used = (int64_t)rb_read_u64(&reader);
    server->storage_reserved = (int64_t)rb_read_u64(&reader);
    server->memory_max = (int64_t)rb_read_u64(&reader);
    server->memory_used = (int64_t)rb_read_u64(&reader);
    server->memory_reserved = (int64_t)rb_read_u64(&reader);
    server->replicas = rb_read_u32(&reader);
    server->streams = rb_read_u32(&reader);
    if (!get_numbers(&reader, facts.founders.numbers, RB_RAFT_MEMBERS_MAX, &facts.founders.count) ||
        !get_numbers(&reader, server->incarnations, RB_SHARDS_MAX, &server->home_count) ||
        server->home_count == 0 || !get_text(&reader, server->id, sizeof(server->id))) {
        return RB_ERR_CORRUPT;
    }
    facts.log_term = rb_read_u64(&reader);
    facts.log_index = rb_read_u64(&reader);
    if (!read_additions(&reader, &facts) || !rb_reader_ok(&reader)) {
        return RB_ERR_CORRUPT;
    }
    server->number = rb_js_server_number(rb_slice_text(server->name));
    *ret_facts = facts;
    return RB_OK;
}
