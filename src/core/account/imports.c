/* imports.c - makes an account's imports from its policy, one at a time, and compares imports and
 * mappings of two policies. */
#include "core/account/account_inside.h"

#include "proto/subject.h"
#include "proto/transform.h"
#include "ringbus/check.h"

#define ARENA_BYTES 4096

static struct rb_slice join(struct rb_arena *arena, struct rb_slice prefix, struct rb_slice subject)
{
    uint8_t *out = rb_arena_take(arena, prefix.len + 1 + subject.len);
    if (out == NULL) {
        return (struct rb_slice){ NULL, 0 };
    }
    struct rb_writer writer = rb_writer_over(out, prefix.len + 1 + subject.len);
    rb_write_slice(&writer, prefix);
    if (prefix.len > 0 && prefix.ptr[prefix.len - 1] != '.') {
        rb_write_u8(&writer, '.');
    }
    rb_write_slice(&writer, subject);
    return rb_slice_of(out, rb_writer_len(&writer));
}

/* Turns "a.$1.b" or "a.{{wildcard(1)}}.b" into the pattern that matches the results: "a.*.b". */
static struct rb_slice pattern_of(struct rb_arena *arena, struct rb_slice destination)
{
    uint8_t *out = rb_arena_take(arena, destination.len + 1);
    if (out == NULL) {
        return (struct rb_slice){ NULL, 0 };
    }
    struct rb_writer writer = rb_writer_over(out, destination.len + 1);
    struct rb_tokens tokens = rb_tokens_over(destination);
    for (struct rb_slice token; rb_tokens_next(&tokens, &token);) {
        if (rb_writer_len(&writer) > 0) {
            rb_write_u8(&writer, '.');
        }
        bool function =
            rb_slice_starts(token, RB_S("{{")) ||
            (token.len > 1 && token.ptr[0] == '$' && token.ptr[1] >= '0' && token.ptr[1] <= '9');
        rb_write_slice(&writer, function ? RB_S("*") : token);
    }
    return rb_slice_of(out, rb_writer_len(&writer));
}

static struct rb_slice numbered(struct rb_arena *arena, struct rb_slice pattern)
{
    size_t cap = pattern.len + 4 * (size_t)rb_subject_token_count(pattern) + 1;
    uint8_t *out = rb_arena_take(arena, cap);
    return out == NULL ? (struct rb_slice){ NULL, 0 }
                       : rb_slice_of(out, rb_transform_number(pattern, out, cap));
}

static enum rb_err add_stream(struct rb_imports *imports, const struct rb_import *import,
                              uint32_t from)
{
    char error[RB_TRANSFORM_ERROR_MAX];
    const struct rb_slice none = { NULL, 0 };
    struct rb_stream_import *stream = &imports->streams[imports->stream_count];
    bool renamed = import->to.len > 0 || import->prefix.len > 0;
    *stream = (struct rb_stream_import){
        .from = from,
        .subject = join(imports->arena, none, import->subject),
        .local = import->to.len > 0 ? join(imports->arena, none, import->to)
                                    : join(imports->arena, import->prefix, import->subject),
        .fixed = renamed && !rb_subject_has_wildcard(import->subject),
        .allow_trace = import->allow_trace,
    };
    if (stream->subject.ptr == NULL || stream->local.ptr == NULL) {
        return RB_ERR_MEMORY;
    }
    if (stream->fixed || rb_slice_equal(stream->local, stream->subject)) {
        imports->stream_count++;
        return RB_OK;
    }
    struct rb_slice destination = numbered(imports->arena, stream->local);
    stream->local = pattern_of(imports->arena, stream->local);
    enum rb_err err = stream->local.ptr == NULL || destination.ptr == NULL
                          ? RB_ERR_MEMORY
                          : rb_transform_create(RB_TRANSFORM_IMPORT, import->subject, destination,
                                                &stream->into, error);
    if (err == RB_OK) {
        err = rb_transform_reverse(stream->into, &stream->back);
    }
    if (err != RB_OK) {
        rb_transform_destroy(stream->into);
        return err;
    }
    imports->stream_count++;
    return RB_OK;
}

/* Compiles the transform from the importer's subject to the exporter's, which has wildcards. They
 * are numbered on the importer's side, so the opposite transform is made first and reversed. */
static enum rb_err make_way(struct rb_arena *arena, const struct rb_import *import,
                            struct rb_transform **ret_into)
{
    char error[RB_TRANSFORM_ERROR_MAX];
    struct rb_slice destination = numbered(arena, import->to);
    struct rb_transform *out;
    if (destination.ptr == NULL) {
        return RB_ERR_MEMORY;
    }
    enum rb_err err =
        rb_transform_create(RB_TRANSFORM_IMPORT, import->subject, destination, &out, error);
    if (err == RB_OK) {
        err = rb_transform_reverse(out, ret_into);
        rb_transform_destroy(out);
    }
    return err;
}

const struct rb_export *rb_service_export(const struct rb_policy_account *exporter,
                                          struct rb_slice subject)
{
    const struct rb_export *found = NULL;
    for (uint32_t i = 0; i < exporter->export_count; i++) {
        const struct rb_export *exported = &exporter->exports[i];
        if (!exported->service) {
            continue;
        }
        if (rb_slice_equal(exported->subject, subject)) {
            return exported;
        }
        if (found == NULL && rb_subject_subset(subject, exported->subject)) {
            found = exported;
        }
    }
    return found;
}

/* Finds the export of an import. The configuration's loader has checked that it exists: each shard
 * need not. */
static const struct rb_export *export_of(const struct rb_policy_account *exporter,
                                         const struct rb_import *import)
{
    return import->exported > 0 ? &exporter->exports[import->exported - 1]
                                : rb_service_export(exporter, import->subject);
}

static enum rb_err add_service(struct rb_account *account, struct rb_imports *imports,
                               const struct rb_import *import,
                               const struct rb_policy_account *exporter, uint32_t round)
{
    struct rb_service_import *service = &imports->services[imports->service_count];
    *service = (struct rb_service_import){ .to = exporter->id, .policy = import, .round = round };
    struct rb_slice local = import->to.len > 0 ? import->to : import->subject;
    enum rb_err err = RB_OK;
    if (!rb_subject_has_wildcard(import->subject)) {
        service->fixed = true;
    } else if (!rb_slice_equal(local, import->subject)) {
        local = pattern_of(imports->arena, import->to);
        err = local.ptr == NULL ? RB_ERR_MEMORY : make_way(imports->arena, import, &service->into);
    }
    if (err != RB_OK) {
        return err;
    }
    service->exported = export_of(exporter, import);
    service->internal = (struct rb_internal_sub){
        .take = account->core->take_request, .ctx = service, .local = true, .traces = true
    };
    err = rb_account_listen(account, local, &service->internal);
    if (err != RB_OK) {
        rb_transform_destroy(service->into);
        return err;
    }
    imports->service_count++;
    return RB_OK;
}

enum rb_err rb_imports_begin(const struct rb_policy_account *own, struct rb_imports *ret_imports)
{
    *ret_imports = (struct rb_imports){ 0 };
    if (own->import_count == 0) {
        return RB_OK;
    }
    enum rb_err err = rb_arena_create(ARENA_BYTES, &ret_imports->arena);
    if (err != RB_OK) {
        return err;
    }
    uint32_t service_count = 0;
    for (uint32_t i = 0; i < own->import_count; i++) {
        service_count += own->imports[i].service ? 1 : 0;
    }
    uint32_t stream_count = own->import_count - service_count;
    ret_imports->streams =
        rb_arena_take(ret_imports->arena, (stream_count + 1) * sizeof(struct rb_stream_import));
    ret_imports->services =
        rb_arena_take(ret_imports->arena, (service_count + 1) * sizeof(struct rb_service_import));
    return ret_imports->streams == NULL || ret_imports->services == NULL ? RB_ERR_MEMORY : RB_OK;
}

enum rb_err rb_imports_add(struct rb_account *account, struct rb_imports *imports,
                           const struct rb_import *import, uint32_t round)
{
    const struct rb_policy_account *exporter = &account->source->accounts[import->account];
    return import->service ? add_service(account, imports, import, exporter, round)
                           : add_stream(imports, import, exporter->id);
}

bool rb_imports_drop(struct rb_account *account, struct rb_imports *imports, uint32_t *steps)
{
    for (; imports->service_count > 0 && *steps > 0; --*steps) {
        struct rb_service_import *service = &imports->services[--imports->service_count];
        rb_account_unlisten(account, &service->internal);
        rb_transform_destroy(service->into);
    }
    for (; imports->stream_count > 0 && *steps > 0; --*steps) {
        struct rb_stream_import *stream = &imports->streams[--imports->stream_count];
        rb_transform_destroy(stream->into);
        rb_transform_destroy(stream->back);
    }
    if (imports->service_count + imports->stream_count > 0) {
        return false;
    }
    if (imports->arena != NULL) {
        rb_arena_destroy(imports->arena);
    }
    *imports = (struct rb_imports){ 0 };
    return true;
}

bool rb_imports_same(const struct rb_policy *before, const struct rb_policy_account *was,
                     const struct rb_policy *policy, const struct rb_policy_account *own)
{
    bool same = was->import_count == own->import_count;
    for (uint32_t i = 0; i < own->import_count && same; i++) {
        const struct rb_import *a = &was->imports[i], *b = &own->imports[i];
        same = a->service == b->service &&
               before->accounts[a->account].id == policy->accounts[b->account].id &&
               rb_slice_equal(a->subject, b->subject) && rb_slice_equal(a->to, b->to) &&
               rb_slice_equal(a->prefix, b->prefix);
    }
    return same;
}

static bool same_mapping(const struct rb_mapping *a, const struct rb_mapping *b)
{
    bool same = a->target_count == b->target_count && rb_slice_equal(a->source, b->source);
    for (uint32_t i = 0; i < b->target_count && same; i++) {
        same = a->targets[i].weight == b->targets[i].weight &&
               rb_slice_equal(a->targets[i].subject, b->targets[i].subject) &&
               rb_slice_equal(a->targets[i].cluster, b->targets[i].cluster);
    }
    return same;
}

bool rb_mappings_same(const struct rb_policy_account *was, const struct rb_policy_account *own)
{
    bool same = was->mapping_count == own->mapping_count;
    for (uint32_t i = 0; i < own->mapping_count && same; i++) {
        same = same_mapping(&was->mappings[i], &own->mappings[i]);
    }
    return same;
}

void rb_imports_turn(struct rb_account *account)
{
    uint32_t service_at = 0, stream_at = 0;
    for (uint32_t i = 0; i < account->policy->import_count; i++) {
        const struct rb_import *import = &account->policy->imports[i];
        if (!import->service) {
            account->imports.streams[stream_at++].allow_trace = import->allow_trace;
        } else {
            struct rb_service_import *service = &account->imports.services[service_at++];
            service->policy = import;
            service->exported = export_of(&account->source->accounts[import->account], import);
        }
    }
}
