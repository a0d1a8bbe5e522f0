/* bucket_tool CONFIG [checks] - drives the bucket of a configuration for tests/features/jetstream/test_js_bucket_driver.py.
 *
 * It reads commands, whose fields have tabs between them, and prints a line for each. A request's bytes are in the file named ID.
 *
 *   VERB ID NAME OFFSET LEN AFTER   when the request has ended: ID ERROR DONE_LEN MORE WHY
 *   cancel ID                       frees the request at once
 *   status ID                       ID, then the fields of rb_bucket_status
 *   head ID                         ID PREFIX KEY
 */
#include <inttypes.h>
#include <pthread.h>
#include <stdlib.h>

#include "server/jetstream/jetstream_bucket.h"

#define IDS_MAX 4096

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* for these and stdout */
static struct rb_bucket_request *requests[IDS_MAX];

static void forget(uint32_t id)
{
    free(requests[id]->bytes);
    free(requests[id]);
    requests[id] = NULL;
}

static void copy_file(const struct rb_bucket_request *request, bool reads)
{
    char path[16];
    (void)snprintf(path, sizeof(path), "%" PRIu32, request->shard);
    FILE *const file = fopen(path, reads ? "r" : "w");
    rb_assert(file != NULL);
    const size_t len = reads ? request->len : request->done_len;
    const size_t copied =
        reads ? fread(request->bytes, 1, len, file) : fwrite(request->bytes, 1, len, file);
    const int closed = fclose(file);
    rb_assert(copied == len && closed == 0);
}

static void tell_end(void *ctx, uint32_t id)
{
    static const char *const errors[RB_ERR_COUNT] = {
        [RB_OK] = "ok",     [RB_ERR_MISSING] = "missing",   [RB_ERR_DENIED] = "denied",
        [RB_ERR_IO] = "io", [RB_ERR_ARCHIVED] = "archived", [RB_ERR_FULL] = "full"
    };
    pthread_mutex_lock(&lock);
    const struct rb_bucket_request *const request = requests[id];
    if (request != NULL) {
        rb_assert(request->ended && errors[request->err] != NULL);
        copy_file(request, false);
        printf("%" PRIu32 "\t%s\t%" PRIu32 "\t%d\t%s\n", id, errors[request->err],
               request->done_len, request->more, request->why);
        forget(id);
    }
    pthread_mutex_unlock(&lock);
}

static void submit(struct rb_bucket *bucket, const char *verb, uint32_t id, char *rest)
{
    static const char *const verbs[] = { "PUT", "GET", "DELETE", "LIST" };
    struct rb_bucket_request *const request = requests[id] = calloc(1, sizeof(*request));
    rb_assert(request != NULL);
    while (request->verb < RB_BUCKET_LIST && strcmp(verbs[request->verb], verb) != 0) {
        request->verb++;
    }
    (void)snprintf(request->name, sizeof(request->name), "%s", strsep(&rest, "\t"));
    request->offset = strtoull(strsep(&rest, "\t"), NULL, 10);
    request->len = (uint32_t)strtoul(strsep(&rest, "\t"), NULL, 10);
    request->after = strsep(&rest, "\n");
    request->shard = id;
    request->bytes = malloc(request->len + (request->len == 0));
    rb_assert(request->bytes != NULL);
    if (request->verb == RB_BUCKET_PUT) {
        copy_file(request, true);
    }
    const enum rb_err err = rb_bucket_submit(bucket, request);
    rb_assert(err == RB_OK);
}

static void obey(struct rb_bucket *bucket, char *line)
{
    const char *const word = strsep(&line, "\t");
    const uint32_t id = (uint32_t)strtoul(strsep(&line, "\t"), NULL, 10);
    struct rb_bucket_status s;
    rb_assert(id < IDS_MAX);
    if (strcmp(word, "cancel") == 0) {
        if (requests[id] != NULL) {
            rb_bucket_cancel(bucket, requests[id]);
            forget(id);
            printf("%" PRIu32 "\tcancelled\t0\t0\t\n", id);
        }
    } else if (strcmp(word, "status") == 0) {
        rb_bucket_status(bucket, &s);
        const uint64_t numbers[] = { s.requests[0], s.requests[1], s.requests[2],    s.requests[3],
                                     s.failures,    s.sent_bytes,  s.received_bytes, s.failing_ns };
        printf("%" PRIu32, id);
        for (size_t i = 0; i < sizeof(numbers) / sizeof(numbers[0]); i++) {
            printf("\t%" PRIu64, numbers[i]);
        }
        printf("\t%s\n", s.why);
    } else if (strcmp(word, "head") == 0) {
        printf("%" PRIu32 "\t%s\t", id, bucket->prefix);
        for (size_t i = 0; i < sizeof(bucket->key) && bucket->has_key; i++) {
            printf("%02x", bucket->key[i]);
        }
        printf("\n");
    } else {
        submit(bucket, word, id, line);
    }
}

int main(int argc, char **argv)
{
    static struct rb_config config;
    static char error[RB_CONFIG_ERROR_MAX], line[4096];
    struct rb_log log;
    struct rb_bucket *bucket = NULL;
    rb_log_init(&log);
    rb_config_defaults(&config);
    const struct rb_jetstream_bucket_options options = {
        .config = &config, .log = &log, .checks = argc > 2, .wake = tell_end
    };
    if (argc < 2 || rb_config_load_text(&config, "tool", rb_slice_text(argv[1]), error) != RB_OK ||
        rb_jetstream_open_bucket(&options, &bucket, error) != RB_OK || bucket == NULL) {
        (void)fprintf(stderr, "usage: bucket_tool CONFIG [checks]\n%s\n", error);
        return 1;
    }
    (void)setvbuf(stdout, NULL, _IOLBF, 0);
    while (fgets(line, sizeof(line), stdin) != NULL) {
        pthread_mutex_lock(&lock);
        obey(bucket, line);
        pthread_mutex_unlock(&lock);
    }
    rb_s3_destroy(bucket);
    rb_config_deinit(&config);
    return 0;
}
