/* jetstream_keys.c - the keys of a node, and the conversion of its homes (jetstream_keys.h).
 *
 *   KEYING_SURVEYS --own homes--> KEYING_SURVEYED --all shards have, and there is room--> KEYING_CONVERTS
 *   --own homes--> KEYING_CONVERTED        from each of them: KEYING_ENDED by a failure or a stop
 *
 * 1. No home is written before the keys are known to fit all of them.
 * 2. No home is opened before all are converted, so streams move only between homes of one form.
 */
#include "server/jetstream/jetstream_keys.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "server/jetstream/jetstream_inside.h"
#include "server/text/text.h"
#include "storage/crypt/convert.h"
#include "storage/crypt/crypt.h"

#define PROGRESS_NS UINT64_C(5000000000)
#define SIMULATED_PIECE_PAGES 64u
#define PATH_BYTES (DIRECTORY_BYTES + 48)

enum keying_phase {
    KEYING_SURVEYS,
    KEYING_SURVEYED,
    KEYING_CONVERTS,
    KEYING_CONVERTED,
    KEYING_ENDED
};

struct keyed_home {
    uint32_t number;
    struct rb_disk *plain, *crypt;
    struct rb_convert *convert; /* NULL: it is done */
};

struct rb_keying {
    struct rb_jetstream *jetstream;
    struct rb_core *core;
    enum keying_phase phase;
    uint64_t progress_ns; /* time of the next line about it */
    uint32_t count;
    struct keyed_home homes[];
};

/* Keys */

static bool encrypts(const struct rb_jetstream *jetstream)
{
    return jetstream->keys.given[RB_SEAL_KEY];
}

bool rb_jetstream_has_keys(const struct rb_jetstream *jetstream)
{
    return encrypts(jetstream) || jetstream->keys.given[RB_SEAL_PREV_KEY];
}

static const char *cipher_name(enum rb_seal_cipher cipher)
{
    return cipher == RB_SEAL_AES ? "AES-GCM" : "ChaCha20-Poly1305";
}

void rb_jetstream_log_cipher(const struct rb_jetstream *jetstream)
{
    if (encrypts(jetstream)) {
        rb_log_inf(jetstream->options.log, "  Encryption:      %s",
                   cipher_name(jetstream->keys.cipher));
    }
}

/* Why the mark of a home rules out the start; NULL: it does not. A server without keys has no
 * survey, and a shard would make its home's directory before it found a wrong key. */
static const char *check_mark(const struct rb_jetstream *jetstream, uint32_t home)
{
    char path[PATH_BYTES];
    uint8_t bytes[RB_DISK_ALIGN];
    struct rb_seal_header header;
    (void)snprintf(path, sizeof(path), "%s/%u/" RB_CONVERT_MARK, jetstream->homes_directory, home);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return NULL; /* the shard reports a directory that cannot be used */
    }
    ssize_t len = read(fd, bytes, sizeof(bytes));
    (void)close(fd);
    if (!rb_jetstream_has_keys(jetstream)) {
        return "the store is encrypted, and there is no `key`; to decrypt the store, give its key "
               "as `prev_key`";
    }
    struct rb_slice mark = rb_slice_of(bytes, len < 0 ? 0 : (size_t)len);
    return rb_convert_refusal(&jetstream->keys,
                              rb_seal_header_find(&jetstream->keys, mark, &header));
}

/* A crash in rb_jetstream_remove_home() leaves a log that no conversion would find. */
static enum rb_err remove_retired(const struct rb_jetstream *jetstream, char *error)
{
    for (uint32_t home = 0; home < RB_SHARDS_MAX; home++) {
        char path[PATH_BYTES];
        (void)snprintf(path, sizeof(path), "%s/.retired-%u", jetstream->directory, home);
        if (!rb_jetstream_remove_tree(path) && errno != ENOENT) {
            (void)snprintf(error, RB_JETSTREAM_ERROR_MAX,
                           "\".retired-%u\" in the storage directory cannot be removed: %s", home,
                           strerror(errno));
            return RB_ERR_IO;
        }
    }
    return RB_OK;
}

enum rb_err rb_jetstream_take_keys(struct rb_jetstream *jetstream,
                                   char error[RB_JETSTREAM_ERROR_MAX])
{
    const struct rb_config_jetstream *config = &jetstream->options.config->jetstream;
    enum rb_seal_cipher cipher = config->cipher == RB_CONFIG_CIPHER_ANY   ? rb_seal_faster_cipher()
                                 : config->cipher == RB_CONFIG_CIPHER_AES ? RB_SEAL_AES
                                                                          : RB_SEAL_CHACHA;
    if ((config->key[0] != '\0' || config->prev_key[0] != '\0') &&
        rb_seal_keys_init(&jetstream->keys, rb_slice_text(config->key),
                          rb_slice_text(config->prev_key), cipher) != RB_OK) {
        (void)snprintf(error, RB_JETSTREAM_ERROR_MAX, "OpenSSL does not offer %s with SHA-256",
                       cipher_name(cipher));
        return RB_ERR_UNSUPPORTED;
    }
    if (jetstream->options.simulated) {
        return RB_OK;
    }
    for (uint32_t home = 0; home < jetstream->home_count; home++) {
        const char *why = check_mark(jetstream, home);
        if (why != NULL) {
            (void)snprintf(error, RB_JETSTREAM_ERROR_MAX, "%s", why);
            return RB_ERR_INVALID;
        }
    }
    return encrypts(jetstream) ? remove_retired(jetstream, error) : RB_OK;
}

/* Conversion */

static void fail_keying(struct rb_keying *keying, const struct keyed_home *home, const char *why)
{
    char text[RB_CONVERT_WHY_MAX + 32];
    (void)snprintf(text, sizeof(text), "home %u: %s", home->number, why);
    rb_jetstream_fail(keying->jetstream, text);
    rb_jetstream_wake_all(keying->jetstream);
    rb_keying_stop(keying);
}

/* True if all homes are in `state`. */
static bool have_reached(struct rb_keying *keying, enum rb_convert_state state)
{
    bool all = true;
    for (uint32_t i = 0; i < keying->count; i++) {
        const struct rb_convert_status *status = rb_convert_status(keying->homes[i].convert);
        if (status->state == RB_CONVERT_FAILED) {
            fail_keying(keying, &keying->homes[i], status->why);
        }
        all &= status->state == state;
    }
    return all;
}

static void log_conversion(struct rb_keying *keying)
{
    char done[RB_BYTES_TEXT_MAX], all[RB_BYTES_TEXT_MAX], text[RB_JETSTREAM_PROGRESS_MAX];
    keying->progress_ns = keying->core->now_ns + PROGRESS_NS;
    for (uint32_t i = 0; i < keying->count; i++) {
        const struct rb_convert_status *status = rb_convert_status(keying->homes[i].convert);
        if (status->file_count > 0) {
            (void)snprintf(text, sizeof(text),
                           "JetStream home %u: %s: %" PRIu64 " of %" PRIu64 " files, %s of %s",
                           keying->homes[i].number,
                           encrypts(keying->jetstream) ? "encrypting" : "decrypting",
                           status->done_count, status->file_count,
                           rb_text_bytes((int64_t)status->done_bytes, done),
                           rb_text_bytes((int64_t)status->bytes, all));
            rb_log_inf(keying->jetstream->options.log, "%s", text);
            rb_jetstream_set_progress(keying->jetstream, text);
        }
    }
}

/* The homes are converted at the same time, and are taken to share one file system. */
static bool has_room(struct rb_keying *keying)
{
    uint64_t needed_bytes = atomic_load(&keying->jetstream->needed_bytes);
    for (uint32_t i = 0; i < keying->count; i++) {
        const struct rb_convert_status *status = rb_convert_status(keying->homes[i].convert);
        char why[160], needed[RB_BYTES_TEXT_MAX], found[RB_BYTES_TEXT_MAX];
        if (status->file_count > 0 && status->free_bytes < needed_bytes) {
            (void)snprintf(why, sizeof(why), "to %s the store, %s must be free on its disk; %s are",
                           encrypts(keying->jetstream) ? "encrypt" : "decrypt",
                           rb_text_bytes((int64_t)needed_bytes, needed),
                           rb_text_bytes((int64_t)status->free_bytes, found));
            fail_keying(keying, &keying->homes[i], why);
            return false;
        }
    }
    return true;
}

static void end_survey(struct rb_keying *keying)
{
    struct rb_jetstream *jetstream = keying->jetstream;
    for (uint32_t i = 0; i < keying->count; i++) {
        atomic_fetch_add(&jetstream->needed_bytes,
                         rb_convert_status(keying->homes[i].convert)->needed_bytes);
    }
    keying->phase = KEYING_SURVEYED;
    rb_jetstream_arrive(jetstream, &jetstream->surveyed_count);
}

static void begin_conversion(struct rb_keying *keying)
{
    keying->phase = KEYING_CONVERTS;
    log_conversion(keying);
    for (uint32_t i = 0; i < keying->count; i++) {
        rb_convert_begin(keying->homes[i].convert);
    }
}

static void end_conversion(struct rb_keying *keying)
{
    log_conversion(keying);
    for (struct keyed_home *home = keying->homes; home < keying->homes + keying->count; home++) {
        rb_convert_destroy(home->convert);
        home->convert = NULL;
        if (!encrypts(keying->jetstream)) {
            rb_disk_destroy(home->crypt);
            home->crypt = NULL;
        }
    }
    keying->phase = KEYING_CONVERTED;
    rb_jetstream_arrive(keying->jetstream, &keying->jetstream->converted_count);
}

bool rb_keying_turn(struct rb_keying *keying)
{
    struct rb_jetstream *jetstream = keying->jetstream;
    bool worked = false;
    for (uint32_t i = 0; i < keying->count; i++) {
        worked |= keying->homes[i].convert != NULL && rb_convert_turn(keying->homes[i].convert);
    }
    if (keying->phase == KEYING_SURVEYS && have_reached(keying, RB_CONVERT_SURVEYED)) {
        end_survey(keying);
    }
    if (keying->phase == KEYING_SURVEYED &&
        atomic_load(&jetstream->surveyed_count) == jetstream->options.shard_count &&
        has_room(keying)) {
        begin_conversion(keying);
    }
    if (keying->phase == KEYING_CONVERTS && have_reached(keying, RB_CONVERT_DONE)) {
        end_conversion(keying);
    }
    if (keying->phase == KEYING_CONVERTS && keying->core->now_ns >= keying->progress_ns) {
        log_conversion(keying);
    }
    return worked;
}

bool rb_keying_done(const struct rb_keying *keying)
{
    return atomic_load(&keying->jetstream->converted_count) ==
           keying->jetstream->options.shard_count;
}

struct rb_disk *rb_keying_disk(const struct rb_keying *keying, uint32_t index)
{
    const struct keyed_home *home = &keying->homes[index];
    return home->crypt != NULL ? home->crypt : home->plain;
}

/* Start and end */

struct rb_keying *rb_keying_create(struct rb_jetstream *jetstream, struct rb_core *core,
                                   uint32_t count)
{
    struct rb_keying *keying = calloc(1, sizeof(*keying) + count * sizeof(keying->homes[0]));
    if (keying != NULL) {
        keying->jetstream = jetstream;
        keying->core = core;
    }
    return keying;
}

enum rb_err rb_keying_add(struct rb_keying *keying, uint32_t number, struct rb_disk *disk)
{
    struct rb_jetstream *jetstream = keying->jetstream;
    struct keyed_home *home = &keying->homes[keying->count++];
    char label[32];
    (void)snprintf(label, sizeof(label), "JetStream home %u", number);
    *home = (struct keyed_home){ .number = number, .plain = disk };
    struct rb_crypt_disk_options crypt = {
        .inner = disk,
        .keys = &jetstream->keys,
        .env = keying->core->env,
        .log = jetstream->options.log,
        .label = label,
        .piece_pages = jetstream->options.simulated ? SIMULATED_PIECE_PAGES : 0,
    };
    enum rb_err err = rb_crypt_disk_create(&crypt, &home->crypt);
    struct rb_convert_options convert = {
        .plain = disk, .crypt = home->crypt, .keys = crypt.keys, .env = crypt.env
    };
    return err == RB_OK ? rb_convert_create(&convert, &home->convert) : err;
}

void rb_keying_stop(struct rb_keying *keying)
{
    for (uint32_t i = 0; keying != NULL && i < keying->count; i++) {
        keying->phase = KEYING_ENDED;
        if (keying->homes[i].convert != NULL) {
            rb_convert_stop(keying->homes[i].convert);
        }
    }
}

bool rb_keying_idle(const struct rb_keying *keying)
{
    bool idle = true;
    for (uint32_t i = 0; keying != NULL && i < keying->count; i++) {
        const struct rb_convert *convert = keying->homes[i].convert;
        idle &= convert == NULL || rb_convert_status(convert)->state >= RB_CONVERT_DONE;
    }
    return idle;
}

void rb_keying_forget(struct rb_keying *keying)
{
    for (uint32_t i = 0; keying != NULL && i < keying->count; i++) {
        if (keying->homes[i].crypt != NULL) {
            rb_crypt_disk_forget(keying->homes[i].crypt);
        }
    }
}

void rb_keying_destroy(struct rb_keying *keying)
{
    for (uint32_t i = 0; keying != NULL && i < keying->count; i++) {
        if (keying->homes[i].crypt != NULL) {
            rb_disk_destroy(keying->homes[i].crypt);
        }
        rb_convert_destroy(keying->homes[i].convert);
    }
    free(keying);
}
