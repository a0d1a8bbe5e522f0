/* bucket.h - the simulated bucket that all servers share (bucket.c), and what it may have (objects.c). */
#pragma once

#include "ringbus/bucket.h"
#include "world.h"

/** A name that a server has asked to write or delete. It is kept when the object is gone. */
struct object {
    char name[RB_BUCKET_NAME_MAX];
    uint8_t *bytes; /* NULL: no write has begun */
    uint32_t len;
    uint64_t put_ns; /* when its last write began */
    bool exists;
    bool was_deleted; /* if it exists, a late write has brought it back */

    /* objects.c */
    struct stream *stream; /* NULL: no write has begun */
    uint32_t deleters;     /* a bit for each server whose present disks have asked to delete it */
    bool is_manifest;
    bool is_orphan;                    /* the disk that knew it is lost */
    bool is_unknown;                   /* and no backup knows it */
    uint16_t at_seq[MESSAGES_MAX + 1]; /* 1 + the number of the message; in a manifest 1; 0: none */
    struct object **named;             /* by a manifest */
    uint32_t named_count, named_cap;
};

/** A request, until it has had its answer and its effect. */
struct flight {
    struct rb_bucket_request *request; /* NULL: it has ended, or was cancelled */
    enum rb_bucket_verb verb;
    struct object *object; /* NULL: a listing, or a mark */
    char mark[RB_BUCKET_NAME_MAX];
    uint32_t host;
    uint64_t term;                 /* of the replica on that host */
    uint64_t effect_ns, answer_ns; /* UINT64_MAX: no effect is to come */
    bool fails;
};

struct bucket {
    struct bucket_driver {
        struct rb_bucket head;
        struct world *world;
        uint32_t host;
        uint64_t failing_ns; /* since when its requests fail; 0: the last one has succeeded */
        uint64_t line_ns;    /* until when uploads occupy its line */
    } drivers[SERVERS_MAX];
    struct object **objects; /* by name */
    struct flight *flights;
    char (*marks)[RB_BUCKET_NAME_MAX]; /* of owners and deletions, by name; they have no content */
    uint32_t mark_count, mark_cap;
    uint32_t bytes_per_s; /* of each server's line; 0: no limit */
    uint32_t object_count, object_cap, flight_count, flight_cap;
    uint32_t down_hosts; /* a bit for each that does not reach it */
    uint32_t fail_permille, delay_ms;
    uint64_t backup_ns; /* of the last backup of a server */
    uint64_t final_ns;  /* writes from before then have landed, and had to be deleted again */
};

/** Adds the name if it is new. */
struct object *bucket_object(struct bucket *bucket, const char *name);

/** Reads the first write of a name. */
void objects_take(struct world *w, struct object *object);
/** The term of the object's stream on a host; 0: it has no replica. */
uint64_t objects_term(const struct world *w, const struct object *object, uint32_t host);
/** Call before a deletion takes effect that a leader of `term` has asked for. */
void objects_check_deletion(struct world *w, const struct object *object, uint64_t term);
