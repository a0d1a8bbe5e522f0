/* error_codes.h - the errors that the $JS.API answers with. Numbers and texts are nats-server's:
 * clients match on them. The caller's text replaces a {placeholder}; a text has at most two. */
#pragma once

/* clang-format off */
#define RB_JS_ERRORS(X) /* err_code, name, status, text */ \
    X(10002, ACCOUNT_RESOURCES, 400, "resource limits exceeded for account") \
    X(10003, BAD_REQUEST, 400, "bad request") \
    X(10005, NO_PEERS, 400, "{err}") \
    X(10008, UNAVAILABLE, 503, "JetStream system temporarily unavailable") \
    X(10009, CLUSTER_CANNOT, 500, "JetStream cluster can not handle request") \
    X(10010, NEEDS_CLUSTER, 503, "JetStream clustering support required") \
    X(10012, CONSUMER_CREATE, 500, "{err}") \
    X(10013, CONSUMER_NAME_IN_USE, 400, "consumer name already in use") \
    X(10014, NO_CONSUMER, 404, "consumer not found") \
    X(10015, DELIVER_SUBJECT, 400, "deliver subject not valid") \
    X(10017, CONSUMER_NAME_MISMATCH, 400, \
      "consumer name in subject does not match durable name in request") \
    X(10018, DURABLE_NAME_MISSING, 400, \
      "consumer expected to be durable but a durable name was not set") \
    X(10020, EPHEMERAL_WITH_NAME, 400, \
      "consumer expected to be ephemeral but a durable name was set in request") \
    X(10021, API_PREFIX_OVERLAP, 400, \
      "stream external api prefix {prefix} must not overlap with {subject}") \
    X(10022, DELIVER_PREFIX_OVERLAP, 400, \
      "stream external delivery prefix {prefix} overlaps with stream subject {subject}") \
    X(10023, RESOURCES, 503, "insufficient resources") \
    X(10024, DELIVER_PREFIX_WILDCARD, 400, \
      "stream external delivery prefix {prefix} must not contain wildcards") \
    X(10025, JSON, 400, "invalid JSON: {err}") \
    X(10026, MAX_CONSUMERS, 400, "maximum consumers limit reached") \
    X(10027, MAX_STREAMS, 400, "maximum number of streams reached") \
    X(10028, MEMORY, 500, "insufficient memory resources available") \
    X(10029, MIRROR_SETUP, 500, "{err}") \
    X(10030, MIRROR_MSG_SIZE, 400, "stream mirror must have max message size >= source") \
    X(10031, MIRROR_WITH_SOURCES, 400, "stream mirrors can not also contain other sources") \
    X(10034, MIRROR_WITH_SUBJECTS, 400, "stream mirrors can not contain subjects") \
    X(10035, NO_ACCOUNT, 503, "account not found") \
    X(10037, NO_MESSAGE, 404, "no message found") \
    X(10038, NOT_EMPTY, 400, "expected an empty request payload") \
    X(10039, NOT_ENABLED, 503, "JetStream not enabled for account") \
    X(10040, NOT_A_PEER, 400, "peer not a member") \
    X(10043, NO_SEQUENCE, 400, "sequence {seq} not found") \
    X(10044, NOT_A_MEMBER, 400, "server is not a member of the cluster") \
    X(10045, SOURCE_SETUP, 500, "{err}") \
    X(10046, SOURCE_MSG_SIZE, 400, "stream source must have max message size >= target") \
    X(10047, STORAGE, 500, "insufficient storage resources available") \
    X(10049, STREAM_CREATE, 500, "{err}") \
    X(10050, STREAM_DELETE, 500, "{err}") \
    X(10051, STREAM, 500, "{err}") \
    X(10052, STREAM_CONFIG, 500, "{err}") \
    X(10054, MSG_SIZE, 400, "message size exceeds maximum allowed") \
    X(10055, MIRROR_UPDATE, 400, "stream mirror configuration can not be updated") \
    X(10056, STREAM_NAME_MISMATCH, 400, "stream name in subject does not match request") \
    X(10057, MSG_DELETE, 500, "{err}") \
    X(10058, STREAM_NAME_IN_USE, 400, "stream name already in use with a different configuration") \
    X(10059, NO_STREAM, 404, "stream not found") \
    X(10060, WRONG_STREAM, 400, "expected stream does not match") \
    X(10062, RESTORE, 500, "restore failed: {err}") \
    X(10064, BACKUP, 500, "snapshot failed: {err}") \
    X(10065, SUBJECT_OVERLAP, 400, "subjects overlap with an existing stream") \
    X(10069, STREAM_UPDATE, 500, "{err}") \
    X(10070, WRONG_LAST_ID, 400, "wrong last msg ID: {id}") \
    X(10071, WRONG_LAST_SEQ, 400, "wrong last sequence: {seq}") \
    X(10074, REPLICAS_NEED_CLUSTER, 500, "replicas > 1 not supported in non-clustered mode") \
    X(10075, PEER_REMAP, 503, "peer remap failed") \
    X(10077, STORE, 503, "{err}") \
    X(10079, DELIVER_WILDCARD, 400, "consumer deliver subject has wildcards") \
    X(10080, PUSH_MAX_WAITING, 400, "consumer in push mode can not set max waiting") \
    X(10081, DELIVER_CYCLE, 400, "consumer deliver subject forms a cycle") \
    X(10082, MAX_PENDING_NEEDS_ACK, 400, "consumer requires ack policy for max ack pending") \
    X(10083, HEARTBEAT_SHORT, 400, "consumer idle heartbeat needs to be >= 100ms") \
    X(10084, PULL_NEEDS_ACK, 400, \
      "consumer in pull mode requires explicit ack policy on workqueue stream") \
    X(10086, PULL_RATE_LIMIT, 400, "consumer in pull mode can not have rate limit set") \
    X(10088, HEARTBEAT_NEEDS_PUSH, 400, "consumer idle heartbeat requires a push based consumer") \
    X(10089, FLOW_NEEDS_PUSH, 400, "consumer flow control requires a push based consumer") \
    X(10090, DIRECT_NEEDS_PUSH, 400, "consumer direct requires a push based consumer") \
    X(10091, DIRECT_NEEDS_EPHEMERAL, 400, "consumer direct requires an ephemeral consumer") \
    X(10094, DELIVER_POLICY, 400, "{err}") \
    X(10095, SAMPLING, 400, "failed to parse consumer sampling configuration: {err}") \
    X(10097, HEADER_SIZE, 400, "header size exceeds maximum allowed of 64k") \
    X(10098, WORKQUEUE_ACK, 400, "workqueue stream requires explicit ack") \
    X(10099, WORKQUEUE_UNFILTERED, 400, \
      "multiple non-filtered consumers not allowed on workqueue stream") \
    X(10100, WORKQUEUE_OVERLAP, 400, "filtered consumer not unique on workqueue stream") \
    X(10101, WORKQUEUE_DELIVER_ALL, 400, "consumer must be deliver all on workqueue stream") \
    X(10102, CONSUMER_NAME_LONG, 400, "consumer name is too long, maximum allowed is {max}") \
    X(10107, DESCRIPTION_LONG, 400, "consumer description is too long, maximum allowed is {max}") \
    X(10108, FLOW_NEEDS_HEARTBEAT, 400, "consumer with flow control also needs heartbeats") \
    X(10109, SEALED, 400, "invalid operation on sealed stream") \
    X(10110, PURGE, 500, "{err}") \
    X(10111, ROLLUP, 500, "{err}") \
    X(10112, PUSH_SUBJECT, 400, "invalid push consumer deliver subject") \
    X(10113, MAX_BYTES_REQUIRED, 400, "account requires a stream config to have max bytes set") \
    X(10115, EXPIRES_SHORT, 400, "consumer max request expires needs to be >= 1ms") \
    X(10116, BACKOFF_COUNT, 400, "max deliver is required to be > length of backoff values") \
    X(10118, STREAM_OFFLINE, 500, "stream is offline") \
    X(10119, CONSUMER_OFFLINE, 500, "consumer is offline") \
    X(10120, NO_LIMITS, 400, "no JetStream default or applicable tiered limit present") \
    X(10121, MAX_PENDING_LIMIT, 400, "consumer max ack pending exceeds system limit of {limit}") \
    X(10122, MAX_BYTES_LIMIT, 400, "stream max bytes exceeds account limit max stream bytes") \
    X(10123, MOVE_AND_SCALE, 400, "can not move and scale a stream in a single update") \
    X(10124, MOVE_IN_PROGRESS, 400, "stream move already in progress") \
    X(10125, MAX_BATCH_LIMIT, 400, "consumer max request batch exceeds server limit of {limit}") \
    X(10126, CONSUMER_REPLICAS, 400, "consumer config replica count exceeds parent stream") \
    X(10127, CONSUMER_NAME_PATH, 400, "Consumer name can not contain path separators") \
    X(10128, STREAM_NAME_PATH, 400, "Stream name can not contain path separators") \
    X(10129, NOT_RECONFIGURING, 400, "stream reconfiguration not in progress") \
    X(10130, RESTORE_NAME_IN_USE, 400, "stream name already in use, cannot restore") \
    X(10131, FILTER_MISMATCH, 400, \
      "Consumer create request did not match filtered subject from create subject") \
    X(10132, DURABLE_MISMATCH, 400, \
      "Consumer Durable and Name have to be equal if both are provided") \
    X(10133, REPLICAS_NEGATIVE, 400, "replicas count cannot be negative") \
    X(10134, INTEREST_REPLICAS, 400, \
      "consumer config replicas must match interest retention stream's replicas") \
    X(10135, METADATA_SIZE, 400, "consumer metadata exceeds maximum size of {limit}") \
    X(10136, FILTER_AND_FILTERS, 400, \
      "consumer cannot have both FilterSubject and FilterSubjects specified") \
    X(10137, FILTERS_IN_SUBJECT, 400, \
      "consumer with multiple subject filters cannot use subject based API") \
    X(10138, FILTER_OVERLAP, 400, "consumer subject filters cannot overlap") \
    X(10139, FILTER_EMPTY, 400, "consumer filter in FilterSubjects cannot be empty") \
    X(10140, SOURCE_DUPLICATE, 400, "duplicate source configuration detected") \
    X(10141, SOURCE_NAME, 400, "sourced stream name is invalid") \
    X(10142, MIRROR_NAME, 400, "mirrored stream name is invalid") \
    X(10143, MIRROR_FIRST_SEQ, 400, "stream mirrors can not have first sequence configured") \
    X(10144, SOURCE_FILTERS, 400, \
      "source with multiple subject transforms cannot also have a single subject filter") \
    X(10145, SOURCE_TRANSFORM_SRC, 400, "source transform source: {err}") \
    X(10146, SOURCE_TRANSFORM, 400, "source transform: {err}") \
    X(10147, SOURCE_OVERLAP, 400, "source filters can not overlap") \
    X(10148, CONSUMER_EXISTS, 400, "consumer already exists") \
    X(10149, CONSUMER_MISSING, 400, "consumer does not exist") \
    X(10150, MIRROR_FILTERS, 400, \
      "mirror with multiple subject transforms cannot also have a single subject filter") \
    X(10151, MIRROR_TRANSFORM_SRC, 400, "mirror transform source: {err}") \
    X(10152, MIRROR_OVERLAP, 400, "mirror subject filters can not overlap") \
    X(10153, INACTIVE_LIMIT, 400, "consumer inactive threshold exceeds system limit of {limit}") \
    X(10154, MIRROR_TRANSFORM, 400, "mirror transform: {err}") \
    X(10155, TRANSFORM_SRC, 400, "stream transform source: {err}") \
    X(10156, TRANSFORM, 400, "stream transform: {err}") \
    X(10157, PEDANTIC, 400, "pedantic mode: {err}") \
    X(10159, PRIORITY_NEEDS_GROUP, 400, \
      "Setting PriorityPolicy requires at least one PriorityGroup to be set") \
    X(10160, NO_PRIORITY_GROUP, 400, "Provided priority group does not exist for this consumer") \
    X(10161, GROUP_NAME_EMPTY, 400, "Group name cannot be an empty string") \
    X(10162, GROUP_NAME, 400, \
      "Valid priority group name must match A-Z, a-z, 0-9, -_/=)+ and may not exceed 16 " \
      "characters") \
    X(10164, WRONG_LAST_SEQ_BARE, 400, "wrong last sequence") \
    X(10165, TTL, 400, "invalid per-message TTL") \
    X(10166, TTL_DISABLED, 400, "per-message TTL is disabled") \
    X(10167, TOO_MANY_REQUESTS, 429, "too many requests") \
    X(10168, COUNTER_DISABLED, 400, "message counters is disabled") \
    X(10169, INCREMENT_MISSING, 400, "message counter increment is missing") \
    X(10170, COUNTER_PAYLOAD, 400, "message counter has payload") \
    X(10171, INCREMENT, 400, "message counter increment is invalid") \
    X(10172, COUNTER_BROKEN, 400, "message counter is broken") \
    X(10173, MIRROR_WITH_COUNTERS, 400, "stream mirrors can not also calculate counters") \
    X(10174, ATOMIC_DISABLED, 400, "atomic publish is disabled") \
    X(10175, ATOMIC_SEQ_MISSING, 400, "atomic publish sequence is missing") \
    X(10176, ATOMIC_INCOMPLETE, 400, "atomic publish batch is incomplete") \
    X(10177, ATOMIC_HEADER, 400, "atomic publish unsupported header used: {header}") \
    X(10178, PUSH_PRIORITY, 400, "priority groups can not be used with push consumers") \
    X(10179, ATOMIC_ID, 400, "atomic publish batch ID is invalid") \
    X(10183, ACK_WAIT_NEGATIVE, 400, "consumer ack wait needs to be positive") \
    X(10184, BACKOFF_NEGATIVE, 400, "consumer backoff needs to be positive") \
    X(10185, API_LEVEL, 412, "JetStream minimum api level required") \
    X(10186, MIRROR_WITH_SCHEDULES, 400, "stream mirrors can not also schedule messages") \
    X(10187, SOURCE_WITH_SCHEDULES, 400, "stream source can not also schedule messages") \
    X(10188, SCHEDULE_DISABLED, 400, "message schedules is disabled") \
    X(10189, SCHEDULE_PATTERN, 400, "message schedules pattern is invalid") \
    X(10190, SCHEDULE_TARGET, 400, "message schedules target is invalid") \
    X(10191, SCHEDULE_TTL, 400, "message schedules invalid per-message TTL") \
    X(10192, SCHEDULE_ROLLUP, 400, "message schedules invalid rollup") \
    X(10193, SUBJECT_SEQ_MISSING, 400, "missing sequence for expected last sequence per subject") \
    X(10194, STREAM_OFFLINE_WHY, 500, "stream is offline: {err}") \
    X(10196, GROUPS_NEED_POLICY, 400, "consumer can not have priority groups when policy is none") \
    X(10197, PIN_TTL_NEEDS_POLICY, 400, "PinnedTTL cannot be set when PriorityPolicy is none") \
    X(10198, MIRROR_WITH_ATOMIC, 400, "stream mirrors can not also use atomic publishing") \
    X(10199, ATOMIC_TOO_LARGE, 400, "atomic publish batch is too large: {size}") \
    X(10200, ATOMIC_COMMIT, 400, "atomic publish batch commit is invalid") \
    X(10201, ATOMIC_DUPLICATE, 400, "atomic publish batch contains duplicate message id") \
    X(10203, SCHEDULE_SOURCE, 400, "message schedules source is invalid") \
    X(10204, RESET, 400, "invalid reset: {err}") \
    X(10205, BATCH_DISABLED, 400, "batch publish is disabled") \
    X(10206, BATCH_PATTERN, 400, "batch publish pattern is invalid") \
    X(10207, BATCH_ID, 400, "batch publish ID is invalid") \
    X(10208, BATCH_UNKNOWN, 400, "batch publish ID unknown") \
    X(10209, MIRROR_WITH_BATCH, 400, "stream mirrors can not also use batch publishing") \
    X(10210, ATOMIC_TOO_MANY, 429, "atomic publish too many inflight") \
    X(10211, BATCH_TOO_MANY, 429, "batch publish too many inflight") \
    X(10212, SCHEDULER, 400, "message schedules invalid scheduler") \
    X(10213, MIRROR_CONSUMER, 400, "stream mirror consumer config is invalid") \
    X(10214, MIRROR_ACK_POLICY, 400, "stream mirror consumer requires flow control ack policy") \
    X(10215, SOURCE_CONSUMER, 400, "stream source consumer config is invalid") \
    X(10216, SOURCE_CONSUMER_TWICE, 400, "duplicate stream source consumer detected") \
    X(10217, SOURCE_ACK_POLICY, 400, "stream source consumer requires flow control ack policy") \
    X(10218, FLOW_ACK_NEEDS_PUSH, 400, "flow control ack policy requires a push based consumer") \
    X(10219, FLOW_ACK_NEEDS_FLOW, 400, "flow control ack policy requires flow control") \
    X(10220, FLOW_ACK_MAX_PENDING, 400, "flow control ack policy requires max ack pending") \
    X(10221, FLOW_ACK_WAIT, 400, "flow control ack policy requires unset ack wait") \
    X(10222, FLOW_ACK_MAX_DELIVER, 400, "flow control ack policy requires unset max deliver") \
    X(10223, SCHEDULE_ZONE, 400, "message schedules time zone is invalid") \
    X(10224, RESCUE, 400, "JetStream system rescue not applied: {err}") \
    X(10225, STREAM_IDENTITY, 400, "consumer's stream identity does not match: {msg}") \
    X(10226, RECONFIGURING, 400, "stream reconfiguration already in progress") \
    X(10227, SOURCE_HEADER, 400, "message stream source header is not allowed") \
    X(10228, SOURCE_STALLED, 500, "stream source consumer stalled on flow control")
/* clang-format on */

#define RB_JS_ERROR_NAME(code, name, status, text) RB_JS_E_##name = (code),
enum rb_js_code { RB_JS_ERRORS(RB_JS_ERROR_NAME) };
