/* check.c - tries each verb on a small object, and logs what the bucket does not do.
 *
 * 1. It runs at the start and with new credentials, until it has passed. It also runs some time after the last failure of another
 *    request, so that an idle server learns of the end of a fault.
 * 2. All runs use one name, so at most one object stays behind if deletions are refused.
 * 3. It also chooses the checksum of uploads. CRC-32C costs far less than MD5, but a server that does not know its header ignores
 *    it. So it is used only if the server refuses a wrong one and accepts a right one.
 */
#include <inttypes.h>

#include "base/number.h"
#include "storage/bucket/s3_inside.h"

#define CHECK_PAUSE_FIRST_NS (2000 * RB_S3_MS_NS)
#define CHECK_PAUSE_MAX_NS (60000 * RB_S3_MS_NS)
#define CHECK_TEXT "ringbus checks its bucket with this object, and then deletes it.\n"

enum { WRITE, WRONG_CRC, RIGHT_CRC, READ, LIST, DELETE, CHECKED };

static const struct {
    enum rb_bucket_verb verb;
    const char *action; /* NULL: a trial of a checksum */
} check_steps[CHECKED] = {
    [WRITE] = { RB_BUCKET_PUT, "write (s3:PutObject)" },
    [WRONG_CRC] = { RB_BUCKET_PUT },
    [RIGHT_CRC] = { RB_BUCKET_PUT },
    [READ] = { RB_BUCKET_GET, "read (s3:GetObject)" },
    [LIST] = { RB_BUCKET_LIST, "list (s3:ListBucket)" },
    [DELETE] = { RB_BUCKET_DELETE, "delete (s3:DeleteObject)" },
};

static void submit_step(struct rb_s3 *s3)
{
    struct rb_s3_check *const check = &s3->check;
    struct rb_bucket_request *const request = &check->request;
    request->verb = check_steps[check->step].verb;
    request->is_lasting = true; /* so that it tries the storage class, too */
    request->bytes = check->bytes;
    request->len = request->verb == RB_BUCKET_PUT ? strlen(CHECK_TEXT) : sizeof(check->bytes);
    memcpy(check->bytes, CHECK_TEXT, sizeof(CHECK_TEXT));
    check->running = rb_bucket_submit(&s3->head, request) == RB_OK;
    struct rb_s3_job *const job = request->driver; /* only this thread ends a job */
    if (job != NULL && check_steps[check->step].action == NULL) {
        job->is_trial = true;
        job->checksum = check->step == WRONG_CRC ? RB_S3_WRONG_CRC32C : RB_S3_CRC32C;
    }
}

/* Returns what is wrong with the result of a step; NULL: nothing. */
static const char *step_problem(const struct rb_s3_check *check)
{
    const struct rb_bucket_request *const request = &check->request;
    const struct rb_slice got = rb_slice_of(check->bytes, request->done_len);
    if (request->err != RB_OK) {
        return request->why;
    }
    if (check->step == READ && !rb_slice_equal(got, RB_S(CHECK_TEXT))) {
        return "the object has other bytes than were written";
    }
    if (check->step == LIST &&
        !rb_slice_equal(got, rb_slice_of(request->name, strlen(request->name) + 1))) {
        return "the list lacks an object that was written";
    }
    return NULL;
}

/* Takes the result of a step, and returns the next one. */
static uint32_t finish_step(struct rb_s3 *s3)
{
    struct rb_s3_check *const check = &s3->check;
    const char *const problem = step_problem(check);
    const uint32_t bit = 1u << check->step;
    if (check->step == WRONG_CRC) {
        return check->trial_status == 400 ? RIGHT_CRC : READ;
    }
    if (check->step == RIGHT_CRC) {
        s3->checksum = problem == NULL ? RB_S3_CRC32C : RB_S3_MD5;
        return READ;
    }
    if (problem == NULL) {
        return check->step == WRITE && s3->checksum == RB_S3_CRC32C ? READ : check->step + 1;
    }
    if ((check->logged_steps & bit) == 0) {
        rb_log_err(s3->options.log, "Object storage: cannot %s \"%s\" in bucket \"%s\": %s",
                   check_steps[check->step].action, check->request.name, s3->options.bucket,
                   problem);
    }
    check->logged_steps |= bit;
    check->failed = true;
    return check->step == WRITE ? CHECKED : check->step + 1;
}

static void finish_check(struct rb_s3 *s3)
{
    struct rb_s3_check *const check = &s3->check;
    if (!check->failed && !check->passed) {
        rb_log_inf(s3->options.log,
                   "Object storage: bucket \"%s\" is ready; uploads are verified by %s",
                   s3->options.bucket, s3->checksum == RB_S3_MD5 ? "MD5" : "CRC-32C");
    }
    check->passed |= !check->failed;
    check->logged_steps = check->failed ? check->logged_steps : 0;
}

uint64_t rb_s3_check_turn(struct rb_s3 *s3, uint64_t now_ns)
{
    struct rb_s3_check *const check = &s3->check;
    if (check->running && !check->request.ended) {
        return UINT64_MAX;
    }
    if (check->running) {
        check->running = false;
        check->step = finish_step(s3);
        if (check->step < CHECKED) {
            submit_step(s3);
            return now_ns;
        }
        finish_check(s3);
        check->pause_ns =
            rb_min(rb_max(check->pause_ns * 2, CHECK_PAUSE_FIRST_NS), CHECK_PAUSE_MAX_NS);
        check->next_ns = now_ns + check->pause_ns;
    }
    if (check->passed && rb_s3_failing_since(s3) == 0) {
        check->pause_ns = 0;
        return UINT64_MAX;
    }
    if (now_ns >= check->next_ns) {
        if (check->request.name[0] == '\0') {
            (void)snprintf(check->request.name, sizeof(check->request.name), "%scheck-%016" PRIx64,
                           s3->head.prefix, rb_env_random(&s3->env));
        }
        check->step = WRITE;
        check->failed = false;
        check->next_ns = now_ns + CHECK_PAUSE_FIRST_NS; /* if there is no memory */
        submit_step(s3);
    }
    return check->next_ns;
}
