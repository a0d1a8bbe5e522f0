/* jobs.c - workers on all servers share a consumer with order per key and dead letters.
 *
 * A key's next job is published when the one before is stored, so their numbers have the stream's order. The stream
 * for the letters comes late, and its duplicate window is shorter than any outage.
 *
 * 1. A job is delivered only when a worker has acknowledged the one before it, or that one is a stored letter.
 * 2. No job is delivered after a later one of its key.
 * 3. A job is stored as a letter once at most, and before its +TERM is confirmed.
 * 4. In the end each job is acknowledged or a letter, the consumer's figures say so, and a stream that removes
 *    such messages is empty.
 */
#include <stdio.h>
#include <string.h>

#include "js/consumer/consumer.h"
#include "world.h"

#define REPEAT_NS (700 * MS)
#define PULL_NS (100 * MS)
#define LETTERS_AFTER 20u /* jobs */
#define OPEN_MAX 60u      /* jobs */

enum what { WHAT_MADE, WHAT_PUBLISH, WHAT_PULL, WHAT_ACK, WHAT_NAK };

static void ask(struct world *w, const char *subject, enum what what, uint32_t number,
                const char *body)
{
    client_request(w, workload_host(w), subject, REQUEST_JOB, what, number, body);
}

static bool has(const struct world *w, enum made made)
{
    return (w->settings.made >> made & 1) != 0;
}

static bool is_done(const struct job *job)
{
    return job->stored && (job->ack_subject[0] != '\0' ? job->confirmed : job->letter_seq != 0);
}

/* ---- requests ---- */

static void make(struct world *w)
{
    static const char *const retentions[] = { "limits", "interest", "workqueue" };
    char body[256];
    (void)snprintf(body, sizeof(body),
                   "{\"name\":\"JOBS\",\"num_replicas\":3,\"subjects\":[\"k.>\"],"
                   "\"duplicate_window\":3600000000000,\"retention\":\"%s\"}",
                   retentions[w->settings.retention]);
    w->settings.asked_ns = w->now_ns;
    if (!has(w, MADE_JOBS)) {
        ask(w, "$JS.API.STREAM.CREATE.JOBS", WHAT_MADE, MADE_JOBS, body);
    } else if (!has(w, MADE_WORKERS)) {
        ask(w, "$JS.API.CONSUMER.CREATE.JOBS.W", WHAT_MADE, MADE_WORKERS,
            "{\"stream_name\":\"JOBS\",\"config\":{\"durable_name\":\"W\",\"ack_policy\":"
            "\"explicit\","
            "\"ack_wait\":500000000,\"max_deliver\":3,\"metadata\":{\"ringbus.order_by\":\"2\","
            "\"ringbus.dead_letter_stream\":\"LETTERS\"}}}");
    }
    if (!has(w, MADE_LETTERS) && (w->settings.job_count >= LETTERS_AFTER || !w->load.publishes)) {
        ask(w, "$JS.API.STREAM.CREATE.LETTERS", WHAT_MADE, MADE_LETTERS,
            "{\"name\":\"LETTERS\",\"num_replicas\":3,\"duplicate_window\":100000000}");
    }
    if (!has(w, MADE_VALUES)) {
        ask(w, "$JS.API.STREAM.CREATE.VALUES", WHAT_MADE, MADE_VALUES,
            "{\"name\":\"VALUES\",\"num_replicas\":3,\"subjects\":[\"v.*\"],\"allow_direct\":true,"
            "\"metadata\":{\"ringbus.read_after_write\":\"true\"}}");
    }
}

/* Sends what the job waits for: its publish, or its ack. */
static void send_job(struct world *w, uint32_t number)
{
    struct job *job = &w->settings.jobs[number];
    char subject[32];
    job->sent_ns = w->now_ns;
    if (!job->stored) {
        (void)snprintf(subject, sizeof(subject), "k.%u.%u", job->key, number);
        ask(w, subject, WHAT_PUBLISH, number, "job");
    } else if (job->ack_subject[0] != '\0') {
        ask(w, job->ack_subject, WHAT_ACK, number, job->fate == FATE_TERM ? "+TERM why" : "+ACK");
    }
}

/* Half of the jobs have the first key, which gets a backlog. */
static void add_job(struct world *w)
{
    struct settings *s = &w->settings;
    uint32_t key = seed_chance(&w->seed, 500) ? 0 : seed_below(&w->seed, KEY_COUNT);
    uint32_t before = s->newest[key], draw = seed_below(&w->seed, 100);
    if (before != 0 && !s->jobs[before - 1].stored) {
        return;
    }
    s->jobs[s->job_count] = (struct job){ .key = key, .before = before };
    s->jobs[s->job_count].fate = draw < 75 ? FATE_ACK : draw < 92 ? FATE_TERM : FATE_POISON;
    s->jobs[s->job_count].entry = ledger_open(w);
    /* Any job can use up its deliveries. */
    ledger_expect(w, s->jobs[s->job_count].entry, s->letters,
                  s->jobs[s->job_count].fate == FATE_ACK ? PROMISE_AT_MOST_ONCE
                                                         : PROMISE_EXACTLY_ONCE);
    s->newest[key] = ++s->job_count;
    if (before != 0) {
        s->jobs[before - 1].after = s->job_count;
    }
    send_job(w, s->job_count - 1);
}

void jobs_step(struct world *w)
{
    struct settings *s = &w->settings;
    uint32_t open = 0;
    if (w->now_ns >= s->asked_ns + REPEAT_NS) {
        make(w);
    }
    for (uint32_t i = 0; i < s->job_count; i++) {
        open += !is_done(&s->jobs[i]);
        if (!is_done(&s->jobs[i]) && w->now_ns >= s->jobs[i].sent_ns + REPEAT_NS) {
            send_job(w, i);
        }
    }
    if (has(w, MADE_WORKERS) && w->load.publishes && open < OPEN_MAX && s->job_count < JOBS_MAX &&
        seed_chance(&w->seed, 400)) {
        add_job(w);
    }
    if (open > 0 && w->now_ns >= s->pulled_ns + PULL_NS) {
        s->pulled_ns = w->now_ns;
        ask(w, "$JS.API.CONSUMER.MSG.NEXT.JOBS.W", WHAT_PULL, 0,
            "{\"batch\":8,\"expires\":200000000}");
    }
}

/* ---- what comes back ---- */

/* Rule 3. */
void jobs_watch(struct world *w)
{
    struct settings *s = &w->settings;
    for (uint32_t i = 0; i < w->server_count; i++) {
        const struct rb_js_stream *letters = check_any_replica(w, i, "LETTERS");
        letters = letters != NULL ? letters : check_replica_in_transit(w, i, "LETTERS");
        while (letters != NULL && letters->store != NULL &&
               letters->phase == RB_JS_STREAM_SERVING &&
               rb_msgstore_has(letters->store, s->letter_count + 1) && !w->seed.failed) {
            char subject[RB_MSGSTORE_SUBJECT_MAX + 1];
            uint32_t number;
            subject[rb_msgstore_subject_of(letters->store, ++s->letter_count, (uint8_t *)subject)
                        .len] = '\0';
            if (sscanf(subject, "k.%*u.%u", &number) != 1 || number >= s->job_count) {
                seed_fail(&w->seed, "letter %.40s is no job", subject);
                return;
            }
            ledger_arrive(w, s->jobs[number].entry, s->letters);
            s->jobs[number].letter_seq = s->letter_count;
            w->totals->letters++;
        }
    }
}

void jobs_answer(struct world *w, uint32_t what, uint32_t number, const struct sim_op *reply)
{
    struct job *job = &w->settings.jobs[number];
    if (what == WHAT_MADE && strstr(reply->body, "\"config\":") != NULL) {
        w->settings.made |= 1u << number;
    } else if (what == WHAT_PUBLISH && !reply->is_status &&
               strstr(reply->body, "\"error\"") == NULL) {
        job->stored = true;
        ledger_acknowledge(w, job->entry);
    } else if (what == WHAT_ACK && !reply->is_status) {
        job->confirmed = true;
        if (job->fate == FATE_TERM && job->letter_seq == 0) { /* rule 3 */
            seed_fail(&w->seed, "the +TERM of job %u is confirmed before its letter is stored",
                      number);
        }
    }
}

/* Deliveries take different ways, so rule 2 compares their consumer sequences. */
static void check_order(struct world *w, uint32_t number, uint64_t delivery)
{
    struct job *jobs = w->settings.jobs, *job = &jobs[number];
    const struct job *before = job->before == 0 ? NULL : &jobs[job->before - 1];
    const struct job *after = job->after == 0 ? NULL : &jobs[job->after - 1];
    if (before != NULL && before->letter_seq == 0 &&
        (before->fate != FATE_ACK || before->ack_subject[0] == '\0')) {
        seed_fail(&w->seed, "job %u is delivered while job %u of its key is open", number,
                  job->before - 1);
    }
    if ((before != NULL && before->last_delivery > delivery) ||
        (after != NULL && after->first_delivery != 0 && after->first_delivery < delivery)) {
        seed_fail(&w->seed, "job %u is delivered out of its key's order", number);
    }
    if (job->first_delivery == 0 || delivery < job->first_delivery) {
        job->first_delivery = delivery;
    }
    job->last_delivery = delivery > job->last_delivery ? delivery : job->last_delivery;
    w->totals->ordered++;
}

void jobs_deliver(struct world *w, uint32_t host, const struct sim_op *reply)
{
    uint32_t number;
    unsigned long long delivery;
    if (sscanf(reply->subject, "k.%*u.%u", &number) != 1 || number >= w->settings.job_count ||
        sscanf(reply->reply_to, "$JS.ACK.JOBS.W.%*u.%*u.%llu", &delivery) != 1) {
        seed_fail(&w->seed, "c%u gets %.60s", host, reply->subject);
        return;
    }
    struct job *job = &w->settings.jobs[number];
    check_order(w, number, delivery);
    job->stored = true;
    ledger_acknowledge(w, job->entry);
    if (job->fate != FATE_POISON && seed_chance(&w->seed, 850)) {
        (void)snprintf(job->ack_subject, sizeof(job->ack_subject), "%.95s", reply->reply_to);
        send_job(w, number);
    } else if (seed_chance(&w->seed, 800)) {
        ask(w, reply->reply_to, WHAT_NAK, number,
            seed_chance(&w->seed, 500) ? "-NAK" : "-NAK 50ms");
    }
}

/* ---- the end ---- */

static const char *replica_unfinished(const struct world *w, struct rb_js_stream *stream)
{
    struct rb_js_consumer *consumer = rb_js_consumer_find(stream, RB_S("W"));
    struct rb_js_consumer_info info = { 0 };
    struct rb_msgstore_state state;
    rb_msgstore_state(stream->store, &state);
    if (consumer != NULL && rb_js_stream_leads(stream)) {
        rb_js_consumer_info(consumer, &info);
    }
    if (consumer == NULL || info.pending != 0 || info.ack_pending != 0 ||
        consumer->ack_floor.stream_seq != w->settings.job_count) {
        return "the consumer's figures are not those of finished jobs";
    }
    return state.messages == (w->settings.retention == 0 ? w->settings.job_count : 0)
               ? NULL
               : "JOBS has other messages than its retention demands";
}

/* Rule 4. */
const char *jobs_unfinished(struct world *w)
{
    const char *why = w->settings.made == 15 ? NULL : "a stream with settings is not created";
    for (uint32_t i = 0; i < w->settings.job_count && why == NULL; i++) {
        why = is_done(&w->settings.jobs[i]) ? NULL : "a job is neither acknowledged nor a letter";
    }
    for (uint32_t i = 0; i < w->server_count && why == NULL; i++) {
        struct rb_js_stream *stream = check_replica(w, i, "JOBS");
        if (stream != NULL && stream->phase == RB_JS_STREAM_SERVING) {
            why = replica_unfinished(w, stream);
        }
    }
    return why;
}
