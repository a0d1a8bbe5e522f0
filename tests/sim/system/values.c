/* values.c - clients write to a stream with read after write, delete from it, and read through any server.
 *
 * A reply subject says what the client knew when it asked. A direct get may fail with 503, but:
 * 1. The last message is not older than the newest acknowledged one, of which only older ones are deleted.
 * 2. A message that was acknowledged is found, and one whose deletion was acknowledged is not.
 */
#include <stdio.h>
#include <string.h>

#include "world.h"

enum what { WHAT_WRITE, WHAT_DELETE, WHAT_LAST, WHAT_STORED, WHAT_DELETED };

static void ask_about(struct world *w, const char *subject, enum what what, uint64_t seq)
{
    char body[48];
    (void)snprintf(body, sizeof(body), "{\"seq\":%llu}", (unsigned long long)seq);
    client_request(w, workload_host(w), subject, REQUEST_VALUE, what, (uint32_t)seq,
                   what == WHAT_LAST ? "{\"last_by_subj\":\"v.*\"}" : body);
}

static void get(struct world *w, enum what what, uint64_t seq)
{
    ask_about(w, "$JS.API.DIRECT.GET.VALUES", what, seq);
}

void values_step(struct world *w)
{
    struct settings *s = &w->settings;
    if ((s->made >> MADE_VALUES & 1) == 0 || !w->load.publishes) {
        return;
    }
    if (s->write_count + 1 < VALUES_MAX && seed_chance(&w->seed, 150)) {
        ask_about(w, ++s->write_count % 2 == 0 ? "v.a" : "v.b", WHAT_WRITE, 0);
    }
    if (s->newest_value > 1 && seed_chance(&w->seed, 50)) {
        s->doomed[s->newest_value - 1] = true;
        ask_about(w, "$JS.API.STREAM.MSG.DELETE.VALUES", WHAT_DELETE, s->newest_value - 1);
    }
    if (s->newest_value > 0 && seed_chance(&w->seed, 100)) {
        get(w, WHAT_LAST, s->newest_value);
    }
}

static void check_get(struct world *w, enum what what, uint32_t known, const struct sim_op *reply)
{
    uint64_t seq = sim_number_after(reply->headers, "Nats-Sequence: ");
    if (strncmp(reply->headers, "NATS/1.0 503", 12) == 0) {
        w->totals->refused_gets++;
        return;
    }
    bool fresh = what == WHAT_LAST      ? seq >= known
                 : what == WHAT_DELETED ? seq == 0
                                        : seq == known || w->settings.doomed[known];
    if (!fresh) {
        seed_fail(&w->seed, "a direct get finds %llu after the %s of %u was acknowledged",
                  (unsigned long long)seq, what == WHAT_DELETED ? "deletion" : "publish", known);
    }
    w->totals->fresh_gets++;
}

/* Reads follow an acknowledgement at once, when followers are most likely behind. */
void values_answer(struct world *w, uint32_t what, uint32_t number, const struct sim_op *reply)
{
    struct settings *s = &w->settings;
    uint64_t seq = sim_number_after(reply->body, "\"seq\":");
    if (what == WHAT_WRITE && seq != 0) {
        s->newest_value = seq > s->newest_value ? seq : s->newest_value;
        get(w, seed_chance(&w->seed, 500) ? WHAT_LAST : WHAT_STORED, seq);
    } else if (what == WHAT_DELETE && strstr(reply->body, "\"success\":true") != NULL) {
        get(w, WHAT_DELETED, number);
    } else if (what >= WHAT_LAST) {
        check_get(w, (enum what)what, number, reply);
    }
}
