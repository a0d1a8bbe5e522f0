/* What the streams of an account claim: the index says what a look at each stream says. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cluster_rig.h"
#include "js/meta/claims.h"
#include "proto/subject.h"
#include "test.h"

#define NAMES 12u
#define SUBJECTS_MAX 20u

struct drawn {
    struct rb_js_meta_record doc;
    char name[8], texts[SUBJECTS_MAX][16];
    struct rb_slice subjects[SUBJECTS_MAX];
};

static void draw(struct seed *seed, struct drawn *drawn, uint32_t subject_count)
{
    struct rb_js_stream_config *config = &drawn->doc.config;
    rb_doc_init(&rb_js_meta_record_type, &drawn->doc);
    (void)snprintf(drawn->name, sizeof(drawn->name), "S%u", seed_below(seed, NAMES));
    for (uint32_t i = 0; i < subject_count; i++) {
        uint32_t first = seed_below(seed, 60), second = seed_below(seed, 4);
        (void)snprintf(drawn->texts[i], sizeof(drawn->texts[i]), "a%u.%c", first,
                       subject_count == SUBJECTS_MAX ? '*' : "xy*>"[second]);
        drawn->subjects[i] = rb_slice_text(drawn->texts[i]);
    }
    config->name = rb_slice_text(drawn->name);
    config->subjects = (struct rb_doc_strings){ drawn->subjects, subject_count };
    config->storage = seed_chance(seed, 500) ? RB_JS_MEMORY : RB_JS_FILE;
    config->max_bytes = (int64_t)seed_below(seed, 100) - 1;
    config->num_replicas = 1 + seed_below(seed, 3);
    drawn->doc.deleted = seed_chance(seed, 100);
}

static struct rb_js_claimed look_at_each(const struct rb_js_account *account,
                                         const struct rb_js_stream_config *config,
                                         const struct rb_js_assignment *but)
{
    struct rb_js_claimed claimed = { .streams = 0 };
    for (const struct rb_list *at = account->assignments.next; at != &account->assignments;
         at = at->next) {
        const struct rb_js_assignment *assignment =
            RB_CONTAINER(at, const struct rb_js_assignment, link);
        const struct rb_js_stream_config *other = &assignment->doc->config;
        if (assignment == but || assignment->doc->deleted) {
            continue;
        }
        claimed.streams++;
        if (other->storage == config->storage && other->max_bytes > 0) {
            claimed.reserved_bytes += other->max_bytes * other->num_replicas;
        }
        for (uint32_t i = 0; i < other->subjects.count; i++) {
            for (uint32_t k = 0; k < config->subjects.count; k++) {
                claimed.overlap |=
                    rb_subject_overlap(other->subjects.items[i], config->subjects.items[k]);
            }
        }
    }
    return claimed;
}

TEST(as_a_look_at_each)
{
    struct cluster_rig *w = cluster_serve(3);
    struct rb_js_account *account = js_rig_js_account(&cluster_lead(w)->rig);
    uint32_t overlaps = 0;
    for (uint32_t i = 0; i < 5000; i++) {
        struct drawn drawn;
        struct rb_js_assignment *assignment;
        struct rb_js_claimed found;
        draw(&w->seed, &drawn, seed_below(&w->seed, 4));
        assert_int_equal(rb_js_assignment_set(account, &drawn.doc, i + 1, &assignment), RB_OK);
        if (seed_chance(&w->seed, 200)) {
            rb_js_assignment_free(assignment);
        }
        draw(&w->seed, &drawn, seed_chance(&w->seed, 100) ? SUBJECTS_MAX : 2);
        assignment = rb_js_assignment_find(account, drawn.doc.config.name);
        struct rb_js_claimed wanted = look_at_each(account, &drawn.doc.config, assignment);
        assert_true(rb_js_claims_compare(account, &drawn.doc.config, assignment, &found));
        assert_int_equal(found.streams, wanted.streams);
        assert_int_equal(found.reserved_bytes, wanted.reserved_bytes);
        assert_int_equal(found.overlap, wanted.overlap);
        overlaps += found.overlap;
    }
    assert_in_range(overlaps, 500, 4500);
    rb_js_assignments_free(account); /* the meta group knows nothing of them */
    cluster_end(w);
}

/* A proposal that is not decided gives its subjects back. */
TEST(taken_back)
{
    struct cluster_rig *w = cluster_serve(3);
    cluster_expect(w, "$JS.API.STREAM.CREATE.S", STREAM(3), "\"did_create\":true");
    cluster_run(w, 100); /* an update waits until the meta leader has heard of that answer */
    struct server *leader = cluster_lead(w);
    struct rb_js_account *account = js_rig_js_account(&leader->rig);
    struct rb_js_stream_config config = cluster_assignment(leader, "S")->doc->config;
    struct rb_slice subject = RB_S("t");
    struct rb_js_claimed claimed;
    config.subjects = (struct rb_doc_strings){ &subject, 1 };
    cluster_hold(w, (leader->number + 1) % 3);
    cluster_hold(w, (leader->number + 2) % 3);
    servers_publish(&w->servers, "$JS.API.STREAM.UPDATE.S", "in.x", NULL,
                    "{\"name\":\"S\",\"subjects\":[\"t\"],\"num_replicas\":3}");
    cluster_run(w, 10);
    assert_true(rb_js_claims_compare(account, &config, NULL, &claimed) && claimed.overlap);
    cluster_run(w, 5000);
    assert_true(rb_js_claims_compare(account, &config, NULL, &claimed) && !claimed.overlap);
    subject = RB_S("s");
    assert_true(rb_js_claims_compare(account, &config, NULL, &claimed) && claimed.overlap);
    cluster_end(w);
}

#define LIMITED(name, replicas, bytes)                                                             \
    "{\"name\":\"" #name "\",\"num_replicas\":" #replicas ",\"max_bytes\":" #bytes "}"

/* As in nats-server. A message "x" to "s" takes 32 bytes. */
TEST(each_replica_counts_towards_the_accounts_limit)
{
    struct cluster_rig *w = cluster_serve(3);
    for (uint32_t i = 0; i < 3; i++) {
        w->servers.server[i].rig.limits.max_storage = 200;
        js_rig_accounts_changed(&w->servers.server[i].rig);
    }
    cluster_expect(w, "$JS.API.STREAM.CREATE.S", STREAM(3), "\"did_create\":true");
    cluster_expect(w, "$JS.API.STREAM.CREATE.T", LIMITED(T, 3, 67), "10047");
    cluster_expect(w, "$JS.API.STREAM.CREATE.T", LIMITED(T, 2, 67), "\"did_create\":true");
    cluster_expect(w, "$JS.API.STREAM.UPDATE.T", LIMITED(T, 3, 67), "10047");
    cluster_expect(w, "$JS.API.STREAM.CREATE.U", LIMITED(U, 1, 67), "10047");
    cluster_expect(w, "s", "x", "\"seq\":1}");
    cluster_expect(w, "s", "x", "\"seq\":2}");
    cluster_run(w, 200);
    cluster_expect(w, "$JS.API.INFO", "", "\"storage\":192,");
    cluster_expect(w, "s", "xxx", "10002");
    cluster_end(w);
}
