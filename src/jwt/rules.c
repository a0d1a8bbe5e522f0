/* rules.c - reads what a user may do: permissions, limits, networks, hours, connection types. */
#include "jwt/jwt_inside.h"

#include <stdio.h>
#include <string.h>

#include "proto/subject.h"

/* Permissions */

void rb_jwt_read_lists(struct rb_jwt_reader *reader, json_t *object, struct rb_jwt_lists *ret_lists)
{
    json_t *publish = rb_jwt_object(reader, object, "pub");
    json_t *subscribe = rb_jwt_object(reader, object, "sub");
    json_t *responses = rb_jwt_object(reader, object, "resp");
    ret_lists->publish_allow = rb_jwt_texts(reader, publish, "allow");
    ret_lists->publish_deny = rb_jwt_texts(reader, publish, "deny");
    ret_lists->subscribe_allow = rb_jwt_texts(reader, subscribe, "allow");
    ret_lists->subscribe_deny = rb_jwt_texts(reader, subscribe, "deny");
    ret_lists->publishes_nothing = rb_jwt_member(publish, "allow") != NULL &&
                                   ret_lists->publish_allow.count == 0 &&
                                   ret_lists->publish_deny.count > 0;
    ret_lists->responses = responses != NULL;
    ret_lists->responses_max = rb_jwt_int(reader, responses, "max", 0);
    ret_lists->responses_ttl_ns = rb_jwt_int(reader, responses, "ttl", 0);
}

static bool has_lists(const struct rb_jwt_lists *lists)
{
    return lists->responses || lists->publish_allow.count > 0 || lists->publish_deny.count > 0 ||
           lists->subscribe_allow.count > 0 || lists->subscribe_deny.count > 0;
}

bool rb_jwt_split_entry(struct rb_slice text, bool queues, struct rb_perm_entry *ret_entry)
{
    *ret_entry = (struct rb_perm_entry){ .queue = text };
    return rb_slice_next_part(&ret_entry->queue, ' ', &ret_entry->subject) &&
           rb_subject_valid(ret_entry->subject) &&
           (ret_entry->queue.ptr == NULL || (queues && rb_subject_valid(ret_entry->queue)));
}

static bool is_entry(struct rb_slice text, bool queues)
{
    struct rb_slice subject;
    return rb_slice_next_part(&text, ' ', &subject) && rb_jwt_is_subject(subject) &&
           (text.ptr == NULL || (queues && rb_jwt_is_subject(text)));
}

/* An entry such as "a.>.b" matches nothing. */
static struct rb_perm_list make_list(struct rb_jwt_reader *reader, const struct rb_jwt_texts *texts,
                                     bool queues)
{
    struct rb_perm_entry *entries =
        texts->count == 0 ? NULL : rb_jwt_take(reader, texts->count, sizeof(*entries));
    uint32_t count = 0;
    for (uint32_t i = 0; entries != NULL && i < texts->count; i++) {
        if (rb_jwt_split_entry(texts->items[i], queues, &entries[count])) {
            count++;
        } else if (!is_entry(texts->items[i], queues)) {
            rb_jwt_fail(reader, "permission \"%.*s\" is not a valid subject%s",
                        RB_S_ARG(texts->items[i]), queues ? ", or subject and queue" : "");
        }
    }
    return (struct rb_perm_list){ entries, count, texts->count > 0 };
}

const struct rb_permissions *rb_jwt_permissions(struct rb_jwt_reader *reader,
                                                const struct rb_jwt_lists *lists)
{
    struct rb_permissions *made = has_lists(lists) ? rb_jwt_take(reader, 1, sizeof(*made)) : NULL;
    if (made == NULL) {
        return NULL;
    }
    made->publish_allow = make_list(reader, &lists->publish_allow, false);
    made->publish_allow.set |= lists->publishes_nothing;
    made->publish_deny = make_list(reader, &lists->publish_deny, false);
    made->subscribe_allow = make_list(reader, &lists->subscribe_allow, true);
    made->subscribe_deny = make_list(reader, &lists->subscribe_deny, true);
    if (lists->responses) {
        int64_t max = lists->responses_max, ttl_ns = lists->responses_ttl_ns;
        made->responses = made->publish_allow.set = true;
        made->responses_max = max == 0 ? RB_RESPONSES_MAX_DEFAULT : max < 0 ? -1 : max;
        made->responses_ttl_ns = ttl_ns == 0  ? RB_RESPONSES_TTL_DEFAULT_NS
                                 : ttl_ns < 0 ? -1
                                              : ttl_ns;
    }
    return made;
}

/* Networks */

/* The reader does not fail, since a flaw of a scope keeps only that scope's users out. */
static void note_flaw(struct rb_jwt_reader *reader, struct rb_jwt_rules *rules, const char *what,
                      struct rb_slice text)
{
    char why[RB_JWT_WHY_MAX];
    if (rules->flaw == NULL) {
        (void)rb_jwt_refuse(why, "invalid %s \"%.*s\" in user limits", what, RB_S_ARG(text));
        rules->flaw = (const char *)rb_jwt_copy(reader, rb_slice_text(why)).ptr;
    }
}

static bool parse_network(struct rb_slice text, struct rb_jwt_network *ret_network)
{
    struct rb_slice address;
    struct rb_addr addr;
    uint64_t bits;
    if (!rb_slice_next_part(&text, '/', &address) || !rb_addr_parse_ip(address, &addr) ||
        !rb_slice_decimal(text, 3, &bits) || bits > (addr.family == 4 ? 32 : 128)) {
        return false;
    }
    *ret_network = (struct rb_jwt_network){ .addr = addr, .prefix_bits = (uint32_t)bits };
    return true;
}

/* Old tokens have one text with commas. */
static struct rb_jwt_texts split_networks(struct rb_jwt_reader *reader, struct rb_slice text)
{
    struct rb_slice *items = rb_jwt_take(reader, text.len / 2 + 1, sizeof(*items));
    struct rb_jwt_texts texts = { .items = items };
    for (struct rb_slice part; items != NULL && rb_slice_next_part(&text, ',', &part);) {
        while (part.len > 0 && part.ptr[0] == ' ') {
            part = rb_slice_of(part.ptr + 1, part.len - 1);
        }
        while (part.len > 0 && part.ptr[part.len - 1] == ' ') {
            part.len--;
        }
        if (part.len > 0) {
            items[texts.count++] = part;
        }
    }
    return texts;
}

static void read_networks(struct rb_jwt_reader *reader, json_t *object, struct rb_jwt_rules *rules)
{
    const json_t *value = rb_jwt_member(object, "src");
    struct rb_jwt_texts texts = json_is_string(value)
                                    ? split_networks(reader, rb_jwt_peek(reader, object, "src"))
                                    : rb_jwt_texts(reader, object, "src");
    struct rb_jwt_network *networks =
        texts.count == 0 ? NULL : rb_jwt_take(reader, texts.count, sizeof(*networks));
    for (uint32_t i = 0; networks != NULL && i < texts.count; i++) {
        if (!parse_network(texts.items[i], &networks[rules->network_count++])) {
            note_flaw(reader, rules, "cidr", texts.items[i]);
        }
    }
    rules->networks = networks;
}

/* Hours */

static int32_t read_time(struct rb_jwt_reader *reader, json_t *range, const char *key,
                         struct rb_jwt_rules *rules)
{
    struct rb_slice text = rb_jwt_peek(reader, range, key), rest = text, part;
    uint64_t seconds = 0, number = 0;
    bool valid = true;
    for (uint32_t i = 0; i < 3 && valid; i++) {
        valid = rb_slice_next_part(&rest, ':', &part) && rb_slice_decimal(part, 2, &number) &&
                number < (i == 0 ? 24u : 60u) && (i == 0 || part.len == 2);
        seconds = seconds * 60 + number;
    }
    if (!valid || rest.ptr != NULL) {
        note_flaw(reader, rules, "time", text);
    }
    return (int32_t)seconds;
}

static void read_hours(struct rb_jwt_reader *reader, json_t *object, struct rb_jwt_rules *rules)
{
    json_t *ranges = rb_jwt_array(reader, object, "times");
    size_t count = json_array_size(ranges);
    struct rb_jwt_hours *hours = count == 0 ? NULL : rb_jwt_take(reader, count, sizeof(*hours));
    for (; hours != NULL && rules->hours_count < count; rules->hours_count++) {
        json_t *range = rb_jwt_item(reader, ranges, rules->hours_count, "times");
        hours[rules->hours_count].start_s = read_time(reader, range, "start", rules);
        hours[rules->hours_count].end_s = read_time(reader, range, "end", rules);
    }
    rules->hours = hours;
    rules->zone = rb_jwt_text(reader, object, "times_location");
}

/* All together */

/* Unknown names are those of later servers. A list without a known one admits nothing. */
static uint32_t types_of(const struct rb_jwt_texts *names)
{
    static const char *const known[] = RB_TYPE_NAMES;
    uint32_t types = names->count == 0 ? RB_TYPE_ALL : 0;
    for (uint32_t i = 0; i < names->count; i++) {
        for (uint32_t bit = 0; bit < sizeof(known) / sizeof(known[0]); bit++) {
            types |= (uint32_t)rb_slice_equal_fold(names->items[i], rb_slice_text(known[bit]))
                     << bit;
        }
    }
    return types;
}

/* An empty list counts, too. */
static bool names_lists(json_t *object)
{
    json_t *const publish = rb_jwt_member(object, "pub"), *const subscribe =
                                                              rb_jwt_member(object, "sub");
    return rb_jwt_member(publish, "allow") != NULL || rb_jwt_member(publish, "deny") != NULL ||
           rb_jwt_member(subscribe, "allow") != NULL || rb_jwt_member(subscribe, "deny") != NULL ||
           rb_jwt_member(object, "src") != NULL || rb_jwt_member(object, "times") != NULL ||
           rb_jwt_member(object, "allowed_connection_types") != NULL;
}

void rb_jwt_read_rules(struct rb_jwt_reader *reader, json_t *object, int64_t absent,
                       struct rb_jwt_rules *ret_rules)
{
    struct rb_jwt_rules rules = { 0 };
    const struct rb_jwt_texts types = rb_jwt_texts(reader, object, "allowed_connection_types");
    rb_jwt_read_lists(reader, object, &rules.lists);
    read_networks(reader, object, &rules);
    read_hours(reader, object, &rules);
    rules.subscriptions = rb_jwt_limit(reader, object, "subs", absent);
    rules.payload = rb_jwt_limit(reader, object, "payload", absent);
    rules.types = types_of(&types);
    rules.bearer = rb_jwt_bool(reader, object, "bearer_token");
    rules.proxy_required = rb_jwt_bool(reader, object, "proxy_required");
    rules.given = rb_jwt_int(reader, object, "data", absent) != 0 ||
                  rb_jwt_int(reader, object, "subs", absent) != 0 ||
                  rb_jwt_int(reader, object, "payload", absent) != 0 || names_lists(object) ||
                  rules.lists.responses || rules.zone.len > 0 || rules.bearer ||
                  rules.proxy_required;
    *ret_rules = rules;
}
