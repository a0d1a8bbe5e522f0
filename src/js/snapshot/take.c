/* take.c - the replica that needs a snapshot: asks for a view, then for its files, piece by piece.
 *
 *   ASKS --VIEW--> PLACE --written--> MAKES --> FILES --all there--> LOOKS --> SYNCS --> OPENS --> READS
 *     ^                                           |                                   `--> SWITCHES --> ends
 *     `------- GONE, or silence for long ---------'
 */
#include <stdio.h>
#include <string.h>

#include "js/group/peers.h"
#include "js/snapshot/inside.h"

#define NAME(taking)                                                                               \
    RB_S_ARG((taking)->stream->name), RB_S_ARG((taking)->stream->account->account->name)

static struct rb_js_taking *find(const struct rb_js *js, uint64_t number)
{
    for (struct rb_list *at = js->snapshots->takings.next; at != &js->snapshots->takings;
         at = at->next) {
        struct rb_js_taking *taking = RB_CONTAINER(at, struct rb_js_taking, link);
        if (taking->number == number) {
            return taking;
        }
    }
    return NULL;
}

/* Its name, or the number that stands for it in frames. */
static struct rb_slice server(const struct rb_js_taking *taking)
{
    struct rb_slice name = taking->js->api.server_name(taking->stream, taking->from);
    return name.len > 0 ? name : rb_slice_of(&taking->from, sizeof(taking->from));
}

void rb_js_snapshots_want(struct rb_js_stream *stream, uint64_t from, uint64_t index)
{
    struct rb_js *js = stream->account->js;
    if (js->snapshots == NULL || js->closing) {
        return;
    }
    uint32_t count = 0;
    for (struct rb_list *at = js->snapshots->takings.next; at != &js->snapshots->takings;
         at = at->next) {
        count++;
    }
    uint64_t number = rb_js_stream_group_number(stream);
    struct rb_js_taking *taking = find(js, number);
    if (taking != NULL && taking->state == TAKING_ASKS) {
        taking->from = from; /* whoever leads at present */
    }
    if (taking != NULL || count >= TAKINGS_MAX) {
        return; /* the group asks again */
    }
    taking = rb_alloc(js->budget, sizeof(*taking));
    if (taking == NULL) {
        return;
    }
    taking->js = js;
    taking->stream = stream;
    taking->number = number;
    taking->home_key = rb_js_stream_home_key(stream);
    taking->from = from;
    taking->op.owner = js->snapshots;
    taking->owner.taking = taking;
    taking->begun_ns = taking->heard_ns = js->now_ns;
    rb_list_append(&js->snapshots->takings, &taking->link);
    if (rb_js_replica_status(&stream->group).hurt) {
        rb_log_wrn(
            js->text_log,
            "JetStream stream \"%.*s\" of account \"%.*s\" lost messages to damage: it gets a "
            "snapshot from server %.*s, and keeps its files until then",
            NAME(taking), RB_S_ARG(server(taking)));
        return;
    }
    rb_log_inf(js->text_log,
               "JetStream stream \"%.*s\" of account \"%.*s\" gets a snapshot from server %.*s",
               NAME(taking), RB_S_ARG(server(taking)));
}

/* ---- the end ---- */

static void free_pieces(struct rb_js_taking *taking)
{
    for (uint32_t i = 0; i < PIECES_MAX; i++) {
        rb_disk_free(taking->js->disk, taking->pieces[i].bytes, PIECE_BYTES);
        taking->pieces[i].bytes = NULL;
    }
    taking->count = 0;
}

void rb_js_taking_free(struct rb_js_taking *taking)
{
    rb_msgstore_forget(&taking->wait);
    rb_msgstore_forget(&taking->old_wait);
    free_pieces(taking);
    rb_list_remove(&taking->link);
    rb_free(taking->js->budget, taking, sizeof(*taking));
}

void rb_js_taking_end(struct rb_js_taking *taking, const char *why)
{
    if (why != NULL && taking->stream != NULL) {
        rb_log_wrn(
            taking->js->text_log,
            "JetStream stream \"%.*s\" of account \"%.*s\": its snapshot from server %.*s is "
            "given up: %s",
            NAME(taking), RB_S_ARG(server(taking)), why);
    }
    taking->state = TAKING_ENDS;
    (void)rb_js_taking_turn(taking);
}

/* True: it is gone. */
static bool end_step(struct rb_js_taking *taking)
{
    struct rb_js *js = taking->js;
    rb_js_install_drop(taking);
    rb_msgstore_forget(&taking->wait);
    rb_msgstore_forget(&taking->old_wait);
    if (taking->op.in_flight || taking->sync_count > 0) {
        return false;
    }
    if (taking->open != NULL) {
        rb_disk_close(js->disk, taking->open);
        taking->open = NULL;
    }
    if (taking->store != NULL) { /* its files go with it */
        if (!taking->destroyed) {
            taking->destroyed = true;
            rb_msgstore_destroy(taking->store);
        }
        return false;
    }
    if (taking->marked) {
        if (taking->state == TAKING_ENDS && rb_js_recover_remove_files(js, taking->id) != RB_OK) {
            return false; /* tried again */
        }
        taking->marked = false;
    }
    rb_js_taking_free(taking);
    return true;
}

/* ---- frames ---- */

/* Pieces that may be on their way or wait for the disk; less while there are other snapshots. */
static uint32_t pieces_allowed(const struct rb_js_taking *taking)
{
    const struct rb_list *takings = &taking->js->snapshots->takings;
    uint32_t count = 0;
    for (const struct rb_list *at = takings->next; at != takings; at = at->next) {
        count++;
    }
    uint32_t allowed = PIECES_OF_ALL / (count == 0 ? 1 : count);
    return allowed < PIECES_MAX ? allowed : PIECES_MAX;
}

static void send(struct rb_js_taking *taking, const struct frame *frame)
{
    struct rb_js *js = taking->js;
    struct rb_home_id end;
    if (rb_js_peers_end(js->peers, taking->home_key, taking->from, &end)) {
        (void)!rb_js_copy_frame_send(js, end, frame); /* without an answer it asks again */
    }
}

static void ask_view(struct rb_js_taking *taking)
{
    uint64_t last_ns = taking->stream->inside->snapshot_ns;
    bool hurries = last_ns != 0 && taking->begun_ns < last_ns + HURRY_NS;
    struct frame frame = { .kind = FRAME_ASK,
                           .number = taking->number,
                           .count = taking->view != 0 || hurries,
                           .offset = taking->view };
    taking->asked_ns = taking->js->now_ns;
    send(taking, &frame);
}

/* Asks for pieces from the next one on, or for `more`. */
static void ask(struct rb_js_taking *taking, uint32_t more)
{
    struct frame frame = {
        .kind = FRAME_MORE, .number = taking->number, .view = taking->view, .count = more
    };
    if (more > 0) {
        taking->left += more;
    } else {
        frame.kind = FRAME_ASK;
        frame.file = taking->file;
        frame.offset = taking->offset;
        frame.count = taking->left = pieces_allowed(taking) - taking->count;
        frame.bytes = ++taking->request;
        taking->came = 0;
    }
    taking->asks++;
    taking->asked_ns = taking->js->now_ns;
    send(taking, &frame);
}

/* Pieces may be late or lost. The answer comes behind them, so those that are missing then are lost. */
static void ask_if_idle(struct rb_js_taking *taking)
{
    struct frame frame = {
        .kind = FRAME_MORE, .number = taking->number, .view = taking->view, .bytes = taking->asks
    };
    taking->asked_ns = taking->js->now_ns;
    send(taking, &frame);
}

/* The other server lets go of the view. When that is lost, the view ends a while later. */
static void tell_done(struct rb_js_taking *taking)
{
    struct frame frame = { .kind = FRAME_GONE, .number = taking->number, .view = taking->view };
    taking->done = true;
    send(taking, &frame);
}

static void take_view(struct rb_js_taking *taking, const struct frame *frame)
{
    struct rb_raft_members members;
    bool first = taking->state == TAKING_ASKS;
    if ((!first && taking->state != TAKING_LOOKS) || frame->count == 0 || frame->view == 0 ||
        rb_raft_members_decode(frame->rest, &members) != RB_OK) {
        return;
    }
    if (frame->view == taking->view) {
        taking->state = TAKING_SYNCS;
        return;
    }
    members.index = frame->offset;
    taking->view = frame->view;
    taking->bytes = frame->bytes;
    taking->tells_idle = frame->file == 1;
    taking->point = (struct rb_js_replica_point){ frame->index, frame->term, members };
    taking->state = first ? TAKING_PLACE : TAKING_FILES;
    taking->rounds += !first;
    taking->file = taking->left = 0;
    taking->offset = 0;
    taking->all_here = false;
    taking->told_ns = taking->js->now_ns;
}

static void take_piece(struct rb_js_taking *taking, const struct frame *frame)
{
    if (taking->state != TAKING_FILES || taking->count == PIECES_MAX || taking->left == 0 ||
        frame->count != piece_code(taking->request, taking->came)) {
        return; /* asked for twice, or before a break */
    }
    struct piece *piece = &taking->pieces[(taking->first + taking->count) % PIECES_MAX];
    if (piece->bytes == NULL) {
        piece->bytes = rb_disk_alloc(taking->js->disk, PIECE_BYTES);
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
    taking->count++;
    taking->left--;
    taking->came++;
    taking->taken_bytes += piece->len;
    taking->file = frame->file;
    taking->offset = frame->offset + PIECE_BYTES;
    if (taking->offset >= frame->bytes) {
        taking->offset = 0;
        taking->file++;
    }
}

static void take_last(struct rb_js_taking *taking, const struct frame *frame)
{
    if (taking->state == TAKING_FILES &&
        frame->count == piece_code(taking->request, taking->came)) {
        taking->all_here = true;
        taking->left = 0;
    }
}

void rb_js_taking_heard(struct rb_js *js, struct rb_home_id from, const struct frame *frame)
{
    struct rb_js_taking *taking = find(js, frame->number);
    if (taking == NULL || from.node != taking->from) {
        return;
    }
    taking->heard_ns = js->now_ns;
    if (frame->kind == FRAME_VIEW) {
        take_view(taking, frame);
    } else if (frame->view != taking->view) {
        return;
    } else if (frame->kind == FRAME_PIECE) {
        take_piece(taking, frame);
    } else if (frame->kind == FRAME_LAST) {
        take_last(taking, frame);
    } else if (frame->kind == FRAME_IDLE) {
        taking->left = frame->bytes == taking->asks ? 0 : taking->left;
    } else if (taking->state == TAKING_FILES) {
        rb_js_taking_end(taking, "that server does not have it any more");
    }
}

/* ---- turns ---- */

static void tell_progress(struct rb_js_taking *taking)
{
    uint64_t now_ns = taking->js->now_ns, past_ns = now_ns - taking->told_ns;
    if (past_ns < PROGRESS_NS || taking->stream == NULL) {
        return;
    }
    rb_log_inf(
        taking->js->text_log,
        "JetStream stream \"%.*s\" of account \"%.*s\": %llu of %llu MiB of its snapshot are here, "
        "%llu MiB/s",
        NAME(taking), (unsigned long long)(taking->taken_bytes >> 20),
        (unsigned long long)(taking->bytes >> 20),
        (unsigned long long)((taking->taken_bytes - taking->told_bytes) * 1000 /
                             (past_ns / 1000000 + 1)) >>
            20);
    taking->told_ns = now_ns;
    taking->told_bytes = taking->taken_bytes;
}

/* Its directory is removed after a crash, from before it is made until the switch. */
static bool place_step(struct rb_js_taking *taking)
{
    struct rb_js *js = taking->js;
    enum rb_err err = RB_OK;
    if (taking->id == 0) {
        err = rb_js_recover_next_group(js, &taking->id);
    }
    if (err == RB_OK && !taking->marked) {
        err = rb_js_recover_dropping(js, taking->id);
        taking->marked = err == RB_OK;
    }
    if (err != RB_OK || !rb_js_home_settled(js)) {
        return false;
    }
    rb_js_stream_directory(taking->id, taking->directory);
    taking->state = TAKING_MAKES;
    return true;
}

static uint64_t silent_since(const struct rb_js_taking *taking)
{
    return taking->heard_ns > taking->asked_ns ? taking->heard_ns : taking->asked_ns;
}

/* The answer may wait behind the pieces of other streams. */
static bool is_unanswered(const struct rb_js_taking *taking)
{
    uint64_t last_ns = taking->heard_ns > taking->frame_ns ? taking->heard_ns : taking->frame_ns;
    return taking->js->now_ns > last_ns + PATIENCE_NS;
}

static bool ask_for_view(struct rb_js_taking *taking)
{
    uint64_t now_ns = taking->js->now_ns;
    if (is_unanswered(taking)) {
        rb_js_taking_end(taking, "no answer");
        return true;
    }
    if (taking->asked_ns != 0 && now_ns < silent_since(taking) + ASK_NS) {
        return false;
    }
    ask_view(taking);
    return true;
}

/* While the files came, the log may have gone on without their view. Each further round is shorter. */
static bool look_for_newer(struct rb_js_taking *taking)
{
    uint64_t now_ns = taking->js->now_ns;
    if (now_ns > taking->heard_ns + LOOK_NS) {
        taking->state = TAKING_SYNCS; /* what is here may do */
        return true;
    }
    if (now_ns < taking->asked_ns + ASK_NS) {
        return false;
    }
    ask_view(taking);
    return true;
}

static bool ask_for_pieces(struct rb_js_taking *taking)
{
    uint64_t now_ns = taking->js->now_ns;
    uint32_t allowed = pieces_allowed(taking), used = taking->count + taking->left;
    uint32_t room = allowed > used ? allowed - used : 0;
    if (taking->all_here || (taking->left == 0 && room == 0)) {
        taking->heard_ns = now_ns; /* its own disk is slow */
        return false;
    }
    if (is_unanswered(taking)) {
        rb_js_taking_end(taking, "no answer");
        return true;
    }
    bool silent = now_ns > silent_since(taking) + SILENCE_NS && taking->count < allowed;
    if (taking->left == 0 || (silent && !taking->tells_idle)) {
        ask(taking, 0);
    } else if (silent) {
        ask_if_idle(taking);
    } else if (room >= PIECES_MORE || (room > 0 && allowed < 2 * PIECES_MORE)) {
        ask(taking, room);
    } else {
        return false;
    }
    return true;
}

bool rb_js_taking_turn(struct rb_js_taking *taking)
{
    bool caught_up = taking->stream != NULL && taking->view != 0 &&
                     !rb_js_replica_status(&taking->stream->group).hurt &&
                     taking->stream->group.applied >= taking->point.index;
    if (taking->state < TAKING_ENDS &&
        (caught_up || taking->stream == NULL || taking->stream->phase != RB_JS_STREAM_SERVING)) {
        taking->state = TAKING_ENDS;
    }
    if (taking->state == TAKING_ENDS && taking->view != 0 && !taking->done) {
        tell_done(taking);
    } else if (taking->state > TAKING_LOOKS && !taking->done &&
               taking->js->now_ns > taking->asked_ns + ALIVE_NS) {
        struct frame frame = { .kind = FRAME_MORE, .number = taking->number, .view = taking->view };
        taking->asked_ns = taking->js->now_ns; /* the other server keeps its log for this one */
        send(taking, &frame);
    }
    switch (taking->state) {
    case TAKING_ASKS:
        return ask_for_view(taking);
    case TAKING_PLACE:
        return place_step(taking);
    case TAKING_FILES:
        tell_progress(taking);
        if (ask_for_pieces(taking)) {
            return true;
        }
        return rb_js_files_step(taking);
    case TAKING_LOOKS:
        return look_for_newer(taking);
    case TAKING_MAKES:
    case TAKING_SYNCS:
    case TAKING_SYNCS_PARENT:
    case TAKING_OPENS:
        return rb_js_files_step(taking);
    case TAKING_READS:
        return rb_js_read_step(taking);
    case TAKING_SWITCHES:
        return rb_js_install_step(taking);
    case TAKING_ENDS:
        return end_step(taking);
    }
    return false;
}

uint64_t rb_js_taking_due(const struct rb_js_taking *taking)
{
    uint64_t now_ns = taking->js->now_ns;
    switch (taking->state) {
    case TAKING_ASKS:
    case TAKING_LOOKS:
        return taking->asked_ns + ASK_NS;
    case TAKING_FILES:
        if (taking->left > 0 && (taking->count == 0 || taking->op.in_flight)) {
            return silent_since(taking) + SILENCE_NS + 1;
        }
        return taking->op.in_flight ? UINT64_MAX : now_ns + RETRY_NS;
    default:
        return taking->op.in_flight ? UINT64_MAX : now_ns + RETRY_NS;
    }
}
