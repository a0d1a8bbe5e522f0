/* applied.c - the leader of a stream answers the request that made or changed it, after the meta leader has
 * validated that (validate.c) and this server has carried it out (meta/assign.h). */
#include "js/backup/backup.h"
#include "js/control/control.h"
#include "js/meta/assignment.h"

void rb_js_answer_applied(struct rb_js_account *account, struct rb_js_stream *stream,
                          const struct rb_js_assignment_answer *answer,
                          const struct rb_js_error *error)
{
    bool creates = rb_slice_equal(answer->type, RB_S("stream_create"));
    struct rb_js_request *request =
        rb_js_request_validated(account, answer->type, stream == NULL ? RB_S("") : stream->name,
                                answer->reply, answer->client);
    if (request == NULL) {
        return; /* the client's request times out */
    }
    request->of_system = answer->of_system;
    request->denies_letters = answer->denies_letters;
    if (error->code != 0) {
        rb_js_answer_error(request, error);
    } else if (rb_slice_equal(answer->type, RB_S("stream_restore"))) {
        rb_js_restore_here(request, stream);
    } else {
        rb_js_answer_stream(request, stream, creates, creates && !answer->existed);
    }
}
