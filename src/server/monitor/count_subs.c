/* count_subs.c - see count_subs.h. */
#include "server/monitor/count_subs.h"

#include <jansson.h>
#include <stdlib.h>
#include <string.h>

#include <openssl/evp.h>

#include "base/ascii.h"
#include "base/base64.h"
#include "core/account/account.h"
#include "core/conn/visit.h"
#include "proto/subject.h"
#include "json/syntax.h"
#include "server/node/node.h"
#include "server/shard/shard.h"
#include "server/collect/report.h"

#define AT_ONCE_MAX 10000 /* subscriptions of one subject that are counted at once */

struct shard_count {
    struct rb_count_question question;
    uint64_t count;
    bool begun, in_conn; /* on the shard that is asked */
    struct rb_visit visit;
};

static bool keep(char out[RB_COUNT_SUBJECT_MAX], struct rb_slice text)
{
    if (text.len >= RB_COUNT_SUBJECT_MAX) {
        return false;
    }
    memcpy(out, text.ptr, text.len);
    out[text.len] = '\0';
    return true;
}

bool rb_count_from_text(struct rb_slice body, uint32_t account, struct rb_count_question *question)
{
    *question = (struct rb_count_question){ .account = account };
    struct rb_slice rest = rb_slice_trim(body, rb_is_space), subject = RB_S(""), queue = RB_S("");
    (void)rb_slice_next_part(&rest, ' ', &subject);
    question->queued = rb_slice_next_part(&rest, ' ', &queue);
    question->wildcard = rb_subject_has_wildcard(subject);
    return keep(question->subject, subject) && keep(question->queue, queue);
}

static bool take_queue(const char *base64, struct rb_count_question *question)
{
    uint8_t bytes[RB_COUNT_SUBJECT_MAX];
    size_t len;
    question->queued = base64[0] != '\0';
    return !question->queued ||
           (rb_base64_decode(rb_slice_text(base64), bytes, sizeof(bytes), &len) &&
            keep(question->queue, rb_slice_of(bytes, len)));
}

bool rb_count_from_json(struct rb_slice body, const struct rb_policy *policy,
                        struct rb_count_question *question)
{
    *question = (struct rb_count_question){ 0 };
    json_error_t why;
    char error[RB_GOJSON_ERROR_MAX];
    json_t *json = body.len > 0 && rb_gojson_valid(body, error)
                       ? json_loadb((const char *)body.ptr, body.len, 0, &why)
                       : NULL;
    const char *account = json_string_value(json_object_get(json, "acc"));
    const char *subject = json_string_value(json_object_get(json, "subject"));
    const char *queue = json_string_value(json_object_get(json, "queue"));
    int32_t index =
        account == NULL ? -1 : rb_policy_account_by_name(policy, rb_slice_text(account));
    bool ok = index >= 0 && subject != NULL && keep(question->subject, rb_slice_text(subject)) &&
              (queue == NULL || take_queue(queue, question));
    if (ok) {
        question->account = policy->accounts[index].id;
        question->wildcard = rb_subject_has_wildcard(rb_slice_text(question->subject));
    }
    json_decref(json);
    return ok;
}

static bool counts(const struct rb_count_question *question, const struct rb_sub *sub)
{
    return (sub->flags & (RB_SUB_SHADOW | RB_SUB_INTERNAL)) == 0 &&
           (!question->queued ||
            rb_slice_equal(rb_sublist_queue(&sub->ref), rb_slice_text(question->queue)));
}

static uint64_t count_refs(const struct rb_count_question *question, struct rb_sub_ref **refs,
                           uint32_t ref_count)
{
    uint64_t count = 0;
    for (uint32_t i = 0; i < ref_count; i++) {
        count += counts(question, RB_CONTAINER(refs[i], struct rb_sub, ref));
    }
    return count;
}

/* Counts at once. False: there are too many for that. */
static bool count_literal(const struct rb_count_question *question, struct rb_account *account,
                          uint64_t *ret_count)
{
    const struct rb_match *match =
        rb_sublist_match(account->sublist, rb_slice_text(question->subject));
    uint64_t refs = match->plain_count;
    for (uint32_t i = 0; i < match->group_count; i++) {
        refs += match->groups[i].sub_count;
    }
    if (refs > AT_ONCE_MAX) {
        return false;
    }
    *ret_count = count_refs(question, match->plain, match->plain_count);
    for (uint32_t i = 0; i < match->group_count; i++) {
        *ret_count += count_refs(question, match->groups[i].subs, match->groups[i].sub_count);
    }
    return true;
}

/* True if a subscription counts: for a wildcard one within it, for a literal subject one that would
 * get its messages. */
static bool is_asked(const struct rb_count_question *question, const struct rb_sub *sub)
{
    struct rb_slice subject = rb_sublist_subject(&sub->ref),
                    wanted = rb_slice_text(question->subject);
    return counts(question, sub) && (question->wildcard ? rb_subject_subset(subject, wanted)
                                                        : rb_subject_match(subject, wanted));
}

/* True: there is more to count. */
static bool count_some(struct rb_core *core, struct shard_count *part, uint32_t steps)
{
    for (; steps > 0; steps--) {
        const struct rb_sub *sub = part->in_conn ? rb_visit_sub(&part->visit) : NULL;
        if (sub != NULL) {
            part->count += is_asked(&part->question, sub);
            continue;
        }
        const struct rb_conn *conn = rb_visit_conn(core, &part->visit);
        if (conn == NULL) {
            return false;
        }
        part->in_conn =
            conn->account->id == part->question.account && rb_visit_subs(&part->visit, conn);
    }
    return true;
}

static bool count_here(void *shard, void *arg, uint32_t steps)
{
    struct shard_count *part = arg;
    struct rb_core *core = rb_shard_core(shard);
    uint32_t id = part->question.account;
    if (!part->begun) {
        struct rb_account *account = rb_account_get(core, id);
        uint64_t count = 0;
        if (account == NULL || account->sublist == NULL) {
            return false;
        }
        if (!part->question.wildcard && count_literal(&part->question, account, &count)) {
            part->count += count;
            return false;
        }
        rb_visit_begin(core, &part->visit);
        part->begun = true;
    }
    if (count_some(core, part, steps) && steps > 0) {
        return true;
    }
    rb_visit_end(core, &part->visit);
    part->begun = part->in_conn = false;
    return false;
}

enum rb_err rb_count_subs(struct rb_node *node, const struct rb_count_question *question,
                          int64_t timeout_ns, uint64_t *ret_count)
{
    struct shard_count *part = malloc(sizeof(*part));
    if (part == NULL) {
        return RB_ERR_MEMORY;
    }
    *part = (struct shard_count){ .question = *question };
    const enum rb_err err = rb_node_ask_each(node, count_here, part, free, timeout_ns);
    if (err == RB_ERR_TIMEOUT) {
        return err; /* the shard frees it */
    }
    if (err != RB_OK) {
        free(part);
        return err;
    }
    *ret_count = part->count;
    free(part);
    return RB_OK;
}
