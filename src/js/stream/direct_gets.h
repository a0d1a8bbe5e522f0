/* direct_gets.h - whether a replica answers direct gets. The room api decides that. */
#pragma once

#include <stdint.h>

/** Of a replica that follows; api/follow.c, which looks at it now and then. */
struct rb_js_follower {
    bool caught_up;          /* at the last look */
    uint64_t alone_since_ns; /* no leader is known; 0: there is one */
    uint64_t told_ns;        /* when advisories last began to say so */
    uint64_t found_ns;       /* of the last leader for which it has ended missed pulls */
    uint32_t told_consumers; /* about which they have said so since */
};

/** Whether a mirror answers direct gets for its origin: never, when it has caught up, or always. */
enum rb_js_origin_state : uint8_t { RB_JS_ORIGIN_ALONE, RB_JS_ORIGIN_SHARED, RB_JS_ORIGIN_GONE };

struct rb_js_direct_gets {
    bool is_open; /* js->api.direct_open() sets it */
    /* Of a mirror: */
    enum rb_js_origin_state origin_state; /* as the account's home said last */
    bool has_caught_up;                   /* since it has begun to lead */
    struct rb_js_follower follower;
};
