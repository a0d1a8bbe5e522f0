/* items.c - the items of a manifest as bytes (format.h): the kind, then varints, and texts with their length. */
#include "js/bucket/format.h"

#include "base/varint.h"

static void put_varint(struct rb_out *out, uint64_t value)
{
    uint8_t bytes[RB_VARINT_MAX];
    rb_out_add(out, bytes, (size_t)(rb_varint_put(bytes, value) - bytes));
}

static uint64_t get_varint(struct rb_reader *reader)
{
    const struct rb_slice all = rb_reader_rest(reader);
    struct rb_slice rest = all;
    uint64_t value = 0;
    const bool is_whole = rb_varint_take(&rest, &value) == 1;
    (void)rb_read_slice(reader, is_whole ? all.len - rest.len : all.len + 1);
    return value;
}

/* Each copies its member to `out`, or if that is NULL from `reader`. So both directions agree. */
#define NUMBER(member)                                                                             \
    (out != NULL ? put_varint(out, member) : (void)((member) = get_varint(reader)))
#define TEXT(member)                                                                               \
    (out != NULL ? (put_varint(out, (member).len), rb_out_put(out, member))                        \
                 : (void)((member) = rb_read_slice(reader, (size_t)get_varint(reader))))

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

bool rb_js_manifest_item_get(struct rb_reader *reader, struct rb_js_manifest_item *ret_item)
{
    const uint64_t kind = get_varint(reader);
    if (kind < RB_JS_ITEM_HEAD || kind > RB_JS_ITEM_END) {
        return false;
    }
    *ret_item = (struct rb_js_manifest_item){ .kind = (enum rb_js_item_kind)kind };
    return map_item(ret_item, NULL, reader) && rb_reader_ok(reader);
}
