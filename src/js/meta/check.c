/* check.c - the rules of an assignment: of its record, its state, and the tables that point to it.
 * Only builds with slow checks assert them, since a record may be another server's. */
#include "js/meta/assign_inside.h"
#include "js/meta/meta_inside.h"
#include "ringbus/check.h"

static void check_record(const struct rb_js_assignment *assignment)
{
    const struct rb_js_meta_record *doc = assignment->doc;
    const struct rb_slice *server;
    rb_assert(doc->members.count <= RB_JS_MEMBERS_MAX);
    rb_assert(doc->leaving.count == 0 || doc->members.count > 0); /* who takes over */
    for (uint32_t i = 0; (server = rb_js_holder(doc, i)) != NULL; i++) {
        for (uint32_t k = 0; k < i; k++) {
            rb_assert(!rb_slice_equal(*rb_js_holder(doc, k), *server));
        }
        /* Or the server would make its replica and remove it, for ever. */
        rb_assert(doc->deleted || !rb_js_assignment_drops(assignment, *server, doc->created));
    }
    /* With first members, a server that was let go could come back without its votes. */
    rb_assert(!doc->shared || doc->first.len == 0);
    rb_assert(doc->first_config == NULL || doc->first.len > 0);
    /* A replica from before a rescue is told from later ones by its number. */
    rb_assert(doc->rescue == NULL || doc->number == 0 || doc->number > doc->rescue->number);
}

static void check_account(const struct rb_js_assignment *assignment)
{
    const struct rb_js_account *account = assignment->account;
    struct rb_slice name = assignment->doc->config.name;
    const struct rb_js_assignment *next = rb_js_assignment_after(account, name);
    rb_assert(rb_js_assignment_any(account, name) == assignment);
    rb_assert(assignment->link.next == (next == NULL ? &account->assignments : &next->link));
}

/* The home's lists follow the last record that was decided, and ignore a proposal. */
static void check_state(const struct rb_js_assignment *assignment)
{
    const struct rb_js_pending_change *pending = assignment->pending;
    const struct rb_js_meta_record *decided = pending == NULL ? assignment->doc : pending->doc;
    rb_assert((assignment->version == 0) == (pending != NULL));
    rb_assert(pending == NULL || (pending->assignment == assignment && pending->record == 0));
    rb_assert(pending != NULL || (decided->number != 0 && decided->number <= assignment->version));
    rb_assert(assignment->told + !rb_list_empty(&assignment->untold) == (decided != NULL));
    rb_assert(!assignment->told || assignment->account->js->meta->current);
    rb_assert(assignment->told || assignment->duty == NULL);
    rb_assert(rb_list_empty(&assignment->round) ==
              (decided == NULL || !assignment->account->is_home));
    rb_assert(rb_list_empty(&assignment->drop) !=
              (!assignment->elsewhere &&
               rb_js_is_dropping(decided, assignment->account->js->settings->server_name)));
    rb_assert(assignment->account->is_home ||
              (!assignment->elsewhere && assignment->location != NULL));
}

void rb_js_assignment_check(const struct rb_js_assignment *assignment)
{
    const struct rb_js_duty *duty = assignment->duty;
    check_record(assignment);
    check_account(assignment);
    rb_assert(duty == NULL || duty->assignment == assignment);
    if (assignment->account->js->meta != NULL) { /* else a test is the meta group */
        check_state(assignment);
    }
}
