/* One bit, or one block, of any file of the store goes bad while the server is down, after a clean stop and after a kill. All that
 * another file still holds must be served afterwards. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "js/consumer/consumer.h"
#include "disk_copy.h"
#include "js/lifecycle/checkpoint.h"
#include "js_rig.h"
#include "sim/drivers/disk.h"
#include "test.h"

#define MESSAGES 40
#define PLACES 150 /* spread over all bytes that are used */

struct kept {
    struct disk_copy copy;
    uint64_t used_of[DISK_COPY_FILES_MAX];
    uint64_t used; /* bytes that are not zero, in all files */
};

static void publish(struct js_rig *rig, const char *subject, uint32_t number)
{
    char body[400];
    memset(body, 'a' + (int)(number % 26), sizeof(body) - 1);
    body[100 + number * 7 % 290] = '\0';
    char text[16];
    int len = snprintf(text, sizeof(text), "%06u", number);
    memcpy(body, text, (size_t)len);
    assert_non_null(js_rig_request(rig, subject, NULL, body));
}

static void fill(struct js_rig *rig)
{
    js_rig_make(rig, "{\"name\":\"A\",\"subjects\":[\"a.*\"]}");
    js_rig_make(rig, "{\"name\":\"B\",\"subjects\":[\"b\"],\"retention\":\"workqueue\"}");
    js_rig_make(rig, "{\"name\":\"C\",\"subjects\":[\"c\"]}");
    assert_non_null(js_rig_request(rig, "$JS.API.CONSUMER.CREATE.A.W", NULL,
                                   "{\"stream_name\":\"A\",\"config\":{\"durable_name\":\"W\","
                                   "\"ack_policy\":\"explicit\"}}"));
    for (uint32_t i = 1; i <= MESSAGES; i++) {
        publish(rig, i % 2 == 0 ? "a.x" : "a.y", i);
        if (i % 4 == 0) {
            publish(rig, "b", i / 4);
        }
        if (i == MESSAGES / 4 || i == MESSAGES / 2) {
            rb_js_checkpoint(js_rig_stream(rig, "A"), true);
            js_rig_settle(rig);
        }
    }
    assert_true(js_rig_update(
        rig, "{\"name\":\"C\",\"subjects\":[\"c\"],\"description\":\"changed\"}", NULL));
}

static void keep(struct js_rig *rig, struct kept *kept)
{
    disk_copy_take(&kept->copy, rig->disk);
    kept->used = 0;
    for (uint32_t i = 0; i < kept->copy.count; i++) {
        const struct disk_copy_file *file = &kept->copy.files[i];
        kept->used_of[i] = 0;
        for (uint64_t k = 0; k < file->size; k++) {
            kept->used_of[i] += file->bytes[k] != 0;
        }
        kept->used += kept->used_of[i];
    }
}

/* The place of the n-th byte that is used. */
static const struct disk_copy_file *find_place(const struct kept *kept, uint64_t n,
                                               uint64_t *ret_at)
{
    for (uint32_t i = 0; i < kept->copy.count; i++) {
        const struct disk_copy_file *file = &kept->copy.files[i];
        if (n >= kept->used_of[i]) {
            n -= kept->used_of[i];
            continue;
        }
        for (uint64_t k = 0; k < file->size; k++) {
            if (file->bytes[k] != 0 && n-- == 0) {
                *ret_at = k;
                return file;
            }
        }
    }
    return NULL;
}

/* How many of its messages a stream gives, each at its own sequence. */
static uint32_t count_messages(struct js_rig *rig, struct rb_js_stream *stream)
{
    uint32_t count = 0;
    for (uint64_t seq = rb_msgstore_next(stream->store, 1); seq != 0;
         seq = rb_msgstore_next(stream->store, seq + 1)) {
        struct rb_message message;
        unsigned number;
        count += js_rig_get(rig, stream, seq, &message) == RB_OK &&
                 sscanf((const char *)message.payload.ptr, "%6u", &number) == 1 && number == seq;
    }
    return count;
}

static bool is_set_aside(struct js_rig *rig)
{
    const char *name;
    for (uint32_t i = 0; (name = rb_sim_disk_name(rig->disk, i)) != NULL; i++) {
        if (strstr(name, ".damaged") != NULL || strstr(name, ".aside") != NULL) {
            return true;
        }
    }
    return false;
}

/* All streams serve, and miss together at most `missing_max` messages; NULL: right. */
static const char *check_streams(struct js_rig *rig, uint32_t missing_max)
{
    static const struct {
        const char *name;
        uint32_t count;
    } wanted[] = { { "A", MESSAGES }, { "B", MESSAGES / 4 }, { "C", 0 } };
    uint32_t missing = 0;
    if (!rig->js->ready_to_serve) {
        return rig->js->failure;
    }
    for (uint32_t i = 0; i < 3; i++) {
        struct rb_js_stream *stream = js_rig_stream(rig, wanted[i].name);
        if (stream == NULL || stream->phase != RB_JS_STREAM_SERVING) {
            return stream == NULL ? "a stream is not there" : stream->why;
        }
        missing += wanted[i].count - count_messages(rig, stream);
    }
    if (rb_list_empty(&js_rig_stream(rig, "A")->consumers.all)) {
        return "a consumer is not there";
    }
    js_rig_settle(rig);
    if (missing > 0 && rig->log_count == 0) {
        return "messages are missing, and nothing was said";
    }
    return missing > missing_max ? "messages are missing" : NULL;
}

struct damage {
    bool stopped; /* before the damage; else killed */
    bool block;   /* 4 KiB are zeroes; else one bit is wrong */
};

static void spoil(struct js_rig *rig, const struct disk_copy_file *file, uint64_t at, bool block)
{
    if (!block) {
        assert_true(rb_sim_disk_flip(rig->disk, file->name, at, (uint8_t)(1u << at % 8)));
        return;
    }
    uint64_t from = at / RB_DISK_ALIGN * RB_DISK_ALIGN;
    for (uint64_t i = from; i < from + RB_DISK_ALIGN && i < file->size; i++) {
        assert_true(rb_sim_disk_flip(rig->disk, file->name, i, file->bytes[i]));
    }
}

static bool try_place(struct js_rig *rig, const struct kept *kept, uint64_t n,
                      const struct damage *damage)
{
    uint64_t at = 0;
    const struct disk_copy_file *file = find_place(kept, n, &at);
    disk_copy_put_back(&kept->copy, rig->disk);
    spoil(rig, file, at, damage->block);
    rig->log_count = 0;
    js_rig_open(rig);
    /* The only copy of a message is in its segment, or, after a kill, in the log. */
    bool segment = strstr(file->name, ".seg") != NULL;
    bool only_copy = segment || (!damage->stopped && strncmp(file->name, "log/", 4) == 0);
    const char *wrong = check_streams(rig, only_copy ? (damage->block ? 20 : 1) : 0);
    if (wrong == NULL && !segment && rig->log_count > 0 && !is_set_aside(rig)) {
        wrong = "the damaged file is not there any more";
    }
    if (wrong != NULL) {
        print_message("%s at %llu: %s\n", file->name, (unsigned long long)at, wrong);
    }
    js_rig_close(rig);
    return wrong == NULL;
}

static void make_store(struct js_rig *rig, bool stopped)
{
    js_rig_init(rig, 3);
    rig->wal_file_bytes = 2u << 20;
    js_rig_open(rig);
    fill(rig);
    js_rig_advance(rig, 200000000); /* the log says that everything is durable */
    if (stopped) {
        js_rig_close(rig);
    } else {
        js_rig_cut(rig, false);
    }
}

static void damage_everywhere(const struct damage *damage)
{
    struct js_rig *rig = malloc(sizeof(*rig));
    struct kept *kept = malloc(sizeof(*kept));
    assert_true(rig != NULL && kept != NULL);
    make_store(rig, damage->stopped);
    keep(rig, kept);
    uint32_t wrong = 0;
    for (uint64_t i = 0; i < PLACES; i++) {
        wrong += !try_place(rig, kept, i * kept->used / PLACES, damage);
    }
    disk_copy_free(&kept->copy);
    free(kept);
    js_rig_deinit(rig);
    free(rig);
    assert_int_equal(wrong, 0);
}

TEST(bit_after_stop)
{
    damage_everywhere(&(struct damage){ .stopped = true, .block = false });
}

TEST(bit_after_kill)
{
    damage_everywhere(&(struct damage){ .stopped = false, .block = false });
}

TEST(block_after_stop)
{
    damage_everywhere(&(struct damage){ .stopped = true, .block = true });
}

TEST(block_after_kill)
{
    damage_everywhere(&(struct damage){ .stopped = false, .block = true });
}

/* Everything is in the checkpoints after a clean stop. */
TEST(log_is_gone)
{
    struct js_rig *rig = malloc(sizeof(*rig));
    assert_non_null(rig);
    make_store(rig, true);
    const char *name;
    for (uint32_t i = 0; (name = rb_sim_disk_name(rig->disk, i)) != NULL;) {
        char copy[128];
        (void)snprintf(copy, sizeof(copy), "%s", name);
        i += strncmp(name, "log/", 4) != 0 || !rb_sim_disk_unlink(rig->disk, copy);
    }
    for (uint32_t life = 0; life < 2; life++) {
        js_rig_open(rig);
        assert_null(check_streams(rig, 0));
        js_rig_close(rig);
    }
    js_rig_deinit(rig);
    free(rig);
}
