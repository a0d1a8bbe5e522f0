/* letter_guard.c - finds the stream for dead letters that a request names (letter_guard.h).
 *
 * It searches the text rather than parse it, so that no document reads differently here and in
 * JetStream. Whatever is not one plain key with one plain value stands for every stream.
 */
#include "core/deliver/letter_guard.h"

#include <stdio.h>

#include "core/account/perms.h"
#include "core/conn/conn.h"
#include "core/deliver/deliver.h"
#include "core/deliver/trace.h"
#include "proto/header.h"

#define MARK RB_S("Ringbus-Deny-Dead-Letters")
#define KEY RB_S("\"ringbus.dead_letter_stream\"")
#define RESTORE RB_S("STREAM.RESTORE.")
#define EVERY_STREAM RB_S("*")

static const uint8_t *find(struct rb_slice text, struct rb_slice part)
{
    return text.len == 0 ? NULL : memmem(text.ptr, text.len, part.ptr, part.len);
}

/* Empty: the document of a consumer names none. */
static struct rb_slice named_stream(struct rb_slice body)
{
    /* Escapes that can stand for a character of the key. Go writes only '<', '>' and '&' so. */
    static const char *const escapes[] = { "\\u002e", "\\u002E", "\\u005", "\\u006", "\\u007" };
    for (size_t i = 0; i < sizeof(escapes) / sizeof(escapes[0]); i++) {
        if (find(body, rb_slice_text(escapes[i])) != NULL) {
            return EVERY_STREAM;
        }
    }
    const uint8_t *const key = find(body, KEY);
    if (key == NULL) {
        return RB_S("");
    }
    struct rb_slice rest =
        rb_slice_of(key + KEY.len, body.len - (size_t)(key - body.ptr) - KEY.len);
    struct rb_slice colon, name;
    const bool plain = find(rest, KEY) == NULL && rb_slice_next_part(&rest, '"', &colon) &&
                       rb_slice_next_part(&rest, '"', &name) && name.len > 0 &&
                       find(name, RB_S("\\")) == NULL;
    return plain ? name : EVERY_STREAM;
}

/* A restore takes any document, so only its subject and reply tell it from other messages. */
static bool is_restore(struct rb_slice path, const struct rb_msg *msg)
{
    return msg->reply.len > 0 && rb_slice_starts(path, RESTORE) &&
           memchr(path.ptr + RESTORE.len, '.', path.len - RESTORE.len) == NULL;
}

static struct rb_slice letters_for(struct rb_slice subject, const struct rb_msg *msg,
                                   char out[RB_LETTER_SUBJECT_MAX])
{
    const struct rb_slice body = rb_msg_body(msg);
    struct rb_slice path = subject, stream = RB_S(""), token;
    do {
        if (is_restore(path, msg)) {
            stream = EVERY_STREAM; /* the backup's consumers come later */
            break;
        }
        if (rb_slice_starts(path, RB_S("CONSUMER.CREATE.")) ||
            rb_slice_starts(path, RB_S("CONSUMER.DURABLE.CREATE."))) {
            stream = named_stream(body);
            break;
        }
    } while (rb_slice_next_part(&path, '.', &token) && path.len > 0);
    if (stream.len == 0) {
        return stream;
    }
    const int len =
        snprintf(out, RB_LETTER_SUBJECT_MAX, "%.*sSTREAM.DEAD_LETTER.%.*s",
                 (int)(subject.len - path.len), (const char *)subject.ptr, RB_S_ARG(stream));
    return len < RB_LETTER_SUBJECT_MAX ? rb_slice_of(out, (size_t)len) : RB_S(">");
}

struct rb_slice rb_letter_guard_subject(struct rb_slice unmapped, const struct rb_msg *msg,
                                        char out[RB_LETTER_SUBJECT_MAX])
{
    const struct rb_slice letters = unmapped.len > 0 ? letters_for(unmapped, msg, out) : unmapped;
    return letters.len > 0 ? letters : letters_for(msg->subject, msg, out);
}

struct rb_buf *rb_letter_guard_mark(struct rb_core *core, struct rb_msg *msg)
{
    struct rb_msg marked;
    struct rb_buf *const buf = rb_trace_set_header(core, msg, MARK, RB_S("1"), &marked);
    if (buf == NULL) {
        return NULL;
    }
    if (!rb_letter_guard_is_marked(rb_slice_of(marked.payload.ptr, marked.header_len))) {
        rb_buf_release(buf); /* its headers are malformed */
        return NULL;
    }
    *msg = marked;
    return buf;
}

bool rb_letter_guard_is_marked(struct rb_slice headers)
{
    return headers.len > 0 && rb_header_get(headers, MARK).ptr != NULL;
}

bool rb_letter_guard_publish(struct rb_account *account, struct rb_msg *msg)
{
    char text[RB_LETTER_SUBJECT_MAX];
    const struct rb_slice letters = letters_for(msg->subject, msg, text);
    const bool denied = letters.len > 0 &&
                        (msg->from == NULL || !rb_perms_publish_every(msg->from->perms, letters));
    struct rb_buf *const marked = denied ? rb_letter_guard_mark(account->core, msg) : NULL;
    if (denied && marked == NULL) {
        return false;
    }
    const bool delivered =
        (msg->trace == NULL ? rb_deliver_publish : rb_deliver_traced)(account, msg);
    if (marked != NULL) {
        rb_buf_release(marked);
    }
    return delivered;
}
