/* read.c - reads the blocks of remote messages into a cache of the home.
 *
 *   LOADS --verified--> READY       LOADS --fails--> FAILED --a reader asks after the back-off--> LOADS
 *     `--damaged twice--> DAMAGED
 *
 * 1. This cache is apart from that of the stores, so a replay pushes out no local message.
 * 2. Blocks are freed only in the home's turn, since readers borrow their messages until then.
 * 3. A block serves by its sequences, also when its object is rewritten: that had all messages which are left.
 * 4. A reader that goes from one block to the next, and has to wait, doubles what is read ahead; up to what it reads in
 *    AHEAD_NS, so that nothing is downloaded twice for a slow one. Far ahead, one request gets several blocks.
 * 5. Only damage costs a message. For a missing object or a wrong key readers wait, as a wrong configuration looks the same.
 * 6. A block in which a consumer stands is *parked* in place of being freed, with a bound of its own. So many slow
 *    consumers do not download their blocks again for each pull.
 */
#include "js/remote/remote_inside.h"

#include <inttypes.h>

#include "js/consumer/consumer.h"
#include "js/states.h"

#define CACHE_BYTES (UINT64_C(64) << 20)
#define CACHE_BYTES_LEAST (UINT64_C(4) << 20)
#define CACHE_PARTS 8u                /* of the memory that is left */
#define BLOCK_COST_LEAST (128u << 10) /* so that the cache has few blocks to search */
#define AHEAD_MAX 64u
#define AHEAD_REQUESTS 8u /* among which the blocks ahead are divided */
#define RUN_BLOCKS_MAX (AHEAD_MAX / AHEAD_REQUESTS)
#define RUN_BYTES_MAX (4u << 20)
#define HOT_CACHE_PARTS 4u /* hot.c has that much beside the blocks */
#define AHEAD_NS (4 * (uint64_t)RB_SECOND_NS)
#define IDLE_NS (10 * (uint64_t)RB_SECOND_NS)
#define PARKED_BYTES (UINT64_C(1) << 30)
#define PARKED_NS (600 * (uint64_t)RB_SECOND_NS)
#define PARKS_MAX 4u /* in a turn */
#define RETRY_NS_MAX (5 * (uint64_t)RB_SECOND_NS)
#define OPENED_MAX 4u /* blocks of a stream in a turn */

enum cached_state { CACHED_LOADS, CACHED_READY, CACHED_FAILED, CACHED_DAMAGED };

/** The request for blocks that follow each other in an object, and its bytes. */
struct block_download {
    struct rb_js_object_call call;
    uint32_t block_count; /* that still need it */
};

struct loaded_block {
    struct rb_list link, home_link; /* in remote->blocks; in js->remotes->blocks */
    struct rb_js_stream *stream;    /* NULL: the block is to be freed */
    enum cached_state state;
    struct rb_js_object_name name; /* without its prefix */
    struct rb_js_block_place place;
    bool needs_key;
    bool is_outage;      /* its last failure was not the object's */
    bool is_read;        /* a reader has had a message of it */
    bool is_ahead;       /* it was read for a reader that comes from the block before */
    bool is_for_gets;    /* a single get has asked for it */
    bool is_parked;      /* in js->remotes->parked, with its cost in `parked_bytes` */
    uint64_t entered_ns; /* when a reader in order first asked for it; 0: none has */
    uint32_t ahead;      /* blocks that were read ahead of it */
    uint32_t failures;
    uint64_t cost; /* its part of js->remotes->block_bytes */
    uint64_t used_ns, retry_ns;
    struct block_download *download; /* NULL: it needs none */
    struct rb_out unpacked;
    struct rb_slice records;
    uint32_t *offsets, count, cap, at; /* of the records; `at`: the last one read */
};

/* ---- memory ---- */

static uint64_t memory_left(const struct rb_js *js, uint64_t own_bytes)
{
    return js->budget == NULL || js->budget->limit_bytes == 0
               ? UINT64_MAX
               : rb_budget_left(js->budget) + own_bytes;
}

static uint64_t cache_bytes_of(const struct rb_js *js)
{
    const uint64_t left = memory_left(js, js->remotes->block_bytes);
    return rb_max(rb_min(CACHE_BYTES, left / CACHE_PARTS), CACHE_BYTES_LEAST);
}

static void count_cost(struct rb_js *js, struct loaded_block *block)
{
    const uint64_t counted = block->download == NULL ? 0 : block->place.bytes; /* with that */
    const uint64_t bytes = block->unpacked.cap + (uint64_t)block->cap * sizeof(*block->offsets);
    const uint64_t cost = rb_max(counted + bytes, BLOCK_COST_LEAST) - counted;
    js->remotes->block_bytes += cost - block->cost;
    block->cost = cost;
}

static void leave_download(struct rb_js *js, struct loaded_block *block)
{
    struct block_download *const download = block->download;
    block->download = NULL;
    count_cost(js, block);
    if (download != NULL && --download->block_count == 0) {
        const struct rb_bucket_request *const request = &download->call.request;
        rb_js_access_cancel(access_of(js), &download->call);
        rb_block_give(request->bytes, request->len);
        rb_budget_give(js->budget, request->len);
        js->remotes->block_bytes -= request->len;
        rb_free(js->budget, download, sizeof(*download));
    }
}

static void set_parked(struct rb_js *js, struct loaded_block *block, bool is_parked)
{
    struct rb_js_remotes *const remotes = js->remotes;
    *(block->is_parked ? &remotes->parked_bytes : &remotes->block_bytes) -= block->cost;
    *(is_parked ? &remotes->parked_bytes : &remotes->block_bytes) += block->cost;
    block->is_parked = is_parked;
    rb_list_remove(&block->home_link);
    rb_list_append(is_parked ? &remotes->parked : &remotes->blocks, &block->home_link);
}

static void free_block(struct rb_js *js, struct loaded_block *block)
{
    set_parked(js, block, false);
    leave_download(js, block);
    rb_list_remove(&block->link);
    rb_list_remove(&block->home_link);
    js->remotes->block_bytes -= block->cost;
    rb_out_deinit(&block->unpacked);
    rb_free(js->budget, block->offsets, block->cap * sizeof(*block->offsets));
    rb_free(js->budget, block, sizeof(*block));
}

/* Takes the block from its stream. The home's next turn frees it, since a reader may still borrow a message. */
static void discard_block(struct rb_js *js, struct loaded_block *block)
{
    if (block->state == CACHED_LOADS) {
        leave_download(js, block);
    }
    set_parked(js, block, false);
    block->stream = NULL;
    rb_list_remove(&block->link);
    rb_list_remove(&block->home_link);
    rb_list_prepend(&js->remotes->blocks, &block->home_link);
}

/* True if a full cache may drop the block. It stays a moment for its reader, until that has gone on to the next. */
static bool is_spent(const struct rb_js *js, const struct loaded_block *block)
{
    const bool others_wait = js->remotes->is_starved; /* for room in the cache */
    const bool is_stale = js->now_ns >= block->used_ns + REMOTE_TICK_NS;
    if (!block->is_read) {
        return is_stale && others_wait;
    }
    const bool is_passed =
        block->at + 1 >= block->count && block->link.prev != &block->stream->remote->blocks;
    return is_passed || is_stale || others_wait;
}

static bool has_consumer(const struct loaded_block *block)
{
    RB_LIST_EACH (const struct rb_js_consumer, consumer, &block->stream->consumers.all, of_stream) {
        const uint64_t seq = consumer->delivered.stream_seq;
        if (consumer->opened && seq >= block->place.first_seq && seq < block->place.last_seq) {
            return true;
        }
    }
    return false;
}

/* Invariant 6. The block gets bytes of its own, since its download may be larger. False: it is not parked. */
static bool park_block(struct rb_js *js, struct loaded_block *block)
{
    if (block->state != CACHED_READY || !block->is_read || !has_consumer(block)) {
        return false;
    }
    if (block->download != nullptr) {
        rb_out_put(&block->unpacked, block->records);
        if (block->unpacked.failed) {
            return false;
        }
        block->records = rb_out_slice(&block->unpacked);
        leave_download(js, block);
    }
    set_parked(js, block, true);
    return true;
}

static void trim_parked(struct rb_js *js, bool all)
{
    struct rb_js_remotes *const remotes = js->remotes;
    const uint64_t most =
        rb_min(PARKED_BYTES, memory_left(js, remotes->parked_bytes) / CACHE_PARTS);
    RB_LIST_EACH_SAFE (struct loaded_block, block, &remotes->parked, home_link) {
        if (!all && remotes->parked_bytes <= most && js->now_ns < block->used_ns + PARKED_NS) {
            break;
        }
        free_block(js, block);
    }
}

void rb_js_blocks_trim(struct rb_js *js, bool all)
{
    struct rb_js_remotes *const remotes = js->remotes;
    const uint64_t most = cache_bytes_of(js);
    rb_js_hot_trim(js, all ? 0 : most / HOT_CACHE_PARTS);
    uint32_t park_count = 0;
    trim_parked(js, all);
    RB_LIST_EACH_SAFE (struct loaded_block, block, &remotes->blocks, home_link) {
        if (all || block->stream == NULL) {
            free_block(js, block);
            continue;
        }
        const bool is_over = remotes->block_bytes > most / 2;
        const bool is_idle = js->now_ns >= block->used_ns + IDLE_NS;
        if (block->state != CACHED_LOADS && (is_idle || (is_over && is_spent(js, block)))) {
            if (!park_block(js, block)) {
                free_block(js, block);
            } else if (++park_count == PARKS_MAX) {
                break;
            }
        } else if (!is_over) {
            break;
        }
    }
    if (remotes->is_starved && remotes->block_bytes < most) {
        remotes->is_starved = false;
        RB_LIST_EACH (struct rb_js_remote_user, remote, &remotes->all, link) {
            if (remote->is_starved) {
                rb_js_remote_wake(remote->stream);
            }
        }
    }
}

void rb_js_reads_stop(struct rb_js_stream *stream)
{
    stream->remote->hot_id = 0;
    RB_LIST_EACH_SAFE (struct loaded_block, block, &stream->remote->blocks, link) {
        discard_block(js_of(stream), block);
    }
}

/* ---- loading ---- */

static const struct rb_js_object *object_with(const struct rb_js_stream *stream, uint64_t seq)
{
    const struct rb_js_objects *const objects = objects_of(stream);
    const uint32_t at = rb_js_objects_find(objects, seq);
    return at < objects->count && objects->listed[at]->entry.first_seq <= seq ? objects->listed[at]
                                                                              : NULL;
}

/* The blocks follow each other in the object. False: memory refused. */
static bool request_blocks(struct rb_js *js, struct loaded_block *const *blocks, uint32_t count,
                           const struct rb_js_object *object)
{
    char path[RB_BUCKET_NAME_MAX];
    const struct rb_js_block_place *const last = &blocks[count - 1]->place;
    const uint32_t offset = blocks[0]->place.offset, len = last->offset + last->bytes - offset;
    if (!rb_budget_take(js->budget, len)) {
        return false;
    }
    struct block_download *const download = rb_alloc(js->budget, sizeof(*download));
    uint8_t *const bytes = download == NULL ? NULL : rb_block_take(len);
    if (bytes == NULL) {
        rb_free(js->budget, download, download == NULL ? 0 : sizeof(*download));
        rb_budget_give(js->budget, len);
        return false;
    }
    *download = (struct block_download){
        .call = { .owner = blocks[0]->stream,
                  .request = { .verb = RB_BUCKET_GET,
                               .bytes = bytes,
                               .offset = offset,
                               .len = len } },
        .block_count = count,
    };
    js->remotes->block_bytes += len;
    for (uint32_t i = 0; i < count; i++) {
        blocks[i]->state = CACHED_LOADS;
        blocks[i]->download = download;
        count_cost(js, blocks[i]);
    }
    rb_js_access_call(access_of(js), &download->call, rb_js_object_path(&object->entry.name, path));
    return true;
}

/* Returns the first of them; NULL: memory refused. */
static struct loaded_block *begin_blocks(struct rb_js_stream *stream,
                                         const struct rb_js_object *object,
                                         const struct rb_js_block_place *places, uint32_t count)
{
    struct rb_js *const js = js_of(stream);
    struct loaded_block *blocks[RUN_BLOCKS_MAX];
    uint32_t made = 0;
    for (; made < count && (blocks[made] = rb_alloc(js->budget, sizeof(**blocks))) != NULL;
         made++) {
        *blocks[made] = (struct loaded_block){ .stream = stream,
                                               .name = without_prefix(&object->entry.name),
                                               .place = places[made],
                                               .needs_key = object->entry.is_encrypted,
                                               .used_ns = js->now_ns,
                                               .unpacked.budget = js->budget };
        rb_list_append(&stream->remote->blocks, &blocks[made]->link);
        rb_list_append(&js->remotes->blocks, &blocks[made]->home_link);
    }
    if (made > 0 && request_blocks(js, blocks, made, object)) {
        return blocks[0];
    }
    while (made > 0) {
        free_block(js, blocks[--made]);
    }
    return NULL;
}

/* Notes where each of the block's records begins. RB_ERR_CORRUPT: one is damaged, or out of order. */
static enum rb_err index_records(struct rb_js *js, struct loaded_block *block)
{
    struct rb_slice rest = block->records;
    uint64_t seq = 0;
    for (block->count = 0; rest.len > 0;) {
        struct rb_message message;
        if (block->count == block->cap && !RB_GROW(js->budget, block->offsets, block->cap, 64)) {
            return RB_ERR_MEMORY;
        }
        block->offsets[block->count++] = (uint32_t)(block->records.len - rest.len);
        if (!rb_js_record_take(&rest, &message) || message.seq <= seq) {
            return RB_ERR_CORRUPT;
        }
        seq = message.seq;
    }
    return RB_OK;
}

enum rb_err rb_js_downloaded_block_open(const struct rb_bucket_request *request,
                                        struct rb_js_stored_block block, struct rb_out *unpacked,
                                        struct rb_slice *ret_content)
{
    if (request->err != RB_OK) {
        return request->err == RB_ERR_MISSING || request->err == RB_ERR_ARCHIVED ? request->err
                                                                                 : RB_ERR_IO;
    }
    const uint64_t at = rb_min(block.offset - request->offset, request->done_len);
    block.bytes = request->bytes + at;
    block.len = (uint32_t)rb_min(block.len, request->done_len - at);
    return rb_js_block_open(&block, unpacked, ret_content);
}

static enum rb_err open_block(struct rb_js *js, struct loaded_block *block)
{
    const struct rb_js_stored_block stored = { .name = &block->name,
                                               .offset = block->place.offset,
                                               .len = block->place.bytes,
                                               .key = rb_js_access_key(access_of(js)),
                                               .needs_key = block->needs_key };
    rb_out_deinit(&block->unpacked);
    const enum rb_err err = rb_js_downloaded_block_open(&block->download->call.request, stored,
                                                        &block->unpacked, &block->records);
    return err == RB_OK ? index_records(js, block) : err;
}

void rb_js_object_report(struct rb_js_stream *stream, const struct rb_js_object *object,
                         uint64_t first_seq, uint64_t last_seq, enum rb_err err)
{
    char path[RB_BUCKET_NAME_MAX];
    stream->remote->unreadable = without_prefix(&object->entry.name);
    stream->remote->unreadable_seq = first_seq;
    stream->remote->unreadable_err = err;
    rb_js_trouble_set(stream, RB_JS_TROUBLE_OBJECT,
                      "messages %" PRIu64 " to %" PRIu64 " cannot be read: object \"%s\" %s",
                      first_seq, last_seq, rb_js_object_path(&object->entry.name, path),
                      rb_js_why_unreadable(err));
}

/* Takes a download that has ended. A block that fails is requested once more at once, and then after a back-off. */
static void take_block(struct rb_js_stream *stream, struct loaded_block *block)
{
    struct rb_js *const js = js_of(stream);
    struct rb_js_remote_user *const remote = stream->remote;
    const struct rb_js_object *const object = object_with(stream, block->place.first_seq);
    const enum rb_err err = open_block(js, block);
    block->used_ns = js->now_ns;
    if (err == RB_OK) {
        block->state = CACHED_READY;
        if (block->unpacked.len > 0) {
            leave_download(js, block);
        }
        count_cost(js, block);
        if (remote->unreadable_seq == block->place.first_seq) {
            rb_js_trouble_clear(stream, RB_JS_TROUBLE_OBJECT);
        }
        return;
    }
    if (object == NULL || !is_same_object(&block->name, object)) {
        discard_block(js, block); /* its readers find the object that has replaced it */
        return;
    }
    leave_download(js, block);
    const bool repeats = block->failures++ == 0 && !is_outage(err);
    if (repeats && request_blocks(js, &block, 1, object)) {
        return;
    }
    block->is_outage = repeats || is_outage(err);
    block->state = err == RB_ERR_CORRUPT && !repeats ? CACHED_DAMAGED : CACHED_FAILED;
    block->retry_ns = js->now_ns + rb_min(block->failures * REMOTE_TICK_NS / 2, RETRY_NS_MAX);
    if (!block->is_outage) {
        const bool is_damaged = err == RB_ERR_CORRUPT;
        rb_js_object_report(stream, object,
                            is_damaged ? block->place.first_seq : object->entry.first_seq,
                            is_damaged ? block->place.last_seq : object->entry.last_seq, err);
    }
}

bool rb_js_reads_step(struct rb_js_stream *stream, bool ticks)
{
    struct rb_js_remote_user *const remote = stream->remote;
    uint32_t count = 0;
    RB_LIST_EACH_SAFE (struct loaded_block, block, &remote->blocks, link) {
        if (block->state == CACHED_LOADS && !block->download->call.in_flight &&
            count++ < OPENED_MAX) {
            take_block(stream, block);
        }
    }
    if (count > 0 || ticks || remote->is_starved) {
        remote->is_starved = false;
        rb_msgremote_wake(stream->store);
    }
    if (ticks && remote->troubles[RB_JS_TROUBLE_OBJECT] != NULL) {
        const struct rb_js_object *const object = object_with(stream, remote->unreadable_seq);
        if (object == NULL || !is_same_object(&remote->unreadable, object)) {
            rb_js_trouble_clear(stream, RB_JS_TROUBLE_OBJECT);
        }
    }
    return count > OPENED_MAX;
}

/* ---- reading ---- */

static struct loaded_block *find_block(const struct rb_js_remote_user *remote, uint64_t seq)
{
    RB_LIST_EACH (struct loaded_block, block, &remote->blocks, link) {
        if (seq >= block->place.first_seq && seq <= block->place.last_seq) {
            return block;
        }
    }
    return NULL;
}

static bool may_read_ahead(const struct rb_js *js, uint64_t more_bytes)
{
    return js->remotes->block_bytes + more_bytes < cache_bytes_of(js) / 4 * 3;
}

/* The first message behind `seq`; 0: it is not remote. */
static uint64_t next_remote(const struct rb_js_stream *stream, uint64_t seq)
{
    seq = rb_msgstore_next(stream->store, seq + 1);
    return seq != 0 && rb_msgremote_has(stream->store, seq) ? seq : 0;
}

/* Begins to load the block of `seq`, and up to `count_max` with those that directly follow it. NULL: it cannot. */
static struct loaded_block *begin_run(struct rb_js_stream *stream, uint64_t seq, uint32_t count_max)
{
    const struct rb_js_object *const object = object_with(stream, seq);
    if (object == NULL) {
        return NULL;
    }
    struct rb_js_block_place places[RUN_BLOCKS_MAX] = { rb_js_block_place_of(&object->entry, seq) };
    uint32_t count = 1;
    for (uint64_t bytes = places[0].bytes; count < count_max; count++) {
        seq = next_remote(stream, places[count - 1].last_seq);
        if (seq == 0 || seq > object->entry.last_seq || find_block(stream->remote, seq) != NULL) {
            break;
        }
        places[count] = rb_js_block_place_of(&object->entry, seq);
        const bool follows = places[count].offset == places[0].offset + bytes;
        bytes += places[count].bytes;
        if (!follows || bytes > RUN_BYTES_MAX || !may_read_ahead(js_of(stream), bytes)) {
            break;
        }
    }
    return begin_blocks(stream, object, places, count);
}

/* A reader has entered the block: requests those behind it, the more the faster that reader is (invariant 4). */
static void read_on(struct rb_js_stream *stream, struct loaded_block *block)
{
    const uint64_t now_ns = js_of(stream)->now_ns;
    block->entered_ns = now_ns;
    const struct loaded_block *before = NULL;
    RB_LIST_EACH (const struct loaded_block, other, &stream->remote->blocks, link) {
        if (other->is_read && other->place.last_seq < block->place.first_seq &&
            (before == NULL || other->place.last_seq > before->place.last_seq)) {
            before = other;
        }
    }
    if (before != NULL && rb_js_messages_within(stream, before->place.last_seq + 1,
                                                block->place.first_seq - 1) == 0) {
        const uint32_t wanted =
            block->state == CACHED_LOADS ? 2 * before->ahead + 2 : before->ahead;
        block->ahead = (uint32_t)rb_min(rb_min(wanted, AHEAD_MAX),
                                        AHEAD_NS / (now_ns - before->entered_ns + 1));
    }
    uint64_t seq = block->place.last_seq;
    for (uint32_t i = 0; i < block->ahead && (seq = next_remote(stream, seq)) != 0; i++) {
        struct loaded_block *next = find_block(stream->remote, seq);
        if (next == NULL && may_read_ahead(js_of(stream), 0)) {
            next = begin_run(stream, seq, block->ahead / AHEAD_REQUESTS);
        }
        if (next == NULL) {
            return;
        }
        next->is_ahead = true;
        seq = next->place.last_seq;
    }
}

static uint64_t seq_at(const struct loaded_block *block, uint32_t at)
{
    return rb_get_le64(block->records.ptr + block->offsets[at]);
}

/* Finds the message with `seq`: as the one after the last that was read, or by a binary search. */
static enum rb_err read_record(struct loaded_block *block, uint64_t seq,
                               struct rb_message *ret_message)
{
    uint32_t low = block->at + 1;
    if (low >= block->count || seq_at(block, low) != seq) {
        low = 0;
        for (uint32_t high = block->count; low < high;) {
            const uint32_t middle = (low + high) / 2;
            if (seq_at(block, middle) < seq) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
    }
    block->is_read = true;
    if (low == block->count || seq_at(block, low) != seq) {
        return RB_ERR_CORRUPT; /* it was damaged when an erasure had its object rewritten */
    }
    block->at = low;
    struct rb_slice rest = rb_slice_of(block->records.ptr + block->offsets[low],
                                       block->records.len - block->offsets[low]);
    return rb_js_record_take(&rest, ret_message) ? RB_OK : RB_ERR_CORRUPT;
}

static void use_block(struct rb_js_stream *stream, struct loaded_block *block)
{
    struct rb_js *const js = js_of(stream);
    if (block->used_ns != js->now_ns || stream->remote->blocks.next != &block->link) {
        block->used_ns = js->now_ns;
        rb_list_remove(&block->link);
        rb_list_prepend(&stream->remote->blocks, &block->link);
        set_parked(js, block, block->is_parked);
    }
}

/* For a reader that cannot have its message now. An inspection gives it up, unless that is for an outage. */
static enum rb_err fail_reader(const struct rb_js *js, enum rb_msgstore_reading reading,
                               bool for_outage)
{
    return js->homes->options.inspects && !for_outage             ? RB_ERR_CORRUPT
           : reading == RB_READS_BATCH || reading == RB_READS_ONE ? RB_ERR_IO
                                                                  : RB_ERR_BUSY;
}

/* Begins to load the block of `seq`, or again the failed `*block`. */
static enum rb_err load_block(struct rb_js_stream *stream, uint64_t seq,
                              enum rb_msgstore_reading reading, struct loaded_block **block)
{
    struct rb_js *const js = js_of(stream);
    const struct rb_js_object *const object = object_with(stream, seq);
    if (object == NULL) {
        return RB_ERR_CORRUPT;
    }
    if (*block != NULL && is_same_object(&(*block)->name, object)) {
        return js->now_ns < (*block)->retry_ns ? fail_reader(js, reading, (*block)->is_outage)
               : request_blocks(js, block, 1, object) ? RB_OK
                                                      : RB_ERR_BUSY;
    }
    if (*block != NULL) {
        discard_block(js, *block);
    }
    if (reading == RB_READS_AHEAD && !may_read_ahead(js, 0)) {
        return RB_ERR_BUSY;
    }
    if (js->remotes->block_bytes >= cache_bytes_of(js)) {
        js->remotes->is_starved = stream->remote->is_starved = true;
        return RB_ERR_BUSY;
    }
    *block = begin_run(stream, seq, 1);
    return *block == NULL ? RB_ERR_BUSY : RB_OK; /* the next tick wakes its reader */
}

enum rb_err rb_js_remote_get(void *owner, uint64_t seq, enum rb_msgstore_reading reading,
                             struct rb_message *ret_message)
{
    struct rb_js_stream *const stream =
        owner == NULL ? NULL : ((struct rb_js_store_owner *)owner)->stream;
    if (stream == NULL) {
        return RB_ERR_CORRUPT;
    }
    if ((reading == RB_READS_ONE || reading == RB_READS_CACHE) &&
        rb_js_hot_get(stream, seq, ret_message)) {
        return RB_OK;
    }
    struct loaded_block *block = find_block(stream->remote, seq);
    if (block == NULL || block->state == CACHED_FAILED) {
        rb_js_remote_review(stream);
        const enum rb_err err =
            reading == RB_READS_CACHE ? RB_ERR_BUSY
            : js_of(stream)->settings->bucket == NULL || !stream->remote->is_used
                ? fail_reader(js_of(stream), reading, false)
                : load_block(stream, seq, reading, &block);
        if (err != RB_OK) {
            return err;
        }
    }
    if (reading == RB_READS_AHEAD) {
        return RB_ERR_BUSY;
    }
    const bool reads_in_order = reading == RB_READS_ON || reading == RB_READS_BATCH ||
                                (reading == RB_READS_CACHE && block->is_ahead);
    if (block->entered_ns == 0 && reads_in_order) {
        read_on(stream, block);
    }
    use_block(stream, block);
    const enum rb_err err = block->state == CACHED_READY     ? read_record(block, seq, ret_message)
                            : block->state == CACHED_DAMAGED ? RB_ERR_CORRUPT
                                                             : RB_ERR_BUSY;
    if (block->is_parked && block->at + 1 >= block->count) {
        set_parked(js_of(stream), block, false); /* its reader has had the last message */
    }
    /* A direct get first asks only the cache. */
    block->is_for_gets |= reading == RB_READS_ONE;
    if (err == RB_OK &&
        (reading == RB_READS_ONE || (block->is_for_gets && block->entered_ns == 0))) {
        rb_js_hot_keep(stream, ret_message);
    }
    return err;
}
