/* access.h - which requests of web pages the monitor answers.
 *
 * The monitor has no login, and a browser on its machine, or at the end of an ssh tunnel, reaches the loopback for any
 * page. Such a page reads an answer in two ways: the answer allows its origin, or the page's own name has been pointed
 * at the loopback (DNS rebinding), which the request's Host shows.
 */
#pragma once

#include "proto/http.h"

struct rb_monitor_access {
    bool host;              /* the request is for the loopback, or for a host that is allowed */
    struct rb_slice origin; /* of the request, if it is allowed; else empty */
};

/** `allowed`: origins and hosts with a blank between them, as rb_config.http_allowed has them. */
struct rb_monitor_access rb_monitor_access_of(const struct rb_http_request *request,
                                              const char *allowed);
