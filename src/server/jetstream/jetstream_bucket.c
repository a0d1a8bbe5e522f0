/* jetstream_bucket.c - from the object_storage block to its driver, also for offline tools. */
#include "server/jetstream/jetstream_bucket.h"

#include "base/ascii.h"
#include "base/number.h"
#include "base/typed.h"

enum rb_err rb_jetstream_open_bucket(const struct rb_jetstream_bucket_options *options,
                                     struct rb_bucket **ret_bucket,
                                     char error[RB_JETSTREAM_ERROR_MAX])
{
    const struct rb_config_bucket *const block = options->config->lists->bucket;
    if (block == NULL) {
        *ret_bucket = NULL;
        return RB_OK;
    }
    const struct rb_s3_options s3 = { .tls = block->tls,
                                      .host = block->host,
                                      .bucket = block->name,
                                      .region = block->region,
                                      .virtual_hosted = block->virtual_hosted,
                                      .ca_file = block->ca_file,
                                      .prefix = block->prefix,
                                      .key = block->key,
                                      .source = &block->source,
                                      .proxy = block->proxy,
                                      .storage_class = block->storage_class,
                                      .encryption = block->encryption,
                                      .kms_key = block->kms_key,
                                      .checks = options->checks,
                                      .log = options->log,
                                      .wake = options->wake,
                                      .ctx = options->ctx };
    const enum rb_err err = rb_s3_create(&s3, ret_bucket);
    if (err != RB_OK) {
        (void)snprintf(error, RB_JETSTREAM_ERROR_MAX, "object_storage: %s",
                       err == RB_ERR_UNSUPPORTED ? rb_s3_load() : rb_err_text(err));
    }
    return err;
}

static void wake_tool(void *ctx, uint32_t)
{
    (void)sem_post(&((struct rb_jetstream_access *)ctx)->woken);
}

bool rb_jetstream_access_open(const struct rb_config *config, struct rb_log *log,
                              struct rb_jetstream_access *ret_own,
                              char error[RB_JETSTREAM_ERROR_MAX])
{
    const struct rb_jetstream_bucket_options options = {
        .config = config, .log = log, .wake = wake_tool, .ctx = ret_own
    };
    *ret_own = (struct rb_jetstream_access){ .error = error };
    rb_list_init(&ret_own->access.calls);
    (void)sem_init(&ret_own->woken, 0, 0);
    if (config->lists->bucket == nullptr) {
        (void)snprintf(error, RB_JETSTREAM_ERROR_MAX,
                       "the bucket needs a configuration with object_storage: give it with -c");
        return false;
    }
    return rb_jetstream_open_bucket(&options, &ret_own->access.bucket, error) == RB_OK;
}

void rb_jetstream_access_close(struct rb_jetstream_access *own)
{
    rb_s3_destroy(own->access.bucket);
    (void)sem_destroy(&own->woken);
}

bool rb_jetstream_access_goes_on(struct rb_jetstream_access *own, enum rb_err err)
{
    while (err == RB_ERR_BUSY && !rb_js_access_poll(&own->access)) {
        (void)sem_wait(&own->woken);
    }
    if (err == RB_ERR_IO || err == RB_ERR_MEMORY) {
        (void)snprintf(own->error, RB_JETSTREAM_ERROR_MAX, "object_storage: %s",
                       err == RB_ERR_IO ? own->access.why : rb_err_text(err));
    }
    return err == RB_ERR_BUSY || err == RB_ERR_FULL;
}

bool rb_jetstream_take_inventory(struct rb_jetstream_access *own, struct rb_js_inventory *inventory)
{
    enum rb_err err;
    do {
        err = rb_js_inventory_step(&own->access, inventory);
    } while (rb_jetstream_access_goes_on(own, err));
    return err == RB_OK;
}

bool rb_jetstream_access_name(const struct rb_jetstream_access *own, const char *text,
                              struct rb_js_object_name *ret_name)
{
    const struct rb_slice bare = rb_typed_bare(rb_slice_text(text));
    *ret_name = (struct rb_js_object_name){};
    if (bare.len == 16
            ? rb_hex_u64((const char *)bare.ptr, &ret_name->history) && ret_name->history != 0
            : rb_js_object_name_of(bare, ret_name) && ret_name->is_manifest) {
        return true;
    }
    (void)snprintf(
        own->error, RB_JETSTREAM_ERROR_MAX,
        "\"%.320s\" is not the name of a manifest, nor a history as --bucket list shows it", text);
    return false;
}
