/* run_remote.c - plays the bucket: stores evict messages, ask for them, and get them back (msgremote.h). */
#include "ringbus/msgremote.h"
#include "run_inside.h"

/* A pin may ask for a message that the store has removed. NULL: nobody may ask for it. */
static const struct model_message *find(const struct subject_store *s, uint64_t seq)
{
    const struct model *model = &s->model;
    for (const struct pinning *p = s->run->pins; p < s->run->pins + PINS; p++) {
        model = !model_has(model, seq) && p->of == s ? &p->model : model;
    }
    return model_has(model, seq) ? &model->at[seq - 1] : NULL;
}

/* It lasts until the next call. */
static struct rb_message message_of(const struct model_message *m, uint64_t seq)
{
    static char subject[64];
    static uint8_t body[BODY_MAX];
    model_body(body, m->id, m->len);
    return (struct rb_message){ .seq = seq,
                                .time_ns = m->time_ns,
                                .subject = rb_slice_of(subject, model_subject(m->subject, subject)),
                                .payload = rb_slice_of(body, m->len),
                                .header_len = m->header_len };
}

enum rb_err run_remote_get(void *owner, uint64_t seq, enum rb_msgstore_reading reading,
                           struct rb_message *ret_message)
{
    struct subject_store *s = owner;
    const struct model_message *m = find(s, seq);
    if (reading == RB_READS_AHEAD || (s->is_bucket_slow && seed_chance(&s->run->seed, 300))) {
        return RB_ERR_BUSY;
    }
    if (m == NULL) {
        return RB_ERR_CORRUPT;
    }
    s->run->totals->remote_gets++;
    *ret_message = message_of(m, seq);
    return RB_OK;
}

/* The first remote message from `seq` on; 0: none. */
static uint64_t next_remote(const struct subject_store *s, uint64_t seq)
{
    while (seq <= s->model.last &&
           !(model_has(&s->model, seq) && rb_msgremote_has(s->store, seq))) {
        seq++;
    }
    return seq <= s->model.last ? seq : 0;
}

static void evict(struct run *r, struct subject_store *s)
{
    const struct rb_msgremote_limits limits = {
        .through_seq = s->model.last -
                       seed_below(&r->seed, SEED_PICK(&r->seed, 1, (uint32_t)s->model.last + 1)),
        .local_bytes = SEED_PICK(&r->seed, 1, 30000, 300000, UINT32_MAX),
        .before_ns = seed_chance(&r->seed, 300) ? r->rig.now_ns - r->rig.now_ns % (10 * MS) : 0,
    };
    const uint64_t uncopied_seq = next_remote(s, limits.through_seq + 1);
    (void)rb_msgremote_evict(s->store, &limits);
    if (uncopied_seq == 0 && next_remote(s, limits.through_seq + 1) != 0 && !run_is_lost(s)) {
        seed_fail(&r->seed, "%s evicts a message that the bucket lacks", s->directory);
    }
}

static void put_back(struct run *r, struct subject_store *s)
{
    uint64_t seq = next_remote(s, 1);
    for (uint32_t n = seed_below(&r->seed, 300); n > 0 && seq != 0; n--) {
        const struct rb_message message = message_of(&s->model.at[seq - 1], seq);
        const enum rb_err err = rb_msgremote_put_back(s->store, &message);
        if ((err != RB_OK || rb_msgremote_has(s->store, seq)) && !run_is_lost(s)) {
            seed_fail(&r->seed, "%s does not take message %llu back: %s", s->directory,
                      (unsigned long long)seq, rb_err_text(err));
        }
        r->totals->put_back++;
        seq = next_remote(s, seq + 1);
    }
}

void run_remote_turn(struct run *r, struct subject_store *s)
{
    if (s->memory || run_is_lost(s)) {
        return;
    }
    s->is_bucket_slow = true;
    rb_msgremote_wake(s->store);
    if (seed_chance(&r->seed, 100)) {
        evict(r, s);
    } else if (seed_chance(&r->seed, 40) && !rb_msgstore_home_pressure(r->rig.home)) {
        put_back(r, s);
    }
}

void run_remote_end(struct run *r)
{
    for (struct subject_store *s = r->stores; s < r->stores + STORES - 1; s++) {
        s->is_bucket_slow = false;
        rb_msgremote_wake(s->store);
    }
}
