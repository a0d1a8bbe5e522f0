/* exchange.c - servers fetch each other's manifests, from home 0 to home 0. Notes may be lost, so the asker repeats.
 *
 *   kind (1), offset (8), length of the manifest (8), and of a PIECE its bytes from that offset on
 *
 * When a server has ended its take-over, it answers ASK_COUNT with a COUNT, whose offset is the number of differences.
 *
 * A server without a store of nats-server has the manifest "{}". One that is still reading its replicas is silent.
 */
#include "js/meta/meta.h"
#include "js/takeover/takeover_inside.h"

#define ASK_NS UINT64_C(200000000)
#define DECLINED_NS UINT64_C(2000000000)
#define PIECE_BYTES (128u << 10)
#define MANIFEST_BYTES_MAX (UINT64_C(1) << 30)

enum exchange_kind { ASK = 1, PIECE, DECLINE, ASK_COUNT, COUNT };

struct rb_js_fetch {
    uint64_t node, total_bytes;
    struct rb_out text;
    bool whole, progressed;
};

static void send(struct rb_js *js, uint64_t node, enum exchange_kind kind, uint64_t offset,
                 uint64_t total_bytes, struct rb_slice bytes)
{
    struct rb_out note = { .budget = js->budget };
    uint8_t head[17];
    struct rb_writer writer = rb_writer_over(head, sizeof(head));
    rb_write_u8(&writer, (uint8_t)kind);
    rb_write_u64(&writer, offset);
    rb_write_u64(&writer, total_bytes);
    rb_out_put(&note, rb_slice_of(head, sizeof(head)));
    rb_out_put(&note, bytes);
    if (!note.failed) {
        (void)rb_js_note_send(js, node, 0, RB_JS_NOTE_TAKEOVER, rb_out_slice(&note));
    }
    rb_out_deinit(&note);
}

static void answer(struct rb_js *js, uint64_t node, uint64_t offset)
{
    struct rb_js_takeover *takeover = js->homes->takeover;
    struct rb_slice manifest = RB_S("{}");
    if (takeover != NULL && takeover->phase == RB_JS_TAKEOVER_DECLINED) {
        send(js, node, DECLINE, 0, 0, RB_S(""));
        return;
    }
    if (takeover != NULL) { /* the text stays as it is, once it is there */
        pthread_mutex_lock(&takeover->lock);
        manifest = rb_slice_of(takeover->manifest, takeover->manifest_len);
        takeover->wanted = true;
        pthread_cond_broadcast(&takeover->changed);
        pthread_mutex_unlock(&takeover->lock);
    }
    if (manifest.len > 0) {
        offset = offset < manifest.len ? offset : 0;
        const size_t len =
            manifest.len - offset < PIECE_BYTES ? manifest.len - offset : PIECE_BYTES;
        send(js, node, PIECE, offset, manifest.len, rb_slice_of(manifest.ptr + offset, len));
    }
}

static void answer_count(struct rb_js *js, uint64_t node)
{
    const uint64_t told = js->homes->takeover == NULL ? 1 : js->homes->takeover->told_count;
    if (told > 0) {
        send(js, node, COUNT, told - 1, 0, RB_S(""));
    }
}

static void take_count(struct rb_js_takeover *takeover, const char *server, uint64_t count)
{
    char id[RB_NATSSTORE_ID_LEN + 1];
    (void)rb_js_short_hash(rb_slice_text(server), id);
    pthread_mutex_lock(&takeover->lock);
    (void)json_object_set_new_nocheck(takeover->counts, id, json_integer((json_int_t)count));
    pthread_cond_broadcast(&takeover->changed);
    pthread_mutex_unlock(&takeover->lock);
}

static struct rb_js_fetch *fetch_of(struct rb_js *js, uint64_t node)
{
    struct rb_js_taking *taking = js->taking;
    for (uint32_t i = 0; i < taking->fetch_count; i++) {
        if (taking->fetches[i].node == node) {
            return &taking->fetches[i];
        }
    }
    if (taking->fetch_count == taking->fetch_cap &&
        !RB_GROW(js->budget, taking->fetches, taking->fetch_cap, 8)) {
        return NULL;
    }
    taking->fetches[taking->fetch_count] = (struct rb_js_fetch){ .node = node };
    return &taking->fetches[taking->fetch_count++];
}

static void take_piece(struct rb_js *js, const struct rb_js_server *server, uint64_t offset,
                       uint64_t total_bytes, struct rb_slice bytes)
{
    struct rb_js_takeover *takeover = js->taking->takeover;
    struct rb_js_fetch *fetch = fetch_of(js, server->number);
    if (fetch == NULL || fetch->whole || total_bytes > MANIFEST_BYTES_MAX) {
        return;
    }
    if (total_bytes != fetch->total_bytes || fetch->text.failed) {
        rb_out_deinit(&fetch->text);
        fetch->total_bytes = total_bytes;
    }
    if (offset != fetch->text.len || bytes.len == 0 || bytes.len > total_bytes - offset) {
        return;
    }
    rb_out_put(&fetch->text, bytes);
    fetch->progressed = true;
    if (fetch->text.len < total_bytes) {
        send(js, fetch->node, ASK, fetch->text.len, 0, RB_S(""));
        return;
    }
    json_t *text = json_stringn_nocheck((const char *)fetch->text.bytes, fetch->text.len);
    rb_out_deinit(&fetch->text);
    pthread_mutex_lock(&takeover->lock);
    fetch->whole = json_object_set_new_nocheck(takeover->received, server->name, text) == 0;
    pthread_cond_broadcast(&takeover->changed);
    pthread_mutex_unlock(&takeover->lock);
}

/* The cluster has streams and serves them, so this server must not hold up its requests meanwhile. */
static void set_declining(struct rb_js *js, const char *server)
{
    struct rb_js_takeover *takeover = js->taking->takeover;
    js->taking->declined_ns = server[0] == '\0' ? 0 : js->now_ns;
    pthread_mutex_lock(&takeover->lock);
    RB_NATSSTORE_PRINT(takeover->declining, "%s", server);
    if (takeover->phase == RB_JS_TAKEOVER_EXCHANGES) {
        js->homes->takes_over = server[0] == '\0';
    }
    pthread_mutex_unlock(&takeover->lock);
}

void rb_js_takeover_note(struct rb_js *js, struct rb_home_id from, struct rb_slice body)
{
    struct rb_reader reader = rb_reader_over(body);
    const uint8_t kind = rb_read_u8(&reader);
    const uint64_t offset = rb_read_u64(&reader), total_bytes = rb_read_u64(&reader);
    if (!rb_reader_ok(&reader) || js->meta == NULL || js->options.home != 0) {
        return;
    }
    const struct rb_js_server *server = rb_js_server_numbered(rb_js_meta_servers(js), from.node);
    const bool fetches = server != NULL && js->taking != NULL &&
                         js->taking->takeover->phase == RB_JS_TAKEOVER_EXCHANGES;
    if (kind == ASK) {
        answer(js, from.node, offset);
    } else if (kind == PIECE && fetches) {
        take_piece(js, server, offset, total_bytes, rb_reader_rest(&reader));
    } else if (kind == DECLINE && fetches) {
        set_declining(js, server->name);
    } else if (kind == ASK_COUNT) {
        answer_count(js, from.node);
    } else if (kind == COUNT && server != NULL && js->taking != NULL) {
        take_count(js->taking->takeover, server->name, offset);
    }
}

void rb_js_exchange_turn(struct rb_js *js)
{
    struct rb_js_taking *taking = js->taking;
    if (js->options.home != 0) {
        return;
    }
    if (js->now_ns >= taking->ask_ns) {
        const struct rb_js_servers *servers = rb_js_meta_servers(js);
        taking->ask_ns = js->now_ns + ASK_NS;
        for (uint32_t i = 1; i < servers->count; i++) {
            struct rb_js_fetch *fetch =
                servers->items[i].online ? fetch_of(js, servers->items[i].number) : NULL;
            if (fetch != NULL && taking->takeover->awaits) {
                send(js, fetch->node, ASK_COUNT, 0, 0, RB_S(""));
            } else if (fetch != NULL && !fetch->whole && !fetch->progressed) {
                send(js, fetch->node, ASK, fetch->text.len, 0, RB_S(""));
            } else if (fetch != NULL) {
                fetch->progressed = false;
            }
        }
        if (taking->declined_ns != 0 && js->now_ns > taking->declined_ns + DECLINED_NS) {
            set_declining(js, "");
        }
    }
    taking->due_ns = taking->ask_ns;
}

void rb_js_exchange_end(struct rb_js *js)
{
    struct rb_js_taking *taking = js->taking;
    for (uint32_t i = 0; i < taking->fetch_count; i++) {
        rb_out_deinit(&taking->fetches[i].text);
    }
    rb_free(js->budget, taking->fetches, taking->fetch_cap * sizeof(*taking->fetches));
}
