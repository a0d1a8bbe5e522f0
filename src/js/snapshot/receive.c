/* receive.c - the replica that needs a snapshot: asks for a view, then for its files, piece by piece.
 *
 *   ASKS --VIEW--> PLACE --written--> MAKES --> FILES --all there--> LOOKS --> SYNCS --> OPENS --> READS
 *     ^                                           |                           `--> SAVES --> SWITCHES --> ends
 *     `------- GONE, or silence for long ---------'
 *
 * With a spare copy: PLACE --> MAKES --> SYNCS_PARENT --> OPENS --> difference_receive.c --> SWITCHES
 */
#include <stdio.h>
#include <string.h>

#include "js/lifecycle/spare.h"
#include "js/replica/peers.h"
#include "js/snapshot/difference.h"

static struct rb_js_receiving *find_receiving(const struct rb_js *js, uint64_t number)
{
    RB_LIST_EACH (struct rb_js_receiving, receiving, &js->snapshots->receivings, link) {
        if (receiving->number == number) {
            return receiving;
        }
    }
    return NULL;
}

bool rb_js_snapshots_is_receiving(const struct rb_js_stream *stream)
{
    const struct rb_js *const js = stream->account->js;
    return js->snapshots != NULL && find_receiving(js, rb_js_stream_group_number(stream)) != NULL;
}

/* Its name, or the number that stands for it in frames. */
static struct rb_slice server(const struct rb_js_receiving *receiving)
{
    struct rb_slice name = receiving->js->api.server_name(receiving->stream, receiving->from);
    return name.len > 0 ? name : rb_slice_of(&receiving->from, sizeof(receiving->from));
}

static bool lacks_state(const struct rb_js_stream *stream)
{
    const struct rb_js_replica_log log = rb_js_replica_log(&stream->group);
    return stream->phase == RB_JS_STREAM_SERVING && log.runs && !log.has_state;
}

/* A group asks again only after an election's time, which a take-over with many streams would spend again and again. Only a
 * replica without state waits, since its need cannot pass. */
static void wait_for_turn(struct rb_js_stream *stream, uint64_t from)
{
    stream->life->wanted_node = from;
    if (lacks_state(stream) && rb_list_empty(&stream->life->wanting_link)) {
        rb_list_append(&stream->account->js->snapshots->wanting, &stream->life->wanting_link);
    }
}

bool rb_js_wanting_turn(struct rb_js *js)
{
    struct rb_js_snapshots *const snapshots = js->snapshots;
    if (rb_list_empty(&snapshots->wanting) ||
        rb_list_count(&snapshots->receivings) >= RECEIVINGS_MAX) {
        return false;
    }
    const struct rb_js_life *const life =
        RB_CONTAINER(rb_list_pop(&snapshots->wanting), struct rb_js_life, wanting_link);
    if (lacks_state(life->stream)) {
        rb_js_snapshots_want(life->stream, life->wanted_node, 0);
    }
    return true;
}

void rb_js_snapshots_want(struct rb_js_stream *stream, uint64_t from, uint64_t index)
{
    struct rb_js *js = stream->account->js;
    if (js->snapshots == NULL || js->closing || js->now_ns < stream->usage.no_room_until_ns) {
        return;
    }
    size_t count = rb_list_count(&js->snapshots->receivings);
    uint64_t number = rb_js_stream_group_number(stream);
    struct rb_js_receiving *receiving = find_receiving(js, number);
    if (receiving != NULL && receiving->state == RECEIVING_ASKS) {
        receiving->from = from; /* whoever leads at present */
    }
    if (receiving != NULL) {
        return;
    }
    if (count >= RECEIVINGS_MAX) {
        wait_for_turn(stream, from);
        return;
    }
    receiving = rb_alloc(js->budget, sizeof(*receiving));
    if (receiving == NULL) {
        return;
    }
    receiving->js = js;
    receiving->stream = stream;
    receiving->number = number;
    receiving->from = from;
    receiving->op.owner = js->snapshots;
    receiving->owner.receiving = receiving;
    receiving->begun_ns = receiving->heard_ns = js->now_ns;
    rb_list_append(&js->snapshots->receivings, &receiving->link);
    rb_list_remove(&stream->life->wanting_link);
    rb_out_init(&receiving->difference.bytes, js->budget);
    receiving->difference.spare_id = rb_js_spare_take(stream);
    if (receiving->difference.spare_id != 0) {
        receiving->has_spare = true;
        receiving->state = RECEIVING_PLACE;
        return;
    }
    if (stream->usage.no_room_until_ns != 0 || js->space.full || js->space.short_ns != 0) {
        return; /* it may ask many times, and the log has the shortage */
    }
    if (rb_js_group_status(&stream->group).damaged) {
        rb_log_wrn(js->text_log,
                   RB_JS_STREAM_TEXT " lost messages to damage: it gets a snapshot from server "
                                     "%.*s, and keeps its files until then",
                   RB_JS_STREAM_ARGS(receiving->stream), RB_S_ARG(server(receiving)));
        return;
    }
    rb_log_inf(js->text_log, RB_JS_STREAM_TEXT " gets a snapshot from server %.*s",
               RB_JS_STREAM_ARGS(receiving->stream), RB_S_ARG(server(receiving)));
}

/* ---- the end ---- */

static void free_pieces(struct rb_js_receiving *receiving)
{
    for (uint32_t i = 0; i < PIECES_MAX; i++) {
        rb_disk_free(receiving->js->disk, receiving->pieces[i].bytes, PIECE_BYTES);
        receiving->pieces[i].bytes = NULL;
    }
    receiving->count = 0;
}

void rb_js_receiving_free(struct rb_js_receiving *receiving)
{
    rb_msgstore_forget(&receiving->wait);
    rb_msgstore_forget(&receiving->old_wait);
    free_pieces(receiving);
    rb_out_deinit(&receiving->difference.bytes);
    rb_list_remove(&receiving->link);
    rb_free(receiving->js->budget, receiving, sizeof(*receiving));
}

void rb_js_receiving_end(struct rb_js_receiving *receiving, const char *why)
{
    if (why != nullptr && receiving->stream != nullptr && receiving->has_spare) {
        receiving->wants_whole = true;
        rb_log_inf(receiving->js->text_log, RB_JS_STREAM_TEXT " cannot keep its own copy: %s",
                   RB_JS_STREAM_ARGS(receiving->stream), why);
    } else if (why != NULL && receiving->stream != NULL) {
        rb_log_wrn(receiving->js->text_log,
                   RB_JS_STREAM_TEXT ": its snapshot from server %.*s is given up: %s",
                   RB_JS_STREAM_ARGS(receiving->stream), RB_S_ARG(server(receiving)), why);
    }
    receiving->state = RECEIVING_ENDS;
    (void)rb_js_receiving_turn(receiving);
}

/* True: it is gone. */
static bool end_step(struct rb_js_receiving *receiving)
{
    struct rb_js *js = receiving->js;
    rb_js_install_drop(receiving);
    rb_msgstore_forget(&receiving->wait);
    rb_msgstore_forget(&receiving->old_wait);
    if (receiving->op.in_flight || receiving->sync_count > 0) {
        return false;
    }
    if (receiving->open != NULL) {
        rb_disk_close(js->disk, receiving->open);
        receiving->open = NULL;
    }
    if (receiving->store != NULL) { /* its files go with it */
        if (!receiving->destroyed) {
            receiving->destroyed = true;
            rb_msgstore_destroy(receiving->store);
        }
        return false;
    }
    if (receiving->difference.spare_id != 0) {
        if (rb_js_files_remove(js, receiving->difference.spare_id) != RB_OK) {
            return false;
        }
        receiving->difference.spare_id = 0;
    }
    if (receiving->marked) {
        if (receiving->state == RECEIVING_ENDS && rb_js_files_remove(js, receiving->id) != RB_OK) {
            return false; /* tried again */
        }
        receiving->marked = false;
    }
    if (receiving->wants_whole && receiving->stream != nullptr) {
        wait_for_turn(receiving->stream, receiving->from);
    }
    rb_js_receiving_free(receiving);
    return true;
}

/* ---- frames ---- */

/* Pieces that may be on their way or wait for the disk; less while there are other snapshots. */
static uint32_t pieces_allowed(const struct rb_js_receiving *receiving)
{
    uint32_t count = (uint32_t)rb_list_count(&receiving->js->snapshots->receivings);
    uint32_t allowed = PIECES_OF_ALL / (count == 0 ? 1 : count);
    return allowed < PIECES_MAX ? allowed : PIECES_MAX;
}

void rb_js_receiving_send(struct rb_js_receiving *receiving, const struct frame *frame)
{
    struct rb_js *js = receiving->js;
    uint64_t homes = rb_js_peers_homes(js->peers, receiving->number, receiving->from);
    if (homes != 0 && (homes & (homes - 1)) == 0) { /* others would say that the view is gone */
        receiving->home = (uint32_t)__builtin_ctzll(homes);
    }
    /* without an answer it asks again */
    (void)rb_js_copy_frame_send(js, (struct rb_home_id){ receiving->from, receiving->home }, frame);
}

bool rb_js_receiving_hurries(const struct rb_js_receiving *receiving)
{
    const uint64_t last_ns = receiving->stream->life->snapshot_ns;
    return last_ns != 0 && receiving->begun_ns < last_ns + HURRY_NS;
}

static void ask_view(struct rb_js_receiving *receiving)
{
    struct frame frame = { .kind = FRAME_ASK,
                           .number = receiving->number,
                           .count = receiving->view != 0 || rb_js_receiving_hurries(receiving),
                           .offset = receiving->view };
    uint8_t rest[8];
    if (receiving->view == 0) {
        rb_js_room_ask(receiving->stream, &frame, rest);
    }
    receiving->asked_ns = receiving->js->now_ns;
    rb_js_receiving_send(receiving, &frame);
}

/* Asks for pieces from the next one on, or for `more`. */
static void ask(struct rb_js_receiving *receiving, uint32_t more)
{
    struct frame frame = {
        .kind = FRAME_MORE, .number = receiving->number, .view = receiving->view, .count = more
    };
    if (more > 0) {
        receiving->left += more;
    } else {
        frame.kind = FRAME_ASK;
        frame.file = receiving->file;
        frame.offset = receiving->offset;
        frame.count = receiving->left = pieces_allowed(receiving) - receiving->count;
        frame.bytes = ++receiving->request;
        receiving->came = 0;
    }
    receiving->asks++;
    receiving->asked_ns = receiving->js->now_ns;
    rb_js_receiving_send(receiving, &frame);
}

/* Asks for no pieces. `asks` not 0: for IDLE, since pieces may be late or lost. That answer comes behind
 * them, so those that are missing then are lost. */
static void send_alive(struct rb_js_receiving *receiving, uint64_t asks)
{
    struct frame frame = {
        .kind = FRAME_MORE, .number = receiving->number, .view = receiving->view, .bytes = asks
    };
    receiving->asked_ns = receiving->js->now_ns;
    rb_js_receiving_send(receiving, &frame);
}

/* The other server lets go of the view. When that is lost, the view ends a while later. */
static void tell_done(struct rb_js_receiving *receiving)
{
    struct frame frame = { .kind = FRAME_GONE,
                           .number = receiving->number,
                           .view = receiving->view };
    receiving->done = true;
    rb_js_receiving_send(receiving, &frame);
}

static void accept_view(struct rb_js_receiving *receiving, const struct frame *frame)
{
    struct rb_raft_members members;
    const struct rb_slice list =
        rb_slice_of(frame->rest.ptr + frame->ends_bytes, frame->rest.len - frame->ends_bytes);
    bool first = receiving->state == RECEIVING_ASKS;
    if ((!first && receiving->state != RECEIVING_LOOKS) || frame->count == 0 || frame->view == 0 ||
        rb_raft_members_decode(list, &members) != RB_OK) {
        return;
    }
    if (frame->view == receiving->view) {
        receiving->state = RECEIVING_SYNCS;
        return;
    }
    members.index = frame->offset;
    receiving->view = frame->view;
    receiving->bytes = frame->bytes;
    receiving->point = (struct rb_js_replica_point){ frame->index, frame->term, members };
    rb_js_term_ends_decode(rb_slice_of(frame->rest.ptr, frame->ends_bytes), &receiving->ends);
    receiving->state = first ? RECEIVING_PLACE : RECEIVING_FILES;
    receiving->rounds += !first;
    receiving->file = receiving->left = 0;
    receiving->offset = 0;
    receiving->all_here = false;
    receiving->told_ns = receiving->js->now_ns;
    rb_js_room_check(receiving);
}

static void buffer_piece(struct rb_js_receiving *receiving, const struct frame *frame)
{
    if (receiving->state != RECEIVING_FILES || receiving->count == PIECES_MAX ||
        receiving->left == 0 || frame->count != piece_code(receiving->request, receiving->came)) {
        return; /* asked for twice, or before a break */
    }
    struct snapshot_piece *piece =
        &receiving->pieces[(receiving->first + receiving->count) % PIECES_MAX];
    if (piece->bytes == NULL) {
        piece->bytes = rb_disk_alloc(receiving->js->disk, PIECE_BYTES);
        if (piece->bytes == NULL) {
            return;
        }
    }
    uint64_t rest = frame->bytes - frame->offset;
    piece->len = rest < PIECE_BYTES ? (uint32_t)rest : PIECE_BYTES;
    piece->at = 0;
    piece->frame = *frame;
    const uint8_t *from = frame->rest.ptr;
    for (uint32_t i = 0; i < PIECE_PAGES; i++) {
        if ((frame->pages[i / 64] >> i % 64 & 1) != 0) {
            memcpy(piece->bytes + (size_t)i * RB_DISK_ALIGN, from, RB_DISK_ALIGN);
            from += RB_DISK_ALIGN;
        }
    }
    receiving->count++;
    receiving->left--;
    receiving->came++;
    receiving->received_bytes += piece->len;
    receiving->file = frame->file;
    receiving->offset = frame->offset + PIECE_BYTES;
    if (receiving->offset >= frame->bytes) {
        receiving->offset = 0;
        receiving->file++;
    }
    rb_js_space_use(receiving->js, 0, frame->rest.len / 2); /* it passes no log */
    rb_js_room_check(receiving);
}

static void note_last(struct rb_js_receiving *receiving, const struct frame *frame)
{
    if (receiving->state == RECEIVING_FILES &&
        frame->count == piece_code(receiving->request, receiving->came)) {
        receiving->all_here = true;
        receiving->left = 0;
    }
}

void rb_js_receiving_heard(struct rb_js *js, struct rb_home_id from, const struct frame *frame)
{
    struct rb_js_receiving *receiving = find_receiving(js, frame->number);
    if (receiving == NULL || from.node != receiving->from) {
        return;
    }
    receiving->heard_ns = js->now_ns;
    if (frame->kind == FRAME_DIFFERENCE) {
        rb_js_difference_heard(receiving, frame);
    } else if (frame->kind == FRAME_VIEW) {
        accept_view(receiving, frame);
    } else if (frame->view != receiving->view) {
        return;
    } else if (frame->kind == FRAME_PIECE) {
        buffer_piece(receiving, frame);
    } else if (frame->kind == FRAME_LAST) {
        note_last(receiving, frame);
    } else if (frame->kind == FRAME_IDLE && receiving->state == RECEIVING_ASKS &&
               receiving->stream != NULL) {
        rb_js_room_refuse(receiving, frame->count == 0 ? RB_ERR_SPACE : RB_ERR_MEMORY);
    } else if (frame->kind == FRAME_IDLE) {
        receiving->left = frame->bytes == receiving->asks ? 0 : receiving->left;
    } else if (receiving->state == RECEIVING_FILES) {
        rb_js_receiving_end(receiving, "that server does not have it any more");
    }
}

/* ---- turns ---- */

static void tell_progress(struct rb_js_receiving *receiving)
{
    uint64_t now_ns = receiving->js->now_ns, past_ns = now_ns - receiving->told_ns;
    if (past_ns < PROGRESS_NS || receiving->stream == NULL) {
        return;
    }
    rb_log_inf(receiving->js->text_log,
               RB_JS_STREAM_TEXT ": %llu of %llu MiB of its snapshot are here, %llu MiB/s",
               RB_JS_STREAM_ARGS(receiving->stream),
               (unsigned long long)(receiving->received_bytes >> 20),
               (unsigned long long)(receiving->bytes >> 20),
               (unsigned long long)((receiving->received_bytes - receiving->told_bytes) * 1000 /
                                    (past_ns / 1000000 + 1)) >>
                   20);
    receiving->told_ns = now_ns;
    receiving->told_bytes = receiving->received_bytes;
}

/* Its directory is removed after a crash, from before it is made until the switch. */
static bool place_step(struct rb_js_receiving *receiving)
{
    struct rb_js *js = receiving->js;
    enum rb_err err = RB_OK;
    if (receiving->id == 0) {
        err = rb_js_states_next_group(js, &receiving->id);
    }
    if (err == RB_OK && !receiving->marked) {
        err = rb_js_files_mark(js, receiving->id);
        receiving->marked = err == RB_OK;
    }
    if (err != RB_OK || !rb_js_states_settled(js)) {
        return false;
    }
    rb_js_store_directory(receiving->id, receiving->directory);
    receiving->state = RECEIVING_MAKES;
    return true;
}

static uint64_t silent_since(const struct rb_js_receiving *receiving)
{
    return receiving->heard_ns > receiving->asked_ns ? receiving->heard_ns : receiving->asked_ns;
}

/* The answer may wait behind the pieces of other streams. On a thin line one piece takes long, while the leader is heard. */
bool rb_js_receiving_is_unanswered(const struct rb_js_receiving *receiving)
{
    uint64_t last_ns =
        receiving->heard_ns > receiving->frame_ns ? receiving->heard_ns : receiving->frame_ns;
    const bool leads =
        receiving->state == RECEIVING_FILES && receiving->stream != NULL &&
        rb_js_group_status(&receiving->stream->group).leader.node == receiving->from &&
        rb_js_peers_homes(receiving->js->peers, receiving->number, receiving->from) != 0;
    return receiving->js->now_ns > last_ns + (leads ? PIECE_NS : PATIENCE_NS);
}

static bool ask_for_view(struct rb_js_receiving *receiving)
{
    uint64_t now_ns = receiving->js->now_ns;
    if (rb_js_receiving_is_unanswered(receiving)) {
        rb_js_receiving_end(receiving, "no answer");
        return true;
    }
    if (receiving->asked_ns != 0 && now_ns < silent_since(receiving) + ASK_NS) {
        return false;
    }
    ask_view(receiving);
    return true;
}

/* While the files came, the log may have gone on without their view. Each further round is shorter. */
static bool look_for_newer(struct rb_js_receiving *receiving)
{
    uint64_t now_ns = receiving->js->now_ns;
    if (now_ns > receiving->heard_ns + LOOK_NS) {
        receiving->state = RECEIVING_SYNCS; /* what is here may do */
        return true;
    }
    if (now_ns < receiving->asked_ns + ASK_NS) {
        return false;
    }
    ask_view(receiving);
    return true;
}

static bool ask_for_pieces(struct rb_js_receiving *receiving)
{
    uint64_t now_ns = receiving->js->now_ns;
    uint32_t allowed = pieces_allowed(receiving), used = receiving->count + receiving->left;
    uint32_t space = allowed > used ? allowed - used : 0;
    if (receiving->all_here || (receiving->left == 0 && space == 0)) {
        receiving->heard_ns = now_ns; /* its own disk is slow */
        return false;
    }
    if (rb_js_receiving_is_unanswered(receiving)) {
        rb_js_receiving_end(receiving, "no answer");
        return true;
    }
    bool silent = now_ns > silent_since(receiving) + SILENCE_NS && receiving->count < allowed;
    if (receiving->left == 0) {
        ask(receiving, 0);
    } else if (silent) {
        send_alive(receiving, receiving->asks);
    } else if (space >= PIECES_MORE || (space > 0 && allowed < 2 * PIECES_MORE)) {
        ask(receiving, space);
    } else {
        return false;
    }
    return true;
}

/* Tells the other server whether to keep its view, and its log, for this one. */
static void tell_sender(struct rb_js_receiving *receiving)
{
    const bool ends = receiving->state == RECEIVING_ENDS;
    if (receiving->has_spare) {
        if (ends) {
            rb_js_difference_tell_done(receiving);
        } else {
            rb_js_difference_keep_alive(receiving);
        }
    } else if (ends && receiving->view != 0 && !receiving->done) {
        tell_done(receiving);
    } else if (receiving->state > RECEIVING_LOOKS && !receiving->done &&
               receiving->js->now_ns > receiving->asked_ns + ALIVE_NS) {
        send_alive(receiving, 0);
    }
}

bool rb_js_receiving_turn(struct rb_js_receiving *receiving)
{
    bool caught_up = receiving->stream != NULL && receiving->view != 0 &&
                     !rb_js_group_status(&receiving->stream->group).damaged &&
                     receiving->stream->group.applied >= receiving->point.index;
    if (receiving->state < RECEIVING_ENDS && (caught_up || receiving->stream == NULL ||
                                              receiving->stream->phase != RB_JS_STREAM_SERVING)) {
        receiving->state = RECEIVING_ENDS;
    }
    tell_sender(receiving);
    switch (receiving->state) {
    case RECEIVING_ASKS:
        return ask_for_view(receiving);
    case RECEIVING_PLACE:
        return place_step(receiving);
    case RECEIVING_FILES:
        tell_progress(receiving);
        if (ask_for_pieces(receiving)) {
            return true;
        }
        return rb_js_files_step(receiving);
    case RECEIVING_LOOKS:
        return look_for_newer(receiving);
    case RECEIVING_MAKES:
    case RECEIVING_SYNCS:
    case RECEIVING_SYNCS_PARENT:
    case RECEIVING_OPENS:
        return rb_js_files_step(receiving);
    case RECEIVING_COMPARES:
    case RECEIVING_REMOVES:
    case RECEIVING_APPENDS:
    case RECEIVING_WRITES:
        return rb_js_difference_step(receiving);
    case RECEIVING_READS:
        return rb_js_read_step(receiving);
    case RECEIVING_SAVES:
        return rb_js_save_step(receiving);
    case RECEIVING_SWITCHES:
        return rb_js_install_step(receiving);
    case RECEIVING_ENDS:
        return end_step(receiving);
    }
    return false;
}

uint64_t rb_js_receiving_due(const struct rb_js_receiving *receiving)
{
    uint64_t now_ns = receiving->js->now_ns;
    switch (receiving->state) {
    case RECEIVING_ASKS:
    case RECEIVING_LOOKS:
        return receiving->asked_ns + ASK_NS;
    case RECEIVING_FILES:
        if (receiving->left > 0 && (receiving->count == 0 || receiving->op.in_flight)) {
            return silent_since(receiving) + SILENCE_NS + 1;
        }
        return receiving->op.in_flight ? UINT64_MAX : now_ns + RETRY_NS;
    default:
        return receiving->op.in_flight ? UINT64_MAX : now_ns + RETRY_NS;
    }
}
