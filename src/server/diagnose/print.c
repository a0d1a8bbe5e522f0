/* print.c - the findings of "ringbus --diagnose" as text or JSON. It merges the servers' findings as the dashboard does
 * (monitor/page/findings.js): a fault that several servers report appears once, and its effects stand below it. */
#include <stdlib.h>

#include "base/number.h"
#include "server/diagnose/diagnose_inside.h"
#include "server/monitor/findings.h"

#define LINES_OF_A_KIND 10
#define KEY_BYTES 4096

struct merged_findings {
    json_t *by_key;  /* each with the member "servers", an object whose keys are their names */
    json_t *seen;    /* the ids of the servers that are merged, as keys */
    json_t *slow;    /* the names of those with a replica that lags, likewise */
    json_t *unheard; /* by name: why a server's part is missing */
    uint64_t unsent[RB_FINDING_KINDS], unsent_effects[RB_FINDING_KINDS];
    json_t *other_user; /* of the answer that is being merged */
};

static const char *text_of(const json_t *object, const char *key)
{
    const char *const text = json_string_value(json_object_get(object, key));
    return text != NULL ? text : "";
}

static uint64_t count_of(const json_t *object, const char *key)
{
    const double count = json_number_value(json_object_get(object, key));
    return count > 0 && count < 1e18 ? (uint64_t)count : 0;
}

void rb_diagnose_print_text(FILE *out, const char *text)
{
    for (const uint8_t *at = (const uint8_t *)text; at != NULL && *at != '\0'; at++) {
        const bool is_c1 = at[0] == 0xc2 && at[1] >= 0x80 && at[1] < 0xa0;
        at += is_c1;
        (void)fputc(is_c1 || *at < ' ' || *at == 0x7f ? '?' : *at, out);
    }
}

static void print_member(FILE *out, const char *before, const json_t *object, const char *key)
{
    if (text_of(object, key)[0] != '\0') {
        (void)fputs(before, out);
        rb_diagnose_print_text(out, text_of(object, key));
    }
}

/* Merging */

/* RB_FINDING_KINDS: none, or one of a later release. */
static enum rb_finding_kind kind_in(const json_t *finding, const char *key)
{
    enum rb_finding_kind kind = 0;
    while (kind < RB_FINDING_KINDS && strcmp(rb_finding_name(kind), text_of(finding, key)) != 0) {
        kind++;
    }
    return kind;
}

/* Each leader reports a slow follower. */
static void merge_lagging(struct merged_findings *merged, json_t *finding)
{
    const char *const server = text_of(finding, "about");
    if (kind_in(finding, "kind") != RB_FINDING_REPLICA_LAGGING ||
        text_of(finding, "caused_by")[0] != '\0') {
        return;
    }
    if (json_object_get(merged->slow, server) != NULL) {
        (void)json_object_set(finding, "caused_by", json_object_get(finding, "kind"));
    }
    (void)json_object_set_new(merged->slow, server, json_true());
}

static void merge_finding(struct merged_findings *merged, json_t *finding, const json_t *data)
{
    char key[KEY_BYTES];
    const bool is_shared = rb_finding_is_of_cluster(kind_in(finding, "kind")) ||
                           text_of(finding, "stream")[0] != '\0' ||
                           (kind_in(finding, "kind") == RB_FINDING_LIMIT_NEAR &&
                            text_of(finding, "account")[0] != '\0');
    const char *const cluster = text_of(data, "cluster");
    (void)snprintf(key, sizeof(key), "%lld\n%s\n%s\n%s\n%s\n%s\n%s\n%s",
                   (long long)json_integer_value(merged->other_user),
                   cluster[0] != '\0' ? cluster : text_of(data, "server_id"),
                   text_of(finding, "kind"), text_of(finding, "account"),
                   text_of(finding, "stream"), text_of(finding, "consumer"),
                   text_of(finding, "about"), is_shared ? "" : text_of(finding, "cause"));
    json_t *kept = json_object_get(merged->by_key, key);
    if (kept == NULL && json_object_set_new_nocheck(merged->by_key, key, json_copy(finding)) == 0) {
        kept = json_object_get(merged->by_key, key);
        (void)json_object_set_new(kept, "servers", json_object());
        (void)json_object_set(kept, "other_user", merged->other_user);
        merge_lagging(merged, kept);
    }
    if (!is_shared || cluster[0] == '\0') {
        (void)json_object_set_new(json_object_get(kept, "servers"), text_of(data, "server_name"),
                                  json_true());
    }
}

static void merge_server(struct merged_findings *merged, const json_t *server)
{
    const json_t *const answer = json_object_get(server, "answer");
    const json_t *const data = json_object_get(answer, "data");
    const json_t *const findings = json_object_get(data, "findings");
    if (findings == NULL) {
        (void)json_object_set_new(
            merged->unheard, text_of(server, "name"),
            answer == NULL ? json_sprintf("it %s", text_of(server, "problem"))
                           : json_string(text_of(json_object_get(answer, "error"), "description")));
        return;
    }
    if (json_object_get(merged->seen, text_of(data, "server_id")) == NULL) {
        uint64_t sent[RB_FINDING_KINDS + 1][2] = { 0 };
        for (size_t i = 0; i < json_array_size(findings); i++) {
            const json_t *const finding = json_array_get(findings, i);
            sent[kind_in(finding, "kind")][text_of(finding, "caused_by")[0] != '\0']++;
        }
        for (enum rb_finding_kind kind = 0; kind < RB_FINDING_KINDS; kind++) {
            const uint64_t all =
                count_of(json_object_get(data, "finding_counts"), rb_finding_name(kind));
            const uint64_t effects =
                count_of(json_object_get(data, "effect_counts"), rb_finding_name(kind));
            merged->unsent[kind] += all - rb_min(all, effects + sent[kind][false]);
            merged->unsent_effects[kind] += effects - rb_min(effects, sent[kind][true]);
        }
        (void)json_object_set_new(merged->seen, text_of(data, "server_id"), json_true());
    }
    for (size_t i = 0; i < json_array_size(findings); i++) {
        merge_finding(merged, json_array_get(findings, i), data);
    }
}

/* Printing */

static void print_other_user(FILE *out, const char *before, const json_t *object)
{
    if (count_of(object, "other_user") != 0) {
        (void)fprintf(out, "%s user %llu", before,
                      (unsigned long long)count_of(object, "other_user"));
    }
}

static void print_finding(json_t *finding, bool is_effect, FILE *out)
{
    json_t *const servers = json_object_get(finding, "servers");
    if (!is_effect) {
        print_member(out, "\n", finding, "severity");
    }
    print_member(out, is_effect ? "    effect: " : " ", finding, "kind");
    for (void *at = json_object_iter(servers); at != NULL;
         at = json_object_iter_next(servers, at)) {
        (void)fputs(", server ", out);
        rb_diagnose_print_text(out, json_object_iter_key(at));
    }
    print_member(out, ", account ", finding, "label");
    print_member(out, ", stream ", finding, "stream");
    print_member(out, ", consumer ", finding, "consumer");
    print_other_user(out, ", as told by", finding);
    print_member(out, ": ", finding, "cause");
    if (!is_effect && text_of(finding, "advice")[0] != '\0') {
        (void)fputs("\n    remedy", out);
        print_other_user(out, ", as told by", finding);
        print_member(out, ": ", finding, "advice");
    }
    (void)fputc('\n', out);
}

/* Prints the findings of `kind` that `cause` has caused; RB_FINDING_KINDS: those without a cause. Returns their number. */
static uint64_t print_kind(struct merged_findings *merged, enum rb_finding_kind kind,
                           enum rb_finding_kind cause, FILE *out)
{
    const bool are_effects = cause != RB_FINDING_KINDS;
    uint64_t count = 0;
    for (void *at = json_object_iter(merged->by_key); at != NULL;
         at = json_object_iter_next(merged->by_key, at)) {
        json_t *const finding = json_object_iter_value(at);
        if (kind_in(finding, "kind") == kind && kind_in(finding, "caused_by") == cause &&
            count++ < LINES_OF_A_KIND) {
            print_finding(finding, are_effects, out);
        }
    }
    uint64_t unsent = 0;
    if (count > 0 && kind != RB_FINDING_KINDS) {
        uint64_t *const left = are_effects ? &merged->unsent_effects[kind] : &merged->unsent[kind];
        unsent = *left;
        *left = 0;
    }
    const uint64_t more = count - rb_min(count, LINES_OF_A_KIND) + unsent;
    if (more > 0) {
        (void)fprintf(out, "%s%llu more of this kind\n", are_effects ? "    effect: " : "\n",
                      (unsigned long long)more);
    }
    return count + unsent;
}

static bool is_reported_offline(const struct merged_findings *merged, const char *name)
{
    bool found = false;
    for (void *at = json_object_iter(merged->by_key); at != NULL;
         at = json_object_iter_next(merged->by_key, at)) {
        const json_t *const finding = json_object_iter_value(at);
        found |= kind_in(finding, "kind") == RB_FINDING_SERVER_OFFLINE &&
                 strcmp(text_of(finding, "about"), name) == 0;
    }
    return found;
}

static uint64_t print_unheard(const struct merged_findings *merged, FILE *out)
{
    uint64_t count = 0;
    for (void *at = json_object_iter(merged->unheard); at != NULL;
         at = json_object_iter_next(merged->unheard, at)) {
        if (!is_reported_offline(merged, json_object_iter_key(at))) {
            (void)fputs("\nwarning silent, server ", out);
            rb_diagnose_print_text(out, json_object_iter_key(at));
            (void)fputs(": its findings are missing: ", out);
            rb_diagnose_print_text(out, json_string_value(json_object_iter_value(at)));
            (void)fputs("\n    remedy: Read that server's log.\n", out);
            count++;
        }
    }
    return count;
}

static void print_server(const json_t *answer, FILE *out)
{
    const json_t *const server = json_object_get(answer, "server");
    const json_t *const own = json_array_get(json_object_get(answer, "servers"), 0);
    const json_t *const data = json_object_get(json_object_get(own, "answer"), "data");
    (void)fputs("Asked server", out);
    print_other_user(out, " of", answer);
    print_member(out, count_of(answer, "other_user") != 0 ? ", named " : " ", server, "name");
    (void)fprintf(out, ": pid %llu, port %llu", (unsigned long long)count_of(server, "pid"),
                  (unsigned long long)count_of(server, "port"));
    print_member(out, ", ringbus ", data, "ringbus_version");
    print_member(out, ", cluster ", data, "cluster");
    (void)fputc('\n', out);
}

static int64_t print_text(struct merged_findings *merged, const json_t *answers, FILE *out)
{
    int64_t count = 0;
    for (size_t i = 0; i < json_array_size(answers); i++) {
        print_server(json_array_get(answers, i), out);
    }
    for (enum rb_finding_kind cause = 0; cause <= RB_FINDING_KINDS; cause++) {
        count += (int64_t)print_kind(merged, cause, RB_FINDING_KINDS, out);
        for (enum rb_finding_kind kind = 0; kind <= RB_FINDING_KINDS && cause < RB_FINDING_KINDS;
             kind++) {
            (void)print_kind(merged, kind, cause, out);
        }
    }
    count += (int64_t)print_unheard(merged, out);
    if (count == 0) {
        (void)fputs("No findings.\n", out);
    } else {
        (void)fprintf(out, "\n%lld finding%s.\n", (long long)count, count == 1 ? "" : "s");
    }
    return count;
}

/* JSON */

/* It has only the texts that are not empty. NULL: no memory. */
static json_t *plain_finding(json_t *finding)
{
    static const char *const keys[] = { "severity", "kind",  "account", "label",  "stream",
                                        "consumer", "about", "cause",   "advice", "caused_by" };
    json_t *const plain = json_pack("{s[]}", "servers"), *const servers =
                                                             json_object_get(finding, "servers");
    for (size_t i = 0; i < _Countof(keys); i++) {
        if (text_of(finding, keys[i])[0] != '\0') {
            (void)json_object_set(plain, keys[i], json_object_get(finding, keys[i]));
        }
    }
    for (void *at = json_object_iter(servers); at != NULL;
         at = json_object_iter_next(servers, at)) {
        (void)json_array_append_new(json_object_get(plain, "servers"),
                                    json_string(json_object_iter_key(at)));
    }
    if (count_of(finding, "other_user") != 0) {
        (void)json_object_set(plain, "other_user", json_object_get(finding, "other_user"));
    }
    return plain;
}

static int64_t print_json(const struct merged_findings *merged, FILE *out)
{
    json_t *const findings = json_array();
    int64_t count = 0;
    bool ok = true;
    for (enum rb_finding_kind kind = 0; kind < RB_FINDING_KINDS; kind++) {
        count += (int64_t)merged->unsent[kind];
    }
    for (void *at = json_object_iter(merged->by_key); at != NULL;
         at = json_object_iter_next(merged->by_key, at)) {
        count += kind_in(json_object_iter_value(at), "caused_by") == RB_FINDING_KINDS;
        ok &= json_array_append_new(findings, plain_finding(json_object_iter_value(at))) == 0;
    }
    for (void *at = json_object_iter(merged->unheard); at != NULL;
         at = json_object_iter_next(merged->unheard, at)) {
        if (!is_reported_offline(merged, json_object_iter_key(at))) {
            count++;
            ok &= json_array_append_new(findings, json_pack("{s[s] ss ss sO}", "servers",
                                                            json_object_iter_key(at), "severity",
                                                            "warning", "kind", "silent", "cause",
                                                            json_object_iter_value(at))) == 0;
        }
    }
    json_t *const all = json_pack("{sI so}", "count", (json_int_t)count, "findings", findings);
    ok = ok && json_dumpf(all, out, JSON_INDENT(2) | JSON_ENSURE_ASCII) == 0;
    (void)fputc('\n', out);
    json_decref(all);
    return ok ? count : -1;
}

int64_t rb_diagnose_print(const json_t *answers, bool as_json, FILE *out)
{
    struct merged_findings merged = { json_object(), json_object(), json_object(), json_object() };
    int64_t count = -1;
    if (merged.by_key != NULL && merged.seen != NULL && merged.unheard != NULL) {
        for (size_t i = 0; i < json_array_size(answers); i++) {
            const json_t *const servers = json_object_get(json_array_get(answers, i), "servers");
            merged.other_user = json_object_get(json_array_get(answers, i), "other_user");
            for (size_t k = 0; k < json_array_size(servers); k++) {
                merge_server(&merged, json_array_get(servers, k));
            }
        }
        count = as_json ? print_json(&merged, out) : print_text(&merged, answers, out);
    }
    json_decref(merged.by_key);
    json_decref(merged.seen);
    json_decref(merged.slow);
    json_decref(merged.unheard);
    return count;
}
