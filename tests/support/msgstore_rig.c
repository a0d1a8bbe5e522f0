/* msgstore_rig.c - fills a store and checks its messages. */
#include "msgstore_rig.h"

#include <stdio.h>
#include <stdlib.h>

#include "ringbus/msgstore.h"
#include "store_rig.h"
#include "test.h"

int msgstore_rig_setup(void **state)
{
    struct fixture *f = calloc(1, sizeof(*f));
    assert_non_null(f);
    store_rig_init(&f->rig, 7);
    *state = f;
    return 0;
}

int msgstore_rig_teardown(void **state)
{
    struct fixture *f = *state;
    if (f->store != NULL) {
        store_rig_close(&f->rig, f->store);
    }
    store_rig_deinit(&f->rig);
    free(f);
    return 0;
}

void open_store(struct fixture *f, const char *directory)
{
    assert_int_equal(store_rig_open(&f->rig, directory, &f->store), RB_OK);
}

/* Makes a message whose body and subject depend on its sequence. */
static struct rb_message message_of(struct fixture *f, uint64_t seq, uint32_t len, char *subject)
{
    int subject_len = sprintf(subject, "s.%llu", (unsigned long long)(seq % 10));
    for (uint32_t i = 0; i < len; i++) {
        f->body[i] = (uint8_t)(seq * 31 + i);
    }
    return (struct rb_message){ .seq = seq,
                                .time_ns = seq * 1000 + 7,
                                .subject = rb_slice_of(subject, (size_t)subject_len),
                                .payload = rb_slice_of(f->body, len),
                                .header_len = seq % 3 == 0 && len > 2 ? 2 : 0 };
}

enum rb_err append_one(struct fixture *f, uint64_t seq, uint32_t len)
{
    char subject[32];
    struct rb_message message = message_of(f, seq, len, subject);
    return rb_msgstore_append(f->store, &message);
}

void append_many(struct fixture *f, uint64_t from, uint64_t to, uint32_t len)
{
    for (uint64_t seq = from; seq <= to; seq++) {
        assert_int_equal(append_one(f, seq, len), RB_OK);
    }
}

void check(struct fixture *f, uint64_t seq, uint32_t len)
{
    char subject[32];
    struct rb_message found;
    assert_int_equal(store_rig_get(&f->rig, f->store, seq, &found), RB_OK);
    struct rb_message message = message_of(f, seq, len, subject);
    assert_int_equal(found.seq, seq);
    assert_int_equal(found.time_ns, message.time_ns);
    assert_int_equal(found.header_len, message.header_len);
    assert_true(rb_slice_equal(found.subject, message.subject));
    assert_true(rb_slice_equal(found.payload, message.payload));
}

void check_many(struct fixture *f, uint64_t from, uint64_t to, uint32_t len)
{
    for (uint64_t seq = from; seq <= to; seq++) {
        check(f, seq, len);
    }
}

/* ---- damage ---- */

void reopen_store(struct fixture *f)
{
    store_rig_close(&f->rig, f->store);
    open_store(f, DIRECTORY);
}
