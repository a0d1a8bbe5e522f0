/* run_pin.c - reads stores through pins while they work: a reader gets exactly what its store had when it began. */
#include "ringbus/msgpin.h"
#include "run_inside.h"

static void end(struct pinning *p)
{
    rb_msgstore_forget(&p->wait);
    rb_msgpin_destroy(p->pin);
    model_free(&p->model);
    *p = (struct pinning){ 0 };
}

void run_pins_deinit(struct run *r)
{
    for (uint32_t i = 0; i < PINS; i++) {
        end(&r->pins[i]);
    }
}

void run_pins_erased(const struct subject_store *s, uint64_t seq)
{
    for (struct pinning *p = s->run->pins; p < s->run->pins + PINS; p++) {
        if (p->of == s && model_has(&p->model, seq)) {
            model_remove(&p->model, seq);
        }
    }
}

static void begin(struct run *r, struct pinning *p)
{
    struct subject_store *const s = &r->stores[seed_below(&r->seed, STORES)];
    if (rb_msgpin_create(s->store, true, &p->pin) == RB_OK) {
        p->of = s;
        p->wait.owner = &r->rig; /* its events need no answer */
        p->pace = 2 + seed_below(&r->seed, 40);
        model_copy(&p->model, &s->model);
    }
}

static void read_one(struct run *r, struct pinning *p)
{
    struct rb_message message;
    const enum rb_err err = rb_msgpin_next(p->pin, &p->wait, &message);
    if (err == RB_ERR_BUSY || run_is_lost(p->of)) {
        return;
    }
    do {
        p->seq++;
    } while (p->seq <= p->model.last && !model_has(&p->model, p->seq));
    if (p->seq > p->model.last ? err != RB_ERR_MISSING
                               : err == RB_ERR_MISSING || message.seq != p->seq) {
        seed_fail(&r->seed, "%s: a pin does not go on at %llu", p->of->directory,
                  (unsigned long long)p->seq);
    } else if (err == RB_ERR_MISSING) {
        end(p);
    } else {
        run_check_message(p->of, &p->model.at[p->seq - 1], p->seq, err, &message);
    }
}

void run_pins_turn(struct run *r)
{
    for (struct pinning *p = r->pins; p < r->pins + PINS; p++) {
        if (p->of == NULL) {
            begin(r, p);
        } else if (seed_chance(&r->seed, 5)) {
            end(p);
        }
        for (uint32_t i = 0; i < p->pace && !p->wait.waiting && !r->seed.failed; i++) {
            read_one(r, p);
        }
    }
}

void run_pins_end(struct run *r)
{
    for (struct pinning *p = r->pins; p < r->pins + PINS; p++) {
        for (uint32_t turns = 0; p->of != NULL && !r->seed.failed && !run_is_lost(p->of);) {
            if (!p->wait.waiting) {
                read_one(r, p);
            } else if (turns++ < 200000) {
                store_rig_turn(&r->rig);
            } else {
                seed_fail(&r->seed, "%s: a pin waits in vain", p->of->directory);
            }
        }
        end(p);
    }
}
