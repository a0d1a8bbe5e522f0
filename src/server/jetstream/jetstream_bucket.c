/* jetstream_bucket.c - from the object_storage block to its driver. */
#include "server/jetstream/jetstream_bucket.h"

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
                                      .credentials = &block->credentials,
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
