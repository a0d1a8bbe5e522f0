/* Requests that a former meta leader passes on to the next one. */
#include "js/meta/meta.h"
#include "load_rig.h"
#include "server/jetstream/jetstream.h"
#include "test.h"

static struct rb_js *home_of(const struct world *w, uint32_t server)
{
    return rb_jetstream_part_js(w->nodes[server].parts[0], 0);
}

TEST(the_answer_reaches_a_client_whose_subscription_comes_after_the_passed_copy)
{
    struct world *const w = load_begin((struct load_options){ 3, 1, 1 });
    uint32_t former = 0;
    while (!rb_js_meta_leads(home_of(w, former))) {
        assert_true(++former < 3);
    }
    const uint32_t heir = (former + 1) % 3, third = (former + 2) % 3;
    assert_int_equal(rb_js_meta_move(home_of(w, former), rb_slice_text(SIM_TEXT("n%u", heir))),
                     RB_OK);
    (void)load_run(w, SECOND / 2);
    assert_true(rb_js_meta_leads(home_of(w, heir)));
    rb_sim_net_set_link(w->net, third, heir, (struct rb_sim_link){ .delay_ns = 100 * MS });
    for (uint32_t server = 0; server <= third; server++) {
        (void)load_join(w, "$JS.API.STREAM.NAMES", server == third, 60 * SECOND);
    }
    assert_int_equal(load_run(w, 3 * SECOND).answers, 1);
    load_end(w);
}
