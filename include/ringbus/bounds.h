/* bounds.h - compile-time bounds and how they relate (docs/internals/bounds.md). */
#pragma once

#define RB_SHARDS_MAX 64             /* core/sublist/dests.h */
#define RB_JS_SERVERS_MAX 128u       /* of one JetStream, in all its clusters */
#define RB_PEERS_MAX 64              /* other servers of a cluster */
#define RB_GATEWAYS_MAX 64           /* other clusters of a super-cluster */
#define RB_CONTROL_LINE_DEFAULT 4096 /* bytes of arguments, the verb not counted */
#define RB_SUBJECT_TOKENS_MAX 256    /* tokens of each side of a transform */
#define RB_SEND_SLICES_MAX 64        /* slices in one gathered send */
#define RB_EVENTS_MAX 512            /* transport events taken in one turn */
#define RB_RECV_BYTES 32768          /* size of one receive buffer */
#define RB_RECV_BULK_BYTES 262144    /* the same for a connection that brings large payloads */
#define RB_MAIL_BLOCK_BYTES 65536    /* one block of mail between two shards */
#define RB_MAIL_BLOCKS_MAX 64        /* blocks in flight between two shards */
#define RB_MAIL_BYTES_MAX (4u << 20) /* in these blocks, and of the payloads attached to them */
#define RB_MAIL_QUEUES_MAX 4096      /* queue groups that one record names */
#define RB_MAIL_RECORDS_MAX 32768    /* records that wait for a shard before senders pause */

/** Before CONNECT: payload and pending output of one connection (docs/decisions/0005). */
#define RB_UNKNOWN_PAYLOAD_MAX 4096
#define RB_UNKNOWN_PENDING_MAX 65536
#define RB_UNKNOWN_SUBS_MAX 64
/** Memory beyond 32 KiB each that all unfinished connections of a shard may hold. */
#define RB_UNKNOWN_LARGE_MAX (64 << 20)
