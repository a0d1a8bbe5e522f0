/* send.c - the replica that has what another one needs: makes a view of its store, and sends pieces of its
 * files to those who ask.
 *
 *   asked --the store can be viewed--> VIEWED --written--> READY --nobody needs it any more--> ends
 *     ^                                                      |
 *     `-- a reader has all, and the log has gone on without it
 *
 * Pieces are read one after the other, for one reader after the other, no faster than SEND_BYTES_PER_S. So
 * publishes find the disk's queue nearly empty.
 */
#include <string.h>

#include "base/number.h"
#include "js/replica/peers.h"
#include "js/snapshot/difference.h"

static struct sending *find_sending(const struct rb_js *js, uint64_t number)
{
    RB_LIST_EACH (struct sending, sending, &js->snapshots->sendings, link) {
        if (sending->number == number) {
            return sending;
        }
    }
    return NULL;
}

static void free_before(struct sending *sending)
{
    rb_free(sending->stream->account->js->budget, sending->before,
            sending->before_count * sizeof(*sending->before));
    sending->before = NULL;
    sending->before_count = 0;
    sending->before_view = 0;
}

static void forget_point(struct sending *sending)
{
    if (sending->stream->life->saving.viewing) {
        rb_js_saving_stop(sending->stream);
    }
}

void rb_js_sendings_keep_log(struct rb_js_stream *stream)
{
    uint64_t index = rb_js_differences_index(stream);
    RB_LIST_EACH (const struct sending, sending, &stream->account->js->snapshots->sendings, link) {
        if (sending->stream == stream && sending->kept_index != 0) {
            index = rb_min(index, sending->kept_index);
        }
    }
    rb_js_replica_keep(&stream->group, index == UINT64_MAX ? 0 : index);
}

void rb_js_sending_free(struct sending *sending)
{
    struct rb_js *js = sending->stream->account->js;
    free_before(sending);
    rb_list_remove(&sending->link);
    rb_js_sendings_keep_log(sending->stream);
    rb_free(js->budget, sending, sizeof(*sending));
}

void rb_js_sending_end(struct sending *sending)
{
    forget_point(sending);
    if (sending->stream->store != NULL && sending->state != SENDING_WANTED) {
        rb_msgview_end(sending->stream->store);
    }
    rb_js_sending_free(sending);
}

/* ---- asked ---- */

bool rb_js_can_send(const struct rb_js_stream *stream)
{
    return stream->phase == RB_JS_STREAM_SERVING && stream->store != NULL &&
           !rb_msgstore_lost(stream->store) && !rb_js_group_stopped(&stream->group) &&
           !rb_js_group_status(&stream->group).damaged;
}

static void draw_view(struct sending *sending)
{
    struct rb_env *env = sending->stream->account->js->env;
    env->entropy(env->ctx, &sending->view, sizeof(sending->view));
    sending->view += sending->view == 0;
}

static struct sending *begin(struct rb_js *js, uint64_t number)
{
    struct rb_js_group *group = rb_js_peers_group(js->peers, number);
    struct rb_js_stream *stream = group == NULL ? NULL : group->options.owner;
    if (stream == NULL || !rb_js_can_send(stream) ||
        rb_list_count(&js->snapshots->sendings) >= SENDINGS_MAX) {
        return NULL; /* whoever needs it asks again */
    }
    struct sending *sending = rb_alloc(js->budget, sizeof(*sending));
    if (sending == NULL) {
        return NULL;
    }
    sending->stream = stream;
    sending->number = number;
    draw_view(sending);
    rb_list_append(&js->snapshots->sendings, &sending->link);
    return sending;
}

/* The log has gone on without the view: who takes it would need another one. */
static bool is_old(const struct sending *sending)
{
    const struct rb_js_group *group = &sending->stream->group;
    struct rb_wal_group_info info;
    return sending->state == SENDING_READY &&
           rb_wal_group(group->options.log, group->options.id, &info) &&
           info.base > sending->point.index;
}

static struct reader *reader_of(struct sending *sending, struct rb_home_id end)
{
    for (uint32_t i = 0; i < sending->reader_count; i++) {
        if (rb_js_same_home(sending->readers[i].end, end)) {
            return &sending->readers[i];
        }
    }
    if (sending->reader_count == READERS_MAX) {
        return NULL;
    }
    struct reader *reader = &sending->readers[sending->reader_count++];
    *reader = (struct reader){ .end = end };
    return reader;
}

/* Another view takes the place of this one, which a reader has as a whole. False: no memory. */
static bool renew(struct sending *sending)
{
    struct rb_msgstore *store = sending->stream->store;
    uint32_t count = rb_msgview_files(store);
    struct rb_msgview_file *files =
        rb_alloc(sending->stream->account->js->budget, count * sizeof(*files));
    if (files == NULL) {
        return false;
    }
    for (uint32_t i = 0; i < count; i++) {
        files[i] = rb_msgview_file(store, i);
    }
    free_before(sending);
    sending->before = files;
    sending->before_count = count;
    sending->before_view = sending->view;
    for (uint32_t i = 0; i < sending->reader_count; i++) {
        sending->readers[i].left = 0;
    }
    rb_msgview_end(store);
    draw_view(sending);
    sending->state = SENDING_WANTED;
    sending->reading = sending->waits = false;
    sending->bytes = 0;
    return true;
}

static void tell_view(struct sending *sending, const struct reader *reader)
{
    struct rb_js_term_ends ends = { 0 };
    uint8_t rest[sizeof(ends.bytes) + RB_RAFT_MEMBERS_BYTES];
    rb_js_replica_term_ends(&sending->stream->group, sending->point.index, &ends);
    memcpy(rest, ends.bytes, ends.len);
    struct frame frame = { .kind = FRAME_VIEW,
                           .number = sending->number,
                           .view = sending->view,
                           .count = rb_msgview_files(sending->stream->store),
                           .offset = sending->point.members.index,
                           .bytes = sending->bytes,
                           .index = sending->point.index,
                           .term = sending->point.term,
                           .ends_bytes = (uint32_t)ends.len };
    frame.rest = rb_slice_of(
        rest, ends.len + rb_raft_members_encode(&sending->point.members, rest + ends.len));
    /* lost if there is no space: it will be asked for again */
    (void)rb_js_copy_frame_send(sending->stream->account->js, reader->end, &frame);
}

static void tell_gone(struct rb_js *js, struct rb_home_id to, const struct frame *asked)
{
    struct frame frame = { .kind = FRAME_GONE, .number = asked->number, .view = asked->view };
    (void)rb_js_copy_frame_send(js, to, &frame);
}

/* True: the one that asks has no room for the stream, and is told so. */
static bool refuse_view(struct rb_js *js, struct rb_home_id to, const struct frame *asked)
{
    const struct rb_js_group *const group = rb_js_peers_group(js->peers, asked->number);
    const enum rb_err err = group == NULL ? RB_OK : rb_js_room_compare(group->options.owner, asked);
    if (err != RB_OK) {
        const struct frame frame = { .kind = FRAME_IDLE,
                                     .number = asked->number,
                                     .count = err == RB_ERR_MEMORY };
        (void)rb_js_copy_frame_send(js, to, &frame); /* it asks again */
    }
    return err != RB_OK;
}

void rb_js_sending_asked(struct rb_js *js, struct rb_home_id from, const struct frame *frame)
{
    struct sending *sending = find_sending(js, frame->number);
    if (frame->view != 0 && (sending == NULL || sending->view != frame->view)) {
        tell_gone(js, from, frame);
        return;
    }
    if (frame->view == 0 && refuse_view(js, from, frame)) {
        return;
    }
    if (sending != NULL && frame->view == 0 && is_old(sending) &&
        (frame->offset != sending->view || !renew(sending))) {
        rb_js_sending_end(sending);
        return; /* the store lets go of that view first */
    }
    sending = sending == NULL ? begin(js, frame->number) : sending;
    struct reader *reader = sending == NULL ? NULL : reader_of(sending, from);
    if (reader == NULL) {
        return;
    }
    sending->asked_ns = js->now_ns;
    reader->done = false;
    if (frame->kind == FRAME_MORE) {
        reader->left += frame->count;
        reader->left = reader->left < PIECES_MAX ? reader->left : PIECES_MAX;
        if (frame->bytes != 0 && reader->left == 0) {
            struct frame idle = { .kind = FRAME_IDLE,
                                  .number = frame->number,
                                  .view = frame->view,
                                  .bytes = frame->bytes };
            (void)rb_js_copy_frame_send(js, from, &idle); /* it asks again */
        }
    } else if (frame->view == 0) {
        sending->hurries =
            sending->hurries || frame->count > 0 || sending->stream->lead.awaits_majority;
        reader->left = 0;
        reader->has_before = frame->offset != 0 && frame->offset == sending->before_view;
        if (sending->state == SENDING_READY) {
            tell_view(sending, reader);
        }
    } else if (frame->file <= rb_msgview_files(sending->stream->store) &&
               frame->offset % PIECE_BYTES == 0) {
        reader->request = frame->bytes;
        reader->sent = reader->at = 0;
        reader->file = frame->file;
        reader->offset = frame->offset;
        reader->left = frame->count < PIECES_MAX ? frame->count : PIECES_MAX;
    }
}

void rb_js_sending_done(struct rb_js *js, struct rb_home_id from, const struct frame *frame)
{
    struct sending *sending = find_sending(js, frame->number);
    bool all = sending != NULL && sending->view == frame->view;
    for (uint32_t i = 0; all && i < sending->reader_count; i++) {
        struct reader *reader = &sending->readers[i];
        if (rb_js_same_home(reader->end, from)) {
            reader->done = true;
            reader->left = 0;
        }
    }
    for (uint32_t i = 0; all && i < sending->reader_count; i++) {
        all = sending->readers[i].done;
    }
    if (all) {
        rb_js_sending_end(sending);
    }
}

void rb_js_snapshots_viewed(struct rb_js_stream *stream, enum rb_err err)
{
    struct rb_js *js = stream->account->js;
    struct sending *sending = NULL;
    for (struct rb_list *at = js->snapshots == NULL ? NULL : js->snapshots->sendings.next;
         at != NULL && at != &js->snapshots->sendings; at = at->next) {
        struct sending *one = RB_CONTAINER(at, struct sending, link);
        sending = one->stream == stream && one->state == SENDING_VIEWED ? one : sending;
    }
    if (sending == NULL) {
        return;
    }
    if (err == RB_ERR_BUSY ||
        err == RB_ERR_MISSING) { /* a command is under way, or the store is new */
        sending->state = SENDING_WANTED;
        rb_js_checkpoint(stream, err == RB_ERR_MISSING);
        return;
    }
    if (err != RB_OK) {
        rb_log_wrn(js->text_log, RB_JS_STREAM_TEXT ": no snapshot for other replicas: %s",
                   RB_JS_STREAM_ARGS(stream), rb_err_text(err));
        rb_js_sending_end(sending);
        return;
    }
    sending->state = SENDING_READY;
    sending->kept_index = sending->point.index;
    rb_js_sendings_keep_log(stream);
    for (uint32_t i = 0; i < rb_msgview_files(stream->store); i++) {
        sending->bytes += rb_msgview_file(stream->store, i).bytes;
    }
    for (uint32_t i = 0; i < sending->reader_count; i++) {
        tell_view(sending, &sending->readers[i]);
    }
}

/* ---- pieces ---- */

/* Leaves out the pages that are all zero, as holes of compressed blocks are; moves the others together. */
static struct rb_slice pack_pages(uint8_t *bytes, size_t len, uint64_t pages[PIECE_PAGES / 64])
{
    size_t to = 0;
    memset(pages, 0, PIECE_PAGES / 8);
    for (size_t at = 0; at < len; at += RB_DISK_ALIGN) {
        uint8_t *page = bytes + at;
        if (page[0] == 0 && memcmp(page, page + 1, RB_DISK_ALIGN - 1) == 0) {
            continue;
        }
        pages[at / RB_DISK_ALIGN / 64] |= UINT64_C(1) << at / RB_DISK_ALIGN % 64;
        if (to != at) {
            memcpy(bytes + to, page, RB_DISK_ALIGN);
        }
        to += RB_DISK_ALIGN;
    }
    return rb_slice_of(bytes, to);
}

static void send_piece(struct sending *sending)
{
    struct rb_js *js = sending->stream->account->js;
    struct reader *reader = &sending->readers[sending->reader_at];
    const struct frame *frame = &sending->frame;
    enum rb_err err = rb_js_copy_frame_send(js, reader->end, frame);
    sending->waits = sending->full = err == RB_ERR_FULL;
    if (sending->waits || reader->file != frame->file || reader->offset != frame->offset ||
        reader->left == 0) {
        return; /* the reader has asked for others meanwhile */
    }
    if (err != RB_OK) {
        reader->left = 0; /* the link broke: it will ask again */
        return;
    }
    reader->left--;
    reader->sent++;
    reader->offset += PIECE_BYTES;
    if (reader->offset >= frame->bytes) {
        reader->offset = 0;
        reader->file++;
    }
}

void rb_js_snapshots_read(struct rb_js *js, struct rb_js_stream *stream, enum rb_err err)
{
    for (struct rb_list *at = js->snapshots == NULL ? NULL : js->snapshots->sendings.next;
         at != NULL && at != &js->snapshots->sendings; at = at->next) {
        struct sending *sending = RB_CONTAINER(at, struct sending, link);
        if (sending->stream == stream && sending->reading) {
            /* After an error the piece is zeroes: the copy finds by checksum what it lacks. */
            struct rb_slice bytes = rb_msgview_bytes(stream->store);
            sending->reading = false;
            sending->frame.rest =
                pack_pages((uint8_t *)(uintptr_t)bytes.ptr, bytes.len, sending->frame.pages);
            if (err != RB_OK) {
                rb_log_wrn(js->text_log,
                           "JetStream stream \"%.*s\": a snapshot lacks a part of %s: %s",
                           RB_S_ARG(stream->name), sending->frame.name, rb_err_text(err));
            }
            send_piece(sending);
            return;
        }
    }
}

/* The next reader that waits for a piece. */
static bool choose_reader(struct sending *sending)
{
    for (uint32_t i = 0; i < sending->reader_count; i++) {
        sending->reader_at = (sending->reader_at + 1) % sending->reader_count;
        if (sending->readers[sending->reader_at].left > 0) {
            return true;
        }
    }
    return false;
}

static const struct rb_msgview_file *find_before(const struct sending *sending,
                                                 struct reader *reader, uint64_t serial)
{
    for (uint32_t i = 0; i < sending->before_count; i++) {
        uint32_t at = (reader->at + i) % sending->before_count;
        if (sending->before[at].serial == serial) {
            reader->at = at + 1;
            return &sending->before[at];
        }
    }
    return NULL;
}

/* Leaves out what the reader has from the view before this one. */
static void skip_known(const struct sending *sending, struct reader *reader)
{
    uint32_t count = rb_msgview_files(sending->stream->store);
    while (reader->has_before && reader->offset == 0 && reader->file > 0 && reader->file < count) {
        struct rb_msgview_file file = rb_msgview_file(sending->stream->store, reader->file);
        const struct rb_msgview_file *before = find_before(sending, reader, file.serial);
        if (before == NULL || before->version != file.version || before->bytes > file.bytes) {
            return;
        }
        if (before->bytes < file.bytes) {
            reader->offset = before->bytes / PIECE_BYTES * PIECE_BYTES;
            return;
        }
        reader->file++;
    }
}

static void tell_last(struct sending *sending, struct reader *reader)
{
    struct frame frame = { .kind = FRAME_LAST,
                           .number = sending->number,
                           .view = sending->view,
                           .file = reader->file,
                           .count = piece_code(reader->request, reader->sent) };
    reader->left = 0;
    (void)rb_js_copy_frame_send(sending->stream->account->js, reader->end,
                                &frame); /* it asks again */
}

static bool read_piece(struct sending *sending)
{
    struct rb_js *js = sending->stream->account->js;
    struct rb_js_snapshots *snapshots = js->snapshots;
    if ((js->now_ns < snapshots->send_ns && !sending->hurries) || !choose_reader(sending)) {
        return false;
    }
    struct reader *reader = &sending->readers[sending->reader_at];
    skip_known(sending, reader);
    if (reader->file == rb_msgview_files(sending->stream->store)) {
        tell_last(sending, reader);
        return true;
    }
    struct rb_msgview_file file = rb_msgview_file(sending->stream->store, reader->file);
    if (reader->offset >= file.bytes) {
        reader->left = 0;
        return false;
    }
    uint64_t rest = file.bytes - reader->offset;
    uint32_t len = rest < PIECE_BYTES ? (uint32_t)rest : PIECE_BYTES;
    if (rb_msgview_read(sending->stream->store, reader->file, reader->offset, len) != RB_OK) {
        return false;
    }
    sending->reading = true;
    sending->frame = (struct frame){ .kind = FRAME_PIECE,
                                     .number = sending->number,
                                     .view = sending->view,
                                     .file = reader->file,
                                     .count = piece_code(reader->request, reader->sent),
                                     .offset = reader->offset,
                                     .bytes = file.bytes };
    memcpy(sending->frame.name, file.name, sizeof(file.name));
    uint64_t rate = js->settings->snapshot_bytes_per_s == 0 ? SEND_BYTES_PER_S
                                                            : js->settings->snapshot_bytes_per_s;
    snapshots->send_ns = js->now_ns + (uint64_t)len * UINT64_C(1000000000) / rate;
    return true;
}

/* ---- turns ---- */

bool rb_js_sending_turn(struct sending *sending)
{
    struct rb_js_stream *stream = sending->stream;
    uint64_t now_ns = stream->account->js->now_ns;
    if (!rb_js_can_send(stream) || now_ns > sending->asked_ns + IDLE_NS) {
        rb_js_sending_end(sending);
        return true;
    }
    if (sending->state == SENDING_WANTED) {
        sending->state = SENDING_VIEWED; /* viewed() may come at once */
        if (rb_js_checkpoint_view(stream, &sending->point) != RB_OK) {
            sending->state = SENDING_WANTED;
            return false;
        }
        return true;
    }
    if (sending->state != SENDING_READY || sending->reading) {
        return false;
    }
    if (sending->waits) {
        if (!sending->full) {
            send_piece(sending);
        }
        return !sending->waits;
    }
    return read_piece(sending);
}

uint64_t rb_js_sending_due(const struct sending *sending)
{
    const struct rb_js *js = sending->stream->account->js;
    uint64_t due = sending->asked_ns + IDLE_NS + 1;
    if (sending->state == SENDING_WANTED) {
        return js->now_ns + RETRY_NS;
    }
    for (uint32_t i = 0; i < sending->reader_count && !sending->reading && !sending->waits; i++) {
        if (sending->state == SENDING_READY && sending->readers[i].left > 0) {
            return sending->hurries ? js->now_ns : js->snapshots->send_ns;
        }
    }
    return due;
}
