/* option.c - reads the keys of a block by the rows of its options (option.h). */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "server/config/config_load.h"

bool rb_load_is_key(const struct rb_conf_entry *entry, const char *names)
{
    while (*names != 0) {
        size_t len = strcspn(names, " ");
        if (rb_slice_equal_fold(rb_slice_of(names, len), entry->key)) {
            return true;
        }
        names += len + (names[len] == ' ');
    }
    return false;
}

bool rb_load_is_nothing(const struct rb_conf_value *value)
{
    bool nothing = true;
    switch (value->kind) {
    case RB_CONF_BOOL:
        return !value->boolean;
    case RB_CONF_INT:
        return value->integer == 0;
    case RB_CONF_TEXT:
        return value->text.len == 0;
    case RB_CONF_ARRAY:
        for (const struct rb_conf_item *i = value->array.first; i != NULL && nothing; i = i->next) {
            nothing = rb_load_is_nothing(i->value);
        }
        return nothing;
    case RB_CONF_MAP:
        for (const struct rb_conf_entry *e = value->map.first; e != NULL && nothing; e = e->next) {
            nothing = rb_load_is_nothing(e->value);
        }
        return nothing;
    default:
        return false;
    }
}

static void put_number(const struct rb_option *option, void *field, int64_t number)
{
    if (option->cap == sizeof(uint32_t)) {
        *(uint32_t *)field = (uint32_t)number;
    } else {
        *(int64_t *)field = number;
    }
}

/* Reads a COUNT, LIMIT or RANGE. */
static void read_number(struct rb_load *load, const struct rb_conf_entry *entry,
                        const struct rb_option *option, void *field)
{
    const int64_t max = option->max != 0 ? option->max : INT32_MAX;
    int64_t number = 0;
    if (!(option->is_size ? rb_load_own_size : rb_load_int)(load, entry, &number)) {
        return;
    }
    number = option->kind == RB_OPTION_LIMIT && number < 0 ? 0 : number;
    if ((number >= option->min && number <= max) ||
        (number == 0 && option->kind == RB_OPTION_RANGE && !option->nonzero)) {
        put_number(option, field, number == 0 ? option->preset : number);
    } else if (option->kind == RB_OPTION_LIMIT) {
        rb_load_error(load, entry, "%.*s %" PRId64 " is above %" PRId64, RB_KEY(entry), number,
                      max);
    } else if (option->kind != RB_OPTION_RANGE) {
        rb_load_error(load, entry, "%.*s value %s", RB_KEY(entry),
                      number > max ? "is too big" : "can not be negative");
    } else if (max == INT64_MAX) {
        rb_load_error(load, entry, "%.*s must be at least %" PRId64, RB_KEY(entry), option->min);
    } else {
        rb_load_error(load, entry, "%.*s %" PRId64 " is not between %" PRId64 " and %" PRId64,
                      RB_KEY(entry), number, option->min, max);
    }
}

static void read_storage(struct rb_load *load, const struct rb_conf_entry *entry,
                         const struct rb_option *option, void *field)
{
    char name[RB_SHOWN_MAX];
    int64_t bytes = 0;
    (void)snprintf(name, sizeof(name), "%.*s", (int)strcspn(option->names, " "), option->names);
    if (rb_load_storage(load, entry, name, &bytes)) {
        put_number(option, field, bytes < 0 ? option->preset : bytes);
    }
}

void rb_load_presets(const struct rb_option *options, void *base)
{
    for (const struct rb_option *option = options; option->names != NULL; option++) {
        char *const field = (char *)base + option->offset;
        if (option->preset_text != NULL) {
            (void)snprintf(field, option->cap, "%s", option->preset_text);
        } else if (option->preset != 0 && option->kind == RB_OPTION_BOOL) {
            *(bool *)field = true;
        } else if (option->preset != 0) {
            put_number(option, field, option->preset);
        }
    }
}

static void read_option(struct rb_load *load, const struct rb_conf_entry *entry,
                        const struct rb_option *option, void *base)
{
    void *field = (char *)base + option->offset;
    const struct rb_conf_value *value = entry->value;
    struct rb_slice text;
    switch (option->kind) {
    case RB_OPTION_CALL:
        option->set(load, entry, field);
        break;
    case RB_OPTION_BOOL:
        (void)rb_load_bool(load, entry, field);
        break;
    case RB_OPTION_TEXT:
        if (rb_load_text(load, entry, field, option->cap) && value->text.len == 0 &&
            option->preset_text != NULL) {
            (void)snprintf(field, option->cap, "%s", option->preset_text);
        }
        break;
    case RB_OPTION_STRING:
        if (rb_load_slice(load, entry, &text)) {
            *(const char **)field = (const char *)text.ptr;
        }
        break;
    case RB_OPTION_SLICE:
        (void)rb_load_slice(load, entry, field);
        break;
    case RB_OPTION_INT:
        (void)rb_load_int(load, entry, field);
        break;
    case RB_OPTION_PORT:
        if (rb_load_port(load, entry, field) && *(int32_t *)field == 0) {
            put_number(option, field, option->preset);
        }
        break;
    case RB_OPTION_LISTEN:
        (void)rb_load_listen(load, entry, field, option->cap,
                             (int32_t *)((char *)base + option->port_offset));
        break;
    case RB_OPTION_COUNT:
    case RB_OPTION_LIMIT:
    case RB_OPTION_RANGE:
        read_number(load, entry, option, field);
        break;
    case RB_OPTION_STORAGE:
        read_storage(load, entry, option, field);
        break;
    case RB_OPTION_DURATION:
        (void)rb_load_duration(load, entry, (uint64_t)option->preset, field);
        break;
    case RB_OPTION_BLOCK:
        if (rb_load_expect(load, entry, RB_CONF_MAP, option->expects)) {
            rb_load_options(load, value, option->parts, base);
        }
        break;
    case RB_OPTION_ENTRY:
        if (option->takes != RB_CONF_TEXT || rb_load_kind(load, entry, RB_CONF_TEXT)) {
            *(const struct rb_conf_entry **)((char *)&load->blocks + option->offset) = entry;
        }
        break;
    case RB_OPTION_TUNING:
        if (rb_load_kind(load, entry, option->takes) && !rb_load_is_nothing(value)) {
            rb_load_tuning(load, entry);
        }
        break;
    case RB_OPTION_OFF_EMPTY:
        if ((value->kind != RB_CONF_MAP && value->kind != RB_CONF_ARRAY) ||
            !rb_load_is_nothing(value)) {
            rb_load_refuse(load, entry);
        }
        break;
    case RB_OPTION_REFUSED:
        rb_load_refuse(load, entry);
        break;
    }
}

bool rb_load_option(struct rb_load *load, const struct rb_conf_entry *entry,
                    const struct rb_option *options, void *base)
{
    for (const struct rb_option *option = options; option->names != NULL; option++) {
        if (rb_load_is_key(entry, option->names)) {
            read_option(load, entry, option, base);
            return true;
        }
    }
    return false;
}

void rb_load_fields(struct rb_load *load, const struct rb_conf_value *map,
                    const struct rb_option *options, void *base, const char *words)
{
    RB_CONF_EACH (e, map) {
        if (!rb_load_option(load, e, options, base) && !e->is_variable) {
            rb_load_error(load, e, "Unknown field \"%.*s\" %s%s", RB_KEY(e), words,
                          rb_load_suggest(load, e, options, ""));
        }
    }
}

void rb_load_options(struct rb_load *load, const struct rb_conf_value *map,
                     const struct rb_option *options, void *base)
{
    RB_CONF_EACH (entry, map) {
        if (!rb_load_option(load, entry, options, base)) {
            rb_load_unknown(load, entry, options, "");
        }
    }
}
