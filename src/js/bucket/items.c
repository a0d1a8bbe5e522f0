/* items.c - the items of a manifest as bytes (format.h): the kind, then varints, and texts with their length. */
#include "js/bucket/format.h"

#include "js/bucket/varints_inside.h"

/* Each copies its member to `out`, or if that is NULL from `reader`. So both directions agree. */
#define NUMBER(member)                                                                             \
    (out != NULL ? put_varint(out, member) : (void)((member) = get_varint(reader)))
#define TEXT(member)                                                                               \
    (out != NULL ? put_counted(out, member) : (void)((member) = get_counted(reader)))

static bool map_item(struct rb_js_manifest_item *item, struct rb_out *out, struct rb_reader *reader)
{
    switch (item->kind) {
    case RB_JS_ITEM_HEAD:
        TEXT(item->head.account);
        TEXT(item->head.config);
        NUMBER(item->head.created_ns);
        NUMBER(item->head.state.messages);
        NUMBER(item->head.state.bytes);
        NUMBER(item->head.state.first_seq);
        NUMBER(item->head.state.last_seq);
        NUMBER(item->head.state.first_ns);
        NUMBER(item->head.state.last_ns);
        NUMBER(item->head.state.subjects);
        NUMBER(item->head.state.deleted);
        return true;
    case RB_JS_ITEM_RUN:
        NUMBER(item->run.gap);
        NUMBER(item->run.count);
        return item->run.count > 0;
    case RB_JS_ITEM_CONSUMER:
        TEXT(item->consumer.name);
        TEXT(item->consumer.json);
        NUMBER(item->consumer.created_ns);
        return true;
    case RB_JS_ITEM_OBJECT:
        if (out != NULL) {
            rb_js_object_entry_put(out, &item->object);
        }
        return out != NULL || rb_js_object_entry_get(reader, &item->object);
    case RB_JS_ITEM_END:
        if (out != nullptr || rb_reader_rest(reader).len > 0) {
            NUMBER(item->end.owner);
            TEXT(item->end.owner_name);
            TEXT(item->end.positions);
            NUMBER(item->end.exposed_count);
        }
        return true;
    }
    return false;
}

#undef NUMBER
#undef TEXT

void rb_js_manifest_item_put(struct rb_out *out, const struct rb_js_manifest_item *item)
{
    struct rb_js_manifest_item copy = *item;
    put_varint(out, item->kind);
    (void)map_item(&copy, out, NULL);
}

void rb_js_manifest_add(struct rb_out *out, size_t *block_offset,
                        const struct rb_js_manifest_item *item,
                        const struct rb_js_block_options *options)
{
    const bool is_full = out->len - *block_offset >= RB_JS_BLOCK_BYTES;
    if (is_full) {
        rb_js_block_end(out, *block_offset, options);
    }
    if (is_full || out->len == 0) {
        *block_offset = rb_js_block_begin(out);
    }
    rb_js_manifest_item_put(out, item);
    if (item->kind == RB_JS_ITEM_END) {
        rb_js_block_end(out, *block_offset, options);
    }
}

bool rb_js_manifest_item_get(struct rb_reader *reader, struct rb_js_manifest_item *ret_item)
{
    const uint64_t kind = get_varint(reader);
    if (kind < RB_JS_ITEM_HEAD || kind > RB_JS_ITEM_END) {
        return false;
    }
    memset(ret_item, 0, sizeof(*ret_item));
    ret_item->kind = (enum rb_js_item_kind)kind;
    return map_item(ret_item, NULL, reader) && rb_reader_ok(reader);
}
